//! Lets a NodeOp's change of the node's configuration undo itself, unless a Pod confirms it after
//! the reboot. docs/decisions/watchdog.md has the rules.
//!
//! Each step is an init container. `check` runs before the drain. `arm` runs before the command: it
//! saves the configuration, and starts the rollback watchdog. `confirm` runs after the reboot.
//! `host::configuration` explains the marker, which lets only one of the two sides act.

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

use crate::host::commands::SYSTEM_PATH;
use crate::host::configuration::{self, Marker, REJECTED, SAVED};
use crate::host::files::{OEM, write_atomically, write_executable};
use crate::host::hooks;
use crate::host::notes::{Note, Notes};
use crate::host::plan::{
    BINARY_FOR_CONFIGURATION, Change, HOOK, Plan, Probe, RUNNING_PLAN, RUNTIME_DIRECTORY, Timeouts,
    UNIT, UNIT_DIRECTORY,
};
use crate::steps::Failure;
use crate::steps::container::Container;
use crate::steps::watchdog::{GatewayCheck, Trial, TrialError, wait_for_gateway};

/// The commands of the watchdog that a minimal system may lack.
const COMMANDS: [&str; 4] = ["sh", "curl", "rsync", "systemctl"];
const INTERVAL_SECONDS: u32 = 5;
/// Maximum wait for another watchdog. That of an upgrade ends five minutes after its verification.
const OTHER_WATCHDOG_SECONDS: u32 = 600;
/// Maximum wait for the reboot of a node that is restoring.
const REBOOT_SECONDS: u32 = 600;
const CHECK_SPACE: &str = "Check the space on the persistent partition.";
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
}

