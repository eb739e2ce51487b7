//! Claims and cordons of nodes.
//!
//! Several NodeOps may select the same node, and an administrator may cordon it at any time.
//! Kubernetes offers only `spec.unschedulable`, which says neither who has set it nor whether
//! anybody is working on the node. With only that field, two operations could reboot a node at
//! once, and the first to finish would uncordon it under the other one, or undo the cordon of an
//! administrator. So the controller keeps two annotations on the Node. Each names a NodeOp as
//! `namespace/name@uid`:
//!
//! - `claimed-by` is a lock. Only this operation may disrupt the node, and all others wait.
//! - `cordoned-by` names the operation that is responsible for the cordon. A cordon without this
//!   annotation belongs to an administrator.
//!
//! There are two annotations because a cordon can outlive its claim. For example, the NodeOp `v2`
//! fails on a worker, and the NodeOp `v3` repairs it:
//!
//! ```text
//!                                     claimed-by   cordoned-by   unschedulable
//! v2 claims and cordons the node      v2           v2            true
//! the command of v2 fails             -            v2            true
//! v3 claims the node                  v3           v2            true
//!   if v3 fails before its command    -            v2            true
//!   if the command of v3 fails        -            v3            true
//!   if v3 succeeds                    -            -             false
//! ```
//!
//! A cordon without a claim of the same operation is how `repair` recognizes a failed node. The
//! caller of `release` decides what happens to the cordon, by passing a [`Cordon`]. The example
//! assumes that `uncordonOnFailure` is false and that another node can take the worker's Pods.
//! Otherwise, a failed node may be uncordoned.
//!
//! What must stay true:
//!
//! - One patch sets the claim and the cordon, so a crash cannot leave a cordon without an owner.
//! - Every patch contains the UID and the resourceVersion of the Node. Of two operations that claim
//!   a node at the same time, one gets a conflict.
//! - An administrator's cordon is never removed. If the node has such a cordon before the claim,
//!   `cordoned-by` is not set, and the node is still cordoned afterwards. However, `kubectl cordon`
//!   changes nothing on a node that an operation has already cordoned, so that cordon still belongs
//!   to the operation.
//! - An operation never removes the cordon of a node that another operation has claimed.
//! - A claim is removed when its operation finishes or is deleted. A NodeOp has a finalizer while
//!   it may have claims, and `teardown::sweep` removes what a NodeOp still leaves behind.

use std::fmt;

use api_types::NodeExt as _;
use api_types::names::{
    ANNOTATION_CLAIMED_BY, ANNOTATION_CORDONED_BY, ANNOTATION_FAILED_SYSTEM,
    ANNOTATION_PENDING_VERIFICATION, ANNOTATION_VERIFIED, LABEL_OPERATION,
};
use api_types::nodeop::{CordonOwner, NodeStatus};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource, ResourceExt as _};
use operator_runtime::api::Result;
use operator_runtime::names::is_object_name;
use operator_runtime::report::Report;
use workload_rules::owner::controller;

use crate::annotations::node_record::NodeRecord;
use crate::annotations::verification::PendingVerification;
use crate::context::Context;
use crate::objects::label_value;
use crate::state::observed::{annotation, cordon_managers};

/// The field managers that `spec.unschedulable` can have if this controller has set it. If an
/// object has more than ten managers, the API server merges the oldest into `ancient-changes`.
/// Source: `capmanagers.go` in k8s.io/apimachinery.
const OWN_MANAGERS: [&str; 2] = [env!("CARGO_PKG_NAME"), "ancient-changes"];

/// A NodeOp that an annotation names, as `namespace/name@uid`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Owner {
    /// Namespace of the NodeOp.
    pub namespace: String,
    /// Name of the NodeOp.
    pub name: String,
    /// UID of the NodeOp. A new NodeOp of the same name is another owner.
    pub uid: String,
}

