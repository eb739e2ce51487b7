//! The cluster that all tests here share, and helpers to use it. Names in the chart are fixed, so
//! only one test runs at a time.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

use api_types::nodeop::{NodeOp, NodeReason};
use e2e::assets::{self, Tool};
use e2e::chart;
use e2e::cluster::{Cluster, ControlPlane, TempNamespace};
use e2e::operator::{NAMESPACE, Spec};
use e2e::supervisor::ProcessHandle;
use e2e::wait::{self, eventually};
use e2e::world::is_cordoned;
use k8s_openapi::api::core::v1::{Namespace, Node};
use kube::api::{DeleteParams, DynamicObject, PostParams};
use kube::core::{ApiResource, GroupVersionKind};
use kube::{Api, Client};
use serde_json::{Value, json};
use tokio::sync::{Mutex, MutexGuard, OnceCell};

use super::sweep::{INTERVAL, everything, sweep};

static CLUSTER: OnceCell<Cluster> = OnceCell::const_new();
/// The objects that exist before the first test.
static CLEAN: OnceCell<BTreeSet<String>> = OnceCell::const_new();
static LOCK: Mutex<()> = Mutex::const_new(());

/// The namespaces of every cluster.
const SYSTEM_NAMESPACES: [&str; 4] = ["default", "kube-node-lease", "kube-public", "kube-system"];

/// The cluster, locked for one test.
pub(crate) struct Fixture {
    pub(crate) client: Client,
    pub(crate) cluster: &'static Cluster,
    _lock: MutexGuard<'static, ()>,
}

/// Output of a command, and whether it succeeded.
pub(crate) struct Output {
    pub(crate) succeeded: bool,
    pub(crate) text: String,
}

impl Output {
    #[track_caller]
    pub(crate) fn assert_success(self) -> Self {
        assert!(self.succeeded, "{}", self.text);
        self
    }
}

pub(crate) async fn run(mut command: Command) -> Output {
    let output = tokio::task::spawn_blocking(move || command.output())
        .await
        .unwrap()
        .unwrap();
    Output {
        succeeded: output.status.success(),
        text: e2e::printed::text(&output),
    }
}

/// Lets Pods succeed that pull images, which the default stages of the simulator do not cover.
const STAGES: &str = include_str!("../../kwok/kwok_nodeop/stages.yaml");

impl Fixture {
    pub(crate) async fn new() -> Self {
        let lock = LOCK.lock().await;
        let cluster = CLUSTER
            .get_or_init(async || {
                let builder = Cluster::builder()
                    .control_plane(ControlPlane::Full)
                    .stages(STAGES)
                    // The nodes send no heartbeats. By default, their Pods would be marked as not
                    // Ready after 50 seconds, and nothing would make them Ready again.
                    .controller_manager_argument("--node-monitor-grace-period=10h");
                // One node to drain, and one node for Pods that cannot run on it meanwhile.
                builder.simulated_nodes(2).start().await.unwrap()
            })
            .await;
        let fixture = Self {
            client: cluster.client().unwrap(),
            cluster,
            _lock: lock,
        };
        let clean = CLEAN.get_or_init(|| fixture.complete()).await;
        sweep(&fixture.client, clean).await;
        fixture
    }

    /// Waits until the cluster has created its own objects, which would otherwise look like
    /// leftovers, and returns them.
    async fn complete(&self) -> BTreeSet<String> {
        let mut before = BTreeSet::new();
        eventually("the cluster is complete", async || {
            let now = self.everything().await;
            let has_all = |namespace: &str| {
                now.contains(&format!("ServiceAccount {namespace}/default"))
                    && now.contains(&format!("ConfigMap {namespace}/kube-root-ca.crt"))
            };
            let complete = now == before && SYSTEM_NAMESPACES.into_iter().all(has_all);
            before.clone_from(&now);
            if !complete {
                tokio::time::sleep(2 * INTERVAL).await;
            }
            complete.then_some(now)
        })
        .await
    }

    /// Returns every object of the cluster, see [`everything`].
    pub(crate) async fn everything(&self) -> BTreeSet<String> {
        everything(&self.client).await
    }

