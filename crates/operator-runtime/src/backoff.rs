//! Exponential backoff with jitter for the objects whose reconciles fail.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use tokio::time::Instant;

/// Delay after the first failure. It doubles with each further one.
const MIN_DELAY: Duration = Duration::from_secs(1);
/// The longest delay. It is shorter than usual, because a node may stay cordoned while its
/// operation backs off.
const MAX_DELAY: Duration = Duration::from_mins(1);
/// Failures are forgotten after this time, so that deleted objects take no memory.
const FORGET_AFTER: Duration = Duration::from_mins(10);

/// The consecutive failures of each object, by UID.
#[derive(Debug, Default)]
pub struct Backoff(HashMap<String, Failures>);

#[derive(Debug)]
struct Failures {
    count: u32,
    latest: Instant,
}

impl Backoff {
    /// Records a failure, and returns the delay until the next attempt.
    pub fn fail(&mut self, uid: &str) -> Duration {
        self.0.retain(|_, old| old.latest.elapsed() < FORGET_AFTER);
        let earlier = self.0.get(uid).map_or(0, |failures| failures.count);
        let failures = Failures {
            count: earlier.saturating_add(1),
            latest: Instant::now(),
        };
        self.0.insert(uid.to_owned(), failures);
        let delay = MIN_DELAY.saturating_mul(2_u32.saturating_pow(earlier));
        with_jitter(delay.min(MAX_DELAY), uid, earlier)
    }

    /// Records a success.
    pub fn reset(&mut self, uid: &str) {
        self.0.remove(uid);
    }
}

/// Shortens a delay by up to a quarter, so that objects which failed together do not retry
/// together. UIDs are random already, and a hash of them keeps simulations reproducible.
fn with_jitter(delay: Duration, uid: &str, attempt: u32) -> Duration {
    let mut hasher = DefaultHasher::new();
    (uid, attempt).hash(&mut hasher);
    let [random, ..] = hasher.finish().to_le_bytes();
    delay.saturating_sub(delay / 4 * u32::from(random) / u32::from(u8::MAX))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn delay_doubles_to_limit_and_resets() {
        let mut backoff = Backoff::default();
        for seconds in [1, 2, 4, 8, 16, 32].into_iter().chain([60; 100]) {
            let longest = Duration::from_secs(seconds);
            let delay = backoff.fail("a");
            assert!((longest * 3 / 4..=longest).contains(&delay), "{delay:?}");
        }
        assert!(backoff.fail("b") <= MIN_DELAY);
        backoff.reset("a");
        assert!(backoff.fail("a") <= MIN_DELAY);
    }

    #[tokio::test(start_paused = true)]
    async fn failures_are_jittered_and_expire() {
        let mut backoff = Backoff::default();
        assert!(
            (0..100)
                .map(|uid| backoff.fail(&uid.to_string()))
                .collect::<BTreeSet<_>>()
                .len()
                > 50
        );
        tokio::time::advance(FORGET_AFTER).await;
        backoff.fail("new");
        assert_eq!(backoff.0.len(), 1);
    }
}
