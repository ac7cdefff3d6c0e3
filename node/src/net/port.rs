//! Opening a port, or saying why not.
//!
//! For: every port of a node, so that each refusal names the address, the system's reason and the way out.
//! Not here: accepting connections (`listener`, `http`, `peer`).

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};

use crate::config::Network;
use crate::env::acceptor::Acceptor;
use crate::env::transport::{TcpListener, listen};

/// A port is taken, or not allowed.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address}: {source}; {}", self.way_out())]
pub struct PortError {
    /// `host:port`.
    address: String,
    /// The setting that chooses the port, without dashes.
    setting: &'static str,
    /// What the system says.
    source: io::Error,
}

impl PortError {
    fn way_out(&self) -> String {
        let setting = self.setting;
        match self.source.kind() {
            ErrorKind::AddrInUse => {
                format!("stop the process that has this port, or choose another with --{setting}")
            }
            ErrorKind::AddrNotAvailable => "give --bind an address of this machine".to_owned(),
            _ => format!("choose another port with --{setting}"),
        }
    }
}

/// Listens on `host:port`, which `setting` has chosen.
///
/// # Errors
/// When the system refuses; the text says what to do.
pub async fn open(address: String, setting: &'static str) -> Result<TcpListener, PortError> {
    listen(&address).await.map_err(|source| PortError { address, setting, source })
}

/// The same for clients, on each address of `bind`, with the `tcp-keepalive` that most of them will have. Beside an address
/// of IPv4, `::` stands for those of IPv6 alone. Port 0 is off.
///
/// # Errors
/// As [`open`].
pub async fn open_to_clients(
    network: &Network,
    number: u16,
    setting: &'static str,
) -> Result<Vec<Acceptor>, PortError> {
    let (is_apart, mut acceptors) = (network.bind.iter().any(IpAddr::is_ipv4), Vec::new());
    for &ip in network.bind.iter().filter(|_| number != 0) {
        let address = SocketAddr::new(ip, number);
        let refused = |source| PortError { address: address.to_string(), setting, source };
        acceptors.push(Acceptor::open(address, is_apart, network.tcp_keepalive).await.map_err(refused)?);
    }
    Ok(acceptors)
}
