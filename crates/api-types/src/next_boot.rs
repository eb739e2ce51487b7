//! The annotation on a Node whose next reboot may start an image that an upgrade has not verified.

use std::fmt;

use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};

use crate::NodeExt as _;
use crate::names::ANNOTATION_NEXT_BOOT;

/// Maximum size of the annotation, in bytes. The value is untrusted, because a kubelet can write it
/// too, and it is shown to users.
const MAX_BYTES: usize = 1024;

/// The value of the annotation [`ANNOTATION_NEXT_BOOT`], as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextBoot {
    /// The image that the node boots next.
    pub image: String,
    /// The boot in which the annotation was set. The annotation does not apply to any other boot.
    #[serde(rename = "bootID")]
    pub boot_id: String,
    /// The upgrade that wrote the image, as `namespace/name`. It may no longer exist.
    pub upgrade: String,
    /// Whether the image was written completely.
    pub installation: Installation,
}

/// How far the command of an upgrade has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Installation {
    /// The command has succeeded.
    Finished,
    /// The command has failed or was stopped, perhaps after it had activated the image.
    Interrupted,
    /// The node has tried the image, and has fallen back. Its boot loader may try the image again.
    FellBack,
    /// The annotation cannot be read, so the node may boot any image.
    #[serde(other)]
    Unknown,
}

impl NextBoot {
    /// Parses the annotation of a Node. Returns `None` if the node has rebooted since it was set,
    /// or if the value is unsafe to print.
    pub fn from_node(node: &Node) -> Option<Self> {
        let value = node.annotations().get(ANNOTATION_NEXT_BOOT)?;
        if value.len() > MAX_BYTES {
            return None;
        }
        let current = &node.info()?.boot_id;
        let next_boot = serde_json::from_str(value).unwrap_or_else(|_| Self {
            image: "an unknown image".to_owned(),
            boot_id: current.clone(),
            upgrade: "unknown".to_owned(),
            installation: Installation::Unknown,
        });
        let is_printable = !next_boot.to_string().contains(char::is_control);
        (next_boot.boot_id == *current && is_printable).then_some(next_boot)
    }

    /// Returns the value of the annotation.
    pub fn to_annotation(&self) -> String {
        // Serializing plain values cannot fail.
        serde_json::to_string(self).unwrap_or_default()
    }
}

/// Formats a clause that follows the name of the node, and then the remedy.
impl fmt::Display for NextBoot {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = match self.installation {
            Installation::Finished => "boots",
            Installation::Interrupted => "may boot",
            Installation::Unknown => {
                return write!(
                    formatter,
                    "may boot an image that has failed, because its annotation \
                     {ANNOTATION_NEXT_BOOT} cannot be read. Upgrade it, or check what it boots \
                     next and remove the annotation"
                );
            }
            Installation::FellBack => {
                return write!(
                    formatter,
                    "has fallen back from {} in upgrade {}, and may boot that image again. Do not \
                     reboot it, except by an upgrade to a working image",
                    self.image, self.upgrade
                );
            }
        };
        write!(
            formatter,
            "{verb} {} next, which upgrade {} has not verified. Before it reboots, upgrade it to \
             the image that it should run",
            self.image, self.upgrade
        )
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::{NodeStatus, NodeSystemInfo};

    use super::*;

    fn node(annotation: String, boot_id: &str) -> Node {
        let mut node = Node {
            status: Some(NodeStatus {
                node_info: Some(NodeSystemInfo {
                    boot_id: boot_id.to_owned(),
                    ..NodeSystemInfo::default()
                }),
                ..NodeStatus::default()
            }),
            ..Node::default()
        };
        node.annotations_mut()
            .insert(ANNOTATION_NEXT_BOOT.to_owned(), annotation);
        node
    }

    #[test]
    fn unreadable_annotation_still_warns() {
        let found = NextBoot::from_node(&node("{".to_owned(), "boot-1")).unwrap();
        assert_eq!(found.installation, Installation::Unknown);
        assert!(found.to_string().contains("remove the annotation"));
    }

    #[test]
    fn stale_or_unprintable_annotation_is_ignored() {
        for (image, boot_id, counts) in [
            ("os:v2", "boot-1", true),
            ("os:v2", "boot-2", false),
            ("os:\u{1b}[2J", "boot-1", false),
            (&"i".repeat(MAX_BYTES), "boot-1", false),
        ] {
            let next_boot = NextBoot {
                image: image.to_owned(),
                boot_id: "boot-1".to_owned(),
                upgrade: "shop/to-v2".to_owned(),
                installation: Installation::Finished,
            };
            let found = NextBoot::from_node(&node(next_boot.to_annotation(), boot_id));
            assert_eq!(found, counts.then_some(next_boot), "{image} in {boot_id}");
        }
    }
}
