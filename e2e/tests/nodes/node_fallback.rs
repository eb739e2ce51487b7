//! A worker whose kubelet reads its flags from a persistent directory. It comes back by itself from
//! an image that has bad flags there (G12).

use std::time::Duration;

use api_types::nodeopupgrade::NodeOpUpgrade;
use e2e::cluster::Cluster;
use e2e::images::{self, Upgrade};
use e2e::nodes::{NodeSpec, RealNodes};
use e2e::operator::Spec;
use e2e::plugin::kairos_until_failed;
use e2e::world::World;

const NODE: &str = "worker";
const IMAGE: &str = "registry.example.com/kairos:bad-flags";
/// The node's file with further flags for its kubelet, as the persistent partition has it.
const FLAGS: &str = "usr/local/.state/etc-systemd.bind/kubelet.flags";
const BAD_FLAGS: &str = "--no-such-flag\n";
const TIMEOUT: Duration = Duration::from_mins(8);

fn release(version: &str) -> String {
    format!("KAIROS_ID=\"kairos\"\nKAIROS_VERSION=\"{version}\"\n")
}

#[tokio::test(flavor = "multi_thread")]
async fn node_comes_back_from_bad_kubelet_flags() {
    let spec = NodeSpec::new(NODE)
        .label("kairos.io/managed", "true")
        .runs_watchdog()
        .kairos_release(release("v3.5.0"));
    let (cluster, nodes) = Cluster::builder()
        .controllers([Spec::nodeop_with_priority(), Spec::upgrade()])
        .start_with_nodes(&[spec])
        .await
        .unwrap();
    let world = World::<NodeOpUpgrade>::new(&cluster, "fallback").await;
    bad_image_undoes_itself(&world, &nodes).await;
}

async fn bad_image_undoes_itself(world: &World<NodeOpUpgrade>, nodes: &RealNodes) {
    let busybox = nodes.busybox().unwrap();
    let image = images::kairos(busybox, &release("v3.6.0"), Upgrade::Works).unwrap();
    let image = images::with_watchdog_commands(image).unwrap();
    let image = image
        .directory("etc/systemd", 0o755)
        .and_then(|image| image.file("etc/systemd/kubelet.flags", 0o644, BAD_FLAGS.as_bytes()));
    nodes.images().put(IMAGE, image.unwrap()).unwrap();

    let args = ["upgrade", IMAGE];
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
