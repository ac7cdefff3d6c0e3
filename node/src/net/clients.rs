//! Who is connected.
//!
//! For: `CLIENT LIST`, `KILL`, `PAUSE`, `UNBLOCK`, and the limit of connections.
//! Not here: sockets; a connection keeps its entry up to date and asks it whether it has been killed.
//! Next: `command::client` parses and answers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Notify;

pub use super::client::{Client, Flag, Unblock, is_valid_name};
use super::intake::Intake;
use super::monitors::Monitors;
use super::outbox::Limits;
use super::pubsub::{Hub, STEP};
use super::session::PortKind;
use super::tracking::Tracker;
use crate::env::{Clock, Tick};
use crate::executor::lock;

/// How long a command that waits may take to leave its queue: many round trips, if that is at another node.
pub const LEAVING: Duration = Duration::from_millis(500);
/// Pause between looks whether it has.
const LEAVING_LOOK: Duration = Duration::from_millis(1);
/// The memory of so many clients is summed up whenever it is asked for: in some ten microseconds.
const SUMMED_MAX: usize = 256;
/// That of more holds for so long for each of them, a hundred times what it takes to look at one.
const SUM_LASTS: Duration = Duration::from_micros(10);
/// Text of the refusal when there are too many clients.
pub const TOO_MANY: &str = "ERR max number of clients reached";

/// Which clients are meant. Every given part must hold.
#[derive(Clone, Default, Debug)]
pub struct Filter {
    /// Any of these.
    pub ids: Option<BTreeSet<u64>>,
    /// Of this kind.
    pub kind: Option<ClientType>,
    /// From this address, as it is shown.
    pub address: Option<String>,
    /// To this address, as it is shown.
    pub local: Option<String>,
    /// Of this user.
    pub user: Option<String>,
    /// Not this one.
    pub except: Option<u64>,
}

/// Redis' types of clients. Nodes talk on a port of their own, so there are only two here.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientType {
    /// Not one of the others.
    Normal,
    /// Never.
    Master,
    /// Never.
    Replica,
    /// Subscribed to channels.
    PubSub,
}

impl Filter {
    fn admits(&self, client: &Client) -> bool {
        let kind = if client.has_flag(Flag::Subscribed) { ClientType::PubSub } else { ClientType::Normal };
        self.ids.as_ref().is_none_or(|ids| ids.contains(&client.id))
            && self.kind.is_none_or(|wanted| wanted == kind)
            && self.address.as_ref().is_none_or(|wanted| *wanted == client.address.to_string())
            && self.local.as_ref().is_none_or(|wanted| *wanted == client.local.to_string())
            && self.user.as_ref().is_none_or(|wanted| *wanted == client.user())
            && self.except != Some(client.id)
    }
}

/// Whom a pause stops.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PauseMode {
    /// Only commands that write.
    Write,
    /// All commands.
    All,
}

/// All client connections of the node. One short lock, taken when clients come, go or are listed.
#[derive(Default)]
pub struct Registry {
    clients: Mutex<BTreeMap<u64, Arc<Client>>>,
    next_id: AtomicU64,
    /// Those that are in a blocking command.
    blocked: AtomicUsize,
    /// What all held, and when.
    memory: Mutex<Option<(u64, Tick)>>,
    pause: Mutex<Option<(Tick, PauseMode)>>,
    /// There may be a pause: looked at for every command.
    has_pause: AtomicBool,
    unpaused: Notify,
    /// What they listen to.
    pub hub: Hub,
    /// What they keep.
    pub tracker: Tracker,
    /// Who watches what comes in.
    pub monitors: Monitors,
    /// Whose long request is read next.
    pub intake: Intake,
}

/// A place in the registry; dropping it gives the place back, with very many subscriptions a moment later.
pub struct Place {
    /// The entry.
    pub client: Arc<Client>,
    registry: Arc<Registry>,
}

