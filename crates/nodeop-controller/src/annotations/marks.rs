//! Annotations that record on a Node what an upgrade has left there without succeeding. They are on
//! the Node because the upgrade, and with it its status, may be deleted.
//!
//! - `unverified`: the command may have run, but no verification has passed since. Even if a
//!   preflight finds that the node is up to date, the node has to be verified. The next successful
//!   upgrade removes the mark. `commands` has the same for a user's NodeOp.
//! - `next-boot`: the next reboot may start an image that was not verified. The sweep removes the
//!   mark after that reboot.
//! - `failed-system`: the node has booted the image, and has failed with it. `repair` reads the
//!   mark, and the success of any operation that reboots removes it.
//!
//! The transitions of `pending-verification` are here too, and `verification` explains that
//! annotation. Pure.

use api_types::NodeExt as _;
use api_types::conditions::Reason;
use api_types::names::{
    ANNOTATION_FAILED_SYSTEM, ANNOTATION_NEXT_BOOT, ANNOTATION_PENDING_VERIFICATION,
    ANNOTATION_UNVERIFIED,
};
use api_types::next_boot::{Installation, NextBoot};
use api_types::nodeop::{NodeOp, NodeReason, NodeState, NodeStatus, NodeStep, Recheck};
use api_types::nodeopupgrade::upgrade_name;
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use operator_runtime::report::Report;

use crate::annotations::claims::{Owner, claimed_by, cordoned_by, is_same_node};
use crate::annotations::node_record::NodeRecord;
use crate::annotations::verification::{self, Fallback, PendingVerification, Review};
use crate::objects::{BuildSettings, image_name};
use crate::state::observed::annotation;
use crate::state::system::{failed_system, runs_failed_system, versions_hash};

/// What an operation has done on one node.
#[derive(Clone, Copy)]
pub(crate) struct Attempt<'a> {
    node_op: &'a NodeOp,
    image: &'a str,
    entry: &'a NodeStatus,
}

impl<'a> Attempt<'a> {
    pub(crate) fn new(
        node_op: &'a NodeOp,
        settings: &'a BuildSettings,
        entry: &'a NodeStatus,
    ) -> Self {
        Self {
            node_op,
            image: image_name(node_op, settings),
            entry,
        }
    }
}

/// Whether a failed node is given Pods that could run elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Service {
    /// The node is uncordoned although other nodes could take its Pods.
    Resumed,
    /// The node stays cordoned, or is uncordoned because its Pods have no other node.
    Limited,
}

