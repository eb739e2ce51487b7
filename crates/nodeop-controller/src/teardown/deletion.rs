//! Stops a deleted operation, and releases each of its nodes as soon as nothing can run there.
//!
//! The cordons of failed nodes are left to the [sweep](crate::teardown::sweep), as for a finished
//! operation. So these cordons survive if a new NodeOp of the same name replaces the deleted one.

use std::collections::{BTreeMap, BTreeSet};

use api_types::PodExt as _;
use api_types::names::{LABEL_NODE, LABEL_OPERATION};
use api_types::nodeconfig::config_name;
use api_types::nodeop::{NodeOp, NodeOpStatus, NodeReason, NodeStatus, NodeStep};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::{DeleteParams, ListParams, PropagationPolicy};
use kube::{Resource as _, ResourceExt as _};
use operator_runtime::api::{ApiError, ErrorKind, Result};
use operator_runtime::owners::is_controlled_by;
use operator_runtime::report::Report;
use operator_runtime::stored::{self, Stored};
use serde_json::{Value, json};

use crate::annotations::claims::{self, Cordon, Owner, claimed_by};
use crate::annotations::writer;
use crate::cleanup::{self, is_reboot_pod};
use crate::context::{Context, WatchedNodeOp};
use crate::node::control_plane;
use crate::objects::job_name;
use crate::objects::label_value;
use crate::objects::watchdog::is_resolving_pod;
use crate::observe::owning_upgrade;
use crate::state::entry::role;
use crate::state::observed::{job_result, label};
use crate::state::requeue::Outcome;
use crate::teardown::change::{Change, Left, Resolved, may_be_rebooting};
use crate::workloads::inventory::{self, Ending};

/// Time for which a deletion waits for a Pod after its grace period, for example on a node that is
/// down. Together with the grace period of a reboot Pod, this is longer than that Pod's deadline.
const MAX_POD_WAIT: SignedDuration = SignedDuration::from_mins(5);
/// How long a deletion keeps retrying failed requests to mark or release a node. After that, the
/// periodic cleanup in `teardown::sweep` releases the node.
const MAX_RELEASE_WAIT: SignedDuration = SignedDuration::from_mins(10);

/// Maps each node that cannot be released yet to a description of what it is waiting for.
type Waits = BTreeMap<String, String>;

/// Reconciles a NodeOp that is being deleted.
pub(crate) async fn delete(context: &Context, watched: &WatchedNodeOp) -> Result<Outcome> {
    if watched.finalizers().is_empty() {
        return Ok(Outcome::Finished);
    }
    let outcome = stop_and_release(context, watched).await;
    if let Err(error) = &outcome
        && error.is_denied()
    {
        let note = format!(
            "The controller {error}. Check the controller's RBAC permissions and any admission \
             policies, or uncordon the nodes and remove the finalizer yourself. That undoes a \
             change of their configuration that no Pod has confirmed."
        );
        publish(context, watched, Report::warning("ReleaseFailed", note)).await;
    }
    outcome
}

