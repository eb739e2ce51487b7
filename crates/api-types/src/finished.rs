//! The annotation that records how an operation ended. Backup tools restore the annotations of an
//! object but not its status, so a restored operation would otherwise run again.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::{Resource, ResourceExt as _};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use serde_with::skip_serializing_none;

use crate::names::ANNOTATION_FINISHED;

/// The value of the annotation [`ANNOTATION_FINISHED`], as JSON.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Finished {
    /// The name of the operation, so that a copy under another name runs.
    pub name: String,
    /// A hash of what was requested, so that a changed request runs. Later versions of the operator
    /// must compute the same hash, or they would run the operations in older backups again.
    pub request: String,
    /// How the operation ended.
    pub result: OperationResult,
    /// When the operation ended. The Go operator did not record this.
    pub time: Option<Time>,
    /// When the image of an upgrade was requested, which decides the order of upgrades.
    pub requested_at: Option<Time>,
}

/// How an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationResult {
    /// The operation succeeded.
    Completed,
    /// The operation failed.
    Failed,
    /// The annotation or its result cannot be read.
    #[serde(other)]
    Unknown,
}

/// The message of a restored operation whose result is [`OperationResult::Unknown`].
pub const UNKNOWN_RESULT: &str = "The annotation operator.kairos.io/finished cannot be read, so \
    the operation may have finished before it was restored. To run it anyway, create it again \
    without that annotation.";

impl Finished {
    /// Parses the annotation. Returns `None` if it is about another object or request. One that
    /// cannot be read may be about this one.
    ///
    /// The author of the object may have written the annotation, so its times are clamped to the
    /// range from 1970 to `now`. Otherwise, an upgrade with a time in the future would take
    /// precedence over all later upgrades.
    pub fn from_annotation(
        operation: &impl Resource,
        request: &str,
        now: Timestamp,
    ) -> Option<Self> {
        let value = operation.annotations().get(ANNOTATION_FINISHED)?;
        let mut record = serde_json::from_str(value).unwrap_or_else(|_| Self {
            name: operation.name_any(),
            request: request.to_owned(),
            result: OperationResult::Unknown,
            time: None,
            requested_at: None,
        });
        for Time(time) in record.time.iter_mut().chain(&mut record.requested_at) {
            *time = now.min(*time).max(Timestamp::UNIX_EPOCH);
        }
        (record.name == operation.name_any() && record.request == request).then_some(record)
    }

    /// Returns the merge patch that stores this record, unless the operation has it already.
    pub fn patch(&self, operation: &impl Resource) -> Option<Value> {
        let value = json!(self).to_string();
        if operation.annotations().get(ANNOTATION_FINISHED) == Some(&value) {
            return None;
        }
        let annotations = json!({ANNOTATION_FINISHED: value});
        Some(json!({"metadata": {"uid": operation.uid(), "annotations": annotations}}))
    }
}
