//! Every rule about the control plane. Operations disrupt one control-plane node at a time in the
//! whole cluster, and only while the others work. `allowControlPlaneParallel` switches this off.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api_types::NodeExt as _;
use api_types::agent::NodeRole;
use api_types::nodeop::{NodeOp, NodeOpSpec, NodeReason, NodeStatus};
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use operator_runtime::api::{Result, unless_changed};
use operator_runtime::stored::Stored;
use operator_runtime::{stored, untrusted};
use serde_json::json;

use crate::annotations::claims::{self, Owner, claimed_by};
use crate::annotations::verification;
use crate::context::Context;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::entry::role;
use crate::state::explanation::Explanation;
use crate::state::observed::label;
use crate::state::reason::WaitReason;

/// Name of the Lease that is the lock of the control plane. It is never released: it counts only
/// while its NodeOp has a control-plane node in progress.
const LOCK: &str = "nodeop-control-plane";
/// Namespace of the Leases that kubelets renew as their heartbeat.
const HEARTBEAT_NAMESPACE: &str = "kube-node-lease";
/// The duration of a kubelet's Lease unless it is configured otherwise.
const DEFAULT_HEARTBEAT_SECONDS: i32 = 40;
/// Time after an outage of the API server in which Kubernetes may still show dead nodes as Ready:
/// the next kube-controller-manager takes over, and then waits 50 s for each kubelet.
const MAX_REPORT_DELAY: SignedDuration = SignedDuration::from_secs(90);

/// Returns `true` if the operation may disrupt a node of this role only while no other such node is
/// disrupted or down.
pub(crate) fn is_serialized(spec: &NodeOpSpec, role: NodeRole) -> bool {
    spec.disrupts() && !spec.allow_control_plane_parallel && role == NodeRole::ControlPlane
}

/// Returns an explanation if the node is a control-plane node only according to a label that its
/// own kubelet can set. Trusting the label would let a worker choose the image digest for the
/// control plane. Ignoring the label could reboot two etcd members at once. So the node is not
/// disrupted.
pub(crate) fn unconfirmed_role(spec: &NodeOpSpec, name: &str, node: &Node) -> Option<Explanation> {
    let claims_role = label(node, "node.k0sproject.io/role") == Some("control-plane")
        || label(node, "node.kubernetes.io/microk8s-controlplane").is_some();
    (claims_role && !node.is_control_plane() && is_serialized(spec, NodeRole::ControlPlane)).then(
        || {
            Explanation::new(
                "The node calls itself a control-plane node, but has no such role label.",
                format!(
                    "If it is one, run `kubectl label node {name} \
                     node-role.kubernetes.io/control-plane=true`."
                ),
            )
        },
    )
}

fn others<'a>(
    nodes: &'a BTreeMap<String, Arc<Node>>,
    name: &'a str,
) -> impl Iterator<Item = (&'a String, &'a Arc<Node>)> {
    nodes
        .iter()
        .filter(move |(other, node)| *other != name && node.is_control_plane())
}

/// Returns another control-plane node that is down, and the cause.
pub(crate) fn other_down(
    nodes: &BTreeMap<String, Arc<Node>>,
    name: &str,
) -> Option<(String, String)> {
    others(nodes, name)
        .find_map(|(other, node)| Some((other.clone(), node.serves_control_plane().err()?)))
}

/// Returns `true` if a new control-plane node has joined in place of the deleted node `name`, and
/// is healthy.
pub(crate) fn has_replacement(
    nodes: &BTreeMap<String, Arc<Node>>,
    name: &str,
    entry: &NodeStatus,
) -> bool {
    nodes.iter().any(|(candidate, node)| {
        let is_new = if candidate == name {
            !claims::is_same_node(node, entry)
        } else {
            entry.since.is_some() && node.metadata.creation_timestamp >= entry.since
        };
        is_new && node.is_control_plane() && node.serves_control_plane().is_ok()
    })
}

