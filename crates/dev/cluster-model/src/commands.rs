//! What the commands in the operator's Pods do to a machine, and how they exit. This is the model's
//! only knowledge of the node agent and of the upgrade.

use api_types::names::ENV_IMAGE_DIGEST;
use serde_json::Value;

use crate::state::faults::Fault;
use crate::state::machine::System;
use crate::state::pod::{Exit, Purpose};
use crate::store::{Kind, Object, items, text};
use crate::time::{START, Seconds};
use crate::world::World;

/// Exit code of the agent's boot ID check in another boot.
pub(crate) const OTHER_BOOT: i32 = 75;
/// Default of the agent's `--grace-seconds`, after which it forces the reboot.
const FORCE_AFTER: Seconds = 300;

/// Returns the value of a container's flag, written as `--name value` or `--name=value`.
fn flag<'a>(container: &'a Value, name: &str) -> Option<&'a str> {
    let mut arguments = items(&container["args"]).iter().map(text);
    let rest = arguments.find_map(|argument| argument.strip_prefix(name))?;
    rest.strip_prefix('=').or_else(|| arguments.next())
}

/// Returns an environment variable of a Pod's main container.
fn variable<'a>(pod: &'a Object, name: &str) -> Option<&'a str> {
    items(&pod["spec"]["containers"][0]["env"])
        .iter()
        .find(|variable| variable["name"] == name)?["value"]
        .as_str()
}

impl World {
    /// Runs the boot ID check that precedes a command. Returns its exit if it fails.
    pub(crate) fn run_init_container(&mut self, pod: &Object) -> Option<Exit> {
        let state = self.pods[pod.name()].clone();
        if state.purpose != Purpose::Command {
            return None;
        }
        let expected = items(&pod["spec"]["initContainers"])
            .iter()
            .find_map(|container| flag(container, "--id"));
        if expected.is_some_and(|boot| boot != self.machines[&state.node].boot_id()) {
            return Some(Exit {
                in_init: true,
                ..Exit::new(OTHER_BOOT, "the node has rebooted")
            });
        }
        self.note_command_start(&state.operation, &state.node);
        self.check_one_image(&state.operation, &state.node, &state.image_id);
        None
    }

    /// Returns the exit of a preflight, command or verify container, once it has finished.
    pub(crate) fn run_container(&mut self, pod: &Object, since: Seconds) -> Option<Exit> {
        let state = &self.pods[pod.name()];
        let duration = match state.purpose {
            Purpose::Workload | Purpose::Reboot => return None,
            Purpose::Preflight | Purpose::Verify => 3,
            Purpose::Command => 9,
        };
        if !self.is_due(since + duration) {
            return None;
        }
        let purpose = state.purpose;
        let node = state.node.clone();
        let operation = state.operation.clone();
        if node == self.scenario.target() && self.has_fault(Fault::ContainerFails(purpose)) {
            self.log(format!("the {purpose:?} container fails on {node}"));
            return Some(Exit::new(1, "it failed"));
        }
        if purpose == Purpose::Command {
            self.note_command_success(&operation, &node);
        }
        Some(match self.history.upgrade_image(&operation) {
            Some(image) => {
                let digest = variable(pod, ENV_IMAGE_DIGEST).map(str::to_owned);
                self.run_upgrade(purpose, &node, &System { digest, ..image })
            }
            None => Exit::new(0, ""),
        })
    }

    fn run_upgrade(&mut self, purpose: Purpose, node: &str, image: &System) -> Exit {
        let machine = self.machine(node);
        let booted = machine.booted.version().to_owned();
        match purpose {
            Purpose::Preflight if machine.is_up_to_date(image) => {
                self.note_up_to_date(node);
                Exit::new(0, format!("UpToDate {booted}; the node has this version"))
            }
            Purpose::Command => {
                machine.active = image.clone();
                Exit::new(0, "")
            }
            Purpose::Verify if machine.booted.is_same(image) => {
                Exit::new(0, format!("Upgraded {booted}"))
            }
            Purpose::Verify => Exit::new(1, format!("WrongVersion {booted}; not the target")),
            _ => Exit::new(0, ""),
        }
    }

    /// Plays `node-agent reboot`. Returns its exit, or none while it runs.
    pub(crate) fn run_reboot_agent(&mut self, pod: &Object, since: Seconds) -> Option<Exit> {
        let state = self.pods[pod.name()].clone();
        let container = &pod["spec"]["containers"][0];
        if flag(container, "--id") != Some(&self.machines[&state.node].boot_id()) {
            return Some(Exit::new(0, ""));
        }
        let number = |name| flag(container, name).map(|value| value.parse::<u64>().unwrap());
        let not_after = number("--not-after").map(|at| at - START.as_second().cast_unsigned());
        if not_after.is_some_and(|at| self.is_due(at)) {
            return Some(Exit::new(0, "RebootExpired; the time limit passed"));
        }
        if pod.is_terminating() {
            return Some(Exit::new(137, ""));
        }
        let node = &state.node;
        let report = |world: &mut Self, message: &'static str| {
            let state = world.pods.get_mut(pod.name()).unwrap();
            state.reboot_rejected_at.get_or_insert(world.now);
            state.previous_message = Some(message);
            world.wake();
        };
        if let Some(rejected_at) = state.reboot_rejected_at {
            if !self.is_due(rejected_at + number("--grace-seconds").unwrap_or(FORCE_AFTER)) {
                return None;
            }
            self.log(format!("the agent forces a reset of {node}"));
            report(self, "RebootForced; the host rejected the request");
        } else if !self.is_due(since + 2) {
            return None;
        } else if node == self.scenario.target() && self.has_fault(Fault::RebootRejected) {
            self.log(format!("{node} rejects the reboot request"));
            report(self, "RebootRequestFailed; reboot exited with 1");
            return None;
        }
        self.check_reboot(&state.operation, node);
        self.reboot(node);
        None
    }

    /// Reports whether the reboot Pods of this NodeOp name a boot that has already ended.
    pub(crate) fn reboot_pod_is_inert(&self, operation: &str, node: &str) -> bool {
        let boot = self.machines[node].boot_id();
        !self.store.list(Kind::Pod).iter().any(|pod| {
            let state = &self.pods[pod.name()];
            (state.purpose, &*state.operation, &*state.node) == (Purpose::Reboot, operation, node)
                && flag(&pod["spec"]["containers"][0], "--id") == Some(&boot)
        })
    }
}
