//! Shares the lists that the API server cannot narrow to one node: the PodDisruptionBudgets (PDBs)
//! of a namespace, and the VolumeAttachments of the cluster.
//!
//! The nodes of one pass share a list. Later passes may use a long list as an index. Suppose that a
//! namespace has 2,000 PDBs, and one of them blocks a drain. Each poll of that drain finds the name
//! of this PDB in the index, and reads only this PDB from the API server.
//!
//! # What must stay true
//!
//! - Every object that a caller gets was read in the caller's pass.
//! - An index misses the objects that were created or retargeted since its list. So its result is
//!   [`Coverage::Provisional`], which may prolong a wait, but must never end one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::StreamExt as _;
use futures::stream::BoxStream;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::api::storage::v1::VolumeAttachment;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use kube::api::ListParams;
use operator_runtime::api::{ApiError, Requests, Result};
use operator_runtime::untrusted::Untrusted;
use parking_lot::Mutex;
use serde::Serialize;

use crate::state::label_query::LabelQuery;

/// Time for which a list serves as an index.
const MAX_AGE: SignedDuration = SignedDuration::from_mins(5);
/// Limit of the lists of one kind together.
const MAX_BYTES: usize = 8 << 20;
/// Estimated memory of a list, and of an entry without its JSON.
const OVERHEAD_BYTES: usize = 350;
/// A request costs about as much as this many objects in a list, so a short list is no index.
const OBJECTS_PER_REQUEST: usize = 16;

/// A kind of which the API server cannot list the objects that concern one node.
pub(crate) trait Listed: Untrusted<DynamicType = ()> + Serialize {
    /// What shows whether an object may concern a node.
    type Key: Send + Sync;
    /// A longer list is not shared, so that one tenant cannot take the room of all others.
    const MAX_LIST_BYTES: usize;

    fn key(&self) -> Self::Key;

    fn stream(query: &Query<'_>, params: &ListParams) -> BoxStream<'static, kube::Result<Self>>;
}

impl Listed for PodDisruptionBudget {
    type Key = LabelQuery;
    const MAX_LIST_BYTES: usize = MAX_BYTES / 2;

    fn key(&self) -> LabelQuery {
        self.spec
            .as_ref()
            .and_then(|spec| spec.selector.as_ref())
            .map_or_default(LabelQuery::from_selector)
    }

    fn stream(query: &Query<'_>, params: &ListParams) -> BoxStream<'static, kube::Result<Self>> {
        query.requests.stream_in(query.namespace, params).boxed()
    }
}

impl Listed for VolumeAttachment {
    /// The name of the node.
    type Key = String;
    const MAX_LIST_BYTES: usize = MAX_BYTES;

    fn key(&self) -> String {
        self.spec.node_name.clone()
    }

    fn stream(query: &Query<'_>, params: &ListParams) -> BoxStream<'static, kube::Result<Self>> {
        query.requests.stream(params).boxed()
    }
}

/// Orders passes and lists. A clock could give two of them the same time.
fn next_serial() -> u64 {
    static SERIAL: AtomicU64 = AtomicU64::new(0);
    SERIAL.fetch_add(1, Ordering::Relaxed)
}

/// One pass over an operation.
#[derive(Debug)]
pub(crate) struct Pass {
    serial: u64,
    /// Held during a list, so that the other nodes of the pass wait for its result.
    listing: tokio::sync::Mutex<()>,
}

impl Pass {
    pub(crate) fn start() -> Self {
        Self {
            serial: next_serial(),
            listing: tokio::sync::Mutex::default(),
        }
    }
}

/// Which lists may answer a query.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Freshness {
    /// Only a list that has started in this pass.
    Live,
    /// Also an index, unless its list has started before this time.
    Since(Timestamp),
    /// Also any index.
    Recent,
}

/// Whether a query has found all matching objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Coverage {
    Complete,
    Provisional,
}

pub(crate) struct Query<'a> {
    pub requests: &'a Requests,
    pub pass: &'a Pass,
    /// Empty for a kind without namespaces.
    pub namespace: &'a str,
    pub freshness: Freshness,
}

/// The latest list of one kind in each namespace.
pub(crate) struct Listings<K: Listed>(Mutex<BTreeMap<String, Arc<Listing<K>>>>);

struct Listing<K: Listed> {
    serial: u64,
    started: Timestamp,
    bytes: usize,
    entries: Vec<Entry<K>>,
}

