//! Which nodes can take the Pods of another node. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_types::NodeExt as _;
use api_types::nodeop::{NodeStatus, NodeStep};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::annotations::claims::{claimed_by, cordoned_by};
use crate::state::text::first_few;

/// How long a node that is not Ready still counts as a scheduling target. This is the default
/// `rebootTimeoutSeconds`, after which no node is expected back either.
const MAX_SHORT_OUTAGE: SignedDuration = SignedDuration::from_mins(30);

/// Returns `true` if a node accepts Pods now, or will after an operation or a short outage. If such
/// a node did not count, a drain would conclude that its Pods cannot move, and they would restart
/// in place regardless of their PDBs.
pub(crate) fn takes_pods(node: &Node, now: Timestamp) -> bool {
    if claimed_by(node).is_some() {
        return !node.is_cordoned() || cordoned_by(node).is_some();
    }
    let is_recent = node
        .readiness_since()
        .is_none_or(|since| now.duration_since(since) < MAX_SHORT_OUTAGE);
    !node.is_cordoned() && (node.is_ready() || is_recent)
}

/// Returns the warning that nodes other than `except` are down, although no operation is processing
/// them. It blocks nothing, so that one dead machine does not stop every rollout.
pub(crate) fn other_nodes_not_ready(
    nodes: &BTreeMap<String, Arc<Node>>,
    except: Option<&str>,
) -> Option<String> {
    let down: Vec<&String> = nodes
        .iter()
        .filter(|(name, _)| Some(name.as_str()) != except)
        .filter(|(_, node)| !node.is_ready() && claimed_by(node).is_none())
        .map(|(name, _)| name)
        .collect();
    let names = first_few(&down, ", ", ToString::to_string);
    (!down.is_empty()).then(|| {
        format!(
            "The cluster is already short of nodes that are not Ready: {names}. To wait for \
             them, add a health check on Nodes."
        )
    })
}

/// Returns `true` if an operation is draining the node, or is about to. `entry` is the node's entry
/// in this operation's status, which shows a drain before the Node cache does.
pub(crate) fn is_losing_pods(entry: Option<&NodeStatus>, node: Option<&Node>) -> bool {
    let is_own = entry.is_some_and(|entry| match entry.step {
        Some(NodeStep::Draining) => entry.internal.claim_time.is_some() || entry.reason.is_none(),
        step => step.is_some_and(NodeStep::is_out_of_service),
    });
    is_own || node.is_some_and(|node| node.is_cordoned() && claimed_by(node).is_some())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{as_read, at, parse};

    #[test]
    fn node_takes_pods_after_operation_or_short_outage() {
        let ready = |status, since| {
            let ready = json!({"type": "Ready", "status": status, "lastTransitionTime": at(since)});
            json!({"status": {"conditions": [ready]}})
        };
        let ours = "shop/rollout@uid-1";
        let claim =
            json!({"operator.kairos.io/claimed-by": ours, "operator.kairos.io/cordoned-by": ours});
        let cordon = json!({"unschedulable": true});
        for (changes, expected) in [
            (json!({}), true),
            (ready("Unknown", -1739), true),
            (ready("Unknown", -1740), false),
            (json!({"spec": cordon}), false),
            (
                json!({"spec": cordon, "metadata": {"annotations": claim}}),
                true,
            ),
        ] {
            let mut node = ready("True", -9000);
            fake_apiserver::merge(&mut node, &changes);
            assert_eq!(takes_pods(&as_read(&node), at(60)), expected, "{changes}");
        }
    }

    #[test]
    fn is_losing_pods_from_draining_until_soaking() {
        for (step, expected) in [
            ("Preflight", false),
            ("Draining", true),
            ("Running", true),
            ("Verifying", true),
            ("Soaking", false),
        ] {
            let entry = parse(&json!({"phase": "Running", "step": step}));
            assert_eq!(is_losing_pods(Some(&entry), None), expected, "{step}");
        }
    }
}
