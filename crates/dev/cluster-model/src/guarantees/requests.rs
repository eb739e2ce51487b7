//! Records what the user writes, and what happens to each node as a result. G9 to G11 and the
//! limits of an upgrade are checked against this record.

use api_types::names::ANNOTATION_RETRY_NODES;
use serde_json::Value;

use super::REACTION_TIME;
use crate::profile::Profile;
use crate::state::faults::Fault;
use crate::state::history::{entries, generator, has_failed, is_terminal};
use crate::state::processes::Controller;
use crate::state::request::{End, NodeResult, Request, Verification};
use crate::store::{Kind, Object};
use crate::time::{Seconds, seconds};
use crate::world::{Actor, World};

/// The label that Velero gives each object that it restores.
pub(crate) const RESTORED: &str = "velero.io/restore-name";
/// Time after which a controller has retried a request that has failed for a while.
const BACKOFF: Seconds = 60;

/// Returns `true` if the `nodeSelector` of this spec matches the node.
pub(super) fn matches_selector(spec: &Value, node: &Object) -> bool {
    spec["nodeSelector"]["matchLabels"]
        .as_object()
        .into_iter()
        .flatten()
        .all(|(key, value)| node.label(key) == value.as_str())
}

impl World {
    /// Returns the time before which the nodeop-controller must know every edit.
    pub(super) fn known_until(&self) -> Seconds {
        self.now.saturating_sub(REACTION_TIME + self.watch_lag())
    }

    /// Tracks the time before which the upgrade-controller must have passed on every edit.
    pub(crate) fn observe_relay(&mut self) {
        let is_failing = self.api_up_since.is_none()
            || self.has_fault(Fault::WritesFail)
            || self.has_fault(Fault::ResponseLost);
        let started = self.processes.last_start(Controller::Upgrade);
        let delay = 2 * (REACTION_TIME + self.watch_lag());
        let history = &mut self.history;
        if is_failing {
            history.relay_resumes_at = self.now + BACKOFF;
        }
        if self.now >= history.relay_resumes_at.max(started + delay) {
            history.relayed_until = self.now - delay;
        }
    }

    /// Returns the time before which every edit of this request must have taken effect.
    pub(super) fn in_effect_until(&self, request: &Request) -> Seconds {
        if request.is_relayed() {
            self.history.relayed_until.min(self.known_until())
        } else {
            self.known_until()
        }
    }

    /// Records a write to an operation. Ignores the NodeOps that another operation generates.
    pub(super) fn request_written(
        &mut self,
        before: Option<&Object>,
        after: Option<&Object>,
        actor: Actor<'_>,
    ) {
        let object = after.or(before).unwrap();
        if generator(object).is_some() {
            return;
        }
        let now = self.now;
        let name = object.name();
        match (before, after) {
            (None, _) => self.request_created(object),
            (Some(before), Some(after)) if actor == Actor::Administrator => {
                let request = self.history.requests.get_mut(name).unwrap();
                let retry = after.annotation(ANNOTATION_RETRY_NODES);
                let is_retry =
                    retry.is_some() && retry != before.annotation(ANNOTATION_RETRY_NODES);
                let has_new_target = ["image", "cloudConfig"]
                    .iter()
                    .any(|field| before["spec"][field] != after["spec"][field]);
                if is_retry || has_new_target {
                    request.renewed_at = now;
                }
                if is_retry || before["spec"] != after["spec"] {
                    request.edited_at = now;
                }
                request.has_finished &= !has_new_target;
                request.versions.push((now, after.clone()));
            }
            (Some(before), Some(after)) => {
                let message = &after["status"]["message"];
                let has_failed = entries(after).any(|(_, entry)| has_failed(entry));
                if has_failed
                    && before["status"]["message"] != *message
                    && after["kind"] == "NodeOpUpgrade"
                {
                    self.log(format!("  upgrade {name} says {message}"));
                }
                let has_moved = before["status"]["phase"] != after["status"]["phase"];
                if has_moved && is_terminal(&after["status"]) {
                    self.request_finished(after);
                }
            }
            (Some(_), None) => {}
        }
        if after.is_none_or(Object::is_terminating) {
            let request = self.history.requests.get_mut(name).unwrap();
            request.deleted_at.get_or_insert(now);
        }
    }

    fn request_created(&mut self, object: &Object) {
        let selected = self
            .store
            .list(Kind::Node)
            .iter()
            .filter(|node| matches_selector(&object["spec"], node))
            .map(|node| node.name().to_owned())
            .collect();
        let mut request = Request::new(object, selected, self.now);
        // A backup shows that the operation had finished only if the controller had time to record
        // that before the backup.
        let earlier = self.history.requests.remove(object.name());
        let earlier = earlier.filter(|earlier| {
            let backed_up_at = earlier.deleted_at.unwrap_or(self.now);
            let last_write = earlier
                .versions
                .iter()
                .rfind(|(_, version)| !version.is_terminating());
            let has_ended = earlier.end.is_some_and(|end| {
                earlier.edited_at < end.at
                    && end.at.max(last_write.unwrap().0) + REACTION_TIME <= backed_up_at
            });
            has_ended && object.label(RESTORED).is_some()
        });
        if let Some(earlier) = earlier {
            request = Request {
                deleted_at: None,
                ..earlier
            };
            // The results of the nodes were in the status, which is not restored.
            for attempt in request.nodes.values_mut() {
                attempt.needs_verification = false;
                attempt.result = attempt
                    .result
                    .filter(|result| matches!(result, NodeResult::Succeeded { .. }));
            }
        }
        self.history.last_progress = self.now;
        self.history
            .requests
            .insert(object.name().to_owned(), request);
    }

