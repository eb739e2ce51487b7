//! Limits the requests of all builds that wait.
//!
//! Events, PVCs and quotas are not watched, so a build that waits for them polls, with about five
//! requests each time. If a storage class is broken, all builds wait at once. They therefore share
//! one rate: a few builds poll at their usual intervals, and each of 200 polls every 80 s. A change
//! of a build, of its Pods or of its Jobs still triggers a reconcile at once.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The average time between two polls of any builds.
const SPACING: Duration = Duration::from_millis(400);
/// The longest interval of one build, because its poll also enforces its progress deadline.
const MAX_INTERVAL: Duration = Duration::from_mins(5);
/// A build that has not polled for this long after its turn has stopped waiting, or is gone.
const GRACE: Duration = Duration::from_secs(10);

/// The time of the next poll of each waiting build, by UID.
#[derive(Debug, Default)]
pub(crate) struct Polls(Mutex<HashMap<String, Instant>>);

impl Polls {
    /// Returns the delay until the next poll of a build, which is at least `usual`.
    pub(crate) fn schedule(&self, uid: &str, usual: Duration) -> Duration {
        let now = Instant::now();
        let mut polls = self.0.lock();
        polls.retain(|other, turn| other != uid && now < *turn + GRACE);
        let builds = u32::try_from(polls.len() + 1).unwrap_or(u32::MAX);
        let delay = SPACING.saturating_mul(builds).min(MAX_INTERVAL).max(usual);
        polls.insert(uid.to_owned(), now + delay);
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn interval_recovers_when_other_builds_stop_waiting() {
        let polls = Polls::default();
        let usual = Duration::from_secs(5);
        let delays: Vec<_> = (0..1000)
            .map(|uid| polls.schedule(&uid.to_string(), usual))
            .collect();
        assert_eq!([delays[0], delays[999]], [usual, MAX_INTERVAL]);
        tokio::time::advance(MAX_INTERVAL + GRACE).await;
        assert_eq!(polls.schedule("0", usual), usual);
    }
}
