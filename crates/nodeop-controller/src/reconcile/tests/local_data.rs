//! Pods that cannot be created again as they are, and so restart in place.

use super::*;

const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";

/// A volume's source, and the paths at which the Pod's container mounts it. `:ro` makes a mount
/// read-only.
type Mounted = (Value, &'static [&'static str]);

fn dir(paths: &'static [&'static str]) -> Mounted {
    (json!({"emptyDir": {}}), paths)
}

fn memory(paths: &'static [&'static str]) -> Mounted {
    (json!({"emptyDir": {"medium": "Memory"}}), paths)
}

fn host(path: &str, paths: &'static [&'static str]) -> Mounted {
    (json!({"hostPath": {"path": path}}), paths)
}

fn pvc(paths: &'static [&'static str]) -> Mounted {
    let source = json!({"persistentVolumeClaim": {"claimName": "data"}});
    (source, paths)
}

/// Returns the changes that give a Pod these volumes, named `v0`, `v1` and so on.
fn mounting(mounted: &[Mounted]) -> Value {
    let mut volumes = Vec::new();
    let mut mounts = Vec::new();
    for (index, (source, paths)) in mounted.iter().enumerate() {
        let name = format!("v{index}");
        volumes.push(with(json!({"name": name}), source));
        mounts.extend(paths.iter().map(|path| {
            json!({"name": name, "mountPath": path.trim_end_matches(":ro"),
                "readOnly": path.ends_with(":ro")})
        }));
    }
    json!({"spec": {"volumes": volumes, "containers": [{"name": "app", "volumeMounts": mounts}]}})
}

pub(super) fn with_data() -> Value {
    mounting(&[dir(&["/data"])])
}

fn annotated(changes: Value, safe_to_evict: &str) -> Value {
    let annotations = json!({"metadata": {"annotations": {SAFE_TO_EVICT: safe_to_evict}}});
    with(changes, &annotations)
}

fn cluster() -> World {
    draining_upgrade(&["a", "b", "c"], &json!({}))
}

/// Drains node `a`, and returns `true` if `app-0` restarts in place. The status has to say so.
async fn stays(world: &mut World) -> bool {
    world.reach("a", NodeStep::Rebooting).await;
    let stays = !world.paths("/pods/app-0").is_empty();
    let kept = warning(world, "a", "PodsKept").unwrap_or_default();
    assert_eq!(kept.contains("/app-0 ("), stays, "{kept}");
    stays
}

/// Like [`stays`], for a workload with one Pod on each of the first nodes.
async fn workload_stays(kind: &str, replicas: usize, changes: &Value) -> bool {
    let mut world = cluster();
    deploy(&world, kind, "app", &["a", "b", "c"][..replicas], changes);
    stays(&mut world).await
}

/// The volumes are laid out as in the charts that the labels name.
#[tokio::test(start_paused = true)]
async fn workloads_without_persistence_stay() {
    let scratch = || dir(&["/tmp", "/opt/app/conf"]);
    let postgresql = vec![scratch(), memory(&["/dev/shm"]), dir(&["/srv/postgresql"])];
    for (label, kind, replicas, volumes) in [
        ("Redis", "StatefulSet", 1, vec![scratch(), dir(&["/data"])]),
        ("Redis replicas", "StatefulSet", 3, vec![dir(&["/data"])]),
        ("PostgreSQL", "StatefulSet", 1, postgresql),
        ("Prometheus", "Deployment", 1, vec![dir(&["/data"])]),
        ("Home Assistant", "StatefulSet", 1, vec![dir(&["/config"])]),
        ("subPath", "Deployment", 1, vec![dir(&["/tmp", "/db"])]),
        ("similar name", "Deployment", 1, vec![dir(&["/runner"])]),
        ("custom resource", "Database", 1, vec![dir(&["/data"])]),
    ] {
        let changes = mounting(&volumes);
        assert!(workload_stays(kind, replicas, &changes).await, "{label}");
    }
}

#[tokio::test(start_paused = true)]
async fn workloads_with_scratch_volumes_move() {
    let instance = vec![pvc(&["/var/lib/db"]), dir(&["/controller", "/run"])];
    let web_server = vec![dir(&["/var/cache/nginx/"]), dir(&["/var/run/", "/var/log"])];
    for (label, kind, replicas, volumes) in [
        ("metrics-server", "Deployment", 1, vec![dir(&["/tmp"])]),
        ("CloudNativePG", "Cluster", 1, instance),
        ("web server", "Deployment", 1, web_server),
        ("replicated", "Deployment", 2, vec![dir(&["/data"])]),
        ("replicated by operator", "Pool", 2, vec![dir(&["/data"])]),
        ("in memory", "StatefulSet", 1, vec![memory(&["/data"])]),
        ("read-only", "Deployment", 1, vec![dir(&["/site:ro"])]),
    ] {
        let changes = mounting(&volumes);
        assert!(!workload_stays(kind, replicas, &changes).await, "{label}");
    }
}

