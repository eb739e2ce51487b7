//! Tests the kustomize output for the `deploy` directory.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use e2e::assets::{self, Tool};
use e2e::chart;
use e2e::command::Run as _;
use serde_json::{Value, json};
use tempfile::TempDir;

/// Returns what `kubectl apply -k` would apply.
fn build(target: &str) -> String {
    Command::new(assets::tool(Tool::Kubectl).unwrap())
        .args(["kustomize", target])
        .read()
        .unwrap()
}

/// Copies the directory from the working tree, including uncommitted changes.
fn copy() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let deploy = chart::root().join("deploy");
    Command::new("cp")
        .arg("-r")
        .arg(deploy)
        .arg(directory.path())
        .run()
        .unwrap();
    directory
}

/// Commits the directory to a new Git repository, and returns the URL of `deploy/default` there.
fn commit(directory: &Path) -> String {
    for args in [
        "init --quiet --initial-branch=main",
        "add .",
        "-c user.name=test -c user.email=test@example.com commit --quiet --message=deploy",
    ] {
        let mut git = Command::new("git");
        git.current_dir(directory)
            .args(args.split(' '))
            .run()
            .unwrap();
    }
    format!("file://{}//deploy/default?ref=main", directory.display())
}

/// Returns the paragraph of docs/install.md that contains this text.
fn guide_block(text: &str) -> String {
    let guide = fs::read_to_string(chart::root().join("docs/install.md")).unwrap();
    let block = guide.split("\n\n").find(|block| block.contains(text));
    block.unwrap().to_owned()
}

/// Writes the overlay of docs/install.md into the directory `overlay` of the result. Its Git URL
/// names a copy of this repository.
pub(crate) fn documented_overlay(registry: &str, tag: &str) -> TempDir {
    const URL: &str = "https://git.example.com/kairos-operator//deploy/default?ref=main";
    let directory = copy();
    let overlay = guide_block(URL)
        .replace("registry.example.com/kairos", registry)
        .replace("TAG", tag)
        .replace(URL, &commit(directory.path()));
    fs::create_dir(directory.path().join("overlay")).unwrap();
    fs::write(directory.path().join("overlay/kustomization.yaml"), overlay).unwrap();
    directory
}

/// Users who have no checkout apply it from a URL.
#[test]
fn git_url_matches_checkout() {
    let directory = copy();
    let from_url = build(&commit(directory.path()));
    let default = directory.path().join("deploy/default");
    assert!(
        from_url == build(default.to_str().unwrap()),
        "the builds differ"
    );
}

#[test]
fn image_override_reaches_created_pods() {
    let directory = documented_overlay("example.com:5000/own", "v2");
    let overlay = directory.path().join("overlay");
    let in_place = directory.path().join("deploy/default");
    let edited = fs::read_to_string(in_place.join("kustomization.yaml"))
        .unwrap()
        .replace("# images:", "images:")
        .replace("# - {name:", "- {name:")
        .replace("registry.example.com/kairos", "example.com:5000/own")
        .replace("TAG", "v2");
    fs::write(in_place.join("kustomization.yaml"), edited).unwrap();
    for target in [overlay, in_place] {
        let built = build(target.to_str().unwrap());
        for (variable, image) in [
            ("DETECT_IMAGE", "node-labeller"),
            ("AGENT_IMAGE", "nodeop-controller"),
            ("WORKER_IMAGE", "artifact-controller"),
        ] {
            let (_, after) = built.split_once(&format!("- name: {variable}\n")).unwrap();
            let expected = format!("value: example.com:5000/own/{image}:v2");
            assert_eq!(after.lines().next().unwrap().trim(), expected);
        }
    }
}

/// Returns the Pod spec of each Deployment and `CronJob`, by its name.
fn pod_specs(manifests: &str) -> BTreeMap<String, Value> {
    super::documents(manifests)
        .iter()
        .filter_map(|object| {
            let owner = object.pointer("/spec/jobTemplate").unwrap_or(object);
            let name = object["metadata"]["name"].as_str()?.to_owned();
            Some((name, owner.pointer("/spec/template/spec")?.clone()))
        })
        .collect()
}

