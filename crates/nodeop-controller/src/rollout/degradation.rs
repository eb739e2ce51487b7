//! The gate that stops an operation if its reboots have left the cluster worse off (G9).
//!
//! Each node waits only for its own workloads. But a new control plane can break an application on
//! any node, and an evicted Pod can preempt a database. So the operation takes a [`Census`] of all
//! Pods before its first node, and keeps it in the status as its *baseline*. A list of all Pods is
//! expensive, so the operation compares only
//!
//! - after each control-plane node, and after the first worker,
//! - before a closed window or a pause, after which it counts anew, and
//! - after the last node, followed by the health checks.
//!
//! If templates are short, no further node starts until they have recovered. After the workload
//! timeout, the operation stalls, and [`damage`] takes over the wait. No node fails, because
//! nothing points to one, and so no node is rolled back.
//!
//! # What must stay true
//!
//! - A wait is only for the templates that its comparison has found, so that short outages of
//!   different workloads do not add up.
//! - Its timer runs only while no node is in progress. An application may need a database that is
//!   down with that node, whose own waits are bounded.
//! - The damage of a failed image never keeps its fix from a node.

pub(crate) mod damage;
mod places;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::Purpose;
use api_types::agent::NodeRole;
use api_types::baseline::{Baseline, BaselineWait, Damage, SucceededNodes};
use api_types::conditions::Reason;
use api_types::nodeconfig::config_name;
use api_types::nodeop::{NodeOp, NodeReason, NodeStatus};
use api_types::nodeopupgrade::{NodeOpUpgrade, UpgradeResult};
use api_types::rollout::RolloutStatus;
use health_checks::Health;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use operator_runtime::api::Result;

use self::places::Places;
use crate::observe::owning_upgrade::{self, retry_command};
use crate::observe::reconcile_context::ReconcileContext;
use crate::rollout::selection::{self, Selection, Stop};
use crate::rollout::view::View;
use crate::state::blocker::Blocker;
use crate::state::entry::role;
use crate::state::text::{first_few, sentences};
use crate::state::timeouts::CHECKPOINT_SECONDS;
use crate::workloads::census::{self, Census, Difference, MAX_NAMED, MAX_TEMPLATES, ShortTemplate};

/// Maximum number of nodes in the suggested rollback.
const MAX_NODES_IN_COMMAND: usize = 10;

/// How far an operation has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Moment {
    /// Further nodes may start, or are still on their way.
    BetweenNodes,
    /// No node advances until a window opens or a pause ends.
    Break,
    /// All nodes have a result.
    End,
}

impl Moment {
    fn from_selection(view: &View<'_>, selection: &Selection) -> Self {
        let is_held = |entry: &NodeStatus| {
            matches!(
                entry.reason,
                Some(NodeReason::Paused | NodeReason::Protected)
            )
        };
        if selection.pending.is_empty() && selection.start.is_empty() && is_idle(view) {
            Self::End
        } else if view.closed_gate.is_some() && in_progress(view).all(is_held) {
            Self::Break
        } else {
            Self::BetweenNodes
        }
    }
}

/// What the cluster means for the operation.
pub(crate) enum Verdict {
    Continue,
    Wait(Blocker),
    /// The operation has stalled in vain. Contains the cause.
    Fail(String),
}

/// Returns `true` if such an operation cares about the damage in the cluster.
fn applies_to(node_op: &NodeOp) -> bool {
    node_op.spec.reboot_on_success
        && node_op.spec.rollout.workload_timeout() > 0
        && !node_op.purpose().is_rollback()
}

fn applies(node_op: &NodeOp, selection: &Selection) -> bool {
    // A node that joins after the end is new to the cluster, and is not worth two lists.
    applies_to(node_op) && !selection.scope.resumed && selection.stop.is_none()
}

