//! Finds the upgrades of a cluster, for commands that are given no name.

use std::cmp::Reverse;

use anyhow::bail;
use kube::ResourceExt as _;
use kube::api::DynamicObject;

use crate::build::explain::Inaccessible;
use crate::build::rbac::Permissions;
use crate::client::connection::Connection;
use crate::client::find;
use crate::flags::ConnectionFlags;
use crate::output::terminal::note;
use crate::state::object::{ObjectKind, Scope};
use crate::state::operation::Kind;

/// The `generateName` of the upgrades that `--preview` creates.
pub(crate) const PREVIEW_PREFIX: &str = "preview-";

/// Returns the upgrades without the previews, newest first. Falls back to the namespace if the user
/// may not list upgrades in the whole cluster.
pub(crate) async fn list(
    connection: &Connection,
    scope: Scope,
) -> anyhow::Result<Vec<DynamicObject>> {
    let kind = ObjectKind::Operation(Kind::Upgrade);
    let mut upgrades = match find::list_unparsed(connection, kind, scope).await {
        Err(error) if scope == Scope::Cluster && error.is::<Inaccessible>() => {
            find::list_unparsed(connection, kind, Scope::Namespace).await?
        }
        listed => listed?,
    };
    upgrades.retain(|upgrade| !is_preview(upgrade));
    upgrades.sort_by_key(|upgrade| Reverse(upgrade.creation_timestamp()));
    Ok(upgrades)
}

/// Requires `spec.paused`, because a preview that was left behind and then resumed is a real
/// upgrade.
fn is_preview(upgrade: &DynamicObject) -> bool {
    upgrade.metadata.generate_name.as_deref() == Some(PREVIEW_PREFIX)
        && upgrade.data["spec"]["paused"] == true
}

/// Returns the name that the user gave, or else KIND/NAME of the only upgrade, with a connection to
/// its namespace. Only `--namespace` confines the search.
pub(crate) async fn named_or_only(
    flags: &ConnectionFlags,
    permissions: Permissions,
    name: Option<&str>,
) -> anyhow::Result<(Connection, String)> {
    let connection = Connection::open(flags, permissions).await?;
    match (name, &flags.namespace) {
        (Some(name), _) => Ok((connection, name.to_owned())),
        (None, Some(_)) => only(&connection, Scope::Namespace).await,
        (None, None) => only(&connection, Scope::Cluster).await,
    }
}

async fn only(connection: &Connection, scope: Scope) -> anyhow::Result<(Connection, String)> {
    match &*list(connection, scope).await? {
        [] => bail!(
            "no upgrade was found. Name one of the objects that {} lists.",
            connection.command("kubectl kairos status --all-namespaces")
        ),
        [upgrade] => {
            let name = format!("{}/{}", Kind::Upgrade.resource(), upgrade.name_any());
            let namespace = upgrade.namespace().unwrap_or_default();
            if namespace != connection.namespace() {
                note(&format!("Using {name} in namespace {namespace}."));
            }
            Ok((connection.in_namespace(&namespace), name))
        }
        several => {
            let names: Vec<String> = several
                .iter()
                .map(|upgrade| {
                    let namespace = upgrade.namespace().unwrap_or_default();
                    format!("  {} --namespace {namespace}", upgrade.name_any())
                })
                .collect();
            bail!(
                "there are several upgrades. Name one:\n{}",
                names.join("\n")
            )
        }
    }
}

#[cfg(test)]
mod tests {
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
                let items = json!([{"metadata": {"name": "a", "namespace": namespace}}]);
                let body = json!({"code": code, "metadata": {}, "items": items});
                (format!("{code} -"), body.to_string())
            })
            .await;
            let found = only(&connection, Scope::Cluster).await.ok();
            assert_eq!(found.as_ref().map(|(found, _)| found.namespace()), expected);
        }
    }
}
