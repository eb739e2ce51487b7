//! Decides which of two upgrades takes precedence if they have different images for the same node.

use api_types::ImageReference;
use api_types::conditions::types;
use api_types::nodeopupgrade::{NodeOpUpgrade, UpgradePhase};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, Time};
use k8s_openapi::jiff::Timestamp;
use kube::api::DynamicObject;
use kube::{Resource, ResourceExt as _};
use operator_runtime::owners::is_owned_by;
use operator_runtime::selectors::may_overlap;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::request::{
    has_finished_with_its_image, needs_new_node_op, ordered_at, pinned_image,
    yields_to_later_upgrades,
};
use crate::status::is_terminal;

/// The other upgrades that take precedence over an upgrade. Each upgrade may take megabytes, so
/// they are added one at a time, and only their names are kept.
#[derive(Debug, Default)]
pub(crate) struct Precedence {
    /// An upgrade that has to finish first: it has a different image for nodes that both upgrades
    /// may select, and it has already started or is older.
    pub(super) blocking: Option<OtherUpgrade>,
    /// An upgrade that gets the new nodes instead: it has a different image for nodes that both
    /// upgrades may select, and was requested later. It counts even after it has finished, because
    /// the earlier upgrade would otherwise undo it on every node that has joined since.
    pub(super) superseding: Option<OtherUpgrade>,
}

/// The name of another upgrade.
#[derive(Debug)]
pub(super) struct OtherUpgrade {
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) is_readable: bool,
}

impl OtherUpgrade {
    /// Returns `namespace/name`.
    pub(super) fn full_name(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    fn readable(object: &impl Resource) -> Self {
        Self {
            namespace: object.namespace().unwrap_or_default(),
            name: object.name_any(),
            is_readable: true,
        }
    }

    fn unreadable(object: &DynamicObject) -> Self {
        Self {
            is_readable: false,
            ..Self::readable(object)
        }
    }
}

impl Precedence {
    /// Returns `true` if adding more upgrades cannot change the decision about `upgrade`.
    pub(crate) fn is_decided(&self, upgrade: &NodeOpUpgrade) -> bool {
        (self.superseding.is_some() || !yields_to_later_upgrades(upgrade))
            && (self.blocking.is_some() || !needs_new_node_op(upgrade))
    }

    /// Takes another upgrade into account.
    pub(crate) fn add(&mut self, upgrade: &NodeOpUpgrade, other: &NodeOpUpgrade, now: Timestamp) {
        if other.previews_edit() || is_owned_by(upgrade, other) {
            return;
        }
        let selector = other.spec.node_selector.as_ref();
        if !may_overlap(upgrade.spec.node_selector.as_ref(), selector) {
            return;
        }
        if self.blocking.is_none() && blocks(upgrade, other) {
            self.blocking = Some(OtherUpgrade::readable(other));
        }
        if self.superseding.is_none() && supersedes(upgrade, other, now) {
            self.superseding = Some(OtherUpgrade::readable(other));
        }
    }

