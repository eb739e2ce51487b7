//! The steps that reboot the node: `AwaitingReboot` and Rebooting.

use api_types::agent::{RebootCode, StepResult};
use api_types::nodeop::{NodeReason, NodeStatus, NodeStep};
use api_types::{NodeExt as _, PodExt as _};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::ResourceExt as _;
use operator_runtime::api::Result;

use super::disruption::{Preparation, rebooted, replaced, satisfy_preconditions};
use super::pods::{self, Created};
use crate::annotations::claims::{self, NodeEvent};
use crate::cleanup;
use crate::drain;
use crate::node::control_plane;
use crate::node::preconditions::{self, Check, NodeAction, Unmet, has_rebooted};
use crate::objects::{RebootDeadline, reboot_pod, reboot_pod_name};
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::entry::{StepOutcome, cause_of_wait, set_warning, warning};
use crate::state::observed::{MIN_AGE, Progress, is_lost, progress};
use crate::state::reason::WaitReason;

/// Prepares the node for its reboot. If it has got new Pods since its drain, it is drained again.
pub(super) async fn awaiting_reboot(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<StepOutcome> {
    let name = node.name_any();
    if reconcile.is_replaced {
        return Ok(replaced("after its command, so the node was not rebooted"));
    }
    match satisfy_preconditions(reconcile, &name, entry, NodeAction::Reboot).await? {
        Preparation::Done(_) => {}
        // After the command, the advice that matters is not to reboot the node.
        Preparation::Evicting(_, mut drain) => {
            drain.next_step = None;
            return Ok(drain.outcome());
        }
        Preparation::Pending(outcome) => return Ok(outcome),
    }
    if entry.internal.boot_id.is_none() {
        entry.internal.boot_id = claims::read_boot_id(reconcile.context, &name).await?;
    }
    if entry.internal.boot_id.is_none() {
        let message = "The command succeeded. The reboot waits until the node reports its boot ID.";
        return Ok(StepOutcome::wait(WaitReason::NodeNotReady, message));
    }
    if reconcile.node_op.spec.drains() && drain::has_unused_volumes(reconcile, &name).await? {
        let message = "The command succeeded. The reboot waits until the volumes of evicted Pods \
             are detached, for two minutes at most.";
        return Ok(StepOutcome::wait(WaitReason::VolumesAttached, message));
    }
    Ok(StepOutcome::Next(NodeStep::Rebooting))
}

/// Creates the Pod that ends the recorded boot, and waits until the node is Ready in another one.
pub(super) async fn rebooting(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<StepOutcome> {
    let name = node.name_any();
    if has_rebooted(node, entry) {
        // A cache may show an earlier boot than the recorded one.
        let live = claims::read_node(reconcile.context, &name).await?;
        return Ok(match live {
            Some(live) if has_rebooted(&live, entry) => rebooted(entry),
            _ => StepOutcome::InProgress,
        });
    }
    if let Some(successor) = rejoined_as(reconcile, node) {
        let message = format!(
            "The node's machine has joined as Node {successor}, so it needs a fixed hostname."
        );
        return Ok(StepOutcome::wait(WaitReason::NodeNotReady, message));
    }
    let Some(pod) = pods::find_pod(reconcile, &reboot_pod_name(reconcile.node_op, &name)).await?
    else {
        return create_reboot_pod(reconcile, node, entry).await;
    };
    record_reports(&pod, entry);
    // Replacing the Pod is safe, because the new Pod can only end the same boot, before the same
    // deadline.
    if is_lost(&pod) && limit(reconcile, entry).is_some() {
        return pods::replace_pod(reconcile, &pod).await;
    }
    if !node.is_ready() {
        return Ok(StepOutcome::InProgress);
    }
    withdraw_unless_safe(reconcile, &name, entry, &pod).await?;
    if let Some(failure) = warning(entry, NodeReason::RebootRequestFailed) {
        let reason = WaitReason::RebootRequestFailed;
        return Ok(StepOutcome::wait(reason, failure));
    }
    Ok(match progress(&pod) {
        Progress::Starting(Some(waiting)) => {
            StepOutcome::wait(WaitReason::PodNotStarting, waiting.message)
        }
        _ => StepOutcome::InProgress,
    })
}

/// Returns the name of a new Node with the system UUID of this node, which is down: the machine has
/// come back under another name. Nodes that existed before the claim do not count, because all
/// boards of some models have the same UUID.
fn rejoined_as<'a>(reconcile: &'a ReconcileContext<'_>, node: &Node) -> Option<&'a String> {
    if node.is_ready() {
        return None;
    }
    let machine = node.system_uuid()?;
    let claimed = reconcile
        .recorded_entry(&node.name_any())?
        .internal
        .claim_time
        .clone();
    let not_before = claimed.max(node.creation_timestamp());
    reconcile
        .nodes
        .iter()
        .find(|(_, other)| {
            other.system_uuid() == Some(machine) && other.creation_timestamp() > not_before
        })
        .map(|(name, _)| name)
}

/// Repeats the precondition check for a reboot Pod that has not started, or whose request the host
/// has rejected. Deletes the Pod if the check fails, because the Pod could otherwise reboot the
/// node minutes after the preconditions were checked. The Pod stays if the node is gone, is not
/// Ready or has already rebooted.
async fn withdraw_unless_safe(
    reconcile: &ReconcileContext<'_>,
    name: &str,
    entry: &NodeStatus,
    pod: &Pod,
) -> Result<()> {
    let is_late =
        matches!(pod.phase(), None | Some("Pending")) && pods::age(reconcile, pod) >= MIN_AGE;
    if !is_late && warning(entry, NodeReason::RebootRequestFailed).is_none() {
        return Ok(());
    }
    match preconditions::check(reconcile, name, entry, NodeAction::Reboot).await {
        Ok(
            Check::Passed { .. }
            | Check::Failed(Unmet::NodeGone | Unmet::AlreadyRebooted | Unmet::NodeNotReady(_)),
        ) => Ok(()),
        Ok(Check::Failed(_)) => cleanup::delete_pod(reconcile.context, pod).await,
        Err(error) => {
            cleanup::delete_pod(reconcile.context, pod).await?;
            Err(error)
        }
    }
}

/// Creates the reboot Pod if its preconditions still hold, and otherwise goes back to prepare
/// again.
async fn create_reboot_pod(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<StepOutcome> {
    let name = node.name_any();
    let prepare_again = Ok(StepOutcome::Next(NodeStep::AwaitingReboot));
    // Read the clock before the check, so that no request lies between the check and the creation
    // of the Pod.
    let clock_lead = control_plane::clock_lead(reconcile.context, &name).await?;
    let kept_pods = match preconditions::check(reconcile, &name, entry, NodeAction::Reboot).await? {
        Check::Passed { kept_pods, .. } => kept_pods,
        Check::Failed(Unmet::AlreadyRebooted) => return Ok(rebooted(entry)),
        // An earlier Pod may have rebooted the node and been deleted since.
        Check::Failed(Unmet::NodeGone | Unmet::NodeNotReady(_)) => {
            return Ok(StepOutcome::InProgress);
        }
        Check::Failed(_) => return prepare_again,
    };
    // The status has to name these Pods before they restart.
    if kept_pods.record(entry) {
        return prepare_again;
    }
    let (Some(boot), Some(limit)) = (&entry.internal.boot_id, limit(reconcile, entry)) else {
        // The deadline has passed. If the reboot timeout leaves room for a new one, go back a step,
        // which records it.
        let timeouts = reconcile.timeouts(&name, entry.step);
        if timeouts.reboot_not_after(entry, reconcile.now) > reconcile.now {
            return prepare_again;
        }
        let message = cause_of_wait(entry);
        let last = WaitReason::recorded_in(entry).map(|reason| StepOutcome::wait(reason, message));
        return Ok(last.unwrap_or(StepOutcome::InProgress));
    };
    // Move the deadline to the node's clock. If that clock is ahead, the Pod would otherwise expire
    // at once.
    let limit = RebootDeadline {
        not_after: limit
            .not_after
            .checked_add(clock_lead)
            .unwrap_or(limit.not_after),
        ..limit
    };
    let pod = reboot_pod(
        reconcile.node_op,
        &name,
        &reconcile.context.settings,
        boot,
        limit,
    );
    match pods::create_pod(reconcile, pod).await? {
        Created::Rejected(outcome) => Ok(outcome),
        Created::Pod(_) => {
            claims::announce(
                reconcile.context,
                node,
                &reconcile.owner,
                NodeEvent::Rebooting,
            )
            .await;
            Ok(StepOutcome::InProgress)
        }
    }
}

/// Returns the recorded deadline of the reboot Pod, unless it has passed.
fn limit(reconcile: &ReconcileContext<'_>, entry: &NodeStatus) -> Option<RebootDeadline> {
    let not_after = entry.internal.reboot_not_after.as_ref()?.0;
    let seconds = not_after.as_second() - reconcile.now.as_second();
    (seconds > 0).then_some(RebootDeadline { not_after, seconds })
}

/// Turns the termination messages of the reboot Pod into warnings.
pub(super) fn record_reports(pod: &Pod, entry: &mut NodeStatus) {
    let results = pod
        .app_statuses()
        .flat_map(|container| [&container.last_state, &container.state])
        .filter_map(|state| state.as_ref()?.terminated.as_ref()?.message.as_ref())
        .map(|message| StepResult::from(message.as_str()));
    for result in results {
        let reason = match result.code() {
            Some(RebootCode::RequestFailed | RebootCode::Expired) => {
                NodeReason::RebootRequestFailed
            }
            Some(RebootCode::Forced) => NodeReason::RebootForced,
            None => continue,
        };
        // The first report has the cause, and an expiry is only its consequence.
        if warning(entry, reason).is_none() {
            set_warning(entry, reason, Some(&result.text));
        }
    }
}
