//! Sockets: listeners, client connections, links to peers.
//!
//! For: bytes in and bytes out, and who is connected.
//! Not here: what the bytes mean (`dispatch`, `replication`, `cluster`).

pub mod port;
pub mod listener;
pub mod tls;
pub mod socket;
pub mod connection;
pub mod closing;
pub mod crew;
mod large;
mod spool;
pub mod portion;
pub mod intake;
mod front;
mod inflow;
mod input;
pub mod session;
pub mod clients;
pub mod client;
mod wake;
mod ahead;
pub mod outbox;
mod bulletin;
pub mod herald;
mod turnstile;
pub mod hoard;
pub mod pubsub;
pub mod tracking;
mod prefixes;
pub mod monitors;
pub mod measure;
pub mod forward;
pub mod http;
pub mod peer;
