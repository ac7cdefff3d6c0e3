//! How a client is set up.
//!
//! For: seeds, deadlines, credentials, names; and the first map.
//! Not here: what a client does (`client`).

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::client::Client;
use crate::connection::{Link, LinkSettings};
use crate::error::Error;
use crate::links::Core;
use crate::near::{Near, NearCache};
use crate::refresh::{self, NoMap, Pace, Wanted};
use crate::seed::Seed;
use crate::topology::Topology;
use crate::transport::Dialer;

/// Longest life of a request, all attempts together. Longer than a failover with the defaults (about a second).
const REQUEST_DEADLINE: Duration = Duration::from_secs(5);
/// Longest wait for one node by a request that may be asked elsewhere. A healthy node answers in milliseconds.
const ATTEMPT_DEADLINE: Duration = Duration::from_secs(1);
/// Longest time to open a connection.
const CONNECT_DEADLINE: Duration = Duration::from_secs(1);
/// A belt: redirects and failures bring newer maps at once, this finds what nothing else told.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// For how long the credentials may be refused by a node that has perhaps just begun.
const REFUSED: Duration = Duration::from_secs(1);
/// How far beyond its deadline a request may be before its connection is closed.
const OVERDUE_GRACE: Duration = Duration::from_secs(2);

/// What requests and the refresh worker need to know.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) seeds: Vec<String>,
    pub(crate) zone: String,
    pub(crate) request_deadline: Duration,
    pub(crate) attempt_deadline: Duration,
    pub(crate) refresh_interval: Duration,
}

/// Timers overflow beyond what a clock can count; nobody waits for a year.
const DEADLINE_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// Sets up a [`Client`]; every setting has a default.
///
/// ```no_run
/// # async fn example() -> Result<(), korum_client::Error> {
/// use std::time::Duration;
///
/// let client = korum_client::ClientBuilder::new(["cache-1:6379", "cache-2:6379"])
///     .request_deadline(Duration::from_secs(2))
///     .connection_name("checkout")
///     .connect()
///     .await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct ClientBuilder {
    settings: Settings,
    links: LinkSettings,
    /// Each client gets a cache of its own: a clone of this builder may choose another database or user.
    near: Option<NearCache>,
    connect_deadline_total: Duration,
}

/// Seeds may hold passwords.
impl std::fmt::Debug for ClientBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClientBuilder").finish_non_exhaustive()
    }
}

