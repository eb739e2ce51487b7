//! Installs Debian packages that a test run needs.

use std::process::Command;

use anyhow::{Context, bail};

use crate::cache::{self, cache_directory};
use crate::command::Run as _;
use crate::host::{installed_binary, is_root};
use crate::progress::with_progress;

/// Returns `true` if this machine can download and unpack Debian packages.
pub fn has_apt() -> bool {
    installed_binary("apt-get").is_some() && installed_binary("dpkg-deb").is_some()
}

/// Installs the packages that are missing. Fails without root or apt, and says which command to
/// run.
pub fn apt_install(packages: &[&str]) -> anyhow::Result<()> {
    let missing: Vec<&str> = packages
        .iter()
        .copied()
        .filter(|package| !installed(package))
        .collect();
    if missing.is_empty() {
        return Ok(());
    }
    let list = missing.join(" ");
    if !is_root() {
        bail!("Debian packages are missing: run sudo apt-get install {list}");
    }
    // The list would not fit in a line.
    let what = format!("installing Debian packages ({})", missing.len());
    with_progress(&what, || {
        apt_get(&["update"], &list)?;
        let mut arguments = vec!["install", "--yes", "--no-install-recommends"];
        arguments.extend(missing);
        apt_get(&arguments, &list)
    })
}

fn installed(package: &str) -> bool {
    let query = Command::new("dpkg-query")
        .args(["--show", "--showformat=${db:Status-Status}", package])
        .output();
    query.is_ok_and(|output| output.status.success() && output.stdout == b"installed")
}

pub(super) fn apt_get(arguments: &[&str], packages: &str) -> anyhow::Result<()> {
    // apt does not run while another apt is running.
    let lock = cache_directory()?.join("apt.lock");
    let _lock = cache::lock(&lock, "Debian packages")?;
    Command::new("apt-get")
        .arg("--quiet")
        .args(arguments)
        .env("DEBIAN_FRONTEND", "noninteractive")
        .run()
        .with_context(|| format!("failed to install {packages}; install them by hand"))?;
    Ok(())
}
