//! Drains a node: lists its Pods, selects those that must leave, and evicts them. Each reconcile of
//! the node repeats this until no such Pod is left.
//!
//! The rules are those of `kubectl drain`, with these differences:
//!
//! - On a node that reboots, a Pod may restart in place if it cannot run elsewhere (`staying`).
//! - A Pod that its controller creates on the node again is not evicted a second time.
//! - The last Ready Pod of a workload waits for a replacement (`last_ready`).
//! - Critical Pods go last.

pub(crate) mod budgets;
mod last_ready;
pub(crate) mod placement;
mod staying;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::pin::pin;
use std::sync::Arc;

use api_types::nodeop::{DrainOptions, NodeOpSpec, NodeReason};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use k8s_openapi::api::core::v1::{Node, NodeSelector, PersistentVolume, Pod, Volume};
use k8s_openapi::api::policy::v1::{Eviction, PodDisruptionBudget};
use k8s_openapi::api::storage::v1::VolumeAttachment;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{DeleteOptions, ObjectMeta, Preconditions};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use kube::api::ListParams;
use operator_runtime::api::{ApiError, Result};
use operator_runtime::names::truncate;
use operator_runtime::untrusted;
use operator_runtime::webhook;
use tokio::time::Instant;

use self::staying::{Cause, Loss};
use crate::cluster::claims::{claimed_by, cordoned_by};
use crate::cluster::context::Context;
use crate::cluster::drain_memory_limit::{Reservation, Size};
use crate::cluster::reconcile_context::ReconcileContext;
use crate::cluster::workloads::{self, Desired};
use crate::state::observed::{
    OwnerId, controller, is_cordoned, name, phase, readiness, readiness_since,
};
use crate::state::reason::WaitReason;
use crate::state::text::first_few;
use crate::state::workloads::{ReadyCounts, Record, Workload, is_available};

/// Maximum number of evictions of one node that are in flight.
const EVICTIONS_IN_FLIGHT: usize = 8;
/// Time from the end of a Pod's grace period after which it should be gone.
const MAX_TERMINATION_DELAY: SignedDuration = SignedDuration::from_secs(60);
/// How long after its eviction a Pod whose containers have exited delays a reboot. Only the reboot
/// frees volumes that cannot be unmounted.
const MAX_AFTER_END: SignedDuration = SignedDuration::from_mins(3);
/// How long a node that is not Ready still counts as a scheduling target. This is the default
/// `rebootTimeoutSeconds`, after which no node is expected back either.
const MAX_SHORT_OUTAGE: SignedDuration = SignedDuration::from_mins(30);
/// Maximum number of Pods that the warning about a restart in place names.
const KEPT_PODS_SHOWN: usize = 10;
/// Maximum size of the API server's message about a denied eviction, in bytes.
const MAX_DENIAL_BYTES: usize = 250;
/// Cause in a 429 by a PodDisruptionBudget. A 429 without it is throttling.
/// <https://kubernetes.io/docs/concepts/scheduling-eviction/api-eviction/#how-api-initiated-eviction-works>
const CAUSE_BUDGET: &str = "DisruptionBudget";
/// Why a Pod is left after a 429 with `Retry-After`.
const THROTTLED: &str = "the API server is throttling evictions";
/// Maximum number of owners that one plan reads to learn whether they name the node.
const MAX_OWNERS_READ: usize = 16;
/// Priority classes of Pods that others depend on, such as storage and DNS.
const CRITICAL_CLASSES: [&str; 2] = ["system-cluster-critical", "system-node-critical"];
/// Annotation of a mirror Pod, which is the API server's copy of a static Pod.
const ANNOTATION_MIRROR: &str = "kubernetes.io/config.mirror";
/// Label by which a Deployment of this operator selects its Pods.
const LABEL_APP: &str = "app.kubernetes.io/name";

