//! Bytes that nobody meant, for everything that reads bytes.
//!
//! For: one target for each reader. A target gets any bytes; it must neither panic nor allocate what a length merely
//! claims, and what it has read must hold: the same however the bytes came, the same after writing and reading it.
//! Not here: the fuzzer (`main`, started by `scripts/fuzz`); readers that are only reached through a whole node
//! (`tests/wire/hostile.rs`).
//!
//! `corpus/TARGET/` holds the inputs that a run begins with, and those that once found something, named after what they
//! found. `tests/corpus.rs` replays them all with the ordinary tests.
//! A new reader is a function here, a line in [`TARGETS`], and a file in its corpus.

#![forbid(unsafe_code)]

#[cfg(feature = "node")]
mod node;
mod protocol;

/// A reader and what must hold of it.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// As `scripts/fuzz` and the corpus call it.
    pub name: &'static str,
    /// Panics when something does not hold.
    pub run: fn(&[u8]),
}

/// All targets.
pub const TARGETS: &[Target] = &[
    Target { name: "request", run: protocol::request },
    Target { name: "reply", run: protocol::reply },
    Target { name: "peer", run: protocol::peer },
    Target { name: "rules", run: protocol::rules },
    Target { name: "rdb", run: protocol::rdb },
    #[cfg(feature = "node")]
    Target { name: "replication", run: node::replication },
    #[cfg(feature = "node")]
    Target { name: "glance", run: node::glance },
    #[cfg(feature = "node")]
    Target { name: "restore", run: node::restore },
    #[cfg(feature = "node")]
    Target { name: "config", run: node::config },
];

/// The target of this name.
#[must_use]
pub fn target(name: &str) -> Option<Target> {
    TARGETS.iter().copied().find(|target| target.name == name)
}
