//! Builds an ISO and a disk with the real AuroraBoot, and boots both. Only `cargo xtask test vm`
//! runs it.

mod guest;

use std::fs;
use std::process::Command;
use std::time::Duration;

use e2e::command::Run as _;
use e2e::machine::{INSTALLED, Times};
use e2e::nodes::{BootMode, Distribution, System};
use e2e::supervisor::Supervisor;
use e2e::{assets, progress, wait};
use k8s_openapi::api::core::v1::Secret;
use serde_json::json;
use tokio::task::block_in_place;

use crate::nodes::kairos_build::builder::{Builder, build};
use crate::nodes::kairos_build::images::KAIROS;
use guest::{Credentials, Guest};

/// Timeout for the boots of one file. A disk boots twice, and installs itself in between.
const BOOT: Duration = Duration::from_mins(40);
/// Timeout for a service on the machine.
const START: Duration = Duration::from_mins(3);
/// As in the README of the Go operator. AuroraBoot's own menu waits for ten seconds.
const GRUB_CONFIG: &str = "set timeout=5\nset default=0\n";

#[tokio::test(flavor = "multi_thread")]
async fn iso_and_disk_admit_only_the_key() {
    let mut times = Times::default();
    let builder = Builder::start().await;
    let directory = builder.cluster.directory().join("machine");
    block_in_place(|| {
        assets::apt_install(&["curl", "xorriso"])?;
        let system = System::make(&directory, INSTALLED, Distribution::Kubelet, BootMode::Grub)?;
        builder
            .nodes
            .images()
            .put(KAIROS, system.into_core_image()?)
    })
    .unwrap();
    times.end("make a Kairos image");
    let control_plane = builder.cluster.nodes_control_plane().unwrap();
    let credentials = Credentials::generate(&directory);
    check_iso(&builder, control_plane.supervisor, &credentials).await;
    times.end("build and boot an ISO");
    check_disk(&builder, control_plane.supervisor, &credentials).await;
    times.end("build and boot a disk");
    println!("{times}");
}

async fn check_iso(builder: &Builder, supervisor: &Supervisor, credentials: &Credentials) {
    let entries = json!({"userdata": credentials.cloud_config()});
    let secret = json!({"metadata": {"name": "cloud"}, "stringData": entries});
    builder.world.create::<Secret>(secret).await;
    let spec = json!({
        "imageName": KAIROS, "iso": true, "grubConfig": GRUB_CONFIG,
        "cloudConfigRef": {"name": "cloud", "key": "userdata"},
    });
    build(&builder.world, "live", spec).await;
    let iso = builder.file("live", "iso");
    let guest = Guest::start(supervisor, credentials, "built-iso", &iso, "");
    check_logins(&guest, "live_mode").await;

    let console = guest.console();
    assert!(console.contains("automatically in 5s"), "{console}");
    assert!(!console.contains("automatically in 10s"), "{console}");

    assert!(!guest.serves_web_installer().await);
    // The same request succeeds without the operator's setting.
    let enable = "sudo rm /etc/kairos/agent.yaml && sudo systemctl restart kairos-webui";
    guest.run(enable).await.unwrap();
    assert!(wait::within(START, async || guest.serves_web_installer().await).await);
}

/// The disk has no cloud config and no `diskSize`. Its key comes from user data, as in a cloud.
async fn check_disk(builder: &Builder, supervisor: &Supervisor, credentials: &Credentials) {
    let spec = json!({"image": {"ref": KAIROS}, "artifacts": {"qcow2": true}});
    let status = build(&builder.world, "disk", spec).await;
    progress(format!("minDiskSize: {:?}", status.min_disk_size));
    let user_data = supervisor.directory().join("user-data");
    fs::write(&user_data, credentials.cloud_config()).unwrap();
    let cd = user_data.with_extension("iso");
    Command::new("xorriso")
        .args(["-as", "mkisofs", "-quiet", "-J", "-r", "-V", "cidata", "-o"])
        .args([&cd, &user_data])
        .run()
        .unwrap();
    let options = format!(
        "-bios /usr/share/ovmf/OVMF.fd -drive file={},if=none,id=disk,format=qcow2,cache=unsafe \
         -device virtio-blk-pci,drive=disk,bootindex=0",
        builder.file("disk", "qcow2").display()
    );
    let guest = Guest::start(supervisor, credentials, "built-disk", &cd, &options);
    check_logins(&guest, "active_mode").await;

    let persistent = "findmnt --noheadings --output LABEL,SIZE /usr/local";
    let persistent = guest.run(persistent).await.unwrap();
    progress(&persistent);
    assert!(persistent.contains("COS_PERSISTENT"), "{persistent}");
}

/// Waits until the key logs in to a system with this file in `/run/cos`, and that system has
/// finished its boot. The password must work at no time.
async fn check_logins(guest: &Guest<'_>, mode: &str) {
    let script = format!("test -e /run/cos/{mode} && {{ systemctl is-system-running --wait; :; }}");
    let has_booted = wait::within(BOOT, async || {
        // Each attempt takes CPU time from the emulated machine.
        tokio::time::sleep(Duration::from_secs(10)).await;
        let has_booted = guest.run(&script).await.is_some();
        assert!(!guest.accepts_password().await);
        has_booted
    })
    .await;
    assert!(has_booted, "{}", guest.console());
    progress(format!(
        "{mode}: the key logs in, and the password does not"
    ));
    // The client and the server would accept a password that is set.
    guest.set_password().await;
    assert!(guest.accepts_password().await);
}