/// What a drain depends on, besides the Pods.
pub(crate) struct Rules<'a> {
    /// The options of the operation.
    pub options: &'a DrainOptions,
    /// True if the node reboots after the drain.
    pub reboots: bool,
    /// All Nodes.
    pub nodes: &'a BTreeMap<String, Arc<Node>>,
    /// Name of the node that is drained.
    pub node: String,
    /// The node affinity of each volume, by namespace and name of its claim.
    pub volumes: HashMap<(String, String), NodeSelector>,
    /// The PodDisruptionBudgets that select a Pod of the node.
    pub budgets: Vec<PodDisruptionBudget>,
    /// Workloads whose Pod template is known to name the node, so that they bypass the scheduler.
    pub bound: BTreeSet<Workload>,
    /// True if an administrator has cordoned the node, so that no evicted Pod can return.
    pub stays_cordoned: bool,
    /// All NodeOps and their Jobs, whose Pods work on the node.
    pub own_controllers: BTreeSet<OwnerId>,
    /// Namespace of this controller.
    pub own_namespace: &'a str,
    /// When the drain of the node started.
    pub since: Option<Timestamp>,
    /// The current time.
    pub now: Timestamp,
}

impl Rules<'_> {
    fn other_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes
            .iter()
            .filter(|(name, _)| **name != self.node)
            .map(|(_, node)| node.as_ref())
    }

    /// Reports whether the Pod was created after the drain had started.
    fn is_new(&self, pod: &Pod) -> bool {
        let created = pod.metadata.creation_timestamp.as_ref();
        self.since
            .zip(created)
            .is_some_and(|(since, created)| created.0 > since)
    }
}

/// A Pod with the reason why it is still on the node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RemainingPod {
    /// True if the Pod will not leave without intervention.
    pub is_blocked: bool,
    /// The Pod, as `namespace/name`.
    pub pod: String,
    /// The reason.
    pub why: String,
}

impl RemainingPod {
    fn blocked(pod: &Pod, why: impl Into<String>) -> Self {
        Self {
            is_blocked: true,
            ..Self::new(pod, why)
        }
    }

    fn new(pod: &Pod, why: impl Into<String>) -> Self {
        Self {
            is_blocked: false,
            pod: format!("{}/{}", pod.namespace().unwrap_or_default(), name(pod)),
            why: why.into(),
        }
    }
}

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

/// What a drain does with one Pod. See [`PodChoice`].
enum PodAction {
    Ignore,
    Evict,
    AwaitEnd(RemainingPod),
    Keep(RemainingPod),
    Hold(RemainingPod),
    Forbid(RemainingPod),
}

/// What follows from one Pod alone.
enum Fate {
    Decided(PodAction),
    /// It cannot run elsewhere during the reboot. Its action depends on its PDBs and their other
    /// Pods.
    Stays(Cause),
}

/// Chooses from the Pods of one node.
pub(crate) fn choose(pods: Vec<Pod>, rules: &Rules<'_>) -> PodChoice {
    let mut choice = PodChoice::default();
    let mut staying = Vec::new();
    for pod in pods {
        match fate_of(&pod, rules) {
            Fate::Decided(action) => choice.add(pod, action),
            Fate::Stays(cause) => staying.push((pod, cause)),
        }
    }
    let losses = Loss::of_all(&rules.budgets, &staying);
    for (pod, cause) in staying {
        let relevant = staying::relevant(&losses, &pod, rules);
        choice.staying_budgets.extend(staying::names(&relevant));
        if let Some(workload) = Workload::of(&pod).filter(|_| is_available(&pod)) {
            *choice.staying_ready.entry(workload).or_default() += 1;
        }
        let action = staying::action_for(&pod, cause, &relevant, rules);
        choice.add(pod, action);
    }
    choice
}

fn fate_of(pod: &Pod, rules: &Rules<'_>) -> Fate {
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
        let why = format!("it cannot be read because {reason}; delete the Pod");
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
fn fits_elsewhere(pod: &Pod, rules: &Rules<'_>) -> bool {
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
            "the cluster is already short of nodes that are not Ready: {names}; to wait for them, \
             add a health check on Nodes"
        )
    })
}

fn volumes(pod: &Pod) -> impl Iterator<Item = &Volume> {
    pod.spec
        .iter()
        .flat_map(|spec| spec.volumes.iter().flatten())
}

/// Returns namespace and name of the volume claims of a Pod.
fn claims(pod: &Pod) -> impl Iterator<Item = (String, String)> {
    let namespace = pod.namespace().unwrap_or_default();
    volumes(pod).filter_map(move |volume| {
        let claim = volume.persistent_volume_claim.as_ref()?;
        Some((namespace.clone(), claim.claim_name.clone()))
    })
}

