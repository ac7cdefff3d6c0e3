//! How a message between nodes stands on the wire.
//!
//! For: length, version, kind and checksum around a body of bytes; pure.
//! Not here: what a kind means (`message` and the node's rooms), sockets (the node's `net::peer`).
//! Rule: the length is checked against a cap before anything is allocated.
//!
//! ```text
//! length u32 | version u8 | kind u8 | crc32 u32 | body        (integers big-endian)
//! ```
//! `length` counts the body only; the checksum covers length, version, kind and body.
//!
//! All frames of a connection have the version of the first one, and so have the messages in them. What differs:
//!
//! | version | since then |
//! |---|---|
//! | 10 | the oldest that is spoken |
//! | 11 | a replica says when it is short of memory (the node's `replication::answer::Answer`); `ControlRequest::Rest` |
//! | 12 | a replica says how much of large writes may be under way to it (`Answer` again) |
//! | 13 | the reads of many clients are forwarded in one frame (the node's `dispatch::glance`) |
//! | 14 | a replica says when no more is to come of a large frame (`Answer` again) |
//! | 15 | a primary asks a replica for room before a long write or chunk (the node's `replication::promise`); a replica says when it is full |
//! | 16 | a key that is renamed, moved or copied is named in place of its value, and many members that are removed are not named (the node's `replication::effect::Reach`) |
//! | 17 | nor is a long member that is removed or moved |
//! | 18 | many changes of one collection name its key once; a node of 16 or 17 is told everything in full |
//! | 19 | a primary tells its copies how often keys were used (the node's `store::evict::uses`) |
//! | 20 | a replica tells its primaries which keys were read there (the node's `dispatch::copy_reads`) |
//! | 21 | a node that forwards says how many bytes of replies it has room for (the node's `net::portion`), and leaves long scripts out (`dispatch::brief`) |
//! | 22 | the keys of a glance tell their database (the node's `dispatch::glance`) |
//! | 23 | a node asks whether it may join before it gives its own cluster up (the node's `cluster::meet`) |
//! | 24 | a node that stops says that its writes are on all holders (the node's `cluster::handed_over`) |
//! | 25 | a node that forwards stamps its requests (the node's `net::forward::age`), and is told by which map they are answered |
//! | 26 | the leader asks the others about a node before it gives up what only that has (the node's `cluster::inquiry`) |
//! | 27 | effects replace a part of a string by one of another length, and the value of a field without its deadline (the node's `replication::effect`) |

/// Bytes before the body.
pub const HEADER_BYTES: usize = 10;

/// The newest version of frames and of the messages in them: what nodes of this release speak with each other.
pub const VERSION: u8 = 27;
/// The oldest one that is still spoken, with nodes of earlier releases.
pub const VERSION_MIN: u8 = 10;

/// What stands before a body.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Header {
    /// In which version the frame is.
    pub version: u8,
    /// What the body is.
    pub kind: u8,
    /// Bytes of the body.
    pub length: usize,
    checksum: u32,
}

/// Why bytes are not a frame. After any of these the connection is of no more use.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FrameError {
    /// Longer than this connection allows.
    #[error("a frame of {length} bytes is over the limit of {limit}")]
    OverLimit {
        /// What the header says.
        length: usize,
        /// What is allowed.
        limit: usize,
    },
    /// A version that is not spoken here (or no Korum node at all).
    #[error(
        "the peer speaks version {found} of the peer protocol, which is not spoken here: run the same release on all nodes"
    )]
    Version {
        /// What the header says.
        found: u8,
    },
    /// The text with which a port that wants TLS answers those who begin without.
    #[error("the peer speaks TLS: give all nodes tls-cluster, and certificates of one authority")]
    Tls,
    /// Damaged on the way.
    #[error("a frame of kind {kind} arrived damaged (checksum)")]
    Checksum {
        /// What the header says.
        kind: u8,
    },
}

/// The header of a body.
///
/// # Panics
/// When the body is longer than `u32::MAX`: senders cut long before.
#[must_use]
pub fn header(version: u8, kind: u8, body: &[u8]) -> [u8; HEADER_BYTES] {
    header_of_parts(version, kind, &[body])
}

