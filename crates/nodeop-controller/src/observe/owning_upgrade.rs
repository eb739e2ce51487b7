//! What the NodeOp of an upgrade or a NodeConfig reads from that owner.
//!
//! Normally the upgrade-controller copies a pause to the NodeOp, and Kubernetes deletes the NodeOp
//! together with its owner. But the upgrade-controller may be down because its node is rebooting,
//! and a finalizer can delay the deletion. So this controller reads the owner itself before it
//! disrupts a node.

use api_types::conditions::{Reason, types};
use api_types::names::LABEL_NODEOPUPGRADE;
use api_types::nodeconfig::{NodeConfig, config_generation, config_name};
use api_types::nodeop::{NodeOp, NodeOpStatus};
use api_types::nodeopupgrade::{NodeOpUpgrade, upgrade_name};
use api_types::rollout::{PreRolloutJobState, RolloutStatus};
use kube::ResourceExt as _;
use kube::core::{DynamicObject, PartialObjectMetaExt as _};
use operator_runtime::api::{ApiError, Namespaced, Result};
use operator_runtime::conditions;
use operator_runtime::owners::is_owned_by;
use operator_runtime::stored::{self, Stored};
use serde::Deserialize as _;
use serde_json::json;

use crate::context::Context;
use crate::state::blocker::Blocker;
use crate::state::observed::label;

/// Why the owner does not let its NodeOp continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hold {
    /// `spec.paused` of the owner is true.
    Paused,
    /// The owner is being deleted, or the NodeOp has lost it, as in a restore.
    Gone,
}

impl Hold {
    fn of<K: Namespaced>(owner: Option<&Stored<K>>, paused: fn(&K) -> bool) -> Option<Self> {
        match owner.filter(|owner| owner.metadata().deletion_timestamp.is_none()) {
            Some(Stored::Readable(owner)) => paused(owner).then_some(Self::Paused),
            Some(Stored::Unreadable(owner)) => is_paused(&owner.object).then_some(Self::Paused),
            None => Some(Self::Gone),
        }
    }

    fn blocker(self, owner: &str) -> Blocker {
        match self {
            Self::Paused => Blocker::new(
                Reason::Paused,
                format!("Paused. Set spec.paused of the {owner} to false to continue."),
            ),
            Self::Gone => Blocker::new(
                Reason::UpgradeGone,
                format!(
                    "The {owner} that created this NodeOp is gone or being deleted. To release its \
                     nodes, delete this NodeOp."
                ),
            ),
        }
    }
}

/// Returns why the operation must not disrupt a further node. Sends a request only for the NodeOp
/// of an upgrade or a NodeConfig.
pub(crate) async fn hold(context: &Context, node_op: &NodeOp) -> Result<Option<Hold>> {
    if node_op.purpose().is_part_of_upgrade() {
        let upgrade = read_owner::<NodeOpUpgrade>(context, node_op, upgrade_name(node_op)).await?;
        Ok(Hold::of(upgrade.as_ref(), |upgrade| upgrade.spec.paused))
    } else if config_name(node_op).is_some() {
        let config = read_config(context, node_op).await?;
        Ok(Hold::of(config.as_ref(), |config| config.spec.paused))
    } else {
        Ok(None)
    }
}

/// Returns why the owner lets no further node start. Besides a [`Hold`], that is an edit of a
/// NodeConfig that the NodeOp lacks: it may correct the content, or deselect the next node.
pub(crate) async fn blocker(context: &Context, node_op: &NodeOp) -> Result<Option<Blocker>> {
    if config_name(node_op).is_none() {
        let hold = hold(context, node_op).await?;
        return Ok(hold.map(|hold| hold.blocker("upgrade")));
    }
    let config = read_config(context, node_op).await?;
    if let Some(hold) = Hold::of(config.as_ref(), |config| config.spec.paused) {
        return Ok(Some(hold.blocker("NodeConfig")));
    }
    let generation = config.and_then(|config| config.metadata().generation);
    let message = "No further node starts until the edit of the NodeConfig has taken effect.";
    Ok((generation != config_generation(node_op)).then(|| Blocker::new(Reason::Pending, message)))
}

async fn read_config(context: &Context, node_op: &NodeOp) -> Result<Option<Stored<NodeConfig>>> {
    read_owner(context, node_op, config_name(node_op)).await
}

/// Returns the hash that an earlier NodeOp of the NodeConfig has fixed for the same request.
async fn inherited_hash(context: &Context, node_op: &NodeOp) -> Result<Option<String>> {
    match read_config(context, node_op).await? {
        Some(Stored::Readable(config)) => Ok(config.status.and_then(|status| status.content_hash)),
        Some(Stored::Unreadable(config)) => {
            Option::deserialize(&config.object.data["status"]["contentHash"])
                .map_err(|_| unreadable_status(&config.object))
        }
        None => Ok(None),
    }
}

