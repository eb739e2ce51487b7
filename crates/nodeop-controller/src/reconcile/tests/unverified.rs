//! G12: a changed node is released only when it is verified or undone.

use api_types::agent::{Step, UpgradeOptions};
use api_types::detection::ANNOTATION_DETECTED;
use api_types::names::{ANNOTATION_PENDING_VERIFICATION, ANNOTATION_RETRY_OF};
use api_types::nodeop::NodeState;

use super::*;

/// Returns an upgrade with a watchdog, whose node `a` is in this step.
async fn upgrade_at(step: NodeStep, nodes: &[&str]) -> World {
    let options = UpgradeOptions {
        fallback_after_seconds: Some(1800),
        request_id: Some("request-1".to_owned()),
        ..UpgradeOptions::default()
    };
    let fields = json!({"command": options.command(Step::Apply, &[]), "concurrency": 1,
        "rebootTimeoutSeconds": 900});
    let mut world = upgrade(fields, nodes);
    world.reach("a", NodeStep::Running).await;
    if step == NodeStep::Running {
        return world;
    }
    let armed = json!({"terminated": {"exitCode": 0, "message": "WatchdogArmed 1800s"}});
    let containers = [container("nodeop", &armed)];
    add_pod_of_job(
        &world,
        &json!({"phase": "Succeeded", "containerStatuses": containers}),
    );
    let is_paused = step == NodeStep::AwaitingReboot;
    world.patch(NODE_OP, json!({"spec": {"paused": is_paused}}));
    world.reach("a", step).await;
    world
}

/// Returns the container of the Pod that cancels or verifies the image.
fn resolving_container(world: &World) -> Value {
    let paths = world.paths("-resolve");
    assert_eq!(paths.len(), 1, "{:?}", world.status());
    world.get(&paths[0])["spec"]["containers"][0].take()
}

/// Returns whether `a` has a claim, a cordon, and `pending-verification`.
fn claim_cordon_and_fallback(world: &World) -> (bool, bool, bool) {
    let (is_claimed, is_cordoned) = world.claim_and_cordon("a");
    let is_pending = mark(world, "a", ANNOTATION_PENDING_VERIFICATION).is_string();
    (is_claimed, is_cordoned, is_pending)
}

#[tokio::test(start_paused = true)]
async fn deletion_before_reboot_selects_running_system() {
    for step in [NodeStep::Running, NodeStep::AwaitingReboot] {
        let mut world = upgrade_at(step, &["a", "b"]).await;
        delete_operation(&world);
        run_for(&mut world, 20).await;
        let arguments = &resolving_container(&world)["args"];
        assert_eq!(*arguments, json!(["cancel", "--installed-for=request-1"]));
        assert_eq!(claim_cordon_and_fallback(&world), (true, true, true));
        let message = world.status().message.unwrap();
        assert!(message.contains("select the running system"), "{message}");

        world.end_pods("-resolve", 0, "The node boots its running system next.");
        finish_deletion(&mut world).await;
        assert_eq!(claim_cordon_and_fallback(&world), (false, false, false));
        assert!(mark(&world, "a", ANNOTATION_NEXT_BOOT).is_null() && !is_unverified(&world, "a"));
    }
}

