//! Puts the cause of a failed write first, because tables show only the start of a message. Pure.

use std::process::ExitStatus;

use console::strip_ansi_codes;
use kairos_host::output::{disk_error, shorten};

/// The controller keeps the last 512 bytes of a result, which also has a warning and a next step.
const MAX_LINE_BYTES: usize = 160;

/// Returns the sentences, preceded by the disk error that they mention, if any.
pub(crate) fn disk_error_first(sentences: String) -> String {
    match disk_error(&sentences) {
        Some(error) => format!("{error}. {sentences}"),
        None => sentences,
    }
}

/// The lines in the output of kairos-agent that can explain a failure. The last line is normally
/// the error. But if a command that kairos-agent ran has failed, the last line has only the exit
/// status, and the cause is further up.
#[derive(Debug, Default)]
pub(crate) struct AgentOutput {
    /// The first error of rsync, whose output the agent logs only after a failure.
    rsync_error: Option<String>,
    last_logged_error: Option<String>,
    last_line: Option<String>,
}

impl AgentOutput {
    /// Reads a line of the output.
    pub(crate) fn push(&mut self, line: &str) {
        let line = strip_ansi_codes(line);
        // Go prints several errors as a list.
        let line = line.trim().trim_start_matches("* ");
        // rsync's error can follow a progress bar on the same line. Ignore a broken pipe, which is
        // only the result of another error.
        if let Some(start) = line.find("rsync: ")
            && !line.contains("Broken pipe")
        {
            self.rsync_error
                .get_or_insert_with(|| line[start..].to_owned());
        }
        if let Some((_, error)) = line.split_once(" ERR ") {
            self.last_logged_error = Some(error.to_owned());
        }
        if !line.is_empty() {
            self.last_line = Some(line.to_owned());
        }
    }

    /// Returns sentences that say why the agent has ended with this status.
    pub(crate) fn explain(self, status: ExitStatus) -> String {
        // The last output of a process that was killed is not the cause.
        let Some(code) = status.code() else {
            return format!("kairos-agent was killed ({status}).");
        };
        let exited = format!("kairos-agent exited with {code}");
        let own_error = self
            .last_line
            .filter(|line| !line.starts_with("exit status "));
        let Some(line) = self.rsync_error.or(own_error).or(self.last_logged_error) else {
            return format!("{exited}.");
        };
        let quoted = shorten(line.trim_end_matches('.'), MAX_LINE_BYTES);
        match disk_error(&line) {
            Some(error) => format!("{error}. {exited}: {quoted}."),
            None => format!("{quoted} ({exited})."),
        }
    }
}
