//! Releases a node that gets its result, and says in what state it is left.

use std::collections::BTreeMap;

use api_types::NodeExt as _;
use api_types::nodeop::{
    CordonOwner, NodeOpSpec, NodePhase, NodeReason, NodeState, NodeStatus, NodeStep, RebootStatus,
};
use api_types::{Purpose, advice};
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use operator_runtime::api::Result;
use operator_runtime::text::one_line;
use workload_rules::placement::has_substitute;
use workload_rules::record::RecordedWorkloads;

use crate::annotations::claims::Cordon;
use crate::annotations::marks::{Attempt, Service};
use crate::annotations::writer;
use crate::cleanup;
use crate::node::recheck;
use crate::observe::capacity::takes_pods;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::entry::{MAX_MESSAGE_BYTES, StepOutcome, failure, set_warning, warning};
use crate::state::explanation::Explanation;
use crate::state::reason::{FailureReason, WaitReason};
use crate::state::text::sentences;
use crate::workloads::inventory::{self, Ending};
use crate::workloads::shortfall;

/// Maximum size of the next step that a command names, in bytes.
const MAX_NEXT_STEP_BYTES: usize = 680;

/// Whether the Pods of a node could run elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Capacity {
    /// Another node can take them.
    Elsewhere,
    /// They stay Pending for as long as the node is cordoned.
    OnlyHere,
}

/// Removes the operation's claim from the node, and the cordon unless it has to stay. Returns the
/// outcome with a description of the node's state. `node` is `None` if the Node is gone.
pub(super) async fn finish(
    reconcile: &ReconcileContext<'_>,
    name: &str,
    node: Option<&Node>,
    entry: &mut NodeStatus,
    outcome: StepOutcome,
) -> Result<StepOutcome> {
    let spec = &reconcile.node_op.spec;
    let mut service = Service::Limited;
    let cordon = if let StepOutcome::Failed(reason, _) = &outcome {
        // A reboot Pod must not outlive the result of its node.
        cleanup::delete_node_pods(
            reconcile.context,
            reconcile.node_op,
            name,
            cleanup::FailedPods::Keep,
        )
        .await?;
        let state = match reason {
            FailureReason::DaemonSetNotReady
            | FailureReason::Unresolved(WaitReason::WorkloadsNotReady) => NodeState::Unverified,
            _ => entry.state.unwrap_or_else(|| state_after(entry.step, node)),
        };
        // A reboot would not apply a change that is undone.
        let is_guarded = spec.fallback_after_seconds.is_some();
        let state = match state {
            NodeState::NotRebooted if is_guarded && entry.internal.unconfirmed.is_some() => {
                NodeState::Changed
            }
            state => state,
        };
        entry.state = Some(state);
        entry.reboot_status = reboot_after_failure(spec, entry);
        if entry.reboot_status == Some(RebootStatus::Cancelled) || !spec.reboot_on_success {
            set_warning(entry, NodeReason::PodsKept, None);
        }
        let capacity = capacity(reconcile, name, state);
        let may_be_uncordoned = (entry.step == Some(NodeStep::Verifying)
            || entry.pending_failure().is_some())
            && entry.internal.claim_time.is_some()
            && spec.cordons();
        let is_automatic_rollback = reconcile.node_op.purpose().is_automatic_rollback();
        let cordon = match cordon_after_failure(spec, entry.step, state, (*reason).into(), capacity)
        {
            // The next attempt of the upgrade deletes its rollback, and would lose that cordon.
            Cordon::TakeOver if is_automatic_rollback && node.is_some_and(Node::is_cordoned) => {
                Cordon::Keep
            }
            Cordon::TakeOver if may_be_uncordoned => Cordon::Restore,
            cordon => cordon,
        };
        if cordon == Cordon::RemoveAny && capacity == Capacity::Elsewhere {
            service = Service::Resumed;
        }
        cordon
    } else if matches!(outcome, StepOutcome::Completed(_)) {
        Cordon::RemoveAny
    } else {
        Cordon::RemoveOwn
    };
    if let Some(node) = node
        && matches!(outcome, StepOutcome::Completed(_))
        && !spec.reboot_on_success
    {
        warn_of_missing_pods(reconcile, node, entry).await;
    }
    let was_cordoned = spec.cordons() && entry.internal.claim_time.is_some() && node.is_some();
    // A node that has never had a slot has no claim. It needs a release only if it has the cordon
    // of an earlier operation.
    if spec.disrupts() && (entry.is_in_progress() || node.is_some_and(Node::is_cordoned)) {
        let ending = ending(spec, entry, &outcome);
        let attempt = Attempt::new(reconcile.node_op, &reconcile.context.settings, entry);
        let left = writer::update(reconcile.context, name, |record| {
            let mut fallback = None;
            match outcome {
                StepOutcome::Failed(..) => {
                    fallback = record.fail(attempt, service);
                    // `teardown::sweep` removes the claim once the Node is readable and the
                    // operation has finished.
                    if !record.is_readable() {
                        return (fallback, was_cordoned.then_some(CordonOwner::Operation));
                    }
                }
                StepOutcome::Completed(_) => record.succeed(attempt),
                _ => {}
            }
            let cordon = inventory::release(record, &reconcile.owner, cordon, ending);
            (fallback, cordon)
        });
        let (fallback, cordon) = left.await?.unwrap_or_default();
        entry.fallback = fallback.map(|fallback| fallback.to_status());
        entry.cordon = cordon;
    }

    if matches!(outcome, StepOutcome::Completed(_)) {
        recheck::watch(reconcile.node_op, entry, reconcile.now);
    }
    if let StepOutcome::Failed(_, why) = &outcome
        && reconcile.node_op.purpose().boots_new_image()
    {
        entry.internal.failure = entry
            .state
            .is_some_and(NodeState::is_changed)
            .then(|| failure(&why.cause));
    }
    Ok(describe(
        outcome,
        reconcile.node_op.purpose(),
        name,
        node,
        entry,
        was_cordoned,
    ))
}

