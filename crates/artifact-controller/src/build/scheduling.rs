//! Tolerations and node affinities of builder Pods and exporters.

use api_types::osartifact::OSArtifact;
use k8s_openapi::api::core::v1::{
    Affinity, NodeAffinity, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm,
    PreferredSchedulingTerm, Toleration,
};

use crate::args::Settings;

/// Returns the tolerations of an OSArtifact's Pods. Those in its spec apply only if the settings
/// restrict the nodes that build.
pub(super) fn tolerations(artifact: &OSArtifact, settings: &Settings) -> Option<Vec<Toleration>> {
    let mut tolerations = settings.tolerations.clone().unwrap_or_default();
    if !settings.node_selector.is_empty() || settings.affinity.is_some() {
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

/// Returns an affinity that requires a node that matches `term`.
pub(super) fn required_affinity(term: NodeSelectorTerm) -> Affinity {
    node_affinity(NodeAffinity {
        required_during_scheduling_ignored_during_execution: Some(NodeSelector {
            node_selector_terms: vec![term],
        }),
        ..NodeAffinity::default()
    })
}

/// Returns an affinity that prefers a node that matches `term`.
pub(super) fn preferred_affinity(term: NodeSelectorTerm) -> Affinity {
    node_affinity(NodeAffinity {
        preferred_during_scheduling_ignored_during_execution: Some(vec![PreferredSchedulingTerm {
            preference: term,
            weight: 100,
        }]),
        ..NodeAffinity::default()
    })
}

fn node_affinity(nodes: NodeAffinity) -> Affinity {
    Affinity {
        node_affinity: Some(nodes),
        ..Affinity::default()
    }
}
