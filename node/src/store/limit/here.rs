//! Room on this node.
//!
//! For: whether a write finds room, making it while others write on, and knowing when there is none to be made.
//! Not here: how much is used (`limit`), other nodes (`peers`), how room is made (`evictor`).
//!
//! A write that is small makes room for itself and goes on. One for which much has to go waits: a task makes room for it in
//! small steps, and others pay as if it had come, or they would take that room. When the task has seen everything, and too little may go, writes are refused for a while without another look.
//!
//! What this node only has copies of, their primaries evict (`peers`). So it takes from its own keys their share of what is
//! too much, and the rest only when the others have not made room in time: else the node that is a little fuller than they
//! are would lose all of its keys. What a write pays goes by that share too (`shares`).

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use korum_protocol::id::Epoch;
use tokio::sync::Notify;

use super::evictor::{Evictor, IfBusy};
use super::{Excess, OUT_OF_MEMORY, PATIENCE, Pace, Room, patience};
use crate::env::Tick;
use crate::executor::lock;
use crate::node::Node;
use crate::store::evict::Policy;

/// A write makes so many times the room that it takes at most; usually while far too much is used, or where the node has
/// no copies of other primaries.
const PAYS: f64 = 2.0;
/// Above this price a node has given less than the others: its partitions are some 5 % larger than usual.
const BEHIND_PRICE: f64 = 1.2;
/// So long everything is taken to be as the last look at it has found it, as a multiple of the time that such a look took:
/// the larger part of a processor's time is for other work.
const TRUST: u32 = 4;
const TRUST_MIN: Duration = Duration::from_millis(100);
const TRUST_MAX: Duration = Duration::from_secs(2);
/// For so long after others have made no room either, they are not waited for again.
const IN_VAIN: Duration = Duration::from_secs(10);
/// Others are waited for anew whenever this part of what was too much has gone.
const PROGRESS_PART: u64 = 4;
/// For so long a write that had to wait is expected: one of another node's client has to be sent again.
const EXPECTED: Duration = Duration::from_millis(300);

pub(super) struct Here {
    /// The most that a write brings that waits, bytes.
    awaited: AtomicU64,
    /// The same until it has come again, or is not expected any more.
    expected: AtomicU64,
    /// There is such a write, or a value comes for which there is no room.
    asked: Notify,
    evictor: Evictor,
    /// Written under the lock of the work.
    spent: ArcSwapOption<Spent>,
    work: Mutex<Work>,
}

/// What the task holds during a step. A write comes here only when it is told to wait.
#[derive(Default)]
struct Work {
    search: Option<Search>,
    /// When a write was last told to wait.
    put_off: Tick,
    /// When other primaries last began to hear of a write that was refused.
    told: Tick,
}

/// Too much is used, and a task makes room.
#[derive(Clone, Copy)]
struct Search {
    since: Tick,
    /// Of the map in force then.
    epoch: Epoch,
    /// When what is too much last became clearly less, and its bytes then: others are waited for from then on.
    progressed: Tick,
    excess: u64,
    policy: Policy,
    /// What has gone of the data of which this node is the primary, bytes.
    freed: u64,
    /// When the last of it did: partitions that somebody holds are waited for from then on.
    freed_at: Tick,
}

/// Too little may go for what was wanted.
#[derive(Clone, Copy)]
struct Spent {
    policy: Policy,
    /// What may go, bytes.
    left: u64,
    /// Until then that is taken to be so.
    until: Tick,
    /// Of the map under which it was found. A later one may make this node the primary of more keys.
    epoch: Epoch,
}

impl Here {
    pub(super) fn new() -> Self {
        Self {
            awaited: AtomicU64::new(0),
            expected: AtomicU64::new(0),
            asked: Notify::new(),
            evictor: Evictor::new(None),
            spent: ArcSwapOption::empty(),
            work: Mutex::default(),
        }
    }

