//! Tests the subcommand `render` as a user runs it.

#![expect(clippy::expect_used, reason = "a helper of a test may fail the test")]

use std::path::Path;
use std::process::{Command, Output};

use tempfile::TempDir;

fn run(directory: &TempDir, values: Option<&str>, dockerfile: &[u8]) -> Output {
    let file = |name: &str, content: &[u8]| {
        let path = directory.path().join(name);
        std::fs::write(&path, content).expect("a writable directory");
        path
    };
    let mut command = Command::new(env!("CARGO_BIN_EXE_artifact-controller"));
    command.arg("render");
    if let Some(values) = values {
        command
            .arg("--values")
            .arg(file("values.yaml", values.as_bytes()));
    }
    command
        .arg(file("Dockerfile", dockerfile))
        .output()
        .expect("the command runs")
}

fn render(values: Option<&str>, dockerfile: &[u8]) -> (Option<i32>, Vec<u8>, String) {
    let directory = TempDir::new().expect("a temporary directory");
    let output = run(&directory, values, dockerfile);
    let path = Path::new(directory.path()).display().to_string();
    let message = String::from_utf8_lossy(&output.stderr).replace(&path, "DIRECTORY");
    (output.status.code(), output.stdout, message)
}

#[test]
fn stdout_has_only_rendered_text() {
    let values = "BaseImage: opensuse/leap:15.6\nVersion: '2.0'\n";
    let (code, text, message) = render(
        Some(values),
        b"FROM {{ .BaseImage }}\nRUN echo {{ .Version }}{{ .Missing }}\n",
    );
    assert_eq!((code, message.lines().count()), (Some(0), 1));
    assert!(message.contains("template values: Missing."), "{message}");
    assert_eq!(text, b"FROM opensuse/leap:15.6\nRUN echo 2.0\n");
}

#[test]
fn values_are_optional() {
    for values in [None, Some(""), Some("{}"), Some("# none\n")] {
        let (code, text, message) = render(values, "FROM a{{ .B }}é".as_bytes());
        assert_eq!(code, Some(0), "{values:?}");
        assert!(message.contains("missing template values: B."), "{message}");
        assert_eq!(text, "FROM aé".as_bytes());
    }
}

#[test]
fn bad_template_fails_with_message() {
    let (code, text, message) = render(None, b"FROM a\nRUN {{ .A.B }}\n");
    assert_eq!((code, text.as_slice()), (Some(1), &b""[..]));
    assert_eq!(
        message,
        "template: 2: execution error: can't evaluate field B in type string\n"
    );
}

#[test]
fn non_string_value_is_rejected() {
    for (value, kind) in [
        ("3", "a number"),
        ("1.5", "a number"),
        ("true", "a boolean"),
        ("[a]", "a list"),
        ("{a: b}", "a map"),
        ("", "empty"),
        ("null", "empty"),
    ] {
        let (code, text, message) = render(Some(&format!("A: text\nN: {value}\n")), b"{{ .N }}");
        assert_eq!((code, text.as_slice()), (Some(1), &b""[..]), "{value}");
        assert_eq!(
            message,
            format!(
                "value of \"N\" in DIRECTORY/values.yaml is {kind}, not a string; put it in \
                 quotes\n"
            )
        );
    }
}

#[test]
fn bad_values_and_missing_file_are_explained() {
    let (code, _, message) = render(Some("- a\n- b\n"), b"");
    assert_eq!(code, Some(1));
    assert!(
        message.starts_with(
            "failed to read values from DIRECTORY/values.yaml: write a map of strings"
        ),
        "{message}"
    );
    let output = Command::new(env!("CARGO_BIN_EXE_artifact-controller"))
        .args(["render", "does-not-exist.dockerfile"])
        .output()
        .expect("the command runs");
    assert_eq!(output.status.code(), Some(1));
    let message = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        message.starts_with("failed to read does-not-exist.dockerfile: "),
        "{message}"
    );
}

#[test]
fn duplicate_key_is_rejected() {
    let (code, _, message) = render(Some("A: one\nA: two\n"), b"{{ .A }}");
    assert_eq!(code, Some(1), "{message}");
}
