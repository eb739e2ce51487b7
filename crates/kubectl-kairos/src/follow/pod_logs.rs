//! Prints the Pod logs of operations and builds, each line prefixed with its node or step.

use std::collections::BTreeMap;
use std::pin::{Pin, pin};
use std::time::Duration;
use std::{io, mem};

use anyhow::anyhow;
use api_types::PodExt as _;
use api_types::names::{CONTAINER_NAME, LABEL_NODEOP};
use futures::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, Stream, StreamExt as _};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, LogParams};
use kube::{Api, ResourceExt as _};
use operator_runtime::names::cut_with_hash;
use operator_runtime::untrusted;
use tokio::time::sleep;

use crate::cluster::connection::Connection;
use crate::cluster::explain::{Inaccessible, delay_after};
use crate::cluster::find;
use crate::follow::printed::Printed;
use crate::output::terminal::{note, print};
use crate::state::artifact::Artifact;
use crate::state::object::{Object, ObjectKind};
use crate::state::operation::{Kind, Operation};

/// Maximum length of a label value.
const MAX_LABEL_BYTES: usize = 63;
/// Label that Kubernetes sets on the Pods of a Job.
const LABEL_JOB: &str = "batch.kubernetes.io/job-name";
/// Keeps the URL of a list below 8 KiB, which is the limit of many proxies.
const MAX_JOBS_PER_LIST: usize = 100;
/// Longer lines are split.
const MAX_LINE_BYTES: u64 = 1024 * 1024;
/// How often a log is reopened without new output. The client drops a stream after two minutes of
/// silence, which is common in builds, so this allows for two hours.
const MAX_RECONNECTS: usize = 60;
const RECONNECT_DELAY: Duration = Duration::from_secs(1);
/// Maximum number of logs that are opened while an earlier one is printed.
const MAX_OPENED: usize = 20;

type Log = Pin<Box<dyn AsyncBufRead>>;

/// The log of one container.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Source {
    /// Name of the node or step.
    pub label: String,
    /// Precedes each line.
    prefix: String,
    pod: String,
    /// Distinguishes a builder Pod from its replacement, which has the same name.
    pod_uid: Option<String>,
    container: String,
}

/// Whether to wait for further output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Snapshot,
    /// Stream until the container exits.
    Follow,
}

/// The result of printing a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Printed,
    Empty,
    /// The cause has been reported on stderr.
    Unreadable,
}

/// Returns the logs of all containers that have started, oldest first.
pub(crate) async fn sources(
    connection: &Connection,
    object: &Object,
) -> anyhow::Result<Vec<Source>> {
    match object {
        Object::Operation(operation) => {
            let mut sources = operation_sources(connection, operation).await?;
            let status = &operation.status;
            let recovery = status.recovery.as_ref().map(|stage| &stage.node_op_name);
            let rollback = status.rollback.as_ref().map(|stage| &stage.node_op_name);
            for (stage, node_op) in [("recovery", recovery), ("rollback", rollback)] {
                if let Some(Some(node_op)) = node_op {
                    sources.extend(stage_sources(connection, node_op, stage).await?);
                }
            }
            Ok(sources)
        }
        Object::Artifact(artifact) => Ok(artifact_sources(artifact)),
    }
}

/// Returns the logs of the commands that have started, oldest first.
async fn operation_sources(
    connection: &Connection,
    operation: &Operation,
) -> anyhow::Result<Vec<Source>> {
    let pods = pods_of(connection, operation.name()).await?;
    Ok(command_sources(operation, &pods))
}

/// Like [`operation_sources`], but reads only the Pods of these nodes.
pub(crate) async fn node_sources(
    connection: &Connection,
    operation: &Operation,
    nodes: impl IntoIterator<Item = &String>,
) -> anyhow::Result<Vec<Source>> {
    let entries = &operation.status.node_statuses;
    let jobs: Vec<&str> = nodes
        .into_iter()
        .filter_map(|node| entries.get(node)?.job_name.as_deref())
        .collect();
    let mut pods = Vec::new();
    for some in jobs.chunks(MAX_JOBS_PER_LIST) {
        let selector = format!("{LABEL_JOB} in ({})", some.join(","));
        let selector = ListParams::default().labels(&selector);
        pods.extend(list_pods(connection, &selector).await?);
    }
    Ok(command_sources(operation, &pods))
}

