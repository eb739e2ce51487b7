//! Reads the workspace from `cargo metadata` and `git ls-files`, and builds cargo commands.

use std::{
    env,
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, ensure};
use assets::Run as _;
use cargo_metadata::{MetadataCommand, Package, TargetKind};

use crate::output;

/// The package of the kubectl plugin. Unlike controllers, it runs on the machines of users and has
/// no image.
pub(crate) const PLUGIN: &str = "kubectl-kairos";
/// The package and the binary of the node agent.
pub(crate) const AGENT: &str = "node-agent";

/// This workspace, as `cargo metadata` describes it.
#[derive(Debug)]
pub(crate) struct Workspace {
    /// Absolute path of the directory of the root `Cargo.toml`.
    pub(crate) root: PathBuf,
    /// Absolute path of the build directory.
    pub(crate) target_directory: PathBuf,
    /// The packages of this workspace.
    pub(crate) packages: Vec<Package>,
    /// The manifests of the packages that plain `cargo test` selects.
    pub(crate) default_members: Vec<PathBuf>,
}

/// Returns the names of a package's targets of one kind, such as its binaries.
pub(crate) fn targets(package: &Package, kind: TargetKind) -> impl Iterator<Item = &str> {
    package
        .targets
        .iter()
        .filter(move |target| target.kind.contains(&kind))
        .map(|target| &*target.name)
}

impl Workspace {
    /// Runs `cargo metadata`.
    pub(crate) fn load() -> anyhow::Result<Self> {
        // In a package's directory, cargo would report that package as the only default member.
        let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/../Cargo.toml");
        let metadata = MetadataCommand::new()
            .manifest_path(manifest)
            .no_deps()
            .exec()?;
        Ok(Self {
            default_members: metadata
                .workspace_default_packages()
                .into_iter()
                .map(|package| package.manifest_path.clone().into())
                .collect(),
            root: metadata.workspace_root.into(),
            target_directory: metadata.target_directory.into(),
            packages: metadata.packages,
        })
    }

    /// Returns the path of a binary from crates.io, which is built once below cargo's directory. A
    /// debug build takes half the time of a release build, and is fast enough for our tools.
    pub(crate) fn cargo_tool(
        &self,
        name: &str,
        version: &str,
        features: &[&str],
    ) -> anyhow::Result<PathBuf> {
        let root = cargo_home()?.join(format!("tools/{name}-{version}"));
        let binary = root.join("bin").join(name);
        if !binary.is_file() {
            let mut install = self.cargo(["install", name, "--locked", "--debug"]);
            install
                .args(features.iter().flat_map(|feature| ["--features", feature]))
                .args(["--version", version, "--root"])
                .arg(&root)
                .env("CARGO_TARGET_DIR", self.target_directory.join("tools"));
            ensure!(
                compile(&format!("building {name}, once"), install)?,
                "failed to build {name} {version}; see the compiler errors above"
            );
        }
        Ok(binary)
    }

    /// Returns a cargo command that runs at the root of the workspace.
    pub(crate) fn cargo<Argument: AsRef<OsStr>>(
        &self,
        arguments: impl IntoIterator<Item = Argument>,
    ) -> Command {
        let mut command = self.command(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        command.args(arguments);
        command
    }

    /// Returns a command that runs at the root of the workspace, without the variables that the
    /// outer cargo has set. Build scripts such as ring's watch them, and would make an inner cargo
    /// compile nearly everything again.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.root);
        for (name, _) in env::vars_os() {
            let text = name.to_string_lossy();
            if text.starts_with("CARGO_PKG_")
                || text.starts_with("CARGO_MANIFEST_")
                || text == "LD_LIBRARY_PATH"
            {
                command.env_remove(&name);
            }
        }
        command
    }

