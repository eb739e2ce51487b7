//! All four controllers on a cluster with simulated nodes, and work for each controller.

use std::ops::Deref;
use std::time::Duration;

use api_types::names::{LABEL_REBOOT, VALUE_TRUE};
use api_types::nodeconfig::NodeConfig;
use api_types::nodeop::NodeOp;
use api_types::nodeopupgrade::NodeOpUpgrade;
use api_types::osartifact::OSArtifact;
use e2e::cluster::{Cluster, ControlPlane, SIMULATED_ANNOTATION};
use e2e::objects;
use e2e::operator::Spec;
use e2e::supervisor::ProcessHandle;
use e2e::wait::{self, eventually};
use e2e::world::Namespaced;
use k8s_openapi::api::core::v1::{PersistentVolume, Pod};
use kube::Api;
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use serde_json::{Value, json};

use super::http::http;

const NODES: usize = 4;
/// The node that never comes back from its reboot.
const REBOOTS_FOREVER: &str = "worker-3";

pub(crate) struct World {
    pub(crate) controllers: Vec<Running>,
    base: e2e::world::World<NodeOp>,
}

impl Deref for World {
    type Target = e2e::world::World<NodeOp>;

    fn deref(&self) -> &Self::Target {
        &self.base
    }
}

/// A running controller.
pub(crate) struct Running {
    pub(crate) name: String,
    /// Address of the admin server.
    pub(crate) address: String,
    spec: Spec,
    process: ProcessHandle,
}

impl Running {
    /// Waits until a process is ready. `earlier` is what other processes have written to its log,
    /// and `leading` is the expected value of its gauge.
    async fn new(spec: Spec, process: ProcessHandle, earlier: &str, leading: u8) -> Self {
        let name = process.name().to_owned();
        let address = eventually("the controller logs its admin address", async || {
            let log = std::fs::read_to_string(process.log()).unwrap_or_default();
            let (first, _) = log.strip_prefix(earlier).unwrap_or(&log).split_once('\n')?;
            let first: Value = serde_json::from_str(first).unwrap();
            first["admin_address"].as_str().map(str::to_owned)
        })
        .await;
        eventually("the controller is ready", async || {
            let ready = http(&address, "/readyz").await?;
            let line = format!("leader_election_leading{{controller=\"{name}\"}} {leading}");
            let metrics = http(&address, "/metrics").await?;
            (ready == "ok\n" && metrics.contains(&line)).then_some(())
        })
        .await;
        Self {
            name,
            address,
            spec,
            process,
        }
    }

    /// Starts a second replica.
    pub(crate) async fn standby(&self, cluster: &Cluster) -> Self {
        let spec = self.spec.clone().identity("standby");
        let process = spec.start(cluster).await.unwrap();
        Self::new(spec, process, "", 0).await
    }

    /// Kills the process, and starts one that takes over its Lease.
    pub(crate) async fn restart(&self, cluster: &Cluster) -> Self {
        self.process.kill().unwrap();
        self.process.wait().await.unwrap();
        let earlier = self.log();
        let process = self.spec.start(cluster).await.unwrap();
        Self::new(self.spec.clone(), process, &earlier, 1).await
    }

    /// Returns the log.
    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.process.log()).unwrap()
    }

    /// Returns the metrics.
    pub(crate) async fn metrics(&self) -> String {
        http(&self.address, "/metrics").await.unwrap()
    }
}

impl World {
    pub(crate) async fn start() -> Self {
        let specs = [
            Spec::nodeop(),
            Spec::new("upgrade-controller"),
            Spec::new("artifact-controller").arguments(["--worker-image=worker"]),
            Spec::new("node-labeller").arguments(["--detect-image=detect"]),
        ]
        .map(|spec| spec.arguments(["--log-format=json"]));
        let (cluster, processes) = Cluster::builder()
            .control_plane(ControlPlane::Full)
            .simulated_nodes(0)
            .stages(include_str!("stages.yaml"))
            .controllers(specs.clone())
            .start()
            .await
            .unwrap();
        let mut controllers = Vec::new();
        for (spec, process) in specs.into_iter().zip(processes) {
            controllers.push(Running::new(spec, process, "", 1).await);
        }
        Self {
            controllers,
            base: e2e::world::World::new(&cluster, "observe").await,
        }
    }

    /// Creates work of every kind. Nodes are labeled, images are built, one command succeeds and
    /// one fails. Of four upgrades, one completes on worker-0, one waits for its window on
    /// worker-1, one falls back on worker-2, and one still waits for the reboot of worker-3. A
    /// NodeConfig selects no node.
    pub(crate) async fn work(&self) {
        for index in 0..NODES {
            self.join(&format!("worker-{index}")).await;
        }
        eventually("every node is labeled", async || {
            let labels = ListParams::default().labels("kairos.io/managed=true");
            let nodes = self.node_api().list(&labels).await.unwrap();
            (nodes.items.len() == NODES).then_some(())
        })
        .await;
        tokio::select! {
            () = self.simulate_reboots() => {}
            () = async { tokio::join!(self.operate(), self.build()); } => {}
        }
    }

