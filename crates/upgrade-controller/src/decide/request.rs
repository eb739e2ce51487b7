//! Compares the current spec and retry annotation with the request from which the latest NodeOp was
//! built.

use std::collections::BTreeMap;

use api_types::conditions::{reasons, types};
use api_types::names::ANNOTATION_RETRY_NODES;
use api_types::nodeop::{NodeOp, NodeOpSpec, NodePhase, NodeReason, NodeStatus, ResolvedImage};
use api_types::nodeopupgrade::{AcceptedRequest, NodeOpUpgrade, NodeOpUpgradeSpec, RecoveryStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use operator_runtime::merge_patch::difference;
use serde::Serialize;
use serde_json::{Value, json};

use crate::status::is_terminal;

const INCLUDE_NEW_NODES: &str = "includeNewNodes";

/// Fields that are updated in place on a running NodeOp. Both kinds have them.
const IN_PLACE_FIELDS: [&str; 8] = [
    "concurrency",
    "healthChecks",
    INCLUDE_NEW_NODES,
    "maintenanceWindows",
    "maxFailures",
    "minReadySeconds",
    "paused",
    "stopOnFailure",
];

/// Fields that determine what is installed on a node.
const INSTALLATION_FIELDS: [&str; 5] = [
    "excludePaths",
    "force",
    "image",
    "upgradeActive",
    "upgradeRecovery",
];

/// Reports whether the upgrade requests work that the latest NodeOp does not cover. Only an edit
/// changes the generation, so an operator release with different defaults does not start a rollout.
pub(crate) fn needs_new_node_op(upgrade: &NodeOpUpgrade) -> bool {
    let Some(accepted) = accepted(upgrade) else {
        // Upgrades finished by the Go operator stay finished. Otherwise, the objects for all
        // previous versions would run again.
        return !upgrade.status.as_ref().is_some_and(is_terminal);
    };
    let is_edited = upgrade.metadata.generation != Some(accepted.generation);
    is_retry(upgrade, accepted) || is_edited && requires_replacement(accepted, &upgrade.spec)
}

fn accepted(upgrade: &NodeOpUpgrade) -> Option<&AcceptedRequest> {
    upgrade.status.as_ref()?.accepted.as_ref()
}

fn is_retry(upgrade: &NodeOpUpgrade, accepted: &AcceptedRequest) -> bool {
    let value = upgrade.annotations().get(ANNOTATION_RETRY_NODES);
    value.is_some() && value != accepted.retry.as_ref()
}

/// Reports whether the specs differ in any field that is not updated in place.
fn requires_replacement(accepted: &AcceptedRequest, spec: &NodeOpUpgradeSpec) -> bool {
    let [mut before, mut after] = [accepted_spec(accepted), json(spec)];
    for spec in [&mut before, &mut after] {
        if let Some(fields) = spec.as_object_mut() {
            fields.retain(|name, _| !IN_PLACE_FIELDS.contains(&&**name));
        }
    }
    before != after
}

/// Returns the accepted spec, with defaults for fields that were added since it was stored.
fn accepted_spec(accepted: &AcceptedRequest) -> Value {
    let spec = serde_json::from_value::<NodeOpUpgradeSpec>(accepted.spec.clone());
    spec.as_ref().map_or(Value::Null, json)
}

fn json(spec: &impl Serialize) -> Value {
    serde_json::to_value(spec).unwrap_or_default()
}

/// Returns the upgrade's current request, which the status stores as `accepted`.
pub(super) fn accept(upgrade: &NodeOpUpgrade, now: Timestamp) -> AcceptedRequest {
    let previous = accepted(upgrade).cloned().unwrap_or_default();
    let has_waited = upgrade
        .status
        .iter()
        .flat_map(|status| &status.conditions)
        .any(|known| known.type_ == types::PROGRESSING && known.reason == reasons::OTHER_UPGRADE);
    let same_image = accepted_spec(&previous)["image"] == upgrade.spec.image;
    let retry = upgrade.annotations().get(ANNOTATION_RETRY_NODES);
    AcceptedRequest {
        generation: upgrade.metadata.generation.unwrap_or_default(),
        requested_at: requested_at(upgrade, now),
        retry: retry.cloned().or(previous.retry),
        keeps_newer: has_waited || previous.keeps_newer && same_image,
        superseded_by: previous
            .superseded_by
            .filter(|_| !needs_new_node_op(upgrade)),
        pinned_image: pinned_image(upgrade),
        spec: json(&upgrade.spec),
    }
}

/// Returns when the upgrade's image was requested: at its creation, or by the latest edit.
pub(super) fn requested_at(upgrade: &NodeOpUpgrade, now: Timestamp) -> Option<Time> {
    match accepted(upgrade) {
        None => upgrade.creation_timestamp(),
        Some(previous) if requests_new_image(previous, &upgrade.spec) => Some(Time(now)),
        Some(previous) => previous.requested_at.clone(),
    }
}

/// With `force`, all nodes are written again, so they may as well get the tag's new image.
fn requests_new_image(previous: &AcceptedRequest, spec: &NodeOpUpgradeSpec) -> bool {
    let before = accepted_spec(previous);
    before["image"] != spec.image || before["force"] != spec.force
}

/// Reports whether the upgrade includes new nodes, or did so until an edit that its NodeOp may not
/// have got yet.
pub(super) fn follows_new_nodes(upgrade: &NodeOpUpgrade) -> bool {
    upgrade.spec.rollout.include_new_nodes
        || accepted(upgrade).is_some_and(|accepted| accepted.spec[INCLUDE_NEW_NODES] == true)
}

/// Returns the image with the digest that the next NodeOp has to keep (G8).
fn pinned_image(upgrade: &NodeOpUpgrade) -> Option<String> {
    let previous = accepted(upgrade)?;
    if !needs_new_node_op(upgrade) {
        return previous.pinned_image.clone();
    }
    if requests_new_image(previous, &upgrade.spec) {
        return None;
    }
    installed_image(upgrade)
}

/// Returns the image with the digest that earlier NodeOps have installed on some nodes.
pub(super) fn installed_image(upgrade: &NodeOpUpgrade) -> Option<String> {
    let installed = upgrade.status.as_ref()?.image_for_retry();
    let installed = installed.filter(|image| image.name == upgrade.spec.image);
    let pinned = accepted(upgrade)?.pinned_image.clone();
    pinned.or_else(|| installed.map(ResolvedImage::reference))
}

/// Returns the known nodes that the next NodeOp lists by name: it excludes those that are done, and
/// includes the others regardless of their current labels.
pub(super) fn carried_over_nodes(upgrade: &NodeOpUpgrade) -> BTreeMap<String, NodeStatus> {
    let (Some(status), Some(accepted)) = (&upgrade.status, accepted(upgrade)) else {
        return BTreeMap::new();
    };
    // After an edit, the preflight determines which nodes are done, except where it cannot tell.
    let spec = &upgrade.spec;
    let preflight_cannot_tell =
        is_retry(upgrade, accepted) || spec.force || !spec.first_stage().writes_active();
    let stays_done = preflight_cannot_tell && !differs(accepted, spec, &INSTALLATION_FIELDS);
    // If the selector has changed, only interrupted nodes are carried over and finished.
    let has_new_selector = differs(accepted, spec, &["nodeSelector"]);
    let is_carried_over = |entry: &NodeStatus| match entry.phase {
        NodePhase::Completed => stays_done,
        _ => !has_new_selector || entry.reason == Some(NodeReason::Replaced),
    };
    status
        .node_statuses
        .iter()
        .filter(|(_, entry)| is_carried_over(entry))
        .map(|(name, entry)| (name.clone(), entry.clone()))
        .collect()
}

/// Returns the recovery systems that the next NodeOps need not write again.
pub(super) fn carried_over_recovery(upgrade: &NodeOpUpgrade) -> Option<RecoveryStatus> {
    let mut nodes = upgrade.status.as_ref()?.recovery.as_ref()?.nodes.clone();
    // A node that was skipped may get the image this time.
    nodes.retain(|_, node| node.phase == NodePhase::Completed && node.reason.is_none());
    let stays_done = !differs(accepted(upgrade)?, &upgrade.spec, &INSTALLATION_FIELDS);
    stays_done.then_some(RecoveryStatus {
        node_op_name: None,
        nodes,
    })
}

fn differs(accepted: &AcceptedRequest, spec: &NodeOpUpgradeSpec, fields: &[&str]) -> bool {
    let [before, after] = [accepted_spec(accepted), json(spec)];
    fields.iter().any(|field| before[field] != after[field])
}

/// Returns the patch that applies a new edit's in-place updates to a NodeOp. Other changes to the
/// NodeOp, such as a manual pause, are preserved. `includeNewNodes` is always applied, because it
/// also depends on other upgrades.
pub(super) fn in_place_patch(
    upgrade: &NodeOpUpgrade,
    current: &NodeOp,
    desired: &NodeOpSpec,
) -> Option<Value> {
    let is_edited = upgrade.metadata.generation != Some(accepted(upgrade)?.generation);
    let names: &[&str] = if is_edited {
        &IN_PLACE_FIELDS
    } else {
        &[INCLUDE_NEW_NODES]
    };
    let in_place_fields = |spec: &NodeOpSpec| {
        let mut spec = json(spec);
        if let Some(fields) = spec.as_object_mut() {
            fields.retain(|name, _| names.contains(&&**name));
        }
        spec
    };
    let change = difference(&in_place_fields(&current.spec), &in_place_fields(desired))?;
    Some(json!({"metadata": {"uid": current.metadata.uid}, "spec": change}))
}
