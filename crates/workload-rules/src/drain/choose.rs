//! Groups the Pods of a node by the action of their rule. Pure.

use std::collections::BTreeSet;

use api_types::PodExt as _;
use api_types::nodeop::KeptVolume;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use operator_runtime::names::truncate;

use super::facts::{Facts, Need};
use super::local_data::possible_data_dirs;
use super::pdb;
use super::pod::{RemainingPod, full_name, pvc_names};
use super::rules::{PodAction, Rule};
use crate::health::is_late;
use crate::workload::{ReadyCounts, Workload};

/// Maximum size of the name of a volume in a node's entry, in bytes.
const MAX_VOLUME_BYTES: usize = 150;

/// The Pods of a node, grouped by what the drain does with them. Ignored Pods are omitted.
#[derive(Debug, Default)]
pub struct PodChoice {
    /// Pods to evict.
    pub evict: Vec<(Pod, Rule)>,
    /// Pods to evict when a replacement is Ready.
    pub last_ready: Vec<(Pod, RemainingPod)>,
    /// Pods that are being deleted already.
    pub ending: Vec<RemainingPod>,
    /// Pods that stay until the reboot.
    pub kept: Vec<KeptPod>,
    /// Pods that will stay until the reboot, but whose PDBs do not allow that yet.
    pub held: Vec<RemainingPod>,
    /// Pods that the options forbid evicting, and that may not stay either.
    pub forbidden: Vec<RemainingPod>,
    /// The Pods in `evict` whose eviction can never be allowed.
    pub always_denied: Vec<RemainingPod>,
    /// The kept and held Pods that have a PVC.
    pub with_pvcs: Vec<RemainingPod>,
    /// The workloads that have a Pod here whose PDB requires Pods.
    pub protected: BTreeSet<Workload>,
    /// How many Ready Pods of each workload have to leave.
    pub leaving_ready: ReadyCounts,
    /// The PDBs of the Pods that cannot run until the node is back, as `namespace/name`.
    pub staying_pdbs: BTreeSet<String>,
    /// The number of Ready Pods of each workload that cannot run until the node is back.
    pub staying_ready: ReadyCounts,
    /// `true` if the drain evicts a Pod that cannot run until the node is back.
    pub evicts_pinned: bool,
    /// `true` if a PDB makes the drain wait until a Pod has finished its work.
    pub awaits_job: bool,
}

/// Gives each Pod of a node its rule.
pub fn choose(pods: Vec<Pod>, facts: &Facts<'_>) -> PodChoice {
    let mut choice = PodChoice::default();
    for pod in pods {
        let rule = Rule::for_pod(&pod, facts);
        if rule.group().goes_down_with_node(facts.target) {
            let losses = facts.losses_of(&pod);
            choice
                .staying_pdbs
                .extend(losses.iter().map(|loss| pdb::full_name(loss.pdb)));
            count_if_ready(&mut choice.staying_ready, &pod);
            choice.evicts_pinned |= matches!(
                rule.action(),
                PodAction::Evict | PodAction::EvictInSecondWave
            );
        }
        if facts.constraints.pdbs.is_protected(&pod) {
            choice.protected.extend(Workload::for_pod(&pod));
        }
        choice.add(pod, rule, facts);
    }
    choice
}

fn count_if_ready(counts: &mut ReadyCounts, pod: &Pod) {
    if pod.is_available()
        && let Some(workload) = Workload::for_long_running_pod(pod)
    {
        *counts.entry(workload).or_default() += 1;
    }
}

impl PodChoice {
    fn add(&mut self, pod: Pod, rule: Rule, facts: &Facts<'_>) {
        let why = rule.explain(&pod, facts).unwrap_or_default();
        match rule.action() {
            PodAction::LeaveToReboot | PodAction::RestartInPlace if facts.target.reboots => {
                self.keep(&pod, rule, why, facts);
            }
            // Without a reboot, nothing happens to a Pod that stays.
            PodAction::LeaveToReboot | PodAction::RestartInPlace | PodAction::Ignore => {}
            PodAction::AwaitEnd => self.ending.push(RemainingPod {
                is_blocked: rule == Rule::Unreadable || is_late(&pod, facts.target.now),
                ..RemainingPod::new(&pod, why)
            }),
            PodAction::FailNode => self.forbidden.push(RemainingPod::blocked(&pod, why)),
            PodAction::FailNodeOrEvict => {
                self.always_denied.push(RemainingPod::blocked(&pod, why));
                self.add_eviction(pod, rule);
            }
            PodAction::AwaitReplacement => {
                count_if_ready(&mut self.leaving_ready, &pod);
                let left = RemainingPod::new(&pod, why);
                self.last_ready.push((pod, left));
            }
            PodAction::Evict | PodAction::EvictInSecondWave => {
                self.awaits_job |= facts.constraints.pdbs.keeps_until_finished(&pod);
                self.add_eviction(pod, rule);
            }
        }
    }

    fn add_eviction(&mut self, pod: Pod, rule: Rule) {
        count_if_ready(&mut self.leaving_ready, &pod);
        self.evict.push((pod, rule));
    }

    fn keep(&mut self, pod: &Pod, rule: Rule, why: String, facts: &Facts<'_>) {
        let losses = facts.losses_of(pod);
        let left = if pod.is_available()
            && let Some(loss) = losses.iter().find(|loss| loss.delays_restart(pod))
        {
            let pdb = pdb::display(loss.pdb);
            let why = if let Some(failure) = pdb::explain_sync_failure(loss.pdb) {
                format!("{why}, and {pdb} {failure}")
            } else if pod.runs_to_completion() {
                format!("{why}, and {pdb} keeps it until it has finished")
            } else {
                format!("{why}, and it restarts in place when more Pods of {pdb} are Ready")
            };
            RemainingPod::blocked(pod, why)
        } else {
            RemainingPod::new(pod, why)
        };
        if pvc_names(pod).next().is_some() {
            self.with_pvcs.push(left.clone());
        }
        if left.is_blocked {
            self.awaits_job |= facts.constraints.pdbs.keeps_until_finished(pod);
            self.held.push(left);
        } else {
            self.kept.push(KeptPod {
                left,
                rule,
                volume: kept_volume(pod, rule, facts),
                own_deployment: facts.target.own_deployment(pod),
            });
        }
    }
}

/// Returns the volume for whose sake the Pod stays.
fn kept_volume(pod: &Pod, rule: Rule, facts: &Facts<'_>) -> Option<KeptVolume> {
    let volume = if rule == Rule::KeptByOption {
        Need::EmptyDir(possible_data_dirs(pod).last()?.name.clone()).volume()?
    } else {
        facts.constraints.need(pod)?.volume()?
    };
    Some(KeptVolume {
        pod: full_name(pod),
        uid: pod.uid()?,
        volume: truncate(&volume, MAX_VOLUME_BYTES),
    })
}

/// A Pod that will restart in place.
#[derive(Clone, Debug)]
pub struct KeptPod {
    /// The Pod, and why it stays.
    pub left: RemainingPod,
    /// The rule that keeps the Pod.
    pub rule: Rule,
    /// The volume for whose sake the Pod stays.
    pub volume: Option<KeptVolume>,
    /// The Deployment of this operator to which the Pod belongs, if any.
    pub own_deployment: Option<&'static str>,
}
