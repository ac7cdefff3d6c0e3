//! Memory that clients hold: requests that are not whole yet, replies and messages that they do not read.
//!
//! For: telling it apart from what data takes, so that slow clients push no data out; closing some when all hold too much.
//! Not here: the limit of a single client (`connection`, `outbox`), the memory limit of data (`store::limit`), room for
//! large writes (`inflow`).

use std::cmp::Reverse;
use std::sync::Arc;

use super::clients::{Client, Flag};
use crate::admin::stats::Counter;
use crate::env::Tick;
use crate::executor::worker_number;
use crate::node::Node;

/// While little memory is unexplained, all clients are looked at only each so many times: it takes a millisecond where
/// there are ten thousand.
const LOOK_EACH: u32 = 10;

/// What clients held at the last look.
#[derive(Default)]
pub struct Hoard {
    held: u64,
    /// Of that, large writes that keep to the brim.
    writes: u64,
    /// And replies that they are slow to read.
    overdue: u64,
    looks: u32,
}

impl Hoard {
    /// What clients hold, bytes. `unexplained`: resident memory that data does not account for; they hold no more than
    /// that. Closes clients if all together hold more than they may.
    pub fn look(&mut self, node: &Node, unexplained: u64) -> u64 {
        let limit = node.live.maxmemory_clients();
        self.looks += 1;
        let may_be_much = limit > 0 && unexplained > limit / 4;
        if may_be_much || self.looks >= LOOK_EACH {
            self.looks = 0;
            let mut clients = Vec::new();
            node.clients.for_each(|client| {
                let bytes = client.memory();
                if bytes + client.shared_bytes() > 0 {
                    clients.push((bytes, Arc::clone(client)));
                }
            });
            self.held = clients.iter().map(|(bytes, _)| bytes).sum();
            // Nobody knows whether the store still has what replies share. If much is left unexplained, it has not.
            if limit > 0 && unexplained.saturating_sub(self.held) > limit / 2 {
                clients.iter_mut().for_each(|(bytes, client)| *bytes += client.shared_bytes());
                self.held = clients.iter().map(|(bytes, _)| bytes).sum();
            }
            self.writes = clients.iter().map(|(_, client)| client.write_bytes()).sum();
            let now = node.clock().now();
            self.overdue = clients.iter().map(|(_, client)| client.overdue_bytes(now)).sum();
            let closed = allowed(limit, self.held, unexplained)
                .map_or(0, |allowed| close_worst(clients, allowed, now));
            if closed > 0 {
                tracing::warn!(
                    closed,
                    held = self.held,
                    limit,
                    "clients held too much memory: maxmemory-clients"
                );
                node.stats.of(worker_number()).add(Counter::EvictedClients, closed);
            }
        }
        self.held.min(unexplained)
    }

    /// What they held at the last look beside large writes that keep to the brim, bytes.
    pub fn beside_writes(&self) -> u64 {
        self.held.saturating_sub(self.writes)
    }

    /// Replies that they were slow to read at the last look, bytes.
    pub fn overdue(&self) -> u64 {
        self.overdue
    }
}

/// What clients may hold by their own count, bytes, so that they take no more memory than `limit`, where 0 sets none;
/// `None` if they take no more. A message is shared by all who wait for it, but each counts it: `held` by their count may
/// be far more than there is.
fn allowed(limit: u64, held: u64, unexplained: u64) -> Option<u64> {
    let taken = held.min(unexplained);
    let is_over = limit > 0 && taken > limit;
    is_over.then(|| (u128::from(limit) * u128::from(held) / u128::from(taken)) as u64)
}

