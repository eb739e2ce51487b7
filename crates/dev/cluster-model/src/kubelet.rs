//! Kubelets: run the Pods of their machine, and report them while they can reach the API server.

use api_types::names::{LABEL_NODEOP, LABEL_PREFLIGHT, LABEL_REBOOT, WATCHDOG_CONTAINER};
use serde_json::{Value, json};

use crate::configuration::Network;
use crate::machines::is_ready;
use crate::state::faults::Fault;
use crate::state::machine::Power;
use crate::state::pod::{Exit, LostRun, PodState, Purpose, Report, Run};
use crate::store::{Kind, Object, text};
use crate::time::{Seconds, local_timestamp, seconds};
use crate::world::{Actor, Deletion, World};

/// Time that a workload takes to shut down.
const SHUTDOWN: Seconds = 4;
/// Time after which Kubernetes removes the Pods of a deleted Node.
const POD_GC_DELAY: Seconds = 60;
/// Time from a boot until its workloads restart. Until then, their status is that of the last boot.
const RESTART: Seconds = 6;

/// Whether a container works.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Probe {
    Ready,
    NotReady,
    Crashed,
}

fn ready_condition(is_ready: bool, since: &Value) -> Value {
    let status = if is_ready { "True" } else { "False" };
    json!({"type": "Ready", "status": status, "lastTransitionTime": since})
}

impl World {
    pub(crate) fn new_pod_state(&self, pod: &Object) -> PodState {
        let owner = pod.owner();
        let purpose = if pod.label(LABEL_NODEOP).is_none() {
            Purpose::Workload
        } else if owner["kind"] == "Job" {
            Purpose::Command
        } else if pod.label(LABEL_PREFLIGHT).is_some() {
            Purpose::Preflight
        } else if pod.label(LABEL_REBOOT).is_some() {
            Purpose::Reboot
        } else if ["configuration", "cancel"]
            .contains(&text(&pod["spec"]["containers"][0]["args"][0]))
        {
            Purpose::Resolve
        } else {
            Purpose::Verify
        };
        let operation = match purpose {
            Purpose::Workload => Value::Null,
            Purpose::Command => {
                let job = self.store.get(Kind::Job, text(&owner["name"])).unwrap();
                job.owner()["uid"].clone()
            }
            _ => owner["uid"].clone(),
        };
        PodState {
            purpose,
            operation: text(&operation).to_owned(),
            node: text(&pod["spec"]["nodeName"]).to_owned(),
            created: self.now,
            run: Run::Pending { since: self.now },
            reboot_rejected_at: None,
            previous_message: None,
            image_id: String::new(),
            has_sidecar: purpose == Purpose::Command && self.has_fault(Fault::SidecarInjected),
            replica: None,
            pin: None,
            is_ready: false,
            has_confirmed: false,
            restarts: 0,
            lost_run: None,
            crash_loop: None,
            was_evicted: false,
            reported: None,
        }
    }

    pub(crate) fn run_kubelets(&mut self) {
        for pod in self.store.list(Kind::Pod) {
            // A graceful shutdown earlier in this loop may have removed the Pod.
            let Some(pod) = self.pod(pod.name()) else {
                continue;
            };
            let node = self.pods[pod.name()].node.clone();
            if node.is_empty() {
                continue;
            }
            let pod = self.mark_not_ready_with_node(pod, &node);
            if let Some(deleted) = self.history.node_deleted_at(&node)
                && self.pods[pod.name()].created <= deleted + POD_GC_DELAY
            {
                if self.is_due(deleted + POD_GC_DELAY) && self.api_up_since.is_some() {
                    self.confirm_deletion(&pod);
                }
                continue;
            }
            if self.machines[&node].power != Power::On || !self.has_kubelet(&node) {
                continue;
            }
            if let Some(run) = self.advance(&pod) {
                self.pods.get_mut(pod.name()).unwrap().run = run;
                self.wake();
            }
            self.probe(&pod);
            if self.api_up_since.is_some() && self.machines[&node].power == Power::On {
                self.report_pod(&pod);
            }
        }
    }

    fn node_is_ready(&self, node: &str) -> bool {
        self.node(node).is_some_and(|node| is_ready(&node))
    }

