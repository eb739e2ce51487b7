//! `cargo xtask bench`: measures what the nodeop-controller costs in time and API requests, on a
//! real control plane with simulated kubelets, and what [`builds`] cost in time and disk space.
//!
//! Times are reported as a ratio to the same steps by bare requests, on a fresh cluster in the same
//! run. Request counts come from the audit log, and include Events but not leader election.

mod bare;
mod builds;
mod fixture;
mod usage;

use std::time::{Duration, Instant};

use anyhow::ensure;
use api_types::nodeop::{NodeOpStatus, NodePhase, NodeStep, Phase};
use clap::{Parser, ValueEnum};
use e2e::world::has_finished;
use serde_json::{Value, json};
use tokio::time::sleep;

use fixture::{Fixture, STUCK_WORKLOADS, Workload};

#[derive(Debug, Parser)]
struct Arguments {
    /// The scenarios to run. Default: all except `builds`, which needs root.
    scenarios: Vec<Scenario>,
    /// Number of nodes in the scenario `command`.
    #[arg(long, default_value_t = 500)]
    nodes: usize,
    /// Its `concurrency`; 0 means all nodes at once.
    #[arg(long, default_value_t = 0)]
    concurrency: usize,
    /// Use the smallest sizes, which show only that the benchmark works.
    #[arg(long)]
    tiny: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Scenario {
    Command,
    Rolling,
    BlockedDrain,
    MinReady,
    Workloads,
    Replacements,
    Builds,
}

/// The dimensions of the scenarios.
struct Scale {
    command_nodes: usize,
    /// Nodes in the cluster of the rolling scenario.
    cluster_nodes: usize,
    /// How many nodes of that cluster are rebooted.
    rebooted_nodes: usize,
    blocked_nodes: usize,
    /// How often each build runs. An odd number, so that one run is the median.
    build_runs: usize,
    /// Time for a cluster or controller to finish the work that follows its start.
    settle: Duration,
    /// Time over which a request rate is measured.
    window: Duration,
}

impl Scale {
    const TINY: Self = Self {
        command_nodes: 3,
        cluster_nodes: 3,
        rebooted_nodes: 2,
        blocked_nodes: 2,
        build_runs: 1,
        settle: Duration::ZERO,
        window: Duration::from_secs(1),
    };

