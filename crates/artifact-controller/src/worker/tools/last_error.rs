//! Picks the cause of a failure from a command's output. Pure.

use std::collections::VecDeque;

use console::strip_ansi_codes;
use kairos_host::output::shorten;

use super::command_errors::{CommandErrors, message_of};
use super::instructions::{FAILED, FAILED_OMITTED};

/// Maximum length of the result. The kubelet truncates the termination messages of a Pod to an
/// equal share of 12 KiB, which is about 870 bytes for the largest build.
const MAX_BYTES: usize = 600;
/// Maximum length of buildah's error, and of each line, if the output of an instruction follows.
const MAX_PART_BYTES: usize = 200;
/// Enough lines to reach an error that a usage text follows.
const MAX_LINES: usize = 200;
const BEFORE_OUTPUT: &str = ", after the output: ";
const SEPARATOR: &str = " | ";
/// What precedes and follows the reasons for which kairos-init rejects an image, since v4.8.0. The
/// rest of that line advises flags, which an OSArtifact cannot set.
const REJECTION: (&str, &str) = (
    "Error: this system cannot become a Kairos system: ",
    " (run 'kairos-init check'",
);

/// The last informative lines of a tool's output since the current instruction began.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    lines: VecDeque<String>,
    command_errors: CommandErrors,
    /// Why kairos-init has rejected the image.
    rejection: Option<String>,
}

impl Tail {
    /// Adds a line of the output.
    pub(crate) fn push(&mut self, line: &str) {
        let line = strip_ansi_codes(line);
        for part in line.split('\r') {
            self.command_errors.push(part);
        }
        // A progress bar overwrites its line.
        let Some(line) = line
            .rsplit('\r')
            .filter_map(message_of)
            .find(|part| is_informative(part.trim()))
        else {
            return;
        };
        if begins_instruction(line) {
            *self = Self::default();
            return;
        }
        if let Some(rest) = line.strip_prefix(REJECTION.0) {
            let (reasons, _advice) = rest.split_once(REJECTION.1).unwrap_or((rest, ""));
            self.rejection = Some(shorten(reasons, 2 * MAX_PART_BYTES));
        }
        if self.lines.len() == MAX_LINES {
            self.lines.pop_front();
        }
        self.lines.push_back(shorten(line.trim_end(), MAX_BYTES));
    }

    /// Returns the cause of the tool's failure as one line. Usually this is the tool's last line.
    /// If a command within the tool has failed, that line has only an exit status, so the preceding
    /// output is appended. If the tool has logged the errors of that command, they come first.
    pub(crate) fn cause(mut self) -> Option<String> {
        if let Some(reasons) = self.rejection {
            return Some(format!(
                "kairos-init rejects the base image: {reasons}. Choose another one, or install \
                 what is missing in a Dockerfile"
            ));
        }
        let error = self.lines.pop_back()?;
        let error = error.trim_start();
        let is_about_instruction = error.contains(FAILED) || error.contains(FAILED_OMITTED);
        let lines = without_usage(&self.lines);
        if !is_about_instruction && !is_secondary_error(error) || lines.is_empty() {
            return Some(error.to_owned());
        }
        let error = shorten(error, MAX_PART_BYTES);
        let error = [self.command_errors.lines(), vec![&error]]
            .concat()
            .join(SEPARATOR);
        let mut length = error.len() + BEFORE_OUTPUT.len();
        let mut last: Vec<String> = lines
            .iter()
            .rev()
            .map(|line| shorten(line, MAX_PART_BYTES))
            .take_while(|line| {
                length += line.len() + SEPARATOR.len();
                length <= MAX_BYTES
            })
            .collect();
        if last.is_empty() {
            return Some(error);
        }
        last.reverse();
        Some(error + BEFORE_OUTPUT + &last.join(SEPARATOR))
    }
}

/// Returns the last line of `output` that is informative, which is where tools print their error.
pub(crate) fn last_error(output: &str) -> Option<String> {
    let output = strip_ansi_codes(output);
    let line = output
        .split(['\n', '\r'])
        .map(str::trim)
        .rfind(|line| is_informative(line))?;
    Some(shorten(line, MAX_BYTES))
}

/// Returns `true` if the line has more than an exit status, which buildah repeats around its error.
fn is_informative(line: &str) -> bool {
    let text = line.rsplit_once("msg=").map_or(line, |(_, text)| text);
    let is_exit_status = ["exit status ", "subprocess exited with status "]
        .iter()
        .filter_map(|prefix| text.trim_matches('"').strip_prefix(prefix))
        .any(|code| code.parse::<u8>().is_ok());
    !line.is_empty() && !is_exit_status
}

/// Returns `true` if an error of AuroraBoot only follows from an earlier one: it ends in the exit
/// status of a command, or is an item in its list of the steps that have failed.
fn is_secondary_error(error: &str) -> bool {
    error.starts_with("* ") || error.contains("exit status ")
}

/// Returns `true` if buildah announces an instruction: `STEP 2/3: …`, or `[1/2] STEP 2/3: …`.
fn begins_instruction(line: &str) -> bool {
    line.split_once("STEP ").is_some_and(|(stage, rest)| {
        stage.chars().all(|sign| "[0123456789/] ".contains(sign))
            && rest.starts_with(|digit: char| digit.is_ascii_digit())
    })
}

