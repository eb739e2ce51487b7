//! A task for each controller, on simulated nodes on which all tasks succeed: a command, an
//! upgrade, an ISO image and a new node.

use anyhow::{Context, ensure};
use k8s_openapi::api::core::v1::{Node, PersistentVolume};
use kube::api::{DeleteParams, DynamicObject, PostParams};
use kube::core::{ApiResource, GroupVersionKind};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};

use crate::cluster::{Cluster, TempNamespace, simulated_node};
use crate::wait;

/// Stages for [`crate::cluster::Builder::stages`].
pub const STAGES: &str = include_str!("tasks.yaml");
/// The label of the simulated node that commands and upgrades select.
pub const CHOSEN: (&str, &str) = ("for", "good");

/// Returns the node with the label [`CHOSEN`].
pub fn chosen_node() -> Node {
    let mut node = simulated_node("chosen");
    let (label, value) = CHOSEN;
    node.labels_mut().insert(label.to_owned(), value.to_owned());
    node
}

/// The controllers, each with the argument that it is started with.
pub const CONTROLLERS: [(&str, &str); 4] = [
    ("nodeop-controller", "--agent-image=agent"),
    ("upgrade-controller", "--log-level=info"),
    ("artifact-controller", "--worker-image=worker"),
    ("node-labeller", "--detect-image=detect"),
];

/// Tasks that the controllers process.
pub struct Tasks {
    client: Client,
    namespace: String,
    name: String,
    /// Name of the new node.
    node: String,
}

/// Returns the custom resource of a kind.
pub fn resource(kind: &str) -> ApiResource {
    let (group, version) = match kind {
        "OSArtifact" => ("build.kairos.io", "v1alpha2"),
        _ => ("operator.kairos.io", "v1alpha1"),
    };
    ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind))
}

/// Returns the API for custom resources of a kind in a namespace.
pub fn objects(client: &Client, namespace: &str, kind: &str) -> Api<DynamicObject> {
    Api::namespaced_with(client.clone(), namespace, &resource(kind))
}

/// Creates a custom resource of a kind.
pub async fn create(
    client: &Client,
    namespace: &str,
    kind: &str,
    mut object: Value,
) -> anyhow::Result<()> {
    let resource = resource(kind);
    object["apiVersion"] = json!(resource.api_version);
    object["kind"] = json!(kind);
    let object = serde_json::from_value(object).context("failed to read the object")?;
    let api = objects(client, namespace, kind);
    api.create(&PostParams::default(), &object)
        .await
        .with_context(|| format!("failed to create a {kind}"))?;
    Ok(())
}

impl Tasks {
    /// Creates a task for each controller.
    pub async fn create(
        cluster: &Cluster,
        namespace: &TempNamespace,
        name: &str,
    ) -> anyhow::Result<Self> {
        let tasks = Self {
            client: cluster.client()?,
            namespace: namespace.name().to_owned(),
            name: name.to_owned(),
            node: format!("{}-{name}", namespace.name()),
        };
        tasks.create_node_and_volume().await?;
        for (kind, _, spec) in tasks.all() {
            // The NodeOp of an upgrade has the name of the upgrade, so each kind gets another name.
            let name = tasks.name_of(kind);
            let object = json!({"metadata": {"name": name}, "spec": spec});
            create(&tasks.client, &tasks.namespace, kind, object).await?;
        }
        Ok(tasks)
    }

    async fn create_node_and_volume(&self) -> anyhow::Result<()> {
        let nodes: Api<Node> = Api::all(self.client.clone());
        let node = simulated_node(&self.node);
        nodes
            .create(&PostParams::default(), &node)
            .await
            .context("failed to create a node")?;
        let volume = serde_json::from_value(json!({
            "metadata": {"name": self.node},
            "spec": {
                "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "100Gi"},
                "storageClassName": self.node,
                "hostPath": {"path": "/nowhere"}, "persistentVolumeReclaimPolicy": "Retain",
                // Keeps the build away from real nodes.
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [
                    {"key": "kubernetes.io/hostname", "operator": "In", "values": [self.node]}]}]}},
            },
        }))
        .context("failed to read the volume")?;
        let volumes: Api<PersistentVolume> = Api::all(self.client.clone());
        volumes
            .create(&PostParams::default(), &volume)
            .await
            .context("failed to create a volume")?;
        Ok(())
    }

    fn name_of(&self, kind: &str) -> String {
        format!("{}-{}", self.name, kind.to_lowercase())
    }

    /// Returns kind, final phase and spec of each custom resource.
    fn all(&self) -> [(&'static str, &'static str, Value); 3] {
        let (label, value) = CHOSEN;
        let selector = json!({"matchLabels": {label: value}});
        [
            (
                "NodeOp",
                "Completed",
                json!({"command": ["true"], "nodeSelector": selector}),
            ),
            (
                "NodeOpUpgrade",
                "Completed",
                json!({
                    "image": "kairos:v2", "nodeSelector": selector, "upgradeActive": false,
                    "upgradeRecovery": true,
                }),
            ),
            (
                "OSArtifact",
                "Ready",
                json!({
                    "imageName": "kairos:v2", "iso": true,
                    "volume": {"storageClassName": self.node},
                }),
            ),
        ]
    }

    /// Lists the tasks that are not done.
    async fn open(&self) -> anyhow::Result<Vec<String>> {
        let mut open = Vec::new();
        for (kind, phase, _) in self.all() {
            let api = objects(&self.client, &self.namespace, kind);
            let found = api.get(&self.name_of(kind)).await?;
            let conditions = found.data["status"]["conditions"].as_array();
            // An older upgrade of the same test may select the same node.
            let waits = conditions.is_some_and(|all| {
                all.iter()
                    .any(|condition| condition["reason"] == "OtherUpgrade")
            });
            if found.data["status"]["phase"] != phase && !waits {
                open.push(format!("the {kind} is {}", found.data["status"]));
            }
        }
        let nodes: Api<Node> = Api::all(self.client.clone());
        let node = nodes.get(&self.node).await?;
        if !node.labels().contains_key("kairos.io/release") {
            open.push(format!("node {} is not labeled", self.node));
        }
        Ok(open)
    }

    /// Waits until all tasks are done, then deletes the new node.
    pub async fn done(self) -> anyhow::Result<()> {
        let mut open = Ok(Vec::new());
        // The tasks have many steps.
        wait::within(4 * wait::TIMEOUT, async || {
            open = self.open().await;
            open.as_ref().map_or(true, Vec::is_empty)
        })
        .await;
        let open = open?;
        ensure!(open.is_empty(), "not done: {open:#?}");
        let nodes: Api<Node> = Api::all(self.client.clone());
        nodes
            .delete(&self.node, &DeleteParams::default())
            .await
            .context("failed to delete a node")?;
        Ok(())
    }
}
