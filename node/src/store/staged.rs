//! A second content of a partition, which replaces the first when it is whole.
//!
//! For: a complete copy that has to be streamed. It may become the primary at any moment, and half of one content with half
//! of another would lack what was moved between two keys.
//! Not here: which streams go there (`replication::replica`), chunks (`stream`).

use std::mem::replace;

use super::garbage::Garbage;
use super::keyspace::Keyspace;

impl Keyspace {
    /// The second content, which is empty at first.
    pub fn stage(&mut self) -> &mut Self {
        let staged = self.staged.take().unwrap_or_else(|| Box::new(self.empty_twin()));
        let staged = self.staged.insert(staged);
        staged.tick(self.second);
        staged
    }

    /// Is there one?
    #[must_use]
    pub fn is_staging(&self) -> bool {
        self.staged.is_some()
    }

    /// It is the only one from now on, if there is one.
    pub fn adopt_staged(&mut self, garbage: &mut Garbage) {
        if let Some(staged) = self.staged.take() {
            garbage.add_table(replace(&mut self.table, staged.table));
            (self.counts, self.served, self.arriving) = (staged.counts, staged.served, staged.arriving);
        }
    }

    /// A stream will not be completed: what it has brought and nobody sees yet is of no use.
    pub fn drop_unfinished(&mut self, garbage: &mut Garbage) {
        self.drop_arriving(garbage);
        if let Some(mut staged) = self.staged.take() {
            garbage.absorb(&mut staged.clear());
        }
    }
}
