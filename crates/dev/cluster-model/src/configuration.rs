//! What a NodeOp's `fallbackAfterSeconds` does on a machine: the init containers, and the restore.
//! The module `watchdog` decides when.

use api_types::names::WATCHDOG_CONTAINER;
use node_agent::at_boot::watchdog::rules::{Gateway, Timeouts};
use serde_json::Value;

use crate::commands::flag;
use crate::scenario::MAIN;
use crate::setting::Setting;
use crate::state::machine::{Guard, Marker, Subject, Watchdog};
use crate::state::pod::Exit;
use crate::store::{Object, items, text};
use crate::world::World;

/// The network namespace of a Pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Network {
    Host,
    Pod,
}

impl Network {
    pub(crate) fn of(pod: &Object) -> Self {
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
        let configuration = &self.machines[name].configuration;
        let changes = match defect {
            Setting::CommandStopsKubelet | Setting::CommandStopsPodNetwork => &configuration.on_disk,
            _ => &configuration.booted,
        };
        self.scenario.setting == defect
            && changes
                .iter()
                .any(|operation| self.history.operations[operation].request == MAIN)
    }

    pub(crate) fn has_kubelet(&self, name: &str) -> bool {
        !self.has_bad_change(name, Setting::ChangeStopsKubelet)
            && !self.has_bad_change(name, Setting::CommandStopsKubelet)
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

    /// Returns `true` while `node-agent configuration` waits in this Pod.
    pub(crate) fn is_watchdog_container_waiting(&self, pod: &Object, name: &str) -> bool {
        let Some(container) = container(pod) else {
            return false;
        };
        let has_watchdog = self.machines[name].watchdog.is_some();
        match (text(&container["args"][1]), self.own_marker(name, container)) {
            ("arm", None) => has_watchdog,
            ("confirm", Some(Marker::Armed)) => self.gateway(name) == Some(Gateway::Lost),
            _ => false,
        }
    }

    /// Simulates `node-agent configuration`. Returns its exit if it fails.
    pub(crate) fn run_watchdog_container(&mut self, pod: &Object, name: &str) -> Option<Exit> {
        let container = container(pod)?;
        let failure = |message| Exit {
            init_container: Some(WATCHDOG_CONTAINER),
            ..Exit::new(1, message)
        };
        let (marker, now) = (self.own_marker(name, container), self.now);
        let machine = self.machine(name);
        let configuration = &mut machine.configuration;
        match (text(&container["args"][1]), marker) {
            ("check", _) => {}
            (_, Some(Marker::Restored)) => return Some(failure("FellBack; It has restored.")),
            ("arm", _) => {
                let earlier = configuration.guard.take();
                let earlier =
                    earlier.filter(|guard| marker.is_some() || guard.boot == machine.boot);
                configuration.guard = Some(Guard {
                    owner: flag(container, "--owner")?.to_owned(),
                    marker: Marker::Armed,
                    saved: earlier
                        .map_or_else(|| configuration.on_disk.clone(), |guard| guard.saved),
                    boot: machine.boot,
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
            (_, None) => return Some(failure("The change could not be confirmed.")),
            (_, Some(_)) => {
                let guard = configuration.guard.as_mut()?;
                guard.marker = Marker::Confirmed;
                guard.ended_at.get_or_insert(now);
                self.pods.get_mut(pod.name())?.has_confirmed = true;
            }
        }
        None
    }

    /// Gives the machine its saved configuration back, and ends its watchdog.
    pub(crate) fn restore_configuration(&mut self, name: &str) {
        self.log(format!("{name} restores its configuration"));
        self.check_restore(name);
        let now = self.now;
        let machine = self.machine(name);
        machine.watchdog = None;
        let guard = machine.configuration.guard.as_mut().unwrap();
        guard.marker = Marker::Restored;
        guard.ended_at = Some(now);
        machine.configuration.on_disk = guard.saved.clone();
    }
}
