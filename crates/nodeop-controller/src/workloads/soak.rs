//! The step Soaking: the node is uncordoned, its workloads come back, and the node and its Pods
//! then stay Ready.

use api_types::nodeop::{NodeReason, NodeStatus, NodeStep, Soak, WorkloadPhase, WorkloadWait};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;
use operator_runtime::api::Result;

use super::claim::waits_for_addons;
use super::counts::{MissingReplicas, WorkloadCounts};
use super::evaluate::{AfterReboot, Capacity, Deadline, SoakVerdict};
use super::fail_nodes;
use super::pods::Runs;
use super::read::{self, Extent};
use super::record::RecordedWorkloads;
use super::workload::Workload;
use crate::annotations::claims::{self, claimed_by, cordoned_by};
use crate::annotations::repair::needs_repair;
use crate::objects::role_of;
use crate::observe::capacity::takes_pods;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::entry::{StepOutcome, is_disrupted, is_finished, set_warning};
use crate::state::observed::{is_schedulable, name, readiness, readiness_since};
use crate::state::reason::WaitReason;
use crate::state::text::first_few;
use crate::state::timeouts::{SETTLE_TIME, min_ready, restart_workloads};

/// Time between two checks of workloads that are back. A restart in between is noticed too.
const CHECK_INTERVAL: SignedDuration = SignedDuration::from_mins(1);

/// Uncordons the node, and waits until it and its workloads have been Ready for `minReadySeconds`
/// without interruption.
pub(crate) async fn soaking(
    pass: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
    verify_output: String,
) -> Result<StepOutcome> {
    let spec = &pass.node_op.spec;
    let is_first = entry.soak.is_none() && entry.reason != Some(NodeReason::WorkloadsNotReady);
    if spec.disrupts() && (is_first || cordoned_by(node).is_some()) {
        claims::uncordon(pass.context, name(node), &pass.owner).await?;
    }
    if spec.rollout.workload_timeout() == 0 {
        entry.workloads = None;
    }
    restart_after_outage(node, entry);
    if readiness(node).is_ok()
        && let Some(outcome) = check_workloads(pass, node, entry).await?
    {
        return Ok(outcome);
    }
    let soak = entry.soak.get_or_insert_with(|| Soak {
        since: Time(pass.now),
        ready_transition_time: readiness_since(node).map(Time),
    });
    if let Err(cause) = readiness(node) {
        let message = format!("The command succeeded, but the node is no longer Ready: {cause}.");
        return Ok(StepOutcome::Wait(WaitReason::NodeNotReady, message));
    }
    let awaits_check = entry
        .workloads
        .as_ref()
        .is_some_and(|wait| wait.next_check_time.is_some());
    if awaits_check || pass.now.duration_since(soak.since.0) < min_ready(spec) {
        return Ok(StepOutcome::InProgress);
    }
    Ok(StepOutcome::Completed(verify_output))
}

/// Starts the soak again if the node has not been Ready all along. Restarts of Pods during that
/// outage do not count.
fn restart_after_outage(node: &Node, entry: &mut NodeStatus) {
    let has_recovered = readiness(node).is_ok()
        && !matches!(entry.reason, None | Some(NodeReason::WorkloadsNotReady));
    // The node's clock may be wrong, so its time is only compared with its own earlier value.
    let transition = readiness_since(node).map(Time);
    let ended = entry
        .soak
        .take_if(|soak| has_recovered || soak.ready_transition_time != transition);
    if ended.is_some()
        && let Some(wait) = &mut entry.workloads
    {
        forget_runs(wait);
    }
}

fn forget_runs(wait: &mut WorkloadWait) {
    wait.next_check_time = None;
    wait.runs.clear();
}

