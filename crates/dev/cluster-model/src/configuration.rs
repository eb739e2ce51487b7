//! What a NodeOp's `fallbackAfterSeconds` does on a machine: the init containers, and the restore.
//! The module `watchdog` decides when.

use api_types::names::WATCHDOG_CONTAINER;
use node_agent::at_boot::watchdog::rules::{Gateway, Timeouts};
use serde_json::Value;

use crate::commands::flag;
use crate::node_config;
use crate::scenario::MAIN;
use crate::setting::Setting;
use crate::state::machine::{Guard, Marker, Power, Subject, Watchdog};
use crate::state::pod::Exit;
use crate::store::{Object, items, text};
use crate::time::Seconds;
use crate::world::World;

/// Time from a boot until its late stages have ended. A verify Pod has started by then.
const LATE_STAGES: Seconds = 15;

/// The network namespace of a Pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Network {
    Host,
    Pod,
}

impl Network {
    pub(crate) fn from_pod(pod: &Object) -> Self {
        if pod["spec"]["hostNetwork"] == true {
            Self::Host
        } else {
            Self::Pod
        }
    }
}

fn container(pod: &Object) -> Option<&Value> {
    items(&pod["spec"]["initContainers"])
        .iter()
        .find(|container| container["name"] == WATCHDOG_CONTAINER)
}

impl World {
    /// Returns `true` if the machine's configuration has a change that has this defect.
    pub(crate) fn has_bad_change(&self, name: &str, defect: Setting) -> bool {
        if !self.scenario.operation.is_guarded() {
            return false;
        }
        let configuration = &self.machines[name].configuration;
        let changes = if defect.acts_before_reboot() {
            &configuration.on_disk
        } else {
            &configuration.booted
        };
        let is_late = defect == Setting::LateStepStopsKubelet;
        changes
            .iter()
            .filter(|change| !is_late || configuration.has_run_late.contains(*change))
            .any(|change| self.defect_of(change) == Some(defect))
    }

    /// Returns the defect of the change that this NodeOp makes.
    pub(crate) fn defect_of(&self, operation: &str) -> Option<Setting> {
        let record = &self.history.operations[operation];
        let setting = self.scenario.setting;
        match record.cloud_config() {
            Some(content) => node_config::defect(content),
            None => (record.request == MAIN && setting.is_bad_change()).then_some(setting),
        }
    }

    /// Returns `true` if the guarded command has changed a cloud config. A change that acts at once
    /// is to another file.
    pub(crate) fn has_changed_cloud_config(&self, name: &str) -> bool {
        let configuration = &self.machines[name].configuration;
        let saved = configuration.guard.as_ref().map(|guard| &guard.saved);
        saved.is_some_and(|saved| *saved != configuration.on_disk)
            && !self.scenario.setting.acts_before_reboot()
    }

    /// Returns `true` if a changed cloud config has yet to pass its two boots.
    pub(crate) fn is_on_trial(&self, name: &str) -> bool {
        let watchdog = self.machines[name].watchdog.as_ref();
        watchdog.is_some_and(|watchdog| !watchdog.has_passed_trial)
            && self.has_changed_cloud_config(name)
    }

    pub(crate) fn have_late_stages_ended(&self, name: &str) -> bool {
        let machine = &self.machines[name];
        machine.power == Power::On && self.now >= machine.booted_at + LATE_STAGES
    }

    pub(crate) fn has_kubelet(&self, name: &str) -> bool {
        !self.has_bad_change(name, Setting::ChangeStopsKubelet)
            && !self.has_bad_change(name, Setting::CommandStopsKubelet)
            && !self.has_bad_change(name, Setting::LateStepStopsKubelet)
    }

    /// Returns `true` if no Pod with this network starts on the machine.
    pub(crate) fn starts_no_pod(&self, name: &str, network: Network) -> bool {
        self.suffers_from(name, Setting::ImageStartsNoPod)
            || self.has_bad_change(name, Setting::ChangeStartsNoPod)
            || network == Network::Pod && self.has_bad_change(name, Setting::CommandStopsPodNetwork)
    }

    /// Returns the marker on the machine, if it belongs to the NodeOp that this container names.
    fn own_marker(&self, name: &str, container: &Value) -> Option<Marker> {
        let guard = self.machines[name].configuration.guard.as_ref()?;
        (flag(container, "--owner") == Some(&guard.owner)).then_some(guard.marker)
    }

