//! Arms the rollback watchdog, which falls back to the passive image unless the new system joins
//! its cluster and is verified. [`crate::steps::configuration`] starts the same watchdog for a NodeOp. See
//! docs/decisions/watchdog.md.
//!
//! The watchdog itself is a shell script, because it runs on a system that may be broken, is
//! installed atomically as one cloud config, and can be read at the console.

use std::fs;
use std::time::Duration;

use api_types::agent::{NodeRole, WatchdogBlocker};
use api_types::names::{ENV_NODE_NAME, ENV_VERIFY_TIMEOUT_SECONDS};
use kairos_host::commands::Commands;
use kairos_host::root::HostRoot;

use super::target::Target;
use crate::host::files::write_atomically;
use crate::host::hooks;
use crate::steps::container::Container;

/// The watchdog as it runs on the node.
pub const SCRIPT: &str = include_str!("../../at_boot/watchdog.sh");

/// The cloud config that starts the watchdog. Removing it stops the watchdog.
pub(crate) const CONFIG: &str = "oem/95_rollback_watchdog.yaml";
const HOOK: &str = "95_rollback_watchdog.yaml";
/// Where the script and its unit are while the watchdog runs.
const SCRIPT_FILE: &str = "/run/rollback-watchdog/watchdog.sh";
const UNIT: &str = "rollback-watchdog.service";
/// The directory for state that the watchdog and the upgrade share across reboots.
const STATE_DIRECTORY: &str = "usr/local/.kairos/rollback-watchdog";
/// Where the watchdog of a control-plane node reports whether the node has a network.
const NETWORK: &str = "run/rollback-watchdog/network";
/// The wait for the network is `NETWORK_ATTEMPTS` times `NETWORK_INTERVAL`, two minutes. The
/// minimum of `verifyTimeoutSeconds` is longer.
const NETWORK_ATTEMPTS: u32 = 12;
const NETWORK_INTERVAL: Duration = Duration::from_secs(10);
/// Time that the operator gets on top of the timeout of the verification, to start it and to record
/// its result on the Node.
const VERIFY_MARGIN_SECONDS: u32 = 120;
/// Maximum number of characters from a file of the node in a message.
const MAX_QUOTED_CHARACTERS: usize = 200;

/// Returns why the watchdog cannot be armed, as far as an unprivileged container can tell.
pub(super) fn blocker(target: &Target<'_>) -> anyhow::Result<Option<WatchdogBlocker>> {
    let has = |binary| target.commands.find(binary).is_some();
    Ok(if let Some(blocker) = blocker_of_grub_fallback(target)? {
        Some(blocker)
    } else if !target.node_root.exists("run/systemd/system") || !has("systemctl") {
        Some(WatchdogBlocker::NoSystemd)
    } else if !target.boot_loader().can_fall_back() {
        Some(WatchdogBlocker::OldKairos)
    } else if !has("curl") {
        Some(WatchdogBlocker::NoCurl)
    } else if !has("nsenter") {
        Some(WatchdogBlocker::NoNsenter)
    } else if !target.node_root.exists("oem") {
        Some(WatchdogBlocker::OemReadOnly)
    } else {
        None
    })
}

/// Returns why GRUB's fallback entry cannot help this node, not even if an administrator selects
/// it. The node reports this even if no watchdog was requested, because it determines the advice
/// after a reboot timeout.
pub(super) fn blocker_of_grub_fallback(
    target: &Target<'_>,
) -> anyhow::Result<Option<WatchdogBlocker>> {
    let changes_kubernetes = target.node.kubernetes_minor() != target.image.kubernetes_minor();
    if target.role()? == NodeRole::ControlPlane && changes_kubernetes {
        return Ok(Some(WatchdogBlocker::KubernetesChange));
    }
    Ok(target
        .boot
        .is_trusted()
        .then_some(WatchdogBlocker::TrustedBoot))
}

/// Returns a sentence that says why a node gets no watchdog.
pub(super) fn describe(blocker: WatchdogBlocker) -> String {
    format!(
        "The node has no automatic fallback: {}.",
        blocker.explanation()
    )
}

