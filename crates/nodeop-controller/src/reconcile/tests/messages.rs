//! Provokes each wait and each failure, and keeps what an administrator then reads in one snapshot.
//! Review a change of it as text: the cause, the state of the node, and one next step.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use api_types::agent::{OTHER_BOOT, RebootCode, StepResult};
use api_types::names::{AGENT_CONTAINER, ANNOTATION_PENDING_VERIFICATION};
use strum::IntoEnumIterator as _;

use super::*;
use crate::state::reason::WaitReason;

/// Maximum length of a message, with the short names and quotations of these tests.
const MAX_CHARACTERS: usize = 400;
/// Longer than every default timeout.
const THREE_HOURS: u64 = 3 * 3600;
const TWO_NODES: &[&str] = &["a", "b"];

/// The messages so far.
#[derive(Default)]
struct Log {
    text: String,
    reasons: BTreeSet<&'static str>,
}

impl Log {
    /// Reconciles, and records the phase, the reason and the message that `kubectl get` shows, and
    /// the messages of nodes in progress that it leaves out.
    async fn record(&mut self, world: &mut World, situation: &str) {
        for _ in 0..2 {
            drop(world.reconcile().await);
        }
        let status = world.status();
        let reason = &conditions::find(&status.conditions, types::READY)
            .unwrap()
            .reason;
        let phase = status.phase.unwrap();
        let message = status.message.unwrap();
        writeln!(self.text, "\n# {situation}\n{phase:?}, {reason}: {message}").unwrap();
        for (name, entry) in &status.node_statuses {
            let own = entry.message.as_deref().unwrap_or_default();
            if entry.phase == NodePhase::Running && !message.contains(own) {
                writeln!(self.text, "  {name}: {own}").unwrap();
            }
        }
        let reasons = status
            .node_statuses
            .values()
            .filter_map(|entry| entry.reason)
            .map(<&str>::from);
        self.reasons.extend(reasons);
    }

    /// Records a wait, and the failure at its deadline.
    async fn record_until_timeout(&mut self, world: &mut World, situation: &str) {
        self.record(world, situation).await;
        world.reconcile_after(THREE_HOURS).await;
        world.end_jobs("Failed");
        self.record(world, &format!("{situation}, until the timeout"))
            .await;
    }
}

/// Returns a cluster in which the first node has reached this step of an operation that drains and
/// reboots, and stops at the first failure.
async fn at_step(step: NodeStep, nodes: &[&str]) -> World {
    let fields = json!({
        "stopOnFailure": true, "activeDeadlineSeconds": 7200, "minReadySeconds": 60,
        "imagePullSecrets": [{"name": "login"}], "verify": {"command": ["check"]},
    });
    let mut world = World::new(&with(with_preflight(drain_and_reboot()), &fields), nodes);
    world.reach(nodes[0], step).await;
    world
}

/// Returns such a cluster in which the Pod of the command has these containers.
async fn with_command(containers: &[Value]) -> World {
    let world = at_step(NodeStep::Running, TWO_NODES).await;
    add_pod_of_job(
        &world,
        &json!({"phase": "Running", "containerStatuses": containers}),
    );
    world
}

async fn before_any_node(log: &mut Log) {
    let no_match = json!({"nodeSelector": {"matchLabels": {"no": "such"}}});
    let invalid = json!({"maintenanceWindows": [{"schedule": "at night", "duration": "1h"}]});
    for (situation, fields) in [
        ("paused", json!({"paused": true})),
        ("outside the window", closed_window()),
        ("invalid schedule", invalid),
        ("no node matches", no_match),
        ("health check of an unknown kind", failing_health_check()),
        (
            "missing CronJob",
            json!({"beforeFirstNode": {"cronJob": "backup"}}),
        ),
    ] {
        let mut world = World::new(&with(plain(), &fields), TWO_NODES);
        log.record(&mut world, situation).await;
    }
    let mut world = World::new(&cordon(), &["a"]);
    protect(&world, "a", Some("true"));
    log.record(&mut world, "all nodes are protected").await;
    let mut world = World::new(&cordon(), &["a"]);
    world.reject("POST /api/v1/namespaces/shop/pods", 403);
    log.record(&mut world, "a policy rejects Pods").await;
    let mut world = World::new(&cordon(), &["a"]);
    world.forget_agent_image();
    log.record(&mut world, "no image of the node agent").await;
    let mut world = World::new(&cordon(), &["a"]);
    world.set_ready("a", false);
    log.record_until_timeout(&mut world, "the node is down")
        .await;
}

