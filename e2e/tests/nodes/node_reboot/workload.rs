//! A Deployment with a PodDisruptionBudget, and a watch that counts its Ready Pods.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use e2e::objects;
use e2e::wait::eventually;
use e2e::world::is_ready;
use futures::StreamExt as _;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::runtime::{WatchStreamExt as _, watcher};
use kube::{Api, ResourceExt as _};
use serde_json::json;

use super::fixture::Fixture;

pub(crate) struct Workload {
    fewest: Arc<AtomicUsize>,
    watch: tokio::task::JoinHandle<()>,
    deployments: Api<Deployment>,
}

impl Workload {
    /// Creates `replicas` Pods, of which the PDB requires `minimum`, and waits until all are Ready.
    pub(crate) async fn start(fixture: &Fixture<'_>, replicas: usize, minimum: usize) -> Self {
        let labels = json!({"app": "shop"});
        let deployment = json!({
            "metadata": {"name": "shop"},
            "spec": {"replicas": replicas, "selector": {"matchLabels": labels}, "template": {
                "metadata": {"labels": labels},
                "spec": {
                    "terminationGracePeriodSeconds": 1,
                    "affinity": {"podAntiAffinity": {
                        "preferredDuringSchedulingIgnoredDuringExecution": [{
                            "weight": 100,
                            "podAffinityTerm": {
                                "labelSelector": {"matchLabels": labels},
                                "topologyKey": "kubernetes.io/hostname",
                            },
                        }],
                    }},
                    "containers": [{
                        "name": "main", "image": "busybox", "command": ["sleep", "100000"],
                    }],
                },
            }},
        });
        let pdb = json!({
            "metadata": {"name": "shop"},
            "spec": {"minAvailable": minimum, "selector": {"matchLabels": labels}},
        });
        fixture.world.create::<PodDisruptionBudget>(pdb).await;
        fixture.world.create::<Deployment>(deployment).await;

        let deployments = fixture.world.api::<Deployment>();
        eventually("the workload runs", async || {
            let status = deployments.get("shop").await.unwrap().status?;
            (status.ready_replicas == i32::try_from(replicas).ok()).then_some(())
        })
        .await;
        let fewest = Arc::new(AtomicUsize::new(usize::MAX));
        let watch = tokio::spawn(watch(fixture.world.api(), Arc::clone(&fewest)));
        Self {
            fewest,
            watch,
            deployments,
        }
    }

    /// Returns the lowest number of Pods that were Ready and not being deleted, over all watch
    /// events so far.
    pub(crate) fn fewest_ready(&self) -> usize {
        self.fewest.load(Ordering::SeqCst)
    }

    /// Deletes the workload, and waits until the next test can no longer meet its Pods.
    pub(crate) async fn stop(self, fixture: &Fixture<'_>) {
        self.watch.abort();
        objects::delete(&self.deployments, "shop").await;
        eventually("the Pods are gone", async || {
            fixture.pods("app=shop").await.is_empty().then_some(())
        })
        .await;
    }
}

async fn watch(pods: Api<Pod>, fewest: Arc<AtomicUsize>) {
    let config = watcher::Config::default().labels("app=shop");
    let mut events = std::pin::pin!(watcher(pods, config).default_backoff());
    let mut ready: HashSet<String> = HashSet::new();
    let mut listed = false;
    while let Some(event) = events.next().await {
        match event {
            Ok(watcher::Event::Init) => {
                listed = false;
                ready.clear();
            }
            Ok(watcher::Event::InitApply(pod) | watcher::Event::Apply(pod)) => {
                if is_ready(&pod) {
                    ready.insert(pod.name_any());
                } else {
                    ready.remove(&pod.name_any());
                }
            }
            Ok(watcher::Event::InitDone) => listed = true,
            Ok(watcher::Event::Delete(pod)) => {
                ready.remove(&pod.name_any());
            }
            Err(_) => {}
        }
        if listed {
            fewest.fetch_min(ready.len(), Ordering::SeqCst);
        }
    }
}
