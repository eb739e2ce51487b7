//! Creates the Pods of a node, and explains why one does not start or has failed.

use std::sync::Arc;

use api_types::NodeExt as _;
use api_types::names::{CONTAINER_NAME, WATCHDOG_CONTAINER};
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::SignedDuration;
use kube::ResourceExt;
use kube::runtime::reflector::ObjectRef;
use operator_runtime::api::{Creation, Result};
use operator_runtime::owners::is_controlled_by;

use crate::cleanup;
use crate::observe::admission::explain_rejection;
use crate::observe::pod_events::PodEvents;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::entry::StepOutcome;
use crate::state::observed::{MIN_AGE, Progress, failure, progress, result, state};
use crate::state::reason::WaitReason;

/// The result of [`create_pod`].
pub(super) enum Created {
    /// The Pod exists and belongs to the operation.
    Pod(Arc<Pod>),
    /// The Pod cannot be created. Contains the outcome for the node.
    Rejected(StepOutcome),
}

/// Returns the operation's Pod of this name from the cache.
pub(super) fn cached_pod(reconcile: &ReconcileContext<'_>, name: &str) -> Option<Arc<Pod>> {
    let reference = ObjectRef::new(name).within(&reconcile.owner.namespace);
    let pod = reconcile.context.caches.pods.get(&reference);
    pod.filter(|pod| is_controlled_by(&**pod, reconcile.node_op))
}

/// Returns the operation's Pod of this name. If the cache does not have it, reads it from the API
/// server.
pub(super) async fn find_pod(
    reconcile: &ReconcileContext<'_>,
    name: &str,
) -> Result<Option<Arc<Pod>>> {
    if let Some(pod) = cached_pod(reconcile, name) {
        return Ok(Some(pod));
    }
    let requests = &reconcile.context.requests;
    let namespace = &reconcile.owner.namespace;
    let pod = requests.get_in::<Pod>(namespace, name).await?;
    let pod = pod.filter(|pod| is_controlled_by(pod, reconcile.node_op));
    Ok(pod.map(Arc::new))
}

/// Creates a Pod unless it exists.
pub(super) async fn create_pod(reconcile: &ReconcileContext<'_>, pod: Pod) -> Result<Created> {
    let name = pod.name_any();
    if let Some(pod) = cached_pod(reconcile, &name) {
        return Ok(Created::Pod(pod));
    }
    let why = match reconcile.context.requests.create::<Pod>(&pod).await? {
        Creation::New(pod) => return Ok(Created::Pod(Arc::new(pod))),
        Creation::Exists(pod) if is_controlled_by(&pod, reconcile.node_op) => {
            return Ok(Created::Pod(Arc::new(pod)));
        }
        Creation::Exists(_) => format!("The Pod {name} exists and has another owner. Delete it."),
        Creation::Failed(error) => explain_rejection(reconcile, "Pod", error)?,
    };
    let outcome = StepOutcome::wait(WaitReason::PodRejected, why);
    Ok(Created::Rejected(outcome))
}

/// Deletes a Pod that failed through no fault of its own, so that another one takes its place. This
/// waits for [`MIN_AGE`], because a full node rejects each new Pod at once.
pub(super) async fn replace_pod(
    reconcile: &ReconcileContext<'_>,
    pod: &Pod,
) -> Result<StepOutcome> {
    if age(reconcile, pod) >= MIN_AGE {
        cleanup::delete_pod(reconcile.context, pod).await?;
    }
    let why = failure(pod).unwrap_or_default();
    Ok(StepOutcome::wait(WaitReason::PodNotStarting, why))
}

pub(super) fn age(reconcile: &ReconcileContext<'_>, object: &impl ResourceExt) -> SignedDuration {
    let created = object.creation_timestamp();
    reconcile
        .now
        .duration_since(created.map_or(reconcile.now, |created| created.0))
}

/// Returns the outcome for a node that is not Ready.
pub(super) fn node_not_ready(cause: &str) -> StepOutcome {
    let message = format!("The node is not Ready: {cause}.");
    StepOutcome::wait(WaitReason::NodeNotReady, message)
}

/// Explains why a Pod has not started, from its container, its node or its last Event.
pub(super) async fn not_started(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    pod: &Pod,
) -> Result<StepOutcome> {
    if let Progress::Starting(Some(waiting)) = progress(pod) {
        let message = unwrapped(&waiting.message);
        if !waiting.is_image {
            return Ok(cannot_start(&message));
        }
        let message = pull_failure(&message);
        let message = match missing_pull_secrets(reconcile, pod).await? {
            Some(names) => format!(
                "The kubelet did not find the pull Secret {names} in namespace {}. {message}",
                reconcile.owner.namespace
            ),
            None => message,
        };
        return Ok(StepOutcome::wait(WaitReason::ImagePullFailed, message));
    }
    if let Err(cause) = node.readiness() {
        return Ok(node_not_ready(&cause));
    }
    if age(reconcile, pod) < MIN_AGE {
        return Ok(StepOutcome::InProgress);
    }
    let warning = last_warning(reconcile, pod).await?;
    Ok(warning.map_or(StepOutcome::InProgress, |warning| cannot_start(&warning)))
}

