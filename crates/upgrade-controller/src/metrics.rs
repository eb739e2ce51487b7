//! The metrics of this controller: counters that start at 0, and in [`upgrades`] and
//! [`node_configs`] the series that describe each object.

use operator_runtime::metrics::{ReconcileMetrics, registered};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use strum::IntoEnumIterator as _;

use crate::node_result::NodeResult;

pub(crate) mod node_configs;
pub(crate) mod upgrades;

/// Labels of [`Metrics::nodes_finished`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct NodeLabels {
    /// The result of the node.
    pub(crate) result: NodeResult,
}

/// The metrics of this controller.
#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    /// Duration and errors of reconciles, and status writes.
    pub(crate) reconciles: ReconcileMetrics,
    /// Finished nodes, by result.
    pub(crate) nodes_finished: Family<NodeLabels, Counter>,
}

impl Metrics {
    /// Registers all metrics of this controller.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let metrics = Self {
            reconciles: ReconcileMetrics::register(registry),
            nodes_finished: registered(
                registry,
                "upgrade_nodes_finished",
                "Nodes that finished, by result",
            ),
        };
        for result in NodeResult::iter() {
            drop(metrics.nodes_finished.get_or_create(&NodeLabels { result }));
        }
        metrics
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(registry: &Registry) -> String {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, registry).unwrap();
        text
    }

    #[test]
    fn counters_start_at_zero() {
        let mut registry = Registry::default();
        let _metrics = Metrics::register(&mut registry);
        let text = text(&registry);
        for line in [
            "upgrade_nodes_finished_total{result=\"Failed\"} 0",
            "upgrade_nodes_finished_total{result=\"Skipped\"} 0",
            "upgrade_nodes_finished_total{result=\"Upgraded\"} 0",
            "reconcile_errors_total{category=\"failed\"} 0",
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
    }
}
