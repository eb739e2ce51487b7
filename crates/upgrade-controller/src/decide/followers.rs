//! Decides which completed nodes follow the failed ones into a rollback, and when. Pure.
//!
//! Rolling the failed nodes back is not always enough. Suppose that `a` and `b` are empty and pass,
//! and that the image breaks the application on `c`. The drain of `c`'s rollback then moves the
//! application to `a`, where it stays down. And even if it recovers, the next image would make the
//! bad one the previous image of `a` and `b`.
//!
//! But a Pod that needs its node without saying so fails in just the same way, with a good image.
//! So completed nodes follow only on the evidence that the nodeop-controller records after each
//! rollback. [`ImageVerdict`] says what each verdict means for them.

use api_types::ImageReference;
use api_types::conditions::{Reason, types};
use api_types::nodeop::{ImageVerdict, MAX_ROLLBACKS_ON_SUSPICION, NodeOp, NodeOpSpec};
use api_types::nodeopupgrade::{FollowUpStatus, NodeOpUpgrade, NodeOpUpgradeStatus};
use operator_runtime::conditions;

use super::change::Change;
use super::plan::reported;

/// Returns the completed nodes for the next round, now that all nodes of `rollback` have a result.
pub(super) fn next_round(
    upgrade: &NodeOpUpgrade,
    status: &NodeOpUpgradeStatus,
    rollback: &FollowUpStatus,
) -> Vec<String> {
    let Some(evidence) = &rollback.evidence else {
        return Vec::new();
    };
    let left = status.completed_outside(rollback).cloned();
    // Otherwise, removing `rollbackOnFailure: false` would resume a rollback that it has stopped.
    let has_just_ended = upgrade
        .status
        .as_ref()
        .and_then(|stored| stored.rollback.as_ref())
        .is_some_and(|stored| !stored.is_finished());
    match evidence.verdict {
        ImageVerdict::StillBroken if has_just_ended => {
            let followers = status
                .node_statuses
                .iter()
                .filter(|(name, entry)| entry.has_succeeded() && rollback.nodes.contains_key(*name))
                .count();
            left.filter(|name| evidence.broken_on.contains_key(name))
                .take(MAX_ROLLBACKS_ON_SUSPICION.saturating_sub(followers))
                .collect()
        }
        ImageVerdict::Proven if has_just_ended => left.collect(),
        ImageVerdict::Proven | ImageVerdict::Recovered if replaces_image(upgrade, status) => {
            left.collect()
        }
        ImageVerdict::Inconclusive
        | ImageVerdict::Recovered
        | ImageVerdict::Proven
        | ImageVerdict::StillBroken => Vec::new(),
    }
}

/// Returns `true` if an edit asks for an image that would make the failed one the previous image.
fn replaces_image(upgrade: &NodeOpUpgrade, status: &NodeOpUpgradeStatus) -> bool {
    let failed = status
        .image
        .as_ref()
        .and_then(|image| image.digest.as_deref());
    let is_same = failed.is_some() && failed == ImageReference::new(&upgrade.spec.image).digest();
    Change::classify(upgrade) == Change::NewImage
        && upgrade.spec.first_stage().writes_active()
        && !is_same
}

/// Returns the spec of the current round with the gates that apply to it now.
///
/// While a workload is down, nothing may prolong the damage. Afterward, the nodes leave the image
/// in the way in which they got it. But a health check must not hold back a new image, because it
/// may fail for damage that only this image repairs.
pub(super) fn with_gates(
    upgrade: &NodeOpUpgrade,
    rollback: &FollowUpStatus,
    mut spec: NodeOpSpec,
) -> NodeOpSpec {
    let wanted = &upgrade.spec.rollout;
    let gates = &mut spec.rollout;
    gates.maintenance_windows.clear();
    gates.health_checks.clear();
    if !rollback.earlier_node_ops.is_empty() && rollback.verdict() != ImageVerdict::StillBroken {
        gates
            .maintenance_windows
            .clone_from(&wanted.maintenance_windows);
        if Change::classify(upgrade) != Change::NewImage {
            gates.health_checks.clone_from(&wanted.health_checks);
        }
    }
    spec
}

/// Returns `true` if this round of completed nodes waits without a deadline for something that only
/// an administrator can change. A new image then goes ahead without it.
pub(super) fn is_refused(rollback: &FollowUpStatus, node_op: &NodeOp) -> bool {
    let wait = reported(node_op)
        .and_then(|status| conditions::find(&status.conditions, types::PROGRESSING))
        .and_then(Reason::from_condition);
    !rollback.earlier_node_ops.is_empty()
        && matches!(wait, Some(Reason::Protected | Reason::PodRejected))
}
