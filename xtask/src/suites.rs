//! Assigns test files to the six suites, by their names.

use std::fs;

use anyhow::Context as _;
use assets::requirements::Requirement;
use cargo_metadata::TargetKind;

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
/// The root module of that binary. Each of its submodules counts as a test file.
const E2E_ROOT: &str = include_str!("../../e2e/tests/main.rs");

/// The prefixes of the test files in `e2e/tests`.
const PREFIXES: [(&str, Suite); 9] = [
    ("api_", Suite::Api),
    ("chart_", Suite::Api),
    ("cluster", Suite::Api),
    ("kwok_", Suite::Kwok),
    ("observe_", Suite::Kwok),
    ("node_", Suite::Nodes),
    ("artifact_", Suite::Nodes),
    ("kairos_", Suite::Nodes),
    ("vm_", Suite::Vm),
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
pub(crate) const REQUIREMENTS: [(&str, Requirement); 1] = [(IGNORED, ("mke2fs", "e2fsprogs"))];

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

    /// Returns `true` if the suite starts an API server and other downloaded binaries.
    pub(crate) fn needs_cluster(self) -> bool {
        !matches!(self, Self::Unit | Self::Model)
    }

    /// Returns `true` if the suite starts kubelets, which not every machine allows.
    pub(crate) fn needs_real_nodes(self) -> bool {
        matches!(self, Self::Nodes | Self::Vm)
    }

    /// Returns the suite of a file in `e2e/tests`, or `None` if no suite matches its name.
    fn for_e2e_file(name: &str) -> Option<Self> {
        PREFIXES
            .into_iter()
            .find(|(prefix, _)| name.starts_with(prefix))
            .map(|(_, suite)| suite)
    }
}

/// Tests that run together, and have one row in the report: an integration test of a crate, a
/// module of `e2e/tests`, or one of [`UNIT`], [`HARNESS`] and [`IGNORED`].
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
    let failed = "failed to list e2e/tests";
    let mut findings = Vec::new();
    for entry in fs::read_dir(workspace.root.join("e2e/tests")).context(failed)? {
        let path = entry.context(failed)?.path();
        let is_module = path.extension().is_some_and(|extension| extension == "rs")
            || path.join("mod.rs").exists()
            || path.join("main.rs").exists();
        let name = path.file_stem().unwrap_or_default().to_string_lossy();
        if is_module && name != "main" {
            findings.extend(check_reachable(&name));
        }
    }
    Ok(findings)
}

fn check_reachable(name: &str) -> Option<String> {
    let remedy = if !e2e_modules().any(|module| module == name) {
        format!("add `mod {name};` to e2e/tests/main.rs")
    } else if Suite::for_e2e_file(name).is_none() {
        let prefixes = PREFIXES.map(|(prefix, _)| prefix).join(", ");
        format!("start its name with one of {prefixes}")
    } else {
        return None;
    };
    Some(format!(
        "e2e/tests/{name}: no suite runs this file; {remedy}"
    ))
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
        .chain(e2e_modules().filter_map(|name| Some((Suite::for_e2e_file(name)?, name))))
}

fn e2e_modules<'a>() -> impl Iterator<Item = &'a str> {
    E2E_ROOT
        .lines()
        .filter_map(|line| line.strip_prefix("mod ")?.strip_suffix(';'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn undeclared_file_is_unreachable() {
        assert_eq!(check_reachable("node_reboot"), None);
        let finding = check_reachable("node_forgotten").unwrap();
        assert!(finding.contains("add `mod node_forgotten;`"), "{finding}");
    }
}
