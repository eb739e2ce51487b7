//! Interprets the status of a workload's Pod. Pure.

use std::collections::BTreeSet;

use api_types::{NodeExt as _, PodExt as _};
use k8s_openapi::api::core::v1::{ContainerStatus, Node, Pod};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use operator_runtime::names::short_hash;

use crate::state::timeouts::SETTLE_TIME;

/// A container that has run for this long is not in a crash loop. The kubelet resets its back-off
/// after the same time.
const STABLE_RUN: SignedDuration = SignedDuration::from_mins(10);
/// Time from the end of a Pod's grace period after which it should be gone.
const MAX_TERMINATION_DELAY: SignedDuration = SignedDuration::from_secs(60);
/// After a crash, a Pod has to stay Ready for this many times the run that has crashed, but for at
/// most `MAX_PROOF_TIME`.
const PROOF_FACTOR: i32 = 4;
const MAX_PROOF_TIME: SignedDuration = SignedDuration::from_mins(1);
/// The reason that the container runtime gives for a container that has ended with its machine.
const REASON_LOST: &str = "Unknown";
/// Maximum number of Pods whose restarts are noticed, which is the default limit of a node.
const MAX_RUNS: usize = 110;

/// Returns when the Pod last became Ready or unready, by the clock of its node.
fn readiness_changed_at(pod: &Pod) -> Option<Timestamp> {
    Some(pod.condition("Ready")?.last_transition_time.as_ref()?.0)
}

/// Returns for how long the Pod has been Ready or unready. A node whose clock is far ahead gives a
/// long time, as does one whose clock is far behind.
pub(super) fn readiness_age(pod: &Pod, now: Timestamp) -> Option<SignedDuration> {
    let changed = readiness_changed_at(pod).or(pod.creation_timestamp().map(|time| time.0))?;
    Some(now.duration_since(changed).abs())
}

/// Returns `true` if a terminating Pod should be gone by now.
pub(crate) fn is_late(pod: &Pod, now: Timestamp) -> bool {
    overdue(pod, now).is_some_and(|overdue| overdue > MAX_TERMINATION_DELAY)
}

/// Returns the time since the end of a terminating Pod's grace period.
pub(crate) fn overdue(pod: &Pod, now: Timestamp) -> Option<SignedDuration> {
    Some(now.duration_since(pod.metadata.deletion_timestamp.as_ref()?.0))
}

/// Identifies the current run of each of some Pods, compactly enough for the status. A run is one
/// word: a hash of the Pod's UID, followed by a hash of its restart count and its last change of
/// readiness.
#[derive(Debug, Default)]
pub(crate) struct Runs(BTreeSet<String>);

impl Runs {
    pub(crate) fn from_status(text: &str) -> Self {
        Self(text.split_whitespace().map(str::to_owned).collect())
    }

    pub(crate) fn to_status(&self) -> String {
        self.0
            .iter()
            .map(String::as_str)
            .collect::<Vec<_>>()
            .join(" ")
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn add(&mut self, pod: &Pod) {
        if self.0.len() < MAX_RUNS {
            self.0.insert(run_id(pod));
        }
    }

    /// Returns `true` if the Pod has restarted or changed its readiness since its run was added. A
    /// replacement Pod has another UID, so it does not count as interrupted.
    pub(crate) fn is_interrupted(&self, pod: &Pod) -> bool {
        let id = pod_id(pod);
        self.0.iter().any(|run| run.starts_with(&id)) && !self.0.contains(&run_id(pod))
    }
}

/// The IDs of the templates that some Pods of a StatefulSet have. Keeps at most two.
#[derive(Debug, Default)]
pub(super) struct Revisions(BTreeSet<String>);

impl Revisions {
    pub(super) fn add(&mut self, pod: &Pod) {
        if !self.are_mixed() {
            self.0.extend(revision_id(pod));
        }
    }

    /// Returns `true` if an update has reached only some of the Pods.
    pub(super) fn are_mixed(&self) -> bool {
        self.0.len() > 1
    }

