//! Checks after the reboot that the node runs the new system, with its control-plane components.

use api_types::agent::{OverridableCheck, StepResult, UpgradeCode};
use kairos_host::boot::BootState;

use super::target::{Comparison, Target};
use crate::host::previous_image::image_files::ImageFiles;
use crate::host::watchdog::notes::{GATEWAY_REPORT, Note, Notes, Verification};
use crate::steps::Failure;
use crate::steps::control_plane::{self, ComponentList};
use crate::steps::watchdog::{GatewayCheck, wait_for_gateway};

/// The next step after a fallback. It advises against a reboot, because GRUB may then try the
/// failed system again.
const AFTER_FALLBACK: &str = "Do not reboot it. Set spec.image to a working image.";

/// A warning for a node on which the verification has relied on the watchdog.
const UNCHECKED_GATEWAY: &str = "The node's watchdog does not run, so its gateway was not checked. \
    See `journalctl --unit rollback-watchdog` on the node.";

pub(super) fn run(target: &Target<'_>) -> Result<StepResult, Failure> {
    let running = target.node.full_version();
    let wanted = target.image.full_version();
    let result = |code: UpgradeCode, text: &str| {
        StepResult::new(code, text).with_version(running.as_deref())
    };
    let failure = |code, cause: &str, next_step: &str| {
        Err(result(code, cause).with_next_step(next_step).into())
    };
    // Two builds may have the same version, which then tells neither of them apart.
    let (new, previous) = if wanted == running && target.boot.state == BootState::Passive {
        (None, None)
    } else {
        (wanted.as_deref(), running.as_deref())
    };
    let new = new.unwrap_or("The new image");
    let previous = previous.unwrap_or("its previous image");

    let state = target.boot.state;
    let notes = Notes::for_image(&target.node_root);
    let fallback = match state {
        BootState::Passive => {
            let problem = match notes.verification() {
                // The watchdog runs in every boot of the new image that reaches systemd.
                None if !notes.read(Note::Boots).is_empty() => "did not join the cluster",
                None if notes.find(Note::Hung).is_some() => "hung early in its boot, and was reset",
                None => "did not boot",
                Some(Verification::Pending) => "joined the cluster, but was not verified in time",
                Some(Verification::Done) => "joined the cluster, but did not stay Ready",
            };
            let log = notes
                .find(Note::Journal)
                .map_or_default(|path| format!(" Its log is in {path}."));
            let files = ImageFiles::new(&target.node_root)
                .describe_restored(&*target.boot_loader())
                .map_or_default(|files| format!(" {files}"));
            Some(format!(
                "{new} {problem}.{log} The node is back on {previous}.{files}"
            ))
        }
        BootState::Recovery | BootState::LiveCd => Some(format!(
            "{new} did not boot. The node runs its {state} system."
        )),
        BootState::Active | BootState::Unknown => None,
    };
    if let Some(cause) = fallback {
        return failure(UpgradeCode::FellBack, &cause, AFTER_FALLBACK);
    }
    let comparison = target.compare();
    if comparison == Comparison::Different {
        // Two images may have the same version. In that case, name the digest.
        let wanted = match &wanted {
            Some(version) if wanted != running => version.as_str(),
            _ => target.image_digest.unwrap_or("another build"),
        };
        let running = running.as_deref().unwrap_or("an unknown version");
        return failure(
            UpgradeCode::WrongVersion,
            &format!("The node booted {running} instead of {wanted}."),
            "If a cloud config of the node sets upgrade.recovery, remove that setting and retry.",
        );
    }
    let check = OverridableCheck::MissingComponent;
    let is_allowed = target.options.allows(check);
    let seconds = if is_allowed {
        0
    } else {
        control_plane::timeout_seconds(target.container)?
    };
    let node = &target.node_root;
    let warning = match control_plane::wait(target.container, node, ComponentList::Upgrade, seconds)
    {
        Ok(missing) if missing.is_empty() => None,
        Ok(missing) => {
            let cause = control_plane::describe_missing(new, &missing);
            if !is_allowed {
                let next_step = format!(
                    "Find the cause in the node's logs, correct it, and retry. If this is \
                     intended, add {check} to spec.allow, and retry."
                );
                let result = StepResult::new(check, cause).with_version(running.as_deref());
                return Err(result.with_next_step(next_step).into());
            }
            Some(cause)
        }
        Err(error) => Some(control_plane::unchecked_warning(&error)),
    };
    let gateway = wait_for_gateway(target.container, node);
    if gateway == GatewayCheck::Unreadable {
        let cause = "The watchdog's report about the gateway cannot be read.";
        let next_step = format!("Check {GATEWAY_REPORT} and the gateway on the node, and retry.");
        return failure(UpgradeCode::Unproven, cause, &next_step);
    }
    if gateway == GatewayCheck::Lost {
        let previous = Some(notes.quote(Note::PreviousVersion))
            .filter(|version| !version.is_empty() && version != new);
        let previous = previous.as_deref().unwrap_or("its previous image");
        let cause =
            format!("{new} booted, but no gateway answers, although one did with {previous}.");
        // The controller replaces the next step if it knows the time of the fallback.
        let next_step = format!(
            "If this lasts, the node falls back to {previous} automatically. If the gateway was \
             down, retry. Otherwise set spec.image to a working image."
        );
        return failure(UpgradeCode::NoNetwork, &cause, &next_step);
    }
    let warning = warning
        .into_iter()
        .chain((gateway == GatewayCheck::Unknown).then(|| UNCHECKED_GATEWAY.to_owned()))
        .reduce(|first, second| format!("{first} {second}"));
    let success = |text| {
        Ok(StepResult {
            warning,
            ..result(UpgradeCode::Upgraded, text)
        })
    };
    match (state, comparison) {
        (BootState::Unknown, Comparison::Unknown) => failure(
            UpgradeCode::Unproven,
            "It is unknown which system runs, because the image has no version and the node has \
             no boot state.",
            "Set KAIROS_VERSION in /etc/kairos-release of the image.",
        ),
        (BootState::Unknown, _) => success("The node runs the image. Its boot state is unknown."),
        _ => success(""),
    }
}
