//! Waits until damage is over that is no evidence against the change (G6).
//!
//! Such damage is what the comparison of the whole cluster finds, a health check that fails after
//! the last node, and a Pod that waits for its registry or for room. Once the workload timeout has
//! passed, the operation *stalls* with `ClusterDegraded`. It starts no further node except a
//! repair, and continues by itself when the cluster has been whole for a minute. Otherwise it fails
//! with the same reason, and no node is rolled back.
//!
//! For example, a DaemonSet pulls its image at each start, and meets a rate limit after the reboot
//! of `a` at 02:00. At 02:10, `a` completes with that DaemonSet *excused*, and the operation stalls
//! until 14:10 at most. At 05:00, the pull succeeds. If the Pod works, `b` starts at 05:01. If it
//! crashes until 05:10, that is evidence after all, and `a` fails.
//!
//! # What must stay true
//!
//! - A workload that has stalled the operation is counted after every further node, so a crash loop
//!   takes the change to one more node at most.
//! - Only a recovery that nobody has forced counts. An administrator who drains a changed node
//!   heals the workload too, so the wait fails if others act on such a node (`changed_nodes`).
//! - The wait holds up no other request. An edit, a retry and a later upgrade all end it.
//! - The deadline moves only after a further node has succeeded, or after a pause or a window.

mod changed_nodes;

use std::collections::BTreeMap;
use std::mem;

use api_types::baseline::{Damage, DamageWait, MAX_WAIT_HOURS};
use api_types::conditions::Reason;
use api_types::names::{ANNOTATION_STOP_WAITING, VALUE_TRUE};
use api_types::nodeop::{NodeReason, NodeStatus, NodeStep};
use api_types::rollout::RolloutStatus;
use health_checks::Health;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;
use operator_runtime::api::Result;
use workload_rules::counts::{Location, MissingReplicas};
use workload_rules::ids::Runs;
use workload_rules::record::RecordedWorkloads;
use workload_rules::unready::UnreadyPod;
use workload_rules::workload::{ReadyCounts, Workload};

use super::{Verdict, applies_to, succeeded_nodes, ways_out};
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::blocker::Blocker;
use crate::state::entry::set_warning;
use crate::state::observed::annotation;
use crate::state::text::sentences;
use crate::state::timeouts::{min_ready, workload_timeout};
use crate::workloads::census::{self, MAX_NAMED, ShortTemplate};
use crate::workloads::fail_nodes::{self, Suspect};
use crate::workloads::{inventory, read};

/// Minimum time for which the cluster has to be whole. A crash loop is whole between its crashes.
const MIN_WHOLE: SignedDuration = SignedDuration::from_mins(1);

type Entries = BTreeMap<String, NodeStatus>;

/// What a count has found.
#[derive(Default)]
struct Finding {
    /// The workload that is short. Empty for a health check.
    workload: String,
    cause: String,
    /// The changed nodes on which a Pod of an excused workload has started, and is broken.
    suspects: Vec<Suspect>,
}

/// Stalls the operation for these templates, or for its health checks if there are none.
pub(super) async fn stall(
    reconcile: &ReconcileContext<'_>,
    entries: &Entries,
    damage: &mut Option<Damage>,
    cause: String,
    short: &[ShortTemplate],
) -> Result<Verdict> {
    let damage = damage.get_or_insert_default();
    let needed = census::needed_pods(reconcile, short).await?;
    watch(damage, needed);
    damage.counted = succeeded_nodes(entries, &reconcile.nodes);
    damage.wait = Some(DamageWait {
        workload: short
            .first()
            .map_or_default(|short| short.workload().to_string()),
        cause,
        awaits_health: short.is_empty(),
        ..DamageWait::default()
    });
    Ok(verdict(reconcile, entries, damage))
}

