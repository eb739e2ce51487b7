//! `kubectl kairos run -- COMMAND`: runs a command on nodes, prints their output, and cleans up.

mod reboot;

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::{bail, ensure};
use api_types::NodeOp;
use api_types::names::{ANNOTATION_DRAIN_DEFAULTS, VALUE_UPGRADE};
use api_types::text::escape_for_kubelet;
use kube::ResourceExt as _;
use kube::api::DynamicObject;
use serde_json::{Value, json};

use crate::cluster::connection::Connection;
use crate::cluster::nodes;
use crate::cluster::rbac::Permissions;
use crate::cluster::upgrades;
use crate::flags::{ConnectionFlags, DryRunFlags, PullFlags, RolloutFlags, object_name};
use crate::follow::pod_logs;
use crate::follow::poll::Follower;
use crate::follow::watch::watch;
use crate::manifest::{manifest, selector};
use crate::output::terminal::{note, paragraph};
use crate::render::progress::Verbosity;
use crate::render::summary::groups;
use crate::state::object::{ObjectKind, Scope};
use crate::state::operation::Kind;

use reboot::Outage;

/// RBAC permissions of the command.
pub(crate) const PERMISSIONS: Permissions = Permissions {
    command: "run",
    rules: &[
        ("nodeops.operator.kairos.io", "create get delete"),
        ("pods", "list"),
        ("pods/log", "get"),
    ],
};

/// RBAC permissions of the command with `--reboot`.
pub(crate) const REBOOT_PERMISSIONS: Permissions = Permissions {
    command: "run-reboot",
    rules: &[
        ("nodeops.operator.kairos.io", "create get list"),
        ("nodes", "list"),
        ("pods", "list"),
    ],
};

/// Path of the node's root file system in the container.
const HOST: &str = "/host";
/// Time to wait for nodes that are not Ready. Short, because the command is interactive.
const READY_SECONDS: i32 = 60;

/// Arguments of `run`.
#[derive(Debug, clap::Args)]
pub(crate) struct RunArguments {
    #[command(flatten)]
    rollout: RolloutFlags,
    /// Run the node's own binaries, with its root file system at / instead of /host.
    #[arg(long)]
    chroot: bool,
    /// Drain each node, run the command if there is one, and reboot the node. Takes one node at a
    /// time until one fails, and goes on after Ctrl-C.
    #[arg(long)]
    reboot: bool,
    /// Container image. Defaults to the operator's default image, usually busybox.
    #[arg(long, value_name = "IMAGE")]
    image: Option<String>,
    #[command(flatten)]
    pull: PullFlags,
    /// Name of the NodeOp, by which another terminal can pause it or show its status.
    #[arg(long, value_name = "NAME", value_parser = object_name)]
    name: Option<String>,
    /// Number of times to retry a failed command on the same node.
    #[arg(long, value_name = "TIMES", default_value_t = 0)]
    retries: u16,
    /// Keep the NodeOp and its Pod logs afterwards. The command then keeps running after Ctrl-C.
    #[arg(long)]
    keep: bool,
    #[command(flatten)]
    dry_run: DryRunFlags,
    /// The command and its arguments. A single argument with spaces is run by the shell.
    #[arg(
        last = true,
        required_unless_present = "reboot",
        value_name = "COMMAND"
    )]
    command: Vec<String>,
}

