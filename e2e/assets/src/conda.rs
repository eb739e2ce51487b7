//! Prebuilt binaries from conda-forge, such as Kubernetes. Each package gets its own directory in
//! the cache.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail};

use crate::apt::has_apt;
use crate::cache::{cache_directory, find_cached, lock};
use crate::debian;
use crate::host::installed_binary;
use crate::progress::with_progress;

/// The commands that install packages of conda-forge, in the order of their speed.
const COMMANDS: [&str; 3] = ["micromamba", "mamba", "conda"];

/// Environment variables with the path of a conda client. Its installer defines a shell function
/// and one of these variables, and may leave `PATH` alone.
pub const CONDA_CLIENT_VARIABLES: [&str; 2] = ["MAMBA_EXE", "CONDA_EXE"];

/// The version of the crate `rattler-bin`, the command line of conda's own Rust libraries.
const RATTLER_VERSION: &str = "0.5.14";

/// A command that installs packages of conda-forge.
enum Client {
    /// One of [`COMMANDS`], which the user has installed.
    Installed(PathBuf),
    /// rattler, which cargo has built into the cache.
    Rattler(PathBuf),
}

impl Client {
    /// Prefers an installed client, because building rattler takes minutes.
    fn find_or_build() -> anyhow::Result<Self> {
        let from_variables = CONDA_CLIENT_VARIABLES
            .into_iter()
            .filter_map(env::var_os)
            .map(PathBuf::from);
        let installed = COMMANDS
            .into_iter()
            .filter_map(installed_binary)
            .chain(from_variables)
            .find(|path| path.is_file());
        match installed {
            Some(path) => Ok(Self::Installed(path)),
            None => rattler().map(Self::Rattler),
        }
    }
}

/// Returns the command that creates an environment from conda-forge. The caller adds `--prefix` and
/// the packages. Builds a client if the machine has none.
pub(super) fn create_command() -> anyhow::Result<Command> {
    // Otherwise root would own files in the user's directory of packages.
    let cache = cache_directory()?.join("conda");
    let client = Client::find_or_build()?;
    let (Client::Installed(path) | Client::Rattler(path)) = &client;
    let mut command = Command::new(path);
    command.args(["create", "--channel", "conda-forge"]);
    match client {
        Client::Installed(_) => command
            .args(["--yes", "--quiet", "--override-channels"])
            .env("CONDA_PKGS_DIRS", cache.join("packages")),
        Client::Rattler(_) => command.env("RATTLER_CACHE_DIR", cache.join("rattler")),
    };
    Ok(command)
}

/// Builds a conda client unless the machine has one. Call this before starting a process under
/// sudo, which finds the client in the user's cache, and must not run cargo itself.
pub fn ensure_conda_client() -> anyhow::Result<()> {
    Client::find_or_build().map(drop)
}

/// Returns the path of rattler. Builds it the first time.
fn rattler() -> anyhow::Result<PathBuf> {
    let name = format!("rattler-{RATTLER_VERSION}");
    if let Some(binary) = find_cached(Path::new(&format!("programs/{name}/bin/rattler")))? {
        return Ok(binary);
    }
    let programs = cache_directory()?.join("programs");
    let root = programs.join(name);
    let binary = root.join("bin/rattler");
    fs::create_dir_all(&root).with_context(|| format!("failed to create {}", root.display()))?;
    let _lock = lock(&root.join("lock"), "rattler")?;
    if binary.exists() {
        return Ok(binary);
    }
    // A build that was interrupted continues in this directory.
    let target = root.join("target");
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo
        .args(["install", "rattler-bin", "--version", RATTLER_VERSION])
        // A debug build takes half the time, and is fast enough.
        .args(["--locked", "--quiet", "--debug"])
        .args(["--no-default-features", "--features", "rustls"])
        .arg("--root")
        .arg(&root)
        .arg("--target-dir")
        .arg(&target)
        .env("CARGO_PROFILE_DEV_DEBUG", "false");
    let what = "building rattler once, because no conda client is installed";
    with_progress(what, || {
        provide_cmake(&mut cargo, &target.join("cmake"))?;
        run(&mut cargo)
    })
    .context(
        "failed to build rattler; install micromamba instead, see https://mamba.readthedocs.io",
    )?;
    // The build directory is large, and is not needed again.
    fs::remove_dir_all(target).ok();
    Ok(binary)
}

/// Makes cmake and make available to `cargo`, because rattler builds the C library libsolv with
/// them. If the machine lacks one of them, unpacks both into `directory`.
fn provide_cmake(cargo: &mut Command, directory: &Path) -> anyhow::Result<()> {
    if installed_binary("cmake").is_some() && installed_binary("make").is_some() {
        return Ok(());
    }
    if !has_apt() {
        bail!("it needs cmake and make");
    }
    // The path stays the same, because an interrupted build remembers where these tools are.
    fs::remove_dir_all(directory).ok();
    // cmake looks for the files of cmake-data next to itself.
    let root = debian::unpack_with_dependencies(&["cmake", "cmake-data", "make"], directory)
        .context("failed to download cmake and make; you can also install them yourself")?;
    let libraries = format!("lib/{}-linux-gnu", env::consts::ARCH);
    let search_paths = [
        ("PATH", vec![root.join("usr/bin")]),
        (
            "LD_LIBRARY_PATH",
            vec![root.join("usr").join(&libraries), root.join(&libraries)],
        ),
    ];
    for (variable, mut directories) in search_paths {
        directories.extend(env::var_os(variable).iter().flat_map(env::split_paths));
        cargo.env(variable, env::join_paths(directories)?);
    }
    // make otherwise calls itself by its unquoted path, which can contain a space.
    cargo.env("MAKE", "make");
    Ok(())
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
        .arg(directory);
    run(&mut create).with_context(failed)
}

/// Runs a command. If it fails, the error has its output.
fn run(command: &mut Command) -> anyhow::Result<()> {
    let output = command
        .output()
        .with_context(|| format!("failed to start {}", command.get_program().display()))?;
    if !output.status.success() {
        let messages = [output.stdout, output.stderr].concat();
        bail!(
            "{} failed ({}): {}",
            command.get_program().display(),
            output.status,
            String::from_utf8_lossy(&messages).trim()
        );
    }
    Ok(())
}
