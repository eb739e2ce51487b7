//! Finds out whether the API server admits the Pods of an operation, and explains rejections.

use api_types::agent::NodeRole;
use futures::future::join_all;
use operator_runtime::api::{ApiError, ErrorKind, Result};
use operator_runtime::{pod_security, webhook};

use crate::objects::{self, RebootDeadline};
use crate::observe::reconcile_context::ReconcileContext;

/// Returns why the API server would reject the command's Pod or the reboot Pod on this node.
///
/// A rejection in the Job controller would go unnoticed, and a rejected reboot Pod would be
/// discovered only after the command has changed the node.
pub(crate) async fn dry_run(
    reconcile: &ReconcileContext<'_>,
    node: &str,
) -> Result<Option<String>> {
    let node_op = reconcile.node_op;
    let requests = &reconcile.context.requests;
    let settings = &reconcile.context.settings;
    // The role, the boot ID and the deadline are only arguments, so they do not affect admission.
    let job = objects::job(node_op, node, NodeRole::Worker, settings, None);
    let mut pods = vec![objects::dry_run_pod(job)];
    if node_op.spec.reboot_on_success {
        let limit = RebootDeadline {
            not_after: reconcile.now,
            seconds: 1,
        };
        pods.push(objects::reboot_pod(
            node_op, node, settings, "dry-run", limit,
        ));
    }
    for result in join_all(pods.iter().map(|pod| requests.dry_run(pod))).await {
        match result {
            Ok(()) => {}
            // Admission comes before the check for an existing name.
            Err(error) if error.is(ErrorKind::Conflict) => {}
            Err(error) => return explain_rejection(reconcile, "Pod", error).map(Some),
        }
    }
    Ok(None)
}

/// Returns why the API server rejected an object of this kind, with the remedy.
///
/// # Errors
///
/// Returns `error` itself if it is not a rejection, such as a timeout.
pub(crate) fn explain_rejection(
    reconcile: &ReconcileContext<'_>,
    kind: &str,
    error: ApiError,
) -> Result<String> {
    let Some((code, message)) = error.rejection() else {
        return Err(error);
    };
    if let Some(advice) = webhook::explain(code, message) {
        return Ok(advice);
    }
    let namespace = &reconcile.owner.namespace;
    match code {
        // The API server's message lists every violated control. That does not help, because the
        // Pods need these privileges.
        _ if pod_security::is_rejection(code, message) => Ok(format!(
            "PodSecurity admission rejects privileged Pods in namespace {namespace}. Use another \
             namespace, or run `{}`.",
            pod_security::allow_privileged_command(namespace)
        )),
        ErrorKind::Forbidden => Ok(format!(
            "The API server rejects the {kind}: {message}. If this is about requests or limits, \
             set spec.resources, spec.preflightResources or spec.rebootResources."
        )),
        ErrorKind::BadRequest | ErrorKind::Unprocessable => {
            Ok(format!("The API server rejects the {kind}: {message}."))
        }
        _ => Err(error),
    }
}

/// Returns the cause and the remedy if the API server has rejected a request.
pub(crate) fn explain_error(error: &ApiError) -> Option<String> {
    let (code, message) = error.rejection()?;
    webhook::explain(code, message).or_else(|| {
        error.is_denied().then(|| {
            format!(
                "The controller {error}. Check the controller's RBAC permissions and any \
                 admission policies."
            )
        })
    })
}
