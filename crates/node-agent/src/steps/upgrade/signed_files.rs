//! Checks and installs the signed files of an image on a node with Trusted Boot.
//! docs/decisions/trusted-boot.md explains why kairos-agent does not install them.

use std::path::Path;

use anyhow::Context as _;
use api_types::agent::{OverridableCheck, SkipPolicy, UpgradeCode};
use kairos_host::boot_loader::Slot;
use kairos_host::boot_loader::systemd_boot::{self, Layout, NewSystem, SystemdBoot, UNASSIGNED};
use kairos_host::digest;
use kairos_host::release::Release;
use ring::digest::SHA256;

use super::checks::{CheckResult, Rejection, RejectionCode, fatal, overridable};
use super::installed::{self, Finding, Findings, SlotsBefore};
use super::space::NO_SPACE_REMEDY;
use super::target::Target;
use crate::host::files::write_atomically;
use crate::host::trusted_boot::pe::PeFile;
use crate::host::trusted_boot::{Defect, POLICY, RUNNING_POLICY, RunningSystem, running_uki};

/// The directory of an image with the output of `auroraboot build-uki`.
const DIRECTORY: &str = "trusted-boot";
/// The cloud config that writes the digest of the image when the node boots.
const DIGEST_CONFIG: &str = "oem/94_image_digest.yaml";
/// The section in which systemd-boot and systemd-stub state their name.
const LOADER_INFO: &str = ".sdmagic";
/// The section of a UKI with its kernel command line.
const COMMAND_LINE: &str = ".cmdline";

/// A kernel argument that only the installer reads. AuroraBoot no longer adds it (kairos#5000).
const INSTALL_MODE: &str = "install-mode";

/// Signed files that have passed all checks.
pub(super) struct SignedFiles {
    running: RunningSystem,
    new: NewSystem,
    /// The main UKI of the new system.
    pub(super) uki: PeFile,
    /// The PCR policy of the new system.
    policy: String,
    /// Whether the new system has the release file of the image.
    release: Finding,
}

impl SignedFiles {
    /// Checks that the node can boot the signed files of the image, and that they fit. Changes
    /// nothing.
    pub(super) fn check(target: &Target<'_>) -> Result<Self, Rejection> {
        if !target.exclude_paths.is_empty() {
            return fatal(
                UpgradeCode::NoExclusion,
                "The system in a Trusted Boot image is signed as a whole.",
                "Remove spec.excludePaths.",
            );
        }
        let files = Layout::read(&target.image_root.join(DIRECTORY)).unwrap_or_default();
        let Some(main) = files.main_uki(UNASSIGNED) else {
            return fatal(
                UpgradeCode::NoSignedFiles,
                "The node uses Trusted Boot, but the image has no signed files in /trusted-boot.",
                "Run auroraboot build-uki --output-type uki --output-dir DIR with the keys of the \
                 node. Then build an image with FROM IMAGE and COPY DIR /trusted-boot.",
            );
        };
        let running =
            RunningSystem::find(&target.node_root, target.boot.state).or_else(|error| {
                fatal(
                    UpgradeCode::UnknownSystem,
                    format!("The running system is unknown: {error:#}."),
                    "Boot the entry Kairos or Kairos (fallback), and retry.",
                )
            })?;
        let check = |path| {
            running
                .check_uki(path)
                .map_err(|defect| rejection(path, &defect))
        };
        let uki = check(&main.path)?;
        for other in files.ukis(UNASSIGNED).filter(|uki| *uki != main) {
            check(&other.path)?;
        }
        let release = check_release(&uki, &target.image)?;
        let policy = uki.text(POLICY).unwrap_or_default();
        check_new_build(target, &policy, &running)?;
        let new = choose_loader(&running, files)?;
        check_space(target, &running, &new)?;
        Ok(Self {
            running,
            new,
            uki,
            policy,
            release,
        })
    }

    /// Returns `true` if the node already runs these files from its active slot.
    pub(super) fn is_running(&self) -> bool {
        self.policy == self.running.policy && self.running.slot == Slot::Active
    }

    /// Returns the slot with the system that is the previous one after the installation.
    pub(super) fn previous_slot(&self, target: &Target<'_>) -> anyhow::Result<Slot> {
        let keeps_passive =
            self.is_running() && target.boot_loader().next_boot()? != Slot::Recovery;
        Ok(if keeps_passive {
            Slot::Passive
        } else {
            self.running.slot
        })
    }

