//! The step Soaking: the node is uncordoned, its workloads come back, and the node and its Pods
//! then stay Ready.
//!
//! At first, every workload in the node's record is awaited. From then on, only those matter that
//! the operation may have broken, because other nodes are drained in the meantime.

use std::collections::{BTreeMap, BTreeSet};

use api_types::nodeop::{NodePhase, NodeReason, NodeStatus, NodeStep, Soak, WorkloadWait};
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;
use operator_runtime::api::Result;

use super::pods::{Runs, is_available, is_crash_looping, node_of, readiness_changed_at};
use super::read::{Desired, Scope, desired, visit_pods};
use super::record::Record;
use super::workload::{ReadyCounts, Workload};
use crate::cluster::capacity::takes_pods;
use crate::cluster::claims::{self, cordoned_by};
use crate::cluster::marks;
use crate::cluster::reconcile_context::ReconcileContext;
use crate::state::entry::{StepOutcome, is_disrupted, is_finished, set_warning};
use crate::state::observed::{is_schedulable, name, readiness, readiness_since};
use crate::state::placement;
use crate::state::reason::{FailureReason, WaitReason};
use crate::state::text::first_few;
use crate::state::timeouts::SETTLE;
use crate::state::timeouts::{min_ready, restart_workloads};

/// Time between two checks of workloads that are back. A restart in between is noticed too.
const CHECK_INTERVAL: SignedDuration = SignedDuration::from_mins(1);

/// Uncordons the node, and waits until it and its workloads have been Ready for `minReadySeconds`
/// without interruption.
pub(crate) async fn soaking(
    pass: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
    verify_output: String,
) -> Result<StepOutcome> {
    let spec = &pass.node_op.spec;
    let is_first = entry.soak.is_none() && entry.reason != Some(NodeReason::WorkloadsNotReady);
    if spec.disrupts() && (is_first || cordoned_by(node).is_some()) {
        claims::uncordon(pass.context, name(node), &pass.owner).await?;
    }
    if spec.rollout.workload_timeout() == 0 {
        entry.workloads = None;
    }
    restart_after_outage(node, entry);
    if readiness(node).is_ok()
        && let Some(outcome) = check_workloads(pass, node, entry).await?
    {
        return Ok(outcome);
    }
    let soak = entry.soak.get_or_insert_with(|| Soak {
        since: Time(pass.now),
        ready_transition_time: readiness_since(node).map(Time),
    });
    if let Err(cause) = readiness(node) {
        let message = format!("The command succeeded, but the node is no longer Ready: {cause}.");
        return Ok(StepOutcome::Wait(WaitReason::NodeNotReady, message));
    }
    let awaits_check = entry
        .workloads
        .as_ref()
        .is_some_and(|wait| wait.next_check_time.is_some());
    if awaits_check || pass.now.duration_since(soak.since.0) < min_ready(spec) {
        return Ok(StepOutcome::InProgress);
    }
    Ok(StepOutcome::Completed(verify_output))
}

/// Starts the soak again if the node has not been Ready all along. Its Pods are not to blame.
fn restart_after_outage(node: &Node, entry: &mut NodeStatus) {
    let has_recovered = readiness(node).is_ok()
        && !matches!(entry.reason, None | Some(NodeReason::WorkloadsNotReady));
    // The node's clock may be wrong, so its time is only compared with its own earlier value.
    let transition = readiness_since(node).map(Time);
    let ended = entry
        .soak
        .take_if(|soak| has_recovered || soak.ready_transition_time != transition);
    if ended.is_some()
        && let Some(wait) = &mut entry.workloads
    {
        forget_runs(wait);
    }
}

fn forget_runs(wait: &mut WorkloadWait) {
    wait.next_check_time = None;
    if let Some(runs) = &mut wait.runs {
        runs.clear();
    }
}

