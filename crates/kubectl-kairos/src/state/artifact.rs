//! The status of an OSArtifact. Pure.

use std::fmt;
use std::process::ExitCode;

use api_types::conditions::types;
use api_types::names::{ANNOTATION_REBUILD, ANNOTATION_RETRY};
use api_types::osartifact::{ArtifactPhase, BuildReason, OSArtifactStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use operator_runtime::conditions;

use crate::output::text::Severity;
use crate::state::spec::ArtifactSpec;

/// An OSArtifact.
#[derive(Clone, Debug)]
pub(crate) struct Artifact {
    pub metadata: ObjectMeta,
    pub spec: ArtifactSpec,
    pub status: OSArtifactStatus,
    /// Why `status` lacks some of the stored fields.
    pub unreadable: Option<String>,
}

impl Artifact {
    pub(crate) fn name(&self) -> &str {
        self.metadata.name.as_deref().unwrap_or_default()
    }

    /// Returns the phase, or `None` until the controller has seen the latest edit, retry or
    /// rebuild.
    pub(crate) fn phase(&self) -> Option<ArtifactPhase> {
        if self.is_superseded() {
            None
        } else {
            self.status.phase
        }
    }

    /// Returns `true` if the status still describes the previous build.
    fn is_superseded(&self) -> bool {
        let status = &self.status;
        let is_new = |annotation: &str, handled: Option<&String>| {
            let annotations = self.metadata.annotations.as_ref();
            let value = annotations.and_then(|all| all.get(annotation));
            value.is_some() && value != handled
        };
        let is_requested = is_new(ANNOTATION_RETRY, status.last_handled_retry.as_ref())
            || is_new(ANNOTATION_REBUILD, status.rebuild.as_ref());
        // The controller does not acknowledge annotations while the spec is invalid.
        let is_invalid = status
            .conditions
            .iter()
            .any(|condition| condition.reason.parse() == Ok(BuildReason::InvalidSpec));
        let observed = status.observed_generation;
        let is_edited = observed < self.metadata.generation;
        observed.is_some() && (is_edited || (is_requested && !is_invalid))
    }

    /// Returns the status message, or an empty string if it is outdated or only repeats the step.
    pub(crate) fn message(&self) -> &str {
        let message = self.status.message.as_deref();
        if message == self.status.step.as_deref() || self.is_superseded() {
            return "";
        }
        message.unwrap_or_default()
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.has_failed() || self.phase() == Some(ArtifactPhase::Ready)
    }

    /// Returns `true` if the build or an exporter has failed.
    pub(crate) fn has_failed(&self) -> bool {
        self.phase() == Some(ArtifactPhase::Error)
    }

    /// Returns `true` if the files are built, but an exporter has failed.
    pub(crate) fn has_failed_exporter(&self) -> bool {
        self.reason() == Some(BuildReason::ExportFailed)
    }

    pub(crate) fn has_invalid_spec(&self) -> bool {
        self.reason() == Some(BuildReason::InvalidSpec)
    }

    /// Returns the reason why the build is blocked until an administrator intervenes.
    pub(crate) fn blocker(&self) -> Option<&str> {
        let is_blocked = matches!(
            self.reason(),
            Some(BuildReason::PodRejected | BuildReason::NameTaken)
        );
        (is_blocked && !self.is_finished()).then(|| self.message())
    }

    /// Returns `true` if the build has not started, or has waited unusually long between two steps.
    pub(crate) fn is_waiting(&self) -> bool {
        self.phase() == Some(ArtifactPhase::Pending) || self.reason() == Some(BuildReason::Waiting)
    }

    /// Returns the reason of the `Ready` condition, unless it is outdated.
    fn reason(&self) -> Option<BuildReason> {
        if self.is_superseded() {
            return None;
        }
        let ready = conditions::find(&self.status.conditions, types::READY)?;
        ready.reason.parse().ok()
    }

    /// Returns 1 if the build has failed, otherwise 0.
    pub(crate) fn exit_code(&self) -> ExitCode {
        ExitCode::from(u8::from(self.has_failed()))
    }

    /// Returns the phase as one colored word.
    pub(crate) fn phase_label(&self) -> String {
        let (severity, word) = match self.phase() {
            None => (Severity::Warning, "New"),
            Some(ArtifactPhase::Pending) => (Severity::Warning, "Pending"),
            Some(ArtifactPhase::Building) => (Severity::Active, "Building"),
            Some(ArtifactPhase::Exporting) => (Severity::Active, "Exporting"),
            Some(ArtifactPhase::Ready) => (Severity::Success, "Ready"),
            Some(ArtifactPhase::Error) => (Severity::Error, "Error"),
            Some(ArtifactPhase::Unknown) => (Severity::Warning, "Unknown"),
        };
        severity.paint(word)
    }

    /// Returns a line for each problem that does not fail the build, such as a default password.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> {
        self.status.warnings.iter().map(|warning| {
            format!(
                "{} {}",
                Severity::Warning.paint("warning:"),
                warning.message
            )
        })
    }

    /// Returns the phase, followed by the current step until the build is finished.
    pub(crate) fn headline(&self) -> String {
        let is_running = !self.is_finished() && !self.is_superseded();
        match &self.status.step {
            Some(step) if is_running => format!("{self}: {}, {step}", self.phase_label()),
            _ => format!("{self}: {}", self.phase_label()),
        }
    }
}

impl fmt::Display for Artifact {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "osartifact/{}", self.name())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{artifact, at};

    #[test]
    fn edit_supersedes_previous_result() {
        let mut edited = artifact(&json!({"phase": "Error", "observedGeneration": 1}));
        assert!(edited.is_finished());
        edited.metadata.generation = Some(2);
        assert!(!edited.is_finished());
    }

    #[test]
    fn retry_or_rebuild_supersedes_previous_result() {
        let invalid = json!([{
            "type": "Ready", "status": "False", "reason": "InvalidSpec", "message": "",
            "lastTransitionTime": at(0).to_string(),
        }]);
        for (annotation, field, value, is_finished) in [
            (ANNOTATION_RETRY, "lastHandledRetry", json!("1"), false),
            (ANNOTATION_RETRY, "lastHandledRetry", json!("2"), true),
            (ANNOTATION_REBUILD, "rebuild", json!("1"), false),
            (ANNOTATION_REBUILD, "rebuild", json!("2"), true),
            (ANNOTATION_RETRY, "conditions", invalid, true),
        ] {
            let status = json!({"phase": "Error", "observedGeneration": 1, field: value});
            let mut failed = artifact(&status);
            failed.metadata.annotations = Some([(annotation.to_owned(), "2".to_owned())].into());
            assert_eq!(failed.is_finished(), is_finished, "{status}");
        }
    }
}
