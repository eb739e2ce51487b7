//! Measures how fast an operation advances, from the times of its nodes' results. Pure.
//!
//! Waits, such as a pause, a closed maintenance window or the time before a new node joined, must
//! not count. The status only says when the latest wait ended, so earlier waits are recognized as
//! unusually long intervals between two results.

use api_types::conditions::types;
use api_types::nodeop::{NodePhase, NodeReason};
use api_types::nodeopupgrade::NodeOpUpgradeStatus;
use k8s_openapi::jiff::Timestamp;
use operator_runtime::conditions;

/// An interval between two results is a wait if it is this many times as long as the first
/// successful node took.
const WAIT_FACTOR: i64 = 4;
/// Shorter intervals are never waits.
const MIN_WAIT_SECONDS: i64 = 60;

/// How long some nodes took. Times are in seconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    seconds: i64,
    /// At least 1.
    nodes: i64,
    /// The time spent on the next result so far.
    spent: i64,
}

/// The result of one node.
struct NodeResult {
    /// Seconds since the epoch. `None` after status compaction.
    time: Option<i64>,
    has_succeeded: bool,
}

impl Pace {
    /// Returns `None` until a node has succeeded in this attempt, because failures alone say
    /// nothing about the pace.
    pub(crate) fn estimate(status: &NodeOpUpgradeStatus, now: Timestamp) -> Option<Self> {
        let start = status.start_time.as_ref()?.0.as_second();
        let end = status
            .completion_time
            .as_ref()
            .map_or(now, |end| end.0)
            .as_second();
        let results = results_since(status, start);
        let successes = || results.iter().filter(|result| result.has_succeeded);
        successes().next()?;
        let times: Option<Vec<i64>> = results.iter().map(|result| result.time).collect();
        let Some(mut times) = times else {
            let nodes = i64::try_from(results.len()).ok()?;
            return Some(Self {
                seconds: end - start,
                nodes,
                spent: 0,
            });
        };
        times.sort_unstable();

        let resumed = conditions::find(&status.conditions, types::PROGRESSING)
            .filter(|condition| condition.status == "True")
            .map(|condition| condition.last_transition_time.0.as_second())
            .map_or(start, |resumed| resumed.max(start));
        let success_times = || successes().filter_map(|result| result.time);
        let (origin, first_success) = match success_times().filter(|&time| time > resumed).min() {
            Some(first) => (resumed, first),
            None => (start, success_times().min()?),
        };
        let longest = ((first_success - origin) * WAIT_FACTOR).max(MIN_WAIT_SECONDS);

        let mut pace = Self {
            seconds: 0,
            nodes: 0,
            spent: end - resumed.max(*times.last()?),
        };
        let mut previous = origin;
        for time in times.into_iter().filter(|&time| time >= origin) {
            if time - previous <= longest {
                pace.seconds += time - previous;
                pace.nodes += 1;
            }
            previous = time;
        }
        Some(pace)
    }

    pub(crate) fn seconds_per_node(self) -> i64 {
        self.seconds_for(1)
    }

    /// Returns the time for the remaining nodes. It counts down until the next result.
    pub(crate) fn seconds_left(self, nodes: i64) -> i64 {
        // A slow node does not make the nodes after it any faster.
        (self.seconds_for(nodes) - self.spent).max(self.seconds_for(nodes - 1))
    }

    fn seconds_for(self, nodes: i64) -> i64 {
        self.seconds.saturating_mul(nodes) / self.nodes
    }
}

/// Returns the results of this attempt. A retry keeps those of earlier attempts, which are older
/// than its start. Skipped nodes are left out, because they take hardly any time.
fn results_since(status: &NodeOpUpgradeStatus, start: i64) -> Vec<NodeResult> {
    status
        .node_statuses
        .values()
        .filter(|node| node.phase.is_terminal() && node.reason != Some(NodeReason::Skipped))
        .map(|node| NodeResult {
            time: node.last_updated.as_ref().map(|time| time.0.as_second()),
            has_succeeded: node.phase == NodePhase::Completed,
        })
        .filter(|result| result.time.is_none_or(|time| time >= start))
        .collect()
}
