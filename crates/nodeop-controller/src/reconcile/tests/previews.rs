//! What the preview of a paused operation says.

use super::*;

#[tokio::test(start_paused = true)]
async fn warns_of_other_unready_nodes() {
    let mut world = rolling(
        &["a", "b", "c"],
        &json!({"paused": true, "excludeNodes": ["c"]}),
    );
    world.set_ready("c", false);
    world.reconcile().await.unwrap();
    assert_previewed(&world, "blockers", &[]);
    assert_previewed(&world, "warnings", &[("OtherNodesNotReady", ": c")]);

    world.patch(NODE_OP, json!({"spec": {"paused": false}}));
    world.reach("a", NodeStep::Running).await;
    let warning = warning(&world, "a", "OtherNodesNotReady").unwrap();
    assert!(warning.contains(": c"), "{warning}");
}

#[tokio::test(start_paused = true)]
async fn warns_of_workloads_without_ready_pod() {
    let mut world = rolling(&["a", "b"], &json!({"paused": true}));
    deploy(&world, "StatefulSet", "db", &["a"], &pinned());
    deploy(&world, "StatefulSet", "queue", &["a", "x"], &empty_dir());
    deploy(&world, "ReplicaSet", "web", &["a"], &json!({}));
    world.reconcile().await.unwrap();
    assert_eq!(world.status().preview.unwrap().blocker_count, 0);
    let down = ("WorkloadsNotReady", "reboots: StatefulSet shop/db.");
    let moving = ("WorkloadsNotReady", "node: ReplicaSet shop/web.");
    assert_previewed(
        &world,
        "warnings",
        &[moving, down, ("PodsKept", "shop/queue-0")],
    );
    assert!(exists(&world, "web-0"));

    let no_drain = json!({"drainOptions": {"enabled": false}});
    let changed = json!({"metadata": {"generation": 2}, "spec": no_drain});
    world.patch(NODE_OP, changed);
    world.reconcile().await.unwrap();
    let down = "reboots: ReplicaSet shop/web, StatefulSet shop/db.";
    assert_previewed(&world, "warnings", &[("WorkloadsNotReady", down)]);
}

#[tokio::test(start_paused = true)]
async fn names_every_workload_bound_by_template() {
    let mut world = rolling(&["a", "b"], &json!({"paused": true}));
    let bound = json!({"spec": {"template": {"spec": {"nodeName": "a"}}}});
    let apps: Vec<String> = (0..12).map(|index| format!("camera{index}")).collect();
    for app in &apps {
        deploy(&world, "ReplicaSet", app, &["a"], &json!({}));
        world.patch(&owner_path("ReplicaSet", app), bound.clone());
    }
    world.reconcile().await.unwrap();
    let warnings = previewed(&world, "warnings").concat();
    for app in &apps {
        assert!(warnings.contains(&format!("shop/{app}")), "{warnings}");
    }
}

#[tokio::test(start_paused = true)]
async fn names_pdbs_that_drain_would_await() {
    for (changes, list, expected) in [
        (
            json!({}),
            "blockers",
            ("DrainBlocked", "until more of its Pods are Ready). Repair"),
        ),
        (
            owned_by_custom_resource(),
            "warnings",
            ("Draining", "InstanceManager a"),
        ),
    ] {
        let mut world = rolling(&["a", "b"], &json!({"paused": true}));
        deploy(&world, "StatefulSet", "db", &["a", "x", "y"], &pinned());
        set_pdb(&world, "db", Pdb::with_pods(3).requiring(2).healthy(2));
        world.patch(&pdb_path("db"), changes);
        world.reconcile().await.unwrap();
        assert_previewed(&world, list, &[expected]);
    }
}

