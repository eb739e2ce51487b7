//! G6: damage that is no evidence against the change makes the operation wait, and fails no node.

use super::whole_cluster::{
    assert_completed, assert_stalled, assert_stopped, crash, heal, reboot_while, with_bystander,
};
use super::*;

const RATE_LIMIT: &str = "failed to pull and unpack image \"docker.io/library/app:1\": failed to \
    copy: httpReadSeeker: failed open: unexpected status code \
    https://registry.example.com/v2/library/app/manifests/1: 429 Too Many Requests";
const NOT_FOUND: &str = "rpc error: code = NotFound desc = failed to pull and unpack image \
    \"docker.io/library/app:1\": failed to resolve reference \"docker.io/library/app:1\": \
    docker.io/library/app:1: not found";
const NO_DNS: &str = "failed to pull and unpack image \"docker.io/library/app:1\": failed to do \
    request: dial tcp: lookup registry.example.com: no such host";

fn fail_pull(world: &World, pod: &str, reason: &str, message: &str) {
    set_pod_ready(world, pod, false);
    let waiting = json!({"waiting": {"reason": reason, "message": message}});
    let status = json!({"status": {"containerStatuses": [container("app", &waiting)]}});
    world.patch(&pod_path(pod), status);
}

/// Returns the operation after the timeout of `a`, whose DaemonSet cannot pull its image.
async fn daemon_set_lacks_image(mut world: World, reason: &str, message: &str) -> World {
    deploy(&world, "DaemonSet", "agent", &["a"], &json!({}));
    world.reach("a", NodeStep::Verifying).await;
    fail_pull(&world, "agent-0", reason, message);
    wait_out_workload_timeout(&mut world).await;
    world
}

async fn rate_limited(nodes: &[&str]) -> World {
    let world = draining_upgrade(nodes, &json!({}));
    let world = daemon_set_lacks_image(world, "ErrImagePull", RATE_LIMIT).await;
    assert_stalled(&world, 1);
    world
}

async fn stalled_by_bystander(nodes: &[&str]) -> World {
    let mut world = with_bystander(nodes, &json!({}));
    reboot_while(&mut world, "a", crash).await;
    run_for(&mut world, 620).await;
    assert_stalled(&world, 1);
    world
}

#[tokio::test(start_paused = true)]
async fn only_node_outlasts_rate_limit() {
    let mut world = rate_limited(&["a"]).await;
    assert_progressing(&world, Reason::ClusterDegraded, "DaemonSet shop/agent");
    assert_progressing(&world, Reason::ClusterDegraded, "limits its rate");
    world.reconcile_after(3 * 3600).await;
    add_pod(&world, "DaemonSet", "agent-0", "a", &json!({}));
    run_for(&mut world, 50).await;
    assert_stalled(&world, 1);
    assert_progressing(&world, Reason::ClusterDegraded, "has recovered");
    run_for(&mut world, 60).await;
    assert_completed(&world);
    assert_eq!(world.status().rollout, None);
    assert_eq!(world.status().message.unwrap(), "1 node completed.");
}

#[tokio::test(start_paused = true)]
async fn only_answer_of_registry_excuses_pull() {
    let upgrade = || draining_upgrade(&["a", "b"], &json!({}));
    let command = || rolling(&["a", "b"], &json!({}));
    for (world, reason, message, is_excused) in [
        (upgrade(), "ImagePullBackOff", NOT_FOUND, true),
        (upgrade(), "RegistryUnavailable", "", true),
        (upgrade(), "ErrImagePull", NO_DNS, false),
        (upgrade(), "ImagePullBackOff", "", false),
        (command(), "ErrImagePull", RATE_LIMIT, true),
        // A command may have changed the node's mirrors.
        (command(), "ErrImagePull", NOT_FOUND, false),
    ] {
        let world = daemon_set_lacks_image(world, reason, message).await;
        if is_excused {
            assert_stalled(&world, 1);
        } else {
            assert_failed(&world, "a", NodeReason::DaemonSetNotReady, reason);
        }
    }
}

/// Before Kubernetes 1.32, the status of a Pod in its back-off lacks the cause.
#[tokio::test(start_paused = true)]
async fn event_explains_back_off() {
    let world = draining_upgrade(&["a", "b"], &json!({}));
    for (name, message) in [
        (
            "cause",
            format!("Failed to pull image \"app:1\": {RATE_LIMIT}"),
        ),
        ("reason", "Error: ImagePullBackOff".to_owned()),
    ] {
        let event = json!({"metadata": {"name": name, "namespace": "shop"}, "type": "Warning",
            "involvedObject": {"kind": "Pod", "name": "agent-0"}, "reason": "Failed",
            "message": message, "lastTimestamp": world.now()});
        world.put(&format!("/api/v1/namespaces/shop/events/{name}"), event);
    }
    let back_off = "Back-off pulling image \"app:1\"";
    assert_stalled(
        &daemon_set_lacks_image(world, "ImagePullBackOff", back_off).await,
        1,
    );
}

#[tokio::test(start_paused = true)]
async fn pod_that_breaks_after_its_pull_fails_node() {
    let mut world = rate_limited(&["a", "b"]).await;
    world.reconcile_after(3600).await;
    set_waiting(&world, "agent-0", "CrashLoopBackOff");
    run_for(&mut world, 580).await;
    assert_stalled(&world, 1);
    run_for(&mut world, 50).await;
    assert_failed(
        &world,
        "a",
        NodeReason::WorkloadsNotReady,
        "CrashLoopBackOff",
    );
    assert_eq!(world.status().phase, Some(Phase::Failed));
    assert!(is_unverified(&world, "a"));
}

