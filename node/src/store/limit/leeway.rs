//! Room for what a write finds out only while it runs.
//!
//! For: what scripts make, and results such as an intersection. The command tells before it takes memory.
//! Not here: what is known beforehand (`scratch`) or guessed (`surplus`), what commands tell (`command`, `script::host`).
//! Next: `stretch` makes that room.

use std::time::Duration;

/// Where a command that runs gets more memory.
pub trait Leeway {
    /// Returns when it may be taken: how long that took.
    ///
    /// # Errors
    /// When the command has to end without writing; from then on always. Never if it has written.
    fn grant(&self, want: Want) -> Result<Duration, Denied>;

    /// The most that it may hold without telling, bytes; as [`Want::held`]. It moves with what is granted.
    fn bound(&self) -> usize;

    /// It has met that bound, and ends without writing: there is a denial from now on.
    fn overrun(&self);

    /// That error, if there was one. Nothing more of the command may run then.
    fn denial(&self) -> Option<Denied>;
}

/// What a command is about to take.
#[derive(Clone, Copy, Debug)]
pub struct Want {
    /// Bytes of its partition, and of what it holds beside that.
    pub held: usize,
    /// Bytes that come next.
    pub more: usize,
    /// Bytes beyond those that it may take without telling.
    pub maybe: usize,
    /// It has changed something, or is to be treated so: it is neither begun anew nor refused.
    pub has_written: bool,
}

/// Why it gets nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Denied {
    /// It does not fit, or over half of the data would have to go at once.
    NoRoom,
    /// It is to begin anew when so many bytes more have room.
    Later(usize),
}