impl NodeRecord<'_> {
    /// Tells the watchdog that `owner` is going to install an image and to verify it. The fallback
    /// from an earlier image stays in force until that image is replaced.
    pub(crate) fn announce_verification(&mut self, owner: &Owner) {
        if PendingVerification::from_node(self.node()).is_none() {
            self.restart_verification(owner);
        }
    }

    /// Forgets the fallback from an earlier image, which the command of `owner` has just replaced
    /// together with its watchdog. The new image is not verified either, so the annotation stays.
    pub(crate) fn forget_fallback(&mut self, owner: &Owner) {
        if verification::fallback(self.node()).is_some() {
            self.restart_verification(owner);
        }
    }

    fn restart_verification(&mut self, owner: &Owner) {
        self.set_pending(&PendingVerification::new(owner.to_string(), self.node()));
    }

    fn set_pending(&mut self, pending: &PendingVerification) {
        let value = pending.to_annotation();
        self.annotate(ANNOTATION_PENDING_VERIFICATION, Some(value));
    }

    /// Lets the watchdog keep the image that the node runs.
    pub(crate) fn keep_image(&mut self) {
        self.annotate(ANNOTATION_PENDING_VERIFICATION, None);
    }

    /// Like [`keep_image`](Self::keep_image), after a success of this NodeOp. A user's command does
    /// not check what the node boots next, so its success says nothing about an unbooted image.
    pub(crate) fn accept_system(&mut self, node_op: &NodeOp) {
        if !node_op.purpose().is_user_change() || !verification::awaits_boot(self.node()) {
            self.keep_image();
        }
    }

    /// Records that a Pod has selected the running system for the next boot.
    pub(crate) fn cancel_image(&mut self, attempt: Attempt<'_>) {
        let node = self.node();
        if claimed_by(node) != Some(Owner::from_node_op(attempt.node_op)) {
            return;
        }
        // The two marks came together, unless the running system has failed too.
        let is_of_image = NextBoot::from_node(node)
            .is_some_and(|mark| mark.installation != Installation::FellBack);
        if is_of_image && !runs_failed_system(node) {
            self.annotate(ANNOTATION_UNVERIFIED, None);
        }
        self.annotate(ANNOTATION_NEXT_BOOT, None);
        self.keep_image();
    }

    /// Records what a failed operation leaves on the node, and returns the node's fallback. This
    /// comes before the release.
    pub(crate) fn fail(&mut self, attempt: Attempt<'_>, service: Service) -> Option<Fallback> {
        if attempt.entry.internal.is_undone {
            let is_ours = claimed_by(self.node()) == Some(Owner::from_node_op(attempt.node_op));
            self.cancel_image(attempt);
            // The failure itself still counts, so the node succeeds only by a verification.
            let reason = attempt
                .entry
                .pending_failure()
                .map(|failure| failure.reason);
            if is_ours
                && reason != Some(NodeReason::Replaced)
                && let Some(upgrade) = upgrade(attempt.node_op)
            {
                self.annotate(ANNOTATION_UNVERIFIED, Some(upgrade));
            }
        }
        if !attempt.entry.state.is_some_and(NodeState::is_changed) {
            return None;
        }
        let fallback = self.arm_fallback(attempt, service);
        self.mark_unverified(attempt);
        fallback
    }

    /// Marks a node on which the command may have run, and which has failed, is being released, or
    /// waits for its reboot without a deadline.
    pub(crate) fn mark_unverified(&mut self, attempt: Attempt<'_>) {
        let Attempt { node_op, entry, .. } = attempt;
        let node = self.node();
        // Do not mark a node that has been released, because another upgrade may have verified it
        // since.
        let is_ours = entry.internal.recheck.is_some()
            || claimed_by(node) == Some(Owner::from_node_op(node_op));
        if !is_ours || !is_same_node(node, entry) {
            return;
        }
        let Some(upgrade) = upgrade(node_op) else {
            self.mark_command(node_op, boot_of_command(node, entry));
            return;
        };
        let next_boot = installation(node, entry).map(|installation| NextBoot {
            image: attempt.image.to_owned(),
            boot_id: node.boot_id().unwrap_or_default().to_owned(),
            upgrade: upgrade.clone(),
            installation,
        });
        if has_failed_with_image(entry) {
            self.annotate(ANNOTATION_FAILED_SYSTEM, Some(failed_system(node)));
        }
        self.annotate(ANNOTATION_UNVERIFIED, Some(upgrade));
        match next_boot {
            Some(next_boot) => self.set_next_boot(&next_boot, node_op.uid().unwrap_or_default()),
            None => self.annotate(ANNOTATION_NEXT_BOOT, None),
        }
    }

    /// Sets the mark, and publishes it as an Event. Events with different keys are not merged.
    fn set_next_boot(&mut self, next_boot: &NextBoot, key: String) {
        if NextBoot::from_node(self.node()).as_ref() != Some(next_boot) {
            self.annotate(ANNOTATION_NEXT_BOOT, Some(next_boot.to_annotation()));
            self.announce(Report {
                key,
                ..Report::warning(Reason::NextBoot.as_str(), format!("The node {next_boot}."))
            });
        }
    }

    /// Decides whether a node on which an upgrade has failed falls back.
    pub(crate) fn arm_fallback(
        &mut self,
        attempt: Attempt<'_>,
        service: Service,
    ) -> Option<Fallback> {
        let Attempt { node_op, entry, .. } = attempt;
        let node = self.node();
        if !node_op.purpose().boots_new_image() || !is_same_node(node, entry) {
            return None;
        }
        // Without the annotation, the node has been verified, or an administrator keeps the image.
        let before = PendingVerification::from_node(node)?;
        let has_tried_image = matches!(entry.state, Some(NodeState::Down | NodeState::Unverified));
        let is_unbooted =
            !has_tried_image && !entry.step.is_some_and(NodeStep::has_finished_reboot);
        let may_fall_back = !entry.has_fallen_back()
            && (is_unbooted || has_tried_image && service == Service::Limited);
        if may_fall_back && before.fallback.is_some() {
            // The node was only verified again, or an earlier pass has recorded the failure.
            return before.fallback;
        }
        // A Job that has not succeeded may have armed the watchdog all the same.
        let watchdog = if !may_fall_back {
            None
        } else if entry.step.is_some_and(NodeStep::has_finished_command) {
            entry.internal.watchdog
        } else {
            verification::expected_watchdog(node_op, None)
        };
        let Some(watchdog) = watchdog else {
            self.keep_image();
            return None;
        };
        let ready_since = match entry.state {
            Some(NodeState::Unverified) => entry.since.as_ref().map(|since| since.0),
            _ => None,
        };
        let fallback = Fallback {
            image: attempt.image.to_owned(),
            seconds: watchdog.seconds,
            is_assumed: watchdog.assumed,
            boot_id: String::new(),
            versions: ready_since.map(|_| versions_hash(node)),
            time: None,
            has_foreign_cordon: node.is_cordoned() && cordoned_by(node).is_none(),
        };
        let mut fallback = fallback.in_current_boot(node, ready_since);
        // A power cut may have started the image already, which `review` then notices.
        if is_unbooted && let Some(boot) = &entry.internal.boot_id {
            fallback.boot_id.clone_from(boot);
        }
        let after = PendingVerification {
            operation: Owner::from_node_op(node_op).to_string(),
            fallback: Some(fallback),
            ..before
        };
        self.set_pending(&after);
        after.fallback
    }

    /// Marks a node that fails after it had completed, and so has no claim.
    pub(crate) fn fail_after_success(&mut self, node_op: &NodeOp) {
        if let Some(upgrade) = upgrade(node_op) {
            self.annotate(ANNOTATION_UNVERIFIED, Some(upgrade));
            self.annotate(ANNOTATION_FAILED_SYSTEM, Some(failed_system(self.node())));
        }
        self.mark_command(node_op, None);
    }

    /// Marks a node that has fallen back after it had completed.
    pub(crate) fn fall_back_after_success(&mut self, attempt: Attempt<'_>) {
        let Some(upgrade) = upgrade(attempt.node_op) else {
            return;
        };
        let next_boot = NextBoot {
            image: attempt.image.to_owned(),
            boot_id: self.node().boot_id().unwrap_or_default().to_owned(),
            upgrade: upgrade.clone(),
            installation: Installation::FellBack,
        };
        self.annotate(ANNOTATION_UNVERIFIED, Some(upgrade));
        self.set_next_boot(&next_boot, attempt.node_op.uid().unwrap_or_default());
    }

    /// Removes the marks from a node on which an operation that disrupts nodes has succeeded.
    pub(crate) fn succeed(&mut self, attempt: Attempt<'_>) {
        let Attempt { node_op, entry, .. } = attempt;
        if !is_same_node(self.node(), entry) {
            return;
        }
        // An operation that only cordons has no verification, but it removes the cordon.
        if verification::fallback(self.node()).is_some() {
            self.accept_system(node_op);
        }
        self.clear_command(node_op);
        self.watch_for_fallback(node_op, entry);
        let is_marked =
            entry.internal.recheck == Some(Recheck::AfterFailure) || is_unverified(self.node());
        let is_repaired = is_marked && upgrade(node_op).is_some();
        if is_repaired {
            self.annotate(ANNOTATION_UNVERIFIED, None);
        }
        // A node whose fallback was permanent already has not rebooted in its rollback, so its mark
        // still applies.
        if is_repaired || node_op.purpose().is_rollback() {
            self.annotate(ANNOTATION_NEXT_BOOT, None);
        }
        if node_op.spec.reboot_on_success {
            self.annotate(ANNOTATION_FAILED_SYSTEM, None);
        }
    }

    /// Brings the marks up to date with what the node has done since they were set.
    pub(crate) fn review(&mut self) {
        if !self.is_readable() {
            return;
        }
        if NextBoot::from_node(self.node()).is_none() {
            self.annotate(ANNOTATION_NEXT_BOOT, None);
        }
        self.end_expired_watch();
        let node = self.node();
        let Some(pending) = PendingVerification::from_node(node) else {
            return;
        };
        let is_claimed = claimed_by(node).is_some();
        let review = match &pending.fallback {
            Some(fallback) => {
                verification::review(node, fallback, &pending.previous, self.read_time())
            }
            None if is_claimed => Review::Unchanged,
            None => Review::Cancelled,
        };
        match review {
            Review::Unchanged => {}
            // The operation with the claim may have caused the reboot, and verifies the node after
            // it.
            Review::Restarted(_) | Review::FellBack if is_claimed => {}
            Review::Cancelled => self.keep_image(),
            Review::Restarted(fallback) => self.set_pending(&PendingVerification {
                fallback: Some(fallback),
                ..pending
            }),
            Review::FellBack => {
                let upgrade = Owner::parse(&pending.operation).map(|owner| owner.display());
                let image = pending.fallback.map(|fallback| fallback.image);
                let next_boot = NextBoot {
                    image: image.unwrap_or_default(),
                    boot_id: node.boot_id().unwrap_or_default().to_owned(),
                    upgrade: upgrade.unwrap_or_default(),
                    installation: Installation::FellBack,
                };
                self.keep_image();
                self.annotate(ANNOTATION_FAILED_SYSTEM, None);
                self.set_next_boot(&next_boot, pending.operation);
            }
        }
    }
}

