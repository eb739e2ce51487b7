//! Fails the nodes on which Pods do not start.

use std::collections::BTreeMap;

use api_types::NodeExt as _;
use api_types::advice;
use api_types::nodeop::{NodeOp, NodeState, NodeStatus};
use kube::ResourceExt as _;
use operator_runtime::api::Result;
use workload_rules::counts::{Evidence, MAX_FAILED_UPGRADED_NODES, MissingReplicas};
use workload_rules::record::RecordedWorkloads;
use workload_rules::unready::UnreadyPod;

use super::evidence::broken_workloads;
use super::inventory;
use crate::annotations::claims::claimed_by;
use crate::annotations::node_record::NodeRecord;
use crate::annotations::writer;
use crate::observe::owning_upgrade;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::entry::{self, StepOutcome};
use crate::state::explanation::Explanation;
use crate::state::reason::{FailureReason, WaitReason};
use crate::state::text::{CHANGE_HAS_STAYED, first_few, sentences};

const WORKLOADS_NOT_READY: FailureReason = FailureReason::Unresolved(WaitReason::WorkloadsNotReady);

/// The result of a step that can also fail other nodes.
#[derive(Debug)]
pub(crate) enum StepVerdict {
    /// The step concerns only its own node.
    Own(StepOutcome),
    /// These nodes have to fail before the step's own node continues. Its release removes the
    /// record of its workloads, so after a crash in between, nothing would find them again.
    FailOthers(Vec<Suspect>, Afterward),
}

/// How a node continues once the suspects that it has found have failed.
#[derive(Debug)]
pub(crate) enum Afterward {
    /// The node is unchanged, and gives up its slot.
    StartOver,
    /// Its step has this outcome.
    Continue(StepOutcome),
}

/// An upgraded node on which the Pods of another node's workloads do not start.
#[derive(Debug)]
pub(crate) struct Suspect {
    name: String,
    /// These workloads, for which its repair will wait.
    workloads: RecordedWorkloads,
    cause: String,
    /// What to check about the unready Pod.
    about_pod: String,
    pod_lacks_image: bool,
    broken_workloads: BTreeMap<String, u32>,
}

