//! Which holder answers a read?
//!
//! For: [`ReadFrom`], and the choice of a node for each request.
//! Not here: grouping by node (`target`), connections (`links`).

use std::collections::HashMap;

use crate::links::{Core, Snapshot};
use crate::request::Request;
use crate::target::{Door, Route, Way};
use crate::topology::MemberIndex;

/// Who answers what only reads.
///
/// Every holder has every acknowledged write, but one may not have applied the newest when it answers, or may not
/// know yet that it was replaced. So with all but `Primary` a read may be a little older than the last write.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ReadFrom {
    /// The primary: never older than a write that was acknowledged before.
    #[default]
    Primary,
    /// Any holder, by chance: a hot key is read at all its copies.
    AnyHolder,
    /// A holder in the zone of this process ([`ClientBuilder::zone`](crate::ClientBuilder::zone)), else any.
    NearestZone,
    /// Of two holders the one that has fewer reads of this client under way.
    LessLoaded,
}

impl Snapshot {
    /// The ways of the requests at these `positions`. Those of a slot get the same, so that they stay in order: its primary
    /// may change at any moment, and a copy takes no writes.
    pub(crate) fn ways(
        &self,
        requests: &[Request],
        positions: impl Iterator<Item = usize> + Clone,
        core: &Core,
        attempt: u32,
    ) -> impl Iterator<Item = (usize, Option<Way>)> {
        let mut of_slots = HashMap::new();
        let mut way = move |request: &Request| match request.route {
            Route::Slot(slot) => *of_slots.entry(slot).or_insert_with(|| self.way(request, core, attempt)),
            Route::AnyNode => self.way(request, core, attempt),
        };
        let open = positions.clone().map(|position| &requests[position]);
        if open.clone().any(|request| request.reads != ReadFrom::Primary) {
            open.filter(|request| request.reads == ReadFrom::Primary).for_each(|request| _ = way(request));
        }
        positions.map(move |position| (position, way(&requests[position])))
    }

    /// The node for a request and the connection to it; `None` if nobody serves it at present. A read that failed at
    /// a copy goes to the primary.
    pub(crate) fn way(&self, request: &Request, core: &Core, attempt: u32) -> Option<Way> {
        let slot = match request.route {
            Route::AnyNode => return Some((self.topology.nth_up(core.turn())?, Door::Whole)),
            Route::Slot(slot) => slot,
        };
        if request.reads == ReadFrom::Primary || attempt > 1 {
            return Some((self.topology.primary_of(slot)?, Door::Direct));
        }
        let mut holders: smallvec::SmallVec<[MemberIndex; 4]> = self.topology.holders_of(slot).collect();
        if request.reads == ReadFrom::NearestZone {
            let is_near =
                |member: &MemberIndex| self.topology.members()[member.get()].zone == core.settings.zone;
            if holders.iter().any(is_near) {
                holders.retain(|member| is_near(member));
            }
        }
        let load =
            |&member: &MemberIndex| self.link((member, Door::Copy)).map_or(usize::MAX, |link| link.load());
        let chance = usize::from(rand::random::<u16>());
        let chosen = match (request.reads, holders.len()) {
            (_, 0) => return None,
            (ReadFrom::LessLoaded, count @ 2..) => {
                let first = chance % count;
                let second = (first + 1 + chance / count % (count - 1)) % count;
                if load(&holders[second]) < load(&holders[first]) { second } else { first }
            }
            (_, count) => chance % count,
        };
        Some((holders[chosen], Door::Copy))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::args::Args;
    use crate::request::Order;
    use crate::testing::core;

    fn chosen(core: &Core, reads: ReadFrom, attempt: u32) -> BTreeSet<Way> {
        let Ok(Order::One(mut request)) = Order::new(Args::new().with(["GET", "k"])) else {
            panic!("no request")
        };
        request.reads = reads;
        (0..200).filter_map(|_| core.snapshot().way(&request, core, attempt)).collect()
    }

    #[tokio::test]
    async fn reads_spread_over_all_holders_and_come_back_to_the_primary_after_a_failure() {
        let core = core(4, 3);
        let primary = chosen(&core, ReadFrom::Primary, 1);
        assert_eq!(primary.len(), 1);
        for reads in [ReadFrom::AnyHolder, ReadFrom::LessLoaded, ReadFrom::NearestZone] {
            assert_eq!(chosen(&core, reads, 1).len(), 3, "{reads:?}");
            assert_eq!(chosen(&core, reads, 2), primary);
        }
    }

    #[tokio::test]
    async fn reads_of_a_slot_that_their_batch_writes_go_to_its_primary() {
        let core = core(4, 3);
        let requests = [["GET", "k"], ["DEL", "k"], ["GET", "other"]].map(|words| {
            let mut order = Order::new(Args::new().with(words)).unwrap();
            order.read_from(ReadFrom::AnyHolder);
            let Order::One(request) = order else { panic!("no request") };
            request
        });
        let doors: Vec<_> =
            core.snapshot().ways(&requests, 0..3, &core, 1).map(|(_, way)| way.unwrap().1).collect();
        assert_eq!(doors, [Door::Direct, Door::Direct, Door::Copy]);
    }

    #[tokio::test]
    async fn of_two_holders_the_less_loaded_one_answers() {
        let core = core(2, 2);
        let snapshot = core.snapshot();
        let [first, second] = chosen(&core, ReadFrom::LessLoaded, 1).into_iter().collect::<Vec<_>>()[..]
        else {
            panic!("two holders")
        };
        let _busy = snapshot.link(first).unwrap().busy();
        assert_eq!(chosen(&core, ReadFrom::LessLoaded, 1), BTreeSet::from([second]));
    }
}
