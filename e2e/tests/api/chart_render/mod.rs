//! Tests what the chart renders, without a cluster: golden files, `helm lint`, rejected values, and
//! the kustomizations.

mod images;
pub(crate) mod kustomize;

use std::fs;
use std::path::PathBuf;

use e2e::chart::{self, CONTROLLERS};
use e2e::command::Run as _;
use serde_json::Value;

/// Returns the argument for a file in which each value differs from the default of the chart.
fn all_options() -> String {
    let path =
        PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/api/chart_render/all-options.yaml");
    format!("--values={}", path.display())
}

/// Renders the chart without the CRDs, which have their own generated files. The `deploy` directory
/// contains each controller's default manifests.
fn render(arguments: &[&str]) -> String {
    let arguments = [arguments, &["--set=crds.install=false"]].concat();
    chart::template(&arguments).unwrap()
}

fn documents(text: &str) -> Vec<Value> {
    serde_saphyr::from_multiple(text).unwrap()
}

/// Checks that each dashboard's ConfigMap holds exactly its file from the chart, and replaces the
/// JSON with the path of that file. The JSON would otherwise be most of the snapshot.
fn elide_dashboards(rendered: &str) -> String {
    let elide = |line: &str| {
        let entry = line.strip_prefix("  kairos-");
        let Some((name, quoted)) = entry.and_then(|entry| entry.split_once(".json: ")) else {
            return line.to_owned();
        };
        let path = format!("dashboards/{name}.json");
        let content: String = serde_json::from_str(quoted).unwrap();
        let expected = fs::read_to_string(chart::directory().join(&path)).unwrap();
        assert_eq!(content, expected, "the ConfigMap differs from {path}");
        format!("  kairos-{name}.json: <content of {path}>")
    };
    let lines: Vec<String> = rendered.split('\n').map(elide).collect();
    lines.join("\n")
}

#[test]
fn every_option_has_its_effect() {
    let rendered = render(&[&all_options()]);
    insta::assert_snapshot!("all-options", elide_dashboards(&rendered));
}

