//! Gives a virtual machine images and a configuration whose stage `initramfs` never ends, and tests
//! the rollback watchdog with Trusted Boot. Only `cargo xtask test vm` runs it.

use std::fs;

use api_types::nodeop::NodeStatus;
use e2e::images::{Image, ImageConfig, Store};
use e2e::machine::{DOES_NOT_JOIN, Fixture, INSTALLED, LATEST, Upgrade, image};
use e2e::nodes::{BootMode, Signing, System};
use serde_json::json;

use crate::vm::vm_guarded_nodeop::{cloud_config, roll_out};
use crate::vm::vm_trusted_boot::{PROTECTION, STATE};
use crate::vm::vm_watchdog::has_failed;

const HANGS: &str = "v3.7.1";
const RESTARTS: &str = "v3.7.2";
/// The cloud config in which the images differ.
const CONFIG: &str = "system/oem/99_test.yaml";
const HANG: &str = "sleep 1000000";
const RESET: &str = "this boot hangs before systemd; resetting the machine";
/// The `fallbackAfterSeconds` of the good image, and so at least the limit of its timer.
const GOOD_SECONDS: i32 = 600;

/// Returns the cloud config of a version.
fn config(version: &str) -> String {
    let count_timers = |file| format!("grep -l 'sysrq-trigge[r]' /proc/*/cmdline | wc -l > {file}");
    let no_kubelet = "ln -s /dev/null /run/systemd/system/kubelet.service".to_owned();
    let (initramfs, boot) = match version {
        HANGS => (HANG.to_owned(), String::new()),
        DOES_NOT_JOIN => (no_kubelet, String::new()),
        RESTARTS => (no_kubelet, "sleep 30; systemctl reboot".to_owned()),
        _ => (
            format!("sleep 30; {}", count_timers("/run/timers-before")),
            format!("sleep 10; {}", count_timers("/run/timers-after")),
        ),
    };
    let stages = json!({"initramfs": [{"commands": [initramfs]}], "boot": [{"commands": [boot]}]});
    format!("#cloud-config\n{}\n", json!({"stages": stages}))
}

fn store_images(store: &Store, system: &System) -> anyhow::Result<()> {
    let installed = system.image()?.finish()?;
    let own = system.file("etc/kairos-release")?;
    for version in [HANGS, LATEST] {
        let release = own.replace(INSTALLED, version);
        let layer = Image::new(ImageConfig::default())
            .file("etc/kairos-release", 0o644, release.as_bytes())?
            .file(CONFIG, 0o644, config(version).as_bytes())?;
        store.put_on(&image(version), &installed, layer)?;
    }
    Ok(())
}

fn store_signed_images(store: &Store, system: &System) -> anyhow::Result<()> {
    let installed = system.image()?.finish()?;
    let own = system.file("etc/kairos-release")?;
    for version in [DOES_NOT_JOIN, HANGS, RESTARTS, LATEST] {
        let layer = system.with_file((CONFIG, &config(version)), || {
            system.signed_layer(&own.replace(INSTALLED, version), Signing::INSTALLED)
        })?;
        store.put_on(&image(version), &installed, layer)?;
    }
    Ok(())
}

async fn upgrade(fixture: &mut Fixture, version: &'static str, seconds: i32) -> NodeStatus {
    let upgrade = Upgrade {
        version,
        fallback_after: Some(seconds),
        ..Upgrade::default()
    };
    fixture.upgrade(&upgrade).await.unwrap()
}

/// Returns how often the console has shown this text so far.
fn times_shown(fixture: &Fixture, text: &str) -> usize {
    let console = fs::read(fixture.machine.console()).unwrap();
    String::from_utf8_lossy(&console).matches(text).count()
}

/// Checks that the timer runs in the boot of a good image, and ends. `left` lists the watchdog's
/// paths in `/oem` afterwards.
async fn good_image_outlives_timer(fixture: &mut Fixture, left: &str) {
    let resets = times_shown(fixture, RESET);
    let entry = upgrade(fixture, LATEST, GOOD_SECONDS).await;
    let script = format!(
        "until [ $(cut -d. -f1 /proc/uptime) -gt {} ]; do sleep 5; done
        cat /run/timers-before /run/timers-after; find /oem -path '*watchdog*'",
        GOOD_SECONDS + 120
    );
    let timers = fixture.machine.run(&script).await.unwrap();
    fixture.times.end("until the limit of the timer has passed");
    println!("{}", fixture.times);
    assert_eq!(entry.report, Some(format!("Upgraded {LATEST}")));
    assert_eq!(timers, format!("1\n0\n{left}"));
    assert_eq!(times_shown(fixture, RESET), resets);
}

/// The steps take an hour, so all of them run before any result is compared.
#[tokio::test(flavor = "multi_thread")]
async fn hanging_image_and_configuration_undo_themselves() {
    let start = Fixture::start_with("hangs", BootMode::Grub, store_images);
    let mut fixture = start.await.unwrap();

    let hang = cloud_config(&json!({"commands": [HANG]}));
    let quick = json!({"fallbackAfterSeconds": 300});
    let configuration = roll_out(&mut fixture, "hang", &hang, quick).await;
    let after_configuration = (
        times_shown(&fixture, RESET),
        fixture.booted().await.unwrap(),
    );
    let upgraded = upgrade(&mut fixture, HANGS, 300).await;
    let after_image = (
        times_shown(&fixture, RESET),
        fixture.booted().await.unwrap(),
    );
    // Only the next guarded NodeOp clears the notes about the configuration.
    let notes = "/oem/.rollback-watchdog";
    let left = format!("{notes}\n{notes}/configuration\n{notes}/configuration/hung\n");
    good_image_outlives_timer(&mut fixture, &left).await;

    assert_eq!(configuration.cause(), Some("FellBack"));
    let message = configuration.message.unwrap();
    assert!(message.contains("has hung early in its boot"), "{message}");
    assert_eq!(after_configuration, (2, "v3.6.0 COS_ACTIVE".to_owned()));
    has_failed(
        &fixture,
        &upgraded,
        &["hung early in its boot", "is back on"],
    );
    assert_eq!(after_image, (4, "v3.6.0 COS_PASSIVE".to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
async fn trusted_boot_falls_back() {
    let start = Fixture::start_with("trusted-hangs", BootMode::TrustedBoot, store_signed_images);
    let mut fixture = start.await.unwrap();
    let mut failures = Vec::new();
    // With its long timeout, only the number of its boots can end the image that restarts.
    for (version, seconds, problem, resets) in [
        (DOES_NOT_JOIN, 300, "did not join the cluster", 0),
        (HANGS, 300, "hung early in its boot", 3),
        (RESTARTS, 3600, "did not join the cluster", 3),
    ] {
        let entry = upgrade(&mut fixture, version, seconds).await;
        let state = fixture.machine.run(STATE).await.unwrap();
        failures.push((entry, problem, state, times_shown(&fixture, RESET), resets));
    }
    good_image_outlives_timer(&mut fixture, "").await;

    for (entry, problem, state, resets, expected_resets) in failures {
        has_failed(&fixture, &entry, &[problem, "is back on"]);
        assert_eq!(state, "v3.6.0 passive_mode active+0-3.conf passive.conf\n");
        assert_eq!(resets, expected_resets);
    }
    assert!(times_shown(&fixture, "has restarted twice with its new system") > 0);
    let state = fixture.machine.run(STATE).await.unwrap();
    assert_eq!(state, "v3.10.0 active_mode active.conf passive.conf\n");
    assert_eq!(fixture.machine.run(PROTECTION).await.unwrap(), "1 2\n");
}
