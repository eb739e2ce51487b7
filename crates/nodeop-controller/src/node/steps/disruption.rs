//! Makes the preconditions of a command or a reboot hold: claims, cordons and drains the node.

use std::sync::Arc;

use api_types::NodeExt as _;
use api_types::next_boot::{Installation, NextBoot};
use api_types::nodeop::{NodeReason, NodeStatus, NodeStep, RebootStatus};
use health_checks::Health;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use operator_runtime::api::{Result, unless_changed};
use parking_lot::Mutex;
use workload_rules::record::RecordedWorkloads;
use workload_rules::wait::before_command::DrainState;

use super::pods::node_not_ready;
use super::{Resolved, preflight};
use crate::annotations::claims::{self, Cordon, Scheduling, claimed_by};
use crate::annotations::marks::Attempt;
use crate::annotations::writer;
use crate::drain::{self, Drain, DrainPlan, Waves};
use crate::node::control_plane;
use crate::node::preconditions::{self, Check, NodeAction, Unmet};
use crate::observe::admission;
use crate::observe::capacity::other_nodes_not_ready;
use crate::observe::owning_upgrade::Hold;
use crate::observe::reconcile_context::{EarlierNode, ReconcileContext};
use crate::state::entry::{StepOutcome, role, set_warning};
use crate::state::explanation::Explanation;
use crate::state::reason::{FailureReason, WaitReason};
use crate::state::{stall, timeouts};
use crate::workloads::fail_nodes::{Afterward, StepVerdict};
use crate::workloads::inventory::{self, Ending};
use crate::workloads::{
    healed_nodes, pdb_lock, replacements, resources, shortfall, taints_and_devices,
};

/// Maximum number of precondition checks in one call. A claim is followed by another check, and may
/// hit a conflict.
const MAX_CHECKS: usize = 3;

/// Prepares the node for its command.
pub(super) async fn draining(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
    resolved: &Mutex<Resolved>,
) -> Result<StepVerdict> {
    let name = node.name_any();
    if reconcile.is_replaced {
        return Ok(StepVerdict::Own(replaced("before its command started")));
    }
    if is_held_back(reconcile, &name, entry) || reconcile.is_window_closed() {
        return Ok(StepVerdict::Own(
            start_over(reconcile, &name, entry, None).await?,
        ));
    }
    entry.internal.yielded_to = None;
    if only_awaits_replacements(reconcile, node, entry)
        && let Some(message) = replacements::poll(reconcile, node, entry, DrainState::Done).await?
    {
        let wait = StepOutcome::wait(WaitReason::WorkloadsNotReady, message);
        return Ok(StepVerdict::Own(wait));
    }

    let (replacements_outcome, otherwise) = if replacements::is_in_trial(entry) {
        let outcome = replacements::advance(reconcile, node, entry, DrainState::HeldUp).await?;
        (outcome, StepOutcome::InProgress)
    } else {
        match satisfy_preconditions(reconcile, &name, entry, NodeAction::Command).await? {
            Preparation::Done(live) => (
                replacements::advance(reconcile, &live, entry, DrainState::Done).await?,
                StepOutcome::Next(NodeStep::Starting),
            ),
            Preparation::Evicting(live, drain) => (
                replacements::advance(reconcile, &live, entry, drain.state).await?,
                drain.outcome(),
            ),
            // The drain may have evicted the admission webhook that has to admit the Job's Pod.
            Preparation::Pending(wait @ StepOutcome::Wait(WaitReason::PodRejected, _))
                if entry.internal.claim_time.is_some() =>
            {
                let held_up = DrainState::HeldUp;
                (
                    replacements::advance(reconcile, node, entry, held_up).await?,
                    wait,
                )
            }
            Preparation::Pending(outcome) => (replacements::Outcome::Proceed, outcome),
        }
    };
    let must_yield = matches!(otherwise, StepOutcome::Wait(..))
        && reconcile
            .stalled_for
            .as_ref()
            .is_some_and(|first| *first != name)
        && stall::is_stalled(entry, reconcile.now);
    let outcome = match replacements_outcome {
        replacements::Outcome::Fail(suspects) => {
            return Ok(StepVerdict::FailOthers(suspects, Afterward::StartOver));
        }
        replacements::Outcome::Wait(message) => {
            StepOutcome::wait(WaitReason::WorkloadsNotReady, message)
        }
        replacements::Outcome::YieldTo(first) => start_over(reconcile, &name, entry, first).await?,
        replacements::Outcome::Proceed if must_yield => {
            start_over(reconcile, &name, entry, reconcile.stalled_for.clone()).await?
        }
        replacements::Outcome::Proceed if otherwise == StepOutcome::Next(NodeStep::Starting) => {
            after_drain(reconcile, node, entry, resolved).await?
        }
        replacements::Outcome::Proceed => otherwise,
    };
    Ok(StepVerdict::Own(outcome))
}

