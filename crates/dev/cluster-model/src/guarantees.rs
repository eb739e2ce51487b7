//! Checks the guarantees of `docs/guarantees.md` after every write and at the end of a scenario.
//!
//! The checks observe what happens to machines, Pods and cordons. They read an operation's status
//! only where a guarantee is about the status, such as which nodes have failed. Each guarantee has
//! a module. This file records the history that the checks share, and calls them.
//!
//! Each NodeOp is checked against its own spec. An upgrade is also checked against the spec that
//! the user wrote, whatever NodeOps it generates. The module `requests` records that spec.

mod apps;
mod at_most_once;
mod completed_nodes;
mod configuration;
mod cordons;
mod drained;
mod limits;
mod losses;
mod no_surprises;
mod node_configs;
mod one_image;
mod progress;
mod quorum;
mod requests;
mod rollbacks;
mod true_success;
mod unverified;
mod upgrade_limits;
mod waits;
mod workloads;

use std::collections::BTreeMap;

use api_types::NodeOpSpec;
use api_types::names::{ANNOTATION_DO_NOT_DISRUPT, ANNOTATION_PENDING_VERIFICATION, LABEL_NODE};
use serde_json::Value;

pub(crate) use self::requests::RESTORED;
pub(crate) use self::waits::MAX_WAIT;
use crate::commands::{is_rollback, upgrade_options, writes_recovery};
use crate::jobs;
use crate::machines::{claimant, is_cordoned, is_ready};
use crate::server::WATCH_LAG;
use crate::state::faults::Fault;
use crate::state::history::{
    Action, OperationRecord, Violation, entries, generator, has_failed, is_terminal, track,
};
use crate::state::machine::Power;
use crate::state::pod::Purpose;
use crate::store::{Kind, Object, text};
use crate::time::Seconds;
use crate::transition::Transition;
use crate::world::{Actor, World};

/// Time that a controller may take to notice a change that it learns of through a watch.
const REACTION_TIME: Seconds = 2;

/// Returns `true` if a node is in progress. A node that is only being verified again is not
/// disrupted, and has no slot.
fn has_slot(entry: &Value) -> bool {
    entry["phase"] == "Running" && entry["internal"]["recheck"].is_null()
}

impl World {
    pub(crate) fn violate(&mut self, class: impl Into<String>, explanation: impl AsRef<str>) {
        let class = class.into();
        if self
            .history
            .violations
            .iter()
            .all(|known| known.class != class)
        {
            self.log(format!("VIOLATION {class}: {}", explanation.as_ref()));
            let story_length = self.story.len();
            self.history.violations.push(Violation {
                class,
                story_length,
            });
        }
    }

    /// Returns `true` if a condition has held for long enough that the controller must know it.
    fn is_noticed(&self, since: Option<Seconds>) -> bool {
        since.is_some_and(|since| since < self.known_until())
    }

    fn watch_lag(&self) -> Seconds {
        let is_stale = |kind| self.has_fault(Fault::StaleCache(kind));
        u64::from(is_stale(Kind::Node) || is_stale(Kind::Job)) * WATCH_LAG
    }

    /// Returns `true` if a Job or reboot Pod of this NodeOp runs on the node, or is about to.
    fn is_executing(&self, operation: &str, node: &str) -> bool {
        let has_job = self.store.list(Kind::Job).iter().any(|job| {
            let is_over = jobs::is_finished(job) || job.is_terminating();
            !is_over && job.owner()["uid"] == operation && job.label(LABEL_NODE) == Some(node)
        });
        let has_pod = self.pods.values().any(|pod| {
            let disrupts = matches!(pod.purpose, Purpose::Command | Purpose::Reboot);
            disrupts && pod.operation == operation && pod.node == node && !pod.has_finished()
        });
        let is_abandoned = is_terminal(self.history.operations[operation].entry(node));
        let is_dead = self.machines[node].power == Power::Dead;
        !is_dead && (has_pod || has_job && !is_abandoned)
    }

