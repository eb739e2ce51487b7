//! What the commands in the operator's Pods do to a machine, and how they exit. This is the model's
//! only knowledge of the node agent and of the upgrade.

use api_types::names::{
    AGENT_CONTAINER, ENV_IMAGE_DIGEST, ENV_NODE_CREATED_AT, ENV_NODE_IS_NEW,
    ENV_NODE_IS_UNVERIFIED, ENV_NODE_RUNS_FAILED_SYSTEM, ENV_VERIFY_TIMEOUT_SECONDS,
};
use node_agent::at_boot::watchdog::rules::{Gateway, Timeouts, Verification};
use serde_json::Value;

use crate::setting::Setting;
use crate::state::faults::Fault;
use crate::state::machine::{LastUpgrade, Machine, Subject, System, Watchdog};
use crate::state::pod::{Exit, Purpose};
use crate::store::{Kind, Object, items, text};
use crate::time::{START, Seconds};
use crate::world::World;

/// Exit code of the agent's boot ID check if the node has rebooted.
const OTHER_BOOT: i32 = 75;
/// Default of the agent's `--grace-seconds`, after which it forces the reboot.
const FORCE_AFTER: Seconds = 300;

/// Returns the value of a container's flag, written as `--name value` or `--name=value`.
pub(crate) fn flag<'a>(container: &'a Value, name: &str) -> Option<&'a str> {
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

/// Returns the image of a Pod that runs a step of an upgrade.
fn image_of(pod: &Object) -> System {
    let reference = text(&pod["spec"]["containers"][0]["image"]);
    System {
        image: reference.split('@').next().unwrap().to_owned(),
        digest: variable(pod, ENV_IMAGE_DIGEST).map(str::to_owned),
    }
}

/// Returns the options of the node agent, if this command runs a step of an upgrade.
pub(crate) fn upgrade_options(command: &Value) -> Option<Value> {
    items(command)
        .iter()
        .find_map(|argument| text(argument).strip_prefix("--options="))
        .map(|options| options.parse().unwrap())
}

/// Returns `true` if this command is a step of a rollback, whether automatic or by hand.
pub(crate) fn is_rollback(command: &Value) -> bool {
    command[1] == "rollback"
}

/// Returns the request whose image this command undoes, if it is a step of an automatic rollback.
pub(crate) fn rollback_request(command: &Value) -> Option<&str> {
    items(command)
        .iter()
        .find_map(|argument| text(argument).strip_prefix("--installed-for="))
}

/// Returns `true` if these options make the node agent write the recovery system.
pub(crate) fn writes_recovery(options: &Value) -> bool {
    text(&options["stage"]).starts_with("Recovery")
}

/// Returns `true` if the node of this preflight Pod has joined after the upgrade was requested.
fn is_new_node(pod: &Object, options: &Value) -> bool {
    let created = variable(pod, ENV_NODE_CREATED_AT).map(|seconds| seconds.parse::<i64>().unwrap());
    created
        .zip(options["newNodesSince"].as_i64())
        .is_some_and(|(created, since)| created > since)
        || variable(pod, ENV_NODE_IS_NEW).is_some()
}

/// Makes a machine boot this image next, and keeps the running system as its previous one. If the
/// machine runs the image from an earlier attempt, both slots stay as they are.
fn install(machine: &mut Machine, pod: &Object, image: System, request: &str) {
    let earlier_attempt = machine.last_upgrade.take().filter(|last| {
        (last.request == request || variable(pod, ENV_NODE_IS_UNVERIFIED).is_some())
            && last.boot < machine.boot
            && !machine.runs_passive
            && machine.booted.is_same(&image)
    });
    let runs_failed_system =
        !machine.runs_passive && variable(pod, ENV_NODE_RUNS_FAILED_SYSTEM).is_some();
    let (boot, has_previous_failed) = if let Some(last) = earlier_attempt {
        (last.boot, runs_failed_system && last.has_previous_failed)
    } else {
        machine.passive = machine.booted.clone();
        (machine.boot, runs_failed_system)
    };
    machine.active = image;
    machine.stays_passive = false;
    machine.last_upgrade = Some(LastUpgrade {
        request: request.to_owned(),
        boot,
        has_previous_failed,
    });
}

