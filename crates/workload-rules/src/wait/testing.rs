//! Counts for the tests of the two waits.

use k8s_openapi::jiff::SignedDuration;
use serde_json::json;

use super::timer::WaitTimer;
use crate::counts::{Location, MissingReplicas, PodCounts, WorkloadCounts};
use crate::health::SurveyedPod;
use crate::ids::Runs;
use crate::record::RecordedWorkloads;
use crate::testing::{as_read, at};
use crate::workload::Workload;

pub(crate) const WEB: &str = "Deployment shop/web";
pub(crate) const DATABASE: &str = "StatefulSet shop/db";
pub(crate) const TIMEOUT: i64 = 600;

pub(crate) fn workload(name: &str) -> Workload {
    name.to_owned().try_into().unwrap()
}

pub(crate) fn upgraded() -> Location {
    Location::UpgradedNode("a".to_owned())
}

pub(crate) fn timer_at(elapsed_seconds: i64) -> WaitTimer {
    WaitTimer {
        timeout_seconds: TIMEOUT,
        elapsed_seconds,
    }
}

/// Returns a workload of one replica, which has no Pod.
pub(crate) fn absent(name: &str) -> MissingReplicas {
    MissingReplicas {
        workload: workload(name),
        expected: 1,
        pods: PodCounts::default(),
    }
}

/// Returns a workload of one replica, whose Pod is not Ready at this location.
pub(crate) fn unready(name: &str, location: Location) -> MissingReplicas {
    let mut missing = absent(name);
    let pod = as_read(&json!({"metadata": {"name": "pod"}}));
    let pod = SurveyedPod::new(&pod, None, SignedDuration::from_secs(TIMEOUT), at(0));
    let (record, runs) = (RecordedWorkloads::default(), Runs::default());
    missing.pods.add(&pod, location, &record, &runs);
    missing
}

/// Builds [`WorkloadCounts`] from only those workloads for which `matters` returns `true`.
pub(crate) fn counts(
    mut missing_replicas: Vec<MissingReplicas>,
    matters: impl Fn(&MissingReplicas) -> bool,
) -> WorkloadCounts {
    missing_replicas.retain(matters);
    WorkloadCounts {
        missing_replicas,
        ..WorkloadCounts::default()
    }
}
