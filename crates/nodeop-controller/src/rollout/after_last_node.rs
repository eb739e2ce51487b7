//! Runs the Job of `spec.afterLastNode`. It runs once at each end of a rollout that has started a
//! node or its pre-rollout Job.
//!
//! The status records the Job as Pending as soon as a node starts, so that the Job is still due
//! after a crash. An upgrade keeps that state while it replaces its NodeOp. The NodeOp with the
//! upgrade's name runs the Job when the whole upgrade has ended.

use std::time::Duration;

use api_types::conditions::{Reason, has_finished, types};
use api_types::nodeop::{NodeOp, NodeOpSpec, NodeOpStatus, NodePhase, NodeStatus, Phase};
use api_types::nodeopupgrade::NodeOpUpgrade;
use api_types::rollout::{PostRolloutJobState as State, PreRolloutJobState, RolloutStatus};
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{Resource as _, ResourceExt as _};
use operator_runtime::api::{Creation, Result};
use operator_runtime::conditions;
use operator_runtime::owners::is_controlled_by;
use operator_runtime::report::Report;
use workload_rules::owner::controller;

use crate::context::Context;
use crate::objects::post_rollout::{RolloutEnd, post_rollout_job, post_rollout_job_name};
use crate::observe::admission::explain_error;
use crate::observe::owning_upgrade;
use crate::state::observed::{JobResult, job_result};

/// Interval of the checks whether the upgrade has ended, which no watch reports.
const UPGRADE_POLL: Duration = Duration::from_secs(5);
/// Interval of the checks of a running Job, in case a watch event was missed.
const JOB_POLL: Duration = Duration::from_mins(1);

/// How far a finished operation is with its Job.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct JobProgress {
    /// The state for the status.
    pub state: Option<State>,
    /// When to check again. `None` if nothing more will happen.
    pub recheck: Option<Duration>,
}

/// The rollout that a finished NodeOp is part of.
enum Rollout {
    /// The rollout has ended, and its Job is due.
    Ended(Box<RolloutEnd>),
    /// The upgrade continues, possibly with another NodeOp, or has not seen the end of this NodeOp.
    Continues,
    /// The rollout has started no node, or the upgrade is being deleted.
    NeedsNoJob,
}

/// Records in the status of an unfinished operation whether the Job will be due at its end.
pub(crate) fn record_started_nodes(spec: &NodeOpSpec, status: &mut NodeOpStatus) {
    let before = RolloutStatus::after_last_node_of(status.rollout.as_ref());
    // The Job is due once the pre-rollout Job was created, even if no node starts, because it may
    // have to undo that Job's work.
    let has_prepared = before.is_none()
        && status.scope.is_none_or(|scope| !scope.resumed)
        && status
            .rollout
            .as_ref()
            .and_then(|rollout| rollout.before_first_node)
            .is_some_and(PreRolloutJobState::was_created);
    let state = if spec.rollout.after_last_node.is_none() {
        None
    } else if has_prepared
        || status
            .node_statuses
            .values()
            .any(NodeStatus::is_in_progress)
    {
        Some(State::Pending)
    } else {
        // If the operation has resumed for a new node, any state but Pending belongs to its
        // previous end, and is dropped.
        before.filter(|state| *state == State::Pending || has_finished(&status.conditions))
    };
    RolloutStatus::set_after_last_node(&mut status.rollout, state);
}

/// Creates the Job of a finished operation if it is due, and follows it.
pub(crate) async fn advance(context: &Context, node_op: &NodeOp) -> Result<JobProgress> {
    let rollout = node_op
        .status
        .as_ref()
        .and_then(|status| status.rollout.as_ref());
    let state = RolloutStatus::after_last_node_of(rollout);
    let unchanged = |recheck| Ok(JobProgress { state, recheck });
    match (state, &node_op.spec.rollout.after_last_node) {
        (Some(State::Succeeded | State::Failed), _) => unchanged(None),
        (Some(State::Running), _) => follow_job(context, node_op).await,
        (Some(State::Pending) | None, None) => Ok(JobProgress::default()),
        (Some(State::Pending) | None, Some(after)) => {
            match read_rollout(context, node_op, state).await? {
                Rollout::Ended(end) => create_job(context, node_op, &after.cron_job, &end).await,
                Rollout::Continues => unchanged(Some(UPGRADE_POLL)),
                Rollout::NeedsNoJob => unchanged(None),
            }
        }
    }
}

async fn read_rollout(
    context: &Context,
    node_op: &NodeOp,
    state: Option<State>,
) -> Result<Rollout> {
    let Some(status) = &node_op.status else {
        return Ok(Rollout::NeedsNoJob);
    };
    if node_op.purpose().is_part_of_upgrade() {
        let upgrade = owning_upgrade::read(context, node_op).await?;
        return Ok(match upgrade {
            Some(upgrade) => rollout_of_upgrade(&upgrade, node_op, state),
            None => Rollout::NeedsNoJob,
        });
    }
    let object = node_op.object_ref(&());
    let failed_nodes = status
        .node_statuses
        .iter()
        .filter(|(_, entry)| entry.phase == NodePhase::Failed)
        .map(|(name, _)| name.clone())
        .collect();
    Ok(match state {
        Some(_) => ended(object, &status.conditions, failed_nodes),
        None => Rollout::NeedsNoJob,
    })
}

