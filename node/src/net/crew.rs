//! Which worker serves which connection.
//!
//! For: moving connections from a worker that is overloaded to one that has time; and away from some workers while more
//! of them are busy than have a processor, since each then keeps its clients waiting while the other runs.
//! Not here: the decisions (`roster`), the move itself (`connection::roam`), connections of peers, which stay where they are.
//!
//! Nobody is fetched: a connection asks where it belongs when it has been answered, so silent ones cost nothing.

mod roster;

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use self::roster::{Load, Relief, Roster};
use crate::env::Tick;
use crate::env::processors::{self, Thread, Times};
use crate::node::Node;

/// Between two looks at workers that have something to do: a dozen slices of the scheduler.
const LOOK: Duration = Duration::from_millis(50);
/// The same while they have next to nothing.
const LOOK_AT_IDLE: Duration = Duration::from_millis(250);
const NO_WORKER: usize = usize::MAX;
const NO_CLIENT: u64 = u64::MAX;

/// The workers of a node, as far as clients go.
pub struct Crew {
    /// The first so many serve clients.
    on_duty: AtomicUsize,
    posts: Box<[Post]>,
}

#[repr(align(128))] // no line of a cache is shared with that of another worker
struct Post {
    thread: OnceLock<Thread>,
    /// Who is to get one of its connections.
    relief: AtomicUsize,
    /// The client that was answered first since then. It stays: alone it would only overload another worker.
    first: AtomicU64,
}

impl Crew {
    /// Of so many, all on duty.
    #[must_use]
    pub fn new(workers: usize) -> Self {
        let post = |_| Post { thread: OnceLock::new(), relief: NO_WORKER.into(), first: NO_CLIENT.into() };
        let posts: Box<[_]> = (0..workers.max(1)).map(post).collect();
        Self { on_duty: posts.len().into(), posts }
    }

    /// To be called on the thread of each worker.
    pub fn enlist(&self, worker: usize) {
        self.posts[worker].thread.get_or_init(Thread::current);
    }

    /// How many workers serve clients.
    #[must_use]
    pub fn on_duty(&self) -> usize {
        self.on_duty.load(Relaxed)
    }

    /// The worker for a client that has been answered by `worker`. Its `home` is where it belongs while all are on duty,
    /// and becomes another one if that relieves `worker`.
    #[inline]
    pub(super) fn place(&self, worker: usize, client: u64, home: &mut usize) -> usize {
        let post = &self.posts[worker];
        if post.relief.load(Relaxed) != NO_WORKER {
            *home = post.relieve(client).unwrap_or(*home);
        }
        let on_duty = self.on_duty();
        if *home < on_duty { *home } else { (client % on_duty as u64) as usize }
    }

    /// Takes the place of what was ordered before.
    fn order(&self, on_duty: usize, reliefs: impl Iterator<Item = Relief>) {
        // Every request reads these lines: they are written only if something changes.
        if self.on_duty() != on_duty {
            self.on_duty.store(on_duty, Relaxed);
        }
        for post in self.posts.iter().filter(|post| post.relief.load(Relaxed) != NO_WORKER) {
            post.relief.store(NO_WORKER, Relaxed);
        }
        for Relief { source, target } in reliefs {
            self.posts[source].first.store(NO_CLIENT, Relaxed);
            self.posts[source].relief.store(target, Relaxed);
        }
    }

    fn times(&self) -> Option<Vec<Times>> {
        self.posts.iter().map(|post| post.thread.get()?.times()).collect()
    }
}

impl Post {
    /// Where this client is to go, if it is the one.
    #[cold]
    fn relieve(&self, client: u64) -> Option<usize> {
        let first = self.first.compare_exchange(NO_CLIENT, client, Relaxed, Relaxed).err()?;
        (first != client).then(|| self.relief.swap(NO_WORKER, Relaxed)).filter(|&target| target != NO_WORKER)
    }
}

/// What the system has told at one moment.
struct Look {
    at: Tick,
    times: Vec<Times>,
    idle: Option<Duration>,
}

impl Look {
    /// A time as a part of that since an earlier look.
    fn part(&self, earlier: &Self, time: Duration) -> f32 {
        time.div_duration_f32(self.at.since(earlier.at).max(LOOK))
    }

    fn loads_since(&self, earlier: &Self) -> Vec<Load> {
        let load = |(now, then): (&Times, &Times)| Load {
            ran: self.part(earlier, now.ran.saturating_sub(then.ran)),
            waited: self.part(earlier, now.waited.saturating_sub(then.waited)),
        };
        self.times.iter().zip(&earlier.times).map(load).collect()
    }

    /// In processors.
    fn idle_since(&self, earlier: &Self) -> Option<f32> {
        Some(self.part(earlier, self.idle?.checked_sub(earlier.idle?)?))
    }
}

/// Looks after the workers until the task is dropped. Where the system tells nothing, connections stay where they are.
pub async fn run(node: Arc<Node>) {
    let (crew, workers) = (&node.crew, node.crew.posts.len());
    if workers == 1 {
        return;
    }
    let (mut roster, mut last, mut pause) = (Roster::default(), None, LOOK_AT_IDLE);
    loop {
        tokio::time::sleep(pause).await;
        let is_wanted = node.config().limits.adaptive_threads;
        let Some(times) = is_wanted.then(|| crew.times()).flatten() else {
            (roster, last, pause) = (Roster::default(), None, LOOK_AT_IDLE);
            crew.order(workers, std::iter::empty());
            continue;
        };
        let mut look = Look { at: node.clock().now(), times, idle: None };
        if let Some(last) = &last {
            let loads = look.loads_since(last);
            look.idle = roster.asks_for_idle(&loads, look.at).then(processors::idle).flatten();
            roster = roster.next(&loads, look.idle_since(last), look.at);
            let on_duty = roster.on_duty(workers);
            if on_duty == crew.on_duty() {
                crew.order(on_duty, roster::reliefs(&loads[..on_duty]));
            } else {
                tracing::debug!(on_duty, workers, ?loads, "another number of workers serves clients");
                crew.order(on_duty, std::iter::empty());
            }
            pause = if loads.iter().any(|load| load.is_noticeable()) { LOOK } else { LOOK_AT_IDLE };
        }
        last = Some(look);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_of_workers_off_duty_are_spread_over_the_others_and_come_home() {
        let crew = Crew::new(4);
        let served = |on_duty| {
            crew.order(on_duty, std::iter::empty());
            let mut counts = [0; 4];
            for client in 0..48 {
                let mut home = client % 4;
                counts[crew.place(home, client as u64, &mut home)] += 1;
            }
            counts
        };
        assert_eq!([3, 2, 4].map(served), [[16, 16, 16, 0], [24, 24, 0, 0], [12; 4]]);
    }

    #[test]
    fn a_relief_moves_one_client_for_good_and_never_the_only_one() {
        let (crew, mut homes) = (Crew::new(3), [1; 3]);
        crew.order(3, [Relief { source: 1, target: 2 }].into_iter());
        let places = [0, 0, 0, 1, 2, 0, 1].map(|client| crew.place(1, client as u64, &mut homes[client]));
        assert_eq!((places, homes), ([1, 1, 1, 2, 1, 1, 2], [1, 2, 1]));
    }
}
