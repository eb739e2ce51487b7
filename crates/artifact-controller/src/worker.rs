//! The worker: our binary inside the builder Pod. It has no ServiceAccount token and makes no
//! network requests itself. It reads and writes files, runs the tools, and reports through its
//! container's termination message.

mod architecture;
mod auth;
mod collect;
mod customize;
mod disk;
mod encode;
mod fs;
mod pack;
mod prepare;
pub(crate) mod report;
mod root;
mod run;

use std::path::Path;
use std::process::ExitCode;

use anyhow::Result;
use clap::Parser;
use operator_runtime::names::cut_text;

use crate::paths;
use fs::{Layout, write};

use architecture::ExpectedArchitecture;
use pack::Pack;
use run::Run;
pub(crate) use run::THEN;

/// Environment variable with the plan, for the first step. That step saves the plan for the others.
pub(crate) const PLAN: &str = "KAIROS_BUILD_PLAN";

/// Limit of the error text in a termination message, in bytes. An error begins with its location
/// and may quote long values, and the kubelet and the controller cut the beginning of long texts.
const MAX_ERROR_BYTES: usize = 1000;

/// The steps that the worker runs.
#[derive(Debug, Parser)]
#[command(
    name = "artifact-worker",
    version,
    about = "The steps of an OSArtifact's build that run inside the builder Pod"
)]
enum StepArgs {
    /// Renders the Dockerfile and writes the files that later steps read.
    Prepare,
    /// Copies the overlay and the release file changes onto the root file system.
    Customize,
    /// Moves the finished files to the volume, and reports their sizes and checksums.
    Collect,
    /// Creates an image from the root file system.
    Pack(Pack),
    /// Checks the architecture of the root file system.
    CheckArchitecture(ExpectedArchitecture),
    /// Runs commands in order, if the conditions are met.
    Run(Run),
}

/// Runs the step that the command line names, and writes its result to the termination message. If
/// a tool ran, the kubelet uses the end of the tool's output instead.
pub fn main() -> ExitCode {
    let step = StepArgs::parse();
    let is_tool = matches!(step, StepArgs::Run(_));
    let (message, code) = match run(step) {
        Ok(message) => (message, ExitCode::SUCCESS),
        Err(error) => {
            eprintln!("{error}");
            (termination_message(&error), ExitCode::FAILURE)
        }
    };
    if !message.is_empty()
        && !is_tool
        && let Err(error) = write(Path::new(paths::TERMINATION_LOG), &message)
    {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    code
}

/// Runs one step. Returns the termination message.
fn run(step: StepArgs) -> Result<String> {
    let layout = Layout::under("/");
    let done = match step {
        StepArgs::Prepare => {
            let plan = std::env::var(PLAN).unwrap_or_default();
            write(&layout.path(paths::PLAN), plan)?;
            return prepare::prepare(&layout, &layout.plan()?);
        }
        StepArgs::Collect => return collect::collect(&layout, &layout.plan()?),
        StepArgs::Customize => customize::customize(&layout, &layout.plan()?),
        StepArgs::Pack(pack) => pack.run(&layout),
        StepArgs::CheckArchitecture(wanted) => wanted.check(&layout),
        StepArgs::Run(run) => run.run(&layout),
    };
    done.map(|()| String::new())
}

/// Returns the termination message about an error, truncated if it is too long. The status of
/// the `OSArtifact` shows it.
fn termination_message(error: &anyhow::Error) -> String {
    cut_text(&error.to_string(), MAX_ERROR_BYTES)
}

#[cfg(test)]
mod tests;