/// Checks the workloads in the node's record, if a check is due. Returns `None` if the soak
/// continues.
///
/// When a node becomes Ready, its Pods may still have their status from the previous boot. By this
/// step the status is current, because the kubelet has since reported the verify Pod.
async fn check_workloads(
    pass: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<Option<StepOutcome>> {
    let is_due = |wait: &WorkloadWait| wait.next_check_time <= Some(Time(pass.now));
    let Some(mut wait) = entry.workloads.clone().filter(is_due) else {
        return Ok(None);
    };
    let record = RecordedWorkloads::from_node(node);
    let situation = situation(pass, node, entry, &record, wait.phase);
    let runs = Runs::from_status(&wait.runs);
    let read = |record, extent| {
        read::count_workloads(pass, node, record, &runs, extent, |missing| {
            situation.matters(missing)
        })
    };

    // As long as one workload is missing, the others need no request.
    let awaited = record.only_named(wait.waiting_for.as_deref());
    let mut counts = read(&awaited, Extent::First).await?;
    if counts.missing_replicas.is_empty() {
        counts = read(&record, Extent::First).await?;
    }
    let timeouts = pass.timeouts(name(node), entry.step);
    if counts
        .missing_replicas
        .iter()
        .any(|missing| missing.pods.has_restarted)
    {
        timeouts.interrupt_soak(entry, pass.now);
        forget_runs(&mut wait);
    }
    // An application may need a database that is down with another node, so its timeout restarts
    // until that node is back. If only DaemonSet Pods are missing, the timeout does not restart.
    let lacks_application = counts
        .missing_replicas
        .iter()
        .any(|missing| !missing.workload.is_daemon_set());
    if lacks_application && is_slower_node_disrupted(pass, entry) {
        restart_workloads(entry, pass.now);
    }
    let remaining = timeouts.remaining(entry, Some(WaitReason::WorkloadsNotReady), pass.now);
    let deadline = Deadline::after(remaining);
    if deadline == Deadline::Passed && !counts.missing_replicas.is_empty() {
        counts = read(&record, Extent::All).await?;
    }

    let verdict = situation.evaluate(&counts.missing_replicas, deadline);
    act(pass, node, entry, wait, &record, &counts, verdict).await
}

/// Returns `true` if another node, which was cordoned before this node came back, is still running
/// its command, rebooting or being verified. A node that waits for its reboot counts only if it is
/// paused or protected, because otherwise it may be waiting for this node.
fn is_slower_node_disrupted(pass: &ReconcileContext<'_>, entry: &NodeStatus) -> bool {
    let is_unavailable = |other: &NodeStatus| match other.step {
        Some(NodeStep::Running | NodeStep::Rebooting | NodeStep::Verifying) => true,
        Some(NodeStep::AwaitingReboot) => {
            matches!(
                other.reason,
                Some(NodeReason::Paused | NodeReason::Protected)
            )
        }
        _ => false,
    };
    pass.recorded_entries()
        .any(|other| is_unavailable(other) && other.claim_time <= entry.since)
}

async fn act(
    pass: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
    wait: WorkloadWait,
    record: &RecordedWorkloads,
    counts: &WorkloadCounts,
    verdict: SoakVerdict<'_>,
) -> Result<Option<StepOutcome>> {
    let missing_replicas: Vec<&MissingReplicas> = counts.missing_replicas.iter().collect();
    let (next_phase, explanation) = match verdict {
        SoakVerdict::Back => {
            if wait.phase == WorkloadPhase::Returning {
                warn(entry, record, None);
            }
            if has_settled(pass, entry) {
                restart_workloads(entry, pass.now);
            }
            // Pods on this node may crash, and an operator or an upgraded control plane may be
            // about to create Pods.
            let may_change = !counts.runs.is_empty()
                || counts.may_grow.is_some()
                || (waits_for_addons(pass, node) && record.ready.keys().any(Workload::is_addon));
            let at_least = if may_change {
                SETTLE_TIME
            } else {
                SignedDuration::ZERO
            };
            entry.workloads = Some(until_next_check(pass, entry, &wait, &counts.runs, at_least));
            return Ok(None);
        }
        SoakVerdict::Wait(missing) => return Ok(Some(wait_for(missing, entry, wait))),
        SoakVerdict::WaitForOtherNode(missing) => {
            restart_workloads(entry, pass.now);
            return Ok(Some(wait_for(missing, entry, wait)));
        }
        SoakVerdict::FailThisNode(evidence) => {
            fail_nodes::fail_upgraded_nodes(pass, record, &missing_replicas).await?;
            return Ok(Some(fail_nodes::failure(
                pass.node_op,
                name(node),
                entry,
                &evidence,
            )));
        }
        SoakVerdict::FailUpgradedNodes => {
            fail_nodes::fail_upgraded_nodes(pass, record, &missing_replicas).await?;
            (
                Some(WorkloadPhase::WatchingOwnPods),
                "The nodes with these Pods have failed.".to_owned(),
            )
        }
        SoakVerdict::RepairFirst(other) => {
            let workloads = record.only(missing_replicas.iter().map(|missing| &missing.workload));
            if fail_nodes::add_to_record(pass, other, workloads)
                .await?
                .is_none()
            {
                return Ok(missing_replicas
                    .first()
                    .map(|first| wait_for(first, entry, wait)));
            }
            (
                None,
                format!("They are checked again after the repair of {other}."),
            )
        }
        SoakVerdict::Warn => (
            Some(WorkloadPhase::Watching),
            "Nothing points to a rebooted node as the cause. Check their Pods.".to_owned(),
        ),
    };
    let names = first_few(&counts.missing_replicas, ", ", MissingReplicas::describe);
    warn(
        entry,
        record,
        Some(format!("Not back after the reboot: {names}. {explanation}")),
    );
    restart_workloads(entry, pass.now);
    entry.workloads = next_phase.map(|phase| WorkloadWait {
        phase,
        ..WorkloadWait::default()
    });
    // The warning is written before the release of the node removes its record.
    Ok(Some(StepOutcome::InProgress))
}

fn wait_for(missing: &MissingReplicas, entry: &mut NodeStatus, wait: WorkloadWait) -> StepOutcome {
    entry.workloads = Some(WorkloadWait {
        waiting_for: Some(missing.workload.to_string()),
        next_check_time: None,
        ..wait
    });
    let message = format!("Waiting for {}.", missing.describe());
    StepOutcome::Wait(WaitReason::WorkloadsNotReady, message)
}

/// Returns `true` if no Pod on the node has restarted for a minute. The timeout then starts again,
/// so that a slow start and one later crash do not add up. Late in the step this returns `false`,
/// because a Pod that crashes every few minutes would otherwise never time out.
fn has_settled(pass: &ReconcileContext<'_>, entry: &NodeStatus) -> bool {
    let spec = &pass.node_op.spec;
    let timeout = SignedDuration::from_secs(spec.rollout.workload_timeout().into());
    let (Some(soak), Some(step_start)) = (&entry.soak, &entry.since) else {
        return false;
    };
    pass.now.duration_since(soak.since.0) >= CHECK_INTERVAL
        && pass.now.duration_since(step_start.0) < timeout + min_ready(spec)
}

fn situation<'a>(
    pass: &'a ReconcileContext<'_>,
    node: &Node,
    entry: &NodeStatus,
    record: &RecordedWorkloads,
    phase: WorkloadPhase,
) -> AfterReboot<'a> {
    // A retry reinstalls no node, so do not wait for the other failed nodes to recover.
    let follows_failure = record.inherited && entry.recheck.is_none();
    // Defer only to a repair of the same role. Otherwise, healthy control-plane nodes would get the
    // image before the broken worker.
    let is_next_in_order = |other: &&str| {
        pass.nodes
            .get(*other)
            .is_some_and(|other| role_of(other) == role_of(node))
    };
    AfterReboot {
        phase,
        capacity: capacity(pass, node, entry, record),
        waits_for_addons: waits_for_addons(pass, node),
        next_repair: if follows_failure {
            pass.next_repair.as_deref().filter(is_next_in_order)
        } else {
            None
        },
    }
}

