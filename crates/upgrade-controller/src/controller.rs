//! Sets up the watches of NodeOpUpgrades, NodeConfigs and NodeOps that trigger reconciles.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use api_types::nodeopupgrade::{NodeOpUpgrade, upgrade_name};
use futures::channel::mpsc;
use futures::future::LocalBoxFuture;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _, future};

use kube::runtime::reflector::{self, ObjectRef};
use kube::runtime::watcher::Event;
use kube::runtime::{Controller, WatchStreamExt as _, watcher};
use kube::{Resource as _, ResourceExt as _};
use operator_runtime::reconcile::run_controller;
use operator_runtime::run::Runtime;
use operator_runtime::watch::cached;

use crate::args::Args;
use crate::context::{Context, WatchedNodeOp};
use crate::metrics::Metrics;
use crate::metrics::node_configs::{ConfigSeries, WatchedConfig};
use crate::metrics::upgrades::GAUGES;
use crate::node_config;
use crate::pacing::Pacing;
use crate::reconcile::reconcile;
use crate::summaries::{Summaries, WatchedUpgrade};

/// How far one watch may lag behind another watch of the same objects. In case the lag is longer,
/// upgrades that include new nodes are also reconciled periodically.
const WATCH_SKEW: Duration = Duration::from_millis(500);
/// Maximum number of edits that share one delay.
const MAX_BATCH: usize = 1000;
/// Maximum number of NodeOp events that wait for the controller of NodeConfigs. Its periodic
/// reconcile makes up for further ones.
const MAX_QUEUED_EVENTS: usize = 1000;

/// Runs the controller until shutdown. It watches and writes only while this replica is the leader.
pub fn run(runtime: Runtime, args: Args) -> LocalBoxFuture<'static, anyhow::Result<()>> {
    // Boxed, because each crate that awaits an `async fn` compiles it again, together with
    // everything that it awaits.
    Box::pin(watch_and_reconcile(runtime, args))
}

async fn watch_and_reconcile(runtime: Runtime, args: Args) -> anyhow::Result<()> {
    let metrics = runtime.metrics.register(Metrics::register);
    let client = runtime.requests.client_without_retry();
    // The watches start only in `run_controller`, but the metrics need the store now.
    let controller: Controller<WatchedUpgrade> = args.namespaces.controller(&client);
    let upgrades = controller.store();
    let summaries = Summaries::new(upgrades.clone());
    // An update of the operator may come before that of its CRDs, and upgrades must keep working.
    let config_controller: Controller<WatchedConfig> = args.namespaces.optional_controller(&client);
    let watched_configs = config_controller.store();
    let configs = ConfigSeries::new(watched_configs.clone());
    let recorded = (summaries.clone(), configs.clone());
    runtime.metrics.describe_objects(GAUGES, move || {
        [recorded.0.series(), recorded.1.series()].concat()
    });
    runtime.requests.leadership.acquired().await;
    let (node_ops, node_op_writer) = reflector::store();
    let context = Arc::new(Context {
        requests: runtime.requests.clone(),
        settings: args.settings,
        metrics,
        summaries,
        configs,
        pacing: Pacing::default(),
        upgrades,
        node_ops,
    });
    let node_op_watch = args.namespaces.watch(&client, &watcher::Config::default());
    let (mut to_configs, config_events) = mpsc::channel(MAX_QUEUED_EVENTS);
    let node_ops = cached(node_op_watch, node_op_writer)
        .touched_objects()
        .inspect_ok(move |node_op: &WatchedNodeOp| {
            // Whoever owns the NodeOp, a NodeConfig of its name may be waiting for it.
            let namespace = node_op.namespace().unwrap_or_default();
            let config = ObjectRef::new(&node_op.name_any()).within(&namespace);
            if watched_configs.get(&config).is_some() {
                drop(to_configs.try_send(config));
            }
        });
    // Whether an upgrade may include new nodes, or wait for the cluster to recover, depends on all
    // other upgrades. So an edit of any upgrade triggers a reconcile of each such upgrade.
    let edits = edits(args.namespaces.watch(&client, &watcher::Config::default()));
    let summaries = context.summaries.clone();
    let followers = edits.flat_map(move |()| stream::iter(summaries.watching_others()));
    let covered = stream::unfold(context.summaries.clone(), |summaries| async move {
        Some((stream::iter(summaries.newly_covered().await), summaries))
    });
    let run_upgrades = run_controller(
        controller
            .watches_stream(node_ops, |node_op: WatchedNodeOp| owner_of(&node_op))
            .reconcile_on(followers)
            .reconcile_on(covered.flatten()),
        &runtime,
        "a nodeopupgrade",
        &context.metrics.reconciles,
        |upgrade| {
            let context = Arc::clone(&context);
            async move {
                // Boxed, because the future is large.
                let reconcile = Box::pin(reconcile(&upgrade, &context));
                context.paced(&upgrade.metadata, reconcile).await
            }
        },
    );
    let run_configs = run_controller(
        config_controller.reconcile_on(config_events),
        &runtime,
        "a nodeconfig",
        &context.metrics.reconciles,
        |config| {
            let context = Arc::clone(&context);
            async move {
                let reconcile = Box::pin(node_config::reconcile(&config, &context));
                context.paced(&config.metadata, reconcile).await
            }
        },
    );
    future::join(Box::pin(run_upgrades), Box::pin(run_configs)).await;
    Ok(())
}

/// Returns an item for each upgrade that is created, edited or deleted, but not for status updates.
/// It is delayed, so that the controller's own watch has seen the same change.
fn edits(
    watch: BoxStream<'static, watcher::Result<Event<WatchedUpgrade>>>,
) -> BoxStream<'static, ()> {
    let mut generations = HashMap::new();
    let batches = watch
        .filter_map(move |event| {
            let is_edit = match event {
                Ok(Event::Apply(upgrade) | Event::InitApply(upgrade)) => {
                    let generation = upgrade.metadata.generation;
                    generations.insert(upgrade.uid(), generation) != Some(generation)
                }
                Ok(Event::Delete(upgrade)) => generations.remove(&upgrade.uid()).is_some(),
                // Upgrades may have been deleted while the watch was down.
                Ok(Event::Init) => {
                    generations.clear();
                    false
                }
                Ok(Event::InitDone) | Err(_) => false,
            };
            future::ready(is_edit.then_some(()))
        })
        .ready_chunks(MAX_BATCH);
    batches.then(|_| tokio::time::sleep(WATCH_SKEW)).boxed()
}

/// Returns the upgrade that owns a NodeOp. A restored NodeOp may have lost its owner reference, so
/// this falls back to the label.
fn owner_of(node_op: &WatchedNodeOp) -> Option<ObjectRef<WatchedUpgrade>> {
    let name = node_op
        .owner_references()
        .iter()
        .find(|owner| owner.kind == NodeOpUpgrade::kind(&()))
        .map(|owner| owner.name.as_str())
        .or_else(|| upgrade_name(node_op))?;
    Some(ObjectRef::new(name).within(node_op.metadata.namespace.as_deref()?))
}
