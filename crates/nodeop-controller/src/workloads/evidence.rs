//! What an automatic rollback shows about the image of its upgrade.
//!
//! A node that fails for its workloads records up to three of them. Each node of the rollback waits
//! for these too, wherever their Pods run, and then records where they work and where they do not.
//! The upgrade-controller decides from that whether the completed nodes follow. The rules are in
//! `workload_rules::verdict`.

use std::collections::{BTreeMap, BTreeSet};

use api_types::PodExt as _;
use api_types::nodeop::{ImageEvidence, MAX_ROLLBACKS_ON_SUSPICION, NodeOp, NodeStatus};
use api_types::nodeopupgrade::NodeOpUpgradeStatus;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;
use kube::ResourceExt as _;
use operator_runtime::api::Result;
use workload_rules::counts::Evidence;
use workload_rules::health::{SETTLE_TIME, SurveyedPod};
use workload_rules::record::{RecordedWorkloads, raise};
use workload_rules::unready::UnreadyPod;
use workload_rules::verdict::{Host, Tally};
use workload_rules::workload::{ReadyCounts, Workload};

use super::read::is_ignored;
use super::survey::{Scope, Surveyor};
use crate::observe::owning_upgrade;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::observed::name;
use crate::state::timeouts::min_ready;

/// Maximum number of workloads that a failed node records, and that a rollback judges.
const MAX_WORKLOADS: usize = 3;
/// Maximum time after the soak in which a Pod that has just started can show whether it works.
const MAX_SETTLING: SignedDuration = SignedDuration::from_mins(2);

/// Returns those workloads of a node's failure that may speak against the image. A DaemonSet
/// concerns only its own node, and a Pod that lacks its image has not run.
pub(super) fn broken_workloads(
    node_op: &NodeOp,
    evidence: &[Evidence<'_>],
) -> BTreeMap<String, u32> {
    // A node that joins after the end must not change the results of the others.
    let scope = node_op.status.as_ref().and_then(|status| status.scope);
    if !node_op.purpose().boots_new_image() || scope.is_some_and(|scope| scope.resumed) {
        return BTreeMap::new();
    }
    evidence
        .iter()
        .filter(|(missing, pod)| {
            !missing.workload.is_daemon_set() && !pod.is_some_and(UnreadyPod::lacks_image)
        })
        .map(|(missing, _)| (missing.workload.to_string(), missing.expected))
        .take(MAX_WORKLOADS)
        .collect()
}

/// A failed upgrade, as a node of its automatic rollback sees it.
pub(super) struct FailedUpgrade {
    status: NodeOpUpgradeStatus,
    /// The workloads for which its nodes have failed.
    pub workloads: ReadyCounts,
}

impl FailedUpgrade {
    /// Returns `None` unless the operation is an automatic rollback, and has workloads to judge.
    pub(super) async fn read(reconcile: &ReconcileContext<'_>) -> Result<Option<Self>> {
        if !reconcile.node_op.purpose().is_automatic_rollback() {
            return Ok(None);
        }
        let upgrade = owning_upgrade::read(reconcile.context, reconcile.node_op).await?;
        let status = upgrade
            .and_then(|upgrade| upgrade.status)
            .unwrap_or_default();
        let requested_at = status
            .accepted
            .as_ref()
            .and_then(|accepted| accepted.requested_at.as_ref());
        // A node that has joined since may differ in anything, so it takes no other node back.
        let has_joined_later = |name: &str| {
            let created = reconcile
                .nodes
                .get(name)
                .and_then(|node| node.creation_timestamp());
            created
                .as_ref()
                .zip(requested_at)
                .is_some_and(|(created, requested)| created > requested)
        };
        let mut workloads = ReadyCounts::new();
        for (name, entry) in &status.node_statuses {
            if !entry.internal.broken_workloads.is_empty() && !has_joined_later(name) {
                let recorded =
                    entry
                        .internal
                        .broken_workloads
                        .iter()
                        .filter_map(|(workload, count)| {
                            Some((Workload::try_from(workload.clone()).ok()?, *count))
                        });
                raise(&mut workloads, recorded.collect());
            }
        }
        let workloads: ReadyCounts = workloads
            .into_iter()
            .filter(|(workload, _)| !is_ignored(reconcile.context, workload))
            .take(MAX_WORKLOADS)
            .collect();
        Ok((!workloads.is_empty()).then_some(Self { status, workloads }))
    }

    /// Returns the completed nodes on which a workload was broken before their rollback.
    fn earlier_hosts(&self) -> impl Iterator<Item = (&String, &String)> {
        self.status
            .rollback
            .iter()
            .filter_map(|rollback| rollback.evidence.as_ref())
            .flat_map(|evidence| &evidence.broken_on)
            .filter(|(host, _)| self.status.rollback_of(host).is_some())
    }

    /// Returns the machines on which the workload has failed with the image.
    fn failed_on(&self, workload: &Workload) -> BTreeSet<&str> {
        let workload = workload.to_string();
        let failed = self
            .status
            .node_statuses
            .iter()
            .filter(|(_, entry)| entry.internal.broken_workloads.contains_key(&workload))
            .map(|(name, _)| name.as_str());
        self.earlier_hosts()
            .filter(|(_, broken)| **broken == workload)
            .map(|(host, _)| host.as_str())
            .chain(failed)
            .collect()
    }

    /// Returns the image of a Pod's node, now that the node `current` is rolled back.
    fn host(&self, reconcile: &ReconcileContext<'_>, current: &str, host: &str) -> Host {
        // The status of the upgrade may not show the latest results of this operation yet.
        let is_rolled_back = host == current
            || reconcile
                .recorded_entry(host)
                .is_some_and(NodeStatus::has_succeeded)
            || self.status.is_rolled_back(host);
        match self.status.node_statuses.get(host) {
            _ if is_rolled_back => Host::PreviousImage,
            Some(entry) if entry.has_succeeded() => Host::Completed,
            Some(entry) if entry.is_up_to_date() || entry.may_have_booted_image() => Host::NewImage,
            _ => Host::PreviousImage,
        }
    }
}

/// Whether the rollback of a node may end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Judgment {
    Done,
    /// A Pod has only just started, so the node checks again.
    Pending,
}

