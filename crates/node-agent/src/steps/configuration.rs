//! Lets a NodeOp's change of the node's configuration undo itself, unless a Pod confirms it after
//! the reboot. docs/decisions/watchdog.md has the rules.
//!
//! `check` runs before the drain. `arm` runs before the command: it saves the configuration, and
//! starts the rollback watchdog. `confirm` runs after the reboot, and waits for the watchdog's
//! verdict. `cancel` runs instead if the NodeOp does not get that far. `host::configuration`
//! explains the marker, by which a change is never both confirmed and undone.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt as _;
use std::time::Duration;

use anyhow::Context as _;
use api_types::agent::{
    AGENT_PATH, CONFIGURATION_DIRECTORY as DIRECTORY, MARKER_DIRECTORY, StepResult, UpgradeCode,
};
use api_types::names::ENV_NODE_NAME;
use kairos_host::commands::Commands;
use kairos_host::release::Release;
use kairos_host::root::HostRoot;

use crate::host::cloud_config::hooks;
use crate::host::cloud_config::late_stages::{self, LATE_STAGES};
use crate::host::commands::SYSTEM_PATH;
use crate::host::files::{OEM, remove_file, write_atomically, write_executable};
use crate::host::watchdog::HOOK;
use crate::host::watchdog::configuration::{self, Marker, REJECTED, SAVED};
use crate::host::watchdog::notes::{Note, Notes, Verification};
use crate::host::watchdog::plan::{
    Change, PERSISTENT_BINARY, Plan, Probe, RUNNING_PLAN, RUNTIME_DIRECTORY, Timeouts, UNIT,
    UNIT_DIRECTORY,
};
use crate::steps::Failure;
use crate::steps::container::{Container, exit_at_sigterm};
use crate::steps::watchdog::{GatewayCheck, Trial, TrialError, wait_for_gateway};

/// The commands of the watchdog that a minimal system may lack.
const COMMANDS: [&str; 4] = ["sh", "curl", "rsync", "systemctl"];
const INTERVAL_SECONDS: u32 = 5;
/// Maximum wait for another watchdog. That of an upgrade ends five minutes after its verification.
const OTHER_WATCHDOG_SECONDS: u32 = 600;
/// Maximum wait for the late stages of a node that has just booted.
const LATE_STAGES_SECONDS: u32 = 300;
/// Maximum wait for the reboot of a node that is restoring.
const REBOOT_SECONDS: u32 = 600;
const CHECK_SPACE: &str = "Check the space on the persistent partition.";
const RESTORED: &str = "The node has restored its previous configuration. What the command has \
    already applied may stay in effect until the next reboot.";
const WITHOUT_FALLBACK: &str =
    "To change the node without a fallback, remove fallbackAfterSeconds.";

/// Arguments of the `configuration` subcommand.
#[derive(Clone, Debug, clap::Args)]
pub struct ConfigurationArgs {
    /// The step to run.
    pub step: Step,

    /// The NodeOp as the claim of the node names it: NAMESPACE/NAME@UID.
    #[arg(long)]
    pub owner: String,

    /// The NodeOp's fallbackAfterSeconds.
    #[arg(long)]
    pub seconds: u32,

    /// Lets the check pass on a node without Kairos, which the preflight is going to skip.
    #[arg(long)]
    pub only_kairos: bool,
}

/// The steps of the `configuration` subcommand.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum Step {
    /// Fails if the node cannot run the watchdog.
    Check,
    /// Saves the configuration, and starts the watchdog.
    Arm,
    /// Keeps the change, or fails if the node has undone it.
    Confirm,
    /// Has the watchdog undo the change, and waits for that.
    Cancel,
}

/// Runs one step.
///
/// # Errors
///
/// - `check` and `arm` fail if the node cannot run the watchdog or save its configuration, or if
///   the watchdog of another operation does not end, or has restored only a part of the files.
/// - `arm` and `confirm` fail if the node has undone the change.
/// - `cancel` fails unless the node has all its previous files, and has needed no reboot for that.
pub fn run(args: &ConfigurationArgs, container: &Container<'_>) -> Result<StepResult, Failure> {
    let text = match args.step {
        Step::Check => check(args, container).map(|()| ""),
        Step::Arm => arm(args, container).map(|()| ""),
        Step::Confirm => confirm(args, container).map(|()| "The change is confirmed."),
        Step::Cancel => cancel(args, container),
    }?;
    Ok(StepResult::plain(text))
}

