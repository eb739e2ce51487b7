//! Confirms or undoes a change before its node is released, if the node fails or the NodeOp is
//! deleted. The change is the image of an upgrade, or that of a NodeOp with `fallbackAfterSeconds`.
//!
//! An image that is written would boot some day while nothing watches the node. And the watchdog
//! may reboot a node for as long as its change is unconfirmed, while only the claim keeps other
//! nodes from rebooting at the same time. So one more Pod runs. Unless it verifies an image, it has
//! only the node agent, because the user's images and Secrets may be gone with the NodeOp.

use std::sync::Arc;

use api_types::agent::{CONFIGURATION_DIRECTORY, UpgradeCode};
use api_types::names::{CONTAINER_NAME, LABEL_NODE};
use api_types::nodeop::NodeOp;
use api_types::{NodeExt as _, PodExt as _};
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use kube::runtime::reflector::ObjectRef;
use operator_runtime::api::{ApiError, Creation, Result};
use workload_rules::owner::controller;
use workload_rules::placement::has_substitute;

use crate::annotations::claims::{Owner, cordoned_by};
use crate::annotations::writer;
use crate::cleanup;
use crate::context::Context;
use crate::objects::job_name;
use crate::objects::watchdog::{Resolution, resolving_pod};
use crate::observe::admission::explain_error;
use crate::state::explanation::Explanation;
use crate::state::observed::{MIN_AGE, failure, is_lost, label, result, state};
use crate::state::text::sentences;

/// Why the container that confirms a change is still running, as it does in every healthy boot.
pub(crate) const STILL_CHECKING: &str = "The node is still checking its boot and its network.";
/// The same for the container that cancels a change.
const STILL_RESTORING: &str = "The node has not restored its configuration yet.";
/// Why the confirmation takes longer than one boot, and why its container is killed.
pub(crate) const SECOND_BOOT: &str = "A node whose cloud config has changed boots twice.";

/// How far the Pod has got.
pub(crate) enum Progress {
    /// It has no result yet. Contains a sentence about the cause, or nothing.
    Pending(String),
    /// The node has the files that were asked for. Contains the Pod's sentences about that.
    Resolved(String),
    /// The node has undone the change by itself, with a reboot.
    FellBack(Explanation),
    /// The node needs attention.
    Failed(Explanation),
}

/// Says what becomes of a change about which no Pod has reported.
pub(crate) fn describe_unresolved(node_op: &NodeOp) -> String {
    if node_op.purpose().boots_new_image() {
        return "No Pod has verified or cancelled the new image.".to_owned();
    }
    format!(
        "The node may have restored its configuration, or may still do so. The rejected files and \
         the log are then in {CONFIGURATION_DIRECTORY}."
    )
}

/// Formats the end of a wait.
pub(crate) fn until(time: Timestamp) -> String {
    format!("until {}", time.strftime("%Y-%m-%d %H:%M UTC"))
}

/// Runs the Pod on a node that the NodeOp still claims. If the Pod exists already, it keeps the
/// resolution with which it was created.
pub(crate) async fn resolve(
    context: &Context,
    node_op: &NodeOp,
    node: &Node,
    resolution: Resolution,
) -> Result<Progress> {
    let name = node.name_any();
    let owner = Owner::from_node_op(node_op);
    let Some(pod) = resolving_pod(node_op, &name, &context.settings, resolution) else {
        return Ok(Progress::Resolved(String::new()));
    };
    // The Pod may depend on an admission webhook that has no other node to run on.
    if cordoned_by(node).is_some()
        && !has_substitute(&context.nodes(), &name, Node::is_schedulable)
        && let Err(error) = writer::update(context, &name, |record| record.uncordon(&owner)).await
    {
        tracing::warn!(node = name, %error, "failed to uncordon the only node for its pods");
    }
    // The owner of the Pod is not checked, because `kubectl delete --cascade=orphan` removes it.
    let reference = ObjectRef::new(&pod.name_any()).within(&owner.namespace);
    let pod = match context.caches.pods.get(&reference) {
        Some(pod) => pod,
        None if may_run_command(context, node_op, &name).await? => {
            let cause = "The Pod of the command has to end first.";
            return Ok(Progress::Pending(cause.to_owned()));
        }
        None => match context.requests.create::<Pod>(&pod).await? {
            Creation::New(pod) | Creation::Exists(pod) => Arc::new(pod),
            // No Pod will ever run. The watchdog of a Ready node that loses its claim undoes the
            // change without a reboot.
            Creation::Failed(error) if is_namespace_deleted(&error) && node.is_ready() => {
                let cause = sentences([
                    "The namespace is being deleted",
                    &describe_unresolved(node_op),
                ]);
                return Ok(Progress::Failed(cause.into()));
            }
            Creation::Failed(error) => {
                let cause = explain_error(&error).unwrap_or(format!("The controller {error}."));
                return Ok(Progress::Pending(cause));
            }
        },
    };
    let container = state(&pod, CONTAINER_NAME);
    let exit = container.and_then(|container| container.terminated.as_ref());
    match exit {
        Some(_) if is_lost(&pod) => {}
        Some(exit) if exit.exit_code == 0 => return Ok(Progress::Resolved(result(exit).text)),
        // Any other code is not the agent's.
        Some(exit) if exit.exit_code == 1 => {
            let result = result(exit);
            let has_fallen_back = result.code() == Some(UpgradeCode::FellBack);
            let why = Explanation {
                cause: result.text,
                next_step: result.next_step,
            };
            return Ok(if has_fallen_back {
                Progress::FellBack(why)
            } else {
                Progress::Failed(why)
            });
        }
        Some(_) | None => {}
    }
    let is_guarded = node_op.spec.fallback_after_seconds.is_some();
    let may_boot_again = is_guarded && resolution == Resolution::Confirm;
    let pending = |cause: &str| {
        let boots = if may_boot_again { SECOND_BOOT } else { "" };
        Ok(Progress::Pending(sentences([cause, boots])))
    };
    let Some(failure) = failure(&pod) else {
        let is_running = container.is_some_and(|container| container.running.is_some());
        return pending(match resolution {
            _ if !is_running || !is_guarded => "",
            Resolution::Confirm => STILL_CHECKING,
            Resolution::Cancel => STILL_RESTORING,
        });
    };
    // A full node rejects each new Pod at once.
    let now = context.requests.now();
    let created = pod.creation_timestamp();
    if created.is_none_or(|created| now.duration_since(created.0) >= MIN_AGE) {
        cleanup::delete_pod(context, &pod).await?;
    }
    pending(&format!("A Pod has failed: {failure}"))
}

/// The cause is that of the admission plugin `NamespaceLifecycle`.
fn is_namespace_deleted(error: &ApiError) -> bool {
    let details = error.status().and_then(|status| status.details.as_ref());
    details.is_some_and(|details| {
        details
            .causes
            .iter()
            .any(|cause| cause.reason == "NamespaceTerminating")
    })
}

/// Returns `true` if a Pod of the node's Job could still change files after their restore. The Job
/// itself may be gone.
async fn may_run_command(context: &Context, node_op: &NodeOp, node: &str) -> Result<bool> {
    let job = job_name(node_op, node);
    let pods = cleanup::list::<Pod>(context, &Owner::from_node_op(node_op)).await?;
    Ok(pods.iter().any(|pod| {
        label(pod, LABEL_NODE) == Some(node)
            && controller(&pod.metadata).is_some_and(|owner| owner.name == job)
            && !matches!(pod.phase(), Some("Succeeded" | "Failed"))
    }))
}
