//! Upgrades nodes while Kubernetes refuses new Pods, or cannot compute a PodDisruptionBudget. A
//! missing Pod holds back every drain, so each test has a cluster of its own.

use std::time::Duration;

use api_types::nodeop::{NodeOp, NodePhase, NodeReason};
use api_types::nodeopupgrade::{NodeOpUpgrade, NodeOpUpgradeStatus, UpgradePhase};
use e2e::objects;
use e2e::supervisor::ProcessHandle;
use e2e::world::is_cordoned;
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Pod, ResourceQuota};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use serde_json::{Value, json};

use super::{World, start_controllers};
use crate::kwok::observe_controllers::http::http;

struct Shop {
    /// The namespace of the upgrade.
    ops: World,
    /// The namespace of the application.
    app: World,
    nodes: Vec<String>,
    controller: ProcessHandle,
}

impl Shop {
    async fn start(nodes: usize) -> Self {
        let (cluster, controller) = start_controllers().await;
        let ops = World::new(&cluster, "ops").await;
        let nodes = ops.nodes(nodes, &[]).await;
        for node in &nodes {
            let labels = json!({"metadata": {"labels": {"kubernetes.io/hostname": node}}});
            objects::patch(&ops.node_api(), node, labels).await;
            // A Ready node keeps its taint for a moment, and the replicas would not spread to it.
            let untainted = async || ops.node(node).await.spec?.taints.is_none().then_some(());
            ops.eventually("the node has no taint", untainted).await;
        }
        Self {
            nodes,
            app: World::new(&cluster, "shop").await,
            ops,
            controller,
        }
    }

    /// Runs the story while the nodes reboot whenever they are asked to.
    async fn play(&self, story: impl Future<Output = ()>) {
        let machines = async {
            loop {
                for node in &self.nodes {
                    if self.ops.may_reboot(node).await {
                        self.ops.reboot(node).await;
                    }
                }
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        };
        tokio::select! {
            () = Box::pin(machines) => {}
            () = Box::pin(story) => {}
        }
    }

    /// Creates the upgrade `kairos`. A missing Pod makes it wait out its timeout for workloads.
    async fn upgrade(&self) {
        let spec = json!({"image": "registry.example.com/kairos:v2", "workloadTimeoutSeconds": 5,
            "nodeSelector": {"matchLabels": {e2e::world::LABEL: self.ops.name()}}});
        self.ops
            .create::<NodeOpUpgrade>(json!({"metadata": {"name": "kairos"}, "spec": spec}))
            .await;
        let node_op = async || self.ops.list::<NodeOp>().await.pop();
        self.ops.eventually("its NodeOp exists", node_op).await;
    }

    async fn edit(&self, spec: Value) {
        objects::patch(
            &self.ops.api::<NodeOpUpgrade>(),
            "kairos",
            json!({"spec": spec}),
        )
        .await;
    }

    async fn wait_for(&self, phase: UpgradePhase) -> NodeOpUpgradeStatus {
        let what = format!("the upgrade is {phase:?}");
        self.ops
            .until_status::<NodeOpUpgrade>("kairos", &what, |status| status.phase == Some(phase))
            .await
    }

    /// Waits until the application has this many running Pods.
    async fn wait_for_pods(&self, count: usize) {
        let is_running = |pod: &&Pod| {
            pod.metadata.deletion_timestamp.is_none()
                && pod.status.as_ref().unwrap().phase.as_deref() == Some("Running")
        };
        self.app
            .eventually(&format!("{count} Pods run"), async || {
                let pods = self.app.list::<Pod>().await;
                (pods.iter().filter(is_running).count() == count).then_some(())
            })
            .await;
    }

    /// Waits until the series for the alert `KairosWorkloadShort` are these.
    async fn wait_for_short_workloads(&self, expected: &[String]) {
        let log = std::fs::read_to_string(self.controller.log()).unwrap();
        let (_, rest) = log.split_once("admin_address").unwrap();
        let address = rest[rest.find("127.").unwrap()..]
            .split(|next: char| !"0123456789.:".contains(next))
            .next()
            .unwrap();
        self.ops
            .eventually(&format!("the series are {expected:?}"), async || {
                let text = http(address, "/metrics").await?;
                text.lines()
                    .filter(|line| line.starts_with("kairos_nodeop_short_workloads"))
                    .eq(expected)
                    .then_some(())
            })
            .await;
    }
}

/// Returns a Deployment or a StatefulSet with one replica on each node. With a readiness probe, the
/// operator need not watch new Pods for ten seconds.
fn web(replicas: usize) -> Value {
    let labels = json!({"app": "web"});
    let spread = json!([{"maxSkew": 1, "topologyKey": "kubernetes.io/hostname",
        "whenUnsatisfiable": "DoNotSchedule", "nodeTaintsPolicy": "Honor",
        "labelSelector": {"matchLabels": labels}}]);
    let container = json!({"name": "web", "image": "nginx",
        "readinessProbe": {"tcpSocket": {"port": 80}}});
    json!({"metadata": {"name": "web"}, "spec": {
        "replicas": replicas, "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels},
            "spec": {"topologySpreadConstraints": spread, "containers": [container]}},
    }})
}

