//! Names the cause of a wait or a failure in one word. Pure.

use std::collections::BTreeMap;

use super::{NodePhase, NodeReason, NodeState, NodeStatus, NodeStep};
use crate::agent::node_config::ConfigCode;
use crate::agent::{OverridableCheck, UpgradeCode, code_of};

impl NodeStatus {
    /// Returns the most specific reason for the node's wait or result: the node agent's code if the
    /// agent has failed the node, such as `FellBack`, and otherwise `reason`. The values are a
    /// closed set, whatever a command reports, so they may be metric labels.
    pub fn cause(&self) -> Option<&str> {
        self.agent_failure().or(self.reason.map(<&str>::from))
    }

    /// Returns the code in a `report` if it is one with which the node agent fails a node.
    fn failure_code_in(report: &str) -> Option<&str> {
        let is_failure = match code_of(report) {
            Some(
                UpgradeCode::UpToDate
                | UpgradeCode::WatchdogArmed
                | UpgradeCode::Upgraded
                | UpgradeCode::RolledBack,
            ) => false,
            Some(_) => true,
            None => {
                code_of::<OverridableCheck>(report).is_some()
                    || code_of(report).is_some_and(ConfigCode::is_failure)
            }
        };
        if is_failure {
            report.split(' ').next()
        } else {
            None
        }
    }

    fn agent_failure(&self) -> Option<&str> {
        let has_exited = matches!(
            self.reason,
            Some(
                NodeReason::PreflightFailed | NodeReason::CommandFailed | NodeReason::VerifyFailed
            )
        );
        if !has_exited {
            return None;
        }
        Self::failure_code_in(self.report.as_deref()?)
    }

    /// Returns `true` if a failed node can succeed without an edit of the spec, which is not the
    /// case if the image is the cause.
    pub(super) fn is_retryable(&self) -> bool {
        let Some(code) = self.agent_failure() else {
            return self.reason != Some(NodeReason::WrongArchitecture);
        };
        matches!(
            code_of(code),
            Some(
                OverridableCheck::ImageDiskFull
                    | OverridableCheck::UnconfirmedBoot
                    | OverridableCheck::MissingComponent
            )
        ) || matches!(
            code_of(code),
            Some(
                UpgradeCode::NoAdminUser
                    | UpgradeCode::LiveMedia
                    | UpgradeCode::NoReleaseFile
                    | UpgradeCode::Redirected
                    | UpgradeCode::NotInstalled
                    | UpgradeCode::UnknownSystem
                    | UpgradeCode::NotRunning
                    | UpgradeCode::WrongVersion
                    | UpgradeCode::NoNetwork
                    | UpgradeCode::Unproven
            )
        )
    }
}

/// Returns the failure that best explains a failed operation. Prefers a node whose command has run,
/// because it needs attention soonest. Nodes that an edit has interrupted come last.
pub fn main_failure(nodes: &BTreeMap<String, NodeStatus>) -> Option<(&String, &NodeStatus)> {
    nodes
        .iter()
        .filter(|(_, node)| node.phase == NodePhase::Failed)
        .min_by_key(|(_, node)| {
            let is_changed = node.state.is_some_and(NodeState::is_changed);
            (node.reason == Some(NodeReason::Replaced), !is_changed)
        })
}

/// Returns the nodes in progress if all of them are held up, and otherwise an empty list. While no
/// node has a slot, the nodes in their preflight count as in progress.
pub fn held_up_nodes(nodes: &BTreeMap<String, NodeStatus>) -> Vec<(&String, &NodeStatus)> {
    let has_slot = |node: &NodeStatus| node.step.is_some_and(NodeStep::has_slot);
    let has_started = nodes.values().any(has_slot);
    let in_progress: Vec<_> = nodes
        .iter()
        .filter(|(_, node)| {
            has_slot(node) || !has_started && node.step == Some(NodeStep::Preflight)
        })
        .collect();
    let is_advancing = in_progress.iter().any(|(_, node)| {
        matches!(
            node.reason,
            None | Some(NodeReason::Draining | NodeReason::Checking)
        )
    });
    if is_advancing {
        Vec::new()
    } else {
        in_progress
    }
}

/// Returns the reason of the first of [`held_up_nodes`].
pub(crate) fn common_wait(nodes: &BTreeMap<String, NodeStatus>) -> Option<NodeReason> {
    let (_, node) = *held_up_nodes(nodes).first()?;
    node.reason
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn failed(reason: &str, report: &str) -> NodeStatus {
        let node = json!({"phase": "Failed", "reason": reason, "report": report});
        serde_json::from_value(node).unwrap()
    }

    fn nodes(nodes: Value) -> BTreeMap<String, NodeStatus> {
        serde_json::from_value(nodes).unwrap()
    }

    #[test]
    fn agent_failure_determines_cause_and_retryability() {
        for (reason, report, cause, is_retryable) in [
            ("VerifyFailed", "FellBack v1", "FellBack", false),
            ("PreflightFailed", "KubernetesSkew", "KubernetesSkew", false),
            ("PreflightFailed", "NoAdminUser", "NoAdminUser", true),
            (
                "VerifyFailed",
                "MissingComponent v2",
                "MissingComponent",
                true,
            ),
            ("VerifyFailed", "WatchdogArmed", "VerifyFailed", true),
            ("CommandFailed", "Anything else", "CommandFailed", true),
            ("RebootTimedOut", "FellBack v1", "RebootTimedOut", true),
            ("WrongArchitecture", "", "WrongArchitecture", false),
        ] {
            let node = failed(reason, report);
            assert_eq!(
                (node.cause(), node.is_retryable()),
                (Some(cause), is_retryable)
            );
        }
    }

    #[test]
    fn main_failure_prefers_changed_node() {
        let nodes = nodes(json!({
            "a": {"phase": "Failed", "reason": "NodeNotReady", "state": "NotStarted"},
            "b": {"phase": "Failed", "reason": "Replaced", "state": "NotRebooted"},
            "c": {"phase": "Failed", "reason": "VerifyFailed", "state": "Unverified"},
        }));
        assert_eq!(main_failure(&nodes).unwrap().0, "c");
    }

    #[test]
    fn common_wait_requires_no_advancing_node() {
        let blocked = json!({"step": "Draining", "reason": "DrainBlocked"});
        let unpullable = json!({"step": "Preflight", "reason": "ImagePullFailed"});
        for (first, second, expected) in [
            (&unpullable, blocked.clone(), Some("DrainBlocked")),
            (
                &unpullable,
                json!({"step": "Waiting"}),
                Some("ImagePullFailed"),
            ),
            (&unpullable, json!({"step": "Preflight"}), None),
            (&blocked, json!({"step": "Rebooting"}), None),
            (
                &blocked,
                json!({"step": "Draining", "reason": "Draining"}),
                None,
            ),
        ] {
            let nodes = nodes(json!({"a": first, "b": second}));
            assert_eq!(common_wait(&nodes).map(<&str>::from), expected, "{nodes:?}");
        }
    }
}
