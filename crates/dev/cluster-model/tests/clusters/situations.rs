//! Small busy clusters with an expected ending. The upgrade is created at 62 s, counts the Pods at
//! 72 s, and has a timeout of 300 s for workloads.

use cluster_model::{BusyCluster, BusyEnd, BusyRun, Image};
use serde_json::{Value, json};

use crate::busy::story;
use crate::controllers::controllers;

/// Upgrades a cluster, to a bad image if it has a defect. The story shows if the test fails.
fn upgrade(cluster: &Value, incidents: &Value) -> BusyRun {
    let image = match cluster["defect"] {
        Value::Null => Image::Good,
        _ => Image::Bad,
    };
    let json = json!({"cluster": cluster, "incidents": incidents});
    let busy: BusyCluster = serde_json::from_value(json).unwrap();
    let run = busy.upgrade(image, controllers);
    println!("{}", story(&busy, &run));
    run
}

fn violations(run: &BusyRun) -> Vec<&str> {
    run.counterexamples
        .iter()
        .map(|found| found.class.as_str())
        .collect()
}

/// Like [`upgrade`], and all guarantees have to hold.
fn play(cluster: &Value, incidents: &Value) -> BusyRun {
    let run = upgrade(cluster, incidents);
    assert_eq!(violations(&run), [""; 0]);
    run
}

/// Returns a tainted control-plane node with this many workers.
fn workers(count: usize, entries: &Value) -> Value {
    json!({"control_plane": 1, "workers": count, "tainted": true, "entries": entries})
}

/// Returns three control-plane nodes. The upgrade compares the whole cluster after each of them.
fn servers(entry: &Value) -> Value {
    json!({"control_plane": 3, "entries": [entry]})
}

fn with_defect(mut cluster: Value, defect: &str) -> Value {
    cluster["defect"] = json!(defect);
    cluster
}

/// An application that only the last of three nodes can run.
fn on_last_server() -> Value {
    servers(&json!({"Deployment": {"hosts": [2], "placement": "OneNode"}}))
}

mod outages {
    use super::*;

    #[test]
    fn upgrade_continues_after_outage() {
        let run = play(&on_last_server(), &json!([[80, {"Outage": [0, 900]}]]));
        assert_eq!(run.end, BusyEnd::Completed);
        assert!(run.waited > 0);
    }

    #[test]
    fn wait_fails_after_twelve_hours() {
        let run = play(
            &on_last_server(),
            &json!([[80, {"Outage": [0, 13 * 3600]}]]),
        );
        assert!(run.waited.abs_diff(12 * 3600) < 600, "{}", run.waited);
        assert_eq!(run.end, BusyEnd::Failed);
        assert_eq!(run.reason, "ClusterDegraded");
        assert_eq!(run.reached, ["cp1"]);
    }
}

mod pulls {
    use super::*;

    fn rate_limit() -> Value {
        json!([[62, {"RateLimit": 1500}]])
    }

    fn two_replicas_on_second_worker() -> Value {
        workers(2, &json!([{"Deployment": {"hosts": [1, 1]}}]))
    }

    #[test]
    fn rate_limit_hits_daemon_set_of_only_server() {
        let agent = json!({"DaemonSet": {"hosts": [0], "pulls_always": true}});
        let cluster = json!({"control_plane": 1, "entries": [agent]});
        let run = play(&cluster, &rate_limit());
        assert_eq!(run.end, BusyEnd::Completed);
        assert!(run.waited > 0);
    }

    #[test]
    fn rate_limit_hits_evicted_replica() {
        let run = play(&two_replicas_on_second_worker(), &rate_limit());
        assert_eq!(run.end, BusyEnd::Completed);
        assert!(run.waited > 0);
    }

    #[test]
    fn wrong_tag_does_not_stop_upgrade() {
        let cluster = workers(2, &json!([{"Deployment": {"hosts": [0, 1]}}]));
        let rollouts = json!([
            [63, {"Rollout": [0, "WrongTag"]}],
            [1500, {"Rollout": [0, "Working"]}],
        ]);
        assert_eq!(play(&cluster, &rollouts).end, BusyEnd::Completed);
    }

    // The drain moves the only Pod away from the only copy of its image.
    #[test]
    fn rollback_returns_pod_to_its_image() {
        let cluster = workers(2, &json!([{"Deployment": {"hosts": [1]}}]));
        let run = play(&cluster, &json!([[62, {"MissingImage": [0, 3000]}]]));
        assert_eq!(run.rolled_back, ["w1"]);
        let is_return = |line: &str| line.starts_with("web0-") && line.ends_with("scheduled on w2");
        let returned = run.story.iter().find(|(_, line)| is_return(line));
        assert!(returned.is_some_and(|(at, _)| *at < 1000), "{returned:?}");
    }

