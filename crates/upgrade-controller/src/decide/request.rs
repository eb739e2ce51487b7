//! Builds `status.accepted`, and decides what the next NodeOp takes over from the previous NodeOp.
//! Pure.

use std::collections::BTreeMap;

use api_types::agent::{UpgradeCode, code_of};
use api_types::conditions::{Reason, awaits_recovery, types};
use api_types::names::ANNOTATION_RETRY_NODES;
use api_types::nodeop::{NodeOp, NodeOpSpec, NodePhase, NodeReason, NodeStatus, ResolvedImage};
use api_types::nodeopupgrade::{
    AcceptedRequest, Deferral, FollowUpStatus, NodeOpUpgrade, NodeOpUpgradeSpec,
    NodeOpUpgradeStatus, PendingRetry, UpgradePhase,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use serde_json::json;

use super::change::{Change, Edit, is_retry};
use crate::status::is_terminal;

/// Returns `true` if the upgrade requests work that the latest NodeOp does not cover.
pub(crate) fn needs_new_node_op(upgrade: &NodeOpUpgrade) -> bool {
    match Change::classify(upgrade) {
        Change::InPlace | Change::Deferred | Change::Held => false,
        Change::Replace | Change::Retry | Change::NewImage => true,
    }
}

/// Returns `true` if the upgrade has finished, and neither a new image nor a retry has been
/// requested since.
pub(super) fn has_finished_with_its_image(upgrade: &NodeOpUpgrade) -> bool {
    upgrade.status.as_ref().is_some_and(is_terminal)
        && !matches!(Change::classify(upgrade), Change::Retry | Change::NewImage)
}

/// Returns the nodes that are in progress when a new retry is first seen. Their results are not
/// known yet, so the retry does not accept their failures.
pub(super) fn new_pending_retry(upgrade: &NodeOpUpgrade, node_op: &NodeOp) -> Option<PendingRetry> {
    let accepted = accepted(upgrade).filter(|accepted| is_retry(upgrade, accepted))?;
    if pending_retry(upgrade, accepted).is_some() {
        return None;
    }
    let nodes: Vec<String> = node_op
        .status
        .iter()
        .flat_map(|status| &status.node_statuses)
        .filter(|(_, entry)| entry.phase == NodePhase::Running)
        .map(|(name, _)| name.clone())
        .collect();
    let value = upgrade.annotations().get(ANNOTATION_RETRY_NODES)?.clone();
    (!nodes.is_empty()).then_some(PendingRetry { value, nodes })
}

/// Returns the record of the current retry, if nodes were in progress when it was requested.
pub(super) fn pending_retry<'a>(
    upgrade: &NodeOpUpgrade,
    accepted: &'a AcceptedRequest,
) -> Option<&'a PendingRetry> {
    let value = upgrade.annotations().get(ANNOTATION_RETRY_NODES);
    accepted
        .pending_retry
        .as_ref()
        .filter(|pending| Some(&pending.value) == value)
}

/// Returns `true` if a retry has found the upgrade completed, and the status does not say so yet.
/// An upgrade that is known to be superseded does not count, because its preflight would find that
/// the nodes of the later upgrade need the earlier image (G11).
pub(super) fn is_new_retry_of_completed(upgrade: &NodeOpUpgrade) -> bool {
    let (Some(status), Some(accepted)) = (&upgrade.status, accepted(upgrade)) else {
        return false;
    };
    status.phase == Some(UpgradePhase::Completed)
        && is_retry(upgrade, accepted)
        && !accepted.retries_completed
        && accepted.superseded_by.is_none()
        && status.covered_by.is_none()
}

/// Returns `true` if the next decision depends on whether a later upgrade has superseded this
/// upgrade.
pub(crate) fn yields_to_later_upgrades(upgrade: &NodeOpUpgrade) -> bool {
    watches_other_upgrades(upgrade)
        || requests_late_rollback(upgrade)
        || is_new_retry_of_completed(upgrade)
        || upgrade.status.as_ref().is_some_and(is_terminal)
            && Change::classify(upgrade) == Change::Replace
}

/// Returns `true` if an edit of any other upgrade can change the decision about this one.
pub(crate) fn watches_other_upgrades(upgrade: &NodeOpUpgrade) -> bool {
    let status = upgrade.status.as_ref();
    upgrade.spec.rollout.include_new_nodes
        || status.is_some_and(|status| awaits_recovery(&status.conditions))
}

/// Returns `true` if `rollbackOnFailure` was set on an upgrade that had already failed, and the
/// rollback has not started.
pub(super) fn requests_late_rollback(upgrade: &NodeOpUpgrade) -> bool {
    upgrade.spec.rollback_on_failure == Some(true)
        && upgrade.status.as_ref().is_some_and(|status| {
            is_terminal(status)
                && status.rollback.is_none()
                && status
                    .node_statuses
                    .values()
                    .any(NodeStatus::may_have_booted_image)
        })
}

