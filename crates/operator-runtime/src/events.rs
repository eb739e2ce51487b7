//! Sends Events from a bounded queue, and aggregates repeated Events into a series.
//!
//! Events are best effort: a full queue, a failed request or a crash loses them. An Event's name
//! follows from its content, so a repeat is recognized even after a restart.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::events::v1::Event;
use kube::api::{Patch, PatchParams, PostParams};
use kube::core::Request;
use kube::{Client, Resource as _, ResourceExt as _};
use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::client::{ApiError, ErrorKind, deadline};
use crate::metrics::Counters;
use crate::untrusted;

/// Maximum number of Events that wait to be sent. Further ones are dropped.
const MAX_QUEUED: usize = 2000;
/// Maximum number of requests in flight.
const MAX_WORKERS: usize = 4;
/// Maximum number of Events whose repeats are counted.
const MAX_SERIES: usize = 4096;
/// Shortest time between two updates of one series. Repeats in between are added to the next one.
const SERIES_UPDATE_INTERVAL: Duration = Duration::from_mins(1);

/// Selects when [`EventRecorder::record`] returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// Immediately, so that Events never delay a reconcile.
    Background,
    /// After the Event was sent, so that tests see their requests in a fixed order.
    Awaited,
}

/// Publishes the Events of one controller. Clones share the queue.
#[derive(Clone)]
pub struct EventRecorder {
    client: Client,
    timeout: Duration,
    delivery: Delivery,
    outcomes: Counters,
    state: Arc<Mutex<State>>,
    /// Number of tasks that are sending Events. Changed only while `state` is locked.
    workers: watch::Sender<usize>,
}

#[derive(Default)]
struct State {
    /// Each Event with the number of its occurrences so far.
    queue: VecDeque<(Event, i32)>,
    /// The series of repeated Events, by Event name.
    series: HashMap<String, Series>,
}

struct Series {
    count: i32,
    last_queued: Instant,
}

impl EventRecorder {
    /// Returns a recorder that counts its Events in `outcomes`. `timeout` applies to each request.
    pub fn new(client: Client, timeout: Duration, delivery: Delivery, outcomes: Counters) -> Self {
        Self {
            client,
            timeout,
            delivery,
            outcomes,
            state: Arc::default(),
            workers: watch::Sender::new(0),
        }
    }

    /// Publishes an Event, or counts it as a repeat of the Event with the same name.
    pub(crate) async fn record(&self, event: Event) {
        let occurrences = self.state.lock().count_occurrence(event.name_any());
        match (occurrences, self.delivery) {
            (None, _) => self.count("repeated"),
            (Some(occurrences), Delivery::Background) => self.enqueue(event, occurrences),
            (Some(occurrences), Delivery::Awaited) => self.send(event, occurrences).await,
        }
    }

    /// Waits until the queue is empty and no request is in flight.
    pub(crate) async fn flush(&self) {
        let mut workers = self.workers.subscribe();
        // It cannot fail, because `self` holds a sender.
        drop(workers.wait_for(|count| *count == 0).await);
    }

    fn enqueue(&self, event: Event, occurrences: i32) {
        let mut state = self.state.lock();
        if state.queue.len() >= MAX_QUEUED {
            state.series.remove(&event.name_any());
            return self.count("failed");
        }
        state.queue.push_back((event, occurrences));
        if *self.workers.borrow() < MAX_WORKERS {
            self.workers.send_modify(|count| *count += 1);
            tokio::spawn(self.clone().work());
        }
    }

    async fn work(self) {
        while let Some((event, occurrences)) = self.next_or_retire() {
            self.send(event, occurrences).await;
        }
    }

    fn next_or_retire(&self) -> Option<(Event, i32)> {
        let mut state = self.state.lock();
        let next = state.queue.pop_front();
        if next.is_none() {
            self.workers.send_modify(|count| *count -= 1);
        }
        next
    }

    async fn send(&self, event: Event, occurrences: i32) {
        match self.create_or_update(&event, occurrences).await {
            Ok(outcome) => self.count(outcome),
            Err(error) => {
                let Event { reason, note, .. } = event;
                tracing::warn!(%error, reason, note, "failed to publish an event");
                self.count("failed");
            }
        }
    }

