//! The description of a generated cluster, and the [`World`] that is built from it.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::remedy::KnownLimitation;
use crate::catalog::{Entry, is_default};
use crate::scenario::{NAMESPACE, Operation, Scenario, Shape};
use crate::setting::Setting;
use crate::state::app::{
    App, BrokenPods, DrainPolicy, Function, Harm, Placement, Shutdown, Storage,
};
use crate::state::faults::RequestFault;
use crate::state::machine::Role;
use crate::state::pull::PullError;
use crate::store::Kind;
use crate::time::Seconds;
use crate::world::{Actor, World};

/// Time in which storage recovers, unless the cluster says otherwise.
const STORAGE_RECOVERY: Seconds = 30;
/// Time from the boot of the first control-plane node until a late addon rolls out. The node's soak
/// is over by then.
const ADDON_DELAY: Seconds = 60;

/// Nodes, what runs on them, and how they are upgraded. It is printed and parsed as one line of
/// JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cluster {
    pub(super) control_plane: usize,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) workers: usize,
    /// Whether the control plane has a taint. Without workers, it never does.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) tainted: bool,
    /// The index of an untainted node that its administrator has cordoned.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) cordoned: Option<usize>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) shutdown: Shutdown,
    /// The number of further large Pods that fit on the fullest node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) spare_capacity: usize,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) concurrency: Option<usize>,
    /// Whether the upgrade has the health checks that our guides recommend.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) health_checks: bool,
    /// The seconds by which the clock of a node is ahead after a reboot, as without a battery.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) boot_clock_error: i64,
    /// Time that Longhorn and Ceph need after a restart, if they are slow.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) storage_recovery: Option<Seconds>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) longhorn_policy: DrainPolicy,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) timeouts: Timeouts,
    /// A fault that occurs once in each upgrade.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) fault: Option<RequestFault>,
    /// The known limitations whose workarounds the administrator applies.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) remedies: Vec<KnownLimitation>,
    /// Whether the upgrade with a good image has to complete even if `kubectl drain` does not.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) must_complete: bool,
    pub(super) entries: Vec<Entry>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) defect: Option<Defect>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) broken_pods: BrokenPods,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) fix: Fix,
}

/// The timeouts of the upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Timeouts {
    pub(super) workload: Seconds,
    pub(super) drain: Seconds,
}

impl Timeouts {
    pub(super) fn doubled(self) -> Self {
        Self {
            workload: 2 * self.workload,
            drain: 2 * self.drain,
        }
    }

    /// Returns the longest time that a drain and the wait for its replacements can take.
    pub(super) fn total(self) -> Seconds {
        self.workload + self.drain
    }
}

/// These timeouts suffice unless something takes minutes to start. The operator's longer defaults
/// would slow the test down with polling.
impl Default for Timeouts {
    fn default() -> Self {
        Self {
            workload: 300,
            drain: 600,
        }
    }
}

/// The image that the administrator sets after a bad one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Fix {
    #[default]
    NewerImage,
    PreviousImage,
}

/// What is wrong with the bad image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Defect {
    DoesNotBoot,
    FailsVerification,
    /// The image lacks a tool or a kernel module for network volumes.
    BreaksVolumes,
    /// The applications of the first catalog entry crash on the image.
    BreaksFirstEntry,
    /// They crash on every node while a control-plane node runs the image.
    ///
    /// <https://github.com/k3s-io/k3s/issues/9223>
    BreaksFirstEntryEverywhere,
    /// They have no readiness probe, and crash only after half a minute.
    ///
    /// <https://github.com/k3s-io/k3s/issues/1626>
    CrashesFirstEntryLate,
    /// The image lacks a device that the applications of the first catalog entry need to be
    /// scheduled.
    LosesDevice,
    /// The image's version of CoreDNS does not start.
    BreaksAddon,
    /// Like `BreaksAddon`, but CoreDNS rolls out only after the soak of the first control-plane
    /// node.
    BreaksLateAddon,
    /// Longhorn's instance managers crash on the image, but Longhorn's DaemonSet does not.
    BreaksInstanceManagers,
    /// The kubelet is Ready, but no container starts. Only unattended upgrades get this defect and
    /// the next, because they need the watchdog.
    StartsNoPod,
    /// Services are not routed, so Pods that need the API server crash.
    CutsOffApi,
    /// The node cannot resolve the names of registries. Only busy clusters get this defect and the
    /// following ones.
    BreaksDns,
    /// The image lacks the certificate authority of the registries.
    BreaksCertificates,
    /// Like `CrashesFirstEntryLate`, on every node while a control-plane node runs the image.
    CrashesFirstEntryLateEverywhere,
    /// The database of the first entry stays Ready on the image, but its clients cannot reach it.
    BreaksDatabaseService,
}

impl Defect {
    pub(super) fn pull_error(self) -> Option<PullError> {
        match self {
            Self::BreaksDns => Some(PullError::Dns),
            Self::BreaksCertificates => Some(PullError::Certificate),
            _ => None,
        }
    }

