//! Tests a node that loses its network after its command exits but before the kubelet reports the
//! result.

use std::time::Duration;

use api_types::nodeop::{NodeStep, Phase, RebootStatus};
use e2e::nodes::End;
use serde_json::json;

use super::fixture::NODES;
use super::on_nodes;

/// Time for which the test checks that the node does not reboot.
const SILENCE: Duration = Duration::from_secs(6);
/// The command writes the first file, and exits once the test has written the second.
const STARTED: &str = "/var/lib/stall-started";
const GO: &str = "/var/lib/stall-go";
/// The command writes this file last.
const DONE: &str = "/var/lib/stall-done";

/// The command has succeeded, but the controller does not know that yet.
#[test]
fn stalled_kubelet_gets_no_reboot() {
    on_nodes(&[NODES[1]], async |fixture| {
        let name = NODES[1];
        let node = fixture.node(name);
        let before = fixture.ends(name).len();
        let boot = node.boot_id().unwrap();
        let spec = json!({
            "command": ["sh", "-c", format!(
                "touch /host{STARTED}; until test -e /host{GO}; do sleep 1; done; touch /host{DONE}"
            )],
            "cordon": true, "rebootOnSuccess": true,
            "nodeSelector": {"matchLabels": {"kubernetes.io/hostname": name}},
        });
        fixture.create("stalled", spec).await;
        fixture.wait_for_file(name, STARTED).await;
        let running = |entry: &api_types::nodeop::NodeStatus| entry.step == Some(NodeStep::Running);
        fixture
            .world
            .entry("stalled", name, "its Job runs", running)
            .await;
        node.unplug().await.unwrap();
        node.write_seen_file(GO, "").unwrap();
        fixture.wait_for_file(name, DONE).await;

        let end = tokio::time::Instant::now() + SILENCE;
        while tokio::time::Instant::now() < end {
            assert_eq!(node.boot_id().unwrap(), boot, "rebooted without a result");
            let pods = fixture.reboot_pods("stalled").await;
            assert!(pods.is_empty(), "the Job was not seen complete");
            let entry = fixture.world.status("stalled").await.node_statuses[name].clone();
            assert_eq!(entry.step, Some(NodeStep::Running), "{entry:#?}");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }

        node.plug_in().await.unwrap();
        let status = fixture.finished("stalled").await;
        assert_eq!(status.phase, Some(Phase::Completed), "{status:#?}");
        let entry = &status.node_statuses[name];
        assert_eq!(entry.reboot_status, Some(RebootStatus::Completed));
        let ends = &fixture.ends(name)[before - 1..];
        assert_eq!(ends, [Some(End::Reboot), None], "one reboot, after it");
    });
}
