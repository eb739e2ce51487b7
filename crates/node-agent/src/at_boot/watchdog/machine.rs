//! The machine on which the watchdog runs. Tests replace it, so that they cannot reset their own.

use std::cell::RefCell;
use std::io::{self, Write as _};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use rustix::system::{RebootCommand, reboot, sysinfo};
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::rules::Uptime;
use crate::host::files::sync_file_system;

/// Why a sleep has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wakeup {
    /// The time has passed.
    Elapsed,
    /// SIGTERM has arrived, during this sleep or since the last one.
    Terminated,
}

/// What the watchdog needs besides files and commands. No method blocks for long.
pub trait Machine {
    /// Returns the seconds since the boot, without those in which the machine was suspended.
    fn uptime(&self) -> Uptime;

    /// Sleeps for `duration`, or until SIGTERM arrives.
    fn sleep(&self, duration: Duration) -> Wakeup;

    /// Writes a line to the journal and the console, if they take it.
    fn print(&self, line: &str);

    /// Writes the cached data of the file system at `directory` to its disk.
    fn sync(&self, directory: &Path);

    /// Resets the machine without a shutdown.
    ///
    /// # Errors
    ///
    /// Fails if the process lacks `CAP_SYS_BOOT`.
    fn reset(&self) -> io::Result<()>;
}

/// The real [`Machine`].
pub(super) struct Linux {
    runtime: Runtime,
    terminate: RefCell<Signal>,
    /// The uptime of the kernel includes a suspension, but the monotonic clock does not.
    started: (Uptime, Instant),
}

impl Linux {
    /// From now on, SIGTERM no longer ends the process.
    pub(super) fn new() -> anyhow::Result<Self> {
        let runtime = Builder::new_current_thread()
            .enable_all()
            .build()
            .context("failed to start the runtime")?;
        let terminate = runtime
            .block_on(async { signal(SignalKind::terminate()) })
            .context("failed to listen for SIGTERM")?;
        Ok(Self {
            runtime,
            terminate: terminate.into(),
            started: (
                sysinfo().uptime.try_into().unwrap_or_default(),
                Instant::now(),
            ),
        })
    }
}

impl Machine for Linux {
    fn uptime(&self) -> Uptime {
        let (uptime, instant) = self.started;
        uptime + instant.elapsed().as_secs()
    }

    fn sleep(&self, duration: Duration) -> Wakeup {
        let terminate = &mut *self.terminate.borrow_mut();
        let sleep = async { tokio::time::timeout(duration, terminate.recv()).await };
        match self.runtime.block_on(sleep) {
            Ok(_) => Wakeup::Terminated,
            Err(_) => Wakeup::Elapsed,
        }
    }

    fn print(&self, line: &str) {
        drop(writeln!(io::stdout(), "{line}"));
    }

    fn sync(&self, directory: &Path) {
        sync_file_system(directory);
    }

    fn reset(&self) -> io::Result<()> {
        Ok(reboot(RebootCommand::Restart)?)
    }
}