/// Returns the next step of a node that is empty.
async fn after_drain(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
    resolved: &Mutex<Resolved>,
) -> Result<StepOutcome> {
    if entry.internal.is_preflight_pending {
        match preflight::preflight(reconcile, node, entry, resolved).await? {
            StepOutcome::Next(NodeStep::Waiting) => entry.internal.is_preflight_pending = false,
            StepOutcome::InProgress => {
                let message = "Pulling images. The node had no room for that before its drain.";
                return Ok(StepOutcome::wait(WaitReason::Draining, message));
            }
            outcome => return Ok(outcome),
        }
    }
    if !entry.internal.skips_command {
        return Ok(StepOutcome::Next(NodeStep::Starting));
    }
    entry.internal.boot_id = claims::read_boot_id(reconcile.context, &node.name_any()).await?;
    entry.reboot_status = Some(RebootStatus::Pending);
    Ok(StepOutcome::Next(NodeStep::AwaitingReboot))
}

/// Returns `true` if the node has to give up its slot because a gate is closed or the operation has
/// stopped. A claimed node continues, unless the operation has stopped and a node has failed after
/// its command: the command itself may then be at fault.
fn is_held_back(reconcile: &ReconcileContext<'_>, name: &str, entry: &NodeStatus) -> bool {
    if entry.internal.claim_time.is_none() {
        return reconcile.has_stopped || reconcile.holds_back(name);
    }
    reconcile.has_stopped
        && reconcile
            .recorded_entries()
            .any(|other| other.has_failed_after_command() || other.pending_failure().is_some())
}

/// Returns `true` if the node is empty, and the caches show no reason to check its preconditions
/// again before its replacements are Ready.
fn only_awaits_replacements(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &NodeStatus,
) -> bool {
    entry.reason == Some(NodeReason::WorkloadsNotReady)
        && !replacements::is_in_trial(entry)
        && entry
            .internal
            .replacements
            .as_ref()
            .is_some_and(|wait| wait.drained)
        && reconcile.earlier_node.is_none()
        && node.is_cordoned()
        && !node.is_protected()
        && node.is_ready()
}

/// Releases the node and resets its timers, so that its next drain has the full timeouts. `first`
/// is the node that it yields to, if any.
pub(super) async fn start_over(
    reconcile: &ReconcileContext<'_>,
    name: &str,
    entry: &mut NodeStatus,
    first: Option<String>,
) -> Result<StepOutcome> {
    let outcome = give_up_slot(reconcile, name, entry, NodeStep::Waiting).await?;
    entry.internal.yielded_to = first;
    entry.internal.timers = None;
    Ok(outcome)
}

/// Whether the preconditions of an action hold.
pub(super) enum Preparation {
    /// The preconditions hold. Contains the Node as it was just read.
    Done(Box<Node>),
    /// Pods still have to leave the node. Contains the Node too.
    Evicting(Box<Node>, Drain),
    /// Another precondition does not hold. Contains the outcome of the step.
    Pending(StepOutcome),
}

