//! `kubectl kairos logs NAME [NODE|STEP]`: prints the logs of an operation or a build.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::{bail, ensure};
use futures::channel::mpsc;
use futures::{SinkExt as _, StreamExt as _, TryStreamExt as _};

use crate::cluster::connection::Connection;
use crate::cluster::find;
use crate::cluster::rbac::Permissions;
use crate::cluster::upgrades;
use crate::flags::ConnectionFlags;
use crate::follow::pod_logs::{self, Outcome, Source};
use crate::follow::poll::Poller;
use crate::output::terminal::note;
use crate::render::progress::artifact_changes;
use crate::state::object::{Object, ObjectKind};

/// RBAC permissions of the command.
pub(crate) const PERMISSIONS: Permissions = Permissions {
    command: "logs",
    rules: &[
        ("nodeops.operator.kairos.io", "get"),
        ("nodeopupgrades.operator.kairos.io", "get list"),
        ("nodeconfigs.operator.kairos.io", "get list"),
        ("osartifacts.build.kairos.io", "get"),
        ("pods", "list"),
        ("pods/log", "get"),
    ],
};

/// Maximum number of node logs that are followed at once. The others wait.
const MAX_STREAMS: usize = 50;

/// Arguments of `logs`.
#[derive(Debug, clap::Args)]
pub(crate) struct LogsArguments {
    /// A NodeOpUpgrade, NodeConfig, NodeOp or OSArtifact, as NAME or KIND/NAME. Defaults to the
    /// only running operation, or else the only upgrade.
    #[arg(value_name = "NAME")]
    object: Option<String>,
    /// Print only the log of this node, or of this step of a build.
    #[arg(value_name = "NODE|STEP")]
    node: Option<String>,
    /// Stream the logs until it finishes, and exit with 1 if it fails.
    #[arg(short, long)]
    follow: bool,
}

/// Prints the logs. Exits with 1 if a log cannot be read, if the build has failed, or with
/// `--follow` if the operation fails.
pub(crate) async fn run(
    flags: &ConnectionFlags,
    arguments: &LogsArguments,
) -> anyhow::Result<ExitCode> {
    let (connection, name) = upgrades::named_or_only(
        flags,
        PERMISSIONS,
        arguments.object.as_deref(),
        upgrades::Subject::Running,
    )
    .await?;
    let object = find::object(&connection, &name, ObjectKind::ALL).await?;
    let streams = match &object {
        Object::Operation(_) => MAX_STREAMS,
        // Steps run one after the other, and their logs should read that way.
        Object::Artifact(_) => 1,
    };
    let (sender, receiver) = mpsc::channel(streams);
    let printing = async {
        if !arguments.follow {
            return pod_logs::print_in_order(&connection, receiver).await;
        }
        receiver
            .map(async |source| pod_logs::follow(&connection, &source).await)
            .buffer_unordered(streams)
            .try_collect::<Vec<Outcome>>()
            .await
    };
    let discovering = discover(&connection, object, arguments, sender);
    let (object, outcomes) = tokio::try_join!(discovering, printing)?;
    if let Object::Artifact(artifact) = &object
        && artifact.has_failed()
    {
        bail!("{artifact} failed: {}", artifact.message());
    }
    if outcomes.is_empty() {
        if let (Object::Artifact(_), Some(step)) = (&object, &arguments.node) {
            let sources = pod_logs::sources(&connection, &object).await?;
            let steps: Vec<String> = sources.into_iter().map(|source| source.label).collect();
            let steps = steps.join(", ");
            ensure!(
                steps.is_empty(),
                "{object} has no logs for {step}. Its steps so far: {steps}."
            );
        }
        let status = connection.command(&format!("kubectl kairos status {object}"));
        let filter = arguments.node.as_ref().map(|name| format!(" for {name}"));
        bail!(
            "{object} has no logs{}: no command has started, or its Pod was deleted. See \
             {status}.",
            filter.unwrap_or_default()
        );
    }
    if outcomes.iter().all(|outcome| *outcome == Outcome::Empty) {
        note(&format!("the logs of {object} are empty"));
    }
    Ok(if outcomes.contains(&Outcome::Unreadable) {
        ExitCode::FAILURE
    } else if arguments.follow {
        object.exit_code()
    } else {
        ExitCode::SUCCESS
    })
}

/// Sends each requested log source to `sender` once. With `--follow`, continues until the object
/// finishes. Returns the last state of the object.
async fn discover(
    connection: &Connection,
    mut object: Object,
    arguments: &LogsArguments,
    mut sender: mpsc::Sender<Source>,
) -> anyhow::Result<Object> {
    let name = object.name().to_owned();
    let mut poller = Poller::new(connection, object.kind(), &name);
    let mut sent = BTreeSet::new();
    let mut last_wait = None;
    let mut sources = pod_logs::sources(connection, &object).await?;
    loop {
        for source in sources {
            let is_wanted = arguments
                .node
                .as_ref()
                .is_none_or(|name| *name == source.label);
            if is_wanted && sent.insert(source.clone()) {
                sender.send(source).await?;
            }
        }
        if !arguments.follow || object.is_finished() {
            return Ok(object);
        }
        poller.ensure_progress(&object)?;
        // A step that cannot start has no log, so print the status of the build instead.
        if let Object::Artifact(artifact) = &object
            && artifact.is_waiting()
        {
            for line in artifact_changes(last_wait.as_deref(), artifact) {
                note(&line);
            }
            last_wait = Some(artifact.clone());
        }
        object = poller.next().await?;
        sources = match pod_logs::sources(connection, &object).await {
            // The API server may be restarting. The next round lists the Pods again.
            Err(_) if !object.is_finished() => Vec::new(),
            sources => sources?,
        };
    }
}
