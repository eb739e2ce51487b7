//! What a machine with Trusted Boot needs: signed files, an installation medium, a firmware that
//! enforces Secure Boot, and a TPM.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use super::disk::run_script;
use crate::assets;
use crate::assets::root_file_system::{self, MACHINE_RELEASE};
use crate::images::{Image, ImageConfig};
use crate::supervisor::Process;

const SCRIPT: &str = include_str!("../../assets/machine/trusted-boot.sh");
/// A cloud config that runs the Kairos installer when the machine boots from the medium.
const INSTALL: &str = include_str!("../../assets/machine/install.yaml");

/// Debian packages that the machine's host needs, besides those for any machine.
pub(super) const PACKAGES: &[&str] = &["swtpm"];
/// Debian packages that the Kairos system needs, besides those of any system.
pub(super) const SYSTEM_PACKAGES: &[&str] = &[
    "libtss2-rc0t64",
    "systemd-boot",
    "systemd-cryptsetup",
    "tiny-initramfs",
    "tpm2-tools",
];
/// Debian packages that `trusted-boot.sh` uses.
const TOOLS: &[&str] = &[
    "cpio",
    "dosfstools",
    "libtss2-rc0t64",
    "mtools",
    "openssl",
    "python3-virt-firmware",
    "sbsigntool",
    "systemd",
    "systemd-boot-efi",
    "systemd-ukify",
    "tpm2-tools",
    "xorriso",
    "zstd",
];
/// The files that `trusted-boot.sh` signs or writes.
const FILES: [&str; 4] = [
    "EFI/BOOT/BOOTX64.EFI",
    "EFI/kairos/norole.efi",
    "loader/entries/norole.conf",
    "loader/loader.conf",
];
const LOADER: &str = "usr/lib/systemd/boot/efi/systemd-bootx64.efi";
/// The installer makes an EFI partition of 15 GiB. The file is sparse.
const DISK_BYTES: u64 = 40 << 30;

/// How a system is signed.
#[derive(Clone, Copy, Debug)]
pub struct Signing {
    /// Name of the Secure Boot key. Keys are generated when they are first used.
    pub key: &'static str,
    /// Name of the key that signs the PCR policy.
    pub pcr_key: &'static str,
    /// The Debian release whose systemd-boot is included.
    pub loader_release: &'static str,
    /// The part of the system that the UKI contains, as a path below `.`.
    pub files: &'static str,
}

impl Signing {
    /// How the installed system is signed.
    pub const INSTALLED: Self = Self {
        key: "db",
        pcr_key: "pcr",
        loader_release: MACHINE_RELEASE,
        files: ".",
    };
}

/// The directory of a machine, with its keys and the root file system of its system.
pub(super) struct TrustedBoot {
    directory: PathBuf,
    /// Relative to `directory`.
    root: String,
}

impl TrustedBoot {
    /// Adds the automatic installation to the system in `directory/root`.
    pub(super) fn new(directory: &Path, root: &str) -> anyhow::Result<Self> {
        fs::write(directory.join("trusted-boot.sh"), SCRIPT)?;
        let config = directory.join(root).join("system/oem/99_install.yaml");
        fs::write(config, INSTALL)?;
        Ok(Self {
            directory: directory.to_owned(),
            root: root.to_owned(),
        })
    }

    fn run(&self, arguments: &[&str]) -> anyhow::Result<()> {
        let cache = assets::cache_directory()?;
        let tools = root_file_system::for_release(&cache, MACHINE_RELEASE, TOOLS)?;
        let mut all = vec![self.directory.clone(), tools];
        all.extend(arguments.iter().map(PathBuf::from));
        run_script(&self.directory.join("trusted-boot.sh"), &all)
    }

    /// Signs the system as it is now, and writes the files to the directory `signed` (blocking).
    fn sign(&self, signing: Signing) -> anyhow::Result<()> {
        let loader = assets::debian_file(signing.loader_release, "systemd-boot-efi", LOADER)?;
        fs::copy(loader, self.directory.join("loader.efi"))?;
        let Signing { key, pcr_key, .. } = signing;
        let root = &self.root;
        self.run(&[
            "sign",
            "signed",
            root,
            signing.files,
            key,
            pcr_key,
            "loader.efi",
        ])
    }

    /// Returns an image layer with the signed files in /trusted-boot (blocking).
    pub(super) fn layer(&self, signing: Signing) -> anyhow::Result<Image> {
        self.sign(signing)?;
        let empty = Image::new(ImageConfig::default());
        FILES.iter().try_fold(empty, |layer, file| {
            let content = fs::read(self.directory.join("signed").join(file))?;
            layer.file(&format!("trusted-boot/{file}"), 0o644, &content)
        })
    }

    /// Makes an empty disk, and a medium that installs the system on it with this cloud config
    /// (blocking). Both are files in the machine's directory.
    pub(super) fn prepare(&self, cloud_config: &str, disk: &Path) -> anyhow::Result<()> {
        File::create(disk)?.set_len(DISK_BYTES)?;
        self.sign(Signing::INSTALLED)?;
        self.run(&["medium", "signed", Signing::INSTALLED.key, cloud_config])
    }

    /// Returns the path of the key that the firmware trusts, without `.key` or `.pem`.
    pub(super) fn installed_key(&self) -> PathBuf {
        self.directory.join(Signing::INSTALLED.key)
    }

    /// Returns the process that emulates the TPM.
    pub(super) fn tpm(&self) -> Process {
        let directory = self.directory.display();
        let command = format!(
            "swtpm socket --tpm2 --tpmstate dir={directory} --ctrl type=unixio,path={}",
            self.tpm_socket().display()
        );
        Process::new("swtpm", command.split(' '), self.directory.join("tpm.log"))
    }

    /// Returns the socket that exists as soon as the TPM is ready.
    pub(super) fn tpm_socket(&self) -> PathBuf {
        self.directory.join("tpm")
    }

    /// Returns the QEMU options for the firmware, the TPM and the medium.
    pub(super) fn qemu_options(&self) -> String {
        let directory = self.directory.display();
        format!(
            "-machine q35,smm=on -m 4096 -global driver=cfi.pflash01,property=secure,value=on \
             -drive if=pflash,format=raw,readonly=on,file=/usr/share/OVMF/OVMF_CODE_4M.secboot.fd \
             -drive if=pflash,format=raw,file={directory}/variables.fd \
             -chardev socket,id=tpm,path={} -tpmdev emulator,id=tpm,chardev=tpm \
             -device tpm-tis,tpmdev=tpm \
             -drive file={directory}/medium.iso,if=none,id=medium,media=cdrom \
             -device virtio-scsi-pci -device scsi-cd,drive=medium,bootindex=1",
            self.tpm_socket().display()
        )
    }
}