/// Returns `false` if the condition does not hold within these seconds.
fn wait_until(container: &Container<'_>, seconds: u32, condition: impl Fn() -> bool) -> bool {
    for _ in 0..seconds / INTERVAL_SECONDS {
        if condition() {
            return true;
        }
        let interval = Duration::from_secs(INTERVAL_SECONDS.into());
        container.kernel.sleep(interval);
    }
    condition()
}

fn check(args: &ConfigurationArgs, container: &Container<'_>) -> Result<(), Failure> {
    let host = HostRoot::open(container.host_directory()?)?;
    let is_missing = |command: &&str| {
        !SYSTEM_PATH
            .iter()
            .any(|directory| host.exists(&format!("{directory}/{command}")))
    };
    let is_kairos = Release::read(&host)?.is_kairos();
    if args.only_kairos && !is_kairos {
        return Ok(());
    }
    let cause = if !is_kairos || !host.exists("oem") {
        "it does not run an installed Kairos".to_owned()
    } else if !host.exists("run/systemd/system") {
        "it does not run systemd".to_owned()
    } else if let Some(command) = COMMANDS.into_iter().find(is_missing) {
        format!("it has no {command}")
    } else {
        // They may still write files that belong in the copy. One that hangs fails nothing.
        wait_until(container, LATE_STAGES_SECONDS, || {
            !late_stages::runs_within(&host, args.seconds)
        });
        wait_for_verified_upgrade(container, &host);
        wait_for_other_change(args, container, &host)?;
        return require_complete_restore(&host);
    };
    let cause = format!("The node cannot undo a change, because {cause}.");
    Err(Failure::new(cause, WITHOUT_FALLBACK))
}

/// The watchdog of a verified upgrade ends within minutes, and it is better to wait for that before
/// the drain. `arm` fails if it is still there.
fn wait_for_verified_upgrade(container: &Container<'_>, host: &HostRoot) {
    wait_until(container, OTHER_WATCHDOG_SECONDS, || {
        let plan = Plan::read(host).ok().flatten();
        !plan.is_some_and(|plan| matches!(plan.change, Change::Image { .. }))
            || Notes::for_image(host).verification() != Some(Verification::Done)
    });
}

/// A node that was released by force is about to restore its files. A preflight command that saw
/// them before that could skip the node, which would then be Completed without its change.
fn wait_for_other_change(
    args: &ConfigurationArgs,
    container: &Container<'_>,
    host: &HostRoot,
) -> Result<(), Failure> {
    let is_settled = || match guarded_owner(host) {
        Some(owner) if owner == args.owner => true,
        Some(owner) => {
            Marker::read(host, &owner).is_ok_and(|marker| marker.is_none_or(Marker::is_final))
        }
        // A hook without a readable plan may guard the change of any NodeOp.
        None => Plan::read(host).is_ok() || matches!(Marker::read(host, &args.owner), Ok(Some(_))),
    };
    if wait_until(container, OTHER_WATCHDOG_SECONDS, is_settled) {
        return Ok(());
    }
    Err(other_watchdog())
}

/// A new copy would replace the old one with the damage. Using the old one again would undo
/// whatever an administrator has done since.
fn require_complete_restore(host: &HostRoot) -> Result<(), Failure> {
    let notes = Notes::for_configuration(host);
    if notes.find(Note::Incomplete).is_some() && host.exists(SAVED) {
        let cause = "The node has undone only a part of an earlier change.";
        return Err(Failure::new(cause, &complete_restore()));
    }
    Ok(())
}

fn complete_restore() -> String {
    format!("Restore the rest from the only good copy in {SAVED}, and then delete that directory.")
}

/// Returns the NodeOp whose change the node's watchdog guards.
fn guarded_owner(host: &HostRoot) -> Option<String> {
    match Plan::read(host).ok()??.change {
        Change::Configuration { owner } if host.exists(PERSISTENT_BINARY) => Some(owner),
        Change::Configuration { .. } | Change::Image { .. } => None,
    }
}

