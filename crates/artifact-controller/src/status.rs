//! Writes phase, message and conditions into the status, and finds the change that deserves an
//! Event. Pure.

pub(crate) mod pod;

use api_types::conditions::{reasons, types};
use api_types::osartifact::{ArtifactFile, ArtifactPhase, OSArtifactStatus};
use k8s_openapi::jiff::Timestamp;
use operator_runtime::conditions;
use operator_runtime::names::{cut_text, short_hash};
use operator_runtime::report::Report;

/// Limit of the API server for the message of a condition, in bytes.
const MAX_CONDITION_BYTES: usize = 4096;

/// Sets the phase with its reason and message, and the conditions that follow from it. Built stays
/// True until another build begins.
pub(crate) fn set(
    status: &mut OSArtifactStatus,
    phase: ArtifactPhase,
    reason: &str,
    message: &str,
    now: Timestamp,
) {
    let message = cut_text(message, MAX_CONDITION_BYTES);
    let is_ready = phase == ArtifactPhase::Ready;
    let begins = matches!(phase, ArtifactPhase::Pending | ArtifactPhase::Building);
    let is_built = is_ready || is_built(status) && !begins;
    let generation = status.observed_generation;
    for (name, is) in [
        (types::BUILT, is_built),
        (types::EXPORTED, is_ready),
        (types::READY, is_ready),
    ] {
        // The message of Built has notes about the files.
        if !(name == types::BUILT && is && conditions::is_true(&status.conditions, name)) {
            let known = &mut status.conditions;
            conditions::set(known, name, is, reason, &message, generation, now);
        }
    }
    status.phase = Some(phase);
    status.message = Some(message).filter(|message| !message.is_empty());
}

/// Records that the files exist, with notes about them.
pub(crate) fn set_built(status: &mut OSArtifactStatus, notes: &str, now: Timestamp) {
    let notes = cut_text(notes, MAX_CONDITION_BYTES);
    let (generation, reason) = (status.observed_generation, reasons::COMPLETED);
    let (known, name) = (&mut status.conditions, types::BUILT);
    conditions::set(known, name, true, reason, &notes, generation, now);
    set(status, ArtifactPhase::Exporting, reasons::RUNNING, "", now);
}

/// Returns the notes about the files.
pub(crate) fn notes(status: &OSArtifactStatus) -> String {
    let built = conditions::find(&status.conditions, types::BUILT);
    built.map(|built| built.message.clone()).unwrap_or_default()
}

/// Reports whether the files exist.
pub(crate) fn is_built(status: &OSArtifactStatus) -> bool {
    conditions::is_true(&status.conditions, types::BUILT)
}

/// Returns the reason of the condition Ready.
pub(crate) fn reason(status: &OSArtifactStatus) -> &str {
    let ready = conditions::find(&status.conditions, types::READY);
    ready.map_or(reasons::PENDING, |ready| &ready.reason)
}

/// Returns the Event for the change from status `before` to `after`, if it deserves one.
pub(crate) fn report(before: &OSArtifactStatus, after: &OSArtifactStatus) -> Option<Report> {
    let message = after.message.clone().unwrap_or_default();
    let build = after.builder_pod.clone().unwrap_or_default();
    let (was, now) = (reason(before), reason(after));
    if reasons::is_problem(now) {
        let is_new = before.phase != after.phase || was != now || before.message != after.message;
        // Another cause with the same reason gets an Event of its own.
        let key = format!("{build}-{}", short_hash(&[&message]));
        let report = Report::new(now, true, message);
        return is_new.then_some(Report { key, ..report });
    }
    if before.phase == after.phase && !reasons::is_problem(was) {
        return None;
    }
    let runs: Vec<&str> = after.exporters.iter().map(|run| &*run.hash).collect();
    let (reason, key, note) = match after.phase? {
        ArtifactPhase::Building => {
            let note = format!("the Pod {build} builds the files");
            ("BuildStarted", build, note)
        }
        ArtifactPhase::Exporting if runs.is_empty() => {
            let sized = |file: &ArtifactFile| format!("{} ({} bytes)", file.file, file.bytes);
            let files: Vec<String> = after.artifacts.iter().map(sized).collect();
            let note = format!("built {}", files.join(", "));
            ("BuildCompleted", build, note)
        }
        ArtifactPhase::Ready => {
            let note = "every exporter has succeeded".to_owned();
            ("ExportCompleted", short_hash(&runs), note)
        }
        _ => return None,
    };
    Some(Report {
        key,
        ..Report::new(reason, false, note)
    })
}
