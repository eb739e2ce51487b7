//! G5: concurrency, failure limits, pauses, windows, protection, order and mutual exclusion.

use api_types::NodeOpSpec;
use api_types::names::ANNOTATION_REPLACED;
use serde_json::Value;

use super::{RESTORED, has_slot};
use crate::disturbance::Disturbance;
use crate::machines::NEW_NODE;
use crate::scenario::{MAIN, NEW_IMAGE};
use crate::state::app::App;
use crate::state::history::{
    Action, Cordon, OperationRecord, Work, entries, has_failed, is_terminal,
};
use crate::state::machine::Role;
use crate::store::{Object, items, text};
use crate::time::seconds;
use crate::world::World;

pub(super) fn selects(spec: &NodeOpSpec, node: &Object) -> bool {
    let lists = |list: &[String]| {
        list.iter()
            .any(|key| key == node.name() || key == node.uid())
    };
    // The only selector with expressions is that of the recovery stage, which matches no node.
    let matches = spec.node_selector.as_ref().is_none_or(|selector| {
        selector.match_expressions.is_none()
            && selector
                .match_labels
                .iter()
                .flatten()
                .all(|(key, value)| node.label(key) == Some(value))
    });
    (matches || lists(&spec.include_nodes)) && !lists(&spec.exclude_nodes)
}

/// Resolves a whole number or a percentage, rounded down.
pub(super) fn count(value: &Value, total: usize) -> Option<usize> {
    match value {
        Value::String(percent) => {
            Some(percent.trim_end_matches('%').parse::<usize>().ok()? * total / 100)
        }
        _ => value.as_u64()?.try_into().ok(),
    }
}

pub(super) fn concurrency(record: &OperationRecord) -> usize {
    let default = if record.disrupts { 1 } else { usize::MAX };
    slots(&record.object["spec"], record.selected.len()).unwrap_or(default)
}

/// Returns the `concurrency` of a spec, in which 0 stands for all nodes.
pub(super) fn slots(spec: &Value, nodes: usize) -> Option<usize> {
    if spec["concurrency"] == 0 {
        return Some(usize::MAX);
    }
    count(&spec["concurrency"], nodes)
}

impl World {
    /// Returns `true` if the failures so far forbid starting another node. A worker that has failed
    /// with `NodeNotReady` before its command is a failure only if `counts` returns `true`.
    fn has_too_many_failures(&self, record: &OperationRecord, counts: fn(&Work) -> bool) -> bool {
        let is_worker = |node: &str| self.machines[node].role == Role::Worker;
        let mut workers = 0;
        let mut control_plane = 0;
        for (node, entry) in entries(&record.object).filter(|(_, entry)| has_failed(entry)) {
            let work = &record.work[node];
            let has_run = work.jobs > 0 || work.is_inherited;
            // G12: one node that cannot be rolled back must not strand the others.
            if record.is_rollback && record.is_upgrade() && !has_run {
                continue;
            }
            let never_ready = entry["reason"] == "NodeNotReady" && !has_run && !counts(work);
            workers += usize::from(is_worker(node) && !never_ready);
            control_plane += usize::from(!is_worker(node));
        }
        let total = record
            .selected
            .iter()
            .filter(|node| is_worker(node))
            .count();
        let max = count(&record.object["spec"]["maxFailures"], total);
        let stops = record.spec.stop_on_failure.unwrap_or(record.disrupts);
        let max = max.or(stops.then_some(0));
        max.is_some_and(|max| control_plane > 0 || workers > max)
    }

    /// Checks the status write that gives a node its slot. The write names the resource version
    /// that the controller has read, so the controller has seen every edit.
    pub(super) fn check_start(&mut self, operation: &str, node: &str) {
        let record = self.history.operations[operation].clone();
        let running = entries(&record.object)
            .filter(|(_, entry)| has_slot(entry))
            .count();
        if running > concurrency(&record) {
            self.violate(
                "G5 concurrency-exceeded",
                format!("{node} gets a slot too many"),
            );
        }
        if self.has_too_many_failures(&record, |_| false) {
            self.violate("G5 start-after-failures", format!("{node} starts"));
        }
        if record.paused_since.is_some() {
            self.violate("G5 start-while-paused", format!("{node} starts"));
        }
        if record.window_closed_since.is_some() {
            self.violate("G5 start-outside-window", format!("{node} starts"));
        }
        if record.object.name() == MAIN
            && self.scenario.disturbances().all(Disturbance::keeps_order)
        {
            self.check_order(&record, node);
        }
    }

