//! GRUB as Kairos configures it. docs/decisions/watchdog.md explains why a fallback uses its boot
//! assessment.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;

use anyhow::Context as _;

use super::interface::{BootLoader, ImageId, Slot};
use crate::commands::Commands;
use crate::root::HostRoot;

/// Where a host mounts the partition with the active and the passive image, read-only. A host that
/// has booted its recovery image mounts the recovery partition there.
pub const STATE: &str = "run/initramfs/cos-state";
/// The environment block to which kairos-agent writes the entry for the next boot.
pub const OEM_ENVIRONMENT: &str = "oem/grubenv";
/// The name of the only menu entry that boots the active image.
pub const ACTIVE_ENTRY: &str = "cos";
/// Exists while the rollback watchdog keeps the variables of a fallback set as a precaution. It
/// does so from the second boot of a new image, and clears them when the node has proven itself.
const PRECAUTION: &str = "run/rollback-watchdog/precaution";
/// Exists once a rollback has begun to set the same variables. The watchdog then leaves them set.
pub const ROLLBACK: &str = "run/rollback-watchdog/rollback";

/// GRUB reads only the first of these environment blocks that exists.
const ENVIRONMENTS: [&str; 3] = [
    "usr/local/grubenv",
    "run/initramfs/cos-state/grubenv",
    OEM_ENVIRONMENT,
];
/// GRUB reads one of these blocks before one of [`ENVIRONMENTS`].
const DEFAULTS: [&str; 2] = ["run/initramfs/cos-state/grub_oem_env", "oem/grub_oem_env"];
/// The environment block in which GRUB records a boot that has not succeeded.
const ASSESSMENT: &str = "run/initramfs/cos-state/boot_assessment";
/// The part of the GRUB configuration that reads [`ASSESSMENT`]. Old versions of Kairos lack it.
const ASSESSMENT_CONFIG: &str = "run/initramfs/cos-state/grub_boot_assessment";
/// With both variables set to `yes`, GRUB boots the passive image.
const ASSESSMENT_VARIABLES: [&str; 2] = ["enable_boot_assessment", "boot_assessment_tentative"];
/// With one of these variables set to `yes`, GRUB records each boot until it has succeeded.
const ASSESSMENT_SWITCHES: [&str; 2] = ["enable_boot_assessment", "enable_boot_assessment_always"];
/// Offset of the UUID in an ext2, ext3 or ext4 file system.
const UUID_OFFSET: u64 = 1128;

/// Returns the path of the file with the image of a slot, relative to the root of the host.
pub fn image_path(slot: Slot) -> String {
    format!("{STATE}/cOS/{slot}.img")
}

/// Returns the ID of the passive image, if the host has booted it. Unlike
/// [`BootLoader::image_id`], this works in the stage `initramfs`, where immucore covers [`STATE`]
/// with the /run of the initramfs.
pub fn booted_passive_id(host: &HostRoot) -> Option<ImageId> {
    read_id(host, "dev/disk/by-label/COS_PASSIVE")
}

fn read_id(host: &HostRoot, path: &str) -> Option<ImageId> {
    let image = File::open(host.join(path)).ok()?;
    let mut uuid = vec![0; 16];
    image.read_exact_at(&mut uuid, UUID_OFFSET).ok()?;
    Some(ImageId(uuid))
}

/// Returns the path of the environment block whose `saved_entry` makes the host boot a system other
/// than the active one by default, if there is such a block. The path is relative to the host's
/// root.
pub fn block_with_other_default(host: &HostRoot) -> anyhow::Result<Option<&'static str>> {
    for path in ENVIRONMENTS {
        if let Some(block) = host.read_text(path)? {
            return Ok(
                (slot_for_entry(variable(&block, "saved_entry")) != Slot::Active).then_some(path),
            );
        }
    }
    Ok(None)
}

/// Returns the path of an environment block with kernel arguments for the active image alone.
pub fn block_with_active_arguments(host: &HostRoot) -> Option<&'static str> {
    ENVIRONMENTS.into_iter().chain(DEFAULTS).find(|path| {
        let block = host.read_text(path).ok().flatten().unwrap_or_default();
        variable(&block, "extra_active_cmdline").is_some()
    })
}

fn slot_for_entry(entry: Option<&str>) -> Slot {
    match entry {
        Some("fallback") => Slot::Passive,
        Some("recovery" | "statereset") => Slot::Recovery,
        _ => Slot::Active,
    }
}

/// The GRUB installation of a host.
#[derive(Debug)]
pub struct Grub<'a> {
    host: &'a HostRoot,
}

impl<'a> Grub<'a> {
    pub(super) fn new(host: &'a HostRoot) -> Self {
        Self { host }
    }

    fn environment(&self) -> anyhow::Result<String> {
        for path in ENVIRONMENTS {
            if let Some(block) = self.host.read_text(path)? {
                return Ok(block);
            }
        }
        Ok(String::new())
    }

