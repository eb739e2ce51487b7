//! GRUB as Kairos configures it. docs/decisions/watchdog.md explains why a fallback uses its boot
//! assessment.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;

use anyhow::Context as _;

use super::interface::{BootLoader, ImageId, Slot};
use crate::commands::Commands;
use crate::root::HostRoot;
use crate::timeout::{SYNC_TIMEOUT, within};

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
const ROLLBACK: &str = "run/rollback-watchdog/rollback";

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
///
/// # Errors
///
/// Fails if a block exists, but cannot be read.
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

/// Returns the name of the command that edits environment blocks, if it is installed.
pub fn editor(commands: &Commands) -> Option<&'static str> {
    // Alpine uses the second name.
    ["grub2-editenv", "grub-editenv"]
        .into_iter()
        .find(|name| commands.find(name).is_some())
}

/// Who has a claim on the variables that select the passive image, in the current boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FallbackOwner {
    /// The rollback watchdog keeps them set as a precaution, and clears them when it ends.
    Watchdog,
    /// A rollback has begun to set them, and they have to stay set.
    Rollback,
}

/// The GRUB installation of a host. The methods that take `commands` need `mount` and [`editor`].
#[derive(Debug)]
pub struct Grub<'a> {
    host: &'a HostRoot,
}

impl<'a> Grub<'a> {
    /// Returns the installation of this host. [`super::detect`] tells whether it boots by GRUB.
    pub fn new(host: &'a HostRoot) -> Self {
        Self { host }
    }

    /// Returns `true` if kairos-agent is writing an image at this moment.
    pub fn is_being_upgraded(&self) -> bool {
        self.host.exists(&format!("{STATE}/cOS/transition.img"))
            && self.host.is_mounted_writable(STATE)
    }

    /// Returns `None` if neither a watchdog nor a rollback has touched the variables in this boot.
    pub fn fallback_owner(&self) -> Option<FallbackOwner> {
        if self.host.exists(ROLLBACK) {
            Some(FallbackOwner::Rollback)
        } else if self.host.exists(PRECAUTION) {
            Some(FallbackOwner::Watchdog)
        } else {
            None
        }
    }

    /// Tells a watchdog that runs in this boot about a rollback, before that changes the variables.
    /// The watchdog then neither reboots the host in the next minutes, nor clears the variables
    /// when it ends. It stays armed in case the rollback gets no further.
    pub fn announce_rollback(&self) {
        // The directory is missing if no watchdog runs.
        drop(fs::write(self.host.join(ROLLBACK), ""));
    }

    /// Selects the passive image for the next boot, without making that a fallback for
    /// [`BootLoader::has_fallen_back`]. Writes the variables only if they are not set.
    ///
    /// # Errors
    ///
    /// Fails if `/run` or the state partition cannot be written, or a command is missing.
    pub fn set_precaution(&self, commands: &Commands) -> anyhow::Result<()> {
        self.note_precaution()?;
        if self.is_marked_as_failed().unwrap_or(false) {
            return Ok(());
        }
        self.fall_back(commands)
    }

    /// Undoes [`Self::set_precaution`], so that the next boot uses the active image.
    ///
    /// # Errors
    ///
    /// Fails if the state partition cannot be written, or a command is missing.
    pub fn clear_precaution(&self, commands: &Commands) -> anyhow::Result<()> {
        self.edit(commands, |editor| self.set_assessment(commands, editor, ""))?;
        self.forget_precaution();
        Ok(())
    }

    /// Treats the variables as a precaution from now on, and leaves them as they are.
    ///
    /// # Errors
    ///
    /// Fails if `/run` cannot be written.
    pub fn note_precaution(&self) -> anyhow::Result<()> {
        fs::write(self.host.join(PRECAUTION), "")
            .with_context(|| format!("failed to write /{PRECAUTION}"))
    }

    /// Stops treating the variables as a precaution, and leaves them as they are.
    pub fn forget_precaution(&self) {
        drop(fs::remove_file(self.host.join(PRECAUTION)));
    }

    /// Calls `write` while the state partition is writable. A failure to make it read-only again
    /// is only logged, because the change has succeeded.
    ///
    /// # Errors
    ///
    /// Returns the error of `write`, or that of the `mount` which makes the partition writable.
    pub fn with_writable_state(
        &self,
        commands: &Commands,
        write: impl FnOnce() -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        // If an upgrade has remounted the partition read-write, it must stay writable.
        if self.host.is_mounted_writable(STATE) {
            return write();
        }
        let state = self.host.join(STATE);
        commands.run("mount", &[&"-o", &"remount,rw", &state])?;
        let written = write();
        if let Err(error) = commands.run("mount", &[&"-o", &"remount,ro", &state]) {
            commands.log(&format!(
                "failed to make the state partition read-only again: {error:#}"
            ));
        }
        written
    }

    /// Calls `edit` with the name of the editor, and makes its changes survive a power failure.
    fn edit(
        &self,
        commands: &Commands,
        edit: impl FnOnce(&str) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let editor =
            editor(commands).context("neither grub2-editenv nor grub-editenv is installed")?;
        self.with_writable_state(commands, || {
            let edited = edit(editor);
            for path in ENVIRONMENTS.into_iter().chain([ASSESSMENT]) {
                let path = self.host.join(path);
                drop(within(SYNC_TIMEOUT, || File::open(path)?.sync_all()));
            }
            edited
        })
    }

    fn set_assessment(&self, commands: &Commands, editor: &str, value: &str) -> anyhow::Result<()> {
        let [enabled, tentative] = ASSESSMENT_VARIABLES.map(|name| format!("{name}={value}"));
        let assessment = self.host.join(ASSESSMENT);
        commands.run(editor, &[&assessment, &"set", &enabled, &tentative])
    }

    fn is_marked_as_failed(&self) -> anyhow::Result<bool> {
        let assessment = self.host.read_text(ASSESSMENT)?.unwrap_or_default();
        Ok(ASSESSMENT_VARIABLES
            .iter()
            .all(|name| variable(&assessment, name) == Some("yes")))
    }

    fn environment(&self) -> anyhow::Result<String> {
        for path in ENVIRONMENTS {
            if let Some(block) = self.host.read_text(path)? {
                return Ok(block);
            }
        }
        Ok(String::new())
    }

    /// Writes the variables that GRUB itself sets after a failed boot. `saved_entry` is not used,
    /// because it would outlive an upgrade.
    fn mark_as_failed(&self, commands: &Commands, editor: &str) -> anyhow::Result<()> {
        self.set_assessment(commands, editor, "yes")?;
        // An entry for the next boot would take precedence over the assessment. A block without one
        // is left alone, because it may be damaged or read-only.
        for path in ENVIRONMENTS {
            let block = self.host.read_text(path).ok().flatten().unwrap_or_default();
            if variable(&block, "next_entry").is_some() {
                commands.run(editor, &[&self.host.join(path), &"set", &"next_entry="])?;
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
        Ok(self.fallback_owner() != Some(FallbackOwner::Watchdog) && self.is_marked_as_failed()?)
    }

    fn fall_back(&self, commands: &Commands) -> anyhow::Result<()> {
        self.edit(commands, |editor| self.mark_as_failed(commands, editor))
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
