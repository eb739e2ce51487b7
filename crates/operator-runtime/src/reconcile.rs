//! Runs reconciles, and decides when the next one of an object follows.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _, future};
use kube::runtime::Controller;
use kube::runtime::controller::{Action, Config};
use kube::{Resource, ResourceExt as _};
use serde::de::DeserializeOwned;

use crate::api::{ApiError, Result};
use crate::metrics::ReconcileMetrics;
use crate::run::Runtime;

/// Maximum number of objects that a controller reconciles at once.
const MAX_CONCURRENT_RECONCILES: u16 = 8;
/// Delay after a failure, or while somebody else has to remove an obstacle.
pub const RETRY: Duration = Duration::from_secs(10);

/// Time of an object's next reconcile, if no event comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Only after an event.
    OnChange,
    /// After this time.
    After(Duration),
}

/// Runs a controller until shutdown. Measures reconciles, and counts, logs and retries those that fail.
/// `what` is the kind with its article.
pub async fn run_controller<K, F>(
    controller: Controller<K>,
    runtime: &Runtime,
    what: &str,
    metrics: &ReconcileMetrics,
    reconcile: impl Fn(Arc<K>) -> F,
) where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned + Debug + Send + Sync + 'static,
    F: Future<Output = Result<Next>> + Send + 'static,
{
    let shutdown = runtime.shutdown.clone().cancelled_owned();
    runtime.metrics.reconcile_loop_running.set(1);
    controller
        .with_config(Config::default().concurrency(MAX_CONCURRENT_RECONCILES))
        .graceful_shutdown_on(shutdown)
        .run(
            |object, _| {
                let start = runtime.metrics.running_reconciles.start();
                let seconds = metrics.seconds.clone();
                reconcile(object).map(move |next| {
                    seconds.observe(start.elapsed().as_secs_f64());
                    Ok(match next? {
                        Next::OnChange => Action::await_change(),
                        Next::After(delay) => Action::requeue(delay),
                    })
                })
            },
            |object, error: &ApiError, _| {
                metrics.count_error(error);
                let (namespace, name) = (object.namespace(), object.name_any());
                tracing::warn!(%error, namespace, name, "failed to reconcile {what}; retrying");
                Action::requeue(RETRY)
            },
            Arc::new(()),
        )
        .for_each(|_| future::ready(()))
        .await;
    runtime.metrics.reconcile_loop_running.set(0);
}
