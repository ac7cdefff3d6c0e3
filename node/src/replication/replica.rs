//! What a copy does with its primary's messages.
//!
//! For: applying a stream to a partition, deterministically; refusing what does not fit.
//! Not here: sockets and waiting for the map (`follow`).

use korum_protocol::id::{NodeId, Position};
use korum_protocol::map::Row;
use korum_protocol::rope::HELD_BYTES_MIN;

use super::answer::{Compared, Standing};
use super::effect::{Effect, EffectError};
use super::history::History;
use super::message::{AHEAD_MAX, Body, Message};
use crate::command::list::has_near;
use crate::command::records::RECORD_BYTES;
use crate::command::{LENGTHY, pop_nanos, search_nanos, trim_nanos};
use crate::env::mistake::{Mistake, makes};
use crate::store::xstream::{StreamChange, Trim, Until};
use crate::store::{
    Change, Garbage, HashPosition, HashRange, Item, Keyspace, ListChange, MEMBER_BYTES, Partition, Role,
    Source, StringRef, ValueRef,
};

/// So many effects of one command may take milliseconds.
const LENGTHY_EFFECTS: u32 = 1000;
/// To clone an item of a collection, at worst: one with a deadline.
const CLONED_NANOS: usize = 50;

/// Why a message was not applied. The link is given up: what it acknowledged would no longer mean
/// that it was applied.
#[derive(Debug, thiserror::Error)]
pub enum Refused {
    /// This node does not take that sender's messages in that era.
    #[error("partition {0} does not follow that primary in that era")]
    NotFollowing(u16),
    /// Effects are missing before these, or among them.
    #[error("partition {0} expects another sequence")]
    Gap(u16),
    /// It is not what the copy answered that is repaired.
    #[error("partition {0} does not stand where it is to be repaired")]
    Elsewhere(u16),
    /// The bytes are not effects.
    #[error(transparent)]
    Effect(#[from] EffectError),
}

/// Applies one message of `sender`; answers a comparison.
///
/// `source` is what the message's bytes are a part of.
///
/// `row` is the partition's in this node's map. A node that should hold the partition becomes a target
/// when its primary asks how far its copy has come. What an outdated primary says to a node that holds
/// nothing is passed over; whatever its answers wait for is refused by every holder, and its successor is one of
/// them, so it can acknowledge nothing. What the present primary says to a copy that it believes to follow, and that
/// does not, must not be acknowledged: the copy was given up in between.
///
/// # Errors
/// When the message does not fit what this copy knows.
pub fn receive(
    partition: &mut Partition,
    me: NodeId,
    sender: NodeId,
    row: &Row,
    message: &Message<&[u8]>,
    source: &Source,
    garbage: &mut Garbage,
) -> Result<Option<Compared>, Refused> {
    let Message { partition: id, era, body } = message;
    let is_primary = row.primary == Some(sender) && row.era == *era && partition.newest_era == *era;
    if (!is_primary || !partition.follows(sender, *era)) && !makes(Mistake::AnyEra) {
        let is_wanted = row.replica_set.contains(&me) || row.holders.contains(&me);
        match (body, &partition.role) {
            (
                Body::Effects { .. } | Body::Repair { .. } | Body::Complete { .. },
                Role::Replica { .. } | Role::Primary(_),
            ) => {
                return Err(Refused::NotFollowing(*id));
            }
            (Body::Compare { .. }, Role::Absent | Role::Target { .. }) if is_primary && is_wanted => {
                partition.role = Role::Target { primary: sender, era: *era };
            }
            // A stream that would be acknowledged and not applied.
            (_, Role::Absent | Role::Target { .. }) if is_primary && is_wanted => {
                return Err(Refused::NotFollowing(*id));
            }
            // Not wanted by this map, so the sender's answers do not depend on this copy.
            _ => return Ok(None),
        }
    }
    let Partition { role, keyspace, history, .. } = partition;
    match body {
        Body::Compare { question, path } => {
            keyspace.drop_unfinished(garbage);
            let standing = standing(history, path);
            return Ok(Some(Compared { partition: *id, era: *era, question: *question, standing }));
        }
        Body::Effects { first, count, bytes } => {
            let next = history.position().filter(|position| position.era == *era);
            if next.map(|position| position.sequence + 1) != Some(*first) && !makes(Mistake::AnyEra) {
                return Err(Refused::Gap(*id));
            }
            let mut bytes = *bytes;
            for _ in 0..*count {
                history.step(keyspace.apply(&Effect::decode(&mut bytes)?, source, garbage));
            }
            if !bytes.is_empty() {
                return Err(Refused::Gap(*id));
            }
        }
        Body::Repair { from, common, path, steps, ahead, services, bytes } => {
            if history.position() != Some(*from) {
                return Err(Refused::Elsewhere(*id));
            }
            keyspace.apply_places(&in_order(steps, ahead), services, bytes, source, garbage)?;
            history.follow(*common, path, steps);
        }
        Body::Passing { bytes } => {
            let (keyspace, mut bytes) = (streamed(keyspace, history), *bytes);
            while !bytes.is_empty() {
                keyspace.apply(&Effect::decode(&mut bytes)?, source, garbage);
            }
        }
        Body::Chunk { from, to, services, bytes } => {
            let range = HashRange { from: HashPosition::new(*from), until: HashPosition::new(*to) };
            // So begins the stream to a copy that nobody waits for: what it has would only take room.
            if range == HashRange::ALL && bytes.is_empty() && matches!(role, Role::Target { .. }) {
                keyspace.drop_unfinished(garbage);
                history.forget();
            }
            streamed(keyspace, history).apply_chunk(range, services, bytes, source, garbage)?;
        }
        Body::Part { begins, bytes } => {
            streamed(keyspace, history).apply_part(*begins, bytes, source, garbage)?
        }
        Body::Complete { path } => {
            keyspace.adopt_staged(garbage);
            history.replace(path);
        }
        Body::Uses { bytes } if keyspace.is_staging() => keyspace.stage().adopt_uses(bytes),
        Body::Uses { bytes } => keyspace.adopt_uses(bytes),
    }
    Ok(None)
}

/// Where a stream goes: a copy that stands at a position stays as it is until the stream is complete.
fn streamed<'k>(keyspace: &'k mut Keyspace, history: &History) -> &'k mut Keyspace {
    if history.position().is_some() { keyspace.stage() } else { keyspace }
}

