//! What the user has asked for, and what has happened to each machine because of it. Nothing here
//! comes from the spec of a NodeOp that the upgrade-controller has generated.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::store::{Object, text};
use crate::time::Seconds;

/// An operation that the user has written. It outlasts the NodeOps that it generates, its own
/// deletion, and a restore.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// The object after each write of the user, with the time of that write.
    pub(crate) versions: Vec<(Seconds, Object)>,
    /// The nodes that it selected when it was created.
    pub(crate) selected: Vec<String>,
    /// The latest of its creation, an edit of its spec and a retry.
    pub(crate) edited_at: Seconds,
    /// The latest of its creation, a change of its image or cloud config, and a retry. With these,
    /// the user accepts earlier failures.
    pub(crate) renewed_at: Seconds,
    pub(crate) deleted_at: Option<Seconds>,
    /// Whether its status has been terminal at any time since its image last changed.
    pub(crate) has_finished: bool,
    /// The latest terminal phase that its status has shown for the current spec.
    pub(crate) end: Option<End>,
    pub(crate) nodes: BTreeMap<String, Attempt>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct End {
    pub(crate) at: Seconds,
    pub(crate) is_success: bool,
}

/// What one request has done to one node. A workload is an index into the applications.
#[derive(Clone, Debug, Default)]
pub(crate) struct Attempt {
    /// The latest claim.
    pub(crate) claimed_at: Seconds,
    /// Any spec since this time may apply to the node, because a node that is in progress during an
    /// edit may finish with the old spec.
    pub(crate) specs_since: Seconds,
    /// The number of Pods that each workload had serving at the claim.
    pub(crate) serving_before: BTreeMap<usize, usize>,
    /// The workloads with only one Ready Pod at the claim, while a node was lost. G9 treats them as
    /// single replicas.
    pub(crate) degraded: BTreeSet<usize>,
    /// Maps each workload that was disrupted and is not back to the number of Pods that it needs.
    pub(crate) awaited: BTreeMap<usize, usize>,
    /// The DaemonSet was serving on the node at any claim.
    pub(crate) had_daemon: bool,
    /// The boot in which an image was written.
    pub(crate) written_in: Option<u32>,
    pub(crate) rebooted_at: Option<Seconds>,
    /// The latest verification, if it succeeded and no command or failure has followed it.
    pub(crate) verification: Option<Verification>,
    /// The node has failed after its command had started, and was not verified since.
    pub(crate) needs_verification: bool,
    /// The Jobs of rollbacks since its last failure.
    pub(crate) rollbacks: u32,
    /// The latest result that a status has shown. A skip does not count.
    pub(crate) result: Option<NodeResult>,
}

#[derive(Clone, Debug)]
pub(crate) struct Verification {
    /// When the node was first verified, in any boot.
    pub(crate) first_at: Seconds,
    pub(crate) boot_id: String,
    pub(crate) version: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeResult {
    Succeeded {
        at: Seconds,
    },
    /// `run` is the time at which the NodeOp that failed was created.
    FailedBeforeCommand {
        run: Seconds,
    },
    FailedAfterCommand {
        run: Seconds,
    },
}

impl Request {
    pub(crate) fn new(object: &Object, selected: Vec<String>, now: Seconds) -> Self {
        Self {
            versions: vec![(now, object.clone())],
            selected,
            edited_at: now,
            renewed_at: now,
            deleted_at: None,
            has_finished: false,
            end: None,
            nodes: BTreeMap::new(),
        }
    }

    pub(crate) fn object(&self) -> &Object {
        &self.versions.last().unwrap().1
    }

    pub(crate) fn spec(&self) -> &Value {
        &self.object()["spec"]
    }

    pub(crate) fn is_upgrade(&self) -> bool {
        self.object()["kind"] == "NodeOpUpgrade"
    }

    /// Returns `true` if the upgrade-controller generates its NodeOps.
    pub(crate) fn is_relayed(&self) -> bool {
        self.object()["kind"] != "NodeOp"
    }

    /// Returns each spec that was in force at any moment since this time.
    pub(crate) fn specs_since(&self, time: Seconds) -> impl Iterator<Item = &Value> {
        let first = self.versions.iter().rposition(|(at, _)| *at < time);
        self.versions[first.unwrap_or(0)..]
            .iter()
            .map(|(_, object)| &object["spec"])
    }

    /// Returns `true` if `spec.image` has been `image` at any time since `since`. `image` is a name
    /// and tag, without a digest.
    pub(crate) fn names_image(&self, image: &str, since: Seconds) -> bool {
        self.specs_since(since)
            .any(|spec| text(&spec["image"]) == image)
    }

    /// Returns the lowest value of a field in seconds among the specs since this time.
    pub(crate) fn shortest(&self, pointer: &str, default: Seconds, since: Seconds) -> Seconds {
        self.specs_since(since)
            .map(|spec| spec.pointer(pointer).and_then(Value::as_u64))
            .map(|seconds| seconds.unwrap_or(default))
            .min()
            .unwrap()
    }

    /// Returns `true` if a node has failed, and the user has not accepted that since.
    pub(crate) fn counts_as_failed(&self, attempt: &Attempt) -> bool {
        match attempt.result {
            Some(NodeResult::FailedAfterCommand { run }) => self.renewed_at <= run,
            Some(NodeResult::FailedBeforeCommand { run }) => self.edited_at <= run,
            Some(NodeResult::Succeeded { .. }) | None => false,
        }
    }

    pub(crate) fn failed_nodes(&self) -> impl Iterator<Item = &String> {
        self.nodes
            .iter()
            .filter(|(_, attempt)| self.counts_as_failed(attempt))
            .map(|(name, _)| name)
    }

    pub(crate) fn has_succeeded_on(&self, node: &str) -> bool {
        let result = self.nodes.get(node).and_then(|attempt| attempt.result);
        matches!(result, Some(NodeResult::Succeeded { .. }))
    }
}
