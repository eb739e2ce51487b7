//! G6: every operation and every deletion ends, waits are explained, and results are true.

use crate::scenario::{FALLBACK_AFTER, MAIN, REBOOT_TIMEOUT};
use crate::state::faults::Fault;
use crate::state::history::{Cordon, entries, has_failed, is_terminal};
use crate::state::machine::Power;
use crate::state::pod::Purpose;
use crate::store::{Kind, Object, text};
use crate::time::Seconds;
use crate::world::World;

/// Longer than every timeout that applies in a scenario.
const MAX_STALL: Seconds = 930;
/// Ends a scenario whose nodes keep changing steps without finishing.
const MAX_DURATION: Seconds = 4000;
/// Time for which a step may show no message.
const MAX_SILENCE: Seconds = 120;
/// Longer than any wait of an undisturbed operation, and shorter than its timeouts for workloads.
const MAX_IDLE: Seconds = 120;
/// Time that the controller gets to remove leftover claims and cordons.
const CLEANUP: Seconds = 100;
/// Time after which the controller has noticed that a failed node has fallen back.
const SWEEP_INTERVAL: Seconds = 20;
/// More requests than this in one simulated second are a busy loop.
const MAX_REQUESTS: u32 = 2000;

fn is_settled(operation: &Object) -> bool {
    let status = &operation["status"];
    is_terminal(status)
        && !operation.is_terminating()
        && operation.finalizers().is_empty()
        && status["observedGeneration"] == operation["metadata"]["generation"]
}

impl World {
    /// Counts a request. Returns `false` if the controller is in a busy loop.
    pub(crate) fn count_request(&mut self) -> bool {
        let (second, count) = &mut self.history.calls;
        *count = if *second == self.now { *count + 1 } else { 1 };
        *second = self.now;
        let is_within_limit = *count < MAX_REQUESTS;
        if !is_within_limit {
            self.violate(
                "G6 busy-loop",
                "the controller sends requests without a pause",
            );
        }
        is_within_limit
    }

    /// Returns `true` if the scenario has ended. In that case, also runs the final checks.
    pub(crate) fn is_over(&mut self) -> bool {
        // Without a majority of the control plane, there is no API server. No controller can finish
        // or clean up, so skip the final checks.
        if !self.control_plane_majority(|machine| machine.power != Power::Dead) {
            return true;
        }
        // These checks are too slow to run in every second.
        if !self.now.is_multiple_of(5) || self.api_up_since.is_none() {
            return false;
        }
        self.check_waits_are_explained();
        let unsettled = Kind::OPERATIONS
            .into_iter()
            .rev()
            .flat_map(|kind| self.store.list(kind))
            .find(|operation| !is_settled(operation));
        let last_change = self.history.last_progress.max(self.script.last_disturbance);
        let is_in_time = self.now <= MAX_DURATION + self.script.time_off + self.history.time_waited;
        if let Some(operation) = unsettled {
            self.history.last_busy = self.now;
            // An outage does not count toward a deadline.
            let since = last_change.max(self.api_up_since.unwrap_or_default());
            let is_late = self.now > since + MAX_STALL + self.wait_for_restore() || !is_in_time;
            let is_stuck = is_late && !self.is_within_wait(MAX_STALL);
            if is_stuck {
                self.check_stuck(&operation);
            }
            return is_stuck;
        }
        let may_reboot = self.pods.values().any(|pod| {
            let is_alive = |node| self.machines[node].power != Power::Dead;
            pod.purpose == Purpose::Reboot && !pod.has_finished() && is_alive(&pod.node)
        });
        let may_fall_back = self.machines.iter().any(|(name, machine)| {
            // A fallback that has just ended may have taken the API server down.
            self.is_watchdog_running(name)
                || matches!(machine.power, Power::Rebooting { .. })
                || self.now < machine.booted_at + SWEEP_INTERVAL
                // The sweep notices a fallback only after the node's claim has ended.
                || (machine.runs_passive && self.has_pending_verification(name))
        });
        let operation = self.scenario.operation;
        let has_watchdog = operation.arms_watchdog() || operation.is_guarded();
        if may_fall_back && has_watchdog && is_in_time {
            self.history.last_busy = self.now;
        }
        let nodes = self.store.list(Kind::Node);
        let has_leftovers = nodes.iter().any(|node| self.has_leftovers(node));
        let quiet = if has_leftovers { CLEANUP } else { 10 };
        let is_quiet = self.now >= last_change.max(self.history.last_busy) + quiet;
        if may_reboot && is_in_time || !is_quiet || !self.script.is_idle() {
            return false;
        }
        self.check_leftovers();
        self.check_pending_images();
        self.check_next_boots_are_guarded();
        self.check_late_fallbacks_are_shown();
        self.check_returns_are_shown();
        self.check_bad_changes_are_undone();
        self.check_configs_have_converged();
        self.check_waits_were_needed();
        self.check_new_node_was_reached();
        true
    }

    /// Returns how much longer than [`MAX_STALL`] a step with a guarded change may last. It waits
    /// for two boots, and that wait follows its own timeout if a quota rejects the Pod that would
    /// undo the change. docs/guarantees.md states this time.
    fn wait_for_restore(&self) -> Seconds {
        if !self.scenario.operation.is_guarded() {
            0
        } else if self.has_fault(Fault::QuotaExceeded) {
            REBOOT_TIMEOUT + 4 * FALLBACK_AFTER
        } else {
            2 * FALLBACK_AFTER
        }
    }

