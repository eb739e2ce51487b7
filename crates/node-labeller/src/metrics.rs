//! The metrics of this controller. Every label has a fixed set of values, and counters start at 0.

use operator_runtime::api::CATEGORIES;
use operator_runtime::metrics::{Counters, counters};
use prometheus_client::registry::Registry;

use crate::node::RESULTS;

/// The metrics of this controller.
#[derive(Clone, Debug)]
pub struct Metrics {
    /// Finished detections, by result.
    pub detections: Counters,
    /// Requests that failed and are retried.
    pub errors: Counters,
}

impl Metrics {
    /// Registers all metrics of this controller.
    pub fn register(registry: &mut Registry) -> Self {
        let help = "Reconciles that failed and are retried, by kind of failure";
        let errors = counters(registry, "errors", help, "category", CATEGORIES);
        let help = "Detections that ended, by result";
        let detections = counters(registry, "detections", help, "result", &RESULTS);
        Self { detections, errors }
    }
}