    const fn full(command_nodes: usize) -> Self {
        Self {
            command_nodes,
            cluster_nodes: 200,
            rebooted_nodes: 8,
            blocked_nodes: 20,
            build_runs: 5,
            settle: Duration::from_secs(10),
            window: Duration::from_mins(1),
        }
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    let scale = if arguments.tiny {
        Scale::TINY
    } else {
        Scale::full(arguments.nodes)
    };
    let scenarios = match &arguments.scenarios[..] {
        [] => &[
            Scenario::Command,
            Scenario::Rolling,
            Scenario::BlockedDrain,
            Scenario::MinReady,
            Scenario::Workloads,
            Scenario::Replacements,
        ],
        selected => selected,
    };
    for scenario in scenarios {
        match scenario {
            Scenario::Command => Box::pin(command(&scale, arguments.concurrency)).await?,
            Scenario::Rolling => Box::pin(rolling(&scale)).await?,
            Scenario::BlockedDrain => Box::pin(blocked_drain(&scale)).await?,
            Scenario::MinReady => Box::pin(min_ready(&scale)).await?,
            Scenario::Workloads => Box::pin(workloads(&scale)).await?,
            Scenario::Replacements => Box::pin(replacements(&scale)).await?,
            Scenario::Builds => Box::pin(builds::run(scale.build_runs)).await?,
        }
    }
    Ok(())
}

async fn command(scale: &Scale, concurrency: usize) -> anyhow::Result<()> {
    let nodes = scale.command_nodes;
    println!("command: a plain command on {nodes} nodes");
    let start = || Fixture::start(nodes, nodes, Workload::None, scale.settle);
    let spec = json!({"concurrency": concurrency});
    let run = complete(start().await?, spec).await?;
    let jobs: Vec<_> = run
        .created
        .into_iter()
        .filter_map(bare::Created::job)
        .collect();
    ensure!(jobs.len() == nodes, "there are {} Jobs", jobs.len());
    let baseline = bare::jobs(&start().await?, &jobs, concurrency).await?;
    print_ratio(run.elapsed, baseline);
    Ok(())
}

async fn rolling(scale: &Scale) -> anyhow::Result<()> {
    let all = scale.cluster_nodes;
    let selected = scale.rebooted_nodes;
    println!("rolling: {selected} of {all} nodes drained and rebooted one by one");
    let start = || Fixture::start(all, selected, Workload::Evictable, scale.settle);
    let spec = json!({
        "concurrency": 1,
        "drainOptions": {"enabled": true},
        "rebootOnSuccess": true,
        "verify": {"command": ["true"]},
    });
    let run = complete(start().await?, spec).await?;
    let baseline = bare::rolling(&start().await?, &run.created).await?;
    print_ratio(run.elapsed, baseline);
    Ok(())
}

async fn blocked_drain(scale: &Scale) -> anyhow::Result<()> {
    let nodes = scale.blocked_nodes;
    println!("blocked-drain: {nodes} drains, each blocked by a PodDisruptionBudget on one Pod");
    let fixture = Fixture::start(nodes + 1, nodes, Workload::Blocked, scale.settle).await?;
    let spec = json!({"concurrency": 0, "drainOptions": {"enabled": true}});
    let rate = request_rate(&fixture, spec, NodeStep::Draining, scale.window).await?;
    println!("  {:.1} requests per node and minute", rate / float(nodes));
    Ok(())
}

async fn min_ready(scale: &Scale) -> anyhow::Result<()> {
    println!("min-ready: one node waiting out minReadySeconds");
    let fixture = Fixture::start(1, 1, Workload::None, scale.settle).await?;
    let spec = json!({"cordon": true, "minReadySeconds": 3600});
    let rate = request_rate(&fixture, spec, NodeStep::Soaking, scale.window).await?;
    println!("  {rate:.1} requests per minute");
    Ok(())
}

async fn workloads(scale: &Scale) -> anyhow::Result<()> {
    println!("workloads: one rebooted node waiting for {STUCK_WORKLOADS} workloads");
    let fixture = Fixture::start(2, 1, Workload::Stuck, scale.settle).await?;
    let spec = json!({"drainOptions": {"enabled": true}, "rebootOnSuccess": true});
    let rate = request_rate(&fixture, spec, NodeStep::Soaking, scale.window).await?;
    println!("  {rate:.1} requests per minute");
    Ok(())
}

async fn replacements(scale: &Scale) -> anyhow::Result<()> {
    println!("replacements: one drained node waiting for {STUCK_WORKLOADS} replacements");
    let fixture = Fixture::start(2, 2, Workload::Broken, scale.settle).await?;
    let spec =
        json!({"concurrency": 1, "drainOptions": {"enabled": true}, "rebootOnSuccess": true});
    let rate = request_rate(&fixture, spec, NodeStep::Draining, scale.window).await?;
    println!("  {rate:.1} requests per minute");
    Ok(())
}

/// A NodeOp that has completed.
struct Run {
    elapsed: Duration,
    /// The Jobs and Pods that the controller created, in order.
    created: Vec<bare::Created>,
}

/// Runs a NodeOp to completion, prints its cost, and stops the cluster.
async fn complete(fixture: Fixture, spec: Value) -> anyhow::Result<Run> {
    let controller = fixture.start_controller().await?;
    let before = fixture.requests()?;
    let cpu_before = usage::cpu_seconds(&controller)?;
    let operation = async {
        let start = Instant::now();
        fixture.create_node_op(spec).await?;
        let status = fixture.wait_for_status(has_finished).await?;
        ensure!(
            status.phase == Some(Phase::Completed),
            "the NodeOp failed: {status:#?}"
        );
        Ok(start.elapsed())
    };
    let (elapsed, created) = Box::pin(bare::record(&fixture, operation)).await?;
    // Events can be published after the status.
    sleep(fixture.settle).await;
    let after = fixture.requests()?;
    let nodes = float(fixture.selected.len());
    println!(
        "  {:.2} requests per node, {:.2} of them for Events; {:.1} CPU seconds; at most {:.0} MiB",
        float(after.all - before.all) / nodes,
        float(after.events - before.events) / nodes,
        usage::cpu_seconds(&controller)? - cpu_before,
        usage::peak_memory(&controller)?
    );
    Ok(Run { elapsed, created })
}

/// Returns the controller's requests per minute while all unfinished nodes stay at `step`.
async fn request_rate(
    fixture: &Fixture,
    spec: Value,
    step: NodeStep,
    window: Duration,
) -> anyhow::Result<f64> {
    fixture.start_controller().await?;
    fixture.create_node_op(spec).await?;
    let is_at_step = |status: &NodeOpStatus| {
        status
            .node_statuses
            .values()
            .filter(|entry| entry.step == Some(step) || entry.phase == NodePhase::Completed)
            .count()
            == fixture.selected.len()
    };
    let reach_step = async || {
        let has_settled = |status: &NodeOpStatus| is_at_step(status) || has_finished(status);
        let status = fixture.wait_for_status(has_settled).await?;
        ensure!(
            is_at_step(&status) && !has_finished(&status),
            "the nodes are not at {step:?}: {status:#?}"
        );
        Ok(())
    };
    reach_step().await?;
    sleep(fixture.settle).await;
    let before = fixture.requests()?.all;
    sleep(window).await;
    let requests = fixture.requests()?.all - before;
    reach_step().await?;
    Ok(float(requests) * 60.0 / window.as_secs_f64())
}

fn print_ratio(elapsed: Duration, baseline: Duration) {
    println!(
        "  {:.1} s against {:.1} s by bare requests: {:.2} times as long",
        elapsed.as_secs_f64(),
        baseline.as_secs_f64(),
        elapsed.div_duration_f64(baseline)
    );
}

fn float(number: usize) -> f64 {
    f64::from(u32::try_from(number).unwrap_or(u32::MAX))
}
