//! Evicts the Pods of a plan, and explains why the remaining Pods are still on the node.
//!
//! Pods leave before the Pods that they may depend on. The first wave has the Pods that can move,
//! and the second wave has the pinned Pods, such as a database on a local volume. In each wave, the
//! critical Pods go last, because they provide storage or DNS. With two for admission webhooks,
//! which have to admit the replacements of the others, that makes six [`Stage`]s.
//!
//! A stage starts when each Pod of the earlier stages is gone or has been denied. It does not wait
//! for denied Pods: [Longhorn's PDB], for example, stays closed until the volumes of the later
//! stages are detached. The second wave also waits for the replacements; see
//! `workload_rules::wait::before_command`. And it waits for a Job whose PDB keeps it on the node,
//! because that may be the backup of a pinned database.
//!
//! The only Ready Pod of an admission webhook has its own stage. If the webhook fails closed, that
//! stage does not wait, because the replacements of the others are at worst created later. If it
//! fails open, the stage even waits for denied Pods, except for those of storage, and the second
//! wave waits until the webhook is back. An unready Pod of a webhook does not wait, because no
//! other Pod may be replaced until it has moved. Nor do several Ready ones, which take turns.
//!
//! [Longhorn's PDB]: https://github.com/longhorn/longhorn-manager/blob/002a6a67e4/controller/instance_manager_controller.go

use std::collections::{BTreeMap, BTreeSet};

use api_types::PodExt as _;
use api_types::nodeop::{DrainOptions, NodeStatus};
use futures::{StreamExt as _, stream};
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::api::policy::v1::Eviction;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{DeleteOptions, ObjectMeta, Preconditions};
use kube::ResourceExt as _;
use operator_runtime::api::{ApiError, ErrorKind, Result};
use operator_runtime::names::truncate;
use operator_runtime::webhook;
use tokio::time::Instant;
use workload_rules::drain::pdb::Pdbs;
use workload_rules::drain::pod::RemainingPod;
use workload_rules::drain::rules::{PodAction, Rule};
use workload_rules::record::RecordedWorkloads;
use workload_rules::wait::before_command::DrainState;
use workload_rules::workload::{ReadyCounts, Workload};

use super::last_ready::replacement_timeout;
use super::plan::{DrainPlan, describe_pods};
use super::webhooks::Webhooks;
use crate::context::Context;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::entry::StepOutcome;
use crate::state::explanation::Explanation;
use crate::state::observed::name;
use crate::state::reason::WaitReason;

/// Maximum number of evictions of one node that are in flight.
const EVICTIONS_IN_FLIGHT: usize = 8;
/// Maximum size of the API server's message about a denied eviction, in bytes.
const MAX_DENIAL_BYTES: usize = 250;
/// The cause in a 429 response if a PodDisruptionBudget has denied the eviction. Throttling also
/// results in a 429, but without this cause.
/// <https://kubernetes.io/docs/concepts/scheduling-eviction/api-eviction/#how-api-initiated-eviction-works>
const CAUSE_PDB: &str = "DisruptionBudget";
/// The explanation for a Pod whose eviction got a 429 with `Retry-After`.
const THROTTLED: &str = "the API server is throttling evictions";
const AWAITS_WEBHOOK: &str = "its replacement needs an admission webhook that is still starting";
const NOT_EVICTED_YET: &str = "not evicted yet";
/// Priority classes of Pods that others depend on, such as storage and DNS.
const CRITICAL_CLASSES: [&str; 2] = ["system-cluster-critical", "system-node-critical"];

/// The waves that a drain may evict now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waves {
    FirstOnly,
    Both,
}

/// When a Pod is evicted, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Movable,
    WebhookFailingClosed,
    MovableCritical,
    WebhookFailingOpen,
    Pinned,
    PinnedCritical,
}

