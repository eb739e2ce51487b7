//! Tests operations that cordon, drain and reboot nodes.

use api_types::nodeop::{NodeOp, NodeStep, Phase, RebootStatus};
use e2e::objects;
use e2e::world::{LABEL, is_cordoned};
use futures::future::join_all;
use k8s_openapi::api::admissionregistration::v1::MutatingWebhookConfiguration;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use super::{World, cluster};

#[tokio::test]
async fn cordon_surrounds_command_in_two_patches() {
    let world = World::new(cluster().await, "cordon").await;
    let nodes = world.nodes(2, &[]).await;
    let spec = "command: [run]\nimage: hangs\ncordon: true";
    world.node_op("op", spec).await;
    for node in &nodes {
        let entry = world.step("op", node, NodeStep::Running).await;
        assert!(is_cordoned(&world.node(node).await));
        world.finish_job(&entry.job_name.unwrap()).await;
    }
    assert_eq!(world.finished("op").await.phase, Some(Phase::Completed));
    world.wait_until_clean("op", &nodes).await;
    let writes = world.requests().writes().succeeded();
    let finalizer = writes.clone().resource("nodeops").namespace(world.name());
    for node in &nodes {
        let patches = writes.clone().resource("nodes").name(node);
        assert_eq!(patches.count(), 2, "{node}");
        let [first, claimed] = [&finalizer, &patches].map(|audit| &audit.events()[0]);
        assert!(first.stage_timestamp <= claimed.stage_timestamp);
    }
}

#[tokio::test]
async fn administrator_cordon_is_kept() {
    let world = World::new(cluster().await, "human").await;
    let nodes = world.nodes(1, &[]).await;
    let cordon = json!({"spec": {"unschedulable": true}});
    objects::patch(&world.node_api(), &nodes[0], cordon).await;
    world.node_op("op", "command: [run]\ncordon: true").await;
    assert_eq!(world.finished("op").await.phase, Some(Phase::Completed));
    let node = world.node(&nodes[0]).await;
    assert!(is_cordoned(&node), "it was cordoned before");
    let ours = |key: &&String| key.starts_with("operator.kairos.io/c");
    assert_eq!(node.annotations().keys().find(ours), None);
}

#[tokio::test]
async fn deleting_failed_operation_removes_cordons() {
    let world = World::new(cluster().await, "swept").await;
    let nodes = world.nodes(2, &[]).await;
    let spec = "command: [run]\nimage: fails\nbackoffLimit: 0\ncordon: true\nstopOnFailure: false";
    world.node_op("op", spec).await;
    world.finished("op").await;
    assert!(is_cordoned(&world.node(&nodes[0]).await));
    world.delete("op").await;
    world.wait_until_clean("op", &nodes).await;
}

#[tokio::test]
async fn deleting_node_op_ends_jobs() {
    let world = World::new(cluster().await, "deleted").await;
    let nodes = world.nodes(2, &[]).await;
    let spec = "command: [run]\nimage: hangs\nrebootOnSuccess: true\nconcurrency: 0";
    world.node_op("op", spec).await;
    for node in &nodes {
        world.step("op", node, NodeStep::Running).await;
    }
    world.delete("op").await;
    world.is_gone::<NodeOp>("op").await;
    world.wait_until_clean("op", &nodes).await;
    world
        .eventually("its Jobs and Pods are gone", async || {
            let jobs = world.list::<Job>().await;
            let pods = world.list::<Pod>().await;
            (jobs.is_empty() && pods.is_empty()).then_some(())
        })
        .await;
}

/// A reboot counts only when the node is Ready with a new boot ID.
#[tokio::test]
async fn nodes_reboot_one_at_a_time() {
    let world = World::new(cluster().await, "reboot").await;
    let nodes = world.nodes(2, &[]).await;
    let spec = "command: [run]\ncordon: true\nrebootOnSuccess: true\nconcurrency: 1";
    world.node_op("op", spec).await;
    for (index, node) in nodes.iter().enumerate() {
        let entry = world.step("op", node, NodeStep::Rebooting).await;
        assert_eq!(entry.internal.boot_id, Some(world.boot_id(node).await));
        let status = world.status("op").await;
        // The next node may already pull its images, which does not count.
        assert_eq!(
            status
                .node_statuses
                .values()
                .filter(|entry| entry.step.is_none_or(NodeStep::has_slot))
                .count(),
            index + 1,
            "one at a time"
        );
        assert!(is_cordoned(&world.node(node).await));
        world.reboot_when_permitted(node).await;
    }
    let status = world.finished("op").await;
    assert_eq!(status.phase, Some(Phase::Completed), "{status:#?}");
    for entry in status.node_statuses.values() {
        assert_eq!(entry.reboot_status, Some(RebootStatus::Completed));
    }
    world.wait_until_clean("op", &nodes).await;
    assert_eq!(world.created("jobs"), 2);
}

