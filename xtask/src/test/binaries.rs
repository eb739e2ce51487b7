//! Compiles the test binaries, and finds out where cargo has put them.
//!
//! The runner starts these binaries itself. `cargo test` would check the whole workspace again for
//! each file, and would wait for cargo's lock while the model compiles.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use serde::Deserialize;

use crate::{
    output,
    suites::{E2E, TestFile, UNIT},
    workspace::Workspace,
};

/// A compiled test binary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Binary {
    /// The name of its integration test, or [`UNIT`] for the tests in a library or a binary.
    target: String,
    pub(super) path: PathBuf,
    /// The directory of its package, in which `cargo test` would run it.
    pub(super) directory: PathBuf,
}

impl Binary {
    /// Returns `true` if the binary has tests of this file.
    pub(super) fn contains(&self, file: TestFile) -> bool {
        if file.suite.needs_cluster() {
            self.target == E2E
        } else {
            self.target == file.name
        }
    }
}

/// Compiles these files, and the binaries of the workspace if a cluster needs them. Returns `None`
/// after printing the compiler's errors.
pub(super) fn build(
    workspace: &Workspace,
    files: &[TestFile],
) -> anyhow::Result<Option<Vec<Binary>>> {
    if files.is_empty() {
        return Ok(Some(Vec::new()));
    }
    let cargo = if files.iter().any(|file| file.suite.needs_cluster()) {
        workspace.cargo(["build", "--workspace", "--bins", "--tests"])
    } else {
        select(workspace, files)
    };
    compile("compiling the tests", cargo)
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
    compile("optimizing the model", cargo)
}

/// Returns a command that compiles only these files. With fewer packages than `--workspace`, cargo
/// would select other features, and compile most dependencies again.
fn select(workspace: &Workspace, files: &[TestFile]) -> Command {
    let mut cargo = workspace.cargo(["test", "--workspace", "--no-run"]);
    for file in files {
        match file.name {
            UNIT => cargo.args(["--lib", "--bins"]),
            name => cargo.arg(format!("--test={name}")),
        };
    }
    cargo
}

fn compile(what: &str, mut cargo: Command) -> anyhow::Result<Option<Vec<Binary>>> {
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
    Ok(has_passed.then(|| artifacts.into_iter().filter_map(parse_binary).collect()))
}

/// Parses a line of cargo's JSON output. Returns `None` unless the line announces a test binary.
///
/// See <https://doc.rust-lang.org/cargo/reference/external-tools.html#artifact-messages>.
fn parse_binary(line: &str) -> Option<Binary> {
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
        path: artifact.executable,
        directory: artifact.manifest_path.parent().map(Path::to_owned)?,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn target(kind: &str, is_test: bool) -> Option<String> {
        let artifact = json!({
            "reason": "compiler-artifact", "manifest_path": "/source/a/Cargo.toml",
            "target": {"kind": [kind], "name": "logs"}, "profile": {"test": is_test},
            "executable": "/target/logs-1",
        });
        parse_binary(&artifact.to_string()).map(|binary| binary.target)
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