async fn in_the_preflight(log: &mut Log) {
    let mut world = at_step(NodeStep::Preflight, &["a"]).await;
    set_state(&world, "-preflight", "Pending", &pull_fails());
    log.record(&mut world, "the image cannot be pulled").await;
    let pod = world.get(&world.paths("-preflight")[0]);
    let event = json!({
        "metadata": {"name": "e", "namespace": "shop"}, "type": "Warning",
        "involvedObject": {"kind": "Pod", "uid": pod["metadata"]["uid"]},
        "reason": "FailedToRetrieveImagePullSecret",
        "message": "Unable to retrieve some image pull secrets (login); attempting to pull",
    });
    world.put("/api/v1/namespaces/shop/events/e", event);
    log.record(&mut world, "the pull Secret is missing").await;

    let no_config = json!({"reason": "CreateContainerConfigError", "message": "no ConfigMap c"});
    for (situation, state) in [
        ("a Pod cannot start", json!({"waiting": no_config})),
        ("the preflight hangs", json!({"running": {}})),
    ] {
        let mut world = at_step(NodeStep::Preflight, &["a"]).await;
        set_state(&world, "-preflight", "Pending", &state);
        log.record_until_timeout(&mut world, situation).await;
    }
    for (situation, output) in [
        ("the preflight fails", "no space left"),
        (
            "the node agent rejects the image",
            "KubernetesSkew; CAUSE.\nnext step: NEXT STEP.",
        ),
        (
            "another architecture",
            "WrongArchitecture; CAUSE.\nnext step: NEXT STEP.",
        ),
    ] {
        let mut world = at_step(NodeStep::Preflight, TWO_NODES).await;
        world.end_pods("-preflight", 1, output);
        log.record(&mut world, situation).await;
    }
    let mut world = at_step(NodeStep::Preflight, &["a"]).await;
    let claim = json!({"metadata": {"annotations": {ANNOTATION_CLAIMED_BY: "shop/other@uid-9"}}});
    world.patch(&node_path("a"), claim);
    log.record(&mut world, "another operation has the node")
        .await;

    let mut world = at_step(NodeStep::Preflight, &["a"]).await;
    let node = world.get(&node_path("a"));
    let pending = json!({"operation": "shop/other@uid-9", "fallback": {
        "image": "os:v2", "seconds": 1800, "versions": "", "hasForeignCordon": false,
        "bootID": node["status"]["nodeInfo"]["bootID"], "time": world.now(),
    }});
    let annotations = json!({ANNOTATION_PENDING_VERIFICATION: pending.to_string()});
    world.patch(
        &node_path("a"),
        json!({"metadata": {"annotations": annotations}}),
    );
    set_state(&world, "-preflight", "Pending", &pull_fails());
    log.record(&mut world, "the node is going to fall back")
        .await;
}

async fn in_the_drain(log: &mut Log) {
    let mut world = at_step(NodeStep::Preflight, TWO_NODES).await;
    add_workload(&world, "a", &json!([]));
    world.end_pods("-preflight", 0, "");
    log.record(&mut world, "a PDB can never allow an eviction")
        .await;
    let mut world = at_step(NodeStep::Preflight, TWO_NODES).await;
    add_protected_workload(&world, "a");
    world.end_pods("-preflight", 0, "");
    log.record_until_timeout(&mut world, "a PDB blocks the drain")
        .await;
    let mut world = at_step(NodeStep::Preflight, TWO_NODES).await;
    world.reject("PATCH /api/v1/nodes/a", 403);
    world.end_pods("-preflight", 0, "");
    log.record(&mut world, "a policy rejects the cordon").await;
    let mut world = World::new(&reboot(), &["cp-1", "cp-2"]);
    world.set_ready("cp-2", false);
    world.reach("cp-1", NodeStep::Draining).await;
    log.record_until_timeout(&mut world, "another control-plane node is down")
        .await;
}

