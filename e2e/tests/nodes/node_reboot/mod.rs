//! Tests complete operations on real nodes: preflight, cordon, drain, command, reboot, reboot
//! confirmation and verify. Also tests pull secrets, a stalled kubelet and power failures.

mod deleted;
mod fixture;
mod private;
mod registry;
mod stall;
mod workload;

use api_types::names::ANNOTATION_UNVERIFIED_COMMANDS;
use api_types::nodeop::{NodePhase, NodeReason, Phase, RebootStatus};
use e2e::nodes::{End, NodeSpec};
use e2e::shared::SharedCluster;
use fixture::{Fixture, NODES};
use serde_json::json;
use workload::Workload;

static CLUSTER: SharedCluster = SharedCluster::new(node_specs, &[]);

fn node_specs() -> Vec<NodeSpec> {
    vec![
        private::node(),
        NodeSpec::new(NODES[1]),
        NodeSpec::new(NODES[2]),
    ]
}

/// Runs a test that has these nodes to itself, and checks that it leaves them in service.
fn on_nodes(reserved: &[&'static str], test: impl AsyncFnOnce(&Fixture<'_>)) {
    let boot_id = || std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
    let before = boot_id();
    CLUSTER.run(reserved, async |world, nodes| {
        let fixture = Fixture { world, nodes };
        test(&fixture).await;
        fixture.assert_released(reserved).await;
    });
    assert_eq!(boot_id(), before, "the machine itself has rebooted");
}

/// Applies the example from `deploy` unchanged.
#[test]
fn example_reboots_serially_and_respects_pdb() {
    on_nodes(&NODES, async |fixture| {
        let before = NODES.map(|node| fixture.ends(node).len());
        let workload = Workload::start(fixture, 2, 1).await;
        let example = include_str!("../../../../deploy/examples/nodeop-reboot.yaml");
        let name = fixture.world.apply(example).await;
        let status = fixture.finished(&name).await;
        assert_eq!(status.phase, Some(Phase::Completed), "{status:#?}");
        for (node, before) in NODES.into_iter().zip(before) {
            assert_eq!(
                status.node_statuses[node].reboot_status,
                Some(RebootStatus::Completed)
            );
            let ends = &fixture.ends(node)[before - 1..];
            assert_eq!(ends, [Some(End::Reboot), None], "{node}");
            assert_eq!(
                fixture
                    .node(node)
                    .written_file("/usr/local/patched")
                    .as_deref(),
                Some("patched\n")
            );
        }
        let starts = NODES.map(|node| fixture.last_boot(node).started);
        assert!(
            starts[0] < starts[1].min(starts[2]),
            "control plane first: {starts:?}"
        );
        fixture.assert_released(&NODES).await;
        fixture.assert_one_job_per_node(&name).await;
        let fewest = workload.fewest_ready();
        assert!(
            fewest >= 1,
            "the PDB requires one Pod at all times, but {fewest} were Ready"
        );
        let evictions = fixture.evictions();
        assert!(
            evictions > 0,
            "the workload was never moved: nothing was shown"
        );
        workload.stop(fixture).await;
    });
}

