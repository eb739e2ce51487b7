//! Stores the transitions of a [`NodeRecord`]. No other code patches a Node.
//!
//! Each patch contains the UID and the resourceVersion of the Node from which it was computed. A
//! kubelet may update its Node every few seconds, so after a conflict the transition runs again on
//! the current Node.

use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use operator_runtime::api::{ApiError, Result};

use crate::annotations::claims::{publish, read_node};
use crate::annotations::node_record::NodeRecord;
use crate::context::Context;
use crate::state::unreadable::Unreadable;

/// Attempts to change a Node that another client changes at the same time.
const MAX_ATTEMPTS: usize = 5;

/// Applies a transition to the Node as the API server has it now, because the cache may not show a
/// new claim yet. Returns the result of the transition, or `None` if the Node is gone.
pub(crate) async fn update<T>(
    context: &Context,
    name: &str,
    transition: impl Fn(&mut NodeRecord<'_>) -> T,
) -> Result<Option<T>> {
    match read_node(context, name).await?.map(Box::new) {
        Some(node) => update_from(context, &node, transition).await,
        None => Ok(None),
    }
}

/// Like [`update`], but starts from a Node that was read earlier. Sends no request if the
/// transition changes nothing on that Node. A new Node of the same name counts as gone.
pub(crate) async fn update_from<T>(
    context: &Context,
    seen: &Node,
    transition: impl Fn(&mut NodeRecord<'_>) -> T,
) -> Result<Option<T>> {
    // Boxed, because the future holds two Nodes.
    Box::pin(apply(context, seen, transition)).await
}

async fn apply<T>(
    context: &Context,
    seen: &Node,
    transition: impl Fn(&mut NodeRecord<'_>) -> T,
) -> Result<Option<T>> {
    let requests = &context.requests;
    let name = seen.name_any();
    let mut retries = 1..MAX_ATTEMPTS;
    let mut current = None;
    loop {
        let node = current.as_ref().unwrap_or(seen);
        let mut record = NodeRecord::new(node, requests.now());
        let result = transition(&mut record);
        if let Some(reason) = record.refusal() {
            return Err(unreadable(&name, reason));
        }
        let Some(patch) = record.patch() else {
            return Ok(Some(result));
        };
        let action = format!("patch node {name}");
        match requests
            .merge_patch::<Node>(None, &name, &action, &patch)
            .await
        {
            Ok(()) => {
                for event in record.into_events() {
                    publish(context, node, event).await;
                }
                return Ok(Some(result));
            }
            Err(error) if error.is_stale() && retries.next().is_some() => {}
            Err(error) => return Err(error),
        }
        match read_node(context, &name).await? {
            Some(node) if node.uid() == seen.uid() => current = Some(node),
            _ => return Ok(None),
        }
    }
}

fn unreadable(name: &str, reason: &str) -> ApiError {
    let cause = format!("the Node cannot be read because {reason}. Correct or delete it");
    ApiError::Failed {
        what: format!("update node {name}"),
        source: kube::Error::from(Unreadable(cause)).into(),
    }
}

#[cfg(test)]
mod tests {
    use api_types::NodeExt as _;
    use serde_json::json;

    use super::*;
    use crate::testing::{World, as_read, node_path, plain};

    fn cordon(record: &mut NodeRecord<'_>) {
        record.set_cordoned(true);
    }

    #[tokio::test(start_paused = true)]
    async fn retries_only_conflicts_up_to_limit() {
        for (code, attempts) in [(409, MAX_ATTEMPTS), (404, MAX_ATTEMPTS), (403, 1)] {
            let world = World::new(&plain(), &["a"]);
            world.reject("PATCH /api/v1/nodes/a", code);
            update(world.context(), "a", cordon).await.unwrap_err();
            let requests = world.server.requests();
            let patches = requests.iter().filter(|call| call.method == "PATCH");
            assert_eq!(patches.count(), attempts, "{code}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn outdated_node_is_read_again_unless_replaced() {
        for (uid, expected) in [("uid-of-a", true), ("earlier", false)] {
            let world = World::new(&plain(), &["a"]);
            world.boot("a", "boot-2");
            let seen = json!({"metadata": {"name": "a", "uid": uid, "resourceVersion": "0"}});
            let result = update_from(world.context(), &as_read(&seen), cordon).await;
            assert_eq!(result.unwrap().is_some(), expected);
            let stored: Node = as_read(&world.get(&node_path("a")));
            assert_eq!(stored.is_cordoned(), expected);
        }
    }
}
