//! The API server's storage: objects as JSON, and the log of changes that watches read.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use fake_apiserver::matches_selector;
use serde_json::{Value, json};

use crate::time::Seconds;

/// The kinds of objects that the model serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Node,
    Pod,
    Job,
    NodeOp,
    NodeOpUpgrade,
    NodeConfig,
    Lease,
    PodDisruptionBudget,
    Deployment,
    ReplicaSet,
    StatefulSet,
    DaemonSet,
    PersistentVolume,
    PersistentVolumeClaim,
    VolumeAttachment,
    Service,
    MutatingWebhookConfiguration,
    /// A Longhorn volume.
    Volume,
    CephCluster,
    /// The resources of an API group, which a health check looks up.
    Discovery,
    /// Kinds of which the model has no objects. Events are accepted and dropped.
    Empty,
}

impl Kind {
    /// The kinds that users write, with owners before what they own.
    pub(crate) const OPERATIONS: [Self; 3] = [Self::NodeOpUpgrade, Self::NodeConfig, Self::NodeOp];

    pub(crate) fn from_plural(plural: &str) -> Self {
        match plural {
            "nodes" => Self::Node,
            "pods" => Self::Pod,
            "jobs" => Self::Job,
            "nodeops" => Self::NodeOp,
            "nodeopupgrades" => Self::NodeOpUpgrade,
            "nodeconfigs" => Self::NodeConfig,
            "leases" => Self::Lease,
            "poddisruptionbudgets" => Self::PodDisruptionBudget,
            "deployments" => Self::Deployment,
            "replicasets" => Self::ReplicaSet,
            "statefulsets" => Self::StatefulSet,
            "daemonsets" => Self::DaemonSet,
            "persistentvolumes" => Self::PersistentVolume,
            "persistentvolumeclaims" => Self::PersistentVolumeClaim,
            "volumeattachments" => Self::VolumeAttachment,
            "services" => Self::Service,
            "mutatingwebhookconfigurations" => Self::MutatingWebhookConfiguration,
            "volumes" => Self::Volume,
            "cephclusters" => Self::CephCluster,
            "events" | "validatingwebhookconfigurations" | "version" => Self::Empty,
            other => panic!("the model does not serve {other}; add it to store::Kind"),
        }
    }
}

/// One version of a stored object.
#[derive(Clone, Debug)]
pub(crate) struct Object(Arc<Stored>);

#[derive(Debug)]
struct Stored {
    value: Value,
    /// The serialized object, cached because polling controllers read the same version many times.
    json: OnceLock<String>,
    // These fields are copied from `value`, because each tick reads them several times for each
    // Pod.
    name: String,
    is_terminating: bool,
    is_ready: bool,
}

impl Deref for Object {
    type Target = Value;

    fn deref(&self) -> &Value {
        &self.0.value
    }
}

/// Returns a JSON string, or "" if the field is not set.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the items of a JSON array, or an empty slice if the field is not set.
pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

impl Object {
    pub(crate) fn to_value(&self) -> Value {
        self.0.value.clone()
    }

    pub(crate) fn json(&self) -> &str {
        self.0
            .json
            .get_or_init(|| serde_json::to_string(&self.0.value).unwrap())
    }

    pub(crate) fn name(&self) -> &str {
        &self.0.name
    }

    pub(crate) fn uid(&self) -> &str {
        text(&self["metadata"]["uid"])
    }

    pub(crate) fn label(&self, key: &str) -> Option<&str> {
        self["metadata"]["labels"][key].as_str()
    }

    pub(crate) fn annotation(&self, key: &str) -> Option<&str> {
        self["metadata"]["annotations"][key].as_str()
    }

    pub(crate) fn is_terminating(&self) -> bool {
        self.0.is_terminating
    }

    /// Returns `true` if the first condition is true, which is `Ready` for a Pod or a Node.
    pub(crate) fn is_ready(&self) -> bool {
        self.0.is_ready
    }

    pub(crate) fn finalizers(&self) -> &[Value] {
        items(&self["metadata"]["finalizers"])
    }

    /// Returns the first owner reference, or null.
    pub(crate) fn owner(&self) -> &Value {
        &self["metadata"]["ownerReferences"][0]
    }
}

/// An entry of the log of changes.
pub(crate) struct Change {
    pub(crate) at: Seconds,
    pub(crate) kind: Kind,
    /// The type of the watch event.
    pub(crate) event: &'static str,
    pub(crate) object: Object,
}

/// All objects. Names are unique within a kind, across namespaces.
#[derive(Default)]
pub(crate) struct Store {
    objects: BTreeMap<Kind, BTreeMap<String, Object>>,
    /// The resource version of an entry is its index plus one.
    pub(crate) log: Vec<Change>,
}

impl Store {
    pub(crate) fn get(&self, kind: Kind, name: &str) -> Option<Object> {
        self.objects.get(&kind)?.get(name).cloned()
    }

    pub(crate) fn list(&self, kind: Kind) -> Vec<Object> {
        let objects = self.objects.get(&kind);
        objects.map_or_else(Vec::new, |objects| objects.values().cloned().collect())
    }

    /// Stores a new version of an object.
    pub(crate) fn put(&mut self, kind: Kind, value: Value, at: Seconds) -> Object {
        let object = self.versioned(value);
        let objects = self.objects.entry(kind).or_default();
        let previous = objects.insert(object.name().to_owned(), object.clone());
        let event = previous.map_or("ADDED", |_| "MODIFIED");
        self.record(kind, event, object, at)
    }

    /// Removes an object whose last version is `value`.
    pub(crate) fn remove(&mut self, kind: Kind, value: Value, at: Seconds) -> Object {
        let object = self.versioned(value);
        self.objects.entry(kind).or_default().remove(object.name());
        self.record(kind, "DELETED", object, at)
    }

    fn versioned(&self, mut value: Value) -> Object {
        value["metadata"]["resourceVersion"] = json!((self.log.len() + 1).to_string());
        Object(Arc::new(Stored {
            name: text(&value["metadata"]["name"]).to_owned(),
            is_terminating: !value["metadata"]["deletionTimestamp"].is_null(),
            is_ready: value["status"]["conditions"][0]["status"] == "True",
            value,
            json: OnceLock::new(),
        }))
    }

    fn record(&mut self, kind: Kind, event: &'static str, object: Object, at: Seconds) -> Object {
        self.log.push(Change {
            at,
            kind,
            event,
            object: object.clone(),
        });
        object
    }
}

/// The namespace, label selector and field selector of a list or watch.
#[derive(Clone, Debug, Default)]
pub(crate) struct Filter {
    pub(crate) namespace: Option<String>,
    pub(crate) labels: String,
    pub(crate) fields: String,
}

impl Filter {
    pub(crate) fn matches(&self, object: &Object) -> bool {
        let field = |path: &str| {
            let value = path.split('.').fold(&**object, |value, key| &value[key]);
            Some(text(value))
        };
        let namespace = self.namespace.as_deref();
        namespace.is_none_or(|namespace| object["metadata"]["namespace"] == namespace)
            && matches_selector(&self.labels, |key| object.label(key))
            && matches_selector(&self.fields, field)
    }
}