impl Stage {
    fn for_pod(pod: &Pod, rule: Rule, webhooks: &Webhooks, recorded: &ReadyCounts) -> Self {
        let has_other_replicas =
            Workload::for_pod(pod).is_some_and(|workload| recorded.get(&workload) > Some(&1));
        let carries_webhook =
            pod.is_available() && !has_other_replicas && webhooks.are_served_by(pod);
        match (
            rule.action() == PodAction::EvictInSecondWave,
            is_critical(pod),
        ) {
            (false, _) if carries_webhook && webhooks.fail_open_without(pod) => {
                Self::WebhookFailingOpen
            }
            (false, false) if carries_webhook => Self::WebhookFailingClosed,
            (false, false) => Self::Movable,
            (false, true) => Self::MovableCritical,
            (true, false) => Self::Pinned,
            (true, true) => Self::PinnedCritical,
        }
    }

    fn is_second_wave(self) -> bool {
        matches!(self, Self::Pinned | Self::PinnedCritical)
    }

    /// Returns what the status says about a Pod whose stage has not started.
    fn why_deferred(self) -> &'static str {
        match self {
            Self::Movable | Self::WebhookFailingClosed => NOT_EVICTED_YET,
            Self::MovableCritical => "it is critical, so it is evicted last",
            Self::WebhookFailingOpen => "it serves an admission webhook, so it is evicted last",
            Self::Pinned | Self::PinnedCritical => {
                "it fits no other node, so it is evicted after the Pods that do"
            }
        }
    }
}

/// The progress of a drain.
#[derive(Debug)]
pub(crate) struct Drain {
    /// The Pods that the drain still waits for. The drain is done if there are none.
    pub left: Vec<RemainingPod>,
    pub state: DrainState,
    /// `true` if nothing suggests that the remaining Pods will be allowed to leave. A healthy drain
    /// also waits, for a replacement or an operator.
    pub is_blocked: bool,
    /// What to do about a blocked drain, if waiting longer cannot help.
    pub next_step: Option<String>,
    /// What is wrong with the workload of a remaining Pod, if the Pod stays because it would not be
    /// replaced by a working one. This explains the wait better than a PDB, which nobody should
    /// relax now.
    pub workload_problem: Option<Explanation>,
}

impl Drain {
    /// Returns a [`StepOutcome::Wait`] with the reason and message for the node's status.
    pub(crate) fn outcome(&self) -> StepOutcome {
        if let Some(problem) = &self.workload_problem {
            return StepOutcome::wait(WaitReason::DrainBlocked, problem.clone());
        }
        let reason = if self.is_blocked {
            WaitReason::DrainBlocked
        } else {
            WaitReason::Draining
        };
        let why = Explanation {
            cause: format!("The drain waits for {}.", describe_pods(&self.left)),
            next_step: self.next_step.clone(),
        };
        StepOutcome::Wait(reason, why)
    }
}

impl DrainPlan {
    /// Tries one eviction as a dry run. Returns `None` if there is no Pod to evict.
    pub(crate) async fn dry_run(&self, context: &Context) -> Option<Result<()>> {
        let mut eviction = eviction(&self.choice.evict.first()?.0, &self.options);
        eviction.delete_options.get_or_insert_default().dry_run = Some(vec!["All".to_owned()]);
        Some(context.requests.evict(&eviction).await)
    }

