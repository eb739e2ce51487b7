//! Before its command, a node waits until the replacements of its Pods are Ready on upgraded nodes.
//!
//! The first node is empty after its drain, so only DaemonSets test its new image. The Pods that
//! are evicted from the second node are the first real test, and run while the second node is still
//! unchanged.

use api_types::nodeop::{NodeStatus, NodeStep, WorkloadPhase, WorkloadWait};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use operator_runtime::api::Result;

use super::counts::WorkloadCounts;
use super::evaluate::{BeforeCommand, Deadline, DrainVerdict};
use super::fail_nodes;
use super::pods::Runs;
use super::read::{self, Extent};
use super::record::RecordedWorkloads;
use crate::annotations::repair::needs_repair;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::observed::name;
use crate::state::reason::WaitReason;
use crate::state::timeouts::restart_workloads;

/// The node waits only for replacements that appear and are scheduled within this time.
const SCHEDULING_TIME: SignedDuration = SignedDuration::from_secs(10);
/// Range of the time between two checks, while something else holds up the drain.
const MIN_INTERVAL: SignedDuration = SignedDuration::from_secs(2);
const MAX_INTERVAL: SignedDuration = SignedDuration::from_mins(1);

/// What the replacements mean for a draining node.
#[derive(Debug)]
pub(crate) enum Outcome {
    Proceed,
    /// The node waits, with this message.
    Wait(String),
    /// Upgraded nodes have failed. The draining node is unchanged, and gives up its slot.
    Release,
    /// The node gives up its slot until this other node is repaired.
    YieldTo(String),
}

/// Returns `true` if the node waits for replacements. A node that needs repair does not wait,
/// because the replacements may need what is broken on that node.
pub(crate) fn are_awaited(pass: &ReconcileContext<'_>, node: &Node) -> bool {
    let spec = &pass.node_op.spec;
    spec.drains()
        && spec.rollout.workload_timeout() > 0
        && !needs_repair(spec, node)
        && pass.nodes.keys().any(|name| pass.is_upgraded(name))
}

/// Restarts the wait after a Pod has left. If a PodDisruptionBudget allows only one eviction at a
/// time, each replica thus gets the whole timeout.
pub(crate) fn restart(entry: &mut NodeStatus, now: Timestamp) {
    entry.workloads = None;
    restart_workloads(entry, now);
}

