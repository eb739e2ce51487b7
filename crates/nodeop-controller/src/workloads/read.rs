//! Reads the Pods and the owners of workloads. Pods are visited one at a time and never held, so
//! memory does not grow with the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;

use api_types::nodeop::{NodeReason, NodeStep};
use api_types::{NodeExt as _, PodExt as _};
use futures::TryStreamExt as _;
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::api::core::v1::{Node, Pod, PodSpec, PodTemplateSpec};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::Resource;
use kube::api::ListParams;
use operator_runtime::api::Result;
use operator_runtime::untrusted;

use super::counts::{Baseline, Location, MissingReplicas, PodCounts, WorkloadCounts, least};
use super::pods::{Runs, has_just_failed, is_finishing, may_be_between_crashes, may_crash_again};
use super::record::RecordedWorkloads;
use super::workload::{ReadyCounts, Workload};
use crate::annotations::repair::needs_repair;
use crate::context::Context;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::observed::name;
use crate::state::placement;
use crate::state::timeouts::workload_timeout;

/// Maximum number of workloads that are counted on one node. This is more than fit into a workload
/// record, so the record still reports that it has omitted some.
const MAX_PER_NODE: usize = 2000;
/// The reason of the condition `ReplicaFailure`, and of the Event, for a Pod that was refused.
pub(super) const FAILED_CREATE: &str = "FailedCreate";

