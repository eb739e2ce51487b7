//! The `Soaking` step: the node is uncordoned, its workloads come back, and the node and its Pods
//! then stay Ready. The rules for the workloads are in `workload_rules::wait::after_reboot`.

mod situation;

use api_types::NodeExt as _;
use api_types::names::ANNOTATION_WORKLOADS;
use api_types::nodeop::{NodeOpSpec, NodeReason, NodeStatus, Soak, WorkloadWait};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use operator_runtime::api::Result;
use workload_rules::counts::MissingReplicas;
use workload_rules::ids::Runs;
use workload_rules::record::RecordedWorkloads;
use workload_rules::wait::after_reboot::{Wait, WorkloadAction};
use workload_rules::workload::Workload;

use self::situation::Cluster;
use super::evidence::{self, Judgment};
use super::fail_nodes::{self, Afterward, StepVerdict};
use super::{excuses, log, read, resources, shortfall, taints_and_devices};
use crate::annotations::claims::cordoned_by;
use crate::annotations::writer;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::entry::{StepOutcome, set_warning};
use crate::state::observed::name;
use crate::state::reason::WaitReason;
use crate::state::text::first_few;
use crate::state::timeouts::{Timer, min_ready, restart_soak};

/// Starts the wait for the workloads of a node that has passed its verification. Each boot gets the
/// whole timeout. A node that keeps rebooting still times out, because its verifications add up.
pub(crate) fn await_workloads(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) {
    let timeouts = reconcile.timeouts(name(node), entry.step);
    timeouts.set_elapsed(entry, Timer::Workloads, 0, reconcile.now);
    entry.internal.workloads = Some(WorkloadWait::default());
}

/// Uncordons the node, and waits until it and its workloads have been Ready for `minReadySeconds`
/// without interruption.
pub(crate) async fn soaking(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
    verify_output: String,
) -> Result<StepVerdict> {
    let spec = &reconcile.node_op.spec;
    let is_first =
        entry.internal.soak.is_none() && entry.reason != Some(NodeReason::WorkloadsNotReady);
    if spec.disrupts() && (is_first || cordoned_by(node).is_some()) {
        writer::update(reconcile.context, name(node), |record| {
            record.uncordon(&reconcile.owner);
        })
        .await?;
    }
    if spec.rollout.workload_timeout() == 0 {
        entry.internal.workloads = None;
    }
    if entry.internal.workloads.is_some() && RecordedWorkloads::is_unreadable(node) {
        let why = format!(
            "The node's workloads are unknown, because its annotation {ANNOTATION_WORKLOADS} \
             cannot be read. Check them, and remove the annotation."
        );
        let wait = StepOutcome::wait(WaitReason::RequestRejected, why);
        return Ok(StepVerdict::Own(wait));
    }
    restart_after_outage(reconcile, node, entry);
    if node.is_ready()
        && let Some(verdict) = check_workloads(reconcile, node, entry).await?
    {
        return Ok(verdict);
    }
    let outcome = continue_soak(spec, node, entry, verify_output, reconcile.now);
    // This wait follows that for the workloads, which may install a driver or remove a taint.
    if node.is_ready()
        && let Some(wait) = taints_and_devices::wait(reconcile, node, entry).await?
    {
        return Ok(StepVerdict::Own(wait));
    }
    if matches!(outcome, StepOutcome::Completed(_))
        && evidence::judge(reconcile, node, entry).await? == Judgment::Pending
    {
        return Ok(StepVerdict::Own(StepOutcome::InProgress));
    }
    Ok(StepVerdict::Own(outcome))
}

/// Decides whether the soak is over, now that no workload is missing. Starts one if there is none.
fn continue_soak(
    spec: &NodeOpSpec,
    node: &Node,
    entry: &mut NodeStatus,
    verify_output: String,
    now: Timestamp,
) -> StepOutcome {
    let soak = entry.internal.soak.get_or_insert_with(|| Soak {
        since: Time(now),
        ready_transition_time: node.readiness_since().map(Time),
    });
    if let Err(cause) = node.readiness() {
        let message = format!("The command succeeded, but the node is no longer Ready: {cause}.");
        return StepOutcome::wait(WaitReason::NodeNotReady, message);
    }
    let awaits_check = entry
        .internal
        .workloads
        .as_ref()
        .is_some_and(|wait| wait.next_check_time.is_some());
    if awaits_check || now.duration_since(soak.since.0) < min_ready(spec) {
        return StepOutcome::InProgress;
    }
    StepOutcome::Completed(verify_output)
}