/// Returns the failure of a node whose own workloads are not back after its reboot.
pub(super) fn failure(
    node_op: &NodeOp,
    name: &str,
    entry: &mut NodeStatus,
    evidence: &[Evidence<'_>],
) -> StepOutcome {
    entry.internal.pod_lacks_image = only_images_are_missing(evidence);
    entry.internal.broken_workloads = broken_workloads(node_op, evidence);
    let reason = if evidence
        .iter()
        .any(|(missing, _)| missing.workload.is_daemon_set())
    {
        FailureReason::DaemonSetNotReady
    } else {
        WORKLOADS_NOT_READY
    };
    let next_step = next_step(node_op, name, entry, about_pod(evidence));
    StepOutcome::Failed(
        reason,
        Explanation::new(cause(node_op, evidence), next_step),
    )
}

/// Returns the upgraded nodes that have unready Pods of the workloads in `missing_replicas`, which
/// were counted from `record`.
pub(crate) fn suspects(
    node_op: &NodeOp,
    record: &RecordedWorkloads,
    missing_replicas: &[&MissingReplicas],
) -> Vec<Suspect> {
    let mut by_node: BTreeMap<&String, Vec<Evidence<'_>>> = BTreeMap::new();
    for missing in missing_replicas {
        for (node, pod) in missing.pods.on_upgraded_nodes() {
            by_node.entry(node).or_default().push((missing, Some(pod)));
        }
    }
    by_node
        .into_iter()
        .map(|(name, evidence)| Suspect {
            name: name.clone(),
            workloads: record.only(evidence.iter().map(|(missing, _)| &missing.workload)),
            cause: cause(node_op, &evidence),
            about_pod: about_pod(&evidence),
            pod_lacks_image: only_images_are_missing(&evidence),
            broken_workloads: broken_workloads(node_op, &evidence),
        })
        .collect()
}

/// Fails the suspects, and adds their entries to `failed`, the upgraded nodes that this pass has
/// failed so far. They stay there even if a later request fails.
pub(crate) async fn fail_suspects(
    reconcile: &ReconcileContext<'_>,
    suspects: Vec<Suspect>,
    failed: &mut BTreeMap<String, NodeStatus>,
) -> Result<()> {
    for Suspect {
        name,
        workloads,
        cause,
        about_pod,
        pod_lacks_image,
        broken_workloads,
    } in suspects
    {
        if failed.len() >= MAX_FAILED_UPGRADED_NODES {
            break;
        }
        let mut entry = completed_entry(reconcile, &name).await?;
        // Write the Node first: once the status says `Failed`, no reconcile would retry this.
        let marked = writer::update(reconcile.context, &name, |record| {
            add_to_record(record, &workloads).then(|| {
                record.fail_after_success(reconcile.node_op);
                record.node().clone()
            })
        });
        let Some(node) = marked.await?.flatten() else {
            continue;
        };

        let state = if node.is_cordoned() {
            "The node was left cordoned"
        } else {
            "The node is schedulable"
        };
        let next_step = next_step(reconcile.node_op, &name, &entry, about_pod);
        let change = reconcile.node_op.spec.fallback_after_seconds;
        let change = change.map_or("", |_| CHANGE_HAS_STAYED);
        let message = sentences([&cause, change, state, &next_step]);
        if reconcile.node_op.purpose().boots_new_image() {
            entry.internal.failure = Some(entry::failure(&cause));
        }
        entry.state = Some(NodeState::Unverified);
        entry.internal.pod_lacks_image = pod_lacks_image;
        entry.internal.broken_workloads = broken_workloads;
        entry.internal.watched_until = None;
        entry.internal.node_uid = node.uid();
        entry.role.get_or_insert(node.role());
        entry::apply(
            &mut entry,
            StepOutcome::failed(WORKLOADS_NOT_READY, message),
            reconcile.node_op.purpose(),
            reconcile.now,
        );
        failed.insert(name, entry);
    }
    Ok(())
}

/// Makes the next reboot or verification of another node wait for these workloads too. Returns
/// `false` if an operation has claimed that node.
pub(super) fn add_to_record(record: &mut NodeRecord<'_>, workloads: &RecordedWorkloads) -> bool {
    if claimed_by(record.node()).is_some() {
        return false;
    }
    let mut workloads = workloads.clone().assume_short();
    workloads.inherit(RecordedWorkloads::from_node(record.node()));
    inventory::store(record, &workloads.bounded());
    true
}

/// Returns the entry of an upgraded node. If an earlier NodeOp upgraded the node, the entry comes
/// from the status of the NodeOpUpgrade.
async fn completed_entry(reconcile: &ReconcileContext<'_>, name: &str) -> Result<NodeStatus> {
    if let Some(entry) = reconcile.recorded_entry(name) {
        return Ok(entry.clone());
    }
    let earlier = owning_upgrade::read(reconcile.context, reconcile.node_op)
        .await?
        .and_then(|upgrade| upgrade.status?.node_statuses.remove(name))
        .unwrap_or_default();
    // The Job was deleted with the earlier NodeOp, and the warnings have been published already.
    Ok(NodeStatus {
        job_name: None,
        warnings: Vec::new(),
        ..earlier
    })
}

fn cause(node_op: &NodeOp, evidence: &[Evidence<'_>]) -> String {
    let timeout = node_op.spec.rollout.workload_timeout();
    let workloads = first_few(evidence, ", ", |(missing, pod)| missing.describe_with(*pod));
    format!("Not Ready within {timeout} s: {workloads}")
}

fn only_images_are_missing(evidence: &[Evidence<'_>]) -> bool {
    evidence
        .iter()
        .all(|(_, pod)| pod.is_some_and(UnreadyPod::lacks_image))
}

fn about_pod(evidence: &[Evidence<'_>]) -> String {
    match evidence.iter().find_map(|(_, pod)| *pod) {
        Some(pod) => pod.next_step(),
        None => "Check the Events of the DaemonSet.".to_owned(),
    }
}

fn next_step(node_op: &NodeOp, name: &str, entry: &NodeStatus, about_pod: String) -> String {
    match advice::for_workloads(node_op.purpose(), name, entry) {
        Some(about_node) => format!("{about_pod} {about_node}"),
        None => about_pod,
    }
}
