//! Tests that the content of Secrets stays out of the log.

use super::*;
use crate::worker::tools::{process, redact};

#[test]
fn secret_values_are_redacted_on_both_streams() {
    let dockerfile = "RUN login {{ .Password }} https://u:{{ urlquery .Token }}@host\n";
    let sandbox = Sandbox::new(&[
        ("/kairos/dockerfile/Dockerfile", dockerfile),
        ("/kairos/values/Password", "correct horse"),
        ("/kairos/values/Token", "battery/staple"),
        ("/kairos/values/Unused", "never rendered"),
    ])
    .prepared(TEMPLATE);
    assert!(!sandbox.read(paths::SECRET_VALUES).contains("never"));
    let path = sandbox.layout.path(paths::DOCKERFILE).display().to_string();
    let script = format!("cat {path} >&2; exit 3");
    let commands = ["--", "cat", &path, THEN, "sh", "-c", &script];

    let (error, log) = sandbox.run_logged(&[&["run"], &commands[..]].concat());
    let line = "RUN login [the value of Password] https://u:[the value of Token]@host";
    assert_eq!(log, format!("{line}\n{line}\n"));
    assert_eq!(error, line);

    // A template can transform a value, so that the filter misses it in the instruction.
    let script =
        r#"echo denied: correct horse; echo 'Error: building at STEP "RUN corr": 3'; false"#;
    let (error, _) = sandbox.run_logged(&["run", "--omit-instruction", "--", "sh", "-c", script]);
    assert_eq!(
        error,
        "Error: an instruction RUN failed: 3, after the output: denied: [the value of Password]"
    );
}

#[test]
fn cloud_config_and_variables_stay_off_stderr() {
    // cargo sets this variable for tests, as the kubelet does for a container.
    let spec = "{image: {ref: a, buildEnv: [{name: CARGO_PKG_NAME,
        valueFrom: {secretKeyRef: {name: s, key: k}}}]}, artifacts: {iso: true}}";
    let sandbox = Sandbox::new(&[("/config", "passwd: correct-horse\n")]).prepared(spec);
    let path = sandbox.layout.path("/config").display().to_string();
    let script = format!("cat {path} >&2; echo $CARGO_PKG_NAME >&2");
    let args = [
        "run", "--hide", &path, "--", "sh", "-c", &script, THEN, "true",
    ];
    let (_, log) = sandbox.run_logged(&args);
    assert_eq!(log, "[the value of CARGO_PKG_NAME]\n");
}

#[test]
fn captured_tool_has_stderr_redacted() {
    let mut redactor = redact::Redactor::default();
    redactor.add_value("Token", "abc");
    let mut log = Vec::new();
    let argv = ["sh", "-c", "echo abc123; echo abc >&2"];
    let image_id = process::capture_stdout(&argv, &redactor, &mut log).unwrap();
    assert_eq!(image_id, "abc123\n");
    assert_eq!(log, b"[the value of Token]\n");
}