    /// Returns `true` if this NodeOp has claimed the node or runs something there.
    fn is_working_on(&self, operation: &str, node: &str) -> bool {
        let is_claimed = self
            .node(node)
            .is_some_and(|node| claimant(&node) == Some(operation));
        is_claimed || self.is_executing(operation, node)
    }

    pub(crate) fn check_write(
        &mut self,
        kind: Kind,
        before: Option<&Object>,
        after: Option<&Object>,
        actor: Actor<'_>,
    ) {
        // A new request is recorded before its first results, and the end of a request after its
        // last results.
        let is_operation = Kind::OPERATIONS.contains(&kind);
        if is_operation && before.is_none() {
            self.request_written(before, after, actor);
        }
        match (kind, before, after) {
            (Kind::Node, None, Some(node)) => {
                self.history.node(node.name());
            }
            (Kind::Node, Some(before), Some(after)) => self.node_changed(before, after, actor),
            (Kind::Node, Some(before), None) => {
                let record = self
                    .history
                    .nodes
                    .entry(before.name().to_owned())
                    .or_default();
                record.deleted_at = Some(self.now);
                record.lost_by = claimant(before).map(str::to_owned);
            }
            (Kind::NodeOp, _, Some(after)) => self.operation_changed(before, after),
            (Kind::NodeOp, Some(before), None) => {
                self.log(format!("NodeOp {} is gone", before.name()));
                self.history
                    .operations
                    .get_mut(before.uid())
                    .unwrap()
                    .exists = false;
                self.history.last_progress = self.now;
            }
            (Kind::NodeConfig, Some(before), Some(after))
                if before["status"] != after["status"] =>
            {
                self.check_completed_config(after, self.history.relayed_until);
            }
            (Kind::Job, None, Some(job)) => {
                let node = job.label(LABEL_NODE).unwrap();
                self.check_action(Action::Command, text(&job.owner()["uid"]), node);
            }
            (Kind::Job, Some(job), None) if actor == Actor::Administrator => {
                let operation = text(&job.owner()["uid"]);
                let node = job.label(LABEL_NODE).unwrap();
                let is_unseen =
                    self.history.operations[operation].entry(node)["step"] == "Starting";
                let work = self.history.work(operation, node);
                work.job_deleted = true;
                work.job_deleted_unseen = is_unseen;
            }
            (Kind::Pod, None, Some(pod)) => {
                let state = self.pods[pod.name()].clone();
                if state.purpose == Purpose::Reboot {
                    self.check_action(Action::Reboot, &state.operation, &state.node);
                }
            }
            _ => {}
        }
        if kind == Kind::NodeOp
            && matches!(actor, Actor::Operator(_))
            && let Some(before) = before
            && !before.is_terminating()
            && after.is_none_or(Object::is_terminating)
        {
            self.check_logs_are_kept(before);
        }
        if is_operation && before.is_some() {
            self.request_written(before, after, actor);
        }
    }

    fn node_changed(&mut self, before: &Object, after: &Object, actor: Actor<'_>) {
        let name = after.name();
        let now = self.now;
        let is_protected = after.annotation(ANNOTATION_DO_NOT_DISRUPT).is_some();
        let record = self.history.node(name);
        track(&mut record.protected_since, is_protected, now);
        record.was_protected |= is_protected;
        track(&mut record.not_ready_since, !is_ready(after), now);
        if before["status"]["nodeInfo"]["bootID"] != after["status"]["nodeInfo"]["bootID"] {
            record.boot_shown_at = Some(now);
        }
        self.check_cancelled_fallback(name, actor);
        if is_cordoned(before) != is_cordoned(after) {
            self.check_cordon_change(after, actor);
        }
        if before.annotation(ANNOTATION_PENDING_VERIFICATION).is_some()
            && !self.has_pending_verification(name)
        {
            if matches!(actor, Actor::Operator(_)) {
                self.note_withdrawn_verification(name);
            } else {
                self.note_accepted_image(name);
            }
        }
        if claimant(before) != claimant(after) {
            match claimant(after) {
                Some(operation) => self.check_action(Action::Claim, operation, name),
                None => self.log(format!("{name} is released")),
            }
            if let Some(operation) = claimant(before) {
                self.check_release(operation, name);
                self.check_image_is_cancelled(operation, name);
            }
        }
    }

