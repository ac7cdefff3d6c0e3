//! The threads of a node.
//!
//! For: one runtime a worker thread, for connections and data, and one aside, on a thread that gives way to all others:
//! copying partitions, and large values on replicas, for which few clients wait. Greeters give way too, and shake hands with
//! clients that speak TLS. The main thread accepts, adopts maps and keeps the memory limit; heartbeats and Raft have threads
//! of their own (`cluster`), so that load never delays them.
//! Not here: what runs on them.

use std::cell::Cell;
use std::future::Future;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

#[cfg(not(feature = "sim"))]
use tokio::runtime::Builder;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinHandle;

use crate::env::{Clock, Tick};

/// Stack of a thread: twice what Redis' own thread has, since a script may nest calls of C functions, some with buffers
/// of 8 KiB, 200 deep. Only what is used takes memory.
#[cfg(not(feature = "sim"))]
const STACK_BYTES: usize = 16 << 20;

/// How much less urgent the thread aside is, as `nice` counts: with both at work a worker gets three times as much of a
/// processor. Enough that moves and copies that were lost come to an end on a machine that is always busy.
const NICE_ASIDE: i32 = 5;

/// Threads of each worker for what blocks on the disk or takes long ([`blocking`]).
#[cfg(not(feature = "sim"))]
const BLOCKING_MAX: usize = 8;

/// Locks; a thread that panicked with the lock left plain data behind.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Makes this thread less urgent than the workers. A system that refuses has one more thread like the others.
pub fn give_way() {
    let _ = rustix::process::nice(NICE_ASIDE);
}

/// What a thread has not given away within so long a time, it cannot give later.
const COURTESY_KEPT: Duration = Duration::from_millis(100);

/// Lets threads that are ready go first; to be called between two pieces of work that nobody waits for, with no lock held.
/// `nice` alone does not: Linux leaves a thread its slice of some milliseconds. Three quarters of the time are given away at
/// most, so the work ends on a busy machine too.
pub fn let_others_go_first() {
    let (clock, courtesy) = (Clock::system(), COURTESY.get());
    let began = clock.now();
    if began >= courtesy.next {
        std::thread::yield_now();
        COURTESY.set(courtesy.after(began, clock.now()));
    }
}

/// From now on this thread only frees memory, and holds no lock meanwhile: see [`pause_in_freeing`].
pub fn keep_house() {
    give_way();
    IS_HOUSEKEEPER.set(true);
}

/// Between two pieces of what takes long to free: a thread that [keeps house](keep_house) lets others go first. Any other
/// goes on, since it may hold a lock.
pub fn pause_in_freeing() {
    if IS_HOUSEKEEPER.get() {
        let_others_go_first();
    }
}

/// What a thread has given away.
#[derive(Clone, Copy)]
struct Courtesy {
    /// It gives nothing more before this moment.
    next: Tick,
}

impl Courtesy {
    /// Others had the processor between these moments.
    fn after(self, began: Tick, ended: Tick) -> Self {
        let rested = Tick(began.0.saturating_sub(COURTESY_KEPT.as_nanos() as u64));
        Self { next: self.next.max(rested) + ended.since(began) * 4 / 3 }
    }
}

thread_local! {
    static COURTESY: Cell<Courtesy> = const { Cell::new(Courtesy { next: Tick(0) }) };
    static IS_HOUSEKEEPER: Cell<bool> = const { Cell::new(false) };
    static WORKER: Cell<Option<usize>> = const { Cell::new(None) };
}

/// The number of the worker thread that asks, from 0; `None` on any other thread.
#[must_use]
pub fn worker() -> Option<usize> {
    WORKER.get()
}

/// The same, with 0 on any other thread.
#[must_use]
pub fn worker_number() -> usize {
    worker().unwrap_or(0)
}

