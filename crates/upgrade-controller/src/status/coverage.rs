//! Finds out whether later upgrades have made the result of a finished upgrade obsolete. Pure.
//!
//! For example, an upgrade fails on node `b` and never starts node `c`. Once later upgrades have
//! succeeded on both nodes, they cover the failed upgrade, which then needs no attention. A
//! completed upgrade is covered once later upgrades have succeeded on all of its nodes. The answer
//! is stored in `status.coveredBy`, because a later upgrade loses its own results when it gets its
//! next image.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use api_types::agent::{UpgradeCode, code_of};
use api_types::nodeop::NodePhase;
use api_types::nodeopupgrade::{AcceptedRequest, NodeOpUpgrade, NodeOpUpgradeStatus, UpgradePhase};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;

use super::is_terminal;

#[derive(Clone, Copy, Hash)]
enum System {
    Active,
    Recovery,
}

/// The active or the recovery system of one node. Stored as a hash, because the results of all
/// upgrades stay in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Target(u64);

impl Target {
    fn new(node: &str, system: System) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::new().hash_one((node, system)))
    }
}

/// Where one upgrade has succeeded, and where later upgrades have to succeed to cover it.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Results {
    /// `NAMESPACE/NAME` of the upgrade.
    name: String,
    /// The systems on which the upgrade has succeeded or had nothing to do, and when.
    successes: HashMap<Target, Time>,
    /// The systems on which other upgrades have to succeed, and after which time. Empty if this
    /// upgrade is unfinished or already covered, or if its nodes are not all known.
    to_cover: Vec<(Target, Time)>,
}

impl Results {
    /// Reads the results from the status of an upgrade.
    pub(crate) fn from_upgrade(upgrade: &NodeOpUpgrade) -> Self {
        let name = format!(
            "{}/{}",
            upgrade.namespace().unwrap_or_default(),
            upgrade.name_any()
        );
        let Some(status) = &upgrade.status else {
            return Self::default();
        };
        let requested = status
            .accepted
            .as_ref()
            .and_then(|accepted| accepted.requested_at.as_ref());
        // A node that was skipped as newer is no success: it was not verified, and its newer image
        // may be the image that has failed.
        let newer: HashSet<Target> = status
            .node_statuses
            .iter()
            .filter(|(_, entry)| {
                entry.report.as_deref().and_then(code_of) == Some(UpgradeCode::NewerVersion)
            })
            .map(|(node, _)| Target::new(node, System::Active))
            .collect();
        // Status compaction removes the times of entries. A success then gets the earliest possible
        // time, which is when the upgrade was requested.
        let successes = entries(status)
            .filter(|(target, phase, _)| *phase == NodePhase::Completed && !newer.contains(target))
            .filter_map(|(target, _, time)| Some((target, time.or(requested)?.clone())))
            .collect();
        Self {
            name,
            successes,
            to_cover: to_cover(status).unwrap_or_default(),
        }
    }

    /// If the upgrades in `all` together cover this upgrade, returns the name of the upgrade whose
    /// success completed the coverage.
    pub(crate) fn covered_by<'a>(&self, all: &[&'a Self]) -> Option<&'a str> {
        let mut last = None;
        for (target, since) in &self.to_cover {
            let success = all
                .iter()
                .filter_map(|other| Some((other.successes.get(target)?, other.name.as_str())))
                .filter(|(time, _)| *time > since)
                .min()?;
            last = last.max(Some(success));
        }
        last.map(|(_, name)| name)
    }
}

fn to_cover(status: &NodeOpUpgradeStatus) -> Option<Vec<(Target, Time)>> {
    let selected = usize::try_from(status.summary.as_ref()?.total).ok()?;
    let are_known = status.node_statuses.len() + without_entry(status).count() >= selected;
    if !is_terminal(status) || status.covered_by.is_some() || !are_known {
        return None;
    }
    // If the cluster is degraded, any of the completed nodes may be the cause.
    let rollout = status.rollout.as_ref();
    let is_degraded = rollout.is_some_and(|rollout| rollout.degradation.is_some());
    let has_failed = status.phase == Some(UpgradePhase::Failed) && !is_degraded;
    entries(status)
        .filter(|(_, phase, _)| !has_failed || *phase != NodePhase::Completed)
        .map(|(target, _, time)| Some((target, time.or(status.completion_time.as_ref())?.clone())))
        .collect()
}

/// Returns each system that the upgrade targets, with its phase and the time of its last update.
fn entries(
    status: &NodeOpUpgradeStatus,
) -> impl Iterator<Item = (Target, NodePhase, Option<&Time>)> {
    let spec = status
        .accepted
        .as_ref()
        .and_then(AcceptedRequest::parsed_spec);
    let first = if spec.is_none_or(|spec| spec.first_stage().writes_active()) {
        System::Active
    } else {
        System::Recovery
    };
    let not_started =
        without_entry(status).map(move |node| (Target::new(node, first), NodePhase::Pending, None));
    let recovery = status
        .recovery
        .iter()
        .flat_map(|recovery| &recovery.nodes)
        .map(|(node, entry)| {
            (
                Target::new(node, System::Recovery),
                entry.phase,
                entry.last_updated.as_ref(),
            )
        });
    status
        .node_statuses
        .iter()
        .map(move |(node, entry)| {
            // A node that has followed a rollback no longer has the image.
            let phase = if entry.internal.follows_rollback {
                NodePhase::Failed
            } else {
                entry.phase
            };
            (Target::new(node, first), phase, entry.last_updated.as_ref())
        })
        .chain(not_started)
        .chain(recovery)
}

