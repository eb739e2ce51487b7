//! Ordinary clusters: a good image gets through them as `kubectl drain` would, and a bad one stops
//! early. Each is reduced to the Pods and PDBs that decide. The cluster model has the operators
//! that react to a drain.

use api_types::names::ANNOTATION_UNVERIFIED;

use super::*;
use crate::reconcile::tests::outcomes::upgrade;

/// Adds a Pod that its operator keeps on the node with a closed PDB, as Longhorn does with an
/// instance manager, and CloudNativePG with a primary.
fn deploy_managed(world: &World, app: &str, node: &str) {
    deploy(world, "InstanceManager", app, &[node], &pinned());
    set_budget(world, app, [1, 1, 1]);
    world.patch(&budget_path(app), owned_by_custom_resource());
}

/// Adds a Pod that is pinned to node `a`, and has a volume without a node affinity.
fn deploy_with_volume(world: &World, app: &str) {
    let claim = json!({"name": "data", "persistentVolumeClaim": {"claimName": app}});
    let changes = with(pinned(), &json!({"spec": {"volumes": [claim]}}));
    deploy(world, "ReplicaSet", app, &["a"], &changes);
    let volume = json!({"metadata": {"name": app},
        "spec": {"claimRef": {"namespace": "shop", "name": app}}});
    world.put(&format!("/api/v1/persistentvolumes/{app}"), volume);
}

fn attach(world: &World, volume: &str) {
    let attachment = json!({"metadata": {"name": volume}, "spec": {"attacher": "csi",
        "nodeName": "a", "source": {"persistentVolumeName": volume}}});
    let path = format!("/apis/storage.k8s.io/v1/volumeattachments/{volume}");
    world.put(&path, attachment);
}

fn add_unready_pod(world: &World, kind: &str, name: &str, node: &str) {
    add_pod(world, kind, name, node, &json!({}));
    set_pod_ready(world, name, false);
}

fn add_unschedulable_pod(world: &World, name: &str) {
    add_pod(world, "ReplicaSet", name, "", &json!({}));
    let condition = json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable"});
    let pending = json!({"spec": {"nodeName": null},
        "status": {"phase": "Pending", "conditions": [condition]}});
    world.patch(&pod_path(name), pending);
}

fn annotate(world: &World, node: &str, annotations: &Value) {
    let patch = json!({"metadata": {"annotations": annotations}});
    world.patch(&node_path(node), patch);
}

/// Reconciles every ten seconds for this time, while preflights pass.
async fn run_for(world: &mut World, seconds: u64) {
    for _ in 0..seconds / 10 {
        world.reconcile_after(9).await;
        world.end_pods("-preflight", 0, "");
    }
}

async fn wait_out_workload_timeout(world: &mut World) {
    pass_verification(world).await;
    world.reconcile_after(600).await;
    run_for(world, 30).await;
}

// Pods that fit no other node.

