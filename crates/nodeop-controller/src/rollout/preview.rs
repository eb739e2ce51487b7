//! Says what a paused operation would do, what would block it, and what is worth knowing.

use std::collections::{BTreeMap, BTreeSet};

use api_types::NodeExt as _;
use api_types::advice::ALLOW_DRAIN;
use api_types::conditions::Reason;
use api_types::names::ANNOTATION_DO_NOT_DISRUPT;
use api_types::next_boot::NextBoot;
use api_types::nodeop::NodeReason;
use api_types::rollout::{Preview, PreviewBlocker, PreviewGroup};
use health_checks::Health;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;
use operator_runtime::api::{ApiError, ErrorKind, Result};
use workload_rules::health::SETTLE_TIME;
use workload_rules::workload::{OWN_DEPLOYMENTS, ReadyCounts, Workload};

use crate::annotations::claims::cordoned_by;
use crate::context::listings::Freshness;
use crate::drain::{self, DrainPlan, Lookups};
use crate::node::control_plane::{is_serialized, other_down, unconfirmed_role};
use crate::observe::admission;
use crate::observe::capacity::other_nodes_not_ready;
use crate::observe::reconcile_context::ReconcileContext;
use crate::rollout::selection::selected;
use crate::rollout::status::signed;
use crate::rollout::view::View;
use crate::rollout::{first_nodes, gates, unexamined};
use crate::state::observed::unsuitable;
use crate::state::reason::{REPAIR_CONTROL_PLANE, REPAIR_NODE};
use crate::state::text::{first_few, sentences};
use crate::workloads::read::{ready_in_cluster, ready_on_node};
use crate::workloads::shortfall;
use crate::workloads::survey::Surveyor;

/// Maximum number of workloads that are checked for whether they keep a Ready Pod.
const MAX_WORKLOADS: usize = 2000;
/// Maximum number of their owners that are read to learn whether they name a node.
const MAX_OWNERS_READ: usize = 100;
/// Number of workloads that one warning names.
const WORKLOADS_PER_WARNING: usize = 6;
/// Maximum number of blockers and of warnings in a preview, and of the nodes of each group.
const MAX_SHOWN: usize = 20;
/// A preview is made again after a minute for each this many Pods that it has read, so that a pause
/// costs the same in a cluster of any size.
const PODS_PER_MINUTE: usize = 500;

/// Returns the preview for the status. Only a paused operation that has not started has one.
pub(crate) async fn refresh(
    reconcile: &ReconcileContext<'_>,
    view: &View<'_>,
) -> Result<Option<Preview>> {
    let status = reconcile.node_op.status.as_ref();
    if !reconcile.node_op.spec.paused || status.is_some_and(|status| status.start_time.is_some()) {
        return Ok(None);
    }
    let status =
        status.filter(|status| status.observed_generation == reconcile.node_op.metadata.generation);
    let hints = &reconcile.context.hints.previewed_pods;
    let max_age = max_age(hints.get(&reconcile.owner.uid).unwrap_or_default());
    let is_recent = |preview: &&Preview| {
        let time = preview.time.as_ref();
        time.is_some_and(|time| reconcile.now.duration_since(time.0) < max_age)
    };
    match status
        .and_then(|status| status.preview.as_ref())
        .filter(is_recent)
    {
        Some(recent) => Ok(Some(recent.clone())),
        None => preview(reconcile, view).await.map(Some),
    }
}

fn max_age(pods: usize) -> SignedDuration {
    SignedDuration::from_mins(signed(pods.div_ceil(PODS_PER_MINUTE).max(1)))
}

