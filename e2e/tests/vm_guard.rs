//! Upgrades a virtual machine to images that boot but do not join the cluster. The machine falls
//! back to its previous image automatically. Only `cargo xtask test --kairos-vm-guard` runs it.

#![allow(
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test ends at the first surprise"
)]

use std::time::Duration;

use api_types::nodeop::{NodePhase, NodeStatus};
use e2e::machine::{DOES_NOT_JOIN, INSTALLED, NEXT, NODE, Site, Upgrade};
use e2e::wait;

/// Time within which the rollback watchdog removes itself after the machine has joined.
const GUARDED: Duration = Duration::from_mins(20);

/// The steps take an hour, so all of them run before any result is compared.
#[tokio::test(flavor = "multi_thread")]
async fn a_machine_goes_back_by_itself_unless_it_joins_the_cluster() {
    let mut site = Site::start("guard").await.unwrap();
    let bad = Upgrade {
        version: DOES_NOT_JOIN,
        fallback_after: Some(300),
        ..Upgrade::default()
    };
    let not_joined = site.upgrade(&bad).await.unwrap();
    let after_return = site.booted().await.unwrap();

    let good = Upgrade {
        version: NEXT,
        fallback_after: Some(900),
        ..Upgrade::default()
    };
    let good = site.upgrade(&good).await.unwrap();
    let left = what_the_guard_leaves(&mut site).await;
    let mut boots = Vec::new();
    for number in 1..=2 {
        site.machine.reboot().await.unwrap();
        site.times
            .end(format!("reboot {number} after the good upgrade"));
        boots.push(site.booted().await.unwrap());
    }
    println!("{}", site.times);

    has_failed(
        &site,
        &not_joined,
        &["FellBack", "did not join the cluster"],
    );
    assert_eq!(after_return, "v3.6.0 COS_PASSIVE");
    assert_eq!(
        good.report,
        Some(format!("Upgraded {}", site.reported(NEXT)))
    );
    assert_eq!(left, "");
    assert_eq!(boots, ["v3.7.0 COS_ACTIVE"; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_goes_back_by_itself_if_its_new_system_has_no_network() {
    let mut site = Site::start("network").await.unwrap();
    let upgrade = Upgrade {
        version: NEXT,
        fallback_after: Some(480),
        loses_network: true,
        ..Upgrade::default()
    };
    site.upgrade(&upgrade).await.unwrap();
    let boot = site.machine.boot_id().await.unwrap();
    site.machine.wait_ready(&boot).await.unwrap();
    site.times
        .end("until the machine has gone back without its network");
    site.machine.plug_in().await.unwrap();
    let status = site.status(&upgrade.name()).await.unwrap();
    println!("{}", site.times);

    let reason = "did not join the network: no gateway answers";
    has_failed(&site, &status.node_statuses[NODE], &[reason]);
    assert_eq!(site.booted().await.unwrap(), "v3.6.0 COS_PASSIVE");
}

/// Checks that the node has failed, and that its message contains this text and names the image
/// that it falls back to.
fn has_failed(site: &Site, entry: &NodeStatus, words: &[&str]) {
    let message = entry.message.as_deref().unwrap_or_default();
    assert_eq!(entry.phase, NodePhase::Failed, "{message}");
    for part in words.iter().chain([&&*site.reported(INSTALLED)]) {
        assert!(message.contains(part), "{part} is not in {message}");
    }
}

/// Waits until the rollback watchdog has removed itself, and returns any leftovers that would
/// affect GRUB.
async fn what_the_guard_leaves(site: &mut Site) -> String {
    let machine = &site.machine;
    let is_gone = wait::within(GUARDED, async || {
        let found = machine.run("ls /oem").await.unwrap();
        !found.contains("95_upgrade_guard.yaml")
    })
    .await;
    assert!(is_gone, "the guard has not removed itself");
    site.times.end("until the guard has removed itself");
    let notes = "/run/initramfs/cos-state/boot_assessment";
    let script = format!("grub2-editenv {notes} list | grep =yes || true");
    site.machine.run(&script).await.unwrap()
}
