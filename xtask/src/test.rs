//! `cargo xtask test`: runs the tests, and prints the output of those that fail, a table, and the
//! line `N passed, N failed`.
//!
//! A run has two stages. The first does all the compiling, and runs the tests that need neither a
//! cluster nor optimization as soon as they are built, so that the first results come early. The
//! second runs the others, most of which have deadlines and must not compete with a compiler.

mod binaries;
mod gate;
mod rbac;
mod report;
mod runner;
mod schedule;

use std::{path::PathBuf, process::ExitCode, time::Instant};

use anyhow::{bail, ensure};
use assets::{K0S, KairosTools, requirements};

use crate::{
    agent, inputs,
    root::{Preparation, Root},
    suites::{self, Suite, TestFile},
    workspace::Workspace,
};

use binaries::Binary;
use rbac::Requests;
use report::Report;
use runner::Plan;

/// Run all tests, or only some suites.
///
/// See docs/contributing/testing.md. This command asks before it runs anything as root.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The suites to run. Default: all except vm.
    #[arg(value_name = "SUITE", requires_if("vm", "kairos_tools"))]
    suites: Vec<Suite>,
    /// Run only this test file of these suites, such as `node_reboot`. Some slow files, such as
    /// `kairos_build`, run only if they are named here.
    #[arg(long, value_name = "FILE", requires = "suites")]
    only: Vec<String>,
    /// Leave out the suite unit, because `cargo test` has already run it.
    #[arg(long, conflicts_with = "suites")]
    skip_unit: bool,
    /// Of the tests with a cluster, run only the few that belong to `.ci/run`, and name the rest.
    #[arg(long, conflicts_with = "suites")]
    gate: bool,
    /// Fail if a suite or a file cannot run on this machine, instead of reporting it as not run.
    #[arg(long)]
    strict: bool,
    /// Build and use this Kubernetes version instead of the pinned one, for example v1.33.5, or
    /// v1.33.x for the newest 1.33.
    #[arg(long, value_name = "VERSION", requires = "suites")]
    kubernetes: Option<String>,
    /// Test with real Kairos binaries instead of stand-ins.
    ///
    /// Either a directory with kairos-agent (or the multi-call binary kairos), kairos-init and
    /// auroraboot, each plain or as NAME.zst, or a comma-separated list of images with tags. Tests
    /// whose binary is missing are reported as not run.
    #[arg(long, value_name = "DIRECTORY|IMAGES", value_parser = inputs::parse_kairos_tools)]
    kairos_tools: Option<String>,
    /// Run this released k3s binary on the virtual machine instead of a plain kubelet.
    #[arg(long, value_name = "FILE", requires = "suites", value_parser = inputs::parse_k3s)]
    k3s: Option<PathBuf>,
    /// Run this k0s binary on the virtual machine, and on the three nodes of `node_control_plane`.
    #[arg(
        long,
        value_name = "FILE",
        requires = "suites",
        conflicts_with_all = ["k3s", "kubernetes"],
        value_parser = inputs::parse_k0s
    )]
    k0s: Option<PathBuf>,
}

