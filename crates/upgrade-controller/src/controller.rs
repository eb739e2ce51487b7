//! Watches NodeOpUpgrades and their NodeOps, and runs and requeues reconciles.

mod reconcile;

use std::sync::Arc;

use api_types::nodeop::NodeOp;
use api_types::nodeopupgrade::NodeOpUpgrade;
use kube::core::PartialObjectMeta;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::{Controller, WatchStreamExt as _, watcher};
use kube::{Resource as _, ResourceExt as _};
use operator_runtime::api::Requests;
use operator_runtime::reconcile::run_controller;
use operator_runtime::run::Runtime;

use crate::args::Args;
use crate::build::BuildSettings;
use crate::metrics::{Metrics, Phases};
use reconcile::reconcile_upgrade;

type WatchedUpgrade = PartialObjectMeta<NodeOpUpgrade>;
type WatchedNodeOp = PartialObjectMeta<NodeOp>;

/// The state that all reconciles share.
struct Context {
    requests: Requests,
    settings: BuildSettings,
    metrics: Metrics,
    phases: Phases,
    upgrades: Store<WatchedUpgrade>,
}

/// Runs the controller until shutdown. It watches and writes only while this replica is the leader.
pub async fn run(runtime: Runtime, args: Args) -> anyhow::Result<()> {
    let metrics = runtime.metrics.register("upgrade", Metrics::register);
    let client = runtime.requests.clients.without_retry.clone();
    // The watches start only in `run_controller`, but the metrics need the store now.
    let controller: Controller<WatchedUpgrade> = args.namespaces.controller(&client);
    let upgrades = controller.store();
    let phases = Phases::new(upgrades.clone());
    let collector = Box::new(phases.clone());
    runtime.metrics.register("upgrade", |registry| {
        registry.register_collector(collector);
    });
    runtime.requests.leadership.acquired().await;
    let context = Arc::new(Context {
        requests: runtime.requests.clone(),
        settings: args.settings,
        metrics,
        phases,
        upgrades,
    });
    let node_ops = args
        .namespaces
        .watch(&client, &watcher::Config::default())
        .touched_objects();
    run_controller(
        controller.watches_stream(node_ops, |node_op: WatchedNodeOp| owner_of(&node_op)),
        &runtime,
        "a nodeopupgrade",
        &context.metrics.reconciles,
        |upgrade| {
            let context = Arc::clone(&context);
            async move { reconcile_upgrade(&upgrade, &context).await }
        },
    )
    .await;
    Ok(())
}

fn owner_of(node_op: &WatchedNodeOp) -> Option<ObjectRef<WatchedUpgrade>> {
    let mut owners = node_op.owner_references().iter();
    let owner = owners.find(|owner| owner.kind == NodeOpUpgrade::kind(&()))?;
    Some(ObjectRef::new(&owner.name).within(node_op.metadata.namespace.as_deref()?))
}
