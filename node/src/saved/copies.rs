//! The copies of a node as records, and back.
//!
//! For: writing them a partition at a time, and reading them into a store; no clock, no files.
//! Not here: whether they are of any use now (`saved`, the map, and comparing), what is left out of too many (`thinning`).
//!
//! A partition is written as its primary would stream it to another node: chunks in hash order, and large collections in
//! parts before the chunk that names them. Behind them stand the path and the backlog of the copy.
//!
//! ```text
//! author  = version u8 | node u64 | run u64 | epoch u64 | seed u64 | partitions u32
//! content = a message `Chunk` or `Part` (see `replication::message`)
//! copy    = partition u16 | path | backlog           (no path: it is not known how far the copy has come)
//! ```

use std::io::{self, Read, Write};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use korum_protocol::id::{Epoch, Incarnation, NodeId};
use korum_protocol::map::PartitionId;
use korum_protocol::peer::piece::PIECE_BYTES;
use korum_protocol::placement::slot::SLOTS;
use korum_protocol::records::{RecordError, RecordReader, RecordWriter};
use korum_protocol::rope::Rope;

use super::thinning::{Quota, Thinning};
use crate::replication::effect::EffectError;
use crate::replication::message::{self, Body, Malformed, Message};
use crate::store::keyspace::seconds;
use crate::store::parts::Budget;
use crate::store::{Garbage, HashPosition, HashRange, Keyspace, Partition, Source, Store};

/// Version of these records, and of the effects in them. It grows only when an older file would be misread: a release
/// that cannot read what the one before has left loses the data of a cluster of one node.
const VERSION: u8 = 1;
const AUTHOR: u8 = 1;
const CONTENT: u8 = 2;
const COPY: u8 = 3;

/// Most partitions of a cluster: each has a slot at least.
const PARTITIONS_MAX: u32 = SLOTS as u32;

/// Whose copies they are, and of when.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Author {
    /// The node.
    pub node: NodeId,
    /// The run of it that ended.
    pub run: Incarnation,
    /// The epoch of the map that was in force there.
    pub epoch: Epoch,
    /// What the order of keys depends on; another cluster has another one.
    pub seed: u64,
    /// Number of partitions of the cluster.
    pub partitions: u32,
}

/// How much there is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Volume {
    /// Partitions.
    pub partitions: usize,
    /// Keys.
    pub keys: usize,
    /// Bytes of their chunks.
    pub bytes: u64,
    /// Further keys, for which there was no room.
    pub left_out: usize,
}

/// Why copies are not saved.
#[derive(Debug, thiserror::Error)]
pub enum SaveError {
    /// The disk refused.
    #[error("the data directory cannot be written: {0}")]
    Io(#[from] io::Error),
    /// The disk would be full, or half of what is free where others have copies.
    #[error("the data directory's disk has {free} bytes free, and {wanted} are wanted")]
    NoRoom {
        /// What is to be free.
        wanted: u64,
        /// What is free.
        free: u64,
    },
    /// It took too long.
    #[error("it took longer than shutdown-timeout")]
    Late,
}

/// Why bytes are no copies.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// They are no records.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// Another release wrote them.
    #[error("it is of version {0}, and this is version {VERSION}")]
    Version(u8),
    /// The records make no sense.
    #[error("its records do not fit together")]
    Malformed,
    /// A record has something else than keys.
    #[error(transparent)]
    Effect(#[from] EffectError),
}

impl From<Malformed> for ReadError {
    fn from(_: Malformed) -> Self {
        Self::Malformed
    }
}

impl Author {
    fn encode(&self) -> BytesMut {
        let mut out = BytesMut::new();
        out.put_u8(VERSION);
        [self.node.0, self.run.0, self.epoch.0, self.seed].into_iter().for_each(|number| out.put_u64(number));
        out.put_u32(self.partitions);
        out
    }

