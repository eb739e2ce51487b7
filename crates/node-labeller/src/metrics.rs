//! The metrics of this controller. Every label has a fixed set of values, and counters start at 0.

use operator_runtime::api::CATEGORIES;
use operator_runtime::metrics::{Counters, ReconcileMetrics, counters};
use prometheus_client::registry::Registry;
use strum::VariantNames as _;

use api_types::detection::DetectionResult;

/// The metrics of this controller.
#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    /// Finished detections, by result.
    pub(crate) detections: Counters,
    /// Reconciles that failed and are retried.
    pub(crate) reconciles: ReconcileMetrics,
}

impl Metrics {
    /// Registers all metrics of this controller.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let help = "Reconciles that failed and are retried, by kind of failure";
        let errors = counters(registry, "errors", help, "category", CATEGORIES);
        let help = "Detections that finished, by result";
        let results = DetectionResult::VARIANTS;
        Self {
            detections: counters(registry, "detections", help, "result", results),
            reconciles: ReconcileMetrics::errors_only(errors),
        }
    }
}
