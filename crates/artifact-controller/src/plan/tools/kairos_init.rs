//! Command lines of kairos-init, v0.17.3 or newer, which converts an image to a Kairos image.

use api_types::osartifact::BuildOptions;

use super::command_line::{Argv, CommandLine};

/// Path of the binary in its own image, and in the image during the conversion.
pub(crate) const BINARY: &str = "/kairos-init";

/// Runs one stage of the conversion: `install` for packages, then `init` for configuration, kernel
/// and initrd.
pub(crate) fn convert(stage: &str, options: &BuildOptions) -> Argv {
    let distro = options.kubernetes_distro.as_deref();
    let mut call = CommandLine::new(&[BINARY])
        .flag("-s", stage)
        // At any other level, it discards the output of the package manager, even after a failure.
        .flag("-l", "debug")
        .flag("-m", options.model.as_deref().unwrap_or("generic"))
        .flag_if("-t", options.trusted_boot.then_some("true"))
        .switch_if("--fips", options.fips)
        .flag_if("-p", distro);
    if let Some((distro, version)) = distro.zip(options.kubernetes_version.as_deref()) {
        call = call.flag(&format!("--provider-{distro}-version"), version);
    }
    call.flag("--version", &options.version).positional(&[])
}
