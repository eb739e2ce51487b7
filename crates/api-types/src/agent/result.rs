//! The termination message of a command on a node. Pure.

use std::fmt;
use std::str::FromStr;

/// Maximum length of a report. The status has one for each node.
const MAX_REPORT_BYTES: usize = 128;
const NEXT_STEP_PREFIX: &str = "next step: ";
const WARNING_PREFIX: &str = "warning: ";

/// What a command says about its node. The node agent prints it, and the controllers parse it:
///
/// ```text
/// FellBack v1; v2 did not boot. The node is back on v1.
/// next step: Set spec.image to a working image.
/// warning: The image has no e2fsck.
/// ```
///
/// Every part is optional, so any text is a result. That includes the message of a user's script,
/// and the log tail that the kubelet substitutes for a missing message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StepResult {
    /// A capitalized word, optionally followed by a second word. The node agent reports its code
    /// and the version that the node runs.
    pub report: Option<String>,
    /// What happened. May be empty, or have several lines.
    pub text: String,
    /// What to do about a failure, in one line. The controller puts the node's state before it.
    pub next_step: Option<String>,
    /// A warning for the node's status, in one line.
    pub warning: Option<String>,
}

impl StepResult {
    /// Returns a result with one of the node agent's codes.
    pub fn new(code: impl fmt::Display, text: impl Into<String>) -> Self {
        Self {
            report: Some(format!("{code}")),
            ..Self::plain(text)
        }
    }

    /// Returns a result without a code.
    pub fn plain(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            ..Self::default()
        }
    }

    /// Adds a version to the code. A version is free text, so it is left out if the report could no
    /// longer be parsed.
    #[must_use]
    pub fn with_version(mut self, version: Option<&str>) -> Self {
        if let (Some(code), Some(version)) = (&self.report, version) {
            let report = format!("{code} {version}");
            if is_report(&report) {
                self.report = Some(report);
            }
        }
        self
    }

    /// Sets the next step.
    #[must_use]
    pub fn with_next_step(mut self, next_step: impl Into<String>) -> Self {
        self.next_step = Some(next_step.into());
        self
    }

    /// Returns the code of the report, if it is a `Code`.
    pub fn code<Code: FromStr>(&self) -> Option<Code> {
        code_of(self.report.as_deref()?)
    }
}

/// Returns the first word of a [`StepResult::report`], if it is a `Code`.
pub fn code_of<Code: FromStr>(report: &str) -> Option<Code> {
    report.split(' ').next()?.parse().ok()
}

fn is_report(text: &str) -> bool {
    text.len() <= MAX_REPORT_BYTES
        && text.starts_with(char::is_uppercase)
        && text.split(' ').count() <= 2
        && !text.contains(|character: char| character.is_control() || character == ';')
}

impl From<&str> for StepResult {
    fn from(message: &str) -> Self {
        let mut result = Self::default();
        let mut lines = Vec::new();
        for line in message.lines() {
            if let Some(warning) = line.strip_prefix(WARNING_PREFIX) {
                result.warning.get_or_insert_with(|| warning.to_owned());
            } else if let Some(next_step) = line.strip_prefix(NEXT_STEP_PREFIX) {
                result.next_step.get_or_insert_with(|| next_step.to_owned());
            } else {
                lines.push(line);
            }
        }
        let body = lines.join("\n");
        let (head, rest) = body.split_once(';').unwrap_or((&body, ""));
        if is_report(head.trim()) {
            result.report = Some(head.trim().to_owned());
            rest.trim().clone_into(&mut result.text);
        } else {
            body.trim().clone_into(&mut result.text);
        }
        result
    }
}

impl fmt::Display for StepResult {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lines = match (&self.report, self.text.as_str()) {
            (None, "") => Vec::new(),
            (None, text) => vec![text.to_owned()],
            (Some(report), "") => vec![report.clone()],
            (Some(report), text) => vec![format!("{report}; {text}")],
        };
        if let Some(next_step) = &self.next_step {
            lines.push(format!("{NEXT_STEP_PREFIX}{next_step}"));
        }
        if let Some(warning) = &self.warning {
            lines.push(format!("{WARNING_PREFIX}{warning}"));
        }
        formatter.write_str(&lines.join("\n"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_is_at_most_two_words() {
        for (message, expected) in [
            ("Upgraded", Some("Upgraded")),
            ("Upgraded v3.4.2\n", Some("Upgraded v3.4.2")),
            ("NotKairos; no release file", Some("NotKairos")),
            ("FellBack v1; v2 did not boot; look", Some("FellBack v1")),
            ("The node was not upgraded", None),
            ("no space", None),
            ("Killed\nagain", None),
            ("; Upgraded", None),
            ("", None),
        ] {
            let result = StepResult::from(message);
            assert_eq!(result.report.as_deref(), expected, "{message}");
            assert_eq!(result.to_string(), message.trim());
        }
    }

    #[test]
    fn long_report_is_omitted() {
        let longest = "V".repeat(MAX_REPORT_BYTES);
        assert_eq!(StepResult::from(&*format!("{longest}V")).report, None);
        assert_eq!(StepResult::from(&*longest).report, Some(longest));
    }

    #[test]
    fn result_round_trips_with_any_version() {
        for version in ["v1", "my build", "a;b", &"1".repeat(200)] {
            let mut result = StepResult::new("FellBack", "One; two.\nThree.")
                .with_version(Some(version))
                .with_next_step("Retry.");
            result.warning = Some("Not checked.".to_owned());
            assert_eq!(StepResult::from(&*result.to_string()), result);
        }
    }
}
