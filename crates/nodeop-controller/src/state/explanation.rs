//! Why a node waits or has failed, kept apart from the advice until a message shows both. Pure.

use std::fmt;

use api_types::agent::StepResult;

use crate::state::text::sentences;

/// The cause of a wait or a failure, and what to do about it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Explanation {
    /// What has happened, in sentences. It may quote a command, a webhook or a kubelet.
    pub cause: String,
    /// `None` leaves the advice to the reason of the wait or the failure.
    pub next_step: Option<String>,
}

impl Explanation {
    /// Returns a cause that has its own next step.
    pub(crate) fn new(cause: impl Into<String>, next_step: impl Into<String>) -> Self {
        Self {
            cause: cause.into(),
            next_step: Some(next_step.into()),
        }
    }

    /// Puts a sentence before the cause.
    pub(crate) fn after(self, sentence: &str) -> Self {
        let cause = format!("{sentence} {}", self.cause).trim_end().to_owned();
        Self { cause, ..self }
    }

    /// Returns the cause without its full stop, for a sentence that continues.
    pub(crate) fn as_clause(&self) -> &str {
        self.cause.trim_end_matches('.')
    }
}

impl From<String> for Explanation {
    fn from(cause: String) -> Self {
        Self {
            cause,
            next_step: None,
        }
    }
}

impl From<&str> for Explanation {
    fn from(cause: &str) -> Self {
        cause.to_owned().into()
    }
}

impl From<StepResult> for Explanation {
    fn from(mut result: StepResult) -> Self {
        Self {
            next_step: result.next_step.take(),
            cause: result.to_string(),
        }
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.next_step {
            Some(next_step) => formatter.write_str(&sentences([&*self.cause, next_step])),
            None => formatter.write_str(&self.cause),
        }
    }
}
