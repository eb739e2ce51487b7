//! The worker: our binary inside the builder Pod. It has no ServiceAccount token and makes no
//! network requests itself. It reads and writes files, runs the tools, and reports through its
//! container's termination message.
//!
//! `prepare` writes what the tools read, `tools` runs them, `inspect` checks the system that
//! they have built, and `output` delivers the files. The other modules serve all four.

mod fs;
mod inspect;
mod output;
pub(crate) mod prepare;
pub(crate) mod report;
mod root;
mod scratch;
pub(crate) mod tools;

use std::io;
use std::path::Path;
use std::process::ExitCode;

use anyhow::Result;
use clap::Parser;
use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};

use crate::plan::paths;
use crate::plan::step_name::StepName;
use fs::{Layout, write};
use inspect::architecture::ExpectedArchitecture;
use output::collect;
use output::pack::Pack;
use prepare::{customize, overlay};
use tools::last_error::last_error;
use tools::process::ToolError;
use tools::run::Run;
pub(crate) use tools::run::THEN;

/// Environment variable with the plan, for the first step. That step saves the plan for the others.
pub(crate) const PLAN: &str = "KAIROS_BUILD_PLAN";

/// The conventional exit code after SIGTERM.
const TERMINATED: i32 = 143;

/// The steps that the worker runs.
#[derive(Debug, Parser)]
#[command(
    name = "artifact-worker",
    version = api_types::BUILD_VERSION,
    about = "The steps of an OSArtifact's build that run inside the builder Pod"
)]
enum StepArgs {
    /// Renders the Dockerfile and writes the files that later steps read.
    Prepare,
    /// Copies the bundles, the overlay and the release file changes onto the root file system.
    Customize,
    /// Assembles the files to add to the signed ISO.
    SignedIsoOverlay,
    /// Moves the finished files to the volume, and reports their sizes and checksums.
    Collect,
    /// Creates the image with that root file system.
    Pack(Pack),
    /// Checks the architecture of the root file system.
    CheckArchitecture(ExpectedArchitecture),
    /// Runs commands in order, if the conditions are met.
    Run(Run),
    /// Waits until the Pod ends, and then removes the build's files from the scratch volumes.
    CleanUp,
}

/// Runs the step that the command line names, and writes its result or error to the container's
/// termination message, which the status of the OSArtifact shows.
pub fn main() -> ExitCode {
    let step = StepArgs::parse();
    // SIGTERM is the normal end of the cleanup sidecar. It exits with 0, so that it is not reported
    // as the cause of a failure.
    let code = if matches!(step, StepArgs::CleanUp) {
        0
    } else {
        TERMINATED
    };
    std::thread::spawn(move || exit_on_sigterm(code));
    let (message, code) = match run_and_clean_up(&Layout::under("/"), step) {
        Ok(message) => (message, ExitCode::SUCCESS),
        Err(error) => match error.downcast::<ToolError>() {
            // The log has the tool's error already.
            Ok(failure) => (failure.message, ExitCode::from(failure.exit_code)),
            Err(error) => {
                eprintln!("{error}");
                let one_line = error.to_string().replace('\n', " ");
                (last_error(&one_line).unwrap_or_default(), ExitCode::FAILURE)
            }
        },
    };
    if !message.is_empty()
        && let Err(error) = write(Path::new(paths::TERMINATION_LOG), &message)
    {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    code
}

/// Waits for SIGTERM, clears the scratch volumes, and exits. The worker needs this handler because
/// it is PID 1 of its container, for which the kernel ignores unhandled signals. When the worker
/// exits, the kernel kills the tools.
fn exit_on_sigterm(code: i32) -> io::Result<()> {
    let runtime = Builder::new_current_thread().enable_io().build()?;
    runtime.block_on(async {
        signal(SignalKind::terminate())?.recv().await;
        let _lock = scratch::remove_all(&Layout::under("/"));
        std::process::exit(code)
    })
}

/// Runs one step. If no other step follows, removes the build's files from the scratch volumes.
fn run_and_clean_up(layout: &Layout, step: StepArgs) -> Result<String> {
    let is_last = match &step {
        StepArgs::Collect => layout.plan()?.last_step() == StepName::Collect,
        StepArgs::Run(run) => run.is_last(),
        _ => false,
    };
    let result = run(layout, step);
    if is_last || result.is_err() {
        drop(scratch::remove_all(layout));
    }
    result
}

/// Runs one step. Returns the termination message, which is empty if it has nothing to report.
fn run(layout: &Layout, step: StepArgs) -> Result<String> {
    let done = match step {
        StepArgs::Prepare => {
            let plan = std::env::var(PLAN).unwrap_or_default();
            write(&layout.path(paths::PLAN), plan)?;
            return prepare::prepare(layout, &layout.plan()?);
        }
        StepArgs::Collect => return collect::collect(layout, &layout.plan()?),
        StepArgs::Run(run) => return run.run(layout, &mut io::stdout()),
        StepArgs::Customize => customize::customize(layout, &layout.plan()?),
        StepArgs::SignedIsoOverlay => overlay::signed_iso(layout, &layout.plan()?),
        StepArgs::Pack(pack) => pack.run(layout, &layout.plan()?),
        StepArgs::CheckArchitecture(expected) => expected.check(layout),
        StepArgs::CleanUp => loop {
            std::thread::park();
        },
    };
    done.map(|()| String::new())
}

#[cfg(test)]
mod tests;
