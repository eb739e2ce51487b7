//! The rows that drain nodes, or that wait for workloads.

use anyhow::ensure;
use api_types::NodeOp;
use api_types::nodeop::NodeStep;
use e2e::wait;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::ListParams;
use serde_json::{Value, json};

use super::cluster::prepare;
use super::rollouts::{limit_commands, until_commands};
use super::{Measured, on_nodes, sample};
use crate::fixture::workloads::{self, Placed, namespace};
use crate::fixture::{Fixture, Status};
use crate::measure::{Bench, Per};
use crate::objects::LABEL_HOSTNAME;

const MAX_DRAINS: usize = 20;
const STUCK_WORKLOADS: usize = 10;

pub(super) async fn one(bench: &Bench<'_>) -> Measured {
    drain(bench, "a drain", 1).await
}

pub(super) async fn many(bench: &Bench<'_>) -> Measured {
    let count = drains_at_once(bench.fixture);
    drain(bench, &format!("{count} drains at once"), count).await
}

async fn drain(bench: &Bench<'_>, feature: &str, count: usize) -> Measured {
    prepare(bench).await?;
    let spec = drain_spec(&bench.fixture.take_busy_nodes(count));
    let drains = bench.fixture.complete::<NodeOp>(spec);
    bench.measure(feature, Per::Run, drains).await
}

pub(super) async fn rolling(bench: &Bench<'_>) -> Measured {
    prepare(bench).await?;
    let nodes = bench.fixture.take_busy_nodes(sample(bench.fixture.size));
    let command = format!(
        "run --reboot -l '{LABEL_HOSTNAME} in ({})'",
        nodes.join(",")
    );
    bench
        .kairos("run --reboot", Per::Node(nodes.len()), &command)
        .await
}

pub(super) async fn blocked(bench: &Bench<'_>) -> Measured {
    let fixture = bench.fixture;
    let count = drains_at_once(fixture);
    let workload = Placed {
        namespace: namespace(fixture.shape, 0, 1),
        name: "blocked".to_owned(),
        // The row `replacements` uses the first two.
        nodes: (2..2 + count)
            .map(|index| fixture.spare_node(index))
            .collect(),
        has_pdb: true,
        destination: None,
    };
    prepare(bench).await?;
    workloads::deploy(fixture, std::slice::from_ref(&workload)).await?;
    hold_workloads(fixture);
    let object = json!({"metadata": {"namespace": workload.namespace, "name": workload.name}});
    let one_more = json!({"spec": {"replicas": count + 1}});
    fixture.patch::<Deployment>(&object, one_more).await?;
    let named = ListParams::default().fields("metadata.name=blocked");
    let is_exhausted = wait::until(async || {
        let pdbs = fixture
            .list::<PodDisruptionBudget>(&named)
            .await
            .unwrap_or_default();
        pdbs.iter()
            .any(|pdb| pdb["status"]["disruptionsAllowed"] == 0)
    });
    ensure!(is_exhausted.await, "the PDB still allows a disruption");
    fixture
        .create::<NodeOp>(drain_spec(&workload.nodes))
        .await?;
    let feature = format!("{count} drains that a PDB blocks");
    wait_at(bench, &feature, NodeStep::Draining, count).await
}

pub(super) async fn workloads(bench: &Bench<'_>) -> Measured {
    let fixture = bench.fixture;
    prepare(bench).await?;
    hold_workloads(fixture);
    fixture
        .create::<NodeOp>(reboot_spec(&fixture.take_busy_nodes(1)))
        .await?;
    wait_at(
        bench,
        "a node waits for its workloads",
        NodeStep::Soaking,
        1,
    )
    .await
}

pub(super) async fn replacements(bench: &Bench<'_>) -> Measured {
    let fixture = bench.fixture;
    let nodes = [0, 1].map(|index| fixture.spare_node(index));
    let stuck: Vec<Placed> = (0..STUCK_WORKLOADS)
        .map(|index| Placed {
            namespace: namespace(fixture.shape, index, STUCK_WORKLOADS),
            name: format!("stuck-{index}"),
            nodes: vec![nodes[1].clone()],
            has_pdb: false,
            destination: Some(nodes[0].clone()),
        })
        .collect();
    prepare(bench).await?;
    workloads::deploy(fixture, &stuck).await?;
    // The workloads of the first node have to come back, if it has any.
    limit_commands(fixture, 0);
    fixture.create::<NodeOp>(reboot_spec(&nodes)).await?;
    until_commands(fixture, 1).await?;
    workloads::until_all_ready(fixture).await?;
    hold_workloads(fixture);
    limit_commands(fixture, 1);
    let is_first_done = |status: &Status| {
        let counts = status.summary.as_ref();
        counts.is_some_and(|counts| counts.completed == 1)
    };
    fixture.until::<NodeOp>(is_first_done).await?;
    wait_at(
        bench,
        "a node waits for ten replacements",
        NodeStep::Draining,
        1,
    )
    .await
}

/// Measures a minute in which this many nodes of the NodeOp stay at a step.
pub(super) async fn wait_at(
    bench: &Bench<'_>,
    feature: &str,
    step: NodeStep,
    nodes: usize,
) -> Measured {
    let is_at_step = |status: &Status| {
        let entries = &status.node_statuses;
        entries
            .values()
            .filter(|entry| entry.step == Some(step))
            .count()
            == nodes
    };
    bench.fixture.until::<NodeOp>(is_at_step).await?;
    let lines = bench.wait(feature, 1).await?;
    let status = bench.fixture.status::<NodeOp>().await?;
    ensure!(
        is_at_step(&status),
        "the wait has ended: {:?}",
        status.message
    );
    Ok(lines)
}

fn hold_workloads(fixture: &Fixture) {
    let state = &fixture.kubelet.state;
    state.send_modify(|state| state.holds_workloads = true);
}

fn drains_at_once(fixture: &Fixture) -> usize {
    (fixture.size.nodes / 5).min(MAX_DRAINS)
}

fn drain_spec(nodes: &[String]) -> Value {
    let spec = json!({"command": ["true"], "concurrency": 0, "drainOptions": {"enabled": true}});
    on_nodes(nodes, spec)
}

fn reboot_spec(nodes: &[String]) -> Value {
    let mut spec = drain_spec(nodes);
    spec["concurrency"] = json!(1);
    spec["rebootOnSuccess"] = json!(true);
    spec
}
