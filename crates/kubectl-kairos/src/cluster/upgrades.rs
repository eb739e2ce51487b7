//! Finds the operations of a cluster, for commands that are given no name.

use std::cmp::Reverse;

use anyhow::bail;
use api_types::nodeopupgrade::UpgradePhase;
use kube::ResourceExt as _;
use kube::api::DynamicObject;

use crate::cluster::connection::Connection;
use crate::cluster::explain::{Inaccessible, if_accessible};
use crate::cluster::find;
use crate::cluster::rbac::Permissions;
use crate::flags::ConnectionFlags;
use crate::output::terminal::note;
use crate::state::object::{Object, ObjectKind, Scope};
use crate::state::operation::{Kind, Operation};
use crate::state::spec::OperationSpec;

/// The `generateName` of the upgrades that `--preview` creates.
pub(crate) const PREVIEW_PREFIX: &str = "preview-";

/// Maximum number of operations that an error lists.
const MAX_SHOWN: usize = 10;

/// What a command without a name is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    /// An operation that is neither finished nor paused, which the command pauses or shows.
    Running,
    /// An operation that the command resumes.
    Paused,
    /// An operation that the command retries.
    Failed,
}

impl Subject {
    fn matches(self, operation: &Operation) -> bool {
        let is_paused = operation.spec.paused;
        match self {
            Self::Running => !operation.is_finished() && !is_paused,
            Self::Paused => !operation.is_finished() && is_paused,
            Self::Failed => {
                operation.phase() == Some(UpgradePhase::Failed) || operation.awaits_recovery()
            }
        }
    }
}

/// Lists the operations of a kind, newest first. Falls back to the namespace if the user may not
/// list them in the whole cluster.
pub(crate) async fn list_kind(
    connection: &Connection,
    kind: Kind,
    scope: Scope,
) -> anyhow::Result<Vec<DynamicObject>> {
    let kind = ObjectKind::Operation(kind);
    let mut objects = match find::list_unparsed(connection, kind, scope).await {
        Err(error) if scope == Scope::Cluster && error.is::<Inaccessible>() => {
            find::list_unparsed(connection, kind, Scope::Namespace).await?
        }
        listed => listed?,
    };
    objects.sort_by_key(|object| Reverse(object.creation_timestamp()));
    Ok(objects)
}

/// Returns the upgrades without the previews, as [`list_kind`] finds them.
pub(crate) async fn list(
    connection: &Connection,
    scope: Scope,
) -> anyhow::Result<Vec<DynamicObject>> {
    let mut upgrades = list_kind(connection, Kind::Upgrade, scope).await?;
    upgrades.retain(|upgrade| !is_preview(upgrade));
    Ok(upgrades)
}

/// Returns the NodeOps, as [`list_kind`] finds them.
pub(crate) async fn node_ops(
    connection: &Connection,
    scope: Scope,
) -> anyhow::Result<Vec<Operation>> {
    operations(connection, Kind::NodeOp, scope).await
}

async fn operations(
    connection: &Connection,
    kind: Kind,
    scope: Scope,
) -> anyhow::Result<Vec<Operation>> {
    let objects = list_kind(connection, kind, scope).await?;
    Ok(objects
        .into_iter()
        .filter_map(|object| parse(kind, object))
        .collect())
}

fn parse(kind: Kind, object: DynamicObject) -> Option<Operation> {
    let object = Object::new(ObjectKind::Operation(kind), object);
    object.into_operation().ok()
}

/// Requires `spec.paused`, because a preview that was left behind and then resumed is a real
/// upgrade.
fn is_preview(upgrade: &DynamicObject) -> bool {
    upgrade.metadata.generate_name.as_deref() == Some(PREVIEW_PREFIX)
        && OperationSpec::from_object(upgrade).paused
}

/// Returns the name that the user gave, or else KIND/NAME of the only operation that the command
/// can mean, with a connection to its namespace. Only `--namespace` confines the search, also if
/// it is empty and so means the namespace of the context.
pub(crate) async fn named_or_only(
    flags: &ConnectionFlags,
    permissions: Permissions,
    name: Option<&str>,
    subject: Subject,
) -> anyhow::Result<(Connection, String)> {
    let connection = Connection::open(flags, permissions).await?;
    match (name, &flags.namespace) {
        (Some(name), _) => Ok((connection, name.to_owned())),
        (None, Some(_)) => only(&connection, Scope::Namespace, subject).await,
        (None, None) => only(&connection, Scope::Cluster, subject).await,
    }
}