struct Entry<K: Listed> {
    name: String,
    key: K::Key,
    /// The parsed object would take several times the memory.
    json: Box<[u8]>,
}

impl<K: Listed> Default for Listings<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Listed> Listings<K> {
    /// Calls `visit` with each object whose key `matches`.
    pub(crate) async fn visit(
        &self,
        query: &Query<'_>,
        matches: impl Fn(&K::Key) -> bool,
        mut visit: impl FnMut(K) -> kube::Result<()>,
    ) -> Result<Coverage> {
        let action = format!("list {}", K::plural(&()));
        let listing_guard = query.pass.listing.lock().await;
        let known = self.0.lock().get(query.namespace).cloned();
        if let Some(listing) = known {
            let matching: Vec<&Entry<K>> = listing
                .entries
                .iter()
                .filter(|entry| matches(&entry.key))
                .collect();
            if listing.serial > query.pass.serial {
                for entry in matching {
                    serde_json::from_slice(&entry.json)
                        .map_err(kube::Error::SerdeError)
                        .and_then(&mut visit)
                        .map_err(|source| ApiError::Failed {
                            what: action.clone(),
                            source: Arc::new(source),
                        })?;
                }
                return Ok(Coverage::Complete);
            }
            if listing.is_index_for(query, matching.len()) {
                drop(listing_guard);
                for entry in matching {
                    // Unlike a `get`, this needs no further RBAC permission.
                    let by_name = format!("metadata.name={}", entry.name);
                    let object = K::stream(query, &ListParams::default().fields(&by_name));
                    let visit_matching = |object: K| {
                        if matches(&object.key()) {
                            visit(object)?;
                        }
                        Ok(())
                    };
                    let requests = query.requests;
                    requests.read_pages(&action, object, visit_matching).await?;
                }
                return Ok(Coverage::Provisional);
            }
        }

        self.forget(query.namespace);
        let mut listing = Listing::new(query.requests.now());
        let add = |object: K| {
            if matches(&object.key()) {
                visit(object.clone())?;
            }
            listing.add(&object).map_err(kube::Error::SerdeError)
        };
        let objects = K::stream(query, &ListParams::default());
        query.requests.read_pages(&action, objects, add).await?;
        self.store(query.namespace, listing);
        Ok(Coverage::Complete)
    }

    /// Keeps a complete list if it fits, at the expense of the oldest ones.
    fn store(&self, namespace: &str, listing: Listing<K>) {
        if listing.bytes > K::MAX_LIST_BYTES {
            return;
        }
        let mut lists = self.0.lock();
        lists.insert(namespace.to_owned(), Arc::new(listing));
        while lists.values().map(|list| list.bytes).sum::<usize>() > MAX_BYTES {
            let oldest = lists.values().map(|list| list.serial).min();
            lists.retain(|_, list| Some(list.serial) != oldest);
        }
    }

    /// Makes the next query list the namespace again.
    pub(crate) fn forget(&self, namespace: &str) {
        self.0.lock().remove(namespace);
    }

    /// Frees the lists that are too old for an index.
    pub(crate) fn forget_old(&self, now: Timestamp) {
        self.0.lock().retain(|_, list| !list.is_old(now));
    }
}

impl<K: Listed> Listing<K> {
    fn new(now: Timestamp) -> Self {
        Self {
            serial: next_serial(),
            started: now,
            bytes: OVERHEAD_BYTES,
            entries: Vec::new(),
        }
    }

    fn add(&mut self, object: &K) -> serde_json::Result<()> {
        if self.bytes > K::MAX_LIST_BYTES {
            self.entries = Vec::new();
            return Ok(());
        }
        let json = serde_json::to_vec(object)?.into_boxed_slice();
        self.bytes += json.len() + OVERHEAD_BYTES;
        self.entries.push(Entry {
            name: object.name_any(),
            key: object.key(),
            json,
        });
        Ok(())
    }

    /// The clock may have jumped in either direction.
    fn is_old(&self, now: Timestamp) -> bool {
        now.duration_since(self.started).abs() >= MAX_AGE
    }

    /// Returns `true` if the query should read its `matching` objects by name.
    fn is_index_for(&self, query: &Query<'_>, matching: usize) -> bool {
        let is_allowed = match query.freshness {
            Freshness::Live => false,
            Freshness::Since(time) => self.started >= time,
            Freshness::Recent => true,
        };
        is_allowed
            && !self.is_old(query.requests.now())
            && (matching + 1) * OBJECTS_PER_REQUEST < self.entries.len()
    }
}
