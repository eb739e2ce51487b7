//! Drains a node: lists its Pods, chooses those that have to go, and evicts them. Each look at the
//! node does this again, until no such Pod is left.
//!
//! The rules are those of `kubectl drain`, with one exception: on a node that reboots, a Pod stays,
//! and restarts with the node, if it may not be evicted or no other node admits it.

pub mod budgets;
pub mod placement;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use api_types::nodeop::{DrainOptions, NodeOp, NodeReason};
use futures::{StreamExt as _, stream};
use k8s_openapi::api::core::v1::{Node, NodeSelector, PersistentVolume, Pod, Volume};
use k8s_openapi::api::policy::v1::{Eviction, PodDisruptionBudget};
use k8s_openapi::api::storage::v1::VolumeAttachment;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{DeleteOptions, ObjectMeta, Preconditions};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::{ListParams, PostParams, Request};
use kube::{Api, Resource as _, ResourceExt as _};
use operator_runtime::api::{ApiError, Result};
use operator_runtime::untrusted;
use operator_runtime::webhook;

use crate::cluster::{controller, is_open, name, phase};
use crate::context::Context;
use crate::nodes::{claimed_by, cordoned_by};
use crate::status::first_few;

/// Maximum number of evictions of one node that are in flight.
const EVICTIONS_IN_FLIGHT: usize = 8;
/// Time from the end of a Pod's grace period after which it should be gone.
const MAX_TERMINATION_DELAY: SignedDuration = SignedDuration::from_secs(60);
/// Time after which a reboot does not wait any more for a Pod whose containers have ended: the reboot
/// frees volumes that cannot be unmounted.
const MAX_AFTER_END: SignedDuration = SignedDuration::from_mins(3);
/// Cause in a 429 by a PodDisruptionBudget. A 429 without it is throttling.
/// <https://kubernetes.io/docs/concepts/scheduling-eviction/api-eviction/#how-api-initiated-eviction-works>
const CAUSE_BUDGET: &str = "DisruptionBudget";
/// Annotation of a mirror Pod, which is the API server's copy of a static Pod.
const ANNOTATION_MIRROR: &str = "kubernetes.io/config.mirror";
/// Label by which a Deployment of this operator selects its Pods.
const LABEL_APP: &str = "app.kubernetes.io/name";

/// What a drain depends on, besides the Pods.
pub struct Rules<'a> {
    /// The options of the operation.
    pub options: &'a DrainOptions,
    /// True if the node reboots after the drain.
    pub reboots: bool,
    /// All Nodes.
    pub nodes: &'a BTreeMap<String, Arc<Node>>,
    /// Name of the node that is drained.
    pub node: String,
    /// The node affinity of each volume, by namespace and name of its claim.
    pub volumes: HashMap<(String, String), NodeSelector>,
    /// All PodDisruptionBudgets.
    pub budgets: Vec<PodDisruptionBudget>,
    /// UIDs of the Jobs of all NodeOps, whose Pods work on the node.
    pub own_jobs: BTreeSet<String>,
    /// Namespace of this controller.
    pub own_namespace: &'a str,
    /// When the drain of the node began.
    pub since: Option<Timestamp>,
    /// The present time.
    pub now: Timestamp,
}

/// A Pod with the reason why it is still on the node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Left {
    /// True if the Pod does not go by itself.
    pub is_blocked: bool,
    /// The Pod, as `namespace/name`.
    pub pod: String,
    /// The reason.
    pub why: String,
}

impl Left {
    fn new(pod: &Pod, is_blocked: bool, why: impl Into<String>) -> Self {
        Self {
            is_blocked,
            pod: format!("{}/{}", pod.namespace().unwrap_or_default(), name(pod)),
            why: why.into(),
        }
    }
}

/// The Pods of a node that matter, by what happens to them.
#[derive(Debug, Default)]
pub struct PodChoice {
    /// Pods to evict.
    pub evict: Vec<Pod>,
    /// Pods that are being deleted already.
    pub ending: Vec<Left>,
    /// Pods that stay until the reboot.
    pub kept: Vec<Left>,
    /// Pods that the options forbid to evict, on a node that does not reboot.
    pub forbidden: Vec<Left>,
}

