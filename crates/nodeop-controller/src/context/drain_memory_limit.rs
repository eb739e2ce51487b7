//! Bounds the memory of all drains together. A tenant can create any number of Pods and
//! PodDisruptionBudgets, and many nodes may be drained at once.
//!
//! A plan first gets one of several small reservations, which is enough for an ordinary node. If
//! its objects do not fit, it drops them and queues for the only large one. So the Pods of one
//! tenant delay only the nodes that are also unusually large.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt as _;
use serde::Serialize;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::state::unreadable::Unreadable;

/// Number of small reservations.
pub(crate) const SMALL_RESERVATIONS: usize = 8;
/// Enough for the default maximum of 110 Pods per node, with their PDBs.
const SMALL_BYTES: usize = 3 << 20;
const LARGE_BYTES: usize = 32 << 20;
/// Limit of the PDBs that the nodes of one pass share.
const PDB_CACHE_BYTES: usize = 2 << 20;

/// The size of a [`Reservation`].
#[derive(Clone, Copy, Debug)]
pub(crate) enum Size {
    Small,
    Large,
}

/// The memory for the drains of all operations.
#[derive(Debug)]
pub(crate) struct DrainMemory {
    small: Arc<Semaphore>,
    large: Arc<Semaphore>,
}

impl Default for DrainMemory {
    fn default() -> Self {
        Self {
            small: Arc::new(Semaphore::new(SMALL_RESERVATIONS)),
            large: Arc::new(Semaphore::new(1)),
        }
    }
}

impl DrainMemory {
    /// Waits for a reservation, in the order of the calls.
    pub(crate) async fn reserve(&self, size: Size) -> Reservation {
        let (semaphore, max_bytes) = match size {
            Size::Small => (&self.small, SMALL_BYTES),
            Size::Large => (&self.large, LARGE_BYTES),
        };
        Reservation {
            // Only a closed semaphore fails, and these are never closed.
            _permit: Arc::clone(semaphore).acquire_owned().await.ok(),
            max_bytes,
            used_bytes: 0,
        }
    }
}

/// The memory for the objects of one drain plan. Dropping the reservation frees it for the next
/// plan.
#[derive(Debug)]
pub(crate) struct Reservation {
    _permit: Option<OwnedSemaphorePermit>,
    max_bytes: usize,
    used_bytes: usize,
}

impl Reservation {
    /// Counts an object, and fails if it does not fit. `extra_bytes` is for structs that are far
    /// larger than their JSON.
    pub(crate) fn charge<K>(&mut self, object: &K, extra_bytes: usize) -> kube::Result<()>
    where
        K: kube::Resource + Serialize,
    {
        self.used_bytes += estimate_bytes(object) + extra_bytes;
        if !self.is_exceeded() {
            return Ok(());
        }
        let cause = format!(
            "they need more than {} MiB of memory. Check for a namespace with very many or very \
             large ones, starting with {}",
            self.max_bytes >> 20,
            object.namespace().unwrap_or_default(),
        );
        Err(Unreadable(cause).into())
    }

    /// Returns `true` if an object did not fit.
    pub(crate) fn is_exceeded(&self) -> bool {
        self.used_bytes > self.max_bytes
    }
}

/// The PodDisruptionBudgets that the drains of one pass share, to save a list for each node.
#[derive(Debug, Default)]
pub(crate) struct PdbCache {
    /// The namespaces that have been listed, with all their PDBs.
    namespaces: BTreeMap<String, Vec<PodDisruptionBudget>>,
    used_bytes: usize,
}

impl PdbCache {
    /// Returns all PDBs of a namespace, if they are cached.
    pub(crate) fn get(&self, namespace: &str) -> Option<&[PodDisruptionBudget]> {
        self.namespaces.get(namespace).map(Vec::as_slice)
    }

    /// Returns an empty cache that collects the result of one list of these namespaces, limited to
    /// the room that `self` has left. Pass it to [`merge`](Self::merge) once the list is complete,
    /// so that a partial list is never used.
    pub(crate) fn for_list(&self, namespaces: &BTreeSet<String>) -> Self {
        Self {
            namespaces: namespaces
                .iter()
                .map(|name| (name.clone(), Vec::new()))
                .collect(),
            used_bytes: self.used_bytes,
        }
    }

    /// Adds a PDB. If it does not fit, its namespace is no longer cached.
    pub(crate) fn insert(&mut self, pdb: &PodDisruptionBudget) {
        let namespace = pdb.namespace().unwrap_or_default();
        let Some(pdbs) = self.namespaces.get_mut(&namespace) else {
            return;
        };
        self.used_bytes += estimate_bytes(pdb);
        pdbs.push(pdb.clone());
        if self.used_bytes > PDB_CACHE_BYTES {
            self.used_bytes -= pdbs.iter().map(estimate_bytes).sum::<usize>();
            self.namespaces.remove(&namespace);
        }
    }

    /// Adds the result of a list that started with [`for_list`](Self::for_list).
    pub(crate) fn merge(&mut self, mut listed: Self) {
        self.namespaces.append(&mut listed.namespaces);
        self.used_bytes = listed.used_bytes;
    }
}

fn estimate_bytes<K: Serialize>(object: &K) -> usize {
    /// Each short string has a header and an allocation of its own.
    const BYTES_PER_JSON_BYTE: usize = 4;
    let json_bytes = serde_json::to_vec(object).map_or(0, |json| json.len());
    size_of::<K>() + BYTES_PER_JSON_BYTE * json_bytes
}
