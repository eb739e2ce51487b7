//! The baselines: the controller's actions, replayed as bare requests without any checks.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use api_types::names::{LABEL_NODE, LABEL_PREFLIGHT, LABEL_REBOOT};
use futures::{StreamExt as _, TryStreamExt as _, future, stream};
use k8s_openapi::api::apps::v1::ReplicaSet;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{DeleteParams, EvictParams, ObjectMeta, PostParams};
use kube::runtime::WatchStreamExt as _;
use kube::runtime::conditions::is_job_completed;
use kube::runtime::wait::{Condition as _, await_condition};
use kube::runtime::watcher::{self, watcher};
use kube::{Api, Resource as _, ResourceExt as _};
use serde_json::json;
use tokio::sync::{Notify, Semaphore};
use tokio::time::timeout;

use crate::fixture::{Fixture, NAME, SECOND_BOOT, TIMEOUT, workload_pod};

/// Bare requests in flight, as many as the controller sends.
const IN_FLIGHT: usize = 16;

/// An object that the controller created.
pub(crate) enum Created {
    Job(Box<Job>),
    Pod(Box<Pod>),
}

impl Created {
    pub(crate) fn job(self) -> Option<Job> {
        match self {
            Self::Job(job) => Some(*job),
            Self::Pod(_) => None,
        }
    }

    fn metadata(&self) -> &ObjectMeta {
        match self {
            Self::Job(job) => &job.metadata,
            Self::Pod(pod) => &pod.metadata,
        }
    }

    fn is_preflight(&self) -> bool {
        matches!(self, Self::Pod(pod) if pod.labels().contains_key(LABEL_PREFLIGHT))
    }

    fn is_on(&self, node: &str) -> bool {
        self.metadata()
            .labels
            .as_ref()
            .and_then(|labels| labels.get(LABEL_NODE))
            .is_some_and(|name| name == node)
    }

    /// Removes what the API server and the owner added, so that another cluster accepts the object.
    fn without_origin(mut self) -> Self {
        match &mut self {
            Self::Job(job) => {
                job.metadata = own_metadata(&job.metadata);
                job.status = None;
                if let Some(spec) = &mut job.spec {
                    spec.selector = None;
                    spec.template.metadata = spec.template.metadata.as_ref().map(own_metadata);
                }
            }
            Self::Pod(pod) => {
                pod.metadata = own_metadata(&pod.metadata);
                pod.status = None;
            }
        }
        self
    }
}

fn own_metadata(metadata: &ObjectMeta) -> ObjectMeta {
    let mut labels = metadata.labels.clone().unwrap_or_default();
    labels.retain(|label, _| !label.ends_with("controller-uid") && !label.ends_with("job-name"));
    ObjectMeta {
        name: metadata.name.clone(),
        labels: Some(labels),
        annotations: metadata.annotations.clone(),
        ..ObjectMeta::default()
    }
}

