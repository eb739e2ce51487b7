//! Upgrades a virtual machine that boots Kairos through GRUB (editing the upgrade midway), rolls it
//! back to its previous image, and upgrades it to an image that does not boot. Only `cargo xtask
//! test vm --only vm_upgrade` runs it.

use api_types::nodeop::{NodeReason, NodeWarning};
use api_types::nodeopupgrade::{NodeOpUpgradeStatus, UpgradePhase};
use e2e::machine::{DOES_NOT_BOOT, Fixture, INSTALLED, LATEST, NEXT, Upgrade, image};
use e2e::nodes::Distribution;

/// Upgrades the machine without the operator. Prints the differences between the new system and the
/// running one, which the operator wrote from the same image. Skips directories that the node uses
/// as mount points.
const COMPARE: &str = r#"
set -e
kairos-agent upgrade --source "oci:IMAGE" > /run/agent.log 2>&1 || { tail /run/agent.log; exit 1; }
mkdir /run/operator /run/agent
mount --bind / /run/operator
mount -o ro,loop /run/initramfs/cos-state/cOS/active.img /run/agent
for system in operator agent; do
    cd /run/$system
    {
        find . -type f -printf '%p %m %U:%G\n' -o -printf '%p %M %U:%G %l\n'
        find . -type f -exec md5sum {} +
    } | grep -vE '\./(dev|proc|run|sys|usr/local|var/log)[ /]' | sort > /run/$system.list
done
diff /run/operator.list /run/agent.list || true
"#;

/// Prints the binaries behind the commands in which Hadron differs from other distributions.
const COMMANDS: &str = "for name in sh sed ip; do basename $(realpath $(command -v $name)); done";

/// Prints the files of our node agent in the running system, which the operator wrote.
const AGENT_FILES: &str = r"
mkdir /run/installed
mount --bind / /run/installed
find /run/installed -name '*node-agent*'
umount /run/installed
";

/// Prints the version of the system that the machine falls back to.
const PASSIVE_VERSION: &str = r"
mkdir /run/passive
mount -o ro,loop /run/initramfs/cos-state/cOS/passive.img /run/passive
sed -n 's/^KAIROS_VERSION=//p' /run/passive/etc/kairos-release
umount /run/passive
";

/// Prints the version of the recovery system. A loop device would keep the partition busy for a
/// while after its unmount.
const RECOVERY_VERSION: &str = r"
mkdir -p /run/partition
mount -o ro LABEL=COS_RECOVERY /run/partition
debugfs -R 'cat /etc/kairos-release' /run/partition/cOS/recovery.img | sed -n 's/^KAIROS_VERSION=//p'
umount --lazy /run/partition
";

/// The steps take an hour, so all of them run before any result is compared.
#[tokio::test(flavor = "multi_thread")]
async fn machine_upgrades_and_falls_back() {
    let mut fixture = Fixture::start("upgrade").await.unwrap();
    let commands = fixture.machine.run(COMMANDS).await.unwrap();
    assert_eq!(commands, "bash\nbusybox\nbusybox\n");
    let has_k3s = matches!(fixture.distribution, Distribution::K3s(_));
    let mut images = None;
    if has_k3s {
        let installed = image(INSTALLED);
        images = Some(fixture.follow("Choose an image", &installed).await.unwrap());
        fixture.times.end("carry an image there, and import it");
    }
    let preview = fixture.follow("Preview", &image(LATEST)).await.unwrap();
    fixture.times.end("kubectl kairos upgrade --preview");
    let before = ControllerPods::read(&fixture).await;

    let upgrade = Upgrade {
        version: LATEST,
        by_page: true,
        edited_to: Some(NEXT),
        with_recovery: true,
        ..Upgrade::default()
    };
    let upgraded = fixture.upgrade(&upgrade).await.unwrap();
    let after = ControllerPods::read(&fixture).await;
    let after_upgrade = fixture.booted().await.unwrap();
    let status = fixture.status(&upgrade.name()).await.unwrap();
    let mut published = vec![fixture.published_digest().await.unwrap()];
    let mut recovery = vec![fixture.machine.run(RECOVERY_VERSION).await.unwrap()];
    let passive = fixture.machine.run(PASSIVE_VERSION).await.unwrap();
    let mount_point = fixture.machine.run("ls -d /mnt").await.unwrap();
    let agent_files = fixture.machine.run(AGENT_FILES).await.unwrap();
    let compare = COMPARE.replace("IMAGE", &image(NEXT));
    let differences = fixture.machine.run(&compare).await.unwrap();
    fixture
        .times
        .end("upgrade by kairos-agent itself, and comparison");
    // The first assertion that fails would hide the other results.
    println!("{preview}\n{upgraded:#?}\n{status:#?}\n{before:#?}\n{after:#?}\n{differences}");
    println!("{:?}", (&passive, &mount_point, &agent_files));

    let rolled_back = fixture.follow("Roll back", "").await.unwrap();
    fixture.times.end("kubectl kairos rollback");
    let after_rollback = fixture.booted().await.unwrap();
    published.push(fixture.published_digest().await.unwrap());

    let upgrade = Upgrade {
        version: DOES_NOT_BOOT,
        with_recovery: true,
        ..Upgrade::default()
    };
    let failed = fixture.upgrade(&upgrade).await.unwrap();
    let after_failure = fixture.booted().await.unwrap();
    published.push(fixture.published_digest().await.unwrap());
    recovery.push(fixture.machine.run(RECOVERY_VERSION).await.unwrap());

    if has_k3s {
        for section in ["Copy the datastore", "Remove the operator"] {
            fixture.follow(section, "").await.unwrap();
            fixture.times.end(section);
        }
    }
    println!("{rolled_back}\n{published:?}\n{recovery:?}");
    println!("{}", fixture.times);

    let report = format!("Upgraded {}", fixture.reported(NEXT));
    if let Some(images) = images {
        assert!(images.contains("/published/debian:"), "{images}");
    }
    assert!(preview.contains("The node can be upgraded."), "{preview}");
    assert!(!preview.contains("has no automatic fallback"), "{preview}");
    assert!(!preview.contains("PodsKept"), "{preview}");
    assert_eq!(upgraded.report, Some(report));
    // A check that cannot be made before the reboot would show up as another warning.
    match before {
        Some(_) => assert_name_only_kept_controllers(&upgraded.warnings),
        None => assert_eq!(upgraded.warnings, []),
    }
    assert_eq!(after_upgrade, "v3.7.0 COS_ACTIVE");
    // The passive image must not be the system that was written before the edit, which has never
    // booted.
    assert!(passive.contains(INSTALLED), "{passive}");
    assert_eq!(mount_point, "/mnt\n");
    assert_eq!(agent_files, "");
    assert_only_digest_file_differs(&differences);
    has_one_image(&status, &published, &recovery);
    let lasts = "The node runs its previous image, and boots it until the next upgrade";
    assert!(rolled_back.contains(lasts), "{rolled_back}");
    assert_eq!(after_rollback, "v3.7.0 COS_PASSIVE");
    let message = failed.message.unwrap();
    let fell_back = format!("The node is back on {}.", fixture.reported(NEXT));
    assert!(message.contains(&fell_back), "{message}");
    assert!(message.contains("did not boot"), "{message}");
    assert_eq!(after_failure, "v3.7.0 COS_PASSIVE");
    for controller in &fixture.controllers {
        assert_eq!(controller.exit(), None, "{}", controller.log_tail(20));
    }
    if let (Some(before), Some(after)) = (before, after) {
        assert_only_reboot_restarted_controllers(&before.restarts, &after.restarts);
        assert_eq!(after.killed, "");
    }
}

