//! Renders `status` without a name: all operations and builds, and the node versions. Pure.

use std::collections::BTreeMap;

use api_types::NodeExt as _;
use api_types::next_boot::NextBoot;
use api_types::nodeop::NodeFallback;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use operator_runtime::names::truncate;
use serde_json::{Value, json};

use crate::output::text::{Severity, Wrap, one_line, wrapped_table};
use crate::render::summary::abbreviate_names;
use crate::state::inventory::{kairos_version, other_boot_state};
use crate::state::object::{Object, Scope};
use crate::state::operation::{Kind, age};

/// A kubelet may report any text as its version, and each row is padded to the longest.
const MAX_VERSION_BYTES: usize = 64;

/// Returns one row per object. The NodeOp of an upgrade is represented by the upgrade, except while
/// that NodeOp is being deleted. The upgrade may be gone long before its nodes are released.
pub(crate) fn objects(
    objects: &[Object],
    scope: Scope,
    wrap: Option<Wrap>,
    now: Timestamp,
) -> Vec<String> {
    let rows = objects.iter().filter_map(|object| {
        let is_deleting = object.metadata().deletion_timestamp.is_some();
        let (phase, progress, message) = match object {
            Object::Operation(operation) if operation.has_parent(Kind::Upgrade) && !is_deleting => {
                return None;
            }
            Object::Operation(operation) => {
                let done = operation.counts().done;
                (operation.phase_label(), done, operation.message())
            }
            Object::Artifact(artifact) => {
                let step = if artifact.is_finished() {
                    String::new()
                } else {
                    artifact.status.step.clone().unwrap_or_default()
                };
                (artifact.phase_label(), step, artifact.message())
            }
        };
        let metadata = object.metadata();
        let namespace = match scope {
            Scope::Cluster => metadata.namespace.clone(),
            Scope::Namespace => None,
        };
        let age = age(metadata.creation_timestamp.as_ref(), now);
        let message = object.unreadable().unwrap_or_else(|| message.to_owned());
        let cells = [object.to_string(), phase, progress, age, message];
        Some(namespace.into_iter().chain(cells).collect())
    });
    let headings = ["NAMESPACE", "NAME", "PHASE", "PROGRESS", "AGE", "MESSAGE"];
    wrapped_table(
        &headings[usize::from(scope == Scope::Namespace)..],
        rows,
        wrap,
    )
}

/// Returns one row per combination of Kairos version, Kubernetes version and node status.
pub(crate) fn versions(nodes: &[Node], wrap: Option<Wrap>) -> Vec<String> {
    let mut groups: BTreeMap<[String; 3], Vec<String>> = BTreeMap::new();
    for node in nodes {
        let version = kairos_version(node).unwrap_or_default();
        let kairos = match other_boot_state(node) {
            Some(state) => Severity::Warning.paint(&format!("{version} ({state})")),
            None => version.to_owned(),
        };
        let status = match (node.is_ready(), node.is_cordoned()) {
            (true, false) => "Ready".to_owned(),
            (true, true) => Severity::Warning.paint("Ready,SchedulingDisabled"),
            (false, false) => Severity::Error.paint("NotReady"),
            (false, true) => Severity::Error.paint("NotReady,SchedulingDisabled"),
        };
        let kubernetes = truncate(node.kubelet_version(), MAX_VERSION_BYTES);
        let key = [kairos, one_line(&kubernetes), status];
        groups.entry(key).or_default().push(node.name_any());
    }
    let rows = groups.into_iter().map(|(key, names)| {
        let nodes = [
            names.len().to_string(),
            abbreviate_names(&names, names.len()),
        ];
        key.into_iter().chain(nodes).collect()
    });
    wrapped_table(
        &["KAIROS", "KUBERNETES", "STATUS", "COUNT", "NODES"],
        rows,
        wrap,
    )
}

/// Returns what [`versions`] shows of a node, for scripts.
pub(crate) fn node_as_json(node: &Node) -> Value {
    json!({
        "name": node.name_any(),
        "kairos": kairos_version(node),
        "kubernetes": node.kubelet_version(),
        "otherBootState": other_boot_state(node),
        "ready": node.is_ready(),
        "cordoned": node.is_cordoned(),
    })
}

/// Returns a warning for each node whose next reboot may start an unverified image.
pub(crate) fn next_boots(nodes: &[Node]) -> Vec<String> {
    nodes
        .iter()
        .filter_map(|node| {
            Some(format!(
                "{} {}",
                node.name_any(),
                NextBoot::from_node(node)?
            ))
        })
        .map(|line| Severity::Warning.paint(&line))
        .collect()
}