#[tokio::test(start_paused = true)]
async fn names_missing_eviction_permission_and_full_disk() {
    let mut world = rolling(&["a", "b"], &json!({"paused": true}));
    deploy(&world, "ReplicaSet", "web", &["a"], &json!({}));
    world.reject("/eviction", 403);
    let conditions = ["Ready", "DiskPressure"].map(|name| json!({"type": name, "status": "True"}));
    let full = json!({"status": {"conditions": conditions}});
    world.patch(&node_path("b"), full);
    world.reconcile().await.unwrap();
    let expected = [
        ("PodNotStarting", "DiskPressure"),
        ("RequestRejected", "evict"),
    ];
    assert_previewed(&world, "blockers", &expected);
}

#[tokio::test(start_paused = true)]
async fn warns_of_single_replicas_and_manual_cordons() {
    let mut world = rolling(&["a", "b", "c"], &json!({"paused": true}));
    for index in 0..6 {
        let app = format!("app{index}");
        deploy(&world, "ReplicaSet", &app, &["a"], &json!({}));
    }
    deploy(&world, "ReplicaSet", "web", &["b", "b"], &json!({}));
    cordon_by_hand(&world, "c");
    world.reconcile().await.unwrap();
    let expected = [
        ("OtherNodesNotReady", "An administrator has cordoned"),
        ("WorkloadsNotReady", "6 workloads have one replica"),
    ];
    assert_previewed(&world, "warnings", &expected);
}

#[tokio::test(start_paused = true)]
async fn warns_of_operator_pdb_without_guessing_cause() {
    let mut world = rolling(&["a", "b"], &json!({"paused": true}));
    deploy_managed(&world, "engine", "a");
    world.reconcile().await.unwrap();
    assert_previewed(&world, "blockers", &[]);
    let warnings = previewed(&world, "warnings").concat();
    let text = "is closed until the operator of InstanceManager a can spare this Pod).";
    assert!(warnings.contains(text), "{warnings}");
}

