//! Compiles the test binaries, and finds out where cargo has put them.
//!
//! The runner starts these binaries itself. `cargo test` would check the whole workspace again for
//! each file, and would wait for cargo's lock while the model compiles.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    process::Command,
};

use serde::Deserialize;

use crate::{
    output,
    suites::{self, E2E, HARNESS, IGNORED, Suite, TestFile, UNIT},
    workspace::Workspace,
};

/// A compiled test binary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Binary {
    /// The name of its integration test, or [`UNIT`] for the tests in a library or a binary.
    target: String,
    /// True if plain `cargo test` runs it.
    is_default: bool,
    pub(super) path: PathBuf,
    /// The directory of its package, in which `cargo test` would run it.
    pub(super) directory: PathBuf,
}

impl Binary {
    /// Returns `true` if the binary has tests of this file.
    pub(super) fn contains(&self, file: TestFile) -> bool {
        match file.name {
            _ if file.suite.needs_cluster() => self.target == E2E,
            UNIT => self.target == UNIT && self.is_default,
            HARNESS => self.target == UNIT && !self.is_default,
            IGNORED => self.is_default,
            name => self.target == name,
        }
    }
}

/// Compiles files that need no cluster. Returns `None` after printing the compiler's errors.
pub(super) fn build(
    workspace: &Workspace,
    files: &[TestFile],
) -> anyhow::Result<Option<Vec<Binary>>> {
    if files.is_empty() {
        return Ok(Some(Vec::new()));
    }
    compile(workspace, "compiling the tests", select(workspace, files))
}

/// Like [`build`], for files that need a cluster, and the binaries of the workspace that run there.
pub(super) fn build_e2e(
    workspace: &Workspace,
    files: &[TestFile],
) -> anyhow::Result<Option<Vec<Binary>>> {
    if files.is_empty() {
        return Ok(Some(Vec::new()));
    }
    let cargo = workspace.cargo(["build", "--workspace", "--bins", "--test", E2E]);
    compile(workspace, "compiling the tests with clusters", cargo)
}

/// Like [`build`], for [the long tests of the model](TestFile::is_optimized).
/// Optimizing the controllers takes minutes, but makes the model several times faster.
pub(super) fn build_model(
    workspace: &Workspace,
    files: &[TestFile],
) -> anyhow::Result<Option<Vec<Binary>>> {
    if files.is_empty() {
        return Ok(Some(Vec::new()));
    }
    let mut cargo = select(workspace, files);
    cargo.args(["--config", ".cargo/model.toml"]);
    compile(workspace, "optimizing the model", cargo)
}

/// Returns a command that compiles only these files. With fewer packages than `--workspace`, cargo
/// would select other features, and compile most dependencies again.
fn select(workspace: &Workspace, files: &[TestFile]) -> Command {
    let targets: BTreeSet<String> = files
        .iter()
        .flat_map(|file| match file.name {
            IGNORED => suites::files(workspace, &[Suite::Unit], &[]),
            _ => vec![*file],
        })
        .flat_map(|file| match file.name {
            UNIT | HARNESS => vec!["--lib".to_owned(), "--bins".to_owned()],
            name => vec![format!("--test={name}")],
        })
        .collect();
    let mut cargo = workspace.cargo(["test", "--workspace", "--no-run"]);
    cargo.args(targets);
    cargo
}

fn compile(
    workspace: &Workspace,
    what: &str,
    mut cargo: Command,
) -> anyhow::Result<Option<Vec<Binary>>> {
    cargo.arg("--message-format=json-render-diagnostics");
    if !output::is_verbose() {
        cargo.arg("--quiet");
    }
    let (has_passed, text) = assets::with_progress(what, || output::capture(cargo, |_| {}))?;
    let (artifacts, messages): (Vec<&str>, Vec<&str>) = text
        .lines()
        .partition(|line| line.starts_with(r#"{"reason":"#));
    if !has_passed || output::is_verbose() {
        assets::print(messages.join("\n"));
    }
    let binaries = artifacts
        .into_iter()
        .filter_map(|line| parse_binary(line, &workspace.default_members))
        .collect();
    Ok(has_passed.then_some(binaries))
}

/// Parses a line of cargo's JSON output. Returns `None` unless the line announces a test binary.
///
/// See <https://doc.rust-lang.org/cargo/reference/external-tools.html#artifact-messages>.
fn parse_binary(line: &str, default_members: &[PathBuf]) -> Option<Binary> {
    #[derive(Deserialize)]
    struct Artifact {
        manifest_path: PathBuf,
        target: Target,
        profile: Profile,
        executable: PathBuf,
    }
    #[derive(Deserialize)]
    struct Target {
        kind: Vec<String>,
        name: String,
    }
    #[derive(Deserialize)]
    struct Profile {
        test: bool,
    }

    let artifact: Artifact = serde_json::from_str(line).ok()?;
    if !artifact.profile.test {
        return None;
    }
    let is_integration_test = artifact.target.kind == ["test"];
    Some(Binary {
        target: if is_integration_test {
            artifact.target.name
        } else {
            UNIT.to_owned()
        },
        is_default: default_members.contains(&artifact.manifest_path),
        path: artifact.executable,
        directory: artifact.manifest_path.parent().map(Path::to_owned)?,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn binary(kind: &str, is_test: bool, default_member: &str) -> Option<Binary> {
        let artifact = json!({
            "reason": "compiler-artifact", "manifest_path": "/source/a/Cargo.toml",
            "target": {"kind": [kind], "name": "logs"}, "profile": {"test": is_test},
            "executable": "/target/logs-1",
        });
        let manifest = format!("/source/{default_member}/Cargo.toml");
        parse_binary(&artifact.to_string(), &[manifest.into()])
    }

    fn target(kind: &str, is_test: bool) -> Option<String> {
        binary(kind, is_test, "a").map(|binary| binary.target)
    }

    /// CI runs `cargo test` instead of the suite `unit`, so the other suites must have the rest.
    #[test]
    fn model_suite_has_what_cargo_test_omits() {
        let workspace = Workspace::load().unwrap();
        let files = |kind, default_member| -> Vec<(Suite, &str)> {
            let binary = binary(kind, true, default_member).unwrap();
            suites::files(&workspace, &Suite::DEFAULT, &[])
                .into_iter()
                .filter(|file| binary.contains(*file))
                .map(|file| (file.suite, file.name))
                .collect()
        };
        let ignored = (Suite::Model, IGNORED);
        assert_eq!(files("lib", "a"), [(Suite::Unit, UNIT), ignored]);
        assert_eq!(files("test", "a"), [(Suite::Unit, "logs"), ignored]);
        assert_eq!(files("lib", "other"), [(Suite::Model, HARNESS)]);
    }

    #[test]
    fn libraries_and_binaries_have_unit_tests() {
        assert_eq!(target("lib", true).as_deref(), Some(UNIT));
        assert_eq!(target("bin", true).as_deref(), Some(UNIT));
        assert_eq!(target("test", true).as_deref(), Some("logs"));
    }

    #[test]
    fn ordinary_binary_is_not_run() {
        assert_eq!(target("bin", false), None);
    }
}
