//! Evaluates the panels of the chart's dashboards on a real Prometheus.

use std::path::PathBuf;
use std::process::Command;

use e2e::assets::{self, Tool};
use e2e::chart;
use e2e::command::Run as _;
use serde_json::Value;

use super::prometheus::{FOREIGN, Prometheus, Row, Rows, VALUE};

const DASHBOARDS: [&str; 5] = ["overview", "nodeop", "upgrade", "artifact", "labeller"];

fn path(dashboard: &str) -> PathBuf {
    chart::directory().join(format!("dashboards/{dashboard}.json"))
}

#[test]
fn dashboards_match_grafana_schemas() {
    Command::new(assets::tool(Tool::CheckDashboards).unwrap())
        .args(DASHBOARDS.map(path))
        .run()
        .unwrap();
}

pub(crate) struct Panel(Value);

impl Panel {
    fn all(dashboard: &str) -> Vec<Self> {
        let text = std::fs::read_to_string(path(dashboard)).unwrap();
        let dashboard: Value = serde_json::from_str(&text).unwrap();
        let panels = dashboard["panels"].as_array().unwrap();
        panels.iter().cloned().map(Self).collect()
    }

    pub(crate) fn find(dashboard: &str, title: &str) -> Self {
        Self::all(dashboard)
            .into_iter()
            .find(|panel| panel.0["title"] == title)
            .unwrap_or_else(|| panic!("{dashboard} has no panel {title}"))
    }

    /// Returns the answer to each query, with this value of the variable `cluster`.
    async fn answers(&self, prometheus: &Prometheus, cluster: &str) -> Vec<Rows> {
        let mut answers = Vec::new();
        for target in self.0["targets"].as_array().unwrap() {
            let query = target["expr"]
                .as_str()
                .unwrap()
                .replace("$cluster", cluster)
                .replace("$name", ".*")
                .replace("$__range", "7d");
            answers.push(prometheus.query(&query).await);
        }
        answers
    }

    /// Returns the rows that the panel shows. Like Grafana, it merges the answers by the labels
    /// that all of them have, and then renames the columns.
    pub(crate) async fn rows(&self, prometheus: &Prometheus, cluster: &str) -> Rows {
        let answers = self.answers(prometheus, cluster).await;
        let is_key = |label: &String| {
            let has_it = |rows: &Rows| rows.0.iter().any(|row| row.contains_key(label));
            answers.iter().all(|rows| rows.0.is_empty() || has_it(rows))
        };
        let key = |row: &Row| -> Row {
            let mut key = row.clone();
            key.retain(|label, _| !label.starts_with(VALUE) && is_key(label));
            key
        };
        let mut merged: Vec<Row> = Vec::new();
        for (rows, id) in answers.iter().zip('A'..) {
            for mut row in rows.0.clone() {
                if answers.len() > 1 {
                    let value = row.remove(VALUE).unwrap();
                    row.insert(format!("{VALUE} #{id}"), value);
                }
                let same = merged.iter_mut().find(|known| key(known) == key(&row));
                match same {
                    Some(known) if id != 'A' => known.extend(row),
                    _ => merged.push(row),
                }
            }
        }
        let organize = self.0["transformations"]
            .as_array()
            .and_then(|transformations| transformations.last());
        let header = |name: String| {
            let renamed =
                organize.and_then(|organize| organize["options"]["renameByName"][&name].as_str());
            renamed.map_or(name, str::to_owned)
        };
        let rename = |row: Row| {
            row.into_iter()
                .map(|(name, value)| (header(name), value))
                .collect()
        };
        Rows(merged.into_iter().map(rename).collect())
    }
}

/// Checks that every query has an answer, and that none shows a target that is not ours.
pub(crate) async fn check_all_panels(prometheus: &Prometheus) {
    for dashboard in DASHBOARDS {
        for panel in Panel::all(dashboard) {
            let title = format!("{dashboard}, {}", panel.0["title"]);
            let own = panel.answers(prometheus, ".*").await;
            assert!(
                own.iter().all(|rows| !rows.0.is_empty()),
                "{title}: {own:?}"
            );
            // A number without data must not look like 0.
            for rows in panel.answers(prometheus, FOREIGN).await {
                assert!(rows.0.is_empty(), "{title}: {rows:?}");
            }
        }
    }
}
