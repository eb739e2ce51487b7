//! A per-test namespace, with helpers for the objects in it. A failed request fails the test.

#![allow(
    clippy::missing_panics_doc,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test ends at the first surprise"
)]

mod node_ops;
mod reboots;

use std::fmt::Debug;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Instant;

use api_types::nodeop::NodeOpStatus;
use api_types::nodeopupgrade::NodeOpUpgradeStatus;
use api_types::osartifact::OSArtifactStatus;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::api::{ListParams, Patch, PatchParams};
use kube::core::NamespaceResourceScope;
use kube::core::object::HasStatus;
use kube::{Api, Client, Resource, ResourceExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::assets::{self, Tool};
use crate::cluster::{Audit, Cluster, TempNamespace};
use crate::{objects, operator, wait};

/// Label by which the NodeOps of a test select its nodes. Its value is the namespace.
pub const LABEL: &str = "test-world";

/// How much of a controller's log a failed test shows, in bytes.
const MAX_LOG_BYTES: usize = 4000;

/// A namespaced resource kind.
pub trait Namespaced:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + Clone
    + Debug
    + DeserializeOwned
    + Serialize
{
}

impl<K> Namespaced for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned
        + Serialize
{
}

/// The status of one of our custom resources.
pub trait Status: Clone + Debug + Default {
    /// The controller that writes the status.
    const CONTROLLER: &'static str;

    /// Returns the conditions in the status.
    fn conditions(&self) -> &[Condition];
}

impl Status for NodeOpStatus {
    const CONTROLLER: &'static str = "nodeop-controller";

    fn conditions(&self) -> &[Condition] {
        &self.conditions
    }
}

impl Status for NodeOpUpgradeStatus {
    const CONTROLLER: &'static str = "upgrade-controller";

    fn conditions(&self) -> &[Condition] {
        &self.conditions
    }
}

impl Status for OSArtifactStatus {
    const CONTROLLER: &'static str = "artifact-controller";

    fn conditions(&self) -> &[Condition] {
        &self.conditions
    }
}

/// Returns the condition of this type. Panics if there is none.
pub fn condition<'a>(status: &'a impl Status, name: &str) -> &'a Condition {
    status
        .conditions()
        .iter()
        .find(|condition| condition.type_ == name)
        .unwrap_or_else(|| panic!("no condition {name} in {status:?}"))
}

/// Returns `true` if a NodeOp or NodeOpUpgrade is finished, according to its conditions.
pub fn has_finished(status: &impl Status) -> bool {
    status
        .conditions()
        .iter()
        .any(|found| ["Complete", "Failed"].contains(&&*found.type_) && found.status == "True")
}

