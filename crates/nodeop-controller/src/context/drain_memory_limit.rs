//! Bounds the memory of all drains together. A tenant can create any number of Pods and
//! PodDisruptionBudgets, and many nodes may be drained at once.
//!
//! A plan first gets one of several small reservations, which is enough for an ordinary node. If
//! its objects do not fit, it drops them and queues for the only large one. So the Pods of one
//! tenant delay only the nodes that are also unusually large.

use std::sync::Arc;

use kube::ResourceExt as _;
use serde::Serialize;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::state::unreadable::Unreadable;

/// Number of small reservations.
pub(crate) const SMALL_RESERVATIONS: usize = 8;
/// Enough for the default maximum of 110 Pods per node, with their PDBs.
const SMALL_BYTES: usize = 3 << 20;
const LARGE_BYTES: usize = 32 << 20;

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

fn estimate_bytes<K: Serialize>(object: &K) -> usize {
    /// Each short string has a header and an allocation of its own.
    const BYTES_PER_JSON_BYTE: usize = 4;
    let json_bytes = serde_json::to_vec(object).map_or(0, |json| json.len());
    size_of::<K>() + BYTES_PER_JSON_BYTE * json_bytes
}
