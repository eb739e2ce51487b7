//! Records the workloads of a node when it is claimed, and decides which part of that record
//! remains when the node is released.

use std::collections::{BTreeMap, BTreeSet};

use api_types::names::{ANNOTATION_UNVERIFIED, ANNOTATION_WORKLOADS};
use api_types::nodeop::{CordonOwner, NodeOp, NodeStatus};
use api_types::{NodeExt as _, PodExt as _};
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use operator_runtime::api::Result;

use super::evidence::FailedUpgrade;
use super::owners::Owners;
use super::pods::{
    Revisions, is_crash_looping, may_be_between_crashes, may_crash_again, pod_id, readiness_age,
};
use super::read::{is_ignored, ready_on_node};
use super::record::{MAX_UNREADY, RecordedWorkloads, raise};
use super::unready::Cause;
use super::visit::{self, unfinished};
use super::workload::{ReadyCounts, Workload};
use crate::annotations::claims::{Cordon, Owner, claimed_by};
use crate::annotations::node_record::NodeRecord;
use crate::annotations::repair::has_cordon_of_failure;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::observed::{annotation, name};
use crate::state::system::runs_failed_system;
use crate::state::timeouts::{min_ready, workload_timeout};

/// Maximum number of addons that a control-plane node adds to its workload record.
const MAX_ADDONS: usize = 200;

/// Adds the node's workloads to `record`, which so far has only the facts from the drain's plan.
pub(crate) async fn record(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    mut record: RecordedWorkloads,
) -> Result<RecordedWorkloads> {
    let spec = &reconcile.node_op.spec;
    if spec.rollout.workload_timeout() == 0 {
        let earlier = RecordedWorkloads::from_node(node);
        return Ok(record.with_short_of(&earlier).bounded());
    }
    let mut earlier = inheritance(node, spec.rollout.workload_timeout(), reconcile.now);
    if let Some(upgrade) = FailedUpgrade::read(reconcile).await? {
        raise(&mut earlier.ready, upgrade.workloads);
    }
    let mut rollouts = BTreeMap::new();
    if spec.reboot_on_success || spec.drains() {
        let others: Vec<RecordedWorkloads> = reconcile
            .nodes
            .values()
            .filter(|other| is_in_progress(reconcile, other))
            .map(|other| RecordedWorkloads::from_node(other))
            .collect();
        // A replacement that Kubernetes has created late has yet to test the image.
        let late: Vec<RecordedWorkloads> = reconcile
            .nodes
            .values()
            .map(|any| RecordedWorkloads::from_node(any).expecting_unreplaced())
            .filter(|late| !late.ready.is_empty())
            .collect();
        // If an earlier drain is waiting for an unready Pod, do not record that Pod as already
        // unready, or this node would ignore it.
        let is_awaited = |workload: &Workload, pod: &Pod| {
            others
                .iter()
                .chain(&late)
                .chain([&earlier])
                .any(|other| other.ready.contains_key(workload) && !other.was_unready(pod))
        };
        (record.ready, _) =
            ready_on_node(reconcile.context, node, min_ready(spec), reconcile.now).await?;
        // Ignored workloads must not take the room of the others.
        record
            .ready
            .retain(|workload, _| !is_ignored(reconcile.context, workload));
        record = record.bounded();
        rollouts = count_in_cluster(reconcile, node, &mut record, is_awaited).await?;
        for other in &others {
            record.align_with(other);
        }
        for late in late {
            record.inherit(late);
        }
    }
    record.inherit(earlier);
    update_stuck_rollouts(&mut record, &rollouts);
    Ok(record.bounded())
}

/// The templates of a workload's Pods at the claim.
#[derive(Default)]
struct Rollout {
    all: Revisions,
    ready: Revisions,
    has_already_unready: bool,
    /// The templates of the Pods that were already unready, and are not just starting.
    failing: Revisions,
    /// The templates of the Pods that had a pull or configuration error instead.
    unstarted: Revisions,
}

impl Rollout {
    /// The first Pod of a healthy rollout is unready too. If that made its template count as
    /// broken, an image that breaks the workload would pass. So the Pod has to show an error, or to
    /// have used up the `timeout` that a replacement would get.
    fn add_already_unready(&mut self, pod: &Pod, timeout: SignedDuration, now: Timestamp) {
        self.has_already_unready = true;
        let cause = Cause::from_pod(pod);
        let has_error = !cause.is_normal_start() || is_crash_looping(pod, now);
        if cause.prevents_start() {
            self.unstarted.add(pod);
        } else if has_error || readiness_age(pod, now) >= Some(timeout) {
            self.failing.add(pod);
        }
    }
}

