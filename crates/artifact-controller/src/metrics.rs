//! The metrics of this controller. Every label has a fixed set of values, and every counter starts
//! at 0.

use api_types::conditions::reasons;
use api_types::osartifact::{ArtifactPhase, OSArtifact, OSArtifactStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Resource;
use kube::runtime::reflector::Store;
use operator_runtime::metrics::{ReconcileMetrics, encode_gauges};
use operator_runtime::untrusted::{self, Fields, Untrusted};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::status::reason;

/// Upper bounds of the buckets for reconciles, in seconds.
const RECONCILE_BUCKETS: [f64; 9] = [0.001, 0.005, 0.02, 0.1, 0.5, 2.0, 5.0, 15.0, 60.0];
/// Label value for all other reasons.
const OTHER: &str = "other";
/// Reasons by which failures are counted.
const FAILURE_REASONS: [&str; 5] = [
    reasons::INVALID_SPEC,
    reasons::BUILD_FAILED,
    reasons::EXPORT_FAILED,
    reasons::STUCK,
    OTHER,
];
/// All phases with their label values.
const PHASES: [(ArtifactPhase, &str); 5] = [
    (ArtifactPhase::Pending, "Pending"),
    (ArtifactPhase::Building, "Building"),
    (ArtifactPhase::Exporting, "Exporting"),
    (ArtifactPhase::Ready, "Ready"),
    (ArtifactPhase::Error, "Error"),
];

/// The metrics of this controller.
#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    /// Duration and errors of reconciles, and status writes.
    pub(crate) reconciles: ReconcileMetrics,
    failures: Family<[(&'static str, &'static str); 1], Counter>,
}

impl Metrics {
    /// Registers all metrics of this controller.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let metrics = Self {
            reconciles: ReconcileMetrics::register(registry, RECONCILE_BUCKETS),
            failures: Family::default(),
        };
        for reason in FAILURE_REASONS {
            drop(metrics.failures.get_or_create(&[("reason", reason)]));
        }
        let help = "Builds and exporters that failed, by reason";
        registry.register("failures", help, metrics.failures.clone());
        metrics
    }

    /// Counts the failure of a build or of its exporters, if `after` is the first status that
    /// reports it.
    pub(crate) fn count_failure(&self, before: &OSArtifactStatus, after: &OSArtifactStatus) {
        let failed = |status: &OSArtifactStatus| status.phase == Some(ArtifactPhase::Error);
        if !failed(before) && failed(after) {
            let reason = FAILURE_REASONS
                .into_iter()
                .find(|known| *known == reason(after));
            let label = [("reason", reason.unwrap_or(OTHER))];
            self.failures.get_or_create(&label).inc();
        }
    }
}

/// The watched part of an OSArtifact. Every stored object has it, so an object with an unreadable
/// spec does not block the others. A reconcile reads the whole object.
#[derive(Resource, Clone, Debug, Default, Deserialize)]
#[resource(inherit = OSArtifact)]
#[serde(default)]
pub(crate) struct WatchedArtifact {
    /// The metadata.
    pub(crate) metadata: ObjectMeta,
    /// The phase. `Pending` if the status has none, or an unknown one.
    #[serde(rename = "status", deserialize_with = "phase")]
    pub(crate) phase: ArtifactPhase,
}

impl Untrusted for WatchedArtifact {
    const FIELDS: Fields = Fields::Only(&[
        ("metadata", untrusted::METADATA),
        ("status", Fields::Only(&[("phase", Fields::All)])),
    ]);
}

fn phase<'de, D: Deserializer<'de>>(status: D) -> Result<ArtifactPhase, D::Error> {
    let status = Value::deserialize(status)?;
    let phase = status.get("phase").cloned().unwrap_or_default();
    Ok(serde_json::from_value(phase).unwrap_or_default())
}

/// Counts the OSArtifacts in this cache by phase when the metrics are read, because a deletion
/// triggers no reconcile.
#[derive(Debug)]
pub(crate) struct PhaseCollector(pub Store<WatchedArtifact>);

impl Collector for PhaseCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), std::fmt::Error> {
        let existing = self.0.state();
        let counts = PHASES.map(|(phase, label)| {
            (
                label,
                i64::try_from(
                    existing
                        .iter()
                        .filter(|artifact| artifact.phase == phase)
                        .count(),
                )
                .unwrap_or(i64::MAX),
            )
        });
        let help = "OSArtifacts by phase";
        encode_gauges(&mut encoder, "artifacts", help, "phase", counts)
    }
}
