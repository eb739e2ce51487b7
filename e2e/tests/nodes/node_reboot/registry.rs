//! Tests a registry that runs on the node itself, so that the drain evicts it.

use api_types::nodeop::{NodeStep, Phase, RebootStatus};
use k8s_openapi::api::core::v1::Pod;
use serde_json::json;

use super::fixture::NODES;
use super::on_nodes;

const HOST: &str = "registry.shop.example.com";

#[test]
fn operation_survives_draining_its_registry() {
    // The drain evicts the Pod only while another node is in service.
    on_nodes(&[NODES[0], NODES[1]], async |fixture| {
        let name = NODES[1];
        let images = fixture.nodes.images();
        // The kubelet pulls the `latest` tag at every container start, unless the Pod sets another
        // pull policy.
        let [tool, check] = ["tool", "check"].map(|image| format!("{HOST}/{image}:latest"));
        for image in [&tool, &check] {
            images.put(image, fixture.nodes.busybox().unwrap()).unwrap();
        }
        // This Pod terminates slowly, so that the drain takes a moment.
        let registry = json!({
            "metadata": {"name": "registry"},
            "spec": {"nodeName": name, "terminationGracePeriodSeconds": 3, "containers": [{
                "name": "main", "image": "busybox",
                "command": ["sh", "-c", "trap '' TERM; while :; do sleep 1; done"],
            }]},
        });
        fixture.world.create::<Pod>(registry).await;
        let spec = json!({
            "command": ["true"], "image": tool, "rebootOnSuccess": true,
            "drainOptions": {"enabled": true, "force": true},
            "verify": {"command": ["true"], "image": check},
            "nodeSelector": {"matchLabels": {"kubernetes.io/hostname": name}},
        });
        fixture.create("registry-gone", spec).await;
        fixture
            .world
            .entry("registry-gone", name, "has pulled its images", |entry| {
                entry.step.is_some_and(NodeStep::has_slot)
            })
            .await;
        images.forget(HOST).unwrap();
        let status = fixture.finished("registry-gone").await;
        assert_eq!(status.phase, Some(Phase::Completed), "{status:#?}");
        assert_eq!(
            status.node_statuses[name].reboot_status,
            Some(RebootStatus::Completed)
        );
    });
}
