//! Reads custom resources one at a time, and reports those that do not match their type.
//!
//! The API server may have stored an object under an older, less strict CRD, and a typed list would
//! then fail as a whole. kube's `DeserializeGuard` avoids that, but does not name the bad field.
//! For built-in kinds, see [`untrusted`].

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta};
use kube::api::{ApiResource, DynamicObject, Patch, PatchParams, Request};
use kube::{Api, Resource, ResourceExt as _};
use serde_json::{Value, json};

use crate::api::{self, ErrorKind, Namespaced, Requests, unless_changed};
use crate::conditions;
use crate::copies::Key;
use crate::names::{short_hash, truncate};
use crate::report::Report;
use crate::text::one_line;
use crate::untrusted;

/// An object that does not fit its type.
#[derive(Clone, Debug)]
pub struct Unreadable {
    /// The object as stored.
    pub object: DynamicObject,
    /// A message that names the field and says what to do.
    pub message: String,
    /// `true` if that field is in the status, so that no edit of the spec helps.
    pub is_in_status: bool,
}

/// An object, or the reason why it cannot be read.
#[derive(Clone, Debug)]
pub enum Stored<K> {
    /// The object fits its type.
    Readable(K),
    /// The object does not fit its type.
    Unreadable(Box<Unreadable>),
}

impl<K: Resource> Stored<K> {
    /// Returns the metadata, which is always readable.
    pub fn metadata(&self) -> &ObjectMeta {
        match self {
            Self::Readable(object) => object.meta(),
            Self::Unreadable(unreadable) => &unreadable.object.metadata,
        }
    }
}

/// Returns the object as the API server has it now, or the reason why it cannot be read. Returns
/// `None` if the object does not exist. A large object is transferred only if it has changed.
///
/// # Errors
///
/// Fails like [`Requests::read`]. An object that does not fit its type is no error.
pub async fn read<K: Namespaced>(
    requests: &Requests,
    namespace: &str,
    name: &str,
) -> api::Result<Option<Stored<K>>> {
    let key = Key::new::<K>(namespace, name);
    let action = format!("get {} {namespace}/{name}", K::kind(&()).to_lowercase());
    let api = objects::<K>(requests, namespace);
    let copy = requests.read(&action, requests.copies.current(&api, name));
    if let Some(object) = unless_changed(copy.await)?.flatten() {
        return Ok(Some(Stored::Readable(object)));
    }
    requests.copies.forget(&key);
    let Some(object) = requests.read(&action, untrusted::get(&api, name)).await? else {
        return Ok(None);
    };
    let value = json!(object);
    Ok(Some(match serde_path_to_error::deserialize(&value) {
        Ok(parsed) => {
            requests.copies.keep(key, &value);
            Stored::Readable(parsed)
        }
        Err(error) => Stored::Unreadable(Box::new(unreadable::<K>(object, error))),
    }))
}

/// Like [`read`], for an object that a watch or an earlier request has returned. Also returns
/// `None` if an object with another UID now has the name.
///
/// # Errors
///
/// Fails like [`Requests::read`]. An object that does not fit its type is no error.
pub async fn read_again<K: Namespaced>(
    requests: &Requests,
    shown: &impl Resource,
) -> api::Result<Option<Stored<K>>> {
    let namespace = shown.namespace().unwrap_or_default();
    let found = read::<K>(requests, &namespace, &shown.name_any()).await?;
    Ok(found.filter(|found| found.metadata().uid == shown.meta().uid))
}

fn objects<K: Namespaced>(requests: &Requests, namespace: &str) -> Api<DynamicObject> {
    let client = requests.clients.api.clone();
    Api::namespaced_with(client, namespace, &ApiResource::erase::<K>(&()))
}

fn unreadable<K: Namespaced>(
    object: DynamicObject,
    error: serde_path_to_error::Error<serde_json::Error>,
) -> Unreadable {
    untrusted::UNREADABLE_OBJECTS.inc();
    let path = error.path().to_string();
    let kind = K::kind(&()).to_lowercase();
    let message = message(&kind, &path, &error.into_inner().to_string());
    Unreadable {
        object,
        message,
        is_in_status: path.starts_with("status"),
    }
}

/// Returns a message that names the field and the remedy. It leaves out serde's error, which may
/// quote a secret value.
fn message(kind: &str, path: &str, error: &str) -> String {
    let missing = error.strip_prefix("missing field `");
    let name = missing.and_then(|rest| rest.split('`').next());
    let path = name.map_or(path.to_owned(), |name| format!("{path}.{name}"));
    // The path may contain map keys of any length.
    let field = truncate(path.trim_start_matches('.'), 250);
    if field.starts_with("status") {
        return format!(
            "{field} cannot be read by this version of the operator. Install the version that has \
             written it, or delete the object"
        );
    }
    format!("{field} is missing or has another type. See `kubectl explain {kind}.spec`")
}

impl Unreadable {
    /// Reports why the object cannot be read, in its status and in an Event, unless the status
    /// already says so. The condition becomes False with this reason, and the rest of the status is
    /// preserved for when the object is readable again.
    ///
    /// # Errors
    ///
    /// Fails like [`Requests::write`] if the status cannot be written.
    pub async fn reject<K: Namespaced>(
        &self,
        requests: &Requests,
        condition: &str,
        reason: &'static str,
    ) -> api::Result<()> {
        let metadata = &self.object.metadata;
        let message = &one_line(&self.message, 1024);
        let before = self.object.data["status"]["conditions"].as_array();
        let read = |condition: &Value| serde_json::from_value(condition.clone()).ok();
        let known: Vec<Condition> = before.into_iter().flatten().filter_map(read).collect();
        let mut after = known.clone();
        let generation = metadata.generation;
        let now = requests.now();
        conditions::set(
            &mut after,
            conditions::Update {
                type_: condition,
                is_true: false,
                reason,
                message,
                observed_generation: generation,
            },
            now,
        );
        if after == known {
            return Ok(());
        }
        let namespace = self.object.namespace().unwrap_or_default();
        let name = self.object.name_any();
        let patch = Patch::Merge(json!({
            "metadata": {"uid": metadata.uid, "resourceVersion": metadata.resource_version},
            "status": {"conditions": after, "message": message, "observedGeneration": generation},
        }));
        let kind = K::kind(&());
        let resource = Request::new(K::url_path(&(), Some(&namespace)));
        let params = PatchParams::apply(requests.manager);
        let patch = resource.patch_subresource("status", &name, &params, &patch);
        let request = untrusted::send(&requests.clients.api, patch);
        let action = format!("write the status of {kind} {name}");
        match unless_changed(requests.write(&action, request).await) {
            // The watch triggers another reconcile.
            Ok(None) => return Ok(()),
            // The CRD rejects every write of this object, so only the Event reports it.
            Err(error) if !error.is(ErrorKind::Unprocessable) => return Err(error),
            _ => {}
        }
        tracing::warn!(%kind, namespace, name, message, "rejected an object");
        let report = Report::<()> {
            key: short_hash(&[message]),
            ..Report::warning(reason, message.clone())
        };
        let object = self.object.object_ref(&ApiResource::erase::<K>(&()));
        requests.publish(object, "Read", report).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
