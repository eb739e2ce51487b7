//! The controller. This file sets up the watches that trigger reconciles.
//!
//! `reconcile` reads the objects (`cluster`), computes the next status and a list of actions
//! without any I/O (`decide`), and carries them out. The status names each Pod and Job before it is
//! created, so a crash repeats at most one reconcile.

pub(crate) mod cluster;
mod decide;
mod objects;
pub(crate) mod reconcile;
mod state;
mod upload_check;

use std::sync::Arc;

use api_types::names::LABEL_ARTIFACT;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, future};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use kube::core::{NamespaceResourceScope, PartialObjectMeta};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::{Controller, WatchStreamExt as _, watcher};
use kube::{Client, Resource, ResourceExt as _};
use operator_runtime::namespaces::Namespaces;
use operator_runtime::reconcile::run_controller;
use operator_runtime::run::Runtime;

use crate::args::ControllerArgs;
use cluster::context::Context;
use cluster::metrics::{Metrics, WatchedArtifact, export_artifacts};
use cluster::polls::Polls;
use reconcile::reconcile;

/// Runs the controller until shutdown. It watches Pods and Jobs, and writes, only while this
/// replica leads.
///
/// # Errors
///
/// Fails if the address of the upload check is taken. Failed requests are retried.
pub async fn run(runtime: Runtime, args: ControllerArgs) -> anyhow::Result<()> {
    // A standby answers too, because the Service sends requests to every replica.
    if let Some(address) = args.upload_check_address {
        upload_check::start(address, runtime.requests.clone()).await?;
    }
    let client = runtime.requests.client_without_retry();
    let metrics = runtime.metrics.register(Metrics::register);
    // The watch starts when the controller runs. Its store supplies the metrics.
    let controller: Controller<WatchedArtifact> = args.namespaces.controller(&client);
    export_artifacts(&runtime.metrics, controller.store());
    runtime.requests.leadership.acquired().await;
    let context = Arc::new(Context {
        requests: runtime.requests.clone(),
        settings: args.settings,
        metrics,
        polls: Polls::default(),
    });
    let pods = changes::<Pod>(&args.namespaces, &client);
    let jobs = changes::<Job>(&args.namespaces, &client);
    run_controller(
        controller.reconcile_on(stream::select(pods, jobs)),
        &runtime,
        "an osartifact",
        &context.metrics.reconciles,
        |artifact| {
            let context = Arc::clone(&context);
            // Boxed, because the future is large.
            async move { Box::pin(reconcile(&artifact, &context)).await }
        },
    )
    .await;
    Ok(())
}

/// Returns a trigger for the OSArtifact of each object of this kind that changes.
fn changes<K>(
    namespaces: &Namespaces,
    client: &Client,
) -> BoxStream<'static, ObjectRef<WatchedArtifact>>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + std::fmt::Debug
        + Send
        + Sync
        + 'static,
{
    let selected = watcher::Config::default().labels(LABEL_ARTIFACT);
    namespaces
        .watch::<PartialObjectMeta<K>>(client, &selected)
        .touched_objects()
        .filter_map(|object| future::ready(artifact_of(object)))
        .boxed()
}

/// Returns the artifact that the label of the object names, in the same namespace.
fn artifact_of<K: Resource>(object: watcher::Result<K>) -> Option<ObjectRef<WatchedArtifact>> {
    let object = object.ok()?;
    let label = object.labels().get(LABEL_ARTIFACT)?;
    let name = object.annotations().get(LABEL_ARTIFACT).unwrap_or(label);
    Some(ObjectRef::new(name).within(object.meta().namespace.as_deref()?))
}
