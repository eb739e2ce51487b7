//! What a process remembers between reconciles. Losing it costs time, never safety.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use api_types::nodeop::{NodeOp, NodeStep};
use k8s_openapi::jiff::Timestamp;
use kube::{Resource, ResourceExt as _};
use operator_runtime::api::ApiError;
use operator_runtime::backoff::Backoff;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::state::entry::has_preflight;
use crate::state::requeue::NodeErrors;

/// Pause after a reconcile, during which watch events only queue the next one. It grows with the
/// size of the status, so that the progress of many nodes shares one write.
const PAUSE_PER_ENTRY: Duration = Duration::from_millis(14);
/// Number of status entries that add no pause. In a small operation, a pause would only delay each
/// step.
const FREE_ENTRIES: usize = 10;
/// Number of finished entries that count as one while nodes are disrupted. If such nodes go one by
/// one, there is nothing to batch, and each pause would only keep a node cordoned for longer.
const FINISHED_PER_ENTRY: usize = 200;
const MAX_PAUSE: Duration = Duration::from_millis(1500);
/// Time after which a NodeOp is read again even if it has not changed. That read is how the
/// controller notices an outage of the API server.
const MAX_READ_AGE: Duration = Duration::from_secs(10);
/// Number of API server outages that are remembered. Timers are saved every minute, so older ones
/// no longer matter.
const MAX_OUTAGES: usize = 16;

/// When each operation needs its next reconcile, by UID.
#[derive(Debug, Default)]
pub(crate) struct Pacing {
    paces: Mutex<HashMap<String, Pace>>,
    node_errors: Mutex<Backoff>,
}

#[derive(Clone, Copy, Debug)]
enum Pace {
    /// The operation is not reconciled before this time.
    PausedUntil(Instant),
    /// The operation has finished and was cleaned up at this generation.
    Finished(Option<i64>),
}

impl Pacing {
    /// Starts the pause after a reconcile that has left the operation in this state.
    pub(crate) fn pause(&self, node_op: &NodeOp) {
        let all = || {
            node_op
                .status
                .iter()
                .flat_map(|status| status.node_statuses.values())
        };
        let unfinished = all().filter(|entry| !entry.is_finished()).count();
        let finished = all().count() - unfinished;
        let entries = if node_op.spec.disrupts() && unfinished > 0 {
            unfinished + finished / FINISHED_PER_ENTRY
        } else {
            unfinished + finished
        };
        let entries = u32::try_from(entries.saturating_sub(FREE_ENTRIES)).unwrap_or(u32::MAX);
        let pause = MAX_PAUSE.min(PAUSE_PER_ENTRY.saturating_mul(entries));
        let pace = Pace::PausedUntil(Instant::now() + pause);
        let uid = node_op.uid().unwrap_or_default();
        self.paces.lock().insert(uid, pace);
    }

    /// Returns the rest of the operation's pause.
    pub(crate) fn remaining_pause(&self, uid: &str) -> Option<Duration> {
        match self.paces.lock().get(uid)? {
            Pace::PausedUntil(end) => Some(end.saturating_duration_since(Instant::now())),
            Pace::Finished(_) => None,
        }
        .filter(|remaining| !remaining.is_zero())
    }

    /// Records that the operation needs no reconcile until its generation changes.
    pub(crate) fn finish(&self, uid: &str, generation: Option<i64>) {
        let pace = Pace::Finished(generation);
        self.paces.lock().insert(uid.to_owned(), pace);
    }

    /// Returns `true` if the operation has finished, and has not been edited since.
    pub(crate) fn is_finished(&self, uid: &str, generation: Option<i64>) -> bool {
        matches!(self.paces.lock().get(uid), Some(Pace::Finished(known)) if *known == generation)
    }

    /// Records the errors of the nodes in one pass, and returns when to retry them. `None` if there
    /// are none.
    pub(crate) fn back_off(
        &self,
        uid: &str,
        errors: &BTreeMap<String, ApiError>,
    ) -> Option<NodeErrors> {
        let mut backoff = self.node_errors.lock();
        if errors.is_empty() {
            backoff.reset(uid);
            return None;
        }
        Some(NodeErrors {
            nodes: errors.keys().cloned().collect(),
            delay: errors
                .values()
                .filter_map(ApiError::retry_after)
                .fold(backoff.fail(uid), Duration::max),
        })
    }

    /// Forgets the operations whose UIDs are not in `existing`.
    pub(crate) fn retain(&self, existing: &HashSet<String>) {
        self.paces.lock().retain(|uid, _| existing.contains(uid));
    }
}

/// The nodes whose evictions the API server has throttled, with the end of its `Retry-After`.
#[derive(Debug, Default)]
pub(crate) struct EvictionThrottles(Mutex<HashMap<String, Instant>>);

impl EvictionThrottles {
    /// Records that no Pod of the node is to be evicted for this time.
    pub(crate) fn throttle(&self, node: &str, delay: Duration) {
        self.0
            .lock()
            .insert(node.to_owned(), Instant::now() + delay);
    }

