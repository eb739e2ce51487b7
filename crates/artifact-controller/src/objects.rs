//! Reads, creates and deletes the objects of an artifact. An object that exists counts as created
//! only if the artifact owns it, by UID. Others are never changed.

use api_types::conditions::reasons;
use api_types::names::LABEL_ARTIFACT;
use api_types::osartifact::{OSArtifact, claim_name};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::{DeleteParams, ListParams};
use kube::{Api, Resource, ResourceExt};
use operator_runtime::api::unless_changed;
use operator_runtime::untrusted;
use operator_runtime::webhook;
use serde::Serialize;
use serde_json::json;

use crate::build::metadata::label_value;
use crate::reconcile::{Context, Result};
use crate::status::pod::{self, Explanation};

/// Limit of Events that are read for one object. A repeated Event counts once.
const MAX_EVENTS: u32 = 100;
/// A normal start takes some time.
const MIN_WAIT: SignedDuration = SignedDuration::from_secs(5);

/// A kind of objects that belong to an artifact.
pub(crate) trait Kind:
    Resource<DynamicType = (), Scope = NamespaceResourceScope> + untrusted::Untrusted + Serialize
{
}
impl Kind for Pod {}
impl Kind for Job {}
impl Kind for PersistentVolumeClaim {}

/// A problem that prevents the creation of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Problem {
    /// Reason of the condition.
    pub(crate) reason: &'static str,
    /// A sentence for the user.
    pub(crate) message: String,
    /// True if another try cannot succeed before the spec changes.
    pub(crate) is_final: bool,
}

/// What a Pod or a Job waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Wait {
    /// A sentence for the user.
    pub(crate) message: String,
    /// True if the wait has reached its limit.
    pub(crate) is_too_long: bool,
}

/// Reports whether the object with this metadata owns `object`. The Go operator does not mark
/// itself as the controller.
pub(crate) fn is_owned(object: &impl Resource, owner: &ObjectMeta) -> bool {
    let mut owners = object.owner_references().iter();
    owners.any(|known| Some(&known.uid) == owner.uid.as_ref())
}

/// Returns the objects with the label of the artifact, sorted by name.
pub(crate) async fn list<K: Kind>(context: &Context, artifact: &OSArtifact) -> Result<Vec<K>> {
    let (namespace, name) = (
        artifact.namespace().unwrap_or_default(),
        artifact.name_any(),
    );
    let api: Api<K> = Api::namespaced(context.requests.clients.api.clone(), &namespace);
    let labeled = ListParams::default().labels(&format!("{LABEL_ARTIFACT}={}", label_value(&name)));
    let kind = K::plural(&());
    let action = format!("list the {kind} of osartifact {namespace}/{name}");
    let request = untrusted::list(&api, &labeled);
    let mut found = context.requests.read(&action, request).await?;
    found.sort_by_key(ResourceExt::name_any);
    Ok(found)
}

/// Deletes the object, unless somebody has done it already.
pub(crate) async fn delete<K: Kind>(
    context: &Context,
    object: &K,
    params: DeleteParams,
) -> Result<()> {
    if object.meta().deletion_timestamp.is_some() {
        return Ok(());
    }
    let (namespace, name) = (object.namespace().unwrap_or_default(), object.name_any());
    let (uid, requests) = (object.uid(), &context.requests);
    let deleted = requests.delete::<K>(&namespace, &name, uid.as_deref(), params);
    deleted.await
}

/// Creates an object of the artifact, unless it exists. Returns the problem that prevents it.
pub(crate) async fn create<K: Kind>(
    context: &Context,
    artifact: &OSArtifact,
    wanted: &K,
) -> Result<std::result::Result<(), Problem>> {
    let (kind, name) = (K::kind(&()), wanted.name_any());
    let (reason, is_final, message) = match context.requests.create::<K>(wanted).await? {
        Ok((found, _)) if found.meta().deletion_timestamp.is_some() => {
            let message = format!(
                "waiting for the {kind} {name} to be deleted, which no Pod may use any more"
            );
            (reasons::WAITING, false, message)
        }
        Ok((found, is_new)) => {
            // A claim that was retained has no owner.
            let is_free = found.owner_references().is_empty() && found.labels() == wanted.labels();
            if is_new || is_free || is_owned(&found, &artifact.metadata) {
                return Ok(Ok(()));
            }
            let message = format!(
                "a {kind} named {name} exists, but does not belong to this OSArtifact; delete it, or create the OSArtifact \
                 under another name"
            );
            (reasons::NAME_TAKEN, false, message)
        }
        Err(error) => match error.refusal() {
            Some((400 | 422, message)) if error.is_invalid() => {
                let message = format!(
                    "the API server refuses the {kind} {name} as invalid: {message}; correct the spec"
                );
                (reasons::INVALID_SPEC, true, message)
            }
            // 404: the namespace is being deleted.
            Some((400 | 403 | 404 | 422, message)) => {
                let message = format!("the API server refuses the {kind} {name}: {message}");
                (reasons::POD_REFUSED, false, message)
            }
            Some((code, message)) => match webhook::explain(code, message) {
                Some(why) => (reasons::POD_REFUSED, false, why),
                None => return Err(error),
            },
            None => return Err(error),
        },
    };
    Ok(Err(Problem {
        reason,
        message,
        is_final,
    }))
}

