//! Lua scripts: Redis' environment for them, on top of Lua 5.1.
//!
//! For: compiling and running scripts and functions against one partition, with a limit of time and of memory, and
//! those that this node knows.
//! Not here: where they run (`dispatch::{scripts, functions}`), the commands (`command::{script, function}`).
//!
//! ```text
//! vm        one interpreter a thread, what it has compiled; ceiling  its memory; collector  when its garbage goes
//! cache     the scripts that this node knows; digest  their names; runs  those that run now
//! library   libraries of functions as values; functions  those that this node knows, and until when
//! watch     how long a script may go on, for whom it runs, its random numbers; reputation  which have taken long
//! prelude   the globals that scripts see, in Lua; natives  what it builds them from
//! host      redis.call: a nested call on the script's partition; invoke  how a script comes to it
//! stack     values where Lua has them; arguments  those of the host's functions
//! convert   replies become values of Lua, values of Lua become replies
//! text, pattern                string.find and kin, bounded
//! json, msgpack, pack, bits    cjson, cmsgpack, struct, bit
//! ```

mod arguments;
pub mod bits;
pub mod cache;
mod ceiling;
mod collector;
pub mod convert;
pub mod digest;
pub mod format;
pub mod functions;
mod header;
pub mod host;
pub mod invoke;
pub mod json;
#[cfg(test)]
mod leeway_tests;
pub mod library;
pub mod msgpack;
mod natives;
pub mod pack;
pub mod pattern;
pub mod raise;
pub mod reputation;
pub mod runs;
pub mod stack;
pub mod text;
pub mod vm;
pub mod watch;

pub use cache::Scripts;
pub use digest::{Digest, digest};