/// Runs what blocks on the disk, or takes long, on a thread where that stalls nobody.
///
/// # Errors
/// When it panicked, or the runtime ends.
#[cfg(not(feature = "sim"))]
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, tokio::task::JoinError> {
    tokio::task::spawn_blocking(work).await
}

/// Runs what blocks on the disk, or takes long, here and now: in a simulation one thread runs everything.
///
/// # Errors
/// Never.
#[cfg(feature = "sim")]
pub async fn blocking<T>(work: impl FnOnce() -> T) -> Result<T, tokio::task::JoinError> {
    Ok(work())
}

/// Stops the thread of what [`blocking`] runs for so long. False in a simulation, where nothing would happen meanwhile.
#[must_use]
pub fn pause(time: Duration) -> bool {
    let is_real = cfg!(not(feature = "sim"));
    if is_real {
        std::thread::sleep(time);
    }
    is_real
}

/// Runs `work` where [`blocking`] does if it `is_long`, and else here and now.
pub async fn aside_if<T: Send + 'static>(is_long: bool, work: impl FnOnce() -> T + Send + 'static) -> T {
    if is_long { blocking(work).await.expect("that thread ends only with this one") } else { work() }
}

/// Drops what may be large where [`blocking`] runs; for those that have no node, and so no janitor.
pub fn drop_aside(value: impl Send + 'static) {
    if let Ok(runtime) = Handle::try_current() {
        runtime.spawn(blocking(move || drop(value)));
    }
}

/// How long a task has worked since it last let others: what is always ready is never interrupted.
#[derive(Default)]
pub struct Effort(Duration);

impl Effort {
    /// After so long the thread's other tasks get their turn.
    pub const MAX: Duration = Duration::from_millis(1);

    /// It has worked for so long.
    pub fn add(&mut self, time: Duration) {
        self.0 += time;
    }

    /// Is it time to let the others go?
    #[must_use]
    pub fn is_spent(&self) -> bool {
        self.0 >= Self::MAX
    }

    /// Lets them, if it is.
    pub async fn rest(&mut self) {
        if self.is_spent() {
            self.0 = Duration::ZERO;
            tokio::task::yield_now().await;
        }
    }
}

/// The worker threads. Dropping it ends them.
pub struct Executor {
    workers: Vec<Handle>,
    aside: Handle,
    greeters: Vec<Handle>,
    next: AtomicUsize,
    interpreters: Arc<Semaphore>,
    stop: watch::Sender<bool>,
}

impl Executor {
    /// Starts `count` worker threads, and a greeter for every two if the node `greets` clients with TLS.
    ///
    /// # Errors
    /// When the system gives no thread or no poller.
    #[cfg(not(feature = "sim"))]
    pub fn start(count: usize, greets: bool) -> io::Result<Arc<Self>> {
        let (stop, _) = watch::channel(false);
        let start = |name: String, number: Option<usize>| {
            let mut runtime = Builder::new_current_thread();
            runtime
                .max_blocking_threads(BLOCKING_MAX)
                .thread_stack_size(STACK_BYTES)
                .on_thread_start(give_way);
            let runtime = runtime.enable_all().build()?;
            let handle = runtime.handle().clone();
            let mut stopped = stop.subscribe();
            let thread = std::thread::Builder::new().name(name).stack_size(STACK_BYTES);
            thread.spawn(move || {
                match number {
                    Some(_) => WORKER.set(number),
                    None => give_way(),
                }
                // Either a stop or the end of the executor ends the thread, and with it its tasks.
                let _ = runtime.block_on(stopped.wait_for(|&is_stopped| is_stopped));
                runtime.shutdown_background();
            })?;
            Ok::<Handle, io::Error>(handle)
        };
        let worker = |number| start(format!("korum-worker-{number}"), Some(number));
        let workers = (0..count.max(1)).map(worker).collect::<io::Result<_>>()?;
        let aside = start("korum-aside".to_owned(), None)?;
        let greeters = if greets { count.div_ceil(2) } else { 0 };
        let greeters = (0..greeters)
            .map(|number| start(format!("korum-greeter-{number}"), None))
            .collect::<io::Result<_>>()?;
        let interpreters = Arc::new(Semaphore::new(count.max(1)));
        Ok(Arc::new(Self { workers, aside, greeters, interpreters, next: AtomicUsize::new(0), stop }))
    }

