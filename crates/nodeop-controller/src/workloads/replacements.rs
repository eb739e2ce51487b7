//! Waits for the replacements of evicted Pods before the command runs. The rules are in
//! `workload_rules::wait::before_command`.

use api_types::nodeop::{NodeStatus, NodeStep, ReplacementPhase};
use k8s_openapi::api::core::v1::Node;
use operator_runtime::api::Result;
use workload_rules::counts::{MissingReplicas, WorkloadCounts};
use workload_rules::ids::Runs;
use workload_rules::record::RecordedWorkloads;
use workload_rules::wait::before_command::{
    DrainState, ReplacementAction, Situation, Wait, releases_second_wave,
};
use workload_rules::workload::Workload;

use super::fail_nodes::{self, Suspect};
use super::{excuses, log, read};
use crate::annotations::claims::cordoned_by;
use crate::annotations::repair::needs_repair;
use crate::annotations::writer;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::observed::name;
use crate::state::timeouts::Timer;

/// What the replacements mean for a draining node.
#[derive(Debug)]
pub(crate) enum Outcome {
    Proceed,
    /// The node waits, with this message.
    Wait(String),
    /// These upgraded nodes fail. The draining node is unchanged, and gives up its slot.
    Fail(Vec<Suspect>),
    /// The node gives up its slot, until this other node is repaired or its excused workloads are
    /// whole.
    YieldTo(Option<String>),
}

/// Returns `true` if the node waits for replacements. A node that needs repair does not wait,
/// because the replacements may need what is broken on that node.
pub(crate) fn are_awaited(reconcile: &ReconcileContext<'_>, node: &Node) -> bool {
    let spec = &reconcile.node_op.spec;
    spec.drains()
        && spec.rollout.workload_timeout() > 0
        && !needs_repair(spec, node)
        && reconcile
            .nodes
            .keys()
            .any(|name| reconcile.is_upgraded(name))
}

/// Returns `true` if the drain has to keep its pinned Pods, which replacements may need to start.
pub(crate) fn hold_second_wave(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &NodeStatus,
) -> bool {
    are_awaited(reconcile, node)
        && !entry
            .internal
            .replacements
            .as_ref()
            .is_some_and(releases_second_wave)
}

/// Returns `true` while the node's drain is suspended, to see whether it has broken replacements.
pub(crate) fn is_in_trial(entry: &NodeStatus) -> bool {
    let wait = entry.internal.replacements.as_ref();
    wait.is_some_and(|wait| wait.phase == ReplacementPhase::Uncordoned)
}

/// Advances the state machine that waits for the replacements of evicted Pods. If this call can end
/// the wait, `node` must be read from the API server, because the cached Node may not have its
/// [`RecordedWorkloads`] annotation yet.
pub(crate) async fn advance(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
    drain: DrainState,
) -> Result<Outcome> {
    if !are_awaited(reconcile, node) {
        entry.internal.replacements = None;
        return Ok(Outcome::Proceed);
    }
    if is_in_trial(entry) && cordoned_by(node).is_some() {
        writer::update(reconcile.context, name(node), |record| {
            record.uncordon(&reconcile.owner);
        })
        .await?;
    }
    if let Some(message) = poll(reconcile, node, entry, drain).await? {
        return Ok(Outcome::Wait(message));
    }
    let record = RecordedWorkloads::from_node(node);
    let situation = situation(reconcile, &record, drain);
    let wait = load(reconcile, node, entry).resume(&situation);
    if !wait.needs_counts(reconcile.now) {
        store(reconcile, node, entry, wait);
        return Ok(Outcome::Proceed);
    }
    let counts = count(reconcile, node, &wait.awaited(&record)).await?;
    let timer = wait.timer;
    let (wait, action) = wait.next(&counts, &situation);
    log::verdict("replacements", &counts, timer, (&action).into());
    store(reconcile, node, entry, wait);
    Ok(match action {
        ReplacementAction::Proceed => Outcome::Proceed,
        ReplacementAction::AwaitScheduling(workload) => Outcome::Wait(scheduling_message(workload)),
        ReplacementAction::AwaitReady(missing) => Outcome::Wait(starting_message(missing, entry)),
        ReplacementAction::RepairFirst(other) => Outcome::YieldTo(Some(other.to_owned())),
        ReplacementAction::Excuse(excused) => {
            excuses::note(entry, &excused);
            Outcome::YieldTo(None)
        }
        ReplacementAction::FailUpgradedNodes(missing_replicas) => Outcome::Fail(
            fail_nodes::suspects(reconcile.node_op, &record, &missing_replicas),
        ),
    })
}