/// Takes over the workloads that nodes have excused, and counts the damage if that is due. Fails
/// the changed nodes on which an excused workload has broken.
pub(crate) async fn follow(
    reconcile: &ReconcileContext<'_>,
    entries: &mut Entries,
    rollout: &mut RolloutStatus,
) -> Result<Verdict> {
    let excused = take_excused(entries);
    if !applies_to(reconcile.node_op) || (excused.is_empty() && rollout.damage.is_none()) {
        return Ok(Verdict::Continue);
    }
    let damage = rollout.damage.get_or_insert_default();
    let succeeded = succeeded_nodes(entries, &reconcile.nodes);
    let has_advanced = mem::replace(&mut damage.counted, succeeded) != succeeded;
    if damage.wait.is_none() && (has_advanced || !reconcile.closed_gates.is_empty()) {
        damage.deadline = None;
    }
    for (node, workloads) in excused {
        watch(damage, parse(reconcile, &workloads));
        let wait = damage.wait.get_or_insert_default();
        wait.stall_time = None;
        if wait.excused.len() < MAX_NAMED {
            wait.excused.insert(node, workloads);
        }
    }
    if damage.wait.is_none() && !has_advanced {
        return Ok(Verdict::Continue);
    }

    let finding = find(reconcile, damage).await?;
    if finding.is_none() && damage.wait.is_none() {
        return Ok(Verdict::Continue);
    }
    // The reboot of the last node may have interrupted the workload, so it gets its usual timeout.
    let timeout = workload_timeout(&reconcile.node_op.spec);
    let wait = damage.wait.get_or_insert_with(|| DamageWait {
        stall_time: reconcile.now.checked_add(timeout).ok().map(Time),
        ..DamageWait::default()
    });
    wait.stall_time.take_if(|time| time.0 <= reconcile.now);
    let is_whole = has_lasted(
        reconcile,
        &mut wait.whole_since,
        finding.is_none(),
        proof_time(reconcile),
    );
    let suspects = finding.map_or_default(|finding| note(wait, finding));
    let is_evidence = has_lasted(
        reconcile,
        &mut wait.broken_since,
        !suspects.is_empty(),
        timeout,
    );

    let verdict = verdict(reconcile, entries, damage);
    if matches!(verdict, Verdict::Fail(_)) {
        return Ok(verdict);
    }
    if is_evidence {
        let mut failed = Entries::new();
        fail_nodes::fail_suspects(reconcile, suspects, &mut failed).await?;
        if !failed.is_empty() {
            // From here on, the failure limits decide.
            entries.extend(failed);
            rollout.damage = None;
            return Ok(Verdict::Continue);
        }
    }
    let Some(wait) = damage.wait.take_if(|_| is_whole) else {
        return Ok(verdict);
    };
    for name in wait.excused.keys() {
        if let Some(entry) = entries.get_mut(name) {
            set_warning(entry, NodeReason::WorkloadsNotReady, None);
        }
    }
    Ok(Verdict::Continue)
}

/// Returns the excused workloads of the nodes that no longer watch any themselves.
fn take_excused(entries: &mut Entries) -> Vec<(String, BTreeMap<String, u32>)> {
    entries
        .iter_mut()
        .filter(|(_, entry)| {
            !entry.internal.excused_workloads.is_empty()
                && !entry.is_failing()
                && matches!(entry.step, None | Some(NodeStep::Waiting))
        })
        .map(|(name, entry)| {
            (
                name.clone(),
                mem::take(&mut entry.internal.excused_workloads),
            )
        })
        .collect()
}

/// Adds workloads to those that are counted after every node. Each node checks its own DaemonSets.
fn watch(damage: &mut Damage, workloads: ReadyCounts) {
    for (workload, needed) in workloads {
        if !workload.is_daemon_set() && damage.workloads.len() < MAX_NAMED {
            damage.workloads.insert(workload.to_string(), needed);
        }
    }
}

fn parse(reconcile: &ReconcileContext<'_>, stored: &BTreeMap<String, u32>) -> ReadyCounts {
    stored
        .iter()
        .filter_map(|(name, count)| Some((Workload::try_from(name.clone()).ok()?, *count)))
        .filter(|(workload, _)| !read::is_ignored(reconcile.context, workload))
        .collect()
}

/// Returns the first damage, if there is any.
async fn find(reconcile: &ReconcileContext<'_>, damage: &Damage) -> Result<Option<Finding>> {
    let rollout = &reconcile.node_op.spec.rollout;
    let not_ready = |workload: &Workload, description: String, next_step: String| Finding {
        workload: workload.to_string(),
        cause: format!(
            "Not Ready within {} s: {description}. {next_step}",
            rollout.workload_timeout()
        ),
        suspects: Vec::new(),
    };
    for (name, workloads) in damage.wait.iter().flat_map(|wait| &wait.excused) {
        let Some(node) = reconcile.nodes.get(name) else {
            continue;
        };
        let record = RecordedWorkloads {
            ready: parse(reconcile, workloads),
            ..RecordedWorkloads::from_node(node).only_short()
        };
        let runs = Runs::default();
        let mut counts = read::count_workloads(reconcile, node, &record, &runs, |_| true).await?;
        if inventory::waits_for_addons(reconcile.node_op, node) && reconcile.is_upgraded(name) {
            blame_for_addons(name, &mut counts.missing_replicas);
        }
        let all: Vec<_> = counts.missing_replicas.iter().collect();
        if let Some(first) = all.first() {
            let next_step = first
                .pods
                .first_unready()
                .map_or_default(UnreadyPod::next_step_during_wait);
            return Ok(Some(Finding {
                suspects: fail_nodes::suspects(reconcile.node_op, &record, &all),
                ..not_ready(&first.workload, first.describe(), next_step)
            }));
        }
    }
    if let Some(short) =
        census::first_short(reconcile, &parse(reconcile, &damage.workloads)).await?
    {
        return Ok(Some(not_ready(
            short.workload(),
            short.describe(),
            short.next_step(),
        )));
    }
    let awaits_health = damage.wait.as_ref().is_some_and(|wait| wait.awaits_health);
    let context = reconcile.context;
    // A slow check that has passed is pending while it runs again.
    let is_unhealthy = awaits_health
        && matches!(
            context
                .health
                .result(&context.requests, &rollout.health_checks)
                .await,
            Health::Failed(_)
        );
    Ok(is_unhealthy.then(Finding::default))
}

