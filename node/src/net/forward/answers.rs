//! What a node answers to forwarded requests, as bytes and back.
//!
//! For: the bodies of the frames of replies.
//! Not here: who waits for them (`forward`), who sends them (`serve`).

use bytes::{Buf, BufMut, Bytes, BytesMut};
use korum_protocol::rope::{HELD_BYTES_MIN, Rope, SHARED_BYTES_MIN};
use smallvec::{SmallVec, smallvec};

use super::FRAME_BYTES;
use crate::dispatch::Batch;

/// Bytes before the answers of a frame: the batch's id, and the number of the first.
const FRAME_HEAD_BYTES: usize = size_of::<u64>() + size_of::<u32>();
/// Bytes before each reply: its status, and its length.
const HEAD_BYTES: usize = 1 + size_of::<u32>();

const REPLY: u8 = 0;
const NOT_EXECUTED: u8 = 1;
const UNKNOWN: u8 = 2;

/// What the other node says to one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// Its reply.
    Reply(Rope),
    /// It did nothing: it is not the primary, or cannot serve now.
    NotExecuted,
    /// It cannot say whether the write is kept.
    Unknown,
}

impl Answer {
    fn of(status: u8, reply: Rope) -> Self {
        match status {
            REPLY => Self::Reply(reply),
            NOT_EXECUTED => Self::NotExecuted,
            _ => Self::Unknown,
        }
    }
}

/// The answers to the requests of a batch, in their order.
pub struct Answers(Form);

enum Form {
    /// So many short ones as they came, in one allocation, which their replies share.
    Together(usize, BytesMut),
    Apart(std::vec::IntoIter<Answer>),
}

impl Answers {
    /// Those of a frame, behind its head; `None` if they are malformed.
    pub(super) fn decode(mut body: Bytes) -> Option<Self> {
        let (mut count, mut rest) = (0, &body[..]);
        while !rest.is_empty() {
            let (_, length) = take_head(&mut rest)?;
            (count, rest) = (count + 1, rest.get(length..)?);
        }
        if body.len() < HELD_BYTES_MIN {
            // Copied, since a frame shares the buffer that is read into.
            return Some(Self(Form::Together(count, BytesMut::from(&body[..]))));
        }
        let next = || {
            let (status, length) = take_head(&mut body)?;
            let mut reply = Rope::new();
            let least = if body.starts_with(b"$") { SHARED_BYTES_MIN } else { HELD_BYTES_MIN };
            reply.push_held_from(least, body.split_to(length));
            Some(Answer::of(status, reply.with_head()))
        };
        Some(std::iter::from_fn(next).collect())
    }
}

/// The status of the next answer, and the length of its reply.
fn take_head(bytes: &mut impl Buf) -> Option<(u8, usize)> {
    let status = bytes.try_get_u8().ok().filter(|&status| status <= UNKNOWN)?;
    Some((status, bytes.try_get_u32().ok()? as usize))
}

impl Iterator for Answers {
    type Item = Answer;

