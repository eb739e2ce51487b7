//! Executes an action, and records the new state of the detection. Makes no decisions.

use std::time::Duration;

use api_types::NodeExt as _;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::Resource as _;
use kube::api::DeleteParams;
use operator_runtime::api::{ApiError, Result, unless_changed};
use operator_runtime::pod_security;
use operator_runtime::report::Report;
use serde_json::json;
use tokio::time::Instant;

use crate::context::Context;
use crate::decide::Action;
use crate::detections::{Detected, Detection, NodeId};
use crate::node;
use crate::pod::{self, Mounts};

/// The outcome of an action.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Outcome {
    /// The next step can follow immediately.
    Advanced,
    /// The next step follows a watch event, or this delay if there is one.
    Waiting(Option<Duration>),
    /// The Node has changed since it was read.
    Conflict,
}

pub(crate) async fn act(context: &Context, node: &Node, action: Action) -> Result<Outcome> {
    let id = NodeId::from_node(node);
    Ok(match action {
        Action::Idle(delay) => {
            context.detections.remove(&id);
            Outcome::Waiting(delay)
        }
        Action::Enqueue => {
            context.detections.enqueue(&id);
            Outcome::Waiting(None)
        }
        Action::StartPod(mounts) => {
            if let Err(error) = start_pod(context, node, mounts).await {
                finish(context, node, Err(format!("{error:#}"))).await;
            }
            Outcome::Advanced
        }
        Action::AwaitPod(timeout) => Outcome::Waiting(Some(timeout)),
        Action::Finish(detected) => {
            let deleted = delete_pod(context, &id).await;
            let deleted = deleted.map_err(|error| error.to_string());
            finish(context, node, deleted.and(detected)).await;
            Outcome::Advanced
        }
        Action::Label(detected) => label(context, node, &detected).await?,
        Action::Cancel => {
            cancel(context, &id).await?;
            Outcome::Advanced
        }
    })
}

/// Discards a detection, and deletes its Pod if it has one.
pub(crate) async fn cancel(context: &Context, node: &NodeId) -> Result<()> {
    if let Some(Detection::Running { .. }) = context.detections.get(node) {
        delete_pod(context, node).await?;
        tracing::info!(node = node.name, "canceled the detection");
    }
    context.detections.remove(node);
    Ok(())
}

async fn start_pod(context: &Context, node: &Node, mounts: Mounts) -> anyhow::Result<()> {
    let id = NodeId::from_node(node);
    let requests = &context.requests;
    let namespace = &context.settings.detect_namespace;
    let pod = pod::pod(node, mounts, &context.settings)?;
    // A Pod that a previous process has left behind may have run in another boot.
    delete_pod(context, &id).await?;
    requests
        .create_new(&pod)
        .await
        .map_err(|error| explain_rejection(error, namespace))?;
    tracing::debug!(?mounts, "created the detection Pod");
    let running = Detection::Running {
        boot_id: node.boot_id().unwrap_or_default().to_owned(),
        mounts,
        since: Instant::now(),
    };
    context.detections.update(&id, running);
    Ok(())
}

fn explain_rejection(error: ApiError, namespace: &str) -> anyhow::Error {
    match error.rejection() {
        Some((code, message)) if pod_security::is_rejection(code, message) => anyhow::anyhow!(
            "Pod Security admission rejects the detection Pod, because its hostPath volumes need \
             the level privileged. Run `{}`",
            pod_security::allow_privileged_command(namespace)
        ),
        _ => error.into(),
    }
}

async fn delete_pod(context: &Context, node: &NodeId) -> Result<()> {
    let namespace = &context.settings.detect_namespace;
    let name = pod::name(&node.uid);
    // Skip the grace period. The Pod only reads files, so it does no harm if it keeps running.
    let params = DeleteParams::default().grace_period(0);
    let requests = &context.requests;
    requests.delete::<Pod>(namespace, &name, None, params).await
}

/// Keeps the result until it is written, so that a failed write needs no new Pod. Reports a failure
/// as an Event.
async fn finish(context: &Context, node: &Node, detected: Detected) {
    if let Err(cause) = &detected {
        let message = node::failure_message(node, cause, std::env::consts::ARCH);
        let report: Report = Report {
            key: message.clone(),
            ..Report::warning("DetectionFailed", message)
        };
        let object = node.object_ref(&());
        context.requests.publish(object, "Detect", report).await;
    }
    let boot_id = node.boot_id().unwrap_or_default().to_owned();
    let finished = Detection::Finished {
        boot_id,
        detected,
        since: Instant::now(),
    };
    context
        .detections
        .update(&NodeId::from_node(node), finished);
}

async fn label(context: &Context, node: &Node, detected: &Detected) -> Result<Outcome> {
    let id = NodeId::from_node(node);
    let requests = &context.requests;
    let mut patch = node::patch(node, detected, requests.now());
    // With this precondition, no label is written if the Node has meanwhile been labeled
    // `kairos.io/managed=false`, or replaced by another Node of the same name.
    patch["metadata"]["resourceVersion"] = json!(node.metadata.resource_version);
    let action = format!("label node {}", id.name);
    let written = requests.merge_patch::<Node>(None, &id.name, &action, &patch);
    if unless_changed(written.await)?.is_none() {
        return Ok(Outcome::Conflict);
    }
    context.detections.remove(&id);
    let result: &str = node::result_of(detected).into();
    tracing::info!(result, "finished the detection");
    let detections = &context.metrics.detections;
    detections.get_or_create(&[("result", result)]).inc();
    // The patch triggers another reconcile, which schedules the next detection.
    Ok(Outcome::Waiting(None))
}
