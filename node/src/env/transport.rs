//! The network.
//!
//! For: the types that a simulator replaces.

/// Connections that may wait to be accepted, unless `net.core.somaxconn` is less, whose default this is. One more has to
/// try again a second later.
pub const BACKLOG: i32 = 4096;

#[cfg(not(feature = "sim"))]
mod system {
    use std::io::{self, IoSlice};
    use std::os::fd::AsRawFd;
    use std::time::Duration;

    use rustix::io::Errno;
    use rustix::net::{SendAncillaryBuffer, SendFlags};

    pub use std::net::TcpStream as DetachedStream;
    pub use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
    pub use tokio::net::{TcpListener, TcpStream};

    /// Bytes that wait in the system to be sent, beyond which a socket takes no more: a small frame stands behind so much
    /// of a large one.
    const UNSENT_BYTES: u32 = 256 << 10;
    /// The same for bytes that have come from a near peer and are not read yet; Linux doubles it. By itself it keeps up to
    /// 32 MiB for a reader that is slower than the writer, as one is that fills fresh memory.
    const UNREAD_BYTES: usize = 256 << 10;
    /// With a round trip of at most so long a peer is near: those bytes allow it 200 MB a second or more.
    const NEAR: Duration = Duration::from_millis(1);

    /// The addresses that `host:port` stands for, in the order in which to try them.
    ///
    /// # Errors
    /// When nobody knows the name.
    pub async fn resolve(address: &str) -> io::Result<impl Iterator<Item = std::net::SocketAddr>> {
        tokio::net::lookup_host(address).await
    }

    /// Listens on `host:port`, with a [backlog](super::BACKLOG).
    ///
    /// # Errors
    /// When the port is taken, or not allowed.
    pub async fn listen(address: &str) -> io::Result<TcpListener> {
        let listener = TcpListener::bind(address).await?;
        rustix::net::listen(&listener, super::BACKLOG)?;
        Ok(listener)
    }

    /// Asks for small packets at once, and for probes that find a peer whose machine has vanished.
    ///
    /// # Errors
    /// When the system refuses, which means that the connection is already broken.
    pub fn tune(stream: &TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        socket2::SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_BYTES)?;
        if round_trip(stream).is_some_and(|time| time <= NEAR) {
            socket2::SockRef::from(stream).set_recv_buffer_size(UNREAD_BYTES)?;
        }
        let keepalive = socket2::TcpKeepalive::new()
            .with_time(Duration::from_secs(10))
            .with_interval(Duration::from_secs(5))
            .with_retries(3);
        socket2::SockRef::from(stream).set_tcp_keepalive(&keepalive)
    }

    /// As the system has measured it, in a new connection by its handshake (`TCP_INFO`, tcp(7)).
    #[expect(unsafe_code, reason = "no crate has a safe face for it")]
    fn round_trip(stream: &TcpStream) -> Option<Duration> {
        let mut bytes = size_of::<libc::tcp_info>() as libc::socklen_t;
        // SAFETY: it consists of numbers, and the system writes no more bytes than it has.
        let micros = unsafe {
            let mut info: libc::tcp_info = std::mem::zeroed();
            let place = (&raw mut info).cast();
            libc::getsockopt(stream.as_raw_fd(), libc::IPPROTO_TCP, libc::TCP_INFO, place, &raw mut bytes);
            info.tcpi_rtt
        };
        (micros > 0).then(|| Duration::from_micros(micros.into()))
    }

    /// Hands the system as much as it takes without waiting; how many bytes that is.
    ///
    /// It asks the kernel itself: the way through tokio, mio, `std` and the C library is cold again after each call.
    ///
    /// # Errors
    /// When the connection is broken.
    #[inline]
    pub fn offer(stream: &mut impl AsRef<TcpStream>, bytes: &[u8]) -> io::Result<usize> {
        match rustix::net::send(stream.as_ref(), bytes, SendFlags::NOSIGNAL) {
            Err(Errno::AGAIN) => Ok(0),
            taken => Ok(taken?),
        }
    }

    /// The same for bytes that lie apart.
    ///
    /// # Errors
    /// When the connection is broken.
    pub fn offer_slices(stream: &mut TcpStream, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        if let [bytes] = slices {
            return offer(stream, bytes);
        }
        match rustix::net::sendmsg(stream, slices, &mut SendAncillaryBuffer::default(), SendFlags::NOSIGNAL) {
            Err(Errno::AGAIN) => Ok(0),
            taken => Ok(taken?),
        }
    }

    /// Returns when the other side has closed, however much there is to read before that. Safe to cancel.
    pub async fn ended(stream: &TcpStream) {
        // Only urgent data and the end satisfy this interest, and tokio asks the system for none of the former.
        let _ = stream.ready(tokio::io::Interest::PRIORITY).await;
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[tokio::test]
        async fn a_crowd_gets_in_before_anybody_is_accepted() {
            let listener = listen("127.0.0.1:0").await.unwrap();
            let allowed = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap();
            for _ in 0..allowed.trim().parse::<usize>().unwrap().min(600) {
                DetachedStream::connect_timeout(&listener.local_addr().unwrap(), Duration::from_secs(10))
                    .unwrap();
            }
        }

        #[tokio::test]
        async fn the_end_is_seen_behind_what_is_unread_and_not_before() {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let mut sender = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let (receiver, _) = listener.accept().await.unwrap();
            offer(&mut sender, b"unread").unwrap();
            socket2::SockRef::from(&sender).send_out_of_band(b"!").unwrap();
            receiver.readable().await.unwrap();
            let mut end = std::pin::pin!(ended(&receiver));
            assert!(tokio::time::timeout(Duration::from_millis(20), &mut end).await.is_err());
            drop(sender);
            tokio::time::timeout(Duration::from_secs(10), end).await.unwrap();
        }

        #[tokio::test]
        async fn a_socket_takes_offers_until_it_is_full_and_none_when_it_is_broken() {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let mut sender = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let (receiver, _) = listener.accept().await.unwrap();
            let offers = std::iter::repeat_with(|| offer(&mut sender, &[7; 4099]).unwrap());
            assert!(offers.take_while(|&taken| taken > 0).sum::<usize>() >= 4099);
            drop(receiver);
            sender.readable().await.unwrap();
            assert!(offer(&mut sender, b"more").is_err());
        }

        #[tokio::test]
        async fn little_waits_between_near_peers_of_which_one_reads_much_and_then_nothing() {
            use tokio::io::{AsyncReadExt, AsyncWriteExt};

            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            // A busy machine makes a handshake slow now and then.
            let deadline = std::time::Instant::now() + Duration::from_secs(10);
            let (mut writer, mut reader) = loop {
                assert!(std::time::Instant::now() < deadline, "no handshake was quick");
                let writer = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
                let (reader, _) = listener.accept().await.unwrap();
                if round_trip(&reader).unwrap() <= NEAR {
                    break (writer, reader);
                }
            };
            tune(&writer).and(tune(&reader)).unwrap();
            let (sent, mut room) = (vec![0; 64 << 20], vec![0; 64 << 20]);
            tokio::try_join!(writer.write_all(&sent), reader.read_exact(&mut room)).unwrap();
            let waiting: usize =
                std::iter::from_fn(|| offer(&mut writer, &sent).ok().filter(|&n| n > 0)).sum();
            assert!(waiting <= 1 << 20, "{waiting}");
        }
    }
}

