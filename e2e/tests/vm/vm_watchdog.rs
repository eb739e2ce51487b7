//! Upgrades a virtual machine to images that boot but do not join the cluster, or start no Pod. The
//! machine falls back to its previous image automatically. Only `cargo xtask test vm` runs it.

use std::time::Duration;

use api_types::nodeop::{NodePhase, NodeStatus};
use e2e::machine::{
    DOES_NOT_JOIN, Fixture, INSTALLED, NEXT, NODE, NOT_PERSISTENT, STARTS_NO_POD, Upgrade,
};
use e2e::wait;

/// Time within which the rollback watchdog removes itself after the machine has joined.
const DISARM_TIMEOUT: Duration = Duration::from_mins(20);
/// Time within which a machine that has failed its verification is back on its previous image.
const FALLBACK_TIMEOUT: Duration = Duration::from_mins(50);
/// Time within which the status reports a fallback, once the machine is Ready again.
const REPORT_TIMEOUT: Duration = Duration::from_mins(10);

/// The steps take an hour, so all of them run before any result is compared.
#[tokio::test(flavor = "multi_thread")]
async fn falls_back_unless_node_joins() {
    let mut fixture = Fixture::start("watchdog").await.unwrap();
    let mut failures = Vec::new();
    // Only a watchdog without the persistent partition keeps the log in /oem.
    for (version, log) in [(NOT_PERSISTENT, "/oem/"), (DOES_NOT_JOIN, "/usr/local/")] {
        let bad = Upgrade {
            version,
            fallback_after: Some(300),
            ..Upgrade::default()
        };
        let entry = fixture.upgrade(&bad).await.unwrap();
        failures.push((entry, log, fixture.booted().await.unwrap()));
    }

    let good = Upgrade {
        version: NEXT,
        fallback_after: Some(900),
        ..Upgrade::default()
    };
    let good = fixture.upgrade(&good).await.unwrap();
    let left = watchdog_leftovers(&mut fixture).await;
    let mut boots = Vec::new();
    for number in 1..=2 {
        fixture.machine.reboot().await.unwrap();
        fixture
            .times
            .end(format!("reboot {number} after the good upgrade"));
        boots.push(fixture.booted().await.unwrap());
    }
    println!("{}", fixture.times);

    for (entry, log, after_return) in failures {
        let log = format!("Its log is in {log}");
        has_failed(
            &fixture,
            &entry,
            &["is back on", "did not join the cluster", &log],
        );
        assert_eq!(after_return, "v3.6.0 COS_PASSIVE");
    }
    assert_eq!(
        good.report,
        Some(format!("Upgraded {}", fixture.reported(NEXT)))
    );
    assert_eq!(left, "");
    assert_eq!(boots, ["v3.7.0 COS_ACTIVE"; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn falls_back_without_network() {
    let mut fixture = Fixture::start("network").await.unwrap();
    let upgrade = Upgrade {
        version: NEXT,
        fallback_after: Some(480),
        loses_network: true,
        ..Upgrade::default()
    };
    let failed = fixture.upgrade(&upgrade).await.unwrap();
    let boot = fixture.machine.boot_id().await.unwrap();
    fixture.machine.wait_ready(&boot).await.unwrap();
    fixture
        .times
        .end("until the machine has gone back without its network");
    fixture.machine.plug_in().await.unwrap();
    let status = fixture.status(&upgrade.name()).await.unwrap();
    println!("{}", fixture.times);

    let reason = "booted, but no gateway answers";
    has_failed(&fixture, &status.node_statuses[NODE], &[reason]);
    assert_eq!(fixture.booted().await.unwrap(), "v3.6.0 COS_PASSIVE");

    // The next boot starts after the announced time, by as long as the shutdown takes.
    let announced = failed.fallback.unwrap().time.unwrap().0;
    let started = fixture
        .machine
        .run("sed -n 's/^btime //p' /proc/stat")
        .await;
    let delay = started.unwrap().trim().parse::<i64>().unwrap() - announced.as_second();
    println!("the previous image started {delay} s after the announced time");
    assert!((-60..=300).contains(&delay), "{delay} s");
    let is_reported = wait::within(REPORT_TIMEOUT, async || {
        let status = fixture.status(&upgrade.name()).await.unwrap_or_default();
        let entry = status.node_statuses.get(NODE);
        entry.is_some_and(NodeStatus::has_fallen_back)
    })
    .await;
    assert!(is_reported, "{:#?}", fixture.status(&upgrade.name()).await);
}

/// With k0s and k3s, the operator is gone until the machine is back. With a plain kubelet, it runs
/// on the host, so it may fail the node first and report the fallback later.
#[tokio::test(flavor = "multi_thread")]
async fn falls_back_unless_pods_start() {
    let mut fixture = Fixture::start("no-pod").await.unwrap();
    let upgrade = Upgrade {
        version: STARTS_NO_POD,
        fallback_after: Some(300),
        ..Upgrade::default()
    };
    let mut entry = fixture.upgrade(&upgrade).await.unwrap();
    let is_reported = wait::within(FALLBACK_TIMEOUT, async || {
        if let Some(mut status) = fixture.status(&upgrade.name()).await {
            entry = status.node_statuses.remove(NODE).unwrap();
        }
        let message = entry.message.as_deref().unwrap_or_default();
        message.contains("was not verified in time") || message.contains("has fallen back")
    })
    .await;
    println!("{}", fixture.times);
    assert!(is_reported, "{entry:#?}");
    assert_eq!(entry.phase, NodePhase::Failed);
    assert_eq!(fixture.booted().await.unwrap(), "v3.6.0 COS_PASSIVE");
}

/// Checks that the node has failed, and that its message contains this text and names the image
/// that it falls back to.
pub(crate) fn has_failed(fixture: &Fixture, entry: &NodeStatus, expected: &[&str]) {
    let message = entry.message.as_deref().unwrap_or_default();
    assert_eq!(entry.phase, NodePhase::Failed, "{message}");
    for part in expected.iter().chain([&&*fixture.reported(INSTALLED)]) {
        assert!(message.contains(part), "{part} is not in {message}");
    }
}

/// Waits until the rollback watchdog has removed itself, and returns any leftovers: variables
/// that would affect GRUB, a writable state partition, and notes in `/oem`.
async fn watchdog_leftovers(fixture: &mut Fixture) -> String {
    let machine = &fixture.machine;
    let is_gone = wait::within(DISARM_TIMEOUT, async || {
        let found = machine.run("ls /oem").await.unwrap();
        !found.contains("95_rollback_watchdog.yaml")
    })
    .await;
    assert!(is_gone, "the watchdog has not removed itself");
    fixture.times.end("until the watchdog has removed itself");
    let notes = "/run/initramfs/cos-state/boot_assessment";
    let script = format!(
        "grub2-editenv {notes} list | grep =yes || true
        grep 'cos-state.* rw[, ]' /proc/1/mountinfo || true
        ls -A /oem | grep watchdog || true"
    );
    fixture.machine.run(&script).await.unwrap()
}
