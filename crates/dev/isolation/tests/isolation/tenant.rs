//! Creates hostile objects: copies of the cluster's objects with their labels and owners, which
//! report a failure and have extreme values in random fields.

use fake_apiserver::Objects;
use fastrand::Rng;
use serde_json::{Value, json};

use crate::store::{self, text};

/// Prefix of the names of all hostile objects.
pub(crate) const HOSTILE: &str = "hostile-";
const NAMESPACE: &str = "tenant";
const TIMES: [&str; 4] = [
    "9999-12-31T23:59:59Z",
    "0000-01-01T00:00:00Z",
    "-0001-12-31T23:00:00Z",
    "10000-01-01T00:59:59Z",
];
/// Fields that the API server sets or validates, or that keep a copy from being a legitimate
/// competitor of the operation.
const KEPT: [&str; 6] = ["apiVersion", "kind", "name", "namespace", "uid", "pool"];

/// Adds a hostile copy of a random object. `number` makes its name unique.
pub(crate) fn add_copy(store: &mut Objects, rng: &mut Rng, number: usize) {
    let mut originals = store::paths(store, "/");
    originals.retain(|path| !path.contains(HOSTILE));
    let path = rng.choice(originals).unwrap();
    let mut object = store::get(store, &path).clone();
    let mut collection = path.rsplit_once('/').unwrap().0.to_owned();
    let plural = collection.rsplit('/').next().unwrap().to_owned();
    object["metadata"]["name"] = json!(format!("{HOSTILE}{number}"));
    object["metadata"]["finalizers"] = json!([]);
    fake_apiserver::merge(&mut object, &disguise(&plural));

    // The owner reference is right in all but one of namespace, kind, name and UID.
    let owner = object.pointer_mut("/metadata/ownerReferences/0");
    if let (Some(owner), Some(part)) = (owner, ["kind", "name", "uid"].get(rng.usize(..5))) {
        owner[part] = json!("forged");
    } else if plural != "nodes" {
        let original = format!("/namespaces/{}/", text(&object["metadata"]["namespace"]));
        collection = collection.replace(&original, &format!("/namespaces/{NAMESPACE}/"));
        object["metadata"]["namespace"] = json!(NAMESPACE);
    }

    for _ in 0..rng.usize(..4) {
        distort(&mut object, rng);
    }
    if rng.u8(..4) == 0 {
        // Too large for any kind, although each string is truncated.
        for index in 0..70 {
            object["metadata"]["annotations"][index.to_string()] = json!("x".repeat(8 << 10));
        }
    }
    store::create(store, &collection, object);
}

/// Moves the hostile Pods off the node, because anyone may delay a drain with their own Pods.
pub(crate) fn leave_node(store: &mut Objects) {
    for path in store::paths(store, &format!("/pods/{HOSTILE}")) {
        if store::get(store, &path)["spec"]["nodeName"] == "worker" {
            store.write("PATCH", &path, json!({"spec": {"nodeName": "elsewhere"}}));
        }
    }
}

/// Returns a merge patch for a copy of this kind. If a controller trusts the patched copy, the
/// operation fails.
fn disguise(plural: &str) -> Value {
    let failed = json!([
        {"type": "Failed", "status": "True", "reason": "Forged", "lastTransitionTime": TIMES[0]},
    ]);
    let ended = json!({"exitCode": 1, "startedAt": TIMES[1], "finishedAt": TIMES[0]});
    let containers = json!([{"name": "nodeop", "state": {"terminated": ended}}]);
    // However the expressions are distorted, the label keeps the selector off the operation's node.
    let expressions = json!([
        {"key": "pool", "operator": "In", "values": ["shop", NAMESPACE]},
        {"key": "pool", "operator": "NotIn", "values": ["other"]},
    ]);
    let elsewhere = json!({"matchLabels": {"pool": NAMESPACE}, "matchExpressions": expressions});
    match plural {
        "jobs" => json!({"status": {"startTime": TIMES[0], "conditions": failed}}),
        "pods" => json!({"status": {"phase": "Failed", "containerStatuses": containers}}),
        "nodes" => json!({"metadata": {"labels": {"pool": NAMESPACE}}}),
        "nodeops" => json!({"spec": {"nodeSelector": elsewhere}, "status": null}),
        // With another image, only the selector keeps the copy from taking precedence.
        "nodeopupgrades" => {
            json!({"spec": {"image": "kairos:v3", "nodeSelector": elsewhere}, "status": null})
        }
        _ => json!({}),
    }
}

/// Replaces a random field with an extreme value of its type.
fn distort(object: &mut Value, rng: &mut Rng) {
    let mut found = Vec::new();
    leaves(object, &mut found);
    let Some(leaf) = rng.choice(found) else {
        return;
    };
    *leaf = match leaf {
        Value::String(time) if time.ends_with('Z') => json!(rng.choice(TIMES)),
        Value::String(_) if rng.bool() => json!("é".repeat(50_000)),
        Value::String(_) => json!(fake_apiserver::hostile("field")),
        Value::Bool(flag) => json!(!*flag),
        _ => json!(rng.choice([i64::MIN, i32::MIN.into(), -1, i32::MAX.into(), i64::MAX])),
    };
}

fn leaves<'a>(value: &'a mut Value, found: &mut Vec<&'a mut Value>) {
    match value {
        Value::Object(fields) => {
            for (key, value) in fields {
                if !KEPT.contains(&key.as_str()) {
                    leaves(value, found);
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| leaves(item, found)),
        Value::Null => {}
        leaf => found.push(leaf),
    }
}
