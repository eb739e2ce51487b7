//! Starts the processes of a test run, and cleans them up however the run ends.
//!
//! The kernel kills a process when the thread that spawned it exits, so each process gets a
//! dedicated thread. The `run.sh` script cleans up the rest after this process exits.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::thread;

use anyhow::{Context, ensure};
pub use rustix::process::Signal;
use rustix::process::{Pid, kill_process, kill_process_group};
use tokio::sync::watch;

const SCRIPT: &str = include_str!("supervisor/run.sh");

/// Environment variable set on every process of a run. Its value is the run directory.
pub const RUN_VARIABLE: &str = "KAIROS_E2E_RUN";

/// A process to start. It runs in the run directory, in its own process group and without stdin,
/// and stops with the run.
#[derive(Debug, Clone)]
pub struct Process {
    /// Short name for messages.
    pub name: String,
    /// Command and arguments. A command without a slash is looked up in `PATH`.
    pub argv: Vec<String>,
    /// Environment variables in addition to the inherited ones.
    pub env: BTreeMap<String, String>,
    /// File to which standard output and error are appended.
    pub log: PathBuf,
    /// Name of the network namespace in `/run/netns` to start in.
    pub network_namespace: Option<String>,
}

impl Process {
    /// Describes a process that runs `argv` and writes to `log`.
    pub fn new(
        name: impl Into<String>,
        argv: impl IntoIterator<Item = impl Into<String>>,
        log: impl Into<PathBuf>,
    ) -> Self {
        Self {
            name: name.into(),
            argv: argv.into_iter().map(Into::into).collect(),
            env: BTreeMap::new(),
            log: log.into(),
            network_namespace: None,
        }
    }

    /// Sets one environment variable.
    #[must_use]
    pub fn env(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.env.insert(name.into(), value.into());
        self
    }

    /// Starts the process in the network namespace `/run/netns/NAME`.
    #[must_use]
    pub fn network_namespace(mut self, name: impl Into<String>) -> Self {
        self.network_namespace = Some(name.into());
        self
    }

    fn command(&self, run: &Path) -> anyhow::Result<Command> {
        let log = File::options().create(true).append(true).open(&self.log)?;
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL"]);
        if let Some(namespace) = &self.network_namespace {
            command.args(["nsenter", &format!("--net=/run/netns/{namespace}")]);
        }
        command
            .args(&self.argv)
            // The host's proxy cannot reach the cluster's networks.
            .envs([("NO_PROXY", "*"), ("no_proxy", "*")])
            .envs(&self.env)
            .env(RUN_VARIABLE, run)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .current_dir(run)
            .process_group(0);
        Ok(command)
    }
}

/// A test run. Dropping it stops everything that it started.
pub struct Supervisor {
    directory: PathBuf,
    script: Child,
}

impl Supervisor {
    /// Starts a run, and cleans up after runs that were killed.
    pub fn start() -> anyhow::Result<Self> {
        let failed = "failed to make the directory of a test run";
        let user = rustix::process::getuid().as_raw();
        let root = assets::temporary_directory().join(format!("kairos-operator-e2e-{user}"));
        let mut script = Command::new("sh")
            .args(["-c", SCRIPT, "run.sh"])
            .arg(root)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // Ctrl-C in a terminal must not reach the script, which exits when its stdin closes.
            .process_group(0)
            .spawn()
            .context(failed)?;
        let mut directory = String::new();
        let stdout = script.stdout.take().context(failed)?;
        BufReader::new(stdout)
            .read_line(&mut directory)
            .context(failed)?;
        ensure!(!directory.is_empty(), "{failed}, see above");
        Ok(Self {
            directory: directory.trim().into(),
            script,
        })
    }

    /// Returns the run directory, which is removed when the run ends.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns a short name that is unique among test runs on this machine. Network namespaces and
    /// cgroups whose names start with it and a hyphen are removed when the run ends.
    pub fn run_name(&self) -> String {
        format!("kairos-{}", self.script.id())
    }

    /// Starts a process. If the command does not exist, the process exits with 127 and its log says
    /// why.
    pub fn spawn(&self, process: &Process) -> anyhow::Result<ProcessHandle> {
        let failed = || format!("failed to start {}", process.name);
        let mut command = process.command(&self.directory).with_context(failed)?;
        let (starts, started) = mpsc::channel();
        let (exit_sender, exit_status) = watch::channel(None);
        thread::spawn(move || match command.spawn() {
            Ok(mut child) => {
                starts.send(Ok(child.id())).ok();
                exit_sender.send_replace(child.wait().ok());
            }
            Err(error) => {
                starts.send(Err(error)).ok();
            }
        });
        let pid = started.recv().with_context(failed)?.with_context(failed)?;
        Ok(ProcessHandle {
            pid: Pid::from_raw(pid.cast_signed()).with_context(failed)?,
            name: process.name.clone(),
            log: process.log.clone(),
            exit_status,
        })
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        // This also closes the stdin of the script.
        if let Err(error) = self.script.wait() {
            eprintln!("e2e: failed to wait for the end of the run: {error}");
        }
    }
}

/// A process of a run. It stops with the run, not when this handle is dropped.
#[derive(Clone)]
pub struct ProcessHandle {
    pid: Pid,
    name: String,
    log: PathBuf,
    exit_status: watch::Receiver<Option<ExitStatus>>,
}

impl ProcessHandle {
    /// Returns the process ID, which is also the ID of the process group.
    pub fn pid(&self) -> i32 {
        self.pid.as_raw_nonzero().get()
    }

    /// Returns the name that the process was started with.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the file that receives the output of the process.
    pub fn log(&self) -> &Path {
        &self.log
    }

    /// Returns the last `count` lines of the output.
    pub fn log_tail(&self, count: usize) -> String {
        let bytes = std::fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(count)..].join("\n")
    }

    /// Returns the exit status, or `None` while the process is running.
    pub fn exit(&self) -> Option<ExitStatus> {
        *self.exit_status.borrow()
    }

    /// Waits for the process to exit.
    pub async fn wait(&self) -> anyhow::Result<()> {
        let mut exit_status = self.exit_status.clone();
        let waited = exit_status.wait_for(Option::is_some).await;
        waited
            .map(drop)
            .with_context(|| format!("failed to wait for the end of {}", self.name))
    }

    /// Sends a signal to the process, not to its group. Does nothing if the process has exited.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        self.send(|| kill_process(self.pid, signal))
    }

    /// Sends SIGKILL to the process and its group. Use [`Self::wait`] to wait for it to exit.
    pub fn kill(&self) -> anyhow::Result<()> {
        self.send(|| kill_process_group(self.pid, Signal::KILL))
    }

    fn send(&self, send: impl FnOnce() -> rustix::io::Result<()>) -> anyhow::Result<()> {
        // The PID of an exited process may have been reused.
        if self.exit().is_some() {
            return Ok(());
        }
        match send() {
            Err(rustix::io::Errno::SRCH) => Ok(()),
            other => other.with_context(|| format!("failed to send a signal to {}", self.name)),
        }
    }
}
