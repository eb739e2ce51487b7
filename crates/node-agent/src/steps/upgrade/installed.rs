//! Checks what an installation has really left on the disk, while the node still runs its old
//! system. kairos-agent exits with 0 if a hook fails, if files do not fit, and if a cloud config
//! has selected another slot.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::Path;

use api_types::agent::{OverridableCheck, StepResult, UpgradeCode};
use kairos_host::boot::BootState;
use kairos_host::boot_loader::{ImageId, Slot, grub};
use kairos_host::digest;
use kairos_host::release::{KAIROS_RELEASE, Release};

use super::space;
use super::target::Target;
use crate::steps::Failure;

/// Records the ID of the running system before the first upgrade of a boot can move or delete it.
pub(super) const RUNNING_ID_FILE: &str = "run/kairos-upgrade-running";

/// The result of one check. Each text is a sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    Passed,
    /// The check cannot be made on this node or with this image. It becomes a warning.
    Unchecked(String),
    /// The boot variables are not as expected. A new version of Kairos may use other ones, so
    /// `spec.allow` can turn this into a warning.
    Unconfirmed(String),
    /// The node must not be rebooted.
    Failed(String),
}

impl Finding {
    pub(super) fn require(condition: bool, problem: &str) -> Self {
        if condition {
            Self::Passed
        } else {
            Self::Failed(problem.to_owned())
        }
    }

    fn confirm(condition: anyhow::Result<bool>, problem: &str) -> Self {
        match condition {
            Ok(true) => Self::Passed,
            Ok(false) => Self::Unconfirmed(problem.to_owned()),
            Err(error) => {
                Self::Unconfirmed(format!("The boot variables cannot be read: {error:#}."))
            }
        }
    }

    fn unchecked(warning: &str) -> Self {
        Self::Unchecked(warning.to_owned())
    }
}

/// The name of each check for the log, and its result.
pub(super) type Findings = Vec<(&'static str, Finding)>;

/// Sentences about problems that do not fail an installation.
pub(super) type Warnings = Vec<String>;

/// What the slots held before an installation. `None` if a slot was empty or could not be read.
pub(super) struct SlotsBefore {
    pub(super) active: Option<ImageId>,
    passive: Option<ImageId>,
    pub(super) running: Option<ImageId>,
}

impl SlotsBefore {
    /// Reads the slots of a node whose running system is in the slot `running`.
    pub(super) fn read(target: &Target<'_>, running: Slot) -> Self {
        let loader = target.boot_loader();
        Self {
            active: loader.image_id(Slot::Active),
            passive: loader.image_id(Slot::Passive),
            running: loader.image_id(running),
        }
    }

    /// Reads the slots of a node that boots by GRUB. An earlier Pod of the Job may have deleted the
    /// running system, so its ID comes from the file that the first Pod of this boot has written.
    pub(super) fn read_grub(target: &Target<'_>) -> Self {
        let is_passive = target.boot.state == BootState::Passive || target.was_moved_to_passive();
        let slot = if is_passive {
            Slot::Passive
        } else {
            Slot::Active
        };
        let mut before = Self::read(target, slot);
        let record = target.node_root.join(RUNNING_ID_FILE);
        match (fs::read(&record), &before.running) {
            (Ok(id), _) if !id.is_empty() => before.running = Some(ImageId(id)),
            // Ignore a failed write. It only makes the check of a retry less strict.
            (_, Some(id)) => drop(fs::write(&record, &id.0)),
            (_, None) => {}
        }
        before
    }

    /// Describes what the slots hold now, and which slot boots next.
    fn describe(&self, target: &Target<'_>) -> String {
        let loader = target.boot_loader();
        let content = |slot, before: &Option<ImageId>| match loader.image_id(slot) {
            None => "unreadable",
            id if id == self.running => "the running system",
            id if id == *before => "unchanged",
            id if id == self.active => "the former active system",
            Some(_) => "a new system",
        };
        let next_boot = loader.next_boot();
        format!(
            "Active slot: {}. Passive slot: {}. Next boot: {}.",
            content(Slot::Active, &self.active),
            content(Slot::Passive, &self.passive),
            next_boot.as_ref().map_or("unknown", AsRef::as_ref)
        )
    }
}

/// Logs the findings. The first failed check fails the installation.
pub(super) fn conclude(
    target: &Target<'_>,
    before: &SlotsBefore,
    findings: Findings,
) -> Result<Warnings, Failure> {
    let failure = |mut result: StepResult, remedy: &str| {
        result.text = format!("{} {}", result.text, before.describe(target));
        Err(result.with_next_step(remedy).into())
    };
    let check = OverridableCheck::UnconfirmedBoot;
    let mut warnings = Vec::new();
    for (name, finding) in findings {
        let log = |outcome: &str| target.commands.log(&format!("check {name}: {outcome}"));
        match finding {
            Finding::Passed => log("passed"),
            Finding::Unchecked(warning) => {
                log("not checked");
                warnings.push(warning);
            }
            Finding::Unconfirmed(problem) if target.options.allows(check) => {
                log(&format!("overridden by allow: [{check}]"));
                warnings.push(problem);
            }
            Finding::Unconfirmed(problem) => {
                log("failed");
                return failure(
                    StepResult::new(check, problem),
                    "Look for the cause in the log of the Job. To upgrade anyway, add \
                     UnconfirmedBoot to spec.allow, and retry.",
                );
            }
            Finding::Failed(problem) => {
                log("failed");
                return failure(
                    StepResult::new(UpgradeCode::NotInstalled, problem),
                    "Fix the cause that the log of the Job shows, and retry.",
                );
            }
        }
    }
    Ok(warnings)
}

/// Whether kairos-agent has run in this Pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Written {
    Now,
    /// An earlier Pod has written and checked this image in this boot.
    Earlier,
}

