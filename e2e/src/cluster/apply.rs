//! Applies manifests to the cluster.

use anyhow::Context;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{DynamicObject, Patch, PatchParams};
use kube::discovery::{Scope, pinned_kind};
use kube::runtime::conditions::is_crd_established;
use kube::runtime::wait::await_condition;
use kube::{Api, Client, Resource, ResourceExt};
use serde_json::Value;
use tokio::time::timeout;

use super::control_plane::REQUEST;
use super::running::Cluster;
use crate::wait::TIMEOUT;

/// The field manager of everything that this library applies.
const FIELD_MANAGER: &str = "e2e";

impl Cluster {
    /// Applies all documents of a YAML text in order, by server-side apply, also the status if a
    /// document has one. Objects without a namespace go to `default`.
    pub async fn apply_yaml(&self, text: &str) -> anyhow::Result<Vec<DynamicObject>> {
        self.apply_yaml_in("default", text).await
    }

    /// Like [`Self::apply_yaml`], but objects without a namespace go to `namespace`.
    pub async fn apply_yaml_in(
        &self,
        namespace: &str,
        text: &str,
    ) -> anyhow::Result<Vec<DynamicObject>> {
        let client = self.client()?;
        let documents: Vec<Value> =
            serde_saphyr::from_multiple(text).context("the manifests are not YAML")?;
        let mut applied = Vec::new();
        for document in documents.into_iter().filter(|document| !document.is_null()) {
            let wanted: DynamicObject = serde_json::from_value(document)
                .context("a manifest is not a Kubernetes object")?;
            let object = apply(&client, namespace, wanted).await?;
            if object
                .types
                .as_ref()
                .is_some_and(|types| types.kind == "CustomResourceDefinition")
            {
                wait_established(&client, &object.name_any()).await?;
            }
            applied.push(object);
        }
        Ok(applied)
    }

    /// Installs the operator's CRDs, and waits until the API server accepts objects of their kinds.
    pub async fn install_crds(&self) -> anyhow::Result<()> {
        let client = self.client()?;
        let crds = api_types::crds::all();
        for crd in &crds {
            let object = serde_json::to_value(crd).and_then(serde_json::from_value);
            apply(
                &client,
                "default",
                object.context("failed to write a CRD as JSON")?,
            )
            .await?;
        }
        for crd in &crds {
            wait_established(&client, &crd.name_any()).await?;
        }
        Ok(())
    }
}

async fn apply(
    client: &Client,
    namespace: &str,
    object: DynamicObject,
) -> anyhow::Result<DynamicObject> {
    let name = object
        .meta()
        .name
        .clone()
        .context("a manifest has no metadata.name")?;
    let types = object
        .types
        .clone()
        .with_context(|| format!("the manifest of {name} has no apiVersion and kind"))?;
    let failed = || format!("failed to apply {} {name}", types.kind);
    let kind = types.clone().try_into().with_context(failed)?;
    let (resource, capabilities) = timeout(REQUEST, pinned_kind(client, &kind))
        .await
        .with_context(failed)?
        .with_context(failed)?;
    let namespace = object.namespace().unwrap_or_else(|| namespace.to_owned());
    let api: Api<DynamicObject> = match capabilities.scope {
        Scope::Cluster => Api::all_with(client.clone(), &resource),
        Scope::Namespaced => Api::namespaced_with(client.clone(), &namespace, &resource),
    };
    let parameters = PatchParams::apply(FIELD_MANAGER).force();
    let apply = async {
        let patch = Patch::Apply(&object);
        let applied = api.patch(&name, &parameters, &patch).await?;
        let has_status = capabilities
            .subresources
            .iter()
            .any(|(resource, _)| resource.plural == "status");
        if has_status && object.data.get("status").is_some() {
            return api.patch_status(&name, &parameters, &patch).await;
        }
        Ok(applied)
    };
    timeout(REQUEST, apply)
        .await
        .with_context(failed)?
        .with_context(failed)
}

async fn wait_established(client: &Client, name: &str) -> anyhow::Result<()> {
    let api: Api<CustomResourceDefinition> = Api::all(client.clone());
    let established = await_condition(api, name, is_crd_established());
    timeout(TIMEOUT, established)
        .await
        .with_context(|| format!("the CRD {name} was not established within {TIMEOUT:?}"))?
        .with_context(|| format!("failed to read the CRD {name}"))?;
    Ok(())
}
