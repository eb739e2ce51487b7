//! Metrics of this controller: counters and histograms that start at zero, and in `operations` the
//! series that describe each NodeOp.

mod operations;

use api_types::nodeop::{NodeOpStatus, NodePhase, NodeReason, NodeStep};
use k8s_openapi::jiff::Timestamp;
use operator_runtime::api::{ApiError, ErrorKind};
use operator_runtime::metrics::{Counters, ReconcileMetrics, counters, registered};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use strum::VariantNames as _;

use operations::Operations;

/// Upper bounds of the buckets for the duration of a step on a node, in seconds.
const STEP_BUCKETS: [f64; 10] = [
    1.0, 5.0, 15.0, 30.0, 60.0, 120.0, 300.0, 600.0, 1800.0, 3600.0,
];
/// Results of nodes, and outcomes of evictions.
const RESULTS: [&str; 3] = ["Completed", "Skipped", "Failed"];
const EVICTIONS: [&str; 4] = ["accepted", "rejected", "gone", "failed"];

/// The metrics of this controller.
#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    /// Duration and errors of reconciles, and status writes.
    pub reconciles: ReconcileMetrics,
    pub jobs_created: Counter,
    /// The operations that this process has reconciled.
    pub operations: Operations,
    node_results: Counters,
    node_failures: Counters,
    evictions: Counters,
    step_seconds: Family<[(&'static str, &'static str); 1], Histogram>,
}

impl Metrics {
    /// Registers all metrics of this controller.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let help = "Nodes that finished, by result";
        let node_results = counters(registry, "nodeop_nodes_finished", help, "result", &RESULTS);
        let help = "Nodes that failed, by the step they were in";
        let steps = NodeStep::VARIANTS;
        let node_failures = counters(registry, "nodeop_nodes_failed", help, "step", steps);
        let help = "Evictions requested, by outcome";
        let evictions = counters(registry, "nodeop_evictions", help, "outcome", &EVICTIONS);
        let new_histogram: fn() -> Histogram = || Histogram::new(STEP_BUCKETS);
        let step_seconds = Family::new_with_constructor(new_histogram);
        for step in steps {
            drop(step_seconds.get_or_create(&[("step", *step)]));
        }
        let help = "Seconds that nodes spent in a step";
        registry.register("nodeop_step_duration_seconds", help, step_seconds.clone());
        Self {
            reconciles: ReconcileMetrics::register(registry),
            jobs_created: registered(registry, "nodeop_jobs_created", "Jobs created"),
            operations: Operations::default(),
            node_results,
            node_failures,
            evictions,
            step_seconds,
        }
    }

    /// Counts an eviction by its outcome.
    pub(crate) fn evicted(&self, error: Option<&ApiError>) {
        let outcome = match error {
            None => "accepted",
            Some(error) if error.is(ErrorKind::NotFound) => "gone",
            Some(error) if error.is(ErrorKind::TooManyRequests) => "rejected",
            Some(_) => "failed",
        };
        self.evictions.get_or_create(&[("outcome", outcome)]).inc();
    }

    /// Counts the results and step transitions of nodes between two statuses.
    pub(crate) fn changed(&self, before: &NodeOpStatus, after: &NodeOpStatus, now: Timestamp) {
        for (name, entry) in &after.node_statuses {
            let previous = before.node_statuses.get(name);
            if previous.is_some_and(|previous| {
                previous.phase == entry.phase && previous.step == entry.step
            }) {
                continue;
            }
            let result = match entry.phase {
                NodePhase::Completed if entry.reason == Some(NodeReason::Skipped) => "Skipped",
                NodePhase::Completed => "Completed",
                NodePhase::Failed => "Failed",
                _ => "",
            };
            if !result.is_empty() {
                self.node_results.get_or_create(&[("result", result)]).inc();
            }
            // A node that had no step has failed either after its success, or before it has
            // started.
            let step = match previous.and_then(|previous| previous.step) {
                Some(step) => step,
                None if entry.has_failed_after_command() => NodeStep::Soaking,
                None => NodeStep::Preflight,
            };
            if entry.phase == NodePhase::Failed {
                self.node_failures
                    .get_or_create(&[("step", step.into())])
                    .inc();
            }
            if let Some(since) = previous.and_then(|previous| previous.since.as_ref()) {
                let seconds = now.duration_since(since.0).as_secs_f64();
                self.step_seconds
                    .get_or_create(&[("step", step.into())])
                    .observe(seconds.max(0.0));
            }
        }
    }
}