/// The header of a body that lies in several pieces.
///
/// # Panics
/// As [`header`].
#[must_use]
pub fn header_of_parts(version: u8, kind: u8, parts: &[&[u8]]) -> [u8; HEADER_BYTES] {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let length = u32::try_from(length).expect("senders keep to DATA_FRAME_BYTES_MAX").to_be_bytes();
    let mut hasher = start(length, version, kind);
    for part in parts {
        hasher.update(part);
    }
    let mut header = [0; HEADER_BYTES];
    header[..4].copy_from_slice(&length);
    header[4] = version;
    header[5] = kind;
    header[6..].copy_from_slice(&hasher.finalize().to_be_bytes());
    header
}

/// Reads the header at the front of `bytes`; `None` when it is not complete yet.
///
/// # Errors
/// When the length is over `limit` or the version is not spoken.
pub fn parse_header(bytes: &[u8], limit: usize) -> Result<Option<Header>, FrameError> {
    let Some(bytes) = bytes.first_chunk::<HEADER_BYTES>() else { return Ok(None) };
    let [a, b, c, d, version, kind, w, x, y, z] = *bytes;
    let length = u32::from_be_bytes([a, b, c, d]) as usize;
    if [a, b, c, d] == *b"TLS:" {
        return Err(FrameError::Tls);
    }
    if length > limit {
        return Err(FrameError::OverLimit { length, limit });
    }
    if !(VERSION_MIN..=VERSION).contains(&version) {
        return Err(FrameError::Version { found: version });
    }
    Ok(Some(Header { version, kind, length, checksum: u32::from_be_bytes([w, x, y, z]) }))
}

impl Header {
    /// Is this the body that the header was written for?
    ///
    /// # Errors
    /// When the checksum or the length differs.
    pub fn check(&self, body: &[u8]) -> Result<(), FrameError> {
        let mut hasher = start((self.length as u32).to_be_bytes(), self.version, self.kind);
        hasher.update(body);
        if body.len() == self.length && hasher.finalize() == self.checksum {
            Ok(())
        } else {
            Err(FrameError::Checksum { kind: self.kind })
        }
    }
}

fn start(length: [u8; 4], version: u8, kind: u8) -> crc32fast::Hasher {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&length);
    hasher.update(&[version, kind]);
    hasher
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn frame(kind: u8, body: &[u8]) -> Vec<u8> {
        [&header(VERSION_MIN + kind % 2, kind, body), body].concat()
    }

    fn read(bytes: &[u8]) -> Result<Option<(u8, Vec<u8>)>, FrameError> {
        let Some(header) = parse_header(bytes, 1 << 16)? else { return Ok(None) };
        let Some(body) = bytes[HEADER_BYTES..].get(..header.length) else { return Ok(None) };
        header.check(body)?;
        Ok(Some((header.kind, body.to_vec())))
    }

    proptest! {
        #[test]
        fn a_frame_reads_back_and_every_prefix_waits(kind: u8, body in proptest::collection::vec(any::<u8>(), 0..300)) {
            let bytes = frame(kind, &body);
            prop_assert_eq!(read(&bytes), Ok(Some((kind, body))));
            for end in 0..bytes.len() {
                prop_assert_eq!(read(&bytes[..end]), Ok(None));
            }
        }

        #[test]
        fn a_flipped_bit_never_gives_a_frame(
            kind: u8,
            body in proptest::collection::vec(any::<u8>(), 0..100),
            at: prop::sample::Index,
            bit in 0u8..8,
        ) {
            let mut bytes = frame(kind, &body);
            let at = at.index(bytes.len());
            bytes[at] ^= 1 << bit;
            prop_assert!(!matches!(read(&bytes), Ok(Some(_))));
        }

        #[test]
        fn pieces_give_the_same_header(kind: u8, body in proptest::collection::vec(any::<u8>(), 0..100), cut: prop::sample::Index) {
            let (a, b) = body.split_at(cut.index(body.len() + 1));
            prop_assert_eq!(header(VERSION, kind, &body), header_of_parts(VERSION, kind, &[a, b]));
        }

        #[test]
        fn no_input_panics(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let _ = read(&bytes);
        }
    }

    #[test]
    fn a_length_over_the_limit_is_refused_from_the_header_alone() {
        let bytes = frame(1, &[0; 100]);
        assert_eq!(
            parse_header(&bytes[..HEADER_BYTES], 99),
            Err(FrameError::OverLimit { length: 100, limit: 99 })
        );
    }

    #[test]
    fn the_answer_of_a_port_that_wants_tls_is_known() {
        assert_eq!(parse_header(b"TLS: this port ...", usize::MAX), Err(FrameError::Tls));
    }
}
