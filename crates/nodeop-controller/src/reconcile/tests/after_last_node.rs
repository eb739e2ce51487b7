//! Operations with `afterLastNode`.

use api_types::names::LABEL_NODEOPUPGRADE;
use api_types::rollout::PostRolloutJobState as State;

use super::*;
use crate::testing::node;

const CRON_JOB: &str = "/apis/batch/v1/namespaces/shop/cronjobs/notify";
const UPGRADE: &str = "/apis/operator.kairos.io/v1alpha1/namespaces/shop/nodeopupgrades/rollout";

fn world(nodes: &[&str]) -> World {
    let mut spec = plain();
    spec["afterLastNode"] = json!({"cronJob": "notify"});
    let world = World::new(&spec, nodes);
    let container = json!({"name": "post", "env": [{"name": "ROLLOUT_RESULT", "value": "mine"}]});
    let template = json!({"spec": {"template": {"spec": {"containers": [container]}}}});
    let cron_job = json!({"metadata": {"name": "notify", "namespace": "shop"},
        "spec": {"schedule": "@daily", "jobTemplate": template}});
    world.put(CRON_JOB, cron_job);
    world
}

/// Gives this result to the command of a node.
async fn finish(world: &mut World, node: &str, result: &str) {
    world.reach(node, NodeStep::Running).await;
    world.end_jobs(result);
    world.reconcile().await.unwrap();
    world.reconcile_after(5).await;
}

fn state(world: &World) -> Option<State> {
    world.status().rollout?.after_last_node
}

/// Returns the values in the environment of each Job.
fn jobs(world: &World) -> Vec<String> {
    let values = |path: &String| {
        let job = world.get(path);
        let env = &job["spec"]["template"]["spec"]["containers"][0]["env"];
        let values: Vec<&str> = env
            .as_array()
            .unwrap()
            .iter()
            .filter_map(|variable| variable["value"].as_str())
            .collect();
        values.join(",")
    };
    world
        .paths("/jobs/rollout-after-")
        .iter()
        .map(values)
        .collect()
}

#[tokio::test(start_paused = true)]
async fn one_job_gets_result_of_failed_operation() {
    let mut world = world(&["a"]);
    world.reach("a", NodeStep::Running).await;
    assert_eq!(
        (state(&world), jobs(&world).len()),
        (Some(State::Pending), 0)
    );
    finish(&mut world, "a", "Failed").await;
    assert_eq!(jobs(&world), ["NodeOp/shop/rollout,Failed,CommandFailed,a"]);
    // As after a crash between the creation and the status.
    world.patch(
        NODE_OP,
        json!({"status": {"rollout": {"afterLastNode": "Pending"}}}),
    );
    world.reconcile_after(5).await;
    assert_eq!(
        (state(&world), jobs(&world).len()),
        (Some(State::Running), 1)
    );
    world.end_jobs("Complete");
    world.reconcile_after(5).await;
    assert_eq!(state(&world), Some(State::Succeeded));
    assert_eq!(world.status().phase, Some(Phase::Failed));
}

