//! Runs the kubectl plugin.

#![allow(
    clippy::missing_panics_doc,
    clippy::unwrap_used,
    reason = "a test ends at the first surprise"
)]

use std::path::Path;
use std::time::Duration;

use tokio::process::Command;
use tokio::time;

use crate::cluster::Cluster;
use crate::operator;

/// Runs `kubectl kairos` in a namespace. Returns its standard output and its standard error. Panics
/// if it fails, or takes longer than `timeout`.
pub async fn kairos(
    cluster: &Cluster,
    namespace: &str,
    timeout: Duration,
    args: &[&str],
) -> [String; 2] {
    kairos_with(&cluster.kubeconfig(), namespace, timeout, args).await
}

/// Like [`kairos`], with any kubeconfig.
pub async fn kairos_with(
    kubeconfig: &Path,
    namespace: &str,
    timeout: Duration,
    args: &[&str],
) -> [String; 2] {
    run(kubeconfig, namespace, timeout, args, 0).await
}

/// Like [`kairos`], for a command that must fail. Returns its standard error.
pub async fn kairos_error(
    cluster: &Cluster,
    namespace: &str,
    timeout: Duration,
    args: &[&str],
) -> String {
    let [_, stderr] = run(&cluster.kubeconfig(), namespace, timeout, args, 1).await;
    stderr
}

/// Like [`kairos`], for a command that follows an operation which must fail. Returns all that it
/// has printed.
pub async fn kairos_until_failed(
    cluster: &Cluster,
    namespace: &str,
    timeout: Duration,
    args: &[&str],
) -> String {
    let output = run(&cluster.kubeconfig(), namespace, timeout, args, 1).await;
    let output = output.concat();
    println!("$ kubectl kairos {}\n{output}", args.join(" "));
    output
}

/// Runs `kubectl kairos configure NAME` with a file that has this text, and returns all that it has
/// printed. Panics unless it ends with this exit code.
pub async fn configure(
    cluster: &Cluster,
    namespace: &str,
    timeout: Duration,
    [name, text]: [&str; 2],
    exit_code: i32,
) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    let args = ["configure", name, "-f", file.path().to_str().unwrap()];
    let output = run(&cluster.kubeconfig(), namespace, timeout, &args, exit_code).await;
    let output = output.concat();
    println!("$ kubectl kairos configure {name}\n{output}");
    output
}

async fn run(
    kubeconfig: &Path,
    namespace: &str,
    timeout: Duration,
    args: &[&str],
    exit_code: i32,
) -> [String; 2] {
    let running = Command::new(operator::binary("kubectl-kairos").unwrap())
        .arg("--kubeconfig")
        .arg(kubeconfig)
        .args(["--namespace", namespace])
        .args(args)
        .kill_on_drop(true)
        .output();
    let output = time::timeout(timeout, running).await.unwrap().unwrap();
    let texts = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
    assert_eq!(output.status.code(), Some(exit_code), "{}", texts.concat());
    texts
}