/// Returns the NodeOp for these arguments, as users would write it.
pub(crate) fn node_op(arguments: &RunArguments, namespace: Option<&str>) -> anyhow::Result<Value> {
    let script;
    let mut command = match arguments.command.as_slice() {
        [] => vec!["true"],
        [text] if text.contains(char::is_whitespace) => {
            // In "$(cat FILE)", a file from Windows keeps its byte order mark and carriage returns,
            // which a shell would take for parts of words.
            script = text
                .trim_start_matches('\u{feff}')
                .trim_end_matches('\r')
                .replace("\r\n", "\n");
            vec!["sh", "-c", &script]
        }
        args => args.iter().map(String::as_str).collect(),
    };
    let outage = reboot::outage(&command);
    ensure_harmless(arguments, outage)?;
    if arguments.chroot {
        command.splice(0..0, ["chroot", HOST]);
    }
    let command: Vec<String> = command.into_iter().map(escape_for_kubelet).collect();
    let mut spec = arguments.rollout.with_fields(json!({
        "command": command,
        "image": arguments.image,
        "imagePullSecrets": arguments.pull.secrets(),
        "backoffLimit": arguments.retries,
    }))?;
    if arguments.reboot || outage == Some(Outage::Service) {
        // After a node has stayed down, the next one would too.
        spec["stopOnFailure"] = json!(arguments.rollout.stop_on_failure.unwrap_or(true));
    }
    if arguments.reboot {
        // A NodeOp that cordons or reboots has a concurrency of 1 by default.
        spec["cordon"] = json!(true);
        spec["drainOptions"] = json!({"enabled": true});
        spec["rebootOnSuccess"] = json!(true);
    } else {
        spec["nodeReadyTimeoutSeconds"] = json!(READY_SECONDS);
    }
    let prefix = if arguments.reboot { "reboot-" } else { "run-" };
    let metadata = json!({
        "name": arguments.name,
        "generateName": arguments.name.is_none().then_some(prefix),
        "namespace": namespace,
        "annotations": arguments.reboot.then(|| json!({ANNOTATION_DRAIN_DEFAULTS: VALUE_UPGRADE})),
    });
    let fields = json!({"metadata": metadata, "spec": spec});
    Ok(manifest::<NodeOp>(fields))
}

/// Fails if the command would take all nodes out of the cluster at once.
fn ensure_harmless(arguments: &RunArguments, outage: Option<Outage>) -> anyhow::Result<()> {
    let is_paced = arguments.reboot || arguments.rollout.concurrency().is_some();
    match outage {
        Some(Outage::Shutdown) => bail!(
            "this command would shut nodes down without a drain, and they would not come back. \
             Nothing was run. Use `kubectl drain`, and shut each node down on the machine."
        ),
        Some(Outage::Reboot) => bail!(
            "this command would reboot nodes without waiting for each to come back. Nothing was \
             run. Leave the reboot out of the command, and use --reboot, which drains and reboots \
             one node at a time."
        ),
        Some(Outage::Service) if !is_paced => bail!(
            "this command would stop Kubernetes on all selected nodes at once. Nothing was run. \
             To restart Kubernetes, leave the restart out of the command, and use --reboot, which \
             drains and reboots one node at a time."
        ),
        Some(Outage::Service) | None => Ok(()),
    }
}

/// Fails while another operation is rebooting nodes. Each operation keeps only to its own
/// concurrency, so two of them take two nodes down at once, and may reboot each node twice.
async fn ensure_no_other_reboots(connection: &Connection) -> anyhow::Result<()> {
    let node_ops = upgrades::node_ops(connection, Scope::Cluster).await?;
    let Some(node_op) = node_ops
        .iter()
        .find(|node_op| reboot::is_rebooting(node_op))
    else {
        return Ok(());
    };
    let other = match node_op.parent() {
        Some(parent) => parent.to_string(),
        None => node_op.to_string(),
    };
    let watch = connection
        .in_namespace(node_op.namespace())
        .command(&format!("kubectl kairos status {other} --watch"));
    bail!(
        "{other} is rebooting nodes, or may start to at any moment. Nothing was created. Wait for \
         it, or pause it. To watch it, run {watch}."
    )
}

/// Runs the command on the nodes.
pub(crate) async fn run(
    flags: &ConnectionFlags,
    arguments: &RunArguments,
) -> anyhow::Result<ExitCode> {
    let manifest = node_op(arguments, flags.namespace())?;
    if arguments.reboot {
        return run_with_reboot(flags, arguments, manifest).await;
    }
    if arguments.dry_run.print(&manifest)? {
        return Ok(ExitCode::SUCCESS);
    }
    let connection = Connection::open(flags, PERMISSIONS).await?;
    if arguments.keep {
        let created = connection.create::<NodeOp>(&manifest).await?;
        return follow(&connection, arguments, &created.name_any()).await;
    }
    let work =
        async |created: &DynamicObject| follow(&connection, arguments, &created.name_any()).await;
    connection.with_temporary::<NodeOp>(&manifest, work).await
}

