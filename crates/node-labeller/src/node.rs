//! Decides when a node needs a detection, and how its Node is patched afterwards. Pure functions.

use std::collections::BTreeMap;
use std::time::Duration;

use api_types::NodeExt as _;
use api_types::detection::{ANNOTATION_DETECTED, DetectionResult};
use api_types::names::{LABEL_MANAGED, VALUE_FALSE, VALUE_TRUE};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::values::{ANNOTATIONS, BOOT_STATE, IMAGE_DIGEST, RELEASE_LABELS, Values};

/// Maximum length of a label value in Kubernetes.
const MAX_LABEL_VALUE_LENGTH: usize = 63;

/// Time after which the detection is repeated on a node that has not rebooted.
const REPEAT_AFTER: SignedDuration = SignedDuration::from_hours(24);
/// Time after which the detection is repeated on a Kairos node that has lost its label
/// `kairos.io/managed`.
const RELABEL_AFTER: SignedDuration = SignedDuration::from_mins(1);
/// Time after which a failed detection is retried. It doubles with each further failure.
const RETRY_AFTER: SignedDuration = SignedDuration::from_secs(10);
const MAX_DOUBLINGS: u32 = 6;

/// Returns the result of a detection, for the annotation on the Node and for metrics.
pub(crate) fn result_of<E>(detected: &Result<Values, E>) -> DetectionResult {
    match detected {
        Ok(values) if values.is_empty() => DetectionResult::NotKairos,
        Ok(_) => DetectionResult::Kairos,
        Err(_) => DetectionResult::Failed,
    }
}

/// When a node needs a detection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    Now,
    After(Duration),
    /// Not before the Node changes.
    Never,
}

/// A node's last detection, stored in an annotation. From it, a new process can tell which nodes
/// need no detection.
#[derive(Serialize, Deserialize)]
struct LastDetection {
    /// When the detection finished.
    at: Timestamp,
    /// The node's boot ID before the detection.
    boot: String,
    result: DetectionResult,
    /// The number of consecutive failures.
    failures: u32,
}

/// Drops the unused `managedFields` to save memory, because the controller caches all Nodes.
pub(crate) fn trim(node: &mut Node) {
    node.metadata.managed_fields = None;
}

/// Returns when the node needs a detection.
pub(crate) fn next_detection(node: &Node, now: Timestamp) -> Due {
    let is_linux = node
        .info()
        .is_some_and(|system| system.operating_system == "linux");
    if is_disabled(node) || !is_linux || node.is_virtual() || !node.is_ready() {
        return Due::Never;
    }
    let Some(last) = last_detection(node) else {
        return Due::Now;
    };
    let is_labeled = node.labels().contains_key(LABEL_MANAGED);
    let delay = if last.failures > 0 {
        RETRY_AFTER * (1 << (last.failures - 1).min(MAX_DOUBLINGS))
    } else if last.result == DetectionResult::Kairos && !is_labeled {
        // For example, an administrator has removed `kairos.io/managed=false`.
        RELABEL_AFTER
    } else {
        REPEAT_AFTER
    };
    let remaining = delay - now.duration_since(last.at);
    if remaining.is_positive() {
        Due::After(remaining.unsigned_abs())
    } else {
        Due::Now
    }
}

/// Returns the number of consecutive failed detections in the node's current boot.
pub(crate) fn failures(node: &Node) -> u32 {
    last_detection(node).map_or(0, |last| last.failures)
}

/// Returns `true` if the labeller is disabled for this Node.
pub(crate) fn is_disabled(node: &Node) -> bool {
    let value = node.labels().get(LABEL_MANAGED);
    value.is_some_and(|value| value == VALUE_FALSE)
}

/// Returns the last detection, unless the node has rebooted since.
fn last_detection(node: &Node) -> Option<LastDetection> {
    let text = node.annotations().get(ANNOTATION_DETECTED)?;
    let last: LastDetection = serde_json::from_str(text).ok()?;
    (last.boot == node.boot_id().unwrap_or_default()).then_some(last)
}