    /// Creates the Event or updates its series. Returns the value for the metric's label `outcome`.
    async fn create_or_update(
        &self,
        event: &Event,
        occurrences: i32,
    ) -> Result<&'static str, ApiError> {
        let resource = Request::new(Event::url_path(&(), event.metadata.namespace.as_deref()));
        // After a restart, the first occurrence may repeat an Event of the previous process. The
        // count is then 2, which is the minimum for a series.
        let series = json!({"count": occurrences.max(2), "lastObservedTime": event.event_time});
        let patch = Patch::Merge(json!({"series": series}));
        let update = || resource.patch(&event.name_any(), &PatchParams::default(), &patch);
        if occurrences > 1 {
            match self.request(update()).await {
                // The Event has expired.
                Err(error) if error.is(ErrorKind::NotFound) => {}
                updated => return updated.map(|()| "repeated"),
            }
        }
        let body = json!(event).to_string().into_bytes();
        let create = resource.create(&PostParams::default(), body);
        match self.request(create).await {
            Err(error) if error.is(ErrorKind::Conflict) => {
                self.request(update()).await.map(|()| "repeated")
            }
            created => created.map(|()| "created"),
        }
    }

    async fn request(&self, request: untrusted::RequestResult) -> Result<(), ApiError> {
        let request = untrusted::send(&self.client, request);
        deadline(self.timeout, "publish an event", request).await
    }

    fn count(&self, outcome: &'static str) {
        self.outcomes.get_or_create(&[("outcome", outcome)]).inc();
    }
}

impl State {
    /// Returns the number of occurrences to send, or `None` if the series was updated recently.
    fn count_occurrence(&mut self, name: String) -> Option<i32> {
        if self.series.len() >= MAX_SERIES && !self.series.contains_key(&name) {
            // A forgotten series restarts at 2.
            self.series.clear();
        }
        let now = Instant::now();
        let series = self.series.entry(name).or_insert(Series {
            count: 0,
            last_queued: now,
        });
        series.count = series.count.saturating_add(1);
        if series.count > 2 && now < series.last_queued + SERIES_UPDATE_INTERVAL {
            return None;
        }
        series.last_queued = now;
        Some(series.count)
    }
}

#[cfg(test)]
mod tests {
    use fake_apiserver::{ApiServer, Objects, Reply};

    use super::*;

    const PATH: &str = "/apis/events.k8s.io/v1/namespaces/team/events/a";

    fn recorder(server: &ApiServer) -> EventRecorder {
        let timeout = Duration::from_secs(30);
        EventRecorder::new(
            server.client(),
            timeout,
            Delivery::Background,
            Counters::default(),
        )
    }

    fn event(name: &str) -> Event {
        serde_json::from_value(json!({"metadata": {"name": name, "namespace": "team"}})).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn repeats_become_series() {
        let objects = Arc::new(std::sync::Mutex::new(Objects::default()));
        let server = ApiServer::with(&objects);
        let count = || objects.lock().unwrap().get(PATH).unwrap()["series"]["count"].as_i64();
        let repeat = async |recorder: &EventRecorder| {
            recorder.record(event("a")).await;
            recorder.flush().await;
        };
        let first = recorder(&server);
        for _ in 0..10 {
            repeat(&first).await;
        }
        assert_eq!((count(), server.requests().len()), (Some(2), 2));
        tokio::time::advance(SERIES_UPDATE_INTERVAL).await;
        repeat(&first).await;
        assert_eq!((count(), server.requests().len()), (Some(11), 3));

        objects.lock().unwrap().objects.clear();
        tokio::time::advance(SERIES_UPDATE_INTERVAL).await;
        repeat(&first).await;
        assert_eq!(count(), None, "an expired Event is created again");
        repeat(&recorder(&server)).await;
        assert_eq!(count(), Some(2), "a new process continues the Event");
    }

    #[tokio::test(start_paused = true)]
    async fn unresponsive_server_blocks_nothing_and_queue_is_bounded() {
        let server = ApiServer::start(|_| Reply::Never);
        let recorder = recorder(&server);
        let start = Instant::now();
        for index in 0..MAX_QUEUED + 10 {
            recorder.record(event(&index.to_string())).await;
        }
        assert_eq!(start.elapsed(), Duration::ZERO);
        let failed = recorder.outcomes.get_or_create(&[("outcome", "failed")]);
        assert_eq!(failed.get(), 10);
        drop(failed);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(server.requests().len(), MAX_WORKERS);
    }
}
