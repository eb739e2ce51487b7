//! Remembers a summary of each upgrade's status, because the cache holds only metadata.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use api_types::conditions::{reasons, types};
use api_types::nodeop::NodeStatus;
use api_types::nodeopupgrade::{NodeOpUpgrade, UpgradePhase};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use kube::core::PartialObjectMeta;
use kube::runtime::reflector::{ObjectRef, Store};
use operator_runtime::conditions;
use parking_lot::Mutex;

use crate::decide::is_finished;

/// An upgrade as the watch delivers it.
pub(crate) type WatchedUpgrade = PartialObjectMeta<NodeOpUpgrade>;

/// Reasons for which an upgrade is not expected to make progress.
const EXPECTED_WAITS: [&str; 3] = [
    reasons::BEFORE_FIRST_NODE,
    reasons::HEALTH_CHECK,
    reasons::WINDOW_CLOSED,
];

/// The last known state of one upgrade.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Summary {
    pub(crate) phase: UpgradePhase,
    is_finished: bool,
    includes_new_nodes: bool,
    /// When a node last finished or changed its step. Only set for running upgrades that may start
    /// nodes.
    pub(crate) last_progress: Option<Timestamp>,
}

/// The last known state of each upgrade. Clones share the data.
#[derive(Clone, Debug)]
pub(crate) struct Summaries {
    upgrades: Store<WatchedUpgrade>,
    by_uid: Arc<Mutex<HashMap<String, Summary>>>,
}

impl Summaries {
    pub(crate) fn new(upgrades: Store<WatchedUpgrade>) -> Self {
        Self {
            upgrades,
            by_uid: Arc::default(),
        }
    }

    /// Records the state of an upgrade, and forgets deleted upgrades.
    pub(crate) fn record(&self, upgrade: &NodeOpUpgrade) {
        let mut by_uid = self.by_uid.lock();
        by_uid.insert(upgrade.uid().unwrap_or_default(), summarize(upgrade));
        if by_uid.len() > self.upgrades.len() {
            let existing = self.existing_uids();
            by_uid.retain(|uid, _| existing.contains(uid));
        }
    }

    /// Reports whether an upgrade is known to be finished.
    pub(crate) fn is_finished(&self, uid: &str) -> bool {
        self.by_uid
            .lock()
            .get(uid)
            .is_some_and(|summary| summary.is_finished)
    }

    /// Returns the upgrades that are known to include new nodes.
    pub(crate) fn including_new_nodes(&self) -> Vec<ObjectRef<WatchedUpgrade>> {
        let mut upgrades = self.upgrades.state();
        let by_uid = self.by_uid.lock();
        upgrades.retain(|upgrade| {
            let summary = by_uid.get(&upgrade.uid().unwrap_or_default());
            summary.is_some_and(|summary| summary.includes_new_nodes)
        });
        upgrades
            .iter()
            .map(|it| ObjectRef::from_obj(&**it))
            .collect()
    }

    /// Returns a summary for each existing upgrade. One that was not recorded is Initializing.
    pub(crate) fn all(&self) -> Vec<Summary> {
        let uids = self.existing_uids();
        let by_uid = self.by_uid.lock();
        uids.iter()
            .map(|uid| by_uid.get(uid).copied().unwrap_or_default())
            .collect()
    }

    fn existing_uids(&self) -> HashSet<String> {
        let upgrades = self.upgrades.state();
        upgrades
            .iter()
            .filter_map(|upgrade| upgrade.uid())
            .collect()
    }
}

/// No progress is expected while an upgrade is paused or waits for a maintenance window, a health
/// check or the pre-rollout Job.
fn summarize(upgrade: &NodeOpUpgrade) -> Summary {
    let status = upgrade.status.clone().unwrap_or_default();
    let phase = status.phase.unwrap_or_default();
    let progressing = conditions::find(&status.conditions, types::PROGRESSING);
    let waits = progressing.is_some_and(|known| EXPECTED_WAITS.contains(&&*known.reason));
    let expects_progress = phase == UpgradePhase::Running && !upgrade.spec.paused && !waits;
    let recovery = status
        .recovery
        .iter()
        .flat_map(|it| it.nodes.values())
        .filter_map(|node| Some(node.last_updated.as_ref()?.0));
    let latest = status
        .node_statuses
        .values()
        .filter_map(last_progress)
        .chain(recovery)
        .max();
    Summary {
        phase,
        is_finished: is_finished(upgrade),
        includes_new_nodes: upgrade.spec.rollout.include_new_nodes,
        last_progress: latest.filter(|_| expects_progress),
    }
}

/// Returns when a node finished, or when its current step started.
fn last_progress(entry: &NodeStatus) -> Option<Timestamp> {
    let time = if entry.phase.is_terminal() {
        &entry.last_updated
    } else {
        &entry.since
    };
    time.as_ref().map(|time| time.0)
}

#[cfg(test)]
mod tests {
    use fake_apiserver::cache;
    use serde_json::json;

    use super::*;
    use crate::testing::upgrade;

    #[test]
    fn deleted_upgrades_are_forgotten_without_a_scrape() {
        let existing = json!({"metadata": {"name": "existing", "uid": "existing"}});
        let summaries = Summaries::new(cache([serde_json::from_value(existing).unwrap()]));
        let mut finished = upgrade("image: i");
        finished.status = serde_json::from_value(json!({"phase": "Completed"})).unwrap();
        for uid in ["deleted", "existing"] {
            finished.metadata.uid = Some(uid.to_owned());
            summaries.record(&finished);
            assert!(summaries.is_finished(uid));
        }
        assert!(!summaries.is_finished("deleted"));
    }
}
