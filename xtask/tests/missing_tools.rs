//! Runs `cargo xtask test` on machines that lack tools.

use std::{env, fs, os::unix::fs::PermissionsExt as _, process::Command};

/// Stands in for cargo: each test file has one test, which passes.
const CARGO: &str = r#"#!/bin/sh
[ "$1" != metadata ] || PATH=$REAL_PATH exec "$REAL_CARGO" "$@"
echo "running 1 test"
echo "test result: ok. 1 passed; 0 failed; 0 ignored"
"#;

/// Without apt or conda, the other tests still run, and the summary says what was skipped.
#[test]
fn missing_package_managers_skip_suites() {
    for (installed, reason) in [
        ("micromamba", "they need apt"),
        ("apt-get dpkg-deb", "micromamba, mamba or conda is missing"),
    ] {
        let bin = tempfile::tempdir().unwrap();
        for name in installed
            .split(' ')
            .chain(["git", "cc", "flock", "setpriv", "grep"])
        {
            fs::write(bin.path().join(name), "").unwrap();
        }
        let cargo = bin.path().join("cargo");
        fs::write(&cargo, CARGO).unwrap();
        fs::set_permissions(&cargo, fs::Permissions::from_mode(0o755)).unwrap();
        let run = |arguments: &str| {
            let output = Command::new(env!("CARGO_BIN_EXE_xtask"))
                .args(arguments.split(' '))
                .env("REAL_PATH", env::var_os("PATH").unwrap())
                .env("REAL_CARGO", env!("CARGO"))
                .env("PATH", bin.path())
                .env("CARGO", &cargo)
                .env_remove("MAMBA_EXE")
                .env_remove("CONDA_EXE")
                .output()
                .unwrap();
            (
                output.status.success(),
                String::from_utf8(output.stdout).unwrap(),
            )
        };

        let (has_passed, text) = run("test");
        assert!(has_passed, "{text}");
        let (table, end) = text.rsplit_once("\n\n").unwrap();
        assert!(
            table.contains("\nunit ") && table.contains("\nguarantees "),
            "{text}"
        );
        let skipped = format!("not run: the tests of api, kwok, nodes: {reason}");
        assert!(end.starts_with(&skipped), "{text}");
        assert!(run("test unit").0);
        for required in ["test --strict", "test api"] {
            let (has_passed, text) = run(required);
            assert!(!has_passed && text.contains(reason), "{required}: {text}");
        }
    }
}
