//! Clients that have begun a handshake and not finished it.
//!
//! For: a bound on their number that strangers cannot use to keep others out: one too many ends the oldest, and whoever
//! means it is done in a few milliseconds.
//! Not here: how long each may take (`handshake`).

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::executor::lock;
use crate::net::clients::Client;

/// Most at a time. Each holds some kilobytes, and a worker finishes thousands in a second.
const HANDSHAKES_MAX: usize = 512;

/// Those who are at it, oldest first.
#[derive(Default)]
pub struct Crowd(Mutex<VecDeque<Arc<Client>>>);

/// A place in the crowd; dropping it gives the place back.
pub struct Member<'a> {
    crowd: &'a Crowd,
    id: u64,
}

impl Crowd {
    fn clients(&self) -> MutexGuard<'_, VecDeque<Arc<Client>>> {
        lock(&self.0)
    }

    /// A client begins.
    pub fn join(&self, client: &Arc<Client>) -> Member<'_> {
        let mut clients = self.clients();
        if clients.len() >= HANDSHAKES_MAX
            && let Some(oldest) = clients.pop_front()
        {
            oldest.kill();
        }
        clients.push_back(Arc::clone(client));
        Member { crowd: self, id: client.id }
    }
}

impl Drop for Member<'_> {
    fn drop(&mut self) {
        let mut clients = self.crowd.clients();
        if let Some(at) = clients.iter().position(|client| client.id == self.id) {
            clients.remove(at);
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

    #[test]
    fn one_too_many_ends_the_oldest() {
        let (registry, crowd) = (Arc::new(Registry::default()), Crowd::default());
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let enter = |_| registry.enter(address, address, PortKind::Client, Tick(0), usize::MAX).unwrap();
        let places: Vec<Place> = (0..HANDSHAKES_MAX + 2).map(enter).collect();
        let mut members: Vec<_> =
            places[..HANDSHAKES_MAX].iter().map(|place| crowd.join(&place.client)).collect();
        assert!(places.iter().all(|place| !place.client.is_killed()));
        let _late = crowd.join(&places[HANDSHAKES_MAX].client);
        let killed = |places: &[Place]| places.iter().filter(|place| place.client.is_killed()).count();
        assert!(places[0].client.is_killed() && killed(&places) == 1);
        // Whoever is done makes room.
        members.truncate(5);
        let _later = crowd.join(&places[HANDSHAKES_MAX + 1].client);
        assert_eq!(killed(&places), 1);
        drop(members);
        assert_eq!(crowd.clients().len(), 2);
    }
}
