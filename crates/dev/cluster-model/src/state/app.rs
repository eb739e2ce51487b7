//! Applications: the workloads of a cluster. The catalog or a profile describes each one by its
//! properties, and Kubernetes' controllers in `apps` run it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::state::pull::PullError;
use crate::time::Seconds;

/// The API version and kind of a custom resource.
pub(crate) type CustomKind = (&'static str, &'static str);

/// What creates the Pods of an application.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Owner {
    #[default]
    Deployment,
    /// Creates a Pod only while all lower ordinals are Ready.
    StatefulSet,
    DaemonSet,
    /// Replaces its Pod until one has succeeded.
    Job,
    /// Keeps Pods with stable names running.
    Custom(CustomKind),
    /// Each Pod runs to completion, and is then replaced by one with another owner.
    Ephemeral(CustomKind),
    /// Binds a Pod that never restarts to its node, and replaces it unless the node is cordoned.
    NodeProcess(CustomKind),
    /// Runs one Pod that never restarts, and replaces that Pod when it exits.
    VirtualMachine(CustomKind),
    /// The Pod has no controller, and is never replaced.
    Nobody,
}

impl Owner {
    pub(crate) fn runs_to_completion(self) -> bool {
        matches!(self, Self::Job | Self::Ephemeral(_))
    }

    pub(crate) fn restarts_containers(self) -> bool {
        !self.runs_to_completion()
            && !matches!(self, Self::NodeProcess(_) | Self::VirtualMachine(_))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Placement {
    #[default]
    Anywhere,
    /// A required anti-affinity allows one Pod per node.
    OnePerNode,
    /// A `nodeSelector` matches only the node of the first replica.
    OneNode,
    /// Each Pod requests one unit of a node's limited capacity.
    Large,
    /// Only the nodes on which the Pods start are large enough, which the API does not show.
    Oversized,
    /// The template names the node of the first replica, so the Pods ignore a cordon.
    NodeName,
    /// The Pods gather on the node of the first replica, or else on the last node.
    Packed,
}

/// Something unusual in the manifest of an application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Feature {
    ToleratesControlPlane,
    /// The Pods tolerate every taint, including that of a cordon.
    ToleratesAll,
    /// The Pods have a `system-*-critical` priority class.
    Critical,
    /// The first Pod has a finalizer that nobody removes.
    StuckFinalizer,
    /// The StatefulSet has `podManagementPolicy: Parallel`.
    ParallelStart,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Storage {
    EmptyDir,
    /// Has a node affinity.
    Local,
    /// Is mounted without an attachment, on any number of nodes.
    Nfs,
    /// Is attached to one node at a time. Longhorn provides the volume, if the cluster has
    /// Longhorn.
    Attached,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PdbLimit {
    MaxUnavailable(usize),
    MinAvailable(usize),
    MinPercent(usize),
}

/// How the containers of an application start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Startup {
    #[default]
    Fast,
    /// Takes longer than the reboot of a worker.
    Slow,
    /// Takes this long. A drain counts as stalled after 90 seconds.
    Seconds(Seconds),
    /// The containers always crash, even before the upgrade.
    Never,
}

/// What happens to an application when the first node has booted a new image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change {
    /// It gets a new template, and has the default strategy.
    Rolled,
    /// Like `Rolled`, with `maxUnavailable: 1`.
    RolledEagerly,
    /// It loses one replica.
    ScaledDown,
}

/// An update of a StatefulSet that only its last Pod has got when the upgrade starts.
///
/// <https://kubernetes.io/docs/concepts/workloads/controllers/statefulset/#update-strategies>
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Update {
    /// The new template crashes, and every replacement gets it.
    Stuck,
    /// The new template works, and every replacement gets it.
    OnDelete,
    /// A partition limits the new template to the last Pod.
    Canary,
    /// Like `Canary`, and the new template crashes.
    BrokenCanary,
}

/// What an application is to the rest of the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Function {
    #[default]
    Ordinary,
    /// A critical Pod of the distribution, which tolerates the control-plane taint.
    Addon,
    /// While it has no serving Pod, only its own namespace and `kube-system` can get new Pods.
    Webhook,
    InstanceManager,
    CsiAttacher,
    Postgres,
    PostgresPlugin,
    Monitor,
    Osd,
    /// Cannot start while its database, which is the next application, has no serving primary.
    Client,
    /// A database whose PDB covers only the primary, and belongs to no custom resource.
    Patroni,
    /// Serves the critical Pods on its node, although the API shows no volume of theirs.
    VolumeEngine,
}

impl Function {
    /// Returns `true` if Pods with this function do not become Ready without the API server.
    pub(crate) fn needs_api_server(self) -> bool {
        matches!(
            self,
            Self::Addon | Self::Webhook | Self::CsiAttacher | Self::Postgres | Self::PostgresPlugin
        )
    }
}

/// The `unhealthyPodEvictionPolicy` of a PDB: whether a Pod can be evicted that is running but not
/// Ready.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) enum UnhealthyPods {
    #[default]
    IfHealthyBudget,
    AlwaysAllow,
}

