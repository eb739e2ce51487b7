//! The objects of a simulated API server.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Value, json};

use crate::call::{Answer, Call, rejection};
use json_patch::merge;

/// Objects by request path. Writes follow the API server's rules: names are unique, preconditions
/// are enforced, and finalizers delay deletion.
#[derive(Debug, Default)]
pub struct Objects {
    /// The objects. A test may change them, as other clients would.
    pub objects: BTreeMap<String, Value>,
    /// The resourceVersion of the last write.
    version: u64,
}

impl Objects {
    /// Returns the object with this path.
    pub fn get(&self, path: &str) -> Option<&Value> {
        self.objects.get(path)
    }

    /// Serves a request for one object, or a create request.
    pub fn serve(&mut self, call: &Call) -> Answer {
        let path = call.path.trim_end_matches("/status");
        let changes_status = path != call.path;
        if call.method == "POST" {
            return self.create(path, call.body.clone());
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
            return (200, Arc::new(after));
        }
        (200, self.put(path.to_owned(), after))
    }

    fn create(&mut self, directory: &str, mut object: Value) -> Answer {
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        let path = format!("{directory}/{name}");
        if self.objects.contains_key(&path) {
            return rejection(409, "AlreadyExists");
        }
        object["metadata"]["uid"] = json!(format!("uid-{}", self.version + 1));
        (201, self.put(path, object))
    }

    fn put(&mut self, path: String, mut object: Value) -> Arc<Value> {
        self.version += 1;
        object["metadata"]["resourceVersion"] = json!(self.version.to_string());
        self.objects.insert(path, object.clone());
        Arc::new(object)
    }
}

impl<const COUNT: usize> From<[(&str, Value); COUNT]> for Objects {
    fn from(objects: [(&str, Value); COUNT]) -> Self {
        let objects = objects.map(|(path, object)| (path.to_owned(), object));
        Self {
            objects: objects.into(),
            version: 0,
        }
    }
}