/// Checks the workloads in the node's record, if that is due. Returns `None` if the soak goes on.
///
/// The status of a Pod may still be that of the previous boot when the node becomes Ready. It no
/// longer is by now, because the kubelet has since reported the verify Pod.
async fn check_workloads(
    pass: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<Option<StepOutcome>> {
    let is_due = |wait: &WorkloadWait| wait.next_check_time <= Some(Time(pass.now));
    let Some(mut wait) = entry.workloads.clone().filter(is_due) else {
        return Ok(None);
    };
    let record = Record::of(node);
    let search = Search {
        pass,
        node,
        runs: wait.runs.as_deref().map(Runs::from_status),
        is_cluster_whole: is_cluster_whole(pass, node, entry),
    };
    // As long as one workload is missing, the others need no request.
    let mut last = record.ready.clone();
    last.retain(|workload, _| wait.waiting_for == Some(workload.to_string()));
    let mut found = search.run(&last, Extent::First).await?;
    if found.missing.is_empty() {
        found = search.run(&record.ready, Extent::First).await?;
    }
    let Some(missing) = found.missing.first() else {
        if wait.runs.is_none() {
            warn(entry, &record, &[]);
        }
        if has_settled(pass, entry) {
            restart_workloads(entry, pass.now);
        }
        entry.workloads = Some(until_next_check(pass, entry, &wait, found.runs));
        return Ok(None);
    };

    let timeouts = pass.timeouts(name(node), entry.step);
    if missing.pods.has_restarted {
        timeouts.interrupt_soak(entry, pass.now);
        forget_runs(&mut wait);
    }
    let reason = WaitReason::WorkloadsNotReady;
    if timeouts.remaining(entry, Some(reason), pass.now) > Some(0) {
        entry.workloads = Some(WorkloadWait {
            waiting_for: Some(missing.workload.to_string()),
            next_check_time: None,
            ..wait
        });
        let message = format!("Waiting for {}.", missing.describe());
        return Ok(Some(StepOutcome::Wait(reason, message)));
    }

    let missing = search.run(&record.ready, Extent::All).await?.missing;
    if let Some(failure) = failure(pass, &missing) {
        mark_hosts(pass, &missing).await?;
        return Ok(Some(failure));
    }
    // A Pod without a node may need another one, or the image may have lost a device. That shows
    // only when the other node is back. A node that is verified again would hold up its reboot.
    if let Some(missing) = missing.iter().find(|it| it.pods.has_unscheduled)
        && entry.recheck.is_none()
        && is_any_node_away(pass)
    {
        restart_workloads(entry, pass.now);
        let message = format!("Waiting for {}.", missing.describe());
        return Ok(Some(StepOutcome::Wait(reason, message)));
    }
    if wait.runs.is_none() {
        warn(entry, &record, &missing);
        restart_workloads(entry, pass.now);
    }
    entry.workloads = Some(WorkloadWait {
        runs: Some(String::new()),
        ..WorkloadWait::default()
    });
    // The warning is written before the release of the node removes its record.
    Ok(Some(StepOutcome::InProgress))
}

/// Reports whether no Pod on the node has restarted for a minute, so that earlier waits are over.
/// That counts only within the time of one soak, so that a slow crash loop reaches the timeout.
fn has_settled(pass: &ReconcileContext<'_>, entry: &NodeStatus) -> bool {
    let spec = &pass.node_op.spec;
    let timeout = SignedDuration::from_secs(spec.rollout.workload_timeout().into());
    let (Some(soak), Some(step_start)) = (&entry.soak, &entry.since) else {
        return false;
    };
    pass.now.duration_since(soak.since.0) >= CHECK_INTERVAL
        && pass.now.duration_since(step_start.0) < timeout + min_ready(spec)
}

/// Returns the failure of a node whose drain has waited in vain for a replacement on a node that
/// has completed. To go on would take the last working Pods of that workload. `remaining` are the
/// workloads that the drain still has to evict.
pub(crate) async fn check_replacements(
    pass: &ReconcileContext<'_>,
    node: &str,
    entry: &NodeStatus,
    remaining: &ReadyCounts,
) -> Result<Option<StepOutcome>> {
    let spec = &pass.node_op.spec;
    let seconds = spec.rollout.workload_timeout();
    let timeout = SignedDuration::from_secs(seconds.into());
    let (Some(node), Some(claimed)) = (pass.nodes.get(node), &entry.claim_time) else {
        return Ok(None);
    };
    if !spec.reboot_on_success || timeout.is_zero() || pass.now.duration_since(claimed.0) < timeout
    {
        return Ok(None);
    }
    let mut recorded = Record::of(node).ready;
    recorded.retain(|workload, ready| *ready > 1 && remaining.contains_key(workload));
    let search = Search {
        pass,
        node,
        runs: Some(Runs::default()),
        is_cluster_whole: false,
    };
    let mut missing = search.run(&recorded, Extent::All).await?.missing;
    // A replacement is created a little after the claim.
    let min_age = timeout - timeout / 10;
    missing.retain(|it| !it.pods.completed_hosts.is_empty() && it.pods.stuck_for >= Some(min_age));
    if missing.is_empty() {
        return Ok(None);
    }
    mark_hosts(pass, &missing).await?;
    let message = format!(
        "Evicted Pods did not start on a rebooted node within {seconds} s: {}",
        first_few(&missing, ", ", Missing::describe)
    );
    let reason = FailureReason::Unresolved(WaitReason::WorkloadsNotReady);
    Ok(Some(StepOutcome::Failed(reason, message)))
}

/// Marks the completed nodes on which these workloads do not start, so that a fixed image reaches
/// them first.
async fn mark_hosts(pass: &ReconcileContext<'_>, missing: &[Missing]) -> Result<()> {
    for (name, host) in &pass.nodes {
        if missing
            .iter()
            .any(|it| it.pods.completed_hosts.contains(name))
        {
            marks::suspect(pass.context, pass.node_op, host).await?;
        }
    }
    Ok(())
}

/// Removes those marks when a node succeeds in an attempt without a failure, as in a retry.
pub(crate) async fn clear_suspicions(pass: &ReconcileContext<'_>) -> Result<()> {
    let has_failure = pass
        .node_op
        .status
        .iter()
        .flat_map(|status| status.node_statuses.values())
        .any(|entry| entry.phase == NodePhase::Failed);
    if has_failure {
        return Ok(());
    }
    for (name, node) in &pass.nodes {
        if marks::is_unverified(node) && pass.has_completed(name) {
            marks::clear_suspicion(pass.context, pass.node_op, node).await?;
        }
    }
    Ok(())
}

/// Reports whether this operation has a node between its cordon and its soak.
fn is_any_node_away(pass: &ReconcileContext<'_>) -> bool {
    pass.node_op
        .status
        .iter()
        .flat_map(|status| status.node_statuses.values())
        .any(|entry| is_disrupted(entry) && entry.step != Some(NodeStep::Soaking))
}

/// Reports whether this node takes Pods, and no other one is expected to come back or be repaired.
/// A node that is only verified again gets no repair, and so the others will get none either.
fn is_cluster_whole(pass: &ReconcileContext<'_>, node: &Node, entry: &NodeStatus) -> bool {
    // A repair expects the Pods of the time before the failure, whichever nodes it selects.
    let is_repair = entry.recheck.is_none() && Record::of(node).inherited;
    let is_expected = |other: &Node| {
        let is_broken = pass.repairs.contains(name(other))
            || is_repair
                && claims::claimed_by(other).is_none()
                && crate::cluster::repair::needs_repair(&pass.node_op.spec, other);
        if is_schedulable(other) {
            is_broken
                && entry.recheck.is_none()
                && !pass.recorded_entry(name(other)).is_some_and(is_finished)
        } else {
            is_broken || takes_pods(other, pass.now)
        }
    };
    is_schedulable(node) && !pass.nodes.values().any(|other| is_expected(other))
}

/// Returns the state after a check that has found nothing missing. It has no next check if the soak
/// is over.
fn until_next_check(
    pass: &ReconcileContext<'_>,
    entry: &NodeStatus,
    before: &WorkloadWait,
    runs: Runs,
) -> WorkloadWait {
    let since = entry.soak.as_ref().map_or(pass.now, |soak| soak.since.0);
    let mut remaining =
        min_ready(&pass.node_op.spec).saturating_sub(pass.now.duration_since(since));
    let is_just_back = before.next_check_time.is_none();
    if is_just_back && !runs.is_empty() {
        remaining = remaining.max(SETTLE);
    }
    let next = pass
        .now
        .checked_add(remaining.min(CHECK_INTERVAL))
        .unwrap_or(pass.now);
    WorkloadWait {
        waiting_for: None,
        runs: Some(runs.into_status()),
        next_check_time: remaining.is_positive().then_some(Time(next)),
    }
}

/// Returns the failure of the node, if the operation may have broken one of these workloads.
fn failure(pass: &ReconcileContext<'_>, missing: &[Missing]) -> Option<StepOutcome> {
    let timeout = pass.node_op.spec.rollout.workload_timeout();
    let (daemon_sets, others): (Vec<_>, Vec<_>) = missing
        .iter()
        .filter(|missing| missing.fails_node())
        .partition(|missing| missing.workload.is_daemon_set());
    let (reason, names) = if !daemon_sets.is_empty() {
        let names = first_few(&daemon_sets, ", ", |missing| missing.workload.to_string());
        (FailureReason::DaemonSetNotReady, names)
    } else if !others.is_empty() {
        let names = first_few(&others, ", ", |missing| missing.describe());
        (
            FailureReason::Unresolved(WaitReason::WorkloadsNotReady),
            names,
        )
    } else {
        return None;
    };
    let message = format!("Ready before the reboot, but not {timeout} s after it: {names}");
    Some(StepOutcome::Failed(reason, message))
}

/// Sets the warning about the workloads that the node does not wait for.
fn warn(entry: &mut NodeStatus, record: &Record, missing: &[Missing]) {
    let mut sentences = Vec::new();
    if !missing.is_empty() {
        sentences.push(format!(
            "Not back after the reboot: {}. Nothing points to a rebooted node as the cause. Check \
             their Pods.",
            first_few(missing, ", ", Missing::describe)
        ));
    }
    if let Some(omitted) = record.omitted {
        sentences.push(format!(
            "The node has too many workloads, so {omitted} were not checked after the reboot."
        ));
    }
    let message = (!sentences.is_empty()).then(|| sentences.join(" "));
    set_warning(entry, NodeReason::WorkloadsNotReady, message.as_deref());
}

/// What the Pods of one workload show.
#[derive(Default)]
struct Tally {
    ready: u32,
    /// True if a Pod on the node has restarted or stopped being Ready during the soak.
    has_restarted: bool,
    /// True if a Pod has no node.
    has_unscheduled: bool,
    /// A Pod that the operation may have broken, with its node.
    suspect: Option<String>,
    /// The nodes that have completed, and have an unready Pod.
    completed_hosts: BTreeSet<String>,
    /// The time for which no Pod has been evicted or become unready. `None` if all are Ready.
    stuck_for: Option<SignedDuration>,
}

impl Tally {
    fn note_change(&mut self, ago: SignedDuration) {
        self.stuck_for = Some(self.stuck_for.map_or(ago, |known| known.min(ago)));
    }
}

/// A workload that is not back.
struct Missing {
    workload: Workload,
    pods: Tally,
    expected: u32,
}

impl Missing {
    fn fails_node(&self) -> bool {
        self.workload.is_daemon_set() || self.pods.suspect.is_some()
    }

    fn describe(&self) -> String {
        let counts = format!("{} of {} Pods Ready", self.pods.ready, self.expected);
        let detail = match &self.pods.suspect {
            _ if self.pods.has_restarted => "a Pod on this node did not stay Ready".to_owned(),
            _ if self.workload.is_daemon_set() => "no Ready Pod on this node".to_owned(),
            Some(suspect) => format!("{counts}, not {suspect}"),
            None => counts,
        };
        format!("{} ({detail})", self.workload)
    }
}

/// How many missing workloads a search finds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    First,
    All,
}

