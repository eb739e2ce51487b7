//! Decides, before anything is changed, whether the node is skipped, rejected or upgraded.

use std::fs;

use api_types::agent::{SkipPolicy, UpgradeCode};
use api_types::names::{ENV_API_SERVER_VERSIONS, ENV_PREVIEW, ENV_WORKER_VERSIONS};
use kairos_host::boot::BootState;
use kairos_host::version::KubernetesMinor;

use super::checks::{CHECKS, CheckResult, Facts, Rejection, Scope};
use super::target::{Target, with_version};
use super::{probes, watchdog};
use crate::container::Exit;

/// Explains [`UpgradeCode::NotRunning`].
pub(super) const HAS_LEFT_IMAGE: &str = "the node no longer runs this image or does not boot it \
    next, so its recovery system is left as it is";

pub(super) fn run(target: &Target<'_>) -> anyhow::Result<Exit> {
    if has_lost_release_file(target) {
        let problem = "the node boots like Kairos, but has no /etc/kairos-release, so the image \
                       cannot be compared with it";
        if target.options.skip != SkipPolicy::Never {
            let code = UpgradeCode::NoReleaseFile;
            let remedy = "to upgrade it anyway, set force: true";
            return Ok(Exit::failure(format!("{code}; {problem}; {remedy}")));
        }
        target.commands.log(problem);
    }
    if let Some(message) = skip_message(target)? {
        return Ok(Exit::success(message));
    }
    let stage = target.options.stage;
    let applies = |scope: Scope| match scope {
        Scope::Always => true,
        Scope::Active => stage.writes_active(),
        Scope::Recovery => stage.checks_recovery(),
    };

    let facts = facts(target)?;
    let checks = CHECKS.iter().filter(|(_, scope, _)| applies(*scope));
    let probes = probes::of(&target.boot)
        .iter()
        .filter(|(_, scope, _)| applies(*scope));
    let failure = checks
        .map(|(name, _, check)| (name, check(&facts)))
        .chain(probes.map(|(name, _, probe)| (name, probe(target))))
        .find_map(|(name, result)| failure(target, name, result));
    if let Some(failure) = failure {
        return Ok(failure);
    }

    // Any message skips the node, so only a preview gets one.
    if stage.writes_active() && target.commands.variable(ENV_PREVIEW).is_some() {
        return Ok(Exit::success(preview_message(target)?));
    }
    Ok(Exit::SILENT)
}

/// Live media do not count, because other distributions boot them with the same kernel arguments.
fn has_lost_release_file(target: &Target<'_>) -> bool {
    let is_installed = !matches!(target.boot.state, BootState::LiveCd | BootState::Unknown);
    is_installed && !target.node.is_kairos()
}

/// Returns the reason to skip the node, if there is one.
fn skip_message(target: &Target<'_>) -> anyhow::Result<Option<String>> {
    let skip = target.options.skip;
    let version = target.node.full_version();
    let report = |code: UpgradeCode| with_version(code, version.as_deref());
    // A forced upgrade also repairs a node that has lost its release file.
    let boots_like_kairos = skip == SkipPolicy::Never && target.boot.state != BootState::Unknown;
    if !target.node.is_kairos() && !boots_like_kairos {
        let code = UpgradeCode::NotKairos;
        return Ok(Some(format!("{code}; the node does not run Kairos")));
    }
    if target.is_up_to_date()? {
        let what = match (target.image_digest, &target.node_digest) {
            (Some(_), Some(_)) => "the node runs this digest already",
            (Some(_), None) => "the node has this version already, and its digest is unknown",
            (None, _) => "the node has this version already",
        };
        let report = report(UpgradeCode::UpToDate);
        return Ok(Some(format!(
            "{report}; {what}; to upgrade it anyway, set force: true"
        )));
    }
    if target.has_left_image()? {
        let report = report(UpgradeCode::NotRunning);
        return Ok(Some(format!("{report}; {HAS_LEFT_IMAGE}")));
    }
    if !target.node.is_newer_than(&target.image) {
        return Ok(None);
    }
    let report = report(UpgradeCode::NewerVersion);
    let wanted = target.image.full_version().unwrap_or_default();
    Ok(if target.is_new_node() {
        Some(format!(
            "{report}; the node has joined with a newer version than {wanted}, and keeps it; to \
             install {wanted} anyway, create another upgrade"
        ))
    } else if skip == SkipPolicy::SameOrNewerVersion {
        Some(format!(
            "{report}; the node has got a newer version than {wanted} from another upgrade, and \
             keeps it; to install {wanted} anyway, set force: true"
        ))
    } else {
        None
    })
}

fn facts(target: &Target<'_>) -> anyhow::Result<Facts> {
    let versions = |variable: &str| -> anyhow::Result<Vec<KubernetesMinor>> {
        Ok(target
            .container
            .variable(variable)?
            .split(' ')
            .filter_map(KubernetesMinor::parse)
            .collect())
    };
    let labels = fs::read_dir(target.node_root.join("dev/disk/by-label"));
    let labels = labels.into_iter().flatten().flatten();
    Ok(Facts {
        image: target.image.clone(),
        node: target.node.clone(),
        boot: target.boot.clone(),
        partitions: labels
            .filter_map(|link| link.file_name().into_string().ok())
            .collect(),
        role: target.role()?,
        api_servers: versions(ENV_API_SERVER_VERSIONS)?,
        workers: versions(ENV_WORKER_VERSIONS)?,
    })
}

/// Logs the result of a check. Returns the container's exit status if the check blocks the upgrade.
pub(super) fn failure(target: &Target<'_>, name: &str, result: CheckResult) -> Option<Exit> {
    let log = |outcome: &str| target.commands.log(&format!("check {name}: {outcome}"));
    let message = match result {
        Ok(()) => {
            log("passed");
            return None;
        }
        Err(Rejection::Overridable(code, explanation)) if target.options.allows(code) => {
            log(&format!("overridden by allow: [{code}]: {explanation}"));
            return None;
        }
        Err(Rejection::Overridable(code, explanation)) => match target.rollback_advice() {
            Some(advice) => format!("{code}; {explanation}; {advice}"),
            None => format!("{code}; {explanation}, or permit this with allow: [{code}]"),
        },
        Err(Rejection::Fatal(code, explanation)) => format!("{code}; {explanation}"),
    };
    log("failed");
    Some(Exit::failure(message))
}

fn preview_message(target: &Target<'_>) -> anyhow::Result<String> {
    let verdict = match watchdog::blocker(target)? {
        Some(blocker) => format!(
            "the node can be upgraded, but has no automatic fallback: {}",
            blocker.explanation()
        ),
        None => "the node can be upgraded".to_owned(),
    };
    Ok(match target.rollback_advice() {
        Some(advice) => format!("{verdict}; {advice}"),
        None => verdict,
    })
}
