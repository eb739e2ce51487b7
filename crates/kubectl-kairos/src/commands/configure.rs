//! `kubectl kairos configure NAME -f FILE`: stores a cloud config in a Secret, creates or edits the
//! NodeConfig that names this Secret, and watches it. Nothing here prints the cloud config.

mod secret;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{bail, ensure};
use api_types::NodeConfig;
use api_types::nodeconfig::MAX_NAME_LENGTH;
use kairos_host::cloud_config::{self, Rejection};
use kube::ResourceExt as _;
use operator_runtime::merge_patch::difference;
use serde_json::{Value, json};

use crate::cluster::connection::Connection;
use crate::cluster::nodes;
use crate::cluster::rbac::Permissions;
use crate::cluster::{find, upgrades};
use crate::commands::upgrade::{edit, others};
use crate::files;
use crate::flags::{ConnectionFlags, DryRunFlags, RolloutEditFlags, name_of_at_most};
use crate::follow::poll::Follower;
use crate::follow::watch::watch;
use crate::manifest::{manifest, selector};
use crate::output::terminal::{note, print};
use crate::render::progress::Verbosity;
use crate::state::gitops;
use crate::state::object::{ObjectKind, Scope};
use crate::state::operation::{Kind, Operation};
use crate::state::spec::OperationSpec;

use secret::ConfigSecret;

/// RBAC permissions of the command. Listing nodes is optional.
pub(crate) const PERMISSIONS: Permissions = Permissions {
    command: "configure",
    rules: &[
        ("nodeconfigs.operator.kairos.io", "create get list patch"),
        ("nodeops.operator.kairos.io", "get list"),
        ("secrets", "create delete patch"),
    ],
};

/// The limit of a Secret.
const MAX_BYTES: usize = 1 << 20;

/// Arguments of `configure`.
#[derive(Debug, clap::Args)]
pub(crate) struct ConfigureArguments {
    /// The NodeConfig to create or edit. Its file on the nodes is `/oem/91_NAME.yaml`.
    #[arg(value_name = "NAME", value_parser = config_name)]
    config: String,
    /// The cloud config, of at most 1 MiB, or - for standard input.
    #[arg(short, long, value_name = "FILE")]
    filename: PathBuf,
    /// Return immediately. `kubectl kairos status NAME --watch` watches the rollout later.
    #[arg(long)]
    detach: bool,
    #[command(flatten)]
    dry_run: DryRunFlags,
    // A heading applies to the flags that follow it.
    #[command(flatten, next_help_heading = "Rollout")]
    rollout: RolloutEditFlags,
}

fn config_name(text: &str) -> anyhow::Result<String> {
    let name = text.strip_prefix("nodeconfig/").unwrap_or(text);
    name_of_at_most(MAX_NAME_LENGTH, name)
}

/// Reads the cloud config, and fails for a mistake that every node would reject. Only a node's own
/// kairos-agent knows its keys and their types.
fn read_cloud_config(path: &Path) -> anyhow::Result<String> {
    // YAML reads both line ends alike, so a checkout on Windows must not reboot the nodes.
    let text = files::read_text_or_stdin(path)?.replace("\r\n", "\n");
    ensure!(
        text.len() <= MAX_BYTES,
        "the cloud config is larger than 1 MiB, the limit of a Secret. Nothing was changed."
    );
    if let Err(Rejection { cause, next_step }) = cloud_config::check_for_boot(&text) {
        bail!("the cloud config {cause}. Nothing was changed. {next_step}");
    }
    Ok(text)
}

/// Returns the fields of the spec that the arguments set. A null value removes the field.
fn requested_fields(
    arguments: &ConfigureArguments,
    secret: &ConfigSecret<'_>,
) -> anyhow::Result<Value> {
    let source = json!({"cloudConfigRef": {"name": secret.name()}});
    let mut fields = arguments.rollout.with_fields(source)?;
    fields["cloudConfig"] = Value::Null;
    Ok(fields)
}

fn node_config(name: &str, spec: &Value, namespace: Option<&str>) -> Value {
    let metadata = json!({"name": name, "namespace": namespace});
    manifest::<NodeConfig>(json!({"metadata": metadata, "spec": spec}))
}

/// Creates or edits the NodeConfig, and watches it until it finishes.
pub(crate) async fn run(
    flags: &ConnectionFlags,
    arguments: &ConfigureArguments,
) -> anyhow::Result<ExitCode> {
    let name = arguments.config.as_str();
    let text = read_cloud_config(&arguments.filename)?;
    let secret = ConfigSecret::new(name, &text);
    let requested = requested_fields(arguments, &secret)?;
    let manifest = node_config(name, &requested, flags.namespace());
    if arguments.dry_run.print(&manifest)? {
        note(
            "This manifest is for a new NodeConfig. It lacks the Secret, and the settings of an \
             existing NodeConfig.",
        );
        return Ok(ExitCode::SUCCESS);
    }
    let connection = Connection::open(flags, PERMISSIONS).await?;
    print(&apply(&connection, name, &secret, &requested).await?)?;
    if arguments.detach {
        return Ok(ExitCode::SUCCESS);
    }
    await_rollout(&connection, name).await?;
    watch(&connection, ObjectKind::CONFIG, name).await
}

