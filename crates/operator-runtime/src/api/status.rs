//! Writes the status of a custom resource.

use http::HeaderValue;
use http::header::ACCEPT;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use kube::core::Request;
use kube::core::object::HasStatus;
use serde::Serialize;
use serde_json::{Value, json};

use super::{ApiError, Namespaced, Requests, Result, unless_changed};
use crate::copies::{Key, Metadata};
use crate::merge_patch::difference;
use crate::text::flatten_messages;
use crate::untrusted;

/// The media type of a response that has only the metadata of the object.
const METADATA_ONLY: &str = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1";

impl Requests {
    /// Patches the object's status to `after`, and returns the object as it is stored. Returns
    /// `None` if the object was changed or deleted since it was read, in which case the caller must
    /// observe and decide again.
    ///
    /// # Errors
    ///
    /// Fails like [`write`](Self::write), unless the object is gone or has changed.
    pub async fn write_status<K: Namespaced + HasStatus<Status: Serialize>>(
        &self,
        object: &K,
        after: &K::Status,
    ) -> Result<Option<K>> {
        self.change_status(object, object.status(), after).await
    }

    /// Like [`write_status`](Self::write_status), with the change from `before` to `after`. Both
    /// may leave out the same unchanged parts of the status.
    ///
    /// # Errors
    ///
    /// Fails like [`write_status`](Self::write_status).
    pub async fn change_status<K: Namespaced + HasStatus<Status: Serialize>>(
        &self,
        object: &K,
        before: Option<&K::Status>,
        after: &K::Status,
    ) -> Result<Option<K>> {
        let namespace = object.namespace().unwrap_or_default();
        let name = object.name_any();
        let kind = K::kind(&()).to_lowercase();
        let mut after = json!(after);
        flatten_messages(&mut after);
        let change = difference(&json!(before), &after);
        let patch = StatusPatch {
            action: format!("write the status of {kind} {namespace}/{name}"),
            resource: Request::new(K::url_path(&(), Some(&namespace))),
            body: json!({
                // The API server responds with 409 if the UID or the resourceVersion has changed.
                "metadata": {"uid": object.uid(), "resourceVersion": object.resource_version()},
                "status": change.unwrap_or_else(|| json!({})),
            }),
            name,
        };
        let key = Key::new::<K>(&namespace, &patch.name);
        let copy = self.copies.get(&key);
        let known = copy
            .filter(|copy| copy.matches(object.meta()))
            .and_then(|copy| serde_json::from_str(&copy.json).ok());
        let Some(stored) = unless_changed(patch.send(self, known).await)? else {
            return Ok(None);
        };
        let written = K::deserialize(&stored).map_err(|error| ApiError::Failed {
            what: patch.action,
            source: kube::Error::SerdeError(error).into(),
        })?;
        self.copies.keep(key, &stored);
        Ok(Some(written))
    }
}

/// A merge patch for the status of one version of an object.
struct StatusPatch {
    /// Completes "failed to …" in an error.
    action: String,
    resource: Request,
    name: String,
    body: Value,
}

impl StatusPatch {
    /// Sends the patch, and returns the stored object. If that version is known as `before`, the
    /// patch is applied to it here too, and the API server sends back only the metadata.
    ///
    /// Both results differ if the CRD is older than the controller, because the API server then
    /// drops the fields that it does not know. Strict validation makes it reject such a patch,
    /// which is then sent again for a full response.
    async fn send(&self, requests: &Requests, before: Option<Value>) -> Result<Value> {
        let client = &requests.clients.api;
        let params = PatchParams::apply(requests.manager);
        if let Some(mut object) = before {
            let mut request = self.request(&params.clone().validation_strict());
            if let Ok(request) = &mut request {
                let accept = HeaderValue::from_static(METADATA_ONLY);
                request.headers_mut().insert(ACCEPT, accept);
            }
            let request = untrusted::request::<Metadata>(client, request);
            match requests.write(&self.action, request).await {
                Ok(response) => {
                    json_patch::merge(&mut object["status"], &self.body["status"]);
                    object["metadata"] = json!(response.metadata);
                    return Ok(object);
                }
                Err(error) if error.is_denied() => {}
                Err(error) => return Err(error),
            }
        }
        let request = untrusted::request(client, self.request(&params));
        requests.write(&self.action, request).await
    }

    fn request(&self, params: &PatchParams) -> untrusted::RequestResult {
        let patch = Patch::Merge(&self.body);
        self.resource
            .patch_subresource("status", &self.name, params, &patch)
    }
}
