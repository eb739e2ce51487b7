//! The annotation `unverified-commands`: the NodeOps that may have changed a node, and have not
//! verified it after a reboot. Pure.
//!
//! A preflight usually skips the nodes that already have the change. Suppose that the change fails
//! its verification on the first node, and the user replaces the NodeOp. Without this mark, the new
//! NodeOp would skip that node and change the second one, and the last replacement would complete.

use api_types::NodeExt as _;
use api_types::names::{ANNOTATION_RETRY_OF, ANNOTATION_UNVERIFIED_COMMANDS};
use api_types::nodeop::NodeOp;
use k8s_openapi::api::core::v1::Node;
use serde::{Deserialize, Serialize};

use crate::annotations::node_record::NodeRecord;
use crate::state::observed::annotation;

/// Maximum number of NodeOps that a Node remembers. The oldest is forgotten first.
const MAX_MARKS: usize = 20;

/// An element of the annotation, which is a JSON array.
#[derive(Serialize, Deserialize)]
pub(crate) struct Mark {
    namespace: String,
    name: String,
    /// The boot in which the command has run, unless the node has left it.
    #[serde(rename = "bootID", default, skip_serializing_if = "Option::is_none")]
    boot_id: Option<String>,
}

impl Mark {
    fn has_name_of(&self, node_op: &NodeOp) -> bool {
        let metadata = &node_op.metadata;
        metadata.namespace.as_ref() == Some(&self.namespace)
            && metadata.name.as_ref() == Some(&self.name)
    }

    /// `kubectl kairos retry` generates a name from that of the NodeOp that it retries.
    fn concerns(&self, node_op: &NodeOp) -> bool {
        let metadata = &node_op.metadata;
        let suffix = metadata
            .generate_name
            .as_ref()
            .and_then(|prefix| prefix.strip_prefix(&self.name));
        let is_retry = annotation(node_op, ANNOTATION_RETRY_OF).is_some()
            && metadata.namespace.as_ref() == Some(&self.namespace)
            && suffix.is_some_and(|suffix| suffix.starts_with('-'));
        is_retry || self.has_name_of(node_op)
    }
}

/// What a node still needs although the preflight skips it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Remainder {
    Verification,
    /// The node has not booted since the command. The verification follows the reboot.
    Reboot,
}

/// Returns `true` for a user's NodeOp that reboots.
pub(crate) fn leaves_marks(node_op: &NodeOp) -> bool {
    node_op.spec.reboot_on_success && node_op.purpose().is_user_change()
}

fn marks(node: &Node) -> serde_json::Result<Vec<Mark>> {
    annotation(node, ANNOTATION_UNVERIFIED_COMMANDS).map_or(Ok(Vec::new()), serde_json::from_str)
}

/// Returns what an earlier NodeOp of this name has left to do on the node. An annotation that
/// cannot be parsed may be about any NodeOp, so it stays until an administrator removes it.
pub(crate) fn remainder(node_op: &NodeOp, node: &Node) -> Option<Remainder> {
    if !leaves_marks(node_op) {
        return None;
    }
    let Ok(marks) = marks(node) else {
        return Some(Remainder::Verification);
    };
    marks
        .iter()
        .filter(|mark| mark.concerns(node_op))
        .map(|mark| match mark.boot_id.as_deref() {
            Some(boot) if node.boot_id() == Some(boot) => Remainder::Reboot,
            Some(_) | None => Remainder::Verification,
        })
        .max()
}

impl NodeRecord<'_> {
    /// Marks the node if this is a user's NodeOp that reboots.
    pub(super) fn mark_command(&mut self, node_op: &NodeOp, boot_id: Option<String>) {
        if !leaves_marks(node_op) {
            return;
        }
        let Ok(mut marks) = marks(self.node()) else {
            return;
        };
        marks.retain(|mark| !mark.has_name_of(node_op));
        marks.push(Mark {
            namespace: node_op.metadata.namespace.clone().unwrap_or_default(),
            name: node_op.metadata.name.clone().unwrap_or_default(),
            boot_id,
        });
        self.store_marks(&marks[marks.len().saturating_sub(MAX_MARKS)..]);
    }

    /// Removes the marks that the success of this NodeOp has settled.
    pub(super) fn clear_command(&mut self, node_op: &NodeOp) {
        if remainder(node_op, self.node()).is_some()
            && let Ok(mut marks) = marks(self.node())
        {
            marks.retain(|mark| !mark.concerns(node_op));
            self.store_marks(&marks);
        }
    }

    fn store_marks(&mut self, marks: &[Mark]) {
        // Serializing plain values cannot fail.
        let value = (!marks.is_empty()).then(|| serde_json::to_string(marks).unwrap_or_default());
        self.annotate(ANNOTATION_UNVERIFIED_COMMANDS, value);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{at, node, node_op, parse};

    fn command(metadata: &Value) -> NodeOp {
        let mut command = json!(node_op(
            &json!({"command": ["true"], "rebootOnSuccess": true})
        ));
        fake_apiserver::merge(&mut command, &json!({"metadata": metadata}));
        parse(&command)
    }

    #[test]
    fn mark_concerns_replacements_and_retries() {
        let generated = |prefix: &str, retry_of: Option<&str>| {
            json!({"name": format!("{prefix}x"), "generateName": prefix,
                "annotations": {ANNOTATION_RETRY_OF: retry_of}})
        };
        for (next, is_concerned) in [
            (json!({"uid": "uid-2"}), true),
            (generated("rollout-", Some("uid-1")), true),
            (generated("rollout-x-", Some("uid-2")), true),
            (generated("rollout-", None), false),
            (generated("rollouts-", Some("uid-3")), false),
            (json!({"name": "other"}), false),
            (json!({"namespace": "bank"}), false),
        ] {
            for (boot, expected) in [
                (Some("boot-1"), Remainder::Reboot),
                (Some("boot-0"), Remainder::Verification),
                (None, Remainder::Verification),
            ] {
                let (node, first) = (node("a", &json!({})), command(&json!({})));
                let mut record = NodeRecord::new(&node, at(0));
                record.mark_command(&first, boot.map(str::to_owned));
                record.mark_command(&command(&json!({"name": "third"})), None);
                let found = remainder(&command(&next), record.node());
                assert_eq!(found, is_concerned.then_some(expected), "{next}");
                record.clear_command(&command(&next));
                assert_eq!(remainder(&first, record.node()).is_none(), is_concerned);
            }
        }
    }

    #[test]
    fn marks_are_bounded_and_unreadable_ones_count() {
        let node = node("a", &json!({}));
        let mut record = NodeRecord::new(&node, at(0));
        record.annotate(ANNOTATION_UNVERIFIED_COMMANDS, Some("?".to_owned()));
        let other = command(&json!({"name": "other"}));
        record.mark_command(&other, None);
        record.clear_command(&other);
        let found = remainder(&command(&json!({})), record.node());
        assert_eq!(found, Some(Remainder::Verification));

        record.annotate(ANNOTATION_UNVERIFIED_COMMANDS, None);
        for index in 0..2 * MAX_MARKS {
            record.mark_command(&command(&json!({"name": index.to_string()})), None);
        }
        assert_eq!(marks(record.node()).unwrap().len(), MAX_MARKS);
    }
}