/// Uncordons the nodes that have failed earlier, if a failure in this pass leaves no other node for
/// their Pods. `entries` contains the results of the pass, which the cache of Nodes does not show
/// yet.
pub(crate) async fn uncordon_last_nodes(
    reconcile: &ReconcileContext<'_>,
    entries: &mut BTreeMap<String, NodeStatus>,
) -> Result<()> {
    let was_in_progress = |name: &str| {
        reconcile
            .recorded_entry(name)
            .is_some_and(NodeStatus::is_in_progress)
    };
    if !entries
        .iter()
        .any(|(name, entry)| entry.phase == NodePhase::Failed && was_in_progress(name))
    {
        return Ok(());
    }
    let is_available = |node: &Node| match entries.get_key_value(&node.name_any()) {
        Some((_, entry)) if entry.is_in_progress() => true,
        Some((name, entry)) if was_in_progress(name) => entry.cordon.is_none() && node.is_ready(),
        _ => node.is_schedulable(),
    };
    let needed: Vec<String> = entries
        .iter()
        .filter(|(_, entry)| entry.cordon == Some(CordonOwner::Operation))
        .map(|(name, _)| name.clone())
        .filter(|name| {
            reconcile
                .nodes
                .get(name)
                .is_some_and(|node| node.is_ready())
        })
        .filter(|name| !has_substitute(&reconcile.nodes, name, is_available))
        .collect();
    for (name, entry) in entries.iter_mut().filter(|(name, _)| needed.contains(name)) {
        let remaining = writer::update(reconcile.context, name, |record| {
            inventory::release(record, &reconcile.owner, Cordon::RemoveOwn, Ending::Other)
        });
        entry.cordon = remaining.await?.flatten();
        if entry.cordon.is_none() {
            let message = "The node was uncordoned after its failure, because no other node is \
                           left for its Pods.";
            set_warning(entry, NodeReason::OtherNodesNotReady, Some(message));
        }
    }
    Ok(())
}

/// Adds the state of the node and the next step to the message of its result.
fn describe(
    outcome: StepOutcome,
    purpose: Purpose,
    name: &str,
    node: Option<&Node>,
    entry: &NodeStatus,
    was_cordoned: bool,
) -> StepOutcome {
    let reason = match &outcome {
        // A reboot also times out while its preconditions cannot be checked.
        StepOutcome::Failed(..) if entry.reason == Some(NodeReason::RequestRejected) => {
            entry.reason
        }
        StepOutcome::Failed(reason, _) => Some((*reason).into()),
        _ => None,
    };
    let complete = |why: Explanation| {
        let facts = describe_node(purpose, node, entry, was_cordoned);
        let next_step = match (why.next_step, reason) {
            // The node agent and the soak name the next step themselves.
            (Some(next_step), _) => Some(one_line(&next_step, MAX_NEXT_STEP_BYTES)),
            (None, Some(reason)) => advice::for_failure(purpose, entry, reason)
                .or_else(|| WaitReason::from_node_reason(reason)?.next_step())
                .map(str::to_owned),
            (None, None) if entry.cordon == Some(CordonOwner::EarlierOperation) => {
                Some(format!("If it works, run `kubectl uncordon {name}`"))
            }
            (None, None) => None,
        };
        // The fallback comes first, whatever else the cause suggests.
        let fallback = entry
            .fallback
            .as_ref()
            .filter(|fallback| fallback.time.is_some());
        let next_step = fallback
            .and_then(|_| entry.describe_fallback(name))
            .or(next_step);
        let afterward = match (entry.state, node) {
            (Some(NodeState::Down), Some(node)) => advice::for_down_node(purpose, node, entry),
            _ if fallback.is_none() => entry.describe_fallback(name),
            _ => None,
        };
        let rest = [facts, next_step, afterward];
        let rest = sentences(rest.iter().flatten().map(String::as_str));
        if rest.is_empty() {
            return why.cause;
        }
        let room = MAX_MESSAGE_BYTES.saturating_sub(rest.len() + ". ".len());
        sentences([one_line(&why.cause, room).as_str(), &rest])
    };
    match outcome {
        StepOutcome::Failed(reason, why) if reason != FailureReason::Replaced => {
            StepOutcome::failed(reason, complete(why))
        }
        StepOutcome::Completed(output) => StepOutcome::Completed(complete(output.into())),
        StepOutcome::Skipped(why) => StepOutcome::Skipped(complete(why.into())),
        outcome => outcome,
    }
}

