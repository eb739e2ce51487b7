//! The rows that start in the middle of a rollout to all workers, whose status is then half full.
//! The nodes have no Pods, because other rows measure the drain.
//!
//! Each measurement starts and ends while the command of one node is running, and the controllers
//! are at rest. It therefore covers each step equally often.

use std::time::Duration;

use anyhow::ensure;
use api_types::nodeopupgrade::UpgradePhase;
use api_types::{NodeConfig, NodeOp, NodeOpUpgrade};
use e2e::wait;
use e2e::world::has_finished;
use serde_json::json;
use tokio::time::timeout;

use super::{Measured, OPERATOR, sample};
use crate::fixture::{Fixture, Kind, NAME, Status, TIMEOUT};
use crate::measure::{Bench, Per};
use crate::objects::{LABEL_WORKER, image, worker_name};

/// How often a wait for commands checks that the operation has not failed.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const CLOUD_CONFIG: &str = "write_files:
- {path: /etc/rancher/k3s/config.yaml.d/90-pods.yaml, content: 'kubelet-arg+: [max-pods=150]'}
";

pub(super) async fn upgrade(bench: &Bench<'_>) -> Measured {
    upgrade_half(bench).await?;
    let mut lines = next_nodes(bench, "the middle of an upgrade").await?;
    for (feature, per, verb) in [
        ("status of an upgrade", Per::Run, "status"),
        (
            "status --watch of an upgrade",
            Per::Minute,
            "status --watch",
        ),
        ("pause of an upgrade", Per::Run, "pause"),
        ("resume of an upgrade", Per::Run, "resume"),
    ] {
        lines.extend(
            bench
                .kairos(feature, per, &format!("{verb} {NAME}"))
                .await?,
        );
    }
    Ok(lines)
}

pub(super) async fn rollback(bench: &Bench<'_>) -> Measured {
    let fixture = bench.fixture;
    upgrade_half(bench).await?;
    let failure = async {
        fixture.kubelet.state.send_modify(|state| {
            state.rejects_image = true;
            state.command_limit = None;
        });
        // The upgrade has failed before its rollback starts.
        let is_back = wait::until(async || {
            fixture.status::<NodeOpUpgrade>().await.is_ok_and(|status| {
                status.phase == Some(UpgradePhase::Failed) && status.rolled_back.is_some()
            })
        });
        ensure!(is_back.await, "the failed node was not rolled back");
        Ok(())
    };
    let feature = "a node fails and is rolled back";
    let automatic = bench.measure(feature, Per::Run, failure).await?;
    let command = format!("rollback {}", worker_name(0));
    let requested = bench
        .kairos("rollback of a node", Per::Run, &command)
        .await?;
    Ok([automatic, requested].concat())
}

pub(super) async fn configure(bench: &Bench<'_>) -> Measured {
    let fixture = bench.fixture;
    bench.start(&OPERATOR).await?;
    limit_commands(fixture, 0);
    std::fs::write(
        fixture.cluster.directory().join("config.yaml"),
        CLOUD_CONFIG,
    )?;
    let command = format!("configure {NAME} -f config.yaml -l {LABEL_WORKER} --detach");
    let start = bench
        .kairos("configure --detach", Per::Run, &command)
        .await?;
    complete_half::<NodeConfig>(fixture).await?;
    Ok([
        start,
        next_nodes(bench, "the middle of a NodeConfig").await?,
    ]
    .concat())
}

async fn upgrade_half(bench: &Bench<'_>) -> anyhow::Result<()> {
    let fixture = bench.fixture;
    bench.start(&OPERATOR).await?;
    limit_commands(fixture, 0);
    let spec = json!({"image": image(), "nodeSelector": {"matchLabels": {LABEL_WORKER: "true"}}});
    fixture.create::<NodeOpUpgrade>(spec).await?;
    complete_half::<NodeOpUpgrade>(fixture).await
}

/// Completes the first node, and then the rest of the first half at once, which saves hours.
async fn complete_half<K: Kind>(fixture: &Fixture) -> anyhow::Result<()> {
    let half = fixture.size.nodes / 2;
    finish_commands(fixture, 1).await?;
    fixture.edit::<K>(json!({"concurrency": half - 1})).await?;
    until_commands(fixture, half).await?;
    fixture.edit::<K>(json!({"concurrency": 1})).await?;
    finish_commands(fixture, half).await?;
    // Otherwise, the Events of all those nodes would count for the next ones.
    let completed = i64::try_from(half)?;
    let has_followed = |status: &Status| {
        let counts = status.summary.as_ref();
        counts.is_some_and(|counts| counts.completed >= completed)
    };
    fixture.until::<K>(has_followed).await
}

async fn next_nodes(bench: &Bench<'_>, feature: &str) -> Measured {
    let size = bench.fixture.size;
    let nodes = finish_commands(bench.fixture, size.nodes / 2 + sample(size));
    let lines = bench
        .measure(feature, Per::Node(sample(size)), nodes)
        .await?;
    let started = bench.fixture.kubelet.state.borrow().started_commands;
    ensure!(
        started == size.nodes / 2 + sample(size) + 1,
        "{started} commands have started"
    );
    Ok(lines)
}

pub(super) fn limit_commands(fixture: &Fixture, limit: usize) {
    let state = &fixture.kubelet.state;
    state.send_modify(|state| state.command_limit = Some(limit));
}

/// Lets this many commands finish in all, and waits until the next one has started.
async fn finish_commands(fixture: &Fixture, count: usize) -> anyhow::Result<()> {
    limit_commands(fixture, count);
    until_commands(fixture, count + 1).await
}

/// Waits until this many commands have started in all.
pub(super) async fn until_commands(fixture: &Fixture, count: usize) -> anyhow::Result<()> {
    let started = || {
        fixture
            .kubelet
            .until(move |state| state.started_commands >= count)
    };
    let waiting = async {
        while timeout(CHECK_INTERVAL, started()).await.is_err() {
            let status = fixture.status::<NodeOp>().await.unwrap_or_default();
            ensure!(
                !has_finished(&status),
                "the NodeOp has ended: {:?}",
                status.message
            );
        }
        Ok(())
    };
    timeout(TIMEOUT, waiting).await?
}
