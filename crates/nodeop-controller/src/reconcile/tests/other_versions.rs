//! Operations whose status an earlier or a later version of the controller has written.

use api_types::agent::{Step, UpgradeOptions};
use api_types::names::{
    ANNOTATION_NEXT_BOOT, ANNOTATION_PENDING_VERIFICATION, ANNOTATION_WORKLOADS,
};

use super::*;

/// Changes the stored entry of `a`, as an update of the operator at this moment would find it.
fn update_operator(world: &mut World, entry: &Value) {
    set_entry(world, NODE_OP, "a", entry);
    world.restart();
}

async fn guarded_change_of_format_1() -> World {
    let guarded = with(drain_and_reboot(), &json!({"fallbackAfterSeconds": 300}));
    let mut world = World::new(&guarded, &["a", "b"]);
    world.reach("a", NodeStep::Rebooting).await;
    let internal = json!({"unconfirmed": null, "unconfirmedBootID": "boot-1"});
    update_operator(&mut world, &json!({"internal": internal}));
    world
}

#[tokio::test(start_paused = true)]
async fn watchdog_of_format_1_keeps_its_fallback() {
    let command = UpgradeOptions::default().command(Step::Apply, &[]);
    let mut world = upgrade(json!({"command": command}), &["a", "b"]);
    world.reach("a", NodeStep::Rebooting).await;
    update_operator(&mut world, &json!({"internal": {"watchdogSeconds": 1800}}));
    world.reach("a", NodeStep::Verifying).await;
    verify(&mut world, "a", 1, "NoNetwork v2").await;
    assert_eq!(entry_json(&world, "a")["fallback"]["phase"], "Pending");
    assert!(!mark(&world, "a", ANNOTATION_PENDING_VERIFICATION).is_null());
}

#[tokio::test(start_paused = true)]
async fn change_of_format_1_is_confirmed_once() {
    let mut world = guarded_change_of_format_1().await;
    world.reach("a", NodeStep::Verifying).await;
    world.reconcile().await.unwrap();
    let path = &world.paths("-verify")[0];
    let spec = &world.get(path)["spec"];
    assert_eq!(spec["initContainers"][0]["args"][1], "confirm");

    let confirmed = container("watchdog", &json!({"terminated": {"exitCode": 0}}));
    let status = json!({"initContainerStatuses": [confirmed]});
    world.patch(path, json!({"status": status}));
    run_for(&mut world, 30).await;
    let stored = world.get(NODE_OP)["status"].to_string();
    assert!(!stored.contains("unconfirmed"), "{stored}");
}

#[tokio::test(start_paused = true)]
async fn deletion_resolves_change_of_format_1() {
    let mut world = guarded_change_of_format_1().await;
    world.boot("a", "boot-2");
    delete_operation(&world);
    run_for(&mut world, 30).await;
    assert_eq!(world.paths("-resolve").len(), 1);
    assert!(world.claim_and_cordon("a").0);
}

#[tokio::test(start_paused = true)]
async fn trusted_boot_report_of_format_1_promises_no_fallback() {
    let options = UpgradeOptions {
        fallback_after_seconds: Some(1800),
        ..UpgradeOptions::default()
    };
    let command = options.command(Step::Apply, &[]);
    let mut world = upgrade(json!({"command": command}), &["a", "b"]);
    world.reach("a", NodeStep::Running).await;
    update_operator(&mut world, &json!({"report": "TrustedBoot"}));
    world.reach("a", NodeStep::Verifying).await;
    verify(&mut world, "a", 1, "MissingComponent v2").await;
    assert_eq!(world.entry("a").phase, NodePhase::Failed);
    assert_eq!(entry_json(&world, "a")["fallback"], Value::Null);
}

#[tokio::test(start_paused = true)]
async fn unknown_detail_does_not_stop_operation() {
    let mut world = World::new(&drain_and_reboot(), &["a"]);
    world.reach("a", NodeStep::Rebooting).await;
    world.patch(NODE_OP, json!({"status": {"phase": "Later"}}));
    update_operator(&mut world, &json!({"rebootStatus": "later"}));
    world.reach("a", NodeStep::Verifying).await;
}

#[tokio::test(start_paused = true)]
async fn node_in_unknown_state_keeps_its_slot() {
    for unknown in [
        json!({"step": "Later"}),
        json!({"phase": "Later", "step": null}),
    ] {
        let mut world = rolling(&["a", "b"], &json!({}));
        world.reach("a", NodeStep::Rebooting).await;
        update_operator(&mut world, &unknown);
        world.boot("a", "boot-2");
        run_for(&mut world, 4000).await;
        assert_eq!(world.claim_and_cordon("a"), (true, true));
        assert_eq!(world.claim_and_cordon("b"), (false, false));
        assert!(message(&world, "a").contains("newer version"));
        assert_eq!(event_type(&world, "Unknown").unwrap(), "Warning");
        // That version continues where it has stopped.
        let stored = world.get(NODE_OP)["status"]["nodeStatuses"]["a"].to_string();
        assert!(stored.contains("Later"), "{stored}");

        delete_operation(&world);
        for _ in 0..6 {
            if !world.get(NODE_OP).is_null() {
                world.reconcile_after(10).await;
            }
        }
        assert!(!world.claim_and_cordon("a").0);
    }
}

