//! Runs and shows the commands of the demo.

use std::env;
use std::ffi::{OsStr, OsString};
use std::io::{IsTerminal as _, stdout};
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Instant;

use anyhow::{Context as _, ensure};
use e2e::assets::{self, Visibility};
use e2e::cluster::Cluster;
use e2e::command::RunAsync as _;
use e2e::{chart, operator};
use k8s_openapi::jiff::Timestamp;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

use crate::recording::{self, Scene};

/// Introduces a part of the demo.
pub(crate) fn heading(title: &str, introduction: &str) {
    assets::set_progress(Visibility::Hidden);
    println!("\n== {title} ==\n{introduction}");
}

pub(crate) fn directory_of(binary: &Path) -> PathBuf {
    binary.parent().unwrap_or(binary).to_owned()
}

/// Runs commands as users type them.
pub(crate) struct Shell {
    started_at: Instant,
    /// The working directory of the commands.
    pub(crate) directory: PathBuf,
    kubeconfig: PathBuf,
    /// The directories that come before those of the machine in `PATH`.
    pub(crate) tools: OsString,
}

impl Shell {
    /// Searches these directories, the workspace's binaries and the host's for commands.
    pub(crate) fn new(
        started_at: Instant,
        cluster: &Cluster,
        mut directories: Vec<PathBuf>,
    ) -> anyhow::Result<Self> {
        directories.push(directory_of(&operator::binary("demo")?));
        Ok(Self {
            started_at,
            directory: chart::root(),
            kubeconfig: cluster.kubeconfig(),
            tools: env::join_paths(directories).context("a directory in PATH has a colon")?,
        })
    }

    /// Runs a command without showing it. If it fails, the error has its messages.
    pub(crate) async fn run_quietly(&self, command: &str) -> anyhow::Result<()> {
        let result = self.command(command).run().await;
        result.map(drop).with_context(|| command.to_owned())
    }

    /// Shows a command and its output. Fails if the command fails.
    pub(crate) async fn run(&self, command: &str) -> anyhow::Result<()> {
        let has_succeeded = self.show(command).await?;
        ensure!(has_succeeded, "{command} failed");
        Ok(())
    }

    /// Shows a command and its output, and returns `true` if the command has succeeded.
    pub(crate) async fn show(&self, command: &str) -> anyhow::Result<bool> {
        self.prompt(command);
        let child = if stdout().is_terminal() {
            self.command(command).spawn()
        } else {
            // Both streams share the pipe, or errors would overtake the lines that are filtered.
            self.command(&format!("exec 2>&1; {command}"))
                .stdout(Stdio::piped())
                .spawn()
        };
        let mut child = child.context("failed to start sh")?;
        if let Some(output) = child.stdout.take() {
            let mut lines = BufReader::new(output).lines();
            while let Some(line) = lines.next_line().await? {
                if !is_routine_progress(&line) {
                    println!("{line}");
                }
            }
        }
        Ok(child.wait().await?.success())
    }

    /// Like [`show`](Self::show), in a terminal that is recorded.
    pub(crate) async fn record(&self, command: &str, scene: &mut Scene) -> anyhow::Result<bool> {
        self.prompt(command);
        let mut child = self
            .command(&recording::in_terminal(command))
            // At the end of its input, `script` would type Ctrl-D.
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("failed to start sh")?;
        let output = child.stdout.take().context("sh has no output")?;
        scene.record(command, output).await?;
        Ok(child.wait().await?.success())
    }

    fn prompt(&self, command: &str) {
        let elapsed = self.started_at.elapsed().as_secs_f64();
        println!("\n{elapsed:>6.1} s  $ {command}");
    }

    /// Runs a command without showing it, and returns what it has printed.
    pub(crate) async fn output(&self, command: &str) -> anyhow::Result<Output> {
        self.command(command)
            .output()
            .await
            .context("failed to start sh")
    }

    fn command(&self, line: &str) -> Command {
        // The demo without root does not download kubectl, so call the plugin directly.
        let line = line.replace("kubectl kairos", "kubectl-kairos");
        let path = [self.tools.clone(), env::var_os("PATH").unwrap_or_default()];
        let mut command = Command::new("sh");
        command
            .args(["-c", &line])
            .current_dir(&self.directory)
            .env("KUBECONFIG", &self.kubeconfig)
            .env("PATH", path.join(OsStr::new(":")))
            .stdin(Stdio::null())
            .kill_on_drop(true);
        command
    }
}

/// Returns `true` for the lines of the plugin's log that a viewer does not need. Without a
/// terminal, the plugin logs every step of every node, and then prints a summary.
fn is_routine_progress(line: &str) -> bool {
    const MILESTONES: [&str; 3] = [": Completed:", ": Rolling back", ": warning:"];
    line.split_once(' ').is_some_and(|(time, change)| {
        time.parse::<Timestamp>().is_ok() && !MILESTONES.iter().any(|word| change.contains(word))
    })
}

#[test]
fn only_routine_steps_are_hidden() {
    assert!(is_routine_progress("2026-12-29T06:06:11Z a: Draining"));
    for line in [
        "2026-12-29T06:06:29Z a: Completed: Upgraded v4.1.2",
        "1 node Failed",
    ] {
        assert!(!is_routine_progress(line), "{line}");
    }
}
