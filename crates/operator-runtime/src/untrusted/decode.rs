//! Turns the JSON of one object into its type, or into a placeholder if that is impossible.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use kube::{Api, Resource, ResourceExt as _};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::fields::{Fields, fields, project};

/// Annotation that marks a placeholder. The API server rejects this key, so it cannot be forged.
pub const ANNOTATION_UNREADABLE: &str = "(unreadable)";
/// Fields that every placeholder has. The API server limits their size.
const IDENTITY: Fields = fields! {
    "apiVersion",
    "kind",
    "metadata": {
        "name", "namespace", "uid", "resourceVersion", "generation", "creationTimestamp",
        "deletionTimestamp",
    },
};
/// Fields that a placeholder has if they can be read, as section and key.
const SALVAGED: [(&str, &str, Fields); 5] = [
    ("metadata", "labels", fields! {"metadata": {"labels"}}),
    (
        "metadata",
        "annotations",
        fields! {"metadata": {"annotations"}},
    ),
    (
        "metadata",
        "ownerReferences",
        fields! {"metadata": {"ownerReferences"}},
    ),
    (
        "metadata",
        "finalizers",
        fields! {"metadata": {"finalizers"}},
    ),
    ("spec", "nodeName", fields! {"spec": {"nodeName"}}),
];
/// Memory limit of each salvaged field.
const MAX_SALVAGED_BYTES: usize = 16 << 10;
/// Each unreadable object is logged at most once per interval, and at most [`MAX_LOGGED_OBJECTS`]
/// objects are logged in that time.
const LOG_INTERVAL: Duration = Duration::from_mins(10);
const MAX_LOGGED_OBJECTS: usize = 20;

/// Number of reads in this process that returned a placeholder.
pub(crate) static UNREADABLE_OBJECTS: LazyLock<Counter> = LazyLock::new(Counter::default);

/// A kind whose objects can be read safely regardless of who wrote them. The implementations are in
/// `kinds.rs`: to read another field of a kind, add it there.
pub trait Untrusted: Resource + Clone + Debug + DeserializeOwned + Send + 'static {
    /// The fields to parse.
    const FIELDS: Fields;

    /// Approximate memory that the parsed fields of one object may take. With a limit, strings are
    /// also truncated to 8 KiB. `None` is for objects whose contents are copied or validated.
    const MAX_BYTES: Option<usize> = Some(128 << 10);

    /// Puts a placeholder, which has only metadata, into the state in which a controller is most
    /// careful with it. `reason` says why the object cannot be read.
    fn assume_least_safe(&mut self, _reason: &str) {}
}

/// Returns why the real object cannot be read, if this is a placeholder for it.
pub fn unreadable_reason(object: &impl Resource) -> Option<&str> {
    let annotations = object.meta().annotations.as_ref()?;
    annotations.get(ANNOTATION_UNREADABLE).map(String::as_str)
}

/// Parses one object. Fails only if it has no valid identity, which the API server never sends.
pub(crate) fn decode<K: Untrusted>(api: &Api<K>, json: &[u8]) -> kube::Result<K> {
    // serde's error may quote a secret value, so the reason is a fixed text.
    let reason = match project(json, K::FIELDS, K::MAX_BYTES).map(serde_json::from_value) {
        Ok(Ok(object)) => return Ok(object),
        Ok(Err(_)) => "it has a field of an unexpected type",
        Err(_) => "it is too large",
    };
    let mut placeholder = salvage::<K>(json).map_err(kube::Error::SerdeError)?;
    placeholder.assume_least_safe(reason);
    let annotations = placeholder.annotations_mut();
    annotations.insert(ANNOTATION_UNREADABLE.to_owned(), reason.to_owned());
    report(api, &placeholder, reason);
    Ok(placeholder)
}

/// Returns an object with the identity and as much of the metadata as can be read.
fn salvage<K: Untrusted>(json: &[u8]) -> serde_json::Result<K> {
    let mut salvaged = project(json, IDENTITY, Some(MAX_SALVAGED_BYTES))?;
    // If this succeeds, `salvaged` is a JSON object, so indexing it below cannot panic.
    let mut object = serde_json::from_value(salvaged.clone())?;
    for (section, key, fields) in SALVAGED {
        let found = project(json, fields, Some(MAX_SALVAGED_BYTES)).unwrap_or_default();
        let Some(value) = found[section].get(key) else {
            continue;
        };
        let mut extended: Value = salvaged.clone();
        extended[section][key] = value.clone();
        if let Ok(parsed) = serde_json::from_value(extended.clone()) {
            object = parsed;
            salvaged = extended;
        }
    }
    Ok(object)
}

fn report<K: Untrusted>(api: &Api<K>, placeholder: &K, reason: &str) {
    static LOGGED: Mutex<BTreeMap<String, Instant>> = Mutex::new(BTreeMap::new());
    UNREADABLE_OBJECTS.inc();
    let uid = placeholder.uid().unwrap_or_default();
    let mut logged = LOGGED.lock();
    logged.retain(|_, time| time.elapsed() < LOG_INTERVAL);
    if logged.len() >= MAX_LOGGED_OBJECTS || logged.contains_key(&uid) {
        return;
    }
    logged.insert(uid, Instant::now());
    tracing::warn!(
        resource = api.resource_url().rsplit('/').next(),
        namespace = placeholder.namespace(),
        name = placeholder.name_any(),
        "failed to read an object: {reason}; assuming its least safe state until it is fixed or \
         deleted"
    );
}
