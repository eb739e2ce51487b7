//! Marks and cordons of nodes. One patch of a Node, with its uid and resourceVersion, names the
//! operation that works there and cordons the node. Only that cordon is ever removed.

use std::collections::{BTreeMap, HashSet};
use std::fmt;

use api_types::names::{
    ANNOTATION_CLAIMED_BY, ANNOTATION_CORDONED_BY, LABEL_NODE, LABEL_OPERATION,
};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Api, Resource, ResourceExt as _};
use operator_runtime::api::{ApiError, Result, unless_changed};
use operator_runtime::names::is_object_name;
use operator_runtime::untrusted;
use serde_json::{Value, json};

use crate::cluster::{annotation, controller, is_cordoned, job_result, label};
use crate::context::Context;
use crate::objects::label_value;

/// Attempts to change a Node that somebody else changes at the same time.
const MAX_ATTEMPTS: usize = 5;

/// A NodeOp that an annotation names, as `namespace/name@uid`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Owner {
    /// Namespace of the NodeOp.
    pub namespace: String,
    /// Name of the NodeOp.
    pub name: String,
    /// UID of the NodeOp. A new NodeOp of the same name is another owner.
    pub uid: String,
}

impl Owner {
    /// Returns this NodeOp as an owner.
    pub fn of(node_op: &impl Resource) -> Self {
        Self {
            namespace: node_op.namespace().unwrap_or_default(),
            name: node_op.name_any(),
            uid: node_op.uid().unwrap_or_default(),
        }
    }

    /// Returns the NodeOp that an object names as its controller. Anyone can write an owner
    /// reference, so it proves nothing until it equals the `Owner` of an existing NodeOp.
    pub fn named_by(object: &ObjectMeta) -> Option<Self> {
        let reference = controller(object).filter(|reference| reference.kind == "NodeOp")?;
        Some(Self {
            namespace: object.namespace.clone()?,
            name: reference.name.clone(),
            uid: reference.uid.clone(),
        })
    }

