//! Which workload a Pod belongs to. Pure.

use std::collections::BTreeMap;
use std::fmt;

use api_types::PodExt as _;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use operator_runtime::names::is_object_name;
use serde::{Deserialize, Serialize};

use crate::owner::controller;

/// The namespace in which k3s, k0s and other distributions run their addons.
pub const ADDON_NAMESPACE: &str = "kube-system";
/// The names of this operator's Deployments, without a prefix that Kustomize may add.
/// The warnings of a preview omit them, because they keep their state in the cluster.
pub const OWN_DEPLOYMENTS: [&str; 4] = [
    NODEOP_CONTROLLER,
    "upgrade-controller",
    "artifact-controller",
    "node-labeller",
];
/// The Deployment that performs the drains.
pub(crate) const NODEOP_CONTROLLER: &str = "nodeop-controller";
/// Maximum length of the kind and the name of an object in Kubernetes.
const MAX_KIND_LENGTH: usize = 63;
const MAX_NAME_LENGTH: usize = 253;
/// Label of a Deployment's Pods, whose value ends the name of their ReplicaSet.
/// <https://kubernetes.io/docs/concepts/workloads/controllers/deployment/#pod-template-hash-label>
pub const LABEL_TEMPLATE_HASH: &str = "pod-template-hash";

/// The controller of some Pods, as `Kind namespace/name`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Workload {
    /// The namespace of the Pods.
    pub namespace: String,
    /// The kind of their owner, or `Deployment` for the ReplicaSet of one.
    pub kind: String,
    /// The name of that object.
    pub name: String,
}

impl Workload {
    /// Returns the workload of a Pod that is meant to keep running, or `None` if the Pod runs to
    /// completion.
    pub fn for_long_running_pod(pod: &Pod) -> Option<Self> {
        if pod.runs_to_completion() {
            None
        } else {
            Self::for_pod(pod)
        }
    }

    /// Returns the workload of a Pod. The Pod of a Job, a static Pod and a Pod without a controller
    /// have none. The restart policy is ignored, because the Pod of a virtual machine never
    /// restarts but still has to come back.
    pub fn for_pod(pod: &Pod) -> Option<Self> {
        let owner = controller(&pod.metadata)?;
        if pod.spec.is_none() || matches!(owner.kind.as_str(), "Job" | "Node" | "NodeOp") {
            return None;
        }
        let namespace = pod.metadata.namespace.as_ref()?;
        // A rollout replaces the ReplicaSet, so its Deployment is what has to come back.
        if owner.kind == "ReplicaSet"
            && let Some((deployment, hash)) = owner.name.rsplit_once('-')
            && pod
                .labels()
                .get(LABEL_TEMPLATE_HASH)
                .is_some_and(|label| label == hash)
        {
            return Self::new("Deployment", namespace, deployment);
        }
        Self::new(&owner.kind, namespace, &owner.name)
    }

    /// Returns `None` if a part is not a valid name. Anyone can write an owner reference, and these
    /// names become part of a request's URL.
    fn new(kind: &str, namespace: &str, name: &str) -> Option<Self> {
        let is_valid = |text: &str, max| text.len() <= max && is_object_name(text);
        let is_valid = is_valid(kind, MAX_KIND_LENGTH)
            && is_valid(namespace, MAX_NAME_LENGTH)
            && is_valid(name, MAX_NAME_LENGTH);
        is_valid.then(|| Self {
            namespace: namespace.to_owned(),
            kind: kind.to_owned(),
            name: name.to_owned(),
        })
    }

    /// Returns `true` if all Pods of the workload use the same PVCs.
    pub fn shares_pvcs(&self) -> bool {
        matches!(self.kind.as_str(), "Deployment" | "ReplicaSet")
    }

    /// Returns `true` if a Kubernetes distribution may roll out the workload, as it does CoreDNS.
    pub fn is_addon(&self) -> bool {
        self.namespace == ADDON_NAMESPACE && self.kind == "Deployment"
    }

    /// Returns `true` for a DaemonSet, of which only the Pod on the disrupted node matters.
    pub fn is_daemon_set(&self) -> bool {
        self.kind == "DaemonSet"
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}/{}", self.kind, self.namespace, self.name)
    }
}

impl From<Workload> for String {
    fn from(workload: Workload) -> Self {
        workload.to_string()
    }
}

impl TryFrom<String> for Workload {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let parse = || {
            let (kind, full_name) = text.split_once(' ')?;
            let (namespace, name) = full_name.split_once('/')?;
            Self::new(kind, namespace, name)
        };
        parse().ok_or("expected KIND NAMESPACE/NAME")
    }
}

/// A number of Ready Pods for each workload.
pub type ReadyCounts = BTreeMap<Workload, u32>;
