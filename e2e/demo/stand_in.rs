//! Stands in for the kubelets and the Job controller of a cluster that has only an API server, so
//! that the demo can show an upgrade without root. It runs nothing, and reports scripted results.

use std::convert::Infallible;
use std::time::Duration;

use api_types::agent::{Step, StepResult, UpgradeCode};
use api_types::names::{CONTAINER_NAME, LABEL_PREFLIGHT, LABEL_REBOOT};
use api_types::rollback::RollbackScope;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

/// Time that each Pod and Job seems to take, so that the steps can be followed.
const INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for the requests of one round.
const TIMEOUT: Duration = Duration::from_mins(1);

/// What happens on the nodes.
pub(crate) struct Script {
    /// The version that all nodes run at first.
    pub(crate) old_version: &'static str,
    /// The version of the upgrade's image.
    pub(crate) new_version: &'static str,
    /// The node on which the upgrade's image does not boot.
    pub(crate) broken_node: &'static str,
}

/// Finishes each new Pod and Job in the namespace `default`. Returns only after an error.
pub(crate) async fn run(client: &Client, script: &Script) -> anyhow::Result<Infallible> {
    loop {
        sleep(INTERVAL).await;
        timeout(TIMEOUT, async {
            finish_pods(client, script).await?;
            finish_jobs(client).await
        })
        .await??;
    }
}

async fn finish_pods(client: &Client, script: &Script) -> anyhow::Result<()> {
    let pods: Api<Pod> = Api::namespaced(client.clone(), "default");
    let pending = ListParams::default().fields("status.phase=Pending");
    for pod in pods.list(&pending).await? {
        let node = pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref());
        let node = node.unwrap_or_default();
        let (code, message) = if pod.labels().contains_key(LABEL_PREFLIGHT) {
            (0, String::new())
        } else if pod.labels().contains_key(LABEL_REBOOT) {
            reboot(client, node, &pod.name_any(), script).await?;
            (0, String::new())
        } else if verifies_rollback(&pod) {
            (
                0,
                format!("{} {}", UpgradeCode::RolledBack, script.old_version),
            )
        } else {
            verification(node, script)
        };
        let container = json!({
            "name": CONTAINER_NAME, "image": "", "imageID": "", "ready": false, "restartCount": 0,
            "state": {"terminated": {"exitCode": code, "message": message}},
        });
        let phase = if code == 0 { "Succeeded" } else { "Failed" };
        let status = status_patch(&json!({"phase": phase, "containerStatuses": [container]}));
        let params = PatchParams::default();
        match pods.patch_status(&pod.name_any(), &params, &status).await {
            // The controller has deleted the Pod meanwhile.
            Err(kube::Error::Api(error)) if error.code == 404 => {}
            patched => drop(patched?),
        }
    }
    Ok(())
}

fn verifies_rollback(pod: &Pod) -> bool {
    let command = RollbackScope::AnyImage.command(Step::Verify);
    pod.spec
        .iter()
        .flat_map(|spec| &spec.containers)
        .filter_map(|container| container.command.as_ref())
        .any(|own| own.starts_with(&command))
}

/// Returns the exit code and the message with which the node agent would verify this node.
fn verification(node: &str, script: &Script) -> (u8, String) {
    let old = script.old_version;
    let new = script.new_version;
    if node == script.broken_node {
        let cause = format!("{new} did not boot. The node is back on {old}.");
        let result = StepResult::new(UpgradeCode::FellBack, cause)
            .with_version(Some(old))
            .with_next_step("Do not reboot it. Set spec.image to a working image.");
        (1, result.to_string())
    } else {
        (0, format!("Upgraded {new}"))
    }
}

/// Gives the Node this boot ID, and the label that the node labeller would set.
async fn reboot(client: &Client, node: &str, boot_id: &str, script: &Script) -> anyhow::Result<()> {
    let version = if node == script.broken_node {
        script.old_version
    } else {
        script.new_version
    };
    let nodes: Api<Node> = Api::all(client.clone());
    let patch = Patch::Merge(json!({
        "metadata": {"labels": {"kairos.io/release": version}},
        "status": {"nodeInfo": {"bootID": boot_id}},
    }));
    let params = PatchParams::default();
    nodes.patch_status(node, &params, &patch).await?;
    Ok(())
}

async fn finish_jobs(client: &Client) -> anyhow::Result<()> {
    let jobs: Api<Job> = Api::namespaced(client.clone(), "default");
    for job in jobs.list(&ListParams::default()).await? {
        if job
            .status
            .as_ref()
            .is_some_and(|status| status.start_time.is_some())
        {
            continue;
        }
        // The API server rejects a Job that is complete without having met its criteria, but that
        // of Kubernetes 1.30 rejects this condition.
        match complete(&jobs, &job, &["SuccessCriteriaMet", "Complete"]).await {
            Err(kube::Error::Api(error)) if error.code == 422 => {
                complete(&jobs, &job, &["Complete"]).await?
            }
            completed => completed?,
        };
    }
    Ok(())
}

async fn complete(jobs: &Api<Job>, job: &Job, conditions: &[&str]) -> kube::Result<Job> {
    let now = Timestamp::now();
    let conditions: Vec<Value> = conditions
        .iter()
        .map(|condition| json!({"type": condition, "status": "True"}))
        .collect();
    let status = status_patch(&json!({
        "startTime": now, "completionTime": now, "succeeded": 1, "conditions": conditions,
    }));
    let params = PatchParams::default();
    jobs.patch_status(&job.name_any(), &params, &status).await
}

fn status_patch(status: &Value) -> Patch<Value> {
    Patch::Merge(json!({"status": status}))
}
