//! Health checks: objects of the cluster that must be healthy before further nodes start. This is
//! a library of the nodeop-controller.
//!
//! The author of a check may have no permission except to create upgrades, so a check is untrusted:
//!
//! - Its objects are read as the user [`USER`], which has only the permissions that an
//!   administrator has granted for health checks.
//! - Its expression runs in a child process with CPU and memory limits; see [`evaluator`].
//! - Its messages contain no value of an object other than the object's name.
//! - It runs in a background task, so that slow checks do not occupy the reconcile workers.
//! - Once it has proven slow, it queues only with other slow checks; see `Slots`.
//!
//! A check can fail for days. While the same object stays unhealthy, only that object is read.

#![deny(clippy::disallowed_methods)]

pub mod evaluator;
mod expression;
mod read;

use std::sync::Arc;
use std::time::Duration;

use api_types::rollout::HealthCheck;
use operator_runtime::api::Requests;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout, timeout_at};

use evaluator::Evaluator;
pub use read::USER;
use read::{Failure, describe_target};

/// How long a result is reused, and so the delay until a failing check is repeated.
pub const INTERVAL: Duration = Duration::from_secs(10);
/// How long the result is reused if a check has exceeded a limit. Such a check is expensive, and
/// rarely passes later.
const INTERVAL_AFTER_LIMIT: Duration = Duration::from_mins(5);
/// Time after which a check counts as slow. This is the longest that it delays a fast check.
const SLOW_AFTER: Duration = Duration::from_secs(2);
/// Deadline of one check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);
/// Time from the start of a run in which reconciles wait for its result.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// Maximum number of background tasks. Further lists of checks stay pending until a task finishes.
const MAX_RUNS: usize = 64;
/// Extra validity of a result that no reconcile has read yet. Without it, a slow run could expire
/// between two reconciles every time.
const UNREAD_GRACE: Duration = Duration::from_secs(20);
/// Minimum validity after the first read, so that a node that was selected with this result can
/// still be cordoned with it.
const READ_GRACE: Duration = Duration::from_secs(5);
/// How long an expired run is kept, so that its failure can be shown during the next one.
const RETENTION: Duration = Duration::from_mins(2);
/// Users raise the log level of the controller as a whole, with `nodeop_controller=debug`.
const LOG_TARGET: &str = "nodeop_controller::health";
/// The message for [`Health::Pending`].
pub const PENDING: &str = "Waiting for the results of spec.healthChecks.";

/// The state of an operation's health checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// All checks pass.
    Passed,
    /// The checks are still running.
    Pending,
    /// A check does not pass. The message has the cause and the remedy.
    Failed(String),
}

/// Returns the first validation error in `checks`. This needs no object, so the error is reported
/// before a maintenance window opens.
pub fn validation_error(checks: &[HealthCheck]) -> Option<String> {
    checks.iter().find_map(|check| read::validate(check).err())
}

/// Runs health checks, and shares the results among NodeOps with the same checks.
pub struct HealthChecks {
    evaluator: Evaluator,
    slots: Arc<Slots>,
    runs: Mutex<Vec<Run>>,
}

/// Limits the checks that run at once to two, because their memory counts against the controller's
/// limit. A check starts in the fast slot, and has to leave it after [`SLOW_AFTER`]. Both
/// queues are fair.
struct Slots {
    fast: Semaphore,
    slow: Semaphore,
}

/// The slot in which a check starts.
#[derive(Clone, Copy)]
enum Speed {
    Fast,
    /// The previous run of the check has exceeded a limit.
    Slow,
}

impl Slots {
    /// Runs a check. A slow one is canceled and started again if it has to wait for the slow slot,
    /// so that it holds no memory meanwhile.
    async fn run<F: Future>(&self, speed: Speed, start: impl Fn() -> F) -> F::Output {
        if let Speed::Fast = speed
            && let Some(result) = self.try_fast(&start).await
        {
            return result;
        }
        let _slow_slot = self.slow.acquire().await;
        Box::pin(start()).await
    }

    /// Returns `None` if the check is slow and the slow slot is taken.
    async fn try_fast<F: Future>(&self, start: impl Fn() -> F) -> Option<F::Output> {
        let fast_slot = self.fast.acquire().await;
        let mut check = Box::pin(start());
        if let Ok(result) = timeout(SLOW_AFTER, &mut check).await {
            return Some(result);
        }
        let _slow_slot = self.slow.try_acquire().ok()?;
        drop(fast_slot);
        Some(check.await)
    }
}

/// The latest run of one list of checks.
struct Run {
    checks: Vec<HealthCheck>,
    started: Instant,
    /// What is reported until the run ends: the previous failure, or else [`Health::Pending`].
    meanwhile: Health,
    outcome: watch::Receiver<Option<CachedHealth>>,
    first_read: Option<Instant>,
}

#[derive(Clone)]
struct CachedHealth {
    health: Health,
    expires: Instant,
    /// The slot in which the next run starts.
    speed: Speed,
    /// The check of the one object that the next run reads first.
    culprit: Option<Box<HealthCheck>>,
}

impl Run {
    fn outcome(&self) -> Option<CachedHealth> {
        self.outcome.borrow().clone()
    }

    /// Returns `true` if the task still has to send its outcome.
    fn is_running(&self) -> bool {
        self.outcome.has_changed().is_ok() && self.outcome().is_none()
    }

    /// Returns `true` if the run is in progress, or its result is still valid.
    fn is_current(&self, now: Instant) -> bool {
        self.is_running()
            || self.outcome().is_some_and(|outcome| match self.first_read {
                Some(read) => now < outcome.expires.max(read + READ_GRACE),
                None => now < outcome.expires + UNREAD_GRACE,
            })
    }

