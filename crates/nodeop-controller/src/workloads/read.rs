//! Counts the Pods of workloads, and compares them with what their owners ask for.

use std::collections::{BTreeMap, BTreeSet};

use api_types::nodeop::{NodeReason, NodeStep};
use api_types::{NodeExt as _, PodExt as _};
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use operator_runtime::api::Result;

use super::counts::{Baseline, Location, MissingReplicas, PodCounts, WorkloadCounts, least};
use super::owners::{Desired, Owners, Wanted};
use super::pods::{Runs, has_just_failed, is_finishing, may_be_between_crashes, may_crash_again};
use super::record::RecordedWorkloads;
use super::visit::{self, unfinished};
use super::workload::{ReadyCounts, Workload};
use crate::annotations::repair::needs_repair;
use crate::context::Context;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::label_query::PodList;
use crate::state::observed::name;
use crate::state::placement;
use crate::state::timeouts::workload_timeout;

/// Maximum number of workloads that are counted on one node. This is more than fit into a workload
/// record, so the record still reports that it has omitted some.
const MAX_PER_NODE: usize = 2000;

/// Returns `true` if an administrator has exempted the workload's namespace from all waits. The
/// namespace is that of the Pod, so no tenant can choose it.
pub(super) fn is_ignored(context: &Context, workload: &Workload) -> bool {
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
    let count = |workload: Workload, pod: &Pod| {
        pods += 1;
        let fits = counts.len() < MAX_PER_NODE || counts.contains_key(&workload);
        let is_unstable =
            may_be_between_crashes(pod, soak, now) || may_crash_again(pod, Some(node), now);
        if fits && pod.is_available() && !is_unstable {
            *counts.entry(workload).or_default() += 1;
        }
    };
    visit::node(context, name(node), unfinished(count)).await?;
    Ok((counts, pods))
}

/// Counts the Ready Pods of these workloads in the whole cluster.
pub(crate) async fn ready_in_cluster(
    context: &Context,
    owners: &mut Owners,
    workloads: &BTreeSet<Workload>,
) -> Result<ReadyCounts> {
    let mut counts = ReadyCounts::new();
    let count = |workload: Workload, pod: &Pod| {
        *counts.entry(workload).or_default() += u32::from(pod.is_available());
    };
    visit::workloads(context, owners, workloads, unfinished(count)).await?;
    Ok(counts)
}

/// Compares the Ready Pods of the workloads in `record` with the recorded counts. `runs` comes from
/// the previous count. What a workload's owner wants counts only if `matters` returns `true` for
/// its missing replicas.
pub(super) async fn count_workloads(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    record: &RecordedWorkloads,
    runs: &Runs,
    matters: impl Fn(&MissingReplicas) -> bool,
) -> Result<WorkloadCounts> {
    let mut owners = Owners::default();
    let (workloads, runs) = count_each(reconcile, &mut owners, name(node), record, runs).await?;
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
            let desired = owners
                .desired(reconcile.context, &candidate.workload)
                .await?;
            if matches!(desired, Desired::Unknown) && candidate.pods.existing() < recorded {
                counts.may_grow = Some(candidate.workload.clone());
            }
            // The Pod without a node may belong to a stuck rollout, so it blames no node.
            if matches!(&desired, Desired::Pods(wanted) if wanted.refusal.is_some()) {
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

/// Counts the Pods of each workload in `record`.
pub(crate) async fn count_pods(
    reconcile: &ReconcileContext<'_>,
    owners: &mut Owners,
    node: &str,
    record: &RecordedWorkloads,
) -> Result<BTreeMap<Workload, PodCounts>> {
    let (workloads, _) = count_each(reconcile, owners, node, record, &Runs::default()).await?;
    Ok(workloads
        .into_iter()
        .map(|counted| (counted.workload, counted.pods))
        .collect())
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
    let context = reconcile.context;
    let baseline = Baseline {
        record: &RecordedWorkloads::default(),
        runs: &Runs::default(),
        nodes: &reconcile.nodes,
        now: reconcile.now,
    };
    let mut pods = PodCounts::default();
    let mut count = unfinished(|workload, pod| {
        if workloads.contains(&workload) || selected(pod) {
            pods.add(pod, locate(reconcile, node, pod), baseline);
        }
    });
    visit::workloads(context, &mut Owners::default(), workloads, &mut count).await?;
    for list in lists {
        visit::namespace(context, &list.namespace, &list.params, &mut count).await?;
    }
    drop(count);
    Ok(pods)
}

/// Returns the workloads of `record` that are not ignored, DaemonSets first, and the runs of their
/// Ready Pods on the node. Of a DaemonSet, only the Pod on the node is read.
async fn count_each(
    reconcile: &ReconcileContext<'_>,
    owners: &mut Owners,
    node: &str,
    record: &RecordedWorkloads,
    runs: &Runs,
) -> Result<(Vec<MissingReplicas>, Runs)> {
    let context = reconcile.context;
    // The record may be older than the setting, as in the retry of a failed node.
    let (daemon_sets, others): (BTreeSet<Workload>, BTreeSet<Workload>) = record
        .ready
        .keys()
        .filter(|workload| !is_ignored(context, workload))
        .cloned()
        .partition(Workload::is_daemon_set);
    let baseline = Baseline {
        record,
        runs,
        nodes: &reconcile.nodes,
        now: reconcile.now,
    };
    let mut counted: BTreeMap<Workload, PodCounts> = BTreeMap::new();
    let mut current_runs = Runs::default();
    let mut count = |workload: Workload, pod: &Pod| {
        let location = locate(reconcile, node, pod);
        if is_finishing(pod) && !has_failed_after_reboot(reconcile, pod, &location) {
            return;
        }
        if location == Location::ThisNode && pod.is_available() {
            current_runs.add(pod);
        }
        let pods = counted.entry(workload).or_default();
        pods.add(pod, location, baseline);
    };
    if !daemon_sets.is_empty() {
        let count_daemon = |workload: Workload, pod: &Pod| {
            if daemon_sets.contains(&workload) {
                count(workload, pod);
            }
        };
        visit::node(context, node, count_daemon).await?;
    }
    visit::workloads(context, owners, &others, count).await?;
    let workloads = daemon_sets
        .into_iter()
        .chain(others)
        .map(|workload| MissingReplicas {
            expected: record.ready.get(&workload).copied().unwrap_or_default(),
            pods: counted.remove(&workload).unwrap_or_default(),
            workload,
        })
        .collect();
    Ok((workloads, current_runs))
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
    let MissingReplicas { expected, pods, .. } = recorded;
    match desired {
        Desired::Nothing => 0,
        Desired::Pods(Wanted {
            daemon: Some(spec), ..
        }) => u32::from(placement::admits_spec(node, spec, &[])).min(*expected),
        // If the recorded number is Ready, a Pod of a scale-up may hide one that is not.
        Desired::Pods(wanted) => (*expected).max(pods.ready + 1).min(wanted.replicas),
        // The owner cannot be read, so assume that it wants as many Pods as it has.
        Desired::Unknown => pods.existing().min(*expected),
    }
}