    pub(crate) async fn helm(&self, arguments: &[&str]) -> Output {
        let mut helm = chart::helm(&self.cluster.directory().join("helm")).unwrap();
        helm.arg("--kubeconfig").arg(self.cluster.kubeconfig());
        helm.args(["--namespace", NAMESPACE]).args(arguments);
        run(helm).await
    }

    pub(crate) async fn kubectl(&self, arguments: &[&str]) -> Output {
        let mut kubectl = Command::new(assets::tool(Tool::Kubectl).unwrap());
        kubectl.arg("--kubeconfig").arg(self.cluster.kubeconfig());
        kubectl.current_dir(chart::root()).args(arguments);
        run(kubectl).await
    }

    /// Waits until all CRDs are established. `kubectl wait` alone fails at once for a CRD that has
    /// no conditions yet, which lasts a moment on a busy machine.
    pub(crate) async fn wait_for_crds(&self) {
        let args = ["wait", "crd", "--all", "--for=condition=Established"];
        eventually("all CRDs are established", async || {
            self.kubectl(&args).await.succeeded.then_some(())
        })
        .await;
    }

    /// Uninstalls the chart with the command in docs/uninstall.md.
    pub(crate) async fn uninstall(&self) {
        let command = uninstall_step("helm uninstall ");
        let arguments: Vec<&str> = command.split_whitespace().skip(1).collect();
        self.helm(&arguments).await.assert_success();
    }

    /// Releases the nodes and deletes the CRDs, with the commands in docs/uninstall.md.
    pub(crate) async fn remove_leftovers(&self) {
        let commands = ["kubectl uncordon", "finalizers"]
            .map(uninstall_step)
            .concat();
        let kubectl: PathBuf = assets::tool(Tool::Kubectl).unwrap();
        let path = std::env::var("PATH").unwrap();
        let directory = kubectl.parent().unwrap().display();
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(format!("set -e\n{commands}"));
        shell.env("PATH", format!("{directory}:{path}"));
        shell.env("KUBECONFIG", self.cluster.kubeconfig());
        run(shell).await.assert_success();
    }

    /// Creates the namespace of the controllers, which enforces the Pod Security level
    /// `restricted`.
    pub(crate) async fn restricted_namespace(&self) {
        let yaml = include_str!("../../../../deploy/default/namespace.yaml");
        self.cluster.apply_yaml(yaml).await.unwrap();
    }

    /// Returns `true` if the CRD of NodeOps has a field that the Go operator lacks.
    pub(crate) async fn knows_verify(&self) -> bool {
        let path = "-o=jsonpath={.spec.versions[0].schema.openAPIV3Schema\
                    .properties.spec.properties.verify.type}";
        let output = self
            .kubectl(&["get", "crd", "nodeops.operator.kairos.io", path])
            .await
            .assert_success();
        output.text.contains("object")
    }

    pub(crate) async fn delete_namespace(&self, name: &str) {
        let api: Api<Namespace> = Api::all(self.client.clone());
        let gone = api.delete(name, &DeleteParams::default()).await;
        gone.ok();
        eventually("the namespace is gone", async || {
            api.get_opt(name).await.unwrap().is_none().then_some(())
        })
        .await;
    }

    /// Starts a controller as a process with the RBAC permissions of its ServiceAccount.
    pub(crate) async fn start(&self, name: &'static str, arguments: &[&str]) -> ProcessHandle {
        let mut spec = Spec::new(name).arguments(arguments.iter().copied());
        // The controller can look up its own image only when it runs in a Pod, so a process needs
        // the flag.
        let has_agent = arguments
            .iter()
            .any(|argument| argument.contains("agent-image"));
        if name == "nodeop-controller" && !has_agent {
            spec = spec.arguments(["--agent-image=agent"]);
        }
        spec.start(self.cluster).await.unwrap()
    }