/// How long the watchdog waits, in seconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeouts {
    /// From the boot until the node has joined its cluster.
    join: u32,
    /// From then until the operator has verified the node.
    pub(super) verify: u32,
}

impl Timeouts {
    /// Returns the timeouts for this value of `fallbackAfterSeconds`. A low value must not cut a
    /// verification short that is still within its own timeout.
    pub(super) fn new(target: &Target<'_>, fallback_after_seconds: u32) -> Self {
        let verification = target
            .commands
            .variable(ENV_VERIFY_TIMEOUT_SECONDS)
            .and_then(|seconds| seconds.parse::<u32>().ok())
            .unwrap_or_default();
        Self {
            join: fallback_after_seconds,
            verify: fallback_after_seconds.max(verification.saturating_add(VERIFY_MARGIN_SECONDS)),
        }
    }
}

/// Installs the watchdog. Returns the blocker if it cannot be armed.
pub(super) fn arm(
    target: &Target<'_>,
    timeouts: Timeouts,
) -> anyhow::Result<Option<WatchdogBlocker>> {
    if let Some(blocker) = blocker(target)? {
        return Ok(Some(blocker));
    }
    let commands = target.commands;
    let node = &target.node_root;
    // The trial run proves that the new image's commands can detect whether the node has joined. It
    // prints the watchdog's arguments.
    let network = format!("--net={}", node.join("proc/1/ns/net").display());
    let name = target.container.variable(ENV_NODE_NAME)?;
    let trial = commands.output(
        "nsenter",
        &[
            &network,
            &"sh",
            &"-c",
            &SCRIPT,
            &"watchdog",
            &"check",
            &name,
        ],
    );
    let arguments = match trial {
        Ok(arguments) => arguments,
        Err(error) => {
            commands.log(&format!("the trial of the watchdog failed: {error:#}"));
            return Ok(Some(WatchdogBlocker::NodeUnreadable));
        }
    };
    let version = target.node.full_version();
    let version = version.unwrap_or_default();
    let notes = node.join(STATE_DIRECTORY);
    // Ignore errors, because this file is only used in a message.
    drop(
        fs::create_dir_all(&notes)
            .and_then(|()| fs::write(notes.join("previous-version"), format!("{version}\n"))),
    );
    let Timeouts { join, verify } = timeouts;
    let config = cloud_config(&format!("{join} {verify} {}", arguments.trim_end()));
    if let Err(error) = hooks::install(node, HOOK, &config) {
        commands.log(&format!("failed to write /{CONFIG}: {error}"));
        return Ok(Some(WatchdogBlocker::OemReadOnly));
    }
    Ok(None)
}

/// Installs the watchdog with these arguments, and also starts it in this boot. `commands` are
/// those of the node.
pub(crate) fn start(host: &HostRoot, commands: &Commands, arguments: &str) -> anyhow::Result<()> {
    let start = || {
        let script = host.join(SCRIPT_FILE);
        fs::create_dir_all(script.parent().unwrap_or(&script))?;
        write_atomically(&script, SCRIPT.as_bytes())?;
        fs::write(host.join("run/systemd/system").join(UNIT), unit(arguments))?;
        hooks::install(host, HOOK, &cloud_config(arguments))?;
        commands.run("systemctl", &[&"daemon-reload"])?;
        commands.run("systemctl", &[&"restart", &UNIT])
    };
    // Only a running watchdog removes its hook, which could otherwise act weeks later.
    start().inspect_err(|_| hooks::remove(host, HOOK))
}

/// Stops the watchdog of an earlier operation, if any, and removes its state files.
pub(super) fn disarm(target: &Target<'_>) {
    hooks::remove(&target.node_root, HOOK);
    drop(fs::remove_dir_all(target.node_root.join(STATE_DIRECTORY)));
}

