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
async fn reboot_timeout_names_command_of_trusted_boot() {
    for report in ["", "NoCurl"] {
        let mut world = rebooting(report).await;
        let label = json!({"metadata": {"labels": {"kairos.io/trusted-boot": "true"}}});
        world.patch(&node_path("a"), label);
        world.set_ready("a", false);
        run_for(&mut world, 400).await;
        let advice = "`kairos-agent bootentry --select fallback && reboot` on the node.";
        let message = message(&world, "a");
        assert!(message.ends_with(advice), "{message}");
    }
}

#[tokio::test(start_paused = true)]
async fn node_that_has_not_rebooted_needs_no_fallback() {
    let mut world = rebooting("").await;
    run_for(&mut world, 400).await;
    world.end_pods("-resolve", 0, "");
    run_for(&mut world, 20).await;
    assert_failed(&world, "a", NodeReason::RebootTimedOut, "is unchanged");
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
    for seconds in [30, 170] {
        let mut world = rebooting("WatchdogArmed 1800s").await;
        world.reach("a", NodeStep::Verifying).await;
        let error = json!({"waiting": {"reason": "CreateContainerError", "message": "no runc"}});
        set_state(&world, "-verify", "Pending", &error);
        run_for(&mut world, seconds).await;
        assert_eq!(reason(&world, "a"), "PodNotStarting");
        delete_operation(&world);
        finish_deletion(&mut world).await;
        assert!(!world.claim_and_cordon("a").0);
        assert_eq!(fallback_and_cordon(&world), (true, true));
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
    use api_types::agent::StepResult;

    use super::*;
    use crate::testing::TERMINATING;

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

    /// Returns the agent's step in the Pod that confirms or cancels, and whether that Pod has the
    /// host's network.
    fn resolving_pod(world: &World) -> Option<(String, bool)> {
        let spec = world.get(world.paths("-resolve").first()?)["spec"].take();
        let step = spec["containers"][0]["args"][1].as_str()?.to_owned();
        Some((step, spec["hostNetwork"] == true))
    }

    async fn after_failed_command(nodes: &[&str], fields: &Value) -> World {
        let guarded = with(drain_and_reboot(), &json!({"fallbackAfterSeconds": 300}));
        let mut world = World::new(&with(guarded, fields), nodes);
        world.reach("a", NodeStep::Running).await;
        world.end_jobs("Failed");
        world.reconcile().await.unwrap();
        world
    }

    /// Otherwise, a change that stops Pods at once would never get its reboot, nor its restore.
    #[tokio::test(start_paused = true)]
    async fn reboot_pod_needs_no_pod_network() {
        let mut world = at_step(NodeStep::Rebooting).await;
        world.reconcile().await.unwrap();
        let pod = world.get(&world.paths("-reboot")[0]);
        assert_eq!(pod["spec"]["hostNetwork"], true);
    }

    #[tokio::test(start_paused = true)]
    async fn failure_waits_for_restore_and_reports_it() {
        let incomplete = StepResult::plain("Only a part is restored.")
            .with_next_step("A retry replaces the copy.")
            .to_string();
        for (code, result, expected) in [
            (0, "It has restored.", "It has restored. The node was left"),
            (1, &incomplete, "left cordoned. A retry replaces the copy."),
        ] {
            let mut world = after_failed_command(&["a", "b"], &json!({})).await;
            assert_eq!(resolving_pod(&world), Some(("cancel".to_owned(), true)));
            set_state(&world, "-resolve", "Running", &json!({"running": {}}));
            run_for(&mut world, 100).await;
            assert_eq!(world.claim_and_cordon("a"), (true, true));
            let waiting = message(&world, "a");
            for part in [
                "until 2027-",
                "has not restored its configuration yet",
                "The Job failed",
            ] {
                assert!(waiting.contains(part), "{waiting}");
            }
            world.end_pods("-resolve", code, result);
            world.reconcile().await.unwrap();
            assert_failed(&world, "a", NodeReason::CommandFailed, expected);
            assert_eq!(world.claim_and_cordon("a"), (false, true));
        }
    }

    /// The watchdog of a Ready node that loses its claim restores the files without a reboot.
    #[tokio::test(start_paused = true)]
    async fn deleted_namespace_releases_node_once_it_is_ready() {
        for step in [NodeStep::Running, NodeStep::Verifying] {
            let mut world = at_step(step).await;
            world.set_ready("a", false);
            world.reject("POST /api/v1/namespaces/shop/pods", TERMINATING);
            delete_operation(&world);
            run_for(&mut world, 60).await;
            assert_eq!(world.claim_and_cordon("a"), (true, true));
            world.set_ready("a", true);
            world.reconcile().await.unwrap();
            assert_eq!(world.claim_and_cordon("a"), (false, false));
            assert!(world.get(NODE_OP).is_null());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn pending_failure_stops_further_nodes() {
        let limits = json!({"concurrency": 2, "stopOnFailure": true});
        let guarded = with(drain_and_reboot(), &json!({"fallbackAfterSeconds": 300}));
        let mut world = World::new(&with(guarded, &limits), &["a", "b", "c"]);
        protect(&world, "b", Some("true"));
        protect(&world, "c", Some("true"));
        world.reach("a", NodeStep::Running).await;
        world.end_jobs("Failed");
        world.reconcile().await.unwrap();
        protect(&world, "b", None);
        run_for(&mut world, 60).await;
        assert_eq!(reason(&world, "a"), "FallbackPending");
        assert_eq!(world.claim_and_cordon("b"), (false, false));
    }

    #[tokio::test(start_paused = true)]
    async fn only_node_is_uncordoned_for_its_webhook() {
        let mut world = after_failed_command(&["a"], &json!({})).await;
        run_for(&mut world, 30).await;
        assert_eq!(world.claim_and_cordon("a"), (true, false));
    }

    #[tokio::test(start_paused = true)]
    async fn lost_pod_is_replaced_with_delay_until_deadline() {
        let timeout = json!({"rebootTimeoutSeconds": 300});
        let mut world = after_failed_command(&["a", "b"], &timeout).await;
        let mut uids = std::collections::BTreeSet::new();
        for _ in 0..740 {
            for path in world.paths("-resolve") {
                uids.insert(world.get(&path)["metadata"]["creationTimestamp"].to_string());
                let rejected = json!({"status": {"phase": "Failed", "reason": "OutOfpods"}});
                world.patch(&path, rejected);
            }
            world.reconcile_after(1).await;
        }
        assert!((50..=100).contains(&uids.len()), "{}", uids.len());
        assert!(world.claim_and_cordon("a").0);
        run_for(&mut world, 40).await;
        assert_failed(&world, "a", NodeReason::CommandFailed, "may still do so");
        assert!(!world.claim_and_cordon("a").0);
    }

    #[tokio::test(start_paused = true)]
    async fn failure_after_confirmation_says_that_change_has_stayed() {
        let mut world = at_step(NodeStep::Verifying).await;
        world.reconcile().await.unwrap();
        let confirmed = container("watchdog", &json!({"terminated": {"exitCode": 0}}));
        let status = json!({"status": {"initContainerStatuses": [confirmed]}});
        world.patch(&world.paths("-verify")[0], status);
        verify(&mut world, "a", 1, "no DNS").await;
        assert_failed(&world, "a", NodeReason::VerifyFailed, "has stayed");
        run_for(&mut world, 20).await;
        let summary = world.status().message.unwrap();
        assert!(world.status().completion_time.is_some());
        assert!(!summary.contains("retry"), "{summary}");
    }

    #[tokio::test(start_paused = true)]
    async fn confirming_container_names_its_wait() {
        let mut world = at_step(NodeStep::Verifying).await;
        world.reconcile().await.unwrap();
        let confirming = container("watchdog", &json!({"running": {}}));
        let status = json!({"status": {"initContainerStatuses": [confirming]}});
        world.patch(&world.paths("-verify")[0], status);
        run_for(&mut world, 30).await;
        let deadline = world.entry("a").deadline.unwrap().0;
        let expected = deadline.strftime("until %F %R UTC. The node is still checking");
        let message = message(&world, "a");
        assert!(message.contains(&expected.to_string()), "{message}");
    }

    /// Sets the state of the confirming container of the verify Pod.
    fn set_confirmation(world: &World, phase: &str, state: &Value) {
        let containers = [container("watchdog", state)];
        let status = json!({"status": {"phase": phase, "initContainerStatuses": containers}});
        world.patch(&world.paths("-verify")[0], status);
    }

    #[tokio::test(start_paused = true)]
    async fn second_boot_keeps_claim_and_replaces_killed_container() {
        for code in [137, 143] {
            let mut world = at_step(NodeStep::Verifying).await;
            world.reconcile().await.unwrap();
            let killed = json!({"terminated": {"exitCode": code, "reason": "Error"}});
            set_confirmation(&world, "Failed", &killed);
            run_for(&mut world, 30).await;
            let pod = world.get(&world.paths("-verify")[0]);
            assert!(pod["status"]["initContainerStatuses"].is_null());
            assert!(message(&world, "a").contains("after a second boot"));

            // Each boot may take the watchdog twice the field, beside the reboot timeout.
            world.set_ready("a", false);
            run_for(&mut world, 2800).await;
            assert_eq!(reason(&world, "a"), "FallbackPending");
            assert!(message(&world, "a").ends_with("has changed boots twice."));
            assert_eq!(world.claim_and_cordon("a"), (true, true));

            world.boot("a", "second-boot");
            world.set_ready("a", true);
            run_for(&mut world, 30).await;
            set_confirmation(&world, "Pending", &succeeded());
            pass_verification(&mut world).await;
            assert_eq!(world.entry("a").phase, NodePhase::Completed);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn preview_announces_first_worker() {
        let fields = json!({"fallbackAfterSeconds": 300, "paused": true});
        let mut world = rolling(&["a", "b", "c", "cp-1"], &fields);
        world.set_ready("a", false);
        settle(&mut world).await;
        let groups = world.status().preview.unwrap().groups;
        let order: Vec<_> = groups.iter().map(|group| group.first.join(" ")).collect();
        assert_eq!(order, ["b", "cp-1", "c"]);
    }

    #[tokio::test(start_paused = true)]
    async fn deletion_cancels_before_reboot_and_confirms_after_it() {
        for (step, expected) in [
            (NodeStep::Running, ("cancel", true)),
            (NodeStep::Rebooting, ("confirm", false)),
            (NodeStep::Verifying, ("confirm", false)),
        ] {
            let mut world = at_step(step).await;
            delete_operation(&world);
            if step == NodeStep::Rebooting {
                world.set_ready("a", false);
                run_for(&mut world, 1000).await;
                assert_eq!(resolving_pod(&world), None);
                world.boot("a", "boot-2");
                world.set_ready("a", true);
            }
            run_for(&mut world, 30).await;
            let expected = (expected.0.to_owned(), expected.1);
            assert_eq!(resolving_pod(&world), Some(expected), "{step:?}");
            set_state(&world, "-resolve", "Running", &json!({"running": {}}));
            run_for(&mut world, 30).await;
            assert!(world.claim_and_cordon("a").0);
            let summary = world.status().message.unwrap();
            let wait = match step {
                NodeStep::Running => "UTC. The node has not restored its configuration yet.",
                _ => "UTC. The node is still checking its boot and its network.",
            };
            assert!(summary.contains(wait), "{summary}");
            world.end_pods("-resolve", 0, "Done.");
            world.reconcile().await.unwrap();
            assert_eq!(world.claim_and_cordon("a"), (false, false));
            assert_eq!(event_type(&world, "ChangeResolved").unwrap(), "Normal");
        }
    }

    /// The watchdog has ended with the claim, and the command may have written files since.
    #[tokio::test(start_paused = true)]
    async fn node_that_has_lost_its_claim_is_not_rebooted() {
        let mut world = at_step(NodeStep::Running).await;
        annotate(&world, "a", &json!({ANNOTATION_CLAIMED_BY: null}));
        world.end_jobs("Complete");
        run_for(&mut world, 30).await;
        assert_failed(&world, "a", NodeReason::FallbackPending, "lost its claim");
        assert!(message(&world, "a").contains("Before its next reboot, check"));
        assert_eq!(world.paths("-reboot"), [""; 0]);
        assert!(!world.claim_and_cordon("a").0);
    }

    #[tokio::test(start_paused = true)]
    async fn deletion_ends_at_deadline_or_with_claim() {
        for keeps_claim in [true, false] {
            let mut world = at_step(NodeStep::Verifying).await;
            delete_operation(&world);
            run_for(&mut world, 2900).await;
            assert!(world.claim_and_cordon("a").0);
            if keeps_claim {
                tokio::time::sleep(std::time::Duration::from_secs(100)).await;
            } else {
                annotate(&world, "a", &json!({ANNOTATION_CLAIMED_BY: null}));
            }
            world.reconcile().await.unwrap();
            assert!(!world.claim_and_cordon("a").0);
            assert_eq!(event_type(&world, "ChangeFailed").is_some(), keeps_claim);
            assert!(world.get(NODE_OP).is_null());
        }
    }
}
