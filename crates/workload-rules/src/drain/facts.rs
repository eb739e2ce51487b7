//! The facts from which the rules of a drain decide. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use api_types::PodExt as _;
use api_types::nodeop::DrainOptions;
use k8s_openapi::api::core::v1::{HostPathVolumeSource, Node, NodeSelector, Pod};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

use super::local_data::empty_dirs;
use super::losses::Loss;
use super::pdb::{self, Pdbs};
use super::pod::{ANNOTATION_MIRROR, full_name, is_daemon, may_stay, pvc_names};
use crate::owner::{OwnerId, controller};
use crate::placement;
use crate::workload::{NODEOP_CONTROLLER, OWN_DEPLOYMENTS, Workload};

/// Label by which a Deployment of this operator selects its Pods.
const LABEL_APP: &str = "app.kubernetes.io/name";

/// Namespace and name of a `PersistentVolumeClaim`.
pub type PvcName = (String, String);

/// Everything that the rule of a Pod depends on, besides the Pod itself.
pub struct Facts<'a> {
    /// The node and its drain.
    pub target: &'a Target<'a>,
    /// What keeps Pods on the node.
    pub constraints: &'a Constraints,
    /// For each PDB of the node, the Pods that it loses during the reboot.
    pub losses: Vec<Loss<'a>>,
    /// The workloads of pinned Pods that are fully Ready, and have replicas on other nodes which
    /// are not being drained.
    pub served_elsewhere: BTreeSet<Workload>,
    /// The attached volumes, if an operator on the node may be waiting for them to be detached.
    pub awaited_volumes: BTreeSet<PvcName>,
    /// For each workload that waits for a replacement, the name of its last Ready Pod.
    pub last_ready: BTreeMap<Workload, String>,
    /// The Pods whose PDB covers only a role, such as the primary, as `namespace/name`. Their
    /// operator moves that role to another Pod when it sees the cordon.
    pub covered_by_role: BTreeSet<String>,
}

impl<'a> Facts<'a> {
    /// Returns the facts that decide the group of a Pod's rule, without those that only choose a
    /// rule within the group.
    pub fn new(target: &'a Target<'a>, constraints: &'a Constraints) -> Self {
        Self {
            target,
            constraints,
            losses: Vec::new(),
            served_elsewhere: BTreeSet::new(),
            awaited_volumes: BTreeSet::new(),
            last_ready: BTreeMap::new(),
            covered_by_role: BTreeSet::new(),
        }
    }

    /// Returns the PDBs that the API server would apply to an eviction of the Pod.
    pub(super) fn pdbs_of(&self, pod: &Pod) -> Vec<&PodDisruptionBudget> {
        self.constraints.pdbs.covering(pod)
    }

    /// Returns the PDBs that have to allow the Pod to be down until its node is back.
    ///
    /// A PDB counts only if waiting for it can help:
    ///
    /// - An operator may lift its PDB, unless the cluster has only one node.
    /// - Any other PDB has to require Pods, and either the Pod will finish, or another node can
    ///   have a replica. With one tainted control-plane node and one worker, for example, no second
    ///   replica can ever start. But a node that was tainted later keeps the replica that it has.
    pub(super) fn losses_of(&self, pod: &Pod) -> Vec<&Loss<'_>> {
        if pod.phase() != Some("Running") {
            return Vec::new();
        }
        let has_peers = pod.spec.as_ref().is_some_and(|spec| {
            self.target
                .other_nodes()
                .any(|node| placement::tolerates_taints(node, spec))
        });
        self.losses
            .iter()
            .filter(|loss| pdb::selects(loss.pdb, pod))
            .filter(|loss| {
                if pdb::custom_resource(loss.pdb, pod).is_some() {
                    !self.target.is_only_node()
                } else {
                    pdb::requires_pods(loss.pdb)
                        && (has_peers || loss.is_served_elsewhere || pod.runs_to_completion())
                }
            })
            .collect()
    }
}

/// The node that is drained, and what is known about its drain without a request.
pub struct Target<'a> {
    /// Name of the node.
    pub node: &'a str,
    /// All Nodes.
    pub nodes: &'a BTreeMap<String, Arc<Node>>,
    /// The other nodes that accept Pods now, or will after an operation or a short outage.
    pub usable_nodes: Vec<&'a Node>,
    /// The other nodes that an operation has claimed.
    pub claimed_nodes: Vec<&'a Node>,
    /// `spec.drainOptions`.
    pub options: &'a DrainOptions,
    /// `true` if the node reboots after the drain.
    pub reboots: bool,
    /// `true` if an administrator has cordoned the node, so that no evicted Pod can return.
    pub stays_cordoned: bool,
    /// All NodeOps and their Jobs. The drain ignores the Pods that they own.
    pub own_controllers: BTreeSet<OwnerId>,
    /// Namespace of this controller.
    pub own_namespace: &'a str,
    /// When the drain started. `None` before the cordon, and in a preview.
    pub since: Option<Timestamp>,
    /// The time of the reconcile.
    pub now: Timestamp,
}