/// Returns the systemd unit. It has no default dependencies, so that it also starts if a later
/// stage hangs. It still waits for the state partition, which systemd has to mount again: without
/// it, the script would find another system than that of the upgrade, and retire. At a shutdown,
/// the script gets SIGTERM while its files are still mounted.
fn unit(arguments: &str) -> String {
    format!(
        "[Unit]
Description=Undoes an upgrade or a change unless the node works with it
DefaultDependencies=no
IgnoreOnIsolate=yes
Conflicts=shutdown.target
Before=shutdown.target
After=oem.mount usr-local.mount run-initramfs-cos\\x2dstate.mount
[Service]
KillMode=mixed
Restart=on-failure
StandardOutput=journal+console
ExecStart=/bin/sh {SCRIPT_FILE} watch {arguments}
"
    )
}

/// Returns the cloud config that starts the watchdog. Its stage runs before systemd reads its
/// units, and before the stage in which other cloud configs usually write files.
fn cloud_config(arguments: &str) -> String {
    let [unit, script] =
        [&unit(arguments), SCRIPT].map(|text| text.trim_end().replace('\n', "\n            "));
    format!(
        "#cloud-config
name: Rollback watchdog
stages:
  initramfs.before:
    - name: Start the watchdog
      files:
        - path: /run/systemd/system/{UNIT}
          permissions: 0644
          content: |
            {unit}
        - path: {SCRIPT_FILE}
          permissions: 0600
          content: |
            {script}
      commands:
        - mkdir -p /run/systemd/system/sysinit.target.wants
        - ln -sf ../{UNIT} /run/systemd/system/sysinit.target.wants/
        - sh {SCRIPT_FILE} boot {arguments}
"
    )
}

/// Returns `false` if the watchdog still finds no network after two minutes. A control-plane node
/// talks to its own API server, so it looks healthy even without a network.
pub(crate) fn wait_for_network(container: &Container<'_>, host: &HostRoot) -> bool {
    let mut state = String::new();
    for _ in 0..NETWORK_ATTEMPTS {
        // These arguments mean a control-plane node that reached its gateway before the reboot.
        let is_checked = read(host, CONFIG).contains(" control-plane reached ");
        state = read(host, NETWORK);
        if !is_checked || state.trim() == "joined" {
            return true;
        }
        container.kernel.sleep(NETWORK_INTERVAL);
    }
    // The watchdog has not reported, so it does not run.
    state.trim().is_empty()
}

/// How far the new system has got, according to the watchdog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Milestone {
    Booted,
    Joined,
    Verified,
}

/// Returns `None` if the watchdog has not run, which it does only if the new system has booted.
pub(super) fn last_milestone(target: &Target<'_>) -> Option<Milestone> {
    let note = |name: &str| read(&target.node_root, &format!("{STATE_DIRECTORY}/{name}"));
    match note("verification").trim() {
        "done" => Some(Milestone::Verified),
        "pending" => Some(Milestone::Joined),
        _ if note("boots").is_empty() => None,
        _ => Some(Milestone::Booted),
    }
}

/// Returns the path on the node of the log that the watchdog saved before it fell back, if it did.
pub(super) fn saved_journal(target: &Target<'_>) -> Option<String> {
    let path = format!("/{STATE_DIRECTORY}/journal");
    target.node_root.exists(&path).then_some(path)
}

/// Returns the version to which the watchdog would fall back, if it is known.
pub(super) fn previous_version(target: &Target<'_>) -> Option<String> {
    let note = format!("{STATE_DIRECTORY}/previous-version");
    Some(printable(&read(&target.node_root, &note))).filter(|version| !version.is_empty())
}

/// Returns the contents of a watchdog file, or an empty string if the file is missing.
pub(crate) fn read(host: &HostRoot, path: &str) -> String {
    let content = fs::read(host.join(path)).unwrap_or_default();
    String::from_utf8_lossy(&content).into_owned()
}

pub(crate) fn printable(text: &str) -> String {
    text.chars()
        .filter(|character| matches!(character, ' '..='~'))
        .take(MAX_QUOTED_CHARACTERS)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// kairos-agent expands Go templates in the files of a cloud config.
    #[test]
    fn script_survives_cloud_config_templating() {
        assert!(!SCRIPT.contains('\r'), "see .gitattributes");
        assert!(!SCRIPT.contains("{{"));
    }
}