/// Reports whether the Pod is in a terminal phase. None of its containers runs, so it may stay.
fn is_terminal(pod: &Pod) -> bool {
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
        "it should have terminated; once nothing of it runs on the node, delete the Pod with \
         --force"
            .to_owned()
    } else if is_late {
        format!("it should have terminated; check the controllers of its finalizers: {finalizers}")
    } else if timeout > 0 && grace >= timeout {
        format!(
            "it may take {grace} s to end, which is longer than the drain may take; set \
             spec.drainOptions.timeoutSeconds to a higher value"
        )
    } else {
        "terminating".to_owned()
    }
}

/// Returns what would block the drain permanently, if something does.
fn permanent_blocker(
    choice: &PodChoice,
    budgets: &[PodDisruptionBudget],
) -> Option<(NodeReason, String)> {
    if !choice.forbidden.is_empty() {
        let pods = counted(&choice.forbidden);
        let message =
            format!("the drain may not evict {pods}; set the option to true, or delete the Pods");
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
fn counted(left: &[RemainingPod]) -> String {
    let mut left: Vec<&RemainingPod> = left.iter().collect();
    left.sort_by_key(|left| (!left.is_blocked, &left.pod));
    let pods = if left.len() == 1 { "Pod" } else { "Pods" };
    let names = first_few(&left, ", ", |left| format!("{} ({})", left.pod, left.why));
    format!("{} {pods}: {names}", left.len())
}

/// What a drain of one node would do now.
#[derive(Debug)]
pub(crate) struct DrainPlan {
    choice: PodChoice,
    options: DrainOptions,
    /// The PodDisruptionBudgets that select a Pod of the node.
    budgets: Vec<PodDisruptionBudget>,
    /// The workloads whose last Ready Pod is not evicted yet.
    replicated: BTreeSet<Workload>,
    /// The memory of the Pods and PDBs.
    _reservation: Reservation,
}

/// Reads the Pods of a node and plans its drain, which started at `since`. `None` if the operation
/// does not drain. Drop the plan before making another one, which may have to wait for its memory.
pub(crate) async fn plan(
    pass: &ReconcileContext<'_>,
    node: &Node,
    since: Option<Timestamp>,
) -> Result<Option<DrainPlan>> {
    let spec = &pass.node_op.spec;
    if !spec.drains() {
        return Ok(None);
    }
    let options = spec.drain_options.clone().unwrap_or_default();
    let mut reservation = reserve(pass.context, Size::Small).await?;
    let mut read = read_pods(pass, node, since, &options, &mut reservation).await;
    if reservation.is_exceeded() {
        drop(reservation);
        reservation = reserve(pass.context, Size::Large).await?;
        read = read_pods(pass, node, since, &options, &mut reservation).await;
    }
    let (pods, mut rules) = read?;
    let awaits_replacements = since
        .is_some_and(|since| pass.now.duration_since(since) < replacement_timeout(spec, &options));
    let mut recorded = Record::of(node).ready;
    recorded.retain(|_, ready| awaits_replacements && *ready > 1);

    // Volumes and owners are read only if a Pod depends on them.
    let depends_on_volumes = |pod: &Pod| {
        let is_placed = match fate_of(pod, &rules) {
            Fate::Decided(PodAction::Evict) => {
                rules.reboots || replicated_workload(pod, &recorded, &rules).is_some()
            }
            Fate::Stays(Cause::Option(_)) => !budgets::covering(&rules.budgets, pod).is_empty(),
            Fate::Decided(_) | Fate::Stays(_) => false,
        };
        is_placed && claims(pod).next().is_some()
    };
    if pods.iter().any(depends_on_volumes) {
        let volumes = volumes_of_cluster(pass).await?;
        rules.volumes = volumes.iter().filter_map(node_affinity).collect();
    }
    rules.bound = bound_workloads(pass.context, &pods, &rules).await?;

    let choice = choose(pods, &rules);
    let replicated = choice
        .evict
        .iter()
        .filter_map(|pod| replicated_workload(pod, &recorded, &rules))
        .collect();
    let budgets = rules.budgets;
    Ok(Some(DrainPlan {
        choice,
        options,
        budgets,
        replicated,
        _reservation: reservation,
    }))
}

/// Returns for how long a drain waits for replacements. It leaves time to evict the last Pods.
fn replacement_timeout(spec: &NodeOpSpec, options: &DrainOptions) -> SignedDuration {
    let timeout = spec.rollout.workload_timeout();
    let seconds = match options.timeout_seconds {
        0 => timeout,
        drain => timeout.min(drain / 2),
    };
    SignedDuration::from_secs(seconds.into())
}

/// Returns the workload of a Pod if it is among `recorded`, and a replacement can become Ready
/// during the drain. A PDB says by itself how many Pods must stay.
fn replicated_workload(pod: &Pod, recorded: &ReadyCounts, rules: &Rules<'_>) -> Option<Workload> {
    Workload::of(pod).filter(|workload| {
        recorded.contains_key(workload)
            && is_available(pod)
            && budgets::covering(&rules.budgets, pod).is_empty()
            && fits_elsewhere(pod, rules)
    })
}

/// Returns the workloads whose Pod template names the node. Only the owner shows that, so it is read
/// for the Pods that have appeared since the cordon, and for those that would block a reboot.
async fn bound_workloads(
    context: &Context,
    pods: &[Pod],
    rules: &Rules<'_>,
) -> Result<BTreeSet<Workload>> {
    let blocks = |pod: &Pod| {
        budgets::permanent_blocker(&budgets::covering(&rules.budgets, pod), pod).is_some()
    };
    let candidates: BTreeSet<Workload> = pods
        .iter()
        .filter(|pod| matches!(fate_of(pod, rules), Fate::Decided(PodAction::Evict)))
        .filter(|pod| rules.is_new(pod) || (rules.reboots && blocks(pod)))
        .filter_map(Workload::of)
        .collect();
    let mut bound = BTreeSet::new();
    for workload in candidates.into_iter().take(MAX_OWNERS_READ) {
        if let Desired::Pods(_, spec) = workloads::desired(context, &workload).await?
            && spec.node_name.as_ref() == Some(&rules.node)
        {
            bound.insert(workload);
        }
    }
    Ok(bound)
}

/// Waits for memory with the deadline of a request, because its holders wait for their requests.
async fn reserve(context: &Context, size: Size) -> Result<Reservation> {
    let reservation = async { Ok(context.drain_memory.reserve(size).await) };
    let action = "list pods after the drains of other nodes";
    context.requests.read(action, reservation).await
}

/// Returns the Pods of a node, and the rules with the PDBs that those depend on.
async fn read_pods<'a>(
    pass: &'a ReconcileContext<'_>,
    node: &Node,
    since: Option<Timestamp>,
    options: &'a DrainOptions,
    reservation: &mut Reservation,
) -> Result<(Vec<Pod>, Rules<'a>)> {
    let context = pass.context;
    let mut rules = Rules {
        options,
        reboots: pass.node_op.spec.reboot_on_success,
        nodes: &pass.nodes,
        node: node.name_any(),
        volumes: HashMap::new(),
        budgets: Vec::new(),
        bound: BTreeSet::new(),
        stays_cordoned: is_cordoned(node) && cordoned_by(node).is_none(),
        own_controllers: own_controllers(context),
        own_namespace: &context.requests.lease_namespace,
        since,
        now: pass.now,
    };
    let pods = pods(context, name(node), reservation).await?;
    let depends_on_budgets = |pod: &&Pod| {
        matches!(
            fate_of(pod, &rules),
            Fate::Decided(PodAction::Evict) | Fate::Stays(_)
        )
    };
    let dependent: Vec<&Pod> = pods.iter().filter(depends_on_budgets).collect();
    rules.budgets = budgets_of(pass, &dependent, reservation).await?;
    Ok((pods, rules))
}

/// Returns the PDBs that select one of the Pods.
async fn budgets_of(
    pass: &ReconcileContext<'_>,
    pods: &[&Pod],
    reservation: &mut Reservation,
) -> Result<Vec<PodDisruptionBudget>> {
    if pods.is_empty() {
        return Ok(Vec::new());
    }
    let mut keep = |budget: PodDisruptionBudget| {
        if !pods.iter().any(|pod| budgets::selects(&budget, pod)) {
            return Ok(None);
        }
        reservation.charge(&budget, 0)?;
        Ok(Some(budget))
    };
    let mut cache = pass.budgets.lock().await;
    let (cached, missing): (BTreeSet<_>, BTreeSet<_>) = pods
        .iter()
        .filter_map(|pod| pod.namespace())
        .partition(|namespace| cache.get(namespace).is_some());
    let mut found = Vec::new();
    for budget in cached.iter().filter_map(|name| cache.get(name)).flatten() {
        let kept = keep(budget.clone()).map_err(|source| ApiError::Failed {
            what: "list poddisruptionbudgets".to_owned(),
            source: Box::new(source),
        });
        found.extend(kept?);
    }
    if !missing.is_empty() {
        let mut listed = cache.for_list(&missing);
        let keep_missing = |budget: PodDisruptionBudget| {
            if !missing.contains(&budget.namespace().unwrap_or_default()) {
                return Ok(None);
            }
            listed.insert(&budget);
            keep(budget)
        };
        found.extend(
            pass.context
                .list_filtered(&ListParams::default(), keep_missing)
                .await?,
        );
        cache.merge(listed);
    }
    Ok(found)
}

/// Returns all NodeOps, and the Jobs that belong to one of them.
fn own_controllers(context: &Context) -> BTreeSet<OwnerId> {
    let node_ops = context.caches.node_ops.state();
    let mut owners: BTreeSet<OwnerId> = node_ops
        .iter()
        .map(|node_op| OwnerId::of(&**node_op))
        .collect();
    let mut jobs = context.caches.jobs.state();
    jobs.retain(|job| {
        OwnerId::named_by(&job.metadata).is_some_and(|owner| owners.contains(&owner))
    });
    owners.extend(jobs.iter().map(|job| OwnerId::of(&**job)));
    owners
}

async fn volumes_of_cluster<'a>(
    pass: &'a ReconcileContext<'_>,
) -> Result<&'a Vec<PersistentVolume>> {
    let all = ListParams::default();
    pass.volumes
        .get_or_try_init(|| pass.context.list(&all))
        .await
}