impl Drop for Place {
    fn drop(&mut self) {
        self.registry.end_wait(&self.client);
        self.registry.tracker.end(&self.client);
        self.registry.monitors.leave(&self.client);
        if self.client.subscriptions().total() > STEP
            && let Ok(runtime) = Handle::try_current()
        {
            let (registry, client) = (Arc::clone(&self.registry), Arc::clone(&self.client));
            // Its memory counts as a client's until it is given back, and no other is closed for it.
            client.hear_no_more();
            // Nobody waits for the task: it ends by itself, or with the workers and all that it would remove.
            runtime.spawn(async move {
                registry.hub.thin_out(&client).await;
                registry.remove(&client);
            });
        } else {
            self.registry.remove(&self.client);
        }
    }
}

impl Registry {
    fn remove(&self, client: &Client) {
        self.clients().remove(&client.id);
        self.hub.leave(client);
    }

    fn clients(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<Client>>> {
        lock(&self.clients)
    }

    /// Lets a connection in, unless there are `maxclients` already: then answer [`TOO_MANY`] and close.
    pub fn enter(
        self: &Arc<Self>,
        address: SocketAddr,
        local: SocketAddr,
        port: PortKind,
        now: Tick,
        maxclients: usize,
    ) -> Option<Place> {
        let mut clients = self.clients();
        if clients.len() >= maxclients {
            return None;
        }
        let id = self.next_id.fetch_add(1, Relaxed) + 1;
        let client = Arc::new(Client::new(id, address, local, port, now));
        clients.insert(id, Arc::clone(&client));
        Some(Place { client, registry: Arc::clone(self) })
    }

    /// Number of connections.
    pub fn len(&self) -> usize {
        self.clients().len()
    }

    /// No one is connected.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of connections in a blocking command.
    pub fn blocked(&self) -> usize {
        self.blocked.load(Relaxed)
    }

    /// The command of a client waits, if it did not yet.
    pub fn begin_wait(&self, client: &Client) {
        if !client.has_flag(Flag::Blocked) {
            client.set_flag(Flag::Blocked, true);
            self.blocked.fetch_add(1, Relaxed);
        }
    }

    /// It waits nowhere any more.
    pub fn end_wait(&self, client: &Client) {
        if client.end_wait() {
            self.blocked.fetch_sub(1, Relaxed);
        }
    }

    /// Waits until the commands of those that were killed or unblocked have left their queues, for [`LEAVING`] at most.
    pub async fn have_left(&self) {
        let is_leaving = |client: &Arc<Client>| client.has_flag(Flag::Leaving);
        let leaving: Vec<_> = self.clients().values().filter(|client| is_leaving(client)).cloned().collect();
        let all = async {
            while leaving.iter().any(is_leaving) {
                tokio::time::sleep(LEAVING_LOOK).await;
            }
        };
        let _ = tokio::time::timeout(LEAVING, all).await;
    }

    /// Memory that clients hold with their requests, replies and messages, bytes. Of many it is a recent figure, as in Redis:
    /// each of thousands may ask for it when it connects.
    pub fn memory(&self, now: Tick) -> u64 {
        let (clients, mut last) = (self.clients(), lock(&self.memory));
        last.take_if(|(_, at)| {
            clients.len() <= SUMMED_MAX || now.since(*at) >= SUM_LASTS * clients.len() as u32
        });
        last.get_or_insert_with(|| (clients.values().map(|client| client.memory()).sum(), now)).0
    }

    /// The client with this id.
    pub fn get(&self, id: u64) -> Option<Arc<Client>> {
        self.clients().get(&id).cloned()
    }

    /// The clients that a filter admits, oldest first.
    pub fn select(&self, filter: &Filter) -> Vec<Arc<Client>> {
        self.clients().values().filter(|client| filter.admits(client)).cloned().collect()
    }

    /// Does something for each.
    pub fn for_each(&self, act: impl FnMut(&Arc<Client>)) {
        self.clients().values().for_each(act);
    }

    /// Closes those who have not read for too long what others have to say to them, or what they have asked for; how
    /// many.
    pub fn close_overruns(&self, messages: &Limits, replies: &Limits, now: Tick) -> usize {
        self.clients().values().filter(|client| client.close_overrun(messages, replies, now)).count()
    }

    /// Wakes those who have been silent for so long that they are closed. To be called about
    /// once a second, so that no connection needs a timer of its own.
    pub fn wake_silent(&self, now: Tick, timeout: Duration) {
        self.clients().values().for_each(|client| client.wake_if_silent(now, timeout));
    }

    /// Asks all connections to close.
    pub fn kill_all(&self) {
        self.clients().values().for_each(|client| client.kill());
    }

    /// Lets all connections look at their state anew.
    pub fn wake_all(&self) {
        self.clients().values().for_each(|client| client.wake());
    }

    /// Stops commands until a moment. A longer or wider pause that runs already is kept.
    pub fn pause(&self, until: Tick, mode: PauseMode, now: Tick) {
        let mut pause = lock(&self.pause);
        *pause = Some(match pause.take_if(|(end, _)| *end > now) {
            Some((end, PauseMode::All)) => (end.max(until), PauseMode::All),
            Some((end, PauseMode::Write)) => (end.max(until), mode),
            None => (until, mode),
        });
        self.has_pause.store(true, Relaxed);
    }

    /// Ends a pause.
    pub fn unpause(&self) {
        let mut pause = lock(&self.pause);
        *pause = None;
        self.has_pause.store(false, Relaxed);
        self.unpaused.notify_waiters();
    }

    /// Whether a command that writes, or one that does not, has to wait now.
    pub fn holds_back(&self, is_write: bool, now: impl FnOnce() -> Tick) -> bool {
        self.has_pause.load(Relaxed)
            && self.paused(now()).is_some_and(|(_, mode)| is_write || mode == PauseMode::All)
    }

    /// There may be a pause.
    #[must_use]
    #[inline]
    pub fn may_hold_back(&self) -> bool {
        self.has_pause.load(Relaxed)
    }

    /// Returns when the pause that holds now is over.
    pub async fn pause_over(&self, clock: &Clock) {
        loop {
            let unpaused = self.unpaused.notified();
            let Some((until, _)) = self.paused(clock.now()) else { return };
            tokio::select! {
                () = unpaused => return,
                () = tokio::time::sleep(until.since(clock.now())) => {}
            }
        }
    }

    /// The pause that holds now, and its end.
    pub fn paused(&self, now: Tick) -> Option<(Tick, PauseMode)> {
        let mut pause = lock(&self.pause);
        if pause.take_if(|(end, _)| *end <= now).is_some() {
            self.has_pause.store(false, Relaxed);
        }
        *pause
    }
}

#[cfg(test)]
mod tests {
    use korum_protocol::resp::ProtocolVersion;

