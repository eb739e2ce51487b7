//! Finds the errors of a command that kairos-init or AuroraBoot has run. Both end with its exit
//! status only, and its output can be thousands of lines earlier in their log. Pure.

use kairos_host::output::{disk_error, shorten};

/// Maximum length of a quoted line. Two such lines leave room for the tool's own error.
const MAX_LINE_BYTES: usize = 130;
/// The labels that precede the output of a command. The output lasts until the tool's next log
/// record.
const OUTPUT_LABELS: [&str; 5] = [
    "Command output:",
    "command output:",
    "Error running squashfs creation, stdout:",
    "Xorriso:",
    "rsync finished with errors:",
];
/// How package managers, dracut, mksquashfs, xorriso and rsync mark an error.
const ERROR_MARKS: [&str; 6] = ["E:", "ERROR:", "Error:", "error:", "FAILURE", "rsync:"];
/// How package managers report an unreachable mirror. For apt and apk, that is only a warning,
/// and the next command fails because it knows no packages.
const MIRROR_ERRORS: [&str; 5] = [
    "Failed to fetch",
    "Curl error",
    "Download (curl) error",
    "WARNING: fetching",
    "WARNING: updating",
];
/// The log record that kairos-init prints during a long step. It does not start a new step.
const HEARTBEAT: &str = "Still running";

/// How far the tool has come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Progress {
    #[default]
    Running,
    /// The current record reports an error.
    Failing,
    /// The first failure is known. kairos-init continues, but its later failures are only
    /// consequences.
    Failed,
}

/// The errors that commands have printed during a tool's current step, or its first failed step.
#[derive(Debug, Default)]
pub(crate) struct CommandErrors {
    progress: Progress,
    is_in_output: bool,
    /// The first line about a disk or a mirror.
    disk_or_mirror: Option<String>,
    /// The first other error.
    other: Option<String>,
}

impl CommandErrors {
    /// Reads a line of the log, which has no colors.
    pub(crate) fn push(&mut self, line: &str) {
        let mut text = line;
        if let Some((level, rest)) = parse_log_record(line) {
            self.start_record(level, rest);
            text = rest;
        }
        if self.progress == Progress::Failed {
            return;
        }
        if let Some(output) = OUTPUT_LABELS
            .iter()
            .find_map(|label| text.strip_prefix(label))
        {
            self.is_in_output = true;
            text = output;
        }
        if !self.is_in_output {
            return;
        }
        let quote = || shorten(text.trim().trim_end_matches('.'), MAX_LINE_BYTES);
        if disk_error(text).is_some() || MIRROR_ERRORS.iter().any(|error| text.contains(error)) {
            self.disk_or_mirror.get_or_insert_with(quote);
        } else if text.split(' ').any(|word| ERROR_MARKS.contains(&word)) {
            self.other.get_or_insert_with(quote);
        }
    }

    fn start_record(&mut self, level: &str, text: &str) {
        self.is_in_output = false;
        if !self.lines().is_empty() {
            self.progress = Progress::Failed;
        } else if level == "ERR" {
            self.progress = Progress::Failing;
        } else if level == "INF" && !text.starts_with(HEARTBEAT) {
            // The previous step has succeeded, whatever its commands have printed.
            *self = Self::default();
        } else {
            self.progress = Progress::Running;
        }
    }

    /// Returns the errors, or nothing unless the tool has reported a failure after them.
    pub(crate) fn lines(&self) -> Vec<&str> {
        if self.progress == Progress::Running {
            return Vec::new();
        }
        self.disk_or_mirror
            .iter()
            .chain(&self.other)
            .map(String::as_str)
            .collect()
    }
}

/// Returns what a line of the log says, without the time and the level of a log record. Returns
/// `None` for a heartbeat, and for a debug record other than the output of a command. The tools run
/// at the level debug only for that output.
pub(crate) fn message_of(line: &str) -> Option<&str> {
    let Some((level, text)) = parse_log_record(line) else {
        return Some(line);
    };
    let is_output = OUTPUT_LABELS.iter().any(|label| text.starts_with(label));
    let is_noise = level == "DBG" && !is_output || text.starts_with(HEARTBEAT);
    (!is_noise).then_some(text)
}

/// Returns the level and the text of a line that starts a log record: `TIME LEVEL [PID] TEXT`, with
/// or without the PID.
fn parse_log_record(line: &str) -> Option<(&str, &str)> {
    let (time, rest) = line.split_once(' ')?;
    if !time.starts_with(|first: char| first.is_ascii_digit()) {
        return None;
    }
    let (level, text) = rest.split_once(' ')?;
    let after_pid = text
        .strip_prefix('[')
        .and_then(|text| text.split_once("] "));
    let text = after_pid.map_or(text, |(_, text)| text);
    ["DBG", "INF", "WRN", "ERR"]
        .contains(&level)
        .then_some((level, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn errors(log: &str) -> String {
        let mut errors = CommandErrors::default();
        log.lines().for_each(|line| errors.push(line));
        errors.lines().join(" | ")
    }

    /// The commands have printed this on a full disk.
    #[test]
    fn finds_mksquashfs_and_xorriso_errors() {
        let mksquashfs = "04:00 DBG [7] Error running squashfs creation, stdout: Write failed \
            because No space left on device\nFATAL ERROR: Failed to write to output filesystem\n\
            Parallel mksquashfs: Using 2 processors\n\n04:00 ERR [7] exit status 1";
        assert_eq!(
            errors(mksquashfs),
            "Write failed because No space left on device | FATAL ERROR: Failed to write to \
             output filesystem"
        );
        let error = "xorriso : FAILURE : Image size 1664s exceeds free space on media 218s";
        let xorriso = format!(
            "04:00 DBG Xorriso: xorriso 1.5.4\n\nMedia status : is blank\n{error}\n\
             xorriso : NOTE : -return_with SORRY 32 triggered by problem severity FAILURE\n\
             04:00 ERR Failed creating ISO image: exit status 32"
        );
        assert_eq!(errors(&xorriso), error);
    }

    #[test]
    fn only_first_failed_step_counts() {
        let succeeds = "04:00 DBG Command output: E: harmless\n";
        let next = "04:00 INF Processing stage step\n";
        let fails = "04:00 ERR Error on file stages:\n  - echo ERROR: in the configuration\n";
        assert_eq!(errors(succeeds), "");
        assert_eq!(errors(&format!("{succeeds}{next}{fails}")), "");
        let log = format!(
            "{succeeds}{next}{fails}command output:\nE: first\n\
             {next}{fails}command output:\nInput/output error\n"
        );
        assert_eq!(errors(&log), "E: first");
    }
}
