//! The container in which a step runs.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::{self, ExitCode};
use std::thread;
use std::time::Duration;

use anyhow::Context as _;
use api_types::agent::StepResult;
use api_types::names::ENV_HOST_DIR;
use kairos_host::boot_loader::grub;
use kairos_host::commands::Commands;
use kairos_host::root::HostRoot;
use tokio::signal::unix::{SignalKind, signal};
use walkdir::WalkDir;
use walkdir::os::unix::MetadataExt as _;

use super::Failure;
use crate::host::commands;
use crate::host::files::{OEM, PERSISTENT, sync_file_system};

/// The file from which the kubelet reads the termination message.
const TERMINATION_LOG: &str = "/dev/termination-log";

/// Everything that a step reads or changes. Tests point it at temporary directories.
pub struct Container<'a> {
    /// The root file system of the container.
    pub root: PathBuf,
    /// The environment variables, the log and the commands of the container.
    pub commands: Commands,
    /// The system calls that tests replace.
    pub kernel: &'a dyn Kernel,
}

impl Container<'_> {
    /// Returns an environment variable that the nodeop-controller sets. There is no default,
    /// because it would hide a controller that no longer sets the variable.
    pub(crate) fn variable(&self, name: &str) -> anyhow::Result<&str> {
        let value = self.commands.variable(name);
        value.with_context(|| format!("the environment variable {name} is not set"))
    }

    /// Returns the directory at which the root of the node is mounted.
    pub(crate) fn host_directory(&self) -> anyhow::Result<&Path> {
        let directory = Path::new(self.variable(ENV_HOST_DIR)?);
        anyhow::ensure!(
            directory.join("etc").is_dir(),
            "the node's root file system is not mounted at {}",
            directory.display()
        );
        Ok(directory)
    }

    /// Changes the root of this process to that of the node. Returns it with the node's commands.
    pub(crate) fn enter_host(&self) -> anyhow::Result<(HostRoot, Commands)> {
        let root = self.kernel.change_root(self.host_directory()?);
        let root = root.context("failed to change the root to that of the node")?;
        let host = HostRoot::open(&root)?;
        let commands = commands::of_system(&self.commands, &host);
        Ok((host, commands))
    }

    /// Syncs the partitions of the node to which a step writes. The code for the EFI partition
    /// syncs each of its changes.
    pub(crate) fn sync(&self, host: &HostRoot) {
        for partition in [grub::STATE, PERSISTENT, OEM] {
            self.kernel.sync(&host.join(partition));
        }
    }
}

/// The size of a file system, in KiB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileSystemSize {
    /// All blocks.
    pub total: u64,
    /// The blocks that root can still write.
    pub free: u64,
    /// The blocks that other users can still write.
    pub available: u64,
}

/// System calls that tests must not make, or whose results they cannot set up with files.
pub trait Kernel {
    /// Returns the size of the file system at `path`.
    fn file_system_size(&self, path: &Path) -> Option<FileSystemSize>;

    /// Returns the KiB that `path` uses, without file systems that are mounted below it.
    fn disk_usage(&self, path: &Path) -> Option<u64>;

    /// Makes `directory` the root of this process, and returns its new path.
    ///
    /// # Errors
    ///
    /// Fails if the directory is missing, or if the process lacks `CAP_SYS_CHROOT`.
    fn change_root(&self, directory: &Path) -> io::Result<PathBuf>;

    /// Writes the cached data of the file system at `directory` to its disk.
    fn sync(&self, directory: &Path);

    /// Sleeps for `duration`.
    fn sleep(&self, duration: Duration);
}

/// The real [`Kernel`].
#[derive(Clone, Copy, Debug)]
pub struct Linux;

impl Kernel for Linux {
    fn file_system_size(&self, path: &Path) -> Option<FileSystemSize> {
        let statistics = rustix::fs::statvfs(path).ok()?;
        let kibibytes = |blocks: u64| blocks.saturating_mul(statistics.f_frsize) / 1024;
        Some(FileSystemSize {
            total: kibibytes(statistics.f_blocks),
            free: kibibytes(statistics.f_bfree),
            available: kibibytes(statistics.f_bavail),
        })
    }

