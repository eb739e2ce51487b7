//! G9: what was Ready anywhere in the cluster has to be Ready after the reboots.

use super::*;

const STOP: &str = "ClusterDegraded";
const WAIT: &str = "AwaitingWorkloads";

fn operation_reason(world: &World) -> String {
    let status = world.status();
    let progressing = conditions::find(&status.conditions, types::PROGRESSING);
    progressing.unwrap().reason.clone()
}

/// Checks that the operation has stalled, but is unfinished and holds no node.
pub(super) fn assert_stalled(world: &World, jobs: usize) {
    let status = world.status();
    assert_eq!(status.phase, Some(Phase::Running), "{status:?}");
    assert_eq!(status.completion_time, None);
    let stalled = conditions::find(&status.conditions, types::STALLED);
    assert_eq!(
        stalled.map(|stalled| &*stalled.reason),
        Some(STOP),
        "{status:?}"
    );
    assert_eq!(status.summary.unwrap().failed, 0);
    assert_eq!(count(world, "/jobs/"), jobs);
    for node in status.node_statuses.keys() {
        assert_eq!(world.claim_and_cordon(node), (false, false), "{node}");
    }
}

/// Checks that the operation has stalled, and fails twelve hours later.
async fn assert_stops(world: &mut World, jobs: usize, texts: &[&str]) {
    assert_stalled(world, jobs);
    let message = world.status().message.unwrap();
    assert!(message.contains("continues by itself"), "{message}");
    world.reconcile_after(11 * 3600).await;
    assert_eq!(world.status().phase, Some(Phase::Running));
    world.reconcile_after(3600).await;
    assert_stopped(world, jobs, texts);
}

pub(super) fn assert_stopped(world: &World, jobs: usize, texts: &[&str]) {
    let status = world.status();
    assert_eq!(status.phase, Some(Phase::Failed), "{status:?}");
    assert_eq!(operation_reason(world), STOP);
    assert_eq!(status.summary.unwrap().failed, 0);
    assert_eq!(count(world, "/jobs/"), jobs);
    let message = status.message.unwrap();
    for text in texts {
        assert!(message.contains(text), "{text}: {message}");
    }
}

pub(super) fn assert_completed(world: &World) {
    let status = world.status();
    assert_eq!(status.phase, Some(Phase::Completed), "{status:?}");
}

/// Returns an upgrade of these nodes. The node `x` has the Pods of `web`, and is not selected.
pub(super) fn with_bystander(nodes: &[&str], fields: &Value) -> World {
    let selector = json!({"matchExpressions": [{"key": "pool", "operator": "DoesNotExist"}]});
    let fields = with(json!({"nodeSelector": selector}), fields);
    let world = draining_upgrade(&[nodes, &["x"]].concat(), &fields);
    let labels = json!({"metadata": {"labels": {"pool": "other"}}});
    world.patch(&node_path("x"), labels);
    deploy(&world, "Deployment", "web", &["x", "x"], &template("one"));
    world
}

fn template(hash: &str) -> Value {
    json!({"metadata": {"labels": {"pod-template-hash": hash}}})
}

pub(super) fn crash(world: &World) {
    set_waiting(world, "web-0", "CrashLoopBackOff");
}

pub(super) fn heal(world: &World) {
    add_pod(world, "Deployment", "web-0", "x", &template("one"));
}

/// Completes a node, and lets `happen` change the cluster during its reboot.
pub(super) async fn reboot_while(world: &mut World, node: &str, happen: impl FnOnce(&World)) {
    world.reach(node, NodeStep::Verifying).await;
    happen(world);
    verify(world, node, 0, "Upgraded v2").await;
}

fn cluster_lists(world: &World) -> usize {
    let is_list = |call: &&fake_apiserver::Call| {
        call.path == "/api/v1/pods" && !call.query.contains("Selector=")
    };
    world.server.requests().iter().filter(is_list).count()
}

