//! Watches that neither an outage of the API server nor a bad object can end.
//!
//! This is the list-and-watch loop of `kube::runtime::watcher` on top of [`crate::untrusted`].
//! kube's own watcher buffers each page of a list, which can take hundreds of megabytes.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use futures::stream::{self, BoxStream, Stream, StreamExt as _};
use kube::api::{ListParams, WatchParams};
use kube::runtime::WatchStreamExt as _;
use kube::runtime::reflector::store::Writer;
use kube::runtime::watcher::{self, Event};
use kube::{Api, Resource, ResourceExt as _};
use prometheus_client::metrics::gauge::Gauge;
use tokio::time::{sleep, timeout};

use crate::client::{ErrorKind, describe, retry_after};
use crate::untrusted::{RawEvent, RawList, RawWatch, Untrusted, decode};

/// Delay before an interrupted watch restarts. Constant, so that caches are fresh soon after a
/// long outage.
const RESTART_DELAY: Duration = Duration::from_secs(3);
/// Longest wait for the next object or event. The API server ends each watch request after 290 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(295);
/// Interval at which a watch checks whether a missing CRD has been installed.
const MISSING_KIND_POLL: Duration = Duration::from_secs(30);
/// Status code of a resourceVersion that is too old to resume from.
const GONE: u16 = 410;

/// Number of watches in this process that are listing or cannot reach the API server.
pub(crate) static WATCHES_OUT_OF_SYNC: LazyLock<Gauge> = LazyLock::new(Gauge::default);

/// Returns the changes of all objects of a kind that match the selectors in `config`. It retries
/// forever and yields no error, which would make a `Controller` delay all its watches. The client
/// of `api` must not retry.
///
/// Watch only the metadata of custom resources, and read them with
/// [`stored::read`](crate::stored::read).
pub fn resilient_watch<K: Untrusted>(
    api: Api<K>,
    config: watcher::Config,
) -> BoxStream<'static, watcher::Result<Event<K>>> {
    watch_kind(api, config, Crd::Required)
}

/// What it means if the API server does not serve the kind of a watch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Crd {
    /// The watch is out of sync.
    Required,
    /// There are no objects, until the CRD is installed.
    Optional,
}

pub(crate) fn watch_kind<K: Untrusted>(
    api: Api<K>,
    config: watcher::Config,
    crd: Crd,
) -> BoxStream<'static, watcher::Result<Event<K>>> {
    let watcher = Watcher {
        api,
        config,
        crd,
        state: State::Start,
        resource_version: None,
        is_out_of_sync: false,
    };
    let events = stream::unfold(watcher, |mut watcher| async move {
        let event = watcher.next().await;
        Some((Ok(event), watcher))
    });
    events.boxed()
}

/// Keeps a cache up to date, and returns each event only once the cache shows it. Use it instead of
/// `reflect`, which returns the objects of a list before it stores them: kube drops the reconcile
/// of an object that is not in the cache, so one that was created during a relist would get none.
pub fn cached<K>(
    watch: impl Stream<Item = watcher::Result<Event<K>>> + Send + 'static,
    writer: Writer<K>,
) -> BoxStream<'static, watcher::Result<Event<K>>>
where
    K: Resource<DynamicType = ()> + Clone + Send + Sync + 'static,
{
    let store = writer.as_reader();
    watch
        .reflect(writer)
        .flat_map(move |event| match event {
            Ok(Event::Init | Event::InitApply(_)) => stream::empty().boxed(),
            Ok(Event::InitDone) => {
                let mut listed = store.state();
                listed.sort_by_cached_key(|object| (object.namespace(), object.name_any()));
                let events = [Event::Init]
                    .into_iter()
                    .chain(
                        listed
                            .into_iter()
                            .map(Arc::unwrap_or_clone)
                            .map(Event::InitApply),
                    )
                    .chain([Event::InitDone]);
                stream::iter(events.map(Ok)).boxed()
            }
            event => stream::iter([event]).boxed(),
        })
        .boxed()
}

struct Watcher<K> {
    api: Api<K>,
    config: watcher::Config,
    crd: Crd,
    state: State,
    /// Where the watch resumes. `None` until a list has finished.
    resource_version: Option<String>,
    /// Whether this watch is counted in [`WATCHES_OUT_OF_SYNC`].
    is_out_of_sync: bool,
}

enum State {
    /// No request is open.
    Start,
    Listing(Box<RawList>),
    Watching(RawWatch),
    /// The optional CRD is not installed.
    Missing,
}

