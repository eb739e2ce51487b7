//! Every rule about the control plane. Operations disturb one control-plane node at a time in the
//! whole cluster, and only while the others are Ready. `allowControlPlaneParallel` switches this off.

use std::collections::BTreeMap;
use std::sync::Arc;

use api_types::nodeop::{NodeOp, NodeOpSpec, NodeStep};
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::{Api, ResourceExt as _};
use operator_runtime::api::{Result, unless_changed};
use operator_runtime::stored;
use operator_runtime::untrusted;
use serde_json::json;

use crate::cluster::{is_control_plane, serves_control_plane};
use crate::context::Context;
use crate::nodes::{self, Owner};

/// Name of the Lease that says whose turn it is. It needs no release: it counts only while its NodeOp
/// works on a control-plane node.
const LEASE: &str = "nodeop-control-plane";
/// Time after an outage of the API server in which Kubernetes may still show dead nodes as Ready:
/// the next kube-controller-manager takes over, and then waits 50 s for each kubelet.
const MAX_REPORT_DELAY: SignedDuration = SignedDuration::from_secs(90);
/// What to do about a control-plane node that stays down.
pub const IF_GONE: &str = "if its machine is gone, delete the Node and its etcd member";

/// Reports whether the operation may disturb this node only alone.
pub fn is_serialized(spec: &NodeOpSpec, node: &Node) -> bool {
    spec.disrupts() && !spec.allow_control_plane_parallel && is_control_plane(node)
}

/// Returns another control-plane node on which the cluster cannot count now, and why.
pub fn missing(nodes: &BTreeMap<String, Arc<Node>>, name: &str) -> Option<(String, String)> {
    let mut others = nodes
        .iter()
        .filter(|(other, node)| *other != name && is_control_plane(node));
    others.find_map(|(other, node)| Some((other.clone(), serves_control_plane(node).err()?)))
}

/// Returns how long a control-plane node must not be disturbed yet, because another one may be down
/// without being reported. Only operations that this process has taken over wait: it began to lead
/// when the API server had been away, or another process.
pub fn until_reported(
    node_op: &NodeOp,
    nodes: &BTreeMap<String, Arc<Node>>,
    leads_for: SignedDuration,
    now: Timestamp,
) -> Option<SignedDuration> {
    let created = node_op.creation_timestamp();
    let is_older = created.is_none_or(|created| created.0 < now - leads_for);
    let control_plane = nodes.values().filter(|node| is_control_plane(node));
    let left = MAX_REPORT_DELAY - leads_for;
    (is_older && control_plane.count() > 1 && left.is_positive()).then_some(left)
}

/// Does the same as [`missing`], but asks the API server about each other control-plane node.
pub async fn missing_live(
    context: &Context,
    nodes: &BTreeMap<String, Arc<Node>>,
    name: &str,
) -> Result<Option<(String, String)>> {
    let others = nodes
        .iter()
        .filter(|(other, node)| *other != name && is_control_plane(node));
    for (other, _) in others {
        if let Some(node) = nodes::read(context, other).await?
            && let Err(cause) = serves_control_plane(&node)
        {
            return Ok(Some((other.clone(), cause)));
        }
    }
    Ok(None)
}

/// Returns the operation that works on a control-plane node now, if it is another one.
pub async fn work_of_other(context: &Context, node_op: &NodeOp) -> Result<Option<String>> {
    let lease = read_lease(context).await?;
    let other = owner_of(lease.as_ref()).filter(|other| *other != Owner::of(node_op));
    let Some(other) = other else {
        return Ok(None);
    };
    Ok(is_in_progress(context, &other)
        .await?
        .then(|| other.display()))
}

