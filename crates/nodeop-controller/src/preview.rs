//! Says what a paused operation would do, and what stands in the way.

use std::collections::{BTreeMap, BTreeSet};

use api_types::conditions::reasons;
use api_types::names::ANNOTATION_DO_NOT_DISRUPT;
use api_types::nodeop::NodeReason;
use api_types::rollout::{Preview, PreviewGroup, PreviewObstacle};
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use operator_runtime::api::Result;

use crate::cluster::{is_control_plane, is_protected, readiness, unsuitable};
use crate::control_plane::{IF_GONE, is_serialized, missing};
use crate::drain;
use crate::node_steps::ReconcileContext;
use crate::selection::{View, selected};
use crate::status::signed;

/// Maximum number of obstacles in a preview, and of nodes that it names in each group.
const MAX_SHOWN: usize = 20;

/// Returns the preview of an operation that has not begun.
pub async fn preview(look: &ReconcileContext<'_>, view: &View<'_>) -> Result<Preview> {
    let selected = selected(view);
    let mut obstacles = of_operation(look).await;
    let mut blocked = BTreeSet::new();
    for (name, node) in &selected {
        if let Some((reason, message)) = of_node(view, name, node) {
            blocked.insert(*name);
            obstacles.push(PreviewObstacle::on_node(name, reason, message));
        }
    }
    obstacles.extend(of_drains(look, &selected).await?);
    obstacles.sort_by_key(|obstacle| obstacle.reason == format!("{:?}", NodeReason::PodsKept));
    let obstacle_count = signed(obstacles.len());
    obstacles.truncate(MAX_SHOWN);
    let group = |name: &str, servers: bool| {
        let nodes = selected
            .iter()
            .filter(|(name, node)| is_control_plane(node) == servers && !blocked.contains(name));
        let nodes: Vec<String> = nodes.map(|(name, _)| (*name).clone()).collect();
        PreviewGroup {
            name: name.to_owned(),
            nodes: signed(nodes.len()),
            first: nodes.into_iter().take(MAX_SHOWN).collect(),
        }
    };
    let mut groups = vec![
        group(PreviewGroup::CONTROL_PLANE, true),
        group(PreviewGroup::WORKERS, false),
    ];
    groups.retain(|group| group.nodes > 0);
    Ok(Preview {
        time: Some(Time(look.now)),
        nodes: signed(selected.len()),
        groups,
        obstacle_count,
        obstacles,
    })
}

/// Returns what would keep all nodes from starting, and what a reboot does to the whole cluster.
async fn of_operation(look: &ReconcileContext<'_>) -> Vec<PreviewObstacle> {
    let spec = &look.node_op.spec;
    let obstacle = |reason: &str, message: String| PreviewObstacle {
        node: None,
        reason: reason.to_owned(),
        message,
    };
    let mut found = Vec::new();
    let closed = look
        .closed
        .iter()
        .filter(|closed| closed.reason != reasons::PAUSED);
    found.extend(closed.map(|closed| obstacle(closed.reason, closed.message.clone())));
    let checks = &spec.rollout.health_checks;
    if let Err(problem) = look
        .context
        .health
        .result(&look.context.requests, checks)
        .await
    {
        found.push(obstacle(reasons::HEALTH_CHECK, problem));
    }
    let servers = look
        .nodes
        .values()
        .filter(|node| is_control_plane(node))
        .count();
    if servers == 2 && spec.reboot_on_success {
        let message = "the cluster has two control-plane nodes; if they run etcd, the Kubernetes API stops while one of \
                       them reboots, because two members need each other";
        found.push(obstacle(
            reasons::TWO_CONTROL_PLANE_NODES,
            message.to_owned(),
        ));
    }
    found
}

/// Returns what keeps this node from starting now.
fn of_node(view: &View<'_>, name: &String, node: &Node) -> Option<(NodeReason, String)> {
    let spec = &view.node_op.spec;
    if let Some(why) = unsuitable(node) {
        return Some((NodeReason::Skipped, why));
    }
    if spec.disrupts() && is_protected(node) {
        let message = format!(
            "it has the annotation {ANNOTATION_DO_NOT_DISRUPT}; to include it, run kubectl annotate node {name} \
             {ANNOTATION_DO_NOT_DISRUPT}-"
        );
        return Some((NodeReason::Protected, message));
    }
    if let Err(cause) = readiness(node) {
        let message =
            format!("the node is not Ready: {cause}; if its machine is gone, delete the Node");
        return Some((NodeReason::NodeNotReady, message));
    }
    if let Some(other) = view.work_of_others.get(name) {
        let message = format!("NodeOp {other} works on the node");
        return Some((NodeReason::NodeClaimed, message));
    }
    if is_serialized(spec, node)
        && let Some((other, cause)) = missing(view.nodes, name)
    {
        let message = format!("control-plane node {other} is not Ready: {cause}; {IF_GONE}");
        return Some((NodeReason::ControlPlaneNotReady, message));
    }
    None
}

/// Returns the Pods that would keep nodes from being drained, and those that would stay until the
/// reboot.
async fn of_drains(
    look: &ReconcileContext<'_>,
    selected: &[(&String, &Node)],
) -> Result<Vec<PreviewObstacle>> {
    let context = look.context;
    let rules = drain::rules(context, look.node_op, &look.nodes, "", None).await?;
    let Some(mut rules) = rules else {
        return Ok(Vec::new());
    };
    let mut of_nodes: BTreeMap<String, Vec<Pod>> = BTreeMap::new();
    for pod in drain::pods(context, None).await? {
        let node = pod.spec.as_ref().and_then(|spec| spec.node_name.clone());
        of_nodes
            .entry(node.unwrap_or_default())
            .or_default()
            .push(pod);
    }
    let mut found = Vec::new();
    for (name, _) in selected {
        rules.node.clone_from(name);
        let choice = drain::choose(of_nodes.remove(*name).unwrap_or_default(), &rules);
        if let Some((reason, message)) = drain::hopeless(&choice, &rules) {
            found.push(PreviewObstacle::on_node(name, reason, message));
        }
        if let Some(kept) = drain::kept(&choice) {
            found.push(PreviewObstacle::on_node(name, NodeReason::PodsKept, kept));
        }
    }
    Ok(found)
}
