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
use tokio::sync::Semaphore;
use tokio_rustls::rustls::pki_types::UnixTime;
use tokio_rustls::rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::time_provider::TimeProvider;
use tokio_rustls::rustls::{
    self, ClientConfig, RootCertStore, ServerConfig, client::Resumption, crypto::CryptoProvider,
};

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
/// A certificate that other nodes will refuse within so long is told of, once in so many looks.
const NOTICE: Duration = Duration::from_secs(24 * 3600);
const NOTICE_LOOKS: u64 = 3600;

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
    /// Open connections would hide that until the next failover.
    #[error("other nodes would refuse tls-cert-file {0}: {1}")]
    NoNode(PathBuf, rustls::Error),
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
    goal: Mutex<Goal>,
    crowd: Crowd,
    /// Which clients share.
    reads_ahead: Arc<Semaphore>,
    /// When the log was last told of a refusal.
    told: AtomicU64,
}

/// What is to be in use, and is tried until it is.
struct Goal {
    wanted: Wanted,
    /// The files as they were when the log was told that they cannot be used.
    told: Option<[Stamp; 3]>,
}

/// What it is set up with. Any of it may change while the node runs.
#[derive(Clone, PartialEq, Debug)]
struct Wanted {
    cert_file: PathBuf,
    key_file: PathBuf,
    ca_cert_file: PathBuf,
    auth_clients: AuthClients,
    user: CertificateUser,
    /// The certificate is shown to other nodes.
    is_for_nodes: bool,
}

/// What the files held.
#[derive(Clone)]
struct Keys {
    /// The files as they were just before they were read.
    stamps: [Stamp; 3],
    own: Arc<CertifiedKey>,
    roots: Option<Arc<RootCertStore>>,
}

/// What new connections use.
struct Present {
    wanted: Wanted,
    keys: Keys,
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
            goal: Mutex::new(Goal { wanted: Wanted::of(settings), told: None }),
            crowd: Crowd::default(),
            reads_ahead: Arc::new(Semaphore::new(carrier::AHEAD_CLIENTS)),
            told: AtomicU64::new(0),
        }))
    }

    /// Whether it could take over these settings, now.
    ///
    /// # Errors
    /// When a file is missing or broken.
    pub fn check(&self, settings: &TlsSettings) -> Result<(), TlsError> {
        self.next(Wanted::of(settings)).map(drop)
    }

    /// Takes over other settings, and files of the same names that have changed.
    ///
    /// # Errors
    /// When that does not work: then all stays as it was.
    pub fn set(&self, settings: &TlsSettings) -> Result<(), TlsError> {
        let mut goal = lock(&self.goal);
        self.present.store(self.next(Wanted::of(settings))?);
        goal.wanted = Wanted::of(settings);
        Ok(())
    }

    /// The same for settings that hold whether their files work here or not. Until those do, the old ones serve, and what is
    /// asked of clients is in force with them.
    ///
    /// # Errors
    /// When they do not work yet.
    pub fn follow(&self, settings: &TlsSettings) -> Result<(), TlsError> {
        let mut goal = lock(&self.goal);
        goal.wanted = Wanted::of(settings);
        let Err(error) = self.next(goal.wanted.clone()).map(|next| self.present.store(next)) else {
            return Ok(());
        };
        let (present, Wanted { auth_clients, user, .. }) = (self.present.load_full(), Wanted::of(settings));
        // Names in certificates of the old authorities are not meant.
        let has_authorities = present.wanted.ca_cert_file == settings.ca_cert_file;
        let user = if has_authorities || user == present.wanted.user { user } else { CertificateUser::Off };
        let meanwhile = Wanted { auth_clients, user, ..present.wanted.clone() };
        self.present.store(Arc::new(Present::of(meanwhile, present.keys.clone(), &self.clock)?));
        Err(error)
    }

    /// Reads what may replace that which is in use.
    fn next(&self, wanted: Wanted) -> Result<Arc<Present>, TlsError> {
        let next = Present::read(wanted, &self.clock)?;
        // What has expired while in use gets no worse by other settings.
        if !next.is_same_node(&self.present.load()) {
            next.check_as_node(&self.clock, Duration::ZERO)?;
        }
        Ok(Arc::new(next))
    }

    /// Takes over files that have changed, for ever.
    pub async fn watch(self: Arc<Self>) {
        let mut last = self.present.load().keys.stamps.clone();
        for looks in 0_u64.. {
            tokio::time::sleep(LOOK_PAUSE).await;
            if looks.is_multiple_of(NOTICE_LOOKS)
                && let Err(error) = self.present.load().check_as_node(&self.clock, NOTICE)
            {
                tracing::warn!(%error, "renew this node's certificate: within a day at most, nodes cannot connect with it");
            }
            let tls = Arc::clone(&self);
            let Ok(now) = blocking(move || tls.look(last)).await else { return };
            last = now;
        }
    }

    /// Looks at the files, which were as `last` a moment ago; gives how they are now.
    fn look(&self, last: [Stamp; 3]) -> [Stamp; 3] {
        let mut goal = lock(&self.goal);
        let (present, now) = (self.present.load_full(), goal.wanted.stamps());
        // What still changes is not taken. What was refused is tried again: it may have become readable, or valid.
        if (now == present.keys.stamps && goal.wanted == present.wanted) || now != last {
            return now;
        }
        match self.next(goal.wanted.clone()) {
            Ok(next) => {
                self.present.store(next);
                tracing::info!(certificate = %goal.wanted.cert_file.display(), "new TLS files are in use");
            }
            Err(_) if goal.told.as_ref() == Some(&now) => {}
            Err(error) => {
                tracing::warn!(%error, "the TLS files have changed and cannot be used; new connections get the old ones");
                goal.told = Some(now.clone());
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
            is_for_nodes: settings.cluster,
        }
    }

    fn stamps(&self) -> [Stamp; 3] {
        [&self.cert_file, &self.key_file, &self.ca_cert_file].map(|file| Stamp::of(file))
    }
}

