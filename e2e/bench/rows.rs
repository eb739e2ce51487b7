//! What each row does, and which parts of that it measures.

mod artifacts;
mod cluster;
mod drains;
mod nodes;
mod rollouts;
mod updates;

use futures::FutureExt as _;
use futures::future::LocalBoxFuture;
use serde_json::{Value, json};

use crate::arguments::{Row, Size};
use crate::measure::{Bench, Controller};
use crate::objects::LABEL_HOSTNAME;
use crate::table::Line;

type Measured = anyhow::Result<Vec<Line>>;

/// The controllers of operations on nodes.
const OPERATOR: [Controller; 2] = [Controller::NodeOp, Controller::Upgrade];

pub(crate) fn measure<'a>(row: Row, bench: &'a Bench<'a>) -> LocalBoxFuture<'a, Measured> {
    match row {
        Row::Status => nodes::status(bench).boxed_local(),
        Row::Command => nodes::command(bench).boxed_local(),
        Row::MinReady => nodes::min_ready(bench).boxed_local(),
        Row::Labeller => nodes::labeller(bench).boxed_local(),
        Row::Latest => updates::latest(bench).boxed_local(),
        Row::Signature => updates::signature(bench).boxed_local(),
        Row::Upgrade => rollouts::upgrade(bench).boxed_local(),
        Row::Rollback => rollouts::rollback(bench).boxed_local(),
        Row::Configure => rollouts::configure(bench).boxed_local(),
        Row::WaitingBuilds => artifacts::waiting_builds(bench).boxed_local(),
        Row::Download => artifacts::download(bench).boxed_local(),
        Row::Idle => cluster::idle(bench).boxed_local(),
        Row::Preview => cluster::preview(bench).boxed_local(),
        Row::Paused => cluster::paused(bench).boxed_local(),
        Row::ClusterCheck => cluster::check(bench).boxed_local(),
        Row::ControlPlane => cluster::control_plane(bench).boxed_local(),
        Row::Health => cluster::health(bench).boxed_local(),
        Row::Replacements => drains::replacements(bench).boxed_local(),
        Row::BlockedDrain => drains::blocked(bench).boxed_local(),
        Row::Drain => drains::one(bench).boxed_local(),
        Row::Rolling => drains::rolling(bench).boxed_local(),
        Row::Workloads => drains::workloads(bench).boxed_local(),
        Row::Drains => drains::many(bench).boxed_local(),
        // These have a cluster and a report of their own.
        Row::Agent | Row::Builds => async { Ok(Vec::new()) }.boxed_local(),
    }
}

/// Returns over how many nodes the cost of one node is averaged.
fn sample(size: Size) -> usize {
    (size.nodes / 12).min(3)
}

/// Adds a selector of these nodes to a spec.
fn on_nodes(nodes: &[String], mut spec: Value) -> Value {
    let expression = json!({"key": LABEL_HOSTNAME, "operator": "In", "values": nodes});
    spec["nodeSelector"] = json!({"matchExpressions": [expression]});
    spec
}
