//! Runs the table of real machines in `tests/data/machines.yaml`.

use api_types::agent::StepResult;
use kairos_host::release::Release;
use serde::Deserialize;

use crate::test_node::TestNode;

const PASSES: &str = "passes";

/// The only node of a cluster, and an image for it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Machine {
    name: String,
    source: String,
    /// The keys of the node's release file, without `KAIROS_`.
    node: String,
    /// The name of that file, unless it is kairos-release.
    file: Option<String>,
    image: String,
    /// The right verdict: `passes`, a code, or all values that `spec.allow` needs.
    verdict: String,
    /// The verdict of the preflight, if it is known to be wrong.
    instead: Option<String>,
}

fn machines() -> Vec<Machine> {
    serde_saphyr::from_str(include_str!("../data/machines.yaml")).unwrap()
}

fn release_file(keys: &str) -> String {
    format!("KAIROS_{}\n", keys.replace(' ', "\nKAIROS_"))
}

/// Runs the preflight. If its message names values for `spec.allow`, they must be enough.
fn verdict(machine: &Machine) -> String {
    let mut node = TestNode::new();
    let file = machine.file.as_deref().unwrap_or("kairos-release");
    node.remove("host/etc/kairos-release");
    node.write(&format!("host/etc/{file}"), &release_file(&machine.node));
    node.write("image/etc/kairos-release", &release_file(&machine.image));
    // The agents of these images may compare the versions of kairos-init.
    if machine.image.contains("INIT_VERSION=v4.") {
        node.agent_help("--context-file value");
    }
    let minor = Release::parse(&release_file(&machine.node)).kubernetes_minor();
    node.variables = vec![
        ("NODE_ROLE", "control-plane".to_owned()),
        (
            "API_SERVER_VERSIONS",
            minor.map_or_default(|minor| minor.to_string()),
        ),
    ];
    let message = node.run(&["preflight"]).termination;
    if message.is_empty() {
        return PASSES.to_owned();
    }
    let Some((_, advice)) = message.split_once("anyway, add ") else {
        return StepResult::from(&*message).code().unwrap_or(message);
    };
    let allow = advice.trim_end_matches(" to spec.allow.");
    let arguments: Vec<&str> = ["preflight"].into_iter().chain(allow.split(", ")).collect();
    match &*node.run(&arguments).termination {
        "" => allow.to_owned(),
        rejection => format!("{allow}, and then {rejection}"),
    }
}

#[test]
fn real_machines_get_expected_verdict() {
    let wrong: Vec<String> = machines()
        .iter()
        .map(|machine| (machine, verdict(machine)))
        .filter(|(machine, found)| found != machine.instead.as_ref().unwrap_or(&machine.verdict))
        .map(|(machine, found)| format!("{}: {found}; see {}", machine.name, machine.source))
        .collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn every_compared_key_differs_in_passing_machine() {
    let machines = machines();
    for key in [
        "VERSION",
        "INIT_VERSION",
        "SOFTWARE_VERSION",
        "SOFTWARE_VERSION_PREFIX",
        "VARIANT",
        "FLAVOR",
        "MODEL",
        "TARGETARCH",
        "FIPS",
    ] {
        let value = |keys| {
            Release::parse(&release_file(keys))
                .assigned(key)
                .map(str::to_owned)
        };
        let differs = machines
            .iter()
            .filter(|machine| machine.verdict == PASSES && machine.instead.is_none())
            .any(|machine| value(&machine.node) != value(&machine.image));
        assert!(differs, "{key}");
    }
}