/// Records the evidence in the entry of a node whose soak is over, if it is being rolled back.
pub(super) async fn judge(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &mut NodeStatus,
) -> Result<Judgment> {
    let Some(upgrade) = FailedUpgrade::read(reconcile).await? else {
        return Ok(Judgment::Done);
    };
    let (spec, now) = (&reconcile.node_op.spec, reconcile.now);
    let mut surveyor = Surveyor::for_pass(reconcile);
    let record = RecordedWorkloads::from_node(node);
    let mut evidence = ImageEvidence::default();
    let mut is_settled = true;
    for (workload, &count) in &upgrade.workloads {
        let mut tally = Tally::new(upgrade.failed_on(workload));
        let add = |_: Workload, pod: &SurveyedPod<'_>| {
            let host = upgrade.host(reconcile, name(node), pod.node_name().unwrap_or_default());
            tally.add(pod, host, &record);
        };
        let only = BTreeSet::from([workload.clone()]);
        surveyor.visit(Scope::Workloads(&only), add).await?;
        let needed = surveyor.desired(workload).await?.expected(count);
        is_settled &= tally.is_settled();
        let (verdict, hosts) = tally.verdict(needed);
        evidence.verdict = evidence.verdict.max(verdict);
        let room = MAX_ROLLBACKS_ON_SUSPICION.saturating_sub(evidence.broken_on.len());
        let hosts = hosts
            .into_iter()
            .take(room)
            .map(|host| (host, workload.to_string()));
        evidence.broken_on.extend(hosts);
    }
    let may_wait = entry.internal.soak.as_ref().is_some_and(|soak| {
        now.duration_since(soak.since.0) < min_ready(spec).saturating_add(MAX_SETTLING)
    });
    if !is_settled
        && may_wait
        && let Some(wait) = &mut entry.internal.workloads
    {
        wait.next_check_time = now.checked_add(SETTLE_TIME).ok().map(Time);
        return Ok(Judgment::Pending);
    }
    let earlier = upgrade
        .earlier_hosts()
        .map(|(host, workload)| (host.clone(), workload.clone()));
    evidence.broken_on.extend(earlier);
    entry.internal.evidence = Some(evidence);
    Ok(Judgment::Done)
}
