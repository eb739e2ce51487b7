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
//!
//! This module also writes `pending-verification` where no claim does. `verification` explains that
//! annotation.

use std::collections::BTreeMap;

use api_types::NodeExt as _;
use api_types::conditions::Reason;
use api_types::names::{
    ANNOTATION_FAILED_SYSTEM, ANNOTATION_NEXT_BOOT, ANNOTATION_PENDING_VERIFICATION,
    ANNOTATION_UNVERIFIED, ANNOTATION_WORKLOADS,
};
use api_types::next_boot::{Installation, NextBoot};
use api_types::nodeop::{NodeOp, NodeReason, NodeState, NodeStatus, NodeStep, Recheck};
use api_types::nodeopupgrade::upgrade_name;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use kube::{Resource as _, ResourceExt as _};
use operator_runtime::api::{Result, unless_changed};
use operator_runtime::report::Report;
use operator_runtime::untrusted;
use serde_json::{Value, json};

use crate::annotations::claims::{self, Owner, claimed_by};
use crate::annotations::verification::{self, Fallback, PendingVerification, Review};
use crate::context::Context;
use crate::objects::image_name;
use crate::state::observed::annotation;
use crate::state::system::{failed_system, versions_hash};

/// Returns the upgrade that this NodeOp belongs to, as `namespace/name`. Returns `None` for the
/// NodeOps of the recovery system and of a rollback, which leave no marks.
fn upgrade(node_op: &NodeOp) -> Option<String> {
    if !node_op.purpose().boots_new_image() {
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
        entry.internal.recheck.is_some() || claimed_by(node) == Some(Owner::from_node_op(node_op))
    };
    let Some(node) = node.filter(|node| claims::is_same_node(node, entry) && is_ours(node)) else {
        return Ok(());
    };
    let next_boot = installation(&node, entry).map(|installation| NextBoot {
        image: image_name(node_op, &context.settings).to_owned(),
        boot_id: node.boot_id().unwrap_or_default().to_owned(),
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
        annotations.insert(ANNOTATION_FAILED_SYSTEM, Some(failed_system(&node)));
    }
    if annotations
        .iter()
        .all(|(key, value)| annotation(&node, key) == value.as_deref())
    {
        return Ok(());
    }
    annotate(context, &node, &json!(annotations)).await?;
    if let Some(next_boot) = next_boot {
        announce(
            context,
            &node,
            &next_boot,
            node_op.uid().unwrap_or_default(),
        )
        .await;
    }
    Ok(())
}

/// Whether a failed node is given Pods that could run elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Service {
    /// The node is uncordoned although other nodes could take its Pods.
    Resumed,
    /// The node stays cordoned, or is uncordoned because its Pods have no other node.
    Limited,
}

/// Decides whether a node on which an upgrade has failed falls back, and records that on the Node.
/// Call this before the release, which removes an annotation that has no fallback.
pub(crate) async fn set_fallback(
    context: &Context,
    node_op: &NodeOp,
    name: &str,
    entry: &NodeStatus,
    service: Service,
) -> Result<Option<Fallback>> {
    if !node_op.purpose().boots_new_image() || !entry.state.is_some_and(NodeState::is_changed) {
        return Ok(None);
    }
    let node = claims::read_node(context, name).await?;
    let Some(node) = node.filter(|node| claims::is_same_node(node, entry)) else {
        return Ok(None);
    };
    // Without the annotation, the node has been verified, or an administrator keeps the image.
    let Some(before) = PendingVerification::from_node(&node) else {
        return Ok(None);
    };
    let has_tried_image = matches!(entry.state, Some(NodeState::Down | NodeState::Unverified));
    let fallback = if service == Service::Resumed || !has_tried_image || entry.has_fallen_back() {
        None
    } else if before.fallback.is_some() {
        // The node was only verified again, or this is the second attempt to record the failure.
        return Ok(before.fallback);
    } else {
        let ready_since = match entry.state {
            Some(NodeState::Down) => None,
            _ => entry.since.as_ref().map(|since| since.0),
        };
        entry.internal.watchdog.map(|watchdog| {
            let fallback = Fallback {
                image: image_name(node_op, &context.settings).to_owned(),
                seconds: watchdog.seconds,
                is_assumed: watchdog.assumed,
                boot_id: String::new(),
                versions: ready_since.map(|_| versions_hash(&node)),
                time: None,
                has_foreign_cordon: node.is_cordoned() && claims::cordoned_by(&node).is_none(),
            };
            fallback.in_current_boot(&node, ready_since)
        })
    };
    let after = fallback.clone().map(|fallback| PendingVerification {
        operation: Owner::from_node_op(node_op).to_string(),
        fallback: Some(fallback),
        ..before
    });
    // An administrator may remove the annotation at this moment, and it must not come back.
    let annotations = json!({
        ANNOTATION_PENDING_VERIFICATION: after.as_ref().map(PendingVerification::to_annotation),
    });
    patch(
        context,
        &node.name_any(),
        &if_unchanged(&node, &annotations),
    )
    .await?;
    Ok(fallback)
}

