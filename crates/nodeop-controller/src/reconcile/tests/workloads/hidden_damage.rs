//! G9: damage on a rebooted node that the number of Ready Pods does not show.

use super::*;

fn end_in_failure(world: &World, pod: &str, reason: Option<&str>) {
    let ended = json!({"terminated": {"exitCode": 1, "reason": "Error"}});
    set_pod_ready(world, pod, false);
    let status = json!({"phase": "Failed", "reason": reason, "startTime": world.now(),
        "containerStatuses": [container("compute", &ended)]});
    world.patch(&pod_path(pod), json!({"status": status}));
}

/// Returns an upgrade whose first node has rebooted. Its Pod, which never restarts, is gone.
async fn without_pod_of(kind: &str) -> World {
    let mut world = draining_upgrade(&["a", "b"], &json!({}));
    deploy(&world, kind, "vm", &["a"], &never_restarts());
    world.reach("a", NodeStep::Verifying).await;
    world.set_ready("a", true);
    world
}

fn never_restarts() -> Value {
    json!({"spec": {"restartPolicy": "Never"}})
}

#[tokio::test(start_paused = true)]
async fn pods_that_keep_ending_failed_fail_node() {
    let kind = "VirtualMachineInstance";
    let mut world = without_pod_of(kind).await;
    for attempt in 1..8 {
        let pod = format!("vm-{attempt}");
        add_pod(&world, kind, &pod, "a", &never_restarts());
        end_in_failure(&world, &pod, None);
        pass_verification(&mut world).await;
        run_for(&mut world, 100).await;
        world.remove(&pod_path(&pod));
    }
    assert_failed(&world, "a", NodeReason::WorkloadsNotReady, "on a: Error");
    assert_eq!(count(&world, "/jobs/"), 1);
}

/// The kubelet gives a reason when it ends a Pod, as in a shutdown.
#[tokio::test(start_paused = true)]
async fn failed_step_of_workflow_fails_no_node() {
    for (reason, seconds) in [(None, 330), (Some("Terminated"), 20)] {
        let mut world = without_pod_of("Workflow").await;
        add_pod(&world, "Workflow", "vm-1", "a", &never_restarts());
        end_in_failure(&world, "vm-1", reason);
        pass_verification(&mut world).await;
        run_for(&mut world, seconds).await;
        assert_eq!(world.entry("a").phase, NodePhase::Completed);
    }
}

/// Returns an upgrade in which `db-2` was unready at the claim of `a`, and has recovered since.
async fn recovered_replica(kind: &str) -> World {
    let mut world = draining_upgrade(&["a", "b", "c"], &json!({}));
    deploy(&world, kind, "db", &["a", "b", "c"], &pinned());
    set_pod_ready(&world, "db-2", false);
    world.reach("a", NodeStep::Verifying).await;
    set_pod_ready(&world, "db-2", true);
    add_unready_pod(&world, kind, "db-0", "a");
    world
}

#[tokio::test(start_paused = true)]
async fn recovered_replica_hides_no_crash() {
    for kind in ["StatefulSet", "StrimziPodSet"] {
        let mut world = recovered_replica(kind).await;
        set_waiting(&world, "db-0", "CrashLoopBackOff");
        wait_out_workload_timeout(&mut world).await;
        let text = "db-0 on a: CrashLoopBackOff";
        assert_failed(&world, "a", NodeReason::WorkloadsNotReady, text);
        assert_eq!(count(&world, "/jobs/"), 1);
    }
}

/// Only the active replica passes its readiness probe.
#[tokio::test(start_paused = true)]
async fn standby_may_take_over() {
    let mut world = recovered_replica("StatefulSet").await;
    pass_verification(&mut world).await;
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
}

#[tokio::test(start_paused = true)]
async fn error_before_start_excuses_no_crash() {
    for (at_claim, later, expected) in [
        ("ImagePullBackOff", "CrashLoopBackOff", NodePhase::Failed),
        (
            "CreateContainerConfigError",
            "CrashLoopBackOff",
            NodePhase::Failed,
        ),
        ("ImagePullBackOff", "ErrImagePull", NodePhase::Completed),
        ("CrashLoopBackOff", "CrashLoopBackOff", NodePhase::Completed),
    ] {
        let mut world = draining_upgrade(&["a", "b", "c"], &json!({}));
        deploy(
            &world,
            "StatefulSet",
            "db",
            &["a", "b", "c"],
            &revision("old"),
        );
        world.patch(&pod_path("db-2"), revision("new"));
        set_waiting(&world, "db-2", at_claim);
        world.reach("a", NodeStep::Verifying).await;
        add_pod(&world, "StatefulSet", "db-0", "a", &revision("new"));
        set_waiting(&world, "db-0", later);
        wait_out_workload_timeout(&mut world).await;
        assert_eq!(world.entry("a").phase, expected, "{at_claim}, {later}");
    }
}

/// Each node has the broken replacement of the other's Pod, so only one of them can wait.
#[tokio::test(start_paused = true)]
async fn broken_pod_on_soaking_node_fails_that_node() {
    let fields = json!({"concurrency": 2, "minReadySeconds": 120});
    let mut world = draining_upgrade(&["a", "b"], &fields);
    deploy(&world, "StatefulSet", "one", &["a"], &json!({}));
    deploy(&world, "StatefulSet", "two", &["b"], &json!({}));
    world.reach("b", NodeStep::Rebooting).await;
    world.reach("a", NodeStep::Verifying).await;
    add_unready_pod(&world, "StatefulSet", "one-0", "b");
    add_unready_pod(&world, "StatefulSet", "two-0", "a");
    world.reach("b", NodeStep::Verifying).await;
    pass_verification(&mut world).await;
    run_for(&mut world, 900).await;
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
    assert_eq!(world.entry("b").step, Some(NodeStep::Soaking));
    run_for(&mut world, 600).await;
    assert_failed(&world, "a", NodeReason::WorkloadsNotReady, "two-0 on a");
}