/// What becomes of a Pod that is meant to keep running, never restarts, and does not work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum BrokenPods {
    #[default]
    StayUnready,
    /// It ends `Failed`, and its owner replaces it after a back-off.
    Fail,
}

/// Longhorn's `node-drain-policy`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DrainPolicy {
    #[default]
    BlockIfContainsLastReplica,
    AlwaysAllow,
}

/// The eviction of a serving Pod.
#[derive(Clone, Debug)]
pub(crate) struct Eviction {
    pub(crate) app: usize,
    pub(crate) node: String,
    /// The number of the application's serving Pods on `node`, including the evicted Pod.
    pub(crate) serving_here: usize,
    pub(crate) serving_elsewhere: usize,
    /// The number of the application's Pods without a node.
    pub(crate) unscheduled: usize,
}

#[derive(Clone, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct App {
    pub(crate) name: String,
    pub(crate) namespace: &'static str,
    pub(crate) owner: Owner,
    pub(crate) function: Function,
    /// The node on which each replica starts.
    pub(crate) nodes: Vec<&'static str>,
    pub(crate) placement: Placement,
    pub(crate) storage: Option<Storage>,
    pub(crate) feature: Option<Feature>,
    /// The PDB that its user has written.
    pub(crate) pdb: Option<PdbLimit>,
    pub(crate) unhealthy_pods: UnhealthyPods,
    pub(crate) startup: Startup,
    /// Whether a node that has not run the application needs minutes to pull its image.
    pub(crate) has_large_image: bool,
    /// Whether it has `imagePullPolicy: Always`.
    pub(crate) pulls_always: bool,
    pub(crate) change: Option<Change>,
    /// Time from the first boot of an image until `change` happens.
    pub(crate) change_delay: Seconds,
    pub(crate) update: Option<Update>,
    /// Whether the upgrade has a health check on its owner.
    pub(crate) has_health_check: bool,
    /// Whether a large Pod that finds no room preempts one of another application.
    pub(crate) preempts: bool,
    /// What the bad image does to the application.
    pub(crate) harm: Option<Harm>,
}

/// How the bad image keeps the Pods of an application from becoming Ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Harm {
    /// They crash on a node that runs the image.
    Crash,
    /// They are Ready there at once, but exit after half a minute each time.
    LateCrash,
    /// They are Ready there for a few seconds, and never again.
    BrieflyReady,
    /// They cannot mount their volume there.
    NoMount,
    /// They are not scheduled there.
    NoDevice,
    /// The template that comes with the image crashes on every node.
    BadTemplate,
    /// They crash on every node while a control-plane node runs the image.
    BadControlPlane,
    /// They behave as with `LateCrash` on every node while a control-plane node runs the image.
    LateCrashEverywhere,
    /// They crash on every node while a Pod of their database runs on the image, and stays Ready.
    BadDatabase,
    /// A node that runs the image cannot pull theirs.
    NoPull(PullError),
}

impl Harm {
    /// Returns `true` if the Pods work between their crashes.
    pub(crate) fn is_late_crash(self) -> bool {
        matches!(self, Self::LateCrash | Self::LateCrashEverywhere)
    }
}

impl App {
    /// Returns the name of a replica's PVC, which is also the name of its PersistentVolume.
    pub(crate) fn pvc_name(&self, ordinal: usize) -> Option<String> {
        match self.storage? {
            Storage::EmptyDir => None,
            _ => Some(format!("data-{}-{ordinal}", self.name)),
        }
    }

    /// Returns the number of distinct replicas. The Pods of a Deployment all have the ordinal 0.
    pub(crate) fn ordinals(&self) -> usize {
        match self.owner {
            Owner::Deployment => 1,
            _ => self.nodes.len(),
        }
    }

    /// Returns the revision with which a replica starts.
    pub(crate) fn first_revision(&self, ordinal: usize) -> usize {
        (self.update.is_some() && ordinal + 1 == self.nodes.len()).into()
    }

    /// Returns the revision of a Pod that replaces the one with this ordinal.
    pub(crate) fn next_revision(&self, ordinal: usize) -> usize {
        match self.update {
            Some(Update::Stuck | Update::OnDelete) => 1,
            _ => self.first_revision(ordinal),
        }
    }

    /// Returns `true` if the Pods with the template of its [`Update`] crash.
    pub(crate) fn has_broken_update(&self) -> bool {
        matches!(self.update, Some(Update::Stuck | Update::BrokenCanary))
    }

    /// Returns `true` if the Pods are created with a `nodeName`.
    pub(crate) fn bypasses_scheduler(&self) -> bool {
        matches!(self.owner, Owner::DaemonSet | Owner::NodeProcess(_))
            || self.placement == Placement::NodeName
    }

    /// Returns the only node on which a replica can run, if there is just one.
    pub(crate) fn pin(&self, ordinal: usize) -> Option<&'static str> {
        let is_pinned = self.placement == Placement::OneNode
            || self.storage == Some(Storage::Local)
            || self.bypasses_scheduler();
        is_pinned.then(|| self.nodes[ordinal])
    }
}

