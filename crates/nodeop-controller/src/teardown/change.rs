//! What a deletion does about a node that its operation may have changed.
//!
//! The node is released only once a Pod has confirmed or undone the change: before the reboot the
//! Pod cancels it, and after the reboot the Pod verifies it. For an image, the fallback is recorded
//! before that wait. So if the Pod fails or cannot run, or an administrator removes the finalizer,
//! the node keeps `pending-verification`, and its watchdog rejects the image.

use api_types::NodeExt as _;
use api_types::agent::UpgradeCode;
use api_types::nodeop::{CordonOwner, NodeOp, NodeReason, NodeState, NodeStatus, NodeStep};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::Resource as _;
use operator_runtime::api::Result;
use operator_runtime::report::Report;
use workload_rules::placement::has_substitute;

use crate::annotations::claims::{self, Cordon, Owner, claimed_by};
use crate::annotations::marks::{Attempt, Service};
use crate::annotations::node_record::NodeRecord;
use crate::annotations::{verification, writer};
use crate::context::Context;
use crate::node::preconditions::has_rebooted;
use crate::node::unconfirmed::{self, Progress, describe_unresolved, until};
use crate::objects::watchdog::Resolution;
use crate::state::text::sentences;
use crate::state::timeouts::{restore_seconds, verify_seconds};
use crate::workloads::inventory::{self, Ending};

/// Time that Kubernetes needs to report a node as down. A node that is still Ready this long after
/// the deadline of its reboot Pod is not rebooting.
const MAX_REPORT_DELAY: SignedDuration = SignedDuration::from_secs(90);

/// One node of a deleted operation.
#[derive(Clone, Copy)]
pub(super) struct Change<'a> {
    context: &'a Context,
    node_op: &'a NodeOp,
    name: &'a str,
    entry: &'a NodeStatus,
    deleted: Timestamp,
}

/// How far the deletion has got with a change.
pub(super) enum Resolved {
    /// Contains what the deletion waits for.
    Waiting(String),
    Left(Left),
}

/// What a node is left with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Left {
    /// The next operation has to verify the node, and the marks already say so.
    Unverified,
    /// The node boots its running system next.
    CancelledImage,
    VerifiedImage,
    /// The node has gone back to its previous image.
    FellBack,
    /// The image is neither cancelled nor verified.
    FailedImage,
}

impl<'a> Change<'a> {
    pub(super) fn new(
        context: &'a Context,
        node_op: &'a NodeOp,
        name: &'a str,
        entry: &'a NodeStatus,
        deleted: Timestamp,
    ) -> Self {
        Self {
            context,
            node_op,
            name,
            entry,
            deleted,
        }
    }

    fn is_image(&self) -> bool {
        self.node_op.purpose().boots_new_image()
    }

    fn is_claimed(&self, node: &Node) -> bool {
        claimed_by(node) == Some(Owner::from_node_op(self.node_op))
    }

    fn attempt<'b>(&'b self, entry: &'b NodeStatus) -> Attempt<'b> {
        Attempt::new(self.node_op, &self.context.settings, entry)
    }

    /// Records on a changed node what it has if the deletion gets no further.
    pub(super) async fn mark(&self) -> Result<()> {
        let marked = writer::update(self.context, self.name, |record| {
            record.mark_unverified(self.attempt(self.entry));
            if self.is_claimed(record.node()) && self.entry.step != Some(NodeStep::Soaking) {
                let failed = as_failed(record.node(), self.entry);
                record.arm_fallback(self.attempt(&failed), Service::Limited);
            }
        });
        marked.await.map(drop)
    }

    /// Runs the Pod that confirms or cancels the change, if the node needs one. Neither the command
    /// nor a reboot Pod may still run on the node. `has_job` says whether the command may have run.
    pub(super) async fn resolve(&self, has_job: bool) -> Result<Resolved> {
        let Self {
            context,
            node_op,
            name,
            entry,
            ..
        } = *self;
        let nothing = Ok(Resolved::Left(Left::Unverified));
        if !self.is_unconfirmed(has_job) {
            return nothing;
        }
        let node = claims::read_node(context, name).await?;
        let Some(node) = node.filter(|node| self.is_claimed(node)) else {
            return nothing;
        };
        let now = context.requests.now();
        let resolution = resolution(&node, entry);
        let deadline = self.deadline(resolution, now);
        let progress = if now >= deadline {
            Progress::Failed(describe_unresolved(node_op).into())
        } else if may_be_rebooting(&node, entry, now) {
            Progress::Pending("The node may be rebooting.".to_owned())
        } else if self.is_image() && !node.is_ready() {
            // It may come back with either image.
            Progress::Pending("The node is not Ready.".to_owned())
        } else {
            unconfirmed::resolve(context, node_op, &node, resolution).await?
        };
        let (left, text) = match (progress, resolution) {
            (Progress::Pending(cause), _) => {
                let what = match resolution {
                    _ if !self.is_image() => "its change to be confirmed or undone",
                    _ if may_be_rebooting(&node, entry, now) => "its reboot",
                    Resolution::Confirm => "the verification of its new image",
                    Resolution::Cancel => "a Pod to select the running system for the next boot",
                };
                let what = format!("{what}, {}. {cause}", until(deadline));
                let what = what.trim_end_matches([' ', '.']);
                return Ok(Resolved::Waiting(what.to_owned()));
            }
            (Progress::Resolved(text), Resolution::Cancel) => (Left::CancelledImage, text),
            (Progress::Resolved(text), Resolution::Confirm) if self.is_image() => (
                Left::VerifiedImage,
                sentences(["The new image is verified", &text]),
            ),
            (Progress::Resolved(text), Resolution::Confirm) => (Left::VerifiedImage, text),
            (Progress::FellBack(why), _) => (Left::FellBack, why.to_string()),
            (Progress::Failed(why), _) => match verification::fallback(&node) {
                Some(fallback) if self.is_image() => {
                    let fallback = fallback.to_status().describe(name);
                    (Left::FailedImage, sentences([&*why.cause, &fallback]))
                }
                _ => (Left::FailedImage, why.to_string()),
            },
        };
        let message = format!("{name}: {text}");
        let report: Report = if matches!(left, Left::CancelledImage | Left::VerifiedImage) {
            Report::normal("ChangeResolved", message)
        } else {
            Report::warning("ChangeFailed", message)
        };
        let regarding = node_op.object_ref(&());
        context.requests.publish(regarding, "Delete", report).await;
        if self.is_image() {
            Ok(Resolved::Left(left))
        } else {
            nothing
        }
    }