    /// Returns `true` if the evictions of the node have to wait.
    pub(crate) fn is_throttled(&self, node: &str) -> bool {
        let mut throttles = self.0.lock();
        throttles.retain(|_, end| Instant::now() < *end);
        throttles.contains_key(node)
    }
}

/// The last known state of each plain command that only waits for its Jobs, by UID.
///
/// Each change of a Pod of the operation triggers a reconcile, and reading the NodeOp every time
/// would double the number of requests. A stale copy is harmless: no node starts before the status
/// is written, and that write fails if the resourceVersion is outdated.
#[derive(Debug, Default)]
pub(crate) struct RecentReads(Mutex<HashMap<String, RecentRead>>);

#[derive(Debug)]
struct RecentRead {
    at: Instant,
    node_op: Option<Box<NodeOp>>,
}

impl RecentReads {
    /// Records that the operation was read from the API server.
    pub(crate) fn record_read(&self, uid: String) {
        let mut reads = self.0.lock();
        reads.retain(|_, read| read.at.elapsed() < MAX_READ_AGE);
        let at = Instant::now();
        reads.insert(uid, RecentRead { at, node_op: None });
    }

    /// Stores the operation at the end of a reconcile, if it is a plain command that only waits for
    /// its Jobs. The next reconcile can then start from this copy.
    pub(crate) fn keep(&self, node_op: Box<NodeOp>) {
        let mut steps = node_op
            .status
            .iter()
            .flat_map(|status| status.node_statuses.values())
            .filter_map(|entry| entry.step)
            .peekable();
        let only_waits = steps.peek().is_some() && steps.all(|step| step == NodeStep::Running);
        if only_waits
            && !has_preflight(&node_op.spec)
            && let Some(read) = self.0.lock().get_mut(&node_op.uid().unwrap_or_default())
        {
            read.node_op = Some(node_op);
        }
    }

    /// Returns the copy of the operation, if it is recent and the watch shows the same version.
    pub(crate) fn take(&self, watched: &impl Resource) -> Option<Box<NodeOp>> {
        let mut reads = self.0.lock();
        let read = reads.get_mut(watched.meta().uid.as_ref()?)?;
        let node_op = read.node_op.take()?;
        let is_current = node_op.metadata.resource_version == watched.meta().resource_version;
        (is_current && read.at.elapsed() < MAX_READ_AGE).then_some(node_op)
    }
}

/// The times in which the API server did not answer.
#[derive(Debug, Default)]
pub(crate) struct Outages(Mutex<OutageLog>);

#[derive(Debug, Default)]
struct OutageLog {
    /// When the current outage began: the time of the first failed request since the API server
    /// last responded.
    failing_since: Option<Timestamp>,
    past: VecDeque<Range<Timestamp>>,
}

impl Outages {
    /// Records that a request got no usable answer.
    pub(crate) fn failed(&self, now: Timestamp) {
        self.0.lock().failing_since.get_or_insert(now);
    }

    /// Records that the API server answered.
    pub(crate) fn answered(&self, now: Timestamp) {
        let mut log = self.0.lock();
        if let Some(start) = log.failing_since.take() {
            if log.past.len() == MAX_OUTAGES {
                log.past.pop_front();
            }
            log.past.push_back(start..now);
        }
    }

    /// Returns the recent outages that are over.
    pub(crate) fn past(&self) -> Vec<Range<Timestamp>> {
        self.0.lock().past.iter().cloned().collect()
    }
}

/// The heartbeats of control-plane nodes as they were last read, by node name.
#[derive(Debug, Default)]
pub(crate) struct Heartbeats(Mutex<HashMap<String, Heartbeat>>);

#[derive(Clone, Copy, Debug)]
struct Heartbeat {
    /// The `renewTime` of the Lease, on the node's clock.
    renew_time: Timestamp,
    read: Instant,
    /// When the Lease was last read with an earlier `renewTime`. The node was alive after that
    /// time.
    renewed_after: Option<Instant>,
}

impl Heartbeats {
    /// Records the `renewTime` of a node's Lease, and returns `true` if it was seen to change
    /// within `max_age`. This works even if the node's clock is wrong.
    pub(crate) fn has_changed(&self, node: &str, renew_time: Timestamp, max_age: Duration) -> bool {
        let mut known = self.0.lock();
        known.retain(|_, heartbeat| heartbeat.read.elapsed() < Duration::from_hours(1));
        let renewed_after = known.get(node).and_then(|last| {
            if last.renew_time == renew_time {
                last.renewed_after
            } else {
                Some(last.read)
            }
        });
        let heartbeat = Heartbeat {
            renew_time,
            read: Instant::now(),
            renewed_after,
        };
        known.insert(node.to_owned(), heartbeat);
        renewed_after.is_some_and(|time| time.elapsed() <= max_age)
    }
}
