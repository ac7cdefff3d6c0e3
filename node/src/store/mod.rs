//! What a partition holds: entries in hash order, their deadlines, their sizes.
//!
//! For: storing, finding, scanning, streaming and expiring keys, as pure data.
//! Not here: clocks, sockets, and what a command means (`command`). Locks are taken in `partitions` and `line` only.
//! Next: `keyspace` is the door; `table` the extendible hash under it; `segment` a log with an index; `entry` the bytes of
//! one key.

pub mod partitions;
pub mod line;
pub mod ledger;
mod vacant;
mod marks;
pub mod partition;
pub mod keyspace;
pub mod table;
pub mod row;
pub mod near;
pub mod database;
pub mod counts;
mod dues;
mod agenda;
mod segment;
mod index;
mod arena;
mod moves;
pub mod entry;
mod equal;
mod inline;
mod workbench;
mod wide;
pub mod value;
pub mod integer;
pub mod collection;
mod extent;
pub mod packed;
pub mod members;
mod ordered;
pub mod text;
pub mod item;
pub mod hash;
mod block;
pub mod blocks;
pub mod list;
pub mod waiting;
pub mod served;
pub mod reserved;
pub mod xstream;
pub mod int_set;
pub mod set;
pub mod score;
mod growth;
mod ranks;
pub mod sorted_set;
pub mod sieve;
pub mod picks;
pub mod position;
pub mod scan;
mod clear;
pub mod random;
pub mod sweep;
pub mod evict;
pub mod limit;
pub mod allocator;
pub mod gather;
pub mod reclaim;
pub mod expire;
pub mod stream;
mod staged;
pub mod parts;
pub mod apply;
pub mod source;
pub mod garbage;
pub mod notice;
pub mod janitor;
pub mod check;

#[cfg(test)]
pub(crate) mod edits;
#[cfg(test)]
mod tests;

pub use collection::{Change, Collection, Kind, MEMBER_BYTES, Open};
pub use counts::Count;
pub use database::Databases;
pub use entry::{EntryRef, Taken};
pub use extent::Extent;
pub use garbage::{Garbage, LARGE_VALUE_BYTES};
pub use hash::{Hash, HashChange, HashRef};
pub use item::{Item, OwnedItem};
pub use janitor::Janitor;
pub use keyspace::Keyspace;
pub use list::{List, ListChange, ListRef};
pub use notice::{Classes, Notice, Notices};
pub use partition::{Partition, Role};
pub use partitions::Store;
pub use position::{HashPosition, HashRange};
pub use scan::Scanned;
pub use score::Score;
pub use set::{Set, SetChange, SetRef};
pub use sorted_set::{SortedSet, SortedSetChange, SortedSetRef};
pub use source::Source;
pub use stream::Chunk;
pub use sweep::Swept;
pub use vacant::Scope;
pub use value::{StringRef, StringValue, Value, ValueRef};
pub use xstream::{Stream, StreamChange, StreamId};
