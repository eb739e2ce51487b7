//! Upgrades a virtual machine with Trusted Boot: OVMF enforces Secure Boot, and the Kairos
//! installer has encrypted the disk with a key in swtpm. Only `cargo xtask test vm` runs it.

use api_types::nodeop::{NodeReason, NodeStatus};
use e2e::images::{Image, ImageConfig, Store};
use e2e::machine::{
    BAD_DROP_IN, BAD_SETTING, BREAKS_APPLICATION, DOES_NOT_BOOT, Fixture, INSTALLED, LATEST, NEXT,
    Upgrade, image,
};
use e2e::nodes::{BootMode, Signing, System};

use crate::vm::vm_rollback::rollback_restores_application;

const NOT_SIGNED: &str = "v3.6.1";
const OTHER_KEY: &str = "v3.6.2";
const OTHER_PCR_KEY: &str = "v3.6.3";

/// Prints 1 if Secure Boot is enforced, and the number of unlocked partitions.
pub(crate) const PROTECTION: &str = "
echo $(od -An -tu1 -j4 /sys/firmware/efi/efivars/SecureBoot-*) $(lsblk -no TYPE | grep -c crypt)";
/// Prints every file of the EFI partition with its size and modification time.
const PARTITION: &str = "find /efi -type f -printf '%p %s %T@\\n' | sort";
/// Prints the running version and slot, and the active and passive entries. Waits until the boot is
/// complete, because systemd then removes the boot counter.
pub(crate) const STATE: &str = "
systemctl is-system-running --wait > /dev/null
. /etc/kairos-release
cd /run/cos && slot=$(ls active_mode passive_mode 2> /dev/null)
cd /efi/loader/entries && echo $KAIROS_VERSION $slot active* passive*";
/// Prints the major version of the systemd-boot that has started the system.
const LOADER: &str = "tr -d '\\000' < /sys/firmware/efi/efivars/LoaderInfo-4a67b082-0a4c-41cf-\
    b6c7-440b29bb8c4f | grep -ao 'systemd-boot [0-9]*'";

fn store_images(store: &Store, system: &System) -> anyhow::Result<()> {
    let installed = system.image()?.finish()?;
    let own = system.file("etc/kairos-release")?;
    let release = |version| own.replace(INSTALLED, version);
    let unsigned = Image::new(ImageConfig::default());
    let unsigned = unsigned.file("etc/kairos-release", 0o644, release(NOT_SIGNED).as_bytes())?;
    store.put_on(&image(NOT_SIGNED), &installed, unsigned)?;
    let good = Signing::INSTALLED;
    // Its kernel finds no init, and panics.
    let empty = Signing {
        files: "./etc",
        ..good
    };
    for (version, signing) in [
        (
            OTHER_KEY,
            Signing {
                key: "other",
                ..empty
            },
        ),
        (
            OTHER_PCR_KEY,
            Signing {
                pcr_key: "other",
                ..empty
            },
        ),
        (NEXT, good),
        // This systemd-boot counts boots only with another key in the entry.
        (
            DOES_NOT_BOOT,
            Signing {
                loader_release: "forky",
                ..empty
            },
        ),
        (LATEST, good),
    ] {
        let layer = system.signed_layer(&release(version), signing)?;
        store.put_on(&image(version), &installed, layer)?;
    }
    let layer = system.with_file(BAD_SETTING, || {
        system.signed_layer(&release(BREAKS_APPLICATION), good)
    })?;
    store.put_on(&image(BREAKS_APPLICATION), &installed, layer)?;
    Ok(())
}

async fn run(fixture: &Fixture, script: &str) -> String {
    let output = fixture.machine.run(script).await.unwrap();
    output.trim().to_owned()
}

async fn entry_after_upgrade(fixture: &mut Fixture, version: &'static str) -> NodeStatus {
    let upgrade = Upgrade {
        version,
        ..Upgrade::default()
    };
    fixture.upgrade(&upgrade).await.unwrap()
}

/// Upgrades the machine, and returns the report and the message of its node.
async fn upgrade(fixture: &mut Fixture, version: &'static str) -> String {
    let node = entry_after_upgrade(fixture, version).await;
    let [report, message] = [node.report, node.message].map(Option::unwrap_or_default);
    format!("{report}: {message}")
}

/// Returns the digest of the image to which an upgrade has pinned its tag.
async fn pinned_digest(fixture: &Fixture, version: &str) -> Option<String> {
    let status = fixture.status(&format!("to-{version}")).await.unwrap();
    Some(status.image.unwrap().digest.unwrap())
}