#[cfg(feature = "sim")]
mod system {
    use std::io::{self, IoSlice};
    use std::pin::Pin;
    use std::task::{Context, Poll, Waker};

    use tokio::io::AsyncWrite;

    pub use crate::env::simulated::stream::{
        OwnedReadHalf, OwnedWriteHalf, TcpListener, TcpStream, TcpStream as DetachedStream,
    };

    /// The address itself: there are no names here.
    ///
    /// # Errors
    /// When it is none.
    pub async fn resolve(address: &str) -> io::Result<impl Iterator<Item = std::net::SocketAddr>> {
        Ok(std::iter::once(crate::env::simulated::stream::Address::resolve(address)?))
    }

    /// Listens on `host:port`.
    ///
    /// # Errors
    /// When the port is taken.
    pub async fn listen(address: &str) -> io::Result<TcpListener> {
        TcpListener::bind(address).await
    }

    /// Does nothing: no packet waits here, and no machine vanishes without the world's doing.
    ///
    /// # Errors
    /// Never.
    pub fn tune(_: &TcpStream) -> io::Result<()> {
        Ok(())
    }

    /// Writes as much as the wire takes without waiting; how many bytes that is.
    ///
    /// # Errors
    /// When the connection is broken.
    pub fn offer(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<usize> {
        match Pin::new(stream).poll_write(&mut Context::from_waker(Waker::noop()), bytes) {
            Poll::Ready(taken) => taken,
            Poll::Pending => Ok(0),
        }
    }

    /// The same for bytes that lie apart.
    ///
    /// # Errors
    /// When the connection is broken.
    pub fn offer_slices(stream: &mut TcpStream, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        slices.iter().find(|bytes| !bytes.is_empty()).map_or(Ok(0), |bytes| offer(stream, bytes))
    }

    /// Nobody knows here before it is read.
    pub async fn ended(_: &TcpStream) {
        std::future::pending().await
    }
}

pub use system::{
    DetachedStream, OwnedReadHalf, OwnedWriteHalf, TcpListener, TcpStream, ended, listen, offer,
    offer_slices, resolve, tune,
};
