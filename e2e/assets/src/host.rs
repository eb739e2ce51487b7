//! Facts about the machine that runs the tests.

use std::path::PathBuf;

/// Returns `true` if this process runs as root.
pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Returns the directory in which clusters and their nodes keep their files. It is not `/tmp`,
/// because four nodes take 3 GB, and Debian 13, Fedora and Arch keep `/tmp` in memory.
pub fn temporary_directory() -> PathBuf {
    std::env::var_os("TMPDIR")
        .and_then(|directory| std::path::absolute(directory).ok())
        .unwrap_or_else(|| "/var/tmp".into())
}

/// Lets the calling thread yield the CPU to all others. Linux keeps a nice value for each thread,
/// which the threads and processes that it starts inherit. The priority cannot be raised again.
pub fn lower_priority() {
    // About a tenth of the normal CPU share, so that the work still ends on a busy machine.
    const NICE: i32 = 10;
    // Without it, the work is merely less well ordered.
    rustix::process::nice(NICE).ok();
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