async fn preview(reconcile: &ReconcileContext<'_>, view: &View<'_>) -> Result<Preview> {
    let mut selected = selected(view);
    first_nodes::move_to_front(view, &mut selected);
    let mut blockers =
        operation_blockers(reconcile, selected.first().map(|(name, _)| name.as_str())).await?;
    if let Some((_, first)) = selected.first()
        && let Some(shortfall) = shortfall::holding_back(reconcile, first, |_| true).await?
    {
        blockers.push(blocker(
            NodeReason::ReplicasMissing.into(),
            shortfall.cause(),
        ));
    }
    let mut warnings = cluster_warnings(reconcile);
    let unexamined = unexamined::names(&view.node_op.spec, view.selector, view.nodes);
    if let Some(message) = unexamined::explanation(&unexamined) {
        warnings.push(blocker(Reason::NodesNotExamined.as_str(), message));
    }
    let mut blocked = BTreeSet::new();
    for (name, node) in &selected {
        if reconcile.node_op.spec.reboot_on_success
            && let Some(next_boot) = NextBoot::from_node(node)
        {
            warnings.push(PreviewBlocker {
                node: Some((*name).clone()),
                ..blocker(Reason::NextBoot.as_str(), format!("The node {next_boot}."))
            });
        }
        if let Some((reason, message)) = node_blocker(view, name, node) {
            blocked.insert(*name);
            let list = match reason {
                NodeReason::Skipped => &mut warnings,
                _ => &mut blockers,
            };
            list.push(PreviewBlocker::on_node(name, reason, message));
        }
    }
    let mut lookups = Lookups::new(reconcile, Freshness::Live);
    let pods = pod_findings(reconcile, &mut lookups, &selected).await?;
    let hint = (reconcile.owner.uid.clone(), pods.count);
    reconcile.context.hints.previewed_pods.learn(vec![hint]);
    blockers.extend(pods.blockers);
    warnings.extend(cordoned_by_administrator(reconcile, &selected));
    let (interrupted, evicted) = (pods.interrupted.on_one_node, pods.evicted.on_one_node);
    let surveyor = &mut lookups.surveyor;
    warnings.extend(without_ready_pod(reconcile, surveyor, interrupted, evicted).await?);
    warnings.extend(pods.warnings);
    let blocker_count = signed(blockers.len());
    let warning_count = signed(warnings.len());
    blockers.truncate(MAX_SHOWN);
    warnings.truncate(MAX_SHOWN);
    let nodes = signed(selected.len());
    selected.retain(|(name, _)| !blocked.contains(name));
    Ok(Preview {
        time: Some(Time(reconcile.now)),
        nodes,
        groups: groups(&selected),
        blocker_count,
        blockers,
        warning_count,
        warnings,
    })
}

/// Returns a group for each run of nodes with the same role.
fn groups(nodes: &[(&String, &Node)]) -> Vec<PreviewGroup> {
    nodes
        .chunk_by(|(_, one), (_, next)| one.role() == next.role())
        .map(|run| {
            let name = if run.iter().all(|(_, node)| node.is_control_plane()) {
                PreviewGroup::CONTROL_PLANE
            } else {
                PreviewGroup::WORKERS
            };
            let first = run.iter().take(MAX_SHOWN);
            PreviewGroup {
                name: name.to_owned(),
                nodes: signed(run.len()),
                first: first.map(|(name, _)| (*name).clone()).collect(),
            }
        })
        .collect()
}

/// Returns a blocker or a warning that concerns no single node.
fn blocker(reason: &str, message: String) -> PreviewBlocker {
    PreviewBlocker {
        node: None,
        reason: reason.to_owned(),
        message,
    }
}

/// Returns what would keep all nodes from starting.
async fn operation_blockers(
    reconcile: &ReconcileContext<'_>,
    first_node: Option<&str>,
) -> Result<Vec<PreviewBlocker>> {
    let spec = &reconcile.node_op.spec;
    let mut found: Vec<PreviewBlocker> = reconcile
        .closed_gates
        .iter()
        .filter(|gate| gate.reason != Reason::Paused)
        .map(|gate| blocker(gate.reason.as_str(), gate.message.clone()))
        .collect();
    if let Some(node) = first_node
        && let Some(why) = admission::dry_run(reconcile, node).await?
    {
        found.push(blocker(Reason::PodRejected.as_str(), why));
    }
    if let Some(before) = &spec.rollout.before_first_node
        && gates::read_cron_job(reconcile, &before.cron_job)
            .await?
            .is_none()
    {
        let why = gates::missing_cron_job(reconcile, &before.cron_job);
        found.push(blocker(Reason::BeforeFirstNodeFailed.as_str(), why));
    }
    let checks = &spec.rollout.health_checks;
    match reconcile
        .context
        .health
        .result(&reconcile.context.requests, checks)
        .await
    {
        Health::Passed => {}
        Health::Pending => found.push(blocker(
            Reason::HealthCheck.as_str(),
            health_checks::PENDING.to_owned(),
        )),
        Health::Failed(problem) => found.push(blocker(Reason::HealthCheck.as_str(), problem)),
    }
    Ok(found)
}