#[tokio::test(start_paused = true)]
async fn a_pinned_pod_is_evicted_if_a_storage_operator_may_wait_for_its_attached_volume() {
    for is_ready in [true, false] {
        let mut world = rolling(&["a", "b", "c"], &json!({}));
        deploy_managed(&world, "engine", "a");
        deploy_with_volume(&world, "zigbee");
        set_pod_ready(&world, "zigbee-0", is_ready);
        attach(&world, "zigbee");
        settle(&mut world).await;
        assert!(!exists(&world, "zigbee-0"), "{is_ready}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lone_pinned_pod_stays_if_its_eviction_frees_nothing_for_an_operator() {
    let mut world = rolling(&["a", "b"], &json!({}));
    deploy_managed(&world, "engine", "a");
    deploy(&world, "ReplicaSet", "plugin", &["a"], &pinned());
    deploy_with_volume(&world, "local");
    settle(&mut world).await;
    assert_eq!(reason(&world, "a"), "DrainBlocked");
    assert!(exists(&world, "plugin-0") && exists(&world, "local-0"));

    let mut world = rolling(&["a", "b"], &json!({}));
    deploy_with_volume(&world, "zigbee");
    attach(&world, "zigbee");
    world.reach("a", NodeStep::Rebooting).await;
    assert!(exists(&world, "zigbee-0"));
}

#[tokio::test(start_paused = true)]
async fn a_pinned_pod_with_a_strict_pdb_restarts_in_place_beside_a_database_primary() {
    let mut world = rolling(&["a", "b"], &json!({}));
    deploy_managed(&world, "primary", "a");
    for app in ["nfs", "block"] {
        deploy_with_volume(&world, app);
        set_budget(&world, app, [1, 1, 1]);
    }
    attach(&world, "block");
    world.reach("a", NodeStep::Rebooting).await;
    assert!(exists(&world, "nfs-0") && exists(&world, "block-0"));
}

#[tokio::test(start_paused = true)]
async fn a_healthy_local_replica_without_a_pdb_is_evicted_and_a_failure_says_that_it_is_pending() {
    let mut world = rolling(&["a", "b", "c"], &json!({}));
    deploy(&world, "StatefulSet", "db", &["a", "b", "c"], &pinned());
    world.reach("a", NodeStep::Running).await;
    assert!(!exists(&world, "db-0"));
    world.end_jobs("Failed");
    settle(&mut world).await;
    assert_failed(&world, "a", NodeReason::CommandFailed, "stay Pending");
}

#[tokio::test(start_paused = true)]
async fn a_local_replica_stays_if_it_might_not_be_created_again() {
    let causes: [fn(&World); 3] = [
        |world| cordon_by_hand(world, "a"),
        // An ordered StatefulSet creates no Pod while an earlier one is not Ready.
        |world| set_pod_ready(world, "db-0", false),
        |world| set_pod_ready(world, "db-1", false),
    ];
    for (index, cause) in causes.into_iter().enumerate() {
        let mut world = rolling(&["a", "b", "c"], &json!({}));
        deploy(
            &world,
            "StatefulSet",
            "db",
            &["b", "a", "a", "c"],
            &pinned(),
        );
        cause(&world);
        world.reach("a", NodeStep::Rebooting).await;
        assert!(exists(&world, "db-2"), "{index}");
    }
}

#[tokio::test(start_paused = true)]
async fn two_nodes_at_once_do_not_evict_both_local_replicas() {
    let mut world = rolling(&["a", "b"], &json!({"concurrency": 2}));
    deploy(&world, "StatefulSet", "db", &["a", "b"], &pinned());
    settle(&mut world).await;
    assert_eq!(count(&world, "/jobs/"), 2);
    assert_ne!(count(&world, "/pods/db-"), 0);
}

#[tokio::test(start_paused = true)]
async fn pods_that_their_pdb_can_never_spare_restart_in_place_once_its_other_pods_are_ready() {
    for (nodes, desired, expected) in [
        // Rook sets `maxUnavailable: 0` while a monitor is out of quorum.
        (&["b", "a", "c"][..], 3, 3),
        (&["b", "a", "a"], 2, 3),
        (&["b", "a"], 2, 2),
    ] {
        let mut world = rolling(&["a", "b", "c"], &json!({}));
        deploy(&world, "StatefulSet", "mon", nodes, &pinned());
        set_pod_ready(&world, "mon-0", false);
        set_budget(&world, "mon", [desired, expected - 1, expected]);
        settle(&mut world).await;
        assert_eq!(reason(&world, "a"), "DrainBlocked", "{nodes:?}");

        set_pod_ready(&world, "mon-0", true);
        set_budget(&world, "mon", [desired, expected, expected]);
        world.reach("a", NodeStep::Rebooting).await;
        assert_eq!(count(&world, "/pods/mon-"), nodes.len());
    }
}

#[tokio::test(start_paused = true)]
async fn a_strict_pdb_does_not_wait_for_a_broken_pod_on_the_same_node() {
    let mut world = rolling(&["a", "b"], &json!({}));
    deploy(&world, "StatefulSet", "db", &["a", "a", "b"], &pinned());
    set_pod_ready(&world, "db-0", false);
    set_budget(&world, "db", [3, 2, 3]);
    world.reach("a", NodeStep::Rebooting).await;
}

// Drains that do not advance.

/// Returns a cluster in which two nodes are drained at once, and each has a database primary.
async fn two_primaries(nodes: &[&str], concurrency: u32) -> World {
    let mut world = rolling(nodes, &json!({"concurrency": concurrency}));
    deploy_managed(&world, "orders", "a");
    deploy_managed(&world, "users", "b");
    world.reject("/eviction", 500);
    settle(&mut world).await;
    assert_eq!(world.claim_and_cordon("b"), (true, true));
    world
}

#[tokio::test(start_paused = true)]
async fn of_two_stalled_drains_the_later_one_gives_up_its_slot_until_the_first_is_back() {
    let mut world = two_primaries(&["a", "b", "c", "d"], 2).await;
    run_for(&mut world, 120).await;
    for _ in 0..10 {
        run_for(&mut world, 10).await;
        let cordons = ["a", "b", "c"].map(|node| world.claim_and_cordon(node).1);
        assert_eq!(cordons, [true, false, false]);
    }
    assert!(message(&world, "b").contains("until a is back"));

    world.allow_all();
    world.reach("a", NodeStep::Verifying).await;
    assert_eq!(world.claim_and_cordon("b"), (false, false));
    pass_verification(&mut world).await;
    run_for(&mut world, 40).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Running));
}

