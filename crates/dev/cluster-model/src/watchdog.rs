//! The rollback watchdog on each machine, with the rules of `docs/decisions/watchdog.md`. The tests
//! of the node agent run the real script.

use api_types::names::ANNOTATION_PENDING_VERIFICATION;

use crate::machines::is_ready;
use crate::state::machine::{Power, Sighting, Watch};
use crate::time::Seconds;
use crate::world::World;

/// Maximum time for which a state has to last before the watchdog acts on it.
const MAX_SETTLE: Seconds = 300;

impl World {
    /// Returns `true` if the watchdog runs on the machine, and may still reboot it.
    pub(crate) fn is_watchdog_running(&self, name: &str) -> bool {
        let machine = &self.machines[name];
        machine.power == Power::On
            && machine
                .watchdog
                .as_ref()
                .is_some_and(|watchdog| machine.boot > watchdog.armed_in)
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
        let boot = machine.boot;
        if !machine.stays_passive
            && machine
                .watchdog
                .take_if(|watchdog| boot >= watchdog.armed_in + 2)
                .is_some()
        {
            machine.select_passive();
            self.history.node(name).fallbacks += 1;
            self.log(format!("{name} has restarted twice, and falls back"));
        }
    }

    fn sighting(&self, name: &str) -> Sighting {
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
        let is_pending = self.has_pending_verification(name);
        let machine = self.machines.get_mut(name).unwrap();
        if machine.runs_passive {
            machine.watchdog = None;
            return;
        }
        let (boot, booted_at) = (machine.boot, machine.booted_at);
        let watchdog = machine.watchdog.as_mut().unwrap();
        let (join, verify) = (watchdog.join_seconds, watchdog.verify_seconds);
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
        let due = match sighting {
            Sighting::Absent => settled.max(booted_at + join),
            Sighting::Unknown => (watch.last_joined + settle).max(booted_at + 2 * join),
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
            if sighting == Sighting::Joined {
                self.check_fallback(name);
            }
            self.history.node(name).fallbacks += 1;
            self.history.last_progress = now;
            self.fall_back(name);
        }
    }
}