async fn with_workloads(log: &mut Log) {
    let mut world = rolling(TWO_NODES, &json!({"concurrency": 0}));
    deploy(&world, "StatefulSet", "db", &["a", "b", "x"], &pinned());
    set_pdb(&world, "db", Pdb::with_pods(3).requiring(2).healthy(3));
    settle(&mut world).await;
    log.record(&mut world, "two nodes share a PDB").await;
    let mut world = at_step(NodeStep::Preflight, TWO_NODES).await;
    let leaving = json!({"metadata": {"deletionTimestamp": world.now(), "finalizers": ["slow"]}});
    deploy(&world, "ReplicaSet", "web", &["a"], &leaving);
    world.end_pods("-preflight", 0, "");
    log.record(&mut world, "an evicted Pod terminates").await;
    let mut world = broken_daemon_set(TWO_NODES).await;
    log.record_until_timeout(&mut world, "a DaemonSet does not come back")
        .await;
    let mut world = draining_upgrade(TWO_NODES, &json!({}));
    world.reach("a", NodeStep::Verifying).await;
    let taint = json!({"key": "kernel", "effect": "NoSchedule"});
    world.patch(&node_path("a"), json!({"spec": {"taints": [taint]}}));
    pass_verification(&mut world).await;
    log.record_until_timeout(&mut world, "a node returns with a taint")
        .await;
    let mut world = draining_upgrade(TWO_NODES, &json!({}));
    deploy(&world, "Deployment", "web", &["b"], &json!({}));
    world.reach("a", NodeStep::Verifying).await;
    set_pod_ready(&world, "web-0", false);
    pass_verification(&mut world).await;
    log.record_until_timeout(&mut world, "an application breaks on another node")
        .await;
    world.reconcile_after(12 * 3600).await;
    log.record(&mut world, "that application stays down").await;
    let mut world = broken("StatefulSet", "db", TWO_NODES).await;
    log.record_until_timeout(&mut world, "a database does not come back")
        .await;
    let mut world = draining_upgrade(TWO_NODES, &json!({}));
    deploy(&world, "Deployment", "web", &["b"], &json!({}));
    complete(&mut world, "a").await;
    log.record(&mut world, "an evicted Pod has no replacement yet")
        .await;
    add_unready_pod(&world, "Deployment", "web-1", "a");
    set_state(
        &world,
        "web-1",
        "Running",
        &json!({"waiting": {"reason": "CrashLoopBackOff"}}),
    );
    log.record_until_timeout(&mut world, "an evicted Pod crashes on an upgraded node")
        .await;
}

async fn with_refused_pods(log: &mut Log) {
    let mut world = lost_replica(&["a", "b", "c"], "CAUSE").await;
    log.record_until_timeout(&mut world, "an evicted Pod is not replaced")
        .await;
    let mut world = lost_replica(&["a", "b"], "CAUSE").await;
    log.record(&mut world, "only one Pod is left").await;
    claim(&world, "a", OTHER);
    log.record(&mut world, "the node of the evicted Pod is in progress")
        .await;
    let mut world = rolling(TWO_NODES, &json!({}));
    deploy(&world, "Deployment", "web", &["a", "a"], &json!({}));
    refuse_pods(&world, "CAUSE");
    run_for(&mut world, 120).await;
    log.record_until_timeout(&mut world, "the last Pod is on the same node")
        .await;
    let mut world = rolling(TWO_NODES, &json!({"excludeNodes": ["b"]}));
    deploy(&world, "Deployment", "web", &["a"], &json!({}));
    refuse_pods(&world, "CAUSE");
    world.reach("a", NodeStep::Verifying).await;
    wait_out_workload_timeout(&mut world).await;
    log.record(&mut world, "a Pod of the last node is not replaced")
        .await;
}

