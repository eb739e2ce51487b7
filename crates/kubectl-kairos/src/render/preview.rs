//! Shows what an operation would do. Pure.

use api_types::IMAGE_CHECK_COMMAND;
use api_types::names::{ENV_API_SERVER_VERSIONS, ENV_NODE_IS_DRAINED, ENV_NODE_ROLE};
use api_types::nodeop::{Advanced, NodeOp, NodeOpSpec, NodeReason, PreflightCommand};
use api_types::rollout::{Preview, PreviewBlocker, PreviewGroup};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use serde_json::{Value, json};

use crate::manifest::manifest;
use crate::output::text::{Severity, Wrap, wrapped_table};
use crate::render::summary::abbreviate_names;
use crate::state::operation::{Operation, node_message, node_state};

/// Returns the nodes in starting order, the blockers and the warnings.
pub(crate) fn lines(preview: &Preview, wrap: Option<Wrap>) -> Vec<String> {
    let groups = preview.groups.iter().map(|group| {
        let nodes = usize::try_from(group.nodes).unwrap_or_default();
        let names = abbreviate_names(&group.first, nodes);
        vec![group.name.clone(), nodes.to_string(), names]
    });
    let mut lines = vec![format!("nodes in starting order: {}", preview.nodes)];
    lines.extend(wrapped_table(&["GROUP", "NODES", "FIRST"], groups, wrap));
    let blockers = (preview.blocker_count, &*preview.blockers);
    lines.extend(section("blockers", Severity::Error, blockers, wrap));
    if preview.warning_count > 0 {
        let warnings = (preview.warning_count, &*preview.warnings);
        lines.extend(section("warnings", Severity::Warning, warnings, wrap));
    }
    lines
}

fn section(
    title: &str,
    severity: Severity,
    (count, shown): (i64, &[PreviewBlocker]),
    wrap: Option<Wrap>,
) -> Vec<String> {
    let mut lines = vec![String::new(), format!("{title}: {count}")];
    if !shown.is_empty() {
        let rows = shown.iter().map(|found| {
            let node = found.node.clone().unwrap_or_default();
            vec![node, severity.paint(&found.reason), found.message.clone()]
        });
        lines.extend(wrapped_table(&["NODE", "REASON", "MESSAGE"], rows, wrap));
    }
    lines
}

/// Returns the result of the preflight on each node.
pub(crate) fn results(checked: &Operation, wrap: Option<Wrap>) -> Vec<String> {
    let rows = checked.status.node_statuses.iter().map(|(name, node)| {
        let (severity, word) = node_state(node);
        let result = match node_message(node) {
            "" => word,
            message => message,
        };
        vec![name.clone(), severity.paint(result)]
    });
    let mut lines = vec![String::new()];
    lines.extend(wrapped_table(&["NODE", "CHECK"], rows, wrap));
    lines
}

/// Returns `true` if every unfinished node is failing to pull the image, so waiting may be futile.
pub(crate) fn is_failing_to_pull(checked: &Operation) -> bool {
    let mut unfinished = checked
        .status
        .node_statuses
        .values()
        .filter(|node| !node.phase.is_terminal())
        .peekable();
    unfinished.peek().is_some()
        && unfinished.all(|node| node.reason == Some(NodeReason::ImagePullFailed))
}

