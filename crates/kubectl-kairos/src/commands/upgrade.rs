//! `kubectl kairos upgrade IMAGE`: creates or edits an upgrade, and watches it.

pub(super) mod edit;
pub(crate) mod from_build;
pub(super) mod others;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow};
use api_types::agent::OverridableCheck;
use api_types::conditions::Reason;
use api_types::names::ANNOTATION_RETRY_NODES;
use api_types::nodeopupgrade::UpgradePhase;
use api_types::rollout::Preview;
use api_types::{ImageReference, NodeOp, NodeOpUpgrade};
use k8s_openapi::jiff::Timestamp;
use kube::api::DynamicObject;
use kube::{Api, Resource as _, ResourceExt as _};
use operator_runtime::merge_patch::difference;
use operator_runtime::names::is_image_reference;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::cluster::connection::Connection;
use crate::cluster::find;
use crate::cluster::nodes;
use crate::cluster::rbac::Permissions;
use crate::cluster::upgrades::PREVIEW_PREFIX;
use crate::commands::retry;
use crate::flags::{ConnectionFlags, DryRunFlags, PullFlags, RolloutEditFlags, object_name};
use crate::follow::poll::Follower;
use crate::follow::watch::watch;
use crate::manifest::manifest;
use crate::output::terminal;
use crate::output::text::{duration, shell_words};
use crate::render::preview;
use crate::render::progress::Verbosity;
use crate::state::gitops;
use crate::state::object::ObjectKind;
use crate::state::operation::{Kind, Operation};
use crate::state::spec::OperationSpec;
use crate::updater::record::UpdateRecord;
use crate::updater::{self, Action, LatestFlags};

/// RBAC permissions of the command.
pub(crate) const PERMISSIONS: Permissions = Permissions {
    command: "upgrade",
    rules: &[("nodeopupgrades.operator.kairos.io", "create get list patch")],
};

/// RBAC permissions of the command with `--preview`.
pub(crate) const PREVIEW_PERMISSIONS: Permissions = Permissions {
    command: "upgrade-preview",
    rules: &[
        (
            "nodeopupgrades.operator.kairos.io",
            "create delete get list",
        ),
        ("nodeops.operator.kairos.io", "create get"),
    ],
};

const KIND: ObjectKind = ObjectKind::Operation(Kind::Upgrade);

/// Time to wait for the preview, for which the controller reads all Pods of the cluster.
const MAX_PREVIEW_TIME: Duration = Duration::from_mins(5);

/// Time for the preflight to start on its nodes, and for its result to arrive.
const MAX_PREFLIGHT_DELAY: Duration = Duration::from_mins(1);

/// How long pulls may keep failing on nodes that have a local copy of the image. The
/// nodeop-controller falls back to local copies after a minute.
const MAX_PULL_FAILURE: Duration = Duration::from_secs(90);