impl Arguments {
    /// Returns the environment variables of the tests.
    fn environment(&self, workspace: &Workspace) -> Vec<(&'static str, String)> {
        let mut environment = workspace.cluster_variables();
        if let Some(version) = &self.kubernetes {
            environment.push(("KAIROS_E2E_KUBERNETES", version.clone()));
        }
        if let Some(binary) = &self.k0s {
            environment.push((K0S.variable, binary.display().to_string()));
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
    let named = arguments.suites.clone();
    let all = named.is_empty();
    let has_vm = named.contains(&Suite::Vm);
    ensure!(
        arguments.kubernetes.is_none() || !has_vm,
        "--kubernetes does not work with the suite vm"
    );
    ensure!(
        arguments.k3s.is_none() || has_vm,
        "--k3s works only with the suite vm"
    );
    ensure!(
        arguments.k0s.is_none() || named.iter().any(|suite| suite.needs_real_nodes()),
        "--k0s works only with the suites nodes and vm"
    );
    let known = suites::files(workspace, &named, &arguments.only);
    if let Some(file) = arguments
        .only
        .iter()
        .find(|name| known.iter().all(|file| file.name != name.as_str()))
    {
        bail!("these suites have no test file {file}");
    }
    inputs::check_k3s_user(arguments.k3s.as_deref())?;
    let mut selected = if all { Suite::DEFAULT.into() } else { named };
    if arguments.skip_unit {
        selected.retain(|suite| *suite != Suite::Unit);
    }
    let mut report = Report::default();
    requirements::check_platform()?;
    let (root, skipped) = keep_possible(&mut selected);
    if !skipped.is_empty() && (!all || arguments.strict) {
        report.required_but_not_run = skipped;
        return Ok(report.print());
    }
    for what in &skipped {
        println!("continuing without {what}");
    }
    report.not_run = skipped;

    let requests = Requests::create()?;
    let mut plan = plan(workspace, arguments, &selected, root.as_ref())?;
    plan.environment.push(requests.variable());
    let skipped = keep_files_with_tools(&mut plan.files);
    if arguments.strict || !arguments.only.is_empty() {
        report.required_but_not_run.extend(skipped);
    } else {
        report.not_run.extend(skipped);
    }
    let gets_assets = all || arguments.strict;
    run_stages(workspace, &plan, gets_assets, &mut report)?;
    let all_passed = all && !arguments.gate && root.is_some() && report.is_good();
    report.checks.extend(requests.row(workspace, all_passed)?);
    report.not_run.extend(plan.skipped.iter().map(|opt_in| {
        let suites::OptIn { binary, file, .. } = opt_in;
        format!("opt-in tests in {file} with the real {binary}; supply it with --kairos-tools")
    }));
    if arguments.gate {
        report.not_run.extend(gate::left_out(workspace));
    }
    Ok(report.print())
}

/// Removes the suites that this machine cannot run. Returns root if a remaining suite needs it, and
/// what was removed and why.
fn keep_possible(selected: &mut Vec<Suite>) -> (Option<Root>, Vec<String>) {
    let mut skipped = Vec::new();
    let mut require = |needs: fn(Suite) -> bool, check: &mut dyn FnMut() -> anyhow::Result<()>| {
        if selected.iter().copied().any(needs)
            && let Err(reason) = check()
        {
            let names: Vec<String> = selected
                .extract_if(.., |suite| needs(*suite))
                .map(Suite::name)
                .collect();
            skipped.push(format!("the tests of {}: {reason:#}", names.join(", ")));
        }
    };
    require(Suite::needs_cluster, &mut || {
        ensure!(assets::has_apt(), "they need apt, so Debian or Ubuntu");
        requirements::check_for_clusters()
    });
    let mut root = None;
    require(Suite::needs_real_nodes, &mut || {
        root = Some(Root::obtain()?);
        Ok(())
    });
    // Only now, because root installs them.
    require(Suite::needs_cluster, &mut || {
        requirements::check(&requirements::TESTS)
    });
    (root, skipped)
}

/// Removes the test files that start a binary which is missing. Returns what was removed and why.
fn keep_files_with_tools(files: &mut Vec<TestFile>) -> Vec<String> {
    let mut skipped = Vec::new();
    for (file, requirement) in suites::REQUIREMENTS {
        if files.iter().any(|selected| selected.name == file)
            && let Err(reason) = requirements::check(&[requirement])
        {
            files.retain(|other| other.name != file);
            skipped.push(format!("the test file {file}: {reason:#}"));
        }
    }
    skipped
}

/// Decides which files and tests run.
fn plan<'a>(
    workspace: &'a Workspace,
    arguments: &Arguments,
    selected: &[Suite],
    root: Option<&'a Root>,
) -> anyhow::Result<Plan<'a>> {
    let mut environment = arguments.environment(workspace);
    if let Some(k3s) = &arguments.k3s {
        environment.extend(inputs::prepare_k3s(workspace, k3s)?);
    }
    let mut files = suites::files(workspace, selected, &arguments.only);
    if arguments.gate {
        files.retain(|file| gate::has_file(*file));
    }
    let tools = arguments.kairos_tools.as_deref().map(KairosTools::parse);
    let (supplied, skipped): (Vec<_>, Vec<_>) = suites::OPT_IN
        .iter()
        .filter(|opt_in| files.iter().any(|file| file.name == opt_in.file))
        .partition(|opt_in| {
            tools
                .as_ref()
                .is_some_and(|tools| tools.provides(opt_in.binary))
        });
    if supplied.is_empty() {
        files.retain(|file| file.name != suites::KAIROS_NODE);
    }
    Ok(Plan {
        files,
        is_gate: arguments.gate,
        skipped,
        environment,
        root,
    })
}

