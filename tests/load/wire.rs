//! A socket of the load that never waits: plain, or with TLS.
//!
//! For: bytes in and out. Not here: what they say (`connection`).

use std::io::{self, ErrorKind, Read, Write};
use std::net::Ipv4Addr;
use std::sync::Arc;

use mio::net::TcpStream;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::{ClientConfig, ClientConnection, RootCertStore};

/// An open connection.
pub struct Wire {
    pub stream: TcpStream,
    tls: Option<Box<ClientConnection>>,
}

/// Trusts the authority in this file (PEM).
pub fn trusting(file: &str) -> Result<Arc<ClientConfig>, String> {
    let authority = CertificateDer::from_pem_file(file).map_err(|error| format!("{file}: {error}"))?;
    let mut roots = RootCertStore::empty();
    roots.add(authority).map_err(|error| format!("{file}: {error}"))?;
    #[expect(deprecated, reason = "the provider of node and client, which builds with a C compiler alone")]
    let config = ClientConfig::builder();
    Ok(Arc::new(config.with_root_certificates(roots).with_no_client_auth()))
}

impl Wire {
    /// Waits for the handshake, if there is to be one.
    pub fn over(mut stream: std::net::TcpStream, config: Option<&Arc<ClientConfig>>) -> io::Result<Self> {
        let begin = |config| ClientConnection::new(Arc::clone(config), Ipv4Addr::LOCALHOST.into());
        let mut tls = config.map(begin).transpose().map_err(io::Error::other)?.map(Box::new);
        if let Some(tls) = &mut tls {
            tls.complete_io(&mut stream)?;
        }
        stream.set_nonblocking(true)?;
        Ok(Self { stream: TcpStream::from_std(stream), tls })
    }

    /// Does a read that leaves room tell that nothing else has come?
    pub fn reads_all(&self) -> bool {
        self.tls.is_none()
    }
}

impl Read for Wire {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return self.stream.read(room) };
        loop {
            match tls.reader().read(room) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => tls.read_tls(&mut self.stream)?,
                read => return read,
            };
            tls.process_new_packets().map_err(io::Error::other)?;
        }
    }
}

impl Write for Wire {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.flush()?;
        match &mut self.tls {
            Some(tls) => tls.writer().write(bytes),
            None => self.stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        while let Some(tls) = self.tls.as_mut().filter(|tls| tls.wants_write()) {
            tls.write_tls(&mut self.stream)?;
        }
        Ok(())
    }
}
