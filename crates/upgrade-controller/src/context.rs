//! The state that all reconciles share.

use api_types::nodeop::NodeOp;
use kube::core::{ObjectMeta, PartialObjectMeta};
use kube::runtime::reflector::Store;
use operator_runtime::api::{Requests, Result};
use operator_runtime::reconcile::Next;

use crate::metrics::Metrics;
use crate::metrics::node_configs::ConfigSeries;
use crate::objects::BuildSettings;
use crate::pacing::{Pacing, hash_edits};
use crate::summaries::{Summaries, WatchedUpgrade};

/// The state that all reconciles share.
pub(crate) struct Context {
    pub(crate) requests: Requests,
    pub(crate) settings: BuildSettings,
    pub(crate) metrics: Metrics,
    pub(crate) summaries: Summaries,
    pub(crate) configs: ConfigSeries,
    pub(crate) pacing: Pacing,
    /// The metadata of all upgrades.
    pub(crate) upgrades: Store<WatchedUpgrade>,
    /// The metadata of all NodeOps.
    pub(crate) node_ops: Store<WatchedNodeOp>,
}

impl Context {
    /// Runs the reconcile of an owner, unless its [quiet period](crate::pacing) still lasts.
    pub(crate) async fn paced(
        &self,
        owner: &ObjectMeta,
        reconcile: impl Future<Output = Result<Next>>,
    ) -> Result<Next> {
        let upgrades = self.upgrades.state();
        let node_ops = self.node_ops.state();
        // Lazy, because most owners are small and never need it.
        let edits = || {
            let upgrades = upgrades.iter().map(|upgrade| &upgrade.metadata);
            let node_ops = node_ops.iter().map(|node_op| &node_op.metadata);
            hash_edits(upgrades.chain(node_ops).chain([owner]))
        };
        self.pacing.run(owner, edits, reconcile).await
    }
}

/// A NodeOp as the watch delivers it.
pub(crate) type WatchedNodeOp = PartialObjectMeta<NodeOp>;