    /// Returns a command that builds some of our binaries with the features that tests use. With
    /// other features, cargo would compile the dependencies again.
    pub(crate) fn build_binaries<'a>(
        &self,
        binaries: impl IntoIterator<Item = &'a str>,
    ) -> Command {
        let mut build = self.cargo(["build", "--workspace", "--features", "tokio/test-util"]);
        build.args(binaries.into_iter().flat_map(|binary| ["--bin", binary]));
        build
    }

    /// Returns the directory of our binaries, built in the profile that tests use.
    pub(crate) fn binaries(&self) -> PathBuf {
        self.target_directory.join("debug")
    }

    /// Returns the directory of our static binaries, for images without libraries.
    pub(crate) fn static_binaries(&self) -> PathBuf {
        self.binaries().join("static")
    }

    /// Returns a command that runs one of our binaries, with the variable by which it finds the
    /// others.
    pub(crate) fn binary(&self, name: &str) -> Command {
        let mut command = Command::new(self.binaries().join(name));
        command.envs([self.binaries_variable()]);
        command
    }

    /// Returns the environment variable by which tests and the demo find our binaries.
    pub(crate) fn binaries_variable(&self) -> (&'static str, String) {
        ("KAIROS_E2E_BIN_DIR", self.binaries().display().to_string())
    }

    /// Returns the environment variables of a process that starts test clusters.
    pub(crate) fn cluster_variables(&self) -> Vec<(&'static str, String)> {
        // The Kubernetes binaries spend a fifth of their time on garbage collection. This setting
        // cuts that time to a quarter, at the cost of more memory.
        vec![self.binaries_variable(), ("GOGC", "400".to_owned())]
    }

    /// Returns the current commit, with `-dirty` if files differ from it.
    pub(crate) fn revision(&self) -> anyhow::Result<String> {
        let revision = Command::new("git")
            .current_dir(&self.root)
            .args([
                "describe",
                "--always",
                "--abbrev=40",
                "--dirty",
                "--exclude=*",
            ])
            .stderr(Stdio::inherit())
            .read()
            .context("`git describe` failed: install git, and use a checkout with a commit")?;
        Ok(revision.trim().to_owned())
    }

    /// Returns every file that git tracks or would track (new files, but not ignored ones),
    /// relative to the root, sorted.
    pub(crate) fn files(&self) -> anyhow::Result<Vec<String>> {
        let output = Command::new("git")
            .current_dir(&self.root)
            .args([
                "ls-files",
                "-z",
                "--cached",
                "--others",
                "--exclude-standard",
                "--deduplicate",
            ])
            .stderr(Stdio::inherit())
            .run()
            .context("`git ls-files` failed: install git, and run this in a checkout")?;
        let mut files: Vec<String> = String::from_utf8(output.stdout)
            .context("a tracked file has a name that is not UTF-8: rename it")?
            .split_terminator('\0')
            // A file that was deleted without a commit is still in the index.
            .filter(|path| self.root.join(path).is_file())
            .map(str::to_owned)
            .collect();
        files.sort();
        Ok(files)
    }

    /// Returns path and text of each of [`Self::files`] that has one of these extensions.
    pub(crate) fn read(&self, extensions: &[&str]) -> anyhow::Result<Vec<(String, String)>> {
        self.files()?
            .into_iter()
            .filter(|path| {
                let extension = Path::new(path).extension();
                extension.is_some_and(|found| extensions.iter().any(|known| found == *known))
            })
            .map(|path| {
                let text = fs::read_to_string(self.root.join(&path))
                    .with_context(|| format!("failed to read {path}"))?;
                Ok((path, text))
            })
            .collect()
    }

    /// Returns `path` relative to the root of the workspace.
    pub(crate) fn relative(&self, path: impl AsRef<Path>) -> String {
        let path = path.as_ref();
        path.strip_prefix(&self.root)
            .unwrap_or(path)
            .display()
            .to_string()
    }
}

/// Runs a build by cargo, and returns `true` if it succeeded.
pub(crate) fn compile(what: &str, mut cargo: Command) -> anyhow::Result<bool> {
    if !output::is_verbose() {
        // Otherwise an error would follow a line for each of some hundred crates.
        cargo.env("CARGO_TERM_QUIET", "true");
    }
    assets::with_progress(what, || output::passes(cargo))
}

/// Returns the directory in which cargo keeps files for all projects of this user.
pub(crate) fn cargo_home() -> anyhow::Result<PathBuf> {
    env::var_os("CARGO_HOME")
        .map(PathBuf::from)
        .or_else(|| Some(PathBuf::from(env::var_os("HOME")?).join(".cargo")))
        .context("failed to find cargo's directory: set HOME or CARGO_HOME")
}
