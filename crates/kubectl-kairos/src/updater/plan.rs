//! What `--latest` does with an upgrade, given its state and what the registry offers. Pure.
//!
//! The command runs unattended, so it goes on wherever that cannot make a failure worse. A node
//! that fails before its command, for example because a PDB blocks its drain, says nothing about
//! the image, and the upgrade may be tried again. A node that was changed and then rolled back
//! condemns the image, but is ready for the next one. Until that comes, each run fails, because the
//! cluster misses its newest release. Any other changed node needs an administrator, because a new
//! attempt would accept its failure and delete its logs.
//!
//! For example, a drain times out on Sunday at 03:00. The runs until Monday at 03:00 change
//! nothing, so the failure is visible, and workloads are evicted for it once a day at most. The
//! next run sets a newer release if there is one, and retries the upgrade otherwise. If three
//! attempts in a row fail, each run still goes on, but exits with an error until an attempt
//! completes. Otherwise, the retries would end the alert about a cause that never goes away.

use anyhow::{Context as _, bail, ensure};
use api_types::ImageReference;
use api_types::conditions::{Reason, types};
use api_types::names::ANNOTATION_FINISHED;
use api_types::nodeop::{FailedState, NodePhase, NodeReason, NodeStatus};
use api_types::nodeopupgrade::{HistoryEntry, UpgradePhase, UpgradeResult};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kairos_host::version::tag::{self, Reading};
use operator_runtime::conditions;

use super::record::{UpdateRecord, short_name};
use crate::output::text::duration;
use crate::state::operation::Operation;
use crate::state::spec::OperationSpec;

/// Time from a failure on unchanged nodes until the next attempt.
const RETRY_DELAY: SignedDuration = SignedDuration::from_hours(24);
/// Number of failed attempts in a row from which the command fails. A node that is off for a week
/// may miss two weekly windows.
const LASTING_FAILURES: u32 = 3;
/// Maximum number of rejected images that are remembered.
const MAX_REJECTED: usize = 100;

/// The states of an upgrade that need no administrator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Completed,
    /// The upgrade is unfinished, and no node is past its preflight.
    Waiting,
    /// The upgrade is unfinished, and has started a node.
    InProgress,
    /// The upgrade has failed, but only on nodes that are unchanged.
    FailedUnchanged,
    /// The upgrade has failed on changed nodes, and all of those were rolled back. Completed nodes
    /// may still be following them.
    RolledBack,
    /// The upgrade has stalled or failed, because the cluster has not recovered from its reboots. A
    /// retry would accept that, and take the image to further nodes.
    Degraded,
}

impl Stage {
    /// Fails if the upgrade needs an administrator, or if its status is outdated or was lost in a
    /// restore. `command` formats a subcommand of the plugin for this upgrade.
    pub(super) fn from_upgrade(
        upgrade: &Operation,
        command: impl Fn(&str) -> String,
    ) -> anyhow::Result<Self> {
        UpdateRecord::stored(upgrade)?;
        let status = &upgrade.status;
        ensure!(
            upgrade.phase().is_some()
                && status
                    .observed_generation
                    .is_none_or(|observed| Some(observed) >= upgrade.metadata.generation),
            "{upgrade} has changed, and its status is not current yet. Nothing was changed. Run \
             the command again."
        );
        let stage = match upgrade.phase() {
            Some(UpgradePhase::Completed) => Some(Self::Completed),
            Some(UpgradePhase::Failed) => Self::after_failure(upgrade),
            Some(UpgradePhase::Unknown) => bail!(
                "{upgrade} has a phase that this plugin does not know. Nothing was changed. Update \
                 the plugin."
            ),
            _ if has_recovered_failed_nodes(upgrade) && !has_next_image(upgrade) => {
                Some(Self::RolledBack)
            }
            _ if upgrade.awaits_recovery() && !has_next_image(upgrade) => Some(Self::Degraded),
            _ if is_in_progress(upgrade) => Some(Self::InProgress),
            _ => Some(Self::Waiting),
        };
        let Some(stage) = stage else {
            bail!(
                "{upgrade} has failed. It gets no newer image until you retry it or set an image \
                 by hand. See {}.\n{}",
                command("status"),
                upgrade.message()
            );
        };
        let is_restored = status
            .conditions
            .iter()
            .any(|condition| condition.reason == Reason::Restored);
        ensure!(
            !is_restored,
            "{upgrade} was restored without its history, so the newest image may be one that has \
             failed before. Nothing was changed. Set an image by hand, or retry the upgrade to \
             accept that."
        );
        ensure!(
            !upgrade.spec.paused || matches!(stage, Self::Completed | Self::Waiting),
            "{upgrade} was paused after it had started a node. It gets no newer image until you \
             resume it. Run {}.",
            command("resume")
        );
        Ok(stage)
    }

