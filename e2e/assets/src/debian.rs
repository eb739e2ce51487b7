//! Binaries and libraries from Debian packages. They are unpacked into the cache and not installed,
//! because an installed package would start its service on the developer's machine, and because the
//! machine can have another release.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, anyhow, bail};
use tempfile::TempDir;

use crate::cache::{cache_directory, find_cached, lock};
use crate::command::Run as _;
use crate::progress::with_progress;

/// The release whose binaries run on this machine and on nodes, however old their C library is.
const OLD_RELEASE: &str = "bookworm";
/// Debian's public archive keys, from <https://ftp-master.debian.org/keys.html>. The keyring of
/// the machine may be missing, or older than these releases.
const KEYS: [(&str, &str); 3] = [
    // 4D64 FEC1 19C2 0290 67D6 E791 F8D2 585B 8783 D481
    ("bookworm", include_str!("../keys/bookworm.asc")),
    // 4158 7F7D B8C7 74BC CF13 1416 762F 67A0 B2C3 9DE4
    ("trixie", include_str!("../keys/trixie.asc")),
    // 04B5 4C3C DCA7 9751 B16B C6B5 2256 29DF 75B1 88BD, which also signs the testing release.
    (
        "trixie-automatic",
        include_str!("../keys/trixie-automatic.asc"),
    ),
];
/// Keep apt from preferring what the machine has installed, pinned or subscribed to. Its other
/// settings, such as a proxy, still apply.
const IGNORE_HOST: [&str; 5] = [
    "--option=Dir::State::status=/dev/null",
    "--option=Dir::Etc::SourceParts=/dev/null",
    "--option=Dir::Etc::Preferences=/dev/null",
    "--option=Dir::Etc::PreferencesParts=/dev/null",
    "--option=APT::Default-Release=",
];

/// Returns the line of sources.list for a release.
pub(super) fn source(release: &str) -> String {
    format!("deb http://deb.debian.org/debian {release} main")
}

/// Returns a directory with the keys that verify [`source`]. apt reads them as the user `_apt`, who
/// may not be allowed into the checkout or the cache.
pub(super) fn keyring() -> anyhow::Result<TempDir> {
    let write = || -> io::Result<TempDir> {
        let directory = tempfile::tempdir_in("/tmp")?;
        fs::set_permissions(&directory, Permissions::from_mode(0o755))?;
        for (release, key) in KEYS {
            let path = directory.path().join(format!("{release}.asc"));
            fs::write(&path, key)?;
            fs::set_permissions(path, Permissions::from_mode(0o644))?;
        }
        Ok(directory)
    };
    write().context("failed to write the keys of Debian to /tmp")
}

/// Returns the path of a binary of a Debian package, such as `promtool` of `prometheus`. Blocks
/// while it downloads the package the first time. Dependencies of the package are not downloaded.
pub fn debian_binary(package: &str, binary: &str) -> anyhow::Result<PathBuf> {
    file(OLD_RELEASE, package, &format!("usr/bin/{binary}"))
}

/// Returns the path of libfaketime, which overrides a process's clock.
pub fn faketime() -> anyhow::Result<PathBuf> {
    let directory = format!("usr/lib/{}-linux-gnu/faketime", std::env::consts::ARCH);
    let library = format!("{directory}/libfaketimeMT.so.1");
    file(OLD_RELEASE, "libfaketime", &library)
}

/// Returns the path of a package's file, in the version of a release. `path` has no leading slash.
pub fn file(release: &str, package: &str, path: &str) -> anyhow::Result<PathBuf> {
    if let Some(found) = find_cached(Path::new(&format!("debian/{release}/{package}/{path}")))? {
        // It can be a link to another directory of the package.
        return Ok(found.canonicalize()?);
    }
    let cache = cache_directory()?.join("debian").join(release);
    let directory = cache.join(package);
    let found = directory.join(path);
    fs::create_dir_all(&cache).with_context(|| format!("failed to create {}", cache.display()))?;
    // Locks the release, because only one apt can use its lists.
    let _lock = lock(&cache.join("lock"), package)?;
    if !directory.exists() {
        with_progress(&format!("downloading {package} of Debian"), || {
            unpack(release, package, &cache)
        })?;
    }
    found
        .canonicalize()
        .with_context(|| format!("the Debian package {package} has no file {path}"))
}

