//! Tests how the binary reports errors.

use std::io;
use std::process::Command;

#[test]
fn closed_stderr_still_exits_with_1() {
    let (reader, writer) = io::pipe().unwrap();
    drop(reader);
    let status = Command::new(env!("CARGO_BIN_EXE_kubectl-kairos"))
        .args(["images", "--kubeconfig", "/does/not/exist"])
        .stderr(writer)
        .status()
        .unwrap();
    // A panic would exit with 101.
    assert_eq!(status.code(), Some(1));
}

#[test]
fn missing_kubeconfig_is_named_first() {
    let output = Command::new(env!("CARGO_BIN_EXE_kubectl-kairos"))
        .arg("images")
        .env("KUBECONFIG", "/does/not/exist")
        // In a Pod, the service account would be used.
        .env_remove("KUBERNETES_SERVICE_HOST")
        .output()
        .unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    let prefix = "error: failed to find a cluster: there is none in /does/not/exist.";
    assert!(error.starts_with(prefix), "{error}");
}
