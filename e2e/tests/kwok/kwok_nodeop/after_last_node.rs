//! Tests `afterLastNode` with both controllers.

use api_types::nodeopupgrade::{NodeOpUpgrade, UpgradePhase};
use api_types::rollout::PostRolloutJobState;
use e2e::world::LABEL;
use k8s_openapi::api::batch::v1::Job;
use kube::ResourceExt as _;
use serde_json::json;

use super::{World, cluster};

/// The upgrade covers both the active and the recovery system, and runs the `afterLastNode` Job
/// only once, after both.
#[tokio::test]
async fn job_runs_once_and_failure_only_warns() {
    let world = World::new(cluster().await, "post").await;
    let node = &world.nodes(1, &[]).await[0];
    let cron_job = format!(
        "apiVersion: batch/v1
kind: CronJob
metadata: {{name: notify}}
spec:
  schedule: '0 3 * * *'
  suspend: true
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          nodeName: {node}
          containers: [{{name: post, image: fails}}]"
    );
    let applied = world.cluster.apply_yaml_in(world.name(), &cron_job);
    applied.await.unwrap();
    let spec = json!({
        "image": "registry.example.com/kairos:v2", "upgradeRecovery": true,
        "nodeSelector": {"matchLabels": {LABEL: world.name()}},
        "afterLastNode": {"cronJob": "notify"},
    });
    let upgrade = json!({"metadata": {"name": "op"}, "spec": spec});
    world.create::<NodeOpUpgrade>(upgrade).await;
    world.reboot_when_permitted(node).await;
    world.finished("op").await;

    let upgrades = world.api::<NodeOpUpgrade>();
    let status = world
        .eventually("the Job has failed", async || {
            let status = upgrades.get("op").await.unwrap().status?;
            let state = status.rollout.as_ref()?.after_last_node?;
            (state == PostRolloutJobState::Failed).then_some(status)
        })
        .await;
    assert_eq!(status.phase, Some(UpgradePhase::Completed), "{status:?}");
    world
        .wait_for_event("op", "AfterLastNodeFailed", "job/op-after-")
        .await;
    let mut jobs = world.list::<Job>().await;
    assert_eq!(jobs.len(), 3, "one for each system, and one after both");
    jobs.retain(|job| job.name_any().starts_with("op-after-"));
    let job = json!(jobs.last().unwrap());
    let env = &job["spec"]["template"]["spec"]["containers"][0]["env"];
    let object = format!("NodeOpUpgrade/{}/op", world.name());
    assert_eq!(env[0], json!({"name": "ROLLOUT_OBJECT", "value": object}));
    assert_eq!(
        env[1],
        json!({"name": "ROLLOUT_RESULT", "value": "Completed"})
    );
    assert!(jobs.last().unwrap().creation_timestamp() >= status.completion_time);
}