    use super::*;

    fn second(n: u64) -> Tick {
        Tick(n * 1_000_000_000)
    }

    fn enter(registry: &Arc<Registry>, port: u16, maxclients: usize) -> Option<Place> {
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        let local = SocketAddr::from(([127, 0, 0, 1], 6379));
        registry.enter(address, local, PortKind::Client, second(10), maxclients)
    }

    #[test]
    fn places_are_bounded_and_given_back() {
        let registry = Arc::new(Registry::default());
        let first = enter(&registry, 1, 2).unwrap();
        let second = enter(&registry, 2, 2).unwrap();
        assert!(enter(&registry, 3, 2).is_none());
        drop(first);
        assert_eq!(registry.len(), 1);
        assert_eq!((second.client.id, enter(&registry, 4, 2).unwrap().client.id), (2, 3));
    }

    #[test]
    fn line_has_the_fields_of_redis() {
        let registry = Arc::new(Registry::default());
        let place = enter(&registry, 5000, 9).unwrap();
        place.client.set_name("x");
        place.client.set_library("redis-py");
        place.client.touch(second(12), "client|list");
        place.client.set_version(ProtocolVersion::Resp3);
        place.client.set_buffers(26, 0);
        place.client.set_database(3);
        let line = place.client.line(second(15));
        let memory = size_of::<Client>() + 26;
        assert_eq!(
            line,
            format!(
                "id=1 addr=127.0.0.1:5000 laddr=127.0.0.1:6379 fd=0 name=x age=5 idle=3 flags=N db=3 sub=0 psub=0 \
                 ssub=0 multi=-1 watch=0 qbuf=26 qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem=0 \
                 tot-mem={memory} events=r cmd=client|list user=default redir=-1 resp=3 lib-name=redis-py lib-ver="
            )
        );
    }

