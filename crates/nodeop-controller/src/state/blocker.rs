//! Why an operation starts no further node.

/// Why no further node starts now. It becomes the condition Progressing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Blocker {
    /// Reason of the condition.
    pub reason: &'static str,
    /// The cause, and then the remedy.
    pub message: String,
}

impl Blocker {
    /// Returns a blocker with this reason and message.
    pub(crate) fn new(reason: &'static str, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { reason, message }
    }
}
