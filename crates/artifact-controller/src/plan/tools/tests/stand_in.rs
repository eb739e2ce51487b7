//! Tests that the stand-in for kairos-init in the end-to-end tests follows the table of flags. It
//! is a shell script, because it runs in images that contain nothing else.

use std::process::{Command, Stdio};

use api_types::osartifact::BuildOptions;
use serde_json::Value;
use tool_flags::{TABLE, check};

use crate::plan::tools::kairos_init::convert;

const SCRIPT: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../e2e/tests/data/stand-in-kairos-init.sh"
);

/// Returns `true` if the script accepts these arguments. Panics if it rejects them but writes
/// files.
fn script_accepts(args: &[String]) -> bool {
    let directory = tempfile::tempdir().unwrap();
    let status = Command::new("sh")
        .arg(SCRIPT)
        .args(args)
        .env("STAND_IN_ROOT", directory.path())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .unwrap();
    let left = directory.path().read_dir().unwrap().count();
    assert!(status.success() || left == 0, "{args:?} left files");
    status.success()
}

/// Returns `true` if the arguments are accepted. Panics if script and table disagree.
fn is_accepted(args: &[String]) -> bool {
    let command: Vec<String> = ["kairos-init".to_owned()]
        .into_iter()
        .chain(args.iter().cloned())
        .collect();
    let table = check(&command);
    assert_eq!(script_accepts(args), table.is_ok(), "{args:?}: {table:?}");
    table.is_ok()
}

fn args(text: &str) -> Vec<String> {
    text.split(' ').map(str::to_owned).collect()
}

const VERSIONS: [&str; 5] = ["v3.6.0", "3", "3.6", "v3.6.0-rc.1", "v3.6.0-b-1+k3s-v1.33"];
const INVALID_VERSIONS: [&str; 13] = [
    "",
    "v",
    "latest",
    "vlatest",
    "v3.x",
    "3.6.0.1",
    "3..0",
    "v3.06.0",
    "3.6.0-",
    "3.6.0+",
    "3.6.0-a..b",
    "v1234567890",
    "v3.6.0\n",
];

/// Returns valid values of this kind, then invalid ones.
fn values(kind: &Value) -> (Vec<String>, Vec<String>) {
    let owned = |args: &[&str]| args.iter().copied().map(str::to_owned).collect();
    match kind.as_str() {
        Some("version") => (owned(&VERSIONS), owned(&INVALID_VERSIONS)),
        Some("text") => (owned(&["a", "v1.33.1+k3s1"]), owned(&["", "-x"])),
        Some("bool") => (owned(&["", "true", "false"]), owned(&["maybe"])),
        _ => (
            kind.as_array()
                .unwrap()
                .iter()
                .map(|word| word.as_str().unwrap().to_owned())
                .collect(),
            owned(&["", "nothing"]),
        ),
    }
}

#[test]
fn accepts_build_commands() {
    let options = BuildOptions {
        version: "v3.6.0".into(),
        ..BuildOptions::default()
    };
    for stage in ["install", "init"] {
        let call = convert(stage, &options);
        assert!(is_accepted(&call[1..]), "{call:?}");
    }
}

#[test]
fn agrees_with_flag_table() {
    let table: Value = serde_saphyr::from_str(TABLE).unwrap();
    let flags = table["kairos-init"]["global"].as_object().unwrap();
    assert!(flags.len() > 8, "{flags:?}");
    for (flag, kind) in flags {
        let flag = flag.replace('*', "k3s");
        let (good, bad) = values(kind);
        let all = good
            .iter()
            .map(|value| (value, true))
            .chain(bad.iter().map(|value| (value, false)));
        for (value, is_good) in all {
            let inline = [args("--version v3.6.0"), vec![format!("{flag}={value}")]].concat();
            assert_eq!(is_accepted(&inline), is_good, "{inline:?}");
            if kind != "bool" {
                let apart = [args("--version v3.6.0"), vec![flag.clone(), value.clone()]].concat();
                assert_eq!(is_accepted(&apart), is_good, "{apart:?}");
            }
        }
        let last = [args("--version v3.6.0"), vec![flag.clone()]].concat();
        assert_eq!(is_accepted(&last), kind == "bool", "{last:?}");
    }
}

#[test]
fn rejects_unknown_arguments_before_writing() {
    for call in [
        "-s install -m generic",
        "--version v3.6.0 --k8sversion v1.30",
        "--version v3.6.0 --provider--version v1.30",
        "--version v3.6.0 word",
        "word --version v3.6.0",
        "--version v3.6.0 --",
        "validate --version v3.6.0",
    ] {
        assert!(!is_accepted(&args(call)), "{call}");
    }
    for call in [
        "validate",
        "steps-info",
        "version",
        "--version v3.6.0 -s all",
    ] {
        assert!(is_accepted(&args(call)), "{call}");
    }
}