/// Forgets the fallback from an earlier image, which the upgrade's command has just replaced
/// together with its watchdog. The new image is not verified either, so the annotation stays.
pub(crate) async fn forget_fallback(
    context: &Context,
    node_op: &NodeOp,
    node: &Node,
) -> Result<()> {
    if !node_op.purpose().boots_new_image() || verification::fallback(node).is_none() {
        return Ok(());
    }
    let pending = PendingVerification::new(Owner::from_node_op(node_op).to_string(), node);
    let annotations = json!({ANNOTATION_PENDING_VERIFICATION: pending.to_annotation()});
    annotate(context, node, &annotations).await
}

/// Lets the watchdog keep the image that the node runs.
pub(crate) async fn keep_image(context: &Context, node: &Node) -> Result<()> {
    if PendingVerification::from_node(node).is_none() {
        return Ok(());
    }
    annotate(
        context,
        node,
        &json!({ANNOTATION_PENDING_VERIFICATION: null}),
    )
    .await
}

/// Brings the annotation `pending-verification` up to date, unless the Node has changed since it
/// was cached.
pub(crate) async fn review_fallback(context: &Context, node: &Node, now: Timestamp) -> Result<()> {
    let Some(pending) = PendingVerification::from_node(node) else {
        return Ok(());
    };
    let is_claimed = claimed_by(node).is_some();
    let review = match &pending.fallback {
        Some(fallback) => verification::review(node, fallback, &pending.previous, now),
        None if is_claimed => Review::Unchanged,
        None => Review::Cancelled,
    };
    let mut annotations = json!({ANNOTATION_PENDING_VERIFICATION: null});
    let mut next_boot = None;
    match review {
        Review::Unchanged => return Ok(()),
        // The operation with the claim may have caused the reboot, and verifies the node after it.
        Review::Restarted(_) | Review::FellBack if is_claimed => return Ok(()),
        Review::Cancelled => {}
        Review::Restarted(fallback) => {
            let restarted = PendingVerification {
                fallback: Some(fallback),
                ..pending.clone()
            };
            annotations[ANNOTATION_PENDING_VERIFICATION] = json!(restarted.to_annotation());
        }
        Review::FellBack => {
            let upgrade = Owner::parse(&pending.operation).map(|owner| owner.display());
            let mark = NextBoot {
                image: pending
                    .fallback
                    .map(|fallback| fallback.image)
                    .unwrap_or_default(),
                boot_id: node.boot_id().unwrap_or_default().to_owned(),
                upgrade: upgrade.unwrap_or_default(),
                installation: Installation::FellBack,
            };
            annotations[ANNOTATION_NEXT_BOOT] = json!(mark.to_annotation());
            annotations[ANNOTATION_FAILED_SYSTEM] = Value::Null;
            next_boot = Some(mark);
        }
    }
    let patched = patch(context, &node.name_any(), &if_unchanged(node, &annotations)).await;
    if unless_changed(patched)?.is_some()
        && let Some(next_boot) = next_boot
    {
        announce(context, node, &next_boot, pending.operation).await;
    }
    Ok(())
}