    /// Returns `true` while `node-agent configuration` waits in this container.
    fn is_waiting(&self, name: &str, container: &Value) -> bool {
        match (
            text(&container["args"][1]),
            self.own_marker(name, container),
        ) {
            ("check", None) => self.is_change_unresolved(name),
            ("arm", None) => self.machines[name].watchdog.is_some(),
            ("confirm", Some(Marker::Armed)) => {
                self.gateway(name) == Some(Gateway::Lost) || self.is_on_trial(name)
            }
            (_, marker) => marker == Some(Marker::Cancelled),
        }
    }

    pub(crate) fn is_change_unresolved(&self, name: &str) -> bool {
        let guard = self.machines[name].configuration.guard.as_ref();
        guard.is_some_and(|guard| matches!(guard.marker, Marker::Armed | Marker::Cancelled))
    }

    /// Returns `true` while the init container of the watchdog waits in this Pod.
    pub(crate) fn is_watchdog_container_waiting(&self, pod: &Object, name: &str) -> bool {
        container(pod).is_some_and(|container| self.is_waiting(name, container))
    }

    /// Runs the init container of the watchdog. Returns its exit if it fails.
    pub(crate) fn run_watchdog_container(&mut self, pod: &Object, name: &str) -> Option<Exit> {
        let container = container(pod)?;
        let exit = self.run_step(name, container)?;
        if exit.code == 0 && container["args"][1] == "confirm" {
            self.pods.get_mut(pod.name())?.has_confirmed = true;
        }
        (exit.code != 0).then_some(Exit {
            init_container: Some(WATCHDOG_CONTAINER),
            ..exit
        })
    }

    /// Returns the exit of a Pod that only confirms or cancels a change, once it has finished.
    pub(crate) fn run_resolving_container(&mut self, pod: &Object) -> Option<Exit> {
        let name = text(&pod["spec"]["nodeName"]);
        let container = &pod["spec"]["containers"][0];
        if self.is_waiting(name, container) {
            return None;
        }
        self.run_step(name, container)
    }

    /// Simulates `node-agent configuration`. Returns `None` if it has to wait now.
    fn run_step(&mut self, name: &str, container: &Value) -> Option<Exit> {
        let (marker, now) = (self.own_marker(name, container), self.now);
        let machine = self.machine(name);
        let configuration = &mut machine.configuration;
        match (text(&container["args"][1]), marker) {
            ("check", _) | ("cancel", None) => {}
            ("cancel", Some(Marker::Restored)) => return Some(Exit::new(0, "It has restored.")),
            (_, Some(Marker::FellBack)) => return Some(Exit::new(1, "FellBack; It has restored.")),
            (_, Some(Marker::Restored)) => return Some(Exit::new(1, "It has restored.")),
            ("arm", _) => {
                let earlier = configuration.guard.take().filter(|_| marker.is_some());
                configuration.guard = Some(Guard {
                    owner: flag(container, "--owner")?.to_owned(),
                    marker: Marker::Armed,
                    saved: earlier
                        .map_or_else(|| configuration.on_disk.clone(), |guard| guard.saved),
                    ended_at: None,
                });
                let seconds = flag(container, "--seconds")?.parse().unwrap();
                let timeouts = Timeouts {
                    join: seconds,
                    verify: seconds,
                };
                machine.watchdog = Some(Watchdog::new(
                    Subject::Configuration,
                    machine.boot,
                    timeouts,
                ));
            }
            ("cancel", Some(Marker::Confirmed)) => {
                return Some(Exit::new(1, "It keeps its files."));
            }
            ("cancel", Some(_)) => {
                configuration.guard.as_mut()?.marker = Marker::Cancelled;
                return None;
            }
            (_, None) => return Some(Exit::new(1, "The change could not be confirmed.")),
            (_, Some(_)) => {
                let guard = configuration.guard.as_mut()?;
                guard.marker = Marker::Confirmed;
                guard.ended_at.get_or_insert(now);
            }
        }
        Some(Exit::new(0, ""))
    }

    /// Gives the machine its saved configuration back, and ends its watchdog.
    pub(crate) fn restore_configuration(&mut self, name: &str, marker: Marker) {
        self.log(format!("{name} restores its configuration"));
        self.check_restore(name);
        let now = self.now;
        let machine = self.machine(name);
        machine.watchdog = None;
        let guard = machine.configuration.guard.as_mut().unwrap();
        guard.marker = marker;
        guard.ended_at = Some(now);
        machine.configuration.on_disk = guard.saved.clone();
    }
}
