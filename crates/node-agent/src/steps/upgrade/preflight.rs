//! Decides, before anything is changed, whether the node is skipped, rejected or upgraded.

use std::fs;

use api_types::agent::{OverridableCheck, SkipPolicy, StepResult, UpgradeCode};
use api_types::names::{ENV_API_SERVER_VERSIONS, ENV_PREVIEW, ENV_WORKER_VERSIONS};
use kairos_host::boot::BootState;
use kairos_host::release::Downgrade;
use kairos_host::version::KubernetesMinor;

use super::checks::{CHECKS, CheckResult, Facts, Rejection, RejectionCode, Scope, fatal};
use super::target::Target;
use super::{probes, space, watchdog};
use crate::host::previous_image::passive_boot;
use crate::steps::Failure;

/// Explains [`UpgradeCode::NotRunning`].
pub(super) const HAS_LEFT_IMAGE: &str = "The node no longer runs this image or does not boot it \
    next, so its recovery system is left as it is.";

pub(super) fn run(target: &Target<'_>) -> Result<StepResult, Failure> {
    if let Some(result) = skip_result(target)? {
        return Ok(result);
    }
    let stage = target.options.stage;
    let applies = |scope: Scope| match scope {
        Scope::Always => true,
        Scope::Active => stage.writes_active(),
        Scope::Recovery => stage.checks_recovery(),
    };

    let facts = facts(target)?;
    let checks = CHECKS
        .iter()
        .filter(|(_, scope, _)| applies(*scope))
        .map(|(name, _, check)| (*name, check(&facts)));
    let probes = probes::for_boot(&target.boot)
        .iter()
        .filter(|(_, scope, _)| applies(*scope))
        .map(|(name, _, probe)| (*name, probe(target)));
    let rejections = checks
        .chain([("release file", release_file(target))])
        .chain(probes)
        .filter_map(|(name, result)| blocking(target, name, result))
        .collect();
    reject(target, rejections)?;

    // Any message skips the node, so only a preview gets one.
    if stage.writes_active() && target.commands.variable(ENV_PREVIEW).is_some() {
        return Ok(preview(target)?);
    }
    Ok(StepResult::default())
}

fn release_file(target: &Target<'_>) -> CheckResult {
    if has_lost_release_file(target) && target.options.skip != SkipPolicy::Never {
        return fatal(
            UpgradeCode::NoReleaseFile,
            "The node boots like Kairos, but has no /etc/kairos-release to compare with the image.",
            "To upgrade it anyway, set spec.force to true.",
        );
    }
    Ok(())
}

/// Returns `true` if the node boots like an installed Kairos, but has no release file. Live media
/// do not count, because other distributions boot them with the same kernel arguments.
fn has_lost_release_file(target: &Target<'_>) -> bool {
    let is_installed = !matches!(target.boot.state, BootState::LiveCd | BootState::Unknown);
    is_installed && !target.node.is_kairos()
}

