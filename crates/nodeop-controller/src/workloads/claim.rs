//! Records the workloads of a node for its claim, and decides what its release leaves of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_types::nodeop::CordonOwner;
use k8s_openapi::api::core::v1::Node;
use operator_runtime::api::Result;

use super::read::{ready_in_cluster, ready_on_node};
use super::record::Record;
use crate::cluster::claims::{self, Cordon, Owner, RecordChange, claimed_by};
use crate::cluster::context::Context;
use crate::cluster::reconcile_context::ReconcileContext;
use crate::state::observed::name;
use crate::state::timeouts::min_ready;

/// Completes the record for the claim of a node, which has what the plan of its drain says.
pub(crate) async fn record(
    pass: &ReconcileContext<'_>,
    node: &Node,
    mut record: Record,
) -> Result<Record> {
    let spec = &pass.node_op.spec;
    if spec.rollout.workload_timeout() == 0 {
        return Ok(record.bounded());
    }
    if spec.reboot_on_success || spec.drains() {
        record.ready = ready_on_node(pass.context, name(node), min_ready(spec), pass.now).await?;
        record = record.bounded();
        let replicated = record
            .ready
            .keys()
            .filter(|workload| !workload.is_daemon_set())
            .cloned()
            .collect();
        let totals = ready_in_cluster(pass.context, replicated).await?;
        record.ready.extend(totals);
        for other in claimed(&pass.nodes) {
            record.align_with(&Record::of(other));
        }
    }
    record.inherit(Record::of(node));
    Ok(record.bounded())
}

fn claimed(nodes: &BTreeMap<String, Arc<Node>>) -> impl Iterator<Item = &Node> {
    nodes
        .values()
        .map(AsRef::as_ref)
        .filter(|node| claimed_by(node).is_some())
}

/// How an operation ends on a node. This decides what happens to the record of its workloads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// The node works after its reboot, so the record is removed.
    Rebooted,
    /// The operation may have broken workloads, so the next one inherits the record.
    Failed,
    /// The drain is to be repeated, by this NodeOp or by the one that replaces it.
    Interrupted,
    /// Nothing is known about the workloads, so only an inherited record stays.
    Other,
}

/// Removes the claim of `owner` from a node, and handles its cordon and its record. Returns the
/// cordon that remains.
pub(crate) async fn release(
    context: &Context,
    name: &str,
    owner: &Owner,
    cordon: Cordon,
    ending: Ending,
) -> Result<Option<CordonOwner>> {
    claims::release(context, name, owner, cordon, |node| {
        record_after(node, owner, ending)
    })
    .await
}

fn record_after(node: &Node, owner: &Owner, ending: Ending) -> RecordChange {
    let claimant = claimed_by(node);
    let is_own = claimant.as_ref() == Some(owner);
    let record = Record::of(node);
    let is_new = is_own && !record.inherited;
    match ending {
        Ending::Rebooted if is_own || claimant.is_none() => RecordChange::Remove,
        Ending::Other if is_new => RecordChange::Remove,
        Ending::Interrupted if is_new => replace_with(&record.of_interrupted_drain()),
        Ending::Rebooted | Ending::Other | Ending::Interrupted | Ending::Failed => {
            RecordChange::Keep
        }
    }
}

/// Returns the change that stores this record on a Node.
pub(crate) fn replace_with(record: &Record) -> RecordChange {
    record
        .to_annotation()
        .map_or(RecordChange::Remove, RecordChange::Set)
}