/// Checks an upgrade of the active system of a node that boots by GRUB.
pub(super) fn active_system(
    target: &Target<'_>,
    before: &SlotsBefore,
    written: Written,
) -> Findings {
    let active = target.boot_loader().image_id(Slot::Active);
    if active.is_none() && before.active.is_none() && before.passive.is_none() {
        let warning = "The installation was not checked, because the state partition is not \
            mounted.";
        return vec![("slots", Finding::unchecked(warning)), next_boot(target)];
    }
    let is_new = active.is_some() && (written == Written::Earlier || active != before.active);
    let file = target.node_root.join(&grub::image_path(Slot::Active));
    vec![
        (
            "active slot",
            Finding::require(is_new, "The active slot was not written."),
        ),
        ("content", holds_image(target, &file)),
        passive_slot(target, before),
        next_boot(target),
        ("later boots", later_boots(target)),
        ("boot fallback", grub_fallback(target)),
    ]
}

/// Checks an upgrade of the recovery system of a node that boots by GRUB.
pub(super) fn recovery_system(target: &Target<'_>, before: &SlotsBefore) -> Findings {
    let content = space::with_recovery_mounted(target, |partition| {
        if partition.join("cOS/recovery.squashfs").exists() {
            Finding::unchecked("The new recovery system was not checked, because it is compressed.")
        } else {
            holds_image(target, &partition.join("cOS/recovery.img"))
        }
    });
    let unmounted = "The new recovery system was not checked, because its partition cannot be \
        mounted.";
    let loader = target.boot_loader();
    let is_unchanged = loader.image_id(Slot::Active) == before.active
        && loader.image_id(Slot::Passive) == before.passive;
    vec![
        (
            "other slots",
            Finding::require(is_unchanged, "The active or the passive slot has changed."),
        ),
        (
            "content",
            content.unwrap_or_else(|| Finding::unchecked(unmounted)),
        ),
    ]
}

/// Checks that a fallback would return to the running system.
pub(super) fn passive_slot(target: &Target<'_>, before: &SlotsBefore) -> (&'static str, Finding) {
    let finding = match &before.running {
        Some(running) => Finding::require(
            target.boot_loader().image_id(Slot::Passive).as_ref() == Some(running),
            "The passive slot does not hold the running system.",
        ),
        None => Finding::unchecked(
            "The passive slot was not checked, because the running system was in no slot.",
        ),
    };
    ("passive slot", finding)
}

