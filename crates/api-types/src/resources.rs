//! Fields of NodeOp and NodeOpUpgrade for the resources of their Pods. All are optional.

use k8s_openapi::api::core::v1::ResourceRequirements;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Requests and limits of the containers of an operation.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodResources {
    /// Requests and limits of the container that runs the command. If not set: it requests nothing,
    /// so that full nodes accept it, and has no limit except from a LimitRange of the namespace.
    /// With {}, the namespace's defaults apply to requests too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub resources: Option<ResourceRequirements>,

    /// Requests and limits of the containers that check a node before and after the command. If not
    /// set, or {}: as for resources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub preflight_resources: Option<ResourceRequirements>,

    /// Requests and limits of the container that reboots a node, and of the other containers with
    /// the operator's own program, which pull images and check the boot ID before the command. If
    /// not set, or {}: as for resources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::embedded::<ResourceRequirements>")]
    pub reboot_resources: Option<ResourceRequirements>,
}