    /// Parses the value of an annotation. Returns none if a name is invalid: the kubelet of a node
    /// can write annotations too, and the names become part of a request.
    pub fn parse(value: &str) -> Option<Self> {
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
    pub fn display(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    /// Reports whether both have the same namespace and name, so that one has replaced the other.
    pub fn is_namesake(&self, other: &Self) -> bool {
        self.namespace == other.namespace && self.name == other.name
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}@{}", self.namespace, self.name, self.uid)
    }
}

/// Returns the NodeOp that works on the node and may disturb it.
pub fn claimed_by(node: &Node) -> Option<Owner> {
    Owner::parse(annotation(node, ANNOTATION_CLAIMED_BY)?)
}

/// Returns the NodeOp whose cordon the node has. None if the node is schedulable, or if somebody else
/// cordoned it.
pub fn cordoned_by(node: &Node) -> Option<Owner> {
    Owner::parse(annotation(node, ANNOTATION_CORDONED_BY)?).filter(|_| is_cordoned(node))
}

/// Returns the nodes where this operation has to wait for another one, each with namespace and
/// name of the other: it has marked the node. With `jobs`, a running Job of it counts too, because
/// a reboot would interrupt its command.
pub fn work_of_others(context: &Context, me: &Owner, jobs: bool) -> BTreeMap<String, String> {
    let mut work = BTreeMap::new();
    if jobs {
        let node_ops = context.caches.node_ops.state();
        let existing: HashSet<Owner> = node_ops.iter().map(|found| Owner::of(&**found)).collect();
        for job in context.caches.jobs.state() {
            // Anybody can write labels, so only the Jobs of an existing NodeOp count.
            if let Some(owner) = Owner::named_by(&job.metadata)
                && owner != *me
                && existing.contains(&owner)
                && job_result(&job).is_none()
                && let Some(node) = label(&*job, LABEL_NODE)
            {
                work.insert(node.to_owned(), owner.display());
            }
        }
    }
    for node in context.caches.nodes.state() {
        if let Some(other) = claimed_by(&node).filter(|other| other != me) {
            work.insert(node.name_any(), other.display());
        }
    }
    work
}

/// Returns the patch by which `me` marks the node, and cordons it if `cordon` is true. Takes over the
/// cordon that an ended operation has left, but not the cordon of a person.
fn claim_patch(node: &Node, me: &Owner, cordon: bool) -> Value {
    let mut patch = versioned(node);
    patch["metadata"]["labels"] = json!({LABEL_OPERATION: label_value(&me.name)});
    let annotations = &mut patch["metadata"]["annotations"];
    annotations[ANNOTATION_CLAIMED_BY] = json!(me.to_string());
    if cordoned_by(node).is_some() {
        annotations[ANNOTATION_CORDONED_BY] = json!(me.to_string());
    } else if cordon && !is_cordoned(node) {
        annotations[ANNOTATION_CORDONED_BY] = json!(me.to_string());
        patch["spec"]["unschedulable"] = json!(true);
    } else {
        // Somebody has made the node schedulable, and perhaps cordoned it again since.
        annotations[ANNOTATION_CORDONED_BY] = Value::Null;
    }
    patch
}

/// Returns the patch that removes what `me` has on the node: the mark if `unmark` is true, and its
/// cordon if `uncordon` is true. None if there is nothing to remove.
fn release_patch(node: &Node, me: &Owner, unmark: bool, uncordon: bool) -> Option<Value> {
    let mut patch = versioned(node);
    if unmark && claimed_by(node).as_ref() == Some(me) {
        patch["metadata"]["labels"] = json!({LABEL_OPERATION: null});
        patch["metadata"]["annotations"][ANNOTATION_CLAIMED_BY] = Value::Null;
    }
    let named = annotation(node, ANNOTATION_CORDONED_BY).and_then(Owner::parse);
    if uncordon && named.as_ref() == Some(me) {
        patch["metadata"]["annotations"][ANNOTATION_CORDONED_BY] = Value::Null;
        if is_cordoned(node) {
            patch["spec"]["unschedulable"] = Value::Null;
        }
    }
    let has_changes = patch["metadata"]["annotations"].is_object();
    has_changes.then_some(patch)
}

/// Returns a patch that the API server refuses if the node was changed since it was read.
fn versioned(node: &Node) -> Value {
    let metadata = &node.metadata;
    json!({"metadata": {"uid": metadata.uid, "resourceVersion": metadata.resource_version}})
}

/// Reads a Node from the API server.
pub async fn read(context: &Context, name: &str) -> Result<Option<Node>> {
    let api: Api<Node> = Api::all(context.requests.clients.api.clone());
    let action = format!("get node {name}");
    let request = untrusted::get(&api, name);
    context.requests.read(&action, request).await
}

/// Marks a node for `me`, and cordons it if `cordon` is true. Returns false if the node has changed
/// since it was read: look at it again.
pub async fn claim(context: &Context, node: &Node, me: &Owner, cordon: bool) -> Result<bool> {
    let patch = claim_patch(node, me, cordon);
    let written = write(context, node, me, &patch).await;
    Ok(unless_changed(written)?.is_some())
}

/// Removes what `me` has on a node: its mark if `unmark` is true, and its cordon if `uncordon` is
/// true. Reads the node first, because a cache may not show a new mark yet.
pub async fn release(
    context: &Context,
    name: &str,
    me: &Owner,
    unmark: bool,
    uncordon: bool,
) -> Result<()> {
    for attempt in 1..=MAX_ATTEMPTS {
        let Some(node) = read(context, name).await? else {
            return Ok(());
        };
        let Some(patch) = release_patch(&node, me, unmark, uncordon) else {
            return Ok(());
        };
        match write(context, &node, me, &patch).await {
            Err(error) if attempt < MAX_ATTEMPTS && has_changed(&error) => {}
            written => return written,
        }
    }
    Ok(())
}

fn has_changed(error: &ApiError) -> bool {
    matches!(error.refusal(), Some((404 | 409, _)))
}

async fn write(context: &Context, node: &Node, me: &Owner, patch: &Value) -> Result<()> {
    let name = node.name_any();
    let action = format!("patch node {name} for nodeop {}", me.display());
    let request = context
        .requests
        .patch_metadata::<Node>(None, &name, &action, patch);
    request.await
}

#[cfg(test)]
mod tests {
    use simulation::merge;

