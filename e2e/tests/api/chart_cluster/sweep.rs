//! Removes what earlier tests left in the cluster, even if they were interrupted.

use std::collections::BTreeSet;
use std::time::Duration;

use api_types::names::ANNOTATION_DO_NOT_DISRUPT;
use e2e::wait::eventually;
use k8s_openapi::api::core::v1::Node;
use kube::api::{DeleteParams, DynamicObject, ListParams, Patch, PatchParams};
use kube::core::ApiResource;
use kube::discovery::{Discovery, Scope, verbs};
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;

/// Interval between listings of all objects, each of which costs a hundred requests.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);

/// Kinds whose objects Kubernetes itself creates all the time.
const IGNORED_KINDS: [&str; 5] = ["Event", "Lease", "EndpointSlice", "Endpoints", "APIService"];

/// An object with its resource and namespace.
struct Found {
    resource: ApiResource,
    namespace: Option<String>,
    object: DynamicObject,
}

impl Found {
    fn line(&self) -> String {
        let namespace = self.namespace.as_deref().unwrap_or_default();
        let kind = &self.resource.kind;
        let name = self.object.name_any();
        format!("{kind} {namespace}/{name}")
    }
}

/// Returns every object of the cluster as KIND NAMESPACE/NAME, without kinds that Kubernetes
/// creates all the time.
pub(crate) async fn everything(client: &Client) -> BTreeSet<String> {
    objects(client).await.iter().map(Found::line).collect()
}

/// Deletes all objects that are not in `clean`, waits until they are gone, and makes the nodes
/// usable again.
pub(crate) async fn sweep(client: &Client, clean: &BTreeSet<String>) {
    eventually("what an earlier test left is gone", async || {
        let all = objects(client).await;
        let left: Vec<&Found> = all
            .iter()
            .filter(|found| !clean.contains(&found.line()))
            .collect();
        for found in &left {
            remove(client, found).await;
        }
        if !left.is_empty() {
            tokio::time::sleep(INTERVAL).await;
        }
        left.is_empty().then_some(())
    })
    .await;
    let nodes: Api<Node> = Api::all(client.clone());
    let parameters = PatchParams::default();
    let fresh = Patch::Merge(json!({
        "metadata": {"annotations": {ANNOTATION_DO_NOT_DISRUPT: null}},
        "spec": {"taints": null, "unschedulable": null},
    }));
    for name in ["simulated-0", "simulated-1"] {
        nodes.patch(name, &parameters, &fresh).await.unwrap();
    }
}

async fn remove(client: &Client, found: &Found) {
    let resource = &found.resource;
    let api: Api<DynamicObject> = match &found.namespace {
        Some(namespace) => Api::namespaced_with(client.clone(), namespace, resource),
        None => Api::all_with(client.clone(), resource),
    };
    let name = found.object.name_any();
    // Both requests fail if the object has just gone. If it still exists, the next attempt
    // finds it again.
    api.delete(&name, &DeleteParams::background()).await.ok();
    if resource.group.ends_with(".kairos.io") {
        let remove_finalizers = Patch::Merge(json!({"metadata": {"finalizers": null}}));
        api.patch(&name, &PatchParams::default(), &remove_finalizers)
            .await
            .ok();
    }
}

async fn objects(client: &Client) -> Vec<Found> {
    // A group whose CRD is being deleted can be gone before its kinds are read.
    let discovery = eventually("all kinds are known", async || {
        Discovery::new(client.clone()).run().await.ok()
    })
    .await;
    let mut all = Vec::new();
    for (resource, capabilities) in discovery
        .groups()
        .flat_map(kube::discovery::ApiGroup::recommended_resources)
    {
        if !capabilities.supports_operation(verbs::LIST) || IGNORED_KINDS.contains(&&*resource.kind)
        {
            continue;
        }
        let api: Api<DynamicObject> = Api::all_with(client.clone(), &resource);
        // A kind whose CRD is being deleted cannot be listed.
        let Ok(objects) = api.list(&ListParams::default()).await else {
            continue;
        };
        all.extend(objects.items.into_iter().map(|object| {
            Found {
                resource: resource.clone(),
                namespace: (capabilities.scope == Scope::Namespaced)
                    .then(|| object.namespace().unwrap_or_default()),
                object,
            }
        }));
    }
    all
}
