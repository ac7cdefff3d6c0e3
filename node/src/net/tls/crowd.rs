//! Clients that have begun a handshake and not finished it.
//!
//! For: a bound on their number that strangers cannot use to keep others out: one too many ends the oldest, and whoever
//! means it is done in a few milliseconds.
//! Not here: how long each may take (`handshake`).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::executor::lock;
use crate::net::clients::Client;

/// So many may always be under way.
const PLACES_MIN: usize = 512;
/// What a stranger can make one hold: the longest message that rustls takes.
const HANDSHAKE_BYTES: u64 = 64 << 10;

/// How many may be under way at a node that takes `maxclients`, who may hold `budget` bytes, where 0 sets no limit. After a
/// failover whole pools come at once.
#[must_use]
pub fn places(maxclients: usize, budget: u64) -> usize {
    let fitting = if budget == 0 { usize::MAX } else { (budget / HANDSHAKE_BYTES) as usize };
    (maxclients / 2).min(fitting).max(PLACES_MIN)
}

/// Those who are at it, by their ids: oldest first.
#[derive(Default)]
pub struct Crowd(Mutex<BTreeMap<u64, Arc<Client>>>);

/// A place in the crowd; dropping it gives the place back.
pub struct Member<'a> {
    crowd: &'a Crowd,
    id: u64,
}

impl Crowd {
    fn clients(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<Client>>> {
        lock(&self.0)
    }

    /// A client begins, where there are so many [`places`]. It is taken to hold all that it may, so that no key goes for that.
    pub fn join(&self, client: &Arc<Client>, places: usize) -> Member<'_> {
        let mut clients = self.clients();
        if clients.len() >= places
            && let Some((_, oldest)) = clients.pop_first()
        {
            oldest.kill();
        }
        client.set_buffers(HANDSHAKE_BYTES as usize, 0);
        clients.insert(client.id, Arc::clone(client));
        Member { crowd: self, id: client.id }
    }
}

impl Drop for Member<'_> {
    fn drop(&mut self) {
        if let Some(client) = self.crowd.clients().remove(&self.id) {
            client.set_buffers(0, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;
    use crate::env::Tick;
    use crate::net::clients::{Place, Registry};
    use crate::net::session::PortKind;

    const PLACES: usize = 9;

    #[test]
    fn strangers_get_half_of_all_places_and_no_more_memory_than_clients() {
        assert_eq!(
            [(10_000, 0), (10_000, 64 << 20), (10_000, 1), (9, 0)].map(|(most, bytes)| places(most, bytes)),
            [5000, 1024, 512, 512]
        );
    }

    #[test]
    fn one_too_many_ends_the_oldest() {
        let (registry, crowd) = (Arc::new(Registry::default()), Crowd::default());
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let enter = |_| registry.enter(address, address, PortKind::Client, Tick(0), usize::MAX).unwrap();
        let places: Vec<Place> = (0..PLACES + 2).map(enter).collect();
        let mut members: Vec<_> =
            places[..PLACES].iter().map(|place| crowd.join(&place.client, PLACES)).collect();
        assert!(places.iter().all(|place| !place.client.is_killed()));
        let _late = crowd.join(&places[PLACES].client, PLACES);
        let killed = |places: &[Place]| places.iter().filter(|place| place.client.is_killed()).count();
        assert!(places[0].client.is_killed() && killed(&places) == 1);
        // Whoever is done makes room.
        members.truncate(5);
        assert_eq!([4, 5].map(|at| places[at].client.memory()), [HANDSHAKE_BYTES, 0]);
        let _later = crowd.join(&places[PLACES + 1].client, PLACES);
        assert_eq!(killed(&places), 1);
        drop(members);
        assert_eq!(crowd.clients().len(), 2);
    }
}
