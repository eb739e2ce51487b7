//! Annotations that record on a Node what an upgrade has left there without succeeding. They are on
//! the Node because the upgrade, and with it its status, may be deleted.
//!
//! - `unverified`: the command may have run, but no verification has passed since. Even if a
//!   preflight finds that the node is up to date, the node has to be verified. The next successful
//!   upgrade removes the mark.
//! - `next-boot`: the next reboot may start an image that was not verified. The sweep removes the
//!   mark after that reboot.
//! - `failed-system`: the node has booted the image, and has failed with it. `repair` reads the
//!   mark, and the success of any operation that reboots removes it.

use std::collections::BTreeMap;

use api_types::agent::{UpgradeCode, code_of};
use api_types::conditions::Reason;
use api_types::names::{
    ANNOTATION_FAILED_SYSTEM, ANNOTATION_NEXT_BOOT, ANNOTATION_UNVERIFIED, ANNOTATION_WORKLOADS,
};
use api_types::next_boot::{Installation, NextBoot};
use api_types::nodeop::{NodeOp, NodeReason, NodeStatus, NodeStep, Recheck};
use api_types::nodeopupgrade::upgrade_name;
use k8s_openapi::api::core::v1::Node;
use kube::{Resource as _, ResourceExt as _};
use operator_runtime::api::{Result, unless_changed};
use operator_runtime::report::Report;
use operator_runtime::untrusted;
use serde_json::{Value, json};

use crate::annotations::claims::{self, Owner, claimed_by};
use crate::annotations::repair;
use crate::context::Context;
use crate::objects::image_name;
use crate::state::observed::{annotation, boot_id};

/// Returns the upgrade that this NodeOp belongs to, as `namespace/name`. Returns `None` for the
/// NodeOp of the recovery system, which does not reboot and leaves no marks.
fn upgrade(node_op: &NodeOp) -> Option<String> {
    if !node_op.spec.reboot_on_success {
        return None;
    }
    let name = upgrade_name(node_op)?;
    Some(format!("{}/{name}", node_op.namespace()?))
}

/// Marks a node on which the command of an upgrade may have run, and which has failed, is being
/// released, or waits for its reboot without a deadline.
pub(crate) async fn set(
    context: &Context,
    node_op: &NodeOp,
    name: &str,
    entry: &NodeStatus,
) -> Result<()> {
    let Some(upgrade) = upgrade(node_op) else {
        return Ok(());
    };
    let node = claims::read_node(context, name).await?;
    // Do not mark a node that has been released, because another upgrade may have verified it
    // since.
    let is_ours = |node: &Node| {
        entry.recheck.is_some() || claimed_by(node) == Some(Owner::from_node_op(node_op))
    };
    let Some(node) = node.filter(|node| claims::is_same_node(node, entry) && is_ours(node)) else {
        return Ok(());
    };
    let next_boot = installation(&node, entry).map(|installation| NextBoot {
        image: image_name(node_op, &context.settings).to_owned(),
        boot_id: boot_id(&node).unwrap_or_default().to_owned(),
        upgrade: upgrade.clone(),
        installation,
    });
    let mut annotations = BTreeMap::from([
        (ANNOTATION_UNVERIFIED, Some(upgrade)),
        (
            ANNOTATION_NEXT_BOOT,
            next_boot.as_ref().map(NextBoot::to_annotation),
        ),
    ]);
    if has_failed_with_image(entry) {
        annotations.insert(ANNOTATION_FAILED_SYSTEM, Some(repair::failed_system(&node)));
    }
    if annotations
        .iter()
        .all(|(key, value)| annotation(&node, key) == value.as_deref())
    {
        return Ok(());
    }
    annotate(context, &node, &json!(annotations)).await?;
    if let Some(next_boot) = next_boot {
        let report = Report::<()> {
            key: node_op.uid().unwrap_or_default(),
            ..Report::warning(Reason::NextBoot.as_str(), format!("The node {next_boot}."))
        };
        let regarding = node.object_ref(&());
        context.requests.publish(regarding, "Operate", report).await;
    }
    Ok(())
}

fn has_fallen_back(entry: &NodeStatus) -> bool {
    entry.report.as_deref().and_then(code_of) == Some(UpgradeCode::FellBack)
}

/// Returns `true` if the node has booted the image and failed with it. Waiting for workloads counts
/// as a failure here, because an administrator who sees broken workloads may delete the upgrade
/// before the timeout.
fn has_failed_with_image(entry: &NodeStatus) -> bool {
    let has_failed = entry.state.is_some() || entry.reason == Some(NodeReason::WorkloadsNotReady);
    has_failed && entry.step.is_some_and(NodeStep::has_finished_reboot) && !has_fallen_back(entry)
}

