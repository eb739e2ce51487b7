//! Follows docs/configuration.md on a server and a worker, and moves a user's own NodeOp to a
//! NodeConfig. Also ends a guarded NodeOp early. Scripts stand in for Kairos and for k3s.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use api_types::nodeop::{NodeOp, NodePhase, NodeReason, NodeStatus};
use e2e::cluster::Cluster;
use e2e::nodes::{NodeSpec, RealNodes};
use e2e::operator::Spec;
use e2e::plugin::{configure, kairos};
use e2e::wait;
use e2e::world::{World, has_finished, is_cordoned};
use serde_json::json;

const GUIDE: &str = include_str!("../../../docs/configuration.md");
const EXAMPLE: &str = include_str!("../../../deploy/examples/nodeconfig.yaml");
/// The name of the example, and the file that it declares.
const NAME: &str = "tuning";
const SETTING: &str = "/etc/rancher/k3s/config.yaml.d/90-pods.yaml";
/// The demo's file, with which the kubelet does not start.
const BAD_FLAG: &str = include_str!("../../demo/bad-configuration.yaml");
const FAILING_STEP: &str = "stages:
  boot:
  - name: Check the disk
    commands:
    - test -e /dev/no-such-disk
";
/// Files that no node boots with, and what the message says about each.
const MISTAKES: [(&str, &str); 3] = [
    (
        "stages:\n  boot:\n  - comands: [uname]\n",
        "a key that no boot reads in line 3",
    ),
    (
        "stages:\n  boot:\n  - files:\n    - path: /a\n      permissions: \"0644\"\n",
        "wrong type or format in line 5",
    ),
    ("runcmd: [uname]\nk3s: {enabled: true}\n", "config.yaml.d"),
];
const JOURNAL: &str = "/usr/local/.kairos/configuration/journal";
const SERVER: &str = "server";
const WORKER: &str = "worker";
const TIMEOUT: Duration = Duration::from_mins(10);

async fn start(specs: impl IntoIterator<Item = NodeSpec>) -> (Arc<Cluster>, RealNodes) {
    let specs = specs.into_iter().map(|spec| {
        spec.label("kairos.io/managed", "true")
            .runs_cloud_configs()
            .kairos_release("KAIROS_ID=kairos\nKAIROS_VERSION=v3.5.0\n")
    });
    Cluster::builder()
        .controllers([Spec::nodeop_with_priority(), Spec::upgrade()])
        .start_with_nodes(&specs.collect::<Vec<_>>())
        .await
        .unwrap()
}

