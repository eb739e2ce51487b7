//! Runs reconciles, and decides when each object is reconciled again.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _, future};
use kube::runtime::Controller;
use kube::runtime::controller::{Action, Config};
use kube::{Resource, ResourceExt as _};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tracing::{Instrument as _, Span};

use crate::api::{ApiError, Result};
use crate::backoff::Backoff;
use crate::metrics::ReconcileMetrics;
use crate::run::Runtime;

/// Maximum number of objects that a controller reconciles concurrently.
const MAX_CONCURRENT_RECONCILES: u16 = 8;
/// Requeue delay while an administrator or another client has to remove a blocker.
pub const RETRY: Duration = Duration::from_secs(10);

/// Time of an object's next reconcile, if no event comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Only after an event.
    OnChange,
    /// After this time.
    After(Duration),
}

/// Runs a controller until shutdown, and measures its reconciles. A failure is counted, logged, and
/// retried with exponential backoff, but not before the API server's `Retry-After`. `what` is the
/// kind with its article, for the log.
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
    let backoff = Arc::new(Mutex::new(Backoff::default()));
    runtime.metrics.reconcile_loop_running.set(1);
    controller
        .with_config(Config::default().concurrency(MAX_CONCURRENT_RECONCILES))
        .graceful_shutdown_on(shutdown)
        .run(
            |object, _| {
                let start = runtime.metrics.running_reconciles.start();
                let seconds = metrics.seconds.clone();
                let backoff = Arc::clone(&backoff);
                let uid = object.uid().unwrap_or_default();
                let span = span_of(&*object);
                reconcile(object).instrument(span).map(move |next| {
                    seconds.observe(start.elapsed().as_secs_f64());
                    let next = next?;
                    backoff.lock().reset(&uid);
                    Ok(match next {
                        Next::OnChange => Action::await_change(),
                        Next::After(delay) => Action::requeue(delay),
                    })
                })
            },
            |object, error: &ApiError, _| {
                metrics.count_error(error);
                let _object = span_of(&*object).entered();
                let delay = backoff.lock().fail(&object.uid().unwrap_or_default());
                let delay = delay.max(error.retry_after().unwrap_or_default());
                tracing::warn!(
                    %error, retry_seconds = delay.as_secs(),
                    "failed to reconcile {what}; retrying"
                );
                Action::requeue(delay)
            },
            Arc::new(()),
        )
        .for_each(|_| future::ready(()))
        .await;
    runtime.metrics.reconcile_loop_running.set(0);
}

/// Returns the span that names the object in each log line of its reconcile, at every log level.
fn span_of<K: Resource<DynamicType = ()>>(object: &K) -> Span {
    let metadata = object.meta();
    let kind = K::kind(&());
    // All controllers log the name of a node in the field `node`.
    let node = if kind == "Node" {
        metadata.name.as_ref()
    } else {
        None
    };
    tracing::error_span!(
        "reconcile",
        %kind,
        namespace = metadata.namespace,
        name = metadata.name,
        node,
    )
}

#[cfg(test)]
mod tests {
    use fake_apiserver::ApiServer;
    use futures::stream;
    use k8s_openapi::api::core::v1::Node;
    use kube::core::Status;
    use prometheus_client::registry::Registry;
    use serde_json::json;
    use tokio::time::Instant;

    use super::*;
    use crate::admin::Readiness;
    use crate::api::Requests;
    use crate::metrics::Metrics;

    #[tokio::test(start_paused = true)]
    async fn failures_back_off_and_honor_retry_after() {
        let client = ApiServer::with(&Arc::default()).client();
        let runtime = Runtime {
            requests: Requests::for_tests(client, RETRY),
            readiness: Readiness::default(),
            metrics: Metrics::new("c", "1"),
            shutdown: tokio_util::sync::CancellationToken::new(),
        };
        let failure = |retry_after: u32| {
            let status = json!({"code": 429, "details": {"retryAfterSeconds": retry_after}});
            let status: Status = serde_json::from_value(status).unwrap();
            let source = kube::Error::Api(status.boxed()).into();
            let what = String::new();
            Err(ApiError::Failed { what, source })
        };
        let success = || Ok(Next::After(Duration::from_secs(100)));
        let results = [
            failure(0),
            failure(0),
            failure(30),
            success(),
            failure(0),
            success(),
        ];
        let results = Mutex::new(results.into_iter());
        let times = Mutex::new(Vec::new());

        let node: Node = serde_json::from_value(json!({"metadata": {"name": "a"}})).unwrap();
        let store = fake_apiserver::cache([node.clone()]);
        let changes = stream::iter([Ok(node)]).chain(stream::pending());
        let metrics = ReconcileMetrics::register(&mut Registry::default());
        let controller = Controller::for_stream(changes, store);
        let run = run_controller(controller, &runtime, "a node", &metrics, |_| {
            times.lock().push(Instant::now());
            future::ready(results.lock().next().unwrap())
        });
        drop(tokio::time::timeout(Duration::from_secs(200), Box::pin(run)).await);

        let times = times.lock();
        let seconds: Vec<_> = times
            .windows(2)
            .map(|pair| pair[1] - pair[0])
            .map(|delay| (delay.as_millis() + 500) / 1000)
            .collect();
        assert_eq!(seconds, [1, 2, 30, 100, 1]);
    }
}