/// k3s' Traefik has one replica, and an emptyDir at `/data`.
#[tokio::test(start_paused = true)]
async fn addon_with_empty_dir_moves() {
    let mut world = cluster();
    deploy(&world, "Deployment", "app", &["a"], &with_data());
    move_to(&world, &pod_path("app-0"), "kube-system");
    move_to(&world, &owner_path("Deployment", "app"), "kube-system");
    assert!(!stays(&mut world).await);
}

#[tokio::test(start_paused = true)]
async fn pod_that_never_restarts_moves() {
    let volumes = mounting(&[dir(&["/data"]), host("/dev/kvm", &["/dev/kvm"])]);
    let changes = with(volumes, &json!({"spec": {"restartPolicy": "Never"}}));
    assert!(!workload_stays("VirtualMachine", 1, &changes).await);
}

#[tokio::test(start_paused = true)]
async fn only_data_and_devices_of_host_keep_pod() {
    let typed =
        |path, kind| -> Mounted { (json!({"hostPath": {"path": path, "type": kind}}), &["/x"]) };
    for (volume, expected) in [
        (host("/srv/db", &["/data"]), true),
        (host("/var/lib/mysql/", &["/tmp"]), true),
        // Kairos' persistent partition.
        (host("/usr/local/db", &["/data"]), true),
        (host("/dev/serial/by-id/usb-0", &["/dev/ttyACM0"]), true),
        (host("/dev/dri", &["/dev/dri:ro"]), true),
        (typed("/run/stick", "CharDevice"), true),
        (typed("/opt/agent.sock", "Socket"), false),
        (host("/srv/certificates", &["/certificates:ro"]), false),
        (host("/etc/localtime", &["/etc/localtime"]), false),
        (host("/var/lib/kubelet/pods", &["/pods"]), false),
        (host("/var/run/dbus", &["/run/dbus"]), false),
        (host("/dev/shm", &["/dev/shm"]), false),
        (host("/", &["/host"]), false),
    ] {
        let changes = mounting(&[pvc(&["/config"]), volume]);
        let stays = workload_stays("StatefulSet", 2, &changes).await;
        assert_eq!(stays, expected, "{changes}");
    }
}

#[tokio::test(start_paused = true)]
async fn host_path_behind_pvc_keeps_pod() {
    for (source, expected) in [
        (json!({"hostPath": {"path": "/mnt/data"}}), true),
        (json!({"nfs": {"server": "nas", "path": "/"}}), false),
    ] {
        let mut world = cluster();
        let changes = mounting(&[pvc(&["/data"])]);
        deploy(&world, "Deployment", "app", &["a"], &changes);
        bind_volume(&world, "data", &source);
        assert_eq!(stays(&mut world).await, expected, "{source}");
    }
}

