//! The rollback watchdog on each machine, with the rules of `docs/decisions/watchdog.md`. The tests
//! of the node agent run the real script.

use api_types::names::{ANNOTATION_CLAIMED_BY, ANNOTATION_PENDING_VERIFICATION};

use crate::machines::is_ready;
use crate::state::machine::{Power, Sighting, Subject, Watch};
use crate::time::Seconds;
use crate::world::World;

/// Maximum time for which a state has to last before the watchdog acts on it.
const MAX_SETTLE: Seconds = 300;

impl World {
    /// Returns `true` if the watchdog runs on the machine, and may still reboot it.
    pub(crate) fn is_watchdog_running(&self, name: &str) -> bool {
        let machine = &self.machines[name];
        machine.power == Power::On
            && machine.watchdog.as_ref().is_some_and(|watchdog| {
                machine.boot > watchdog.armed_in || watchdog.subject == Subject::Configuration
            })
    }

    /// Returns `true` if the machine has joined its cluster, and falls back unless it is verified.
    pub(crate) fn awaits_verification(&self, name: &str) -> bool {
        let watchdog = self.machines[name].watchdog.as_ref();
        self.is_watchdog_running(name)
            && watchdog
                .and_then(|watchdog| watchdog.watch.as_ref())
                .is_some_and(|watch| !watch.is_verified)
            && self.has_pending_verification(name)
    }

    pub(crate) fn has_pending_verification(&self, name: &str) -> bool {
        self.node(name)
            .is_some_and(|node| node.annotation(ANNOTATION_PENDING_VERIFICATION).is_some())
    }

    /// Applies the precaution that the watchdog takes in the second boot of an image: if that boot
    /// ends too, the next one is of the previous image. The node agent takes it for no rollback.
    pub(crate) fn fall_back_after_second_boot(&mut self, name: &str) {
        let machine = self.machine(name);
        let Some(watchdog) = &machine.watchdog else {
            return;
        };
        match watchdog.subject {
            _ if machine.boot < watchdog.armed_in + 2 => return,
            Subject::Image if machine.stays_passive => return,
            Subject::Image => {
                machine.watchdog = None;
                machine.select_passive();
            }
            Subject::Configuration => self.restore_configuration(name),
        }
        self.history.node(name).fallbacks += 1;
        self.log(format!("{name} has restarted twice, and falls back"));
    }

    /// An orderly reboot does not count against an image that is verified in this boot.
    pub(crate) fn forget_orderly_boot(&mut self, name: &str) {
        let machine = self.machine(name);
        if let Some(watchdog) = &mut machine.watchdog
            && let Some(watch) = &watchdog.watch
            && watch.boot == machine.boot
            && watch.is_verified
        {
            watchdog.armed_in += 1;
        }
    }

    /// Returns `true` if the Node shows that the watchdog's operation has not finished with it.
    fn is_pending(&self, name: &str, subject: Subject) -> bool {
        match (subject, &self.machines[name].configuration.guard) {
            (Subject::Configuration, Some(guard)) => self
                .node(name)
                .is_some_and(|node| node.annotation(ANNOTATION_CLAIMED_BY) == Some(&guard.owner)),
            _ => self.has_pending_verification(name),
        }
    }

    pub(crate) fn sighting(&self, name: &str) -> Sighting {
        if self.api_up_since.is_none() {
            return Sighting::Unknown;
        }
        match self.node(name) {
            None => Sighting::Unknown,
            Some(node)
                if is_ready(&node)
                    && node["status"]["nodeInfo"]["bootID"] == self.machines[name].boot_id() =>
            {
                Sighting::Joined
            }
            Some(_) => Sighting::Absent,
        }
    }

    pub(crate) fn run_watchdog(&mut self, name: &str) {
        if !self.is_watchdog_running(name) {
            return;
        }
        let now = self.now;
        let sighting = self.sighting(name);
        let subject = self.machines[name].watchdog.as_ref().unwrap().subject;
        let is_pending = self.is_pending(name, subject);
        let machine = self.machines.get_mut(name).unwrap();
        let is_done = match subject {
            Subject::Image => machine.runs_passive,
            Subject::Configuration => sighting == Sighting::Joined && !is_pending,
        };
        if is_done {
            machine.watchdog = None;
            return;
        }
        let (boot, booted_at) = (machine.boot, machine.booted_at);
        let watchdog = machine.watchdog.as_mut().unwrap();
        let (join, verify) = (watchdog.join_seconds, watchdog.verify_seconds);
        let is_boot_of_command = boot == watchdog.armed_in;
        watchdog.watch.take_if(|watch| watch.boot != boot);
        let watch = watchdog.watch.get_or_insert(Watch {
            boot,
            sighting,
            since: now,
            last_joined: now,
            first_joined: None,
            is_verified: false,
        });
        if watch.sighting == Sighting::Joined {
            watch.last_joined = now;
        }
        if watch.sighting != sighting {
            (watch.sighting, watch.since) = (sighting, now);
        }
        let settle = (join / 6).min(MAX_SETTLE);
        let settled = watch.since + settle;
        let start = if is_boot_of_command {
            watch.last_joined
        } else {
            booted_at
        };
        let due = match sighting {
            Sighting::Absent => settled.max(start + join),
            Sighting::Unknown => (watch.last_joined + settle).max(start + 2 * join),
            Sighting::Joined if is_boot_of_command => return,
            Sighting::Joined => {
                watch.is_verified |= !is_pending;
                let limit = *watch.first_joined.get_or_insert(now) + verify;
                if watch.is_verified {
                    if self.is_due(settled) {
                        self.machine(name).watchdog = None;
                    }
                    return;
                }
                settled.clamp(limit, limit + verify)
            }
        };
        if self.is_due(due) {
            self.log(format!("the watchdog of {name} falls back"));
            self.history.node(name).fallbacks += 1;
            self.history.last_progress = now;
            if subject == Subject::Configuration {
                self.restore_configuration(name);
                return self.reboot(name);
            }
            if sighting == Sighting::Joined {
                self.check_fallback(name);
            }
            self.fall_back(name);
        }
    }
}