/// The names have 253 characters, and differ only at their end.
#[tokio::test]
async fn longest_names_stay_distinct() {
    let world = World::new(cluster().await, "long").await;
    let part = format!(".{}", "n".repeat(61));
    let name = format!("{}{}", world.name(), part.repeat(4));
    let names = ["a", "b"].map(|end| format!("{}{end}", &name[..252]));
    let nodes = world.named_nodes(names.into(), &[]).await;
    let op = "o".repeat(253);
    let spec = "command: [run]\nrebootOnSuccess: true\nconcurrency: 0\n\
                preflight: {command: [inspect]}\nverify: {command: [check]}\n\
                drainOptions: {enabled: true}";
    world.node_op(&op, spec).await;
    join_all(nodes.iter().map(|node| world.reboot_when_permitted(node))).await;
    let status = world.finished(&op).await;
    assert_eq!(status.phase, Some(Phase::Completed), "{status:#?}");
    assert_eq!(status.node_statuses.len(), 2);
    assert_eq!(world.created("jobs"), 2);
    world.wait_until_clean(&op, &nodes).await;
    world.wait_for_event(&op, "Completed", "2").await;
}

/// Both Pods have a PVC, and the second node admits only the volume without node affinity.
#[tokio::test]
async fn pod_with_local_volume_is_not_evicted() {
    let world = World::new(cluster().await, "volume").await;
    let nodes = world.nodes(2, &[]).await;
    let node = &nodes[0];
    let volumes = Api::<PersistentVolume>::all(world.node_api().into_client());
    let on_node = json!({"key": "metadata.name", "operator": "In", "values": [node]});
    let local = json!({"required": {"nodeSelectorTerms": [{"matchFields": [on_node]}]}});
    for (name, affinity) in [("local", local), ("shared", json!(null))] {
        let volume = json!({
            "metadata": {"name": format!("{}-{name}", world.name())},
            "spec": {
                "capacity": {"storage": "1Gi"},
                "accessModes": ["ReadWriteOnce"],
                "hostPath": {"path": "/data"},
                "claimRef": {"namespace": world.name(), "name": name},
                "nodeAffinity": affinity,
            },
        });
        objects::create(&volumes, volume).await;
        let pvc = json!({
            "metadata": {"name": name},
            "spec": {
                "accessModes": ["ReadWriteOnce"],
                "resources": {"requests": {"storage": "1Gi"}},
                "volumeName": format!("{}-{name}", world.name()),
            },
        });
        world.create::<PersistentVolumeClaim>(pvc).await;
        let pod = json!({
            "metadata": {"name": name},
            "spec": {
                "nodeName": node,
                "terminationGracePeriodSeconds": 1,
                "containers": [{"name": "main", "image": "hangs"}],
                "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}],
            },
        });
        world.create::<Pod>(pod).await;
    }

    let spec = "command: [run]\nrebootOnSuccess: true\nconcurrency: 1\n\
                drainOptions: {enabled: true, force: true}";
    world.node_op("op", spec).await;
    world.step("op", node, NodeStep::Rebooting).await;
    let kept = format!("{}/local (it fits no other node)", world.name());
    world.wait_for_event("op", "PodsKept", &kept).await;
    world.is_gone::<Pod>("shared").await;
    let pod = world.api::<Pod>().get("local").await.unwrap();
    assert!(pod.metadata.deletion_timestamp.is_none());

    for node in &nodes {
        world.reboot_when_permitted(node).await;
    }
    assert_eq!(world.finished("op").await.phase, Some(Phase::Completed));
    world.wait_until_clean("op", &nodes).await;
}

