//! G2 and G9: what a drain does with Pods and their PodDisruptionBudgets.

use super::*;

/// Returns a cluster in which the second of two replicas waits for the replacement of the first.
async fn second_replica_waits() -> World {
    let mut world = rolling(&["a", "b"], &json!({}));
    deploy(&world, "ReplicaSet", "web", &["a", "a"], &json!({}));
    set_pdb(&world, "web", Pdb::with_pods(2).requiring(1));
    world.reject("/web-1/eviction", 500);
    settle(&mut world).await;
    add_unready_pod(&world, "ReplicaSet", "web-2", "b");
    world
}

mod last_ready_pod {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn replica_on_disrupted_node_does_not_count() {
        let claim = json!({"metadata": {"annotations": {ANNOTATION_CLAIMED_BY: "shop/other@9"}}});
        let cordon = json!({"spec": {"unschedulable": true}});
        for (changes, expected) in [
            (json!({}), false),
            (cordon.clone(), false),
            (claim.clone(), false),
            (with(claim, &cordon), true),
        ] {
            let mut world = rolling(&["a", "b", "c"], &json!({"excludeNodes": ["b", "c"]}));
            world.patch(&node_path("b"), changes.clone());
            deploy(&world, "ReplicaSet", "web", &["b", "a"], &json!({}));
            settle(&mut world).await;
            assert_eq!(exists(&world, "web-1"), expected, "{changes}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn evicted_if_no_replacement_will_come() {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy(&world, "ReplicaSet", "web", &["a", "a"], &json!({}));
        let scaled = json!({"spec": {"replicas": 1}});
        world.patch(&owner_path("ReplicaSet", "web"), scaled);
        settle(&mut world).await;
        assert_eq!(count(&world, "/pods/web-"), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn record_of_completed_node_expects_no_replacement() {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy(&world, "KafkaConnect", "connect", &["b"], &json!({}));
        world.reach("a", NodeStep::Verifying).await;
        world.put(&node_path("c"), json!(*node("c", &json!({}))));
        set_entry(&world, NODE_OP, "c", &json!({"phase": "Completed"}));
        let stale = json!({ANNOTATION_CLAIMED_BY: OWN,
            RECORD: r#"{"ready":{"KafkaConnect shop/connect":2}}"#});
        annotate(&world, "c", &stale);
        pass_verification(&mut world).await;
        settle(&mut world).await;
        assert!(!exists(&world, "connect-0"));
    }

    /// The node `c` was drained and has failed, and the replacement of its Pod is still starting.
    #[tokio::test(start_paused = true)]
    async fn stays_while_replacement_from_failed_node_starts() {
        let record = r#"{"ready":{"ReplicaSet shop/web":2}}"#;
        let released = r#"{"ready":{"ReplicaSet shop/web":2},"short":{"ReplicaSet shop/web":2}}"#;
        for (annotations, stays) in [
            (json!({RECORD: released}), true),
            // The cache has not seen the release yet.
            (json!({RECORD: record, ANNOTATION_CLAIMED_BY: OWN}), true),
            (
                json!({RECORD: record, ANNOTATION_CLAIMED_BY: "shop/other@9"}),
                true,
            ),
            (json!({}), false),
        ] {
            let mut world = rolling(&["a", "b"], &json!({"stopOnFailure": false}));
            deploy(&world, "ReplicaSet", "web", &["b", "b"], &json!({}));
            set_pod_ready(&world, "web-1", false);
            world.reach("a", NodeStep::Verifying).await;
            world.put(&node_path("c"), json!(*node("c", &json!({}))));
            set_entry(&world, NODE_OP, "c", &json!({"phase": "Failed"}));
            annotate(&world, "c", &annotations);
            pass_verification(&mut world).await;
            settle(&mut world).await;
            assert_eq!(exists(&world, "web-0"), stays, "{annotations}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn stays_after_drained_node_fails_before_command() {
        let fields = json!({"stopOnFailure": false, "excludeNodes": ["c"],
            "drainOptions": {"enabled": true, "timeoutSeconds": 100}});
        let mut world = rolling(&["a", "b", "c"], &fields);
        deploy(&world, "ReplicaSet", "web", &["a", "b"], &json!({}));
        deploy(&world, "ReplicaSet", "stuck", &["a"], &json!({}));
        world.reject("/stuck-0/eviction", 500);
        settle(&mut world).await;
        assert!(!exists(&world, "web-0"));
        add_unready_pod(&world, "ReplicaSet", "web-2", "c");

        run_for(&mut world, 130).await;
        assert_eq!(world.entry("a").phase, NodePhase::Failed);
        assert!(exists(&world, "web-1"));
        assert!(message(&world, "b").contains("last Ready Pod of ReplicaSet shop/web"));
    }

    #[tokio::test(start_paused = true)]
    async fn spared_by_drain_without_reboot() {
        let fields = json!({"excludeNodes": ["b"], "verify": {"command": ["true"]}});
        let mut world = World::new(&with(drain(), &fields), &["a", "b"]);
        deploy(&world, "ReplicaSet", "web", &["a", "a"], &json!({}));
        settle(&mut world).await;
        assert_eq!(count(&world, "/pods/web-"), 1);
        add_pod(&world, "ReplicaSet", "web-2", "b", &json!({}));
        world.reach("a", NodeStep::Verifying).await;
        pass_verification(&mut world).await;
        assert_eq!(world.entry("a").phase, NodePhase::Completed);
    }

    #[tokio::test(start_paused = true)]
    async fn evicted_after_replacement_or_timeout() {
        for is_replaced in [true, false] {
            let mut world = rolling(&["a", "b"], &json!({}));
            deploy(&world, "ReplicaSet", "web", &["a", "a"], &json!({}));
            settle(&mut world).await;
            add_pod(&world, "ReplicaSet", "web-2", "b", &json!({}));
            set_pod_ready(&world, "web-2", false);
            world.reconcile_after(500).await;
            assert_eq!(count(&world, "/pods/web-"), 2);
            assert!(message(&world, "a").contains("last Ready Pod of ReplicaSet shop/web"));

            set_pod_ready(&world, "web-2", is_replaced);
            let seconds = if is_replaced { 0 } else { 100 };
            world.reconcile_after(seconds).await;
            assert_eq!(count(&world, "/pods/web-"), 1, "{is_replaced}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn still_waits_after_interrupted_drain() {
        let mut world = rolling(&["a", "b"], &json!({"excludeNodes": ["b"]}));
        deploy(&world, "ReplicaSet", "web", &["a", "a"], &json!({}));
        settle(&mut world).await;
        assert_eq!(count(&world, "/pods/web-"), 1);
        protect(&world, "a", Some("true"));
        settle(&mut world).await;
        assert_eq!(world.claim_and_cordon("a"), (false, false));
        protect(&world, "a", None);
        world.reach("a", NodeStep::Draining).await;
        settle(&mut world).await;
        assert_eq!(count(&world, "/pods/web-"), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_drains_leave_one_replica() {
        let fields = json!({"concurrency": 2, "excludeNodes": ["c"]});
        let mut world = rolling(&["a", "b", "c"], &fields);
        deploy(&world, "ReplicaSet", "web", &["a", "b"], &json!({}));
        settle(&mut world).await;
        assert_eq!(count(&world, "/pods/web-"), 1);
    }

    /// Only the leader of Flux's source-controller is Ready (fluxcd/source-controller#272).
    #[tokio::test(start_paused = true)]
    async fn leader_with_unready_standby_is_evicted() {
        let mut world = second_node_is_next();
        let manager = container("manager", &json!({"running": {}}));
        let first_run = json!({"status": {"containerStatuses": [manager]}});
        deploy(&world, "ReplicaSet", "web", &["a", "b"], &first_run);
        set_pod_ready(&world, "web-0", false);
        settle(&mut world).await;
        assert!(!exists(&world, "web-1"));
    }

    #[tokio::test(start_paused = true)]
    async fn stays_if_status_missed_claim() {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy(&world, "ReplicaSet", "web", &["a", "a"], &json!({}));
        settle(&mut world).await;
        world.patch(
            NODE_OP,
            json!({"status": {"nodeStatuses": {"a": {"internal": {"claimTime": null}}}}}),
        );
        run_for(&mut world, 20).await;
        assert!(exists(&world, "web-1"));
    }

    #[tokio::test(start_paused = true)]
    async fn replicas_sharing_rwo_volume_leave_together() {
        for (kind, mode, attached, stays) in [
            ("ReplicaSet", "ReadWriteOnce", "data", false),
            ("ReplicaSet", "ReadWriteOnce", "other", true),
            ("ReplicaSet", "ReadWriteMany", "data", true),
            ("StatefulSet", "ReadWriteOnce", "data", true),
        ] {
            let mut world = rolling(&["a", "b"], &json!({}));
            attach(&world, attached);
            let pvc = json!({"name": "data", "persistentVolumeClaim": {"claimName": "data"}});
            deploy(
                &world,
                kind,
                "web",
                &["a", "a"],
                &json!({"spec": {"volumes": [pvc]}}),
            );
            bind_volume(&world, "data", &json!({"accessModes": [mode]}));
            settle(&mut world).await;
            assert_eq!(exists(&world, "web-1"), stays, "{kind}, {mode}, {attached}");
        }
    }
}

mod operators {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn operator_pdb_may_open_after_cordon() {
        let mut world = World::new(&drain(), &["a", "b"]);
        let owner = json!([{"apiVersion": "longhorn.io/v1beta2", "kind": "InstanceManager",
            "name": "i", "uid": "i"}]);
        add_workload(&world, "a", &owner);
        world.reject("/eviction", 429);
        world.reach("a", NodeStep::Draining).await;
        world.reconcile_after(3000).await;
        assert_eq!(world.entry("a").step, Some(NodeStep::Draining));
        assert_eq!(world.claim_and_cordon("a"), (true, true));
        world.allow_all();
        world.reconcile().await.unwrap();
        world.reconcile().await.unwrap();
        assert_eq!(world.entry("a").step, Some(NodeStep::Running));
    }

    #[tokio::test(start_paused = true)]
    async fn pdb_of_primary_may_open_after_cordon() {
        let mut world = World::new(&drain(), &["a", "b"]);
        add_workload(&world, "a", &json!([]));
        let replica = json!({"metadata": {"name": "replica", "labels": {"app": "replica"}},
            "spec": {"nodeName": "b"}});
        world.put(
            "/api/v1/namespaces/shop/pods/replica",
            with(world.get(WEB_POD), &replica),
        );
        world.reject("/eviction", 429);
        settle(&mut world).await;
        assert_eq!(world.entry("a").step, Some(NodeStep::Draining));
        assert_eq!(world.claim_and_cordon("a"), (true, true));
    }

    // The Pod does not wait if the cluster has no other node.
    #[tokio::test(start_paused = true)]
    async fn operator_pdb_holds_empty_dir_pod() {
        for (nodes, waits) in [(&["a", "b"][..], true), (&["a"], false)] {
            let mut world = rolling(nodes, &json!({}));
            deploy(&world, "ReplicaSet", "engine", &["a"], &empty_dir());
            set_pdb(&world, "engine", Pdb::with_pods(1).requiring(1).healthy(1));
            world.patch(&pdb_path("engine"), owned_by_custom_resource());
            world.allow_all();
            settle(&mut world).await;
            assert_eq!(reason(&world, "a") == "DrainBlocked", waits, "{nodes:?}");
            assert_eq!(count(&world, "/jobs/"), usize::from(!waits), "{nodes:?}");
            assert!(exists(&world, "engine-0"));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn blocked_storage_pod_names_kept_volume_users() {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy_managed(&world, "engine", "a");
        let volumes = json!({"spec": {"volumes": [{"name": "cache", "emptyDir": {}},
            {"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}});
        deploy(&world, "StatefulSet", "db", &["a"], &volumes);
        settle(&mut world).await;
        let message = message(&world, "a");
        for part in ["shop/engine-0", "shop/db-0", "deleteEmptyDirData"] {
            assert!(message.contains(part), "{message}");
        }
    }

    // A storage operator may keep its PDB closed until the volume is detached.
    #[tokio::test(start_paused = true)]
    async fn pinned_pod_is_evicted_to_detach_volume() {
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
    async fn pinned_pod_stays_if_eviction_frees_nothing() {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy_managed(&world, "engine", "a");
        deploy(&world, "ReplicaSet", "plugin", &["a"], &pinned());
        deploy_with_volume(&world, "local");
        settle(&mut world).await;
        world.reconcile_after(90).await;
        assert_eq!(reason(&world, "a"), "DrainBlocked");
        assert!(exists(&world, "plugin-0") && exists(&world, "local-0"));

        let mut world = rolling(&["a", "b"], &json!({}));
        deploy_with_volume(&world, "zigbee");
        attach(&world, "zigbee");
        world.reach("a", NodeStep::Rebooting).await;
        assert!(exists(&world, "zigbee-0"));
    }

    #[tokio::test(start_paused = true)]
    async fn pinned_pod_with_strict_pdb_stays_beside_primary() {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy_managed(&world, "primary", "a");
        for app in ["nfs", "block"] {
            deploy_with_volume(&world, app);
            set_pdb(&world, app, Pdb::with_pods(1).requiring(1).healthy(1));
        }
        attach(&world, "block");
        world.reach("a", NodeStep::Rebooting).await;
        assert!(exists(&world, "nfs-0") && exists(&world, "block-0"));
    }

    #[tokio::test(start_paused = true)]
    async fn operator_gets_90_seconds_to_open_pdb() {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy_managed(&world, "engine", "a");
        run_for(&mut world, 90).await;
        assert_eq!(event_type(&world, "DrainBlocked"), None);
        run_for(&mut world, 30).await;
        assert_eq!(reason(&world, "a"), "DrainBlocked");
    }

    // The primary of two instances and Longhorn's Pod have the same PDB, but get no such advice.
    #[tokio::test(start_paused = true)]
    async fn blocked_drain_suggests_second_instance() {
        let pvc = json!({"name": "data", "persistentVolumeClaim": {"claimName": "data"}});
        for (volumes, has_standby, expected) in [
            (json!([pvc]), false, true),
            (json!([pvc]), true, false),
            (json!([]), false, false),
        ] {
            let mut world = rolling(&["a", "b"], &json!({}));
            deploy_managed(&world, "db", "a");
            world.patch(&pod_path("db-0"), json!({"spec": {"volumes": volumes}}));
            if has_standby {
                let standby = json!({"metadata": {"name": "db-1", "labels": {"app": "standby"}},
                    "spec": {"nodeName": "b"}});
                world.put(
                    &pod_path("db-1"),
                    with(world.get(&pod_path("db-0")), &standby),
                );
            }
            run_for(&mut world, 150).await;
            for (seconds, wait) in [(0, "DrainBlocked"), (3600, "DrainTimedOut")] {
                world.reconcile_after(seconds).await;
                assert_eq!(reason(&world, "a"), wait);
                let message = message(&world, "a");
                let advice =
                    ". Give InstanceManager shop/db a second Ready Pod, or turn off its PDB.";
                assert_eq!(message.ends_with(advice), expected, "{message}");
            }
        }
    }

    // These operators do not wait for the Pod's volume, so the message does not name the Pod.
    #[tokio::test(start_paused = true)]
    async fn pinned_pod_keeps_volume_beside_kafka_or_ceph() {
        let pvc = json!({"name": "data", "persistentVolumeClaim": {"claimName": "data-0"}});
        let broker = json!({"spec": {"volumes": [pvc]}});
        let osd = json!({"metadata": {"ownerReferences": [{"apiVersion": "apps/v1",
            "kind": "ReplicaSet", "name": "osd", "uid": "osd", "controller": true}]}});
        for changes in [broker, osd] {
            let mut world = rolling(&["a", "b"], &json!({}));
            deploy_managed(&world, "managed", "a");
            world.patch(&pod_path("managed-0"), changes);
            deploy_with_volume(&world, "zigbee");
            attach(&world, "zigbee");
            settle(&mut world).await;
            let message = message(&world, "a");
            assert!(
                message.contains("managed-0") && !message.contains("zigbee"),
                "{message}"
            );
            world.allow_all();
            world.reach("a", NodeStep::Rebooting).await;
            assert!(exists(&world, "zigbee-0"));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn pinned_database_leaves_after_client_has_moved() {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy_managed(&world, "engine", "a");
        deploy_with_volume(&world, "db");
        attach(&world, "db");
        deploy(&world, "ReplicaSet", "web", &["a", "a"], &json!({}));
        run_for(&mut world, 150).await;
        assert_eq!(reason(&world, "a"), "Draining");
        assert!(exists(&world, "db-0") && !exists(&world, "web-0"));
        add_pod(&world, "ReplicaSet", "web-2", "b", &json!({}));
        settle(&mut world).await;
        assert!(!exists(&world, "db-0"));
    }

    #[tokio::test(start_paused = true)]
    async fn operator_blocks_drain_despite_pending_replacement() {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy_managed(&world, "engine", "a");
        // Longhorn's instance manager looks movable, so it is part of the first wave.
        let movable = json!({"spec": {"nodeSelector": null}});
        world.patch(&pod_path("engine-0"), movable);
        deploy(&world, "ReplicaSet", "web", &["a", "a"], &json!({}));
        run_for(&mut world, 150).await;
        assert!(exists(&world, "web-1"));
        assert_eq!(reason(&world, "a"), "DrainBlocked");
    }
}

mod pdbs {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn permanent_pdb_fails_node_before_cordon() {
        let mut world = World::new(&continuing(drain()), &["a", "b"]);
        add_workload(&world, "a", &json!([]));
        // An operation that failed has left this cordon.
        world.patch(&node_path("a"), cordoned_by("shop/other@uid-9"));
        world.reach("b", NodeStep::Running).await;
        assert_failed(
            &world,
            "a",
            NodeReason::DrainForbidden,
            "PodDisruptionBudget shop/web can never",
        );
        let requests = world.server.requests();
        assert_eq!(
            requests
                .iter()
                .filter(|call| call.method == "PATCH")
                .filter(|call| call.path == node_path("a"))
                .count(),
            0
        );
        assert!(!world.entry("a").message.unwrap().contains("schedulable"));
    }

    #[tokio::test(start_paused = true)]
    async fn local_pod_is_evicted_when_pdb_allows() {
        let mut world = rolling(&["a", "b", "c"], &json!({}));
        deploy(&world, "StatefulSet", "db", &["a", "b", "c"], &pinned());
        set_pdb(&world, "db", Pdb::with_pods(3).requiring(2).healthy(2));
        settle(&mut world).await;
        assert_eq!(reason(&world, "a"), "DrainBlocked");
        assert_eq!(count(&world, "/jobs/"), 0);

        set_pdb(&world, "db", Pdb::with_pods(3).requiring(2).healthy(3));
        world.reach("a", NodeStep::Running).await;
        assert!(!exists(&world, "db-0"));
    }

    #[tokio::test(start_paused = true)]
    async fn empty_dir_pod_restarts_only_when_pdb_allows() {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy(&world, "ReplicaSet", "web", &["a", "b"], &empty_dir());
        set_pdb(&world, "web", Pdb::with_pods(2).requiring(1).healthy(2));
        world.reach("a", NodeStep::Running).await;
        set_pdb(&world, "web", Pdb::with_pods(2).requiring(1).healthy(1));
        world.end_jobs("Complete");
        settle(&mut world).await;
        assert_eq!(reason(&world, "a"), "DrainBlocked");
        assert!(message(&world, "a").contains("PodDisruptionBudget shop/web"));
        assert_eq!(count(&world, "-reboot"), 0);

        set_pdb(&world, "web", Pdb::with_pods(2).requiring(1).healthy(2));
        world.reach("a", NodeStep::Rebooting).await;
        assert!(exists(&world, "web-0"));
    }

    #[tokio::test(start_paused = true)]
    async fn pdb_keeps_immovable_job_until_it_ends() {
        for (nodes, changes) in [
            (&["a", "b"][..], pinned()),
            (&["a", "b"], empty_dir()),
            (&["a"], json!({})),
        ] {
            let mut world = rolling(nodes, &json!({}));
            let job = with(changes, &json!({"spec": {"restartPolicy": "Never"}}));
            add_pod(&world, "Job", "backup-0", "a", &job);
            set_pdb(&world, "backup", Pdb::with_pods(1).requiring(1));
            run_for(&mut world, 100).await;
            assert!(
                message(&world, "a").contains("until it has finished"),
                "{job}"
            );
            assert_eq!(count(&world, "/jobs/"), 0);
            world.patch(
                &pod_path("backup-0"),
                json!({"status": {"phase": "Succeeded"}}),
            );
            world.reach("a", NodeStep::Rebooting).await;
        }
    }

    // An option keeps more Pods on the node than their PDB can spare.
    #[tokio::test(start_paused = true)]
    async fn keeping_too_many_pods_fails_before_cordon() {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy(&world, "ReplicaSet", "web", &["a", "a"], &empty_dir());
        set_pdb(&world, "web", Pdb::with_pods(2).requiring(1).healthy(2));
        settle(&mut world).await;
        let option = "deleteEmptyDirData";
        assert_failed(&world, "a", NodeReason::DrainForbidden, option);
        assert_eq!(world.claim_and_cordon("a"), (false, false));
    }

    #[tokio::test(start_paused = true)]
    async fn small_clusters_and_broken_workloads_do_not_wait() {
        let taint = json!({"spec": {"taints": [{"key": "control-plane", "effect": "NoSchedule"}]}});
        for (nodes, is_tainted, pdb) in [
            // A single replica with a strict PDB, and one with a PDB that requires nothing.
            (
                &["a", "b"][..],
                false,
                Pdb::with_pods(1).requiring(1).healthy(1),
            ),
            (
                &["a", "b"],
                false,
                Pdb::with_pods(1).requiring(0).healthy(1),
            ),
            // The second replica has no node to run on.
            (&["a"], false, Pdb::with_pods(2).requiring(1).healthy(1)),
            (&["a", "b"], true, Pdb::with_pods(2).requiring(1).healthy(1)),
        ] {
            let mut world = rolling(nodes, &json!({}));
            if is_tainted {
                world.patch(&node_path("b"), taint.clone());
            }
            deploy(&world, "StatefulSet", "db", &["a"], &pinned());
            set_pdb(&world, "db", pdb);
            deploy(&world, "DaemonSet", "agent", &["a"], &json!({}));
            set_pod_ready(&world, "agent-0", false);
            deploy(&world, "ReplicaSet", "web", &["a", "a"], &json!({}));
            set_pod_ready(&world, "web-1", false);
            world.reach("a", NodeStep::Verifying).await;
            assert!(exists(&world, "db-0"), "{nodes:?} {pdb:?}");
            if !exists(&world, "web-0") {
                add_pod(&world, "ReplicaSet", "web-2", "b", &json!({}));
            }
            pass_verification(&mut world).await;
            assert_completes_soon(&mut world).await;
        }
    }

    /// Kubernetes denies the eviction of a Pod that is not Ready, unless its PDB requires some Pods
    /// and has enough of them.
    #[tokio::test(start_paused = true)]
    async fn broken_pod_denied_eviction_restarts_in_place() {
        for (pdb, stays) in [
            (Pdb::with_pods(1).requiring(0).healthy(0), true),
            (Pdb::with_pods(3).requiring(2).healthy(0), true),
            (Pdb::with_pods(2).requiring(1).healthy(1), false),
        ] {
            let mut world = rolling(&["a", "b"], &json!({}));
            deploy(&world, "ReplicaSet", "web", &["a"], &json!({}));
            set_pod_ready(&world, "web-0", false);
            set_pdb(&world, "web", pdb);
            if !stays {
                world.allow_all();
            }
            world.reach("a", NodeStep::Rebooting).await;
            assert_eq!(exists(&world, "web-0"), stays, "{pdb:?}");
            assert_eq!(warning(&world, "a", "PodsKept").is_some(), stays);
        }
    }

    /// Kubernetes counts finished Pods as expected if `minAvailable` is a number.
    #[tokio::test(start_paused = true)]
    async fn strict_pdb_does_not_await_finished_pod() {
        for (phase, waits) in [("Succeeded", false), ("Pending", true)] {
            let mut world = rolling(&["a", "b"], &json!({}));
            deploy(&world, "ReplicaSet", "db", &["a", "b"], &pinned());
            world.patch(&pod_path("db-1"), json!({"status": {"phase": phase}}));
            set_pdb(&world, "db", Pdb::with_pods(2).requiring(1).healthy(1));
            world.patch(&pdb_path("db"), json!({"spec": {"minAvailable": 1}}));
            settle(&mut world).await;
            world.reconcile_after(600).await;
            assert_eq!(reason(&world, "a") == "DrainBlocked", waits, "{phase}");
            assert_eq!(count(&world, "/jobs/"), usize::from(!waits), "{phase}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn pdb_counts_only_its_own_running_pods() {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy(&world, "ReplicaSet", "web", &["a", "b"], &empty_dir());
        deploy(&world, "ReplicaSet", "other", &["a"], &empty_dir());
        set_pdb(&world, "web", Pdb::with_pods(2).requiring(1).healthy(2));
        world.reach("a", NodeStep::Rebooting).await;
    }

    #[tokio::test(start_paused = true)]
    async fn unsparable_pods_restart_once_peers_are_ready() {
        for (nodes, desired, expected) in [
            // Rook sets `maxUnavailable: 0` while a monitor is out of quorum.
            (&["b", "a", "c"][..], 3, 3),
            (&["b", "a", "a"], 2, 3),
            (&["b", "a"], 2, 2),
        ] {
            let mut world = rolling(&["a", "b", "c"], &json!({}));
            deploy(&world, "StatefulSet", "mon", nodes, &pinned());
            set_pod_ready(&world, "mon-0", false);
            set_pdb(
                &world,
                "mon",
                Pdb::with_pods(expected)
                    .requiring(desired)
                    .healthy(expected - 1),
            );
            settle(&mut world).await;
            world.reconcile_after(600).await;
            assert_eq!(reason(&world, "a"), "DrainBlocked", "{nodes:?}");

            set_pod_ready(&world, "mon-0", true);
            set_pdb(
                &world,
                "mon",
                Pdb::with_pods(expected)
                    .requiring(desired)
                    .healthy(expected),
            );
            world.reach("a", NodeStep::Rebooting).await;
            assert_eq!(count(&world, "/pods/mon-"), nodes.len());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn strict_pdb_ignores_broken_pod_on_same_node() {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy(&world, "StatefulSet", "db", &["a", "a", "b"], &pinned());
        set_pod_ready(&world, "db-0", false);
        set_pdb(&world, "db", Pdb::with_pods(3).requiring(3).healthy(2));
        world.reach("a", NodeStep::Rebooting).await;
    }

    #[tokio::test(start_paused = true)]
    async fn starting_replacement_does_not_block_drain() {
        let mut world = second_replica_waits().await;
        run_for(&mut world, 300).await;
        set_pod_ready(&world, "web-2", true);
        world.reconcile().await.unwrap();
        assert_eq!(reason(&world, "a"), "Draining");
        world.allow_all();
        world.reach("a", NodeStep::Running).await;
        for event in world.paths("/events/").iter().map(|path| world.get(path)) {
            assert_eq!(event["type"], "Normal", "{event}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn crashing_or_slow_replacement_blocks_drain() {
        for (cause, seconds) in [("CrashLoopBackOff", 20), ("ContainerCreating", 610)] {
            let mut world = second_replica_waits().await;
            set_state(
                &world,
                "web-2",
                "Pending",
                &json!({"waiting": {"reason": cause}}),
            );
            run_for(&mut world, seconds).await;
            assert_eq!(
                event_type(&world, "DrainBlocked").as_deref(),
                Some("Warning"),
                "{cause}"
            );
        }
    }
}

mod pinned_pods {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn administrator_cordon_keeps_pod() {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy(&world, "StatefulSet", "db", &["a", "b"], &pinned());
        set_pdb(&world, "db", Pdb::with_pods(2).requiring(1).healthy(1));
        cordon_by_hand(&world, "a");
        settle(&mut world).await;
        assert_eq!(reason(&world, "a"), "DrainBlocked");
        set_pdb(&world, "db", Pdb::with_pods(2).requiring(1).healthy(2));
        world.reach("a", NodeStep::Rebooting).await;
        assert!(exists(&world, "db-0"));
    }

    #[tokio::test(start_paused = true)]
    async fn pod_with_node_name_is_evicted_once() {
        for spec in [drain(), drain_and_reboot()] {
            let mut world = World::new(&with(spec, &json!({"concurrency": 1})), &["a", "b"]);
            deploy(&world, "ReplicaSet", "camera", &["a"], &json!({}));
            let bound = json!({"spec": {"template": {"spec": {"nodeName": "a"}}}});
            world.patch(&owner_path("ReplicaSet", "camera"), bound);
            world.reach("a", NodeStep::Draining).await;
            assert!(!exists(&world, "camera-0"));
            tokio::time::sleep(std::time::Duration::from_secs(2)).await;
            add_pod(&world, "ReplicaSet", "camera-1", "a", &json!({}));
            world.reconcile().await.unwrap();
            assert!(exists(&world, "camera-1"));
            assert_eq!(world.entry("a").step, Some(NodeStep::Running));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn bound_single_replica_restarts_despite_strict_pdb() {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy(&world, "ReplicaSet", "camera", &["a"], &json!({}));
        let bound = json!({"spec": {"template": {"spec": {"nodeName": "a"}}}});
        world.patch(&owner_path("ReplicaSet", "camera"), bound);
        set_pdb(&world, "camera", Pdb::with_pods(1).requiring(1).healthy(1));
        world.reach("a", NodeStep::Rebooting).await;
        assert!(warning(&world, "a", "PodsKept").unwrap().contains("camera"));
    }

    // If the node then fails, its message says that the Pod stays Pending.
    #[tokio::test(start_paused = true)]
    async fn local_replica_without_pdb_is_evicted() {
        let mut world = rolling(&["a", "b", "c"], &json!({}));
        deploy(&world, "StatefulSet", "db", &["a", "b", "c"], &pinned());
        world.reach("a", NodeStep::Running).await;
        assert!(!exists(&world, "db-0"));
        world.end_jobs("Failed");
        settle(&mut world).await;
        assert_failed(&world, "a", NodeReason::CommandFailed, "stay Pending");
    }

    #[tokio::test(start_paused = true)]
    async fn local_replica_stays_unless_it_would_return() {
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
    async fn concurrent_drains_keep_one_local_replica() {
        let mut world = rolling(&["a", "b"], &json!({"concurrency": 2}));
        deploy(&world, "StatefulSet", "db", &["a", "b"], &pinned());
        settle(&mut world).await;
        assert_eq!(count(&world, "/jobs/"), 2);
        assert_ne!(count(&world, "/pods/db-"), 0);
    }
}

mod shared_pdbs {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn nodes_sharing_pdb_go_one_at_a_time() {
        let mut world = rolling(&["a", "b", "c"], &json!({"concurrency": 0}));
        deploy(&world, "StatefulSet", "db", &["a", "b", "x"], &pinned());
        set_pdb(&world, "db", Pdb::with_pods(3).requiring(2).healthy(3));
        settle(&mut world).await;
        let mut claimed = ["a", "b"].map(|node| (world.claim_and_cordon(node), node));
        claimed.sort_unstable();
        let [((false, false), later), ((true, true), first)] = claimed else {
            panic!("{claimed:?}");
        };
        assert_eq!(reason(&world, later), "BudgetBusy");
        assert!(message(&world, later).contains(&format!("node {first}")));
        assert_eq!(world.claim_and_cordon("c"), (true, true));
    }

    #[tokio::test(start_paused = true)]
    async fn waits_for_other_operation_sharing_pdb() {
        let mut world = rolling(&["a", "b"], &json!({"excludeNodes": ["b"]}));
        deploy(&world, "ReplicaSet", "web", &["a", "b"], &empty_dir());
        set_pdb(&world, "web", Pdb::with_pods(2).requiring(1).healthy(2));
        world.reach("a", NodeStep::Running).await;
        let other = with(drain_and_reboot(), &json!({"excludeNodes": ["a"]}));
        add_other_operation(&world, &other);
        advance_other_operation(&mut world).await;
        assert_eq!(world.claim_and_cordon("b"), (false, false));
    }

    #[tokio::test(start_paused = true)]
    async fn movable_pod_waits_for_pinned_peer() {
        let mut world = rolling(&["a", "b", "c"], &json!({"excludeNodes": ["b", "c"]}));
        deploy(&world, "ReplicaSet", "web", &["a", "b"], &json!({}));
        set_pdb(&world, "web", Pdb::with_pods(2).requiring(1).healthy(2));
        let annotations = json!({ANNOTATION_CLAIMED_BY: "shop/other@9",
            RECORD: r#"{"budgets":["shop/web"]}"#});
        world.patch(
            &node_path("b"),
            json!({"metadata": {"annotations": annotations}}),
        );
        settle(&mut world).await;
        assert_eq!(reason(&world, "a"), "BudgetBusy");
    }

    #[tokio::test(start_paused = true)]
    async fn own_claim_does_not_make_pdb_busy() {
        let mut world = rolling(&["a", "b"], &json!({}));
        deploy(&world, "StatefulSet", "db", &["a", "b"], &pinned());
        set_pdb(&world, "db", Pdb::with_pods(2).requiring(1).healthy(2));
        let annotations = json!({ANNOTATION_CLAIMED_BY: "shop/rollout@uid-1",
            RECORD: r#"{"budgets":["shop/db"]}"#});
        world.patch(
            &node_path("a"),
            json!({"metadata": {"annotations": annotations}}),
        );
        world.reach("a", NodeStep::Running).await;
    }

    #[tokio::test(start_paused = true)]
    async fn queued_node_does_not_start_after_failure() {
        let mut world = rolling(&["a", "b", "c"], &json!({"concurrency": 2}));
        deploy(&world, "StatefulSet", "db", &["a", "b", "c"], &pinned());
        set_pdb(&world, "db", Pdb::with_pods(3).requiring(2).healthy(3));
        run_for(&mut world, 40).await;
        world.end_jobs("Failed");
        run_for(&mut world, 40).await;
        assert_eq!(count(&world, "/jobs/"), 1);
        assert_eq!(world.status().phase, Some(Phase::Failed));
    }
}

mod steps {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn uncordoned_node_is_drained_again_before_reboot() {
        let mut world = World::new(&drain_and_reboot(), &["a", "b"]);
        world.reach("a", NodeStep::Running).await;
        world.patch(NODE_OP, json!({"spec": {"paused": true}}));
        world.reach("a", NodeStep::AwaitingReboot).await;
        uncordon(&world, "a");
        add_protected_workload(&world, "a");
        world.patch(NODE_OP, json!({"spec": {"paused": false}}));
        settle(&mut world).await;
        assert_eq!(count(&world, "-reboot"), 0);
        assert_eq!(world.claim_and_cordon("a"), (true, true));
        assert!(message(&world, "a").contains("shop/web"));
        world.allow_all();
        world.reach("a", NodeStep::Rebooting).await;
        assert!(world.get(WEB_POD).is_null());
        assert_eq!(count(&world, "/jobs/"), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn cordon_is_restored_during_command() {
        let mut world = World::new(&cordon(), &["a"]);
        world.reach("a", NodeStep::Running).await;
        uncordon(&world, "a");
        world.reconcile().await.unwrap();
        assert_eq!(world.claim_and_cordon("a"), (true, true));
    }

    #[tokio::test(start_paused = true)]
    async fn late_pod_holds_job() {
        let mut world = World::new(&drain(), &["a", "b"]);
        world.reject("POST /apis/batch", 500);
        world.reach("a", NodeStep::Starting).await;
        world.allow_all();
        add_protected_workload(&world, "a");
        world.reconcile().await.unwrap();
        assert_eq!(count(&world, "/jobs/"), 0);
        assert_eq!(world.entry("a").step, Some(NodeStep::Draining));
    }

    #[tokio::test(start_paused = true)]
    async fn transient_state_of_other_node_keeps_drain() {
        let taint = json!({"key": "node.cilium.io/agent-not-ready", "effect": "NoSchedule"});
        for has_taint in [false, true] {
            let mut world = World::new(&drain_and_reboot(), &["a", "b"]);
            add_protected_workload(&world, "a");
            world.reach("a", NodeStep::Draining).await;
            if has_taint {
                world.patch(&node_path("b"), json!({"spec": {"taints": [taint]}}));
            } else {
                world.set_ready("b", false);
            }
            world.reconcile_after(60).await;
            assert_eq!(world.entry("a").step, Some(NodeStep::Draining));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn status_names_pods_that_restart_in_place() {
        let mut world = World::new(&drain_and_reboot(), &["a"]);
        add_protected_workload(&world, "a");
        world.reach("a", NodeStep::Rebooting).await;
        let kept = warning(&world, "a", "PodsKept").unwrap();
        assert!(kept.contains("shop/web"), "{kept}");
    }

    #[tokio::test(start_paused = true)]
    async fn terminated_pod_holds_drain_for_three_minutes() {
        let mut world = World::new(&drain_and_reboot(), &["a", "b"]);
        add_workload(&world, "a", &json!([]));
        let metadata = json!({"deletionTimestamp": at(3000), "deletionGracePeriodSeconds": 3000,
            "finalizers": ["example.com/unmount"]});
        let status = json!({"containerStatuses": [container("main", &succeeded())]});
        world.patch(WEB_POD, json!({"metadata": metadata, "status": status}));
        world.reach("a", NodeStep::Draining).await;
        world.reconcile_after(170).await;
        assert_eq!(world.entry("a").step, Some(NodeStep::Draining));
        world.reconcile_after(10).await;
        assert_eq!(world.entry("a").step, Some(NodeStep::Running));
    }

    #[tokio::test(start_paused = true)]
    async fn webhook_denial_with_429_is_explained() {
        let mut world = World::new(&drain(), &["a", "b"]);
        add_protected_workload(&world, "a");
        world.remove(WEB_PDB);
        world.reach("a", NodeStep::Draining).await;
        assert_eq!(world.entry("a").reason, Some(NodeReason::DrainBlocked));
        // The mocked API server sends this message with every rejection.
        assert!(message(&world, "a").contains("Forbidden"));
    }

    #[tokio::test(start_paused = true)]
    async fn drain_start_is_event_on_node() {
        let mut world = World::new(&drain(), &["a", "b"]);
        add_protected_workload(&world, "a");
        world.reach("a", NodeStep::Draining).await;
        assert_eq!(event_type(&world, "Draining").as_deref(), Some("Normal"));
    }

    #[tokio::test(start_paused = true)]
    async fn critical_pods_are_evicted_last() {
        for is_denied in [false, true] {
            let mut world = rolling(&["a", "b"], &json!({}));
            let critical = json!({"spec": {"priorityClassName": "system-node-critical"}});
            deploy(&world, "ReplicaSet", "storage", &["a"], &critical);
            deploy(&world, "ReplicaSet", "client", &["a"], &json!({}));
            if is_denied {
                set_pdb(&world, "client", Pdb::with_pods(2).requiring(1).healthy(1));
            }
            world.reach("a", NodeStep::Draining).await;
            assert_eq!(exists(&world, "client-0"), is_denied);
            assert_eq!(exists(&world, "storage-0"), !is_denied);
            world.reconcile().await.unwrap();
            assert!(!exists(&world, "storage-0"));
        }
    }
}
