//! Reconciles NodeConfigs. Each has one guarded NodeOp of the same name.
//!
//! Unlike an upgrade, a NodeConfig remembers nothing about its nodes. Each node knows which content
//! it has, so a new NodeOp starts from scratch, and its preflight skips the nodes that are done.
//! `decide` says when the NodeOp is patched, and when it is replaced.

mod decide;
pub mod node_op;

use api_types::nodeconfig::{NodeConfig, NodeConfigStatus};
use api_types::nodeop::Phase;
use kube::runtime::reflector::ObjectRef;
use kube::{Resource as _, ResourceExt as _};
use operator_runtime::api::Result;
use operator_runtime::reconcile::Next;
use operator_runtime::stored::{self, Stored};
use operator_runtime::text::as_stored;

use crate::context::Context;
use crate::converge::{Owner, StatusUpdate, converge};
use crate::metrics::node_configs::WatchedConfig;
use crate::observe::{read_node_op, reject};
use crate::plan::Plan;
use crate::status::progress_change;
use decide::{Observed, decide};

/// The reasons of the Events for the start and the results of a rollout.
const EVENTS: [&str; 3] = ["ConfigStarted", "ConfigCompleted", "ConfigFailed"];

/// Reconciles one NodeConfig, and returns when to do so again.
pub(crate) async fn reconcile(watched: &WatchedConfig, context: &Context) -> Result<Next> {
    match stored::read_again::<NodeConfig>(&context.requests, watched).await? {
        Some(Stored::Readable(config)) => {
            context.configs.record(&config);
            converge(context, config).await
        }
        Some(Stored::Unreadable(unreadable)) => {
            context.configs.record_unreadable(&watched.metadata);
            reject::<NodeConfig>(context, &unreadable).await?;
            Ok(Next::OnChange)
        }
        None => Ok(Next::OnChange),
    }
}

impl Owner for NodeConfig {
    type Status = NodeConfigStatus;

    async fn plan(
        &self,
        context: &Context,
        rejection: Option<&str>,
    ) -> Result<Plan<NodeConfigStatus>> {
        let node_op = read_node_op(context, self, &self.name_any()).await?;
        let namespace = self.namespace().unwrap_or_default();
        let upgrade = context
            .upgrades
            .get(&ObjectRef::new(&self.name_any()).within(&namespace));
        Ok(decide(&Observed {
            has_older_upgrade: upgrade.is_some_and(|upgrade| {
                upgrade.metadata.deletion_timestamp.is_none()
                    && upgrade.creation_timestamp() <= self.creation_timestamp()
            }),
            config: self,
            node_op: node_op.as_ref(),
            rejection,
            now: context.requests.now(),
        }))
    }

    async fn update_status(
        &self,
        context: &Context,
        status: &NodeConfigStatus,
    ) -> Result<StatusUpdate<Self>> {
        let before = self.status.clone().unwrap_or_default();
        let after = as_stored(status.clone());
        if after == before {
            return Ok(StatusUpdate::Unchanged);
        }
        let Some(written) = context.requests.write_status(self, &after).await? else {
            context.metrics.reconciles.status_conflicts.inc();
            return Ok(StatusUpdate::Conflict);
        };
        context.metrics.reconciles.status_writes.inc();
        context.configs.record(&written);
        let has_failed = after.phase == Some(Phase::Failed);
        let change = progress_change(&before.conditions, &after.conditions, has_failed, EVENTS);
        if let Some(mut report) = change {
            tracing::info!(reason = report.reason, "{}", report.note);
            // The same result after an edit or a retry gets a new Event.
            let accepted = after.accepted.unwrap_or_default();
            let retry = accepted.retry.unwrap_or_default();
            report.key = format!("/{}/{retry}", accepted.generation);
            let object = self.object_ref(&());
            context.requests.publish(object, "Configure", report).await;
        }
        Ok(StatusUpdate::Written(Box::new(written)))
    }
}
