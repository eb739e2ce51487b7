//! The labels, annotations and cordon of a Node while transitions change them. Pure.
//!
//! A transition is a method of [`NodeRecord`], such as `claim` or `fail`. It sees what earlier
//! transitions have changed, and `writer` then stores all their changes with one patch. So no crash
//! and no other client can come between them.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use api_types::NodeExt as _;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use operator_runtime::report::Report;
use operator_runtime::untrusted;
use serde_json::{Map, Value, json};

use crate::state::observed::annotation;

/// A Node as it was read, and as it is going to be stored.
pub(crate) struct NodeRecord<'a> {
    before: &'a Node,
    after: Cow<'a, Node>,
    now: Timestamp,
    needs_whole_node: bool,
    events: Vec<Report>,
}

impl<'a> NodeRecord<'a> {
    pub(crate) fn new(node: &'a Node, now: Timestamp) -> Self {
        Self {
            before: node,
            after: Cow::Borrowed(node),
            now,
            needs_whole_node: false,
            events: Vec::new(),
        }
    }

    /// Returns the Node with the changes so far.
    pub(crate) fn node(&self) -> &Node {
        &self.after
    }

    /// Returns when the Node was read.
    pub(crate) fn read_time(&self) -> Timestamp {
        self.now
    }

    /// Sets an annotation, or removes it with `None`.
    pub(crate) fn annotate(&mut self, key: &str, value: Option<String>) {
        if annotation(self.node(), key) != value.as_deref() {
            set(self.after.to_mut().annotations_mut(), key, value);
        }
    }

    pub(super) fn label(&mut self, key: &str, value: Option<String>) {
        set(self.after.to_mut().labels_mut(), key, value);
    }

    pub(super) fn set_cordoned(&mut self, is_cordoned: bool) {
        let spec = self.after.to_mut().spec.get_or_insert_default();
        spec.unschedulable = is_cordoned.then_some(true);
    }

    /// Adds an Event on the Node, which is published once the patch has succeeded.
    pub(super) fn announce(&mut self, event: Report) {
        self.events.push(event);
    }

    /// Keeps the record from being stored if the Node could not be parsed. Its placeholder has no
    /// `spec.unschedulable` and may lack the annotations, so a release would miss the claim, or
    /// forget who owns the cordon.
    pub(super) fn require_readable(&mut self) {
        self.needs_whole_node = true;
    }

    pub(crate) fn is_readable(&self) -> bool {
        untrusted::unreadable_reason(self.before).is_none()
    }

    /// Returns why the Node is unreadable, if a transition needed all of it.
    pub(super) fn refusal(&self) -> Option<&str> {
        if !self.needs_whole_node {
            return None;
        }
        untrusted::unreadable_reason(self.before)
    }

    /// Returns the merge patch, or `None` if nothing has changed. The API server rejects the patch
    /// if the Node has changed since it was read.
    pub(super) fn patch(&self) -> Option<Value> {
        let Cow::Owned(after) = &self.after else {
            return None;
        };
        let before = self.before;
        let mut patch = Value::Null;
        for (field, changes) in [
            ("labels", changes(before.labels(), after.labels())),
            (
                "annotations",
                changes(before.annotations(), after.annotations()),
            ),
        ] {
            if !changes.is_empty() {
                patch["metadata"][field] = changes.into();
            }
        }
        if before.is_cordoned() != after.is_cordoned() {
            patch["spec"]["unschedulable"] = json!(after.is_cordoned().then_some(true));
        }
        if patch.is_null() {
            return None;
        }
        patch["metadata"]["uid"] = json!(before.uid());
        patch["metadata"]["resourceVersion"] = json!(before.resource_version());
        Some(patch)
    }

    pub(super) fn into_events(self) -> Vec<Report> {
        self.events
    }
}

fn set(map: &mut BTreeMap<String, String>, key: &str, value: Option<String>) {
    match value {
        Some(value) => map.insert(key.to_owned(), value),
        None => map.remove(key),
    };
}

fn changes(
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> Map<String, Value> {
    let keys: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    keys.into_iter()
        .filter(|key| before.get(*key) != after.get(*key))
        .map(|key| (key.clone(), json!(after.get(key))))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{as_read, at};

    #[test]
    fn patch_has_only_the_changes() {
        let node: Node = as_read(&json!({"metadata": {"name": "a", "uid": "u",
            "resourceVersion": "7", "annotations": {"kept": "1", "gone": "2"}}}));
        let mut record = NodeRecord::new(&node, at(0));
        record.annotate("kept", Some("3".to_owned()));
        record.annotate("kept", Some("1".to_owned()));
        record.label("absent", None);
        record.set_cordoned(false);
        assert_eq!(record.patch(), None);

        record.annotate("gone", None);
        record.set_cordoned(true);
        let metadata = json!({"uid": "u", "resourceVersion": "7", "annotations": {"gone": null}});
        let expected = json!({"metadata": metadata, "spec": {"unschedulable": true}});
        assert_eq!(record.patch(), Some(expected));
    }
}
