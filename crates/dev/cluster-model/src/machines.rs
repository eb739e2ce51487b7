//! Machines and their Nodes: boots, heartbeats, the node lifecycle controller, and etcd's quorum.

use std::collections::BTreeMap;

use api_types::names::{ANNOTATION_CLAIMED_BY, LABEL_MANAGED};
use serde_json::{Value, json};

use crate::scenario::{NEW_IMAGE, OLD_IMAGE};
use crate::setting::Setting;
use crate::state::app::Shutdown;
use crate::state::faults::Fault;
use crate::state::machine::{Configuration, Health, Heartbeat, Machine, Power, Role, System};
use crate::store::{Kind, Object, text};
use crate::time::{Seconds, local_timestamp};
use crate::world::{Actor, World};

/// The name of the worker that joins later.
pub(crate) const NEW_NODE: &str = "w9";
pub(crate) const HEARTBEAT_NAMESPACE: &str = "kube-node-lease";
pub(crate) const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";
/// Silence after which Kubernetes reports a node as not Ready (`node-monitor-grace-period`).
pub(crate) const MONITOR_GRACE: Seconds = 50;
/// Time from a boot until an image with a late defect fails. The node has passed its verification
/// by then.
const LATE_FAILURE_DELAY: Seconds = 10;

pub(crate) fn is_ready(node: &Object) -> bool {
    node.is_ready()
}

pub(crate) fn is_cordoned(node: &Object) -> bool {
    node["spec"]["unschedulable"] == true
}

/// Returns the UID of the NodeOp that has claimed the node.
pub(crate) fn claimant(node: &Object) -> Option<&str> {
    Some(node.annotation(ANNOTATION_CLAIMED_BY)?.rsplit_once('@')?.1)
}

impl World {
    pub(crate) fn add_machines(&mut self) {
        for (name, role) in self.scenario.shape.nodes() {
            self.add_machine(name, role);
        }
    }

    /// Adds the worker [`NEW_NODE`], unless it has joined already.
    pub(crate) fn add_new_machine(&mut self) {
        if !self.machines.contains_key(NEW_NODE) {
            self.add_machine(NEW_NODE, Role::Worker);
        }
    }

    fn add_machine(&mut self, name: &str, role: Role) {
        let installed = System {
            image: OLD_IMAGE.to_owned(),
            digest: None,
        };
        let machine = Machine {
            role,
            is_tainted: role == Role::ControlPlane && self.scenario.shape.has_taints(),
            power: Power::On,
            health: Health::Ready,
            heartbeat: Heartbeat::Since(self.now),
            boot: 1,
            booted_at: self.now,
            booted: installed.clone(),
            active: installed.clone(),
            passive: installed.clone(),
            recovery: installed,
            runs_passive: false,
            stays_passive: false,
            watchdog: None,
            configuration: Configuration::default(),
            last_upgrade: None,
            clock_error: match role {
                Role::ControlPlane => 0,
                Role::Worker => self.scenario.setting.clock_error(),
            },
            images: BTreeMap::new(),
        };
        self.machines.insert(name.to_owned(), machine);
        self.register_node(name);
    }

    pub(crate) fn machine_names(&self) -> Vec<String> {
        self.machines.keys().cloned().collect()
    }

    pub(crate) fn machine(&mut self, name: &str) -> &mut Machine {
        self.wake();
        self.machines.get_mut(name).unwrap()
    }

    pub(crate) fn node(&self, name: &str) -> Option<Object> {
        self.store.get(Kind::Node, name)
    }

    pub(crate) fn register_node(&mut self, name: &str) {
        let machine = &self.machines[name];
        let mut node = json!({
            "apiVersion": "v1", "kind": "Node",
            "metadata": {"name": name, "labels": {
                "kubernetes.io/hostname": name, LABEL_MANAGED: "true",
                "version": machine.booted.version(),
            }},
            "spec": {},
            "status": {"conditions": [self.ready_condition(name, "True")], "nodeInfo": {
                "bootID": machine.boot_id(), "kubeletVersion": "v1.37.0", "architecture": "amd64",
                "operatingSystem": "linux", "containerRuntimeVersion": "", "kernelVersion": "",
                "kubeProxyVersion": "", "machineID": "", "systemUUID": "",
                "osImage": machine.booted.version(),
            }},
        });
        if self.scenario.selected().contains(&name) || name == NEW_NODE {
            node["metadata"]["labels"]["pool"] = json!("selected");
        }
        if machine.role == Role::ControlPlane {
            node["metadata"]["labels"][CONTROL_PLANE] = json!("true");
        }
        if machine.is_tainted {
            node["spec"]["taints"] = json!([{"key": CONTROL_PLANE, "effect": "NoSchedule"}]);
        }
        self.create(Kind::Node, node, Actor::Kubernetes);
    }

