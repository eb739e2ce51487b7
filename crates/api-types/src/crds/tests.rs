//! Checks the final CRDs, as far as this is possible without an API server.

use serde_json::{Map, Value};

use super::all;

/// Client-side `kubectl apply` stores the whole object in an annotation of at most 256 KiB.
const MAX_JSON_BYTES: usize = 200 * 1024;

/// Fields with embedded Kubernetes types, whose own fields have only a summary.
const EMBEDDED: [&str; 14] = [
    "affinity",
    "buildEnv",
    "conditions",
    "env",
    "envFrom",
    "exporters",
    "imagePullSecrets",
    "importers",
    "nodeSelector",
    "preflightResources",
    "rebootResources",
    "tolerations",
    "volume",
    "volumes",
];

const ROLLOUTS: &str = include_str!("../../../../docs/rollouts.md");

fn schemas() -> Vec<(String, Value)> {
    all()
        .into_iter()
        .map(|crd| {
            let schema = &crd.spec.versions[0]
                .schema
                .as_ref()
                .unwrap()
                .open_api_v3_schema;
            (
                crd.spec.names.kind.clone(),
                serde_json::to_value(schema).unwrap(),
            )
        })
        .collect()
}

fn schema_of(kind: &str) -> Value {
    schemas()
        .into_iter()
        .find(|(name, _)| name == kind)
        .unwrap()
        .1
}

/// Calls `see` with path and schema of every property, at any depth.
fn each_property(path: &str, schema: &Value, see: &mut impl FnMut(&str, &Map<String, Value>)) {
    for (name, property) in schema["properties"].as_object().into_iter().flatten() {
        let path = format!("{path}.{name}");
        see(&path, property.as_object().unwrap());
        each_property(&path, property, see);
    }
    for (keyword, suffix) in [("items", "[]"), ("additionalProperties", "{}")] {
        if let Some(inner) = schema.get(keyword).filter(|inner| inner.is_object()) {
            see(&format!("{path}{suffix}"), inner.as_object().unwrap());
            each_property(&format!("{path}{suffix}"), inner, see);
        }
    }
}

fn last(path: &str) -> &str {
    path.rsplit('.').next().unwrap_or_default()
}

fn is_inside_embedded(path: &str) -> bool {
    // The fields of an OSArtifact's resources are named like outputs, but have Kubernetes types.
    let field = ["OSArtifact.spec.resources.", ".resources."]
        .into_iter()
        .find_map(|start| path.strip_prefix(start));
    if field.is_some_and(|field| field.contains('.')) {
        return true;
    }
    let operation_resources = ["NodeOp.spec.resources.", "NodeOpUpgrade.spec.resources."];
    if operation_resources
        .iter()
        .any(|field| path.starts_with(field))
    {
        return true;
    }
    let in_parents = path
        .split('.')
        .rev()
        .skip(1)
        .map(|part| part.trim_end_matches("[]"))
        .any(|part| EMBEDDED.contains(&part));
    in_parents
        || last(path).ends_with("[]") && EMBEDDED.contains(&last(path).trim_end_matches("[]"))
}

#[test]
fn each_crd_fits_client_side_apply() {
    for crd in all() {
        let size = serde_json::to_vec(&crd).unwrap().len();
        assert!(
            size < MAX_JSON_BYTES,
            "{} has {size} bytes",
            crd.spec.names.kind
        );
    }
}

/// A rule that ignores the stored object would reject our writes to an object that predates it.
#[test]
fn rules_compare_with_stored_object() {
    for (kind, schema) in schemas() {
        let mut check = |path: &str, schema: &Map<String, Value>| {
            // These lists have had their rules from the start, and the Go operator lacks them.
            if path.contains(".maintenanceWindows[]") || path.starts_with("NodeOp.spec.volumes[]") {
                return;
            }
            let rules = schema.get("x-kubernetes-validations");
            for rule in rules.and_then(Value::as_array).into_iter().flatten() {
                let text = rule["rule"].as_str().unwrap();
                assert!(text.contains("oldSelf"), "{path}: {text}");
            }
        };
        check(&kind, schema.as_object().unwrap());
        each_property(&kind, &schema, &mut check);
    }
}

