//! Builds a Go binary into the cache.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;
use sha2::{Digest, Sha256};

use crate::cache::{cache_directory, find_cached, lock};
use crate::command::Run as _;
use crate::conda;
use crate::progress::with_progress;
use crate::tool::{GoPackage, NEWEST_KUBERNETES, Tool};

/// The oldest Go that builds the modules in `e2e/tools` is 1.27.
const MIN_GO_MINOR: u32 = 27;
/// The Go of conda-forge, for machines with an older one or none.
const CONDA_GO_VERSION: &str = "1.27";

/// Build tags of all binaries. The released Kubernetes has the first two, so that the linker leaves
/// out more. The last four are for containerd. With other tags, Go would compile shared packages
/// again.
const TAGS: &str = "grpcnotrace,notest,netgo,osusergo,no_btrfs,no_zfs,no_devmapper,no_aufs";

/// A Go module that pins tools: a directory with `go.mod` and `go.sum`.
pub(super) struct Module {
    /// The directory that contains `go.mod`.
    pub(super) directory: PathBuf,
    /// The Kubernetes release that the binaries report. Only set for Kubernetes binaries.
    pub(super) kubernetes: Option<String>,
}

impl Module {
    /// Returns the committed module of this name.
    pub(super) fn committed(name: &str) -> Self {
        Self {
            directory: Path::new(env!("CARGO_MANIFEST_DIR"))
                .join("../tools")
                .join(name),
            kubernetes: (name == "kubernetes").then(|| NEWEST_KUBERNETES.to_owned()),
        }
    }

    /// Returns `true` if the tool is one of the binaries in `main.go`, which dispatches on its file
    /// name.
    fn is_one_binary(&self, tool: Tool) -> bool {
        // kubectl starts often, so it stays small. The API server is needed first.
        self.kubernetes.is_some()
            && ![Tool::Kubectl, Tool::KubeApiServer].contains(&tool)
            && self.directory.join("main.go").exists()
    }
}

/// Returns the path of a tool's binary. Builds the binary if the cache does not have it.
pub(super) fn ensure(tool: Tool, package: &GoPackage, module: &Module) -> anyhow::Result<PathBuf> {
    let name = tool.source().binary;
    // The file that Go writes, and the Go package.
    let (file, path) = if module.is_one_binary(tool) {
        (package.module, ".")
    } else {
        (name, package.path)
    };
    let flags = flags(module.kubernetes.as_deref());
    let entry = Path::new("programs").join(format!("{file}-{}", key(path, module, &flags)?));
    if let Some(binary) = find_cached(&entry.join(name))? {
        return Ok(binary);
    }
    let directory = cache_directory()?.join(entry);
    let binary = directory.join(name);
    fs::create_dir_all(&directory)
        .with_context(|| format!("failed to create {}", directory.display()))?;
    let lock = lock(&directory.join("lock"), name)?;
    let built = directory.join(file);
    if !built.exists() {
        let shown = match &module.kubernetes {
            Some(version) => format!("{file} {version}"),
            None => file.to_owned(),
        };
        let mut command = go(&module.directory)?;
        command.arg("build").args(&flags);
        build(&shown, command, path, &built)?;
    }
    if !binary.exists() {
        fs::hard_link(&built, &binary)
            .with_context(|| format!("failed to put {} in place", binary.display()))?;
    }
    drop(lock);
    Ok(binary)
}

fn flags(kubernetes: Option<&str>) -> Vec<String> {
    let mut linker = "-s -w".to_owned();
    if let Some(version) = kubernetes {
        // Without this flag the API server reports v0.0.0-master.
        linker.push_str(" -X k8s.io/component-base/version.gitVersion=");
        linker.push_str(version);
    }
    vec![
        "-trimpath".to_owned(),
        // Git rejects a checkout owned by another user.
        "-buildvcs=false".to_owned(),
        // The linker strips debug information, so the compiler need not emit it. Disabling inlining
        // and bounds-check elimination makes the compiler faster.
        "-gcflags=all=-dwarf=false -l -d=ssa/prove/off".to_owned(),
        "-gcflags=std=-dwarf=false".to_owned(),
        "-ldflags".to_owned(),
        linker,
        format!("-tags={TAGS}"),
    ]
}

/// Returns a hash of everything that changes the build of the Go package `path`.
fn key(path: &str, module: &Module, flags: &[String]) -> anyhow::Result<String> {
    let mut hash = Sha256::new();
    for file in ["go.mod", "go.sum"] {
        let path = module.directory.join(file);
        hash.update(fs::read(&path).with_context(|| format!("failed to read {}", path.display()))?);
    }
    // Modules of our own binaries have a source file.
    if let Ok(source) = fs::read(module.directory.join("main.go")) {
        hash.update(source);
    }
    hash.update(format!("{path}\n{}", flags.join("\n")));
    Ok(format!("{:.16}", hex::encode(hash.finalize())))
}

