//! Maintains `status.rollout.afterLastNode` of an upgrade, which has to outlive the upgrade's
//! NodeOps. The nodeop-controller reads the field, and runs the post-rollout Job when the upgrade
//! has finished. Pure.

use api_types::nodeop::{NodeOp, NodePhase};
use api_types::nodeopupgrade::{NodeOpUpgrade, NodeOpUpgradeStatus};
use api_types::rollout::{PostRolloutJobState, RolloutStatus};
use operator_runtime::owners::is_controlled_by;

/// Returns `next`, the upgrade's next status, with the state of the post-rollout Job.
///
/// The NodeOp's own report takes precedence. But a NodeOp knows only about the nodes that it has
/// started itself. If an edit has replaced it, or only the recovery NodeOp had work to do, the
/// upgrade has to remember that the Job is still due.
pub(crate) fn with_after_last_node(
    upgrade: &NodeOpUpgrade,
    node_op: Option<&NodeOp>,
    mut next: NodeOpUpgradeStatus,
) -> NodeOpUpgradeStatus {
    let reported = node_op
        .filter(|node_op| is_controlled_by(*node_op, upgrade))
        .and_then(|node_op| node_op.status.as_ref()?.rollout.as_ref()?.after_last_node);
    let state = match reported {
        None if is_due(upgrade, &next) => Some(PostRolloutJobState::Pending),
        reported => reported,
    };
    RolloutStatus::set_after_last_node(&mut next.rollout, state);
    next
}

/// Returns `true` if the upgrade has a post-rollout Job, and a node has started since it last ran.
fn is_due(upgrade: &NodeOpUpgrade, next: &NodeOpUpgradeStatus) -> bool {
    let (Some(_), Some(current)) = (&upgrade.spec.rollout.after_last_node, &upgrade.status) else {
        return false;
    };
    let state = RolloutStatus::after_last_node_of(current.rollout.as_ref());
    state == Some(PostRolloutJobState::Pending) || has_started_recovery(current, next)
}

/// Returns `true` if a node has started its recovery stage between the two statuses. This includes
/// a node that has just completed or failed, because the controller may have missed the `Running`
/// phase.
fn has_started_recovery(before: &NodeOpUpgradeStatus, after: &NodeOpUpgradeStatus) -> bool {
    after
        .recovery
        .iter()
        .flat_map(|recovery| &recovery.nodes)
        .any(|(name, node)| {
            let earlier = before
                .recovery
                .as_ref()
                .and_then(|recovery| recovery.nodes.get(name));
            let has_started = match node.phase {
                NodePhase::Pending | NodePhase::Preflight => false,
                // A completed node with a reason was skipped.
                NodePhase::Completed => node.reason.is_none(),
                NodePhase::Running | NodePhase::Failed | NodePhase::Unknown => true,
            };
            has_started && earlier.is_none_or(|earlier| earlier.phase != node.phase)
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::objects::BuildSettings;
    use crate::objects::node_op::node_op;
    use crate::testing::upgrade;

    #[test]
    fn job_stays_pending_until_run() {
        const PENDING: &str = "rollout: {afterLastNode: Pending}";
        const SUCCEEDED: &str = "rollout: {afterLastNode: Succeeded}";
        const RECOVERED: &str = "recovery: {nodes: {a: {phase: Completed}}}";
        const SKIPPED: &str = "recovery: {nodes: {a: {phase: Completed, reason: Skipped}}}";
        let pending = Some(PostRolloutJobState::Pending);
        for (before, reported, after, expected) in [
            ("{}", Some(PENDING), "{}", pending),
            // An edit replaces the NodeOp, and the next one starts no node.
            (PENDING, None, "{}", pending),
            (PENDING, Some("{}"), "{}", pending),
            (
                PENDING,
                Some(SUCCEEDED),
                "{}",
                Some(PostRolloutJobState::Succeeded),
            ),
            // A retry starts a new rollout.
            (SUCCEEDED, None, SUCCEEDED, None),
            ("{}", Some("{}"), RECOVERED, pending),
            (RECOVERED, Some("{}"), RECOVERED, None),
            ("{}", Some("{}"), SKIPPED, None),
        ] {
            let mut upgrade = upgrade("image: i\nafterLastNode: {cronJob: notify}");
            upgrade.status = Some(serde_saphyr::from_str(before).unwrap());
            let node_op = reported.map(|status| NodeOp {
                status: Some(serde_saphyr::from_str(status).unwrap()),
                ..node_op(&upgrade, &BuildSettings::default())
            });
            let next = serde_saphyr::from_str(after).unwrap();
            let next = with_after_last_node(&upgrade, node_op.as_ref(), next);
            let state = RolloutStatus::after_last_node_of(next.rollout.as_ref());
            assert_eq!(state, expected, "{before}, {reported:?}, {after}");
        }
    }
}
