//! Checks the text of the alerts. `e2e/tests/kwok/observe_controllers` checks when they fire.

use std::collections::BTreeMap;

use serde::Deserialize;

/// The alert rules in the format of Prometheus.
const ALERTS: [&str; 5] = [
    include_str!("../../../charts/kairos-operator/alerts/controllers.yaml"),
    include_str!("../../../charts/kairos-operator/alerts/nodeop.yaml"),
    include_str!("../../../charts/kairos-operator/alerts/upgrade.yaml"),
    include_str!("../../../charts/kairos-operator/alerts/artifact.yaml"),
    include_str!("../../../charts/kairos-operator/alerts/labeller.yaml"),
];

#[derive(Deserialize)]
struct RuleFile {
    groups: Vec<RuleGroup>,
}

#[derive(Deserialize)]
struct RuleGroup {
    rules: Vec<Rule>,
}

/// An alert, or with empty fields a recording rule.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Rule {
    alert: String,
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
}

fn rules(text: &str) -> Vec<Rule> {
    let file: RuleFile = serde_saphyr::from_str(text).unwrap();
    file.groups
        .into_iter()
        .flat_map(|group| group.rules)
        .filter(|rule| !rule.alert.is_empty())
        .collect()
}

#[test]
fn every_alert_has_description_and_runbook() {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    for rule in ALERTS.into_iter().flat_map(rules) {
        let has_annotation = |key: &str| {
            rule.annotations
                .get(key)
                .is_some_and(|text| text.len() > 10)
        };
        assert!(
            has_annotation("summary") && has_annotation("description"),
            "{}",
            rule.alert
        );
        assert!(
            ["warning", "critical"].contains(&&*rule.labels["severity"]),
            "{}",
            rule.alert
        );
        // Users route our alerts by this prefix.
        assert!(rule.alert.starts_with("Kairos"), "{}", rule.alert);
        let (path, anchor) = rule.annotations["runbook_url"].split_once('#').unwrap();
        let runbook = std::fs::read_to_string(root.join(path)).unwrap();
        let mut sections = runbook.split("\n### ").skip(1);
        let explains = |section: &str| {
            let heading = section.lines().next().unwrap_or_default();
            heading.to_lowercase().replace(' ', "-") == anchor && section.contains(&rule.alert)
        };
        assert!(
            sections.any(explains),
            "{path} has no section {anchor} about {}",
            rule.alert
        );
    }
}
