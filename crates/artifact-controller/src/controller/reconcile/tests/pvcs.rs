//! Tests how the PVC with the built files is kept, replaced and deleted.

use super::*;

#[tokio::test]
async fn foreign_pvc_is_left_alone() {
    let world = World::new(ISO);
    let path = PVC;
    let owner = json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "x", "uid": "theirs"}]);
    let theirs =
        json!({"metadata": {"name": "my-artifacts", "uid": "u", "ownerReferences": owner}});
    world
        .objects
        .lock()
        .unwrap()
        .objects
        .insert(path.to_owned(), theirs.clone());
    let status = world.settle().await;
    assert_eq!(status::reason(&status), BuildReason::NameTaken);
    assert_eq!(world.object(path), Some(theirs));
    assert_eq!(world.pods().len(), 0);
}

#[tokio::test]
async fn retained_pvc_loses_owner_and_is_reused() {
    let (world, _) = building(ISO).await;
    let path = PVC;
    world.edit(|artifact| {
        artifact["metadata"]["annotations"] = json!({"build.kairos.io/retain": "true"});
    });
    world.reconcile().await;
    let pvc = world.object(path).unwrap();
    assert_eq!(pvc["metadata"]["ownerReferences"], json!([]));
    world.edit(|artifact| artifact["spec"]["grubConfig"] = json!("x"));
    world.settle().await;
    assert_eq!(world.pods().len(), 1, "the next build uses it");
}

#[tokio::test]
async fn edit_replaces_never_bound_pvc() {
    // While the build waits, and after it has given up.
    for age in [10, 1801] {
        let world = World::new("{imageName: a, iso: true, volume: {storageClassName: fats}}");
        world.settle().await;
        make_unschedulable(&world);
        world.change_pod(|pod| pod["metadata"]["creationTimestamp"] = json!(at(-age)));
        world.settle().await;
        world.edit(|artifact| artifact["spec"]["volume"]["storageClassName"] = json!("fast"));
        for _ in 0..3 {
            world.settle().await;
        }
        let pvc = world.object(PVC).unwrap();
        assert_eq!(pvc["spec"]["storageClassName"], "fast");
        let status = world.settle().await;
        assert_eq!(status.phase, Some(ArtifactPhase::Pending));
        assert_eq!((status.interruptions, world.pods().len()), (None, 1));
    }
}

#[tokio::test]
async fn edit_keeps_pending_pvc_that_was_bound() {
    let bindings: [fn(&mut Value); 2] = [
        |pvc| pvc["spec"]["volumeName"] = json!("pv-1"),
        |pvc| pvc["metadata"]["annotations"]["pv.kubernetes.io/bind-completed"] = json!("yes"),
    ];
    for bind in bindings {
        let world = World::new("{imageName: a, iso: true, volume: {storageClassName: slow}}");
        world.settle().await;
        world.change(PVC, bind);
        world.change(PVC, |pvc| pvc["status"] = json!({"phase": "Pending"}));
        let pvc = world.object(PVC);
        world.edit(|artifact| artifact["spec"]["volume"]["storageClassName"] = json!("fast"));
        for _ in 0..3 {
            world.settle().await;
        }
        assert_eq!(world.object(PVC), pvc);
    }
}

#[tokio::test]
async fn edit_keeps_bound_pvc_and_warns() {
    let (world, _) = ready(ISO).await;
    let pvc = world.object(PVC);
    let larger = json!({"requests": {"storage": "50Gi"}});
    world.edit(|artifact| artifact["spec"]["volume"] = json!({"resources": larger}));
    assert_eq!(
        warning_reasons(&world.settle().await),
        json!(["ClaimNotUpdated"])
    );
    assert_eq!(world.published().last().unwrap(), "Warning ClaimNotUpdated");
    world.annotate("build.kairos.io/rebuild", Some("1"));
    world.settle().await;
    assert_eq!(
        warning_reasons(&world.settle().await),
        json!(["ClaimNotUpdated"])
    );
    assert_eq!(world.object(PVC), pvc);

    world.change(PVC, |pvc| pvc["spec"]["resources"] = larger);
    assert_eq!(world.settle().await.warnings, []);
}

#[tokio::test]
async fn new_retry_rebuilds_after_pvc_deletion() {
    let (world, _) = ready(ISO).await;
    world.retry("before the deletion");
    world.settle().await;
    world.report("Succeeded", STEPS, &Value::Null);
    let first = world.settle().await;
    world.remove(PVC);
    let status = world.settle().await;
    assert_eq!(status.builder_pod, first.builder_pod);
    assert_eq!((status.claim_name, status.artifacts), (None, vec![]));
    assert!(
        status
            .message
            .unwrap()
            .contains("was deleted. To build them again")
    );

    world.retry("after the deletion");
    let status = world.settle().await;
    assert_eq!(status.phase, Some(ArtifactPhase::Pending));
    assert!(world.pods()[0].ends_with(&status.builder_pod.unwrap()));
    assert!(world.object(PVC).is_some());
}

#[tokio::test]
async fn finished_pod_does_not_block_pvc_deletion() {
    let (world, first) = ready(ISO).await;
    assert_ne!(
        world.reconcile().await.1,
        Next::OnChange,
        "claims are not watched"
    );
    world.change(PVC, |pvc| {
        pvc["metadata"]["deletionTimestamp"] = json!(at(0));
    });
    let status = world.settle().await;
    assert_eq!(world.pods(), [""; 0]);
    assert_eq!(
        (status.phase, status.builder_pod),
        (first.phase, first.builder_pod)
    );
}
