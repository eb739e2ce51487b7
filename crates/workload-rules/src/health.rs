//! How healthy a Pod is. `Health::new` is the only code that decides that. Pure.
//!
//! The Ready condition is not enough, because a crash loop is Ready between its crashes. So a Pod
//! that works has a [`Proof`], and each judge asks for the proof that its decision needs. For
//! example, a container without a readiness probe has crashed after 5 s, and is Ready again at 0 s:
//!
//! ```text
//! time   proof           because
//!    0   Ready           the container may crash again
//!   20   Settled         it has run four times as long, and for more than `SETTLE_TIME`
//! ```
//!
//! Had it crashed at once, it would be `SurvivedCrash` until 11 s. After its third restart, it
//! would stay `Steady` for ten minutes.

use std::ops::Deref;

use api_types::{NodeExt as _, PodExt as _};
use k8s_openapi::api::core::v1::{ContainerStatus, Node, Pod};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;

use crate::unready::Cause;

/// Minimum time for which the Pods on the node must stay Ready, because a container without a
/// readiness probe is Ready until it crashes. This is ten seconds, plus one second because the
/// status rounds times down.
pub const SETTLE_TIME: SignedDuration = SignedDuration::from_secs(11);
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

/// The state of a workload's Pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// The Pod is Ready, and is not being deleted.
    Works(Proof),
    /// The Pod has a node and shows no error, so it is likely to become Ready by itself.
    Starting,
    /// A container crashes, or the kubelet cannot create it.
    Broken,
    /// The Pod has no node, or lacks its own image.
    CannotRun,
    /// The Pod is shutting down.
    Leaving,
    /// The Pod never restarts, as that of a virtual machine, and has recently ended with an error.
    JustFailed,
    /// The Pod has ended otherwise, and says nothing about its workload any more.
    Ended,
}

/// What shows that a Ready Pod will stay Ready. Each proof implies those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Proof {
    /// Only its Ready condition, which is enough for a Service and a PodDisruptionBudget.
    Ready,
    /// No container has crashed since the node came up, or the Pod has been Ready for much longer
    /// than the run that has crashed.
    SurvivedCrash,
    /// The Pod is not Ready only because a container has just started.
    Steady,
    /// The Pod is in no slow crash loop either.
    Settled,
}

impl Health {
    fn new(pod: &Pod, host: Option<&Node>, timeout: SignedDuration, now: Timestamp) -> Self {
        if has_just_failed(pod, host, timeout, now) {
            Self::JustFailed
        } else if is_finishing(pod) {
            Self::Ended
        } else if pod.is_terminating() {
            Self::Leaving
        } else if !pod.is_available() {
            match Cause::from_pod(pod) {
                Cause::Preparing(_) | Cause::Running | Cause::JustStarted => Self::Starting,
                Cause::Crashes(_) | Cause::NotCreated(_) => Self::Broken,
                Cause::Unscheduled(_) | Cause::NoImage(_) => Self::CannotRun,
            }
        } else if may_crash_again(pod, host, now) {
            Self::Works(Proof::Ready)
        } else if !is_steady(pod, now) {
            Self::Works(Proof::SurvivedCrash)
        } else if is_crash_looping(pod, now) {
            Self::Works(Proof::Steady)
        } else {
            Self::Works(Proof::Settled)
        }
    }
}

/// A Pod with its health, as a survey shows it to a judge.
#[derive(Clone, Copy, Debug)]
pub struct SurveyedPod<'a> {
    pod: &'a Pod,
    /// The state of the Pod at the time of the survey.
    pub health: Health,
    pub(crate) host: Option<&'a Node>,
    /// `workloadTimeoutSeconds`.
    pub(crate) timeout: SignedDuration,
    pub(crate) now: Timestamp,
}

impl<'a> SurveyedPod<'a> {
    /// Classifies a Pod on the node `host`. `timeout` is the operation's `workloadTimeoutSeconds`.
    pub fn new(
        pod: &'a Pod,
        host: Option<&'a Node>,
        timeout: SignedDuration,
        now: Timestamp,
    ) -> Self {
        Self {
            pod,
            health: Health::new(pod, host, timeout, now),
            host,
            timeout,
            now,
        }
    }

    /// Returns `true` if the Pod works with at least this proof.
    pub fn works(&self, needed: Proof) -> bool {
        matches!(self.health, Health::Works(proof) if proof >= needed)
    }

    /// Returns `true` if the Pod should be Ready, and is not.
    pub fn is_unready(&self) -> bool {
        matches!(
            self.health,
            Health::Starting | Health::Broken | Health::CannotRun
        )
    }

    /// Returns `true` if the Pod will never be Ready again, whether or not it is being deleted.
    pub fn has_ended(&self) -> bool {
        matches!(self.health, Health::JustFailed | Health::Ended)
    }

    /// Returns `true` if the Pod works, and has no recent restart that a `soak` of this length
    /// would have noticed. Only such a Pod can be expected to pass that soak after a reboot.
    pub fn would_pass(&self, soak: SignedDuration) -> bool {
        self.works(Proof::SurvivedCrash) && !may_be_between_crashes(self, soak, self.now)
    }

    /// Returns for how long the Pod has been Ready or unready. A node whose clock is far ahead
    /// gives a long time, as does one whose clock is far behind.
    pub(crate) fn readiness_age(&self) -> Option<SignedDuration> {
        let created = self.creation_timestamp().map(|time| time.0);
        let changed = readiness_changed_at(self).or(created)?;
        Some(self.now.duration_since(changed).abs())
    }
}

