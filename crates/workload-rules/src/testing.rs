//! Fixtures for the tests of this crate.

use k8s_openapi::jiff::Timestamp;
use operator_runtime::untrusted::{self, Untrusted};
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Returns the object that this JSON describes, without the fields that the controller never gets.
pub(crate) fn as_read<K: Untrusted>(object: &Value) -> K {
    untrusted::from_json(object).unwrap()
}

/// Returns the value that this JSON describes. Use [`as_read`] for Nodes, Pods and other objects.
pub(crate) fn parse<T: DeserializeOwned>(object: &Value) -> T {
    T::deserialize(object).unwrap()
}

/// Returns the time `second` seconds after a fixed start.
pub(crate) fn at(second: i64) -> Timestamp {
    Timestamp::from_second(1_800_000_000 + second).unwrap()
}
