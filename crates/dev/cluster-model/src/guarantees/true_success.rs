//! G10: a reported success is true, and a failure counts until the user accepts it.

use api_types::names::ANNOTATION_REPLACED;

use super::requests::matches_selector;
use crate::profile::Profile;
use crate::setting::Setting;
use crate::state::history::Action;
use crate::state::machine::{Power, version};
use crate::state::request::{NodeResult, Request};
use crate::store::{Object, text};
use crate::time::Seconds;
use crate::world::World;

/// How long after its success a rebooted node is still watched for a failure.
const RECHECK_PERIOD: Seconds = 3600;

/// Returns the version that a Node shows for its current boot.
fn shown_version(node: &Object) -> &str {
    node.label("version").unwrap()
}

impl World {
    /// Checks the moment at which a node of an operation that reboots succeeds.
    pub(super) fn check_success(&mut self, operation: &str, node: &str) {
        let request = self.history.request(operation).clone();
        let attempt = self.history.attempt(operation, node).clone();
        let Some(verification) = &attempt.verification else {
            let explanation = format!("{node} succeeds, and has passed no verification");
            return self.violate("G10 success-unverified", explanation);
        };
        let shown = self.node(node);
        let is_other_boot =
            shown.is_some_and(|node| node["status"]["nodeInfo"]["bootID"] != verification.boot_id);
        if is_other_boot && self.is_noticed(self.history.nodes[node].boot_shown_at) {
            let running = self.machines[node].booted.version();
            let explanation = format!("{node} has rebooted since, and runs {running}");
            self.violate("G10 verified-in-earlier-boot", explanation);
        }
        let is_requested = request
            .specs_since(attempt.specs_since)
            .any(|spec| version(text(&spec["image"])) == verification.version);
        if request.is_upgrade() && !is_requested {
            let explanation = format!("{node} succeeds with {}", verification.version);
            self.violate("G10 success-with-other-image", explanation);
        }
        let soak = request.shortest("/minReadySeconds", 0, attempt.specs_since);
        if self.now < verification.first_at + soak {
            let explanation = format!("{node} has not been Ready for {soak} s");
            self.violate("G10 success-before-soak", explanation);
        }
        let has_daemon = attempt.had_daemon && self.workload(Profile::Daemon).is_some();
        // The API still shows the Pods of a machine that has just died as Ready. G10 makes an
        // exception for this.
        let is_on = self.machines[node].power == Power::On;
        if has_daemon && is_on && self.suffers_from(node, Setting::ImageBreaksDaemon) {
            let explanation =
                format!("{node} succeeds, and its DaemonSet crashes on the new image");
            self.violate("G10 success-with-broken-daemon", explanation);
        }
        self.check_workloads_are_back(operation, node);
    }

    /// Checks the moment at which the operator deletes a NodeOp, and with it the logs of its nodes.
    pub(super) fn check_logs_are_kept(&mut self, node_op: &Object) {
        if node_op.owner().is_null() {
            return;
        }
        let request = self.history.request(node_op.uid());
        let failed = request.failed_nodes().find(|node| {
            matches!(
                request.nodes[*node].result,
                Some(NodeResult::FailedAfterCommand { .. })
            )
        });
        if request.deleted_at.is_none()
            && let Some(node) = failed
        {
            let explanation = format!("nobody has accepted that {node} failed");
            self.violate("G10 logs-of-failure-deleted", explanation);
        }
    }

    /// Checks that a skip does not pass for the verification of a node that has failed.
    pub(super) fn check_skip(&mut self, operation: &str, node: &str) {
        let request = self.history.request(operation);
        let has_image = request.spec()["image"] == self.machines[node].booted.image;
        if has_image && self.history.attempt(operation, node).needs_verification {
            let explanation =
                format!("{node} failed after its command, and was not verified since");
            self.violate("G10 failed-node-skipped", explanation);
        }
    }

    /// Returns `true` if a node has rebooted and succeeded, and the operation still has to react if
    /// the node goes down or falls back.
    pub(super) fn is_watched(&self, request: &Request, node: &str) -> bool {
        request.nodes.get(node).is_some_and(|attempt| {
            matches!(attempt.result, Some(NodeResult::Succeeded { at })
                if request.renewed_at <= at && self.now < at + RECHECK_PERIOD)
                && attempt.rebooted_at.is_some()
                && !request.has_finished
                && request.renewed_at <= attempt.claimed_at
                && self.node(node).is_some()
                && self.history.nodes[node].claimed_for.as_deref() == Some(request.object().name())
        })
    }

