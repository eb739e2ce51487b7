//! Keeps a finished operation finished when it is restored from a backup without its status.

use api_types::finished::{Finished, OperationResult};
use api_types::names::ANNOTATION_FINISHED;
use api_types::nodeop::{NodeOp, Phase};
use api_types::nodeopupgrade::upgrade_name;
use k8s_openapi::jiff::Timestamp;
use kube::{Resource, ResourceExt as _};
use operator_runtime::api::Result;
use operator_runtime::names::short_hash;
use serde_json::json;

use crate::context::Context;

/// The fields that say what runs where. The list is part of stored records, and must not change.
const REQUEST_FIELDS: [&str; 10] = [
    "command",
    "env",
    "envFrom",
    "excludeNodes",
    "image",
    "includeNodes",
    "nodeSelector",
    "rebootOnSuccess",
    "volumeMounts",
    "volumes",
];

fn request_hash(node_op: &NodeOp) -> String {
    let spec = json!(node_op.spec);
    let mut values = json!(REQUEST_FIELDS.map(|name| &spec[name]));
    values.sort_all_objects();
    short_hash(&[&values.to_string()])
}

/// Returns how the operation had ended before it was restored. Returns `None` if it still has its
/// status.
pub(crate) fn earlier_end(node_op: &NodeOp, now: Timestamp) -> Option<Finished> {
    if node_op
        .status
        .as_ref()
        .is_some_and(|status| status.phase.is_some())
    {
        return None;
    }
    Finished::from_annotation(node_op, &request_hash(node_op), now)
}

/// Returns `true` if the annotation that records the end of a finished operation is missing. The
/// NodeOp of an upgrade needs no such annotation, because it never runs without its upgrade.
pub(crate) fn lacks_record(node_op: &impl Resource) -> bool {
    !node_op.annotations().contains_key(ANNOTATION_FINISHED) && upgrade_name(node_op).is_none()
}

/// Records the end of a finished operation in its annotation.
pub(crate) async fn record_end(context: &Context, node_op: &NodeOp) -> Result<()> {
    let Some(status) = &node_op.status else {
        return Ok(());
    };
    if node_op.purpose().is_part_of_upgrade() {
        return Ok(());
    }
    let record = Finished {
        name: node_op.name_any(),
        request: request_hash(node_op),
        result: match status.phase {
            Some(Phase::Completed) => OperationResult::Completed,
            _ => OperationResult::Failed,
        },
        time: status.completion_time.clone(),
        requested_at: None,
    };
    match record.patch(node_op) {
        Some(patch) => context.requests.record_end(node_op, &patch).await,
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::node_op;

    /// If this fails, the operations in existing backups would run again.
    #[test]
    fn request_hash_never_changes() {
        let spec = json!({"command": ["true"], "image": "tool:1", "rebootOnSuccess": true,
            "nodeSelector": {"matchLabels": {"b": "1", "a": "2"}}, "paused": true});
        assert_eq!(request_hash(&node_op(&spec)), "b50bd803a7");
    }
}