/// Returns why the next reboot may start the image. Returns `None` if the node has rebooted into it
/// already.
fn installation(node: &Node, entry: &NodeStatus) -> Option<Installation> {
    if has_fallen_back(entry) {
        return Some(Installation::FellBack);
    }
    if !entry.step.is_some_and(NodeStep::has_finished_command) {
        // The command may have been interrupted, and the Job repeats it after a reboot.
        return Some(Installation::Interrupted);
    }
    let is_same_boot = entry.boot_id.is_none() || entry.boot_id.as_deref() == boot_id(node);
    (!entry.step.is_some_and(NodeStep::has_finished_reboot) && is_same_boot)
        .then_some(Installation::Finished)
}

fn is_unverified(node: &Node) -> bool {
    annotation(node, ANNOTATION_UNVERIFIED).is_some()
}

/// Marks a node that fails after it had completed, and so has no claim.
pub(crate) async fn set_after_success(
    context: &Context,
    node_op: &NodeOp,
    node: &Node,
) -> Result<()> {
    let Some(upgrade) = upgrade(node_op) else {
        return Ok(());
    };
    let system = repair::failed_system(node);
    let annotations = json!({ANNOTATION_UNVERIFIED: upgrade, ANNOTATION_FAILED_SYSTEM: system});
    annotate(context, node, &annotations).await
}

/// Replaces the record of workloads on a node without a claim.
pub(crate) async fn set_record(
    context: &Context,
    node: &Node,
    record: Option<String>,
) -> Result<()> {
    annotate(context, node, &json!({ANNOTATION_WORKLOADS: record})).await
}

/// Returns `true` if the operation has to verify a node that is up to date, because an earlier one
/// has left its cordon or its mark there.
pub(crate) async fn needs_verification(
    context: &Context,
    node_op: &NodeOp,
    name: &str,
) -> Result<bool> {
    if !node_op.spec.disrupts() {
        return Ok(false);
    }
    let node = claims::read_node(context, name).await?;
    // Other operations ignore the mark, because only an upgrade removes it.
    Ok(node.is_some_and(|node| {
        claims::cordoned_by(&node).is_some() || (is_unverified(&node) && upgrade(node_op).is_some())
    }))
}

/// Removes the marks from a node on which the operation has succeeded.
pub(crate) async fn clear(
    context: &Context,
    node_op: &NodeOp,
    node: &Node,
    entry: &NodeStatus,
) -> Result<()> {
    // The cache may not show the mark that has caused the recheck yet.
    let is_marked = entry.recheck == Some(Recheck::AfterFailure) || is_unverified(node);
    let annotations = if is_marked && upgrade(node_op).is_some() {
        json!({ANNOTATION_UNVERIFIED: null, ANNOTATION_NEXT_BOOT: null,
            ANNOTATION_FAILED_SYSTEM: null})
    } else if node_op.spec.reboot_on_success && annotation(node, ANNOTATION_FAILED_SYSTEM).is_some()
    {
        json!({ANNOTATION_FAILED_SYSTEM: null})
    } else {
        return Ok(());
    };
    annotate(context, node, &annotations).await
}

/// Returns `true` if the node has rebooted since its next boot was marked.
pub(crate) fn is_outdated(node: &Node) -> bool {
    annotation(node, ANNOTATION_NEXT_BOOT).is_some()
        && NextBoot::from_node(node).is_none()
        && untrusted::unreadable_reason(node).is_none()
}

/// Removes an outdated mark, unless the Node has changed since it was cached.
pub(crate) async fn remove_outdated(context: &Context, node: &Node) -> Result<()> {
    let metadata = json!({
        "uid": node.uid(),
        "resourceVersion": node.resource_version(),
        "annotations": {ANNOTATION_NEXT_BOOT: null},
    });
    write(context, &node.name_any(), &metadata).await
}

async fn annotate(context: &Context, node: &Node, annotations: &Value) -> Result<()> {
    let metadata = json!({"uid": node.uid(), "annotations": annotations});
    write(context, &node.name_any(), &metadata).await
}

async fn write(context: &Context, node: &str, metadata: &Value) -> Result<()> {
    let action = format!("update what an upgrade has left on node {node}");
    let patch = json!({"metadata": metadata});
    let requests = &context.requests;
    let request = requests.merge_patch::<Node>(None, node, &action, &patch);
    unless_changed(request.await).map(drop)
}
