//! Tool modules for Kubernetes versions other than the newest, derived from that version's
//! `go.mod`.

use std::fs;
use std::path::Path;

use anyhow::{Context, bail};

use crate::build::{Module, go};
use crate::cache::{cache_directory, find_cached};
use crate::command::Run as _;
use crate::progress::with_progress;
use crate::tool::{KUBERNETES_VERSION, NEWEST_KUBERNETES};

/// The binaries that Go builds one by one.
const PACKAGES: [&str; 4] = [
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
    "kubectl",
];

/// Returns the module of a version. If it is not the newest one, the module is made and cached.
pub(super) fn module(version: &str) -> anyhow::Result<Module> {
    let newest_of_all = Module::committed("kubernetes");
    if version == NEWEST_KUBERNETES {
        return Ok(newest_of_all);
    }
    let modules = cache_directory()?.join("modules");
    fs::create_dir_all(&modules)
        .with_context(|| format!("failed to create {}", modules.display()))?;
    let version = match parse(version)? {
        Version::Patch => version.to_owned(),
        Version::Newest(minor) => newest(&modules, &minor)?,
    };
    let name = format!("kubernetes-{version}");
    let cached = find_cached(&Path::new("modules").join(&name))?;
    let directory = cached.unwrap_or_else(|| modules.join(name));
    if !directory.exists() {
        let what = format!("pinning the modules of Kubernetes {version}");
        // The only other version with nodes. Older ones do not compile with this file.
        let main = (version == KUBERNETES_VERSION).then(|| newest_of_all.directory.join("main.go"));
        with_progress(&what, || {
            generate(&modules, &directory, &version, main.as_deref())
        })?;
    }
    Ok(Module {
        directory,
        kubernetes: Some(version),
    })
}

#[derive(Debug, PartialEq, Eq)]
enum Version {
    Patch,
    /// The newest patch release of this minor version, written as `v1.33.`.
    Newest(String),
}

fn parse(version: &str) -> anyhow::Result<Version> {
    let numbers: Vec<&str> = version
        .strip_prefix('v')
        .unwrap_or_default()
        .split('.')
        .collect();
    let number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    match numbers[..] {
        ["1", minor, patch] if number(minor) && number(patch) => Ok(Version::Patch),
        ["1", minor] | ["1", minor, "x"] if number(minor) => {
            Ok(Version::Newest(format!("v1.{minor}.")))
        }
        _ => bail!("{version:?} is not a Kubernetes version: write v1.33, or v1.33.5"),
    }
}

fn newest(directory: &Path, minor: &str) -> anyhow::Result<String> {
    let mut command = go(directory)?;
    command.args(["list", "-m", "-versions", "k8s.io/kubernetes"]);
    let list = command
        .read()
        .context("failed to list the versions of Kubernetes")?;
    newest_of(&list, minor).with_context(|| format!("there is no release of Kubernetes {minor}x"))
}

fn newest_of(list: &str, minor: &str) -> Option<String> {
    list.split_whitespace()
        .filter_map(|version| version.strip_prefix(minor)?.parse::<u32>().ok())
        .max()
        .map(|patch| format!("{minor}{patch}"))
}

fn generate(
    modules: &Path,
    directory: &Path,
    version: &str,
    main: Option<&Path>,
) -> anyhow::Result<()> {
    let mut command = go(modules)?;
    command.args([
        "mod",
        "download",
        "-json",
        &format!("k8s.io/kubernetes@{version}"),
    ]);
    let output = command
        .read()
        .with_context(|| format!("failed to download Kubernetes {version}"))?;
    let answer: serde_json::Value =
        serde_json::from_str(&output).context("the go command's answer is not JSON")?;
    let path = answer["GoMod"]
        .as_str()
        .context("the go command did not name the go.mod file")?;
    let theirs = fs::read_to_string(path).with_context(|| format!("failed to read {path}"))?;
    // Written under a temporary name and renamed, so that a killed run never leaves a partial
    // module.
    let unfinished =
        tempfile::tempdir_in(modules).context("failed to create a directory in the cache")?;
    fs::write(unfinished.path().join("go.mod"), go_mod(&theirs, version))
        .context("failed to write go.mod")?;
    if let Some(main) = main {
        fs::copy(main, unfinished.path().join("main.go")).context("failed to copy main.go")?;
    }
    // The go command checks every sum against the checksum database.
    go(unfinished.path())?
        .args(["mod", "tidy"])
        .run()
        .with_context(|| format!("failed to pin the modules of Kubernetes {version}"))?;
    match fs::rename(unfinished.keep(), directory) {
        // Another process has made the same module in the meantime.
        Err(_) if directory.exists() => Ok(()),
        other => other.with_context(|| format!("failed to put {} in place", directory.display())),
    }
}

/// Returns the `go.mod` of a tool module. Kubernetes replaces its staging modules by directories of
/// its own repository, so the tool module replaces them by their versions.
fn go_mod(theirs: &str, version: &str) -> String {
    let staging = version.replacen("v1.", "v0.", 1);
    let tools = PACKAGES
        .map(|name| format!("\tk8s.io/kubernetes/cmd/{name}\n"))
        .concat();
    let lines: Vec<String> = theirs
        .lines()
        .filter_map(|line| {
            line.trim()
                .trim_start_matches("replace ")
                .split_once(" => ./staging/")
        })
        .map(|(module, _)| format!("\t{module} => {module} {staging}\n"))
        .collect();
    let replaced = lines.concat();
    format!(
        "module kairos-operator-e2e/kubernetes\n\ngo 1.27\n\ntool (\n{tools})\n\n\
         require k8s.io/kubernetes {version}\n\nreplace (\n{replaced})\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_patch_and_wildcard_versions() {
        assert_eq!(parse("v1.33.5").unwrap(), Version::Patch);
        for newest in ["v1.33", "v1.33.x"] {
            assert_eq!(parse(newest).unwrap(), Version::Newest("v1.33.".to_owned()));
        }
        for wrong in ["1.33", "v2.1", "v1", "v1.33.y", "v1..2", ""] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn newest_patch_is_numeric_and_stable() {
        let list = "k8s.io/kubernetes v1.33.9 v1.33.10 v1.33.11-rc.0 v1.34.12";
        assert_eq!(newest_of(list, "v1.33.").as_deref(), Some("v1.33.10"));
        assert_eq!(newest_of(list, "v1.35."), None);
    }

    #[test]
    fn staging_modules_get_versions() {
        let theirs =
            "replace (\n\tk8s.io/api => ./staging/src/k8s.io/api\n\tother => other v2\n)\n";
        let ours = go_mod(theirs, "v1.33.5");
        assert!(
            ours.contains("\tk8s.io/api => k8s.io/api v0.33.5\n"),
            "{ours}"
        );
        assert!(!ours.contains("other"), "{ours}");
    }
}