/// YAML reads the name 1000 as a number, and cuts a plain value at " #".
#[test]
fn values_stay_text() {
    let values = serde_json::json!({
        "watchNamespaces": ["1000"],
        "imagePullSecrets": [{"name": "1000"}],
        "defaults": {"priorityClassName": "1000"},
        "nodeop": {"priorityClass": {"name": "1000"}},
        "labeller": {"detect": {"namespace": "1000"}},
        "autoUpdate": {"name": "1000", "namespace": "1000"},
        "artifact": {"defaultKairosVersion": "v4.7.0 #1"},
    });
    let file = tempfile::NamedTempFile::new().unwrap();
    serde_json::to_writer(&file, &values).unwrap();
    let values = format!("--values={}", file.path().display());
    let rendered = render(&[&all_options(), &values, "--namespace=10000"]);
    let rendered = Value::from(documents(&rendered)).to_string();
    for field in ["name", "namespace", "priorityClassName"] {
        assert!(
            rendered.contains(&format!(r#""{field}":"1000""#)),
            "{field}"
        );
        assert!(!rendered.contains(&format!(r#""{field}":1000"#)), "{field}");
    }
    assert!(rendered.contains(r#""--default-kairos-version=v4.7.0 #1""#));
}

#[test]
fn common_labels_reach_objects_and_pods() {
    for document in documents(&render(&[&all_options()])) {
        let pod = document.pointer("/spec/template/metadata");
        for metadata in [&document["metadata"]].into_iter().chain(pod) {
            let owner = &metadata["labels"]["example.com/owner"];
            assert_eq!(owner, "platform", "{metadata}");
        }
    }
}

#[test]
fn version_label_matches_image() {
    // A tag may be longer than a label, which must not end with a dash.
    let long = "1".repeat(62);
    let tags = format!("--set-string=image.tag={long}-amd64,upgrade.image.tag=v9");
    for document in documents(&render(&[&all_options(), &tags])) {
        let pod = document.pointer("/spec/template/metadata");
        for metadata in [&document["metadata"]].into_iter().chain(pod) {
            let labels = &metadata["labels"];
            let has_own_tag = labels["app.kubernetes.io/name"] == "upgrade-controller";
            let expected = if has_own_tag { "v9" } else { &long };
            assert_eq!(labels["app.kubernetes.io/version"], expected, "{metadata}");
        }
    }
}

#[test]
fn notes_name_version_of_images() {
    let home = tempfile::tempdir().unwrap();
    for (tag, expected) in [
        ("", env!("CARGO_PKG_VERSION")),
        ("9.0.0-rc.1", "9.0.0-rc.1"),
    ] {
        // `helm template` does not print the notes.
        let printed = chart::helm(home.path())
            .unwrap()
            .args(["install", "--dry-run=client", "kairos-operator"])
            .arg(chart::directory())
            .arg(format!("--set=crds.install=false,image.tag={tag}"))
            .read()
            .unwrap();
        let (_, notes) = printed.split_once("NOTES:\n").unwrap();
        let start = format!("kairos-operator {expected} is installed.");
        assert!(notes.starts_with(&start), "{notes}");
    }
}

#[test]
fn cluster_wide_names_start_with_kairos() {
    for document in documents(&render(&["--set=userRole=true"])) {
        let metadata = &document["metadata"];
        let name = metadata["name"].as_str().unwrap();
        assert!(
            metadata["namespace"].is_string() || name.starts_with("kairos-"),
            "{metadata}"
        );
    }
}

/// Flux rejects a manifest with a duplicate key, and so does `documents`.
#[test]
fn duplicate_labels_merge_and_selectors_match() {
    const NAME: &str = "app.kubernetes.io/name";
    let labels = serde_json::json!({
        NAME: "mine",
        "app.kubernetes.io/part-of": "mine",
        "pod-security.kubernetes.io/enforce": "restricted",
    });
    for (value, renamed_kind) in [
        ("commonLabels", None),
        ("defaults.podLabels", None),
        ("serviceMonitor.labels", Some("ServiceMonitor")),
        ("prometheusRule.labels", Some("PrometheusRule")),
        ("dashboards.labels", Some("ConfigMap")),
    ] {
        let set = format!("--set-json={value}={labels}");
        for document in documents(&render(&[&all_options(), &set])) {
            let kind = document["kind"].as_str();
            let labels = &document["metadata"]["labels"];
            assert_eq!(
                labels[NAME] == "mine",
                kind == renamed_kind,
                "{value}: {labels}"
            );
            if kind == Some("Namespace") {
                assert_eq!(labels["pod-security.kubernetes.io/enforce"], "privileged");
            }
            if let Some(pod) = document.pointer("/spec/template/metadata/labels") {
                assert_eq!(pod[NAME], document["spec"]["selector"]["matchLabels"][NAME]);
            }
        }
    }
}

#[test]
fn chart_metadata_lists_crds() {
    let text = fs::read_to_string(chart::directory().join("Chart.yaml")).unwrap();
    let annotation = documents(&text)[0]["annotations"]["artifacthub.io/crds"].clone();
    let listed: Vec<Value> = serde_saphyr::from_str(annotation.as_str().unwrap()).unwrap();
    let mut crds = documents(&chart::template(&[]).unwrap());
    crds.retain(|document| document["kind"] == "CustomResourceDefinition");
    assert_eq!(listed.len(), crds.len());
    for (listed, crd) in listed.iter().zip(&crds) {
        assert_eq!(listed["name"], crd["metadata"]["name"]);
        assert_eq!(listed["kind"], crd["spec"]["names"]["kind"]);
        assert_eq!(listed["version"], crd["spec"]["versions"][0]["name"]);
    }
}

#[test]
fn helm_lint_reports_no_problem() {
    let home = tempfile::tempdir().unwrap();
    for values in [None, Some(all_options())] {
        let mut helm = chart::helm(home.path()).unwrap();
        helm.args(["lint", "--strict"])
            .arg(chart::directory())
            .args(values);
        let text = helm.read().unwrap();
        assert!(!text.contains("[WARNING]"), "{text}");
    }
}

#[test]
fn invalid_value_is_rejected_by_name() {
    for (wrong, named) in [
        ("nodeOp.enabled=false", "nodeOp"),
        ("nodeop.enable=false", "enable"),
        ("nodeop.image.name=x", "name"),
        ("defaults.replica=2", "replica"),
        ("defaults.resources.request.cpu=1", "request"),
        ("defaults.tolerations[0].keys=x", "keys"),
        ("upgrade.podDisruptionBudgets=true", "podDisruptionBudgets"),
        ("artifact.tools.kairosinit=x", "kairosinit"),
        ("artifact.builder.pullSecret[0]=x", "pullSecret"),
        ("labeller.detect.nameSpace=x", "nameSpace"),
        ("serviceMonitor.intervall=1m", "intervall"),
        ("imagePullSecrets[0]=x", "imagePullSecrets"),
        ("crds.instal=true", "instal"),
        ("defaults.logFormat=xml", "logFormat"),
        ("nodeop.image.digest=sha256:abc", "digest"),
        ("nodeop.replicas=two", "replicas"),
        ("image.registry=https://example.com", "registry"),
        ("defaults.extraEnv[0].value=x", "extraEnv"),
        ("upgrade.extraEnv[0].name=POD_NAME", "sets POD_NAME"),
        ("nodeop.extraEnv[0].name=NODE_NAME", "sets NODE_NAME"),
        ("autoUpdate.name=", "name"),
        ("autoUpdate.enabled=true,autoUpdate.signedBy=", "signedBy"),
        (
            "autoUpdate.enabled=true,autoUpdate.signedBy=cosign.pub",
            "--set-file",
        ),
        (
            "autoUpdate.enabled=true,autoUpdate.signedBy=github.com/a/b",
            "signedBy",
        ),
        (
            "autoUpdate.enabled=true,watchNamespaces={other}",
            "autoUpdate.namespace",
        ),
        ("watchNamespaces=one", "watchNamespaces"),
        (
            "labeller.detect.namespace=kairos-operator",
            "detect.namespace",
        ),
    ] {
        let rejection = chart::template(&["--set", wrong]).unwrap_err().to_string();
        assert!(rejection.contains(named), "{wrong}: {rejection}");
    }
    assert!(chart::template(&["--set", "global.parent=x,enabled=true"]).is_ok());
}

#[test]
fn crds_are_rendered_unchanged_and_kept() {
    let rendered = chart::template(&[]).unwrap();
    let mut found = 0;
    for entry in fs::read_dir(chart::directory().join("files/crds")).unwrap() {
        let text = fs::read_to_string(entry.unwrap().path()).unwrap();
        assert!(rendered.contains(text.trim_end()));
        let crd = &documents(&text)[0];
        let annotations = &crd["metadata"]["annotations"];
        assert_eq!(annotations["helm.sh/resource-policy"], "keep");
        found += 1;
    }
    assert_eq!(found, 4);
}

#[test]
fn watched_namespaces_confine_pod_and_job_creation() {
    let mut roles = 0;
    for document in documents(&render(&[&all_options()])) {
        let kind = document["kind"].as_str().unwrap_or_default();
        roles += usize::from(kind == "Role");
        // The role for users takes effect only where an admin binds it.
        if kind != "ClusterRole" || document["metadata"]["name"] == "kairos-user" {
            continue;
        }
        // The role for health checks has no rules of its own.
        for rule in document["rules"].as_array().into_iter().flatten() {
            let has = |field: &str, word: &str| {
                rule[field]
                    .as_array()
                    .unwrap()
                    .iter()
                    .any(|found| found == word)
            };
            for resource in ["pods", "jobs", "persistentvolumeclaims", "configmaps"] {
                let makes =
                    has("verbs", "create") || has("verbs", "patch") || has("verbs", "update");
                assert!(!(has("resources", resource) && makes), "{rule}");
            }
        }
    }
    // Four Leases, the heartbeats, the detection Pods, the automatic update, and two controllers in
    // two namespaces each.
    assert_eq!(roles, 11);
}

/// In YAML, a plain `no` is false and a plain `2024` is a number.
#[test]
fn watched_namespace_is_always_string() {
    let rendered = render(&["--set-json", r#"watchNamespaces=["no", "2024"]"#]);
    let mut found = 0;
    for document in documents(&rendered) {
        let metadata = &document["metadata"];
        let name = metadata["name"].as_str().unwrap_or_default();
        if name.ends_with("-watched") {
            let namespace = &metadata["namespace"];
            assert!(namespace == "no" || namespace == "2024", "{metadata}");
            found += 1;
        }
    }
    // Two controllers have a Role and its binding in each of the two namespaces.
    assert_eq!(found, 8);
}

#[test]
fn kustomize_components_match_chart() {
    let components = chart::components().unwrap();
    for (path, content) in &components {
        let committed = fs::read_to_string(chart::root().join(path)).unwrap_or_default();
        assert!(
            committed == *content,
            "{path} differs: run `cargo xtask generate`"
        );
    }
    for (_, component) in CONTROLLERS {
        for entry in fs::read_dir(chart::root().join("deploy").join(component)).unwrap() {
            let path = format!(
                "deploy/{component}/{}",
                entry.unwrap().file_name().display()
            );
            assert!(
                components.contains_key(&path),
                "nothing makes {path}: run `cargo xtask generate`"
            );
        }
    }
}
