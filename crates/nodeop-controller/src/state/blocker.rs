//! Why an operation starts no further node.

use api_types::conditions::Reason;

use crate::state::text::sentences;

/// Why no further node starts now. It becomes the `Progressing` condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Blocker {
    /// Reason of the condition.
    pub reason: Reason,
    /// The cause, and then the remedy.
    pub message: String,
}

impl Blocker {
    /// Returns a blocker with this reason and message.
    pub(crate) fn new(reason: Reason, message: impl AsRef<str>) -> Self {
        let message = sentences([message.as_ref()]);
        Self { reason, message }
    }
}
