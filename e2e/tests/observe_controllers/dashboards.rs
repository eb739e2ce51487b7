//! Runs the queries of the chart's dashboards on a real Prometheus.

use serde_json::Value;

use crate::listed::metrics;
use crate::prometheus::Prometheus;

const DASHBOARDS: [(&str, &str); 5] = [
    (
        "overview",
        include_str!("../../../charts/kairos-operator/dashboards/overview.json"),
    ),
    (
        "nodeop",
        include_str!("../../../charts/kairos-operator/dashboards/nodeop.json"),
    ),
    (
        "upgrade",
        include_str!("../../../charts/kairos-operator/dashboards/upgrade.json"),
    ),
    (
        "artifact",
        include_str!("../../../charts/kairos-operator/dashboards/artifact.json"),
    ),
    (
        "labeller",
        include_str!("../../../charts/kairos-operator/dashboards/labeller.json"),
    ),
];

#[test]
fn every_metric_is_on_a_dashboard() {
    for metric in metrics() {
        let is_shown = DASHBOARDS
            .iter()
            .any(|(_, text)| text.contains(metric.name));
        assert!(is_shown, "no panel shows {}", metric.name);
    }
}

/// Value for `$__rate_interval`. Grafana uses at least four scrape intervals, which are one second
/// here.
const RATE_INTERVAL: &str = "15s";

struct Query {
    dashboard: &'static str,
    panel: Value,
    expression: String,
}

fn queries() -> Vec<Query> {
    let mut queries = Vec::new();
    for (dashboard, text) in DASHBOARDS {
        let value: Value = serde_json::from_str(text).unwrap();
        for panel in value["panels"].as_array().unwrap() {
            for target in panel["targets"].as_array().into_iter().flatten() {
                let expression = target["expr"].as_str().unwrap();
                queries.push(Query {
                    dashboard,
                    panel: panel.clone(),
                    expression: expression.replace("$__rate_interval", RATE_INTERVAL),
                });
            }
        }
    }
    queries
}

/// Returns every query without a result, or without a result that is a number.
pub(crate) async fn panels_without_data(prometheus: &Prometheus) -> Vec<String> {
    let queries = queries();
    assert!(queries.len() > 60, "only {} queries", queries.len());
    let mut empty = Vec::new();
    for query in queries {
        let series = prometheus.query(&query.expression).await;
        let number = |series: &Value| series["value"][1].as_str()?.parse::<f64>().ok();
        let is_number = |series: &Value| number(series).is_some_and(|value| !value.is_nan());
        if !series.iter().any(is_number) {
            let title = &query.panel["title"];
            empty.push(format!("{} {title}: {}", query.dashboard, query.expression));
        }
    }
    empty
}