/// Returns how long the operation has to wait until Kubernetes has reported all dead control-plane
/// nodes.
///
/// A process may have become the leader because a control-plane node died, and that node still
/// shows as Ready for a while. So operations that are older than this process's leadership wait.
fn remaining_report_delay(
    node_op: &NodeOp,
    nodes: &BTreeMap<String, Arc<Node>>,
    leads_for: SignedDuration,
    now: Timestamp,
) -> Option<SignedDuration> {
    let created = node_op.creation_timestamp();
    let is_older = created.is_none_or(|created| created.0 < now - leads_for);
    let control_plane_nodes = nodes
        .values()
        .filter(|node| node.is_control_plane())
        .count();
    let remaining = MAX_REPORT_DELAY - leads_for;
    (is_older && control_plane_nodes > 1 && remaining.is_positive()).then_some(remaining)
}

/// Returns why the control plane cannot spare this node now. Reads every other control-plane node
/// from the API server.
pub(crate) async fn blocker(
    reconcile: &ReconcileContext<'_>,
    name: &str,
) -> Result<Option<(WaitReason, String)>> {
    let mut down = None;
    for (other, _) in others(&reconcile.nodes, name) {
        let Some(node) = claims::read_node(reconcile.context, other).await? else {
            continue;
        };
        let claimant = match claimed_by(&node) {
            Some(claimant) => goes_first(reconcile, &claimant, other, name)
                .await?
                .then(|| claimant.display()),
            None => claims::unreadable_claimant(&node),
        };
        if let Some(claimant) = claimant {
            let message = format!(
                "Waiting for NodeOp {claimant}, which disrupts control-plane node {other}."
            );
            return Ok(Some((WaitReason::ControlPlaneBusy, message)));
        }
        // The watchdog heeds no other node, so it may reboot this one at any moment.
        if verification::fallback(&node).is_some() {
            let message = format!(
                "Waiting for control-plane node {other}, which has failed in an upgrade and is \
                 going to fall back to its previous image."
            );
            return Ok(Some((WaitReason::ControlPlaneBusy, message)));
        }
        let cause = match node.serves_control_plane() {
            Err(cause) => cause,
            Ok(()) if has_heartbeat(reconcile.context, other).await? => continue,
            Ok(()) => "it is shown as Ready, but its kubelet has not renewed its Lease".to_owned(),
        };
        let message = format!("Control-plane node {other} is not Ready: {cause}.");
        // Continue with the remaining nodes. If a node's clock is wrong, its heartbeat shows only
        // as a change between two reads, so each Lease has to be read every time.
        down.get_or_insert((WaitReason::ControlPlaneNotReady, message));
    }
    if down.is_some() {
        return Ok(down);
    }
    let remaining = remaining_report_delay(
        reconcile.node_op,
        &reconcile.nodes,
        reconcile.observed.leads_for,
        reconcile.now,
    );
    Ok(remaining.map(|_| {
        let message = "Waiting for up to 90 s after a change of the leader, until Kubernetes has \
             reported which control-plane nodes are down.";
        (WaitReason::ControlPlaneBusy, message.to_owned())
    }))
}

/// Returns `true` if the claimed control-plane node `other` goes before the node `name`.
///
/// Two control-plane nodes are claimed at once only if an operation does not take the lock, or if a
/// worker becomes a control-plane node during its disruption. The two must not wait for each other
/// forever. If they belong to different operations, the lock decides. Within one operation, the
/// node with the smaller name goes first.
async fn goes_first(
    reconcile: &ReconcileContext<'_>,
    claimant: &Owner,
    other: &str,
    name: &str,
) -> Result<bool> {
    let node_op = match read_holder(reconcile.context, claimant).await? {
        NamedOperation::Gone => return Ok(false),
        NamedOperation::Unreadable => return Ok(true),
        NamedOperation::Found(node_op) => node_op,
    };
    let entry = node_op
        .status
        .as_ref()
        .and_then(|status| status.node_statuses.get(other));
    Ok(entry.is_some_and(|entry| {
        let waits = entry.reason == Some(NodeReason::ControlPlaneBusy);
        entry.is_in_progress() && (!waits || (*claimant == reconcile.owner && other < name))
    }))
}

