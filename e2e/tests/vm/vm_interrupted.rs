//! Interrupts an upgrade of a virtual machine just after kairos-agent has written the image, by a
//! power cut and by a deletion. Only `cargo xtask test vm` runs it.

use std::fs;
use std::time::Duration;

use e2e::machine::{BAD_DROP_IN, Fixture, NEXT, NODE, Upgrade};
use e2e::wait;

/// Time within which a write or a deletion has ended, without hardware virtualization.
const TIMEOUT: Duration = Duration::from_mins(30);
pub(crate) const LOADED_EXTENSIONS: &str = "ls /run/extensions";
/// Stops the node agent while kairos-agent moves the images, and ends when kairos-agent has ended.
/// The command line of a process is empty from then on.
const STOP_AFTER_WRITE: &str = r#"
cd /run/initramfs/cos-state/cOS
running=$(stat -c %i active.img)
until [ "$(stat -c %i passive.img)" = "$running" ]; do sleep 1; done
kairos_agent=$(pgrep -of 'kairos-agent upgrade --source dir:/tm[p]')
ps -o ppid= -p "$kairos_agent" > /run/stopped
kill -STOP $(cat /run/stopped)
while grep -qs . "/proc/$kairos_agent/cmdline"; do sleep 1; done
"#;

/// Enables an extension for the active slot with the machine's own kairos-agent. The link in /run
/// is what a boot leaves.
pub(crate) async fn load_extension(fixture: &Fixture) {
    let files = [("usr/bin/firmware", "#!/bin/sh\n")];
    let url = fixture.publish_extension("firmware", &files).unwrap();
    let script = format!(
        "set -e
        cd /var/lib/kairos
        curl --fail --silent --create-dirs --output extensions/firmware.sysext.raw {url}
        kairos-agent sysext enable --active firmware
        ln -s $PWD/extensions/active/firmware.sysext.raw /run/extensions/"
    );
    fixture.machine.run(&script).await.unwrap();
}

/// Runs a script in the background of the machine, when kairos-agent has next written an image.
async fn after_write(fixture: &Fixture, script: &str) {
    let start = format!(
        "cat > /run/after-write << 'END'{STOP_AFTER_WRITE}{script}\nEND\n\
         systemd-run sh -e /run/after-write"
    );
    fixture.machine.run(&start).await.unwrap();
}

/// The image's drop-in would also keep the kubelet of the previous image from starting.
#[tokio::test(flavor = "multi_thread")]
async fn power_cut_ends_in_previous_image_with_its_extension() {
    let mut fixture = Fixture::start("power-cut").await.unwrap();
    load_extension(&fixture).await;
    // The kernel of the machine resets it at once, and loses what it has not written.
    after_write(&fixture, "echo b > /proc/sysrq-trigger").await;
    let boot = fixture.machine.boot_id().await.unwrap();
    let upgrade = Upgrade {
        version: BAD_DROP_IN,
        fallback_after: Some(300),
        ..Upgrade::default()
    };
    fixture.create(&upgrade).await.unwrap();
    fixture.machine.wait_ready(&boot).await.unwrap();
    fixture.times.end("write, power cut and fallback");
    let booted = fixture.booted().await.unwrap();
    let extensions = fixture.machine.run(LOADED_EXTENSIONS).await.unwrap();
    let status = fixture.status(&upgrade.name()).await;
    println!("{status:#?}\n{}", fixture.times);

    assert_eq!(booted, "v3.6.0 COS_PASSIVE");
    assert_eq!(extensions, "firmware.sysext.raw\n");
    let console = fs::read(fixture.machine.console()).unwrap();
    let console = String::from_utf8_lossy(&console);
    assert!(console.contains("sysrq: Resetting"), "{console}");
    let fallback = console
        .lines()
        .find(|line| line.contains("and boots the previous image now"));
    assert!(
        fallback.is_some_and(|line| line.contains("rollback-watchdog[")),
        "{console}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_upgrade_does_not_boot_its_image() {
    let mut fixture = Fixture::start("deletion").await.unwrap();
    load_extension(&fixture).await;
    after_write(&fixture, "touch /run/written").await;
    let boot = fixture.machine.boot_id().await.unwrap();
    let upgrade = Upgrade {
        version: NEXT,
        ..Upgrade::default()
    };
    fixture.create(&upgrade).await.unwrap();
    let written = "until [ -e /run/written ]; do sleep 2; done";
    fixture.machine.run(written).await.unwrap();
    fixture.times.end("write");

    let delete = format!("delete nodeopupgrade {} --wait=false", upgrade.name());
    fixture.kubectl(&delete).await.unwrap();
    // The deletion may have ended the Pod already.
    let resume = "kill -CONT $(cat /run/stopped) || true";
    fixture.machine.run(resume).await.unwrap();
    let operations = "get nodeopupgrades,nodeops --output name";
    let is_gone = wait::within(TIMEOUT, async || {
        fixture.kubectl(operations).await.unwrap().is_empty()
    })
    .await;
    assert!(is_gone, "the deletion has not ended");
    fixture.times.end("deletion");
    let has_rebooted = fixture.machine.boot_id().await.unwrap() != boot;
    let node = format!("get node {NODE} --output jsonpath={{.spec}}{{.metadata.annotations}}");
    let node = fixture.kubectl(&node).await.unwrap();

    fixture.machine.reboot().await.unwrap();
    fixture.times.end("reboot");
    let booted = fixture.booted().await.unwrap();
    let extensions = fixture.machine.run(LOADED_EXTENSIONS).await.unwrap();
    let assessment = "grub2-editenv /run/initramfs/cos-state/boot_assessment list";
    let assessment = fixture.machine.run(assessment).await.unwrap();
    println!("{node}\n{assessment}{}", fixture.times);

    assert!(!has_rebooted);
    assert!(!node.contains("unschedulable"), "{node}");
    assert_eq!(booted, "v3.6.0 COS_PASSIVE");
    assert_eq!(extensions, "firmware.sysext.raw\n");
    // With both variables, the later boots use that image too.
    assert_eq!(assessment.matches("=yes").count(), 2, "{assessment}");
}