/// Identifies a Pod within the applications of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Replica {
    /// The index in [`Apps::all`].
    pub(crate) app: usize,
    pub(crate) ordinal: usize,
    /// The template of its Deployment: the number of new images that had booted when it was made.
    /// In a StatefulSet, it is 1 for the template of an [`Update`].
    pub(crate) revision: usize,
}

/// A PDB as its user or its operator wants it now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pdb {
    pub(crate) name: String,
    /// The applications whose Pods it selects.
    pub(crate) apps: Vec<usize>,
    /// The value of the label `role` that the selected Pods must have.
    pub(crate) role: Option<&'static str>,
    pub(crate) limit: PdbLimit,
    pub(crate) owner: Option<CustomKind>,
}

/// What the controller of an application knows.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scale {
    pub(crate) replicas: usize,
    /// The replicas of each ReplicaSet, by revision. The last one is current.
    pub(crate) sets: Vec<usize>,
    /// The number of Pods that it has created.
    pub(crate) created: usize,
    /// The number of Pods that it has replaced because they had crashed.
    pub(crate) crashes: Seconds,
    /// Since when the application has had a serving Pod.
    pub(crate) serving_since: Option<Seconds>,
    /// Since when the replica with the ordinal 0 has been serving.
    pub(crate) first_serving_since: Option<Seconds>,
    /// The evictions from which the application has not recovered.
    pub(crate) loss: Option<Loss>,
    /// Until when the replicas with the ordinal 0 crash, for a reason outside the cluster.
    pub(crate) outage_end: Seconds,
    /// The revisions whose Pods crash.
    pub(crate) crashing_revisions: Vec<usize>,
    /// The revisions whose image does not exist.
    pub(crate) wrong_tags: Vec<usize>,
    /// Until when the registry lacks the application's image.
    pub(crate) image_missing_until: Seconds,
    /// The ordinal of a database's primary.
    pub(crate) primary: usize,
    /// The ordinal of the previous primary, and the time at which it is back as a replica.
    pub(crate) demoted: Option<(usize, Seconds)>,
}

/// The serving Pods that the operator has evicted since an application was last whole.
#[derive(Clone, Debug)]
pub(crate) struct Loss {
    /// The node of the first eviction.
    pub(crate) node: String,
    /// The number of serving Pods before that eviction.
    pub(crate) serving_before: usize,
    /// Since when Kubernetes has been refusing to create a replacement.
    pub(crate) refused_since: Option<Seconds>,
}

/// What a node does with its Pods when it reboots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Shutdown {
    /// Nothing. Their containers restart after the boot.
    #[default]
    Abrupt,
    /// The kubelet ends them, and their controllers have to replace them.
    Graceful,
}

/// The applications of a cluster.
#[derive(Default)]
pub(crate) struct Apps {
    pub(crate) all: Vec<App>,
    /// The state of each application's controller, in the order of `all`.
    pub(crate) scales: Vec<Scale>,
    pub(crate) pdbs: Vec<Pdb>,
    /// The node to which each volume is attached.
    pub(crate) attachments: BTreeMap<String, String>,
    /// When the pull of a large image ends, by node and application.
    pub(crate) pulls: BTreeMap<(String, usize), Seconds>,
    /// The images that nodes have, each as its application, its revision and the node.
    pub(crate) pulled: BTreeSet<(usize, usize, String)>,
    /// Until when the registry of the applications rejects pulls.
    pub(crate) rate_limit_end: Seconds,
    /// The number of large Pods that fit on a node.
    pub(crate) capacity: usize,
    /// The nodes on which an administrator has put a taint.
    pub(crate) tainted_by_hand: BTreeSet<String>,
    /// The number of replicas of each Longhorn volume, if the cluster has Longhorn.
    pub(crate) longhorn_copies: Option<usize>,
    pub(crate) longhorn_policy: DrainPolicy,
    /// The node on which Rook currently allows OSDs to be down.
    pub(crate) draining_host: Option<&'static str>,
    /// Time from the start of a storage daemon until its data has caught up.
    pub(crate) storage_recovery: Seconds,
    /// A further namespace that needs no webhook.
    pub(crate) exempt_namespace: Option<&'static str>,
    pub(crate) broken_pods: BrokenPods,
    pub(crate) shutdown: Shutdown,
    /// The seconds by which each reboot advances the clock of its node.
    pub(crate) boot_clock_error: i64,
    /// Maps each new image that any node has booted to the time of its first boot.
    pub(crate) images: BTreeMap<String, Seconds>,
    /// Whether a control-plane node has returned from the new image to the old one. k3s applies its
    /// bundled addons at each start, so they return too.
    pub(crate) has_reverted_addons: bool,
    /// The operator's evictions, in their order.
    pub(crate) evictions: Vec<Eviction>,
    /// When each application first had no serving Pod, after the upgrade had been requested.
    pub(crate) outages: BTreeMap<usize, Seconds>,
    /// The applications that were healthy on several nodes when a reboot ended one of their Pods.
    pub(crate) cut_off: Vec<usize>,
}