fn cannot_start(cause: &str) -> StepOutcome {
    StepOutcome::wait(
        WaitReason::PodNotStarting,
        format!("A Pod cannot start: {cause}"),
    )
}

/// Reduces the error of a pull to the image and the cause. The kubelet and containerd each repeat
/// the image before the cause.
fn pull_failure(error: &str) -> String {
    let shortened = error.split_once("image \"").and_then(|(_, rest)| {
        let (image, _) = rest.split_once('"')?;
        let (_, cause) = rest.rsplit_once(image)?;
        let cause = cause.trim_start_matches('"').strip_prefix(": ")?;
        Some(format!("Cannot pull {image}: {cause}"))
    });
    shortened.unwrap_or_else(|| format!("Cannot pull an image: {error}"))
}

/// Returns the names of the pull Secrets that the kubelet could not read for a Pod.
async fn missing_pull_secrets<'a>(
    reconcile: &'a ReconcileContext<'_>,
    pod: &Pod,
) -> Result<Option<&'a str>> {
    let own = reconcile.node_op.spec.image_pull_secrets.as_ref();
    if own.is_none_or(Vec::is_empty) && reconcile.context.settings.image_pull_secrets.is_empty() {
        return Ok(None);
    }
    Ok(events(reconcile).await?.missing_pull_secrets(pod))
}

/// Returns the last Event about a Pod if it is a warning.
pub(super) async fn last_warning(
    reconcile: &ReconcileContext<'_>,
    pod: &Pod,
) -> Result<Option<String>> {
    Ok(events(reconcile).await?.last_warning(pod).map(unwrapped))
}

async fn events<'a>(reconcile: &'a ReconcileContext<'_>) -> Result<&'a PodEvents> {
    let read = || PodEvents::read(reconcile.context, &reconcile.owner.namespace);
    let events = reconcile.pod_events.get_or_init(read).await;
    events.as_ref().map_err(Clone::clone)
}

/// Removes what gRPC and containerd put before the cause of an error: status codes, and the ID of
/// the sandbox, which differs in each attempt.
fn unwrapped(message: &str) -> String {
    let is_sandbox_id =
        |text: &str| text.len() == 64 && text.chars().all(|c| c.is_ascii_hexdigit());
    let mut parts = message.split("rpc error: code = ");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        text.push_str(part.split_once(" desc = ").map_or(part, |(_, rest)| rest));
    }
    let parts: Vec<&str> = text
        .split('"')
        .map(|part| if is_sandbox_id(part) { "…" } else { part })
        .collect();
    parts.join("\"")
}

/// Returns `true` while the init container for `spec.fallbackAfterSeconds` runs.
pub(super) fn runs_watchdog_container(pod: &Pod) -> bool {
    state(pod, WATCHDOG_CONTAINER).is_some_and(|container| container.running.is_some())
}

/// Returns the warning in the termination message of the Pod's command.
pub(super) fn warning(pod: &Pod) -> Option<String> {
    result(state(pod, CONTAINER_NAME)?.terminated.as_ref()?).warning
}

/// Returns the report at the start of the termination message of the Pod's command. If the command
/// has not run, the watchdog's container may have one.
pub(super) fn report(pod: &Pod) -> Option<String> {
    [CONTAINER_NAME, WATCHDOG_CONTAINER]
        .into_iter()
        .find_map(|container| result(state(pod, container)?.terminated.as_ref()?).report)
}

#[cfg(test)]
mod tests {
    /// The form is that of kubelet 1.34 with containerd 1.7.
    #[test]
    fn pull_failure_names_image_once_with_cause() {
        for (end, cause) in [
            ("r.example/os:v9: not found", "not found"),
            ("failed to authorize: 401", "failed to authorize: 401"),
        ] {
            let error = format!(
                "ImagePullBackOff: Back-off pulling image \"r.example/os:v9\": ErrImagePull: \
                 failed to pull and unpack image \"r.example/os:v9\": failed to resolve \
                 reference \"r.example/os:v9\": {end}"
            );
            assert_eq!(
                super::pull_failure(&error),
                format!("Cannot pull r.example/os:v9: {cause}")
            );
        }
    }
}
