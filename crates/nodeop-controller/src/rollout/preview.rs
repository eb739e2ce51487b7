//! Says what a paused operation would do, and what would block it.

use std::collections::BTreeSet;

use api_types::agent::NodeRole;
use api_types::conditions::reasons;
use api_types::names::ANNOTATION_DO_NOT_DISRUPT;
use api_types::nodeop::NodeReason;
use api_types::rollout::{Preview, PreviewBlocker, PreviewGroup};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;
use operator_runtime::api::Result;

use crate::cluster::admission;
use crate::cluster::reconcile_context::ReconcileContext;
use crate::drain;
use crate::health::{self, Health};
use crate::node::control_plane::{IF_GONE, is_serialized, other_down};
use crate::objects::role_of;
use crate::rollout::gates;
use crate::rollout::selection::{View, selected};
use crate::rollout::status::signed;
use crate::state::observed::{is_control_plane, is_protected, readiness, unsuitable};

/// Maximum number of blockers in a preview, and of nodes that it names in each group.
const MAX_SHOWN: usize = 20;
/// Age at which a preview is made again.
const MAX_AGE: SignedDuration = SignedDuration::from_mins(1);

/// Returns the preview for the status. Only a paused operation that has not started has one.
pub(crate) async fn refresh(
    pass: &ReconcileContext<'_>,
    view: &View<'_>,
) -> Result<Option<Preview>> {
    let status = pass.node_op.status.as_ref();
    if !pass.node_op.spec.paused || status.is_some_and(|status| status.start_time.is_some()) {
        return Ok(None);
    }
    let status =
        status.filter(|status| status.observed_generation == pass.node_op.metadata.generation);
    let is_recent = |preview: &&Preview| {
        let time = preview.time.as_ref();
        time.is_some_and(|time| pass.now.duration_since(time.0) < MAX_AGE)
    };
    match status
        .and_then(|status| status.preview.as_ref())
        .filter(is_recent)
    {
        Some(recent) => Ok(Some(recent.clone())),
        None => preview(pass, view).await.map(Some),
    }
}

async fn preview(pass: &ReconcileContext<'_>, view: &View<'_>) -> Result<Preview> {
    let selected = selected(view);
    let mut blockers = of_operation(pass, selected.first().map(|(name, _)| name.as_str())).await?;
    let mut blocked = BTreeSet::new();
    for (name, node) in &selected {
        if let Some((reason, message)) = of_node(view, name, node) {
            blocked.insert(*name);
            blockers.push(PreviewBlocker::on_node(name, reason, message));
        }
    }
    blockers.extend(of_drains(pass, &selected).await?);
    blockers.sort_by_key(|blocker| blocker.reason == <&str>::from(NodeReason::PodsKept));
    let blocker_count = signed(blockers.len());
    blockers.truncate(MAX_SHOWN);
    let group = |name: &str, role: NodeRole| {
        let nodes = selected
            .iter()
            .filter(|(name, node)| role_of(node) == role && !blocked.contains(name));
        let nodes: Vec<String> = nodes.map(|(name, _)| (*name).clone()).collect();
        PreviewGroup {
            name: name.to_owned(),
            nodes: signed(nodes.len()),
            first: nodes.into_iter().take(MAX_SHOWN).collect(),
        }
    };
    let mut groups = vec![
        group(PreviewGroup::CONTROL_PLANE, NodeRole::ControlPlane),
        group(PreviewGroup::WORKERS, NodeRole::Worker),
    ];
    groups.retain(|group| group.nodes > 0);
    Ok(Preview {
        time: Some(Time(pass.now)),
        nodes: signed(selected.len()),
        groups,
        blocker_count,
        blockers,
    })
}