pub(super) fn next_boot(target: &Target<'_>) -> (&'static str, Finding) {
    let finding = match target.boot_loader().next_boot() {
        Ok(Slot::Recovery) => {
            Finding::Failed("The node would boot a recovery entry, which may reset it.".to_owned())
        }
        slot => Finding::confirm(
            slot.map(|slot| slot == Slot::Active),
            "The node would not boot its active system.",
        ),
    };
    ("next boot", finding)
}

fn later_boots(target: &Target<'_>) -> Finding {
    Finding::confirm(
        grub::block_with_other_default(&target.node_root).map(|block| block.is_none()),
        "The node would not boot its active system after the next boot.",
    )
}

pub(super) fn fallback(target: &Target<'_>) -> Finding {
    Finding::confirm(
        target.boot_loader().is_fallback_armed(),
        "The boot fallback is not armed.",
    )
}

/// Checks that the image's stage `after-upgrade` has armed the fallback. The node agent does not
/// arm it instead: if that stage is broken, the stage that disarms the fallback after a good boot
/// may be broken too, and the node would later fall back from a working system.
fn grub_fallback(target: &Target<'_>) -> Finding {
    let unarmed = |cause: &str| {
        Finding::Unchecked(format!(
            "The node does not fall back from a system that fails to boot, because {cause}."
        ))
    };
    match fallback(target) {
        Finding::Unconfirmed(_) if !target.boot_loader().can_fall_back() => {
            unarmed("its GRUB has no boot assessment")
        }
        Finding::Unconfirmed(_) if target.commands.find("grub2-editenv").is_none() => {
            unarmed("the image has no grub2-editenv")
        }
        finding => finding,
    }
}

/// Checks that the file system in `file` contains the image and is intact. Compares the digest, or
/// the version if the image has no digest.
fn holds_image(target: &Target<'_>, file: &Path) -> Finding {
    let name = file.file_name().unwrap_or_default().display();
    let unchecked = |cause: &str| {
        Finding::Unchecked(format!(
            "The content of {name} was not checked, because {cause}."
        ))
    };
    if is_squashfs(file) {
        return unchecked("it is compressed");
    }
    let commands = target.commands;
    if commands.find("debugfs").is_none() {
        return unchecked("the image has no debugfs");
    }
    let read = |path: &str| {
        let request = format!("cat /{path}");
        commands.probe("debugfs", &[&"-R", &request, &file]).stdout
    };
    // debugfs does not follow symlinks, so the release file has to be a regular file.
    let has_release_file = fs::symlink_metadata(target.image_root.join(KAIROS_RELEASE))
        .is_ok_and(|release| release.is_file());
    let is_same = match (target.image_digest, target.image.full_version()) {
        (Some(digest), _) => read(digest::FILE).trim() == digest,
        (None, Some(version)) if has_release_file => {
            Release::parse(&read(KAIROS_RELEASE)).full_version() == Some(version)
        }
        (None, _) => return unchecked("the image has no digest, and no version in its own file"),
    };
    if !is_same {
        return Finding::Failed(format!("{name} does not hold the image."));
    }
    // If the partition has filled up, the file has holes. The comparison above misses them, because
    // /etc is written early.
    match commands.status("e2fsck", &[&"-fn", &file]) {
        Ok(status) => Finding::require(status.success(), &format!("{name} is damaged.")),
        Err(_) => Finding::Unchecked(format!(
            "The file system in {name} was not checked, because the image has no e2fsck."
        )),
    }
}

/// A cloud config can select squashfs, which debugfs cannot read.
fn is_squashfs(path: &Path) -> bool {
    let mut magic = [0; 4];
    let read = File::open(path).and_then(|mut file| file.read_exact(&mut magic));
    read.is_ok() && magic == *b"hsqs"
}
