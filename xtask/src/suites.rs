//! Assigns test files to the six suites, by their packages and directories.

use std::{fs, path::Path};

use anyhow::Context as _;
use assets::requirements::Requirement;
use cargo_metadata::TargetKind;
use clap::ValueEnum as _;

use crate::workspace::{Workspace, targets};

/// A kind of test, from the cheapest to the most expensive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum Suite {
    /// What `cargo test` runs: functions, and I/O code with a fake API server.
    Unit,
    /// The other tests without a cluster, above all the long simulations with injected faults.
    Model,
    /// A real API server: schemas, RBAC, the Helm chart and the commands in the docs.
    Api,
    /// The controller processes with simulated nodes, and with a real Prometheus.
    Kwok,
    /// Real kubelets, containers, reboots and builds. Needs root.
    Nodes,
    /// Virtual machines that boot Kairos. Needs root and --kairos-tools, and takes hours without
    /// hardware virtualization.
    Vm,
}

/// The package of the tests that start a cluster, and the name of its only test binary.
pub(crate) const E2E: &str = "e2e";
/// The root module of that binary, with a module for each suite and a submodule for each test file.
const E2E_ROOT: &str = include_str!("../../e2e/tests/main.rs");

/// The directories in `e2e/tests` that have test files.
const DIRECTORIES: [(&str, Suite); 4] = [
    ("api", Suite::Api),
    ("kwok", Suite::Kwok),
    ("nodes", Suite::Nodes),
    ("vm", Suite::Vm),
];

/// The test files that run only if `--only` names them, because they are slow or need large tools.
const ON_REQUEST: [&str; 3] = ["api_recipes", "kairos_build", "kwok_bench"];

/// The unit tests of the crates that `cargo test` selects, which run like a test file.
pub(crate) const UNIT: &str = "unit";
/// The unit tests of the other crates: the test clusters, the model and the demo.
pub(crate) const HARNESS: &str = "harness";
/// The tests that `cargo test` reports as ignored, whichever file they are in.
pub(crate) const IGNORED: &str = "ignored";

/// The files without a cluster that start a binary which a minimal system lacks.
pub(crate) const REQUIREMENTS: [(&str, Requirement); 2] = [
    (IGNORED, ("mke2fs", "e2fsprogs")),
    (IGNORED, ("rsync", "rsync")),
];

/// Tests that need a real Kairos binary. They are opt-in, and run if `--kairos-tools` supplies it.
pub(crate) struct OptIn {
    pub(crate) binary: &'static str,
    pub(crate) file: &'static str,
    /// Substrings of the tests' names. Empty for a scenario within a test, which skips itself.
    pub(crate) tests: &'static [&'static str],
}

/// All tests in default suites that need a real Kairos binary.
pub(crate) const OPT_IN: [OptIn; 4] = [
    OptIn {
        binary: "kairos-agent",
        file: KAIROS_NODE,
        tests: &["real_agent", "kairos_agent_"],
    },
    OptIn {
        binary: "kairos-init",
        file: KAIROS_NODE,
        tests: &["kairos_init_"],
    },
    OptIn {
        binary: "auroraboot",
        file: KAIROS_NODE,
        tests: &["auroraboot_"],
    },
    OptIn {
        binary: "auroraboot",
        file: "artifact_build",
        tests: &[],
    },
];

/// The test file in which every test needs a real Kairos binary.
pub(crate) const KAIROS_NODE: &str = "node_kairos";

impl Suite {
    /// The suites that run if none is selected.
    pub(crate) const DEFAULT: [Self; 5] =
        [Self::Unit, Self::Model, Self::Api, Self::Kwok, Self::Nodes];

    /// Returns the name by which the command line selects the suite.
    pub(crate) fn name(self) -> String {
        self.to_possible_value()
            .map_or_default(|value| value.get_name().to_owned())
    }

    /// Returns `true` if the suite starts an API server and other downloaded binaries.
    pub(crate) fn needs_cluster(self) -> bool {
        !matches!(self, Self::Unit | Self::Model)
    }

    /// Returns `true` if the suite starts kubelets, which not every machine allows.
    pub(crate) fn needs_real_nodes(self) -> bool {
        matches!(self, Self::Nodes | Self::Vm)
    }
}

/// Tests that run together, and have one row in the report: an integration test of a crate, a
/// module in `e2e/tests/SUITE`, or one of [`UNIT`], [`HARNESS`] and [`IGNORED`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TestFile<'a> {
    pub(crate) suite: Suite,
    pub(crate) name: &'a str,
}