impl Deref for SurveyedPod<'_> {
    type Target = Pod;

    fn deref(&self) -> &Pod {
        self.pod
    }
}

/// Returns when the Pod last became Ready or unready, by the clock of its node.
pub(crate) fn readiness_changed_at(pod: &Pod) -> Option<Timestamp> {
    Some(pod.condition("Ready")?.last_transition_time.as_ref()?.0)
}

/// Returns `true` if a terminating Pod should be gone by now.
pub(crate) fn is_late(pod: &Pod, now: Timestamp) -> bool {
    overdue(pod, now).is_some_and(|overdue| overdue > MAX_TERMINATION_DELAY)
}

/// Returns the time since the end of a terminating Pod's grace period.
pub(crate) fn overdue(pod: &Pod, now: Timestamp) -> Option<SignedDuration> {
    Some(now.duration_since(pod.metadata.deletion_timestamp.as_ref()?.0))
}

/// Returns `true` if the Pod has not yet been Ready for as long as the `soak` will require, and the
/// previous run of a container was short. If the node's clock is wrong, the Pod counts as stable.
///
/// A restart alone proves nothing: every reboot restarts the containers, and their Pods become
/// Ready again whenever the node does.
fn may_be_between_crashes(pod: &Pod, soak: SignedDuration, now: Timestamp) -> bool {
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
fn may_crash_again(pod: &Pod, host: Option<&Node>, now: Timestamp) -> bool {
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
pub(crate) fn is_crash_looping(pod: &Pod, now: Timestamp) -> bool {
    containers(pod).any(|container| container.restart_count > 2)
        && may_be_between_crashes(pod, STABLE_RUN, now)
}

/// Returns `true` unless a Ready Pod may be Ready just for the moment before a crash. A container
/// without a readiness probe is Ready as soon as it starts, so it has to run for a while.
fn is_steady(pod: &Pod, now: Timestamp) -> bool {
    let lacks_probe = pod
        .spec
        .iter()
        .flat_map(|spec| &spec.containers)
        .any(|container| container.readiness_probe.is_none());
    let is_unproven = lacks_probe && has_readiness_changed_within(pod, SETTLE_TIME, now);
    !is_unproven && !may_be_between_crashes(pod, SETTLE_TIME, now)
}

fn has_readiness_changed_within(pod: &Pod, time: SignedDuration, now: Timestamp) -> bool {
    readiness_changed_at(pod).is_some_and(|changed| now.duration_since(changed).abs() < time)
}

/// Returns `true` if the Pod has ended, or will never be Ready again because a part of its work is
/// done. The steps of a CI or workflow Pod are containers that exit one after the other.
fn is_finishing(pod: &Pod) -> bool {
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
fn has_just_failed(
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

pub(crate) fn restarts(pod: &Pod) -> i64 {
    containers(pod)
        .map(|container| i64::from(container.restart_count))
        .sum()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{at, parse};

    fn health(pod: &Value, second: i64) -> Health {
        Health::new(&parse(pod), None, SignedDuration::from_mins(10), at(second))
    }

    /// The example in the header of this module.
    #[test]
    fn proof_grows_with_time() {
        use Proof::{Ready, Settled, Steady, SurvivedCrash};
        for (run, restarts, second, expected) in [
            (5, 1, 19, Ready),
            (5, 1, 20, Settled),
            (0, 1, 10, SurvivedCrash),
            (0, 1, 11, Settled),
            (5, 3, 599, Steady),
            (5, 3, 600, Settled),
        ] {
            let ended = json!({"exitCode": 1, "startedAt": at(-run), "finishedAt": at(0)});
            let pod = json!({"spec": {"containers": [{"name": "c"}]}, "status": {
                "phase": "Running",
                "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": at(0)}],
                "containerStatuses": [{"name": "c", "restartCount": restarts,
                    "lastState": {"terminated": ended}}]}});
            assert_eq!(health(&pod, second), Health::Works(expected), "{pod}");
        }
    }

    #[test]
    fn pod_that_does_not_work_shows_why() {
        let waiting = |reason| {
            let container = json!({"name": "c", "state": {"waiting": {"reason": reason}}});
            json!({"status": {"containerStatuses": [container]}})
        };
        let deleted = json!({"deletionTimestamp": at(0)});
        let (failed, never) = (
            json!({"phase": "Failed"}),
            json!({"restartPolicy": "Never"}),
        );
        for (changes, expected) in [
            (json!({}), Health::Starting),
            (waiting("ContainerCreating"), Health::Starting),
            (waiting("CrashLoopBackOff"), Health::Broken),
            (waiting("CreateContainerError"), Health::Broken),
            (waiting("ImagePullBackOff"), Health::CannotRun),
            (json!({"spec": {"nodeName": null}}), Health::CannotRun),
            (json!({"metadata": deleted}), Health::Leaving),
            (
                json!({"metadata": deleted, "status": failed}),
                Health::Ended,
            ),
            (json!({"spec": never, "status": failed}), Health::JustFailed),
        ] {
            let mut pod = json!({"metadata": {"creationTimestamp": at(0)},
                "spec": {"nodeName": "a", "containers": []}, "status": {"phase": "Running"}});
            fake_apiserver::merge(&mut pod, &changes);
            assert_eq!(health(&pod, 60), expected, "{changes}");
        }
    }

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