/// Takes the baseline if there is none, and a node is about to start or to continue.
pub(crate) async fn count(
    reconcile: &ReconcileContext<'_>,
    view: &View<'_>,
    selection: &Selection,
    rollout: &mut RolloutStatus,
) -> Result<()> {
    if let Some(baseline) = &rollout.baseline {
        rollout.has_unwatched_workloads |= !Census::is_readable(&baseline.templates);
    }
    let is_active = view.closed_gate.is_none() && !(selection.start.is_empty() && is_idle(view));
    if rollout.baseline.is_some() || !is_active || !applies(reconcile.node_op, selection) {
        return Ok(());
    }
    let upgrade = owning_upgrade::read(reconcile.context, reconcile.node_op).await?;
    let (census, is_incomplete) = Census::take(reconcile).await?;
    let time = Time(reconcile.now);
    rollout.has_unwatched_workloads |= is_incomplete;
    rollout.baseline = Some(Baseline {
        templates: census.to_status(),
        nodes: places::count_nodes(view, &time),
        unavailable_nodes: places::unavailable_nodes(reconcile, view),
        follows_failure: !reconcile.repairs.is_empty()
            || upgrade.as_ref().is_some_and(follows_failed_image),
        compared: succeeded_nodes(view.entries, view.nodes),
        wait: None,
        last_ready_time: time.clone(),
        time,
    });
    Ok(())
}

/// Returns `true` if another image has failed since the upgrade has last completed.
fn follows_failed_image(upgrade: &NodeOpUpgrade) -> bool {
    upgrade
        .status
        .iter()
        .flat_map(|status| &status.history)
        .take_while(|entry| !entry.is_completed())
        .any(|entry| entry.result == UpgradeResult::Failed && entry.image != upgrade.spec.image)
}

/// Compares the cluster with the baseline if that is due, and holds back or stops the operation.
/// `earlier` is the verdict about the damage that has stalled the operation before.
pub(crate) async fn check(
    reconcile: &ReconcileContext<'_>,
    view: &View<'_>,
    earlier: Verdict,
    selection: &mut Selection,
    rollout: &mut RolloutStatus,
) -> Result<()> {
    let moment = Moment::from_selection(view, selection);
    // Such an operation fails in any case, and its failed node explains more than a comparison.
    let has_failed = moment == Moment::End
        && view
            .entries
            .values()
            .any(NodeStatus::has_failed_after_command);
    let is_replaced = selection.stop == Some(Stop::Replaced);
    let verdict = match (earlier, &mut rollout.baseline) {
        // The next NodeOp takes a new baseline, so this one has to report the damage.
        (failure @ Verdict::Fail(_), _) if is_replaced => failure,
        _ if !applies(reconcile.node_op, selection) || has_failed => {
            (rollout.baseline, rollout.damage) = (None, None);
            Verdict::Continue
        }
        (Verdict::Continue, Some(baseline)) => {
            judge(reconcile, view, moment, baseline, &mut rollout.damage).await?
        }
        (earlier, _) => earlier,
    };
    match verdict {
        Verdict::Wait(blocker) => {
            if rollout
                .damage
                .as_ref()
                .is_some_and(|damage| damage.wait.is_some())
            {
                *selection = selection::select_repairs(view, &BTreeSet::new());
                selection.blocker = Some(blocker);
            } else {
                selection.defer_all(blocker);
            }
            selection.awaits_cluster = true;
        }
        Verdict::Fail(cause) => {
            selection.defer_all(Blocker::new(Reason::ClusterDegraded, cause.clone()));
            selection.stop = Some(Stop::Degraded(cause.clone()));
            let damage = rollout.damage.take().unwrap_or_default();
            let mut down: Vec<String> = damage.workloads.into_keys().collect();
            down.append(&mut rollout.workloads_down);
            down.truncate(MAX_NAMED);
            down.sort();
            down.dedup();
            rollout.workloads_down = down;
            rollout.degradation = Some(cause);
            rollout.baseline = None;
        }
        Verdict::Continue if moment == Moment::BetweenNodes => {}
        Verdict::Continue => {
            rollout.baseline = None;
            if moment == Moment::End {
                rollout.damage = None;
                rollout.workloads_down =
                    census::still_down(reconcile, &rollout.workloads_down).await?;
            }
        }
    }
    Ok(())
}

