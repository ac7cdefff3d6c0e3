//! Going through the parts of something without looking into them.
//!
//! For: finding where a value ends, in bytes that come bit by bit; each byte is passed once.
//! Not here: which parts there are (`form`), what stands in them (`items`).

use smallvec::SmallVec;

use super::RdbError;
use super::form::Part;
use super::string::{length, text_bytes, unpacked_bytes};

/// Parts that are gone through, and how often they follow once more.
#[derive(Clone, Copy, Debug)]
struct Round {
    parts: &'static [Part],
    at: usize,
    more: u64,
}

/// A way through parts.
///
/// What it passes is whole at every step: it ends where an item of the outermost [`Part::Many`] or a piece of what a
/// module wrote begins, or at the end of all.
#[derive(Clone, Debug)]
pub struct Walk {
    /// The deepest last. Tables are flat, so there are at most four.
    rounds: SmallVec<[Round; 4]>,
    /// Bytes that were gone through beyond the last whole step.
    ahead: usize,
    size: Size,
}

/// The strings among some parts.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Size {
    /// How many.
    pub strings: usize,
    /// Their bytes when none is compressed.
    pub bytes: usize,
}

/// What stands next.
enum Next {
    /// More bytes are needed to tell, or to have it whole.
    Short,
    /// Something of so many bytes.
    Pass(usize),
    /// The same, and another one of its kind may follow.
    Stay(usize),
    /// A number of so many bytes, and so many rounds of what is behind it.
    Open(usize, u64, &'static [Part]),
}

impl Walk {
    /// The way through these, once.
    #[must_use]
    pub fn new(parts: &'static [Part]) -> Self {
        let rounds = SmallVec::from_iter([Round { parts, at: 0, more: 0 }]);
        let mut walk = Self { rounds, ahead: 0, size: Size::default() };
        walk.close();
        walk
    }

    /// Is everything passed?
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.rounds.is_empty()
    }

    /// Bytes that were gone through and not passed: an error stands behind them.
    #[must_use]
    pub fn ahead(&self) -> usize {
        self.ahead
    }

    /// Of all that was gone through.
    #[must_use]
    pub fn size(&self) -> Size {
        self.size
    }

    /// Passes what is whole at the beginning of `input`, and tells how many bytes that are. The next input has to begin
    /// behind them.
    ///
    /// # Errors
    /// When something stands there that cannot.
    pub fn pass(&mut self, input: &[u8]) -> Result<usize, RdbError> {
        let mut whole = 0;
        while let Some(round) = self.rounds.last_mut() {
            let rest = input.get(self.ahead..).unwrap_or_default();
            let (len, inner) = match next(round.parts[round.at], rest)? {
                Next::Short => break,
                Next::Stay(len) => {
                    self.ahead += len;
                    whole = self.ahead;
                    continue;
                }
                Next::Pass(len) => (len, None),
                Next::Open(len, count, parts) => (len, count.checked_sub(1).map(|more| (more, parts))),
            };
            if matches!(round.parts[round.at], Part::Text) {
                self.size.strings += 1;
                self.size.bytes = self.size.bytes.saturating_add(unpacked_bytes(&rest[..len]));
            }
            self.ahead += len;
            round.at += 1;
            if let Some((more, parts)) = inner {
                self.rounds.push(Round { parts, at: 0, more });
            }
            self.close();
            if self.rounds.is_empty() || self.rounds.len() == 2 && self.rounds[1].at == 0 {
                whole = self.ahead;
            }
        }
        self.ahead -= whole;
        Ok(whole)
    }

    /// Ends the rounds that are over, or begins them once more.
    fn close(&mut self) {
        while let Some(round) = self.rounds.last_mut().filter(|round| round.at == round.parts.len()) {
            match round.more.checked_sub(1) {
                Some(more) => *round = Round { more, at: 0, ..*round },
                None => drop(self.rounds.pop()),
            }
        }
    }
}

fn next(part: Part, input: &[u8]) -> Result<Next, RdbError> {
    let whole = |len: Option<usize>| match len {
        Some(len) if len <= input.len() => Next::Pass(len),
        _ => Next::Short,
    };
    Ok(match part {
        Part::Text => whole(text_bytes(input)?),
        Part::Number => whole(length(input)?.map(|(_, len)| len)),
        Part::Bytes(len) => whole(Some(len.into())),
        Part::Score => whole(input.first().map(|&len| if len < 253 { 1 + usize::from(len) } else { 1 })),
        Part::Many(parts) => match length(input)? {
            Some((count, len)) => Next::Open(len, count, parts),
            None => Next::Short,
        },
        Part::Annotated => return annotated(input),
    })
}

/// One piece of what a module wrote.
fn annotated(input: &[u8]) -> Result<Next, RdbError> {
    const KINDS: [Part; 5] = [Part::Number, Part::Number, Part::Bytes(4), Part::Bytes(8), Part::Text];
    let Some((kind, len)) = length(input)? else { return Ok(Next::Short) };
    let Some(index) = kind.checked_sub(1) else { return Ok(Next::Pass(len)) };
    let part = usize::try_from(index).ok().and_then(|index| KINDS.get(index)).ok_or(RdbError::Content)?;
    Ok(match next(*part, &input[len..])? {
        Next::Pass(more) => Next::Stay(len + more),
        _ => Next::Short,
    })
}

#[cfg(test)]
mod tests {
    use super::super::form::Form;
    use super::*;

    #[test]
    fn whole_items_are_passed_and_nothing_twice() {
        let hash = [2, 1, b'f', 2, b'v', b'w', 1, b'g', 0xc0, 7];
        let mut walk = Walk::new(Form::Hash.parts());
        let lengths: Vec<usize> = (0..=hash.len())
            .scan(0, |start, end| {
                let passed = walk.pass(&hash[*start..end]).unwrap();
                *start += passed;
                Some(passed)
            })
            .collect();
        assert_eq!(lengths, [0, 1, 0, 0, 0, 0, 5, 0, 0, 0, 4]);
        assert!(walk.is_done());
    }

    #[test]
    fn what_a_module_wrote_ends_where_it_says() {
        let value = [0x81, 0, 0, 0, 0, 0, 0, 4, 0, 2, 5, 5, 2, b'a', b'b', 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 9];
        let mut walk = Walk::new(Form::Module.parts());
        assert_eq!(walk.pass(&value), Ok(value.len() - 1));
        assert!(walk.is_done());
        let mut walk = Walk::new(Form::Module.parts());
        assert_eq!(walk.pass(&[1, 6, 0]), Err(RdbError::Content));
        assert_eq!(walk.ahead(), 1);
    }

    #[test]
    fn nothing_many_times_ends() {
        let mut walk = Walk::new(Form::Set.parts());
        assert_eq!(walk.pass(&[0]), Ok(1));
        assert!(walk.is_done());
    }
}
