//! Counts the Pods of workloads, and compares them with what their owners ask for.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::nodeop::{NodeReason, NodeStep};
use api_types::{NodeExt as _, PodExt as _};
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use operator_runtime::api::Result;
use workload_rules::counts::{Location, MissingReplicas, PodCounts, WorkloadCounts};
use workload_rules::health::{Health, Proof, SurveyedPod};
use workload_rules::ids::Runs;
use workload_rules::placement::has_labels_for;
use workload_rules::record::RecordedWorkloads;
use workload_rules::workload::{ReadyCounts, Workload};

use super::excuses;
use super::survey::{Scope, Surveyor};
use crate::annotations::repair::needs_repair;
use crate::context::Context;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::label_query::PodList;
use crate::state::observed::name;

/// Maximum number of workloads that are counted on one node. This is more than fit into a workload
/// record, so the record still reports that it has omitted some.
const MAX_PER_NODE: usize = 2000;

/// Returns `true` if an administrator has exempted the workload's namespace from all waits. The
/// namespace is that of the Pod, so no tenant can choose it.
pub(crate) fn is_ignored(context: &Context, workload: &Workload) -> bool {
    context.ignored_namespaces.contains(&workload.namespace)
}

/// Returns the number of Ready Pods that each workload has on a node, and the number of Pods that
/// were read. A Pod that may be between two crashes is not Ready.
pub(crate) async fn ready_on_node(
    context: &Context,
    node: &Node,
    soak: SignedDuration,
    now: Timestamp,
) -> Result<(ReadyCounts, usize)> {
    let mut counts = ReadyCounts::new();
    let mut pods = 0;
    let count = |workload: Workload, pod: &SurveyedPod<'_>| {
        pods += usize::from(!pod.has_ended());
        let fits = counts.len() < MAX_PER_NODE || counts.contains_key(&workload);
        if fits && pod.would_pass(soak) {
            *counts.entry(workload).or_default() += 1;
        }
    };
    // The caller's Node may be newer than that of the cache.
    let nodes = BTreeMap::from([(name(node).to_owned(), Arc::new(node.clone()))]);
    let mut surveyor = Surveyor::without_timeout(context, &nodes, now);
    surveyor.visit(Scope::Node(name(node)), count).await?;
    Ok((counts, pods))
}

/// Counts the Ready Pods of these workloads in the whole cluster.
pub(crate) async fn ready_in_cluster(
    surveyor: &mut Surveyor<'_>,
    workloads: &BTreeSet<Workload>,
) -> Result<ReadyCounts> {
    let add = |ready: &mut u32, pod: &SurveyedPod<'_>| *ready += u32::from(pod.works(Proof::Ready));
    surveyor.tally(workloads, add).await
}

/// Compares the Ready Pods of the workloads in `record` with the recorded counts. `runs` comes from
/// the previous count. What a workload's owner wants counts only if `matters` returns `true` for
/// its missing replicas.
pub(crate) async fn count_workloads(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    record: &RecordedWorkloads,
    runs: &Runs,
    matters: impl Fn(&MissingReplicas) -> bool,
) -> Result<WorkloadCounts> {
    let mut surveyor = Surveyor::for_pass(reconcile);
    let (workloads, runs) = count_pods(reconcile, &mut surveyor, name(node), record, runs).await?;
    let mut counts = WorkloadCounts {
        runs,
        ..WorkloadCounts::default()
    };
    for (workload, pods) in workloads {
        let counted = MissingReplicas::new(workload, pods, record);
        if counted.may_be_short(record) && matters(&counted) {
            let desired = surveyor.desired(&counted.workload).await?;
            counts.add(counted, &desired, node, &matters);
        } else {
            counts.add_excused(&counted);
        }
    }
    for missing in &mut counts.missing_replicas {
        excuses::pulls(reconcile, name(node), missing).await;
    }
    Ok(counts)
}

/// Counts the Pods of `workloads` together with the Pods in `lists` that are `selected`. A Pod may
/// be counted twice.
pub(crate) async fn count_together<T>(
    reconcile: &ReconcileContext<'_>,
    node: &str,
    workloads: &BTreeSet<Workload>,
    lists: Vec<PodList<T>>,
    selected: impl Fn(&Pod) -> bool,
) -> Result<PodCounts> {
    let (record, runs) = (RecordedWorkloads::default(), Runs::default());
    let mut pods = PodCounts::default();
    let mut count = |workload: Workload, pod: &SurveyedPod<'_>| {
        if !pod.has_ended() && (workloads.contains(&workload) || selected(pod)) {
            pods.add(pod, locate(reconcile, node, pod), &record, &runs);
        }
    };
    let mut surveyor = Surveyor::for_pass(reconcile);
    surveyor
        .visit(Scope::Workloads(workloads), &mut count)
        .await?;
    for list in lists {
        let scope = Scope::Namespace(&list.namespace, &list.params);
        surveyor.visit(scope, &mut count).await?;
    }
    Ok(pods)
}

/// Counts the Pods of each workload in `record` that is not ignored, DaemonSets first. Also returns
/// the runs of their Ready Pods on the node. Of a DaemonSet, only the Pod on the node is read.
pub(crate) async fn count_pods(
    reconcile: &ReconcileContext<'_>,
    surveyor: &mut Surveyor<'_>,
    node: &str,
    record: &RecordedWorkloads,
    runs: &Runs,
) -> Result<(Vec<(Workload, PodCounts)>, Runs)> {
    // The record may be older than the setting, as in the retry of a failed node.
    let (daemon_sets, others): (BTreeSet<Workload>, BTreeSet<Workload>) = record
        .ready
        .keys()
        .filter(|workload| !is_ignored(reconcile.context, workload))
        .cloned()
        .partition(Workload::is_daemon_set);
    let mut counted: BTreeMap<Workload, PodCounts> = BTreeMap::new();
    let mut current_runs = Runs::default();
    let mut count = |workload: Workload, pod: &SurveyedPod<'_>| {
        let location = locate(reconcile, node, pod);
        if pod.has_ended() && !has_failed_after_reboot(reconcile, pod, &location) {
            return;
        }
        if location == Location::ThisNode && pod.works(Proof::Ready) {
            current_runs.add(pod);
        }
        let pods = counted.entry(workload).or_default();
        if let (Location::NoNode, Some(node), Some(spec)) =
            (&location, reconcile.nodes.get(node), &pod.spec)
        {
            pods.need_other_labels += u32::from(!has_labels_for(node, spec, &[]));
        }
        pods.add(pod, location, record, runs);
    };
    if !daemon_sets.is_empty() {
        let count_daemon = |workload: Workload, pod: &SurveyedPod<'_>| {
            if daemon_sets.contains(&workload) {
                count(workload, pod);
            }
        };
        surveyor.visit(Scope::Node(node), count_daemon).await?;
    }
    surveyor.visit(Scope::Workloads(&others), count).await?;
    let workloads = daemon_sets
        .into_iter()
        .chain(others)
        .map(|workload| {
            counted
                .remove_entry(&workload)
                .unwrap_or((workload, PodCounts::default()))
        })
        .collect();
    Ok((workloads, current_runs))
}

/// Returns `true` if a Pod that has ended counts as unready, because the reboot may be the cause.
fn has_failed_after_reboot(
    reconcile: &ReconcileContext<'_>,
    pod: &SurveyedPod<'_>,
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
    has_rebooted && pod.health == Health::JustFailed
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
        Some(host) if reconcile.is_upgraded(host) => Location::UpgradedNode(host.to_owned()),
        Some(host) if host == node => Location::ThisNode,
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
