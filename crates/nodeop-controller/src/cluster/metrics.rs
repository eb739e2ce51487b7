//! Metrics of this controller. Every label has a fixed set of values, and every counter starts at
//! zero. The gauges about operations are computed at scrape time, so that they reveal a stuck
//! operation even if it is not reconciled.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;
use std::sync::Arc;

use api_types::conditions::{reasons, types};
use api_types::nodeop::{NodeOpStatus, NodePhase, NodeReason, NodeStatus, NodeStep, Phase};
use k8s_openapi::jiff::Timestamp;
use operator_runtime::api::ApiError;
use operator_runtime::conditions;
use operator_runtime::metrics::{Counters, ReconcileMetrics, counters, encode_gauges, registered};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use strum::VariantNames as _;

/// Upper bounds of the buckets for the duration of a reconcile, in seconds.
const RECONCILE_BUCKETS: [f64; 9] = [0.001, 0.005, 0.02, 0.1, 0.5, 2.0, 5.0, 15.0, 60.0];
/// Upper bounds of the buckets for the duration of a step on a node, in seconds.
const STEP_BUCKETS: [f64; 10] = [
    1.0, 5.0, 15.0, 30.0, 60.0, 120.0, 300.0, 600.0, 1800.0, 3600.0,
];
/// All phases with their labels.
const PHASES: [(Phase, &str); 4] = [
    (Phase::Pending, "Pending"),
    (Phase::Running, "Running"),
    (Phase::Completed, "Completed"),
    (Phase::Failed, "Failed"),
];
/// Reasons that keep nodes from starting, and whose duration is exported.
const WAITS: [&str; 4] = [
    reasons::WINDOW_CLOSED,
    reasons::HEALTH_CHECK,
    reasons::BEFORE_FIRST_NODE,
    reasons::BEFORE_FIRST_NODE_FAILED,
];
/// Results of nodes, and outcomes of evictions.
const RESULTS: [&str; 3] = ["Completed", "Skipped", "Failed"];
const EVICTIONS: [&str; 4] = ["accepted", "rejected", "gone", "failed"];

/// The metrics of this controller.
#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    /// Duration and errors of reconciles, and status writes.
    pub reconciles: ReconcileMetrics,
    /// Jobs created.
    pub jobs_created: Counter,
    /// The operations that this process has reconciled.
    pub operations: Operations,
    node_results: Counters,
    node_failures: Counters,
    evictions: Counters,
    /// Seconds in the steps Draining, Running and Rebooting.
    step_seconds: [(NodeStep, Histogram); 3],
}

impl Metrics {
    /// Registers all metrics of this controller.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let reconciles = ReconcileMetrics::register(registry, RECONCILE_BUCKETS);
        let operations = Operations::default();
        registry.register_collector(Box::new(operations.clone()));
        let help = "Nodes that finished, by result";
        let node_results = counters(registry, "nodes_finished", help, "result", &RESULTS);
        let help = "Nodes that failed, by the step they were in";
        let node_failures = counters(registry, "nodes_failed", help, "step", NodeStep::VARIANTS);
        let help = "Evictions requested, by outcome";
        let evictions = counters(registry, "evictions", help, "outcome", &EVICTIONS);
        let mut histogram = |step, name, help| {
            let histogram = Histogram::new(STEP_BUCKETS);
            registry.register(name, help, histogram.clone());
            (step, histogram)
        };
        let step_seconds = [
            histogram(
                NodeStep::Draining,
                "drain_seconds",
                "Seconds from the cordon of a node until all Pods to evict were gone, or the \
                 drain failed",
            ),
            histogram(
                NodeStep::Running,
                "job_seconds",
                "Seconds that the Job of a node took, including its retries",
            ),
            histogram(
                NodeStep::Rebooting,
                "reboot_seconds",
                "Seconds from the permission to reboot until the reboot was proven or timed out",
            ),
        ];
        Self {
            reconciles,
            jobs_created: registered(registry, "jobs_created", "Jobs created"),
            operations,
            node_results,
            node_failures,
            evictions,
            step_seconds,
        }
    }

    /// Counts an eviction by its outcome.
    pub(crate) fn evicted(&self, error: Option<&ApiError>) {
        let code = error.map(|error| error.status().map(|status| status.code));
        let outcome = match code {
            None => "accepted",
            Some(Some(404)) => "gone",
            Some(Some(429)) => "rejected",
            Some(_) => "failed",
        };
        self.evictions.get_or_create(&[("outcome", outcome)]).inc();
    }

    /// Counts the results and step transitions of nodes between two statuses.
    pub(crate) fn changed(&self, before: &NodeOpStatus, after: &NodeOpStatus, now: Timestamp) {
        for (name, entry) in &after.node_statuses {
            let then = before.node_statuses.get(name);
            if then.is_some_and(|then| then.phase.is_terminal() || then.step == entry.step) {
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
            // A node may fail before it has started.
            let step = then
                .and_then(|then| then.step)
                .unwrap_or(NodeStep::Preflight);
            if entry.phase == NodePhase::Failed {
                self.node_failures
                    .get_or_create(&[("step", step.into())])
                    .inc();
            }
            let since = then.and_then(|then| then.since.as_ref());
            let histogram = self.step_seconds.iter().find(|(of, _)| *of == step);
            if let (Some(since), Some((_, histogram))) = (since, histogram) {
                let seconds = now.duration_since(since.0).as_secs_f64();
                histogram.observe(seconds.max(0.0));
            }
        }
    }
}

