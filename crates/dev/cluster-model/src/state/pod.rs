//! What really happens in a Pod, and the status that a kubelet reports for it.

use api_types::names::{AGENT_CONTAINER, CONTAINER_NAME, WATCHDOG_CONTAINER};
use serde_json::{Value, json};

use crate::state::app::Replica;
use crate::state::pull::FailedPull;
use crate::time::{Seconds, local_timestamp};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Workload,
    Preflight,
    Command,
    Reboot,
    Verify,
    /// It confirms or cancels a change.
    Resolve,
}

/// How a container ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Exit {
    pub(crate) code: i32,
    pub(crate) message: String,
    /// The name of the init container, if an init container has failed and the main container never
    /// started.
    pub(crate) init_container: Option<&'static str>,
}

impl Exit {
    pub(crate) fn new(code: i32, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
            init_container: None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Run {
    Pending {
        since: Seconds,
    },
    /// A Pod of an operation cannot get its image.
    PullFailing,
    AppPullFailing(FailedPull),
    /// The container runtime of the node does not work.
    StartFailing,
    /// The init container of the watchdog is waiting.
    Initializing,
    Running {
        since: Seconds,
    },
    Ended {
        at: Seconds,
        exit: Exit,
    },
}

/// A run of a container that a reboot or a crash has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LostRun {
    pub(crate) ended: Seconds,
    pub(crate) lasted: Seconds,
}

impl LostRun {
    /// A container that runs at the start of a scenario has been running for a day.
    pub(crate) fn new(since: Seconds, ended: Seconds) -> Self {
        let before_start = if since == 0 { 86_400 } else { 0 };
        Self {
            ended,
            lasted: ended - since + before_start,
        }
    }
}

/// The crashes of a container that works for a while after each start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CrashLoop {
    pub(crate) crashes: u32,
    pub(crate) first_crash: Seconds,
    pub(crate) last_run: LostRun,
    /// When the back-off after the last crash ends.
    pub(crate) restart: Seconds,
}

/// The facts of which a Pod's status is made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) run: Run,
    pub(crate) previous_message: Option<&'static str>,
    pub(crate) is_ready: bool,
}

#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct PodState {
    pub(crate) purpose: Purpose,
    /// UID of the NodeOp. Empty for workloads.
    pub(crate) operation: String,
    /// Empty while the Pod is not scheduled.
    pub(crate) node: String,
    pub(crate) created: Seconds,
    pub(crate) run: Run,
    /// When the host first rejected the reboot request of this Pod.
    pub(crate) reboot_rejected_at: Option<Seconds>,
    /// The termination message of the container's previous run.
    pub(crate) previous_message: Option<&'static str>,
    /// The image that the kubelet has got for the Pod. Empty before it starts.
    pub(crate) image_id: String,
    pub(crate) has_sidecar: bool,
    /// What it is in its application.
    pub(crate) replica: Option<Replica>,
    /// The only node on which it can run.
    pub(crate) pin: Option<&'static str>,
    /// Whether it works now, whatever its status shows.
    pub(crate) is_ready: bool,
    /// Whether its init container has confirmed a change.
    pub(crate) has_confirmed: bool,
    /// How often a boot has restarted its container.
    pub(crate) restarts: u32,
    pub(crate) lost_run: Option<LostRun>,
    pub(crate) crash_loop: Option<CrashLoop>,
    pub(crate) was_evicted: bool,
    /// What the Pod's status shows.
    pub(crate) reported: Option<Report>,
}

impl PodState {
    pub(crate) fn has_finished(&self) -> bool {
        matches!(self.run, Run::Ended { .. })
    }

