//! Says in the status of a failed upgrade what has become of its failed nodes since: whether they
//! have fallen back, or were rolled back. Pure.
//!
//! The messages of a failure end with advice, such as to roll the node back. That advice would be
//! wrong now, so each message is built again from `failure` in the node's entry, which has only the
//! cause.

use api_types::agent::{UpgradeCode, code_of};
use api_types::conditions::{Reason, types};
use api_types::nodeop::{
    CordonOwner, FailedNode, FailedState, FallbackPhase, ImageVerdict, NextStep, NodeOp, NodePhase,
    NodeReason, NodeState, NodeStatus, NodeStep, main_failure,
};
use api_types::nodeopupgrade::{
    Deferral, FollowUpStatus, NodeOpUpgrade, NodeOpUpgradeStatus, UpgradePhase,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use operator_runtime::conditions;
use operator_runtime::text::one_line;

use super::{MAX_CONDITION_MESSAGE_BYTES, set};

/// Maximum number of names in a list of nodes. The others are counted.
const MAX_NAMES: usize = 3;

/// Says that the failed nodes are going to be rolled back, while other nodes are still in progress.
/// Their messages would otherwise advise a rollback by hand.
pub(super) fn announce(status: &mut NodeOpUpgradeStatus) {
    for (name, entry) in &mut status.node_statuses {
        if entry.may_have_booted_image() {
            entry.message = Some(format!(
                "{}. The node is rolled back once no other node is in progress.{}",
                failure(entry),
                describe_fallback(name, entry)
            ));
        }
    }
}

/// Returns a space and the advice about a failed node, or nothing if its cause has the advice.
fn describe_next_step(name: &str, node: FailedNode) -> String {
    node.next_step
        .describe(name)
        .map_or_default(|advice| format!(" {advice}"))
}

/// Returns a space and the sentences about the node's fallback, or nothing if it has none.
fn describe_fallback(name: &str, entry: &NodeStatus) -> String {
    entry
        .fallback
        .as_ref()
        .filter(|fallback| fallback.phase != FallbackPhase::Cancelled)
        .and_then(|_| entry.describe_fallback(name))
        .map_or_default(|fallback| format!(" {fallback}"))
}

/// Copies the fallbacks of failed nodes and their messages from the NodeOp, which follows them
/// after it has finished. Returns `true` if a fallback has changed, or a node has come back or was
/// rolled back by hand.
pub(crate) fn follow_fallbacks(status: &mut NodeOpUpgradeStatus, node_op: &NodeOp) -> bool {
    let Some(reported) = &node_op.status else {
        return false;
    };
    let mut has_changed = false;
    for (name, current) in &reported.node_statuses {
        let Some(entry) = status.node_statuses.get_mut(name) else {
            continue;
        };
        let has_new_fallback = entry.fallback.is_some() && entry.fallback != current.fallback;
        // The result of an automatic rollback has messages of its own.
        let has_just_left = status.rollback.is_none()
            && current.internal.has_left_image
            && !entry.internal.has_left_image;
        let has_just_returned = entry.internal.has_returned != current.internal.has_returned;
        if !has_new_fallback && !has_just_returned && !has_just_left {
            continue;
        }
        entry.internal.has_left_image |= has_just_left;
        entry.internal.has_returned = current.internal.has_returned;
        entry.fallback.clone_from(&current.fallback);
        entry.message.clone_from(&current.message);
        status.message.clone_from(&reported.message);
        has_changed = true;
    }
    has_changed
}

/// Gives all conditions the message of the status.
pub(crate) fn copy_message_to_conditions(status: &mut NodeOpUpgradeStatus) {
    let message = status.message.as_deref().unwrap_or_default();
    for condition in &mut status.conditions {
        condition.message = one_line(message, MAX_CONDITION_MESSAGE_BYTES);
    }
}

/// Returns the status of a failed upgrade with this rollback, which `node_op` carries out.
pub(crate) fn with_rollback(
    mut status: NodeOpUpgradeStatus,
    upgrade: &NodeOpUpgrade,
    rollback: &FollowUpStatus,
    node_op: Option<&NodeOp>,
    now: Timestamp,
) -> NodeOpUpgradeStatus {
    for (name, node) in &rollback.nodes {
        match status.node_statuses.get_mut(name) {
            Some(entry) if entry.has_succeeded() => describe_follower(entry, node),
            Some(entry) => describe_node(name, entry, node),
            None => {}
        }
    }
    status.rollback = Some(rollback.clone());
    let rolled_back: Vec<&String> = rollback
        .nodes
        .keys()
        .filter(|name| status.is_rolled_back(name))
        .collect();
    status.rolled_back = (!rolled_back.is_empty()).then(|| names(&rolled_back));
    let cause = cause(&status);
    let mut status = if rollback.is_finished() {
        finished(status, upgrade, rollback, &cause, now)
    } else {
        in_progress(status, upgrade, rollback, node_op, &cause, now)
    };
    let attempt = status.history.first();
    let rolled_back = attempt.map(|attempt| rolled_back_among(&status, &attempt.failed_nodes));
    if let Some((attempt, rolled_back)) = status.history.first_mut().zip(rolled_back) {
        attempt.rolled_back_nodes = rolled_back;
    }
    status
}

/// Returns those of the failed nodes that were rolled back.
pub(super) fn rolled_back_among(status: &NodeOpUpgradeStatus, failed: &[String]) -> Vec<String> {
    failed
        .iter()
        .filter(|name| status.is_rolled_back(name))
        .cloned()
        .collect()
}

/// Describes a node that had completed, and follows the failed nodes.
fn describe_follower(entry: &mut NodeStatus, rollback: &NodeStatus) {
    entry.internal.follows_rollback |= rollback.has_succeeded()
        || rollback.step.is_some_and(NodeStep::has_drained)
        || rollback.state.is_some_and(NodeState::is_changed);
    let why = rollback.message.as_deref().unwrap_or_default();
    let state = match FailedNode::assess(entry, Some(rollback)).state {
        FailedState::RollingBack => "The node is being rolled back.".to_owned(),
        FailedState::RolledBack => format!(
            "The node was rolled back to its previous image.{}",
            describe_version(rollback)
        ),
        _ if rollback.phase == NodePhase::Failed => format!("Its rollback has failed. {why}"),
        _ => format!("The node keeps the image. {why}"),
    };
    entry.message = Some(format!(
        "The node had completed, but the image has failed on another. {state}"
    ));
}

fn describe_node(name: &str, entry: &mut NodeStatus, rollback: &NodeStatus) {
    let why = rollback.message.as_deref().unwrap_or_default();
    let fallback = describe_fallback(name, entry);
    let node = FailedNode::assess(entry, Some(rollback));
    let state = match node.state {
        // "Rolled back" would sound like a second step back.
        FailedState::RollingBack if entry.has_fallen_back() => {
            "The rollback verifies the node's fallback, and makes it permanent.".to_owned()
        }
        FailedState::RollingBack => "The node is being rolled back.".to_owned(),
        FailedState::RolledBack => {
            entry
                .cordon
                .take_if(|owner| *owner != CordonOwner::Administrator && rollback.cordon.is_none());
            let outcome = if entry.has_fallen_back() {
                "The node's fallback is verified and permanent."
            } else {
                "The node was rolled back to its previous image."
            };
            let cordon = entry.cordon.map_or("", |_| " It keeps its earlier cordon.");
            let damage = remaining_damage(rollback).unwrap_or_default();
            let code = entry.report.as_deref().and_then(code_of);
            let files = match warning(rollback, NodeReason::CommandWarning) {
                // A verification that has found the fallback has named the files already.
                Some(files) if code != Some(UpgradeCode::FellBack) => format!(" {files}"),
                _ => String::new(),
            };
            format!(
                "{outcome}{}{files}{cordon}{damage}{}",
                describe_version(rollback),
                describe_next_step(name, node)
            )
        }
        _ if rollback.phase == NodePhase::Failed => {
            format!("The rollback has failed too. {why}{fallback}")
        }
        _ => format!("The node was not rolled back. {why}{fallback}"),
    };
    entry.message = Some(format!("{}. {state}", failure(entry)));
}

/// Returns a space and the version that a rollback has verified. The previous image may be an older
/// release that has failed on other nodes.
fn describe_version(rollback: &NodeStatus) -> String {
    rollback
        .report
        .as_deref()
        .and_then(|report| report.split_once(' '))
        .map_or_default(|(_, version)| format!(" It runs {version}."))
}

/// Returns a space and the sentences about the workloads that a rollback has not brought back.
fn remaining_damage(rollback: &NodeStatus) -> Option<String> {
    // Status compaction may have left only the reason.
    let why = warning(rollback, NodeReason::WorkloadsNotReady).or(rollback.message.as_deref());
    let why = why.map_or_default(|why| format!(" {why}"));
    let damage = format!(" The damage is not over.{why}");
    rollback.leaves_workloads_down().then_some(damage)
}

fn warning(entry: &NodeStatus, reason: NodeReason) -> Option<&str> {
    let found = entry.warnings.iter().find(|known| known.reason == reason)?;
    Some(&found.message)
}

/// Returns the cause of a node's failure, without a full stop. Status compaction leaves only a
/// reason.
fn failure(entry: &NodeStatus) -> &str {
    let failure = entry.internal.failure.as_deref().or(entry.cause());
    failure.unwrap_or_default().trim_end_matches('.')
}

/// Returns the sentences that say why the upgrade has failed.
fn cause(status: &NodeOpUpgradeStatus) -> String {
    let deferral = status
        .accepted
        .as_ref()
        .and_then(|accepted| accepted.deferral);
    let edit = if deferral == Some(Deferral::NodeFailed) {
        " The last edit waits for a retry or a new image."
    } else {
        ""
    };
    match main_failure(&status.node_statuses) {
        Some((name, entry)) => {
            format!(
                "The upgrade has failed on {name}: {}.{edit}",
                failure(entry)
            )
        }
        None => format!("The upgrade has failed.{edit}"),
    }
}

/// Returns the reason and the message of a rollback that is not progressing. A pause or a problem
/// keeps its own reason, which alerts rely on.
pub(crate) fn rollback_wait(node_op: &NodeOp) -> Option<(Reason, &str)> {
    let condition = conditions::find(&node_op.status.as_ref()?.conditions, types::PROGRESSING)?;
    let reason = Reason::from_condition(condition)?;
    (condition.status != "True").then_some((reason, &condition.message))
}

/// Returns a space and the sentence about the nodes that were rolled back, if there are any.
fn describe_rolled_back(status: &NodeOpUpgradeStatus) -> String {
    status
        .rolled_back
        .as_ref()
        .map_or_default(|names| format!(" Rolled back to the previous image: {names}."))
}

fn in_progress(
    mut status: NodeOpUpgradeStatus,
    upgrade: &NodeOpUpgrade,
    rollback: &FollowUpStatus,
    node_op: Option<&NodeOp>,
    cause: &str,
    now: Timestamp,
) -> NodeOpUpgradeStatus {
    let reported = node_op
        .and_then(|node_op| node_op.status.clone())
        .unwrap_or_default();
    status.phase = Some(UpgradePhase::Running);
    status.completion_time = None;
    status.current = reported.current;
    let nodes: Vec<&String> = rollback
        .nodes
        .iter()
        .filter(|(_, node)| !node.phase.is_terminal())
        .map(|(name, _)| name)
        .collect();
    let detail = reported.message.map(|message| format!(" {message}"));
    let message = format!(
        "{cause}{} Rolling back {}.{}",
        describe_rolled_back(&status),
        names(&nodes),
        detail.unwrap_or_default()
    );
    let wait = node_op.and_then(rollback_wait).map(|(reason, _)| reason);
    let progressing = wait.is_none().then_some(types::PROGRESSING);
    let reason = wait.unwrap_or(Reason::RollingBack);
    set(status, upgrade, progressing, reason, &message, now)
}

fn finished(
    mut status: NodeOpUpgradeStatus,
    upgrade: &NodeOpUpgrade,
    rollback: &FollowUpStatus,
    cause: &str,
    now: Timestamp,
) -> NodeOpUpgradeStatus {
    status.phase = Some(UpgradePhase::Failed);
    let first_reported = upgrade
        .status
        .as_ref()
        .filter(|stored| {
            stored
                .rollback
                .as_ref()
                .is_some_and(FollowUpStatus::is_finished)
        })
        .and_then(|stored| stored.completion_time.clone());
    status.completion_time = first_reported.or(Some(Time(now)));
    status.current = None;
    let rolled_back = describe_rolled_back(&status);
    let problem = |phase| {
        rollback
            .nodes
            .iter()
            .find(|(name, node)| node.phase == phase && !status.is_rolled_back(name))
    };
    let problem = problem(NodePhase::Failed).or(problem(NodePhase::Completed));
    let damage = rollback
        .nodes
        .iter()
        .filter(|(name, _)| status.is_rolled_back(name))
        .find_map(|(_, node)| remaining_damage(node));
    let not_rolled_back = problem.map(|(name, node)| {
        let what = match node.phase {
            // The advice of its NodeOp, such as to raise a timeout, starts no second rollback.
            NodePhase::Failed => {
                format!("The rollback of {name} has failed too, and is not repeated.")
            }
            _ => format!("The node {name} was not rolled back."),
        };
        let fallback = status
            .node_statuses
            .get(name)
            .map_or_default(|entry| describe_fallback(name, entry));
        let why = node.message.as_deref().unwrap_or_default();
        let others: Vec<&String> = rollback
            .nodes
            .keys()
            .filter(|other| *other != name && !status.is_rolled_back(other))
            .collect();
        let others = if others.is_empty() {
            String::new()
        } else {
            format!(" Not rolled back either: {}.", names(&others))
        };
        format!(" {what} {why}{fallback}{others}")
    });
    let reason = if damage.is_none() && problem.is_none() {
        Reason::RolledBack
    } else {
        Reason::RollbackFailed
    };
    let upgraded = status
        .describe_upgraded_nodes()
        .map(|text| format!(" {text}"));
    let rest: String = [damage, not_rolled_back, upgraded]
        .into_iter()
        .flatten()
        .collect();
    let next_step = problem
        .into_iter()
        .chain(&rollback.nodes)
        .find_map(|(name, _)| {
            let mut node = status.failed_node(name)?;
            // The workload has failed on two machines, so its placement is not the cause.
            if node.next_step == NextStep::CheckPlacement
                && rollback.verdict() == ImageVerdict::Proven
            {
                node.next_step = NextStep::SetWorkingImage;
            }
            Some(describe_next_step(name, node))
        })
        .unwrap_or_default();
    let message = format!("{cause}{rolled_back}{rest}{next_step}");
    set(status, upgrade, Some(types::FAILED), reason, &message, now)
}

/// Returns the first few names, and how many more there are.
fn names(nodes: &[&String]) -> String {
    let shown: Vec<&str> = nodes
        .iter()
        .take(MAX_NAMES)
        .map(|name| name.as_str())
        .collect();
    match nodes.len() - shown.len() {
        0 => shown.join(", "),
        more => format!("{}, and {more} more", shown.join(", ")),
    }
}