async fn rejects_unbootable_images(fixture: &mut Fixture) {
    let before = run(fixture, PARTITION).await;
    for (version, expected) in [
        (NOT_SIGNED, "NoSignedFiles"),
        (OTHER_KEY, "BadSignature"),
        (OTHER_PCR_KEY, "OtherPcrKey"),
    ] {
        let node = entry_after_upgrade(fixture, version).await;
        let message = node.message.unwrap_or_default();
        assert_eq!(node.report.as_deref(), Some(expected), "{message}");
        assert_eq!(node.reason, Some(NodeReason::PreflightFailed), "{message}");
    }
    assert_eq!(run(fixture, PARTITION).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn good_system_survives_upgrades_and_fallback() {
    let start = Fixture::start_with("trusted-boot", BootMode::TrustedBoot, store_images);
    let mut fixture = start.await.unwrap();
    assert_eq!(run(&fixture, PROTECTION).await, "1 2");
    let state = "v3.6.0 active_mode active.conf passive+3.conf";
    assert_eq!(run(&fixture, STATE).await, state);
    let installed_loader = run(&fixture, LOADER).await;

    let preview = fixture.follow("Preview", &image(NEXT)).await.unwrap();
    fixture.times.end("kubectl kairos upgrade --preview");
    assert!(preview.contains("The node can be upgraded."), "{preview}");
    assert!(!preview.contains("no automatic fallback"), "{preview}");
    rejects_unbootable_images(&mut fixture).await;

    let result = upgrade(&mut fixture, NEXT).await;
    assert!(result.starts_with("Upgraded v3.7.0"), "{result}");
    let state = "v3.7.0 active_mode active.conf passive.conf";
    assert_eq!(run(&fixture, STATE).await, state);
    let good_digest = pinned_digest(&fixture, NEXT).await;
    assert_eq!(fixture.published_digest().await.unwrap(), good_digest);

    let result = upgrade(&mut fixture, DOES_NOT_BOOT).await;
    assert!(result.contains("FellBack v3.7.0: "), "{result}");
    let fallen_back = "v3.7.0 passive_mode active+0-3.conf passive.conf";
    assert_eq!(run(&fixture, STATE).await, fallen_back);
    assert_eq!(fixture.published_digest().await.unwrap(), good_digest);
    let newer_loader = run(&fixture, LOADER).await;
    assert_ne!(newer_loader, installed_loader);

    let result = upgrade(&mut fixture, LATEST).await;
    assert!(result.starts_with("Upgraded v3.10.0"), "{result}");
    let state = "v3.10.0 active_mode active.conf passive.conf";
    assert_eq!(run(&fixture, STATE).await, state);
    assert_eq!(run(&fixture, LOADER).await, newer_loader);
    let digest = pinned_digest(&fixture, LATEST).await;
    assert_eq!(fixture.published_digest().await.unwrap(), digest);

    // The previous system is the good one, and not the one that did not boot.
    fixture.follow("Roll back", "").await.unwrap();
    fixture.times.end("kubectl kairos rollback");
    assert_eq!(run(&fixture, STATE).await, fallen_back);
    assert_eq!(fixture.published_digest().await.unwrap(), good_digest);
    fixture.machine.reboot().await.unwrap();
    fixture.times.end("reboot after the rollback");
    assert_eq!(run(&fixture, STATE).await, fallen_back);

    rollback_restores_application(&mut fixture, NEXT).await;
    assert_eq!(run(&fixture, STATE).await, fallen_back);
    assert_eq!(fixture.published_digest().await.unwrap(), good_digest);
    assert_eq!(run(&fixture, PROTECTION).await, "1 2");

    println!("{}", fixture.times);
    for controller in &fixture.controllers {
        assert_eq!(controller.exit(), None, "{}", controller.log_tail(20));
    }
}

/// A drop-in in a persistent directory, with which the kubelet exits at once.
const DROP_IN: (&str, &str) = (
    "etc/systemd/system/kubelet.service.d/10-flags.conf",
    "[Service]\nExecStart=\nExecStart=/usr/bin/kubelet --no-such-flag\n",
);

fn store_bad_drop_in(store: &Store, system: &System) -> anyhow::Result<()> {
    let installed = system.image()?.finish()?;
    let release = system.file("etc/kairos-release")?;
    let release = release.replace(INSTALLED, BAD_DROP_IN);
    let layer = system.with_file(DROP_IN, || {
        system.signed_layer(&release, Signing::INSTALLED)
    })?;
    store.put_on(&image(BAD_DROP_IN), &installed, layer)?;
    Ok(())
}

/// Only the UKI has the drop-in, and not the image around it.
#[tokio::test(flavor = "multi_thread")]
async fn previous_image_gets_its_files_back() {
    let start = Fixture::start_with("trusted-files", BootMode::TrustedBoot, store_bad_drop_in);
    let mut fixture = start.await.unwrap();
    let upgrade = Upgrade {
        version: BAD_DROP_IN,
        fallback_after: Some(300),
        ..Upgrade::default()
    };
    let message = fixture.upgrade(&upgrade).await.unwrap().message.unwrap();
    let state = run(&fixture, STATE).await;
    println!("{}", fixture.times);

    assert_eq!(state, "v3.6.0 passive_mode active+0-3.conf passive.conf");
    assert!(message.contains("did not join the cluster"), "{message}");
    let files = "1 file of the newer image was moved to /usr/local/.kairos/image-files/rejected.";
    assert!(message.contains(files), "{message}");
    run(&fixture, &format!("test ! -e /{}", DROP_IN.0)).await;
}