impl ClientBuilder {
    /// A builder with the addresses of some nodes: `host:port` of client or cluster ports, or
    /// `redis://user:password@host:port`. One is enough; the others are found through it. Names are resolved anew at each connect.
    pub fn new(seeds: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            settings: Settings {
                seeds: seeds.into_iter().map(Into::into).collect(),
                zone: String::new(),
                request_deadline: REQUEST_DEADLINE,
                attempt_deadline: ATTEMPT_DEADLINE,
                refresh_interval: REFRESH_INTERVAL,
            },
            links: LinkSettings {
                dialer: Dialer::default(),
                connect_deadline: CONNECT_DEADLINE,
                overdue_grace: OVERDUE_GRACE,
                is_own: false,
                reads_copies: false,
                is_strong: false,
                near: None,
                database: 0,
                client_ports_only: false,
                credentials: None,
                name: None,
            },
            near: None,
            connect_deadline_total: REQUEST_DEADLINE,
        }
    }

    /// Longest life of a request, all attempts together (default 5 s).
    #[must_use]
    pub fn request_deadline(mut self, deadline: Duration) -> Self {
        self.settings.request_deadline = deadline.min(DEADLINE_MAX);
        self
    }

    /// Longest wait for one node by a request that only reads and so may be repeated (default 1 s). It begins anew
    /// whenever bytes come on its connection.
    #[must_use]
    pub fn attempt_deadline(mut self, deadline: Duration) -> Self {
        self.settings.attempt_deadline = deadline.min(DEADLINE_MAX);
        self
    }

    /// Longest time to open one connection, handshake included (default 1 s).
    #[must_use]
    pub fn connection_deadline(mut self, deadline: Duration) -> Self {
        self.links.connect_deadline = deadline.min(DEADLINE_MAX);
        self
    }

    /// Longest time of [`ClientBuilder::connect`] (default 5 s).
    #[must_use]
    pub fn connect_deadline(mut self, deadline: Duration) -> Self {
        self.connect_deadline_total = deadline.min(DEADLINE_MAX);
        self
    }

    /// A connection is closed when a request is this far beyond its deadline and nothing has arrived (default 2 s).
    #[must_use]
    pub fn overdue_grace(mut self, grace: Duration) -> Self {
        self.links.overdue_grace = grace;
        self
    }

    /// How often a newer map is looked for although nothing asks for it (default 10 s).
    #[must_use]
    pub fn refresh_interval(mut self, interval: Duration) -> Self {
        self.settings.refresh_interval = interval;
        self
    }

    /// Where nodes are reached, if that is not where they say they are: the function gets `host:port` as the cluster
    /// knows it, or as a seed was given, and returns `host:port` as this process sees it. For tunnels and containers.
    #[must_use]
    pub fn translate_addresses(mut self, translate: impl Fn(&str) -> String + Send + Sync + 'static) -> Self {
        self.links.dialer.translate = Some(Arc::new(translate));
        self
    }

    /// The zone in which this process runs, for [`ReadFrom::NearestZone`](crate::ReadFrom::NearestZone).
    #[must_use]
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.settings.zone = zone.into();
        self
    }

    /// Keeps values that [`get`](crate::Client::get) has read in this process, and answers from there.
    ///
    /// A kept value is never older than a write that this client has acknowledged. What other processes change is
    /// told by the nodes; if they cannot, a value is returned for at most [`NearCache::staleness`].
    #[must_use]
    pub fn near_cache(mut self, settings: NearCache) -> Self {
        self.near = Some(settings);
        self
    }

    /// Speaks TLS with the nodes.
    #[cfg(feature = "tls")]
    #[must_use]
    pub fn tls(mut self, tls: crate::Tls) -> Self {
        self.links.dialer.tls = Some(tls);
        self
    }

    /// The database that all commands of this client are about (default 0, which is the one that clients of a Redis
    /// Cluster see). Others are reached through client ports alone, so a node forwards what the map no longer says
    /// right, and reads from copies go to the primary.
    #[must_use]
    pub fn database(mut self, number: u8) -> Self {
        self.links.database = number;
        self
    }

    /// Reaches database 0 through client ports alone too, as [others](Self::database): where no cluster port is open.
    #[must_use]
    pub fn client_ports_only(mut self) -> Self {
        self.links.client_ports_only = true;
        self
    }

    /// Writes wait for all copies also where nodes have `consistency async`, if the user may say `KORUM CONSISTENCY`.
    #[must_use]
    pub fn prefer_strong(mut self) -> Self {
        self.links.is_strong = true;
        self
    }

    /// User and password; the user of a password without a name is `default`.
    #[must_use]
    pub fn credentials(mut self, user: impl Into<String>, password: impl Into<String>) -> Self {
        self.links.credentials = Some((user.into(), password.into()));
        self
    }

    /// The name that `CLIENT LIST` shows for the connections.
    #[must_use]
    pub fn connection_name(mut self, name: impl Into<String>) -> Self {
        self.links.name = Some(name.into());
        self
    }

    #[cfg(test)]
    pub(crate) fn into_settings(self) -> (Settings, LinkSettings) {
        (self.settings, self.links)
    }

    /// Gets the first map from a seed and starts the refresh worker. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// [`Error::Connect`] when no seed gave a map in time, [`Error::Handshake`] when they refuse the credentials,
    /// [`Error::Request`] without a seed, or with one that cannot be read.
    pub async fn connect(mut self) -> Result<Client, Error> {
        if self.settings.seeds.is_empty() {
            return Err(Error::Request(
                "connect needs the address of at least one node, as host:port".into(),
            ));
        }
        self.links.near = self.near.map(|settings| Arc::new(Near::new(settings)));
        for seed in &mut self.settings.seeds {
            let Seed { address, credentials, wants_tls, database } = Seed::parse(seed)?;
            if wants_tls && !self.links.dialer.is_tls() {
                return Err(Error::Request(
                    "a seed wants TLS: say whom to trust with ClientBuilder::tls".into(),
                ));
            }
            *seed = address;
            self.links.credentials = self.links.credentials.take().or(credentials);
            self.links.database = database.unwrap_or(self.links.database);
        }
        let links = Arc::new(self.links);
        let wanted = Arc::new(Wanted::new());
        let plain = Arc::new(LinkSettings { near: None, database: 0, ..(*links).clone() });
        let first = first_map(&self.settings.seeds, &plain, &wanted, self.connect_deadline_total).await?;
        let core = Core::new(self.settings, links, wanted, first);
        Ok(Client::start(Arc::new(core)))
    }
}

async fn first_map(
    seeds: &[String],
    settings: &Arc<LinkSettings>,
    wanted: &Arc<Wanted>,
    patience: Duration,
) -> Result<Topology, Error> {
    let began = Instant::now();
    let deadline = began + patience;
    let links: Vec<Link> =
        seeds.iter().map(|seed| Link::start(seed, settings.clone(), wanted.clone())).collect();
    let mut pace = Pace::default();
    loop {
        let last = match refresh::fetch(links.clone(), None, &mut pace, deadline).await {
            Ok((_, Some(topology))) => return Ok(*topology),
            Ok((link, None)) => format!("{}: the node knows no map yet", link.address()),
            // A node that has just begun may not know its users yet.
            Err(NoMap { refused: Some(refused), .. }) if began.elapsed() > REFUSED => {
                return Err(Error::Handshake(refused));
            }
            Err(problem) => problem.text,
        };
        // A cluster that is just starting is worth another look.
        let next = Instant::now() + Duration::from_millis(200);
        if next >= deadline {
            return Err(Error::Connect { seeds: seeds.join(", "), waited: began.elapsed(), last });
        }
        tokio::time::sleep_until(next).await;
    }
}
