//! Runs the upgrade from `docs/rollouts.md` and checks that kubectl's output matches the page. The
//! test advances the controller's clock, and a cheaper command replaces the upgrade.

use std::fs;
use std::path::Path;
use std::time::Duration;
use std::vec::IntoIter;

use api_types::nodeop::{NodeOp, NodeOpStatus, NodeStep};
use e2e::cluster::{Cluster, ControlPlane, simulated_node};
use e2e::operator::Spec;
use e2e::wait;
use e2e::world::{World, has_finished, is_cordoned};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use kube::api::ListParams;
use serde_json::{Value, json};
use tempfile::{NamedTempFile, TempPath};

use super::STAGES;

const PAGE: &str = include_str!("../../../../docs/rollouts.md");
/// Makes the command fail on four workers.
const FAILURES: &str = include_str!("fails.yaml");
/// The storage that the health check of the page reads. HEALTH stands for its state.
const STORAGE: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: cephclusters.ceph.rook.io}
spec:
  group: ceph.rook.io
  names: {kind: CephCluster, plural: cephclusters}
  scope: Namespaced
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
apiVersion: v1
kind: Namespace
metadata: {name: rook-ceph}
---
apiVersion: ceph.rook.io/v1
kind: CephCluster
metadata: {name: rook-ceph, namespace: rook-ceph}
status: {ceph: {health: HEALTH}}
";

/// Name of the operation on the page.
const NAME: &str = "kairos";
const HOUR: i64 = 3600;
/// A little more than `minReadySeconds` of the page, in seconds.
const SOAK: i64 = 310;

#[tokio::test]
async fn statuses_match_documentation() {
    let mut rollout = Rollout::start().await;
    rollout.shows_next_table().await;
    rollout.has_next_message().await;

    rollout.set_storage("HEALTH_WARN").await;
    // The controller reads the result of a health check again after ten seconds.
    tokio::time::sleep(Duration::from_secs(11)).await;
    rollout.go_to_opening(60).await;
    rollout.has_next_message().await;

    rollout.set_storage("HEALTH_OK").await;
    for done in 0..3 {
        rollout.wait_until_soaking(done, 1).await;
        rollout.advance_clock(SOAK).await;
    }
    rollout.wait_until_soaking(3, 20).await;
    rollout.shows_next_table().await;
    rollout.advance_clock(SOAK).await;
    rollout.wait_until_soaking(23, 20).await;
    // The window closes while 20 nodes are in progress.
    rollout.advance_clock(10 * HOUR).await;
    rollout.shows_next_table().await;

    rollout.go_to_opening(60).await;
    rollout.run_to_end().await;
    rollout.shows_next_table().await;
    assert_eq!(rollout.tables.next(), None, "the page has more tables");

    let nodes = rollout.world.node_api().list(&ListParams::default()).await;
    assert_eq!(
        nodes.unwrap().items.into_iter().filter(is_cordoned).count(),
        4,
        "only those that failed"
    );
    assert_eq!(rollout.world.created("jobs"), 100, "one for each node");
}

struct Rollout {
    /// Outputs of `kubectl get nodeops` on the page that were not seen yet.
    tables: IntoIter<&'static str>,
    /// Messages of the operation on the page that were not seen yet.
    messages: IntoIter<&'static str>,
    clock: TempPath,
    /// Number of seconds that the clock of the controller is ahead.
    ahead: i64,
    world: World<NodeOp>,
}

impl Rollout {
    /// Starts the cluster of the page, and creates the operation.
    async fn start() -> Self {
        // At 13:00 UTC of the next day, the window in Berlin is closed for some hours.
        let day = 24 * HOUR;
        let ahead = day - Timestamp::now().as_second() % day + 13 * HOUR;
        let clock = NamedTempFile::new().unwrap().into_temp_path();
        set_clock(&clock, ahead);
        let (cluster, _) = Cluster::builder()
            .control_plane(ControlPlane::Full)
            .simulated_nodes_with(100, node)
            .stages(format!("{STAGES}---\n{FAILURES}"))
            .controller_manager_argument("--node-monitor-grace-period=30m")
            .controllers([Spec::nodeop().clock_from(&clock).unwrap()])
            .start()
            .await
            .unwrap();
        let manifest = manifest_with("maxFailures: 5%");
        let rbac = manifest_with("kind: ClusterRole\n");
        cluster.apply_yaml(rbac).await.unwrap();

        let rollout = Self {
            tables: blocks("console\n$ kubectl get nodeops\n").into_iter(),
            messages: blocks(
                "console\n$ kubectl get nodeopupgrade kairos -o jsonpath='{.status.message}'\n",
            )
            .into_iter(),
            clock,
            ahead,
            world: World::new(&cluster, "rollout").await,
        };
        rollout.set_storage("HEALTH_OK").await;
        let mut upgrade: Value = serde_saphyr::from_str(manifest).unwrap();
        let mut spec = upgrade["spec"].take();
        spec["command"] = json!(["run"]);
        spec["cordon"] = json!(true);
        spec["backoffLimit"] = json!(0);
        let node_op = json!({"metadata": {"name": NAME}, "spec": spec});
        rollout.world.create::<NodeOp>(node_op).await;
        rollout
    }

    async fn set_storage(&self, health: &str) {
        let manifests = STORAGE.replace("HEALTH", health);
        let what = format!("the storage has {health}");
        // The API server may know the new kind only after a moment.
        let apply = async || self.world.cluster.apply_yaml(&manifests).await.ok();
        self.world.eventually(&what, apply).await;
    }

