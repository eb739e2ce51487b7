//! A cluster with simulated nodes for one measurement.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use api_types::names::LABEL_REBOOT;
use api_types::nodeop::{NodeOp, NodeOpStatus};
use e2e::cluster::{Cluster, ControlPlane, simulated_node};
use e2e::operator::{self, Spec};
use e2e::supervisor::ProcessHandle;
use e2e::wait;
use futures::StreamExt as _;
use k8s_openapi::api::apps::v1::ReplicaSet;
use k8s_openapi::api::core::v1::{Node, Pod, ServiceAccount};
use kube::api::{Patch, PatchParams, PostParams};
use kube::runtime::WatchStreamExt as _;
use kube::runtime::wait::await_condition;
use kube::runtime::watcher::{self, watcher};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// Timeout of an operation.
pub(crate) const TIMEOUT: Duration = Duration::from_mins(20);
/// The boot ID of every node after its reboot.
pub(crate) const SECOND_BOOT: &str = "second-boot";
/// The boot ID with which every node starts, so that recorded reboot Pods fit another cluster.
const FIRST_BOOT: &str = "first-boot";
/// With these stages, Pods of Jobs succeed after 300 ms.
const STAGES: &str = include_str!("../tests/kwok/kwok_nodeop/stages.yaml");
const CONTROLLER: &str = "nodeop-controller";
/// Label of the nodes, with the value `selected` or `spare`.
const ROLE_LABEL: &str = "bench";
/// Name of the NodeOp and of each ReplicaSet.
pub(crate) const NAME: &str = "bench";
/// Number of workloads in [`Workload::Stuck`] and [`Workload::Broken`].
pub(crate) const STUCK_WORKLOADS: usize = 10;

/// What runs on each selected node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Workload {
    None,
    /// One Pod of a ReplicaSet, whose replacement starts on a spare node.
    Evictable,
    /// One Pod whose PDB allows no disruption, because another replica cannot be scheduled.
    Blocked,
    /// One Pod each of several workloads in as many namespaces, whose replacements never start.
    Stuck,
    /// Like `Stuck`, but the first node has no Pods. The replacements start on the first node, and
    /// never become Ready.
    Broken,
}

/// Numbers of the controller's requests so far.
pub(crate) struct Requests {
    pub(crate) all: usize,
    pub(crate) events: usize,
}

pub(crate) struct Fixture {
    pub(crate) client: Client,
    /// The nodes that the NodeOp selects.
    pub(crate) selected: Vec<String>,
    pub(crate) settle: Duration,
    reboots: JoinHandle<()>,
    cluster: Cluster,
}

impl Fixture {
    /// Starts a cluster with `nodes` nodes, of which the NodeOp selects the first `selected`.
    pub(crate) async fn start(
        nodes: usize,
        selected: usize,
        workload: Workload,
        settle: Duration,
    ) -> anyhow::Result<Self> {
        let builder = Cluster::builder()
            .control_plane(ControlPlane::Full)
            .stages(STAGES)
            .simulated_nodes_with(nodes, move |index| node(index, selected))
            // Node leases would take most of the CPU of a small machine.
            .simulator_argument("--node-lease-duration-seconds=0")
            .controller_manager_argument("--node-monitor-grace-period=10h");
        let cluster = Box::pin(builder.start()).await?;
        operator::install(&cluster, &["nodeop-controller"]).await?;
        let client = cluster.client()?;
        let fixture = Self {
            selected: (0..selected).map(node_name).collect(),
            settle,
            reboots: tokio::spawn(simulate_reboots(client.clone())),
            client,
            cluster,
        };
        if matches!(workload, Workload::Stuck | Workload::Broken) {
            for index in 0..STUCK_WORKLOADS {
                let name = format!("team-{index}");
                let namespace =
                    json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
                fixture.apply(namespace).await?;
                fixture.deploy(&name, workload).await?;
            }
        } else {
            fixture.deploy("default", workload).await?;
        }
        sleep(settle).await;
        Ok(fixture)
    }

