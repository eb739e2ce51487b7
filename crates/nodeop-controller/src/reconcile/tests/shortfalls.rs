//! G9: an operation stops at the first replica that Kubernetes does not replace.

use api_types::agent::Step;
use api_types::nodeop::NodeState;
use api_types::rollback::RollbackScope;

use super::*;

const REFUSAL: &str = "pods \"web-7d9f\" is forbidden: error looking up service account shop/web: \
                       serviceaccount \"web\" not found";
const SPREAD: &[&str] = &["a", "b", "c"];

fn assert_held_back(world: &World, node: &str) {
    assert_eq!(reason(world, node), "ReplicasMissing");
    assert_eq!(world.claim_and_cordon(node), (false, false));
}

/// Returns the field `short` in the record of a node.
fn short(world: &World, node: &str) -> Value {
    let record = mark(world, node, RECORD);
    let record = record.as_str().map(|json| json.parse::<Value>().unwrap());
    record.unwrap_or_default()["short"].take()
}

mod next_node {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn waits_uncordoned_and_fails_unchanged() {
        let mut world = lost_replica(SPREAD, REFUSAL).await;
        assert!(
            warning(&world, "a", "WorkloadsNotReady")
                .unwrap()
                .contains(REFUSAL)
        );
        assert_held_back(&world, "b");
        assert_eq!(event_type(&world, "ReplicasMissing").unwrap(), "Warning");
        world.reconcile_after(3500).await;
        assert_held_back(&world, "b");
        world.reconcile_after(100).await;
        assert_failed(&world, "b", NodeReason::ReplicasMissing, REFUSAL);
        assert_eq!(world.entry("b").state, Some(NodeState::Unchanged));
        assert!(exists(&world, "web-1") && exists(&world, "web-2"));
    }

    #[tokio::test(start_paused = true)]
    async fn starts_when_nothing_is_missing_or_user_accepts() {
        let endings: [fn(&mut World); 8] = [
            |world| add_unready_pod(world, "Deployment", "web-3", "c"),
            |world| {
                let stuck = json!({
                    "metadata": {"deletionTimestamp": world.now(), "finalizers": ["x"]},
                    "status": {"phase": "Failed"}});
                add_pod(world, "Deployment", "web-3", "c", &stuck);
            },
            |world| {
                world.patch(
                    &owner_path("Deployment", "web"),
                    json!({"spec": {"replicas": 2}}),
                );
            },
            |world| world.remove(&owner_path("Deployment", "web")),
            |world| {
                let deleted = json!({"deletionTimestamp": world.now(), "finalizers": ["x"]});
                world.patch(
                    &owner_path("Deployment", "web"),
                    json!({"metadata": deleted}),
                );
            },
            |world| world.patch(NODE_OP, json!({"spec": {"workloadTimeoutSeconds": 0}})),
            |world| world.ignore_workloads_in("shop"),
            |world| annotate(world, "a", &json!({RECORD: null})),
        ];
        for (index, end) in endings.into_iter().enumerate() {
            let mut world = lost_replica(SPREAD, REFUSAL).await;
            end(&mut world);
            run_for(&mut world, 10).await;
            assert_eq!(world.claim_and_cordon("b"), (true, true), "{index}");
        }
    }

