//! What a node tells of itself; reads state, never changes it.
//!
//! For: the texts of `INFO` and `KORUM STATUS`, counters, process figures, metrics, and what the HTTP port answers.
//! Not here: parsing of the commands that ask (`command::server`, `command::korum`).

pub mod chronicle;
pub mod command_stats;
pub mod explain;
pub mod forecast;
pub mod health;
pub mod histogram;
pub mod hot;
pub mod info;
mod json;
pub mod load;
pub mod log;
pub mod metrics;
pub mod notable;
pub mod notify;
pub mod overview;
pub mod process;
pub mod snapshot;
pub mod stats;
pub mod service;
pub mod slowlog;
pub mod sparkline;
pub mod status;
pub mod stop;
pub mod web;