    /// Checks that a node that has joined since the start gets a slot only with `includeNewNodes`,
    /// and not after the operation has lost a node.
    pub(super) fn check_new_node(&mut self, operation: &str, node: &str) {
        let record = &self.history.operations[operation];
        let started = Some(record.started_at);
        let created = self.node(node);
        if created.and_then(|node| seconds(&node["metadata"]["creationTimestamp"])) <= started {
            return;
        }
        let has_lost_node = self.history.nodes.values().any(|node| {
            node.lost_by.as_deref() == Some(operation) && self.is_noticed(node.deleted_at)
        });
        if !record.spec.rollout.include_new_nodes {
            self.violate("G5 new-node-not-requested", format!("{node} starts"));
        } else if has_lost_node {
            self.violate("G5 new-node-after-lost-node", format!("{node} starts"));
        }
    }

    /// Checks at the end that a completed operation with `includeNewNodes` reached the new node.
    pub(super) fn check_new_node_was_reached(&mut self) {
        let Some(node) = self.node(NEW_NODE) else {
            return;
        };
        let has_missed_it = self.history.operations.values().any(|record| {
            let status = &record.object["status"];
            record.exists
                && record.spec.rollout.include_new_nodes
                && status["phase"] == "Completed"
                && status["rollout"]["newNodesExcluded"].is_null()
                && selects(&record.spec, &node)
                && !is_terminal(record.entry(NEW_NODE))
        });
        if has_missed_it {
            self.violate("G6 new-node-missed", format!("{NEW_NODE} has no result"));
        }
    }

    fn check_order(&mut self, record: &OperationRecord, node: &str) {
        let attempt = self.history.requests[&record.request].nodes.get(node);
        let runs_harmful_image = self.machines[node].booted.image == NEW_IMAGE
            && self.apps.all.iter().any(|app| app.harm.is_some());
        // Repairs come first.
        if runs_harmful_image || attempt.is_some_and(|attempt| attempt.needs_verification) {
            return;
        }
        let role = self.machines[node].role;
        // The earlier nodes of a `LargeRun` are workers without a machine.
        let is_worker = |name: &String| {
            let machine = self.machines.get(name);
            machine.is_none_or(|machine| machine.role == Role::Worker)
        };
        let has_passed_worker = entries(&record.object).any(|(name, entry)| {
            is_worker(name) && entry["phase"] == "Completed" && entry["reason"] != "Skipped"
        });
        let mut waiting = record
            .selected
            .iter()
            .filter(|name| !is_terminal(record.entry(name)));
        if self.scenario.operation.is_guarded()
            && !has_passed_worker
            && let Some(first) = waiting.find(|name| is_worker(name))
        {
            if first != node {
                let explanation = format!("{node} starts before a worker has passed");
                self.violate("G5 before-first-worker", explanation);
            }
            return;
        }
        for earlier in record.selected.iter().take_while(|other| *other != node) {
            let entry = record.entry(earlier);
            if is_terminal(entry) {
                continue;
            }
            if self.machines[earlier].role != role {
                let explanation = format!("{node} starts before {earlier} has finished");
                self.violate("G5 worker-before-control-plane", explanation);
            } else if entry["phase"] != "Running" && !self.is_repaired_first(node, earlier) {
                self.violate("G5 out-of-order", format!("{node} starts before {earlier}"));
            }
        }
    }

    /// Returns `true` if `node` is cordoned because of a failure, and `other` is not.
    fn is_repaired_first(&self, node: &str, other: &str) -> bool {
        let has_failed = |name: &str| self.history.nodes[name].cordon == Some(Cordon::MarksFailure);
        has_failed(node) && !has_failed(other)
    }