fn command_sources(operation: &Operation, pods: &[Pod]) -> Vec<Source> {
    logs(operation, pods)
        .into_iter()
        .map(|(node, pod)| Source {
            label: node.to_owned(),
            prefix: node.to_owned(),
            pod,
            pod_uid: None,
            container: CONTAINER_NAME.to_owned(),
        })
        .collect()
}

async fn pods_of(connection: &Connection, node_op: &str) -> anyhow::Result<Vec<Pod>> {
    let label = cut_with_hash(node_op, MAX_LABEL_BYTES);
    let selector = ListParams::default().labels(&format!("{LABEL_NODEOP}={label}"));
    list_pods(connection, &selector).await
}

async fn list_pods(connection: &Connection, selector: &ListParams) -> anyhow::Result<Vec<Pod>> {
    let api: Api<Pod> = connection.api();
    connection
        .call("list Pods", untrusted::list(&api, selector))
        .await
}

/// Returns `true` if the NodeOp's command seems not to exist: the runtime could not start a
/// container, or a shell exited with 127. Returns `false` if the Pods cannot be listed.
pub(crate) async fn is_command_missing(connection: &Connection, node_op: &str) -> bool {
    pods_of(connection, node_op)
        .await
        .unwrap_or_default()
        .into_iter()
        .filter_map(|pod| pod.status?.container_statuses)
        .flatten()
        .filter(|container| container.name == CONTAINER_NAME)
        .filter_map(|container| container.state?.terminated)
        .any(|end| end.exit_code == 127 || end.reason.as_deref() == Some("StartError"))
}

/// Returns the logs of a further NodeOp of an upgrade, whose prefixes name this stage.
async fn stage_sources(
    connection: &Connection,
    name: &str,
    stage: &str,
) -> anyhow::Result<Vec<Source>> {
    let kind = ObjectKind::Operation(Kind::NodeOp);
    let Some(node_op) = find::by_kind(connection, kind, name).await? else {
        return Ok(Vec::new());
    };
    let mut sources = operation_sources(connection, &node_op.into_operation()?).await?;
    for source in &mut sources {
        source.prefix = format!("{} ({stage})", source.prefix);
    }
    Ok(sources)
}

/// Returns the logs of the steps that have started. Each step is a container of the builder Pod.
fn artifact_sources(artifact: &Artifact) -> Vec<Source> {
    let pod = artifact.phase().and(artifact.status.builder_pod.as_ref());
    artifact
        .status
        .steps
        .iter()
        .filter(|step| step.started_at.is_some())
        .filter_map(|step| {
            Some(Source {
                label: step.name.clone(),
                prefix: step.name.clone(),
                pod: pod?.clone(),
                pod_uid: artifact.status.builder_pod_uid.clone(),
                container: step.name.clone(),
            })
        })
        .collect()
}

/// Prints what these logs have so far, one after the other.
pub(crate) async fn print_in_order(
    connection: &Connection,
    sources: impl Stream<Item = Source>,
) -> anyhow::Result<Vec<Outcome>> {
    let mut logs = pin!(open_ahead(connection, sources));
    let mut outcomes = Vec::new();
    while let Some((source, opened)) = logs.next().await {
        outcomes.push(print_log(connection, &source, Mode::Snapshot, opened).await?);
    }
    Ok(outcomes)
}

/// Opens several logs at once, because each takes a round trip to its node. Only the log that is
/// being printed is read, so memory does not depend on their sizes. A log that fails to open is
/// tried again in its turn, because a pager may have blocked the plugin past the timeout.
fn open_ahead(
    connection: &Connection,
    sources: impl Stream<Item = Source>,
) -> impl Stream<Item = (Source, Option<Log>)> {
    sources
        .map(move |source| async move {
            let opened = open(connection, &source, Mode::Snapshot).await;
            (source, opened.ok().flatten())
        })
        .buffered(MAX_OPENED)
}

/// Prints a log until its container exits.
pub(crate) async fn follow(connection: &Connection, source: &Source) -> anyhow::Result<Outcome> {
    print_log(connection, source, Mode::Follow, None).await
}

/// Returns `None` if the Pod does not exist.
async fn open(connection: &Connection, source: &Source, mode: Mode) -> anyhow::Result<Option<Log>> {
    let api: Api<Pod> = connection.api();
    let parameters = LogParams {
        container: Some(source.container.clone()),
        follow: mode == Mode::Follow,
        timestamps: true,
        ..LogParams::default()
    };
    let what = format!("read the log of Pod {}", source.pod);
    let call = api.log_stream(&source.pod, &parameters);
    let log = connection.call_if_exists(what, call).await?;
    Ok(log.map(|log| Box::pin(log) as Log))
}

