//! Prints the logs of an operation's Pods.

use std::collections::BTreeMap;

use api_types::names::{CONTAINER_NAME, LABEL_NODEOP};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ListParams, LogParams};
use kube::{Api, ResourceExt as _};
use operator_runtime::names::cut_with_hash;

use crate::connection::Connection;
use crate::operation::Operation;
use crate::terminal::{note, print};

/// Maximum length of a label value.
pub(crate) const MAX_LABEL_BYTES: usize = 63;
/// Label that Kubernetes sets on the Pods of a Job.
const LABEL_JOB: &str = "batch.kubernetes.io/job-name";

/// Prints the output of the commands on the nodes that `is_wanted` selects, each line after the
/// name of its node. Returns the number of logs.
pub(crate) async fn print_output(
    connection: &Connection,
    operation: &Operation,
    is_wanted: impl Fn(&str) -> bool,
) -> anyhow::Result<usize> {
    let label = cut_with_hash(operation.name(), MAX_LABEL_BYTES);
    let which = ListParams::default().labels(&format!("{LABEL_NODEOP}={label}"));
    let api: Api<Pod> = connection.api();
    let pods = connection.call("list Pods", api.list(&which)).await?.items;
    let parameters = LogParams {
        container: Some(CONTAINER_NAME.to_owned()),
        ..LogParams::default()
    };
    let logs = logs(operation, &pods);
    let wanted = logs.iter().filter(|(node, _)| is_wanted(node));
    let mut count = 0;
    for (node, pod) in wanted {
        count += 1;
        let what = format!("read the log of Pod {pod}");
        match connection.call(what, api.logs(pod, &parameters)).await {
            Ok(text) => {
                let lines = text.lines().map(|line| format!("{node}: {line}"));
                print(&lines.collect::<Vec<String>>())?;
            }
            Err(why) => note(&format!("the output of {node} is missing: {why:#}")),
        }
    }
    Ok(count)
}

/// Returns node and Pod of each command that has started, the oldest first. A node has several if
/// its command was retried. The status names the Job of each node, because an earlier operation of
/// the same name may have left Pods.
fn logs<'a>(operation: &'a Operation, pods: &'a [Pod]) -> Vec<(&'a str, String)> {
    let nodes = operation.status.node_statuses.iter();
    let jobs: BTreeMap<&str, &str> = nodes
        .filter_map(|(name, node)| Some((node.job_name.as_deref()?, name.as_str())))
        .collect();
    let mut started: Vec<&Pod> = pods.iter().filter(|pod| has_started(pod)).collect();
    started.sort_by_key(|pod| &pod.metadata.creation_timestamp);
    let logs = started.into_iter().filter_map(|pod| {
        let job = pod.labels().get(LABEL_JOB)?;
        Some((*jobs.get(job.as_str())?, pod.name_any()))
    });
    logs.collect()
}

/// Reports whether the command of a Pod has started. Before that, there is no log.
fn has_started(pod: &Pod) -> bool {
    let status = pod.status.iter();
    let mut containers = status.flat_map(|status| status.container_statuses.iter().flatten());
    containers.any(|container| {
        let state = container.state.as_ref();
        container.name == CONTAINER_NAME && state.is_some_and(|state| state.waiting.is_none())
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{node, operation};

    fn pod(name: &str, job: &str, state: &str, second: u8) -> Pod {
        serde_json::from_value(json!({
            "metadata": {
                "name": name, "labels": {LABEL_JOB: job},
                "creationTimestamp": format!("2026-12-24T00:00:0{second}Z"),
            },
            "status": {"containerStatuses": [{
                "name": "nodeop", "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": {state: {}},
            }]},
        }))
        .unwrap()
    }

    #[test]
    fn the_logs_are_those_of_the_jobs_that_the_status_names() {
        let mut worker = node("Completed", "");
        worker.job_name = Some("op-1".to_owned());
        let nodes = [
            ("worker-1".to_owned(), worker),
            ("worker-2".to_owned(), node("Preflight", "")),
        ];
        let pods = [
            pod("second", "op-1", "running", 2),
            pod("first", "op-1", "terminated", 1),
            pod("new", "op-1", "waiting", 3),
            pod("of-another-operation", "op-2", "terminated", 0),
        ];
        let expected = ["first", "second"].map(|pod| ("worker-1", pod.to_owned()));
        assert_eq!(logs(&operation("Running", &nodes), &pods), expected);
    }
}