    fn is_state_writable(&self) -> bool {
        // Read bytes, because the path of another mount need not be UTF-8.
        let mounts = fs::read(self.host.join("proc/mounts")).unwrap_or_default();
        String::from_utf8_lossy(&mounts).lines().any(|mount| {
            let fields: Vec<&str> = mount.split(' ').collect();
            matches!(fields[..], [_, path, _, options, ..]
                if path.ends_with(STATE) && options.starts_with("rw"))
        })
    }

    /// Writes the variables that GRUB itself sets after a failed boot. `saved_entry` is not used,
    /// because it would outlive an upgrade.
    fn mark_as_failed(&self, commands: &Commands, editor: &str) -> anyhow::Result<()> {
        let [enabled, tentative] = ASSESSMENT_VARIABLES.map(|name| format!("{name}=yes"));
        let assessment = self.host.join(ASSESSMENT);
        commands.run(editor, &[&assessment, &"set", &enabled, &tentative])?;
        // An entry for the next boot would take precedence over the assessment.
        for path in ENVIRONMENTS.map(|path| self.host.join(path)) {
            if path.is_file() {
                commands.run(editor, &[&path, &"set", &"next_entry="])?;
            }
        }
        Ok(())
    }
}

impl BootLoader for Grub<'_> {
    fn next_boot(&self) -> anyhow::Result<Slot> {
        let environment = self.environment()?;
        let entry = match variable(&environment, "next_entry") {
            Some(entry) => Some(entry),
            None if self.has_fallen_back()? => return Ok(Slot::Passive),
            None => variable(&environment, "saved_entry"),
        };
        Ok(slot_for_entry(entry))
    }

    fn image_id(&self, slot: Slot) -> Option<ImageId> {
        read_id(self.host, &image_path(slot))
    }

    fn can_fall_back(&self) -> bool {
        self.host.exists(ASSESSMENT_CONFIG)
    }

    fn is_fallback_armed(&self) -> anyhow::Result<bool> {
        // GRUB loads the assessment last, so its variables take precedence.
        let assessment = self.host.read_text(ASSESSMENT)?.unwrap_or_default();
        let variables = format!("{assessment}\n{}", self.environment()?);
        let is_set = |name| variable(&variables, name) == Some("yes");
        Ok(self.can_fall_back() && ASSESSMENT_SWITCHES.into_iter().any(is_set))
    }

    fn has_fallen_back(&self) -> anyhow::Result<bool> {
        if self.host.exists(PRECAUTION) && !self.host.exists(ROLLBACK) {
            return Ok(false);
        }
        let assessment = self.host.read_text(ASSESSMENT)?.unwrap_or_default();
        Ok(ASSESSMENT_VARIABLES
            .iter()
            .all(|name| variable(&assessment, name) == Some("yes")))
    }

    fn fall_back(&self, commands: &Commands) -> anyhow::Result<()> {
        // Alpine uses the second name.
        let editor = ["grub2-editenv", "grub-editenv"]
            .into_iter()
            .find(|name| commands.find(name).is_some())
            .context("neither grub2-editenv nor grub-editenv is installed")?;
        let state = self.host.join(STATE);
        // If an upgrade has remounted the partition read-write, it must stay writable.
        let is_read_only = !self.is_state_writable();
        if is_read_only {
            commands.run("mount", &[&"-o", &"remount,rw", &state])?;
        }
        let marked = self.mark_as_failed(commands, editor);
        // The change must survive a power failure before the reboot.
        for path in ENVIRONMENTS.into_iter().chain([ASSESSMENT]) {
            drop(File::open(self.host.join(path)).and_then(|file| file.sync_all()));
        }
        if is_read_only && let Err(error) = commands.run("mount", &[&"-o", &"remount,ro", &state]) {
            commands.log(&format!(
                "failed to make the state partition read-only again: {error:#}"
            ));
        }
        marked
    }
}

/// Returns the value of a variable in an environment block, unless it is unset or empty.
fn variable<'a>(block: &'a str, name: &str) -> Option<&'a str> {
    block
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
        .filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::root;

    /// The order of precedence matches the GRUB configuration of Kairos.
    #[test]
    fn next_boot_follows_grub_precedence() {
        let failed = "enable_boot_assessment=yes\nboot_assessment_tentative=yes\n";
        for (environment, assessment, expected) in [
            ("", "", Slot::Active),
            ("next_entry=statereset\n", "", Slot::Recovery),
            ("saved_entry=fallback\nnext_entry=\n", "", Slot::Passive),
            ("saved_entry=fallback\nnext_entry=cos\n", "", Slot::Active),
            ("saved_entry=cos\n", failed, Slot::Passive),
            ("next_entry=cos\n", failed, Slot::Active),
            ("", "enable_boot_assessment=yes\n", Slot::Active),
        ] {
            let (_directory, host) =
                root(&[(OEM_ENVIRONMENT, environment), (ASSESSMENT, assessment)]);
            let found = Grub::new(&host).next_boot().unwrap();
            assert_eq!(found, expected, "{environment} {assessment}");
        }
    }
}