    /// Returns its status with this Ready condition, by a clock that is `clock_error` s ahead.
    pub(crate) fn status(&self, ready: &Value, is_terminating: bool, clock_error: i64) -> Value {
        let timestamp = |at| local_timestamp(at, clock_error);
        let main = match self.purpose {
            Purpose::Reboot => AGENT_CONTAINER,
            Purpose::Workload => "app",
            _ => CONTAINER_NAME,
        };
        let container = |name: &str, state: Value| {
            json!({
                "name": name, "state": state, "ready": ready["status"] == "True",
                "restartCount": self.restarts, "image": "", "imageID": self.image_id,
            })
        };
        let waiting = |reason: &str| json!({"waiting": {"reason": reason}});
        let (phase, state) = match &self.run {
            Run::Pending { .. } => ("Pending", waiting("ContainerCreating")),
            Run::PullFailing => ("Pending", waiting("ImagePullBackOff")),
            // A Pod that has run before stays in the `Running` phase.
            Run::AppPullFailing(failed) if self.restarts > 0 => ("Running", failed.state()),
            Run::AppPullFailing(failed) => ("Pending", failed.state()),
            Run::StartFailing => ("Pending", waiting("CreateContainerError")),
            Run::Initializing => {
                return json!({
                    "phase": "Pending",
                    "initContainerStatuses": [container(WATCHDOG_CONTAINER, json!({"running": {}}))],
                    "containerStatuses": [container(main, waiting("PodInitializing"))],
                });
            }
            Run::Running { since } => (
                "Running",
                json!({"running": {"startedAt": timestamp(*since)}}),
            ),
            Run::Ended { at, exit } => {
                let (phase, reason) = match exit.code {
                    0 => ("Succeeded", "Completed"),
                    255 => ("Failed", "Unknown"),
                    _ => ("Failed", "Error"),
                };
                let state = json!({"terminated": {
                    "exitCode": exit.code, "reason": reason, "message": exit.message,
                    "finishedAt": timestamp(*at),
                }});
                if let Some(name) = exit.init_container {
                    return json!({
                        "phase": phase,
                        "initContainerStatuses": [container(name, state)],
                        "containerStatuses": [container(main, waiting("PodInitializing"))],
                    });
                }
                (phase, state)
            }
        };
        let mut containers = vec![container(main, state)];
        if let Some(LostRun { ended, lasted }) = self.lost_run {
            containers[0]["lastState"] = json!({"terminated": {
                "exitCode": 255, "reason": "Unknown", "finishedAt": timestamp(ended),
                "startedAt": local_timestamp(ended, clock_error - lasted.cast_signed()),
            }});
        }
        if let Some(message) = self.previous_message {
            containers[0]["lastState"] = json!({"terminated": {"exitCode": 1, "message": message}});
            containers[0]["restartCount"] = json!(self.restarts + 1);
            if phase == "Running" {
                containers[0]["state"] = waiting("CrashLoopBackOff");
                if self.purpose == Purpose::Workload {
                    containers[0]["state"]["waiting"]["message"] =
                        json!("back-off 10s restarting failed container=app");
                }
            }
        }
        if let Some(crash_loop) = self.crash_loop {
            let LostRun { ended, lasted } = crash_loop.last_run;
            containers[0]["restartCount"] = json!(self.restarts + crash_loop.crashes);
            containers[0]["lastState"] = json!({"terminated": {
                "exitCode": 1, "reason": "Error", "startedAt": timestamp(ended - lasted),
                "finishedAt": timestamp(ended),
            }});
        }
        let sidecar_runs = self.has_sidecar && phase == "Succeeded" && !is_terminating;
        if sidecar_runs {
            containers.push(container("sidecar", json!({"running": {}})));
        }
        let mut ready = ready.clone();
        if self.purpose == Purpose::Workload && !self.is_ready && !self.has_finished() {
            ready["reason"] = json!("ContainersNotReady");
            ready["message"] = json!("containers with unready status: [app]");
        }
        let mut status = json!({
            "phase": if sidecar_runs { "Running" } else { phase },
            "conditions": [ready],
            "containerStatuses": containers,
        });
        if self.has_confirmed {
            let state = json!({"terminated": {"exitCode": 0}});
            status["initContainerStatuses"] = json!([container(WATCHDOG_CONTAINER, state)]);
        }
        status
    }
}