    fn decode(mut body: &[u8]) -> Result<Self, ReadError> {
        match body.try_get_u8() {
            Ok(VERSION) if body.len() == 36 => {}
            Ok(VERSION) | Err(_) => return Err(ReadError::Malformed),
            Ok(other) => return Err(ReadError::Version(other)),
        }
        let author = Self {
            node: NodeId(body.get_u64()),
            run: Incarnation(body.get_u64()),
            epoch: Epoch(body.get_u64()),
            seed: body.get_u64(),
            partitions: body.get_u32(),
        };
        if (1..=PARTITIONS_MAX).contains(&author.partitions) { Ok(author) } else { Err(ReadError::Malformed) }
    }
}

/// Writes all copies, each as of one moment. `is_late` is asked between two records.
///
/// One whose path is not known is written too: it was being streamed anew after a failover, and had everything that was
/// ever acknowledged all the time.
///
/// # Errors
/// When `out` does not take them, or it is late; then what was written is of no use.
pub fn write(
    store: &Store,
    author: &Author,
    chunk_bytes: usize,
    out: impl Write,
    is_late: impl Fn() -> bool,
) -> Result<Volume, SaveError> {
    let mut records = RecordWriter::begin(out)?;
    records.write(AUTHOR, &[author.encode()])?;
    let mut volume = Volume::default();
    for id in 0..store.len() as PartitionId {
        let mut guard = store.lock(id);
        let Partition { keyspace, history, .. } = &mut *guard;
        let position = history.position();
        if position.is_none() && keyspace.is_empty() {
            continue;
        }
        let era = position.map_or(Epoch(0), |position| position.era);
        read_all(keyspace, chunk_bytes, |body| {
            if is_late() {
                return Err(SaveError::Late);
            }
            let mut bytes = Rope::new();
            Message { partition: id, era, body }.encode(&mut bytes);
            volume.bytes += bytes.len() as u64;
            Ok(records.write(CONTENT, bytes.take_pieces().make_contiguous())?)
        })?;
        let mut copy = BytesMut::new();
        copy.put_u16(id);
        message::put_path(&mut copy, &history.path().into());
        message::put_places(&mut copy, &history.backlog().collect::<Vec<_>>());
        records.write(COPY, &[copy])?;
        volume.partitions += 1;
        volume.keys += keyspace.len();
    }
    records.end()?;
    Ok(volume)
}

/// Hands over all that a partition holds, as its primary would stream it.
fn read_all<E>(
    keyspace: &mut Keyspace,
    chunk_bytes: usize,
    mut tell: impl FnMut(Body<&Rope>) -> Result<(), E>,
) -> Result<(), E> {
    let mut next = Some(HashPosition::START);
    while let Some(from) = next {
        let mut entries = Rope::new();
        let chunk = match keyspace.begin_parts(from, Budget::of_chunks(chunk_bytes)) {
            None => keyspace.read_chunk(from, chunk_bytes, &mut entries),
            Some(id) => {
                let (mut begins, mut is_last) = (true, false);
                while !is_last {
                    let mut part = Rope::new();
                    // Nobody removes it: the partition is locked.
                    is_last = keyspace.read_part(id, chunk_bytes, &mut part, |_| true).unwrap_or(true);
                    tell(Body::Part { begins, bytes: &part })?;
                    begins = false;
                }
                keyspace.read_place(from, Some(id), &mut entries)
            }
        };
        let services = keyspace.served.within(chunk.range);
        let (from, to) = (chunk.range.from.get(), chunk.range.until.get());
        tell(Body::Chunk { from, to, services, bytes: &entries })?;
        next = chunk.next;
    }
    Ok(())
}

/// Copies that are being read.
pub struct Reading<R> {
    records: RecordReader<R>,
    author: Author,
}

impl<R: Read> Reading<R> {
    /// Reads who wrote them.
    ///
    /// # Errors
    /// When they are no copies, or of another version.
    pub fn begin(input: R) -> Result<Self, ReadError> {
        let mut records = RecordReader::begin(input)?;
        match records.read()? {
            Some((AUTHOR, body)) => Ok(Self { records, author: Author::decode(&body)? }),
            _ => Err(ReadError::Malformed),
        }
    }

    /// Who wrote them.
    #[must_use]
    pub fn author(&self) -> &Author {
        &self.author
    }

