//! Restricts a controller to some namespaces. The controller still watches the whole cluster, and
//! ignores the objects in other namespaces. With one watch per namespace, deleting a namespace and
//! its Roles would make that watch fail, and stall the caches of all the others.

use std::future::ready;

use clap::Args;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use kube::runtime::reflector;
use kube::runtime::watcher::{self, Event};
use kube::runtime::{Controller, WatchStreamExt as _};
use kube::{Api, Client};

use crate::api::Namespaced;
use crate::untrusted::Untrusted;
use crate::watch::{Crd, cached, watch_kind};

/// The namespaces in which a controller works; flatten it into the controller's own arguments.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Runtime")]
pub struct Namespaces {
    /// Work only on objects in this namespace. Repeat the flag or separate several by commas. If
    /// not set: all namespaces.
    #[arg(
        long = "watch-namespace",
        env = "WATCH_NAMESPACES",
        value_delimiter = ','
    )]
    pub watch_namespaces: Vec<String>,
}

impl Namespaces {
    /// Returns the changes of all objects of a kind in these namespaces, see
    /// [`resilient_watch`](crate::watch::resilient_watch).
    pub fn watch<K: Namespaced + Untrusted>(
        &self,
        client: &Client,
        config: &watcher::Config,
    ) -> BoxStream<'static, watcher::Result<Event<K>>> {
        self.watch_kind(client, config, Crd::Required)
    }

    fn watch_kind<K: Namespaced + Untrusted>(
        &self,
        client: &Client,
        config: &watcher::Config,
        crd: Crd,
    ) -> BoxStream<'static, watcher::Result<Event<K>>> {
        let mut names = self.watch_namespaces.clone();
        names.retain(|name| !name.is_empty());
        let is_watched = move |event: &watcher::Result<Event<K>>| match event {
            Ok(Event::InitApply(object) | Event::Apply(object) | Event::Delete(object)) => {
                let namespace = object.meta().namespace.as_ref();
                names.is_empty() || namespace.is_some_and(|namespace| names.contains(namespace))
            }
            Ok(Event::Init | Event::InitDone) | Err(_) => true,
        };
        watch_kind(Api::all(client.clone()), config.clone(), crd)
            .filter(move |event| ready(is_watched(event)))
            .boxed()
    }

    /// Returns a controller for the objects of a kind in these namespaces.
    pub fn controller<K: Namespaced + Untrusted + Sync>(&self, client: &Client) -> Controller<K> {
        controller_for(self.watch(client, &watcher::Config::default()))
    }

    /// Like [`controller`](Self::controller), for a kind that has no objects while its CRD is
    /// missing.
    pub fn optional_controller<K: Namespaced + Untrusted + Sync>(
        &self,
        client: &Client,
    ) -> Controller<K> {
        controller_for(self.watch_kind(client, &watcher::Config::default(), Crd::Optional))
    }
}

fn controller_for<K: Namespaced + Untrusted + Sync>(
    changes: BoxStream<'static, watcher::Result<Event<K>>>,
) -> Controller<K> {
    let (store, writer) = reflector::store::<K>();
    Controller::for_stream(cached(changes, writer).applied_objects(), store)
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use fake_apiserver::{ApiServer, Reply};
    use futures::TryStreamExt as _;
    use k8s_openapi::api::batch::v1::Job;
    use kube::ResourceExt as _;
    use serde_json::json;

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        namespaces: Namespaces,
    }

    #[tokio::test(start_paused = true)]
    async fn watch_filters_by_namespace() {
        let jobs = ["a", "b", "c", "d"]
            .map(|namespace| json!({"metadata": {"name": "job", "namespace": namespace}}));
        let list = json!({"metadata": {"resourceVersion": "9"}, "items": jobs});
        for (flags, shown) in [
            (&["x"][..], "abcd"),
            (
                &["x", "--watch-namespace=a,b", "--watch-namespace=d"],
                "abd",
            ),
        ] {
            let list = list.clone();
            let server = ApiServer::start(move |_| Reply::Json(200, list.clone()));
            let namespaces = Command::parse_from(flags).namespaces;
            let changes = namespaces.watch::<Job>(&server.client(), &watcher::Config::default());
            let events: Vec<Event<Job>> =
                changes.take(shown.len() + 2).try_collect().await.unwrap();
            assert_eq!(
                events
                    .iter()
                    .filter_map(|event| match event {
                        Event::InitApply(job) => job.namespace(),
                        _ => None,
                    })
                    .collect::<String>(),
                shown
            );
        }
    }
}
