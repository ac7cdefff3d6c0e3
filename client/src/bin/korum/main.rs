//! `korum`: the command line of a cluster.
//!
//! For: asking, changing and measuring a cluster from a terminal or a script. What an answer says is made by pure
//! functions, a file for each subcommand; this file only hands over.
//! Not here: what nodes decide; they are asked with the same commands that `KORUM HELP` lists.
//! Modules in reading order.

mod args;
mod failure;
mod answer;
mod paper;
mod units;
// How nodes are asked.
mod socket;
mod node;
mod cluster;
mod write;
// The subcommands.
mod status;
mod explain;
mod plan;
mod safe;
mod change;
mod newcomer;
mod set;
mod backup;
mod watch;
mod prompt;
mod bench;
mod import;
mod compare;
mod manual;
#[cfg(test)]
mod testing;

use std::process::ExitCode;

use clap::Parser;

use answer::{Answer, Reader};
use args::{Arguments, Command};
use failure::Failure;

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let reader = Reader::found(arguments.json);
    let outcome = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime.block_on(run(&arguments, reader)),
        Err(error) => Err(Failure::Unavailable(format!("no threads can be started: {error}"))),
    };
    reader.show(&outcome).into()
}

async fn run(arguments: &Arguments, reader: Reader) -> Result<Answer, Failure> {
    let (access, paper) = (&arguments.access, reader.paper);
    match &arguments.command {
        Command::Status => status::run(access, paper).await,
        Command::Watch(options) => watch::run(access, *options, reader).await,
        Command::Explain { key } => explain::run(access, key, paper).await,
        Command::Plan(what) => plan::run(access, what, paper).await,
        Command::Add { address, consent } => newcomer::add(access, address, *consent, reader).await,
        Command::Drain { node, consent } => {
            change::run(access, |cluster| change::drain(cluster, node), *consent, reader).await
        }
        Command::Forget { node, consent } => {
            change::run(access, |cluster| change::forget(cluster, node), *consent, reader).await
        }
        Command::Replace { node, by, consent } => {
            newcomer::replace_by(access, node, by, *consent, reader).await
        }
        Command::Weight { node, weight, consent } => {
            change::run(access, |cluster| change::weight(cluster, node, *weight), *consent, reader).await
        }
        Command::Replication { copies, consent } => {
            change::run(access, |_| Ok(change::replication(*copies)), *consent, reader).await
        }
        Command::Compact { consent } => {
            change::run(access, |_| Ok(change::compact()), *consent, reader).await
        }
        Command::Set { name, value, consent } => set::run(access, name, value, *consent, reader).await,
        Command::SafeToStop { nodes } => safe::run(access, nodes, paper).await,
        Command::Backup { directory } => backup::save::run(access, directory, reader).await,
        Command::Restore { directory, replace } => {
            backup::restore::run(access, directory, *replace, reader).await
        }
        Command::Cli { command } => prompt::run(access, command, reader).await,
        Command::Bench(options) => bench::run(access, options, reader).await,
        Command::Import(options) => import::run(access, options, reader).await,
        Command::ComparePlacement(options) => compare::run(access, options, paper).await,
        Command::Completions { shell } => Ok(manual::completions(*shell)),
        Command::Man => Ok(manual::man()),
    }
}