/// Closes those that hold most until the others hold no more than `limit`. How many.
///
/// Each that has stalled weighs as much as itself and all that have stalled since: many would leave no room for one longer
/// request that is coming quickly, and whose sender may have lost its processor for a moment.
fn close_worst(mut clients: Vec<(u64, Arc<Client>)>, limit: u64, now: Tick) -> u64 {
    // What a client that is closed still holds is about to be free.
    clients.retain(|(_, client)| !client.is_killed());
    let mut held: u64 = clients.iter().map(|(bytes, _)| bytes).sum();
    if held <= limit {
        return 0;
    }
    clients.retain(|(_, client)| !client.has_flag(Flag::NoEvict));
    // Read once for each, since clients go on meanwhile.
    clients.sort_by_cached_key(|(bytes, client)| (Reverse(client.last_used()), *bytes));
    let mut stalled = 0;
    let mut weigh = |bytes, client: &Client| {
        // One that is too much by itself has to go anyway.
        if bytes > limit || !client.is_stalled(now) {
            return bytes;
        }
        stalled += bytes;
        stalled
    };
    let mut weighed: Vec<_> =
        clients.iter().map(|(bytes, client)| (weigh(*bytes, client), bytes, client)).collect();
    weighed.sort_unstable_by_key(|(weight, ..)| Reverse(*weight));
    let mut closed = 0;
    for (_, bytes, client) in weighed {
        if held <= limit {
            break;
        }
        client.kill();
        held -= bytes;
        closed += 1;
    }
    closed
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;
    use crate::net::clients::{Place, Registry};
    use crate::net::session::PortKind;

    /// Clients that hold so many bytes of requests, and were last heard at the beginning of time.
    fn holding(bytes: &[usize]) -> Vec<Place> {
        let (registry, address) = (Arc::new(Registry::default()), SocketAddr::from(([127, 0, 0, 1], 1)));
        let enter = |&bytes| {
            let place =
                registry.enter(address, address, PortKind::Client, Tick(0), 9).expect("there is room");
            place.client.set_buffers(bytes, 0);
            place
        };
        bytes.iter().map(enter).collect()
    }

    /// How many are closed for a limit at a time, and which are closed then.
    fn close(places: &[Place], limit: u64, now: Tick) -> (u64, Vec<usize>) {
        let all = places.iter().map(|place| (place.client.memory(), Arc::clone(&place.client))).collect();
        (
            close_worst(all, limit, now),
            (0..places.len()).filter(|&at| places[at].client.is_killed()).collect(),
        )
    }

    #[test]
    fn those_that_hold_most_are_closed_first_and_no_more_than_needed() {
        let places = holding(&[50, 10, 40, 30, 90]);
        places[4].client.set_flag(Flag::NoEvict, true);
        assert_eq!(close(&places, 220, Tick(0)), (0, vec![]));
        assert_eq!(close(&places, 130, Tick(0)), (2, vec![0, 2]));
        assert_eq!(close(&places, 130, Tick(0)).0, 0, "what closed ones hold does not count");
        assert_eq!(close(&places, 1, Tick(0)), (2, vec![0, 1, 2, 3]), "whoever may not be closed stays");
    }

    #[test]
    fn those_that_have_stalled_in_long_requests_go_first_while_together_they_hold_most() {
        // One stands in line, one sends, four have stalled, and one has begun a short request.
        let places = holding(&[900_000, 800_000, 400_000, 300_000, 200_000, 100_000, 100]);
        let now = Tick(1_000_000_000);
        places[1..].iter().for_each(|place| place.client.set_resting(true));
        places[1].client.heard(now);
        assert_eq!(close(&places, 2_700_000, now), (1, vec![2]));
        assert_eq!(close(&places, 2_300_000, now), (1, vec![0, 2]));
    }

    #[test]
    fn of_those_that_have_stalled_the_longest_silent_go_first_but_not_for_one_that_is_too_much_by_itself() {
        for (limit, closed) in [(1_100_000, vec![0]), (900_000, vec![0, 1]), (700_000, vec![3])] {
            let places = holding(&[100_000, 200_000, 100_000, 800_000]);
            for (place, heard) in places.iter().zip(0..) {
                place.client.set_resting(true);
                place.client.heard(Tick(heard));
            }
            assert_eq!(close(&places, limit, Tick(1_000_000_000)).1, closed);
        }
    }

    #[test]
    fn nobody_is_closed_for_memory_that_is_not_there() {
        assert_eq!(allowed(0, 500, 500), None);
        assert_eq!(allowed(100, 90, 500), None, "something else takes it");
        assert_eq!(allowed(100, 9000, 90), None, "a hundred clients wait for the same");
        assert_eq!(allowed(100, 150, 500), Some(100));
        assert_eq!(allowed(100, 9000, 150), Some(6000), "two thirds of it may stay");
    }
}