    /// Puts the copies into an empty store with the author's seed and number of partitions: all, or as much as a
    /// `quota` allows. Keys count as used now, in Unix ms.
    ///
    /// # Errors
    /// When anything is damaged or missing; then what the store holds is of no use.
    pub fn load(mut self, store: &Store, now_ms: u64, quota: Option<Quota>) -> Result<Volume, ReadError> {
        let (is_read, thinning) = (vec![false; store.len()], Thinning::new(quota, now_ms));
        let mut loading = Loading { store, second: seconds(now_ms), open: None, is_read, thinning };
        let mut volume = Volume::default();
        while let Some((kind, body)) = self.records.read()? {
            let body = Bytes::from(body);
            let mut input = &body[..];
            match kind {
                CONTENT => {
                    let source =
                        if body.len() > PIECE_BYTES { Source::of(body.clone()) } else { Source::none() };
                    loading.take_content(message::decode(&mut input)?, &source)?;
                    volume.bytes += body.len() as u64;
                }
                COPY => {
                    loading.take_copy(&mut input)?;
                    volume.partitions += 1;
                }
                _ => return Err(ReadError::Malformed),
            }
            if !input.is_empty() {
                return Err(ReadError::Malformed);
            }
        }
        if loading.open.is_some() {
            return Err(ReadError::Malformed);
        }
        store.for_each(|_, partition| volume.keys += partition.keyspace.len());
        Ok(Volume { left_out: loading.thinning.keys(), ..volume })
    }
}

/// A store into which records are read.
struct Loading<'s> {
    store: &'s Store,
    second: u32,
    /// The partition whose content is being read, and how far it was.
    open: Option<(PartitionId, HashPosition)>,
    is_read: Vec<bool>,
    thinning: Thinning,
}

impl Loading<'_> {
    fn take_content(&mut self, message: Message<&[u8]>, source: &Source) -> Result<(), ReadError> {
        let (store, id, garbage) = (self.store, message.partition, &mut Garbage::default());
        let (of, at) = *self.open.get_or_insert((id, HashPosition::START));
        if of != id || self.is_read.get(usize::from(id)) != Some(&false) {
            return Err(ReadError::Malformed);
        }
        store.lock(id).keyspace.tick(self.second);
        match message.body {
            Body::Part { .. } if self.thinning.is_skipping() => {}
            Body::Part { begins, bytes } => {
                store.lock(id).keyspace.apply_part(begins, bytes, source, garbage)?;
                self.thinning.note_part(store, id);
            }
            Body::Chunk { from, to, services, bytes } if from == at.get() && to > from => {
                let range = HashRange { from: at, until: HashPosition::new(to) };
                let bytes = if self.thinning.is_skipping() { &[] } else { bytes };
                store.lock(id).keyspace.apply_chunk(range, &services, bytes, source, garbage)?;
                self.thinning.note_chunk(store, id, range);
                self.open = Some((id, range.until));
            }
            _ => return Err(ReadError::Malformed),
        }
        Ok(())
    }

    fn take_copy(&mut self, input: &mut &[u8]) -> Result<(), ReadError> {
        let id = input.try_get_u16().map_err(|_| ReadError::Malformed)?;
        let path = message::take_path(input)?;
        let backlog = message::take_places(input, usize::MAX)?;
        if self.open.take() != Some((id, HashPosition::END)) {
            return Err(ReadError::Malformed);
        }
        self.is_read[usize::from(id)] = true;
        if !path.is_empty() && !self.thinning.has_thinned(id) {
            self.store.lock(id).history.resume(&path, &backlog);
        }
        Ok(())
    }
}

/// Reads copies as a node that starts would, into a store of their own.
///
/// # Errors
/// When they are damaged, foreign or no copies at all; no bytes make this panic.
pub fn check(bytes: &[u8]) -> Result<Volume, ReadError> {
    let reading = Reading::begin(bytes)?;
    let store = Store::new(reading.author.partitions, reading.author.seed, 0);
    reading.load(&store, 0, None)
}
