//! What the main panels show after [`World::work`](super::world::World::work), in a cluster without
//! the label `cluster`.

use e2e::wait;

use super::dashboards::Panel;
use super::prometheus::Prometheus;

/// Dashboard, panel, the columns to compare, and the rows. A number has the column `Value`.
#[rustfmt::skip]
const ANSWERS: &[(&str, &str, &str, &[&str])] = &[
    ("overview", "Clusters", "State|Reason|Runs|Target|Nodes|Failed nodes|Passive or recovery",
        &["Failed|FellBack|v3.5.0 + v3.6.0|v3.6.0|4|1|1"]),
    ("overview", "Failed", "Value", &["1"]),
    ("overview", "Running", "Value", &["1"]),
    ("overview", "Completed", "Value", &["0"]),
    ("overview", "Unknown", "Value", &["0"]),
    ("overview", "Failed nodes", "Node|Reason", &["worker-2|FellBack"]),
    ("overview", "Controllers", "Controller|Replicas up|Without a leader", &[
        "artifact-controller|1|0", "node-labeller|1|0", "nodeop-controller|1|0",
        "upgrade-controller|1|0",
    ]),
    ("upgrade", "Upgrades", "Upgrade|Target|State|Reason|Done|Failed nodes", &[
        "done|v3.6.0|Completed|Completed|1|0",
        "failed|v3.6.0|Failed|FellBack|0|1",
        "running|v3.6.0|Running|Running|0|0",
        "waiting|v3.6.0|Waiting|WindowClosed|0|0",
    ]),
    ("upgrade", "Nodes in progress", "Upgrade|Node|Step", &["running|worker-3|Rebooting"]),
    ("upgrade", "Failed nodes", "Upgrade|Node|Reason", &["failed|worker-2|FellBack"]),
    ("upgrade", "Rollbacks and fallbacks", "Upgrade|Node|State|Failed because",
        &["failed|worker-2|FellBack|FellBack"]),
    ("upgrade", "Nodes done", "Value", &["1"]),
    ("upgrade", "Nodes pending", "Value", &["1"]),
    ("nodeop", "NodeOps", "NodeOp|Of upgrade|State", &[
        "broken||Failed", "done|done|Completed", "failed|failed|Failed", "restart||Completed",
        "running|running|Running", "tuning||Blocked", "waiting|waiting|Waiting",
    ]),
    ("nodeop", "NodeConfigs", "NodeConfig|State|Reason", &["tuning|Blocked|NoMatchingNodes"]),
    ("nodeop", "Failed nodes", "NodeOp|Node", &["broken|worker-1", "failed|worker-2"]),
    ("labeller", "Nodes", "Node|Status|Booted|Release|Kubernetes", &[
        "worker-0|Ready|active|v3.6.0|v1.36.3",
        "worker-1|Ready|active|v3.5.0|v1.36.3",
        "worker-2|Cordoned|passive|v3.5.0|v1.36.3",
        "worker-3|Cordoned|active|v3.5.0|v1.36.3",
    ]),
    ("labeller", "On passive or recovery", "Value", &["1"]),
    ("artifact", "OSArtifacts", "OSArtifact|Phase|Reason|Size",
        &["image|Ready|Completed|12", "unexported|Error|ExportFailed|12"]),
    ("artifact", "Failed", "Value", &["1"]),
];

/// Other queries, with the labels to compare and the series.
#[rustfmt::skip]
const SERIES: &[(&str, &str, &[&str])] = &[
    (r#"ALERTS{alertname=~".*Failed|.*NotOnActiveSystem"}"#, "alertname|name|node", &[
        "KairosNodeNotOnActiveSystem||worker-2",
        "KairosOperationFailed|broken|worker-1",
        "KairosUpgradeFailed|failed|worker-2",
    ]),
    ("kairos_artifact_failures_total > 0", "reason|Value", &["ExportFailed|1"]),
    ("kairos_upgrade_next_window_timestamp_seconds > time()", "name", &["waiting"]),
    // Prometheus renames a label of ours that collides with one of the target.
    (r#"{exported_namespace!=""} or {exported_pod!=""} or {exported_instance!=""}"#, "Value", &[]),
];

/// Waits until Prometheus gives all answers.
pub(crate) async fn check(prometheus: &Prometheus) {
    let mut wrong = Vec::new();
    wait::until(async || {
        wrong.clear();
        for (dashboard, title, columns, expected) in ANSWERS {
            let rows = Panel::find(dashboard, title).rows(prometheus, ".*").await;
            let mut found = rows.columns(columns);
            found.sort();
            if found != *expected {
                wrong.push(format!("{dashboard}, {title}: {found:?}"));
            }
        }
        for (query, labels, expected) in SERIES {
            let mut found = prometheus.query(query).await.columns(labels);
            found.sort();
            if found != *expected {
                wrong.push(format!("{query}: {found:?}"));
            }
        }
        wrong.is_empty()
    })
    .await;
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
