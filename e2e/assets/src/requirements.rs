//! What the demo and the tests need of this machine. They check it before they compile for minutes.

use std::collections::BTreeSet;
use std::env::consts::{ARCH, OS};

use anyhow::{bail, ensure};

use crate::host::{installed_binary, is_root};

/// A binary, and the package that has it. Debian, Fedora, Arch and SUSE all know these names.
pub type Requirement = (&'static str, &'static str);

/// What builds the workspace, and starts and cleans up a cluster.
const CLUSTERS: [Requirement; 5] = [
    ("git", "git"),
    ("cc", "gcc"),
    ("flock", "util-linux"),
    ("setpriv", "util-linux"),
    ("grep", "grep"),
];

/// What tests run in addition.
pub const TESTS: [Requirement; 3] = [
    ("curl", "curl"),
    ("kill", "procps"),
    ("mke2fs", "e2fsprogs"),
];

/// Package managers, and the arguments with which they install packages.
const PACKAGE_MANAGERS: [(&str, &str); 4] = [
    ("dnf", "install"),
    ("pacman", "-S"),
    ("zypper", "install"),
    ("apt-get", "install"),
];

/// Fails unless this is an operating system and an architecture that Kairos nodes have.
pub fn check_platform() -> anyhow::Result<()> {
    ensure!(
        OS == "linux" && matches!(ARCH, "x86_64" | "aarch64") && cfg!(target_env = "gnu"),
        "this command needs Linux with glibc on x86_64 or aarch64, and this is {OS} on {ARCH}: \
         run it in a virtual machine with Debian or Ubuntu"
    );
    Ok(())
}

/// Fails unless this machine can start an API server. The error says how to install all that is
/// missing.
pub fn check_for_clusters() -> anyhow::Result<()> {
    check_platform()?;
    check(&CLUSTERS)
}

/// Fails if one of these binaries is missing. The error has the command that installs them.
pub fn check(requirements: &[Requirement]) -> anyhow::Result<()> {
    let sudo = if is_root() { "" } else { "sudo " };
    check_with(requirements, sudo, |name| installed_binary(name).is_some())
}

fn check_with(
    requirements: &[Requirement],
    sudo: &str,
    is_installed: impl Fn(&str) -> bool,
) -> anyhow::Result<()> {
    let missing: BTreeSet<&str> = requirements
        .iter()
        .filter(|(binary, _)| !is_installed(binary))
        .map(|(_, package)| *package)
        .collect();
    if missing.is_empty() {
        return Ok(());
    }
    let packages = Vec::from_iter(missing).join(" ");
    match PACKAGE_MANAGERS.iter().find(|(name, _)| is_installed(name)) {
        Some((name, install)) => {
            bail!("packages are missing: run `{sudo}{name} {install} {packages}`")
        }
        None => bail!("packages are missing: install {packages}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_command_installs_all_missing_packages() {
        for (manager, remedy) in [
            ("apt-get", "run `sudo apt-get install git util-linux`"),
            ("dnf", "run `sudo dnf install git util-linux`"),
            ("pacman", "run `sudo pacman -S git util-linux`"),
            ("nix", "install git util-linux"),
        ] {
            let is_installed = |name: &str| [manager, "cc", "grep"].contains(&name);
            let error = check_with(&CLUSTERS, "sudo ", is_installed).unwrap_err();
            assert_eq!(error.to_string(), format!("packages are missing: {remedy}"));
        }
        check_with(&CLUSTERS, "", |_| true).unwrap();
    }
}
