//! G9: an upgraded node keeps its devices, and gets no new taint.

use super::*;

const REASON: &str = "NewTaintOrLostDevice";

fn taint(key: &str, effect: &str) -> Value {
    json!({"spec": {"taints": [{"key": key, "effect": effect}]}})
}

fn gpus(count: Option<&str>) -> Value {
    json!({"status": {"allocatable": {"cpu": "8", "nvidia.com/gpu": count}}})
}

/// Returns an upgrade whose first node has passed its verification. The patches change that Node
/// before and during its reboot.
async fn rebooted(mut world: World, before: &Value, after: &Value) -> World {
    world.reach("a", NodeStep::Running).await;
    world.patch(&node_path("a"), before.clone());
    world.reach("a", NodeStep::Verifying).await;
    world.patch(&node_path("a"), after.clone());
    pass_verification(&mut world).await;
    world
}

fn two_nodes() -> World {
    draining_upgrade(&["a", "b"], &json!({}))
}

fn allow_changes(world: &World) {
    world.patch(UPGRADE, json!({"spec": {"allow": [REASON]}}));
}

#[tokio::test(start_paused = true)]
async fn lasting_change_fails_first_node() {
    let kvm = |count| json!({"status": {"allocatable": {"devices.kubevirt.io/kvm": count}}});
    let key = "example.com/kernel";
    for (before, after, text) in [
        (json!({}), taint(key, "NoSchedule"), "kernel:NoSchedule"),
        (
            taint(key, "NoSchedule"),
            taint(key, "NoExecute"),
            "kernel:NoExecute",
        ),
        (
            gpus(Some("1")),
            gpus(Some("0")),
            "lacks its device nvidia.com/gpu",
        ),
        (
            gpus(Some("1")),
            gpus(None),
            "lacks its device nvidia.com/gpu",
        ),
        (gpus(Some("2")), gpus(Some("1")), "only 1 of its 2 devices"),
        (
            kvm("1k"),
            kvm("0"),
            "lacks its device devices.kubevirt.io/kvm",
        ),
    ] {
        let mut world = rebooted(two_nodes(), &before, &after).await;
        run_for(&mut world, 580).await;
        assert_eq!(world.entry("a").step, Some(NodeStep::Soaking), "{after}");
        run_for(&mut world, 40).await;
        assert_eq!(reason(&world, "a"), REASON);
        for text in [text, "to spec.allow"] {
            assert!(message(&world, "a").contains(text), "{:?}", world.status());
        }
        assert!(world.entry("a").may_have_booted_image());
        assert_eq!(world.status().phase, Some(Phase::Failed));
        assert_eq!(count(&world, "/jobs/"), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn ordinary_changes_delay_no_node() {
    let memory = |size| json!({"status": {"allocatable": {"memory": size, "hugepages-1Gi": size}}});
    let free_space = |size| json!({"status": {"allocatable": {"example.com/disk": size}}});
    let own = taint("dedicated", "NoSchedule");
    let mut cases = vec![
        (own.clone(), own),
        (json!({}), taint("example.com/slow", "PreferNoSchedule")),
        (gpus(Some("1")), gpus(Some("2"))),
        (gpus(Some("0")), gpus(None)),
        (memory("8Gi"), memory("0")),
        (free_space("900"), free_space("800")),
    ];
    for key in [
        "ToBeDeletedByClusterAutoscaler",
        "karpenter.sh/disrupted",
        "node.kubernetes.io/unschedulable",
        "node.cilium.io/agent-not-ready",
    ] {
        cases.push((json!({}), taint(key, "NoSchedule")));
    }
    for (before, after) in cases {
        let world = rebooted(two_nodes(), &before, &after).await;
        assert_eq!(world.entry("a").phase, NodePhase::Completed, "{after}");
    }
}

#[tokio::test(start_paused = true)]
async fn late_device_plugin_only_delays_node() {
    let mut world = two_nodes();
    deploy(&world, "DaemonSet", "driver", &["a"], &json!({}));
    world.patch(&node_path("a"), gpus(Some("1")));
    world.reach("a", NodeStep::Verifying).await;
    world.patch(&node_path("a"), gpus(Some("0")));
    set_pod_ready(&world, "driver-0", false);
    pass_verification(&mut world).await;
    run_for(&mut world, 500).await;
    set_pod_ready(&world, "driver-0", true);
    run_for(&mut world, 500).await;
    assert_eq!(reason(&world, "a"), REASON);
    world.patch(&node_path("a"), gpus(Some("1")));
    assert_completes_soon(&mut world).await;
}

#[tokio::test(start_paused = true)]
async fn only_upgrade_with_workload_timeout_compares() {
    let tainted = taint("example.com/kernel", "NoSchedule");
    let allowing = two_nodes();
    allow_changes(&allowing);
    for world in [
        rolling(&["a", "b"], &json!({})),
        draining_upgrade(&["a", "b"], &json!({"workloadTimeoutSeconds": 0})),
        allowing,
    ] {
        let world = rebooted(world, &json!({}), &tainted).await;
        assert_eq!(world.entry("a").phase, NodePhase::Completed);
    }
}

#[tokio::test(start_paused = true)]
async fn retry_needs_repair_or_allow() {
    for (node, is_allowed, expected) in [
        (json!({}), false, NodePhase::Failed),
        (gpus(Some("1")), false, NodePhase::Completed),
        (json!({}), true, NodePhase::Completed),
    ] {
        let mut world = rebooted(two_nodes(), &gpus(Some("1")), &gpus(None)).await;
        run_for(&mut world, 620).await;
        world.patch(&node_path("a"), node);
        // An administrator keeps Pods off the failed node.
        world.patch(&node_path("a"), taint("debugging", "NoSchedule"));
        if is_allowed {
            allow_changes(&world);
        }
        retry(&mut world).await;
        wait_out_workload_timeout(&mut world).await;
        assert_eq!(world.entry("a").phase, expected);
    }
}
