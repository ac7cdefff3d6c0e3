//! Who waits for something to come to a key.
//!
//! For: the order among those who wait, by key and by what they want.
//! Not here: who they are and what is done with them (`dispatch::blocking`).
//!
//! Pure. One who waits for several keys stands in the queue of each, with one number: numbers grow, so all queues
//! have the order in which they came.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use smallvec::SmallVec;

use super::position::HashPosition;
use super::value::ValueRef;

/// The number of one who waits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Ticket(u64);

/// What is waited for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Wanted {
    /// An item of a list.
    ListItem,
    /// A member of a sorted set.
    Member,
    /// A new entry of a stream.
    Entry,
    /// A new entry of a stream for the group of this name, and also that the stream or the group is gone.
    GroupEntry(Bytes),
}

impl Wanted {
    /// The least in their order.
    const FIRST: Self = Self::ListItem;

    /// Is it there, in the value of a key?
    #[must_use]
    pub fn is_met(&self, value: Option<ValueRef<'_>>) -> bool {
        match (self, value) {
            (Self::GroupEntry(group), Some(ValueRef::Stream(stream))) => {
                stream.group(group).is_none_or(|group| group.last_id < stream.top_id())
            }
            (Self::ListItem, Some(ValueRef::List(_)))
            | (Self::Member, Some(ValueRef::SortedSet(_)))
            | (Self::Entry, Some(ValueRef::Stream(_)))
            | (Self::GroupEntry(_), _) => true,
            (Self::ListItem | Self::Member | Self::Entry, _) => false,
        }
    }
}

#[derive(Debug)]
struct Place<T> {
    wanted: Wanted,
    keys: SmallVec<[HashPosition; 1]>,
    who: T,
}

/// All who wait in one partition. Most partitions never see anybody wait, and have no allocation.
#[derive(Debug)]
pub struct Waiting<T>(Option<Box<Queues<T>>>);

#[derive(Debug)]
struct Queues<T> {
    /// The number that was given last; none is given twice.
    last: Ticket,
    places: BTreeMap<Ticket, Place<T>>,
    queues: BTreeSet<(HashPosition, Wanted, Ticket)>,
}

impl<T> Default for Waiting<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T> Default for Queues<T> {
    fn default() -> Self {
        Self { last: Ticket::default(), places: BTreeMap::new(), queues: BTreeSet::new() }
    }
}

