//! `cargo xtask demo`: builds the demo and the programs that it starts, and starts the demo.

use std::{os::unix::process::CommandExt, path::PathBuf, process::ExitCode};

use anyhow::{anyhow, ensure};
use assets::{Tool, root_file_system};

use crate::{
    agent, inputs,
    workspace::{PLUGIN, Workspace, compile},
};

/// The demo, and the programs of ours that it starts first.
const PROGRAMS: [&str; 7] = [
    "demo",
    "e2e-server",
    PLUGIN,
    "nodeop-controller",
    "upgrade-controller",
    "node-labeller",
    "node-labeller-detect",
];
/// The programs of its last step, which it builds while it shows the others.
const LAST_STEP: [&str; 3] = [
    "artifact-controller",
    "artifact-worker",
    "stand-in-auroraboot",
];
/// The other programs that the preview needs.
const PREVIEW_TOOLS: [Tool; 2] = [Tool::Etcd, Tool::KubeApiServer];

/// Start a cluster on this machine, and run the commands of the README there.
///
/// The cluster has a real API server and four real kubelets, one control-plane node and three
/// workers. The controllers run as Pods. An upgrade reboots the first nodes, and stops when the new
/// system does not boot on one of them. Then the nodes run a command, and one builds an OSArtifact.
/// The Kairos image and AuroraBoot are stand-ins. Without root, the demo shows only the preview of
/// an upgrade.
///
/// Ctrl-C ends everything that the demo has started.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Only show the preview of an upgrade, on nodes that are only objects.
    #[arg(long)]
    preview: bool,
    /// Leave the cluster running until Ctrl-C, and print how to use it.
    #[arg(long, conflicts_with = "preview")]
    keep: bool,
    /// Start a virtual machine that boots Kairos as the only node instead, and leave it running
    /// until Ctrl-C. Takes the real tools of Kairos from this folder or these images, like
    /// `cargo xtask test --kairos-tools`.
    #[arg(
        long,
        value_name = "DIRECTORY|IMAGES",
        conflicts_with_all = ["preview", "keep"],
        value_parser = inputs::parse_kairos_tools
    )]
    kairos_vm: Option<String>,
    /// Run this released k3s binary on the virtual machine instead of a plain kubelet.
    #[arg(long, value_name = "FILE", requires = "kairos_vm", value_parser = inputs::parse_k3s)]
    k3s: Option<PathBuf>,
}

pub(crate) fn run(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let mut only_preview = arguments.preview;
    if !only_preview && let Err(reason) = assets::real_nodes_possible() {
        println!("{reason:#}\ncontinuing with the preview of an upgrade");
        only_preview = true;
    }
    let tools = if only_preview {
        PREVIEW_TOOLS.to_vec()
    } else {
        [&assets::CONTROL_PLANE[..], &assets::NODE, &[Tool::Kubectl]].concat()
    };
    assets::check_requirements(&tools)?;
    let get = || {
        assets::get(&tools)?;
        if !only_preview {
            root_file_system::folder(&assets::cache_folder()?)?;
        }
        Ok(())
    };
    assets::meanwhile(get, || {
        compile_demo(workspace)?;
        if !only_preview {
            agent::build(workspace)?;
        }
        Ok(())
    })?;
    let what = match arguments {
        _ if only_preview => "preview",
        Arguments {
            kairos_vm: Some(_), ..
        } => "machine",
        Arguments { keep: true, .. } => "keep",
        _ => "all",
    };
    // Replaces this process, so that Ctrl-C and the exit code belong to the demo.
    let mut demo = workspace.program("demo");
    if let Some(source) = &arguments.kairos_vm {
        demo.envs([inputs::kairos_tools_variable(source)]);
    }
    if let Some(k3s) = &arguments.k3s {
        demo.envs(inputs::prepare_k3s(workspace, k3s)?);
    }
    let last_step = workspace.build_programs(LAST_STEP);
    demo.arg(what).arg(last_step.get_program());
    let error = demo.args(last_step.get_args()).arg("--quiet").exec();
    Err(anyhow!(error).context("failed to start the demo"))
}

fn compile_demo(workspace: &Workspace) -> anyhow::Result<()> {
    let cargo = workspace.build_programs(PROGRAMS);
    ensure!(
        compile("compiling the demo", 160, cargo)?,
        "failed to build the demo; rustc says why above"
    );
    Ok(())
}
