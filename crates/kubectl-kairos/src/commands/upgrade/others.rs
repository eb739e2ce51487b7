//! Keeps `upgrade` from creating a second upgrade by accident. The second upgrade would ignore the
//! pause, the maintenance windows and the health checks of the first.

use anyhow::ensure;
use kube::ResourceExt as _;
use kube::api::DynamicObject;
use serde_json::Value;

use super::UpgradeArguments;
use crate::cluster::connection::Connection;
use crate::cluster::explain::if_accessible;
use crate::cluster::{find, upgrades};
use crate::manifest::selector;
use crate::output::text::shell_words;
use crate::state::gitops;
use crate::state::object::{Object, ObjectKind, Scope};
use crate::state::operation::Kind;
use crate::state::spec::OperationSpec;

/// Maximum number of upgrades in the error. A cluster may have one for each past version.
const MAX_SHOWN: usize = 5;

/// Fails if an upgrade may select the same nodes as this `nodeSelector`. A new `--name` asks for a
/// separate upgrade. But if an upgrade in another namespace has that name, the user has more likely
/// forgotten `--namespace`.
pub(super) async fn ensure_none(
    connection: &Connection,
    arguments: &UpgradeArguments,
    node_selector: &Value,
) -> anyhow::Result<()> {
    let mut others = upgrades::list(connection, Scope::Cluster).await?;
    others.retain(|other| {
        let spec = OperationSpec::from_object(other);
        selector::may_overlap(node_selector, &spec.node_selector)
    });
    if let Some(name) = &arguments.name {
        others.retain(|other| other.name_any() == *name);
    }
    let mut lines = Vec::new();
    for other in others.iter().take(MAX_SHOWN) {
        lines.push(advice(connection, arguments, other).await?);
    }
    if others.len() > MAX_SHOWN {
        lines.push(format!("and {} more", others.len() - MAX_SHOWN));
    }
    let alternative = if arguments.is_latest() {
        ""
    } else {
        "\nTo create a separate upgrade, without the windows and checks of any other, choose a new \
         --name."
    };
    ensure!(
        others.is_empty(),
        "another upgrade may select the same nodes. Nothing was created.\n  {}{alternative}",
        lines.join("\n  ")
    );
    Ok(())
}

/// Fails if another kind of operation has the name of a new upgrade or NodeConfig, because each
/// gives its name to its NodeOp. If the user may not read that kind, the controller reports it.
pub(crate) async fn ensure_free_name(
    connection: &Connection,
    kind: Kind,
    name: &str,
) -> anyhow::Result<()> {
    for &other in ObjectKind::OPERATIONS {
        if other != ObjectKind::Operation(kind)
            && let Some(Some(found)) = if_accessible(find::unparsed(connection, other, name).await)?
        {
            let found = Object::new(other, found).into_operation()?;
            ensure!(
                found.has_parent(kind) || found.metadata.deletion_timestamp.is_some(),
                "{found} exists, and a {} cannot share its name. Nothing was created. Choose \
                 another name.",
                kind.resource()
            );
        }
    }
    Ok(())
}

/// Returns how to give the image to the other upgrade.
async fn advice(
    connection: &Connection,
    arguments: &UpgradeArguments,
    other: &DynamicObject,
) -> anyhow::Result<String> {
    let name = other.name_any();
    let namespace = other.namespace().unwrap_or_default();
    let artifact_namespace = arguments
        .artifact_namespace
        .as_deref()
        .unwrap_or(connection.namespace());
    let connection = connection.in_namespace(&namespace);
    // If the user may list upgrades but not get them, fall back to the listed metadata.
    let metadata = find::metadata(&connection, Kind::Upgrade, &name).await;
    if let Some(tool) = gitops::tool(metadata.as_ref().unwrap_or(&other.metadata))
        && !arguments.preview
    {
        return Ok(format!(
            "{namespace}/{name}: {tool} manages it. Edit its manifest in Git."
        ));
    }
    let mut words = vec!["kubectl", "kairos", "upgrade"];
    words.extend(arguments.image.as_deref());
    words.extend(arguments.is_latest().then_some("--latest"));
    words.extend(["--name", &name]);
    if arguments.artifact_name()?.is_some() && artifact_namespace != namespace {
        words.extend(["--artifact-namespace", artifact_namespace]);
    }
    // Without these flags, the command would upgrade nodes that the user has not asked for.
    if let Some(selector) = &arguments.rollout.set.selector {
        words.extend(["--selector", selector]);
    }
    if arguments.preview {
        words.push("--preview");
    }
    if arguments.dry_run.is_set() {
        words.push("--dry-run=client");
    }
    words.extend(arguments.latest.registry_args());
    let command = connection.command(&shell_words(words));
    let caveat = match arguments.rollout.set.selector {
        Some(_) if !arguments.preview => " It then keeps that selector for later images.",
        _ => "",
    };
    Ok(format!(
        "{namespace}/{name}: To use it, run {command}.{caveat}"
    ))
}