/// Returns `true` if an upgrade is finished and no new work is requested.
pub(crate) fn is_finished(upgrade: &NodeOpUpgrade) -> bool {
    upgrade.status.as_ref().is_some_and(is_terminal) && !needs_new_node_op(upgrade)
}

fn accepted(upgrade: &NodeOpUpgrade) -> Option<&AcceptedRequest> {
    upgrade.status.as_ref()?.accepted.as_ref()
}

/// Returns the upgrade's current request, which the status stores as `accepted`.
pub(super) fn accept(upgrade: &NodeOpUpgrade, now: Timestamp) -> AcceptedRequest {
    let previous = accepted(upgrade).cloned().unwrap_or_default();
    let generation = upgrade.metadata.generation.unwrap_or_default();
    let restarts = needs_new_node_op(upgrade);
    let change = Change::classify(upgrade);
    if change == Change::Deferred {
        // Keep the old spec, so that the next restart still sees what has changed. A removal of
        // `force` is recorded, because switching it on again has to count as a change.
        let mut spec = previous.spec;
        if !upgrade.spec.force
            && let Some(force) = spec.get_mut("force")
        {
            *force = json!(false);
        }
        return AcceptedRequest {
            spec,
            generation,
            deferral: Some(Deferral::Finished),
            ..previous
        };
    }
    let none = NodeOpUpgradeStatus::default();
    let status = upgrade.status.as_ref().unwrap_or(&none);
    let has_waited = status
        .conditions
        .iter()
        .any(|known| known.type_ == types::PROGRESSING && known.reason == Reason::OtherUpgrade);
    let same_image = change != Change::NewImage;
    let retry = upgrade.annotations().get(ANNOTATION_RETRY_NODES);
    AcceptedRequest {
        generation,
        requested_at: requested_at(upgrade, now),
        keeps_newer: has_waited || previous.keeps_newer && same_image,
        is_reverted: if same_image {
            previous.is_reverted
        } else {
            status.has_completed_with(&upgrade.spec.image)
        },
        deferral: None,
        pending_retry: None,
        retries_completed: false,
        retry: retry.cloned().or(previous.retry),
        superseded_by: if restarts {
            None
        } else {
            previous.superseded_by
        },
        pinned_image: pinned_image(upgrade),
        spec: json!(upgrade.spec),
    }
}

/// Returns when the upgrade's image was requested: at its creation, or by the latest edit.
fn requested_at(upgrade: &NodeOpUpgrade, now: Timestamp) -> Option<Time> {
    match accepted(upgrade) {
        None => upgrade.creation_timestamp(),
        Some(previous) if requests_new_image(previous, &upgrade.spec) => Some(Time(now)),
        Some(previous) => previous.requested_at.clone(),
    }
}

/// Like [`requested_at`], but for ordering upgrades. A finished upgrade keeps its time after an
/// edit of `force`. Otherwise, the edit would move it ahead of the upgrades that have superseded
/// it.
pub(super) fn ordered_at(upgrade: &NodeOpUpgrade, now: Timestamp) -> Option<Time> {
    match accepted(upgrade) {
        Some(accepted) if has_finished_with_its_image(upgrade) => accepted.requested_at.clone(),
        _ => requested_at(upgrade, now),
    }
}

/// Returns `true` if the tag should be resolved again. Switching `force` on counts too: all
/// nodes are then upgraded again, so they may as well get the tag's current image.
fn requests_new_image(previous: &AcceptedRequest, spec: &NodeOpUpgradeSpec) -> bool {
    previous
        .parsed_spec()
        .is_none_or(|before| before.image != spec.image || (spec.force && !before.force))
}

/// Returns `true` if the current or the accepted spec includes new nodes. The accepted spec counts
/// because an edit may not have reached the NodeOp yet.
pub(super) fn follows_new_nodes(upgrade: &NodeOpUpgrade) -> bool {
    upgrade.spec.rollout.include_new_nodes
        || accepted(upgrade)
            .and_then(AcceptedRequest::parsed_spec)
            .is_some_and(|before| before.rollout.include_new_nodes)
}

/// Returns the image with the digest that the next NodeOp has to keep (G8).
pub(super) fn pinned_image(upgrade: &NodeOpUpgrade) -> Option<String> {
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
    let status = upgrade.status.as_ref()?;
    // An upgrade can complete by skipping all nodes. Its retry must not follow a moved tag either.
    let has_completed = is_new_retry_of_completed(upgrade) || accepted(upgrade)?.retries_completed;
    let completed_with = status
        .image
        .as_ref()
        .filter(|image| has_completed && image.digest.is_some());
    let installed = status
        .image_for_retry()
        .or(completed_with)
        .filter(|image| image.name == upgrade.spec.image);
    let pinned = accepted(upgrade)?.pinned_image.clone();
    pinned.or_else(|| installed.map(ResolvedImage::reference))
}