    /// Simulates the node lifecycle controller, which marks the workloads of a node that is not
    /// Ready.
    fn mark_not_ready_with_node(&mut self, pod: Object, node: &str) -> Object {
        let is_workload = self.pods[pod.name()].purpose == Purpose::Workload;
        let is_wrong = is_workload && pod.is_ready() && !self.node_is_ready(node);
        if !is_wrong || self.api_up_since.is_none() {
            return pod;
        }
        if let Some(report) = &mut self.pods.get_mut(pod.name()).unwrap().reported {
            report.is_ready = false;
        }
        let mut value = pod.to_value();
        value["status"]["conditions"][0] = ready_condition(false, &local_timestamp(self.now, 0));
        self.update(Kind::Pod, &pod, value, Actor::Kubernetes)
    }

    /// Finds out whether a Pod works.
    fn probe(&mut self, pod: &Object) {
        let state = &self.pods[pod.name()];
        let probe = match (&state.run, state.replica) {
            (&Run::Running { since }, Some(replica)) => self.probe_replica(replica, state, since),
            (Run::Running { .. }, None) => Probe::Ready,
            _ => Probe::NotReady,
        };
        let crash_loop = self.crash_loop(state);
        let state = self.pods.get_mut(pod.name()).unwrap();
        state.crash_loop = crash_loop;
        state.is_ready = probe == Probe::Ready;
        if state.purpose == Purpose::Workload {
            state.previous_message = (probe == Probe::Crashed).then_some("it crashed");
        }
    }

    /// Returns the next state of a Pod on a running machine, if it changes now.
    fn advance(&mut self, pod: &Object) -> Option<Run> {
        let state = &self.pods[pod.name()];
        let at = self.now;
        let exit = match state.run {
            Run::Ended { .. } => return None,
            Run::Running { since } if state.purpose == Purpose::Reboot => {
                self.run_reboot_agent(pod, since)?
            }
            Run::Running { .. } if pod.is_terminating() => {
                let grace = pod["metadata"]["deletionGracePeriodSeconds"].as_u64()?;
                let deleted = seconds(&pod["metadata"]["deletionTimestamp"])? - grace;
                if !self.is_due(deleted + SHUTDOWN.min(grace)) {
                    return None;
                }
                self.interrupt_container(pod);
                Exit::new(143, "")
            }
            _ if pod.is_terminating() => Exit::new(137, ""),
            Run::Running { since } => self.run_container(pod, since)?,
            Run::Pending { .. }
            | Run::PullFailing
            | Run::AppPullFailing(_)
            | Run::StartFailing
            | Run::Initializing => {
                return self.start(pod);
            }
        };
        Some(Run::Ended { at, exit })
    }

    fn start(&mut self, pod: &Object) -> Option<Run> {
        if !self.pull_large_image(pod.name()) {
            return None;
        }
        let state = &self.pods[pod.name()];
        if let Run::Pending { since } = state.run
            && !self.is_due(since + 1)
        {
            return None;
        }
        if state.restarts > 0 && !self.is_due(self.machines[&state.node].booted_at + RESTART) {
            return None;
        }
        if self.starts_no_pod(&state.node, Network::from_pod(pod)) {
            return (state.run != Run::StartFailing).then_some(Run::StartFailing);
        }
        if self.is_watchdog_container_waiting(pod, &state.node) {
            return (state.run != Run::Initializing).then_some(Run::Initializing);
        }
        // A Pod that has run before stays in the `Running` phase.
        if state.restarts == 0
            && state
                .replica
                .is_some_and(|replica| !self.can_mount(replica, &state.node))
        {
            return None;
        }
        if let Some(failing) = self.pull_app_image(pod.name()) {
            return (self.pods[pod.name()].run != failing).then_some(failing);
        }
        let state = &self.pods[pod.name()];
        let is_slow = state.node == self.scenario.target() && self.has_fault(Fault::SlowPull);
        if state.purpose == Purpose::Preflight && is_slow {
            return None;
        }
        if matches!(state.purpose, Purpose::Preflight | Purpose::Command) {
            let node = state.node.clone();
            let is_failing = state.run == Run::PullFailing;
            let Some(image_id) = self.pull(pod, &node) else {
                return (!is_failing).then_some(Run::PullFailing);
            };
            self.pods.get_mut(pod.name()).unwrap().image_id = image_id;
        }
        Some(match self.run_init_container(pod) {
            Some(exit) => Run::Ended { at: self.now, exit },
            None => Run::Running { since: self.now },
        })
    }

