//! The timer of a wait for workloads, as a value that its state machine owns. Pure.
//!
//! `state::timeouts` advances the timer in the status for as long as the node has the reason
//! `WorkloadsNotReady`, and knows which time counts. Only the state machine sets it back or forward.

use api_types::nodeop::NodeStatus;
use k8s_openapi::jiff::Timestamp;

use crate::state::timeouts::{Timeouts, Timer};

/// How much of `workloadTimeoutSeconds` a wait has used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct WaitTimer {
    pub timeout_seconds: i64,
    pub elapsed_seconds: i64,
}

impl WaitTimer {
    /// Returns one of the timers in a node's entry.
    pub(super) fn from_entry(
        timeouts: &Timeouts<'_>,
        entry: &NodeStatus,
        timer: Timer,
        now: Timestamp,
    ) -> Self {
        Self {
            timeout_seconds: timeouts.spec.rollout.workload_timeout().into(),
            elapsed_seconds: timeouts.elapsed(entry, timer, now),
        }
    }

    pub(super) fn remaining_seconds(self) -> i64 {
        self.timeout_seconds.saturating_sub(self.elapsed_seconds)
    }

    pub(super) fn has_expired(self) -> bool {
        self.remaining_seconds() <= 0
    }

    pub(super) fn restart(&mut self) {
        self.elapsed_seconds = 0;
    }

    pub(super) fn add(&mut self, seconds: i64) {
        self.elapsed_seconds = self.elapsed_seconds.saturating_add(seconds);
    }
}