/// Returns `true` if the node's kubelet has renewed its Lease recently, or if the node has no
/// Lease.
///
/// A dead node still shows as Ready for 50 s, and for longer after an outage of the API server. A
/// kubelet renews its Lease four times per lease duration, so half a duration without a renewal
/// reveals a dead node sooner.
async fn has_heartbeat(context: &Context, node: &str) -> Result<bool> {
    let lease = read_lease(context, HEARTBEAT_NAMESPACE, node).await?;
    if lease
        .as_ref()
        .and_then(untrusted::unreadable_reason)
        .is_some()
    {
        return Ok(false);
    }
    let spec = lease.and_then(|lease| lease.spec).unwrap_or_default();
    let Some(MicroTime(renewed)) = spec.renew_time else {
        return Ok(true);
    };
    let duration = spec
        .lease_duration_seconds
        .unwrap_or(DEFAULT_HEARTBEAT_SECONDS);
    let max_age = Duration::from_secs(duration.unsigned_abs().into()) / 2;
    let has_changed = context.heartbeats.has_changed(node, renewed, max_age);
    let age = context.requests.now().duration_since(renewed);
    Ok(has_changed || age.unsigned_abs() <= max_age)
}

/// Returns a lower bound of how far the node's clock is ahead of the controller's. The node's time
/// comes from the `renewTime` of its Lease, which is a few seconds old.
pub(crate) async fn clock_lead(context: &Context, node: &str) -> Result<SignedDuration> {
    let lease = read_lease(context, HEARTBEAT_NAMESPACE, node).await?;
    let renewed = lease.and_then(|lease| lease.spec?.renew_time);
    let lead = renewed.map(|renewed| renewed.0.duration_since(context.requests.now()));
    Ok(lead.unwrap_or_default().max(SignedDuration::ZERO))
}

/// Returns the other operation that holds the lock, as `namespace/name`.
pub(crate) async fn other_lock_holder(
    context: &Context,
    node_op: &NodeOp,
) -> Result<Option<String>> {
    let lock = read_lock(context).await?;
    other_holder(context, lock.as_ref(), &Owner::from_node_op(node_op)).await
}

/// Makes sure that `node_op` holds the lock. Returns `false` if another operation does.
pub(crate) async fn keep_lock(context: &Context, node_op: &NodeOp) -> Result<bool> {
    let lock = read_lock(context).await?;
    Ok(
        owner_of(lock.as_ref()) == Some(Owner::from_node_op(node_op))
            || acquire_lock(context, node_op).await?,
    )
}

/// Acquires the lock for `node_op`, whose status already has a control-plane node in progress.
/// Returns `false` if another operation holds it.
///
/// The Lease is written even if it names this operation already, so that another operation that has
/// read it earlier gets a conflict.
pub(crate) async fn acquire_lock(context: &Context, node_op: &NodeOp) -> Result<bool> {
    let requests = &context.requests;
    let namespace = &requests.lease_namespace;
    let owner = Owner::from_node_op(node_op);
    let lock = read_lock(context).await?;
    if other_holder(context, lock.as_ref(), &owner)
        .await?
        .is_some()
    {
        return Ok(false);
    }
    let spec = LeaseSpec {
        holder_identity: Some(owner.to_string()),
        acquire_time: Some(MicroTime(requests.now())),
        ..LeaseSpec::default()
    };
    let action = format!(
        "take lease {namespace}/{LOCK} for nodeop {}",
        owner.display()
    );
    let written = if let Some(lock) = lock {
        let patch = json!({"metadata": {"resourceVersion": lock.resource_version()}, "spec": spec});
        let namespace = Some(namespace.as_str());
        let request = requests.merge_patch::<Lease>(namespace, LOCK, &action, &patch);
        request.await
    } else {
        let lock = Lease {
            metadata: ObjectMeta {
                name: Some(LOCK.to_owned()),
                namespace: Some(namespace.clone()),
                ..ObjectMeta::default()
            },
            spec: Some(spec),
        };
        requests.create_new(&lock).await
    };
    Ok(unless_changed(written)?.is_some())
}

async fn read_lock(context: &Context) -> Result<Option<Lease>> {
    read_lease(context, &context.requests.lease_namespace, LOCK).await
}

