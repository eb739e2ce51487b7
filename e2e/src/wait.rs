//! Waits for an expected change, with a timeout.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// Timeout for any expected change. Shorter than the controllers' five-minute resync, which would
/// hide a missed event.
pub const TIMEOUT: Duration = Duration::from_mins(4);

/// Bounds of the polling interval, which is a fraction of the time waited so far. Polls are
/// expensive for the API server, and a longer interval adds little to a long wait.
const MIN_INTERVAL: Duration = Duration::from_millis(50);
const MAX_INTERVAL: Duration = Duration::from_millis(500);
const PART: u32 = 20;

/// Polls until `holds` is true. Returns `false` at the timeout instead of failing, so that the
/// caller can report the last observed state.
pub async fn until(holds: impl AsyncFnMut() -> bool) -> bool {
    within(TIMEOUT, holds).await
}

/// Like [`until`], with another timeout.
pub async fn within(timeout: Duration, mut holds: impl AsyncFnMut() -> bool) -> bool {
    let started_at = Instant::now();
    loop {
        let polled_at = Instant::now();
        if holds().await {
            return true;
        }
        let waited = started_at.elapsed();
        let took = polled_at.elapsed();
        if waited >= timeout {
            return false;
        }
        let interval = (waited / PART).clamp(MIN_INTERVAL, MAX_INTERVAL);
        // Wait longer after a slow poll, because a poll through kubectl uses much more CPU than a
        // request. The extra wait is capped, so that a poll without a response does not use up the
        // timeout.
        sleep(interval.max(took.min(MAX_INTERVAL) * 4)).await;
    }
}

/// Polls until `poll` returns a value. Panics if it returns none in time.
#[allow(
    clippy::missing_panics_doc,
    clippy::panic,
    reason = "a test ends at the first surprise"
)]
pub async fn eventually<T>(what: &str, mut poll: impl AsyncFnMut() -> Option<T>) -> T {
    let mut found = None;
    until(async || {
        found = poll().await;
        found.is_some()
    })
    .await;
    found.unwrap_or_else(|| panic!("{what}: not within {TIMEOUT:?}"))
}