fn rollout_of_upgrade(upgrade: &NodeOpUpgrade, node_op: &NodeOp, state: Option<State>) -> Rollout {
    if upgrade.metadata.deletion_timestamp.is_some() {
        return Rollout::NeedsNoJob;
    }
    let own_end = node_op
        .status
        .as_ref()
        .and_then(|status| status.completion_time.as_ref());
    let Some(status) = upgrade.status.as_ref().filter(|status| {
        has_finished(&status.conditions) && status.completion_time.as_ref() >= own_end
    }) else {
        return Rollout::Continues;
    };
    // The upgrade's state counts too, because an earlier NodeOp or the NodeOp for the recovery
    // system may have started the nodes.
    let upgrade_state = RolloutStatus::after_last_node_of(status.rollout.as_ref());
    if state.or(upgrade_state) != Some(State::Pending) {
        return Rollout::NeedsNoJob;
    }
    let recovery = status.recovery.iter().flat_map(|recovery| &recovery.nodes);
    let failed_nodes = status
        .node_statuses
        .iter()
        .map(|(name, entry)| (name, entry.phase))
        .chain(recovery.map(|(name, node)| (name, node.phase)))
        .filter(|(_, phase)| *phase == NodePhase::Failed)
        .map(|(name, _)| name.clone())
        .collect();
    ended(upgrade.object_ref(&()), &status.conditions, failed_nodes)
}

fn ended(object: ObjectReference, all: &[Condition], failed_nodes: Vec<String>) -> Rollout {
    let ready = conditions::find(all, types::READY);
    Rollout::Ended(Box::new(RolloutEnd {
        object,
        result: if conditions::is_true(all, types::COMPLETE) {
            Phase::Completed
        } else {
            Phase::Failed
        },
        reason: ready.map_or_default(|ready| ready.reason.clone()),
        failed_nodes,
    }))
}

fn upgrade_reference(node_op: &NodeOp) -> Option<ObjectReference> {
    let owner =
        controller(&node_op.metadata).filter(|owner| owner.kind == NodeOpUpgrade::kind(&()))?;
    Some(ObjectReference {
        api_version: Some(owner.api_version.clone()),
        kind: Some(owner.kind.clone()),
        namespace: node_op.namespace(),
        name: Some(owner.name.clone()),
        uid: Some(owner.uid.clone()),
        ..ObjectReference::default()
    })
}

/// The name of the Job follows from the operation and its end, so there is never a second one.
async fn create_job(
    context: &Context,
    node_op: &NodeOp,
    cron_job: &str,
    end: &RolloutEnd,
) -> Result<JobProgress> {
    let requests = &context.requests;
    let namespace = node_op.namespace().unwrap_or_default();
    let cause = match requests.get_in::<CronJob>(&namespace, cron_job).await? {
        None => format!("there is no CronJob {cron_job}"),
        Some(template) => match requests
            .create(&post_rollout_job(node_op, template, end))
            .await?
        {
            Creation::Exists(job) if !is_controlled_by(&job, node_op) => {
                format!("another client's Job has the name {}", job.name_any())
            }
            Creation::New(_) | Creation::Exists(_) => {
                return Ok(JobProgress {
                    state: Some(State::Running),
                    recheck: Some(JOB_POLL),
                });
            }
            Creation::Failed(error) => explain_error(&error).ok_or(error)?,
        },
    };
    let cause = cause.trim_end_matches('.');
    let problem = format!("cannot be created: {cause}. Do its work by hand");
    Ok(fail(context, node_op, &problem).await)
}

async fn follow_job(context: &Context, node_op: &NodeOp) -> Result<JobProgress> {
    let namespace = node_op.namespace().unwrap_or_default();
    let name = post_rollout_job_name(node_op);
    let found = match context.job(node_op, &name) {
        Some(cached) => Some((*cached).clone()),
        // The cache may lag, so only the API server can confirm that the Job is gone.
        None => context.requests.get_in::<Job>(&namespace, &name).await?,
    };
    let own = found.filter(|job| is_controlled_by(job, node_op));
    let (state, recheck) = match own.as_ref().map(job_result) {
        Some(None) => (State::Running, Some(JOB_POLL)),
        Some(Some(JobResult::Succeeded)) => (State::Succeeded, None),
        Some(Some(JobResult::Failed { reason, .. })) => {
            let logs = format!("kubectl logs --namespace {namespace} job/{name}");
            let problem = format!("failed with {reason}. To see its output, run `{logs}`");
            return Ok(fail(context, node_op, &problem).await);
        }
        None => {
            let problem = "was deleted before its result was seen. Check that its work is done";
            return Ok(fail(context, node_op, problem).await);
        }
    };
    Ok(JobProgress {
        state: Some(state),
        recheck,
    })
}

/// Publishes a warning on the NodeOp and on its upgrade. A failure of the Job changes the result of
/// neither.
async fn fail(context: &Context, node_op: &NodeOp, problem: &str) -> JobProgress {
    let note = format!("The Job of spec.afterLastNode {problem}.");
    tracing::warn!("{note}");
    for object in [node_op.object_ref(&())]
        .into_iter()
        .chain(upgrade_reference(node_op))
    {
        let report = Report::<()> {
            key: post_rollout_job_name(node_op),
            ..Report::warning(Reason::AfterLastNodeFailed.as_str(), note.clone())
        };
        context.requests.publish(object, "Operate", report).await;
    }
    JobProgress {
        state: Some(State::Failed),
        recheck: None,
    }
}
