//! Commands in a pipeline take no allocation each: at their primary, at a node that forwards them, and at their replica.
//!
//! Two nodes run in this process, whose allocator counts what their workers ask for.
//! It counts by site: each batch allocates a little at many, and a slow machine makes many batches.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread::{self, JoinHandle};

use korum_node::config::{Action, Config};
use korum_node::env::Clock;
use korum_node::{executor, server};
use korum_tests::harness::cluster::{PATIENCE, ready};
use korum_tests::harness::resp::{Connection, request};
use korum_tests::harness::{ports, wait};
use tempfile::TempDir;
use tokio::sync::oneshot;

/// Each leaves its keys about as long as they were: what the store grows by is not the command's.
const THROUGH_ANY_NODE: &[&str] = &[
    "SET k value; GET k",
    "SETEX k 900 value; GETEX k EX 900",
    "SET k value NX PX 900000; GETSET k other",
    "GETRANGE k 0 1; STRLEN k",
    "INCR n; DECRBY n 1",
    "INCRBYFLOAT f 1.5; INCRBYFLOAT f -1.5",
    "EXPIRE n 900; TTL n",
    "EXISTS n; TYPE n",
    "MGET k n",
    "MSET k value m value",
    "DEL missing absent",
    "SETRANGE raw 3 abc; APPEND log a",
    "SETBIT bits 7 1; SETBIT bits 7 0",
    "BITFIELD bits INCRBY u8 0 1; BITCOUNT bits",
    "PFADD sketch a b; PFCOUNT sketch",
    "HSET hash a 1; HDEL hash a",
    "HINCRBY hash n 1; HINCRBY hash n -1",
    "HINCRBYFLOAT hash f 0.5; HINCRBYFLOAT hash f -0.5",
    "HMGET hash a n; HGETALL hash",
    "LPUSH list a; LPOP list",
    "RPUSH list a; LREM list -1 a",
    "RPUSH list a; LTRIM list 0 -2",
    "LMOVE list list LEFT RIGHT; LRANGE list 0 -1",
    "SADD set a; SREM set a",
    "SISMEMBER set a; SMEMBERS set",
    "SADD numbers 1 2 3 4 5 6; SPOP numbers",
    "ZADD sorted -1.5 a; ZPOPMIN sorted",
    "ZINCRBY sorted -1 a; ZREMRANGEBYSCORE sorted -inf (0",
    "ZRANK sorted a; ZRANGE sorted 0 -1 WITHSCORES",
    "GEOADD places 13.3 38.1 a; GEOPOS places a",
    "XADD stream MAXLEN ~ 10 * a b; XREADGROUP GROUP g c NOACK STREAMS stream >",
    "XREAD COUNT 1 STREAMS stream 0; XRANGE stream - + COUNT 1",
    "XREVRANGE stream + - COUNT 1; HSCAN hash 0 MATCH n*",
    "SSCAN numbers 0; ZSCAN sorted 0",
    "MULTI; INCR n; EXPIRE n 900; EXEC",
    "MULTI; GET k; EXEC",
    "PING; TIME",
];
/// Through another node these wait for an answer each.
const AT_THE_PRIMARY: &[&str] = &[
    "LPUSH list a; BLPOP list 0.5",
    "BLMOVE list list LEFT RIGHT 0",
    "ZADD sorted -1 a; BZPOPMIN sorted 0",
    "XADD stream MAXLEN ~ 10 * a b; XREADGROUP GROUP g c BLOCK 0 NOACK STREAMS stream >",
    "WATCH n; MULTI; INCR n; EXEC",
];
const FILLED: &str = "SET f 100.25; HSET hash name a-value-that-stays-as-it-is; RPUSH list these nine items stay here and only go round; \
    SADD set a-member-that-stays; ZADD sorted 1 a-member-that-stays 2.5 and-another-one-that-does; \
    XGROUP CREATE stream g $ MKSTREAM";
/// Times that a line stands in a pipeline. No site may allocate a third as often: a command is reached on several ways,
/// each of its own depth.
const TIMES: usize = 500;
/// Pipelines of which the best counts: buffers grow in the first, and a busy machine makes batches short.
const ATTEMPTS: usize = 100;

/// A prime, so that equal depths of two stacks do not meet.
const SITES: usize = 65_521;

/// Allocations by site, which is told by how deep the stack is there.
static ALLOCATIONS: [AtomicUsize; SITES] = [const { AtomicUsize::new(0) }; SITES];

#[global_allocator]
static ALLOCATOR: Counting = Counting;

struct Counting;