/// Arguments of `upgrade`.
#[derive(Debug, clap::Args)]
#[allow(clippy::struct_excessive_bools, reason = "each is a switch")]
pub(crate) struct UpgradeArguments {
    /// The Kairos image to upgrade to, such as
    /// quay.io/kairos/hadron:v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1. Or
    /// osartifact/NAME, to wait for that build and upgrade to the digest that it has pushed.
    #[arg(value_parser = image_argument, required_unless_present = "latest")]
    image: Option<String>,
    /// Show the node order and any blockers without upgrading. One node of each group then pulls
    /// the image and runs the preflight check. Exits with 1 for a blocker or a failed check.
    #[arg(long, conflicts_with = "detach")]
    preview: bool,
    /// With --preview, skip the preflight check, so that no node pulls the image.
    #[arg(long, requires = "preview")]
    no_preflight: bool,
    /// Name of the NodeOpUpgrade to create or edit. Defaults to "kairos", which is not created
    /// while another upgrade may select the same nodes.
    #[arg(long, value_name = "NAME", value_parser = object_name)]
    name: Option<String>,
    /// Fail if the upgrade does not exist.
    #[arg(long)]
    no_create: bool,
    /// Return immediately. `kubectl kairos status NAME --watch` watches the upgrade later.
    #[arg(long)]
    detach: bool,
    #[command(flatten)]
    dry_run: DryRunFlags,
    // A heading applies to the flags that follow it.
    #[command(flatten, next_help_heading = "Rollout")]
    rollout: RolloutEditFlags,
    /// With =false, failed nodes keep the image. By default, an upgrade that stops at its first
    /// failure rolls them back. Without a value, also rolls back an earlier failure.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true")]
    rollback_on_failure: Option<bool>,
    /// Also upgrade matching nodes that join later, for as long as the upgrade exists.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true")]
    include_new_nodes: Option<bool>,
    #[command(flatten, next_help_heading = "Image")]
    pull: PullFlags,
    /// Also upgrade the recovery system, once the active system of all nodes is verified.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true")]
    recovery: Option<bool>,
    /// Also upgrade nodes that already run the image. The next image resets this.
    #[arg(long)]
    force: bool,
    /// Install the image although the preflight rejects it with this code, such as Downgrade. May
    /// be repeated. The next image resets this.
    #[arg(long, value_name = "CODE", value_parser = overridable_check)]
    allow: Vec<OverridableCheck>,
    /// The namespace of osartifact/NAME. Defaults to that of the upgrade.
    #[arg(long, value_name = "NAMESPACE", requires = "image")]
    artifact_namespace: Option<String>,
    #[command(flatten, next_help_heading = "Latest release")]
    latest: LatestFlags,
}

impl UpgradeArguments {
    fn is_latest(&self) -> bool {
        self.latest.latest
    }

    /// Returns the OSArtifact that stands in for the image. Fails if a flag needs one instead of
    /// an image.
    fn artifact_name(&self) -> anyhow::Result<Option<&str>> {
        let Some(image) = &self.image else {
            return Ok(None);
        };
        let name = from_build::artifact_name(image);
        anyhow::ensure!(
            name.is_some() || !self.is_latest() && self.artifact_namespace.is_none(),
            "--latest and --artifact-namespace can be used with osartifact/NAME, but not with an \
             image"
        );
        Ok(name)
    }

    fn name(&self) -> &str {
        self.name.as_deref().unwrap_or("kairos")
    }
}

/// Parses the image argument. It needs a tag or a digest, because a subcommand, a file and the name
/// of an object are valid images without one. Any new image starts an attempt, so such a mistake
/// would delete the logs of the previous attempt.
fn image_argument(text: &str) -> anyhow::Result<String> {
    let image = ImageReference::new(text);
    let is_image = is_image_reference(text) && image.tag().or(image.digest()).is_some();
    anyhow::ensure!(
        is_image || from_build::artifact_name(text).is_some(),
        "expected REGISTRY/REPOSITORY:TAG or osartifact/NAME. `kubectl kairos --help` lists the \
         other commands."
    );
    Ok(text.to_owned())
}

/// Parses a value of `--allow`. The error lists the valid ones.
fn overridable_check(code: &str) -> serde_json::Result<OverridableCheck> {
    serde_json::from_value(json!(code))
}

/// Returns the fields of the spec that the arguments set. A null value removes the field.
fn requested_fields(arguments: &UpgradeArguments) -> anyhow::Result<Value> {
    arguments.rollout.with_fields(json!({
        "image": arguments.image,
        "imagePullSecrets": arguments.pull.secrets(),
        "rollbackOnFailure": arguments.rollback_on_failure,
        "upgradeRecovery": arguments.recovery,
        "includeNewNodes": arguments.include_new_nodes,
        "force": arguments.force.then_some(true),
        "allow": (!arguments.allow.is_empty()).then_some(&arguments.allow),
    }))
}

/// Returns a new NodeOpUpgrade with this spec, as users would write it.
fn node_op_upgrade(
    arguments: &UpgradeArguments,
    mut spec: Value,
    namespace: Option<&str>,
) -> Value {
    let metadata = if arguments.preview {
        spec["paused"] = json!(true);
        spec["includeNewNodes"] = Value::Null;
        // If the plugin is killed, the preview is left behind and must not be mistaken for a paused
        // upgrade.
        json!({"generateName": PREVIEW_PREFIX, "namespace": namespace})
    } else {
        json!({"name": arguments.name(), "namespace": namespace})
    };
    manifest::<NodeOpUpgrade>(json!({"metadata": metadata, "spec": spec}))
}

