//! Which waiting commands of other nodes' clients have been served.
//!
//! For: a node that lost the connection on which it waited asks here whether the answer was lost with it.
//! Not here: waiting (`waiting`), asking (`dispatch::blocking`).
//!
//! A service belongs to the place in hash order at which something was taken, and goes with the content of that
//! place: as an effect beside what was taken, and, where the state of places is sent instead of effects (`stream`),
//! with that state. So a copy knows of a service if, and only if, it has what the service did: also one that was
//! repaired back, or that is being streamed at that moment. A booth has one command at a time (`dispatch::blocking::booths`): at
//! each place its last one is all that is kept.
//!
//! A service is needed while its client's node may ask for it. Each copy forgets it when it knows of a later one of that
//! booth, in whatever partition ([`Served::forget_over`]), or by age ([`Served::forget_old`]).

use super::gather::Mover;
use super::ordered::Ordered;
use super::position::{HashPosition, HashRange};

/// Services that are kept, per partition: only one in which so many clients wait ever keeps so many.
pub const SERVICES_MAX: usize = 16_384;

/// A waiting command of a client of another node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Token {
    /// The client's node.
    pub node: u64,
    /// Its booth there.
    pub booth: u64,
    /// The command: a booth's first has a number by chance, each later one the next.
    pub number: u64,
}

impl Token {
    /// What it shares with the other commands of its booth, and not with those of one that had the same number in another
    /// run. Of two commands in a series, the one with the lower number is over.
    #[must_use]
    pub fn series(self) -> (u64, u64, u32) {
        (self.node, self.booth, (self.number >> u32::BITS) as u32)
    }
}

/// A command that was served, and the place of the key that served it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Service {
    /// The place.
    pub place: HashPosition,
    /// Which command.
    pub token: Token,
}

/// Node, booth and place.
type Key = (u64, u64, HashPosition);

/// The last command of each booth that was served at each place, at most [`SERVICES_MAX`] in all.
#[derive(Clone, Debug, Default)]
pub struct Served {
    /// By node, booth and place: the command, and its age.
    last: Ordered<Key, (u64, u64)>,
    /// By place, node and booth.
    places: Ordered<(HashPosition, u64, u64), ()>,
    /// By age, the oldest first.
    ages: Ordered<u64, Key>,
    newest: u64,
    /// What was the newest when old ones were forgotten last.
    newest_then: u64,
}

impl Served {
    /// How many services are known.
    #[must_use]
    pub fn len(&self) -> usize {
        self.ages.len()
    }

