//! The log of the agent.

/// Writes one line to the Pod's log.
pub(crate) fn log(line: &str) {
    eprintln!("node-agent: {line}");
}
