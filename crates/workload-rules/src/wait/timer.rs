//! The timer of a wait for workloads, as a value that its state machine owns. Pure.
//!
//! The controller's `state::timeouts` advances the timer in the status for as long as the node has
//! the reason `WorkloadsNotReady`, and knows which time counts. Only the state machine sets it back
//! or forward.
//!
//! # Progress
//!
//! As with a Deployment's progress deadline, a wait times out only when nothing has improved for
//! the whole timeout. Six Pods that share a slow line may need 150 s each, and so 900 s together.
//! Progress is a new highest number of Ready Pods. A crash loop therefore makes progress at most
//! once, and the wait is bounded by the number of Pods. A Pod that its owner no longer wants counts
//! as Ready, or a scale-down of one workload would cancel the progress of another.
//!
//! A wait counts all workloads only when the awaited one is back, and at its timeout. So it learns
//! of progress late, and takes the time from the Pod that became Ready last. If the last of three
//! Pods became Ready at 450 s, the count at 600 s sets the timer back to 150 s. That time comes
//! from a node's clock. If the clock is wrong by more than the timeout, the progress does not
//! count.

use crate::counts::WorkloadCounts;

/// How much of `workloadTimeoutSeconds` a wait has used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitTimer {
    /// `workloadTimeoutSeconds`.
    pub timeout_seconds: i64,
    /// The time that has counted against the timeout.
    pub elapsed_seconds: i64,
}

impl WaitTimer {
    pub(super) fn remaining_seconds(self) -> i64 {
        self.timeout_seconds.saturating_sub(self.elapsed_seconds)
    }

    /// Returns `true` if the whole timeout is used.
    pub fn has_expired(self) -> bool {
        self.remaining_seconds() <= 0
    }

    pub(super) fn restart(&mut self) {
        self.elapsed_seconds = 0;
    }

    /// Sets the timer back to the last progress, if the counts show any. `most_ready` is the
    /// highest number of Ready Pods so far, and is updated.
    pub(super) fn credit_progress(&mut self, most_ready: &mut u32, counts: &WorkloadCounts) {
        if counts.ready > *most_ready {
            *most_ready = counts.ready;
            let age = counts.newest_ready.map_or(0, |age| age.as_secs());
            self.elapsed_seconds = self.elapsed_seconds.min(age);
        }
    }

    pub(super) fn add(&mut self, seconds: i64) {
        self.elapsed_seconds = self.elapsed_seconds.saturating_add(seconds);
    }
}