/// Returns the sentence about the state and the cordon of a node, if there is anything to say.
fn describe_node(
    purpose: Purpose,
    node: Option<&Node>,
    entry: &NodeStatus,
    was_cordoned: bool,
) -> Option<String> {
    let state = node.and(entry.state);
    let cordon = match entry.cordon {
        Some(CordonOwner::Operation)
            if node.is_some_and(|node| RecordedWorkloads::from_node(node).evicts_pinned) =>
        {
            Some("was left cordoned. Until its uncordon, Pods that fit no other node stay Pending")
        }
        Some(owner) => Some(describe_cordon(owner)),
        None => {
            (was_cordoned && state.is_some_and(NodeState::is_changed)).then_some("is schedulable")
        }
    };
    // Nothing updates the message of a rollback when its node comes back.
    let lasting = state.filter(|state| *state != NodeState::Down || !purpose.is_rollback());
    let facts: Vec<&str> = [lasting.and_then(describe_state), cordon]
        .into_iter()
        .flatten()
        .collect();
    (!facts.is_empty()).then(|| format!("The node {}", facts.join(" and ")))
}

/// Warns if an operation without a reboot leaves a workload without some of its Pods. Such an
/// operation waits for no workload, so nothing else would report that on its last node.
async fn warn_of_missing_pods(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) {
    let record = RecordedWorkloads::from_node(node);
    let was_here = |workload: &_| record.ready.contains_key(workload);
    match shortfall::find(reconcile, node, was_here).await {
        // An ordered StatefulSet may only be waiting for a Pod that needs this node's uncordon.
        Ok(Some(found)) if found.is_refused() || found.unready.is_none() => {
            set_warning(entry, NodeReason::WorkloadsNotReady, Some(&found.cause()));
        }
        Ok(_) => {}
        // The node has to be released in any case, and the alert does not depend on the warning.
        Err(error) => tracing::warn!(%error, "failed to count the replacements of evicted pods"),
    }
}

fn ending(spec: &NodeOpSpec, entry: &NodeStatus, outcome: &StepOutcome) -> Ending {
    let is_changed = entry.state.is_some_and(NodeState::is_changed);
    match outcome {
        StepOutcome::Failed(FailureReason::Replaced, _) if !is_changed => Ending::Interrupted,
        // The replacements of the evicted Pods may still be starting when the next drain begins.
        StepOutcome::Failed(..) if !is_changed && spec.drains() => Ending::Interrupted,
        _ if !spec.reboot_on_success => Ending::Other,
        StepOutcome::Completed(_) if warning(entry, NodeReason::WorkloadsNotReady).is_some() => {
            Ending::RebootedShort
        }
        StepOutcome::Completed(_) => Ending::Rebooted,
        _ if is_changed => Ending::Failed,
        _ => Ending::Other,
    }
}

/// Returns the state of a node that has failed in this step.
fn state_after(step: Option<NodeStep>, node: Option<&Node>) -> NodeState {
    let is_ready = node.is_some_and(Node::is_ready);
    match step {
        None | Some(NodeStep::Preflight | NodeStep::Waiting) => NodeState::NotStarted,
        Some(NodeStep::Draining | NodeStep::Starting) => NodeState::Unchanged,
        Some(NodeStep::Running | NodeStep::Soaking | NodeStep::Unknown) => NodeState::Changed,
        Some(NodeStep::AwaitingReboot) => NodeState::NotRebooted,
        Some(NodeStep::Rebooting) if is_ready => NodeState::NotRebooted,
        Some(NodeStep::Rebooting) => NodeState::Down,
        Some(NodeStep::Verifying) => NodeState::Unverified,
    }
}

