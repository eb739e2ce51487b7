//! The metrics of this controller: counters that start at 0, and the series that describe nodes.

use api_types::NodeExt as _;
use api_types::detection::DetectionResult;
use api_types::names::{LABEL_MANAGED, VALUE_TRUE};
use api_types::next_boot::NextBoot;
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use kube::runtime::reflector::Store;
use operator_runtime::metrics::{
    self, Counters, Labels, ObjectGauge, ObjectSeries, ReconcileMetrics, counters,
};
use prometheus_client::registry::Registry;
use strum::VariantNames as _;

use crate::node;
use crate::values::{BOOT_STATE, IMAGE_DIGEST};

const INFO: ObjectGauge = ObjectGauge {
    name: "node_info",
    help: "1 for each Kairos node, with the system that it runs in the labels",
};
const FAILURES: ObjectGauge = ObjectGauge {
    name: "node_detection_failures",
    help: "Consecutive failed detections of a node whose last detection has failed",
};

/// The metrics of this controller.
#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    /// Finished detections, by result.
    pub(crate) detections: Counters,
    /// Duration and errors of reconciles.
    pub(crate) reconciles: ReconcileMetrics,
}

impl Metrics {
    /// Registers the counters of this controller.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let help = "Detections that finished, by result";
        let results = DetectionResult::VARIANTS;
        Self {
            detections: counters(registry, "labeller_detections", help, "result", results),
            reconciles: ReconcileMetrics::register(registry),
        }
    }
}

/// Exports the series of the Nodes in this cache.
pub(crate) fn export_nodes(metrics: &metrics::Metrics, nodes: Store<Node>) {
    metrics.describe_objects(&[&FAILURES, &INFO], move || {
        nodes.state().iter().map(|node| describe(node)).collect()
    });
}

fn describe(node: &Node) -> ObjectSeries {
    let label = |name: &str| node.labels().get(&format!("kairos.io/{name}"));
    let annotation = |name: &str| node.annotations().get(&format!("kairos.io/{name}"));
    let object = Labels::default().with("node", &node.metadata.name);
    let kubelet = node.info().map(|system| &system.kubelet_version);
    let info = object
        .clone()
        .with("release", label("release"))
        .with("kubernetes_version", kubelet)
        .with("digest", annotation(IMAGE_DIGEST))
        .with("boot_state", label(BOOT_STATE))
        .with(
            "next_image",
            NextBoot::from_node(node).map(|next| next.image),
        )
        .with("status", status(node));
    let is_kairos = node.labels().get(LABEL_MANAGED).map(String::as_str) == Some(VALUE_TRUE);
    let failures = node::failures(node);
    let is_failing = failures > 0 && !node::is_disabled(node);
    is_kairos
        .then(|| info.series(&INFO, 1))
        .into_iter()
        .chain(is_failing.then(|| object.series(&FAILURES, failures.into())))
        .collect()
}

fn status(node: &Node) -> &'static str {
    if !node.is_ready() {
        "NotReady"
    } else if node.is_cordoned() {
        "Cordoned"
    } else {
        "Ready"
    }
}

#[cfg(test)]
mod tests {
    use api_types::names::ANNOTATION_NEXT_BOOT;
    use serde_json::json;

    use super::*;

    /// Returns a node with all labels, a name of 63 characters, and an image for its next boot.
    fn node(number: usize, managed: &str) -> Node {
        let digest = format!("sha256:{}", "0".repeat(64));
        let tag = "v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1";
        let next = json!({
            "image": format!("quay.io/kairos/hadron:{tag}@{digest}"), "bootID": "b",
            "upgrade": "default/kairos", "installation": "Finished",
        });
        let record = r#"{"at":"2026-01-01T00:00:00Z","boot":"b","result":"Failed","failures":3}"#;
        serde_json::from_value(json!({
            "metadata": {
                "name": format!("{number:063}"),
                "labels": {
                    LABEL_MANAGED: managed, "kairos.io/release": "v4.6.0",
                    "kairos.io/boot-state": "passive",
                },
                "annotations": {
                    "kairos.io/image-digest": digest,
                    ANNOTATION_NEXT_BOOT: next.to_string(),
                    "operator.kairos.io/detected": if number == 0 { record } else { "" },
                },
            },
            "spec": {"unschedulable": true},
            "status": {
                "conditions": [{"type": "Ready", "status": "True"}],
                "nodeInfo": {"bootID": "b", "kubeletVersion": "v1.37.2+k3s1"},
            },
        }))
        .unwrap()
    }

    fn scrape(nodes: impl IntoIterator<Item = Node>) -> String {
        let metrics = metrics::Metrics::new("node-labeller", "1");
        metrics.register(Metrics::register);
        export_nodes(&metrics, fake_apiserver::cache(nodes));
        metrics.encode().unwrap()
    }

    #[test]
    fn scrape_of_5000_nodes_fits_3_mb() {
        let text = scrape((0..5000).map(|number| node(number, VALUE_TRUE)));
        println!("{} bytes", text.len());
        assert!(text.len() < 3_000_000);
        let labels = "release=\"v4.6.0\",kubernetes_version=\"v1.37.2+k3s1\",digest=\"sha256:0";
        assert_eq!(text.matches(labels).count(), 5000);
        assert_eq!(text.matches("\"passive\",next_image=\"quay").count(), 5000);
        assert_eq!(text.matches("status=\"Cordoned\"} 1\n").count(), 5000);
        let failures = format!("\nkairos_node_detection_failures{{node=\"{:063}\"}} 3\n", 0);
        assert!(text.contains(&failures));
    }

    #[test]
    fn disabled_node_has_no_series() {
        assert!(!scrape([node(0, "false")]).contains("{node="));
    }
}