    fn check_stuck(&mut self, operation: &Object) {
        let name = operation.name();
        let message = text(&operation["status"]["message"]);
        if operation.is_terminating() {
            return self.violate("G6 deletion-stuck", format!("{name} still exists"));
        }
        let operations = self.store.list(Kind::NodeOp);
        // Report a node that has a slot, if there is one, because the others only queue behind it.
        let culprit = operations
            .iter()
            .flat_map(entries)
            .filter_map(|(node, entry)| Some((node, entry["step"].as_str()?)))
            .min_by_key(|(_, step)| matches!(*step, "Preflight" | "Waiting"));
        // While a quota or a policy denies its Pods, an operation with a message may keep waiting.
        let is_denied =
            self.has_fault(Fault::QuotaExceeded) || self.has_fault(Fault::HostPidDenied);
        let selects_nothing = self
            .history
            .operations
            .values()
            .any(|record| record.exists && record.selected.is_empty());
        match culprit {
            None if selects_nothing => {}
            None | Some((_, "Waiting")) if is_denied && !message.is_empty() => {}
            Some((node, step)) => {
                let explanation = format!("{node} makes no progress; {name} says: {message}");
                self.violate(format!("G6 stuck-in-{step}"), explanation);
            }
            None => self.violate(
                "G6 stuck",
                format!("{name} does not end; it says: {message}"),
            ),
        }
    }

    fn check_waits_are_explained(&mut self) {
        let leads_since = self.operator_works_since();
        let silent = self
            .history
            .operations
            .values()
            .filter(|record| record.exists && !record.object.is_terminating())
            .find_map(|record| {
                record.work.iter().find_map(|(node, work)| {
                    let since = work.silent_since?.max(leads_since?);
                    // The message of the operation explains why nodes are queued.
                    let step = record.entry(node)["step"]
                        .as_str()
                        .filter(|step| *step != "Waiting")?;
                    (self.now > since + MAX_SILENCE).then(|| (node.clone(), step.to_owned()))
                })
            });
        if let Some((node, step)) = silent {
            let explanation = format!("the status does not say what {node} waits for");
            self.violate(format!("G6 silent-wait-in-{step}"), explanation);
        }
    }

    /// Checks that an undisturbed operation does not wait out a timeout.
    fn check_waits_were_needed(&mut self) {
        let is_undisturbed = self.scenario.events.is_empty() && !self.script.may_fail_a_node;
        let idle = self
            .story
            .windows(2)
            .map(|lines| (lines[0].0, lines[1].0))
            .find(|(from, to)| to - from > MAX_IDLE);
        if is_undisturbed && let Some((from, to)) = idle {
            let explanation = format!("nothing has happened from {from} s to {to} s");
            self.violate("G6 needless-wait", explanation);
        }
    }

    /// Checks that no command starts if its reboot Pod is bound to be rejected.
    pub(super) fn check_reboot_is_admitted(&mut self, operation: &str, node: &str) {
        let record = &self.history.operations[operation];
        let denied_since = self.faults.started_at(Fault::HostPidDenied);
        if record.spec.reboot_on_success && self.is_noticed(denied_since) {
            let explanation = format!("the command starts on {node}, which cannot be rebooted");
            self.violate("G6 command-before-rejected-reboot", explanation);
        }
    }

    /// Returns `true` if a PDB covers a Pod on this node and also a pending Pod whose only node an
    /// administrator has cordoned.
    fn is_blocked_by_foreign_cordon(&self, node: &str) -> bool {
        let is_locked_out = |pod: &Object| {
            let state = &self.pods[pod.name()];
            let cordon = state.pin.and_then(|pin| self.history.nodes[pin].cordon);
            state.node.is_empty() && cordon == Some(Cordon::Administrator)
        };
        let is_here = |pod: &Object| self.pods[pod.name()].node == node;
        self.apps
            .pdbs
            .iter()
            .map(|pdb| self.pdb_status(pdb))
            .any(|pdb| pdb.pods().any(is_here) && pdb.pods().any(is_locked_out))
    }

    /// Compares a node's result with what happened to the machine.
    pub(super) fn check_result(&mut self, operation: &str, node: &str) {
        let record = &self.history.operations[operation];
        let entry = record.entry(node);
        let work = &record.work[node];
        let reason = text(&entry["reason"]).to_owned();
        if has_failed(entry) {
            let is_excused = self.script.may_fail_a_node
                || reason == "DrainTimedOut" && self.is_blocked_by_foreign_cordon(node);
            if record.request == MAIN && !is_excused {
                let explanation = format!("nothing was wrong with {node} for long enough");
                self.violate(format!("G6 needless-{reason}"), explanation);
            }
            if matches!(&*reason, "WorkloadsNotReady" | "DaemonSetNotReady") {
                self.check_damage_is_new(node);
            }
        } else if record.is_rollback {
            if entry["phase"] == "Completed" && reason != "Skipped" {
                self.check_rollback_success(operation, node);
            }
        } else if reason == "Skipped" {
            self.check_skip(operation, node);
            self.check_earlier_change_is_verified(operation, node);
        } else if entry["phase"] == "Completed" {
            let has_rebooted = self.machines[node].boot > work.boot;
            let is_done = work.command_succeeded && (has_rebooted || !record.reboots());
            // An upgrade may verify a node that an earlier NodeOp has written.
            let only_verifies = record.is_upgrade() && record.reboots() && work.jobs == 0;
            let reboots = record.reboots();
            if work.jobs == 0 && self.has_earlier_change(operation, node) {
                self.check_earlier_change_is_verified(operation, node);
            } else if !is_done && !only_verifies {
                let explanation = format!("the work on {node} was not done");
                self.violate("G6 false-success", explanation);
            }
            if reboots {
                self.check_success(operation, node);
                self.check_change_is_kept(operation, node);
                self.check_no_crash_loop(operation, node);
            }
        }
    }
}
