//! Runs the node agent's real rules for the rollback watchdog on each machine. This module only
//! observes for them, and performs their actions. The oracles in `guarantees` judge the outcome.

use std::ops::ControlFlow;

use api_types::names::{ANNOTATION_CLAIMED_BY, ANNOTATION_PENDING_VERIFICATION};
use node_agent::at_boot::watchdog::rules::{
    self, Action, FallbackOwner, Gateway, Loader, NodeState, Observation, POLL_SECONDS, Reason,
    Trial, restores_at_boot,
};

use crate::disturbance::Moment;
use crate::machines::is_ready;
use crate::scenario::Operation;
use crate::setting::Setting;
use crate::state::machine::{Marker, Power, Role, Subject, Watchdog};
use crate::world::World;

impl World {
    /// Returns `true` if the watchdog runs on the machine, and may still reboot it.
    pub(crate) fn is_watchdog_running(&self, name: &str) -> bool {
        let machine = &self.machines[name];
        machine.power == Power::On
            && machine.watchdog.as_ref().is_some_and(|watchdog| {
                machine.boot > watchdog.armed_in || watchdog.subject == Subject::Configuration
            })
    }

    /// Returns `true` if the machine has to fall back unless it is verified.
    pub(crate) fn awaits_verification(&self, name: &str) -> bool {
        self.is_watchdog_running(name)
            && !self.machines[name].runs_passive
            && !self.history.nodes[name].image.was_released
            && self.has_pending_verification(name)
    }

    pub(crate) fn has_pending_verification(&self, name: &str) -> bool {
        self.node(name)
            .is_some_and(|node| node.annotation(ANNOTATION_PENDING_VERIFICATION).is_some())
    }

    /// Returns `true` if the API server shows the Node as Ready in the machine's current boot.
    pub(crate) fn has_joined(&self, name: &str) -> bool {
        self.api_up_since.is_some()
            && self.node(name).is_some_and(|node| {
                is_ready(&node)
                    && node["status"]["nodeInfo"]["bootID"] == self.machines[name].boot_id()
            })
    }

    /// Returns `None` for a worker, which is not Ready without a network anyway.
    pub(crate) fn gateway(&self, name: &str) -> Option<Gateway> {
        (self.machines[name].role == Role::ControlPlane).then(|| {
            if self.suffers_from(name, Setting::ImageLosesGateway)
                || self.has_bad_change(name, Setting::ChangeLosesGateway)
            {
                Gateway::Lost
            } else {
                Gateway::Reachable
            }
        })
    }

    /// Does what the boot loader and the watchdog's hook do at the start of a boot.
    pub(crate) fn prepare_boot(&mut self, name: &str) {
        if self.is_change_cancelled(name) {
            self.restore_configuration(name, Marker::Restored);
        }
        let is_armed = self.is_change_unresolved(name);
        let machine = self.machine(name);
        let Some(watchdog) = &mut machine.watchdog else {
            return;
        };
        watchdog.process = None;
        watchdog.verdict = None;
        match (watchdog.subject, watchdog.fallback_owner.take()) {
            (Subject::Image, Some(FallbackOwner::Watchdog)) if !machine.stays_passive => {
                machine.select_passive();
            }
            (Subject::Configuration, _) if is_armed => {
                watchdog.boots.insert(machine.boot + 1);
                if !restores_at_boot(watchdog.boots.len()) {
                    return;
                }
                self.restore_configuration(name, Marker::FellBack);
            }
            _ => return,
        }
        self.history.node(name).fallbacks += 1;
        self.log(format!("{name} has restarted twice, and falls back"));
    }

    /// Tells a running watchdog that a rollback is about to set the boot variables.
    pub(crate) fn announce_rollback(&mut self, name: &str) {
        if let Some(watchdog) = &mut self.machine(name).watchdog {
            watchdog.fallback_owner = Some(FallbackOwner::Rollback);
        }
    }

    /// Starts the watchdog, and lets it poll when that is due.
    pub(crate) fn run_watchdog(&mut self, name: &str) {
        if !self.is_watchdog_running(name) {
            return;
        }
        let now = self.now;
        let loader = match self.scenario.operation {
            Operation::TrustedUpgrade => Loader::SystemdBoot,
            _ => Loader::Grub,
        };
        let is_on_trial = self.is_on_trial(name);
        let machine = self.machines.get_mut(name).unwrap();
        let watchdog = machine.watchdog.as_mut().unwrap();
        if watchdog.process.is_none() {
            watchdog.boots.insert(machine.boot);
            let subject = match watchdog.subject {
                Subject::Image => rules::Subject::Image {
                    loader,
                    boots: watchdog.boots.len(),
                    verification: watchdog.verification,
                },
                Subject::Configuration if machine.boot == watchdog.armed_in => {
                    rules::Subject::ConfigurationBeforeReboot
                }
                Subject::Configuration if is_on_trial => rules::Subject::CloudConfig {
                    is_second_boot: watchdog.is_second_boot,
                },
                Subject::Configuration => rules::Subject::Configuration,
            };
            let process = rules::Watchdog::new(subject, watchdog.timeouts, now - machine.booted_at);
            watchdog.process = Some((process, now));
        }
        let next_poll = watchdog.process.as_ref().unwrap().1;
        if self.is_due(next_poll) {
            self.poll_watchdog(name, self.observe(name));
            // Only schedules the next tick.
            self.is_due(now + POLL_SECONDS);
        }
    }

    /// Stops the watchdog as systemd does at an orderly shutdown.
    pub(crate) fn stop_watchdog(&mut self, name: &str) {
        if self.is_watchdog_running(name) {
            let observation = Observation {
                is_stopping: true,
                ..self.observe(name)
            };
            self.poll_watchdog(name, observation);
        }
    }

