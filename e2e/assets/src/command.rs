//! Runs a command that must succeed, for all tests and tools.

use std::ffi::OsStr;
use std::io;
use std::process::{Command, Output};

use anyhow::{Context as _, ensure};

/// Runs a command as [`Command::output`] does: without stdin, and with stdout and stderr captured,
/// unless the command sets them.
pub trait Run {
    /// Fails unless the command exits with 0. The error has what the command has printed.
    fn run(&mut self) -> anyhow::Result<Output>;

    /// Like [`Self::run`], and returns stdout as text.
    fn read(&mut self) -> anyhow::Result<String> {
        Ok(String::from_utf8_lossy(&self.run()?.stdout).into_owned())
    }
}

impl Run for Command {
    fn run(&mut self) -> anyhow::Result<Output> {
        let output = self.output();
        check_output(self.get_program(), output)
    }
}

/// Turns the failure of a command into an error. The error leaves out the arguments, because a
/// test that searches it for a word must find only what the command has printed.
pub fn check_output(program: &OsStr, output: io::Result<Output>) -> anyhow::Result<Output> {
    let program = program.display();
    let output = output.with_context(|| format!("failed to start {program}"))?;
    ensure!(
        output.status.success(),
        "{program} failed ({}): {}",
        output.status,
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).trim()
    );
    Ok(output)
}
