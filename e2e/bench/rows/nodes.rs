//! The rows that depend only on the number of nodes.

use api_types::NodeOp;
use api_types::detection::ANNOTATION_DETECTED;
use api_types::nodeop::NodeStep;
use e2e::wait;
use k8s_openapi::api::core::v1::Node;
use kube::api::ListParams;
use serde_json::json;

use super::{Measured, drains, on_nodes};
use crate::fixture::{NAME, TIMEOUT};
use crate::measure::{Bench, Controller, Per};
use crate::objects::{LABEL_WORKER, worker_name};

pub(super) async fn status(bench: &Bench<'_>) -> Measured {
    bench.kairos("status", Per::Run, "status").await
}

pub(super) async fn command(bench: &Bench<'_>) -> Measured {
    bench.start(&[Controller::NodeOp]).await?;
    let run = format!("run --name {NAME} --keep -l {LABEL_WORKER} -- uname -r");
    let run = bench.kairos("run on all nodes", Per::Run, &run).await?;
    let logs = format!("logs {NAME}");
    let logs = bench.kairos("logs of all nodes", Per::Run, &logs).await?;
    Ok([run, logs].concat())
}

pub(super) async fn min_ready(bench: &Bench<'_>) -> Measured {
    bench.start(&[Controller::NodeOp]).await?;
    let spec = json!({"command": ["true"], "cordon": true, "minReadySeconds": 3600});
    let spec = on_nodes(&[worker_name(0)], spec);
    bench.fixture.create::<NodeOp>(spec).await?;
    drains::wait_at(
        bench,
        "a node waits out minReadySeconds",
        NodeStep::Soaking,
        1,
    )
    .await
}

pub(super) async fn labeller(bench: &Bench<'_>) -> Measured {
    let labeling = async {
        bench.start(&[Controller::Labeller]).await?;
        let are_labeled = wait::within(TIMEOUT, async || {
            let nodes = bench.fixture.list::<Node>(&ListParams::default()).await;
            nodes.is_ok_and(|nodes| {
                nodes
                    .iter()
                    .all(|node| node["metadata"]["annotations"][ANNOTATION_DETECTED].is_string())
            })
        });
        anyhow::ensure!(are_labeled.await, "not all nodes are labeled");
        Ok(())
    };
    bench
        .measure("labeling all nodes", Per::Run, labeling)
        .await
}