async fn read_lease(context: &Context, namespace: &str, name: &str) -> Result<Option<Lease>> {
    context.requests.get_in(namespace, name).await
}

fn owner_of(lock: Option<&Lease>) -> Option<Owner> {
    Owner::parse(lock?.spec.as_ref()?.holder_identity.as_deref()?)
}

/// Returns the operation that the lock names, if it is not `owner` and has a control-plane node in
/// progress. A lock that cannot be read counts as held.
async fn other_holder(
    context: &Context,
    lock: Option<&Lease>,
    owner: &Owner,
) -> Result<Option<String>> {
    if lock.and_then(untrusted::unreadable_reason).is_some() {
        let namespace = &context.requests.lease_namespace;
        return Ok(Some(format!(
            "unknown (the Lease {namespace}/{LOCK} cannot be read, so correct or delete it)"
        )));
    }
    let Some(other) = owner_of(lock).filter(|other| other != owner) else {
        return Ok(None);
    };
    let holds = match read_holder(context, &other).await? {
        NamedOperation::Gone => false,
        NamedOperation::Unreadable => true,
        NamedOperation::Found(node_op) => {
            let nodes = context.nodes();
            node_op
                .status
                .iter()
                .flat_map(|status| &status.node_statuses)
                .any(|(name, entry)| {
                    let node = nodes.get(name).map(AsRef::as_ref);
                    entry.is_in_progress() && role(entry, node) == NodeRole::ControlPlane
                })
        }
    };
    Ok(holds.then(|| other.display()))
}

/// The operation that a lock or a claim names.
enum NamedOperation {
    Found(Box<NodeOp>),
    /// The NodeOp cannot be parsed. It counts as in progress until it is corrected or deleted.
    Unreadable,
    Gone,
}

async fn read_holder(context: &Context, owner: &Owner) -> Result<NamedOperation> {
    let found = stored::read::<NodeOp>(&context.requests, &owner.namespace, &owner.name).await?;
    Ok(match found {
        Some(Stored::Readable(node_op)) if Owner::from_node_op(&node_op) == *owner => {
            NamedOperation::Found(Box::new(node_op))
        }
        Some(Stored::Unreadable(unreadable))
            if Owner::from_node_op(&unreadable.object) == *owner =>
        {
            NamedOperation::Unreadable
        }
        _ => NamedOperation::Gone,
    })
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    use super::*;
    use crate::testing::{at, node, node_op};

    #[test]
    fn other_down_names_node_and_cause() {
        let labels = json!({"node-role.kubernetes.io/control-plane": ""});
        let mut down = Arc::unwrap_or_clone(node("s2", &labels));
        down.status = None;
        let cause = down.serves_control_plane().unwrap_err();
        let nodes = [("s1", node("s1", &labels)), ("s2", Arc::new(down))];
        let nodes = nodes.map(|(name, node)| (name.to_owned(), node)).into();
        assert_eq!(other_down(&nodes, "s1"), Some(("s2".to_owned(), cause)));
        assert_eq!(other_down(&nodes, "s2"), None);
    }

    #[test]
    fn new_leader_delays_only_older_operations() {
        let mut node_op = node_op(&json!({"command": ["true"]}));
        let labels = json!({"node-role.kubernetes.io/control-plane": ""});
        let mut nodes: BTreeMap<_, _> = ["s1", "s2"]
            .map(|name| (name.to_owned(), node(name, &labels)))
            .into();
        let mut left = |created, seconds, nodes: &_| {
            node_op.metadata.creation_timestamp = Some(Time(at(created)));
            let leads_for = SignedDuration::from_secs(seconds);
            let left = remaining_report_delay(&node_op, nodes, leads_for, at(1000));
            left.map(|left| left.as_secs())
        };
        assert_eq!(left(0, 30, &nodes), Some(60));
        assert_eq!(left(0, 90, &nodes), None);
        assert_eq!(left(980, 30, &nodes), None);
        nodes.remove("s2");
        assert_eq!(left(0, 30, &nodes), None);
    }
}
