//! A worker whose kubelet reads its flags from a persistent directory. It comes back by itself from
//! an image that has bad flags there (G12), and from a NodeConfig that writes them. It keeps good
//! ones. In between, a user's own check rejects an image. Another worker keeps a good image.

use std::sync::Arc;
use std::time::Duration;

use api_types::nodeop::{NodeOp, NodePhase};
use api_types::nodeopupgrade::NodeOpUpgrade;
use e2e::cluster::Cluster;
use e2e::images::{self, Upgrade};
use e2e::nodes::{NodeSpec, RealNodes};
use e2e::operator::Spec;
use e2e::plugin::{configure, kairos, kairos_until_failed};
use e2e::world::World;
use serde_json::json;

const NODE: &str = "worker";
const IMAGE: &str = "registry.example.com/kairos:bad-flags";
const GOOD_IMAGE: &str = "registry.example.com/kairos:good";
const UNFIT_IMAGE: &str = "registry.example.com/kairos:fails-check";
const CHECK: &str = include_str!("../../../deploy/examples/node-check.yaml");
/// The node's file with further flags for its kubelet, as the persistent partition has it.
const FLAGS: &str = "usr/local/.state/etc-systemd.bind/kubelet.flags";
const BAD_FLAGS: &str = "--no-such-flag\n";
const TIMEOUT: Duration = Duration::from_mins(8);

fn release(version: &str) -> String {
    format!("KAIROS_ID=\"kairos\"\nKAIROS_VERSION=\"{version}\"\nKAIROS_INIT_VERSION=v4.9.3\n")
}

async fn start() -> (Arc<Cluster>, RealNodes) {
    let spec = NodeSpec::new(NODE)
        .label("kairos.io/managed", "true")
        .runs_cloud_configs()
        .kairos_release(release("v3.5.0"));
    Cluster::builder()
        .controllers([Spec::nodeop_with_priority(), Spec::upgrade()])
        .start_with_nodes(&[spec])
        .await
        .unwrap()
}