/// Chooses from the Pods of one node.
pub fn choose(pods: Vec<Pod>, rules: &Rules<'_>) -> PodChoice {
    let mut choice = PodChoice::default();
    for pod in pods {
        if let Some(reason) = untrusted::unreadable_reason(&pod) {
            let why = format!("it cannot be read because {reason}; delete the Pod");
            choice.ending.push(Left::new(&pod, true, why));
            continue;
        }
        let is_mirror = pod.annotations().contains_key(ANNOTATION_MIRROR);
        if is_ours(&pod, rules) || is_mirror || is_finished(&pod) {
            continue;
        }
        let owner = controller(&pod.metadata);
        let is_daemon = owner.is_some_and(|owner| owner.kind == "DaemonSet");
        if is_daemon && rules.options.ignore_daemon_sets {
            continue;
        }
        // It came back after its eviction, and would come back again.
        let is_new = rules.since.is_some_and(|since| {
            let created = pod.metadata.creation_timestamp.as_ref();
            created.is_some_and(|created| created.0 > since)
        });
        if is_new && owner.is_some() && placement::tolerates_cordon(&pod) {
            continue;
        }
        if let Some(gone_by) = &pod.metadata.deletion_timestamp {
            if rules.reboots && has_ended(&pod) && rules.now > gone_by.0 + MAX_AFTER_END {
                choice.kept.push(Left::new(
                    &pod,
                    false,
                    "it has ended, but stays in Terminating",
                ));
            } else {
                let late = rules.now > gone_by.0 + MAX_TERMINATION_DELAY;
                choice
                    .ending
                    .push(Left::new(&pod, late, ending(&pod, rules.options, late)));
            }
            continue;
        }
        match protection(&pod, is_daemon, rules.options) {
            Some(option) if rules.reboots => choice.kept.push(Left::new(&pod, false, option)),
            Some(option) => choice.forbidden.push(Left::new(&pod, true, option)),
            None if rules.reboots && !fits_elsewhere(&pod, rules) && !is_guarded(&pod, rules) => {
                let why = "no other node is open to it";
                choice.kept.push(Left::new(&pod, false, why));
            }
            None => choice.evict.push(pod),
        }
    }
    choice
}

/// Reports whether the Pod belongs to this operator, so that the drain leaves it alone.
fn is_ours(pod: &Pod, rules: &Rules<'_>) -> bool {
    let owner = controller(&pod.metadata);
    let of_operation = owner.is_some_and(|owner| {
        let is_node_op =
            owner.kind == "NodeOp" && owner.api_version.starts_with("operator.kairos.io/");
        is_node_op || rules.own_jobs.contains(&owner.uid)
    });
    let is_controller = pod
        .labels()
        .get(LABEL_APP)
        .is_some_and(|app| app == env!("CARGO_PKG_NAME"))
        && pod.namespace().as_deref() == Some(rules.own_namespace);
    of_operation || is_controller
}

/// Returns the option that protects the Pod from an eviction, if one does.
fn protection(pod: &Pod, is_daemon: bool, options: &DrainOptions) -> Option<&'static str> {
    let has_data = volumes(pod).any(|volume| volume.empty_dir.is_some());
    if is_daemon {
        Some("of a DaemonSet, spec.drainOptions.ignoreDaemonSets is false")
    } else if controller(&pod.metadata).is_none() && !options.force {
        Some("without a controller, spec.drainOptions.force is false")
    } else if has_data && !options.delete_empty_dir_data {
        Some("with emptyDir data, spec.drainOptions.deleteEmptyDirData is false")
    } else {
        None
    }
}

/// Reports whether another node admits the Pod. Nodes that are being drained count, because they will be
/// open again.
fn fits_elsewhere(pod: &Pod, rules: &Rules<'_>) -> bool {
    let affinities = claims(pod).filter_map(|claim| rules.volumes.get(&claim));
    let affinities: Vec<NodeSelector> = affinities.cloned().collect();
    let mut others = rules.nodes.iter().filter(|(name, _)| **name != rules.node);
    others.any(|(_, node)| {
        let is_drained = claimed_by(node).is_some() && cordoned_by(node).is_some();
        (is_open(node) || is_drained) && placement::admits(node, pod, &affinities)
    })
}

