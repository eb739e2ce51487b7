//! Leader election with a Lease, based only on the local clock. docs/decisions/running.md explains
//! why two leaders are never active at the same time.

use std::time::Duration;

use futures::future::{try_join, try_join_all};
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams, PostParams, Request};
use kube::{Api, Client};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::admin::Readiness;
use crate::client::{ApiError, deadline};
use crate::metrics::Metrics;
use crate::untrusted;

/// The term of a process without competitors, which is longer than any process runs.
const FOREVER: Duration = Duration::from_secs(1 << 32);

/// How long the leader may write after sending a renewal. The rest of the Lease's duration is the
/// margin for writes in flight and for clocks that run at different rates.
fn renew_deadline(lease_duration: Duration) -> Duration {
    lease_duration * 3 / 4
}

/// Time between two renewals, which leaves half of the renew deadline for retries.
fn renew_interval(lease_duration: Duration) -> Duration {
    renew_deadline(lease_duration) / 2
}

/// Time between two attempts of a standby, or of a leader whose renewal has failed.
fn retry_period(lease_duration: Duration) -> Duration {
    lease_duration / 24
}

/// Deadline of one Lease request, so that a renewal that hangs can be retried in time.
pub(crate) fn request_timeout(lease_duration: Duration) -> Duration {
    lease_duration / 5
}

/// Shows whether this process leads. Clones share the state.
#[derive(Clone, Debug)]
pub struct Leadership(pub(crate) watch::Receiver<Option<Instant>>);

impl Leadership {
    /// Returns the state of a process without competitors, which always leads.
    pub fn always() -> Self {
        Self(watch::channel(Some(Instant::now() + FOREVER)).1)
    }

    /// Resolves once this process leads. Await it before the first write.
    pub async fn acquired(&self) {
        if self.0.clone().wait_for(Option::is_some).await.is_err() {
            // The election is over, so this process will never lead.
            std::future::pending::<()>().await;
        }
    }

    /// Returns `true` if this process is the leader and its term has not expired.
    pub fn is_leading(&self) -> bool {
        self.0.borrow().is_some_and(|end| Instant::now() < end)
    }
}

/// A Lease as this process has last read it.
pub(crate) struct ObservedLease {
    api: Api<Lease>,
    /// Namespace and name.
    path: String,
    name: String,
    /// Deadline of each request.
    limit: Duration,
    /// The resourceVersion, or `None` if the Lease does not exist.
    version: Option<u64>,
    spec: LeaseSpec,
    /// The time until which the Lease's holder may consider itself the leader.
    held_until: Option<Instant>,
}

impl ObservedLease {
    /// Returns a Lease that was not read yet. `client` must not retry.
    pub(crate) fn new(client: Client, namespace: &str, name: &str, limit: Duration) -> Self {
        Self {
            api: Api::namespaced(client, namespace),
            path: format!("{namespace}/{name}"),
            name: name.to_owned(),
            limit,
            version: None,
            spec: LeaseSpec::default(),
            held_until: None,
        }
    }

    /// Reads the Lease. If it has changed since the last read, its holder may be the leader for a
    /// full Lease duration from now.
    async fn read(&mut self) -> Result<(), ApiError> {
        let found = self
            .request("read", untrusted::get(&self.api, &self.name))
            .await?;
        let spec = found.as_ref().and_then(|lease| lease.spec.clone());
        let spec = spec.unwrap_or_default();
        if spec != self.spec {
            // The holder of a deleted Lease continues to lead, so the last known spec still
            // applies.
            let is_deleted = found.is_none() && self.is_held();
            let last = if is_deleted { &self.spec } else { &spec };
            let seconds = last.lease_duration_seconds.unwrap_or(15).unsigned_abs();
            let until = Instant::now() + Duration::from_secs(seconds.into());
            self.held_until = (!holder(last).is_empty()).then_some(until);
            self.spec = spec;
        }
        let version = found.and_then(|lease| lease.metadata.resource_version);
        self.version = version.and_then(|version| version.parse().ok());
        Ok(())
    }

    /// Writes the Lease, unless it has changed since it was read.
    async fn write(&self, spec: &LeaseSpec) -> Result<(), ApiError> {
        let client = self.api.clone().into_client();
        let resource = Request::new(self.api.resource_url());
        let (verb, request) = if let Some(version) = self.version {
            // A PUT would drop fields that our type does not know.
            let metadata = json!({"resourceVersion": version.to_string()});
            let patch = Patch::Merge(json!({"metadata": metadata, "spec": spec}));
            let params = PatchParams::default();
            ("renew", resource.patch(&self.name, &params, &patch))
        } else {
            let mut lease = Lease::default();
            lease.metadata.name = Some(self.name.clone());
            lease.spec = Some(spec.clone());
            let body = json!(lease).to_string().into_bytes();
            ("create", resource.create(&PostParams::default(), body))
        };
        self.request(verb, untrusted::send(&client, request)).await
    }

    async fn request<T>(
        &self,
        verb: &str,
        request: impl Future<Output = kube::Result<T>>,
    ) -> Result<T, ApiError> {
        deadline(self.limit, format!("{verb} lease {}", self.path), request).await
    }

    fn is_held(&self) -> bool {
        self.held_until.is_some_and(|until| Instant::now() < until)
    }
}

/// Returns the holder of a Lease, or an empty string.
fn holder(spec: &LeaseSpec) -> &str {
    spec.holder_identity.as_deref().unwrap_or_default()
}

