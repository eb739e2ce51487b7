//! Runs each step of these tests twice from the same files: with the shell script, and with the node
//! agent. Both must end with the same exit code and termination message, make the same calls, and
//! leave the same files. This module is removed together with the scripts.
//!
//! The intended differences:
//!
//! 1. A release candidate is older than its release, and a version that is not semver is never newer.
//! 2. A missing or unknown `NODE_ROLE` is an error.
//! 3. The texts in [`REWORDED`].
//! 4. The command line is typed, so clap reports unknown steps and options.

use std::fs;
use std::process::{Command, Output};

use node_agent::upgrade::watchdog;

use crate::test_node::{Outcome, TestNode, exclusive, read};

const UPGRADE: &str = include_str!("../../../upgrade-controller/src/build/upgrade.sh");
const FORMER_SYSTEM: &str = include_str!("../../../operator-runtime/src/former_system.sh");
const ROLLBACK: &str = include_str!("../../../kubectl-kairos/src/commands/rollback.sh");

const REWORDED: [(&str, &str); 2] = [
    (
        "Kubernetes 1.36 may not read the datastore after 1.37",
        "its previous Kubernetes minor version may not read the datastore after the new one",
    ),
    (
        "has no boot entry that lasts",
        "cannot be rolled back by this command",
    ),
];

pub(crate) fn upgrade(node: &TestNode, words: &[&str], agent: impl Fn() -> Outcome) -> Outcome {
    let script = format!(
        "print_guard() {{\ncat << 'GUARD'\n{}GUARD\n}}\nsync() {{ :; }}\n{UPGRADE}",
        watchdog::SCRIPT
    );
    compare(node, agent, || {
        let output = shell(node, &script)
            .args(words)
            .env("KAIROS_UPGRADE_IMAGE_ROOT", node.path("image"))
            .env("KAIROS_UPGRADE_TERMINATION_LOG", node.path("fake/output"))
            .output();
        (output.unwrap(), read(&node.path("fake/output")))
    })
}

pub(crate) fn rollback(node: &TestNode, step: &str, agent: impl Fn() -> Outcome) -> Outcome {
    let fakes = r#"sync() { :; }
fake() { [ "$1" != sh ] || { echo grub-editenv; return; }; name=$1; shift; "$HOST_DIR/bin/$name" "$@"; }
"#;
    compare(node, agent, || {
        let output = shell(node, &[fakes, FORMER_SYSTEM, ROLLBACK].concat())
            .arg(if step == "apply" { "run" } else { step })
            .env("KAIROS_ROLLBACK_ROOT", node.path("host"))
            .env("KAIROS_ROLLBACK_RUN", "fake")
            .output()
            .unwrap();
        let message = String::from_utf8(output.stdout.clone()).unwrap();
        (output, message)
    })
}

fn shell(node: &TestNode, script: &str) -> Command {
    let mut command = Command::new("dash");
    command
        .args(["-c", script, "script"])
        .envs(node.environment());
    command
}

fn compare(
    node: &TestNode,
    agent: impl Fn() -> Outcome,
    script: impl Fn() -> (Output, String),
) -> Outcome {
    let copies = tempfile::tempdir().unwrap();
    let root = node.path("");
    let (before, after) = (copies.path().join("before"), copies.path().join("after"));
    let lock = exclusive();
    let copy = Command::new("cp").arg("-a").args([&root, &before]).status();
    assert!(copy.unwrap().success());
    node.forget_calls();
    fs::remove_file(node.path("fake/output")).ok();
    let (output, message) = script();
    let message = REWORDED
        .iter()
        .fold(message, |text, (old, new)| text.replace(old, new));
    let of_script = node.outcome(
        output.status.code().unwrap(),
        message,
        format!("{output:?}"),
    );
    fs::rename(&root, &after).unwrap();
    fs::rename(&before, &root).unwrap();
    drop(lock);

    let of_agent = agent();
    let _lock = exclusive();
    let files = Command::new("diff")
        .args(["--recursive", "--no-dereference", "--exclude=output"])
        .args([&after, &root])
        .output()
        .unwrap();
    let seen = |outcome: &Outcome| {
        (
            outcome.status,
            outcome.termination.clone(),
            outcome.agent.clone(),
            outcome.mounts.clone(),
        )
    };
    let agrees = seen(&of_script) == seen(&of_agent) && files.status.success();
    assert_eq!(
        agrees,
        !node.is_intended_difference,
        "script: {of_script:#?}\nagent: {of_agent:#?}\n{}",
        String::from_utf8_lossy(&files.stdout)
    );
    println!(
        "differential: {}",
        if agrees {
            "same"
        } else {
            "intended difference"
        }
    );
    of_agent
}