    fn disk_usage(&self, path: &Path) -> Option<u64> {
        path.symlink_metadata().ok()?;
        // The copy of an image keeps hard links, so they count once.
        let mut linked = HashSet::new();
        let blocks: u64 = WalkDir::new(path)
            .same_file_system(true)
            .follow_root_links(false)
            .into_iter()
            .flatten()
            .filter_map(|entry| entry.metadata().ok())
            .filter(|file| {
                file.is_dir() || file.nlink() == 1 || linked.insert((file.dev(), file.ino()))
            })
            .map(|file| file.blocks())
            .sum();
        // st_blocks counts units of 512 bytes.
        Some(blocks / 2)
    }

    fn change_root(&self, directory: &Path) -> io::Result<PathBuf> {
        std::os::unix::fs::chroot(directory)?;
        std::env::set_current_dir("/")?;
        Ok(PathBuf::from("/"))
    }

    fn sync(&self, directory: &Path) {
        sync_file_system(directory);
    }

    fn sleep(&self, duration: Duration) {
        std::thread::sleep(duration);
    }
}

/// Runs a step in the real container, and writes its termination message. That of a successful
/// preflight skips the node, unless it is empty.
///
/// # Errors
///
/// Fails if the log or the file for the termination message cannot be written.
pub fn run(
    step: impl FnOnce(&Container<'_>) -> Result<StepResult, Failure>,
) -> anyhow::Result<ExitCode> {
    // Opened first, because a step hides the file when it mounts /dev or changes its root.
    let mut termination_log = File::create(TERMINATION_LOG)
        .with_context(|| format!("failed to open {TERMINATION_LOG}"))?;
    let container = Container {
        root: PathBuf::from("/"),
        commands: Commands::inherit()?,
        kernel: &Linux,
    };
    let (code, result) = match step(&container) {
        Ok(result) => (0, result),
        Err(Failure { code, result }) => (code, result),
    };
    let message = result.to_string();
    if !message.is_empty() {
        container.commands.log(&message);
        termination_log
            .write_all(message.as_bytes())
            .with_context(|| format!("failed to write {TERMINATION_LOG}"))?;
    }
    Ok(code.into())
}

/// Lets SIGTERM end this process, with the exit code that a shell reports for that. The first
/// process of a container otherwise ignores the signal, and a shutdown waits 90 seconds for it.
pub(crate) fn exit_at_sigterm() -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("failed to start the runtime")?;
    let mut terminate = runtime
        .block_on(async { signal(SignalKind::terminate()) })
        .context("failed to listen for SIGTERM")?;
    let wait = move || {
        runtime.block_on(terminate.recv());
        process::exit(143);
    };
    thread::Builder::new()
        .spawn(wait)
        .context("failed to start a thread")?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    /// Returns the fields of the last line that a command prints for a path.
    fn last_line(binary: &str, flags: &str, path: &Path) -> Vec<String> {
        let output = Command::new(binary).arg(flags).arg(path).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        text.lines()
            .last()
            .unwrap()
            .split_whitespace()
            .map(str::to_owned)
            .collect()
    }

    #[test]
    fn sizes_agree_with_du_and_df() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        std::fs::create_dir(path("bin")).unwrap();
        std::fs::write(path("bin/busybox"), vec![1; 300_000]).unwrap();
        std::fs::hard_link(path("bin/busybox"), path("bin/sh")).unwrap();
        std::os::unix::fs::symlink("/usr", path("link")).unwrap();
        File::create(path("sparse"))
            .unwrap()
            .set_len(1 << 30)
            .unwrap();
        File::open(path("bin/busybox")).unwrap().sync_all().unwrap();
        for path in [directory.path(), &path("link")] {
            let usage = Linux.disk_usage(path).unwrap();
            // du rounds up.
            let du_usage: u64 = last_line("du", "-xsk", path)[0].parse().unwrap();
            assert!(
                (usage..=usage + 1).contains(&du_usage),
                "{usage} and {du_usage}"
            );
        }
        assert_eq!(Linux.disk_usage(&path("missing")), None);
        let size = Linux.file_system_size(directory.path()).unwrap();
        assert_eq!(
            size.total.to_string(),
            last_line("df", "-Pk", directory.path())[1]
        );
    }
}