/// Checks the preconditions of an action, and claims, cordons or drains the node if they require
/// it.
pub(super) async fn satisfy_preconditions(
    reconcile: &ReconcileContext<'_>,
    name: &str,
    entry: &mut NodeStatus,
    action: NodeAction,
) -> Result<Preparation> {
    for _ in 0..MAX_CHECKS {
        let unmet = match preconditions::check(reconcile, name, entry, action).await? {
            Check::Passed { node, kept_pods } => {
                entry.internal.claim_time.get_or_insert(Time(reconcile.now));
                if action == NodeAction::Reboot {
                    taints_and_devices::note(reconcile, &node, entry);
                    entry.internal.resources = Some(resources::from_node(&node));
                }
                kept_pods.record(entry);
                return Ok(Preparation::Done(node));
            }
            Check::Failed(unmet) => unmet,
        };
        let is_requested = matches!(unmet, Unmet::Paused | Unmet::Protected | Unmet::Upgrade(_));
        let is_unmarked = |node: &Arc<Node>| {
            NextBoot::from_node(node).is_none_or(|mark| mark.installation != Installation::Finished)
        };
        // A wait that an administrator has requested has no deadline, and any reboot in the
        // meantime starts the new system. So mark the node now.
        if action == NodeAction::Reboot
            && is_requested
            && reconcile.node_op.purpose().boots_new_image()
            && reconcile.nodes.get(name).is_some_and(is_unmarked)
        {
            let attempt = Attempt::new(reconcile.node_op, &reconcile.context.settings, entry);
            writer::update(reconcile.context, name, |record| {
                record.mark_unverified(attempt);
            })
            .await?;
        }
        let outcome = match unmet {
            Unmet::NotClaimed(node) => claim(reconcile, &node, entry, action).await?,
            Unmet::NotDrained(node, plan) => {
                let drain = evict(reconcile, &node, entry, *plan, action).await?;
                return Ok(Preparation::Evicting(node, drain));
            }
            Unmet::NodeGone => Some(StepOutcome::InProgress),
            Unmet::AlreadyRebooted => Some(rebooted(entry)),
            Unmet::PreflightExpired => {
                Some(give_up_slot(reconcile, name, entry, NodeStep::Preflight).await?)
            }
            // Until the command has run, another node can use the slot.
            Unmet::Protected
            | Unmet::OtherOperation(_)
            | Unmet::EarlierNode(_)
            | Unmet::Upgrade(_)
                if action == NodeAction::Command =>
            {
                Some(give_up_slot(reconcile, name, entry, NodeStep::Waiting).await?)
            }
            Unmet::Protected => wait(
                WaitReason::Protected,
                "The reboot waits until the annotation operator.kairos.io/do-not-disrupt is \
                 removed.",
            ),
            Unmet::OtherOperation(other) => wait(
                WaitReason::NodeClaimed,
                &format!("The reboot waits for NodeOp {other}, which works on the node."),
            ),
            Unmet::EarlierNode(earlier) => Some(held_back(&earlier)),
            Unmet::Upgrade(Hold::Gone) => wait(
                WaitReason::Paused,
                "The command succeeded, but the upgrade or NodeConfig is gone or being deleted. To \
                 release the node, delete this NodeOp.",
            ),
            Unmet::Paused | Unmet::Upgrade(Hold::Paused) => wait(
                WaitReason::Paused,
                "The command succeeded. The reboot waits until spec.paused is false.",
            ),
            Unmet::NodeNotReady(cause) => Some(node_not_ready(&cause)),
            Unmet::ControlPlane(reason, message) => wait(reason, &message),
            Unmet::PodRejected(why) => wait(WaitReason::PodRejected, &why),
        };
        if let Some(outcome) = outcome {
            return Ok(Preparation::Pending(outcome));
        }
    }
    Ok(Preparation::Pending(StepOutcome::InProgress))
}

#[expect(clippy::unnecessary_wraps, reason = "it is an arm of the match above")]
fn wait(reason: WaitReason, message: &str) -> Option<StepOutcome> {
    Some(StepOutcome::wait(reason, message))
}

/// Returns the outcome for a node whose reboot is held back, because an earlier node went down
/// after its own reboot or is being verified again.
fn held_back(earlier: &EarlierNode) -> StepOutcome {
    let reason = WaitReason::EarlierNodeDown;
    match earlier {
        EarlierNode::Unverified(name) => StepOutcome::wait(
            reason,
            format!("The command succeeded. The reboot waits until {name} is Ready and verified."),
        ),
        EarlierNode::Failed(name) => StepOutcome::failed(
            FailureReason::Unresolved(reason),
            format!("The node was not rebooted, because {name} has failed after its own reboot."),
        ),
    }
}

