//! Recognizes the system that a node runs, from what its Node reports. Pure.

use api_types::NodeExt as _;
use api_types::detection::current_boot_state;
use api_types::names::ANNOTATION_FAILED_SYSTEM;
use k8s_openapi::api::core::v1::Node;
use operator_runtime::names::short_hash;

use crate::state::observed::annotation;

/// Returns the value of the annotation `failed-system` for what the node runs now.
pub(crate) fn failed_system(node: &Node) -> String {
    format!("{}/{}", boot_hash(node), versions_hash(node))
}

/// Returns `true` if the node runs the system with which an upgrade has failed there.
pub(crate) fn runs_failed_system(node: &Node) -> bool {
    let Some(value) = annotation(node, ANNOTATION_FAILED_SYSTEM) else {
        return false;
    };
    // Otherwise, the next upgrade would note a system that may have failed as one to return to.
    let Some((boot, versions)) = value.split_once('/') else {
        return true;
    };
    // In the boot that has failed, the node runs the failed system. In a later boot it does so if
    // it reports the same versions, unless it has booted its passive or recovery image: two images
    // may report the same versions.
    let runs_other_image = matches!(current_boot_state(node), Some("passive" | "recovery"));
    boot == boot_hash(node) || (versions == versions_hash(node) && !runs_other_image)
}

fn boot_hash(node: &Node) -> String {
    short_hash(&[node.boot_id().unwrap_or_default()])
}

/// Returns a hash of the versions that the kubelet reports, which differ between most images.
pub(crate) fn versions_hash(node: &Node) -> String {
    let info = node.info().cloned().unwrap_or_default();
    short_hash(&[
        &info.os_image,
        &info.kernel_version,
        &info.kubelet_version,
        &info.container_runtime_version,
    ])
}
