//! The exceptional cases in which the status has to be corrected before a pass can rely on it.

use std::collections::BTreeMap;

use api_types::nodeop::{NodeOp, NodeOpStatus};
use k8s_openapi::jiff::Timestamp;
use operator_runtime::api::Result;

use super::cached_view::with_view;
use super::finished::with_new_nodes;
use super::late_fallbacks;
use super::store::{AfterPass, CONFLICT, write_status};
use crate::annotations::claims::{self, Owner};
use crate::context::Context;
use crate::observe::owning_upgrade;
use crate::rollout::{fallbacks, new_nodes, restore, selection, status};

/// Maximum number of status entries that one pass prunes. Each takes a request.
const MAX_PRUNED: usize = 50;

/// Writes the first correction that applies. Returns `None` in the normal case, in which none does.
pub(super) async fn correct(context: &Context, node_op: &NodeOp) -> Result<Option<AfterPass>> {
    if node_op.metadata.deletion_timestamp.is_some() {
        // The cache does not show the deletion yet.
        return Ok(Some(CONFLICT));
    }
    let now = context.requests.now();
    let corrected = if let Some(migrated) = node_op.status.as_ref().and_then(NodeOpStatus::migrated)
    {
        migrated
    } else if let Some(restored) = restored_from_backup(context, node_op, now) {
        restored
    } else if let Some(adopted) = status::adopted(node_op, now) {
        adopted
    } else if let Some(followed) = follow_fallbacks(context, node_op).await? {
        followed
    } else if let Some(failed) = Box::pin(late_fallbacks::follow(context, node_op)).await? {
        failed
    } else if let Some(pruned) = prune_deleted_nodes(context, node_op).await {
        pruned
    } else if let Some(inherited) = owning_upgrade::inherited_status(context, node_op).await? {
        // The previous NodeOp has published and counted these results.
        let written = context.requests.write_status(node_op, &inherited).await?;
        return Ok(Some(
            written.map(Box::new).map_or(CONFLICT, AfterPass::Again),
        ));
    } else {
        return Ok(None);
    };
    let written = write_status(context, node_op, corrected).await?;
    Ok(Some(written.map_or(CONFLICT, AfterPass::Again)))
}

/// Returns the final status if the operation had finished before its backup was made.
fn restored_from_backup(
    context: &Context,
    node_op: &NodeOp,
    now: Timestamp,
) -> Option<NodeOpStatus> {
    let end = restore::earlier_end(node_op, now)?;
    let owner = Owner::from_node_op(node_op);
    let cordoned: Vec<String> = context
        .nodes()
        .into_iter()
        .filter(|(_, node)| selection::has_inherited_cordon(node, &owner))
        .map(|(name, _)| name)
        .collect();
    Some(status::restored(node_op, end, &cordoned, now))
}

/// Returns the next status if a failed node has come back or fallen back, or no longer will.
async fn follow_fallbacks(context: &Context, node_op: &NodeOp) -> Result<Option<NodeOpStatus>> {
    let before = match &node_op.status {
        Some(status) if fallbacks::are_pending(node_op) => status,
        _ => return Ok(None),
    };
    let cached = context.nodes();
    let mut live = BTreeMap::new();
    for name in fallbacks::possibly_outdated(before, &cached) {
        live.insert(name.clone(), claims::read_node(context, name).await?);
    }
    let mut after = before.clone();
    fallbacks::follow(&mut after, &live);
    if after == *before {
        return Ok(None);
    }
    if status::is_terminal(node_op) {
        let selection = with_view(context, node_op, selection::select).unwrap_or_default();
        status::refresh_message(node_op, &mut after, selection);
    }
    Ok(Some(after))
}

/// Returns the status without the entries of deleted Nodes, if the operation includes new nodes and
/// has such entries. An operation that has stopped keeps the entries, because they explain why it
/// has stopped.
async fn prune_deleted_nodes(context: &Context, node_op: &NodeOp) -> Option<NodeOpStatus> {
    let candidates = with_new_nodes(context, node_op, |view| {
        let mut deleted = new_nodes::deleted_nodes(view);
        if !deleted.is_empty() && new_nodes::exclusion(view, &selection::select(view)).is_some() {
            deleted.clear();
        }
        deleted
            .into_iter()
            .map(|(name, _)| name.clone())
            .take(MAX_PRUNED)
            .collect::<Vec<_>>()
    })?;
    let before = node_op.status.as_ref()?;
    let mut after = None;
    for name in candidates {
        // Confirm the deletion with the API server. A Node that still exists would get the command
        // again if it lost its status entry.
        let entry = before.node_statuses.get(&name)?;
        match claims::read_node(context, &name).await {
            Ok(Some(node)) if claims::is_same_node(&node, entry) => {}
            Ok(_) => new_nodes::prune(after.get_or_insert_with(|| before.clone()), &name),
            Err(error) => tracing::warn!(node = name, %error, "failed to read a node; retrying"),
        }
    }
    after
}