impl<T> Waiting<T> {
    /// Nobody waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// How many wait.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |all| all.places.len())
    }

    /// Somebody new, behind all others in the queues of these keys.
    pub fn park(&mut self, keys: impl IntoIterator<Item = HashPosition>, wanted: Wanted, who: T) -> Ticket {
        let all = self.0.get_or_insert_default();
        all.last = Ticket(all.last.0 + 1);
        let keys: SmallVec<[HashPosition; 1]> = keys.into_iter().collect();
        all.queues.extend(keys.iter().map(|&key| (key, wanted.clone(), all.last)));
        all.places.insert(all.last, Place { wanted, keys, who });
        all.last
    }

    /// Takes somebody out of all queues.
    pub fn remove(&mut self, ticket: Ticket) -> Option<T> {
        let all = self.0.as_mut()?;
        let place = all.places.remove(&ticket)?;
        for &key in &place.keys {
            all.queues.remove(&(key, place.wanted.clone(), ticket));
        }
        Some(place.who)
    }

    /// Who this is.
    #[must_use]
    pub fn get(&self, ticket: Ticket) -> Option<&T> {
        self.0.as_ref()?.places.get(&ticket).map(|place| &place.who)
    }

    /// The first behind `after` in a queue.
    #[must_use]
    pub fn next(&self, key: HashPosition, wanted: &Wanted, after: Ticket) -> Option<Ticket> {
        let (found, ticket) = self.first_from(key, wanted.clone(), Ticket(after.0 + 1))?;
        (found == wanted).then_some(ticket)
    }

    /// What is wanted in the first queue of a key, or in the one `after` another.
    #[must_use]
    pub fn next_queue(&self, key: HashPosition, after: Option<Wanted>) -> Option<Wanted> {
        let (wanted, ticket) = after.map_or((Wanted::FIRST, 0), |wanted| (wanted, u64::MAX));
        Some(self.first_from(key, wanted, Ticket(ticket))?.0.clone())
    }

    fn first_from(&self, key: HashPosition, wanted: Wanted, ticket: Ticket) -> Option<(&Wanted, Ticket)> {
        let (found, wanted, ticket) = self.0.as_ref()?.queues.range((key, wanted, ticket)..).next()?;
        (*found == key).then_some((wanted, *ticket))
    }

    /// Sends away those who wait for a group at a key that `is_gone`: at this one, or at any.
    pub fn dismiss_groups(&mut self, key: Option<HashPosition>, is_gone: impl Fn(HashPosition) -> bool) {
        let Some(all) = self.0.as_ref().filter(|_| key.is_none_or(&is_gone)) else { return };
        // Groups stand last at their key: a list that is emptied again and again may have thousands before them.
        let first = (key.unwrap_or(HashPosition::START), Wanted::GroupEntry(Bytes::new()), Ticket::default());
        let asked = all.queues.range(first..).take_while(|(at, ..)| key.is_none_or(|key| key == *at));
        let gone = asked.filter(|(at, wanted, _)| matches!(wanted, Wanted::GroupEntry(_)) && is_gone(*at));
        for ticket in gone.map(|&(.., ticket)| ticket).collect::<Vec<_>>() {
            self.remove(ticket);
        }
    }

    /// Sends everybody away.
    pub fn clear(&mut self) {
        if let Some(all) = &mut self.0 {
            all.queues.clear();
            all.places.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    static KINDS: [Wanted; 4] = [
        Wanted::ListItem,
        Wanted::Entry,
        Wanted::GroupEntry(Bytes::new()),
        Wanted::GroupEntry(Bytes::from_static(b"g")),
    ];

    #[derive(Clone, Debug)]
    enum Step {
        Park(Vec<u64>, usize),
        Remove(usize),
        Serve(u64, usize),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            3 => (proptest::collection::vec(0..4u64, 1..4), 0..4usize).prop_map(|(keys, kind)| Step::Park(keys, kind)),
            1 => (0..20usize).prop_map(Step::Remove),
            2 => (0..4u64, 0..4usize).prop_map(|(key, kind)| Step::Serve(key, kind)),
        ]
    }

    proptest! {
        #[test]
        fn every_queue_has_the_order_in_which_they_came(steps in proptest::collection::vec(step(), 1..80)) {
            let mut waiting = Waiting::default();
            let mut model: Vec<(Ticket, Vec<u64>, usize, usize)> = Vec::new();
            for (name, step) in steps.into_iter().enumerate() {
                match step {
                    Step::Park(keys, kind) => {
                        let positions = keys.iter().map(|&key| HashPosition::new(key));
                        let ticket = waiting.park(positions, KINDS[kind].clone(), name);
                        model.push((ticket, keys, kind, name));
                    }
                    Step::Remove(at) if at < model.len() => {
                        let (ticket, _, _, name) = model.remove(at);
                        prop_assert_eq!(waiting.remove(ticket), Some(name));
                        prop_assert_eq!(waiting.remove(ticket), None);
                    }
                    Step::Remove(_) => {}
                    Step::Serve(key, kind) => {
                        let position = HashPosition::new(key);
                        let first = waiting.next(position, &KINDS[kind], Ticket::default());
                        let at = model.iter().position(|place| place.1.contains(&key) && place.2 == kind);
                        prop_assert_eq!(first, at.map(|at| model[at].0));
                        if let Some(at) = at {
                            let (ticket, _, _, name) = model.remove(at);
                            prop_assert_eq!(waiting.remove(ticket), Some(name));
                        }
                    }
                }
                prop_assert_eq!(waiting.len(), model.len());
                for key in 0..4 {
                    let position = HashPosition::new(key);
                    let mut queue = waiting.next_queue(position, None);
                    for (kind, wanted) in KINDS.iter().enumerate() {
                        let mut found = Vec::new();
                        let mut at = Ticket::default();
                        while let Some(next) = waiting.next(position, wanted, at) {
                            found.push(next);
                            at = next;
                        }
                        let expected: Vec<Ticket> = model
                            .iter()
                            .filter(|place| place.1.contains(&key) && place.2 == kind)
                            .map(|place| place.0)
                            .collect();
                        if !expected.is_empty() {
                            prop_assert_eq!(queue.as_ref(), Some(wanted));
                            queue = waiting.next_queue(position, queue);
                        }
                        prop_assert_eq!(found, expected);
                    }
                    prop_assert_eq!(queue, None);
                }
            }
        }
    }
}