#[test]
fn own_fields_have_descriptions() {
    for (kind, schema) in schemas() {
        assert!(
            schema["description"]
                .as_str()
                .is_some_and(|text| text.starts_with('A')),
            "{kind}"
        );
        let mut seen = 0;
        each_property(&kind, &schema, &mut |path, property| {
            let depth = path.matches('.').count();
            let is_standard_field = depth == 1 && !["spec", "status"].contains(&last(path));
            let is_field = !path.ends_with("[]") && !path.ends_with("{}");
            if is_field && !is_inside_embedded(path) && !is_standard_field {
                seen += 1;
                let description = property
                    .get("description")
                    .and_then(Value::as_str)
                    .unwrap_or_default();
                assert!(description.len() > 10, "{path} has no description");
                assert!(
                    !description.contains("Auto-generated"),
                    "{path}: {description}"
                );
            }
        });
        assert!(seen > 15, "{kind}: saw only {seen} fields");
    }
}

#[test]
fn descriptions_state_defaults() {
    for (kind, schema) in schemas() {
        let mut seen = 0;
        each_property(&kind, &schema, &mut |path, property| {
            let Some(default) = property.get("default") else {
                return;
            };
            if !default.is_object() && !is_inside_embedded(path) {
                seen += 1;
                let description = property["description"].as_str().unwrap();
                let text = format!(" Defaults to {default}.");
                assert!(description.ends_with(&text), "{path}: {description}");
            }
        });
        // An OSArtifact has no defaults, so that the API server does not mix its two forms.
        let expected = if kind == "OSArtifact" { 0 } else { 5 };
        assert!(seen >= expected, "{kind}: saw only {seen} defaults");
    }
}

#[test]
fn embedded_types_have_only_summaries() {
    let spec = &schema_of("OSArtifact")["properties"]["spec"];
    let mut described = Vec::new();
    each_property("", spec, &mut |path, property| {
        let description = property.get("description").and_then(Value::as_str);
        if let Some(description) = description
            && is_inside_embedded(path)
        {
            assert!(description.len() < 400, "{path}: {description}");
            assert!(path.matches('.').count() <= 3, "{path}");
            described.push(path.to_owned());
        }
    });
    for path in [
        ".exporters[].backoffLimit",
        ".exporters[].template",
        ".volume.storageClassName",
        ".volume.resources",
        ".importers[].volumeMounts",
    ] {
        assert!(described.iter().any(|known| known == path), "{path}");
    }
}

#[test]
fn descriptions_state_type_and_allowed_values() {
    let spec = &schema_of("NodeOpUpgrade")["properties"]["spec"]["properties"];
    for (field, expected) in [
        ("concurrency", "An integer or a string. Maximum"),
        ("maxFailures", "An integer or a string. Maximum"),
        ("allow", "KubernetesSkew"),
    ] {
        let description = spec[field]["description"].as_str().unwrap();
        assert!(description.contains(expected), "{field}: {description}");
    }
}

#[test]
fn legacy_fields_have_own_descriptions() {
    let spec = &schema_of("OSArtifact")["properties"]["spec"]["properties"];
    let explanations: Vec<&str> = spec
        .as_object()
        .unwrap()
        .values()
        .filter_map(|field| field["description"].as_str())
        .filter_map(|text| text.split_once(" form of "))
        .map(|(explanation, _)| explanation)
        .collect();
    assert_eq!(explanations.len(), 19);
    for explanation in explanations {
        assert!(explanation.contains(". "), "{explanation}");
    }
}

#[test]
fn schemas_avoid_unsupported_keywords() {
    for (kind, schema) in schemas() {
        each_property(&kind, &schema, &mut |path, property| {
            assert!(!property.contains_key("nullable"), "{path} is nullable");
            assert!(
                property.get("default") != Some(&Value::Null),
                "{path} has a default of null"
            );
            assert!(
                !property
                    .get("enum")
                    .is_some_and(|values| values.as_array().unwrap().contains(&Value::Null)),
                "{path}"
            );
            for keyword in ["anyOf", "oneOf", "$ref"] {
                assert!(!property.contains_key(keyword), "{path} has {keyword}");
            }
            if let Some(format) = property.get("format").and_then(Value::as_str) {
                assert!(!format.starts_with("uint"), "{path} has format {format}");
            }
            if path.contains(".status.") {
                assert!(!property.contains_key("default"), "{path} has a default");
            }
        });
    }
}

