//! Tells the file server of `deploy/nginx` whether a client is a running exporter, because only
//! exporters may upload. They send no credentials, so their address identifies them.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use api_types::names::LABEL_ARTIFACT;
use api_types::osartifact::ExporterPhase;
use axum::Router;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::routing::get;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::ListParams;
use operator_runtime::admin::serve_router;
use operator_runtime::api::{Requests, Result};
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::cluster::metrics::WatchedArtifact;
use super::objects::exporter::exporter_name;

/// How long an unknown address is looked up again. A container starts before the kubelet reports
/// the address of its Pod.
const WAIT_FOR_ADDRESS: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Maximum lifetime of a connection. nginx waits for a minute.
const DEADLINE: Duration = Duration::from_secs(50);
/// The pause before each lookup. Every Pod can ask, and must not flood the API server that way.
const LOOKUP_DELAY: Duration = Duration::from_millis(100);
/// Maximum number of Pods to check for one address, which Pods on the node's network share.
const MAX_PODS: u32 = 8;

/// Serves `/exporters/ADDRESS` until the async runtime ends.
pub(super) async fn start(address: SocketAddr, requests: Requests) -> anyhow::Result<()> {
    let listener = TcpListener::bind(address)
        .await
        .with_context(|| format!("failed to listen on --upload-check-address {address}"))?;
    let queue = Arc::new(Mutex::new(()));
    let handler = async move |Path(client): Path<IpAddr>| answer(&requests, &queue, client).await;
    let router = Router::new().route("/exporters/{address}", get(handler));
    tokio::spawn(serve_router(listener, router, DEADLINE));
    Ok(())
}

async fn answer(requests: &Requests, queue: &Mutex<()>, client: IpAddr) -> StatusCode {
    let deadline = Instant::now() + WAIT_FOR_ADDRESS;
    loop {
        let slot = queue.lock().await;
        sleep(LOOKUP_DELAY).await;
        let found = is_exporter(requests, client).await;
        drop(slot);
        match found {
            Ok(true) => return StatusCode::NO_CONTENT,
            _ if Instant::now() < deadline => sleep(RETRY_DELAY).await,
            Ok(false) => return StatusCode::FORBIDDEN,
            Err(error) => {
                tracing::warn!(%client, %error, "failed to check an upload");
                return StatusCode::SERVICE_UNAVAILABLE;
            }
        }
    }
}

/// Anyone can give a Pod the label and the owner of an exporter. So an OSArtifact in the Pod's
/// namespace must confirm that this exporter runs.
async fn is_exporter(requests: &Requests, client: IpAddr) -> Result<bool> {
    // A finished Pod still shows its address, which another Pod may have by now.
    let fields = format!("status.podIP={client},status.phase!=Succeeded,status.phase!=Failed");
    let params = ListParams::default().labels(LABEL_ARTIFACT).fields(&fields);
    for pod in requests.list::<Pod>(&params.limit(MAX_PODS)).await? {
        let Some(owner) = super::artifact_of(Ok(pod.clone())) else {
            continue;
        };
        let namespace = pod.namespace().unwrap_or_default();
        let artifact = requests.get_in::<WatchedArtifact>(&namespace, &owner.name);
        let runs = artifact.await?.unwrap_or_default().status.exporters;
        let is_running = runs
            .iter()
            .filter(|run| run.phase == ExporterPhase::Running)
            .filter_map(|run| Some(exporter_name(&owner.name, run.index.try_into().ok()?)))
            .any(|job| pod.owner_references().iter().any(|owner| owner.name == job));
        if is_running {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::World;

    const ADDRESS: &str = "10.42.0.7";

    /// Returns a cluster in which the OSArtifact `shop/my` runs its exporter.
    async fn exporting() -> World {
        let exporter = "{template: {spec: {containers: [{name: a, image: b}]}}}";
        let world = World::new(&format!(
            "{{imageName: a, iso: true, exporters: [{exporter}]}}"
        ));
        world.settle().await;
        world.report("Succeeded", 6, &serde_json::Value::Null);
        world.settle().await;
        world
    }

    fn add_pod(world: &World, namespace: &str, job: &str, phase: &str) {
        let owner = json!({"apiVersion": "batch/v1", "kind": "Job", "name": job, "uid": "1"});
        world.change(&format!("/api/v1/namespaces/{namespace}/pods/a"), |pod| {
            *pod = json!({
                "metadata": {
                    "name": "a", "namespace": namespace, "labels": {LABEL_ARTIFACT: "my"},
                    "ownerReferences": [owner],
                },
                "status": {"phase": phase, "podIP": ADDRESS},
            });
        });
    }

    #[tokio::test]
    async fn only_running_exporter_may_upload() {
        for (namespace, job, phase, client, expected) in [
            ("shop", "my-export-0", "Running", ADDRESS, true),
            // An init container uploads.
            ("shop", "my-export-0", "Pending", ADDRESS, true),
            ("shop", "my-export-0", "Running", "10.42.0.8", false),
            ("shop", "my-export-0", "Succeeded", ADDRESS, false),
            ("shop", "other", "Running", ADDRESS, false),
            ("tenant", "my-export-0", "Running", ADDRESS, false),
        ] {
            let world = exporting().await;
            add_pod(&world, namespace, job, phase);
            let found = is_exporter(&world.context.requests, client.parse().unwrap()).await;
            assert_eq!(
                found.unwrap(),
                expected,
                "{namespace} {job} {phase} {client}"
            );
        }
    }

    #[tokio::test]
    async fn finished_exporter_may_not_upload() {
        let world = exporting().await;
        add_pod(&world, "shop", "my-export-0", "Running");
        world.edit(|artifact| artifact["status"]["exporters"][0]["phase"] = json!("Succeeded"));
        let found = is_exporter(&world.context.requests, ADDRESS.parse().unwrap()).await;
        assert!(!found.unwrap());
    }

    #[tokio::test]
    async fn upload_waits_for_reported_address() {
        let world = exporting().await;
        let queue = Mutex::new(());
        let answer = answer(&world.context.requests, &queue, ADDRESS.parse().unwrap());
        let kubelet = async {
            // The queue is free again after the first lookup.
            drop(queue.lock().await);
            add_pod(&world, "shop", "my-export-0", "Running");
        };
        assert_eq!(tokio::join!(answer, kubelet).0, StatusCode::NO_CONTENT);
    }
}
