//! Fields of NodeOp and NodeOpUpgrade for the resources of their Pods. All are optional.

use k8s_openapi::api::core::v1::ResourceRequirements;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

/// Requests and limits of the containers of an operation.
#[skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodResources {
    /// Requests and limits of the container that runs the command. If not set, it requests nothing,
    /// so that fully allocated nodes admit it, and has no limits other than those from a LimitRange
    /// in the namespace. With {}, the namespace's defaults also apply to requests.
    #[serde(default)]
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub resources: Option<ResourceRequirements>,

    /// Requests and limits of the containers that check a node before and after the command. An
    /// unset or empty ({}) value has the same meaning as for resources.
    #[serde(default)]
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub preflight_resources: Option<ResourceRequirements>,

    /// Requests and limits of the container that reboots a node, and of the other containers that
    /// run the operator's own binary to pull images and to check the boot ID before the command. An
    /// unset or empty ({}) value has the same meaning as for resources.
    #[serde(default)]
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub reboot_resources: Option<ResourceRequirements>,
}
