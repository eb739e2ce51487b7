//! Measures the time that the controllers add to an operation: all time in which no Job or Pod of
//! theirs is unfinished, and no node soaks. Preflight Pods do not count as such a wait, because
//! they run ahead, beside the steps of another node.

use std::collections::HashSet;
use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use api_types::names::{ANNOTATION_CLAIMED_BY, LABEL_NODEOP, LABEL_PREFLIGHT};
use api_types::{NodeExt as _, PodExt as _};
use futures::StreamExt as _;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{Config, Event, watcher};
use kube::{Api, Client, Resource, ResourceExt as _};
use serde::de::DeserializeOwned;

/// Clones share the state.
#[derive(Clone, Default)]
pub(crate) struct Waits(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The UIDs of the objects that the controllers wait for.
    awaited: HashSet<Option<String>>,
    added: Duration,
    updated: Option<Instant>,
}

impl Waits {
    /// Follows the cluster until this future is dropped.
    pub(crate) async fn follow(self, client: Client) {
        let own_pods = Config::default().labels(&format!("{LABEL_NODEOP},!{LABEL_PREFLIGHT}"));
        let is_running = |job: &Job| {
            let conditions = job
                .status
                .as_ref()
                .and_then(|status| status.conditions.as_ref());
            !conditions
                .into_iter()
                .flatten()
                .any(|condition| matches!(&*condition.type_, "Complete" | "Failed"))
        };
        let is_soaking = |node: &Node| {
            node.annotations().contains_key(ANNOTATION_CLAIMED_BY) && !node.is_cordoned()
        };
        tokio::join!(
            self.watch(&client, own_pods, |pod: &Pod| !pod.is_terminal()),
            self.watch(&client, Config::default(), is_running),
            self.watch(&client, Config::default(), is_soaking),
        );
    }

    /// Returns the time that was added so far.
    pub(crate) fn added(&self) -> Duration {
        self.advance().added
    }

    async fn watch<K>(&self, client: &Client, config: Config, is_awaited: impl Fn(&K) -> bool)
    where
        K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + 'static,
    {
        let mut events = watcher(Api::<K>::all(client.clone()), config)
            .default_backoff()
            .boxed();
        while let Some(event) = events.next().await {
            match event {
                Ok(Event::Apply(object) | Event::InitApply(object)) if is_awaited(&object) => {
                    self.advance().awaited.insert(object.uid());
                }
                Ok(Event::Apply(object) | Event::InitApply(object) | Event::Delete(object)) => {
                    self.advance().awaited.remove(&object.uid());
                }
                // After an interruption, the watch lists the objects that still exist.
                Ok(Event::Init | Event::InitDone) | Err(_) => {}
            }
        }
    }

    /// Accounts for the time since the last call.
    fn advance(&self) -> MutexGuard<'_, State> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(updated) = state.updated.replace(Instant::now())
            && state.awaited.is_empty()
        {
            state.added += updated.elapsed();
        }
        state
    }
}