/// Adds the rollouts that are stuck now, and removes what earlier records say about those that have
/// recovered.
fn update_stuck_rollouts(record: &mut RecordedWorkloads, rollouts: &BTreeMap<Workload, Rollout>) {
    let is_partial = |rollout: &Rollout| rollout.all.are_mixed();
    record
        .stuck
        .retain(|workload| rollouts.get(workload).is_some_and(is_partial));
    for (workload, rollout) in rollouts {
        if is_partial(rollout) && rollout.has_already_unready {
            record.stuck.insert(workload.clone());
            record
                .broken_revisions
                .extend(rollout.failing.ids().clone());
            record
                .unstarted_revisions
                .extend(rollout.unstarted.ids().clone());
        }
        record.broken_revisions = &record.broken_revisions - rollout.ready.ids();
        record.unstarted_revisions = &record.unstarted_revisions - rollout.ready.ids();
    }
}

/// Returns the part of a node's record that its next claim inherits.
///
/// The record says what an operation may have broken, but only for a while. Suppose that a drain
/// times out, and days later an application on that node breaks by itself. If the next upgrade
/// expected that application to be Ready, it would fail a good image, and so would every later one.
fn inheritance(node: &Node, timeout_seconds: i32, now: Timestamp) -> RecordedWorkloads {
    let record = RecordedWorkloads::from_node(node);
    let timeout = SignedDuration::from_secs(timeout_seconds.into());
    let is_old = |time: Timestamp| now.duration_since(time) >= timeout;
    let is_in_service = !has_cordon_of_failure(node)
        && !runs_failed_system(node)
        && node.readiness_since().is_some_and(is_old);
    match &record.interrupted_at {
        Some(time) if is_old(time.0) => record.only_short(),
        Some(_) => record,
        None if !is_in_service => record,
        // The node has left the image of a failed upgrade.
        None if annotation(node, ANNOTATION_UNVERIFIED).is_some() => record.only_short(),
        // Nothing shows whether a failed command has been undone, except that its damage has ended.
        None => {
            record
                .only(record.ready.keys().filter(|workload| {
                    workload.is_daemon_set() || record.short.contains_key(workload)
                }))
                .with_short_of(&record)
        }
    }
}

/// Returns `true` if an operation is working on the node. The cache may still show the claim of the
/// node that has just completed. Its counts would then pass from each node to the next, even for a
/// workload that has scaled down since.
fn is_in_progress(reconcile: &ReconcileContext<'_>, node: &Node) -> bool {
    let has_result = reconcile
        .recorded_entry(name(node))
        .is_some_and(NodeStatus::is_finished);
    claimed_by(node).is_some_and(|claimant| claimant != reconcile.owner || !has_result)
}

/// Returns `true` if the node waits for the addons wherever their Pods run. The first control-plane
/// node with a new k3s or k0s rolls out a new CoreDNS, for example, usually to another node.
pub(super) fn waits_for_addons(node_op: &NodeOp, node: &Node) -> bool {
    let purpose = node_op.purpose();
    (purpose.boots_new_image() || purpose.is_automatic_rollback()) && node.is_control_plane()
}

