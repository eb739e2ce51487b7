//! Compares the flags that builds and upgrades use with the help output of the real binaries, so
//! that a test fails if a new version drops one.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use e2e::assets::kairos_binary;
use serde_json::{Value, json};

const TABLE: &str = include_str!("../../../../crates/dev/tool-flags/tool-flags.yaml");

pub(crate) fn binary(name: &str) -> PathBuf {
    let found = kairos_binary(name).unwrap();
    found.unwrap_or_else(|| {
        panic!("this test needs the real {name}: run `cargo xtask test --kairos-tools DIRECTORY`")
    })
}

/// Fails if a flag is missing from the help output of a binary or its subcommand.
fn assert_has_flags(name: &str, command: Option<&str>, flags: &Value) {
    let output = Command::new(binary(name))
        .args(command)
        .arg("--help")
        .output();
    let help = String::from_utf8(output.unwrap().stdout).unwrap();
    let ends_word = |c: char| c.is_whitespace() || ",=[".contains(c);
    let words: BTreeSet<&str> = help.split(ends_word).collect();
    for flag in flags
        .as_object()
        .into_iter()
        .flatten()
        .map(|(flag, _)| flag)
    {
        // The table has a star where kairos-init writes the name of a variable.
        let is_known = words.contains(&*flag.replace('*', "$NAME"));
        assert!(is_known, "{name} {command:?} has no {flag}");
    }
}

fn assert_has_listed_flags(name: &str) {
    let table: Value = serde_saphyr::from_str(TABLE).unwrap();
    assert_has_flags(name, None, &table[name]["global"]);
    for (command, known) in table[name]["commands"].as_object().unwrap() {
        assert_has_flags(name, Some(command), &known["flags"]);
    }
}

// `cargo xtask test` selects these tests by the name of the binary that they need.

#[test]
fn auroraboot_has_listed_flags() {
    assert_has_listed_flags("auroraboot");
}

#[test]
fn kairos_init_has_listed_flags() {
    assert_has_listed_flags("kairos-init");
}

#[test]
fn kairos_agent_has_upgrade_flags() {
    // An upgrade also works without `--exclude-path`, so only this test would notice if
    // kairos-agent dropped the flag.
    let flags = json!({"--source": "text", "--recovery": "bool", "--exclude-path": "text"});
    assert_has_flags("kairos-agent", Some("upgrade"), &flags);
    assert_has_flags("kairos-agent", None, &json!({"--debug": "bool"}));
}

/// The help output does not list the keys of `--set`. In a config file, AuroraBoot rejects a known
/// key with the wrong type. The missing cloud config makes it exit before it builds anything.
#[test]
fn auroraboot_knows_settable_keys() {
    let auroraboot = binary("auroraboot");
    let directory = tempfile::tempdir().unwrap();
    let config = directory.path().join("config");
    let missing = directory.path().join("missing");
    let knows = |key: &str| {
        let nest = |value: Value, name: &str| json!({name: value});
        let wrong = key.rsplit('.').fold(json!({}), nest);
        fs::write(&config, wrong.to_string()).unwrap();
        let output = Command::new(&auroraboot)
            .arg("--cloud-config")
            .args([&missing, &config])
            .output()
            .unwrap();
        let answer = [output.stdout, output.stderr].concat();
        String::from_utf8_lossy(&answer).contains("cannot unmarshal")
    };
    let table: Value = serde_saphyr::from_str(TABLE).unwrap();
    for key in table["auroraboot"]["set"].as_object().unwrap().keys() {
        assert!(knows(key), "{key}");
    }
    assert!(!knows("disk.unknown"));
}
