//! Chooses what a drain does with each Pod of a node. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::nodeop::{DrainOptions, NodeReason};
use k8s_openapi::api::core::v1::{Node, NodeSelector, Pod, Volume};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use operator_runtime::untrusted;

use super::pod::{Cause, Fate, PodAction, RemainingPod, Rules};
use super::staying::{self, Loss};
use super::{budgets, placement};
use crate::cluster::claims::{claimed_by, cordoned_by};
use crate::state::observed::{OwnerId, controller, is_cordoned, phase, readiness, readiness_since};
use crate::state::text::first_few;
use crate::state::workloads::{ReadyCounts, Workload, is_available};

/// Time from the end of a Pod's grace period after which it should be gone.
const MAX_TERMINATION_DELAY: SignedDuration = SignedDuration::from_secs(60);
/// How long after its eviction a Pod whose containers have exited delays a reboot. Only the reboot
/// frees volumes that cannot be unmounted.
const MAX_AFTER_END: SignedDuration = SignedDuration::from_mins(3);
/// How long a node that is not Ready still counts as a scheduling target. This is the default
/// `rebootTimeoutSeconds`, after which no node is expected back either.
const MAX_SHORT_OUTAGE: SignedDuration = SignedDuration::from_mins(30);
/// Annotation of a mirror Pod, which is the API server's copy of a static Pod.
pub(super) const ANNOTATION_MIRROR: &str = "kubernetes.io/config.mirror";
/// Label by which a Deployment of this operator selects its Pods.
const LABEL_APP: &str = "app.kubernetes.io/name";

/// The Pods of a node that matter, by what happens to them.
#[derive(Debug, Default)]
pub(crate) struct PodChoice {
    /// Pods to evict.
    pub evict: Vec<Pod>,
    /// Pods that are being deleted already.
    pub ending: Vec<RemainingPod>,
    /// Pods that stay until the reboot.
    pub kept: Vec<RemainingPod>,
    /// Pods that will stay until the reboot, but whose PDBs do not allow that yet.
    pub held: Vec<RemainingPod>,
    /// Pods that the options forbid evicting, and that may not stay either.
    pub forbidden: Vec<RemainingPod>,
    /// The kept and held Pods that have a volume claim.
    pub with_claims: Vec<RemainingPod>,
    /// The PDBs of the Pods that cannot run until the node is back, as `namespace/name`.
    pub staying_budgets: BTreeSet<String>,
    /// How many of those Pods are Ready, by workload.
    pub staying_ready: ReadyCounts,
    /// True if some of those Pods are evicted.
    pub evicts_pinned: bool,
}

impl PodChoice {
    fn add(&mut self, pod: Pod, action: PodAction) {
        if let PodAction::Keep(left) | PodAction::Hold(left) = &action
            && claims(&pod).next().is_some()
        {
            self.with_claims.push(left.clone());
        }
        match action {
            PodAction::Ignore => {}
            PodAction::Evict => self.evict.push(pod),
            PodAction::AwaitEnd(left) => self.ending.push(left),
            PodAction::Keep(left) => self.kept.push(left),
            PodAction::Hold(left) => self.held.push(left),
            PodAction::Forbid(left) => self.forbidden.push(left),
        }
    }
}

/// Chooses from the Pods of one node.
pub(crate) fn choose(pods: Vec<Pod>, rules: &Rules<'_>) -> PodChoice {
    let mut choice = PodChoice::default();
    let fates: Vec<Fate> = pods.iter().map(|pod| fate_of(pod, rules)).collect();
    let losses = Loss::of_all(&rules.budgets, &pods, &fates);
    for (pod, fate) in pods.into_iter().zip(fates) {
        let cause = match fate {
            Fate::Decided(action) => {
                choice.add(pod, action);
                continue;
            }
            Fate::Stays(cause) => cause,
        };
        let relevant = staying::relevant(&losses, &pod, rules);
        choice.staying_budgets.extend(staying::names(&relevant));
        if let Some(workload) = Workload::of(&pod).filter(|_| is_available(&pod)) {
            *choice.staying_ready.entry(workload).or_default() += 1;
        }
        let action = staying::action_for(&pod, cause, &relevant, rules);
        choice.evicts_pinned |= matches!(action, PodAction::Evict);
        choice.add(pod, action);
    }
    choice
}

