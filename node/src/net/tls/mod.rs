//! TLS: who this node is, whom it trusts, and how connections begin.
//!
//! For: what new connections use, made anew when a file or a parameter changes; a broken change keeps what is there.
//! Not here: bytes on an open connection (`net::socket`), what a client may do (`acl`).
//! Next: `files` reads certificates and keys, `nodes` says who counts as a node, `handshake` begins connections, `crowd`
//! bounds those that have begun, `name` finds the name in a certificate, `carrier` is the socket under a session.

pub mod carrier;
mod crowd;
mod files;
mod handshake;
mod name;
mod nodes;

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio_rustls::rustls::pki_types::UnixTime;
use tokio_rustls::rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use tokio_rustls::rustls::sign::SingleCertAndKey;
use tokio_rustls::rustls::time_provider::TimeProvider;
use tokio_rustls::rustls::{self, ClientConfig, ServerConfig, client::Resumption, crypto::CryptoProvider};

use crate::config::{AuthClients, CertificateUser, TlsSettings};
use crate::env::{Clock, Tick};
use crate::executor::{blocking, lock};
use crowd::Crowd;
pub use crowd::places;
use files::Stamp;
pub use handshake::{Certified, NO_TLS, NODES_ONLY, Refused};
use nodes::AnyNode;

/// How often it is looked whether a file has changed. A change is taken over when it is as old as that: whoever writes
/// certificate and key one after the other is done by then.
const LOOK_PAUSE: Duration = Duration::from_secs(1);
/// Most lines of the log about refused connections: strangers cannot fill it.
const TELL_PAUSE: Duration = Duration::from_secs(1);

