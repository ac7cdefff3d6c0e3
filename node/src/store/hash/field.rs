//! A field of a large hash, with its value.
//!
//! For: keeping both in one allocation, unless the value is long.

use crate::store::gather::{Mover, Scattered};
use crate::store::item::Item;
use crate::store::members::Named;
use crate::store::text::Text;

/// The first byte where the length of the name does not fit one: it follows, in 4 bytes. (No string of a client has
/// 4 GiB.)
const LONG: u8 = u8::MAX;

/// `length of the name | name | value`
#[derive(Clone, Debug)]
pub struct Field(Text);

impl Named for Field {
    fn name(&self) -> &[u8] {
        let (start, end) = self.bounds();
        &self.0[start..end]
    }
}

impl Field {
    /// A field with a value.
    #[must_use]
    pub fn new(name: &[u8], value: Item<'_>) -> Self {
        let length = (name.len() as u32).to_le_bytes();
        let (long, short) = ([&[LONG], &length[..]].concat(), &length[..1]);
        let head = if name.len() < usize::from(LONG) { short } else { &long };
        if value.is_long() {
            return Self(Text::with_tail([head, name].concat(), value.to_bytes()));
        }
        Self([head, name, &value].concat().into())
    }

    /// Where the name begins and ends.
    fn bounds(&self) -> (usize, usize) {
        match self.0[..] {
            [LONG, a, b, c, d, ..] => (5, 5 + u32::from_le_bytes([a, b, c, d]) as usize),
            [length, ..] => (1, 1 + usize::from(length)),
            [] => unreachable!("it begins with a length"),
        }
    }

    /// The name, and the value.
    #[must_use]
    pub fn parts(&self) -> (&[u8], Item<'_>) {
        let (start, end) = self.bounds();
        (&self.0[start..end], Item::new(&self.0[end..], self.0.tail()))
    }

    /// Gives it another value.
    pub fn set(&mut self, value: Item<'_>) {
        let (_, end) = self.bounds();
        let has_room = self.0.len() == end + value.len();
        match self.0.get_mut().filter(|_| has_room) {
            Some(bytes) => bytes[end..].copy_from_slice(&value),
            None => *self = Self::new(self.name(), value),
        }
    }

    /// Bytes of both, and of what it needs to tell them apart.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len() + self.0.tail().map_or(0, |tail| tail.len())
    }
}

impl Scattered for Field {
    fn gather(&mut self, mover: &mut Mover) {
        self.0.gather(mover);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_values_of_all_lengths_stay_apart() {
        for length in [0, 1, 254, 255, 256, 70_000, 140_000] {
            let (name, value) = (vec![b'n'; length], vec![b'v'; length / 2]);
            let mut field = Field::new(&name, Item::Plain(&value));
            assert_eq!((field.parts().0, field.parts().1.bytes()), (&name[..], &value[..]));
            for other in [vec![b'w'; length / 2], vec![b'x'; length + 1], Vec::new()] {
                field.set(Item::Plain(&other));
                assert_eq!((field.name(), field.parts().1.bytes()), (&name[..], &other[..]));
                assert_eq!(matches!(field.parts().1, Item::Held(_)), Item::Plain(&other).is_long());
            }
        }
    }
}