/// Returns what is worth knowing about the whole cluster.
fn cluster_warnings(reconcile: &ReconcileContext<'_>) -> Vec<PreviewBlocker> {
    let spec = &reconcile.node_op.spec;
    let mut found = Vec::new();
    if spec.disrupts()
        && let Some(message) = other_nodes_not_ready(&reconcile.nodes, None)
    {
        found.push(blocker(NodeReason::OtherNodesNotReady.into(), message));
    }
    let ignored = Vec::from_iter(&reconcile.context.ignored_namespaces);
    if !ignored.is_empty() && (spec.drains() || spec.reboot_on_success) {
        let message = format!(
            "The operator ignores the workloads in these namespaces: {}. They cannot fail a node, \
             and only their PDBs keep them available.",
            first_few(&ignored, ", ", ToString::to_string)
        );
        found.push(blocker(NodeReason::WorkloadsNotReady.into(), message));
    }
    let control_plane = reconcile
        .nodes
        .values()
        .filter(|node| node.is_control_plane())
        .count();
    if control_plane == 0 && reconcile.node_op.purpose().is_part_of_upgrade() {
        let message = "The control plane has no Node, so it is not upgraded. Unless it is hosted, \
             upgrade its machines first.";
        found.push(blocker(
            Reason::NoControlPlaneNodes.as_str(),
            message.to_owned(),
        ));
    }
    if control_plane == 2 && spec.reboot_on_success {
        let message = "The cluster has two control-plane nodes. If they run etcd, the Kubernetes \
             API stops while one of them reboots, because two members need each other.";
        found.push(blocker(
            Reason::TwoControlPlaneNodes.as_str(),
            message.to_owned(),
        ));
    }
    found
}

/// Returns the warning that nodes are rebooted although an administrator has cordoned them.
fn cordoned_by_administrator(
    reconcile: &ReconcileContext<'_>,
    selected: &[(&String, &Node)],
) -> Option<PreviewBlocker> {
    let names: Vec<&String> = selected
        .iter()
        .filter(|(_, node)| {
            node.is_cordoned() && cordoned_by(node).is_none() && !node.is_protected()
        })
        .map(|(name, _)| *name)
        .collect();
    if names.is_empty() || !reconcile.node_op.spec.reboot_on_success {
        return None;
    }
    let message = format!(
        "An administrator has cordoned {}. Such a node is rebooted like the others, and stays \
         cordoned. To leave it out, annotate it with {ANNOTATION_DO_NOT_DISRUPT}=true.",
        first_few(&names, ", ", ToString::to_string)
    );
    Some(blocker(
        <&str>::from(NodeReason::OtherNodesNotReady),
        message,
    ))
}

/// Returns what keeps this node from starting now.
fn node_blocker(view: &View<'_>, name: &String, node: &Node) -> Option<(NodeReason, String)> {
    let spec = &view.node_op.spec;
    if let Some(why) = unsuitable(node) {
        return Some((NodeReason::Skipped, why));
    }
    if spec.disrupts() && node.is_protected() {
        let message = format!(
            "The node has the annotation {ANNOTATION_DO_NOT_DISRUPT}. To include it, run \
             `kubectl annotate node {name} {ANNOTATION_DO_NOT_DISRUPT}-`."
        );
        return Some((NodeReason::Protected, message));
    }
    if let Err(cause) = node.readiness() {
        let message = format!("The node is not Ready: {cause}. {REPAIR_NODE}");
        return Some((NodeReason::NodeNotReady, message));
    }
    if let Some(why) = unconfirmed_role(spec, name, node) {
        return Some((NodeReason::PreflightFailed, why.to_string()));
    }
    if node.has_disk_pressure() {
        let message =
            "The node has DiskPressure, so its kubelet rejects new Pods. Free disk space.";
        return Some((NodeReason::PodNotStarting, message.to_owned()));
    }
    if let Some(other) = view.busy_nodes.get(name) {
        let message = format!("NodeOp {other} works on the node.");
        return Some((NodeReason::NodeClaimed, message));
    }
    if is_serialized(spec, node.role())
        && let Some((other, cause)) = other_down(view.nodes, name)
    {
        let message =
            format!("Control-plane node {other} is not Ready: {cause}. {REPAIR_CONTROL_PLANE}");
        return Some((NodeReason::ControlPlaneNotReady, message));
    }
    None
}

