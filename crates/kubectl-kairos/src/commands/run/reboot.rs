//! Which commands take a node down, and when and where `run --reboot` may reboot. Pure.

use api_types::NodeExt as _;
use api_types::conditions::{Reason, types};
use api_types::names::ANNOTATION_PENDING_VERIFICATION;
use api_types::next_boot::NextBoot;
use api_types::nodeop::NodePhase;
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use operator_runtime::conditions;

use crate::state::inventory::other_boot_state;
use crate::state::operation::Operation;

/// Commands that run the command in their arguments.
const WRAPPERS: [&str; 10] = [
    "busybox",
    "chroot",
    "doas",
    "env",
    "exec",
    "nohup",
    "nsenter",
    "sudo",
    "systemd-run",
    "timeout",
];

/// The services without which a node is not Ready, or has no control plane.
const KUBERNETES_SERVICES: [&str; 8] = [
    "containerd",
    "k0scontroller",
    "k0sworker",
    "k3s",
    "k3s-agent",
    "kubelet",
    "rke2-agent",
    "rke2-server",
];

/// Their processes, where the names differ.
const KUBERNETES_PROCESSES: [&str; 5] = ["etcd", "k0s", "k3s-server", "kube-apiserver", "rke2"];

/// How a command takes its node out of the cluster, from the least to the most harmful.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outage {
    /// The command stops or restarts Kubernetes.
    Service,
    Reboot,
    /// The node does not come back by itself.
    Shutdown,
}