/// Returns the message for a failed detection. `own_architecture` is the controller's architecture,
/// as Rust names it. The detection image may not exist for other architectures, so the message for
/// such a node suggests checking that.
pub(crate) fn failure_message(node: &Node, cause: &str, own_architecture: &str) -> String {
    let own = match own_architecture {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    let architecture = node.architecture();
    let next_step = if architecture.is_empty() || architecture == own {
        String::new()
    } else {
        format!(" Check that the operator's images are built for linux/{architecture} too.")
    };
    let cause = cause.trim_end_matches('.');
    // An Event has room for 1 KiB, and the end of the message must not be truncated.
    let cause = operator_runtime::names::truncate(cause, 800);
    format!("The labels of this node were not updated: {cause}.{next_step}")
}

/// Returns the merge patch for a Node after a detection. The patch records the detection, sets the
/// labels and annotations that have a value, and removes the others. After a failure, it only
/// records the detection.
pub(crate) fn patch<E>(node: &Node, detected: &Result<Values, E>, now: Timestamp) -> Value {
    let failures = failures(node);
    let last = LastDetection {
        at: Timestamp::from_second(now.as_second()).unwrap_or(now),
        boot: node.boot_id().unwrap_or_default().to_owned(),
        result: result_of(detected),
        failures: if detected.is_err() {
            failures.saturating_add(1)
        } else {
            0
        },
    };
    let mut labels = BTreeMap::new();
    let mut annotations = BTreeMap::new();
    if let Ok(values) = detected {
        // Use only the names in the tables, because a Pod could report arbitrary ones.
        for name in RELEASE_LABELS.into_iter().chain([BOOT_STATE]) {
            let value = values.get(name).map(|value| label_value(value));
            let value = value.filter(|value| !value.is_empty());
            labels.insert(format!("kairos.io/{name}"), value);
        }
        for name in ANNOTATIONS.into_iter().chain([IMAGE_DIGEST]) {
            let value = values.get(name).filter(|value| !value.is_empty());
            let value = value.map(|value| value.replace(char::is_control, " "));
            annotations.insert(format!("kairos.io/{name}"), value);
        }
        let managed = (!values.is_empty()).then(|| VALUE_TRUE.to_owned());
        labels.insert(LABEL_MANAGED.to_owned(), managed);
    }
    let last = serde_json::to_string(&last).ok();
    annotations.insert(ANNOTATION_DETECTED.to_owned(), last);
    json!({"metadata": {"labels": labels, "annotations": annotations}})
}

/// Converts a string to a label value. Truncates it as the Go operator does, because existing
/// selectors rely on these values.
fn label_value(text: &str) -> String {
    let punctuation = ['-', '_', '.'];
    let is_valid =
        |character: char| character.is_ascii_alphanumeric() || punctuation.contains(&character);
    let valid = text.replace(|character| !is_valid(character), "-");
    let trimmed = valid.trim_matches(punctuation);
    let cut = &trimmed[..trimmed.len().min(MAX_LABEL_VALUE_LENGTH)];
    cut.trim_matches(punctuation).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::api::core::v1::NodeSystemInfo;

    /// Returns a Node that is Ready, in this boot, and with these labels and annotations.
    fn node(boot: &str, metadata: &Value) -> Node {
        let system = NodeSystemInfo {
            boot_id: boot.to_owned(),
            operating_system: "linux".to_owned(),
            ..NodeSystemInfo::default()
        };
        let status =
            json!({"conditions": [{"type": "Ready", "status": "True"}], "nodeInfo": system});
        operator_runtime::untrusted::from_json(&json!({"metadata": metadata, "status": status}))
            .unwrap()
    }

    fn kairos() -> Values {
        [("id".to_owned(), "kairos".to_owned())].into()
    }

    fn due(node: &Node) -> Due {
        next_detection(node, Timestamp::UNIX_EPOCH)
    }

    fn after_seconds(seconds: u64) -> Due {
        Due::After(Duration::from_secs(seconds))
    }

    /// Returns when the detection is due that follows `detected` on a node with this label, and
    /// the Node with its new record.
    fn delay(before: &Node, detected: &Result<Values, ()>, managed: &Value) -> (Due, Node) {
        let mut metadata = patch(before, detected, Timestamp::UNIX_EPOCH)["metadata"].take();
        metadata["annotations"]
            .as_object_mut()
            .unwrap()
            .retain(|_, value| !value.is_null());
        metadata["labels"] = json!({"kairos.io/managed": managed});
        let after = node("first", &metadata);
        (due(&after), after)
    }

    #[test]
    fn repeat_delay_depends_on_last_detection() {
        let new = node("first", &json!({}));
        assert_eq!(due(&new), Due::Now);
        let managed = json!("true");
        let (next, labeled) = delay(&new, &Ok(kairos()), &managed);
        assert_eq!(next, after_seconds(86_400));
        let rebooted = node("second", &serde_json::to_value(&labeled.metadata).unwrap());
        assert_eq!(due(&rebooted), Due::Now);
        assert_eq!(
            delay(&new, &Ok(kairos()), &json!("false")).0,
            Due::Never,
            "the labeller is disabled for this node"
        );
        let mut lost = labeled;
        lost.metadata.labels = None;
        assert_eq!(due(&lost), after_seconds(60));
        let minute_later = Timestamp::from_second(60).unwrap();
        assert_eq!(next_detection(&lost, minute_later), Due::Now);

        let mut failed = new;
        let delays = [(); 8].map(|()| {
            let (next, after) = delay(&failed, &Err(()), &managed);
            failed = after;
            next
        });
        assert_eq!(
            delays,
            [10, 20, 40, 80, 160, 320, 640, 640].map(after_seconds)
        );
        assert_eq!(
            delay(&failed, &Ok(kairos()), &managed).0,
            after_seconds(86_400)
        );
    }

    #[test]
    fn unready_and_windows_nodes_get_no_pod() {
        let mut other = node("first", &json!({}));
        other.status.as_mut().unwrap().conditions = None;
        assert_eq!(due(&other), Due::Never);
        other = node("first", &json!({}));
        let system = other.status.as_mut().unwrap().node_info.as_mut().unwrap();
        "windows".clone_into(&mut system.operating_system);
        assert_eq!(due(&other), Due::Never);
    }

    #[test]
    fn failure_names_foreign_architecture() {
        let mut node = node("first", &json!({}));
        let system = node.status.as_mut().unwrap().node_info.as_mut().unwrap();
        "arm64".clone_into(&mut system.architecture);
        assert_eq!(
            failure_message(&node, "exec format error", "x86_64"),
            "The labels of this node were not updated: exec format error. Check that the \
             operator's images are built for linux/arm64 too."
        );
        assert!(!failure_message(&node, "evicted", "aarch64").contains("linux/"));
    }

    #[test]
    fn other_controllers_can_read_the_result() {
        let new = node("first", &json!({}));
        assert_eq!(DetectionResult::recorded_on(&new), None);
        let (_, failed) = delay(&new, &Err(()), &json!("true"));
        let result = DetectionResult::recorded_on(&failed);
        assert_eq!(result, Some(DetectionResult::Failed));
    }

    #[test]
    fn virtual_kubelets_get_no_pod() {
        let virtual_kubelet = node("first", &json!({"labels": {"type": "virtual-kubelet"}}));
        assert_eq!(due(&virtual_kubelet), Due::Never);
    }

    #[test]
    fn patch_sets_exactly_detected_labels() {
        let reported = [
            ("id", "$(reboot) --x"),
            ("release", "v3.5.0"),
            ("managed", "false"),
            ("nodeop", "x"),
            ("version", "v3.5.0\nof today"),
            ("model", "--"),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()));
        let new = node("first", &json!({}));
        let patched = |detected: Result<Values, ()>| patch(&new, &detected, Timestamp::UNIX_EPOCH);
        insta::assert_yaml_snapshot!(patched(Ok(reported.into())));
        let other_system = patched(Ok(Values::new()));
        let labels = other_system["metadata"]["labels"].as_object().unwrap();
        assert!(
            labels.len() == 14 && labels.values().all(Value::is_null),
            "{labels:?}"
        );
        let failed = patched(Err(()));
        assert_eq!(failed["metadata"]["labels"], json!({}));
        assert_eq!(
            failed["metadata"]["annotations"].as_object().unwrap().len(),
            1
        );
    }

    #[test]
    fn label_values_are_sanitized() {
        assert_eq!(label_value("v1.32.4+k3s1"), "v1.32.4-k3s1");
        assert_eq!(label_value(" Räspberry Pi 4/B. "), "R-spberry-Pi-4-B");
        assert_eq!(
            label_value(&format!("{}+++b", "a".repeat(61))),
            "a".repeat(61)
        );
    }

    #[test]
    fn samples_survive() {
        contracts::samples::check::<LastDetection>("detected");
    }
}
