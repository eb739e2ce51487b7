//! `kubectl kairos rollback NODE...`: makes nodes boot the system from before their last upgrade.

use std::process::ExitCode;

use anyhow::{Context as _, ensure};
use api_types::NodeOp;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Node;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use operator_runtime::former_system::FORMER_SYSTEM;
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::flags::ConnectionFlags;
use crate::inventory::is_ready;
use crate::manifest::{DryRunFlags, manifest};
use crate::object::ObjectKind;
use crate::operation::Kind;
use crate::rbac::Permissions;
use crate::selector;
use crate::terminal;
use crate::watch::watch;

/// RBAC permissions of the command.
pub(crate) const PERMISSIONS: Permissions = Permissions {
    command: "rollback",
    rules: &[
        ("nodes", "list"),
        ("deployments.apps", "list"),
        ("nodeops.operator.kairos.io", "create get"),
    ],
};

/// Name of the container and of the Deployment whose image contains the node agent.
const CONTROLLER: &str = "nodeop-controller";
/// The script that checks a node, changes its boot entry, and checks the result.
const SCRIPT: &str = include_str!("rollback.sh");

/// Arguments of `rollback`.
#[derive(Debug, clap::Args)]
pub(crate) struct RollbackArguments {
    /// Names of the nodes.
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
    /// Image with the node agent, which runs a script in the node's own shell. If not set: the
    /// image of the nodeop-controller, which nodes have since their upgrade.
    #[arg(long, value_name = "IMAGE")]
    agent_image: Option<String>,
    /// Namespace of the nodeop-controller. Its image runs as root on the nodes, so name only a
    /// namespace that you trust.
    #[arg(long, value_name = "NAMESPACE", default_value = "kairos-operator")]
    operator_namespace: String,
    #[command(flatten)]
    dry_run: DryRunFlags,
}

/// Returns the NodeOp that rolls the selected nodes back, one at a time until one fails. Its image
/// is one that the operator itself needs for the reboot, because a broken network may be the reason
/// for the rollback.
fn node_op(nodes: &[&str], namespace: Option<&str>, agent_image: &str) -> Value {
    let text = [FORMER_SYSTEM, SCRIPT].concat();
    let script = |mode: &str| {
        let agent = ["/node-agent", "chroot", "--"];
        json!([&agent[..], &["sh", "-c", &text, "rollback", mode]].concat())
    };
    manifest::<NodeOp>(json!({
        "metadata": {"generateName": "rollback-", "namespace": namespace},
        "spec": {
            "nodeSelector": selector::no_node(),
            "includeNodes": nodes,
            "image": agent_image,
            // Privileged, to read the former system.
            "preflight": {"command": script("preflight"), "privileged": true},
            "command": script("run"),
            "verify": {"command": script("verify")},
            "cordon": true,
            "drainOptions": {"enabled": true},
            "rebootOnSuccess": true,
            "concurrency": 1,
            "stopOnFailure": true,
        },
    }))
}

/// Rolls the nodes back.
pub(crate) async fn run(
    flags: &ConnectionFlags,
    arguments: &RollbackArguments,
) -> anyhow::Result<ExitCode> {
    let names: Vec<&str> = arguments
        .nodes
        .iter()
        .map(|node| node.strip_prefix("node/").unwrap_or(node))
        .collect();
    let connection = Connection::open(flags, PERMISSIONS).await?;
    let known = connection.nodes().await?;
    let image = match &arguments.agent_image {
        Some(image) => image.clone(),
        None => agent_image(&connection, &arguments.operator_namespace).await?,
    };
    let manifest = node_op(&names, flags.namespace.as_deref(), &image);
    if arguments.dry_run.print(&manifest)? {
        return Ok(ExitCode::SUCCESS);
    }
    check(&known, &names)?;
    let name = connection.create::<NodeOp>(&manifest).await?.name_any();
    terminal::print(&[format!("nodeop/{name} created")])?;
    watch(&connection, ObjectKind::Operation(Kind::NodeOp), &name).await
}

