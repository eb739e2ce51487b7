//! Lets a NodeOp's change of the node's configuration undo itself, unless a Pod confirms it after
//! the reboot. docs/decisions/watchdog.md has the rules.
//!
//! Each step is an init container. `check` runs before the drain. `arm` runs before the command: it
//! saves the configuration, and starts the rollback watchdog. `confirm` runs after the reboot.
//!
//! The state of the change is the name of one file, the *marker*, which contains the NodeOp. Both
//! sides rename it, so a change cannot be confirmed and restored too:
//!
//! ```text
//! armed --(confirm)--> confirmed
//!   \---(watchdog)---> restoring --(next boot)--> restored
//! ```

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt as _;
use std::time::Duration;

use anyhow::Context as _;
use api_types::agent::{
    CONFIGURATION_DIRECTORY as DIRECTORY, MARKER_DIRECTORY, StepResult, UpgradeCode,
};
use api_types::names::ENV_NODE_NAME;
use kairos_host::commands::Commands;
use kairos_host::release::Release;
use kairos_host::root::HostRoot;
use strum::{Display, EnumIter, IntoEnumIterator as _};

use crate::host::files::write_atomically;
use crate::steps::Failure;
use crate::steps::container::{Container, NODE_PATH};
use crate::steps::upgrade::watchdog;

/// The commands of the watchdog that a minimal system may lack.
const COMMANDS: [&str; 4] = ["sh", "curl", "rsync", "systemctl"];
const INTERVAL_SECONDS: u32 = 5;
/// Maximum wait for another watchdog. That of an upgrade ends five minutes after its verification.
const OTHER_WATCHDOG_SECONDS: u32 = 600;
/// Maximum wait for the reboot of a node that is restoring.
const REBOOT_SECONDS: u32 = 600;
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

#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumIter)]
#[strum(serialize_all = "lowercase")]
enum Marker {
    Armed,
    Confirmed,
    Restoring,
    Restored,
}

impl Marker {
    fn path(self) -> String {
        format!("{MARKER_DIRECTORY}/{self}")
    }

    /// Returns `None` if the node has no marker of this NodeOp. The states are tried in the order
    /// of the renames, so a rename in between cannot hide the marker.
    fn read(host: &HostRoot, owner: &str) -> Option<Self> {
        Self::iter().find(|marker| watchdog::read(host, &marker.path()) == owner)
    }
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
        !NODE_PATH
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
    let (host, commands) = container.enter_host()?;
    match Marker::read(&host, &args.owner) {
        Some(Marker::Restoring | Marker::Restored) => {
            return Err(fell_back(args, container, &host));
        }
        // An earlier Pod of the Job may have changed the node, so its copy is the one to keep.
        Some(Marker::Armed | Marker::Confirmed) => {}
        None => save(args, container, &host, &commands)?,
    }
    // The time and the boots count from the boot in which the command runs.
    let boots = format!("{}\n", host.boot_id()?);
    write_atomically(&host.join(DIRECTORY).join("boots"), boots.as_bytes())
        .context("failed to record the boot")?;
    let facts = watchdog::read(&host, &format!("{DIRECTORY}/facts"));
    let seconds = args.seconds;
    let arguments = format!("{seconds} {seconds} {facts} configuration {}", args.owner);
    let started = watchdog::start(&host, &commands, &arguments);
    container.kernel.sync();
    started.map_err(|error| {
        let cause = format!("The watchdog could not be started: {error:#}.");
        Failure::new(cause, WITHOUT_FALLBACK)
    })
}

/// Runs the watchdog's trial, and saves the configuration. The marker comes last.
fn save(
    args: &ConfigurationArgs,
    container: &Container<'_>,
    host: &HostRoot,
    commands: &Commands,
) -> Result<(), Failure> {
    if !wait_until(container, OTHER_WATCHDOG_SECONDS, || {
        !host.exists(watchdog::CONFIG)
    }) {
        let hook = watchdog::CONFIG;
        return Err(Failure::new(
            format!("The watchdog of another operation is still armed, in /{hook}."),
            "Finish or undo that operation, or remove that file to give up its fallback.",
        ));
    }
    let script = |step: &str, node: &str| {
        commands.output("sh", &[&"-c", &watchdog::SCRIPT, &"watchdog", &step, &node])
    };
    let Ok(trial) = script("check", container.variable(ENV_NODE_NAME)?) else {
        let cause = "The node cannot undo a change, because the certificate of its kubelet does \
            not show whether it is Ready.";
        return Err(Failure::new(cause, WITHOUT_FALLBACK));
    };
    // The other words are the IDs of the images.
    let facts: Vec<&str> = trial.split_whitespace().take(4).collect();
    // If an earlier NodeOp has failed or was replaced before its reboot, the files have its untried
    // change. Its copy is the configuration that is known to work.
    let has_working_copy = host.exists(&format!("{DIRECTORY}/saved"))
        && watchdog::read(host, &format!("{DIRECTORY}/boots")).trim() == host.boot_id()?;
    let write = || {
        let directory = host.join(DIRECTORY);
        if !has_working_copy {
            drop(fs::remove_dir_all(&directory));
            fs::create_dir_all(directory.parent().unwrap_or(&directory))?;
            DirBuilder::new().mode(0o700).create(&directory)?;
            fs::create_dir(host.join(MARKER_DIRECTORY))?;
            commands.run("sh", &[&"-c", &watchdog::SCRIPT, &"watchdog", &"save"])?;
        }
        fs::write(directory.join("facts"), facts.join(" "))?;
        write_atomically(&host.join(&Marker::Armed.path()), args.owner.as_bytes())?;
        anyhow::Ok(())
    };
    write().map_err(|error| {
        let cause = format!("The configuration could not be saved in {DIRECTORY}: {error:#}.");
        Failure::new(cause, "Check the space on the persistent partition.")
    })
}

fn confirm(args: &ConfigurationArgs, container: &Container<'_>) -> Result<(), Failure> {
    let host = HostRoot::open(container.host_directory()?)?;
    let marker = || Marker::read(&host, &args.owner);
    // A failure would end the claim. Without its gateway, the node restores before this wait ends.
    let may_confirm = (0..=args.seconds / 30)
        .any(|_| marker() != Some(Marker::Armed) || watchdog::wait_for_network(container, &host));
    if may_confirm && marker() == Some(Marker::Armed) {
        let [armed, confirmed] = [Marker::Armed, Marker::Confirmed].map(Marker::path);
        // If the watchdog has been faster, the marker says so below.
        if let Err(error) = fs::rename(host.join(&armed), host.join(&confirmed)) {
            let line = format!("failed to rename {armed}: {error}");
            container.commands.log(&line);
        }
        container.kernel.sync();
    }
    match marker() {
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
        Marker::read(host, &args.owner) != Some(Marker::Restoring)
    });
    let problem = watchdog::printable(&watchdog::read(host, &format!("{DIRECTORY}/problem")));
    let restored = if host.exists(&format!("{DIRECTORY}/incomplete")) {
        "could restore only a part of its previous one"
    } else {
        "has restored its previous one"
    };
    let log = if host.exists(&format!("{DIRECTORY}/journal")) {
        format!(", and its log is in {DIRECTORY}/journal")
    } else {
        String::new()
    };
    let cause = format!(
        "The node {problem} with its new configuration, and {restored}. The rejected files are in \
         {DIRECTORY}/rejected{log}."
    );
    let next_step = "Correct the change, and replace the NodeOp.";
    StepResult::new(UpgradeCode::FellBack, cause)
        .with_next_step(next_step)
        .into()
}