/// A security team tightens the namespace while its Pods run, so an upgrade is the first to notice.
async fn stops_at_first_lost_replica(shop: &Shop, kind: &str) {
    let [first, second, _] = &shop.nodes[..] else {
        panic!("three nodes");
    };
    shop.wait_for_pods(3).await;
    shop.app.pod_security("restricted").await;
    shop.upgrade().await;
    let waiting = shop
        .ops
        .wait_for_message("kairos", second, "violates PodSecurity")
        .await;
    assert_eq!(waiting.reason, Some(NodeReason::ReplicasMissing));
    assert!(!is_cordoned(&shop.ops.node(second).await));

    shop.edit(json!({"drainOptions": {"timeoutSeconds": 1}}))
        .await;
    let status = shop.wait_for(UpgradePhase::Failed).await;
    println!("{}", status.message.unwrap());
    assert_eq!(status.node_statuses[first].phase, NodePhase::Completed);
    let failed = &status.node_statuses[second];
    assert_eq!(failed.reason, Some(NodeReason::ReplicasMissing));
    assert_eq!(shop.ops.created("jobs"), 1);
    shop.wait_for_pods(2).await;
    let series = format!("kairos_nodeop_short_workloads{{node=\"{first}\"}} 1");
    shop.wait_for_short_workloads(&[series]).await;

    // The troubleshooting page has these steps.
    shop.app.pod_security("privileged").await;
    shop.app
        .kubectl(&["annotate", kind, "web", "retry=1", "--overwrite"])
        .await;
    shop.wait_for_pods(3).await;
    shop.edit(json!({"drainOptions": null, "workloadTimeoutSeconds": null}))
        .await;
    shop.ops
        .kubectl(&[
            "annotate",
            "nodeopupgrade",
            "kairos",
            "operator.kairos.io/retry=1",
        ])
        .await;
    shop.wait_for(UpgradePhase::Completed).await;
    shop.wait_for_short_workloads(&[]).await;
}

#[tokio::test]
async fn refused_pod_of_deployment_stops_upgrade() {
    let shop = Shop::start(3).await;
    shop.app.create::<Deployment>(web(3)).await;
    shop.play(stops_at_first_lost_replica(&shop, "deployment"))
        .await;
}

#[tokio::test]
async fn refused_pod_of_stateful_set_stops_upgrade() {
    let shop = Shop::start(3).await;
    shop.app.create::<StatefulSet>(web(3)).await;
    shop.play(stops_at_first_lost_replica(&shop, "statefulset"))
        .await;
}

#[tokio::test]
async fn surge_pod_hides_no_refusal() {
    let shop = Shop::start(2).await;
    shop.app.create::<Deployment>(web(2)).await;
    shop.wait_for_pods(2).await;
    let stuck = json!({"spec": {"template": {"spec": {"nodeSelector": {"gpu": "yes"}}}}});
    objects::patch(&shop.app.api::<Deployment>(), "web", stuck).await;
    let surge = async || shop.app.list::<Pod>().await.into_iter().nth(2);
    shop.app.eventually("the rollout has a Pod", surge).await;
    shop.app.pod_security("restricted").await;
    shop.upgrade().await;
    shop.play(async {
        let waiting = shop
            .ops
            .wait_for_message("kairos", &shop.nodes[1], "violates PodSecurity")
            .await;
        assert_eq!(waiting.reason, Some(NodeReason::ReplicasMissing));
    })
    .await;
}

#[tokio::test]
async fn quota_below_replicas_stops_nothing() {
    let shop = Shop::start(2).await;
    let quota = json!({"metadata": {"name": "pods"}, "spec": {"hard": {"pods": "2"}}});
    shop.app.create::<ResourceQuota>(quota).await;
    // The API server enforces the limits in the status, which the quota controller writes later.
    let is_enforced = async || shop.app.list::<ResourceQuota>().await.pop()?.status?.hard;
    shop.app.eventually("the quota applies", is_enforced).await;
    shop.app.create::<Deployment>(web(3)).await;
    shop.wait_for_pods(2).await;
    shop.upgrade().await;
    // The ReplicaSet has failed so often that it would replace a Pod only minutes later.
    let skip_backoff = async {
        for attempt in 0..u32::MAX {
            let retry = json!({"metadata": {"annotations": {"retry": attempt.to_string()}}});
            objects::patch(&shop.app.api::<Deployment>(), "web", retry).await;
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
    };
    let story = shop.play(async {
        shop.wait_for(UpgradePhase::Completed).await;
        shop.wait_for_pods(2).await;
    });
    tokio::select! {
        () = skip_backoff => {}
        () = story => {}
    }
}

#[tokio::test]
async fn pdb_that_selects_job_is_quoted() {
    let shop = Shop::start(2).await;
    shop.app.create::<Deployment>(web(2)).await;
    // The Job's Pod has the same labels, so the replicas would spread around it.
    shop.wait_for_pods(2).await;
    let pod = json!({"metadata": {"labels": {"app": "web"}},
        "spec": {"restartPolicy": "Never", "containers": [{"name": "migrate", "image": "web"}]}});
    let job = json!({"metadata": {"name": "migrate"}, "spec": {"template": pod}});
    shop.app.create::<Job>(job).await;
    let pdb = json!({"metadata": {"name": "web"},
        "spec": {"maxUnavailable": 1, "selector": {"matchLabels": {"app": "web"}}}});
    shop.app.create::<PodDisruptionBudget>(pdb).await;
    shop.app
        .kubectl(&[
            "wait",
            "job/migrate",
            "--for=condition=Complete",
            "--timeout=4m",
        ])
        .await;
    shop.upgrade().await;
    shop.play(async {
        let cause = "jobs.batch does not implement the scale subresource";
        shop.ops
            .wait_for_message("kairos", &shop.nodes[0], cause)
            .await;
        shop.app.kubectl(&["delete", "job/migrate"]).await;
        shop.wait_for(UpgradePhase::Completed).await;
    })
    .await;
}