/// Returns the NodeOp that runs only the preflight of the operation `planned`, on the first node of
/// each group, and its timeout in seconds. Returns `None` if there is no preflight or no node.
pub(crate) fn preflight(
    planned: &NodeOp,
    owner: Option<OwnerReference>,
    preview: &Preview,
) -> Option<(Value, u64)> {
    let first: Vec<String> = preview
        .groups
        .iter()
        .filter_map(|group| group.first.first().cloned())
        .collect();
    let check = planned.spec.preflight.clone()?;
    if first.is_empty() {
        return None;
    }
    // Workers are checked after the control plane, so the timeouts add up.
    let nodes = u64::try_from(first.len()).unwrap_or(u64::MAX);
    let seconds = u64::from(check.active_deadline_seconds.unsigned_abs()).saturating_mul(nodes);
    let has_control_plane = |group: &PreviewGroup| group.name == PreviewGroup::CONTROL_PLANE;
    let mut assumptions = Vec::new();
    if preview.groups.iter().any(has_control_plane) {
        assumptions.push(Assumption::ControlPlaneUpgraded);
    }
    // A single node is not drained.
    if planned.spec.drains() && preview.nodes > 1 {
        assumptions.push(Assumption::Drained);
    }
    let mut command = vec!["sh".to_owned(), "-c".to_owned(), script(&assumptions)];
    command.push("preview".to_owned());
    command.extend(check.command);
    let spec = NodeOpSpec {
        node_selector: Some(api_types::nodeop::no_node()),
        include_nodes: first,
        image: planned.spec.image.clone(),
        advanced: Advanced {
            mount_agent: planned.spec.advanced.mount_agent,
            preflight_needs_image_digest: planned.spec.advanced.preflight_needs_image_digest,
            ..Advanced::default()
        },
        image_pull_secrets: planned.spec.image_pull_secrets.clone(),
        preflight: Some(PreflightCommand { command, ..check }),
        // Never runs, because the script always gives a reason to skip the node.
        command: IMAGE_CHECK_COMMAND.map(str::to_owned).into(),
        pod_resources: planned.spec.pod_resources.clone(),
        ..NodeOpSpec::default()
    };
    let metadata =
        json!({"generateName": "preview-", "ownerReferences": owner.map(|owner| [owner])});
    let fields = json!({"metadata": metadata, "spec": spec});
    Some((manifest::<NodeOp>(fields), seconds))
}

/// What will be true when the operation reaches a node, but is not during the preview.
#[derive(Clone, Copy, Debug)]
enum Assumption {
    /// Workers start after the control plane has the new version, so the current one does not
    /// matter.
    ControlPlaneUpgraded,
    Drained,
}

