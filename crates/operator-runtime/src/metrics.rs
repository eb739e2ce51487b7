//! The registry behind /metrics: version, resource usage, leadership, Events, and the controller's
//! own metrics. docs/metrics.md lists them.

mod objects;
#[cfg(target_os = "linux")]
mod process;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Metric, Registry};
use std::sync::{Arc, Weak};
use tokio::time::Instant;

use crate::client::{ApiError, CATEGORIES};
use crate::untrusted::UNREADABLE_OBJECTS;
use crate::watch::WATCHES_OUT_OF_SYNC;
use objects::ObjectCollector;
pub use objects::{Labels, ObjectGauge, ObjectSeries, Series};

/// The prefix of all metric names, except for the standard process metrics.
const PREFIX: &str = "kairos";
/// Upper bounds of the buckets for the duration of a reconcile, in seconds.
const RECONCILE_BUCKETS: [f64; 9] = [0.001, 0.005, 0.02, 0.1, 0.5, 2.0, 5.0, 15.0, 60.0];

/// All metrics of one controller. Clones share them.
#[derive(Debug, Clone)]
pub struct Metrics {
    controller: &'static str,
    registry: Arc<Mutex<Registry>>,
    /// 1 while this process leads.
    pub(crate) leading: Gauge,
    /// Number of times that this process has become the leader or lost its Lease.
    pub(crate) transitions: Counter,
    /// Published Events by outcome.
    pub(crate) events: Counters,
    /// 1 while the reconcile loop runs.
    pub(crate) reconcile_loop_running: Gauge,
    /// The reconciles that are in progress.
    pub(crate) running_reconciles: RunningReconciles,
}

impl Metrics {
    /// Returns a registry with the metrics of the shared runtime, all present from the start. The
    /// `controller` label is set to the controller's name.
    pub fn new(name: &'static str, version: &'static str) -> Self {
        let mut whole = Registry::default();
        let labeled = whole.sub_registry_with_label(("controller".into(), name.into()));
        #[cfg(target_os = "linux")]
        labeled.register_collector(Box::new(process::ProcessCollector));
        let registry = labeled.sub_registry_with_prefix(PREFIX);
        let versions: Family<_, Gauge> =
            registered(registry, "build_info", "Version of this binary");
        versions.get_or_create(&[("version", version)]).set(1);

        let help = "1 while this process is the leader, otherwise 0";
        let leading = registered(registry, "leader_election_leading", help);
        let help = "Times that this process has become the leader or lost the lead";
        let transitions = registered(registry, "leader_election_transitions", help);
        let help = "Events published, by outcome: created, repeated (added to a series) or failed";
        let outcomes = &["created", "repeated", "failed"];
        let events = counters(registry, "kubernetes_events", help, "outcome", outcomes);
        let help = "Reads of objects that are too large or malformed";
        registry.register("unreadable_objects", help, UNREADABLE_OBJECTS.clone());
        let help = "Watches that are still listing or cannot reach the API server";
        registry.register("watches_out_of_sync", help, WATCHES_OUT_OF_SYNC.clone());
        let help = "1 while this process reconciles objects, otherwise 0";
        let reconcile_loop_running = registered(registry, "reconcile_loop_running", help);
        let running_reconciles = RunningReconciles::default();
        registry.register_collector(Box::new(running_reconciles.clone()));
        Self {
            controller: name,
            registry: Arc::new(Mutex::new(whole)),
            leading,
            transitions,
            events,
            reconcile_loop_running,
            running_reconciles,
        }
    }

    /// Registers the controller's own metrics. They get the prefix `kairos_` and the label
    /// `controller`.
    pub fn register<T>(&self, register: impl FnOnce(&mut Registry) -> T) -> T {
        let mut registry = self.registry.lock();
        register(
            registry
                .sub_registry_with_label(("controller".into(), self.controller.into()))
                .sub_registry_with_prefix(PREFIX),
        )
    }

    /// Exports the series that `objects` returns at each scrape. `gauges` lists their gauges, the
    /// most important one first. Call it once, with a cache that only the leader fills, so that a
    /// standby does not double the series.
    pub fn describe_objects(
        &self,
        gauges: &'static [&'static ObjectGauge],
        objects: impl Fn() -> Vec<ObjectSeries> + Send + Sync + 'static,
    ) {
        let collector = ObjectCollector {
            controller: self.controller,
            gauges,
            objects,
        };
        self.registry
            .lock()
            .sub_registry_with_prefix(PREFIX)
            .register_collector(Box::new(collector));
    }

    /// Returns all metrics in the text format of Prometheus.
    ///
    /// # Errors
    ///
    /// Fails if a collector fails to encode its metrics.
    pub fn encode(&self) -> Result<String, std::fmt::Error> {
        let mut text = String::new();
        encode(&mut text, &self.registry.lock())?;
        Ok(from_open_metrics(&text))
    }
}