    use super::*;
    use crate::testing::parse;

    const ME: &str = "shop/rollout@uid-2";
    const OTHER: &str = "shop/rollout@uid-1";

    fn node(cordoned_by: Option<&str>, claimed_by: Option<&str>, is_cordoned: bool) -> Node {
        let mut node = json!({"metadata": {"name": "a", "uid": "u", "resourceVersion": "7"},
            "spec": {"unschedulable": is_cordoned}});
        let annotations =
            json!({ANNOTATION_CORDONED_BY: cordoned_by, ANNOTATION_CLAIMED_BY: claimed_by});
        merge(
            &mut node,
            &json!({"metadata": {"annotations": annotations}}),
        );
        parse(&node)
    }

    fn owner(text: &str) -> Owner {
        Owner::parse(text).unwrap()
    }

    #[test]
    fn one_patch_marks_and_cordons_a_node_that_has_not_changed() {
        let patch = claim_patch(&node(None, None, false), &owner(ME), true);
        let annotations = json!({ANNOTATION_CLAIMED_BY: ME, ANNOTATION_CORDONED_BY: ME});
        let metadata = json!({"uid": "u", "resourceVersion": "7", "labels": {LABEL_OPERATION: "rollout"},
            "annotations": annotations});
        assert_eq!(
            patch,
            json!({"metadata": metadata, "spec": {"unschedulable": true}})
        );
    }

    #[test]
    fn a_cordon_of_an_operation_is_taken_over_and_that_of_a_person_is_not() {
        for (before, cordon, cordoned_by, sets_cordon) in [
            (node(Some(OTHER), None, true), true, json!(ME), false),
            (node(Some(OTHER), None, true), false, json!(ME), false),
            (node(None, None, true), true, Value::Null, false),
            (node(Some(OTHER), None, false), false, Value::Null, false),
            (node(Some(OTHER), None, false), true, json!(ME), true),
        ] {
            let patch = claim_patch(&before, &owner(ME), cordon);
            let found = &patch["metadata"]["annotations"][ANNOTATION_CORDONED_BY];
            assert_eq!(*found, cordoned_by, "{before:?}");
            assert_eq!(patch["spec"].is_object(), sets_cordon, "{before:?}");
        }
    }

    #[test]
    fn only_the_mark_and_cordon_of_the_operation_are_removed() {
        let me = owner(ME);
        let ours = node(Some(ME), Some(ME), true);
        let patch = release_patch(&ours, &me, true, true).unwrap();
        let annotations = json!({ANNOTATION_CLAIMED_BY: null, ANNOTATION_CORDONED_BY: null});
        assert_eq!(patch["metadata"]["annotations"], annotations);
        assert_eq!(patch["metadata"]["resourceVersion"], "7");
        assert_eq!(patch["spec"], json!({"unschedulable": null}));
        let kept = release_patch(&ours, &me, true, false).unwrap();
        assert_eq!(
            kept["metadata"]["annotations"],
            json!({ANNOTATION_CLAIMED_BY: null})
        );
        assert!(kept["spec"].is_null());
        for others in [
            node(Some(OTHER), Some(OTHER), true),
            node(None, None, true),
            node(None, None, false),
        ] {
            assert_eq!(release_patch(&others, &me, true, true), None);
        }
    }

    #[test]
    fn an_annotation_that_names_no_node_op_names_nobody() {
        let invalid = "shop/rollout rollout@uid shop/../x@uid shop/rollout@ a/b/c@uid";
        for text in invalid.split(' ') {
            assert_eq!(Owner::parse(text), None, "{text}");
        }
        assert_eq!(owner(ME).to_string(), ME);
    }
}