    fn report_pod(&mut self, pod: &Object) {
        let state = &self.pods[pod.name()];
        if state.restarts > 0 && matches!(state.run, Run::Pending { .. }) {
            return;
        }
        let is_gone = state.has_finished() && pod.is_terminating();
        let is_ready = state.is_ready
            && (state.purpose != Purpose::Workload || self.node_is_ready(&state.node));
        let current = Some(Report {
            run: state.run.clone(),
            previous_message: state.previous_message,
            is_ready,
        });
        let mut pod = pod.clone();
        if is_gone || state.reported != current {
            let clock_error = self.machines[&state.node].clock_error;
            // A container that has restarted was not Ready in between, even if nobody saw that.
            let is_unchanged = state.reported.as_ref().is_some_and(|report| {
                let is_pulling = |run: &Run| matches!(run, Run::AppPullFailing(_));
                let is_same_run =
                    report.run == state.run || is_pulling(&report.run) && is_pulling(&state.run);
                report.is_ready == is_ready && is_same_run
            });
            let ready = if is_unchanged {
                pod["status"]["conditions"][0].clone()
            } else {
                ready_condition(is_ready, &local_timestamp(self.now, clock_error))
            };
            let mut value = pod.to_value();
            value["status"] = state.status(&ready, pod.is_terminating(), clock_error);
            self.pods.get_mut(pod.name()).unwrap().reported = current;
            pod = self.update(Kind::Pod, &pod, value, Actor::Kubernetes);
        }
        if is_gone {
            self.confirm_deletion(&pod);
        }
    }

    fn confirm_deletion(&mut self, pod: &Object) {
        let how = Deletion {
            foreground: false,
            grace: Some(0),
        };
        self.delete(Kind::Pod, pod, how, Actor::Kubernetes);
    }

    /// Ends the workloads of a node for good, as a graceful shutdown does.
    /// <https://kubernetes.io/docs/concepts/cluster-administration/node-shutdown/>
    pub(crate) fn terminate_workloads(&mut self, node: &str) {
        for pod in self.store.list(Kind::Pod) {
            let state = self.pods.get_mut(pod.name()).unwrap();
            if state.node == node && state.purpose == Purpose::Workload && !state.has_finished() {
                state.is_ready = false;
                state.run = Run::Ended {
                    at: self.now,
                    exit: Exit::new(143, ""),
                };
                self.report_pod(&pod);
            }
        }
    }

    /// Kills the containers that wait for the watchdog, and reports that before the machine goes
    /// down, as a kubelet may during an orderly shutdown.
    pub(crate) fn kill_waiting_containers(&mut self, node: &str) {
        for pod in self.store.list(Kind::Pod) {
            let state = self.pods.get_mut(pod.name()).unwrap();
            if state.node == node && state.run == Run::Initializing {
                let exit = Exit {
                    init_container: Some(WATCHDOG_CONTAINER),
                    ..Exit::new(143, "")
                };
                state.run = Run::Ended { at: self.now, exit };
                self.report_pod(&pod);
            }
        }
    }

    /// Ends the containers of a machine that goes down. They restart if their policy says so.
    pub(crate) fn interrupt_pods(&mut self, node: &str) {
        let now = self.now;
        for state in self.pods.values_mut().filter(|state| state.node == node) {
            state.is_ready = false;
            if state.run == Run::Initializing {
                let exit = Exit {
                    init_container: Some(WATCHDOG_CONTAINER),
                    ..Exit::new(255, "")
                };
                state.run = Run::Ended { at: now, exit };
            }
            // The kubelet keeps its back-off in memory.
            if matches!(state.run, Run::AppPullFailing(_)) {
                state.run = Run::Pending { since: now };
            }
            if let Run::Running { since } = state.run {
                if state.purpose == Purpose::Workload {
                    state.restarts += 1;
                    state.lost_run = Some(LostRun::new(since, now));
                }
                let restarts = state
                    .replica
                    .is_none_or(|replica| self.apps.all[replica.app].owner.restarts_containers());
                state.run = match state.purpose {
                    Purpose::Workload | Purpose::Reboot if restarts => Run::Pending { since: now },
                    _ => Run::Ended {
                        at: now,
                        exit: Exit::new(255, ""),
                    },
                };
            }
        }
    }
}