    fn is_change_cancelled(&self, name: &str) -> bool {
        let guard = self.machines[name].configuration.guard.as_ref();
        guard.is_some_and(|guard| guard.marker == Marker::Cancelled)
    }

    fn observe(&self, name: &str) -> Observation {
        let machine = &self.machines[name];
        let watchdog = machine.watchdog.as_ref().unwrap();
        let node = self.api_up_since.and_then(|_| self.node(name));
        let (is_pending, obsolete) = match watchdog.subject {
            Subject::Image => (
                self.has_pending_verification(name),
                machine.runs_passive.then_some(Reason::OtherSystem),
            ),
            Subject::Configuration => {
                let owner = &machine.configuration.guard.as_ref().unwrap().owner;
                let claim = node
                    .as_ref()
                    .and_then(|node| node.annotation(ANNOTATION_CLAIMED_BY));
                let is_withdrawn = !self.is_change_unresolved(name);
                (
                    claim == Some(owner),
                    is_withdrawn.then_some(Reason::Withdrawn),
                )
            }
        };
        Observation {
            node: match node {
                None => NodeState::NoResponse,
                Some(_) if !self.has_joined(name) => NodeState::NotJoined,
                Some(_) if is_pending => NodeState::Pending,
                Some(_) => NodeState::Released,
            },
            gateway: self.gateway(name),
            obsolete,
            fallback_owner: watchdog.fallback_owner,
            trial: match watchdog.verdict {
                Some(verdict) => verdict,
                None if self.have_late_stages_ended(name) => Trial::Ended,
                None => Trial::Running,
            },
            is_cancelled: self.is_change_cancelled(name),
            // Nobody upgrades a machine of the model by hand.
            is_upgrading: false,
            is_stopping: false,
        }
    }

    fn poll_watchdog(&mut self, name: &str, observation: Observation) {
        let now = self.now;
        let uptime = now - self.machines[name].booted_at;
        let Some((process, next_poll)) = &mut self.watchdog(name).process else {
            return;
        };
        *next_poll = now + POLL_SECONDS;
        for action in process.step(observation, uptime) {
            if self.perform(name, action).is_break() {
                return;
            }
        }
    }

    fn perform(&mut self, name: &str, action: Action) -> ControlFlow<()> {
        let boot = self.machines[name].boot;
        let watchdog = self.watchdog(name);
        match action {
            Action::Record(verification) => watchdog.verification = Some(verification),
            Action::Announce { .. } => {}
            Action::Judge => self.judge(name),
            Action::BootAgain => {
                watchdog.boots.remove(&boot);
                watchdog.is_second_boot = true;
                self.boot_again(name);
                return ControlFlow::Break(());
            }
            Action::SetPrecaution => {
                watchdog
                    .fallback_owner
                    .get_or_insert(FallbackOwner::Watchdog);
            }
            Action::ClearPrecaution => watchdog.fallback_owner = None,
            Action::ForgetBoot => {
                watchdog.boots.remove(&boot);
            }
            Action::FallBack(_) => {
                let subject = watchdog.subject;
                self.undo(name, subject);
                return ControlFlow::Break(());
            }
            Action::Restore => {
                self.history.last_progress = self.now;
                self.restore_configuration(name, Marker::Restored);
                return ControlFlow::Break(());
            }
            Action::Retire(reason) => {
                // Nothing would clear the precaution later.
                let has_precaution = watchdog.fallback_owner == Some(FallbackOwner::Watchdog);
                if reason == Reason::Verified {
                    self.check_kept_image(name);
                }
                let machine = self.machine(name);
                machine.watchdog = None;
                if has_precaution {
                    machine.select_passive();
                }
                return ControlFlow::Break(());
            }
            Action::Exit => return ControlFlow::Break(()),
        }
        ControlFlow::Continue(())
    }

    /// Only the second boot shows a step that fails.
    fn judge(&mut self, name: &str) {
        let has_failing_step = self.has_bad_change(name, Setting::StepFails);
        let watchdog = self.watchdog(name);
        let is_rejected = has_failing_step && watchdog.is_second_boot;
        watchdog.verdict = Some(if is_rejected {
            Trial::Failed
        } else {
            Trial::Passed
        });
        watchdog.has_passed_trial = watchdog.is_second_boot && !is_rejected;
        self.wake();
    }

    fn boot_again(&mut self, name: &str) {
        self.check_second_boot(name);
        self.history.last_progress = self.now;
        if name == self.scenario.target() {
            self.script.reach(Moment::SecondBoot, self.now);
        }
        self.kill_waiting_containers(name);
        self.reboot(name);
    }

    fn undo(&mut self, name: &str, subject: Subject) {
        self.log(format!("the watchdog of {name} falls back"));
        self.history.node(name).fallbacks += 1;
        self.history.last_progress = self.now;
        match subject {
            Subject::Configuration => {
                self.check_reboot_by_watchdog(name);
                self.restore_configuration(name, Marker::FellBack);
                self.reboot(name);
            }
            Subject::Image => {
                if self.has_joined(name) && self.gateway(name) != Some(Gateway::Lost) {
                    self.check_fallback(name);
                }
                self.fall_back(name);
            }
        }
    }

    /// Unlike [`World::machine`], this requests no tick, because a poll changes nothing else.
    fn watchdog(&mut self, name: &str) -> &mut Watchdog {
        let machine = self.machines.get_mut(name).unwrap();
        machine.watchdog.as_mut().unwrap()
    }
}
