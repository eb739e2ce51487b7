use std::fs;
use std::os::unix::fs::symlink;

use super::*;

const AGENT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/kairos-agent.sh");
const NEW_STEPS: Scope<'_> = Scope::Steps { before: "" };

/// Runs the check with this script as the agent, and requires that neither logs anything.
fn check_with(agent: &str, text: &str, scope: Scope<'_>) -> Result<Checked, String> {
    let directory = tempfile::tempdir().unwrap();
    symlink(agent, directory.path().join("kairos-agent")).unwrap();
    let log = directory.path().join("log");
    let path = [("PATH".into(), directory.path().into())];
    let commands = Commands::new(path, fs::File::create(&log).unwrap());
    let result = check(&commands, text, scope).map_err(|mistake| mistake.to_string());
    assert_eq!(fs::read_to_string(log).unwrap(), "");
    assert!(!directory.path().join("kairos-agent.log").exists());
    result
}

#[test]
fn mistake_has_its_line() {
    let (value, key) = ("wrong type or format", "key that no boot reads");
    for (text, expected, line) in [
        ("stages: wrong-type", value, 2),
        ("stages:\n boot:\n - files: wrong-type", value, 4),
        ("name: a\nruncmd: wrong-type", value, 3),
        (
            "write_files:\n- permissions: '0600'\n- permissions: rw",
            value,
            4,
        ),
        (
            "stages:\n fs:\n - files: [{path: a}]\n - files:\n   - unknown: a",
            key,
            6,
        ),
        ("users:\n- name: a\n  unknown: {b: c}", key, 4),
        ("stages:\n fs:\n - only os: a", key, 4),
    ] {
        let text = format!("{HEADER}\n{text}\n");
        let message = check_with(AGENT, &text, NEW_STEPS).unwrap_err();
        assert!(
            message.ends_with(&format!("{expected} in line {line}")),
            "{text}{message}"
        );
    }
}

#[test]
fn keys_of_other_programs_count_only_for_whole_file() {
    let text = "#cloud-config\nhostname: a\nunknown: [{a: b}]\nx-a: 1\nx-b: 2\nruncmd: [date]\n\
        stages:\n boot:\n - sysctl: {vm.swappiness: 1}\n   users: {a: {groups: [b]}}\n";
    assert_eq!(check_with(AGENT, text, NEW_STEPS), Ok(Checked::Passed));
    let message = check_with(AGENT, text, Scope::WholeFile).unwrap_err();
    assert!(message.ends_with("line 3"), "{message}");
}

#[test]
fn agent_without_answers_rejects_only_bad_syntax() {
    let silent = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../dev/contracts/tests/succeed.sh"
    );
    for agent in [silent, "/missing"] {
        let check = |text| check_with(agent, text, Scope::WholeFile);
        assert_eq!(check("stages: wrong-type"), Ok(Checked::Skipped));
        check("stages: [").unwrap_err();
    }
}

#[test]
fn questions_have_each_key_once_and_no_value() {
    let text = "stages: {fs: [{files: [{path: a}, {path: b}]}], boot: [{files: [], if: c}]}";
    let questions = Questions::about_stages(&cloud_config::parse(text).unwrap());
    let mut lines: Vec<&str> = questions.text.lines().skip(4).collect();
    lines.sort_unstable();
    let expected = [
        " - {'files': [[]]}",
        " - {'files': [{'path': [[]]}]}",
        " - {'if': [[]]}",
    ];
    assert_eq!(lines, expected);
}
