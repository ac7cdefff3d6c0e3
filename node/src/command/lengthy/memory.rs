//! How much memory a command will take, told before it runs.
//!
//! For: results that are made of what is stored, here and at the copies, and the keys that must stay for them.
//! Not here: what shows only while it runs (`result`), making the room (`dispatch::room`).

use bytes::Bytes;
use korum_protocol::command::CommandId;

use super::{Cost, Prospect};
use crate::command::args::is;
use crate::command::growth::end_of;
use crate::store::xstream::ID_BYTES;
use crate::store::{MEMBER_BYTES, ValueRef};

/// So many keys of a command are named: an eviction compares each of them with all of their partition's.
const STORED_KEYS_MAX: usize = 64;

impl Prospect<'_> {
    /// Bytes of the result that a write makes of what is stored. Only what is sure counts, since keys go for it: a union is
    /// as large as its largest source, while nothing is known of an intersection.
    #[must_use]
    #[inline]
    pub fn result_bytes(&self) -> usize {
        use CommandId::*;
        match self.spec.id {
            BitOp | SUnionStore | ZUnionStore => {
                self.keys().skip(1).map(|at| self.source_bytes(at)).max().unwrap_or(0)
            }
            Sort if self.keys().nth(1).is_some() && !self.args.iter().any(|word| is(word, "limit")) => {
                self.source_bytes(1)
            }
            Copy => self.source_bytes(1),
            _ => 0,
        }
    }

    /// Bytes that it takes to make that, or to change what is stored.
    #[must_use]
    pub fn scratch_bytes(&self) -> usize {
        use CommandId::*;
        let (id, args) = (self.spec.id, self.args);
        // A collection is written whole for the copies: as an effect, and as the frame of that.
        let carried = 2 * usize::from(self.is_followed);
        match id {
            BitOp => self.result_bytes(),
            // Its members are gathered, then stored.
            SUnionStore | ZUnionStore | Sort => (2 + carried) * self.result_bytes(),
            Rename | RenameNx | Move | Copy if !self.reach.covers_other_keys() && !self.is_string(1) => {
                carried * self.source_bytes(1)
            }
            // Their ids are gathered, and stand in the effect and its frame.
            XAck | XDel => (1 + carried) * ID_BYTES * args.len(),
            Append | SetRange | SetBit | BitField => {
                self.keyspace.edit_bytes(self.names.at(args, 1), |len| end_of(id, args, len))
            }
            _ => 0,
        }
    }

    /// Does a replica get that result without copying it: as a string, or by the name of its source?
    #[must_use]
    pub fn is_result_kept(&self) -> bool {
        self.spec.id == CommandId::BitOp
            || self.spec.id == CommandId::Copy && (self.reach.covers_other_keys() || self.is_string(1))
    }

    fn is_string(&self, at: usize) -> bool {
        matches!(self.value(at), Some(ValueRef::String(_)))
    }

    /// Of the key at this place among the arguments; 0 if the command does not take one of its type.
    fn source_bytes(&self, at: usize) -> usize {
        use CommandId::{BitOp, SUnionStore, Sort, ZUnionStore};
        let id = self.spec.id;
        let is_source = |value: &ValueRef<'_>| match value {
            ValueRef::String(_) => !matches!(id, SUnionStore | ZUnionStore | Sort),
            ValueRef::Set(_) => id != BitOp,
            ValueRef::SortedSet(_) => !matches!(id, BitOp | SUnionStore),
            _ => !matches!(id, BitOp | SUnionStore | ZUnionStore),
        };
        self.value(at).filter(is_source).map_or(0, |value| value.state_bytes() + MEMBER_BYTES * value.items())
    }

    /// Its first keys, as they are stored.
    #[must_use]
    pub fn stored_keys(&self) -> Vec<Bytes> {
        let is_script = matches!(Cost::of(self.spec.id), Some(Cost::Script));
        let places = self.keys().chain(is_script.then(|| self.keys_of_script()).into_iter().flatten());
        places.take(STORED_KEYS_MAX).map(|at| Bytes::copy_from_slice(self.names.at(self.args, at))).collect()
    }
}
