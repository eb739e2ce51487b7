//! Kubelets: run the Pods of their machine, and report them while they can reach the API server.

use api_types::names::{LABEL_NODEOP, LABEL_PREFLIGHT, LABEL_REBOOT};
use serde_json::Value;

use crate::state::faults::Fault;
use crate::state::machine::Power;
use crate::state::pod::{Exit, PodState, Purpose, Run};
use crate::store::{Kind, Object, text};
use crate::time::{Seconds, seconds};
use crate::world::{Actor, Deletion, World};

/// Time that a workload takes to shut down.
const SHUTDOWN: Seconds = 4;
/// Time after which Kubernetes removes the Pods of a deleted Node.
const POD_GC_DELAY: Seconds = 60;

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
            reported: None,
        }
    }

    pub(crate) fn run_kubelets(&mut self) {
        for pod in self.store.list(Kind::Pod) {
            let node = self.pods[pod.name()].node.clone();
            if node.is_empty() {
                continue;
            }
            if let Some(deleted) = self.history.node_deleted_at(&node)
                && self.pods[pod.name()].created <= deleted + POD_GC_DELAY
            {
                if self.is_due(deleted + POD_GC_DELAY) && self.api_up_since.is_some() {
                    self.confirm_deletion(&pod);
                }
                continue;
            }
            if self.machines[&node].power != Power::On {
                continue;
            }
            if let Some(run) = self.advance(&pod) {
                self.pods.get_mut(pod.name()).unwrap().run = run;
                self.wake();
            }
            if self.api_up_since.is_some() && self.machines[&node].power == Power::On {
                self.report_pod(&pod);
            }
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
                self.is_due(deleted + SHUTDOWN.min(grace))
                    .then(|| Exit::new(143, ""))?
            }
            _ if pod.is_terminating() => Exit::new(137, ""),
            Run::Running { since } => self.run_container(pod, since)?,
            Run::Pending { .. } | Run::PullFailing => return self.start(pod),
        };
        Some(Run::Ended { at, exit })
    }

    fn start(&mut self, pod: &Object) -> Option<Run> {
        let state = &self.pods[pod.name()];
        if let Run::Pending { since } = state.run
            && !self.is_due(since + 1)
        {
            return None;
        }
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
        let state = self.pods.get_mut(pod.name()).unwrap();
        let is_gone = state.has_finished() && pod.is_terminating();
        let mut pod = pod.clone();
        let current = Some((state.run.clone(), state.previous_message));
        if is_gone || state.reported != current {
            state.reported = current;
            let mut value = pod.to_value();
            value["status"] = state.status(pod.is_terminating());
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

    /// Ends the containers of a machine that goes down. They restart if their policy says so.
    pub(crate) fn interrupt_pods(&mut self, node: &str) {
        let now = self.now;
        for state in self.pods.values_mut().filter(|state| state.node == node) {
            if matches!(state.run, Run::Running { .. }) {
                state.run = match state.purpose {
                    Purpose::Workload | Purpose::Reboot => Run::Pending { since: now },
                    _ => Run::Ended {
                        at: now,
                        exit: Exit::new(255, ""),
                    },
                };
            }
        }
    }
}
