//! Checks after the reboot that the node runs the new system, with its control-plane components.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Context as _;
use api_types::agent::{OverridableCheck, StepResult, UpgradeCode};
use api_types::names::ENV_VERIFY_TIMEOUT_SECONDS;
use kairos_host::boot::BootState;

use super::target::{Comparison, Target};
use super::watchdog::{self, Network};
use crate::container::Exit;
use crate::control_plane::{self, Component};

/// The wait for the network is `NETWORK_ATTEMPTS` times `NETWORK_INTERVAL`, two minutes. The
/// minimum of `verifyTimeoutSeconds` is longer.
const NETWORK_ATTEMPTS: u32 = 12;
const NETWORK_INTERVAL: Duration = Duration::from_secs(10);

/// Seconds between two reads of the ports on which the node listens.
const COMPONENT_INTERVAL_SECONDS: u64 = 3;

/// After a fallback, GRUB may try the failed system again at the next boot.
const AFTER_FALLBACK: &str = "Do not reboot it. Set spec.image to a working image.";

pub(super) fn run(target: &Target<'_>) -> anyhow::Result<Exit> {
    let running = target.node.full_version();
    let wanted = target.image.full_version();
    let result = |code: UpgradeCode, text: &str| {
        StepResult::new(code, text).with_version(running.as_deref())
    };
    let failure = |code, cause: &str, next_step: &str| {
        Ok(Exit::failure(result(code, cause).with_next_step(next_step)))
    };
    let new = wanted.as_deref().unwrap_or("The new image");
    let previous = running.as_deref().unwrap_or("its previous image");

    let state = target.boot.state;
    let fallback = match state {
        BootState::Passive if watchdog::has_run(target) => {
            let log = watchdog::saved_journal(target)
                .map(|path| format!(" Its log is in {path}."))
                .unwrap_or_default();
            Some(format!(
                "{new} did not join the cluster.{log} The node is back on {previous}."
            ))
        }
        BootState::Passive => Some(format!(
            "{new} did not boot. The node is back on {previous}."
        )),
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
        // Two images may have the same version.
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
    // The rest is for the start of this Pod. At the timeout, nobody would name the component.
    let seconds = if is_allowed {
        0
    } else {
        timeout_seconds(target)? / 2
    };
    let warning = match wait_for_components(target, seconds) {
        Ok(missing) if missing.is_empty() => None,
        Ok(missing) => {
            let cause = format!("{new} booted, but {} did not come back.", names(&missing));
            if !is_allowed {
                let next_step = format!(
                    "Find the cause in the node's logs, and repair or roll back the node. If this \
                     is intended, add {check} to spec.allow, and retry."
                );
                let result = StepResult::new(check, cause).with_version(running.as_deref());
                return Ok(Exit::failure(result.with_next_step(next_step)));
            }
            Some(cause)
        }
        Err(error) => Some(control_plane::not_checked(&error)),
    };
    if !wait_for_network(target) {
        let cause = format!(
            "{new} booted, but no gateway answers. If this lasts, the node falls back to {} \
             automatically.",
            watchdog::previous_version(target)
        );
        return failure(
            UpgradeCode::NoNetwork,
            &cause,
            "If the gateway was down, retry. Otherwise set spec.image to a working image.",
        );
    }
    let success = |text| {
        Ok(Exit::success(StepResult {
            warning,
            ..result(UpgradeCode::Upgraded, text)
        }))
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

fn timeout_seconds(target: &Target<'_>) -> anyhow::Result<u64> {
    target
        .container
        .variable(ENV_VERIFY_TIMEOUT_SECONDS)?
        .parse()
        .with_context(|| format!("{ENV_VERIFY_TIMEOUT_SECONDS} is not a number"))
}

/// Waits up to `seconds` for the recorded control-plane components, and returns the missing ones.
/// Each has to listen twice in a row, because one that crashes at its start may listen briefly.
fn wait_for_components(target: &Target<'_>, seconds: u64) -> anyhow::Result<BTreeSet<Component>> {
    let node = &target.node_root;
    let expected = control_plane::recorded(node)?;
    let mut missing = expected.clone();
    let mut logged = BTreeSet::new();
    for _ in 0..(seconds / COMPONENT_INTERVAL_SECONDS).max(1) {
        if missing.is_empty() {
            break;
        }
        if missing != logged {
            target
                .commands
                .log(&format!("waiting for {}", names(&missing)));
            logged = missing;
        }
        let before = control_plane::listening(node)?;
        target
            .container
            .kernel
            .sleep(Duration::from_secs(COMPONENT_INTERVAL_SECONDS));
        let steady = &before & &control_plane::listening(node)?;
        missing = &expected - &steady;
    }
    Ok(missing)
}

fn names(components: &BTreeSet<Component>) -> String {
    components
        .iter()
        .map(Component::to_string)
        .collect::<Vec<_>>()
        .join(" and ")
}

/// Returns false if the watchdog still finds no network at the end of the wait. A control-plane
/// node talks to its own API server, so it looks healthy without one.
fn wait_for_network(target: &Target<'_>) -> bool {
    let mut network = Network::Pending;
    for _ in 0..NETWORK_ATTEMPTS {
        network = watchdog::network(target);
        if matches!(network, Network::NotChecked | Network::Reachable) {
            break;
        }
        target.container.kernel.sleep(NETWORK_INTERVAL);
    }
    network != Network::Unreachable
}