#[tokio::test(start_paused = true)]
async fn server_that_breaks_remote_application_stops_upgrade() {
    let mut world = with_bystander(&["cp-1", "cp-2", "a"], &json!({}));
    reboot_while(&mut world, "cp-1", crash).await;
    run_for(&mut world, 300).await;
    world.restart();
    run_for(&mut world, 270).await;
    assert_eq!(operation_reason(&world), WAIT);
    run_for(&mut world, 100).await;
    assert_stops(
        &mut world,
        1,
        &[
            "Deployment shop/web (1 of 2 Ready, Pod web-0 on x: CrashLoopBackOff)",
            "Last worked at 2027-01-15T08:00:02Z",
            "`kubectl -n shop logs web-0`",
            "`kubectl kairos rollback cp-1`",
            "`kubectl kairos retry rollout -n shop`",
        ],
    )
    .await;
    assert_eq!(world.entry("cp-1").phase, NodePhase::Completed);
    assert_eq!(event_type(&world, "OperationFailed").unwrap(), "Warning");
}

#[tokio::test(start_paused = true)]
async fn replacement_that_fails_elsewhere_stops_operation() {
    let mut world = rolling(&["a", "b"], &json!({"excludeNodes": ["b"]}));
    deploy(&world, "ReplicaSet", "web", &["a"], &json!({}));
    world.reach("a", NodeStep::Verifying).await;
    add_unready_pod(&world, "ReplicaSet", "web-1", "b");
    wait_out_workload_timeout(&mut world).await;
    run_for(&mut world, 620).await;
    assert_stops(&mut world, 1, &["web-1 on b"]).await;
}

fn preempt(world: &World) {
    add_unschedulable_pod(world, "db-0");
}

