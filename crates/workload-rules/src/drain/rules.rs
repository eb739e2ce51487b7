//! The rules of a drain: which one applies to a Pod, what it does, and why. Pure.
//!
//! A Pod is *pinned* if its node selector, affinity, tolerations or volumes allow no other node. A
//! PodDisruptionBudget (PDB) is *an operator's* if a custom resource owns the PDB or the Pod.
//!
//! A rule sees only a part of the Pod. To read a further annotation, keep it in
//! [`trim_unless_finished`](super::pod::trim_unless_finished). To read a further field, list it in
//! `untrusted/kinds.rs` of the operator-runtime. What takes a request is one of the [`Facts`],
//! which `drain/read.rs` of the nodeop-controller reads.

use api_types::PodExt as _;
use k8s_openapi::api::core::v1::Pod;
use operator_runtime::untrusted;
use strum::{EnumIter, IntoEnumIterator as _, IntoStaticStr};

use super::facts::{Constraints, Facts, Mobility, Target};
use super::losses::Loss;
use super::pdb;
use super::pod::{
    ANNOTATION_SAFE_TO_EVICT, explain_termination, full_name, is_stuck_terminating, pvc_names,
};
use crate::record::RecordedWorkloads;
use crate::workload::Workload;

/// The kinds of Pods in a drain before a reboot. The first rule that matches decides.
///
/// Without a reboot, nothing restarts in place: a Pod that an option protects is `Forbidden`, and a
/// pinned Pod counts as `Movable`. A test checks that the table in
/// `docs/contributing/drain-rules.md` matches the doc comments of these variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, IntoStaticStr)]
#[cfg_attr(test, derive(strum::EnumMessage))]
pub enum Rule {
    /// A Pod that the controller cannot read.
    Unreadable,
    /// A DaemonSet Pod, a static Pod or a finished Pod.
    Exempt,
    /// The Pod of the nodeop-controller, or a Pod of a NodeOp.
    Own,
    /// Terminating for three minutes, although its containers have exited.
    StuckTerminating,
    /// Terminating.
    Terminating,
    /// Comes back if evicted, because it tolerates the cordon or its template has a `nodeName`. The
    /// drain usually learns that from the first eviction.
    Returns,
    /// Not Ready, and a PDB that is not an operator's denies its eviction.
    BrokenAndDenied,
    /// Ready and not pinned, but it can neither leave nor stay: one of the next two rules applies,
    /// and its PDB can never allow a restart in place. For `NeedsNode`, only a PDB of several Pods
    /// counts.
    Forbidden,
    /// `drainOptions` forbid its eviction: it has no controller and `force` is false, or an
    /// emptyDir and `deleteEmptyDirData` is false.
    KeptByOption,
    /// Cannot be created again as it is: it has data in an emptyDir, needs a hostPath, or is the
    /// only Ready Pod of a stuck rollout.
    NeedsNode,
    /// Not pinned, but its eviction can never be allowed: it has several PDBs, or one that requires
    /// all its Pods, as `minAvailable: 1` does with one replica. That one PDB does not count if it
    /// is an operator's, covers only some Pods of the workload, or keeps a Job until its end.
    /// Several PDBs also count for a pinned Pod if one of them is an operator's.
    AlwaysDenied,
    /// Not pinned and without a PDB, and the last Ready Pod of a workload that had several.
    LastReady,
    /// Not pinned.
    Movable,
    /// Pinned, with an operator's PDB, such as a Postgres primary.
    OperatorDecides,
    /// Pinned, and in a switchover, as that primary may be: owned by a custom resource, running but
    /// not Ready, and without a PDB. Not while another node of its workload is in progress, or if
    /// an administrator's cordon or taint would keep its replacement off this one.
    HandsOver,
    /// Pinned, with a PDB that can never spare this node's Pods, or with several PDBs.
    NeverEvictable,
    /// Pinned, with an attached volume, on a node with a storage Pod such as Longhorn's instance
    /// manager: one that a custom resource owns, with a PDB and without a PVC.
    FreesVolume,
    /// Pinned and Ready, and no administrator's cordon or taint would keep its replacement off the
    /// node. It has a PDB that requires Pods, or replicas on other nodes that are all Ready and not
    /// being drained.
    SpareReplica,
    /// Any other Pod, such as a single replica on a local volume without a PDB, or a Pod in a
    /// single-node cluster.
    Pinned,
}

