//! Fails the nodes that fall back after they have completed, also in an upgrade that has finished.
//! `annotations::verified` says for how long. Unlike a recheck, this never makes a node or its
//! operation unfinished again, so an ordinary reboot changes no status.

use std::sync::Arc;

use api_types::NodeExt as _;
use api_types::agent::UpgradeCode;
use api_types::nodeop::{NextStep, NodeOp, NodeOpStatus, NodeState, NodeStatus};
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::SignedDuration;
use kube::ResourceExt as _;
use kube::runtime::reflector::ObjectRef;
use operator_runtime::api::{Creation, Result};
use operator_runtime::owners::is_controlled_by;

use super::cached_view::with_view;
use crate::annotations::marks::Attempt;
use crate::annotations::verified::{self, NewBoot};
use crate::annotations::writer;
use crate::cleanup;
use crate::context::Context;
use crate::objects::{ANNOTATION_BOOT_ID, verify_pod};
use crate::rollout::selection::{self, Selection, Stop};
use crate::rollout::status;
use crate::state::entry::{self, StepOutcome};
use crate::state::observed::{MIN_AGE, Progress, annotation, failed_result, is_lost, progress};
use crate::state::reason::FailureReason;
use crate::state::text::sentences;

/// Time after which the Node cache certainly shows the release of the last node.
const MAX_CACHE_DELAY: SignedDuration = SignedDuration::from_mins(1);

/// Returns `true` if a finished operation still has to follow its nodes.
pub(super) fn is_watching(context: &Context, node_op: &NodeOp) -> bool {
    let now = context.requests.now();
    let end = node_op
        .status
        .as_ref()
        .and_then(|status| status.completion_time.as_ref());
    let has_just_ended = end.is_some_and(|end| now.duration_since(end.0) < MAX_CACHE_DELAY);
    can_fail_late(node_op) && (has_just_ended || watched(context, node_op).next().is_some())
}

fn can_fail_late(node_op: &NodeOp) -> bool {
    node_op.purpose().boots_new_image() && !super::is_replaced(node_op)
}

/// Returns the completed nodes whose fallback would still fail the operation. A node with
/// `watchedUntil` is left to its recheck.
fn watched<'a>(
    context: &'a Context,
    node_op: &'a NodeOp,
) -> impl Iterator<Item = (Arc<Node>, &'a NodeStatus)> {
    let now = context.requests.now();
    node_op
        .status
        .iter()
        .flat_map(|status| &status.node_statuses)
        .filter(|(_, entry)| entry.has_succeeded() && entry.internal.watched_until.is_none())
        .filter_map(move |(name, entry)| {
            let node = context.caches.nodes.get(&ObjectRef::new(name))?;
            verified::is_watched(node_op, &node, now).then_some((node, entry))
        })
}

/// Returns the next status if a completed node has fallen back.
pub(super) async fn follow(context: &Context, node_op: &NodeOp) -> Result<Option<NodeOpStatus>> {
    if !can_fail_late(node_op) {
        return Ok(None);
    }
    let now = context.requests.now();
    let rebooted: Vec<_> = watched(context, node_op)
        .filter_map(|(node, entry)| Some((verified::new_boot(node_op, &node, now)?, node, entry)))
        .collect();
    for (boot, node, entry) in rebooted {
        let cause = match boot {
            NewBoot::Passive => {
                "The node was verified, and is now back on its previous image.".to_owned()
            }
            NewBoot::Unknown => match ask_pod(context, node_op, &node).await? {
                Some(cause) => cause,
                None => continue,
            },
        };
        let name = node.name_any();
        let attempt = Attempt::new(node_op, &context.settings, entry);
        // The annotation `verified` stays, so a pass whose status write fails is repeated.
        let is_confirmed = writer::update(context, &name, |record| {
            let live = record.node();
            let is_same = live.boot_id() == node.boot_id()
                && verified::new_boot(node_op, live, now).is_some();
            if is_same {
                record.fall_back_after_success(attempt);
            }
            is_same
        });
        if is_confirmed.await? == Some(true) {
            return Ok(Some(with_failure(context, node_op, &node, &cause)));
        }
    }
    Ok(None)
}

/// Runs the verification again, and returns its message if the node has fallen back. Any other
/// result only ends the question for this boot.
async fn ask_pod(context: &Context, node_op: &NodeOp, node: &Node) -> Result<Option<String>> {
    let name = node.name_any();
    let boot = node.boot_id().unwrap_or_default();
    let mut pod = verify_pod(node_op, &name, &context.settings);
    let annotations = pod.annotations_mut();
    annotations.insert(ANNOTATION_BOOT_ID.to_owned(), boot.to_owned());
    let Some(pod) = context.caches.pods.get(&ObjectRef::from_obj(&pod)) else {
        if let Creation::Failed(error) = context.requests.create::<Pod>(&pod).await? {
            tracing::warn!(node = name, %error, "failed to check a rebooted node; retrying");
        }
        return Ok(None);
    };
    if !is_controlled_by(&*pod, node_op) {
        return Ok(None);
    }
    let result = failed_result(&pod).filter(|result| result.code() == Some(UpgradeCode::FellBack));
    let now = context.requests.now();
    match progress(&pod) {
        _ if annotation(&*pod, ANNOTATION_BOOT_ID) != Some(boot) => {}
        // A full node rejects each new Pod at once.
        _ if is_lost(&pod) => {
            let created = pod.creation_timestamp();
            if created.is_some_and(|created| now.duration_since(created.0) < MIN_AGE) {
                return Ok(None);
            }
        }
        Progress::Starting(_) | Progress::Running => return Ok(None),
        Progress::Failed(_) if result.is_some() => return Ok(result.map(|result| result.text)),
        Progress::Failed(_) | Progress::Succeeded(_) => {
            writer::update_from(context, node, |record| record.confirm_boot(node_op, boot)).await?;
        }
    }
    cleanup::delete_pod(context, &pod).await?;
    Ok(None)
}

/// Returns the status in which this node has failed. A finished operation starts no further node.
fn with_failure(context: &Context, node_op: &NodeOp, node: &Node, cause: &str) -> NodeOpStatus {
    let now = context.requests.now();
    let name = node.name_any();
    let mut after = node_op.status.clone().unwrap_or_default();
    let entry = after.node_statuses.entry(name.clone()).or_default();
    entry.state = Some(NodeState::Unverified);
    entry.report = Some(UpgradeCode::FellBack.to_string());
    entry.role = Some(node.role());
    entry.internal.node_uid = node.uid();
    entry.internal.failure = Some(entry::failure(cause));
    let next_step = NextStep::SetWorkingImage
        .describe(&name)
        .unwrap_or_default();
    let message = sentences([cause, "Do not reboot it", &next_step]);
    let failure = StepOutcome::failed(FailureReason::VerifyFailed, message);
    entry::apply(entry, failure, node_op.purpose(), now);
    if !status::is_terminal(node_op) {
        return after;
    }
    let rollout = after.rollout.unwrap_or_default();
    let current = with_view(context, node_op, selection::select).unwrap_or_default();
    let (protected, pending) = rollout
        .not_started
        .iter()
        .cloned()
        .partition(|name| current.protected.contains(name));
    let selection = Selection {
        pending,
        protected,
        stop: current.stop.or(Some(Stop::Failure)),
        scope: after.scope.unwrap_or_default(),
        ..Selection::default()
    };
    status::next(node_op, after.node_statuses, &selection, rollout, now)
}
