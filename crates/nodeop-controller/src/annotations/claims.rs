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
//! caller of [`release`] decides what happens to the cordon, by passing a [`Cordon`]. The example
//! assumes that `uncordonOnFailure` is false and that another node can take the worker's Pods.
//! Otherwise, a failed node may be uncordoned.
//!
//! What must stay true:
//!
//! - One patch sets the claim and the cordon, so a crash cannot leave a cordon without an owner.
//! - Every patch in this module contains the UID and the resourceVersion of the Node. Of two
//!   operations that claim a node at the same time, one gets a conflict.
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
    ANNOTATION_PENDING_VERIFICATION, ANNOTATION_WORKLOADS, LABEL_OPERATION,
};
use api_types::nodeop::{CordonOwner, NodeStatus};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource, ResourceExt as _};
use operator_runtime::api::{ApiError, Result, unless_changed};
use operator_runtime::names::is_object_name;
use operator_runtime::report::Report;
use operator_runtime::untrusted;
use serde_json::{Value, json};

use crate::annotations::verification::PendingVerification;
use crate::context::Context;
use crate::objects::label_value;
use crate::state::observed::{annotation, controller, cordon_managers};
use crate::state::unreadable::Unreadable;

/// Attempts to change a Node that another client changes at the same time.
const MAX_ATTEMPTS: usize = 5;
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

/// What a patch does to the annotation that records the workloads of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RecordChange {
    Keep,
    Remove,
    Set(String),
}

impl RecordChange {
    fn add_to(self, patch: &mut Value, node: &Node) {
        let value = match self {
            Self::Set(value) => Some(value),
            Self::Remove if annotation(node, ANNOTATION_WORKLOADS).is_some() => None,
            Self::Remove | Self::Keep => return,
        };
        patch["metadata"]["annotations"][ANNOTATION_WORKLOADS] = json!(value);
    }
}

/// Whether a claim also cordons the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scheduling {
    /// The node is cordoned, unless it already is.
    Cordon,
    /// The node stays schedulable or cordoned, as it is.
    Unchanged,
}

/// Whether a claim also announces a verification to the node's rollback watchdog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verification {
    /// The operation is going to install an image.
    Announce,
    /// The annotation stays as it is.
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