fn build(name: &str, mut command: Command, path: &str, binary: &Path) -> anyhow::Result<()> {
    // Built under another name and renamed, so that a killed build never looks finished.
    let unfinished = binary.with_extension("unfinished");
    command.arg("-o").arg(&unfinished).arg(path);
    with_progress(&format!("building {name}"), || {
        command
            .run()
            .with_context(|| format!("failed to build {name}"))
    })?;
    fs::rename(&unfinished, binary)
        .with_context(|| format!("failed to put {} in place", binary.display()))?;
    Ok(())
}

/// Returns the go command in a module's directory, without the caller's settings that change the
/// build.
pub(super) fn go(directory: &Path) -> anyhow::Result<Command> {
    let mut command = Command::new(go_binary()?);
    command
        .current_dir(directory)
        .env("GOFLAGS", "")
        .env("CGO_ENABLED", "0")
        .env("GOWORK", "off")
        // The compiler exits before it needs much memory, so it need not collect garbage.
        .env("GOGC", "off")
        .env("GOMEMLIMIT", "1GiB")
        .env_remove("GOOS")
        .env_remove("GOARCH")
        .env_remove("GOROOT");
    Ok(command)
}

/// Returns the Go of this machine if it is new enough, and otherwise downloads one.
fn go_binary() -> anyhow::Result<PathBuf> {
    let installed = Command::new("go").args(["env", "GOVERSION"]).output();
    if installed.is_ok_and(|output| is_new_enough(&String::from_utf8_lossy(&output.stdout))) {
        return Ok("go".into());
    }
    conda::file("go", CONDA_GO_VERSION, "go/bin/go")
}

/// Returns `true` if a Go of this version, such as `go1.27.5`, builds our tools.
fn is_new_enough(version: &str) -> bool {
    version
        .strip_prefix("go1.")
        .and_then(|rest| rest.split('.').next()?.parse::<u32>().ok())
        .is_some_and(|minor| minor >= MIN_GO_MINOR)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::tool::{CONTROL_PLANE, NODE};

    fn module(go_mod: &str) -> (tempfile::TempDir, Module) {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("go.mod"), go_mod).unwrap();
        fs::write(directory.path().join("go.sum"), "").unwrap();
        let module = Module {
            directory: directory.path().to_owned(),
            kubernetes: None,
        };
        (directory, module)
    }

    #[test]
    fn cache_key_follows_pins_and_flags() {
        let (_one, one) = module("one");
        let (_same, same) = module("one");
        let (_two, two) = module("two");
        let plain = key("cmd/one", &one, &[]).unwrap();
        assert_eq!(plain, key("cmd/one", &same, &[]).unwrap());
        assert_ne!(plain, key("cmd/two", &one, &[]).unwrap());
        assert_ne!(plain, key("cmd/one", &two, &[]).unwrap());
        assert_ne!(plain, key("cmd/one", &one, &["-race".to_owned()]).unwrap());
        fs::write(one.directory.join("main.go"), "package main").unwrap();
        assert_ne!(plain, key("cmd/one", &one, &[]).unwrap());
    }

    /// Returns the versions of modules that a committed `go.mod` names.
    fn versions(module: &str) -> BTreeMap<String, String> {
        let tools = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tools");
        let text = fs::read_to_string(tools.join(module).join("go.mod")).unwrap();
        text.lines()
            .map(|line| line.trim().trim_end_matches(" // indirect"))
            .filter_map(|line| line.split_once(' '))
            .filter(|(_, version)| version.starts_with('v'))
            .map(|(name, version)| (name.to_owned(), version.to_owned()))
            .collect()
    }

    /// With the same versions, Go compiles each package only once.
    #[test]
    fn binaries_share_kubernetes_versions() {
        let kubernetes = versions("kubernetes");
        for (name, version) in versions("containerd") {
            // containerd does not compile with the newer version.
            if name == "k8s.io/cri-api" {
                continue;
            }
            let shared = kubernetes.get(&name).unwrap_or(&version);
            assert_eq!(&version, shared, "{name} in e2e/tools/containerd/go.mod");
        }
    }

    #[test]
    fn kubernetes_binary_dispatches_every_name() {
        let module = Module::committed("kubernetes");
        let source = fs::read_to_string(module.directory.join("main.go")).unwrap();
        for tool in CONTROL_PLANE.into_iter().chain(NODE) {
            let of_kubernetes = tool.source().go.is_some_and(|go| go.module == "kubernetes");
            if of_kubernetes && module.is_one_binary(tool) {
                let name = tool.source().binary;
                assert!(source.contains(&format!("case \"{name}\":")), "{name}");
            }
        }
    }

    #[test]
    fn old_go_is_replaced() {
        // Those of Debian 12 and 13, a release candidate, and a Go that does not know GOVERSION.
        for old in ["go1.19.8\n", "go1.24.4\n", "go1.27rc1\n", "\n"] {
            assert!(!is_new_enough(old), "{old}");
        }
        for new in ["go1.27.0\n", &format!("go{CONDA_GO_VERSION}")] {
            assert!(is_new_enough(new), "{new}");
        }
    }
}