    /// Installs the files, and returns what [`installed::conclude`] needs. This is safe to repeat,
    /// and to interrupt at any point.
    pub(super) fn install(&self, target: &Target<'_>) -> anyhow::Result<(SlotsBefore, Findings)> {
        let loader = SystemdBoot::new(&target.node_root);
        let is_running = self.is_running();
        let next_boot = target.boot_loader().next_boot()?;
        // If the node already runs these files from its active slot, they must not replace the
        // previous system too. After a rollback without its reboot, only the active slot is written
        // again, which is safe because the running system is in memory.
        let kept = if is_running && next_boot == Slot::Passive {
            Slot::Passive
        } else {
            self.running.slot
        };
        let before = SlotsBefore::read(target, kept);
        // A retry keeps the existing file, which also has the digest of the previous system.
        if !is_running || target.image_digest != target.node_digest.as_deref() {
            let config = digest_config([
                (&self.policy, target.image_digest),
                (&self.running.policy, target.node_digest.as_deref()),
            ]);
            write_atomically(&target.node_root.join(DIGEST_CONFIG), config.as_bytes())
                .with_context(|| format!("failed to write /{DIGEST_CONFIG}"))?;
        }
        if is_running && next_boot == Slot::Active {
            let findings = vec![("active slot", same_system(target))];
            return Ok((before, findings));
        }
        loader.upgrade(target.commands, kept, &self.new)?;

        let policy = loader
            .layout()?
            .main_uki(Slot::Active.as_ref())
            .and_then(|uki| PeFile::open(&uki.path).ok()?.text(POLICY));
        let is_installed = policy.as_ref() == Some(&self.policy);
        let findings = vec![
            (
                "active slot",
                Finding::require(is_installed, "active.efi does not hold the image."),
            ),
            ("content", self.release.clone()),
            installed::passive_slot(target, &before),
            installed::next_boot(target),
            ("boot fallback", installed::fallback(target)),
            ("other entries", self.other_entries()),
        ];
        Ok((before, findings))
    }

    /// Warns about UKIs that are not installed. The UKIs of `--single-efi-cmdline` belong to no
    /// slot, so they could not fall back.
    fn other_entries(&self) -> Finding {
        let names: Vec<&str> = self
            .new
            .files
            .ukis("")
            .map(|uki| uki.name.as_str())
            .filter(|name| !name.starts_with(UNASSIGNED))
            .collect();
        if names.is_empty() {
            return Finding::Passed;
        }
        Finding::Unchecked(format!(
            "{:.100} was not installed, because it belongs to no slot. The boot entry of that \
             name keeps its old system.",
            names.join(", ")
        ))
    }
}

/// Returns the finding for a node that already runs the signed files of the image.
fn same_system(target: &Target<'_>) -> Finding {
    if target.image_digest.is_some() && target.image_digest == target.node_digest.as_deref() {
        return Finding::Passed;
    }
    Finding::Unchecked(
        "The node runs the signed files of this image already, so no slot was written. Other \
         changes in the image need new signed files."
            .to_owned(),
    )
}

fn rejection(path: &Path, defect: &Defect) -> Rejection {
    let (code, remedy) = match defect {
        Defect::Signature(_) => (UpgradeCode::BadSignature, "with the db.key and db.pem of"),
        Defect::Architecture => (UpgradeCode::WrongArchitecture, "for the architecture of"),
        Defect::PcrKey => (UpgradeCode::OtherPcrKey, "with the tpm2-pcr-private.pem of"),
    };
    let name = path.file_name().unwrap_or_default().display();
    Rejection {
        code: RejectionCode::Fatal(code),
        cause: format!("{name} would not boot: {defect}."),
        remedy: format!("Build the signed files again {remedy} the node."),
    }
}

/// Checks that the UKI contains the release file of the image. All other checks read the image's
/// file, but the node gets the file in the UKI.
fn check_release(uki: &PeFile, image: &Release) -> Result<Finding, Rejection> {
    let Some(signed) = uki.release() else {
        return Ok(Finding::Unchecked(
            "The release file in norole.efi cannot be read, so it was not compared with the image."
                .to_owned(),
        ));
    };
    let Some(key) = signed.first_difference(image) else {
        return Ok(Finding::Passed);
    };
    let difference = match signed.full_version().zip(image.full_version()) {
        Some((signed, image)) if signed != image => {
            format!("The image is {image}, but its signed files are {signed}.")
        }
        _ => format!("The image and its signed files differ in {key}."),
    };
    fatal(
        UpgradeCode::StaleSignedFiles,
        difference,
        "Build the signed files from this image.",
    )
}

/// Rejects an image with a new digest whose signed files the node already runs. A rebuilt image can
/// have the same release file as the earlier build, and with that build's signed files the node
/// would run its old system under the new digest. This looks the same as a new image with an
/// unchanged system, so `force` overrides the check.
fn check_new_build(target: &Target<'_>, policy: &str, running: &RunningSystem) -> CheckResult {
    let is_forced = target.options.skip == SkipPolicy::Never;
    match target.image_digest.zip(target.node_digest.as_deref()) {
        Some((image, node)) if image != node && policy == running.policy && !is_forced => fatal(
            UpgradeCode::StaleSignedFiles,
            "The signed files are those that the node runs already, from another image.",
            "Build them from this image. If the system is meant to be the same, set spec.force to \
             true.",
        ),
        _ => Ok(()),
    }
}

