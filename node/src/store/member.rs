//! A member of a set or a sorted set, owned.
//!
//! For: keeping a long one where it came, and handing it on without a copy.
//! Not here: finding it among the others (`members`).

use std::ops::Deref;

use super::gather::{Mover, Scattered};
use super::item::Item;
use super::members::Named;
use super::text::Text;

/// A member that owns its bytes. A clone of a long one shares its bytes.
#[derive(Clone, Debug)]
pub struct Member(Text);

impl Member {
    /// Its bytes; held if they are long.
    #[must_use]
    #[inline]
    pub fn item(&self) -> Item<'_> {
        Item::new(&self.0, self.0.tail())
    }
}

impl From<Item<'_>> for Member {
    fn from(item: Item<'_>) -> Self {
        Self(if item.is_long() { Text::with_tail(Vec::new(), item.to_bytes()) } else { item.bytes().into() })
    }
}

impl Deref for Member {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.0.tail().map_or(&self.0, |tail| tail)
    }
}

impl Named for Member {
    fn name(&self) -> &[u8] {
        self
    }
}

impl Scattered for Member {
    fn gather(&mut self, mover: &mut Mover) {
        self.0.gather(mover);
    }
}
