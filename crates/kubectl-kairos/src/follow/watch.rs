//! Watches an operation or a build until it finishes: as a live view on a terminal, and otherwise
//! as a log with one timestamped line per change.

use std::pin::pin;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use k8s_openapi::jiff::Timestamp;
use tokio::time::timeout;

use crate::cluster::connection::Connection;
use crate::cluster::find;
use crate::follow::poll::{Poll, Poller};
use crate::output::terminal::{self, LiveView, note, print};
use crate::output::text::Severity;
use crate::render::progress::{Verbosity, artifact_changes, changes, timestamped};
use crate::render::summary::{self, groups, omitted_control_plane};
use crate::render::view::{self, Footer, Screen, Viewport};
use crate::state::inventory::Inventory;
use crate::state::object::{Object, ObjectKind};
use crate::state::operation::{Kind, Operation};

/// Interval at which the live view is redrawn while a request is pending.
const REDRAW_INTERVAL: Duration = Duration::from_millis(500);
/// Shortest interval between two lists of the nodes.
const MIN_INVENTORY_INTERVAL: Duration = Duration::from_secs(3);
/// Each node lengthens that interval by this much, which bounds the load on a large cluster.
const INVENTORY_INTERVAL_PER_NODE: Duration = Duration::from_millis(100);

/// Watches the object until it finishes. The exit code shows whether it succeeded.
pub(crate) async fn watch(
    connection: &Connection,
    kind: ObjectKind,
    name: &str,
) -> anyhow::Result<ExitCode> {
    let poller = Poller::new(connection, kind, name);
    let hint = match kind {
        ObjectKind::Operation(_) => {
            let pause = connection.command(&format!("kubectl kairos pause {name}"));
            vec![
                "Ctrl-C only stops watching. To pause, run".to_owned(),
                pause,
            ]
        }
        ObjectKind::Artifact => vec!["Ctrl-C only stops watching".to_owned()],
    };
    let object = if let Some(live) = LiveView::open() {
        draw(connection, poller, live, &hint).await?
    } else {
        log(connection, poller, &hint.join(" ")).await?
    };
    if let Some(advice) = next_step(connection, &object) {
        note(&terminal::paragraph(&advice).join("\n"));
    }
    Ok(object.exit_code())
}

/// Returns what to do after a failed operation. A build says so in its own message.
pub(crate) fn next_step(connection: &Connection, object: &Object) -> Option<String> {
    let Object::Operation(operation) = object else {
        return None;
    };
    operation.advice(&retry_command(connection, operation))
}

/// Names the nodes that have left the image of a completed upgrade, and says what to do.
pub(crate) fn drift(
    connection: &Connection,
    operation: &Operation,
    inventory: &Inventory,
) -> Option<String> {
    summary::drift(
        operation,
        inventory.nodes(),
        &retry_command(connection, operation),
    )
}

fn retry_command(connection: &Connection, operation: &Operation) -> String {
    connection.command(&format!("kubectl kairos retry {}", operation.name()))
}

/// Prints each change as a line, followed by a summary. Returns the finished object.
async fn log(
    connection: &Connection,
    mut poller: Poller<'_>,
    hint: &str,
) -> anyhow::Result<Object> {
    let mut last: Option<Object> = None;
    loop {
        let object = poller.next().await?;
        if last.is_none() && !object.is_finished() {
            note(hint);
        }
        let now = Timestamp::now();
        let lines = match (&last, &object) {
            (Some(Object::Operation(last)), Object::Operation(operation)) => {
                changes(Some(last), operation, Verbosity::Steps, now)
            }
            (_, Object::Operation(operation)) => changes(None, operation, Verbosity::Steps, now),
            (Some(Object::Artifact(last)), Object::Artifact(artifact)) => {
                artifact_changes(Some(last), artifact)
            }
            (_, Object::Artifact(artifact)) => artifact_changes(None, artifact),
        };
        print(&timestamped(&lines, now))?;
        if object.is_finished() {
            print(&match &object {
                Object::Operation(operation) => summary(connection, operation).await,
                Object::Artifact(artifact) => artifact.warnings().collect(),
            })?;
            return Ok(object);
        }
        poller.ensure_progress(&object)?;
        last = Some(object);
    }
}

/// Returns the last lines of the log of a finished operation.
async fn summary(connection: &Connection, operation: &Operation) -> Vec<String> {
    let mut lines = groups(operation);
    // Not every user may list the nodes.
    if operation.kind == Kind::Upgrade
        && let Ok(inventory) = find::inventory(connection, operation).await
    {
        lines.extend(omitted_control_plane(operation, &inventory).map(str::to_owned));
        lines.extend(drift(connection, operation, &inventory));
    }
    lines
}

