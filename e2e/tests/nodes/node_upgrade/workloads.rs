//! What an upgrade does to workloads (G9), as their Pods show it.

use std::collections::BTreeSet;
use std::pin::pin;

use api_types::nodeop::NodeReason;
use api_types::nodeopupgrade::UpgradePhase;
use e2e::images::Upgrade;
use e2e::objects;
use e2e::world::is_ready;
use futures::StreamExt as _;
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{PersistentVolume, Pod};
use kube::runtime::{WatchStreamExt as _, watcher};
use kube::{Api, ResourceExt as _};
use serde_json::json;
use tokio::sync::watch;

use super::fixture::{Fixture, NODES};

const WORKLOADS: &str = include_str!("workloads.yaml");
const GOOD_IMAGE: &str = "registry.example.com/kairos:good";
const BAD_IMAGE: &str = "registry.example.com/kairos:without-module";

/// Workloads stay available. An image that breaks a DaemonSet must stop at the first node.
#[tokio::test(flavor = "multi_thread")]
async fn broken_daemon_set_stops_upgrade() {
    let fixture = Fixture::start().await;
    let world = &fixture.world;
    fixture.image(GOOD_IMAGE, "v3.6.0", Upgrade::Works, 0);
    fixture.image(BAD_IMAGE, "v3.7.0", Upgrade::Works, 0);
    create_local_volumes(&fixture, &NODES).await;
    let applied = world.cluster.apply_yaml_in(world.name(), WORKLOADS).await;
    applied.unwrap();
    let db = fewest_ready(&fixture, "db", 3).await;
    let web = fewest_ready(&fixture, "web", 2).await;
    let api = fewest_ready(&fixture, "api", 2).await;
    fewest_ready(&fixture, "agent", 3).await;

    fixture.upgrade("good", json!({"image": GOOD_IMAGE})).await;
    let status = world.finished("good").await;
    assert_eq!(status.phase, Some(UpgradePhase::Completed), "{status:#?}");
    assert_eq!(fixture.boots(), [2, 2, 2]);
    assert_eq!((*db.borrow(), *web.borrow()), (Some(2), Some(1)));
    assert_eq!(*api.borrow(), Some(1));
    for (node, entry) in &status.node_statuses {
        assert_eq!(entry.warnings, [], "{node} has waited out no timeout");
    }

    objects::delete(&world.api::<StatefulSet>(), "db").await;
    objects::delete(&world.api::<Deployment>(), "web").await;
    let spec =
        json!({"image": BAD_IMAGE, "workloadTimeoutSeconds": 20, "rollbackOnFailure": false});
    fixture.upgrade("bad", spec).await;
    let status = world.finished("bad").await;
    assert_eq!(status.phase, Some(UpgradePhase::Failed), "{status:#?}");
    let reason = status.node_statuses[NODES[0]].reason;
    assert_eq!(reason, Some(NodeReason::DaemonSetNotReady), "{status:#?}");
    let message = status.message.unwrap();
    let daemon_set = format!("DaemonSet {}/agent", world.name());
    assert!(message.contains(&daemon_set), "{message}");
    assert_eq!(fixture.boots(), [3, 2, 2]);
    fixture.cordons([true, false, false]).await;
}

/// Creates one volume on each node, for one replica of the database.
pub(crate) async fn create_local_volumes(fixture: &Fixture, nodes: &[&str]) {
    let world = &fixture.world;
    let volumes = Api::<PersistentVolume>::all(world.client.clone());
    for (index, node) in nodes.iter().enumerate() {
        let on_node = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [node]});
        let volume = json!({
            "metadata": {"name": node},
            "spec": {
                "capacity": {"storage": "1Mi"},
                "accessModes": ["ReadWriteOnce"],
                "hostPath": {"path": "/tmp/db", "type": "DirectoryOrCreate"},
                "claimRef": {"namespace": world.name(), "name": format!("data-db-{index}")},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [
                    {"matchExpressions": [on_node]},
                ]}},
            },
        });
        objects::create(&volumes, volume).await;
    }
}

/// Waits until a workload has this many Ready Pods. From then on, the result has the lowest number
/// after any change of a Pod.
async fn fewest_ready(
    fixture: &Fixture,
    app: &str,
    replicas: usize,
) -> watch::Receiver<Option<usize>> {
    let (sender, receiver) = watch::channel(None::<usize>);
    let config = watcher::Config::default().labels(&format!("app={app}"));
    let changes = watcher(fixture.world.api::<Pod>(), config)
        .default_backoff()
        .touched_objects();
    tokio::spawn(async move {
        let mut changes = pin!(changes);
        let mut ready = BTreeSet::new();
        while let Some(change) = changes.next().await {
            // An interrupted watch resumes by itself.
            let Ok(pod) = change else { continue };
            if is_ready(&pod) {
                ready.insert(pod.uid());
            } else {
                ready.remove(&pod.uid());
            }
            sender.send_modify(|fewest| {
                let first = (ready.len() == replicas).then_some(replicas);
                *fewest = fewest.map(|fewest| fewest.min(ready.len())).or(first);
            });
        }
    });
    let what = format!("{app} is Ready");
    let all_ready = async || *receiver.borrow();
    fixture.world.eventually(&what, all_ready).await;
    receiver
}
