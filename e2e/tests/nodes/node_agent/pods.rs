//! Pods as the nodeop-controller builds them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use e2e::cluster::Cluster;
use e2e::nodes::Node;
use e2e::objects;
use e2e::operator::AGENT_IMAGE;
use e2e::wait::{TIMEOUT, until};
use e2e::world::World;
use k8s_openapi::api::core::v1::{Pod, PodStatus};
use kube::Api;
use kube::api::LogParams;
use serde_json::{Value, json};

/// Interval at which a log is read, which is expensive.
const LOG_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the fields that all Pods share.
fn bound(node: &Node) -> Value {
    json!({
        "nodeName": node.name(),
        "tolerations": [{"operator": "Exists"}],
        "restartPolicy": "Never",
        "automountServiceAccountToken": false,
        "terminationGracePeriodSeconds": 5,
    })
}

/// Returns the Pod of a check: it can only read the host, and is not privileged.
pub(crate) fn check(node: &Node, script: &str) -> Value {
    let mut spec = bound(node);
    spec["volumes"] =
        json!([{"name": "host-root", "hostPath": {"path": "/", "type": "Directory"}}]);
    spec["containers"] = json!([{
        "name": "nodeop",
        "image": "busybox:latest",
        "command": ["sh", "-c", script],
        "env": [{"name": "HOST_DIR", "value": "/host"}],
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "securityContext": {
            "runAsUser": 0, "runAsGroup": 0,
            "seLinuxOptions": {"type": "spc_t"},
            "seccompProfile": {"type": "RuntimeDefault"},
        },
        "volumeMounts": [{
            "name": "host-root", "mountPath": "/host", "readOnly": true,
            "recursiveReadOnly": "IfPossible",
        }],
    }]);
    spec
}

/// Returns a Pod that runs a shell script and can write to the host.
pub(crate) fn on_host(node: &Node, script: &str) -> Value {
    let mut spec = check(node, script);
    spec["containers"][0]["volumeMounts"] = json!([{"name": "host-root", "mountPath": "/host"}]);
    spec["containers"][0]["securityContext"] = json!({"privileged": true});
    spec
}

/// The Pod that reboots the node.
pub(crate) struct AgentPod {
    spec: Value,
    arguments: Vec<String>,
}

impl AgentPod {
    /// Returns the Pod that may end the boot with this ID.
    pub(crate) fn new(node: &Node, boot: &str) -> Self {
        let mut spec = bound(node);
        spec["hostPID"] = json!(true);
        spec["restartPolicy"] = json!("OnFailure");
        let arguments = ["/node-agent", "reboot", "--id", boot];
        Self {
            spec,
            arguments: arguments.map(str::to_owned).to_vec(),
        }
    }

    pub(crate) fn argument(mut self, argument: &str) -> Self {
        self.arguments.push(argument.to_owned());
        self
    }

    pub(crate) fn spec(mut self) -> Value {
        self.spec["containers"] = json!([{
            "name": "agent",
            "image": AGENT_IMAGE,
            "command": self.arguments,
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "securityContext": {
                "privileged": true, "readOnlyRootFilesystem": true, "runAsUser": 0, "runAsGroup": 0,
            },
        }]);
        self.spec
    }
}

/// The Pods of the test.
pub(crate) struct Pods {
    api: Api<Pod>,
    /// Dropping it deletes the namespace.
    _world: World<Pod>,
}

impl Pods {
    pub(crate) async fn new(cluster: &Arc<Cluster>) -> Self {
        let world = World::new(cluster, "agent").await;
        Self {
            api: world.api(),
            _world: world,
        }
    }

    pub(crate) async fn create(&self, name: &str, spec: &Value) {
        objects::create(&self.api, json!({"metadata": {"name": name}, "spec": spec})).await;
    }

    /// Waits until a Pod has terminated in this phase.
    pub(crate) async fn ends(&self, name: &str, phase: &str) {
        let mut status = PodStatus::default();
        until(async || {
            status = self.api.get(name).await.unwrap().status.unwrap_or_default();
            !matches!(status.phase.as_deref(), Some("Pending" | "Running"))
        })
        .await;
        assert!(
            status.phase.as_deref() == Some(phase),
            "Pod {name} is not {phase}: {status:#?}\n{}",
            self.log(name).await
        );
    }

    /// Waits until the log of a Pod contains a text.
    pub(crate) async fn wait_for_log(&self, name: &str, text: &str) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let log = self.log(name).await;
            if log.contains(text) {
                return;
            }
            if Instant::now() > deadline {
                let status = self.api.get(name).await.unwrap().status;
                panic!("the log of Pod {name} has no {text:?}: {log:?}; {status:#?}");
            }
            tokio::time::sleep(LOG_INTERVAL).await;
        }
    }

    /// Returns the log of a Pod so far, or an empty text if the log cannot be read.
    pub(crate) async fn log(&self, name: &str) -> String {
        let log = self.api.logs(name, &LogParams::default()).await;
        log.unwrap_or_default()
    }

    /// Returns the termination message of a Pod's only container.
    pub(crate) async fn message(&self, name: &str) -> String {
        let pod = serde_json::to_value(self.api.get(name).await.unwrap()).unwrap();
        let message = pod.pointer("/status/containerStatuses/0/state/terminated/message");
        message
            .and_then(Value::as_str)
            .unwrap_or_default()
            .to_owned()
    }
}
