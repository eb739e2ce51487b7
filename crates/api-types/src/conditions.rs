//! Types and reasons of the conditions in our status objects. They must not change, because alerts
//! and commands such as `kubectl wait --for=condition=Complete` match them.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use crate::nodeop::{NodeStatus, common_wait, main_failure};
pub use crate::operation_reason::Reason;

/// Condition types. Each condition has the status True, False or Unknown.
pub mod types {
    /// True when the object has succeeded.
    pub const COMPLETE: &str = "Complete";
    /// True when the object has failed; the reason says how.
    pub const FAILED: &str = "Failed";
    /// True when the files of an OSArtifact are built.
    pub const BUILT: &str = "Built";
    /// True when every exporter of an OSArtifact has succeeded.
    pub const EXPORTED: &str = "Exported";
    /// True when an OSArtifact is in phase Ready or Error.
    pub const FINISHED: &str = "Finished";
    /// True when an OSArtifact is built and exported, or a NodeOp or NodeOpUpgrade has succeeded.
    /// Its reason is the most specific one, which `kubectl get` shows.
    pub const READY: &str = "Ready";
    /// True while a NodeOp or NodeOpUpgrade is in progress or waiting. Otherwise the condition is
    /// absent.
    pub const RECONCILING: &str = "Reconciling";
    /// True when the object has failed, its spec must be corrected, or it waits with the reason
    /// `ClusterDegraded`. Otherwise the condition is absent.
    pub const STALLED: &str = "Stalled";
    /// True while work is in progress. When False, the reason names the blocker.
    pub const PROGRESSING: &str = "Progressing";
}

/// Returns `true` if a NodeOp or NodeOpUpgrade with these conditions is finished.
pub fn has_finished(conditions: &[Condition]) -> bool {
    let ends = [types::COMPLETE, types::FAILED];
    conditions
        .iter()
        .any(|known| known.status == "True" && ends.contains(&&*known.type_))
}

/// Returns `true` if an operation with these conditions has stalled with `ClusterDegraded`, and
/// continues by itself if the cluster recovers.
pub fn awaits_recovery(conditions: &[Condition]) -> bool {
    !has_finished(conditions)
        && conditions.iter().any(|known| {
            known.type_ == types::PROGRESSING && known.reason == Reason::ClusterDegraded
        })
}

/// Derives the conditions Ready, Reconciling and Stalled. Flux waits for objects with kstatus,
/// which reads these conditions to tell whether an object is in progress, has succeeded or has
/// failed.
pub fn add_kstatus(conditions: &mut Vec<Condition>) {
    let ours = [types::READY, types::RECONCILING, types::STALLED];
    conditions.retain(|known| !ours.contains(&&*known.type_));
    let find = |name: &str| conditions.iter().find(|known| known.type_ == name).cloned();
    let (Some(complete), Some(failed)) = (find(types::COMPLETE), find(types::FAILED)) else {
        return;
    };
    let is_done = complete.status == "True";
    let is_stalled = matches!(
        Reason::from_condition(&failed),
        Some(Reason::InvalidSpec | Reason::Unsupported | Reason::ClusterDegraded)
    );
    conditions.push(Condition {
        type_: types::READY.to_owned(),
        ..complete
    });
    if !is_done {
        let name = if failed.status == "True" || is_stalled {
            types::STALLED
        } else {
            types::RECONCILING
        };
        conditions.push(Condition {
            type_: name.to_owned(),
            status: "True".to_owned(),
            ..failed
        });
    }
}

/// Makes the reason in the conditions of [`add_kstatus`] more specific. `Running` becomes what the
/// nodes wait for, such as `DrainBlocked`, and so does `RollingBack` if that needs attention.
/// `NodeFailed`, `Stopped` and `RolledBack` become the cause of the failure, such as `FellBack`.
/// The other conditions keep the reason of the whole operation.
pub fn refine_reason(conditions: &mut [Condition], nodes: &BTreeMap<String, NodeStatus>) {
    for condition in conditions {
        if ![types::READY, types::RECONCILING, types::STALLED].contains(&&*condition.type_) {
            continue;
        }
        let specific = match Reason::from_condition(condition) {
            Some(Reason::Running) => common_wait(nodes).map(<&str>::from),
            Some(Reason::RollingBack) => common_wait(nodes)
                .filter(|wait| wait.needs_attention())
                .map(<&str>::from),
            Some(Reason::NodeFailed | Reason::Stopped | Reason::RolledBack) => {
                main_failure(nodes).and_then(|(_, node)| node.cause())
            }
            _ => None,
        };
        if let Some(specific) = specific {
            specific.clone_into(&mut condition.reason);
        }
    }
}
