//! The Pods of admission webhooks move, and after the Pods that they admit.

use super::local_data::with_data;
use super::*;

/// Returns an upgrade in which the Deployment `hook` serves a webhook of this kind from node `a`.
/// The webhook fails open.
fn cluster_with_webhook(kind: &str, changes: &Value) -> World {
    let world = draining_upgrade(&["a", "b"], &json!({}));
    deploy(&world, "Deployment", "hook", &["a"], changes);
    let service = json!({"metadata": {"name": "admission", "namespace": "shop"},
        "spec": {"selector": {"app": "hook"}}});
    world.put("/api/v1/namespaces/shop/services/admission", service);
    let client = |name| json!({"service": {"namespace": "shop", "name": name}});
    let webhooks = json!([
        {"name": "remote", "clientConfig": {"url": "https://example.com"}},
        {"name": "uninstalled", "clientConfig": client("gone")},
        {"name": "inject", "failurePolicy": "Ignore", "clientConfig": client("admission")},
    ]);
    let path = format!("/apis/admissionregistration.k8s.io/v1/{kind}webhookconfigurations/hook");
    let configuration = json!({"metadata": {"name": "hook"}, "webhooks": webhooks});
    world.put(&path, configuration);
    world
}

async fn reconcile_until_gone(world: &mut World, pod: &str) {
    for _ in 0..20 {
        world.end_pods("-preflight", 0, "");
        world.reconcile().await.unwrap();
        if !exists(world, pod) {
            return;
        }
    }
    panic!("{pod} is never evicted: {:?}", world.status());
}

/// The operator of CloudNativePG has one replica, and an emptyDir at `/controller`.
#[tokio::test(start_paused = true)]
async fn moves_in_spite_of_empty_dir() {
    for kind in ["mutating", "validating"] {
        let mut world = cluster_with_webhook(kind, &with_data());
        world.reach("a", NodeStep::Rebooting).await;
        assert!(!exists(&world, "hook-0"), "{kind}");
    }
}

#[tokio::test(start_paused = true)]
async fn stays_until_clients_have_left() {
    let critical = json!({"spec": {"priorityClassName": "system-cluster-critical"}});
    for changes in [json!({}), critical] {
        let mut world = cluster_with_webhook("mutating", &json!({}));
        deploy(&world, "StatefulSet", "client", &["a"], &changes);
        reconcile_until_gone(&mut world, "client-0").await;
        assert!(exists(&world, "hook-0"), "{changes}");
        world.reach("a", NodeStep::Rebooting).await;
        assert!(!exists(&world, "hook-0"), "{changes}");
    }
}

#[tokio::test(start_paused = true)]
async fn stays_while_pdb_keeps_client() {
    let mut world = cluster_with_webhook("mutating", &json!({}));
    deploy(&world, "Deployment", "client", &["a", "b"], &json!({}));
    set_pdb(&world, "client", Pdb::with_pods(2).requiring(1).healthy(1));
    run_for(&mut world, 120).await;
    assert!(exists(&world, "hook-0"));
    set_pdb(&world, "client", Pdb::with_pods(2).requiring(1));
    world.reach("a", NodeStep::Rebooting).await;
    assert!(!exists(&world, "hook-0"));
}

#[tokio::test(start_paused = true)]
async fn waits_for_pdb_only_if_client_would_lack_mutation() {
    let fails_closed = |world: &World| {
        let path = &world.paths("/mutatingwebhookconfigurations/")[0];
        let mut configuration = world.get(path);
        configuration["webhooks"][2]["failurePolicy"] = json!("Fail");
        world.put(path, configuration);
    };
    let changes: [fn(&World); 3] = [
        fails_closed,
        |world| set_pod_ready(world, "hook-0", false),
        |world| deploy(world, "Deployment", "hook", &["a", "b"], &json!({})),
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let mut world = cluster_with_webhook("mutating", &json!({}));
        change(&world);
        deploy(&world, "Deployment", "client", &["a", "b"], &json!({}));
        set_pdb(&world, "client", Pdb::with_pods(2).requiring(1).healthy(1));
        run_for(&mut world, 60).await;
        assert!(exists(&world, "client-0"), "{index}");
        assert!(!exists(&world, "hook-0"), "{index}");
    }
}

#[tokio::test(start_paused = true)]
async fn does_not_wait_for_storage_pod() {
    let mut world = cluster_with_webhook("mutating", &json!({}));
    deploy_managed(&world, "engine", "a");
    let movable = json!({"spec": {"nodeSelector": null}});
    world.patch(&pod_path("engine-0"), movable);
    run_for(&mut world, 60).await;
    assert!(!exists(&world, "hook-0"));
}

/// The replacement of a pinned Pod is created at once, although it starts only after the uncordon.
#[tokio::test(start_paused = true)]
async fn second_wave_awaits_replacement_for_limited_time() {
    for (becomes_ready, seconds) in [(true, 30), (false, 600)] {
        let mut world = cluster_with_webhook("mutating", &json!({}));
        deploy(&world, "StatefulSet", "client", &["a", "b"], &pinned());
        reconcile_until_gone(&mut world, "hook-0").await;
        add_unready_pod(&world, "Deployment", "hook-1", "b");
        run_for(&mut world, 60).await;
        assert!(exists(&world, "client-0"));
        assert!(message(&world, "a").contains("admission webhook"));
        set_pod_ready(&world, "hook-1", becomes_ready);
        run_for(&mut world, seconds).await;
        assert!(!exists(&world, "client-0"), "{becomes_ready}");
    }
}
