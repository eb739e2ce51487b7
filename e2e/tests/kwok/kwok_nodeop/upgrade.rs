//! Tests upgrades, for which the upgrade-controller creates NodeOps.

use api_types::detection::ANNOTATION_DETECTED;
use api_types::names::{ANNOTATION_FINISHED, ANNOTATION_RETRY_NODES, LABEL_BOOT_STATE};
use api_types::nodeop::{Concurrency, NodeOp, NodeStep};
use api_types::nodeopupgrade::{NodeOpUpgrade, UpgradePhase};
use e2e::objects;
use e2e::plugin::kairos;
use e2e::wait::TIMEOUT;
use e2e::world::{LABEL, condition};
use kube::ResourceExt as _;
use kube::api::DeleteParams;
use serde_json::json;

use super::{World, cluster};

type Upgrades = e2e::world::World<NodeOpUpgrade>;

/// Creates an upgrade that touches no node. It selects none of other tests: otherwise, upgrades
/// with different images would wait for each other.
async fn create(world: &Upgrades, name: &str, image: &str) {
    let selector = json!({"matchLabels": {LABEL: world.name()}});
    let spec = json!({"image": image, "nodeSelector": selector, "paused": true});
    let upgrade = json!({"metadata": {"name": name}, "spec": spec});
    world.create::<NodeOpUpgrade>(upgrade).await;
}

/// Creates an upgrade that touches no node, and waits for its NodeOp.
async fn paused(world: &Upgrades, name: &str) -> NodeOp {
    create(world, name, "registry.example.com/kairos:v2").await;
    let node_ops = world.api::<NodeOp>();
    world
        .eventually("the NodeOp is there", async || {
            node_ops.get_opt(name).await.unwrap()
        })
        .await
}

#[tokio::test]
async fn plugin_follows_upgrade_through_reboots() {
    let world = World::new(cluster().await, "followed").await;
    let nodes = world.nodes(2, &[]).await;
    let selector = format!("{LABEL}={}", world.name());
    let image = "registry.example.com/kairos:v2";
    let args = ["upgrade", image, "--name", "op", "--selector", &selector];
    let plugin = kairos(&world.cluster, world.name(), 4 * TIMEOUT, &args);
    let upgrades = world.api::<NodeOpUpgrade>();
    let reboots = async {
        for node in &nodes {
            // The plugin sees only the steps that the status of the upgrade shows.
            world
                .eventually(&format!("{node} is to reboot"), async || {
                    let status = upgrades.get_opt("op").await.unwrap()?.status?;
                    let step = status.node_statuses.get(node)?.step;
                    (step == Some(NodeStep::Rebooting)).then_some(())
                })
                .await;
            world.reboot_when_permitted(node).await;
        }
    };
    let ([progress, _], ()) = tokio::join!(plugin, reboots);
    for node in &nodes {
        let result = format!("{node}: Completed");
        assert!(progress.contains(&result), "{progress}");
    }
}

/// The NodeOp of the other client stays untouched.
#[tokio::test]
async fn foreign_node_op_fails_upgrade() {
    let world = Upgrades::new(cluster().await, "foreign").await;
    let spec = json!({"command": ["mine"], "paused": true});
    let foreign = json!({"metadata": {"name": "to-v2"}, "spec": spec});
    world.create::<NodeOp>(foreign).await;
    paused(&world, "to-v2").await;
    let status = world
        .until("to-v2", "it has failed", |status| {
            status.phase == Some(UpgradePhase::Failed)
        })
        .await;
    assert_eq!(condition(&status, "Failed").reason, "NodeOpNameTaken");
    world
        .wait_for_event("to-v2", "UpgradeFailed", "nodeop/to-v2")
        .await;
    let foreign = world.api::<NodeOp>().get("to-v2").await.unwrap();
    assert_eq!(foreign.spec.command, ["mine"]);
}