    fn read(&mut self) -> Health {
        let Some(outcome) = self.outcome() else {
            return self.meanwhile.clone();
        };
        self.first_read.get_or_insert_with(Instant::now);
        outcome.health
    }
}

impl Default for HealthChecks {
    fn default() -> Self {
        Self::new(Evaluator::default())
    }
}

impl HealthChecks {
    /// Returns health checks without any results yet.
    pub fn new(evaluator: Evaluator) -> Self {
        Self {
            evaluator,
            slots: Arc::new(Slots {
                fast: Semaphore::new(1),
                slow: Semaphore::new(1),
            }),
            runs: Mutex::default(),
        }
    }

    /// Returns the state of the checks, and starts them if they have no valid result. Waits for at
    /// most two seconds.
    pub async fn result(&self, requests: &Requests, checks: &[HealthCheck]) -> Health {
        if checks.is_empty() {
            return Health::Passed;
        }
        if let Some((mut outcome, started)) = self.ensure_run(requests, checks) {
            let has_finished = async { outcome.wait_for(Option::is_some).await.is_ok() };
            if timeout_at(started + MAX_WAIT, has_finished).await.is_err() {
                tracing::debug!(target: LOG_TARGET, "health checks continue in the background");
            }
            let mut runs = self.runs.lock();
            if let Some(run) = runs.iter_mut().find(|run| run.checks == checks) {
                return run.read();
            }
        }
        Health::Pending
    }

    /// Returns the outcome and the start of the current run. `None` if too many others are running.
    fn ensure_run(
        &self,
        requests: &Requests,
        checks: &[HealthCheck],
    ) -> Option<(watch::Receiver<Option<CachedHealth>>, Instant)> {
        let now = Instant::now();
        let mut runs = self.runs.lock();
        runs.retain(|run| {
            run.is_running()
                || run
                    .outcome()
                    .is_some_and(|ended| now < ended.expires + RETENTION)
        });
        let latest = runs.iter().find(|run| run.checks == checks);
        if let Some(run) = latest.filter(|run| run.is_current(now)) {
            return Some((run.outcome.clone(), run.started));
        }
        if runs.iter().filter(|run| run.is_running()).count() >= MAX_RUNS {
            return None;
        }
        let last = latest.and_then(Run::outcome);
        let speed = last.as_ref().map_or(Speed::Fast, |last| last.speed);
        let culprit = last.as_ref().and_then(|last| last.culprit.clone());
        let meanwhile = match last.map(|ended| ended.health) {
            Some(failed @ Health::Failed(_)) => failed,
            _ => Health::Pending,
        };
        let (sender, outcome) = watch::channel(None);
        runs.retain(|run| run.checks != checks);
        runs.push(Run {
            checks: checks.to_vec(),
            started: now,
            meanwhile,
            outcome: outcome.clone(),
            first_read: None,
        });
        let requests = requests.clone();
        let checks = checks.to_vec();
        let evaluator = self.evaluator.clone();
        let slots = Arc::clone(&self.slots);
        tokio::spawn(async move {
            let outcome = run_checks(&requests, &evaluator, &slots, speed, culprit, &checks).await;
            sender.send_replace(Some(outcome));
        });
        Some((outcome, now))
    }
}

/// Runs the checks one after the other until one fails, so that they occupy at most one slot.
async fn run_checks(
    requests: &Requests,
    evaluator: &Evaluator,
    slots: &Slots,
    speed: Speed,
    culprit: Option<Box<HealthCheck>>,
    checks: &[HealthCheck],
) -> CachedHealth {
    let within_limits = |health, culprit| CachedHealth {
        health,
        expires: Instant::now() + INTERVAL,
        speed: Speed::Fast,
        culprit,
    };
    if let Some(check) = culprit
        && let Err(Failure::Unhealthy { message, culprit }) =
            run_in_slot(requests, evaluator, slots, speed, &check).await
    {
        return within_limits(Health::Failed(message), Some(culprit));
    }
    for check in checks {
        match run_in_slot(requests, evaluator, slots, speed, check).await {
            Ok(()) => {}
            Err(Failure::NotPassing(message)) => {
                return within_limits(Health::Failed(message), None);
            }
            Err(Failure::Unhealthy { message, culprit }) => {
                let culprit = check.name.is_none().then_some(culprit);
                return within_limits(Health::Failed(message), culprit);
            }
            Err(Failure::LimitExceeded(limit)) => {
                let message = format!(
                    "Health check of {}: the expression needs more than {limit}. Simplify it, or \
                     check fewer objects.",
                    describe_target(check)
                );
                return CachedHealth {
                    health: Health::Failed(message),
                    expires: Instant::now() + INTERVAL_AFTER_LIMIT,
                    speed: Speed::Slow,
                    culprit: None,
                };
            }
        }
    }
    within_limits(Health::Passed, None)
}

async fn run_in_slot(
    requests: &Requests,
    evaluator: &Evaluator,
    slots: &Slots,
    speed: Speed,
    check: &HealthCheck,
) -> Result<(), Failure> {
    // On a busy machine, this deadline comes before the limit of CPU time.
    let start = || timeout(CHECK_TIMEOUT, read::run_check(requests, evaluator, check));
    slots.run(speed, start).await.unwrap_or_else(|_| {
        let limit = format!("{} s", CHECK_TIMEOUT.as_secs());
        Err(Failure::LimitExceeded(limit))
    })
}

#[cfg(test)]
mod tests;