impl TestFile<'_> {
    /// Returns `true` if the file never runs by default.
    pub(crate) fn is_on_request(self) -> bool {
        ON_REQUEST.contains(&self.name) || self.suite == Suite::Vm
    }

    /// Returns `true` if the file runs so long that it pays to optimize the controllers for it.
    ///
    /// `isolation` instantiates the generic code of all four controllers. Optimizing that takes
    /// three times as long as running it unoptimized.
    pub(crate) fn is_optimized(self) -> bool {
        self.suite == Suite::Model && ![HARNESS, IGNORED, "isolation"].contains(&self.name)
    }
}

/// Returns the test files of these suites, those of the cheapest suite first. If `only` names any
/// files, returns just those.
pub(crate) fn files<'a>(
    workspace: &'a Workspace,
    suites: &[Suite],
    only: &[String],
) -> Vec<TestFile<'a>> {
    let mut files: Vec<TestFile> = tests(workspace)
        .chain([
            (Suite::Unit, UNIT),
            (Suite::Model, HARNESS),
            (Suite::Model, IGNORED),
        ])
        .map(|(suite, name)| TestFile { suite, name })
        .filter(|file| suites.contains(&file.suite))
        .filter(|file| match only {
            [] => !ON_REQUEST.contains(&file.name),
            _ => only.iter().any(|named| named == file.name),
        })
        .collect();
    files.sort_unstable();
    files
}

/// Returns a finding for each test file in `e2e/tests` that no run would include.
pub(crate) fn unreachable_files(workspace: &Workspace) -> anyhow::Result<Vec<String>> {
    let tests = workspace.root.join("e2e/tests");
    let mut findings: Vec<String> = modules_in(&tests)?
        .iter()
        .filter(|name| *name != "main")
        .map(|name| format!("e2e/tests/{name}: move this file to the directory of its suite"))
        .collect();
    for (directory, _) in DIRECTORIES {
        for name in modules_in(&tests.join(directory))? {
            findings.extend(check_reachable(directory, &name));
        }
    }
    Ok(findings)
}

fn modules_in(directory: &Path) -> anyhow::Result<Vec<String>> {
    let failed = || format!("failed to list {}", directory.display());
    let mut modules = Vec::new();
    for entry in fs::read_dir(directory).with_context(failed)? {
        let path = entry.with_context(failed)?.path();
        if path.extension().is_some_and(|extension| extension == "rs")
            || path.join("mod.rs").exists()
            || path.join("main.rs").exists()
        {
            let name = path.file_stem().unwrap_or_default();
            modules.push(name.to_string_lossy().into_owned());
        }
    }
    Ok(modules)
}

fn check_reachable(directory: &str, name: &str) -> Option<String> {
    let is_declared = declared_in(directory).any(|module| module == name);
    (!is_declared).then(|| {
        format!(
            "e2e/tests/{directory}/{name}: no suite runs this file; \
             add `mod {name};` to `mod {directory}` in e2e/tests/main.rs"
        )
    })
}

/// Returns the suite and the name of each test file, except for the unit tests.
fn tests(workspace: &Workspace) -> impl Iterator<Item = (Suite, &str)> {
    workspace
        .packages
        .iter()
        .filter(|package| package.name.as_str() != E2E)
        .flat_map(|package| {
            let manifest = package.manifest_path.clone().into();
            let suite = if workspace.default_members.contains(&manifest) {
                Suite::Unit
            } else {
                Suite::Model
            };
            targets(package, TargetKind::Test).map(move |test| (suite, test))
        })
        .chain(e2e_files())
}

fn e2e_files<'a>() -> impl Iterator<Item = (Suite, &'a str)> {
    DIRECTORIES
        .into_iter()
        .flat_map(|(directory, suite)| declared_in(directory).map(move |name| (suite, name)))
}

/// Returns the test files that [`E2E_ROOT`] declares in the module of this directory.
fn declared_in<'a>(directory: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let header = format!("mod {directory} {{");
    E2E_ROOT
        .lines()
        .skip_while(move |line| *line != header)
        .take_while(|line| *line != "}")
        .filter_map(|line| line.split_once(" mod ")?.1.strip_suffix(';'))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn undeclared_file_is_unreachable() {
        assert_eq!(check_reachable("nodes", "node_reboot"), None);
        assert!(check_reachable("kwok", "node_reboot").is_some());
        let finding = check_reachable("nodes", "node_forgotten").unwrap();
        assert!(finding.contains("add `mod node_forgotten;`"), "{finding}");
    }

    #[test]
    fn every_module_has_suite_and_unique_name() {
        let names: BTreeSet<&str> = e2e_files().map(|(_, name)| name).collect();
        let declarations = E2E_ROOT.lines().filter(|line| line.ends_with(';'));
        assert_eq!(names.len(), declarations.count());
    }
}
