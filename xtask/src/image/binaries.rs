//! Builds the binaries that a release contains.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, ensure};

use super::Platform;
use crate::workspace::{Workspace, cargo_home, compile};

/// Links the C library statically. Its static part is in Debian's package libc6-dev.
pub(crate) const STATIC: [&str; 2] = ["-C", "target-feature=+crt-static"];
/// CPU time of the first release build for one platform, in minutes.
pub(super) const RELEASE_CPU_MINUTES: u64 = 27;
/// The version of cargo-auditable, which writes the list of its crates into each binary.
pub(super) const AUDITABLE_VERSION: &str = "0.7.7";
/// Separator of the flags in the variable that cargo reads.
const SEPARATOR: &str = "\u{1f}";

/// How a binary gets its C library.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Linking {
    /// For images, which have no libraries.
    Static,
    /// For a user's machine. To resolve a host name, glibc loads the modules that the machine's
    /// nsswitch.conf names, and a static glibc crashes in those of another version.
    Dynamic,
}

/// Builds binaries in release mode and returns their directory. `selection` contains the arguments
/// with which cargo selects them, and `version` is what they report.
pub(crate) fn release<'a>(
    workspace: &Workspace,
    platform: Platform,
    linking: Linking,
    version: &str,
    selection: impl IntoIterator<Item = &'a str>,
) -> anyhow::Result<PathBuf> {
    let target = platform.target();
    // With an explicit target, the flags apply only to our binaries. Derive macros are libraries
    // that the compiler loads, so they cannot be static.
    let directory = workspace.target_directory.join(match linking {
        Linking::Static => "static",
        Linking::Dynamic => "dynamic",
    });
    let auditable = workspace.cargo_tool("cargo-auditable", AUDITABLE_VERSION, &[])?;
    let mut build = workspace.command(auditable);
    build
        // A compiler that was not installed by rustup may be a release behind.
        .args([
            "auditable",
            "build",
            "--release",
            "--locked",
            "--ignore-rust-version",
        ])
        .args(["--target", &target, "--target-dir"])
        .arg(&directory)
        .args(selection)
        .env("KAIROS_OPERATOR_VERSION", version)
        .env(platform.cargo_variable("LINKER"), platform.linker())
        .env(
            "CARGO_ENCODED_RUSTFLAGS",
            flags(linking, &workspace.root, &cargo_home()?)?.join(SEPARATOR),
        );
    let what = format!("compiling for linux/{}", platform.architecture());
    ensure!(
        compile(&what, build)?,
        "failed to build the binaries; see the compiler errors above"
    );
    Ok(directory.join(target).join("release"))
}

/// Estimates how long the first release build for one platform takes on this machine.
pub(super) fn release_seconds() -> u64 {
    // Link-time optimization uses one core for each binary, so further cores help little.
    let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get().min(6));
    RELEASE_CPU_MINUTES * 60 / cores as u64
}

/// Returns flags for binaries that contain no path of this machine, so that all machines build the
/// same bytes.
fn flags(linking: Linking, root: &Path, cargo_home: &Path) -> anyhow::Result<Vec<String>> {
    let mut paths = vec![
        (root.to_owned(), "/kairos-operator"),
        (cargo_home.to_owned(), "/cargo"),
    ];
    // The subdirectory is named after the machine's registry. The last matching flag wins.
    let registries = cargo_home.join("registry/src");
    if registries.is_dir() {
        let failed = || format!("failed to read {}", registries.display());
        for entry in fs::read_dir(&registries).with_context(failed)? {
            paths.push((entry.with_context(failed)?.path(), "/cargo/registry"));
        }
    }
    let remaps = paths
        .into_iter()
        .map(|(from, to)| format!("--remap-path-prefix={}={to}", from.display()));
    let link_flags = match linking {
        Linking::Static => &STATIC[..],
        Linking::Dynamic => &[],
    };
    Ok(link_flags
        .iter()
        .map(ToString::to_string)
        .chain(remaps)
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_cover_machine_specific_directories() {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir_all(directory.path().join("registry/src/mirror-123")).unwrap();
        let flags = flags(Linking::Static, Path::new("/barn"), directory.path()).unwrap();
        let home = directory.path().display();
        assert_eq!(
            flags,
            [
                "-C".to_owned(),
                "target-feature=+crt-static".to_owned(),
                "--remap-path-prefix=/barn=/kairos-operator".to_owned(),
                format!("--remap-path-prefix={home}=/cargo"),
                format!("--remap-path-prefix={home}/registry/src/mirror-123=/cargo/registry"),
            ]
        );
    }
}