/// Finds out whether the Pods of a node that has failed in this state could run elsewhere.
fn capacity(reconcile: &ReconcileContext<'_>, name: &str, state: NodeState) -> Capacity {
    // If the node was changed, other nodes in progress are no substitute: two nodes that fail at
    // once would both stay cordoned. If the node is unchanged, they do count, so that it keeps the
    // cordon of an earlier failure.
    let is_available = |other: &Node| {
        if state.is_changed() {
            other.is_schedulable()
        } else {
            takes_pods(other, reconcile.now)
        }
    };
    if has_substitute(&reconcile.nodes, name, is_available) {
        Capacity::Elsewhere
    } else {
        Capacity::OnlyHere
    }
}

/// Decides what happens to the cordon of a node that has failed in this step.
fn cordon_after_failure(
    spec: &NodeOpSpec,
    step: Option<NodeStep>,
    state: NodeState,
    reason: NodeReason,
    capacity: Capacity,
) -> Cordon {
    let is_uncordoned = step == Some(NodeStep::Soaking);
    let needs_cordon = reason == NodeReason::DaemonSetNotReady && spec.cordons();
    if capacity == Capacity::OnlyHere || (is_uncordoned && !needs_cordon) {
        Cordon::RemoveAny
    } else if !state.is_changed() {
        // Nothing has repaired the node, so the cordon of an earlier failure stays.
        Cordon::RemoveOwn
    } else if spec.uncordon_on_failure && reason != NodeReason::RebootTimedOut {
        Cordon::RemoveAny
    } else if is_uncordoned {
        Cordon::Restore
    } else {
        Cordon::TakeOver
    }
}

/// Returns the reboot status of a failed node.
fn reboot_after_failure(spec: &NodeOpSpec, entry: &NodeStatus) -> Option<RebootStatus> {
    let has_started = entry.step.is_some_and(NodeStep::has_started_reboot);
    if spec.reboot_on_success && (!has_started || entry.internal.is_undone) {
        return Some(RebootStatus::Cancelled);
    }
    entry.reboot_status
}

/// Completes the sentence "The node …". Returns `None` where the cause of the failure describes the
/// state better.
fn describe_state(state: NodeState) -> Option<&'static str> {
    match state {
        NodeState::NotStarted | NodeState::Unchanged => Some("is unchanged"),
        NodeState::Changed | NodeState::Unverified => None,
        NodeState::NotRebooted => Some("has not rebooted after the command"),
        NodeState::Down => Some("is down"),
    }
}

/// Completes "the node …". The tense is past, because the message outlasts a rollback or an
/// uncordon by hand. docs/reasons.md says what removes each cordon.
fn describe_cordon(owner: CordonOwner) -> &'static str {
    match owner {
        CordonOwner::Operation => "was left cordoned",
        CordonOwner::EarlierOperation => "was left cordoned after an earlier failure",
        CordonOwner::Administrator => "was left cordoned, because no operation has set this cordon",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::state::entry::new_entry;
    use crate::testing::{at, node_op};

    #[test]
    fn possibly_broken_node_stays_cordoned() {
        let mut spec = node_op(&json!({"command": ["true"], "cordon": true})).spec;
        let cordon = |spec: &NodeOpSpec, step, reason, capacity| {
            let state = state_after(Some(step), None);
            cordon_after_failure(spec, Some(step), state, reason, capacity)
        };
        let failed = NodeReason::CommandFailed;
        for (step, capacity, expected) in [
            (NodeStep::Running, Capacity::Elsewhere, Cordon::TakeOver),
            (NodeStep::Running, Capacity::OnlyHere, Cordon::RemoveAny),
            (NodeStep::Draining, Capacity::Elsewhere, Cordon::RemoveOwn),
            (NodeStep::Starting, Capacity::Elsewhere, Cordon::RemoveOwn),
            (NodeStep::Soaking, Capacity::Elsewhere, Cordon::RemoveAny),
        ] {
            assert_eq!(cordon(&spec, step, failed, capacity), expected, "{step:?}");
        }
        spec.uncordon_on_failure = true;
        for (step, reason, expected) in [
            (NodeStep::Running, failed, Cordon::RemoveAny),
            (NodeStep::Draining, failed, Cordon::RemoveOwn),
            (
                NodeStep::Rebooting,
                NodeReason::RebootTimedOut,
                Cordon::TakeOver,
            ),
        ] {
            assert_eq!(cordon(&spec, step, reason, Capacity::Elsewhere), expected);
        }
    }

    #[test]
    fn reboot_is_cancelled_only_before_it_starts() {
        let spec = node_op(&json!({"command": ["true"], "rebootOnSuccess": true})).spec;
        let mut entry = new_entry(NodeStep::AwaitingReboot, None, at(0));
        entry.reboot_status = Some(RebootStatus::Pending);
        let cancelled = Some(RebootStatus::Cancelled);
        assert_eq!(reboot_after_failure(&spec, &entry), cancelled);
        entry.step = Some(NodeStep::Rebooting);
        assert_eq!(reboot_after_failure(&spec, &entry), entry.reboot_status);
    }
}
