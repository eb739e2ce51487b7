//! Reads what it can of a value that a newer version has stored. Pure.

use serde::de::DeserializeOwned;
use serde_json::Value;

/// Returns `stored` as a `T`. If that fails, returns `required` with those fields of `stored` that
/// `T` can read. `required` is an object with the fields that `T` needs.
pub fn readable_fields<T: DeserializeOwned>(stored: &Value, required: Value) -> Option<T> {
    if let Ok(whole) = T::deserialize(stored) {
        return Some(whole);
    }
    let mut readable = required;
    for (name, value) in stored.as_object()? {
        let mut extended = readable.clone();
        extended[name] = value.clone();
        if T::deserialize(&extended).is_ok() {
            readable = extended;
        }
    }
    T::deserialize(readable).ok()
}
