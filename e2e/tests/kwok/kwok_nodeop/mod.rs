//! Tests the nodeop-controller and the upgrade-controller as processes, with a real API server and
//! simulated nodes. Node order and message wording are covered by unit tests.

mod after_last_node;
mod bad_image;
mod commands;
mod control_plane;
mod gitops;
mod losses;
mod node_config;
mod nodes;
mod plugin;
mod rollout;
mod upgrade;
mod year;

use std::sync::Arc;

use api_types::nodeop::NodeOp;
use e2e::cluster::{Cluster, ControlPlane};
use e2e::operator::Spec;
use e2e::supervisor::ProcessHandle;
use tokio::sync::OnceCell;

/// A namespace for one test.
type World = e2e::world::World<NodeOp>;

/// kwok stages for Pods on simulated nodes: a Pod's image determines its outcome.
const STAGES: &str = include_str!("stages.yaml");
/// With this plugin, `blockOwnerDeletion` requires permission to update the owner's finalizers.
const PLUGIN: &str = "--enable-admission-plugins=OwnerReferencesPermissionEnforcement";

/// Returns the cluster that the tests share, on which both controllers run.
async fn cluster() -> &'static Arc<Cluster> {
    static CLUSTER: OnceCell<Arc<Cluster>> = OnceCell::const_new();
    CLUSTER.get_or_init(start_cluster).await
}

/// Starts a cluster on which both controllers run.
async fn start_cluster() -> Arc<Cluster> {
    start_controllers().await.0
}

/// Like [`start_cluster`], and also returns the nodeop-controller.
async fn start_controllers() -> (Arc<Cluster>, ProcessHandle) {
    let nodeop = Spec::nodeop().arguments(["--pod-start-seconds=10"]);
    let (cluster, mut processes) = Cluster::builder()
        .control_plane(ControlPlane::Full)
        .simulated_nodes(0)
        .stages(STAGES)
        .api_server_argument(PLUGIN)
        // The tests decide which nodes are Ready, however busy the machine is.
        .controller_manager_argument("--node-monitor-grace-period=30m")
        .controllers([nodeop, Spec::upgrade()])
        .start()
        .await
        .unwrap();
    (cluster, processes.remove(0))
}
