//! Command lines of AuroraBoot, v0.24.0 or newer.

use super::command_line::{Argv, CommandLine, Pull};
use crate::plan::{Plan, paths};
use crate::syntax::with_registry;

/// Unpacks an image to a directory. AuroraBoot finds credentials through the variable
/// `DOCKER_CONFIG`.
pub(crate) fn unpack(image: &str, directory: &str, pull: &Pull<'_>) -> Argv {
    CommandLine::new(&["auroraboot", "unpack"])
        .flag_if("--arch", pull.arch)
        .switch_if("--allow-insecure-registries", pull.insecure)
        .positional(&[image, directory])
}

/// Returns an image of a registry as a source for AuroraBoot. Without `oci:`, it cannot read a
/// reference such as `10.0.0.1:5000/kairos:v1`.
pub(crate) fn registry(image: &str) -> String {
    format!("oci:{}", with_registry(image))
}

/// Returns an image archive as a source for AuroraBoot.
pub(crate) fn archive(file: &str) -> String {
    format!("ocifile:{file}")
}

/// Returns the root file system as a source for AuroraBoot.
fn root() -> String {
    format!("dir:{}", paths::ROOT)
}

/// The directories whose files AuroraBoot adds to an ISO.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Overlays<'a> {
    /// For the top of the ISO.
    pub(crate) iso: Option<&'a str>,
    /// For the system on it.
    pub(crate) root: Option<&'a str>,
}

/// Returns a cloud config as a template of AuroraBoot that renders to the same text.
pub(crate) fn escape_template(cloud_config: &str) -> String {
    cloud_config.replace("[[[", r#"[[[ "[[[" ]]]"#)
}

/// Builds an ISO named [`paths::ISO_NAME`] in a directory.
pub(crate) fn build_iso(
    directory: &str,
    cloud_config: Option<&str>,
    overlays: Overlays<'_>,
    arch: Option<&str>,
) -> Argv {
    CommandLine::new(&["auroraboot", "build-iso"])
        // At any other level, it discards the errors of mksquashfs and xorriso.
        .flag("--loglevel", "debug")
        .flag("--override-name", paths::ISO_NAME)
        .flag("--output", directory)
        .flag_if("--cloud-config", cloud_config)
        .flag_if("--overlay-iso", overlays.iso)
        .flag_if("--overlay-rootfs", overlays.root)
        .flag_if("--arch", arch)
        .positional(&[&root()])
}

/// Extracts kernel, initrd and root file system from an ISO. The target directory must exist.
pub(crate) fn netboot(iso: &str) -> Argv {
    CommandLine::new(&["auroraboot", "netboot"]).positional(&[
        iso,
        paths::NETBOOT,
        paths::NETBOOT_NAME,
    ])
}

/// Builds a signed image of this type in a directory from the root file system, with the keys in
/// [`paths::KEYS`].
pub(crate) fn uki(output_type: &str, directory: &str, overlays: Overlays<'_>) -> Argv {
    let key = |name: &str| format!("{}/{name}", paths::KEYS);
    CommandLine::new(&["auroraboot", "build-uki"])
        .flag("--name", paths::UKI_NAME)
        .flag("--output-dir", directory)
        .flag("--output-type", output_type)
        .flag_if("--overlay-iso", overlays.iso)
        .flag_if("--overlay-rootfs", overlays.root)
        .flag("--public-keys", paths::KEYS)
        .flag("--tpm-pcr-private-key", &key("tpm2-pcr-private.pem"))
        .flag("--sb-key", &key("db.key"))
        .flag("--sb-cert", &key("db.pem"))
        .positional(&[&root()])
}

/// Builds a raw disk in [`paths::DISK`]. AuroraBoot chooses the file name. Without a cloud config,
/// it would set the password `kairos`.
pub(crate) fn disk(plan: &Plan) -> Argv {
    let uefi = (!plan.boots_with_bios()).then_some("disk.efi=true");
    let mut call = CommandLine::new(&["auroraboot"])
        .flag("--cloud-config", paths::CLOUD_CONFIG_TEMPLATE)
        .flag_if("--set", uefi)
        .flag("--set", "disable_netboot=true")
        .flag("--set", "disable_http_server=true")
        .flag("--set", &format!("state_dir={}", paths::DISK))
        .flag("--set", &format!("container_image={}", root()));
    if let Some(arch) = plan.arch() {
        call = call.flag("--set", &format!("arch={arch}"));
    }
    for setting in &plan.disk_settings {
        call = call.flag("--set", &format!("disk.{setting}"));
    }
    call.positional(&[])
}
