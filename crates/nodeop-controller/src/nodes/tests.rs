use simulation::merge;

use super::*;
use crate::cluster::trim_node;
use crate::testing::parse;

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
    parse(&node)
}

fn owner(text: &str) -> Owner {
    Owner::parse(text).unwrap()
}

fn patched(node: &Node, patch: &Value) -> Node {
    let mut node = json!(node);
    merge(&mut node, patch);
    parse(&node)
}

#[test]
fn one_patch_claims_and_cordons_a_node_that_has_not_changed() {
    let patch = claim_patch(&node(None, None, false), &owner(OWN), true);
    let annotations = json!({ANNOTATION_CLAIMED_BY: OWN, ANNOTATION_CORDONED_BY: OWN});
    let metadata = json!({"uid": "u", "resourceVersion": "7",
        "labels": {LABEL_OPERATION: "rollout"}, "annotations": annotations});
    assert_eq!(
        patch,
        json!({"metadata": metadata, "spec": {"unschedulable": true}})
    );
}

#[test]
fn a_claim_leaves_an_existing_cordon_with_its_owner() {
    for (before, cordon, cordoned_by, sets_cordon) in [
        (node(Some(OTHER), None, true), true, Some(OTHER), false),
        (node(Some(OTHER), None, true), false, Some(OTHER), false),
        (node(None, None, true), true, None, false),
        (node(Some(OTHER), None, false), false, None, false),
        (node(Some(OTHER), None, false), true, Some(OWN), true),
    ] {
        let patch = claim_patch(&before, &owner(OWN), cordon);
        let after = patched(&before, &patch);
        let found = annotation(&after, ANNOTATION_CORDONED_BY);
        assert_eq!(found, cordoned_by, "{before:?}");
        assert_eq!(patch["spec"].is_object(), sets_cordon, "{before:?}");
    }
}

#[test]
fn only_the_claim_and_cordon_of_the_operation_are_removed() {
    let release =
        |node: &Node, cordon| plan_release(node, &owner(OWN), Claim::Remove, cordon).patch;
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
fn a_release_says_which_cordon_remains() {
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
        let release = plan_release(&node, &owner(OWN), Claim::Remove, cordon);
        assert_eq!(release.cordon, remaining, "{before:?} {cordon:?}");
        let node = patched(&node, &release.patch.unwrap());
        assert_eq!(cordoned_by(&node), after.map(owner));
        assert_eq!(is_cordoned(&node), remaining.is_some());
    }
}

#[test]
fn a_cordon_is_ours_only_while_no_other_client_manages_the_field() {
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
fn an_annotation_that_names_no_node_op_names_nobody() {
    let invalid = "shop/rollout rollout@uid shop/../x@uid shop/rollout@ a/b/c@uid";
    for text in invalid.split(' ') {
        assert_eq!(Owner::parse(text), None, "{text}");
    }
    assert_eq!(owner(OWN).to_string(), OWN);
}