async fn stop_and_release(context: &Context, watched: &WatchedNodeOp) -> Result<Outcome> {
    let Some(mut stored) = stored::read_again::<NodeOp>(&context.requests, watched).await? else {
        return Ok(Outcome::Finished);
    };
    if let Stored::Readable(node_op) = &mut stored
        && let Some(migrated) = node_op
            .status
            .as_ref()
            .and_then(api_types::NodeOpStatus::migrated)
    {
        node_op.status = Some(migrated);
    }
    let now = context.requests.now();
    let deleted = watched.metadata.deletion_timestamp.as_ref();
    let deleted = deleted.map_or(now, |time| time.0);
    let is_in_time = now.duration_since(deleted) < MAX_RELEASE_WAIT;

    let rebooting = match &stored {
        Stored::Readable(node_op) => permitted_reboots(context, node_op, now).await?,
        Stored::Unreadable(_) => BTreeSet::new(),
    };
    let mut waits = stop_work(context, watched, &rebooting, now).await?;
    let mut changed = BTreeMap::new();
    if let Stored::Readable(node_op) = &stored {
        for (name, entry) in changed_nodes(context, node_op, &waits) {
            let change = Change::new(context, node_op, name, entry, deleted);
            match change.mark().await {
                Err(error) if is_in_time => return Err(error),
                Ok(()) | Err(_) => changed.insert(name, (change, Left::Unverified)),
            };
        }
        for (name, entry) in node_op
            .status
            .iter()
            .flat_map(|status| &status.node_statuses)
        {
            if waits.contains_key(name) {
                continue;
            }
            let change = Change::new(context, node_op, name, entry, deleted);
            match change.resolve(changed.contains_key(name)).await? {
                Resolved::Waiting(what) => {
                    waits.insert(name.clone(), what);
                }
                Resolved::Left(left) => {
                    changed.entry(name).and_modify(|(_, known)| *known = left);
                }
            }
        }
        waits.extend(control_plane_waits(context, node_op, deleted, now).await?);
    }
    if let Some(error) =
        release_nodes(context, &Owner::from_node_op(watched), &waits, &changed).await?
        && is_in_time
    {
        return Err(error);
    }
    if let Some((node, what)) = waits.first_key_value() {
        let note = format!("The deletion waits on {node} for {what}.");
        show_in_status(context, &stored, &note).await;
        publish(context, watched, Report::normal("WaitingForPods", note)).await;
        return Ok(Outcome::Deleting);
    }
    let is_removed = match cleanup::remove_finalizers(context, watched, None).await {
        // The CRD rejects every update of an object that was stored under an earlier schema.
        Err(error) if error.is(ErrorKind::Unprocessable) => {
            cleanup::remove_finalizers(context, watched, Some(valid_spec(&stored))).await?
        }
        is_removed => is_removed?,
    };
    Ok(if is_removed {
        Outcome::Finished
    } else {
        Outcome::Deleting
    })
}

/// Returns the nodes whose reboot still happens, because only an edit of its NodeConfig has deleted
/// the NodeOp. Nothing shows whether a deleted reboot Pod has run, so its node would stay cordoned
/// until the deadline of that Pod.
async fn permitted_reboots<'a>(
    context: &Context,
    node_op: &'a NodeOp,
    now: Timestamp,
) -> Result<BTreeSet<&'a str>> {
    let nodes = context.nodes();
    let entries = node_op
        .status
        .iter()
        .flat_map(|status| &status.node_statuses);
    let mut rebooting: BTreeSet<&str> = entries
        .filter(|(name, entry)| {
            config_name(node_op).is_some()
                && entry.internal.reboot_not_after > Some(Time(now))
                && nodes
                    .get(*name)
                    .is_some_and(|node| may_be_rebooting(node, entry, now))
        })
        .map(|(name, _)| name.as_str())
        .collect();
    if !rebooting.is_empty() && owning_upgrade::hold(context, node_op).await?.is_some() {
        rebooting.clear();
    }
    Ok(rebooting)
}

