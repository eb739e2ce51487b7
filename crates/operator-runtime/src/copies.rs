//! Keeps the last known version of large custom resources, so that they are not transferred again.
//!
//! The status of an upgrade of 1,000 nodes has hundreds of kilobytes. Its controller reads it in
//! every reconcile, and almost always gets what it has just written. With a copy, a read asks only
//! for the metadata, and so does the response to a write.
//!
//! A copy is no cache that can lag: it is used only after the API server has named the same UID and
//! resourceVersion in the response to a request. Losing a copy costs one full read.

use std::collections::VecDeque;
use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{DynamicObject, GetParams, Request};
use kube::{Api, Resource};
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::untrusted;

/// Smaller objects get no copy. Their metadata is a large part of them, so a second request after
/// each change would cost more than the copy saves.
const MIN_BYTES: usize = 16 << 10;
/// Size of all copies together. The API server stores objects of up to about 1.5 MiB.
const MAX_BYTES: usize = 4 << 20;

/// The response to a request for the metadata of an object.
#[derive(Deserialize)]
pub(crate) struct Metadata {
    pub(crate) metadata: ObjectMeta,
}

/// Identifies an object by its path.
#[derive(Clone, PartialEq, Eq)]
pub struct Key(String);

impl Key {
    pub(crate) fn new<K: Resource<DynamicType = ()>>(namespace: &str, name: &str) -> Self {
        Self(format!("{}/{name}", K::url_path(&(), Some(namespace))))
    }

    /// Returns the key of the object with this name.
    pub fn in_api(api: &Api<DynamicObject>, name: &str) -> Self {
        Self(format!("{}/{name}", api.resource_url()))
    }
}

/// One version of an object, as the API server has stored it.
pub(crate) struct Snapshot {
    key: Key,
    uid: String,
    resource_version: String,
    /// Text, because a parsed object can take many times its size.
    pub(crate) json: String,
}

impl Snapshot {
    /// Returns `true` if this metadata belongs to the same version of the same object.
    pub(crate) fn matches(&self, metadata: &ObjectMeta) -> bool {
        metadata.uid.as_ref() == Some(&self.uid)
            && metadata.resource_version.as_ref() == Some(&self.resource_version)
    }
}

/// The copies of one process. Clones share them.
#[derive(Clone)]
pub struct Copies {
    oldest_first: Arc<Mutex<VecDeque<Arc<Snapshot>>>>,
    min_bytes: usize,
}

impl Default for Copies {
    fn default() -> Self {
        Self::with_minimum(MIN_BYTES)
    }
}

impl Copies {
    /// Returns a store that keeps no copy of an object with fewer bytes.
    pub fn with_minimum(min_bytes: usize) -> Self {
        Self {
            oldest_first: Arc::default(),
            min_bytes,
        }
    }

    /// Returns the copy of an object if the API server still has that version, and otherwise drops
    /// the copy. Without a copy, this sends no request.
    ///
    /// # Errors
    ///
    /// Fails if the request for the metadata fails, as it does for an object that is gone.
    pub async fn current<T: DeserializeOwned>(
        &self,
        api: &Api<DynamicObject>,
        name: &str,
    ) -> kube::Result<Option<T>> {
        let key = Key::in_api(api, name);
        let Some(copy) = self.get(&key) else {
            return Ok(None);
        };
        let get = Request::new(api.resource_url()).get_metadata(name, &GetParams::default());
        let live: Metadata = untrusted::request(&api.clone().into_client(), get).await?;
        if !copy.matches(&live.metadata) {
            self.forget(&key);
            return Ok(None);
        }
        Ok(serde_json::from_str(&copy.json).ok())
    }

    pub(crate) fn get(&self, key: &Key) -> Option<Arc<Snapshot>> {
        self.oldest_first
            .lock()
            .iter()
            .find(|copy| copy.key == *key)
            .cloned()
    }

    pub(crate) fn forget(&self, key: &Key) {
        self.oldest_first.lock().retain(|copy| copy.key != *key);
    }

    /// Replaces the copy of an object, and drops the oldest copies if they take too much memory.
    pub fn keep(&self, key: Key, object: &Value) {
        let mut json = object.to_string();
        let field = |name: &str| object["metadata"][name].as_str().map(str::to_owned);
        let mut copies = self.oldest_first.lock();
        copies.retain(|copy| copy.key != key);
        if json.len() >= self.min_bytes
            && let Some(uid) = field("uid")
            && let Some(resource_version) = field("resourceVersion")
        {
            json.shrink_to_fit();
            copies.push_back(Arc::new(Snapshot {
                key,
                uid,
                resource_version,
                json,
            }));
        }
        while copies.iter().map(|copy| copy.json.len()).sum::<usize>() > MAX_BYTES {
            copies.pop_front();
        }
    }
}

#[cfg(test)]
mod tests;
