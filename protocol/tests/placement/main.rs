//! The ranking of nodes for a partition.

mod baselines;
mod golden;
mod ranking;