/// Returns the outage that a command obviously causes. This catches common commands such as
/// `systemctl reboot`, but not every script.
pub(super) fn outage(command: &[&str]) -> Option<Outage> {
    let (path, args) = command.split_first()?;
    let has_flag = |flags: &[&str]| args.iter().any(|arg| flags.contains(arg));
    let operands: Vec<&str> = args
        .iter()
        .copied()
        .filter(|arg| !arg.starts_with('-'))
        .collect();
    let is_kubernetes =
        |unit: &&str| KUBERNETES_SERVICES.contains(&unit.trim_end_matches(".service"));
    match (file_name(path), &operands[..]) {
        ("sh" | "bash" | "ash" | "dash", operands) => {
            // The name of an option, as in `-o pipefail`, may come before the script.
            let is_option_name = |operand: &&str| {
                args.windows(2).any(|pair| {
                    matches!(pair, [flag, value]
                        if flag.starts_with('-') && flag.ends_with('o') && value == operand)
                })
            };
            let script = operands.iter().copied().find(|arg| !is_option_name(arg))?;
            script_outage(script)
        }
        _ if has_flag(&["--help"]) => None,
        ("reboot", _)
        | ("systemctl", ["reboot" | "soft-reboot" | "kexec", ..])
        | ("init" | "telinit", ["6"]) => Some(Outage::Reboot),
        ("kexec", _) => has_flag(&["-e", "--exec"]).then_some(Outage::Reboot),
        ("shutdown", _) if has_flag(&["-c", "-k", "--show"]) => None,
        ("shutdown" | "kairos-agent", _) if has_flag(&["-r", "--reboot"]) => Some(Outage::Reboot),
        ("poweroff" | "halt" | "shutdown", _)
        | ("systemctl", ["poweroff" | "halt" | "suspend" | "rescue" | "emergency", ..])
        | ("init" | "telinit", ["0" | "1"]) => Some(Outage::Shutdown),
        ("systemctl", [verb, units @ ..]) => {
            let stops = verb.ends_with("restart")
                || ["stop", "kill"].contains(verb)
                || (["disable", "mask"].contains(verb) && has_flag(&["--now"]));
            (stops && units.iter().any(is_kubernetes)).then_some(Outage::Service)
        }
        ("pkill" | "killall", names) => names
            .iter()
            .any(|name| is_kubernetes(name) || KUBERNETES_PROCESSES.contains(name))
            .then_some(Outage::Service),
        ("rc-service" | "service", [unit, "stop" | "restart"]) => {
            is_kubernetes(unit).then_some(Outage::Service)
        }
        ("k3s-killall.sh" | "rke2-killall.sh", _) | ("k0s", ["stop"]) => Some(Outage::Service),
        // The wrapped command is the first word that is no flag, number, variable or root.
        (name, _) if WRAPPERS.contains(&name) => {
            let args = if name == "chroot" {
                args.get(1..)?
            } else {
                args
            };
            let start = args.iter().position(|arg| {
                !arg.starts_with(|first: char| first == '-' || first.is_ascii_digit())
                    && !arg.contains('=')
            })?;
            outage(&args[start..])
        }
        _ => None,
    }
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

fn script_outage(script: &str) -> Option<Outage> {
    let spaced = script.replace([';', '\n', '&', '(', ')'], " ; ");
    let words = shlex::split(&spaced).unwrap_or_default();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    words
        .split(|word| [";", "||", "then", "else", "do"].contains(word))
        .filter_map(outage)
        .max()
}

/// Returns `true` if a NodeOp is rebooting a node, or may start to at any moment. One that is
/// paused, or waits for a maintenance window or for an administrator, may stay so for weeks.
pub(super) fn is_rebooting(node_op: &Operation) -> bool {
    let status = &node_op.status;
    let reason =
        conditions::find(&status.conditions, types::PROGRESSING).and_then(Reason::from_condition);
    let is_held = node_op.spec.paused
        || node_op.blocker().is_some()
        || matches!(
            reason,
            Some(Reason::Paused | Reason::WindowClosed | Reason::Protected | Reason::UpgradeGone)
        );
    let has_node_in_progress = status
        .node_statuses
        .values()
        .any(|node| node.phase == NodePhase::Running);
    node_op.spec.reboot_on_success && !node_op.is_finished() && (has_node_in_progress || !is_held)
}

/// Returns why a reboot may start a system that is broken or unverified, as a clause about the
/// node.
pub(super) fn risk(node: &Node) -> Option<String> {
    if let Some(next_boot) = NextBoot::from_node(node) {
        return Some(next_boot.to_string());
    }
    // A plain reboot verifies nothing, and its uncordon would cancel the node's fallback.
    if node
        .annotations()
        .contains_key(ANNOTATION_PENDING_VERIFICATION)
    {
        return Some(
            "has an image that the upgrade has not verified. Wait for the upgrade or for the \
             node's fallback, or roll the node back"
                .to_owned(),
        );
    }
    let state = match other_boot_state(node)? {
        "recovery" => "runs its recovery system",
        // After a rollback, a node is in service and keeps booting its passive system. One that
        // was only booted into it from the console still has the cordon of its failure.
        "passive" if node.is_cordoned() => "is cordoned, runs its passive system",
        _ => return None,
    };
    Some(format!(
        "{state}, and may boot an image that has failed. Upgrade it to a working image first"
    ))
}

#[cfg(test)]
mod tests {
    use api_types::names::LABEL_BOOT_STATE;
    use serde_json::json;

    use super::*;
    use crate::testing::{at, cluster_node, node, operation};

    #[test]
    fn detects_reboots_but_not_mentions() {
        for (script, expected) in [
            ("reboot", true),
            ("sudo /sbin/reboot -f", true),
            ("systemctl --force reboot", true),
            ("chroot /host shutdown -r now", true),
            ("sync; reboot", true),
            ("touch /oem/a && systemctl reboot", true),
            ("sync&&reboot", true),
            ("sync\nreboot", true),
            ("systemctl kexec", true),
            ("nsenter -t 1 -m -- reboot", true),
            ("sudo -n reboot", true),
            ("(sleep 5; reboot) &", true),
            ("if test -f /run/needed; then reboot; fi", true),
            ("bash -lc 'init 6'", true),
            ("bash -euo pipefail -c reboot", true),
            ("bash -c 'echo $0' reboot", false),
            ("kairos-agent upgrade --reboot", true),
            ("sudo last reboot", false),
            ("reboot --help", false),
            ("last reboot", false),
            ("systemctl status reboot", false),
            ("shutdown -c", false),
            ("echo 'done; reboot'", false),
            ("journalctl | grep -E 'panic|reboot'", false),
        ] {
            let found = outage(&["sh", "-c", script]);
            assert_eq!(found, expected.then_some(Outage::Reboot), "{script}");
        }
    }

    #[test]
    fn detects_shutdowns_and_stopped_kubernetes() {
        for (script, expected) in [
            ("poweroff", Some(Outage::Shutdown)),
            ("chroot /host /sbin/halt -p", Some(Outage::Shutdown)),
            ("shutdown -h now", Some(Outage::Shutdown)),
            ("shutdown +5", Some(Outage::Shutdown)),
            ("busybox poweroff -f", Some(Outage::Shutdown)),
            ("systemctl suspend", Some(Outage::Shutdown)),
            ("systemctl stop k3s; init 0", Some(Outage::Shutdown)),
            ("systemctl restart k3s.service", Some(Outage::Service)),
            ("rc-service k0sworker stop", Some(Outage::Service)),
            ("k3s-killall.sh", Some(Outage::Service)),
            ("systemctl kill kubelet", Some(Outage::Service)),
            ("pkill -9 k3s", Some(Outage::Service)),
            ("killall containerd", Some(Outage::Service)),
            ("pkill k3s-server", Some(Outage::Service)),
            ("pkill -f k0s", Some(Outage::Service)),
            ("systemctl try-restart k3s", Some(Outage::Service)),
            ("systemctl disable --now k3s", Some(Outage::Service)),
            ("systemctl enable --now k3s", None),
            ("pkill -HUP chronyd", None),
            ("systemctl restart chronyd", None),
            ("systemctl status k3s 2>&1", None),
            ("grep poweroff /host/var/log/messages", None),
        ] {
            assert_eq!(outage(&["sh", "-c", script]), expected, "{script}");
        }
    }

    #[test]
    fn unverified_node_is_not_rebooted() {
        let (_, mut node) = cluster_node("a", "v4.1.2");
        assert_eq!(risk(&node), None);
        node.annotations_mut()
            .insert(ANNOTATION_PENDING_VERIFICATION.to_owned(), "{}".to_owned());
        assert!(risk(&node).unwrap().contains("has not verified"));
    }

    #[test]
    fn passive_node_is_rebooted_unless_cordoned() {
        for (state, is_cordoned, is_left_out) in [
            ("passive", false, false),
            ("passive", true, true),
            ("recovery", false, true),
            ("active", true, false),
        ] {
            let (_, mut node) = cluster_node("a", "v4.1.2");
            node.labels_mut()
                .insert(LABEL_BOOT_STATE.to_owned(), state.to_owned());
            node.spec.get_or_insert_default().unschedulable = Some(is_cordoned);
            assert_eq!(risk(&node).is_some(), is_left_out, "{state} {is_cordoned}");
        }
    }

    #[test]
    fn held_operation_is_not_rebooting() {
        for (phase, reason, state, expected) in [
            ("Pending", "Pending", "Waiting", true),
            ("Running", "Running", "Rebooting", true),
            ("Running", "HealthCheck", "Completed", true),
            ("Running", "Paused", "Rebooting", true),
            ("Running", "Paused", "Completed", false),
            ("Running", "WindowClosed", "Preflight", false),
            ("Pending", "NoMatchingNodes", "Waiting", false),
            ("Failed", "Stopped", "Failed", false),
        ] {
            let mut other = operation(phase, &[("a".to_owned(), node(state, ""))]);
            let conditions = json!([{"type": "Progressing", "status": "False", "message": "",
                "reason": reason, "lastTransitionTime": at(0)}]);
            other.status.conditions = serde_json::from_value(conditions).unwrap();
            assert!(!is_rebooting(&other), "a plain command");
            other.spec.reboot_on_success = true;
            assert_eq!(is_rebooting(&other), expected, "{reason} {state}");
        }
    }
}
