//! The image that all nodes of an operation run.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::ImageReference;

/// The result of resolving the operation's image.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ResolvedImage {
    /// The image as the spec names it.
    pub name: String,

    /// Where the digest comes from: Spec, Registry, or Node if the registry did not answer and the
    /// nodes use their own copies, such as images that were imported from a file.
    pub source: ImageSource,

    /// The digest by which every node pulls the image, such as sha256:0123. For a
    /// multi-architecture image, this is the digest of its index.
    pub digest: Option<String>,

    /// Set instead of digest if the source is Node: the ID of the first copy for each CPU
    /// architecture. A node whose copy has another ID fails before it is cordoned.
    #[serde(rename = "localIDs", skip_serializing_if = "BTreeMap::is_empty")]
    pub local_ids: BTreeMap<String, String>,

    /// Set while it is undecided whether the nodes use their own copies.
    #[schemars(with = "PendingLookup")]
    pub pending: Option<PendingLookup>,
}

/// The next step after the registry has not answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PendingLookup {
    /// A node looks for its own copy, and pulls the image if it has none.
    Node,
    /// The registry is asked once more, because the node may have got the image from there.
    #[serde(other)]
    Registry,
}

/// Where the digest of an image comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ImageSource {
    /// The spec names the digest.
    Spec,
    /// A node's copy of the image.
    Node,
    /// A kubelet asked the registry.
    #[default]
    #[serde(other)]
    Registry,
}

impl ResolvedImage {
    /// Returns the reference that containers use: the name, with the digest if there is one. The
    /// tag stays for readers; container runtimes ignore it.
    pub fn reference(&self) -> String {
        match &self.digest {
            Some(digest) if ImageReference::new(&self.name).digest().is_none() => {
                format!("{}@{digest}", self.name)
            }
            _ => self.name.clone(),
        }
    }
}
