//! Tests how the status explains a builder Pod that makes no progress.

use super::*;

#[tokio::test]
async fn wait_quotes_events_and_fails_at_deadline() {
    let world = World::new(ISO);
    world.settle().await;
    world.change_pod(|pod| {
        pod["status"] = json!({"phase": "Pending", "conditions": [
            {"type": "PodScheduled", "status": "False", "reason": "Unschedulable",
                "message": "0/1 nodes are available"},
        ]});
    });
    *world.events.lock().unwrap() = vec![json!({
        "metadata": {}, "eventTime": at(-6), "type": "Warning", "reason": "ProvisioningFailed",
        "note": "no class \"x\"",
    })];
    let message = world.settle().await.message.unwrap();
    assert!(
        message.contains("is not bound: no class \"x\" (ProvisioningFailed). ")
            && message.ends_with("0/1 nodes are available (Unschedulable)."),
        "{message}"
    );
    world.change_pod(|pod| pod["metadata"]["creationTimestamp"] = json!(at(-1801)));
    let status = world.settle().await;
    assert_eq!(status.phase, Some(ArtifactPhase::Error));
    assert!(status.message.unwrap().contains("gave up after 30 min"));
    assert_eq!(world.pods().len(), 0);
}

#[tokio::test]
async fn image_pull_has_no_deadline() {
    let world = World::new(ISO);
    world.settle().await;
    world.report(
        "Pending",
        1,
        &json!({"waiting": {"reason": "PodInitializing"}}),
    );
    let event = |seconds, type_: &str, reason: &str, note: &str| {
        json!({
            "metadata": {}, "eventTime": at(seconds),
            "type": type_, "reason": reason, "note": note,
        })
    };
    let old = event(-3000, "Warning", "FailedMount", "secret \"x\" not found");
    *world.events.lock().unwrap() = vec![
        old.clone(),
        event(-2900, "Normal", "Pulling", "Pulling image \"tools\""),
    ];
    world.change_pod(|pod| {
        pod["metadata"]["creationTimestamp"] = json!(at(-4000));
        let ended = &mut pod["status"]["initContainerStatuses"][0]["state"]["terminated"];
        ended["finishedAt"] = json!(at(-2950));
    });
    let status = world.settle().await;
    assert_eq!(status.phase, Some(ArtifactPhase::Building));
    assert_eq!(
        status.message.unwrap(),
        "Pulling image \"tools\" (Pulling)."
    );

    *world.events.lock().unwrap() = vec![old];
    let status = world.settle().await;
    assert_eq!(status.phase, Some(ArtifactPhase::Error));
    let message = status.message.unwrap();
    assert!(
        !message.contains("not found"),
        "the cause is over: {message}"
    );
}

#[tokio::test]
async fn unschedulable_pod_warns_after_one_minute() {
    let world = World::new(ISO);
    world.settle().await;
    make_unschedulable(&world);
    let status = world.settle().await;
    assert_eq!(
        (status.phase, status.step),
        (Some(ArtifactPhase::Pending), None)
    );
    assert!(status.message.unwrap().contains("cannot be scheduled"));
    assert_eq!(world.published(), ["Normal BuildPending"]);
    world.change_pod(|pod| pod["metadata"]["creationTimestamp"] = json!(at(-61)));
    assert_eq!(world.settle().await.phase, Some(ArtifactPhase::Pending));
    assert_eq!(world.published()[1..], ["Warning Waiting"]);
}

#[tokio::test]
async fn scheduled_pod_ignores_old_scheduling_failure() {
    let world = World::new(ISO);
    world.settle().await;
    *world.events.lock().unwrap() = vec![json!({
        "metadata": {}, "eventTime": at(-90), "type": "Warning", "reason": "FailedScheduling",
        "note": "pod has unbound immediate PersistentVolumeClaims",
    })];
    world.report(
        "Pending",
        0,
        &json!({"waiting": {"reason": "PodInitializing"}}),
    );
    world.change_pod(|pod| pod["metadata"]["creationTimestamp"] = json!(at(-100)));
    let message = world.settle().await.message.unwrap();
    assert!(message.starts_with("Waiting for the Pod"), "{message}");
    assert_eq!(world.published(), ["Normal BuildPending"]);
}

#[tokio::test(start_paused = true)]
async fn waiting_builds_share_one_rate_of_requests() {
    for (builds, seconds) in [(1, 5), (20, 8), (200, 80)] {
        let world = World::new(ISO);
        world.settle().await;
        make_unschedulable(&world);
        world.settle().await;
        for other in 1..builds {
            let other = format!("other-{other}");
            world.context.polls.schedule(&other, WHILE_WAITING);
        }
        let before = world.server.requests().len();
        let (_, next) = world.reconcile().await;
        assert_eq!(next, Next::After(Duration::from_secs(seconds)));
        let requests = u64::try_from(world.server.requests().len() - before).unwrap();
        let per_minute = builds * requests * 60 / seconds;
        assert!(per_minute <= 750, "{per_minute} for {builds} builds");
    }
}
