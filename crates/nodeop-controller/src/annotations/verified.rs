//! The annotation `verified`, which lets an upgrade fail if a completed node falls back. Pure.
//!
//! The watchdog guards a verified node until it has been Ready for some minutes. If the node loses
//! its network in that time, it falls back up to an hour later, when the upgrade may have finished.
//! So the success sets this annotation, for as long as the fallback and its reboot can take. Every
//! claim removes it, because a later operation, such as a rollback, may boot any image.

use api_types::NodeExt as _;
use api_types::agent::UpgradeOptions;
use api_types::detection::current_boot_state;
use api_types::names::ANNOTATION_VERIFIED;
use api_types::nodeop::{NodeOp, NodeStatus, Recheck};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use crate::annotations::claims::{Owner, claimed_by};
use crate::annotations::node_record::NodeRecord;
use crate::state::observed::annotation;

/// The value of the annotation, as JSON.
#[derive(Serialize, Deserialize)]
pub(crate) struct Verified {
    /// The NodeOp, as `namespace/name`. The next NodeOp of an upgrade has the same name.
    operation: String,
    /// The last boot that is known to have the image.
    #[serde(rename = "bootID")]
    boot_id: String,
    until: Time,
}

impl Verified {
    fn from_node(node: &Node) -> Option<Self> {
        serde_json::from_str(annotation(node, ANNOTATION_VERIFIED)?).ok()
    }

    fn of_operation(node_op: &NodeOp, node: &Node, now: Timestamp) -> Option<Self> {
        annotation(node, ANNOTATION_VERIFIED)?;
        let verified = Self::from_node(node).or_else(|| Self::assumed(node_op, now))?;
        let is_own = verified.operation == Owner::from_node_op(node_op).display();
        (is_own && now < verified.until.0).then_some(verified)
    }

    /// Stands in for an annotation that cannot be read. The watch may be that of any upgrade, may
    /// have begun as late as the upgrade's end, and no boot is known to have the image.
    fn assumed(node_op: &NodeOp, now: Timestamp) -> Option<Self> {
        let status = node_op.status.as_ref();
        let end = status.and_then(|status| status.completion_time.as_ref());
        let start = end.map_or(now, |end| end.0);
        let boots_new_image = node_op.purpose().boots_new_image();
        boots_new_image.then(|| Self::new(node_op, String::new(), start))
    }

    fn new(node_op: &NodeOp, boot_id: String, start: Timestamp) -> Self {
        let spec = &node_op.spec;
        let options = UpgradeOptions::from_command(&spec.command).unwrap_or_default();
        let fallback = i64::from(options.fallback_after_seconds.unwrap_or_default());
        let seconds = i64::from(spec.reboot_timeout_seconds) + 2 * fallback;
        let until = start.checked_add(SignedDuration::from_secs(seconds));
        Self {
            operation: Owner::from_node_op(node_op).display(),
            boot_id,
            until: Time(until.unwrap_or(start)),
        }
    }
}

/// What a node has booted since its verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NewBoot {
    /// The node-labeller has found the passive image.
    Passive,
    /// Only a verify Pod can tell.
    Unknown,
}

/// Returns `true` if a fallback of the node would still fail this NodeOp.
pub(crate) fn is_watched(node_op: &NodeOp, node: &Node, now: Timestamp) -> bool {
    Verified::of_operation(node_op, node, now).is_some()
}

/// Returns the boot in which a watched node is Ready, unless that is known to be no fallback.
pub(crate) fn new_boot(node_op: &NodeOp, node: &Node, now: Timestamp) -> Option<NewBoot> {
    let verified = Verified::of_operation(node_op, node, now)?;
    if !node.is_ready() || node.boot_id()? == verified.boot_id || claimed_by(node).is_some() {
        return None;
    }
    match current_boot_state(node) {
        Some("passive") => Some(NewBoot::Passive),
        Some("active") => None,
        Some(_) | None => Some(NewBoot::Unknown),
    }
}

impl NodeRecord<'_> {
    /// Starts the watch of a node on which an upgrade has succeeded. A recheck after an outage does
    /// not extend it.
    pub(super) fn watch_for_fallback(&mut self, node_op: &NodeOp, entry: &NodeStatus) {
        let Some(boot) = &entry.internal.verified_boot_id else {
            return;
        };
        if entry.internal.recheck == Some(Recheck::AfterOutage) {
            self.confirm_boot(node_op, boot);
        } else if node_op.purpose().boots_new_image() {
            self.store_verified(&Verified::new(node_op, boot.clone(), self.read_time()));
        }
    }

    /// Records that this boot of a watched node is no fallback.
    pub(crate) fn confirm_boot(&mut self, node_op: &NodeOp, boot: &str) {
        if let Some(verified) = Verified::of_operation(node_op, self.node(), self.read_time()) {
            self.store_verified(&Verified {
                boot_id: boot.to_owned(),
                ..verified
            });
        }
    }

    /// Removes the annotation once it has expired. One that cannot be parsed has no end, and stays
    /// until the next claim.
    pub(super) fn end_expired_watch(&mut self) {
        if Verified::from_node(self.node())
            .is_some_and(|verified| self.read_time() >= verified.until.0)
        {
            self.annotate(ANNOTATION_VERIFIED, None);
        }
    }

    fn store_verified(&mut self, verified: &Verified) {
        // Serializing plain values cannot fail.
        let value = serde_json::to_string(verified).unwrap_or_default();
        self.annotate(ANNOTATION_VERIFIED, Some(value));
    }
}

#[cfg(test)]
mod tests {
    use api_types::names::LABEL_NODEOPUPGRADE;
    use kube::ResourceExt as _;
    use serde_json::json;

    use super::*;
    use crate::testing::{at, node, node_op, parse};

    #[test]
    fn watch_covers_only_unconfirmed_boots_in_time() {
        let spec = json!({"command": ["true"], "rebootOnSuccess": true,
            "rebootTimeoutSeconds": 900});
        let mut upgrade = node_op(&spec);
        let labels = upgrade.labels_mut();
        labels.insert(LABEL_NODEOPUPGRADE.to_owned(), "rollout".to_owned());
        // The Node is in boot-1.
        for (node_op, verified, confirmed, second, expected) in [
            (&upgrade, "boot-0", None, 899, Some(NewBoot::Unknown)),
            (&upgrade, "boot-0", None, 900, None),
            (&upgrade, "boot-0", Some("boot-1"), 0, None),
            (&upgrade, "boot-1", None, 0, None),
            (&node_op(&spec), "boot-0", None, 0, None),
        ] {
            let mut entry: NodeStatus = parse(&json!({"phase": "Running"}));
            entry.internal.verified_boot_id = Some(verified.to_owned());
            let node = node("a", &json!({}));
            let mut record = NodeRecord::new(&node, at(0));
            record.watch_for_fallback(node_op, &entry);
            if let Some(boot) = confirmed {
                record.confirm_boot(node_op, boot);
            }
            let found = new_boot(node_op, record.node(), at(second));
            assert_eq!(found, expected, "{verified} {confirmed:?} {second}");
        }

        let mut node = Node::clone(&node("a", &json!({})));
        let annotations = node.annotations_mut();
        annotations.insert(ANNOTATION_VERIFIED.to_owned(), "{".to_owned());
        upgrade.status = Some(parse(&json!({"completionTime": at(0)})));
        assert_eq!(new_boot(&upgrade, &node, at(899)), Some(NewBoot::Unknown));
        assert_eq!(new_boot(&upgrade, &node, at(900)), None);
        assert_eq!(new_boot(&node_op(&spec), &node, at(0)), None);
    }
}
