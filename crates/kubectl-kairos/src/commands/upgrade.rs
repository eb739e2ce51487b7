//! `kubectl kairos upgrade IMAGE`: upgrades nodes and watches the upgrade.

pub(crate) mod from_build;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow};
use api_types::conditions::reasons;
use api_types::rollout::Preview;
use api_types::{NodeOp, NodeOpUpgrade};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::api::DynamicObject;
use kube::{Api, Resource as _, ResourceExt as _};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::build::manifest::manifest;
use crate::build::rbac::Permissions;
use crate::build::selector;
use crate::client::connection::Connection;
use crate::client::find;
use crate::client::follow::Follower;
use crate::client::watch::watch;
use crate::flags::{ConnectionFlags, DryRunFlags, PullFlags, RolloutFlags};
use crate::output::terminal;
use crate::output::text::duration;
use crate::render::preview;
use crate::render::progress::Verbosity;
use crate::state::object::ObjectKind;
use crate::state::operation::{Kind, Operation};

/// RBAC permissions of the command.
pub(crate) const PERMISSIONS: Permissions = Permissions {
    command: "upgrade",
    rules: &[("nodeopupgrades.operator.kairos.io", "create get")],
};

/// RBAC permissions of the command with `--preview`.
pub(crate) const PREVIEW_PERMISSIONS: Permissions = Permissions {
    command: "upgrade-preview",
    rules: &[
        ("nodeopupgrades.operator.kairos.io", "create delete get"),
        ("nodeops.operator.kairos.io", "create get"),
    ],
};

/// Time to wait for the preview, for which the controller reads all Pods of the cluster.
const MAX_PREVIEW_TIME: Duration = Duration::from_mins(5);

/// Time for the preflight to start on its nodes, and for its result to arrive.
const MAX_PREFLIGHT_DELAY: Duration = Duration::from_mins(1);

/// How long pulls may keep failing on nodes that have a copy of the image. The nodeop-controller
/// turns to those copies after a minute.
const MAX_PULL_FAILURE: Duration = Duration::from_secs(90);

/// Arguments of `upgrade`.
#[derive(Debug, clap::Args)]
#[allow(clippy::struct_excessive_bools, reason = "each is a switch")]
pub(crate) struct UpgradeArguments {
    /// The Kairos image to upgrade to, such as
    /// quay.io/kairos/hadron:v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1. Or
    /// osartifact/NAME, to wait for that build and upgrade to the digest that it has pushed.
    image: String,
    #[command(flatten)]
    rollout: RolloutFlags,
    #[command(flatten)]
    pull: PullFlags,
    /// Also upgrade the recovery system, once the active system of all nodes is verified.
    #[arg(long)]
    recovery: bool,
    /// Also upgrade matching nodes that join later, for as long as the upgrade exists.
    #[arg(long, conflicts_with = "preview")]
    include_new_nodes: bool,
    /// Also upgrade nodes that already run the image.
    #[arg(long)]
    force: bool,
    /// Show the node order and any blockers without upgrading. One node of each group then pulls
    /// the image and runs the preflight check.
    #[arg(long, conflicts_with = "detach")]
    preview: bool,
    /// With --preview, skip the preflight check, so that no node pulls the image.
    #[arg(long, requires = "preview")]
    no_preflight: bool,
    /// Name of the NodeOpUpgrade.
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Return immediately. `kubectl kairos status NAME --watch` watches the upgrade later.
    #[arg(long)]
    detach: bool,
    #[command(flatten)]
    dry_run: DryRunFlags,
}

/// Returns the NodeOpUpgrade for these arguments, as users would write it.
pub(crate) fn node_op_upgrade(
    arguments: &UpgradeArguments,
    namespace: Option<&str>,
) -> anyhow::Result<Value> {
    let spec = json!({
        "image": arguments.image,
        "imagePullSecrets": arguments.pull.secrets(),
        "nodeSelector": arguments.rollout.selector.as_deref().map(selector::parse).transpose()?,
        "concurrency": arguments.rollout.concurrency().unwrap_or(IntOrString::Int(1)),
        "stopOnFailure": arguments.rollout.stop_on_failure,
        "upgradeRecovery": arguments.recovery.then_some(true),
        "includeNewNodes": arguments.include_new_nodes.then_some(true),
        "force": arguments.force.then_some(true),
        "paused": arguments.preview.then_some(true),
    });
    // If the plugin is killed, the preview is left behind and must not be mistaken for a paused
    // upgrade.
    let prefix = if arguments.preview {
        "preview-"
    } else {
        "upgrade-"
    };
    let metadata = json!({
        "name": arguments.name,
        "generateName": arguments.name.is_none().then_some(prefix),
        "namespace": namespace,
    });
    let fields = json!({"metadata": metadata, "spec": spec});
    Ok(manifest::<NodeOpUpgrade>(fields))
}