#[expect(unsafe_code, reason = "the trait of allocators is unsafe")]
// SAFETY: all memory is the system's.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let site = std::ptr::from_ref(&layout).addr() % SITES;
        ALLOCATIONS[site].fetch_add(executor::worker().is_some().into(), Relaxed);
        // SAFETY: as the caller says.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, place: *mut u8, layout: Layout) {
        // SAFETY: as the caller says.
        unsafe { System.dealloc(place, layout) }
    }
}

/// A node on a thread of this process; dropping it ends it.
struct Node {
    port: u16,
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
    _directory: TempDir,
}

impl Node {
    fn start(flags: &str) -> Self {
        let directory = TempDir::new().expect("a directory");
        let [port, cluster, peer] = [(); 3].map(|()| ports::free());
        let line = format!(
            "korum-node --threads 1 --bind 127.0.0.1 --port {port} --cluster-port {cluster} --peer-port {peer} {flags} --dir"
        );
        let words = line.split_whitespace().map(String::from).chain([directory.path().display().to_string()]);
        let Ok(Action::Run(config)) = Config::load(words, &|_| None) else { panic!("{line}") };
        let (stop, stopped) = oneshot::channel();
        let thread = thread::spawn(move || {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            runtime.block_on(async {
                tokio::select! {
                    ended = server::run(*config, Clock::system(), |_| {}) => panic!("{ended:?}"),
                    _ = stopped => {}
                }
            });
            runtime.shutdown_background();
        });
        Self { port, running: Some((stop, thread)), _directory: directory }
    }

    fn connect(&self) -> Connection {
        wait::until("the node listens", PATIENCE, || {
            Connection::to(self.port).map_err(|error| error.to_string())
        })
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

/// Runs the commands of a line so many times in one pipeline; how often the busiest site allocated.
fn run(client: &mut Connection, line: &str, times: usize) -> usize {
    let requests: Vec<_> = line.split("; ").map(request).collect();
    ALLOCATIONS.iter().for_each(|count| count.store(0, Relaxed));
    client.send(&requests.concat().repeat(times)).expect("sent");
    for _ in 0..requests.len() * times {
        assert_eq!(client.reply().expect("a reply").error(), None, "{line}");
    }
    ALLOCATIONS.iter().map(|count| count.load(Relaxed)).max().expect("sites")
}

fn takes_none(client: &mut Connection, line: &str) -> bool {
    (0..ATTEMPTS).any(|_| run(client, line, TIMES) < TIMES / 3)
}

#[test]
fn pipelined_commands_take_no_allocation_each() {
    let first = Node::start("");
    let second = Node::start(&format!("--join 127.0.0.1:{}", first.port));
    let mut clients = [&first, &second].map(Node::connect);
    wait::until("both have all partitions", PATIENCE, || ready(&[first.port, second.port]));
    run(&mut clients[0], FILLED, 1);
    assert!(!takes_none(&mut clients[0], "CLIENT INFO"), "allocations are seen");

    let mut allocating = Vec::<&str>::new();
    for line in THROUGH_ANY_NODE {
        allocating.extend((!clients.iter_mut().all(|client| takes_none(client, line))).then_some(line));
    }
    for line in AT_THE_PRIMARY {
        let [one, other] = clients.each_mut().map(|client| run(client, line, TIMES));
        allocating.extend((!takes_none(&mut clients[usize::from(other < one)], line)).then_some(line));
    }
    assert!(allocating.is_empty(), "{allocating:#?}");

    // A transaction of several slots takes some, but none for each slot.
    let each = |form: &str| (0..100).map(|at| form.replace('#', &at.to_string())).collect::<String>();
    let many = format!("MULTI; MGET{}{}; EXEC", each(" k#"), each("; SET k# value"));
    run(&mut clients[0], "CONFIG SET cross-slot-transactions yes", 1);
    assert!((0..ATTEMPTS).any(|_| run(&mut clients[0], &many, TIMES / 100) < TIMES / 3));

    // None is taken for events that nobody hears, or changes of keys that no cache has.
    let mut listeners = [&first, &second].map(Node::connect);
    for listener in &mut listeners {
        run(listener, "CONFIG SET notify-keyspace-events KEA; CLIENT TRACKING ON; PSUBSCRIBE *:expired", 1);
    }
    assert!(clients.iter_mut().all(|client| takes_none(client, "SET k value EX 900")));

    // Nor for the check of a user's rights, or a key of another database.
    for client in &mut clients {
        run(client, "ACL SETUSER app on >secret ~k* +@all -@dangerous; AUTH app secret; SELECT 1", 1);
        assert!(takes_none(client, "SET k value; GET k") && takes_none(client, "HSET kh a 1; HGET kh a"));
    }
}