pub(super) fn fate_of(pod: &Pod, rules: &Rules<'_>) -> Fate {
    if let Some(action) = action_if_exempt_or_ending(pod, rules) {
        return Fate::Decided(action);
    }
    let is_bound = Workload::of(pod).is_some_and(|workload| rules.bound.contains(&workload));
    let has_owner = controller(&pod.metadata).is_some();
    // It was recreated here after its eviction, and would be again.
    let has_returned =
        rules.is_new(pod) && (is_bound || (has_owner && placement::tolerates_cordon(pod)));
    let option = protection(pod, is_daemon(pod), rules.options);
    if !rules.reboots {
        return Fate::Decided(match option {
            _ if has_returned => PodAction::Ignore,
            Some(option) => PodAction::Forbid(RemainingPod::blocked(pod, option)),
            None => PodAction::Evict,
        });
    }
    if has_returned || is_bound {
        return Fate::Stays(Cause::Immovable("it returns to the node if it is evicted"));
    }
    if budgets::hold_broken_pod(&budgets::covering(&rules.budgets, pod), pod) {
        let why = "it is not Ready, and its PodDisruptionBudget denies its eviction without \
                   unhealthyPodEvictionPolicy: AlwaysAllow";
        return Fate::Decided(PodAction::Keep(RemainingPod::new(pod, why)));
    }
    match (option, !is_daemon(pod) && fits_elsewhere(pod, rules)) {
        (Some(option), true) => Fate::Stays(Cause::Option(option)),
        (Some(option), false) => Fate::Stays(Cause::Immovable(option)),
        (None, true) => Fate::Decided(PodAction::Evict),
        (None, false) => Fate::Stays(Cause::Pinned),
    }
}

fn is_daemon(pod: &Pod) -> bool {
    controller(&pod.metadata).is_some_and(|owner| owner.kind == "DaemonSet")
}

/// Returns the action for a Pod that is unreadable, is exempt from drains, or is ending.
fn action_if_exempt_or_ending(pod: &Pod, rules: &Rules<'_>) -> Option<PodAction> {
    if let Some(reason) = untrusted::unreadable_reason(pod) {
        let why = format!("it cannot be read because {reason}, so delete the Pod");
        return Some(PodAction::AwaitEnd(RemainingPod::blocked(pod, why)));
    }
    let is_mirror = pod.annotations().contains_key(ANNOTATION_MIRROR);
    let is_ignored = is_daemon(pod) && rules.options.ignore_daemon_sets;
    if is_ours(pod, rules) || is_mirror || is_terminal(pod) || is_ignored {
        return Some(PodAction::Ignore);
    }
    let gone_by = pod.metadata.deletion_timestamp.as_ref()?;
    let grace = pod
        .metadata
        .deletion_grace_period_seconds
        .unwrap_or_default();
    let overdue = rules.now.duration_since(gone_by.0);
    let terminating_for = overdue.saturating_add(SignedDuration::from_secs(grace));
    if rules.reboots && all_containers_exited(pod) && terminating_for >= MAX_AFTER_END {
        let why = "its containers have exited, but it stays in Terminating";
        return Some(PodAction::Keep(RemainingPod::new(pod, why)));
    }
    let is_late = overdue > MAX_TERMINATION_DELAY;
    Some(PodAction::AwaitEnd(RemainingPod {
        is_blocked: is_late,
        ..RemainingPod::new(pod, ending(pod, rules.options, is_late))
    }))
}

/// Reports whether the Pod belongs to this operator, so that the drain leaves it alone.
fn is_ours(pod: &Pod, rules: &Rules<'_>) -> bool {
    let owner = OwnerId::named_by(&pod.metadata);
    let of_operation = owner.is_some_and(|owner| rules.own_controllers.contains(&owner));
    let is_controller = pod
        .labels()
        .get(LABEL_APP)
        .is_some_and(|app| app == env!("CARGO_PKG_NAME"))
        && pod.namespace().as_deref() == Some(rules.own_namespace);
    of_operation || is_controller
}

/// Returns the option that protects the Pod from an eviction, if one does.
fn protection(pod: &Pod, is_daemon: bool, options: &DrainOptions) -> Option<&'static str> {
    let has_data = volumes(pod).any(|volume| volume.empty_dir.is_some());
    if is_daemon {
        Some("of a DaemonSet, spec.drainOptions.ignoreDaemonSets is false")
    } else if controller(&pod.metadata).is_none() && !options.force {
        Some("without a controller, spec.drainOptions.force is false")
    } else if has_data && !options.delete_empty_dir_data {
        Some("with emptyDir data, spec.drainOptions.deleteEmptyDirData is false")
    } else {
        None
    }
}

/// Reports whether another node admits the Pod, now or soon.
pub(super) fn fits_elsewhere(pod: &Pod, rules: &Rules<'_>) -> bool {
    let affinities: Vec<NodeSelector> = claims(pod)
        .filter_map(|claim| rules.volumes.get(&claim))
        .cloned()
        .collect();
    rules
        .other_nodes()
        .any(|node| takes_pods(node, rules.now) && placement::admits(node, pod, &affinities))
}

