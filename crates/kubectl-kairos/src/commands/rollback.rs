//! `kubectl kairos rollback NODE...`: makes nodes boot the system from before their last upgrade.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::{Context as _, ensure};
use api_types::NodeExt as _;
use api_types::NodeOp;
use api_types::detection::uses_trusted_boot;
use api_types::names::LABEL_NODEOPUPGRADE;
use api_types::nodeop::{
    DrainOptions, NodeOpSpec, NodeOpStatus, NodeReason, NodeStatus, lists_node,
};
use api_types::nodeopupgrade::UpgradeDrainOptions;
use api_types::rollback::{self, RollbackScope};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{LocalObjectReference, Node};
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use operator_runtime::merge_patch::difference;
use operator_runtime::untrusted;
use serde_json::{Value, json};

use crate::cluster::connection::Connection;
use crate::cluster::nodes;
use crate::cluster::rbac::Permissions;
use crate::flags::{ConnectionFlags, DryRunFlags};
use crate::follow::watch::watch;
use crate::manifest::manifest;
use crate::output::terminal;
use crate::state::object::ObjectKind;
use crate::state::operation::Kind;

/// RBAC permissions of the command.
pub(crate) const PERMISSIONS: Permissions = Permissions {
    command: "rollback",
    rules: &[
        ("nodes", "list"),
        ("deployments.apps", "list"),
        ("nodeops.operator.kairos.io", "create get list"),
    ],
};

/// Name of the container and of the Deployment whose image contains the node agent.
const CONTROLLER: &str = "nodeop-controller";
/// What `node-agent rollback apply` does, for a node that cannot start it. As in docs/rollback.md.
const CONSOLE_COMMANDS: [&str; 4] = [
    "mount -o remount,rw /run/initramfs/cos-state",
    "grub2-editenv /run/initramfs/cos-state/boot_assessment set enable_boot_assessment=yes \
     boot_assessment_tentative=yes",
    "mount -o remount,ro /run/initramfs/cos-state",
    "reboot",
];
/// With Trusted Boot, these commands boot the previous image once. As in docs/rollback.md.
const TRUSTED_BOOT_CONSOLE_COMMANDS: [&str; 2] =
    ["kairos-agent bootentry --select fallback", "reboot"];

/// Arguments of `rollback`.
#[derive(Debug, clap::Args)]
pub(crate) struct RollbackArguments {
    /// Names of the nodes.
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
    /// Image with the node agent, for all Pods of the rollback. If not set: the one that the nodes
    /// pulled for their last upgrade, or else the image of the nodeop-controller.
    #[arg(long, value_name = "IMAGE")]
    agent_image: Option<String>,
    /// Namespace of the nodeop-controller. Its image runs as root on the nodes, so name only a
    /// namespace that you trust.
    #[arg(long, value_name = "NAMESPACE", default_value = "kairos-operator")]
    operator_namespace: String,
    #[command(flatten)]
    dry_run: DryRunFlags,
}

/// An image with the node agent, and the Secrets that are needed to pull it.
#[derive(Debug, PartialEq)]
struct AgentImage {
    name: String,
    pull_secrets: Option<Vec<LocalObjectReference>>,
}

impl AgentImage {
    fn without_secrets(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            pull_secrets: None,
        }
    }
}