/// Returns namespace and name of the claim that is bound to a volume.
fn claim_of(volume: &PersistentVolume) -> Option<(String, String)> {
    let claim = volume.spec.as_ref()?.claim_ref.as_ref()?;
    claim.namespace.clone().zip(claim.name.clone())
}

fn node_affinity(volume: &PersistentVolume) -> Option<((String, String), NodeSelector)> {
    let affinity = volume.spec.as_ref()?.node_affinity.as_ref()?;
    claim_of(volume).zip(affinity.required.clone())
}

/// Returns the unfinished Pods of a node, with the fields that a drain reads.
async fn pods(context: &Context, node: &str, reservation: &mut Reservation) -> Result<Vec<Pod>> {
    let keep = |pod| {
        let pod = trim_unless_finished(pod);
        if let Some(pod) = &pod {
            reservation.charge(pod, volumes(pod).count() * size_of::<Volume>())?;
        }
        Ok(pod)
    };
    context.list_filtered(&on_node(node), keep).await
}

fn on_node(node: &str) -> ListParams {
    ListParams::default().fields(&format!("spec.nodeName={node}"))
}

/// Drops what a drain does not read. A node runs only so many Pods, but finished ones pile up.
fn trim_unless_finished(mut pod: Pod) -> Option<Pod> {
    if is_terminal(&pod) {
        return None;
    }
    pod.annotations_mut()
        .retain(|key, _| key == ANNOTATION_MIRROR || key == untrusted::ANNOTATION_UNREADABLE);
    if let Some(spec) = &mut pod.spec {
        spec.containers = Vec::new();
        spec.init_containers = None;
    }
    if let Some(status) = &mut pod.status {
        status.message = None;
        status.init_container_statuses = None;
        for container in status.container_statuses.iter_mut().flatten() {
            container.last_state = None;
        }
    }
    Some(pod)
}

