//! A cluster with one real node, on which the artifact-controller builds with the real tools.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use api_types::osartifact::{ArtifactPhase, OSArtifact, OSArtifactStatus};
use e2e::cluster::Cluster;
use e2e::nodes::{NodeSpec, RealNodes};
use e2e::operator::{self, Spec};
use e2e::world::World;
use e2e::{objects, progress, wait};
use k8s_openapi::api::core::v1::PersistentVolume;
use kube::Api;
use serde_json::{Value, json};
use tokio::task::block_in_place;
use tokio::time::Instant;

use super::images;

const NODE: &str = "builder";
/// Timeout for one artifact. On a busy machine, the conversion alone takes 20 minutes.
const TIMEOUT: Duration = Duration::from_hours(1);

pub(crate) struct Builder {
    pub(crate) world: World<OSArtifact>,
    pub(crate) nodes: RealNodes,
    pub(crate) cluster: Arc<Cluster>,
    /// Identifies the supplied kairos-init.
    pub(crate) kairos_init: String,
}

impl Builder {
    pub(crate) async fn start() -> Self {
        let spec = NodeSpec::new(NODE).loop_devices();
        let (cluster, nodes) = Cluster::builder().start_with_nodes(&[spec]).await.unwrap();
        let kairos_init = block_in_place(|| images::put_tools(nodes.images()));
        let controller = Spec::new("artifact-controller").arguments([
            "--allow-insecure-registries".to_owned(),
            format!("--worker-image={}", images::TOOLS),
            format!("--auroraboot-image={}", images::AURORABOOT),
            format!("--buildah-image={}", images::BUILDAH),
            format!("--kairos-init-image={}", images::KAIROS_INIT),
        ]);
        operator::start(&cluster, vec![controller]).await.unwrap();
        Self {
            world: World::new(&cluster, "kairos").await,
            nodes,
            cluster,
            kairos_init,
        }
    }

    /// Returns where this machine sees a file of the artifact `name`.
    pub(crate) fn file(&self, name: &str, extension: &str) -> PathBuf {
        let node = self.nodes.get(NODE).unwrap();
        node.written_path(&format!("/var/lib/{name}/{name}.{extension}"))
    }
}

/// Builds an artifact, and reports each step. If a step fails, the status message names it, and
/// the logs of all steps are dumped to a directory.
pub(crate) async fn build(world: &World<OSArtifact>, name: &str, spec: Value) -> OSArtifactStatus {
    let volumes: Api<PersistentVolume> = Api::all(world.client.clone());
    let volume = json!({
        "metadata": {"name": name},
        "spec": {
            "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "50Gi"},
            "storageClassName": "",
            "claimRef": {"namespace": world.name(), "name": format!("{name}-artifacts")},
            "hostPath": {"path": format!("/var/lib/{name}"), "type": "DirectoryOrCreate"},
        },
    });
    objects::create(&volumes, volume).await;
    let artifact = json!({"metadata": {"name": name}, "spec": spec});
    world.create::<OSArtifact>(artifact).await;
    end_ready(world, name).await
}

/// Waits until the latest edit of an artifact is built.
pub(crate) async fn end_ready(world: &World<OSArtifact>, name: &str) -> OSArtifactStatus {
    let started_at = Instant::now();
    let mut status = OSArtifactStatus::default();
    let finished = wait::within(TIMEOUT, async || {
        let seen = world.get(name).await;
        let generation = seen.metadata.generation;
        let before = std::mem::replace(&mut status, seen.status.unwrap_or_default());
        if status.step != before.step {
            let step = status.step.as_deref().unwrap_or("no further step");
            progress(format!(
                "{name}: {} s: {step}",
                started_at.elapsed().as_secs()
            ));
        }
        let has_finished = matches!(
            status.phase,
            Some(ArtifactPhase::Ready | ArtifactPhase::Error)
        );
        has_finished && status.observed_generation == generation
    })
    .await;
    assert!(
        finished,
        "{name} has not finished within {TIMEOUT:?}: {status:#?}"
    );
    assert_eq!(
        status.phase,
        Some(ArtifactPhase::Ready),
        "{name}: {status:#?}"
    );
    status
}