/// Converts `OpenMetrics`, which the library writes, to the older text format, which all scrapers
/// and `promtool check metrics` read. There, the name of a counter includes `_total`.
fn from_open_metrics(open_metrics: &str) -> String {
    let mut text = String::with_capacity(open_metrics.len());
    let mut help = "";
    for line in open_metrics.lines().filter(|line| *line != "# EOF") {
        let comment = |start: &str| line.strip_prefix(start)?.split_once(' ');
        if let Some((_, found)) = comment("# HELP ") {
            help = found;
        } else if let Some((name, kind)) = comment("# TYPE ") {
            let total = if kind == "counter" { "_total" } else { "" };
            text.extend(["# HELP ", name, total, " ", help, "\n"]);
            text.extend(["# TYPE ", name, total, " ", kind, "\n"]);
        } else {
            text.extend([line, "\n"]);
        }
    }
    text
}

/// Registers a new metric under this name, and returns it.
pub fn registered<M>(registry: &mut Registry, name: &str, help: &str) -> M
where
    M: Metric + Clone + Default,
{
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}

/// Counters by the name and the value of their only label.
pub type Counters = Family<[(&'static str, &'static str); 1], Counter>;

/// Registers a counter for each of these values of a label, all present from the start.
pub fn counters(
    registry: &mut Registry,
    name: &str,
    help: &str,
    label: &'static str,
    values: &[&'static str],
) -> Counters {
    let counters: Counters = registered(registry, name, help);
    for value in values {
        drop(counters.get_or_create(&[(label, *value)]));
    }
    counters
}

/// Metrics of the reconciles of a controller.
#[derive(Debug, Clone)]
pub struct ReconcileMetrics {
    pub(crate) seconds: Histogram,
    errors: Counters,
    /// Status writes that the API server accepted.
    pub status_writes: Counter,
    /// Status writes that hit a conflict and were retried.
    pub status_conflicts: Counter,
}

impl ReconcileMetrics {
    /// Registers the metrics.
    pub fn register(registry: &mut Registry) -> Self {
        let help = "Reconciles that failed and are retried, by kind of failure";
        let errors = counters(registry, "reconcile_errors", help, "category", CATEGORIES);
        let seconds = Histogram::new(RECONCILE_BUCKETS);
        let help = "Seconds that one reconcile took";
        registry.register("reconcile_duration_seconds", help, seconds.clone());
        let help = "Status writes that the API server accepted";
        let status_writes = registered(registry, "status_writes", help);
        let help = "Status writes that hit a conflict and were retried";
        let status_conflicts = registered(registry, "status_conflicts", help);
        Self {
            seconds,
            errors,
            status_writes,
            status_conflicts,
        }
    }

    /// Counts a reconcile that failed, by the category of its error.
    pub fn count_error(&self, error: &ApiError) {
        let category = ("category", error.into());
        self.errors.get_or_create(&[category]).inc();
    }
}

/// The start times of the reconciles that are in progress. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct RunningReconciles(Arc<Mutex<Vec<Weak<Instant>>>>);

impl RunningReconciles {
    /// Records the start of a reconcile, which counts as running until the returned value is
    /// dropped.
    pub(crate) fn start(&self) -> Arc<Instant> {
        let start = Arc::new(Instant::now());
        let mut running = self.0.lock();
        running.retain(|start| start.strong_count() > 0);
        running.push(Arc::downgrade(&start));
        start
    }
}

impl Collector for RunningReconciles {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), std::fmt::Error> {
        let oldest = self.0.lock().iter().find_map(Weak::upgrade);
        let seconds = ConstGauge::new(oldest.map_or(0, |start| start.elapsed().as_secs()));
        let name = "reconcile_longest_running_seconds";
        let help = "Seconds that the oldest reconcile in progress has taken so far";
        seconds.encode(encoder.encode_descriptor(name, help, None, MetricType::Gauge)?)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn oldest_running_reconcile_age_is_exported() {
        let metrics = Metrics::new("c", "1");
        let assert_age = |seconds: u32| {
            let line = format!("reconcile_longest_running_seconds{{controller=\"c\"}} {seconds}\n");
            assert!(metrics.encode().unwrap().contains(&line), "{line}");
        };
        let first = metrics.running_reconciles.start();
        tokio::time::advance(Duration::from_secs(5)).await;
        let second = metrics.running_reconciles.start();
        tokio::time::advance(Duration::from_secs(2)).await;
        assert_age(7);
        drop(first);
        assert_age(2);
        drop(second);
        assert_age(0);
    }

    #[test]
    fn runtime_metrics_exist_from_start() {
        let text = Metrics::new("sample", "1.2.3").encode().unwrap();
        for line in [
            "kairos_build_info{controller=\"sample\",version=\"1.2.3\"} 1",
            "kairos_leader_election_leading{controller=\"sample\"} 0",
            "kairos_leader_election_transitions_total{controller=\"sample\"} 0",
            "kairos_kubernetes_events_total{controller=\"sample\",outcome=\"created\"} 0",
            "kairos_kubernetes_events_total{controller=\"sample\",outcome=\"repeated\"} 0",
            "kairos_kubernetes_events_total{controller=\"sample\",outcome=\"failed\"} 0",
            "# TYPE kairos_kubernetes_events_total counter",
        ] {
            assert!(
                text.lines().any(|found| found == line),
                "{line} is missing in\n{text}"
            );
        }
    }
}
