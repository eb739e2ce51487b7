//! What an operation reads follows its work, and not the size of the cluster. Each test runs in a
//! small and in a large cluster, and compares the bytes that the API server has sent.

use std::collections::BTreeSet;

use super::*;

/// Returns how often `run` reads each of the objects that `add_bystander` creates.
async fn times_read(
    create: impl Fn() -> World,
    add_bystander: impl Fn(&World, usize),
    run: impl AsyncFn(&mut World),
) -> usize {
    let mut sizes = Vec::new();
    for bystanders in [100, 300] {
        let mut world = create();
        for index in 0..bystanders {
            add_bystander(&world, index);
        }
        let stored: usize = world
            .paths("/")
            .iter()
            .map(|path| world.get(path).to_string().len())
            .sum();
        Box::pin(run(&mut world)).await;
        sizes.push((stored, world.server.sent_bytes()));
    }
    let stored = sizes[1].0 - sizes[0].0;
    let sent = sizes[1].1.abs_diff(sizes[0].1);
    (sent + stored / 2) / stored
}

fn other_pod(world: &World, index: usize) {
    let name = format!("other-{index}");
    add_pod(world, "ReplicaSet", &name, "x", &json!({}));
}

fn other_pdb(world: &World, index: usize) {
    let app = format!("other{index}");
    world.put(&pdb_path(&app), Pdb::with_pods(2).for_app(&app));
}

fn only_first_node() -> World {
    rolling(&["a", "b"], &json!({"excludeNodes": ["b"]}))
}

/// Returns a drain of node `a`, which the PDB of `web` blocks.
fn blocked_by_web() -> World {
    let spec = with(drain(), &json!({"excludeNodes": ["b"]}));
    let world = World::new(&spec, &["a", "b"]);
    deploy(&world, "Deployment", "web", &["a", "b"], &json!({}));
    set_pdb(&world, "web", Pdb::with_pods(2).requiring(1).healthy(1));
    world
}

async fn stay_blocked(world: &mut World) {
    world.reach("a", NodeStep::Draining).await;
    run_for(world, 200).await;
    assert_eq!(reason(world, "a"), "DrainBlocked");
}

mod pods {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_comparisons_of_cluster_read_other_pods() {
        let create = || {
            let world = only_first_node();
            deploy(&world, "Deployment", "web", &["a", "b"], &json!({}));
            deploy(&world, "StatefulSet", "db", &["a", "b"], &pinned());
            deploy(&world, "StatefulSet", "queue", &["a", "b"], &revision("1"));
            deploy(&world, "DaemonSet", "agent", &["a", "b"], &json!({}));
            world
        };
        let run = async |world: &mut World| {
            world.reach("a", NodeStep::Verifying).await;
            pass_verification(world).await;
            run_for(world, 60).await;
            assert_eq!(reason(world, "a"), "WorkloadsNotReady");
            add_pod(world, "Deployment", "web-2", "b", &json!({}));
            add_pod(world, "StatefulSet", "db-0", "a", &pinned());
            add_pod(world, "StatefulSet", "queue-0", "b", &revision("1"));
            run_for(world, 60).await;
            assert_eq!(world.status().phase, Some(Phase::Completed));
        };
        assert_eq!(times_read(create, other_pod, run).await, 2);
    }

