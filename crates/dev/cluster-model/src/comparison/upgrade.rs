//! Requests the upgrade of a generated cluster, and finds out how it has ended.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::cluster::Cluster;
use crate::catalog::Entry;
use crate::scenario::{MAIN, NEW_IMAGE, Operation};
use crate::state::app::App;
use crate::state::history::{entries, has_failed};
use crate::store::{Kind, items, text};
use crate::time::{FIRST_OPERATION, Seconds};
use crate::world::World;

/// Time beyond all timeouts after which an upgrade without progress is stuck.
const MARGIN: Seconds = 120;
/// Ends an upgrade whose nodes keep changing steps without finishing.
const MAX_DURATION: Seconds = 20_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum End {
    Completed,
    /// The upgrade failed. Contains the reason of one of the failed nodes, if there is one.
    Failed(String),
    /// It makes no progress because it waits for a degraded cluster, within the deadline for that.
    Waiting,
    Stuck,
}

impl End {
    /// Returns the last part of the class of a violation.
    pub(super) fn name(&self) -> &str {
        match self {
            Self::Completed => "completed",
            Self::Failed(reason) => reason,
            Self::Waiting => "waiting",
            Self::Stuck => "stuck",
        }
    }
}

/// Returns the health checks that our guides recommend, if the cluster follows them.
fn storage_checks(cluster: &Cluster) -> Vec<Value> {
    if !cluster.health_checks {
        return Vec::new();
    }
    cluster
        .entries
        .iter()
        .filter_map(Entry::health_check)
        .collect()
}

fn manifest(cluster: &Cluster, apps: &[App]) -> Value {
    let mut spec = json!({
        "image": NEW_IMAGE, "workloadTimeoutSeconds": cluster.timeouts.workload,
        "drainOptions": {"timeoutSeconds": cluster.timeouts.drain},
    });
    if let Some(concurrency) = cluster.concurrency {
        spec["concurrency"] = json!(concurrency);
    }
    let mut checks = storage_checks(cluster);
    checks.extend(apps.iter().filter_map(App::health_check));
    if !checks.is_empty() {
        spec["healthChecks"] = json!(checks);
    }
    let mut manifest = Operation::Upgrade.manifest(MAIN);
    manifest["spec"] = spec;
    manifest
}

impl World {
    /// Creates the upgrade when it is due, and makes sure that the cluster's request fault occurs.
    /// A rollback would remove the damage that the comparison judges, and that a fix has to pass.
    pub(super) fn request_upgrade(&mut self, cluster: &Cluster) {
        self.request_upgrade_with(cluster, &json!({"rollbackOnFailure": false}));
    }

    /// Like [`Self::request_upgrade`], with further fields in the spec.
    pub(super) fn request_upgrade_with(&mut self, cluster: &Cluster, fields: &Value) {
        if self.now == FIRST_OPERATION {
            assert!(
                self.apps_with_missing_pods().is_empty(),
                "{cluster} does not start"
            );
            let mut manifest = manifest(cluster, &self.apps.all);
            fake_apiserver::merge(&mut manifest["spec"], fields);
            self.create_operation(Kind::NodeOpUpgrade, manifest);
            self.request_fault = cluster.fault;
        }
        // An upgrade that is about to time out would never reach the chosen write, so the fault
        // hits the next request instead.
        if let Some(fault) = &mut self.request_fault
            && self.now
                > self
                    .history
                    .last_progress
                    .max(self.history.requests[MAIN].edited_at)
                    + cluster.timeouts.workload * 2 / 3
        {
            fault.write = 0;
        }
    }

    /// Returns how the upgrade has ended with its current spec, if it has.
    pub(super) fn upgrade_result(&self, cluster: &Cluster) -> Option<End> {
        let upgrade = self.store.get(Kind::NodeOpUpgrade, MAIN)?;
        let status = &upgrade["status"];
        let is_current = status["observedGeneration"] == upgrade["metadata"]["generation"];
        // The timeout for workloads starts again after each pull of a large image.
        let last_pull = self.apps.pulls.values().copied().max().unwrap_or_default();
        let last_change = self
            .history
            .last_progress
            .max(last_pull)
            .max(self.script.last_disturbance)
            .max(self.history.requests[MAIN].edited_at);
        match text(&status["phase"]) {
            "Completed" if is_current => Some(End::Completed),
            "Failed" if is_current => {
                let reason = self.failed_nodes().into_values().next();
                Some(End::Failed(reason.unwrap_or_else(|| "failed".to_owned())))
            }
            _ => {
                let deadline = last_change + cluster.timeouts.total() + MARGIN;
                if self.now <= deadline.min(MAX_DURATION + self.history.time_waited) {
                    None
                } else if self.is_within_wait(MARGIN) {
                    Some(End::Waiting)
                } else {
                    Some(End::Stuck)
                }
            }
        }
    }

    /// Returns `true` in the waits that G6 allows without a deadline: for an admission webhook that
    /// is broken, and for a health check of the user.
    pub(super) fn may_wait_without_deadline(&self) -> bool {
        let upgrade = self.store.get(Kind::NodeOpUpgrade, MAIN).unwrap();
        items(&upgrade["status"]["conditions"])
            .iter()
            .any(|condition| matches!(text(&condition["reason"]), "PodRejected" | "HealthCheck"))
    }

    /// Returns a map from each node that the status shows as failed to its reason.
    pub(super) fn failed_nodes(&self) -> BTreeMap<String, String> {
        self.store
            .list(Kind::NodeOp)
            .iter()
            .flat_map(entries)
            .filter(|(_, entry)| has_failed(entry))
            .map(|(node, entry)| (node.clone(), text(&entry["reason"]).to_owned()))
            .collect()
    }

    pub(super) fn upgrade_message(&self) -> String {
        let upgrade = self.store.get(Kind::NodeOpUpgrade, MAIN).unwrap();
        text(&upgrade["status"]["message"]).to_owned()
    }
}
