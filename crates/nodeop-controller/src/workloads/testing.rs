//! Counts for the tests of the two waits.

use k8s_openapi::jiff::SignedDuration;
use serde_json::json;

use super::counts::{Location, MissingReplicas, PodCounts, WorkloadCounts};
use super::health::SurveyedPod;
use super::ids::Runs;
use super::record::RecordedWorkloads;
use super::timer::WaitTimer;
use super::workload::Workload;
use crate::testing::{as_read, at};

pub(super) const WEB: &str = "Deployment shop/web";
pub(super) const DATABASE: &str = "StatefulSet shop/db";
pub(super) const TIMEOUT: i64 = 600;

pub(super) fn workload(name: &str) -> Workload {
    name.to_owned().try_into().unwrap()
}

pub(super) fn upgraded() -> Location {
    Location::UpgradedNode("a".to_owned())
}

pub(super) fn timer_at(elapsed_seconds: i64) -> WaitTimer {
    WaitTimer {
        timeout_seconds: TIMEOUT,
        elapsed_seconds,
    }
}

/// Returns a workload of one replica, which has no Pod.
pub(super) fn absent(name: &str) -> MissingReplicas {
    MissingReplicas {
        workload: workload(name),
        expected: 1,
        pods: PodCounts::default(),
    }
}

/// Returns a workload of one replica, whose Pod is not Ready at this location.
pub(super) fn unready(name: &str, location: Location) -> MissingReplicas {
    let mut missing = absent(name);
    let pod = as_read(&json!({"metadata": {"name": "pod"}}));
    let pod = SurveyedPod::new(&pod, None, SignedDuration::from_secs(TIMEOUT), at(0));
    let (record, runs) = (RecordedWorkloads::default(), Runs::default());
    missing.pods.add(&pod, location, &record, &runs);
    missing
}

/// Builds [`WorkloadCounts`] from only those workloads for which `matters` returns `true`.
pub(super) fn counts(
    mut missing_replicas: Vec<MissingReplicas>,
    matters: impl Fn(&MissingReplicas) -> bool,
) -> WorkloadCounts {
    missing_replicas.retain(matters);
    WorkloadCounts {
        missing_replicas,
        ..WorkloadCounts::default()
    }
}
