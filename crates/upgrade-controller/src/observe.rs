//! Reads an upgrade and the objects that its reconcile depends on from the API server.

use api_types::conditions::{Reason, types};
use api_types::nodeop::NodeOp;
use api_types::nodeopupgrade::NodeOpUpgrade;
use kube::{Resource, ResourceExt as _};
use operator_runtime::api::{Namespaced, Result};
use operator_runtime::stored::{self, Stored, Unreadable};

use crate::context::Context;
use crate::decide::{Precedence, needs_new_node_op, yields_to_later_upgrades};
use crate::objects::node_op::{recovery_name, rollback_name};
use crate::summaries::WatchedUpgrade;

/// The objects that a decision depends on, besides the upgrade.
pub(crate) struct Related {
    /// The NodeOp with the upgrade's name.
    pub(crate) node_op: Option<NodeOp>,
    /// The NodeOp for the recovery system, if the upgrade may have one.
    pub(crate) recovery_op: Option<NodeOp>,
    /// The NodeOps for the rollback, if the upgrade may have one.
    pub(crate) rollback_ops: Vec<NodeOp>,
    /// The other upgrades that take precedence.
    pub(crate) precedence: Precedence,
}

pub(crate) async fn observe(context: &Context, upgrade: &NodeOpUpgrade) -> Result<Related> {
    let status = upgrade.status.as_ref();
    // `status.recovery` is written before the recovery NodeOp is created, so without that field
    // there is no such NodeOp.
    let recovery_op = if status.is_some_and(|status| status.recovery.is_some()) {
        read_node_op(context, upgrade, &recovery_name(upgrade)).await?
    } else {
        None
    };
    // The same holds for `status.rollback`.
    let mut rollback_ops = Vec::new();
    if let Some(rollback) = status.and_then(|status| status.rollback.as_ref()) {
        for round in 0..=rollback.earlier_node_ops.len() {
            rollback_ops
                .extend(read_node_op(context, upgrade, &rollback_name(upgrade, round)).await?);
        }
    }
    let precedence = if needs_new_node_op(upgrade) || yields_to_later_upgrades(upgrade) {
        read_others(context, upgrade).await?
    } else {
        Precedence::default()
    };
    Ok(Related {
        node_op: read_node_op(context, upgrade, &upgrade.name_any()).await?,
        recovery_op,
        rollback_ops,
        precedence,
    })
}

/// Reads a NodeOp from the API server, because a cache could be stale. If the NodeOp cannot be
/// deserialized, returns its readable parts: its owner and the progress of its nodes are
/// sufficient.
pub(crate) async fn read_node_op(
    context: &Context,
    owner: &impl Resource,
    name: &str,
) -> Result<Option<NodeOp>> {
    let namespace = owner.namespace().unwrap_or_default();
    let node_op = stored::read(&context.requests, &namespace, name).await?;
    let node_op = node_op.map(|found| match found {
        Stored::Readable(node_op) => node_op,
        Stored::Unreadable(unreadable) => NodeOp::readable_parts(unreadable.object),
    });
    if let Some(status) = node_op.as_ref().and_then(|node_op| node_op.status.as_ref()) {
        let entries = status.node_statuses.len();
        context.pacing.record_read(owner.meta(), entries);
    }
    Ok(node_op)
}

/// Returns the upgrade, or `None` if it is gone or cannot be read.
pub(crate) async fn read_upgrade(
    watched: &WatchedUpgrade,
    context: &Context,
) -> Result<Option<NodeOpUpgrade>> {
    // If another upgrade has this name now, its own watch event triggers a reconcile.
    match stored::read_again::<NodeOpUpgrade>(&context.requests, watched).await? {
        Some(Stored::Readable(upgrade)) => {
            context.summaries.record(&upgrade);
            Ok(Some(upgrade))
        }
        Some(Stored::Unreadable(unreadable)) => {
            context.summaries.record_unreadable(&watched.metadata);
            reject::<NodeOpUpgrade>(context, &unreadable).await?;
            Ok(None)
        }
        None => Ok(None),
    }
}

/// Says in the status of an object why it cannot be read.
pub(crate) async fn reject<K: Namespaced>(context: &Context, object: &Unreadable) -> Result<()> {
    let reason = if object.is_in_status {
        Reason::ReconcileFailed
    } else {
        Reason::InvalidSpec
    };
    object
        .reject::<K>(&context.requests, types::PROGRESSING, reason.as_str())
        .await
}

/// Reads the other upgrades from the API server one at a time, because the cache holds only their
/// metadata. An upgrade that is known to be finished blocks nothing, so it is only read if it may
/// supersede `upgrade`.
async fn read_others(context: &Context, upgrade: &NodeOpUpgrade) -> Result<Precedence> {
    let mut precedence = Precedence::default();
    let needs_finished = yields_to_later_upgrades(upgrade);
    for other in context.upgrades.state() {
        let uid = other.uid().unwrap_or_default();
        let is_terminating = other.metadata.deletion_timestamp.is_some();
        let matters = needs_finished || !context.summaries.is_finished(&uid);
        if is_terminating || other.uid() == upgrade.uid() || !matters {
            continue;
        }
        let read = stored::read_again::<NodeOpUpgrade>(&context.requests, &*other).await?;
        let now = context.requests.now();
        match read {
            Some(Stored::Readable(other)) => precedence.add(upgrade, &other, now),
            Some(Stored::Unreadable(other)) => {
                precedence.add_unreadable(upgrade, &other.object, now);
            }
            None => {}
        }
        if precedence.is_decided(upgrade) {
            break;
        }
    }
    Ok(precedence)
}