/// A corrected operation can follow the failed one.
#[test]
fn failed_command_reboots_nothing() {
    on_nodes(&NODES, async |fixture| {
        let before = NODES.map(|node| fixture.ends(node).len());
        let spec = json!({
            "command": ["sh", "-c", "echo no space left; exit 3"], "backoffLimit": 0,
            "concurrency": 1, "stopOnFailure": true, "cordon": true, "rebootOnSuccess": true,
        });
        fixture.create("failing", spec).await;
        let status = fixture.finished("failing").await;
        assert_eq!(status.phase, Some(Phase::Failed));
        let entry = &status.node_statuses[NODES[0]];
        assert_eq!(entry.phase, NodePhase::Failed);
        assert_eq!(entry.reboot_status, Some(RebootStatus::Cancelled));
        let message = entry.message.as_deref().unwrap();
        assert!(message.contains("no space left"), "{message}");
        assert_eq!(status.node_statuses.len(), 1, "the rest is untouched");
        assert!(
            fixture.is_cordoned(NODES[0]).await,
            "a failed node stays cordoned"
        );

        let spec = json!({
            "command": ["true"], "concurrency": 1, "stopOnFailure": true, "cordon": true,
            "nodeSelector": {"matchLabels": {"kubernetes.io/hostname": NODES[0]}},
        });
        fixture.create("corrected", spec).await;
        let status = fixture.finished("corrected").await;
        assert_eq!(status.phase, Some(Phase::Completed), "{status:#?}");
        // The second NodeOp has not rebooted the node, so the mark of the failure stays.
        let marks = fixture
            .take_annotation(NODES[0], ANNOTATION_UNVERIFIED_COMMANDS)
            .await;
        assert!(marks.contains("failing"), "{marks}");
        fixture.assert_released(&NODES).await;
        assert_eq!(
            NODES.map(|node| fixture.ends(node).len()),
            before,
            "no node has rebooted"
        );
    });
}

#[test]
fn command_that_reboots_its_node_runs_once() {
    on_nodes(&[NODES[2]], async |fixture| {
        let node = NODES[2];
        // The first line makes sure that `reboot` signals the init process of a test node.
        let script = "grep -q /usr/local/lib/node/init.sh /proc/1/cmdline
            echo 1 >> /host/var/lib/own-reboots
            until test -e /host/var/lib/reboot-now; do sleep 1; done
            reboot; sleep 600";
        let spec = json!({
            "command": ["sh", "-ec", script],
            "nodeSelector": {"matchLabels": {"kubernetes.io/hostname": node}},
        });
        let before = fixture.ends(node).len();
        fixture.create("own", spec).await;
        fixture.wait_for_running_command("own").await;
        let host = fixture.node(node);
        host.write_seen_file("/var/lib/reboot-now", "").unwrap();
        let status = fixture.finished("own").await;
        let entry = &status.node_statuses[node];
        assert_eq!(entry.reason, Some(NodeReason::Rebooted), "{entry:#?}");
        assert_eq!(host.written_file("/var/lib/own-reboots").unwrap(), "1\n");
        assert_eq!(fixture.ends(node)[before - 1..], [Some(End::Reboot), None]);
    });
}

/// The command may have rebooted the node itself, and would keep doing so forever.
#[test]
fn power_cut_during_command_is_not_retried() {
    on_nodes(&[NODES[2]], async |fixture| {
        let node = NODES[2];
        let spec = json!({
            "command": ["sh", "-c", "echo 1 >> /host/var/lib/tries; sleep 600"], "cordon": true,
            "rebootOnSuccess": true, "backoffLimit": 3, "uncordonOnFailure": true,
            "nodeSelector": {"matchLabels": {"kubernetes.io/hostname": node}},
        });
        let before = fixture.ends(node).len();
        fixture.create("dark", spec).await;
        fixture.wait_for_file(node, "/var/lib/tries").await;
        // If the kubelet has not recorded the start of the command, it neither restarts the command
        // nor fails the Pod.
        fixture.wait_for_running_command("dark").await;
        fixture.node(node).power_cut().await.unwrap();
        fixture.node(node).power_on().await.unwrap();
        let status = fixture.finished("dark").await;
        let entry = &status.node_statuses[node];
        assert_eq!(entry.reason, Some(NodeReason::Rebooted), "{entry:#?}");
        let tries = fixture.node(node).written_file("/var/lib/tries");
        assert_eq!(tries.as_deref(), Some("1\n"), "the command ran once");
        let ends = &fixture.ends(node)[before - 1..];
        assert_eq!(ends, [Some(End::PowerCut), None], "no reboot of ours");
        let marks = fixture
            .take_annotation(node, ANNOTATION_UNVERIFIED_COMMANDS)
            .await;
        assert!(marks.contains("dark"), "{marks}");
    });
}
