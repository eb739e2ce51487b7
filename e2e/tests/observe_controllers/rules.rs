//! Tests the alert rules with promtool.

use std::path::{Path, PathBuf};
use std::process::Command;

use e2e::assets::debian_binary;

use crate::listed::check_series;

/// Names of the rule files and of their tests.
const NAMES: [&str; 4] = ["nodeop", "upgrade", "artifact", "labeller"];

fn promtool(arguments: &[&str], files: impl Iterator<Item = PathBuf>) {
    let binary = debian_binary("prometheus", "promtool").unwrap();
    let output = Command::new(binary)
        .args(arguments)
        .args(files)
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
}

fn here() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/observe_controllers")
}

/// Returns the path of a rule file in the chart.
pub(crate) fn rule_file(name: &str) -> PathBuf {
    let chart = Path::new(env!("CARGO_MANIFEST_DIR")).join("../charts/kairos-operator");
    chart.join(format!("alerts/{name}.yaml"))
}

/// Returns the paths of all rule files.
pub(crate) fn rule_files() -> impl Iterator<Item = PathBuf> {
    NAMES.into_iter().map(rule_file)
}

#[test]
fn promtool_accepts_the_alert_rules() {
    promtool(&["check", "rules", "--lint-fatal"], rule_files());
}

#[test]
fn alerts_fire_when_they_should_and_not_otherwise() {
    promtool(
        &["test", "rules"],
        NAMES
            .map(|name| here().join(format!("rules/{name}.yaml")))
            .into_iter(),
    );
}

#[test]
fn alerts_are_tested_with_series_that_controllers_show() {
    for name in NAMES {
        let tests = std::fs::read_to_string(here().join(format!("rules/{name}.yaml"))).unwrap();
        // Every target of Prometheus has the metric `up`.
        let used = tests
            .split("series: '")
            .skip(1)
            .filter_map(|rest| rest.split('\'').next())
            .filter(|series| !series.starts_with("up{"));
        for series in used {
            check_series(series);
        }
    }
}

#[test]
fn every_alert_is_seen_to_fire_and_not_to_fire() {
    for name in NAMES {
        let rules = std::fs::read_to_string(rule_file(name)).unwrap();
        let tests = std::fs::read_to_string(here().join(format!("rules/{name}.yaml"))).unwrap();
        for alert in rules
            .lines()
            .filter_map(|line| line.trim().strip_prefix("- alert: "))
        {
            let fires = format!("alertname: {alert}\n    exp_alerts:");
            let is_silent = format!("alertname: {alert}}}");
            assert!(tests.contains(&fires), "{alert} is never seen to fire");
            assert!(
                tests.contains(&is_silent),
                "{alert} is never seen not to fire"
            );
        }
    }
}
