//! Computes the next request and the status from a NodeConfig and its NodeOp. Pure.
//!
//! | change | what happens to the NodeOp |
//! | --- | --- |
//! | new content, or a retry | It is deleted at once, which resolves its nodes in progress. |
//! | selector, `fallbackAfterSeconds` | It is deleted once its changed nodes have succeeded. |
//! | anything else | It is patched. |
//!
//! The next NodeOp is created once the previous one is gone. After a failure, only the first row
//! replaces the NodeOp, because a new one has no count of failures, and would spread the bad file.
//!
//! The status records each replacement before the deletion: `accepted` names the new request and
//! the old NodeOp, and `nodeOpName` is unset until the new NodeOp exists. So a NodeOp that is
//! missing while `nodeOpName` is set was deleted by another client.

use api_types::conditions::{Reason, add_kstatus, awaits_recovery, has_finished, types};
use api_types::names::ANNOTATION_RETRY_NODES;
use api_types::nodeconfig::{
    AcceptedConfig, ConfigSource, NodeConfig, NodeConfigStatus, config_generation, config_name,
};
use api_types::nodeop::{NodeOp, NodeOpStatus, NodeStatus, NodeStep, Phase};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use operator_runtime::conditions;
use operator_runtime::names::short_hash;
use operator_runtime::owners::is_owned_by;
use serde_json::json;

use super::node_op;
use crate::plan::{
    Action, DELETION_POLL, FirstStatusWait, Then, keeps_node_ops, name_taken, name_taken_by,
    reported,
};
use crate::status::set_conditions;

type Plan = crate::plan::Plan<NodeConfigStatus>;

const RETRY: &str = "give the annotation operator.kairos.io/retry a new value";
const PAUSED: &str = " No edit, retry or new node starts while spec.paused is true.";
const FIXED_FIELDS: &str = "The edit of nodeSelector or fallbackAfterSeconds";

/// The state that a decision is based on.
pub(super) struct Observed<'a> {
    pub(super) config: &'a NodeConfig,
    /// The NodeOp with the NodeConfig's name, whoever owns it. No cache is involved.
    pub(super) node_op: Option<&'a NodeOp>,
    /// Whether an upgrade has had the NodeConfig's name first, or since the same second.
    pub(super) has_older_upgrade: bool,
    /// The API server's message, if it has rejected a request of this reconcile.
    pub(super) rejection: Option<&'a str>,
    pub(super) now: Timestamp,
}

/// Decides what one reconcile does next.
pub(super) fn decide(observed: &Observed<'_>) -> Plan {
    let config = observed.config;
    let before = config.status.clone().unwrap_or_default();
    if config.metadata.deletion_timestamp.is_some() {
        return observed.cancel(before);
    }
    let Some(source) = config.spec.source() else {
        let message = "Set either spec.cloudConfig or spec.cloudConfigRef.";
        return Plan::report(observed.set(before, None, Reason::InvalidSpec, message));
    };
    let request = request(config, source, before.accepted.as_ref());
    let Some(accepted) = before
        .accepted
        .as_ref()
        .filter(|accepted| accepted.source == request.source && accepted.retry == request.retry)
    else {
        return observed.accept(request, None);
    };
    let has_node_op = before.node_op_name.is_some();
    let current = observed.own_node_op();
    match current.filter(|node_op| has_node_op || !is_outdated(node_op, accepted)) {
        Some(node_op) => {
            let replacement = Some(request).filter(|new| new.fixed_fields != accepted.fixed_fields);
            observed.follow(node_op, before, replacement)
        }
        None if has_node_op => {
            let message = format!(
                "The NodeOp {} was deleted, so no further node gets the cloud config. To continue, \
                 {RETRY}.",
                config.name_any()
            );
            Plan::report(observed.failed(before, Reason::NodeOpDeleted, &message))
        }
        None if accepted.generation != request.generation => {
            observed.accept(request, before.content_hash)
        }
        None => observed.start(source, before),
    }
}

/// Returns what the NodeConfig asks for now. Removing the annotation is no retry.
fn request(
    config: &NodeConfig,
    source: ConfigSource<'_>,
    accepted: Option<&AcceptedConfig>,
) -> AcceptedConfig {
    let spec = &config.spec;
    let retry = config.annotations().get(ANNOTATION_RETRY_NODES);
    let fixed_fields = json!([spec.node_selector, spec.fallback_after_seconds]);
    // Later versions must compute the same hashes, or an update would restart failed rollouts.
    AcceptedConfig {
        source: match source {
            ConfigSource::Inline(text) => short_hash(&[text]),
            ConfigSource::Secret { name, key } => short_hash(&[name, key]),
        },
        fixed_fields: short_hash(&[&fixed_fields.to_string()]),
        retry: retry.or_else(|| accepted?.retry.as_ref()).cloned(),
        generation: config.metadata.generation.unwrap_or_default(),
        replaces: None,
    }
}

