//! G12: what becomes of a node after it has failed in an upgrade.

use api_types::agent::{Step, UpgradeOptions};
use api_types::detection::ANNOTATION_DETECTED;
use api_types::names::ANNOTATION_PENDING_VERIFICATION;
use api_types::nodeop::{NodeFallback, should_retry};
use api_types::rollback::RollbackScope;

use super::*;

/// Returns an upgrade whose command runs on `a`, and has to arm a watchdog with this timeout.
async fn running(fallback_after_seconds: Option<u32>) -> World {
    let options = UpgradeOptions {
        fallback_after_seconds,
        ..UpgradeOptions::default()
    };
    let fields = json!({"command": options.command(Step::Apply, &[]), "rebootTimeoutSeconds": 300});
    let mut world = upgrade(fields, &["a", "b"]);
    world.reach("a", NodeStep::Running).await;
    world
}

fn command_with_report(report: &str) -> Value {
    container(
        "nodeop",
        &json!({"terminated": {"exitCode": 0, "message": report}}),
    )
}

/// Returns an upgrade that reboots `a`, whose command has given this report. A command reports
/// nothing only if no watchdog was requested.
async fn rebooting(report: &str) -> World {
    let mut world = running((!report.is_empty()).then_some(1800)).await;
    let status = json!({"phase": "Succeeded", "containerStatuses": [command_with_report(report)]});
    add_pod_of_job(&world, &status);
    world.reach("a", NodeStep::Rebooting).await;
    world
}

async fn unverified() -> World {
    let mut world = rebooting("WatchdogArmed 1800s").await;
    world.reach("a", NodeStep::Verifying).await;
    verify(&mut world, "a", 1, "NoNetwork v2").await;
    world
}

/// Returns whether `a` is going to fall back, and whether it is cordoned.
fn fallback_and_cordon(world: &World) -> (bool, bool) {
    let pending = mark(world, "a", ANNOTATION_PENDING_VERIFICATION);
    (!pending.is_null(), world.claim_and_cordon("a").1)
}

#[tokio::test(start_paused = true)]
async fn deleted_upgrade_leaves_fallback_and_cordon() {
    let endings: [fn(&World); 3] = [
        |world| uncordon(world, "a"),
        |world| annotate(world, "a", &json!({ANNOTATION_PENDING_VERIFICATION: null})),
        |world| world.boot("a", "fallback"),
    ];
    for end in endings {
        let mut world = unverified().await;
        world.remove(NODE_OP);
        world.remove(UPGRADE);
        world.sweep_for(1790).await;
        assert_eq!(fallback_and_cordon(&world), (true, true));
        end(&world);
        world.sweep_for(90).await;
        assert_eq!(fallback_and_cordon(&world), (false, false));
    }
}

#[tokio::test(start_paused = true)]
async fn renamed_upgrade_reports_inherited_fallback() {
    let mut world = unverified().await;
    let pending = mark(&world, "a", ANNOTATION_PENDING_VERIFICATION);
    let inherited = pending.as_str().unwrap().replace(OWN, OTHER);
    annotate(
        &world,
        "a",
        &json!({ANNOTATION_PENDING_VERIFICATION: inherited}),
    );
    settle(&mut world).await;
    assert_eq!(entry_json(&world, "a")["fallback"]["phase"], "Pending");
}

/// The watchdog ignores the removal of the annotation while the gateway is missing.
#[tokio::test(start_paused = true)]
async fn node_without_gateway_needs_command_to_keep_image() {
    let command = "`rm /oem/95_rollback_watchdog.yaml`";
    let mut world = unverified().await;
    assert!(message(&world, "a").contains(command));
    annotate(&world, "a", &json!({ANNOTATION_PENDING_VERIFICATION: null}));
    settle(&mut world).await;
    assert_eq!(entry_json(&world, "a")["fallback"]["phase"], "Cancelled");
    assert!(message(&world, "a").contains(command));

    let mut world = rebooting("WatchdogArmed 1800s").await;
    world.reach("a", NodeStep::Verifying).await;
    verify(&mut world, "a", 1, "MissingComponent v2").await;
    assert!(!message(&world, "a").contains(command));
}

