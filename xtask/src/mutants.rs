//! `cargo xtask mutants`: mutation testing of the code that the safety guarantees depend on.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

use anyhow::{Context, ensure};

use crate::workspace::{Workspace, cargo_home};

/// The version of cargo-mutants to install.
const VERSION: &str = "27.1.0";
/// Exit codes of cargo-mutants after it has tested every mutant: all were caught, some were missed,
/// or some made the tests hang. <https://mutants.rs/exit-codes.html>
const COMPLETE: [i32; 3] = [0, 2, 3];
/// Number of scenarios that the simulation runs for a mutant, unless one of them fails first.
const SCENARIOS: &str = "600";

/// Check that tests notice bugs in the precondition check, node selection, cordons and timeouts.
///
/// cargo-mutants changes one expression at a time in the files that .cargo/mutants.toml names, and
/// runs the unit tests and a sample of the simulation. This takes hours. Results are kept per shard
/// in target/mutants, so an interrupted run resumes; delete that directory to start over.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Run only this shard, counted from 0.
    #[arg(long)]
    shard: Option<u32>,
    /// Number of shards.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..))]
    shards: u32,
    /// Only list the mutants.
    #[arg(long)]
    list: bool,
}

pub(crate) fn run(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let program = install(workspace)?;
    let mutants = || {
        let mut command = Command::new(&program);
        command.current_dir(&workspace.root).arg("mutants");
        command
    };
    if arguments.list {
        let status = mutants().arg("--list").status()?;
        ensure!(status.success(), "failed to list the mutants");
        return Ok(ExitCode::SUCCESS);
    }
    let shards = arguments.shards;
    let selected = arguments.shard.map_or(0..shards, |shard| shard..shard + 1);
    let (mut caught, mut missed) = (0, Vec::new());
    for shard in selected {
        // Results of another revision say nothing about this one.
        let name = format!("mutants/{}/{shard}-of-{shards}", workspace.revision()?);
        let output = workspace.target_directory.join(name);
        let marker = output.join("complete");
        if !marker.exists() {
            fs::create_dir_all(&output)?;
            let status = mutants()
                .args(["--shard", &format!("{shard}/{shards}"), "--output"])
                .arg(&output)
                .envs([
                    ("SIMULATION_FAIL_FAST", "1"),
                    ("SIMULATION_LIMIT", SCENARIOS),
                ])
                .status()
                .with_context(|| format!("failed to start {}", program.display()))?;
            ensure!(
                status.code().is_some_and(|code| COMPLETE.contains(&code)),
                "failed to test shard {shard}: cargo-mutants ended with {status}; see {}",
                output.display()
            );
            fs::write(marker, "")?;
        }
        caught += outcomes(&output, "caught")?.len() + outcomes(&output, "timeout")?.len();
        missed.extend(outcomes(&output, "missed")?);
    }
    for mutant in &missed {
        println!("missed: {mutant}");
    }
    println!("{caught} mutants caught, {} missed", missed.len());
    if missed.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    println!("for each, add a test, or exclude it with a reason in .cargo/mutants.toml");
    Ok(ExitCode::FAILURE)
}

/// Returns the mutants of one shard that had this outcome.
fn outcomes(output: &Path, outcome: &str) -> anyhow::Result<Vec<String>> {
    let path = output.join(format!("mutants.out/{outcome}.txt"));
    let text =
        fs::read_to_string(&path).with_context(|| format!("failed to read {}", path.display()))?;
    Ok(text.lines().map(str::to_owned).collect())
}

/// Returns the path of cargo-mutants, which is built once below cargo's directory.
fn install(workspace: &Workspace) -> anyhow::Result<PathBuf> {
    let root = cargo_home()?.join(format!("tools/cargo-mutants-{VERSION}"));
    let program = root.join("bin/cargo-mutants");
    if !program.is_file() {
        let mut install = workspace.cargo(["install", "cargo-mutants", "--locked", "--debug"]);
        install
            .args(["--quiet", "--version", VERSION, "--root"])
            .arg(&root)
            .env("CARGO_TARGET_DIR", workspace.target_directory.join("tools"));
        let status =
            assets::with_progress("building cargo-mutants, once", 120, || install.status())
                .context("failed to start `cargo install`")?;
        ensure!(status.success(), "failed to build cargo-mutants {VERSION}");
    }
    Ok(program)
}
