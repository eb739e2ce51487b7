//! Checks that docs/registries.md names every image that the operator uses.

use std::collections::BTreeSet;
use std::os::unix::fs::symlink;
use std::process::Command;

use e2e::assets::{self, Tool};
use e2e::{chart, operator};
use serde_json::Value;

use super::{documents, render};

const PAGE: &str = include_str!("../../../../docs/registries.md");
const REGISTRY: &str = "registry.example.com/kairos";

#[test]
fn air_gap_command_prints_every_image() {
    let printed = printed();
    let registry = format!("--set=image.registry={REGISTRY}");
    // With watched namespaces, the chart also writes the image of the node agent.
    let rendered = render(&[
        &registry,
        "--set-string=image.tag=TAG",
        "--set-json=watchNamespaces=[\"default\"]",
    ]);
    let mut used = BTreeSet::new();
    for deployment in documents(&rendered) {
        if deployment["kind"] == "Deployment" {
            let container = &deployment["spec"]["template"]["spec"]["containers"][0];
            used.insert(container["image"].as_str().unwrap().to_owned());
            used.extend(flags(container));
        }
    }
    assert_eq!(printed, used);
    for image in printed.iter().filter(|image| !image.starts_with(REGISTRY)) {
        let name = image.rsplit('/').next().unwrap();
        let value = format!("={REGISTRY}/{name}");
        assert!(PAGE.contains(&value), "the page does not set {value}");
    }
}

/// Returns the images that the first command of the page prints.
fn printed() -> BTreeSet<String> {
    let (_, after) = PAGE.split_once("```sh\n").unwrap();
    let (command, _) = after.split_once("```").unwrap();
    let directory = tempfile::tempdir().unwrap();
    symlink(
        assets::tool(Tool::Helm).unwrap(),
        directory.path().join("helm"),
    )
    .unwrap();
    let path = std::env::var("PATH").unwrap();
    let output = Command::new("sh")
        .args(["-c", command])
        .current_dir(chart::root())
        .env("CHART", "charts/kairos-operator")
        .env("HOME", directory.path())
        .env("PATH", format!("{}:{path}", directory.path().display()))
        .output();
    let text = String::from_utf8(output.unwrap().stdout).unwrap();
    text.lines().map(str::to_owned).collect()
}

/// Returns the value of each flag of a controller that names an image, as the chart sets it.
fn flags(container: &Value) -> Vec<String> {
    let name = container["name"].as_str().unwrap();
    let output = Command::new(operator::binary(name).unwrap())
        .arg("--help")
        .output();
    let help = String::from_utf8(output.unwrap().stdout).unwrap();
    help.split_whitespace()
        .filter(|word| word.starts_with("--") && word.ends_with("-image"))
        .map(|flag| {
            let variable = flag[2..].to_uppercase().replace('-', "_");
            let list = |key: &str| container[key].as_array().unwrap().iter();
            let argument = list("args").find_map(|argument| {
                let value = argument.as_str()?.strip_prefix(flag)?;
                value.strip_prefix('=')
            });
            let from_variable = || {
                let found = list("env").find(|entry| entry["name"] == *variable)?;
                found["value"].as_str()
            };
            let value = argument.or_else(from_variable);
            value
                .unwrap_or_else(|| panic!("the chart does not set {flag} of the {name}"))
                .to_owned()
        })
        .collect()
}

#[test]
fn one_value_sets_every_image_tag() {
    let rendered = render(&[
        &format!("--set=image.registry={REGISTRY}"),
        "--set=image.tag=build-2",
        "--set=artifact.image.tag=own",
    ]);
    let tags: BTreeSet<&str> = rendered
        .split(&format!("{REGISTRY}/"))
        .skip(1)
        .filter_map(|rest| rest.split(['\n', '"']).next())
        .collect();
    let expected = [
        "artifact-controller:own",
        "node-labeller:build-2",
        "nodeop-controller:build-2",
        "upgrade-controller:build-2",
    ];
    assert_eq!(tags, expected.into());
}
