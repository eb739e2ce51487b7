//! Prebuilt binaries from conda-forge, such as Kubernetes. Each package gets its own directory in
//! the cache.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail};

use crate::cache::{cache_directory, find_cached, lock};
use crate::host::installed_binary;
use crate::progress::with_progress;

/// The commands that install packages of conda-forge, in the order of their speed.
const COMMANDS: [&str; 3] = ["micromamba", "mamba", "conda"];

/// The installer of micromamba, which needs no root, and detects the architecture.
const INSTALL: &str = r#"bash -c "$(curl -fsSL https://micro.mamba.pm/install.sh)""#;

/// Returns the command that installs packages of conda-forge. The error says how to install one.
pub(super) fn command() -> anyhow::Result<PathBuf> {
    // Their installers define a shell function and these variables, and may leave PATH alone.
    let of_shell = ["MAMBA_EXE", "CONDA_EXE"]
        .into_iter()
        .filter_map(env::var_os)
        .map(PathBuf::from);
    COMMANDS
        .into_iter()
        .filter_map(installed_binary)
        .chain(of_shell)
        .find(|path| path.is_file())
        .with_context(|| {
            format!("micromamba, mamba or conda is missing: run `{INSTALL}`, and open a new shell")
        })
}

/// Returns the path of a binary of conda-forge, such as `cargo-deny`. Downloads its package the
/// first time.
pub fn conda_binary(package: &str, version: &str, name: &str) -> anyhow::Result<PathBuf> {
    file(package, version, &format!("bin/{name}"))
}

/// Returns the path of a package's file, such as `bin/helm`. Downloads the package the first time.
pub(super) fn file(package: &str, version: &str, file: &str) -> anyhow::Result<PathBuf> {
    let version = version.trim_start_matches('v');
    let name = format!("{package}-{version}");
    if let Some(path) = find_cached(Path::new(&format!("conda/{name}/{file}")))? {
        return Ok(path);
    }
    let cache = cache_directory()?.join("conda");
    let directory = cache.join(&name);
    let path = directory.join(file);
    fs::create_dir_all(&cache).with_context(|| format!("failed to create {}", cache.display()))?;
    let _lock = lock(&cache.join(format!("{name}.lock")), package)?;
    if !directory.exists() {
        let what = format!("downloading {package} {version}");
        let unfinished = cache.join(format!("{name}.unfinished"));
        with_progress(&what, || {
            install(&format!("{package}={version}"), &cache, &unfinished)
        })?;
        fs::rename(&unfinished, &directory)
            .with_context(|| format!("failed to put {} in place", directory.display()))?;
    }
    if !path.exists() {
        bail!("the package {package} {version} of conda-forge has no file {file}");
    }
    Ok(path)
}

fn install(package: &str, cache: &Path, directory: &Path) -> anyhow::Result<()> {
    let failed = || format!("failed to install {package} from conda-forge");
    if directory.exists() {
        // Left by an installation that was killed.
        fs::remove_dir_all(directory).with_context(failed)?;
    }
    // The binaries need only the C library of the machine.
    let output = Command::new(command()?)
        .args(["create", "--yes", "--quiet", "--no-deps"])
        .args(["--override-channels", "--channel", "conda-forge"])
        .arg("--prefix")
        .args([directory.as_os_str(), package.as_ref()])
        // Otherwise root would own files in the user's directory of packages.
        .env("CONDA_PKGS_DIRS", cache.join("packages"))
        .output()
        .with_context(failed)?;
    if !output.status.success() {
        let messages = [output.stdout, output.stderr].concat();
        bail!(
            "{}:\n{}",
            failed(),
            String::from_utf8_lossy(&messages).trim()
        );
    }
    Ok(())
}
