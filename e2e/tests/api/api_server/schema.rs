//! Tests the CRDs on a real API server: accepted values are preserved, and validation errors say
//! what to write instead. The cases are in `data/schema`, and user manifests in `data/compat`.

use std::collections::BTreeSet;

use api_types::crds;
use kube::api::{DynamicObject, Patch, PatchParams, ValidationDirective};
use kube::{Api, Client};
use serde::Deserialize;
use serde_json::{Value, json};

use super::compare::{kept, merge};
use super::server::{Mode, cluster, create, resource};

/// Kind and cases of each table.
const TABLES: [(&str, &str); 4] = [
    ("NodeOp", include_str!("../../data/schema/nodeop.yaml")),
    (
        "NodeOpUpgrade",
        include_str!("../../data/schema/nodeopupgrade.yaml"),
    ),
    (
        "OSArtifact",
        include_str!("../../data/schema/osartifact.yaml"),
    ),
    (
        "NodeConfig",
        include_str!("../../data/schema/nodeconfig.yaml"),
    ),
];

/// The rejection whose case is too large for a table.
const TOO_LARGE: &str = "cloudConfig exceeds 64 KiB";

/// One case of a table. `data/schema/README.md` explains the fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    #[serde(rename = "case")]
    name: String,
    metadata: Option<Value>,
    spec: Value,
    status: Option<Value>,
    edit: Option<Value>,
    rejected: Option<String>,
}

fn cases(table: &str) -> Vec<Case> {
    serde_saphyr::from_str(table).expect("the table is valid")
}

#[test]
fn every_rule_message_has_case() {
    for (crd, (kind, table)) in crds::all().iter().zip(TABLES) {
        assert_eq!(crd.spec.names.kind, kind);
        let rejections: Vec<String> = cases(table)
            .into_iter()
            .filter_map(|case| case.rejected)
            .chain([TOO_LARGE.to_owned()])
            .collect();
        let mut messages = BTreeSet::new();
        collect_messages(&serde_json::to_value(crd).unwrap(), &mut messages);
        assert!(
            messages.len() > 3,
            "only {} rules found in {kind}",
            messages.len()
        );
        for message in messages {
            let shown = rejections
                .iter()
                .any(|rejected| message.contains(rejected.as_str()));
            assert!(shown, "no case of {kind} shows: {message}");
        }
    }
}

fn collect_messages(value: &Value, messages: &mut BTreeSet<String>) {
    match value {
        Value::Array(items) => items
            .iter()
            .for_each(|item| collect_messages(item, messages)),
        Value::Object(object) => {
            for rule in object
                .get("x-kubernetes-validations")
                .and_then(Value::as_array)
                .into_iter()
                .flatten()
            {
                messages.insert(
                    rule["message"]
                        .as_str()
                        .expect("every rule has a message")
                        .to_owned(),
                );
            }
            object
                .values()
                .for_each(|inner| collect_messages(inner, messages));
        }
        _ => {}
    }
}

#[tokio::test]
async fn every_case_has_expected_result() {
    let cluster = cluster().await;
    let client = cluster.client().unwrap();
    let namespace = cluster.temp_namespace("schema").await.unwrap();
    let namespace = namespace.name();
    let mut wrong = Vec::new();
    for (kind, table) in TABLES {
        for (number, case) in cases(table).into_iter().enumerate() {
            if let Err(problem) = run(&client, namespace, kind, number, &case).await {
                wrong.push(format!("{kind}, {}: {problem}", case.name));
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "{} cases went wrong:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
}

/// Runs one case to its last step. The error describes the difference from the expected result.
async fn run(
    client: &Client,
    namespace: &str,
    kind: &str,
    number: usize,
    case: &Case,
) -> Result<(), String> {
    let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), namespace, &resource(kind));
    let mut manifest = json!({
        "apiVersion": resource(kind).api_version,
        "kind": kind,
        "metadata": {"name": format!("case-{number}")},
        "spec": case.spec,
    });
    if let Some(metadata) = &case.metadata {
        manifest["metadata"] = metadata.clone();
    }
    let name = manifest["metadata"]["name"]
        .as_str()
        .ok_or("the metadata has no name")?
        .to_owned();
    let strict = PatchParams {
        field_validation: Some(ValidationDirective::Strict),
        ..PatchParams::default()
    };

    let mut wanted = manifest.clone();
    let mut response = create(client, namespace, &manifest, Mode::Persist).await;
    if let (Ok(_), Some(status)) = (&response, &case.status) {
        wanted["status"] = status.clone();
        response = api
            .patch_status(&name, &strict, &Patch::Merge(json!({"status": status})))
            .await;
    }
    if let (Ok(_), Some(edit)) = (&response, &case.edit) {
        merge(&mut wanted["spec"], edit);
        response = api
            .patch(&name, &strict, &Patch::Merge(json!({"spec": edit})))
            .await;
    }
    match (response, &case.rejected) {
        (Ok(object), None) => kept(
            kind,
            &wanted,
            &serde_json::to_value(object).map_err(|error| error.to_string())?,
        ),
        (Ok(_), Some(_)) => Err("was accepted".to_owned()),
        (Err(kube::Error::Api(status)), Some(text)) if status.message.contains(text.as_str()) => {
            Ok(())
        }
        (Err(error), Some(text)) => Err(format!("was rejected without {text:?}: {error}")),
        (Err(error), None) => Err(format!("was rejected: {error}")),
    }
}

/// The limit counts bytes, because the text becomes an environment variable.
#[tokio::test]
async fn inline_cloud_config_has_byte_limit() {
    let client = cluster().await.client().unwrap();
    let fits = "é".repeat(api_types::nodeconfig::MAX_INLINE_BYTES / 2);
    for (text, is_accepted) in [(format!("{fits}x"), false), (fits, true)] {
        let manifest = json!({
            "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeConfig",
            "metadata": {"name": "large"}, "spec": {"cloudConfig": text},
        });
        match create(&client, "default", &manifest, Mode::DryRun).await {
            Ok(_) => assert!(is_accepted),
            Err(error) => assert!(!is_accepted && error.to_string().contains(TOO_LARGE)),
        }
    }
}

#[tokio::test]
async fn go_operator_manifests_are_accepted() {
    let client = cluster().await.client().unwrap();
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/compat");
    let entries = ["", "nested", "v0.5"]
        .map(|name| std::fs::read_dir(format!("{directory}/{name}")).unwrap());
    let mut seen = 0;
    for entry in entries.into_iter().flatten() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|extension| extension != "yaml") {
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        for manifest in serde_saphyr::from_multiple::<Value>(&text).unwrap() {
            seen += 1;
            let created = create(&client, "default", &manifest, Mode::DryRun)
                .await
                .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
            let kind = manifest["kind"].as_str().unwrap();
            if !["Secret", "ConfigMap"].contains(&kind) {
                kept(kind, &manifest, &serde_json::to_value(created).unwrap())
                    .unwrap_or_else(|problem| panic!("{}: {problem}", path.display()));
            }
        }
    }
    assert!(seen >= 36, "only {seen} manifests seen");
}

