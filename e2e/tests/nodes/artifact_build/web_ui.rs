//! Runs the server of the official web UI, and uses its REST API as its pages do.

use e2e::assets;
use e2e::cluster::Cluster;
use e2e::supervisor::Process;
use e2e::wait::eventually;
use futures::future::FutureExt as _;
use kube::api::ListParams;
use serde_json::{Value, json};

use super::fixture::{Fixture, run_all, sha256};
use super::site::Load::FewBuilds;
use super::site::shared;

/// Address of the server, for exporters too.
const ADDRESS: &str = "10.99.0.1:8099";
const PASSWORD: &str = "correct-horse";
/// The example with the Role of the server.
const EXAMPLE: &str = include_str!("../../../../deploy/examples/auroraboot.yaml");
const ACCOUNT: &str = "apiVersion: v1
kind: ServiceAccount
metadata: {name: web-ui}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: web-ui}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: auroraboot}
subjects: [{kind: ServiceAccount, name: web-ui, namespace: default}]
";

/// The running server.
struct WebUi<'a> {
    cluster: &'a Cluster,
    fixture: &'a Fixture,
}

#[test]
fn web_ui_can_build_receive_files_and_cancel() {
    shared(FewBuilds, async |site| {
        let cluster = &site.cluster;
        let fixture = &site.fixture;
        let found = tokio::task::spawn_blocking(|| assets::kairos_binary("auroraboot"));
        let Some(binary) = found.await.unwrap().unwrap() else {
            println!("the web UI is not tested: supply auroraboot with --kairos-tools");
            return;
        };
        let role = EXAMPLE
            .split("---\n")
            .find(|manifest| manifest.contains("\nkind: Role\n"))
            .unwrap();
        for objects in [role, ACCOUNT] {
            cluster.apply_yaml(objects).await.unwrap();
        }
        let kubeconfig = cluster
            .service_account_kubeconfig_via(cluster.inner_url(), &fixture.namespace, "web-ui")
            .await
            .unwrap();
        let argv = [
            binary.display().to_string(),
            "web".to_owned(),
            "--builder=operator".to_owned(),
            format!("--kubeconfig={}", kubeconfig.display()),
            format!("--listen={ADDRESS}"),
            format!("--url=http://{ADDRESS}"),
            format!("--admin-password={PASSWORD}"),
            format!(
                "--data-dir={}",
                cluster.directory().join("web-ui").display()
            ),
        ];
        let network = cluster.network_namespace().unwrap();
        let process = Process::new("web-ui", argv, "").network_namespace(network);
        cluster.spawn(process).unwrap();
        let server = WebUi { cluster, fixture };
        eventually("the web UI answers", async || {
            server.request("", &[]).await.ok()
        })
        .await;
        let builds = vec![
            server.follows_build_and_receives_files().boxed_local(),
            server.cancels_build().boxed_local(),
            server.missing_keys_are_explained().boxed_local(),
        ];
        run_all(builds, 3).await;
    });
}

impl WebUi<'_> {
    /// Sends a request for a path below that of all builds, with more arguments for curl.
    async fn request(&self, path: &str, more: &[&str]) -> anyhow::Result<Vec<u8>> {
        let url = format!("http://{ADDRESS}/api/v1/artifacts{path}");
        let login = format!("Authorization: Bearer {PASSWORD}");
        let call = [&["curl", "-fsS", "-H", &login, &url][..], more].concat();
        self.cluster.within_network(&call).await
    }

    /// Starts a build of this output, and returns its ID. Without a version, the server takes
    /// Debian for a Kairos image.
    async fn start(&self, version: &str, output: &str) -> String {
        let request = json!({
            "name": "edge", "baseImage": "debian:13", "kairosVersion": version, "arch": "amd64",
            "variant": "core", "cloudConfig": "hostname: from-the-ui\n", "outputs": {output: true},
        });
        let kind = "Content-Type: application/json";
        let body = request.to_string();
        let response = self.request("", &["-H", kind, "-d", &body]).await.unwrap();
        let record: Value = serde_json::from_slice(&response).unwrap();
        let id = record["id"].as_str().unwrap().to_owned();
        self.fixture.volume(&format!("{id}-artifacts")).await;
        id
    }

    /// Waits until the server shows this phase of a build, and returns the message beside it.
    async fn shows(&self, id: &str, phase: &str) -> String {
        let what = format!("the web UI shows {phase}");
        eventually(&what, async || {
            let response = self.request(&format!("/{id}"), &[]).await.unwrap();
            let record: Value = serde_json::from_slice(&response).unwrap();
            (record["phase"] == phase).then(|| record["message"].as_str().unwrap().to_owned())
        })
        .await
    }

    async fn follows_build_and_receives_files(&self) {
        let id = self.start("latest", "iso").await;
        self.shows(&id, "Building").await;
        let files = self.fixture.end_ready(&id).await.artifacts;
        // The server stops reading the log when it shows that the build is Ready.
        eventually("the web UI shows the log", async || {
            let response = self.request(&format!("/{id}/logs"), &[]).await.unwrap();
            let log = String::from_utf8(response).unwrap();
            log.contains("[unpack-image] auroraboot unpack ")
                .then_some(())
        })
        .await;
        self.shows(&id, "Ready").await;
        assert_eq!(files.len(), 2, "{files:?}");
        for file in files {
            let path = format!("/{id}/download/{}", file.file);
            let received = self.request(&path, &[]).await.unwrap();
            assert_eq!(sha256(&received), file.sha256, "{}", file.file);
        }
    }

    async fn cancels_build(&self) {
        let id = self.start("", "rawDisk").await;
        let artifacts = self.fixture.artifacts();
        let pods = self.fixture.pods();
        eventually("the build runs", async || {
            let status = artifacts.get(&id).await.unwrap().status?;
            (!status.steps.is_empty()).then_some(())
        })
        .await;
        let path = format!("/{id}/cancel");
        self.request(&path, &["-X", "POST"]).await.unwrap();
        assert_eq!(self.shows(&id, "Error").await, "cancelled");
        let own = ListParams::default().labels(&format!("build.kairos.io/artifact={id}"));
        eventually("nothing of the build is left", async || {
            let is_gone = artifacts.get_opt(&id).await.unwrap().is_none();
            (is_gone && pods.list(&own).await.unwrap().items.is_empty()).then_some(())
        })
        .await;
    }

    /// The pages have no field for the volume with the keys.
    async fn missing_keys_are_explained(&self) {
        let id = self.start("latest", "uki").await;
        // The server does not show an error that occurs before it has stored the build, so read the
        // message from the OSArtifact.
        let message = self.fixture.end(&id).await.message.unwrap();
        assert!(message.contains("keysVolume"), "{message}");
    }
}