/// Creates or edits the upgrade, and watches it until it finishes.
pub(crate) async fn run(
    flags: &ConnectionFlags,
    arguments: &UpgradeArguments,
) -> anyhow::Result<ExitCode> {
    let mut requested = requested_fields(arguments)?;
    let mut opened = None;
    if let Some(name) = arguments.artifact_name()? {
        let connection = opened.insert(Connection::open(flags, from_build::PERMISSIONS).await?);
        let namespace = arguments.artifact_namespace.as_deref();
        let builds = connection.in_namespace(namespace.unwrap_or(connection.namespace()));
        requested["image"] = json!(from_build::pushed_image(&builds, name).await?);
    }
    // With an image, a dry run needs no cluster.
    if !arguments.is_latest() && print_dry_run(flags, arguments, &requested)? {
        return Ok(ExitCode::SUCCESS);
    }
    let permissions = if arguments.preview {
        PREVIEW_PERMISSIONS
    } else if arguments.is_latest() {
        updater::PERMISSIONS
    } else {
        PERMISSIONS
    };
    let connection = match opened {
        Some(connection) => connection.with_permissions(permissions),
        None => Connection::open(flags, permissions).await?,
    };
    let name = arguments.name();
    if let Some(upgrade) = find_upgrade(&connection, arguments, &requested).await? {
        if arguments.is_latest() {
            return update(flags, &connection, arguments, &upgrade, requested).await;
        }
        return edit_upgrade(&connection, arguments, &upgrade, &requested, None).await;
    }
    let manifest = node_op_upgrade(arguments, requested.clone(), None);
    if arguments.preview {
        return show_preview(&connection, &manifest, !arguments.no_preflight).await;
    }
    connection.create::<NodeOpUpgrade>(&manifest).await?;
    let nodes = nodes::all(&connection).await.ok();
    terminal::print(&[
        format!("nodeopupgrade/{name} created"),
        format!("  {}", edit::selection(&requested.into(), nodes.as_deref())),
    ])?;
    if arguments.detach {
        return Ok(ExitCode::SUCCESS);
    }
    watch(&connection, KIND, name).await
}

/// In a dry run, prints the manifest and returns `true`.
fn print_dry_run(
    flags: &ConnectionFlags,
    arguments: &UpgradeArguments,
    requested: &Value,
) -> anyhow::Result<bool> {
    let manifest = node_op_upgrade(arguments, requested.clone(), flags.namespace());
    let is_dry_run = arguments.dry_run.print(&manifest)?;
    if is_dry_run {
        terminal::note(
            "This manifest is for a new upgrade. It lacks the settings of an existing one.",
        );
    }
    Ok(is_dry_run)
}

/// Returns the upgrade to edit, or `None` if one may be created.
async fn find_upgrade(
    connection: &Connection,
    arguments: &UpgradeArguments,
    requested: &Value,
) -> anyhow::Result<Option<Operation>> {
    let name = arguments.name();
    if let Some(upgrade) = find::by_kind(connection, KIND, name).await? {
        anyhow::ensure!(
            upgrade.metadata().deletion_timestamp.is_none(),
            "{upgrade} is being deleted. Run this command again when it is gone."
        );
        return upgrade.into_operation().map(Some);
    }
    anyhow::ensure!(
        !arguments.no_create,
        "there is no nodeopupgrade/{name} in namespace {}. Create it first.",
        connection.namespace()
    );
    others::ensure_none(connection, arguments, &requested["nodeSelector"]).await?;
    let image = arguments.image.as_deref().unwrap_or("IMAGE");
    // The labels of a node do not say whether it runs a published image, or one built from that.
    anyhow::ensure!(
        !arguments.is_latest(),
        "there is no nodeopupgrade/{name} in namespace {}, so --latest has no image to follow. \
         Name an image once, with {}.",
        connection.namespace(),
        connection.command(&shell_words(["kubectl", "kairos", "upgrade", image]))
    );
    others::ensure_free_name(connection, Kind::Upgrade, name).await?;
    Ok(None)
}

