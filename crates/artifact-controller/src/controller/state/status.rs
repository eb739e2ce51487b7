//! Writes and reads the phase, conditions, warnings and messages of a status. Pure.

use api_types::conditions::types;
use api_types::osartifact::{
    ArtifactPhase, BuildReason, BuildWarning, OSArtifact, OSArtifactStatus, WarningReason,
};
use k8s_openapi::jiff::Timestamp;
use operator_runtime::conditions;
use operator_runtime::text::one_line;

/// Maximum length of `status.message`.
const MAX_MESSAGE_BYTES: usize = 4096;
/// Maximum length of the part of `status.message` that the `Ready` condition repeats.
const MAX_SUMMARY_BYTES: usize = 320;

/// Sets the phase with its reason and message, and the conditions that follow from it. Built stays
/// True until another build starts.
pub(crate) fn set_phase(
    status: &mut OSArtifactStatus,
    phase: ArtifactPhase,
    reason: BuildReason,
    message: &str,
    now: Timestamp,
) {
    // A line break would break the layout of `kubectl get` and `kubectl describe`.
    let message = message.split_whitespace().collect::<Vec<_>>().join(" ");
    let is_ready = phase == ArtifactPhase::Ready;
    let is_finished = is_ready || phase == ArtifactPhase::Error;
    let is_building = matches!(phase, ArtifactPhase::Pending | ArtifactPhase::Building);
    let is_built = is_ready || is_built(status) && !is_building;
    let built_reason = if is_built {
        BuildReason::Completed
    } else {
        reason
    };
    // Of these, only Ready has a message, so that `kubectl describe` does not repeat it.
    for (type_, holds, reason, message) in [
        (types::BUILT, is_built, built_reason, ""),
        (types::EXPORTED, is_ready, reason, ""),
        (types::READY, is_ready, reason, &*summary(&message)),
        (types::FINISHED, is_finished, reason, ""),
    ] {
        let generation = status.observed_generation;
        let all = &mut status.conditions;
        conditions::set(
            all,
            conditions::Update {
                type_,
                is_true: holds,
                reason: reason.into(),
                message,
                observed_generation: generation,
            },
            now,
        );
    }
    // Flux considers an object failed if this condition is True, and expects it to be absent
    // otherwise. <https://github.com/kubernetes-sigs/cli-utils/tree/master/pkg/kstatus>
    let all = &mut status.conditions;
    if phase == ArtifactPhase::Error {
        let stalled = conditions::Update {
            type_: types::STALLED,
            is_true: true,
            reason: reason.into(),
            message: &summary(&message),
            observed_generation: status.observed_generation,
        };
        conditions::set(all, stalled, now);
    } else {
        all.retain(|known| known.type_ != types::STALLED);
    }
    status.phase = Some(phase);
    status.message = Some(one_line(&message, MAX_MESSAGE_BYTES));
}

/// Returns the beginning of a message, which has the cause, without the commands that follow it.
fn summary(message: &str) -> String {
    let cause = message
        .split_once("`kubectl ")
        .and_then(|(before, _)| before.rsplit_once(". "))
        .map_or(message, |(cause, _)| cause);
    // Shorten the middle, because the error of a tool ends with its cause.
    let summary = one_line(cause, MAX_SUMMARY_BYTES);
    if summary == message {
        return summary;
    }
    format!("{summary} (see status.message)")
}

/// Records that the files exist. The phase then depends on the exporters.
pub(crate) fn set_built(status: &mut OSArtifactStatus, now: Timestamp) {
    let generation = status.observed_generation;
    let all = &mut status.conditions;
    conditions::set(
        all,
        conditions::Update {
            type_: types::BUILT,
            is_true: true,
            reason: BuildReason::Completed.into(),
            message: "",
            observed_generation: generation,
        },
        now,
    );
}

/// Replaces the warnings that have this reason.
pub(crate) fn set_warnings(
    status: &mut OSArtifactStatus,
    reason: WarningReason,
    messages: impl IntoIterator<Item = impl Into<String>>,
) {
    status.warnings.retain(|warning| warning.reason != reason);
    status
        .warnings
        .extend(messages.into_iter().map(|message| BuildWarning {
            reason,
            message: message.into(),
        }));
    status.warnings.sort_by_key(|warning| warning.reason as u8);
}

/// Returns `true` if the current build has produced its files.
pub(crate) fn is_built(status: &OSArtifactStatus) -> bool {
    conditions::is_true(&status.conditions, types::BUILT)
}

/// Returns `true` if the files of a finished build were deleted with the controller's PVC.
pub(crate) fn are_files_lost(artifact: &OSArtifact, status: &OSArtifactStatus) -> bool {
    artifact.spec.own_volume().is_none() && status.claim_name.is_none()
}

/// Returns the reason of the `Ready` condition.
pub(crate) fn reason(status: &OSArtifactStatus) -> BuildReason {
    conditions::find(&status.conditions, types::READY)
        .and_then(|ready| ready.reason.parse().ok())
        .unwrap_or(BuildReason::Pending)
}

/// Returns the message of phase Ready: which files there are, and where.
pub(crate) fn ready_message(artifact: &OSArtifact, status: &OSArtifactStatus) -> String {
    let location = match (&status.claim_name, artifact.spec.own_volume()) {
        (Some(pvc), _) => format!("claim {pvc}"),
        (None, volume) => format!("volume {}", volume.map_or("", |volume| &volume.name)),
    };
    if status.artifacts.is_empty() {
        return format!("The Go operator has built the files in {location}.");
    }
    let warnings = match status.warnings.len() {
        0 => String::new(),
        1 => " There is 1 warning in status.warnings.".to_owned(),
        count => format!(" There are {count} warnings in status.warnings."),
    };
    format!("Built {} in {location}.{warnings}", list_files(status))
}

/// Returns the built files with their sizes, such as `demo.iso (1.5 GiB), demo.raw (32.0 GiB)`.
pub(crate) fn list_files(status: &OSArtifactStatus) -> String {
    status
        .artifacts
        .iter()
        .map(|file| format!("{} ({})", file.file, format_size(file.bytes)))
        .collect::<Vec<_>>()
        .join(", ")
}

fn format_size(bytes: i64) -> String {
    for (unit, shift) in [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)] {
        if bytes >> shift > 0 {
            let tenths = (i128::from(bytes) * 10 + (1 << (shift - 1))) >> shift;
            return format!("{}.{} {unit}", tenths / 10, tenths % 10);
        }
    }
    format!("{bytes} bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_keeps_cause_and_drops_command() {
        let error = format!("Pulling failed. {}: not found", "a".repeat(500));
        let summary = summary(&format!("{error}. For the log, run `kubectl logs a`."));
        assert!(summary.starts_with("Pulling failed. "), "{summary}");
        assert!(
            summary.ends_with("a: not found (see status.message)"),
            "{summary}"
        );
        assert!(summary.len() < error.len());
    }

    #[test]
    fn sizes_round_to_one_decimal() {
        for (bytes, expected) in [
            (1023, "1023 bytes"),
            (1024, "1.0 KiB"),
            ((3 << 29) - 1, "1.5 GiB"),
            (64 << 40, "64.0 TiB"),
        ] {
            assert_eq!(format_size(bytes), expected);
        }
    }
}
