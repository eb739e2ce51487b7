//! Tests the list of metrics against the running controllers, the alerts against sample series, and
//! the dashboards by the answers of a real Prometheus.

mod answers;
mod dashboards;
mod fleet;
pub(crate) mod http;
mod listed;
mod prometheus;
mod recipes;
mod rules;
mod world;

use std::collections::BTreeSet;

use api_types::nodeopupgrade::NodeOpUpgrade;
use e2e::objects;
use e2e::wait::eventually;
use prometheus::Prometheus;
use serde_json::{Map, Value};
use world::{Running, World};

/// Tests everything in one run, because the cluster and the work on it take most of the time.
#[tokio::test(flavor = "multi_thread")]
async fn metrics_dashboards_and_logs_describe_upgrades() {
    let mut world = World::start().await;
    for controller in &world.controllers {
        listed::check_at_the_start(&controller.name, &controller.metrics().await);
    }
    let prometheus = Prometheus::scraping(&world).await;

    Box::pin(world.work()).await;

    answers::check(&prometheus).await;
    dashboards::check_all_panels(&prometheus).await;
    prometheus.rules_are_healthy().await;
    for controller in &world.controllers {
        let text = controller.metrics().await;
        listed::check_bounds(&controller.name, &text);
        rules::check_metrics(&text);
        check_log(controller);
    }

    for index in 0..world.controllers.len() {
        let before = object_series(&world.controllers[index]).await;
        assert!(!before.is_empty());
        let standby = world.controllers[index].standby(&world.cluster).await;
        assert_eq!(object_series(&standby).await, BTreeSet::new());
        drop(standby);
        let restarted = world.controllers[index].restart(&world.cluster).await;
        eventually(&format!("the series are again {before:#?}"), async || {
            (object_series(&restarted).await == before).then_some(())
        })
        .await;
        world.controllers[index] = restarted;
    }

    objects::delete(&world.api::<NodeOpUpgrade>(), "failed").await;
    objects::delete(&world.node_api(), "worker-2").await;
    for controller in &world.controllers {
        eventually("deleted objects have no series", async || {
            let text = controller.metrics().await;
            (!text.contains("name=\"failed\"") && !text.contains("worker-2")).then_some(())
        })
        .await;
    }
}

/// Returns the series that describe objects. Only they lack the label `controller`.
async fn object_series(controller: &Running) -> BTreeSet<String> {
    controller
        .metrics()
        .await
        .lines()
        .filter(|line| !line.starts_with('#') && !line.contains("controller=\""))
        .map(str::to_owned)
        .collect()
}

/// Checks that each line is flat, and that the object and the node can be searched by their keys.
fn check_log(controller: &Running) {
    let parse = |line: &str| {
        let fields: Map<String, Value> = serde_json::from_str(line).unwrap();
        let is_nested = |value: &Value| value.is_object() || value.is_array();
        assert!(!fields.values().any(is_nested), "{line}");
        // The parser keeps only one of two equal keys, so a duplicate key would shorten the line.
        assert_eq!(serde_json::to_string(&fields).unwrap().len(), line.len());
        Value::Object(fields)
    };
    let lines: Vec<Value> = controller.log().lines().map(parse).collect();
    let (kind, name, node) = match &*controller.name {
        "nodeop-controller" => ("NodeOp", "broken", Some("worker-1")),
        "upgrade-controller" => ("NodeOpUpgrade", "failed", Some("worker-2")),
        "artifact-controller" => ("OSArtifact", "image", None),
        _ => ("Node", "worker-0", Some("worker-0")),
    };
    let is_about_it = |line: &Value| {
        line["kind"] == kind && line["name"] == name && line["node"].as_str() == node
    };
    assert!(lines.iter().any(is_about_it), "{}", controller.log());
}
