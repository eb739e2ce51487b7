//! Tests objects that were stored before the CRD gained validation rules that reject them.

use api_types::crds;
use e2e::wait::eventually;
use kube::Api;
use kube::api::{DynamicObject, Patch, PatchParams};
use kube::core::{ApiResource, GroupVersionKind};
use serde_json::{Value, json};

use super::server::{cluster, install};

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

/// Returns specs of a kind that the Go operator's CRDs accept, and our rules reject.
fn invalid_specs(kind: &str) -> Vec<Value> {
    let no_values = json!({"matchExpressions": [{"key": "a", "operator": "In"}]});
    match kind {
        "NodeOp" => vec![
            json!({"command": [""], "image": "bad image:::", "concurrency": -1,
                "nodeSelector": {}, "hostMountPath": "", "verify": {"command": [], "image": ""}}),
            json!({"command": ["run"], "nodeSelector": {}}),
            json!({"command": ["run"], "nodeSelector": no_values}),
        ],
        "NodeOpUpgrade" => vec![
            json!({"image": "kairos:v1", "upgradeActive": false}),
            json!({"image": "kairos:v1-img", "excludePaths": ["opt,a"]}),
        ],
        "OSArtifact" => vec![
            json!({"image": {}}),
            json!({"image": {"ref": "a"}, "artifacts": {"diskSize": "large"},
                "volumes": [{"name": "rootfs"}, {"name": "rootfs"}]}),
        ],
        _ => Vec::new(),
    }
}

/// A stored object that newer rules would reject gets its status and its finalizers, with every
/// Kubernetes version. Such a NodeOp can still be paused.
#[tokio::test]
async fn stored_invalid_objects_stay_writable() {
    let cluster = cluster().await;
    let client = cluster.client().unwrap();
    let namespace = cluster.temp_namespace("schema").await.unwrap();
    for mut real in crds::all() {
        let kind = real.spec.names.kind.clone();
        let specs = invalid_specs(&kind);
        if specs.is_empty() {
            continue;
        }
        // The CRD gets its own API group, so that removing its rules does not affect other tests.
        "stored.kairos.io".clone_into(&mut real.spec.group);
        real.metadata.name = Some(format!("{}.stored.kairos.io", real.spec.names.plural));
        real.spec.names.short_names = None;
        let mut lenient = serde_json::to_value(&real).unwrap();
        without_rules(&mut lenient);
        install(&client, &serde_json::from_value(lenient).unwrap()).await;

        let gvk = GroupVersionKind::gvk(&real.spec.group, &real.spec.versions[0].name, &kind);
        let resource = ApiResource::from_gvk(&gvk);
        let api = Api::namespaced_with(client.clone(), namespace.name(), &resource);
        let manifest = |name: &str, spec: &Value| {
            json!({
                "apiVersion": resource.api_version, "kind": kind, "metadata": {"name": name},
                "spec": spec,
            })
        };
        let apply = PatchParams::apply("test");
        for (index, spec) in specs.iter().enumerate() {
            let name = format!("stored-{index}");
            api.patch(&name, &apply, &Patch::Apply(manifest(&name, spec)))
                .await
                .unwrap();
        }
        install(&client, &real).await;
        for (index, spec) in specs.iter().enumerate() {
            until_rejected(&api, &manifest("new", spec)).await;
            write_everything(&api, &format!("stored-{index}"), &kind).await;
        }
    }
}

async fn write_everything(api: &Api<DynamicObject>, name: &str, kind: &str) {
    let merge = PatchParams::default();
    let mut edits = vec![
        json!({"metadata": {"finalizers": ["example.com/a"], "annotations": {"a": "b"}}}),
        json!({"metadata": {"finalizers": null}}),
    ];
    if kind == "NodeOp" {
        edits.push(json!({"spec": {"paused": true}}));
    }
    if (kind, name) == ("NodeOp", "stored-0") {
        edits.push(json!({"spec": {"verify": {"activeDeadlineSeconds": 5}}}));
    }
    // The second write meets the rules for an operation that has started.
    for message in ["first", "second"] {
        let status = json!({"status": {"message": message, "startTime": "2026-01-01T00:00:00Z"}});
        let written = api.patch_status(name, &merge, &Patch::Merge(status)).await;
        written.unwrap_or_else(|error| panic!("status of {kind} {name}: {error}"));
    }
    for edit in edits {
        let written = api.patch(name, &merge, &Patch::Merge(&edit)).await;
        written.unwrap_or_else(|error| panic!("{edit} for {kind} {name}: {error}"));
    }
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