    /// Evicts the Pods that have to leave, and returns the Pods that are still on the node.
    pub(crate) async fn evict(
        self,
        reconcile: &ReconcileContext<'_>,
        live: &Node,
        entry: &NodeStatus,
        waves: Waves,
    ) -> Result<Drain> {
        let node = name(live);
        let context = reconcile.context;
        let choice = &self.choice;
        let recorded = RecordedWorkloads::from_node(live).ready;
        let (webhooks, is_webhook_starting) = self.webhooks(reconcile, &recorded, waves).await?;
        // The drains of other nodes may be waiting for the memory that this plan has reserved, so
        // stop sending evictions after half the request timeout.
        let deadline = Instant::now() + context.requests.timeout / 2;
        let mut stages: BTreeMap<Stage, Vec<&(Pod, Rule)>> = BTreeMap::new();
        for eviction @ (pod, rule) in &choice.evict {
            // The denial of a Job's eviction is what the status has to show, even if it is pinned.
            let stage = if self.pdbs.keeps_until_finished(pod) {
                Stage::Movable
            } else {
                Stage::for_pod(pod, *rule, &webhooks, &recorded)
            };
            stages.entry(stage).or_default().push(eviction);
        }
        // A last Ready Pod is neither gone nor denied, so it holds back the stages after its own.
        let awaits_replacement = choice
            .last_ready
            .iter()
            .map(|(pod, _)| Stage::for_pod(pod, Rule::LastReady, &webhooks, &recorded))
            .min();
        let mut left = [&*choice.ending, &choice.held, &choice.forbidden].concat();
        let is_any_leaving = |left: &[RemainingPod]| left.iter().any(|left| !left.is_blocked);
        let is_terminating = is_any_leaving(&left);
        let is_first_wave_done = left.is_empty()
            && choice.last_ready.is_empty()
            && stages.keys().all(|stage| stage.is_second_wave());

        let has_webhook_clients = stages
            .range(..Stage::WebhookFailingOpen)
            .flat_map(|(_, pods)| pods)
            .any(|(pod, _)| !self.pdbs.may_await_detach(pod));

        let mut deferred = Vec::new();
        for (stage, pods) in stages {
            let follows_others =
                is_any_leaving(&left) || awaits_replacement.is_some_and(|earlier| earlier < stage);
            let must_wait = (stage > Stage::WebhookFailingClosed && follows_others)
                || (stage == Stage::WebhookFailingOpen && has_webhook_clients)
                || (stage.is_second_wave() && (waves == Waves::FirstOnly || choice.awaits_job));
            if must_wait {
                deferred.extend(pods.into_iter().map(|(pod, _)| (pod, stage.why_deferred())));
            } else if stage.is_second_wave() && is_webhook_starting {
                deferred.extend(pods.into_iter().map(|(pod, _)| (pod, AWAITS_WEBHOOK)));
            } else {
                let evict = |pod| self.evict_one(context, node, pod, deadline);
                left.extend(run_evictions(pods.into_iter().map(evict).collect()).await);
            }
        }

        let is_advancing = is_any_leaving(&left);
        let state = if is_terminating {
            DrainState::Terminating
        } else if is_advancing {
            DrainState::Evicted
        } else if is_first_wave_done {
            DrainState::FirstWaveDone
        } else {
            DrainState::HeldUp
        };
        let delayed: Vec<&Pod> = deferred
            .iter()
            .map(|(pod, _)| *pod)
            .chain(choice.last_ready.iter().map(|(pod, _)| pod))
            .collect();
        let is_blocked = !is_advancing
            && left.iter().any(|left| left.is_blocked)
            && !self
                .is_about_to_advance(reconcile, node, entry, &delayed)
                .await?;
        let shortfall = self.shortfall(reconcile, live, entry, is_blocked).await?;
        left.extend(choice.last_ready.iter().map(|(_, left)| left.clone()));
        left.extend(
            deferred
                .iter()
                .map(|(pod, why)| RemainingPod::new(pod, *why)),
        );
        Ok(Drain {
            left,
            state,
            is_blocked,
            next_step: is_blocked.then(|| self.advice_for_single_pod()).flatten(),
            workload_problem: shortfall
                .map(|shortfall| shortfall.explain())
                .or_else(|| self.stuck_rollout.clone()),
        })
    }

    /// Returns the webhooks that decide the order of the evictions, and whether one that has left
    /// the node holds back the second wave.
    async fn webhooks(
        &self,
        reconcile: &ReconcileContext<'_>,
        drained: &ReadyCounts,
        waves: Waves,
    ) -> Result<(Webhooks, bool)> {
        let choice = &self.choice;
        let mut namespaces: BTreeSet<String> = choice
            .evict
            .iter()
            .map(|(pod, _)| pod)
            .chain(choice.last_ready.iter().map(|(pod, _)| pod))
            .filter_map(Pod::namespace)
            .collect();
        if waves == Waves::FirstOnly || !choice.evicts_pinned {
            return Ok((Webhooks::read(reconcile, namespaces).await?, false));
        }
        namespaces.extend(drained.keys().map(|workload| workload.namespace.clone()));
        let webhooks = Webhooks::read(reconcile, namespaces).await?;
        let timeout = replacement_timeout(&reconcile.node_op.spec, &self.options);
        let is_starting = webhooks
            .is_any_starting(reconcile, drained, timeout)
            .await?;
        Ok((webhooks, is_starting))
    }

