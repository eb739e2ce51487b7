//! Reboots the host if it still has a given boot ID, and exits after the reboot.
//!
//! The reboot Pod is created only after a command has succeeded. It carries the expected boot ID
//! and a deadline, so a Pod that runs again, or too late, does not reboot the host.

use std::future::Future;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, bail};
use api_types::agent::{RebootCode, StepResult};
use kairos_host::root::HostRoot;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};

use crate::host::log::log;
use crate::steps::power::{HostPower, Power, Request};

/// Interval at which the boot ID is polled.
const INTERVAL: Duration = Duration::from_millis(200);

/// Arguments of the `reboot` step.
#[derive(Clone, Debug, clap::Args)]
pub struct RebootArgs {
    /// Boot ID of the host before the reboot.
    #[arg(long)]
    pub id: String,

    /// Deadline after which no reboot is requested or forced, as a Unix timestamp in seconds.
    #[arg(long, requires = "limit_seconds")]
    pub not_after: Option<u64>,

    /// Seconds from the controller's decision until --not-after. Bounds each run even if the host's
    /// clock is behind.
    #[arg(long, requires = "not_after")]
    pub limit_seconds: Option<u64>,

    /// Mount point of a proc file system that shows the host's processes. The host's root is
    /// reached through PID 1.
    #[arg(long, default_value = "/proc")]
    pub proc: PathBuf,

    /// Grace period for an orderly shutdown, in seconds, before reboot(2) is called.
    #[arg(long, default_value_t = 300)]
    pub grace_seconds: u64,

    /// File for the termination message of the container.
    #[arg(long, default_value = "/dev/termination-log")]
    pub termination_log: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// The host has rebooted, or already had a different boot ID.
    Rebooted,
    /// The Pod is being deleted, and the host has accepted no request.
    Stopped,
    /// The deadline has passed.
    Expired,
}

/// When the agent may act, on the monotonic clock of this run.
#[derive(Clone, Copy, Debug)]
struct Schedule {
    /// Nothing is requested or forced from this time on.
    expires: Option<Instant>,
    /// Time from the controller's decision to the start of this run. The kubelet restarts the
    /// container after each rejected request, so only the host's clock can measure time across
    /// runs. `None` without a deadline.
    age: Option<Duration>,
}

impl Schedule {
    /// `unix_time` is the current time on the host's clock.
    fn new(args: &RebootArgs, unix_time: Duration) -> Self {
        let limit = args.not_after.zip(args.limit_seconds);
        let remaining = limit.map(|(not_after, seconds)| {
            let limit = Duration::from_secs(seconds);
            let remaining = Duration::from_secs(not_after).saturating_sub(unix_time);
            (remaining.min(limit), limit)
        });
        Self {
            expires: remaining.and_then(|(remaining, _)| Instant::now().checked_add(remaining)),
            age: remaining.map(|(remaining, limit)| limit.saturating_sub(remaining)),
        }
    }

    fn has_expired(self) -> bool {
        self.expires.is_some_and(|end| Instant::now() >= end)
    }
}

/// Runs the step until the host has rebooted, the deadline has passed, or SIGTERM arrives.
///
/// # Errors
///
/// Fails if the host rejects the request or the reset, or if SIGTERM arrives while the host shuts
/// down. The kubelet then restarts the container.
pub fn run(args: &RebootArgs) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("failed to start the runtime")?;
    let outcome = runtime.block_on(async {
        let mut terminate =
            signal(SignalKind::terminate()).context("failed to listen for SIGTERM")?;
        let power = HostPower {
            proc: args.proc.clone(),
        };
        let unix_time = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let schedule = Schedule::new(args, unix_time);
        reboot(args, schedule, &power, terminate.recv()).await
    });
    // Do not wait for a sync that hangs.
    runtime.shutdown_background();
    match outcome? {
        Outcome::Rebooted => log("the host has rebooted"),
        Outcome::Stopped => log("stopped by SIGTERM; the host has accepted no reboot request"),
        Outcome::Expired => report(
            args,
            RebootCode::Expired,
            "The reboot Pod expired before the node rebooted. If it expired at once, the clock of \
             the node is ahead.",
        ),
    }
    Ok(())
}