    /// Whether there is room for a write of so many bytes, with which so many are too many: makes some, for a bounded time.
    pub(super) fn room(&self, node: &Node, policy: Policy, bytes: usize, excess: Excess) -> Room {
        // Nothing that may go could make up for it.
        if node.limit.overhead.used(0, excess.limit) + bytes as u64 > excess.limit {
            return Room::None(OUT_OF_MEMORY);
        }
        let shares = node.limit.shares.load();
        match self.spent() {
            Some(spent) if spent.policy == policy && is_too_little(spent.left, excess.bytes) => {
                // A little too much is for the other primaries to mend.
                if !excess.is_pressing() && shares.part(node.id()) < 1.0 {
                    return Room::Enough;
                }
                if node.clock().now() < spent.until {
                    return Room::None(OUT_OF_MEMORY);
                }
            }
            _ => {
                let price = shares.price(node.id());
                // An entry takes more than its request tells. Where no other primary helps, the rest would be left to the task.
                let pays_more = excess.is_pressing() || shares.part(node.id()) >= 1.0;
                let price = if pays_more { (PAYS * price).max(1.0) } else { price };
                let due = excess.bytes.min((bytes as f64 * price.min(PAYS)) as u64);
                let if_busy = if excess.is_pressing() { IfBusy::Wait } else { IfBusy::Leave };
                if self.evictor.pay(node, policy, due, if_busy) == due || !excess.is_pressing() {
                    return Room::Enough;
                }
            }
        }
        let mut work = self.lock();
        work.put_off = node.clock().now();
        self.expected.fetch_max(bytes as u64, Relaxed);
        drop(work);
        self.awaited.fetch_max(bytes.max(1) as u64, Relaxed);
        self.ask();
        Room::Later
    }

    /// For who cannot wait for the task: one bounded step, with this node's own keys, whatever their share.
    /// True if some have gone.
    pub(super) fn pay_excess(&self, node: &Node) -> bool {
        let due = node.policy().zip(node.excess(0));
        due.is_some_and(|(policy, excess)| self.evictor.pay(node, policy, excess.bytes, IfBusy::Wait) > 0)
    }

    /// Has the task look at once whether room is missing.
    pub(super) fn ask(&self) {
        self.asked.notify_one();
    }

    /// The most that a write brings that waits, or has and is expected, bytes.
    pub(super) fn expected(&self) -> usize {
        self.expected.load(Relaxed) as usize
    }

    /// A write of so many bytes has found room: it is the one that is expected, or leaves that one's room to it.
    #[inline]
    pub(super) fn let_in(&self, node: &Node, policy: Option<Policy>, bytes: usize, has_paid: bool) {
        let expected = self.expected();
        if expected == 0 {
            return;
        }
        if bytes >= expected {
            self.expected.store(0, Relaxed);
        } else if let Some(policy) = policy.filter(|_| !has_paid && node.excess(expected).is_some()) {
            let price = node.limit.shares.load().price(node.id());
            self.evictor.pay(node, policy, (bytes as f64 * (PAYS * price).min(PAYS)) as u64, IfBusy::Leave);
        }
    }

