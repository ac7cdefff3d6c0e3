//! How a write is kept: the primary numbers its effects and sends them to every other copy; an answer
//! waits until all holders have acknowledged what it depends on (DESIGN.md §4).
//!
//! Reading order: what is told, how it is sequenced, how it travels, how it is applied, who plays
//! which part.

mod aside;
pub mod effect;
pub mod follow;
pub mod history;
mod untouched;
pub mod copies;
pub mod progress;
mod feed;
mod outbox;
mod in_flight;
mod replay;
pub mod primary;
pub mod waits;
pub mod stopwatch;
pub mod credit;
pub mod promise;
mod watermark;
pub mod link;
pub mod links;
pub mod message;
pub mod answer;
pub mod session;
pub mod replica;
pub mod transition;

#[cfg(test)]
mod formats;
#[cfg(test)]
mod tests;
