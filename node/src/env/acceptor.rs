//! A port for clients.
//!
//! For: taking connections with as few calls of the system as there can be, since some clients make one for each request:
//! they inherit their options from the port, and no poller knows them before that of the thread that serves them.
//! Not here: who gets in, and which thread that is (`net::listener`).

#[cfg(not(feature = "sim"))]
mod system {
    use std::io;
    use std::net::{Shutdown, SocketAddr};
    use std::os::fd::{AsFd, BorrowedFd};
    use std::time::Duration;

    use socket2::{Domain, Socket, TcpKeepalive, Type};
    use tokio::io::Interest;
    use tokio::io::unix::AsyncFd;

    use crate::env::transport::{BACKLOG, DetachedStream};

    /// The shortest and the longest silence before a probe that Linux takes (`TCP_KEEPIDLE`, tcp(7)).
    const SILENCE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(32_767));

    /// Listens. Its connections send small packets at once, and ask a client's machine whether it is there after a
    /// silence, unless that is zero: nine hours at most.
    pub struct Acceptor {
        socket: Socket,
        /// What connections inherit.
        silence: Duration,
    }

    /// An [`Acceptor`] that the poller of one thread watches.
    pub struct Incoming<'a> {
        acceptor: &'a Acceptor,
        watched: AsyncFd<BorrowedFd<'a>>,
    }

    impl Acceptor {
        /// Listens, with a [backlog](BACKLOG). `::` takes IPv4 too, as far as the system has it so, unless that `is_apart`.
        ///
        /// # Errors
        /// When the port is taken, or not allowed.
        pub async fn open(address: SocketAddr, is_apart: bool, silence: Duration) -> io::Result<Self> {
            let socket = Socket::new(Domain::for_address(address), Type::STREAM.nonblocking(), None)?;
            socket.set_reuse_address(true)?;
            if is_apart && address.is_ipv6() {
                socket.set_only_v6(true)?;
            }
            socket.set_tcp_nodelay(true)?;
            keep_alive(&socket, silence);
            socket.bind(&address.into())?;
            socket.listen(BACKLOG)?;
            Ok(Self { socket, silence })
        }

        /// Refuses who dials from now on, also while the thread that accepts is held up.
        pub fn close(&self) {
            // It fails only for one that does not listen.
            let _ = self.socket.shutdown(Shutdown::Read);
        }

        /// Has this thread's poller watch the port, for as long as the result lives.
        ///
        /// # Errors
        /// When the system has no room for that.
        #[expect(unsafe_code, reason = "tokio has no safe face for it")]
        pub fn incoming(&self) -> io::Result<Incoming<'_>> {
            // SAFETY: the descriptor has to stay open while it is watched, and the result borrows it.
            let watched =
                unsafe { AsyncFd::register_with_interest(self.socket.as_fd(), Interest::READABLE) }?;
            Ok(Incoming { acceptor: self, watched })
        }
    }

    impl Incoming<'_> {
        /// The next connection and its client's address; `silence` is asked when it has come. Safe to cancel.
        ///
        /// # Errors
        /// When the process has no descriptor left, or the connection has broken already.
        pub async fn next(
            &self,
            silence: impl FnOnce() -> Duration,
        ) -> io::Result<(DetachedStream, SocketAddr)> {
            let accept = |_: &_| self.acceptor.socket.accept4(libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC);
            let (socket, address) = self.watched.async_io(Interest::READABLE, accept).await?;
            let silence = silence();
            if silence != self.acceptor.silence {
                keep_alive(&socket, silence);
            }
            Ok((socket.into(), address.as_socket().ok_or(io::ErrorKind::InvalidData)?))
        }
    }

    /// What the system refuses, connections go without: no setting keeps clients out.
    fn keep_alive(socket: &Socket, silence: Duration) {
        let set = if silence.is_zero() {
            socket.set_keepalive(false)
        } else {
            let silence = silence.clamp(SILENCE.0, SILENCE.1);
            // A third of the time between probes, as Redis has it.
            let interval = (silence / 3).max(SILENCE.0);
            socket.set_tcp_keepalive(
                &TcpKeepalive::new().with_time(silence).with_interval(interval).with_retries(3),
            )
        };
        if let Err(error) = set {
            tracing::debug!(%error, "the system refuses tcp-keepalive");
        }
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        async fn open(silence: Duration) -> (Acceptor, SocketAddr) {
            let acceptor =
                Acceptor::open(SocketAddr::from(([127, 0, 0, 1], 0)), false, silence).await.unwrap();
            let address = acceptor.socket.local_addr().unwrap().as_socket().unwrap();
            (acceptor, address)
        }

        #[tokio::test]
        async fn a_closed_port_listens_no_more_though_somebody_still_has_it() {
            let (acceptor, address) = open(Duration::ZERO).await;
            let _watched = acceptor.incoming().unwrap();
            DetachedStream::connect(address).unwrap();
            acceptor.close();
            assert!(!acceptor.socket.is_listener().unwrap());
        }

        #[tokio::test]
        async fn a_connection_has_the_silence_that_is_asked_for_whatever_its_port_has() {
            let silences = [
                (0, None),
                (1, Some(1)),
                (300_000, Some(300)),
                (86_400_000, Some(32_767)),
                (u64::MAX, Some(32_767)),
            ];
            for (of_port_ms, _) in silences {
                let (acceptor, address) = open(Duration::from_millis(of_port_ms)).await;
                for (wanted_ms, seconds) in silences {
                    // It comes before anybody watches the port.
                    let client = DetachedStream::connect(address).unwrap();
                    let incoming = acceptor.incoming().unwrap();
                    let (stream, from) = incoming.next(|| Duration::from_millis(wanted_ms)).await.unwrap();
                    let socket = Socket::from(stream);
                    assert_eq!(from, client.local_addr().unwrap());
                    assert!(socket.tcp_nodelay().unwrap() && socket.nonblocking().unwrap());
                    let silence = socket.keepalive().unwrap().then(|| socket.tcp_keepalive_time().unwrap());
                    assert_eq!(silence, seconds.map(Duration::from_secs), "{of_port_ms}, {wanted_ms} ms");
                }
            }
        }
    }
}

#[cfg(feature = "sim")]
mod system {
    use std::io;
    use std::net::SocketAddr;
    use std::time::Duration;

    use crate::env::transport::{DetachedStream, TcpListener};

    /// Listens. No packet waits here, and no machine vanishes without the world's doing.
    pub struct Acceptor(TcpListener);

    impl Acceptor {
        /// Listens.
        ///
        /// # Errors
        /// When the port is taken.
        pub async fn open(address: SocketAddr, _: bool, _: Duration) -> io::Result<Self> {
            TcpListener::bind(address).await.map(Self)
        }

        /// Nothing: no thread is held up here, so it is about to be dropped.
        pub fn close(&self) {}

        /// Itself: there are no pollers.
        ///
        /// # Errors
        /// Never.
        pub fn incoming(&self) -> io::Result<&Self> {
            Ok(self)
        }

        /// The next connection and its client's address.
        ///
        /// # Errors
        /// Never.
        pub async fn next(&self, _: impl FnOnce() -> Duration) -> io::Result<(DetachedStream, SocketAddr)> {
            self.0.accept().await
        }
    }
}

pub use system::*;
