//! Starts and stops a controller, in the order described in docs/decisions/running.md.

use std::net::TcpListener;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use k8s_openapi::jiff::Timestamp;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::admin::{self, Readiness};
use crate::api::Requests;
use crate::args::RuntimeArgs;
use crate::client::Clients;
use crate::copies::Copies;
use crate::events::{Delivery, EventRecorder};
use crate::lease::{Leadership, LeaseHolder, ObservedLease, request_timeout};
use crate::metrics::Metrics;
use crate::{logging, shutdown};

/// Timeout of one API request, retries included. It does not apply to watches.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for sending the queued Events after the controller has finished its work.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// Why a controller has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stopped {
    /// The process received a shutdown signal.
    Shutdown,
    /// The process has lost its Lease, and stands by again.
    LostLease,
}

/// Everything that the shared runtime gives to a controller.
#[derive(Clone)]
pub struct Runtime {
    /// Requests with deadlines, and writes only while this process leads. Await
    /// `requests.leadership.acquired()` before the first write. If this process loses the Lease,
    /// the controller's future and all tasks that it has spawned are dropped at their current
    /// await.
    pub requests: Requests,
    /// What /readyz waits for.
    pub readiness: Readiness,
    /// The registry behind /metrics.
    pub metrics: Metrics,
    /// Once it is cancelled, start nothing new, finish running work, and return.
    pub shutdown: CancellationToken,
}

/// Runs a controller until the process receives a shutdown signal. `name` identifies the controller
/// in its Lease, in Events and as field manager. The future from `build` must await
/// `Leadership::acquired` before its first write, and return only after a shutdown.
///
/// A controller that loses its Lease is dropped with everything that it has spawned. `build` then
/// creates a new one, which stands by and can become the leader again, as in a new process.
///
/// # Errors
///
/// Fails if the log level or the identity is invalid, if the admin port is taken, if no API server
/// is configured, or if the future from `build` fails.
pub fn run(
    name: &'static str,
    version: &'static str,
    args: &RuntimeArgs,
    build: impl AsyncFn(Runtime) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    logging::init(args.log_format, &args.log_level)?;
    ensure!(
        !args.identity.is_empty(),
        "failed to start: the identity is empty; set --identity or POD_NAME"
    );
    let listener = admin::listen(args.admin_address)?;
    let admin_address = listener.local_addr()?;
    let identity = &args.identity;
    tracing::info!(controller = name, version, identity, %admin_address, "starting");
    let mut transitions = 0;
    loop {
        // Spawned tasks, timers and connections end with their async runtime, so each controller
        // has its own. One thread saves memory.
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .context("failed to start the async runtime")?;
        let metrics = Metrics::new(name, version);
        metrics.transitions.inc_by(transitions);
        let ended = runtime.block_on(run_once(name, args, &listener, &metrics, &build));
        // Do not wait for blocking tasks, because a DNS lookup may hang.
        runtime.shutdown_background();
        if ended? == Stopped::Shutdown {
            return Ok(());
        }
        transitions = metrics.transitions.get();
    }
}

/// Builds a controller, and runs it until shutdown or the loss of its Lease.
async fn run_once(
    name: &'static str,
    args: &RuntimeArgs,
    listener: &TcpListener,
    metrics: &Metrics,
    build: impl AsyncFn(Runtime) -> anyhow::Result<()>,
) -> anyhow::Result<Stopped> {
    let shutdown = shutdown::from_signals().context("failed to listen for signals")?;
    let readiness = Readiness::default();
    let clients = Clients::new(args.kubeconfig.as_deref()).await?;
    let namespace = &*args.lease_namespace;
    let identity = &*args.identity;
    let duration = Duration::from_secs(args.lease_duration_seconds);
    let lease = |(namespace, name): (&str, &str)| {
        let client = clients.without_retry.clone();
        ObservedLease::new(
            client,
            namespace,
            name,
            REQUEST_TIMEOUT.min(request_timeout(duration)),
        )
    };
    let (leadership, holder) = if args.leader_elect {
        readiness.wait_for("api-server");
        let (leads_until, receiver) = watch::channel(None);
        let holder = LeaseHolder {
            own: lease((namespace, name)),
            others: args.yields_to(namespace).into_iter().map(lease).collect(),
            identity: identity.to_owned(),
            duration,
            readiness: readiness.clone(),
            metrics: metrics.clone(),
            leads_until,
        };
        (Leadership(receiver), Some(holder))
    } else {
        tracing::warn!("leader election is disabled; make sure that no other replica runs");
        metrics.leading.set(1);
        (Leadership::always(), None)
    };
    let client = clients.api.clone();
    let outcomes = metrics.events.clone();
    let events = EventRecorder::new(client, REQUEST_TIMEOUT, Delivery::Background, outcomes);
    let served = admin::serve(listener, readiness.clone(), metrics.clone());
    let controller = build(Runtime {
        requests: Requests {
            manager: name,
            clients,
            timeout: REQUEST_TIMEOUT,
            leadership: leadership.clone(),
            lease_namespace: namespace.to_owned(),
            now: Arc::new(Timestamp::now),
            identity: identity.to_owned(),
            events: events.clone(),
            copies: Copies::default(),
        },
        readiness,
        metrics: metrics.clone(),
        shutdown: shutdown.clone(),
    });
    let controller = async {
        let ended = controller.await;
        if tokio::time::timeout(FLUSH_TIMEOUT, events.flush())
            .await
            .is_err()
        {
            tracing::warn!("events are lost, because they could not be sent before the shutdown");
        }
        ended
    };
    let grace = Duration::from_secs(args.shutdown_grace_seconds);
    tokio::select! {
        ended = supervise(controller, holder, &leadership, &shutdown, grace) => ended,
        served = served => served.and_then(|()| bail!("the admin server ended by itself")),
    }
}

/// Runs the controller and the leader election concurrently, and stops them in order.
async fn supervise(
    controller: impl Future<Output = anyhow::Result<()>>,
    mut lease: Option<LeaseHolder>,
    leadership: &Leadership,
    shutdown: &CancellationToken,
    grace: Duration,
) -> anyhow::Result<Stopped> {
    let stop = async {
        shutdown.cancelled().await;
        // A standby has written nothing, so there is no work to finish.
        if leadership.is_leading() {
            tokio::time::sleep(grace).await;
            tracing::warn!("stopping before running work has finished: the grace period is over");
        }
    };
    let hold = async {
        match &mut lease {
            Some(lease) => lease.hold().await,
            None => std::future::pending().await,
        }
    };
    // The controller is dropped at the end of this block, so that it cannot write after the Lease
    // is released.
    let ended = {
        let mut controller = pin!(controller);
        tokio::select! {
            loss = hold => {
                tracing::warn!(loss, "lost the lease: all work has stopped");
                let is_shutdown = shutdown.is_cancelled();
                return Ok(if is_shutdown { Stopped::Shutdown } else { Stopped::LostLease });
            }
            ended = &mut controller => ended,
            () = stop => Ok(()),
        }
    };
    if let Some(lease) = lease {
        lease.release().await;
    }
    ended?;
    ensure!(shutdown.is_cancelled(), "the controller ended by itself");
    Ok(Stopped::Shutdown)
}

#[cfg(test)]
mod tests;
