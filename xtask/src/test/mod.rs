//! `cargo xtask test`: runs the tests and prints their output, a table, and the line
//! `N passed, N failed`.

mod rbac;
mod report;
mod runner;

use std::{path::PathBuf, process::ExitCode, time::Instant};

use anyhow::ensure;
use assets::KairosTools;

use crate::{
    agent, deny, inputs,
    parts::{self, Part},
    root::{Preparation, Root},
    tidy,
    workspace::Workspace,
};

use rbac::Requests;
use report::{Counts, Report, Row};
use runner::Plan;

/// Run all tests with tidy and deny, or only the selected parts.
///
/// unit needs nothing. api and sim start an API server on loopback. nodes starts real kubelets in
/// namespaces of their own and needs root, for which this command asks.
/// CONTRIBUTING.md describes the parts.
#[derive(Debug, clap::Args)]
// A switch for each part is what users expect of a command line.
#[allow(clippy::struct_excessive_bools)]
#[command(group = clap::ArgGroup::new("machine")
    .args(["kairos_vm", "kairos_vm_watchdog"])
    .multiple(true))]
pub(crate) struct Arguments {
    /// Only tests without an API server, with simulated faults.
    #[arg(long)]
    unit: bool,
    /// Only tests with an API server and without nodes.
    #[arg(long)]
    api: bool,
    /// Only tests with simulated nodes.
    #[arg(long)]
    sim: bool,
    /// Only tests with real nodes (root).
    #[arg(long)]
    nodes: bool,
    /// Only builds of OSArtifacts on a real node (root).
    #[arg(long)]
    artifact: bool,
    /// Only metrics, dashboards and alerts, with a real Prometheus.
    #[arg(long)]
    observe: bool,
    /// Only the Helm chart and kustomize, with an API server.
    #[arg(long)]
    chart: bool,
    /// Only a build with the real binaries of Kairos on a real node (root). Takes half an hour and
    /// never runs by default.
    #[arg(long, requires = "kairos_tools")]
    kairos: bool,
    /// Only upgrades of a virtual machine that boots Kairos (root). Takes up to an hour without
    /// hardware virtualization, and never runs by default.
    #[arg(long, requires = "kairos_tools")]
    kairos_vm: bool,
    /// Only upgrades of such a machine to images that do not join the cluster, which trigger an
    /// automatic fallback (root). Takes up to two hours, and never runs by default.
    #[arg(long, requires = "kairos_tools")]
    kairos_vm_watchdog: bool,
    /// Only upgrades of a virtual machine with Trusted Boot (root). Takes about an hour without
    /// hardware virtualization, and never runs by default.
    #[arg(long, requires = "kairos_tools")]
    kairos_vm_trusted_boot: bool,
    /// Fail if a default part cannot run on this machine, instead of reporting it as not run.
    #[arg(long)]
    strict: bool,
    /// Build and use this Kubernetes version instead of the pinned one, for example v1.33.5, or
    /// v1.33.x for the newest 1.33 (with --api or --sim).
    #[arg(long, value_name = "VERSION")]
    kubernetes: Option<String>,
    /// Test with real Kairos binaries instead of stand-ins.
    ///
    /// Either a directory with kairos-agent (or the multi-call binary kairos), kairos-init and
    /// auroraboot, each plain or as NAME.zst, or a comma-separated list of images with tags. Tests
    /// whose binary is missing are reported as not run.
    #[arg(long, value_name = "DIRECTORY|IMAGES", value_parser = inputs::parse_kairos_tools)]
    kairos_tools: Option<String>,
    /// Run this released k3s binary on the virtual machine instead of a plain kubelet.
    #[arg(long, value_name = "FILE", requires = "machine", value_parser = inputs::parse_k3s)]
    k3s: Option<PathBuf>,
}

impl Arguments {
    fn parts(&self) -> Vec<Part> {
        let switches = [
            (self.unit, Part::Unit),
            (self.api, Part::Api),
            (self.sim, Part::Sim),
            (self.nodes, Part::Nodes),
            (self.artifact, Part::Artifact),
            (self.observe, Part::Observe),
            (self.chart, Part::Chart),
            (self.kairos, Part::Kairos),
            (self.kairos_vm, Part::KairosVm),
            (self.kairos_vm_watchdog, Part::KairosVmWatchdog),
            (self.kairos_vm_trusted_boot, Part::KairosVmTrustedBoot),
        ];
        let selected = switches.into_iter().filter(|(is_on, _)| *is_on);
        selected.map(|(_, part)| part).collect()
    }

    /// Returns the environment variables of the tests.
    fn environment(&self, workspace: &Workspace) -> Vec<(&'static str, String)> {
        let mut environment = vec![workspace.binaries_variable()];
        // The Kubernetes binaries spend a fifth of their time on garbage collection. This setting
        // cuts that time to a quarter, at the cost of more memory.
        environment.push(("GOGC", "400".to_owned()));
        // Only the nightly run uses new random input: a change must not fail because of an
        // unrelated bug.
        if std::env::var_os("PROPTEST_RNG_SEED").is_none() {
            environment.push(("PROPTEST_RNG_SEED", "1".to_owned()));
        }
        if let Some(version) = &self.kubernetes {
            environment.push(("KAIROS_E2E_KUBERNETES", version.clone()));
        }
        match &self.kairos_tools {
            Some(source) => environment.push(inputs::kairos_tools_variable(source)),
            None => {
                println!("without --kairos-tools, tests use stand-ins for the Kairos binaries");
            }
        }
        environment
    }
}

