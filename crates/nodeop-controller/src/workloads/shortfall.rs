//! Follows the workloads that a disruption has left with fewer Pods.
//!
//! Each claim counts the Ready Pods anew, so one loss would become the baseline of the next node.
//! Suppose that a new policy refuses the Pods of a Deployment with three replicas. Its running Pods
//! are unharmed, so nobody notices. Three drains would then expect three, two and one Pod back, and
//! the operation would complete with none left.
//!
//! So a released node keeps the counts of its workloads in the field `short` of its record, until
//! [`review`] has seen them whole. While a workload has fewer Pods than such a count, no drain
//! starts, and its last Ready Pod stays. That is judged by the Pods that exist, Ready or not,
//! because a rollout that is stuck must not stop every operation. But the extra Pod of such a
//! rollout replaces nothing, so only Ready Pods count if a Deployment reports a refusal. The alert
//! always counts Ready Pods.
//!
//! # What must stay true
//!
//! - The rebooted node does not fail for a Pod that is missing. That would roll a good image back.
//! - A count is dropped once it has been reached. Otherwise, a quota that is lowered months later
//!   would stop every drain.
//! - The owner's wish alone is not enough either, because a quota may never have allowed it.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{TryStreamExt as _, future};
use k8s_openapi::api::core::v1::{Event, Node};
use kube::ResourceExt as _;
use kube::api::ListParams;
use operator_runtime::api::{Result, unless_changed};
use operator_runtime::text::one_line;
use workload_rules::health::SurveyedPod;
use workload_rules::record::{RecordedWorkloads, raise};
use workload_rules::replicas::Replicas;
use workload_rules::workload::{ReadyCounts, Workload};

use super::inventory;
use super::owners::FAILED_CREATE;
use super::read::is_ignored;
use super::survey::Surveyor;
use crate::annotations::claims::claimed_by;
use crate::annotations::repair::needs_repair;
use crate::annotations::writer;
use crate::context::Context;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::entry::StepOutcome;
use crate::state::explanation::Explanation;
use crate::state::observed::name;
use crate::state::reason::WaitReason;
use crate::state::text::sentences;

/// Maximum size of Kubernetes' message about a refused Pod, in bytes.
const MAX_REFUSAL_BYTES: usize = 220;

/// A workload that has fewer Pods than before a disruption, and fewer than its owner wants.
#[derive(Debug)]
pub(crate) struct Shortfall {
    workload: Workload,
    /// The node whose record has the count.
    node: String,
    /// `true` if another operation, or another slot of this one, is still working on that node.
    is_node_in_progress: bool,
    existing: u32,
    expected: u32,
    /// `true` if another Pod is starting, for which an ordered StatefulSet waits.
    pub is_starting: bool,
    pub unready: Option<String>,
    refusal: Option<String>,
}

impl Shortfall {
    /// Returns `true` if Kubernetes has said why it does not create the Pod.
    pub(crate) fn is_refused(&self) -> bool {
        self.refusal.is_some()
    }

    /// Returns the wait of a node whose drain cannot start.
    fn wait(self) -> StepOutcome {
        if self.is_node_in_progress || self.is_starting {
            let message = sentences([
                format!("Waiting until the Pods from {} are replaced", self.node).as_str(),
                &self.count(),
                self.refusal.as_deref().unwrap_or_default(),
            ]);
            StepOutcome::wait(WaitReason::AwaitingReplicas, message)
        } else {
            StepOutcome::wait(WaitReason::ReplicasMissing, self.explain())
        }
    }

    /// Returns the cause and the next step.
    pub(crate) fn explain(&self) -> Explanation {
        let override_it = match self.existing {
            0 => "To continue without them, set workloadTimeoutSeconds: 0 or ignoreWorkloadsIn",
            // Never advise giving up the last replica.
            1 => "",
            _ => "To risk more Pods, set workloadTimeoutSeconds: 0 or ignoreWorkloadsIn",
        };
        let fix_it = "Fix that, or roll back a bad image";
        Explanation::new(self.cause(), sentences([fix_it, override_it]))
    }

    /// Says which Pods are missing, and why.
    pub(crate) fn cause(&self) -> String {
        let count = format!("{} since the work on {}", self.count(), self.node);
        sentences([count.as_str(), &self.why()])
    }