impl Owner {
    /// Returns the identity of this NodeOp.
    pub(crate) fn from_node_op(node_op: &impl Resource) -> Self {
        Self {
            namespace: node_op.namespace().unwrap_or_default(),
            name: node_op.name_any(),
            uid: node_op.uid().unwrap_or_default(),
        }
    }

    /// Returns the NodeOp that an object names as its controller. Anyone can write an owner
    /// reference, so it proves nothing until it equals the `Owner` of an existing NodeOp.
    pub(crate) fn named_by(object: &ObjectMeta) -> Option<Self> {
        let reference = controller(object).filter(|reference| reference.kind == "NodeOp")?;
        Some(Self {
            namespace: object.namespace.clone()?,
            name: reference.name.clone(),
            uid: reference.uid.clone(),
        })
    }

    /// Parses the value of an annotation. Returns `None` if a name is invalid: the kubelet of a
    /// node can write annotations too, and the names become part of a request.
    pub(crate) fn parse(value: &str) -> Option<Self> {
        let (full_name, uid) = value.rsplit_once('@')?;
        let (namespace, name) = full_name.split_once('/')?;
        let is_valid = is_object_name(namespace) && is_object_name(name) && !uid.is_empty();
        is_valid.then(|| Self {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            uid: uid.to_owned(),
        })
    }

    /// Returns `namespace/name`, for messages.
    pub(crate) fn display(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    /// Returns `true` if both have the same namespace and name, as a NodeOp and its replacement do.
    pub(crate) fn has_same_name(&self, other: &Self) -> bool {
        self.namespace == other.namespace && self.name == other.name
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}@{}", self.namespace, self.name, self.uid)
    }
}

/// What happens to the cordon of a node that is released. An administrator's cordon always stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cordon {
    /// Removes the cordon of any operation, because the node works or its Pods can run nowhere
    /// else.
    RemoveAny,
    /// Removes only this operation's cordon. The cordon of an earlier failure stays.
    RemoveOwn,
    /// Keeps the cordon and makes this operation its owner, because the operation has failed on the
    /// node.
    TakeOver,
    /// Like `TakeOver`, but also cordons the node again if it has been uncordoned already.
    Restore,
    /// The cordon stays as it is.
    Keep,
}

/// Whether a claim also cordons the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scheduling {
    /// The node is cordoned, unless it already is.
    Cordon,
    /// The node stays schedulable or cordoned, as it is.
    Unchanged,
}

/// Which operation has cordoned a node.
#[derive(Clone, Copy)]
enum CordonHolder {
    /// The node is schedulable, or an administrator has cordoned it.
    None,
    Own,
    Other,
}

/// A step of an operation that is published as an Event on the Node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeEvent {
    /// The node was made unschedulable.
    Cordoned,
    /// Its Pods are being evicted.
    Draining,
    /// The reboot Pod was created.
    Rebooting,
    /// The node was made schedulable.
    Uncordoned,
}

impl NodeEvent {
    fn report(self, owner: &Owner) -> Report {
        let (reason, what) = match self {
            Self::Cordoned => ("Cordoned", "cordoned"),
            Self::Draining => ("Draining", "is draining"),
            Self::Rebooting => ("Rebooting", "is rebooting"),
            Self::Uncordoned => ("Uncordoned", "uncordoned"),
        };
        let message = format!("NodeOp {} {what} the node", owner.display());
        Report {
            key: owner.uid.clone(),
            ..Report::normal(reason, message)
        }
    }
}

/// Returns the NodeOp that may disrupt the node.
pub(crate) fn claimed_by(node: &Node) -> Option<Owner> {
    Owner::parse(annotation(node, ANNOTATION_CLAIMED_BY)?)
}

/// Names the owner of a claim that cannot be read, for messages about "NodeOp NAME". Such a claim
/// may be any operation's, so all of them have to wait.
pub(crate) fn unreadable_claimant(node: &Node) -> Option<String> {
    let value = annotation(node, ANNOTATION_CLAIMED_BY)?;
    Owner::parse(value).is_none().then(|| {
        format!(
            "unknown (the annotation {ANNOTATION_CLAIMED_BY} cannot be read; remove a stale one)"
        )
    })
}

