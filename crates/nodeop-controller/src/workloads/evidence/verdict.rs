//! What the Pods of one workload say about an image, after a rollback. Pure.

use std::collections::BTreeSet;

use api_types::nodeop::ImageVerdict;
use api_types::{NodeExt as _, PodExt as _};
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::workloads::pods::{
    has_just_failed, is_finishing, is_steady, may_crash_again, readiness_age, restarts,
};
use crate::workloads::unready::{Cause, UnreadyPod};

/// What the node of a Pod runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Host {
    /// The node has completed the upgrade, and has not been rolled back.
    Completed,
    /// The node has failed with the image, or had it before the upgrade.
    NewImage,
    PreviousImage,
}

/// Whether a Pod works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PodHealth {
    /// The Pod has worked since it was created.
    Works,
    /// An outage elsewhere may have ended meanwhile, so the Pod proves less.
    WorksAfterRestart,
    /// The Pod is starting, or is Ready but may be about to crash.
    Unsettled,
    Broken,
    /// The Pod never restarts, as that of a virtual machine, and has ended with an error.
    JustFailed,
    /// The Pod is unscheduled or lacks its own image, or its node is down.
    CannotRun,
}

impl PodHealth {
    /// Returns `None` for a Pod that says nothing any more.
    ///
    /// A Pod that shows no error is broken once it has used half of the workload `timeout`. The
    /// rollback has then waited for it, because the drain has created it before the reboot.
    pub(super) fn new(
        pod: &Pod,
        host: Option<&Node>,
        timeout: SignedDuration,
        now: Timestamp,
    ) -> Option<Self> {
        if pod.is_terminating() || is_finishing(pod) {
            return has_just_failed(pod, host, timeout, now).then_some(Self::JustFailed);
        }
        Some(
            if !host.is_some_and(Node::is_ready) || UnreadyPod::from_pod(pod).lacks_image() {
                Self::CannotRun
            } else if !pod.is_available() {
                let is_late = readiness_age(pod, now) >= Some(timeout / 2);
                if is_late || !Cause::from_pod(pod).is_normal_start() {
                    Self::Broken
                } else {
                    Self::Unsettled
                }
            } else if !is_steady(pod, now) || may_crash_again(pod, host, now) {
                Self::Unsettled
            } else if restarts(pod) == 0 {
                Self::Works
            } else {
                Self::WorksAfterRestart
            },
        )
    }
}

/// Counts the Pods of one workload.
#[derive(Debug, Default)]
pub(super) struct Tally<'a> {
    /// The machines on which the workload has failed with the image.
    failed_on: BTreeSet<&'a str>,
    /// The Pods that work on the previous image.
    working: u32,
    /// `true` if one of them has never restarted, and is on a machine in `failed_on`.
    has_witness: bool,
    /// The completed nodes with a broken Pod.
    broken_on: BTreeSet<String>,
    /// Those with a Pod that has just failed, which a working one may have replaced since.
    just_failed_on: BTreeSet<String>,
    /// `true` if a Pod works on the image, or has a problem that the image does not explain.
    speaks_for_image: bool,
    has_unsettled_pod: bool,
}

impl<'a> Tally<'a> {
    pub(super) fn new(failed_on: BTreeSet<&'a str>) -> Self {
        Self {
            failed_on,
            ..Self::default()
        }
    }

    /// Counts a Pod on the node `name`.
    pub(super) fn add(&mut self, name: &str, host: Host, health: PodHealth) {
        use PodHealth::{Broken, CannotRun, JustFailed, Unsettled, Works, WorksAfterRestart};
        match (host, health) {
            (_, Unsettled) => self.has_unsettled_pod = true,
            (Host::PreviousImage, Works | WorksAfterRestart) => {
                self.working += 1;
                self.has_witness |= health == Works && self.failed_on.contains(name);
            }
            (Host::Completed, Broken) => {
                self.broken_on.insert(name.to_owned());
            }
            (Host::Completed, JustFailed) => {
                self.just_failed_on.insert(name.to_owned());
            }
            // A failed node has a rollback of its own.
            (Host::NewImage, Broken | JustFailed) => {}
            (Host::Completed | Host::NewImage, Works | WorksAfterRestart)
            | (Host::PreviousImage, Broken | JustFailed)
            | (_, CannotRun) => self.speaks_for_image = true,
        }
    }

    /// Returns `true` if waiting would not change the verdict.
    pub(super) fn is_settled(&self) -> bool {
        self.speaks_for_image || !self.has_unsettled_pod
    }

