//! Finds the nodes that a selector may miss only because the node-labeller has not labeled them,
//! for example because its image does not run on their architecture. Pure functions.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_types::detection::{ANNOTATION_DETECTED, DetectionResult};
use api_types::names::LABEL_MANAGED;
use api_types::nodeop::{NodeOpSpec, lists_node};
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use kube::core::{Expression, Selector, SelectorExt as _};

use crate::state::observed::unsuitable;
use crate::state::text::first_few;

/// The prefix of the node-labeller's labels.
const PREFIX: &str = "kairos.io/";

/// Returns the names of the nodes that the operation might select if the node-labeller had labeled
/// them.
pub(crate) fn names(
    spec: &NodeOpSpec,
    selector: &Selector,
    nodes: &BTreeMap<String, Arc<Node>>,
) -> Vec<String> {
    // Without the labeller, administrators set these labels themselves.
    let has_labeller = nodes
        .values()
        .any(|node| node.annotations().contains_key(ANNOTATION_DETECTED));
    if !has_labeller {
        return Vec::new();
    }
    let other_labels = without_required_labels(selector);
    let is_unexamined = |node: &Node| {
        !node.labels().contains_key(LABEL_MANAGED)
            && unsuitable(node).is_none()
            && matches!(
                DetectionResult::recorded_on(node),
                None | Some(DetectionResult::Failed)
            )
    };
    let is_undecided = |node: &Node| {
        !selector.matches(node.labels())
            && other_labels.matches(node.labels())
            && !lists_node(&spec.include_nodes, node)
            && !lists_node(&spec.exclude_nodes, node)
    };
    nodes
        .iter()
        .filter(|(_, node)| is_undecided(node) && is_unexamined(node))
        .map(|(name, _)| name.clone())
        .collect()
}

/// Removes the expressions that only a node with a label of the node-labeller can meet.
fn without_required_labels(selector: &Selector) -> Selector {
    let expressions: Vec<Expression> = selector.clone().into_iter().collect();
    expressions
        .iter()
        .filter(|expression| match expression {
            // A selector that also forbids the label is meant to match no node.
            Expression::In(key, _) | Expression::Equal(key, _) | Expression::Exists(key) => {
                !key.starts_with(PREFIX)
                    || expressions.contains(&Expression::DoesNotExist(key.clone()))
            }
            _ => true,
        })
        .cloned()
        .collect()
}

/// Returns a clause about these nodes, or `None` if there are none.
pub(crate) fn explanation(names: &[String]) -> Option<String> {
    (!names.is_empty()).then(|| {
        format!(
            "Some nodes are not selected because the node-labeller could not examine them (see \
             their Events): {}.",
            first_few(names, ", ", String::clone)
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{as_read, node_op, plain};

    fn node(name: &str, labels: &Value, result: Option<&str>) -> (String, Arc<Node>) {
        let annotations = result
            .map(|result| json!({ANNOTATION_DETECTED: json!({"result": result}).to_string()}));
        let metadata = json!({"name": name, "labels": labels, "annotations": annotations});
        (
            name.to_owned(),
            Arc::new(as_read(&json!({"metadata": metadata}))),
        )
    }

    #[test]
    fn node_counts_only_if_missing_labels_decide() {
        let edge = json!({"site": "edge"});
        let mut nodes = BTreeMap::from([
            node("kairos", &json!({LABEL_MANAGED: "true"}), Some("Kairos")),
            node("ubuntu", &edge, Some("NotKairos")),
            node("excluded", &json!({LABEL_MANAGED: "false"}), None),
            node("failed", &edge, Some("Failed")),
            node("pulling", &json!({}), None),
        ]);
        let spec = node_op(&plain()).spec;
        let managed = || Expression::Equal(LABEL_MANAGED.into(), "true".into());
        let at_edge = || Expression::Equal("site".into(), "edge".into());
        let never = Expression::DoesNotExist(LABEL_MANAGED.into());
        for (expressions, expected) in [
            (vec![managed()], "failed pulling"),
            (vec![managed(), at_edge()], "failed"),
            (vec![at_edge()], ""),
            (vec![], ""),
            (vec![managed(), never], ""),
        ] {
            let selector = Selector::from_iter(expressions);
            assert_eq!(
                names(&spec, &selector, &nodes).join(" "),
                expected,
                "{selector}"
            );
        }
        nodes.retain(|name, _| name == "pulling");
        assert_eq!(names(&spec, &managed().into(), &nodes), [""; 0]);
    }
}
