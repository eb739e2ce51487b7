//! G9: the counters of a PodDisruptionBudget count only if Kubernetes says that they are current.

use super::*;

const CAUSE: &str = "jobs.batch does not implement the scale subresource";

/// Sets the PDB of `web` to these counters, and lets Kubernetes fail to update them.
fn fail_sync(world: &World, counters: Pdb) {
    set_pdb(world, "web", counters);
    let condition = json!({"type": "DisruptionAllowed", "status": "False", "reason": "SyncFailed",
        "message": CAUSE, "lastTransitionTime": world.now()});
    let status = json!({"disruptionsAllowed": 0, "conditions": [condition]});
    world.patch(&pdb_path("web"), json!({"status": status}));
    world.reject("/eviction", 500);
}

async fn assert_drain_waits(world: &mut World) {
    run_for(world, 200).await;
    assert_eq!(world.entry("a").step, Some(NodeStep::Draining));
    assert!(exists(world, "web-0"));
}

#[tokio::test(start_paused = true)]
async fn failed_sync_is_quoted_and_is_no_permanent_blocker() {
    let never = Pdb::with_pods(2).requiring(2);
    for counters in [Pdb::with_pods(0), never] {
        for changes in [json!({}), pinned(), empty_dir()] {
            let mut world = rolling(&["a", "b"], &json!({}));
            deploy(&world, "ReplicaSet", "web", &["a", "b"], &changes);
            fail_sync(&world, counters);
            assert_drain_waits(&mut world).await;
            assert_eq!(reason(&world, "a"), "DrainBlocked");
            assert!(message(&world, "a").contains(CAUSE), "{changes}");

            set_pdb(&world, "web", Pdb::with_pods(2).requiring(1));
            world.reach("a", NodeStep::Running).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn failed_sync_keeps_running_job() {
    let mut world = rolling(&["a"], &json!({}));
    let once = json!({"spec": {"restartPolicy": "Never"}});
    deploy(&world, "Job", "web", &["a"], &once);
    fail_sync(&world, Pdb::with_pods(0));
    assert_drain_waits(&mut world).await;

    let finished = json!({"status": {"phase": "Succeeded"}});
    world.patch(&pod_path("web-0"), finished);
    world.reach("a", NodeStep::Running).await;
}

#[tokio::test(start_paused = true)]
async fn failed_sync_does_not_stop_only_node() {
    let mut world = rolling(&["a"], &json!({}));
    deploy(&world, "ReplicaSet", "web", &["a", "a"], &json!({}));
    fail_sync(&world, Pdb::with_pods(0));
    world.reach("a", NodeStep::Running).await;
}

/// The user has just raised `minAvailable`.
#[tokio::test(start_paused = true)]
async fn counters_of_earlier_generation_allow_no_restart() {
    let mut world = rolling(&["a", "b"], &json!({}));
    deploy(&world, "ReplicaSet", "web", &["a", "b"], &empty_dir());
    set_pdb(&world, "web", Pdb::with_pods(2).requiring(1));
    let mut edited = world.get(&pdb_path("web"));
    edited["metadata"]["generation"] = json!(2);
    world.put(&pdb_path("web"), edited);
    assert_drain_waits(&mut world).await;
}