#[tokio::test]
async fn deleted_node_op_fails_upgrade_until_retry() {
    let world = Upgrades::new(cluster().await, "by-hand").await;
    paused(&world, "to-v2").await;
    objects::delete(&world.api::<NodeOp>(), "to-v2").await;
    let status = world
        .until("to-v2", "it has failed", |status| {
            status.phase == Some(UpgradePhase::Failed)
        })
        .await;
    assert_eq!(condition(&status, "Failed").reason, "NodeOpDeleted");
    assert_eq!(world.created("nodeops"), 1);
    let retry = json!({"metadata": {"annotations": {ANNOTATION_RETRY_NODES: "once"}}});
    world.patch("to-v2", retry).await;
    let node_ops = world.api::<NodeOp>();
    world
        .eventually("there is another NodeOp", async || {
            node_ops.get_opt("to-v2").await.unwrap()
        })
        .await;
}

#[tokio::test]
async fn retry_reinstalls_node_that_has_left_image() {
    let world = World::new(cluster().await, "left-image").await;
    let nodes = world.nodes(1, &[]).await;
    let node = &nodes[0];
    let upgrades = world.api::<NodeOpUpgrade>();
    let spec = json!({"image": "registry.example.com/kairos:v2",
        "nodeSelector": {"matchLabels": {LABEL: world.name()}}});
    let upgrade = json!({"metadata": {"name": "op"}, "spec": spec});
    world.create::<NodeOpUpgrade>(upgrade).await;
    let install = async || {
        world.reboot_when_permitted(node).await;
        world
            .eventually("the upgrade has completed", async || {
                let status = upgrades.get("op").await.unwrap().status?;
                (status.phase == Some(UpgradePhase::Completed)).then_some(())
            })
            .await;
    };
    install().await;

    // What the node-labeller writes after a fallback.
    let detected = json!({"boot": world.boot_id(node).await, "result": "Kairos"});
    let passive = json!({"metadata": {"labels": {LABEL_BOOT_STATE: "passive"},
        "annotations": {ANNOTATION_DETECTED: detected.to_string()}}});
    objects::patch(&world.node_api(), node, passive).await;
    for (verb, expected) in [
        ("status", format!("{node} has booted another system")),
        ("retry", format!("reinstalls the image on {node}")),
    ] {
        let [output, _] = kairos(&world.cluster, world.name(), TIMEOUT, &[verb, "op"]).await;
        assert!(output.contains(&expected), "{output}");
    }
    install().await;
    assert_eq!(world.created("jobs"), 2);
}

/// Once the rebooting node is finished, the new image reaches all nodes.
#[tokio::test]
async fn image_edit_waits_for_rebooting_node() {
    const IMAGES: [&str; 2] = [
        "registry.example.com/kairos:v3",
        "registry.example.com/kairos:v2",
    ];
    let world = World::new(cluster().await, "edited").await;
    let nodes = world.nodes(2, &[]).await;
    let upgrades = world.api::<NodeOpUpgrade>();
    let node_ops = world.api::<NodeOp>();
    let selector = json!({"matchLabels": {LABEL: world.name()}});
    let spec = json!({"image": IMAGES[1], "nodeSelector": selector});
    let upgrade = json!({"metadata": {"name": "op"}, "spec": spec});
    world.create::<NodeOpUpgrade>(upgrade).await;
    world
        .eventually("the first node may reboot", async || {
            world.may_reboot(&nodes[0]).await.then_some(())
        })
        .await;
    let edit = json!({"spec": {"image": IMAGES[0]}});
    objects::patch(&upgrades, "op", edit).await;
    world.reboot(&nodes[0]).await;
    for node in &nodes {
        world
            .eventually(&format!("{node} may reboot into v3"), async || {
                let image = node_ops.get_opt("op").await.unwrap()?.spec.image;
                let is_new = image.as_deref() == Some(IMAGES[0]);
                (is_new && world.may_reboot(node).await).then_some(())
            })
            .await;
        world.reboot(node).await;
    }
    let status = world
        .eventually("the upgrade is finished", async || {
            let status = upgrades.get("op").await.unwrap().status?;
            (status.phase == Some(UpgradePhase::Completed)).then_some(status)
        })
        .await;
    assert_eq!(
        status
            .history
            .iter()
            .map(|entry| &*entry.image)
            .collect::<Vec<_>>(),
        IMAGES
    );
    let user = e2e::operator::user("upgrade-controller");
    let requests = world.cluster.audit_of(&user).unwrap();
    let created = requests.verb("create").resource("nodeops").succeeded();
    assert_eq!(created.namespace(world.name()).count(), 2);
}

