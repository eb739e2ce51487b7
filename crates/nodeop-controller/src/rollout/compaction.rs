//! Keeps the status of a large operation small. Pure.
//!
//! Each step of a node stores the entries of all nodes again. So from a hundred entries on, the
//! nodes that have succeeded lose their boot IDs as soon as nothing reads them ([`trim`]). The
//! fields that users read stay until the API server would reject the object ([`compact`]).

use std::collections::BTreeMap;

use api_types::agent::{NodeRole, UpgradeCode, code_of};
use api_types::nodeop::{InternalStatus, NodeOpSpec, NodePhase, NodeReason, NodeStatus};

/// If the entries exceed this size in bytes, the entries of finished nodes keep only their result.
/// The API server rejects objects of about 1.5 MiB.
const COMPACT_BYTES: usize = 512 * 1024;
/// Number of entries from which an operation is large. A smaller status cannot reach that size.
const LARGE_ENTRIES: usize = 100;
/// Size of the entries, in bytes, above which no further node starts.
pub(super) const FULL_BYTES: usize = 900 * 1024;

/// Drops the boot IDs that the completed nodes of a large operation no longer need.
pub(super) fn trim(entries: &mut BTreeMap<String, NodeStatus>) {
    if entries.len() < LARGE_ENTRIES {
        return;
    }
    for entry in entries.values_mut().filter(|entry| entry.has_succeeded()) {
        entry.internal.boot_id = None;
        if entry.internal.watched_until.is_none() {
            entry.internal.verified_boot_id = None;
        }
    }
}

/// Returns `true` if the entries have to be [compacted](compact).
pub(super) fn is_needed(entries: &BTreeMap<String, NodeStatus>) -> bool {
    entries.len() >= LARGE_ENTRIES && size(entries) > COMPACT_BYTES
}

/// Returns the size of the entries in bytes of JSON.
pub(super) fn size(entries: &BTreeMap<String, NodeStatus>) -> usize {
    serde_json::to_vec(entries).map_or(0, |json| json.len())
}

/// Keeps the status of a large operation small enough for the API server. Every field that a
/// decision reads stays.
pub(super) fn compact(entries: &mut BTreeMap<String, NodeStatus>, spec: &NodeOpSpec) {
    for entry in entries.values_mut() {
        if entry.phase.is_terminal() {
            let is_watched = entry.internal.watched_until.is_some();
            if !is_watched {
                entry.internal.verified_boot_id = None;
            }
            if !is_watched && !spec.rollout.include_new_nodes {
                entry.internal.node_uid = None;
            }
            *entry = NodeStatus {
                phase: entry.phase,
                reason: entry.reason,
                reboot_status: entry.reboot_status,
                state: entry.state,
                cordon: entry.cordon,
                fallback: entry.fallback.take(),
                role: entry.role.filter(|role| *role == NodeRole::ControlPlane),
                report: essential_report(entry),
                internal: InternalStatus {
                    watched_until: entry.internal.watched_until.take(),
                    verified_boot_id: entry.internal.verified_boot_id.take(),
                    recheck: entry.internal.recheck,
                    pod_lacks_image: entry.internal.pod_lacks_image,
                    broken_workloads: std::mem::take(&mut entry.internal.broken_workloads),
                    evidence: entry.internal.evidence.take(),
                    has_returned: entry.internal.has_returned,
                    has_left_image: entry.internal.has_left_image,
                    is_undone: entry.internal.is_undone,
                    node_uid: entry.internal.node_uid.take(),
                    ..InternalStatus::default()
                },
                ..NodeStatus::default()
            };
        } else {
            entry.message = None;
            entry.internal.wait = None;
        }
    }
    // If the status is still too large, drop the recorded runs of Pods. A soak then notices only
    // the Pods that are not Ready at the time of a check.
    if size(entries) > FULL_BYTES {
        entries
            .values_mut()
            .filter_map(|entry| entry.internal.workloads.as_mut())
            .for_each(|wait| wait.runs.clear());
    }
}

/// Returns the part of a finished node's report that decisions read. The code of a skipped node
/// says whether the node has the image.
fn essential_report(entry: &NodeStatus) -> Option<String> {
    let report = entry.report.as_deref()?;
    match (entry.phase, entry.reason) {
        (NodePhase::Failed, _) => Some(report.to_owned()),
        (_, Some(NodeReason::Skipped)) => {
            code_of::<UpgradeCode>(report).map(|code| code.to_string())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{node_op, parse, plain};

    #[test]
    fn only_watch_keeps_boot_id_in_large_operation() {
        let entry = |phase, watched_until: Option<&str>| {
            let internal =
                json!({"bootID": "1", "verifiedBootID": "2", "watchedUntil": watched_until});
            parse::<NodeStatus>(&json!({"phase": phase, "jobName": "job", "internal": internal}))
        };
        let watched = Some("2027-01-15T09:00:00Z");
        for (count, before, expected) in [
            (100, entry("Completed", None), [None, None]),
            (100, entry("Completed", watched), [None, Some("2")]),
            (100, entry("Failed", None), [Some("1"), Some("2")]),
            (100, entry("Running", None), [Some("1"), Some("2")]),
            (99, entry("Completed", None), [Some("1"), Some("2")]),
        ] {
            let mut entries = (0..count)
                .map(|number| (number.to_string(), before.clone()))
                .collect();
            trim(&mut entries);
            let mut wanted = before;
            [wanted.internal.boot_id, wanted.internal.verified_boot_id] =
                expected.map(|id| id.map(str::to_owned));
            assert_eq!(entries["0"], wanted);
        }
    }

    /// Pods on a node that was up to date test the image, and a node that was newer is checked
    /// again after an edit.
    #[test]
    fn skipped_node_keeps_its_code() {
        for (report, expected) in [
            ("UpToDate v4.1.2", "UpToDate"),
            ("NewerVersion v4.2.0", "NewerVersion"),
        ] {
            let entry = json!({"phase": "Completed", "reason": "Skipped", "report": report});
            let mut entries = parse(&json!({"a": entry}));
            compact(&mut entries, &node_op(&plain()).spec);
            assert_eq!(entries["a"].report.as_deref(), Some(expected));
        }
    }
}