/// Returns the upgrade that this NodeOp belongs to, as `namespace/name`. Returns `None` for the
/// NodeOps of the recovery system and of a rollback, which leave no marks.
fn upgrade(node_op: &NodeOp) -> Option<String> {
    if !node_op.purpose().boots_new_image() {
        return None;
    }
    let name = upgrade_name(node_op)?;
    Some(format!("{}/{name}", node_op.namespace()?))
}

/// Returns `true` if the node has booted the image and failed with it. Waiting for workloads counts
/// as a failure here, because an administrator who sees broken workloads may delete the upgrade
/// before the timeout.
fn has_failed_with_image(entry: &NodeStatus) -> bool {
    let has_failed = entry.state.is_some() || entry.reason == Some(NodeReason::WorkloadsNotReady);
    has_failed && entry.step.is_some_and(NodeStep::has_finished_reboot) && !entry.has_fallen_back()
}

/// Returns why the next reboot may start the image. Returns `None` if the node has rebooted into it
/// already.
fn installation(node: &Node, entry: &NodeStatus) -> Option<Installation> {
    if entry.has_fallen_back() {
        return Some(Installation::FellBack);
    }
    if !entry.step.is_some_and(NodeStep::has_finished_command) {
        // The command may have been interrupted, and the Job repeats it after a reboot.
        return Some(Installation::Interrupted);
    }
    let is_same_boot =
        entry.internal.boot_id.is_none() || entry.internal.boot_id.as_deref() == node.boot_id();
    (!entry.step.is_some_and(NodeStep::has_finished_reboot) && is_same_boot)
        .then_some(Installation::Finished)
}

