//! Moving partitions to where they belong.
//!
//! For: making the exceptions of the map's holders disappear.
//! Next: `plan` says what is to be moved, `execute` moves it, `streams` sends the chunks, `throttle` and `window`
//! say how fast, `asking` finds room for long ones; `silence` tells which replicas are to be dropped, by the workers' `turns`.

mod asking;
pub mod execute;
pub mod plan;
mod silence;
mod streams;
mod throttle;
mod turns;
mod window;
