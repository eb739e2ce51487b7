//! Starts the external tools, and filters their output on its way to the log.

use std::env;
use std::ffi::{OsStr, OsString};
use std::io::{self, BufReader, Read, Write};
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Command, ExitStatus};

use anyhow::{Result, anyhow};
use kairos_host::output::{ToolOutput, read_line};

use super::last_error::Tail;
use super::redact::Redactor;
use crate::plan::paths;

/// A shell reports a process that a signal has killed as this plus the signal's number.
const SIGNAL_EXIT_BASE: i32 = 128;

/// A tool has failed.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct ToolError {
    /// The tool's last error, or how it exited.
    pub(crate) message: String,
    /// The exit code for the container.
    pub(crate) exit_code: u8,
}

/// Runs a tool, and writes its stdout and stderr to `log`, redacted. `inspect` sees the same lines.
/// If the tool fails, the error is a [`ToolError`] with its last error.
pub(crate) fn run_filtered<S: AsRef<OsStr>>(
    argv: &[S],
    redactor: &Redactor,
    log: &mut impl Write,
    inspect: impl FnMut(&str),
) -> Result<()> {
    // One pipe for both streams keeps their lines in order.
    let (pipe, writer) = io::pipe()?;
    let spawned = command(argv)
        .stdout(writer.try_clone()?)
        .stderr(writer)
        .spawn();
    let mut child = spawned.map_err(|error| not_started(argv, &error))?;
    let forwarded = forward(
        ToolOutput {
            pipe,
            tool: &mut child,
        },
        redactor,
        log,
        inspect,
    );
    let status = child.wait()?;
    check_status(argv, status, forwarded?)
}

/// Runs a tool that prints little, and returns its stdout instead of logging it. Its stderr goes to
/// `log`, redacted.
pub(crate) fn capture_stdout<S: AsRef<OsStr>>(
    argv: &[S],
    redactor: &Redactor,
    log: &mut impl Write,
) -> Result<String> {
    let output = command(argv).output();
    let output = output.map_err(|error| not_started(argv, &error))?;
    let last_error = forward(output.stderr.as_slice(), redactor, log, |_| ())?;
    check_status(argv, output.status, last_error)?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Copies the output to the log line by line. Returns the last error in it.
fn forward(
    output: impl Read,
    redactor: &Redactor,
    log: &mut impl Write,
    mut inspect: impl FnMut(&str),
) -> io::Result<Option<String>> {
    let mut output = BufReader::new(output);
    let mut tail = Tail::default();
    let mut instructions = redactor.instructions.clone();
    while let Some(line) = read_line(&mut output)? {
        let line = match &mut instructions {
            Some(instructions) => instructions.omit(line),
            None => Some(line),
        };
        if let Some(line) = line.and_then(|line| redactor.filter_line(&line)) {
            writeln!(log, "{line}")?;
            inspect(&line);
            tail.push(&line);
        }
    }
    Ok(tail.cause())
}

/// Returns the command for a tool. Our own executables come first in its `PATH`.
pub(crate) fn command<S: AsRef<OsStr>>(argv: &[S]) -> Command {
    let mut argv = argv.iter();
    let program = argv.next().map_or(OsStr::new(""), AsRef::as_ref);
    let mut path = OsString::from(paths::BIN);
    if let Some(others) = env::var_os("PATH") {
        path.push(":");
        path.push(others);
    }
    let mut command = Command::new(program);
    command.args(argv).env("PATH", path);
    command
}

/// Returns a [`ToolError`] unless the tool has succeeded.
fn check_status<S: AsRef<OsStr>>(
    argv: &[S],
    status: ExitStatus,
    last_error: Option<String>,
) -> Result<()> {
    if status.success() {
        return Ok(());
    }
    // The last output of a tool that was killed is not the cause.
    let last_error = if status.signal().is_some() {
        None
    } else {
        last_error
    };
    let signal_code = status.signal().map(|signal| SIGNAL_EXIT_BASE + signal);
    let code = status.code().or(signal_code);
    Err(anyhow!(ToolError {
        message: last_error.unwrap_or_else(|| format!("{} failed with {status}", name(argv))),
        exit_code: code.and_then(|code| code.try_into().ok()).unwrap_or(1),
    }))
}

/// Returns the error for a tool that could not be started.
pub(crate) fn not_started<S: AsRef<OsStr>>(argv: &[S], error: &io::Error) -> anyhow::Error {
    let tool = name(argv);
    anyhow!("failed to start {tool}: {error}. Check that the image of this step contains it")
}

/// Returns the tool and its subcommand, without further arguments.
fn name<S: AsRef<OsStr>>(argv: &[S]) -> String {
    argv.iter()
        .map(|arg| arg.as_ref().to_string_lossy())
        .take_while(|arg| !arg.starts_with('-'))
        .take(2)
        .collect::<Vec<_>>()
        .join(" ")
}