    /// Returns a watched node that is known to be down or to have fallen back, with its state.
    fn lost_success(&self, operation: &str, except: &str) -> Option<(String, &'static str)> {
        let request = self.history.request(operation);
        request
            .nodes
            .iter()
            .filter(|(name, _)| *name != except && self.is_watched(request, name))
            .find_map(|(name, attempt)| {
                let record = &self.history.nodes[name];
                let node = self.node(name)?;
                let has_fallen_back = request.is_upgrade()
                    && self.is_noticed(record.boot_shown_at)
                    && request
                        .specs_since(attempt.specs_since)
                        .all(|spec| shown_version(&node) != version(text(&spec["image"])));
                if self.is_noticed(record.not_ready_since) {
                    Some((name.clone(), "down"))
                } else {
                    has_fallen_back.then(|| (name.clone(), "fallen-back"))
                }
            })
    }

    /// Checks that the rollout stops when a node that has succeeded goes down or falls back.
    pub(super) fn check_finished_nodes(&mut self, action: Action, operation: &str, node: &str) {
        if self.history.operations[operation].reboots()
            && let Some((lost, state)) = self.lost_success(operation, node)
            && (action == Action::Claim || state == "down")
        {
            let class = format!("G10 {action}-with-finished-node-{state}");
            self.violate(
                class,
                format!("{node} is disrupted while {lost} is {state}"),
            );
        }
    }

    /// Checks the moment at which a NodeOp becomes Completed.
    pub(super) fn check_completed(&mut self, operation: &str) {
        let record = &self.history.operations[operation];
        // The end of a NodeOp that is being replaced is not the end of its upgrade.
        if record.reboots()
            && record.object.annotation(ANNOTATION_REPLACED).is_none()
            && let Some((lost, state)) = self.lost_success(operation, "")
        {
            let class = format!("G10 completed-with-node-{state}");
            self.violate(class, format!("{lost} is {state}"));
        }
    }

    /// Returns a node that the upgrade selects, and that it has not brought to its image.
    fn node_left_behind(&self, request: &Request) -> Option<String> {
        let wanted = version(text(&request.spec()["image"]));
        // A protected node is left out, and a protected control-plane node stops an upgrade.
        if self.history.nodes.values().any(|node| node.was_protected) {
            return None;
        }
        let is_behind = |name: &&String| {
            !request.has_succeeded_on(name)
                && self.node(name).is_some_and(|node| {
                    matches_selector(request.spec(), &node) && shown_version(&node) < wanted
                })
        };
        request.selected.iter().find(is_behind).cloned()
    }

    /// Checks the moment at which an upgrade becomes Completed.
    pub(super) fn check_completed_upgrade(&mut self, name: &str) {
        let request = self.history.requests[name].clone();
        if let Some(node) = request
            .failed_nodes()
            .find(|node| self.node(node).is_some())
        {
            let explanation = format!("nobody has accepted that {node} failed");
            self.violate("G10 completed-despite-failure", explanation);
        }
        // Once the upgrade has finished for the first time, the administrator may have rolled a
        // node back.
        if request.has_finished {
            return;
        }
        if let Some(node) = self.node_left_behind(&request) {
            let explanation = format!("{node} runs {}", self.machines[&node].booted.version());
            self.violate("G10 completed-without-node", explanation);
        }
        let image = text(&request.spec()["image"]);
        let lacks_recovery = request.nodes.keys().find(|node| {
            let machine = &self.machines[*node];
            request.has_succeeded_on(node)
                && machine.power == Power::On
                && machine.booted.image == image
                && machine.recovery.image != image
                && self.node(node).is_some()
        });
        if request.spec()["upgradeRecovery"] == true
            && let Some(node) = lacks_recovery
        {
            let explanation = format!("the recovery system of {node} is not upgraded");
            self.violate("G10 completed-without-recovery", explanation);
        }
    }

    /// Checks that a recovery system gets an image only when all nodes have succeeded with it.
    pub(crate) fn check_recovery_write(&mut self, operation: &str, node: &str, image: &str) {
        let request = self.history.request(operation);
        let unverified = request
            .nodes
            .iter()
            .find(|(name, attempt)| attempt.needs_verification && self.node(name).is_some())
            .map(|(name, _)| name.clone());
        let is_current = request.spec()["image"] == image && !request.has_finished;
        let left_behind = if is_current {
            self.node_left_behind(request)
        } else {
            None
        };
        let is_requested = request
            .specs_since(0)
            .any(|spec| spec["upgradeRecovery"] == true);
        if !is_requested {
            self.violate(
                "G11 unrequested-recovery",
                format!("it is written on {node}"),
            );
        } else if let Some(other) = unverified.or(left_behind) {
            let explanation = format!("it is written on {node}, and {other} has not succeeded");
            self.violate("G10 recovery-too-early", explanation);
        }
    }
}