#[test]
fn defaults_match_design() {
    let node_op = schema_of("NodeOp")["properties"]["spec"]["properties"].clone();
    let defaults = [
        ("/hostMountPath", Value::from("/host")),
        ("/cordon", false.into()),
        ("/backoffLimit", 6.into()),
        ("/uncordonOnFailure", false.into()),
        ("/rebootOnSuccess", false.into()),
        ("/paused", false.into()),
        ("/allowControlPlaneParallel", false.into()),
        ("/drainOptions/properties/enabled", false.into()),
        ("/drainOptions/properties/force", false.into()),
        ("/drainOptions/properties/ignoreDaemonSets", true.into()),
        ("/drainOptions/properties/timeoutSeconds", 3600.into()),
        ("/preflight/properties/activeDeadlineSeconds", 120.into()),
        ("/preflight/properties/privileged", false.into()),
        ("/verify/properties/activeDeadlineSeconds", 300.into()),
        ("/rebootTimeoutSeconds", 1800.into()),
        ("/nodeReadyTimeoutSeconds", 3600.into()),
        ("/ttlSecondsAfterFinished", 86_400.into()),
    ];
    for (pointer, default) in defaults {
        assert_eq!(
            node_op.pointer(pointer).unwrap()["default"],
            default,
            "{pointer}"
        );
    }
    // The controller sets the default image. The default concurrency depends on what the NodeOp
    // does.
    for field in ["image", "concurrency"] {
        assert!(node_op[field].get("default").is_none(), "{field}");
    }

    let upgrade = schema_of("NodeOpUpgrade")["properties"]["spec"]["properties"].clone();
    assert_eq!(upgrade["upgradeActive"]["default"], true);
    assert_eq!(upgrade["upgradeRecovery"]["default"], false);
    for option in ["force", "debug", "paused"] {
        assert_eq!(upgrade[option]["default"], false, "{option}");
    }
    // A stored false was written by a user, or by an earlier version of this schema.
    assert!(upgrade["stopOnFailure"].get("default").is_none());
    assert!(node_op["stopOnFailure"].get("default").is_none());
    assert_eq!(upgrade["concurrency"]["default"], 1);
    // Its default depends on fallbackAfterSeconds, and the upgrade-controller tests it.
    assert!(upgrade["rebootTimeoutSeconds"].get("default").is_none());
    assert_eq!(upgrade["verifyTimeoutSeconds"]["default"], 900);
    let timeout = &upgrade["drainOptions"]["properties"]["timeoutSeconds"];
    assert_eq!(timeout["default"], 3600);
    for (option, default) in [
        ("enabled", true),
        ("force", false),
        ("ignoreDaemonSets", true),
    ] {
        let drain = &upgrade["drainOptions"];
        assert_eq!(drain["default"][option], default, "{option}");
        let property = &drain["properties"][option];
        assert_eq!(property["default"], default, "{option}");
    }
    // Unset means that the controller decides for each Pod.
    for drain in [&node_op["drainOptions"], &upgrade["drainOptions"]] {
        assert!(drain["default"].get("deleteEmptyDirData").is_none());
        let property = &drain["properties"]["deleteEmptyDirData"];
        assert!(property.get("default").is_none());
    }
}

