//! Requests, replies and the table of commands.

mod commands;
mod reply;
mod request;