    /// Returns the verdict for a workload that needs this many Pods, and the completed nodes that
    /// have to follow at once.
    pub(super) fn verdict(mut self, needed: u32) -> (ImageVerdict, BTreeSet<String>) {
        let is_whole = self.working >= needed;
        if !is_whole {
            self.broken_on.append(&mut self.just_failed_on);
        }
        let verdict = if self.speaks_for_image || needed == 0 {
            ImageVerdict::Inconclusive
        } else if !self.broken_on.is_empty() {
            return (ImageVerdict::StillBroken, self.broken_on);
        } else if is_whole && self.has_witness && self.failed_on.len() >= 2 {
            ImageVerdict::Proven
        } else if is_whole {
            ImageVerdict::Recovered
        } else {
            ImageVerdict::Inconclusive
        };
        (verdict, BTreeSet::new())
    }
}

#[cfg(test)]
mod tests {
    use api_types::nodeop::ImageVerdict::*;
    use serde_json::{Value, json};

    use super::Host::*;
    use super::PodHealth::*;
    use super::*;
    use crate::testing::{as_read, at};

    /// Judges a workload that needs two Pods.
    fn judge(failed_on: &[&str], pods: &[(&str, Host, PodHealth)]) -> (ImageVerdict, Vec<String>) {
        let mut tally = Tally::new(failed_on.iter().copied().collect());
        for &(name, host, health) in pods {
            tally.add(name, host, health);
        }
        let (verdict, hosts) = tally.verdict(2);
        (verdict, Vec::from_iter(hosts))
    }

    #[test]
    fn one_pod_can_speak_for_image() {
        let broken = ("a", Completed, Broken);
        for pod in [
            ("b", Completed, Works),
            ("b", NewImage, WorksAfterRestart),
            ("b", PreviousImage, Broken),
            ("", PreviousImage, CannotRun),
            ("b", Completed, CannotRun),
        ] {
            assert_eq!(
                judge(&["c"], &[broken, pod]),
                (Inconclusive, vec![]),
                "{pod:?}"
            );
        }
    }

    #[test]
    fn only_completed_hosts_of_broken_pods_follow() {
        let pods = [
            ("a", Completed, Broken),
            ("b", NewImage, Broken),
            ("c", PreviousImage, Works),
        ];
        assert_eq!(judge(&["c"], &pods), (StillBroken, vec!["a".to_owned()]));
    }

    #[test]
    fn failed_pod_counts_until_it_is_replaced() {
        let (failed, working) = (("a", Completed, JustFailed), ("c", PreviousImage, Works));
        assert_eq!(judge(&["c"], &[failed, working]).0, StillBroken);
        assert_eq!(judge(&["c"], &[failed, working, working]).0, Recovered);
    }

    #[test]
    fn proof_needs_two_machines_and_witness() {
        for (failed_on, host, health, expected) in [
            (&["a", "b"][..], "a", Works, Proven),
            (&["a"], "a", Works, Recovered),
            (&["a", "b"], "d", Works, Recovered),
            (&["a", "b"], "a", WorksAfterRestart, Recovered),
            (&["a", "b"], "a", Unsettled, Inconclusive),
        ] {
            let pods = [(host, PreviousImage, health), ("c", PreviousImage, Works)];
            assert_eq!(judge(failed_on, &pods).0, expected, "{pods:?}");
        }
    }

    #[test]
    fn deleted_workload_is_no_evidence() {
        assert_eq!(Tally::default().verdict(0).0, Inconclusive);
    }

    #[test]
    fn pod_is_broken_by_error_or_after_wait() {
        let ready =
            |status| json!([{"type": "Ready", "status": status, "lastTransitionTime": at(0)}]);
        let node: Node = as_read(&json!({"status": {"conditions": ready("True")}}));
        let waiting = |reason| json!({"waiting": {"reason": reason}});
        let health = |status, state: Value, second| {
            let container = json!({"name": "app", "state": state, "restartCount": 0});
            let pod = as_read(&json!({
                "spec": {"nodeName": "a", "containers": [{"name": "app"}]},
                "status": {
                    "phase": "Running", "conditions": ready(status),
                    "containerStatuses": [container],
                },
            }));
            PodHealth::new(&pod, Some(&node), SignedDuration::from_mins(10), at(second)).unwrap()
        };
        let running = || json!({"running": {}});
        assert_eq!(health("True", running(), 1), Unsettled);
        assert_eq!(health("True", running(), 60), Works);
        assert_eq!(health("False", running(), 60), Unsettled);
        assert_eq!(health("False", waiting("ContainerCreating"), 600), Broken);
        assert_eq!(health("False", waiting("CrashLoopBackOff"), 1), Broken);
        assert_eq!(health("False", waiting("ImagePullBackOff"), 600), CannotRun);
    }
}
