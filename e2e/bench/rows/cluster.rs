//! The rows in which the controllers examine a whole cluster with its workloads.

use anyhow::ensure;
use api_types::conditions::Reason;
use api_types::names::{CONTROL_PLANE_LABELS, LABEL_HEALTH_CHECKS, VALUE_TRUE};
use api_types::{NodeOp, NodeOpUpgrade};
use k8s_openapi::api::rbac::v1::ClusterRole;
use serde_json::json;
use tokio::time::timeout;

use super::{Measured, OPERATOR, on_nodes};
use crate::fixture::workloads::namespace;
use crate::fixture::{CONTROL_PLANE_NODES, Status};
use crate::measure::{Bench, Controller, Per};
use crate::objects::{image, worker_name};

/// Fills the cluster, and starts the controllers of operations.
pub(super) async fn prepare(bench: &Bench<'_>) -> anyhow::Result<()> {
    bench.fixture.fill().await?;
    bench.start(&OPERATOR).await
}

pub(super) async fn idle(bench: &Bench<'_>) -> Measured {
    bench.fixture.fill().await?;
    let start = bench.start(&[
        Controller::NodeOp,
        Controller::Upgrade,
        Controller::Artifact,
    ]);
    let start = bench.measure("the start", Per::Run, start).await?;
    Ok([start, bench.wait("nothing to do", 1).await?].concat())
}

pub(super) async fn preview(bench: &Bench<'_>) -> Measured {
    prepare(bench).await?;
    let command = format!("upgrade {} --preview", image());
    bench.kairos("upgrade --preview", Per::Run, &command).await
}

pub(super) async fn paused(bench: &Bench<'_>) -> Measured {
    let fixture = bench.fixture;
    prepare(bench).await?;
    let spec = json!({"image": image(), "paused": true});
    fixture.create::<NodeOpUpgrade>(spec).await?;
    fixture
        .until::<NodeOpUpgrade>(|status| status.preview.is_some())
        .await?;
    let first = fixture.status::<NodeOpUpgrade>().await?.preview;
    // Measures from one preview to the next, because any other window would miss a part of them.
    let period = async {
        let renewed = fixture.until::<NodeOpUpgrade>(|status| status.preview != first);
        timeout(bench.window(25), renewed).await.unwrap_or(Ok(()))
    };
    bench.measure("a paused upgrade", Per::Minute, period).await
}

pub(super) async fn check(bench: &Bench<'_>) -> Measured {
    prepare(bench).await?;
    let spec = on_nodes(&[bench.fixture.spare_node(0)], json!({"image": image()}));
    let upgrade = bench.fixture.complete::<NodeOpUpgrade>(spec);
    let feature = "one node with the checks of the cluster";
    bench.measure(feature, Per::Run, upgrade).await
}

pub(super) async fn control_plane(bench: &Bench<'_>) -> Measured {
    prepare(bench).await?;
    let selector = json!({"matchLabels": {CONTROL_PLANE_LABELS[0]: "true"}});
    let spec = json!({"image": image(), "nodeSelector": selector});
    let upgrade = bench.fixture.complete::<NodeOpUpgrade>(spec);
    let per = Per::Node(CONTROL_PLANE_NODES);
    bench
        .measure("an upgrade of the control plane", per, upgrade)
        .await
}

pub(super) async fn health(bench: &Bench<'_>) -> Measured {
    let fixture = bench.fixture;
    let role = json!({
        "metadata": {"name": "health-checks", "labels": {LABEL_HEALTH_CHECKS: VALUE_TRUE}},
        "rules": [{"apiGroups": [""], "resources": ["nodes", "pods"], "verbs": ["get", "list"]}],
    });
    fixture
        .create_all::<ClusterRole>([role].into_iter())
        .await?;
    prepare(bench).await?;
    let last = worker_name(fixture.size.nodes - 1);
    let spec = json!({"command": ["true"], "healthChecks": [
        {"apiVersion": "v1", "kind": "Pod", "namespace": namespace(fixture.shape, 0, 1),
            "expression": "object.status.phase == 'Running'"},
        {"apiVersion": "v1", "kind": "Node",
            "expression": format!("object.metadata.name != '{last}'")},
    ]});
    fixture
        .create::<NodeOp>(on_nodes(&[fixture.spare_node(0)], spec))
        .await?;
    let is_waiting = |status: &Status| {
        let conditions = &status.conditions;
        conditions
            .iter()
            .any(|condition| condition.reason == Reason::HealthCheck)
    };
    fixture.until::<NodeOp>(is_waiting).await?;
    let lines = bench.wait("a failing health check", 1).await?;
    // A check that stops at an error or a limit would look cheap.
    let message = fixture
        .status::<NodeOp>()
        .await?
        .message
        .unwrap_or_default();
    ensure!(
        message.contains(&last),
        "the checks have not reached {last}: {message}"
    );
    Ok(lines)
}