/// Controllers that run as Pods cannot leave the only node, and G2 says that the node's status
/// names such Pods. The drain ignores the Pod of the nodeop-controller.
fn assert_name_only_kept_controllers(warnings: &[NodeWarning]) {
    let [NodeWarning { reason, message }] = warnings else {
        panic!("{warnings:?}");
    };
    assert_eq!(*reason, NodeReason::PodsKept, "{message}");
    assert!(message.starts_with("3 Pods restart in place"), "{message}");
    for name in ["upgrade-controller", "artifact-controller", "node-labeller"] {
        let prefix = format!("kairos-operator/{name}-");
        assert!(message.contains(&prefix), "{message}");
    }
}

/// The file with the digest has two lines in the list: its mode, and its checksum.
fn assert_only_digest_file_differs(differences: &str) {
    let files: Vec<&str> = differences
        .lines()
        .filter(|line| line.starts_with(['<', '>']))
        .collect();
    let is_digest = |line: &&str| line.starts_with('<') && line.contains("/kairos-image-digest");
    assert!(
        files.len() == 2 && files.iter().all(is_digest),
        "{differences}"
    );
}

/// Checks that the published digest and the recovery system are those of the successful upgrade,
/// also after the rollback and after the fallback.
fn has_one_image(status: &NodeOpUpgradeStatus, published: &[Option<String>], recovery: &[String]) {
    assert_eq!(status.phase, Some(UpgradePhase::Completed), "{status:#?}");
    let digest = &status.image.as_ref().unwrap().digest;
    assert!(digest.is_some());
    assert!(
        published.iter().all(|found| found == digest),
        "{published:?}"
    );
    assert!(
        recovery.iter().all(|system| system.contains(NEXT)),
        "{recovery:?}"
    );
}

/// The state of the controllers' Pods.
#[derive(Debug)]
struct ControllerPods {
    /// The output of [`Fixture::restarts`].
    restarts: String,
    /// The Events about containers that the kubelet killed because they did not respond.
    killed: String,
}

impl ControllerPods {
    /// Returns `None` with a plain kubelet, where the controllers are not Pods.
    async fn read(fixture: &Fixture) -> Option<Self> {
        fixture.distribution.release()?;
        let events = fixture.kubectl("get events --all-namespaces").await;
        Some(Self {
            restarts: fixture.restarts().await.unwrap(),
            killed: events
                .unwrap()
                .lines()
                .filter(|line| line.contains("failed liveness probe"))
                .collect(),
        })
    }
}

fn assert_only_reboot_restarted_controllers(before: &str, after: &str) {
    assert!(
        before.lines().all(|line| line.starts_with("0 ")),
        "{before}"
    );
    // Only the boot restarts the controllers. The preceding shutdown terminates them cleanly or
    // interrupts them, or the new boot has no record of their termination.
    let by_shutdown = ["exitCode:0", "reason:Unknown", "<none>"];
    let by_boot =
        |line: &str| line.starts_with("1 ") && by_shutdown.iter().any(|end| line.contains(end));
    assert!(after.lines().all(by_boot), "{after}");
}