/// Returns the initial status of a NodeOp that replaces an earlier one, if completed nodes of the
/// earlier NodeOp are still watched, or workloads have stopped it, or it has fixed the hash of a
/// cloud config. The owner has recorded these in its own status before it created this NodeOp.
pub(crate) async fn inherited_status(
    context: &Context,
    node_op: &NodeOp,
) -> Result<Option<NodeOpStatus>> {
    let stored = node_op.status.as_ref();
    if stored.is_some_and(|status| !status.node_statuses.is_empty()) {
        return Ok(None);
    }
    let status = stored.cloned().unwrap_or_default();
    let is_new = status.scope.is_none()
        && status.rollout.is_none()
        && status.content_hash.is_none()
        && conditions::find(&status.conditions, types::COMPLETE).is_none();
    if is_new && let Some(hash) = inherited_hash(context, node_op).await? {
        return Ok(Some(NodeOpStatus {
            content_hash: Some(hash),
            ..status
        }));
    }
    // The NodeOp for the recovery system has another name, and results of its own.
    if !is_new || upgrade_name(node_op) != node_op.metadata.name.as_deref() {
        return Ok(None);
    }
    let upgrade = read(context, node_op).await?;
    let earlier = upgrade
        .and_then(|upgrade| upgrade.status)
        .unwrap_or_default();
    let mut node_statuses = earlier.node_statuses;
    node_statuses.retain(|_, entry| entry.is_inherited());
    let has_results = !node_statuses.is_empty();
    // Run the pre-rollout Job again, because the post-rollout Job may have undone its work.
    let repeats_job = has_results && node_op.spec.rollout.before_first_node.is_some();
    let rollout = RolloutStatus {
        before_first_node: repeats_job.then_some(PreRolloutJobState::Pending),
        workloads_down: earlier.rollout.unwrap_or_default().workloads_down,
        ..RolloutStatus::default()
    };
    let rollout = Some(rollout).filter(|rollout| *rollout != RolloutStatus::default());
    Ok((has_results || rollout.is_some()).then_some(NodeOpStatus {
        rollout,
        node_statuses,
        ..status
    }))
}

/// Reads the upgrade that owns the NodeOp. If its spec cannot be parsed, the result has only its
/// metadata, `spec.paused` and its status. A status that cannot be parsed is an error, because the
/// caller would otherwise forget the results of earlier NodeOps.
pub(crate) async fn read(context: &Context, node_op: &NodeOp) -> Result<Option<NodeOpUpgrade>> {
    let object = match read_owner(context, node_op, upgrade_name(node_op)).await? {
        Some(Stored::Readable(upgrade)) => return Ok(Some(upgrade)),
        Some(Stored::Unreadable(unreadable)) => unreadable.object,
        None => return Ok(None),
    };
    let readable_parts = json!({
        "metadata": object.metadata,
        "spec": {"image": "", "paused": is_paused(&object)},
        "status": object.data["status"],
    });
    NodeOpUpgrade::deserialize(readable_parts)
        .map(Some)
        .map_err(|_| unreadable_status(&object))
}

/// Reads the object with this name from the API server, if it owns the NodeOp.
async fn read_owner<K: Namespaced>(
    context: &Context,
    node_op: &NodeOp,
    name: Option<&str>,
) -> Result<Option<Stored<K>>> {
    let Some(name) = name else {
        return Ok(None);
    };
    if node_op.owner_references().is_empty() {
        return Ok(None);
    }
    let namespace = node_op.namespace().unwrap_or_default();
    let found = stored::read::<K>(&context.requests, &namespace, name).await?;
    Ok(found.filter(|found| {
        let owner = found.metadata().clone().into_response_partial::<K>();
        is_owned_by(node_op, &owner)
    }))
}

fn is_paused(owner: &DynamicObject) -> bool {
    owner.data["spec"]["paused"] == true
}

/// Leaves out serde's error, which may quote a value. The owner's own status names the field.
fn unreadable_status(owner: &DynamicObject) -> ApiError {
    let cause = "it does not fit this version of the operator";
    ApiError::Failed {
        what: format!("read the status of the owner {}", owner.name_any()),
        source: kube::Error::Service(cause.into()).into(),
    }
}

/// Returns the command that tries again on the nodes that did not succeed. The NodeOps of an
/// upgrade are retried through the upgrade.
pub(crate) fn retry_command(node_op: &NodeOp) -> String {
    let name =
        label(node_op, LABEL_NODEOPUPGRADE).map_or_else(|| node_op.name_any(), str::to_owned);
    let namespace = node_op.namespace().unwrap_or_default();
    format!("kubectl kairos retry {name} -n {namespace}")
}