/// Requests a reboot, and forces it after the grace period.
///
/// Once the host has accepted the request, `terminate` takes effect only if the host is shutting
/// down. This keeps the Pod in existence for as long as the agent may reboot the host.
async fn reboot(
    args: &RebootArgs,
    schedule: Schedule,
    power: &impl Power,
    terminate: impl Future,
) -> anyhow::Result<Outcome> {
    // Reopened for each read, because PID 1 may change its root.
    let boot_id = || HostRoot::open(&args.proc.join("1/root"))?.boot_id();
    if boot_id()? != args.id {
        return Ok(Outcome::Rebooted);
    }
    tokio::pin!(terminate);
    tokio::select! {
        biased;
        _ = &mut terminate => return Ok(Outcome::Stopped),
        () = power.sync() => {}
    }
    if schedule.has_expired() {
        return Ok(Outcome::Expired);
    }
    log("asking the host to reboot");
    let grace = Duration::from_secs(args.grace_seconds);
    let requested = Instant::now();
    let request = power.request_reboot().await;
    if let Request::Rejected(cause) = request
        && !power.is_shutting_down().await
    {
        let wait = match schedule.age {
            // Exiting is how the controller learns of the failure. The kubelet then retries.
            Some(age) if age < grace => {
                report(
                    args,
                    RebootCode::RequestFailed,
                    &format!("The node rejected the reboot request: {cause}."),
                );
                bail!("the host rejected the reboot request");
            }
            Some(_) => Duration::ZERO,
            None => grace,
        };
        let detail = format!("The node rejected the reboot request, so it was reset: {cause}.");
        return tokio::select! {
            biased;
            _ = &mut terminate => Ok(Outcome::Stopped),
            outcome = async {
                sleep(wait).await;
                force(args, schedule, power, &detail).await
            } => outcome,
        };
    }

    let mut terminated = false;
    while boot_id()? == args.id {
        if schedule.has_expired() {
            return Ok(Outcome::Expired);
        }
        if requested.elapsed() >= grace {
            let seconds = args.grace_seconds;
            let detail = format!("The node did not shut down within {seconds} s, so it was reset.");
            return force(args, schedule, power, &detail).await;
        }
        tokio::select! {
            biased;
            _ = &mut terminate, if !terminated => terminated = true,
            () = sleep(INTERVAL) => {}
        }
        if terminated && power.is_shutting_down().await {
            // Fail, so that the kubelet restarts the container after the reboot.
            bail!("stopped by SIGTERM, because the host is shutting down");
        }
    }
    Ok(Outcome::Rebooted)
}

/// Resets the host, unless the deadline passes first.
async fn force(
    args: &RebootArgs,
    schedule: Schedule,
    power: &impl Power,
    detail: &str,
) -> anyhow::Result<Outcome> {
    power.sync().await;
    if schedule.has_expired() {
        return Ok(Outcome::Expired);
    }
    // The kubelet reads the message after the reset.
    report(args, RebootCode::Forced, detail);
    if let Err(error) = power.force() {
        report(
            args,
            RebootCode::RequestFailed,
            &format!("The node could not be reset: {error:#}."),
        );
        return Err(error);
    }
    Ok(Outcome::Rebooted)
}

/// Logs a report and writes it to disk as the termination message.
fn report(args: &RebootArgs, code: RebootCode, detail: &str) {
    log(detail);
    let path = &args.termination_log;
    let written = std::fs::write(path, StepResult::new(code, detail).to_string());
    if let Err(error) = written.and_then(|()| std::fs::File::open(path)?.sync_all()) {
        log(&format!("failed to write {}: {error}", path.display()));
    }
}

#[cfg(test)]
mod tests;
