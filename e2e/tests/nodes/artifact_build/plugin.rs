//! Tests `status`, `logs` and `download` of the kubectl plugin with real builds.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use api_types::names::DOWNLOAD_POD;
use e2e::assets::{self, Tool};
use e2e::cluster::Cluster;
use e2e::operator;
use e2e::wait::{TIMEOUT, eventually};
use kube::ResourceExt;
use kube::api::ListParams;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tokio::process::Command;
use tokio::time::timeout;

use super::fixture::{Fixture, sha256};
use super::images::{KAIROS, in_registry};
use super::site::Load::FewBuilds;
use super::site::shared;

/// Returns the plugin with these arguments. `download` needs kubectl in `PATH`.
fn plugin(cluster: &Cluster, arguments: &str) -> Command {
    let kubectl = assets::tool(Tool::Kubectl).unwrap();
    let mut command = Command::new(operator::binary("kubectl-kairos").unwrap());
    command
        .args(arguments.split(' '))
        .args(["--namespace", "default", "--kubeconfig"])
        .arg(cluster.kubeconfig())
        .env("PATH", kubectl.parent().unwrap())
        .kill_on_drop(true);
    command
}

/// Runs the plugin, checks its exit code, and returns its stdout followed by its stderr.
async fn run(cluster: &Cluster, arguments: &str, code: i32) -> String {
    // A watch lasts as long as its build, which shares the node with many others.
    let output = timeout(10 * TIMEOUT, plugin(cluster, arguments).output()).await;
    let output = output.unwrap().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{arguments}: {text}");
    text
}

async fn download_pods(fixture: &Fixture) -> usize {
    let pods = fixture.pods().list(&ListParams::default()).await.unwrap();
    pods.iter()
        .map(ResourceExt::name_any)
        .filter(|name| name.starts_with(DOWNLOAD_POD))
        .count()
}

#[test]
fn plugin_follows_build_and_downloads() {
    shared(FewBuilds, async |site| {
        let cluster = &site.cluster;
        let fixture = &site.fixture;
        fixture
            .create("fetched", json!({"imageName": KAIROS, "iso": true}))
            .await;
        let (watched, logs) = tokio::join!(
            run(cluster, "status fetched --watch", 0),
            run(cluster, "logs fetched --follow", 0)
        );
        for expected in ["osartifact/fetched: Building", "osartifact/fetched: Ready"] {
            assert!(watched.contains(expected), "{watched}");
        }
        assert!(
            logs.lines().any(|line| line.starts_with("build-iso: ")),
            "{logs}"
        );

        let directory = tempfile::tempdir().unwrap();
        let download = format!("download fetched -d {}", directory.path().display());
        run(cluster, &format!("{download} fetched.iso"), 0).await;
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
        let rest = run(cluster, &download, 0).await;
        assert!(rest.contains("fetched.iso: already downloaded"), "{rest}");
        for file in fixture.end_ready("fetched").await.artifacts {
            let content = fs::read(directory.path().join(&file.file)).unwrap();
            assert_eq!(sha256(&content), file.sha256, "{}", file.file);
        }
        assert_eq!(download_pods(fixture).await, 0);
        interrupted_download_leaves_no_pod(cluster, fixture, &directory.path().join("other")).await;
    });
}

async fn interrupted_download_leaves_no_pod(
    cluster: &Cluster,
    fixture: &Fixture,
    directory: &Path,
) {
    let arguments = format!(
        "download fetched --image no-such-image -d {}",
        directory.display()
    );
    let mut child = plugin(cluster, &arguments)
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    eventually("the Pod exists", async || {
        (download_pods(fixture).await == 1).then_some(())
    })
    .await;
    let pid = Pid::from_raw(child.id().unwrap().cast_signed()).unwrap();
    kill_process(pid, Signal::INT).unwrap();
    let status = timeout(TIMEOUT, child.wait()).await.unwrap().unwrap();
    assert_eq!(status.code(), Some(130));
    assert_eq!(download_pods(fixture).await, 0);
}

#[test]
fn plugin_reports_failed_build() {
    shared(FewBuilds, async |site| {
        let cluster = &site.cluster;
        let fixture = &site.fixture;
        fixture
            .create(
                "unfetched",
                json!({"imageName": in_registry(KAIROS), "iso": true}),
            )
            .await;
        for arguments in [
            "status unfetched --watch",
            "status unfetched",
            "logs unfetched",
        ] {
            let output = run(cluster, arguments, 1).await;
            assert!(output.contains("HTTP response to HTTPS client"), "{output}");
        }
        let download = run(cluster, "download unfetched", 1).await;
        assert!(download.contains("has no files"), "{download}");
    });
}