    fn count(&self) -> String {
        format!(
            "{} has {} of {} Pods left",
            self.workload, self.existing, self.expected
        )
    }

    /// Says why the Pods are missing.
    pub(super) fn why(&self) -> String {
        let Workload {
            namespace,
            kind,
            name,
        } = &self.workload;
        self.refusal.clone().unwrap_or_else(|| {
            let order = match &self.unready {
                Some(pod) if kind == "StatefulSet" => {
                    format!(" An ordered StatefulSet creates no Pod while {pod} is not Ready.")
                }
                _ => String::new(),
            };
            format!(
                "Kubernetes does not replace the missing Pods, and `kubectl -n {namespace} \
                 describe {} {name}` may show why.{order}",
                kind.to_lowercase()
            )
        })
    }
}

/// Returns the counts that a node's record still expects of the cluster.
pub(crate) fn expected(node: &Node) -> ReadyCounts {
    let record = RecordedWorkloads::from_node(node);
    if claimed_by(node).is_some() {
        record.assume_short().short
    } else {
        record.short
    }
}

/// Returns `true` if missing Pods do not hold back the drain of this node. It may be their repair.
pub(crate) fn is_exempt(reconcile: &ReconcileContext<'_>, node: &Node) -> bool {
    reconcile.node_op.purpose().is_rollback() || needs_repair(&reconcile.node_op.spec, node)
}

/// Returns the wait of a node that is about to be claimed, if any workload lacks a Pod. All nodes
/// of a pass share one count.
pub(crate) async fn wait_before_drain(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
) -> Result<Option<StepOutcome>> {
    if is_exempt(reconcile, node) {
        return Ok(None);
    }
    let count = || async { Ok(find(reconcile, node, |_| true).await?.map(Shortfall::wait)) };
    reconcile
        .missing_replicas
        .get_or_try_init(count)
        .await
        .cloned()
}

/// Like [`find`], but returns `None` for a repair or a rollback.
pub(crate) async fn holding_back(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    matters: impl Fn(&Workload) -> bool,
) -> Result<Option<Shortfall>> {
    if is_exempt(reconcile, node) {
        return Ok(None);
    }
    find(reconcile, node, matters).await
}

/// Returns a workload that `matters`, and that lacks a Pod according to the record of any node.
/// `own` replaces its cached Node. Sends no request if no record has such a workload.
pub(crate) async fn find(
    reconcile: &ReconcileContext<'_>,
    own: &Node,
    matters: impl Fn(&Workload) -> bool,
) -> Result<Option<Shortfall>> {
    let spec = &reconcile.node_op.spec;
    if spec.rollout.workload_timeout() == 0 || !(spec.drains() || spec.reboot_on_success) {
        return Ok(None);
    }
    let mut records: Vec<(&Node, ReadyCounts)> = reconcile
        .nodes
        .values()
        .map(AsRef::as_ref)
        .filter(|other| name(*other) != name(own))
        .chain([own])
        .map(|node| (node, expected(node)))
        .collect();
    for (_, counts) in &mut records {
        counts.retain(|workload, _| matters(workload));
    }
    // A node in progress comes first, because its end may bring the Pods back.
    let is_in_progress = |node: &Node| claimed_by(node).is_some() && name(node) != name(own);
    records.sort_by_key(|(node, _)| !is_in_progress(node));

    let (context, nodes) = (reconcile.context, &reconcile.nodes);
    let counted = count(context, nodes, &records, Replicas::may_lack_pod).await?;
    let lacking = records
        .iter()
        .flat_map(|(node, counts)| counts.iter().map(move |count| (*node, count)))
        .find_map(|(node, (workload, &count))| {
            let replicas = counted.get(workload)?;
            replicas.lacks_pod(count).then(|| Shortfall {
                workload: workload.clone(),
                node: name(node).to_owned(),
                is_node_in_progress: is_in_progress(node),
                existing: replicas.usable(),
                expected: replicas.desired.expected(count),
                is_starting: replicas.is_starting,
                unready: replicas.unready.clone(),
                refusal: replicas.desired.refusal().map(str::to_owned),
            })
        });
    let Some(shortfall) = lacking else {
        return Ok(None);
    };
    // With `watchNamespaces`, the controller may not list the Events of other namespaces.
    let refusal = last_refusal(context, &shortfall.workload)
        .await
        .inspect_err(|error| tracing::debug!(%error, "failed to read why a pod is missing"))
        .unwrap_or_default()
        .or(shortfall.refusal)
        .map(|message| one_line(&message, MAX_REFUSAL_BYTES))
        .map(|message| sentences([&*format!("Kubernetes refuses new Pods: {message}")]));
    Ok(Some(Shortfall {
        refusal,
        ..shortfall
    }))
}

