//! Tests that hostile user input stays in the NodeOp field that it belongs to. The node-agent's
//! `tests/upgrade` checks that such input reaches kairos-agent unchanged.

use fake_apiserver::{hostile, places};
use serde_json::json;

use super::BuildSettings;
use super::node_op::node_op;
use crate::testing::upgrade;

/// Expands a command argument as the kubelet does in a container with the variable `HOST_DIR`.
fn expand_like_kubelet(argument: &str) -> String {
    let expanded: Vec<String> = argument
        .split("$$")
        .map(|part| part.replace("$(HOST_DIR)", "/host"))
        .collect();
    expanded.join("$")
}

#[test]
fn user_input_stays_in_its_own_field() {
    let mut upgrade = upgrade("image: i");
    let spec = &mut upgrade.spec;
    spec.image = hostile("image");
    spec.image_pull_secrets = serde_json::from_value(json!([{"name": hostile("secret")}])).unwrap();
    spec.exclude_paths = Some(vec![hostile("path"), "--".to_owned(), hostile("path")]);
    let mut node_op = node_op(&upgrade, &BuildSettings::default());
    let spec = &mut node_op.spec;
    let preflight = &mut spec.preflight.as_mut().unwrap().command;
    for command in [preflight, &mut spec.command] {
        for argument in command {
            let read = expand_like_kubelet(argument);
            *argument = read
                .strip_prefix("--exclude-path=")
                .unwrap_or(&read)
                .to_owned();
        }
    }
    insta::assert_snapshot!(places(&node_op, &["image", "secret", "path"]), @"
    .spec.command[4] is path
    .spec.command[6] is path
    .spec.image is image
    .spec.imagePullSecrets[0].name is secret
    .spec.preflight.command[4] is path
    .spec.preflight.command[6] is path
    ");
}
