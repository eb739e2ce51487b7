//! Facts about the machine that runs the tests.

use std::path::PathBuf;

/// Returns `true` if this process runs as root.
pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Returns the path of a binary of this machine, or none if it is not installed.
pub(super) fn installed_binary(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        // Users other than root often lack this directory.
        .chain([PathBuf::from("/usr/sbin")])
        .map(|directory| directory.join(name))
        .find(|binary| binary.is_file())
}