/// Counts the broken Pods of addons against the upgraded control-plane node that has rolled them
/// out, wherever they run.
fn blame_for_addons(node: &str, missing_replicas: &mut [MissingReplicas]) {
    for missing in missing_replicas {
        if missing.workload.is_addon()
            && let Some(pod) = missing.pods.unready.remove(&Location::OtherNode)
        {
            let location = Location::UpgradedNode(node.to_owned());
            missing.pods.unready.insert(location, pod);
        }
    }
}

/// Takes the cause from a finding, and returns its suspects. The error of a Pod keeps changing, and
/// each new cause is a status write and an Event, so the first cause of a workload stays.
fn note(wait: &mut DamageWait, finding: Finding) -> Vec<Suspect> {
    if finding.workload != wait.workload && !finding.cause.is_empty() {
        (wait.workload, wait.cause) = (finding.workload, finding.cause);
    }
    finding.suspects
}

/// Returns for how long the cluster has to be whole.
fn proof_time(reconcile: &ReconcileContext<'_>) -> SignedDuration {
    min_ready(&reconcile.node_op.spec).max(MIN_WHOLE)
}

/// Keeps in `since` for how long a state has held, and returns `true` once that is long enough.
/// Time in which the controller could not count proves nothing.
fn has_lasted(
    reconcile: &ReconcileContext<'_>,
    since: &mut Option<Time>,
    holds: bool,
    time: SignedDuration,
) -> bool {
    *since = holds.then(|| since.take().unwrap_or(Time(reconcile.now)));
    since
        .as_ref()
        .is_some_and(|since| reconcile.observed.seconds(since.0, reconcile.now) >= time.as_secs())
}

/// Decides whether the wait goes on.
fn verdict(reconcile: &ReconcileContext<'_>, entries: &Entries, damage: &mut Damage) -> Verdict {
    let Some(wait) = &mut damage.wait else {
        return Verdict::Continue;
    };
    if wait.stall_time.is_some() {
        let message = format!("Waiting for {}, which has been down before.", wait.workload);
        return Verdict::Wait(Blocker::new(Reason::AwaitingWorkloads, message));
    }
    let (node_op, now) = (reconcile.node_op, reconcile.now);
    let latest = now.checked_add(SignedDuration::from_hours(MAX_WAIT_HOURS));
    let deadline = damage.deadline.get_or_insert(Time(latest.unwrap_or(now))).0;
    let is_in_way =
        reconcile.is_replaced || annotation(node_op, ANNOTATION_STOP_WAITING) == Some(VALUE_TRUE);
    let end = changed_nodes::review(reconcile, entries, &mut wait.changed_nodes)
        .or(is_in_way.then(|| "an edit, a retry or another upgrade is next".to_owned()))
        .or((now >= deadline).then(|| format!("{MAX_WAIT_HOURS} hours have passed")));
    if let Some(end) = end {
        return Verdict::Fail(sentences([
            wait.cause.trim_end(),
            &format!("The wait has ended, because {end}"),
        ]));
    }
    if wait.whole_since.is_some() {
        let message = format!(
            "The cluster has recovered, and the operation continues by itself if that lasts for \
             {} s.",
            proof_time(reconcile).as_secs()
        );
        return Verdict::Wait(Blocker::new(Reason::ClusterDegraded, message));
    }
    let message = sentences([
        &format!(
            "The operation continues by itself if the cluster recovers by {}",
            deadline.strftime("%Y-%m-%d %H:%M UTC")
        ),
        wait.cause.trim_end(),
        &ways_out(node_op, entries),
    ]);
    Verdict::Wait(Blocker::new(Reason::ClusterDegraded, message))
}
