//! Lets the exceptional passes select nodes without a request.

use std::collections::BTreeMap;

use api_types::nodeop::NodeOp;

use crate::context::Context;
use crate::rollout::validate;
use crate::rollout::view::View;

/// Calls `decide` with the cached Nodes, unless the operation has no status or no valid selector.
pub(super) fn with_view<T>(
    context: &Context,
    node_op: &NodeOp,
    decide: impl FnOnce(&View<'_>) -> T,
) -> Option<T> {
    let status = node_op.status.as_ref()?;
    Some(decide(&View {
        node_op,
        selector: &validate::selector(&node_op.spec).ok()?,
        nodes: &context.nodes(),
        entries: &status.node_statuses,
        busy_nodes: &BTreeMap::new(),
        closed_gate: None,
        own_node: None,
        now: context.requests.now(),
    }))
}
