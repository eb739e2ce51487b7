//! G6 for an operation that waits with `ClusterDegraded` instead of failing: the damage is real,
//! the wait holds no node, and it ends.

use serde_json::Value;

use crate::machines::claimant;
use crate::state::history::{Cordon, is_terminal, track};
use crate::store::{Object, items, text};
use crate::time::Seconds;
use crate::world::World;

/// The longest time for which an operation may wait for a degraded cluster.
pub(crate) const MAX_WAIT: Seconds = 12 * 3600;
/// Time in which a waiting operation has released its nodes, even if it has to retry a request.
const RELEASE_TIME: Seconds = 100;
/// Time in which an operation continues once the cluster is whole. The workloads have to stay so
/// for a minute, and a long wait counts them only every few minutes.
const RESUME_TIME: Seconds = 420;

fn shows_wait(operation: &Object) -> bool {
    let status = &operation["status"];
    let is_stalled = |condition: &Value| {
        condition["type"] == "Stalled"
            && condition["status"] == "True"
            && condition["reason"] == "ClusterDegraded"
    };
    !is_terminal(status) && items(&status["conditions"]).iter().any(is_stalled)
}

impl World {
    /// Records whether a NodeOp that has just been written waits for a degraded cluster.
    pub(super) fn note_wait(&mut self, operation: &Object) {
        let is_waiting = shows_wait(operation);
        let record = self.history.operations.get_mut(operation.uid()).unwrap();
        let before = record.waiting_since;
        track(&mut record.waiting_since, is_waiting, self.now);
        let name = operation.name();
        match (before, is_waiting) {
            (None, true) => {
                let message = text(&operation["status"]["message"]);
                self.log(format!("  {name} waits: {message}"));
            }
            (Some(since), false) => {
                self.log(format!("  {name} has waited for {} s", self.now - since));
                self.history.time_waited += self.now - since;
                self.history.last_progress = self.now;
            }
            _ => {}
        }
        if is_waiting && !operation["status"]["completionTime"].is_null() {
            self.violate("G6 wait-with-completion-time", format!("{name} may go on"));
        }
    }

    /// Returns the NodeOp that waits for a degraded cluster, and since when it does.
    pub(crate) fn current_wait(&self) -> Option<(&str, Seconds)> {
        self.history
            .operations
            .iter()
            .filter(|(_, record)| record.exists && !record.object.is_terminating())
            .find_map(|(uid, record)| Some((uid.as_str(), record.waiting_since?)))
    }

    /// Returns `true` if an operation waits for a degraded cluster, and its deadline has not passed
    /// by more than `margin`.
    pub(crate) fn is_within_wait(&self, margin: Seconds) -> bool {
        self.current_wait()
            .is_some_and(|(_, since)| self.now <= since + MAX_WAIT + margin)
    }

    /// Returns `true` if an application lacks a Pod, or has one that only serves between crashes.
    pub(crate) fn is_damaged(&self, app: usize) -> bool {
        self.has_missing_pods(app)
            || self.pods.values().any(|pod| {
                pod.crash_loop.is_some() && pod.replica.is_some_and(|replica| replica.app == app)
            })
    }

    pub(crate) fn observe_wait(&mut self) {
        let wait = self.current_wait().zip(self.operator_works_since());
        let Some(((operation, since), works_since)) = wait else {
            self.history.whole_since = None;
            return;
        };
        let since = since.max(works_since);
        let request = &self.history.operations[operation].request;
        let is_held = |node: &&String| {
            let record = &self.history.nodes[*node];
            let is_held = self.node(node).is_some_and(|node| match claimant(&node) {
                Some(claimant) => claimant == operation,
                None => record.cordon == Some(Cordon::Operator),
            });
            is_held
                && record.claimed_for.as_ref() == Some(request)
                && !self.needs_repair(node)
                && (record.claimed_at > since || self.is_due(since + RELEASE_TIME))
        };
        let held = self.machines.keys().find(is_held).cloned();
        let soak = self.history.request(operation).spec()["minReadySeconds"].as_u64();
        if let Some(node) = held {
            let explanation = format!("{node} is claimed or cordoned during the wait");
            self.violate("G6 wait-holds-node", explanation);
        }
        let is_whole =
            self.is_storage_healthy() && !(0..self.apps.all.len()).any(|app| self.is_damaged(app));
        track(&mut self.history.whole_since, is_whole, self.now);
        if let Some(whole_since) = self.history.whole_since
            && self.is_due(whole_since + RESUME_TIME + soak.unwrap_or_default())
        {
            let explanation = format!("all workloads have been whole since {whole_since} s");
            self.violate("G6 wait-without-damage", explanation);
        }
    }
}
