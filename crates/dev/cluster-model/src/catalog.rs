//! The catalog of software that users run, from which clusters are generated.
//!
//! An entry models only what can change the result of a drain or an upgrade, and cites its source.
//! The submodules simulate the operators that react to a cordon, an eviction or a reboot.

mod cloudnative_pg;
mod longhorn;
mod patroni;
mod rook;
mod volume_engine;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::state::app::{
    App, Change, Function, Owner, Pdb, PdbLimit, Placement, Startup, Storage, Update,
};
use crate::world::World;

const POD_SET: Owner = Owner::Custom(("core.strimzi.io/v1beta2", "StrimziPodSet"));

/// Something that a user installs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Entry {
    /// CoreDNS with one replica and `maxUnavailable: 1`, Traefik, and the DaemonSet of its load
    /// balancer. Each control-plane node applies its own manifests whenever it starts. The other
    /// addons behave like Traefik.
    ///
    /// <https://github.com/k3s-io/k3s/blob/main/manifests/coredns.yaml>,
    /// <https://docs.k3s.io/installation/packaged-components>,
    /// <https://docs.k3s.io/networking/networking-services>
    K3s { host: usize },
    /// CoreDNS and a network DaemonSet. With two to ten nodes, CoreDNS has two replicas, a required
    /// anti-affinity, `maxUnavailable: 1` and a PDB of 50 %.
    ///
    /// <https://github.com/k0sproject/k0s/blob/dff90cee9a/pkg/component/controller/coredns.go>
    K0s { host: usize },
    /// Longhorn, with this number of replicas of each volume.
    Longhorn { copies: usize },
    /// Rook with three monitors, and this number of OSDs on each of three nodes.
    Rook { osds: usize },
    /// A cluster of `CloudNativePG`, whose first replica is the primary.
    Postgres(Pods),
    /// A plugin that `CloudNativePG` needs to reconcile any cluster. While the plugin is down,
    /// there is no switchover.
    ///
    /// <https://github.com/cloudnative-pg/cloudnative-pg/blob/a95a534db/internal/controller/cluster_controller.go>
    PostgresPlugin(Pods),
    /// Kafka brokers of Strimzi. They belong to a custom resource, and a PDB keeps all but one.
    ///
    /// <https://strimzi.io/docs/operators/latest/configuring.html#type-PodDisruptionBudgetTemplate-reference>
    Brokers(Pods),
    /// Kafka Connect workers of Strimzi: a custom resource that an autoscaler scales down by one
    /// Pod during the upgrade.
    ///
    /// <https://strimzi.io/docs/operators/latest/configuring.html#type-KafkaConnectSpec-reference>
    Connectors(Pods),
    /// Virtual machines of `KubeVirt` with `runStrategy: Always` and without live migration. Each
    /// has one Pod that never restarts, and gets a new one after an eviction or a crash.
    ///
    /// <https://kubevirt.io/user-guide/compute/run_strategies/>,
    /// <https://kubevirt.io/user-guide/cluster_admin/node_maintenance/>
    VirtualMachines(Pods),
    /// A Deployment that exits at its start unless its database answers, as Gitea does after
    /// `DB_RETRIES` attempts. A Pod that has started stays Ready. The database is a StatefulSet,
    /// whose first replica is the primary. Further replicas are standbys that no client can use. A
    /// client with an [`Update`] is a StatefulSet too.
    ///
    /// <https://docs.gitea.com/administration/config-cheat-sheet#database-database>
    WithDatabase { client: Pods, database: Pods },
    /// One Deployment for each Pod, on a slow line. Each has its own image, and the kubelet pulls
    /// one image at a time.
    ///
    /// <https://kubernetes.io/docs/concepts/containers/images/#serial-and-parallel-image-pulls>
    LargeImages(Pods),
    /// An admission webhook on Pods that fails closed, which is the default. As Kubernetes advises,
    /// it exempts its own namespace and `kube-system`.
    ///
    /// <https://kubernetes.io/docs/concepts/cluster-administration/admission-webhooks-good-practices/>
    Webhook(Pods),
    /// CI runners of the Actions Runner Controller. Each Pod belongs to its own `EphemeralRunner`,
    /// runs one job, and is replaced.
    ///
    /// <https://github.com/actions/actions-runner-controller/blob/master/docs/gha-runner-scale-set-controller/README.md>
    Runners(Pods),
    /// A Job that is running when the upgrade starts. It may have a PDB, which needs an integer
    /// `minAvailable` and makes a drain wait for its end.
    ///
    /// <https://kubernetes.io/docs/tasks/run-application/configure-pdb/#arbitrary-controllers-and-selectors>
    Job(Pods),
    /// <https://kubernetes.io/docs/concepts/workloads/controllers/deployment/>
    Deployment(Pods),
    /// <https://kubernetes.io/docs/concepts/workloads/controllers/statefulset/>
    StatefulSet(Pods),
    /// <https://kubernetes.io/docs/concepts/workloads/controllers/daemonset/>
    DaemonSet(Pods),
}