/// Its replacement finds the hostPath again, but never the data of an emptyDir.
#[tokio::test(start_paused = true)]
async fn pinned_replica_is_spared_only_without_empty_dir() {
    for (volume, expected) in [(host("/srv", &["/data"]), false), (dir(&["/data"]), true)] {
        let changes = with(mounting(&[volume]), &pinned());
        assert_eq!(workload_stays("StatefulSet", 3, &changes).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn option_and_then_annotation_decide() {
    let scratch = || mounting(&[dir(&["/tmp"])]);
    let device = || mounting(&[host("/dev/ttyUSB0", &["/dev/ttyUSB0"])]);
    for (option, changes, expected) in [
        (Some(true), with_data(), false),
        (Some(true), annotated(with_data(), "false"), false),
        (Some(true), device(), true),
        (Some(false), annotated(scratch(), "true"), true),
        (None, annotated(with_data(), "true"), false),
        (None, annotated(device(), "true"), false),
        (None, annotated(scratch(), "false"), true),
        (None, annotated(json!({}), "false"), false),
    ] {
        let options = json!({"drainOptions": {"deleteEmptyDirData": option}});
        let mut world = draining_upgrade(&["a", "b"], &options);
        deploy(&world, "Deployment", "app", &["a"], &changes);
        assert_eq!(stays(&mut world).await, expected, "{option:?} {changes}");
    }
}

#[tokio::test(start_paused = true)]
async fn plain_node_op_keeps_every_empty_dir() {
    let like_upgrade = json!({"metadata": {"annotations":
        {"operator.kairos.io/drain-defaults": "upgrade"}}});
    for (changes, expected) in [(json!({}), true), (like_upgrade, false)] {
        let mut world = rolling(&["a", "b"], &json!({}));
        world.patch(NODE_OP, changes);
        deploy(&world, "Deployment", "app", &["a", "b"], &with_data());
        assert_eq!(stays(&mut world).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn pdb_of_single_replica_stops_nothing() {
    for required in [0, 1] {
        let mut world = cluster();
        deploy(&world, "StatefulSet", "app", &["a"], &with_data());
        set_pdb(&world, "app", Pdb::with_pods(1).requiring(required));
        assert!(stays(&mut world).await, "{required}");
    }
}

#[tokio::test(start_paused = true)]
async fn reboot_never_breaks_pdb_of_several_replicas() {
    let mut world = cluster();
    deploy(&world, "StatefulSet", "app", &["a", "b", "c"], &with_data());
    set_pdb(&world, "app", Pdb::with_pods(3).requiring(2).healthy(2));
    run_for(&mut world, 60).await;
    assert_eq!(reason(&world, "a"), "DrainBlocked");
    set_pdb(&world, "app", Pdb::with_pods(3).requiring(2));
    assert!(stays(&mut world).await);

    let mut world = cluster();
    deploy(&world, "StatefulSet", "app", &["a", "a", "b"], &with_data());
    set_pdb(&world, "app", Pdb::with_pods(3).requiring(2));
    settle(&mut world).await;
    assert_failed(&world, "a", NodeReason::DrainForbidden, SAFE_TO_EVICT);
    assert!(exists(&world, "app-0") && exists(&world, "app-1"));
}

/// Two of Rook's gateways write their logs to a hostPath, and their PDB spares one.
#[tokio::test(start_paused = true)]
async fn operator_moves_pods_that_cannot_restart_together() {
    for (nodes, expected) in [(["a", "a"], false), (["a", "b"], true)] {
        let mut world = cluster();
        let changes = mounting(&[host("/var/lib/storage/crash", &["/crash"])]);
        deploy(&world, "Deployment", "app", &nodes, &changes);
        set_pdb(&world, "app", Pdb::with_pods(2).requiring(1));
        world.patch(&pdb_path("app"), owned_by_custom_resource());
        assert_eq!(stays(&mut world).await, expected, "{nodes:?}");
    }
}

/// Longhorn would keep its PDB closed for as long as the Pod stays.
#[tokio::test(start_paused = true)]
async fn pod_frees_volume_that_storage_awaits() {
    for (has_storage_pod, expected) in [(false, true), (true, false)] {
        let mut world = cluster();
        let changes = mounting(&[pvc(&["/config"]), host("/dev/ttyUSB0", &["/dev/ttyUSB0"])]);
        deploy(&world, "StatefulSet", "app", &["a"], &changes);
        bind_volume(&world, "data", &json!({}));
        attach(&world, "data");
        if has_storage_pod {
            deploy_managed(&world, "engine", "a");
        }
        settle(&mut world).await;
        assert_eq!(exists(&world, "app-0"), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn only_ready_pod_of_stuck_rollout_stays() {
    let unscheduled = json!({"spec": {"nodeName": null}, "status": {"phase": "Pending"}});
    for (template, changes, expected) in [
        ("new", json!({}), true),
        ("new", unscheduled, true),
        ("old", json!({}), false),
    ] {
        let mut world = cluster();
        deploy(&world, "StatefulSet", "app", &["a", "b"], &revision("old"));
        set_pod_ready(&world, "app-1", false);
        world.patch(&pod_path("app-1"), with(revision(template), &changes));
        assert_eq!(stays(&mut world).await, expected, "{template} {changes}");
    }
}

#[tokio::test(start_paused = true)]
async fn preview_names_each_kept_pod_and_why() {
    let mut world = draining_upgrade(&["a", "b"], &json!({"paused": true}));
    let apps: Vec<String> = (0..25).map(|index| format!("cache{index}")).collect();
    for app in &apps {
        deploy(&world, "Deployment", app, &["a"], &with_data());
    }
    let device = mounting(&[host("/dev/ttyUSB0", &["/dev/ttyACM0"])]);
    deploy(&world, "StatefulSet", "home", &["b"], &device);
    world.reconcile().await.unwrap();
    let warnings = previewed(&world, "warnings").concat();
    for app in &apps {
        let expected = format!("shop/{app}-0 (its emptyDir v0 may hold data)");
        assert!(warnings.contains(&expected), "{warnings}");
    }
    let expected = "shop/home-0 (it uses the hostPath /dev/ttyUSB0)";
    assert!(warnings.contains(expected), "{warnings}");
}

#[tokio::test(start_paused = true)]
async fn status_names_volume_of_replaced_pod() {
    for (change, is_lost) in [
        (json!({}), false),
        (json!({"metadata": {"uid": "successor"}}), true),
        // A graceful node shutdown.
        (json!({"status": {"phase": "Failed"}}), true),
        // Five minutes away.
        (json!({"metadata": {"deletionTimestamp": at(0)}}), true),
    ] {
        for exit_code in [0, 1] {
            let fields = json!({"workloadTimeoutSeconds": 0});
            let mut world = draining_upgrade(&["a", "b"], &fields);
            deploy(&world, "StatefulSet", "app", &["a"], &with_data());
            world.reach("a", NodeStep::Verifying).await;
            let pod = with(world.get(&pod_path("app-0")), &change);
            world.put(&pod_path("app-0"), pod);
            verify(&mut world, "a", exit_code, "Upgraded v2").await;
            run_for(&mut world, 20).await;
            assert!(world.entry("a").is_finished());
            let lost = warning(&world, "a", "VolumeLost").unwrap_or_default();
            assert_eq!(lost.contains("shop/app-0 (emptyDir v0)"), is_lost, "{lost}");
            let expected = is_lost.then_some("Warning");
            assert_eq!(event_type(&world, "VolumeLost").as_deref(), expected);
        }
    }
}
