//! Tests the alert rules and the metrics with promtool.

use std::io::{Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use e2e::assets::debian_binary;
use e2e::chart;
use e2e::command::Run as _;
use serde_json::Value;

use super::listed::check_series;

/// Names of the rule files and of their tests.
const NAMES: [&str; 5] = ["controllers", "nodeop", "upgrade", "artifact", "labeller"];

fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(debian_binary("prometheus", "promtool").unwrap());
    command.args(arguments);
    command
}

/// Runs promtool, which must succeed.
pub(crate) fn promtool(arguments: &[&str], files: impl IntoIterator<Item = PathBuf>) {
    command(arguments).args(files).run().unwrap();
}

/// Checks a scrape with `promtool check metrics`.
pub(crate) fn check_metrics(text: &str) {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(text.as_bytes()).unwrap();
    file.rewind().unwrap();
    command(&["check", "metrics"]).stdin(file).run().unwrap();
}

/// Returns the paths of the chart's rule files.
pub(crate) fn rule_files() -> [PathBuf; NAMES.len()] {
    NAMES.map(|name| chart::directory().join(format!("alerts/{name}.yaml")))
}

fn test_files() -> [PathBuf; NAMES.len()] {
    let here = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/kwok/observe_controllers");
    NAMES.map(|name| here.join(format!("rules/{name}.yaml")))
}

/// Returns the items of a top-level list in each of these YAML files.
fn items(files: &[PathBuf], list: &str) -> Vec<Value> {
    let read = |path: &PathBuf| {
        let file: Value = serde_saphyr::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
        file[list].as_array().unwrap().clone()
    };
    files.iter().flat_map(read).collect()
}

fn array(value: &Value) -> &[Value] {
    value.as_array().unwrap()
}

#[test]
fn promtool_accepts_rules() {
    promtool(&["check", "rules", "--lint-fatal"], rule_files());
}

#[test]
fn alerts_fire_only_when_expected() {
    promtool(&["test", "rules"], test_files());
}

#[test]
fn alert_tests_use_real_series() {
    for test in items(&test_files(), "tests") {
        for input in array(&test["input_series"]) {
            let series = input["series"].as_str().unwrap();
            // Every target of Prometheus has the metric `up`, and kube-state-metrics has the
            // others.
            if !series.starts_with("up{") && !series.starts_with("kube_cronjob_") {
                check_series(series);
            }
        }
    }
}

#[test]
fn every_alert_has_firing_and_resolving_test() {
    let tests = items(&test_files(), "tests");
    let groups = items(&rule_files(), "groups");
    let alerts = groups
        .iter()
        .flat_map(|group| array(&group["rules"]))
        .filter_map(|rule| rule["alert"].as_str());
    for alert in alerts {
        // The checks of a test are in the order of their times.
        let shows_it = |test: &Value| {
            let fires: Vec<bool> = array(&test["alert_rule_test"])
                .iter()
                .filter(|check| check["alertname"] == alert)
                .map(|check| check["exp_alerts"].is_array())
                .collect();
            fires.windows(3).any(|checks| checks == [true, true, false])
        };
        assert!(tests.iter().any(shows_it), "{alert}");
    }
}

#[test]
fn chart_expects_only_installed_controllers() {
    let values = [
        "--set=prometheusRule.enabled=true,labeller.enabled=false",
        "--show-only=templates/monitoring/prometheus-rule.yaml",
    ];
    let rendered = chart::template(&values).unwrap();
    assert!(!rendered.contains("node-labeller"), "{rendered}");
    assert!(rendered.contains(r#"absent(kairos_build_info{controller="nodeop-controller"})"#));
    let directory = tempfile::tempdir().unwrap();
    let objects: Vec<Value> = serde_saphyr::from_multiple(&rendered).unwrap();
    let files = objects.iter().enumerate().map(|(index, object)| {
        let path = directory.path().join(index.to_string());
        std::fs::write(&path, object["spec"].to_string()).unwrap();
        path
    });
    promtool(&["check", "rules", "--lint-fatal"], files);
}