    /// Advances the controller's clock, and triggers a reconcile.
    async fn advance_clock(&mut self, seconds: i64) {
        self.ahead += seconds;
        set_clock(&self.clock, self.ahead);
        let touched = json!({"metadata": {"annotations": {"test/clock": self.ahead.to_string()}}});
        self.world.patch(NAME, touched).await;
    }

    /// Waits until the status reports when the window next opens, and advances the clock to `more`
    /// seconds after that.
    async fn go_to_opening(&mut self, more: i64) {
        let is_named = |status: &NodeOpStatus| next_opening(status).is_some();
        let what = "the next opening is named";
        let status = self.world.until(NAME, what, is_named).await;
        let now = Timestamp::now().as_second() + self.ahead;
        let opening = next_opening(&status).unwrap();
        self.advance_clock(opening + more - now).await;
    }

    /// Waits until `done` nodes are done, and the nodes in progress are `soaking` nodes that only
    /// have to stay Ready.
    async fn wait_until_soaking(&self, done: i64, soaking: usize) {
        let what = format!("{done} nodes are done, and {soaking} soak");
        let is_settled = |status: &NodeOpStatus| {
            completed(status) == done && count_in_progress(status) == (soaking, soaking)
        };
        self.world.until(NAME, &what, is_settled).await;
    }

    /// Advances the clock whenever all nodes in progress are soaking, until the operation finishes.
    async fn run_to_end(&mut self) {
        let mut done = -1;
        loop {
            let is_settled = |status: &NodeOpStatus| {
                let (all, soaking) = count_in_progress(status);
                has_finished(status) || (completed(status) > done && all > 0 && all == soaking)
            };
            let status = self
                .world
                .until(NAME, "it makes progress", is_settled)
                .await;
            if has_finished(&status) {
                return;
            }
            done = completed(&status);
            self.advance_clock(SOAK).await;
        }
    }

    /// Waits until kubectl shows the next table of the page, apart from the age.
    async fn shows_next_table(&mut self) {
        let page = self.tables.next().unwrap();
        let mut shown = String::new();
        let found = wait::until(async || {
            shown = self.world.kubectl(&["get", "nodeops"]).await;
            without_age(&shown) == without_age(page)
        })
        .await;
        assert!(found, "the page has\n{page}\nkubectl shows\n{shown}");
    }

    /// Waits until the operation has the next message of the page, apart from the date.
    async fn has_next_message(&mut self) {
        let page = self.messages.next().unwrap();
        let has_message = |status: &NodeOpStatus| {
            let message = status.message.as_deref().unwrap_or_default();
            without_date(message) == without_date(page)
        };
        self.world.until(NAME, page, has_message).await;
    }
}

/// Returns a node of the cluster on the page.
fn node(index: usize) -> Node {
    let (name, label, value) = match index {
        0..3 => {
            let label = "node-role.kubernetes.io/control-plane";
            (format!("server-{}", index + 1), label, "")
        }
        3..63 => (format!("shop-{:02}", index - 2), "site", "shop"),
        _ => (format!("edge-{:02}", index - 62), "site", "edge"),
    };
    let mut node = simulated_node(&name);
    let labels = node.labels_mut();
    labels.insert(label.to_owned(), value.to_owned());
    node
}

/// Returns the page's code blocks that start with this prefix, without the prefix.
fn blocks(prefix: &str) -> Vec<&'static str> {
    PAGE.split("```")
        .skip(1)
        .step_by(2)
        .filter_map(|block| block.strip_prefix(prefix))
        .collect()
}

/// Returns the page's manifest that contains this text.
fn manifest_with(text: &str) -> &'static str {
    blocks("yaml\n")
        .into_iter()
        .find(|manifest| manifest.contains(text))
        .unwrap()
}

/// Atomically replaces the controller's clock file, so that it never reads a partial write.
fn set_clock(file: &Path, ahead: i64) {
    let new = file.with_extension("new");
    fs::write(&new, format!("{ahead:+}s")).unwrap();
    fs::rename(new, file).unwrap();
}

fn next_opening(status: &NodeOpStatus) -> Option<i64> {
    let text = status.rollout.as_ref()?.next_opening.as_ref()?;
    // The name of the time zone follows in brackets.
    let opening: Timestamp = text.split('[').next()?.parse().ok()?;
    Some(opening.as_second())
}

fn completed(status: &NodeOpStatus) -> i64 {
    let counts = status.summary.as_ref();
    counts.map_or(0, |counts| counts.completed)
}

/// Counts the nodes in progress, and those among them that are soaking.
fn count_in_progress(status: &NodeOpStatus) -> (usize, usize) {
    let in_progress = status
        .node_statuses
        .values()
        .filter(|entry| entry.step.is_some_and(NodeStep::has_slot));
    // The soak starts when the node is uncordoned, one status after the step has changed.
    let soaking = in_progress
        .clone()
        .filter(|entry| entry.step == Some(NodeStep::Soaking) && entry.internal.soak.is_some())
        .count();
    (in_progress.count(), soaking)
}

/// Returns the columns of each line except the last, which is the age.
fn without_age(table: &str) -> Vec<Vec<&str>> {
    table
        .lines()
        .map(|line| {
            let mut columns: Vec<&str> = line.split_whitespace().collect();
            columns.pop();
            columns
        })
        .collect()
}

/// Returns the words that are not weekdays and have no digit.
fn without_date(message: &str) -> Vec<&str> {
    message
        .split_whitespace()
        .filter(|word| !word.ends_with("day,") && !word.contains(char::is_numeric))
        .collect()
}
