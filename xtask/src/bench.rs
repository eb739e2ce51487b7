//! `cargo xtask bench`: builds the programs in release mode, and measures them.

#[path = "../../e2e/bench/arguments.rs"]
mod arguments;

use std::{fs, os::unix::process::CommandExt, process::Command, process::ExitCode};

use anyhow::anyhow;
use clap::ValueEnum;

use crate::{image, workspace::Workspace};

/// The packages to build and their binaries. One build compiles shared dependencies once.
const BINARIES: [(&str, &str); 6] = [
    ("e2e", "bench"),
    ("nodeop-controller", "nodeop-controller"),
    ("upgrade-controller", "upgrade-controller"),
    ("artifact-controller", "artifact-controller"),
    ("node-labeller", "node-labeller"),
    ("kubectl-kairos", "kubectl-kairos"),
];
/// The further binaries that the rows with a real node need.
const BINARIES_OF_REAL_NODES: [(&str, &str); 4] = [
    ("node-agent", "node-agent"),
    ("e2e", "e2e-server"),
    ("e2e", "stand-in-auroraboot"),
    ("artifact-controller", "artifact-worker"),
];

/// Measure what each feature costs, on a real control plane with simulated nodes.
///
/// The table shows what the controllers and the plugin read, their requests, CPU time and peak
/// memory, what etcd stores, and the growth from the first size to the last. Run it on an otherwise
/// idle machine. To measure other binaries, name their directory in `KAIROS_E2E_BIN_DIR`. The
/// command needs GNU time.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub(crate) struct Arguments {
    #[command(flatten)]
    bench: arguments::Arguments,
    /// A directory with auroraboot, which the row `builds` then uses instead of the stand-in.
    #[arg(long, value_name = "DIRECTORY")]
    kairos_tools: Option<String>,
}

pub(crate) fn run(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let bench = &arguments.bench;
    let needs_real_node = bench.rows.iter().any(|row| row.needs_real_node());
    let mut needed = BINARIES.to_vec();
    if needs_real_node {
        needed.extend(BINARIES_OF_REAL_NODES);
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
    if needs_real_node {
        // The harness takes the agent from there, because the one of a debug build is not static.
        fs::create_dir_all(binaries.join("static"))?;
        fs::copy(
            binaries.join("node-agent"),
            binaries.join("static/node-agent"),
        )?;
    }
    // Without `KAIROS_E2E_BIN_DIR`, the benchmark measures the binaries beside it.
    let error = Command::new(binaries.join("bench"))
        .args(bench.rows.iter().filter_map(name))
        .args(bench.sizes.iter().map(|size| format!("--sizes={size}")))
        .args(name(&bench.shape).map(|shape| format!("--shape={shape}")))
        .args(bench.window.map(|seconds| format!("--window={seconds}")))
        .args(bench.requests.then_some("--requests"))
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

fn name(value: &impl ValueEnum) -> Option<String> {
    Some(value.to_possible_value()?.get_name().to_owned())
}
