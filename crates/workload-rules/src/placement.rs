//! Decides whether an evicted Pod could be scheduled on another node, based on its nodeSelector,
//! its required node affinity, the node's taints, and the node affinity of its volumes. Free CPU
//! and memory are not considered. Pure functions that follow the scheduler's rules.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::core::v1::{
    Node, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, Pod, PodSpec, Taint, Toleration,
};
use kube::ResourceExt as _;

/// Prefixes of taints that reflect the state of a node, or last only while the node starts.
const TEMPORARY_PREFIXES: [&str; 5] = [
    "node.kubernetes.io/",
    "node.cloudprovider.kubernetes.io/",
    "readiness.k8s.io/",
    "startup-taint.cluster-autoscaler.kubernetes.io/",
    "karpenter.sh/unregistered",
];
/// Suffix of the startup taints of Cilium, Istio and several CSI drivers, such as
/// `node.cilium.io/agent-not-ready`.
const STARTUP_SUFFIX: &str = "not-ready";
/// Taint of cordoned nodes.
const CORDON: &str = "node.kubernetes.io/unschedulable";

/// Returns `true` if `node` admits the Pod. `volumes` are the node affinities of its volumes.
pub(crate) fn admits(node: &Node, pod: &Pod, volumes: &[NodeSelector]) -> bool {
    let spec = pod.spec.as_ref();
    spec.is_none_or(|spec| admits_spec(node, spec, volumes))
}

/// Like [`admits`], for the spec in a Pod template.
pub(crate) fn admits_spec(node: &Node, spec: &PodSpec, volumes: &[NodeSelector]) -> bool {
    has_labels_for(node, spec, volumes) && tolerates_taints(node, spec)
}

/// Returns `true` if the selector and the affinities of a Pod and its volumes allow the node.
pub fn has_labels_for(node: &Node, spec: &PodSpec, volumes: &[NodeSelector]) -> bool {
    let no_labels = BTreeMap::new();
    let labels = node.metadata.labels.as_ref().unwrap_or(&no_labels);
    let affinity = spec
        .affinity
        .as_ref()
        .and_then(|affinity| affinity.node_affinity.as_ref())
        .and_then(|affinity| {
            affinity
                .required_during_scheduling_ignored_during_execution
                .as_ref()
        });
    spec.node_selector
        .iter()
        .flatten()
        .all(|(key, value)| labels.get(key) == Some(value))
        && affinity
            .into_iter()
            .chain(volumes)
            .all(|wanted| selects(wanted, node))
}

/// Returns `true` if a Pod with this spec tolerates the lasting taints of the node.
pub(crate) fn tolerates_taints(node: &Node, spec: &PodSpec) -> bool {
    let tolerations = spec.tolerations.as_deref().unwrap_or_default();
    persistent_taints(node).all(|taint| tolerations.iter().any(|known| tolerates(known, taint)))
}

/// Returns `true` if another node is available and has no taint that this node lacks. The Pods may
/// be evicted already, so they are assumed to tolerate exactly the taints of this node.
pub fn has_substitute(
    nodes: &BTreeMap<String, Arc<Node>>,
    node: &str,
    is_available: impl Fn(&Node) -> bool,
) -> bool {
    nodes.get(node).is_none_or(|origin| {
        nodes.iter().any(|(name, other)| {
            name != node && is_available(other) && has_no_further_taints(other, origin)
        })
    })
}

/// Returns `true` if every Pod that tolerates the lasting taints of `origin` also tolerates the
/// lasting taints of `node`.
fn has_no_further_taints(node: &Node, origin: &Node) -> bool {
    persistent_taints(node).all(|taint| {
        persistent_taints(origin)
            .any(|other| (&other.key, &other.value) == (&taint.key, &taint.value))
    })
}

/// Returns the taints that keep Pods off the node, excluding taints that go away by themselves. The
/// caller has to check the node's state, such as its cordon.
pub fn persistent_taints(node: &Node) -> impl Iterator<Item = &Taint> {
    node.spec
        .iter()
        .flat_map(|spec| spec.taints.iter().flatten())
        .filter(|taint| {
            taint.effect != "PreferNoSchedule"
                && !TEMPORARY_PREFIXES
                    .iter()
                    .any(|prefix| taint.key.starts_with(prefix))
                && !taint.key.ends_with(STARTUP_SUFFIX)
        })
}

/// Returns `true` if the Pod tolerates a cordon, so that its controller may put a new one on the
/// node.
pub(crate) fn tolerates_cordon(pod: &Pod) -> bool {
    let cordon = Taint {
        key: CORDON.to_owned(),
        effect: "NoSchedule".to_owned(),
        ..Taint::default()
    };
    pod.spec
        .iter()
        .flat_map(|spec| spec.tolerations.iter().flatten())
        .any(|known| tolerates(known, &cordon))
}

fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let text = |field: &Option<String>| field.clone().unwrap_or_default();
    let fits = |wanted: &Option<String>, found: &str| {
        let wanted = text(wanted);
        wanted.is_empty() || wanted == found
    };
    fits(&toleration.effect, &taint.effect)
        && fits(&toleration.key, &taint.key)
        && match text(&toleration.operator).as_str() {
            "Exists" => true,
            "" | "Equal" => text(&toleration.value) == text(&taint.value),
            // An operator that this version does not know tolerates nothing.
            _ => false,
        }
}

/// Returns `true` if any term of the selector matches. A term matches if all its requirements hold.
fn selects(selector: &NodeSelector, node: &Node) -> bool {
    let matches = |term: &NodeSelectorTerm| {
        let labels = node.metadata.labels.as_ref();
        let label_value = |key: &str| labels.and_then(|labels| labels.get(key).cloned());
        let field_value = |key: &str| (key == "metadata.name").then(|| node.name_any());
        let is_empty = term.match_expressions.is_none() && term.match_fields.is_none();
        !is_empty
            && term
                .match_expressions
                .iter()
                .flatten()
                .all(|wanted| holds(wanted, label_value(&wanted.key).as_ref()))
            && term
                .match_fields
                .iter()
                .flatten()
                .all(|wanted| holds(wanted, field_value(&wanted.key).as_ref()))
    };
    selector.node_selector_terms.iter().any(matches)
}

fn holds(wanted: &NodeSelectorRequirement, found: Option<&String>) -> bool {
    let values = wanted.values.as_deref().unwrap_or_default();
    let is_listed = found.is_some_and(|found| values.contains(found));
    let compare = |is_right: fn(i64, i64) -> bool| {
        let found = found.and_then(|found| found.parse().ok());
        let limit = values.first().and_then(|limit| limit.parse().ok());
        found
            .zip(limit)
            .is_some_and(|(found, limit)| is_right(found, limit))
    };
    match wanted.operator.as_str() {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => found.is_some(),
        "DoesNotExist" => found.is_none(),
        "Gt" => compare(|found, limit| found > limit),
        "Lt" => compare(|found, limit| found < limit),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::as_read;

    fn node(taints: &Value) -> Node {
        let labels = json!({"zone": "a", "gpu": "2"});
        let node = json!({"metadata": {"name": "n", "labels": labels}, "spec": {"taints": taints}});
        as_read(&node)
    }

    #[test]
    fn admits_checks_selector_affinity_taints_and_volumes() {
        let term = |field: &str, key: &str, operator: &str, value: &str| {
            let required = json!({"nodeSelectorTerms": [{field: [{"key": key,
                "operator": operator, "values": [value]}]}]});
            json!({"affinity": {"nodeAffinity": {
                "requiredDuringSchedulingIgnoredDuringExecution": required}}})
        };
        let taint = json!([{"key": "dedicated", "value": "db", "effect": "NoSchedule"}]);
        let soft = json!([{"key": "dedicated", "value": "db", "effect": "PreferNoSchedule"}]);
        for (spec, taints, is_admitted) in [
            (json!({}), json!([]), true),
            (json!({"nodeSelector": {"zone": "a"}}), json!([]), true),
            (json!({"nodeSelector": {"zone": "b"}}), json!([]), false),
            (term("matchExpressions", "zone", "In", "a"), json!([]), true),
            (
                term("matchExpressions", "zone", "NotIn", "a"),
                json!([]),
                false,
            ),
            (term("matchExpressions", "gpu", "Gt", "1"), json!([]), true),
            (term("matchExpressions", "gpu", "Gt", "2"), json!([]), false),
            (
                term("matchFields", "metadata.name", "In", "other"),
                json!([]),
                false,
            ),
            (json!({}), taint.clone(), false),
            (json!({}), soft, true),
            (
                json!({"tolerations": [{"key": "dedicated", "value": "db"}]}),
                taint.clone(),
                true,
            ),
            (
                json!({"tolerations": [{"key": "dedicated", "value": "x"}]}),
                taint.clone(),
                false,
            ),
            (
                json!({"tolerations": [{"operator": "Exists"}]}),
                taint,
                true,
            ),
        ] {
            let pod: Pod = as_read(&json!({"spec": spec}));
            assert_eq!(
                admits(&node(&taints), &pod, &[]),
                is_admitted,
                "{spec} {taints}"
            );
        }
        let local: NodeSelector = serde_json::from_value(json!({"nodeSelectorTerms": [
            {"matchExpressions": [{"key": "zone", "operator": "In", "values": ["b"]}]}]}))
        .unwrap();
        let pod: Pod = as_read(&json!({"spec": {}}));
        assert!(!admits(&node(&json!([])), &pod, &[local]));
    }
}