    fn harm(self, entry: usize, app: &App) -> Option<Harm> {
        let has_network_volume = matches!(app.storage, Some(Storage::Nfs | Storage::Attached));
        match self {
            Self::BreaksVolumes if has_network_volume => Some(Harm::NoMount),
            Self::BreaksFirstEntry if entry == 0 => Some(Harm::Crash),
            Self::BreaksFirstEntryEverywhere if entry == 0 => Some(Harm::BadControlPlane),
            Self::CrashesFirstEntryLate if entry == 0 => Some(Harm::LateCrash),
            Self::LosesDevice if entry == 0 => Some(Harm::NoDevice),
            Self::BreaksAddon | Self::BreaksLateAddon if app.name == "coredns" => {
                Some(Harm::BadTemplate)
            }
            Self::BreaksInstanceManagers if app.function == Function::InstanceManager => {
                Some(Harm::Crash)
            }
            Self::CutsOffApi if app.function.needs_api_server() => Some(Harm::Crash),
            Self::CrashesFirstEntryLateEverywhere if entry == 0 => Some(Harm::LateCrashEverywhere),
            Self::BreaksDatabaseService if entry == 0 && app.function == Function::Client => {
                Some(Harm::BadDatabase)
            }
            _ => self.pull_error().map(Harm::NoPull),
        }
    }
}

impl Cluster {
    pub(super) fn shape(&self) -> Shape {
        Shape::Generated {
            control_plane: self.control_plane,
            workers: self.workers,
            is_tainted: self.tainted && self.workers > 0,
        }
    }

    /// Returns the names of the nodes, in the order in which they are upgraded.
    pub fn nodes(&self) -> Vec<&'static str> {
        self.shape().nodes().iter().map(|(name, _)| *name).collect()
    }

    /// Returns the cluster before an upgrade whose image has this defect.
    pub(super) fn world(&self, defect: Option<Defect>) -> World {
        let setting = match defect {
            Some(Defect::DoesNotBoot) => Setting::ImageDoesNotBoot,
            Some(Defect::FailsVerification) => Setting::ImageFailsVerification,
            Some(Defect::StartsNoPod) => Setting::ImageStartsNoPod,
            Some(Defect::CutsOffApi) => Setting::ImageCutsOffApi,
            _ => Setting::Basic,
        };
        let scenario = Scenario::new(
            Operation::Upgrade,
            self.shape(),
            Role::ControlPlane,
            setting,
        );
        let mut world = World::without_workloads(&scenario);
        // The comparison creates the upgrade and checks its failures, so the script does neither.
        world.script.has_main = true;
        world.script.may_fail_a_node = true;
        // The scheduler may have put the operator on any node. This choice needs no further random
        // number, which would change all generated clusters.
        let nodes = self.nodes();
        world.operator_node = nodes[self.entries.len() % nodes.len()];
        world.apps.shutdown = self.shutdown;
        world.apps.boot_clock_error = self.boot_clock_error;
        world.apps.storage_recovery = self.storage_recovery.unwrap_or(STORAGE_RECOVERY);
        world.apps.longhorn_policy = self.longhorn_policy;
        world.apps.broken_pods = self.broken_pods;
        world.apps.exempt_namespace = self
            .remedies
            .contains(&KnownLimitation::BrokenWebhook)
            .then_some(NAMESPACE);
        let hosts = self.shape().untainted();
        let mut large = Vec::new();
        for (index, entry) in self.entries.iter().enumerate() {
            if let Entry::Longhorn { copies } = entry {
                world.apps.longhorn_copies = Some(*copies);
            }
            for mut app in entry.apps(index, &self.nodes(), &hosts) {
                app.harm = defect.and_then(|defect| defect.harm(index, &app));
                if app.harm.is_some() && defect == Some(Defect::BreaksLateAddon) {
                    app.change_delay = ADDON_DELAY;
                }
                for limit in &self.remedies {
                    limit.apply_workaround(&mut app, &hosts);
                }
                world.log(format!("{} runs on {}", app.name, app.nodes.join(", ")));
                world.add_app(&app);
                if app.placement == Placement::Large {
                    large.extend(app.nodes);
                }
            }
        }
        let load = |host| large.iter().filter(|node| *node == host).count();
        world.apps.capacity = hosts.iter().map(load).max().unwrap() + self.spare_capacity;
        if let Some(index) = self.cordoned {
            world.set_cordon(hosts[index % hosts.len()], true);
        }
        world
    }

    /// Returns the Nodes and the objects that users have applied, for a real API server.
    pub fn manifests(&self) -> Vec<Value> {
        let mut world = self.world(None);
        world.tick();
        let resources = json!({"cpu": world.apps.capacity.to_string(), "pods": "110"});
        let mut manifests = Vec::new();
        for kind in [
            Kind::Node,
            Kind::PersistentVolume,
            Kind::PersistentVolumeClaim,
            Kind::Deployment,
            Kind::StatefulSet,
            Kind::DaemonSet,
            Kind::PodDisruptionBudget,
        ] {
            for object in world.store.list(kind) {
                let mut manifest = object.to_value();
                let metadata = manifest["metadata"].as_object_mut().unwrap();
                metadata
                    .retain(|field, _| ["name", "namespace", "labels"].contains(&field.as_str()));
                manifest["status"] = match kind {
                    Kind::Node => json!({"allocatable": resources, "capacity": resources}),
                    _ => json!({}),
                };
                manifests.push(manifest);
            }
        }
        manifests
    }
}

impl World {
    /// Simulates `kubectl cordon` or `kubectl uncordon`.
    pub(super) fn set_cordon(&mut self, node: &str, unschedulable: bool) {
        let patch = json!({"spec": {"unschedulable": unschedulable}});
        self.log(format!("* the administrator patches {node}: {patch}"));
        self.patch(Kind::Node, node, &patch, Actor::Administrator);
    }
}

impl fmt::Display for Cluster {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&serde_json::to_string(self).unwrap())
    }
}

impl FromStr for Cluster {
    type Err = serde_json::Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        serde_json::from_str(text)
    }
}
