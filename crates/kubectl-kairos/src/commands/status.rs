//! `kubectl kairos status [NAME]`: shows one operation or build in detail, or all of them.

use std::process::ExitCode;

use anyhow::Context as _;
use api_types::names::LABEL_NODEOPUPGRADE;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use crate::cluster::connection::Connection;
use crate::cluster::find;
use crate::cluster::nodes;
use crate::cluster::rbac::Permissions;
use crate::cluster::upgrades;
use crate::flags::ConnectionFlags;
use crate::follow::poll::CONTROLLER_DELAY;
use crate::follow::watch::{drift, next_step, watch};
use crate::output::terminal::{self, note, print};
use crate::output::text::Wrap;
use crate::render::overview;
use crate::render::view::{self, Viewport};
use crate::state::controller::Controller;
use crate::state::inventory::Inventory;
use crate::state::object::{Object, ObjectKind, Scope};

/// RBAC permissions of the command with a name. Listing nodes and Deployments is optional.
pub(crate) const PERMISSIONS: Permissions = Permissions {
    command: "status",
    rules: &[
        ("nodeops.operator.kairos.io", "get"),
        ("nodeopupgrades.operator.kairos.io", "get list"),
        ("nodeconfigs.operator.kairos.io", "get list"),
        ("osartifacts.build.kairos.io", "get"),
    ],
};

/// RBAC permissions of the command without a name.
pub(crate) const OVERVIEW_PERMISSIONS: Permissions = Permissions {
    command: "status-overview",
    rules: &[
        ("nodeops.operator.kairos.io", "list"),
        ("nodeopupgrades.operator.kairos.io", "list"),
        ("nodeconfigs.operator.kairos.io", "list"),
        ("osartifacts.build.kairos.io", "list"),
        ("nodes", "list"),
    ],
};

/// Arguments of `status`.
#[derive(Debug, clap::Args)]
pub(crate) struct StatusArguments {
    /// A NodeOpUpgrade, NodeConfig, NodeOp or OSArtifact, as NAME or KIND/NAME. Without it, all are
    /// listed.
    #[arg(value_name = "NAME")]
    object: Option<String>,
    /// Watch until it finishes, and exit with 1 if it fails. Without NAME, watches the only
    /// running operation, or else the only upgrade.
    #[arg(short, long, conflicts_with = "all_namespaces")]
    watch: bool,
    /// List the operations and builds of all namespaces.
    #[arg(short = 'A', long, conflicts_with = "object")]
    all_namespaces: bool,
    /// Print the object as JSON. Without NAME, prints the objects in `items`, and the versions and
    /// states of the nodes in `nodes`.
    #[arg(short, long, value_parser = ["json"], conflicts_with = "watch")]
    output: Option<String>,
}