    /// Returns `None` unless the status shows that going on is safe.
    fn after_failure(upgrade: &Operation) -> Option<Self> {
        let status = &upgrade.status;
        let reason =
            conditions::find(&status.conditions, types::FAILED).and_then(Reason::from_condition);
        let failed: Vec<FailedState> = status
            .node_statuses
            .keys()
            .filter_map(|name| Some(status.failed_node(name)?.state))
            .collect();
        // An administrator has canceled the attempt or replaced it by another upgrade, or a
        // recovery system may be half written.
        let needs_administrator = reason == Some(Reason::NodeOpDeleted)
            || status.covered_by.is_some()
            || status
                .accepted
                .as_ref()
                .is_some_and(|accepted| accepted.superseded_by.is_some())
            || status
                .recovery
                .iter()
                .flat_map(|recovery| recovery.nodes.values())
                .any(|node| node.phase == NodePhase::Failed)
            // The rollback of a completed node has left it down or unverified.
            || status.rollback.iter().flat_map(|rollback| &rollback.nodes).any(|(name, node)| {
                node.has_failed_after_command() && !status.is_rolled_back(name)
            });
        let is_degraded = reason == Some(Reason::ClusterDegraded);
        let has_known_cause =
            !failed.is_empty() || is_degraded || reason == Some(Reason::BeforeFirstNodeFailed);
        if needs_administrator || !has_known_cause {
            return None;
        }
        if failed.iter().all(|state| *state == FailedState::Unchanged) {
            return Some(if is_degraded {
                Self::Degraded
            } else {
                Self::FailedUnchanged
            });
        }
        let is_rolled_back = failed
            .iter()
            .all(|state| matches!(state, FailedState::Unchanged | FailedState::RolledBack));
        is_rolled_back.then_some(Self::RolledBack)
    }

    /// Returns `true` if it matters that the publisher no longer offers the upgrade's image. It
    /// does not if the upgrade is returning to an image with which it has completed before.
    pub(super) fn heeds_withdrawal(self, upgrade: &Operation) -> bool {
        matches!(self, Self::Waiting | Self::FailedUnchanged)
            && !upgrade.status.has_completed_with(upgrade.image())
    }
}

/// Returns `true` if the upgrade is unfinished, and a node is past its preflight. Preflights do not
/// count, because they also run while the upgrade waits for a maintenance window.
fn is_in_progress(upgrade: &Operation) -> bool {
    upgrade.status.has_started_node()
        && !upgrade.is_finished()
        && !has_recovered_failed_nodes(upgrade)
        && !upgrade.awaits_recovery()
}

/// Returns `true` if only completed nodes are left to roll back. They may wait for a window or a
/// health check, and the controller takes them before any new image, so one may be set meanwhile.
fn has_recovered_failed_nodes(upgrade: &Operation) -> bool {
    upgrade.is_rolling_back() && Stage::after_failure(upgrade) == Some(Stage::RolledBack)
}

/// Returns `true` if `spec.image` is no longer the image of the attempt that the status describes.
fn has_next_image(upgrade: &Operation) -> bool {
    upgrade
        .status
        .accepted
        .as_ref()
        .is_some_and(|accepted| OperationSpec::from(accepted.spec.clone()).image != upgrade.image())
}

/// Returns `true` if the upgrade was edited, has failed again or is in progress, so that a plan for
/// `read` must not be carried out. Other status changes, such as a refreshed preview, do not count.
pub(super) fn has_changed(read: &Operation, current: &Operation) -> bool {
    // The controller writes that annotation soon after the end of an attempt.
    let edits = |upgrade: &Operation| {
        let mut metadata = upgrade.metadata.clone();
        metadata.resource_version = None;
        let annotations = metadata.annotations.get_or_insert_default();
        annotations.remove(ANNOTATION_FINISHED);
        metadata
    };
    let failure = |upgrade: &Operation| {
        let has_failed = upgrade.phase() == Some(UpgradePhase::Failed);
        has_failed.then(|| upgrade.status.completion_time.clone())
    };
    edits(current) != edits(read) || failure(current) != failure(read) || is_in_progress(current)
}

