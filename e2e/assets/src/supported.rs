//! Checks whether this machine can run real nodes, and says why it cannot.

use std::fs;
use std::process::{Command, Stdio};

use crate::apt::apt_install;
use crate::control_groups;
use crate::host::{installed_binary, is_root, temporary_directory};
use crate::progress::progress;

/// The reason why this machine cannot run real nodes, with a remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    /// The user is not root.
    #[error("real nodes need root: run as root, or use simulated nodes")]
    NotRoot,
    /// A binary is not installed.
    #[error("real nodes need the binary {binary}: install Debian's package {package}")]
    MissingBinary {
        /// Name of the binary.
        binary: &'static str,
        /// Package that has it.
        package: &'static str,
    },
    /// The user is root, but in a container that cannot create namespaces, mounts or an overlay.
    #[error(
        "real nodes need namespaces of their own with an overlay file system, \
         and this machine denied them: {0}"
    )]
    Namespaces(String),
    /// There is no cgroup hierarchy, or it is read-only.
    #[error("real nodes need a writable control group hierarchy below /sys/fs/cgroup")]
    ControlGroups,
}

/// The binaries that nodes need, and the Debian packages that contain them.
const BINARIES: [(&str, &str); 6] = [
    ("ip", "iproute2"),
    ("mmdebstrap", "mmdebstrap"),
    ("mount", "mount"),
    ("nsenter", "util-linux"),
    ("setpriv", "util-linux"),
    ("unshare", "util-linux"),
];

/// The steps that each node takes at its start, tried once on the file system of the nodes.
const DRY_RUN: &str = "set -e; cd \"$1\"; mkdir lower upper work root
mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work node root
mkdir root/old-root; cd root; pivot_root . old-root";

/// Installs the Debian packages that real nodes need, and checks whether real nodes can run on this
/// machine.
pub fn real_nodes_possible() -> anyhow::Result<()> {
    if let Err(reason @ Reason::NotRoot) = supported() {
        return Err(reason.into());
    }
    apt_install(&BINARIES.map(|(_, package)| package))?;
    supported()?;
    raise_inotify_limit();
    Ok(())
}

/// Raises the kernel's limit until the next reboot. Otherwise kubelets would exit at startup,
/// because a node uses about ten instances and the usual per-user limit is 128.
fn raise_inotify_limit() {
    const FILE: &str = "/proc/sys/fs/inotify/max_user_instances";
    const NEEDED: u32 = 512;
    let limit = fs::read_to_string(FILE)
        .ok()
        .and_then(|text| text.trim().parse::<u32>().ok());
    if limit.is_some_and(|limit| limit < NEEDED) && fs::write(FILE, NEEDED.to_string()).is_ok() {
        progress(format!("raised {FILE} to {NEEDED}"));
    }
}

/// Checks whether real nodes can run on this machine. Takes some milliseconds and leaves nothing
/// behind.
pub fn supported() -> Result<(), Reason> {
    if !is_root() {
        return Err(Reason::NotRoot);
    }
    for (binary, package) in BINARIES {
        if installed_binary(binary).is_none() {
            return Err(Reason::MissingBinary { binary, package });
        }
    }
    let groups = control_groups::hierarchies();
    if groups.is_empty()
        || groups
            .iter()
            .any(|group| rustix::fs::access(group, rustix::fs::Access::WRITE_OK).is_err())
    {
        return Err(Reason::ControlGroups);
    }
    dry_run().map_err(Reason::Namespaces)
}

fn dry_run() -> Result<(), String> {
    let directory =
        tempfile::tempdir_in(temporary_directory()).map_err(|error| error.to_string())?;
    let output = Command::new("unshare")
        .args([
            "--mount",
            "--pid",
            "--fork",
            "--uts",
            "--ipc",
            "--net",
            "--kill-child",
            "--propagation",
            "private",
        ])
        .args(["sh", "-c", DRY_RUN, "dry-run"])
        .arg(directory.path())
        .stdin(Stdio::null())
        .output()
        .map_err(|error| error.to_string())?;
    if output.status.success() {
        return Ok(());
    }
    Err(String::from_utf8_lossy(&output.stderr).trim().to_owned())
}
