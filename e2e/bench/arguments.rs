//! The command line. `cargo xtask bench` includes this file, and so rejects a mistake before it
//! starts the long build.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context as _, ensure};
use clap::ValueEnum;

/// Measure what each feature costs. `cargo xtask bench` builds and runs this.
#[derive(Debug, clap::Parser)]
pub(crate) struct Arguments {
    /// The rows to measure. Default: all that need no root.
    pub(crate) rows: Vec<Row>,
    /// The sizes of the cluster, each as NODES:PODS.
    #[arg(long, value_delimiter = ',', default_value = "100:1000,1000:10000")]
    pub(crate) sizes: Vec<Size>,
    /// The workloads that the Pods belong to.
    #[arg(long, value_enum, default_value_t = Shape::Deployments)]
    pub(crate) shape: Shape,
    /// Measure each rate for at most this long, instead of the minutes that its row needs.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) window: Option<u32>,
    /// Also print the kinds of request that have read the most.
    #[arg(long)]
    pub(crate) requests: bool,
}

/// The rows run in this order, so those that need no workloads find a cluster without any.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Row {
    /// The plugin's overview.
    Status,
    /// `run` on all nodes at once, then `logs`. Each log takes 50 ms.
    Command,
    /// One node in the middle of an upgrade of all workers, then the plugin's commands for it.
    Upgrade,
    /// An automatic and a requested rollback in the middle of such an upgrade.
    Rollback,
    /// `configure`, and one node in the middle of its rollout.
    Configure,
    /// One node that waits out its minimum time in the Ready state.
    MinReady,
    /// The node-labeller's first pass.
    Labeller,
    /// `images` and `upgrade --latest`, with 20 tags for each node.
    Latest,
    /// `upgrade --latest` with a release that cosign has signed. Downloads cosign.
    Signature,
    /// One build for every five nodes, which waits for its volume and then completes.
    WaitingBuilds,
    /// `download` of a file with 1 MB for each node, from a stand-in for `kubectl exec`.
    Download,
    /// The start of the controllers, and the time in which they have nothing to do.
    Idle,
    /// `upgrade --preview`.
    Preview,
    /// An upgrade that is paused before its first node.
    Paused,
    /// An upgrade of one spare node, with the checks of the whole cluster before and after it.
    ClusterCheck,
    /// An upgrade of the three control-plane nodes.
    ControlPlane,
    /// Health checks of all Nodes and of the Pods of a namespace, which keep a NodeOp waiting.
    Health,
    /// One drained node whose ten Pods do not start on a rebooted one.
    Replacements,
    /// Up to 20 drains that a PodDisruptionBudget blocks.
    BlockedDrain,
    /// The drain of one node.
    Drain,
    /// `run --reboot`, which drains and reboots one node after the other.
    Rolling,
    /// One rebooted node that waits for its workloads.
    Workloads,
    /// Up to 20 drains at once.
    Drains,
    /// The node agent on a real node, with an image of 100 files for each node of the size. Needs
    /// root.
    Agent,
    /// The time and disk space of three builds on a real node, in a report of its own. Needs root.
    Builds,
}

impl Row {
    /// Returns `true` if the row starts a cluster of its own, with a real node.
    pub(crate) fn needs_real_node(self) -> bool {
        matches!(self, Self::Agent | Self::Builds)
    }
}

/// The workloads of a cluster. Each has five replicas, and every other one has a PDB.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Shape {
    /// Deployments in 20 namespaces, on two thirds of the workers.
    Deployments,
    /// StatefulSets and two DaemonSets in one namespace, on all workers.
    StatefulSets,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Size {
    /// The number of workers. Three control-plane nodes come on top.
    pub(crate) nodes: usize,
    pub(crate) pods: usize,
}

impl FromStr for Size {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let (nodes, pods) = text.split_once(':').context("expected NODES:PODS")?;
        let (nodes, pods): (usize, usize) = (nodes.parse()?, pods.parse()?);
        ensure!(nodes >= 12, "the rows need at least 12 nodes");
        ensure!(
            (3 * nodes..=50 * nodes).contains(&pods),
            "the rows need 3 to 50 Pods for each node"
        );
        Ok(Self { nodes, pods })
    }
}

impl fmt::Display for Size {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", self.nodes, self.pods)
    }
}
