//! What the arguments change in an upgrade or a NodeConfig, and whether they may. Pure.

use anyhow::{bail, ensure};
use api_types::agent::OverridableCheck;
use api_types::nodeop::NodePhase;
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use crate::manifest::selector;
use crate::output::text::{one_line, plural};
use crate::render::summary::abbreviate_names;
use crate::state::operation::Operation;
use crate::state::spec::OperationSpec;

/// Returns the spec after the edit. Each field of `requested` replaces that of `before`, and null
/// removes it.
pub(crate) fn edited_spec(before: &Value, requested: &Value) -> OperationSpec {
    let mut spec = before.as_object().cloned().unwrap_or_default();
    // `allow` and `force` turn off checks, and were meant for the previous image.
    if requested["image"] != before["image"] {
        spec.remove("allow");
        spec.entry("force")
            .and_modify(|force| *force = json!(false));
    }
    // `stopOnFailure` and `maxFailures` exclude each other.
    if requested["stopOnFailure"] == true {
        spec.remove("maxFailures");
    }
    for (field, value) in requested.as_object().into_iter().flatten() {
        // Keep an equivalent value as it is, because another spelling of the same selector would
        // restart the upgrade.
        if shown(field, value) == shown(field, &before[field]) {
            spec.insert(field.clone(), before[field].clone());
        } else {
            spec.insert(field.clone(), value.clone());
        }
    }
    spec.retain(|_, value| !value.is_null());
    Value::Object(spec).into()
}

/// Returns a line for each field that differs.
pub(crate) fn differences(before: &Value, after: &Value) -> Vec<String> {
    let patch = operator_runtime::merge_patch::difference(before, after);
    let mut lines: Vec<String> = patch
        .iter()
        .filter_map(Value::as_object)
        .flatten()
        .map(|(field, _)| {
            let [old, new] = [before, after].map(|spec| shown(field, &spec[field]));
            one_line(&format!("{field}: {old} -> {new}"))
        })
        .collect();
    lines.sort();
    lines
}

