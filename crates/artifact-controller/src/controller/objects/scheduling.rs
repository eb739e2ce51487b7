//! Tolerations and node affinities of builder Pods and exporters.

use api_types::osartifact::OSArtifact;
use k8s_openapi::api::core::v1::{
    NodeAffinity, NodeSelectorRequirement, NodeSelectorTerm, PreferredSchedulingTerm, Toleration,
};

use crate::args::Settings;

/// Returns the tolerations of an OSArtifact's Pods. Those in its spec apply only if the settings
/// restrict the nodes that build.
pub(super) fn tolerations(artifact: &OSArtifact, settings: &Settings) -> Option<Vec<Toleration>> {
    let mut tolerations = settings.tolerations.clone().unwrap_or_default();
    if settings.restricts_nodes() {
        tolerations.extend(artifact.spec.tolerations.iter().flatten().cloned());
    }
    Some(tolerations).filter(|tolerations| !tolerations.is_empty())
}

/// Returns the requirement that a label or a field of a node has this value.
pub(super) fn equals(key: &str, value: &str) -> Vec<NodeSelectorRequirement> {
    vec![NodeSelectorRequirement {
        key: key.to_owned(),
        operator: "In".to_owned(),
        values: Some(vec![value.to_owned()]),
    }]
}

/// Narrows the allowed nodes to those that match `fields`. A node has to match only one term, so
/// the fields are added to every term.
pub(super) fn require(nodes: &mut NodeAffinity, fields: &[NodeSelectorRequirement]) {
    let required = &mut nodes.required_during_scheduling_ignored_during_execution;
    let terms = &mut required.get_or_insert_default().node_selector_terms;
    if terms.is_empty() {
        terms.push(NodeSelectorTerm::default());
    }
    for term in terms {
        let own = term.match_fields.get_or_insert_default();
        own.extend_from_slice(fields);
    }
}

/// Adds a preference for nodes that match `term`.
pub(super) fn prefer(nodes: &mut NodeAffinity, term: NodeSelectorTerm) {
    let preferred = &mut nodes.preferred_during_scheduling_ignored_during_execution;
    preferred
        .get_or_insert_default()
        .push(PreferredSchedulingTerm {
            preference: term,
            weight: 100,
        });
}
