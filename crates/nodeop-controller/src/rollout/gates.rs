//! The gates that must be open before a node starts: pause, maintenance windows, admission, health
//! checks, the pre-rollout Job, the lock of the control plane, and the `degradation` of workloads.

use api_types::NodeExt as _;
use api_types::conditions::Reason;
use api_types::nodeop::{NodeOp, NodeStatus};
use api_types::rollout::{PreRolloutJobState, RolloutStatus};
use health_checks::Health;
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::jiff::Timestamp;
use operator_runtime::api::{Creation, Result};
use operator_runtime::owners::is_controlled_by;

use crate::context::Context;
use crate::node::control_plane;
use crate::objects::{agent_image, pre_rollout_job, pre_rollout_job_name};
use crate::observe::admission::{self, explain_rejection};
use crate::observe::owning_upgrade;
use crate::observe::reconcile_context::ReconcileContext;
use crate::rollout::selection::{Selection, Stop, select_repairs};
use crate::rollout::view::View;
use crate::rollout::windows::Opening;
use crate::rollout::{compaction, degradation, validate, windows};
use crate::state::blocker::Blocker;
use crate::state::entry::has_preflight;
use crate::state::observed::{JobResult, job_result};
use crate::workloads::healed_nodes::recovered_nodes;

/// Returns the closed gates that follow from the spec and the time, the most important one first.
/// Records when the next window opens.
pub(crate) async fn closed_gates(
    context: &Context,
    node_op: &NodeOp,
    rollout: &mut RolloutStatus,
    now: Timestamp,
) -> Result<Vec<Blocker>> {
    let spec = &node_op.spec;
    rollout.next_opening = None;
    let windows = match validate::health_checks(spec).and_then(|()| validate::windows(spec)) {
        Ok(windows) => windows,
        Err(error) => return Ok(vec![Blocker::new(Reason::InvalidSpec, error)]),
    };
    let mut closed = Vec::new();
    if has_preflight(spec) && agent_image(spec, &context.settings).is_none() {
        let message = "The nodeop-controller cannot check or reboot nodes, because it does not \
             know the image of its node agent. Set --agent-image in its Deployment.";
        closed.push(Blocker::new(Reason::Unsupported, message));
    }
    if spec.paused {
        let message = "Paused. Set spec.paused to false to continue.";
        closed.push(Blocker::new(Reason::Paused, message));
    }
    let cluster = if windows.iter().any(windows::Window::is_spread) {
        Some(context.cluster_uid().await?)
    } else {
        None
    };
    let message = match windows::next_opening(&windows, cluster, now) {
        Opening::Now => return Ok(closed),
        Opening::At(next) => {
            rollout.next_opening = Some(next.to_string());
            let start = next.strftime("%A, %Y-%m-%d at %H:%M %Q");
            format!("No maintenance window is open. The next one opens on {start}.")
        }
        Opening::Never => {
            "No maintenance window opens within four years. Correct spec.maintenanceWindows."
                .to_owned()
        }
    };
    closed.push(Blocker::new(Reason::WindowClosed, message));
    Ok(closed)
}

/// Runs the checks that need API calls, and defers the nodes that fail them.
pub(crate) async fn check_gates(
    reconcile: &ReconcileContext<'_>,
    view: &View<'_>,
    damage: degradation::Verdict,
    selection: &mut Selection,
    rollout: &mut RolloutStatus,
) -> Result<()> {
    Box::pin(degradation::check(
        reconcile, view, damage, selection, rollout,
    ))
    .await?;
    check_start(reconcile, view, selection, rollout).await
}

/// Runs the checks before a node starts. Sends no request if no node would start anyway.
async fn check_start(
    reconcile: &ReconcileContext<'_>,
    view: &View<'_>,
    selection: &mut Selection,
    rollout: &mut RolloutStatus,
) -> Result<()> {
    let context = reconcile.context;
    let spec = &reconcile.node_op.spec;
    let Some(first) = selection.start.first().or(selection.preflight.first()) else {
        return Ok(());
    };
    if let Some(blocker) = owning_upgrade::blocker(context, reconcile.node_op).await? {
        selection.defer_all(blocker);
        return Ok(());
    }
    if compaction::size(view.entries) > compaction::FULL_BYTES {
        let message = "The status of one NodeOp cannot hold more nodes. Split the operation by \
             nodeSelector.";
        selection.defer_all(Blocker::new(Reason::TooManyNodes, message));
        return Ok(());
    }
    let status = reconcile.node_op.status.as_ref();
    if status.is_none_or(|status| status.start_time.is_none())
        && let Some(why) = admission::dry_run(reconcile, first).await?
    {
        selection.defer_all(Blocker::new(Reason::PodRejected, why));
        return Ok(());
    }
    // Preflights wait for the health checks too, because a check may require another upgrade to
    // complete first.
    let checks = &spec.rollout.health_checks;
    let unhealthy = match context.health.result(&context.requests, checks).await {
        Health::Passed => None,
        Health::Pending => Some(Blocker::new(Reason::Pending, health_checks::PENDING)),
        Health::Failed(problem) => Some(Blocker::new(Reason::HealthCheck, problem)),
    };
    if let Some(unhealthy) = unhealthy {
        if unhealthy.reason == Reason::HealthCheck && spec.disrupts() {
            *selection = select_repairs(view, &recovered_nodes(reconcile).await?);
        } else {
            selection.defer_all(unhealthy.clone());
        }
        // Outside a window, a failing check holds up nothing and must not raise an alert.
        selection.blocker = Some(reconcile.closed_gates.first().cloned().unwrap_or(unhealthy));
    }
    if selection.start.is_empty() {
        return Ok(());
    }
    if let Some(before) = &spec.rollout.before_first_node
        && rollout.before_first_node != Some(PreRolloutJobState::Succeeded)
        && (rollout.before_first_node.is_some()
            || !view.entries.values().any(NodeStatus::has_started))
        && let Some(blocker) = follow_pre_rollout_job(reconcile, &before.cron_job, rollout).await?
    {
        if rollout.before_first_node == Some(PreRolloutJobState::Failed) {
            selection.preflight.clear();
            selection.stop = Some(Stop::BeforeFirstNode(blocker.message.clone()));
        }
        selection.defer(|_| true, blocker);
    }
    let is_serialized = |name: &String| {
        let node = reconcile.nodes.get(name);
        node.is_some_and(|node| control_plane::is_serialized(spec, node.role()))
    };
    if selection.start.iter().any(is_serialized)
        && let Some(other) = control_plane::other_lock_holder(context, reconcile.node_op).await?
    {
        let message = format!("Waiting for NodeOp {other}, which works on a control-plane node.");
        let blocker = Blocker::new(Reason::ControlPlaneBusy, message);
        selection.defer(is_serialized, blocker);
    }
    Ok(())
}

