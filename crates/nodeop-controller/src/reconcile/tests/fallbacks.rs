//! G12: what becomes of a node after it has failed in an upgrade.

use api_types::names::ANNOTATION_PENDING_VERIFICATION;

use super::*;

/// Returns an upgrade that reboots `a`, whose command has given this report.
async fn rebooting(report: &str) -> World {
    let mut world = upgrade(json!({"rebootTimeoutSeconds": 300}), &["a", "b"]);
    world.reach("a", NodeStep::Rebooting).await;
    let seconds = report.starts_with("WatchdogArmed").then_some(1800);
    let entry = json!({"report": report, "internal": {"watchdogSeconds": seconds}});
    set_entry(&world, NODE_OP, "a", &entry);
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
