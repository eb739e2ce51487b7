//! Fixtures and a stub HTTP server for tests.

use api_types::nodeop::NodeStatus;
use fake_apiserver::socket::{self, Response};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use kube::Config;
use serde_json::{Value, json};

use crate::cluster::connection::Connection;
use crate::cluster::rbac::Permissions;
use crate::flags::ConnectionFlags;
use crate::state::artifact::Artifact;
use crate::state::object::{Object, ObjectKind};
use crate::state::operation::{Kind, Operation};

/// The permissions of a subcommand, for tests of the layers below the subcommands.
pub(crate) const PERMISSIONS: Permissions = Permissions {
    command: "images",
    rules: &[("nodes", "list")],
};

/// Returns the configuration with which a property test gets the same inputs in every run.
pub(crate) fn seeded() -> proptest::test_runner::Config {
    proptest::test_runner::Config {
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..proptest::test_runner::Config::default()
    }
}

/// Returns a time, in seconds after a fixed start.
pub(crate) fn at(seconds: i64) -> Timestamp {
    Timestamp::from_second(1_800_000_000 + seconds).unwrap()
}

/// Returns a node with a result or a step, and with a reason if there is a message. The fields
/// follow the nodeop-controller's `entry` module.
pub(crate) fn node(state: &str, message: &str) -> NodeStatus {
    let (phase, step) = match state {
        "Completed" | "Failed" => (state, None),
        "Preflight" | "Waiting" => ("Preflight", Some(state)),
        _ => ("Running", Some(state)),
    };
    let mut node = json!({"phase": phase, "lastUpdated": at(60).to_string()});
    // Like the controller, which clears `since` when a node finishes.
    if let Some(step) = step {
        node["since"] = json!(at(60).to_string());
        node["step"] = json!(step);
    }
    if state == "Waiting" {
        node["message"] = json!("waiting for earlier nodes");
    }
    if !message.is_empty() {
        node["message"] = json!(message);
        node["reason"] = json!(if phase == "Failed" {
            "CommandFailed"
        } else {
            "DrainBlocked"
        });
    }
    serde_json::from_value(node).unwrap()
}

/// Returns a completed node with a warning.
pub(crate) fn node_with_warning() -> NodeStatus {
    let mut completed = node("Completed", "");
    let warnings = json!([{"reason": "RebootForced", "message": "the host was reset"}]);
    completed.warnings = serde_json::from_value(warnings).unwrap();
    completed
}

/// Returns a NodeOp in this phase with these nodes.
pub(crate) fn operation(phase: &str, nodes: &[(String, NodeStatus)]) -> Operation {
    let count = |wanted: &str| {
        let is = |(_, node): &&(String, NodeStatus)| json!(node.phase) == wanted;
        nodes.iter().filter(is).count()
    };
    let summary = json!({
        "total": nodes.len(),
        "pending": count("Preflight"),
        "running": count("Running"),
        "completed": count("Completed"),
        "failed": count("Failed"),
    });
    let is_finished = ["Completed", "Failed"].contains(&phase);
    let statuses = nodes.iter().map(|(name, node)| (name.clone(), json!(node)));
    let status = json!({
        "phase": phase,
        "summary": summary,
        "nodeStatuses": statuses.collect::<Value>(),
        "completionTime": is_finished.then(|| at(0).to_string()),
    });
    let object = json!({
        "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeOp",
        "metadata": {"name": "op", "namespace": "team", "creationTimestamp": at(0).to_string()},
        "spec": {"command": ["run"]},
        "status": status,
    });
    let kind = ObjectKind::Operation(Kind::NodeOp);
    let object = Object::new(kind, serde_json::from_value(object).unwrap());
    object.whole().unwrap().into_operation().unwrap()
}

/// Returns an OSArtifact with this status.
pub(crate) fn artifact(status: &Value) -> Artifact {
    let metadata = json!({
        "name": "my", "namespace": "team", "uid": "u", "generation": 1,
        "creationTimestamp": at(0).to_string(),
    });
    let object = json!({"metadata": metadata, "spec": {}, "status": status});
    match Object::new(
        ObjectKind::Artifact,
        serde_json::from_value(object).unwrap(),
    )
    .whole()
    {
        Ok(Object::Artifact(artifact)) => *artifact,
        other => panic!("{other:?}"),
    }
}

/// Returns a Ready Node that runs this Kairos version, with its name.
pub(crate) fn cluster_node(name: &str, version: &str) -> (String, Node) {
    let node = json!({
        "metadata": {"name": name, "labels": {"kairos.io/release": version}},
        "status": {"conditions": [{"type": "Ready", "status": "True"}]},
    });
    (name.to_owned(), serde_json::from_value(node).unwrap())
}

/// Returns a Node as the node-labeller has found it in its current boot, whose ID is `boot_state`.
pub(crate) fn detected_node(name: &str, boot_state: &str, digest: Option<&str>) -> Node {
    let detected = json!({"boot": boot_state, "result": "Kairos"});
    let mut node = json!({
        "metadata": {
            "name": name,
            "labels": {"kairos.io/boot-state": boot_state},
            "annotations": {"operator.kairos.io/detected": detected.to_string()},
        },
        "status": {"nodeInfo": {"bootID": boot_state}},
    });
    if let Some(digest) = digest {
        node["metadata"]["annotations"]["kairos.io/image-digest"] = json!(digest);
    }
    serde_json::from_value(node).unwrap()
}

/// Returns an upgrade that has installed the digest `sha256:a` on the node `a`.
pub(crate) fn completed_upgrade() -> Operation {
    let mut upgrade = operation("Completed", &[("a".to_owned(), node("Completed", ""))]);
    upgrade.kind = Kind::Upgrade;
    upgrade.spec = json!({"image": "os:1.0.0"}).into();
    let image = json!({"name": "os:1.0.0", "digest": "sha256:a"});
    upgrade.status.image = serde_json::from_value(image).unwrap();
    upgrade
}

/// Returns lines without colors.
pub(crate) fn plain(lines: &[String]) -> String {
    console::strip_ansi_codes(&lines.join("\n")).into_owned()
}

/// Returns a connection to a server that sends the same response to every request.
pub(crate) async fn connection(
    permissions: Permissions,
    code: u16,
    response: &'static str,
) -> Connection {
    let respond = move |_: &str, _: &str| (code.to_string() + " -", response.to_owned());
    connection_to(permissions, respond).await
}

/// Returns a connection to a server that [`serve`] starts.
pub(crate) async fn connection_to(
    permissions: Permissions,
    respond: impl Fn(&str, &str) -> (String, String) + Send + 'static,
) -> Connection {
    let address = serve(respond).await;
    let config = Config::new(format!("http://{address}").parse().unwrap());
    Connection::new(config, &ConnectionFlags::default(), permissions).unwrap()
}

/// Starts a server, and returns its address. `respond` gets this address and a request, and returns
/// the status with further headers, and the body.
pub(crate) async fn serve(
    respond: impl Fn(&str, &str) -> (String, String) + Send + 'static,
) -> String {
    socket::serve(move |address, request| {
        let (status, body) = respond(address, request);
        Response::Whole(status, body)
    })
    .await
}