/// Reports whether a node accepts Pods now, or will after an operation or a short outage. Otherwise
/// such a transient state would end the drain, and the Pods would restart regardless of their PDBs.
pub(crate) fn takes_pods(node: &Node, now: Timestamp) -> bool {
    if claimed_by(node).is_some() {
        return !is_cordoned(node) || cordoned_by(node).is_some();
    }
    let is_recent =
        readiness_since(node).is_none_or(|since| now.duration_since(since) < MAX_SHORT_OUTAGE);
    !is_cordoned(node) && (readiness(node).is_ok() || is_recent)
}

/// Returns the warning that nodes other than `except` are down, although no operation works on
/// them. It blocks nothing, so that one dead machine does not stop every rollout.
pub(crate) fn other_nodes_not_ready(
    nodes: &BTreeMap<String, Arc<Node>>,
    except: Option<&str>,
) -> Option<String> {
    let down: Vec<&String> = nodes
        .iter()
        .filter(|(name, _)| Some(name.as_str()) != except)
        .filter(|(_, node)| readiness(node).is_err() && claimed_by(node).is_none())
        .map(|(name, _)| name)
        .collect();
    let names = first_few(&down, ", ", ToString::to_string);
    (!down.is_empty()).then(|| {
        format!(
            "The cluster is already short of nodes that are not Ready: {names}. To wait for \
             them, add a health check on Nodes."
        )
    })
}

pub(super) fn volumes(pod: &Pod) -> impl Iterator<Item = &Volume> {
    pod.spec
        .iter()
        .flat_map(|spec| spec.volumes.iter().flatten())
}

/// Returns namespace and name of the volume claims of a Pod.
pub(super) fn claims(pod: &Pod) -> impl Iterator<Item = (String, String)> {
    let namespace = pod.namespace().unwrap_or_default();
    volumes(pod).filter_map(move |volume| {
        let claim = volume.persistent_volume_claim.as_ref()?;
        Some((namespace.clone(), claim.claim_name.clone()))
    })
}

/// Reports whether the Pod is in a terminal phase. None of its containers runs, so it may stay.
pub(super) fn is_terminal(pod: &Pod) -> bool {
    matches!(phase(pod), Some("Succeeded" | "Failed")) && pod.metadata.deletion_timestamp.is_none()
}

/// Reports whether all containers of the Pod have terminated.
fn all_containers_exited(pod: &Pod) -> bool {
    let containers = pod
        .status
        .as_ref()
        .and_then(|status| status.container_statuses.as_ref());
    containers.is_some_and(|containers| {
        containers
            .iter()
            .map(|container| container.state.as_ref())
            .all(|state| state.is_some_and(|state| state.terminated.is_some()))
    })
}

/// Returns what a terminating Pod is waiting for.
fn ending(pod: &Pod, options: &DrainOptions, is_late: bool) -> String {
    let grace = pod
        .metadata
        .deletion_grace_period_seconds
        .unwrap_or_default();
    let timeout = i64::from(options.timeout_seconds);
    let finalizers = pod.finalizers().join(", ");
    if is_late && finalizers.is_empty() {
        "it should have terminated: once nothing of it runs on the node, delete the Pod with \
         --force"
            .to_owned()
    } else if is_late {
        format!("it should have terminated, but still has finalizers: {finalizers}")
    } else if timeout > 0 && grace >= timeout {
        format!(
            "it may take {grace} s to end, so set spec.drainOptions.timeoutSeconds to a higher value"
        )
    } else {
        "terminating".to_owned()
    }
}

/// Returns what would block the drain permanently, if something does.
pub(super) fn permanent_blocker(
    choice: &PodChoice,
    budgets: &[PodDisruptionBudget],
) -> Option<(NodeReason, String)> {
    if !choice.forbidden.is_empty() {
        let pods = counted(&choice.forbidden);
        let message = format!("the drain may not evict {pods}");
        return Some((NodeReason::DrainForbidden, message));
    }
    let blocked = choice.evict.iter().filter_map(|pod| {
        let why = budgets::permanent_blocker(&budgets::covering(budgets, pod), pod)?;
        Some(RemainingPod::blocked(pod, why))
    });
    let blocked: Vec<RemainingPod> = blocked.collect();
    (!blocked.is_empty()).then(|| (NodeReason::DrainBlocked, counted(&blocked)))
}

/// Returns `2 Pods: shop/db-0 (WHY), shop/web-1 (WHY)`. Pods that are blocked come first.
pub(super) fn counted(left: &[RemainingPod]) -> String {
    let mut left: Vec<&RemainingPod> = left.iter().collect();
    left.sort_by_key(|left| (!left.is_blocked, &left.pod));
    let pods = if left.len() == 1 { "Pod" } else { "Pods" };
    let names = first_few(&left, ", ", |left| format!("{} ({})", left.pod, left.why));
    format!("{} {pods}: {names}", left.len())
}