    /// The way out in docs/configuration.md, for a change with which the servers refuse Pods.
    #[tokio::test(start_paused = true)]
    async fn revert_of_configuration_starts_without_workload_timeout() {
        for (timeout, starts) in [(600, false), (0, true)] {
            let mut world = lost_replica(SPREAD, REFUSAL).await;
            let revert = json!({"metadata": {"labels": null, "ownerReferences": null},
                "spec": {"fallbackAfterSeconds": 600, "workloadTimeoutSeconds": timeout,
                    "excludeNodes": ["a"]}});
            next_attempt(&world, &revert);
            run_for(&mut world, 30).await;
            assert_eq!(world.claim_and_cordon("b").0, starts);
            assert_eq!(reason(&world, "b") == "ReplicasMissing", !starts);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn failed_pod_replaces_nothing() {
        let mut world = lost_replica(SPREAD, REFUSAL).await;
        let evicted = json!({"status": {"phase": "Failed"}});
        add_pod(&world, "Deployment", "web-3", "c", &evicted);
        run_for(&mut world, 20).await;
        assert_held_back(&world, "b");
    }

    #[tokio::test(start_paused = true)]
    async fn pod_that_was_broken_before_hides_no_loss() {
        let mut world = draining_upgrade(SPREAD, &json!({}));
        deploy(&world, "Deployment", "web", SPREAD, &json!({}));
        set_pod_ready(&world, "web-2", false);
        world.reach("a", NodeStep::Verifying).await;
        wait_out_workload_timeout(&mut world).await;
        assert_held_back(&world, "b");
    }

    #[tokio::test(start_paused = true)]
    async fn surge_pod_of_stuck_rollout_hides_no_loss_and_fails_no_node() {
        for has_node in [true, false] {
            let mut world = draining_upgrade(SPREAD, &json!({}));
            deploy(&world, "Deployment", "web", &["a", "b"], &json!({}));
            add_unready_pod(&world, "Deployment", "web-2", "c");
            if !has_node {
                world.patch(&pod_path("web-2"), json!({"spec": {"nodeName": null}}));
            }
            refuse_pods(&world, REFUSAL);
            world.reach("a", NodeStep::Verifying).await;
            wait_out_workload_timeout(&mut world).await;
            assert_eq!(world.entry("a").phase, NodePhase::Completed, "{has_node}");
            assert_held_back(&world, "b");
            assert!(message(&world, "b").contains("1 of 2 Pods left since the work on a"));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn late_replacement_tests_image() {
        let mut world = lost_replica(&["a", "c", "c"], REFUSAL).await;
        world.sweep_for(20).await;
        add_unready_pod(&world, "Deployment", "web-3", "a");
        run_for(&mut world, 700).await;
        assert_failed(&world, "a", NodeReason::WorkloadsNotReady, "web-3");
        assert_eq!(count(&world, "/jobs/"), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn late_replacement_is_not_awaited_for_ever() {
        let mut world = lost_replica(&["a", "c", "c"], REFUSAL).await;
        world.sweep_for(20).await;
        add_unready_pod(&world, "Deployment", "web-3", "a");
        // Kubernetes removes the refusal when it has created the Pod.
        world.patch(&owner_path("Deployment", "web"), json!({"status": null}));
        world.sweep_for(700).await;
        world.reach("b", NodeStep::Running).await;
    }

    #[tokio::test(start_paused = true)]
    async fn repair_and_rollback_are_exempt() {
        let mut world = lost_replica(SPREAD, REFUSAL).await;
        annotate(&world, "c", &left_by_failure());
        world.reach("c", NodeStep::Running).await;
        assert_eq!(world.claim_and_cordon("b"), (false, false));

        let mut world = lost_replica(SPREAD, REFUSAL).await;
        let command = json!({"spec": {"command": RollbackScope::AnyImage.command(Step::Apply)}});
        next_attempt(&world, &with(rollback_of(&["b"]), &command));
        world.reach("b", NodeStep::Running).await;
    }

    #[tokio::test(start_paused = true)]
    async fn preview_names_missing_pods() {
        let mut world = lost_replica(SPREAD, REFUSAL).await;
        next_attempt(&world, &json!({"spec": {"paused": true}}));
        world.reconcile().await.unwrap();
        assert_previewed(&world, "blockers", &[("ReplicasMissing", REFUSAL)]);
    }

    /// An ordered StatefulSet creates `db-1` only when `db-0` is Ready.
    #[tokio::test(start_paused = true)]
    async fn slow_stateful_set_does_not_use_up_timeout() {
        let fields = json!({"concurrency": 1, "drainOptions": {"timeoutSeconds": 60}});
        let mut world = World::new(&with(drain(), &fields), &["a", "b"]);
        deploy(&world, "StatefulSet", "db", &["a", "a"], &json!({}));
        set_pdb(&world, "db", Pdb::with_pods(2));
        world.reach("a", NodeStep::Running).await;
        add_unready_pod(&world, "StatefulSet", "db-0", "b");
        world.end_jobs("Complete");
        run_for(&mut world, 300).await;
        assert_eq!(warning(&world, "a", "WorkloadsNotReady"), None);
        assert_eq!(reason(&world, "b"), "AwaitingReplicas");
        run_for(&mut world, 400).await;
        assert_failed(
            &world,
            "b",
            NodeReason::ReplicasMissing,
            "describe statefulset db",
        );
        assert!(message(&world, "b").contains("while db-0 is not Ready"));
    }
}

mod last_pod {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn stays_without_advice_to_give_it_up() {
        for has_pdb in [false, true] {
            let mut world = rolling(&["a", "b"], &json!({}));
            deploy(&world, "Deployment", "web", &["a", "a"], &json!({}));
            refuse_pods(&world, REFUSAL);
            if has_pdb {
                set_pdb(&world, "web", Pdb::with_pods(2).requiring(1));
                world.reject("/web-1/eviction", 500);
                settle(&mut world).await;
                world.put(
                    &pdb_path("web"),
                    Pdb::with_pods(1).requiring(1).for_app("web"),
                );
            }
            run_for(&mut world, 60).await;
            world.reconcile_after(3000).await;
            assert_eq!(reason(&world, "a"), "DrainBlocked");
            world.reconcile_after(600).await;
            assert_failed(&world, "a", NodeReason::DrainTimedOut, REFUSAL);
            assert!(exists(&world, "web-1"));
            for advice in ["PDB", "Unblock", "delete", "workloadTimeoutSeconds"] {
                assert!(!message(&world, "a").contains(advice), "{advice}");
            }
        }
    }

    /// Returns a cluster in which `db-2` is broken, and has this revision like the broken
    /// replacement of the evicted `db-0`. The drain of `a` has waited ten minutes with `db-1`.
    async fn drain_with_broken_pods(hash: &str, prepare: impl FnOnce(&World)) -> World {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy(
            &world,
            "StatefulSet",
            "db",
            &["a", "a", "b"],
            &revision("old"),
        );
        world.patch(&pod_path("db-2"), revision(hash));
        set_pod_ready(&world, "db-2", false);
        prepare(&world);
        settle(&mut world).await;
        add_pod(&world, "StatefulSet", "db-0", "b", &revision(hash));
        set_pod_ready(&world, "db-0", false);
        assert!(exists(&world, "db-1"));
        run_for(&mut world, 700).await;
        world
    }

    /// Only a Pod that cannot restart in place makes the drain wait for its rollout.
    fn without_reboot(world: &World) {
        world.patch(NODE_OP, json!({"spec": {"rebootOnSuccess": false}}));
    }

    fn assert_restarts_in_place(world: &World) {
        assert_eq!(world.entry("a").step, Some(NodeStep::Running));
        assert!(exists(world, "db-1"));
        let kept = warning(world, "a", "PodsKept").unwrap();
        assert!(kept.contains("shop/db-1"), "{kept}");
    }

    #[tokio::test(start_paused = true)]
    async fn restarts_in_place_in_stuck_rollout() {
        assert_restarts_in_place(&drain_with_broken_pods("new", |_| {}).await);
    }

    #[tokio::test(start_paused = true)]
    async fn stays_in_stuck_rollout() {
        let mut world = drain_with_broken_pods("new", without_reboot).await;
        assert_eq!(reason(&world, "a"), "DrainBlocked");
        world.reconcile_after(3000).await;
        assert_failed(&world, "a", NodeReason::DrainTimedOut, "Pod db-0 on b");
        assert!(message(&world, "a").contains("delete only the Pods that are not Ready"));
        assert!(exists(&world, "db-1"));
    }

    #[tokio::test(start_paused = true)]
    async fn stuck_rollout_names_pod_that_was_broken_before_drain() {
        let mut world = rolling(&["a", "b"], &json!({}));
        without_reboot(&world);
        deploy(&world, "StatefulSet", "db", &["b", "a"], &revision("old"));
        world.patch(&pod_path("db-0"), revision("new"));
        set_pod_ready(&world, "db-0", false);
        // An earlier drain has broken `db-0`.
        let record = json!({"short": {"StatefulSet shop/db": 2}});
        annotate(&world, "b", &json!({RECORD: record.to_string()}));
        run_for(&mut world, 700).await;
        let message = message(&world, "a");
        assert!(message.contains("is stuck (Pod db-0 on b"), "{message}");
    }

    /// The user follows the advice: reverts the template, and deletes the broken Pods.
    #[tokio::test(start_paused = true)]
    async fn stays_until_stuck_rollout_has_recovered() {
        let mut world = drain_with_broken_pods("new", without_reboot).await;
        let mut stays_after = async |step: &str, change: &dyn Fn(&World)| {
            change(&world);
            run_for(&mut world, 30).await;
            assert!(exists(&world, "db-1"), "{step}");
        };
        stays_after("the deletion", &|world| {
            let deleted = json!({"metadata": {"deletionTimestamp": world.now(),
                "finalizers": ["terminating"]}});
            world.patch(&pod_path("db-0"), deleted.clone());
            world.patch(&pod_path("db-2"), deleted);
        })
        .await;
        stays_after("the creation", &|world| {
            world.remove(&pod_path("db-2"));
            add_pod(world, "StatefulSet", "db-0", "", &revision("old"));
            let new = json!({"spec": {"nodeName": null}, "status": {"conditions": null}});
            world.patch(&pod_path("db-0"), new);
        })
        .await;
        stays_after("the scheduling", &|world| {
            world.patch(&pod_path("db-0"), json!({"spec": {"nodeName": "b"}}));
        })
        .await;
        assert!(!message(&world, "a").contains("is stuck"));

        set_pod_ready(&world, "db-0", true);
        run_for(&mut world, 30).await;
        assert!(!exists(&world, "db-1"));
    }

    #[tokio::test(start_paused = true)]
    async fn leaves_stuck_rollout_that_is_scaled_down() {
        let mut world = drain_with_broken_pods("new", without_reboot).await;
        let one = json!({"spec": {"replicas": 1}});
        world.patch(&owner_path("StatefulSet", "db"), one);
        run_for(&mut world, 30).await;
        assert!(!exists(&world, "db-1"));
    }

    #[tokio::test(start_paused = true)]
    async fn unready_pod_of_other_workload_makes_no_rollout_stuck() {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy(&world, "StatefulSet", "db", &["a", "a"], &revision("old"));
        world.patch(&pod_path("db-1"), revision("canary"));
        deploy(&world, "Deployment", "web", &["a", "a"], &json!({}));
        set_pod_ready(&world, "web-1", false);
        settle(&mut world).await;
        add_pod(&world, "StatefulSet", "db-0", "b", &revision("old"));
        set_pod_ready(&world, "db-0", false);
        assert!(exists(&world, "db-1"));
        run_for(&mut world, 700).await;
        assert!(!exists(&world, "db-1"));
    }

    #[tokio::test(start_paused = true)]
    async fn leaves_without_rollout() {
        let world = drain_with_broken_pods("old", |_| {}).await;
        assert!(!exists(&world, "db-1"));
    }

    #[tokio::test(start_paused = true)]
    async fn stuck_rollout_holds_up_no_repair_or_rollback() {
        let exemptions: [fn(&World); 2] = [
            |world| annotate(world, "a", &left_by_failure()),
            |world| {
                let spec =
                    json!({"spec": {"command": RollbackScope::AnyImage.command(Step::Apply)}});
                next_attempt(world, &with(rollback_of(&["a"]), &spec));
            },
        ];
        for exempt in exemptions {
            assert_restarts_in_place(&drain_with_broken_pods("new", exempt).await);
        }
        let world = drain_with_broken_pods("new", |world| {
            exemptions[1](world);
            without_reboot(world);
        })
        .await;
        assert!(!exists(&world, "db-1"));
    }

    #[tokio::test(start_paused = true)]
    async fn pdb_is_not_called_unsatisfiable() {
        let mut world = lost_replica(&["a", "b"], REFUSAL).await;
        set_pdb(&world, "web", Pdb::with_pods(1).requiring(1));
        run_for(&mut world, 20).await;
        assert_held_back(&world, "b");
    }

    #[tokio::test(start_paused = true)]
    async fn waits_for_replacement_after_drain_without_reboot() {
        let mut world = World::new(&with(drain(), &json!({"concurrency": 1})), SPREAD);
        deploy(&world, "Deployment", "web", &["a", "b"], &json!({}));
        world.reach("a", NodeStep::Running).await;
        add_unready_pod(&world, "Deployment", "web-2", "c");
        world.end_jobs("Complete");
        run_for(&mut world, 100).await;
        assert!(exists(&world, "web-1"));
        set_pod_ready(&world, "web-2", true);
        world.reach("b", NodeStep::Running).await;
    }
}

mod counts {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn stay_until_workload_is_whole() {
        let mut world = lost_replica(SPREAD, REFUSAL).await;
        add_unready_pod(&world, "Deployment", "web-3", "c");
        world.sweep_for(20).await;
        assert_eq!(short(&world, "a"), json!({"Deployment shop/web": 3}));
        set_pod_ready(&world, "web-3", true);
        world.sweep_for(20).await;
        assert_eq!(mark(&world, "a", RECORD), Value::Null);

        // A quota is lowered later.
        world.remove(&pod_path("web-3"));
        run_for(&mut world, 10).await;
        assert_eq!(world.claim_and_cordon("b"), (true, true));
    }

    #[tokio::test(start_paused = true)]
    async fn outlive_operation_without_reboot() {
        let mut world = World::new(&with(drain(), &json!({"excludeNodes": ["b"]})), &["a", "b"]);
        deploy(&world, "Deployment", "web", &["a", "b"], &json!({}));
        refuse_pods(&world, REFUSAL);
        world.reach("a", NodeStep::Running).await;
        world.end_jobs("Complete");
        settle(&mut world).await;
        assert!(world.status().message.unwrap().contains(REFUSAL));
        assert_eq!(short(&world, "a"), json!({"Deployment shop/web": 2}));
    }

    #[tokio::test(start_paused = true)]
    async fn pod_that_awaits_uncordon_is_no_reason_to_warn() {
        let mut world = World::new(&with(drain(), &json!({"excludeNodes": ["b"]})), &["a", "b"]);
        deploy(&world, "StatefulSet", "db", &["a", "a"], &json!({}));
        set_pdb(&world, "db", Pdb::with_pods(2));
        world.reach("a", NodeStep::Running).await;
        add_unready_pod(&world, "StatefulSet", "db-0", "a");
        world.patch(&pod_path("db-0"), json!({"spec": {"nodeName": null}}));
        world.end_jobs("Complete");
        settle(&mut world).await;
        assert_eq!(world.entry("a").phase, NodePhase::Completed);
        assert_eq!(warning(&world, "a", "WorkloadsNotReady"), None);
    }

    #[tokio::test(start_paused = true)]
    async fn outlive_deleted_drain() {
        let mut world = rolling(SPREAD, &json!({}));
        deploy(&world, "Deployment", "web", &["a", "a"], &json!({}));
        run_for(&mut world, 30).await;
        delete_operation(&world);
        world.reconcile().await.unwrap();
        assert_eq!(short(&world, "a"), json!({"Deployment shop/web": 2}));
    }
}