    fn operation_changed(&mut self, before: Option<&Object>, after: &Object) {
        self.record_operation(before, after);
        self.note_wait(after);
        let uid = after.uid();
        for (node, entry) in entries(after) {
            let old = before.map_or(&Value::Null, |before| {
                &before["status"]["nodeStatuses"][node]
            });
            let has_moved = old["step"] != entry["step"] || old["phase"] != entry["phase"];
            if entry["fallback"]["time"].is_string() && self.awaits_verification(node) {
                self.history.node(node).has_announced_fallback = true;
            }
            let now = self.now;
            let work = self.history.work(uid, node);
            let is_silent = entry["message"].is_null() && entry["step"].is_string();
            if has_moved {
                work.silent_since = None;
            }
            track(&mut work.silent_since, is_silent, now);
            if has_moved || old["reason"] != entry["reason"] {
                let state = entry["step"].as_str().unwrap_or(text(&entry["phase"]));
                let reason = text(&entry["reason"]);
                let message = text(&entry["message"]);
                self.log(format!(
                    "  {}: {node} is {state} {reason} {message}",
                    after.name()
                ));
            }
            if !has_moved {
                continue;
            }
            self.history.last_progress = now;
            self.history
                .transitions
                .extend(Transition::between(old, entry));
            let is_rollback = self.history.operations[uid].is_rollback;
            if !has_slot(old) && has_slot(entry) {
                self.check_start(uid, node);
                if !is_rollback {
                    self.check_upgrade_start(uid, node);
                }
                self.check_new_node(uid, node);
                self.check_start_after_lost_member(uid, node);
            }
            // The first status of an upgrade's NodeOp may repeat the successes of its predecessor.
            let is_first = before.is_none_or(|before| entries(before).next().is_none());
            if !is_terminal(entry) {
                continue;
            }
            let is_upgrade = self.history.operations[uid].is_upgrade() && !is_rollback;
            if is_first && !has_failed(entry) && is_upgrade {
                self.history.work(uid, node).is_inherited = true;
                continue;
            }
            self.check_result(uid, node);
            self.note_result(uid, node);
            if has_failed(entry) {
                self.note_failure(node);
                self.check_failed_node_falls_back(node);
                if is_upgrade && entry["reason"] == "WorkloadsNotReady" {
                    self.note_broken_apps(node);
                }
            }
        }
        let phase = &after["status"]["phase"];
        if is_terminal(&after["status"])
            && before.is_some_and(|before| before["status"]["phase"] != *phase)
        {
            let message = text(&after["status"]["message"]);
            self.log(format!("  {} is {}: {message}", after.name(), text(phase)));
            self.check_nothing_left_out(uid);
            if phase == "Completed" && !self.history.operations[uid].is_rollback {
                self.check_completed(uid);
            }
        }
    }

