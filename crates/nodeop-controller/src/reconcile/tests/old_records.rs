//! G6: what an earlier operation has recorded on a node does not condemn every later one.

use super::*;

/// Returns the result of `a` in an upgrade that starts after this time. The Node has these
/// annotations and has been Ready all along, and its database is broken before the upgrade.
async fn result_after(seconds: u64, annotations: &Value) -> NodePhase {
    let mut world = draining_upgrade(&["a"], &json!({}));
    world.set_ready("a", true);
    annotate(&world, "a", annotations);
    deploy(&world, "StatefulSet", "db", &["a"], &json!({}));
    set_pod_ready(&world, "db-0", false);
    tokio::time::sleep(std::time::Duration::from_secs(seconds)).await;
    world.reach("a", NodeStep::Verifying).await;
    wait_out_workload_timeout(&mut world).await;
    world.entry("a").phase
}

/// Returns the annotation of a record that expects the database, with these further fields.
fn record(fields: &Value) -> Value {
    let record = with(json!({"ready": {"StatefulSet shop/db": 1}}), fields);
    json!({RECORD: record.to_string()})
}

fn still_short() -> Value {
    json!({"short": {"StatefulSet shop/db": 1}})
}

#[tokio::test(start_paused = true)]
async fn interrupted_drain_counts_for_one_timeout() {
    let record = record(&with(still_short(), &json!({"interruptedAt": at(0)})));
    assert_eq!(result_after(500, &record).await, NodePhase::Failed);
    assert_eq!(result_after(600, &record).await, NodePhase::Completed);
}

#[tokio::test(start_paused = true)]
async fn failed_upgrade_counts_until_node_has_left_image() {
    let on_image = with(record(&still_short()), &left_by_failure());
    assert_eq!(result_after(9000, &on_image).await, NodePhase::Failed);
    let back = with(on_image, &json!({ANNOTATION_FAILED_SYSTEM: null}));
    assert_eq!(result_after(500, &back).await, NodePhase::Failed);
    assert_eq!(result_after(600, &back).await, NodePhase::Completed);
}

#[tokio::test(start_paused = true)]
async fn failed_command_counts_until_workload_was_whole() {
    let broken_since = record(&still_short());
    assert_eq!(result_after(9000, &broken_since).await, NodePhase::Failed);
    let recovered = record(&json!({}));
    assert_eq!(result_after(9000, &recovered).await, NodePhase::Completed);
}

#[tokio::test(start_paused = true)]
async fn ignored_record_still_holds_back_drain() {
    let mut world = draining_upgrade(&["a"], &json!({}));
    let record = record(&with(still_short(), &json!({"interruptedAt": at(-9000)})));
    annotate(&world, "a", &record);
    deploy(&world, "StatefulSet", "db", &["a"], &json!({}));
    world.remove(&pod_path("db-0"));
    settle(&mut world).await;
    assert_eq!(reason(&world, "a"), "ReplicasMissing");
}