/// Why TLS cannot be used as it is set up. The texts name the file.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {what} {file}: {source}")]
    Read {
        /// The setting.
        what: &'static str,
        /// The file.
        file: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// A file has nothing of what it should have.
    #[error("{what} {file} is not what it should be: {why}")]
    Content {
        /// The setting.
        what: &'static str,
        /// The file.
        file: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// Somebody has to be checked, and nothing says by whom.
    #[error("certificates of clients and nodes are checked by those of authorities: give tls-ca-cert-file")]
    NoAuthorities,
    /// The library does not take it.
    #[error("TLS does not work with these certificates: {0}")]
    Refused(#[from] rustls::Error),
    /// Clients cannot be checked.
    #[error("certificates of clients cannot be checked: {0}")]
    Authorities(#[from] rustls::server::VerifierBuilderError),
}

/// TLS of a node. Shared by all ports.
pub struct Tls {
    clock: Clock,
    present: ArcSwap<Present>,
    /// Held while `present` is made anew.
    changing: Mutex<()>,
    crowd: Crowd,
    /// When the log was last told of a refusal.
    told: AtomicU64,
}

/// What it is set up with. Any of it may change while the node runs.
#[derive(Clone, PartialEq, Debug)]
struct Wanted {
    cert_file: PathBuf,
    key_file: PathBuf,
    ca_cert_file: PathBuf,
    auth_clients: AuthClients,
    user: CertificateUser,
}

/// What new connections use.
#[derive(Clone)]
struct Present {
    wanted: Wanted,
    /// The files as they were just before they were read.
    stamps: [Stamp; 3],
    /// Connections of clients.
    clients: Arc<ServerConfig>,
    /// Connections to the HTTP port: passwords say who that is.
    readers: Arc<ServerConfig>,
    /// Connections of nodes, and to them; none without authorities.
    nodes: Option<(Arc<ServerConfig>, Arc<ClientConfig>)>,
}

impl Tls {
    /// Reads what the settings name.
    ///
    /// # Errors
    /// When a file is missing or broken.
    pub fn open(settings: &TlsSettings, clock: &Clock) -> Result<Arc<Self>, TlsError> {
        Ok(Arc::new(Self {
            clock: clock.clone(),
            present: ArcSwap::from_pointee(Present::read(Wanted::of(settings), clock)?),
            changing: Mutex::default(),
            crowd: Crowd::default(),
            told: AtomicU64::new(0),
        }))
    }

    /// Whether it could take over these settings, now.
    ///
    /// # Errors
    /// When a file is missing or broken.
    pub fn check(&self, settings: &TlsSettings) -> Result<(), TlsError> {
        Present::read(Wanted::of(settings), &self.clock).map(drop)
    }

    /// Takes over other settings, and files of the same names that have changed.
    ///
    /// # Errors
    /// When that does not work: then all stays as it was.
    pub fn set(&self, settings: &TlsSettings) -> Result<(), TlsError> {
        let _changing = lock(&self.changing);
        self.present.store(Arc::new(Present::read(Wanted::of(settings), &self.clock)?));
        Ok(())
    }

    /// Takes over files that have changed, for ever.
    pub async fn watch(self: Arc<Self>) {
        let mut last = self.present.load().stamps.clone();
        loop {
            tokio::time::sleep(LOOK_PAUSE).await;
            let tls = Arc::clone(&self);
            let Ok(now) = blocking(move || tls.look(last)).await else { return };
            last = now;
        }
    }

    /// Looks at the files, which were as `last` a moment ago; gives how they are now.
    fn look(&self, last: [Stamp; 3]) -> [Stamp; 3] {
        let _changing = lock(&self.changing);
        let present = self.present.load_full();
        let now = present.wanted.stamps();
        // What still changes is not taken, and what was refused is not tried again until it changes.
        if now == present.stamps || now != last {
            return now;
        }
        match Present::read(present.wanted.clone(), &self.clock) {
            Ok(next) => {
                self.present.store(Arc::new(next));
                tracing::info!(certificate = %present.wanted.cert_file.display(), "new TLS files are in use");
            }
            Err(error) => {
                tracing::warn!(%error, "the TLS files have changed and cannot be used; new connections get the old ones");
                let kept = Present { stamps: now.clone(), ..Present::clone(&present) };
                self.present.store(Arc::new(kept));
            }
        }
        now
    }

    /// Tells the log why a connection was refused, unless it was told of another one just now.
    pub fn tell_refused(&self, who: &dyn std::fmt::Display, why: &Refused) {
        let (now, last) = (self.clock.now(), Tick(self.told.load(Relaxed)));
        if why.is_worth_telling() && (last == Tick(0) || now.since(last) >= TELL_PAUSE) {
            self.told.store(now.0, Relaxed);
            tracing::warn!(from = %who, reason = %why, "refused a TLS connection");
        } else {
            tracing::debug!(from = %who, reason = %why, "refused a TLS connection");
        }
    }
}

/// Whether the files that `next` names are good, in a node that does not speak TLS and could after its next start. Those
/// that it names at `present` are not looked at again.
///
/// # Errors
/// When one is missing or broken, or a key does not belong to its certificate.
pub fn check(next: &TlsSettings, present: &TlsSettings) -> Result<(), TlsError> {
    let is_named = |file: &PathBuf| !file.as_os_str().is_empty();
    let own = |it: &TlsSettings| (it.cert_file.clone(), it.key_file.clone());
    if own(next) != own(present) {
        match (is_named(&next.cert_file), is_named(&next.key_file)) {
            (true, true) => drop(files::own(&next.cert_file, &next.key_file, &provider())?),
            (true, false) => drop(files::chain(&next.cert_file)?),
            (false, true) => drop(files::key(&next.key_file)?),
            (false, false) => {}
        }
    }
    if next.ca_cert_file != present.ca_cert_file && is_named(&next.ca_cert_file) {
        files::authorities(&next.ca_cert_file)?;
    }
    Ok(())
}

impl Wanted {
    fn of(settings: &TlsSettings) -> Self {
        Self {
            cert_file: settings.cert_file.clone(),
            key_file: settings.key_file.clone(),
            ca_cert_file: settings.ca_cert_file.clone(),
            // Without a port for them nobody asks about their certificates.
            auth_clients: if settings.has_clients() { settings.auth_clients } else { AuthClients::No },
            user: settings.auth_clients_user,
        }
    }

    fn stamps(&self) -> [Stamp; 3] {
        [&self.cert_file, &self.key_file, &self.ca_cert_file].map(|file| Stamp::of(file))
    }
}

impl Present {
    fn read(wanted: Wanted, clock: &Clock) -> Result<Self, TlsError> {
        let stamps = wanted.stamps();
        let provider = provider();
        let own = files::own(&wanted.cert_file, &wanted.key_file, &provider)?;
        let own = Arc::new(SingleCertAndKey::from(own));
        let has_authorities = !wanted.ca_cert_file.as_os_str().is_empty();
        let roots = has_authorities.then(|| files::authorities(&wanted.ca_cert_file)).transpose()?;
        let time: Arc<dyn TimeProvider> = Arc::new(WallTime(clock.clone()));
        let server = || {
            ServerConfig::builder_with_details(provider.clone(), time.clone())
                .with_safe_default_protocol_versions()
        };
        let readers = Arc::new(server()?.with_no_client_auth().with_cert_resolver(own.clone()));
        let clients = match (wanted.auth_clients, &roots) {
            (AuthClients::No, _) => readers.clone(),
            (AuthClients::Yes | AuthClients::Optional, None) => return Err(TlsError::NoAuthorities),
            (asked, Some(roots)) => {
                let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
                let verifier =
                    if asked == AuthClients::Yes { verifier } else { verifier.allow_unauthenticated() };
                let mut clients =
                    server()?.with_client_cert_verifier(verifier.build()?).with_cert_resolver(own.clone());
                forget_sessions(&mut clients);
                Arc::new(clients)
            }
        };
        let nodes = roots.map(|roots| {
            let any = Arc::new(AnyNode::new(roots, provider.clone()));
            let mut accepting =
                server()?.with_client_cert_verifier(any.clone()).with_cert_resolver(own.clone());
            forget_sessions(&mut accepting);
            let dialing = ClientConfig::builder_with_details(provider.clone(), time.clone())
                .with_safe_default_protocol_versions()?
                .dangerous()
                .with_custom_certificate_verifier(any);
            let mut dialing = dialing.with_client_cert_resolver(own.clone());
            dialing.resumption = Resumption::disabled();
            Ok::<_, rustls::Error>((Arc::new(accepting), Arc::new(dialing)))
        });
        Ok(Self { wanted, stamps, clients, readers, nodes: nodes.transpose()? })
    }
}

/// Certificates are shown every time: a session that is resumed is not checked again, and its certificate may have ended.
fn forget_sessions(config: &mut ServerConfig) {
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
}

fn provider() -> Arc<CryptoProvider> {
    #[expect(deprecated, reason = "ring builds wherever there is a C compiler; its successor wants more")]
    Arc::new(rustls::crypto::ring::default_provider())
}

/// The node's own clock says whether a certificate holds.
#[derive(Debug)]
struct WallTime(Clock);

impl TimeProvider for WallTime {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_millis(self.0.wall_ms())))
    }
}