/// Names the NodeOp that has claimed the node, unless that is `owner`.
pub(crate) fn other_claimant(node: &Node, owner: &Owner) -> Option<String> {
    match claimed_by(node) {
        Some(claimant) => (claimant != *owner).then(|| claimant.display()),
        None => unreadable_claimant(node),
    }
}

/// Returns the NodeOp that owns the node's cordon. Returns `None` if the node is schedulable, or if
/// another client has cordoned it.
///
/// If an administrator runs `kubectl uncordon` and then `kubectl cordon`, the annotation is still
/// there, but the cordon is now the administrator's. The field managers of `spec.unschedulable`
/// show that, even if no reconcile has seen the node in between.
pub(crate) fn cordoned_by(node: &Node) -> Option<Owner> {
    let is_ours = cordon_managers(node).all(|manager| OWN_MANAGERS.contains(&manager));
    if !node.is_cordoned() || !is_ours {
        return None;
    }
    Owner::parse(annotation(node, ANNOTATION_CORDONED_BY)?)
}

/// Returns `true` if this is the Node with which the status entry started, and not a new Node of
/// the same name.
pub(crate) fn is_same_node(node: &Node, entry: &NodeStatus) -> bool {
    entry.internal.node_uid.is_none() || node.metadata.uid == entry.internal.node_uid
}

/// Returns `true` if two reads of a Node agree in all that a claim and its checks depend on. A
/// heartbeat of the kubelet changes none of that.
fn is_same_for_claim(checked: &Node, current: &Node) -> bool {
    checked.uid() == current.uid()
        && checked.labels() == current.labels()
        && checked.annotations() == current.annotations()
        && checked.spec == current.spec
        && cordoned_by(checked) == cordoned_by(current)
        && checked.boot_id() == current.boot_id()
        && checked.readiness() == current.readiness()
}