/// The progress of a drain.
#[derive(Debug)]
pub(crate) struct Drain {
    /// The Pods that still have to go. The drain is done if there are none.
    pub left: Vec<RemainingPod>,
}

impl Drain {
    /// Returns the reason and the message for the status of the node.
    pub(crate) fn wait_reason(&self) -> (WaitReason, String) {
        let is_blocked = self.left.iter().any(|left| left.is_blocked);
        let reason = if is_blocked {
            WaitReason::DrainBlocked
        } else {
            WaitReason::Draining
        };
        (
            reason,
            format!("the drain waits for {}", counted(&self.left)),
        )
    }
}

impl DrainPlan {
    /// Reports whether no Pod has to leave the node any more.
    pub(crate) fn is_done(&self) -> bool {
        let choice = &self.choice;
        let waiting = [&choice.ending, &choice.held, &choice.forbidden];
        choice.evict.is_empty() && waiting.iter().all(|pods| pods.is_empty())
    }

    /// Returns the PDBs that select a Pod of the node, as `namespace/name`.
    pub(crate) fn all_budgets(&self) -> BTreeSet<String> {
        self.budgets.iter().map(budgets::full_name).collect()
    }

    /// Returns those of the Pods that cannot run until the node is back.
    pub(crate) fn staying_budgets(&self) -> &BTreeSet<String> {
        &self.choice.staying_budgets
    }