    /// Creates a NodeOp, and waits until a PDB blocks its drain. The PDB would allow an eviction if
    /// its other Pod were Ready.
    pub(crate) async fn draining_node_op(&self) -> (TempNamespace, String) {
        let namespace = self.cluster.temp_namespace("work").await.unwrap();
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": "blocked", "labels": {"app": "blocked"}},
            "spec": {"nodeName": "simulated-0", "containers": [{"name": "main", "image": "app"}]},
        });
        let pending = json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": "pending", "labels": {"app": "blocked"}},
            "spec": {
                "nodeSelector": {"no": "node"}, "containers": [{"name": "main", "image": "app"}],
            },
        });
        let pdb = json!({
            "apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
            "metadata": {"name": "blocked"},
            "spec": {"minAvailable": 1, "selector": {"matchLabels": {"app": "blocked"}}},
        });
        let node_op = json!({
            "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeOp",
            "metadata": {"name": "op"},
            "spec": {
                "command": ["run"],
                "nodeSelector": {"matchLabels": {"kubernetes.io/hostname": "simulated-0"}},
                "drainOptions": {"enabled": true, "force": true},
            },
        });
        for object in [pod, pending, pdb] {
            self.create(namespace.name(), object).await;
        }
        // A PDB does not block the eviction of a Pod that is not running yet.
        let args = [
            "wait",
            "--for=condition=Ready",
            "pod/blocked",
            "--timeout=300s",
            "--namespace",
            namespace.name(),
        ];
        self.kubectl(&args).await.assert_success();
        self.create(namespace.name(), node_op).await;
        eventually("the drain is blocked", async || {
            let found = self.node_op(namespace.name()).await?;
            let entry = found.status?.node_statuses.into_values().next()?;
            (entry.reason == Some(NodeReason::DrainBlocked)).then_some(())
        })
        .await;
        assert!(self.is_cordoned().await);
        let name = namespace.name().to_owned();
        (namespace, name)
    }

    pub(crate) async fn node_op(&self, namespace: &str) -> Option<NodeOp> {
        let api: Api<NodeOp> = Api::namespaced(self.client.clone(), namespace);
        api.get_opt("op").await.ok().flatten()
    }

    pub(crate) async fn node(&self) -> Node {
        let api: Api<Node> = Api::all(self.client.clone());
        api.get("simulated-0").await.unwrap()
    }

    pub(crate) async fn is_cordoned(&self) -> bool {
        is_cordoned(&self.node().await)
    }

    pub(crate) async fn create(&self, namespace: &str, manifest: Value) -> DynamicObject {
        let (group, version) = manifest["apiVersion"]
            .as_str()
            .unwrap()
            .rsplit_once('/')
            .unwrap_or(("", "v1"));
        let kind = GroupVersionKind::gvk(group, version, manifest["kind"].as_str().unwrap());
        let api: Api<DynamicObject> = Api::namespaced_with(
            self.client.clone(),
            namespace,
            &ApiResource::from_gvk(&kind),
        );
        let object = serde_json::from_value(manifest).unwrap();
        api.create(&PostParams::default(), &object).await.unwrap()
    }

    pub(crate) async fn delete(&self, namespace: &str, kind: &str, name: &str) {
        let output = self
            .kubectl(&["delete", kind, name, "--namespace", namespace])
            .await;
        output.assert_success();
    }

    /// Waits until `rest` are the only objects in addition to `before`.
    pub(crate) async fn remains(&self, before: &BTreeSet<String>, rest: &[&str]) {
        let mut expected = before.clone();
        expected.extend(rest.iter().map(|&line| line.to_owned()));
        let mut now = BTreeSet::new();
        let remain = wait::until(async || {
            tokio::time::sleep(INTERVAL).await;
            now = self.everything().await;
            now == expected
        });
        assert!(
            remain.await,
            "left behind: {:#?}, missing: {:#?}",
            now.difference(&expected),
            expected.difference(&now)
        );
    }
}

/// Returns the block of commands in docs/uninstall.md that contains this text.
pub(super) fn uninstall_step(text: &str) -> String {
    std::fs::read_to_string(chart::root().join("docs/uninstall.md"))
        .unwrap()
        .split("```")
        .filter_map(|block| block.strip_prefix("sh\n"))
        .find(|block| block.contains(text))
        .unwrap()
        .to_owned()
}

/// Objects that remain when the chart is uninstalled.
pub(crate) const CRDS: [&str; 4] = [
    "CustomResourceDefinition /nodeconfigs.operator.kairos.io",
    "CustomResourceDefinition /nodeops.operator.kairos.io",
    "CustomResourceDefinition /nodeopupgrades.operator.kairos.io",
    "CustomResourceDefinition /osartifacts.build.kairos.io",
];
