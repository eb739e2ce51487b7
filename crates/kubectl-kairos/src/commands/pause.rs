//! `kubectl kairos pause` and `resume`: set and clear `spec.paused` of an operation.

use std::process::ExitCode;

use anyhow::{bail, ensure};
use serde_json::{Value, json};

use crate::cluster::find;
use crate::cluster::rbac::Permissions;
use crate::cluster::upgrades::{self, Subject};
use crate::flags::ConnectionFlags;
use crate::output::terminal::{note, print};
use crate::state::gitops;
use crate::state::object::ObjectKind;
use crate::state::operation::{Kind, Operation};
use crate::updater::record::UpdateRecord;

/// RBAC permissions of both commands.
pub(crate) const PERMISSIONS: Permissions = Permissions {
    command: "pause",
    rules: &[
        ("nodeops.operator.kairos.io", "get list patch"),
        ("nodeopupgrades.operator.kairos.io", "get list patch"),
        ("nodeconfigs.operator.kairos.io", "get list patch"),
    ],
};

/// Arguments of `pause` and `resume`.
#[derive(Debug, clap::Args)]
pub(crate) struct PauseArguments {
    /// A NodeOpUpgrade, NodeConfig or NodeOp, as NAME or KIND/NAME. Defaults to the only upgrade,
    /// unless another operation may be meant.
    #[arg(value_name = "NAME")]
    operation: Option<String>,
}

/// Which of the two commands runs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Action {
    Pause,
    Resume,
}

/// Fails if setting `spec.paused` would have no effect. A finished upgrade or NodeConfig can be
/// paused, because an edit or a retry restarts it. So can a NodeOp that includes new nodes.
fn check(operation: &Operation) -> anyhow::Result<()> {
    if let Some(parent) = operation.parent() {
        bail!("{operation} belongs to another operation. Use {parent} instead.");
    }
    ensure!(
        operation.kind != Kind::NodeOp
            || !operation.is_finished()
            || operation.spec.include_new_nodes,
        "{operation} is already finished"
    );
    Ok(())
}

/// Describes the effect of the action. `operation` is the state before the patch.
fn describe(operation: &Operation, action: Action) -> &'static str {
    match action {
        Action::Pause if operation.is_finished() => {
            "paused. It has finished, so this holds back only a retry, an edit or new nodes."
        }
        Action::Pause => "paused. No further node starts or reboots.",
        Action::Resume if operation.spec.paused => "resumed",
        Action::Resume => "is not paused",
    }
}

/// Pauses or resumes the operation.
pub(crate) async fn run(
    flags: &ConnectionFlags,
    arguments: &PauseArguments,
    action: Action,
) -> anyhow::Result<ExitCode> {
    let subject = match action {
        Action::Pause => Subject::Running,
        Action::Resume => Subject::Paused,
    };
    let name = arguments.operation.as_deref();
    let (connection, name) = upgrades::named_or_only(flags, PERMISSIONS, name, subject).await?;
    let found = find::readable_parts(&connection, &name, ObjectKind::OPERATIONS).await?;
    let operation = found.into_operation()?;
    check(&operation)?;
    let metadata = find::metadata(&connection, operation.kind, operation.name()).await?;
    let is_paused = operation.spec.paused;
    let paused = match action {
        Action::Pause => json!(true),
        Action::Resume => {
            // If Git has set the pause, nodes would start only until the GitOps tool restores it.
            if is_paused && gitops::has_set_paused(&metadata) {
                let remedy = "Remove spec.paused from its manifest in Git.";
                gitops::ensure_unmanaged(&operation, &metadata, remedy)?;
            }
            // Removing the field gives up its ownership, so a later apply of it does not conflict.
            Value::Null
        }
    };
    let mut patch = json!({"spec": {"paused": paused}});
    // From now on, the pause is the administrator's, and `upgrade --latest` must not end it.
    let mut record = UpdateRecord::from_upgrade(&operation);
    if record.paused {
        record.paused = false;
        patch["metadata"] = json!({"annotations": record.annotations()});
    }
    connection.patch(&operation, &patch).await?;
    print(&[format!("{operation} {}", describe(&operation, action))])?;
    if matches!(action, Action::Pause) && !is_paused && gitops::has_set_paused(&metadata) {
        note(
            "Warning: Git has spec.paused: false, which will end this pause. Set it to true there.",
        );
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use api_types::names::LABEL_NODEOPUPGRADE;

    use super::*;
    use crate::testing::operation;

    #[test]
    fn output_describes_change() {
        let mut running = operation("Running", &[]);
        assert!(describe(&running, Action::Pause).contains("No further node"));
        assert_eq!(describe(&running, Action::Resume), "is not paused");
        running.spec = json!({"paused": true}).into();
        assert_eq!(describe(&running, Action::Resume), "resumed");
        let finished = operation("Failed", &[]);
        assert!(describe(&finished, Action::Pause).contains("only a retry"));
    }

    #[test]
    fn ineffective_pause_is_rejected() {
        let mut finished = operation("Completed", &[]);
        assert!(check(&finished).is_err());
        let mut following = finished.clone();
        following.spec = json!({"includeNewNodes": true}).into();
        assert!(check(&following).is_ok());
        finished.kind = Kind::Upgrade;
        assert!(check(&finished).is_ok());
        let mut running = operation("Running", &[]);
        assert!(check(&running).is_ok());
        let label = (LABEL_NODEOPUPGRADE.to_owned(), "to-v2".to_owned());
        running.metadata.labels = Some([label].into());
        let error = check(&running).unwrap_err().to_string();
        assert!(error.contains("nodeopupgrade/to-v2"), "{error}");
    }
}