async fn judge(
    reconcile: &ReconcileContext<'_>,
    view: &View<'_>,
    moment: Moment,
    baseline: &mut Baseline,
    damage: &mut Option<Damage>,
) -> Result<Verdict> {
    let (before, now) = (baseline.compared, succeeded_nodes(view.entries, view.nodes));
    let has_rebooted = now != SucceededNodes::default();
    let is_due = now.control_plane > before.control_plane
        || match moment {
            Moment::BetweenNodes => now.workers > 0 && before.workers == 0,
            Moment::Break => now.workers > before.workers,
            // An earlier comparison may have excused Pods, even if no node has rebooted since.
            Moment::End => now != before || (has_rebooted && baseline.wait.is_none()),
        };
    let is_waiting = baseline
        .wait
        .as_ref()
        .is_some_and(|wait| !wait.templates.is_empty());
    if (is_due || is_waiting) && selection::Outlook::new(view).next_repair.is_none() {
        if is_waiting && !is_idle(view) {
            let message = "Waiting for the nodes in progress, because workloads are not Ready.";
            return Ok(Verdict::Wait(Blocker::new(
                Reason::AwaitingWorkloads,
                message,
            )));
        }
        let mut verdict = await_workloads(reconcile, view, moment, baseline, damage).await?;
        // Nodes that have finished during the wait still need their comparison.
        if matches!(verdict, Verdict::Continue) && baseline.compared != now {
            verdict = await_workloads(reconcile, view, moment, baseline, damage).await?;
        }
        if !matches!(verdict, Verdict::Continue) {
            return Ok(verdict);
        }
    }
    if moment == Moment::End && has_rebooted {
        return await_health(reconcile, view, baseline, damage).await;
    }
    // A wait for workloads that a repair has interrupted continues after that repair.
    baseline.wait.take_if(|wait| wait.templates.is_empty());
    Ok(Verdict::Continue)
}

/// Starts a comparison, or continues the wait for the templates that it has found short.
async fn await_workloads(
    reconcile: &ReconcileContext<'_>,
    view: &View<'_>,
    moment: Moment,
    baseline: &mut Baseline,
    damage: &mut Option<Damage>,
) -> Result<Verdict> {
    let mut census = Census::from_status(&baseline.templates);
    let places = Places::new(reconcile, view, baseline, moment == Moment::End);
    let place = |pod: &_| places.locate(pod);
    let mut wait = match baseline.wait.take() {
        Some(wait) if !wait.templates.is_empty() => {
            census = census.only(wait.templates.split_whitespace());
            wait
        }
        _ => {
            baseline.compared = succeeded_nodes(view.entries, view.nodes);
            new_wait(reconcile)
        }
    };
    let is_first = wait.templates.is_empty();
    if reconcile.recorded_entries().any(NodeStatus::is_in_progress) {
        wait.elapsed_seconds = 0;
        wait.updated = Time(reconcile.now);
    }
    let has_expired = advance_timer(reconcile, &mut wait);

    // While one namespace keeps the operation waiting, the others need no list.
    let mut difference = Difference::default();
    if !is_first && !has_expired {
        difference = census
            .compare(reconcile, Some(&wait.namespace), place)
            .await?;
    }
    let is_only_namespace = !is_first && !has_expired && !wait.templates.contains(' ');
    if difference.short.is_empty() && !is_only_namespace {
        difference = census.compare(reconcile, None, place).await?;
        wait.templates = Vec::from_iter(difference.ids).join(" ");
    }
    let Some(first) = difference.short.first() else {
        if is_first && !difference.has_explained_loss {
            baseline.last_ready_time = Time(reconcile.now);
        }
        return Ok(Verdict::Continue);
    };
    let names = first_few(&difference.short, ", ", ShortTemplate::describe);
    let last_ready = baseline.last_ready_time.0.strftime("%FT%TZ");
    let cause = format!("{names}. Last worked at {last_ready}.");
    wait.namespace.clone_from(&first.workload().namespace);
    // The wait outlasts a stall, which counts only the first few of these templates.
    baseline.wait = Some(wait);
    if has_expired {
        let timeout = reconcile.node_op.spec.rollout.workload_timeout();
        let cause = format!(
            "Not Ready within {timeout} s: {cause} {}",
            first.next_step()
        );
        return damage::stall(reconcile, view.entries, damage, cause, &difference.short).await;
    }
    let message = format!("Waiting for {cause}");
    Ok(Verdict::Wait(Blocker::new(
        Reason::AwaitingWorkloads,
        message,
    )))
}

/// Gives the health checks the workload timeout, because no further node waits for them.
async fn await_health(
    reconcile: &ReconcileContext<'_>,
    view: &View<'_>,
    baseline: &mut Baseline,
    damage: &mut Option<Damage>,
) -> Result<Verdict> {
    let context = reconcile.context;
    let rollout = &reconcile.node_op.spec.rollout;
    let wait = baseline.wait.get_or_insert_with(|| new_wait(reconcile));
    let has_expired = advance_timer(reconcile, wait);
    let health = context
        .health
        .result(&context.requests, &rollout.health_checks);
    Ok(match health.await {
        Health::Passed => Verdict::Continue,
        Health::Pending => Verdict::Wait(Blocker::new(Reason::Pending, health_checks::PENDING)),
        Health::Failed(problem) if has_expired => {
            let timeout = rollout.workload_timeout();
            let cause = format!("A health check has not passed within {timeout} s. {problem}");
            damage::stall(reconcile, view.entries, damage, cause, &[]).await?
        }
        Health::Failed(problem) => Verdict::Wait(Blocker::new(Reason::HealthCheck, problem)),
    })
}