/// Returns the NodeOp that rolls the selected nodes back.
fn node_op(
    nodes: &[&str],
    namespace: Option<&str>,
    agent_image: &AgentImage,
    drain_options: DrainOptions,
) -> Value {
    let nodes = nodes.iter().map(|node| (*node).to_owned()).collect();
    let spec = NodeOpSpec {
        // A kubelet may ask for the credentials even if it has the image.
        image_pull_secrets: agent_image.pull_secrets.clone(),
        drain_options: Some(drain_options),
        ..rollback::spec(nodes, &agent_image.name, &RollbackScope::AnyImage)
    };
    manifest::<NodeOp>(json!({
        "metadata": {"generateName": "rollback-", "namespace": namespace},
        "spec": difference(&json!(NodeOpSpec::default()), &json!(spec)),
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
    let known = nodes::all(&connection).await?;
    let upgrades = node_ops_of_upgrades(&connection).await?;
    let image = match &arguments.agent_image {
        Some(image) => AgentImage::without_secrets(image),
        None => {
            agent_image(
                &connection,
                &upgrades,
                &names,
                &arguments.operator_namespace,
            )
            .await?
        }
    };
    let selected = known
        .iter()
        .filter(|node| names.contains(&&*node.name_any()));
    let drain_options = drain_options(&upgrades, selected);
    let manifest = node_op(&names, flags.namespace(), &image, drain_options);
    if arguments.dry_run.print(&manifest)? {
        return Ok(ExitCode::SUCCESS);
    }
    check(&known, &names)?;
    let name = connection.create::<NodeOp>(&manifest).await?.name_any();
    terminal::print(&[format!("nodeop/{name} created")])?;
    let exit_code = watch(&connection, ObjectKind::Operation(Kind::NodeOp), &name).await?;
    if exit_code != ExitCode::SUCCESS {
        let api = connection.api::<NodeOp>();
        let finished = connection
            .call(
                format!("get nodeop/{name}"),
                untrusted::get_whole(&api, &name),
            )
            .await?;
        terminal::print(&console_advice(
            &finished.status.unwrap_or_default(),
            &known,
        ))?;
    }
    Ok(exit_code)
}

/// Returns instructions for a manual rollback of the nodes that could not pull the image. Other
/// failures get no instructions, because these commands could make them worse.
fn console_advice(status: &NodeOpStatus, known: &[Node]) -> Vec<String> {
    let (trusted, others): (Vec<&str>, Vec<&str>) = status
        .node_statuses
        .iter()
        .filter(|(_, entry)| entry.reason == Some(NodeReason::ImagePullFailed))
        .map(|(name, _)| name.as_str())
        .partition(|name| {
            known
                .iter()
                .any(|node| node.name_any() == *name && uses_trusted_boot(node))
        });
    let mut lines = Vec::new();
    for (names, goal, commands) in [
        (others, "roll back by hand", &CONSOLE_COMMANDS[..]),
        (
            trusted,
            "boot the previous image once",
            &TRUSTED_BOOT_CONSOLE_COMMANDS,
        ),
    ] {
        if !names.is_empty() {
            lines.push(format!(
                "{} cannot get the image of the node agent. To {goal}, run these commands there \
                 as root, unless it is a control-plane node that would get an older Kubernetes \
                 minor version:",
                names.join(", ")
            ));
            lines.extend(commands.iter().map(|command| format!("  {command}")));
        }
    }
    lines
}

/// Returns the NodeOps from which the rollback takes its settings. Their agent image runs as root,
/// so only upgrades in the namespace of the rollback are trusted: a user who can create a NodeOp
/// there is root on the nodes anyway.
async fn node_ops_of_upgrades(connection: &Connection) -> anyhow::Result<Vec<NodeOp>> {
    let api = connection.dynamic(&Kind::NodeOp.api_resource());
    let selector = ListParams::default().labels(LABEL_NODEOPUPGRADE);
    let list = untrusted::list(&api, &selector);
    let objects = connection
        .call("list the NodeOps of upgrades", list)
        .await?;
    Ok(objects.into_iter().map(NodeOp::readable_parts).collect())
}

/// Returns the drain options of the last upgrade of these nodes. If they had different upgrades,
/// the rollback evicts only what all of them would.
fn drain_options<'a>(node_ops: &[NodeOp], nodes: impl Iterator<Item = &'a Node>) -> DrainOptions {
    let default = DrainOptions::from(&UpgradeDrainOptions::default());
    let of_last_upgrade = |node: &Node| {
        node_ops
            .iter()
            .filter_map(|node_op| {
                let statuses = node_op.status.as_ref().map(|status| &status.node_statuses);
                let entry = statuses.and_then(|statuses| statuses.get(&node.name_any()));
                // The NodeOp of a later attempt excludes the nodes that have completed.
                let has_run = entry.is_some_and(|entry| entry.reboot_status.is_some())
                    || lists_node(&node_op.spec.exclude_nodes, node);
                let options = node_op.spec.drain_options.as_ref()?;
                (has_run || entry.is_some())
                    .then(|| ((has_run, node_op.creation_timestamp()), options))
            })
            .max_by(|(one, _), (other, _)| one.cmp(other))
            .map_or(&default, |(_, options)| options)
            .clone()
    };
    nodes
        .map(of_last_upgrade)
        .reduce(|one, other| most_careful(&one, &other))
        .unwrap_or_else(|| default.clone())
}

fn most_careful(one: &DrainOptions, other: &DrainOptions) -> DrainOptions {
    /// Returns the value of a field for which `rank` is highest.
    fn highest<T, R: Ord>(one: T, other: T, rank: impl Fn(&T) -> R) -> T {
        std::cmp::max_by_key(one, other, rank)
    }
    DrainOptions {
        enabled: one.enabled && other.enabled,
        force: one.force && other.force,
        // Without a value, or with a negative one, each Pod has its own grace period.
        grace_period_seconds: highest(
            one.grace_period_seconds,
            other.grace_period_seconds,
            |seconds| (seconds.is_none_or(i32::is_negative), *seconds),
        ),
        ignore_daemon_sets: one.ignore_daemon_sets && other.ignore_daemon_sets,
        delete_empty_dir_data: highest(
            one.delete_empty_dir_data,
            other.delete_empty_dir_data,
            |deletes| (*deletes == Some(false), deletes.is_none()),
        ),
        timeout_seconds: highest(one.timeout_seconds, other.timeout_seconds, |seconds| {
            (*seconds == 0, *seconds)
        }),
    }
}

/// Returns the image of the node agent that the nodes are most likely to have.
async fn agent_image(
    connection: &Connection,
    node_ops: &[NodeOp],
    nodes: &[&str],
    operator_namespace: &str,
) -> anyhow::Result<AgentImage> {
    if let Some(image) = image_of_last_upgrade(node_ops, nodes)? {
        return Ok(with_secrets(node_ops, image));
    }
    let image = controller_image(connection, operator_namespace).await?;
    Ok(AgentImage::without_secrets(&image))
}

/// Adds the pull secrets of the last upgrade that used this image.
fn with_secrets(node_ops: &[NodeOp], image: &str) -> AgentImage {
    let last = node_ops
        .iter()
        .filter(|node_op| node_op.spec.advanced.agent_image.as_deref() == Some(image))
        .max_by_key(|node_op| node_op.creation_timestamp());
    AgentImage {
        name: image.to_owned(),
        pull_secrets: last.and_then(|node_op| node_op.spec.image_pull_secrets.clone()),
    }
}

/// Returns the agent image of the last upgrade that ran its command on these nodes. Fails if the
/// nodes were upgraded with different agent images, because a NodeOp has only one.
fn image_of_last_upgrade<'a>(
    node_ops: &'a [NodeOp],
    nodes: &[&str],
) -> anyhow::Result<Option<&'a str>> {
    let images: Vec<&str> = nodes
        .iter()
        .filter_map(|node| {
            let has_run = |node_op: &&NodeOp| {
                let entry = node_op
                    .status
                    .as_ref()
                    .and_then(|status| status.node_statuses.get(*node));
                entry.is_some_and(|entry: &NodeStatus| entry.reboot_status.is_some())
            };
            let last = node_ops
                .iter()
                .filter(has_run)
                .max_by_key(|node_op| node_op.creation_timestamp());
            last?.spec.advanced.agent_image.as_deref()
        })
        .collect::<BTreeSet<_>>()
        .into_iter()
        .collect();
    ensure!(
        images.len() <= 1,
        "these nodes were upgraded with different images of the node agent ({}). Roll them back \
         one by one, or choose an image with --agent-image.",
        images.join(", ")
    );
    Ok(images.first().copied())
}

