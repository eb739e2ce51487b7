//! The rows in which the plugin asks a registry for releases.

use std::fs;
use std::process::Command;

use anyhow::ensure;
use api_types::NodeOpUpgrade;
use e2e::assets::{self, Tool};
use e2e::command::Run as _;
use e2e::port::Port;
use e2e::supervisor::Process;
use e2e::wait;
use kube::api::ListParams;
use serde_json::json;

use super::Measured;
use crate::fixture::{NAME, http_get, operation};
use crate::measure::{Bench, Per};
use crate::objects::{image, tag};

/// Pushes the release `$1` to the registry `$2`, and signs it without any other server.
const PUBLISH: &str = r#"
echo "$1" > release; tar -cf layer.tar release
image=$("$CRANE" append -f layer.tar -t "$2/kairos/$1")
"$COSIGN" generate-key-pair
"$COSIGN" sign --key=cosign.key --use-signing-config=false --tlog-upload=false \
    -a "release=$1" "$image"
"#;

pub(super) async fn latest(bench: &Bench<'_>) -> Measured {
    let images = "images --registry REGISTRY/kairos --kubernetes same";
    let images = bench.kairos("images", Per::Run, images).await?;
    let latest = update(bench, "upgrade --latest", "--registry REGISTRY/kairos").await?;
    Ok([images, latest].concat())
}

/// This registry is a real one, so its bytes are not counted.
pub(super) async fn signature(bench: &Bench<'_>) -> Measured {
    let cluster = &bench.fixture.cluster;
    let port = Port::reserve()?;
    let address = port.address.to_string();
    let crane = assets::tool(Tool::Crane)?.display().to_string();
    let argv = [&*crane, "registry", "serve", "--address", &address];
    let registry = cluster.spawn(Process::new("registry", argv, ""))?;
    let listens = wait::until(async || http_get(port.address, "/v2/").await.is_ok());
    ensure!(listens.await, "the registry does not answer");
    Command::new("sh")
        .args([
            "-ec",
            PUBLISH,
            "publish",
            &format!("hadron:{}", tag(2)),
            &address,
        ])
        .current_dir(cluster.directory())
        .env_clear()
        .env("PATH", std::env::var("PATH")?)
        .env("HOME", cluster.directory())
        .env("CRANE", &crane)
        .env("COSIGN", assets::tool(Tool::Cosign)?)
        .env("COSIGN_PASSWORD", "")
        .run()?;
    let key = fs::read_to_string(cluster.directory().join("cosign.pub"))?;
    let flags = format!("--registry http://{address}/kairos '--signed-by={key}'");
    let lines = update(bench, "upgrade --latest --signed-by", &flags).await?;
    registry.kill()?;
    Ok(lines)
}

/// Measures how the plugin gives a completed upgrade its next release.
async fn update(bench: &Bench<'_>, feature: &str, flags: &str) -> Measured {
    let fixture = bench.fixture;
    fixture
        .create::<NodeOpUpgrade>(json!({"image": image()}))
        .await?;
    let completed = json!({"status": {"phase": "Completed", "observedGeneration": 1}});
    fixture
        .patch::<NodeOpUpgrade>(&operation(), completed)
        .await?;
    let command = format!("upgrade --latest --detach --name {NAME} {flags}");
    let lines = bench.kairos(feature, Per::Run, &command).await?;
    let upgrades = fixture
        .list::<NodeOpUpgrade>(&ListParams::default())
        .await?;
    let is_updated = upgrades
        .iter()
        .all(|upgrade| upgrade["spec"]["image"] != image());
    ensure!(is_updated, "the plugin has found no later release");
    Ok(lines)
}