/// Checks that the new UKI has every kernel argument of the running UKI. If an argument is lost,
/// the node may be unable to unlock its disk, before any watchdog runs. Passes if either UKI is
/// missing, because [`SignedFiles::check`] rejects that.
pub(super) fn kernel_arguments(target: &Target<'_>) -> CheckResult {
    let image_arguments = || {
        let files = Layout::read(&target.image_root.join(DIRECTORY)).ok()?;
        let uki = PeFile::open(&files.main_uki(UNASSIGNED)?.path).ok()?;
        Some(uki.text(COMMAND_LINE).unwrap_or_default())
    };
    // Do not read /proc/cmdline, which also has the arguments of add-ons. An upgrade keeps the
    // add-ons.
    let node_arguments = || {
        let layout = SystemdBoot::new(&target.node_root).layout().ok()?;
        [Slot::Active, Slot::Passive]
            .into_iter()
            .find_map(|slot| running_uki(&target.node_root, &layout, slot))?
            .text(COMMAND_LINE)
    };
    let Some((new, old)) = image_arguments().zip(node_arguments()) else {
        return Ok(());
    };
    // Only the names are shown, because a value can be a secret.
    let lost: Vec<&str> = old
        .split_whitespace()
        .filter(|argument| *argument != INSTALL_MODE)
        .filter(|argument| !new.split_whitespace().any(|kept| kept == *argument))
        .filter_map(|argument| argument.split('=').next())
        .collect();
    if lost.is_empty() {
        return Ok(());
    }
    overridable(
        OverridableCheck::LostKernelArguments,
        format!(
            "The signed files lack or change these kernel arguments of the node: {:.120}.",
            lost.join(", ")
        ),
        "Sign the image with auroraboot build-uki --extend-cmdline.",
    )
}

/// Verifies the boot loader of the image, and decides whether it replaces the node's. A boot loader
/// has no fallback, so the node's systemd-boot is replaced only by a systemd-boot with the same
/// signers. It is never replaced by an older version, which may not understand the passive entry.
fn choose_loader(running: &RunningSystem, files: Layout) -> Result<NewSystem, Rejection> {
    let is_systemd_boot = |file: &PeFile| {
        let info = file.text(LOADER_INFO);
        info.is_some_and(|info| info.contains("LoaderInfo: systemd-boot "))
    };
    let installed = running
        .layout
        .loader()
        .and_then(|path| PeFile::open(&path).ok());
    let Some(installed) = installed.filter(is_systemd_boot) else {
        return fatal(
            UpgradeCode::UnknownSystem,
            "The boot loader in /efi/EFI/BOOT is missing or is not systemd-boot.",
            "Upgrade this node by hand.",
        );
    };
    let mut new = NewSystem {
        loader: None,
        loader_version: installed.major_version,
        files,
    };
    let Some(path) = new.files.loader() else {
        return Ok(new);
    };
    let checked = running.check_binary(&path);
    let (file, verified) = checked.map_err(|defect| rejection(&path, &defect))?;
    let is_successor = installed.verify().is_ok_and(|old| {
        old.hash != verified.hash
            && old
                .signers
                .iter()
                .all(|signer| verified.signers.contains(signer))
    });
    if is_successor && is_systemd_boot(&file) && file.major_version >= installed.major_version {
        new.loader = Some(path);
        new.loader_version = file.major_version;
    }
    Ok(new)
}

fn check_space(target: &Target<'_>, running: &RunningSystem, new: &NewSystem) -> CheckResult {
    let needed = systemd_boot::required_space(&running.layout, running.slot, &new.files) / 1024;
    let partition = target.node_root.join(systemd_boot::PARTITION);
    match target.container.kernel.file_system_size(&partition) {
        Some(size) if size.free < needed => fatal(
            UpgradeCode::NoSpace,
            format!(
                "The image needs {} MiB more than the system that it replaces, but the EFI \
                 partition has {} MiB free.",
                needed.div_ceil(1024),
                size.free / 1024
            ),
            NO_SPACE_REMEDY,
        ),
        _ => Ok(()),
    }
}

/// Returns a cloud config that writes the digest of the running system at each boot, because a
/// signed system cannot contain the digest of its own image. The cloud config recognizes each
/// system by its PCR policy, and the first match wins. It writes the file to /etc, which lasts for
/// one boot.
fn digest_config(systems: [(&str, Option<&str>); 2]) -> String {
    let [new, running] = systems.map(|(policy, digest)| {
        let hash = ring::digest::digest(&SHA256, policy.as_bytes());
        let digest = digest.filter(|digest| digest::is_digest(digest));
        format!(
            "{}*) echo {} ;;",
            hex::encode(hash),
            digest.unwrap_or_default()
        )
    });
    format!(
        r"#cloud-config
name: Image digest of a Trusted Boot system
stages:
  initramfs:
    - name: Write the digest of the running system
      commands:
        - |
          case $(tr -d '\000' < /{RUNNING_POLICY} | sha256sum) in
          {new}
          {running}
          esac > /{}
",
        digest::FILE
    )
}
