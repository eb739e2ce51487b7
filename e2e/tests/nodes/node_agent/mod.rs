//! Tests the node agent without a controller: the effect of its Pods on real nodes. The Pods are
//! built the way the nodeop-controller builds them.

mod pods;

use std::time::{Duration, Instant};

use e2e::cluster::Cluster;
use e2e::nodes::{End, Node, NodeSpec};
use e2e::operator;
use e2e::wait::TIMEOUT;
use pods::{AgentPod, Pods};
use serde_json::json;

/// Runs all cases on one cluster, because cluster startup dominates the run time. Cases on
/// different nodes run in parallel.
#[tokio::test(flavor = "multi_thread")]
async fn agent_reboots_only_named_boot_once() {
    let machine = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
    let specs = ["plain", "deaf", "dark"].map(NodeSpec::new);
    let (cluster, nodes) = Cluster::builder().start_with_nodes(&specs).await.unwrap();
    operator::agent_image(&nodes).unwrap();
    let pods = Pods::new(&cluster).await;
    let [plain, deaf, dark] = ["plain", "deaf", "dark"].map(|name| nodes.get(name).unwrap());
    tokio::join!(
        timed("plain", async {
            kubelet_leaves_settings_of_machine(plain);
            check_pod_only_reads_host(&pods, plain).await;
            agent_runs_host_shell(&pods, plain).await;
            other_boot_id_prevents_reboot(&pods, plain).await;
            node_reboots_once(&pods, plain).await;
            shutdown_does_not_wait_for_agent(&pods, plain).await;
        }),
        timed("deaf", async {
            power_cut_counts_as_reboot(&pods, deaf).await;
            ignored_reboot_is_forced(&pods, deaf).await;
        }),
        timed("dark", async {
            racing_power_cut_reboots_at_most_once(&pods, dark).await;
            power_cut_during_boot_adds_no_reboot(&pods, dark).await;
        }),
    );
    let after = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
    assert_eq!(after, machine, "the machine itself has rebooted");
}

/// The machine may already have the kubelet's values, so comparing them would prove nothing.
fn kubelet_leaves_settings_of_machine(node: &Node) {
    let mounts = node.seen_file("/proc/1/mountinfo").unwrap();
    assert!(mounts.contains(" /proc/sys ro,"), "{mounts}");
    assert!(mounts.contains("/sysctl-panic /proc/sys/kernel/panic "));
    assert_eq!(node.seen_file("/proc/sys/kernel/panic").unwrap(), "10");
}

async fn check_pod_only_reads_host(pods: &Pods, node: &Node) {
    let script = "set -e; grep -q root: $HOST_DIR/etc/shadow; \
                  ! touch $HOST_DIR/etc/check 2> /dev/null; \
                  ! touch $HOST_DIR/run/check 2> /dev/null; \
                  ! (echo 1 > $HOST_DIR/proc/sys/vm/drop_caches) 2> /dev/null; \
                  echo -n all seen > /dev/termination-log";
    pods.create("check", &pods::check(node, script)).await;
    pods.ends("check", "Succeeded").await;
    assert_eq!(pods.message("check").await, "all seen");
    assert_eq!(node.written_file("/etc/check"), None);
}

/// The image of the agent has no shell.
async fn agent_runs_host_shell(pods: &Pods, node: &Node) {
    let script = "grep -q root: /etc/shadow && ! touch /etc/check && echo -n all seen";
    let mut spec = pods::check(node, "");
    spec["containers"][0]["image"] = json!(operator::AGENT_IMAGE);
    spec["containers"][0]["command"] = json!(["/node-agent", "chroot", "--", "sh", "-c", script]);
    pods.create("shell", &spec).await;
    pods.ends("shell", "Succeeded").await;
    assert_eq!(pods.message("shell").await, "all seen");
}

async fn other_boot_id_prevents_reboot(pods: &Pods, node: &Node) {
    let pod = AgentPod::new(node, "00000000-0000-4000-8000-000000000000");
    pods.create("stale", &pod.spec()).await;
    pods.ends("stale", "Succeeded").await;
    assert_eq!(ends(node), [None]);
}

async fn node_reboots_once(pods: &Pods, node: &Node) {
    let before = node.boot_id().unwrap();
    pods.create("once", &AgentPod::new(node, &before).spec())
        .await;
    pods.ends("once", "Succeeded").await;
    assert_eq!(ends(node), [Some(End::Reboot), None]);
    assert_ne!(node.boot_id().unwrap(), before);
    pods.wait_for_log("once", "the host has rebooted").await;
}