/// Claims and cordons the node. Returns an outcome if it must not be claimed.
async fn claim(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
    action: NodeAction,
) -> Result<Option<StepOutcome>> {
    if action == NodeAction::Command && claimed_by(node).is_none() {
        return claim_first(reconcile, node, entry).await;
    }
    // The watchdog of a guarded change ends with the claim, and a new claim would not bring it
    // back.
    if action == NodeAction::Reboot
        && claimed_by(node).is_none()
        && reconcile.node_op.spec.fallback_after_seconds.is_some()
    {
        let why = Explanation::new(
            "The node has lost its claim, which ends its watchdog, so it was not rebooted.",
            "Before its next reboot, check what the command has written since.",
        );
        let reason = FailureReason::Unresolved(WaitReason::FallbackPending);
        return Ok(Some(StepOutcome::Failed(reason, why)));
    }
    write_claim(reconcile, node, entry, None)
        .await
        .map(|()| None)
}

/// Claims the node and stores its workloads, unless it has changed since its checks.
async fn write_claim(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
    workloads: Option<&RecordedWorkloads>,
) -> Result<()> {
    let scheduling = if reconcile.node_op.spec.cordons() {
        Scheduling::Cordon
    } else {
        Scheduling::Unchanged
    };
    let is_claimed = writer::update_from(reconcile.context, node, |record| {
        if !record.claim_as_checked(node, &reconcile.owner, scheduling) {
            return false;
        }
        if reconcile.node_op.purpose().boots_new_image() {
            record.announce_verification(&reconcile.owner);
        }
        if let Some(workloads) = workloads {
            inventory::store(record, workloads);
        }
        true
    });
    if unless_changed(is_claimed.await)?.flatten() == Some(true) {
        entry.internal.claim_time.get_or_insert(Time(reconcile.now));
        let others = other_nodes_not_ready(&reconcile.nodes, Some(&node.name_any()));
        set_warning(entry, NodeReason::OtherNodesNotReady, others.as_deref());
    }
    Ok(())
}

