//! Follows docs/configuration.md with its commands, on a server and a worker. Also ends a guarded
//! NodeOp early. Scripts stand in for the stages of Kairos and for k3s.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use api_types::nodeop::{NodeOp, NodePhase, NodeReason, NodeStatus};
use e2e::cluster::Cluster;
use e2e::nodes::{NodeSpec, RealNodes};
use e2e::operator::Spec;
use e2e::wait;
use e2e::world::{World, has_finished, is_cordoned};
use kube::Api;
use kube::api::ListParams;
use serde_json::json;

const GUIDE: &str = include_str!("../../../docs/configuration.md");
const EXAMPLE: &str = "deploy/examples/configuration";
const SERVER: &str = "server";
const WORKER: &str = "worker";
const TIMEOUT: Duration = Duration::from_mins(8);

async fn start(specs: impl IntoIterator<Item = NodeSpec>) -> (Arc<Cluster>, RealNodes) {
    let specs = specs.into_iter().map(|spec| {
        spec.label("kairos.io/managed", "true")
            .runs_cloud_configs()
            .kairos_release("KAIROS_ID=kairos\nKAIROS_VERSION=v3.5.0\n")
    });
    Cluster::builder()
        .controllers([Spec::nodeop_with_priority()])
        .start_with_nodes(&specs.collect::<Vec<_>>())
        .await
        .unwrap()
}

/// A user's copy of the example.
struct Directory<'a> {
    world: &'a World<NodeOp>,
    path: PathBuf,
    name: &'a str,
}

impl<'a> Directory<'a> {
    /// `operator` says whether the nodes have the label of the control plane.
    fn new(world: &'a World<NodeOp>, name: &'a str, operator: &str) -> Self {
        let path = world.cluster.directory().join(name);
        fs::create_dir(&path).unwrap();
        for file in fs::read_dir(e2e::chart::root().join(EXAMPLE)).unwrap() {
            let file = file.unwrap();
            fs::copy(file.path(), path.join(file.file_name())).unwrap();
        }
        let directory = Self { world, path, name };
        directory.edit("kustomization.yaml", "cloud-config", name);
        let role = format!(
            "matchExpressions: [{{key: node-role.kubernetes.io/control-plane, operator: {operator}}}]"
        );
        let selector = format!("nodeSelector:\n    {role}");
        directory.edit("nodeop.yaml", "nodeSelector:", &selector);
        directory
    }

    fn edit(&self, file: &str, from: &str, to: &str) {
        let path = self.path.join(Path::new(file));
        let text = fs::read_to_string(&path).unwrap();
        assert_eq!(text.matches(from).count(), 1, "{from} in {file}");
        fs::write(path, text.replace(from, to)).unwrap();
    }

    /// Runs the first commands of a step of the guide, and returns the result of this node.
    async fn run_step(&self, step: u8, node: &str) -> NodeStatus {
        let (_, section) = GUIDE.split_once(&format!("\n## {step}. ")).unwrap();
        let commands = section.split("```").nth(1).unwrap();
        for command in commands.lines().skip(1) {
            let command = command
                .replace(EXAMPLE, self.path.to_str().unwrap())
                .replace("=cloud-config", &format!("={}", self.name));
            let arguments = command.split(' ').skip(1).chain(["--namespace=default"]);
            self.world.kubectl(&arguments.collect::<Vec<_>>()).await;
        }
        let status = async || {
            let [node_op] = <[_; 1]>::try_from(self.node_ops().await).unwrap();
            node_op.status.unwrap_or_default()
        };
        wait::within(TIMEOUT, async || has_finished(&status().await)).await;
        let mut entries = status().await.node_statuses;
        assert_eq!(entries.keys().collect::<Vec<_>>(), [node]);
        entries.remove(node).unwrap()
    }

    async fn node_ops(&self) -> Vec<NodeOp> {
        let api = Api::namespaced(self.world.cluster.client().unwrap(), "default");
        let label = format!("app.kubernetes.io/name={}", self.name);
        let list = api.list(&ListParams::default().labels(&label)).await;
        list.unwrap().items
    }
}

async fn max_pods(world: &World<NodeOp>, node: &str) -> String {
    let capacity = world.node(node).await.status.unwrap().capacity.unwrap();
    capacity["pods"].0.clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn two_files_survive_second_edit() {
    let specs = [NodeSpec::new(SERVER).control_plane(), NodeSpec::new(WORKER)];
    let (cluster, nodes) = start(specs).await;
    let world = World::<NodeOp>::new(&cluster, "guide").await;
    let workers = Directory::new(&world, "workers", "DoesNotExist");
    let servers = Directory::new(&world, "servers", "Exists");
    servers.edit("config.yaml", "max-pods=150", "max-pods=120");
    for (directory, node) in [(&workers, WORKER), (&servers, SERVER)] {
        let entry = directory.run_step(2, node).await;
        assert_eq!(entry.phase, NodePhase::Completed, "{entry:#?}");
        let file = format!("oem/91_{}.yaml", directory.name);
        assert!(nodes.get(node).unwrap().written_file(&file).is_some());
    }
    let entry = workers.run_step(3, WORKER).await;
    assert_eq!(entry.reason, Some(NodeReason::Skipped), "{entry:#?}");

    workers.edit("config.yaml", "max-pods=150", "no-such-flag");
    let entry = workers.run_step(3, WORKER).await;
    assert_eq!(entry.cause(), Some("FellBack"), "{entry:#?}");
    let quoted = format!("> {}", entry.message.unwrap());
    assert!(GUIDE.contains(&quoted), "{quoted}");
    let journal = "usr/local/.kairos/configuration/journal";
    let journal = nodes.get(WORKER).unwrap().written_file(journal).unwrap();
    assert!(journal.contains("no-such-flag"), "{journal}");
    assert_eq!(max_pods(&world, WORKER).await, "150");

    workers.edit("config.yaml", "no-such-flag", "max-pods=160");
    let entry = workers.run_step(3, WORKER).await;
    assert_eq!(entry.phase, NodePhase::Completed, "{entry:#?}");
    assert!(!is_cordoned(&world.node(WORKER).await));
    assert_eq!(max_pods(&world, WORKER).await, "160");
    assert_eq!(max_pods(&world, SERVER).await, "120");
    assert_eq!(servers.node_ops().await.len(), 1);
    assert_eq!(nodes.get(SERVER).unwrap().boots().unwrap().len(), 2);

    workers.edit("config.yaml", "max-pods=160", "no-such-flag");
    assert_eq!(workers.run_step(3, WORKER).await.cause(), Some("FellBack"));
    workers.edit("config.yaml", "no-such-flag", "max-pods=160");
    let reverted = workers.run_step(3, WORKER).await;
    assert_eq!(reverted.reason, Some(NodeReason::Skipped));
    let is_uncordoned = async || !is_cordoned(&world.node(WORKER).await);
    assert!(wait::within(TIMEOUT, is_uncordoned).await);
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
}
