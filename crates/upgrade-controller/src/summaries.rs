//! Remembers a summary of each upgrade's status, because the cache holds only metadata.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use api_types::nodeopupgrade::NodeOpUpgrade;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt as _;
use kube::core::PartialObjectMeta;
use kube::runtime::reflector::{ObjectRef, Store};
use operator_runtime::metrics::ObjectSeries;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::decide::{is_finished, watches_other_upgrades};
use crate::metrics::upgrades::{describe, describe_unreadable};
use crate::status::Results;

/// Shortest time between two searches for covered upgrades.
const COVERAGE_DELAY: Duration = Duration::from_secs(2);

/// An upgrade as the watch delivers it.
pub(crate) type WatchedUpgrade = PartialObjectMeta<NodeOpUpgrade>;

/// The last known state of one upgrade.
#[derive(Debug, Default)]
struct Summary {
    is_finished: bool,
    watches_others: bool,
    series: ObjectSeries,
    results: Results,
}

/// The last known state of each upgrade. Clones share the data.
#[derive(Clone, Debug)]
pub(crate) struct Summaries {
    upgrades: Store<WatchedUpgrade>,
    by_uid: Arc<Mutex<HashMap<String, Summary>>>,
    new_results: Arc<Notify>,
}

impl Summaries {
    pub(crate) fn new(upgrades: Store<WatchedUpgrade>) -> Self {
        Self {
            upgrades,
            by_uid: Arc::default(),
            new_results: Arc::default(),
        }
    }

    /// Records the state of an upgrade.
    pub(crate) fn record(&self, upgrade: &NodeOpUpgrade) {
        let summary = Summary {
            is_finished: is_finished(upgrade),
            watches_others: watches_other_upgrades(upgrade),
            series: describe(upgrade),
            results: Results::from_upgrade(upgrade),
        };
        self.insert(&upgrade.metadata, summary);
    }

    /// Records that an upgrade cannot be read.
    pub(crate) fn record_unreadable(&self, upgrade: &ObjectMeta) {
        let summary = Summary {
            series: describe_unreadable(upgrade),
            ..Summary::default()
        };
        self.insert(upgrade, summary);
    }

    /// Stores a summary, and forgets deleted upgrades.
    fn insert(&self, upgrade: &ObjectMeta, summary: Summary) {
        let mut by_uid = self.by_uid.lock();
        let uid = upgrade.uid.clone().unwrap_or_default();
        if by_uid
            .get(&uid)
            .is_none_or(|known| known.results != summary.results)
        {
            self.new_results.notify_one();
        }
        by_uid.insert(uid, summary);
        if by_uid.len() > self.upgrades.len() {
            let existing = self.existing_uids();
            by_uid.retain(|uid, _| existing.contains(uid));
        }
    }

    /// Returns `true` if an upgrade is known to be finished.
    pub(crate) fn is_finished(&self, uid: &str) -> bool {
        self.by_uid
            .lock()
            .get(uid)
            .is_some_and(|summary| summary.is_finished)
    }

    /// Returns the upgrades that an edit of any other upgrade concerns.
    pub(crate) fn watching_others(&self) -> Vec<ObjectRef<WatchedUpgrade>> {
        self.matching(|summary, _| summary.watches_others)
    }

    /// Returns the later upgrade that covers `upgrade`, unless its status says so already.
    pub(crate) fn covered_by(&self, upgrade: &NodeOpUpgrade) -> Option<String> {
        let by_uid = self.by_uid.lock();
        let all: Vec<_> = by_uid.values().map(|summary| &summary.results).collect();
        by_uid
            .get(&upgrade.uid()?)?
            .results
            .covered_by(&all)
            .map(str::to_owned)
    }

    /// Waits for new results, and returns the upgrades whose status has yet to say that they are
    /// covered.
    pub(crate) async fn newly_covered(&self) -> Vec<ObjectRef<WatchedUpgrade>> {
        self.new_results.notified().await;
        // The search compares each upgrade with all others, so wait for more results to batch them.
        tokio::time::sleep(COVERAGE_DELAY).await;
        self.matching(|summary, all| summary.results.covered_by(all).is_some())
    }

    fn matching(
        &self,
        is_wanted: impl Fn(&Summary, &[&Results]) -> bool,
    ) -> Vec<ObjectRef<WatchedUpgrade>> {
        let mut upgrades = self.upgrades.state();
        let by_uid = self.by_uid.lock();
        let all: Vec<_> = by_uid.values().map(|summary| &summary.results).collect();
        upgrades.retain(|upgrade| {
            let summary = by_uid.get(&upgrade.uid().unwrap_or_default());
            summary.is_some_and(|summary| is_wanted(summary, &all))
        });
        upgrades
            .iter()
            .map(|upgrade| ObjectRef::from_obj(&**upgrade))
            .collect()
    }

    /// Returns the series of each existing upgrade. A new leader reconciles, and thereby records,
    /// every upgrade once.
    pub(crate) fn series(&self) -> Vec<ObjectSeries> {
        let uids = self.existing_uids();
        let by_uid = self.by_uid.lock();
        uids.iter()
            .filter_map(|uid| Some(Arc::clone(&by_uid.get(uid)?.series)))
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

#[cfg(test)]
mod tests {
    use fake_apiserver::cache;
    use serde_json::json;

    use super::*;
    use crate::testing::upgrade;

    #[test]
    fn deleted_upgrades_are_forgotten_without_scrape() {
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

    #[test]
    fn series_skip_deleted_and_include_unreadable_upgrades() {
        let existing = json!({"metadata": {"name": "existing", "uid": "existing"}});
        let existing: WatchedUpgrade = serde_json::from_value(existing).unwrap();
        let summaries = Summaries::new(cache([existing.clone()]));
        summaries.record(&upgrade("image: i"));
        assert_eq!(summaries.series(), []);
        summaries.record_unreadable(&existing.metadata);
        let line = summaries.series()[0][0].to_string();
        assert!(line.contains("phase=\"Initializing\""), "{line}");
    }
}
