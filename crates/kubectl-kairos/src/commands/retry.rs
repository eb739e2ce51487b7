//! `kubectl kairos retry OPERATION`: retries a finished operation on the nodes that did not
//! succeed, or that have left the image of a completed upgrade. The module `artifact` does the same
//! for a build.

mod artifact;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{bail, ensure};
use api_types::conditions::Reason;
use api_types::names::{ANNOTATION_DRAIN_DEFAULTS, ANNOTATION_RETRY_NODES, ANNOTATION_RETRY_OF};
use api_types::nodeop::{NodeOp, NodeOpSpec, NodePhase};
use api_types::nodeopupgrade::UpgradePhase;
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use crate::cluster::find;
use crate::cluster::nodes;
use crate::cluster::rbac::Permissions;
use crate::cluster::upgrades::{self, Subject};
use crate::flags::ConnectionFlags;
use crate::manifest::manifest;
use crate::output::terminal;
use crate::render::summary::abbreviate_names;
use crate::state::object::{Object, ObjectKind, Scope};
use crate::state::operation::{Kind, Operation};
use crate::state::{drift, gitops};

/// RBAC permissions of the command. Listing nodes is optional.
pub(crate) const PERMISSIONS: Permissions = Permissions {
    command: "retry",
    rules: &[
        ("nodeops.operator.kairos.io", "create get list"),
        ("nodeopupgrades.operator.kairos.io", "get list patch"),
        ("nodeconfigs.operator.kairos.io", "get list patch"),
        ("osartifacts.build.kairos.io", "get patch"),
    ],
};

/// Arguments of `retry`.
#[derive(Debug, clap::Args)]
pub(crate) struct RetryArguments {
    /// A NodeOpUpgrade, NodeConfig, NodeOp or OSArtifact, as NAME or KIND/NAME. Defaults to the
    /// only upgrade, unless another operation has failed.
    #[arg(value_name = "NAME")]
    object: Option<String>,
    /// For the scheduled build of an OSArtifact: build a new image if this file, such as a list of
    /// outdated packages, is not empty, or if an exporter has failed.
    #[arg(long, value_name = "FILE", requires = "object")]
    rebuild_if: Option<PathBuf>,
    /// For the scheduled build of an OSArtifact: build only if the last build or an exporter has
    /// failed, and wait until the OSArtifact is Ready.
    #[arg(long, requires = "object", conflicts_with = "rebuild_if")]
    ensure_ready: bool,
}

/// Fails if there is nothing to retry.
fn check(operation: &Operation) -> anyhow::Result<()> {
    let counts = operation.counts();
    // The controller of an upgrade or a NodeConfig ends the wait of its NodeOp.
    if operation.awaits_recovery() && operation.kind != Kind::NodeOp {
        return Ok(());
    }
    ensure!(
        operation.is_finished(),
        "{operation} is not finished yet, so it cannot be retried"
    );
    if operation.kind == Kind::Config {
        return Ok(());
    }
    let conditions = &operation.status.conditions;
    if conditions
        .iter()
        .any(|condition| condition.reason == Reason::Restored)
    {
        // The preflight of an upgrade finds out which nodes are done.
        ensure!(
            operation.kind == Kind::Upgrade,
            "{operation} was restored without the results of its nodes. Create a new NodeOp that \
             selects those on which it has to run."
        );
        return Ok(());
    }
    let has_deferred_edit = operation
        .status
        .accepted
        .as_ref()
        .is_some_and(|accepted| accepted.deferral.is_some());
    ensure!(
        has_deferred_edit
            || checks_all_nodes(operation)
            || counts.completed < counts.total
            || operation.phase() == Some(UpgradePhase::Failed),
        "{operation} has succeeded on all nodes, so there is nothing to retry"
    );
    if let Some(parent) = operation.parent() {
        bail!("{operation} belongs to another operation. Retry {parent} instead.");
    }
    Ok(())
}

/// Returns `true` if a retry lets the preflight decide again which nodes are done.
fn checks_all_nodes(operation: &Operation) -> bool {
    drift::is_current_upgrade(operation) && !operation.spec.force
}