pub(super) fn has_digest(image: &str) -> bool {
    ImageReference::new(image).digest().is_some()
}

/// Returns the digest that the upgrade installs, if that is decided.
pub(super) fn current_digest(upgrade: &Operation) -> Option<&str> {
    let image = upgrade.image();
    let status = &upgrade.status;
    // After a retry, the resolved image has the digest in its name.
    let resolved = status
        .image
        .as_ref()
        .filter(|resolved| ImageReference::new(&resolved.name).without_digest() == image);
    let recorded = status.history.first().filter(|last| last.image == image);
    ImageReference::new(image)
        .digest()
        .or_else(|| resolved?.digest.as_deref())
        .or_else(|| recorded?.image_digest())
}

/// Returns the completed attempt that precedes this one, if a return to it changes no node.
pub(super) fn preceding_attempt(upgrade: &Operation) -> Option<&HistoryEntry> {
    let has_image = |node: &NodeStatus| match node.phase {
        NodePhase::Completed => node.reason != Some(NodeReason::Skipped) || node.is_up_to_date(),
        NodePhase::Pending
        | NodePhase::Preflight
        | NodePhase::Running
        | NodePhase::Failed
        | NodePhase::Unknown => false,
    };
    let status = &upgrade.status;
    if status.node_statuses.values().any(has_image) {
        return None;
    }
    let preceding = status
        .history
        .iter()
        .find(|entry| entry.image != upgrade.image())?;
    preceding.is_completed().then_some(preceding)
}

/// The images that are not set again, as `TAG` or `TAG@DIGEST`: all that the upgrade has left
/// behind, because they have failed, or an administrator has returned from them.
pub(super) struct Tried(Vec<String>);

impl Tried {
    pub(super) fn from_upgrade(upgrade: &Operation) -> Self {
        let mut images = UpdateRecord::from_upgrade(upgrade).rejected;
        images.extend(upgrade.status.history.iter().map(entry_name));
        Self(images)
    }

    pub(super) fn tags(&self) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .map(|image| ImageReference::new(image).without_digest())
    }

    pub(super) fn has_digest(&self, digest: &str) -> bool {
        self.0
            .iter()
            .any(|image| ImageReference::new(image).digest() == Some(digest))
    }

    pub(super) fn explain(image: &str) -> String {
        format!("{image} was tried before, so it is not set again.")
    }
}

/// Returns the image of an entry with its digest, if that is known.
fn pinned_image(entry: &HistoryEntry) -> String {
    let name = ImageReference::new(&entry.image).without_digest();
    match entry.image_digest() {
        Some(digest) => format!("{name}@{digest}"),
        None => name.to_owned(),
    }
}

fn entry_name(entry: &HistoryEntry) -> String {
    short_name(&entry.image, entry.digest.as_deref())
}

/// What the registry or a build has for an upgrade.
#[derive(Debug)]
pub(super) enum Offer {
    /// This image follows that of the upgrade.
    Newer(String),
    /// No image follows, for this reason.
    Nothing(String),
    /// No image follows, and the one that the upgrade would install is no longer offered.
    Withdrawn {
        /// The image of the [preceding attempt](preceding_attempt).
        previous: Option<String>,
    },
}

impl Offer {
    /// Treats the image of a successful build like a tag that has moved to its digest. The tag
    /// itself is no evidence, because it also moves to an image that then fails its tests.
    pub(super) fn from_build(
        upgrade: &Operation,
        stage: Stage,
        image: &str,
    ) -> anyhow::Result<Self> {
        let built = ImageReference::new(image);
        let followed = ImageReference::new(upgrade.image());
        let repository = followed.repository();
        ensure!(
            built.has_same_repository(followed),
            "{upgrade} follows {repository}, but the build has pushed {image}. Nothing was \
             changed. Upgrade to the build once by hand, without --latest."
        );
        let digest = built
            .digest()
            .with_context(|| format!("the build reports no digest for {image}"))?;
        Ok(if current_digest(upgrade) == Some(digest) {
            Self::Nothing(format!("The build is still {digest}."))
        } else if !Tried::from_upgrade(upgrade).has_digest(digest) {
            Self::Newer(image.to_owned())
        } else if stage.heeds_withdrawal(upgrade) {
            Self::Withdrawn {
                previous: preceding_attempt(upgrade).map(pinned_image),
            }
        } else {
            Self::Nothing(Tried::explain(image))
        })
    }
}