/// Runs `operation`, and returns its result with the Jobs and Pods that a NodeOp got meanwhile.
pub(crate) async fn record<T>(
    fixture: &Fixture,
    operation: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<(T, Vec<Created>)> {
    let jobs: Api<Job> = Api::default_namespaced(fixture.client.clone());
    let pods: Api<Pod> = Api::default_namespaced(fixture.client.clone());
    // Leaves out the many Pods of Jobs, so that this run watches the same objects as the baseline.
    let own_pods = watcher::Config::default().labels("!batch.kubernetes.io/job-name");
    let jobs = watcher(jobs, watcher::Config::default())
        .default_backoff()
        .applied_objects();
    let pods = watcher(pods, own_pods).default_backoff().applied_objects();
    let objects = stream::select(
        jobs.map_ok(|job| Created::Job(Box::new(job))),
        pods.map_ok(|pod| Created::Pod(Box::new(pod))),
    );
    let mut seen = HashSet::new();
    let mut created = Vec::new();
    // An interrupted watch resumes by itself.
    let watched = objects
        .filter_map(|object| future::ready(object.ok()))
        .for_each(|object| {
            let metadata = object.metadata();
            if metadata
                .owner_references
                .iter()
                .flatten()
                .any(|owner| owner.kind == "NodeOp")
                && seen.insert(metadata.uid.clone())
            {
                created.push(object.without_origin());
            }
            future::ready(())
        });
    let result = tokio::select! {
        result = operation => result?,
        () = watched => bail!("the watch of Jobs and Pods has ended"),
    };
    Ok((result, created))
}

/// Creates the Jobs, `concurrency` at a time, and returns the time until all have completed.
pub(crate) async fn jobs(
    fixture: &Fixture,
    jobs: &[Job],
    concurrency: usize,
) -> anyhow::Result<Duration> {
    let api: Api<Job> = Api::default_namespaced(fixture.client.clone());
    let ends: HashMap<String, Notify> = jobs
        .iter()
        .map(|job| (job.name_any(), Notify::new()))
        .collect();
    let watched = watcher(api.clone(), watcher::Config::default())
        .default_backoff()
        .applied_objects()
        // An interrupted watch resumes by itself.
        .filter_map(|job| future::ready(job.ok()))
        .for_each(|job| {
            if is_job_completed().matches_object(Some(&job))
                && let Some(end) = ends.get(&job.name_any())
            {
                end.notify_one();
            }
            future::ready(())
        });
    let in_flight = Semaphore::new(IN_FLIGHT);
    let start = Instant::now();
    let created = stream::iter(jobs)
        .map(|job| async {
            let permit = in_flight.acquire().await?;
            api.create(&PostParams::default(), job).await?;
            drop(permit);
            if let Some(end) = ends.get(&job.name_any()) {
                end.notified().await;
            }
            anyhow::Ok(())
        })
        .buffer_unordered(if concurrency == 0 {
            jobs.len()
        } else {
            concurrency
        })
        .try_for_each(|()| future::ready(Ok(())));
    tokio::select! {
        created = timeout(TIMEOUT, created) => created??,
        () = watched => bail!("the watch of Jobs has ended"),
    }
    Ok(start.elapsed())
}

/// Pulls the images on all nodes at once, as the controller does. Then cordons, drains, runs the
/// command on, reboots, verifies and uncordons one node at a time, waits for its workload, and
/// deletes its Pods. Returns the elapsed time.
pub(crate) async fn rolling(fixture: &Fixture, created: &[Created]) -> anyhow::Result<Duration> {
    // The simulated kubelets only finish Pods that a NodeOp owns, so the baseline creates a NodeOp
    // too. No controller runs here to act on it.
    let node_op = fixture.create_node_op(json!({})).await?;
    let owner = node_op.owner_ref(&()).context("the NodeOp has no UID")?;
    let start = Instant::now();
    let preflights = created
        .iter()
        .filter(|object| object.is_preflight())
        .map(|object| run(fixture, object, &owner));
    timeout(TIMEOUT, future::try_join_all(preflights)).await??;
    for node in &fixture.selected {
        let steps: Vec<&Created> = created.iter().filter(|object| object.is_on(node)).collect();
        ensure!(
            steps.len() == 4,
            "expected a preflight Pod, a Job, a reboot Pod and a verify Pod on {node}, but \
             recorded {} objects",
            steps.len()
        );
        timeout(TIMEOUT, Box::pin(roll_node(fixture, node, &steps, &owner))).await??;
    }
    Ok(start.elapsed())
}

async fn roll_node(
    fixture: &Fixture,
    node: &str,
    steps: &[&Created],
    owner: &OwnerReference,
) -> anyhow::Result<()> {
    let nodes: Api<Node> = Api::all(fixture.client.clone());
    let pods: Api<Pod> = Api::default_namespaced(fixture.client.clone());
    nodes.cordon(node).await?;
    let evicted = workload_pod(node);
    pods.evict(&evicted, &EvictParams::default()).await?;
    await_condition(pods.clone(), &evicted, |pod: Option<&Pod>| pod.is_none()).await?;
    for step in steps.iter().filter(|step| !step.is_preflight()) {
        run(fixture, step, owner).await?;
    }
    nodes.uncordon(node).await?;
    let sets: Api<ReplicaSet> = Api::default_namespaced(fixture.client.clone());
    await_condition(sets, NAME, has_all_replicas).await?;
    let params = DeleteParams::default();
    let deletions = steps.iter().filter_map(|step| match step {
        Created::Job(_) => None,
        Created::Pod(pod) => Some(pods.delete(pod.metadata.name.as_ref()?, &params)),
    });
    future::try_join_all(deletions).await?;
    Ok(())
}

/// Creates a Job or a Pod, and waits until it has succeeded or has rebooted its node.
async fn run(fixture: &Fixture, step: &Created, owner: &OwnerReference) -> anyhow::Result<()> {
    match step {
        Created::Job(job) => {
            let jobs: Api<Job> = Api::default_namespaced(fixture.client.clone());
            jobs.create(&PostParams::default(), job).await?;
            await_condition(jobs, &job.name_any(), is_job_completed()).await?;
        }
        Created::Pod(pod) => {
            let pods: Api<Pod> = Api::default_namespaced(fixture.client.clone());
            let mut pod = pod.clone();
            pod.owner_references_mut().push(owner.clone());
            pods.create(&PostParams::default(), &pod).await?;
            if pod.labels().contains_key(LABEL_REBOOT) {
                let nodes: Api<Node> = Api::all(fixture.client.clone());
                let node = pod
                    .labels()
                    .get(LABEL_NODE)
                    .context("the Pod has no node")?;
                await_condition(nodes, node, has_rebooted).await?;
            } else {
                await_condition(pods, &pod.name_any(), has_succeeded).await?;
            }
        }
    }
    Ok(())
}

fn has_all_replicas(set: Option<&ReplicaSet>) -> bool {
    set.is_some_and(|set| {
        let ready = set.status.as_ref().and_then(|status| status.ready_replicas);
        ready == set.spec.replicas
    })
}

fn has_rebooted(node: Option<&Node>) -> bool {
    let info = node.and_then(|node| node.status.as_ref()?.node_info.as_ref());
    info.is_some_and(|info| info.boot_id == SECOND_BOOT)
}

fn has_succeeded(pod: Option<&Pod>) -> bool {
    pod.and_then(|pod| pod.status.as_ref()?.phase.as_deref()) == Some("Succeeded")
}