/// Returns the status entries that the next NodeOp takes over. That NodeOp starts with the
/// [inherited](NodeStatus::is_inherited) entries, excludes the other nodes that are done, and
/// includes the rest regardless of their current labels.
pub(super) fn carried_over_nodes(upgrade: &NodeOpUpgrade) -> BTreeMap<String, NodeStatus> {
    let (Some(status), Some(accepted)) = (&upgrade.status, accepted(upgrade)) else {
        return BTreeMap::new();
    };
    let spec = &upgrade.spec;
    let has_new_selector = accepted
        .parsed_spec()
        .and_then(|before| before.node_selector)
        != spec.node_selector;
    let is_same_installation = Edit::since(accepted, upgrade).keeps_installation();
    // After an edit of the selector, or a retry of a completed upgrade, the preflight decides again
    // which nodes are done. That does not work with `force` or for the recovery system, where it
    // skips no node for its version. In these cases, and after any other retry, nodes stay done.
    let checks_again = if is_retry(upgrade, accepted) {
        accepted.retries_completed
    } else {
        has_new_selector
    };
    let stays_done = !checks_again || spec.force || !spec.first_stage().writes_active();
    let carried_over = |entry: &NodeStatus| match entry.phase {
        // A node that has followed a rollback needs the image again, like a failed one.
        NodePhase::Completed if entry.internal.follows_rollback => {
            (!has_new_selector).then(NodeStatus::default)
        }
        // Check a node that was skipped as newer again, because `allow` may now permit the
        // downgrade.
        NodePhase::Completed
            if entry.report.as_deref().and_then(code_of) == Some(UpgradeCode::NewerVersion) =>
        {
            None
        }
        NodePhase::Completed => {
            (is_same_installation && (stays_done || entry.is_inherited())).then(|| entry.clone())
        }
        // An interrupted node is finished even if it is no longer selected.
        _ if entry.reason == Some(NodeReason::Replaced) => Some(entry.clone()),
        _ if has_new_selector => None,
        _ => Some(NodeStatus::default()),
    };
    status
        .node_statuses
        .iter()
        .filter_map(|(name, entry)| Some((name.clone(), carried_over(entry)?)))
        .collect()
}

/// Returns the recovery systems that the next NodeOps need not write again.
pub(super) fn carried_over_recovery(upgrade: &NodeOpUpgrade) -> Option<FollowUpStatus> {
    let mut nodes = upgrade.status.as_ref()?.recovery.as_ref()?.nodes.clone();
    // A node that was skipped may get the image this time.
    nodes.retain(|_, node| node.phase == NodePhase::Completed && node.reason.is_none());
    let stays_done = Edit::since(accepted(upgrade)?, upgrade).keeps_installation();
    stays_done.then_some(FollowUpStatus {
        nodes,
        ..FollowUpStatus::default()
    })
}

/// Returns the spec of `current` with the fields of a new edit that can be updated in place.
/// Without an edit, direct changes to the NodeOp, such as a manual pause, are preserved.
/// `includeNewNodes` is always applied, because it also depends on other upgrades.
pub(super) fn updated_spec(
    upgrade: &NodeOpUpgrade,
    current: &NodeOp,
    desired: NodeOpSpec,
) -> NodeOpSpec {
    let mut spec = current.spec.clone();
    let Some(accepted) = accepted(upgrade) else {
        return spec;
    };
    spec.rollout.include_new_nodes = desired.rollout.include_new_nodes;
    if upgrade.metadata.generation == Some(accepted.generation) {
        return spec;
    }
    // A NodeOp that only writes the recovery system has no drain and no verification.
    if let Some((verify, wanted)) = spec.verify.as_mut().zip(desired.verify) {
        verify.active_deadline_seconds = wanted.active_deadline_seconds;
        spec.drain_options = desired.drain_options;
    }
    // This NodeOp keeps arming watchdogs with the old `fallbackAfterSeconds`. If that field was
    // edited, the reboot timeout must not shrink, or it could expire before a node falls back.
    let has_same_watchdog = accepted
        .parsed_spec()
        .is_some_and(|before| before.fallback_after_seconds == upgrade.spec.fallback_after_seconds);
    if has_same_watchdog || desired.reboot_timeout_seconds > spec.reboot_timeout_seconds {
        spec.reboot_timeout_seconds = desired.reboot_timeout_seconds;
    }
    NodeOpSpec {
        paused: desired.paused,
        concurrency: desired.concurrency,
        stop_on_failure: desired.stop_on_failure,
        uncordon_on_failure: desired.uncordon_on_failure,
        active_deadline_seconds: desired.active_deadline_seconds,
        job_ttl_seconds_after_finished: desired.job_ttl_seconds_after_finished,
        pod_resources: desired.pod_resources,
        rollout: desired.rollout,
        ..spec
    }
}
