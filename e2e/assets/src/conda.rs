//! Prebuilt binaries from conda-forge, such as Kubernetes. Each package gets its own directory in
//! the cache.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail};

use crate::apt::has_apt;
use crate::cache::{cache_directory, find_cached, lock};
use crate::command::Run as _;
use crate::debian;
use crate::host::installed_binary;
use crate::progress::with_progress;

/// The commands that install packages of conda-forge, in the order of their speed.
const COMMANDS: [&str; 3] = ["micromamba", "mamba", "conda"];

/// Environment variables with the path of a conda client. Its installer defines a shell function
/// and one of these variables, and may leave `PATH` alone.
pub const CONDA_CLIENT_VARIABLES: [&str; 2] = ["MAMBA_EXE", "CONDA_EXE"];

/// The version of py-rattler, the prebuilt Python package of conda's own Rust libraries.
const RATTLER_VERSION: &str = "0.30.2";
/// Gives py-rattler the command line of `conda create`.
const CREATE_SCRIPT: &str = include_str!("../conda-create.py");

/// Returns the command that creates an environment from conda-forge. The caller adds `--prefix` and
/// a package. Downloads a client if the machine has none.
pub(super) fn create_command() -> anyhow::Result<Command> {
    const CREATE: [&str; 3] = ["create", "--channel", "conda-forge"];
    // Otherwise root would own files in the user's directory of packages.
    let cache = cache_directory()?.join("conda");
    if let Some(client) = installed_client() {
        let mut command = Command::new(client);
        command
            .args(CREATE)
            .args(["--yes", "--quiet", "--override-channels"])
            .env("CONDA_PKGS_DIRS", cache.join("packages"));
        return Ok(command);
    }
    let mut command = python(&rattler()?)?;
    command
        // Without `-B`, root would write bytecode into the user's cache.
        .args(["-B", "-c", CREATE_SCRIPT])
        .args(CREATE)
        .env("RATTLER_CACHE_DIR", cache.join("rattler"));
    Ok(command)
}

/// Downloads a conda client unless the machine has one. Call this before starting a process under
/// sudo, which then finds the client in the user's cache.
pub fn ensure_conda_client() -> anyhow::Result<()> {
    create_command().map(drop)
}

fn installed_client() -> Option<PathBuf> {
    let from_variables = CONDA_CLIENT_VARIABLES
        .into_iter()
        .filter_map(env::var_os)
        .map(PathBuf::from);
    COMMANDS
        .into_iter()
        .filter_map(installed_binary)
        .chain(from_variables)
        .find(|path| path.is_file())
}

/// Returns the directory of py-rattler, for [`python`]. Downloads the package the first time.
fn rattler() -> anyhow::Result<PathBuf> {
    let entry = PathBuf::from(format!("programs/py-rattler-{RATTLER_VERSION}"));
    if let Some(directory) = find_cached(&entry)? {
        return Ok(directory);
    }
    let cache = cache_directory()?;
    let directory = cache.join(entry);
    let _lock = lock(&cache.join("py-rattler.lock"), "py-rattler")?;
    if !directory.exists() {
        let what = "downloading py-rattler, because no conda client is installed";
        with_progress(what, || install_rattler(&directory)).context(
            "failed to download py-rattler; install micromamba instead, see \
             https://mamba.readthedocs.io",
        )?;
    }
    Ok(directory)
}

/// Installs py-rattler with pip. If the machine lacks Python or pip, unpacks them beside it.
fn install_rattler(directory: &Path) -> anyhow::Result<()> {
    let work = directory.with_added_extension("unfinished");
    // Left by an installation that was killed.
    fs::remove_dir_all(&work).ok();
    let has_pip = python(&work)?
        .args(["-m", "pip", "--version"])
        .run()
        .is_ok();
    let root = if has_pip {
        work.join("root")
    } else if has_apt() {
        debian::unpack_with_dependencies(&["python3-pip"], &work)
            .context("failed to download Python and pip; you can also install them yourself")?
    } else {
        bail!("it needs Python 3.10 or later, and pip");
    };
    python(&root)?
        .args(["-m", "pip", "install", "--quiet", "--no-cache-dir"])
        .args(["--no-deps", "--only-binary=:all:", "--target"])
        .arg(root.join("packages"))
        .arg(format!("py-rattler=={RATTLER_VERSION}"))
        .run()
        .context("it needs Python 3.10 or later, and access to PyPI")?;
    fs::rename(root, directory)
        .with_context(|| format!("failed to put {} in place", directory.display()))?;
    fs::remove_dir_all(work).ok();
    Ok(())
}

/// Returns a Python command that prefers what [`install_rattler`] has put into `root`.
fn python(root: &Path) -> anyhow::Result<Command> {
    let libraries = format!("lib/{}-linux-gnu", env::consts::ARCH);
    let search_paths: [(&str, &[&str]); 3] = [
        ("PATH", &["usr/bin"]),
        ("PYTHONPATH", &["packages", "usr/lib/python3/dist-packages"]),
        (
            "LD_LIBRARY_PATH",
            &[&format!("usr/{libraries}"), &libraries],
        ),
    ];
    let mut python = Command::new("python3");
    for (variable, own) in search_paths {
        let inherited = env::var_os(variable);
        let directories = own
            .iter()
            .map(|directory| root.join(directory))
            .chain(inherited.iter().flat_map(env::split_paths));
        python.env(variable, env::join_paths(directories)?);
    }
    Ok(python)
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
        let create = create_command()?;
        let what = format!("downloading {package} {version}");
        let unfinished = cache.join(format!("{name}.unfinished"));
        with_progress(&what, || {
            install(create, &format!("{package}={version}"), &unfinished)
        })?;
        fs::rename(&unfinished, &directory)
            .with_context(|| format!("failed to put {} in place", directory.display()))?;
    }
    if !path.exists() {
        bail!("the package {package} {version} of conda-forge has no file {file}");
    }
    Ok(path)
}

fn install(mut create: Command, package: &str, directory: &Path) -> anyhow::Result<()> {
    let failed = || format!("failed to install {package} from conda-forge");
    if directory.exists() {
        // Left by an installation that was killed.
        fs::remove_dir_all(directory).with_context(failed)?;
    }
    // The binaries need only the C library of the machine.
    create
        .args(["--no-deps", package, "--prefix"])
        .arg(directory)
        .run()
        .with_context(failed)?;
    Ok(())
}