/// The result of looking for the next image.
pub(super) struct Lookup {
    pub offer: Offer,
    /// The highest release that was passed over, because it has the digest of an earlier image.
    pub retagged: Option<String>,
    /// Why the highest release without a valid signature was passed over.
    pub unverified: Option<String>,
    /// Whether signatures are verified, so that no node may be made to resolve a tag.
    pub needs_digest: bool,
}

impl From<Offer> for Lookup {
    fn from(offer: Offer) -> Self {
        Self {
            offer,
            retagged: None,
            unverified: None,
            needs_digest: false,
        }
    }
}

/// What `--latest` changes in the upgrade.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Keep,
    /// Sets this image.
    Set(String),
    /// Sets this image, and ends the pause that an earlier run has set.
    Resume(String),
    Retry,
    Pause,
}

/// The outcome of a run.
#[derive(Debug)]
pub(crate) struct Plan {
    pub action: Action,
    /// The sentences that explain the action.
    pub reasons: Vec<String>,
    /// What to store together with the action.
    pub record: UpdateRecord,
    /// Why the command fails, although it carries out the action.
    pub errors: Vec<String>,
}

/// Decides what a run does. `status` is the command that shows the upgrade.
pub(super) fn decide(
    upgrade: &Operation,
    stage: Stage,
    lookup: Lookup,
    status: &str,
    now: Timestamp,
) -> Plan {
    let image = upgrade.image();
    let before = UpdateRecord::from_upgrade(upgrade);
    let failures = match stage {
        Stage::Completed => 0,
        Stage::Waiting | Stage::InProgress => before.failures,
        Stage::FailedUnchanged | Stage::RolledBack | Stage::Degraded => {
            before.failures.saturating_add(1)
        }
    };
    let mut errors = Vec::new();
    let mut reasons = Vec::new();
    let set = |image: String| {
        if before.paused {
            Action::Resume(image)
        } else {
            Action::Set(image)
        }
    };
    let action = match (lookup.offer, time_until_retry(upgrade, stage, now)) {
        (
            Offer::Withdrawn {
                previous: Some(previous),
            },
            _,
        ) => {
            reasons.push(format!(
                "{image} was withdrawn, so the upgrade returns to {previous}."
            ));
            set(previous)
        }
        (Offer::Withdrawn { previous: None }, _) => {
            let effect = match stage {
                Stage::Waiting => "is paused",
                _ => "is not retried",
            };
            errors.push(format!(
                "{image} was withdrawn, and a return to an earlier image could reboot nodes. \
                 {upgrade} {effect}. Wait for the next release, or set an image by hand."
            ));
            if stage == Stage::Waiting && !upgrade.spec.paused {
                Action::Pause
            } else {
                Action::Keep
            }
        }
        (Offer::Newer(_) | Offer::Nothing(_), Some(left)) => {
            reasons.push(format!(
                "It has failed only on unchanged nodes. The next attempt is due in {}. See \
                 {status}.",
                duration(left.as_secs())
            ));
            Action::Keep
        }
        (Offer::Newer(next), None) => set(next),
        (Offer::Nothing(why), None) => {
            reasons.push(why);
            let is_repeated =
                stage == Stage::FailedUnchanged || stage == Stage::Waiting && before.paused;
            match stage {
                _ if is_repeated && lookup.needs_digest && !has_digest(image) => {
                    errors.push(explain_bare_tag(upgrade));
                    Action::Keep
                }
                Stage::FailedUnchanged => Action::Retry,
                // The image is offered again.
                Stage::Waiting if before.paused => set(image.to_owned()),
                Stage::RolledBack => {
                    errors.push(explain_rollback(upgrade));
                    Action::Keep
                }
                Stage::Degraded if upgrade.awaits_recovery() => {
                    errors.push(format!("{image} has stalled. {}", upgrade.message()));
                    Action::Keep
                }
                Stage::Degraded => {
                    errors.push(format!(
                        "{image} has stopped, and is not retried automatically. {}\n\
                         The next release is still taken automatically. Until then, each run \
                         fails.",
                        upgrade.message()
                    ));
                    Action::Keep
                }
                Stage::Completed | Stage::Waiting | Stage::InProgress => Action::Keep,
            }
        }
    };
    if errors.is_empty() && failures >= LASTING_FAILURES {
        errors.push(format!(
            "{failures} attempts of {upgrade} in a row have failed. Updates go on, but the cause \
             probably needs you. See {status}."
        ));
    }
    errors.extend(lookup.retagged.as_deref().map(explain_retagged));
    errors.extend(lookup.unverified);
    let next_image = match &action {
        Action::Set(next) | Action::Resume(next) => next,
        Action::Keep | Action::Retry | Action::Pause => image,
    };
    let record = UpdateRecord {
        image: next_image.to_owned(),
        failures,
        paused: action == Action::Pause,
        keeps_kubernetes_minor: before.keeps_kubernetes_minor
            || next_image != image && !may_await_new_minor(image, stage),
        rejected: rejected(upgrade, before.rejected, next_image),
    };
    Plan {
        action,
        reasons,
        record,
        errors,
    }
}