/// What this process remembers about each operation, by uid. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Operations(Arc<Mutex<HashMap<String, Operation>>>);

#[derive(Clone, Debug, Default)]
struct Operation {
    phase: Phase,
    /// The step of each node without a result, and since when.
    steps: Vec<(&'static str, Option<Timestamp>)>,
    /// Why no more nodes start, and since when.
    waits: Option<(&'static str, Timestamp)>,
}

impl Operations {
    /// Records the status of an operation.
    pub(crate) fn record(&self, uid: &str, status: &NodeOpStatus, now: Timestamp) {
        let mut known = self.0.lock();
        let seen = known.entry(uid.to_owned()).or_default();
        seen.phase = status.phase.unwrap_or_default();
        let open = status
            .node_statuses
            .values()
            .filter(|entry| !entry.phase.is_terminal() && !seen.phase.is_terminal());
        let step = |entry: &NodeStatus| {
            let since = entry.since.as_ref().map(|since| since.0);
            Some((entry.step?.into(), since))
        };
        seen.steps = open.filter_map(step).collect();
        let progressing = conditions::find(&status.conditions, types::PROGRESSING);
        let reason = progressing.map_or("", |found| found.reason.as_str());
        let waits = WAITS.into_iter().find(|wait| *wait == reason);
        let since = seen.waits.filter(|(known, _)| Some(*known) == waits);
        seen.waits = waits.map(|reason| since.unwrap_or((reason, now)));
    }

    /// Forgets all operations but these.
    pub(crate) fn retain(&self, existing: &HashSet<String>) {
        self.0.lock().retain(|uid, _| existing.contains(uid));
    }
}

impl Collector for Operations {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let known = self.0.lock();
        let phases = PHASES.map(|(phase, label)| {
            let count = known.values().filter(|seen| seen.phase == phase).count();
            (label, i64::try_from(count).unwrap_or(i64::MAX))
        });
        let age = |since: Option<Timestamp>| {
            let age = since.map_or(0.0, |since| {
                Timestamp::now().duration_since(since).as_secs_f64()
            });
            age.max(0.0)
        };
        let mut steps: BTreeMap<&'static str, (i64, f64)> = NodeStep::VARIANTS
            .iter()
            .map(|step| (*step, (0, 0.0)))
            .collect();
        for (step, since) in known.values().flat_map(|seen| &seen.steps) {
            let (count, oldest) = steps.entry(step).or_default();
            (*count, *oldest) = (*count + 1, oldest.max(age(*since)));
        }
        let waits = WAITS.map(|reason| {
            let longest = known
                .values()
                .filter_map(|seen| seen.waits)
                .filter(|(known, _)| *known == reason)
                .map(|(_, since)| age(Some(since)))
                .fold(0.0, f64::max);
            (reason, longest)
        });
        let encoder = &mut encoder;
        encode_gauges(encoder, "nodeops", "NodeOps by phase", "phase", phases)?;
        let help = "Nodes that are being worked on or waited for, by step";
        let counts = steps.iter().map(|(step, (count, _))| (*step, *count));
        encode_gauges(encoder, "nodes_active", help, "step", counts)?;
        let help = "Longest time that a node has been in this step, in seconds. 0 if no node is \
                    in this step";
        let ages = steps.iter().map(|(step, (_, oldest))| (*step, *oldest));
        encode_gauges(encoder, "nodes_oldest_seconds", help, "step", ages)?;
        let help = "Seconds for which a NodeOp has waited, so that it starts no more nodes, by \
                    reason. If several \
                    wait, the longest time counts. 0 if none waits";
        encode_gauges(encoder, "held_seconds", help, "reason", waits)
    }
}
