//! `cargo xtask bench`: builds the controller in release mode, and measures it.

use std::{os::unix::process::CommandExt, process::Command, process::ExitCode};

use anyhow::anyhow;

use crate::{image, workspace::Workspace};

/// The packages to build and their binaries. One build compiles shared dependencies once.
const BINARIES: [(&str, &str); 2] = [("e2e", "bench"), ("nodeop-controller", "nodeop-controller")];
/// The scenario that runs on a real node, and the further binaries that it needs.
const BUILDS: &str = "builds";
const BINARIES_OF_BUILDS: [(&str, &str); 4] = [
    ("e2e", "e2e-server"),
    ("e2e", "stand-in-auroraboot"),
    ("artifact-controller", "artifact-controller"),
    ("artifact-controller", "artifact-worker"),
];

/// Measure the nodeop-controller on simulated nodes, or builds on a real one.
///
/// The control plane is real. Times are compared with the same steps by bare requests in the same
/// run, so run it on an otherwise idle machine. Request counts include Events.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The scenarios to run. Default: all except builds.
    ///
    /// command: a plain command on all nodes. rolling: 8 of 200 nodes drained and rebooted one by
    /// one. blocked-drain: 20 drains that a PodDisruptionBudget blocks. min-ready: one node that
    /// waits out its minimum time in the Ready state. workloads: one rebooted node that waits for
    /// ten workloads. replacements: one drained node whose ten Pods do not start on a rebooted one.
    /// builds: the time and disk space of three OSArtifacts and the time of each step, as the
    /// median of five runs. It needs root.
    #[arg(value_parser = [
        "command", "rolling", "blocked-drain", "min-ready", "workloads", "replacements", BUILDS,
    ])]
    scenarios: Vec<String>,
    /// Number of nodes in the scenario `command`.
    #[arg(long, default_value_t = 500)]
    nodes: u32,
    /// Maximum number of its nodes in progress at once; 0 means all.
    #[arg(long, default_value_t = 0)]
    concurrency: u32,
    /// A directory with auroraboot, which the scenario `builds` then uses instead of the stand-in.
    #[arg(long, value_name = "DIRECTORY")]
    kairos_tools: Option<String>,
}

pub(crate) fn run(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let mut needed = BINARIES.to_vec();
    if arguments.scenarios.iter().any(|name| name == BUILDS) {
        needed.extend(BINARIES_OF_BUILDS);
    }
    let selection = needed
        .iter()
        .flat_map(|(package, binary)| ["--package", *package, "--bin", *binary]);
    let binaries = image::released_binaries(
        workspace,
        image::Platform::native()?,
        image::Linking::Static,
        env!("CARGO_PKG_VERSION"),
        selection,
    )?;
    let error = Command::new(binaries.join("bench"))
        .args(&arguments.scenarios)
        .arg(format!("--nodes={}", arguments.nodes))
        .arg(format!("--concurrency={}", arguments.concurrency))
        .env("KAIROS_E2E_BIN_DIR", &binaries)
        .envs(
            arguments
                .kairos_tools
                .iter()
                .map(|directory| (assets::KAIROS_TOOLS_VARIABLE, directory)),
        )
        // Replaces this process, so that Ctrl-C and the exit code belong to the measurement.
        .exec();
    Err(anyhow!(error).context("failed to start the measurement"))
}
