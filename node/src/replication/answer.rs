//! What a replica says to its primary, as raw bytes.
//!
//! For: how far it has come in each lane, how much room it has, and its answers to comparisons.
//! Not here: the other direction (`message`), room for one long write (`promise`), when it is said (`follow`).

use bytes::{Buf, BufMut, BytesMut};
use korum_protocol::id::{Epoch, Position};
use korum_protocol::map::PartitionId;

use super::message::{AHEAD_MAX, Malformed, put_places, put_position, take_places, take_position};
use crate::store::HashPosition;

/// A replica's answer to a comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compared {
    /// The partition.
    pub partition: PartitionId,
    /// The era of the primary that asked.
    pub era: Epoch,
    /// Which question this answers.
    pub question: u64,
    /// `None` when the copy is incomplete, there is none, or too little is known of it.
    pub standing: Option<Standing>,
}

/// Where a copy stands, beside its primary's path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standing {
    /// Where it stands.
    pub position: Position,
    /// The last position on both paths.
    pub common: Position,
    /// Where the effects since then took place that only this copy has.
    pub ahead: Vec<HashPosition>,
}

/// Bytes of an answer to a comparison that has no standing.
const COMPARED_BYTES: usize = 19;

/// How far a replica has come, in each lane of the link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Acknowledged {
    /// The last message applied of the lane of small ones.
    pub small: u64,
    /// The last message applied of the lane of large ones.
    pub large: u64,
}

impl Acknowledged {
    /// Is it as far as `other`, or farther, in both lanes?
    #[must_use]
    pub fn covers(self, other: Self) -> bool {
        self.small >= other.small && self.large >= other.large
    }
}

/// How short of memory a replica is: the primary evicts, or takes no more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shortage {
    /// So much is to go for now, bytes.
    pub bytes: u64,
    /// How bad it is.
    pub degree: Degree,
}

/// How far a replica is above its limit. What holds for one degree holds for those behind it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Degree {
    /// Keys go, and nothing waits for that.
    Slight = 1,
    /// Writes wait until keys have gone, and new copies wait for a moment.
    Pressing,
    /// Since version 15: it has more than writes could have brought, and new copies wait for good.
    Full,
    /// Since version 15: copies that nobody waits for are given up before they grow.
    Overfull,
}

impl Degree {
    const ALL: [Self; 4] = [Self::Slight, Self::Pressing, Self::Full, Self::Overfull];

    /// The worst that a version of the peer protocol knows.
    fn worst(version: u8) -> Self {
        if version >= FULL_SINCE { Self::Overfull } else { Self::Pressing }
    }
}

/// What a replica says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// So far everything is applied.
    pub acknowledged: Acknowledged,
    /// Since version 11: whether there is room for more.
    pub shortage: Option<Shortage>,
    /// Since version 12: bytes of large writes that may be under way to it, if it has a memory limit.
    pub credit: Option<u64>,
    /// Since version 14: no more is to come of a frame that is cut, for now.
    pub is_at_brim: bool,
    /// Answers to comparisons.
    pub compared: Vec<Compared>,
}

/// The first version of the peer protocol in which a replica says that it is short of memory.
pub const SHORTAGE_SINCE: u8 = 11;
/// The first in which it grants credit.
const CREDIT_SINCE: u8 = 12;
/// The first in which it has pieces held back.
const BRIM_SINCE: u8 = 14;
/// The first in which it says that it is full.
const FULL_SINCE: u8 = 15;
/// The credit of a replica that has no room but for values of up to [`MIDDLING_BYTES_MAX`](crate::store::limit::MIDDLING_BYTES_MAX).
pub const MIDDLING_ONLY: u64 = 1;
/// Stands for a credit without a bound.
const UNBOUNDED: u64 = u64::MAX;

impl Answer {
    /// The bytes of its frame, in a version of the peer protocol.
    #[must_use]
    pub fn encode(&self, version: u8) -> BytesMut {
        let mut out = BytesMut::with_capacity(34 + COMPARED_BYTES * self.compared.len());
        out.put_u64(self.acknowledged.small);
        out.put_u64(self.acknowledged.large);
        if version >= SHORTAGE_SINCE {
            out.put_u8(self.shortage.map_or(0, |shortage| shortage.degree.min(Degree::worst(version)) as u8));
            self.shortage.iter().for_each(|shortage| out.put_u64(shortage.bytes));
        }
        if version >= CREDIT_SINCE {
            out.put_u64(self.credit.unwrap_or(UNBOUNDED));
        }
        if version >= BRIM_SINCE {
            out.put_u8(self.is_at_brim.into());
        }
        for answer in &self.compared {
            out.put_u16(answer.partition);
            out.put_u64(answer.era.0);
            out.put_u64(answer.question);
            out.put_u8(u8::from(answer.standing.is_some()));
            if let Some(Standing { position, common, ahead }) = &answer.standing {
                put_position(&mut out, *position);
                put_position(&mut out, *common);
                put_places(&mut out, ahead);
            }
        }
        out
    }