    fn record_operation(&mut self, before: Option<&Object>, after: &Object) {
        let generation = |object: &Object| object["metadata"]["generation"].as_u64();
        let is_edited = before.is_none_or(|before| generation(before) != generation(after));
        let has_started = before.is_some_and(|before| before["status"]["startTime"].is_string());
        let parse = || serde_json::from_value::<NodeOpSpec>(after["spec"].clone()).unwrap();
        let operations = &mut self.history.operations;
        let record = operations
            .entry(after.uid().to_owned())
            .or_insert_with(|| OperationRecord {
                object: after.clone(),
                spec: NodeOpSpec::default(),
                request: generator(after).unwrap_or(after.name()).to_owned(),
                writes_recovery: upgrade_options(&after["spec"]["command"])
                    .is_some_and(|options| writes_recovery(&options)),
                is_rollback: is_rollback(&after["spec"]["command"]),
                created_at: self.now,
                exists: true,
                disrupts: false,
                drain_enabled_at: None,
                started_at: self.now,
                selected: Vec::new(),
                max_concurrency: 0,
                image_id: None,
                paused_since: None,
                window_closed_since: None,
                waiting_since: None,
                work: BTreeMap::new(),
            });
        let drains = |object: &Object| object["spec"]["drainOptions"]["enabled"] == true;
        if drains(after) && !drains(&record.object) {
            record.drain_enabled_at = Some(self.now);
        }
        record.object = after.clone();
        if is_edited {
            record.spec = parse();
        }
        let spec = &record.spec;
        if !has_started {
            let nodes = self.store.list(Kind::Node);
            record.selected = nodes
                .iter()
                .filter(|node| limits::selects(spec, node))
                .map(|node| node.name().to_owned())
                .collect();
            record.started_at = self.now;
            record.disrupts = false;
        }
        record.disrupts |= spec.cordon || drains(after) || spec.reboot_on_success;
        record.max_concurrency = record.max_concurrency.max(limits::concurrency(record));
        track(&mut record.paused_since, record.spec.paused, self.now);
        // The only maintenance window in the model never opens, so any window means closed.
        let is_closed = !record.spec.rollout.maintenance_windows.is_empty();
        track(&mut record.window_closed_since, is_closed, self.now);
    }

    fn check_action(&mut self, action: Action, operation: &str, node: &str) {
        let name = self.history.operations[operation].object.name().to_owned();
        self.log(match action {
            Action::Claim => format!("{name} claims {node}"),
            Action::Command => format!("{name} creates the Job on {node}"),
            Action::Reboot => format!("{name} creates the reboot Pod on {node}"),
        });
        // A reboot Pod that names an earlier boot does nothing.
        if action == Action::Reboot && self.reboot_pod_is_inert(operation, node) {
            return;
        }
        let now = self.now;
        let is_up_to_date = self.is_up_to_date(operation, node);
        let work = self.history.work(operation, node);
        match action {
            Action::Claim => {
                work.started_at = Some(now);
                work.was_up_to_date = is_up_to_date;
            }
            Action::Command => work.started_at = work.started_at.or(Some(now)),
            Action::Reboot => work.reboot_permitted_at = work.reboot_permitted_at.or(Some(now)),
        }
        if action == Action::Claim {
            self.check_no_refused_replacement(operation, node);
            self.check_content_is_requested(operation, node);
            self.note_claim(operation, node);
        }
        if action == Action::Command {
            self.check_single_job(operation, node);
            self.check_reboot_is_admitted(operation, node);
        }
        if action != Action::Claim {
            self.check_drained(action, operation, node);
        }
        self.check_quorum(action, operation, node);
        self.check_limits(action, operation, node);
        self.check_upgrade_limits(action, operation, node);
        if self.history.operations[operation].is_rollback {
            self.check_rollback_action(action, operation, node);
        } else {
            self.check_finished_nodes(action, operation, node);
        }
        self.check_requested(action, operation, node);
    }

    pub(crate) fn note_command_start(&mut self, operation: &str, node: &str) {
        let boot = self.machines[node].boot;
        let work = self.history.work(operation, node);
        work.command_started = true;
        work.boot = boot;
        if work.is_undone {
            let explanation = format!("{node} has restored its configuration");
            self.violate("G1 command-after-restore", explanation);
        }
        self.write_change(operation, node);
        if self.history.operations[operation].reboots() {
            self.history.attempt(operation, node).verification = None;
        }
    }

    pub(crate) fn note_command_success(&mut self, operation: &str, node: &str) {
        self.history.work(operation, node).command_succeeded = true;
        self.permit_uncordon(node);
    }
}
