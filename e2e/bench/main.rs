//! `cargo xtask bench`: measures what each feature costs, at several sizes of a cluster.
//!
//! The [`rows`] of one size share a [`fixture`]: a real control plane, whose nodes a [`kubelet`] in
//! this process simulates. Each row starts its own controllers, which reach the API server through
//! a [`meter`], as the plugin does. Bytes and requests hardly depend on the profile of the
//! binaries, but CPU time and memory do.

mod agent;
mod arguments;
mod builds;
mod fixture;
mod kubelet;
mod measure;
mod meter;
mod objects;
mod rows;
mod table;
mod usage;
mod waits;

use std::process::ExitCode;

use clap::{Parser as _, ValueEnum as _};

use arguments::{Arguments, Row, Size};
use fixture::Fixture;
use measure::Bench;
use table::Line;

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    let arguments = Arguments::parse();
    let mut lines = Vec::new();
    let mut exit_code = ExitCode::SUCCESS;
    for &size in &arguments.sizes {
        let mut fixture = None;
        for &row in Row::value_variants() {
            let is_selected = arguments.rows.is_empty() || arguments.rows.contains(&row);
            if !is_selected || row.needs_real_node() {
                continue;
            }
            match Box::pin(run(&arguments, size, row, fixture.take())).await {
                Ok((used, measured)) => {
                    fixture = Some(used);
                    lines.extend(measured);
                }
                // The other rows are still worth their time, and get a new cluster.
                Err(error) => {
                    eprintln!("failed to measure {row:?} at {size}: {error:#}");
                    exit_code = ExitCode::FAILURE;
                }
            }
        }
    }
    if !lines.is_empty() {
        println!("{}", table::render(&lines));
    }
    if arguments.rows.contains(&Row::Agent) {
        println!(
            "{}",
            table::render(&Box::pin(agent::run(&arguments.sizes)).await?)
        );
    }
    if arguments.rows.contains(&Row::Builds) {
        Box::pin(builds::run()).await?;
    }
    Ok(exit_code)
}

/// Measures a row on the cluster of the previous row, or on a new one.
async fn run(
    arguments: &Arguments,
    size: Size,
    row: Row,
    used: Option<Fixture>,
) -> anyhow::Result<(Fixture, Vec<Line>)> {
    let fixture = match used {
        Some(fixture) => {
            fixture.reset().await?;
            fixture
        }
        None => Fixture::start(size, arguments.shape).await?,
    };
    let bench = Bench::new(&fixture, arguments);
    let measured = rows::measure(row, &bench).await;
    let logs = bench.stop().await?;
    let lines = measured.map_err(|error| anyhow::anyhow!("{error:#}\n{logs}"))?;
    Ok((fixture, lines))
}

#[allow(clippy::cast_precision_loss, reason = "no figure comes near 2^52")]
fn float(number: usize) -> f64 {
    number as f64
}