    /// Reads a replica's frame of that version.
    ///
    /// # Errors
    /// When the bytes are not a whole answer.
    pub fn decode(mut input: &[u8], version: u8) -> Result<Self, Malformed> {
        let small = input.try_get_u64().map_err(|_| Malformed)?;
        let large = input.try_get_u64().map_err(|_| Malformed)?;
        let mut answer = Self { acknowledged: Acknowledged { small, large }, ..Self::default() };
        if version >= SHORTAGE_SINCE
            && let Some(at) = input.try_get_u8().map_err(|_| Malformed)?.checked_sub(1)
        {
            let degree = match *Degree::ALL.get(usize::from(at)).ok_or(Malformed)? {
                // It has no other word for that.
                Degree::Pressing if version < FULL_SINCE => Degree::Full,
                degree => degree,
            };
            answer.shortage = Some(Shortage { bytes: input.try_get_u64().map_err(|_| Malformed)?, degree });
        }
        if version >= CREDIT_SINCE {
            answer.credit =
                Some(input.try_get_u64().map_err(|_| Malformed)?).filter(|&bytes| bytes != UNBOUNDED);
        }
        if version >= BRIM_SINCE {
            answer.is_at_brim = input.try_get_u8().map_err(|_| Malformed)? != 0;
        }
        while !input.is_empty() {
            if input.len() < COMPARED_BYTES {
                return Err(Malformed);
            }
            let (partition, era, question) = (input.get_u16(), Epoch(input.get_u64()), input.get_u64());
            let standing = match input.get_u8() {
                0 => None,
                _ => Some(Standing {
                    position: take_position(&mut input)?,
                    common: take_position(&mut input)?,
                    ahead: take_places(&mut input, AHEAD_MAX)?,
                }),
            };
            answer.compared.push(Compared { partition, era, question, standing });
        }
        Ok(answer)
    }
}

#[cfg(test)]
mod tests {
    use korum_protocol::peer::frame::VERSION;

    use super::*;

    #[test]
    fn answers_read_back() {
        let position = |era, sequence| Position { era: Epoch(era), sequence };
        let compared = vec![
            Compared { partition: 1, era: Epoch(2), question: 1, standing: None },
            Compared {
                partition: 3,
                era: Epoch(2),
                question: 2,
                standing: Some(Standing {
                    position: position(1, 5),
                    common: position(1, 4),
                    ahead: vec![HashPosition::START],
                }),
            },
        ];
        let acknowledged = Acknowledged { small: 9, large: 4 };
        let shortage = Some(Shortage { bytes: 1 << 40, degree: Degree::Full });
        for (version, shortage, credit, is_at_brim, head) in [
            (10, None, None, false, 16),
            (11, None, None, false, 17),
            (11, shortage, None, false, 25),
            (13, None, None, false, 25),
            (13, shortage, Some(0), false, 33),
            (VERSION, None, None, false, 26),
            (VERSION, shortage, Some(0), true, 34),
        ] {
            let answer = Answer { acknowledged, shortage, credit, is_at_brim, compared: compared.clone() };
            let bytes = answer.encode(version);
            assert_eq!(Answer::decode(&bytes, version), Ok(answer));
            let whole = [head, head + COMPARED_BYTES, bytes.len()];
            for end in (0..bytes.len()).filter(|end| !whole.contains(end)) {
                assert_eq!(Answer::decode(&bytes[..end], version), Err(Malformed), "cut at {end}");
            }
        }
        let told = Answer { acknowledged, shortage, credit: Some(1), ..Answer::default() }.encode(10);
        assert_eq!(Answer::decode(&told, 10).map(|answer| answer.shortage), Ok(None));
    }

    #[test]
    fn an_earlier_release_has_one_word_for_all_that_is_pressing() {
        let heard = |degree, version| {
            let answer = Answer { shortage: Some(Shortage { bytes: 1, degree }), ..Answer::default() };
            Answer::decode(&answer.encode(version), version).unwrap().shortage.unwrap().degree
        };
        assert_eq!(Degree::ALL.map(|degree| heard(degree, VERSION)), Degree::ALL);
        let earlier = Degree::ALL.map(|degree| heard(degree, FULL_SINCE - 1));
        assert_eq!(earlier, [Degree::Slight, Degree::Full, Degree::Full, Degree::Full]);
    }
}
