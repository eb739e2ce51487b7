//! Builds the Job of `spec.afterLastNode`. Pure.

use api_types::names::{
    ENV_ROLLOUT_FAILED_NODES, ENV_ROLLOUT_OBJECT, ENV_ROLLOUT_REASON, ENV_ROLLOUT_RESULT,
};
use api_types::nodeop::{NodeOp, Phase};
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::{EnvVar, ObjectReference};

use super::{name_of, pre_rollout_job};

/// Maximum number of failed nodes that the environment names.
const MAX_FAILED_NODES: usize = 50;

/// How a rollout has ended. It has no free text, which could break the JSON of a notification, or
/// quote a secret variable as `$(NAME)`.
#[derive(Clone, Debug)]
pub(crate) struct RolloutEnd {
    /// What the user has created: the NodeOp, or its upgrade.
    pub object: ObjectReference,
    /// Completed or Failed.
    pub result: Phase,
    /// The reason of the `Ready` condition.
    pub reason: String,
    /// The names of the nodes that have failed.
    pub failed_nodes: Vec<String>,
}

/// Returns the name of the Job. An operation that includes new nodes can finish several times, and
/// gets a new Job each time.
pub(crate) fn post_rollout_job_name(node_op: &NodeOp) -> String {
    let status = node_op.status.as_ref();
    let end = status.and_then(|status| status.completion_time.as_ref());
    // No node has a slash in its name, so no node has this hash.
    let work = format!("after/{}", end.map_or(0, |time| time.0.as_second()));
    name_of(node_op, "after", &work)
}

/// Returns the Job, which is like the pre-rollout Job, with the result in the environment of each
/// container.
pub(crate) fn post_rollout_job(node_op: &NodeOp, cron_job: CronJob, end: &RolloutEnd) -> Job {
    let mut job = pre_rollout_job(node_op, cron_job);
    job.metadata.name = Some(post_rollout_job_name(node_op));
    let pod = job.spec.as_mut().and_then(|job| job.template.spec.as_mut());
    let containers = pod.into_iter().flat_map(|pod| {
        pod.init_containers
            .iter_mut()
            .flatten()
            .chain(&mut pod.containers)
    });
    let variables = environment(end);
    for container in containers {
        let env = container.env.get_or_insert_default();
        env.retain(|own| variables.iter().all(|ours| ours.name != own.name));
        // Our variables come first, so that the container's own variables can refer to them.
        env.splice(..0, variables.clone());
    }
    job
}

fn environment(end: &RolloutEnd) -> [EnvVar; 4] {
    let parts = [&end.object.kind, &end.object.namespace, &end.object.name];
    let object = parts.map(|part| part.as_deref().unwrap_or_default());
    let result = match end.result {
        Phase::Completed => "Completed",
        Phase::Failed | Phase::Pending | Phase::Running => "Failed",
    };
    let failed_nodes = &end.failed_nodes[..end.failed_nodes.len().min(MAX_FAILED_NODES)];
    [
        (ENV_ROLLOUT_OBJECT, object.join("/")),
        (ENV_ROLLOUT_RESULT, result.to_owned()),
        (ENV_ROLLOUT_REASON, end.reason.clone()),
        (ENV_ROLLOUT_FAILED_NODES, failed_nodes.join(" ")),
    ]
    .map(|(name, value)| EnvVar {
        name: name.to_owned(),
        value: Some(value),
        value_from: None,
    })
}