    #[test]
    fn filters_combine() {
        let registry = Arc::new(Registry::default());
        let places: Vec<Place> = (1..=3).map(|port| enter(&registry, port, 9).unwrap()).collect();
        places[1].client.set_flag(Flag::Subscribed, true);
        let ids = |filter: Filter| registry.select(&filter).iter().map(|it| it.id).collect::<Vec<_>>();
        assert_eq!(ids(Filter::default()), [1, 2, 3]);
        assert_eq!(ids(Filter { kind: Some(ClientType::PubSub), ..Filter::default() }), [2]);
        assert_eq!(ids(Filter { ids: Some([3, 1, 9].into()), except: Some(1), ..Filter::default() }), [3]);
        assert_eq!(ids(Filter { address: Some("127.0.0.1:3".to_owned()), ..Filter::default() }), [3]);
    }

    #[test]
    fn only_a_blocked_client_is_unblocked() {
        let registry = Arc::new(Registry::default());
        let Place { client, .. } = &enter(&registry, 1, 9).unwrap();
        assert!(!client.unblock(Unblock::Error));
        registry.begin_wait(client);
        assert!(client.unblock(Unblock::Error));
        assert_eq!((client.take_unblock(), client.take_unblock()), (Some(Unblock::Error), None));
    }

    #[test]
    fn a_client_that_waits_counts_once_and_until_it_is_gone() {
        let registry = Arc::new(Registry::default());
        let places = [1, 2].map(|port| enter(&registry, port, 9).unwrap());
        [0, 1, 1].into_iter().for_each(|at| registry.begin_wait(&places[at].client));
        assert_eq!(registry.blocked(), 2);
        registry.end_wait(&places[0].client);
        assert_eq!(registry.blocked(), 1);
        drop(places);
        assert_eq!(registry.blocked(), 0);
    }

    #[test]
    fn the_memory_of_many_is_not_summed_up_each_time() {
        for (count, at_once) in [(SUMMED_MAX, 7), (SUMMED_MAX + 1, 0)] {
            let registry = Arc::new(Registry::default());
            let places = Vec::from_iter((0..count).map(|_| enter(&registry, 1, count).unwrap()));
            assert_eq!(registry.memory(second(10)), 0);
            places[0].client.set_buffers(7, 0);
            assert_eq!([10, 11].map(|at| registry.memory(second(at))), [at_once, 7]);
        }
    }

    #[test]
    fn messages_are_not_measured_by_the_limit_of_replies() {
        let registry = Arc::new(Registry::default());
        let place = enter(&registry, 1, 9).unwrap();
        let replies = Limits { soft: 100, patience: Duration::from_secs(5), ..Limits::default() };
        let is_closed = |at| place.client.close_overrun(&Limits::default(), &replies, second(at));
        place.client.set_buffers(0, 101);
        place.client.set_flag(Flag::Told, true);
        assert!(!is_closed(99));
        place.client.set_flag(Flag::Told, false);
        assert!(!is_closed(14) && is_closed(15));
    }

    #[test]
    fn a_pause_is_only_made_longer() {
        let registry = Registry::default();
        registry.pause(second(20), PauseMode::All, second(10));
        registry.pause(second(15), PauseMode::Write, second(11));
        assert_eq!(registry.paused(second(12)), Some((second(20), PauseMode::All)));
        assert!(registry.holds_back(false, || second(12)) && !registry.holds_back(true, || second(21)));
        assert_eq!(registry.paused(second(20)), None);
        registry.unpause();
        assert_eq!(registry.paused(second(12)), None);
    }
}