/// Reports whether a custom resource watches over the Pod by a budget. Storage such as Rook and Longhorn
/// binds its Pods to their nodes, and its budgets keep a second node from going down with their data.
fn is_guarded(pod: &Pod, rules: &Rules<'_>) -> bool {
    let budgets = budgets::covering(&rules.budgets, pod);
    let mut budgets = budgets.iter();
    rules.nodes.len() > 1 && budgets.any(|budget| budgets::custom_resource(budget, pod).is_some())
}

fn volumes(pod: &Pod) -> impl Iterator<Item = &Volume> {
    let spec = pod.spec.iter();
    spec.flat_map(|spec| spec.volumes.iter().flatten())
}

/// Returns namespace and name of the volume claims of a Pod.
fn claims(pod: &Pod) -> impl Iterator<Item = (String, String)> {
    let namespace = pod.namespace().unwrap_or_default();
    volumes(pod).filter_map(move |volume| {
        let claim = volume.persistent_volume_claim.as_ref()?;
        Some((namespace.clone(), claim.claim_name.clone()))
    })
}

/// Reports whether the Pod has ended by itself. Nothing of it runs any more, so it may stay.
fn is_finished(pod: &Pod) -> bool {
    matches!(phase(pod), Some("Succeeded" | "Failed")) && pod.metadata.deletion_timestamp.is_none()
}

/// Reports whether all containers of the Pod have ended.
fn has_ended(pod: &Pod) -> bool {
    let containers = pod
        .status
        .as_ref()
        .and_then(|status| status.container_statuses.as_ref());
    containers.is_some_and(|containers| {
        let mut states = containers.iter().map(|container| container.state.as_ref());
        states.all(|state| state.is_some_and(|state| state.terminated.is_some()))
    })
}

/// Returns what a Pod waits for that was asked to end.
fn ending(pod: &Pod, options: &DrainOptions, is_late: bool) -> String {
    let grace = pod
        .metadata
        .deletion_grace_period_seconds
        .unwrap_or_default();
    let timeout = i64::from(options.timeout_seconds);
    let finalizers = pod.finalizers().join(", ");
    if is_late && finalizers.is_empty() {
        "it should have ended; once nothing of it runs on the node, delete the Pod with --force"
            .to_owned()
    } else if is_late {
        format!("it should have ended; look at the controllers of its finalizers: {finalizers}")
    } else if timeout > 0 && grace >= timeout {
        format!(
            "it may take {grace} s to end, which is longer than the drain may take; set \
             spec.drainOptions.timeoutSeconds to a higher value"
        )
    } else {
        "terminating".to_owned()
    }
}

/// Returns what will keep the node from being drained for ever, if something does. This comes before
/// the cordon.
pub fn hopeless(choice: &PodChoice, rules: &Rules<'_>) -> Option<(NodeReason, String)> {
    if !choice.forbidden.is_empty() {
        let pods = counted(&choice.forbidden);
        let message =
            format!("the drain may not evict {pods}; set the option to true, or delete the Pods");
        return Some((NodeReason::DrainForbidden, message));
    }
    let blocked = choice.evict.iter().filter_map(|pod| {
        let why = budgets::hopeless(&budgets::covering(&rules.budgets, pod), pod)?;
        Some(Left::new(pod, true, why))
    });
    let blocked: Vec<Left> = blocked.collect();
    (!blocked.is_empty()).then(|| (NodeReason::DrainBlocked, counted(&blocked)))
}

/// Names the Pods that stay on a node until its reboot. None if there are none.
pub fn kept(choice: &PodChoice) -> Option<String> {
    let pods = counted(&choice.kept);
    (!choice.kept.is_empty()).then(|| format!("left on the node during its reboot: {pods}"))
}

