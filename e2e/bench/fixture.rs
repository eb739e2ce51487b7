//! A cluster with simulated nodes, which the rows of one size use one after the other.

pub(crate) mod workloads;

use std::cell::Cell;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use api_types::nodeopupgrade::{NodeOpUpgradeStatus, UpgradePhase};
use api_types::{NodeConfig, NodeOp, NodeOpUpgrade, OSArtifact};
use e2e::cluster::{Cluster, ControlPlane};
use e2e::operator::{self, CONTROLLERS, PLUGIN};
use e2e::world::has_finished;
use e2e::{progress, wait};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::{DeleteParams, GetParams, ListParams, Patch, PatchParams, PostParams};
use kube::core::Request;
use kube::{Client, Resource};
use serde::Deserialize as _;
use serde_json::{Map, Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::OnceCell;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::arguments::{Shape, Size};
use crate::kubelet::{Kubelet, State};
use crate::objects;
use crate::waits::Waits;

/// The namespace of the plugin's account. In the operator's namespace, the check of the RBAC rules
/// would take the account for a controller.
pub(crate) const USER_NAMESPACE: &str = "default";

/// Timeout of any wait.
pub(crate) const TIMEOUT: Duration = Duration::from_mins(30);
/// The name of each row's operation, which is in the namespace `default`.
pub(crate) const NAME: &str = "bench";
pub(crate) const CONTROL_PLANE_NODES: usize = 3;
const MAX_REQUESTS: usize = 16;

/// A kind of object. The objects themselves are JSON, which is much faster in a debug build.
pub(crate) trait Kind: Resource<DynamicType = ()> {}

impl<K: Resource<DynamicType = ()>> Kind for K {}

/// The status of any operation. That of an upgrade has the fields of the other kinds too.
pub(crate) type Status = NodeOpUpgradeStatus;

pub(crate) struct Fixture {
    pub(crate) size: Size,
    pub(crate) shape: Shape,
    pub(crate) kubelet: Arc<Kubelet>,
    pub(crate) waits: Waits,
    client: Client,
    filled: OnceCell<()>,
    /// The number of busy nodes that earlier rows have drained.
    drained: Cell<usize>,
    _tasks: JoinSet<()>,
    pub(crate) cluster: Cluster,
}

impl Fixture {
    /// Starts a cluster with its nodes, but without workloads or controllers.
    pub(crate) async fn start(size: Size, shape: Shape) -> anyhow::Result<Self> {
        let builder = Cluster::builder()
            .control_plane(ControlPlane::Full)
            .controller_manager_argument("--node-monitor-grace-period=100h")
            // These two would still write to each Node while the first row runs.
            .api_server_argument("--disable-admission-plugins=TaintNodesByCondition")
            .controller_manager_argument("--controllers=*,-ttl-controller");
        let cluster = Box::pin(builder.start()).await?;
        operator::install(&cluster, &CONTROLLERS).await?;
        let user = format!(
            "{{apiVersion: v1, kind: ServiceAccount, metadata: {{name: {PLUGIN}}}}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {{name: {PLUGIN}}}
roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}}
subjects: [{{kind: ServiceAccount, namespace: {USER_NAMESPACE}, name: {PLUGIN}}}]"
        );
        cluster.apply_yaml_in(USER_NAMESPACE, &user).await?;
        let client = cluster.client()?;
        let kubelet = Arc::new(Kubelet::new(client.clone()));
        let waits = Waits::default();
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&kubelet).run());
        tasks.spawn(waits.clone().follow(client.clone()));
        let fixture = Self {
            size,
            shape,
            kubelet,
            waits,
            client,
            filled: OnceCell::new(),
            drained: Cell::new(0),
            _tasks: tasks,
            cluster,
        };
        let nodes = (0..size.nodes)
            .map(objects::worker)
            .chain((0..CONTROL_PLANE_NODES).map(objects::control_plane_node));
        fixture.create_all::<Node>(nodes).await?;
        let bytes = fixture.typical_bytes::<Node>().await?;
        progress(format!("{} workers of {bytes} bytes each", size.nodes));
        Ok(fixture)
    }

    /// Creates the workloads, unless an earlier row has.
    pub(crate) async fn fill(&self) -> anyhow::Result<()> {
        let fill = async || {
            let start = Instant::now();
            Box::pin(workloads::fill(self)).await?;
            let bytes = self.typical_bytes::<Pod>().await?;
            let (pods, seconds) = (self.size.pods, start.elapsed().as_secs());
            progress(format!("{pods} Pods of {bytes} bytes each in {seconds} s"));
            anyhow::Ok(())
        };
        self.filled.get_or_try_init(fill).await.copied()
    }

    /// Removes what a row has left, once its controllers have stopped.
    pub(crate) async fn reset(&self) -> anyhow::Result<()> {
        self.delete_all::<NodeOpUpgrade>().await?;
        self.delete_all::<NodeConfig>().await?;
        self.delete_all::<NodeOp>().await?;
        self.delete_all::<OSArtifact>().await?;
        self.delete_all::<Job>().await?;
        self.delete_all::<Pod>().await?;
        self.kubelet.state.send_replace(State::default());
        for node in self.list::<Node>(&ListParams::default()).await? {
            let removals = |field: &str| -> Map<String, Value> {
                let keys = node["metadata"][field]
                    .as_object()
                    .into_iter()
                    .flat_map(Map::keys);
                keys.filter(|key| key.starts_with("operator.kairos.io/"))
                    .map(|key| (key.clone(), Value::Null))
                    .collect()
            };
            let (labels, annotations) = (removals("labels"), removals("annotations"));
            if !annotations.is_empty() {
                let patch = json!({"metadata": {"labels": labels, "annotations": annotations},
                    "spec": {"unschedulable": null}});
                self.patch::<Node>(&node, patch).await?;
            }
        }
        workloads::until_all_ready(self).await
    }

    /// Returns busy nodes that still have all their Pods.
    pub(crate) fn take_busy_nodes(&self, count: usize) -> Vec<String> {
        let first = self.drained.replace(self.drained.get() + count);
        (first..first + count).map(objects::worker_name).collect()
    }

    /// Returns the name of a spare node.
    pub(crate) fn spare_node(&self, index: usize) -> String {
        objects::worker_name(workloads::busy_nodes(self.size) + index)
    }

    /// Creates the row's operation.
    pub(crate) async fn create<K: Kind>(&self, spec: Value) -> anyhow::Result<()> {
        let mut operation = operation();
        operation["spec"] = spec;
        self.create_all::<K>([operation].into_iter()).await
    }

    /// Edits the row's operation, and waits until its controller has seen the edit.
    pub(crate) async fn edit<K: Kind>(&self, spec: Value) -> anyhow::Result<()> {
        let edited = self.patch::<K>(&operation(), json!({"spec": spec})).await?;
        let generation = edited["metadata"]["generation"].as_i64();
        self.until::<K>(|status| status.observed_generation >= generation)
            .await
    }

    /// Returns the status of the row's operation.
    pub(crate) async fn status<K: Kind>(&self) -> anyhow::Result<Status> {
        let request = collection::<K>(&operation()).get(NAME, &GetParams::default())?;
        let found: Value = self.client.request(request).await?;
        Ok(Option::<Status>::deserialize(&found["status"])?.unwrap_or_default())
    }

    /// Waits until `holds` is true for the status of the row's operation. Fails if the operation
    /// finishes first.
    pub(crate) async fn until<K: Kind>(
        &self,
        holds: impl Fn(&Status) -> bool,
    ) -> anyhow::Result<()> {
        let mut last = anyhow::Ok(Status::default());
        wait::within(TIMEOUT, async || {
            last = self.status::<K>().await;
            !matches!(&last, Ok(status) if !holds(status) && !has_finished(status))
        })
        .await;
        let last = last?;
        ensure!(
            holds(&last),
            "the operation is {:?}: {:?}",
            last.phase,
            last.message
        );
        Ok(())
    }

    /// Creates the row's operation, and waits until it has completed.
    pub(crate) async fn complete<K: Kind>(&self, spec: Value) -> anyhow::Result<()> {
        self.create::<K>(spec).await?;
        self.until::<K>(|status| status.phase == Some(UpgradePhase::Completed))
            .await
    }

    /// Creates objects, each in the namespace that it names.
    pub(crate) async fn create_all<K: Kind>(
        &self,
        objects: impl Iterator<Item = Value>,
    ) -> anyhow::Result<()> {
        stream::iter(objects)
            .map(anyhow::Ok)
            .try_for_each_concurrent(MAX_REQUESTS, |mut object: Value| async move {
                object["apiVersion"] = json!(K::api_version(&()));
                object["kind"] = json!(K::kind(&()));
                let body = serde_json::to_vec(&object)?;
                let request = collection::<K>(&object).create(&PostParams::default(), body)?;
                self.client.request_text(request).await?;
                anyhow::Ok(())
            })
            .await
            .with_context(|| format!("failed to create a {}", K::kind(&())))
    }

    /// Lists objects in all namespaces.
    pub(crate) async fn list<K: Kind>(&self, selection: &ListParams) -> anyhow::Result<Vec<Value>> {
        let request = collection::<K>(&Value::Null).list(selection)?;
        let mut list: Value = self.client.request(request).await?;
        let items = list["items"]
            .as_array_mut()
            .context("a list has no items")?;
        Ok(std::mem::take(items))
    }

    /// Waits until no object matches.
    pub(crate) async fn until_none<K: Kind>(&self, selection: &ListParams) -> anyhow::Result<()> {
        let first = selection.clone().limit(1);
        let is_empty = async || {
            self.list::<K>(&first)
                .await
                .is_ok_and(|found| found.is_empty())
        };
        let kind = K::kind(&());
        ensure!(
            wait::within(TIMEOUT, is_empty).await,
            "a {kind} still matches {selection:?}"
        );
        Ok(())
    }

    /// Changes the object with this metadata.
    pub(crate) async fn patch<K: Kind>(
        &self,
        object: &Value,
        patch: Value,
    ) -> anyhow::Result<Value> {
        let name = object["metadata"]["name"].as_str().context("no name")?;
        let (parameters, requests) = (PatchParams::default(), collection::<K>(object));
        let request = if patch.get("status").is_some() {
            requests.patch_subresource("status", name, &parameters, &Patch::Merge(patch))?
        } else {
            requests.patch(name, &parameters, &Patch::Merge(patch))?
        };
        Ok(self.client.request(request).await?)
    }

    /// Returns how many bytes etcd has been asked to store so far.
    pub(crate) async fn stored_bytes(&self) -> anyhow::Result<f64> {
        let metrics = http_get(self.cluster.etcd_address(), "/metrics").await?;
        let bytes = metrics
            .lines()
            .find_map(|line| line.strip_prefix("etcd_debugging_mvcc_total_put_size_in_bytes "));
        Ok(bytes.context("etcd does not count its writes")?.parse()?)
    }

    /// Deletes the objects of the namespace `default`, although no controller runs.
    async fn delete_all<K: Kind>(&self) -> anyhow::Result<()> {
        let (parameters, all) = (DeleteParams::background(), ListParams::default());
        let request = collection::<K>(&operation()).delete_collection(&parameters, &all)?;
        self.client.request_text(request).await?;
        let remaining = all.fields("metadata.namespace=default");
        for object in self.list::<K>(&remaining).await? {
            // The object may be gone by now. Otherwise, the wait below reports it.
            let patch = json!({"metadata": {"finalizers": null}});
            drop(self.patch::<K>(&object, patch).await);
        }
        self.until_none::<K>(&remaining).await
    }

    async fn typical_bytes<K: Kind>(&self) -> anyhow::Result<usize> {
        let some = self.list::<K>(&ListParams::default().limit(10)).await?;
        Ok(json!(some).to_string().len() / some.len().max(1))
    }
}

/// Returns the metadata of the row's operation.
pub(crate) fn operation() -> Value {
    json!({"metadata": {"namespace": "default", "name": NAME}})
}

/// Returns a builder of requests for the namespace of an object.
fn collection<K: Kind>(object: &Value) -> Request {
    Request::new(K::url_path(&(), object["metadata"]["namespace"].as_str()))
}

/// Returns the response of a process of the cluster, with its headers. Fails unless it is 200 OK.
pub(crate) async fn http_get(address: SocketAddr, path: &str) -> anyhow::Result<String> {
    let mut response = String::new();
    let exchange = async {
        let mut stream = TcpStream::connect(address).await?;
        let request = format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        stream.read_to_string(&mut response).await
    };
    timeout(wait::TIMEOUT, exchange).await??;
    let code = response.split(' ').nth(1);
    ensure!(code == Some("200"), "failed to read {path}: {code:?}");
    Ok(response)
}
