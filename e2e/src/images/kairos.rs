//! Kairos test images: busybox with a stand-in for `kairos-agent` or with the files that bootable
//! images are built from, and a minimal Debian with the real agent.

use std::path::Path;

use oci_image::{Image, ImageConfig};

/// `/sbin/init` of the systems that Kairos nodes boot. A system without it does not boot.
pub(crate) const SYSTEM_INIT: &str = "#!/bin/sh\nexec sh /usr/local/lib/node/init.sh\n";

/// Stands in for `grub2-editenv FILE unset NAME`.
const EDITENV: &str = "#!/bin/sh\n[ $2 = unset ] && exec sed -i \"/^$3=/d\" $1\n";
/// The stand-in for `kairos-agent`. docs/decisions/test-clusters.md describes its files.
const AGENT: &str = include_str!("../../assets/kairos-agent.sh");

/// The stand-in for `debugfs -R 'cat FILE' STATE/cOS/active.img`. It reads the files that the
/// stand-in for `kairos-agent` keeps beside the system.
const DEBUGFS: &str = r#"#!/bin/sh
case "$2 $3" in
"cat /etc/kairos-release "*/cOS/active.img) cat "${3%/cOS/*}/active" ;;
"cat /etc/kairos-image-digest "*/cOS/active.img) cat "${3%/cOS/*}/active.digest" ;;
esac
"#;

/// Runs the node's command of the same name, for one that busybox lacks.
const NODE_COMMAND: &str = r#"#!/bin/sh
for argument; do
    shift
    set -- "$@" "${argument#"$HOST_DIR"}"
done
exec chroot "$HOST_DIR" "${0##*/}" "$@"
"#;

/// Stands in for `mount`. The state partition of a test node is a directory, so remounting it would
/// change a file system of the machine.
const MOUNT: &str = r#"#!/bin/sh
case $* in *remount*) exit ;; esac
exec /bin/mount "$@"
"#;

/// The result of an upgrade to an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Upgrade {
    /// The node boots the new image.
    Works,
    /// The agent fails with "no space left on device".
    Fails,
    /// The new image does not boot, and the node falls back to the previous image.
    FallsBack,
    /// The node boots the new image and is Ready, but its runc fails.
    StartsNoPod,
}

impl Upgrade {
    /// Returns the content of /etc/stand-in.
    fn text(self) -> &'static str {
        match self {
            Self::Works => "works",
            Self::Fails => "fails",
            Self::FallsBack => "falls-back",
            Self::StartsNoPod => "starts-no-pod",
        }
    }
}

/// Whether a system image contains `/sbin/init`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Init {
    /// The system boots.
    Present,
    /// The system does not boot.
    Missing,
}

/// Turns a busybox image into a Kairos image whose agent upgrades test nodes. `release` is the
/// content of its /etc/kairos-release.
pub fn kairos(busybox: Image, release: &str, upgrade: Upgrade) -> anyhow::Result<Image> {
    busybox
        .directory("run", 0o755)?
        .file("etc/kairos-release", 0o644, release.as_bytes())?
        .file("etc/stand-in", 0o644, upgrade.text().as_bytes())?
        .file("bin/debugfs", 0o755, DEBUGFS.as_bytes())?
        .file("bin/e2fsck", 0o755, b"#!/bin/sh\n")?
        .file("bin/kairos-agent", 0o755, AGENT.as_bytes())
}

/// Adds the commands that the node agent needs to arm the rollback watchdog, on a node with
/// [`NodeSpec::runs_watchdog`](crate::nodes::NodeSpec::runs_watchdog).
pub fn with_watchdog_commands(kairos: Image) -> anyhow::Result<Image> {
    kairos
        .file("bin/systemctl", 0o755, b"")?
        .file("bin/grub-editenv", 0o755, b"")?
        .directory("sbin", 0o755)?
        .file("sbin/mount", 0o755, MOUNT.as_bytes())?
        .file("bin/curl", 0o755, NODE_COMMAND.as_bytes())
}

/// Returns a system for Kairos nodes: the root file system in `archive` with the real `agent`.
/// `release` is the content of its /etc/kairos-release. Without init the system does not boot.
pub(crate) fn kairos_system(
    archive: &Path,
    agent: &Path,
    release: &str,
    init: Init,
) -> anyhow::Result<Image> {
    let config = ImageConfig {
        command: vec!["bash".to_owned()],
        environment: vec![
            "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin".to_owned(),
            // The directory where the node exposes its partitions to the agent.
            "GHW_CHROOT=/run/ghw".to_owned(),
        ],
        ..ImageConfig::default()
    };
    let image = Image::from_archive(config, archive)?
        .binary("usr/bin/kairos-agent", agent)?
        .file("usr/bin/grub2-editenv", 0o755, EDITENV.as_bytes())?
        .file("etc/kairos-release", 0o644, release.as_bytes())?;
    if init == Init::Present {
        image.file("usr/sbin/init", 0o755, SYSTEM_INIT.as_bytes())
    } else {
        Ok(image)
    }
}

/// Turns a busybox image into a Kairos image from which bootable images can be built: it has a
/// kernel, an initrd and release files.
pub fn bootable(busybox: Image) -> anyhow::Result<Image> {
    let release = b"KAIROS_VERSION=\"v1.0.0\"\nKAIROS_NAME=\"test\"\n";
    busybox
        .directory("boot", 0o755)?
        .file("boot/vmlinuz", 0o644, b"kernel\n")?
        .file("boot/initrd", 0o644, b"initrd\n")?
        .file("etc/kairos-release", 0o644, release)?
        .directory("usr", 0o755)?
        .directory("usr/lib", 0o755)?
        .file("usr/lib/os-release", 0o644, b"ID=test\nIMAGE_ID=none\n")?
        .link("etc/os-release", "../usr/lib/os-release")
}