fn unpack(release: &str, package: &str, cache: &Path) -> anyhow::Result<()> {
    let failed = || format!("failed to unpack the Debian package {package}");
    let work = tempfile::tempdir_in(cache).with_context(failed)?;
    let sources = cache.join("sources.list");
    let lists = cache.join("lists");
    fs::create_dir_all(lists.join("partial")).with_context(failed)?;
    fs::write(&sources, source(release)).with_context(failed)?;
    let keyring = keyring()?;
    // apt uses lists of its own here, so it needs no root, and leaves those of the machine alone.
    let apt = |arguments: &[&str]| {
        let mut apt = Command::new("apt-get");
        apt.current_dir(work.path())
            .args(["--quiet", "--option=Acquire::Languages=none"])
            .arg(format!(
                "--option=Dir::Etc::SourceList={}",
                sources.display()
            ))
            .args(IGNORE_HOST)
            .arg(format!(
                "--option=Dir::Etc::TrustedParts={}",
                keyring.path().display()
            ))
            .arg(format!("--option=Dir::State::Lists={}", lists.display()))
            .arg(format!("--option=Dir::Cache={}", cache.display()))
            // Container images turn this index off, and each call would parse the lists again.
            .arg("--option=Dir::Cache::pkgcache=pkgcache.bin")
            .args(arguments)
            .run()
    };
    if apt(&["download", package]).is_err() {
        // The lists are missing or old.
        apt(&["update"]).with_context(failed)?;
        apt(&["download", package]).with_context(failed)?;
    }
    let unpacked = extract_archives(work.path()).with_context(failed)?;
    fs::rename(&unpacked, cache.join(package)).with_context(failed)
}

/// Unpacks packages of the machine's own release, with those of their dependencies that are not
/// installed. Needs no root, and writes only to the empty directory `work`. Returns the directory
/// that contains their `usr`.
pub(super) fn unpack_with_dependencies(packages: &[&str], work: &Path) -> anyhow::Result<PathBuf> {
    let lists = work.join("lists");
    fs::create_dir_all(lists.join("partial"))
        .with_context(|| format!("failed to create {}", lists.display()))?;
    let apt = || {
        let mut apt = Command::new("apt-get");
        apt.args(["--quiet", "--option=Acquire::Languages=none"])
            // Only root may take the lock of dpkg, which a download does not need.
            .arg("--option=Debug::NoLocking=true")
            .arg(format!("--option=Dir::State::Lists={}", lists.display()))
            .arg(format!("--option=Dir::Cache={}", work.display()))
            .arg(format!("--option=Dir::Cache::archives={}", work.display()));
        apt
    };
    // One broken source fails the update, although the others may have the packages. Without a
    // network, it succeeds with warnings. So its output matters only if the download fails.
    let update = apt()
        .arg("update")
        .output()
        .context("failed to run apt-get")?;
    apt()
        .args(["install", "--download-only", "--reinstall"])
        .args(["--yes", "--no-install-recommends"])
        .args(packages)
        .run()
        .map_err(|error| anyhow!("{}{error:#}", String::from_utf8_lossy(&update.stderr)))?;
    extract_archives(work)
}

/// Extracts the packages that apt has downloaded to `work` into one directory, and returns it.
fn extract_archives(work: &Path) -> anyhow::Result<PathBuf> {
    let archives: Vec<PathBuf> = fs::read_dir(work)
        .with_context(|| format!("failed to read {}", work.display()))?
        .filter_map(Result::ok)
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|end| end == "deb"))
        .collect();
    if archives.is_empty() {
        bail!("apt-get has downloaded no archive");
    }
    let unpacked = work.join("unpacked");
    for archive in &archives {
        Command::new("dpkg-deb")
            .arg("--extract")
            .args([archive, &unpacked])
            .run()?;
    }
    Ok(unpacked)
}
