//! Decides whether a node with Trusted Boot can start a file, by comparing it with the running
//! system. Upgrades, rollbacks and the watchdog use this. See docs/decisions/trusted-boot.md.

pub(crate) mod pe;

use std::path::Path;
use std::{fmt, fs, io};

use anyhow::{Context as _, ensure};
use kairos_host::boot::BootState;
use kairos_host::boot_loader::Slot;
use kairos_host::boot_loader::systemd_boot::{self, Layout, SystemdBoot};
use kairos_host::root::HostRoot;

use pe::{PeFile, Signer, Verified};

/// The [`POLICY`] of the running UKI, which systemd-stub hands to the system.
pub(crate) const RUNNING_POLICY: &str = "run/systemd/tpm2-pcr-signature.json";
/// The section of a UKI with its signed PCR policy. It covers the kernel, the command line and the
/// initrd, so it also identifies the UKI.
pub(crate) const POLICY: &str = ".pcrsig";
/// The section of a UKI with the public key of that policy, to which the disk is bound.
const POLICY_KEY: &str = ".pcrpkey";
/// The EFI variable with the hashes that the firmware rejects.
const REVOCATIONS: &str = "dbx-d719b2cb-3d3a-4596-a3bc-dad00e67656f";

/// Why a node cannot boot a file. It is displayed as a clause about the file.
#[derive(Debug)]
pub(crate) enum Defect {
    /// The firmware would not start it.
    Signature(anyhow::Error),
    Architecture,
    /// The TPM would not unlock the disk for it.
    PcrKey,
}

impl Defect {
    /// Returns `true` if a system call has failed, which says nothing about the file.
    pub(crate) fn is_read_error(&self) -> bool {
        matches!(self, Self::Signature(cause) if cause
            .chain()
            .any(|error| error.downcast_ref().and_then(io::Error::raw_os_error).is_some()))
    }
}

impl fmt::Display for Defect {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Signature(cause) => write!(formatter, "{cause}"),
            Self::Architecture => formatter.write_str("it is for another CPU architecture"),
            Self::PcrKey => formatter.write_str(
                "it has no PCR policy signed with the key of the running system, so it could not \
                 unlock the disk",
            ),
        }
    }
}

/// The running system. The firmware has started it and the TPM has unlocked the disk for it, so
/// files with the same signers and the same PCR policy key will work as well.
pub(crate) struct RunningSystem {
    /// The EFI partition of the node.
    pub(crate) layout: Layout,
    /// The slot that has an intact copy of the running system.
    pub(crate) slot: Slot,
    /// The [`POLICY`] of the running system.
    pub(crate) policy: String,
    policy_key: Option<String>,
    machine: u16,
    signers: Vec<Signer>,
    /// The content of the variable `dbx`.
    revocations: Vec<u8>,
}

impl RunningSystem {
    /// Finds the running system on the EFI partition by its content, because an upgrade may have
    /// moved it since the boot. Only entries with the default kernel command line count. A fallback
    /// uses the default entry, and a boot from another entry does not prove that it works.
    pub(crate) fn find(host: &HostRoot, state: BootState) -> anyhow::Result<Self> {
        let layout = SystemdBoot::new(host).layout()?;
        let slots = match state {
            BootState::Passive => [Slot::Passive, Slot::Active],
            _ => [Slot::Active, Slot::Passive],
        };
        let (slot, verified, file) = slots.into_iter().find_map(|slot| {
            let file = running_uki(host, &layout, slot)?;
            Some((slot, file.verify().ok()?, file))
        }).context(
            "neither active.efi nor passive.efi in /efi/EFI/kairos is a signed, intact copy of the \
             running system with its kernel command line",
        )?;
        let variables = host.join(systemd_boot::VARIABLES);
        Ok(Self {
            slot,
            policy: file.text(POLICY).unwrap_or_default(),
            policy_key: policy_key(&file),
            machine: file.machine,
            signers: verified.signers,
            revocations: fs::read(variables.join(REVOCATIONS)).unwrap_or_default(),
            layout,
        })
    }

    /// Checks that the firmware would start a file.
    pub(crate) fn check_binary(&self, path: &Path) -> Result<(PeFile, Verified), Defect> {
        let verify = || -> anyhow::Result<(PeFile, Verified)> {
            let file = PeFile::open(path)?;
            let verified = file.verify()?;
            // The firmware may trust only one of several signers, and we cannot tell which. So
            // require all of them.
            for signer in &self.signers {
                ensure!(
                    verified.signers.contains(signer),
                    "it is not signed with the certificate of the running system ({:.100})",
                    signer.name()
                );
            }
            ensure!(
                !self
                    .revocations
                    .windows(verified.hash.len())
                    .any(|hash| hash == verified.hash),
                "its hash is revoked in the dbx variable"
            );
            Ok((file, verified))
        };
        let (file, verified) = verify().map_err(Defect::Signature)?;
        if file.machine != self.machine {
            return Err(Defect::Architecture);
        }
        Ok((file, verified))
    }

    /// Checks that the firmware would start a UKI, and that the TPM would unlock the disk for it.
    pub(crate) fn check_uki(&self, path: &Path) -> Result<PeFile, Defect> {
        let (file, _) = self.check_binary(path)?;
        if file.text(POLICY).is_none() || policy_key(&file) != self.policy_key {
            return Err(Defect::PcrKey);
        }
        Ok(file)
    }

    /// Like [`Self::check_uki`], for the passive slot. Returns `None` if that is empty.
    pub(crate) fn check_passive(&self) -> Option<Result<PeFile, Defect>> {
        let uki = self.layout.main_uki(Slot::Passive.as_ref())?;
        Some(self.check_uki(&uki.path))
    }
}

/// Opens the UKI of a slot if it contains the running system. Does not verify its signature.
pub(crate) fn running_uki(host: &HostRoot, layout: &Layout, slot: Slot) -> Option<PeFile> {
    let running = host.read_text(RUNNING_POLICY).ok()??;
    let file = PeFile::open(&layout.main_uki(slot.as_ref())?.path).ok()?;
    (file.text(POLICY)? == running).then_some(file)
}

/// Returns the key without whitespace, because tools wrap and end the lines of PEM differently.
fn policy_key(uki: &PeFile) -> Option<String> {
    Some(uki.text(POLICY_KEY)?.split_whitespace().collect())
}