#[tokio::test(start_paused = true)]
async fn rollback_by_hand_ends_advice_to_retry() {
    let mut world = unverified().await;
    let detect_passive = |world: &World, boot: &str| {
        let detected = json!({"boot": boot, "result": "Kairos"}).to_string();
        let metadata = json!({"labels": {"kairos.io/boot-state": "passive"},
            "annotations": {ANNOTATION_DETECTED: detected}});
        world.patch(&node_path("a"), json!({"metadata": metadata}));
    };
    world.boot("a", "rollback");
    annotate(&world, "a", &json!({ANNOTATION_PENDING_VERIFICATION: null}));
    settle(&mut world).await;
    uncordon(&world, "a");
    // The label may be left from before the upgrade.
    detect_passive(&world, "earlier");
    settle(&mut world).await;
    assert!(should_retry(&world.status().node_statuses, None));

    detect_passive(&world, "rollback");
    settle(&mut world).await;
    let expected = "The node is back on its previous image. Set spec.image to a working image.";
    for message in [message(&world, "a"), world.status().message.unwrap()] {
        assert!(message.ends_with(expected), "{message}");
        assert!(!message.contains("cordoned"), "{message}");
    }
}

// The plugin reads the annotation with code of its own.
#[tokio::test(start_paused = true)]
async fn annotation_shows_same_fallback_as_status() {
    let world = unverified().await;
    let pending = mark(&world, "a", ANNOTATION_PENDING_VERIFICATION);
    let node = json!({"metadata": {"annotations": {ANNOTATION_PENDING_VERIFICATION: pending}}});
    let fallback = NodeFallback::from_node(&parse(&node)).unwrap();
    assert!(fallback.time.is_some());
    assert_eq!(Some(fallback), world.entry("a").fallback);
}

/// Returns an upgrade in which `a` has not come back from its reboot.
async fn down(report: &str) -> World {
    let mut world = rebooting(report).await;
    world.set_ready("a", false);
    run_for(&mut world, 400).await;
    world
}

#[tokio::test(start_paused = true)]
async fn reboot_timeout_explains_fallback() {
    let grub = "run `grub2-editenv /oem/grubenv set next_entry=fallback && reboot` on the node.";
    let without_systemd = format!("(NoSystemd). To boot the previous image, {grub}");
    for (report, advice) in [
        ("", grub),
        ("NoSystemd", &without_systemd),
        (
            "TrustedBoot",
            "`kairos-agent bootentry --select fallback && reboot` on the node.",
        ),
        (
            "WatchdogArmed 1800s",
            "falls back after up to three power cycles.",
        ),
        (
            "KubernetesChange",
            "unless you also restore a snapshot of the datastore.",
        ),
    ] {
        let message = message(&down(report).await, "a");
        assert!(message.ends_with(advice), "{message}");
        assert_eq!(message.contains("reboot`"), advice.contains("reboot`"));
    }
}

#[tokio::test(start_paused = true)]
async fn node_that_has_not_rebooted_needs_no_fallback() {
    let mut world = rebooting("").await;
    run_for(&mut world, 600).await;
    assert_failed(&world, "a", NodeReason::RebootTimedOut, "has not rebooted");
    assert!(!message(&world, "a").contains("previous image"));
}

#[tokio::test(start_paused = true)]
async fn missing_watchdog_is_explained() {
    for (report, expected) in [
        ("NoSystemd", Some("it does not run systemd.")),
        ("NoCurl", Some("the image has no curl.")),
        ("WatchdogArmed 1800s", None),
    ] {
        let mut world = rebooting(report).await;
        settle(&mut world).await;
        let message = message(&world, "a");
        let cause = message.split(" The node has no rollback watchdog: ").nth(1);
        assert_eq!(cause, expected, "{message}");
    }
}

#[tokio::test(start_paused = true)]
async fn late_node_is_no_longer_called_down() {
    for (report, has_watchdog) in [("WatchdogArmed 1800s", true), ("NoSystemd", false)] {
        let mut world = down(report).await;
        assert!(message(&world, "a").contains("is down"));
        world.boot("a", "late");
        world.set_ready("a", true);
        let passive = json!({"metadata": {"labels": {"kairos.io/boot-state": "passive"}}});
        world.patch(&node_path("a"), passive);
        // The first sweep removes `next-boot`, so only the second has a current Node to review.
        world.sweep_for(20).await;
        world.sweep_for(20).await;
        settle(&mut world).await;
        for message in [message(&world, "a"), world.status().message.unwrap()] {
            assert!(message.contains("`kubectl kairos rollback a`"), "{message}");
            assert!(message.contains("only off or slow, a retry"), "{message}");
            assert_eq!(
                message.contains("falls back at about"),
                has_watchdog,
                "{message}"
            );
            assert!(
                !message.contains("is down") && !message.contains("kairos retry"),
                "{message}"
            );
        }
        assert_eq!(fallback_and_cordon(&world), (has_watchdog, true));
    }
}