#[tokio::test]
async fn kubectl_get_shows_status_columns() {
    let cluster = cluster().await;
    let client = cluster.client().unwrap();
    let namespace = cluster.temp_namespace("schema").await.unwrap();
    let namespace = namespace.name();
    let conditions = [("Progressing", "Running"), ("Ready", "Why")].map(|(name, reason)| {
        json!({"type": name, "status": "False", "reason": reason, "message": "",
               "lastTransitionTime": "2026-01-01T00:00:00Z"})
    });
    let status = json!({"phase": "Running", "message": "busy", "current": "node-b", "step": "iso",
                        "conditions": conditions, "targetVersion": "v1",
                        "rolledBack": "node-a",
                        "summary": {"total": 5, "completed": 3, "done": "3/5", "failed": 1}});
    let shown = [
        (
            "NodeOp",
            json!({"command": ["true"]}),
            "nop",
            "Running Why 3/5 1 AGE node-b busy",
        ),
        (
            "NodeOpUpgrade",
            json!({"image": "kairos:v1"}),
            "nopup",
            "Running Why v1 3/5 1 node-a AGE node-b kairos:v1 busy",
        ),
        (
            "OSArtifact",
            json!({"imageName": "kairos:v1"}),
            "osa",
            "Building Why iso AGE busy",
        ),
    ];
    for (kind, spec, short_name, row) in shown {
        let resource = resource(kind);
        let manifest = json!({
            "apiVersion": resource.api_version, "kind": kind, "metadata": {"name": "shown"},
            "spec": spec,
        });
        create(&client, namespace, &manifest, Mode::Persist)
            .await
            .unwrap();
        let mut status = status.clone();
        if kind == "OSArtifact" {
            status["phase"] = "Building".into();
        }
        let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), namespace, &resource);
        let patch = Patch::Merge(json!({"status": status}));
        api.patch_status("shown", &PatchParams::default(), &patch)
            .await
            .unwrap();

        let address = format!(
            "/apis/{}/namespaces/{namespace}/{}/shown",
            resource.api_version, resource.plural
        );
        let request = http::Request::get(address)
            .header("accept", "application/json;as=Table;v=v1;g=meta.k8s.io")
            .body(Vec::new());
        let table: Value = client.request(request.unwrap()).await.unwrap();
        let cells: Vec<String> = table["columnDefinitions"]
            .as_array()
            .unwrap()
            .iter()
            .zip(table["rows"][0]["cells"].as_array().unwrap())
            .skip(1)
            .map(|(column, cell)| match cell {
                _ if column["name"] == "Age" => "AGE".to_owned(),
                Value::String(text) => text.clone(),
                other => other.to_string(),
            })
            .collect();
        assert_eq!(cells.join(" "), row, "{kind}");

        let resources: Value = client
            .request(
                http::Request::get(format!("/apis/{}", resource.api_version))
                    .body(Vec::new())
                    .unwrap(),
            )
            .await
            .unwrap();
        let listed = resources["resources"]
            .as_array()
            .unwrap()
            .iter()
            .find(|found| found["kind"] == kind)
            .unwrap();
        assert_eq!(listed["shortNames"], json!([short_name]), "{kind}");
        assert_eq!(listed["categories"], json!(["kairos"]), "{kind}");
    }
}