#[tokio::test(start_paused = true)]
async fn stalled_drains_keep_their_slots_while_another_node_is_about_to_come_back() {
    let mut world = two_primaries(&["a", "b", "c"], 3).await;
    for job in world.paths("/jobs/") {
        world.patch(&job, json!({"status": {"active": 1}}));
    }
    run_for(&mut world, 200).await;
    assert_eq!(world.claim_and_cordon("b"), (true, true));
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_job_gets_no_pod_is_not_about_to_come_back() {
    let mut world = two_primaries(&["a", "b", "c"], 3).await;
    run_for(&mut world, 200).await;
    assert_eq!(world.claim_and_cordon("b"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn two_drains_that_leave_no_node_for_an_admission_webhook_do_not_wait_for_each_other() {
    let mut world = two_primaries(&["a", "b"], 2).await;
    world.allow_all();
    world.reconcile().await.unwrap();
    world.reject("POST /api/v1/namespaces/shop/pods", 403);
    run_for(&mut world, 130).await;
    assert_eq!(reason(&world, "a"), "PodRejected");
    assert_eq!(world.claim_and_cordon("b"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn the_last_ready_pod_does_not_wait_for_a_replacement_that_no_other_node_has_room_for() {
    for is_other_node_up in [true, false] {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy(&world, "ReplicaSet", "web", &["a", "a"], &json!({}));
        settle(&mut world).await;
        world.set_ready("b", is_other_node_up);
        add_unschedulable_pod(&world, "web-2");
        run_for(&mut world, 120).await;
        assert_eq!(exists(&world, "web-1"), !is_other_node_up);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_is_uncordoned_before_its_verification_only_if_pods_can_run_nowhere_else() {
    for (nodes, is_cordoned) in [(&["a"][..], false), (&["a", "b"], true)] {
        let mut world = rolling(nodes, &json!({}));
        world.reach("a", NodeStep::Verifying).await;
        assert_eq!(world.claim_and_cordon("a"), (true, is_cordoned));
    }
}

#[tokio::test(start_paused = true)]
async fn a_pinned_webhook_that_the_shutdown_has_ended_can_start_before_the_verification() {
    let mut world = rolling(&["a", "b"], &json!({}));
    deploy(&world, "ReplicaSet", "webhook", &["a"], &pinned());
    world.reach("a", NodeStep::Rebooting).await;
    world.reject("POST /api/v1/namespaces/shop/pods", 403);
    world.boot("a", "boot-2");
    run_for(&mut world, 120).await;
    assert_eq!(world.claim_and_cordon("a"), (true, false));

    world.allow_all();
    settle(&mut world).await;
    world.end_pods("-verify", 1, "");
    settle(&mut world).await;
    assert_eq!(world.claim_and_cordon("a"), (false, true));
}

// A bad image stops early.

fn draining_upgrade(nodes: &[&str], fields: &Value) -> World {
    let drain = json!({"drainOptions": {"enabled": true}});
    upgrade(with(drain, fields), nodes)
}

/// Lets node `a` of a new NodeOp be verified again, as the retry of an upgrade does.
async fn retry(world: &mut World) {
    let uid = format!("uid-{}", world.now().as_second());
    let new = json!({"metadata": {"uid": uid}, "status": null});
    world.put(NODE_OP, with(world.get(NODE_OP), &new));
    world.reconcile().await.unwrap();
    for path in world.paths("-preflight") {
        let is_upgraded = world.get(&path)["spec"]["nodeName"] == "a";
        world.end_pods(&path, 0, if is_upgraded { "UpToDate v2" } else { "" });
    }
    world.reconcile().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_image_that_breaks_a_database_without_a_pdb_fails_the_first_node_and_its_retry() {
    let mut world = draining_upgrade(&["a", "b", "c"], &json!({}));
    deploy(&world, "StatefulSet", "db", &["a", "b", "c"], &pinned());
    world.reach("a", NodeStep::Verifying).await;
    add_unready_pod(&world, "StatefulSet", "db-0", "a");
    for _ in 0..2 {
        wait_out_workload_timeout(&mut world).await;
        for text in ["StatefulSet shop/db", "workloadTimeoutSeconds"] {
            assert_failed(&world, "a", NodeReason::WorkloadsNotReady, text);
        }
        assert_eq!(world.status().phase, Some(Phase::Failed));
        assert_eq!(world.claim_and_cordon("a"), (false, false));
        assert_eq!(count(&world, "/jobs/"), 1);
        retry(&mut world).await;
    }
    set_pod_ready(&world, "db-0", true);
    pass_verification(&mut world).await;
    assert_completes_soon(&mut world).await;
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_does_not_start_on_a_node_that_has_completed_fails_the_node_that_it_came_from() {
    // A retry excludes the nodes that have completed.
    for fields in [json!({}), json!({"excludeNodes": ["a"]})] {
        let mut world = draining_upgrade(&["a", "b", "c"], &fields);
        deploy(&world, "ReplicaSet", "web", &["b"], &json!({}));
        if fields["excludeNodes"].is_null() {
            world.reach("a", NodeStep::Verifying).await;
        }
        world.reach("b", NodeStep::Verifying).await;
        add_unready_pod(&world, "ReplicaSet", "web-1", "a");
        wait_out_workload_timeout(&mut world).await;
        assert_failed(&world, "b", NodeReason::WorkloadsNotReady, "shop/web");
        assert!(
            is_unverified(&world, "a"),
            "the fixed image has to reach it"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_without_a_node_fails_the_node_unless_another_node_is_still_away() {
    for (concurrency, expected) in [(1, NodePhase::Failed), (2, NodePhase::Running)] {
        let mut world = rolling(&["a", "b"], &json!({"concurrency": concurrency}));
        deploy(&world, "ReplicaSet", "gpu", &["a"], &json!({}));
        world.reach("a", NodeStep::Verifying).await;
        add_unschedulable_pod(&world, "gpu-1");
        wait_out_workload_timeout(&mut world).await;
        assert_eq!(world.entry("a").phase, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deployment_that_is_rolled_during_the_reboot_is_awaited() {
    let revision = |hash: &str| {
        let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet",
            "name": format!("dns-{hash}"), "uid": hash, "controller": true});
        json!({"metadata": {"labels": {"pod-template-hash": hash}, "ownerReferences": [owner]}})
    };
    for (starts, expected) in [(false, NodePhase::Failed), (true, NodePhase::Completed)] {
        let mut world = rolling(&["a"], &json!({}));
        deploy(&world, "Deployment", "dns", &["a"], &revision("old"));
        world.reach("a", NodeStep::Verifying).await;
        world.remove(&pod_path("dns-0"));
        add_pod(&world, "Deployment", "dns-1", "a", &revision("new"));
        set_pod_ready(&world, "dns-1", starts);
        wait_out_workload_timeout(&mut world).await;
        assert_eq!(world.entry("a").phase, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_final_message_repeats_a_warning_about_workloads() {
    let mut world = rolling(&["a", "b"], &json!({"excludeNodes": ["b"]}));
    deploy(&world, "ReplicaSet", "web", &["a"], &json!({}));
    world.reach("a", NodeStep::Verifying).await;
    add_unready_pod(&world, "ReplicaSet", "web-1", "b");
    wait_out_workload_timeout(&mut world).await;
    assert_eq!(world.status().phase, Some(Phase::Completed));
    assert!(world.status().message.unwrap().contains("shop/web"));
}

#[tokio::test(start_paused = true)]
async fn a_retry_with_a_further_node_keeps_a_warning_about_workloads() {
    let mut world = draining_upgrade(&["a", "b"], &json!({}));
    deploy(&world, "ReplicaSet", "web", &["b"], &json!({}));
    set_pod_ready(&world, "web-0", false);
    let left = json!({ANNOTATION_UNVERIFIED: "shop/rollout",
        RECORD: r#"{"ready":{"ReplicaSet shop/web":1}}"#});
    annotate(&world, "a", &left);
    retry(&mut world).await;
    pass_verification(&mut world).await;
    world.reconcile_after(600).await;
    // The release removes the record, so a pass that is repeated could not find the warning again.
    let writes: Vec<_> = world.server.requests();
    let position = |text: &str| {
        writes
            .iter()
            .position(|call| call.body.to_string().contains(text))
    };
    let release = position(&format!("\"{RECORD}\":null")).unwrap_or(usize::MAX);
    assert!(position("\"warnings\":[{").unwrap() < release);
    run_for(&mut world, 30).await;
    assert_eq!(world.entry("a").phase, NodePhase::Completed);
    assert!(warning(&world, "a", "WorkloadsNotReady").is_some());
    assert!(event_type(&world, "WorkloadsNotReady").is_some());
}

#[tokio::test(start_paused = true)]
async fn forged_owners_displace_no_daemon_set_and_an_incomplete_record_is_a_warning() {
    let mut world = rolling(&["a", "b"], &json!({}));
    for index in 0..40 {
        let name = format!("{index:a>253}");
        deploy(&world, "DaemonSet", &name, &["a"], &json!({}));
    }
    deploy(&world, "DaemonSet", "network", &["a"], &json!({}));
    world.reach("a", NodeStep::Verifying).await;
    set_pod_ready(&world, "network-0", false);
    pass_verification(&mut world).await;
    assert!(message(&world, "a").contains("DaemonSet shop/network"));
    set_pod_ready(&world, "network-0", true);
    run_for(&mut world, 40).await;
    let warning = warning(&world, "a", "WorkloadsNotReady").unwrap();
    assert!(warning.contains("not checked"), "{warning}");
}

fn is_unverified(world: &World, node: &str) -> bool {
    world.get(&node_path(node))["metadata"]["annotations"][ANNOTATION_UNVERIFIED].is_string()
}

#[tokio::test(start_paused = true)]
async fn a_replacement_that_does_not_start_on_an_upgraded_node_ends_the_drain_and_its_retry() {
    let mut world = draining_upgrade(&["a", "b"], &json!({"excludeNodes": ["a"]}));
    deploy(&world, "ReplicaSet", "web", &["b", "b"], &json!({}));
    settle(&mut world).await;
    add_unready_pod(&world, "ReplicaSet", "web-2", "a");
    for _ in 0..2 {
        world.reconcile_after(580).await;
        assert_eq!(world.entry("b").step, Some(NodeStep::Draining));
        run_for(&mut world, 40).await;
        assert_failed(&world, "b", NodeReason::WorkloadsNotReady, "web-2 on a");
        assert_eq!(world.claim_and_cordon("b"), (false, false));
        assert!(exists(&world, "web-1"));
        assert!(is_unverified(&world, "a") && !is_unverified(&world, "b"));
        retry(&mut world).await;
    }
    set_pod_ready(&world, "web-2", true);
    add_pod(&world, "ReplicaSet", "web-3", "a", &json!({}));
    world.reach("b", NodeStep::Verifying).await;
    pass_verification(&mut world).await;
    assert_eq!(world.status().phase, Some(Phase::Completed));
    assert!(!is_unverified(&world, "a"));
}

#[tokio::test(start_paused = true)]
async fn every_completed_node_on_which_a_replacement_does_not_start_is_marked() {
    let mut world = draining_upgrade(&["a", "b", "c"], &json!({"excludeNodes": ["a", "b"]}));
    deploy(&world, "ReplicaSet", "web", &["c", "c", "c"], &json!({}));
    settle(&mut world).await;
    add_unready_pod(&world, "ReplicaSet", "web-3", "a");
    add_unready_pod(&world, "ReplicaSet", "web-4", "b");
    run_for(&mut world, 700).await;
    assert!(is_unverified(&world, "a") && is_unverified(&world, "b"));
}

/// Returns a cluster in which node `a` has completed, and `b` is next.
fn second_node_is_next() -> World {
    draining_upgrade(&["a", "b"], &json!({"excludeNodes": ["a"]}))
}

#[tokio::test(start_paused = true)]
async fn the_last_ready_pod_stays_for_a_failing_replacement_that_was_created_late() {
    let mut world = second_node_is_next();
    deploy(&world, "StatefulSet", "db", &["b", "b"], &json!({}));
    settle(&mut world).await;
    world.reconcile_after(120).await;
    add_unready_pod(&world, "StatefulSet", "db-0", "a");
    run_for(&mut world, 700).await;
    assert!(exists(&world, "db-1"));
    assert_failed(&world, "b", NodeReason::WorkloadsNotReady, "db-0 on a");
}

#[tokio::test(start_paused = true)]
async fn the_only_ready_pod_waits_briefly_for_one_that_was_starting_before_the_drain() {
    let mut world = second_node_is_next();
    deploy(&world, "ReplicaSet", "web", &["a", "b"], &json!({}));
    world.patch(&pod_path("web-0"), json!({"status": {"phase": "Pending"}}));
    run_for(&mut world, 80).await;
    assert!(exists(&world, "web-1"));
    run_for(&mut world, 60).await;
    assert!(!exists(&world, "web-1"));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_only_queued_for_a_pdb_is_not_cordoned_after_a_failure() {
    let mut world = rolling(&["a", "b", "c"], &json!({"concurrency": 2}));
    deploy(&world, "StatefulSet", "db", &["a", "b", "c"], &pinned());
    set_budget(&world, "db", [2, 3, 3]);
    run_for(&mut world, 40).await;
    world.end_jobs("Failed");
    run_for(&mut world, 40).await;
    assert_eq!(count(&world, "/jobs/"), 1);
    assert_eq!(world.status().phase, Some(Phase::Failed));
}

#[tokio::test(start_paused = true)]
async fn the_last_ready_pod_stays_if_the_status_has_missed_the_claim() {
    let mut world = rolling(&["a", "b"], &json!({}));
    deploy(&world, "ReplicaSet", "web", &["a", "a"], &json!({}));
    settle(&mut world).await;
    world.patch(
        NODE_OP,
        json!({"status": {"nodeStatuses": {"a": {"claimTime": null}}}}),
    );
    run_for(&mut world, 20).await;
    assert!(exists(&world, "web-1"));
}

#[tokio::test(start_paused = true)]
async fn a_replacement_that_is_briefly_ready_at_each_restart_ends_the_drain() {
    let mut world = second_node_is_next();
    deploy(&world, "ReplicaSet", "web", &["b", "b"], &json!({}));
    settle(&mut world).await;
    add_unready_pod(&world, "ReplicaSet", "web-2", "a");
    for restarts in 1..8 {
        let status = json!({"containerStatuses": [{"name": "web", "restartCount": restarts}]});
        world.patch(&pod_path("web-2"), json!({"status": status}));
        set_pod_ready(&world, "web-2", false);
        run_for(&mut world, 100).await;
    }
    assert_failed(&world, "b", NodeReason::WorkloadsNotReady, "web-2 on a");
}

#[tokio::test(start_paused = true)]
async fn a_long_drain_outlasts_a_missed_probe_on_a_completed_node() {
    let mut world = second_node_is_next();
    deploy(&world, "ReplicaSet", "web", &["a", "b", "b"], &json!({}));
    set_budget(&world, "web", [2, 2, 3]);
    run_for(&mut world, 800).await;
    set_pod_ready(&world, "web-0", false);
    run_for(&mut world, 20).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Draining));
}

#[tokio::test(start_paused = true)]
async fn a_long_drain_that_advances_ignores_a_pod_that_was_broken_before() {
    let mut world = second_node_is_next();
    deploy(&world, "StatefulSet", "db", &["a", "b", "b"], &json!({}));
    set_pod_ready(&world, "db-0", false);
    set_budget(&world, "db", [1, 1, 3]);
    run_for(&mut world, 800).await;
    let evicted = json!({"metadata": {"deletionTimestamp": world.now(), "finalizers": ["a/b"]}});
    world.patch(&pod_path("db-1"), evicted);
    run_for(&mut world, 20).await;
    add_unready_pod(&world, "StatefulSet", "db-1", "a");
    run_for(&mut world, 20).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Draining));
}

#[tokio::test(start_paused = true)]
async fn replicas_leave_together_if_only_one_node_can_mount_the_volume_that_they_share() {
    for (kind, mode, attached, stays) in [
        ("ReplicaSet", "ReadWriteOnce", "data", false),
        ("ReplicaSet", "ReadWriteOnce", "other", true),
        ("ReplicaSet", "ReadWriteMany", "data", true),
        ("StatefulSet", "ReadWriteOnce", "data", true),
    ] {
        let mut world = rolling(&["a", "b"], &json!({}));
        attach(&world, attached);
        let claim = json!({"name": "data", "persistentVolumeClaim": {"claimName": "data"}});
        deploy(
            &world,
            kind,
            "web",
            &["a", "a"],
            &json!({"spec": {"volumes": [claim]}}),
        );
        let volume = json!({"metadata": {"name": "data"},
            "spec": {"accessModes": [mode], "claimRef": {"namespace": "shop", "name": "data"}}});
        world.put("/api/v1/persistentvolumes/data", volume);
        settle(&mut world).await;
        assert_eq!(exists(&world, "web-1"), stays, "{kind}, {mode}, {attached}");
    }
}

/// Returns the result of node `a`, whose Pod gets no node, after this change of another Node.
async fn result_with_unschedulable_pod(other: Value) -> NodePhase {
    let mut world = draining_upgrade(&["a", "b"], &json!({}));
    deploy(&world, "ReplicaSet", "gpu", &["a"], &json!({}));
    world.reach("a", NodeStep::Verifying).await;
    world.patch(&node_path("b"), other);
    add_unschedulable_pod(&world, "gpu-1");
    wait_out_workload_timeout(&mut world).await;
    world.entry("a").phase
}

#[tokio::test(start_paused = true)]
async fn a_spare_node_that_stays_cordoned_does_not_excuse_a_pod_without_a_node() {
    let cordoned = json!({"spec": {"unschedulable": true}});
    assert_eq!(
        result_with_unschedulable_pod(cordoned).await,
        NodePhase::Failed
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_that_still_needs_repair_excuses_a_pod_without_a_node() {
    let marked = json!({"metadata": {"annotations": {ANNOTATION_UNVERIFIED: "shop/rollout"}}});
    assert_eq!(
        result_with_unschedulable_pod(marked).await,
        NodePhase::Completed
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_that_this_operation_will_not_repair_does_not_excuse_a_pod_without_a_node() {
    let other_pool = json!({"key": "pool", "operator": "DoesNotExist"});
    let fields = json!({"nodeSelector": {"matchExpressions": [other_pool]}});
    for metadata in [
        json!({"labels": {"pool": "other"}}),
        json!({"annotations": {"operator.kairos.io/do-not-disrupt": "true"}}),
    ] {
        let mut world = draining_upgrade(&["a", "b"], &fields);
        world.patch(&node_path("b"), json!({"metadata": metadata}));
        annotate(&world, "b", &json!({ANNOTATION_UNVERIFIED: "shop/other"}));
        deploy(&world, "ReplicaSet", "gpu", &["a"], &json!({}));
        world.reach("a", NodeStep::Verifying).await;
        add_unschedulable_pod(&world, "gpu-1");
        wait_out_workload_timeout(&mut world).await;
        assert_failed(&world, "a", NodeReason::WorkloadsNotReady, "gpu-1");
    }
}

// The soak.

async fn soaking(seconds: u32) -> World {
    let mut world = rolling(&["a", "b"], &json!({"minReadySeconds": seconds}));
    deploy(&world, "DaemonSet", "agent", &["a"], &json!({}));
    deploy(&world, "ReplicaSet", "web", &["a", "b"], &empty_dir());
    world.reach("a", NodeStep::Verifying).await;
    pass_verification(&mut world).await;
    world
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_keeps_crashing_within_min_ready_seconds_fails_the_node() {
    let mut world = soaking(90).await;
    for _ in 0..24 {
        run_for(&mut world, 30).await;
        set_pod_ready(&world, "agent-0", true);
    }
    assert_failed(&world, "a", NodeReason::DaemonSetNotReady, "shop/agent");
}

#[tokio::test(start_paused = true)]
async fn one_crash_late_in_a_long_soak_only_starts_the_soak_again() {
    let mut world = soaking(3600).await;
    world.reconcile_after(3500).await;
    set_pod_ready(&world, "agent-0", false);
    run_for(&mut world, 120).await;
    set_pod_ready(&world, "agent-0", true);
    world.reconcile().await.unwrap();
    world.reconcile_after(3590).await;
    assert_eq!(world.entry("a").step, Some(NodeStep::Soaking));
    assert_completes_soon(&mut world).await;
}

#[tokio::test(start_paused = true)]
async fn neither_a_rollout_nor_a_shortfall_elsewhere_starts_the_soak_again() {
    let mut world = soaking(300).await;
    world.remove(&pod_path("agent-0"));
    add_unready_pod(&world, "DaemonSet", "agent-1", "a");
    run_for(&mut world, 100).await;
    set_pod_ready(&world, "agent-1", true);
    set_pod_ready(&world, "web-1", false);
    run_for(&mut world, 190).await;
    assert_eq!(world.entry("a").step, Some(NodeStep::Soaking));
    assert_completes_soon(&mut world).await;
}

#[tokio::test(start_paused = true)]
async fn one_crash_after_a_slow_start_does_not_fail_the_node() {
    let mut world = broken_daemon_set(&["a", "b"]).await;
    world.patch(NODE_OP, json!({"spec": {"minReadySeconds": 3600}}));
    for seconds in [400, 1200] {
        world.reconcile_after(seconds).await;
        set_pod_ready(&world, "agent-0", true);
        run_for(&mut world, 70).await;
    }
    assert_eq!(world.entry("a").step, Some(NodeStep::Soaking));
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_starts_slowly_may_restart_once_in_a_long_soak() {
    let mut world = broken_daemon_set(&["a", "b"]).await;
    world.patch(NODE_OP, json!({"spec": {"minReadySeconds": 3600}}));
    world.reconcile_after(250).await;
    set_pod_ready(&world, "agent-0", true);
    run_for(&mut world, 1200).await;
    set_pod_ready(&world, "agent-0", false);
    run_for(&mut world, 290).await;
    assert_eq!(world.entry("a").step, Some(NodeStep::Soaking));
}

#[tokio::test(start_paused = true)]
async fn slow_rollouts_in_a_long_soak_do_not_add_up_to_the_timeout() {
    let mut world = soaking(3600).await;
    for (old, new) in [("agent-0", "agent-1"), ("agent-1", "agent-2")] {
        world.remove(&pod_path(old));
        add_unready_pod(&world, "DaemonSet", new, "a");
        run_for(&mut world, 500).await;
        set_pod_ready(&world, new, true);
        run_for(&mut world, 30).await;
    }
    assert_eq!(world.entry("a").step, Some(NodeStep::Soaking));
}

// Repairs come first.

#[tokio::test(start_paused = true)]
async fn the_mark_of_an_upgrade_does_not_lift_the_health_checks_of_other_operations() {
    let check =
        json!({"apiVersion": "ceph.rook.io/v1", "kind": "CephCluster", "expression": "true"});
    let mut world = rolling(&["a"], &json!({"healthChecks": [check]}));
    world.reject("/apis/ceph.rook.io", 403);
    annotate(&world, "a", &json!({ANNOTATION_UNVERIFIED: "shop/kairos"}));
    settle(&mut world).await;
    assert_eq!(world.entry("a").step, None);
}

#[tokio::test(start_paused = true)]
async fn a_repair_that_needs_a_newer_control_plane_waits_for_it_instead_of_failing() {
    let mut world = draining_upgrade(&["cp-1", "a"], &json!({}));
    world.patch(&node_path("a"), cordoned_by("shop/rollout@0"));
    deploy_managed(&world, "engine", "cp-1");
    settle(&mut world).await;
    world.reconcile_after(100).await;
    world.reconcile().await.unwrap();
    assert_eq!(world.entry("a").step, Some(NodeStep::Preflight));
    world.end_pods("-preflight", 1, "KubernetesSkew; The image is too new.");
    run_for(&mut world, 200).await;
    assert_eq!(reason(&world, "a"), "ControlPlaneBusy");
    assert_eq!(world.claim_and_cordon("cp-1"), (true, true));

    world.allow_all();
    world.reach("cp-1", NodeStep::Verifying).await;
    deploy_managed(&world, "engine", "cp-1");
    world.reach("a", NodeStep::Running).await;
}

#[tokio::test(start_paused = true)]
async fn a_failing_health_check_holds_back_every_node_but_one_that_needs_repair() {
    let check =
        json!({"apiVersion": "longhorn.io/v1beta2", "kind": "Volume", "expression": "true"});
    let unverified = json!({"metadata": {"annotations": {ANNOTATION_UNVERIFIED: "shop/rollout"}}});
    for (nodes, failed, mark) in [
        (&CONTROL_PLANE[..], "cp-2", cordoned_by("shop/rollout@0")),
        (&["cp-1", "a", "b"], "b", cordoned_by("shop/other@9")),
        (&["cp-1"], "cp-1", unverified),
    ] {
        let fields = json!({"healthChecks": [check], "concurrency": 2});
        let mut world = draining_upgrade(nodes, &fields);
        world.reject("/apis/longhorn.io", 403);
        world.patch(&node_path(failed), mark);
        world.reach(failed, NodeStep::Verifying).await;
        pass_verification(&mut world).await;
        run_for(&mut world, 30).await;
        assert_eq!(world.entry(failed).phase, NodePhase::Completed);
        assert_eq!(world.status().node_statuses.len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_needs_repair_follows_the_control_plane_and_precedes_other_workers() {
    let mut world = draining_upgrade(&["cp-1", "a", "b"], &json!({}));
    annotate(&world, "b", &json!({ANNOTATION_UNVERIFIED: "shop/rollout"}));
    world.reach("cp-1", NodeStep::Verifying).await;
    assert_eq!(world.entry("b").step, None);
    pass_verification(&mut world).await;
    settle(&mut world).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Running));
}

#[tokio::test(start_paused = true)]
async fn of_two_workers_that_need_repair_the_cordoned_one_goes_first() {
    let mut world = draining_upgrade(&["a", "b"], &json!({}));
    annotate(&world, "a", &json!({ANNOTATION_UNVERIFIED: "shop/rollout"}));
    world.patch(&node_path("b"), cordoned_by("shop/rollout@0"));
    settle(&mut world).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Running));
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn a_control_plane_drain_that_waits_for_the_replica_of_a_failed_worker_lets_it_go_first() {
    let mut world = draining_upgrade(&["cp-1", "a", "b"], &json!({}));
    world.patch(&node_path("b"), cordoned_by("shop/rollout@0"));
    deploy(&world, "StatefulSet", "db", &["cp-1", "a"], &pinned());
    set_budget(&world, "db", [2, 2, 3]);
    run_for(&mut world, 180).await;
    assert_eq!(world.entry("b").step, Some(NodeStep::Running));
    assert_eq!(world.claim_and_cordon("cp-1"), (false, false));

    world.reach("b", NodeStep::Verifying).await;
    set_budget(&world, "db", [2, 3, 3]);
    world.reach("cp-1", NodeStep::Running).await;
    assert_eq!(world.entry("a").step, None);
}

// The preview.

#[tokio::test(start_paused = true)]
async fn the_preview_counts_single_replicas_and_names_a_node_that_an_administrator_has_cordoned() {
    let mut world = rolling(&["a", "b", "c"], &json!({"paused": true}));
    for index in 0..6 {
        let app = format!("app{index}");
        deploy(&world, "ReplicaSet", &app, &["a"], &json!({}));
    }
    deploy(&world, "ReplicaSet", "web", &["b", "b"], &json!({}));
    cordon_by_hand(&world, "c");
    world.reconcile().await.unwrap();
    let expected = [
        ("OtherNodesNotReady", "An administrator has cordoned"),
        ("WorkloadsNotReady", "6 workloads have one replica"),
    ];
    assert_previewed(&world, "warnings", &expected);
}

#[tokio::test(start_paused = true)]
async fn the_preview_warns_of_a_pdb_that_an_operator_lifts_and_says_when_it_does_not() {
    let mut world = rolling(&["a", "b"], &json!({"paused": true}));
    deploy_managed(&world, "engine", "a");
    world.reconcile().await.unwrap();
    assert_previewed(&world, "blockers", &[]);
    let warnings = previewed(&world, "warnings").concat();
    assert!(warnings.contains("single instance"), "{warnings}");
}

// What else happens to ordinary clusters.

#[tokio::test(start_paused = true)]
async fn a_node_stays_cordoned_when_kubectl_replace_drops_the_finalizer() {
    let mut world = rolling(&["a", "b"], &json!({}));
    world.reach("a", NodeStep::Running).await;
    world.patch(NODE_OP, json!({"metadata": {"finalizers": null}}));
    world.sweep_for(100).await;
    assert_eq!(world.claim_and_cordon("a"), (true, true));
    world.reconcile().await.unwrap();
    let finalizers = &world.get(NODE_OP)["metadata"]["finalizers"];
    assert_eq!(*finalizers, json!([FINALIZER_NODEOP]));
}

#[tokio::test(start_paused = true)]
async fn nodes_that_exist_at_the_start_are_not_new_to_a_controller_whose_clock_is_behind() {
    let mut world = rolling(&["cp-1", "a"], &json!({}));
    for node in ["cp-1", "a"] {
        let created = json!({"metadata": {"creationTimestamp": at(120)}});
        world.patch(&node_path(node), created);
    }
    world.reach("cp-1", NodeStep::Verifying).await;
    world.reach("a", NodeStep::Running).await;
}

#[tokio::test(start_paused = true)]
async fn an_injected_init_container_that_fails_fails_the_preflight() {
    let mut world = rolling(&["a"], &json!({}));
    world.reconcile().await.unwrap();
    let injected = container("istio-init", &json!({"terminated": {"exitCode": 3}}));
    let failed = json!({"status": {"phase": "Failed", "initContainerStatuses": [injected]}});
    world.patch(&world.paths("-preflight")[0], failed);
    world.reconcile().await.unwrap();
    assert_failed(&world, "a", NodeReason::PreflightFailed, "istio-init");
}

#[tokio::test(start_paused = true)]
async fn a_failed_node_is_uncordoned_when_the_last_other_node_does_not_return() {
    for (nodes, is_cordoned) in [(&["a", "b"][..], false), (&["a", "b", "c"], true)] {
        let fields = json!({"stopOnFailure": false, "excludeNodes": ["c"]});
        let mut world = rolling(nodes, &fields);
        world.reach("a", NodeStep::Running).await;
        world.end_jobs("Failed");
        world.reach("b", NodeStep::Rebooting).await;
        assert_eq!(world.claim_and_cordon("a"), (false, true));
        world.set_ready("b", false);
        world.reconcile_after(1800).await;
        assert_eq!(world.claim_and_cordon("a"), (false, is_cordoned));
        assert_eq!(world.entry("a").cordon.is_some(), is_cordoned);
    }
}

#[tokio::test(start_paused = true)]
async fn of_two_nodes_at_once_the_failed_one_is_uncordoned_if_the_other_does_not_return() {
    let mut world = rolling(&["a", "b"], &json!({"concurrency": 2}));
    world.reach("b", NodeStep::Running).await;
    world.end_jobs("Complete");
    for job in world.paths("/jobs/rollout-a-") {
        let failed = json!({"type": "Failed", "status": "True"});
        world.patch(&job, json!({"status": {"conditions": [failed]}}));
    }
    world.reach("b", NodeStep::Rebooting).await;
    assert_eq!(world.entry("a").phase, NodePhase::Failed);
    world.set_ready("b", false);
    world.reconcile_after(1800).await;
    assert_eq!(world.entry("b").phase, NodePhase::Failed);
    assert_eq!(world.claim_and_cordon("a"), (false, false));
}

#[tokio::test(start_paused = true)]
async fn a_kubelet_that_does_not_have_the_version_of_the_image_is_a_warning() {
    for (report, warns) in [
        ("Upgraded v4.1.2-k3sv1.37.1+k3s1", true),
        ("Upgraded v4.1.2-k3sv1.36.4+k3s1", false),
        ("Upgraded v1.2.0", false),
    ] {
        let mut world = draining_upgrade(&["a"], &json!({}));
        let info = json!({"status": {"nodeInfo": {"kubeletVersion": "v1.36.4+k3s1"}}});
        world.patch(&node_path("a"), info);
        world.reach("a", NodeStep::Verifying).await;
        world.end_pods("-verify", 0, report);
        world.reconcile().await.unwrap();
        let warning = warning(&world, "a", "KubeletVersionDiffers");
        assert_eq!(warning.is_some(), warns, "{report}");
        assert!(warning.is_none_or(|text| text.contains("1.37") && text.contains("1.36")));
    }
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_rejoins_under_another_name_is_named() {
    let mut world = rolling(&["a", "clone"], &json!({}));
    let machine = json!({"status": {"nodeInfo": {"systemUUID": "4c4c4544"}}});
    for name in ["a", "clone"] {
        world.patch(&node_path(name), machine.clone());
    }
    world.reach("a", NodeStep::Rebooting).await;
    world.set_ready("a", false);
    world.reconcile_after(60).await;
    let mut rejoined = with(json!(*node("kairos-7f3a", &json!({}))), &machine);
    rejoined["metadata"]["creationTimestamp"] = json!(world.now());
    world.put(&node_path("kairos-7f3a"), rejoined);
    world.reconcile_after(1800).await;
    assert_failed(&world, "a", NodeReason::RebootTimedOut, "Node kairos-7f3a");
}