impl<K: Untrusted> Watcher<K> {
    async fn next(&mut self) -> Event<K> {
        loop {
            let mut delay = RESTART_DELAY;
            let error = match timeout(IDLE_TIMEOUT, self.step()).await {
                Ok(Ok(Some(event))) => return event,
                Ok(Ok(None)) => continue,
                Ok(Err(kube::Error::Api(status))) if status.code == GONE => {
                    self.resource_version = None;
                    status.message
                }
                Ok(Err(kube::Error::Api(status)))
                    if self.crd == Crd::Optional
                        && ErrorKind::from_status(&status) == ErrorKind::NotFound =>
                {
                    self.resource_version = None;
                    if matches!(self.state, State::Listing(_)) {
                        self.state = State::Missing;
                        self.set_out_of_sync(false);
                        return Event::InitDone;
                    }
                    status.message
                }
                Ok(Err(error)) => {
                    if let kube::Error::Api(status) = &error {
                        delay = delay.max(retry_after(status).unwrap_or_default());
                    }
                    describe(&error)
                }
                Err(_) => "the API server has stopped responding".to_owned(),
            };
            let resource = self.api.resource_url();
            tracing::warn!(resource, error, "a watch was interrupted; resuming it");
            self.state = State::Start;
            self.set_out_of_sync(true);
            sleep(delay).await;
        }
    }

    /// Sends one request, or reads one object or event.
    async fn step(&mut self) -> kube::Result<Option<Event<K>>> {
        match &mut self.state {
            State::Start => self.start().await,
            State::Missing => {
                sleep(MISSING_KIND_POLL).await;
                self.start().await
            }
            State::Listing(list) => {
                if let Some(json) = list.next().await? {
                    return Ok(Some(Event::InitApply(decode(&self.api, &json)?)));
                }
                let missing = || kube::Error::Service("the list has no resourceVersion".into());
                self.resource_version = Some(list.resource_version().ok_or_else(missing)?.into());
                self.state = State::Start;
                Ok(Some(Event::InitDone))
            }
            State::Watching(watch) => match watch.next().await? {
                Some(RawEvent::Applied(json)) => Ok(Some(Event::Apply(self.advance(&json)?))),
                Some(RawEvent::Deleted(json)) => Ok(Some(Event::Delete(self.advance(&json)?))),
                Some(RawEvent::Bookmark { resource_version }) => {
                    self.resource_version = Some(resource_version);
                    Ok(None)
                }
                None => {
                    self.state = State::Start;
                    Ok(None)
                }
            },
        }
    }

    /// Resumes the watch, or starts a list if there is nothing to resume from.
    async fn start(&mut self) -> kube::Result<Option<Event<K>>> {
        let label_selector = self.config.label_selector.clone();
        let field_selector = self.config.field_selector.clone();
        let Some(resource_version) = &self.resource_version else {
            let params = ListParams {
                label_selector,
                field_selector,
                ..ListParams::default()
            };
            self.state = State::Listing(Box::new(RawList::new(&self.api, &params)));
            self.set_out_of_sync(true);
            return Ok(Some(Event::Init));
        };
        let params = WatchParams {
            label_selector,
            field_selector,
            ..WatchParams::default()
        };
        self.state = State::Watching(RawWatch::open(&self.api, &params, resource_version).await?);
        self.set_out_of_sync(false);
        Ok(None)
    }

    /// Parses the object of an event, and moves the point of resumption past it.
    fn advance(&mut self, json: &[u8]) -> kube::Result<K> {
        let object = decode(&self.api, json)?;
        self.resource_version = object.resource_version();
        Ok(object)
    }
}

impl<K> Watcher<K> {
    fn set_out_of_sync(&mut self, is_out_of_sync: bool) {
        WATCHES_OUT_OF_SYNC.inc_by(i64::from(is_out_of_sync) - i64::from(self.is_out_of_sync));
        self.is_out_of_sync = is_out_of_sync;
    }
}

impl<K> Drop for Watcher<K> {
    fn drop(&mut self) {
        self.set_out_of_sync(false);
    }
}

