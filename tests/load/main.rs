//! `korum-load`: asks servers and says how long they took, in JSON; `korum-load floor` is a server that stores nothing.
//!
//! For: `scripts/bench`, the same requests for every server: closed loop or paced, pipelined, one node or a cluster.
//! Not here: starting servers, reading their processor time, tables (`scripts/lib`).
//! Next: `options` says what can be asked for, `drive` does it.

#![expect(clippy::print_stdout, reason = "figures for scripts")]

mod connection;
mod drive;
mod floor;
mod histogram;
mod keys;
mod options;
mod pace;
mod wire;

use std::process::ExitCode;

use options::Options;

fn main() -> ExitCode {
    let mut words = std::env::args().skip(1).peekable();
    let done = if words.peek().is_some_and(|word| word == "floor") {
        options::floor(words.skip(1))
            .and_then(|(port, behind)| floor::serve(port, &behind).map_err(|error| error.to_string()))
    } else {
        Options::parse(words).and_then(|options| drive::run(&options).map(|told| println!("{told}")))
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            println!("korum-load: {why}");
            ExitCode::from(2)
        }
    }
}