/// Prints a log, and reopens it if the stream stops early. Fails only if stdout cannot be written.
async fn print_log(
    connection: &Connection,
    source: &Source,
    mode: Mode,
    mut opened: Option<Log>,
) -> anyhow::Result<Outcome> {
    let Source { prefix, pod, .. } = source;
    let mut printed = Printed::default();
    let mut outcome = Outcome::Empty;
    let mut reconnects = 0;
    let mut has_ended = false;
    let error = loop {
        let log = match opened.take() {
            Some(log) => Ok(Some(log)),
            None => open(connection, source, mode).await,
        };
        let error = match log {
            // The status of the Pod was only late in showing the exit.
            Ok(None) if has_ended => return Ok(outcome),
            Ok(None) => break anyhow!("failed to read the log of Pod {pod}: it was deleted"),
            Err(error) if reconnects == 0 => break error,
            Err(error) => {
                has_ended = false;
                error
            }
            Ok(Some(log)) => {
                let (has_output, end) = print_new_lines(log, prefix, &mut printed).await?;
                if has_output {
                    (outcome, reconnects) = (Outcome::Printed, 0);
                }
                has_ended = end.is_ok();
                // The API server also ends a stream in order if it loses the kubelet.
                if has_ended
                    && (mode == Mode::Snapshot || !may_be_running(connection, source).await)
                {
                    return Ok(outcome);
                }
                end.map_or_else(anyhow::Error::new, |()| anyhow!("it keeps ending early"))
                    .context(format!("failed to read the log of Pod {pod}"))
            }
        };
        reconnects += 1;
        if mode == Mode::Snapshot || reconnects > MAX_RECONNECTS {
            break error;
        }
        sleep(delay_after(&error, RECONNECT_DELAY)).await;
    };
    note(&format!("{prefix}: {error:#}"));
    Ok(Outcome::Unreadable)
}

/// Prints the new lines of one stream. Returns whether there were any, and how the stream has
/// ended. Fails only if stdout cannot be written.
async fn print_new_lines(
    mut log: Log,
    prefix: &str,
    printed: &mut Printed,
) -> anyhow::Result<(bool, io::Result<()>)> {
    let (mut is_first, mut has_output) = (true, false);
    loop {
        let mut line = Vec::new();
        let mut limited = (&mut log).take(MAX_LINE_BYTES);
        if let Err(error) = limited.read_until(b'\n', &mut line).await {
            return Ok((has_output, Err(error)));
        }
        if mem::take(&mut is_first) && !printed.rewind(&line) {
            note(&format!(
                "{prefix}: warning: the node has rotated the log, so lines may be missing here"
            ));
        }
        if line.is_empty() {
            return Ok((has_output, Ok(())));
        }
        if printed.advance(&line) {
            let line = String::from_utf8_lossy(&line);
            let text = match line.split_once(' ') {
                Some((time, text)) if time.parse::<Timestamp>().is_ok() => text,
                // The rest of a line that was split.
                _ => &line,
            };
            print(&[format!("{prefix}: {}", text.trim_end_matches(['\r', '\n']))])?;
            has_output = true;
        }
    }
}

/// Returns `true` if the container runs, or if the API server cannot tell at the moment.
async fn may_be_running(connection: &Connection, source: &Source) -> bool {
    // List instead of get, so that users of the plugin need no permission to get a Pod.
    let named = ListParams::default().fields(&format!("metadata.name={}", source.pod));
    match list_pods(connection, &named).await {
        Ok(pods) => pods
            .iter()
            .filter(|pod| source.pod_uid.is_none() || pod.metadata.uid == source.pod_uid)
            .flat_map(Pod::statuses)
            .filter(|container| container.name == source.container)
            .any(|container| container.state.iter().any(|state| state.running.is_some())),
        Err(error) => !error.is::<Inaccessible>(),
    }
}

