//! `kubectl kairos status OPERATION`: shows an operation with each of its nodes.

use std::process::ExitCode;

use k8s_openapi::jiff::Timestamp;

use crate::connection::Connection;
use crate::find;
use crate::flags::ConnectionFlags;
use crate::operation::{Operation, age, node_message, node_state};
use crate::preview;
use crate::progress::missing_status;
use crate::rbac::Permissions;
use crate::terminal;
use crate::text::table;

/// RBAC permissions of the command.
pub(crate) const PERMISSIONS: Permissions = Permissions {
    command: "status",
    rules: &[
        ("nodeops.operator.kairos.io", "get"),
        ("nodeopupgrades.operator.kairos.io", "get"),
    ],
};

/// Arguments of `status`.
#[derive(Debug, clap::Args)]
pub(crate) struct StatusArguments {
    /// Name of the operation.
    operation: String,
    /// Follow the operation until it ends. The exit code shows whether it succeeded.
    #[arg(short, long)]
    watch: bool,
}

/// Returns one operation with each of its nodes: failed nodes first, then nodes being worked on.
/// `retry` is the command for another attempt.
fn details(operation: &Operation, retry: &str, now: Timestamp) -> Vec<String> {
    let mut head = vec![format!("{operation}: {}", operation.phase_label())];
    head.extend(operation.totals());
    let left = operation.unfinished_nodes();
    if operation.is_finished() && left > 0 {
        head.push(format!("{left} not started"));
    }
    head.extend(operation.progress(now));
    let mut lines = vec![head.join(", ")];
    let advice = operation.advice(retry);
    if advice.is_none() {
        lines.extend(operation.status.message.clone());
    }
    let created = operation.metadata.creation_timestamp.as_ref();
    let seconds = created.map_or(0, |created| now.duration_since(created.0).as_secs());
    lines.extend(missing_status(operation, seconds.unsigned_abs()));
    if let Some(preview) = &operation.status.preview {
        lines.push(String::new());
        lines.extend(preview::lines(preview));
    }
    let mut nodes: Vec<_> = operation.status.node_statuses.iter().collect();
    if !nodes.is_empty() {
        nodes.sort_by_key(|(_, node)| node_state(node).0);
        let rows = nodes.into_iter().map(|(name, node)| {
            let (severity, word) = node_state(node);
            let since = node.since.as_ref().or(node.last_updated.as_ref());
            let message = node_message(node).to_owned();
            vec![
                name.clone(),
                severity.paint(&word),
                age(since, now),
                message,
            ]
        });
        lines.push(String::new());
        lines.extend(table(&["NODE", "STATE", "SINCE", "MESSAGE"], rows));
    }
    if let Some(advice) = advice {
        lines.extend([String::new(), advice]);
    }
    lines
}

/// Prints the state of an operation.
pub(crate) async fn run(
    flags: &ConnectionFlags,
    arguments: &StatusArguments,
) -> anyhow::Result<ExitCode> {
    let connection = Connection::open(flags, PERMISSIONS).await?;
    let operation = find::operation(&connection, &arguments.operation).await?;
    if arguments.watch {
        return super::upgrade::follow(&connection, operation.kind, operation.name()).await;
    }
    let retry = connection.command(&format!("kubectl kairos retry {}", operation.name()));
    terminal::print(&details(&operation, &retry, Timestamp::now()))?;
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use api_types::nodeopupgrade::NodeOpUpgradeStatus;
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    use super::*;
    use crate::testing::{at, node, operation, plain};

    fn running_operation() -> Operation {
        let nodes = [
            ("control-1".to_owned(), node("Completed", "")),
            ("worker-1".to_owned(), node("Waiting", "")),
            (
                "worker-2".to_owned(),
                node("Draining", "1 Pod waits for its budget team/web"),
            ),
            (
                "worker-3".to_owned(),
                node("Failed", "command exited with 7"),
            ),
        ];
        let mut operation = operation("Running", &nodes);
        operation.status.start_time = Some(Time(at(10)));
        operation.status.message = Some("2 nodes are left".to_owned());
        operation
    }

    #[test]
    fn a_failed_operation_shows_each_message_once_and_how_to_go_on() {
        let nodes = [
            ("control-1".to_owned(), node("Completed", "")),
            ("worker-1".to_owned(), node("Failed", "it did not boot")),
        ];
        let mut operation = operation("Failed", &nodes);
        operation.status.summary.get_or_insert_default().total = 4;
        operation.status.message = Some("worker-1: it did not boot".to_owned());
        let shown =
            |operation: &Operation| plain(&details(operation, "kubectl kairos retry op", at(610)));
        insta::assert_snapshot!(shown(&operation), @r"
        nodeop/op: Failed, 1 of 4 nodes done, 1 failed, 2 not started

        NODE        STATE       SINCE   MESSAGE
        worker-1    Failed      9m10s   it did not boot
        control-1   Completed   9m10s   -

        to retry the nodes that did not succeed: kubectl kairos retry op
        ");

        // Without a failed node, only the message says why.
        operation.status.node_statuses.clear();
        operation.status.summary.get_or_insert_default().failed = 0;
        operation.status.message = Some("the backup failed".to_owned());
        assert!(shown(&operation).ends_with("\n\nthe backup failed"));
    }

    #[test]
    fn an_operation_without_a_status_names_no_number_of_nodes() {
        let mut operation = running_operation();
        operation.status = NodeOpUpgradeStatus::default();
        let shown = plain(&details(&operation, "", at(610)));
        assert!(
            shown.starts_with("nodeop/op: New, its nodes are not known yet"),
            "{shown}"
        );
    }

    #[test]
    fn one_operation_shows_its_nodes_and_failures_come_first() {
        insta::assert_snapshot!(plain(&details(&running_operation(), "", at(610))));
    }
}