/// Creates the upgrade and watches it until it finishes.
pub(crate) async fn run(
    flags: &ConnectionFlags,
    arguments: &UpgradeArguments,
) -> anyhow::Result<ExitCode> {
    let mut manifest = node_op_upgrade(arguments, flags.namespace.as_deref())?;
    if let Some(name) = from_build::artifact_name(&arguments.image) {
        let connection = Connection::open(flags, from_build::PERMISSIONS).await?;
        manifest["spec"]["image"] = json!(from_build::pushed_image(&connection, name).await?);
    }
    if arguments.dry_run.print(&manifest)? {
        return Ok(ExitCode::SUCCESS);
    }
    if arguments.preview {
        return show_preview(flags, &manifest, !arguments.no_preflight).await;
    }
    let connection = Connection::open(flags, PERMISSIONS).await?;
    let created = connection.create::<NodeOpUpgrade>(&manifest).await?;
    let name = created.name_any();
    terminal::print(&[format!("nodeopupgrade/{name} created")])?;
    if arguments.detach {
        return Ok(ExitCode::SUCCESS);
    }
    watch(&connection, ObjectKind::Operation(Kind::Upgrade), &name).await
}

/// Creates a paused upgrade, prints its preview, and deletes it. Kubernetes deletes its NodeOps
/// with it.
async fn show_preview(
    flags: &ConnectionFlags,
    manifest: &Value,
    with_preflight: bool,
) -> anyhow::Result<ExitCode> {
    let connection = Connection::open(flags, PREVIEW_PERMISSIONS).await?;
    let work = async |upgrade: &DynamicObject| {
        let (preview, to_apply) = timeout(MAX_PREVIEW_TIME, read_preview(&connection, upgrade))
            .await
            .map_err(|_| anyhow!("timed out waiting for the nodeop-controller; check its log"))
            .flatten()
            .context("failed to get a preview")?;
        terminal::print(&preview::lines(&preview, terminal::wrap()))?;
        terminal::print(&to_apply)?;
        if with_preflight {
            return run_preflight(&connection, upgrade, &preview).await;
        }
        Ok(ExitCode::SUCCESS)
    };
    connection
        .with_temporary::<NodeOpUpgrade>(manifest, work)
        .await
}

/// Waits for the preview of the paused upgrade. Also returns the manifest that a blocker asks for.
async fn read_preview(
    connection: &Connection,
    upgrade: &DynamicObject,
) -> anyhow::Result<(Preview, Vec<String>)> {
    let name = upgrade.name_any();
    let mut follower = Follower::new(connection, Kind::Upgrade, &name, Verbosity::Silent);
    loop {
        let operation = follower.next().await?;
        if let Some(preview) = operation.status.preview {
            return Ok((preview, operation.manifest));
        }
        // The other upgrade may wait for days, and this one has no NodeOp until then.
        let is_queued = operation
            .status
            .conditions
            .iter()
            .any(|condition| condition.reason == reasons::OTHER_UPGRADE);
        anyhow::ensure!(
            !operation.is_finished() && !is_queued,
            "{}",
            operation.message()
        );
    }
}