impl Target<'_> {
    /// Returns `true` in a single-node cluster.
    pub fn is_only_node(&self) -> bool {
        self.nodes.len() <= 1
    }

    /// Returns all other nodes, whatever their state.
    pub fn other_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes
            .iter()
            .filter(|(name, _)| *name != self.node)
            .map(|(_, node)| node.as_ref())
    }

    /// Returns `true` if the replacement of a Pod could start on the node after the operation. An
    /// administrator may have cordoned the node, or tainted it since the Pod was scheduled.
    pub(super) fn takes_back(&self, pod: &Pod) -> bool {
        let node = self.nodes.get(self.node).zip(pod.spec.as_ref());
        !self.stays_cordoned
            && node.is_none_or(|(node, spec)| placement::tolerates_taints(node, spec))
    }

    /// Returns `true` if the Pod was created after the drain had started.
    pub fn is_new(&self, pod: &Pod) -> bool {
        let created = pod.metadata.creation_timestamp.as_ref();
        self.since
            .zip(created)
            .is_some_and(|(since, created)| created.0 > since)
    }

    /// Returns `true` if `kubectl drain` would ignore the Pod.
    pub(super) fn is_exempt(&self, pod: &Pod) -> bool {
        pod.annotations().contains_key(ANNOTATION_MIRROR)
            || may_stay(pod)
            || (is_daemon(pod) && self.options.ignore_daemon_sets)
    }

    /// Returns `true` if the Pod belongs to a NodeOp, or runs this controller.
    pub(super) fn is_own(&self, pod: &Pod) -> bool {
        let owner = OwnerId::named_by(&pod.metadata);
        let belongs_to_operation = owner.is_some_and(|owner| self.own_controllers.contains(&owner));
        belongs_to_operation || self.own_deployment(pod) == Some(NODEOP_CONTROLLER)
    }

    /// Returns the entry of [`OWN_DEPLOYMENTS`] to which the Pod belongs.
    pub(super) fn own_deployment(&self, pod: &Pod) -> Option<&'static str> {
        let app = pod.labels().get(LABEL_APP)?;
        let is_in_own_namespace = pod.namespace().as_deref() == Some(self.own_namespace);
        OWN_DEPLOYMENTS
            .into_iter()
            .find(|own| is_in_own_namespace && own == app)
    }

    /// Returns `true` if the scheduler has put the Pod on the node in spite of the cordon.
    pub(super) fn has_passed_cordon(&self, pod: &Pod) -> bool {
        self.is_new(pod) && controller(&pod.metadata).is_some() && placement::tolerates_cordon(pod)
    }

    /// Names the option that forbids the eviction of the Pod, if one does.
    pub(super) fn forbidding_option(&self, pod: &Pod) -> Option<&'static str> {
        let has_data = empty_dirs(pod).next().is_some();
        if is_daemon(pod) {
            Some("of a DaemonSet, spec.drainOptions.ignoreDaemonSets is false")
        } else if controller(&pod.metadata).is_none() && !self.options.force {
            Some("without a controller, spec.drainOptions.force is false")
        } else if has_data && self.options.delete_empty_dir_data == Some(false) {
            Some("with emptyDir data, spec.drainOptions.deleteEmptyDirData is false")
        } else {
            None
        }
    }

    /// Returns `true` if another node admits the Pod, now or soon. `affinities` contains the node
    /// affinity of each volume.
    pub(super) fn fits_elsewhere(
        &self,
        pod: &Pod,
        affinities: &HashMap<PvcName, NodeSelector>,
    ) -> bool {
        let affinities: Vec<NodeSelector> = pvc_names(pod)
            .filter_map(|pvc| affinities.get(&pvc))
            .cloned()
            .collect();
        !is_daemon(pod)
            && self
                .usable_nodes
                .iter()
                .any(|node| placement::admits(node, pod, &affinities))
    }
}

/// What keeps Pods on the node, besides their own specs.
#[derive(Default)]
pub struct Constraints {
    /// The PodDisruptionBudgets that select a Pod of the node.
    pub pdbs: Pdbs,
    /// The node affinity of each volume.
    pub volumes: HashMap<PvcName, NodeSelector>,
    /// The hostPath of each volume that has one.
    pub host_paths: HashMap<PvcName, HostPathVolumeSource>,
    /// The Pods that cannot be created again as they are, as `namespace/name`.
    pub needs: BTreeMap<String, Need>,
    /// Workloads whose Pod template is known to name the node, so that they bypass the scheduler.
    pub bound: BTreeSet<Workload>,
}

/// What the replacement of a Pod would lack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Need {
    /// The data in the emptyDir of this name.
    EmptyDir(String),
    /// The data or the device at this path of the node.
    HostPath(String),
    /// The template of the Pod, which its StatefulSet has replaced with one that does not work.
    Template,
}

impl Need {
    /// Returns what the status says about the Pod.
    pub(super) fn explain(&self) -> String {
        match self {
            Self::EmptyDir(name) => format!("its emptyDir {name} may hold data"),
            Self::HostPath(path) => format!("it uses the hostPath {path}"),
            Self::Template => "it is the only Ready Pod of a stuck rollout".to_owned(),
        }
    }

    /// Names the volume, if the Pod needs one.
    pub(super) fn volume(&self) -> Option<String> {
        match self {
            Self::EmptyDir(name) => Some(format!("emptyDir {name}")),
            Self::HostPath(path) => Some(format!("hostPath {path}")),
            Self::Template => None,
        }
    }
}

/// Where the replacement of a Pod would run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mobility {
    /// On another node.
    Movable,
    /// On this node, after the uncordon.
    Pinned,
    /// On this node at once, in spite of the cordon.
    Returns,
}

impl Constraints {
    pub(super) fn need(&self, pod: &Pod) -> Option<&Need> {
        self.needs.get(&full_name(pod))
    }

    /// Returns where the replacement of the Pod would run.
    pub fn mobility(&self, pod: &Pod, target: &Target<'_>) -> Mobility {
        let is_bound = Workload::for_long_running_pod(pod)
            .is_some_and(|workload| self.bound.contains(&workload));
        // Without a reboot, each bound Pod is evicted once, as `kubectl drain` does.
        if target.has_passed_cordon(pod) || (is_bound && (target.reboots || target.is_new(pod))) {
            Mobility::Returns
        } else if target.fits_elsewhere(pod, &self.volumes) {
            Mobility::Movable
        } else {
            Mobility::Pinned
        }
    }
}