/// Waits until the current spec has a NodeOp or a result. Before that, the status may show the
/// previous content, which may be about to complete.
async fn await_rollout(connection: &Connection, name: &str) -> anyhow::Result<()> {
    let mut follower = Follower::new(connection, Kind::Config, name, Verbosity::Silent);
    let mut shown = String::new();
    loop {
        let config = follower.next().await?;
        if config.status.observed_generation < config.metadata.generation {
            continue;
        }
        if config.status.node_op_name.is_some() || config.is_finished() {
            return Ok(());
        }
        // The previous NodeOp may need minutes to release its nodes.
        if config.message() != shown {
            config.message().clone_into(&mut shown);
            note(&shown);
        }
    }
}

/// Writes the Secret and the NodeConfig, and returns the lines that say what has changed.
async fn apply(
    connection: &Connection,
    name: &str,
    secret: &ConfigSecret<'_>,
    requested: &Value,
) -> anyhow::Result<Vec<String>> {
    let existing = find_config(connection, name, requested).await?;
    let before = existing.as_ref().map(|config| &config.spec.stored);
    let spec = edit::edited_spec(before.unwrap_or(&Value::Null), requested);
    // A NodeConfig must not name a Secret that the user turns out not to be allowed to create.
    secret.apply(connection, None).await?;
    let written = async {
        let (outcome, uid) = write(connection, name, existing.as_ref(), &spec.stored).await?;
        secret.apply(connection, uid.as_deref()).await?;
        anyhow::Ok(outcome)
    };
    let outcome = written.await;
    let unused = match outcome {
        Ok(_) => existing
            .as_ref()
            .and_then(|config| config.spec.cloud_config_ref.clone())
            .map(|secret| secret.name),
        Err(_) => Some(secret.name()),
    };
    if let Some(unused) = unused {
        secret::release(connection, name, &unused).await;
    }

    let mut lines = vec![format!("nodeconfig/{name} {}", outcome?)];
    let mut details =
        before.map_or_else(Vec::new, |before| edit::differences(before, &spec.stored));
    let nodes = nodes::all(connection).await.ok();
    details.push(edit::selection(&spec, nodes.as_deref()));
    if spec.paused {
        let resume = connection.command(&format!("kubectl kairos resume {name}"));
        details.push(format!("It stays paused. To continue, run {resume}."));
    }
    lines.extend(details.iter().map(|line| format!("  {line}")));
    Ok(lines)
}

/// Returns the NodeConfig to edit, or `None` if one may be created.
async fn find_config(
    connection: &Connection,
    name: &str,
    requested: &Value,
) -> anyhow::Result<Option<Operation>> {
    if let Some(config) = find::by_kind(connection, ObjectKind::CONFIG, name).await? {
        ensure!(
            config.metadata().deletion_timestamp.is_none(),
            "{config} is being deleted. Run this command again when it is gone."
        );
        let config = config.into_operation()?;
        let metadata = find::metadata(connection, Kind::Config, name).await?;
        gitops::ensure_unmanaged(&config, &metadata, "Edit its manifest in Git instead.")?;
        return Ok(Some(config));
    }
    // After a forgotten --namespace, the file would reach the nodes that the other selector omits.
    for other in upgrades::list_kind(connection, Kind::Config, Scope::Cluster).await? {
        let theirs = OperationSpec::from_object(&other).node_selector;
        ensure!(
            other.name_any() != name || !selector::may_overlap(&requested["nodeSelector"], &theirs),
            "nodeconfig/{name} exists in another namespace. Nothing was created. To edit it, add \
             --namespace {}. Otherwise, choose another name.",
            other.namespace().unwrap_or_default()
        );
    }
    others::ensure_free_name(connection, Kind::Config, name).await?;
    Ok(None)
}

/// Gives the NodeConfig this spec. Returns what has happened, and the UID of the NodeConfig.
async fn write(
    connection: &Connection,
    name: &str,
    existing: Option<&Operation>,
    spec: &Value,
) -> anyhow::Result<(&'static str, Option<String>)> {
    let Some(config) = existing else {
        let manifest = node_config(name, spec, None);
        let created = connection.create::<NodeConfig>(&manifest).await?;
        return Ok(("created", created.metadata.uid));
    };
    let uid = config.metadata.uid.clone();
    let Some(patch) = difference(&config.spec.stored, spec) else {
        return Ok(("unchanged", uid));
    };
    let patch = json!({"metadata": {"uid": uid}, "spec": patch});
    connection.patch(config, &patch).await?;
    Ok(("edited", uid))
}
