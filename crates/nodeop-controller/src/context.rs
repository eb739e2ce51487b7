//! What all reconciles share: the client, the caches, and what this process keeps in memory.
//!
//! This module may depend on `metrics`, `objects` and `state`.

pub(crate) mod drain_memory_limit;
pub(crate) mod hints;
pub(crate) mod listings;
pub(crate) mod memory;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::NodeExt as _;
use api_types::nodeop::NodeOp;
use futures::FutureExt as _;
use health_checks::HealthChecks;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Namespace, Node, Pod};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::api::storage::v1::VolumeAttachment;
use kube::api::ListParams;
use kube::core::PartialObjectMeta;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Resource, ResourceExt as _};
use operator_runtime::api::{ErrorKind, Namespaced, Requests, Result};
use operator_runtime::owners::is_controlled_by;
use operator_runtime::untrusted::Untrusted;
use tokio::sync::{Mutex, OnceCell};
use tokio::time::Instant;

use crate::context::drain_memory_limit::DrainMemory;
use crate::context::hints::Hints;
use crate::context::listings::Listings;
use crate::context::memory::{EvictionThrottles, Heartbeats, Outages, Pacing, RecentReads};
use crate::metrics::Metrics;
use crate::objects::BuildSettings;

/// The namespace whose UID identifies the cluster. It exists as long as the cluster.
const CLUSTER_NAMESPACE: &str = "kube-system";
/// Maximum number of objects that one decision reads by name at the same time.
pub(crate) const READS_IN_FLIGHT: usize = 8;

/// A NodeOp of which only the metadata was read.
pub(crate) type WatchedNodeOp = PartialObjectMeta<NodeOp>;

/// Caches of what the controller watches.
pub(crate) struct Caches {
    /// All Nodes.
    pub nodes: Store<Node>,
    /// The Jobs of all NodeOps.
    pub jobs: Store<Job>,
    /// The Pods of all NodeOps and their Jobs.
    pub pods: Store<Pod>,
    /// All NodeOps.
    pub node_ops: Store<WatchedNodeOp>,
}

/// What all reconciles share. It lives as long as this process leads.
pub(crate) struct Context {
    /// Requests to the API server.
    pub requests: Requests,
    /// Caches of what the controller watches.
    pub caches: Caches,
    /// Flags for the objects that the controller creates.
    pub settings: BuildSettings,
    /// Seconds that a Pod may fail to start, for example because its image cannot be pulled.
    pub pod_start_seconds: i64,
    /// The namespaces whose workloads are not waited for, and cannot fail a node.
    pub ignored_namespaces: BTreeSet<String>,
    /// The node that this controller runs on, if known. An operation takes it last in its group.
    pub own_node: Option<String>,
    /// Results of health checks.
    pub health: HealthChecks,
    /// When each operation needs its next reconcile.
    pub pacing: Pacing,
    /// Recently read NodeOps of plain commands, which need not be read again.
    pub recent_reads: RecentReads,
    /// Recent outages of the API server, which do not count against timeouts.
    pub outages: Outages,
    /// The heartbeats of control-plane nodes.
    pub heartbeats: Heartbeats,
    /// Memory for the Pods and PDBs that drains read.
    pub drain_memory: DrainMemory,
    /// The latest lists of PDBs.
    pub pdbs: Listings<PodDisruptionBudget>,
    /// The latest list of VolumeAttachments.
    pub attachments: Listings<VolumeAttachment>,
    pub hints: Hints,
    /// The nodes whose evictions have to wait.
    pub eviction_throttles: EvictionThrottles,
    /// Held from the check that a node's PDBs are not busy until its claim, which makes them busy.
    pub pdb_lock: Mutex<()>,
    pub metrics: Metrics,
    /// When this process became the leader. Earlier time does not count against timeouts.
    pub leads_since: Instant,
    /// The UID of the cluster, once it was needed.
    pub cluster: OnceCell<String>,
}

impl Context {
    /// Returns all Nodes by name.
    pub(crate) fn nodes(&self) -> BTreeMap<String, Arc<Node>> {
        self.caches
            .nodes
            .state()
            .into_iter()
            .map(|node| (node.name_any(), node))
            .collect()
    }

    /// Returns the Job of this name from the cache, if it belongs to the operation.
    pub(crate) fn job(&self, node_op: &NodeOp, name: &str) -> Option<Arc<Job>> {
        let namespace = node_op.namespace().unwrap_or_default();
        let reference = ObjectRef::new(name).within(&namespace);
        let job = self.caches.jobs.get(&reference);
        job.filter(|job| is_controlled_by(&**job, node_op))
    }

    /// Returns the Pods of a Job or NodeOp from the cache, the newest first.
    pub(crate) fn pods_of(&self, owner: &impl Resource<DynamicType = ()>) -> Vec<Arc<Pod>> {
        let mut pods = self.caches.pods.state();
        pods.retain(|pod| is_controlled_by(&**pod, owner));
        pods.sort_by_key(|pod| (Reverse(pod.creation_timestamp()), pod.name_any()));
        pods
    }

    /// Calls `visit` with each matching object in all namespaces, and holds none of them.
    pub(crate) async fn for_each<K: Untrusted<DynamicType = ()>>(
        &self,
        params: &ListParams,
        visit: impl FnMut(K) -> kube::Result<()>,
    ) -> Result<()> {
        let action = format!("list {}", K::plural(&()));
        let objects = self.requests.stream(params);
        self.requests.read_pages(&action, objects, visit).await
    }

    /// Like [`for_each`](Self::for_each), in one namespace.
    pub(crate) async fn for_each_in<K: Namespaced + Untrusted>(
        &self,
        namespace: &str,
        params: &ListParams,
        visit: impl FnMut(K) -> kube::Result<()>,
    ) -> Result<()> {
        let action = format!("list {}", K::plural(&()));
        let objects = self.requests.stream_in(namespace, params);
        self.requests.read_pages(&action, objects, visit).await
    }

    /// Gives several requests the timeout of one, for when a tenant chooses their number.
    pub(crate) async fn in_one_timeout<T>(
        &self,
        action: &str,
        requests: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        self.requests.read(action, requests.map(Ok)).await?
    }

    /// Returns the version of the API server if the control plane has no Nodes that report theirs,
    /// as with k0s and hosted control planes. `None` also if the API server does not disclose it.
    pub(crate) async fn version_of_hosted_control_plane(&self) -> Result<Option<String>> {
        let nodes = self.caches.nodes.state();
        if nodes.iter().any(|node| node.is_control_plane()) {
            return Ok(None);
        }
        match self.requests.server_version().await {
            Ok(version) => Ok(Some(version)),
            Err(error)
                if matches!(
                    error.rejection(),
                    Some((ErrorKind::Forbidden | ErrorKind::NotFound, _))
                ) =>
            {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the UID of the cluster.
    pub(crate) async fn cluster_uid(&self) -> Result<&str> {
        let uid = self.cluster.get_or_try_init(|| async {
            let namespace: Namespace = self.requests.get_existing(CLUSTER_NAMESPACE).await?;
            Ok::<_, operator_runtime::api::ApiError>(namespace.metadata.uid.unwrap_or_default())
        });
        uid.await.map(String::as_str)
    }
}
