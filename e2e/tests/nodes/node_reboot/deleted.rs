//! Tests an operation that is deleted after its agent has asked the host to reboot.

use api_types::names::ANNOTATION_UNVERIFIED_COMMANDS;
use api_types::nodeop::NodeOp;
use e2e::nodes::End;
use e2e::wait;
use serde_json::json;

use super::fixture::NODES;
use super::on_nodes;

/// Seconds that the host takes to shut down: longer than a Pod usually takes to terminate.
const GOES_DOWN_SECONDS: u32 = 12;

/// The node still looks healthy, and its reboot Pod unnecessary. The controller must not
/// release the node before it is back.
#[test]
fn deleted_operation_holds_rebooting_node() {
    on_nodes(&[NODES[2]], async |fixture| {
        let name = NODES[2];
        let node = fixture.node(name);
        let before = fixture.ends(name).len();
        let boot = node.boot_id().unwrap();
        // This `reboot` returns immediately and shuts down later, as under systemd. It first
        // restores the original binary.
        let reboot = format!(
            "#!/bin/sh\nln -sf /usr/bin/busybox /usr/sbin/reboot\necho asked > /var/lib/asked\n\
             (sleep {GOES_DOWN_SECONDS}; exec /usr/sbin/reboot) > /dev/null 2>&1 < /dev/null &\n"
        );
        let script = "rm /host/usr/sbin/reboot && printf '%s' \"$0\" > /host/usr/sbin/reboot && \
                      chmod 755 /host/usr/sbin/reboot";
        let spec = json!({
            "command": ["sh", "-c", script, reboot], "cordon": true, "rebootOnSuccess": true,
            "nodeSelector": {"matchLabels": {"kubernetes.io/hostname": name}},
        });
        fixture.create("given-up", spec).await;
        fixture.wait_for_file(name, "/var/lib/asked").await;
        fixture.world.delete("given-up").await;
        let went_down = wait::until(async || {
            let cordoned = fixture.is_cordoned(name).await;
            // The node may have come back between the two requests.
            let is_back = node.boot_id().unwrap() != boot;
            assert!(cordoned || is_back, "released while it was going down");
            is_back
        });
        assert!(went_down.await, "never went down");
        node.wait_ready().await.unwrap();
        fixture.world.is_gone::<NodeOp>("given-up").await;
        let ends = &fixture.ends(name)[before - 1..];
        assert_eq!(ends, [Some(End::Reboot), None], "one reboot");
        assert!(
            !fixture.is_cordoned(name).await,
            "released when it is up again"
        );
        assert_eq!(fixture.reboot_pods("given-up").await, []);
        // No Pod has verified the change, so the next NodeOp of this name must not skip the node.
        let marks = fixture
            .take_annotation(name, ANNOTATION_UNVERIFIED_COMMANDS)
            .await;
        assert!(marks.contains("given-up"), "{marks}");
    });
}
