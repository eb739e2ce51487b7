//! The kubelet and the node agent of all simulated nodes. It reports what they would report, and
//! runs nothing. It sends no heartbeats, which would take most of the CPU of a small machine.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use api_types::agent::node_config::ConfigCode;
use api_types::agent::{StepResult, UpgradeCode, watchdog_armed};
use api_types::names::{DOWNLOAD_POD, ENV_PREVIEW, LABEL_NODEOP, LABEL_REBOOT};
use api_types::{ImageReference, PodExt as _};
use e2e::operator::DETECT_NAMESPACE;
use futures::StreamExt as _;
use k8s_openapi::api::core::v1::{Container, Node, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, Preconditions};
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{Config, watcher};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::objects::{DIGEST, RELEASE, VERSION};

/// How long a Pod runs that is not part of a workload, and how long a node reboots.
const RUN_TIME: Duration = Duration::from_millis(300);
const MAX_REQUESTS: usize = 32;
/// What a builder Pod reports for an ISO of twelve bytes.
const BUILT_FILES: &str = r#"{"files":[[12,"q6urq6urq6urq6urq6urq6urq6urq6urq6urq6urq6s"]]}"#;

/// What a row can change about the nodes, and how far they have got.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct State {
    /// The number of commands that have started on any node.
    pub(crate) started_commands: usize,
    /// Only this many of them may finish. The others run until the limit is raised.
    pub(crate) command_limit: Option<usize>,
    /// New Pods of workloads stay Pending.
    pub(crate) holds_workloads: bool,
    /// The verification of an upgrade fails.
    pub(crate) rejects_image: bool,
}

pub(crate) struct Kubelet {
    pub(crate) state: watch::Sender<State>,
    client: Client,
    requests: Semaphore,
}

/// The state of the containers of a Pod.
#[derive(Clone, Copy)]
enum Stage<'a> {
    Running { restarts: i32 },
    Ended(Result<&'a str, &'a str>),
}

impl Kubelet {
    pub(crate) fn new(client: Client) -> Self {
        Self {
            state: watch::Sender::default(),
            client,
            requests: Semaphore::new(MAX_REQUESTS),
        }
    }

    /// Starts and removes Pods until this future is dropped.
    pub(crate) async fn run(self: Arc<Self>) {
        let scheduled = Config::default().fields("spec.nodeName!=");
        let mut pods = watcher(Api::<Pod>::all(self.client.clone()), scheduled)
            .default_backoff()
            .applied_objects()
            .boxed();
        let mut handled = HashSet::new();
        let mut tasks = JoinSet::new();
        while let Some(pod) = pods.next().await {
            // An interrupted watch resumes by itself.
            if let Ok(pod) = pod
                && handled.insert((pod.uid(), pod.is_terminating()))
            {
                tasks.spawn(Arc::clone(&self).handle(pod));
            }
            while tasks.try_join_next().is_some() {}
        }
    }

    async fn handle(self: Arc<Self>, pod: Pod) {
        let result = if pod.is_terminating() {
            self.remove(&pod).await
        } else if pod.restart_policy() == Some("Always") || pod.name_any().starts_with(DOWNLOAD_POD)
        {
            self.until(|state| !state.holds_workloads).await;
            self.report(&pod, Stage::Running { restarts: 0 }).await
        } else {
            self.run_to_completion(&pod).await
        };
        match result {
            // The Pod is gone, or another one has its name.
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409 | 422) => {}
            Err(error) => eprintln!("failed to simulate {}: {error}", pod.name_any()),
            Ok(()) => {}
        }
    }

    /// Waits until `holds` is true for the state.
    pub(crate) async fn until(&self, holds: impl FnMut(&State) -> bool) {
        // This fails only without a sender.
        drop(self.state.subscribe().wait_for(holds).await);
    }

    async fn run_to_completion(&self, pod: &Pod) -> kube::Result<()> {
        self.report(pod, Stage::Running { restarts: 0 }).await?;
        if is_owned_by(pod, "Job") {
            let mut earlier = 0;
            self.state.send_modify(|state| {
                earlier = state.started_commands;
                state.started_commands += 1;
            });
            self.until(|state| state.command_limit.is_none_or(|limit| earlier < limit))
                .await;
        }
        sleep(RUN_TIME).await;
        if pod.labels().contains_key(LABEL_REBOOT) {
            self.reboot(pod).await?;
        }
        let state = *self.state.borrow();
        let result = termination_message(pod, state);
        let result = result.as_deref().map_err(String::as_str);
        self.report(pod, Stage::Ended(result)).await
    }

    /// Gives the Pod's node another boot ID, and restarts the workloads that are left there.
    async fn reboot(&self, pod: &Pod) -> kube::Result<()> {
        let node = pod.node_name().unwrap_or_default();
        let booted = Patch::Merge(json!({"status": {"nodeInfo": {"bootID": pod.uid()}}}));
        Api::<Node>::all(self.client.clone())
            .patch_status(node, &PatchParams::default(), &booted)
            .await?;
        let on_node = ListParams::default()
            .fields(&format!("spec.nodeName={node},status.phase=Running"))
            .labels(&format!("!{LABEL_NODEOP}"));
        for pod in Api::<Pod>::all(self.client.clone()).list(&on_node).await? {
            let earlier = pod.app_statuses().map(|status| status.restart_count).max();
            let restarts = earlier.unwrap_or_default() + 1;
            self.report(&pod, Stage::Running { restarts }).await?;
        }
        Ok(())
    }

    async fn report(&self, pod: &Pod, stage: Stage<'_>) -> kube::Result<()> {
        let _permit = self.requests.acquire().await;
        let patch = json!({"metadata": {"uid": pod.uid()}, "status": status(pod, stage)});
        let parameters = PatchParams::default();
        self.api(pod)
            .patch_status(&pod.name_any(), &parameters, &Patch::Strategic(patch))
            .await
            .map(drop)
    }

    async fn remove(&self, pod: &Pod) -> kube::Result<()> {
        let _permit = self.requests.acquire().await;
        let at_once = DeleteParams::default()
            .grace_period(0)
            .preconditions(Preconditions {
                uid: pod.uid(),
                resource_version: None,
            });
        self.api(pod)
            .delete(&pod.name_any(), &at_once)
            .await
            .map(drop)
    }

    fn api(&self, pod: &Pod) -> Api<Pod> {
        Api::namespaced(self.client.clone(), &pod.namespace().unwrap_or_default())
    }
}