/// Creates the Job of `spec.beforeFirstNode` and records its state. Returns why nodes have to wait.
/// Its name follows from the operation, so there is never a second one.
async fn follow_pre_rollout_job(
    reconcile: &ReconcileContext<'_>,
    cron_job: &str,
    rollout: &mut RolloutStatus,
) -> Result<Option<Blocker>> {
    let requests = &reconcile.context.requests;
    let namespace = &reconcile.owner.namespace;
    let name = pre_rollout_job_name(reconcile.node_op);
    let found = match reconcile.context.job(reconcile.node_op, &name) {
        Some(cached) => Some((*cached).clone()),
        // The cache may lag, so only the API server can confirm that the Job does not exist.
        None => requests.get_in::<Job>(namespace, &name).await?,
    };
    if let Some(job) = &found
        && !is_controlled_by(job, reconcile.node_op)
    {
        let message = format!(
            "Job {name} has the name that spec.beforeFirstNode needs, but does not belong to \
             this operation. Delete the Job."
        );
        return Ok(Some(Blocker::new(Reason::BeforeFirstNodeFailed, message)));
    }
    let failure = match found.as_ref().map(job_result) {
        Some(Some(JobResult::Succeeded)) => {
            rollout.before_first_node = Some(PreRolloutJobState::Succeeded);
            return Ok(None);
        }
        Some(None) => None,
        Some(Some(JobResult::Failed { reason, .. })) => {
            let logs = format!("kubectl logs --namespace {namespace} job/{name}");
            Some(format!(
                "failed with {reason}. To see its output, run `{logs}`"
            ))
        }
        None if rollout
            .before_first_node
            .is_some_and(PreRolloutJobState::was_created) =>
        {
            Some("was deleted before its result was seen".to_owned())
        }
        None => match create_pre_rollout_job(reconcile, cron_job).await? {
            Some(why) => return Ok(Some(Blocker::new(Reason::BeforeFirstNodeFailed, why))),
            None => None,
        },
    };
    let job = format!("Job {name} of CronJob {cron_job}");
    Ok(Some(if let Some(failure) = failure {
        rollout.before_first_node = Some(PreRolloutJobState::Failed);
        let message = format!("{job}, which comes before the first node, {failure}");
        Blocker::new(Reason::BeforeFirstNodeFailed, message)
    } else {
        rollout.before_first_node = Some(PreRolloutJobState::Running);
        let message = format!("Waiting until {job} has succeeded.");
        Blocker::new(Reason::BeforeFirstNode, message)
    }))
}

/// Returns why the Job cannot be created, if it cannot.
async fn create_pre_rollout_job(
    reconcile: &ReconcileContext<'_>,
    cron_job: &str,
) -> Result<Option<String>> {
    let Some(template) = read_cron_job(reconcile, cron_job).await? else {
        return Ok(Some(missing_cron_job(reconcile, cron_job)));
    };
    let job = pre_rollout_job(reconcile.node_op, template);
    let Creation::Failed(error) = reconcile.context.requests.create::<Job>(&job).await? else {
        return Ok(None);
    };
    let why = explain_rejection(reconcile, "Job", error)?;
    Ok(Some(format!(
        "CronJob {cron_job} comes before the first node. {why}"
    )))
}

/// Reads a `CronJob` in the operation's namespace.
pub(crate) async fn read_cron_job(
    reconcile: &ReconcileContext<'_>,
    name: &str,
) -> Result<Option<CronJob>> {
    reconcile
        .context
        .requests
        .get_in(&reconcile.owner.namespace, name)
        .await
}

/// Returns the message about a `CronJob` that does not exist.
pub(crate) fn missing_cron_job(reconcile: &ReconcileContext<'_>, name: &str) -> String {
    format!(
        "There is no CronJob {name} in namespace {}. Create it, or correct spec.beforeFirstNode.",
        reconcile.owner.namespace
    )
}