impl NodeRecord<'_> {
    /// Claims the node for `owner`.
    pub(crate) fn claim(&mut self, owner: &Owner, scheduling: Scheduling) {
        self.require_readable();
        self.label(LABEL_OPERATION, Some(label_value(&owner.name)));
        self.annotate(ANNOTATION_CLAIMED_BY, Some(owner.to_string()));
        // What the node boots from now on says nothing about the last upgrade.
        self.annotate(ANNOTATION_VERIFIED, None);
        if scheduling == Scheduling::Cordon && !self.node().is_cordoned() {
            self.cordon(owner);
        } else if cordoned_by(self.node()).is_none() {
            self.annotate(ANNOTATION_CORDONED_BY, None);
        }
    }

    /// Like [`claim`](Self::claim), but returns `false` if the Node has changed since it passed the
    /// checks before a claim.
    pub(crate) fn claim_as_checked(
        &mut self,
        checked: &Node,
        owner: &Owner,
        scheduling: Scheduling,
    ) -> bool {
        let is_same = is_same_for_claim(checked, self.node());
        if is_same {
            self.claim(owner, scheduling);
        }
        is_same
    }

    /// Removes the claim of `owner`, and handles the cordon. Returns the cordon that remains.
    pub(crate) fn release(&mut self, owner: &Owner, cordon: Cordon) -> Option<CordonOwner> {
        let remaining = self.settle_cordon(owner, cordon);
        if claimed_by(self.node()).as_ref() == Some(owner) {
            self.label(LABEL_OPERATION, None);
            self.annotate(ANNOTATION_CLAIMED_BY, None);
            let pending = PendingVerification::from_node(self.node());
            if pending.is_some_and(|pending| pending.fallback.is_none()) {
                self.annotate(ANNOTATION_PENDING_VERIFICATION, None);
            }
        }
        remaining
    }

    /// Removes the cordon of any operation from a node that `owner` keeps claimed.
    pub(crate) fn uncordon(&mut self, owner: &Owner) {
        self.settle_cordon(owner, Cordon::RemoveAny);
    }

    /// Removes the annotation about a cordon that an administrator has removed or replaced.
    pub(crate) fn forget_cordon(&mut self, owner: &Owner) {
        self.settle_cordon(owner, Cordon::Keep);
    }

    fn cordon(&mut self, owner: &Owner) {
        self.annotate(ANNOTATION_CORDONED_BY, Some(owner.to_string()));
        self.set_cordoned(true);
        self.announce(NodeEvent::Cordoned.report(owner));
    }

    fn settle_cordon(&mut self, owner: &Owner, cordon: Cordon) -> Option<CordonOwner> {
        self.require_readable();
        let claimant = claimed_by(self.node());
        let is_cordoned = self.node().is_cordoned();
        // An operation that has claimed the node relies on its cordon, no matter who set it.
        let cordon = match &claimant {
            Some(claimant) if claimant != owner => Cordon::Keep,
            _ => cordon,
        };
        let holder = match cordoned_by(self.node()) {
            None => CordonHolder::None,
            Some(holder) if holder == *owner => CordonHolder::Own,
            Some(_) => CordonHolder::Other,
        };
        match (holder, cordon) {
            (CordonHolder::None, Cordon::Restore) if !is_cordoned => {
                self.cordon(owner);
                Some(CordonOwner::Operation)
            }
            (CordonHolder::None, _) => {
                let had_cordon = annotation(self.node(), ANNOTATION_CORDONED_BY).is_some();
                // An administrator has removed the cordon of a failure, and so ended the repair.
                if had_cordon && !is_cordoned && claimant.as_ref() != Some(owner) {
                    self.annotate(ANNOTATION_FAILED_SYSTEM, None);
                }
                self.annotate(ANNOTATION_CORDONED_BY, None);
                is_cordoned.then_some(CordonOwner::Administrator)
            }
            (CordonHolder::Own | CordonHolder::Other, Cordon::RemoveAny)
            | (CordonHolder::Own, Cordon::RemoveOwn) => {
                self.annotate(ANNOTATION_CORDONED_BY, None);
                self.set_cordoned(false);
                self.announce(NodeEvent::Uncordoned.report(owner));
                None
            }
            (CordonHolder::Own, Cordon::TakeOver | Cordon::Restore | Cordon::Keep) => {
                Some(CordonOwner::Operation)
            }
            (CordonHolder::Other, Cordon::TakeOver | Cordon::Restore) => {
                self.annotate(ANNOTATION_CORDONED_BY, Some(owner.to_string()));
                Some(CordonOwner::Operation)
            }
            (CordonHolder::Other, Cordon::RemoveOwn | Cordon::Keep) => {
                Some(CordonOwner::EarlierOperation)
            }
        }
    }
}

/// Reads a Node from the API server.
pub(crate) async fn read_node(context: &Context, name: &str) -> Result<Option<Node>> {
    context.requests.get(name).await
}

/// Reads the node's current boot ID from the API server.
pub(crate) async fn read_boot_id(context: &Context, name: &str) -> Result<Option<String>> {
    let node = read_node(context, name).await?;
    Ok(node.as_ref().and_then(Node::boot_id).map(str::to_owned))
}

/// Publishes the step as an Event on the Node, so that `kubectl describe node` shows which
/// operation disrupted it.
pub(crate) async fn announce(context: &Context, node: &Node, owner: &Owner, event: NodeEvent) {
    publish(context, node, event.report(owner)).await;
}

/// Logs an Event, and publishes it on the Node.
pub(super) async fn publish(context: &Context, node: &Node, report: Report) {
    tracing::info!(node = node.name_any(), "{}", report.note);
    let regarding = node.object_ref(&());
    context.requests.publish(regarding, "Operate", report).await;
}

#[cfg(test)]
mod tests;