/// Returns the trimmed lines without the usage text that many commands print after their error
/// (kairos#3703). It consists of headings and indented lines.
fn without_usage(lines: &VecDeque<String>) -> Vec<&str> {
    let mut is_usage = false;
    lines
        .iter()
        .filter(|line| {
            let continues =
                line.starts_with([' ', '\t']) || line.ends_with(':') || line.starts_with("Use \"");
            is_usage = line.to_ascii_lowercase().starts_with("usage:") || is_usage && continues;
            !is_usage
        })
        .map(|line| line.trim_start())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_is_last_informative_line() {
        let step = "Error: building at STEP \"RUN false\": exit status 1";
        for output in [
            format!("STEP 2/2: RUN false\n{step}\n\n"),
            format!("50%\r\x1b[31m{step}\x1b[0m"),
            format!("{step}\nexit status 1\n"),
            format!("{step}\ntime=\"12:00\" level=error msg=\"exit status 1\"\n"),
        ] {
            assert_eq!(last_error(&output).as_deref(), Some(step), "{output}");
            assert_eq!(cause(&output), step, "{output}");
        }
        assert_eq!(last_error(" \n"), None);
    }

    #[test]
    fn cause_includes_auroraboot_subcommand_output() {
        for error in [
            "2 errors occurred:\n\t* exit status 11\n\t* 'gen-iso' deps dump-source failed\n\n",
            "1 error occurred:\n\t* exit status 1\n",
            "extracting image source: exit status 11",
        ] {
            let cause = cause(&format!("rsync: No space left on device (28)\n{error}"));
            assert!(cause.contains("No space left on device"), "{cause}");
        }
    }

    /// AuroraBoot and kairos-init run at the level debug, for the output of their commands.
    #[test]
    fn cause_omits_debug_records_and_prefixes() {
        let log = "2026-12-30T04:00:00Z INF [7] Creating squashfs...\n\
            2026-12-30T04:00:00Z DBG [7] Running cmd: 'mksquashfs /tmp/rootfs /tmp/iso'\n\
            2026-12-30T04:00:01Z INF [7] Still running stage 'squashfs'\n\
            2026-12-30T04:00:02Z DBG [7] Command output: cannot stat /tmp/rootfs\n\
            2026-12-30T04:00:02Z ERR [7] Failed creating the image\n\
            2026-12-30T04:00:02Z DBG [7] Removing /tmp/iso\n\
            1 error occurred:\n\t* mksquashfs: exit status 1\n\
            2026-12-30T04:00:02Z DBG [7] Closing the log";
        assert_eq!(
            cause(log),
            "* mksquashfs: exit status 1, after the output: Creating squashfs... | Command output: \
             cannot stat /tmp/rootfs | Failed creating the image | 1 error occurred:"
        );
        assert_eq!(cause("redis: ERR unknown"), "redis: ERR unknown");
    }

    /// kairos-init v4.9.3 prints these lines, with one reason for each failed check.
    #[test]
    fn cause_names_why_kairos_init_rejects_image() {
        let family = "family: kairos-init knows neither ID=gentoo nor ID_LIKE=none";
        let log = |reasons: &str| {
            let error = format!(
                "this system cannot become a Kairos system: {reasons} (run 'kairos-init check' \
                 with the same --stage, --skip-step, --model, --stage-extensions and -t for the \
                 full list, or pass --skip-check to go on anyway)"
            );
            format!(
                "STEP 4/6: RUN /kairos-init\n  fail  {family}\n\n\
                 2027-01-10T07:05:39Z ERR [7] {error}\nError: {error}\n\
                 Error: building at STEP \"RUN /kairos-init\": exit status 1"
            )
        };
        let reasons = format!("{family}; less is missing (console); mount.nfs is missing (NFS)");
        assert_eq!(
            cause(&log(&reasons)),
            format!(
                "kairos-init rejects the base image: {reasons}. Choose another one, or install \
                 what is missing in a Dockerfile"
            )
        );
        let many = cause(&log(&[reasons.as_str(); 9].join("; ")));
        assert!(many.contains(&reasons) && many.len() <= MAX_BYTES, "{many}");
        let later = format!("{}\nSTEP 5/6: RUN false\nother", log(&reasons));
        assert_eq!(cause(&later), "other");
    }

    #[test]
    fn long_error_keeps_both_ends() {
        let error = last_error(&format!("writing {}: no space left", "é".repeat(3000))).unwrap();
        assert!(error.starts_with("writing é") && error.ends_with("é: no space left"));
        assert!(error.len() <= MAX_BYTES);
    }

    fn cause(output: &str) -> String {
        let mut tail = Tail::default();
        output.split('\n').for_each(|line| tail.push(line));
        tail.cause().unwrap()
    }

    #[test]
    fn long_output_is_truncated_only_once() {
        let error = format!(
            "Error: building at STEP \"RUN {}\": exit status 9",
            "é".repeat(900)
        );
        let cause = cause(&format!(
            "{}E: disk full\n{error}",
            "Unpacking a\n".repeat(900)
        ));
        assert!(cause.contains("exit status 9, after the output: Unpacking a | "));
        assert!(cause.ends_with("Unpacking a | E: disk full"), "{cause}");
        assert_eq!(last_error(&cause), Some(cause));
    }
}