    fn request_finished(&mut self, object: &Object) {
        let name = object.name();
        let is_success = object["status"]["phase"] == "Completed";
        let request = &self.history.requests[name];
        // If the last edit may not have taken effect yet, this may be the result of an earlier
        // spec.
        let is_current = request.edited_at < self.in_effect_until(request);
        if request.is_upgrade() {
            self.log(format!("  upgrade {name} is {}", object["status"]["phase"]));
            if is_success && is_current {
                self.check_completed_upgrade(name);
            }
        }
        let request = self.history.requests.get_mut(name).unwrap();
        request.has_finished = true;
        if is_current {
            request.end = Some(End {
                at: self.now,
                is_success,
            });
        }
    }

    pub(super) fn note_claim(&mut self, operation: &str, node: &str) {
        let now = self.now;
        let specs_since = self.in_effect_until(self.history.request(operation));
        let serving = self
            .fixed_workloads()
            .filter(|&app| {
                let pods = self.pods_of(app);
                !pods.iter().any(|pod| self.may_be_crash_looping(pod, node))
            })
            .map(|app| (app, self.serving_replicas(app)))
            .collect();
        let has_daemon = self
            .workload(Profile::Daemon)
            .map_or_default(|app| self.pods_of(app))
            .iter()
            .filter(|pod| !self.may_be_crash_looping(pod, node))
            .any(|pod| self.pods[pod.name()].node == node && self.is_serving(pod));
        let degraded = self.degraded_by_lost_node();
        let request = self.history.operations[operation].request.clone();
        let record = self.history.node(node);
        record.claimed_for = Some(request);
        record.claimed_at = now;
        record.uncordoned_by_hand_at = None;
        let attempt = self.history.attempt(operation, node);
        attempt.claimed_at = now;
        attempt.specs_since = specs_since;
        attempt.serving_before = serving;
        attempt.degraded = degraded;
        attempt.awaited.clear();
        attempt.had_daemon |= has_daemon;
    }

    /// Records the end of a verify container. For an upgrade, the caller passes only containers
    /// that run the node agent.
    pub(crate) fn note_verification(&mut self, operation: &str, node: &str, has_passed: bool) {
        let now = self.now;
        let machine = self.machines[node].clone();
        let attempt = self.history.attempt(operation, node);
        let earlier = attempt.verification.take();
        if has_passed {
            attempt.needs_verification = false;
            attempt.verification = Some(Verification {
                first_at: earlier.map_or(now, |earlier| earlier.first_at),
                boot_id: machine.boot_id(),
                version: machine.booted.version().to_owned(),
            });
            let record = self.history.node(node);
            record.image.was_verified |= machine
                .last_upgrade
                .is_none_or(|last| last.boot < machine.boot);
            record.verified_changes.extend(machine.configuration.booted);
            self.permit_uncordon(node);
        }
    }

    /// Records the result that a status shows for a node.
    pub(super) fn note_result(&mut self, operation: &str, node: &str) {
        let now = self.now;
        let record = &self.history.operations[operation];
        let entry = record.entry(node).clone();
        if record.writes_recovery || record.is_rollback {
            return;
        }
        let run = seconds(&record.object["metadata"]["creationTimestamp"]).unwrap();
        let work = &record.work[node];
        let request = self.history.request(operation);
        let is_after_command = work.command_started || self.is_watched(request, node);
        let never_ready = entry["reason"] == "NodeNotReady" && work.jobs == 0;
        let has_failed_before = request.failed_nodes().any(|failed| failed == node);
        let attempt = self.history.attempt(operation, node);
        if !has_failed(&entry) {
            if entry["phase"] == "Completed" && entry["reason"] != "Skipped" {
                attempt.result = Some(NodeResult::Succeeded { at: now });
            }
        } else if is_after_command {
            attempt.result = Some(NodeResult::FailedAfterCommand { run });
            attempt.needs_verification = true;
            attempt.verification = None;
            attempt.rollbacks = 0;
            let machine = &self.machines[node];
            if machine.boot > 1 && !machine.runs_passive && entry["state"] == "Unverified" {
                let image = machine.booted.image.clone();
                self.history.node(node).failed_images.insert(image);
            }
        } else if !never_ready && !has_failed_before {
            // The user has retried, and the node has failed again without another command. That is
            // a new failure, which gets its own rollback.
            if matches!(attempt.result, Some(NodeResult::FailedAfterCommand { .. })) {
                attempt.rollbacks = 0;
            }
            attempt.result = Some(NodeResult::FailedBeforeCommand { run });
        }
    }
}
