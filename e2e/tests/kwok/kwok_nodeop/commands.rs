//! Tests operations that only run a command.

use std::collections::BTreeMap;
use std::time::Instant;

use api_types::nodeop::{NodePhase, NodeReason, NodeStep, Phase};
use e2e::cluster::AuditEvent;
use e2e::objects;
use e2e::plugin::kairos;
use e2e::wait::TIMEOUT;
use e2e::world::condition;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;

use super::{World, cluster, start_cluster};

#[tokio::test]
async fn each_matching_node_gets_one_job() {
    let world = World::new(cluster().await, "all").await;
    let nodes = world.nodes(10, &[]).await;
    world.node_op("op", "command: [run]").await;
    let status = world.finished("op").await;
    assert_eq!(status.phase, Some(Phase::Completed), "{status:?}");
    assert_eq!(status.summary.unwrap().done, "10/10");
    let jobs: Vec<Job> = world.list().await;
    let mut with_jobs: Vec<String> = jobs
        .into_iter()
        .filter_map(|job| job.spec?.template.spec?.node_name)
        .collect();
    with_jobs.sort_unstable();
    assert_eq!(with_jobs, nodes);
    assert_eq!(world.created("jobs"), 10, "by the audit log");
    // A plain command needs no claim, and leaves nothing to release.
    assert_eq!(
        world
            .requests()
            .writes()
            .resource("nodes")
            .filter(|event| nodes.contains(&event.object_ref.name))
            .count(),
        0
    );
    assert!(world.get("op").await.metadata.finalizers.is_none());
}

/// Each node takes one Job, and little more than one request.
#[tokio::test]
async fn plain_operation_needs_few_requests() {
    // Not the shared cluster: an operation of another test that disrupts a node lists the Jobs in
    // each namespace with a NodeOp, and those requests would count here.
    let world = World::new(&start_cluster().await, "cost").await;
    let nodes = world.nodes(100, &[]).await.len();
    // If slots become free one by one, a single status write records one node's result and reserves
    // the slot for the next node.
    for (concurrency, most) in [(0, 1.1), (10, 2.2)] {
        let name = format!("at-once-{concurrency}");
        let started_at = Instant::now();
        let before = requests_for(&world).len();
        let spec = format!("{{command: [run], concurrency: {concurrency}}}");
        world.node_op(&name, &spec).await;
        world.finished(&name).await;
        let made = requests_for(&world).split_off(before);
        let mut by_kind: BTreeMap<&str, usize> = BTreeMap::new();
        for kind in &made {
            *by_kind.entry(kind).or_default() += 1;
        }
        println!(
            "{concurrency} at once, in {:.0?}: {by_kind:?}",
            started_at.elapsed()
        );
        let made = made.len();
        // Progress is written once a second, so a slow machine writes more often.
        let limit = most * count(nodes) + started_at.elapsed().as_secs_f64();
        assert!(
            count(made) <= limit,
            "{concurrency} at once: {made} requests, more than {limit:.0}"
        );
    }
    assert_eq!(world.created("jobs"), 2 * nodes);
}

/// Returns verb and resource of the controller's requests that name the namespace or its nodes,
/// without Events.
fn requests_for(world: &World) -> Vec<String> {
    let requests = world.requests().filter(|event| {
        event.request_uri.contains(world.name()) && event.object_ref.resource != "events"
    });
    let kind = |event: &AuditEvent| format!("{} {}", event.verb, event.object_ref.resource);
    requests.events().iter().map(kind).collect()
}

fn count(number: usize) -> f64 {
    f64::from(u32::try_from(number).unwrap())
}

#[tokio::test]
async fn kubectl_wait_returns_on_completion_or_failure() {
    let world = World::new(cluster().await, "wait").await;
    world.nodes(1, &[]).await;
    world.node_op("good", "command: [run]\nimage: slow").await;
    let fails = "command: [run]\nimage: fails\nbackoffLimit: 0";
    world.node_op("bad", fails).await;
    for (name, condition) in [("good", "Complete"), ("bad", "Failed")] {
        let condition = format!("--for=condition={condition}");
        let name = format!("nodeop/{name}");
        // The documentation waits for any result first, and then checks which one it is.
        for args in [
            [
                "wait",
                "--for=jsonpath={.status.completionTime}",
                &name,
                "--timeout=300s",
            ],
            ["wait", &condition, &name, "--timeout=0"],
        ] {
            let output = world.kubectl(&args).await;
            assert!(output.contains("condition met"), "{output}");
        }
    }
    assert_eq!(world.status("good").await.phase, Some(Phase::Completed));
    assert_eq!(world.status("bad").await.phase, Some(Phase::Failed));
}

