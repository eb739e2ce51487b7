//! Tests the kustomize output for the `deploy` directory.

use std::fs;
use std::process::Command;

use e2e::assets::{self, Tool};
use e2e::chart;
use tempfile::TempDir;

fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns what `kubectl apply -k` would apply.
fn build(target: &str) -> String {
    run(Command::new(assets::tool(Tool::Kubectl).unwrap()).args(["kustomize", target]))
}

/// Copies the directory from the working tree, including uncommitted changes.
fn copy() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let deploy = chart::root().join("deploy");
    run(Command::new("cp")
        .arg("-r")
        .arg(deploy)
        .arg(directory.path()));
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
        run(git.args(["-C", root]).args(args.split(' ')));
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