#[tokio::test(start_paused = true)]
async fn pull_failure_of_pod_keeps_retry_after_rollback() {
    let crash = json!({"waiting": {"reason": "CrashLoopBackOff"}});
    for (state, expected) in [(pull_fails(), true), (crash, false)] {
        let mut world = second_node_is_next();
        deploy(&world, "ReplicaSet", "web", &["b"], &json!({}));
        settle(&mut world).await;
        add_unready_pod(&world, "ReplicaSet", "web-1", "a");
        set_state(&world, "/pods/web-1", "Pending", &state);
        run_for(&mut world, 700).await;
        assert_failed(&world, "a", NodeReason::WorkloadsNotReady, "web-1");
        let rollback = parse(&json!({"a": {"phase": "Completed"}}));
        let nodes = world.status().node_statuses;
        assert_eq!(should_retry(&nodes, Some(&rollback)), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn rollback_that_has_not_helped_names_persistent_files() {
    let command = RollbackScope::AnyImage.command(Step::Apply);
    let mut world = draining_upgrade(&["a"], &json!({"command": command}));
    deploy(&world, "ReplicaSet", "web", &["a"], &json!({}));
    world.reach("a", NodeStep::Verifying).await;
    add_unready_pod(&world, "ReplicaSet", "web-0", "a");
    wait_out_workload_timeout(&mut world).await;
    assert_failed(&world, "a", NodeReason::WorkloadsNotReady, "files in /var");
}

#[tokio::test(start_paused = true)]
async fn deletion_keeps_fallback_of_node_that_starts_no_pod() {
    for (seconds, falls_back) in [(30, false), (170, true)] {
        let mut world = rebooting("WatchdogArmed 1800s").await;
        world.reach("a", NodeStep::Verifying).await;
        let error = json!({"waiting": {"reason": "CreateContainerError", "message": "no runc"}});
        set_state(&world, "-verify", "Pending", &error);
        run_for(&mut world, seconds).await;
        assert_eq!(reason(&world, "a"), "PodNotStarting");
        delete_operation(&world);
        // The first reconcile deletes the reboot Pod, and the second releases the node.
        world.reconcile().await.unwrap();
        world.reconcile().await.unwrap();
        assert!(!world.claim_and_cordon("a").0);
        assert_eq!(fallback_and_cordon(&world), (falls_back, falls_back));
    }
}

#[tokio::test(start_paused = true)]
async fn reboot_timeout_of_rollback_stays_true() {
    let command = RollbackScope::AnyImage.command(Step::Apply);
    let fields = json!({"command": command, "rebootTimeoutSeconds": 300});
    let mut world = upgrade(fields, &["a", "b"]);
    world.reach("a", NodeStep::Rebooting).await;
    world.set_ready("a", false);
    run_for(&mut world, 400).await;
    assert_failed(&world, "a", NodeReason::RebootTimedOut, "Once it is Ready");
    assert!(!message(&world, "a").contains("is down"));
}

/// The Job's result may arrive without the report of its Pod.
mod missed_report {
    use super::*;

    const ARMED: &str = "WatchdogArmed 2400s";

    /// Fails the verification of `a`, and returns the phase of its fallback.
    async fn fail_verification(world: &mut World) -> Value {
        world.reach("a", NodeStep::Verifying).await;
        verify(world, "a", 1, "MissingComponent v2").await;
        entry_json(world, "a")["fallback"]["phase"].clone()
    }

    #[tokio::test(start_paused = true)]
    async fn pod_is_read_if_its_cache_lags() {
        for (report, phase) in [(ARMED, json!("Pending")), ("KubernetesChange", Value::Null)] {
            let mut world = running(Some(1800)).await;
            add_pod_of_job(&world, &json!({"phase": "Running"}));
            world.end_jobs("Complete");
            world.fill_caches();
            world.are_caches_stale = true;
            world.end_pods("of-job", 0, report);
            world.reconcile().await.unwrap();
            world.are_caches_stale = false;
            assert_eq!(world.entry("a").report.as_deref(), Some(report));
            assert_eq!(fail_verification(&mut world).await, phase);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn report_outlives_pod_with_sidecar() {
        let mut world = running(Some(1800)).await;
        let containers = [
            command_with_report(ARMED),
            container("proxy", &json!({"running": {}})),
        ];
        add_pod_of_job(
            &world,
            &json!({"phase": "Running", "containerStatuses": containers}),
        );
        world.reconcile().await.unwrap();
        world.reconcile_after(60).await;
        world.remove(JOB_POD);
        world.end_jobs("Failed");
        world.reconcile().await.unwrap();
        assert_eq!(fail_verification(&mut world).await, "Pending");
    }

    #[tokio::test(start_paused = true)]
    async fn fallback_is_unknown_until_it_is_overdue() {
        let mut world = running(Some(1800)).await;
        assert_eq!(fail_verification(&mut world).await, "Unknown");
        let message = message(&world, "a");
        assert!(
            message.contains("unknown whether the node has a watchdog"),
            "{message}"
        );
        let node = parse(&world.get(&node_path("a")));
        assert_eq!(NodeFallback::from_node(&node), world.entry("a").fallback);
        world.sweep_for(1790).await;
        assert_eq!(fallback_and_cordon(&world), (true, true));
        world.sweep_for(2500).await;
        settle(&mut world).await;
        assert_eq!(entry_json(&world, "a")["fallback"]["phase"], "Cancelled");
    }

    #[tokio::test(start_paused = true)]
    async fn no_fallback_is_assumed_unless_requested() {
        let mut world = running(None).await;
        assert_eq!(fail_verification(&mut world).await, Value::Null);
        assert_eq!(fallback_and_cordon(&world), (false, true));
    }

    /// The lost report may have been `KubernetesChange`.
    #[tokio::test(start_paused = true)]
    async fn advice_for_lost_node_warns_of_datastore() {
        let mut world = running(Some(1800)).await;
        world.reach("a", NodeStep::Rebooting).await;
        set_entry(&world, NODE_OP, "a", &json!({"role": "ControlPlane"}));
        world.set_ready("a", false);
        run_for(&mut world, 400).await;
        let message = message(&world, "a");
        assert!(message.contains("snapshot of the datastore"), "{message}");
    }
}

/// A NodeOp with `fallbackAfterSeconds`. The model has the stories of whole restores.
mod configuration {
    use super::*;

    async fn at_step(step: NodeStep) -> World {
        let verify = json!({"command": ["check"], "activeDeadlineSeconds": 100});
        let fields = json!({"fallbackAfterSeconds": 300, "verify": verify});
        let mut world = World::new(&with(drain_and_reboot(), &fields), &["a", "b"]);
        world.reach("a", step).await;
        world
    }

    #[tokio::test(start_paused = true)]
    async fn verify_timeout_counts_from_confirmation() {
        let mut world = at_step(NodeStep::Verifying).await;
        run_for(&mut world, 200).await;
        let confirmed = container("watchdog", &json!({"terminated": {"exitCode": 0}}));
        let status = json!({"status": {"initContainerStatuses": [confirmed]}});
        world.patch(&world.paths("-verify")[0], status);
        run_for(&mut world, 80).await;
        assert_eq!(world.entry("a").step, Some(NodeStep::Verifying));
        run_for(&mut world, 40).await;
        assert_failed(&world, "a", NodeReason::VerifyFailed, "within 100 s");
        assert!(!message(&world, "a").contains("restored"));
    }

    #[tokio::test(start_paused = true)]
    async fn only_confirming_container_writes_to_node() {
        let mut world = at_step(NodeStep::Verifying).await;
        world.reconcile().await.unwrap();
        let spec = &world.get(&world.paths("-verify")[0])["spec"];
        let writable = |container: &Value| -> Vec<Value> {
            assert!(container["securityContext"]["privileged"].is_null());
            let mounts = container["volumeMounts"].as_array().unwrap();
            mounts
                .iter()
                .filter(|mount| mount["readOnly"] != true)
                .map(|mount| mount["mountPath"].clone())
                .collect()
        };
        let marker = "/host/usr/local/.kairos/configuration/marker";
        assert_eq!(writable(&spec["initContainers"][0]), [marker]);
        assert_eq!(writable(&spec["containers"][0]), [""; 0]);
        assert!(spec["hostNetwork"].is_null());
    }

    #[tokio::test(start_paused = true)]
    async fn deletion_during_reboot_warns_of_untried_change() {
        let mut world = at_step(NodeStep::Rebooting).await;
        delete_operation(&world);
        world.reconcile().await.unwrap();
        assert_eq!(event_type(&world, "ChangeUnguarded").unwrap(), "Warning");
    }
}