/// What the operation would mean for the Pods of its nodes.
#[derive(Default)]
struct PodFindings<'a> {
    /// The number of Pods that were read.
    count: usize,
    /// What would keep nodes from being drained.
    blockers: Vec<PreviewBlocker>,
    /// The Pods that would restart in place, or wait for their operators.
    warnings: Vec<PreviewBlocker>,
    /// The workloads with Ready Pods that would go down with a node.
    interrupted: Workloads<'a>,
    /// The workloads with Ready Pods that would be evicted.
    evicted: Workloads<'a>,
}

/// The name of a node, and the number of a workload's Ready Pods there.
type OnNode<'a> = (&'a str, u32);

/// Some workloads with Ready Pods. One that has them on several nodes needs no warning, so its Pods
/// are not read again.
#[derive(Default)]
struct Workloads<'a> {
    on_one_node: BTreeMap<Workload, OnNode<'a>>,
    on_several_nodes: BTreeSet<Workload>,
}

impl<'a> Workloads<'a> {
    fn add(&mut self, node: &'a str, counts: ReadyCounts) {
        for (workload, ready) in counts {
            let has_room = self.on_one_node.len() + self.on_several_nodes.len() < MAX_WORKLOADS;
            if self.on_one_node.remove(&workload).is_some() {
                self.on_several_nodes.insert(workload);
            } else if has_room
                && !workload.is_daemon_set()
                && !self.on_several_nodes.contains(&workload)
            {
                self.on_one_node.insert(workload, (node, ready));
            }
        }
    }
}

async fn pod_findings<'a>(
    reconcile: &ReconcileContext<'_>,
    lookups: &mut Lookups<'_>,
    selected: &[(&'a String, &Node)],
) -> Result<PodFindings<'a>> {
    let context = reconcile.context;
    let mut found = PodFindings::default();
    let mut has_tried_eviction = false;
    // One node at a time, so that memory does not grow with the Pods of the cluster.
    for (name, node) in selected {
        let staying = match drain::plan_with(reconcile, lookups, node, None).await? {
            Some(plan) => {
                found.count += plan.pod_count();
                if !has_tried_eviction && let Some(result) = plan.dry_run(context).await {
                    has_tried_eviction = true;
                    found
                        .blockers
                        .extend(result.as_ref().err().and_then(missing_permission));
                }
                let on_node = |reason, message| PreviewBlocker::on_node(name, reason, message);
                let kept = plan.kept_pods().without_own_controllers().messages();
                found.warnings.extend(
                    kept.into_iter()
                        .map(|kept| on_node(NodeReason::PodsKept, kept)),
                );
                let wait = plan.operator_wait();
                found
                    .warnings
                    .extend(wait.map(|wait| on_node(NodeReason::Draining, wait)));
                let staying = plan.staying_ready().clone();
                if reconcile.node_op.spec.reboot_on_success {
                    found.evicted.add(name, plan.evicted_ready());
                }
                let blocker = drain_blocker(&plan);
                found
                    .blockers
                    .extend(blocker.map(|(reason, message)| on_node(reason, message)));
                staying
            }
            None if reconcile.node_op.spec.reboot_on_success => {
                let (ready, pods) =
                    ready_on_node(context, node, SETTLE_TIME, reconcile.now).await?;
                found.count += pods;
                ready
            }
            None => break,
        };
        found.interrupted.add(name, staying);
    }
    Ok(found)
}

