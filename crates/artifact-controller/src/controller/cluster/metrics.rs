//! The metrics of this controller: counters that start at 0, and the series that describe
//! OSArtifacts.

use api_types::osartifact::{ArtifactPhase, BuildReason, OSArtifact, OSArtifactStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Resource;
use kube::runtime::reflector::Store;
use operator_runtime::metrics::{
    self, Counters, Labels, ObjectGauge, ObjectSeries, ReconcileMetrics, counters,
};
use operator_runtime::untrusted::{self, Fields, Untrusted};
use prometheus_client::registry::Registry;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::controller::state::status::reason;

/// Label value for all other reasons.
const OTHER: &str = "other";
/// Reasons by which failures are counted.
const FAILURE_REASONS: [BuildReason; 4] = [
    BuildReason::InvalidSpec,
    BuildReason::BuildFailed,
    BuildReason::ExportFailed,
    BuildReason::Stuck,
];

const INFO: ObjectGauge = ObjectGauge {
    name: "artifact_info",
    help: "1 for each OSArtifact, with its state in the labels",
};
const START: ObjectGauge = ObjectGauge {
    name: "artifact_start_timestamp_seconds",
    help: "When the first step of the latest build started",
};
const SIZE: ObjectGauge = ObjectGauge {
    name: "artifact_size_bytes",
    help: "Size of all built files of an OSArtifact",
};
const STEP: ObjectGauge = ObjectGauge {
    name: "artifact_step_duration_seconds",
    help: "How long a finished step of the latest build took",
};

/// The metrics of this controller.
#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    /// Duration and errors of reconciles, and status writes.
    pub(crate) reconciles: ReconcileMetrics,
    failures: Counters,
}

impl Metrics {
    /// Registers the counters of this controller.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let help = "Builds and exporters that failed, by reason";
        let labels: Vec<&str> = FAILURE_REASONS
            .into_iter()
            .map(Into::into)
            .chain([OTHER])
            .collect();
        Self {
            reconciles: ReconcileMetrics::register(registry),
            failures: counters(registry, "artifact_failures", help, "reason", &labels),
        }
    }

    /// Counts the failure of a build or of its exporters, if `after` is the first status that
    /// reports it.
    pub(crate) fn count_failure(&self, before: &OSArtifactStatus, after: &OSArtifactStatus) {
        let failed = |status: &OSArtifactStatus| status.phase == Some(ArtifactPhase::Error);
        if !failed(before) && failed(after) {
            let reason = FAILURE_REASONS
                .into_iter()
                .find(|known| *known == reason(after));
            let label = [("reason", reason.map_or(OTHER, Into::into))];
            self.failures.get_or_create(&label).inc();
        }
    }
}

/// The part of an OSArtifact that is watched. It leaves out the spec, so that an object with an
/// unreadable spec does not block the others. A reconcile reads the whole object.
#[derive(Resource, Clone, Debug, Default, Deserialize)]
#[resource(inherit = OSArtifact)]
#[serde(default)]
pub(crate) struct WatchedArtifact {
    /// The metadata.
    pub(crate) metadata: ObjectMeta,
    /// The fields that the metrics and the upload check need. Empty if they cannot be read.
    #[serde(deserialize_with = "status_or_default")]
    pub(crate) status: OSArtifactStatus,
}

impl Untrusted for WatchedArtifact {
    const FIELDS: Fields = Fields::Only(&[
        ("metadata", untrusted::METADATA),
        (
            "status",
            Fields::Only(&[
                ("phase", Fields::All),
                ("steps", Fields::All),
                ("conditions", Fields::All),
                ("artifacts", Fields::Only(&[("bytes", Fields::All)])),
                (
                    "exporters",
                    Fields::Only(&[("index", Fields::All), ("phase", Fields::All)]),
                ),
            ]),
        ),
    ]);
}

fn status_or_default<'de, D: Deserializer<'de>>(status: D) -> Result<OSArtifactStatus, D::Error> {
    Ok(serde_json::from_value(Value::deserialize(status)?).unwrap_or_default())
}

/// Exports the series of the OSArtifacts in this cache.
pub(crate) fn export_artifacts(metrics: &metrics::Metrics, artifacts: Store<WatchedArtifact>) {
    metrics.describe_objects(&[&INFO, &START, &SIZE, &STEP], move || {
        artifacts
            .state()
            .iter()
            .map(|artifact| describe(artifact))
            .collect()
    });
}

fn describe(artifact: &WatchedArtifact) -> ObjectSeries {
    let status = &artifact.status;
    let phase = status.phase.unwrap_or_default();
    let object = Labels::for_object(&artifact.metadata);
    let is_in_step = phase == ArtifactPhase::Building || reason(status) == BuildReason::BuildFailed;
    let step = if is_in_step {
        status.steps.last()
    } else {
        None
    };
    let info = object
        .clone()
        .with("phase", phase)
        .with("reason", reason(status).to_string())
        .with("step", step.map(|step| &step.name));
    let start = status
        .steps
        .first()
        .and_then(|step| step.started_at.as_ref());
    let size = status
        .artifacts
        .iter()
        .map(|file| file.bytes)
        .reduce(i64::saturating_add);
    let steps = status.steps.iter().filter_map(|step| {
        let duration = step
            .finished_at
            .as_ref()?
            .0
            .duration_since(step.started_at.as_ref()?.0);
        let labels = object.clone().with("step", &step.name);
        Some(labels.series(&STEP, duration.as_secs()))
    });
    [info.series(&INFO, 1)]
        .into_iter()
        .chain(object.timestamp(&START, start))
        .chain(size.map(|bytes| object.series(&SIZE, bytes)))
        .chain(steps)
        .collect()
}