/// Returns `true` if the upgrade has yet to install an image whose tag names its Kubernetes
/// version. An administrator may have chosen a new minor version, and later releases keep that.
fn may_await_new_minor(image: &str, stage: Stage) -> bool {
    let tag = ImageReference::new(image).tag().unwrap_or_default();
    stage != Stage::Completed
        && matches!(tag::read(tag), Reading::Version(tag) if tag.release.minor().is_some())
}

/// Returns why the cluster misses the upgrade's image. The status has the cause and the next step.
fn explain_rollback(upgrade: &Operation) -> String {
    let image = upgrade.image();
    let previous = upgrade
        .status
        .history
        .iter()
        .find(|entry| entry.is_completed() && entry.image != image)
        .map(|entry| {
            // A tag that both images share has moved.
            if ImageReference::new(image).without_digest() == entry.image {
                pinned_image(entry)
            } else {
                entry.image.clone()
            }
        });
    let nodes = &upgrade.status.node_statuses;
    let alternative = if nodes.values().any(NodeStatus::has_failed_for_workloads) {
        " If the workload itself is at fault, repair it or add its namespace to the Helm value \
         nodeop.ignoreWorkloadsIn, and retry the upgrade instead."
    } else {
        ""
    };
    format!(
        "{image} was rolled back, so the cluster misses this release. {}{alternative}\n\
         The next release is still taken automatically. Until then, each run fails, unless you \
         return all nodes to {}.",
        upgrade.message(),
        previous.as_deref().unwrap_or("the previous image")
    )
}

fn explain_bare_tag(upgrade: &Operation) -> String {
    format!(
        "{upgrade} is not retried, because its tag may have moved to an unsigned image. Append the \
         digest to spec.image, or wait for the next release."
    )
}

fn explain_retagged(image: &str) -> String {
    format!(
        "{image} is a higher tag on an earlier image, so it is not installed. Updates go on. \
         Delete that tag, and check who can push to the repository."
    )
}

/// Returns how long an upgrade that has failed on unchanged nodes still has to wait.
fn time_until_retry(upgrade: &Operation, stage: Stage, now: Timestamp) -> Option<SignedDuration> {
    let failed_at = upgrade.status.completion_time.as_ref()?;
    let left = RETRY_DELAY.saturating_sub(now.duration_since(failed_at.0));
    (stage == Stage::FailedUnchanged && left.is_positive()).then_some(left)
}

/// Adds the failed images of the history to those that are `known`. An entry leaves the history
/// only for a new image, so it is enough to do this with each change.
fn rejected(upgrade: &Operation, known: Vec<String>, next_image: &str) -> Vec<String> {
    let mut images: Vec<String> = upgrade
        .status
        .history
        .iter()
        .filter(|entry| entry.result == UpgradeResult::Failed && entry.image != next_image)
        .map(entry_name)
        .filter(|image| !known.contains(image))
        .collect();
    images.extend(known);
    images.truncate(MAX_REJECTED);
    images
}
