//! Many changes of one collection, which name its key once.
//!
//! For: commands with very many items, whose effects would else take many times the bytes of their request.
//! Not here: when changes are joined (`collected`), the bytes of one of them (`change`).
//!
//! ```text
//! series = step* 0
//! step   = 11 change | 19 picks            the effect of that kind, without its key
//! ```

use std::ops::Range;

use korum_protocol::rope::{Mark, Rope};

use super::codec::{put_key, take_byte};
use super::{CHANGE, Effect, EffectError, REMOVED, SERIES, change};
use crate::store::HashPosition;
use crate::store::keyspace::Place;

/// Behind the last step.
const END: u8 = 0;
/// A series is full with so many bytes of steps, and as many as its key has: it is copied whole for a node that is streamed.
const STEPS_BYTES_MAX: usize = 64 << 10;

/// The steps of an [`Effect::Series`], which are known to be readable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Series<'a> {
    /// With their end.
    bytes: &'a [u8],
}

impl<'a> Series<'a> {
    /// Takes one from the front of `input`.
    pub(super) fn take(input: &mut &'a [u8]) -> Result<Self, EffectError> {
        let all = *input;
        while take_step(&[], input)?.is_some() {}
        Ok(Self { bytes: &all[..all.len() - input.len()] })
    }

    pub(super) fn bytes(self) -> &'a [u8] {
        self.bytes
    }

    /// Its steps, as effects on `key`: [`Effect::Change`] and [`Effect::Removed`].
    pub fn steps(mut self, key: &'a [u8]) -> impl Iterator<Item = Effect<'a>> {
        std::iter::from_fn(move || take_step(key, &mut self.bytes).ok()?)
    }
}

/// A series that is being written, at the end of a rope.
#[derive(Debug)]
pub(super) struct OpenSeries {
    position: HashPosition,
    /// Where its key stands among the copied bytes, and the end of its last step; none while nothing is written.
    written: Option<(Range<usize>, Mark)>,
}

impl OpenSeries {
    pub(super) fn at(position: HashPosition) -> Self {
        Self { position, written: None }
    }

    /// May a step at this place be added?
    pub(super) fn takes(&self, place: Place<'_>, rope: &Rope) -> bool {
        let copied = rope.copied();
        self.position == place.position
            && self.written.as_ref().is_none_or(|(key, _)| {
                copied.len() - key.end < STEPS_BYTES_MAX + key.len() && copied[key.clone()] == *place.key
            })
    }

    /// Adds a step of this `kind`, whose rest `encode` writes. The rope ends with a whole series afterwards.
    pub(super) fn add(&mut self, out: &mut Rope, key: &[u8], kind: u8, encode: impl FnOnce(&mut Rope)) {
        let (key, end) = self.written.take().unwrap_or_else(|| {
            put_key(out.copied_mut(), SERIES, key);
            (out.copied().len() - key.len()..out.copied().len(), out.mark())
        });
        out.truncate(end);
        out.extend_from_slice(&[kind]);
        encode(out);
        self.written = Some((key, out.mark()));
        out.extend_from_slice(&[END]);
    }
}

/// `None` at the end.
fn take_step<'a>(key: &'a [u8], input: &mut &'a [u8]) -> Result<Option<Effect<'a>>, EffectError> {
    Ok(match take_byte(input)? {
        END => None,
        CHANGE => Some(Effect::Change { key, change: change::take(input)? }),
        REMOVED => Some(Effect::Removed { key, picks: change::take_picks(input)? }),
        unknown => return Err(EffectError::UnknownEffect(unknown)),
    })
}