/// Creates the NodeOp for the nodes that are safe to reboot, and watches it. The NodeOp is not
/// deleted afterwards, because it explains the cordon that a failure leaves, and can be retried.
async fn run_with_reboot(
    flags: &ConnectionFlags,
    arguments: &RunArguments,
    mut manifest: Value,
) -> anyhow::Result<ExitCode> {
    let connection = Connection::open(flags, REBOOT_PERMISSIONS).await?;
    let mut nodes = nodes::all(&connection).await?;
    nodes.retain(|node| selector::matches(&manifest["spec"]["nodeSelector"], node.labels()));
    // Without a matching node, the NodeOp would keep waiting, and might reboot a node that matches
    // weeks later.
    ensure!(!nodes.is_empty(), "no node matches. Check --selector.");
    let mut left_out = Vec::new();
    for node in &nodes {
        if let Some(risk) = reboot::risk(node) {
            note(&format!(
                "warning: {} is left out. It {risk}.",
                node.name_any()
            ));
            left_out.push(node.name_any());
        }
    }
    ensure!(left_out.len() < nodes.len(), "no node is left to reboot");
    if !left_out.is_empty() {
        manifest["spec"]["excludeNodes"] = json!(left_out);
    }
    if arguments.dry_run.print(&manifest)? {
        return Ok(ExitCode::SUCCESS);
    }
    ensure_no_other_reboots(&connection).await?;
    let name = connection.create::<NodeOp>(&manifest).await?.name_any();
    note(&format!("nodeop/{name} created"));
    let exit_code = watch(&connection, ObjectKind::Operation(Kind::NodeOp), &name).await?;
    if !arguments.command.is_empty() {
        let logs = connection.command(&format!("kubectl kairos logs nodeop/{name}"));
        note(&format!("For the output of the command, run {logs}."));
        suggest_chroot(&connection, arguments, &name).await;
    }
    ensure!(
        left_out.is_empty(),
        "the reboot has left out {}. The warnings above say why, and what to do.",
        left_out.join(", ")
    );
    Ok(exit_code)
}

/// Names `--chroot` if the image lacks the command.
async fn suggest_chroot(connection: &Connection, arguments: &RunArguments, node_op: &str) {
    if !arguments.chroot && pod_logs::is_command_missing(connection, node_op).await {
        note("The image may lack this command. To use the node's own binaries, add --chroot.");
    }
}

/// Prints the output of each node when its command finishes, followed by a summary.
async fn follow(
    connection: &Connection,
    arguments: &RunArguments,
    name: &str,
) -> anyhow::Result<ExitCode> {
    note(&format!("nodeop/{name} created"));
    let mut follower = Follower::new(connection, Kind::NodeOp, name, Verbosity::Problems);
    let mut shown = BTreeSet::new();
    loop {
        let operation = follower.next().await?;
        let finished: BTreeSet<String> = operation
            .status
            .node_statuses
            .iter()
            .filter(|(_, node)| node.phase.is_terminal())
            .map(|(name, _)| name.clone())
            .collect();
        if finished.len() > shown.len() {
            let nodes = finished.difference(&shown);
            let sources = pod_logs::node_sources(connection, &operation, nodes).await?;
            pod_logs::print_in_order(connection, futures::stream::iter(sources)).await?;
            shown = finished;
        }
        if operation.is_finished() {
            for line in groups(&operation).iter().flat_map(|line| paragraph(line)) {
                note(&line);
            }
            suggest_chroot(connection, arguments, name).await;
            return Ok(operation.exit_code());
        }
    }
}

#[cfg(test)]
mod tests {
    use api_types::nodeopupgrade::UpgradeDrainOptions;
    use clap::Parser as _;