/// Returns the node and Pod of each command that has started, oldest first. A node has several Pods
/// if its command was retried. Only the Jobs that the status names count, because an earlier
/// operation of the same name may have left Pods.
fn logs<'a>(operation: &'a Operation, pods: &'a [Pod]) -> Vec<(&'a str, String)> {
    let jobs: BTreeMap<&str, &str> = operation
        .status
        .node_statuses
        .iter()
        .filter_map(|(name, node)| Some((node.job_name.as_deref()?, name.as_str())))
        .collect();
    let mut started: Vec<&Pod> = pods.iter().filter(|pod| has_started(pod)).collect();
    started.sort_by_key(|pod| &pod.metadata.creation_timestamp);
    started
        .into_iter()
        .filter_map(|pod| {
            let job = pod.labels().get(LABEL_JOB)?;
            Some((*jobs.get(job.as_str())?, pod.name_any()))
        })
        .collect()
}

/// Returns `true` if the command of a Pod has started. Before that, there is no log.
fn has_started(pod: &Pod) -> bool {
    pod.app_statuses().any(|container| {
        let state = container.state.as_ref();
        container.name == CONTAINER_NAME && state.is_some_and(|state| state.waiting.is_none())
    })
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use fake_apiserver::{ApiServer, Objects, Reply};
    use serde_json::json;

    use super::*;
    use crate::testing::{PERMISSIONS, artifact, at, node, operation};

    fn pod(name: &str, job: &str, state: &str, second: u8) -> Pod {
        serde_json::from_value(json!({
            "metadata": {
                "name": name, "labels": {LABEL_JOB: job},
                "creationTimestamp": format!("2026-12-24T00:00:0{second}Z"),
            },
            "status": {"containerStatuses": [{
                "name": "nodeop", "image": "", "imageID": "", "ready": false, "restartCount": 0,
                "state": {state: {}},
            }]},
        }))
        .unwrap()
    }

    #[test]
    fn logs_come_from_jobs_in_status() {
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

    #[tokio::test]
    async fn pods_of_other_nodes_are_not_read() {
        let names: Vec<String> = (0..250).map(|number| format!("n{number}")).collect();
        let mut objects = Objects::default();
        let mut entries = Vec::new();
        for name in &names {
            let mut entry = node("Completed", "");
            entry.job_name = Some(format!("op-{name}"));
            entries.push((name.clone(), entry));
            let pod = pod(name, &format!("op-{name}"), "running", 1);
            objects.write("POST", "/api/v1/namespaces/default/pods", json!(pod));
        }
        let operation = operation("Running", &entries);
        let server = ApiServer::with(&Arc::new(Mutex::new(objects)));
        let connection = Connection::with_client(server.client(), PERMISSIONS);
        let read = async |nodes| node_sources(&connection, &operation, nodes).await.unwrap();
        assert_eq!(read(&names[7..8]).await[0].label, "n7");
        let one = server.sent_bytes();
        assert_eq!(read(&names).await.len(), names.len());
        assert!(server.sent_bytes() > 100 * one, "{one}");
    }

    #[tokio::test(start_paused = true)]
    async fn logs_are_opened_at_once_but_keep_their_order() {
        let server = ApiServer::start(|call| {
            let number: u64 = call.name().parse().unwrap();
            let code = if number == 7 { 404 } else { 200 };
            Reply::Later(Duration::from_millis(1000 - number), code, json!(number))
        });
        let connection = Connection::with_client(server.client(), PERMISSIONS);
        let sources = futures::stream::iter(0..100).map(|number: u64| Source {
            label: String::new(),
            prefix: String::new(),
            pod: number.to_string(),
            pod_uid: None,
            container: String::new(),
        });
        let mut logs = pin!(open_ahead(&connection, sources));
        for number in 0..100 {
            let (_, opened) = logs.next().await.unwrap();
            assert_eq!(opened.is_some(), number != 7);
            if let Some(mut log) = opened {
                let mut text = String::new();
                log.read_to_string(&mut text).await.unwrap();
                assert_eq!(text, number.to_string());
            }
        }
        assert_eq!(server.requests().len(), 100);
        assert_eq!(server.max_in_flight(), MAX_OPENED);
    }

    #[test]
    fn replaced_builder_pod_has_new_logs() {
        let [first, second] = ["1", "2"].map(|uid| {
            artifact_sources(&artifact(&json!({
                "phase": "Building", "builderPod": "my-abc", "builderPodUID": uid,
                "steps": [{"name": "prepare", "startedAt": at(0).to_string()}],
            })))
        });
        assert_ne!(first, second);
    }
}