#[tokio::test(start_paused = true)]
async fn job_failure_only_warns() {
    for cause in [
        "failed with",
        "was deleted",
        "no CronJob",
        "cannot be created",
    ] {
        let mut world = world(&["a"]);
        world.reach("a", NodeStep::Running).await;
        match cause {
            "no CronJob" => world.remove(CRON_JOB),
            "cannot be created" => world.reject("POST /apis/batch", 403),
            _ => {}
        }
        finish(&mut world, "a", "Complete").await;
        if cause == "was deleted" {
            world.remove(&world.paths("/jobs/rollout-after-")[0]);
        }
        world.end_jobs("Failed");
        world.reconcile_after(5).await;
        assert_eq!(state(&world), Some(State::Failed), "{cause}");
        assert_eq!(world.status().phase, Some(Phase::Completed));
        let event = world
            .paths("/events/")
            .iter()
            .map(|path| world.get(path))
            .find(|event| event["reason"] == Reason::AfterLastNodeFailed.as_str())
            .unwrap();
        assert_eq!(event["type"], "Warning");
        assert!(event["note"].as_str().unwrap().contains(cause), "{event}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_job_without_started_nodes() {
    let mut world = world(&["a"]);
    world.patch(
        NODE_OP,
        json!({"spec": {"preflight": {"command": ["check"]}}}),
    );
    world.reconcile().await.unwrap();
    world.end_pods("-preflight", 0, "nothing to do");
    world.reconcile().await.unwrap();
    world.reconcile_after(5).await;
    assert_eq!(world.status().phase, Some(Phase::Completed));
    assert_eq!((state(&world), jobs(&world).len()), (None, 0));
}

#[tokio::test(start_paused = true)]
async fn job_follows_failed_pre_rollout_job() {
    let mut world = world(&["a"]);
    world.patch(
        NODE_OP,
        json!({"spec": {"beforeFirstNode": {"cronJob": "notify"}}}),
    );
    world.reconcile().await.unwrap();
    world.end_jobs("Failed");
    world.reconcile().await.unwrap();
    world.reconcile_after(5).await;
    assert_eq!(world.status().phase, Some(Phase::Failed));
    assert_eq!(jobs(&world).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn resumed_operation_runs_another_job() {
    let mut world = world(&["a"]);
    world.patch(NODE_OP, json!({"spec": {"includeNewNodes": true}}));
    finish(&mut world, "a", "Complete").await;
    world.end_jobs("Complete");
    world.reconcile_after(5).await;
    assert_eq!(
        (state(&world), jobs(&world).len()),
        (Some(State::Succeeded), 1)
    );
    let mut joined = json!(*node("b", &json!({})));
    joined["metadata"]["creationTimestamp"] = json!(world.now());
    world.put(&node_path("b"), joined);
    finish(&mut world, "b", "Complete").await;
    assert_eq!(
        (state(&world), jobs(&world).len()),
        (Some(State::Running), 2)
    );
}

#[tokio::test(start_paused = true)]
async fn job_waits_for_whole_upgrade() {
    let mut world = world(&["a"]);
    let api_version = "operator.kairos.io/v1alpha1";
    let upgrade = json!({"apiVersion": api_version, "kind": "NodeOpUpgrade",
        "metadata": {"name": "rollout", "namespace": "shop", "uid": "of-upgrade"},
        "spec": {"image": "kairos:v2"}});
    world.put(UPGRADE, upgrade);
    let owner = json!({"apiVersion": api_version, "kind": "NodeOpUpgrade", "name": "rollout",
        "uid": "of-upgrade", "controller": true});
    let metadata = json!({"ownerReferences": [owner], "labels": {LABEL_NODEOPUPGRADE: "rollout"}});
    world.patch(NODE_OP, json!({"metadata": metadata}));
    finish(&mut world, "a", "Complete").await;
    assert_eq!(world.status().phase, Some(Phase::Completed));
    assert_eq!(
        (state(&world), jobs(&world).len()),
        (Some(State::Pending), 0)
    );

    // An edit has stopped the NodeOp, which stays if the upgrade then fails.
    world.patch(
        NODE_OP,
        json!({"metadata": {"annotations": {"operator.kairos.io/replaced": "true"}}}),
    );
    world.reconcile_after(5).await;
    assert_eq!(jobs(&world).len(), 0);

    // Only the upgrade remembers that a node has started, as after a replacement of the NodeOp.
    world.patch(NODE_OP, json!({"status": {"rollout": null}}));
    let now = world.now();
    let conditions = [("Failed", "True"), ("Ready", "False")].map(|(type_, status)| {
        json!({"type": type_, "status": status, "reason": "RecoveryFailed", "message": "",
            "lastTransitionTime": now})
    });
    let status = json!({"conditions": conditions, "completionTime": now,
        "rollout": {"afterLastNode": "Pending"},
        "recovery": {"nodes": {"a": {"phase": "Failed"}}}});
    world.patch(UPGRADE, json!({"status": status}));
    world.reconcile_after(5).await;
    assert_eq!(
        jobs(&world),
        ["NodeOpUpgrade/shop/rollout,Failed,RecoveryFailed,a"]
    );
}
