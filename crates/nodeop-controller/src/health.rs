//! Health checks: objects of the cluster that must be healthy before further nodes start.
//!
//! The author of a check may have no permission except to create upgrades, so a check is untrusted:
//!
//! - Its objects are read as the user [`USER`], which has only the permissions that an
//!   administrator has granted for health checks.
//! - Its expression runs in a child process with CPU and memory limits; see [`evaluator`].
//! - Its messages contain no value of an object other than the object's name.

pub mod evaluator;
mod expression;
mod read;

use std::time::Duration;

use api_types::rollout::HealthCheck;
use operator_runtime::api::Requests;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use evaluator::Evaluator;
pub use read::USER;
use read::{Failure, describe_target};

/// How long a result is reused, and so the delay until a failing check is repeated.
pub const INTERVAL: Duration = Duration::from_secs(10);
/// The same for a check that exceeded a limit, which is expensive and rarely passes later.
const INTERVAL_AFTER_LIMIT: Duration = Duration::from_mins(5);
/// Maximum number of checks that run at once. Their memory counts against the controller's limit.
const MAX_CONCURRENT_CHECKS: usize = 2;
/// Deadline of one check, and of its wait for a slot.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// Result of health checks. An error says why no further node may start, with the remedy.
pub type CheckResult = Result<(), String>;

/// Returns the first validation error in `checks`. This needs no object, so the error is reported
/// before a maintenance window opens.
pub fn mistake(checks: &[HealthCheck]) -> Option<String> {
    checks.iter().find_map(|check| read::validate(check).err())
}

/// Runs health checks, and shares their results among all NodeOps.
pub struct HealthChecks {
    evaluator: Evaluator,
    slots: Semaphore,
    results: Mutex<Vec<CachedResult>>,
}

struct CachedResult {
    check: HealthCheck,
    expires: Instant,
    result: CheckResult,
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
            slots: Semaphore::new(MAX_CONCURRENT_CHECKS),
            results: Mutex::default(),
        }
    }

    /// Returns the failure of the first check that does not pass. The checks run one after the
    /// other, so that one operation occupies at most one slot.
    pub async fn result(&self, requests: &Requests, checks: &[HealthCheck]) -> CheckResult {
        for check in checks {
            match self.cached(check) {
                Some(result) => result?,
                None => self.run(requests, check).await?,
            }
        }
        Ok(())
    }

    async fn run(&self, requests: &Requests, check: &HealthCheck) -> CheckResult {
        let target = describe_target(check);
        let Ok(_slot) = timeout(CHECK_TIMEOUT, self.slots.acquire()).await else {
            return Err(format!(
                "health check of {target}: waiting for other checks"
            ));
        };
        let run = Box::pin(read::run_check(requests, &self.evaluator, check));
        // On a busy machine, this deadline comes before the limit of CPU time.
        let outcome = timeout(CHECK_TIMEOUT, run).await.unwrap_or_else(|_| {
            let limit = format!("{} s", CHECK_TIMEOUT.as_secs());
            Err(Failure::LimitExceeded(limit))
        });
        let (result, valid_for) = match outcome {
            Ok(()) => (Ok(()), INTERVAL),
            Err(Failure::NotPassing(message)) => (Err(message), INTERVAL),
            Err(Failure::LimitExceeded(limit)) => {
                let message = format!(
                    "health check of {target}: the expression needs more than {limit}; simplify \
                     it, or check fewer objects"
                );
                (Err(message), INTERVAL_AFTER_LIMIT)
            }
        };
        self.results.lock().push(CachedResult {
            check: check.clone(),
            expires: Instant::now() + valid_for,
            result: result.clone(),
        });
        result
    }

    fn cached(&self, check: &HealthCheck) -> Option<CheckResult> {
        let mut results = self.results.lock();
        results.retain(|cached| Instant::now() < cached.expires);
        let cached = results.iter().find(|cached| cached.check == *check)?;
        Some(cached.result.clone())
    }
}

#[cfg(test)]
mod tests;