    pub(super) fn check_limits(&mut self, action: Action, operation: &str, node: &str) {
        let record = self.history.operations[operation].clone();
        let busy = self
            .machines
            .keys()
            .filter(|other| self.is_working_on(operation, other))
            .count();
        if busy > record.max_concurrency {
            self.violate(
                "G5 concurrency-exceeded",
                format!("it works on {busy} nodes"),
            );
        }
        if record.disrupts && self.is_noticed(self.history.nodes[node].protected_since) {
            let explanation = format!("{node} has the annotation do-not-disrupt");
            self.violate(format!("G5 {action}-on-protected-node"), explanation);
        }
        // A pause lets a drained node run its command, and a closed window lets a node reboot.
        if action != Action::Command && self.is_noticed(record.paused_since) {
            self.violate(format!("G5 {action}-while-paused"), "spec.paused is true");
        }
        if action != Action::Reboot && self.is_noticed(record.window_closed_since) {
            self.violate(format!("G5 {action}-outside-window"), "no window is open");
        }
        let rival = self.history.operations.iter().find(|(uid, other)| {
            let since = other.work.get(node).and_then(|work| work.started_at);
            // A plain command looks for other operations only in the cache, and so does a claim
            // when it looks for plain commands. In these cases, the controller gets time to notice
            // the other operation.
            let is_live = record.disrupts && (other.disrupts || action != Action::Claim);
            *uid != operation
                && (record.disrupts || other.disrupts)
                && self.is_working_on(uid, node)
                && (is_live || self.is_noticed(since))
        });
        if let Some((_, rival)) = rival {
            let explanation = format!("{} works on {node} too", rival.object.name());
            self.violate("G5 two-operations-on-one-node", explanation);
        }
    }

    /// Returns `true` if the model's own Pods confirm a stop with `ClusterDegraded`: a workload
    /// that the status names is damaged, or one of the user's health checks has a reason to fail.
    fn confirms_degradation(&self, record: &OperationRecord) -> bool {
        let named = items(&record.object["status"]["rollout"]["workloadsDown"]);
        let has_checks = record.object["spec"]["healthChecks"][0].is_object();
        let is_reason = |(index, app): (usize, &App)| {
            let name = format!(" {}/{}", app.namespace, app.name);
            let is_named = named.iter().any(|workload| text(workload).ends_with(&name));
            (is_named || has_checks && app.has_health_check) && self.is_damaged(index)
        };
        self.apps.all.iter().enumerate().any(is_reason) || has_checks && !self.is_storage_healthy()
    }

    /// Checks that a finished operation has left out no node without a reason.
    pub(super) fn check_nothing_left_out(&mut self, operation: &str) {
        let record = &self.history.operations[operation];
        if record.object["status"]["rollout"]["degradation"].is_string() {
            // An administrator who ends the wait may heal the workload at the same moment.
            if !self.confirms_degradation(record) && !self.history.has_intervened {
                let explanation = "it has stopped, and the workloads that it names are whole";
                self.violate("G5 stopped-early", explanation);
            }
            return;
        }
        let control_plane_failed = entries(&record.object).any(|(node, entry)| {
            entry["phase"] == "Failed" && self.machines[node].role == Role::ControlPlane
        });
        // A protected node is left out, and a protected control-plane node stops an upgrade.
        let has_protection = self.history.nodes.values().any(|node| node.was_protected);
        let is_replaced = record.object.annotation(ANNOTATION_REPLACED).is_some();
        let request = self.history.request(operation);
        let has_stopped =
            request.is_upgrade() && self.exceeds_failure_limit(request, request.spec());
        // A restored operation has run before, so it may leave out nodes.
        let is_restored = record.object.label(RESTORED).is_some();
        // A worker is certain to be exempt from the failure limit only if it was down before it
        // started.
        let is_over_limit = self.has_too_many_failures(record, |work| work.started_at.is_some());
        if is_replaced
            || has_stopped
            || is_restored
            || has_protection
            || control_plane_failed
            || is_over_limit
        {
            return;
        }
        let left_out = record.selected.iter().find(|name| {
            let is_selected = self
                .node(name)
                .is_some_and(|node| selects(&record.spec, &node));
            is_selected && !is_terminal(record.entry(name))
        });
        if let Some(node) = left_out {
            let phase = text(&record.object["status"]["phase"]);
            let explanation = format!("it is {phase} within its failure limit, without {node}");
            self.violate("G5 stopped-early", explanation);
        }
    }
}