    /// Returns how many Ready Pods of each workload cannot run until the node is back.
    pub(crate) fn staying_ready(&self) -> &ReadyCounts {
        &self.choice.staying_ready
    }

    /// Names the Pods whose PDBs would make the drain wait now. `None` if there are none.
    pub(crate) fn current_blocker(&self) -> Option<String> {
        let denied = self.choice.evict.iter().filter_map(|pod| {
            let covering = budgets::covering(&self.budgets, pod);
            let is_short = |budget: &&PodDisruptionBudget| budgets::allowed_now(budget) == 0;
            let why = budgets::explain(&covering, pod)?;
            (is_available(pod) && covering.iter().any(is_short))
                .then(|| RemainingPod::blocked(pod, why))
        });
        let blocked: Vec<RemainingPod> = denied.chain(self.choice.held.clone()).collect();
        (!blocked.is_empty()).then(|| format!("the drain would wait for {}", counted(&blocked)))
    }

    /// Tries one eviction as a dry run. Returns `None` if there is no Pod to evict.
    pub(crate) async fn dry_run(&self, context: &Context) -> Option<Result<()>> {
        let mut eviction = eviction(self.choice.evict.first()?, &self.options);
        eviction.delete_options.get_or_insert_default().dry_run = Some(vec!["All".to_owned()]);
        Some(context.requests.evict(&eviction).await)
    }

    /// Names the Pods that will restart in place. `None` if there are none.
    pub(crate) fn kept_pods(&self) -> Option<String> {
        let mut kept: Vec<&RemainingPod> = self.choice.kept.iter().collect();
        kept.sort_unstable();
        let mut names: Vec<_> = kept
            .iter()
            .take(KEPT_PODS_SHOWN)
            .map(|left| format!("{} ({})", left.pod, left.why))
            .collect();
        if kept.len() > KEPT_PODS_SHOWN {
            names.push(format!("and {} more", kept.len() - KEPT_PODS_SHOWN));
        }
        let names = names.join(", ");
        match kept.len() {
            0 => None,
            1 => Some(format!(
                "1 Pod restarts in place when the node reboots: {names}"
            )),
            count => Some(format!(
                "{count} Pods restart in place when the node reboots: {names}"
            )),
        }
    }

    /// Returns what would block the drain permanently. This is checked before the cordon.
    ///
    /// A PDB that covers only some Pods of a workload, such as the primary of a database, does not
    /// count: the workload's operator moves that role to another Pod when it sees the cordon.
    pub(crate) async fn permanent_blocker(
        mut self,
        context: &Context,
    ) -> Result<Option<(NodeReason, String)>> {
        let budgets = &self.budgets;
        let blocked = &mut self.choice.evict;
        blocked.retain(|pod| {
            budgets::permanent_blocker(&budgets::covering(budgets, pod), pod).is_some()
        });
        // One deadline for all lists, however many namespaces a tenant has.
        let request = remove_pods_with_sibling_outside(context, blocked, budgets);
        context.requests.read("list pods", request).await?;
        Ok(permanent_blocker(&self.choice, &self.budgets))
    }

