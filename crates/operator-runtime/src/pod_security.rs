//! Recognizes the rejections of Pod Security admission, and names their remedy.

use crate::client::ErrorKind;

/// Identifies a 403 from Pod Security admission. No field of the response names the plugin, so the
/// message is matched. Source: `admission/admission.go` in k8s.io/pod-security-admission.
const VIOLATION: &str = "violates PodSecurity";

/// Returns `true` if the error with this code and message comes from Pod Security admission.
pub fn is_rejection(code: ErrorKind, message: &str) -> bool {
    code == ErrorKind::Forbidden && message.contains(VIOLATION)
}

/// Returns the command that allows privileged Pods in a namespace.
pub fn allow_privileged_command(namespace: &str) -> String {
    format!(
        "kubectl label namespace {namespace} --overwrite \
         pod-security.kubernetes.io/enforce=privileged"
    )
}