fn capacity(
    pass: &ReconcileContext<'_>,
    node: &Node,
    entry: &NodeStatus,
    record: &RecordedWorkloads,
) -> Capacity {
    // While this node is only verified again, no other node is reinstalled or rebooted.
    let do_others_advance = entry.recheck.is_none();
    // An inherited record may count Pods on any failed node, even one that this operation does not
    // select.
    let is_broken = |other: &Node| {
        pass.repairs.contains(name(other))
            || (do_others_advance
                && record.inherited
                && claimed_by(other).is_none()
                && needs_repair(&pass.node_op.spec, other))
    };
    let is_expected_back = |other: &Node| {
        if is_schedulable(other) {
            is_broken(other)
                && do_others_advance
                && !pass.recorded_entry(name(other)).is_some_and(is_finished)
        } else {
            is_broken(other) || takes_pods(other, pass.now)
        }
    };
    let is_cordoned_by_us =
        |other: &NodeStatus| is_disrupted(other) && other.step != Some(NodeStep::Soaking);
    if is_schedulable(node) && !pass.nodes.values().any(|other| is_expected_back(other)) {
        Capacity::Complete
    } else if do_others_advance && pass.recorded_entries().any(is_cordoned_by_us) {
        Capacity::NodeInProgress
    } else {
        Capacity::Reduced
    }
}

/// Returns the state after a check that has found nothing missing. It has no next check if the soak
/// is over. Workloads that have just come back are watched for `at_least` this time.
fn until_next_check(
    pass: &ReconcileContext<'_>,
    entry: &NodeStatus,
    before: &WorkloadWait,
    runs: &Runs,
    at_least: SignedDuration,
) -> WorkloadWait {
    let since = entry.soak.as_ref().map_or(pass.now, |soak| soak.since.0);
    let mut remaining =
        min_ready(&pass.node_op.spec).saturating_sub(pass.now.duration_since(since));
    let is_just_back = before.next_check_time.is_none();
    if is_just_back {
        remaining = remaining.max(at_least);
    }
    let next = pass
        .now
        .checked_add(remaining.min(CHECK_INTERVAL))
        .unwrap_or(pass.now);
    WorkloadWait {
        phase: match before.phase {
            WorkloadPhase::Returning => WorkloadPhase::Watching,
            phase => phase,
        },
        runs: runs.to_status(),
        next_check_time: remaining.is_positive().then_some(Time(next)),
        ..WorkloadWait::default()
    }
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
