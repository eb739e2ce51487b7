//! When a node is rebooted, and what proves its reboot.

use super::*;

#[tokio::test(start_paused = true)]
async fn success_outlives_job_during_pause() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.patch(NODE_OP, json!({"spec": {"paused": true}}));
    world.end_jobs("Complete");
    world.reconcile().await.unwrap();
    world.remove(&world.paths("/jobs/")[0]);
    world.reconcile_after(100_000).await;
    assert_eq!(world.entry("a").reason, Some(NodeReason::Paused));
    assert_eq!(world.paths("-reboot"), [""; 0]);
    world.patch(NODE_OP, json!({"spec": {"paused": false}}));
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Rebooting));
    assert_eq!(world.paths("-reboot").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn missing_boot_id_prevents_reboot() {
    let mut world = World::new(&reboot(), &["a"]);
    world.boot("a", "");
    world.reach("a", NodeStep::AwaitingReboot).await;
    world.reconcile_after(60).await;
    assert_eq!(world.entry("a").step, Some(NodeStep::AwaitingReboot));
    world.reconcile_after(3600).await;
    assert_failed(&world, "a", NodeReason::NodeNotReady, "boot ID");
    assert_eq!(world.paths("-reboot"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn new_node_uid_is_not_a_reboot() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reach("a", NodeStep::Rebooting).await;
    world.boot("a", "boot-2");
    let mut node = world.get(&node_path("a"));
    node["metadata"]["uid"] = json!("another");
    world.put(&node_path("a"), node);
    world.reconcile().await.unwrap();
    assert_failed(&world, "a", NodeReason::NodeReplaced, "");
}

#[tokio::test(start_paused = true)]
async fn uncached_reboot_pod_is_deleted_at_end() {
    let mut spec = reboot();
    spec["rebootTimeoutSeconds"] = json!(5);
    let mut world = World::new(&spec, &["a"]);
    world.reach("a", NodeStep::Rebooting).await;
    assert_eq!(world.paths("-reboot").len(), 1);
    world.are_caches_stale = true;
    world.reconcile_after(5).await;
    assert_eq!(world.status().phase, Some(Phase::Failed));
    assert_eq!(world.paths("-reboot"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn pause_holds_retry_of_reboot_pod() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.end_jobs("Complete");
    world.reject("POST /api/v1/namespaces/shop/pods", 500);
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Rebooting));
    world.allow_all();
    world.patch(NODE_OP, json!({"spec": {"paused": true}}));
    world.reconcile_after(1).await;
    assert_eq!(world.entry("a").reason, Some(NodeReason::Paused));
    assert_eq!(world.paths("-reboot"), [""; 0]);
    world.patch(NODE_OP, json!({"spec": {"paused": false}}));
    world.reach("a", NodeStep::Rebooting).await;
    assert_eq!(world.paths("-reboot").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn reboot_waits_two_minutes_for_volume_detach() {
    const ATTACHMENT: &str = "/apis/storage.k8s.io/v1/volumeattachments/of-database";
    let spec = json!({"command": ["true"], "cordon": true, "drainOptions": {"enabled": true},
        "rebootOnSuccess": true});
    for detaches in [true, false] {
        let mut world = World::new(&spec, &["a", "b"]);
        let pvc = json!({"namespace": "shop", "name": "database"});
        let volume = json!({"metadata": {"name": "database"}, "spec": {"claimRef": pvc}});
        world.put("/api/v1/persistentvolumes/database", volume);
        let spec = json!({"attacher": "csi.example.com", "nodeName": "a",
            "source": {"persistentVolumeName": "database"}});
        let attachment = json!({"metadata": {"name": "of-database"}, "spec": spec});
        world.put(ATTACHMENT, attachment);
        world.reach("a", NodeStep::AwaitingReboot).await;
        world.reconcile().await.unwrap();
        assert_eq!(world.entry("a").reason, Some(NodeReason::VolumesAttached));
        if detaches {
            world.remove(ATTACHMENT);
            world.reconcile().await.unwrap();
        } else {
            world.reconcile_after(120).await;
        }
        assert_eq!(world.entry("a").step, Some(NodeStep::Rebooting));
    }
}

#[tokio::test(start_paused = true)]
async fn reboot_pod_is_deleted_with_node_result() {
    let mut spec = continuing(reboot());
    spec["rebootTimeoutSeconds"] = json!(5);
    let mut world = World::new(&spec, &["a", "b"]);
    world.reach("a", NodeStep::Rebooting).await;
    world.reconcile_after(5).await;
    assert_failed(&world, "a", NodeReason::RebootTimedOut, "");
    assert_eq!(world.status().phase, Some(Phase::Running));
    assert_eq!(world.paths("-reboot"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn stale_boot_id_is_no_proof_of_reboot() {
    let mut world = World::new(&reboot(), &["a"]);
    world.patch(NODE_OP, json!({"spec": {"idempotent": true}}));
    world.reach("a", NodeStep::Running).await;
    world.end_jobs("Complete");
    world.fill_caches();
    world.are_caches_stale = true;
    // The command has succeeded in this boot, which the reboot has to end.
    world.boot("a", "boot-2");
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").internal.boot_id.unwrap(), "boot-2");
    assert_eq!(world.entry("a").step, Some(NodeStep::Rebooting));
    world.boot("a", "boot-3");
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Verifying));
}

#[tokio::test(start_paused = true)]
async fn self_rebooted_node_is_verified() {
    let mut world = World::new(&reboot(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    world.patch(NODE_OP, json!({"spec": {"paused": true}}));
    world.reach("a", NodeStep::AwaitingReboot).await;
    world.boot("a", "boot-2");
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Verifying));
    assert_eq!(count(&world, "-reboot"), 0);
}

#[tokio::test(start_paused = true)]
async fn reboot_deadline_follows_fast_node_clock() {
    for (offset, added) in [(3600, 3600), (-3600, 0)] {
        let mut world = World::new(&reboot(), &["a"]);
        world.reach("a", NodeStep::Running).await;
        let renewed = at(world.now().as_second() - at(0).as_second() + 1 + offset);
        let lease = json!({"metadata": {"name": "a", "namespace": "kube-node-lease"},
            "spec": {"renewTime": renewed.to_string().replace('Z', ".000000Z")}});
        let leases = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
        world.put(&format!("{leases}/a"), lease);
        world.end_jobs("Complete");
        world.reconcile().await.unwrap();
        let not_after = world
            .entry("a")
            .internal
            .reboot_not_after
            .unwrap()
            .0
            .as_second()
            + added;
        let pod = world.get(&world.paths("-reboot")[0]);
        let arguments = &pod["spec"]["containers"][0]["args"];
        assert_eq!(arguments[3], format!("--not-after={not_after}"));
    }
}
