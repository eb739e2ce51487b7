//! The rows about OSArtifacts.

use std::fs::{self, File, Permissions};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use anyhow::{Context as _, ensure};
use api_types::OSArtifact;
use e2e::command::Run as _;
use e2e::wait;
use k8s_openapi::api::core::v1::PersistentVolume;
use kube::api::ListParams;
use serde_json::{Value, json};

use super::Measured;
use crate::fixture::{Fixture, NAME, TIMEOUT, operation};
use crate::measure::{Bench, Controller, Per};
use crate::objects::image;

/// Stands in for `kubectl exec`, which needs a real node. Its CPU time counts as the plugin's.
const KUBECTL: &str = "#!/bin/sh\nexec cat built.iso\n";

pub(super) async fn waiting_builds(bench: &Bench<'_>) -> Measured {
    let fixture = bench.fixture;
    bench.start(&[Controller::Artifact]).await?;
    let names = || (0..fixture.size.nodes / 5).map(|index| format!("build-{index}"));
    let spec = json!({
        "imageName": image(), "iso": true, "volume": {"storageClassName": NAME},
    });
    let builds = names()
        .map(|name| json!({"metadata": {"namespace": "default", "name": name}, "spec": spec}));
    fixture.create_all::<OSArtifact>(builds).await?;
    until_all(fixture, |status| status["phase"] == "Pending").await?;
    // The window has to be long enough for a backoff to show.
    let waiting = bench.wait("builds wait for their volumes", 5).await?;
    let volumes = names().map(|name| {
        json!({"metadata": {"name": name}, "spec": {
            "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "100Gi"},
            "storageClassName": NAME, "hostPath": {"path": "/nowhere"},
        }})
    });
    let building = async {
        fixture.create_all::<PersistentVolume>(volumes).await?;
        until_all(fixture, |status| status["phase"] == "Ready").await
    };
    let built = bench
        .measure("those builds complete", Per::Run, building)
        .await?;
    Ok([waiting, built].concat())
}

pub(super) async fn download(bench: &Bench<'_>) -> Measured {
    let fixture = bench.fixture;
    let directory = fixture.cluster.directory();
    fs::write(directory.join("kubectl"), KUBECTL)?;
    fs::set_permissions(directory.join("kubectl"), Permissions::from_mode(0o755))?;
    let path = directory.join("built.iso");
    let mut file = File::create(&path)?;
    let mut megabyte = vec![0; 1_000_000];
    fastrand::Rng::with_seed(0).fill(&mut megabyte);
    for _ in 0..fixture.size.nodes {
        file.write_all(&megabyte)?;
    }
    let sums = Command::new("sha256sum").arg(&path).read()?;
    let (sha256, _) = sums.split_once(' ').context("there is no checksum")?;
    let spec = json!({
        "image": {"ref": image()}, "artifacts": {"iso": true, "volume": "files"},
        "volumes": [{"name": "files", "hostPath": {"path": "/nowhere"}}],
    });
    fixture.create::<OSArtifact>(spec).await?;
    let bytes = file.metadata()?.len();
    let iso = json!({"file": "bench.iso", "kind": "iso", "bytes": bytes, "sha256": sha256});
    let ready = json!({"status": {"phase": "Ready", "artifacts": [iso]}});
    fixture.patch::<OSArtifact>(&operation(), ready).await?;
    bench
        .kairos("download", Per::Run, &format!("download {NAME}"))
        .await
}

/// Waits until `holds` is true for the status of each OSArtifact.
async fn until_all(fixture: &Fixture, holds: impl Fn(&Value) -> bool) -> anyhow::Result<()> {
    let mut late: Option<Value> = None;
    let is_done = wait::within(TIMEOUT, async || {
        let Ok(builds) = fixture.list::<OSArtifact>(&ListParams::default()).await else {
            return false;
        };
        late = builds.into_iter().find(|build| !holds(&build["status"]));
        late.as_ref()
            .is_none_or(|build| build["status"]["phase"] == "Error")
    })
    .await;
    ensure!(
        is_done && late.is_none(),
        "a build is {}",
        json!(late)["status"]
    );
    Ok(())
}
