//! The child process that evaluates a health check ends by itself at its limits, so that it cannot
//! outlive a controller that was killed.

#![allow(clippy::unwrap_used, reason = "everything here is a test")]

use std::io::Write as _;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Command, Output, Stdio};

use rustix::process::Signal;

fn evaluate(expression: &str) -> Output {
    let mut child = Command::new(env!("CARGO_BIN_EXE_nodeop-controller"))
        .arg("evaluate-health-check")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let input = format!("{expression:?} {{\"ready\": true}}");
    let stdin = child.stdin.as_mut().unwrap();
    stdin.write_all(input.as_bytes()).unwrap();
    child.wait_with_output().unwrap()
}

#[test]
fn ordinary_expression_passes() {
    assert_eq!(evaluate("object.ready").stdout, b"\"Passed\"");
}

#[test]
fn nested_loops_hit_cpu_limit() {
    let nested = "[0,1,2,3,4,5,6,7,8,9].all(a,".repeat(12) + "true" + &")".repeat(12);
    let signal = evaluate(&nested).status.signal();
    assert_eq!(signal, Some(Signal::XCPU.as_raw()));
}

#[test]
fn chained_doubling_hits_memory_limit() {
    let doubling = "['x']".to_owned() + &".map(a,a+a)".repeat(38) + "==[]";
    let signal = evaluate(&doubling).status.signal();
    assert_eq!(signal, Some(Signal::ABORT.as_raw()));
}
