//! Whether a node has a Kubernetes datastore, and whether its previous image can read it.

use api_types::agent::NodeRole;
use kairos_host::release::Release;
use kairos_host::root::HostRoot;
use kairos_host::version::KubernetesMinor;

/// Directories in /var/lib that identify a node with a datastore, regardless of its labels.
const DATASTORES: [&str; 5] = [
    "etcd/member",
    "k0s/etcd",
    "k0s/db",
    "rancher/k3s/server/db",
    "rancher/rke2/server/db",
];

/// A return to an older minor version of Kubernetes, which may not read the datastore.
pub(crate) struct Downgrade {
    pub(crate) current: KubernetesMinor,
    pub(crate) previous: KubernetesMinor,
}

/// Returns `true` if the node has a datastore, by its role or by its files.
pub(crate) fn has_datastore(host: &HostRoot, role: NodeRole) -> bool {
    role == NodeRole::ControlPlane
        || DATASTORES
            .iter()
            .any(|path| host.exists(&format!("var/lib/{path}")))
}

/// Returns both minor versions of Kubernetes if that of the passive image is older.
pub(crate) fn kubernetes_downgrade(running: &Release, passive: &Release) -> Option<Downgrade> {
    let current = running.kubernetes_minor()?;
    let previous = passive.kubernetes_minor()?;
    (previous < current).then_some(Downgrade { current, previous })
}
