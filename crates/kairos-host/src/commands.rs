//! Finds and runs external commands with an explicit environment and log.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, BufReader, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Output, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{Pid, Signal, kill_process};

use crate::output::{ToolOutput, read_line};
use crate::timeout::within;

/// The environment in which commands run. By default they have no timeout, because the Pod that
/// runs them has a deadline.
#[derive(Clone, Debug)]
pub struct Commands {
    variables: BTreeMap<OsString, OsString>,
    log: Arc<File>,
    timeout: Option<Duration>,
    input: Option<Arc<File>>,
}

impl Commands {
    /// Commands get exactly these environment variables, and write their output to `log`.
    pub fn new(variables: impl IntoIterator<Item = (OsString, OsString)>, log: File) -> Self {
        let commands = Self {
            variables: variables.into_iter().collect(),
            log: Arc::new(log),
            timeout: None,
            input: None,
        };
        // The output of some commands is parsed, so it must not be translated.
        commands.with_variable("LC_ALL", "C")
    }

    /// Commands get the environment of this process, and write their output to its standard error.
    ///
    /// # Errors
    ///
    /// Fails if the process cannot open another file.
    pub fn inherit() -> anyhow::Result<Self> {
        let log = io::stderr().as_fd().try_clone_to_owned();
        let log = log.context("failed to open the log")?;
        Ok(Self::new(std::env::vars_os(), log.into()))
    }

    /// Returns a copy in which this variable is set.
    #[must_use]
    pub fn with_variable(&self, name: &str, value: impl AsRef<OsStr>) -> Self {
        let mut commands = self.clone();
        commands
            .variables
            .insert(name.into(), value.as_ref().into());
        commands
    }