/// `db` and `hook` write to a hostPath, but `hook` serves an admission webhook.
#[tokio::test]
async fn data_stays_and_webhook_moves_last() {
    let world = World::new(cluster().await, "webhook").await;
    let nodes = world.nodes(2, &[]).await;
    let cordon_second_node = async |is_cordoned: bool| {
        let patch = Patch::Merge(json!({"spec": {"unschedulable": is_cordoned}}));
        let params = PatchParams::default();
        let api = world.node_api();
        api.patch(&nodes[1], &params, &patch).await.unwrap();
    };
    cordon_second_node(true).await;
    for (app, path) in [("db", "/srv/db"), ("hook", "/srv/hook"), ("web", "/etc")] {
        let labels = json!({"app": app});
        let mounts = json!([{"name": "host", "mountPath": "/data"}]);
        let deployment = json!({"metadata": {"name": app}, "spec": {
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {
                "nodeSelector": {LABEL: world.name()}, "terminationGracePeriodSeconds": 1,
                "containers": [{"name": "main", "image": "hangs", "volumeMounts": mounts}],
                "volumes": [{"name": "host", "hostPath": {"path": path}}],
            }},
        }});
        world.create::<Deployment>(deployment).await;
    }
    let service = json!({"metadata": {"name": "hook"},
        "spec": {"clusterIP": "None", "selector": {"app": "hook"}}});
    world.create::<Service>(service).await;
    // The webhook has no rules, so the API server never calls it.
    let configuration = json!({"metadata": {"name": world.name()}, "webhooks": [{
        "name": "hook.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
        "clientConfig": {"service": {"namespace": world.name(), "name": "hook"}},
    }]});
    let configurations = Api::<MutatingWebhookConfiguration>::all(world.node_api().into_client());
    objects::create(&configurations, configuration).await;
    let running = ListParams::default().fields("status.phase=Running");
    world
        .eventually("the Deployments run", async || {
            let pods = world.api::<Pod>().list(&running).await.unwrap().items;
            (pods.len() == 3).then_some(())
        })
        .await;
    cordon_second_node(false).await;

    let spec = "command: [run]\nrebootOnSuccess: true\nconcurrency: 1\n\
                workloadTimeoutSeconds: 0\ndrainOptions: {enabled: true}";
    world.node_op("op", spec).await;
    world.step("op", &nodes[0], NodeStep::Rebooting).await;
    let kept = "(it uses the hostPath /srv/db)";
    world.wait_for_event("op", "PodsKept", kept).await;
    let evictions = world
        .requests()
        .resource("pods/eviction")
        .succeeded()
        .namespace(world.name());
    let evicted: Vec<String> = evictions
        .events()
        .iter()
        .map(|event| event.object_ref.name.split('-').next().unwrap().to_owned())
        .collect();
    assert_eq!(evicted, ["web", "hook"]);

    for node in &nodes {
        world.reboot_when_permitted(node).await;
    }
    assert_eq!(world.finished("op").await.phase, Some(Phase::Completed));
    world.wait_until_clean("op", &nodes).await;
}

/// The PDB requires two Ready Pods, and its third Pod is unschedulable. A static Pod is unaffected
/// by it.
#[tokio::test]
async fn drain_reports_and_awaits_blocking_pdb() {
    let world = World::new(cluster().await, "pdb").await;
    let node = world.nodes(1, &[]).await.remove(0);
    let containers = json!([{"name": "main", "image": "hangs"}]);
    let labels = json!({"app": "db"});
    let deployment = json!({"metadata": {"name": "db"}, "spec": {
        "replicas": 2, "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {
            "nodeSelector": {LABEL: world.name()}, "terminationGracePeriodSeconds": 1,
            "containers": containers,
        }},
    }});
    world.create::<Deployment>(deployment).await;
    let mirror = json!({"kubernetes.io/config.mirror": "hash"});
    let on_node = json!({"nodeName": node, "containers": containers});
    let nowhere = json!({"nodeSelector": {"no": "node"}, "containers": containers});
    for pod in [
        json!({"metadata": {"name": "static", "annotations": mirror}, "spec": on_node}),
        json!({"metadata": {"name": "pending", "labels": labels}, "spec": nowhere}),
    ] {
        world.create::<Pod>(pod).await;
    }
    let running = ListParams::default()
        .labels("app=db")
        .fields("status.phase=Running");
    let pods: Vec<String> = world
        .eventually("the Deployment runs", async || {
            let pods = world.api::<Pod>().list(&running).await.unwrap().items;
            (pods.len() == 2).then(|| pods.iter().map(ResourceExt::name_any).collect())
        })
        .await;
    let pdb = json!({
        "metadata": {"name": "db"},
        "spec": {"minAvailable": 2, "selector": {"matchLabels": labels}},
    });
    world.create::<PodDisruptionBudget>(pdb).await;
    let pdbs = world.api::<PodDisruptionBudget>();
    world
        .eventually("the PDB counts the Pods", async || {
            let status = pdbs.get("db").await.unwrap().status?;
            (status.current_healthy == Some(2)).then_some(())
        })
        .await;

    let spec = "command: [run]\ndrainOptions: {enabled: true, force: true}";
    world.node_op("op", spec).await;
    let expected = format!("PodDisruptionBudget {}/db", world.name());
    world
        .entry("op", &node, "the drain is blocked", |entry| {
            let message = entry.message.as_deref().unwrap_or_default();
            entry.step == Some(NodeStep::Draining) && message.contains(&expected)
        })
        .await;
    world.wait_for_event("op", "DrainBlocked", &expected).await;
    let evicted = || {
        let evictions = world
            .requests()
            .resource("pods/eviction")
            .succeeded()
            .namespace(world.name());
        let mut names: Vec<String> = evictions
            .events()
            .iter()
            .map(|event| event.object_ref.name.clone())
            .collect();
        names.sort_unstable();
        names
    };
    assert_eq!(evicted(), [""; 0]);
    objects::delete(&pdbs, "db").await;
    assert_eq!(world.finished("op").await.phase, Some(Phase::Completed));
    world.wait_until_clean("op", &[node]).await;
    let mut expected = pods;
    expected.sort_unstable();
    assert_eq!(evicted(), expected);
    let mirror = world.api::<Pod>().get("static").await.unwrap();
    assert!(mirror.metadata.deletion_timestamp.is_none());
}
