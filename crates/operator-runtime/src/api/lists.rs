//! Lists objects. Each page has its own deadline, because the length of a list depends on the size
//! of the cluster, and not on the health of its API server.

use std::pin::pin;

use futures::{Stream, StreamExt as _, TryStreamExt as _};
use kube::Api;
use kube::api::ListParams;

use super::{Namespaced, Requests, Result};
use crate::untrusted::{self, PAGE_SIZE, Untrusted};

impl Requests {
    /// Lists the matching objects of the whole cluster, or the first `params.limit` of them.
    ///
    /// # Errors
    ///
    /// Fails like [`read_pages`](Self::read_pages).
    pub async fn list<K: Untrusted<DynamicType = ()>>(
        &self,
        params: &ListParams,
    ) -> Result<Vec<K>> {
        let action = format!("list {}", K::plural(&()));
        self.collect(&action, self.stream(params), params).await
    }

    /// Lists the matching objects of a namespace, or the first `params.limit` of them.
    ///
    /// # Errors
    ///
    /// Fails like [`read_pages`](Self::read_pages).
    pub async fn list_in<K: Namespaced + Untrusted>(
        &self,
        namespace: &str,
        params: &ListParams,
    ) -> Result<Vec<K>> {
        let action = format!("list {} in namespace {namespace}", K::plural(&()));
        let objects = self.stream_in(namespace, params);
        self.collect(&action, objects, params).await
    }

    /// Yields the matching objects of the whole cluster one at a time, for lists that are too long
    /// to hold in memory. Consume it with [`read_pages`](Self::read_pages), which adds deadlines.
    pub fn stream<K: Untrusted<DynamicType = ()>>(
        &self,
        params: &ListParams,
    ) -> impl Stream<Item = kube::Result<K>> + Send + use<K> {
        untrusted::stream(&Api::all(self.clients.api.clone()), params)
    }

    /// Like [`stream`](Self::stream), in one namespace.
    pub fn stream_in<K: Namespaced + Untrusted>(
        &self,
        namespace: &str,
        params: &ListParams,
    ) -> impl Stream<Item = kube::Result<K>> + Send + use<K> {
        untrusted::stream(
            &Api::namespaced(self.clients.api.clone(), namespace),
            params,
        )
    }

    /// Calls `visit` with each object of a list. `action` completes "failed to …" in the error.
    ///
    /// # Errors
    ///
    /// Fails like [`read`](Self::read) for each page, and if `visit` fails.
    pub async fn read_pages<K>(
        &self,
        action: &str,
        objects: impl Stream<Item = kube::Result<K>>,
        mut visit: impl FnMut(K) -> kube::Result<()>,
    ) -> Result<()> {
        let mut objects = pin!(objects);
        loop {
            let has_more = async {
                for _ in 0..PAGE_SIZE {
                    let Some(object) = objects.try_next().await? else {
                        return Ok(false);
                    };
                    visit(object)?;
                }
                Ok(true)
            };
            if !self.read(action, has_more).await? {
                return Ok(());
            }
        }
    }

    async fn collect<K>(
        &self,
        action: &str,
        objects: impl Stream<Item = kube::Result<K>>,
        params: &ListParams,
    ) -> Result<Vec<K>> {
        let limit = params.limit.and_then(|limit| usize::try_from(limit).ok());
        let mut all = Vec::new();
        let keep = |object| {
            all.push(object);
            Ok(())
        };
        self.read_pages(action, objects.take(limit.unwrap_or(usize::MAX)), keep)
            .await?;
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use fake_apiserver::{ApiServer, Reply};
    use k8s_openapi::api::core::v1::Pod;
    use serde_json::json;

    use super::*;
    use crate::api::ApiError;

    /// Lists three full pages with a timeout of 30 s. The last page takes `last_seconds`.
    async fn list_slowly(last_seconds: u64) -> Result<usize> {
        let items = vec![json!({"metadata": {"name": "web"}}); 500];
        let server = ApiServer::start(move |call| {
            let (next, seconds) = match call.parameter("continue").as_deref() {
                None => ("second", 20),
                Some("second") => ("third", 20),
                Some(_) => ("", last_seconds),
            };
            let page = json!({"metadata": {"continue": next}, "items": items});
            Reply::Later(Duration::from_secs(seconds), 200, page)
        });
        let requests = Requests::for_tests(server.client(), Duration::from_secs(30));
        let pods = requests.list::<Pod>(&ListParams::default()).await?;
        Ok(pods.len())
    }

    #[tokio::test(start_paused = true)]
    async fn each_page_has_its_own_timeout() {
        assert_eq!(list_slowly(20).await.unwrap(), 1500);
        let late = list_slowly(31).await;
        assert!(matches!(late, Err(ApiError::TimedOut { .. })), "{late:?}");
    }
}
