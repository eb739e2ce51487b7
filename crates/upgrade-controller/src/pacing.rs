//! Limits how often the owner of a large NodeOp follows its progress.
//!
//! The status of a NodeOp changes about ten times for each node. To copy one change, this
//! controller reads all entries, and an upgrade stores them all again. So each reconcile is
//! followed by a quiet period that grows with the number of entries.
//!
//! Only updates of a status have to wait. The period ends with any other change of the owner, of an
//! upgrade or of a NodeOp, such as `spec.paused`, a retry or a deletion. That includes the end of a
//! NodeOp, which is recorded in an annotation.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use operator_runtime::api::Result;
use operator_runtime::reconcile::Next;
use parking_lot::Mutex;
use tokio::time::Instant;

const QUIET_PER_ENTRY: Duration = Duration::from_millis(40);
/// Number of entries that add no quiet period.
const FREE_ENTRIES: usize = 10;
const MAX_QUIET: Duration = Duration::from_secs(20);

/// The quiet periods of owners, by UID.
#[derive(Debug, Default)]
pub(crate) struct Pacing {
    periods: Mutex<HashMap<String, QuietPeriod>>,
    /// The number of entries that each running reconcile has read.
    entries: Mutex<HashMap<String, usize>>,
}

#[derive(Clone, Copy, Debug)]
struct QuietPeriod {
    end: Instant,
    /// The result of [`hash_edits`] before the last reconcile.
    edits: u64,
}

impl Pacing {
    /// Records that the reconcile of an owner has read a NodeOp with this many entries.
    pub(crate) fn record_read(&self, owner: &ObjectMeta, entries: usize) {
        let mut all = self.entries.lock();
        let most = all.entry(uid(owner)).or_default();
        *most = entries.max(*most);
    }

    /// Runs the reconcile of an owner, or postpones it to the end of its quiet period. `edits`
    /// returns [`hash_edits`] for everything whose change ends that period.
    pub(crate) async fn run(
        &self,
        owner: &ObjectMeta,
        edits: impl Fn() -> u64,
        reconcile: impl Future<Output = Result<Next>>,
    ) -> Result<Next> {
        let uid = uid(owner);
        let period = self.periods.lock().get(&uid).copied();
        if let Some(period) = period
            && Instant::now() < period.end
            && period.edits == edits()
        {
            return Ok(Next::After(period.end - Instant::now()));
        }
        let next = reconcile.await;
        let entries = self.entries.lock().remove(&uid).unwrap_or_default();
        let entries = u32::try_from(entries.saturating_sub(FREE_ENTRIES)).unwrap_or(u32::MAX);
        let quiet = MAX_QUIET.min(QUIET_PER_ENTRY.saturating_mul(entries));
        let quiet = match next {
            Ok(Next::OnChange) => quiet,
            Ok(Next::After(delay)) => quiet.min(delay),
            Err(_) => Duration::ZERO,
        };
        let now = Instant::now();
        let mut periods = self.periods.lock();
        periods.retain(|other, period| *other != uid && now < period.end);
        if !quiet.is_zero() {
            let period = QuietPeriod {
                end: now + quiet,
                edits: edits(),
            };
            periods.insert(uid, period);
        }
        next
    }
}

/// Returns a hash that changes with every change of these objects, except for status updates.
pub(crate) fn hash_edits<'a>(objects: impl Iterator<Item = &'a ObjectMeta>) -> u64 {
    objects
        .map(|object| {
            BuildHasherDefault::<DefaultHasher>::new().hash_one((
                &object.uid,
                object.generation,
                &object.annotations,
                &object.finalizers,
                object.deletion_timestamp.is_some(),
            ))
        })
        // The caches have no order.
        .fold(0, u64::wrapping_add)
}

fn uid(object: &ObjectMeta) -> String {
    object.uid.clone().unwrap_or_default()
}
