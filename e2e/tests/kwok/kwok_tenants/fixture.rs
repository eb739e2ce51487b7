//! A cluster with one simulated node, a namespace for operations and a namespace for a tenant.

use e2e::cluster::{Builder, Cluster, ControlPlane, TempNamespace};
use e2e::operator::{self, Spec};
use e2e::supervisor::ProcessHandle;
use e2e::tasks::{self, CHOSEN, CONTROLLERS, STAGES, chosen_node};
use e2e::wait::eventually;
use kube::Client;
use serde_json::{Value, json};

pub(crate) const TENANT: &str = "tenant";
pub(crate) const NODEOP_CONTROLLER: &str = "nodeop-controller";

pub(crate) struct Fixture {
    /// The namespace for operations.
    pub(crate) namespace: TempNamespace,
    pub(crate) client: Client,
    pub(crate) cluster: Cluster,
}

impl Fixture {
    /// Starts the cluster, without a controller.
    pub(crate) async fn start() -> Self {
        let nodes = Cluster::builder().simulated_nodes_with(1, |_| chosen_node());
        Self::start_with(nodes.stages(STAGES)).await
    }

    /// Does the same with other simulated nodes.
    pub(crate) async fn start_with(cluster: Builder) -> Self {
        let cluster = cluster.control_plane(ControlPlane::Full);
        let cluster = cluster.start().await.unwrap();
        let installed = operator::install(&cluster, &operator::CONTROLLERS);
        installed.await.unwrap();
        let tenant = format!(
            "{{apiVersion: v1, kind: Namespace, metadata: {{name: {TENANT}}}}}\n---\n\
             {{apiVersion: v1, kind: ServiceAccount, \
             metadata: {{name: default, namespace: {TENANT}}}}}"
        );
        cluster.apply_yaml(&tenant).await.unwrap();
        Self {
            namespace: cluster.temp_namespace("operations").await.unwrap(),
            client: cluster.client().unwrap(),
            cluster,
        }
    }

    pub(crate) async fn start_controller(&self, name: &str) -> ProcessHandle {
        let (name, argument) = CONTROLLERS
            .into_iter()
            .find(|(known, _)| *known == name)
            .unwrap();
        let spec = Spec::new(name).arguments([argument]);
        spec.start(&self.cluster).await.unwrap()
    }

    /// Creates an object in the collection with this path. Does not parse the response, because our
    /// types may be unable to.
    pub(crate) async fn post(&self, path: &str, object: &Value) {
        let request = http::Request::post(path).header("content-type", "application/json");
        let request = request.body(object.to_string().into_bytes()).unwrap();
        match self.client.request_text(request).await {
            Ok(_) => {}
            // A hostile object can take the API server longer than its timeout on a busy machine.
            // It may still store the object.
            Err(kube::Error::Api(status)) if status.code == 504 => {
                let name = object["metadata"]["name"].as_str().unwrap();
                self.wait_until_stored(&format!("{path}/{name}")).await;
            }
            Err(error) => panic!("failed to post to {path}: {error:.500}"),
        }
    }

    async fn wait_until_stored(&self, path: &str) {
        eventually(&format!("{path} is stored after a timeout"), async || {
            let request = http::Request::get(path).body(Vec::new()).unwrap();
            self.client.request_text(request).await.ok()
        })
        .await;
    }

    /// Creates a `NodeOp` for the simulated node, with further fields in `spec`.
    pub(crate) async fn create_node_op(&self, name: &str, mut spec: Value) {
        let (label, value) = CHOSEN;
        spec["command"] = json!(["true"]);
        spec["nodeSelector"] = json!({"matchLabels": {label: value}});
        let object = json!({"metadata": {"name": name}, "spec": spec});
        let created = tasks::create(&self.client, self.namespace.name(), "NodeOp", object);
        created.await.unwrap();
    }

    /// Waits until a field of the `NodeOp`'s status contains the text, and returns the `NodeOp`.
    pub(crate) async fn status_has(&self, name: &str, field: &str, text: &str) -> Value {
        let api = tasks::objects(&self.client, self.namespace.name(), "NodeOp");
        eventually(&format!("{field} of {name} has {text:?}"), async || {
            let node_op = json!(api.get(name).await.unwrap());
            let has_text = node_op["status"][field].as_str()?.contains(text);
            has_text.then_some(node_op)
        })
        .await
    }
}

pub(crate) fn log(process: &ProcessHandle) -> String {
    std::fs::read_to_string(process.log()).unwrap()
}

/// Returns the peak resident memory of a process, in MiB.
pub(crate) fn peak_memory(process: &ProcessHandle) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", process.pid())).unwrap();
    let (_, rest) = status.split_once("VmHWM:").unwrap();
    let kibibytes: u64 = rest.split_whitespace().next().unwrap().parse().unwrap();
    kibibytes / 1024
}