/// What a drain does with a Pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodAction {
    /// Neither evicts the Pod nor waits for it.
    Ignore,
    /// Waits until the Pod is gone.
    AwaitEnd,
    /// Keeps the Pod, whatever its PDBs say.
    LeaveToReboot,
    /// Keeps the Pod. If it is Ready, the drain waits until its PDBs allow it to go down.
    RestartInPlace,
    /// Fails the node if it is not cordoned yet, and otherwise blocks the drain.
    FailNode,
    /// Fails the node if it is not cordoned yet, and otherwise keeps requesting the eviction.
    FailNodeOrEvict,
    /// Waits until a replacement is Ready. The Pod is `Movable` from then on.
    AwaitReplacement,
    /// Requests the eviction until the Pod's PDB allows it.
    Evict,
    /// Like `Evict`, but only in the second wave: a replacement may need the Pod in order to start.
    EvictInSecondWave,
}

/// Rules that differ only by facts which are expensive to read.
///
/// What a drain has to read depends on its Pods, and the rule of a Pod depends on what was read. So
/// the controller applies the rules to the facts that it has so far, and the groups tell it what to
/// read next. For example, a Pod with a PVC is in the group `Movable` at first, which makes the
/// drain list the volumes. If its volume is local, the Pod is in the group `Pinned` from then on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    /// No further fact matters, and no PDB loses the Pod because of the drain.
    Decided,
    /// The Pod's replacement would start on this node in spite of the cordon.
    Returns,
    /// `drainOptions` forbid the eviction, or the Pod cannot be created again as it is.
    Kept,
    /// The Pod has to leave.
    Movable,
    /// The Pod fits no other node, and the node reboots.
    Pinned,
}

impl Group {
    /// Returns the group of a Pod, as far as these constraints are known.
    pub fn for_pod(pod: &Pod, target: &Target<'_>, constraints: &Constraints) -> Self {
        Rule::for_pod(pod, &Facts::new(target, constraints)).group()
    }

    /// Returns `true` if the Pod's PDBs lose it until the node is back from its reboot.
    pub fn goes_down_with_node(self, target: &Target<'_>) -> bool {
        match self {
            Self::Decided | Self::Movable => false,
            Self::Returns | Self::Kept | Self::Pinned => target.reboots,
        }
    }
}

/// Returns the Pods that cannot run until the node is back.
pub fn staying<'a>(
    pods: &'a [Pod],
    constraints: &Constraints,
    target: &Target<'_>,
) -> Vec<&'a Pod> {
    pods.iter()
        .filter(|pod| Group::for_pod(pod, target, constraints).goes_down_with_node(target))
        .collect()
}

impl Rule {
    /// Returns the rule of a Pod. No other code classifies the Pods of a drain.
    pub fn for_pod(pod: &Pod, facts: &Facts<'_>) -> Self {
        let mobility = facts.constraints.mobility(pod, facts.target);
        Self::iter()
            .find(|rule| rule.matches(pod, mobility, facts))
            .unwrap_or(Self::Pinned)
    }

    /// Returns `true` if this rule applies to a Pod that no earlier rule has matched.
    fn matches(self, pod: &Pod, mobility: Mobility, facts: &Facts<'_>) -> bool {
        let target = facts.target;
        let pdbs = &facts.constraints.pdbs;
        let can_move = mobility == Mobility::Movable || !target.reboots;
        match self {
            Self::Unreadable => untrusted::unreadable_reason(pod).is_some(),
            Self::Exempt => target.is_exempt(pod),
            Self::Own => target.is_own(pod),
            Self::StuckTerminating => target.reboots && is_stuck_terminating(pod, target.now),
            Self::Terminating => pod.is_terminating(),
            Self::Returns => mobility == Mobility::Returns,
            Self::BrokenAndDenied => target.reboots && pdbs.blocks_unready_pod(pod),
            Self::Forbidden if target.forbidding_option(pod).is_some() => {
                can_move && (!target.reboots || never_allowed_loss(pod, facts).is_some())
            }
            Self::Forbidden => {
                facts.constraints.need(pod).is_some()
                    && can_move
                    && never_allowed_loss(pod, facts)
                        .is_some_and(|loss| pdb::expected(loss.pdb) > 1)
            }
            Self::KeptByOption => target.forbidding_option(pod).is_some(),
            Self::NeedsNode => facts.constraints.need(pod).is_some(),
            Self::AlwaysDenied => {
                (can_move || is_left_to_operator(pod, facts)) && is_always_denied(pod, facts)
            }
            Self::LastReady => can_move && is_last_ready(pod, facts),
            Self::Movable => can_move,
            Self::OperatorDecides => is_left_to_operator(pod, facts),
            Self::HandsOver => hands_over(pod, facts),
            Self::NeverEvictable => !can_ever_be_evicted(pod, facts),
            Self::FreesVolume => pvc_names(pod).any(|pvc| facts.awaited_volumes.contains(&pvc)),
            Self::SpareReplica => is_spare_replica(pod, facts),
            Self::Pinned => true,
        }
    }

