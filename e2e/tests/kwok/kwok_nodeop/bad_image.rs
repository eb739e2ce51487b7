//! Follows the troubleshooting page after an image that breaks ordinary Pods, with the automatic
//! rollback off. The scheduler, the PDB controller and the plugin are real, and the test plays the
//! machines.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use api_types::nodeop::{NodeOp, NodePhase};
use api_types::nodeopupgrade::{NodeOpUpgrade, UpgradePhase};
use e2e::objects;
use e2e::plugin::kairos;
use e2e::wait::TIMEOUT;
use e2e::world::{LABEL, is_cordoned};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use super::{World, start_cluster};

const PAGE: &str = include_str!("../../../../docs/troubleshooting.md");
const BAD: &str = "registry.example.com/kairos:v2";
const FIXED: &str = "registry.example.com/kairos:v3";

struct Machines {
    world: World,
    nodes: Vec<String>,
    /// For each node, the image of the operation that has last rebooted it.
    images: Mutex<BTreeMap<String, String>>,
}

impl Machines {
    fn running(&self, image: &str) -> Vec<String> {
        let images = self.images.lock().unwrap();
        images
            .iter()
            .filter(|(_, runs)| *runs == image)
            .map(|(node, _)| node.clone())
            .collect()
    }

    /// Reboots the nodes that are asked to, and starts their Pods. Never returns.
    async fn play(&self) {
        let world = &self.world;
        loop {
            for node in &self.nodes {
                if world.may_reboot(node).await
                    && let Some(pod) = world.reboot_pods(node).await.pop()
                {
                    let node_op: NodeOp = world.get(&pod.owner_references()[0].name).await;
                    self.images
                        .lock()
                        .unwrap()
                        .insert(node.clone(), node_op.spec.image.unwrap());
                    world.reboot(node).await;
                }
            }
            for pod in world.list::<Pod>().await {
                self.report(&pod).await;
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }

    /// kwok leaves the Pods of the application Pending, once it has set their start time.
    async fn report(&self, pod: &Pod) {
        let status = pod.status.as_ref().unwrap();
        if !pod.labels().contains_key("app") || status.start_time.is_none() {
            return;
        }
        let node = pod.spec.as_ref().unwrap().node_name.as_ref().unwrap();
        let (ready, state) = if self.running(BAD).contains(node) {
            ("False", json!({"waiting": {"reason": "CrashLoopBackOff"}}))
        } else {
            ("True", json!({"running": {}}))
        };
        let patch = Patch::Merge(json!({"status": {"phase": "Running",
            "conditions": [{"type": "Ready", "status": ready}],
            "containerStatuses": [{"name": "web", "state": state}]}}));
        let pods = self.world.api::<Pod>();
        // The Pod may have been evicted since the list.
        drop(
            pods.patch_status(&pod.name_any(), &PatchParams::default(), &patch)
                .await,
        );
    }

    /// Creates two replicas with a PDB.
    async fn deploy(&self) {
        let labels = json!({"app": "web"});
        let pod = json!({"nodeSelector": {LABEL: self.world.name()},
            "containers": [{"name": "web", "image": "unpullable"}]});
        let deployment = json!({"metadata": {"name": "web"},
            "spec": {"replicas": 2, "selector": {"matchLabels": labels},
                "template": {"metadata": {"labels": labels}, "spec": pod}}});
        self.world.create::<Deployment>(deployment).await;
        let pdb = json!({"metadata": {"name": "web"},
            "spec": {"maxUnavailable": 1, "selector": {"matchLabels": labels}}});
        self.world.create::<PodDisruptionBudget>(pdb).await;
        self.wait_until_healthy().await;
    }

    async fn wait_until_healthy(&self) {
        let deployments = self.world.api::<Deployment>();
        self.world
            .eventually("both replicas are Ready", async || {
                let status = deployments.get("web").await.unwrap().status?;
                (status.ready_replicas == Some(2)).then_some(())
            })
            .await;
        for node in &self.nodes {
            assert!(!is_cordoned(&self.world.node(node).await), "{node}");
        }
    }

    /// Waits for this phase of the upgrade, and returns its failed nodes.
    async fn wait_for(&self, phase: UpgradePhase) -> Vec<String> {
        let what = format!("the upgrade is {phase:?}");
        let status = self
            .world
            .until_status::<NodeOpUpgrade>("kairos", &what, |status| status.phase == Some(phase))
            .await;
        status
            .node_statuses
            .into_iter()
            .filter(|(_, entry)| entry.phase == NodePhase::Failed)
            .map(|(node, _)| node)
            .collect()
    }

    /// Runs a command of the page, with this node and the fixed image.
    async fn follow(&self, command: &str, node: &str) -> String {
        assert!(
            PAGE.contains(&format!("kubectl kairos {command}")),
            "{command}"
        );
        let command = command.replace("NODE", node).replace("IMAGE", FIXED);
        let args: Vec<&str> = command.split(' ').collect();
        let [output, _] = kairos(&self.world.cluster, self.world.name(), TIMEOUT, &args).await;
        output
    }
}

/// Lets the bad image fail, and calls `remedy` with the node that the status blames.
async fn after_bad_image(name: &str, remedy: impl AsyncFnOnce(&Machines, &str)) {
    // A broken application would hold back the operations of other tests in the same cluster.
    let world = World::new(&start_cluster().await, name).await;
    let machines = Machines {
        nodes: world.nodes(2, &[]).await,
        world,
        images: Mutex::default(),
    };
    let world = &machines.world;
    let story = async {
        machines.deploy().await;
        let spec = json!({"image": BAD, "workloadTimeoutSeconds": 20, "rollbackOnFailure": false,
            "nodeSelector": {"matchLabels": {LABEL: world.name()}}});
        world
            .create::<NodeOpUpgrade>(json!({"metadata": {"name": "kairos"}, "spec": spec}))
            .await;
        let failed = machines.wait_for(UpgradePhase::Failed).await;
        assert_eq!(failed, machines.running(BAD));
        assert_eq!(failed, machines.nodes[..1]);
        let shown = machines.follow("status kairos", "").await;
        println!("{shown}");
        for text in ["CrashLoopBackOff", &format!("rollback {}`", failed[0])] {
            assert!(shown.contains(text), "{shown}");
        }

        // The short timeout has served its purpose, and could fail a good image on a busy machine.
        let patient = json!({"spec": {"workloadTimeoutSeconds": null}});
        objects::patch(&world.api::<NodeOpUpgrade>(), "kairos", patient).await;
        remedy(&machines, &failed[0]).await;
        machines.wait_until_healthy().await;
        assert_eq!(machines.running(BAD), [""; 0]);
    };
    tokio::select! {
        () = Box::pin(machines.play()) => {}
        () = Box::pin(story) => {}
    }
}

#[tokio::test]
async fn rollback_restores_application() {
    after_bad_image("rolled-back", async |machines, failed| {
        machines.follow("rollback NODE", failed).await;
    })
    .await;
}

#[tokio::test]
async fn fixed_image_restores_application() {
    after_bad_image("fixed", async |machines, failed| {
        machines.follow("upgrade IMAGE --detach", failed).await;
        machines.wait_for(UpgradePhase::Completed).await;
        assert_eq!(machines.running(FIXED), machines.nodes);
    })
    .await;
}