/// Starts the soak again if the node has not been Ready all along.
fn restart_after_outage(reconcile: &ReconcileContext<'_>, node: &Node, entry: &mut NodeStatus) {
    let was_ready = matches!(
        entry.reason,
        None | Some(NodeReason::WorkloadsNotReady | NodeReason::NewTaintOrLostDevice)
    );
    let has_recovered = node.is_ready() && !was_ready;
    // The node's clock may be wrong, so its time is only compared with its own earlier value.
    let transition = node.readiness_since().map(Time);
    let ended = entry
        .internal
        .soak
        .take_if(|soak| has_recovered || soak.ready_transition_time != transition);
    if ended.is_some()
        && let Some(wait) = load(reconcile, node, entry)
    {
        store(reconcile, node, entry, wait.after_outage());
    }
}

/// Advances the state machine that waits for the node's workloads, if a check is due. Returns
/// `None` if the soak continues.
///
/// When a node becomes Ready, its Pods may still have their status from the previous boot. By this
/// step the status is current, because the kubelet has since reported the verify Pod.
async fn check_workloads(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<Option<StepVerdict>> {
    let Some(wait) = load(reconcile, node, entry).filter(|wait| wait.needs_counts(reconcile.now))
    else {
        return Ok(None);
    };
    let mut record = RecordedWorkloads::from_node(node);
    let excused = &entry.internal.excused_workloads;
    record
        .ready
        .retain(|workload, _| !excused.contains_key(&workload.to_string()));
    let mut situation = cluster(reconcile).situation(node, entry, &record);
    situation.has_kept_resources = wait.timer.has_expired()
        && resources::are_kept(reconcile.context, name(node), entry).await?;
    let runs = Runs::from_status(&wait.state.runs);
    let matters = |missing: &MissingReplicas| wait.matters(missing, &situation);

    if wait.state.waiting_for.is_some() && !wait.timer.has_expired() {
        let awaited = record.only_named(wait.state.waiting_for.as_deref());
        let counts = read::count_workloads(reconcile, node, &awaited, &runs, matters).await?;
        let (next, action) = wait.clone().next(&counts, &situation);
        if let WorkloadAction::Wait(missing) = action {
            log::verdict("workloads", &counts, wait.timer, action.into());
            store(reconcile, node, entry, next);
            return Ok(Some(StepVerdict::Own(waiting_for(missing))));
        }
    }
    let counts = read::count_workloads(reconcile, node, &record, &runs, matters).await?;
    let timer = wait.timer;
    let (next, action) = wait.next(&counts, &situation);
    log::verdict("workloads", &counts, timer, (&action).into());
    let missing_replicas: Vec<&MissingReplicas> = counts.missing_replicas.iter().collect();
    store(reconcile, node, entry, next);
    act(reconcile, node, entry, &record, &missing_replicas, action).await
}

/// Returns what the action means for this node. `None` if the soak continues.
async fn act(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
    record: &RecordedWorkloads,
    missing_replicas: &[&MissingReplicas],
    action: WorkloadAction<'_>,
) -> Result<Option<StepVerdict>> {
    let fail_others = |outcome| {
        let suspects = fail_nodes::suspects(reconcile.node_op, record, missing_replicas);
        StepVerdict::FailOthers(suspects, Afterward::Continue(outcome))
    };
    let not_back = |entry: &mut NodeStatus, explanation: &str| {
        let names = first_few(missing_replicas, ", ", |missing| missing.describe());
        let message = format!("Not back after the reboot: {names}. {explanation}");
        warn(entry, record, Some(message));
        // The warning is written before the release of the node removes its workload record.
        StepOutcome::InProgress
    };
    Ok(Some(match action {
        WorkloadAction::Wait(missing) => StepVerdict::Own(waiting_for(missing)),
        WorkloadAction::Returned => {
            warn(entry, record, None);
            return Ok(None);
        }
        WorkloadAction::Watch => return Ok(None),
        WorkloadAction::FailThisNode(evidence) => {
            let failure = fail_nodes::failure(reconcile.node_op, name(node), entry, &evidence);
            fail_others(failure)
        }
        WorkloadAction::RepairFirst(other) => {
            let workloads = record.only(missing_replicas.iter().map(|missing| &missing.workload));
            let is_added = writer::update(reconcile.context, other, |record| {
                fail_nodes::add_to_record(record, &workloads)
            });
            if is_added.await? != Some(true) {
                return Ok(missing_replicas
                    .first()
                    .map(|missing| StepVerdict::Own(waiting_for(missing))));
            }
            entry.internal.workloads = None;
            let explanation = format!("They are checked again after the repair of {other}.");
            StepVerdict::Own(not_back(entry, &explanation))
        }
        WorkloadAction::FailUpgradedNodes => {
            fail_others(not_back(entry, "The nodes with these Pods have failed."))
        }
        WorkloadAction::Excuse(excused) => {
            if !excuses::note(entry, &excused) {
                entry.internal.workloads = None;
            }
            StepVerdict::Own(not_back(entry, "The node is not known to be the cause."))
        }
        WorkloadAction::Warn => {
            let is_missing = |workload: &Workload| {
                missing_replicas
                    .iter()
                    .any(|missing| missing.workload == *workload)
            };
            let explanation = match shortfall::find(reconcile, node, is_missing).await? {
                Some(found) => found.why(),
                // The Pods may be on a node that the failed upgrade has rebooted.
                None if reconcile.node_op.purpose().is_rollback() => "Check their Pods.".to_owned(),
                None => {
                    "Nothing points to a rebooted node as the cause. Check their Pods.".to_owned()
                }
            };
            StepVerdict::Own(not_back(entry, &explanation))
        }
    }))
}

fn cluster<'a>(reconcile: &'a ReconcileContext<'_>) -> Cluster<'a> {
    Cluster {
        node_op: reconcile.node_op,
        nodes: &reconcile.nodes,
        repairs: &reconcile.repairs,
        next_repair: reconcile.next_repair.as_deref(),
        observed: &reconcile.observed,
        now: reconcile.now,
    }
}

/// Returns `None` if the node does not wait for workloads.
fn load(reconcile: &ReconcileContext<'_>, node: &Node, entry: &NodeStatus) -> Option<Wait> {
    let timeouts = reconcile.timeouts(name(node), entry.step);
    Some(Wait {
        state: entry.internal.workloads.clone()?,
        timer: timeouts.wait_timer(entry, Timer::Workloads, reconcile.now),
        soak_start: entry.internal.soak.as_ref().map(|soak| soak.since.0),
    })
}

fn store(reconcile: &ReconcileContext<'_>, node: &Node, entry: &mut NodeStatus, wait: Wait) {
    if wait.soak_start.is_none() && entry.internal.soak.take().is_some() {
        restart_soak(entry, reconcile.now);
    }
    let timeouts = reconcile.timeouts(name(node), entry.step);
    let seconds = wait.timer.elapsed_seconds;
    timeouts.set_elapsed(entry, Timer::Workloads, seconds, reconcile.now);
    entry.internal.workloads = Some(wait.state);
}

fn waiting_for(missing: &MissingReplicas) -> StepOutcome {
    let message = format!("Waiting for {}.", missing.describe());
    StepOutcome::wait(WaitReason::WorkloadsNotReady, message)
}

/// Sets the warning about the workloads that the node does not wait for.
fn warn(entry: &mut NodeStatus, record: &RecordedWorkloads, not_back: Option<String>) {
    let omitted = record.omitted.map(|omitted| {
        format!("The node has too many workloads, so {omitted} were not checked after the reboot.")
    });
    let sentences: Vec<String> = not_back.into_iter().chain(omitted).collect();
    let message = (!sentences.is_empty()).then(|| sentences.join(" "));
    set_warning(entry, NodeReason::WorkloadsNotReady, message.as_deref());
}