    /// Returns which further facts can change this rule.
    pub fn group(self) -> Group {
        match self {
            Self::Unreadable
            | Self::Exempt
            | Self::Own
            | Self::StuckTerminating
            | Self::Terminating
            | Self::BrokenAndDenied => Group::Decided,
            Self::Returns => Group::Returns,
            Self::Forbidden | Self::KeptByOption | Self::NeedsNode => Group::Kept,
            Self::AlwaysDenied | Self::LastReady | Self::Movable => Group::Movable,
            Self::OperatorDecides
            | Self::HandsOver
            | Self::NeverEvictable
            | Self::FreesVolume
            | Self::SpareReplica
            | Self::Pinned => Group::Pinned,
        }
    }

    /// Returns what the drain does with a Pod that has this rule.
    pub fn action(self) -> PodAction {
        match self {
            Self::Exempt | Self::Own => PodAction::Ignore,
            Self::Unreadable | Self::Terminating => PodAction::AwaitEnd,
            Self::StuckTerminating | Self::BrokenAndDenied => PodAction::LeaveToReboot,
            Self::Returns
            | Self::KeptByOption
            | Self::NeedsNode
            | Self::NeverEvictable
            | Self::Pinned => PodAction::RestartInPlace,
            Self::Forbidden => PodAction::FailNode,
            Self::AlwaysDenied => PodAction::FailNodeOrEvict,
            Self::LastReady => PodAction::AwaitReplacement,
            // A switchover lasts only seconds, and the new primary serves the replacements.
            Self::Movable | Self::HandsOver => PodAction::Evict,
            Self::OperatorDecides | Self::FreesVolume | Self::SpareReplica => {
                PodAction::EvictInSecondWave
            }
        }
    }

    /// Returns why the rule has its action.
    pub fn why(self) -> &'static str {
        match self {
            Self::Unreadable => "Nothing shows that a reboot is safe for it.",
            Self::Exempt => "`kubectl drain` ignores it too.",
            Self::Own => "The drain would evict the Pod that performs it.",
            Self::StuckTerminating => "Only the reboot frees a volume that cannot be unmounted.",
            Self::Terminating => "It needs its grace period to shut down.",
            Self::Returns => "The drain would never finish.",
            Self::BrokenAndDenied => "It serves nothing, and the reboot may be its repair.",
            Self::Forbidden => "The reboot would take down more Pods than the PDB allows.",
            Self::KeptByOption => "An eviction would lose the Pod or its data.",
            Self::NeedsNode => "Its replacement would start without its data, or not at all.",
            Self::AlwaysDenied => "The node would be cordoned until the drain times out.",
            Self::LastReady => "The workload would have an outage.",
            Self::Movable => "Its replacement starts on another node.",
            Self::OperatorDecides => "The operator lifts its PDB when another node has taken over.",
            Self::HandsOver => {
                "It has to shut down before the reboot, and its PDB may close again."
            }
            Self::NeverEvictable => "The API server would deny its eviction forever.",
            Self::FreesVolume => {
                "Storage such as Longhorn keeps its PDB closed until the volume is detached."
            }
            Self::SpareReplica => {
                "Otherwise its Service sends it requests for a minute after the node goes down."
            }
            Self::Pinned => {
                "It serves until the reboot, and the drain or the command may depend on it."
            }
        }
    }

    /// Returns what the status says about a Pod that this rule leaves on the node. `None` if the
    /// rule ignores or evicts the Pod.
    pub(super) fn explain(self, pod: &Pod, facts: &Facts<'_>) -> Option<String> {
        let target = facts.target;
        Some(match self {
            Self::Unreadable => {
                let reason = untrusted::unreadable_reason(pod)?;
                format!("it cannot be read because {reason}, so delete the Pod")
            }
            Self::StuckTerminating => {
                "its containers have exited, but it stays in Terminating".to_owned()
            }
            Self::Terminating => explain_termination(pod, target.options, target.now),
            Self::Returns => "it returns to the node if it is evicted".to_owned(),
            Self::BrokenAndDenied => "it is not Ready, and its PodDisruptionBudget denies its \
                                      eviction without unhealthyPodEvictionPolicy: AlwaysAllow"
                .to_owned(),
            Self::Forbidden if target.reboots => explain_forbidden(pod, facts)?,
            Self::Forbidden | Self::KeptByOption => target.forbidding_option(pod)?.to_owned(),
            Self::NeedsNode => facts.constraints.need(pod)?.explain(),
            Self::AlwaysDenied => pdb::permanent_blocker(&facts.pdbs_of(pod), pod)?,
            Self::LastReady => {
                let workload = Workload::for_long_running_pod(pod)?;
                format!("the last Ready Pod of {workload}, until a replacement is Ready")
            }
            Self::NeverEvictable | Self::Pinned => "it fits no other node".to_owned(),
            Self::Exempt
            | Self::Own
            | Self::Movable
            | Self::OperatorDecides
            | Self::HandsOver
            | Self::FreesVolume
            | Self::SpareReplica => return None,
        })
    }
}