    #[inline]
    fn next(&mut self) -> Option<Answer> {
        match &mut self.0 {
            Form::Together(count, bytes) => {
                let (status, length) = take_head(&mut &bytes[..])?;
                *count -= 1;
                bytes.advance(HEAD_BYTES);
                Some(Answer::of(status, bytes.split_to(length).into()))
            }
            Form::Apart(answers) => answers.next(),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        match &self.0 {
            Form::Together(count, _) => (*count, Some(*count)),
            Form::Apart(answers) => answers.size_hint(),
        }
    }
}

impl ExactSizeIterator for Answers {}

impl FromIterator<Answer> for Answers {
    fn from_iter<I: IntoIterator<Item = Answer>>(answers: I) -> Self {
        Self(Form::Apart(Vec::from_iter(answers).into_iter()))
    }
}

/// Bodies of frames; mostly one.
type Bodies = SmallVec<[Rope; 1]>;

/// The bodies of the frames that carry the answers of a batch.
pub(super) fn encode_batch(id: u64, batch: &Batch) -> Bodies {
    let room = HEAD_BYTES * batch.len() + batch.reply_bytes();
    let Some(replies) = batch.flat_replies().filter(|_| FRAME_HEAD_BYTES + room <= FRAME_BYTES) else {
        return encode_answers(id, &batch.answers());
    };
    let mut out = begin(id, 0, room);
    for reply in replies {
        let (status, reply) = reply.map_or((NOT_EXECUTED, &[][..]), |reply| (REPLY, reply));
        out.extend_from_slice(&head(status, reply.len()));
        out.extend_from_slice(reply);
    }
    smallvec![out]
}

/// The bodies of the frames that carry these answers: each of at most [`FRAME_BYTES`], or of one reply.
pub(super) fn encode_answers(id: u64, answers: &[Answer]) -> Bodies {
    let (mut bodies, mut out, empty) = (Bodies::new(), begin(id, 0, 0), Rope::new());
    for (at, answer) in answers.iter().enumerate() {
        let (status, reply) = match answer {
            Answer::Reply(reply) => (REPLY, reply),
            Answer::NotExecuted => (NOT_EXECUTED, &empty),
            Answer::Unknown => (UNKNOWN, &empty),
        };
        if at > 0 && out.len() + HEAD_BYTES + reply.len() > FRAME_BYTES {
            bodies.push(std::mem::replace(&mut out, begin(id, at, 0)));
        }
        out.extend_from_slice(&head(status, reply.len()));
        out.append(reply);
    }
    bodies.push(out);
    bodies
}

/// The body of the frame with the only answer of a batch: a reply that `write` appends, of about so many bytes.
pub(super) fn encode_one<E>(
    id: u64,
    room: usize,
    write: impl FnOnce(&mut BytesMut) -> Result<(), E>,
) -> Result<Rope, E> {
    let mut body = begin(id, 0, HEAD_BYTES + room);
    let out = body.copied_mut();
    out.extend_from_slice(&[0; HEAD_BYTES]);
    write(out)?;
    let (place, reply) = out[FRAME_HEAD_BYTES..].split_at_mut(HEAD_BYTES);
    place.copy_from_slice(&head(REPLY, reply.len()));
    Ok(body)
}

/// A body whose first answer has this number, with room for so many bytes of answers.
fn begin(id: u64, first: usize, room: usize) -> Rope {
    let mut out = BytesMut::with_capacity(FRAME_HEAD_BYTES + room);
    out.put_u64(id);
    out.put_u32(first as u32);
    out.into()
}

fn head(status: u8, length: usize) -> [u8; HEAD_BYTES] {
    let mut head = [status; HEAD_BYTES];
    head[1..].copy_from_slice(&u32::try_from(length).expect("replies are under 4 GiB").to_be_bytes());
    head
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn answer() -> impl Strategy<Value = Answer> {
        let reply = prop_oneof![4 => 0..100_usize, 1 => 0..2 * FRAME_BYTES]
            .prop_map(|length| Answer::Reply(vec![length as u8; length][..].into()));
        prop_oneof![4 => reply, 1 => Just(Answer::NotExecuted), 1 => Just(Answer::Unknown)]
    }

    proptest! {
        #[test]
        fn answers_come_back_in_their_order_from_however_many_frames(
            answers in prop::collection::vec(answer(), 1..12),
        ) {
            let mut found = Vec::new();
            for body in encode_answers(7, &answers) {
                let mut body = body.into_bytes();
                let is_long = body.len() > FRAME_BYTES;
                prop_assert_eq!((body.get_u64(), body.get_u32() as usize), (7, found.len()));
                let decoded = Answers::decode(body).expect("they are whole");
                prop_assert!(!is_long || decoded.len() == 1);
                let count = found.len() + decoded.len();
                found.extend(decoded.map(|answer| match answer {
                    Answer::Reply(reply) => Answer::Reply(reply.flat()[..].into()),
                    other => other,
                }));
                prop_assert_eq!(found.len(), count);
            }
            prop_assert!(found == answers);
        }
    }

    #[test]
    fn what_is_cut_or_has_no_known_status_is_refused() {
        let count = |bytes: &[u8]| Answers::decode(Bytes::copy_from_slice(bytes)).map(Iterator::count);
        let whole = b"\x01\0\0\0\0\0\0\0\0\x04:1\r\n";
        for end in 1..=whole.len() {
            let expected = [HEAD_BYTES, whole.len()].iter().position(|&it| it == end).map(|at| at + 1);
            assert_eq!(count(&whole[..end]), expected, "cut at {end}");
        }
        assert_eq!(count(b"\x03\0\0\0\0"), None);
    }
}