/// Returns the boot in which the command has run, unless the node is known to have left it.
fn boot_of_command(node: &Node, entry: &NodeStatus) -> Option<String> {
    let current = || node.boot_id().map(str::to_owned);
    match entry.step {
        Some(step) if step.has_finished_reboot() => None,
        Some(step) if step.has_finished_command() => {
            entry.internal.boot_id.clone().or_else(current)
        }
        // The Job may have repeated the command after a reboot.
        _ => current(),
    }
}

/// Returns `true` if an upgrade has changed the node without succeeding.
pub(crate) fn is_unverified(node: &Node) -> bool {
    annotation(node, ANNOTATION_UNVERIFIED).is_some()
}

/// Returns `true` if the operation has to verify a node that is up to date, because an earlier one
/// has left its cordon or its mark there.
pub(crate) fn needs_verification(node_op: &NodeOp, node: &Node) -> bool {
    // An automatic rollback selects only nodes that have failed. Any other operation heeds only the
    // mark that its success removes.
    node_op.purpose().is_automatic_rollback()
        || cordoned_by(node).is_some()
        || (is_unverified(node) && upgrade(node_op).is_some())
        || (NextBoot::from_node(node).is_some() && node_op.purpose().is_rollback())
}

#[cfg(test)]
mod tests;