/// What a search has found.
#[derive(Default)]
struct Found {
    missing: Vec<Missing>,
    /// The runs of the workloads' Ready Pods on the node.
    runs: Runs,
}

/// A search for the missing workloads of a node.
struct Search<'a> {
    pass: &'a ReconcileContext<'a>,
    node: &'a Node,
    /// What the previous check has found. `None` until the workloads have been back once.
    runs: Option<Runs>,
    /// False if a Pod without a node may be waiting for another one.
    is_cluster_whole: bool,
}

impl Search<'_> {
    /// Compares the Ready Pods of these workloads with their counts. An owner is read only if its
    /// Pods fall short.
    async fn run(&self, recorded: &ReadyCounts, extent: Extent) -> Result<Found> {
        let mut scopes: BTreeMap<Scope<'_>, BTreeMap<Workload, Tally>> = BTreeMap::new();
        for workload in recorded.keys() {
            let scope = if workload.is_daemon_set() {
                Scope::Node(name(self.node))
            } else {
                Scope::Namespace(&workload.namespace)
            };
            scopes
                .entry(scope)
                .or_default()
                .insert(workload.clone(), Tally::default());
        }
        let mut found = Found::default();
        for (scope, mut tallies) in scopes {
            let count = |workload: Workload, pod: &Pod| {
                if let Some(tally) = tallies.get_mut(&workload) {
                    self.count(pod, tally, &mut found.runs);
                }
            };
            visit_pods(self.pass.context, scope, count).await?;
            for (workload, pods) in tallies {
                let expected = recorded.get(&workload).copied().unwrap_or_default();
                let candidate = Missing {
                    workload,
                    pods,
                    expected,
                };
                found.missing.extend(self.confirm(candidate).await?);
                if extent == Extent::First && !found.missing.is_empty() {
                    return Ok(found);
                }
            }
        }
        Ok(found)
    }

    fn count(&self, pod: &Pod, tally: &mut Tally, runs: &mut Runs) {
        if let Some(gone_by) = &pod.metadata.deletion_timestamp {
            tally.note_change(self.pass.now.duration_since(gone_by.0));
            return;
        }
        let host = node_of(pod);
        let is_here = host == Some(name(self.node));
        let has_restarted = is_here && self.runs.as_ref().is_some_and(|it| it.is_interrupted(pod));
        tally.has_restarted |= has_restarted;
        tally.has_unscheduled |= host.is_none();
        if is_here && is_available(pod) {
            runs.add(pod);
        }
        if is_available(pod) && !has_restarted {
            tally.ready += 1;
            return;
        }
        if let Some(host) = host
            && self.pass.has_completed(host)
        {
            tally.completed_hosts.insert(host.to_owned());
        }
        // In a crash loop, or if the node's clock is wrong, the age of the Pod says more.
        tally.note_change(
            pod.metadata
                .creation_timestamp
                .as_ref()
                .map_or(SignedDuration::ZERO, |created| {
                    self.pass.now.duration_since(created.0)
                }),
        );
        if let Some(changed) = readiness_changed_at(pod)
            && changed <= self.pass.now
            && !is_crash_looping(pod)
        {
            tally.note_change(self.pass.now.duration_since(changed));
        }
        if tally.suspect.is_none() {
            tally.suspect = match host {
                Some(host) if is_here || self.pass.has_completed(host) => {
                    Some(format!("{} on {host}", name(pod)))
                }
                None if self.is_cluster_whole => Some(format!("{}, which has no node", name(pod))),
                _ => None,
            };
        }
    }

    /// Returns the workload if it matters, and has fewer Ready Pods than it had and still asks for.
    async fn confirm(&self, mut missing: Missing) -> Result<Option<Missing>> {
        let matters = self.runs.is_none() || missing.fails_node();
        if !matters || missing.pods.ready >= missing.expected {
            return Ok(None);
        }
        missing.expected = match desired(self.pass.context, &missing.workload).await? {
            Desired::Pods(_, spec)
                if missing.workload.is_daemon_set()
                    && !placement::admits_spec(self.node, &spec, &[]) =>
            {
                0
            }
            desired => desired.of(missing.expected),
        };
        Ok((missing.pods.ready < missing.expected).then_some(missing))
    }
}
