//! The only doors to clock, chance, network and scheduler.
//!
//! For: letting a simulator stand where the world stands.
//! Not here: anything that decides.

pub mod acceptor;
pub mod clock;
pub mod mistake;
pub mod processors;
pub mod random;
#[cfg(feature = "sim")]
pub mod simulated;
pub mod transport;
pub mod witness;

pub use clock::{Clock, Tick};
