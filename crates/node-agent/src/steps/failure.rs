//! The one way in which a step fails. Pure.

use api_types::agent::StepResult;

use super::cause::disk_error_first;

/// A step that has failed. Every step that reports to the controller returns
/// `Result<StepResult, Failure>`, and either value becomes the termination message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The exit code of the container, which is not 0.
    pub code: u8,
    /// The message, which starts with the cause.
    pub result: StepResult,
}

impl Failure {
    /// Returns a failure without one of the agent's codes. Both texts are sentences.
    pub(crate) fn new(cause: impl Into<String>, next_step: &str) -> Self {
        StepResult::plain(cause).with_next_step(next_step).into()
    }
}

impl From<StepResult> for Failure {
    fn from(result: StepResult) -> Self {
        Self { code: 1, result }
    }
}

/// An error that no step expects, and for which there is no advice.
impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        let text = disk_error_first(format!("The node agent stopped: {error:#}."));
        StepResult::plain(text).into()
    }
}
