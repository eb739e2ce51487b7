//! Longhorn with its default `node-drain-policy`, as of
//! <https://github.com/longhorn/longhorn-manager/tree/5ddaa369f/controller>.
//!
//! - Longhorn itself is a DaemonSet.
//! - Each node has an instance manager Pod, which serves the volumes and replicas there. It never
//!   restarts, and is not created on a cordoned node (`instance_manager_controller.go`).
//! - Its PDB is removed once the node is cordoned, no volume is attached there, and each replica
//!   there has a healthy twin on a schedulable node (`canDeleteInstanceManagerPDB`).
//!   With the policy `always-allow`, the replicas do not matter.
//! - While a volume is in use, a PDB keeps one CSI attacher (`kubernetes_pdb_controller.go`).
//!
//! Replicas stay on their nodes. Longhorn would rebuild one elsewhere after ten minutes.

use serde_json::{Value, json};

use crate::state::app::{
    App, DrainPolicy, Function, Owner, Pdb, PdbLimit, Placement, Replica, Storage,
};
use crate::store::Kind;
use crate::world::World;

const API_VERSION: &str = "longhorn.io/v1beta2";
const NAMESPACE: &str = "longhorn-system";

pub(super) fn apps(hosts: &[&'static str]) -> Vec<App> {
    let manager = |&host: &&'static str| App {
        name: format!("instance-manager-{host}"),
        namespace: NAMESPACE,
        owner: Owner::NodeProcess((API_VERSION, "InstanceManager")),
        function: Function::InstanceManager,
        nodes: vec![host],
        placement: Placement::OneNode,
        ..App::default()
    };
    let attacher = App {
        name: "csi-attacher".to_owned(),
        namespace: NAMESPACE,
        function: Function::CsiAttacher,
        nodes: hosts.iter().copied().cycle().take(3).collect(),
        ..App::default()
    };
    let daemon = App {
        name: "longhorn-manager".to_owned(),
        namespace: NAMESPACE,
        owner: Owner::DaemonSet,
        nodes: hosts.to_vec(),
        ..App::default()
    };
    hosts
        .iter()
        .map(manager)
        .chain([attacher, daemon])
        .collect()
}

/// The check of `deploy/examples/three-nodes.yaml`.
pub(super) fn health_check() -> Value {
    json!({
        "apiVersion": API_VERSION, "kind": "Volume", "namespace": NAMESPACE,
        "expression": "object.status.robustness != 'degraded' && object.status.robustness != 'faulted'",
    })
}

impl World {
    /// Returns each volume with the instance managers of its replicas.
    fn longhorn_volumes(&self) -> Vec<(String, Vec<usize>)> {
        let Some(copies) = self.apps.longhorn_copies else {
            return Vec::new();
        };
        let managers = self.apps_with(Function::InstanceManager);
        let copies = copies.min(managers.len());
        let replicas = |first| {
            managers
                .iter()
                .copied()
                .cycle()
                .skip(first)
                .take(copies)
                .collect()
        };
        self.apps
            .all
            .iter()
            .filter(|app| app.storage == Some(Storage::Attached))
            .flat_map(|app| (0..app.ordinals()).filter_map(|ordinal| app.pvc_name(ordinal)))
            .enumerate()
            .map(|(index, volume)| (volume, replicas(index)))
            .collect()
    }

    /// Returns `false` if the node has a Longhorn instance manager that is not serving, so that the
    /// node cannot use attached volumes.
    pub(crate) fn has_volume_engine(&self, node: &str) -> bool {
        self.apps_with(Function::InstanceManager)
            .into_iter()
            .all(|manager| self.home(manager) != node || self.serving_replicas(manager) > 0)
    }

    /// Returns `false` if a drain has stopped all copies of this replica's volume, which only the
    /// policy `always-allow` permits.
    pub(crate) fn has_volume_replica(&self, replica: Replica) -> bool {
        if self.apps.longhorn_policy != DrainPolicy::AlwaysAllow {
            return true;
        }
        let name = self.apps.all[replica.app].pvc_name(replica.ordinal);
        self.longhorn_volumes()
            .into_iter()
            .filter(|(volume, _)| Some(volume) == name.as_ref())
            .flat_map(|(_, managers)| managers)
            .any(|manager| self.serving_replicas(manager) > 0)
    }

    fn robustness(&self, volume: &str, managers: &[usize]) -> &'static str {
        if !self.apps.attachments.contains_key(volume) {
            "unknown"
        } else if managers.iter().all(|&manager| self.has_recovered(manager)) {
            "healthy"
        } else {
            "degraded"
        }
    }

    pub(super) fn is_longhorn_healthy(&self) -> bool {
        self.longhorn_volumes()
            .iter()
            .all(|(volume, managers)| self.robustness(volume, managers) != "degraded")
    }

    pub(super) fn run_longhorn(&mut self) -> Vec<Pdb> {
        let volumes = self.longhorn_volumes();
        for (volume, managers) in &volumes {
            let status = json!({"robustness": self.robustness(volume, managers)});
            self.publish_status(Kind::Volume, API_VERSION, NAMESPACE, volume, &status);
        }
        let is_safe =
            |&manager: &usize| self.has_recovered(manager) && !self.is_cordoned(self.home(manager));
        let is_protected = |&manager: &usize| {
            let node = self.home(manager);
            let has_pdb = self.apps.pdbs.iter().any(|pdb| pdb.apps == [manager]);
            let is_needed = self
                .apps
                .attachments
                .values()
                .any(|attached_to| attached_to == node)
                || self.apps.longhorn_policy != DrainPolicy::AlwaysAllow
                    && volumes
                        .iter()
                        .any(|(_, all)| all.contains(&manager) && !all.iter().any(is_safe));
            self.serving_replicas(manager) > 0 && (!self.is_cordoned(node) || has_pdb && is_needed)
        };
        let mut protected = self.apps_with(Function::InstanceManager);
        protected.retain(is_protected);
        if !self.apps.attachments.is_empty() {
            protected.extend(self.apps_with(Function::CsiAttacher));
        }
        protected
            .into_iter()
            .map(|app| self.pdb_for_app(app, PdbLimit::MinAvailable(1)))
            .collect()
    }
}
