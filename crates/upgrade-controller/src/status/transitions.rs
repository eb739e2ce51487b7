//! Reports status changes as Events and metrics: node results, and transitions of the upgrade
//! itself.

use api_types::conditions::{Reason, has_finished, types};
use api_types::nodeop::{FallbackPhase, NodePhase, NodeReason, NodeStatus};
use api_types::nodeopupgrade::{Deferral, NodeOpUpgradeStatus, UpgradePhase};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use operator_runtime::conditions;

use crate::node_result::NodeResult;

/// A change to report, with a node's result.
pub(crate) type Report = operator_runtime::report::Report<NodeResult>;

/// Returns the changes from `before` to `after`.
pub(crate) fn reports(before: &NodeOpUpgradeStatus, after: &NodeOpUpgradeStatus) -> Vec<Report> {
    let is_new = |(name, entry): &(&String, &NodeStatus)| {
        let known = before.node_statuses.get(*name);
        known.is_none_or(|known| known.phase != entry.phase || known.reason != entry.reason)
    };
    let node_reports = after
        .node_statuses
        .iter()
        .filter(is_new)
        .filter_map(|(name, entry)| node_report(name, entry));
    // The same result after an edit or a retry gets a new Event.
    let accepted = after.accepted.clone().unwrap_or_default();
    let retry = accepted.retry.unwrap_or_default();
    let key = format!("/{}/{retry}", accepted.generation);
    new_warnings(before, after)
        .chain(node_reports)
        .chain(recovery_failures(before, after))
        .chain(fallbacks(before, after))
        .chain(rollbacks(before, after))
        .chain(upgrade_change(before, after))
        .chain(new_exclusion(before, after))
        .chain(deferred_edit(before, after))
        .map(|report| Report {
            key: key.clone(),
            ..report
        })
        .collect()
}

fn node_report(name: &str, entry: &NodeStatus) -> Option<Report> {
    let message = entry.message.as_deref().unwrap_or_default();
    let (reason, result, note) = match entry.phase {
        NodePhase::Completed if entry.reason == Some(NodeReason::Skipped) => (
            "NodeSkipped",
            NodeResult::Skipped,
            format!("{name}: {message}"),
        ),
        NodePhase::Completed => (
            "NodeUpgraded",
            NodeResult::Upgraded,
            format!("{name} upgraded"),
        ),
        // Interrupted by an edit or a retry. The next NodeOp resumes this node.
        NodePhase::Failed if entry.reason == Some(NodeReason::Replaced) => return None,
        NodePhase::Failed => (
            Reason::NodeFailed.as_str(),
            NodeResult::Failed,
            format!("{name} failed: {message}"),
        ),
        NodePhase::Pending | NodePhase::Preflight | NodePhase::Running | NodePhase::Unknown => {
            if !entry.needs_attention() {
                return None;
            }
            let reason = entry.reason?;
            let note = format!("{name}: {message}");
            return Some(Report::warning(reason.into(), note).on_node(name));
        }
    };
    Some(Report {
        result: Some(result),
        warning: entry.phase == NodePhase::Failed,
        ..Report::normal(reason, note).on_node(name)
    })
}

/// Returns a report for each warning that the NodeOp has just added to a node.
fn new_warnings<'a>(
    before: &'a NodeOpUpgradeStatus,
    after: &'a NodeOpUpgradeStatus,
) -> impl Iterator<Item = Report> {
    after.node_statuses.iter().flat_map(|(name, entry)| {
        let then = before.node_statuses.get(name);
        entry
            .warnings
            .iter()
            .filter(move |warning| then.is_none_or(|then| !then.warnings.contains(warning)))
            .map(move |warning| {
                let note = format!("{name}: {}", warning.message);
                let report = if warning.needs_attention() {
                    Report::warning
                } else {
                    Report::normal
                };
                report(warning.reason.into(), note).on_node(name)
            })
    })
}

/// Returns a report for each node whose recovery system has just failed.
fn recovery_failures<'a>(
    before: &'a NodeOpUpgradeStatus,
    after: &'a NodeOpUpgradeStatus,
) -> impl Iterator<Item = Report> {
    after
        .recovery
        .iter()
        .flat_map(|recovery| &recovery.nodes)
        .filter_map(move |(name, node)| {
            let then = before
                .recovery
                .as_ref()
                .and_then(|recovery| recovery.nodes.get(name));
            let is_new = then.is_none_or(|then| then.phase != NodePhase::Failed);
            if node.phase != NodePhase::Failed
                || !is_new
                || node.reason == Some(NodeReason::Replaced)
            {
                return None;
            }
            let cause = node.message.as_deref().unwrap_or_default();
            let note = format!("The recovery system of {name} was not upgraded. {cause}");
            Some(Report {
                result: Some(NodeResult::Failed),
                ..Report::warning(Reason::RecoveryFailed.as_str(), note).on_node(name)
            })
        })
}