/// Returns the image of the nodeop-controller. Anyone can copy its label, so only the operator's
/// namespace is searched.
async fn agent_image(connection: &Connection, namespace: &str) -> anyhow::Result<String> {
    let api: Api<Deployment> = Api::namespaced(connection.client().clone(), namespace);
    let ours = ListParams::default().labels(&format!("app.kubernetes.io/name={CONTROLLER}"));
    let what = format!("find the Deployment {CONTROLLER}");
    let found = connection.call(what, api.list(&ours)).await?;
    image_of(found.items).with_context(|| {
        format!(
            "failed to find the image of the node agent: there is no Deployment {CONTROLLER} in \
             namespace {namespace}; set --operator-namespace, or name the image with --agent-image"
        )
    })
}

fn image_of(deployments: Vec<Deployment>) -> Option<String> {
    let pods = deployments
        .into_iter()
        .filter_map(|deployment| deployment.spec.template.spec);
    let mut containers = pods.flat_map(|pod| pod.containers);
    containers
        .find(|container| container.name == CONTROLLER)?
        .image
}

/// Fails unless each of these nodes is Ready. The NodeOp would wait for a node that is down.
fn check(known: &[Node], names: &[&str]) -> anyhow::Result<()> {
    for name in names {
        let node = known.iter().find(|node| node.name_any() == *name);
        let node = node
            .with_context(|| format!("there is no node {name}; `kubectl get nodes` lists them"))?;
        ensure!(
            is_ready(node),
            "node {name} is not Ready, so nothing can be run there; \
             choose the entry \"Kairos (fallback)\" at its console, \
             and run this command again when the node is Ready, to make this last"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ready_node(name: &str, ready: &str) -> Node {
        let conditions = json!([{"type": "Ready", "status": ready}]);
        let node = json!({"metadata": {"name": name}, "status": {"conditions": conditions}});
        serde_json::from_value(node).unwrap()
    }

    #[test]
    fn the_node_op_cordons_drains_and_reboots_one_node_at_a_time() {
        let names = ["worker-1", "worker-2"];
        let mut manifest = node_op(&names, None, "localhost/nodeop-controller:0.1.0");
        serde_json::from_value::<NodeOp>(manifest.clone()).unwrap();
        for path in ["/preflight/command/5", "/command/5", "/verify/command/5"] {
            let script = manifest["spec"].pointer_mut(path).unwrap();
            assert_eq!(script.take(), [FORMER_SYSTEM, SCRIPT].concat());
        }
        insta::assert_snapshot!(serde_saphyr::to_string(&manifest).unwrap());
    }

    #[test]
    fn the_node_agent_comes_from_the_image_of_the_nodeop_controller() {
        let deployment = serde_json::from_value(
            json!({"spec": {"selector": {}, "template": {"spec": {
            "containers": [{"name": "proxy", "image": "p"}, {"name": "nodeop-controller", "image": "i"}]}}}}),
        );
        assert_eq!(image_of(vec![deployment.unwrap()]).as_deref(), Some("i"));
        assert_eq!(image_of(Vec::new()), None);
    }

    #[test]
    fn for_a_node_that_is_down_the_way_back_begins_at_its_console() {
        let known = [
            ready_node("worker-1", "True"),
            ready_node("worker-2", "Unknown"),
        ];
        assert!(check(&known, &["worker-1"]).is_ok());
        let refusal = check(&known, &["worker-1", "worker-2"]).unwrap_err();
        let expected = "node worker-2 is not Ready";
        assert!(refusal.to_string().starts_with(expected), "{refusal}");
        let refusal = check(&known, &["worker-3"]).unwrap_err();
        let expected = "there is no node worker-3";
        assert!(refusal.to_string().starts_with(expected), "{refusal}");
    }
}
