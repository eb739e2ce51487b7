//! Evaluates an expression on a sequence of objects, within CPU and memory limits.
//!
//! The `cel` crate can limit iterations, but not memory, and a thread cannot be canceled. So the
//! controller starts its own binary again with [`CHILD_ARGUMENT`]. The child process lowers its
//! resource limits, reads the expression and then the objects from stdin as JSON, and writes one
//! verdict to stdout. The kernel kills it when it exceeds a limit, even if the controller has died.

use std::io::{self, BufReader};
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::Stdio;

use rustix::process::{
    DumpableBehavior, Resource, Rlimit, Signal, set_dumpable_behavior, setrlimit,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio::process::{Child, Command};

use super::expression;

/// The first argument that makes the controller's binary call [`run_child`].
pub const CHILD_ARGUMENT: &str = "evaluate-health-check";
/// CPU time for one check, over all its objects.
const MAX_CPU_SECONDS: u64 = 3;
/// Heap memory for one check. It holds one object at a time.
const MAX_MEMORY_MIB: u64 = 48;

/// Where expressions are evaluated.
#[derive(Clone, Debug, Default)]
pub enum Evaluator {
    /// In a child process of this binary, with limits.
    ChildProcess(PathBuf),
    /// In this process, without limits. For tests, which have no binary and may pause the clock.
    #[default]
    InProcess,
}

/// The result of an expression on all objects of a check. `object` is `NAMESPACE/NAME` or `NAME`.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum CheckResult {
    Passed,
    False {
        object: String,
    },
    Error {
        object: String,
        message: String,
    },
    /// The message names the limit.
    LimitExceeded(String),
}

/// An evaluation that is receiving its objects. Dropping it kills the child process.
pub(super) enum Evaluation {
    ChildProcess(Box<Child>),
    InProcess { input: Vec<u8> },
}

impl Evaluator {
    /// Starts to evaluate an expression.
    pub(super) async fn start(&self, expression: &str) -> io::Result<Evaluation> {
        let mut evaluation = match self {
            Self::InProcess => Evaluation::InProcess { input: Vec::new() },
            Self::ChildProcess(binary) => {
                let child = Command::new(binary)
                    .arg(CHILD_ARGUMENT)
                    .env_remove("RUST_BACKTRACE")
                    .stdin(Stdio::piped())
                    .stdout(Stdio::piped())
                    // The message of a panic could quote an object.
                    .stderr(Stdio::null())
                    .kill_on_drop(true)
                    .spawn()?;
                Evaluation::ChildProcess(Box::new(child))
            }
        };
        let expression = json!(expression).to_string();
        evaluation.send(expression.as_bytes()).await;
        Ok(evaluation)
    }
}

impl Evaluation {
    /// Passes the JSON of the next object. Does nothing once the child process has exited.
    pub(super) async fn send(&mut self, json: &[u8]) {
        match self {
            Self::InProcess { input } => input.extend_from_slice(json),
            Self::ChildProcess(child) => {
                if let Some(stdin) = &mut child.stdin
                    && stdin.write_all(json).await.is_err()
                {
                    child.stdin = None;
                }
            }
        }
    }

    /// Returns `true` if further objects can change the verdict.
    pub(super) fn needs_objects(&self) -> bool {
        match self {
            Self::InProcess { .. } => true,
            Self::ChildProcess(child) => child.stdin.is_some(),
        }
    }

    /// Returns the verdict on the objects that were sent.
    pub(super) async fn finish(self) -> io::Result<CheckResult> {
        let output = match self {
            Self::InProcess { input } => return evaluate_input(input.as_slice()),
            Self::ChildProcess(child) => child.wait_with_output().await?,
        };
        let limit = match output.status.signal().and_then(Signal::from_named_raw) {
            Some(Signal::XCPU) => format!("{MAX_CPU_SECONDS} s of CPU time"),
            // Rust aborts when an allocation fails.
            Some(Signal::ABORT) => format!("{MAX_MEMORY_MIB} MiB of memory"),
            _ if output.status.success() => return Ok(serde_json::from_slice(&output.stdout)?),
            _ => return Err(io::Error::other(output.status.to_string())),
        };
        Ok(CheckResult::LimitExceeded(limit))
    }
}

/// The main function of the child process.
///
/// # Errors
///
/// Fails if the limits cannot be set, or if the pipes to the controller break.
pub fn run_child() -> io::Result<()> {
    let limit = |soft: u64, hard: u64| Rlimit {
        current: Some(soft),
        maximum: Some(hard),
    };
    // The kernel sends SIGXCPU at the soft limit, and SIGKILL at the hard limit.
    setrlimit(Resource::Cpu, limit(MAX_CPU_SECONDS, MAX_CPU_SECONDS + 1))?;
    let memory = MAX_MEMORY_MIB << 20;
    setrlimit(Resource::Data, limit(memory, memory))?;
    // A core dump would write the objects to the node's disk.
    setrlimit(Resource::Core, limit(0, 0))?;
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;

    let verdict = evaluate_input(BufReader::new(io::stdin()))?;
    Ok(serde_json::to_writer(io::stdout(), &verdict)?)
}

/// Reads an expression and then objects, until one of them does not pass.
fn evaluate_input(input: impl io::Read) -> io::Result<CheckResult> {
    let mut values = serde_json::Deserializer::from_reader(input).into_iter::<Value>();
    let text = values.next().transpose()?.unwrap_or_default();
    let expression = expression::parse(text.as_str().unwrap_or_default());
    let expression = expression.map_err(io::Error::other)?;
    for object in values {
        let Ok(object) = object else {
            return Ok(CheckResult::Error {
                object: "objects".to_owned(),
                message: "one of them is nested too deeply to be read".to_owned(),
            });
        };
        let name = || {
            ["namespace", "name"]
                .map(|key| object["metadata"][key].as_str())
                .into_iter()
                .flatten()
                .collect::<Vec<_>>()
                .join("/")
        };
        match expression.evaluate(&object) {
            Ok(true) => {}
            Ok(false) => return Ok(CheckResult::False { object: name() }),
            Err(message) => {
                let object = name();
                return Ok(CheckResult::Error { object, message });
            }
        }
    }
    Ok(CheckResult::Passed)
}
