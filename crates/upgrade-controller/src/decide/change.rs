//! Decides what an edit of a NodeOpUpgrade does. Pure.
//!
//! Every field of an upgrade can be edited at any time, but a NodeOp that has started cannot change
//! its image, its commands or its nodes. Some edits therefore need a new NodeOp. That has a cost:
//! deleting the old NodeOp deletes its logs and resets its count of failures, and restarting a
//! finished upgrade may install an old image again.
//!
//! `status.accepted` stores the spec and the retry annotation that the controller last accepted.
//! [`Edit`] compares the current spec with the stored spec, and names the most far-reaching
//! difference. [`Change::classify`] combines that difference with the state of the upgrade.
//! `docs/decisions/upgrades.md` shows the outcome as a table.
//!
//! For example, an upgrade to v2 has finished node `a`, and is rebooting node `b`. If an
//! administrator raises `concurrency`, the controller patches the NodeOp ([`Change::InPlace`]). If
//! the administrator adds a pull Secret, the controller stops the NodeOp, waits for `b`, saves the
//! results of both nodes, and creates a new NodeOp for the remaining nodes ([`Change::Replace`]).
//! If `b` fails its verification in the meantime, `hold::for_failure` records that in
//! `status.accepted.deferral`. The old NodeOp then stays, no further node starts, and the edit
//! waits for a retry or a new image ([`Change::Held`]). Had the upgrade already completed, without
//! `includeNewNodes`, no node would need the Secret, so the edit would wait as well
//! ([`Change::Deferred`]).
//!
//! Three things must stay true. First, once a node has failed after its command had started, only a
//! retry or a new image replaces the NodeOp (G10). Second, a finished upgrade that a later upgrade
//! has superseded runs again only for a retry or a new image, because it would undo the later
//! upgrade (G11). Third, an edit that waits is not lost: `status.accepted.spec` keeps the old spec,
//! so the next attempt still sees the difference.

use api_types::conditions::Reason;
use api_types::names::ANNOTATION_RETRY_NODES;
use api_types::nodeop::NodeStatus;
use api_types::nodeopupgrade::{
    AcceptedRequest, Deferral, NodeOpUpgrade, NodeOpUpgradeSpec, UpgradePhase,
};
use api_types::rollout::Rollout;
use kube::ResourceExt as _;

use crate::status::is_terminal;

/// What the spec and the retry annotation ask of the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// No edit, or an edit that needs no new NodeOp.
    InPlace,
    /// An edit that does not restart a finished upgrade (G11). Otherwise, one commit that adds a
    /// pull Secret to the upgrades of all past versions would run them all again.
    Deferred,
    /// An edit that waits for a retry or a new image, because replacing the NodeOp would delete the
    /// logs of a failed node (G10).
    Held,
    /// An edit that continues the attempt with a new NodeOp.
    Replace,
    /// A new attempt with the same image.
    Retry,
    /// A new attempt with another image, or the first attempt.
    NewImage,
}

impl Change {
    /// Classifies the current request of an upgrade.
    pub(super) fn classify(upgrade: &NodeOpUpgrade) -> Self {
        let Some(status) = &upgrade.status else {
            return Self::NewImage;
        };
        let has_finished = is_terminal(status);
        let Some(accepted) = &status.accepted else {
            // Upgrades finished by the Go operator stay finished. Otherwise, the objects for all
            // previous versions would run again.
            return if has_finished {
                Self::InPlace
            } else {
                Self::NewImage
            };
        };
        // A restored upgrade no longer knows which nodes have failed or were rolled back, so it
        // does not assume that any node is left to upgrade.
        let is_restored = status
            .conditions
            .iter()
            .any(|condition| condition.reason == Reason::Restored);
        let has_nodes_left = !is_restored
            && (status.phase != Some(UpgradePhase::Completed)
                || upgrade.spec.rollout.include_new_nodes);
        // If the upgrade has failed, but no node failed after its command had started, new drain
        // options or timeouts may let the nodes pass, so such an edit restarts the upgrade. An
        // unfinished upgrade without a NodeOp may be in the middle of that restart, which has to
        // continue.
        let repeats_steps = if has_finished {
            status.phase == Some(UpgradePhase::Failed)
                && !status
                    .node_statuses
                    .values()
                    .any(NodeStatus::has_failed_after_command)
        } else {
            status.node_op_name.is_none()
        };
        let is_superseded = accepted.superseded_by.is_some();
        match Edit::since(accepted, upgrade) {
            Edit::Image => Self::NewImage,
            _ if is_retry(upgrade, accepted) => Self::Retry,
            _ if accepted.deferral == Some(Deferral::NodeFailed) => Self::Held,
            Edit::Pacing => Self::InPlace,
            Edit::Steps if !repeats_steps => Self::InPlace,
            Edit::ForceRemoved if has_finished && (is_superseded || !has_nodes_left) => {
                Self::InPlace
            }
            _ if has_finished && is_superseded => Self::Deferred,
            Edit::Steps | Edit::Command if has_finished && !has_nodes_left => Self::Deferred,
            Edit::Steps
            | Edit::ForceRemoved
            | Edit::Command
            | Edit::Selector
            | Edit::Installation => Self::Replace,
        }
    }
}