/// Returns the script that runs a preflight. If the preflight passes without a message, the script
/// writes one, so that the node is skipped and nothing else runs there.
fn script(assumptions: &[Assumption]) -> String {
    let exports = assumptions.iter().map(|assumption| match assumption {
        Assumption::ControlPlaneUpgraded => {
            format!(
                "[ \"${ENV_NODE_ROLE}\" = control-plane ] || export {ENV_API_SERVER_VERSIONS}=\n"
            )
        }
        Assumption::Drained => format!("export {ENV_NODE_IS_DRAINED}=yes\n"),
    });
    let run = "export PREVIEW=yes\n\"$@\" || exit\n[ -s /dev/termination-log ] || echo 'The node \
        can be upgraded.' > /dev/termination-log\n";
    exports.collect::<String>() + run
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::testing::{node, operation, plain};

    #[test]
    fn shows_order_blockers_and_warnings() {
        let workers: Vec<String> = (1..21).map(|index| format!("w-{index}")).collect();
        let stored = json!({
            "nodes": 100,
            "groups": [
                {"name": "ControlPlane", "nodes": 3,
                 "first": ["control-1", "control-2", "control-3"]},
                {"name": "Workers", "nodes": 97, "first": workers},
            ],
            "blockerCount": 2,
            "blockers": [
                {"reason": "WindowClosed", "message": "no maintenance window is open"},
                {"node": "worker-1", "reason": "DrainBlocked",
                 "message": "PDB team/db allows no eviction"},
            ],
            "warningCount": 1,
            "warnings": [
                {"node": "worker-2", "reason": "PodsKept", "message": "1 Pod restarts in place"},
            ],
        });
        let preview = serde_json::from_value(stored).unwrap();
        insta::assert_snapshot!(plain(&lines(&preview, None)), @r"
        nodes in starting order: 100
        GROUP          NODES   FIRST
        ControlPlane   3       control-1, control-2, control-3
        Workers        97      w-1, w-2, w-3, w-4, w-5, w-6, w-7, w-8 and 89 more

        blockers: 2
        NODE       REASON         MESSAGE
        -          WindowClosed   no maintenance window is open
        worker-1   DrainBlocked   PDB team/db allows no eviction

        warnings: 1
        NODE       REASON     MESSAGE
        worker-2   PodsKept   1 Pod restarts in place
        ");
    }

    #[test]
    fn results_list_each_checked_node() {
        let mut good = node("Completed", "Skipped: The node can be upgraded.");
        good.reason = Some(NodeReason::Skipped);
        let nodes = [
            ("control-1".to_owned(), good),
            (
                "worker-1".to_owned(),
                node("Failed", "NoSpace; 2 GiB are missing"),
            ),
            ("worker-2".to_owned(), node("Completed", "")),
        ];
        let checked = operation("Failed", &nodes);
        insta::assert_snapshot!(plain(&results(&checked, None)), @r"

        NODE        CHECK
        control-1   The node can be upgraded.
        worker-1    NoSpace; 2 GiB are missing
        worker-2    Completed
        ");
    }

    #[test]
    fn pull_failure_requires_all_unfinished_nodes() {
        let running = ("worker-1".to_owned(), node("Preflight", ""));
        let mut entry = node("Preflight", "ErrImagePull: not found");
        entry.reason = Some(NodeReason::ImagePullFailed);
        let failing = ("worker-2".to_owned(), entry);
        let finished = ("worker-3".to_owned(), node("Completed", ""));
        for (nodes, expected) in [
            (vec![running, failing.clone()], false),
            (vec![failing, finished.clone()], true),
            (vec![finished], false),
            (vec![], false),
        ] {
            assert_eq!(is_failing_to_pull(&operation("Running", &nodes)), expected);
        }
    }

    #[test]
    fn preflight_runs_on_one_node_per_group() {
        let planned: NodeOp = serde_json::from_value(json!({
            "metadata": {"name": "upgrade-1"},
            "spec": {
                "command": ["upgrade"],
                "image": "kairos:v2",
                "cordon": true,
                "rebootOnSuccess": true,
                "preflight": {"command": ["check", "active"], "privileged": true},
            },
        }))
        .unwrap();
        let owner = OwnerReference::default();
        let preview = |groups: Value| -> Preview {
            serde_json::from_value(json!({"groups": groups})).unwrap()
        };
        let groups = json!([
            {"name": "ControlPlane", "nodes": 2, "first": ["control-1", "control-2"]},
            {"name": "Workers", "nodes": 1, "first": ["worker-1"]},
        ]);
        let found = preflight(&planned, Some(owner.clone()), &preview(groups));
        let (mut manifest, seconds) = found.unwrap();
        let spec: NodeOpSpec = serde_json::from_value(manifest["spec"].take()).unwrap();
        assert!(!spec.disrupts());
        assert_eq!(spec.command[0], "true");
        let purpose = NodeOp::new("preview", spec.clone()).purpose();
        assert_eq!(purpose, api_types::Purpose::ImageCheck);
        assert_eq!(spec.image.as_deref(), Some("kairos:v2"));
        assert_eq!(spec.include_nodes, ["control-1", "worker-1"]);
        let check = spec.preflight.unwrap();
        assert!(check.privileged);
        assert_eq!(check.command[3..], ["preview", "check", "active"]);
        assert_eq!(
            seconds,
            2 * u64::from(check.active_deadline_seconds.unsigned_abs())
        );
        let nothing = preflight(&planned, Some(owner), &preview(json!([])));
        assert_eq!(nothing, None);
    }

    #[test]
    fn script_exports_drain_assumption() {
        for (assumptions, expected) in [(&[][..], "no\n"), (&[Assumption::Drained], "yes\n")] {
            let output = Command::new("sh")
                .args(["-c", &script(assumptions), "preview"])
                .args(["sh", "-c", "echo $NODE_IS_DRAINED; exit 7"])
                .env(ENV_NODE_IS_DRAINED, "no")
                .output()
                .unwrap();
            assert_eq!(output.stdout, expected.as_bytes());
        }
    }

    #[test]
    fn script_assumes_upgraded_control_plane_for_workers() {
        let version = |assumptions: &[Assumption], role| {
            let output = Command::new("sh")
                .args(["-c", &script(assumptions), "preview"])
                .args(["sh", "-c", "echo \"$API_SERVER_VERSIONS\"; exit 7"])
                .env(ENV_NODE_ROLE, role)
                .env(ENV_API_SERVER_VERSIONS, "1.36")
                .output()
                .unwrap();
            assert_eq!(output.status.code(), Some(7), "a failure stays a failure");
            String::from_utf8(output.stdout).unwrap()
        };
        let upgraded = [Assumption::ControlPlaneUpgraded];
        assert_eq!(version(&upgraded, "control-plane"), "1.36\n");
        assert_eq!(version(&upgraded, "worker"), "\n");
        assert_eq!(version(&[], "worker"), "1.36\n");
    }
}
