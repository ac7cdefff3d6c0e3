//! A field of a large hash, with its value.
//!
//! For: keeping both as one string.

use crate::store::item::Item;
use crate::store::members::{Layout, Loose, Shelved};

/// The first byte where the length of the name does not fit one: it follows, in 4 bytes. (No string of a client has
/// 4 GiB.)
const LONG: u8 = u8::MAX;

/// `length of the name | name | value`
#[derive(Clone, Default, Debug)]
pub struct Field;

impl Layout for Field {
    #[inline]
    fn name(string: Shelved<'_>) -> &[u8] {
        &string.bytes[Self::bounds(string)]
    }
}

impl Field {
    /// A field with a value.
    #[must_use]
    pub fn string(name: &[u8], value: Item<'_>) -> Loose {
        let length = (name.len() as u32).to_le_bytes();
        if name.len() < LONG.into() {
            Loose::new(&[&length[..1], name], value)
        } else {
            Loose::new(&[&[LONG], &length, name], value)
        }
    }

    /// Where the name stands.
    #[inline]
    pub fn bounds(string: Shelved<'_>) -> std::ops::Range<usize> {
        match *string.bytes {
            [LONG, a, b, c, d, ..] => 5..5 + u32::from_le_bytes([a, b, c, d]) as usize,
            [length, ..] => 1..1 + usize::from(length),
            [] => unreachable!("it begins with a length"),
        }
    }

    /// The name, and the value.
    #[must_use]
    #[inline]
    pub fn parts(string: Shelved<'_>) -> (Item<'_>, Item<'_>) {
        let name = Self::bounds(string);
        (Item::Plain(&string.bytes[name.clone()]), string.item_from(name.end))
    }
}