/// Returns `true` for the NodeOp of an earlier request. A creation that has timed out may still
/// take effect later, so the status cannot name each such NodeOp.
fn is_outdated(node_op: &NodeOp, accepted: &AcceptedConfig) -> bool {
    node_op.metadata.uid == accepted.replaces
        || config_generation(node_op).is_none_or(|generation| generation < accepted.generation)
}

/// Returns `true` while a deletion would undo a change, or end the check of its result.
fn is_busy(status: &NodeOpStatus) -> bool {
    let is_past_drain =
        |entry: &NodeStatus| entry.is_in_progress() && entry.step != Some(NodeStep::Draining);
    status.node_statuses.values().any(is_past_drain)
        || progress(status) == Some(Reason::AwaitingWorkloads)
        || awaits_recovery(&status.conditions)
}

fn has_failure(status: &NodeOpStatus) -> bool {
    status.phase == Some(Phase::Failed)
        || status.node_statuses.values().any(NodeStatus::is_failing)
        || status
            .scope
            .is_some_and(|scope| scope.pruned_failures.is_some())
}

fn progress(status: &NodeOpStatus) -> Option<Reason> {
    Reason::from_condition(conditions::find(&status.conditions, types::PROGRESSING)?)
}

impl Observed<'_> {
    fn own_node_op(&self) -> Option<&NodeOp> {
        self.node_op
            .filter(|node_op| is_owned_by(*node_op, self.config))
    }

    /// Records a request that needs a new NodeOp. That NodeOp inherits `content_hash`.
    fn accept(&self, request: AcceptedConfig, content_hash: Option<String>) -> Plan {
        let replaces = self.own_node_op().and_then(NodeOp::uid);
        let status = NodeConfigStatus {
            phase: Some(Phase::Pending),
            content_hash,
            accepted: Some(AcceptedConfig {
                replaces,
                ..request
            }),
            ..NodeConfigStatus::default()
        };
        let message = format!("Creating nodeop/{}.", self.config.name_any());
        let status = self.waiting(status, Reason::Pending, &message);
        Plan::update(status, Then::DecideAgain)
    }

    /// Creates the NodeOp as soon as its name is free.
    fn start(&self, source: ConfigSource<'_>, status: NodeConfigStatus) -> Plan {
        let name = self.config.name_any();
        // The name is also free for a moment whenever the upgrade replaces its NodeOp.
        if self.has_older_upgrade && self.own_node_op().is_none() {
            let message = name_taken_by(&name, &format!("nodeopupgrade/{name}"));
            return Plan::report(self.set(status, None, Reason::NodeOpNameTaken, &message));
        }
        let Some(other) = self.node_op else {
            let node_op = node_op::node_op(self.config, source);
            return self.act(Action::Create(Box::new(node_op)), status);
        };
        if other.metadata.deletion_timestamp.is_some() {
            let message = format!(
                "Waiting until the previous nodeop/{name} has released its nodes. Its status says \
                 what it waits for."
            );
            let status = self.waiting(status, Reason::Replaced, &message);
            return Plan::update(status, Then::Poll(DELETION_POLL));
        }
        // The label also marks the NodeOp of a deleted NodeConfig, and a restored one.
        if self.own_node_op().is_some() || config_name(other) == Some(name.as_str()) {
            return self.act(Action::delete(other), status);
        }
        let message = name_taken(other, "or give the NodeConfig another name");
        Plan::report(self.set(status, None, Reason::NodeOpNameTaken, &message))
    }

    /// Copies edits to the NodeOp, and its progress to the status. `replacement` is an edit that
    /// needs a new NodeOp for the same content.
    fn follow(
        &self,
        node_op: &NodeOp,
        before: NodeConfigStatus,
        replacement: Option<AcceptedConfig>,
    ) -> Plan {
        let (status, then) = self.mirror(node_op, before);
        if node_op.metadata.deletion_timestamp.is_some() {
            return Plan::update(status, then);
        }
        if let Some(edit) = node_op::edit(self.config, node_op, replacement.is_none()) {
            return self.act(edit, status);
        }
        let Some(request) = replacement else {
            return Plan::update(status, then);
        };
        if let Some(action) = Action::stop_waiting(node_op) {
            return self.act(action, status);
        }
        let so_far = status.message.clone().unwrap_or_default();
        match &node_op.status {
            Some(reported) if is_busy(reported) => {
                let message = format!("{FIXED_FIELDS} waits for the nodes in progress. {so_far}");
                Plan::report(self.waiting(status, Reason::Replaced, &message))
            }
            Some(reported) if has_failure(reported) => {
                let (reason, failure) = match progress(reported) {
                    Some(reason) if has_finished(&reported.conditions) => (reason, so_far.as_str()),
                    _ => (
                        Reason::Stopped,
                        "A node has failed, and no further node starts.",
                    ),
                };
                let message = format!(
                    "{failure} {FIXED_FIELDS} takes effect once you change the cloud config, or \
                     {RETRY}."
                );
                Plan::report(self.failed(status, reason, &message))
            }
            _ => self.accept(request, status.content_hash),
        }
    }

    /// Returns the status as the NodeOp reports it.
    fn mirror(&self, node_op: &NodeOp, before: NodeConfigStatus) -> (NodeConfigStatus, Then) {
        let mut status = NodeConfigStatus {
            node_op_name: node_op.metadata.name.clone(),
            ..before
        };
        let Some(reported) = reported(node_op) else {
            let wait = FirstStatusWait::new(node_op, self.now);
            let status = self.set(status, wait.true_condition, wait.reason, &wait.message);
            return (status, wait.then);
        };
        // Keep the old generation until the NodeOp has seen the edit. Otherwise, Flux would keep
        // reporting a validation error after the spec was corrected.
        if reported.observed_generation >= node_op.metadata.generation
            || has_finished(&reported.conditions)
        {
            status.observed_generation = self.config.metadata.generation;
        }
        status.phase = reported.phase;
        let is_held = self.config.spec.paused && has_finished(&reported.conditions);
        let pause = if is_held { PAUSED } else { "" };
        status.message = reported.message.clone().map(|message| message + pause);
        status.summary.clone_from(&reported.summary);
        status.content_hash = reported.content_hash.clone().or(status.content_hash);
        status.conditions.clone_from(&reported.conditions);
        for condition in &mut status.conditions {
            condition.observed_generation = status.observed_generation;
        }
        (status, Then::AwaitChange)
    }

    /// Deletes the NodeOp of a NodeConfig that is being deleted. Kubernetes does so only once the
    /// NodeConfig is gone, which the finalizer of another client can delay.
    fn cancel(&self, status: NodeConfigStatus) -> Plan {
        let message = "The NodeConfig is being deleted. The nodes keep their files, and no further \
                       node is changed. If the object remains, check its finalizers.";
        let status = self.set(status, None, Reason::Deleting, message);
        let remaining = self.own_node_op().filter(|node_op| {
            node_op.metadata.deletion_timestamp.is_none() && !keeps_node_ops(self.config)
        });
        match remaining {
            Some(node_op) => self.act(Action::delete(node_op), status),
            None => Plan::report(status),
        }
    }

    /// Plans a request, or reports that the API server has rejected it.
    fn act(&self, action: Action, status: NodeConfigStatus) -> Plan {
        let Some(cause) = self.rejection else {
            return Plan::Act(action);
        };
        let message = action.describe_rejection(cause);
        Plan::report(self.set(status, None, Reason::NodeOpRejected, &message))
    }

    fn waiting(&self, status: NodeConfigStatus, reason: Reason, message: &str) -> NodeConfigStatus {
        self.set(status, Some(types::PROGRESSING), reason, message)
    }

    fn failed(&self, status: NodeConfigStatus, reason: Reason, message: &str) -> NodeConfigStatus {
        NodeConfigStatus {
            phase: Some(Phase::Failed),
            ..self.set(status, Some(types::FAILED), reason, message)
        }
    }

    /// Sets the message and the conditions. They build on the stored ones and not on those of the
    /// NodeOp, or each reconcile would see a new transition.
    fn set(
        &self,
        status: NodeConfigStatus,
        true_condition: Option<&str>,
        reason: Reason,
        message: &str,
    ) -> NodeConfigStatus {
        let generation = self.config.metadata.generation;
        let stored = self.config.status.as_ref();
        let mut conditions = stored.map_or_else(Vec::new, |stored| stored.conditions.clone());
        let known = &mut conditions;
        set_conditions(known, generation, true_condition, reason, message, self.now);
        add_kstatus(known);
        NodeConfigStatus {
            observed_generation: generation,
            message: Some(message.to_owned()),
            conditions,
            ..status
        }
    }
}

#[cfg(test)]
mod tests;