    /// None is known.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ages.is_empty()
    }

    /// All memory held, bytes; O(1).
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        if self.is_empty() {
            return 0;
        }
        self.last.heap_bytes() + self.places.heap_bytes() + self.ages.heap_bytes()
    }

    /// Moves allocations that are scattered.
    pub(super) fn gather(&mut self, mover: &mut Mover) {
        self.last.gather(mover);
        self.places.gather(mover);
        self.ages.gather(mover);
    }

    /// Forgets what was known already when this was called last, of nodes that cannot ask for it any more.
    pub fn forget_old(&mut self, cannot_ask: impl Fn(u64) -> bool) {
        let old = self.ages.range(..=self.newest_then);
        let gone: Vec<_> = old.map(|(_, key)| *key).filter(|key| cannot_ask(key.0)).collect();
        gone.into_iter().for_each(|key| self.remove(key));
        self.newest_then = self.newest;
    }

    /// The commands that are known.
    pub fn tokens(&self) -> impl Iterator<Item = Token> {
        self.last.iter().map(|&((node, booth, _), (number, _))| Token { node, booth, number })
    }

    /// Forgets the commands that are over.
    pub fn forget_over(&mut self, is_over: impl Fn(Token) -> bool) {
        let gone: Vec<Key> = self
            .last
            .iter()
            .zip(self.tokens())
            .filter(|(_, token)| is_over(*token))
            .map(|((key, _), _)| *key)
            .collect();
        gone.into_iter().for_each(|key| self.remove(key));
    }

    /// Forgets the older half.
    pub fn forget_half(&mut self) {
        let gone: Vec<_> = self.ages.iter().take(self.ages.len().div_ceil(2)).map(|(_, key)| *key).collect();
        gone.into_iter().for_each(|key| self.remove(key));
    }

    fn remove(&mut self, (node, booth, place): Key) {
        self.places.remove(&(place, node, booth));
        if let Some((_, age)) = self.last.remove(&(node, booth, place)) {
            self.ages.remove(&age);
        }
        if self.is_empty() {
            *self = Self { newest: self.newest, newest_then: self.newest_then, ..Self::default() };
        }
    }

    /// This command has been served at `place`. One whose client had left may be served behind the next of its booth,
    /// which is the one that is asked for.
    pub fn note(&mut self, place: HashPosition, token: Token) {
        let key = (token.node, token.booth, place);
        let known = self.last.get(&key).map(|&(number, _)| Token { number, ..token });
        if known.is_some_and(|known| known.series() == token.series() && known.number > token.number) {
            return;
        }
        self.newest += 1;
        if let Some((_, age)) = self.last.insert(key, (token.number, self.newest)) {
            self.ages.remove(&age);
        }
        self.places.insert((place, token.node, token.booth), ());
        self.ages.insert(self.newest, key);
        while self.ages.len() > SERVICES_MAX {
            let Some(&(_, oldest)) = self.ages.first() else { break };
            self.remove(oldest);
        }
    }

    /// Has this command been served?
    #[must_use]
    pub fn has(&self, token: Token) -> bool {
        let of = |place| (token.node, token.booth, place);
        let mut commands = self.last.range(of(HashPosition::START)..=of(HashPosition::END));
        commands.any(|(_, (number, _))| *number == token.number)
    }

    /// What was served at the places of `range`, in the order in which it was.
    #[must_use]
    pub fn within(&self, range: HashRange) -> Vec<Service> {
        let places = self.places.range((range.from, 0, 0)..(range.until, 0, 0));
        let mut found: Vec<(u64, Service)> = places.filter_map(|&(place, ())| self.service(place)).collect();
        found.sort_unstable_by_key(|(age, _)| *age);
        found.into_iter().map(|(_, service)| service).collect()
    }

    /// What was served at `places`, which are in order.
    #[must_use]
    pub fn at(&self, places: &[HashPosition]) -> Vec<Service> {
        if self.ages.is_empty() {
            return Vec::new();
        }
        places.iter().flat_map(|&place| self.within(HashRange::place(place))).collect()
    }

    fn service(&self, (place, node, booth): (HashPosition, u64, u64)) -> Option<(u64, Service)> {
        let (number, age) = *self.last.get(&(node, booth, place))?;
        Some((age, Service { place, token: Token { node, booth, number } }))
    }

    /// What was served in `range` is exactly this.
    pub fn replace(&mut self, range: HashRange, services: &[Service]) {
        self.forget(range);
        services.iter().for_each(|service| self.note(service.place, service.token));
    }

    /// What was served at `places` is exactly this.
    pub fn replace_at(&mut self, places: &[HashPosition], services: &[Service]) {
        places.iter().for_each(|&place| self.forget(HashRange::place(place)));
        services.iter().for_each(|service| self.note(service.place, service.token));
    }

    fn forget(&mut self, range: HashRange) {
        let from = (range.from, 0, 0);
        while let Some(&((place, node, booth), ())) = self.places.range(from..(range.until, 0, 0)).next() {
            self.remove((node, booth, place));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(place: u64) -> HashPosition {
        HashPosition::new(place)
    }

    fn token(booth: u64, number: u64) -> Token {
        Token { node: 1, booth, number }
    }

    #[test]
    fn the_last_command_of_each_booth_is_known() {
        let mut served = Served::default();
        served.note(at(5), token(1, 10));
        served.note(at(5), token(2, 20));
        served.note(at(5), token(1, 11));
        served.note(at(5), token(1, 10));
        assert!(!served.has(token(1, 10)) && served.has(token(1, 11)) && served.has(token(2, 20)));
        assert!(!served.has(Token { node: 2, booth: 1, number: 11 }));
        for booth in 3..3 + SERVICES_MAX as u64 {
            served.note(at(booth % 7), token(booth, 1));
        }
        assert!(!served.has(token(1, 11)) && !served.has(token(2, 20)) && served.has(token(3, 1)));
        assert_eq!((served.last.len(), served.places.len()), (SERVICES_MAX, SERVICES_MAX));
        assert_eq!(served.ages.len(), SERVICES_MAX);
    }

    #[test]
    fn what_is_old_is_forgotten_once_its_node_cannot_ask() {
        let mut served = Served::default();
        served.note(at(1), token(1, 1));
        served.note(at(1), Token { node: 2, booth: 1, number: 1 });
        served.forget_old(|_| true);
        assert_eq!(served.len(), 2, "not old yet");
        served.note(at(1), token(2, 2));
        served.forget_old(|node| node == 1);
        assert!(!served.has(token(1, 1)) && served.has(token(2, 2)));
        assert!(served.has(Token { node: 2, booth: 1, number: 1 }));
        served.forget_half();
        assert!(served.len() == 1 && served.has(token(2, 2)));
    }

    #[test]
    fn what_was_served_goes_with_its_place() {
        let (mut served, mut copy) = (Served::default(), Served::default());
        served.note(at(9), token(1, 10));
        served.note(at(3), token(2, 20));
        served.note(at(4), token(1, 11));
        // What the copy has too much at a place goes, and elsewhere stays.
        copy.note(at(3), token(7, 70));
        copy.note(at(8), token(7, 71));
        let range = HashRange { from: at(3), until: at(5) };
        let within = served.within(range);
        assert_eq!(within.iter().map(|service| service.token.number).collect::<Vec<_>>(), [20, 11]);
        copy.replace(range, &within);
        assert!(copy.has(token(2, 20)) && copy.has(token(1, 11)) && !copy.has(token(1, 10)));
        assert!(!copy.has(token(7, 70)) && copy.has(token(7, 71)));
        copy.replace_at(&[at(8), at(9)], &served.at(&[at(8), at(9)]));
        assert!(copy.has(token(1, 10)) && !copy.has(token(7, 71)));
        assert_eq!(copy.within(HashRange::ALL).len(), 3);
    }

    #[test]
    fn what_is_over_is_forgotten() {
        let mut served = Served::default();
        (1..=3).for_each(|number| served.note(HashPosition::new(number), token(1, number)));
        served.forget_over(|token| token.number < 3);
        assert_eq!(Vec::from_iter(served.tokens()), [token(1, 3)]);
        assert!(
            token(1, 1).series() == token(1, 3).series()
                && token(1, 1).series() != token(1, 1 << 32).series()
        );
    }
}