/// At a shutdown, systemd waits 90 s for a container that ignores SIGTERM.
async fn shutdown_does_not_wait_for_agent(pods: &Pods, node: &Node) {
    let earlier = ends(node).len();
    let script = "cd /host/usr/bin && printf '#!/bin/sh\\ncat /run/system-state\\n' > systemctl && \
                  chmod 755 systemctl";
    pods.create("systemd", &pods::on_host(node, script)).await;
    pods.ends("systemd", "Succeeded").await;
    let name = "scope";
    pods.create(name, &AgentPod::new(node, &node.boot_id().unwrap()).spec())
        .await;
    pods.ends(name, "Succeeded").await;
    assert_eq!(ends(node)[earlier - 1..], [Some(End::Reboot), None]);
    let killed = node.written_file("/var/log/killed-at-shutdown").unwrap();
    assert!(!killed.contains("node-agent"), "{killed}");
}

/// Replaces the node's `reboot` with a no-op, so that the power cut comes first. The next case also
/// depends on this.
async fn power_cut_counts_as_reboot(pods: &Pods, node: &Node) {
    let script = "cd /host/usr/sbin && ln -sf /bin/true reboot";
    pods.create("deafen", &pods::on_host(node, script)).await;
    pods.ends("deafen", "Succeeded").await;
    let name = "cut";
    pods.create(name, &AgentPod::new(node, &node.boot_id().unwrap()).spec())
        .await;
    pods.wait_for_log(name, "asking the host to reboot").await;
    node.power_cut().await.unwrap();
    node.power_on().await.unwrap();
    pods.ends(name, "Succeeded").await;
    assert_eq!(ends(node), [Some(End::PowerCut), None]);
}

async fn ignored_reboot_is_forced(pods: &Pods, node: &Node) {
    let name = "forced";
    let boot = node.boot_id().unwrap();
    let pod = AgentPod::new(node, &boot).argument("--grace-seconds=4");
    let started_at = Instant::now();
    pods.create(name, &pod.spec()).await;
    pods.ends(name, "Succeeded").await;
    assert_eq!(ends(node), [Some(End::PowerCut), Some(End::Reboot), None]);
    let boot = node.boots().unwrap()[2]
        .started
        .elapsed()
        .unwrap_or_default();
    let waited = started_at.elapsed().saturating_sub(boot);
    // Boot times have a precision of one second.
    assert!(waited >= Duration::from_secs(3), "forced after {waited:?}");
}

/// The power fails before or during the reboot. The node must not reboot again when it is back.
async fn racing_power_cut_reboots_at_most_once(pods: &Pods, node: &Node) {
    let name = "dark";
    pods.create(name, &AgentPod::new(node, &node.boot_id().unwrap()).spec())
        .await;
    node.power_cut().await.unwrap();
    node.power_on().await.unwrap();
    node.wait_ready().await.unwrap();
    pods.ends(name, "Succeeded").await;
    let ends = ends(node);
    assert!(
        ends.iter().filter(|end| **end == Some(End::Reboot)).count() <= 1,
        "{ends:?}"
    );
    assert_eq!(ends.last(), Some(&None), "{ends:?}");
}

async fn power_cut_during_boot_adds_no_reboot(pods: &Pods, node: &Node) {
    let earlier = ends(node).len() - 1;
    let name = "dark-again";
    pods.create(name, &AgentPod::new(node, &node.boot_id().unwrap()).spec())
        .await;
    let deadline = Instant::now() + TIMEOUT;
    while ends(node).len() == earlier + 1 {
        assert!(Instant::now() < deadline, "{:?}", ends(node));
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    node.power_cut().await.unwrap();
    node.power_on().await.unwrap();
    pods.ends(name, "Succeeded").await;
    assert_eq!(
        ends(node)[earlier..],
        [Some(End::Reboot), Some(End::PowerCut), None]
    );
}

/// Returns how each boot of the node has ended.
fn ends(node: &Node) -> Vec<Option<End>> {
    let boots = node.boots().unwrap();
    boots.iter().map(|boot| boot.end).collect()
}

/// Prints the duration of the cases, to find slow ones.
async fn timed(case: &str, future: impl Future<Output = ()>) {
    let start = Instant::now();
    future.await;
    eprintln!("{case}: {:.1} s", start.elapsed().as_secs_f32());
}