async fn in_the_command(log: &mut Log) {
    let mut world = World::new(&cordon(), &["a"]);
    world.reject("POST /apis/batch", 403);
    world.reach("a", NodeStep::Starting).await;
    log.record_until_timeout(&mut world, "a policy rejects the Job")
        .await;
    let exited = json!({"terminated": {"exitCode": 3, "message": "no such file"}});
    let mut world = with_command(&[container("nodeop", &exited)]).await;
    log.record(&mut world, "the command fails").await;
    world.end_jobs("Failed");
    log.record(&mut world, "the command fails for the last time")
        .await;

    let mut world = at_step(NodeStep::Running, TWO_NODES).await;
    let expired = json!({"type": "Failed", "status": "True", "reason": "DeadlineExceeded"});
    let status = json!({"status": {"failed": 1, "conditions": [expired]}});
    world.patch(&world.paths("/jobs/")[0], status);
    log.record(&mut world, "the command exceeds its deadline")
        .await;

    let mut world = at_step(NodeStep::Running, TWO_NODES).await;
    world.reconcile_after(300).await;
    log.record_until_timeout(&mut world, "the Job gets no Pod")
        .await;
    let mut world = at_step(NodeStep::Running, TWO_NODES).await;
    world.remove(&world.paths("/jobs/")[0]);
    world.reconcile_after(10).await;
    log.record(&mut world, "the Job is deleted").await;
    let mut world = at_step(NodeStep::Running, TWO_NODES).await;
    world.remove(&node_path("a"));
    log.record(&mut world, "the Node is deleted").await;
    let mut world = at_step(NodeStep::Running, TWO_NODES).await;
    world.set_ready("a", false);
    log.record_until_timeout(&mut world, "the node goes down during the command")
        .await;

    let mut world = with_command(&[]).await;
    world.reconcile_after(15).await;
    log.record(&mut world, "the Pod of the command starts slowly")
        .await;
    let running = json!({"running": {}});
    let mut world = with_command(&[
        container("nodeop", &succeeded()),
        container("mesh", &running),
    ])
    .await;
    log.record(&mut world, "a sidecar keeps running").await;
    let mut world = with_command(&[container("nodeop", &running)]).await;
    world.patch(
        JOB_POD,
        json!({"metadata": {"deletionTimestamp": world.now(), "finalizers": ["stuck"]}}),
    );
    world.reconcile_after(60).await;
    log.record_until_timeout(&mut world, "the Pod does not terminate")
        .await;
    let other_boot = json!({"exitCode": OTHER_BOOT, "message": "CAUSE.\nnext step: NEXT STEP."});
    let mut world = with_command(&[container(
        AGENT_CONTAINER,
        &json!({"terminated": other_boot}),
    )])
    .await;
    world.end_jobs("Failed");
    log.record(&mut world, "the node reboots during the command")
        .await;
}

async fn in_the_reboot(log: &mut Log) {
    let mut world = at_step(NodeStep::Running, TWO_NODES).await;
    world.patch(NODE_OP, json!({"spec": {"paused": true}}));
    world.end_jobs("Complete");
    log.record(&mut world, "paused before the reboot").await;
    protect(&world, "a", Some("true"));
    world.patch(NODE_OP, json!({"spec": {"paused": false}}));
    log.record(&mut world, "protected before the reboot").await;

    let mut world = at_step(NodeStep::Running, TWO_NODES).await;
    let volume = json!({"metadata": {"name": "v"}, "spec": {"claimRef": {"namespace": "shop", "name": "v"}}});
    world.put("/api/v1/persistentvolumes/v", volume);
    let attached =
        json!({"attacher": "csi", "nodeName": "a", "source": {"persistentVolumeName": "v"}});
    let attachment = json!({"metadata": {"name": "v"}, "spec": attached});
    world.put("/apis/storage.k8s.io/v1/volumeattachments/v", attachment);
    world.end_jobs("Complete");
    log.record(&mut world, "a volume is still attached").await;

    let mut world = at_step(NodeStep::Running, TWO_NODES).await;
    add_protected_workload(&world, "a");
    world.end_jobs("Complete");
    log.record_until_timeout(&mut world, "a new Pod holds the reboot")
        .await;
    let mut world = at_step(NodeStep::Running, &["cp-1", "cp-2"]).await;
    world.set_ready("cp-2", false);
    world.end_jobs("Complete");
    log.record_until_timeout(&mut world, "another control-plane node holds the reboot")
        .await;

    let mut world = at_step(NodeStep::Running, &["cp-1", "cp-2"]).await;
    let claim = json!({"metadata": {"annotations": {ANNOTATION_CLAIMED_BY: "shop/other@uid-9"}}});
    world.patch(&node_path("cp-2"), claim);
    world.end_jobs("Complete");
    log.record(
        &mut world,
        "another operation disrupts a control-plane node",
    )
    .await;

    let mut world = at_step(NodeStep::Rebooting, TWO_NODES).await;
    let message = StepResult::new(RebootCode::RequestFailed, "CAUSE").to_string();
    let agent = container(
        AGENT_CONTAINER,
        &json!({"terminated": {"exitCode": 1, "message": message}}),
    );
    world.patch(
        &world.paths("-reboot")[0],
        json!({"status": {"containerStatuses": [agent]}}),
    );
    log.record_until_timeout(&mut world, "the host rejects the reboot")
        .await;
    let mut world = at_step(NodeStep::Rebooting, TWO_NODES).await;
    world.set_ready("a", false);
    log.record_until_timeout(&mut world, "the node does not come back")
        .await;
    let mut world = deleted_control_plane_node(&json!({})).await;
    log.record_until_timeout(&mut world, "a rebooting control-plane Node is deleted")
        .await;
}

