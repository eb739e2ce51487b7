//! Explains the verdicts of both waits in the debug log. It names only chosen fields, because the
//! objects of a workload can contain its owner's data.

use workload_rules::counts::WorkloadCounts;
use workload_rules::wait::timer::WaitTimer;

/// Maximum number of places with unready Pods in one line.
const MAX_LOCATIONS: usize = 4;

/// Logs one line for each workload that is missing replicas, or one line if none is. `timer` is the
/// wait's timer before the count, and `action` is what the wait has decided.
pub(super) fn verdict(wait: &str, counts: &WorkloadCounts, timer: WaitTimer, action: &str) {
    let timer = format!("{}/{}", timer.elapsed_seconds, timer.timeout_seconds);
    if counts.missing_replicas.is_empty() {
        tracing::debug!(wait, ready = counts.ready, %timer, action, "no replica is missing");
    }
    for missing in &counts.missing_replicas {
        let pods = &missing.pods;
        tracing::debug!(
            wait,
            workload = missing.workload.to_string(),
            ready = pods.ready,
            expected = missing.expected,
            starting = pods.starting,
            unscheduled = pods.unscheduled,
            unready_on = ?pods.unready.keys().take(MAX_LOCATIONS).collect::<Vec<_>>(),
            %timer,
            action,
            "replicas are missing"
        );
    }
}
