//! The namespace in which artifacts are built, and helpers to build and inspect them.

use std::fmt::Write as _;
use std::panic::{AssertUnwindSafe, resume_unwind};

use api_types::osartifact::{ArtifactPhase, OSArtifact, OSArtifactStatus};
use e2e::cluster::Cluster;
use e2e::{objects, wait};
use futures::future::{FutureExt as _, LocalBoxFuture};
use futures::{StreamExt as _, stream};
use k8s_openapi::api::core::v1::{LimitRange, PersistentVolume, Pod, PodStatus, Secret};
use kube::api::{ListParams, LogParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::images::TOOLS;

/// The storage driver that buildah can use in the volumes of a [`Fixture`]. An emptyDir always
/// allows overlay.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Driver {
    Overlay,
    Vfs,
}

/// Runs builds, at most `at_once` at a time. Each runs to completion even if another fails, so that
/// one run shows all failures.
pub(crate) async fn run_all(builds: Vec<LocalBoxFuture<'_, ()>>, at_once: usize) {
    let ends: Vec<_> = stream::iter(builds)
        .map(|build| AssertUnwindSafe(build).catch_unwind())
        .buffer_unordered(at_once)
        .collect()
        .await;
    for end in ends {
        end.unwrap_or_else(|panic| resume_unwind(panic));
    }
}

pub(crate) fn sha256(content: &[u8]) -> String {
    hex::encode(Sha256::digest(content))
}

fn has_finished(pod: &PodStatus) -> bool {
    matches!(pod.phase.as_deref(), Some("Succeeded" | "Failed"))
}

/// A namespace in which artifacts are built.
pub(crate) struct Fixture {
    pub(crate) client: Client,
    pub(crate) namespace: String,
    pub(crate) driver: Driver,
}

impl Fixture {
    /// Prepares a namespace, in which every container then requests as much CPU as a
    /// step of a build. The kubelet gives all Pods without requests together the weight of 2m, so
    /// on a busy node they would not finish until the builds have.
    pub(crate) async fn new(cluster: &Cluster, namespace: &str, driver: Driver) -> Self {
        let client = cluster.client().unwrap();
        let manifest =
            format!("{{apiVersion: v1, kind: Namespace, metadata: {{name: {namespace}}}}}");
        cluster.apply_yaml(&manifest).await.unwrap();
        let namespace = namespace.to_owned();
        let ranges: Api<LimitRange> = Api::namespaced(client.clone(), &namespace);
        let range = json!({
            "metadata": {"name": "cpu"},
            "spec": {"limits": [{"type": "Container", "defaultRequest": {"cpu": "10m"}}]},
        });
        objects::create(&ranges, range).await;
        Self {
            client,
            namespace,
            driver,
        }
    }