/// Replaces the node's counts with cluster-wide counts, and adds the addons and the Pods that are
/// already unready.
async fn count_in_cluster(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    record: &mut RecordedWorkloads,
    is_awaited: impl Fn(&Workload, &Pod) -> bool,
) -> Result<BTreeMap<Workload, Rollout>> {
    let with_addons = waits_for_addons(reconcile.node_op, node);
    let spec = &reconcile.node_op.spec;
    let soak = min_ready(spec);
    let timeout = workload_timeout(spec);
    let mut totals: ReadyCounts = record
        .without_daemon_sets()
        .ready
        .into_keys()
        .map(|workload| (workload, 0))
        .collect();
    let mut addons = ReadyCounts::new();
    let mut rollouts: BTreeMap<Workload, Rollout> = totals
        .keys()
        .map(|workload| (workload.clone(), Rollout::default()))
        .collect();
    let others: BTreeSet<Workload> = totals
        .keys()
        .filter(|workload| !(with_addons && workload.is_addon()))
        .cloned()
        .collect();
    let mut count = |workload: Workload, pod: &Pod| {
        let is_addon = with_addons && workload.is_addon();
        let mut of_addon = Rollout::default();
        let rollout = rollouts.get_mut(&workload).unwrap_or(&mut of_addon);
        rollout.all.add(pod);
        // A crash of an addon's Pod fails this node wherever the Pod runs, so an unstable Pod
        // is recorded as already unready.
        let is_unstable = is_addon
            && (may_be_between_crashes(pod, soak, reconcile.now)
                || is_crash_looping(pod, reconcile.now));
        // The waits would never accept a crash loop, so they must not expect its Pod either.
        let host = pod.node_name().and_then(|host| reconcile.nodes.get(host));
        let is_crashing = may_crash_again(pod, host.map(AsRef::as_ref), reconcile.now);
        if !pod.is_available() || is_unstable || is_crashing {
            if pod.node_name().is_some()
                && !is_awaited(&workload, pod)
                && record.unready.len() < MAX_UNREADY
            {
                record.unready.insert(pod_id(pod));
                rollout.add_already_unready(pod, timeout, reconcile.now);
            }
        } else if let Some(total) = totals.get_mut(&workload) {
            *total += 1;
            rollout.ready.add(pod);
        } else if addons.len() < MAX_ADDONS {
            *addons.entry(workload).or_default() += 1;
        }
    };
    let context = reconcile.context;
    if with_addons {
        visit::addons(context, unfinished(&mut count)).await?;
    }
    visit::workloads(context, &mut Owners::default(), &others, unfinished(count)).await?;
    record.ready.extend(totals.into_iter().chain(addons));
    Ok(rollouts)
}

/// How an operation ends on a node. This decides what happens to the record of its workloads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// The node works after its reboot, and its workloads are back, so the record is removed.
    Rebooted,
    /// The node works after its reboot, but a workload is not back. Only the counts stay.
    RebootedShort,
    /// The operation may have broken workloads, so the next one inherits the record.
    Failed,
    /// The drain has ended without a command. The next drain, of this node or of another one,
    /// needs the counts from before the evictions.
    Interrupted,
    /// Nothing is known about the workloads, so only their counts stay, or an inherited record.
    Other,
}

/// Removes `owner`'s claim from a node. `cordon` decides what happens to the node's cordon, and
/// `ending` decides what happens to its [`RecordedWorkloads`]. Returns the owner of the cordon that
/// remains, if any.
pub(crate) fn release(
    record: &mut NodeRecord<'_>,
    owner: &Owner,
    cordon: Cordon,
    ending: Ending,
) -> Option<CordonOwner> {
    if let Some(workloads) = record_after(record.node(), owner, ending, record.read_time()) {
        store(record, &workloads);
    }
    record.release(owner, cordon)
}

/// Returns the record that a release leaves on the node, or `None` if it stays as it is.
fn record_after(
    node: &Node,
    owner: &Owner,
    ending: Ending,
    now: Timestamp,
) -> Option<RecordedWorkloads> {
    let claimant = claimed_by(node);
    let is_own = claimant.as_ref() == Some(owner);
    // A node that is only verified again has no claim.
    let is_judged = is_own || claimant.is_none();
    let before = RecordedWorkloads::from_node(node);
    let is_new = is_own && !before.inherited;
    let mut record = before.clone();
    let after = match ending {
        Ending::Rebooted if is_judged => {
            let is_back =
                |workload: &Workload, count: u32| before.ready.get(workload) >= Some(&count);
            record
                .short
                .retain(|workload, count| !is_back(workload, *count));
            record.only_short()
        }
        Ending::RebootedShort if is_judged => record.assume_short().only_short(),
        Ending::Other if is_new => record.assume_short().only_short(),
        Ending::Interrupted if is_new => record.assume_short().for_interrupted_drain(now),
        Ending::Failed if is_judged => record.assume_short(),
        Ending::Other | Ending::Interrupted if is_own => record.assume_short(),
        Ending::Rebooted
        | Ending::RebootedShort
        | Ending::Other
        | Ending::Interrupted
        | Ending::Failed => return None,
    };
    (after != before).then(|| after.bounded())
}

/// Replaces the workloads that are recorded on a Node.
pub(crate) fn store(record: &mut NodeRecord<'_>, workloads: &RecordedWorkloads) {
    record.annotate(ANNOTATION_WORKLOADS, workloads.to_annotation());
}