#[tokio::test(start_paused = true)]
async fn preempted_database_stops_operation_at_its_end() {
    let mut world = rolling(&["a", "b", "off"], &json!({"excludeNodes": ["b", "off"]}));
    world.set_ready("off", false);
    deploy(&world, "ReplicaSet", "db", &["b"], &pinned());
    reboot_while(&mut world, "a", preempt).await;
    assert_eq!(world.status().phase, Some(Phase::Running));
    run_for(&mut world, 620).await;
    assert_stops(
        &mut world,
        1,
        &["shop/db (0 of 1 Ready, Pod db-0 has no node"],
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn compares_after_servers_first_worker_and_last_node() {
    let nodes = ["cp-1", "cp-2", "a", "b", "c", "d"];
    for (breaking, jobs) in [(1, 2), (2, 3), (3, 6), (5, 6)] {
        let mut world = with_bystander(&nodes, &json!({}));
        for (index, node) in nodes.iter().enumerate().take(jobs) {
            let happen = if index == breaking { crash } else { |_: &_| () };
            reboot_while(&mut world, node, happen).await;
        }
        run_for(&mut world, 620).await;
        assert_stops(&mut world, jobs, &["web-0"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn number_of_lists_does_not_grow_with_workers() {
    let nodes = ["a", "b", "c", "d", "e"];
    let mut world = with_bystander(&nodes, &json!({}));
    for node in nodes {
        complete(&mut world, node).await;
    }
    assert_completed(&world);
    assert_eq!(cluster_lists(&world), 3);
    assert_eq!(world.status().rollout, None);
}

#[tokio::test(start_paused = true)]
async fn short_outages_only_delay_and_do_not_add_up() {
    let mut world = with_bystander(&["a"], &json!({}));
    deploy(&world, "ReplicaSet", "api", &["x"], &json!({}));
    reboot_while(&mut world, "a", crash).await;
    run_for(&mut world, 500).await;
    assert_eq!(cluster_lists(&world), 2, "the wait lists one namespace");
    set_pod_ready(&world, "api-0", false);
    heal(&world);
    run_for(&mut world, 20).await;
    assert_completed(&world);
}

#[tokio::test(start_paused = true)]
async fn pod_that_is_ready_between_crashes_has_not_recovered() {
    let mut world = with_bystander(&["a"], &json!({}));
    reboot_while(&mut world, "a", crash).await;
    for _ in 0..16 {
        restart_after_crash(&world, "web-0", 30);
        run_for(&mut world, 40).await;
    }
    assert_stalled(&world, 1);
    assert_progressing(
        &world,
        Reason::ClusterDegraded,
        "web-0 on x: does not stay Ready",
    );
    for _ in 0..30 {
        restart_after_crash(&world, "web-0", 30);
        run_for(&mut world, 40).await;
    }
    assert_stalled(&world, 1);
}

#[tokio::test(start_paused = true)]
async fn ordinary_changes_delay_nothing() {
    fn scale(world: &World, replicas: u32) {
        let spec = json!({"spec": {"replicas": replicas}});
        world.patch(&owner_path("Deployment", "web"), spec);
    }
    type Change = fn(&World);
    let cases: [(&str, Change); 9] = [
        ("broken rollout", |world| {
            add_pod(world, "Deployment", "web-0", "x", &template("two"));
            crash(world);
        }),
        ("scale-up without room", |world| {
            scale(world, 3);
            add_pod(world, "Deployment", "web-2", "x", &template("one"));
            set_pod_ready(world, "web-2", false);
        }),
        ("scale-down", |world| {
            scale(world, 1);
            crash(world);
        }),
        ("deletion", |world| {
            world.remove(&owner_path("Deployment", "web"));
            crash(world);
        }),
        ("node down", |world| {
            world.set_ready("x", false);
            crash(world);
        }),
        ("node drained by hand", |world| {
            cordon_by_hand(world, "x");
            preempt(world);
        }),
        ("node deleted", |world| {
            world.remove(&node_path("x"));
            preempt(world);
        }),
        ("Job and DaemonSet", |world| {
            set_pod_ready(world, "backup-0", false);
            set_pod_ready(world, "agent-0", false);
        }),
        ("scale-down beside a Pod that never worked", |world| {
            world.remove(&pod_path("cache-2"));
            let spec = json!({"spec": {"replicas": 2}});
            world.patch(&owner_path("StatefulSet", "cache"), spec);
        }),
    ];
    for (case, happen) in cases {
        let mut world = with_bystander(&["a"], &json!({}));
        deploy(&world, "ReplicaSet", "db", &["x"], &json!({}));
        deploy(&world, "Job", "backup", &["x"], &json!({}));
        deploy(&world, "DaemonSet", "agent", &["x"], &json!({}));
        deploy(&world, "StatefulSet", "cache", &["x"; 3], &json!({}));
        set_waiting(&world, "cache-0", "CrashLoopBackOff");
        reboot_while(&mut world, "a", happen).await;
        assert_eq!(world.status().phase, Some(Phase::Completed), "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn exempt_operations_and_namespaces_complete() {
    let rollback = api_types::rollback::spec(
        vec!["a".to_owned()],
        "agent",
        &api_types::rollback::RollbackScope::InstalledFor("id".to_owned()),
    );
    for (fields, ignored) in [
        (json!({"workloadTimeoutSeconds": 0}), "lab"),
        (json!({"rebootOnSuccess": false}), "lab"),
        (json!({"command": rollback.command}), "lab"),
        (json!({}), "shop"),
    ] {
        let mut world = with_bystander(&["a"], &fields);
        world.ignore_workloads_in(ignored);
        reboot_while(&mut world, "a", crash).await;
        assert_completed(&world);
    }
}

#[tokio::test(start_paused = true)]
async fn addon_counts_across_templates() {
    let mut world = with_bystander(&["a"], &json!({}));
    let move_all = |world: &World| {
        for path in world.paths("/shop/pods/web-") {
            move_to(world, &path, "kube-system");
        }
    };
    move_all(&world);
    move_to(&world, &owner_path("Deployment", "web"), "kube-system");
    reboot_while(&mut world, "a", |world| {
        add_pod(world, "Deployment", "web-0", "x", &template("two"));
        crash(world);
        move_all(world);
    })
    .await;
    run_for(&mut world, 620).await;
    assert_stops(&mut world, 1, &["Deployment kube-system/web"]).await;
}

#[tokio::test(start_paused = true)]
async fn compares_before_pause_or_window_and_counts_anew() {
    let reopened = json!({"spec": {"paused": false, "maintenanceWindows": null}});
    for closed in [json!({"paused": true}), closed_window()] {
        for is_damage in [true, false] {
            let mut world = with_bystander(&["a", "b", "c"], &json!({}));
            complete(&mut world, "a").await;
            reboot_while(&mut world, "b", |world| {
                world.patch(NODE_OP, json!({"spec": closed}));
                if is_damage {
                    crash(world);
                }
            })
            .await;
            crash(&world);
            run_for(&mut world, 620).await;
            if is_damage {
                assert_stops(&mut world, 2, &["web-0"]).await;
            } else {
                world.patch(NODE_OP, reopened.clone());
                complete(&mut world, "c").await;
                assert_completed(&world);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn skipped_last_node_does_not_hide_damage() {
    let mut world = with_bystander(&["a", "b", "c"], &json!({}));
    let windows = json!({"status": {"nodeInfo": {"operatingSystem": "windows"}},
        "metadata": {"labels": {"kubernetes.io/os": "windows"}}});
    complete(&mut world, "a").await;
    reboot_while(&mut world, "b", |world| {
        world.patch(&node_path("c"), windows);
        crash(world);
    })
    .await;
    run_for(&mut world, 620).await;
    assert_eq!(reason(&world, "c"), "Skipped");
    assert_stops(&mut world, 2, &["web-0"]).await;
}

/// The application may need a database that is down with the other node.
#[tokio::test(start_paused = true)]
async fn timeout_starts_when_no_node_is_in_progress() {
    let mut world = with_bystander(&["a", "b", "c"], &json!({"concurrency": 2}));
    world.reach("b", NodeStep::Rebooting).await;
    reboot_while(&mut world, "a", crash).await;
    run_for(&mut world, 700).await;
    assert_eq!(world.entry("c").step, Some(NodeStep::Waiting));
    complete(&mut world, "b").await;
    run_for(&mut world, 500).await;
    heal(&world);
    complete(&mut world, "c").await;
    assert_completed(&world);
}

#[tokio::test(start_paused = true)]
async fn damage_of_failed_image_does_not_block_its_fix() {
    for is_fixed in [true, false] {
        let mut world = draining_upgrade(&["a", "b"], &json!({}));
        let history = json!([{"image": "os:bad", "result": "Failed"}]);
        world.patch(UPGRADE, json!({"status": {"history": history}}));
        deploy(&world, "Deployment", "web", &["b"], &template("one"));
        reboot_while(&mut world, "a", crash).await;
        reboot_while(&mut world, "b", |world| {
            add_pod(world, "Deployment", "web-0", "a", &template("one"));
            set_pod_ready(world, "web-0", is_fixed);
        })
        .await;
        run_for(&mut world, 620).await;
        if is_fixed {
            assert_completed(&world);
        } else {
            assert_stops(&mut world, 2, &["web-0 on a"]).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn retry_names_what_is_still_down() {
    for (done, is_healed) in [(1, false), (1, true), (2, false)] {
        let nodes = ["a", "b"];
        let mut world = with_bystander(&nodes, &json!({}));
        for node in &nodes[..done - 1] {
            complete(&mut world, node).await;
        }
        reboot_while(&mut world, nodes[done - 1], crash).await;
        run_for(&mut world, 620).await;
        assert_stops(&mut world, done, &[]).await;

        let down = world.get(NODE_OP)["status"]["rollout"]["workloadsDown"].take();
        let kept = json!({"status": {"rollout": {"workloadsDown": down}}});
        world.patch(UPGRADE, kept);
        next_attempt(&world, &json!({"spec": {"excludeNodes": nodes[..done]}}));
        if is_healed {
            heal(&world);
        }
        for node in &nodes[done..] {
            complete(&mut world, node).await;
        }
        world.reconcile().await.unwrap();
        assert_completed(&world);
        let message = world.status().message.unwrap();
        assert_eq!(message.contains("shop/web"), !is_healed, "{message}");
    }
}

#[tokio::test(start_paused = true)]
async fn health_checks_follow_last_node() {
    for passes in [true, false] {
        let mut world = with_bystander(&["a"], &json!({}));
        reboot_while(&mut world, "a", |world| {
            world.patch(NODE_OP, json!({"spec": failing_health_check()}));
        })
        .await;
        run_for(&mut world, 580).await;
        assert_eq!(operation_reason(&world), "HealthCheck");
        if passes {
            world.patch(NODE_OP, json!({"spec": {"healthChecks": null}}));
        }
        run_for(&mut world, 40).await;
        if passes {
            assert_completed(&world);
        } else {
            assert_stops(&mut world, 1, &["Storage"]).await;
        }
        assert_eq!(cluster_lists(&world), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn status_says_that_some_templates_are_not_watched() {
    let mut world = with_bystander(&["a"], &json!({}));
    for index in 0..4000 {
        let pod = format!("app{index}-0");
        add_pod(&world, "ReplicaSet", &pod, "x", &json!({}));
    }
    world.reach("a", NodeStep::Running).await;
    assert!(json!(world.status().rollout).to_string().len() < 48 << 10);
    complete(&mut world, "a").await;
    assert_completed(&world);
    assert!(world.status().message.unwrap().contains("more than 4000"));
}
