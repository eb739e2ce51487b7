//! Finds the transitions in a change of the status. Each is logged and published as an Event. Pure.

use api_types::osartifact::{
    ArtifactPhase, BuildReason, BuildWarning, OSArtifactStatus, WarningReason,
};
use operator_runtime::names::short_hash;
use operator_runtime::report::Report;

use super::status::{is_built, list_files, reason};

/// Returns the transitions from `before` to `after`, in order.
pub(crate) fn transitions(before: &OSArtifactStatus, after: &OSArtifactStatus) -> Vec<Report> {
    let mut reports = Vec::new();
    if is_built(after) && !is_built(before) && !after.artifacts.is_empty() {
        reports.push(Report::normal(
            "BuildCompleted",
            format!("Built {}.", list_files(after)),
        ));
    }
    reports.extend(phase_transition(before, after));
    reports.extend(
        after
            .warnings
            .iter()
            .filter(|warning| !before.warnings.contains(warning))
            .filter_map(warning_event),
    );
    // Events with the same reason and key are merged into one series, so the key includes the
    // attempt and the cause.
    let interruptions = after.interruptions.unwrap_or_default().to_string();
    for report in &mut reports {
        let mut parts = vec![after.builder_pod.as_deref().unwrap_or_default()];
        parts.extend([&*interruptions, &*report.note]);
        parts.extend(after.exporters.iter().map(|run| &*run.hash));
        report.key = short_hash(&parts);
    }
    reports
}

/// Returns the Event for a warning that a part of the spec may not have its intended effect.
fn warning_event(warning: &BuildWarning) -> Option<Report> {
    let reason = match warning.reason {
        WarningReason::ClaimNotUpdated => "ClaimNotUpdated",
        WarningReason::SuspiciousInput => "SuspiciousInput",
        // These are about the result of a healthy build, so only the status has them.
        WarningReason::DefaultPassword
        | WarningReason::DiskTooSmall
        | WarningReason::ImageReused => return None,
    };
    Some(Report::warning(reason, warning.message.clone()))
}

fn phase_transition(before: &OSArtifactStatus, after: &OSArtifactStatus) -> Option<Report> {
    let phase = after.phase?;
    let message = after.message.clone().unwrap_or_default();
    if phase == ArtifactPhase::Error || reason(after).is_problem() {
        let is_new = reason(before) != reason(after) || before.message != after.message;
        return is_new.then(|| Report::warning(reason(after).into(), message));
    }
    let is_new_phase = before.phase != after.phase;
    let pod = after.builder_pod.as_deref().unwrap_or_default();
    match phase {
        ArtifactPhase::Pending if is_new_phase => Some(Report::normal("BuildPending", message)),
        ArtifactPhase::Building if is_new_phase => {
            let node = after.builder_node.as_deref().unwrap_or("its node");
            Some(Report::normal(
                "BuildStarted",
                format!("The Pod {pod} builds the files on {node}."),
            ))
        }
        ArtifactPhase::Building if before.step != after.step => Some(Report::normal(
            "StepStarted",
            format!("Started step {}.", after.step.as_ref()?),
        )),
        ArtifactPhase::Exporting if is_new_phase => Some(Report::normal("ExportStarted", message)),
        ArtifactPhase::Ready if reason(after) == BuildReason::Adopted => {
            (!is_built(before)).then(|| Report::normal(BuildReason::Adopted.into(), message))
        }
        ArtifactPhase::Ready if before.phase == Some(ArtifactPhase::Exporting) => {
            let note = "Every exporter has succeeded.".to_owned();
            (!after.exporters.is_empty()).then(|| Report::normal("ExportCompleted", note))
        }
        // An invalid edit was undone, or a failed exporter was removed.
        ArtifactPhase::Ready if is_new_phase && is_built(before) => {
            Some(Report::normal("Ready", message))
        }
        _ => None,
    }
}
