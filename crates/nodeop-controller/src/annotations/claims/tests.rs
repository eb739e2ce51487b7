use fake_apiserver::merge;
use serde_json::{Value, json};

use super::*;
use crate::annotations::writer;
use crate::state::observed::trim_node;
use crate::testing::{World, as_read, at, node_path, parse, plain};

const OWN: &str = "shop/rollout@uid-2";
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
    as_read(&node)
}

fn owner(text: &str) -> Owner {
    Owner::parse(text).unwrap()
}

fn patched(node: &Node, patch: &Value) -> Node {
    let mut node = json!(node);
    merge(&mut node, patch);
    as_read(&node)
}

/// Returns the patch and the result of a transition.
fn plan<T>(node: &Node, transition: impl FnOnce(&mut NodeRecord<'_>) -> T) -> (Option<Value>, T) {
    let mut record = NodeRecord::new(node, at(0));
    let result = transition(&mut record);
    (record.patch(), result)
}

fn claim_patch(node: &Node, scheduling: Scheduling) -> Value {
    let (patch, ()) = plan(node, |record| record.claim(&owner(OWN), scheduling));
    patch.unwrap()
}

#[test]
fn one_patch_claims_and_cordons() {
    let patch = claim_patch(&node(None, None, false), Scheduling::Cordon);
    let annotations = json!({ANNOTATION_CLAIMED_BY: OWN, ANNOTATION_CORDONED_BY: OWN});
    let metadata = json!({"uid": "u", "resourceVersion": "7",
        "labels": {LABEL_OPERATION: "rollout"}, "annotations": annotations});
    assert_eq!(
        patch,
        json!({"metadata": metadata, "spec": {"unschedulable": true}})
    );
}

#[test]
fn claim_keeps_owner_of_existing_cordon() {
    for (before, cordon, cordoned_by, sets_cordon) in [
        (node(Some(OTHER), None, true), true, Some(OTHER), false),
        (node(Some(OTHER), None, true), false, Some(OTHER), false),
        (node(None, None, true), true, None, false),
        (node(Some(OTHER), None, false), false, None, false),
        (node(Some(OTHER), None, false), true, Some(OWN), true),
    ] {
        let scheduling = if cordon {
            Scheduling::Cordon
        } else {
            Scheduling::Unchanged
        };
        let patch = claim_patch(&before, scheduling);
        let after = patched(&before, &patch);
        let found = annotation(&after, ANNOTATION_CORDONED_BY);
        assert_eq!(found, cordoned_by, "{before:?}");
        assert_eq!(patch["spec"].is_object(), sets_cordon, "{before:?}");
    }
}

#[test]
fn release_removes_only_own_claim_and_cordon() {
    let release = |node: &Node, cordon| plan(node, |record| record.release(&owner(OWN), cordon)).0;
    let ours = node(Some(OWN), Some(OWN), true);
    let patch = release(&ours, Cordon::RemoveOwn).unwrap();
    let annotations = json!({ANNOTATION_CLAIMED_BY: null, ANNOTATION_CORDONED_BY: null});
    assert_eq!(patch["metadata"]["annotations"], annotations);
    assert_eq!(patch["metadata"]["resourceVersion"], "7");
    assert_eq!(patch["spec"], json!({"unschedulable": null}));
    let kept = release(&ours, Cordon::Keep).unwrap();
    assert_eq!(
        kept["metadata"]["annotations"],
        json!({ANNOTATION_CLAIMED_BY: null})
    );
    assert!(kept["spec"].is_null());
    for others in [
        node(Some(OTHER), Some(OTHER), true),
        // Another operation relies on the cordon that this one has left.
        node(Some(OWN), Some(OTHER), true),
        node(None, None, true),
        node(None, None, false),
    ] {
        assert_eq!(release(&others, Cordon::RemoveAny), None);
    }
}

#[test]
fn release_returns_remaining_cordon() {
    use CordonOwner::{Administrator, EarlierOperation, Operation};
    for (before, cordon, after, remaining) in [
        (Some(OTHER), Cordon::RemoveAny, None, None),
        (
            Some(OTHER),
            Cordon::RemoveOwn,
            Some(OTHER),
            Some(EarlierOperation),
        ),
        (Some(OTHER), Cordon::TakeOver, Some(OWN), Some(Operation)),
        (Some(OWN), Cordon::TakeOver, Some(OWN), Some(Operation)),
        (None, Cordon::RemoveAny, None, Some(Administrator)),
        (None, Cordon::TakeOver, None, Some(Administrator)),
    ] {
        let node = node(before, Some(OWN), true);
        let (patch, found) = plan(&node, |record| record.release(&owner(OWN), cordon));
        assert_eq!(found, remaining, "{before:?} {cordon:?}");
        let node = patched(&node, &patch.unwrap());
        assert_eq!(cordoned_by(&node), after.map(owner));
        assert_eq!(node.is_cordoned(), remaining.is_some());
    }
}

#[test]
fn cordon_managed_by_other_client_is_not_ours() {
    let cordon = json!({"f:spec": {"f:unschedulable": {}}});
    let labels = json!({"f:metadata": {"f:labels": {}}});
    for (manager, fields, is_ours) in [
        ("nodeop-controller", &cordon, true),
        ("ancient-changes", &cordon, true),
        ("kubectl", &labels, true),
        ("kubectl", &cordon, false),
    ] {
        let managers = json!([{"manager": manager, "fieldsV1": fields}]);
        let patch = json!({"metadata": {"managedFields": managers}});
        let mut node = patched(&node(Some(OWN), None, true), &patch);
        trim_node(&mut node);
        assert_eq!(cordoned_by(&node).is_some(), is_ours, "{manager} {fields}");
    }
}

#[test]
fn invalid_owner_annotation_is_ignored() {
    let invalid = "shop/rollout rollout@uid shop/../x@uid shop/rollout@ a/b/c@uid";
    for text in invalid.split(' ') {
        assert_eq!(Owner::parse(text), None, "{text}");
    }
    assert_eq!(owner(OWN).to_string(), OWN);
}

#[test]
fn replacement_has_same_namespace_and_name() {
    for (other, is_same) in [
        (OTHER, true),
        ("shop/other@uid-1", false),
        ("bank/rollout@uid-1", false),
    ] {
        assert_eq!(owner(OWN).has_same_name(&owner(other)), is_same, "{other}");
    }
}

/// Returns a cluster with only this node.
fn world_with(node: &Node) -> World {
    let world = World::new(&plain(), &[]);
    world.put(&node_path("a"), json!(node));
    world
}

/// Returns the notes of all Events, sorted.
fn notes(world: &World) -> Vec<String> {
    let paths = world.paths("/events/");
    let mut notes: Vec<String> = paths
        .iter()
        .map(|path| parse(&world.get(path)["note"]))
        .collect();
    notes.sort();
    notes
}

#[tokio::test(start_paused = true)]
async fn claim_publishes_event_only_if_it_cordons() {
    let cordoned = &["NodeOp shop/rollout cordoned the node"][..];
    for (was_cordoned, cordon, expected) in [
        (false, true, cordoned),
        (false, false, &[]),
        (true, true, &[]),
    ] {
        let node = node(None, None, was_cordoned);
        let world = world_with(&node);
        let scheduling = if cordon {
            Scheduling::Cordon
        } else {
            Scheduling::Unchanged
        };
        let claimed = writer::update_from(world.context(), &node, |record| {
            record.claim(&owner(OWN), scheduling);
        });
        claimed.await.unwrap().unwrap();
        assert_eq!(world.claim_and_cordon("a"), (true, was_cordoned || cordon));
        assert_eq!(notes(&world), expected, "{was_cordoned} {cordon}");
    }
}

#[tokio::test(start_paused = true)]
async fn release_publishes_event_only_if_it_uncordons() {
    let uncordoned = &["NodeOp shop/rollout uncordoned the node"][..];
    for (was_cordoned, cordon, expected) in [
        (true, Cordon::RemoveOwn, uncordoned),
        (true, Cordon::Keep, &[]),
        (false, Cordon::RemoveOwn, &[]),
    ] {
        let world = world_with(&node(Some(OWN), Some(OWN), was_cordoned));
        let released = writer::update(world.context(), "a", |record| {
            record.release(&owner(OWN), cordon)
        })
        .await;
        released.unwrap();
        assert_eq!(notes(&world), expected, "{was_cordoned} {cordon:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_operation_gets_its_own_event() {
    let node = node(None, None, false);
    let world = world_with(&node);
    for name in [OWN, OWN, OTHER] {
        announce(world.context(), &node, &owner(name), NodeEvent::Draining).await;
    }
    assert_eq!(notes(&world).len(), 2);
}

#[test]
fn uncordon_keeps_claim() {
    let before = node(Some(OTHER), Some(OWN), true);
    let (patch, ()) = plan(&before, |record| record.uncordon(&owner(OWN)));
    let after = patched(&before, &patch.unwrap());
    assert_eq!(claimed_by(&after), Some(owner(OWN)));
    assert!(!after.is_cordoned());
}

#[test]
fn cordon_is_forgotten_only_once_removed() {
    for (is_cordoned, expected) in [(false, None), (true, Some(OWN))] {
        let before = node(Some(OWN), Some(OWN), is_cordoned);
        let (patch, ()) = plan(&before, |record| record.forget_cordon(&owner(OWN)));
        let after = patched(&before, &patch.unwrap_or(json!({})));
        assert_eq!(annotation(&after, ANNOTATION_CORDONED_BY), expected);
        assert_eq!(claimed_by(&after), Some(owner(OWN)));
        assert_eq!(after.is_cordoned(), is_cordoned);
    }
}

#[tokio::test(start_paused = true)]
async fn claim_survives_only_a_heartbeat() {
    let ready = |status| {
        let time = "2026-01-01T00:00:04Z";
        let condition = json!({"type": "Ready", "status": status, "lastHeartbeatTime": time});
        json!({"status": {"conditions": [condition]}})
    };
    let claimed = json!({"annotations": {ANNOTATION_CLAIMED_BY: OTHER}});
    for (change, expected) in [
        (ready("True"), true),
        (ready("False"), false),
        (json!({"status": {"nodeInfo": {"bootID": "next"}}}), false),
        (json!({"spec": {"unschedulable": true}}), false),
        (json!({"metadata": {"labels": {"pool": "other"}}}), false),
        (json!({"metadata": {"uid": "replaced"}}), false),
        (json!({"metadata": claimed}), false),
    ] {
        let mut checked = patched(&node(None, None, false), &ready("True"));
        let world = world_with(&patched(&checked, &change));
        checked.metadata.resource_version = Some("0".to_owned());
        let owner = owner(OWN);
        let result = writer::update_from(world.context(), &checked, |record| {
            record.claim_as_checked(&checked, &owner, Scheduling::Cordon)
        });
        assert_eq!(result.await.unwrap() == Some(true), expected, "{change}");
        assert_eq!(notes(&world).len(), usize::from(expected), "{change}");
        let stored: Node = as_read(&world.get(&node_path("a")));
        assert_eq!(claimed_by(&stored) == Some(owner), expected, "{change}");
    }
}
