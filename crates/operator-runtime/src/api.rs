//! Requests to the API server. Each has a deadline, and only the leader writes.

mod lists;
mod publish;
mod status;

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::Eviction;
use k8s_openapi::jiff::Timestamp;
use k8s_openapi::{ClusterResourceScope, NamespaceResourceScope};
use kube::api::{DeleteParams, GetParams, Patch, PatchParams, PostParams, Preconditions};
use kube::core::Request;
use kube::{Api, Client, Resource, ResourceExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

pub use crate::client::{ApiError, CATEGORIES, ErrorKind};
use crate::client::{Clients, deadline};
use crate::copies::Copies;
use crate::events::{Delivery, EventRecorder};
use crate::lease::Leadership;
use crate::metrics::Counters;
use crate::report::Report;
use crate::untrusted::{self, Untrusted};

/// Result of a request.
pub type Result<T, E = ApiError> = std::result::Result<T, E>;

/// The outcome of [`Requests::create`].
#[derive(Debug)]
pub enum Creation<K> {
    /// The request has created this object.
    New(K),
    /// An object with this name already exists. The caller must check who owns it.
    Exists(K),
    /// The request was rejected, or got no response.
    Failed(ApiError),
}

/// The bounds that most requests need of a namespaced object.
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

/// Returns `None` if the object was changed or deleted since it was read.
///
/// # Errors
///
/// Returns any other error of `result`.
pub fn unless_changed<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.is_stale() => Ok(None),
        answer => answer.map(Some),
    }
}