/// Drops the counts of the workloads that are whole again from the records of all released nodes.
/// Returns the number of workloads that remain short, for each node that has any.
pub(crate) async fn review(context: &Context) -> Result<BTreeMap<String, usize>> {
    let nodes = context.nodes();
    let records: Vec<(&Node, ReadyCounts)> = nodes
        .values()
        .map(|node| (node.as_ref(), RecordedWorkloads::from_node(node).short))
        .filter(|(_, counts)| !counts.is_empty())
        .collect();
    let counted = count(context, &nodes, &records, Replicas::may_lack_ready_pod).await?;
    let mut remaining = BTreeMap::new();
    for (node, _) in records {
        let before = RecordedWorkloads::from_node(node);
        let after = before.reviewed(&counted);
        if !after.short.is_empty() {
            remaining.insert(node.name_any(), after.short.len());
        }
        if after != before {
            let updated = writer::update_from(context, node, |record| {
                let node = record.node();
                if claimed_by(node).is_none() && RecordedWorkloads::from_node(node) == before {
                    inventory::store(record, &after);
                }
            });
            unless_changed(updated.await)?;
        }
    }
    Ok(remaining)
}

/// Counts the Pods of the workloads in `records` that are not ignored. What an owner wants counts
/// only if `needs_owner` says so for the workload's highest count.
async fn count(
    context: &Context,
    nodes: &BTreeMap<String, Arc<Node>>,
    records: &[(&Node, ReadyCounts)],
    needs_owner: impl Fn(&Replicas, u32) -> bool,
) -> Result<BTreeMap<Workload, Replicas>> {
    let mut all = RecordedWorkloads::default();
    for (node, counts) in records.iter().filter(|(_, counts)| !counts.is_empty()) {
        raise(&mut all.ready, counts.clone());
        all.unready
            .extend(RecordedWorkloads::from_node(node).unready);
    }
    all.ready
        .retain(|workload, _| !is_ignored(context, workload));
    let workloads = all.ready.keys().cloned().collect();
    let mut surveyor = Surveyor::without_timeout(context, nodes, context.requests.now());
    let add = |replicas: &mut Replicas, pod: &SurveyedPod<'_>| replicas.add(pod, &all);
    let mut counted = surveyor.tally(&workloads, add).await?;
    for (workload, &count) in &all.ready {
        let replicas = counted.entry(workload.clone()).or_default();
        if needs_owner(replicas, count) {
            replicas.desired = surveyor.desired(workload).await?;
        }
    }
    Ok(counted)
}

/// Returns the error that the workload's controller has got for a new Pod, from its Events. A
/// Deployment has none, and reports the error in a condition.
async fn last_refusal(context: &Context, workload: &Workload) -> Result<Option<String>> {
    let Workload {
        namespace,
        kind,
        name,
    } = workload;
    if kind == "Deployment" {
        return Ok(None);
    }
    let requests = &context.requests;
    let params = ListParams::default().fields(&format!(
        "involvedObject.kind={kind},involvedObject.name={name},reason={FAILED_CREATE}"
    ));
    let last = requests
        .stream_in(namespace, &params)
        .try_fold(None, |last, event: Event| {
            future::ok(last.max(Some((event.last_timestamp, event.message))))
        });
    let action = format!("list events in namespace {namespace}");
    let last = requests.read(&action, last).await?;
    // The preamble of a StatefulSet would leave no room for the cause.
    Ok(last
        .and_then(|(_, message)| message)
        .and_then(|message| Some(message.splitn(2, " failed error: ").last()?.to_owned())))
}