fn arm(args: &ConfigurationArgs, container: &Container<'_>) -> Result<(), Failure> {
    // The change of the root hides this file.
    let agent = fs::read(container.root.join(AGENT_PATH.trim_start_matches('/')))
        .with_context(|| format!("failed to read {AGENT_PATH}"))?;
    let (host, commands) = container.enter_host()?;
    match Marker::read(&host, &args.owner)? {
        Some(Marker::Cancelled | Marker::Restoring | Marker::Restored) => {
            return Err(undone(args, container, &host));
        }
        // An earlier Pod of the Job may have changed the node, so its copy is the one to keep.
        Some(Marker::Armed | Marker::Confirmed) => {}
        None => {
            wait_for_other_watchdog(container, &host)?;
            require_complete_restore(&host)?;
            let probe = try_watchdog(container, &host, &commands, &agent)?;
            save(args, &host, &commands, &probe).map_err(|error| not_saved(&error))?;
        }
    }
    // The hook of an earlier Pod guards what its command has done.
    let has_hook = host.exists(&format!("{OEM}/{HOOK}"));
    let started = start(args, container, &host, &commands);
    if started.is_err() && !has_hook {
        // Only a running watchdog removes its hook, which could otherwise act weeks later.
        hooks::remove(&host, HOOK);
    }
    container.sync(&host);
    started.map_err(|error| not_started(&error))
}

fn not_saved(error: &anyhow::Error) -> Failure {
    let cause = format!("The configuration could not be saved in {DIRECTORY}: {error:#}.");
    Failure::new(cause, CHECK_SPACE)
}

fn not_started(error: &anyhow::Error) -> Failure {
    let cause = format!("The watchdog could not be started: {error:#}.");
    Failure::new(cause, WITHOUT_FALLBACK)
}

fn wait_for_other_watchdog(container: &Container<'_>, host: &HostRoot) -> Result<(), Failure> {
    let hook = format!("/{OEM}/{HOOK}");
    // A reset of Kairos keeps /oem, but not the binary that would remove the hook.
    let is_free = || match Plan::read(host) {
        Ok(Some(plan)) => !host.exists(plan.change.binary()),
        Ok(None) | Err(_) => !host.exists(&hook),
    };
    if wait_until(container, OTHER_WATCHDOG_SECONDS, is_free) {
        // Otherwise, the binary that this NodeOp is about to write would bring it back to life.
        hooks::remove(host, HOOK);
        return Ok(());
    }
    Err(other_watchdog())
}

fn other_watchdog() -> Failure {
    Failure::new(
        format!("The watchdog of another operation is still armed, in /{OEM}/{HOOK}."),
        "Finish or undo that operation, or remove that file to give up its fallback.",
    )
}

/// Copies the binary `agent` to the node, and runs the watchdog's trial from there.
fn try_watchdog(
    container: &Container<'_>,
    host: &HostRoot,
    commands: &Commands,
    agent: &[u8],
) -> Result<Probe, Failure> {
    let binary = host.join(PERSISTENT_BINARY);
    fs::create_dir_all(binary.parent().unwrap_or(&binary))
        .and_then(|()| write_executable(&binary, agent))
        .map_err(|error| {
            let cause =
                format!("The watchdog could not be copied to {PERSISTENT_BINARY}: {error}.");
            Failure::new(cause, CHECK_SPACE)
        })?;
    let trial = Trial {
        container,
        commands,
        host,
        binary: PERSISTENT_BINARY,
        node: container.variable(ENV_NODE_NAME)?,
    };
    trial.run(&[]).map_err(|error| match error {
        TrialError::Unusable(error) => not_started(&error),
        TrialError::NodeUnreadable => Failure::new(
            "The node cannot undo a change, because the certificate of its kubelet does not show \
             whether it is Ready.",
            WITHOUT_FALLBACK,
        ),
    })
}

/// Saves the configuration, and the result of the trial. The marker comes last.
fn save(
    args: &ConfigurationArgs,
    host: &HostRoot,
    commands: &Commands,
    probe: &Probe,
) -> anyhow::Result<()> {
    let directory = host.join(DIRECTORY);
    Notes::for_configuration(host).clear()?;
    DirBuilder::new().mode(0o700).create(&directory)?;
    fs::create_dir(host.join(MARKER_DIRECTORY))?;
    configuration::save(host, commands)?;
    let is_slow = |stage: &&str| {
        late_stages::end(commands, stage).is_none_or(|end| end > args.seconds.into())
    };
    let slow: Vec<&str> = LATE_STAGES.into_iter().filter(is_slow).collect();
    for (note, text) in [
        (Note::Probe, serde_json::to_string(probe)?),
        (Note::SlowStages, slow.join("\n")),
        // Only the binary that this Pod has copied is known to give one.
        (Note::Verdict, Verification::Pending.to_string()),
    ] {
        fs::write(directory.join(note.to_string()), text)?;
    }
    write_atomically(&host.join(&Marker::Armed.path()), args.owner.as_bytes())?;
    Ok(())
}

