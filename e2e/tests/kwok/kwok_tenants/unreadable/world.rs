//! A cluster with all controllers. Before its CRDs became strict, it stored
//! objects that our types cannot parse.

use api_types::crds;
use e2e::cluster::{Cluster, ControlPlane, TempNamespace};
use e2e::operator::{self, Spec};
use e2e::supervisor::ProcessHandle;
use e2e::tasks::{CONTROLLERS, STAGES, Tasks, chosen_node, create};
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use super::legacy::{LEGACY_NAMESPACE, STORED};

pub(crate) struct Shared {
    pub(crate) cluster: Cluster,
    pub(crate) controllers: Vec<ProcessHandle>,
}

impl Shared {
    async fn start() -> Self {
        let cluster = Cluster::builder()
            .control_plane(ControlPlane::Full)
            .simulated_nodes_with(1, |_| chosen_node())
            .stages(STAGES)
            .start()
            .await
            .unwrap();
        store(&cluster).await;
        let specs = CONTROLLERS.map(|(name, argument)| Spec::new(name).arguments([argument]));
        let controllers = operator::start(&cluster, specs.into()).await.unwrap();
        Self {
            cluster,
            controllers,
        }
    }

    /// Checks that no controller has exited or panicked.
    pub(crate) fn assert_all_run(&self) {
        for process in &self.controllers {
            let log = process.log_tail(20);
            assert!(process.exit().is_none(), "{} exited: {log}", process.name());
            let whole = std::fs::read_to_string(process.log()).unwrap();
            assert!(!whole.contains("panicked"), "{}: {log}", process.name());
        }
    }
}

/// Stores the objects while the CRDs accept everything.
async fn store(cluster: &Cluster) {
    for mut crd in crds::all() {
        for version in &mut crd.spec.versions {
            let anything = json!({
                "openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true},
            });
            version.schema = serde_json::from_value(anything).unwrap();
        }
        let text = serde_json::to_string(&crd).unwrap();
        cluster.apply_yaml(&text).await.unwrap();
    }
    let namespace =
        format!("{{apiVersion: v1, kind: Namespace, metadata: {{name: {LEGACY_NAMESPACE}}}}}");
    cluster.apply_yaml(&namespace).await.unwrap();
    let client = cluster.client().unwrap();
    for stored in &STORED {
        let mut object: Value = serde_saphyr::from_str(stored.object).unwrap();
        object["metadata"]["name"] = json!(stored.name);
        create(&client, LEGACY_NAMESPACE, stored.kind, object)
            .await
            .unwrap();
    }
}

pub(crate) async fn shared() -> &'static Shared {
    static SHARED: OnceCell<Shared> = OnceCell::const_new();
    SHARED.get_or_init(Shared::start).await
}

/// Creates a valid task for each controller, and waits until all tasks are done.
pub(crate) async fn assert_others_are_served(namespace: &TempNamespace, name: &str) {
    let cluster = &shared().await.cluster;
    let tasks = Tasks::create(cluster, namespace, name).await.unwrap();
    tasks.done().await.unwrap();
}