/// Only a watchdog that is stopped at the shutdown can tell a reboot from a crash.
#[tokio::test(flavor = "multi_thread")]
async fn orderly_reboots_keep_verified_image() {
    let (cluster, nodes) = start().await;
    let world = World::<NodeOpUpgrade>::new(&cluster, "reboots").await;
    let image = images::kairos(nodes.busybox().unwrap(), &release("v3.6.0"), Upgrade::Works);
    let image = image.and_then(images::with_watchdog_commands).unwrap();
    nodes.images().put(GOOD_IMAGE, image).unwrap();
    kairos(&cluster, world.name(), TIMEOUT, &["upgrade", GOOD_IMAGE]).await;

    let node = nodes.get(NODE).unwrap();
    for _ in 0..2 {
        node.reboot().await.unwrap();
    }
    assert_eq!(
        node.written_file("etc/kairos-release"),
        Some(release("v3.6.0"))
    );
    // A watchdog that had ended would prove nothing.
    assert!(node.written_file("oem/95_rollback_watchdog.yaml").is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn node_comes_back_from_bad_kubelet_flags() {
    let (cluster, nodes) = start().await;
    let world = World::<NodeOpUpgrade>::new(&cluster, "fallback").await;
    bad_image_undoes_itself(&world, &nodes).await;
    own_check_rejects_image(&world, &nodes).await;
    let world = World::<NodeOp>::new(&cluster, "configuration").await;
    only_bad_setting_is_undone(&world, &nodes).await;
}

/// Runs the DaemonSet of docs/rollouts.md, with a check that one version fails.
async fn own_check_rejects_image(world: &World<NodeOpUpgrade>, nodes: &RealNodes) {
    let check = "! grep -q v3.7.0 /host/etc/kairos-release";
    let manifest = CHECK.replace("test -e /host/dev/ttyUSB0", check);
    world.cluster.apply_yaml(&manifest).await.unwrap();
    let ready = [
        "rollout",
        "status",
        "daemonset/node-check",
        "--namespace=default",
    ];
    world.kubectl(&ready).await;
    let image = images::kairos(nodes.busybox().unwrap(), &release("v3.7.0"), Upgrade::Works);
    nodes.images().put(UNFIT_IMAGE, image.unwrap()).unwrap();
    let edited = world.edit("kairos", json!({"workloadTimeoutSeconds": 30}));
    edited.await.unwrap();

    let args = ["upgrade", UNFIT_IMAGE, "--rollback-on-failure"];
    let output = kairos_until_failed(&world.cluster, world.name(), TIMEOUT, &args).await;
    for part in ["DaemonSet default/node-check", "was rolled back"] {
        assert!(output.contains(part), "{part}");
    }
    world.kubectl(&ready).await;
}

/// The bad setting follows the good one at once, and has to undo only itself. `write_files` runs
/// after the kubelet has started, so only the second boot has the flags.
async fn only_bad_setting_is_undone(world: &World<NodeOp>, nodes: &RealNodes) {
    let node = nodes.get(NODE).unwrap();
    let set_flags = async |flags: &str, exit_code: i32| {
        let text =
            format!("write_files:\n- path: /etc/systemd/kubelet.flags\n  content: |\n    {flags}");
        let before = node.boots().unwrap().len();
        let file = ["flags", &text];
        configure(&world.cluster, world.name(), TIMEOUT, file, exit_code).await;
        let mut entries = world.status("flags").await.node_statuses;
        let boots = node.boots().unwrap().len() - before;
        (entries.remove(NODE).unwrap(), boots)
    };
    let good = "--max-pods=77\n";
    let (entry, boots) = set_flags(good, 0).await;
    assert_eq!(
        (entry.phase, boots),
        (NodePhase::Completed, 2),
        "{entry:#?}"
    );
    let (entry, boots) = set_flags(BAD_FLAGS, 1).await;
    assert_eq!((entry.cause(), boots), (Some("FellBack"), 3), "{entry:#?}");

    let kept = "usr/local/.kairos/configuration/rejected";
    assert!(entry.message.unwrap().contains(kept));
    let rejected = node.written_file(&format!("{kept}/{FLAGS}"));
    assert_eq!(rejected.as_deref(), Some(BAD_FLAGS));
    assert_eq!(node.written_file(FLAGS).as_deref(), Some(good));
    let capacity = world.node(NODE).await.status.unwrap().capacity.unwrap();
    assert_eq!(capacity["pods"].0, "77");
}

async fn bad_image_undoes_itself(world: &World<NodeOpUpgrade>, nodes: &RealNodes) {
    let busybox = nodes.busybox().unwrap();
    let image = images::kairos(busybox, &release("v3.6.0"), Upgrade::Works).unwrap();
    let image = images::with_watchdog_commands(image).unwrap();
    let image = image
        .directory("etc/systemd", 0o755)
        .and_then(|image| image.file("etc/systemd/kubelet.flags", 0o644, BAD_FLAGS.as_bytes()));
    nodes.images().put(IMAGE, image.unwrap()).unwrap();

    let args = ["upgrade", IMAGE, "--rollback-on-failure=false"];
    let output = kairos_until_failed(&world.cluster, world.name(), TIMEOUT, &args).await;
    let kept = "usr/local/.kairos/image-files/rejected";
    let files = format!("1 file of the newer image was moved to /{kept}.");
    for part in ["did not join the cluster", "back on v3.5.0", &files] {
        assert!(output.contains(part), "{part}");
    }
    let node = nodes.get(NODE).unwrap();
    assert_eq!(node.written_file(FLAGS), None);
    let rejected = node.written_file(&format!("{kept}/etc-systemd.bind/kubelet.flags"));
    assert_eq!(rejected.as_deref(), Some(BAD_FLAGS));
}