/// Counts only the workload that the node is waiting for. Returns the status message if that
/// workload still keeps the node in its phase, and otherwise changes nothing.
pub(crate) async fn poll(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
    drain: DrainState,
) -> Result<Option<String>> {
    let record = RecordedWorkloads::from_node(node);
    let situation = situation(reconcile, &record, drain);
    let wait = load(reconcile, node, entry).resume(&situation);
    if wait.state.waiting_for.is_none() || !are_awaited(reconcile, node) {
        return Ok(None);
    }
    let awaited = record.only_named(wait.state.waiting_for.as_deref());
    let counts = count(reconcile, node, &awaited).await?;
    let (next, action) = wait.clone().next(&counts, &situation);
    let message = match action {
        _ if next.state.phase != wait.state.phase => return Ok(None),
        ReplacementAction::AwaitScheduling(workload) => scheduling_message(workload),
        ReplacementAction::AwaitReady(missing) => starting_message(missing, entry),
        ReplacementAction::Proceed
        | ReplacementAction::RepairFirst(_)
        | ReplacementAction::Excuse(_)
        | ReplacementAction::FailUpgradedNodes(_) => return Ok(None),
    };
    log::verdict("replacements", &counts, wait.timer, action.into());
    store(reconcile, node, entry, next);
    Ok(Some(message))
}

fn situation<'a>(
    reconcile: &'a ReconcileContext<'_>,
    record: &'a RecordedWorkloads,
    drain: DrainState,
) -> Situation<'a> {
    Situation {
        drain,
        protected: &record.protected,
        out_of_service: reconcile
            .recorded_entries()
            .filter(|other| other.step.is_some_and(NodeStep::is_out_of_service))
            .map(|other| other.internal.claim_time.clone())
            .collect(),
        next_repair: reconcile.next_repair.as_deref(),
        now: reconcile.now,
    }
}

fn load(reconcile: &ReconcileContext<'_>, node: &Node, entry: &NodeStatus) -> Wait {
    let timeouts = reconcile.timeouts(name(node), entry.step);
    Wait {
        state: entry.internal.replacements.clone().unwrap_or_default(),
        timer: timeouts.wait_timer(entry, Timer::Replacements, reconcile.now),
    }
}

fn store(reconcile: &ReconcileContext<'_>, node: &Node, entry: &mut NodeStatus, wait: Wait) {
    let timeouts = reconcile.timeouts(name(node), entry.step);
    let seconds = wait.timer.elapsed_seconds;
    timeouts.set_elapsed(entry, Timer::Replacements, seconds, reconcile.now);
    entry.internal.replacements = Some(wait.state);
}

async fn count(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    record: &RecordedWorkloads,
) -> Result<WorkloadCounts> {
    let runs = Runs::default();
    let mut counts = read::count_workloads(reconcile, node, record, &runs, Wait::matters).await?;
    // A rollback never waits for a registry.
    if reconcile.node_op.purpose().is_rollback() {
        for missing in &mut counts.missing_replicas {
            missing.pods.excused.clear();
        }
    }
    Ok(counts)
}

fn scheduling_message(workload: &Workload) -> String {
    format!("Waiting until the evicted Pods of {workload} are scheduled.")
}

fn starting_message(missing: &MissingReplicas, entry: &NodeStatus) -> String {
    let pod = missing.pods.on_upgraded_nodes().next().map(|(_, pod)| pod);
    let trial = if is_in_trial(entry) {
        " This node is uncordoned meanwhile, in case the replacement needs one of its Pods."
    } else {
        ""
    };
    format!(
        "Waiting for a replacement on a rebooted node: {}.{trial}",
        missing.describe_with(pod.or(missing.pods.excused.values().next()))
    )
}