/// Checks the replacements of a node that is empty, and could start its command.
pub(crate) async fn after_drain(
    pass: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<Outcome> {
    if !are_awaited(pass, node) {
        return Ok(Outcome::Proceed);
    }
    let wait = entry
        .workloads
        .take()
        .filter(|wait| wait.phase != WorkloadPhase::Evicting)
        .unwrap_or_else(|| new_wait(WorkloadPhase::Scheduling, pass.now, SCHEDULING_TIME));
    check_all(pass, node, entry, wait).await
}

/// Checks whether unready replacements are what holds up a drain. A PDB may be waiting for a
/// replacement, or the drain may depend on an operator or an admission webhook that it has evicted.
pub(crate) async fn during_drain(
    pass: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<Outcome> {
    if !are_awaited(pass, node) {
        entry.workloads = None;
        return Ok(Outcome::Proceed);
    }
    let wait = entry
        .workloads
        .take()
        .filter(|wait| wait.phase == WorkloadPhase::Evicting)
        .unwrap_or_else(|| new_wait(WorkloadPhase::Evicting, pass.now, MIN_INTERVAL));
    entry.workloads = Some(wait.clone());
    if let Some(message) = poll(pass, node, entry).await? {
        return Ok(Outcome::Wait(message));
    }
    if wait.next_check_time > Some(Time(pass.now)) {
        return Ok(Outcome::Proceed);
    }
    check_all(pass, node, entry, wait).await
}

/// Reads only the workload that the node is waiting for, which takes two requests. Returns the
/// message of the wait if nothing has changed, and `None` if all workloads have to be checked.
pub(crate) async fn poll(
    pass: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<Option<String>> {
    let Some(wait) = entry.workloads.clone() else {
        return Ok(None);
    };
    if current_phase(&wait, pass.now) != wait.phase || !are_awaited(pass, node) {
        return Ok(None);
    }
    let record = RecordedWorkloads::from_node(node).only_named(wait.waiting_for.as_deref());
    let (situation, counts) = observe(pass, node, &record, wait.phase).await?;
    let verdict = situation.evaluate(&counts, deadline(pass, node, entry, &wait));
    Ok(next_wait(&wait, &verdict)
        .filter(|(next, _)| next.phase == wait.phase)
        .map(|(_, message)| message))
}

async fn check_all(
    pass: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
    wait: WorkloadWait,
) -> Result<Outcome> {
    let record = RecordedWorkloads::from_node(node).without_daemon_sets();
    let (situation, counts) = observe(pass, node, &record, current_phase(&wait, pass.now)).await?;
    let verdict = situation.evaluate(&counts, deadline(pass, node, entry, &wait));
    if let Some((next, message)) = next_wait(&wait, &verdict) {
        entry.workloads = Some(next);
        return Ok(Outcome::Wait(message));
    }
    match verdict {
        DrainVerdict::RepairFirst(other) => Ok(Outcome::YieldTo(other.to_owned())),
        DrainVerdict::FailUpgradedNodes(missing_replicas) => {
            fail_nodes::fail_upgraded_nodes(pass, &record, &missing_replicas).await?;
            Ok(Outcome::Release)
        }
        DrainVerdict::Proceed | DrainVerdict::AwaitScheduling(_) | DrainVerdict::AwaitReady(_) => {
            // If the drain stays held up, the checks become less frequent.
            let since = wait.since.as_ref().map_or(pass.now, |since| since.0);
            let interval = pass
                .now
                .duration_since(since)
                .clamp(MIN_INTERVAL, MAX_INTERVAL);
            entry.workloads = Some(WorkloadWait {
                since: wait.since,
                ..new_wait(wait.phase, pass.now, interval)
            });
            Ok(Outcome::Proceed)
        }
    }
}

async fn observe<'a>(
    pass: &'a ReconcileContext<'_>,
    node: &Node,
    record: &'a RecordedWorkloads,
    phase: WorkloadPhase,
) -> Result<(BeforeCommand<'a>, WorkloadCounts)> {
    let situation = BeforeCommand {
        phase,
        protected: &record.protected,
        next_repair: pass.next_repair.as_deref(),
    };
    let runs = Runs::default();
    let counts = read::count_workloads(pass, node, record, &runs, Extent::All, |missing| {
        situation.matters(missing)
    })
    .await?;
    Ok((situation, counts))
}

/// Returns whether the wait has timed out. The timer restarts as long as a node that was cordoned
/// before the wait started is still out of service, because a replacement may need a database that
/// is down with that node.
fn deadline(
    pass: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
    wait: &WorkloadWait,
) -> Deadline {
    if pass.recorded_entries().any(|other| {
        other.step.is_some_and(NodeStep::is_out_of_service) && other.claim_time <= wait.since
    }) {
        restart_workloads(entry, pass.now);
    }
    let timeouts = pass.timeouts(name(node), entry.step);
    Deadline::after(timeouts.remaining(entry, Some(WaitReason::WorkloadsNotReady), pass.now))
}

fn new_wait(phase: WorkloadPhase, now: Timestamp, until_check: SignedDuration) -> WorkloadWait {
    WorkloadWait {
        phase,
        since: Some(Time(now)),
        next_check_time: now.checked_add(until_check).ok().map(Time),
        ..WorkloadWait::default()
    }
}

fn current_phase(wait: &WorkloadWait, now: Timestamp) -> WorkloadPhase {
    match wait.phase {
        WorkloadPhase::Scheduling if wait.next_check_time <= Some(Time(now)) => {
            WorkloadPhase::Starting
        }
        phase => phase,
    }
}

/// Returns the state and the message of the wait, or `None` if the verdict is not to wait.
fn next_wait(wait: &WorkloadWait, verdict: &DrainVerdict<'_>) -> Option<(WorkloadWait, String)> {
    let mut next = wait.clone();
    let message = match verdict {
        DrainVerdict::AwaitScheduling(workload) => {
            next.waiting_for = Some(workload.to_string());
            format!("Waiting until the evicted Pods of {workload} are scheduled.")
        }
        DrainVerdict::AwaitReady(missing) => {
            if wait.phase == WorkloadPhase::Scheduling {
                next.phase = WorkloadPhase::Starting;
            }
            next.waiting_for = Some(missing.workload.to_string());
            next.next_check_time = None;
            let pod = missing.pods.on_upgraded_nodes().next().map(|(_, pod)| pod);
            format!(
                "Waiting for a replacement on a rebooted node: {}.",
                missing.describe_with(pod)
            )
        }
        DrainVerdict::Proceed
        | DrainVerdict::RepairFirst(_)
        | DrainVerdict::FailUpgradedNodes(_) => return None,
    };
    Some((next, message))
}
