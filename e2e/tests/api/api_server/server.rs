//! The API server that the tests share, and requests to it.

use api_types::crds;
use e2e::cluster::Cluster;
use e2e::objects;
use e2e::operator::{self, CONTROLLERS, NAMESPACE};
use e2e::wait::TIMEOUT;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{DynamicObject, Patch, PatchParams};
use kube::core::{ApiResource, GroupVersionKind};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use tokio::sync::OnceCell;

pub(crate) fn resource(kind: &str) -> ApiResource {
    let (group, version) = if kind == "OSArtifact" {
        ("build.kairos.io", "v1alpha2")
    } else {
        ("operator.kairos.io", "v1alpha1")
    };
    ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind))
}

/// Installs a CRD as client-side `kubectl apply` does, and waits until the API server serves it.
pub(crate) async fn install(client: &Client, crd: &CustomResourceDefinition) {
    let api: Api<CustomResourceDefinition> = Api::all(client.clone());
    let mut crd = crd.clone();
    let whole = serde_json::to_string(&crd).unwrap();
    crd.annotations_mut().insert(
        "kubectl.kubernetes.io/last-applied-configuration".to_owned(),
        whole,
    );
    let name = crd.name_any();
    api.patch(
        &name,
        &PatchParams::apply("install").force(),
        &Patch::Apply(&crd),
    )
    .await
    .unwrap();
    let established = kube::runtime::wait::await_condition(
        api,
        &name,
        kube::runtime::conditions::is_crd_established(),
    );
    tokio::time::timeout(TIMEOUT, established)
        .await
        .unwrap()
        .unwrap();
}

/// Returns the shared cluster, with the CRDs and the RBAC permissions of all controllers.
pub(crate) async fn cluster() -> &'static Cluster {
    static CLUSTER: OnceCell<Cluster> = OnceCell::const_new();
    let start = async || {
        let cluster = Cluster::builder().start().await.unwrap();
        operator::install(&cluster, &CONTROLLERS).await.unwrap();
        let client = cluster.client().unwrap();
        for crd in crds::all() {
            install(&client, &crd).await;
        }
        for controller in CONTROLLERS {
            let request = json!({
                "group": "coordination.k8s.io", "resource": "leases", "verb": "patch",
                "namespace": NAMESPACE, "name": controller,
            });
            objects::until_permitted(&client, &operator::user(controller), request).await;
        }
        cluster
    };
    CLUSTER.get_or_init(start).await
}

/// Whether the API server stores an object that it accepts.
#[derive(Clone, Copy)]
pub(crate) enum Mode {
    Persist,
    DryRun,
}

/// Creates an object as `kubectl apply` does: an unknown field is an error.
pub(crate) async fn create(
    client: &Client,
    namespace: &str,
    manifest: &Value,
    mode: Mode,
) -> kube::Result<DynamicObject> {
    let api_version = manifest["apiVersion"].as_str().unwrap();
    let root = if api_version.contains('/') {
        "apis"
    } else {
        "api"
    };
    let plural = manifest["kind"].as_str().unwrap().to_lowercase() + "s";
    let dry_run = match mode {
        Mode::Persist => "",
        Mode::DryRun => "&dryRun=All",
    };
    let path = format!(
        "/{root}/{api_version}/namespaces/{namespace}/{plural}?fieldValidation=Strict{dry_run}"
    );
    let request = http::Request::post(path).header("content-type", "application/json");
    client
        .request(request.body(serde_json::to_vec(manifest).unwrap()).unwrap())
        .await
}
