//! Tests objects that were stored before the CRDs became strict, and that our types cannot parse.

use e2e::objects::patch;
use e2e::operator;
use e2e::tasks::objects;
use e2e::wait::eventually;
use k8s_openapi::api::events::v1::Event;
use kube::Api;
use kube::api::{DeleteParams, ListParams};
use serde_json::{Value, json};

use super::legacy::{LEGACY_NAMESPACE, STORED, Stored};
use super::world::{assert_others_are_served, shared};

/// Returns the condition that says why the controller does nothing.
fn rejection(object: &Value) -> Option<Value> {
    object["status"]["conditions"]
        .as_array()?
        .iter()
        .find(|condition| condition["reason"] == "InvalidSpec")
        .cloned()
}

/// The unreadable object is reported only once.
#[tokio::test(flavor = "multi_thread")]
async fn unreadable_object_blocks_no_other() {
    let shared = shared().await;
    let client = shared.cluster.client().unwrap();
    let namespace = shared.cluster.temp_namespace("stored").await.unwrap();
    assert_others_are_served(&namespace, "beside").await;
    let events: Api<Event> = Api::namespaced(client.clone(), LEGACY_NAMESPACE);
    for stored in &STORED {
        let Stored {
            kind,
            name,
            expected,
            takes_status,
            ..
        } = stored;
        if *takes_status {
            let api = objects(&client, LEGACY_NAMESPACE, kind);
            let condition = eventually(&format!("{kind} {name} is rejected"), async || {
                rejection(&api.get(name).await.unwrap().data)
            })
            .await;
            let message = condition["message"].as_str().unwrap();
            assert!(message.starts_with(expected), "{message}");
        }
        eventually(&format!("{kind} {name} has an Event"), async || {
            let listed = events.list(&ListParams::default()).await.unwrap();
            let about = |event: &&Event| {
                event.regarding.as_ref().unwrap().name.as_deref() == Some(*name)
                    && event.note.as_ref().unwrap().starts_with(expected)
            };
            listed.items.iter().find(about).map(|_| ())
        })
        .await;
    }

    // The controller continues with an object that can be parsed again.
    let spec =
        json!({"spec": {"backoffLimit": 1, "nodeSelector": {"matchLabels": {"for": "good"}}}});
    let node_ops = objects(&client, LEGACY_NAMESPACE, "NodeOp");
    patch(&node_ops, "large", spec).await;
    eventually("the corrected NodeOp ends well", async || {
        let status = &node_ops.get("large").await.unwrap().data["status"];
        (status["phase"] == "Completed").then_some(())
    })
    .await;

    let requests = shared.cluster.audit_of(&operator::user("")).unwrap();
    for stored in STORED.iter().filter(|stored| stored.name != "large") {
        let requests = requests
            .clone()
            .namespace(LEGACY_NAMESPACE)
            .name(stored.name);
        assert!(requests.count() < 20, "{}: {requests:?}", stored.name);
        let api = objects(&client, LEGACY_NAMESPACE, stored.kind);
        api.delete(stored.name, &DeleteParams::default())
            .await
            .unwrap();
        eventually(&format!("{} is gone", stored.name), async || {
            let left = api.get_opt(stored.name).await.unwrap();
            left.is_none().then_some(())
        })
        .await;
    }
    shared.assert_all_run();
}