#[tokio::test(start_paused = true)]
async fn addon_that_breaks_after_its_pull_fails_server() {
    let set_waiting = |world: &World, waiting: Value| {
        let containers = [container("app", &json!({"waiting": waiting}))];
        let status = json!({"status": {"containerStatuses": containers}});
        world.patch("/api/v1/namespaces/kube-system/pods/dns-0", status);
    };
    let mut world = broken_addon(&json!({})).await;
    set_waiting(
        &world,
        json!({"reason": "ErrImagePull", "message": RATE_LIMIT}),
    );
    wait_out_workload_timeout(&mut world).await;
    assert_stalled(&world, 1);
    set_waiting(
        &world,
        json!({"reason": "CrashLoopBackOff", "message": null}),
    );
    run_for(&mut world, 630).await;
    assert_failed(&world, "cp-1", NodeReason::WorkloadsNotReady, "dns-0 on a");
}

#[tokio::test(start_paused = true)]
async fn replacement_without_image_releases_drained_node() {
    for hosts in [&["b", "c"][..], &["b"]] {
        let mut world = draining_upgrade(&["a", "b", "c"], &json!({}));
        deploy(&world, "ReplicaSet", "web", hosts, &json!({}));
        complete(&mut world, "a").await;
        settle(&mut world).await;
        add_pod(&world, "ReplicaSet", "web-9", "a", &json!({}));
        fail_pull(&world, "web-9", "ErrImagePull", NOT_FOUND);
        run_for(&mut world, 650).await;
        if hosts.len() == 1 {
            // The rollback returns the only Pod to the node that has its image.
            assert_failed(&world, "a", NodeReason::WorkloadsNotReady, "ErrImagePull");
            continue;
        }
        assert_stalled(&world, 1);
        add_pod(&world, "ReplicaSet", "web-9", "a", &json!({}));
        run_for(&mut world, 130).await;
        assert_eq!(count(&world, "/jobs/"), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn pod_without_node_fails_only_node_that_offers_less() {
    let allocatable = |memory| json!({"status": {"allocatable": {"memory": memory}}});
    for (change, is_excused) in [
        (json!({}), true),
        (allocatable("8120000Ki"), true),
        (
            json!({"metadata": {"labels": {"kairos.io/version": "v2", "kernel": "7"}}}),
            true,
        ),
        (allocatable("4000000Ki"), false),
        (json!({"metadata": {"labels": {"zone": null}}}), false),
        (json!({"metadata": {"labels": {"disk": "hdd"}}}), false),
        (
            json!({"spec": {"taints": [{"key": "x", "effect": "NoSchedule"}]}}),
            false,
        ),
    ] {
        let mut world = rolling(&["a", "b"], &json!({}));
        world.patch(&node_path("a"), allocatable("8123456Ki"));
        world.patch(
            &node_path("a"),
            json!({"metadata": {"labels": {"disk": "ssd", "zone": "1", "kernel": "6"}}}),
        );
        deploy(&world, "ReplicaSet", "web", &["a"], &json!({}));
        world.reach("a", NodeStep::Verifying).await;
        world.patch(&node_path("a"), change);
        add_unschedulable_pod(&world, "web-1");
        let selector = json!({"spec": {"nodeSelector": {"disk": "ssd"}}});
        world.patch(&pod_path("web-1"), selector);
        wait_out_workload_timeout(&mut world).await;
        if is_excused {
            assert_stalled(&world, 1);
        } else {
            assert_failed(&world, "a", NodeReason::WorkloadsNotReady, "has no node");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn recovered_workload_is_checked_after_every_node() {
    let mut world = stalled_by_bystander(&["a", "b", "c", "d"]).await;
    heal(&world);
    run_for(&mut world, 50).await;
    assert_stalled(&world, 1);
    run_for(&mut world, 30).await;
    reboot_while(&mut world, "b", crash).await;
    run_for(&mut world, 300).await;
    assert_progressing(&world, Reason::AwaitingWorkloads, "shop/web");
    run_for(&mut world, 320).await;
    assert_stalled(&world, 2);
}

#[tokio::test(start_paused = true)]
async fn wait_fails_if_others_act_on_changed_node() {
    let actions: [fn(&World); 5] = [
        |world| cordon_by_hand(world, "a"),
        |world| claim(world, "a", "shop/other@uid-9"),
        |world| world.boot("a", "boot-3"),
        |world| world.remove(&node_path("a")),
        |world| {
            world.patch(
                NODE_OP,
                json!({"metadata": {"annotations": {
            "operator.kairos.io/replaced": "true"}}}),
            );
        },
    ];
    for act in actions {
        let mut world = stalled_by_bystander(&["a", "b"]).await;
        world.reconcile_after(2 * 3600).await;
        act(&world);
        heal(&world);
        run_for(&mut world, 100).await;
        assert_stopped(&world, 1, &["shop/web", "The wait has ended"]);
    }
}

#[tokio::test(start_paused = true)]
async fn unchanged_nodes_neither_end_nor_fail_wait() {
    let mut world = stalled_by_bystander(&["a", "b"]).await;
    cordon_by_hand(&world, "x");
    world.set_ready("b", false);
    for _ in 0..5 {
        world.reconcile_after(3600).await;
    }
    assert_stalled(&world, 1);
}

#[tokio::test(start_paused = true)]
async fn wait_writes_nothing_and_polls_once_a_minute() {
    let mut world = stalled_by_bystander(&["a", "b"]).await;
    let before = world.get(NODE_OP);
    // Each poll reads the NodeOp, the owner of the workload and its Pods.
    let requests = requests_in_five_minutes(&mut world).await;
    assert!(requests <= 15, "{requests}");
    assert_eq!(world.get(NODE_OP), before);
}
