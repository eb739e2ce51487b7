//! Tries a release of Kairos on one virtual machine: a good upgrade to it, two fallbacks, a
//! rollback and a restored NodeConfig. With `KAIROS_E2E_INSTALLED_TOOLS`, the machine starts with
//! an older Kairos. Only `cargo xtask test vm` runs it.

use api_types::nodeop::NodePhase;
use e2e::machine::{DOES_NOT_BOOT, DOES_NOT_JOIN, Fixture, NEXT, NODE, Upgrade};
use e2e::progress;

use crate::vm::vm_configuration::mistyped_mount_is_undone;
use crate::vm::vm_interrupted::{LOADED_EXTENSIONS, load_extension};
use crate::vm::vm_rollback::rollback_restores_application;

/// Prints the version of Kairos itself. That of the image is made up.
const KAIROS: &str = ". /etc/kairos-release; echo $KAIROS_INIT_VERSION";
/// Fails unless the firmware's boot file is the shim of the running image.
const HAS_OWN_SHIM: &str = "set -e
mkdir -p /run/efi
mount -o ro LABEL=COS_GRUB /run/efi
cmp /run/efi/EFI/BOOT/BOOTX64.EFI /usr/lib/shim/shimx64.efi.signed
umount /run/efi";

#[tokio::test(flavor = "multi_thread")]
async fn good_image_stays_and_bad_changes_are_undone() {
    let mut fixture = Fixture::start("new-kairos").await.unwrap();
    good_image_stays(&mut fixture).await;
    for (version, cause) in [
        (DOES_NOT_BOOT, "did not boot"),
        (DOES_NOT_JOIN, "did not join the cluster"),
    ] {
        falls_back(&mut fixture, version, cause).await;
    }
    fixture.kubectl(&format!("uncordon {NODE}")).await.unwrap();
    rollback_restores_application(&mut fixture, NEXT).await;
    assert_runs(&fixture, "v3.7.0 COS_PASSIVE").await;
    mistyped_mount_is_undone(fixture).await;
}

async fn good_image_stays(fixture: &mut Fixture) {
    load_extension(fixture).await;
    let before = fixture.machine.run(KAIROS).await.unwrap();
    let upgrade = Upgrade {
        version: NEXT,
        fallback_after: Some(900),
        ..Upgrade::default()
    };
    let entry = fixture.upgrade(&upgrade).await.unwrap();
    let after = fixture.machine.run(KAIROS).await.unwrap();
    progress(format!("Kairos {} to {}", before.trim(), after.trim()));
    let report = format!("Upgraded {}", fixture.reported(NEXT));
    assert_eq!(entry.report, Some(report), "{entry:#?}");
    assert_runs(fixture, "v3.7.0 COS_ACTIVE").await;
    fixture.machine.run(HAS_OWN_SHIM).await.unwrap();
}

async fn falls_back(fixture: &mut Fixture, version: &'static str, cause: &str) {
    let upgrade = Upgrade {
        version,
        fallback_after: Some(300),
        ..Upgrade::default()
    };
    let entry = fixture.upgrade(&upgrade).await.unwrap();
    let message = entry.message.unwrap();
    assert_eq!(entry.phase, NodePhase::Failed, "{message}");
    for part in [cause, "is back on", &fixture.reported(NEXT)] {
        assert!(message.contains(part), "{part} is not in {message}");
    }
    assert_runs(fixture, "v3.7.0 COS_PASSIVE").await;
}

/// Checks the running image and its slot, and that it still has its extension.
async fn assert_runs(fixture: &Fixture, expected: &str) {
    assert_eq!(fixture.booted().await.unwrap(), expected);
    let extensions = fixture.machine.run(LOADED_EXTENSIONS).await.unwrap();
    assert_eq!(extensions, "firmware.sysext.raw\n");
}
