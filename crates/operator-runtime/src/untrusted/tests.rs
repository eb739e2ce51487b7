use fake_apiserver::{ApiServer, Reply, merge};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::jiff::SignedDuration;
use kube::ResourceExt as _;
use kube::api::DynamicObject;
use kube::core::{ApiResource, PartialObjectMeta};
use serde_json::{Value, json};

use super::*;
use crate::client::describe;

/// Lists `changes` applied to a small object, between two good objects, and returns it.
async fn listed<K: Untrusted<DynamicType = ()>>(changes: Value) -> K {
    let small = |name: &str| json!({"metadata": {"name": name, "uid": name}});
    let mut object = small("b");
    merge(&mut object, &changes);
    let list = json!({"metadata": {}, "items": [small("a"), object, small("c")]});
    let server = ApiServer::start(move |_| Reply::Json(200, list.clone()));
    let api = Api::<K>::all(server.client());
    let mut objects = super::list(&api, &ListParams::default()).await.unwrap();
    let names: String = objects.iter().map(K::name_any).collect();
    assert_eq!(names, "abc");
    objects.remove(1)
}

fn many_keys() -> Value {
    Value::Object(
        (0..20_000)
            .map(|index| (format!("key-{index}"), json!("")))
            .collect(),
    )
}

#[tokio::test]
async fn bad_value_in_unread_field_is_ignored() {
    let deep = (0..200).fold(json!({}), |inner, _| json!({"f:a": inner}));
    let changes = json!({
        "metadata": {"managedFields": [{"time": "9999-12-31T23:59:59Z", "fieldsV1": deep}]},
        "spec": {"template": {"spec": 5, "large": "x".repeat(1 << 20)}},
    });
    assert_eq!(
        unreadable_reason(&listed::<Job>(changes.clone()).await),
        None
    );
    assert_eq!(
        unreadable_reason(&listed::<Pod>(changes.clone()).await),
        None
    );
    assert_eq!(
        unreadable_reason(&listed::<Node>(changes.clone()).await),
        None
    );
    assert_eq!(
        unreadable_reason(&listed::<Lease>(changes.clone()).await),
        None
    );
    let metadata = listed::<PartialObjectMeta<Job>>(changes.clone()).await;
    assert_eq!(unreadable_reason(&metadata), None);

    let server = ApiServer::start(move |_| Reply::Json(200, changes.clone()));
    let api = Api::<DynamicObject>::all_with(server.client(), &ApiResource::erase::<Job>(&()));
    let whole = get(&api, "a").await.unwrap().unwrap();
    let large = whole.data["spec"]["template"]["large"].as_str().unwrap();
    assert_eq!(large.len(), 1 << 20);
}

#[tokio::test]
async fn extreme_time_is_clamped() {
    for (time, expected) in [
        ("9999-12-31T23:59:59Z", "2999-12-31T23:59:59Z"),
        ("9999-12-30T21:59:59Z", "2999-12-31T23:59:59Z"),
        ("10000-01-01T22:59:59Z", "2999-12-31T23:59:59Z"),
        ("-0001-12-31T01:00:00Z", "1970-01-01T00:00:00Z"),
        ("2027-01-15T08:00:00Z", "2027-01-15T08:00:00Z"),
    ] {
        let pod: Pod = listed(json!({"metadata": {"deletionTimestamp": time}})).await;
        assert_eq!(unreadable_reason(&pod), None);
        let deletion = pod.metadata.deletion_timestamp.unwrap().0;
        assert_eq!(deletion.to_string(), expected);
        let longest_timeout = SignedDuration::from_secs(i32::MAX.into());
        deletion.checked_add(longest_timeout).unwrap();
    }
}

#[tokio::test]
async fn long_string_is_truncated() {
    let annotations = json!({"large": "ä".repeat(100_000), "small": "x"});
    let pod: Pod = listed(json!({"metadata": {"annotations": annotations}})).await;
    assert_eq!(unreadable_reason(&pod), None);
    assert_eq!(pod.annotations()["large"].len(), 8 << 10);
    assert_eq!(pod.annotations()["small"], "x");
}

#[tokio::test]
async fn unreadable_pod_counts_as_running() {
    let count_before = UNREADABLE_OBJECTS.get();
    for (spec, reason) in [
        (json!({"nodeSelector": many_keys()}), "it is too large"),
        (
            json!({"tolerations": "hunter2"}),
            "it has a field of an unexpected type",
        ),
    ] {
        let mut changes = json!({
            "metadata": {"labels": {"app": "db"}, "annotations": many_keys()},
            "spec": {"nodeName": "worker"},
            "status": {"phase": "Succeeded"},
        });
        if spec["tolerations"].is_string() {
            changes["metadata"]["annotations"].take();
        }
        merge(&mut changes["spec"], &spec);
        let pod: Pod = listed(changes).await;
        assert_eq!(unreadable_reason(&pod), Some(reason));
        assert_eq!(pod.labels()["app"], "db");
        assert_eq!(pod.annotations().len(), 1);
        assert_eq!(pod.spec.unwrap().node_name.unwrap(), "worker");
        assert_eq!(pod.status.unwrap().phase.unwrap(), "Running");
    }
    assert!(UNREADABLE_OBJECTS.get() >= count_before + 2);
}

#[tokio::test]
async fn placeholders_are_in_least_safe_state() {
    let ready = json!({"conditions": [{"type": "Ready", "status": "True"}]});
    let node: Node = listed(json!({"metadata": {"labels": many_keys()}, "status": ready})).await;
    assert!(
        node.labels()
            .contains_key("node-role.kubernetes.io/control-plane")
    );
    assert_eq!(
        node.status.unwrap().conditions.unwrap()[0].status,
        "Unknown"
    );

    let spec = json!({"selector": {"matchLabels": many_keys()}});
    let status = json!({"disruptionsAllowed": 9});
    let pdb: PodDisruptionBudget = listed(json!({"spec": spec, "status": status})).await;
    assert_eq!(json!(pdb.spec.unwrap().selector), json!({}));
    assert_eq!(pdb.status.unwrap().disruptions_allowed, Some(0));

    let complete = json!({"conditions": [{"type": "Complete", "status": "True"}]});
    let job: Job = listed(json!({"metadata": {"labels": many_keys()}, "status": complete})).await;
    assert_eq!(job.status, None);

    let lease: Lease = listed(json!({"spec": {"holderIdentity": 5}})).await;
    assert!(lease.spec.unwrap().holder_identity.is_some());
}

#[tokio::test]
async fn list_reads_all_pages_unless_limited() {
    let server = ApiServer::start(|call| {
        let is_second = call.query.contains("continue=second");
        let next = if is_second { "" } else { "second" };
        Reply::Json(
            200,
            json!({"metadata": {"continue": next}, "items": [{}, {}]}),
        )
    });
    let api = Api::<Pod>::all(server.client());
    let all = ListParams::default();
    assert_eq!(list(&api, &all).await.unwrap().len(), 4);
    assert_eq!(list(&api, &all.limit(2)).await.unwrap().len(), 2);
    assert_eq!(server.requests().len(), 3);
}

#[tokio::test]
async fn error_does_not_quote_response() {
    let server = ApiServer::start(|_| Reply::Json(200, json!({"metadata": "hunter2"})));
    let api = Api::<Pod>::all(server.client());
    let from_get = get(&api, "a").await.unwrap_err();
    let from_list = list(&api, &ListParams::default()).await.unwrap_err();
    for error in [from_get, from_list] {
        assert_eq!(describe(&error), "the response has an unexpected format");
    }
}