    async fn deploy(&self, namespace: &str, workload: Workload) -> anyhow::Result<()> {
        let accounts: Api<ServiceAccount> = Api::namespaced(self.client.clone(), namespace);
        let has_account = wait::until(async || accounts.get("default").await.is_ok()).await;
        ensure!(has_account, "the default ServiceAccount was not created");
        // The stages leave a Pod with the image `unpullable` Pending.
        let (nodes, replacement_image) = match (workload, &self.selected[..]) {
            (Workload::Broken, [_, others @ ..]) => (others, "unpullable"),
            (_, all) => (all, "app"),
        };
        let count = nodes.len();
        let (replicas, replacement_role) = match workload {
            Workload::None => return Ok(()),
            Workload::Evictable => (count, "spare"),
            Workload::Blocked => (count + 1, "nowhere"),
            Workload::Stuck => (count, "nowhere"),
            Workload::Broken => (count, "selected"),
        };
        let labels = json!({"app": NAME});
        let containers = |image| json!([{"name": "app", "image": image}]);
        // The ReplicaSet adopts these Pods, so each of the nodes has exactly one.
        for node in nodes {
            self.apply(json!({
                "apiVersion": "v1", "kind": "Pod",
                "metadata": {"name": workload_pod(node), "namespace": namespace, "labels": labels},
                "spec": {"nodeName": node, "containers": containers("app")},
            }))
            .await?;
        }
        let spec = json!({"nodeSelector": {ROLE_LABEL: replacement_role},
            "containers": containers(replacement_image)});
        let metadata = json!({"name": NAME, "namespace": namespace});
        self.apply(json!({
            "apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": metadata,
            "spec": {
                "replicas": replicas,
                "selector": {"matchLabels": labels},
                "template": {"metadata": {"labels": labels}, "spec": spec},
            },
        }))
        .await?;
        let sets: Api<ReplicaSet> = Api::namespaced(self.client.clone(), namespace);
        let is_ready = wait::until(async || {
            let status = sets.get(NAME).await.ok().and_then(|set| set.status);
            status.and_then(|status| status.ready_replicas) == i32::try_from(count).ok()
        })
        .await;
        ensure!(is_ready, "the Pods of the workload did not become Ready");
        if workload == Workload::Blocked {
            self.apply(json!({
                "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": metadata,
                "spec": {"maxUnavailable": 1, "selector": {"matchLabels": labels}},
            }))
            .await?;
        }
        Ok(())
    }

    async fn apply(&self, object: Value) -> anyhow::Result<()> {
        self.cluster.apply_yaml(&object.to_string()).await.map(drop)
    }

    pub(crate) async fn start_controller(&self) -> anyhow::Result<ProcessHandle> {
        let spec = Spec::new(CONTROLLER).arguments(["--agent-image=agent"]);
        let controller = spec.start(&self.cluster).await?;
        sleep(self.settle).await;
        Ok(controller)
    }

    /// Creates the NodeOp for the selected nodes, with these further fields.
    pub(crate) async fn create_node_op(&self, mut spec: Value) -> anyhow::Result<NodeOp> {
        spec["command"] = json!(["true"]);
        spec["image"] = json!("bench");
        spec["nodeSelector"] = json!({"matchLabels": {ROLE_LABEL: "selected"}});
        let node_op = serde_json::from_value(json!({
            "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeOp",
            "metadata": {"name": NAME}, "spec": spec,
        }))?;
        let api: Api<NodeOp> = Api::default_namespaced(self.client.clone());
        Ok(timeout(TIMEOUT, api.create(&PostParams::default(), &node_op)).await??)
    }

    /// Waits until `holds` is true for the status of the NodeOp, and returns that status.
    pub(crate) async fn wait_for_status(
        &self,
        holds: impl Fn(&NodeOpStatus) -> bool,
    ) -> anyhow::Result<NodeOpStatus> {
        let api: Api<NodeOp> = Api::default_namespaced(self.client.clone());
        let condition = |node_op: Option<&NodeOp>| {
            let status = node_op.and_then(|node_op| node_op.status.as_ref());
            status.is_some_and(&holds)
        };
        let found = timeout(TIMEOUT, await_condition(api, NAME, condition))
            .await
            .with_context(|| format!("the NodeOp did not get there within {TIMEOUT:?}"))??;
        found
            .and_then(|node_op| node_op.status)
            .context("the NodeOp is gone")
    }

    pub(crate) fn requests(&self) -> anyhow::Result<Requests> {
        let audit = self.cluster.audit_of(&operator::user(CONTROLLER))?;
        let audit = audit.filter(|request| request.object_ref.resource != "leases");
        Ok(Requests {
            all: audit.count(),
            events: audit.resource("events").count(),
        })
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        self.reboots.abort();
    }
}

/// Returns the name of the workload's Pod on a selected node.
pub(crate) fn workload_pod(node: &str) -> String {
    format!("app-{node}")
}

fn node_name(index: usize) -> String {
    format!("node-{index}")
}

fn node(index: usize, selected: usize) -> Node {
    let mut node = simulated_node(&node_name(index));
    let role = if index < selected {
        "selected"
    } else {
        "spare"
    };
    node.labels_mut()
        .insert(ROLE_LABEL.to_owned(), role.to_owned());
    let status = node.status.get_or_insert_default();
    FIRST_BOOT.clone_into(&mut status.node_info.get_or_insert_default().boot_id);
    node
}

/// Gives a node a new boot ID as soon as a reboot Pod runs on it.
async fn simulate_reboots(client: Client) {
    let pods: Api<Pod> = Api::default_namespaced(client.clone());
    let nodes: Api<Node> = Api::all(client);
    let config = watcher::Config::default()
        .labels(LABEL_REBOOT)
        .fields("status.phase=Running");
    let mut running = watcher(pods, config)
        .default_backoff()
        .applied_objects()
        .boxed();
    let rebooted = Patch::Strategic(json!({"status": {"nodeInfo": {"bootID": SECOND_BOOT}}}));
    // An interrupted watch resumes by itself.
    while let Some(pod) = running.next().await {
        if let Some(node) = pod.ok().and_then(|pod| pod.spec?.node_name)
            && let Err(error) = nodes
                .patch_status(&node, &PatchParams::default(), &rebooted)
                .await
        {
            eprintln!("failed to simulate the reboot of {node}: {error}");
        }
    }
}