/// Acquires and renews the Lease of a controller.
pub(crate) struct LeaseHolder {
    /// The Lease of the controller.
    pub(crate) own: ObservedLease,
    /// The Leases of other operators. While any of them is held, this process does not lead.
    pub(crate) others: Vec<ObservedLease>,
    pub(crate) identity: String,
    /// After this time without a renewal, another process may take the Lease.
    pub(crate) duration: Duration,
    pub(crate) readiness: Readiness,
    pub(crate) metrics: Metrics,
    /// End of the term, if this process leads.
    pub(crate) leads_until: watch::Sender<Option<Instant>>,
}

/// The outcome of an attempt to acquire or renew the Lease.
enum Attempt {
    Accepted,
    /// Another client holds a Lease; the string describes it.
    HeldByOther(String),
    /// The API server was restored from a backup. No watch reports this, so all caches are wrong.
    Restored,
}

impl LeaseHolder {
    /// Acquires the Lease and renews it until it is lost. Returns the reason.
    pub(crate) async fn hold(&mut self) -> String {
        let mut last_description = String::new();
        let loss = loop {
            let started = Instant::now();
            let end = self.end();
            // The timeout ends the term on time even if a request is still pending.
            let attempt = match end {
                Some(end) => timeout_at(end, self.try_acquire()).await,
                None => Ok(self.try_acquire().await),
            };
            let delay = match attempt {
                Ok(Ok(Attempt::Accepted)) => renew_interval(self.duration),
                Ok(Ok(Attempt::HeldByOther(description))) if end.is_none() => {
                    if description != last_description {
                        tracing::info!("standing by: {description}");
                        last_description = description;
                    }
                    retry_period(self.duration)
                }
                Ok(Err(error)) => {
                    tracing::warn!(%error, "leader election: a Lease request failed; retrying");
                    // A leader does not give up its term for a delay that outlasts it.
                    let requested = error.retry_after().map(|delay| started.elapsed() + delay);
                    requested
                        .filter(|delay| end.is_none_or(|end| started + *delay < end))
                        .unwrap_or_default()
                        .max(retry_period(self.duration))
                }
                Ok(Ok(Attempt::HeldByOther(description))) => break description,
                Ok(Ok(Attempt::Restored)) => {
                    break "the API server was restored from a backup".to_owned();
                }
                Err(_) => break "the API server has accepted no renewal in time".to_owned(),
            };
            let next = started + delay;
            sleep_until(self.end().map_or(next, |end| next.min(end))).await;
        };
        self.lead_until(None);
        loss
    }

    /// Releases the Lease, so that the next leader need not wait. Call it after the last write.
    pub(crate) async fn release(mut self) {
        // Read the Lease again, because an interrupted renewal may have changed it.
        if self.end().is_none() || self.own.read().await.is_err() || !self.is_own() {
            return;
        }
        self.lead_until(None);
        let mut spec = self.own.spec.clone();
        spec.holder_identity = Some(String::new());
        if let Err(error) = self.own.write(&spec).await {
            tracing::warn!(%error, "failed to release the lease, which now has to expire");
        }
    }

    /// Reads all Leases, and writes this controller's if no other client holds any of them.
    async fn try_acquire(&mut self) -> Result<Attempt, ApiError> {
        let last_version = self.own.version;
        // Read them concurrently, because the renewal waits for the responses.
        let others = try_join_all(self.others.iter_mut().map(ObservedLease::read));
        try_join(self.own.read(), others).await?;
        self.readiness.reached("api-server");
        if self.own.version.is_some() && self.own.version < last_version {
            return Ok(Attempt::Restored);
        }
        if let Some(other) = self.others.iter().find(|other| other.is_held()) {
            return Ok(Attempt::HeldByOther(format!(
                "another operator for the same objects holds the lease {}; stop one of the two",
                other.path
            )));
        }
        let leads = self.end().is_some();
        let is_own = self.is_own();
        let before = &self.own.spec;
        let exists = self.own.version.is_some();
        let is_held = if leads { exists } else { self.own.is_held() };
        if is_held && !is_own {
            let text = format!("another process holds the lease: {:?}", holder(before));
            return Ok(Attempt::HeldByOther(text));
        }

        let now = Some(MicroTime(Timestamp::now()));
        let acquired_at = if is_own {
            before.acquire_time.clone()
        } else {
            None
        };
        let transitions = before.lease_transitions.unwrap_or(0);
        let spec = LeaseSpec {
            holder_identity: Some(self.identity.clone()),
            lease_duration_seconds: i32::try_from(self.duration.as_secs()).ok(),
            acquire_time: acquired_at.or(now.clone()),
            renew_time: now,
            lease_transitions: Some(transitions.saturating_add((exists && !is_own).into())),
            ..before.clone()
        };
        let sent_at = Instant::now();
        self.own.write(&spec).await?;
        self.lead_until(Some(sent_at + renew_deadline(self.duration)));
        if !leads {
            tracing::info!(identity = self.identity, "acquired leadership");
        }
        Ok(Attempt::Accepted)
    }

    /// Returns `true` if the Lease names this process, or an earlier process with the same
    /// identity.
    fn is_own(&self) -> bool {
        holder(&self.own.spec) == self.identity
    }

    /// Returns the end of the term, if this process leads.
    fn end(&self) -> Option<Instant> {
        *self.leads_until.borrow()
    }

    fn lead_until(&self, end: Option<Instant>) {
        let has_led = self.leads_until.send_replace(end).is_some();
        if has_led != end.is_some() {
            self.metrics.leading.set(end.is_some().into());
            self.metrics.transitions.inc();
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
