//! What the upgrade-controller needs from the record of automatic updates. Pure.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

use crate::names::ANNOTATION_AUTO_UPDATE;

/// Returns `true` if an automatic update has given this image to an upgrade, and no administrator
/// has asked for a new minor version of Kubernetes.
pub fn keeps_kubernetes_minor(upgrade: &ObjectMeta, image: &str) -> bool {
    upgrade
        .annotations
        .as_ref()
        .and_then(|all| all.get(ANNOTATION_AUTO_UPDATE))
        .is_some_and(|json| match json.parse::<Value>() {
            Ok(record) => record["image"] == image && record["keepsKubernetesMinor"] == true,
            // A control-plane node cannot return from a new minor version.
            Err(_) => true,
        })
}