/// Runs the two stages that the module's documentation describes. Without `gets_assets`, each test
/// fetches only what it uses.
fn run_stages(
    workspace: &Workspace,
    plan: &Plan,
    gets_assets: bool,
    report: &mut Report,
) -> anyhow::Result<()> {
    let mut conda_client = Ok(());
    let get = || {
        if plan.select(Suite::needs_cluster).is_empty() {
            return Ok(());
        }
        // The unit tests do not need any of this.
        assets::lower_priority();
        conda_client = assets::ensure_conda_client();
        if gets_assets && conda_client.is_ok() {
            report_and_continue(get_assets(plan.root));
        }
        Ok(())
    };
    let compiled = assets::concurrently(get, || run_first_stage(workspace, plan, report))?;
    if let Some(binaries) = compiled {
        let mut files = plan.files.clone();
        files.retain(|file| !runs_first(*file));
        if let Err(reason) = conda_client {
            files.retain(|file| !file.suite.needs_cluster());
            let skipped = format!("the tests that need a cluster: {reason:#}");
            report.required_but_not_run.push(skipped);
        }
        let rows = runner::run_files(workspace, plan, &files, &binaries)?;
        report.tests.extend(rows);
    }
    Ok(())
}

/// Returns `true` if the file belongs to the first stage.
fn runs_first(file: TestFile) -> bool {
    !file.suite.needs_cluster() && !file.is_optimized()
}

/// Builds the files of the first stage, and runs them while the others compile. Returns the
/// binaries of those others, or `None` if a file does not compile.
fn run_first_stage(
    workspace: &Workspace,
    plan: &Plan,
    report: &mut Report,
) -> anyhow::Result<Option<Vec<Binary>>> {
    let start = Instant::now();
    let (first, second): (Vec<TestFile>, Vec<TestFile>) =
        plan.files.iter().partition(|file| runs_first(**file));
    let Some(binaries) = binaries::build(workspace, &first)? else {
        report.add_check("build", false, start.elapsed());
        return Ok(None);
    };
    let run = || {
        report.tests = runner::run_files(workspace, plan, &first, &binaries)?;
        Ok(())
    };
    let (built, elapsed) = assets::concurrently(run, || {
        Ok((build_second_stage(workspace, &second)?, start.elapsed()))
    })?;
    report.add_check("build", built.is_some(), elapsed);
    Ok(built)
}

fn build_second_stage(
    workspace: &Workspace,
    files: &[TestFile],
) -> anyhow::Result<Option<Vec<Binary>>> {
    let (model, e2e): (Vec<TestFile>, Vec<TestFile>) =
        files.iter().partition(|file| file.is_optimized());
    let Some(binaries) = binaries::build_e2e(workspace, &e2e)? else {
        return Ok(None);
    };
    if e2e.iter().any(|file| file.suite.needs_real_nodes()) {
        report_and_continue(agent::build(workspace));
    }
    Ok(binaries::build_model(workspace, &model)?.map(|model| [binaries, model].concat()))
}

/// Fetches everything that the default suites use, so that no test waits for it.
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

/// Prints an error that affects only some tests.
fn report_and_continue(result: anyhow::Result<()>) {
    if let Err(error) = result {
        assets::print(format!("{error:#}; the tests that need this will fail"));
    }
}
