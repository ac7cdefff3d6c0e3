//! Clients that hear of all keys with a prefix (`BCAST`).
//!
//! For: who wants which prefix, and gathering its keys in bulletins, so that a change costs the same for any number of clients.
//! Not here: keys that clients have read (`table`), handing a bulletin over (`tell`), when it is closed (`net::bulletin`).

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use smallvec::SmallVec;

use crate::net::bulletin::Bulletin;
use crate::net::prefixes::values_along;

/// The prefixes of all clients of a node.
#[derive(Default)]
pub(super) struct Broadcasts {
    audiences: BTreeMap<Bytes, Audience>,
    /// The same, by client.
    wanted: BTreeMap<u64, BTreeSet<Bytes>>,
}

/// The clients that want one prefix. It is found by a shared look (`values_along`), so what changes is in a cell.
#[derive(Default)]
struct Audience {
    ids: BTreeSet<u64>,
    /// Their last bulletin, and the one of them that was not given it.
    latest: RefCell<(Weak<Bulletin>, Option<u64>)>,
}

/// A bulletin that is to be handed over.
pub(super) struct Issue<'a> {
    pub bulletin: Arc<Bulletin>,
    audience: &'a Audience,
    spared: Option<u64>,
}

impl Broadcasts {
    /// A client wants these prefixes too. Its messages may go elsewhere than before, so all of its bulletins begin anew.
    pub(super) fn want(&mut self, id: u64, prefixes: &[&[u8]]) {
        for &prefix in prefixes {
            let known = self.audiences.get_key_value(prefix).map(|(known, _)| known.clone());
            let prefix = known.unwrap_or_else(|| Bytes::copy_from_slice(prefix));
            self.audiences.entry(prefix.clone()).or_default().ids.insert(id);
            self.wanted.entry(id).or_default().insert(prefix);
        }
        self.prefixes(id).for_each(|prefix| drop(self.audiences[prefix].latest.take()));
    }

    /// A client wants to be told of nothing any more.
    pub(super) fn leave(&mut self, id: u64) {
        for prefix in self.wanted.remove(&id).unwrap_or_default() {
            let Some(audience) = self.audiences.get_mut(&prefix) else { continue };
            audience.ids.remove(&id);
            audience.latest.take();
            if audience.ids.is_empty() {
                self.audiences.remove(&prefix);
            }
        }
    }

    /// Notes keys that have changed, of which the client `spared` need not hear. Gives the bulletins that were begun for them.
    pub(super) fn changed<'k>(
        &self,
        keys: impl Iterator<Item = &'k [u8]>,
        spared: Option<u64>,
    ) -> SmallVec<[Issue<'_>; 2]> {
        let mut begun = SmallVec::new();
        for key in keys {
            begun.extend(values_along(&self.audiences, key).filter_map(|it| it.add(key, spared)));
        }
        begun
    }

    /// The prefixes of a client.
    pub(super) fn prefixes(&self, id: u64) -> impl Iterator<Item = &Bytes> {
        self.wanted.get(&id).into_iter().flatten()
    }

    /// Number of prefixes.
    pub(super) fn len(&self) -> usize {
        self.audiences.len()
    }
}

impl Audience {
    fn add(&self, key: &[u8], spared: Option<u64>) -> Option<Issue<'_>> {
        let spared = spared.filter(|id| self.ids.contains(id));
        if spared.is_some() && self.ids.len() == 1 {
            return None;
        }
        let mut latest = self.latest.borrow_mut();
        let bulletin = match latest.0.upgrade().filter(|_| latest.1 == spared) {
            Some(last) => last.add(key)?,
            None => Bulletin::of(key),
        };
        *latest = (Arc::downgrade(&bulletin), spared);
        Some(Issue { bulletin, audience: self, spared })
    }
}

impl Issue<'_> {
    /// Who is to be given it.
    pub(super) fn readers(&self) -> impl Iterator<Item = &u64> {
        self.audience.ids.iter().filter(|&&id| Some(id) != self.spared)
    }
}

#[cfg(test)]
mod tests {
    use korum_protocol::rope::Rope;
    use proptest::prelude::*;

    use super::*;
    use crate::net::bulletin::Share;

    #[derive(Clone, Debug)]
    enum Step {
        Want(u64, String),
        Leave(u64),
        Change(Vec<String>, Option<u64>),
        Read(u64),
    }

    fn step() -> impl Strategy<Value = Step> {
        let (id, keys) = (0..3_u64, prop::collection::vec("[ab]{3}", 1..4));
        prop_oneof![
            2 => (id.clone(), "[ab]{0,2}").prop_map(|(id, prefix)| Step::Want(id, prefix)),
            1 => id.clone().prop_map(Step::Leave),
            6 => (keys, prop::option::of(id.clone())).prop_map(|(keys, spared)| Step::Change(keys, spared)),
            2 => id.prop_map(Step::Read),
        ]
    }

    fn keys_in(shares: Vec<Share>) -> BTreeSet<String> {
        let mut out = Rope::new();
        shares.into_iter().for_each(|share| share.write(&mut out));
        let text = String::from_utf8_lossy(out.copied()).into_owned();
        text.lines().filter(|line| line.starts_with(['a', 'b'])).map(String::from).collect()
    }

    proptest! {
        #[test]
        fn each_reads_what_others_have_changed_under_its_prefixes_since_it_read_last(
            steps in prop::collection::vec(step(), 0..40),
        ) {
            let mut all = Broadcasts::default();
            let mut wanted: [Vec<String>; 3] = Default::default();
            let mut given: [Vec<Share>; 3] = Default::default();
            let mut due: [BTreeSet<String>; 3] = Default::default();
            for step in steps.into_iter().chain((0..3).map(Step::Read)) {
                match step {
                    Step::Want(id, prefix) => {
                        all.want(id, &[prefix.as_bytes()]);
                        wanted[id as usize].push(prefix);
                    }
                    Step::Leave(id) => {
                        all.leave(id);
                        wanted[id as usize].clear();
                    }
                    Step::Change(keys, spared) => {
                        for issue in all.changed(keys.iter().map(String::as_bytes), spared) {
                            issue.readers().for_each(|&id| given[id as usize].push(issue.bulletin.share()));
                        }
                        for id in (0..3).filter(|&id| spared != Some(id as u64)) {
                            let is_wanted = |key: &&String| wanted[id].iter().any(|it| key.starts_with(it));
                            due[id].extend(keys.iter().filter(is_wanted).cloned());
                        }
                    }
                    Step::Read(id) => {
                        let read = keys_in(std::mem::take(&mut given[id as usize]));
                        prop_assert_eq!(read, std::mem::take(&mut due[id as usize]));
                    }
                }
            }
            (0..3).for_each(|id| all.leave(id));
            prop_assert_eq!(all.len(), 0);
        }
    }

    #[test]
    fn keys_that_nobody_reads_meanwhile_take_few_bulletins() {
        let mut all = Broadcasts::default();
        all.want(1, &[b""]);
        let change = |_| all.changed([&b"fourteen bytes"[..]].into_iter(), None);
        assert_eq!(Vec::from_iter((0..1000).flat_map(change).map(|it| it.bulletin.share())).len(), 6);
    }
}
