//! Reads the valid parts of a stored NodeOp that is invalid as a whole.

use kube::core::DynamicObject;
use serde::Deserialize as _;
use serde::de::DeserializeOwned;

use super::{NodeOp, NodeOpStatus, NodePhase, NodeStatus};

impl NodeOp {
    /// Returns the NodeOp with the parts of its spec and status that can be deserialized. They are
    /// enough to protect and release its nodes, but not to continue the operation. A node
    /// whose entry cannot be read counts as in progress.
    pub fn readable_parts(object: DynamicObject) -> Self {
        let status = || read(&object, "/status");
        let nodes = || {
            let entries = object.data.pointer("/status/nodeStatuses")?.as_object()?;
            let read = |entry| {
                NodeStatus::deserialize(entry).unwrap_or(NodeStatus {
                    phase: NodePhase::Unknown,
                    ..NodeStatus::default()
                })
            };
            Some(NodeOpStatus {
                node_statuses: entries
                    .iter()
                    .map(|(node, entry)| (node.clone(), read(entry)))
                    .collect(),
                ..NodeOpStatus::default()
            })
        };
        Self {
            spec: read(&object, "/spec").unwrap_or_default(),
            status: status().or_else(nodes),
            metadata: object.metadata,
        }
    }
}

fn read<T: DeserializeOwned>(object: &DynamicObject, pointer: &str) -> Option<T> {
    serde_json::from_value(object.data.pointer(pointer)?.clone()).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::nodeop::Phase;

    fn readable_parts(spec: &serde_json::Value, status: &serde_json::Value) -> NodeOp {
        let object =
            json!({"metadata": {"name": "old", "uid": "u"}, "spec": spec, "status": status});
        NodeOp::readable_parts(serde_json::from_value(object).unwrap())
    }

    #[test]
    fn nodes_survive_invalid_spec_and_status() {
        let node_statuses = json!({"a": {"phase": "Running"}, "b": {"phase": 5}});
        let whole = readable_parts(
            &json!({"command": 5}),
            &json!({"phase": "Running", "nodeStatuses": {"a": {"phase": "Failed"}}}),
        );
        assert_eq!(whole.metadata.uid.as_deref(), Some("u"));
        assert_eq!(whole.spec, crate::NodeOpSpec::default());
        let status = whole.status.unwrap();
        assert_eq!(status.phase, Some(Phase::Running));
        assert_eq!(status.node_statuses["a"].phase, NodePhase::Failed);

        let half = readable_parts(
            &json!({"command": ["run"], "rebootOnSuccess": true}),
            &json!({"phase": 5, "nodeStatuses": node_statuses}),
        );
        assert!(half.spec.reboot_on_success);
        let entries = half.status.unwrap().node_statuses;
        assert!(entries["b"].is_in_progress());
        assert_eq!(entries["a"].phase, NodePhase::Running);
    }
}
