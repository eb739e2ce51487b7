//! Measures how many Pods of the demo's Deployment stay Ready.

use std::time::Duration;

use anyhow::ensure;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, Client};

/// The replicas in web.yaml.
const REPLICAS: usize = 4;
const INTERVAL: Duration = Duration::from_millis(500);

/// Counts the Ready Pods while `work` runs. Returns its result, and the counts.
pub(crate) async fn sample<T>(
    client: Client,
    work: impl Future<Output = T>,
) -> anyhow::Result<(T, Vec<usize>)> {
    let pods: Api<Pod> = Api::namespaced(client, "default");
    let params = ListParams::default().labels("app=web");
    let mut work = std::pin::pin!(work);
    let mut samples = Vec::new();
    loop {
        samples.push(
            pods.list(&params)
                .await?
                .iter()
                .filter(|pod| is_ready(pod))
                .count(),
        );
        if let Ok(result) = tokio::time::timeout(INTERVAL, &mut work).await {
            return Ok((result, samples));
        }
    }
}

/// Says what was measured. Fails if more than one Pod was ever down.
pub(crate) fn summary(samples: &[usize]) -> anyhow::Result<String> {
    let fewest = samples.iter().copied().min().unwrap_or_default();
    let summary = format!(
        "Deployment web had at least {fewest} of {REPLICAS} Ready Pods in each of {} samples \
         during the upgrade.",
        samples.len()
    );
    ensure!(fewest >= REPLICAS - 1, summary);
    Ok(summary)
}

fn is_ready(pod: &Pod) -> bool {
    pod.metadata.deletion_timestamp.is_none()
        && pod
            .status
            .iter()
            .flat_map(|status| status.conditions.iter().flatten())
            .any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

#[test]
fn two_pods_that_are_down_at_once_fail_the_demo() {
    assert!(summary(&[4, 3, 4]).unwrap().contains("at least 3 of 4"));
    summary(&[4, 2, 4]).unwrap_err();
}
