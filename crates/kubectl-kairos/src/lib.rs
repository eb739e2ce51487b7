//! `kubectl kairos`, the kubectl plugin.
//!
//! The plugin creates the same objects that users could write by hand and reports their status.
//! The controllers do all the work, so interrupting the plugin does not affect an upgrade.
//!
//! `cli` parses the command line, `completion` completes it, and each module in `commands`
//! implements one subcommand. The other modules are layers, and each uses only those above it:
//!
//! | module | purpose |
//! | --- | --- |
//! | `output`, `files` | the terminal and the user's files |
//! | `manifest`, `state`, `render` | pure: what to send, what a status means, and how it reads |
//! | `flags` | the flags that subcommands share |
//! | `cluster` | requests to the API server |
//! | `registry` | requests to registries, and the tags that Kairos publishes |
//! | `follow` | shows the progress and the logs of an operation or a build |
//! | `updater` | chooses the next image for `upgrade --latest` |

use std::io::ErrorKind;
use std::process::ExitCode;

use clap::Parser as _;
use cli::{Cli, Command};
use commands::pause::Action;

mod cli;
mod cluster;
mod commands;
mod completion;
mod files;
mod flags;
mod follow;
mod manifest;
mod output;
mod registry;
mod render;
mod state;
#[cfg(test)]
mod testing;
mod updater;

/// Parses the command line of this process and runs the subcommand. Errors go to stderr.
pub async fn run() -> ExitCode {
    let mut args = std::env::args_os().skip(1);
    // Handle completion before clap, which would reject a partial command line.
    let result = if args
        .next()
        .is_some_and(|first| first == completion::COMPLETE)
    {
        completion::complete(args.collect()).await
    } else {
        Box::pin(dispatch(Cli::parse())).await
    };
    result.unwrap_or_else(|error| {
        // The reader of the output has exited, as in `kubectl kairos status NAME | head`.
        let is_broken_pipe = error
            .downcast_ref::<std::io::Error>()
            .is_some_and(|error| error.kind() == ErrorKind::BrokenPipe);
        if !is_broken_pipe {
            output::terminal::note(&format!("error: {error:#}"));
        }
        ExitCode::FAILURE
    })
}

async fn dispatch(cli: Cli) -> anyhow::Result<ExitCode> {
    let flags = &cli.connection;
    match cli.command {
        Command::Images(arguments) => commands::images::run(flags, &arguments).await,
        Command::Upgrade(arguments) => commands::upgrade::run(flags, &arguments).await,
        Command::Configure(arguments) => commands::configure::run(flags, &arguments).await,
        Command::Status(arguments) => commands::status::run(flags, &arguments).await,
        Command::Pause(arguments) => commands::pause::run(flags, &arguments, Action::Pause).await,
        Command::Resume(arguments) => commands::pause::run(flags, &arguments, Action::Resume).await,
        Command::Retry(arguments) => commands::retry::run(flags, &arguments).await,
        Command::Rollback(arguments) => commands::rollback::run(flags, &arguments).await,
        Command::Run(arguments) => commands::run::run(flags, &arguments).await,
        Command::Logs(arguments) => commands::logs::run(flags, &arguments).await,
        Command::Download(arguments) => commands::download::run(flags, &arguments).await,
        Command::Completion => completion::run(),
    }
}
