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

const LOGIN: &str = "ARG A=horse\nFROM a AS b\n\n# c\nrun login \\\n  horse\nFROM b\n\
    RUN <<EOF\nhorse\nEOF\nENV B=horse\n";

/// Returns the error and the log of a buildah that prints `output` for the Dockerfile `file`.
fn build_log(sandbox: &Sandbox, file: &str, output: &str) -> (String, String) {
    sandbox.write("/output", output);
    let script = format!("cat {}; false", sandbox.layout.path("/output").display());
    let command = ["sh", "-c", &script, "--file", file];
    sandbox.run_logged(&[&["run", "--omit-instruction", "--"], &command[..]].concat())
}

#[test]
fn log_has_only_name_and_line_of_secret_instruction() {
    let sandbox = Sandbox::new(&[("/kairos/dockerfile/Dockerfile", LOGIN)])
        .prepared("image: {ociSpec: {ref: {name: d}}}");
    for (output, expected) in [
        (
            "[1/2] STEP 1/2: FROM a AS b",
            "[1/2] STEP 1/2: FROM (line 2)",
        ),
        (
            "[1/2] STEP 2/2: run login   horse",
            "[1/2] STEP 2/2: RUN (line 5)",
        ),
        (
            "[2/2] STEP 2/3: RUN <<EOF (horse)",
            "[2/2] STEP 2/3: RUN (line 8)",
        ),
        // The previous output has no line end.
        (
            "STEP 9[2/2] STEP 3/3: ENV B=horse",
            "STEP 9[2/2] STEP 3/3: ENV (line 11)",
        ),
        // The base image has added an instruction with ONBUILD.
        ("[2/2] STEP 2/4: RUN horse", "[2/2] STEP 2/4: RUN"),
        ("STEP 4: RUN horse", "STEP 4: RUN"),
        (
            "[1/2] STEP 2/2: horse",
            "[1/2] STEP 2/2: an unknown instruction (line 5)",
        ),
        ("STEP 1: of a script", "STEP 1: of a script"),
        (
            "Error: building at STEP \"RUN sh -c a\nhorse\nhorse\": exit status 1",
            "Error: an instruction RUN failed: exit status 1",
        ),
        (
            "Error: resolving step {Value:env Original:ENV B=${horse!}}: Missing ':' in ${horse!}",
            "Error: resolving step: the Dockerfile is malformed",
        ),
        (
            "Error: while replacing arg variables with values for format \"${horse\": unexpected",
            "Error: while replacing arg variables: the Dockerfile is malformed",
        ),
        (
            "Error: committing container for step {Env:[B=horse] Command:run}: disk full",
            "Error: committing container for step: disk full",
        ),
    ] {
        let (error, log) = build_log(&sandbox, paths::DOCKERFILE, output);
        assert_eq!(log, format!("{expected}\n"));
        assert!(!error.contains("horse"), "{error}");
    }
}

#[test]
fn generated_instructions_do_not_count_as_lines() {
    let spec = "image: {ociSpec: {ref: {name: d}}, buildOptions: {baseImage: a, version: v1.0.0}}";
    let files = [("/kairos/dockerfile/Dockerfile", "# a\nRUN horse\n")];
    let sandbox = Sandbox::new(&files).prepared(spec);
    let text = sandbox.read(paths::CONVERT_DOCKERFILE);
    let is_instruction = |line: &&str| line.starts_with(char::is_uppercase);
    let stage: Vec<&str> = text.lines().filter(is_instruction).skip(1).collect();
    let step = |(number, line)| format!("[2/2] STEP {number}/{}: {line}\n", stage.len());
    let output: String = (1..).zip(&stage).map(step).collect();
    let (_, log) = build_log(&sandbox, paths::CONVERT_DOCKERFILE, &output);
    assert!(log.contains(": RUN (line 2)\n"), "{log}");
    assert_eq!(log.matches("(line").count(), 1, "{log}");
}
