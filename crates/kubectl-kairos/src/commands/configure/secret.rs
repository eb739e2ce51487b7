//! The Secrets in which `configure` stores the versions of a cloud config.
//!
//! Each version has its own immutable Secret, named by its hash. The same file therefore changes
//! nothing, and a node in progress keeps its version when the NodeConfig gets the next one.
//! Kubernetes deletes a Secret with its owner, which at first is the NodeConfig. An edit deletes
//! the previous Secret, or hands it over to the NodeOp that still uses it. So nothing has to list
//! Secrets, which would reveal all of the namespace.
//!
//! Another run may be about to name such a Secret. That run writes its Secret before the NodeConfig
//! without an owner, and afterwards with one. The second write creates a deleted Secret again, or
//! else changes the resourceVersion, which is a precondition of the deletion and the handover.

use api_types::names::LABEL_NODECONFIG;
use api_types::nodeconfig::{DEFAULT_KEY, config_name};
use api_types::{NodeConfig, NodeOp};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions};
use kube::{Api, Resource, ResourceExt as _};
use operator_runtime::names::{is_object_name, short_hash};
use operator_runtime::untrusted::unreadable_reason;
use serde_json::{Value, json};

use crate::cluster::connection::{Connection, PATCH_MANAGER};
use crate::cluster::explain::Conflict;
use crate::cluster::find;
use crate::manifest::manifest;
use crate::output::terminal::note;
use crate::state::object::{ObjectKind, Scope};
use crate::state::operation::Kind;
use crate::state::spec::OperationSpec;

/// One version of a cloud config. It has no `Debug`, because the text may contain passwords.
pub(super) struct ConfigSecret<'a> {
    config: &'a str,
    text: &'a str,
}

/// The admission policy lets the Pods of a NodeOp mount only Secrets that start with `nodeop-`.
fn prefix(config: &str) -> String {
    format!("nodeop-{config}-")
}

impl<'a> ConfigSecret<'a> {
    /// `config` is the name of the NodeConfig.
    pub(super) fn new(config: &'a str, text: &'a str) -> Self {
        Self { config, text }
    }

    pub(super) fn name(&self) -> String {
        prefix(self.config) + &short_hash(&[self.text])
    }

    /// Creates or updates the Secret. The API server rejects this if an immutable Secret of that
    /// name has other content. `owner` is the UID of the NodeConfig.
    pub(super) async fn apply(
        &self,
        connection: &Connection,
        owner: Option<&str>,
    ) -> anyhow::Result<()> {
        let name = self.name();
        let owners = owner.map(|uid| [owner_reference::<NodeConfig>(self.config, uid)]);
        let secret = Patch::Apply(manifest::<Secret>(json!({
            "metadata": {
                "name": name, "labels": {LABEL_NODECONFIG: self.config}, "ownerReferences": owners,
            },
            "immutable": true,
            "data": {DEFAULT_KEY: ByteString(self.text.into())},
        })));
        let api: Api<Secret> = connection.api();
        let parameters = PatchParams::apply(PATCH_MANAGER).force();
        let call = api.patch_metadata(&name, &parameters, &secret);
        connection
            .write(format!("apply secret/{name}"), "secrets", call)
            .await?;
        Ok(())
    }
}

fn owner_reference<K: Resource<DynamicType = ()>>(name: &str, uid: &str) -> Value {
    json!({"apiVersion": K::api_version(&()), "kind": K::kind(&()), "name": name, "uid": uid})
}

/// Gets rid of the Secret with this name, if the command has created it for the NodeConfig `config`
/// and no NodeConfig names it. A failure is only a warning, because the rollout does not depend on
/// it.
pub(super) async fn release(connection: &Connection, config: &str, name: &str) {
    if name.starts_with(&prefix(config))
        && is_object_name(name)
        && let Err(error) = delete_or_hand_over(connection, config, name).await
        && !error.is::<Conflict>()
    {
        note(&format!("warning: secret/{name} may be left: {error:#}"));
    }
}

async fn delete_or_hand_over(
    connection: &Connection,
    config: &str,
    name: &str,
) -> anyhow::Result<()> {
    let api: Api<Secret> = connection.api();
    let parameters = PatchParams::apply(PATCH_MANAGER);
    let patch = async |metadata: Value| {
        let patch = Patch::Merge(json!({"metadata": metadata}));
        let call = api.patch_metadata(name, &parameters, &patch);
        connection
            .call_if_exists(format!("patch secret/{name}"), call)
            .await
    };
    // An empty patch reads the metadata without a further permission.
    let secret = match patch(json!({})).await? {
        Some(secret) if config_name(&secret) == Some(config) => secret.metadata,
        Some(_) | None => return Ok(()),
    };
    let mut owners = Vec::new();
    // A name passes from a NodeConfig to its NodeOp, so this order misses none.
    for kind in [ObjectKind::CONFIG, ObjectKind::Operation(Kind::NodeOp)] {
        for user in find::list_unparsed(connection, kind, Scope::Namespace).await? {
            // A user may have copied the name into any field of another object.
            let spec = OperationSpec::from_object(&user).stored.to_string();
            if !spec.contains(name) && unreadable_reason(&user).is_none() {
                continue;
            }
            if kind == ObjectKind::CONFIG {
                return Ok(());
            }
            let uid = user.uid().unwrap_or_default();
            owners.push(owner_reference::<NodeOp>(&user.name_any(), &uid));
        }
    }
    if owners.is_empty() {
        let unchanged = DeleteParams::default().preconditions(Preconditions {
            resource_version: secret.resource_version,
            uid: secret.uid,
        });
        let call = api.delete(name, &unchanged);
        connection
            .call_if_exists(format!("delete secret/{name}"), call)
            .await?;
    } else {
        patch(json!({"resourceVersion": secret.resource_version, "ownerReferences": owners}))
            .await?;
    }
    Ok(())
}
