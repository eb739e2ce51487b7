//! Simulated time, and its form in API objects.

use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

/// Simulated time since the start of a scenario.
pub(crate) type Seconds = u64;

/// 2027-01-15T08:00:00Z.
pub(crate) const START: Timestamp = Timestamp::constant(1_800_000_000, 0);
/// When the first operation is created. All workloads have been Ready for a while by then.
pub(crate) const FIRST_OPERATION: Seconds = 62;

/// Returns a time as the API writes it.
pub(crate) fn timestamp(at: Seconds) -> Value {
    local_timestamp(at, 0)
}

/// Returns a time as it is written by a clock that is `error` seconds ahead.
pub(crate) fn local_timestamp(at: Seconds, error: i64) -> Value {
    json!((START + SignedDuration::from_secs(at.cast_signed() + error)).to_string())
}

/// The inverse of [`timestamp`].
pub(crate) fn seconds(timestamp: &Value) -> Option<Seconds> {
    let time: Timestamp = timestamp.as_str()?.parse().ok()?;
    time.duration_since(START).as_secs().try_into().ok()
}