#[tokio::test(start_paused = true)]
async fn image_that_is_not_cancelled_keeps_its_watchdog() {
    for step in [NodeStep::Running, NodeStep::AwaitingReboot] {
        for case in ["rejected", "fails", "finalizer is removed"] {
            let mut world = upgrade_at(step, &["a", "b"]).await;
            if case == "rejected" {
                world.reject("POST /api/v1/namespaces/shop/pods", 403);
            }
            delete_operation(&world);
            run_for(&mut world, 20).await;
            match case {
                "fails" => world.end_pods("-resolve", 1, "The boot entry could not be changed."),
                "finalizer is removed" => world.remove(NODE_OP),
                _ => {}
            }
            finish_deletion(&mut world).await;
            let left = claim_cordon_and_fallback(&world);
            assert_eq!(left, (false, true, true), "{step:?} {case}");

            // An uncordon accepts no image that the node has yet to boot.
            uncordon(&world, "a");
            world.sweep_for(200).await;
            world.boot("a", "weeks later");
            for _ in 0..2 {
                world.sweep_for(200).await;
            }
            assert_eq!(claim_cordon_and_fallback(&world), (false, false, true));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn deletion_after_reboot_waits_for_verification() {
    for step in [NodeStep::Rebooting, NodeStep::Verifying] {
        for (result, falls_back) in [
            (Some((0, "Upgraded v2")), false),
            (Some((1, "FellBack v1; v2 did not boot.")), false),
            (Some((1, "NoNetwork v2; No gateway answers.")), true),
            (None, true),
        ] {
            let mut world = upgrade_at(step, &["a", "b"]).await;
            delete_operation(&world);
            run_for(&mut world, 60).await;
            world.boot("a", "boot-2");
            run_for(&mut world, 20).await;
            assert_eq!(resolving_container(&world)["image"], "os:v2");
            assert_eq!(claim_cordon_and_fallback(&world), (true, true, true));
            if let Some((code, message)) = result {
                world.end_pods("-resolve", code, message);
            }
            finish_deletion(&mut world).await;
            let expected = (false, falls_back, falls_back);
            assert_eq!(
                claim_cordon_and_fallback(&world),
                expected,
                "{step:?} {result:?}"
            );
            assert!(is_unverified(&world, "a"));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn renamed_upgrade_waits_for_verdict_on_first_node() {
    let mut world = upgrade(json!({}), &["a", "b"]);
    let held = json!({ANNOTATION_CLAIMED_BY: "shop/old@uid-0", ANNOTATION_UNVERIFIED: "shop/old"});
    annotate(&world, "a", &held);
    run_for(&mut world, 60).await;
    assert_eq!(world.claim_and_cordon("b"), (false, false));
    let message = world.status().message.unwrap();
    assert!(message.contains("Waiting for NodeOp shop/old"), "{message}");

    annotate(&world, "a", &json!({ANNOTATION_CLAIMED_BY: null}));
    world.reach("a", NodeStep::Running).await;
}

/// Makes `a` fail before its reboot, and returns the reason.
async fn fail_before_reboot(case: &str) -> (World, NodeReason) {
    let (step, reason) = match case {
        "failed Job" => (NodeStep::Running, NodeReason::CommandFailed),
        "deleted Job" => (NodeStep::Running, NodeReason::JobDeleted),
        "edit" => (NodeStep::AwaitingReboot, NodeReason::Replaced),
        _ => (NodeStep::Rebooting, NodeReason::RebootTimedOut),
    };
    let mut world = upgrade_at(step, &["a", "b"]).await;
    match reason {
        NodeReason::CommandFailed => world.end_jobs("Failed"),
        NodeReason::JobDeleted => world.remove(&world.paths("/jobs/")[0]),
        NodeReason::Replaced => {
            let replaced = json!({"metadata": {"annotations": {ANNOTATION_REPLACED: "true"}}});
            world.patch(NODE_OP, replaced);
        }
        _ => run_for(&mut world, 900).await,
    }
    run_for(&mut world, 30).await;
    assert_eq!(resolving_container(&world)["args"][0], "cancel", "{case}");
    assert_eq!(claim_cordon_and_fallback(&world), (true, true, true));
    (world, reason)
}

const FAILURES: [&str; 4] = ["failed Job", "deleted Job", "edit", "no reboot"];

#[tokio::test(start_paused = true)]
async fn failure_before_reboot_leaves_node_unchanged() {
    for case in FAILURES {
        let (mut world, reason) = fail_before_reboot(case).await;
        world.end_pods("-resolve", 0, "The node boots its running system next.");
        run_for(&mut world, 20).await;
        let text = if case == "edit" {
            ""
        } else {
            "The node is unchanged."
        };
        assert_failed(&world, "a", reason, text);
        let entry = world.entry("a");
        assert_eq!(entry.state, Some(NodeState::Unchanged));
        // Only a retry or a new image accepts the failure.
        assert_eq!(entry.has_failed_after_command(), case != "edit");
        assert_eq!(claim_cordon_and_fallback(&world), (false, false, false));
        assert!(mark(&world, "a", ANNOTATION_NEXT_BOOT).is_null());
        assert_eq!(is_unverified(&world, "a"), case != "edit");
    }
}

#[tokio::test(start_paused = true)]
async fn failure_without_cancellation_keeps_cordon_and_fallback() {
    for case in FAILURES {
        let (mut world, reason) = fail_before_reboot(case).await;
        run_for(&mut world, 1000).await;
        let text = if case == "edit" {
            ""
        } else {
            "falls back later"
        };
        assert_failed(&world, "a", reason, text);
        world.sweep_for(200).await;
        assert_eq!(
            claim_cordon_and_fallback(&world),
            (false, true, true),
            "{case}"
        );
    }
}

/// A user's NodeOp whose preflight skips the nodes that have its change.
mod replaced_command {
    use super::*;

    fn command(nodes: &[&str]) -> World {
        let fields = json!({"verify": {"command": ["check"]}, "uncordonOnFailure": true,
            "preflight": {"command": ["check"]}});
        rolling(nodes, &fields)
    }

    /// Replaces the NodeOp, and lets its preflight skip only this node.
    async fn replace_and_skip(world: &mut World, metadata: &Value, changed: &str) {
        create_again(world, |node_op| {
            node_op["metadata"]["deletionTimestamp"] = Value::Null;
            node_op["metadata"]["annotations"] = json!({});
            fake_apiserver::merge(&mut node_op["metadata"], metadata);
        });
        world.restart();
        world.reconcile().await.unwrap();
        // The other nodes are faster.
        for is_changed in [false, true] {
            for path in world.paths("-preflight") {
                if (world.get(&path)["spec"]["nodeName"] == changed) == is_changed {
                    world.end_pods(&path, 0, if is_changed { "has the file" } else { "" });
                }
            }
            world.reconcile().await.unwrap();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn failed_change_does_not_spread() {
        let mut world = command(&["b", "c"]);
        world.reach("b", NodeStep::Verifying).await;
        verify(&mut world, "b", 1, "no DNS").await;
        // This node comes first by its name.
        world.put(&node_path("a"), json!(*node("a", &json!({}))));
        for uid in ["uid-2", "uid-3"] {
            replace_and_skip(&mut world, &json!({"uid": uid}), "b").await;
            verify(&mut world, "b", 1, "no DNS").await;
            run_for(&mut world, 30).await;
            assert_failed(&world, "b", NodeReason::VerifyFailed, "no DNS");
            assert_eq!(world.status().phase, Some(Phase::Failed));
            assert_eq!(world.paths("/jobs/"), [""; 0]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn verified_change_is_skipped_again() {
        let mut world = command(&["a"]);
        world.reach("a", NodeStep::Verifying).await;
        verify(&mut world, "a", 1, "no DNS").await;
        let retry = json!({"generateName": "rollout-", "annotations": {ANNOTATION_RETRY_OF: "1"}});
        replace_and_skip(&mut world, &retry, "a").await;
        verify(&mut world, "a", 0, "").await;
        assert!(world.entry("a").has_succeeded());
        replace_and_skip(&mut world, &json!({"uid": "uid-3"}), "a").await;
        assert_eq!(reason(&world, "a"), "Skipped");
    }

    #[tokio::test(start_paused = true)]
    async fn unbooted_change_gets_its_reboot_without_command() {
        for is_deleted in [true, false] {
            let mut world = command(&["a", "b"]);
            world.reach("a", NodeStep::Running).await;
            let node_op = world.get(NODE_OP);
            if is_deleted {
                delete_operation(&world);
                world.reconcile().await.unwrap();
                world.reconcile().await.unwrap();
                world.put(NODE_OP, node_op);
            } else {
                world.end_jobs("Failed");
                world.reconcile().await.unwrap();
            }
            replace_and_skip(&mut world, &json!({}), "a").await;
            world.reach("a", NodeStep::Rebooting).await;
            assert_eq!(world.claim_and_cordon("a"), (true, true));
            assert_eq!(world.paths("/jobs/"), [""; 0]);
            complete(&mut world, "a").await;
        }
    }
}

/// The only node has completed, and so has the upgrade. Its watch lasts 900 s and twice 1800 s.
mod late_fallback {
    use super::*;

    async fn completed() -> World {
        let mut world = upgrade_at(NodeStep::Verifying, &["a"]).await;
        verify(&mut world, "a", 0, "Upgraded v2").await;
        settle(&mut world).await;
        assert_eq!(world.status().phase, Some(Phase::Completed));
        world
    }

    /// Boots the node again. `state` is what the node-labeller finds.
    async fn boot(world: &mut World, boot: &str, state: Option<&str>) {
        world.boot("a", boot);
        if let Some(state) = state {
            let detected = json!({"boot": boot, "result": "Kairos"}).to_string();
            let metadata = json!({"labels": {"kairos.io/boot-state": state},
                "annotations": {ANNOTATION_DETECTED: detected}});
            world.patch(&node_path("a"), json!({"metadata": metadata}));
        }
        run_for(world, 30).await;
    }

    fn assert_fell_back(world: &World) {
        assert_eq!(world.status().phase, Some(Phase::Failed));
        assert_eq!(world.entry("a").cause(), Some("FellBack"));
        let message = world.status().message.unwrap();
        assert!(message.starts_with("1 of 1 node failed"), "{message}");
        assert!(
            message.ends_with("Set spec.image to a working image."),
            "{message}"
        );
        assert!(mark(world, "a", ANNOTATION_NEXT_BOOT).is_string());
    }

    #[tokio::test(start_paused = true)]
    async fn passive_boot_fails_completed_upgrade() {
        let mut world = completed().await;
        boot(&mut world, "boot-3", Some("active")).await;
        world.set_ready("a", false);
        world.reconcile_after(4300).await;
        world.restart();
        assert_eq!(world.status().phase, Some(Phase::Completed));
        world.set_ready("a", true);
        boot(&mut world, "boot-4", Some("passive")).await;
        assert_fell_back(&world);
    }

    #[tokio::test(start_paused = true)]
    async fn verify_pod_tells_without_labeller() {
        let mut world = completed().await;
        for (id, code, message) in [("boot-3", 0, "Upgraded v2"), ("boot-4", 1, "NoNetwork v2")] {
            boot(&mut world, id, None).await;
            assert_eq!(count(&world, "-verify"), 1);
            world.end_pods("-verify", code, message);
            run_for(&mut world, 30).await;
            assert_eq!(count(&world, "-verify"), 0);
            assert_eq!(world.status().phase, Some(Phase::Completed));
        }
        boot(&mut world, "boot-5", None).await;
        world.end_pods("-verify", 1, "FellBack v1; v2 did not stay Ready.");
        run_for(&mut world, 30).await;
        assert_fell_back(&world);
    }

    #[tokio::test(start_paused = true)]
    async fn later_or_requested_rollback_fails_nothing() {
        for is_late in [true, false] {
            let mut world = completed().await;
            if is_late {
                world.sweep_for(4520).await;
                let annotations = &world.get(&node_path("a"))["metadata"]["annotations"];
                assert_eq!(annotations.as_object().map_or(0, serde_json::Map::len), 0);
            } else {
                add_other_operation(&world, &cordon());
                advance_other_operation(&mut world).await;
                assert!(world.claim_and_cordon("a").0);
                annotate(&world, "a", &json!({ANNOTATION_CLAIMED_BY: null}));
            }
            boot(&mut world, "boot-3", Some("passive")).await;
            assert_eq!(world.status().phase, Some(Phase::Completed));
            world.reconcile_after(60).await;
            assert_eq!(world.reconcile().await.unwrap(), Next::OnChange);
        }
    }
}

mod messages {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn node_with_watchdog_is_left_on() {
        let mut world = upgrade_at(NodeStep::Rebooting, &["a", "b"]).await;
        world.set_ready("a", false);
        run_for(&mut world, 600).await;
        assert!(message(&world, "a").contains("Leave it on"));

        let guarded = json!({"fallbackAfterSeconds": 300});
        let mut world = rolling(&["a", "b"], &guarded);
        world.reach("a", NodeStep::Running).await;
        world.set_ready("a", false);
        run_for(&mut world, 60).await;
        assert!(message(&world, "a").ends_with("it undoes the change by itself."));
    }

    #[tokio::test(start_paused = true)]
    async fn preflight_names_wait_for_watchdog() {
        let mut world = rolling(&["a"], &json!({"fallbackAfterSeconds": 300}));
        world.reconcile().await.unwrap();
        let waiting = container("watchdog", &json!({"running": {}}));
        let status = json!({"status": {"initContainerStatuses": [waiting]}});
        world.patch(&world.paths("-preflight")[0], status);
        for seconds in [30, 550] {
            world.reconcile_after(seconds).await;
            assert!(message(&world, "a").starts_with("Waiting until the watchdog"));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn power_cut_has_interrupted_command() {
        let mut world = upgrade_at(NodeStep::Running, &["a", "b"]).await;
        let ended = json!({"terminated": {"exitCode": 255, "reason": "Unknown",
            "message": "copying files"}});
        let containers = [container("nodeop", &ended)];
        add_pod_of_job(
            &world,
            &json!({"phase": "Failed", "containerStatuses": containers}),
        );
        world.reconcile().await.unwrap();
        let message = message(&world, "a");
        assert!(
            message.starts_with("The command was interrupted"),
            "{message}"
        );
        assert!(!message.contains("copying"), "{message}");
    }
}
