//! Tests builds that are interrupted from outside.

use api_types::osartifact::{ArtifactPhase, OSArtifactStatus};
use e2e::wait::eventually;
use kube::api::EvictParams;
use serde_json::json;

use super::fixture::Fixture;
use super::images::KAIROS;
use super::site::own;

const NAME: &str = "interrupted";

/// The controller must recognize what real kubelets report about the builder Pod.
#[test]
fn build_restarts_after_eviction_and_reboot() {
    own(async |site| {
        let fixture = &site.fixture;
        let node = site.node();
        let spec = json!({
            "imageName": KAIROS, "iso": true,
            "importers": [{"name": "slow", "image": "busybox", "command": ["sleep", "15"]}],
        });
        fixture.create(NAME, spec).await;
        let first = wait_for_importer(fixture, None).await;
        let evicted = fixture.pods().evict(&first, &EvictParams::default()).await;
        evicted.unwrap();
        wait_for_importer(fixture, Some(1)).await;
        node.power_cut().await.unwrap();
        node.power_on().await.unwrap();
        node.wait_ready().await.unwrap();
        let status = fixture.end_ready(NAME).await;
        assert_eq!(status.interruptions, Some(2), "{status:#?}");
    });
}

/// Waits until the importer of this build runs, and returns the name of the Pod.
async fn wait_for_importer(fixture: &Fixture, interruptions: Option<i64>) -> String {
    eventually("the importer runs", async || {
        let artifact = fixture.artifacts().get(NAME).await.unwrap();
        let status: OSArtifactStatus = artifact.status?;
        assert_ne!(status.phase, Some(ArtifactPhase::Error), "{status:#?}");
        let runs = status.steps.iter().any(|step| step.name == "slow");
        let pod = status.builder_pod?;
        (runs && status.interruptions == interruptions).then_some(pod)
    })
    .await
}
