//! Builds the NodeOp of a NodeConfig. Pure.

use std::collections::BTreeMap;

use api_types::agent::node_config;
use api_types::names::{ANNOTATION_CONFIG_GENERATION, LABEL_NODECONFIG};
use api_types::nodeconfig::{ConfigSource, NodeConfig, NodeConfigSpec};
use api_types::nodeop::{Concurrency, DrainOptions, NodeOp, NodeOpSpec};
use api_types::rollout::Rollout;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt as _;
use operator_runtime::merge_patch::difference;
use serde_json::json;

use crate::objects::node_op::owner_references;
use crate::plan::Action;

/// Returns the NodeOp that puts `source` on the nodes. All NodeOps of a NodeConfig have its name,
/// so there are never two, and each finds the marks that the previous one has left on Nodes.
pub fn node_op(config: &NodeConfig, source: ConfigSource<'_>) -> NodeOp {
    let name = config.name_any();
    let namespace = config.namespace().unwrap_or_default();
    let spec = NodeOpSpec {
        node_selector: config.spec.node_selector.clone(),
        fallback_after_seconds: Some(config.spec.fallback_after_seconds),
        ..node_config::spec(&namespace, &name, source)
    };
    let generation = (ANNOTATION_CONFIG_GENERATION.to_owned(), generation(config));
    NodeOp {
        metadata: ObjectMeta {
            name: Some(name.clone()),
            namespace: Some(namespace),
            labels: Some(BTreeMap::from([(LABEL_NODECONFIG.to_owned(), name)])),
            annotations: Some(BTreeMap::from([generation])),
            owner_references: owner_references(config),
            ..ObjectMeta::default()
        },
        spec: with_pacing(&config.spec, spec),
        status: None,
    }
}

/// Returns the patch that copies the fields that a NodeOp may change, unless it has them. If these
/// are all that an edit has changed, the patch also lets further nodes start.
pub(super) fn edit(config: &NodeConfig, node_op: &NodeOp, is_whole_edit: bool) -> Option<Action> {
    let mut spec = with_pacing(&config.spec, node_op.spec.clone());
    let has_finished = node_op.status.as_ref().is_some_and(|status| {
        status.completion_time.is_some() || status.scope.is_some_and(|scope| scope.resumed)
    });
    // New nodes reboot at a time that nobody has chosen.
    if has_finished {
        spec.concurrency = Some(Concurrency::nodes(1));
    }
    let mut annotations = node_op.annotations().clone();
    if is_whole_edit {
        annotations.insert(ANNOTATION_CONFIG_GENERATION.to_owned(), generation(config));
    }
    let mut patch = difference(
        &json!({"metadata": {"annotations": node_op.annotations()}, "spec": node_op.spec}),
        &json!({"metadata": {"annotations": annotations}, "spec": spec}),
    )?;
    patch["metadata"]["uid"] = json!(node_op.metadata.uid);
    Some(Action::patch(node_op, patch))
}

fn generation(config: &NodeConfig) -> String {
    config.metadata.generation.unwrap_or_default().to_string()
}

/// The destructuring is exhaustive, so that a new field cannot be overlooked.
fn with_pacing(config: &NodeConfigSpec, spec: NodeOpSpec) -> NodeOpSpec {
    let NodeConfigSpec {
        concurrency,
        stop_on_failure,
        max_failures,
        paused,
        min_ready_seconds,
        workload_timeout_seconds,
        maintenance_windows,
        health_checks,
        drain_options,
        // An edit of these needs a new NodeOp.
        cloud_config: _,
        cloud_config_ref: _,
        node_selector: _,
        fallback_after_seconds: _,
    } = config.clone();
    NodeOpSpec {
        concurrency: Some(concurrency),
        stop_on_failure,
        paused,
        drain_options: Some(DrainOptions::from(&drain_options)),
        rollout: Rollout {
            maintenance_windows,
            max_failures,
            min_ready_seconds,
            workload_timeout_seconds,
            health_checks,
            ..spec.rollout
        },
        ..spec
    }
}
