//! Who owns a Pod, and what that owner asks for. Pure.

use k8s_openapi::api::core::v1::PodSpec;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::Resource;

/// What the owner of a workload's Pods asks for now.
#[derive(Clone, Debug, Default)]
pub enum Desired {
    /// The owner has been deleted, even if a finalizer still keeps it.
    Nothing,
    /// The owner exists, and has been read.
    Pods(Wanted),
    /// The owner is unreadable, or is a custom resource, which the controller has no permission to
    /// read.
    #[default]
    Unknown,
}

/// The Pods that an owner asks for.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    /// A DaemonSet asks for one, on each node that it selects.
    pub replicas: u32,
    /// The node that the Pod template names.
    pub node: Option<String>,
    /// How many Pods a StatefulSet reports as Ready.
    pub reported_ready: u32,
    /// The error that a Deployment gets for its new Pods.
    pub refusal: Option<String>,
    /// The Pod template of a DaemonSet, which selects its nodes.
    pub daemon: Option<Box<PodSpec>>,
}

impl Desired {
    /// Returns the number of Pods that the owner asks for, if that is known.
    pub(crate) fn replicas(&self) -> Option<u32> {
        match self {
            Self::Nothing => Some(0),
            Self::Pods(wanted) => Some(wanted.replicas),
            Self::Unknown => None,
        }
    }

    /// Returns how many Pods to expect of a workload that had `count`. A scale-down since then is
    /// no loss, and a scale-up is not the operation's concern.
    pub fn expected(&self, count: u32) -> u32 {
        count.min(self.replicas().unwrap_or(count))
    }

    /// Returns the error that a Deployment gets for its new Pods.
    pub fn refusal(&self) -> Option<&str> {
        match self {
            Self::Pods(wanted) => wanted.refusal.as_deref(),
            Self::Nothing | Self::Unknown => None,
        }
    }

    /// Returns `false` if the owner is known to want at most one Pod.
    pub fn may_have_several_replicas(&self) -> bool {
        self.replicas().is_none_or(|replicas| replicas > 1)
    }

    /// Returns `true` if the Pod template names the node, so that its Pods bypass the scheduler.
    pub fn is_bound_to(&self, node: &str) -> bool {
        matches!(self, Self::Pods(wanted) if wanted.node.as_deref() == Some(node))
    }
}

/// Returns the owner that controls the object.
pub fn controller(metadata: &ObjectMeta) -> Option<&OwnerReference> {
    let owners = metadata.owner_references.as_ref()?;
    owners.iter().find(|owner| owner.controller == Some(true))
}

/// The identity of an owner. Anyone can forge an owner reference, so trust it only if it equals the
/// identity of a real object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OwnerId {
    namespace: Option<String>,
    kind: String,
    name: String,
    uid: String,
}

impl OwnerId {
    /// Returns the identity of this object.
    pub fn from_object<K: Resource<DynamicType = ()>>(owner: &K) -> Self {
        Self {
            namespace: owner.meta().namespace.clone(),
            kind: K::kind(&()).into_owned(),
            name: owner.meta().name.clone().unwrap_or_default(),
            uid: owner.meta().uid.clone().unwrap_or_default(),
        }
    }

    /// Returns the controller that this object claims to have.
    pub fn named_by(object: &ObjectMeta) -> Option<Self> {
        let reference = controller(object)?;
        Some(Self {
            namespace: object.namespace.clone(),
            kind: reference.kind.clone(),
            name: reference.name.clone(),
            uid: reference.uid.clone(),
        })
    }
}