/// Deletes the operation's Jobs and Pods, except the reboot Pods of the `rebooting` nodes. Returns
/// the nodes where a command or a reboot may still run.
async fn stop_work(
    context: &Context,
    node_op: &WatchedNodeOp,
    rebooting: &BTreeSet<&str>,
    now: Timestamp,
) -> Result<Waits> {
    let owner = Owner::from_node_op(node_op);
    let mut waits = Waits::new();
    let mut jobs = cleanup::list::<Job>(context, &owner).await?;
    jobs.retain(|job| is_controlled_by(job, node_op));
    for job in jobs
        .iter()
        .filter(|job| job.metadata.deletion_timestamp.is_none())
    {
        let params = DeleteParams {
            propagation_policy: Some(PropagationPolicy::Foreground),
            ..DeleteParams::default()
        };
        let name = job.name_any();
        let uid = job.uid();
        let requests = &context.requests;
        requests
            .delete::<Job>(&owner.namespace, &name, uid.as_deref(), params)
            .await?;
        // The Job controller may be creating a Pod right now.
        if job_result(job).is_none()
            && let Some(node) = label(job, LABEL_NODE)
        {
            waits.insert(node.to_owned(), format!("the end of Job {name}"));
        }
    }
    for pod in cleanup::list::<Pod>(context, &owner).await? {
        let is_of_job = jobs.iter().any(|job| is_controlled_by(&pod, job));
        if !is_of_job && (!is_controlled_by(&pod, node_op) || is_resolving_pod(&pod)) {
            continue;
        }
        if is_reboot_pod(&pod)
            && let Some(node) = label(&pod, LABEL_NODE).filter(|node| rebooting.contains(node))
        {
            waits.insert(node.to_owned(), "its reboot".to_owned());
            continue;
        }
        cleanup::delete_pod(context, &pod).await?;
        let has_finished = matches!(pod.phase(), Some("Succeeded" | "Failed"));
        let can_disrupt = is_reboot_pod(&pod) || (is_of_job && !has_finished);
        let gone_by = pod.metadata.deletion_timestamp.as_ref();
        let is_overdue = gone_by.is_some_and(|time| now.duration_since(time.0) >= MAX_POD_WAIT);
        if can_disrupt
            && !is_overdue
            && let Some(node) = label(&pod, LABEL_NODE)
        {
            let what = format!(
                "the end of Pod {}, until five minutes after its grace period",
                pod.name_any()
            );
            waits.insert(node.to_owned(), what);
        }
    }
    Ok(waits)
}

/// Returns the nodes on which an operation that reboots may have run its command, without a result.
fn changed_nodes<'a>(
    context: &Context,
    node_op: &'a NodeOp,
    waits: &Waits,
) -> Vec<(&'a String, &'a NodeStatus)> {
    if !node_op.spec.reboot_on_success {
        return Vec::new();
    }
    // In Starting, the Job may exist before the status says so.
    let has_job = |name: &String, entry: &NodeStatus| {
        entry.step.is_some_and(NodeStep::has_created_job)
            || waits.contains_key(name)
            || context.job(node_op, &job_name(node_op, name)).is_some()
    };
    node_op
        .status
        .iter()
        .flat_map(|status| &status.node_statuses)
        .filter(|(name, entry)| entry.is_disrupted() && has_job(name, entry))
        .collect()
}

/// Returns the control-plane nodes that may be down without other operations seeing it. The lock of
/// the control plane lasts only as long as this NodeOp exists.
async fn control_plane_waits(
    context: &Context,
    node_op: &NodeOp,
    deleted: Timestamp,
    now: Timestamp,
) -> Result<Waits> {
    let mut waits = Waits::new();
    let node_op = &crate::rollout::status::with_scope(node_op.clone());
    let nodes = context.nodes();
    let disrupted = node_op
        .status
        .iter()
        .flat_map(|status| &status.node_statuses)
        .filter(|(_, entry)| entry.is_disrupted());
    for (name, entry) in disrupted {
        let role = role(entry, nodes.get(name).map(AsRef::as_ref));
        let deadline = reboot_deadline(node_op, entry, deleted);
        if !control_plane::is_serialized(&node_op.spec, role) || now >= deadline {
            continue;
        }
        let node = claims::read_node(context, name).await?;
        let what = match node.filter(|node| claims::is_same_node(node, entry)) {
            None if control_plane::has_replacement(&nodes, name, entry) => continue,
            None => "a replacement of this control-plane node",
            Some(node) if may_be_rebooting(&node, entry, now) => {
                "this control-plane node to reboot"
            }
            Some(_) => continue,
        };
        waits.insert(name.clone(), format!("{what}, until {deadline}"));
    }
    Ok(waits)
}

/// Returns when the reboot timeout of a node expires. The status entries of a deleted operation are
/// no longer updated, so a timeout that had not started counts from the deletion.
fn reboot_deadline(node_op: &NodeOp, entry: &NodeStatus, deleted: Timestamp) -> Timestamp {
    let is_counting = entry.step == Some(NodeStep::Rebooting)
        || entry.reason == Some(NodeReason::ControlPlaneNodeLost);
    if is_counting && let Some(recorded) = &entry.deadline {
        return recorded.0;
    }
    let timeout = SignedDuration::from_secs(node_op.spec.reboot_timeout_seconds.into());
    deleted.checked_add(timeout).unwrap_or(deleted)
}