    fn is_unconfirmed(&self, has_job: bool) -> bool {
        let entry = self.entry;
        if self.is_image() {
            return has_job && entry.step != Some(NodeStep::Soaking);
        }
        // The Job may exist before the status says so, unless the API server rejects it.
        let may_have_job = entry.step.is_some_and(NodeStep::may_run_command)
            && entry.reason != Some(NodeReason::PodRejected);
        self.node_op.spec.fallback_after_seconds.is_some()
            && (entry.internal.unconfirmed.is_some() || may_have_job)
    }

    /// The status entries of a deleted operation are no longer updated, so the timeout counts from
    /// the deletion. That of an image is short, and starts only when its Pod can be created.
    fn deadline(&self, resolution: Resolution, now: Timestamp) -> Timestamp {
        let mut start = self.deleted;
        if self.is_image() {
            if let Ok(leads_since) = now.checked_sub(self.context.leads_since.elapsed()) {
                start = start.max(leads_since);
            }
            if self.entry.step == Some(NodeStep::Rebooting)
                && let Some(not_after) = &self.entry.internal.reboot_not_after
                && let Ok(reported_at) = not_after.0.checked_add(MAX_REPORT_DELAY)
            {
                start = start.max(reported_at);
            }
        }
        let seconds = match resolution {
            _ if !self.is_image() => restore_seconds(&self.node_op.spec),
            Resolution::Confirm => verify_seconds(&self.node_op.spec),
            Resolution::Cancel => self.context.pod_start_seconds,
        };
        start
            .checked_add(SignedDuration::from_secs(seconds))
            .unwrap_or(start)
    }

    /// Releases a changed node. Unless its image is cancelled, the node keeps its recorded
    /// workloads: the operation may have broken them, and the next one has to wait for them.
    pub(super) fn release(&self, record: &mut NodeRecord<'_>, left: Left) -> Option<CordonOwner> {
        let mut failed = as_failed(record.node(), self.entry);
        let mut ending = Ending::Failed;
        match left {
            _ if !self.is_claimed(record.node()) => {}
            Left::Unverified => {}
            Left::CancelledImage => {
                record.cancel_image(self.attempt(self.entry));
                ending = Ending::Interrupted;
            }
            Left::VerifiedImage => record.keep_image(),
            Left::FellBack | Left::FailedImage => {
                failed.report = (left == Left::FellBack).then(|| UpgradeCode::FellBack.to_string());
                record.fail(self.attempt(&failed), Service::Limited);
            }
        }
        let falls_back = self.is_image() && verification::fallback(record.node()).is_some();
        let cordon = if falls_back
            && has_substitute(&self.context.nodes(), self.name, Node::is_schedulable)
        {
            Cordon::Keep
        } else {
            Cordon::RemoveOwn
        };
        inventory::release(record, &Owner::from_node_op(self.node_op), cordon, ending)
    }
}

/// Returns the entry that the node would have if it failed now.
fn as_failed(node: &Node, entry: &NodeStatus) -> NodeStatus {
    let mut failed = entry.clone();
    failed.state = Some(if resolution(node, entry) == Resolution::Confirm {
        NodeState::Unverified
    } else if entry.step.is_some_and(NodeStep::has_finished_command) {
        NodeState::NotRebooted
    } else {
        NodeState::Changed
    });
    if failed.state == Some(NodeState::Unverified)
        && !entry.step.is_some_and(NodeStep::has_finished_reboot)
    {
        failed.step = Some(NodeStep::Verifying);
        failed.since = node.readiness_since().map(Time).or(failed.since);
    }
    failed
}

/// Only a change whose command has succeeded, and with which the node has booted, may stay.
fn resolution(node: &Node, entry: &NodeStatus) -> Resolution {
    let has_booted = match entry.step {
        Some(NodeStep::AwaitingReboot | NodeStep::Rebooting) => has_rebooted(node, entry),
        step => step.is_some_and(NodeStep::has_finished_reboot),
    };
    if has_booted && entry.pending_failure().is_none() {
        Resolution::Confirm
    } else {
        Resolution::Cancel
    }
}

pub(super) fn may_be_rebooting(node: &Node, entry: &NodeStatus, now: Timestamp) -> bool {
    let not_after = entry.internal.reboot_not_after.as_ref();
    let would_be_down = not_after.is_none_or(|time| now.duration_since(time.0) >= MAX_REPORT_DELAY);
    entry.step == Some(NodeStep::Rebooting)
        && !has_rebooted(node, entry)
        && (!node.is_ready() || !would_be_down)
}
