//! A cluster with real nodes that several tests share, because starting it is slow.

#![allow(
    clippy::missing_panics_doc,
    clippy::unwrap_used,
    reason = "a test ends at the first surprise"
)]

use std::collections::BTreeSet;
use std::sync::{Arc, Condvar, LazyLock, Mutex};

use api_types::NodeOp;
use tokio::runtime::Runtime;
use tokio::sync::OnceCell;

use crate::cluster::Cluster;
use crate::nodes::{NodeSpec, RealNodes};
use crate::operator::Spec;
use crate::world::World;

/// Runs a test on a runtime that lasts as long as the process. Every test of a shared cluster needs
/// this, because the clients of a cluster work only as long as the runtime that has created them.
pub fn block_on(test: impl Future<Output = ()>) {
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());
    RUNTIME.block_on(test);
}

/// Starts a cluster with real nodes, and the nodeop-controller with these further arguments.
pub async fn start(specs: &[NodeSpec], arguments: &[&str]) -> (Arc<Cluster>, RealNodes) {
    Cluster::builder()
        .controllers([Spec::nodeop_with_priority().arguments(arguments.iter().copied())])
        .start_with_nodes(specs)
        .await
        .unwrap()
}

/// A cluster that starts with its first test, and stops with the process.
pub struct SharedCluster {
    specs: fn() -> Vec<NodeSpec>,
    arguments: &'static [&'static str],
    running: OnceCell<(Arc<Cluster>, RealNodes)>,
    reserved: Mutex<BTreeSet<&'static str>>,
    released: Condvar,
}

impl SharedCluster {
    /// Describes the cluster, see [`start`].
    pub const fn new(specs: fn() -> Vec<NodeSpec>, arguments: &'static [&'static str]) -> Self {
        Self {
            specs,
            arguments,
            running: OnceCell::const_new(),
            reserved: Mutex::new(BTreeSet::new()),
            released: Condvar::new(),
        }
    }

    /// Runs a test in a namespace of its own. Tests that name the same node in `reserved` run one
    /// after the other, in any order, so each has to leave its nodes in service.
    pub fn run(
        &self,
        reserved: &[&'static str],
        test: impl AsyncFnOnce(&World<NodeOp>, &RealNodes),
    ) {
        let _reservation = self.reserve(reserved);
        block_on(async {
            let specs = (self.specs)();
            let (cluster, nodes) = self
                .running
                .get_or_init(|| Box::pin(start(&specs, self.arguments)))
                .await;
            for name in reserved {
                nodes.get(name).unwrap().wait_ready().await.unwrap();
            }
            test(&World::new(cluster, "real").await, nodes).await;
        });
    }

    /// Takes all nodes at once, so that a test that waits for one node keeps no other node idle.
    fn reserve<'a>(&'a self, nodes: &'a [&'static str]) -> Reservation<'a> {
        self.released
            .wait_while(self.reserved.lock().unwrap(), |reserved| {
                nodes.iter().any(|node| reserved.contains(node))
            })
            .unwrap()
            .extend(nodes);
        Reservation {
            cluster: self,
            nodes,
        }
    }
}

/// Releases the nodes of a test, even if it fails.
struct Reservation<'a> {
    cluster: &'a SharedCluster,
    nodes: &'a [&'static str],
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        let mut reserved = self.cluster.reserved.lock().unwrap();
        reserved.retain(|node| !self.nodes.contains(node));
        self.cluster.released.notify_all();
    }
}