fn without_entry(status: &NodeOpUpgradeStatus) -> impl Iterator<Item = &String> {
    status
        .rollout
        .iter()
        .flat_map(|rollout| &rollout.not_started)
        .filter(|node| !status.node_statuses.contains_key(*node))
}

/// Returns the upgrade's next status with `coveredBy`, which is kept until the upgrade restarts or
/// has a new result. `found` is the upgrade that covers the stored status.
pub(crate) fn with_coverage(
    upgrade: &NodeOpUpgrade,
    found: Option<String>,
    mut after: NodeOpUpgradeStatus,
) -> NodeOpUpgradeStatus {
    after.covered_by = match &upgrade.status {
        Some(before) if is_terminal(&after) && before.completion_time == after.completion_time => {
            before.covered_by.clone().or(found)
        }
        _ => None,
    };
    if after.phase == Some(UpgradePhase::Failed)
        && let Some(later) = &after.covered_by
    {
        after.message = Some(format!(
            "The later upgrade {later} has succeeded on the nodes that this one has left. You can \
             delete this upgrade."
        ));
    }
    after
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{at, upgrade};

    fn results(spec: &str, mut status: Value) -> Results {
        let mut upgrade = upgrade(&format!("image: i\n{spec}"));
        status["accepted"] = json!({"spec": json!(upgrade.spec).to_string()});
        upgrade.status = serde_json::from_value(status).unwrap();
        Results::from_upgrade(&upgrade)
    }

    fn succeeded(spec: &str, nodes: &str, second: i64) -> Results {
        let entry = json!({"phase": "Completed", "lastUpdated": at(second)});
        let entries: Value = nodes.split(' ').map(|node| (node, entry.clone())).collect();
        let summary = json!({"total": nodes.split(' ').count()});
        results(
            spec,
            json!({"phase": "Completed", "nodeStatuses": entries, "summary": summary}),
        )
    }

    fn failed(total: i64) -> Results {
        let status = json!({"phase": "Failed", "completionTime": at(10),
            "summary": {"total": total}, "rollout": {"notStarted": ["c"]},
            "nodeStatuses": {"a": {"phase": "Completed"}, "b": {"phase": "Failed"}}});
        results("", status)
    }

    #[test]
    fn degraded_upgrade_is_covered_on_its_completed_nodes() {
        let status = json!({"phase": "Failed", "completionTime": at(10), "summary": {"total": 1},
            "rollout": {"degradation": "m"}, "nodeStatuses": {"a": {"phase": "Completed"}}});
        let degraded = results("", status);
        for (node, is_covered) in [("a", true), ("b", false)] {
            let later = succeeded("", node, 20);
            assert_eq!(degraded.covered_by(&[&later]).is_some(), is_covered);
        }
    }

    #[test]
    fn later_successes_on_remaining_nodes_cover_failure() {
        let recovery = "upgradeActive: false\nupgradeRecovery: true";
        for (spec, nodes, second, is_covered) in [
            ("", "b c", 20, true),
            ("", "a b d", 20, false),
            ("", "a c d", 20, false),
            ("", "a b c", 5, false),
            (recovery, "a b c", 20, false),
        ] {
            let other = succeeded(spec, nodes, second);
            assert_eq!(
                failed(3).covered_by(&[&other]).is_some(),
                is_covered,
                "{spec} {nodes} {second}"
            );
        }
        let pools = [&succeeded("", "b", 20), &succeeded("", "c", 30)];
        assert!(failed(3).covered_by(&pools).is_some());
        assert!(failed(4).covered_by(&pools).is_none(), "a node is unknown");
    }

    #[test]
    fn node_skipped_as_newer_is_not_repaired() {
        for (report, is_covered) in [("UpToDate v1", true), ("NewerVersion v2", false)] {
            let entry = json!({"phase": "Completed", "report": report, "lastUpdated": at(20)});
            let other = results("", json!({"nodeStatuses": {"b": entry, "c": entry}}));
            assert_eq!(failed(3).covered_by(&[&other]).is_some(), is_covered);
        }
    }

    #[test]
    fn covering_completed_upgrade_requires_all_nodes() {
        let first = succeeded("", "a b", 10);
        assert!(
            first
                .covered_by(&[&first, &succeeded("", "a", 20)])
                .is_none()
        );
        assert!(first.covered_by(&[&succeeded("", "a b", 20)]).is_some());
    }

    #[test]
    fn covered_by_is_cleared_by_new_result() {
        let ended = |second| NodeOpUpgradeStatus {
            phase: Some(UpgradePhase::Failed),
            completion_time: Some(Time(at(second))),
            ..NodeOpUpgradeStatus::default()
        };
        let mut upgrade = upgrade("image: i");
        upgrade.status = Some(ended(10));
        upgrade.status = Some(with_coverage(
            &upgrade,
            Some("shop/b".to_owned()),
            ended(10),
        ));
        assert!(
            with_coverage(&upgrade, None, ended(10))
                .covered_by
                .is_some()
        );
        assert_eq!(with_coverage(&upgrade, None, ended(20)), ended(20));
    }
}