#[tokio::test]
async fn first_node_waits_for_pre_rollout_job() {
    let world = World::new(cluster().await, "before").await;
    let nodes = world.nodes(2, &[]).await;
    let spec = "command: [run]\nbeforeFirstNode: {cronJob: backup}";
    world.node_op("op", spec).await;
    let status = world.reason("op", "BeforeFirstNodeFailed").await;
    let message = &condition(&status, "Progressing").message;
    assert!(message.contains("There is no CronJob backup"), "{message}");

    // With the settings of this CronJob, Kubernetes would delete the Job before the controller has
    // seen its result.
    let node = &nodes[0];
    let apply_cron_job = async |image: &str| {
        let yaml = format!(
            "apiVersion: batch/v1
kind: CronJob
metadata: {{name: backup}}
spec:
  schedule: '0 3 * * *'
  suspend: true
  jobTemplate:
    spec:
      backoffLimit: 0
      ttlSecondsAfterFinished: 0
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          nodeName: {node}
          containers: [{{name: save, image: {image}}}]"
        );
        let applied = world.cluster.apply_yaml_in(world.name(), &yaml);
        applied.await.unwrap();
    };
    apply_cron_job("fails").await;
    let status = world.finished("op").await;
    assert_eq!(status.phase, Some(Phase::Failed), "{status:?}");
    assert!(status.node_statuses.is_empty(), "{status:?}");
    assert_eq!(world.created("jobs"), 1);
    let args = "2 nodes were not started, because Job op-before-";
    world.wait_for_event("op", "OperationFailed", args).await;

    apply_cron_job("works").await;
    let [again, _] = kairos(&world.cluster, world.name(), TIMEOUT, &["retry", "op"]).await;
    let again = again.split(['/', ' ']).nth(1).unwrap();
    assert_eq!(world.finished(again).await.phase, Some(Phase::Completed));
    assert_eq!(world.created("jobs"), 4, "one for each operation and node");
}

/// A condition reports that the namespace rejects privileged Pods, before any node is touched.
#[tokio::test]
async fn pod_security_rejection_is_reported_early() {
    let world = World::new(cluster().await, "guarded").await;
    world.nodes(2, &[]).await;
    world.pod_security("baseline").await;
    world.node_op("op", "command: [run]").await;
    let status = world.reason("op", "PodRejected").await;
    let message = &condition(&status, "Progressing").message;
    assert!(message.contains("PodSecurity"), "{message}");
    let label = "pod-security.kubernetes.io/enforce=privileged`.";
    assert!(message.ends_with(label), "{message}");
    assert!(status.node_statuses.is_empty() && status.start_time.is_none());
    assert_eq!(world.created("jobs"), 0);
    world
        .wait_for_event("op", "PodRejected", "PodSecurity")
        .await;
    world.pod_security("privileged").await;
    assert_eq!(world.finished("op").await.phase, Some(Phase::Completed));
}

/// Another client deletes one node's Job after its result, and another node's Job before its
/// result.
#[tokio::test]
async fn deleted_job_is_never_recreated() {
    let world = World::new(cluster().await, "job-gone").await;
    let nodes = world.nodes(2, &[]).await;
    let spec = "command: [run]\nimage: hangs\nconcurrency: 1";
    world.node_op("op", spec).await;
    let jobs = world.api::<Job>();
    for (index, node) in nodes.iter().enumerate() {
        let entry = world.step("op", node, NodeStep::Running).await;
        let job = entry.job_name.unwrap();
        if index == 0 {
            world.finish_job(&job).await;
            world
                .entry("op", node, "it has a result", |entry| {
                    entry.phase == NodePhase::Completed
                })
                .await;
        }
        objects::delete(&jobs, &job).await;
    }
    let status = world.finished("op").await;
    let phase = |node: &String| status.node_statuses[node].phase;
    assert_eq!(phase(&nodes[0]), NodePhase::Completed);
    assert_eq!(phase(&nodes[1]), NodePhase::Failed);
    assert_eq!(world.created("jobs"), 2);
}

/// Once the operation has ended, its command must not be able to run.
#[tokio::test]
async fn missing_image_ends_operation() {
    let world = World::new(cluster().await, "pull").await;
    let nodes = world.nodes(3, &[]).await;
    let spec = "command: [run]\nimage: unpullable\nconcurrency: 1";
    world.node_op("op", spec).await;
    let entry = world
        .wait_for_message("op", &nodes[0], "ImagePullBackOff")
        .await;
    assert_eq!(entry.step, Some(NodeStep::Running));
    assert_eq!(entry.reason, Some(NodeReason::ImagePullFailed));
    let status = world.finished("op").await;
    let pods: Vec<Pod> = world.list().await;
    assert!(pods.is_empty(), "no Pod may start any more");
    assert_eq!(status.phase, Some(Phase::Failed));
    assert_eq!(world.created("jobs"), 3);
    world
        .wait_for_event("op", "ImagePullFailed", "no such image")
        .await;
}

#[tokio::test]
async fn same_name_in_two_namespaces_is_independent() {
    let here = World::new(cluster().await, "here").await;
    let there = World::new(cluster().await, "there").await;
    here.nodes(1, &[]).await;
    there.nodes(2, &[]).await;
    here.node_op("op", "command: [run]").await;
    let fails = "command: [run]\nimage: fails\nbackoffLimit: 0";
    there.node_op("op", fails).await;
    assert_eq!(here.finished("op").await.phase, Some(Phase::Completed));
    assert_eq!(there.finished("op").await.phase, Some(Phase::Failed));
    assert_eq!((here.created("jobs"), there.created("jobs")), (1, 2));
}