/// What a user chooses for the Pods of an entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Pods {
    /// Where each replica starts: an index into the untainted nodes, which wraps around.
    pub(crate) hosts: Vec<usize>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) placement: Placement,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) storage: Option<Storage>,
    #[serde(rename = "budget", skip_serializing_if = "is_default")]
    pub(crate) pdb: Option<PdbLimit>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) startup: Startup,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) change: Option<Change>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) update: Option<Update>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) preempts: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) pulls_always: bool,
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Pods {
    fn app(&self, name: String, owner: Owner, hosts: &[&'static str]) -> App {
        let mut nodes = Vec::new();
        for index in &self.hosts {
            let node = hosts[index % hosts.len()];
            match self.placement {
                Placement::OnePerNode if nodes.contains(&node) => {}
                Placement::OneNode => nodes.push(nodes.first().copied().unwrap_or(node)),
                _ => nodes.push(node),
            }
        }
        App {
            name,
            namespace: "shop",
            owner,
            nodes,
            placement: self.placement,
            storage: self.storage,
            pdb: self.pdb,
            startup: self.startup,
            change: self.change,
            update: self.update,
            preempts: self.preempts,
            pulls_always: self.pulls_always,
            ..App::default()
        }
    }
}

fn one_app_per_pod(all: &App) -> Vec<App> {
    let single = |(index, &node)| App {
        name: format!("{}-{index}", all.name),
        nodes: vec![node],
        ..all.clone()
    };
    all.nodes.iter().enumerate().map(single).collect()
}

fn addon(name: &str, owner: Owner, nodes: &[&'static str], change: Option<Change>) -> App {
    App {
        name: name.to_owned(),
        namespace: "kube-system",
        owner,
        function: Function::Addon,
        nodes: nodes.to_vec(),
        change,
        ..App::default()
    }
}

impl Entry {
    /// Returns the applications of this entry. `id` makes their names unique, and `hosts` are the
    /// `nodes` without a taint.
    pub(crate) fn apps(
        &self,
        id: usize,
        nodes: &[&'static str],
        hosts: &[&'static str],
    ) -> Vec<App> {
        let node = |index: usize| nodes[index % nodes.len()];
        let app = |pods: &Pods, name: &str, owner| pods.app(format!("{name}{id}"), owner, hosts);
        let deployment =
            |name, nodes: &[_], change| addon(name, Owner::Deployment, nodes, Some(change));
        match self {
            Self::K3s { host } => vec![
                deployment("coredns", &[node(*host)], Change::RolledEagerly),
                deployment("traefik", &[node(host + 1)], Change::Rolled),
                addon("svclb", Owner::DaemonSet, nodes, None),
            ],
            Self::K0s { host } => {
                let dns = if nodes.len() == 1 {
                    deployment("coredns", nodes, Change::Rolled)
                } else {
                    App {
                        placement: Placement::OnePerNode,
                        pdb: Some(PdbLimit::MinPercent(50)),
                        ..deployment(
                            "coredns",
                            &[node(*host), node(host + 1)],
                            Change::RolledEagerly,
                        )
                    }
                };
                vec![dns, addon("kube-router", Owner::DaemonSet, nodes, None)]
            }
            Self::Longhorn { .. } => longhorn::apps(hosts),
            Self::Rook { osds } => rook::apps(*osds, hosts),
            Self::Postgres(pods) => vec![App {
                function: Function::Postgres,
                ..app(pods, "postgres", Owner::Custom(cloudnative_pg::CLUSTER))
            }],
            Self::PostgresPlugin(pods) => vec![App {
                function: Function::PostgresPlugin,
                ..app(pods, "plugin", Owner::Deployment)
            }],
            Self::Brokers(pods) => {
                let mut brokers = app(pods, "kafka", POD_SET);
                brokers.pdb = Some(PdbLimit::MinAvailable(brokers.nodes.len() - 1));
                vec![brokers]
            }
            Self::Connectors(pods) => vec![App {
                change: Some(Change::ScaledDown),
                ..app(pods, "connect", POD_SET)
            }],
            Self::VirtualMachines(pods) => {
                let owner = Owner::VirtualMachine(("kubevirt.io/v1", "VirtualMachineInstance"));
                one_app_per_pod(&app(pods, "vm", owner))
            }
            Self::LargeImages(pods) => one_app_per_pod(&App {
                has_large_image: true,
                ..app(pods, "large", Owner::Deployment)
            }),
            Self::WithDatabase { client, database } => {
                let owner = match client.update {
                    Some(_) => Owner::StatefulSet,
                    None => Owner::Deployment,
                };
                let client = App {
                    function: Function::Client,
                    ..app(client, "client", owner)
                };
                vec![client, app(database, "db", Owner::StatefulSet)]
            }
            Self::Webhook(pods) => vec![App {
                namespace: "policy",
                function: Function::Webhook,
                ..app(pods, "webhook", Owner::Deployment)
            }],
            Self::Runners(pods) => {
                let owner = Owner::Ephemeral(("actions.github.com/v1alpha1", "EphemeralRunner"));
                vec![app(pods, "runner", owner)]
            }
            Self::Job(pods) => vec![app(pods, "job", Owner::Job)],
            Self::Deployment(pods) => vec![app(pods, "web", Owner::Deployment)],
            Self::StatefulSet(pods) => vec![app(pods, "db", Owner::StatefulSet)],
            Self::DaemonSet(pods) => vec![app(pods, "agent", Owner::DaemonSet)],
        }
    }

    pub(crate) fn pods_mut(&mut self) -> Vec<&mut Pods> {
        match self {
            Self::K3s { .. } | Self::K0s { .. } | Self::Longhorn { .. } | Self::Rook { .. } => {
                Vec::new()
            }
            Self::WithDatabase { client, database } => vec![client, database],
            Self::Postgres(pods)
            | Self::PostgresPlugin(pods)
            | Self::Brokers(pods)
            | Self::Connectors(pods)
            | Self::VirtualMachines(pods)
            | Self::LargeImages(pods)
            | Self::Webhook(pods)
            | Self::Runners(pods)
            | Self::Job(pods)
            | Self::Deployment(pods)
            | Self::StatefulSet(pods)
            | Self::DaemonSet(pods) => vec![pods],
        }
    }

    /// Returns the health check that our guides recommend for this entry.
    pub(crate) fn health_check(&self) -> Option<Value> {
        match self {
            Self::Longhorn { .. } => Some(longhorn::health_check()),
            Self::Rook { .. } => Some(rook::health_check()),
            _ => None,
        }
    }
}

impl World {
    /// Runs each operator for one tick. Returns the PDBs that the operators manage.
    pub(crate) fn run_operators(&mut self) -> Vec<Pdb> {
        [
            self.run_longhorn(),
            self.run_rook(),
            self.run_cloudnative_pg(),
            self.run_patroni(),
            self.run_volume_engines(),
        ]
        .concat()
    }

    /// Returns `true` if neither Longhorn nor Ceph is missing a replica.
    pub(crate) fn is_storage_healthy(&self) -> bool {
        self.is_longhorn_healthy() && self.is_ceph_healthy()
    }
}
