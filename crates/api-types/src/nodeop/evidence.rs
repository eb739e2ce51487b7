//! What an automatic rollback shows about the image of a failed upgrade. The nodeop-controller
//! records it, and the upgrade-controller decides from it whether the completed nodes follow.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Maximum number of completed nodes that are rolled back only because a Pod is broken on them.
pub const MAX_ROLLBACKS_ON_SUSPICION: usize = 3;

/// The state of the workloads for which an upgrade has failed, after the rollback of a node.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ImageEvidence {
    /// Inconclusive, Recovered, Proven or StillBroken.
    #[schemars(with = "String")]
    pub verdict: ImageVerdict,

    /// The completed nodes on which such a workload is broken, or was before their rollback, each
    /// with that workload.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub broken_on: BTreeMap<String, String>,
}

/// What a workload says about the image. Of several workloads, the highest verdict counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "String")]
pub enum ImageVerdict {
    /// A Pod works on the image, or fails for another reason. The completed nodes stay.
    #[default]
    Inconclusive,
    /// The workload is whole again. A Pod that needs its node without saying so looks the same, so
    /// the completed nodes stay until another image would replace their previous one.
    Recovered,
    /// The workload has failed on two machines, and now works on one of them with the previous
    /// image. All completed nodes follow.
    Proven,
    /// The workload is broken on completed nodes, which follow at once.
    StillBroken,
}

/// A verdict of a later version rolls no node back.
impl From<String> for ImageVerdict {
    fn from(name: String) -> Self {
        match name.as_str() {
            "Recovered" => Self::Recovered,
            "Proven" => Self::Proven,
            "StillBroken" => Self::StillBroken,
            _ => Self::Inconclusive,
        }
    }
}
