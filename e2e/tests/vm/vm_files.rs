//! Gives the previous image of a virtual machine its files back, after a fallback and after a
//! rollback. Also reboots it while its watchdog runs. Only `cargo xtask test vm` runs it.

use e2e::machine::{BAD_DROP_IN, Fixture, INSTALLED, NEXT, NODE, PERSISTENT_FILE, Upgrade};

use crate::vm::vm_rollback::rollback_restores_application;

/// Disables /oem. The machine gets its user and its network from the other directory.
const BREAK_OEM: &str = "cp /oem/90_custom.yaml /usr/local/cloud-config/
printf '#cloud-config\\nusers: [\\n' > /oem/91_invalid.yaml";
const REPAIR_OEM: &str = "rm /oem/91_invalid.yaml /usr/local/cloud-config/90_custom.yaml";
const KEPT: &str = "cd /usr/local/.kairos/image-files; find . -type f -printf '%s %p\\n'";

/// The steps take more than an hour, so all of them run before any result is compared.
#[tokio::test(flavor = "multi_thread")]
async fn previous_image_gets_its_files_back() {
    let mut fixture = Fixture::start("files").await.unwrap();
    fixture.machine.run(BREAK_OEM).await.unwrap();
    let bad = Upgrade {
        version: BAD_DROP_IN,
        fallback_after: Some(300),
        ..Upgrade::default()
    };
    let fell_back = fixture.upgrade(&bad).await.unwrap();
    let after_fallback = fixture.booted().await.unwrap();
    println!("{}", fixture.machine.run(KEPT).await.unwrap());
    fixture.machine.run(REPAIR_OEM).await.unwrap();

    // The files of the test images are from 1970, and Kairos keeps a newer one.
    let file = format!("/{PERSISTENT_FILE}");
    let own = format!("echo '# own' > {file}; chown 7:8 {file}; chmod 640 {file}");
    let own = format!("{own}; touch -d @0 {file}");
    fixture.machine.run(&own).await.unwrap();
    fixture.kubectl(&format!("uncordon {NODE}")).await.unwrap();
    let rolled_back = rollback_restores_application(&mut fixture, INSTALLED).await;
    let describe = format!("stat -c '%u:%g %a %Y' {file}; cat {file}");
    let restored = fixture.machine.run(&describe).await.unwrap();
    println!("{restored}{}", fixture.machine.run(KEPT).await.unwrap());

    let good = Upgrade {
        version: NEXT,
        ..Upgrade::default()
    };
    fixture.upgrade(&good).await.unwrap();
    let mut boots = Vec::new();
    for number in 1..=3 {
        fixture.machine.reboot().await.unwrap();
        fixture.times.end(format!("orderly reboot {number}"));
        let watchdog = "systemctl is-active rollback-watchdog || true";
        let watchdog = fixture.machine.run(watchdog).await.unwrap();
        boots.push(format!("{} {watchdog}", fixture.booted().await.unwrap()));
    }
    println!("{boots:?}\n{}", fixture.times);

    let files = "1 file of the newer image was moved to /usr/local/.kairos/image-files/rejected.";
    let message = fell_back.message.unwrap();
    assert!(message.contains("did not join the cluster"), "{message}");
    assert!(message.contains(files), "{message}");
    assert_eq!(after_fallback, "v3.6.0 COS_PASSIVE");
    assert!(rolled_back.contains(files), "{rolled_back}");
    assert_eq!(restored, "7:8 640 0\n# own\n");
    // A watchdog that had ended would prove nothing.
    assert_eq!(boots, ["v3.7.0 COS_ACTIVE active\n"; 3]);
}
