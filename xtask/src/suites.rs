//! Assigns test files to the six suites, by their names.

use assets::requirements::Requirement;
use cargo_metadata::TargetKind;

use crate::workspace::{Workspace, targets};

/// A kind of test, from the cheapest to the most expensive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum Suite {
    /// Functions, and I/O code with a fake API server.
    Unit,
    /// The controllers in a model of a cluster, with injected faults.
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

/// The unit tests of all crates, which run like a test file.
pub(crate) const UNIT: &str = "unit";

/// The files of the suite `unit` that start a binary which a minimal system lacks.
pub(crate) const UNIT_REQUIREMENTS: [(&str, Requirement); 2] = [
    ("process", ("kill", "procps")),
    ("upgrade", ("mke2fs", "e2fsprogs")),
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

    /// Returns `true` if the suite starts an API server and other downloaded binaries.
    pub(crate) fn needs_cluster(self) -> bool {
        !matches!(self, Self::Unit | Self::Model)
    }

    /// Returns `true` if the suite starts kubelets, which not every machine allows.
    pub(crate) fn needs_real_nodes(self) -> bool {
        matches!(self, Self::Nodes | Self::Vm)
    }

    /// Returns the suite of a test file, or none if no suite matches its name.
    pub(crate) fn for_file(package: &str, test: &str) -> Option<Self> {
        match package {
            "e2e" => PREFIXES
                .into_iter()
                .find(|(prefix, _)| test.starts_with(prefix))
                .map(|(_, suite)| suite),
            "cluster-model" => Some(Self::Model),
            _ => Some(Self::Unit),
        }
    }
}

/// Returns `true` if a test file never runs by default.
pub(crate) fn is_on_request(file: &str) -> bool {
    ON_REQUEST.contains(&file) || Suite::for_file("e2e", file) == Some(Suite::Vm)
}

/// Returns the test files of these suites, those of the cheapest suite first. If `only` names any
/// files, returns just those.
pub(crate) fn files<'a>(
    workspace: &'a Workspace,
    suites: &[Suite],
    only: &[String],
) -> Vec<&'a str> {
    let mut files: Vec<(Suite, &str)> = tests(workspace)
        .filter_map(|(package, test)| Some((Suite::for_file(package, test)?, test)))
        .chain([(Suite::Unit, UNIT)])
        .filter(|(suite, _)| suites.contains(suite))
        .filter(|(_, file)| match only {
            [] => !ON_REQUEST.contains(file),
            _ => only.iter().any(|named| named == file),
        })
        .collect();
    files.sort_unstable();
    files.into_iter().map(|(_, file)| file).collect()
}

/// Returns test files of e2e whose name matches no suite, because no run would include them.
pub(crate) fn misnamed(workspace: &Workspace) -> Vec<String> {
    let prefixes = PREFIXES.map(|(prefix, _)| prefix).join(", ");
    tests(workspace)
        .filter(|(package, test)| Suite::for_file(package, test).is_none())
        .map(|(package, test)| {
            format!(
                "{package}/tests/{test}.rs: belongs to no suite, so nothing runs it; start its \
                 name with one of {prefixes}"
            )
        })
        .collect()
}

/// Returns package and name of each integration test.
fn tests(workspace: &Workspace) -> impl Iterator<Item = (&str, &str)> {
    workspace.packages.iter().flat_map(|package| {
        targets(package, TargetKind::Test).map(|test| (package.name.as_str(), test))
    })
}
