//! What the Pods of one workload say about an image, after a rollback. Pure.

use std::collections::BTreeSet;

use api_types::nodeop::ImageVerdict;
use api_types::{NodeExt as _, PodExt as _};
use k8s_openapi::api::core::v1::Node;

use crate::health::{Health, Proof, SurveyedPod, restarts};
use crate::record::RecordedWorkloads;
use crate::unready::Cause;

/// What the node of a Pod runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Host {
    /// The node has completed the upgrade, and has not been rolled back.
    Completed,
    /// The node has failed with the image, or had it before the upgrade.
    NewImage,
    /// The node is unchanged, or has been rolled back.
    PreviousImage,
}

/// Returns the health of a Pod, as far as it says something about the image of its node.
///
/// A Pod that shows no error is broken once it has used half of the workload timeout. The rollback
/// has then waited for it, because the drain has created it before the reboot.
fn as_evidence(pod: &SurveyedPod<'_>) -> Health {
    match pod.health {
        Health::Leaving | Health::JustFailed | Health::Ended => pod.health,
        _ if !pod.host.is_some_and(Node::is_ready) => Health::CannotRun,
        Health::Works(_) if Cause::from_pod(pod).lacks_image() => Health::CannotRun,
        Health::Starting if pod.readiness_age() >= Some(pod.timeout / 2) => Health::Broken,
        health => health,
    }
}

/// Counts the Pods of one workload.
#[derive(Debug, Default)]
pub struct Tally<'a> {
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
    /// `true` if a Pod is starting, or is Ready but may be about to crash.
    has_unsettled_pod: bool,
}

impl<'a> Tally<'a> {
    /// Starts a count for a workload that has failed with the image on these machines.
    pub fn new(failed_on: BTreeSet<&'a str>) -> Self {
        Self {
            failed_on,
            ..Self::default()
        }
    }

    /// Counts a Pod whose node runs `host`. `record` is that of the node that is rolled back.
    pub fn add(&mut self, pod: &SurveyedPod<'_>, host: Host, record: &RecordedWorkloads) {
        // A standby, or a Pod with a broken template, is not Ready on any image.
        if pod.works(Proof::Ready) || !record.was_unready(pod) {
            let name = pod.node_name().unwrap_or_default();
            self.count(name, host, as_evidence(pod), restarts(pod));
        }
    }

    fn count(&mut self, name: &str, host: Host, health: Health, restarts: i64) {
        use Health::{Broken, CannotRun, Ended, JustFailed, Leaving, Starting, Works};
        match (host, health) {
            (_, Starting | Works(Proof::Ready | Proof::SurvivedCrash)) => {
                self.has_unsettled_pod = true;
            }
            (Host::PreviousImage, Works(_)) => {
                self.working += 1;
                // A Pod that has restarted proves less: an outage elsewhere may have ended since.
                self.has_witness |= restarts == 0 && self.failed_on.contains(name);
            }
            (Host::Completed, Broken) => {
                self.broken_on.insert(name.to_owned());
            }
            (Host::Completed, JustFailed) => {
                self.just_failed_on.insert(name.to_owned());
            }
            // A failed node has a rollback of its own.
            (Host::NewImage, Broken | JustFailed) | (_, Leaving | Ended) => {}
            (Host::Completed | Host::NewImage, Works(_))
            | (Host::PreviousImage, Broken | JustFailed)
            | (_, CannotRun) => self.speaks_for_image = true,
        }
    }

    /// Returns `true` if waiting would not change the verdict.
    pub fn is_settled(&self) -> bool {
        self.speaks_for_image || !self.has_unsettled_pod
    }

    /// Returns the verdict for a workload that needs this many Pods, and the completed nodes that
    /// have to follow at once.
    pub fn verdict(mut self, needed: u32) -> (ImageVerdict, BTreeSet<String>) {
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
    use k8s_openapi::jiff::SignedDuration;
    use serde_json::{Value, json};

    use super::Host::*;
    use super::*;
    use crate::testing::{as_read, at};

    /// The health of a Pod, and its restarts.
    type State = (Health, i64);

    const WORKS: State = (Health::Works(Proof::Steady), 0);
    const RESTARTED: State = (Health::Works(Proof::Steady), 1);
    const UNSETTLED: State = (Health::Works(Proof::SurvivedCrash), 0);
    const BROKEN: State = (Health::Broken, 0);
    const JUST_FAILED: State = (Health::JustFailed, 0);
    const CANNOT_RUN: State = (Health::CannotRun, 0);

    /// Judges a workload that needs two Pods.
    fn judge(failed_on: &[&str], pods: &[(&str, Host, State)]) -> (ImageVerdict, Vec<String>) {
        let mut tally = Tally::new(failed_on.iter().copied().collect());
        for &(name, host, (health, restarts)) in pods {
            tally.count(name, host, health, restarts);
        }
        let (verdict, hosts) = tally.verdict(2);
        (verdict, Vec::from_iter(hosts))
    }

    #[test]
    fn one_pod_can_speak_for_image() {
        let broken = ("a", Completed, BROKEN);
        for pod in [
            ("b", Completed, WORKS),
            ("b", NewImage, RESTARTED),
            ("b", PreviousImage, BROKEN),
            ("", PreviousImage, CANNOT_RUN),
            ("b", Completed, CANNOT_RUN),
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
            ("a", Completed, BROKEN),
            ("b", NewImage, BROKEN),
            ("c", PreviousImage, WORKS),
        ];
        assert_eq!(judge(&["c"], &pods), (StillBroken, vec!["a".to_owned()]));
    }

    #[test]
    fn failed_pod_counts_until_it_is_replaced() {
        let (failed, working) = (("a", Completed, JUST_FAILED), ("c", PreviousImage, WORKS));
        assert_eq!(judge(&["c"], &[failed, working]).0, StillBroken);
        assert_eq!(judge(&["c"], &[failed, working, working]).0, Recovered);
    }

    #[test]
    fn proof_needs_two_machines_and_witness() {
        for (failed_on, host, health, expected) in [
            (&["a", "b"][..], "a", WORKS, Proven),
            (&["a"], "a", WORKS, Recovered),
            (&["a", "b"], "d", WORKS, Recovered),
            (&["a", "b"], "a", RESTARTED, Recovered),
            (&["a", "b"], "a", UNSETTLED, Inconclusive),
        ] {
            let pods = [(host, PreviousImage, health), ("c", PreviousImage, WORKS)];
            assert_eq!(judge(failed_on, &pods).0, expected, "{pods:?}");
        }
    }

    #[test]
    fn deleted_workload_is_no_evidence() {
        assert_eq!(Tally::default().verdict(0).0, Inconclusive);
    }

    #[test]
    fn pod_is_broken_by_error_or_after_wait() {
        use Health::{Broken, CannotRun, Starting, Works};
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
            let timeout = SignedDuration::from_mins(10);
            as_evidence(&SurveyedPod::new(&pod, Some(&node), timeout, at(second)))
        };
        let running = || json!({"running": {}});
        assert_eq!(health("True", running(), 1), Works(Proof::SurvivedCrash));
        assert_eq!(health("True", running(), 60), Works(Proof::Settled));
        assert_eq!(health("False", running(), 60), Starting);
        assert_eq!(health("False", waiting("ContainerCreating"), 600), Broken);
        assert_eq!(health("False", waiting("CrashLoopBackOff"), 1), Broken);
        for reason in ["ImagePullBackOff", "RegistryUnavailable"] {
            assert_eq!(health("False", waiting(reason), 600), CannotRun, "{reason}");
        }
    }
}