    use super::*;
    use crate::cli::{Cli, Command};

    fn build(args: &str, command: &[&str]) -> anyhow::Result<Value> {
        let args = ["kubectl-kairos", "run"]
            .into_iter()
            .chain(args.split_whitespace())
            .chain(["--"])
            .chain(command.iter().copied());
        let Command::Run(arguments) = Cli::parse_from(args).command else {
            panic!("not the command run")
        };
        node_op(&arguments, None)
    }

    fn render(args: &str, command: &[&str]) -> String {
        let manifest = build(args, command).unwrap();
        serde_json::from_value::<NodeOp>(manifest.clone()).unwrap();
        serde_saphyr::to_string(&manifest).unwrap()
    }

    #[test]
    fn command_is_passed_unchanged() {
        insta::assert_snapshot!(render("", &["cat", "/host/etc/os-release"]));
    }

    #[test]
    fn dollars_are_escaped_for_kubelet() {
        let manifest = build("", &["echo", "pa$$word", "$(NODE_NAME)"]).unwrap();
        let expected = json!(["echo", "pa$$$$word", "$$(NODE_NAME)"]);
        assert_eq!(manifest["spec"]["command"], expected);
    }

    #[test]
    fn shell_string_and_flags_map_to_fields() {
        let args = "-l role=worker --chroot --concurrency 25% --stop-on-failure --retries 2 \
                    --image tools:1 --image-pull-secret login --name check";
        insta::assert_snapshot!(render(args, &["systemctl is-active k3s || true"]));
    }

    #[test]
    fn reboot_drains_like_upgrade() {
        let node_op: NodeOp = serde_json::from_value(build("--reboot", &[]).unwrap()).unwrap();
        assert_eq!(
            json!(node_op.drain_options()),
            json!(UpgradeDrainOptions::default())
        );
    }

    #[test]
    fn outage_of_all_nodes_is_rejected() {
        for args in ["--chroot", "--reboot", "--concurrency 1"] {
            let error = build(args, &["poweroff"]).unwrap_err().to_string();
            assert!(error.contains("shut nodes down"), "{error}");
            let restart = build(args, &["systemctl restart k3s"]);
            assert_eq!(restart.is_ok(), args != "--chroot", "{args}");
        }
    }

    #[test]
    fn kubernetes_restart_is_referred_to_reboot() {
        let error = build("--chroot", &["systemctl restart k3s"]).unwrap_err();
        assert!(error.to_string().contains("use --reboot"), "{error}");
        assert!(!error.to_string().contains("--concurrency"), "{error}");
    }

    #[test]
    fn paced_kubernetes_restart_stops_at_first_failure() {
        for (args, unit, expected) in [
            ("--concurrency 1", "k3s", true),
            ("--concurrency 1 --stop-on-failure=false", "k3s", false),
            ("--concurrency 1", "chronyd", false),
        ] {
            let manifest = build(args, &["systemctl", "restart", unit]).unwrap();
            let node_op: NodeOp = serde_json::from_value(manifest).unwrap();
            assert_eq!(node_op.spec.stops_on_failure(), expected, "{args} {unit}");
        }
    }

    #[test]
    fn rebooting_command_is_rejected() {
        for args in ["", "--chroot", "--reboot"] {
            for command in [
                &["reboot"][..],
                &["systemctl", "reboot"],
                &["systemctl reboot"],
            ] {
                let error = build(args, command).unwrap_err().to_string();
                assert!(error.contains("use --reboot"), "{error}");
            }
        }
    }

    #[test]
    fn script_from_windows_loses_carriage_returns() {
        let args = [
            "kubectl-kairos",
            "run",
            "--",
            "\u{feff}cd /host\r\ntouch a\r",
        ];
        let Command::Run(arguments) = Cli::parse_from(args).command else {
            panic!("not the command run")
        };
        let command = &node_op(&arguments, None).unwrap()["spec"]["command"];
        assert_eq!(*command, json!(["sh", "-c", "cd /host\ntouch a"]));
    }
}
