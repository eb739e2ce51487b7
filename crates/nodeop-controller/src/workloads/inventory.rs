//! Records the workloads of a node when it is claimed, and decides which part of that record
//! remains when the node is released.

use api_types::NodeExt as _;
use api_types::names::{ANNOTATION_UNVERIFIED, ANNOTATION_WORKLOADS};
use api_types::nodeop::{CordonOwner, NodeOp, NodeStatus};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use operator_runtime::api::Result;
use workload_rules::health::SurveyedPod;
use workload_rules::record::{RecordedWorkloads, raise};
use workload_rules::totals::{EarlierRecords, Totals};
use workload_rules::workload::Workload;

use super::evidence::FailedUpgrade;
use super::read::{is_ignored, ready_on_node};
use super::survey::{Scope, Surveyor};
use crate::annotations::claims::{Cordon, Owner, claimed_by};
use crate::annotations::node_record::NodeRecord;
use crate::annotations::repair::has_cordon_of_failure;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::observed::{annotation, name};
use crate::state::system::runs_failed_system;
use crate::state::timeouts::min_ready;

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
    let mut earlier = EarlierRecords {
        inherited: inheritance(node, spec.rollout.workload_timeout(), reconcile.now),
        ..EarlierRecords::default()
    };
    if let Some(upgrade) = FailedUpgrade::read(reconcile).await? {
        raise(&mut earlier.inherited.ready, upgrade.workloads);
    }
    if !spec.reboot_on_success && !spec.drains() {
        return Ok(Totals::new(record, earlier, None).into_record());
    }
    for other in reconcile.nodes.values() {
        let recorded = RecordedWorkloads::from_node(other);
        let late = recorded.expecting_unreplaced();
        if !late.ready.is_empty() {
            earlier.late.push(late);
        }
        if is_in_progress(reconcile, other) {
            earlier.in_progress.push(recorded);
        }
    }
    let soak = min_ready(spec);
    (record.ready, _) = ready_on_node(reconcile.context, node, soak, reconcile.now).await?;
    // Ignored workloads must not take the room of the others.
    record
        .ready
        .retain(|workload, _| !is_ignored(reconcile.context, workload));

    let with_addons = waits_for_addons(reconcile.node_op, node);
    let mut totals = Totals::new(record.bounded(), earlier, with_addons.then_some(soak));
    let workloads = totals.workloads();
    let mut add = |workload, pod: &SurveyedPod<'_>| totals.add(workload, pod);
    let mut surveyor = Surveyor::for_pass(reconcile);
    if with_addons {
        surveyor.visit(Scope::Addons, &mut add).await?;
    }
    surveyor.visit(Scope::Workloads(&workloads), add).await?;
    Ok(totals.into_record())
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
pub(crate) fn waits_for_addons(node_op: &NodeOp, node: &Node) -> bool {
    let purpose = node_op.purpose();
    (purpose.boots_new_image() || purpose.is_automatic_rollback()) && node.is_control_plane()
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
