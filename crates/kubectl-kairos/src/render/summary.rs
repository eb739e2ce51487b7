//! Summarizes a finished operation, grouping nodes by result. Pure.

use std::borrow::Borrow;
use std::collections::BTreeMap;

use api_types::nodeop::NodePhase;
use k8s_openapi::api::core::v1::Node;

use crate::output::text::{Severity, plural};
use crate::state::drift::drifted_nodes;
use crate::state::inventory::Inventory;
use crate::state::operation::{Kind, Operation, node_message, node_state, node_warnings};

/// Maximum number of node names in a line. The rest are counted.
const MAX_NAMES: usize = 8;

/// Returns one line per result of a finished operation, failures first: number of nodes, result,
/// reason and names. Names every failed node, because `kubectl kairos run` deletes the NodeOp.
/// A line for each warning follows.
pub(crate) fn groups(operation: &Operation) -> Vec<String> {
    let mut groups: BTreeMap<(Severity, &str, &str), Vec<&str>> = BTreeMap::new();
    for (name, node) in &operation.status.node_statuses {
        // An upgrade lists the failed nodes of its previous attempt as Pending.
        if node.phase == NodePhase::Pending {
            continue;
        }
        let (severity, word) = node_state(node);
        let message = node_message(node);
        groups
            .entry((severity, word, message))
            .or_default()
            .push(name);
    }
    let lines = groups.iter().map(|((severity, word, message), names)| {
        let nodes = plural(names.len(), "node");
        let word = severity.paint(word);
        let why = if message.is_empty() {
            String::new()
        } else {
            format!(": {message}")
        };
        let shown = if *severity == Severity::Error {
            names.join(", ")
        } else {
            abbreviate_names(names, names.len())
        };
        format!("{nodes} {word} ({shown}){why}")
    });
    let left = operation.unfinished_nodes();
    let not_started = (left > 0).then(|| format!("{left} not started"));
    lines
        .chain(not_started)
        .chain(recovery(operation))
        .chain(warnings(operation))
        .collect()
}

/// Returns a line about a control plane that a finished upgrade could not reach.
pub(crate) fn omitted_control_plane(
    operation: &Operation,
    inventory: &Inventory,
) -> Option<&'static str> {
    (operation.kind == Kind::Upgrade && operation.is_finished() && inventory.has_only_workers())
        .then_some("The control plane has no Node, so it was not upgraded.")
}

/// Returns a line about the recovery systems that were written after the active ones.
fn recovery(operation: &Operation) -> Option<String> {
    let mut nodes = operation.status.recovery.as_ref()?.nodes.clone();
    nodes.retain(|_, node| node.phase == NodePhase::Completed && node.reason.is_none());
    Some(format!(
        "recovery system upgraded on {}",
        plural(nodes.len(), "node")
    ))
}

/// Returns one line per warning, with the nodes that have it.
fn warnings(operation: &Operation) -> impl Iterator<Item = String> {
    let mut groups: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (name, node) in &operation.status.node_statuses {
        for warning in node_warnings(node) {
            groups.entry(warning).or_default().push(name);
        }
    }
    groups.into_iter().map(|(warning, names)| {
        let names = abbreviate_names(&names, names.len());
        format!("{} {names}: {warning}", Severity::Warning.paint("warning:"))
    })
}

/// Joins the first few names, followed by how many of `total` are omitted.
pub(crate) fn abbreviate_names<T: Borrow<str>>(names: &[T], total: usize) -> String {
    let shown = names[..names.len().min(MAX_NAMES)].join(", ");
    match total.checked_sub(MAX_NAMES) {
        None | Some(0) => shown,
        Some(more) => format!("{shown} and {more} more"),
    }
}