    /// Evicts the Pods that have to leave, and returns those that are still there.
    pub(crate) async fn evict(self, pass: &ReconcileContext<'_>, node: &str) -> Result<Drain> {
        let context = pass.context;
        let choice = &self.choice;
        let last_ready = last_ready::find(pass, node, &self.replicated).await?;
        // Other nodes may be waiting for the memory of this plan.
        let deadline = Instant::now() + context.requests.timeout / 2;
        let (critical, others): (Vec<&Pod>, Vec<&Pod>) =
            choice.evict.iter().partition(|pod| is_critical(pod));
        let mut left = [&*choice.ending, &choice.held, &choice.forbidden].concat();
        let one = |pod| self.evict_one(context, node, pod, &last_ready, deadline);
        left.extend(run_evictions(others.into_iter().map(one).collect()).await);
        // A Pod that may not go does not count: its PDB may be waiting for a critical Pod's volume.
        if left.iter().all(|left| left.is_blocked) {
            left.extend(run_evictions(critical.into_iter().map(one).collect()).await);
        } else {
            let why = "it is critical, so it is evicted last";
            left.extend(critical.iter().map(|pod| RemainingPod::new(pod, why)));
        }
        Ok(Drain { left })
    }

    async fn evict_one(
        &self,
        context: &Context,
        node: &str,
        pod: &Pod,
        last_ready: &BTreeMap<Workload, String>,
        deadline: Instant,
    ) -> RemainingPod {
        if let Some(workload) = Workload::of(pod)
            && last_ready.get(&workload) == pod.metadata.name.as_ref()
        {
            let why = format!("the last Ready Pod of {workload}, until a replacement is Ready");
            return RemainingPod::new(pod, why);
        }
        if context.eviction_throttles.is_throttled(node) {
            return RemainingPod::blocked(pod, THROTTLED);
        }
        if Instant::now() > deadline {
            return RemainingPod::new(pod, "not evicted yet");
        }
        let result = context.requests.evict(&eviction(pod, &self.options)).await;
        context.metrics.evicted(result.as_ref().err());
        let Err(error) = result else {
            let namespace = pod.namespace();
            tracing::info!(namespace, pod = name(pod), "evicted a pod");
            return RemainingPod::new(pod, "terminating");
        };
        if let Some(delay) = error.retry_after().filter(|_| !may_be_budget(&error)) {
            context.eviction_throttles.throttle(node, delay);
        }
        let mut left = not_evicted(pod, &error, &self.budgets);
        let is_storage = budgets::covering(&self.budgets, pod)
            .iter()
            .any(|budget| budgets::custom_resource(budget, pod).is_some());
        // Longhorn lifts its PDB only when no volume is attached to the node.
        if let Some(kept) = self.choice.with_claims.first()
            && is_storage
            && may_be_budget(&error)
        {
            left.why = format!(
                "{}; it may be waiting for the volume of {}, which stays: {}",
                left.why, kept.pod, kept.why
            );
        }
        left
    }
}

async fn run_evictions(evictions: Vec<impl Future<Output = RemainingPod>>) -> Vec<RemainingPod> {
    stream::iter(evictions)
        .buffer_unordered(EVICTIONS_IN_FLIGHT)
        .collect()
        .await
}

fn is_critical(pod: &Pod) -> bool {
    let class = pod
        .spec
        .as_ref()
        .and_then(|spec| spec.priority_class_name.as_deref());
    class.is_some_and(|class| CRITICAL_CLASSES.contains(&class))
}

/// Removes each Pod whose controller has another running Pod that the Pod's only PDB does not
/// select.
async fn remove_pods_with_sibling_outside(
    context: &Context,
    pods: &mut Vec<Pod>,
    budgets: &[PodDisruptionBudget],
) -> kube::Result<()> {
    let mut candidates: Vec<(&Pod, OwnerId, &PodDisruptionBudget)> = Vec::new();
    for pod in pods.iter() {
        if let [budget] = budgets::covering(budgets, pod)[..]
            && let Some(owner) = OwnerId::named_by(&pod.metadata)
        {
            candidates.push((pod, owner, budget));
        }
    }
    let namespaces: BTreeSet<String> = candidates
        .iter()
        .filter_map(|(pod, ..)| pod.namespace())
        .collect();
    let mut removed = BTreeSet::new();
    for namespace in namespaces {
        let params = ListParams::default().fields(&format!("metadata.namespace={namespace}"));
        let mut others = pin!(context.requests.stream::<Pod>(&params));
        while let Some(other) = others.try_next().await? {
            let controller = OwnerId::named_by(&other.metadata);
            let controller = controller.filter(|_| phase(&other) == Some("Running"));
            let siblings = candidates.extract_if(.., |(_, owner, budget)| {
                controller.as_ref() == Some(owner) && !budgets::selects(budget, &other)
            });
            removed.extend(siblings.map(|(pod, ..)| (pod.namespace(), pod.name_any())));
        }
    }
    pods.retain(|pod| !removed.contains(&(pod.namespace(), pod.name_any())));
    Ok(())
}