/// Installs the hook, and does in this boot what the hook does in later ones.
fn start(
    args: &ConfigurationArgs,
    container: &Container<'_>,
    host: &HostRoot,
    commands: &Commands,
) -> anyhow::Result<()> {
    let notes = Notes::for_configuration(host);
    let plan = Plan {
        change: Change::Configuration {
            owner: args.owner.clone(),
        },
        timeouts: Timeouts {
            join: args.seconds,
            verify: args.seconds,
        },
        probe: serde_json::from_str(&notes.read(Note::Probe))
            .context("failed to read the result of the trial")?,
    };
    restart_trial(host).context("failed to record the boot")?;
    configuration::save_rescue_copy(host, commands).context("failed to copy /oem")?;
    fs::create_dir_all(host.join(RUNTIME_DIRECTORY))?;
    write_atomically(&host.join(RUNNING_PLAN), plan.to_json().as_bytes())?;
    fs::write(host.join(UNIT_DIRECTORY).join(UNIT), plan.to_unit())?;
    commands.run("systemctl", &[&"daemon-reload"])?;
    // A hook that has survived a power failure needs its binary and the whole copy.
    container.sync(host);
    hooks::install(host, HOOK, &plan.to_hook())?;
    commands.run("systemctl", &[&"restart", &UNIT])
}

/// The time and the boots count from the boot in which the command has last run.
fn restart_trial(host: &HostRoot) -> anyhow::Result<()> {
    let path = |note: Note| host.join(DIRECTORY).join(note.to_string());
    let boot = format!("{}\n", host.boot_id()?);
    write_atomically(&path(Note::Boots), boot.as_bytes())?;
    remove_file(&path(Note::FirstBoot))?;
    remove_file(&path(Note::Finding))?;
    if path(Note::Verdict).exists() {
        let pending = Verification::Pending.to_string();
        write_atomically(&path(Note::Verdict), pending.as_bytes())?;
    }
    Ok(Notes::for_configuration(host).clear_spare()?)
}

fn confirm(args: &ConfigurationArgs, container: &Container<'_>) -> Result<(), Failure> {
    // The second boot ends this container.
    exit_at_sigterm()?;
    let host = HostRoot::open(container.host_directory()?)?;
    let marker = || Marker::read(&host, &args.owner);
    let is_armed = || matches!(marker(), Ok(Some(Marker::Armed)));
    // A failure would end the claim. Without its gateway, the node restores before this wait ends.
    let has_gateway = || match wait_for_gateway(container, &host) {
        GatewayCheck::Passed | GatewayCheck::Unknown => true,
        GatewayCheck::Lost | GatewayCheck::Unreadable => false,
    };
    // Removing the hook is the documented way to keep a change.
    let is_unguarded =
        || Plan::read(&host).is_ok() && guarded_owner(&host).as_ref() != Some(&args.owner);
    let has_verdict = wait_until(container, watchdog_seconds(args), || {
        !is_armed() || !Notes::for_configuration(&host).awaits_verdict() || is_unguarded()
    });
    let may_confirm = has_verdict && (0..=args.seconds / 30).any(|_| !is_armed() || has_gateway());
    if may_confirm && is_armed() {
        rename_marker(container, &host, Marker::Confirmed);
    }
    match marker()? {
        Some(Marker::Confirmed) => Ok(()),
        Some(Marker::Cancelled | Marker::Restoring | Marker::Restored) => {
            Err(undone(args, container, &host))
        }
        Some(Marker::Armed) | None => Err(Failure::new(
            format!("The change could not be confirmed in {MARKER_DIRECTORY}."),
            &format!("Check on the node whether it has the change, and read the log of {UNIT}."),
        )),
    }
}