/// Prints the status. Exits with 1 for a failed build, and with `--watch` for a failed operation.
pub(crate) async fn run(
    flags: &ConnectionFlags,
    arguments: &StatusArguments,
) -> anyhow::Result<ExitCode> {
    if arguments.object.is_none() && !arguments.watch {
        let connection = Connection::open(flags, OVERVIEW_PERMISSIONS).await?;
        let scope = if arguments.all_namespaces {
            Scope::Cluster
        } else {
            Scope::Namespace
        };
        if arguments.output.is_some() {
            return print_overview_as_json(&connection, scope).await;
        }
        return print_overview(&connection, scope).await;
    }
    let (connection, name) = upgrades::named_or_only(
        flags,
        PERMISSIONS,
        arguments.object.as_deref(),
        upgrades::Subject::Running,
    )
    .await?;
    let object = find::readable_parts(&connection, &name, ObjectKind::ALL).await?;
    if arguments.watch {
        return watch(&connection, object.kind(), object.name()).await;
    }
    if arguments.output.is_some() {
        let stored = find::unparsed(&connection, object.kind(), object.name()).await?;
        let stored = stored.with_context(|| format!("{object} was deleted"))?;
        print(&[serde_json::to_string_pretty(&stored)?])?;
        return Ok(match &object {
            Object::Operation(_) => ExitCode::SUCCESS,
            Object::Artifact(artifact) => artifact.exit_code(),
        });
    }
    let (inventory, exit_code) = match &object {
        Object::Operation(operation) => {
            // The status is useful without the nodes, which not every user may list.
            let inventory = find::inventory(&connection, operation).await;
            (inventory.unwrap_or_default(), ExitCode::SUCCESS)
        }
        Object::Artifact(artifact) => (Inventory::default(), artifact.exit_code()),
    };
    let viewport = if terminal::is_interactive() {
        Viewport::Terminal {
            width: terminal::width(),
        }
    } else {
        Viewport::Pipe
    };
    let now = Timestamp::now();
    let mut lines = view::render(&object, &inventory, viewport, now);
    let drift = match &object {
        Object::Operation(operation) => drift(&connection, operation, &inventory),
        Object::Artifact(_) => None,
    };
    if let Some(advice) = drift.or_else(|| next_step(&connection, &object)) {
        lines.push(String::new());
        lines.extend(terminal::paragraph(&advice));
    }
    print(&lines)?;
    if let Some(problem) = object.unreadable() {
        note(&format!("warning: {problem}"));
    }
    let created = object.metadata().creation_timestamp.as_ref();
    let age = created.map(|created| now.duration_since(created.0).unsigned_abs());
    let late = if age >= Some(CONTROLLER_DELAY) {
        Controller::awaited_by(&object)
    } else {
        None
    };
    if let Some(problem) = find::controller_problem(&connection, &object, late).await {
        note(&terminal::paragraph(&format!("warning: {problem}")).join("\n"));
    }
    Ok(exit_code)
}

/// Prints nothing if a list fails, because a script would take a part for the whole.
async fn print_overview_as_json(connection: &Connection, scope: Scope) -> anyhow::Result<ExitCode> {
    let listing = find::list_all(connection, scope).await;
    if let Some(error) = listing.error {
        return Err(error);
    }
    let mut items: Vec<_> = listing.objects.into_iter().map(|(_, item)| item).collect();
    // As in the table, an upgrade stands for its NodeOps.
    items.retain(|item| {
        !item.labels().contains_key(LABEL_NODEOPUPGRADE)
            || item.metadata.deletion_timestamp.is_some()
    });
    let nodes: Vec<Value> = nodes::all(connection)
        .await?
        .iter()
        .map(overview::node_as_json)
        .collect();
    print(&[format!("{:#}", json!({"items": items, "nodes": nodes}))])?;
    Ok(ExitCode::SUCCESS)
}

/// Prints all operations and builds, and the versions that the nodes run. If a list fails, prints
/// the others before it returns the error.
async fn print_overview(connection: &Connection, scope: Scope) -> anyhow::Result<ExitCode> {
    let wrap = terminal::is_interactive().then(|| Wrap {
        width: terminal::width(),
        max_lines: Some(2),
    });
    let (listing, nodes) = tokio::join!(find::list_all(connection, scope), nodes::all(connection));
    let objects: Vec<Object> = listing
        .objects
        .into_iter()
        .map(|(kind, object)| Object::new(kind, object))
        .collect();
    if !objects.is_empty() {
        print(&overview::objects(&objects, scope, wrap, Timestamp::now()))?;
        print(&[String::new()])?;
    } else if listing.error.is_none() {
        note(&match scope {
            Scope::Cluster => "No operations or builds found.\n".to_owned(),
            Scope::Namespace => format!(
                "No operations or builds found in namespace {}. Add -A for all namespaces.\n",
                connection.namespace()
            ),
        });
    }
    let nodes = nodes?;
    print(&overview::versions(&nodes, wrap))?;
    print(&overview::next_boots(&nodes))?;
    print(&overview::fallbacks(&nodes))?;
    listing.error.map_or(Ok(ExitCode::SUCCESS), Err)
}