/// Returns why the node would fail or wait in its drain, with the reason that it would then have.
fn drain_blocker(plan: &DrainPlan) -> Option<(NodeReason, String)> {
    if let Some(cause) = plan.permanent_blocker() {
        return Some((
            NodeReason::DrainForbidden,
            sentences([&*cause, ALLOW_DRAIN]),
        ));
    }
    let cause = plan.current_blocker()?;
    let next_step = "Repair the Pods of that PDB, or relax it.";
    Some((NodeReason::DrainBlocked, sentences([&*cause, next_step])))
}

/// Returns the blocker for a dry run of an eviction that the API server has forbidden.
fn missing_permission(error: &ApiError) -> Option<PreviewBlocker> {
    let is_forbidden = error.is(ErrorKind::Forbidden);
    let message = format!(
        "The controller {error}. Check the controller's RBAC permissions and admission \
             policies."
    );
    is_forbidden.then(|| blocker(NodeReason::RequestRejected.into(), message))
}

/// Returns warnings about the workloads that will have no Ready Pod for a while: all their Ready
/// Pods are on one node and cannot leave it, or they have a single replica that has to move.
async fn without_ready_pod<'a>(
    reconcile: &ReconcileContext<'_>,
    surveyor: &mut Surveyor<'_>,
    mut interrupted: BTreeMap<Workload, OnNode<'a>>,
    mut evicted: BTreeMap<Workload, OnNode<'a>>,
) -> Result<Vec<PreviewBlocker>> {
    let own_namespace = &reconcile.context.requests.lease_namespace;
    for found in [&mut interrupted, &mut evicted] {
        found.retain(|workload, _| {
            workload.namespace != *own_namespace
                || !OWN_DEPLOYMENTS
                    .iter()
                    .any(|own| workload.name.ends_with(own))
        });
    }
    let candidates = interrupted.keys().chain(evicted.keys()).cloned().collect();
    let totals = ready_in_cluster(surveyor, &candidates).await?;
    for found in [&mut interrupted, &mut evicted] {
        found.retain(|workload, (_, ready)| totals.get(workload) <= Some(&*ready));
    }
    // If the Pod template names the node, the replacement of an evicted Pod returns to it. Only the
    // workload's own object shows that.
    for (workload, &(node, ready)) in evicted.iter().take(MAX_OWNERS_READ) {
        let desired = surveyor.desired(workload).await?;
        if desired.is_bound_to(node) {
            interrupted.insert(workload.clone(), (node, ready));
        }
    }
    let moving: Vec<&Workload> = evicted
        .iter()
        .filter(|(workload, (_, ready))| *ready == 1 && !interrupted.contains_key(workload))
        .map(|(workload, _)| workload)
        .collect();
    let mut by_node: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (workload, (node, _)) in interrupted {
        by_node.entry(node).or_default().push(workload.to_string());
    }
    let warning = |node: &str, down: &[String]| {
        let message = format!(
            "These workloads have no Ready Pod while the node reboots: {}. To avoid that, run a \
             replica on another node.",
            down.join(", ")
        );
        PreviewBlocker::on_node(node, NodeReason::WorkloadsNotReady, message)
    };
    let node_warnings = by_node
        .iter()
        .flat_map(|(node, down)| {
            down.chunks(WORKLOADS_PER_WARNING)
                .map(move |some| (node, some))
        })
        .map(|(node, down)| warning(node, down));
    Ok(single_replicas(&moving)
        .into_iter()
        .chain(node_warnings)
        .collect())
}

fn single_replicas(workloads: &[&Workload]) -> Option<PreviewBlocker> {
    let subject = match workloads.len() {
        0 => return None,
        1 => "1 workload has".to_owned(),
        count => format!("{count} workloads have"),
    };
    let message = format!(
        "{subject} one replica, which is down while it moves to another node: {}.",
        first_few(workloads, ", ", ToString::to_string)
    );
    Some(blocker(
        <&str>::from(NodeReason::WorkloadsNotReady),
        message,
    ))
}