    /// Returns a copy that kills a command after this time, and lets it fail. That applies to every
    /// method except [`Self::status`] and [`Self::follow`], which are for long commands in a Pod.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            timeout: Some(timeout),
            ..self.clone()
        }
    }

    /// Returns a copy for one command that reads `input`, which reaches neither a disk nor argv.
    ///
    /// # Errors
    ///
    /// Fails if the process cannot open another file, or has no memory left.
    pub fn with_input(&self, input: &[u8]) -> anyhow::Result<Self> {
        let file = File::from(memfd_create("input", MemfdFlags::CLOEXEC)?);
        file.write_all_at(input, 0)?;
        Ok(Self {
            input: Some(Arc::new(file)),
            ..self.clone()
        })
    }

    /// Returns the value of an environment variable, unless it is unset or not UTF-8.
    pub fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(OsStr::new(name))?.to_str()
    }

    /// Writes a line to the log, in order with the output of commands.
    pub fn log(&self, line: &str) {
        // A failed log write must not interrupt an operation on the host.
        drop(writeln!(&*self.log, "{line}"));
    }

    /// Searches `PATH` for an executable file.
    pub fn find(&self, binary: &str) -> Option<PathBuf> {
        std::env::split_paths(self.variables.get(OsStr::new("PATH"))?)
            .map(|directory| directory.join(binary))
            .find(|path| {
                let metadata = path.metadata();
                metadata.is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
            })
    }

    /// Runs a command, and returns its exit status.
    ///
    /// # Errors
    ///
    /// Fails only if the command is missing, or cannot be started.
    pub fn status(&self, binary: &str, args: &[&dyn AsRef<OsStr>]) -> anyhow::Result<ExitStatus> {
        let mut command = self.command(binary, args)?;
        let status = command.stdout(self.log.try_clone()?).status();
        status.with_context(|| format!("failed to run {binary}"))
    }

    /// Like [`Self::status`], and passes each line of the command's output to `inspect`.
    ///
    /// # Errors
    ///
    /// Fails if the command is missing or cannot be started, or if its output cannot be read.
    pub fn follow(
        &self,
        binary: &str,
        args: &[&dyn AsRef<OsStr>],
        mut inspect: impl FnMut(&str),
    ) -> anyhow::Result<ExitStatus> {
        let failed = || format!("failed to run {binary}");
        let (pipe, writer) = io::pipe().with_context(failed)?;
        let mut child = self
            .command(binary, args)?
            .stdout(writer.try_clone()?)
            .stderr(writer)
            .spawn()
            .with_context(failed)?;
        let mut output = BufReader::new(ToolOutput {
            pipe,
            tool: &mut child,
        });
        while let Some(line) = read_line(&mut output).with_context(failed)? {
            self.log(&line);
            inspect(&line);
        }
        child.wait().with_context(failed)
    }

    /// Runs a command that must succeed. The error quotes its first line, which is where commands
    /// such as `mount` give the cause.
    ///
    /// # Errors
    ///
    /// Fails if the command is missing, cannot be started, times out, or exits with an error.
    pub fn run(&self, binary: &str, args: &[&dyn AsRef<OsStr>]) -> anyhow::Result<()> {
        let (status, output) = self.collect(binary, args)?;
        let mut lines = output.stderr.lines().chain(output.stdout.lines());
        lines.clone().for_each(|line| self.log(line));
        let cause = lines
            .next()
            .map_or_default(|line| format!(": {:.200}", line.trim_end_matches('.')));
        ensure!(status.success(), "{binary} failed with {status}{cause}");
        Ok(())
    }

    /// Runs a command that must succeed, and returns its standard output.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`Self::run`].
    pub fn output(&self, binary: &str, args: &[&dyn AsRef<OsStr>]) -> anyhow::Result<String> {
        let (status, output) = self.collect(binary, args)?;
        output.stderr.lines().for_each(|line| self.log(line));
        ensure!(status.success(), "{binary} failed with {status}");
        Ok(output.stdout)
    }

    /// Runs a command that may fail or be missing. Returns its output, and logs nothing.
    pub fn probe(&self, binary: &str, args: &[&dyn AsRef<OsStr>]) -> Probe {
        self.collect(binary, args)
            .map_or_default(|(_, output)| output)
    }

    /// Runs a command until it ends or times out.
    fn collect(
        &self,
        binary: &str,
        args: &[&dyn AsRef<OsStr>],
    ) -> anyhow::Result<(ExitStatus, Probe)> {
        let failed = || format!("failed to run {binary}");
        let child = self
            .command(binary, args)?
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .with_context(failed)?;
        let process = Pid::from_child(&child);
        let ended = match self.timeout {
            None => child.wait_with_output(),
            Some(timeout) => within(timeout, || child.wait_with_output()).inspect_err(|_| {
                // The abandoned thread reaps the process, if it ever ends.
                kill_process(process, Signal::KILL).ok();
            }),
        };
        let Output {
            status,
            stdout,
            stderr,
        } = ended.with_context(failed)?;
        let [stdout, stderr] =
            [stdout, stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        Ok((status, Probe { stdout, stderr }))
    }

    fn command(&self, binary: &str, args: &[&dyn AsRef<OsStr>]) -> anyhow::Result<Command> {
        let path = self.find(binary);
        let input = match &self.input {
            Some(file) => file.try_clone()?.into(),
            None => Stdio::null(),
        };
        let mut command = Command::new(path.with_context(|| format!("{binary} is not installed"))?);
        command
            .args(args.iter().map(AsRef::as_ref))
            .env_clear()
            .envs(&self.variables)
            .stdin(input)
            .stderr(self.log.try_clone()?);
        Ok(command)
    }
}

/// The output of a command that may have failed. Empty if it could not be started.
#[derive(Clone, Debug, Default)]
pub struct Probe {
    /// Its standard output.
    pub stdout: String,
    /// Its standard error.
    pub stderr: String,
}

impl Probe {
    /// Returns `true` if the command has printed this flag or key.
    pub fn mentions(&self, name: &str) -> bool {
        self.stdout.contains(name) || self.stderr.contains(name)
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsRawFd as _;

    use super::*;

    #[test]
    fn hanging_command_is_killed() {
        let commands = Commands::new(std::env::vars_os(), tempfile::tempfile().unwrap());
        let (mut pipe, writer) = io::pipe().unwrap();
        // The pipe ends only when the command, which opens it too, has gone.
        let path = format!("/proc/{}/fd/{}", std::process::id(), writer.as_raw_fd());
        let script = format!("exec sleep 100000 3> {path}");
        let error = commands
            .with_timeout(Duration::from_millis(500))
            .run("sh", &[&"-c", &script])
            .unwrap_err();
        assert!(format!("{error:#}").contains("has not ended"), "{error:#}");
        drop(writer);
        io::copy(&mut pipe, &mut io::sink()).unwrap();
    }
}