    fn ready_condition(&self, name: &str, status: &str) -> Value {
        // Only the node lifecycle controller writes Unknown.
        let error = i64::from(status != "Unknown") * self.machines[name].clock_error;
        let since = local_timestamp(self.now, error);
        json!({"type": "Ready", "status": status, "lastTransitionTime": since})
    }

    /// Returns `true` if a machine runs an image that has this defect.
    pub(crate) fn suffers_from(&self, name: &str, defect: Setting) -> bool {
        self.scenario.setting == defect && self.machines[name].booted.image == NEW_IMAGE
    }

    /// Reboots a machine into its previous image, as the rollback watchdog does.
    pub(crate) fn fall_back(&mut self, name: &str) {
        let machine = self.machine(name);
        machine.select_passive();
        machine.watchdog = None;
        self.reboot(name);
    }

    /// Returns `true` if any control-plane node runs an image with a controller manager.
    pub(crate) fn has_controller_manager(&self) -> bool {
        self.machines.iter().any(|(name, machine)| {
            machine.role == Role::ControlPlane
                && !self.suffers_from(name, Setting::ImageLacksControllerManager)
        })
    }

    fn boot(&mut self, name: &str) {
        self.prepare_boot(name);
        let now = self.now;
        let clock_error = self.apps.boot_clock_error;
        let machine = self.machine(name);
        machine.clock_error += clock_error;
        machine.power = Power::On;
        machine.boot += 1;
        machine.booted_at = now;
        let has_run_new_image = machine.booted.image == NEW_IMAGE;
        machine.booted = machine.active.clone();
        machine.runs_passive = machine.stays_passive;
        machine.configuration.booted = machine.configuration.on_disk.clone();
        if self.suffers_from(name, Setting::ImageDoesNotBoot) {
            let machine = self.machine(name);
            machine.booted = machine.passive.clone();
            machine.runs_passive = true;
        } else if self.suffers_from(name, Setting::ImageKillsNode) {
            self.machine(name).power = Power::Dead;
            return self.log(format!("{name} hangs in its boot"));
        }
        let machine = &self.machines[name];
        self.apps.has_reverted_addons |= machine.role == Role::ControlPlane
            && has_run_new_image
            && machine.booted.image == OLD_IMAGE;
        self.history.node(name).boots_of_passive += u32::from(machine.runs_passive);
        let version = machine.booted.version();
        self.log(format!("{name} has booted {version}"));
        if self.machines[name].runs_passive {
            self.end_announced_fallback(name);
        }
        if name == self.operator_node && !self.can_run_operator() {
            self.log("the operator is down");
            self.crash_controllers();
        }
    }

    fn fail_later(&mut self, name: &str) {
        let machine = &self.machines[name];
        let dies = self.suffers_from(name, Setting::ImageDiesLater);
        let falls_back = self.suffers_from(name, Setting::ImageFallsBackLater);
        if machine.power != Power::On
            || !(dies || falls_back)
            || !self.is_due(machine.booted_at + LATE_FAILURE_DELAY)
        {
            return;
        }
        self.log(format!("the image fails on {name}"));
        if dies {
            self.power_off(name, Power::Dead);
        } else {
            self.fall_back(name);
        }
    }

    /// Restarts a machine. A worker is back before Kubernetes notices; a control-plane node is not.
    pub(crate) fn reboot(&mut self, name: &str) {
        let duration = match self.machines[name].role {
            Role::ControlPlane => MONITOR_GRACE + 5,
            Role::Worker => 20,
        };
        let until = self.now + duration;
        if self.apps.shutdown == Shutdown::Graceful {
            let patch = json!({"status": {"conditions": [self.ready_condition(name, "False")]}});
            self.patch(Kind::Node, name, &patch, Actor::Kubernetes);
            self.terminate_workloads(name);
        }
        self.power_off(name, Power::Rebooting { until });
    }

    pub(crate) fn power_off(&mut self, name: &str, power: Power) {
        if self.machines[name].power != Power::Dead {
            let has_run_late = self.have_late_stages_ended(name);
            let machine = self.machine(name);
            if has_run_late {
                let configuration = &mut machine.configuration;
                configuration
                    .has_run_late
                    .extend(configuration.booted.clone());
            }
            machine.power = power;
            self.interrupt_pods(name);
            self.update_connectivity();
        }
    }