/// Names the nodes that have left the image of a completed upgrade, if there are any. `retry` is
/// the command that retries the upgrade.
pub(crate) fn drift<'a>(
    upgrade: &Operation,
    nodes: impl IntoIterator<Item = &'a Node>,
    retry: &str,
) -> Option<String> {
    let names = drifted_nodes(upgrade, nodes);
    let verb = match names.len() {
        0 => return None,
        1 => "has",
        _ => "have",
    };
    // With `force`, the preflight cannot tell these nodes from the others.
    let force = if upgrade.spec.force {
        "set spec.force to false, and "
    } else {
        ""
    };
    Some(format!(
        "{} {verb} booted another system since this upgrade. Unless that is intended, {force}run \
         {retry} to install the image again.",
        abbreviate_names(&names, names.len())
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cluster_node, node, node_with_warning, operation, plain};

    #[test]
    fn groups_by_result_with_failures_first() {
        let mut nodes: Vec<_> = (0..12)
            .map(|index| (format!("worker-{index:02}"), node("Completed", "")))
            .collect();
        nodes[3].1 = node("Failed", "command exited with 7: all is lost");
        nodes[5].1 = node("Failed", "command exited with 7: all is lost");
        nodes[7].1 = node("Failed", "the node is not Ready");
        let operation = operation("Failed", &nodes);
        insta::assert_snapshot!(plain(&groups(&operation)));
    }

    #[test]
    fn unstarted_nodes_are_counted() {
        let failed = [("worker-1".to_owned(), node("Failed", ""))];
        let mut stopped = operation("Failed", &failed);
        stopped.status.summary.get_or_insert_default().total = 3;
        let lines = plain(&groups(&stopped));
        let expected = "1 node Failed (worker-1)\n2 not started";
        assert_eq!(lines, expected);
    }

    #[test]
    fn pending_node_is_counted_once() {
        let nodes = [
            ("a".to_owned(), node("Failed", "")),
            ("b".to_owned(), api_types::nodeop::NodeStatus::default()),
        ];
        let lines = plain(&groups(&operation("Failed", &nodes)));
        assert_eq!(lines, "1 node Failed (a)\n1 not started");
    }

    #[test]
    fn written_recovery_systems_are_counted() {
        let mut done = operation("Completed", &[]);
        let nodes = serde_json::json!({"nodes": {
            "a": {"phase": "Completed"}, "b": {"phase": "Completed", "reason": "Skipped"},
        }});
        done.status.recovery = serde_json::from_value(nodes).unwrap();
        assert_eq!(groups(&done), ["recovery system upgraded on 1 node"]);
    }

    #[test]
    fn omitted_control_plane_is_named() {
        for (kind, phase, roles, is_named) in [
            (Kind::Upgrade, "Completed", &["worker"][..], true),
            (Kind::Upgrade, "Completed", &["worker", "master"], false),
            // The user may not list nodes.
            (Kind::Upgrade, "Completed", &[], false),
            (Kind::Upgrade, "Running", &["worker"], false),
            (Kind::NodeOp, "Completed", &["worker"], false),
        ] {
            let nodes = roles.iter().map(|role| {
                let (name, mut node) = cluster_node(role, "v1");
                let label = (format!("node-role.kubernetes.io/{role}"), String::new());
                node.metadata.labels = Some([label].into());
                (name, node)
            });
            let inventory = Inventory::new(nodes.collect(), &serde_json::Value::Null.into());
            let mut operation = operation(phase, &[]);
            operation.kind = kind;
            let line = omitted_control_plane(&operation, &inventory);
            assert_eq!(line.is_some(), is_named, "{phase} {roles:?}");
        }
    }

    #[test]
    fn every_failed_node_is_named() {
        let nodes: Vec<_> = (0..200)
            .map(|index| (format!("worker-{index}"), node("Failed", "")))
            .collect();
        let lines = groups(&operation("Failed", &nodes));
        for (name, _) in &nodes {
            assert!(lines[0].contains(name), "{name}");
        }
    }

    #[test]
    fn warnings_follow_results() {
        let nodes = ["a", "b"].map(|name| (name.to_owned(), node_with_warning()));
        assert_eq!(
            plain(&groups(&operation("Completed", &nodes))),
            "2 nodes Completed (a, b)\nwarning: a, b: the host was reset"
        );
    }
}
