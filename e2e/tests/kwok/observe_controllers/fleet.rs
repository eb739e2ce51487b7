//! Tests the overview and the query of `docs/gitops.md` with the series of 200 clusters.

use std::fmt::Write as _;
use std::time::SystemTime;

use e2e::supervisor::Supervisor;
use serde_json::json;

use super::dashboards::Panel;
use super::listed::check_series;
use super::prometheus::Prometheus;
use super::rules::promtool;

const CLUSTERS: usize = 200;
const PAGE: &str = include_str!("../../../../docs/gitops.md");

/// Returns the series of the fleet in the `OpenMetrics` format. The first clusters are special.
fn series(now: u64) -> String {
    let mut text = String::new();
    for number in 0..CLUSTERS {
        let (state, target, releases, age) = match number {
            0 => ("Failed", "v4.7.0", ["v4.6.0", "v4.6.0", "v4.7.0"], 0),
            1 => ("Waiting", "v4.7.0", ["v4.6.0"; 3], 0),
            // This cluster has not received the commit.
            2 => ("Completed", "v4.6.0", ["v4.6.0"; 3], 0),
            // This cluster completed the upgrade, and has sent no metrics for two days.
            3 => ("Completed", "v4.7.0", ["v4.7.0"; 3], 2 * 24 * 3600),
            // A node has returned to its previous image after the upgrade.
            4 => ("Completed", "v4.7.0", ["v4.7.0", "v4.7.0", "v4.6.0"], 0),
            _ => ("Completed", "v4.7.0", ["v4.7.0"; 3], 0),
        };
        let mut add = |name: &str, labels: &str| {
            let series = format!("kairos_{name}{{cluster=\"site-{number}\",{labels}}}");
            if number == 0 {
                check_series(&series);
            }
            writeln!(text, "{series} 1 {}", now - age).unwrap();
        };
        add("build_info", "controller=\"upgrade-controller\"");
        // This cluster's upgrade-controller is being moved, and is not the leader yet.
        if number == 9 {
            continue;
        }
        add(
            "reconcile_loop_running",
            "controller=\"upgrade-controller\"",
        );
        // This cluster has not received a commit that changes only the Kubernetes version.
        let kubernetes = if number == 5 { "v1.36.3" } else { "v1.37.2" };
        // Automatic updates and Renovate add the digest.
        let digest = if number % 2 == 0 { "@sha256:abab" } else { "" };
        let image = format!("hadron:standard-amd64-generic-{target}-k3s-{kubernetes}-k3s1{digest}");
        add(
            "upgrade_info",
            &format!("name=\"kairos\",state=\"{state}\",target=\"{target}\",image=\"{image}\""),
        );
        for (node, release) in releases.into_iter().enumerate() {
            let has_fallen_back = number == 4 && release != target;
            let boot = if has_fallen_back { "passive" } else { "active" };
            // The new image has killed a node after the upgrade had completed.
            let status = if (number, node) == (6, 0) {
                "NotReady"
            } else {
                "Ready"
            };
            let labels = format!("node=\"{node}\",release=\"{release}\",boot_state=\"{boot}\"");
            add("node_info", &format!("{labels},status=\"{status}\""));
        }
        // An upgrade under another name has repaired this cluster's failed upgrade.
        if number == 8 {
            add(
                "upgrade_info",
                r#"name="bad",phase="Failed",state="Repaired",target="v4.6.9""#,
            );
        }
        // This cluster's upgrade has completed, but left out a protected node.
        if number == 7 {
            add("upgrade_nodes", "name=\"kairos\",state=\"Pending\"");
        }
    }
    text + "# EOF\n"
}

#[tokio::test]
async fn lists_200_clusters_and_promotion_blockers() {
    let supervisor = Supervisor::start().unwrap();
    let directory = supervisor.directory();
    let file = directory.join("fleet.txt");
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    std::fs::write(&file, series(now)).unwrap();
    let backfill = ["tsdb", "create-blocks-from", "openmetrics"];
    promtool(&backfill, [file, directory.join("data")]);
    let spawn = |process| supervisor.spawn(&process).unwrap();
    let prometheus = Prometheus::start(directory, |_| json!({}), spawn).await;

    let panel = Panel::find("overview", "Clusters");
    let rows = panel.rows(&prometheus, ".*").await;
    let rows = rows.columns("Cluster|State|Runs|Target");
    assert_eq!(rows.len(), CLUSTERS);
    let need_attention = [
        "site-3|Silent||",
        "site-0|Failed|v4.6.0 + v4.7.0|v4.7.0",
        "site-9|Unknown||",
        "site-1|Waiting|v4.6.0|v4.7.0",
    ];
    assert_eq!(rows[..4], need_attention);
    assert!(rows.contains(&"site-4|Completed|v4.7.0 + v4.6.0|v4.7.0".to_owned()));
    let repaired = panel.rows(&prometheus, "site-8").await;
    assert_eq!(repaired.columns("State|Target"), ["Completed|v4.7.0"]);
    let completed = Panel::find("overview", "Completed")
        .rows(&prometheus, "site-8")
        .await;
    assert_eq!(completed.columns("Value"), ["1"]);
    for (title, cluster, expected) in [
        ("Failed", "site-8", &["0"][..]),
        ("Failed", "site-9", &[]),
        ("Unknown", ".*", &["2"]),
    ] {
        let shown = Panel::find("overview", title)
            .rows(&prometheus, cluster)
            .await;
        assert_eq!(shown.columns("Value"), expected, "{title} {cluster}");
    }
    let two = panel.rows(&prometheus, "site-(5|6)").await;
    let mut two = two.columns("Cluster|Not Ready");
    two.sort();
    assert_eq!(two, ["site-5|0", "site-6|1"]);

    let (_, rest) = PAGE.split_once("```promql\n").unwrap();
    let (query, _) = rest.split_once("```").unwrap();
    let mut listed = prometheus.query(query).await.columns("cluster");
    listed.sort();
    let expected: Vec<_> = (0..=7)
        .chain([9])
        .map(|number| format!("site-{number}"))
        .collect();
    assert_eq!(listed, expected);
}