/// Returns what would keep all nodes from starting, and what a reboot does to the whole cluster.
async fn of_operation(
    pass: &ReconcileContext<'_>,
    first_node: Option<&str>,
) -> Result<Vec<PreviewBlocker>> {
    let spec = &pass.node_op.spec;
    let blocker = |reason: &str, message: String| PreviewBlocker {
        node: None,
        reason: reason.to_owned(),
        message,
    };
    let mut found = Vec::new();
    let closed = pass
        .closed_gates
        .iter()
        .filter(|closed| closed.reason != reasons::PAUSED);
    found.extend(closed.map(|closed| blocker(closed.reason, closed.message.clone())));
    if let Some(node) = first_node
        && let Some(why) = admission::dry_run(pass, node).await?
    {
        found.push(blocker(reasons::POD_REJECTED, why));
    }
    if let Some(before) = &spec.rollout.before_first_node
        && gates::read_cron_job(pass, &before.cron_job)
            .await?
            .is_none()
    {
        let why = gates::missing_cron_job(pass, &before.cron_job);
        found.push(blocker(reasons::BEFORE_FIRST_NODE_FAILED, why));
    }
    let checks = &spec.rollout.health_checks;
    match pass
        .context
        .health
        .result(&pass.context.requests, checks)
        .await
    {
        Health::Passed => {}
        Health::Pending => found.push(blocker(reasons::HEALTH_CHECK, health::PENDING.to_owned())),
        Health::Failed(problem) => found.push(blocker(reasons::HEALTH_CHECK, problem)),
    }
    let control_plane = pass
        .nodes
        .values()
        .filter(|node| is_control_plane(node))
        .count();
    if control_plane == 2 && spec.reboot_on_success {
        let message = "the cluster has two control-plane nodes; if they run etcd, the Kubernetes \
            API stops while one of \
                       them reboots, because two members need each other";
        found.push(blocker(
            reasons::TWO_CONTROL_PLANE_NODES,
            message.to_owned(),
        ));
    }
    Ok(found)
}

/// Returns what keeps this node from starting now.
fn of_node(view: &View<'_>, name: &String, node: &Node) -> Option<(NodeReason, String)> {
    let spec = &view.node_op.spec;
    if let Some(why) = unsuitable(node) {
        return Some((NodeReason::Skipped, why));
    }
    if spec.disrupts() && is_protected(node) {
        let message = format!(
            "it has the annotation {ANNOTATION_DO_NOT_DISRUPT}; to include it, run kubectl \
             annotate node {name} \
             {ANNOTATION_DO_NOT_DISRUPT}-"
        );
        return Some((NodeReason::Protected, message));
    }
    if let Err(cause) = readiness(node) {
        let message =
            format!("the node is not Ready: {cause}; if its machine is gone, delete the Node");
        return Some((NodeReason::NodeNotReady, message));
    }
    if let Some(other) = view.busy_nodes.get(name) {
        let message = format!("NodeOp {other} works on the node");
        return Some((NodeReason::NodeClaimed, message));
    }
    if is_serialized(spec, role_of(node))
        && let Some((other, cause)) = other_down(view.nodes, name)
    {
        let message = format!("control-plane node {other} is not Ready: {cause}; {IF_GONE}");
        return Some((NodeReason::ControlPlaneNotReady, message));
    }
    None
}

/// Returns the Pods that would keep nodes from being drained, and those that would stay until the
/// reboot.
async fn of_drains(
    pass: &ReconcileContext<'_>,
    selected: &[(&String, &Node)],
) -> Result<Vec<PreviewBlocker>> {
    let context = pass.context;
    let mut found = Vec::new();
    // One node at a time, so that memory does not grow with the Pods of the cluster.
    for (name, _) in selected {
        let Some(plan) = drain::plan(pass, name, None).await? else {
            break;
        };
        let kept = plan.kept_pods();
        if let Some((reason, message)) = plan.permanent_blocker(context).await? {
            found.push(PreviewBlocker::on_node(name, reason, message));
        }
        if let Some(kept) = kept {
            found.push(PreviewBlocker::on_node(name, NodeReason::PodsKept, kept));
        }
    }
    Ok(found)
}