async fn max_pods(world: &World<NodeOp>, node: &str) -> String {
    let capacity = world.node(node).await.status.unwrap().capacity.unwrap();
    capacity["pods"].0.clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_edits_stop_at_worker_and_next_edit_repairs() {
    let specs = [NodeSpec::new(SERVER).control_plane(), NodeSpec::new(WORKER)];
    let (cluster, nodes) = start(specs).await;
    let world = World::<NodeOp>::new(&cluster, "guide").await;
    let [server, worker] = [SERVER, WORKER].map(|name| nodes.get(name).unwrap());
    let reboots = || [server, worker].map(|node| node.boots().unwrap().len() - 1);
    let capacities = async || {
        [
            max_pods(&world, SERVER).await,
            max_pods(&world, WORKER).await,
        ]
    };
    let edit = async |text: &str, exit_code: i32| {
        configure(&cluster, world.name(), TIMEOUT, [NAME, text], exit_code).await;
        let mut entries = world.status(NAME).await.node_statuses;
        entries.remove(WORKER).unwrap()
    };
    let original = capacities().await;

    let manifest = EXAMPLE.replace("default", world.name());
    cluster.apply_yaml(&manifest).await.unwrap();
    let watch = ["status", "nodeconfig/tuning", "--watch"];
    kairos(&cluster, world.name(), TIMEOUT, &watch).await;
    assert_eq!(reboots(), [2, 2]);
    assert_eq!(capacities().await, ["150"; 2]);
    assert!(worker.boots().unwrap()[2].started < server.boots().unwrap()[1].started);

    for (text, expected) in MISTAKES {
        let output = configure(&cluster, world.name(), TIMEOUT, [NAME, text], 1).await;
        // The plugin may wrap its lines.
        let words: Vec<&str> = output.split_whitespace().collect();
        assert!(words.join(" ").contains(expected), "{output}");
        assert!(!is_cordoned(&world.node(WORKER).await));
    }
    assert_eq!(reboots(), [2, 2]);

    // Both edits drop the example's file, which the restore has to bring back.
    let entry = edit(FAILING_STEP, 1).await;
    assert_eq!(entry.cause(), Some("FellBack"), "{entry:#?}");
    let message = entry.message.unwrap();
    assert!(message.contains("Check the disk"), "{message}");
    assert_eq!(reboots(), [2, 5]);

    let entry = edit(BAD_FLAG, 1).await;
    assert_eq!(entry.cause(), Some("FellBack"), "{entry:#?}");
    assert!(entry.message.unwrap().contains(JOURNAL) && GUIDE.contains(JOURNAL));
    let journal = worker.written_file(JOURNAL).unwrap();
    assert!(journal.contains("no-such-flag"), "{journal}");
    assert_eq!(reboots(), [2, 8]);
    assert_eq!(capacities().await, ["150"; 2]);

    edit("runcmd:\n- test -e /dev/no-such-disk || true\n", 0).await;
    assert_eq!(reboots(), [4, 10]);
    assert!(!is_cordoned(&world.node(WORKER).await));
    assert_eq!(
        [server, worker].map(|node| node.seen_file(SETTING)),
        [None, None]
    );
    assert_eq!(capacities().await, original);
}

/// Users have copied the directory from an earlier version. CHANGELOG.md has the last two commands.
#[tokio::test(flavor = "multi_thread")]
async fn own_nodeop_is_guarded_and_moves_to_nodeconfig() {
    let (cluster, nodes) = start([NodeSpec::new(WORKER)]).await;
    let world = World::<NodeOp>::new(&cluster, "own").await;
    let node = nodes.get(WORKER).unwrap();
    let copy = tempfile::tempdir().unwrap();
    let original = e2e::chart::root().join("e2e/tests/data/configuration");
    for file in fs::read_dir(&original).unwrap() {
        let file = file.unwrap();
        let text = fs::read_to_string(file.path()).unwrap();
        let text = text.replace(
            "namespace: default",
            &format!("namespace: {}", world.name()),
        );
        fs::write(copy.path().join(file.file_name()), text).unwrap();
    }
    let good = fs::read_to_string(original.join("config.yaml")).unwrap();
    let label = "app.kubernetes.io/name=cloud-config";
    let delete = ["delete", "nodeops,secrets", "-l", label];
    let replace = async |config: &str| -> NodeStatus {
        fs::write(copy.path().join("config.yaml"), config).unwrap();
        world.kubectl(&delete).await;
        let apply = ["apply", "-k", copy.path().to_str().unwrap()];
        world.kubectl(&apply).await;
        let status = async || {
            let [node_op] = <[_; 1]>::try_from(world.list::<NodeOp>().await).unwrap();
            node_op.status.unwrap_or_default()
        };
        wait::within(TIMEOUT, async || has_finished(&status().await)).await;
        status().await.node_statuses.remove(WORKER).unwrap()
    };

    let entry = replace(&good).await;
    assert_eq!(entry.phase, NodePhase::Completed, "{entry:#?}");
    assert_eq!(node.boots().unwrap().len(), 3);
    // The file's own preflight passes both, and so did a single boot.
    let wrong_type = good.replace("0600", "\"0600\"");
    for bad in [BAD_FLAG, &wrong_type] {
        let entry = replace(bad).await;
        assert_eq!(entry.cause(), Some("FellBack"), "{entry:#?}");
        assert_eq!(max_pods(&world, WORKER).await, "150");
    }
    assert_eq!(replace(&good).await.reason, Some(NodeReason::Skipped));
    let is_uncordoned = async || !is_cordoned(&world.node(WORKER).await);
    assert!(wait::within(TIMEOUT, is_uncordoned).await);

    world.kubectl(&delete).await;
    configure(&cluster, world.name(), TIMEOUT, ["cloud-config", &good], 0).await;
    let file = node.written_file("oem/91_cloud-config.yaml").unwrap();
    let owner = format!("NodeConfig {}/cloud-config", world.name());
    assert!(file.contains(&owner) && file.ends_with(&good), "{file}");
    assert_eq!(max_pods(&world, WORKER).await, "150");
}

#[tokio::test(flavor = "multi_thread")]
async fn change_is_confirmed_or_undone_if_nodeop_ends_early() {
    const FILE: &str = "/etc/rancher/setting";
    let (cluster, nodes) = start([NodeSpec::new(WORKER)]).await;
    let world = World::<NodeOp>::new(&cluster, "early").await;
    let node = nodes.get(WORKER).unwrap();
    let create = async |name: &str, ending: &str| {
        let script = format!("echo {name} > /host{FILE}; trap exit TERM; {ending}");
        let spec = json!({"command": ["sh", "-c", script], "backoffLimit": 0,
            "drainOptions": {"enabled": true}, "rebootOnSuccess": true, "fallbackAfterSeconds": 300});
        let node_op = json!({"metadata": {"name": name}, "spec": spec});
        world.create::<NodeOp>(node_op).await;
    };
    let delete = async |name: &str| {
        world.delete(name).await;
        wait::within(TIMEOUT, async || world.find(name).await.is_none()).await;
        assert!(!is_cordoned(&world.node(WORKER).await));
    };
    let state = || (node.seen_file(FILE), node.boots().unwrap().len());

    create("failed", "exit 3").await;
    wait::within(TIMEOUT, async || {
        has_finished(&world.status("failed").await)
    })
    .await;
    let entry = &world.status("failed").await.node_statuses[WORKER];
    assert_eq!(entry.reason, Some(NodeReason::CommandFailed));
    let message = entry.message.as_deref().unwrap();
    assert!(message.contains("has restored its previous"), "{message}");
    assert_eq!(state(), (None, 1));

    create("slow", "sleep 1000 & wait").await;
    wait::within(TIMEOUT, async || node.seen_file(FILE).is_some()).await;
    delete("slow").await;
    assert_eq!(state(), (None, 1));

    node.stay_off_at_reboots().unwrap();
    create("good", "true").await;
    wait::within(TIMEOUT, async || node.boots().unwrap()[0].end.is_some()).await;
    world.delete("good").await;
    node.power_on().await.unwrap();
    delete("good").await;
    world
        .wait_for_event("good", "ChangeResolved", "confirmed")
        .await;
    let hook = "oem/95_rollback_watchdog.yaml";
    wait::within(TIMEOUT, async || node.written_file(hook).is_none()).await;
    assert_eq!(state(), (Some("good\n".to_owned()), 2));

    // A command that changes no cloud config has one boot, and a restore another.
    node.come_back_at_reboots().unwrap();
    let bad_flag = "echo --no-such-flag > /host/etc/systemd/kubelet.flags";
    create("bad", bad_flag).await;
    wait::within(TIMEOUT, async || has_finished(&world.status("bad").await)).await;
    let entry = &world.status("bad").await.node_statuses[WORKER];
    assert_eq!(entry.cause(), Some("FellBack"), "{entry:#?}");
    assert_eq!(state(), (Some("good\n".to_owned()), 4));
}
