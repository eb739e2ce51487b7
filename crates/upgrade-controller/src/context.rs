//! The state that all reconciles share.

use api_types::nodeop::NodeOp;
use kube::core::PartialObjectMeta;
use kube::runtime::reflector::Store;
use operator_runtime::api::Requests;

use crate::metrics::Metrics;
use crate::node_config::ConfigSeries;
use crate::objects::BuildSettings;
use crate::pacing::Pacing;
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

/// A NodeOp as the watch delivers it.
pub(crate) type WatchedNodeOp = PartialObjectMeta<NodeOp>;