/// Carries out `--latest`.
async fn update(
    flags: &ConnectionFlags,
    connection: &Connection,
    arguments: &UpgradeArguments,
    upgrade: &Operation,
    mut requested: Value,
) -> anyhow::Result<ExitCode> {
    // Check this even if there is no newer image, so that a scheduled job fails at its first run.
    if !arguments.preview {
        ensure_unmanaged(connection, upgrade).await?;
    }
    let selector = &edit::edited_spec(&upgrade.spec.stored, &requested).node_selector;
    let now = Timestamp::now();
    let plan = updater::plan(
        connection,
        &arguments.latest,
        upgrade,
        requested["image"].as_str(),
        selector,
        &terminal::note,
        now,
    )
    .await?;
    let is_trial = arguments.preview || arguments.dry_run.is_set();
    let report = |outcome: &str| {
        let mut lines = vec![format!("{upgrade} {outcome}")];
        lines.extend(plan.reasons.iter().map(|reason| format!("  {reason}")));
        terminal::print(&lines)
    };
    let mut patch = json!({"metadata": {"annotations": plan.record.annotations()}});
    let mut exit_code = ExitCode::SUCCESS;
    match &plan.action {
        Action::Keep => report("unchanged")?,
        Action::Retry if is_trial => report("would be retried")?,
        Action::Pause if is_trial => report("would be paused")?,
        Action::Retry => {
            patch["metadata"]["annotations"][ANNOTATION_RETRY_NODES] = json!(retry::value(upgrade));
            updater::patch_unless_changed(connection, upgrade, patch).await?;
            report("retried")?;
            if !arguments.detach {
                return watch(connection, KIND, upgrade.name()).await;
            }
        }
        Action::Pause => {
            patch["spec"] = json!({"paused": true});
            updater::patch_unless_changed(connection, upgrade, patch).await?;
            report("paused")?;
        }
        Action::Set(image) | Action::Resume(image) => {
            for reason in &plan.reasons {
                terminal::note(reason);
            }
            requested["image"] = json!(image);
            if matches!(plan.action, Action::Resume(_)) {
                requested["paused"] = json!(false);
            }
            if !print_dry_run(flags, arguments, &requested)? {
                let record = Some(&plan.record);
                exit_code =
                    edit_upgrade(connection, arguments, upgrade, &requested, record).await?;
            }
            // A watch or a preview has a result of its own.
            if !arguments.detach {
                return Ok(exit_code);
            }
        }
    }
    anyhow::ensure!(plan.errors.is_empty(), plan.errors.join("\n"));
    Ok(exit_code)
}

/// Makes or previews the edit of an existing upgrade. With `--latest`, it also stores `record`.
async fn edit_upgrade(
    connection: &Connection,
    arguments: &UpgradeArguments,
    upgrade: &Operation,
    requested: &Value,
    record: Option<&UpdateRecord>,
) -> anyhow::Result<ExitCode> {
    let spec = edit::edited_spec(&upgrade.spec.stored, requested);
    let patch = difference(&upgrade.spec.stored, &spec.stored);
    // Not every user may list the nodes.
    let nodes = nodes::all(connection).await.ok();
    let outcome = match &patch {
        None => "unchanged",
        Some(_) if arguments.preview => "would be edited",
        Some(patch) => {
            ensure_unmanaged(connection, upgrade).await?;
            edit::ensure_nodes_stay(upgrade, &spec, nodes.as_deref())?;
            if let Some(record) = record {
                let metadata = json!({"annotations": record.annotations()});
                let patch = json!({"metadata": metadata, "spec": patch});
                updater::patch_unless_changed(connection, upgrade, patch).await?;
            } else {
                let patch = json!({"metadata": {"uid": upgrade.metadata.uid}, "spec": patch});
                connection.patch(upgrade, &patch).await?;
            }
            "edited"
        }
    };
    let details: Vec<String> = edit::differences(&upgrade.spec.stored, &spec.stored)
        .into_iter()
        .chain([edit::selection(&spec, nodes.as_deref())])
        .map(|line| format!("  {line}"))
        .collect();
    terminal::print(&[format!("{upgrade} {outcome}")])?;
    terminal::print(&details)?;
    if arguments.preview {
        let mut manifest = node_op_upgrade(arguments, edit::previewed_spec(upgrade, spec), None);
        // With this owner, the preview does not wait for the upgrade.
        manifest["metadata"]["ownerReferences"] = json!([{
            "apiVersion": manifest["apiVersion"], "kind": manifest["kind"],
            "name": upgrade.name(), "uid": upgrade.metadata.uid,
        }]);
        return show_preview(connection, &manifest, !arguments.no_preflight).await;
    }
    for note in notes(connection, upgrade, &spec) {
        terminal::note(&note);
    }
    if arguments.detach {
        return Ok(ExitCode::SUCCESS);
    }
    await_attempt(connection, upgrade.name()).await?;
    watch(connection, KIND, upgrade.name()).await
}