/// Makes the requests of a controller.
#[derive(Clone)]
pub struct Requests {
    /// Name of the controller, also as field manager of its writes.
    pub manager: &'static str,
    /// Clients of the API server. Private, so that no request bypasses [`untrusted`], the deadline
    /// or the leader election.
    pub(crate) clients: Clients,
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
    /// The last known versions of large custom resources.
    pub(crate) copies: Copies,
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
            copies: Copies::default(),
        }
    }

    /// Returns these requests with another clock, for tests.
    #[must_use]
    pub fn with_clock(self, now: Arc<dyn Fn() -> Timestamp + Send + Sync>) -> Self {
        Self { now, ..self }
    }

    /// Returns the time.
    pub fn now(&self) -> Timestamp {
        (self.now)()
    }

    /// Awaits a read request, with a timeout. `action` completes "failed to …" in the error.
    ///
    /// # Errors
    ///
    /// Returns [`ApiError::TimedOut`] after the timeout, and [`ApiError::Failed`] if the connection
    /// fails, the API server rejects the request, or its response cannot be parsed.
    pub async fn read<T>(
        &self,
        action: &str,
        request: impl Future<Output = kube::Result<T>>,
    ) -> Result<T> {
        // Boxed, because the caller's future would otherwise contain a second copy of the request.
        deadline(self.timeout, action, Box::pin(request)).await
    }

    /// Sends a write request, with a timeout.
    ///
    /// # Errors
    ///
    /// Returns [`ApiError::NotLeader`] if this replica is no longer the leader, and otherwise fails
    /// like [`read`](Self::read).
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

    /// Gets a cluster-scoped object. Returns `None` if it does not exist.
    ///
    /// # Errors
    ///
    /// Fails like [`read`](Self::read).
    pub async fn get<K>(&self, name: &str) -> Result<Option<K>>
    where
        K: Untrusted<DynamicType = (), Scope = ClusterResourceScope>,
    {
        let api = Api::all(self.clients.api.clone());
        let action = format!("get {} {name}", K::kind(&()).to_lowercase());
        self.read(&action, untrusted::get(&api, name)).await
    }

    /// Like [`get`](Self::get), with all fields, for an object that must exist.
    ///
    /// # Errors
    ///
    /// Fails like [`read`](Self::read), and if the object does not exist.
    pub async fn get_existing<K>(&self, name: &str) -> Result<K>
    where
        K: Untrusted<DynamicType = (), Scope = ClusterResourceScope>,
    {
        let api = Api::all(self.clients.api.clone());
        let action = format!("get {} {name}", K::kind(&()).to_lowercase());
        self.read(&action, untrusted::get_whole(&api, name)).await
    }

    /// Gets an object in a namespace. Returns `None` if it does not exist.
    ///
    /// # Errors
    ///
    /// Fails like [`read`](Self::read).
    pub async fn get_in<K: Namespaced + Untrusted>(
        &self,
        namespace: &str,
        name: &str,
    ) -> Result<Option<K>> {
        let api = Api::namespaced(self.clients.api.clone(), namespace);
        let action = format!("get {} {namespace}/{name}", K::kind(&()).to_lowercase());
        self.read(&action, untrusted::get(&api, name)).await
    }

    /// Returns the version of the API server, such as `v1.34.3`.
    ///
    /// # Errors
    ///
    /// Fails like [`read`](Self::read).
    pub async fn server_version(&self) -> Result<String> {
        let request = self.clients.api.apiserver_version();
        let version = self
            .read("get the version of the API server", request)
            .await?;
        Ok(version.git_version)
    }

    /// Returns a client for watches and health checks, which handle their own deadlines and
    /// retries.
    pub fn client_without_retry(&self) -> Client {
        self.clients.without_retry.clone()
    }

    /// Creates an object.
    ///
    /// # Errors
    ///
    /// Fails like [`write`](Self::write), and if an object with this name exists.
    pub async fn create_new<K: Namespaced + Serialize>(&self, wanted: &K) -> Result<()> {
        let action = format!("create {}", describe(wanted));
        let request = untrusted::send(&self.clients.api, post(wanted, &self.post_params()));
        self.write(&action, request).await
    }

    /// Asks whether the API server would admit an object, without creating it.
    ///
    /// # Errors
    ///
    /// Fails like [`read`](Self::read). The error has the reason of an admission plugin or a quota.
    pub async fn dry_run<K: Namespaced + Serialize>(&self, wanted: &K) -> Result<()> {
        let params = PostParams {
            dry_run: true,
            ..self.post_params()
        };
        let action = format!("dry-run {}", describe(wanted));
        self.read(
            &action,
            untrusted::send(&self.clients.api, post(wanted, &params)),
        )
        .await
    }

    /// Evicts the Pod that `eviction` names. A 429 is returned at once, because it usually means
    /// that a PodDisruptionBudget forbids the eviction.
    ///
    /// # Errors
    ///
    /// Fails like [`write`](Self::write). That includes the denial by a PodDisruptionBudget, and a
    /// Pod that is gone or has another UID.
    pub async fn evict(&self, eviction: &Eviction) -> Result<()> {
        let namespace = eviction.metadata.namespace.as_deref().unwrap_or_default();
        let name = eviction.metadata.name.as_deref().unwrap_or_default();
        let body = json!(eviction).to_string().into_bytes();
        let options = eviction.delete_options.as_ref();
        let params = PostParams {
            dry_run: options.is_some_and(|options| options.dry_run.is_some()),
            field_manager: None,
        };
        let post = Request::new(Pod::url_path(&(), Some(namespace)))
            .create_subresource("eviction", name, &params, body);
        let request = untrusted::send(&self.clients.without_retry, post);
        self.write(&format!("evict pod {namespace}/{name}"), request)
            .await
    }

    /// Creates `wanted`, or returns the existing object with its name.
    ///
    /// # Errors
    ///
    /// Fails only if such an object exists, but cannot be read or has just been deleted. A rejected
    /// creation is [`Creation::Failed`].
    pub async fn create<K: Namespaced + Serialize>(&self, wanted: &K) -> Result<Creation<K>> {
        let namespace = wanted.namespace().unwrap_or_default();
        let name = wanted.name_any();
        let object = describe(wanted);
        let client = &self.clients.api;
        let resource = Request::new(K::url_path(&(), Some(&namespace)));
        let request = untrusted::request(client, post(wanted, &self.post_params()));
        let taken = match self.write(&format!("create {object}"), request).await {
            Err(error) if error.is(ErrorKind::Conflict) => error,
            Err(error) => return Ok(Creation::Failed(error)),
            Ok(created) => return Ok(Creation::New(created)),
        };
        let action = format!("get {object}");
        let request = untrusted::request(client, resource.get(&name, &GetParams::default()));
        let found = unless_changed(self.read(&action, request).await)?;
        // If the object was deleted between the two requests, the next reconcile tries again.
        found.map(Creation::Exists).ok_or(taken)
    }

    fn post_params(&self) -> PostParams {
        PostParams {
            dry_run: false,
            field_manager: Some(self.manager.to_owned()),
        }
    }

    /// Deletes the object with this name, if it still has this UID.
    ///
    /// # Errors
    ///
    /// Fails like [`write`](Self::write), unless the object is gone or has changed.
    pub async fn delete<K: Namespaced>(
        &self,
        namespace: &str,
        name: &str,
        uid: Option<&str>,
        params: DeleteParams,
    ) -> Result<()> {
        let params = params.preconditions(Preconditions {
            uid: uid.map(str::to_owned),
            resource_version: None,
        });
        self.delete_if::<K>(namespace, name, &params).await
    }

    /// Deletes an object, unless it has changed since it was read.
    ///
    /// # Errors
    ///
    /// Fails like [`write`](Self::write), unless the object is gone or has changed.
    pub async fn delete_unchanged<K: Namespaced>(&self, object: &K) -> Result<()> {
        let params = DeleteParams::default().preconditions(Preconditions {
            uid: object.uid(),
            resource_version: object.resource_version(),
        });
        let namespace = object.namespace().unwrap_or_default();
        self.delete_if::<K>(&namespace, &object.name_any(), &params)
            .await
    }

    async fn delete_if<K: Namespaced>(
        &self,
        namespace: &str,
        name: &str,
        params: &DeleteParams,
    ) -> Result<()> {
        let action = format!("delete {} {namespace}/{name}", K::kind(&()).to_lowercase());
        let resource = Request::new(K::url_path(&(), Some(namespace)));
        let request = untrusted::send(&self.clients.api, resource.delete(name, params));
        // After a conflict, the object that the preconditions describe no longer exists.
        unless_changed(self.write(&action, request).await).map(|_| ())
    }

    /// Applies the patch that marks an object as finished in its annotations. If the API server
    /// denies the patch, for example because of an admission policy that is newer than the object,
    /// this publishes a Warning Event and succeeds.
    ///
    /// # Errors
    ///
    /// Fails like [`write`](Self::write), unless the patch is denied, or the object is gone or has
    /// changed.
    pub async fn record_end<K: Namespaced>(&self, object: &K, patch: &Value) -> Result<()> {
        let action = format!("annotate {}", describe(object));
        let namespace = object.namespace();
        let name = object.name_any();
        let request = self.merge_patch::<K>(namespace.as_deref(), &name, &action, patch);
        match unless_changed(request.await) {
            Err(error) if error.is_denied() => {
                let note = format!(
                    "The controller {error}. After a restore from a backup, it would run again."
                );
                let report = Report::<()>::warning("AnnotationRejected", note);
                self.publish(object.object_ref(&()), "Annotate", report)
                    .await;
                Ok(())
            }
            result => result.map(drop),
        }
    }

    /// Merges `patch` into an object if this replica leads. `action` completes "failed to …" in the
    /// error.
    ///
    /// # Errors
    ///
    /// Fails like [`write`](Self::write), also if the object is gone or a precondition in the patch
    /// does not hold.
    pub async fn merge_patch<K: Resource<DynamicType = ()>>(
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

/// Returns the kind and name of an object, such as `pod default/web`.
fn describe<K: Namespaced>(object: &K) -> String {
    let kind = K::kind(&()).to_lowercase();
    let namespace = object.namespace().unwrap_or_default();
    format!("{kind} {namespace}/{}", object.name_any())
}

fn post<K: Namespaced + Serialize>(object: &K, params: &PostParams) -> untrusted::RequestResult {
    Request::new(K::url_path(&(), object.meta().namespace.as_deref()))
        .create(params, json!(object).to_string().into_bytes())
}