/// Where a copy stands beside its primary's path, if its backlog tells.
fn standing(history: &History, path: &[Position]) -> Option<Standing> {
    let common = history.common(path)?;
    let ahead = history.since(common)?;
    let ahead: Vec<_> = (ahead.len() <= AHEAD_MAX).then(|| ahead.collect())?;
    Some(Standing { position: history.position()?, common, ahead })
}

/// The places of both, in order, each once.
pub fn in_order(steps: &[HashPosition], ahead: &[HashPosition]) -> Vec<HashPosition> {
    let mut places = [steps, ahead].concat();
    places.sort_unstable();
    places.dedup();
    places
}

/// Would applying it take milliseconds, however short it is?
#[must_use]
pub fn is_lengthy(keyspace: &Keyspace, message: &Message<&[u8]>) -> bool {
    let (count, mut bytes) = match message.body {
        Body::Effects { count, bytes, .. } => (count, bytes),
        Body::Passing { bytes } => (0, bytes),
        _ => return false,
    };
    let nanos = |effect| match effect {
        Effect::Append { key, tail } => keyspace.edit_bytes(key, |len| len + tail.len()),
        Effect::Overwrite { key, offset, bytes } => {
            keyspace.edit_bytes(key, |_| offset.saturating_add(bytes.len()))
        }
        Effect::Splice { key, .. } => keyspace.peek(key, 0).map_or(0, |entry| entry.value().state_bytes()),
        Effect::Carried { from, stays: true, .. } => {
            let value = keyspace.peek(from, 0).map(|entry| entry.value());
            value.map_or(0, |value| value.items() * CLONED_NANOS + value.unshared_bytes())
        }
        Effect::Change { key, change: change @ (Change::List(_) | Change::Stream(_)) } => {
            keyspace.peek(key, 0).map_or(0, |entry| nanos_of(change, entry.value()))
        }
        // One is meant to be short enough; a replay may join many.
        Effect::ClearPart { .. } => LENGTHY.as_nanos() as usize / 2,
        Effect::Removed { .. } | Effect::Series { .. } => usize::MAX,
        _ => 0,
    };
    let effects = std::iter::from_fn(|| Effect::decode(&mut bytes).ok());
    count >= LENGTHY_EFFECTS
        || effects.map(nanos).fold(0, usize::saturating_add) as u128 >= LENGTHY.as_nanos()
}

fn nanos_of(change: Change<'_>, value: ValueRef<'_>) -> usize {
    match (change, value) {
        (Change::List(ListChange::RemoveEqual { item, limit, from_back }), ValueRef::List(list)) => {
            search_nanos(list, item, || has_near(list, item, limit, from_back))
        }
        (
            Change::List(ListChange::PopFront { count } | ListChange::PopBack { count }),
            ValueRef::List(list),
        ) => pop_nanos(list, count),
        (Change::Stream(StreamChange::Trim(trimmed)), ValueRef::Stream(stream)) => {
            trim_nanos(stream, Trim { until: Until::Id(trimmed.through), is_rough: false, limit: 0 })
        }
        (Change::Stream(StreamChange::DestroyGroup { .. } | StreamChange::DeleteConsumer { .. }), _) => {
            usize::MAX
        }
        _ => 0,
    }
}

/// What takes room in a long message.
#[derive(Default)]
pub struct Strings<'a> {
    /// The long ones that the store keeps as they are: they may have to be copied before the message is applied.
    pub kept: Vec<&'a [u8]>,
    /// Bytes of members, fields and items that are removed, of which nothing is stored.
    pub removed_bytes: usize,
    /// Bytes of the places in indexes that new members, fields, pending entries and deadlines may need.
    pub index_bytes: usize,
}

/// The strings of the effects in a message, as far as they can be read.
pub fn strings<'a>(message: &Message<&'a [u8]>) -> Strings<'a> {
    let bytes = match message.body {
        Body::Effects { bytes, .. }
        | Body::Passing { bytes }
        | Body::Chunk { bytes, .. }
        | Body::Part { bytes, .. }
        | Body::Repair { bytes, .. } => bytes,
        Body::Compare { .. } | Body::Complete { .. } | Body::Uses { .. } => &[],
    };
    let mut strings = Strings::default();
    for effect in Effect::each(bytes) {
        match effect {
            Effect::Set { value: ValueRef::String(StringRef::Bytes(string)), .. }
                if string.len() >= HELD_BYTES_MIN =>
            {
                strings.kept.push(string);
            }
            Effect::Collection { state, .. } => strings.kept.extend(state.long_items()),
            Effect::Change { change, .. } => {
                strings.kept.extend(change.long_item().and_then(Item::borrowed));
                strings.removed_bytes += change.sought().map_or(0, |name| name.len());
                strings.index_bytes +=
                    MEMBER_BYTES * usize::from(change.brings_member()) + RECORD_BYTES * change.records();
            }
            _ => {}
        }
    }
    strings
}
