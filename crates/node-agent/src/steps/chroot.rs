//! Runs a host binary in this container, chrooted into the host's mounted root file system, so that
//! a command does not need an image with a shell.

use std::fs::OpenOptions;
use std::os::unix::fs::chroot;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Context as _;

/// Arguments of the `chroot` step.
#[derive(Clone, Debug, clap::Args)]
pub struct ChrootArgs {
    /// Directory at which the host's root file system is mounted.
    #[arg(long, env = "HOST_DIR", default_value = "/host")]
    pub host_root: PathBuf,

    /// File from which the kubelet reads the termination message. The command's output is written
    /// to it.
    #[arg(long, default_value = "/dev/termination-log")]
    pub termination_log: PathBuf,

    /// The host command and its arguments.
    #[arg(last = true, required = true)]
    pub command: Vec<String>,
}

/// Replaces this process with the command. Returns only on failure.
pub(crate) fn run(args: &ChrootArgs) -> anyhow::Result<()> {
    let log = &args.termination_log;
    let message = OpenOptions::new()
        .write(true)
        .open(log)
        .with_context(|| format!("failed to open the termination message {}", log.display()))?;
    let root = &args.host_root;
    chroot(root).with_context(|| format!("failed to change the root to {}", root.display()))?;
    let (binary, arguments) = args
        .command
        .split_first()
        .context("there is no command to run")?;
    let error = Command::new(binary)
        .args(arguments)
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .current_dir("/")
        .stdout(message)
        .exec();
    Err(error).with_context(|| format!("failed to run the host's {binary}"))
}