/// What happens to the operation's claim.
#[derive(Debug, PartialEq, Eq)]
enum Claim {
    Remove(RecordChange),
    Keep,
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

/// Returns the NodeOp that may disrupt the node.
pub(crate) fn claimed_by(node: &Node) -> Option<Owner> {
    Owner::parse(annotation(node, ANNOTATION_CLAIMED_BY)?)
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

/// Returns the patch by which `owner` claims the node.
fn claim_patch(node: &Node, owner: &Owner, scheduling: Scheduling) -> Value {
    let mut patch = versioned(node);
    patch["metadata"]["labels"] = json!({LABEL_OPERATION: label_value(&owner.name)});
    let annotations = &mut patch["metadata"]["annotations"];
    annotations[ANNOTATION_CLAIMED_BY] = json!(owner.to_string());
    if scheduling == Scheduling::Cordon && !node.is_cordoned() {
        annotations[ANNOTATION_CORDONED_BY] = json!(owner.to_string());
        patch["spec"]["unschedulable"] = json!(true);
    } else if cordoned_by(node).is_none() {
        annotations[ANNOTATION_CORDONED_BY] = Value::Null;
    }
    patch
}

/// The change by which an operation releases a node.
#[derive(Debug, PartialEq)]
struct Release {
    /// `None` if nothing has to change.
    patch: Option<Value>,
    /// The cordon that the node has afterwards.
    cordon: Option<CordonOwner>,
}

fn plan_release(node: &Node, owner: &Owner, claim: Claim, cordon: Cordon) -> Release {
    let claimant = claimed_by(node);
    let mut patch = versioned(node);
    let is_own = claimant.as_ref() == Some(owner);
    if claim != Claim::Keep && is_own {
        patch["metadata"]["labels"] = json!({LABEL_OPERATION: null});
        patch["metadata"]["annotations"][ANNOTATION_CLAIMED_BY] = Value::Null;
        if PendingVerification::from_node(node).is_some_and(|pending| pending.fallback.is_none()) {
            patch["metadata"]["annotations"][ANNOTATION_PENDING_VERIFICATION] = Value::Null;
        }
    }
    // An operation that has claimed the node relies on its cordon, no matter who set it.
    let is_claimed_by_other = claimant.is_some_and(|claimant| claimant != *owner);
    if let Claim::Remove(record) = claim {
        record.add_to(&mut patch, node);
    }
    let cordon = if is_claimed_by_other {
        Cordon::Keep
    } else {
        cordon
    };
    let holder = match cordoned_by(node) {
        None => CordonHolder::None,
        Some(holder) if holder == *owner => CordonHolder::Own,
        Some(_) => CordonHolder::Other,
    };
    let remaining = match (holder, cordon) {
        (CordonHolder::None, Cordon::Restore) if !node.is_cordoned() => {
            patch["metadata"]["annotations"][ANNOTATION_CORDONED_BY] = json!(owner.to_string());
            patch["spec"]["unschedulable"] = json!(true);
            Some(CordonOwner::Operation)
        }
        (CordonHolder::None, _) => {
            if annotation(node, ANNOTATION_CORDONED_BY).is_some() {
                patch["metadata"]["annotations"][ANNOTATION_CORDONED_BY] = Value::Null;
                // An administrator has removed the cordon of a failure, and so ended the repair.
                if !is_own
                    && !node.is_cordoned()
                    && annotation(node, ANNOTATION_FAILED_SYSTEM).is_some()
                {
                    patch["metadata"]["annotations"][ANNOTATION_FAILED_SYSTEM] = Value::Null;
                }
            }
            node.is_cordoned().then_some(CordonOwner::Administrator)
        }
        (CordonHolder::Own | CordonHolder::Other, Cordon::RemoveAny)
        | (CordonHolder::Own, Cordon::RemoveOwn) => {
            patch["metadata"]["annotations"][ANNOTATION_CORDONED_BY] = Value::Null;
            patch["spec"]["unschedulable"] = Value::Null;
            None
        }
        (CordonHolder::Own, Cordon::TakeOver | Cordon::Restore | Cordon::Keep) => {
            Some(CordonOwner::Operation)
        }
        (CordonHolder::Other, Cordon::TakeOver | Cordon::Restore) => {
            patch["metadata"]["annotations"][ANNOTATION_CORDONED_BY] = json!(owner.to_string());
            Some(CordonOwner::Operation)
        }
        (CordonHolder::Other, Cordon::RemoveOwn | Cordon::Keep) => {
            Some(CordonOwner::EarlierOperation)
        }
    };
    let has_changes = patch["metadata"]["annotations"].is_object();
    Release {
        patch: has_changes.then_some(patch),
        cordon: remaining,
    }
}

/// Returns a patch that the API server rejects if the node has changed since it was read.
fn versioned(node: &Node) -> Value {
    let metadata = &node.metadata;
    json!({"metadata": {"uid": metadata.uid, "resourceVersion": metadata.resource_version}})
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

/// Claims a node for `owner`, and updates its recorded workloads in the same patch. Returns `false`
/// if the node has changed since it was read. A heartbeat of the kubelet does not count as a
/// change.
pub(crate) async fn claim(
    context: &Context,
    node: &Node,
    owner: &Owner,
    scheduling: Scheduling,
    record: RecordChange,
    verification: Verification,
) -> Result<bool> {
    require_readable(node)?;
    let mut patch = claim_patch(node, owner, scheduling);
    record.add_to(&mut patch, node);
    // The fallback from an earlier image stays in force until this operation has replaced that
    // image.
    if verification == Verification::Announce && PendingVerification::from_node(node).is_none() {
        let pending = PendingVerification::new(owner.to_string(), node);
        patch["metadata"]["annotations"][ANNOTATION_PENDING_VERIFICATION] =
            json!(pending.to_annotation());
    }
    let mut is_written = unless_changed(write(context, node, owner, &patch).await)?.is_some();
    // A kubelet may update its Node every few seconds. If the checks before a claim take longer
    // than that, repeating them would end in a conflict every time. So retry only the patch, unless
    // something that the checks depend on has changed.
    if !is_written
        && let Some(current) = read_node(context, &node.name_any()).await?
        && is_same_for_claim(node, &current)
    {
        require_readable(&current)?;
        patch["metadata"]["resourceVersion"] = json!(current.resource_version());
        is_written = unless_changed(write(context, node, owner, &patch).await)?.is_some();
    }
    if is_written && scheduling == Scheduling::Cordon && !node.is_cordoned() {
        announce(context, node, owner, NodeEvent::Cordoned).await;
    }
    Ok(is_written)
}

/// Returns `true` if two reads of a Node agree in all that a claim and its checks depend on.
fn is_same_for_claim(checked: &Node, current: &Node) -> bool {
    checked.uid() == current.uid()
        && checked.labels() == current.labels()
        && checked.annotations() == current.annotations()
        && checked.spec == current.spec
        && cordoned_by(checked) == cordoned_by(current)
        && checked.boot_id() == current.boot_id()
        && checked.readiness() == current.readiness()
}

/// Removes the claim of `owner` from a node, and handles its cordon. Returns the cordon that
/// remains.
pub(crate) async fn release(
    context: &Context,
    name: &str,
    owner: &Owner,
    cordon: Cordon,
    record: impl Fn(&Node) -> RecordChange,
) -> Result<Option<CordonOwner>> {
    update(
        context,
        name,
        owner,
        |node| Claim::Remove(record(node)),
        cordon,
    )
    .await
}

/// Removes the cordon of any operation from a node that `owner` keeps claimed.
pub(crate) async fn uncordon(context: &Context, name: &str, owner: &Owner) -> Result<()> {
    let updated = update(context, name, owner, |_| Claim::Keep, Cordon::RemoveAny);
    updated.await.map(drop)
}

/// Removes the annotation about a cordon that an administrator has removed or replaced.
pub(crate) async fn forget_cordon(context: &Context, name: &str, owner: &Owner) -> Result<()> {
    let updated = update(context, name, owner, |_| Claim::Keep, Cordon::Keep);
    updated.await.map(drop)
}

/// Applies a release, and retries after conflicts. Reads the Node from the API server, because the
/// cache may not show a new claim yet.
async fn update(
    context: &Context,
    name: &str,
    owner: &Owner,
    claim: impl Fn(&Node) -> Claim,
    cordon: Cordon,
) -> Result<Option<CordonOwner>> {
    let mut attempts = 1..MAX_ATTEMPTS;
    loop {
        let Some(node) = read_node(context, name).await? else {
            return Ok(None);
        };
        require_readable(&node)?;
        let release = plan_release(&node, owner, claim(&node), cordon);
        let Some(patch) = &release.patch else {
            return Ok(release.cordon);
        };
        match write(context, &node, owner, patch).await {
            Ok(()) => {
                if node.is_cordoned() && release.cordon.is_none() {
                    announce(context, &node, owner, NodeEvent::Uncordoned).await;
                } else if !node.is_cordoned() && release.cordon.is_some() {
                    announce(context, &node, owner, NodeEvent::Cordoned).await;
                }
                return Ok(release.cordon);
            }
            Err(error) => {
                let has_changed = error.is_stale();
                if !has_changed || attempts.next().is_none() {
                    return Err(error);
                }
            }
        }
    }
}

/// Fails if the Node could not be parsed. Its placeholder has no `spec.unschedulable` and may lack
/// the annotations, so a release would miss the claim, or forget who owns the cordon.
fn require_readable(node: &Node) -> Result<()> {
    let Some(reason) = untrusted::unreadable_reason(node) else {
        return Ok(());
    };
    let cause = format!("the Node cannot be read because {reason}. Correct or delete it");
    Err(ApiError::Failed {
        what: format!("update node {}", node.name_any()),
        source: kube::Error::from(Unreadable(cause)).into(),
    })
}

async fn write(context: &Context, node: &Node, owner: &Owner, patch: &Value) -> Result<()> {
    let name = node.name_any();
    let action = format!("patch node {name} for nodeop {}", owner.display());
    let requests = &context.requests;
    let request = requests.merge_patch::<Node>(None, &name, &action, patch);
    request.await
}

/// Logs the step and publishes it as an Event on the Node, so that `kubectl describe node` shows
/// which operation disrupted it.
pub(crate) async fn announce(context: &Context, node: &Node, owner: &Owner, event: NodeEvent) {
    let (reason, what) = match event {
        NodeEvent::Cordoned => ("Cordoned", "cordoned"),
        NodeEvent::Draining => ("Draining", "is draining"),
        NodeEvent::Rebooting => ("Rebooting", "is rebooting"),
        NodeEvent::Uncordoned => ("Uncordoned", "uncordoned"),
    };
    let nodeop = owner.display();
    tracing::info!(node = node.name_any(), nodeop, "operation {what} the node");
    let message = format!("NodeOp {nodeop} {what} the node");
    let report = Report::<()> {
        key: owner.uid.clone(),
        ..Report::normal(reason, message)
    };
    let regarding = node.object_ref(&());
    context.requests.publish(regarding, "Operate", report).await;
}

#[cfg(test)]
mod tests;
