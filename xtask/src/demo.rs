//! `cargo xtask demo`: builds the demo and the binaries that it starts, and starts the demo.

use std::{
    fs,
    path::PathBuf,
    process::{Command, ExitCode, ExitStatus},
};

use anyhow::{Context, ensure};
use assets::{Tool, Visibility};

use crate::{
    agent, inputs, output,
    root::{Preparation, Root},
    workspace::{self, AGENT, PLUGIN, Workspace},
};

/// The binaries of every form of the demo.
const BINARIES: [&str; 5] = [
    "demo",
    "e2e-server",
    PLUGIN,
    "nodeop-controller",
    "upgrade-controller",
];
/// The binaries that only real nodes run.
const ON_NODES: [&str; 4] = [
    AGENT,
    "node-labeller",
    "node-labeller-detect",
    "stand-in-auroraboot",
];
/// The binaries of the last step. They compile during the upgrades, which mostly wait.
const FOR_BUILDS: [&str; 2] = ["artifact-controller", "artifact-worker"];
/// The additional binaries that the demo needs without root.
const API_SERVER: [Tool; 2] = [Tool::Etcd, Tool::KubeApiServer];

/// Start a cluster on this machine, and run the commands of the README there.
///
/// The cluster has a real API server and three real kubelets, one control-plane node and two
/// workers. Helm installs the controllers. A release breaks an application, so the upgrade stops
/// and rolls that node back. A fixed release reaches all nodes. Then the nodes run a command, and
/// one builds an OSArtifact.
///
/// The Kairos image and AuroraBoot are stand-ins. Real nodes need root, for which this command
/// asks. Without root, the demo shows only the preview and the upgrade, with scripted results.
///
/// Ctrl-C stops everything that the demo has started.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Only show the preview and the upgrade, with a stand-in for the kubelets.
    #[arg(long)]
    without_root: bool,
    /// Leave the cluster running until Ctrl-C, and print some commands to try there.
    #[arg(long, conflicts_with = "without_root")]
    keep: bool,
    /// Also save the upgrade as an animated SVG image. The README shows docs/demo.svg.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["without_root", "kairos_vm"])]
    record: Option<PathBuf>,
    /// Start a virtual machine that boots Kairos as the only node instead, and leave it running
    /// until Ctrl-C. Takes the real tools of Kairos from this directory or these images, like
    /// `cargo xtask test --kairos-tools`.
    #[arg(
        long,
        value_name = "DIRECTORY|IMAGES",
        conflicts_with_all = ["without_root", "keep"],
        value_parser = inputs::parse_kairos_tools
    )]
    kairos_vm: Option<String>,
    /// Run this released k3s binary on the virtual machine instead of a plain kubelet.
    #[arg(long, value_name = "FILE", requires = "kairos_vm", value_parser = inputs::parse_k3s)]
    k3s: Option<PathBuf>,
}

pub(crate) fn run(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    assets::requirements::check_for_clusters()?;
    if arguments.without_root {
        return without_root(workspace);
    }
    inputs::check_k3s_user(arguments.k3s.as_deref())?;
    let root = match Root::authorize() {
        Ok(root) => prepare(workspace, &root)?.map(|()| root),
        Err(reason) => Err(reason),
    };
    match root {
        Ok(root) => with_real_nodes(workspace, arguments, &root),
        Err(reason) if arguments.kairos_vm.is_some() || arguments.record.is_some() => Err(reason),
        Err(reason) => {
            println!("\n{reason:#}.\nContinuing with a stand-in for the kubelets.\n");
            without_root(workspace)
        }
    }
}

fn without_root(workspace: &Workspace) -> anyhow::Result<ExitCode> {
    assets::concurrently(
        || assets::get(&API_SERVER),
        || compile(workspace, &BINARIES),
    )?;
    run_to_end(
        workspace
            .binary("demo")
            .arg("without-root")
            .envs([elapsed_variable()]),
    )
}

/// Prepares real nodes while the binaries compile. The inner error says why this host cannot
/// run real nodes.
fn prepare(workspace: &Workspace, root: &Root) -> anyhow::Result<anyhow::Result<()>> {
    let tools = [
        &assets::CONTROL_PLANE[..],
        &assets::NODE,
        &[Tool::Kubectl, Tool::Helm],
    ]
    .concat();
    let mut host = Ok(());
    let get = || {
        host = root.prepare(Preparation::Host);
        if let Err(reason) = &host {
            // Shown at once, because the compiler takes minutes.
            assets::progress(format!("{reason:#}"));
            return Ok(());
        }
        assets::get(&tools)?;
        assets::buildah_files()?;
        root.prepare(Preparation::NodeFileSystem)
    };
    let binaries = [&BINARIES[..], &ON_NODES].concat();
    assets::concurrently(get, || compile(workspace, &binaries))?;
    Ok(host)
}

fn with_real_nodes(
    workspace: &Workspace,
    arguments: &Arguments,
    root: &Root,
) -> anyhow::Result<ExitCode> {
    agent::build(workspace)?;
    let mut environment = workspace.cluster_variables();
    environment.extend(
        arguments
            .kairos_vm
            .as_deref()
            .map(inputs::kairos_tools_variable),
    );
    if let Some(k3s) = &arguments.k3s {
        environment.extend(inputs::prepare_k3s(workspace, k3s)?);
    }
    environment.push(elapsed_variable());
    let mut demo = root.command(&workspace.binaries().join("demo"), &environment);
    if arguments.kairos_vm.is_some() {
        return run_beside_compiler(workspace, demo.arg("machine"));
    }
    demo.arg(if arguments.keep { "keep" } else { "all" });
    if let Some(path) = &arguments.record {
        // If the demo created the file, it would belong to root.
        fs::File::options()
            .append(true)
            .create(true)
            .open(path)
            .with_context(|| format!("failed to open {}", path.display()))?;
        demo.arg(std::path::absolute(path)?);
    }
    run_beside_compiler(workspace, &mut demo)
}

/// Runs the demo while [`FOR_BUILDS`] compile. It waits for a file lock before it uses them.
fn run_beside_compiler(workspace: &Workspace, demo: &mut Command) -> anyhow::Result<ExitCode> {
    let path = workspace.binaries().join("demo.lock");
    let failed = || format!("failed to lock {}", path.display());
    let lock = fs::File::create(&path).with_context(failed)?;
    lock.lock().with_context(failed)?;
    assets::set_progress(Visibility::Hidden);
    let compile_rest = move || {
        let _lock = lock;
        assets::lower_priority();
        compile(workspace, &FOR_BUILDS)
    };
    assets::concurrently(compile_rest, || run_to_end(demo))
}

/// Returns the variable that tells the demo how many seconds have passed before its start.
fn elapsed_variable() -> (&'static str, String) {
    let seconds = output::total_time().unwrap_or_default().as_secs();
    ("KAIROS_E2E_ELAPSED_SECONDS", seconds.to_string())
}

fn run_to_end(demo: &mut Command) -> anyhow::Result<ExitCode> {
    demo.status()
        .map(exit_code)
        .context("failed to start the demo")
}

fn exit_code(status: ExitStatus) -> ExitCode {
    if status.success() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn compile(workspace: &Workspace, binaries: &[&str]) -> anyhow::Result<()> {
    let cargo = workspace.build_binaries(binaries.iter().copied());
    ensure!(
        workspace::compile("compiling the demo", cargo)?,
        "failed to build the demo; see the compiler errors above"
    );
    Ok(())
}