    /// One bounded step for writes that wait, and for what is too much already; without a policy nothing goes.
    pub(super) fn make_room(&self, node: &Node, policy: Option<Policy>) -> Pace {
        let awaited = self.awaited.load(Relaxed) as usize;
        let mut work = self.lock();
        if awaited == 0 && self.expected() > 0 && node.clock().now().since(work.put_off) >= EXPECTED {
            self.expected.store(0, Relaxed);
        }
        let (Some(excess), Some(policy)) = (node.excess(awaited), policy) else {
            if awaited > 0 || work.search.is_some() {
                self.end(node, &mut work);
            }
            return Pace::Done;
        };
        let (now, epoch) = (node.clock().now(), node.view().map.epoch);
        let is_known = |spent: Spent| {
            let holds = spent.epoch == epoch || now < spent.until;
            holds && spent.policy == policy && is_too_little(spent.left, excess.bytes)
        };
        if awaited == 0 && self.spent().is_some_and(is_known) {
            return Pace::Done;
        }
        let mut search = match work.search {
            Some(search) if search.policy == policy => search,
            _ => {
                self.evictor.begin();
                Search {
                    since: now,
                    epoch,
                    progressed: now,
                    excess: excess.bytes,
                    policy,
                    freed: 0,
                    freed_at: now,
                }
            }
        };
        let own = node.limit.shares.load().part(node.id());
        if own < 1.0 && !excess.is_pressing() && !node.limit.is_awaited() {
            // Writes pay for themselves, here and at the others. But those give without writes too.
            if node.limit.shares.load().price(node.id()) > BEHIND_PRICE {
                self.evictor.pay(node, policy, excess.asked_at_once(), IfBusy::Wait);
            }
            self.forget_spent_if(|spent| search.freed > spent.left);
            self.end(node, &mut work);
            return Pace::Done;
        }
        if excess.bytes < search.excess - search.excess / PROGRESS_PART {
            (search.progressed, search.excess) = (now, excess.bytes);
        }
        let may_wait = own < 1.0
            && now.since(search.progressed) < patience(policy)
            && self.spent().is_none_or(|spent| now.since(spent.until) >= IN_VAIN);
        let due = if may_wait { search.due(excess.bytes, own) } else { excess.bytes };
        let freed = self.evictor.evict(node, policy, due);
        if freed > 0 {
            (search.freed, search.freed_at) = (search.freed + freed, now);
        }
        work.search = Some(search);
        if freed >= excess.bytes {
            self.forget_spent_if(|spent| is_too_little(spent.left, excess.bytes));
            self.end(node, &mut work);
            return Pace::Done;
        }
        let outlook = self.evictor.outlook();
        if let Some(outlook) = outlook.filter(|outlook| is_too_little(outlook.may_go, due - freed.min(due))) {
            // Others may still make room, or a partition that somebody holds has keys that may go.
            if may_wait || !outlook.is_whole && now.since(search.freed_at) < PATIENCE {
                return if may_wait || freed == 0 { Pace::Wait } else { Pace::Go };
            }
            let trust = (now.since(search.since) / outlook.rounds * TRUST).clamp(TRUST_MIN, TRUST_MAX);
            let spent = Spent { policy, left: outlook.may_go, until: now + trust, epoch: search.epoch };
            self.spent.store(Some(Arc::new(spent)));
            // Others that are not waited for hear of it now and then, or who tries again and again would be refused for ever.
            if now.since(work.told) >= IN_VAIN {
                work.told = search.since;
            }
            if own >= 1.0 || now.since(work.told) >= PATIENCE {
                self.expected.store(0, Relaxed);
            }
            self.end(node, &mut work);
            return Pace::Done;
        }
        if due == 0 { Pace::Wait } else { Pace::Go }
    }

    /// Whoever waits may look again.
    fn end(&self, node: &Node, work: &mut Work) {
        work.search = None;
        self.evictor.end();
        self.awaited.store(0, Relaxed);
        node.notify_changed();
    }

    /// Waits until somebody [asks](Self::ask).
    pub(super) async fn asked(&self) {
        self.asked.notified().await;
    }

    fn spent(&self) -> Option<Spent> {
        self.spent.load().as_deref().copied()
    }

    fn forget_spent_if(&self, is_refuted: impl FnOnce(Spent) -> bool) {
        if self.spent().is_some_and(is_refuted) {
            self.spent.store(None);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Work> {
        lock(&self.work)
    }
}

impl Search {
    /// What this node's own keys still owe, with so much too much, bytes; they are this part of its data.
    fn due(&self, excess: u64, own: f64) -> u64 {
        (((excess + self.freed) as f64 * own) as u64).saturating_sub(self.freed)
    }
}

/// If so many bytes may go, others surely stay too many. What keys free is known only roughly.
pub(super) fn is_too_little(may_go: u64, excess: u64) -> bool {
    may_go + may_go / 4 < excess
}