#[tokio::test]
async fn younger_overlapping_upgrade_waits() {
    let world = Upgrades::new(cluster().await, "younger").await;
    create(&world, "a-first", "registry.example.com/kairos:v3").await;
    create(&world, "b-second", "registry.example.com/kairos:v2").await;
    world
        .wait_for_event("b-second", "OtherUpgrade", "nodeopupgrade/a-first")
        .await;
    world.delete("a-first").await;
    let node_ops = world.api::<NodeOp>();
    world
        .eventually("it is no longer waiting", async || {
            node_ops.get_opt("b-second").await.unwrap()
        })
        .await;
}

#[tokio::test]
async fn edits_and_deletion_reach_node_op() {
    let world = Upgrades::new(cluster().await, "deletion").await;
    let upgrades = world.api::<NodeOpUpgrade>();
    let node_ops = world.api::<NodeOp>();

    // The garbage collector must know these NodeOps before their upgrades are deleted below.
    paused(&world, "foreground").await;
    let node_op = paused(&world, "orphan").await;

    // Names may have 253 characters.
    let long = "u".repeat(253);
    paused(&world, &long).await;
    world.edit(&long, json!({"concurrency": 3})).await.unwrap();
    world
        .eventually("the edit is carried over", async || {
            let spec = node_ops.get(&long).await.unwrap().spec;
            (spec.concurrency == Some(Concurrency::nodes(3))).then_some(())
        })
        .await;
    world.delete(&long).await;
    world.is_gone::<NodeOp>(&long).await;

    // The nodeop-controller releases the nodes before it removes its finalizer. A foreground
    // deletion waits for this.
    let waits = json!({"metadata": {"finalizers": ["example.com/wait"]}});
    objects::patch(&node_ops, "foreground", waits).await;
    let foreground = DeleteParams::foreground();
    upgrades.delete("foreground", &foreground).await.unwrap();
    world
        .eventually("the NodeOp is being deleted", async || {
            let found = node_ops.get_opt("foreground").await.unwrap()?;
            found.metadata.deletion_timestamp
        })
        .await;
    assert!(world.find("foreground").await.is_some(), "it waits");
    let released = json!({"metadata": {"finalizers": null}});
    objects::patch(&node_ops, "foreground", released).await;
    world.is_gone::<NodeOpUpgrade>("foreground").await;

    // The finalizer of another client does not keep the NodeOp.
    paused(&world, "held").await;
    let held = json!({"metadata": {"finalizers": ["example.com/hold"]}});
    objects::patch(&upgrades, "held", held).await;
    upgrades
        .delete("held", &DeleteParams::background())
        .await
        .unwrap();
    world.is_gone::<NodeOp>("held").await;

    // After an orphaning deletion, the NodeOp stays.
    let orphan = DeleteParams::orphan();
    upgrades.delete("orphan", &orphan).await.unwrap();
    let left = world
        .eventually("the NodeOp has no owner", async || {
            let found = node_ops.get_opt("orphan").await.unwrap();
            found.filter(|found| found.metadata.owner_references.is_none())
        })
        .await;
    assert_eq!(left.metadata.uid, node_op.metadata.uid);
    assert_eq!(world.created("nodeops"), 4);
}