    async fn evict_one(
        &self,
        context: &Context,
        node: &str,
        (pod, rule): &(Pod, Rule),
        deadline: Instant,
    ) -> RemainingPod {
        if context.eviction_throttles.is_throttled(node) {
            return RemainingPod::blocked(pod, THROTTLED);
        }
        if Instant::now() > deadline {
            return RemainingPod::new(pod, NOT_EVICTED_YET);
        }
        let result = context.requests.evict(&eviction(pod, &self.options)).await;
        context.metrics.evicted(result.as_ref().err());
        let Err(error) = result else {
            let pod_namespace = pod.namespace();
            let why = rule.why();
            let rule = <&str>::from(rule);
            tracing::info!(pod_namespace, pod = name(pod), rule, why, "evicted a pod");
            return RemainingPod::new(pod, "terminating");
        };
        if let Some(delay) = error.retry_after()
            && !may_be_denied_by_pdb(&error)
        {
            context.eviction_throttles.throttle(node, delay);
        }
        // The PDB that has denied the eviction may be newer than the index.
        if may_be_denied_by_pdb(&error) && self.pdbs.covering(pod).is_empty() {
            context.pdbs.forget(&pod.namespace().unwrap_or_default());
        }
        let mut left = not_evicted(pod, &error, &self.pdbs);
        // Longhorn lifts its PDB only when no volume is attached to the node.
        if let Some(kept) = self.choice.with_pvcs.first()
            && self.pdbs.may_await_detach(pod)
            && may_be_denied_by_pdb(&error)
        {
            left.why = format!(
                "{}, and it may be waiting for the volume of {}, which stays: {}",
                left.why, kept.pod, kept.why
            );
        }
        left
    }
}

async fn run_evictions(evictions: Vec<impl Future<Output = RemainingPod>>) -> Vec<RemainingPod> {
    stream::iter(evictions)
        .buffer_unordered(EVICTIONS_IN_FLIGHT)
        .collect()
        .await
}

fn is_critical(pod: &Pod) -> bool {
    let class = pod
        .spec
        .as_ref()
        .and_then(|spec| spec.priority_class_name.as_deref());
    class.is_some_and(|class| CRITICAL_CLASSES.contains(&class))
}

/// Explains a failed eviction.
pub(super) fn not_evicted(pod: &Pod, error: &ApiError, pdbs: &Pdbs) -> RemainingPod {
    if may_be_denied_by_pdb(error)
        && let Some(why) = pdbs.explain(pod)
    {
        return RemainingPod::blocked(pod, why);
    }
    match error.rejection() {
        // The Pod is gone or was replaced, which the next list shows.
        Some((ErrorKind::NotFound | ErrorKind::Conflict, _)) => {
            RemainingPod::new(pod, "terminating")
        }
        Some((ErrorKind::TooManyRequests, _)) if error.retry_after().is_some() => {
            RemainingPod::blocked(pod, THROTTLED)
        }
        // Admission webhooks deny evictions with 429, so that drains retry.
        Some((ErrorKind::TooManyRequests, message)) => {
            let message = truncate(message, MAX_DENIAL_BYTES);
            RemainingPod::blocked(pod, format!("its eviction was denied: {message}"))
        }
        rejection => {
            let why = rejection.and_then(|(code, message)| webhook::explain(code, message));
            let why = why.unwrap_or_else(|| error.to_string());
            RemainingPod::blocked(pod, why.trim_end_matches('.'))
        }
    }
}

/// Returns `true` if a PodDisruptionBudget may be the cause: either the error names it, or several
/// PDBs select the Pod, which results in a 500 without a cause.
fn may_be_denied_by_pdb(error: &ApiError) -> bool {
    let Some(status) = error.status() else {
        return false;
    };
    error.is(ErrorKind::Internal)
        || status
            .details
            .iter()
            .flat_map(|details| &details.causes)
            .any(|cause| cause.reason == CAUSE_PDB)
}

/// Returns the Eviction for a Pod. The UID is a precondition, so that a later Pod with the same
/// name is not evicted.
pub(super) fn eviction(pod: &Pod, options: &DrainOptions) -> Eviction {
    Eviction {
        metadata: ObjectMeta {
            name: pod.metadata.name.clone(),
            namespace: pod.namespace(),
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
    }
}
