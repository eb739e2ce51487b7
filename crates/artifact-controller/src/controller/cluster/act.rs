//! Carries out the actions of a decision. Every write to an existing object names its UID, so an
//! object that has taken over the name is never changed.

use std::collections::BTreeMap;

use api_types::names::FINALIZER_GO_OPERATOR_OSARTIFACT;
use api_types::osartifact::{BuildReason, OSArtifact};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt as _;
use kube::api::DeleteParams;
use operator_runtime::api::{
    ApiError, Creation, ErrorKind, Namespaced, Requests, Result, unless_changed,
};
use operator_runtime::owners::is_owned_by;
use operator_runtime::{pod_security, webhook};
use serde::Serialize;
use serde_json::{Value, json};

use super::context::Context;
use crate::controller::decide::Action;
use crate::controller::state::observed::Rejection;

/// Carries out the actions in order. Returns the objects that could not be created, by name.
pub(crate) async fn act(
    context: &Context,
    artifact: &OSArtifact,
    actions: &[Action<'_>],
) -> Result<BTreeMap<String, Rejection>> {
    let requests = &context.requests;
    let mut rejections = BTreeMap::new();
    for action in actions {
        match action {
            Action::CreatePvc(pvc) => {
                rejections.extend(create(requests, artifact, &**pvc).await?);
            }
            // If the PVC was rejected, do not create the Pod, which could never start.
            Action::CreatePod(_) if !rejections.is_empty() => {}
            Action::CreatePod(pod) => rejections.extend(create(requests, artifact, &**pod).await?),
            Action::CreateJob(job) => rejections.extend(create(requests, artifact, &**job).await?),
            Action::DeletePod(pod) => delete::<Pod>(requests, pod, DeleteParams::default()).await?,
            // With foreground deletion, the Job exists until its Pods are gone.
            Action::DeleteJob(job) => {
                delete::<Job>(requests, job, DeleteParams::foreground()).await?;
            }
            // Delete the PVC only if it is unchanged, because it may have been bound since it was
            // read.
            Action::DeleteUnboundPvc(pvc) => requests.delete_unchanged(*pvc).await?,
            Action::RetainPvc(pvc) => retain_pvc(requests, artifact, pvc).await?,
            Action::SetJobTtl { job, seconds } => {
                let ttl = json!({
                    "metadata": {"uid": job.uid()},
                    "spec": {"ttlSecondsAfterFinished": seconds},
                });
                patch::<Job>(requests, &job.metadata, "set the TTL of", &ttl).await?;
            }
        }
    }
    Ok(rejections)
}

/// Removes the finalizer that the Go operator has set. We need none, because the garbage collector
/// deletes our objects with their owner.
pub(crate) async fn remove_go_operator_finalizer(
    requests: &Requests,
    artifact: &ObjectMeta,
) -> Result<()> {
    let (removed, kept): (Vec<_>, Vec<_>) = artifact
        .finalizers
        .iter()
        .flatten()
        .partition(|name| *name == FINALIZER_GO_OPERATOR_OSARTIFACT);
    if removed.is_empty() {
        return Ok(());
    }
    let body = json!({"metadata": {
        "uid": artifact.uid, "resourceVersion": artifact.resource_version, "finalizers": kept,
    }});
    let verb = "remove the Go operator's finalizer from";
    patch::<OSArtifact>(requests, artifact, verb, &body).await
}

/// Creates an object, unless the OSArtifact already owns one of that name. If the object cannot be
/// created, returns its name and the rejection.
async fn create<K: Namespaced + Serialize>(
    requests: &Requests,
    artifact: &OSArtifact,
    object: &K,
) -> Result<Option<(String, Rejection)>> {
    let name = object.name_any();
    let rejection = match requests.create(object).await? {
        Creation::New(found) | Creation::Exists(found) if is_owned_by(&found, artifact) => {
            return Ok(None);
        }
        Creation::New(_) | Creation::Exists(_) => Rejection::name_taken(&K::kind(&()), &name),
        Creation::Failed(error) => explain_rejection(object, &error).ok_or(error)?,
    };
    Ok(Some((name, rejection)))
}

/// Returns `None` for an error that is not about this object, such as a timeout.
fn explain_rejection<K: Namespaced>(object: &K, error: &ApiError) -> Option<Rejection> {
    let kind = K::kind(&());
    let name = object.name_any();
    let message = match error.rejection()? {
        (ErrorKind::BadRequest | ErrorKind::Unprocessable, cause) if error.is_invalid() => {
            let message = format!("The {kind} {name} is invalid: {cause}. Correct the spec.");
            return Some(Rejection::Invalid(message));
        }
        // Leave out the API server's message, which lists every violation of every container.
        (code, cause) if pod_security::is_rejection(code, cause) => {
            let namespace = object.namespace().unwrap_or_default();
            format!(
                "Pod Security admission rejects the builder Pod, because builds need the level \
                 privileged. Run `{}`.",
                pod_security::allow_privileged_command(&namespace)
            )
        }
        // NotFound: the namespace is being deleted.
        (
            ErrorKind::BadRequest
            | ErrorKind::Forbidden
            | ErrorKind::NotFound
            | ErrorKind::Unprocessable,
            cause,
        ) => {
            format!("The API server rejects the {kind} {name}: {cause}. The controller retries.")
        }
        (code, cause) => webhook::explain(code, cause)?,
    };
    Some(Rejection::Temporary {
        reason: BuildReason::PodRejected,
        message,
    })
}

/// Deletes an object, unless it is already being deleted.
async fn delete<K: Namespaced>(
    requests: &Requests,
    object: &K,
    params: DeleteParams,
) -> Result<()> {
    if object.meta().deletion_timestamp.is_some() {
        return Ok(());
    }
    let namespace = object.namespace().unwrap_or_default();
    let name = object.name_any();
    let uid = object.meta().uid.as_deref();
    requests.delete::<K>(&namespace, &name, uid, params).await
}

/// Removes the OSArtifact from the owners of its PVC, so that the PVC outlives it.
async fn retain_pvc(
    requests: &Requests,
    artifact: &OSArtifact,
    pvc: &PersistentVolumeClaim,
) -> Result<()> {
    let mut owners = pvc.owner_references().to_vec();
    owners.retain(|owner| Some(&owner.uid) != artifact.metadata.uid.as_ref());
    let body = json!({"metadata": {
        "uid": pvc.uid(), "resourceVersion": pvc.resource_version(), "ownerReferences": owners,
    }});
    patch::<PersistentVolumeClaim>(requests, &pvc.metadata, "retain", &body).await
}

/// Applies a merge patch. An object that has changed or is gone is left to the next reconcile.
async fn patch<K: Namespaced>(
    requests: &Requests,
    object: &ObjectMeta,
    verb: &str,
    body: &Value,
) -> Result<()> {
    let namespace = object.namespace.as_deref().unwrap_or_default();
    let name = object.name.as_deref().unwrap_or_default();
    let action = format!("{verb} {} {namespace}/{name}", K::kind(&()).to_lowercase());
    let patched = requests.merge_patch::<K>(Some(namespace), name, &action, body);
    unless_changed(patched.await).map(drop)
}
