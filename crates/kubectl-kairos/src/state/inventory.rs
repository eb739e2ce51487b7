//! Adds what the status of an operation lacks, from the Node objects: the nodes that have not
//! started, and the version of each node. Pure.

use std::collections::BTreeMap;

use api_types::NodeExt as _;
use api_types::names::LABEL_BOOT_STATE;
use api_types::nodeop::lists_node;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::ResourceExt as _;
use kube::core::{Selector, SelectorExt as _};

use crate::state::operation::Operation;
use crate::state::spec::OperationSpec;

/// The nodes of the cluster, and the fields of an operation that select among them.
#[derive(Debug, Default)]
pub(crate) struct Inventory {
    nodes: BTreeMap<String, Node>,
    selector: Selector,
    included: Vec<String>,
    excluded: Vec<String>,
}

impl Inventory {
    pub(crate) fn new(nodes: BTreeMap<String, Node>, spec: &OperationSpec) -> Self {
        let selector = serde_json::from_value::<LabelSelector>(spec.node_selector.clone());
        let selector = selector.ok().and_then(|selector| selector.try_into().ok());
        Self {
            nodes,
            selector: selector.unwrap_or_default(),
            included: spec.include_nodes.clone(),
            excluded: spec.exclude_nodes.clone(),
        }
    }

    pub(crate) fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.get(name)
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values()
    }

    pub(crate) fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the selected nodes that have no status entry. Only the controller knows for sure
    /// which nodes are selected, so this returns an empty list unless the number of nodes agrees
    /// with the status.
    pub(crate) fn not_started(&self, operation: &Operation) -> Vec<(&String, &Node)> {
        let mut selected: Vec<_> = self.nodes.iter().collect();
        selected.retain(|(name, node)| {
            self.selects(node) && !operation.status.node_statuses.contains_key(*name)
        });
        let expected = operation.nodes_without_entry();
        if let Some(start) = &operation.status.start_time
            && selected.len() > expected
        {
            // Nodes that joined after the start usually do not belong to the operation.
            selected.retain(|(_, node)| node.metadata.creation_timestamp.as_ref() <= Some(start));
        }
        if selected.len() != expected {
            selected.clear();
        }
        selected
    }

    /// Returns the matching nodes that have joined since the start of an operation that does not
    /// include them.
    pub(crate) fn joined_later(&self, operation: &Operation) -> Vec<&str> {
        let Some(start) = &operation.status.start_time else {
            return Vec::new();
        };
        if operation.includes_new_nodes() {
            return Vec::new();
        }
        let is_left_out = |(name, node): &(&String, &Node)| {
            let entry = operation.status.node_statuses.get(*name);
            let is_seen = entry.is_some_and(|entry| entry.internal.node_uid == node.metadata.uid);
            node.metadata.creation_timestamp.as_ref() > Some(start)
                && self.selects(node)
                && !is_seen
        };
        self.nodes
            .iter()
            .filter(is_left_out)
            .map(|(name, _)| name.as_str())
            .collect()
    }

    /// Returns `true` if the nodes are known, and all of them are workers.
    pub(crate) fn has_only_workers(&self) -> bool {
        !self.nodes.is_empty() && !self.nodes.values().any(Node::is_control_plane)
    }

    fn selects(&self, node: &Node) -> bool {
        (self.selector.matches(node.labels()) || lists_node(&self.included, node))
            && !lists_node(&self.excluded, node)
            && node.metadata.deletion_timestamp.is_none()
    }
}

/// Returns the Kairos version of the node, if the node-labeller has detected it.
pub(crate) fn kairos_version(node: &Node) -> Option<&str> {
    node.labels().get("kairos.io/release").map(String::as_str)
}

/// Returns the system that the node runs, such as `passive`, or `None` for the active system.
pub(crate) fn other_boot_state(node: &Node) -> Option<&str> {
    let state = node.labels().get(LABEL_BOOT_STATE)?;
    (state != "active").then_some(state)
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use serde_json::json;

    use super::*;
    use crate::testing::{at, cluster_node, node, operation};

    #[test]
    fn unstarted_nodes_require_matching_count() {
        let names = [
            "started", "selected", "included", "excluded", "other", "late",
        ];
        let mut nodes: BTreeMap<_, _> = names.map(|name| cluster_node(name, "v1")).into();
        for name in ["included", "other"] {
            nodes.get_mut(name).unwrap().labels_mut().clear();
        }
        nodes.get_mut("late").unwrap().metadata.creation_timestamp = Some(Time(at(99)));
        let spec = json!({
            "nodeSelector": {"matchLabels": {"kairos.io/release": "v1"}},
            "includeNodes": ["included"], "excludeNodes": ["excluded"],
        });
        let inventory = Inventory::new(nodes, &spec.into());
        let mut running = operation("Running", &[("started".to_owned(), node("Running", ""))]);
        running.status.start_time = Some(Time(at(10)));
        for (total, expected) in [
            (3, &["included", "selected"][..]),
            (4, &["included", "late", "selected"]),
            (5, &[]),
        ] {
            running.status.summary.get_or_insert_default().total = total;
            let found = inventory.not_started(&running);
            let found: Vec<&String> = found.into_iter().map(|(name, _)| name).collect();
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn late_nodes_are_named_unless_included() {
        let mut nodes: BTreeMap<_, _> = [("old", "v1"), ("late", "v1"), ("other", "v2")]
            .map(|(name, version)| cluster_node(name, version))
            .into();
        for name in ["late", "other"] {
            nodes.get_mut(name).unwrap().metadata.creation_timestamp = Some(Time(at(99)));
        }
        let spec = json!({"nodeSelector": {"matchLabels": {"kairos.io/release": "v1"}}});
        let inventory = Inventory::new(nodes, &spec.into());
        let mut done = operation("Completed", &[("old".to_owned(), node("Completed", ""))]);
        done.status.start_time = Some(Time(at(10)));
        assert_eq!(inventory.joined_later(&done), ["late"]);
        done.spec = json!({"includeNewNodes": true}).into();
        assert_eq!(inventory.joined_later(&done), [""; 0]);
        let rollout = done.status.rollout.get_or_insert_default();
        rollout.new_nodes_excluded = Some("why".to_owned());
        assert_eq!(inventory.joined_later(&done), ["late"]);
    }
}
