//! Tracks the detections in progress, and limits how many Pods run at once.
//!
//! There is at most one detection for each Node. Detections wait in a queue for one of
//! [`MAX_SLOTS`] slots, in order of arrival.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::time::Duration;

use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::pod::Mounts;
use crate::values::Values;

/// Maximum number of detections that hold a slot.
pub(crate) const MAX_SLOTS: usize = 20;
/// A Pod that runs longer gives up its slot, so that stuck image pulls do not block other nodes.
/// With a Pod timeout of ten minutes, there are at most five such Pods for each slot.
pub(crate) const SLOT_TIMEOUT: Duration = Duration::from_mins(2);

/// The values that a Pod has reported, or the cause of the failure.
pub(crate) type Detected = Result<Values, String>;

/// Identifies a Node. A Node that is registered again has the same name, but another UID.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct NodeId {
    pub(crate) name: String,
    pub(crate) uid: String,
}

impl NodeId {
    pub(crate) fn from_node(node: &Node) -> Self {
        Self {
            name: node.name_any(),
            uid: node.uid().unwrap_or_default(),
        }
    }
}

/// The state of one node's detection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Detection {
    /// It waits for a slot.
    Queued,
    /// It holds a slot, and has no Pod yet.
    Admitted,
    /// Its Pod was created during the boot with this ID.
    Running {
        boot_id: String,
        mounts: Mounts,
        since: Instant,
    },
    /// Its Pod is deleted, and the result has yet to be written to the Node.
    Finished {
        boot_id: String,
        detected: Detected,
        since: Instant,
    },
}

impl Detection {
    fn holds_slot(&self) -> bool {
        match self {
            Self::Admitted => true,
            // A result that is not yet on the Node keeps its slot, which limits how many results a
            // crash can lose.
            Self::Running { since, .. } | Self::Finished { since, .. } => {
                since.elapsed() < SLOT_TIMEOUT
            }
            Self::Queued => false,
        }
    }
}

/// The detections in progress.
#[derive(Debug, Default)]
pub(crate) struct Detections {
    state: Mutex<State>,
    admission: Notify,
}

#[derive(Debug, Default)]
struct State {
    by_node: HashMap<NodeId, Detection>,
    /// The nodes whose detection is queued, oldest first.
    queue: VecDeque<NodeId>,
    /// Names of the admitted nodes that [`Detections::next_admitted`] has yet to return.
    admitted: BTreeSet<String>,
}

impl Detections {
    pub(crate) fn get(&self, node: &NodeId) -> Option<Detection> {
        self.state.lock().by_node.get(node).cloned()
    }

    /// Returns the nodes that have a detection in progress.
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        self.state.lock().by_node.keys().cloned().collect()
    }

    /// Queues a detection, unless the node has one.
    pub(crate) fn enqueue(&self, node: &NodeId) {
        let mut state = self.state.lock();
        if !state.by_node.contains_key(node) {
            state.by_node.insert(node.clone(), Detection::Queued);
            state.queue.push_back(node.clone());
        }
        drop(state);
        self.admit();
    }

    /// Records the progress of a detection that was admitted.
    pub(crate) fn update(&self, node: &NodeId, detection: Detection) {
        self.state.lock().by_node.insert(node.clone(), detection);
        self.admit();
    }

    /// Forgets a node's detection, if it has one.
    pub(crate) fn remove(&self, node: &NodeId) {
        let mut state = self.state.lock();
        if state.by_node.remove(node).is_some() {
            state.queue.retain(|queued| queued != node);
            drop(state);
            self.admit();
        }
    }

    /// Assigns the free slots to the oldest queued detections.
    pub(crate) fn admit(&self) {
        let mut state = self.state.lock();
        let occupied = state
            .by_node
            .values()
            .filter(|found| found.holds_slot())
            .count();
        for _ in occupied..MAX_SLOTS {
            let Some(node) = state.queue.pop_front() else {
                break;
            };
            state.admitted.insert(node.name.clone());
            state.by_node.insert(node, Detection::Admitted);
            self.admission.notify_one();
        }
    }

    /// Waits until a detection is admitted, and returns the name of its node.
    pub(crate) async fn next_admitted(&self) -> String {
        loop {
            let admitted = self.state.lock().admitted.pop_first();
            match admitted {
                Some(name) => return name,
                None => self.admission.notified().await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn node(index: usize) -> NodeId {
        NodeId {
            name: format!("node-{index}"),
            uid: format!("uid-{index}"),
        }
    }

    /// Returns the names of the nodes that were admitted since the last call.
    fn admitted(detections: &Detections) -> Vec<String> {
        std::iter::from_fn(|| detections.next_admitted().now_or_never()).collect()
    }

    /// Returns detections in which each slot has a running Pod, and three more nodes are queued.
    fn saturated() -> Detections {
        let detections = Detections::default();
        for index in 0..MAX_SLOTS + 3 {
            detections.enqueue(&node(index));
        }
        assert_eq!(admitted(&detections).len(), MAX_SLOTS);
        for index in 0..MAX_SLOTS {
            let running = Detection::Running {
                boot_id: "boot".to_owned(),
                mounts: Mounts::Basic,
                since: Instant::now(),
            };
            detections.update(&node(index), running);
        }
        assert_eq!(admitted(&detections), [""; 0]);
        detections
    }

    #[tokio::test(start_paused = true)]
    async fn free_slot_goes_to_oldest_queued_detection() {
        let detections = saturated();
        detections.enqueue(&node(0));
        detections.remove(&node(MAX_SLOTS));
        assert_eq!(admitted(&detections), [""; 0]);
        let finished = Detection::Finished {
            boot_id: "boot".to_owned(),
            detected: Ok(Values::new()),
            since: Instant::now(),
        };
        detections.update(&node(0), finished);
        assert!(
            admitted(&detections).is_empty(),
            "the result is not written"
        );
        detections.remove(&node(0));
        assert_eq!(admitted(&detections), [node(MAX_SLOTS + 1).name]);
        detections.remove(&node(1));
        assert_eq!(admitted(&detections), [node(MAX_SLOTS + 2).name]);
        detections.remove(&node(2));
        assert_eq!(admitted(&detections), [""; 0]);
    }

    #[tokio::test(start_paused = true)]
    async fn stuck_pods_give_up_their_slots() {
        let detections = saturated();
        tokio::time::advance(SLOT_TIMEOUT).await;
        detections.admit();
        assert_eq!(admitted(&detections).len(), 3);
    }
}
