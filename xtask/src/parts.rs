//! Assigns test files to the parts of the test suite, by their names.

use crate::workspace::Workspace;

/// A part of the test suite, from the cheapest to the most expensive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// No API server: unit tests of all crates with simulated faults, and integration tests outside
    /// e2e.
    Unit,
    /// An API server without nodes: `e2e/tests/api_*` and `cluster`.
    Api,
    /// Simulated nodes: `e2e/tests/kwok_*`.
    Sim,
    /// Real nodes: `e2e/tests/node_*`.
    Nodes,
    /// Builds on a real node: `e2e/tests/artifact_*`.
    Artifact,
    /// Metrics, dashboards and alerts with a real Prometheus: `e2e/tests/observe_*`.
    Observe,
    /// The Helm chart and kustomize with helm, kubectl and an API server: `e2e/tests/chart_*`.
    Chart,
    /// Builds with the real binaries of Kairos, only on request: `e2e/tests/kairos_*`.
    Kairos,
    /// Upgrades of a virtual machine that boots Kairos, only on request: `e2e/tests/vm_*`.
    KairosVm,
    /// Automatic fallback on such a machine, only on request: `e2e/tests/vm_watchdog.rs`.
    KairosVmWatchdog,
    /// Upgrades of a machine with Trusted Boot, only on request: `e2e/tests/vm_trusted_boot.rs`.
    KairosVmTrustedBoot,
}

/// The unit tests of all crates, which run like a test file.
pub(crate) const UNIT: &str = "unit";

/// The test files that take minutes, the longest first, so that none runs alone at the end. Those
/// with real nodes mostly wait, and the others need the CPUs, so they alternate.
const LONG_TESTS: [&str; 13] = [
    "kwok_nodeop",
    "artifact_build",
    "chart_documents",
    "node_upgrade",
    UNIT,
    "chart_cluster",
    "node_reboot",
    "guarantees",
    "node_kairos",
    "kwok_crash",
    "node_single",
    "node_network",
    "node_labeller",
];

/// Tests that need a real Kairos binary. They are opt-in, and run if `--kairos-tools` supplies it.
pub(crate) struct OptIn {
    pub(crate) binary: &'static str,
    pub(crate) file: &'static str,
    /// Substrings of the tests' names. Empty for a scenario within a test, which skips itself.
    pub(crate) tests: &'static [&'static str],
}

/// All tests in default parts that need a real Kairos binary.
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

impl Part {
    /// The parts that run if none is selected.
    pub(crate) const DEFAULT: [Self; 7] = [
        Self::Unit,
        Self::Api,
        Self::Sim,
        Self::Nodes,
        Self::Artifact,
        Self::Observe,
        Self::Chart,
    ];

    /// Reports whether the part starts kubelets, which not every machine allows.
    pub(crate) fn needs_real_nodes(self) -> bool {
        matches!(self, Self::Nodes | Self::Artifact | Self::Kairos) || self.has_machine()
    }

    /// Reports whether the operator reboots test nodes, for which its agent must be built.
    pub(crate) fn reboots(self) -> bool {
        matches!(self, Self::Nodes) || self.has_machine()
    }

    /// Reports whether the part starts a virtual machine, on which the operator is installed.
    pub(crate) fn has_machine(self) -> bool {
        matches!(
            self,
            Self::KairosVm | Self::KairosVmWatchdog | Self::KairosVmTrustedBoot
        )
    }

    /// Returns the part of a test file, or none if no part matches its name.
    pub(crate) fn of(package: &str, test: &str) -> Option<Self> {
        if package != "e2e" {
            return Some(Self::Unit);
        }
        let prefixes = [
            ("api_", Self::Api),
            ("cluster", Self::Api),
            ("kwok_", Self::Sim),
            ("node_", Self::Nodes),
            ("artifact_", Self::Artifact),
            ("observe_", Self::Observe),
            ("chart_", Self::Chart),
            ("kairos_", Self::Kairos),
            ("vm_watchdog", Self::KairosVmWatchdog),
            ("vm_trusted_boot", Self::KairosVmTrustedBoot),
            ("vm_", Self::KairosVm),
        ];
        prefixes
            .into_iter()
            .find(|(prefix, _)| test.starts_with(prefix))
            .map(|(_, part)| part)
    }
}

/// Returns the test files of these parts in the order in which they start.
pub(crate) fn files<'a>(workspace: &'a Workspace, parts: &[Part]) -> Vec<&'a str> {
    let tests = tests(workspace).filter(|(package, test)| {
        let part = Part::of(package, test);
        part.is_some_and(|part| parts.contains(&part))
    });
    let mut files: Vec<&str> = tests.map(|(_, test)| test).collect();
    if parts.contains(&Part::Unit) {
        files.push(UNIT);
    }
    let rank = |test: &&str| LONG_TESTS.iter().position(|long| long == test);
    files.sort_by_key(|test| rank(test).unwrap_or(LONG_TESTS.len()));
    files
}

/// Returns test files of e2e whose name matches no part, because no run would include them.
pub(crate) fn misnamed(workspace: &Workspace) -> Vec<String> {
    tests(workspace)
        .filter(|(package, test)| Part::of(package, test).is_none())
        .map(|(package, test)| {
            format!(
                "{package}/tests/{test}.rs: belongs to no part of the tests, so nothing runs it; \
                 start its name with api_, kwok_, node_, artifact_, observe_, chart_, kairos_ or vm_"
            )
        })
        .collect()
}

/// Returns package and name of each integration test.
fn tests(workspace: &Workspace) -> impl Iterator<Item = (&str, &str)> {
    workspace.packages.iter().flat_map(|package| {
        let tests = package.integration_tests();
        tests.map(|test| (&*package.name, test))
    })
}