fn explain_forbidden(pod: &Pod, facts: &Facts<'_>) -> Option<String> {
    let pdb = pdb::display(never_allowed_loss(pod, facts)?.pdb);
    let conflict = format!("and {pdb} can never allow it to restart in place");
    if let Some(option) = facts.target.forbidding_option(pod) {
        return Some(format!("{option}, {conflict}"));
    }
    let need = facts.constraints.need(pod)?;
    let why = format!("{}, {conflict}", need.explain());
    Some(match need.volume() {
        Some(_) => format!("{why}; to move it, annotate it with {ANNOTATION_SAFE_TO_EVICT}=true"),
        None => why,
    })
}

/// Returns a PDB that can never allow this Ready Pod to go down with the node.
fn never_allowed_loss<'a>(pod: &Pod, facts: &'a Facts<'_>) -> Option<&'a Loss<'a>> {
    if !pod.is_available() {
        return None;
    }
    facts
        .losses_of(pod)
        .into_iter()
        .find(|loss| !loss.may_become_allowed(pod))
}

fn is_always_denied(pod: &Pod, facts: &Facts<'_>) -> bool {
    pdb::permanent_blocker(&facts.pdbs_of(pod), pod).is_some()
        && !facts.covered_by_role.contains(&full_name(pod))
}

fn is_left_to_operator(pod: &Pod, facts: &Facts<'_>) -> bool {
    !facts.target.is_only_node() && facts.constraints.pdbs.is_managed(pod)
}

fn is_last_ready(pod: &Pod, facts: &Facts<'_>) -> bool {
    Workload::for_long_running_pod(pod)
        .and_then(|workload| facts.last_ready.get(&workload))
        .is_some_and(|last| pod.metadata.name.as_ref() == Some(last))
}

/// Returns `true` if the Pod looks like a database instance in a switchover, and may be evicted.
/// CloudNativePG, for example, takes its primary out of all PDBs during a switchover.
/// Its PDBs select Pods by their role label, which `markOldPrimaryAsUnhealthy` changes:
/// <https://github.com/cloudnative-pg/cloudnative-pg/blob/00da6b3c5d/internal/controller/replicas.go>
fn hands_over(pod: &Pod, facts: &Facts<'_>) -> bool {
    let target = facts.target;
    let looks_like_switchover = pdb::custom_owner(&pod.metadata).is_some()
        && pod.phase() == Some("Running")
        && !pod.is_available()
        && !target.is_new(pod)
        && facts.pdbs_of(pod).is_empty();
    looks_like_switchover
        && !target.is_only_node()
        && target.takes_back(pod)
        // No PDB would stop this eviction if another instance were down already.
        && !is_disrupted_elsewhere(pod, facts)
}

/// Returns `true` if an operation has claimed another node on which the Pod's workload was Ready.
fn is_disrupted_elsewhere(pod: &Pod, facts: &Facts<'_>) -> bool {
    Workload::for_long_running_pod(pod).is_some_and(|workload| {
        facts.target.claimed_nodes.iter().any(|node| {
            RecordedWorkloads::from_node(node)
                .ready
                .contains_key(&workload)
        })
    })
}

fn can_ever_be_evicted(pod: &Pod, facts: &Facts<'_>) -> bool {
    match (&facts.pdbs_of(pod)[..], &facts.losses_of(pod)[..]) {
        ([], _) => true,
        ([_], [loss]) => loss.may_become_allowed(pod),
        // This PDB has no `Loss`. Either it requires no Pod, and so allows the eviction, or no
        // other node can run a replica, and so it never will.
        ([pdb], _) => !pdb::requires_pods(pdb),
        // The API server rejects the eviction of a Pod with several PDBs.
        _ => false,
    }
}

fn is_spare_replica(pod: &Pod, facts: &Facts<'_>) -> bool {
    // With a PDB, the API server decides when the workload can spare the Pod.
    let has_pdb = !facts.losses_of(pod).is_empty();
    let is_served_elsewhere = !facts.target.is_new(pod)
        && Workload::for_long_running_pod(pod)
            .is_some_and(|workload| facts.served_elsewhere.contains(&workload));
    pod.is_available() && facts.target.takes_back(pod) && (has_pdb || is_served_elsewhere)
}

#[cfg(test)]
mod tests;
