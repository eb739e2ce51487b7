//! Tests objects that were stored before the CRD gained validation rules that reject them.

use api_types::crds;
use e2e::wait::eventually;
use kube::Api;
use kube::api::{DynamicObject, Patch, PatchParams};
use kube::core::{ApiResource, GroupVersionKind};
use serde_json::{Value, json};

use super::server::{cluster, install, minor_version};

fn without_rules(schema: &mut Value) {
    match schema {
        Value::Object(fields) => {
            fields.remove("x-kubernetes-validations");
            fields.values_mut().for_each(without_rules);
        }
        Value::Array(items) => items.iter_mut().for_each(without_rules),
        _ => {}
    }
}

/// A stored NodeOp that newer rules would reject can still be paused, and gets its status.
#[tokio::test]
async fn stored_invalid_node_op_stays_writable() {
    let cluster = cluster().await;
    let client = cluster.client().unwrap();
    let namespace = cluster.temp_namespace("schema").await.unwrap();
    // The CRD gets its own API group, so that removing its rules does not affect other tests.
    let mut real = crds::all().remove(0);
    "stored.kairos.io".clone_into(&mut real.spec.group);
    real.metadata.name = Some("nodeops.stored.kairos.io".to_owned());
    real.spec.names.short_names = None;
    let mut lenient = serde_json::to_value(&real).unwrap();
    without_rules(&mut lenient);
    install(&client, &serde_json::from_value(lenient).unwrap()).await;

    let gvk = GroupVersionKind::gvk("stored.kairos.io", "v1alpha1", "NodeOp");
    let resource = ApiResource::from_gvk(&gvk);
    let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), namespace.name(), &resource);
    let stored = json!({
        "apiVersion": "stored.kairos.io/v1alpha1", "kind": "NodeOp", "metadata": {"name": "stored"},
        "spec": {"command": [""], "image": "bad image:::", "concurrency": -1, "nodeSelector": {},
            "verify": {"command": [], "image": ""}},
    });
    let apply = PatchParams::apply("test");
    api.patch("stored", &apply, &Patch::Apply(&stored))
        .await
        .unwrap();
    let mut selects_all = stored.clone();
    selects_all["metadata"]["name"] = "selects-all".into();
    selects_all["spec"] = json!({"command": ["run"], "nodeSelector": {}});
    api.patch("selects-all", &apply, &Patch::Apply(&selects_all))
        .await
        .unwrap();
    install(&client, &real).await;
    let mut new = stored.clone();
    new["metadata"]["name"] = "new".into();
    until_rejected(&api, &new).await;

    let merge = PatchParams::default();
    let edit = json!({"spec": {"paused": true, "verify": {"activeDeadlineSeconds": 5}}});
    api.patch("stored", &merge, &Patch::Merge(edit))
        .await
        .unwrap();
    let status = json!({"status": {"phase": "Failed", "startTime": "2026-01-01T00:00:00Z"}});
    let written = api
        .patch_status("stored", &merge, &Patch::Merge(&status))
        .await;
    // Older API servers check the whole object when its status changes. docs/tested.md says so.
    let is_newer = minor_version(&client).await >= 33;
    assert_eq!(written.is_ok(), is_newer, "{written:?}");
    // Earlier versions of this operator permitted an empty selector, so every API server must
    // accept a status for such an object.
    api.patch_status("selects-all", &merge, &Patch::Merge(&status))
        .await
        .unwrap();
}

/// Waits until the API server applies the new rules. Uses dry runs, which store nothing.
async fn until_rejected(api: &Api<DynamicObject>, manifest: &Value) {
    let dry_run = PatchParams {
        dry_run: true,
        ..PatchParams::apply("case")
    };
    eventually("the new rules reject it", async || {
        let answer = api.patch("new", &dry_run, &Patch::Apply(manifest)).await;
        let rejected = matches!(answer, Err(kube::Error::Api(status)) if status.code == 422);
        rejected.then_some(())
    })
    .await;
}