    pub(super) fn ids(&self) -> &BTreeSet<String> {
        &self.0
    }
}

/// Returns a short hash that identifies the template of a StatefulSet's Pod in the whole cluster.
pub(crate) fn revision_id(pod: &Pod) -> Option<String> {
    let revision = pod.labels().get("controller-revision-hash")?;
    Some(short_hash(&[&pod.namespace()?, revision]))
}

/// Returns a short hash of the Pod's UID.
pub(super) fn pod_id(pod: &Pod) -> String {
    format!("{:.5}", short_hash(&[&pod.uid().unwrap_or_default()]))
}

/// Returns the word for the Pod's current run. The node's clock may be wrong, so its timestamp is
/// only compared with its own earlier value.
fn run_id(pod: &Pod) -> String {
    let since = readiness_changed_at(pod).map_or_default(|time| time.to_string());
    let run = short_hash(&[&since, &restarts(pod).to_string()]);
    format!("{}{run:.4}", pod_id(pod))
}

/// Returns `true` if the Pod has not yet been Ready for as long as the `soak` will require, and the
/// previous run of a container was short. If the node's clock is wrong, the Pod counts as stable.
///
/// A restart alone proves nothing: every reboot restarts the containers, and their Pods become
/// Ready again whenever the node does.
pub(crate) fn may_be_between_crashes(pod: &Pod, soak: SignedDuration, now: Timestamp) -> bool {
    has_readiness_changed_within(pod, soak.clamp(SETTLE_TIME, STABLE_RUN), now)
        && containers(pod)
            .filter(|container| container.restart_count > 0)
            .any(|container| previous_run(container).is_none_or(|run| run < STABLE_RUN))
}

/// Returns `true` if a container has crashed since its node `host` came up, and the Pod has not yet
/// been Ready for much longer than the run that has crashed.
///
/// Ten seconds prove nothing for a container that exits after thirty, so it needs a minute. A
/// container that has exited at once, because its database was still starting, needs only seconds.
/// The end of a container in a reboot is no crash.
pub(super) fn may_crash_again(pod: &Pod, host: Option<&Node>, now: Timestamp) -> bool {
    let host_ready_since = host.and_then(Node::readiness_since);
    let has_crashed = |container: &&ContainerStatus| {
        let ended = container
            .last_state
            .as_ref()
            .and_then(|state| state.terminated.as_ref());
        ended.is_some_and(|ended| {
            ended.reason.as_deref() != Some(REASON_LOST)
                && ended.finished_at.as_ref().map(|time| time.0) >= host_ready_since
        })
    };
    containers(pod)
        .filter(has_crashed)
        .filter_map(previous_run)
        .filter(|run| *run < STABLE_RUN)
        .map(|run| run.saturating_mul(PROOF_FACTOR).min(MAX_PROOF_TIME))
        .any(|time| has_readiness_changed_within(pod, time, now))
}

/// Returns `true` if a container has restarted several times, and neither its previous run nor the
/// current one has lasted long.
pub(super) fn is_crash_looping(pod: &Pod, now: Timestamp) -> bool {
    containers(pod).any(|container| container.restart_count > 2)
        && may_be_between_crashes(pod, STABLE_RUN, now)
}

/// Returns `true` if the Pod is Ready, and not just for the moment before a crash. A container
/// without a readiness probe is Ready as soon as it starts, so it has to run for a while.
pub(super) fn is_steady(pod: &Pod, now: Timestamp) -> bool {
    let lacks_probe = pod
        .spec
        .iter()
        .flat_map(|spec| &spec.containers)
        .any(|container| container.readiness_probe.is_none());
    let is_unproven = lacks_probe && has_readiness_changed_within(pod, SETTLE_TIME, now);
    pod.is_available() && !is_unproven && !may_be_between_crashes(pod, SETTLE_TIME, now)
}

fn has_readiness_changed_within(pod: &Pod, time: SignedDuration, now: Timestamp) -> bool {
    readiness_changed_at(pod).is_some_and(|changed| now.duration_since(changed).abs() < time)
}

/// Returns `true` if the Pod has ended, or will never be Ready again because a part of its work is
/// done. The steps of a CI or workflow Pod are containers that exit one after the other.
pub(super) fn is_finishing(pod: &Pod) -> bool {
    let has_succeeded_partly = pod
        .app_statuses()
        .filter_map(|container| container.state.as_ref()?.terminated.as_ref())
        .any(|ended| ended.exit_code == 0);
    matches!(pod.phase(), Some("Succeeded" | "Failed"))
        || (pod.runs_to_completion() && has_succeeded_partly)
}

/// Returns `true` if a Pod that never restarts, such as that of a virtual machine, has started
/// since its node `host` came up, has failed by itself, and is younger than half of the `timeout`.
///
/// An owner that still wants the Pod has created another one by then, while the failed step of a
/// workflow stays. The kubelet gives a reason when it ends a Pod, as in a shutdown or an eviction.
pub(super) fn has_just_failed(
    pod: &Pod,
    host: Option<&Node>,
    timeout: SignedDuration,
    now: Timestamp,
) -> bool {
    let (Some(status), Some(created)) = (&pod.status, pod.creation_timestamp()) else {
        return false;
    };
    let started = status.start_time.as_ref().unwrap_or(&created).0;
    pod.runs_to_completion()
        && pod.phase() == Some("Failed")
        && status.reason.is_none()
        && Some(started) >= host.and_then(Node::readiness_since)
        && now.duration_since(created.0) <= timeout / 2
}

/// Returns how long the previous run of a container lasted, if the kubelet still knows.
fn previous_run(container: &ContainerStatus) -> Option<SignedDuration> {
    let run = container.last_state.as_ref()?.terminated.as_ref()?;
    let (start, end) = (run.started_at.as_ref()?, run.finished_at.as_ref()?);
    Some(end.0.duration_since(start.0))
}

/// Returns the containers that run as long as the Pod does: its app containers and its sidecars,
/// which are init containers with `restartPolicy: Always`.
fn containers(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    let is_sidecar = |status: &&ContainerStatus| {
        pod.spec
            .iter()
            .flat_map(|spec| spec.init_containers.iter().flatten())
            .any(|container| {
                container.name == status.name
                    && container.restart_policy.as_deref() == Some("Always")
            })
    };
    pod.init_statuses()
        .filter(is_sidecar)
        .chain(pod.app_statuses())
}

pub(super) fn restarts(pod: &Pod) -> i64 {
    containers(pod)
        .map(|container| i64::from(container.restart_count))
        .sum()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{at, parse};

    #[test]
    fn only_crash_in_this_boot_needs_longer_proof() {
        let ready =
            |since| json!([{"type": "Ready", "status": "True", "lastTransitionTime": at(since)}]);
        let host: Node = parse(&json!({"status": {"conditions": ready(0)}}));
        // The Pod is Ready again from the second 100.
        for (reason, start, end, proven_at) in [
            ("Error", 60, 90, 160),
            ("Completed", 60, 90, 160),
            ("Error", 88, 90, 108),
            ("Unknown", 60, 90, 100),
            ("Error", -40, -10, 100),
            ("OOMKilled", -600, 90, 100),
        ] {
            let ended = json!({"exitCode": 1, "reason": reason, "startedAt": at(start),
                "finishedAt": at(end)});
            let container = json!({"name": "c", "lastState": {"terminated": ended}});
            let pod =
                json!({"status": {"conditions": ready(100), "containerStatuses": [container]}});
            let found =
                (100..200).find(|&now| !may_crash_again(&parse(&pod), Some(&host), at(now)));
            assert_eq!(found, Some(proven_at), "{pod}");
        }
    }

    #[test]
    fn sidecar_crashes_like_container() {
        for (restart_policy, expected) in [(Some("Always"), true), (None, false)] {
            let ended = json!({"exitCode": 1, "startedAt": at(60), "finishedAt": at(90)});
            let pod: Pod = parse(&json!({
                "spec": {"containers": [],
                    "initContainers": [{"name": "c", "restartPolicy": restart_policy}]},
                "status": {
                    "conditions": [{"type": "Ready", "status": "True",
                        "lastTransitionTime": at(100)}],
                    "initContainerStatuses": [{"name": "c", "restartCount": 1,
                        "lastState": {"terminated": ended}}]},
            }));
            assert_eq!(may_crash_again(&pod, None, at(120)), expected);
            assert_eq!(restarts(&pod), i64::from(expected));
        }
    }

    #[test]
    fn deleted_or_failed_pod_is_not_available() {
        for (metadata, phase, expected) in [
            (json!({}), "Running", true),
            (json!({"deletionTimestamp": at(0)}), "Running", false),
            (json!({}), "Failed", false),
        ] {
            let conditions = json!([{"type": "Ready", "status": "True"}]);
            let pod = json!({"metadata": metadata,
                "status": {"phase": phase, "conditions": conditions}});
            assert_eq!(parse::<Pod>(&pod).is_available(), expected, "{pod}");
        }
    }
}