impl World {
    /// Runs an injected init container, that of the watchdog, and the boot ID check. Returns the
    /// exit of the first that fails.
    pub(crate) fn run_init_container(&mut self, pod: &Object) -> Option<Exit> {
        let state = self.pods[pod.name()].clone();
        let injected_at = self.faults.started_at(Fault::InjectedInitFails);
        if state.purpose != Purpose::Workload
            && state.node == self.scenario.target()
            && pod["spec"]["restartPolicy"] == "Never"
            && injected_at.is_some_and(|at| at <= state.created)
        {
            return Some(Exit {
                init_container: Some("injected"),
                ..Exit::new(1, "it failed")
            });
        }
        if let Some(exit) = self.run_watchdog_container(pod, &state.node) {
            return Some(exit);
        }
        if state.purpose != Purpose::Command {
            return None;
        }
        let expected = items(&pod["spec"]["initContainers"])
            .iter()
            .find_map(|container| flag(container, "--id"));
        if expected.is_some_and(|boot| boot != self.machines[&state.node].boot_id()) {
            return Some(Exit {
                init_container: Some(AGENT_CONTAINER),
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
            Purpose::Workload => return self.run_replica(state.replica?, &state.node, since),
            Purpose::Reboot => return None,
            Purpose::Resolve if pod["spec"]["containers"][0]["args"][0] == "cancel" => {
                return self.is_due(since + 1).then(|| self.run_cancel(pod));
            }
            Purpose::Resolve => return self.run_resolving_container(pod),
            Purpose::Preflight | Purpose::Verify => 3,
            Purpose::Command if self.scenario.setting == Setting::SlowCommand => 110,
            Purpose::Command => 9,
        };
        if !self.is_due(since + duration) {
            return None;
        }
        let purpose = state.purpose;
        let node = state.node.clone();
        let operation = state.operation.clone();
        let container = &pod["spec"]["containers"][0];
        let options = upgrade_options(&container["command"]);
        let fails =
            node == self.scenario.target() && self.has_fault(Fault::ContainerFails(purpose));
        let exit = match &options {
            _ if fails => {
                self.log(format!("the {purpose:?} container fails on {node}"));
                Exit::new(1, "it failed")
            }
            Some(options) => {
                let image = image_of(pod);
                match purpose {
                    Purpose::Preflight => self.run_preflight(pod, &node, &image, options),
                    Purpose::Command => self.run_apply(pod, &operation, &node, image, options),
                    _ => self.run_verify(&node, &image),
                }
            }
            None if is_rollback(&container["command"]) => {
                let request = rollback_request(&container["command"]);
                self.run_rollback(purpose, &operation, &node, request)
            }
            None if purpose == Purpose::Preflight && container["command"][1] == "node-config" => {
                self.run_config_preflight(&operation, &node)
            }
            None if purpose == Purpose::Preflight && self.has_earlier_change(&operation, &node) => {
                Exit::new(0, "the node has the change")
            }
            None => Exit::new(0, ""),
        };
        let record = &self.history.operations[&operation];
        let can_verify = options.is_some() || !record.is_upgrade();
        match purpose {
            Purpose::Verify if record.is_rollback && exit.code == 0 => {
                self.history.work(&operation, &node).is_verified = true;
                self.permit_uncordon(&node);
            }
            Purpose::Command if exit.code == 0 => self.note_command_success(&operation, &node),
            Purpose::Verify if can_verify => {
                self.note_verification(&operation, &node, exit.code == 0);
            }
            _ => {}
        }
        Some(exit)
    }

    /// Simulates `node-agent upgrade preflight`.
    fn run_preflight(&self, pod: &Object, node: &str, image: &System, options: &Value) -> Exit {
        let machine = &self.machines[node];
        let booted = machine.booted.version();
        let is_up_to_date = machine.is_up_to_date(image);
        let is_newer = booted > image.version() && !writes_recovery(options);
        let is_allowed = items(&options["allow"])
            .iter()
            .any(|check| check == "Downgrade");
        let may_downgrade = is_allowed || options["isReverted"] == true;
        let keeps_newer = if is_new_node(pod, options) {
            !is_allowed
        } else {
            options["skip"] == "SameOrNewerVersion"
        };
        if is_up_to_date && options["skip"] != "Never" {
            Exit::new(0, format!("UpToDate {booted}; the node has this version"))
        } else if !is_up_to_date && options["stage"] == "RecoveryAfterActive" {
            Exit::new(
                0,
                format!("NotRunning {booted}; the node has left the image"),
            )
        } else if is_newer && keeps_newer {
            Exit::new(0, format!("NewerVersion {booted}; the node keeps it"))
        } else if is_newer && !may_downgrade {
            Exit::new(1, "Downgrade; the image has a lower version")
        } else {
            Exit::new(0, "")
        }
    }

    /// Simulates `node-agent upgrade apply`.
    fn run_apply(
        &mut self,
        pod: &Object,
        operation: &str,
        node: &str,
        image: System,
        options: &Value,
    ) -> Exit {
        if !writes_recovery(options) {
            self.check_image_write(operation, node, &image.image);
            let verify_timeout: u32 = variable(pod, ENV_VERIFY_TIMEOUT_SECONDS)
                .map_or(0, |seconds| seconds.parse().unwrap());
            let before = self.machines[node].passive.clone();
            install(self.machine(node), pod, image, text(&options["requestId"]));
            self.check_previous_image_is_kept(node, &before);
            self.check_good_image_is_kept(node, &before);
            self.note_new_image(node);
            let timeouts = serde_json::from_value(options["fallbackAfterSeconds"].clone())
                .ok()
                .map(|join: u32| Timeouts {
                    join,
                    verify: join.max(verify_timeout + 120),
                });
            let machine = self.machine(node);
            machine.watchdog =
                timeouts.map(|timeouts| Watchdog::new(Subject::Image, machine.boot, timeouts));
            if let Some(timeouts) = timeouts {
                return Exit::new(0, format!("WatchdogArmed {}s", timeouts.verify));
            }
        } else if options["stage"] == "Recovery" || self.machines[node].is_up_to_date(&image) {
            self.check_recovery_write(operation, node, &image.image);
            self.machine(node).recovery = image;
        } else {
            return Exit::new(1, "the node has left the image");
        }
        Exit::new(0, "")
    }

    /// Ends a container that is being deleted. An upgrade with a watchdog meets the worst case: its
    /// image is written by then.
    pub(crate) fn interrupt_container(&mut self, pod: &Object) {
        let state = self.pods[pod.name()].clone();
        let options = upgrade_options(&pod["spec"]["containers"][0]["command"]);
        if state.purpose == Purpose::Command
            && self.scenario.operation.arms_watchdog()
            && let Some(options) = options
        {
            self.run_apply(pod, &state.operation, &state.node, image_of(pod), &options);
        }
    }

    /// Simulates `node-agent cancel`.
    fn run_cancel(&mut self, pod: &Object) -> Exit {
        let node = text(&pod["spec"]["nodeName"]);
        let request = flag(&pod["spec"]["containers"][0], "--installed-for");
        let machine = &self.machines[node];
        let last = machine.last_upgrade.as_ref();
        let is_in_passive_slot =
            machine.runs_passive || last.is_some_and(|last| last.boot == machine.boot);
        let is_verified = match &machine.watchdog {
            Some(watchdog) => watchdog.verification == Some(Verification::Done),
            None => self.history.nodes[node].image.was_released,
        };
        let is_of_request = last.is_some_and(|last| Some(&*last.request) == request);
        if !is_in_passive_slot && !is_verified && (is_of_request || self.is_watchdog_running(node))
        {
            return Exit::new(1, "The node already runs an image that is not verified.");
        }
        if is_in_passive_slot {
            self.log(format!("{node} selects its running system"));
            self.announce_rollback(node);
            self.machine(node).select_passive();
        }
        let machine = self.machine(node);
        let boot = machine.boot;
        machine
            .watchdog
            .take_if(|watchdog| watchdog.subject == Subject::Image && watchdog.armed_in == boot);
        Exit::new(0, "The node boots its running system next.")
    }

    /// Simulates `node-agent upgrade verify`.
    fn run_verify(&self, node: &str, image: &System) -> Exit {
        let booted = &self.machines[node].booted;
        let version = booted.version();
        if self.machines[node].runs_passive && !booted.is_same(image) {
            Exit::new(1, format!("FellBack {version}; the node is back"))
        } else if !booted.is_same(image) {
            Exit::new(1, format!("WrongVersion {version}; not the target"))
        } else if self.suffers_from(node, Setting::ImageFailsVerification)
            || self.gateway(node) == Some(Gateway::Lost)
        {
            Exit::new(
                1,
                format!("NoNetwork {version}; the gateway does not answer"),
            )
        } else if self.suffers_from(node, Setting::ImageLacksControllerManager) {
            Exit::new(1, format!("MissingComponent {version}; it does not listen"))
        } else {
            Exit::new(0, format!("Upgraded {version}"))
        }
    }

    /// Simulates a step of `node-agent rollback`. A rollback by hand names no request.
    fn run_rollback(
        &mut self,
        step: Purpose,
        operation: &str,
        node: &str,
        request: Option<&str>,
    ) -> Exit {
        let machine = &self.machines[node];
        let rejection = match &machine.last_upgrade {
            _ if request.is_none() => None,
            Some(last) if Some(&*last.request) == request => last
                .has_previous_failed
                .then_some("The previous image has failed on this node too."),
            _ => Some("The node's last upgrade was not this one."),
        };
        match (step, rejection) {
            (Purpose::Preflight, Some(why)) => Exit::new(0, format!("NotRolledBack; {why}")),
            (Purpose::Preflight, None) if machine.runs_passive && machine.stays_passive => {
                Exit::new(0, "UpToDate; the node runs its previous image already")
            }
            (Purpose::Command, Some(why)) => Exit::new(1, why),
            (Purpose::Command, None) => {
                if request.is_some() {
                    self.check_rollback_write(operation, node);
                }
                self.announce_rollback(node);
                self.machine(node).select_passive();
                Exit::new(0, "")
            }
            (Purpose::Verify, _) if !machine.runs_passive => {
                Exit::new(1, "The node did not boot its previous image.")
            }
            _ => Exit::new(0, ""),
        }
    }

    /// Simulates `node-agent reboot`. Returns its exit, or `None` while it runs.
    pub(crate) fn run_reboot_agent(&mut self, pod: &Object, since: Seconds) -> Option<Exit> {
        let state = self.pods[pod.name()].clone();
        let container = &pod["spec"]["containers"][0];
        if flag(container, "--id") != Some(&self.machines[&state.node].boot_id()) {
            return Some(Exit::new(0, ""));
        }
        let number = |name| flag(container, name).map(|value| value.parse::<u64>().unwrap());
        // The agent reads this time from the clock of its node.
        let origin = START.as_second() + self.machines[&state.node].clock_error;
        let not_after = number("--not-after").map(|at| at.saturating_sub(origin.cast_unsigned()));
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
        self.stop_watchdog(node);
        self.reboot(node);
        None
    }

    /// Returns `true` if no reboot Pod of this NodeOp has the node's current boot ID, so that none
    /// can reboot the node.
    pub(crate) fn reboot_pod_is_inert(&self, operation: &str, node: &str) -> bool {
        let boot = self.machines[node].boot_id();
        !self.store.list(Kind::Pod).iter().any(|pod| {
            let state = &self.pods[pod.name()];
            (state.purpose, &*state.operation, &*state.node) == (Purpose::Reboot, operation, node)
                && flag(&pod["spec"]["containers"][0], "--id") == Some(&boot)
        })
    }
}
