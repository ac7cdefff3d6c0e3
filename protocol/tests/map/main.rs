//! The map of a cluster, and the table that follows from it.

mod checked;
mod forecast;
mod loss;
mod properties;
mod rules;
mod settings;
mod support;
mod table;
