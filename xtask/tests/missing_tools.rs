//! Runs `cargo xtask test` on machines that lack tools.

use std::{env, fs, os::unix::fs::PermissionsExt as _, process::Command};

/// Stands in for cargo, and for each test binary that it is asked to build. Such a binary has one
/// test, which passes.
const CARGO: &str = r#"#!/bin/sh
announce() {
    printf '{"reason":"compiler-artifact","manifest_path":"%s","executable":"%s",' "$0" "$0"
    printf '"profile":{"test":true},"target":{"kind":["%s"],"name":"%s"}}\n' "$1" "$2"
}
case $1 in
metadata) PATH=$REAL_PATH exec "$REAL_CARGO" "$@" ;;
test)
    for argument; do
        case $argument in
        --lib) announce lib any ;;
        --test=*) announce test "${argument#--test=}" ;;
        esac
    done ;;
*)
    echo "running 1 test"
    echo "test result: ok. 1 passed; 0 failed; 0 ignored" ;;
esac
"#;
/// Stands in for `timeout --foreground DURATION`.
const TIMEOUT: &str = "#!/bin/sh\nshift 2\nexec \"$@\"\n";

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
        for (name, script) in [("cargo", CARGO), ("timeout", TIMEOUT)] {
            let path = bin.path().join(name);
            fs::write(&path, script).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        }
        let cargo = bin.path().join("cargo");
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