/// The default is the only upgrade, whatever its state. But that upgrade usually stays after it has
/// finished, and must not hide a NodeOp or a NodeConfig that the command is about.
pub(crate) async fn only(
    connection: &Connection,
    scope: Scope,
    subject: Subject,
) -> anyhow::Result<(Connection, String)> {
    let mut upgrades = list(connection, scope).await?;
    let mut others = if_accessible(node_ops(connection, scope).await)?.unwrap_or_default();
    others.retain(|node_op| !belongs_to_upgrade(node_op));
    if let Some(configs) = if_accessible(operations(connection, Kind::Config, scope).await)? {
        others.retain(|node_op| !node_op.has_parent(Kind::Config));
        others.extend(configs);
    }
    // A repeated `pause` must not move on to the finished upgrade, and so stop its next release.
    let is_any_running = others.iter().any(|other| subject.matches(other))
        || upgrades.iter().any(|upgrade| {
            parse(Kind::Upgrade, upgrade.clone()).is_none_or(|upgrade| !upgrade.is_finished())
        });
    let wanted = match subject {
        Subject::Running if !is_any_running => Subject::Paused,
        subject => subject,
    };
    others.retain(|other| wanted.matches(other));
    if !others.is_empty() {
        upgrades.retain(|upgrade| {
            parse(Kind::Upgrade, upgrade.clone())
                .is_none_or(|upgrade| upgrade.unreadable.is_some() || subject.matches(&upgrade))
        });
    }
    let candidates: Vec<(String, String)> = upgrades
        .iter()
        .map(|upgrade| {
            let name = format!("{}/{}", Kind::Upgrade.resource(), upgrade.name_any());
            (name, upgrade.namespace().unwrap_or_default())
        })
        .chain(
            others
                .iter()
                .map(|other| (other.to_string(), other.namespace().to_owned())),
        )
        .collect();
    // A forgotten NodeOp must not start to run its command without being named.
    let needs_name = subject != Subject::Running && !others.is_empty();
    match &*candidates {
        [] => bail!(
            "no upgrade was found. Name one of the objects that {} lists.",
            connection.command("kubectl kairos status --all-namespaces")
        ),
        [(name, namespace)] if !needs_name => {
            if namespace != connection.namespace() {
                note(&format!("Using {name} in namespace {namespace}."));
            }
            Ok((connection.in_namespace(namespace), name.clone()))
        }
        several => {
            let mut lines: Vec<String> = several
                .iter()
                .take(MAX_SHOWN)
                .map(|(name, namespace)| format!("  {name} --namespace {namespace}"))
                .collect();
            if several.len() > MAX_SHOWN {
                lines.push(format!("  and {} more", several.len() - MAX_SHOWN));
            }
            bail!(
                "nothing was done. Name the operation that you mean:\n{}",
                lines.join("\n")
            )
        }
    }
}

/// Also recognizes the NodeOps that have no label of their upgrade, as the check of a preview.
fn belongs_to_upgrade(node_op: &Operation) -> bool {
    let kind = Kind::Upgrade.api_resource().kind;
    node_op.has_parent(Kind::Upgrade)
        || node_op
            .metadata
            .owner_references
            .iter()
            .flatten()
            .any(|owner| owner.kind == kind)
}

#[cfg(test)]
mod tests {
    use api_types::names::LABEL_NODEOPUPGRADE;
    use serde_json::json;

    use super::*;
    use crate::testing::{PERMISSIONS, connection_to};

    #[tokio::test]
    async fn forbidden_list_falls_back_to_namespace() {
        for (code, expected) in [(200, Some("ops")), (403, Some("default")), (500, None)] {
            let connection = connection_to(PERMISSIONS, move |_, request| {
                let (code, namespace) = if request.contains("/namespaces/default/") {
                    (200, "default")
                } else {
                    (code, "ops")
                };
                let upgrade = json!({"metadata": {"name": "a", "namespace": namespace}});
                let items = Vec::from_iter(request.contains("/nodeopupgrades").then_some(upgrade));
                let body = json!({"code": code, "metadata": {}, "items": items});
                (format!("{code} -"), body.to_string())
            })
            .await;
            let found = only(&connection, Scope::Cluster, Subject::Running)
                .await
                .ok();
            assert_eq!(found.as_ref().map(|(found, _)| found.namespace()), expected);
        }
    }

    #[tokio::test]
    async fn finished_upgrade_does_not_hide_node_op() {
        let both = "  nodeopupgrade/kairos --namespace a\n  nodeop/reboot --namespace a";
        let listed = "mean:\n  nodeop/reboot --namespace a";
        for (subject, upgrade, node_op, expected) in [
            (
                Subject::Running,
                "Completed",
                "Running",
                Ok("nodeop/reboot"),
            ),
            (
                Subject::Running,
                "Completed",
                "Failed",
                Ok("nodeopupgrade/kairos"),
            ),
            (
                Subject::Running,
                "Running",
                "Paused",
                Ok("nodeopupgrade/kairos"),
            ),
            (Subject::Running, "Completed", "Paused", Ok("nodeop/reboot")),
            (Subject::Running, "Pending", "Running", Err(both)),
            (
                Subject::Paused,
                "Paused",
                "Running",
                Ok("nodeopupgrade/kairos"),
            ),
            (Subject::Paused, "Completed", "Paused", Err(listed)),
            (
                Subject::Failed,
                "Failed",
                "Completed",
                Ok("nodeopupgrade/kairos"),
            ),
            (Subject::Failed, "Failed", "Failed", Err(both)),
            (Subject::Failed, "Completed", "Failed", Err(listed)),
        ] {
            let connection = connection_to(PERMISSIONS, move |_, request| {
                let object = |name: &str, state: &str| {
                    json!({
                        "metadata": {"name": name, "namespace": "a"},
                        "spec": {"paused": state == "Paused"},
                        "status": {"phase": state.replace("Paused", "Running")},
                    })
                };
                let mut owned = object("kairos", upgrade);
                let items = if request.contains("/nodeopupgrades") {
                    json!([owned])
                } else if request.contains("/nodeconfigs") {
                    json!([])
                } else {
                    owned["metadata"]["labels"] = json!({LABEL_NODEOPUPGRADE: "kairos"});
                    json!([owned, object("reboot", node_op)])
                };
                (
                    "200 OK".to_owned(),
                    json!({"metadata": {}, "items": items}).to_string(),
                )
            })
            .await;
            match (only(&connection, Scope::Cluster, subject).await, expected) {
                (Ok((_, name)), Ok(expected)) => assert_eq!(name, expected),
                (Err(error), Err(end)) => assert!(error.to_string().ends_with(end), "{error}"),
                _ => panic!("{subject:?} {upgrade} {node_op}"),
            }
        }
    }
}