/// Says what the retry does, as a clause that follows the name of the operation. Only the
/// controller knows the upgrades of all namespaces, so a later one is named as a condition.
fn describe(operation: &Operation, nodes: &[Node]) -> String {
    if operation.kind == Kind::Config {
        return "checks all nodes again, and configures those that need it".to_owned();
    }
    if !checks_all_nodes(operation) {
        return "retries the nodes that did not succeed".to_owned();
    }
    let names = drift::drifted_nodes(operation, nodes);
    let targets = if names.is_empty() {
        "any that has left it".to_owned()
    } else {
        abbreviate_names(&names, names.len())
    };
    format!(
        "checks all nodes again, and reinstalls the image on {targets}, unless a later upgrade has \
         superseded it"
    )
}

/// Returns the value of the annotation that lets the upgrade-controller retry an upgrade. Each new
/// value triggers one retry, so a repeated request must send the same value.
pub(crate) fn value(upgrade: &Operation) -> String {
    // The time would come from the NodeOp of a NodeConfig, which may be gone. A stall has none.
    if upgrade.kind == Kind::Config || upgrade.awaits_recovery() {
        return upgrade
            .metadata
            .resource_version
            .clone()
            .unwrap_or_default();
    }
    let finished = upgrade.status.completion_time.as_ref();
    finished.map_or_else(String::new, |finished| finished.0.to_string())
}

fn annotation(upgrade: &Operation) -> Value {
    json!({"metadata": {"annotations": {ANNOTATION_RETRY_NODES: value(upgrade)}}})
}

/// Fails if one of `node_ops` already retries `previous`. A second retry would run the command, and
/// reboot, once more on the same nodes.
fn ensure_first_retry(previous: &Operation, node_ops: &[Operation]) -> anyhow::Result<()> {
    let is_retry = |other: &&Operation| {
        let annotations = other.metadata.annotations.as_ref();
        let retried = annotations.and_then(|all| all.get(ANNOTATION_RETRY_OF));
        retried.is_some() && retried == previous.metadata.uid.as_ref()
    };
    if let Some(retry) = node_ops.iter().find(is_retry) {
        bail!(
            "{previous} was already retried as {retry}. Nothing was created. If that one has \
             failed too, retry it instead."
        );
    }
    Ok(())
}

/// Returns a NodeOp for the nodes on which `previous` did not succeed: the nodes that failed,
/// whatever their labels are now, and the nodes that never started.
fn node_op(previous: &Operation) -> anyhow::Result<Value> {
    let mut spec: NodeOpSpec = serde_json::from_value(previous.spec.stored.clone())?;
    spec.paused = false;
    // If the previous NodeOp still includes new nodes, the retry must not, or a new node would run
    // the command twice.
    spec.rollout.include_new_nodes &= !previous.includes_new_nodes();
    if let Some(image) = previous.status.image_for_retry() {
        spec.image = Some(image.reference());
        // Without an image of their own, the checks use that of the operation.
        let preflight = spec.preflight.as_mut().map(|check| &mut check.image);
        let verify = spec.verify.as_mut().map(|check| &mut check.image);
        for own_image in preflight.into_iter().chain(verify) {
            own_image.take_if(|own_image| *own_image == image.name);
        }
    }
    for (name, node) in &previous.status.node_statuses {
        spec.include_nodes.retain(|included| included != name);
        if node.phase == NodePhase::Completed {
            spec.exclude_nodes.push(node.exclusion(name, &spec.rollout));
        } else {
            spec.include_nodes.push(name.clone());
        }
    }
    let annotations = previous.metadata.annotations.as_ref();
    let drain_defaults = annotations.and_then(|all| all.get(ANNOTATION_DRAIN_DEFAULTS));
    let metadata = json!({
        "generateName": format!("{}-", previous.name()),
        "annotations": {
            ANNOTATION_RETRY_OF: previous.metadata.uid,
            ANNOTATION_DRAIN_DEFAULTS: drain_defaults,
        },
    });
    let fields = json!({"metadata": metadata, "spec": spec});
    Ok(manifest::<NodeOp>(fields))
}