/// The Pods that one request lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope<'a> {
    Node(&'a str),
    Namespace(&'a str),
}

/// Returns `true` if an administrator has exempted the workload's namespace from all waits. The
/// namespace is that of the Pod, so no tenant can choose it.
pub(super) fn is_ignored(context: &Context, workload: &Workload) -> bool {
    context.ignored_namespaces.contains(&workload.namespace)
}

/// Calls `visit` with each unfinished Pod in the scope that belongs to a workload.
pub(crate) async fn visit_pods(
    context: &Context,
    scope: Scope<'_>,
    mut visit: impl FnMut(Workload, &Pod),
) -> Result<()> {
    let visit_unfinished = |workload: Workload, pod: &Pod| {
        if !is_finishing(pod) {
            visit(workload, pod);
        }
    };
    visit_all_pods(context, scope, visit_unfinished).await
}

/// Like [`visit_pods`], including the finished Pods.
pub(super) async fn visit_all_pods(
    context: &Context,
    scope: Scope<'_>,
    mut visit: impl FnMut(Workload, &Pod),
) -> Result<()> {
    let selector = match scope {
        Scope::Node(node) => format!("spec.nodeName={node}"),
        Scope::Namespace(namespace) => format!("metadata.namespace={namespace}"),
    };
    let keep_none = |pod: Pod| {
        if let Some(workload) = Workload::for_pod(&pod) {
            visit(workload, &pod);
        }
        Ok(None)
    };
    let params = ListParams::default().fields(&selector);
    context.list_filtered(&params, keep_none).await.map(drop)
}

/// Like [`visit_all_pods`], in the whole cluster. Each page gets the whole timeout of a request, or
/// no operation could start in a large cluster.
pub(super) async fn visit_cluster(
    context: &Context,
    mut visit: impl FnMut(Workload, &Pod),
) -> Result<()> {
    let requests = &context.requests;
    let mut pods = pin!(requests.stream::<Pod>(&ListParams::default()));
    while let Some(pod) = requests.read("list pods", pods.try_next()).await? {
        if let Some(workload) = Workload::for_pod(&pod) {
            visit(workload, &pod);
        }
    }
    Ok(())
}

/// Returns the number of Ready Pods that each workload has on a node. A Pod that may be between two
/// crashes does not count.
pub(crate) async fn ready_on_node(
    context: &Context,
    node: &Node,
    soak: SignedDuration,
    now: Timestamp,
) -> Result<ReadyCounts> {
    let mut counts = ReadyCounts::new();
    let count = |workload: Workload, pod: &Pod| {
        let fits = counts.len() < MAX_PER_NODE || counts.contains_key(&workload);
        let is_unstable =
            may_be_between_crashes(pod, soak, now) || may_crash_again(pod, Some(node), now);
        if fits && pod.is_available() && !is_unstable {
            *counts.entry(workload).or_default() += 1;
        }
    };
    visit_pods(context, Scope::Node(name(node)), count).await?;
    Ok(counts)
}

/// Counts the Ready Pods of these workloads in the whole cluster, with one list per namespace.
pub(crate) async fn ready_in_cluster(
    context: &Context,
    workloads: Vec<Workload>,
) -> Result<ReadyCounts> {
    let namespaces: BTreeSet<String> = workloads
        .iter()
        .map(|workload| workload.namespace.clone())
        .collect();
    let mut counts: ReadyCounts = workloads.into_iter().map(|one| (one, 0)).collect();
    for namespace in &namespaces {
        let count = |workload: Workload, pod: &Pod| {
            let Some(count) = counts.get_mut(&workload) else {
                return;
            };
            if pod.is_available() {
                *count += 1;
            }
        };
        visit_pods(context, Scope::Namespace(namespace), count).await?;
    }
    Ok(counts)
}

/// Compares the Ready Pods of the workloads in `record` with the recorded counts. `runs` comes from
/// the previous count. A workload's owner is read only if `matters` returns `true` for its missing
/// replicas.
pub(super) async fn count_workloads(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    record: &RecordedWorkloads,
    runs: &Runs,
    matters: impl Fn(&MissingReplicas) -> bool,
) -> Result<WorkloadCounts> {
    let (workloads, runs) = count_each(reconcile, name(node), record, runs).await?;
    let mut counts = WorkloadCounts {
        runs,
        ..WorkloadCounts::default()
    };
    for mut candidate in workloads {
        // A replica that has recovered since the claim must not hide one that the image has broken.
        if candidate.pods.has_stopped_on_rebooted_node {
            candidate.expected = candidate.expected.saturating_add(candidate.pods.recovered);
        }
        let recorded = candidate.expected;
        // An autoscaler may answer a crashing replacement with a further Pod on the old image, and
        // so restore the count. A stuck rollout looks the same, but had unready Pods at the claim.
        let may_hide_failure = record.unready.is_empty() && candidate.pods.has_overtaken_pod();
        let mut is_checked =
            (candidate.pods.ready < recorded || may_hide_failure) && matters(&candidate);
        if is_checked {
            let desired = desired(reconcile.context, &candidate.workload).await?;
            if matches!(desired, Desired::Unknown) && candidate.pods.existing() < recorded {
                counts.may_grow = Some(candidate.workload.clone());
            }
            // The Pod without a node may belong to a stuck rollout, so it blames no node.
            if matches!(&desired, Desired::Pods { refusal, .. } if refusal.is_some()) {
                candidate.pods.unready.remove(&Location::NoNode);
                is_checked = matters(&candidate);
            }
            candidate.expected = expected_now(&candidate, &desired, node);
        } else {
            candidate.expected = recorded.min(candidate.pods.existing());
        }
        let missing = candidate.expected.saturating_sub(candidate.pods.ready);
        counts.ready = counts
            .ready
            .saturating_add(recorded.saturating_sub(missing));
        counts.newest_ready = least(counts.newest_ready, candidate.pods.newest_ready);
        if is_checked && missing > 0 {
            counts.missing_replicas.push(candidate);
        }
    }
    Ok(counts)
}

/// Counts the Pods of each workload in `record`, without reading any owner.
pub(crate) async fn count_pods(
    reconcile: &ReconcileContext<'_>,
    node: &str,
    record: &RecordedWorkloads,
) -> Result<BTreeMap<Workload, PodCounts>> {
    let (workloads, _) = count_each(reconcile, node, record, &Runs::default()).await?;
    Ok(workloads
        .into_iter()
        .map(|counted| (counted.workload, counted.pods))
        .collect())
}

/// Counts the matching Pods of a namespace together, whatever their workloads.
pub(crate) async fn count_matching(
    reconcile: &ReconcileContext<'_>,
    node: &str,
    namespace: &str,
    matches: impl Fn(&Workload, &Pod) -> bool,
) -> Result<PodCounts> {
    let baseline = Baseline {
        record: &RecordedWorkloads::default(),
        runs: &Runs::default(),
        nodes: &reconcile.nodes,
        now: reconcile.now,
    };
    let mut pods = PodCounts::default();
    let count = |workload: Workload, pod: &Pod| {
        if matches(&workload, pod) {
            pods.add(pod, locate(reconcile, node, pod), baseline);
        }
    };
    visit_pods(reconcile.context, Scope::Namespace(namespace), count).await?;
    Ok(pods)
}

/// Returns the workloads of `record` that are not ignored, DaemonSets first, and the runs of their
/// Ready Pods on the node. Sends one list request for the DaemonSets, and one for each namespace of
/// the others.
async fn count_each(
    reconcile: &ReconcileContext<'_>,
    node: &str,
    record: &RecordedWorkloads,
    runs: &Runs,
) -> Result<(Vec<MissingReplicas>, Runs)> {
    let mut scopes: BTreeMap<Scope<'_>, BTreeMap<&Workload, MissingReplicas>> = BTreeMap::new();
    for (workload, &expected) in &record.ready {
        // The record may be older than the setting, as in the retry of a failed node.
        if is_ignored(reconcile.context, workload) {
            continue;
        }
        let scope = if workload.is_daemon_set() {
            Scope::Node(node)
        } else {
            Scope::Namespace(&workload.namespace)
        };
        let uncounted = MissingReplicas {
            workload: workload.clone(),
            expected,
            pods: PodCounts::default(),
        };
        scopes.entry(scope).or_default().insert(workload, uncounted);
    }
    let baseline = Baseline {
        record,
        runs,
        nodes: &reconcile.nodes,
        now: reconcile.now,
    };
    let mut counted = Vec::new();
    let mut current_runs = Runs::default();
    for (scope, mut workloads) in scopes {
        let count = |workload: Workload, pod: &Pod| {
            if let Some(workload) = workloads.get_mut(&workload) {
                let location = locate(reconcile, node, pod);
                if is_finishing(pod) && !has_failed_after_reboot(reconcile, pod, &location) {
                    return;
                }
                if location == Location::ThisNode && pod.is_available() {
                    current_runs.add(pod);
                }
                workload.pods.add(pod, location, baseline);
            }
        };
        visit_all_pods(reconcile.context, scope, count).await?;
        counted.extend(workloads.into_values());
    }
    Ok((counted, current_runs))
}

/// Returns `true` if a Pod that has ended counts as unready, because the reboot may be the cause.
fn has_failed_after_reboot(
    reconcile: &ReconcileContext<'_>,
    pod: &Pod,
    location: &Location,
) -> bool {
    let host = pod.node_name().unwrap_or_default();
    let has_rebooted = match location {
        Location::ThisNode => reconcile
            .recorded_entry(host)
            .and_then(|entry| entry.step)
            .is_some_and(NodeStep::has_finished_reboot),
        _ => matches!(location, Location::UpgradedNode(_)),
    };
    let timeout = workload_timeout(&reconcile.node_op.spec);
    has_rebooted && has_just_failed(pod, reconcile.host_of(pod), timeout, reconcile.now)
}

fn locate(reconcile: &ReconcileContext<'_>, node: &str, pod: &Pod) -> Location {
    let works = |host: &str| {
        reconcile
            .nodes
            .get(host)
            .is_some_and(|host| host.is_ready() && !needs_repair(&reconcile.node_op.spec, host))
    };
    match pod.node_name() {
        None => Location::NoNode,
        Some(host) if host == node => Location::ThisNode,
        Some(host) if reconcile.is_upgraded(host) => Location::UpgradedNode(host.to_owned()),
        Some(host) if reconcile.is_losing_pods(host) => Location::DisruptedNode,
        Some(host) if !works(host) => Location::UnavailableNode,
        Some(host) if soaks_independently(reconcile, host, node) => Location::SoakingNode,
        Some(_) => Location::OtherNode,
    }
}

/// Returns `true` if `host` is in its soak, and `node` may wait for its end. Two nodes may each
/// have a Pod of the other, so of two that wait for workloads, only the later one may.
fn soaks_independently(reconcile: &ReconcileContext<'_>, host: &str, node: &str) -> bool {
    let start = |name| Some((&reconcile.recorded_entry(name)?.since, name));
    reconcile.recorded_entry(host).is_some_and(|entry| {
        let may_wait_too = entry.reason == Some(NodeReason::WorkloadsNotReady);
        entry.is_in_progress()
            && entry.step == Some(NodeStep::Soaking)
            && (!may_wait_too || start(host) < start(node))
    })
}

/// Returns how many Ready Pods a workload needs, given what its owner wants now.
fn expected_now(recorded: &MissingReplicas, desired: &Desired, node: &Node) -> u32 {
    let MissingReplicas {
        workload,
        expected,
        pods,
    } = recorded;
    match desired {
        Desired::Nothing => 0,
        Desired::Pods { spec, .. } if workload.is_daemon_set() => {
            u32::from(placement::admits_spec(node, spec, &[])).min(*expected)
        }
        // If the recorded number is Ready, a Pod of a scale-up may hide one that is not.
        Desired::Pods { replicas, .. } => (*expected).max(pods.ready + 1).min(*replicas),
        // The owner cannot be read, so assume that it wants as many Pods as it has.
        Desired::Unknown => pods.existing().min(*expected),
    }
}

/// What the owner of a workload's Pods asks for now.
#[derive(Debug)]
pub(crate) enum Desired {
    /// The owner has been deleted, even if a finalizer still keeps it.
    Nothing,
    /// This number of Pods with this spec. A DaemonSet asks for one, on each node that it selects.
    Pods {
        replicas: u32,
        spec: Box<PodSpec>,
        /// The error that a Deployment gets for its new Pods.
        refusal: Option<String>,
    },
    /// The owner is unreadable, or is a custom resource, which the controller has no permission to
    /// read.
    Unknown,
}

impl Desired {
    pub(crate) fn may_have_several_replicas(&self) -> bool {
        match self {
            Self::Nothing => false,
            Self::Pods { replicas, .. } => *replicas > 1,
            Self::Unknown => true,
        }
    }
}

/// Reads the owner of a workload's Pods.
pub(crate) async fn desired(context: &Context, workload: &Workload) -> Result<Desired> {
    let requests = &context.requests;
    let Workload {
        namespace, name, ..
    } = workload;
    let found = match workload.kind.as_str() {
        "Deployment" => requests
            .get_in::<Deployment>(namespace, name)
            .await?
            .map(|deployment| {
                let refusal = deployment
                    .status
                    .iter()
                    .flat_map(|status| status.conditions.iter().flatten())
                    .find(|condition| condition.reason.as_deref() == Some(FAILED_CREATE))
                    .and_then(|condition| condition.message.clone());
                let spec = &deployment.spec;
                desired_by(&deployment, spec.replicas, Some(&spec.template), refusal)
            }),
        "ReplicaSet" => requests
            .get_in::<ReplicaSet>(namespace, name)
            .await?
            .map(|set| desired_by(&set, set.spec.replicas, set.spec.template.as_ref(), None)),
        "StatefulSet" => requests
            .get_in::<StatefulSet>(namespace, name)
            .await?
            .map(|set| desired_by(&set, set.spec.replicas, Some(&set.spec.template), None)),
        "DaemonSet" => requests
            .get_in::<DaemonSet>(namespace, name)
            .await?
            .map(|set| desired_by(&set, None, Some(&set.spec.template), None)),
        _ => Some(Desired::Unknown),
    };
    Ok(found.unwrap_or(Desired::Nothing))
}

fn desired_by(
    owner: &impl Resource,
    replicas: Option<i32>,
    template: Option<&PodTemplateSpec>,
    refusal: Option<String>,
) -> Desired {
    if owner.meta().deletion_timestamp.is_some() {
        return Desired::Nothing;
    }
    if untrusted::unreadable_reason(owner).is_some() {
        return Desired::Unknown;
    }
    let spec = template.and_then(|template| template.spec.clone());
    Desired::Pods {
        replicas: u32::try_from(replicas.unwrap_or(1)).unwrap_or_default(),
        spec: Box::new(spec.unwrap_or_default()),
        refusal,
    }
}
