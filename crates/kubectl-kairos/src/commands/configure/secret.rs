//! The Secrets in which `configure` stores the versions of a cloud config.
//!
//! Each version has its own immutable Secret, named by its hash. The same file therefore changes
//! nothing, and a node in progress keeps its version when the NodeConfig gets the next one.
//! Kubernetes deletes the Secrets with their owner, the NodeConfig. Until then, each run of the
//! command deletes those that nothing names, so only the Secret of a running NodeOp stays longer.
//!
//! Another run may be about to name such a Secret. That run writes its Secret before the NodeConfig
//! without an owner, and afterwards with one. The second write creates a deleted Secret again, or
//! else changes the resourceVersion, which is a precondition of the deletion.

use api_types::NodeConfig;
use api_types::names::LABEL_NODECONFIG;
use api_types::nodeconfig::DEFAULT_KEY;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, Preconditions};
use kube::core::PartialObjectMeta;
use kube::{Api, Resource as _, ResourceExt as _};
use operator_runtime::names::short_hash;
use operator_runtime::untrusted::{self, unreadable_reason};
use serde_json::json;

use crate::client::connection::{Connection, PATCH_MANAGER};
use crate::client::find;
use crate::output::terminal::note;
use crate::request::explain::Conflict;
use crate::request::manifest::manifest;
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
        let owners = owner.map(|uid| {
            json!([{
                "apiVersion": NodeConfig::api_version(&()), "kind": NodeConfig::kind(&()),
                "name": self.config, "uid": uid,
            }])
        });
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
            .call(format!("apply secret/{name}"), call)
            .await?;
        Ok(())
    }
}

/// Deletes the Secrets of a NodeConfig that are not in use. A failure is only a warning, because
/// the rollout does not depend on it.
pub(super) async fn prune(connection: &Connection, config: &str) {
    if let Err(error) = delete_unused(connection, config).await {
        note(&format!("warning: old Secrets may be left: {error:#}"));
    }
}

async fn delete_unused(connection: &Connection, config: &str) -> anyhow::Result<()> {
    let api: Api<PartialObjectMeta<Secret>> = connection.api();
    let ours = ListParams::default().labels(&format!("{LABEL_NODECONFIG}={config}"));
    let list = untrusted::list(&api, &ours);
    let mut unused = connection.call("list secrets", list).await?;
    unused.retain(|secret| secret.name_any().starts_with(&prefix(config)));
    // A name passes from a NodeConfig to its NodeOp, so this order misses none.
    for kind in [ObjectKind::CONFIG, ObjectKind::Operation(Kind::NodeOp)] {
        if unused.is_empty() {
            break;
        }
        for user in find::list_unparsed(connection, kind, Scope::Namespace).await? {
            // A user may have copied the name into any field of another object.
            let spec = OperationSpec::from_object(&user).stored.to_string();
            let is_readable = unreadable_reason(&user).is_none();
            unused.retain(|secret| is_readable && !spec.contains(&secret.name_any()));
        }
    }
    for secret in unused {
        let name = secret.name_any();
        let unchanged = DeleteParams::default().preconditions(Preconditions {
            resource_version: secret.metadata.resource_version,
            uid: secret.metadata.uid,
        });
        let what = format!("delete secret/{name}");
        let call = api.delete(&name, &unchanged);
        match connection.call_if_exists(what, call).await {
            Err(error) if !error.is::<Conflict>() => return Err(error),
            Ok(_) | Err(_) => {}
        }
    }
    Ok(())
}
