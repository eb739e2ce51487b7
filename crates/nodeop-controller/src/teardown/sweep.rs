//! Removes the claims and cordons of operations that are gone or have finished, and the `next-boot`
//! annotations of nodes that have rebooted since. Follows the failed nodes that are going to fall
//! back, and the workloads that operations have left short.
//!
//! Claims and cordons remain after the deletion of an operation with failed nodes, after a forced
//! deletion, and after a late write by a previous leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::Duration;

use api_types::conditions::has_finished;
use api_types::names::ANNOTATION_CORDONED_BY;
use api_types::nodeop::{NodeOp, NodePhase, NodeStatus};
use api_types::nodeopupgrade::NodeOpUpgrade;
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use operator_runtime::api::Result;
use operator_runtime::stored::Stored;
use operator_runtime::{stored, untrusted};
use tokio::time::Instant;
use workload_rules::record::RecordedWorkloads;
use workload_rules::workload::ReadyCounts;

use crate::annotations::claims::{Cordon, Owner, claimed_by, cordoned_by};
use crate::annotations::node_record::NodeRecord;
use crate::annotations::verification::{self, PendingVerification};
use crate::annotations::writer;
use crate::cleanup::has_finalizer;
use crate::context::{Context, WatchedNodeOp};
use crate::state::observed::annotation;
use crate::workloads::inventory::{self, Ending};
use crate::workloads::shortfall;

/// Interval of the sweep. A sweep that finds nothing sends no request.
const INTERVAL: Duration = Duration::from_secs(10);
/// Time for which a claim or cordon must have had no owner before it is removed, so that a NodeOp
/// can be deleted and created again. Also the delay after a failure.
const MIN_AGE: Duration = Duration::from_mins(1);

/// Sweeps for as long as the controller runs.
pub(crate) async fn sweep_forever(context: Weak<Context>) {
    // A tenant can make a list of Pods slow, which must not delay the end of a fallback.
    tokio::join!(sweep_nodes(&context), follow_short_workloads(&context));
}

/// Counts the workloads that may be short: soon after a node has got such a record, and from then
/// on once a minute.
async fn follow_short_workloads(context: &Weak<Context>) {
    let mut reviewed = (Vec::new(), Instant::now());
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(context) = context.upgrade() else {
            return;
        };
        let counts: Vec<ReadyCounts> = context
            .nodes()
            .values()
            .map(|node| RecordedWorkloads::from_node(node).short)
            .filter(|counts| !counts.is_empty())
            .collect();
        if counts == reviewed.0 && reviewed.1.elapsed() < MIN_AGE {
            continue;
        }
        reviewed = (counts, Instant::now());
        match shortfall::review(&context).await {
            Ok(short) => context.metrics.operations.record_short_workloads(&short),
            Err(error) => tracing::warn!(%error, "failed to count short workloads; retrying"),
        }
    }
}

async fn sweep_nodes(context: &Weak<Context>) {
    let mut found_since = BTreeMap::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(context) = context.upgrade() else {
            return;
        };
        let node_ops = context.caches.node_ops.state();
        let existing = node_ops.iter().filter_map(|known| known.uid()).collect();
        context.pacing.retain(&existing);
        context.metrics.operations.retain(&existing);
        context.pdbs.forget_old(context.requests.now());
        context.attachments.forget_old(context.requests.now());
        review_marks(&context).await;
        let found = leftovers(&context);
        found_since.retain(|known, _| found.contains(known));
        for (node, owner) in found {
            let since = found_since.entry((node.clone(), owner.clone()));
            let since = since.or_insert_with(Instant::now);
            if since.elapsed() < MIN_AGE {
                continue;
            }
            *since = Instant::now();
            if let Err(error) = sweep(&context, &node, &owner).await {
                tracing::warn!(node, %error, "failed to remove a leftover claim or cordon; \
                    retrying");
            }
        }
    }
}

/// Reviews the marks of each node. Unlike other leftovers, they do not wait for [`MIN_AGE`]: the
/// watchdog could meanwhile reboot a node that an administrator has uncordoned.
async fn review_marks(context: &Context) {
    for node in context.caches.nodes.state() {
        if let Err(error) = writer::update_from(context, &node, |record| {
            record.review();
        })
        .await
        {
            let node = node.name_any();
            tracing::warn!(node, %error, "failed to update the marks of a node; retrying");
        }
    }
}