#[tokio::test(start_paused = true)]
async fn pending_failure_with_unknown_reason_still_fails() {
    let guarded = with(drain_and_reboot(), &json!({"fallbackAfterSeconds": 300}));
    let mut world = World::new(&guarded, &["a", "b"]);
    world.reach("a", NodeStep::Running).await;
    let failure = json!({"reason": "Later", "cause": "A new check has failed."});
    let internal = json!({"unconfirmed": {"failure": failure}});
    update_operator(&mut world, &json!({"internal": internal}));
    world.end_jobs("Complete");
    run_for(&mut world, 30).await;
    assert_eq!(world.paths("-reboot"), [""; 0]);
    assert_eq!(world.paths("-resolve").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn unknown_option_of_agent_does_not_hide_watchdog() {
    let options = r#"--options={"fallbackAfterSeconds":1800,"later":true}"#;
    let mut command = UpgradeOptions::default().command(Step::Apply, &[]);
    options.clone_into(&mut command[3]);
    let mut world = upgrade(json!({"command": command}), &["a", "b"]);
    world.reach("a", NodeStep::Verifying).await;
    verify(&mut world, "a", 1, "MissingComponent v2").await;
    assert_eq!(entry_json(&world, "a")["fallback"]["phase"], "Unknown");
}

#[tokio::test(start_paused = true)]
async fn unreadable_workloads_are_no_success() {
    let mut world = rolling(&["a", "b"], &json!({}));
    world.reach("a", NodeStep::Verifying).await;
    annotate(&world, "a", &json!({ANNOTATION_WORKLOADS: "{"}));
    verify(&mut world, "a", 0, "").await;
    run_for(&mut world, 60).await;
    assert!(message(&world, "a").contains("cannot be read"));
    assert_eq!(world.claim_and_cordon("b"), (false, false));
    run_for(&mut world, 4000).await;
    assert_eq!(world.entry("a").phase, NodePhase::Failed);
}

async fn awaiting_fallback() -> World {
    let command = UpgradeOptions::default().command(Step::Apply, &[]);
    let mut world = upgrade(json!({"command": command}), &["a", "b"]);
    world.reach("a", NodeStep::Verifying).await;
    let internal = json!({"watchdog": {"seconds": 1800}});
    update_operator(&mut world, &json!({"internal": internal}));
    verify(&mut world, "a", 1, "MissingComponent v2").await;
    world
}

#[tokio::test(start_paused = true)]
async fn unreadable_annotation_cancels_no_fallback() {
    for annotation in [ANNOTATION_NEXT_BOOT, ANNOTATION_PENDING_VERIFICATION] {
        let mut world = awaiting_fallback().await;
        annotate(&world, "a", &json!({annotation: "{"}));
        settle(&mut world).await;
        assert_ne!(entry_json(&world, "a")["fallback"]["phase"], "Cancelled");
        world.remove(NODE_OP);
        world.remove(UPGRADE);
        world.sweep_for(300).await;
        assert_eq!(mark(&world, "a", annotation), "{");
        assert!(!mark(&world, "a", ANNOTATION_PENDING_VERIFICATION).is_null());
        assert!(world.claim_and_cordon("a").1, "{annotation}");
    }
}

#[tokio::test(start_paused = true)]
async fn unreadable_claim_keeps_operations_away() {
    let mut world = rolling(&["a"], &json!({}));
    annotate(&world, "a", &json!({ANNOTATION_CLAIMED_BY: "{"}));
    run_for(&mut world, 60).await;
    assert_eq!(world.paths("/jobs/"), [""; 0]);
    assert_eq!(mark(&world, "a", ANNOTATION_CLAIMED_BY), "{");
    let status = world.get(NODE_OP)["status"].to_string();
    assert!(status.contains("claimed-by cannot be read"), "{status}");

    annotate(&world, "a", &json!({ANNOTATION_CLAIMED_BY: null}));
    world.reach("a", NodeStep::Running).await;
}

#[tokio::test(start_paused = true)]
async fn unreadable_end_record_repeats_nothing() {
    let mut world = World::new(&plain(), &["a"]);
    let annotations = json!({ANNOTATION_FINISHED: "{"});
    world.patch(NODE_OP, json!({"metadata": {"annotations": annotations}}));
    world.reconcile().await.unwrap();
    assert_eq!(world.paths("/jobs/"), [""; 0]);
    assert_progressing(&world, Reason::Restored, "cannot be read");
}

#[tokio::test(start_paused = true)]
async fn mistyped_status_does_not_blame_spec() {
    let mut world = World::new(&plain(), &["a"]);
    world.reach("a", NodeStep::Running).await;
    update_operator(&mut world, &json!({"since": 5}));
    world.reconcile().await.unwrap();
    let conditions = world.get(NODE_OP)["status"]["conditions"].to_string();
    assert!(conditions.contains("ReconcileFailed"), "{conditions}");
}