/// The upgrade also deletes its restored NodeOp.
#[tokio::test]
async fn restored_upgrade_stays_finished() {
    let world = World::new(cluster().await, "restored").await;
    let nodes = world.nodes(1, &[]).await;
    let upgrades = world.api::<NodeOpUpgrade>();
    let selector = json!({"matchLabels": {LABEL: world.name()}});
    let spec = json!({"image": "registry.example.com/kairos:v2", "nodeSelector": selector});
    let upgrade = json!({"metadata": {"name": "op"}, "spec": spec});
    world.create::<NodeOpUpgrade>(upgrade).await;
    world
        .eventually("the node may reboot", async || {
            world.may_reboot(&nodes[0]).await.then_some(())
        })
        .await;
    world.reboot(&nodes[0]).await;
    let upgrade = world
        .eventually("its end is recorded", async || {
            let upgrade = upgrades.get("op").await.unwrap();
            let is_recorded = upgrade.annotations().contains_key(ANNOTATION_FINISHED);
            is_recorded.then_some(upgrade)
        })
        .await;

    // What Velero restores by default.
    let backups = [json!(upgrade), json!(world.get("op").await)].map(|object| {
        let metadata = &object["metadata"];
        let metadata = json!({"name": "op", "labels": metadata["labels"],
            "annotations": metadata["annotations"]});
        json!({"metadata": metadata, "spec": object["spec"]})
    });
    let [upgrade, node_op] = backups;
    let foreground = DeleteParams::foreground();
    upgrades.delete("op", &foreground).await.unwrap();
    world.is_gone::<NodeOpUpgrade>("op").await;
    world.is_gone::<NodeOp>("op").await;

    world.create::<NodeOp>(node_op).await;
    let orphan = world
        .until("op", "it has a status", |status| status.phase.is_some())
        .await;
    assert_eq!(condition(&orphan, "Progressing").reason, "UpgradeGone");
    world.create::<NodeOpUpgrade>(upgrade).await;
    world.is_gone::<NodeOp>("op").await;
    let status = world
        .eventually("it has a status", async || {
            let status = upgrades.get("op").await.unwrap().status?;
            status.phase.is_some().then_some(status)
        })
        .await;
    assert_eq!(status.phase, Some(UpgradePhase::Completed));
    assert_eq!(world.created("jobs"), 1);
}

#[tokio::test]
async fn longer_reboot_timeout_moves_deadline() {
    let world = World::new(cluster().await, "slow-reboot").await;
    let nodes = world.nodes(1, &[]).await;
    let spec = json!({"image": "registry.example.com/kairos:v2",
        "nodeSelector": {"matchLabels": {LABEL: world.name()}}});
    let upgrade = json!({"metadata": {"name": "op"}, "spec": spec});
    world.create::<NodeOpUpgrade>(upgrade).await;
    let deadline = async || {
        let entry = world
            .find("op")
            .await?
            .status?
            .node_statuses
            .remove(&nodes[0])?;
        (entry.step == Some(NodeStep::Rebooting)).then_some(entry.deadline?.0)
    };
    let first = world.eventually("the node reboots", &deadline).await;
    let edit = json!({"rebootTimeoutSeconds": 86_400, "verifyTimeoutSeconds": 1000,
        "drainOptions": {"timeoutSeconds": 9000}});
    objects::patch(&world.api::<NodeOpUpgrade>(), "op", json!({"spec": edit})).await;
    world
        .eventually("the deadline has moved", async || {
            (deadline().await?.duration_since(first).as_hours() > 20).then_some(())
        })
        .await;
    world.reboot_when_permitted(&nodes[0]).await;
    world.reason("op", "Completed").await;
}

/// A failure is covered once later upgrades have succeeded on the nodes that it left behind.
#[tokio::test]
async fn later_upgrades_cover_failure() {
    let world = World::new(cluster().await, "covered").await;
    let nodes = world.nodes(2, &[]).await;
    let upgrades = world.api::<NodeOpUpgrade>();
    let selector = json!({"matchLabels": {LABEL: world.name()}});
    let create = async |name: &str, image: &str| {
        let spec = json!({"image": image, "nodeSelector": selector});
        world
            .create::<NodeOpUpgrade>(json!({"metadata": {"name": name}, "spec": spec}))
            .await;
    };
    create("bad", "hangs").await;
    let job = world
        .eventually("the command runs", async || {
            let entry = world
                .find("bad")
                .await?
                .status?
                .node_statuses
                .remove(&nodes[0])?;
            (entry.step == Some(NodeStep::Running)).then_some(entry.job_name?)
        })
        .await;
    world.kubectl(&["delete", "job", &job]).await;
    assert_eq!(
        world.finished("bad").await.rollout.unwrap().not_started,
        nodes[1..]
    );

    let covered_by = async || upgrades.get("bad").await.unwrap().status?.covered_by;
    create("fixed", "registry.example.com/kairos:v3").await;
    for node in &nodes {
        world
            .eventually("the node may reboot", async || {
                world.may_reboot(node).await.then_some(())
            })
            .await;
        assert_eq!(covered_by().await, None);
        world.reboot(node).await;
    }
    let later = world
        .eventually("the failure is covered", &covered_by)
        .await;
    assert_eq!(later, format!("{}/fixed", world.name()));
}
