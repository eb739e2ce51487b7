//! Finds and runs external commands with an explicit environment and log.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, BufReader, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::Arc;

use anyhow::{Context as _, ensure};

use crate::output::{ToolOutput, read_line};

/// The environment in which commands run. They have no timeout of their own, because the Pod that
/// runs them has a deadline.
#[derive(Clone, Debug)]
pub struct Commands {
    variables: BTreeMap<OsString, OsString>,
    log: Arc<File>,
}

impl Commands {
    /// Commands get exactly these environment variables, and write their output to `log`.
    pub fn new(variables: impl IntoIterator<Item = (OsString, OsString)>, log: File) -> Self {
        let commands = Self {
            variables: variables.into_iter().collect(),
            log: Arc::new(log),
        };
        // The output of some commands is parsed, so it must not be translated.
        commands.with_variable("LC_ALL", "C")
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

    /// Runs a command, and returns its exit status. Fails only if it cannot be started.
    pub fn status(&self, binary: &str, args: &[&dyn AsRef<OsStr>]) -> anyhow::Result<ExitStatus> {
        let mut command = self.command(binary, args)?;
        let status = command.stdout(self.log.try_clone()?).status();
        status.with_context(|| format!("failed to run {binary}"))
    }

    /// Like [`Self::status`], and passes each line of the command's output to `inspect`.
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
    pub fn run(&self, binary: &str, args: &[&dyn AsRef<OsStr>]) -> anyhow::Result<()> {
        let mut cause = None;
        let status = self.follow(binary, args, |line| {
            cause.get_or_insert_with(|| format!(": {:.200}", line.trim_end_matches('.')));
        })?;
        let cause = cause.unwrap_or_default();
        ensure!(status.success(), "{binary} failed with {status}{cause}");
        Ok(())
    }

    /// Runs a command that must succeed, and returns its standard output.
    pub fn output(&self, binary: &str, args: &[&dyn AsRef<OsStr>]) -> anyhow::Result<String> {
        let output = self.command(binary, args)?.output();
        let output = output.with_context(|| format!("failed to run {binary}"))?;
        ensure!(
            output.status.success(),
            "{binary} failed with {}",
            output.status
        );
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Runs a command that may fail or be missing. Returns its output, and logs nothing.
    pub fn probe(&self, binary: &str, args: &[&dyn AsRef<OsStr>]) -> Probe {
        let command = self.command(binary, args).ok();
        let output = command.and_then(|mut command| command.stderr(Stdio::piped()).output().ok());
        output.map_or_else(Probe::default, |output| Probe {
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        })
    }

    fn command(&self, binary: &str, args: &[&dyn AsRef<OsStr>]) -> anyhow::Result<Command> {
        let path = self.find(binary);
        let mut command = Command::new(path.with_context(|| format!("{binary} is not installed"))?);
        command
            .args(args.iter().map(AsRef::as_ref))
            .env_clear()
            .envs(&self.variables)
            .stdin(Stdio::null())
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
