//! Tests the kustomize output for the `deploy` directory.

use std::collections::BTreeMap;
use std::fs;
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

/// Users who have no checkout apply it from a URL.
#[test]
fn git_url_matches_checkout() {
    let directory = copy();
    let root = directory.path().to_str().unwrap();
    for args in [
        "init --quiet --initial-branch=main",
        "add .",
        "-c user.name=test -c user.email=test@example.com commit --quiet --message=deploy",
    ] {
        let mut git = Command::new("git");
        git.args(["-C", root]).args(args.split(' ')).run().unwrap();
    }
    let from_url = build(&format!("file://{root}//deploy/default?ref=main"));
    assert!(from_url == build(&format!("{root}/deploy/default")));
}

#[test]
fn image_override_reaches_created_pods() {
    let directory = copy();
    let default = directory.path().join("deploy/default");
    let path = default.join("kustomization.yaml");
    let images = "images:\n- name: node-labeller\n  newName: example.com/labeller\n  newTag: v2\n\
                  - name: artifact-controller\n  newName: example.com/artifacts\n\
                  - name: nodeop-controller\n  newName: example.com/nodeop\n";
    fs::write(&path, fs::read_to_string(&path).unwrap() + images).unwrap();
    let built = build(default.to_str().unwrap());
    for (variable, image) in [
        ("DETECT_IMAGE", "example.com/labeller:v2"),
        ("AGENT_IMAGE", "example.com/nodeop:"),
        ("WORKER_IMAGE", "example.com/artifacts:"),
    ] {
        let (_, after) = built.split_once(&format!("- name: {variable}\n")).unwrap();
        let value = after.lines().next().unwrap();
        assert!(value.contains(image), "{variable}: {value}");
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

/// `node_untrusted` shows the effect of the Helm values.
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
    let by_hand = pod_specs(&weekly.replace("# required", "required"));
    for (name, pod) in by_kustomize.iter().chain(&by_hand) {
        assert_eq!(pod["affinity"], by_helm[name]["affinity"], "{name}");
    }
    let [found, expected] = [by_kustomize, by_helm].map(|pods| {
        let arguments = &pods["artifact-controller"]["containers"][0]["args"];
        arguments.to_string().replace(' ', "")
    });
    assert_eq!(found, expected);
}

/// A k0s cluster may have no control-plane node, so the default must not require one.
#[test]
fn scheduled_jobs_only_prefer_control_plane() {
    let weekly = include_str!("../../../../deploy/examples/weekly-rebuild.yaml");
    let role = json!({"key": "node-role.kubernetes.io/control-plane", "operator": "Exists"});
    let terms = json!([{"weight": 100, "preference": {"matchExpressions": [role]}}]);
    for manifests in [weekly, &super::render(&["--set=autoUpdate.enabled=true"])] {
        assert_eq!(
            pod_specs(manifests)["kairos-auto-update"]["affinity"]["nodeAffinity"],
            json!({"preferredDuringSchedulingIgnoredDuringExecution": terms})
        );
    }
}