/// Retries the operation or the build.
pub(crate) async fn run(
    flags: &ConnectionFlags,
    arguments: &RetryArguments,
) -> anyhow::Result<ExitCode> {
    let name = arguments.object.as_deref();
    let (connection, name) =
        upgrades::named_or_only(flags, PERMISSIONS, name, Subject::Failed).await?;
    let rebuild_if = arguments.rebuild_if.as_deref();
    let kinds = if rebuild_if.is_some() || arguments.ensure_ready {
        &[ObjectKind::Artifact]
    } else {
        ObjectKind::ALL
    };
    let operation = match find::object(&connection, &name, kinds).await? {
        Object::Operation(operation) => *operation,
        Object::Artifact(artifact) if arguments.ensure_ready => {
            return artifact::ensure_ready(&connection, &artifact).await;
        }
        Object::Artifact(artifact) => {
            artifact::run(&connection, &artifact, rebuild_if).await?;
            return Ok(ExitCode::SUCCESS);
        }
    };
    check(&operation)?;
    let nodes = if checks_all_nodes(&operation) {
        nodes::all(&connection).await.unwrap_or_default()
    } else {
        Vec::new()
    };
    let name = match operation.kind {
        Kind::Upgrade | Kind::Config => {
            // A GitOps tool would restore the value from Git, which would start a second retry.
            let metadata = find::metadata(&connection, operation.kind, operation.name()).await?;
            let remedy =
                format!("Give the annotation {ANNOTATION_RETRY_NODES} a new value in Git.");
            gitops::ensure_unmanaged(&operation, &metadata, &remedy)?;
            connection
                .patch(&operation, &annotation(&operation))
                .await?;
            operation.name().to_owned()
        }
        Kind::NodeOp => {
            let node_ops = upgrades::node_ops(&connection, Scope::Namespace).await?;
            ensure_first_retry(&operation, &node_ops)?;
            let created = connection.create::<NodeOp>(&node_op(&operation)?).await?;
            created.name_any()
        }
    };
    let started = format!("{}/{name}", operation.kind.resource());
    let follow = connection.command(&format!("kubectl kairos status {started} --watch"));
    terminal::print(&[format!("{started} {}", describe(&operation, &nodes))])?;
    if operation.spec.paused && operation.kind != Kind::NodeOp {
        let resume = connection.command(&format!("kubectl kairos resume {started}"));
        terminal::note(&format!("It stays paused. To continue, run {resume}."));
    }
    terminal::note(&format!("To watch it, run {follow}."));
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use api_types::names::LABEL_NODEOPUPGRADE;
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    use super::*;
    use crate::testing::{at, completed_upgrade, detected_node, node, operation};

    #[test]
    fn retry_requires_finished_unsuccessful_operation() {
        let retried = |phase, state| {
            let nodes = [("worker-1".to_owned(), node(state, ""))];
            check(&operation(phase, &nodes)).map_err(|error| error.to_string())
        };
        let running = retried("Running", "Running").unwrap_err();
        assert!(running.contains("is not finished yet"), "{running}");
        let completed = retried("Completed", "Completed").unwrap_err();
        assert!(completed.contains("nothing to retry"), "{completed}");
        assert_eq!(retried("Failed", "Failed"), Ok(()));
    }

    #[test]
    fn completed_upgrade_names_nodes_to_reinstall() {
        let mut upgrade = completed_upgrade();
        check(&upgrade).unwrap();
        let effect = describe(&upgrade, &[detected_node("a", "passive", None)]);
        assert!(effect.contains("reinstalls the image on a,"), "{effect}");
        upgrade.spec.force = true;
        assert!(check(&upgrade).is_err());
    }

    #[test]
    fn node_config_is_retried_after_any_result() {
        for phase in ["Completed", "Failed"] {
            let mut config = operation(phase, &[]);
            config.kind = Kind::Config;
            config.status.completion_time = None;
            check(&config).unwrap();
            let [first, second] = ["7", "9"].map(|version| {
                config.metadata.resource_version = Some(version.to_owned());
                annotation(&config)
            });
            assert_ne!(first, second);
        }
    }

    #[test]
    fn owned_node_op_refers_to_upgrade() {
        let mut failed = operation("Failed", &[("worker-1".to_owned(), node("Failed", ""))]);
        let label = (LABEL_NODEOPUPGRADE.to_owned(), "to-v2".to_owned());
        failed.metadata.labels = Some([label].into());
        let error = check(&failed).unwrap_err().to_string();
        assert!(error.contains("Retry nodeopupgrade/to-v2"), "{error}");
    }

    #[test]
    fn restored_operation_must_be_upgrade() {
        for (kind, phase, is_retried) in [
            (Kind::NodeOp, "Failed", false),
            (Kind::Upgrade, "Completed", true),
        ] {
            let mut restored = operation(phase, &[]);
            restored.kind = kind;
            let condition = json!([{"type": "Progressing", "status": "False", "message": "",
                "reason": Reason::Restored.as_str(), "lastTransitionTime": at(0)}]);
            restored.status.conditions = serde_json::from_value(condition).unwrap();
            assert_eq!(check(&restored).is_ok(), is_retried, "{phase}");
        }
    }

    #[test]
    fn deferred_edit_permits_retry() {
        let mut completed = operation("Completed", &[]);
        completed.status.accepted = serde_saphyr::from_str("deferral: Finished").unwrap();
        check(&completed).unwrap();
    }

    #[test]
    fn repeated_request_retries_once() {
        let mut failed = operation("Failed", &[("worker-1".to_owned(), node("Failed", ""))]);
        let first = annotation(&failed);
        assert_eq!(annotation(&failed), first);
        // The retry has started, and failed too.
        failed.status.completion_time = Some(Time(at(60)));
        assert_ne!(annotation(&failed), first);
    }

    #[test]
    fn node_op_is_retried_only_once() {
        let mut failed = operation("Failed", &[]);
        failed.metadata.uid = Some("u".to_owned());
        let mut retry = operation("Running", &[]);
        ensure_first_retry(&failed, &[failed.clone(), retry.clone()]).unwrap();
        let metadata = node_op(&failed).unwrap()["metadata"].take();
        retry.metadata = serde_json::from_value(metadata).unwrap();
        assert!(ensure_first_retry(&failed, &[retry]).is_err());
    }

    #[test]
    fn digest_is_kept_after_success() {
        for (phase, expected) in [("Completed", "tool:1@sha256:a"), ("Failed", "tool:1")] {
            let mut previous = operation("Failed", &[("worker-1".to_owned(), node(phase, ""))]);
            previous.spec.stored = json!({"command": ["run"], "image": "tool:1"});
            let image = json!({"name": "tool:1", "digest": "sha256:a"});
            previous.status.image = serde_json::from_value(image).unwrap();
            assert_eq!(node_op(&previous).unwrap()["spec"]["image"], expected);
        }
    }

    #[test]
    fn new_node_op_keeps_drain_defaults() {
        let mut previous = operation("Failed", &[("a".to_owned(), node("Failed", ""))]);
        previous.spec.stored = json!({"command": ["true"]});
        let annotation = (ANNOTATION_DRAIN_DEFAULTS.to_owned(), "upgrade".to_owned());
        previous.metadata.annotations = Some([annotation].into());
        let annotations = &node_op(&previous).unwrap()["metadata"]["annotations"];
        assert_eq!(annotations[ANNOTATION_DRAIN_DEFAULTS], "upgrade");
    }

    #[test]
    fn new_node_op_selects_remaining_nodes() {
        let nodes = [
            ("worker-1".to_owned(), node("Completed", "")),
            ("worker-2".to_owned(), node("Failed", "")),
        ];
        let mut previous = operation("Failed", &nodes);
        previous.metadata.uid = Some("u".to_owned());
        previous.spec.stored = json!({
            "command": ["run"], "nodeSelector": {"matchLabels": {"site": "a"}}, "paused": true,
            "includeNodes": ["worker-1", "worker-3"], "excludeNodes": ["worker-4"],
        });
        let retried = node_op(&previous).unwrap();
        assert_eq!(
            retried["metadata"],
            json!({"generateName": "op-", "annotations": {ANNOTATION_RETRY_OF: "u"}})
        );
        let spec: NodeOpSpec = serde_json::from_value(retried["spec"].clone()).unwrap();
        let selector = serde_json::from_value(previous.spec.stored["nodeSelector"].take()).unwrap();
        assert_eq!((spec.node_selector, spec.paused), (selector, false));
        assert_eq!(spec.include_nodes, ["worker-3", "worker-2"]);
        assert_eq!(spec.exclude_nodes, ["worker-4", "worker-1"]);
    }
}
