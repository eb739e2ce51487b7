//! Does the work of the artifact `real` with AuroraBoot's plain commands, to compare the times.
//! This is not a test: if a command fails, the end of its output is printed.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use api_types::osartifact::{OSArtifact, OSArtifactStatus};
use e2e::world::World;
use e2e::{progress, wait};
use k8s_openapi::api::core::v1::{ContainerStateTerminated, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::api::PostParams;
use serde_json::json;

use super::images;

/// Timeout for all commands together.
const TIMEOUT: Duration = Duration::from_hours(1);
const NAME: &str = "plain-commands";
/// The commands that a user would run manually. `mksquashfs` is the image's own, because our worker
/// does not run here.
const COMMANDS: &str = r#"
cd /tmp
mkdir root netboot
printf '#cloud-config\nhostname: from-the-test\n' > cloud-config.yaml
auroraboot unpack "oci:$1" /tmp/root
auroraboot build-iso --cloud-config /tmp/cloud-config.yaml --override-name plain \
  --output /tmp/iso dir:/tmp/root
auroraboot netboot /tmp/iso/plain.iso /tmp/netboot plain
auroraboot --cloud-config /tmp/cloud-config.yaml --set disk.efi=true --set disk.size=16384 \
  --set disable_netboot=true --set disable_http_server=true \
  --set state_dir=/tmp/disk --set container_image=dir:/tmp/root
"#;

/// Prints the time of the plain commands beside that of the build with this status.
pub(crate) async fn compare_with_plain_commands(
    world: &World<OSArtifact>,
    real: &OSArtifactStatus,
) {
    progress("doing the work of real with AuroraBoot's plain commands");
    let compared = compare(world, real).await;
    let line = compared.unwrap_or_else(|error| format!("plain commands not timed: {error:#}"));
    progress(line);
}

async fn compare(world: &World<OSArtifact>, real: &OSArtifactStatus) -> anyhow::Result<String> {
    let finished = run_plain_commands(world).await?;
    let plain = seconds(finished.started_at.as_ref(), finished.finished_at.as_ref())?;
    let output = finished.message.unwrap_or_default();
    ensure!(finished.exit_code == 0, "failed after {plain} s: {output}");
    // The last step copies the files to the volume, which the plain commands do not do.
    let first = real.steps.first();
    let last = real.steps.last();
    let started = first.and_then(|step| step.started_at.as_ref());
    let built = last.and_then(|step| step.started_at.as_ref());
    let copied = last.and_then(|step| step.finished_at.as_ref());
    let steps = seconds(started, built)?;
    let copy = seconds(built, copied)?;
    Ok(format!(
        "plain commands: {plain} s; steps of real: {steps} s, and {copy} s for copy and checksums"
    ))
}

async fn run_plain_commands(world: &World<OSArtifact>) -> anyhow::Result<ContainerStateTerminated> {
    let pods = world.api::<Pod>();
    let container = json!({
        "name": NAME, "image": images::AURORABOOT,
        "command": ["bash", "-euxc", COMMANDS, NAME, images::KAIROS],
        "securityContext": {"privileged": true, "runAsUser": 0},
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": [{"name": "work", "mountPath": "/tmp"}],
    });
    let volume = json!({"name": "work", "emptyDir": {}});
    let spec = json!({"containers": [container], "volumes": [volume], "restartPolicy": "Never"});
    let pod = serde_json::from_value(json!({"metadata": {"name": NAME}, "spec": spec}))?;
    pods.create(&PostParams::default(), &pod).await?;
    let mut finished = None;
    wait::within(TIMEOUT, async || {
        finished = pods.get(NAME).await.ok().and_then(terminated);
        finished.is_some()
    })
    .await;
    finished.with_context(|| format!("they have not finished within {TIMEOUT:?}"))
}

fn terminated(pod: Pod) -> Option<ContainerStateTerminated> {
    let container = pod.status?.container_statuses?.pop()?;
    container.state?.terminated
}

fn seconds(started: Option<&Time>, finished: Option<&Time>) -> anyhow::Result<i64> {
    let (started, finished) = started.zip(finished).context("the status has no times")?;
    Ok(finished.0.duration_since(started.0).as_secs())
}
