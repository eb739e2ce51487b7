//! The mechanisms that reboot the host: sync, the host's own `reboot` command, and reboot(2). The
//! policy is in the `reboot` module.

use std::collections::BTreeSet;
use std::future::Future;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context as _;
use kairos_host::root::HostRoot;
use rustix::fs::{OFlags, fstat};
use rustix::system::{RebootCommand, reboot};
use tokio::process::Command;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::host::log::log;

/// Timeout of a sync. A sync can hang forever if the server of a network file system is gone.
const SYNC_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for one host command, which only has to forward the request.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// Commands that can reboot the host, in the order in which they are tried.
const COMMANDS: [&[&str]; 6] = [
    &["/sbin/reboot"],
    &["/usr/sbin/reboot"],
    &["/bin/reboot"],
    &["/usr/bin/reboot"],
    &["/bin/systemctl", "reboot"],
    &["/usr/bin/systemctl", "reboot"],
];

/// The result of a reboot request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// The host will reboot, or may do so because its command timed out or was killed.
    Accepted,
    /// The host will not reboot. Contains the cause.
    Rejected(String),
}

/// The steps that reboot a host. Tests replace them.
pub(crate) trait Power {
    /// Writes cached data to the disks. Gives up after a timeout.
    fn sync(&self) -> impl Future<Output = ()>;
    /// Runs the host's own `reboot`. Gives up after a timeout.
    fn request_reboot(&self) -> impl Future<Output = Request>;
    /// Returns `true` if the host is known to be shutting down.
    fn is_shutting_down(&self) -> impl Future<Output = bool>;
    /// Calls reboot(2). Returns only if that fails.
    fn force(&self) -> anyhow::Result<()>;
}

/// The host that this process runs on.
#[derive(Clone, Debug)]
pub(crate) struct HostPower {
    /// A proc file system that shows the host's processes: `/proc` in a Pod with hostPID.
    pub(crate) proc: PathBuf,
}

impl Power for HostPower {
    async fn sync(&self) {
        let (done, synced) = oneshot::channel();
        let started = std::thread::Builder::new()
            .name("sync".to_owned())
            .spawn(move || {
                rustix::fs::sync();
                // The receiver is gone if the sync took longer than its timeout.
                done.send(()).ok();
            });
        match started {
            Err(error) => log(&format!("failed to sync: {error}; rebooting anyway")),
            Ok(_) => {
                if timeout(SYNC_TIMEOUT, synced).await.is_err() {
                    log(&format!(
                        "the sync has not ended within {SYNC_TIMEOUT:?}; rebooting anyway"
                    ));
                }
            }
        }
    }

    async fn request_reboot(&self) -> Request {
        let commands = match reboot_commands(&self.proc.join("1/root")) {
            Ok(commands) => commands,
            Err(error) => {
                return Request::Rejected(format!("failed to find the host's reboot: {error:#}"));
            }
        };
        let mut request = Request::Rejected("the host has no reboot command".to_owned());
        for command in &commands {
            let shown = command.join(" ");
            let cause = match timeout(COMMAND_TIMEOUT, self.on_host(command).status()).await {
                Ok(Ok(status)) if status.success() => {
                    log(&format!("the host's {shown} has accepted the request"));
                    return Request::Accepted;
                }
                Ok(Ok(status)) if status.code().is_some() => format!("ended with {status}"),
                Ok(Err(error)) => format!("did not start: {error}"),
                // A shutdown in progress may kill or block the command.
                Ok(Ok(_)) | Err(_) => {
                    log(&format!("the host's {shown} was killed or timed out"));
                    request = Request::Accepted;
                    continue;
                }
            };
            let cause = format!("the host's {shown} {cause}");
            log(&cause);
            if request != Request::Accepted {
                request = Request::Rejected(cause);
            }
        }
        request
    }

    /// Only systemd reports a shutdown. Other init systems kill the remaining processes after a few
    /// seconds.
    async fn is_shutting_down(&self) -> bool {
        let mut command = self.on_host(&["systemctl", "is-system-running"]);
        let ended = timeout(COMMAND_TIMEOUT, command.output()).await;
        matches!(ended, Ok(Ok(ended)) if ended.stdout.trim_ascii() == b"stopping")
    }

    fn force(&self) -> anyhow::Result<()> {
        reboot(RebootCommand::Restart).context("reboot(2) failed")
    }
}

impl HostPower {
    /// Wraps a command so that it runs in the namespaces of PID 1.
    fn on_host(&self, command: &[&str]) -> Command {
        let mut enter = Command::new("/proc/self/exe");
        enter
            .arg("enter")
            .arg("--proc")
            .arg(&self.proc)
            .arg("--")
            .args(command)
            .stdin(Stdio::null())
            .kill_on_drop(true);
        enter
    }
}

/// Returns the reboot commands that exist on the host, deduplicated because `/sbin` is often a
/// symlink to `/usr/sbin`.
fn reboot_commands(root: &Path) -> anyhow::Result<Vec<&'static [&'static str]>> {
    let host = HostRoot::open(root)?;
    let mut known = BTreeSet::new();
    Ok(COMMANDS
        .into_iter()
        .filter(|command| {
            let opened = command
                .first()
                .map(|path| host.open_file(path, OFlags::PATH));
            let Some(Ok(file)) = opened else { return false };
            fstat(&file).is_ok_and(|stat| known.insert((stat.st_dev, stat.st_ino, command.len())))
        })
        .collect())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn symlinked_reboot_commands_are_deduplicated() {
        let root = tempfile::tempdir().unwrap();
        let path = |path: &str| root.path().join(path);
        assert_eq!(reboot_commands(root.path()).unwrap(), [] as [&[&str]; 0]);
        std::fs::create_dir_all(path("usr/bin")).unwrap();
        symlink("/usr/bin", path("bin")).unwrap();
        symlink("usr/bin", path("sbin")).unwrap();
        std::fs::write(path("usr/bin/systemctl"), "").unwrap();
        symlink("/bin/systemctl", path("usr/bin/reboot")).unwrap();
        let found = reboot_commands(root.path()).unwrap();
        assert_eq!(
            found,
            [&["/sbin/reboot"][..], &["/bin/systemctl", "reboot"]]
        );
    }
}