/// Returns `2 Pods: shop/db-0 (WHY), shop/web-1 (WHY)`. Pods that are blocked come first.
fn counted(left: &[Left]) -> String {
    let mut left: Vec<&Left> = left.iter().collect();
    left.sort_by_key(|left| (!left.is_blocked, &left.pod));
    let pods = if left.len() == 1 { "Pod" } else { "Pods" };
    let names = first_few(&left, ", ", |left| format!("{} ({})", left.pod, left.why));
    format!("{} {pods}: {names}", left.len())
}

/// Reads what [`choose`] needs to know about the cluster to drain `node`, since this time. None if the
/// operation drains no nodes.
pub async fn rules<'a>(
    context: &'a Context,
    node_op: &'a NodeOp,
    nodes: &'a BTreeMap<String, Arc<Node>>,
    node: &str,
    since: Option<Timestamp>,
) -> Result<Option<Rules<'a>>> {
    let options = node_op.spec.drain_options.as_ref();
    let Some(options) = options.filter(|options| options.enabled) else {
        return Ok(None);
    };
    let reboots = node_op.spec.reboot_on_success;
    let volumes = if reboots && nodes.len() > 1 {
        list::<PersistentVolume>(context, &ListParams::default()).await?
    } else {
        Vec::new()
    };
    let volumes = volumes.into_iter().filter_map(|volume| {
        let spec = volume.spec?;
        let claim = spec.claim_ref?;
        Some((
            (claim.namespace?, claim.name?),
            spec.node_affinity?.required?,
        ))
    });
    let jobs = context.caches.jobs.state();
    let jobs = jobs.iter().filter(|job| {
        let owner = controller(&job.metadata);
        owner.is_some_and(|owner| owner.kind == "NodeOp")
    });
    Ok(Some(Rules {
        options,
        reboots,
        nodes,
        node: node.to_owned(),
        volumes: volumes.collect(),
        budgets: list(context, &ListParams::default()).await?,
        own_jobs: jobs.filter_map(|job| job.uid()).collect(),
        own_namespace: &context.requests.lease_namespace,
        since,
        now: context.requests.now(),
    }))
}

/// Returns the Pods of a node, or of all nodes.
pub async fn pods(context: &Context, node: Option<&str>) -> Result<Vec<Pod>> {
    let fields = node.map_or("spec.nodeName!=".to_owned(), |node| {
        format!("spec.nodeName={node}")
    });
    list(context, &ListParams::default().fields(&fields)).await
}

/// Lists objects in all namespaces.
pub async fn list<K>(context: &Context, params: &ListParams) -> Result<Vec<K>>
where
    K: untrusted::Untrusted<DynamicType = ()>,
{
    let api: Api<K> = Api::all(context.requests.clients.api.clone());
    let action = format!("list {}", K::plural(&()));
    let request = untrusted::list(&api, params);
    context.requests.read(&action, request).await
}

/// How far a drain has come.
#[derive(Debug)]
pub struct Drain {
    /// The Pods that still have to go. The drain is done if there are none.
    pub left: Vec<Left>,
    /// The Pods that stay until the reboot, in a sentence.
    pub kept: Option<String>,
}

impl Drain {
    /// Returns the reason and the message for the status of the node.
    pub fn waits(&self) -> (NodeReason, String) {
        let is_blocked = self.left.iter().any(|left| left.is_blocked);
        let reason = if is_blocked {
            NodeReason::DrainBlocked
        } else {
            NodeReason::Draining
        };
        (
            reason,
            format!("the drain waits for {}", counted(&self.left)),
        )
    }
}