#[test]
fn control_plane_component_matches_helm_values() {
    let directory = copy();
    let deploy = directory.path().join("deploy");
    let values = deploy.join("policies/control-plane-only/values.yaml");
    let values = format!("--values={}", values.display());
    let by_helm = pod_specs(&super::render(&[&values, "--set=autoUpdate.enabled=true"]));

    let weekly = fs::read_to_string(deploy.join("examples/weekly-rebuild.yaml")).unwrap();
    fs::write(deploy.join("default/weekly.yaml"), &weekly).unwrap();
    let path = deploy.join("default/kustomization.yaml");
    let edited = fs::read_to_string(&path)
        .unwrap()
        .replace("# - ../policies", "- ../policies")
        .replace("- ../crds", "- weekly.yaml");
    fs::write(path, edited).unwrap();
    let by_kustomize = pod_specs(&build(deploy.join("default").to_str().unwrap()));
    assert_eq!(by_kustomize.len(), 5);
    for (name, pod) in &by_kustomize {
        assert_eq!(pod["affinity"], by_helm[name]["affinity"], "{name}");
    }
    let [found, expected] = [by_kustomize, by_helm].map(|pods| {
        let arguments = &pods["artifact-controller"]["containers"][0]["args"];
        arguments.to_string().replace(' ', "")
    });
    assert_eq!(found, expected);
}

/// Returns the node affinity of each controller and of the updater.
fn node_affinities(manifests: &str) -> Vec<Value> {
    pod_specs(manifests)
        .into_values()
        .map(|pod| pod["affinity"]["nodeAffinity"].clone())
        .collect()
}

/// `node_untrusted` shows that no worker gets a token then.
#[test]
fn tokens_require_control_plane_by_default() {
    let role = json!({"key": "node-role.kubernetes.io/control-plane", "operator": "Exists"});
    let terms = json!({"nodeSelectorTerms": [{"matchExpressions": [role]}]});
    let required = json!({"requiredDuringSchedulingIgnoredDuringExecution": terms});
    let weekly = include_str!("../../../../deploy/examples/weekly-rebuild.yaml");
    let default = chart::root().join("deploy/default");
    let spread = r#"--set-json=defaults.affinity={"podAntiAffinity":{}}"#;
    for (manifests, count) in [
        (super::render(&["--set=autoUpdate.enabled=true"]), 5),
        (super::render(&[spread]), 4),
        (build(default.to_str().unwrap()), 4),
        (weekly.to_owned(), 1),
    ] {
        assert_eq!(node_affinities(&manifests), vec![required.clone(); count]);
    }
    let build = &super::documents(weekly)[0]["spec"];
    for pod in [build, &build["exporters"][0]["template"]["spec"]] {
        assert_eq!(pod["affinity"]["nodeAffinity"], required);
    }
}

#[test]
fn own_placement_replaces_control_plane() {
    let term = json!({"weight": 1, "preference": {}});
    let own = json!({"preferredDuringSchedulingIgnoredDuringExecution": [term]});
    for (value, expected) in [
        ("controlPlaneOnly=false".to_owned(), Value::Null),
        (r#"defaults.nodeSelector={"a":"b"}"#.to_owned(), Value::Null),
        (format!("defaults.affinity.nodeAffinity={own}"), own),
    ] {
        let set = format!("--set-json={value}");
        let manifests = super::render(&["--set=autoUpdate.enabled=true", &set]);
        assert_eq!(node_affinities(&manifests), vec![expected; 5], "{value}");
    }
}

/// Returns the manifests of the documented overlay with the patch that contains this text.
fn with_documented_patch(text: &str) -> String {
    let directory = documented_overlay("example.com", "v2");
    let overlay = directory.path().join("overlay");
    let path = overlay.join("kustomization.yaml");
    let patched = fs::read_to_string(&path).unwrap() + "\n" + &guide_block(text);
    fs::write(path, patched).unwrap();
    build(overlay.to_str().unwrap())
}

#[test]
fn documented_patch_drops_control_plane() {
    let manifests = with_documented_patch("op: remove");
    assert_eq!(node_affinities(&manifests), vec![Value::Null; 4]);
}

#[test]
fn documented_patch_tolerates_own_taint() {
    let own = json!({"key": "example.com/dedicated", "operator": "Exists"});
    let tolerates: Vec<bool> = pod_specs(&with_documented_patch("/tolerations/-"))
        .into_values()
        .map(|pod| pod["tolerations"].as_array().unwrap().contains(&own))
        .collect();
    assert_eq!(tolerates, [true; 4]);
}