/// Returns the image of the nodeop-controller. Anyone can copy its label, so only the operator's
/// namespace is searched.
async fn controller_image(connection: &Connection, namespace: &str) -> anyhow::Result<String> {
    let api: Api<Deployment> = Api::namespaced(connection.client().clone(), namespace);
    let ours = ListParams::default().labels(&format!("app.kubernetes.io/name={CONTROLLER}"));
    let what = format!("find the Deployment {CONTROLLER}");
    let found = connection.call(what, untrusted::list(&api, &ours)).await?;
    image_of(found).with_context(|| {
        format!(
            "failed to find the image of the node agent: there is no Deployment {CONTROLLER} in \
             namespace {namespace}. Set --operator-namespace, or name the image with \
             --agent-image."
        )
    })
}

fn image_of(deployments: Vec<Deployment>) -> Option<String> {
    deployments
        .into_iter()
        .filter_map(|deployment| deployment.spec.template.spec)
        .flat_map(|pod| pod.containers)
        .find(|container| container.name == CONTROLLER)?
        .image
}

/// Fails unless each of these nodes is Ready. The NodeOp would wait for a node that is down.
fn check(known: &[Node], names: &[&str]) -> anyhow::Result<()> {
    for name in names {
        let node = known.iter().find(|node| node.name_any() == *name);
        let node = node
            .with_context(|| format!("there is no node {name}. `kubectl get nodes` lists them."))?;
        let caution = if node.is_control_plane() {
            " If that image has an older Kubernetes minor version, do so only together with a \
             restore of the datastore from a snapshot."
        } else {
            ""
        };
        ensure!(
            node.is_ready(),
            "node {name} is not Ready, so nothing can be run there. Choose the entry \"Kairos \
             (fallback)\" at its console, and run this command again when the node is Ready, to \
             make this last.{caution}"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::slice;

    use api_types::nodeop::RebootStatus;

    use super::*;

    fn ready_node(name: &str, ready: &str) -> Node {
        let conditions = json!([{"type": "Ready", "status": ready}]);
        let node = json!({"metadata": {"name": name}, "status": {"conditions": conditions}});
        serde_json::from_value(node).unwrap()
    }

    #[test]
    fn node_op_reboots_one_node_at_a_time() {
        let names = ["worker-1", "worker-2"];
        let image = AgentImage::without_secrets("localhost/nodeop-controller:0.1.0");
        let manifest = node_op(&names, None, &image, drain_options(&[], [].iter()));
        serde_json::from_value::<NodeOp>(manifest.clone()).unwrap();
        insta::assert_snapshot!(serde_saphyr::to_string(&manifest).unwrap());
    }

    #[test]
    fn agent_image_comes_from_last_upgrade() {
        let upgrade = |day: u8, nodes: Value| -> NodeOp {
            let metadata = json!({"creationTimestamp": format!("2026-12-0{day}T00:00:00Z")});
            let spec = json!({"command": [], "advanced": {"agentImage": format!("agent:{day}")}});
            let node_op =
                json!({"metadata": metadata, "spec": spec, "status": {"nodeStatuses": nodes}});
            serde_json::from_value(node_op).unwrap()
        };
        let rebooted = json!({"phase": "Completed", "rebootStatus": RebootStatus::Completed});
        let skipped = json!({"phase": "Completed", "reason": "Skipped"});
        let node_ops = [
            upgrade(2, json!({"a": rebooted})),
            upgrade(3, json!({"a": skipped, "b": skipped})),
            upgrade(1, json!({"a": rebooted, "b": rebooted})),
        ];
        let image = |nodes| image_of_last_upgrade(&node_ops, nodes);
        assert_eq!(image(&["a", "new"]).unwrap(), Some("agent:2"));
        assert_eq!(image(&["b"]).unwrap(), Some("agent:1"));
        assert_eq!(image(&["new"]).unwrap(), None);
        assert!(
            image(&["a", "b"])
                .unwrap_err()
                .to_string()
                .contains("agent:1, agent:2")
        );
    }

    #[test]
    fn drain_options_come_from_last_upgrade() {
        let upgrade = |day: u8, spec: Value, nodes: Value| -> NodeOp {
            let metadata = json!({"creationTimestamp": format!("2026-12-0{day}T00:00:00Z")});
            let mut node_op =
                json!({"metadata": metadata, "spec": spec, "status": {"nodeStatuses": nodes}});
            node_op["spec"]["command"] = json!([]);
            serde_json::from_value(node_op).unwrap()
        };
        let rebooted = json!({"phase": "Completed", "rebootStatus": RebootStatus::Completed});
        let skipped = json!({"phase": "Completed", "reason": "Skipped"});
        let careful = json!({"enabled": true, "deleteEmptyDirData": false, "timeoutSeconds": 0});
        let bold = json!({"enabled": true, "deleteEmptyDirData": true, "force": true,
            "gracePeriodSeconds": 5});
        let node_ops = [
            upgrade(
                1,
                json!({"drainOptions": bold}),
                json!({"a": rebooted, "b": rebooted}),
            ),
            upgrade(
                2,
                json!({"drainOptions": careful, "excludeNodes": ["earlier"]}),
                json!({"a": rebooted, "b": skipped, "rechecked": skipped}),
            ),
            // This one has written the recovery system.
            upgrade(3, json!({}), json!({"a": rebooted})),
        ];
        let default = json!({"enabled": true});
        for (names, expected) in [
            (&["a"][..], &careful),
            (&["b"], &bold),
            (&["earlier"], &careful),
            (&["rechecked"], &careful),
            (&["new"], &default),
            (&["b", "a"], &careful),
            (&["b", "new"], &default),
        ] {
            let nodes: Vec<Node> = names.iter().map(|name| ready_node(name, "True")).collect();
            let options = drain_options(&node_ops, nodes.iter());
            let manifest = node_op(names, None, &AgentImage::without_secrets("agent"), options);
            let rollback: NodeOp = serde_json::from_value(manifest).unwrap();
            let expected = serde_json::from_value(expected.clone()).unwrap();
            assert_eq!(rollback.drain_options(), expected, "{names:?}");
        }
    }

    #[test]
    fn pull_secrets_come_from_upgrade() {
        let secrets = json!([{"name": "registry"}]);
        let spec = json!({"command": [], "advanced": {"agentImage": "agent"},
            "imagePullSecrets": secrets});
        let upgrade = serde_json::from_value(json!({"metadata": {}, "spec": spec})).unwrap();
        let manifest = node_op(
            &["a"],
            None,
            &with_secrets(&[upgrade], "agent"),
            DrainOptions::default(),
        );
        assert_eq!(manifest["spec"]["imagePullSecrets"], secrets);
    }

    #[test]
    fn pull_failure_prints_documented_console_commands() {
        for (trusted_boot, expected) in [("false", "grub2-editenv"), ("true", "bootentry")] {
            let mut node = ready_node("a", "True");
            let label = "kairos.io/trusted-boot".to_owned();
            node.labels_mut().insert(label, trusted_boot.to_owned());
            let known = [node];
            let advice = |reason: &str| {
                let status = json!({"nodeStatuses": {"a": {"phase": "Failed", "reason": reason}}});
                console_advice(&serde_json::from_value(status).unwrap(), &known)
            };
            assert_eq!(advice("PreflightFailed"), [""; 0]);
            let lines = advice("ImagePullFailed");
            assert!(lines[0].starts_with("a cannot get the image"), "{lines:?}");
            let commands = lines[1..].join("\n").replace("  ", "# ");
            let docs = include_str!("../../../../docs/rollback.md");
            assert!(
                commands.contains(expected) && docs.contains(&commands),
                "{commands}"
            );
        }
    }

    #[test]
    fn agent_image_comes_from_controller_deployment() {
        let containers = json!([
            {"name": "proxy", "image": "p"},
            {"name": "nodeop-controller", "image": "i"},
        ]);
        let spec = json!({"selector": {}, "template": {"spec": {"containers": containers}}});
        let deployment = serde_json::from_value(json!({"spec": spec}));
        assert_eq!(image_of(vec![deployment.unwrap()]).as_deref(), Some("i"));
        assert_eq!(image_of(Vec::new()), None);
    }

    #[test]
    fn unready_or_unknown_node_is_rejected() {
        let known = [
            ready_node("worker-1", "True"),
            ready_node("worker-2", "Unknown"),
        ];
        assert!(check(&known, &["worker-1"]).is_ok());
        let rejection = check(&known, &["worker-1", "worker-2"]).unwrap_err();
        let expected = "node worker-2 is not Ready";
        assert!(rejection.to_string().starts_with(expected), "{rejection}");
        let rejection = check(&known, &["worker-3"]).unwrap_err();
        let expected = "there is no node worker-3";
        assert!(rejection.to_string().starts_with(expected), "{rejection}");
    }

    #[test]
    fn unready_control_plane_gets_datastore_warning() {
        let mut node = ready_node("a", "False");
        let rejection = |node: &Node| {
            check(slice::from_ref(node), &["a"])
                .unwrap_err()
                .to_string()
        };
        assert!(!rejection(&node).contains("snapshot"));
        let role = "node-role.kubernetes.io/control-plane";
        node.labels_mut().insert(role.to_owned(), "true".to_owned());
        assert!(rejection(&node).contains("snapshot"));
    }
}
