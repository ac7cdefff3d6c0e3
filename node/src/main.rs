//! The node's process: arguments become a config, the config runs, and its end becomes an exit code.

use std::io::Write;
use std::process::ExitCode;

use korum_node::admin::{log, notify};
use korum_node::config::{Action, Config};
use korum_node::env::Clock;
use korum_node::server::{self, ServerError};
use korum_node::store::allocator::{Allocator, share_gaps, start_pager};
use korum_node::store::limit::choose_pages;

#[cfg(feature = "sim")]
compile_error!("feature `sim` takes network, clock and disk away: it is for scripts/sim only");

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> ExitCode {
    match Config::of_process() {
        Ok(Action::Print(text)) => {
            // A reader that is gone wants nothing more.
            let _ = std::io::stdout().write_all(text.as_bytes());
            ExitCode::SUCCESS
        }
        Ok(Action::Run(config)) => run(*config),
        Err(error) => {
            log::say(&error.to_string());
            ExitCode::from(2)
        }
    }
}

fn run(config: Config) -> ExitCode {
    let (log, outcome) = match log::start(&config.log) {
        Ok(log) => (Some(log), serve(config)),
        Err(error) => (None, Err(error.into())),
    };
    let Err(error) = outcome else { return ExitCode::SUCCESS };
    if log.is_some() && tracing::enabled!(tracing::Level::ERROR) {
        tracing::error!("korum-node stops: {error}");
    } else {
        log::say(&format!("korum-node stops: {error}"));
    }
    ExitCode::FAILURE
}

fn serve(config: Config) -> Result<(), ServerError> {
    choose_pages(config.limits.maxmemory);
    share_gaps(config.limits.threads.into());
    start_pager()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let outcome = runtime.block_on(server::run(config, Clock::system(), |_| notify::tell(notify::READY)));
    runtime.shutdown_background();
    outcome
}
