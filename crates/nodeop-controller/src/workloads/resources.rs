//! Whether a node has come back with room for the same Pods. If so, a Pod that finds no node after
//! the reboot is no evidence against the change.

use api_types::baseline::NodeResources;
use api_types::nodeop::NodeStatus;
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use operator_runtime::api::Result;
use operator_runtime::names::short_hash;
use serde_json::json;
use workload_rules::placement::persistent_taints;

use crate::annotations::claims;
use crate::context::Context;

/// Maximum number of kinds of resources that are noted for a node.
const MAX_NOTED: usize = 16;
/// Each kernel reserves a little more or less memory, so up to this percentage is no loss.
const TOLERANCE_PERCENT: u128 = 1;

/// Returns the resources of a Node from the API server. The cache drops most of them.
pub(crate) fn from_node(live: &Node) -> NodeResources {
    // Our own labels come and go with claims. The value of any label may be a version, which
    // changes with each upgrade, so only the Pods themselves show whether a value matters.
    let labels = live
        .labels()
        .keys()
        .filter(|key| !key.contains("kairos.io/"));
    let taints = persistent_taints(live).map(|taint| (&taint.key, &taint.value, &taint.effect));
    let placement = json!([Vec::from_iter(labels), Vec::from_iter(taints)]);
    let allocatable = live
        .status
        .iter()
        .flat_map(|status| status.allocatable.iter().flatten());
    NodeResources {
        labels_and_taints: short_hash(&[&placement.to_string()]),
        allocatable: allocatable
            .filter(|(_, amount)| amount.0 != "0")
            .map(|(name, amount)| (name.clone(), amount.0.clone()))
            .take(MAX_NOTED)
            .collect(),
    }
}

/// Returns `true` if the node is known to offer what it did just before its reboot.
pub(super) async fn are_kept(context: &Context, name: &str, entry: &NodeStatus) -> Result<bool> {
    let Some(before) = &entry.internal.resources else {
        return Ok(false);
    };
    let live = claims::read_node(context, name).await?;
    Ok(live.as_ref().map(from_node).is_some_and(|now| {
        now.labels_and_taints == before.labels_and_taints
            && before.allocatable.iter().all(|(name, before)| {
                let now = now.allocatable.get(name);
                now.is_some_and(|now| is_about_as_much(now, before))
            })
    }))
}

/// A kubelet keeps the unit of a quantity while its value changes slightly.
fn is_about_as_much(now: &str, before: &str) -> bool {
    let split = |quantity: &str| {
        let digits = quantity.trim_end_matches(char::is_alphabetic);
        let unit = quantity.strip_prefix(digits)?.to_owned();
        Some((u128::from(digits.parse::<u64>().ok()?), unit))
    };
    split(now).zip(split(before)).is_some_and(|(now, before)| {
        now.1 == before.1 && now.0 * 100 >= before.0 * (100 - TOLERANCE_PERCENT)
    })
}
