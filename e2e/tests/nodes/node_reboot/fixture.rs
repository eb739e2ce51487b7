//! Helpers to create operations and to inspect the cluster.

use api_types::nodeop::{NodeOp, NodeOpStatus};
use e2e::nodes::{Boot, End, Node as TestNode, RealNodes};
use e2e::wait;
use e2e::world::{World, is_cordoned};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::{ListParams, Patch, PatchParams};
use serde_json::{Value, json};

pub(crate) const NODES: [&str; 3] = ["control-1", "worker-1", "worker-2"];

pub(crate) struct Fixture<'a> {
    pub(crate) world: &'a World<NodeOp>,
    pub(crate) nodes: &'a RealNodes,
}

impl Fixture<'_> {
    pub(crate) async fn create(&self, name: &str, spec: Value) {
        let node_op = json!({"metadata": {"name": name}, "spec": spec});
        self.world.create::<NodeOp>(node_op).await;
    }

    pub(crate) async fn pods(&self, labels: &str) -> Vec<Pod> {
        let selector = ListParams::default().labels(labels);
        let pods = self.world.api::<Pod>();
        pods.list(&selector).await.unwrap().items
    }

    /// Returns the reboot Pods of the operation.
    pub(crate) async fn reboot_pods(&self, name: &str) -> Vec<Pod> {
        self.pods(&format!("kairos.io/reboot=true,kairos.io/nodeop={name}"))
            .await
    }

    /// Waits until the operation is finished and its finalizer is removed, and returns its status.
    pub(crate) async fn finished(&self, name: &str) -> NodeOpStatus {
        let status = self.world.finished(name).await;
        self.world.wait_until_clean(name, &[]).await;
        status
    }

    pub(crate) fn node(&self, name: &str) -> &TestNode {
        self.nodes.get(name).unwrap()
    }

    /// Returns how the node's boots have ended, in order. The current boot has no end.
    pub(crate) fn ends(&self, node: &str) -> Vec<Option<End>> {
        let boots = self.node(node).boots().unwrap();
        boots.iter().map(|boot| boot.end).collect()
    }

    pub(crate) fn last_boot(&self, node: &str) -> Boot {
        self.node(node).boots().unwrap().pop().unwrap()
    }

    pub(crate) async fn wait_for_file(&self, node: &str, path: &str) {
        let host = self.node(node);
        let found = wait::until(async || host.written_file(path).is_some());
        assert!(found.await, "{path} did not appear on {node}");
    }

    /// Waits until the kubelet reports that the command of the operation runs.
    pub(crate) async fn wait_for_running_command(&self, name: &str) {
        let labels = format!("batch.kubernetes.io/job-name,kairos.io/nodeop={name}");
        let runs = wait::until(async || {
            let found = self.pods(&labels).await;
            found
                .iter()
                .filter_map(|pod| pod.status.as_ref()?.container_statuses.as_ref())
                .flatten()
                .filter_map(|container| container.state.as_ref())
                .any(|state| state.running.is_some())
        });
        assert!(runs.await, "the command of {name} never ran");
    }

    pub(crate) async fn is_cordoned(&self, node: &str) -> bool {
        is_cordoned(&self.world.node(node).await)
    }

    /// Checks that a NodeOp without a successful reboot has left this annotation on the node, and
    /// returns its value. Removes the annotation, because the tests share their nodes.
    pub(crate) async fn take_annotation(&self, node: &str, key: &str) -> String {
        let value = self.world.node(node).await.annotations_mut().remove(key);
        let nodes = self.world.node_api();
        let patch = Patch::Merge(json!({"metadata": {"annotations": {key: null}}}));
        let params = PatchParams::default();
        nodes.patch(node, &params, &patch).await.unwrap();
        value.unwrap_or_else(|| panic!("{node} lacks {key}"))
    }

    /// Checks that no cordon, claim or reboot Pod remains on these nodes.
    pub(crate) async fn assert_released(&self, nodes: &[&str]) {
        for name in nodes {
            let node = self.world.node(name).await;
            let ours: Vec<_> = node
                .annotations()
                .keys()
                .filter(|key| key.starts_with("operator.kairos.io/"))
                .collect();
            assert!(ours.is_empty(), "{name} still carries {ours:?}");
            assert!(!is_cordoned(&node), "{name} is still cordoned");
        }
        let clean = wait::until(async || self.pods("kairos.io/reboot=true").await.is_empty());
        assert!(clean.await, "a reboot Pod is left");
    }

    pub(crate) async fn assert_one_job_per_node(&self, name: &str) {
        let jobs = self.world.api::<Job>();
        let selector = ListParams::default().labels(&format!("kairos.io/nodeop={name}"));
        let mut nodes: Vec<String> = jobs
            .list(&selector)
            .await
            .unwrap()
            .iter()
            .map(|job| job.labels()["kairos.io/node"].clone())
            .collect();
        nodes.sort();
        assert_eq!(nodes, NODES);
        let created = self.world.created("jobs");
        assert_eq!(created, NODES.len(), "by the audit log");
    }

    /// Counts the evictions of this test's Pods that the API server accepted.
    pub(crate) fn evictions(&self) -> usize {
        let evictions = self.world.requests().resource("pods/eviction");
        evictions.namespace(self.world.name()).succeeded().count()
    }
}