#[test]
fn printer_columns_match_field_types() {
    for crd in all() {
        let version = serde_json::to_value(&crd.spec.versions[0]).unwrap();
        let schema = &version["schema"]["openAPIV3Schema"];
        for column in version["additionalPrinterColumns"].as_array().unwrap() {
            let path = column["jsonPath"].as_str().unwrap();
            // The schema leaves out the metadata, which all kinds share.
            if path.starts_with(".metadata.") {
                continue;
            }
            let path = path.replace(r#"[?(@.type=="Ready")]"#, "/items");
            let field = schema.pointer(&path.replace('.', "/properties/"));
            let found = field.map(|field| &field["type"]);
            assert_eq!(found, Some(&column["type"]), "{path}");
        }
    }
}

#[test]
fn default_status_makes_flux_wait() {
    let status = |kind| schema_of(kind)["properties"]["status"].clone();
    for kind in ["NodeOp", "NodeOpUpgrade", "OSArtifact", "NodeConfig"] {
        assert_eq!(status(kind)["default"]["observedGeneration"], -1, "{kind}");
    }
}

#[test]
fn validated_fields_have_size_limits() {
    let node_op_bounds = [
        "/command/maxItems",
        "/nodeSelector/properties/matchLabels/maxProperties",
        "/nodeSelector/properties/matchLabels/additionalProperties/maxLength",
        "/nodeSelector/properties/matchExpressions/maxItems",
        "/nodeSelector/properties/matchExpressions/items/properties/key/maxLength",
        "/nodeSelector/properties/matchExpressions/items/properties/values/maxItems",
        "/imagePullSecrets/maxItems",
        "/imagePullSecrets/items/properties/name/maxLength",
        "/image/maxLength",
        "/hostMountPath/maxLength",
    ];
    let artifact_bounds = [
        "/volumes/maxItems",
        "/volumes/items/properties/name/maxLength",
    ];
    for (kind, bounds) in [
        ("NodeOp", &node_op_bounds[..]),
        ("OSArtifact", &artifact_bounds[..]),
    ] {
        let spec = schema_of(kind)["properties"]["spec"]["properties"].clone();
        for pointer in bounds {
            let bound = spec.pointer(pointer);
            assert!(bound.is_some_and(Value::is_number), "{kind} {pointer}");
        }
    }
}

#[test]
fn exporter_templates_keep_labels_and_annotations() {
    let metadata = "/properties/spec/properties/exporters/items\
        /properties/template/properties/metadata/properties";
    let schema = schema_of("OSArtifact");
    let properties = schema.pointer(metadata).unwrap().as_object().unwrap();
    assert_eq!(
        properties["labels"]["additionalProperties"]["type"],
        "string"
    );
    assert_eq!(
        properties["annotations"]["additionalProperties"]["type"],
        "string"
    );
    assert!(!properties.contains_key("managedFields"));
}

#[test]
fn go_operator_statuses_deserialize() {
    let node_op: crate::NodeOpStatus = serde_json::from_value(serde_json::json!({
        "phase": "Running",
        "lastUpdated": "2026-08-01T10:00:00Z",
        "nodeStatuses": {
            "node-a": {"phase": "Preflight", "rebootStatus": "not-requested", "lastUpdated": null},
            "node-b": {"phase": "Completed", "jobName": "hello-node-b",
                "message": "Job completed successfully",
                       "rebootStatus": "cancelled", "lastUpdated": "2026-08-01T10:00:00Z"},
        },
    }))
    .unwrap();
    assert_eq!(
        node_op.node_statuses["node-a"].phase,
        crate::nodeop::NodePhase::Preflight
    );
    assert_eq!(
        node_op.node_statuses["node-b"].reboot_status,
        Some(crate::nodeop::RebootStatus::Cancelled)
    );

    let upgrade: crate::NodeOpUpgradeStatus = serde_json::from_value(serde_json::json!({
        "phase": "Initializing", "nodeOpName": "up", "message": "", "lastUpdated": null,
    }))
    .unwrap();
    assert_eq!(
        upgrade.phase,
        Some(crate::nodeopupgrade::UpgradePhase::Initializing)
    );

    let artifact: crate::OSArtifactStatus =
        serde_json::from_value(serde_json::json!({"phase": "Exporting"})).unwrap();
    assert_eq!(
        artifact.phase,
        Some(crate::osartifact::ArtifactPhase::Exporting)
    );
}

#[test]
fn node_op_requires_only_command() {
    let spec: crate::NodeOpSpec =
        serde_json::from_value(serde_json::json!({"command": ["true"]})).unwrap();
    assert_eq!(
        spec,
        crate::NodeOpSpec {
            command: vec!["true".to_owned()],
            ..Default::default()
        }
    );
}

#[test]
fn node_entries_are_described_but_not_validated() {
    for kind in ["NodeOp", "NodeOpUpgrade"] {
        let schema = schema_of(kind);
        let entries = schema
            .pointer("/properties/status/properties/nodeStatuses")
            .unwrap();
        assert_eq!(entries["x-kubernetes-preserve-unknown-fields"], true);
        assert!(entries.get("additionalProperties").is_none());
        let text = entries["description"].as_str().unwrap();
        for field in ["phase", "jobName", "message", "rebootStatus", "step"] {
            assert!(text.contains(&format!("\n\n{field}: ")), "{kind}: {text}");
        }
    }
}

#[test]
fn docs_match_printer_columns() {
    let (_, output) = ROLLOUTS.split_once("$ kubectl get nodeops\n").unwrap();
    let shown: Vec<&str> = output.lines().next().unwrap().split_whitespace().collect();
    let node_op = all().remove(0);
    let columns = &node_op.spec.versions[0].additional_printer_columns;
    let names = columns
        .iter()
        .flatten()
        // kubectl shows columns with a priority only with `-o wide`.
        .filter(|column| column.priority.is_none())
        .map(|column| column.name.to_uppercase());
    let expected: Vec<String> = ["NAME".to_owned()].into_iter().chain(names).collect();
    assert_eq!(shown, expected);
}
