//! The result of a decision, and what each owner of a NodeOp reads from that NodeOp. Pure.

use api_types::conditions::{Reason, awaits_recovery, types};
use api_types::names::{ANNOTATION_REPLACED, ANNOTATION_STOP_WAITING, VALUE_TRUE};
use api_types::nodeconfig::config_name;
use api_types::nodeop::{NodeOp, NodeOpSpec, NodeOpStatus};
use api_types::nodeopupgrade::upgrade_name;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use operator_runtime::merge_patch::difference;
use serde_json::{Value, json};

/// Interval at which to check whether a terminating NodeOp is gone.
pub(crate) const DELETION_POLL: SignedDuration = SignedDuration::from_secs(5);
/// If a NodeOp has no status after this long, the nodeop-controller is considered missing.
const CONTROLLER_TIMEOUT: SignedDuration = SignedDuration::from_secs(60);
/// The finalizer of an object that is deleted with `--cascade=orphan`.
const FINALIZER_ORPHAN: &str = "orphan";

/// An API request that changes a NodeOp.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    /// Create this NodeOp.
    Create(Box<NodeOp>),
    /// Merge a patch into the NodeOp.
    Patch { name: String, patch: Value },
    /// Delete the NodeOp, if it has this UID.
    Delete { name: String, uid: String },
}

/// Returns the message for an object that cannot create its NodeOp, because `other` has the name.
/// `retry` says how to continue once a NodeOp of the user is deleted.
pub(crate) fn name_taken(other: &NodeOp, retry: &str) -> String {
    let name = other.name_any();
    match (config_name(other), upgrade_name(other)) {
        (Some(config), _) => name_taken_by(&name, &format!("nodeconfig/{config}")),
        (_, Some(upgrade)) => name_taken_by(&name, &format!("nodeopupgrade/{upgrade}")),
        (None, None) => format!(
            "Cannot create nodeop/{name}, because another NodeOp has this name. Delete that \
             NodeOp, {retry}."
        ),
    }
}

/// Deleting the NodeOp of `owner` would fail its rollout, so the newcomer has to give way.
pub(crate) fn name_taken_by(name: &str, owner: &str) -> String {
    format!(
        "Cannot create nodeop/{name}, because {owner} needs that name. Delete this object, and \
         create it under another name."
    )
}

impl Action {
    /// Returns the patch that gives the NodeOp this spec, or `None` if the spec is unchanged.
    pub(crate) fn edit(node_op: &NodeOp, spec: &NodeOpSpec) -> Option<Self> {
        let change = difference(&json!(node_op.spec), &json!(spec))?;
        let patch = json!({"metadata": {"uid": node_op.metadata.uid}, "spec": change});
        Some(Self::patch(node_op, patch))
    }

    /// Returns the request that merges `patch` into the NodeOp.
    pub(crate) fn patch(node_op: &NodeOp, patch: Value) -> Self {
        let name = node_op.name_any();
        Self::Patch { name, patch }
    }

    /// Tells the NodeOp to start no further node, because a new one will take its place.
    pub(crate) fn stop(node_op: &NodeOp) -> Self {
        Self::annotate(node_op, ANNOTATION_REPLACED)
    }

    /// Tells a NodeOp that waits for the cluster to recover to fail instead, unless it knows.
    pub(crate) fn stop_waiting(node_op: &NodeOp) -> Option<Self> {
        let is_waiting = awaits_recovery(&reported(node_op)?.conditions);
        (is_waiting && !node_op.annotations().contains_key(ANNOTATION_STOP_WAITING))
            .then(|| Self::annotate(node_op, ANNOTATION_STOP_WAITING))
    }

    fn annotate(node_op: &NodeOp, key: &str) -> Self {
        let annotations = json!({key: VALUE_TRUE});
        let patch = json!({"metadata": {"uid": node_op.metadata.uid, "annotations": annotations}});
        Self::patch(node_op, patch)
    }

    pub(crate) fn delete(node_op: &NodeOp) -> Self {
        Self::Delete {
            name: node_op.name_any(),
            uid: node_op.uid().unwrap_or_default(),
        }
    }

    /// Returns the message for a status after the API server has rejected this request.
    pub(crate) fn describe_rejection(self, cause: &str) -> String {
        let (verb, name) = match self {
            Self::Create(node_op) => ("create", node_op.name_any()),
            Self::Patch { name, .. } => ("edit", name),
            Self::Delete { name, .. } => ("delete", name),
        };
        format!("Cannot {verb} nodeop/{name}: {cause}")
    }
}

/// The next step of a reconcile.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Plan<S> {
    /// Send this request, and decide again.
    Act(Action),
    /// Write this status, unless it is unchanged.
    UpdateStatus(Box<S>, Then),
}

/// What follows a status update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Then {
    /// The status records the intent to send a request, so decide again once it is written.
    DecideAgain,
    /// Reconcile again after at most this time.
    Poll(SignedDuration),
    /// Only a change of the NodeOp or its owner can change the decision.
    AwaitChange,
}

impl<S> Plan<S> {
    pub(crate) fn update(status: S, then: Then) -> Self {
        Self::UpdateStatus(Box::new(status), then)
    }

    pub(crate) fn report(status: S) -> Self {
        Self::update(status, Then::AwaitChange)
    }
}

/// Returns the NodeOp's status, if the nodeop-controller has observed the NodeOp.
pub(crate) fn reported(node_op: &NodeOp) -> Option<&NodeOpStatus> {
    let status = node_op.status.as_ref()?;
    (status.phase.is_some() || !status.conditions.is_empty()).then_some(status)
}

/// Returns `true` if the owner was deleted with `--cascade=orphan`, which keeps its NodeOps.
pub(crate) fn keeps_node_ops(owner: &impl kube::Resource) -> bool {
    owner
        .finalizers()
        .iter()
        .any(|name| name == FINALIZER_ORPHAN)
}

/// What an owner reports about a NodeOp that has no status, because its controller is late or
/// missing.
pub(crate) struct FirstStatusWait {
    pub(crate) true_condition: Option<&'static str>,
    pub(crate) reason: Reason,
    pub(crate) message: String,
    pub(crate) then: Then,
}

impl FirstStatusWait {
    pub(crate) fn new(node_op: &NodeOp, now: Timestamp) -> Self {
        let name = node_op.name_any();
        let created = node_op.metadata.creation_timestamp.as_ref();
        let waited = created.map_or(SignedDuration::ZERO, |created| {
            now.duration_since(created.0)
        });
        if waited < CONTROLLER_TIMEOUT {
            return Self {
                true_condition: Some(types::PROGRESSING),
                reason: Reason::Pending,
                message: format!("Waiting for the nodeop-controller to start nodeop/{name}."),
                then: Then::Poll(CONTROLLER_TIMEOUT - waited),
            };
        }
        Self {
            true_condition: None,
            reason: Reason::NodeOpControllerMissing,
            message: format!(
                "The nodeop-controller has not started nodeop/{name} within {} s. Check that it \
                 runs, or install it with the Helm value nodeop.enabled=true.",
                CONTROLLER_TIMEOUT.as_secs()
            ),
            then: Then::AwaitChange,
        }
    }
}