/// Runs the preflight of the paused upgrade on one node of each group, and prints the results. The
/// exit code shows whether a node failed the check.
async fn run_preflight(
    connection: &Connection,
    upgrade: &DynamicObject,
    preview: &Preview,
) -> anyhow::Result<ExitCode> {
    let name = upgrade.name_any();
    let node_ops: Api<NodeOp> = connection.api();
    let call = operator_runtime::untrusted::get_whole(&node_ops, &name);
    let planned = connection.call(format!("read nodeop {name}"), call).await?;
    let owner = upgrade.owner_ref(&Kind::Upgrade.api_resource());
    let Some((node_op, seconds)) = preview::preflight(&planned, owner, preview) else {
        return Ok(ExitCode::SUCCESS);
    };
    let check_timeout = Duration::from_secs(seconds) + MAX_PREFLIGHT_DELAY;
    terminal::note("\npulling and checking the image on one node of each group; Ctrl-C cancels");
    let check = connection.create::<NodeOp>(&node_op).await?.name_any();
    let mut follower = Follower::new(connection, Kind::NodeOp, &check, Verbosity::Problems);
    let started = Instant::now();
    let mut last_progress = started;
    let checked = loop {
        let checked = follower.next().await?;
        if !preview::is_failing_to_pull(&checked) {
            last_progress = Instant::now();
        } else if !may_use_copies(connection, &checked).await {
            terminal::print(&preview::results(&checked, terminal::wrap()))?;
            terminal::note(
                "the image cannot be pulled; check its name, or set --image-pull-secret",
            );
            return Ok(ExitCode::FAILURE);
        }
        let timed_out =
            started.elapsed() >= check_timeout || last_progress.elapsed() >= MAX_PULL_FAILURE;
        if checked.is_finished() || timed_out {
            break checked;
        }
    };
    terminal::print(&preview::results(&checked, terminal::wrap()))?;
    if !checked.is_finished() {
        let waited = duration(started.elapsed().as_secs().cast_signed());
        terminal::note(&format!("stopped waiting for the check after {waited}"));
    }
    Ok(checked.exit_code())
}

/// Reports whether a node that cannot pull the image may have a copy of it, as in a cluster without
/// a registry.
async fn may_use_copies(connection: &Connection, check: &Operation) -> bool {
    let image = check.spec["image"].as_str().unwrap_or_default();
    for (name, node) in &check.status.node_statuses {
        if !node.phase.is_terminal() && find::may_have_image(connection, name, image).await {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::cli::{Cli, Command};

    fn render(args: &str) -> String {
        let args = ["kubectl-kairos", "upgrade"]
            .into_iter()
            .chain(args.split_whitespace());
        let Command::Upgrade(arguments) = Cli::parse_from(args).command else {
            panic!("not the command upgrade")
        };
        let manifest = node_op_upgrade(&arguments, None).unwrap();
        serde_json::from_value::<NodeOpUpgrade>(manifest.clone()).unwrap();
        serde_saphyr::to_string(&manifest).unwrap()
    }

    #[test]
    fn by_default_nodes_are_upgraded_one_by_one_until_one_fails() {
        insta::assert_snapshot!(render("quay.io/kairos/opensuse:v3.6.0"));
    }

    #[test]
    fn a_preview_is_a_paused_upgrade_with_a_distinct_name() {
        let yaml = render("image:1 --preview");
        let upgrade: Value = serde_saphyr::from_str(&yaml).unwrap();
        assert_eq!(upgrade["spec"]["paused"], true);
        assert_eq!(upgrade["metadata"]["generateName"], "preview-");
    }

    #[test]
    fn flags_map_to_fields() {
        insta::assert_snapshot!(render(
            "image:1 --name to-1 -l site=a --concurrency 3 --stop-on-failure=false --recovery \
             --force --image-pull-secret first --image-pull-secret second"
        ));
    }

    #[test]
    fn stop_on_failure_needs_no_value() {
        let yaml = render("--stop-on-failure image:1");
        assert!(yaml.contains("stopOnFailure: true"), "{yaml}");
    }

    #[tokio::test]
    async fn a_preview_behind_another_upgrade_ends_at_once_and_names_it() {
        let message = "waiting for nodeopupgrade/other";
        let condition = json!({"type": "Progressing", "status": "True", "reason": "OtherUpgrade",
            "message": message, "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let upgrade = json!({
            "metadata": {"name": "preview-1", "generation": 1},
            "status": {"phase": "Pending", "observedGeneration": 1, "message": message,
                "conditions": [condition]},
        });
        let body = upgrade.to_string();
        let answer = move |_: &_, _: &_| ("200 OK".to_owned(), body.clone());
        let connection = crate::testing::connection_to(PREVIEW_PERMISSIONS, answer).await;
        let upgrade = serde_json::from_value(upgrade).unwrap();
        let preview = timeout(Duration::from_secs(30), read_preview(&connection, &upgrade));
        assert_eq!(preview.await.unwrap().unwrap_err().to_string(), message);
    }
}