/// Claims a node for the first time. Before that, runs the checks whose failure would make the
/// cordon pointless, records the node's workloads, and takes the lock of the control plane if the
/// node needs it.
async fn claim_first(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<Option<StepOutcome>> {
    let context = reconcile.context;
    let spec = &reconcile.node_op.spec;
    let name = node.name_any();
    let mut checks = spec.rollout.health_checks.as_slice();
    if !checks.is_empty() && healed_nodes::skips_health_checks(reconcile, node).await? {
        checks = &[];
    }
    match context.health.result(&context.requests, checks).await {
        Health::Passed => {}
        // The node keeps its slot. Its drain has not started, so this time does not count against
        // the drain timeout.
        Health::Pending => {
            timeouts::restart_drain(entry, reconcile.now);
            return Ok(Some(StepOutcome::InProgress));
        }
        Health::Failed(_) => {
            let outcome = give_up_slot(reconcile, &name, entry, NodeStep::Waiting).await?;
            return Ok(Some(outcome));
        }
    }
    let plan = drain::plan(reconcile, node, None).await?;
    let busy_pdb_wait =
        |plan: Option<&DrainPlan>| pdb_lock::cached_pdb_wait(reconcile, node, &plan?.all_pdbs());
    if let Some(wait) = busy_pdb_wait(plan.as_ref()) {
        return Ok(Some(wait));
    }
    // This comes before the blockers of the plan: a PDB that protects the last replica is no error.
    if let Some(wait) = shortfall::wait_before_drain(reconcile, node).await? {
        // The Pods may need something that is broken on another node.
        return Ok(Some(match &reconcile.next_repair {
            Some(first) => start_over(reconcile, &name, entry, Some(first.clone())).await?,
            None => wait,
        }));
    }
    let plan = drain::confirm(reconcile, node, None, plan).await?;
    if let Some(wait) = busy_pdb_wait(plan.as_ref()) {
        return Ok(Some(wait));
    }
    let mut record = RecordedWorkloads::default();
    if let Some(plan) = plan {
        record.pdbs.clone_from(plan.staying_pdbs());
        record.protected = plan.protected_workloads();
        record.evicts_pinned = plan.evicts_pinned();
        if let Some(message) = plan.permanent_blocker() {
            let failure = StepOutcome::failed(FailureReason::DrainForbidden, message);
            return Ok(Some(failure));
        }
    }
    if let Some(why) = admission::dry_run(reconcile, &name).await? {
        return Ok(Some(StepOutcome::wait(WaitReason::PodRejected, why)));
    }
    let record = inventory::record(reconcile, node, record).await?;
    let _pdb_guard = if record.pdbs.is_empty() {
        None
    } else {
        let guard = context.pdb_lock.lock().await;
        if let Some(wait) = pdb_lock::live_pdb_wait(reconcile, node, &record.pdbs).await? {
            return Ok(Some(wait));
        }
        Some(guard)
    };
    if control_plane::is_serialized(spec, role(entry, Some(node)))
        && !control_plane::acquire_lock(context, reconcile.node_op).await?
    {
        return give_up_slot(reconcile, &name, entry, NodeStep::Waiting)
            .await
            .map(Some);
    }
    write_claim(reconcile, node, entry, Some(&record)).await?;
    Ok(None)
}

async fn evict(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
    plan: DrainPlan,
    action: NodeAction,
) -> Result<Drain> {
    entry.internal.claim_time.get_or_insert(Time(reconcile.now));
    match plan.waiting_pods() {
        Some(pods) => stall::observe(entry, pods, &reconcile.nodes, reconcile.now),
        None => entry.internal.stall = None,
    }
    let is_draining = matches!(
        entry.reason,
        Some(NodeReason::Draining | NodeReason::DrainBlocked | NodeReason::WorkloadsNotReady)
    );
    let waves = if action == NodeAction::Command
        && replacements::hold_second_wave(reconcile, node, entry)
    {
        Waves::FirstOnly
    } else {
        Waves::Both
    };
    // Evict before publishing the Event. An eviction may need a list, and a list that follows a
    // write waits up to 100 ms for the API server's cache.
    let evicted = plan.evict(reconcile, node, entry, waves).await;
    if !is_draining {
        claims::announce(
            reconcile.context,
            node,
            &reconcile.owner,
            claims::NodeEvent::Draining,
        )
        .await;
    }
    evicted
}

/// Returns the outcome for a node that is in a new boot although it has no reboot Pod. It needs no
/// further reboot, but nothing has verified it.
pub(super) fn rebooted(entry: &mut NodeStatus) -> StepOutcome {
    if entry.internal.reboot_not_after.is_none() {
        let message = "The node rebooted after its command, before the operation requested it.";
        set_warning(entry, NodeReason::Rebooted, Some(message));
    }
    entry.reboot_status = Some(RebootStatus::Completed);
    StepOutcome::Next(NodeStep::Verifying)
}

/// Releases a node whose command has not run, and moves it back to a step without a slot.
pub(super) async fn give_up_slot(
    reconcile: &ReconcileContext<'_>,
    name: &str,
    entry: &mut NodeStatus,
    step: NodeStep,
) -> Result<StepOutcome> {
    if reconcile.node_op.spec.disrupts() {
        writer::update(reconcile.context, name, |record| {
            inventory::release(
                record,
                &reconcile.owner,
                Cordon::RemoveOwn,
                Ending::Interrupted,
            )
        })
        .await?;
    }
    entry.internal.claim_time = None;
    set_warning(entry, NodeReason::PodsKept, None);
    set_warning(entry, NodeReason::OtherNodesNotReady, None);
    Ok(StepOutcome::Next(step))
}

/// Cordons a node again that was uncordoned in a step without a precondition check. New Pods there
/// would be interrupted by the command or the reboot.
pub(super) async fn restore_cordon(
    reconcile: &ReconcileContext<'_>,
    cached: &Node,
    entry: &NodeStatus,
) -> Result<()> {
    let needs_cordon = entry.step.is_some_and(NodeStep::is_irreversible) && !entry.is_failing();
    if !needs_cordon || !reconcile.node_op.spec.cordons() || cached.is_cordoned() {
        return Ok(());
    }
    writer::update(reconcile.context, &cached.name_any(), |record| {
        let node = record.node();
        if claimed_by(node).as_ref() == Some(&reconcile.owner) && !node.is_cordoned() {
            record.claim(&reconcile.owner, Scheduling::Cordon);
        }
    })
    .await?;
    Ok(())
}

/// Returns the failure of a node that the next NodeOp of the same name will handle.
pub(super) fn replaced(when: &str) -> StepOutcome {
    let message = format!("The operation was replaced by a new one {when}.");
    StepOutcome::failed(FailureReason::Replaced, message)
}