#[tokio::test(start_paused = true)]
async fn names_image_that_reboot_would_start() {
    for reboots in [true, false] {
        let spec = json!({"command": ["true"], "paused": true, "rebootOnSuccess": reboots});
        let mut world = World::new(&spec, &["a"]);
        let mark = json!({"image": "os:v2", "bootID": "boot-1", "upgrade": "shop/to-v2",
            "installation": "Finished"});
        let annotations = json!({ANNOTATION_NEXT_BOOT: mark.to_string()});
        world.patch(
            &node_path("a"),
            json!({"metadata": {"annotations": annotations}}),
        );
        world.reconcile().await.unwrap();
        let warnings = world.status().preview.unwrap().warnings;
        let is_named = warnings
            .iter()
            .any(|warning| warning.message.contains("boots os:v2 next"));
        assert_eq!(is_named, reboots, "{warnings:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn does_not_warn_of_own_controllers() {
    for (namespace, warnings) in [("kairos-operator", 0), ("tenant", 1)] {
        let mut world = rolling(&["a", "b"], &json!({"paused": true}));
        let owner = json!({"apiVersion": "apps/v1", "kind": "Deployment",
            "name": "upgrade-controller", "uid": "u", "controller": true});
        let pod = json!({"metadata": {"ownerReferences": [owner]}});
        deploy(&world, "Deployment", "ours", &["a"], &pod);
        move_to(&world, &pod_path("ours-0"), namespace);
        world.reconcile().await.unwrap();
        assert_eq!(previewed(&world, "warnings").len(), warnings, "{namespace}");
    }
}

#[tokio::test(start_paused = true)]
async fn own_controllers_appear_in_status_only() {
    for (namespace, app, is_foreign) in [
        ("kairos-operator", "upgrade-controller", false),
        ("kairos-operator", "artifact-controller", false),
        ("kairos-operator", "node-labeller", false),
        ("kairos-operator", "system-upgrade-controller", true),
        ("tenant", "upgrade-controller", true),
    ] {
        let mut world = rolling(&["a"], &json!({"paused": true}));
        let pod = json!({"metadata": {"labels": {"app.kubernetes.io/name": app}}});
        deploy(&world, "ReplicaSet", "it", &["a"], &pod);
        move_to(&world, &pod_path("it-0"), namespace);
        world.reconcile().await.unwrap();
        let warnings = world.status().preview.unwrap().warnings;
        let is_previewed = warnings.iter().any(|warning| warning.reason == "PodsKept");
        assert_eq!(is_previewed, is_foreign, "{namespace}/{app}: {warnings:?}");

        world.patch(NODE_OP, json!({"spec": {"paused": false}}));
        world.reach("a", NodeStep::Rebooting).await;
        let kept = warning(&world, "a", "PodsKept").unwrap_or_default();
        assert!(kept.contains(&format!("{namespace}/it-0")), "{app}: {kept}");
    }
}

#[tokio::test(start_paused = true)]
async fn kept_pods_list_applications_first() {
    let mut world = rolling(&["a"], &json!({}));
    let ours = json!({"metadata": {"labels": {"app.kubernetes.io/name": "node-labeller"}}});
    deploy(&world, "ReplicaSet", "ours", &["a"], &ours);
    move_to(&world, &pod_path("ours-0"), "kairos-operator");
    deploy(&world, "ReplicaSet", "web", &["a"; 10], &json!({}));
    world.reach("a", NodeStep::Rebooting).await;
    let kept = warning(&world, "a", "PodsKept").unwrap_or_default();
    assert!(kept.starts_with("11 Pods restart in place"), "{kept}");
    assert_eq!(kept.matches("shop/web-").count(), 10, "{kept}");
}

#[tokio::test(start_paused = true)]
async fn warns_of_control_plane_without_nodes() {
    let paused = json!({"command": ["true"], "paused": true, "excludeNodes": ["cp-1"]});
    for (mut world, is_named) in [
        (upgrade(paused.clone(), &["a"]), true),
        (upgrade(paused.clone(), &["a", "cp-1"]), false),
        (World::new(&paused, &["a"]), false),
    ] {
        world.reconcile().await.unwrap();
        let reason = Reason::NoControlPlaneNodes.as_str();
        let warnings = world.status().preview.unwrap().warnings;
        assert_eq!(
            warnings.iter().any(|warning| warning.reason == reason),
            is_named
        );
        let events = world.paths("/events/");
        assert!(
            events
                .iter()
                .all(|path| world.get(path)["reason"] != reason)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn names_closed_window_and_blocking_pdb() {
    let mut spec = drain();
    spec["paused"] = json!(true);
    spec["maintenanceWindows"] = json!([{"schedule": "0 20 * * *", "duration": "1h"}]);
    let mut world = World::new(&spec, &["a", "b"]);
    add_workload(&world, "a", &json!([]));
    world.reconcile().await.unwrap();
    let preview = world.status().preview.unwrap();
    let found: Vec<&str> = preview
        .blockers
        .iter()
        .map(|blocker| &*blocker.reason)
        .collect();
    assert_eq!(found, ["WindowClosed", "DrainForbidden"]);
    let message = &preview.blockers[1].message;
    assert!(
        message.starts_with("The drain cannot finish: 1 Pod: shop/web"),
        "{message}"
    );
    assert!(
        message.ends_with("set the drain option if one is named."),
        "{message}"
    );
    assert_progressing(&world, Reason::Paused, "");
}

#[tokio::test(start_paused = true)]
async fn names_rejected_pod_and_missing_cron_job() {
    let fields = json!({"paused": true, "beforeFirstNode": {"cronJob": "backup"}});
    let mut world = World::new(&with(cordon(), &fields), &["a"]);
    world.reject("POST /api/v1/namespaces/shop/pods", 403);
    world.reconcile().await.unwrap();
    let preview = world.status().preview.unwrap();
    let found: Vec<&str> = preview
        .blockers
        .iter()
        .map(|blocker| &*blocker.reason)
        .collect();
    let expected = ["PodRejected", "BeforeFirstNodeFailed"];
    assert_eq!(found, expected);
}