async fn ensure_unmanaged(connection: &Connection, upgrade: &Operation) -> anyhow::Result<()> {
    let metadata = find::metadata(connection, Kind::Upgrade, upgrade.name()).await?;
    gitops::ensure_unmanaged(upgrade, &metadata, "Edit its manifest in Git instead.")
}

/// Returns why the upgrade may not do what the user expects of the edited spec.
fn notes(connection: &Connection, upgrade: &Operation, spec: &OperationSpec) -> Vec<String> {
    let command = |verb| connection.command(&format!("kubectl kairos {verb} {}", upgrade.name()));
    let mut notes = Vec::new();
    if spec.paused {
        notes.push(format!(
            "The upgrade stays paused. To continue, run {}.",
            command("resume")
        ));
    }
    if !spec.upgrades_active() {
        notes.push(
            "spec.upgradeActive is false, so only the recovery system is upgraded.".to_owned(),
        );
    }
    if spec.stored != upgrade.spec.stored {
        return notes;
    }
    if upgrade.phase() == Some(UpgradePhase::Failed) {
        notes.push(format!(
            "This attempt has failed. To start another, run {}.",
            command("retry")
        ));
    }
    let image = &spec.image;
    if ImageReference::new(image).digest().is_none() {
        notes.push(format!(
            "If the tag has moved, name the new digest: {image}@sha256:DIGEST"
        ));
    }
    notes
}

/// Waits until the status describes the current spec. Until then, the status shows the nodes of the
/// previous attempt.
async fn await_attempt(connection: &Connection, name: &str) -> anyhow::Result<()> {
    let mut follower = Follower::new(connection, Kind::Upgrade, name, Verbosity::Silent);
    let mut shown = String::new();
    loop {
        let upgrade = follower.next().await?;
        let status = &upgrade.status;
        let generation = upgrade.metadata.generation;
        if status.observed_generation < generation
            || status.phase == Some(UpgradePhase::Initializing)
        {
            continue;
        }
        if status.accepted.as_ref().map(|accepted| accepted.generation) >= generation {
            return Ok(());
        }
        // The edit waits for nodes in progress, or for another upgrade.
        if upgrade.message() != shown {
            upgrade.message().clone_into(&mut shown);
            terminal::note(&shown);
        }
    }
}

/// Creates a paused upgrade, prints its preview, and deletes it. Kubernetes deletes its NodeOps
/// with it.
async fn show_preview(
    connection: &Connection,
    manifest: &Value,
    with_preflight: bool,
) -> anyhow::Result<ExitCode> {
    let work = async |upgrade: &DynamicObject| {
        let preview = timeout(MAX_PREVIEW_TIME, read_preview(connection, upgrade))
            .await
            .map_err(|_| anyhow!("timed out waiting for the nodeop-controller. Check its log."))
            .flatten()
            .context("failed to get a preview")?;
        terminal::print(&preview::lines(&preview, terminal::wrap()))?;
        let mut exit_code = ExitCode::SUCCESS;
        if with_preflight {
            exit_code = run_preflight(connection, upgrade, &preview).await?;
        }
        if preview.blocker_count > 0 {
            exit_code = ExitCode::FAILURE;
        }
        Ok(exit_code)
    };
    connection
        .with_temporary::<NodeOpUpgrade>(manifest, work)
        .await
}