/// Returns what has become of the change.
fn cancel(args: &ConfigurationArgs, container: &Container<'_>) -> Result<&'static str, Failure> {
    let host = HostRoot::open(container.host_directory()?)?;
    let marker = || Marker::read(&host, &args.owner);
    let is_guarded = guarded_owner(&host).as_ref() == Some(&args.owner);
    if is_guarded && marker()? == Some(Marker::Armed) {
        rename_marker(container, &host, Marker::Cancelled);
    }
    match marker()? {
        None => Ok("The command has not run."),
        Some(Marker::Cancelled | Marker::Restoring | Marker::Restored) => {
            wait_for_restore(args, container, &host).map(|()| RESTORED)
        }
        Some(Marker::Armed) if is_guarded => Err(Failure::new(
            format!("The change could not be cancelled in {MARKER_DIRECTORY}."),
            "Check on the node whether it has the change.",
        )),
        Some(Marker::Armed) if Plan::read(&host).is_err() => Err(Failure::new(
            format!("The change was not undone, because /{OEM}/{HOOK} has no readable plan."),
            "Check the change on the node before its next reboot.",
        )),
        Some(Marker::Armed | Marker::Confirmed) => Err(Failure::new(
            "The node keeps its files, because its watchdog has ended.",
            "Check the change on the node before its next reboot.",
        )),
    }
}

/// Renames the marker `armed`. If the watchdog has been faster, the marker says so afterwards.
fn rename_marker(container: &Container<'_>, host: &HostRoot, to: Marker) {
    let armed = Marker::Armed.path();
    if let Err(error) = fs::rename(host.join(&armed), host.join(&to.path())) {
        let line = format!("failed to rename {armed}: {error}");
        container.commands.log(&line);
    }
    container.kernel.sync(&host.join(MARKER_DIRECTORY));
}

/// Reports a restore to a step that has expected the change.
fn undone(args: &ConfigurationArgs, container: &Container<'_>, host: &HostRoot) -> Failure {
    wait_for_restore(args, container, host)
        .err()
        .unwrap_or_else(|| {
            let cause = "The node has undone the change, because the NodeOp had cancelled it or \
                lost its claim.";
            Failure::new(cause, "To apply the change, create the NodeOp again.")
        })
}

/// Returns how long the watchdog may take in one boot: twice the timeout, and then a reboot.
fn watchdog_seconds(args: &ConfigurationArgs) -> u32 {
    args.seconds
        .saturating_mul(2)
        .saturating_add(REBOOT_SECONDS)
}

/// Waits until the watchdog has restored the configuration. If it also reboots, that ends this
/// wait, because a result before the reboot would let the next control-plane node start.
///
/// Fails if the restore has needed a reboot, is incomplete, or has not ended.
fn wait_for_restore(
    args: &ConfigurationArgs,
    container: &Container<'_>,
    host: &HostRoot,
) -> Result<(), Failure> {
    let is_restored = || matches!(Marker::read(host, &args.owner), Ok(Some(Marker::Restored)));
    if !wait_until(container, watchdog_seconds(args), is_restored) {
        return Err(Failure::new(
            format!("The node has not restored its configuration from {SAVED}."),
            &format!("Read the log of the unit {UNIT} on the node."),
        ));
    }
    let notes = Notes::for_configuration(host);
    let (restored, next_step) = match notes.find(Note::Incomplete) {
        Some(_) => (
            "could restore only a part of its previous configuration",
            complete_restore(),
        ),
        None if notes.find(Note::Problem).is_none() => return Ok(()),
        None => (
            "has restored its previous configuration",
            "Correct the change, and apply it again.".to_owned(),
        ),
    };
    if notes.find(Note::Problem).is_none() {
        return Err(Failure::new(format!("The node {restored}."), &next_step));
    }
    let node = container.variable(ENV_NODE_NAME).unwrap_or("NODE");
    let (namespace, _) = args.owner.split_once('/').unwrap_or_default();
    let read_log = notes.find(Note::Journal).map(|path| {
        format!(
            "To read the log, run `kubectl kairos run -n {namespace} -l \
             kubernetes.io/hostname={node} -- cat /host{path}`. "
        )
    });
    let problem = match notes.find(Note::Finding) {
        Some(_) => format!("{} The node", notes.quote(Note::Finding)),
        None => format!(
            "The node {} with the change, and",
            notes.quote(Note::Problem)
        ),
    };
    let cause = format!("{problem} {restored}. The rejected files are in {REJECTED}.");
    Err(StepResult::new(UpgradeCode::FellBack, cause)
        .with_next_step(read_log.unwrap_or_default() + &next_step)
        .into())
}