    /// Lets the present runtime be the only worker: in a simulation one thread runs everything.
    ///
    /// # Errors
    /// Never.
    #[cfg(feature = "sim")]
    pub fn start(_: usize, _: bool) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            workers: vec![Handle::current()],
            aside: Handle::current(),
            greeters: Vec::new(),
            next: AtomicUsize::new(0),
            interpreters: Arc::new(Semaphore::new(1)),
            stop: watch::channel(false).0,
        }))
    }

    /// Runs a task on the next worker in turn.
    pub fn spawn<F>(&self, task: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.spawn_where(|_| true, task)
    }

    /// Runs a task on the next worker in turn for which this is true; if it is for none, on the next.
    pub fn spawn_where<F>(&self, is_free: impl Fn(usize) -> bool, task: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let (turn, count) = (self.next.fetch_add(1, Ordering::Relaxed), self.workers.len());
        let free = (turn..turn + count).map(|turn| turn % count).find(|&worker| is_free(worker));
        self.workers[free.unwrap_or(turn % count)].spawn(task)
    }

    /// The runtime of the worker, if there is no other.
    #[must_use]
    pub fn only_worker(&self) -> Option<&Handle> {
        self.workers.first().filter(|_| self.workers.len() == 1)
    }

    /// Runs a task on the worker with this number.
    pub fn spawn_on(&self, worker: usize, task: impl Future<Output = ()> + Send + 'static) {
        self.workers[worker].spawn(task);
    }

    /// Runs a task on each worker, made for its number.
    pub fn spawn_on_each<F: Future<Output = ()> + Send + 'static>(&self, task: impl Fn(usize) -> F) {
        for (number, worker) in self.workers.iter().enumerate() {
            worker.spawn(task(number));
        }
    }

    /// Runs a task on the thread that gives way to all others.
    pub fn spawn_aside<F>(&self, task: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.aside.spawn(task)
    }

    /// Runs the handshake of the client with this id on a greeter; without one, aside.
    pub fn greet(&self, id: u64, handshake: impl Future<Output = ()> + Send + 'static) {
        let turn = (id as usize).checked_rem(self.greeters.len());
        turn.map_or(&self.aside, |turn| &self.greeters[turn]).spawn(handshake);
    }

    /// Waits for the right to run a lengthy script. As many have it as there are workers: more would share the processors,
    /// all come to their time limit, and each take an interpreter's memory.
    pub async fn interpreter(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.interpreters).acquire_owned().await.ok()
    }

    /// Does something on this thread, and has all its threads do it when their turn comes.
    pub fn on_each(&self, work: fn()) {
        work();
        for worker in self.workers.iter().chain([&self.aside]).chain(&self.greeters) {
            worker.spawn(async move { work() });
        }
    }

    /// Ends all worker threads and their tasks.
    pub fn stop(&self) {
        self.stop.send_replace(true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn on_a_busy_machine_three_quarters_of_the_time_are_given_away() {
        let (mut courtesy, start) = (Courtesy { next: Tick(0) }, Tick(1 << 40));
        let (mut now, mut given) = (start, Duration::ZERO);
        while now.since(start) < Duration::from_secs(10) {
            if now >= courtesy.next {
                let slices = Duration::from_millis(9);
                courtesy = courtesy.after(now, now + slices);
                (now, given) = (now + slices, given + slices);
            }
            now = now + Duration::from_micros(200);
        }
        assert!((7_500..7_600).contains(&given.as_millis()), "{given:?}");
    }
}