    /// Takes an upgrade into account that cannot be deserialized. Its NodeOp may be running, so
    /// `other` blocks `upgrade` regardless of age, unless its readable fields show that it is
    /// finished, has the same image, or selects other nodes. If its image or selector was edited
    /// after its NodeOp was created, it blocks `upgrade` until it is finished, whatever those
    /// fields say now.
    pub(crate) fn add_unreadable(
        &mut self,
        upgrade: &NodeOpUpgrade,
        other: &DynamicObject,
        now: Timestamp,
    ) {
        if was_edited_since_start(other) && !shows_terminal_status(other) {
            self.blocking.get_or_insert(OtherUpgrade::unreadable(other));
        }
        let selector: Option<LabelSelector> = field(other, "/spec/nodeSelector");
        if !may_overlap(upgrade.spec.node_selector.as_ref(), selector.as_ref()) {
            return;
        }
        let has_other_name = other.data["spec"]["image"] != upgrade.spec.image;
        if has_other_name && !shows_terminal_status(other) {
            self.blocking.get_or_insert(OtherUpgrade::unreadable(other));
        }
        let status = &other.data["status"];
        let has_other_image = digest(upgrade)
            .zip(status["image"]["digest"].as_str())
            .map_or(has_other_name, |(own, other)| own != other);
        let requested: Option<Time> = field(other, "/status/accepted/requestedAt");
        let requested = requested.or_else(|| other.creation_timestamp());
        let is_later = (requested, age(other)) > (ordered_at(upgrade, now), age(upgrade));
        let is_preview = other.data["spec"]["paused"] == true && status["startTime"].is_null();
        if has_other_image && is_later && !is_preview {
            self.superseding
                .get_or_insert(OtherUpgrade::unreadable(other));
        }
    }
}

fn blocks(upgrade: &NodeOpUpgrade, other: &NodeOpUpgrade) -> bool {
    let status = other.status.as_ref();
    let is_terminal = status.is_some_and(is_terminal);
    let has_node_op = status.is_some_and(|status| status.node_op_name.is_some());
    let has_precedence = if needs_new_node_op(other) && (is_terminal || !has_node_op) {
        age(other) < age(upgrade)
    } else {
        !is_terminal
    };
    has_precedence && other.spec.image != upgrade.spec.image
}

fn supersedes(upgrade: &NodeOpUpgrade, other: &NodeOpUpgrade, now: Timestamp) -> bool {
    // Prefer digests, because one tag may have been resolved to two different images.
    let has_other_image = match digest(upgrade).zip(digest(other)) {
        Some((own, other)) => own != other,
        None => other.spec.image != upgrade.spec.image,
    };
    let order = |upgrade| (ordered_at(upgrade, now), age(upgrade));
    let status = other.status.as_ref();
    let is_preview = other.spec.paused && status.is_none_or(|status| status.start_time.is_none());
    has_other_image && order(other) > order(upgrade) && !is_preview
}

fn field<T: DeserializeOwned>(object: &DynamicObject, pointer: &str) -> Option<T> {
    T::deserialize(object.data.pointer(pointer)?).ok()
}

/// Returns `true` if the NodeOp of an unreadable upgrade has a different image or selector than the
/// upgrade's spec. Nothing replaces that NodeOp until the upgrade is readable again.
fn was_edited_since_start(upgrade: &DynamicObject) -> bool {
    let accepted = upgrade.data["status"]["accepted"]["spec"].as_str();
    let accepted: Option<Value> = accepted.and_then(|json| serde_json::from_str(json).ok());
    accepted.is_some_and(|accepted| {
        ["image", "nodeSelector"]
            .into_iter()
            .any(|name| accepted[name] != upgrade.data["spec"][name])
    })
}

/// Like [`is_terminal`], for an unreadable upgrade. Without a Complete or Failed condition, the
/// phase decides, because the Go operator wrote only a phase. Progressing does not count, because
/// this controller adds it to every unreadable upgrade.
fn shows_terminal_status(upgrade: &DynamicObject) -> bool {
    let conditions = upgrade.data["status"]["conditions"].as_array();
    let is_end = |condition: &&Value| {
        condition["type"] == types::COMPLETE || condition["type"] == types::FAILED
    };
    let mut ends = conditions.into_iter().flatten().filter(is_end).peekable();
    if ends.peek().is_some() {
        return ends.any(|end| end["status"] == "True");
    }
    let phase = field(upgrade, "/status/phase");
    matches!(phase, Some(UpgradePhase::Completed | UpgradePhase::Failed))
}

/// Returns the digest of the image in the spec, if it is known.
fn digest(upgrade: &NodeOpUpgrade) -> Option<String> {
    let status = upgrade.status.as_ref()?;
    let pinned = || {
        Some(
            ImageReference::new(&pinned_image(upgrade)?)
                .digest()?
                .to_owned(),
        )
    };
    if needs_new_node_op(upgrade) && !has_finished_with_its_image(upgrade) {
        return pinned();
    }
    let resolved = status.image.as_ref().and_then(|image| image.digest.clone());
    resolved.or_else(pinned)
}

/// Returns a key that sorts older upgrades first. The name breaks ties, because objects from one
/// manifest often have the same creation timestamp, and a version in their name.
fn age(upgrade: &impl Resource) -> (Option<Timestamp>, Option<&String>, Option<&String>) {
    let metadata = upgrade.meta();
    let created = metadata.creation_timestamp.as_ref().map(|time| time.0);
    (created, metadata.name.as_ref(), metadata.namespace.as_ref())
}
