//! Shorthands for the objects of the fake API server. The model's own server has only the kinds of
//! a NodeOp, and names that are unique across namespaces.

use fake_apiserver::Objects;
use serde_json::Value;

/// Returns an object, or null.
pub(crate) fn get<'a>(objects: &'a Objects, path: &str) -> &'a Value {
    objects.get(path).unwrap_or(&Value::Null)
}

/// Returns the paths of all objects whose path contains this text.
pub(crate) fn paths(objects: &Objects, part: &str) -> Vec<String> {
    objects
        .objects
        .keys()
        .filter(|path| path.contains(part))
        .cloned()
        .collect()
}

/// Creates an object in the collection with this path, and returns its own path.
pub(crate) fn create(objects: &mut Objects, collection: &str, object: Value) -> String {
    let path = format!("{collection}/{}", text(&object["metadata"]["name"]));
    assert_eq!(objects.write("POST", collection, object).0, 201, "{path}");
    path
}

/// Returns a JSON string, or "" for any other value.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