/// Explains a failed eviction.
fn not_evicted(pod: &Pod, error: &ApiError, budgets: &[PodDisruptionBudget]) -> RemainingPod {
    if may_be_budget(error)
        && let Some(why) = budgets::explain(&budgets::covering(budgets, pod), pod)
    {
        return RemainingPod::blocked(pod, why);
    }
    match error.rejection() {
        // The Pod is gone or was replaced, which the next list shows.
        Some((404 | 409, _)) => RemainingPod::new(pod, "terminating"),
        Some((429, _)) if error.retry_after().is_some() => RemainingPod::blocked(pod, THROTTLED),
        // Admission webhooks deny evictions with 429, so that drains retry.
        Some((429, message)) => {
            let message = truncate(message, MAX_DENIAL_BYTES);
            RemainingPod::blocked(pod, format!("its eviction was denied: {message}"))
        }
        rejection => {
            let why = rejection.and_then(|(code, message)| webhook::explain(code, message));
            RemainingPod::blocked(pod, why.unwrap_or_else(|| error.to_string()))
        }
    }
}

/// Reports whether a PodDisruptionBudget may be the cause: either the error names it, or several
/// PDBs select the Pod, which results in a 500 without a cause.
fn may_be_budget(error: &ApiError) -> bool {
    let Some(status) = error.status() else {
        return false;
    };
    let mut reasons = status
        .details
        .iter()
        .flat_map(|details| &details.causes)
        .map(|cause| cause.reason.as_str());
    status.code == 500 || reasons.any(|reason| reason == CAUSE_BUDGET)
}

/// Returns the eviction of a Pod. It names the UID, so that a later Pod of the same name is safe.
fn eviction(pod: &Pod, options: &DrainOptions) -> Eviction {
    Eviction {
        metadata: ObjectMeta {
            name: pod.metadata.name.clone(),
            namespace: pod.namespace(),
            ..ObjectMeta::default()
        },
        delete_options: Some(DeleteOptions {
            // A negative value stands for the Pod's own grace period, as in kubectl.
            grace_period_seconds: options
                .grace_period_seconds
                .filter(|seconds| *seconds >= 0)
                .map(i64::from),
            preconditions: Some(Preconditions {
                uid: pod.uid(),
                resource_version: None,
            }),
            ..DeleteOptions::default()
        }),
    }
}

/// Reports whether a volume is still attached to the node that no Pod there uses. While the node is
/// down, a Pod with this volume could not start elsewhere for minutes.
pub(crate) async fn has_unused_volumes(pass: &ReconcileContext<'_>, node: &str) -> Result<bool> {
    let context = pass.context;
    let attachments = context
        .list::<VolumeAttachment>(&ListParams::default())
        .await?;
    let attached: BTreeSet<String> = attachments
        .into_iter()
        .filter(|found| found.spec.node_name == node)
        .filter_map(|found| found.spec.source.persistent_volume_name)
        .collect();
    if attached.is_empty() {
        return Ok(false);
    }
    let mut unused: BTreeSet<(String, String)> = volumes_of_cluster(pass)
        .await?
        .iter()
        .filter(|volume| attached.contains(name(*volume)))
        .filter_map(claim_of)
        .collect();
    // No Pod is held in memory.
    let remove_used = |pod: Pod| {
        if !is_terminal(&pod) {
            for claim in claims(&pod) {
                unused.remove(&claim);
            }
        }
        Ok(None)
    };
    context.list_filtered(&on_node(node), remove_used).await?;
    Ok(!unused.is_empty())
}

#[cfg(test)]
mod tests;