/// Publishes the mark as an Event on the Node. Events with different keys are not merged.
async fn announce(context: &Context, node: &Node, next_boot: &NextBoot, key: String) {
    let report = Report::<()> {
        key,
        ..Report::warning(Reason::NextBoot.as_str(), format!("The node {next_boot}."))
    };
    let regarding = node.object_ref(&());
    context.requests.publish(regarding, "Operate", report).await;
}

/// Returns `true` if the node has booted the image and failed with it. Waiting for workloads counts
/// as a failure here, because an administrator who sees broken workloads may delete the upgrade
/// before the timeout.
fn has_failed_with_image(entry: &NodeStatus) -> bool {
    let has_failed = entry.state.is_some() || entry.reason == Some(NodeReason::WorkloadsNotReady);
    has_failed && entry.step.is_some_and(NodeStep::has_finished_reboot) && !entry.has_fallen_back()
}

/// Returns why the next reboot may start the image. Returns `None` if the node has rebooted into it
/// already.
fn installation(node: &Node, entry: &NodeStatus) -> Option<Installation> {
    if entry.has_fallen_back() {
        return Some(Installation::FellBack);
    }
    if !entry.step.is_some_and(NodeStep::has_finished_command) {
        // The command may have been interrupted, and the Job repeats it after a reboot.
        return Some(Installation::Interrupted);
    }
    let is_same_boot =
        entry.internal.boot_id.is_none() || entry.internal.boot_id.as_deref() == node.boot_id();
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
    let system = failed_system(node);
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

/// Like [`set_record`], unless the Node has changed since it was cached.
pub(crate) async fn update_record(
    context: &Context,
    node: &Node,
    record: Option<String>,
) -> Result<()> {
    let metadata = if_unchanged(node, &json!({ANNOTATION_WORKLOADS: record}));
    unless_changed(patch(context, &node.name_any(), &metadata).await).map(drop)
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
    // An automatic rollback selects only nodes that have failed.
    if node_op.purpose().is_automatic_rollback() {
        return Ok(true);
    }
    let node = claims::read_node(context, name).await?;
    // An operation heeds only the mark that its success removes.
    Ok(node.is_some_and(|node| {
        claims::cordoned_by(&node).is_some()
            || (is_unverified(&node) && upgrade(node_op).is_some())
            || (NextBoot::from_node(&node).is_some() && node_op.purpose().is_rollback())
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
    let is_marked = entry.internal.recheck == Some(Recheck::AfterFailure) || is_unverified(node);
    let annotations = if is_marked && upgrade(node_op).is_some() {
        json!({ANNOTATION_UNVERIFIED: null, ANNOTATION_NEXT_BOOT: null,
            ANNOTATION_FAILED_SYSTEM: null})
    } else if node_op.purpose().is_rollback() {
        // A node whose fallback was permanent already has not rebooted, so its mark still applies.
        json!({ANNOTATION_NEXT_BOOT: null, ANNOTATION_FAILED_SYSTEM: null})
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
    let metadata = if_unchanged(node, &json!({ANNOTATION_NEXT_BOOT: null}));
    unless_changed(patch(context, &node.name_any(), &metadata).await).map(drop)
}

/// Returns the metadata of a patch that the API server rejects if the Node has changed.
fn if_unchanged(node: &Node, annotations: &Value) -> Value {
    json!({
        "uid": node.uid(),
        "resourceVersion": node.resource_version(),
        "annotations": annotations,
    })
}

async fn annotate(context: &Context, node: &Node, annotations: &Value) -> Result<()> {
    let metadata = json!({"uid": node.uid(), "annotations": annotations});
    unless_changed(patch(context, &node.name_any(), &metadata).await).map(drop)
}

async fn patch(context: &Context, node: &str, metadata: &Value) -> Result<()> {
    let action = format!("update what an upgrade has left on node {node}");
    let patch = json!({"metadata": metadata});
    let requests = &context.requests;
    let request = requests.merge_patch::<Node>(None, node, &action, &patch);
    request.await
}