impl Present {
    fn read(wanted: Wanted, clock: &Clock) -> Result<Self, TlsError> {
        let stamps = wanted.stamps();
        let own = Arc::new(files::own(&wanted.cert_file, &wanted.key_file, &provider())?);
        let has_authorities = !wanted.ca_cert_file.as_os_str().is_empty();
        let roots = has_authorities.then(|| files::authorities(&wanted.ca_cert_file)).transpose()?;
        if roots.is_none() && wanted.auth_clients != AuthClients::No {
            return Err(TlsError::NoAuthorities);
        }
        Self::of(wanted, Keys { stamps, own, roots }, clock)
    }

    /// Is all alike that decides whether other nodes take this one?
    fn is_same_node(&self, other: &Self) -> bool {
        let [ours, theirs] = [self, other].map(|Self { wanted, keys, .. }| {
            (wanted.is_for_nodes, &keys.own.cert, keys.roots.as_ref().map(|store| &store.roots))
        });
        ours == theirs
    }

    /// Would a node with the same authorities take this one's certificate, so far `ahead` of now?
    fn check_as_node(&self, clock: &Clock, ahead: Duration) -> Result<(), TlsError> {
        let roots = self.keys.roots.clone().filter(|_| self.wanted.is_for_nodes);
        let Some((roots, (own, between))) = roots.zip(self.keys.own.cert.split_first()) else {
            return Ok(());
        };
        let then = UnixTime::since_unix_epoch(Duration::from_millis(clock.wall_ms()) + ahead);
        let checked = AnyNode::new(roots, provider()).check(own, between, then);
        checked.map_err(|why| TlsError::NoNode(self.wanted.cert_file.clone(), why))
    }

    fn of(wanted: Wanted, keys: Keys, clock: &Clock) -> Result<Self, TlsError> {
        let (provider, roots) = (provider(), keys.roots.clone());
        let own = Arc::new(SingleCertAndKey::from(Arc::clone(&keys.own)));
        let time: Arc<dyn TimeProvider> = Arc::new(WallTime(clock.clone()));
        let server = || {
            ServerConfig::builder_with_details(provider.clone(), time.clone())
                .with_safe_default_protocol_versions()
        };
        let readers = Arc::new(server()?.with_no_client_auth().with_cert_resolver(own.clone()));
        let clients = match (wanted.auth_clients, &roots) {
            (AuthClients::No, _) | (AuthClients::Optional, None) => readers.clone(),
            (AuthClients::Yes, None) => {
                let nobody = Arc::new(AnyNode::new(Arc::new(RootCertStore::empty()), provider.clone()));
                Arc::new(server()?.with_client_cert_verifier(nobody).with_cert_resolver(own.clone()))
            }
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
        Ok(Self { wanted, keys, clients, readers, nodes: nodes.transpose()? })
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