    /// Returns the directory on the node that has a subdirectory for each volume.
    pub(crate) fn volumes(&self) -> &'static str {
        match self.driver {
            Driver::Overlay => "/var/lib/containerd/volumes",
            // The root file system of a test node is itself an overlay, so buildah cannot use the
            // overlay driver there.
            Driver::Vfs => "/var/lib/volumes",
        }
    }

    pub(crate) fn artifacts(&self) -> Api<OSArtifact> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    pub(crate) fn pods(&self) -> Api<Pod> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    pub(crate) async fn secret(&self, name: &str, type_: &str, entries: Value) {
        self.create_secret(
            json!({"metadata": {"name": name}, "type": type_, "stringData": entries}),
        )
        .await;
    }

    pub(crate) async fn create_secret(&self, secret: Value) {
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), &self.namespace);
        objects::create(&secrets, secret).await;
    }

    /// Creates a volume for this PVC.
    pub(crate) async fn volume(&self, pvc: &str) {
        let path = format!("{}/{pvc}", self.volumes());
        self.create_volume(json!({
            "metadata": {"name": format!("{}-{pvc}", self.namespace)},
            "spec": {
                "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "100Gi"},
                "storageClassName": "",
                "claimRef": {"namespace": self.namespace, "name": pvc},
                "hostPath": {"path": path, "type": "DirectoryOrCreate"},
            },
        }))
        .await;
    }

    pub(crate) async fn create_volume(&self, volume: Value) {
        let volumes: Api<PersistentVolume> = Api::all(self.client.clone());
        objects::create(&volumes, volume).await;
    }

    /// Creates an artifact with its own volume.
    pub(crate) async fn create(&self, name: &str, spec: Value) {
        self.volume(&format!("{name}-artifacts")).await;
        let artifact = json!({"metadata": {"name": name}, "spec": spec});
        objects::create(&self.artifacts(), artifact).await;
    }

    /// Runs a Pod until it has succeeded, and returns its log.
    pub(crate) async fn run(&self, name: &str, spec: Value) -> String {
        let pods = self.pods();
        objects::create(&pods, json!({"metadata": {"name": name}, "spec": spec})).await;
        let mut status = PodStatus::default();
        let finished = wait::until(async || {
            status = pods.get(name).await.unwrap().status.unwrap_or_default();
            has_finished(&status)
        })
        .await;
        assert!(finished, "{name} does not finish: {status:?}");
        let log = pods.logs(name, &LogParams::default()).await.unwrap();
        assert_eq!(status.phase.unwrap(), "Succeeded", "{name}: {log}");
        log
    }

    /// Runs a script in a Pod that has all volumes below `/volumes`.
    pub(crate) async fn read_volumes(&self, name: &str, script: &str) {
        let spec = json!({
            "containers": [{
                "name": "read", "image": TOOLS, "command": ["bash", "-euxc", script],
                "volumeMounts": [{"name": "volumes", "mountPath": "/volumes", "readOnly": true}],
            }],
            "restartPolicy": "Never",
            "volumes": [{"name": "volumes", "hostPath": {"path": self.volumes()}}],
        });
        self.run(name, spec).await;
    }

    /// Waits until the artifact reaches a terminal phase, and returns its status. A build can be
    /// slow on a busy machine, so the timeout applies only to time without progress. The status
    /// does not show an exporter's progress, so a change of its Pod counts as progress too.
    ///
    /// On a starved node, a single step can take longer than the timeout, and `collect` prints
    /// nothing. While a Pod of the artifact is active, new output of any build therefore counts as
    /// well. A step that hangs is found once the other builds have finished.
    pub(crate) async fn end(&self, name: &str) -> OSArtifactStatus {
        let artifacts = self.artifacts();
        let mut status = OSArtifactStatus::default();
        let mut pods = Vec::new();
        let mut output = String::new();
        loop {
            let before = (status.clone(), pods, output);
            let finished = wait::until(async || {
                let artifact = artifacts.get(name).await.unwrap();
                status = artifact.status.unwrap_or_default();
                matches!(
                    status.phase,
                    Some(ArtifactPhase::Ready | ArtifactPhase::Error)
                )
            })
            .await;
            if finished {
                return status;
            }
            pods = self
                .pods_of(name)
                .await
                .into_iter()
                .filter_map(|pod| pod.status)
                .collect();
            output = if pods.iter().all(has_finished) {
                String::new()
            } else {
                Box::pin(self.output_of_running_builds()).await
            };
            assert!(
                (&status, &pods, &output) != (&before.0, &before.1, &before.2),
                "{name} stands still:\n{}\n{status:?}\n{pods:?}",
                self.logs(name).await
            );
        }
    }

    /// Updates fields of the spec, waits until the new build finishes, and returns its status.
    pub(crate) async fn edit(&self, name: &str, spec: Value) -> OSArtifactStatus {
        let artifacts = self.artifacts();
        let edited = objects::patch(&artifacts, name, json!({"spec": spec})).await;
        wait::eventually("the edit is noticed", async || {
            let status = artifacts.get(name).await.unwrap().status?;
            (status.observed_generation == edited.metadata.generation).then_some(())
        })
        .await;
        self.end(name).await
    }

    /// Waits until the artifact is ready, and returns its status.
    pub(crate) async fn end_ready(&self, name: &str) -> OSArtifactStatus {
        let status = self.end(name).await;
        let ready = status.phase == Some(ArtifactPhase::Ready);
        let logs = if ready {
            String::new()
        } else {
            self.logs(name).await
        };
        assert!(ready, "{name}: {status:#?}\n{logs}");
        status
    }

    /// Returns the whole log of one build step of the artifact.
    pub(crate) async fn log(&self, name: &str, step: &str) -> String {
        let artifact = self.artifacts().get(name).await.unwrap();
        let params = LogParams {
            container: Some(step.to_owned()),
            ..LogParams::default()
        };
        let pod = artifact.status.unwrap().builder_pod.unwrap();
        self.pods().logs(&pod, &params).await.unwrap()
    }

    /// Returns the Pods of the artifact's build and exporters.
    async fn pods_of(&self, name: &str) -> Vec<Pod> {
        let selected = ListParams::default().labels(&format!("build.kairos.io/artifact={name}"));
        self.pods().list(&selected).await.unwrap().items
    }

    /// Returns the last lines of the logs of all builds that run in the namespace.
    async fn output_of_running_builds(&self) -> String {
        let mut text = String::new();
        for artifact in self.artifacts().list(&ListParams::default()).await.unwrap() {
            let name = artifact.name_any();
            if artifact.status.and_then(|status| status.phase) == Some(ArtifactPhase::Building) {
                text += &self.logs(&name).await;
            }
        }
        text
    }

    /// Returns the last lines of all logs of the artifact's Pods.
    async fn logs(&self, name: &str) -> String {
        let pods = self.pods();
        let mut text = String::new();
        for pod in self.pods_of(name).await {
            let spec = pod.spec.as_ref().unwrap();
            for container in spec
                .init_containers
                .iter()
                .flatten()
                .chain(&spec.containers)
            {
                let params = LogParams {
                    container: Some(container.name.clone()),
                    tail_lines: Some(20),
                    ..LogParams::default()
                };
                let log = pods
                    .logs(&pod.name_any(), &params)
                    .await
                    .unwrap_or_else(|error| error.to_string());
                writeln!(text, "--- {} {}\n{log}", pod.name_any(), container.name).unwrap();
            }
        }
        text
    }
}
