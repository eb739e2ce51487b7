//! The kinds of workloads.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Profile {
    /// A Deployment whose PDB allows one Pod to be unavailable.
    Web,
    /// Like `Web`, and tolerates the control-plane taint.
    Dns,
    Daemon,
    /// A Deployment without a PDB.
    Batch,
    /// A Deployment whose PDB allows no eviction.
    Unevictable,
    /// A Pod without a controller.
    Bare,
    /// Tolerates every taint, so that its replacement returns to the cordoned node.
    Tolerant,
    /// Has a finalizer that nobody removes.
    Stuck,
    /// A database whose PDB covers only the primary, which moves away from a cordoned node.
    Database,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Workload {
    pub(crate) profile: Profile,
    pub(crate) replicas: usize,
    /// The node that its Pods prefer.
    pub(crate) home: &'static str,
}

impl Profile {
    pub(crate) fn app(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}