    pub(crate) fn has_quorum(&self) -> bool {
        self.control_plane_majority(|machine| machine.power == Power::On)
    }

    pub(crate) fn control_plane_majority(&self, counts: impl Fn(&Machine) -> bool) -> bool {
        let members = || {
            self.machines
                .values()
                .filter(|machine| machine.role == Role::ControlPlane)
        };
        members().filter(|machine| counts(machine)).count() * 2 > members().count()
    }

    /// Derives whether the API server answers, and which kubelets reach it.
    pub(crate) fn update_connectivity(&mut self) {
        let has_quorum = self.has_quorum();
        let is_up = has_quorum && !self.has_fault(Fault::ApiOutage);
        if is_up != self.api_up_since.is_some() {
            self.api_up_since = is_up.then_some(self.now);
            self.wake();
            self.log(if is_up {
                "the API server is back"
            } else {
                "the API server is down"
            });
            if !has_quorum {
                self.crash_controllers();
            }
        }
        let now = self.now;
        for name in self.machine_names() {
            let reports = is_up && self.has_kubelet(&name);
            let machine = self.machines.get_mut(&name).unwrap();
            machine.heartbeat = match (machine.heartbeat, reports && machine.power == Power::On) {
                (Heartbeat::Stopped { .. }, true) => Heartbeat::Since(now),
                (Heartbeat::Since(_), false) => Heartbeat::Stopped {
                    last: machine.last_heartbeat(now),
                },
                (unchanged, _) => unchanged,
            };
        }
    }

    pub(crate) fn run_machines(&mut self) {
        let nodes = self.machine_names();
        for name in &nodes {
            if let Power::Rebooting { until } = self.machines[name].power
                && self.is_due(until)
            {
                self.boot(name);
            }
            self.fail_later(name);
        }
        self.update_connectivity();
        if let Some(api_up_since) = self.api_up_since {
            for name in &nodes {
                self.report_node(name, api_up_since);
            }
        }
        for name in &nodes {
            self.note_release(name);
            self.run_watchdog(name);
        }
    }

    fn report_node(&mut self, name: &str, api_up_since: Seconds) {
        let Some(node) = self.node(name) else { return };
        let machine = &self.machines[name];
        let ready = match (machine.heartbeat, machine.health) {
            // After an outage, the node lifecycle controller gives every node a new grace period.
            (Heartbeat::Stopped { last }, _) => {
                if !self.is_due(last.max(api_up_since) + MONITOR_GRACE) {
                    return;
                }
                "Unknown"
            }
            (_, Health::NotReady { until }) if !self.is_due(until) => "False",
            (_, Health::Flapping) => {
                self.is_due((self.now + 1).next_multiple_of(4));
                if self.now % 12 < 4 { "False" } else { "True" }
            }
            _ => "True",
        };
        let changes = node["status"]["conditions"][0]["status"] != ready;
        if !changes && text(&node["status"]["nodeInfo"]["bootID"]) == machine.boot_id() {
            return;
        }
        // In a real cluster, the node-labeller sets the version label.
        let mut patch = json!({
            "metadata": {"labels": {"version": machine.booted.version()}},
            "status": {"nodeInfo": {
                "bootID": machine.boot_id(), "osImage": machine.booted.version(),
            }},
        });
        if changes {
            patch["status"]["conditions"] = json!([self.ready_condition(name, ready)]);
            if machine.health != Health::Flapping {
                self.log(format!("Node {name} shows Ready={ready}"));
            }
        }
        self.patch(Kind::Node, name, &patch, Actor::Kubernetes);
    }

    /// Brings the heartbeat Leases up to date. They are written only when a client reads them.
    pub(crate) fn publish_heartbeats(&mut self) {
        for (name, machine) in &self.machines {
            let renewed = local_timestamp(machine.last_heartbeat(self.now), machine.clock_error);
            let lease = json!({
                "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
                "metadata": {"name": name, "namespace": HEARTBEAT_NAMESPACE},
                "spec": {
                    "holderIdentity": name, "leaseDurationSeconds": 40,
                    "renewTime": text(&renewed).replace('Z', ".000000Z"),
                },
            });
            let known = self.store.get(Kind::Lease, name);
            if self.store.get(Kind::Node, name).is_none() {
                if known.is_some() {
                    self.store.remove(Kind::Lease, lease, self.now);
                }
            } else if known.is_none_or(|known| known["spec"] != lease["spec"]) {
                self.store.put(Kind::Lease, lease, self.now);
            }
        }
    }
}
