//! Tests that a real API server responds to evictions as the nodeop-controller's drain expects.

use e2e::cluster::TempNamespace;
use e2e::world::Namespaced;
use e2e::{objects, wait};
use http_body_util::BodyExt as _;
use k8s_openapi::api::admissionregistration::v1::ValidatingWebhookConfiguration;
use k8s_openapi::api::core::v1::{Pod, ServiceAccount};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::client::Body;
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};

use super::server::cluster;

struct Shop {
    client: Client,
    namespace: TempNamespace,
}

/// HTTP status code and body of a response.
struct Answer {
    code: u16,
    body: Value,
}

impl Shop {
    async fn new() -> Self {
        let cluster = cluster().await;
        let mut config = cluster.config();
        // The default client retries a 429 for minutes.
        config.default_retry = false;
        let client = Client::try_from(config).unwrap();
        let namespace = cluster.temp_namespace("eviction").await.unwrap();
        let shop = Self { client, namespace };
        let accounts: Api<ServiceAccount> = shop.api();
        objects::create(&accounts, json!({"metadata": {"name": "default"}})).await;
        shop
    }

    fn api<K: Namespaced>(&self) -> Api<K> {
        Api::namespaced(self.client.clone(), self.namespace.name())
    }

    /// Creates a Pod that runs and is Ready, and returns its UID.
    async fn running_pod(&self, name: &str) -> String {
        let pods: Api<Pod> = self.api();
        let pod = json!({
            "metadata": {"name": name, "labels": {"app": "db"}},
            "spec": {"nodeName": "worker", "containers": [{"name": "db", "image": "db"}]},
        });
        let created = objects::create(&pods, pod).await;
        let conditions = json!([{"type": "Ready", "status": "True"}]);
        let status = json!({"phase": "Running", "conditions": conditions});
        objects::patch_status(&pods, name, status).await;
        created.uid().unwrap()
    }

    /// Creates a PDB for all Pods with the label `app=db`. The test sets the status, because no
    /// controller manager runs.
    async fn create_pdb(&self, name: &str, status: Value) {
        let pdbs: Api<PodDisruptionBudget> = self.api();
        let pdb = json!({
            "metadata": {"name": name},
            "spec": {"minAvailable": 1, "selector": {"matchLabels": {"app": "db"}}},
        });
        objects::create(&pdbs, pdb).await;
        objects::patch_status(&pdbs, name, status).await;
    }

    async fn evict(&self, name: &str, delete_options: Value) -> Answer {
        self.evict_in(self.namespace.name(), name, delete_options)
            .await
    }

    async fn evict_in(&self, namespace: &str, name: &str, delete_options: Value) -> Answer {
        let body = json!({
            "apiVersion": "policy/v1", "kind": "Eviction",
            "metadata": {"name": name, "namespace": namespace}, "deleteOptions": delete_options,
        });
        let request = http::Request::post(format!(
            "/api/v1/namespaces/{namespace}/pods/{name}/eviction"
        ))
        .header("content-type", "application/json")
        .body(Body::from(serde_json::to_vec(&body).unwrap()))
        .unwrap();
        let answer = self.client.send(request).await.unwrap();
        let code = answer.status().as_u16();
        let text = answer.into_body().collect().await.unwrap().to_bytes();
        Answer {
            code,
            body: serde_json::from_slice(&text).unwrap(),
        }
    }
}

impl Answer {
    /// Returns the reason of the first cause.
    fn cause(&self) -> Option<&str> {
        self.body["details"]["causes"][0]["reason"].as_str()
    }
}

/// Returns the status of a PDB that allows no eviction, because it needs every healthy Pod.
fn exhausted() -> Value {
    json!({
        "observedGeneration": 1, "disruptionsAllowed": 0, "currentHealthy": 1, "desiredHealthy": 1,
        "expectedPods": 1,
    })
}

#[tokio::test]
async fn eviction_keeps_uid_and_grace_period() {
    let shop = Shop::new().await;
    let uid = shop.running_pod("db-0").await;
    let answer = shop
        .evict(
            "db-0",
            json!({"preconditions": {"uid": uid}, "gracePeriodSeconds": 7}),
        )
        .await;
    assert_eq!(answer.code, 201);
    let pod: Pod = shop.api().get("db-0").await.unwrap();
    assert!(pod.metadata.deletion_timestamp.is_some());
    assert_eq!(pod.metadata.deletion_grace_period_seconds, Some(7));
}

#[tokio::test]
async fn exhausted_pdb_is_named_in_causes() {
    let shop = Shop::new().await;
    shop.running_pod("db-0").await;
    shop.create_pdb("db", exhausted()).await;
    let answer = shop.evict("db-0", json!({})).await;
    assert_eq!(answer.code, 429);
    assert_eq!(answer.cause(), Some("DisruptionBudget"));
}

/// A Pod stays Pending if, for example, its image cannot be pulled.
#[tokio::test]
async fn pending_pod_is_evicted_despite_pdb() {
    let shop = Shop::new().await;
    let pod = json!({
        "metadata": {"name": "db-0", "labels": {"app": "db"}},
        "spec": {"nodeName": "worker", "containers": [{"name": "db", "image": "db"}]},
    });
    objects::create(&shop.api::<Pod>(), pod).await;
    shop.create_pdb("db", exhausted()).await;
    assert_eq!(shop.evict("db-0", json!({})).await.code, 201);
}

#[tokio::test]
async fn overlapping_pdbs_return_500() {
    let shop = Shop::new().await;
    shop.running_pod("db-0").await;
    shop.create_pdb("db", exhausted()).await;
    shop.create_pdb("db-again", exhausted()).await;
    let answer = shop.evict("db-0", json!({})).await;
    assert_eq!(answer.code, 500);
}

#[tokio::test]
async fn replaced_pod_returns_409_and_stays() {
    let shop = Shop::new().await;
    shop.running_pod("db-0").await;
    let wanted = "00000000-0000-0000-0000-000000000000";
    let answer = shop
        .evict("db-0", json!({"preconditions": {"uid": wanted}}))
        .await;
    assert_eq!(answer.code, 409);
    let pod: Pod = shop.api().get("db-0").await.unwrap();
    assert!(pod.metadata.deletion_timestamp.is_none());
}

#[tokio::test]
async fn unresponsive_webhook_returns_500() {
    let shop = Shop::new().await;
    let namespace = shop.namespace.name();
    let webhooks: Api<ValidatingWebhookConfiguration> = Api::all(shop.client.clone());
    let webhook = json!({
        "name": "policy.example.com", "failurePolicy": "Fail", "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
        "clientConfig": {"service": {"namespace": namespace, "name": "gone"}},
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
        "rules": [{
            "apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"],
            "resources": ["pods/eviction"],
        }],
    });
    let configuration = json!({"metadata": {"name": namespace}, "webhooks": [webhook]});
    objects::create(&webhooks, configuration).await;
    // There is no Pod, so the response is a 404 until the API server has loaded the webhook.
    let answer = wait::eventually("the webhook is called", async || {
        let answer = shop.evict("db-0", json!({})).await;
        (answer.code != 404).then_some(answer)
    })
    .await;
    objects::delete(&webhooks, namespace).await;
    assert_eq!(answer.code, 500, "{}", answer.body);
    // The controllers extract the name by matching this text.
    let message = answer.body["message"].as_str().unwrap();
    let expected = "failed calling webhook \"policy.example.com\"";
    assert!(message.contains(expected), "{message}");
}
