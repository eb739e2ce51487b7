//! Requests to the API server. Each has a deadline, and only the leader writes.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, GetParams, Patch, PatchParams, PostParams, Preconditions};
use kube::core::Request;
use kube::core::object::HasStatus;
use kube::{Client, Resource, ResourceExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

pub use crate::client::{ApiError, CATEGORIES};
use crate::client::{Clients, deadline};
use crate::events::{Delivery, EventRecorder};
use crate::lease::Leadership;
use crate::merge_patch::difference;
use crate::metrics::Counters;
use crate::untrusted;

/// Result of a request.
pub type Result<T, E = ApiError> = std::result::Result<T, E>;

/// The outcome of [`Requests::create`].
#[derive(Debug)]
pub enum Creation<K> {
    /// The request has created this object.
    New(K),
    /// This object has the name already. The caller must check who owns it.
    Exists(K),
    /// The request was rejected, or got no response.
    Failed(ApiError),
}

/// An object in a namespace, as most requests need it.
pub trait Namespaced:
    Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned
{
}

impl<K> Namespaced for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned
{
}

/// Returns None if the object was changed (409) or deleted (404) since it was read.
pub fn unless_changed<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if matches!(error.rejection(), Some((404 | 409, _))) => Ok(None),
        answer => answer.map(Some),
    }
}

/// Makes the requests of a controller.
#[derive(Clone)]
pub struct Requests {
    /// Name of the controller, also as field manager of its writes.
    pub manager: &'static str,
    /// Clients of the API server.
    pub clients: Clients,
    /// Deadline of one request.
    pub timeout: Duration,
    /// State of the leader election. Only the leader may write.
    pub leadership: Leadership,
    /// Namespace of this controller's Leases.
    pub lease_namespace: String,
    /// Returns the wall-clock time, for timestamps that are stored or compared across machines. It
    /// may jump.
    pub now: Arc<dyn Fn() -> Timestamp + Send + Sync>,
    /// Name of this process among its replicas.
    pub identity: String,
    /// The queue of Events; see [`publish`](Self::publish).
    pub events: EventRecorder,
}

impl Requests {
    /// Returns requests that need no leader election, for tests.
    pub fn for_tests(client: Client, timeout: Duration) -> Self {
        Self {
            manager: "test",
            clients: Clients {
                api: client.clone(),
                without_retry: client.clone(),
            },
            timeout,
            leadership: Leadership::always(),
            lease_namespace: "default".to_owned(),
            now: Arc::new(Timestamp::now),
            identity: "test".to_owned(),
            events: EventRecorder::new(client, timeout, Delivery::Awaited, Counters::default()),
        }
    }

    /// Returns the time.
    pub fn now(&self) -> Timestamp {
        (self.now)()
    }

    /// Awaits a read until the deadline. `action` completes "failed to …" in the error.
    pub async fn read<T>(
        &self,
        action: &str,
        request: impl Future<Output = kube::Result<T>>,
    ) -> Result<T> {
        // On the heap, or the future of each caller would contain the request once more.
        deadline(self.timeout, action, Box::pin(request)).await
    }

    /// Makes a write if this replica still leads, and awaits it until the deadline.
    pub async fn write<T>(
        &self,
        action: &str,
        request: impl Future<Output = kube::Result<T>>,
    ) -> Result<T> {
        if !self.leadership.is_leading() {
            let what = action.to_owned();
            return Err(ApiError::NotLeader { what });
        }
        self.read(action, request).await
    }

    /// Creates `wanted` unless its name is taken. Fails if it is taken and the object cannot be
    /// read.
    pub async fn create<K: Namespaced + Serialize>(&self, wanted: &K) -> Result<Creation<K>> {
        let namespace = wanted.namespace().unwrap_or_default();
        let name = wanted.name_any();
        let object = format!("{} {namespace}/{name}", K::kind(&()).to_lowercase());
        let client = &self.clients.api;
        let resource = Request::new(K::url_path(&(), Some(&namespace)));
        let post = resource.create(&self.post_params(), json!(wanted).to_string().into_bytes());
        let request = untrusted::request(client, post);
        let taken = match self.write(&format!("create {object}"), request).await {
            Err(error) if matches!(error.rejection(), Some((409, _))) => error,
            Err(error) => return Ok(Creation::Failed(error)),
            Ok(created) => return Ok(Creation::New(created)),
        };
        let action = format!("get {object}");
        let request = untrusted::request(client, resource.get(&name, &GetParams::default()));
        let found = unless_changed(self.read(&action, request).await)?;
        // If the object was deleted between the two requests, the next reconcile tries again.
        found.map(Creation::Exists).ok_or(taken)
    }

    /// Returns the parameters of a creation.
    pub fn post_params(&self) -> PostParams {
        PostParams {
            dry_run: false,
            field_manager: Some(self.manager.to_owned()),
        }
    }

    /// Writes what `after` changes in the object's status. Returns None if the object has changed
    /// since it was read, or is gone: observe and decide again.
    pub async fn write_status<K: Namespaced + HasStatus<Status: Serialize>>(
        &self,
        object: &K,
        after: &K::Status,
    ) -> Result<Option<K>> {
        let namespace = object.namespace().unwrap_or_default();
        let name = object.name_any();
        let kind = K::kind(&()).to_lowercase();
        let resource = Request::new(K::url_path(&(), Some(&namespace)));
        let change = difference(&json!(object.status()), &json!(after));
        let patch = Patch::Merge(json!({
            // The API server answers 409 unless both are still the same.
            "metadata": {"uid": object.uid(), "resourceVersion": object.resource_version()},
            "status": change.unwrap_or_else(|| json!({})),
        }));
        let params = PatchParams::apply(self.manager);
        let patch = resource.patch_subresource("status", &name, &params, &patch);
        let request = untrusted::request(&self.clients.api, patch);
        let action = format!("write the status of {kind} {namespace}/{name}");
        unless_changed(self.write(&action, request).await)
    }

    /// Deletes the object with this name, if it still has this UID.
    pub async fn delete<K: Namespaced>(
        &self,
        namespace: &str,
        name: &str,
        uid: Option<&str>,
        params: DeleteParams,
    ) -> Result<()> {
        let action = format!("delete {} {namespace}/{name}", K::kind(&()).to_lowercase());
        let resource = Request::new(K::url_path(&(), Some(namespace)));
        let params = params.preconditions(Preconditions {
            uid: uid.map(str::to_owned),
            resource_version: None,
        });
        let request = untrusted::send(&self.clients.api, resource.delete(name, &params));
        // After a conflict, another object has the name, so this one is gone.
        unless_changed(self.write(&action, request).await).map(|_| ())
    }

    /// Merges `patch` into an object if this replica leads. `action` completes "failed to …" in the
    /// error.
    pub async fn patch_metadata<K: Resource<DynamicType = ()>>(
        &self,
        namespace: Option<&str>,
        name: &str,
        action: &str,
        patch: &Value,
    ) -> Result<()> {
        let params = PatchParams::apply(self.manager);
        let patch = Patch::Merge(patch);
        let resource = Request::new(K::url_path(&(), namespace));
        let patch = resource.patch_metadata(name, &params, &patch);
        let request = untrusted::send(&self.clients.api, patch);
        self.write(action, request).await
    }
}