#[cfg(test)]
mod tests {
    use fake_apiserver::{ApiServer, Reply};
    use k8s_openapi::api::batch::v1::Job;
    use kube::runtime::controller::Action;
    use kube::runtime::{Controller, reflector};
    use serde_json::json;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn resumes_soon_after_long_outage() {
        let started_at = tokio::time::Instant::now();
        let outage = Duration::from_mins(10);
        let server = ApiServer::start(move |_| {
            let list =
                json!({"kind": "JobList", "metadata": {"resourceVersion": "9"}, "items": []});
            let status = if started_at.elapsed() < outage {
                500
            } else {
                200
            };
            Reply::Json(status, list)
        });
        let api = Api::<Job>::default_namespaced(server.client());
        let mut events = resilient_watch(api, watcher::Config::default());
        let listed = async { while !matches!(events.next().await, Some(Ok(Event::InitDone))) {} };
        tokio::time::timeout(outage + RESTART_DELAY, listed)
            .await
            .unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn resumes_from_last_event_or_relists() {
        let job = |version: &str| {
            let time = "9999-12-31T23:59:59Z";
            json!({"metadata": {"name": "a", "resourceVersion": version,
                "creationTimestamp": time}})
        };
        let bookmark = json!({"metadata": {"resourceVersion": "3"}});
        let mut responses = [
            json!({"metadata": {"resourceVersion": "1"}, "items": [job("1")]}),
            json!({"type": "MODIFIED", "object": job("2")}),
            json!({"type": "BOOKMARK", "object": bookmark}),
            json!({"type": "ERROR", "object": {"code": 500}}),
            json!({"type": "DELETED", "object": job("4")}),
            json!({"type": "ERROR", "object": {"code": 410}}),
            json!({"metadata": {"resourceVersion": "5"}, "items": null}),
        ]
        .into_iter();
        let server = ApiServer::start(move |_| Reply::Json(200, responses.next().unwrap()));
        let api = Api::<Job>::default_namespaced(server.client());
        let events = resilient_watch(api, watcher::Config::default().labels("ours"));
        let name = |event: watcher::Result<Event<Job>>| match event.unwrap() {
            Event::Init => "init",
            Event::InitApply(_) => "listed",
            Event::InitDone => "done",
            Event::Apply(_) => "applied",
            Event::Delete(_) => "deleted",
        };
        let names: Vec<_> = events.take(7).map(name).collect().await;
        assert_eq!(
            names.join(" "),
            "init listed done applied deleted init done"
        );
        assert_eq!(
            server
                .requests()
                .into_iter()
                .map(|call| {
                    assert!(call.query.contains("labelSelector=ours"), "{}", call.query);
                    let version = call.query.split_once("resourceVersion=");
                    version.map_or("-".to_owned(), |(_, rest)| rest[..1].to_owned())
                })
                .collect::<String>(),
            "-12334-"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn optional_kind_is_empty_while_its_crd_is_missing() {
        let missing = || Reply::Json(404, json!({"kind": "Status", "code": 404}));
        let list = json!({"metadata": {"resourceVersion": "1"}, "items": [{"metadata": {}}]});
        // The CRD is installed, and deleted again.
        let mut replies = [missing(), Reply::Json(200, list)].into_iter();
        let server = ApiServer::start(move |_| replies.next().unwrap_or_else(missing));
        let api = Api::<Job>::default_namespaced(server.client());
        let started_at = tokio::time::Instant::now();
        let events = watch_kind(api, watcher::Config::default(), Crd::Optional);
        let name = |event: watcher::Result<Event<Job>>| match event.unwrap() {
            Event::Init => "init".to_owned(),
            Event::InitDone => format!("done@{}", started_at.elapsed().as_secs()),
            _ => "object".to_owned(),
        };
        let names: Vec<_> = events.take(7).map(name).collect().await;
        assert_eq!(
            names.join(" "),
            "init done@0 init object done@30 init done@33"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn object_created_during_relist_is_reconciled() {
        let job = |name: &str| {
            let job = json!({"metadata": {"name": name, "namespace": "shop"}});
            Event::InitApply(serde_json::from_value::<Job>(job).unwrap())
        };
        let list = [Event::Init, job("old"), Event::InitDone];
        let relist = [Event::Init, job("new"), job("old"), Event::InitDone];
        let watch = stream::iter(list.into_iter().chain(relist))
            .then(|event| async {
                sleep(Duration::from_secs(1)).await;
                Ok(event)
            })
            .chain(stream::pending());
        let (store, writer) = reflector::store();
        let reconciles = Controller::for_stream(cached(watch, writer).applied_objects(), store)
            .run(
                |_, _| async { Ok::<_, std::fmt::Error>(Action::await_change()) },
                |_, _, _| Action::await_change(),
                Arc::new(()),
            );
        let names: Vec<String> = reconciles
            .filter_map(|result| async { Some(result.ok()?.0.name) })
            .take_until(sleep(Duration::from_mins(1)))
            .collect()
            .await;
        assert!(names.contains(&"new".to_owned()), "{names:?}");
    }
}
