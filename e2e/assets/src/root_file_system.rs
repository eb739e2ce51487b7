//! Small Debian systems, made once by mmdebstrap and kept in the cache: the root file system of
//! test nodes, and images with tools.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::Context;
use sha2::{Digest, Sha256};

use crate::command::Run as _;
use crate::debian;

/// Debian release of nodes and images.
const RELEASE: &str = "bookworm";
/// Debian release of virtual machines. Like Hadron, it has the new mount API of util-linux, and a
/// systemd with which the Kairos installer can encrypt a disk.
pub const MACHINE_RELEASE: &str = "trixie";

/// The packages that a node needs in addition to the smallest Debian. `kairos-agent` needs the last
/// two, in images of this root file system.
const NODE_PACKAGES: [&str; 10] = [
    "busybox-static",
    "containernetworking-plugins",
    // For the rollback watchdog.
    "curl",
    "iproute2",
    "iptables",
    "mount",
    "procps",
    "runc",
    "e2fsprogs",
    "rsync",
];

/// Debian packages with the tools of image builds.
pub const BUILD_TOOLS: &[&str] = &[
    // For its libraries and configuration. Tests put a newer binary before it.
    "buildah",
    "skopeo",
    "xorriso",
    "squashfs-tools",
    "e2fsprogs",
    "qemu-utils",
    "mtools",
    "ca-certificates",
    "crun",
    "grub-common",
    // Makes boot records for PCs with a BIOS.
    #[cfg(target_arch = "x86_64")]
    "grub-pc-bin",
];

/// Debian packages of a web server, a proxy and an HTTP client.
pub const WEB_TOOLS: &[&str] = &["nginx-light", "tinyproxy-bin", "curl", "ca-certificates"];

/// How packages get into a system.
#[derive(Clone, Copy, Debug)]
enum Method {
    /// Installed by dpkg, with their maintainer scripts. The system has apt.
    Install,
    /// Only unpacked, which takes a third of the time. [`CONFIGURE`] does the rest.
    Unpack,
}

/// Replaces the maintainer scripts of unpacked packages.
const CONFIGURE: &str = include_str!("../configure.sh");

impl Method {
    /// Returns the options of mmdebstrap.
    fn options(self) -> [&'static str; 4] {
        match self {
            Self::Install => [
                "--variant=minbase",
                // Documentation is a third of all files, and tests do not need it.
                "--dpkgopt=path-exclude=/usr/share/doc/*",
                "--dpkgopt=path-exclude=/usr/share/man/*",
                "--dpkgopt=path-exclude=/usr/share/locale/*",
            ],
            Self::Unpack => [
                "--variant=extract",
                "--include=?essential",
                "--include=mawk",
                r#"--extract-hook=sh -c "$CONFIGURE" configure.sh "$1""#,
            ],
        }
    }
}

/// Returns the directory with the root file system of nodes, which is built the first time. Nodes
/// use it read-only, as the lower part of an overlay.
pub fn directory(cache: &Path) -> anyhow::Result<PathBuf> {
    let what = "building the root file system of nodes";
    cached(
        cache,
        RELEASE,
        &NODE_PACKAGES,
        Method::Unpack,
        "directory",
        what,
    )
}

/// Returns an archive of a Debian in which these packages are only unpacked. It is built the first
/// time. Needs root and mmdebstrap.
pub fn unpacked(cache: &Path, packages: &[&str]) -> anyhow::Result<PathBuf> {
    let what = "unpacking Debian packages";
    cached(cache, RELEASE, packages, Method::Unpack, "tar", what)
}

/// Like [`unpacked`], but installs the packages, which takes about a minute.
pub fn with_packages(cache: &Path, packages: &[&str]) -> anyhow::Result<PathBuf> {
    for_release(cache, RELEASE, packages)
}

/// Like [`with_packages`], for another release of Debian.
pub fn for_release(cache: &Path, release: &str, packages: &[&str]) -> anyhow::Result<PathBuf> {
    let what = "building an image of Debian packages";
    cached(cache, release, packages, Method::Install, "tar", what)
}

fn cached(
    cache: &Path,
    release: &str,
    packages: &[&str],
    method: Method,
    format: &str,
    what: &str,
) -> anyhow::Result<PathBuf> {
    let packages = packages.join(",");
    let options = method.options().join(" ");
    let recipe = format!("{release} {format} {packages} {options} {CONFIGURE}");
    let key = hex::encode(Sha256::digest(recipe));
    let built = cache.join(format!("debian-{format}-{}", &key[..16]));
    if built.exists() {
        return Ok(built);
    }
    fs::create_dir_all(cache).with_context(|| format!("failed to create {}", cache.display()))?;
    let lock = built.with_extension("lock");
    let _lock = crate::cache::lock(&lock, "a small Debian")?;
    if built.exists() {
        return Ok(built);
    }
    let building = built.with_extension("building");
    crate::progress::with_progress(what, || {
        build(&building, release, method, format, &packages)
    })?;
    fs::rename(building, &built)
        .with_context(|| format!("failed to put {} in place", built.display()))?;
    Ok(built)
}

fn build(
    target: &Path,
    release: &str,
    method: Method,
    format: &str,
    packages: &str,
) -> anyhow::Result<()> {
    if target.is_dir() {
        // Left by a build that was killed.
        fs::remove_dir_all(target)
            .with_context(|| format!("failed to remove {}", target.display()))?;
    }
    let keyring = debian::keyring()?;
    // Runs in a mount namespace of its own, because mmdebstrap mounts /proc and /sys while it
    // works.
    Command::new("setpriv")
        .args(["--pdeathsig", "KILL", "unshare", "--mount", "--pid"])
        .args(["--fork", "--mount-proc", "--kill-child"])
        .args(["--propagation", "private", "mmdebstrap", "--quiet"])
        .args(method.options())
        .env("CONFIGURE", CONFIGURE)
        .arg(format!("--format={format}"))
        .arg(format!("--include={packages}"))
        .arg(format!("--keyring={}", keyring.path().display()))
        .arg(release)
        .arg(target)
        // Without this line, mmdebstrap would choose the keyring of the machine.
        .arg(debian::source(release))
        .stdin(Stdio::null())
        .run()
        .context("failed to run mmdebstrap")?;
    Ok(())
}

/// Returns the root file system as an archive, made if the cache has none (blocking).
pub fn archive(root: &Path) -> anyhow::Result<PathBuf> {
    let archive = root.with_extension("tar");
    if archive.exists() {
        return Ok(archive);
    }
    let failed = || format!("failed to write {}", archive.display());
    // Each process writes a file of its own and renames it. All write the same content.
    let writing = root.with_extension(format!("tar-{}", std::process::id()));
    Command::new("tar")
        .args(["--create", "--xattrs", "--file"])
        .arg(&writing)
        .arg("--directory")
        .args([root, Path::new(".")])
        .stdin(Stdio::null())
        .run()
        .with_context(failed)?;
    fs::rename(&writing, &archive).with_context(failed)?;
    Ok(archive)
}

/// Returns the statically linked busybox inside the root file system, from which images are built.
pub fn busybox(root: &Path) -> PathBuf {
    root.join("usr/bin/busybox")
}