/// Returns a report for each failed node that has just fallen back.
fn fallbacks<'a>(
    before: &'a NodeOpUpgradeStatus,
    after: &'a NodeOpUpgradeStatus,
) -> impl Iterator<Item = Report> {
    let has_fallen_back = |entry: &NodeStatus| {
        let phase = entry.fallback.as_ref().map(|fallback| fallback.phase);
        phase == Some(FallbackPhase::Completed)
    };
    after
        .node_statuses
        .iter()
        .filter(move |(name, entry)| {
            has_fallen_back(entry) && !before.node_statuses.get(*name).is_some_and(has_fallen_back)
        })
        .map(|(name, entry)| {
            let failure = entry.internal.failure.as_deref().unwrap_or_default();
            let note = format!("{name} has fallen back to its previous image. {failure}");
            Report::warning("NodeFellBack", note).on_node(name)
        })
}

/// Returns a report for each node whose rollback has just got a result.
fn rollbacks<'a>(
    before: &'a NodeOpUpgradeStatus,
    after: &'a NodeOpUpgradeStatus,
) -> impl Iterator<Item = Report> {
    after
        .rollback
        .iter()
        .flat_map(|rollback| &rollback.nodes)
        .filter_map(move |(name, node)| {
            let then = before
                .rollback
                .as_ref()
                .and_then(|rollback| rollback.nodes.get(name));
            if then.is_some_and(|then| then.phase == node.phase) {
                return None;
            }
            let message = after.node_statuses.get(name)?.message.as_deref()?;
            let note = format!("{name}: {message}");
            let report = match node.phase {
                NodePhase::Pending
                | NodePhase::Preflight
                | NodePhase::Running
                | NodePhase::Unknown => return None,
                NodePhase::Completed if node.has_succeeded() => {
                    Report::normal("NodeRolledBack", note)
                }
                NodePhase::Completed | NodePhase::Failed => {
                    Report::warning(Reason::RollbackFailed.as_str(), note)
                }
            };
            Some(report.on_node(name))
        })
}

/// Returns the change of the upgrade itself.
fn upgrade_change(before: &NodeOpUpgradeStatus, after: &NodeOpUpgradeStatus) -> Option<Report> {
    let has_failed = after.phase == Some(UpgradePhase::Failed);
    let names = ["UpgradeStarted", "UpgradeCompleted", "UpgradeFailed"];
    progress_change(&before.conditions, &after.conditions, has_failed, names)
}

/// Reports a new reason of the Progressing condition. The start and the results have Events with
/// the given reasons.
pub(crate) fn progress_change(
    before: &[Condition],
    after: &[Condition],
    has_failed: bool,
    [started, completed, failed]: [&str; 3],
) -> Option<Report> {
    let now = conditions::find(after, types::PROGRESSING)?;
    let then = conditions::find(before, types::PROGRESSING);
    if then.is_some_and(|then| then.reason == now.reason) {
        return None;
    }
    let (reason, warning) = match (has_finished(after), has_failed) {
        (true, true) => (failed, true),
        (true, false) => (completed, false),
        (false, _) => match Reason::from_condition(now) {
            Some(Reason::Running) => (started, false),
            // Pending is transient. The other reasons concern individual nodes and change often,
            // and the NodeOp has Events for them.
            Some(
                Reason::Pending
                | Reason::ControlPlaneBusy
                | Reason::DrainBlocked
                | Reason::NodeClaimed
                | Reason::Protected
                | Reason::NodeNotReady,
            ) => return None,
            reason => (
                now.reason.as_str(),
                reason.is_none_or(Reason::needs_attention),
            ),
        },
    };
    Some(Report {
        warning,
        ..Report::normal(reason, now.message.clone())
    })
}

/// Warns once that new nodes are no longer included.
fn new_exclusion(before: &NodeOpUpgradeStatus, after: &NodeOpUpgradeStatus) -> Option<Report> {
    let exclusion = |status: &NodeOpUpgradeStatus| status.rollout.clone()?.new_nodes_excluded;
    let why = exclusion(after)?;
    if exclusion(before).is_some() {
        return None;
    }
    Some(Report::warning("NewNodesExcluded", why))
}

/// Says why an edit has not taken effect.
fn deferred_edit(before: &NodeOpUpgradeStatus, after: &NodeOpUpgradeStatus) -> Option<Report> {
    let accepted = after.accepted.as_ref()?;
    if before.accepted.as_ref()?.generation == accepted.generation {
        return None;
    }
    let cause = match (accepted.deferral?, &accepted.superseded_by) {
        (Deferral::NodeFailed, _) => "A restart would delete the logs of a failed node".to_owned(),
        (Deferral::Finished, Some(later)) => {
            format!("The later upgrade {later} has superseded this one")
        }
        (Deferral::Finished, None) => "The upgrade has finished".to_owned(),
    };
    let note = format!("{cause}. The edit takes effect with a retry or a new image.");
    Some(Report::normal("EditDeferred", note))
}