/// Redraws the live view until the object finishes, and leaves its last state on the screen.
async fn draw(
    connection: &Connection,
    mut poller: Poller<'_>,
    live: LiveView,
    hint: &[String],
) -> anyhow::Result<Object> {
    let mut object = poller.next().await?;
    let mut inventory = Inventory::default();
    let mut next_inventory = Instant::now();
    let hint = Footer {
        severity: Severity::Inactive,
        parts: hint,
    };
    let outage = Footer {
        severity: Severity::Warning,
        parts: &["The API server is unavailable. Retrying.".to_owned()],
    };
    let mut footer = hint;
    let result = loop {
        let problem = Vec::from_iter(poller.controller_problem().map(str::to_owned));
        let shown_footer = if problem.is_empty() {
            footer
        } else {
            Footer {
                severity: Severity::Warning,
                parts: &problem,
            }
        };
        let redraw = |inventory: &Inventory| {
            // The user may resize the terminal at any time.
            let screen = Screen {
                width: terminal::width(),
                height: terminal::height(),
            };
            live.draw(&view::frame(
                &object,
                inventory,
                shown_footer,
                screen,
                Timestamp::now(),
            ));
        };
        if let Object::Operation(operation) = &object
            && (operation.is_finished() || Instant::now() >= next_inventory)
        {
            let listing = find::inventory(connection, operation);
            // The view works without the nodes, which not every user may list.
            if let Ok(listed) = redrawing(listing, || redraw(&inventory)).await {
                inventory = listed;
            }
            let nodes = u32::try_from(inventory.len()).unwrap_or(u32::MAX);
            let interval = MIN_INVENTORY_INTERVAL.max(INVENTORY_INTERVAL_PER_NODE * nodes);
            next_inventory = Instant::now() + interval;
        }
        let progress = poller.ensure_progress(&object);
        if object.is_finished() || progress.is_err() {
            break progress;
        }
        match redrawing(poller.poll(), || redraw(&inventory)).await {
            Ok(Poll::Found(found)) => {
                object = found;
                footer = hint;
            }
            Ok(Poll::Unavailable(_)) => footer = outage,
            Err(error) => break Err(error),
        }
    };
    drop(live);
    let viewport = Viewport::Final {
        width: terminal::width(),
    };
    print(&view::render(
        &object,
        &inventory,
        viewport,
        Timestamp::now(),
    ))?;
    if let Object::Operation(operation) = &object
        && let Some(drift) = drift(connection, operation, &inventory)
    {
        print(&terminal::paragraph(&drift))?;
    }
    result.map(|()| object)
}

/// Awaits a request and calls `redraw` meanwhile, so that clocks keep running during an outage.
async fn redrawing<T>(request: impl Future<Output = T>, redraw: impl Fn()) -> T {
    let mut request = pin!(request);
    loop {
        redraw();
        if let Ok(response) = timeout(REDRAW_INTERVAL, &mut request).await {
            return response;
        }
    }
}

#[cfg(test)]
mod tests {
    use fake_apiserver::{ApiServer, Reply};
    use serde_json::json;

    use super::*;
    use crate::testing::{PERMISSIONS, completed_upgrade, connection_to, detected_node, operation};

    #[tokio::test]
    async fn summary_names_omitted_control_plane() {
        let workers = json!({"metadata": {}, "items": [{"metadata": {"name": "worker"}}]});
        for (status, is_named) in [("200 OK", true), ("403 Forbidden", false)] {
            let response = (status.to_owned(), workers.to_string());
            let connection = connection_to(PERMISSIONS, move |_, _| response.clone()).await;
            let mut upgrade = operation("Completed", &[]);
            upgrade.kind = Kind::Upgrade;
            let text = summary(&connection, &upgrade).await.concat();
            assert_eq!(text.contains("control plane has no Node"), is_named);
        }
    }

    #[tokio::test]
    async fn summary_names_drifted_node() {
        let nodes = json!({"metadata": {}, "items": [detected_node("a", "passive", None)]});
        let server = ApiServer::start(move |_| Reply::Json(200, nodes.clone()));
        let connection = Connection::with_client(server.client(), PERMISSIONS);
        let text = summary(&connection, &completed_upgrade()).await.concat();
        assert!(text.contains("a has booted another system"), "{text}");
    }
}