async fn after_the_reboot(log: &mut Log) {
    for (situation, output) in [
        ("the verification fails", "no such file"),
        (
            "the node agent finds the previous image",
            "FellBack v1; CAUSE.\nnext step: NEXT STEP.",
        ),
    ] {
        let mut world = at_step(NodeStep::Verifying, TWO_NODES).await;
        world.end_pods("-verify", 1, output);
        log.record(&mut world, situation).await;
    }
    let mut world = at_step(NodeStep::Verifying, TWO_NODES).await;
    log.record_until_timeout(&mut world, "no Pod starts after the reboot")
        .await;
    let mut world = at_step(NodeStep::Soaking, TWO_NODES).await;
    world.set_ready("a", false);
    log.record_until_timeout(&mut world, "the node goes down after its verification")
        .await;
    let mut world = World::new(&continuing(reboot()), TWO_NODES);
    world.reach("a", NodeStep::Verifying).await;
    world.reach("b", NodeStep::Running).await;
    world.set_ready("a", false);
    world.end_jobs("Complete");
    log.record_until_timeout(&mut world, "an earlier node goes down")
        .await;
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn all_situations() -> Log {
    let mut log = Log::default();
    Box::pin(before_any_node(&mut log)).await;
    Box::pin(in_the_preflight(&mut log)).await;
    Box::pin(in_the_drain(&mut log)).await;
    Box::pin(with_workloads(&mut log)).await;
    Box::pin(with_refused_pods(&mut log)).await;
    Box::pin(in_the_command(&mut log)).await;
    Box::pin(in_the_reboot(&mut log)).await;
    Box::pin(after_the_reboot(&mut log)).await;
    log
}

#[test]
fn waits_and_failures_have_short_messages() {
    // Without optimization, a function has a copy of the reconcile's future for each call.
    let thread = std::thread::Builder::new().stack_size(64 << 20);
    let mut log = thread.spawn(all_situations).unwrap().join().unwrap();
    let unseen: Vec<WaitReason> = WaitReason::iter()
        .filter(|reason| {
            !log.reasons
                .contains(<&str>::from(NodeReason::from(*reason)))
        })
        .collect();
    // A new wait shows up here until it has a situation.
    writeln!(log.text, "\n# waits that are not shown above\n{unseen:?}").unwrap();
    insta::with_settings!({prepend_module_to_snapshot => false}, {
        insta::assert_snapshot!("messages", log.text.trim_start());
    });
    let too_long: Vec<&str> = log
        .text
        .lines()
        .filter(|line| line.len() > MAX_CHARACTERS)
        .collect();
    assert!(too_long.is_empty(), "{too_long:#?}");
    assert!(!log.text.contains(';'), "write sentences, not chains");
}