    #[test]
    fn image_that_breaks_pulls_is_rolled_back() {
        let agent = json!([{"DaemonSet": {"hosts": [0, 1], "pulls_always": true}}]);
        for defect in ["BreaksDns", "BreaksCertificates"] {
            for cluster in [two_replicas_on_second_worker(), workers(2, &agent)] {
                let run = play(&with_defect(cluster, defect), &json!([]));
                assert_eq!(run.reached, ["cp1", "w1"]);
                assert_eq!(run.rolled_back, ["w1"]);
                assert_eq!(run.short, [""; 0]);
            }
        }
    }
}

/// Something keeps the first node's damage from counting as evidence against a bad image.
mod hidden_defects {
    use super::*;

    // After the outage, the Pod is Ready for half a minute between its crashes.
    #[test]
    fn crash_loop_follows_outage() {
        let cluster = with_defect(on_last_server(), "CrashesFirstEntryLateEverywhere");
        let run = play(&cluster, &json!([[80, {"Outage": [0, 900]}]]));
        assert!(run.waited > 0);
        assert_eq!(run.reached, ["cp1"]);
    }

    #[test]
    fn crash_loop_follows_rate_limit() {
        let pods = json!({"hosts": [0], "placement": "OneNode", "pulls_always": true});
        let cluster = with_defect(
            servers(&json!({"Deployment": pods})),
            "CrashesFirstEntryLate",
        );
        let run = play(&cluster, &json!([[62, {"RateLimit": 1500}]]));
        assert!(run.waited > 0);
        assert_eq!(run.reached, ["cp1"]);
        assert_eq!(run.rolled_back, ["cp1"]);
        assert_eq!(run.short, [""; 0]);
    }

    // The database restarts in place on the first node, and is Ready. Its client on the last node
    // crashes until the database leaves the image.
    #[test]
    fn administrator_heals_application() {
        let entry = json!({"WithDatabase": {
            "client": {"hosts": [2], "placement": "OneNode"},
            "database": {"hosts": [0], "storage": "EmptyDir"},
        }});
        let cluster = with_defect(servers(&entry), "BreaksDatabaseService");
        for (actions, reason) in [
            (json!([[1000, {"Drain": 0}]]), "ClusterDegraded"),
            (
                json!([[1000, {"Drain": 0}], [1020, {"Uncordon": 0}]]),
                "ClusterDegraded",
            ),
            (json!([[1000, {"RollBack": 0}]]), "ClusterDegraded"),
            // A node that reboots within an hour of its success is verified again.
            (json!([[1000, {"BootPrevious": 0}]]), "VerifyFailed"),
        ] {
            let run = play(&cluster, &actions);
            assert!(run.waited > 0, "{actions}");
            assert_ne!(run.end, BusyEnd::Unfinished, "{actions}");
            assert_eq!(run.reached, ["cp1"], "{actions}");
            assert_eq!(run.reason, reason, "{actions}");
            assert_eq!(run.short, [""; 0], "{actions}");
        }
    }
}

/// The drain of the second worker withholds what a Pod on the first one needs in order to start.
mod own_drain {
    use super::*;

    fn check(cluster: &Value) {
        let run = play(cluster, &json!([]));
        assert_eq!(run.end, BusyEnd::Completed);
        assert_eq!(run.short, [""; 0]);
    }

    fn with_database(count: usize, client: &Value, database: &Value) -> Value {
        let entry = json!({"WithDatabase": {"client": client, "database": database}});
        workers(count, &json!([entry]))
    }

    // As with `mysql-0`. The standby keeps that replica off the other worker.
    #[test]
    fn client_needs_first_replica() {
        let database = json!({"hosts": [1, 0], "placement": "OnePerNode"});
        check(&with_database(2, &json!({"hosts": [1]}), &database));
    }

    #[test]
    fn longhorn_volume_has_one_replica() {
        let user = |host: usize| json!({"StatefulSet": {"hosts": [host], "storage": "Attached"}});
        let mut cluster = workers(2, &json!([{"Longhorn": {"copies": 1}}, user(0), user(1)]));
        cluster["longhorn_policy"] = json!("AlwaysAllow");
        check(&cluster);
    }

    // The first client moves to the third worker. While the PDB holds the second one, the drain
    // evicts their database.
    #[test]
    fn clients_share_node_with_database() {
        let client = json!({
            "hosts": [1, 1], "budget": {"MaxUnavailable": 1}, "startup": {"Seconds": 3},
        });
        let database = json!({"hosts": [1, 0], "storage": "Local"});
        check(&with_database(3, &client, &database));
    }

    #[test]
    fn stateful_set_is_partly_updated() {
        let client = json!({"hosts": [1, 1, 1], "update": "BrokenCanary"});
        let database = json!({"hosts": [1], "placement": "Oversized"});
        check(&with_database(2, &client, &database));
    }
}