pub(crate) fn run(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let named = arguments.parts();
    let all = named.is_empty();
    let has_its_own_kubernetes = |part: &Part| !matches!(part, Part::Api | Part::Sim);
    ensure!(
        arguments.kubernetes.is_none() || !all && !named.iter().any(has_its_own_kubernetes),
        "--kubernetes works only with --api and --sim: add one of them"
    );
    inputs::check_k3s_user(arguments.k3s.as_deref())?;
    let mut selected = if all { Part::DEFAULT.into() } else { named };
    let mut report = Report::default();
    // Unit tests alone need nothing else, and do not fail if another part does not compile.
    let only_unit = selected == [Part::Unit];
    if !only_unit {
        assets::check_requirements(&assets::OTHERS)?;
    }

    let needs_root = selected.iter().any(|part| part.needs_real_nodes());
    let root = match needs_root.then(Root::obtain).transpose() {
        Ok(root) => root,
        Err(reason) => {
            let what = format!("the tests with real nodes: {reason:#}");
            if !all || arguments.strict {
                report.required_but_not_run.push(what);
                return Ok(report.print());
            }
            println!("continuing without {what}");
            report.not_run.push(what);
            selected.retain(|part| !part.needs_real_nodes());
            None
        }
    };

    if !only_unit {
        let get = || {
            if all {
                report_and_continue(get_assets(root.as_ref()));
            }
            Ok(())
        };
        let compiles = assets::concurrently(get, || {
            if all {
                report.checks.extend(lint(workspace)?);
            }
            let build = build(workspace, &selected)?;
            let compiles = build.is_good();
            report.checks.push(build);
            Ok(compiles)
        })?;
        if !compiles {
            return Ok(report.print());
        }
    }

    let requests = Requests::create()?;
    let mut plan = plan(workspace, arguments, &selected, root.as_ref())?;
    plan.environment.push(requests.variable());
    report.tests = runner::run_files(workspace, &plan)?;
    let all_passed = all && root.is_some() && report.tests.iter().all(Row::is_good);
    report.checks.extend(requests.row(workspace, all_passed)?);
    report.not_run.extend(plan.skipped.iter().map(|opt_in| {
        let parts::OptIn { binary, file, .. } = opt_in;
        format!("opt-in tests in {file} with the real {binary}; supply it with --kairos-tools")
    }));
    Ok(report.print())
}

/// Decides which files and tests run.
fn plan<'a>(
    workspace: &'a Workspace,
    arguments: &Arguments,
    selected: &[Part],
    root: Option<&'a Root>,
) -> anyhow::Result<Plan<'a>> {
    let mut environment = arguments.environment(workspace);
    if let Some(k3s) = &arguments.k3s {
        environment.extend(inputs::prepare_k3s(workspace, k3s)?);
    }
    let mut files = parts::files(workspace, selected);
    let tools = arguments.kairos_tools.as_deref().map(KairosTools::parse);
    let (supplied, skipped): (Vec<_>, Vec<_>) = parts::OPT_IN
        .iter()
        .filter(|opt_in| files.contains(&opt_in.file))
        .partition(|opt_in| {
            tools
                .as_ref()
                .is_some_and(|tools| tools.provides(opt_in.binary))
        });
    if supplied.is_empty() {
        files.retain(|file| *file != parts::KAIROS_NODE);
    }
    Ok(Plan {
        files,
        skipped,
        environment,
        root,
    })
}

/// Fetches everything that the default parts use, so that no test waits for it.
fn get_assets(root: Option<&Root>) -> anyhow::Result<()> {
    let Some(root) = root else {
        return assets::get_cluster_binaries();
    };
    assets::concurrently(
        || root.prepare(Preparation::AllFileSystems),
        || {
            assets::get_cluster_binaries()?;
            assets::get_node_binaries()
        },
    )
}

fn lint(workspace: &Workspace) -> anyhow::Result<[Row; 2]> {
    let start = Instant::now();
    let tidy = tidy::check(workspace, &tidy::Arguments::default())?;
    let counts = Counts::new(tidy.passed, tidy.failed);
    let tidy = Row::ran("tidy", counts, start.elapsed());
    let start = Instant::now();
    let counts = Counts::single(deny::check(workspace, &deny::Arguments::default())?);
    Ok([tidy, Row::ran("deny", counts, start.elapsed())])
}

/// Builds everything before the tests start, because they have deadlines.
fn build(workspace: &Workspace, selected: &[Part]) -> anyhow::Result<Row> {
    let start = Instant::now();
    let compiles = runner::build(workspace)?;
    if compiles && selected.iter().any(|part| part.reboots()) {
        report_and_continue(agent::build(workspace));
    }
    Ok(Row::ran("build", Counts::single(compiles), start.elapsed()))
}

/// Prints an error that affects only some tests.
fn report_and_continue(result: anyhow::Result<()>) {
    if let Err(error) = result {
        println!("{error:#}; the tests that need this will fail");
    }
}
