//! An upgraded node has to end its soak with the devices that it had, and without a new taint.
//!
//! Such a node is Ready and runs its DaemonSets, so no other check notices that it is useless. Its
//! entry notes what it has just before the reboot. What differs afterwards goes into the record on
//! its Node, so that a retry or a fixed image still expects the device. That record does not have
//! the other taints, because an administrator may taint a failed node.

use api_types::agent::OverridableCheck;
use api_types::baseline::TaintsAndDevices;
use api_types::nodeop::NodeStatus;
use k8s_openapi::api::core::v1::Node;
use operator_runtime::api::Result;
use workload_rules::placement::persistent_taints;
use workload_rules::record::RecordedWorkloads;

use super::inventory;
use crate::annotations::writer;
use crate::observe::owning_upgrade;
use crate::observe::reconcile_context::ReconcileContext;
use crate::state::entry::StepOutcome;
use crate::state::observed::is_device;
use crate::state::reason::WaitReason;
use crate::state::text::first_few;

/// Maximum number of taints, and of kinds of devices, that are noted for a node.
const MAX_NOTED: usize = 32;
/// A larger number is no count of hardware but a capacity, such as free disk space. It may vary,
/// and so only must not drop to zero.
const MAX_COUNTED_DEVICES: u32 = 64;
/// Prefixes of the taints with which the cluster autoscaler and Karpenter empty an idle node.
const AUTOSCALER_TAINTS: [&str; 2] = ["ToBeDeletedByClusterAutoscaler", "karpenter.sh/"];

fn are_compared(reconcile: &ReconcileContext<'_>) -> bool {
    let node_op = reconcile.node_op;
    node_op.purpose().boots_new_image() && node_op.spec.rollout.workload_timeout() > 0
}

/// Notes what a node has that is about to reboot.
pub(crate) fn note(reconcile: &ReconcileContext<'_>, node: &Node, entry: &mut NodeStatus) {
    let needed = |count| {
        if count > MAX_COUNTED_DEVICES {
            1
        } else {
            count
        }
    };
    entry.internal.before_reboot = are_compared(reconcile).then(|| TaintsAndDevices {
        taints: taints(node).take(MAX_NOTED).collect(),
        devices: devices(node)
            .filter(|(_, count)| *count > 0)
            .map(|(name, count)| (name.clone(), needed(count)))
            .take(MAX_NOTED)
            .collect(),
    });
}

/// Returns `true` if the node has gained a taint or lost a device.
pub(crate) fn have_changed(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &NodeStatus,
) -> bool {
    are_compared(reconcile) && !changes(node, entry).is_empty()
}

/// Returns the wait of a node that has changed, unless its upgrade allows that.
pub(super) async fn wait(
    reconcile: &ReconcileContext<'_>,
    node: &Node,
    entry: &NodeStatus,
) -> Result<Option<StepOutcome>> {
    if !have_changed(reconcile, node, entry) {
        return Ok(None);
    }
    // An edit of `allow` reaches only the next NodeOp, which would be too late for this node.
    let check = OverridableCheck::NewTaintOrLostDevice;
    let upgrade = owning_upgrade::read(reconcile.context, reconcile.node_op).await?;
    let allowed = upgrade.and_then(|upgrade| upgrade.spec.allow);
    if allowed.is_some_and(|allowed| allowed.contains(&check)) {
        return Ok(None);
    }
    let changes = changes(node, entry);
    writer::update_from(reconcile.context, node, |record| {
        let workloads = RecordedWorkloads {
            changes: changes.clone(),
            ..RecordedWorkloads::from_node(record.node())
        };
        inventory::store(record, &workloads);
    })
    .await?;
    let message = format!(
        "Since its reboot, the node {}. If that is intended, add {check} to spec.allow.",
        describe(&changes, node)
    );
    Ok(Some(StepOutcome::wait(
        WaitReason::NewTaintOrLostDevice,
        message,
    )))
}

/// Returns the new taints and the missing devices, from this reboot or from an earlier attempt.
fn changes(node: &Node, entry: &NodeStatus) -> TaintsAndDevices {
    let earlier = RecordedWorkloads::from_node(node).changes;
    let before = entry.internal.before_reboot.as_ref();
    let is_new = |taint: &String| {
        earlier.taints.contains(taint)
            || before.is_some_and(|before| {
                before.taints.len() < MAX_NOTED && !before.taints.contains(taint)
            })
    };
    TaintsAndDevices {
        taints: taints(node).filter(is_new).take(MAX_NOTED).collect(),
        devices: before
            .into_iter()
            .flat_map(|before| &before.devices)
            .chain(&earlier.devices)
            .filter(|(name, needed)| count_devices(node, name) < **needed)
            .map(|(name, needed)| (name.clone(), *needed))
            .take(MAX_NOTED)
            .collect(),
    }
}

/// Completes the sentence "The node …".
fn describe(changes: &TaintsAndDevices, node: &Node) -> String {
    let taints = changes
        .taints
        .iter()
        .map(|taint| format!("has the new taint {taint}"));
    let devices = changes
        .devices
        .iter()
        .map(|(name, needed)| match count_devices(node, name) {
            0 => format!("lacks its device {name}"),
            left => format!("has only {left} of its {needed} devices {name}"),
        });
    let clauses: Vec<String> = taints.chain(devices).collect();
    first_few(&clauses, ", ", String::clone)
}

fn taints(node: &Node) -> impl Iterator<Item = String> {
    persistent_taints(node)
        .filter(|taint| {
            !AUTOSCALER_TAINTS
                .iter()
                .any(|prefix| taint.key.starts_with(prefix))
        })
        .map(|taint| format!("{}:{}", taint.key, taint.effect))
}

/// Returns the number of healthy devices of each kind. The API server writes a quantity with a
/// suffix, such as `1k`, only if it is large.
fn devices(node: &Node) -> impl Iterator<Item = (&String, u32)> {
    node.status
        .iter()
        .flat_map(|status| status.allocatable.iter().flatten())
        .filter(|(name, _)| is_device(name))
        .map(|(name, count)| (name, count.0.parse().unwrap_or(u32::MAX)))
}

fn count_devices(node: &Node, name: &str) -> u32 {
    devices(node)
        .find(|(kind, _)| *kind == name)
        .map_or(0, |(_, count)| count)
}
