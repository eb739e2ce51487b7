//! Keeps a finished upgrade finished when it is restored from a backup without its status. Pure.

use api_types::conditions::{Reason, types};
use api_types::finished::{Finished, OperationResult, UNKNOWN_RESULT};
use api_types::names::ANNOTATION_RETRY_NODES;
use api_types::nodeopupgrade::{AcceptedRequest, NodeOpUpgrade, NodeOpUpgradeStatus, UpgradePhase};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use operator_runtime::names::short_hash;
use serde_json::{Value, json};

use super::request::{accept, is_finished};
use crate::status;

/// Returns a hash of what is installed where. It is part of stored records, and must not change.
fn request(upgrade: &NodeOpUpgrade) -> String {
    let spec = &upgrade.spec;
    let fields = (
        &spec.exclude_paths,
        spec.force,
        &spec.image,
        &spec.node_selector,
        spec.upgrade_active,
        spec.upgrade_recovery,
    );
    let mut values = json!([fields, upgrade.annotations().get(ANNOTATION_RETRY_NODES)]);
    values.sort_all_objects();
    short_hash(&[&values.to_string()])
}

/// Returns the patch that stores the result of a finished upgrade in its annotation, or `None` if
/// the annotation is up to date.
pub(crate) fn record_end(upgrade: &NodeOpUpgrade) -> Option<Value> {
    let status = upgrade.status.as_ref()?;
    if !is_finished(upgrade) || upgrade.metadata.deletion_timestamp.is_some() {
        return None;
    }
    let record = Finished {
        name: upgrade.name_any(),
        request: request(upgrade),
        result: match status.phase {
            Some(UpgradePhase::Completed) => OperationResult::Completed,
            _ => OperationResult::Failed,
        },
        time: status.completion_time.clone(),
        requested_at: status.accepted.as_ref()?.requested_at.clone(),
    };
    record.patch(upgrade)
}

/// Returns how the upgrade ended before it was restored. Returns `None` if it has a status, or no
/// matching annotation.
pub(super) fn earlier_end(upgrade: &NodeOpUpgrade, now: Timestamp) -> Option<Finished> {
    if upgrade
        .status
        .as_ref()
        .is_some_and(|status| status.phase.is_some())
    {
        return None;
    }
    Finished::from_annotation(upgrade, &request(upgrade), now)
}

/// Returns the status of an upgrade that had finished before it was restored.
pub(super) fn status(
    upgrade: &NodeOpUpgrade,
    end: Finished,
    now: Timestamp,
) -> NodeOpUpgradeStatus {
    let (phase, condition, message) = match end.result {
        OperationResult::Completed => (
            UpgradePhase::Completed,
            types::COMPLETE,
            "The upgrade had finished before it was restored. The results of its nodes are lost. \
             To check the nodes again, retry the upgrade.",
        ),
        OperationResult::Failed => (
            UpgradePhase::Failed,
            types::FAILED,
            "The upgrade had failed before it was restored. The results of its nodes are lost. A \
             retry installs the same image again, even on nodes that were rolled back. If the \
             image was the cause, set spec.image to a working image.",
        ),
        OperationResult::Unknown => (UpgradePhase::Failed, types::FAILED, UNKNOWN_RESULT),
    };
    let restored = NodeOpUpgradeStatus {
        phase: Some(phase),
        completion_time: end.time,
        accepted: Some(AcceptedRequest {
            requested_at: end.requested_at,
            ..accept(upgrade, now)
        }),
        ..NodeOpUpgradeStatus::default()
    };
    let reason = Reason::Restored;
    status::set(restored, upgrade, Some(condition), reason, message, now)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::upgrade;

    /// If this fails, the upgrades in existing backups would run again.
    #[test]
    fn request_hash_is_stable() {
        let spec = "image: i\nnodeSelector: {matchLabels: {b: x, a: z}}\npaused: true";
        assert_eq!(request(&upgrade(spec)), "8b9629d09f");
    }
}
