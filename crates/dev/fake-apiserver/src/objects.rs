//! The objects of a fake API server.

use std::collections::BTreeMap;
use std::sync::Arc;

use json_patch::merge;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use crate::call::{Answer, Call, rejection};
use crate::selector::{is_collection, selects};

/// Objects by request path. Writes follow the API server's rules: names are unique, preconditions
/// are enforced, and finalizers delay deletion.
#[derive(Debug, Default)]
pub struct Objects {
    /// The objects. A test may change them, as other clients would.
    pub objects: BTreeMap<String, Value>,
    /// Each write, for watches. Its resourceVersion is its index plus one.
    changes: Vec<Change>,
}

#[derive(Debug)]
struct Change {
    /// The type of its watch event.
    type_: &'static str,
    path: String,
    object: Arc<Value>,
}

impl Objects {
    /// Returns the object with this path.
    pub fn get(&self, path: &str) -> Option<&Value> {
        self.objects.get(path)
    }

    /// Returns the objects of a kind, such as `pods`, in all namespaces.
    pub fn by_kind(&self, plural: &str) -> Vec<&Value> {
        self.objects
            .iter()
            .filter(|(path, _)| path.rsplit('/').nth(1) == Some(plural))
            .map(|(_, object)| object)
            .collect()
    }

    /// Sends a write as another client would, and returns the object. Watches see it.
    pub fn write(&mut self, method: &str, path: &str, body: Value) -> Answer {
        self.serve(&Call {
            method: method.to_owned(),
            path: path.to_owned(),
            query: String::new(),
            body,
        })
    }

    /// Like [`serve`](Self::serve), and records `now` as the time of a creation or deletion.
    pub fn serve_at(&mut self, call: &Call, now: Timestamp) -> Answer {
        let mut call = call.clone();
        if call.method == "POST" {
            merge(
                &mut call.body,
                &json!({"metadata": {"creationTimestamp": now}}),
            );
        }
        let answer = self.serve(&call);
        if let Some(object) = self.objects.get_mut(&call.path)
            && call.method == "DELETE"
            && answer.0 == 200
        {
            object["metadata"]["deletionTimestamp"] = json!(now);
        }
        answer
    }

    /// Serves any request except a watch. An eviction removes its Pod at once.
    pub fn serve(&mut self, call: &Call) -> Answer {
        let path = call.path.trim_end_matches("/status");
        let changes_status = path != call.path;
        if call.is_read() && is_collection(path) {
            return self.list(call);
        }
        if call.method == "POST" {
            let is_dry_run = call.parameter("dryRun").is_some();
            match path.strip_suffix("/eviction") {
                _ if is_dry_run => {}
                Some(pod) => drop(self.remove(pod)),
                None => return self.create(path, call.body.clone()),
            }
            return (201, Arc::new(call.body.clone()));
        }
        let Some(before) = self.objects.get(path) else {
            return rejection(404, "NotFound");
        };
        let given = match call.method.as_str() {
            "GET" => return (200, Arc::new(before.clone())),
            "DELETE" => &call.body["preconditions"],
            _ => &call.body["metadata"],
        };
        for field in ["uid", "resourceVersion"] {
            if !given[field].is_null() && given[field] != before["metadata"][field] {
                return rejection(409, "Conflict");
            }
        }
        let mut after = before.clone();
        match call.method.as_str() {
            "DELETE" => after["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z"),
            "PUT" => after.clone_from(&call.body),
            _ if changes_status => merge(&mut after["status"], &call.body["status"]),
            _ => merge(&mut after, &call.body),
        }
        let finalizers = after["metadata"]["finalizers"].as_array();
        let has_finalizers = finalizers.is_some_and(|all| !all.is_empty());
        if after["metadata"]["deletionTimestamp"].is_string() && !has_finalizers {
            self.objects.remove(path);
            return (200, self.record("DELETED", path, after));
        }
        (200, self.put("MODIFIED", path, after))
    }

    /// Returns the events that a watch request has not seen, one in each line.
    pub(crate) fn events(&self, watch: &Call) -> String {
        let seen: usize = watch.parameter("resourceVersion").unwrap().parse().unwrap();
        self.changes[seen..]
            .iter()
            .filter(|change| selects(watch, &change.path, &change.object))
            .map(|change| {
                json!({"type": change.type_, "object": *change.object}).to_string() + "\n"
            })
            .collect()
    }

    fn list(&self, call: &Call) -> Answer {
        let items: Vec<&Value> = self
            .objects
            .iter()
            .filter(|(path, object)| selects(call, path, object))
            .map(|(_, object)| object)
            .collect();
        let metadata = json!({"resourceVersion": self.changes.len().to_string()});
        let list =
            json!({"kind": "List", "apiVersion": "v1", "metadata": metadata, "items": items});
        (200, Arc::new(list))
    }

    fn create(&mut self, directory: &str, mut object: Value) -> Answer {
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        let path = format!("{directory}/{name}");
        if self.objects.contains_key(&path) {
            return rejection(409, "AlreadyExists");
        }
        object["metadata"]["uid"] = json!(format!("uid-{}", self.changes.len() + 1));
        (201, self.put("ADDED", &path, object))
    }

    fn put(&mut self, type_: &'static str, path: &str, object: Value) -> Arc<Value> {
        let object = self.record(type_, path, object);
        self.objects.insert(path.to_owned(), Value::clone(&object));
        object
    }

    fn remove(&mut self, path: &str) -> Option<Arc<Value>> {
        let object = self.objects.remove(path)?;
        Some(self.record("DELETED", path, object))
    }

    /// Gives a changed object its resourceVersion, and shows it to watches.
    fn record(&mut self, type_: &'static str, path: &str, mut object: Value) -> Arc<Value> {
        object["metadata"]["resourceVersion"] = json!((self.changes.len() + 1).to_string());
        let object = Arc::new(object);
        self.changes.push(Change {
            type_,
            path: path.to_owned(),
            object: Arc::clone(&object),
        });
        object
    }
}

impl<const COUNT: usize> From<[(&str, Value); COUNT]> for Objects {
    fn from(objects: [(&str, Value); COUNT]) -> Self {
        let objects = objects.map(|(path, object)| (path.to_owned(), object));
        Self {
            objects: objects.into(),
            changes: Vec::new(),
        }
    }
}