/// The most far-reaching difference between two specs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Edit {
    /// No difference, or only in fields that never restart an upgrade, such as `paused`,
    /// `concurrency` and `activeDeadlineSeconds`.
    Pacing,
    /// The timeouts and options of the steps around the command.
    Steps,
    /// `force` is switched off, which matters only to the nodes that are left.
    ForceRemoved,
    /// How the image is pulled, checked and written.
    Command,
    /// Which nodes are upgraded.
    Selector,
    /// What is installed from the image.
    Installation,
    /// The image.
    Image,
}

impl Edit {
    /// Compares the spec of an upgrade with the accepted one.
    pub(super) fn since(accepted: &AcceptedRequest, upgrade: &NodeOpUpgrade) -> Self {
        // Only an edit changes the generation, so an operator release with different defaults does
        // not start a rollout.
        if upgrade.metadata.generation == Some(accepted.generation) && accepted.deferral.is_none() {
            return Self::Pacing;
        }
        accepted
            .parsed_spec()
            .map_or(Self::Image, |before| Self::between(&before, &upgrade.spec))
    }

    /// Compares two specs. The destructuring is exhaustive, so that a new field cannot be
    /// overlooked.
    fn between(before: &NodeOpUpgradeSpec, after: &NodeOpUpgradeSpec) -> Self {
        let NodeOpUpgradeSpec {
            image,
            force,
            exclude_paths,
            upgrade_active,
            upgrade_recovery,
            node_selector,
            image_pull_secrets,
            allow,
            debug,
            fallback_after_seconds,
            drain_options,
            reboot_timeout_seconds,
            verify_timeout_seconds,
            uncordon_on_failure,
            pod_resources,
            paused: _,
            rollback_on_failure: _,
            concurrency: _,
            stop_on_failure: _,
            active_deadline_seconds: _,
            job_ttl_seconds_after_finished: _,
            rollout:
                Rollout {
                    before_first_node,
                    after_last_node: _,
                    maintenance_windows: _,
                    max_failures: _,
                    min_ready_seconds: _,
                    workload_timeout_seconds: _,
                    health_checks: _,
                    include_new_nodes: _,
                },
        } = before;
        if *image != after.image {
            Self::Image
        } else if (after.force && !force)
            || *exclude_paths != after.exclude_paths
            || *upgrade_active != after.upgrade_active
            || *upgrade_recovery != after.upgrade_recovery
        {
            Self::Installation
        } else if *node_selector != after.node_selector {
            Self::Selector
        } else if *image_pull_secrets != after.image_pull_secrets
            || *allow != after.allow
            || *debug != after.debug
            || *fallback_after_seconds != after.fallback_after_seconds
        {
            Self::Command
        } else if *force != after.force {
            Self::ForceRemoved
        } else if *drain_options != after.drain_options
            || *reboot_timeout_seconds != after.reboot_timeout_seconds
            || *verify_timeout_seconds != after.verify_timeout_seconds
            || *uncordon_on_failure != after.uncordon_on_failure
            || *pod_resources != after.pod_resources
            || *before_first_node != after.rollout.before_first_node
        {
            Self::Steps
        } else {
            Self::Pacing
        }
    }

    /// Returns `true` if the edit does not change what is installed, so that finished nodes need no
    /// second upgrade.
    pub(super) fn keeps_installation(self) -> bool {
        match self {
            Self::Pacing | Self::Steps | Self::ForceRemoved | Self::Command | Self::Selector => {
                true
            }
            Self::Installation | Self::Image => false,
        }
    }
}

/// Returns `true` if the retry annotation has a new value.
pub(super) fn is_retry(upgrade: &NodeOpUpgrade, accepted: &AcceptedRequest) -> bool {
    let value = upgrade.annotations().get(ANNOTATION_RETRY_NODES);
    value.is_some() && value != accepted.retry.as_ref()
}