    #[tokio::test(start_paused = true)]
    async fn blocked_drain_reads_no_other_pod() {
        assert_eq!(times_read(blocked_by_web, other_pod, stay_blocked).await, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn wait_for_cluster_reads_only_short_workloads() {
        let create = || {
            let world = only_first_node();
            deploy(&world, "Deployment", "web", &["b"], &json!({}));
            deploy(&world, "Deployment", "api", &["b"], &json!({}));
            world
        };
        let run = async |world: &mut World| {
            world.reach("a", NodeStep::Verifying).await;
            set_pod_ready(world, "web-0", false);
            set_pod_ready(world, "api-0", false);
            pass_verification(world).await;
            run_for(world, 100).await;
            set_pod_ready(world, "api-0", true);
            run_for(world, 100).await;
            assert_progressing(world, Reason::AwaitingWorkloads, "shop/web");
            set_pod_ready(world, "web-0", true);
            run_for(world, 30).await;
            assert_eq!(world.status().phase, Some(Phase::Completed));
        };
        assert_eq!(times_read(create, other_pod, run).await, 2);
    }

    #[tokio::test(start_paused = true)]
    async fn addons_are_read_without_daemon_sets() {
        let create = || {
            let world = draining_upgrade(&["cp-1", "a"], &json!({}));
            deploy(&world, "Deployment", "dns", &["a"], &json!({}));
            move_to(&world, &pod_path("dns-0"), "kube-system");
            move_to(&world, &owner_path("Deployment", "dns"), "kube-system");
            world
        };
        let daemon = |world: &World, index: usize| {
            let name = format!("proxy-{index}");
            add_pod(world, "DaemonSet", &name, "x", &json!({}));
            move_to(world, &pod_path(&name), "kube-system");
        };
        let run = async |world: &mut World| {
            tokio::time::sleep(std::time::Duration::from_mins(1)).await;
            world.reach("cp-1", NodeStep::Running).await;
            let record = mark(world, "cp-1", RECORD).to_string();
            assert!(record.contains("kube-system/dns"), "{record}");
        };
        assert_eq!(times_read(create, daemon, run).await, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn pods_of_custom_resource_need_no_common_label() {
        let spec = with(drain(), &json!({"excludeNodes": ["b"]}));
        let mut world = World::new(&spec, &["a", "b"]);
        deploy(&world, "Cluster", "db", &["a", "a"], &json!({}));
        let labels = json!({"metadata": {"labels": {"app": "primary"}}});
        world.patch(&pod_path("db-1"), labels);
        world.reach("a", NodeStep::Draining).await;
        run_for(&mut world, 60).await;
        assert!(!exists(&world, "db-0") && exists(&world, "db-1"));
    }

    #[tokio::test(start_paused = true)]
    async fn recreated_owner_is_followed_to_its_new_selector() {
        let mut world = only_first_node();
        deploy(&world, "Deployment", "web", &["a"], &json!({}));
        world.reach("a", NodeStep::Verifying).await;
        let labels = json!({"app": "renamed"});
        let selector = json!({"spec": {"selector": {"matchLabels": labels}}});
        world.patch(&owner_path("Deployment", "web"), selector);
        let changes = json!({"metadata": {"labels": labels}});
        add_pod(&world, "Deployment", "web-1", "a", &changes);
        pass_verification(&mut world).await;
        assert_completes_soon(&mut world).await;
    }
}

mod pdbs {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn blocked_drain_lists_namespace_once() {
        assert_eq!(times_read(blocked_by_web, other_pdb, stay_blocked).await, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn other_namespaces_are_not_read() {
        let elsewhere = |world: &World, index: usize| {
            other_pdb(world, index);
            move_to(world, &pdb_path(&format!("other{index}")), "zoo");
        };
        assert_eq!(times_read(blocked_by_web, elsewhere, stay_blocked).await, 0);
    }

    /// The 20 drains also read none of the other Pods in their namespace.
    #[tokio::test(start_paused = true)]
    async fn concurrent_drains_share_one_list() {
        let nodes: Vec<String> = (0..20).map(|index| format!("n{index}")).collect();
        let nodes: Vec<&str> = nodes.iter().map(String::as_str).collect();
        let create = || {
            let world = World::new(&with(drain(), &json!({"concurrency": 0})), &nodes);
            for node in &nodes {
                deploy(&world, "Deployment", node, &[node, "x"], &json!({}));
            }
            world
        };
        let run = async |world: &mut World| {
            settle(world).await;
            assert_eq!(count(world, "/jobs/"), 20);
        };
        assert_eq!(times_read(create, other_pdb, run).await, 1);
        assert_eq!(times_read(create, other_pod, run).await, 0);
    }

    fn add_long_list(world: &World) {
        for index in 0..100 {
            other_pdb(world, index);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn new_pdb_holds_pod_that_restarts_in_place() {
        let mut world = only_first_node();
        add_long_list(&world);
        deploy(&world, "StatefulSet", "db", &["a", "b", "x"], &empty_dir());
        world.reach("a", NodeStep::Running).await;
        set_pdb(&world, "db", Pdb::with_pods(3).requiring(2).healthy(2));
        world.end_jobs("Complete");
        settle(&mut world).await;
        assert_eq!(count(&world, "-reboot"), 0);
        assert!(message(&world, "a").contains("PodDisruptionBudget shop/db"));
    }

    #[tokio::test(start_paused = true)]
    async fn claim_sees_pdb_that_is_newer_than_preview() {
        let mut world = rolling(&["a", "b"], &json!({"paused": true}));
        add_long_list(&world);
        deploy(&world, "Deployment", "web", &["a"], &json!({}));
        world.reconcile().await.unwrap();
        set_pdb(&world, "web", Pdb::with_pods(1).requiring(1));
        world.patch(NODE_OP, json!({"spec": {"paused": false}}));
        settle(&mut world).await;
        assert_failed(&world, "a", NodeReason::DrainForbidden, "shop/web");
    }

    #[tokio::test(start_paused = true)]
    async fn denial_by_new_pdb_is_explained() {
        let mut world = blocked_by_web();
        add_long_list(&world);
        world.reach("a", NodeStep::Draining).await;
        let renamed = json!({"metadata": {"name": "new"}});
        world.put(&pdb_path("new"), with(world.get(WEB_PDB), &renamed));
        world.remove(WEB_PDB);
        run_for(&mut world, 20).await;
        assert!(message(&world, "a").contains("PodDisruptionBudget shop/new"));
    }
}

mod volumes {
    use super::*;

    fn attached_volume() -> World {
        let world = only_first_node();
        let pvc = json!({"name": "data", "persistentVolumeClaim": {"claimName": "data"}});
        let changes = json!({"spec": {"volumes": [pvc]}});
        deploy(&world, "StatefulSet", "db", &["a"], &changes);
        bind_volume(&world, "data", &json!({}));
        attach(&world, "data");
        world
    }

    async fn await_detach(world: &mut World) {
        world.reach("a", NodeStep::AwaitingReboot).await;
        run_for(world, 60).await;
        assert_eq!(reason(world, "a"), "VolumesAttached");
        world.remove(&attachment_path("data"));
        world.reconcile().await.unwrap();
        assert_eq!(world.entry("a").step, Some(NodeStep::Rebooting));
    }

    fn other_attachment(world: &World, index: usize) {
        let name = format!("other{index}");
        attach(world, &name);
        world.patch(&attachment_path(&name), json!({"spec": {"nodeName": "x"}}));
    }

    #[tokio::test(start_paused = true)]
    async fn other_volumes_are_not_read() {
        let volume = |world: &World, index: usize| {
            let name = format!("other{index}");
            bind_volume(world, &name, &json!({}));
            world.remove(&pvc_path(&name));
        };
        assert_eq!(times_read(attached_volume, volume, await_detach).await, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn wait_for_detach_lists_at_start_and_end() {
        let times = times_read(attached_volume, other_attachment, await_detach).await;
        assert_eq!(times, 2);
    }

    #[tokio::test(start_paused = true)]
    async fn new_attachment_holds_reboot() {
        let mut world = attached_volume();
        for index in 0..100 {
            other_attachment(&world, index);
        }
        world.reach("a", NodeStep::AwaitingReboot).await;
        bind_volume(&world, "late", &json!({}));
        attach(&world, "late");
        world.remove(&attachment_path("data"));
        world.reconcile().await.unwrap();
        assert_eq!(reason(&world, "a"), "VolumesAttached");
    }
}

mod previews {
    use super::*;

    const NODES: [&str; 5] = ["a", "b", "c", "d", "e"];

    fn paused() -> World {
        rolling(&NODES, &json!({"paused": true}))
    }

    async fn preview(world: &mut World) {
        world.reconcile().await.unwrap();
        assert_eq!(world.status().preview.unwrap().nodes, 5);
    }

    #[tokio::test(start_paused = true)]
    async fn reads_each_pod_and_pdb_once() {
        let replicas = |world: &World, index: usize| {
            let name = format!("web{}-{index}", index / NODES.len());
            let node = NODES[index % NODES.len()];
            add_pod(world, "Deployment", &name, node, &json!({}));
        };
        assert_eq!(times_read(paused, replicas, preview).await, 1);

        let create = || {
            let world = paused();
            deploy(&world, "Deployment", "web", &NODES, &json!({}));
            world
        };
        assert_eq!(times_read(create, other_pdb, preview).await, 1);
    }

    /// Such a Pod is read with its node, and once more with its workload.
    #[tokio::test(start_paused = true)]
    async fn reads_pinned_replicas_twice() {
        let replicas = |world: &World, index: usize| {
            if index.is_multiple_of(NODES.len()) {
                deploy(
                    world,
                    "StatefulSet",
                    &format!("db{index}"),
                    &NODES,
                    &pinned(),
                );
            }
        };
        assert_eq!(times_read(paused, replicas, preview).await, 2);
    }

    #[tokio::test(start_paused = true)]
    async fn larger_preview_is_refreshed_less_often() {
        for (pods, expected) in [(100, 6), (1100, 2)] {
            let mut world = paused();
            for index in 0..pods {
                let node = NODES[index % NODES.len()];
                add_pod(
                    &world,
                    "DaemonSet",
                    &format!("agent-{index}"),
                    node,
                    &json!({}),
                );
            }
            let mut times = BTreeSet::new();
            for _ in 0..6 {
                world.reconcile_after(59).await;
                times.insert(world.status().preview.unwrap().time);
            }
            assert_eq!(times.len(), expected, "{pods} Pods");
        }
    }
}
