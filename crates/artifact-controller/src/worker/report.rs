//! The warnings and finished files that steps report in their termination messages.
//!
//! The containers of a Pod share 12 KiB equally, and longer messages are silently truncated. To
//! save space, checksums are in base64, and files are identified by their order in the plan instead
//! of by name.

use api_types::osartifact::{BuildWarning, WarningReason};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use operator_runtime::names::truncate;
use serde::{Deserialize, Serialize};

/// Maximum length of a list of names in a warning. It leaves room for the longest error after the
/// warning.
const MAX_NAMES_BYTES: usize = 140;

/// The report of the step `collect`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BuildReport {
    /// The finished files.
    pub(crate) files: Vec<FileDigest>,
    /// Size in GiB of the smallest disk on which the disk images can boot for the first time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) min_disk: Option<u64>,
}

/// A finished file: its size in bytes, and its SHA-256 in base64.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FileDigest(pub i64, String);

impl FileDigest {
    /// Returns the entry of a file with this size and checksum.
    pub(crate) fn new(bytes: u64, sha256: &[u8]) -> Self {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        Self(bytes, STANDARD_NO_PAD.encode(sha256))
    }

    /// Returns the checksum in hexadecimal.
    pub(crate) fn sha256(&self) -> String {
        hex::encode(STANDARD_NO_PAD.decode(&self.1).unwrap_or_default())
    }
}

impl BuildReport {
    /// Returns the termination message.
    pub(crate) fn message(&self) -> String {
        // Serialization cannot fail.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Parses a termination message. Returns `None` if it was truncated.
    pub(crate) fn parse(message: &str) -> Option<Self> {
        serde_json::from_str(message).ok()
    }
}

/// Returns a warning as a line of a termination message.
pub(crate) fn warning_line(reason: WarningReason, message: &str) -> String {
    format!("{reason:?}: {}\n", message.replace('\n', " "))
}

/// Returns the [`warning_line`] about an input that is probably not what the user intended.
pub(super) fn suspicious(message: &str) -> String {
    warning_line(WarningReason::SuspiciousInput, message)
}

/// Returns names as a short list for a warning, or `None` if there are none.
pub(super) fn list_names<'a>(names: impl IntoIterator<Item = &'a String>) -> Option<String> {
    let names: Vec<&str> = names.into_iter().map(String::as_str).collect();
    (!names.is_empty()).then(|| truncate(&names.join(", "), MAX_NAMES_BYTES))
}

/// Returns the warnings in a termination message, and skips its other lines.
pub(crate) fn parse_warnings(message: &str) -> impl Iterator<Item = BuildWarning> {
    message.lines().filter_map(|line| {
        let (reason, message) = line.split_once(": ")?;
        // Any word is read as some reason, but other lines have colons too.
        let known: WarningReason = serde_json::from_value(reason.into()).ok()?;
        (format!("{known:?}") == reason).then(|| BuildWarning {
            reason: known,
            message: message.to_owned(),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_survive() {
        contracts::samples::check::<BuildReport>("build-report");
    }
}
