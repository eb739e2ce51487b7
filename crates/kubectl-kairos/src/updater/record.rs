//! What `upgrade --latest` remembers between its runs, in an annotation on the upgrade. Pure.

use api_types::ImageReference;
use api_types::names::ANNOTATION_AUTO_UPDATE;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::state::operation::Operation;

/// The value of the annotation, as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct UpdateRecord {
    /// The `spec.image` that all fields but `rejected` describe.
    pub image: String,
    /// The number of attempts in a row that have failed before the current one.
    pub failures: u32,
    /// Whether the command has paused the upgrade, because its image was withdrawn.
    pub paused: bool,
    /// Whether the preflight rejects the image if it has a new minor version of Kubernetes. The
    /// upgrade-controller [reads this](api_types::nodeopupgrade::keeps_kubernetes_minor).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keeps_kubernetes_minor: bool,
    /// The images that have failed, or that an administrator has replaced, as `TAG` or
    /// `TAG@DIGEST`, newest first. `status.history` loses them after ten further images and in a
    /// restore, and never has those that no node has started.
    pub rejected: Vec<String>,
}

impl UpdateRecord {
    /// Returns the annotation as it is, which is empty if it is missing. Fails if it cannot be
    /// read, because an empty record would let a rejected image be set again.
    pub(super) fn stored(upgrade: &Operation) -> anyhow::Result<Self> {
        let annotations = upgrade.metadata.annotations.as_ref();
        let json = annotations.and_then(|all| all.get(ANNOTATION_AUTO_UPDATE));
        serde_json::from_str(json.map_or("{}", String::as_str)).map_err(|_| {
            anyhow::anyhow!(
                "{upgrade} has an annotation {ANNOTATION_AUTO_UPDATE} that cannot be read, so its \
                 rejected images are unknown. Nothing was changed. Correct or remove the \
                 annotation."
            )
        })
    }

    /// Reads the record. If an administrator has set another image since, the recorded one counts
    /// as rejected, and its failures and its pause no longer apply. A run that could set an image
    /// has called [`Self::stored`] before.
    pub(crate) fn from_upgrade(upgrade: &Operation) -> Self {
        let stored = Self::stored(upgrade).unwrap_or_default();
        if stored.image == upgrade.image() {
            return stored;
        }
        let mut rejected = stored.rejected;
        if !stored.image.is_empty() {
            rejected.insert(0, short_name(&stored.image, None));
        }
        Self {
            image: upgrade.image().to_owned(),
            rejected,
            ..Self::default()
        }
    }

    /// Returns the annotations of a merge patch that stores the record.
    pub(crate) fn annotations(&self) -> Value {
        json!({ANNOTATION_AUTO_UPDATE: json!(self).to_string()})
    }
}

/// Returns an image as `TAG` or `TAG@DIGEST`, by which it is also recognized in a mirror.
/// `resolved` is the digest of an image that names none.
pub(crate) fn short_name(image: &str, resolved: Option<&str>) -> String {
    let image = ImageReference::new(image);
    let tag = image.tag().unwrap_or_default();
    match image.digest().or(resolved) {
        Some(digest) => format!("{tag}@{digest}"),
        None => tag.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_survive() {
        contracts::samples::check::<UpdateRecord>("auto-update");
    }
}