fn shown(field: &str, value: &Value) -> String {
    match value {
        _ if field == "nodeSelector" => selector::describe(value),
        Value::Null => "not set".to_owned(),
        // A cloud config may contain passwords.
        _ if field == "cloudConfig" => "inline text".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Returns the line that says which nodes a spec selects. `nodes` is `None` if they cannot be
/// listed.
pub(crate) fn selection(spec: &OperationSpec, nodes: Option<&[Node]>) -> String {
    let count = match nodes {
        Some(nodes) => {
            let selected = nodes.iter().filter(|node| selects(spec, node)).count();
            let all = i64::try_from(nodes.len()).unwrap_or(i64::MAX);
            format!("{selected} of {}", plural(all, "node"))
        }
        None => "the nodes cannot be listed".to_owned(),
    };
    one_line(&format!(
        "selects: {} ({count})",
        selector::describe(&spec.node_selector)
    ))
}

fn selects(spec: &OperationSpec, node: &Node) -> bool {
    selector::matches(&spec.node_selector, node.labels())
}

/// Fails if the new selector drops nodes that an unfinished upgrade has yet to upgrade.
pub(super) fn ensure_nodes_stay(
    upgrade: &Operation,
    spec: &OperationSpec,
    nodes: Option<&[Node]>,
) -> anyhow::Result<()> {
    let selector = &spec.node_selector;
    if upgrade.is_finished() || selector.is_null() || *selector == upgrade.spec.node_selector {
        return Ok(());
    }
    let next_step = "Nothing was changed. Wait until it has finished, or create a second upgrade \
                     with --name.";
    let Some(nodes) = nodes else {
        bail!("{upgrade} is running, and the new selector may take it from its nodes. {next_step}");
    };
    let abandoned: Vec<String> = nodes
        .iter()
        .filter(|node| selects(&upgrade.spec, node) && !selects(spec, node))
        .map(Node::name_any)
        .filter(|name| {
            let entry = upgrade.status.node_statuses.get(name);
            let is_done = entry.is_some_and(|entry| entry.phase == NodePhase::Completed);
            !is_done || upgrade.spec.upgrade_recovery
        })
        .collect();
    ensure!(
        abandoned.is_empty(),
        "{upgrade} has yet to upgrade {}, which the new selector leaves out. {next_step}",
        abbreviate_names(&abandoned, abandoned.len())
    );
    Ok(())
}

/// Returns the spec for a preview of the edit. The preview has no history, so its spec has to allow
/// the return to an earlier image.
pub(super) fn previewed_spec(upgrade: &Operation, spec: OperationSpec) -> Value {
    let is_return = upgrade.status.has_completed_with(&spec.image);
    let mut spec = spec.stored;
    if is_return {
        let mut allow = spec["allow"].as_array().cloned().unwrap_or_default();
        allow.push(json!(OverridableCheck::Downgrade));
        spec["allow"] = json!(allow);
    }
    spec
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::upgrade::requested_fields;
    use crate::commands::upgrade::tests::arguments;
    use crate::testing::{cluster_node, node, operation};

    fn edited(before: &Value, args: &str) -> OperationSpec {
        edited_spec(before, &requested_fields(&arguments(args)).unwrap())
    }

    #[test]
    fn edit_keeps_settings_except_force_and_allow() {
        let before = json!({"image": "v:1", "force": true, "allow": ["NoFips"], "paused": true,
            "concurrency": 3, "maxFailures": 2, "upgradeRecovery": true, "ofALaterVersion": 1,
            "nodeSelector": {"matchLabels": {"a": "b", "c": "d"}}});
        let reset = r#"allow: ["NoFips"] -> not set, force: true -> false, image: v:1 -> v:2"#;
        let stop = "maxFailures: 2 -> not set, stopOnFailure: not set -> true";
        for (args, expected) in [
            ("v:1", ""),
            ("v:1 -l c=d,a=b --concurrency 3", ""),
            ("v:2", reset),
            ("v:2 --force --allow NoFips", "image: v:1 -> v:2"),
            ("v:1 --all", "nodeSelector: a=b,c=d -> all nodes"),
            ("v:1 -l !e", "nodeSelector: a=b,c=d -> !e"),
            (
                "v:1 --rollback-on-failure",
                "rollbackOnFailure: not set -> true",
            ),
            ("v:1 --recovery=false", "upgradeRecovery: true -> false"),
            ("v:1 --stop-on-failure", stop),
        ] {
            let after = edited(&before, args);
            assert_eq!(
                differences(&before, &after.stored).join(", "),
                expected,
                "{args}"
            );
        }
    }

    #[test]
    fn selector_cannot_abandon_pending_nodes() {
        let nodes = [cluster_node("a", "v1").1, cluster_node("b", "v2").1];
        for (phase, args, nodes, is_permitted) in [
            (
                "Running",
                "i:1 -l kairos.io/release=v1",
                Some(&nodes[..]),
                false,
            ),
            ("Running", "i:1 -l kairos.io/release=v2", Some(&nodes), true),
            ("Running", "i:1 -l kairos.io/release=v2", None, false),
            ("Running", "i:1 --all", None, true),
            ("Failed", "i:1 -l kairos.io/release=v1", Some(&nodes), true),
        ] {
            let upgrade = operation(phase, &[("a".to_owned(), node("Completed", ""))]);
            let result = ensure_nodes_stay(&upgrade, &edited(&upgrade.spec.stored, args), nodes);
            assert_eq!(result.is_ok(), is_permitted, "{phase} {args}: {result:?}");
        }
    }

    #[test]
    fn preview_allows_return_to_earlier_image() {
        let mut upgrade = operation("Failed", &[]);
        let history = "[{image: v2, result: Failed}, {image: v1, result: Installed}]";
        upgrade.status.history = serde_saphyr::from_str(history).unwrap();
        for (image, allow) in [("v1", json!(["Downgrade"])), ("v2", Value::Null)] {
            assert_eq!(
                previewed_spec(&upgrade, json!({"image": image}).into())["allow"],
                allow
            );
        }
    }
}
