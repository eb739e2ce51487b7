//! The rollback watchdog. It undoes an upgrade or a NodeOp's change unless the node joins its
//! cluster with it, and the operator verifies the node. It needs no operator, no registry and no
//! wall clock. `docs/decisions/watchdog.md` has the reasons for its design.
//!
//! | module | purpose |
//! | --- | --- |
//! | [`rules`] | decides, without I/O. The cluster model runs the same code |
//! | `guard` | observes the node, and performs the actions |
//! | `judge`, `evidence` | decide whether a changed cloud config has worked |
//! | `cluster` | reads the Node |
//! | `gateway` | checks whether a default route leads anywhere |
//! | `fallback` | checks and selects the previous image, with GRUB or systemd-boot |
//! | `machine` | the uptime, SIGTERM, syncs and the reset, which tests replace |

mod cluster;
mod evidence;
mod fallback;
mod gateway;
mod guard;
mod judge;
mod machine;
pub mod rules;

use std::fs::File;
use std::io::{self, Write as _};
use std::mem;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use kairos_host::commands::Commands;
use kairos_host::root::HostRoot;
use rustix::fs::Mode;

use crate::host::commands;
use guard::Guard;
pub use machine::{Machine, Wakeup};
use rules::{POLL_SECONDS, Watchdog};

/// Timeout of each command and each disk write. It is generous, because the node may be overloaded.
const TIMEOUT: Duration = Duration::from_mins(2);
/// The most that one poll counts for. The clock of a virtual machine may include a pause of hours,
/// after which every timeout would expire before the node has found its cluster again.
const MAX_POLL_SECONDS: u64 = 120;

/// The subcommands of `watchdog`.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum Command {
    /// Tries whether the watchdog would see that the node has joined. Prints how as JSON, or null.
    /// Writes only copies of the kubelet's credentials, to /run/rollback-watchdog.
    Check {
        /// Directory at which the node's root file system is mounted.
        #[arg(long)]
        host_root: PathBuf,
        /// The name of the Node.
        #[arg(long)]
        node: String,
    },
    /// Restores a configuration early in a boot, if that is due. The hook runs this.
    Boot,
    /// Watches the node, and reboots it to undo the change. The systemd unit runs this.
    Watch,
}

/// Everything that the watchdog reads or changes. Tests point it at a temporary directory.
pub struct Environment<'a> {
    /// The root of the node.
    pub host: HostRoot,
    /// The commands of the node.
    pub commands: Commands,
    /// The timeout of each command and each disk write.
    pub timeout: Duration,
    /// The system calls that tests replace.
    pub machine: &'a dyn Machine,
}

/// Runs a subcommand. Only the trial accepts another root than `/`, so that the plan of one machine
/// can never reboot another.
pub(crate) fn run(command: &Command) -> anyhow::Result<()> {
    // The watchdog writes copies of the kubelet's key, and its log.
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    let act = match command {
        Command::Check { host_root, node } => return check(host_root, node),
        Command::Boot => boot,
        Command::Watch => watch,
    };
    let host = HostRoot::open(Path::new("/"))?;
    // The console would get curl's error every ten seconds. Other errors quote their command.
    let log = File::create("/dev/null").context("failed to open /dev/null")?;
    act(&Environment {
        commands: commands::of_system(&Commands::new([], log), &host),
        host,
        timeout: TIMEOUT,
        machine: &machine::Linux::new()?,
    })
}

fn check(root: &Path, node: &str) -> anyhow::Result<()> {
    let commands = Commands::inherit()?.with_timeout(TIMEOUT);
    let probe = cluster::discover(&HostRoot::open(root)?, &commands, node);
    writeln!(io::stdout(), "{}", serde_json::to_string(&probe)?).context("failed to print")
}

/// Runs the subcommand `boot`.
///
/// # Errors
///
/// Fails if the plan or the boot ID cannot be read, or if the marker cannot be renamed.
pub fn boot(environment: &Environment<'_>) -> anyhow::Result<()> {
    Guard::new(environment)?.restore_at_boot()
}

/// Runs the subcommand `watch`, until an action ends it.
///
/// # Errors
///
/// Fails only at its start, if the plan or the boot ID cannot be read.
pub fn watch(environment: &Environment<'_>) -> anyhow::Result<()> {
    let machine = environment.machine;
    let guard = Guard::new(environment)?;
    let subject = guard.start();
    let mut uptime = machine.uptime();
    let mut now = uptime;
    let mut watchdog = Watchdog::new(subject, guard.timeouts(), now);
    let mut is_stopping = false;
    let mut last_error = String::new();
    loop {
        guard.save_newly_declared_files();
        let observation = guard.observe(is_stopping);
        let previous = mem::replace(&mut uptime, machine.uptime());
        now += uptime.saturating_sub(previous).min(MAX_POLL_SECONDS);
        for action in watchdog.step(observation, now) {
            match guard.perform(action) {
                Ok(ControlFlow::Continue(())) => {}
                Ok(ControlFlow::Break(())) => return Ok(()),
                Err(error) => {
                    // Each step repeats the action, and the console needs the error only once. At a
                    // shutdown, that goes on until systemd kills the process.
                    let error = format!("{error:#}; retrying");
                    if error != last_error {
                        machine.print(&error);
                    }
                    last_error = error;
                    break;
                }
            }
        }
        is_stopping |= machine.sleep(Duration::from_secs(POLL_SECONDS)) == Wakeup::Terminated;
    }
}
