//! Checks that the binaries in an image are for the requested CPU architecture.

use anyhow::{Result, bail};
use clap::Args;

use crate::plan::paths;
use crate::worker::fs::{Layout, with_path};
use crate::worker::root::Root;

/// Every system has at least one of these binaries.
const BINARIES: [&str; 4] = ["bin/sh", "bin/busybox", "sbin/init", "usr/bin/env"];

/// The architecture that the image must have.
#[derive(Debug, Args)]
pub(crate) struct ExpectedArchitecture {
    /// Name of the architecture. Default: the architecture of this machine.
    #[arg(long)]
    arch: Option<String>,
}

impl ExpectedArchitecture {
    /// Returns an error if the binaries in the image are for another architecture. Its labels and
    /// release files are not consulted, because they may be wrong.
    pub(crate) fn check(&self, layout: &Layout) -> Result<()> {
        let path = layout.path(paths::ROOT);
        let root = with_path("open", &path, Root::open(&path))?;
        let Some(actual) = BINARIES
            .iter()
            .filter_map(|binary| root.read(binary).ok()?)
            .find_map(|header| machine(&header))
        else {
            return Ok(());
        };
        match self.arch.as_deref() {
            Some(arch) if arch != actual => bail!(
                "the binaries in the image are for {actual}, but arch is {arch}. Name another \
                 image, or set arch to {actual}"
            ),
            None if host() != actual => bail!(
                "the binaries in the image are for {actual}, but the node is {}. Set arch to \
                 {actual}",
                host()
            ),
            _ => Ok(()),
        }
    }
}

/// Returns the architecture in an ELF header.
fn machine(header: &[u8]) -> Option<&'static str> {
    match (header.get(..4)?, header.get(18..20)?) {
        (b"\x7fELF", [62, 0]) => Some("amd64"),
        (b"\x7fELF", [183, 0]) => Some("arm64"),
        _ => None,
    }
}

/// Returns the architecture of this machine as images name it.
pub(crate) fn host() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}
