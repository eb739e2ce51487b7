//! The series that describe NodeOps and their nodes. The cache has only the metadata of NodeOps, so
//! each reconcile records them. A new leader reconciles every NodeOp once.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use api_types::conditions::{awaits_recovery, types};
use api_types::monitoring::{RolloutState, next_window, nodes_by_state, notable_nodes, since};
use api_types::nodeop::{NodeOp, NodeOpStatus};
use api_types::nodeopupgrade::upgrade_name;
use kube::ResourceExt as _;
use kube::core::PartialObjectMeta;
use kube::runtime::reflector::Store;
use operator_runtime::conditions;
use operator_runtime::metrics::{Labels, Metrics, ObjectGauge, ObjectSeries};
use parking_lot::Mutex;

const INFO: ObjectGauge = ObjectGauge {
    name: "nodeop_info",
    help: "1 for each NodeOp, with its state in the labels",
};
const NODES: ObjectGauge = ObjectGauge {
    name: "nodeop_nodes",
    help: "Selected nodes of a NodeOp, by state",
};
const START: ObjectGauge = ObjectGauge {
    name: "nodeop_start_timestamp_seconds",
    help: "When the first node of a NodeOp started",
};
const COMPLETION: ObjectGauge = ObjectGauge {
    name: "nodeop_completion_timestamp_seconds",
    help: "When a NodeOp completed or failed",
};
const NEXT_WINDOW: ObjectGauge = ObjectGauge {
    name: "nodeop_next_window_timestamp_seconds",
    help: "When the next maintenance window of a NodeOp opens",
};
const WAIT_DEADLINE: ObjectGauge = ObjectGauge {
    name: "nodeop_wait_deadline_timestamp_seconds",
    help: "When a NodeOp that waits for the cluster to recover fails",
};
const NODE: ObjectGauge = ObjectGauge {
    name: "nodeop_node_since_timestamp_seconds",
    help: "When a node of a NodeOp entered its step or failed",
};
/// Every Pod may read the metrics, so the series names no workload of a tenant (G7).
const SHORT: ObjectGauge = ObjectGauge {
    name: "nodeop_short_workloads",
    help: "Workloads that have had fewer Ready Pods since an operation disrupted a node",
};

/// The series about operations. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Operations {
    /// The series of each operation that this process has reconciled, by UID.
    by_uid: Arc<Mutex<HashMap<String, ObjectSeries>>>,
    /// What operations have left behind. These series outlive their operation.
    short_workloads: Arc<Mutex<ObjectSeries>>,
}

impl Operations {
    /// Exports the series of the operations in this cache.
    pub(crate) fn export(&self, metrics: &Metrics, node_ops: Store<PartialObjectMeta<NodeOp>>) {
        let recorded = self.clone();
        let gauges = &[
            &INFO,
            &SHORT,
            &NODES,
            &START,
            &COMPLETION,
            &NEXT_WINDOW,
            &WAIT_DEADLINE,
            &NODE,
        ];
        metrics.describe_objects(gauges, move || {
            let by_uid = recorded.by_uid.lock();
            node_ops
                .state()
                .iter()
                .filter_map(|node_op| by_uid.get(node_op.metadata.uid.as_ref()?).cloned())
                .chain([Arc::clone(&recorded.short_workloads.lock())])
                .collect()
        });
    }

    /// Records the status of an operation.
    pub(crate) fn record(&self, node_op: &NodeOp, status: &NodeOpStatus) {
        let uid = node_op.uid().unwrap_or_default();
        self.by_uid.lock().insert(uid, describe(node_op, status));
    }

    /// Records the number of short workloads for each node that has any.
    pub(crate) fn record_short_workloads(&self, by_node: &BTreeMap<String, usize>) {
        *self.short_workloads.lock() = by_node
            .iter()
            .map(|(node, count)| {
                let count = i64::try_from(*count).unwrap_or(i64::MAX);
                Labels::default().with("node", node).series(&SHORT, count)
            })
            .collect();
    }

    /// Forgets the operations whose UIDs are not in `existing`.
    pub(crate) fn retain(&self, existing: &HashSet<String>) {
        self.by_uid.lock().retain(|uid, _| existing.contains(uid));
    }
}

fn describe(node_op: &NodeOp, status: &NodeOpStatus) -> ObjectSeries {
    let object = Labels::for_object(&node_op.metadata).with("upgrade", upgrade_name(node_op));
    let ready = conditions::find(&status.conditions, types::READY);
    let info = object
        .clone()
        .with("phase", status.phase.unwrap_or_default())
        .with("state", RolloutState::from_conditions(&status.conditions))
        .with("reason", ready.map(|condition| &condition.reason))
        .with("image", &node_op.spec.image);
    let counts = status
        .summary
        .iter()
        .flat_map(nodes_by_state)
        .map(|(state, count)| object.clone().with("state", state).series(&NODES, count));
    let nodes = notable_nodes(&status.node_statuses)
        .into_iter()
        .map(|(name, entry)| {
            object
                .clone()
                .with("node", name)
                .with("phase", entry.phase)
                .with("step", entry.step)
                .with("reason", entry.cause())
                .with("state", RolloutState::from_node_status(entry))
                .series(&NODE, since(entry))
        });
    let deadline = match &status.rollout {
        Some(rollout) if awaits_recovery(&status.conditions) => rollout
            .damage
            .as_ref()
            .and_then(|damage| damage.deadline.as_ref()),
        _ => None,
    };
    [info.series(&INFO, 1)]
        .into_iter()
        .chain(counts)
        .chain(object.timestamp(&START, status.start_time.as_ref()))
        .chain(object.timestamp(&COMPLETION, status.completion_time.as_ref()))
        .chain(object.timestamp(&NEXT_WINDOW, next_window(status.rollout.as_ref()).as_ref()))
        .chain(object.timestamp(&WAIT_DEADLINE, deadline))
        .chain(nodes)
        .collect()
}
