//! Rook on the disks of its nodes, as of <https://github.com/rook/rook/tree/d0c3b9ce6>.
//!
//! - Each monitor and each OSD is a Deployment with a `nodeSelector` for one node.
//! - The monitors share a PDB without an owner. It allows one to be unavailable, and none while one
//!   is out of quorum (`pkg/operator/ceph/cluster/mon/drain.go`).
//! - The OSDs share a PDB that allows one to be unavailable. Once one is down, PDBs that allow none
//!   cover the other nodes instead, until Ceph has recovered
//!   (`design/ceph/ceph-managed-disruptionbudgets.md`).
//!
//! Monitors stay on their nodes. Rook would replace one after ten minutes.

use serde_json::{Value, json};

use crate::state::app::{App, CustomKind, Function, Pdb, PdbLimit, Placement};
use crate::store::Kind;
use crate::world::World;

const CLUSTER: CustomKind = ("ceph.rook.io/v1", "CephCluster");
const NAMESPACE: &str = "rook-ceph";

pub(super) fn apps(osds: usize, hosts: &[&'static str]) -> Vec<App> {
    let mut apps = Vec::new();
    for &host in hosts.get(..3).unwrap_or_default() {
        let daemon = |name, function| App {
            name,
            namespace: NAMESPACE,
            function,
            nodes: vec![host],
            placement: Placement::OneNode,
            ..App::default()
        };
        apps.push(daemon(format!("mon-{host}"), Function::Monitor));
        apps.extend((0..osds).map(|disk| daemon(format!("osd{disk}-{host}"), Function::Osd)));
    }
    apps
}

pub(super) fn health_check() -> Value {
    json!({
        "apiVersion": CLUSTER.0, "kind": CLUSTER.1, "namespace": NAMESPACE,
        "expression": "object.status.ceph.health == 'HEALTH_OK'",
    })
}

impl World {
    fn have_recovered(&self, daemons: Function) -> bool {
        self.apps_with(daemons)
            .into_iter()
            .all(|daemon| self.has_recovered(daemon))
    }

    pub(super) fn is_ceph_healthy(&self) -> bool {
        self.have_recovered(Function::Monitor) && self.have_recovered(Function::Osd)
    }

    pub(super) fn run_rook(&mut self) -> Vec<Pdb> {
        let monitors = self.apps_with(Function::Monitor);
        if monitors.is_empty() {
            return Vec::new();
        }
        let health = if self.is_ceph_healthy() {
            "HEALTH_OK"
        } else {
            "HEALTH_WARN"
        };
        let status = json!({"ceph": {"health": health}});
        self.publish_status(Kind::CephCluster, CLUSTER.0, NAMESPACE, NAMESPACE, &status);

        let osds = self.apps_with(Function::Osd);
        if self.have_recovered(Function::Osd) {
            self.apps.draining_host = None;
        } else if self.apps.draining_host.is_none() {
            let down = osds.iter().find(|&&osd| self.serving_replicas(osd) == 0);
            self.apps.draining_host = down.map(|&osd| self.home(osd));
        }
        let pdb = |name: &str, apps: &[usize], unavailable, owner| Pdb {
            name: format!("rook-ceph-{name}"),
            apps: apps.to_vec(),
            role: None,
            limit: PdbLimit::MaxUnavailable(unavailable),
            owner,
        };
        let spare_monitors = self.have_recovered(Function::Monitor).into();
        let mut pdbs = vec![pdb("mon-pdb", &monitors, spare_monitors, None)];
        match self.apps.draining_host {
            None => pdbs.push(pdb("osd", &osds, 1, Some(CLUSTER))),
            Some(draining) => {
                for host_osds in osds.chunk_by(|&one, &next| self.home(one) == self.home(next)) {
                    let host = self.home(host_osds[0]);
                    if host != draining {
                        pdbs.push(pdb(
                            &format!("osd-host-{host}"),
                            host_osds,
                            0,
                            Some(CLUSTER),
                        ));
                    }
                }
            }
        }
        pdbs
    }
}
