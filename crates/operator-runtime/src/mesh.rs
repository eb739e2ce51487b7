//! Disables sidecar injection for Pods that must run to completion.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

/// Labels that disable injection by Istio and Kuma.
const LABELS: [(&str, &str); 2] = [
    ("sidecar.istio.io/inject", "false"),
    ("kuma.io/sidecar-injection", "disabled"),
];
/// Annotations that disable injection by Linkerd and Consul.
const ANNOTATIONS: [(&str, &str); 2] = [
    ("linkerd.io/inject", "disabled"),
    ("consul.hashicorp.com/connect-inject", "false"),
];

/// Opts a Pod with this metadata out of sidecar injection by the known service meshes. A sidecar
/// would keep running after the other containers have exited. Values set by the user are preserved.
pub fn disable_injection(pod_metadata: &mut ObjectMeta) {
    let labels = &mut pod_metadata.labels;
    let annotations = &mut pod_metadata.annotations;
    for (map, pairs) in [(labels, LABELS), (annotations, ANNOTATIONS)] {
        let map = map.get_or_insert_default();
        for (key, value) in pairs {
            map.entry(key.to_owned()).or_insert(value.to_owned());
        }
    }
}