    async fn join(&self, name: &str) {
        let node =
            json!({"metadata": {"name": name, "annotations": {SIMULATED_ANNOTATION: "fake"}}});
        objects::create(&self.node_api(), node).await;
        let pod = json!({
            "metadata": {"name": format!("on-{name}")},
            "spec": {"nodeName": name, "containers": [{"name": "work", "image": "work"}]},
        });
        eventually("the namespace has its service account", async || {
            let pod = serde_json::from_value(pod.clone()).unwrap();
            self.api::<Pod>()
                .create(&PostParams::default(), &pod)
                .await
                .ok()
        })
        .await;
    }

    /// Simulates reboots: a node with a reboot Pod for its boot gets a new boot ID at once.
    async fn simulate_reboots(&self) {
        let reboots = ListParams::default().labels(&format!("{LABEL_REBOOT}={VALUE_TRUE}"));
        let nodes = self.node_api();
        loop {
            for pod in self.api::<Pod>().list(&reboots).await.unwrap() {
                let spec = pod.spec.unwrap();
                let node = spec.node_name.unwrap();
                if node == REBOOTS_FOREVER {
                    continue;
                }
                let found = self.node(&node).await;
                let boot = found.status.unwrap().node_info.unwrap().boot_id;
                if spec.containers[0]
                    .args
                    .iter()
                    .flatten()
                    .any(|id| *id == boot)
                {
                    let info = json!({"status": {"nodeInfo": {"bootID": format!("after-{boot}")}}});
                    let params = PatchParams::default();
                    nodes
                        .patch_status(&node, &params, &Patch::Strategic(&info))
                        .await
                        .unwrap();
                }
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }

    async fn operate(&self) {
        let one = |number: usize| {
            json!({
                "matchLabels": {"kubernetes.io/hostname": format!("worker-{number}")},
            })
        };
        for index in 0..NODES {
            let name = format!("worker-{index}");
            let labels = json!({"metadata": {"labels": {"kubernetes.io/hostname": name}}});
            objects::patch(&self.node_api(), &name, labels).await;
        }
        self.operation("restart", json!({
            "command": ["true"], "nodeSelector": one(0), "cordon": true, "rebootOnSuccess": true,
            "drainOptions": {"enabled": true, "force": true, "gracePeriodSeconds": 0},
        }))
        .await;
        self.operation(
            "broken",
            json!({
                "command": ["false"], "image": "fails", "backoffLimit": 0, "nodeSelector": one(1),
            }),
        )
        .await;
        for name in ["restart", "broken"] {
            self.has_phase::<NodeOp>(name, &["Completed", "Failed"])
                .await;
        }
        for (number, name) in ["done", "waiting", "failed", "running"]
            .into_iter()
            .enumerate()
        {
            let mut spec = json!({
                "image": "registry.example.com/kairos:v3.6.0", "nodeSelector": one(number),
                "rollbackOnFailure": false,
            });
            if name == "waiting" {
                spec["maintenanceWindows"] = json!([{"schedule": "0 3 29 2 *", "duration": "1m"}]);
            }
            let upgrade = json!({"metadata": {"name": name}, "spec": spec});
            self.create::<NodeOpUpgrade>(upgrade).await;
        }
        let spec = json!({"cloudConfig": "name: tuning", "nodeSelector": one(NODES)});
        let config = json!({"metadata": {"name": "tuning"}, "spec": spec});
        self.create::<NodeConfig>(config).await;
        for name in ["done", "failed"] {
            self.has_phase::<NodeOpUpgrade>(name, &["Completed", "Failed"])
                .await;
        }
    }

    async fn operation(&self, name: &str, spec: Value) {
        let node_op = json!({"metadata": {"name": name}, "spec": spec});
        self.create::<NodeOp>(node_op).await;
    }

    /// Builds one artifact that is exported, and one whose exporter fails.
    async fn build(&self) {
        for (name, image, phase) in [("image", "copy", "Ready"), ("unexported", "fails", "Error")] {
            let volume = json!({
                "metadata": {"name": format!("observe-{name}")},
                "spec": {
                    "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "100Gi"},
                    "storageClassName": "observe",
                    "hostPath": {"path": "/nowhere"},
                },
            });
            let volumes: Api<PersistentVolume> = Api::all(self.client.clone());
            objects::create(&volumes, volume).await;
            let exporter = json!({
                "backoffLimit": 0,
                "template": {"spec": {"containers": [{"name": "copy", "image": image}]}},
            });
            let artifact = json!({
                "metadata": {"name": name},
                "spec": {
                    "imageName": "quay.io/kairos/opensuse:v3.6.0", "iso": true,
                    "exporters": [exporter],
                    "volume": {"storageClassName": "observe"},
                },
            });
            self.create::<OSArtifact>(artifact).await;
            self.has_phase::<OSArtifact>(name, &[phase]).await;
        }
    }

    /// Waits until the object has one of these phases.
    async fn has_phase<K: Namespaced>(&self, name: &str, phases: &[&str]) {
        // An upgrade of several nodes has many steps.
        let has_phase = wait::within(4 * wait::TIMEOUT, async || {
            let object = self.api::<K>().get_opt(name).await.unwrap();
            let phase = serde_json::to_value(object).unwrap()["status"]["phase"].take();
            phases.iter().any(|expected| phase == *expected)
        });
        assert!(has_phase.await, "{name} is not {phases:?} in time");
    }
}
