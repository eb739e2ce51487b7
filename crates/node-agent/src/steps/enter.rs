//! Runs a host command in the namespaces of the host's PID 1, like `nsenter -t 1 -m -u -i -n`. This
//! is a separate subcommand because only a single-threaded process may enter a mount namespace.

use std::ffi::OsString;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Context as _;
use rustix::fs::{CWD, Mode, OFlags, openat};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// Host namespaces that hostPID does not share with the Pod. [`run`] opens all of them before it
/// enters the first, because `/proc` changes with the mount namespace.
const NAMESPACES: [(&str, LinkNameSpaceType); 4] = [
    ("ipc", LinkNameSpaceType::InterProcessCommunication),
    ("uts", LinkNameSpaceType::HostNameAndNISDomainName),
    ("net", LinkNameSpaceType::Network),
    ("mnt", LinkNameSpaceType::Mount),
];

/// Arguments of the `enter` step.
#[derive(Clone, Debug, clap::Args)]
pub struct EnterArgs {
    /// Mount point of a proc file system that shows the host's processes.
    #[arg(long, default_value = "/proc")]
    pub proc: PathBuf,

    /// The host command and its arguments.
    #[arg(last = true, required = true)]
    pub command: Vec<OsString>,
}

/// Replaces this process with the command. Returns only on failure.
pub(crate) fn run(args: &EnterArgs) -> anyhow::Result<()> {
    let opened: Vec<(&str, LinkNameSpaceType, OwnedFd)> = NAMESPACES
        .into_iter()
        .map(|(name, kind)| {
            let path = args.proc.join("1/ns").join(name);
            let flags = OFlags::RDONLY | OFlags::CLOEXEC;
            let namespace = openat(CWD, &path, flags, Mode::empty())
                .with_context(|| format!("failed to open the namespace {}", path.display()))?;
            Ok((name, kind, namespace))
        })
        .collect::<anyhow::Result<_>>()?;
    for (name, kind, namespace) in &opened {
        move_into_link_name_space(namespace.as_fd(), Some(*kind))
            .with_context(|| format!("failed to enter the host's {name} namespace"))?;
    }
    let (binary, arguments) = args
        .command
        .split_first()
        .context("there is no command to run")?;
    let error = Command::new(binary)
        .args(arguments)
        // This container's environment variables do not apply to the host.
        .env_clear()
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .current_dir("/")
        .exec();
    Err(error).with_context(|| format!("failed to run the host's {}", binary.display()))
}
