//! What an upgrade and a NodeOp both do with the rollback watchdog. To arm it, they copy this
//! binary to the node, run a trial from that copy, and write the hook last.

use std::ffi::OsStr;
use std::time::Duration;

use kairos_host::commands::Commands;
use kairos_host::root::HostRoot;

use crate::host::watchdog::notes::Gateway;
use crate::host::watchdog::plan::{Plan, Probe};
use crate::steps::container::Container;

/// The time between two attempts, which is also the time between two reports of the watchdog.
const INTERVAL: Duration = Duration::from_secs(10);
const TRIAL_ATTEMPTS: u32 = 3;
/// Together two minutes. The minimum of `verifyTimeoutSeconds` is longer.
const GATEWAY_ATTEMPTS: u32 = 12;

/// Why the trial of a watchdog has failed.
#[derive(Debug)]
pub(super) enum TrialError {
    /// The copy of the binary has not run to its end.
    Unusable(anyhow::Error),
    /// It has not seen that the node has joined, and would undo any change.
    NodeUnreadable,
}

/// The trial of the binary at `binary` on the node.
pub(super) struct Trial<'a> {
    pub(super) container: &'a Container<'a>,
    /// The commands that the watchdog is going to have.
    pub(super) commands: &'a Commands,
    pub(super) host: &'a HostRoot,
    pub(super) binary: &'a str,
    pub(super) node: &'a str,
}

impl Trial<'_> {
    /// Starts the copy as its unit will, through a shell, and behind the command `wrapper` if that
    /// is not empty. Only its output proves that it works, because a shell runs an empty file with
    /// success.
    pub(super) fn run(&self, wrapper: &[&str]) -> Result<Probe, TrialError> {
        let [binary, root] = [self.binary, "/"].map(|path| self.host.join(path));
        let [binary, root] = [&binary, &root].map(|path| path.to_string_lossy());
        let shell = ["sh", "-c", r#"exec "$0" "$@""#, &binary];
        let check = [
            "watchdog",
            "check",
            "--host-root",
            &root,
            "--node",
            self.node,
        ];
        let words = [wrapper, &shell, &check].concat();
        let arguments: Vec<&dyn AsRef<OsStr>> = words[1..].iter().map(|word| word as _).collect();
        let attempt = || {
            let probe = self
                .commands
                .output(words[0], &arguments)
                .and_then(|output| {
                    serde_json::from_str::<Option<Probe>>(&output)
                        .map_err(|_| anyhow::anyhow!("{} has printed no result", self.binary))
                });
            probe
                .map_err(TrialError::Unusable)?
                .ok_or(TrialError::NodeUnreadable)
        };
        for _ in 1..TRIAL_ATTEMPTS {
            if let Ok(probe) = attempt() {
                return Ok(probe);
            }
            self.container.kernel.sleep(INTERVAL);
        }
        attempt()
    }
}

/// What the watchdog says about the gateway of its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GatewayCheck {
    /// A gateway answers, or no watchdog needs one.
    Passed,
    Lost,
    /// The report cannot be read, so it may say that the gateway is lost.
    Unreadable,
    /// The watchdog has not reported, so it does not run.
    Unknown,
}

/// Waits up to two minutes until the watchdog reports a gateway, if its plan needs one.
pub(super) fn wait_for_gateway(container: &Container<'_>, host: &HostRoot) -> GatewayCheck {
    let mut check = GatewayCheck::Unknown;
    for _ in 0..GATEWAY_ATTEMPTS {
        check = match Gateway::reported(host) {
            _ if !Plan::needs_gateway(host) => return GatewayCheck::Passed,
            Ok(Some(Gateway::Reachable)) => return GatewayCheck::Passed,
            Ok(Some(Gateway::Lost)) => GatewayCheck::Lost,
            Ok(None) => GatewayCheck::Unknown,
            Err(_) => GatewayCheck::Unreadable,
        };
        container.kernel.sleep(INTERVAL);
    }
    check
}