/// Runs one step.
///
/// # Errors
///
/// Fails if the node cannot run the watchdog or save its configuration, or has undone the change.
pub fn run(args: &ConfigurationArgs, container: &Container<'_>) -> Result<StepResult, Failure> {
    match args.step {
        Step::Check => check(container)?,
        Step::Arm => arm(args, container)?,
        Step::Confirm => confirm(args, container)?,
    }
    Ok(StepResult::default())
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

fn check(container: &Container<'_>) -> Result<(), Failure> {
    let host = HostRoot::open(container.host_directory()?)?;
    let is_missing = |command: &&str| {
        !SYSTEM_PATH
            .iter()
            .any(|directory| host.exists(&format!("{directory}/{command}")))
    };
    let cause = if !Release::read(&host)?.is_kairos() || !host.exists("oem") {
        "it does not run an installed Kairos".to_owned()
    } else if !host.exists("run/systemd/system") {
        "it does not run systemd".to_owned()
    } else if let Some(command) = COMMANDS.into_iter().find(is_missing) {
        format!("it has no {command}")
    } else {
        return Ok(());
    };
    let cause = format!("The node cannot undo a change, because {cause}.");
    Err(Failure::new(cause, WITHOUT_FALLBACK))
}

fn arm(args: &ConfigurationArgs, container: &Container<'_>) -> Result<(), Failure> {
    // The change of the root hides this file.
    let agent = fs::read(container.root.join(AGENT_PATH.trim_start_matches('/')))
        .with_context(|| format!("failed to read {AGENT_PATH}"))?;
    let (host, commands) = container.enter_host()?;
    match Marker::read(&host, &args.owner)? {
        Some(Marker::Restoring | Marker::Restored) => {
            return Err(fell_back(args, container, &host));
        }
        // An earlier Pod of the Job may have changed the node, so its copy is the one to keep.
        Some(Marker::Armed | Marker::Confirmed) => {}
        None => {
            wait_for_other_watchdog(container, &host)?;
            let probe = try_watchdog(container, &host, &commands, &agent)?;
            save(args, &host, &commands, &probe).map_err(|error| not_saved(&error))?;
        }
    }
    let started = start(args, container, &host, &commands);
    if started.is_err() {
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
    Err(Failure::new(
        format!("The watchdog of another operation is still armed, in {hook}."),
        "Finish or undo that operation, or remove that file to give up its fallback.",
    ))
}

/// Copies the binary `agent` to the node, and runs the watchdog's trial from there.
fn try_watchdog(
    container: &Container<'_>,
    host: &HostRoot,
    commands: &Commands,
    agent: &[u8],
) -> Result<Probe, Failure> {
    let binary = host.join(BINARY_FOR_CONFIGURATION);
    fs::create_dir_all(binary.parent().unwrap_or(&binary))
        .and_then(|()| write_executable(&binary, agent))
        .map_err(|error| {
            let cause =
                format!("The watchdog could not be copied to {BINARY_FOR_CONFIGURATION}: {error}.");
            Failure::new(cause, CHECK_SPACE)
        })?;
    let trial = Trial {
        container,
        commands,
        host,
        binary: BINARY_FOR_CONFIGURATION,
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
    let notes = Notes::for_configuration(host);
    let directory = host.join(DIRECTORY);
    // If an earlier NodeOp has failed or was replaced before its reboot, the files have its untried
    // change. Its copy is the configuration that is known to work.
    let has_working_copy =
        host.exists(SAVED) && notes.read(Note::Boots).trim() == host.boot_id()?;
    if !has_working_copy {
        notes.clear()?;
        DirBuilder::new().mode(0o700).create(&directory)?;
        fs::create_dir(host.join(MARKER_DIRECTORY))?;
        configuration::save(host, commands)?;
    }
    fs::write(
        directory.join(Note::Probe.to_string()),
        serde_json::to_vec(probe)?,
    )?;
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
    // The time and the boots count from the boot in which the command runs.
    let boots = host.join(DIRECTORY).join(Note::Boots.to_string());
    write_atomically(&boots, format!("{}\n", host.boot_id()?).as_bytes())
        .and_then(|()| notes.clear_spare())
        .context("failed to record the boot")?;
    fs::create_dir_all(host.join(RUNTIME_DIRECTORY))?;
    write_atomically(&host.join(RUNNING_PLAN), plan.to_json().as_bytes())?;
    fs::write(host.join(UNIT_DIRECTORY).join(UNIT), plan.to_unit())?;
    // A hook that has survived a power failure needs its binary and the whole copy.
    container.sync(host);
    hooks::install(host, HOOK, &plan.to_hook())?;
    commands.run("systemctl", &[&"daemon-reload"])?;
    commands.run("systemctl", &[&"restart", &UNIT])
}

fn confirm(args: &ConfigurationArgs, container: &Container<'_>) -> Result<(), Failure> {
    let host = HostRoot::open(container.host_directory()?)?;
    let marker = || Marker::read(&host, &args.owner);
    let is_armed = || matches!(marker(), Ok(Some(Marker::Armed)));
    // A failure would end the claim. Without its gateway, the node restores before this wait ends.
    let may_confirm = (0..=args.seconds / 30)
        .any(|_| !is_armed() || wait_for_gateway(container, &host) != GatewayCheck::Lost);
    if may_confirm && is_armed() {
        let [armed, confirmed] = [Marker::Armed, Marker::Confirmed].map(Marker::path);
        // If the watchdog has been faster, the marker says so below.
        if let Err(error) = fs::rename(host.join(&armed), host.join(&confirmed)) {
            let line = format!("failed to rename {armed}: {error}");
            container.commands.log(&line);
        }
        container.kernel.sync(&host.join(MARKER_DIRECTORY));
    }
    match marker()? {
        Some(Marker::Confirmed) => Ok(()),
        Some(Marker::Restoring | Marker::Restored) => Err(fell_back(args, container, &host)),
        Some(Marker::Armed) | None => Err(Failure::new(
            format!("The change could not be confirmed in {MARKER_DIRECTORY}."),
            "Check on the node whether it has the change, and whether its gateway answers.",
        )),
    }
}

/// Reports a restore, but not before its reboot. The node's result would let the next control-plane
/// node start.
fn fell_back(args: &ConfigurationArgs, container: &Container<'_>, host: &HostRoot) -> Failure {
    wait_until(container, REBOOT_SECONDS, || {
        Marker::read(host, &args.owner).is_ok_and(|marker| marker != Some(Marker::Restoring))
    });
    let notes = Notes::for_configuration(host);
    let problem = notes.quote(Note::Problem);
    let restored = match notes.find(Note::Incomplete) {
        Some(_) => "could restore only a part of its previous one",
        None => "has restored its previous one",
    };
    let log = notes
        .find(Note::Journal)
        .map(|path| format!(", and its log is in {path}"))
        .unwrap_or_default();
    let cause = format!(
        "The node {problem} with its new configuration, and {restored}. The rejected files are in \
         {REJECTED}{log}."
    );
    let next_step = "Correct the change, and replace the NodeOp.";
    StepResult::new(UpgradeCode::FellBack, cause)
        .with_next_step(next_step)
        .into()
}