/// Returns `true` if the Pod is Ready, and is not being deleted.
pub fn is_ready(pod: &Pod) -> bool {
    pod.metadata.deletion_timestamp.is_none()
        && pod
            .status
            .iter()
            .flat_map(|status| status.conditions.iter().flatten())
            .any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

/// Returns `true` if the node is unschedulable. Assertions use these two functions instead of
/// `PodExt` and `NodeExt`, which are code under test.
pub fn is_cordoned(node: &Node) -> bool {
    node.spec.as_ref().and_then(|spec| spec.unschedulable) == Some(true)
}

/// A namespace for one test. `K` is the custom resource that the test is about.
pub struct World<K> {
    /// An admin client.
    pub client: Client,
    namespace: TempNamespace,
    kind: PhantomData<K>,
    /// The namespace's cluster. It must be dropped last, and fields are dropped in order.
    pub cluster: Arc<Cluster>,
}

impl<K> World<K> {
    /// Creates a namespace.
    pub async fn new(cluster: &Arc<Cluster>, prefix: &str) -> Self {
        Self {
            client: cluster.client().unwrap(),
            namespace: cluster.temp_namespace(prefix).await.unwrap(),
            kind: PhantomData,
            cluster: Arc::clone(cluster),
        }
    }

    /// Returns the name of the namespace.
    pub fn name(&self) -> &str {
        self.namespace.name()
    }

    /// Returns the API for objects of any kind in the namespace.
    pub fn api<T: Namespaced>(&self) -> Api<T> {
        Api::namespaced(self.client.clone(), self.name())
    }

    /// Returns the API for the nodes of all tests.
    pub fn node_api(&self) -> Api<Node> {
        Api::all(self.client.clone())
    }

    /// Returns the node.
    pub async fn node(&self, name: &str) -> Node {
        self.node_api().get(name).await.unwrap()
    }

    /// Creates an object of any kind, see [`objects::create`].
    pub async fn create<T: Namespaced>(&self, object: Value) -> T {
        objects::create(&self.api(), object).await
    }

    /// Returns all objects of a kind.
    pub async fn list<T: Namespaced>(&self) -> Vec<T> {
        let listed = self.api::<T>().list(&ListParams::default()).await;
        listed.unwrap().items
    }

    /// Polls until `poll` returns a value.
    pub async fn eventually<T>(&self, what: &str, poll: impl AsyncFnMut() -> Option<T>) -> T {
        wait::eventually(what, poll).await
    }

    /// Waits until an object of any kind is gone.
    pub async fn is_gone<T: Namespaced>(&self, name: &str) {
        let api = self.api::<T>();
        self.eventually(&format!("{} {name} is gone", T::kind(&())), async || {
            api.get_opt(name).await.unwrap().is_none().then_some(())
        })
        .await;
    }

    /// Runs kubectl in the namespace, and returns its output.
    pub async fn kubectl(&self, args: &[&str]) -> String {
        let output = Command::new(assets::tool(Tool::Kubectl).unwrap())
            .arg("--kubeconfig")
            .arg(self.cluster.kubeconfig())
            .args(["--namespace", self.name()])
            .args(args)
            .output()
            .await
            .unwrap();
        crate::printed::text(&output)
    }

    /// Sets the Pod Security level that the namespace enforces.
    pub async fn pod_security(&self, level: &str) {
        objects::set_pod_security(&self.client, self.name(), level).await;
    }
}

impl<K> World<K>
where
    K: Namespaced + HasStatus,
    K::Status: Status,
{
    /// Creates the object of a manifest in this namespace, and returns its name.
    pub async fn apply(&self, yaml: &str) -> String {
        let mut object: Value = serde_saphyr::from_str(yaml).unwrap();
        object["metadata"]["namespace"] = json!(self.name());
        self.create::<K>(object).await.name_any()
    }

    /// Returns the object if it exists.
    pub async fn find(&self, name: &str) -> Option<K> {
        self.api::<K>().get_opt(name).await.unwrap()
    }

    /// Returns the object.
    pub async fn get(&self, name: &str) -> K {
        self.api::<K>().get(name).await.unwrap()
    }

    /// Returns the status of the object.
    pub async fn status(&self, name: &str) -> K::Status {
        let object = self.get(name).await;
        object.status().cloned().unwrap_or_default()
    }

    /// Changes the object with a merge patch.
    pub async fn patch(&self, name: &str, patch: Value) {
        objects::patch(&self.api::<K>(), name, patch).await;
    }

    /// Updates fields of the spec. Returns the API server's error if it rejects the update.
    pub async fn edit(&self, name: &str, spec: Value) -> Result<(), String> {
        let patch = Patch::Merge(json!({"spec": spec}));
        let api = self.api::<K>();
        let edited = api.patch(name, &PatchParams::default(), &patch).await;
        edited.map(drop).map_err(|error| error.to_string())
    }

    /// Deletes the object, see [`objects::delete`].
    pub async fn delete(&self, name: &str) {
        objects::delete(&self.api::<K>(), name).await;
    }

    /// Waits until `holds` is true for the status, and returns the status. Many steps can be slow
    /// on a busy machine, so the timeout mainly applies to time without progress.
    pub async fn until(
        &self,
        name: &str,
        what: &str,
        holds: impl Fn(&K::Status) -> bool,
    ) -> K::Status {
        self.until_status::<K>(name, what, holds).await
    }

    /// Like [`Self::until`], for an object of another kind.
    pub async fn until_status<T>(
        &self,
        name: &str,
        what: &str,
        holds: impl Fn(&T::Status) -> bool,
    ) -> T::Status
    where
        T: Namespaced + HasStatus,
        T::Status: Status,
    {
        let mut last = T::Status::default();
        let mut shown = String::new();
        let mut found = false;
        let mut changed = Instant::now();
        wait::within(4 * wait::TIMEOUT, async || {
            let object = self.api::<T>().get(name).await.unwrap();
            last = object.status().cloned().unwrap_or_default();
            found = holds(&last);
            let text = format!("{last:?}");
            if text != shown {
                shown = text;
                changed = Instant::now();
            }
            found || changed.elapsed() > wait::TIMEOUT
        })
        .await;
        assert!(
            found,
            "{what}: not in time; the status is {last:#?}\n{}",
            self.logs()
        );
        last
    }

    /// Waits until the NodeOp or NodeOpUpgrade is finished, and returns its status.
    pub async fn finished(&self, name: &str) -> K::Status {
        let what = format!("{name} is finished");
        self.until(name, &what, has_finished).await
    }

    /// Returns the tail of each controller's log.
    fn logs(&self) -> String {
        let end = |name: &str| {
            let path = self.cluster.directory().join(format!("{name}.log"));
            let log = std::fs::read_to_string(path).unwrap_or_default();
            let start = log.floor_char_boundary(log.len().saturating_sub(MAX_LOG_BYTES));
            format!("--- {name} ---\n{}\n", &log[start..])
        };
        operator::CONTROLLERS.map(end).concat()
    }

    /// Waits until the `Progressing` condition has this reason.
    pub async fn reason(&self, name: &str, reason: &str) -> K::Status {
        self.until(name, reason, |status| {
            status
                .conditions()
                .iter()
                .any(|found| found.type_ == "Progressing" && found.reason == reason)
        })
        .await
    }

    /// Waits for an Event about the object with this reason and text.
    pub async fn wait_for_event(&self, name: &str, reason: &str, expected: &str) {
        let events = self.api::<Event>();
        self.eventually(
            &format!("an Event {reason} with \"{expected}\""),
            async || {
                let listed = events.list(&ListParams::default()).await.ok()?;
                let matches = |event: &Event| {
                    let regarding = event.regarding.clone().unwrap_or_default();
                    event.reason.as_deref() == Some(reason)
                        && event
                            .note
                            .as_ref()
                            .is_some_and(|note| note.contains(expected))
                        && regarding.name.as_deref() == Some(name)
                        && regarding.kind.as_deref() == Some(&*K::kind(&()))
                };
                listed.items.iter().any(matches).then_some(())
            },
        )
        .await;
    }

    /// Returns the requests of the controller in all namespaces, from the audit log.
    pub fn requests(&self) -> Audit {
        let user = operator::user(K::Status::CONTROLLER);
        self.cluster.audit_of(&user).unwrap()
    }

    /// Counts the objects of a resource that the controller has created in the namespace, deleted
    /// objects included.
    pub fn created(&self, resource: &str) -> usize {
        self.requests()
            .namespace(self.name())
            .verb("create")
            .resource(resource)
            .succeeded()
            .filter(|event| !event.request_uri.contains("dryRun"))
            .count()
    }
}