/// Returns what a Pod waits for, in the words of Kubernetes. `None` while it works, has ended, or
/// is about to start.
pub(crate) async fn wait(
    context: &Context,
    artifact: &OSArtifact,
    pod: &Pod,
    now: Timestamp,
) -> Result<Option<Wait>> {
    let since = pod::idle_since(pod).filter(|_| !pod::has_ended(pod));
    let Some(since) = since.filter(|since| now.duration_since(*since) >= MIN_WAIT) else {
        return Ok(None);
    };
    let mut causes: Vec<String> = pod::obstacle(pod).into_iter().collect();
    let explanation = if pod::unscheduled(pod).is_some() {
        of_claim(context, artifact).await?
    } else {
        pod::explanation(&events(context, &pod.metadata).await?, Some(pod))
    };
    match explanation {
        Some(Explanation::Download(message)) => {
            return Ok(Some(Wait {
                message,
                is_too_long: false,
            }));
        }
        Some(Explanation::Problem(message)) => causes.push(message),
        None => {}
    }
    let waited = now.duration_since(since);
    Ok(limited(context, &pod.name_any(), &causes, waited))
}

/// Returns the wait of the object with this name, which nothing but its limit may explain.
pub(crate) fn limited(
    context: &Context,
    name: &str,
    causes: &[String],
    waited: SignedDuration,
) -> Option<Wait> {
    let is_too_long = waited >= context.progress_deadline;
    if causes.is_empty() && !is_too_long {
        return None;
    }
    let message = if causes.is_empty() {
        format!("nothing happens in {name}")
    } else {
        causes.join("; ")
    };
    let minutes = context.progress_deadline.as_secs() / 60;
    let end = format!("; given up after {minutes} min");
    Some(Wait {
        message: if is_too_long { message + &end } else { message },
        is_too_long,
    })
}

/// Returns the explanation of the artifact's claim, if it has no volume yet.
async fn of_claim(context: &Context, artifact: &OSArtifact) -> Result<Option<Explanation>> {
    let Some(claim) = get_claim(context, artifact).await? else {
        return Ok(None);
    };
    let status = claim.status.as_ref();
    if status.is_some_and(|status| status.phase.as_deref() == Some("Bound")) {
        return Ok(None);
    }
    let events = events(context, &claim.metadata).await?;
    Ok(pod::explanation(&events, None))
}

async fn get_claim(
    context: &Context,
    artifact: &OSArtifact,
) -> Result<Option<PersistentVolumeClaim>> {
    let namespace = artifact.namespace().unwrap_or_default();
    let name = claim_name(&artifact.name_any());
    let client = context.requests.clients.api.clone();
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client, &namespace);
    let action = format!("get persistentvolumeclaim {namespace}/{name}");
    let request = untrusted::get(&api, &name);
    context.requests.read(&action, request).await
}

/// Returns the Events about the object with this metadata.
pub(crate) async fn events(context: &Context, about: &ObjectMeta) -> Result<Vec<Event>> {
    let namespace = about.namespace.as_deref().unwrap_or_default();
    let uid = about.uid.as_deref().unwrap_or_default();
    let api: Api<Event> = Api::namespaced(context.requests.clients.api.clone(), namespace);
    let selected = ListParams::default()
        .fields(&format!("regarding.uid={uid}"))
        .limit(MAX_EVENTS);
    let action = format!("list events in {namespace}");
    let request = untrusted::list(&api, &selected);
    context.requests.read(&action, request).await
}

/// Removes the artifact from the owners of its claim, so that the claim outlives it.
pub(crate) async fn retain_claim(context: &Context, artifact: &OSArtifact) -> Result<()> {
    let claim = get_claim(context, artifact).await?;
    let Some(claim) = claim.filter(|claim| is_owned(claim, &artifact.metadata)) else {
        return Ok(());
    };
    let (namespace, name) = (artifact.namespace().unwrap_or_default(), claim.name_any());
    let mut owners = claim.owner_references().to_vec();
    owners.retain(|owner| Some(&owner.uid) != artifact.metadata.uid.as_ref());
    let patch = json!({"metadata": {
        "uid": claim.uid(), "resourceVersion": claim.resource_version(), "ownerReferences": owners,
    }});
    let action = format!("retain persistentvolumeclaim {namespace}/{name}");
    let patched = context
        .requests
        .patch_metadata::<PersistentVolumeClaim>(Some(&namespace), &name, &action, &patch)
        .await;
    unless_changed(patched).map(|_| ())
}