/// Returns the reason to skip the node, if there is one.
fn skip_result(target: &Target<'_>) -> anyhow::Result<Option<StepResult>> {
    if has_lost_release_file(target) {
        return Ok(None);
    }
    let skip = target.options.skip;
    let version = target.node.full_version();
    let running = version.as_deref().unwrap_or("this image");
    let result = |code: UpgradeCode, text: &str| {
        StepResult::new(code, text).with_version(version.as_deref())
    };
    // A forced upgrade rejects live media instead of skipping them.
    let boots_like_kairos = skip == SkipPolicy::Never && target.boot.state != BootState::Unknown;
    if !target.node.is_kairos() && !boots_like_kairos {
        return Ok(Some(result(
            UpgradeCode::NotKairos,
            "The node does not run Kairos.",
        )));
    }
    if target.is_up_to_date()? {
        let caveat = match (target.image_digest, &target.node_digest) {
            (Some(digest), None) => format!(
                " Its digest is unknown, so only the versions were compared. To install the image \
                 anyway, append @{digest} to spec.image."
            ),
            _ => String::new(),
        };
        let text = format!("The node already runs {running}.{caveat}");
        return Ok(Some(result(UpgradeCode::UpToDate, &text)));
    }
    if target.has_left_image()? {
        return Ok(Some(result(UpgradeCode::NotRunning, HAS_LEFT_IMAGE)));
    }
    let Some(Downgrade { name, from, to }) = target.node.downgrade_to(&target.image) else {
        return Ok(None);
    };
    if target.is_new_node() {
        // Do not use `allows`, which is also true for `force` and for a revert. Both are meant only
        // for nodes that the user knew about.
        if target.options.allow.contains(&OverridableCheck::Downgrade) {
            return Ok(None);
        }
        let text = "The node joined with a newer system than the image, and keeps it.";
        let warning = format!(
            "This new node did not get the image, which has {name} {to}, because it runs {from}. \
             To include it, add Downgrade to spec.allow, and retry."
        );
        return Ok(Some(StepResult {
            warning: Some(warning),
            ..result(UpgradeCode::NewerVersion, text)
        }));
    }
    if skip == SkipPolicy::SameOrNewerVersion {
        let text = "The node got a newer system from another upgrade, and keeps it.";
        return Ok(Some(result(UpgradeCode::NewerVersion, text)));
    }
    Ok(None)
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
    let partitions = fs::read_dir(target.node_root.join("dev/disk/by-label"))
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|link| link.file_name().into_string().ok())
        .collect();
    Ok(Facts {
        image: target.image.clone(),
        node: target.node.clone(),
        boot: target.boot.clone(),
        partitions,
        role: target.role()?,
        api_servers: versions(ENV_API_SERVER_VERSIONS)?,
        workers: versions(ENV_WORKER_VERSIONS)?,
        keeps_kubernetes_minor: target.options.keeps_kubernetes_minor,
    })
}

/// Logs the result of a check, and fails if the check blocks the upgrade.
pub(super) fn require(target: &Target<'_>, name: &str, result: CheckResult) -> Result<(), Failure> {
    reject(target, Vec::from_iter(blocking(target, name, result)))
}

/// Logs the result of a check, and returns its rejection unless `allow` overrides it.
fn blocking(target: &Target<'_>, name: &str, result: CheckResult) -> Option<Rejection> {
    let log = |outcome: &str| target.commands.log(&format!("check {name}: {outcome}"));
    let Err(rejection) = result else {
        log("passed");
        return None;
    };
    if let RejectionCode::Overridable(check) = rejection.code
        && target.options.allows(check)
    {
        log(&format!(
            "overridden by allow: [{check}]: {}",
            rejection.cause
        ));
        return None;
    }
    log("failed");
    Some(rejection)
}

/// Joins all rejections into one failure, so that the user can fix them with one edit. Fatal
/// rejections come first, and the first rejection determines the code. Succeeds if there is no
/// rejection.
fn reject(target: &Target<'_>, mut rejections: Vec<Rejection>) -> Result<(), Failure> {
    let is_overridable =
        |rejection: &Rejection| matches!(rejection.code, RejectionCode::Overridable(_));
    rejections.sort_by_key(is_overridable);
    let Some(first) = rejections.first() else {
        return Ok(());
    };
    let causes: Vec<&str> = rejections
        .iter()
        .map(|rejection| rejection.cause.as_str())
        .collect();
    let remedies: Vec<&str> = rejections
        .iter()
        .map(|rejection| rejection.remedy.as_str())
        .collect();
    let remedies = remedies.join(" ");
    let allow = rejections
        .iter()
        .filter(|rejection| is_overridable(rejection))
        .map(|rejection| rejection.code.to_string())
        .collect::<Vec<_>>()
        .join(", ");
    let next_step = if allow.is_empty() {
        remedies
    } else if is_overridable(first) {
        let remedies = target.rollback_advice().unwrap_or(remedies);
        format!("{remedies} To upgrade anyway, add {allow} to spec.allow.")
    } else {
        format!(
            "{remedies} Only some of these checks can be overridden: add {allow} to spec.allow."
        )
    };
    let result = StepResult::new(first.code, causes.join(" ")).with_next_step(next_step);
    Err(result.into())
}

fn preview(target: &Target<'_>) -> anyhow::Result<StepResult> {
    let mut sentences = vec!["The node can be upgraded.".to_owned()];
    sentences.extend(watchdog::blocker(target)?.map(watchdog::describe));
    sentences.extend(passive_boot::arguments_warning(&target.node_root));
    sentences.extend(space::image_disk_warning(target));
    sentences.extend(target.rollback_advice());
    Ok(StepResult::plain(sentences.join(" ")))
}