fn new_wait(reconcile: &ReconcileContext<'_>) -> BaselineWait {
    BaselineWait {
        templates: String::new(),
        namespace: String::new(),
        elapsed_seconds: 0,
        updated: Time(reconcile.now),
    }
}

/// Returns `true` if the wait has used up the timeout. Each change of the timer is a status write,
/// so it is saved only once a minute.
fn advance_timer(reconcile: &ReconcileContext<'_>, wait: &mut BaselineWait) -> bool {
    let unsaved = reconcile.observed.seconds(wait.updated.0, reconcile.now);
    let elapsed = wait.elapsed_seconds.saturating_add(unsaved);
    if unsaved >= CHECKPOINT_SECONDS {
        wait.elapsed_seconds = elapsed;
        wait.updated = Time(reconcile.now);
    }
    elapsed >= reconcile.node_op.spec.rollout.workload_timeout().into()
}

fn in_progress<'a>(view: &View<'a>) -> impl Iterator<Item = &'a NodeStatus> + use<'a> {
    view.entries.values().filter(|entry| entry.is_in_progress())
}

fn is_idle(view: &View<'_>) -> bool {
    in_progress(view).next().is_none()
}

fn succeeded_nodes(
    entries: &BTreeMap<String, NodeStatus>,
    nodes: &BTreeMap<String, Arc<Node>>,
) -> SucceededNodes {
    let mut succeeded = SucceededNodes::default();
    for (name, entry) in entries.iter().filter(|(_, entry)| entry.has_succeeded()) {
        if role(entry, nodes.get(name).map(AsRef::as_ref)) == NodeRole::ControlPlane {
            succeeded.control_plane += 1;
        } else {
            succeeded.workers += 1;
        }
    }
    succeeded
}

/// Returns what an administrator can do about an operation that this gate has stopped.
pub(crate) fn next_steps(
    node_op: &NodeOp,
    entries: &BTreeMap<String, NodeStatus>,
    has_nodes_left: bool,
) -> String {
    let retry = (node_op.purpose() == Purpose::Install || has_nodes_left)
        .then(|| format!("To continue, run `{}`", retry_command(node_op)));
    sentences([&*way_back(node_op, entries), &retry.unwrap_or_default()])
}

/// Returns what an administrator can do while the operation is stalled.
fn ways_out(node_op: &NodeOp, entries: &BTreeMap<String, NodeStatus>) -> String {
    let how = if node_op.purpose() == Purpose::Install || config_name(node_op).is_some() {
        format!("run `{}`", retry_command(node_op))
    } else {
        "set spec.workloadTimeoutSeconds to 0, which turns off all waits for workloads".to_owned()
    };
    let way_on = format!("To continue without waiting, {how}");
    sentences([&*way_back(node_op, entries), &way_on])
}

fn way_back(node_op: &NodeOp, entries: &BTreeMap<String, NodeStatus>) -> String {
    if node_op.purpose() != Purpose::Install {
        return String::new();
    }
    let upgraded: Vec<&str> = entries
        .iter()
        .filter(|(_, entry)| entry.has_succeeded())
        .map(|(name, _)| name.as_str())
        .collect();
    let nodes = match upgraded.len() {
        1..=MAX_NODES_IN_COMMAND => upgraded.join(" "),
        _ => "NODE...".to_owned(),
    };
    format!("If the OS is the cause, fix spec.image or run `kubectl kairos rollback {nodes}`")
}

/// Returns the sentences about what the operation does not vouch for, each after a space.
pub(crate) fn caveats(rollout: &RolloutStatus) -> String {
    let mut text = Vec::new();
    if rollout.degradation.is_none() && !rollout.workloads_down.is_empty() {
        let names = first_few(&rollout.workloads_down, ", ", String::clone);
        text.push(format!(
            " Accepted as down since an earlier attempt: {names}."
        ));
    }
    if rollout.has_unwatched_workloads {
        text.push(format!(
            " Some Pod templates are not watched, because there are more than {MAX_TEMPLATES}, or \
             their count in the status cannot be read."
        ));
    }
    text.concat()
}