/// Returns the nodes with a claim, a cordon or a pending verification that no operation seems to
/// need, each with the NodeOp that it names.
fn leftovers(context: &Context) -> BTreeSet<(String, Owner)> {
    let node_ops = context.caches.node_ops.state();
    let is_active = |owner: &Owner| {
        node_ops
            .iter()
            .any(|known| Owner::from_node_op(&**known) == *owner && has_finalizer(&**known))
    };
    let exists_by_name = |owner: &Owner| {
        node_ops
            .iter()
            .any(|known| Owner::from_node_op(&**known).has_same_name(owner))
    };
    let mut found = BTreeSet::new();
    for node in context.caches.nodes.state() {
        if untrusted::unreadable_reason(&*node).is_some() {
            continue;
        }
        let leftover = match (claimed_by(&node), cordoned_by(&node)) {
            // The operation with the claim takes care of the cordon too.
            (Some(owner), _) => Some(owner).filter(|owner| !is_active(owner)),
            (None, Some(owner)) => Some(owner).filter(|owner| !exists_by_name(owner)),
            (None, None) => annotation(&*node, ANNOTATION_CORDONED_BY).and_then(Owner::parse),
        };
        let unverified = PendingVerification::from_node(&node)
            .and_then(|pending| Owner::parse(&pending.operation))
            .filter(|owner| !exists_by_name(owner) && !may_get_image(context, &node));
        let owners = leftover.into_iter().chain(unverified);
        found.extend(owners.map(|owner| (node.name_any(), owner)));
    }
    found
}

/// Removes a leftover claim or cordon from a node, after confirming with the API server that
/// `owner` is no longer processing the node.
async fn sweep(context: &Context, node: &str, owner: &Owner) -> Result<()> {
    let found = stored::read::<NodeOp>(&context.requests, &owner.namespace, &owner.name).await?;
    let cordon = match found {
        None if awaits_successor(context, owner).await? => Cordon::Keep,
        None => {
            let released = writer::update(context, node, |record| {
                let cordon = end_verification(context, record, owner);
                inventory::release(record, owner, cordon, Ending::Other)
            });
            return released.await.map(drop);
        }
        Some(Stored::Readable(node_op)) if Owner::from_node_op(&node_op) == *owner => {
            let entries = node_op.status.as_ref().map(|status| &status.node_statuses);
            let entry = entries.and_then(|entries| entries.get(node));
            // `kubectl replace` drops the finalizer of a running operation.
            if has_finalizer(&node_op) || entry.is_some_and(NodeStatus::is_in_progress) {
                let updated = writer::update(context, node, |record| record.forget_cordon(owner));
                return updated.await.map(drop);
            }
            let has_left_it = entry.is_some_and(|entry| entry.phase == NodePhase::Failed);
            if has_left_it {
                Cordon::Keep
            } else {
                Cordon::RemoveOwn
            }
        }
        // The NodeOp is unreadable, or a new NodeOp of the same name inherits the cordon.
        Some(_) => Cordon::Keep,
    };
    writer::update(context, node, |record| {
        inventory::release(record, owner, cordon, Ending::Other)
    })
    .await?;
    let nodeop = owner.display();
    tracing::debug!(node, nodeop, ?cordon, "swept a node");
    Ok(())
}

/// Ends the verification of a node whose operation is gone, and returns what becomes of its cordon.
///
/// A node that is going to fall back keeps both the fallback and the cordon. Git deletes an upgrade
/// whenever its user renames it, so a deletion does not say that the node is healthy.
fn end_verification(context: &Context, record: &mut NodeRecord<'_>, owner: &Owner) -> Cordon {
    let node = record.node();
    if verification::fallback(node).is_some() {
        return Cordon::Keep;
    }
    let is_of_owner = PendingVerification::from_node(node)
        .and_then(|pending| Owner::parse(&pending.operation))
        .is_some_and(|operation| operation == *owner);
    if is_of_owner && !may_get_image(context, node) {
        record.keep_image();
    }
    Cordon::RemoveOwn
}

/// Returns `true` if an operation has claimed the node and is not being deleted. It may be another
/// upgrade, which needs the annotation `pending-verification` for its own image.
fn may_get_image(context: &Context, node: &Node) -> bool {
    claimed_by(node).is_some_and(|claimant| {
        let is_deleted = |known: &WatchedNodeOp| {
            Owner::from_node_op(known) == claimant && known.metadata.deletion_timestamp.is_some()
        };
        context.caches.node_ops.find(is_deleted).is_none()
    })
}

/// Returns `true` if an upgrade is going to create another NodeOp of this name. That can take long,
/// if its controller is down or a policy rejects the NodeOp.
async fn awaits_successor(context: &Context, owner: &Owner) -> Result<bool> {
    let found = stored::read::<NodeOpUpgrade>(&context.requests, &owner.namespace, &owner.name);
    Ok(match found.await? {
        Some(Stored::Readable(upgrade)) => {
            let status = upgrade.status.as_ref();
            upgrade.metadata.deletion_timestamp.is_none()
                && !status.is_some_and(|status| has_finished(&status.conditions))
        }
        Some(Stored::Unreadable(upgrade)) => upgrade.object.metadata.deletion_timestamp.is_none(),
        None => false,
    })
}