fn containers(pod: &Pod) -> impl Iterator<Item = &Container> {
    pod.spec.iter().flat_map(|spec| &spec.containers)
}

fn is_owned_by(pod: &Pod, kind: &str) -> bool {
    pod.owner_references()
        .iter()
        .any(|owner| owner.kind == kind)
}

/// Returns what the Pod's container says when it succeeds or fails.
fn termination_message(pod: &Pod, state: State) -> Result<String, String> {
    if pod.namespace().as_deref() == Some(DETECT_NAMESPACE) {
        return Ok(json!(BTreeMap::from(RELEASE)).to_string());
    }
    if is_owned_by(pod, "OSArtifact") {
        return Ok(BUILT_FILES.to_owned());
    }
    let is_preview = containers(pod)
        .flat_map(|container| container.env.iter().flatten())
        .any(|variable| variable.name == ENV_PREVIEW);
    let argv: Vec<&str> = containers(pod)
        .flat_map(|container| container.command.iter().chain(&container.args).flatten())
        .map(String::as_str)
        .collect();
    let with_version = |code, text| StepResult::new(code, text).with_version(Some(VERSION));
    let result = match argv[..] {
        [_, "upgrade", "preflight", ..] if is_preview => {
            StepResult::plain("The node can be upgraded.")
        }
        [_, "upgrade", "apply", ..] => watchdog_armed(1800),
        [_, "upgrade", "verify", ..] if state.rejects_image => {
            return Err(with_version(UpgradeCode::NoNetwork, "No gateway answers.").to_string());
        }
        [_, "upgrade", "verify", ..] => with_version(UpgradeCode::Upgraded, ""),
        [_, "node-config", "preflight", ..] => {
            StepResult::new(ConfigCode::ConfigChecked, "").with_version(Some("4f53cda18c2baa0c"))
        }
        _ => StepResult::default(),
    };
    Ok(result.to_string())
}

fn status(pod: &Pod, stage: Stage<'_>) -> Value {
    let now = Timestamp::now();
    let id = format!("containerd://{0}{0}", pod.uid().unwrap_or_default()).replace('-', "");
    let describe = |container: &Container, stage: Stage<'_>| {
        let image = container.image.as_deref().unwrap_or_default();
        let (container_state, restarts) = match stage {
            Stage::Running { restarts } => (json!({"running": {"startedAt": now}}), restarts),
            Stage::Ended(result) => {
                let (Ok(message) | Err(message)) = result;
                let end = json!({"exitCode": i32::from(result.is_err()), "message": message,
                    "startedAt": now, "finishedAt": now});
                (json!({"terminated": end}), 0)
            }
        };
        let is_running = matches!(stage, Stage::Running { .. });
        json!({
            "name": container.name, "containerID": id, "image": image, "state": container_state,
            "imageID": format!("{}@{DIGEST}", ImageReference::new(image).repository()),
            "ready": is_running, "started": is_running, "restartCount": restarts,
        })
    };
    let init_containers: Vec<Value> = pod
        .spec
        .iter()
        .flat_map(|spec| spec.init_containers.iter().flatten())
        .map(|container| describe(container, Stage::Ended(Ok(""))))
        .collect();
    let containers: Vec<Value> = containers(pod)
        .map(|container| describe(container, stage))
        .collect();
    let (phase, ready) = match stage {
        Stage::Running { .. } => ("Running", "True"),
        Stage::Ended(Ok(_)) => ("Succeeded", "False"),
        Stage::Ended(Err(_)) => ("Failed", "False"),
    };
    let conditions = [
        ("PodScheduled", "True"),
        ("PodReadyToStartContainers", ready),
        ("Initialized", "True"),
        ("ContainersReady", ready),
        ("Ready", ready),
    ]
    .map(|(kind, status)| json!({"type": kind, "status": status, "lastTransitionTime": now}));
    json!({
        "phase": phase, "startTime": pod.creation_timestamp(), "conditions": conditions,
        "hostIP": "10.0.0.1", "podIP": "10.42.0.1",
        "initContainerStatuses": init_containers, "containerStatuses": containers,
    })
}