/// Returns a warning for each node that is going to fall back, even if its upgrade is gone.
pub(crate) fn fallbacks(nodes: &[Node]) -> Vec<String> {
    nodes
        .iter()
        .filter_map(|node| {
            let name = node.name_any();
            let fallback = NodeFallback::from_node(node)?;
            // Without a time, the node may have yet to boot the image.
            let uncordon = if node.is_cordoned() && fallback.time.is_some() {
                " Uncordoning the node cancels the fallback too."
            } else {
                ""
            };
            let fallback = fallback.describe(&name);
            Some(Severity::Warning.paint(&format!("{name}: {fallback}{uncordon}")))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use api_types::names::{
        ANNOTATION_NEXT_BOOT, ANNOTATION_PENDING_VERIFICATION, LABEL_NODEOPUPGRADE,
    };

    use super::*;
    use crate::state::object::ObjectKind;
    use crate::testing::{artifact, at, cluster_node, operation, plain};

    #[test]
    fn each_object_has_one_row() {
        let mut upgrade = operation("Running", &[]);
        upgrade.kind = Kind::Upgrade;
        upgrade.status.summary.get_or_insert_default().done = "1/3".to_owned();
        let mut child = operation("Running", &[]);
        child.metadata.labels = Some([(LABEL_NODEOPUPGRADE.to_owned(), "op".to_owned())].into());
        let build = artifact(&json!({"phase": "Building", "step": "5/6 build-iso"}));
        let all = [
            Object::Operation(Box::new(upgrade)),
            Object::Operation(Box::new(child)),
            Object::Artifact(Box::new(build)),
        ];
        insta::assert_snapshot!(plain(&objects(&all, Scope::Cluster, None, at(65))), @r"
        NAMESPACE   NAME               PHASE      PROGRESS        AGE    MESSAGE
        team        nodeopupgrade/op   Running    1/3             1m5s   -
        team        osartifact/my      Building   5/6 build-iso   1m5s   -
        ");
    }

    #[test]
    fn node_op_of_deleted_upgrade_gets_row() {
        let mut child = operation("Running", &[]);
        child.metadata.labels = Some([(LABEL_NODEOPUPGRADE.to_owned(), "op".to_owned())].into());
        child.metadata.deletion_timestamp = child.metadata.creation_timestamp.clone();
        let all = [Object::Operation(Box::new(child))];
        let table = plain(&objects(&all, Scope::Namespace, None, at(65)));
        assert!(table.contains("nodeop/op"), "{table}");
    }

    #[test]
    fn mistyped_status_gets_row_that_says_so() {
        let statuses = [
            json!({"phase": "Running", "summary": 5}),
            json!({"phase": 5}),
        ];
        let all = statuses.map(|status| {
            let stored = json!({"metadata": {"name": "a"}, "status": status});
            let kind = ObjectKind::Operation(Kind::NodeOp);
            Object::new(kind, serde_json::from_value(stored).unwrap())
        });
        let text = plain(&objects(&all, Scope::Namespace, None, at(0)));
        let rows: Vec<&str> = text.lines().skip(1).collect();
        assert_eq!(rows.len(), 2, "{text}");
        for (row, phase) in rows.iter().zip(["Running", "Unknown"]) {
            assert!(row.contains(phase), "{row}");
            assert!(row.contains("cannot read the whole status"), "{row}");
        }
    }

    #[test]
    fn nodes_are_grouped_by_version_and_status() {
        let mut nodes = [("a", "v1"), ("b", "v2"), ("c", "v2"), ("d", "v2")]
            .map(|(name, version)| cluster_node(name, version).1);
        nodes[3].spec.get_or_insert_default().unschedulable = Some(true);
        insta::assert_snapshot!(plain(&versions(&nodes, None)), @r"
        KAIROS   KUBERNETES   STATUS                     COUNT   NODES
        v1       -            Ready                      1       a
        v2       -            Ready,SchedulingDisabled   1       d
        v2       -            Ready                      2       b, c
        ");
    }

    /// Each row is padded to the longest value, which any kubelet chooses.
    #[test]
    fn long_kubelet_version_is_shortened() {
        let mut node = cluster_node("a", "v1").1;
        let info = node
            .status
            .get_or_insert_default()
            .node_info
            .get_or_insert_default();
        info.kubelet_version = "v".repeat(5000);
        let text = plain(&versions(&[node], None));
        assert!(text.lines().all(|line| line.len() < 120), "{text}");
    }

    #[test]
    fn fallback_shows_boot_state() {
        let nodes = [("a", "active"), ("b", "passive")].map(|(name, state)| {
            let mut node = cluster_node(name, "v1").1;
            node.labels_mut()
                .insert("kairos.io/boot-state".to_owned(), state.to_owned());
            node
        });
        let text = plain(&versions(&nodes, None));
        assert_eq!(text.matches("v1 (passive) ").count(), 1, "{text}");
        assert!(!text.contains("active"), "{text}");
    }

    #[test]
    fn unverified_next_boot_is_named() {
        let mut nodes = ["a", "b"].map(|name| cluster_node(name, "v1").1);
        let next_boot = json!({"image": "os:v2", "bootID": "", "upgrade": "team/to-v2",
            "installation": "Finished"});
        nodes[1].metadata.annotations =
            Some([(ANNOTATION_NEXT_BOOT.to_owned(), next_boot.to_string())].into());
        nodes[1]
            .status
            .get_or_insert_default()
            .node_info
            .get_or_insert_default();
        let lines = plain(&next_boots(&nodes));
        assert!(lines.starts_with("b boots os:v2 next"), "{lines}");
    }

    #[test]
    fn pending_fallback_is_named() {
        let failed = json!({"fallback": {"time": "2027-01-02T03:04:05Z"}});
        let nodes = [("in-progress", json!({})), ("b", failed)].map(|(name, pending)| {
            let mut node = cluster_node(name, "v1").1;
            node.spec.get_or_insert_default().unschedulable = Some(true);
            node.annotations_mut().insert(
                ANNOTATION_PENDING_VERIFICATION.to_owned(),
                pending.to_string(),
            );
            node
        });
        let text = plain(&fallbacks(&nodes));
        let expected = "b: The node falls back to its previous image at about 2027-01-02 03:04";
        assert!(text.starts_with(expected), "{text}");
        assert!(text.ends_with("cancels the fallback too."), "{text}");
    }
}
