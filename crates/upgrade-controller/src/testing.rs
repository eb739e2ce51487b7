//! Test fixtures, parsed from short YAML.

use api_types::nodeconfig::NodeConfig;
use api_types::nodeop::NodeOpStatus;
use api_types::nodeopupgrade::NodeOpUpgrade;
use k8s_openapi::jiff::Timestamp;

use crate::objects::BuildSettings;

impl Default for BuildSettings {
    fn default() -> Self {
        Self {
            agent_image: Some("nodeop-controller:1".to_owned()),
            preflight_deadline_seconds: 1800,
        }
    }
}

/// Returns the NodeOpUpgrade `shop/to-v2` with UID `uid-1`, generation 1 and this spec.
pub(crate) fn upgrade(spec: &str) -> NodeOpUpgrade {
    let spec: serde_json::Value = serde_saphyr::from_str(spec).unwrap();
    serde_json::from_value(serde_json::json!({
        "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeOpUpgrade",
        "metadata": {"name": "to-v2", "namespace": "shop", "uid": "uid-1",
            "resourceVersion": "1", "generation": 1},
        "spec": spec,
    }))
    .unwrap()
}

/// Returns the NodeConfig `shop/tuning` with UID `uid-1`, generation 1 and this spec.
pub(crate) fn node_config(spec: &str) -> NodeConfig {
    let spec: serde_json::Value = serde_saphyr::from_str(spec).unwrap();
    serde_json::from_value(serde_json::json!({
        "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeConfig",
        "metadata": {"name": "tuning", "namespace": "shop", "uid": "uid-1",
            "resourceVersion": "1", "generation": 1},
        "spec": spec,
    }))
    .unwrap()
}

pub(crate) fn node_op_status(status: &str) -> NodeOpStatus {
    serde_saphyr::from_str(status).unwrap()
}

/// Returns the time this many seconds after the start of a test.
pub(crate) fn at(second: i64) -> Timestamp {
    Timestamp::from_second(1_800_000_000 + second).unwrap()
}