/// Evicts the Pods of a node that have to go, and returns what is left.
pub async fn drain(context: &Context, node: &str, rules: &Rules<'_>) -> Result<Drain> {
    let choice = choose(pods(context, Some(node)).await?, rules);
    let kept = kept(&choice);
    let mut left = choice.ending;
    left.extend(choice.forbidden);
    let evictions = choice.evict.into_iter().map(|pod| async {
        let result = evict(context, &pod, rules.options).await;
        (pod, result)
    });
    let evictions: Vec<_> = evictions.collect();
    let results: Vec<_> = stream::iter(evictions)
        .buffer_unordered(EVICTIONS_IN_FLIGHT)
        .collect()
        .await;
    for (pod, result) in results {
        context.metrics.evicted(result.as_ref().err());
        let Err(error) = result else {
            left.push(Left::new(&pod, false, "terminating"));
            continue;
        };
        let code = error.status().map(|status| status.code);
        let by_budget = budgets::explain(&budgets::covering(&rules.budgets, &pod), &pod);
        match (code, by_budget) {
            (Some(404), _) => {}
            (_, Some(why)) if may_be_budget(&error) => left.push(Left::new(&pod, true, why)),
            // The Pod has changed, or the API server asks for a pause.
            (Some(409 | 429), _) => left.push(Left::new(&pod, false, "not evicted yet")),
            _ => {
                let refusal = error.refusal();
                let why = refusal.and_then(|(code, message)| webhook::explain(code, message));
                left.push(Left::new(
                    &pod,
                    true,
                    why.unwrap_or_else(|| error.to_string()),
                ));
            }
        }
    }
    Ok(Drain { left, kept })
}

/// Reports whether a PodDisruptionBudget may be the cause: by name, or because several budgets select
/// the Pod, which is a 500 without a cause.
fn may_be_budget(error: &ApiError) -> bool {
    let Some(status) = error.status() else {
        return false;
    };
    let causes = status.details.iter().flat_map(|details| &details.causes);
    let mut reasons = causes.map(|cause| cause.reason.as_str());
    status.code == 500 || reasons.any(|reason| reason == CAUSE_BUDGET)
}

/// Evicts one Pod. The request names the UID of the Pod, so that a later Pod of the same name is safe,
/// and is not repeated by the client.
async fn evict(context: &Context, pod: &Pod, options: &DrainOptions) -> Result<()> {
    let namespace = pod.namespace().unwrap_or_default();
    let eviction = Eviction {
        metadata: ObjectMeta {
            name: pod.metadata.name.clone(),
            namespace: Some(namespace.clone()),
            ..ObjectMeta::default()
        },
        delete_options: Some(DeleteOptions {
            // A negative value stands for the Pod's own grace period, as in kubectl.
            grace_period_seconds: options
                .grace_period_seconds
                .filter(|seconds| *seconds >= 0)
                .map(i64::from),
            preconditions: Some(Preconditions {
                uid: pod.uid(),
                resource_version: None,
            }),
            ..DeleteOptions::default()
        }),
    };
    let request = async {
        let body = serde_json::to_vec(&eviction).map_err(kube::Error::SerdeError)?;
        // Not `Api::evict`: kube 5.0 sends the field as `delete_options`. The API server ignores it,
        // and the UID and grace period with it.
        let request = Request::new(Pod::url_path(&(), Some(&namespace)))
            .create_subresource("eviction", name(pod), &PostParams::default(), body)
            .map_err(kube::Error::BuildRequest)?;
        let client = &context.requests.clients.without_retry;
        client.request_text(request).await.map(|_| ())
    };
    let action = format!("evict pod {namespace}/{}", name(pod));
    context.requests.write(&action, request).await
}

/// Reports whether a volume is still attached to the node that no Pod there uses. While the node is
/// down, a Pod with this volume could not start elsewhere for minutes.
pub async fn has_loose_volumes(context: &Context, node: &str) -> Result<bool> {
    let attachments = list::<VolumeAttachment>(context, &ListParams::default()).await?;
    let of_node = attachments
        .into_iter()
        .filter(|found| found.spec.node_name == node);
    let attached: BTreeSet<String> = of_node
        .filter_map(|found| found.spec.source.persistent_volume_name)
        .collect();
    if attached.is_empty() {
        return Ok(false);
    }
    let pods = pods(context, Some(node)).await?;
    let used: BTreeSet<(String, String)> = pods.iter().flat_map(claims).collect();
    let volumes = list::<PersistentVolume>(context, &ListParams::default()).await?;
    Ok(volumes.into_iter().any(|volume| {
        let is_attached = attached.contains(name(&volume));
        let claim = volume.spec.and_then(|spec| spec.claim_ref);
        let claim = claim.and_then(|claim| Some((claim.namespace?, claim.name?)));
        is_attached && claim.is_some_and(|claim| !used.contains(&claim))
    }))
}

#[cfg(test)]
mod tests;