/// Waits for the preview of the paused upgrade.
async fn read_preview(connection: &Connection, upgrade: &DynamicObject) -> anyhow::Result<Preview> {
    let name = upgrade.name_any();
    let mut follower = Follower::new(connection, Kind::Upgrade, &name, Verbosity::Silent);
    loop {
        let operation = follower.next().await?;
        if let Some(preview) = operation.status.preview {
            return Ok(preview);
        }
        // An upgrade that is queued behind another has no NodeOp, and so no preview. That may last
        // for days, so fail at once.
        let is_queued = operation
            .status
            .conditions
            .iter()
            .any(|condition| condition.reason == Reason::OtherUpgrade);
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
    terminal::note("\nPulling and checking the image on one node of each group. Ctrl-C cancels.");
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
                "The image cannot be pulled. Check its name, or set --image-pull-secret.",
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

/// Returns `true` if a node that cannot pull the image may have a copy of it, as in a cluster
/// without a registry.
async fn may_use_copies(connection: &Connection, check: &Operation) -> bool {
    let image = check.image();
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

    pub(super) fn arguments(args: &str) -> UpgradeArguments {
        let args = ["kubectl-kairos", "upgrade"]
            .into_iter()
            .chain(args.split_whitespace());
        let Command::Upgrade(arguments) = Cli::parse_from(args).command else {
            panic!("not the command upgrade")
        };
        arguments
    }

    fn render(args: &str) -> String {
        let arguments = arguments(args);
        let manifest = node_op_upgrade(&arguments, requested_fields(&arguments).unwrap(), None);
        serde_json::from_value::<NodeOpUpgrade>(manifest.clone()).unwrap();
        serde_saphyr::to_string(&manifest).unwrap()
    }

    /// The defaults of the CRD then upgrade one node at a time until a node fails.
    #[test]
    fn default_manifest_sets_only_image() {
        insta::assert_snapshot!(render("quay.io/kairos/opensuse:v3.6.0"));
    }

    #[test]
    fn preview_is_paused_with_generated_name() {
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
    async fn queued_preview_fails_immediately() {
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

    #[test]
    fn latest_takes_build_but_no_image() {
        let with_build = arguments("osartifact/a --latest --artifact-namespace builds");
        assert_eq!(with_build.artifact_name().unwrap(), Some("a"));
        for args in ["os:1 --latest", "os:1 --artifact-namespace builds"] {
            assert!(arguments(args).artifact_name().is_err(), "{args}");
        }
    }

    #[test]
    fn typos_are_rejected_as_images() {
        let is_accepted = |text| Cli::try_parse_from(["kubectl-kairos", "upgrade", text]).is_ok();
        for slip in [
            "status",
            "v4.7.0",
            "",
            "nodeopupgrade/kairos",
            "nodeopupgrade.operator.kairos.io/kairos",
            "node/worker-1",
            "quay.io/kairos/hadron:",
            "https://quay.io/kairos/hadron:v1",
            "quay.io/kairos/hadron:v4.7.0-k3s-v1.37.2+k3s1",
            "os:stable@sha256:DIGEST",
            "./upgrade.yaml",
            "upgrades/kairos.yaml",
            "cronjob/kairos-auto-update",
            "quay.io/kairos/hadron",
            "10.0.0.1:5000/os",
            "[fd00::1]:5000/os",
        ] {
            assert!(!is_accepted(slip), "{slip}");
        }
        let pinned = format!("10.0.0.1:5000/os:stable@sha256:{}", "0".repeat(64));
        for image in [
            "os:1",
            "team/os:latest",
            &pinned.replace(":stable", ""),
            "nodes/os:1",
            "OSArtifact/a",
            "[fd00::1]:5000/os:1",
            &pinned,
        ] {
            assert!(is_accepted(image), "{image}");
        }
    }
}