/// Takes the turn for `node_op`, whose status already says that it works on a control-plane node.
/// Returns false if it is the turn of another operation.
///
/// The Lease is written each time, also if it names this operation already: another one that has read
/// it before then hits a conflict.
pub async fn take_turn(context: &Context, node_op: &NodeOp) -> Result<bool> {
    let requests = &context.requests;
    let namespace = &requests.lease_namespace;
    let me = Owner::of(node_op);
    let lease = read_lease(context).await?;
    if let Some(other) = owner_of(lease.as_ref())
        && other != me
        && is_in_progress(context, &other).await?
    {
        return Ok(false);
    }
    let spec = LeaseSpec {
        holder_identity: Some(me.to_string()),
        acquire_time: Some(MicroTime(requests.now())),
        ..LeaseSpec::default()
    };
    let action = format!("take lease {namespace}/{LEASE} for nodeop {}", me.display());
    let written = if let Some(lease) = lease {
        let patch =
            json!({"metadata": {"resourceVersion": lease.resource_version()}, "spec": spec});
        let namespace = Some(namespace.as_str());
        let request = requests.patch_metadata::<Lease>(namespace, LEASE, &action, &patch);
        request.await
    } else {
        let lease = Lease {
            metadata: ObjectMeta {
                name: Some(LEASE.to_owned()),
                ..ObjectMeta::default()
            },
            spec: Some(spec),
        };
        let api: Api<Lease> = Api::namespaced(requests.clients.api.clone(), namespace);
        let params = requests.post_params();
        let created = requests.write(&action, api.create(&params, &lease)).await;
        created.map(|_| ())
    };
    Ok(unless_changed(written)?.is_some())
}

async fn read_lease(context: &Context) -> Result<Option<Lease>> {
    let requests = &context.requests;
    let namespace = &requests.lease_namespace;
    let api: Api<Lease> = Api::namespaced(requests.clients.api.clone(), namespace);
    let action = format!("get lease {namespace}/{LEASE}");
    requests.read(&action, untrusted::get(&api, LEASE)).await
}

fn owner_of(lease: Option<&Lease>) -> Option<Owner> {
    Owner::parse(lease?.spec.as_ref()?.holder_identity.as_deref()?)
}

/// Reports whether this operation works on a control-plane node. One that cannot be read counts as at
/// work until somebody deletes it.
async fn is_in_progress(context: &Context, other: &Owner) -> Result<bool> {
    let found = stored::read::<NodeOp>(&context.requests, &other.namespace, &other.name).await?;
    let node_op = match found {
        None => return Ok(false),
        Some(Err(unreadable)) => return Ok(unreadable.object.uid().as_ref() == Some(&other.uid)),
        Some(Ok(node_op)) => node_op,
    };
    let nodes = context.nodes();
    // A Node that is gone for a moment may belong to the control plane.
    let is_control_plane =
        |name: &String| nodes.get(name).is_none_or(|node| is_control_plane(node));
    let entries = node_op
        .status
        .iter()
        .flat_map(|status| &status.node_statuses);
    let mut at_work = entries.filter(|(_, entry)| entry.step.is_some_and(NodeStep::has_slot));
    let is_same = node_op.uid().as_ref() == Some(&other.uid);
    Ok(is_same && at_work.any(|(name, _)| is_control_plane(name)))
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    use super::*;
    use crate::testing::{at, node, node_op};

    #[test]
    fn only_operations_that_a_new_leader_has_taken_over_wait_for_reports_about_dead_nodes() {
        let mut node_op = node_op(&json!({"command": ["true"]}));
        let labels = json!({"node-role.kubernetes.io/control-plane": ""});
        let mut nodes: BTreeMap<_, _> = ["s1", "s2"]
            .map(|name| (name.to_owned(), node(name, &labels)))
            .into();
        let mut left = |created, seconds, nodes: &_| {
            node_op.metadata.creation_timestamp = Some(Time(at(created)));
            let leads_for = SignedDuration::from_secs(seconds);
            let left = until_reported(&node_op, nodes, leads_for, at(1000));
            left.map(|left| left.as_secs())
        };
        assert_eq!(left(0, 30, &nodes), Some(60));
        assert_eq!(left(0, 90, &nodes), None);
        assert_eq!(left(980, 30, &nodes), None);
        nodes.remove("s2");
        assert_eq!(left(0, 30, &nodes), None);
    }
}