/// Releases the claimed nodes that do not wait. One failure does not stop the others, and is
/// returned.
async fn release_nodes(
    context: &Context,
    owner: &Owner,
    waits: &Waits,
    changed: &BTreeMap<&String, (Change<'_>, Left)>,
) -> Result<Option<ApiError>> {
    // Use both sources: the cache may not show the last claim yet, and another client may have
    // removed the label.
    let selector = format!("{LABEL_OPERATION}={}", label_value(&owner.name));
    let labeled = context
        .requests
        .list::<Node>(&ListParams::default().labels(&selector))
        .await?;
    let cached = context.caches.nodes.state();
    let mut names: Vec<String> = labeled
        .iter()
        .chain(cached.iter().map(AsRef::as_ref))
        .filter(|node| claimed_by(node).as_ref() == Some(owner))
        .map(Node::name_any)
        .collect();
    names.sort_unstable();
    names.dedup();
    let mut failure = None;
    for name in names.iter().filter(|name| !waits.contains_key(*name)) {
        let release = writer::update(context, name, |record| match changed.get(name) {
            Some((change, left)) => change.release(record, *left),
            None => inventory::release(record, owner, Cordon::RemoveOwn, Ending::Other),
        });
        if let Err(error) = release.await {
            tracing::warn!(node = name, %error, "failed to release a node of a deleted nodeop");
            failure = Some(error);
        }
    }
    Ok(failure)
}

/// Returns the merge patch that replaces the stored spec with a valid one, so that the finalizer
/// can be removed. The new command never runs, because the NodeOp is being deleted.
fn valid_spec(stored: &Stored<NodeOp>) -> Value {
    let stored = match stored {
        Stored::Readable(node_op) => json!(node_op.spec),
        Stored::Unreadable(unreadable) => unreadable.object.data["spec"].clone(),
    };
    let mut spec: Value = stored
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, _)| (name.clone(), Value::Null))
        .collect();
    spec["command"] = json!(["true"]);
    spec
}

/// Replaces the message of the status. A failure must not delay the deletion.
async fn show_in_status(context: &Context, stored: &Stored<NodeOp>, message: &str) {
    if let Stored::Readable(node_op) = stored
        && let Some(before) = &node_op.status
        && before.message.as_deref() != Some(message)
    {
        let after = NodeOpStatus {
            message: Some(message.to_owned()),
            ..before.clone()
        };
        if let Err(error) = context.requests.write_status(node_op, &after).await {
            tracing::warn!(%error, "failed to show in the status what a deletion waits for");
        }
    }
}

async fn publish(context: &Context, node_op: &WatchedNodeOp, report: Report) {
    let regarding = node_op.object_ref(&());
    context.requests.publish(regarding, "Delete", report).await;
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    use super::*;
    use crate::state::entry::new_entry;
    use crate::testing::{at, node_op};

    #[test]
    fn recorded_deadline_counts_only_for_reboot() {
        let node_op = node_op(&json!({"command": ["true"], "rebootTimeoutSeconds": 900}));
        for (step, reason, expected) in [
            (NodeStep::Rebooting, None, 70),
            (
                NodeStep::Running,
                Some(NodeReason::ControlPlaneNodeLost),
                70,
            ),
            (NodeStep::Running, None, 910),
        ] {
            let entry = NodeStatus {
                reason,
                deadline: Some(Time(at(70))),
                ..new_entry(step, None, at(0))
            };
            assert_eq!(reboot_deadline(&node_op, &entry, at(10)), at(expected));
        }
    }

    #[test]
    fn valid_spec_replaces_every_stored_field() {
        let node_op = node_op(&json!({"command": ["reboot"], "image": "a"}));
        let mut spec = json!(node_op.spec);
        fake_apiserver::merge(&mut spec, &valid_spec(&Stored::Readable(node_op)));
        assert_eq!(spec, json!({"command": ["true"]}));
    }
}
