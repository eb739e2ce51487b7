//! Reads objects that anyone may have written, so that a bad object affects only itself.
//!
//! The API server accepts values that our types cannot represent, such as the time
//! `9999-12-31T23:59:59Z`, and objects of more than a megabyte. `kube::Api` buffers a whole list
//! response and fails on the first such value. A tenant who may create one Pod could therefore
//! break every list and watch that includes the Pod, or exhaust the controller's memory. [`get`],
//! [`list`] and [`stream`] replace those methods, and avoid most failures:
//!
//! - A list is read incrementally, one object at a time.
//! - Only the fields in [`Untrusted::FIELDS`] are parsed. Other fields are `None` or empty.
//! - Times are clamped to the years 1970 to 2999, so date arithmetic cannot overflow.
//!
//! # Unreadable objects
//!
//! An object is *unreadable* if the parsed fields still exceed [`Untrusted::MAX_BYTES`] or do not
//! match their type. Skipping such an object would be dangerous, because controllers act on what is
//! absent: a node without Pods is drained, and may reboot. Instead, the object is logged, counted,
//! and replaced by a *placeholder*. The placeholder has the object's identity, whichever of its
//! labels, annotations, owners, finalizers and `spec.nodeName` can be read, and otherwise its least
//! safe state, which is the state in which a controller is most careful.
//! [`Untrusted::assume_least_safe`] defines that state for each kind.
//!
//! For example, the Pod `shop/db-0` on `worker-1` has a `nodeSelector` with 20,000 keys. A list of
//! Pods returns all other Pods as usual, and a placeholder for `db-0` that is Running on
//! `worker-1`, even if the real Pod has succeeded. The drain of `worker-1` waits for `db-0` to be
//! deleted, while other nodes can still be drained. Likewise, an unreadable PDB covers its whole
//! namespace and allows no eviction, and an unreadable Node is a control-plane node that is down.
//!
//! The following must stay true:
//!
//! - An unreadable object is never left out of a list or a watch, and never makes one fail.
//! - A field that is missing from a placeholder says nothing about the real object. Code that would
//!   do something irreversible because a field is missing must check [`unreadable_reason`] first.
//!   For example, a placeholder for a PVC has no phase, but its volume may hold data.
//! - No error or log line quotes a response body, because the body may contain secrets.
//!
//! The operator's own custom resources are read in full by [`stored`](crate::stored), which returns
//! an unreadable one with the name of the bad field, so that its status can report the problem.

mod decode;
mod fields;
mod kinds;
mod response;

use futures::{Stream, StreamExt as _, TryStreamExt as _};
use kube::api::{GetParams, ListParams};
use kube::core::Request;
use kube::{Api, Client};
use serde::de::DeserializeOwned;

pub use decode::{ANNOTATION_UNREADABLE, Untrusted, unreadable_reason};
pub(crate) use decode::{UNREADABLE_OBJECTS, decode};
pub use fields::Fields;
pub use kinds::{METADATA, PodMounts};
pub use response::RawList;
pub(crate) use response::{PAGE_SIZE, RawEvent, RawWatch};

/// What the methods of [`kube::core::Request`] return.
pub type RequestResult = Result<http::Request<Vec<u8>>, kube::core::request::Error>;

/// Gets an object by name. Returns `None` if it does not exist.
///
/// # Errors
///
/// Fails if the name is invalid, the request fails, or the response is no object. A malformed
/// object is returned in its least safe state.
pub async fn get<K: Untrusted>(api: &Api<K>, name: &str) -> kube::Result<Option<K>> {
    let request = Request::new(api.resource_url());
    let request = if K::metadata_api() {
        request.get_metadata(name, &GetParams::default())
    } else {
        request.get(name, &GetParams::default())
    };
    let request = request.map_err(kube::Error::BuildRequest)?;
    match api.clone().into_client().request_text(request).await {
        Ok(body) => decode(api, body.as_bytes()).map(Some),
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(None),
        Err(error) => Err(error),
    }
}

/// Gets all fields of an object, except for `managedFields`.
///
/// # Errors
///
/// Fails if the object is missing, and like [`request`].
pub async fn get_whole<T: Clone + DeserializeOwned + kube::Resource>(
    api: &Api<T>,
    name: &str,
) -> kube::Result<T> {
    let get = Request::new(api.resource_url()).get(name, &GetParams::default());
    request(&api.clone().into_client(), get).await
}

/// Lists all matching objects, or the first `params.limit` of them.
///
/// # Errors
///
/// Fails if the request for a page fails, or if its response is not a complete list.
pub async fn list<K: Untrusted>(api: &Api<K>, params: &ListParams) -> kube::Result<Vec<K>> {
    let limit = params.limit.and_then(|limit| usize::try_from(limit).ok());
    stream(api, params)
        .take(limit.unwrap_or(usize::MAX))
        .try_collect()
        .await
}

/// Yields all matching objects one at a time, for lists that are too long to hold in memory.
/// `params.limit` is the page size.
pub fn stream<K: Untrusted>(
    api: &Api<K>,
    params: &ListParams,
) -> impl Stream<Item = kube::Result<K>> + Send + use<K> {
    let start = (api.clone(), RawList::new(api, params));
    futures::stream::try_unfold(start, |(api, mut list)| async move {
        let Some(json) = list.next().await? else {
            return Ok(None);
        };
        Ok(Some((decode(&api, &json)?, (api, list))))
    })
}

/// Returns an object as a controller would read it: with only the fields in [`Untrusted::FIELDS`].
/// Tests build their fixtures with it, so that code which reads another field fails them.
///
/// # Errors
///
/// Fails if those fields do not fit the type.
pub fn from_json<K: Untrusted>(object: &serde_json::Value) -> serde_json::Result<K> {
    fields::project(object.to_string().as_bytes(), K::FIELDS, None).and_then(serde_json::from_value)
}

/// Sends a request and parses the whole object in the response, except for `managedFields`.
///
/// # Errors
///
/// Fails like [`send`], and if the response does not fit `T`.
pub async fn request<T: DeserializeOwned>(
    client: &Client,
    request: RequestResult,
) -> kube::Result<T> {
    let request = request.map_err(kube::Error::BuildRequest)?;
    let body = client.request_text(request).await?;
    let object = fields::project(body.as_bytes(), Fields::All, None);
    let object = object.map_err(kube::Error::SerdeError)?;
    serde_json::from_value(object).map_err(kube::Error::SerdeError)
}

/// Sends a write and ignores the object in the response.
///
/// # Errors
///
/// Fails if the request is invalid, the connection fails, or the API server rejects the request.
pub async fn send(client: &Client, request: RequestResult) -> kube::Result<()> {
    let request = request.map_err(kube::Error::BuildRequest)?;
    client.request_text(request).await.map(drop)
}

#[cfg(test)]
mod tests;
