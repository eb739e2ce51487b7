//! `cargo xtask mutants`: mutation testing of the code that the safety guarantees depend on.

use std::{
    collections::BTreeSet,
    fs,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    path::Path,
    process::{Command, ExitCode, Stdio},
};

use anyhow::{Context, ensure};
use assets::Run as _;

use crate::workspace::Workspace;

/// The version of cargo-mutants to install.
const VERSION: &str = "27.1.0";
/// Exit codes of cargo-mutants after it has tested every mutant: all were caught, some were missed,
/// or some made the tests hang. <https://mutants.rs/exit-codes.html>
const COMPLETE: [i32; 3] = [0, 2, 3];

/// The configuration of cargo-mutants, which names the files.
const CONFIG: &str = ".cargo/mutants.toml";

/// The name of some tests, and the arguments with which cargo-mutants runs them.
type Pass = (&'static str, &'static [&'static str]);

const UNIT_TESTS: Pass = (
    "the unit tests",
    // The tests of the controller's reconciles also cover its library workload-rules.
    &[
        "--cargo-arg=--lib",
        "--cargo-arg=--package=nodeop-controller",
    ],
);
const MODEL: Pass = (
    "the model",
    // Select the package with `--cargo-arg`, because `--test-package` would not apply to the
    // baseline run without a mutant. A model that always fails would then seem to catch every
    // mutant.
    &[
        "--cargo-arg=--package=cluster-model",
        "--cargo-arg=--test=guarantees",
        // The model is compiled once, and then runs for each mutant.
        "--cargo-arg=--config=profile.dev.package.cluster-model.opt-level=1",
    ],
);

/// Check that tests notice bugs in the safety code and in the decisions about upgrades.
///
/// cargo-mutants changes one expression at a time in a copy of the files that .cargo/mutants.toml
/// names. The unit tests run first, and a sample of the model only for their survivors. A
/// mutant that was caught is not tested again until one of those files changes, so an interrupted
/// run resumes. Delete target/mutants/results to start over, for example after removing a test.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Run only this shard, counted from 0.
    #[arg(long)]
    shard: Option<u32>,
    /// Number of shards.
    #[arg(long, default_value_t = 8, requires = "shard")]
    shards: u32,
    /// Only list the mutants.
    #[arg(long)]
    list: bool,
}

pub(crate) fn run(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let binary = workspace.cargo_tool("cargo-mutants", VERSION, &[])?;
    let all = list(workspace, &binary, "0/1")?;
    let mutants = match arguments.shard {
        Some(shard) => list(workspace, &binary, &format!("{shard}/{}", arguments.shards))?,
        None => all.clone(),
    };
    ensure!(!mutants.is_empty(), "there are no mutants to test");
    if arguments.list {
        println!("{}", mutants.join("\n"));
        return Ok(ExitCode::SUCCESS);
    }

    let directory = workspace.target_directory.join("mutants");
    let source = directory.join("source");
    copy_source(workspace, &source)?;
    let output = directory.join("results").join(fingerprint(&source, &all)?);
    fs::create_dir_all(&output)?;
    let mut missed = mutants.clone();
    // A pass gets only the mutants that have survived so far, so the cheap one comes first.
    for (tests, pass_arguments) in [UNIT_TESTS, MODEL] {
        println!("running {tests} for up to {} mutants", missed.len());
        let status = Command::new(&binary)
            .current_dir(&source)
            .args(["mutants", "--config", CONFIG])
            .args(["--in-place", "--iterate", "--output"])
            .arg(&output)
            // Select the mutants by name. `--shard` would split only those that `--iterate` has not
            // skipped, so a resumed run would get a different shard.
            .args(
                missed
                    .iter()
                    .map(|name| format!("--re={}", exact_regex(name))),
            )
            .args(pass_arguments)
            .env("CARGO_TARGET_DIR", directory.join("build"))
            .envs([
                ("CARGO_INCREMENTAL", "1"),
                ("RUST_BACKTRACE", "0"),
                ("MODEL_FAIL_FAST", "1"),
                ("MODEL_LIMIT", "200"),
            ])
            .status()
            .with_context(|| format!("failed to start {}", binary.display()))?;
        ensure!(
            status.code().is_some_and(|code| COMPLETE.contains(&code)),
            "failed to run {tests}: cargo-mutants ended with {status}; see {}",
            output.display()
        );
        // A mutant counts as missed until a pass has another outcome for it.
        for outcome in ["caught", "unviable", "previously_caught", "timeout"] {
            let settled = outcomes(&output, outcome)?;
            missed.retain(|name| !settled.contains(name));
        }
        if missed.is_empty() {
            break;
        }
    }

    println!(
        "{} mutants: {} missed; the others fail a test, make it hang, or do not compile",
        mutants.len(),
        missed.len()
    );
    if missed.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    println!("for each of these, add a test, or exclude it with a reason in {CONFIG}:");
    println!("{}", missed.join("\n"));
    Ok(ExitCode::FAILURE)
}

/// Returns the mutants of a shard such as `0/8`, each as `path:line:column: change`.
fn list(workspace: &Workspace, binary: &Path, shard: &str) -> anyhow::Result<Vec<String>> {
    let text = Command::new(binary)
        .current_dir(&workspace.root)
        .args(["mutants", "--config", CONFIG])
        .args(["--list", "--colors=never", "--shard", shard])
        .stderr(Stdio::inherit())
        .read()
        .context("failed to list the mutants")?;
    Ok(text.lines().map(str::to_owned).collect())
}

/// Replaces `copy` with the files of the workspace. A run that is killed leaves its mutation there,
/// where nobody can commit it. Unlike the copy that cargo-mutants would make, it has a fixed path
/// and build directory, so dependencies are built once for all passes and shards.
fn copy_source(workspace: &Workspace, copy: &Path) -> anyhow::Result<()> {
    if copy.exists() {
        fs::remove_dir_all(copy).with_context(|| format!("failed to remove {}", copy.display()))?;
    }
    for file in workspace.files()? {
        let destination = copy.join(&file);
        fs::create_dir_all(destination.parent().unwrap_or(copy))?;
        fs::copy(workspace.root.join(&file), destination)
            .with_context(|| format!("failed to copy {file}"))?;
    }
    Ok(())
}

/// Returns a hash of the files that contain these mutants.
fn fingerprint(source: &Path, mutants: &[String]) -> anyhow::Result<String> {
    let files = mutants.iter().filter_map(|name| name.split(':').next());
    let mut hasher = DefaultHasher::new();
    for file in files.collect::<BTreeSet<_>>() {
        let content = fs::read(source.join(file));
        let content = content.with_context(|| format!("failed to read {file}"))?;
        content.hash(&mut hasher);
    }
    Ok(format!("{:016x}", hasher.finish()))
}

/// Returns a regular expression that matches only this text.
fn exact_regex(text: &str) -> String {
    let mut expression = String::from("^");
    for character in text.chars() {
        if r"\.+*?()|[]{}^$".contains(character) {
            expression.push('\\');
        }
        expression.push(character);
    }
    expression + "$"
}

/// Returns the mutants that had this outcome in the last pass.
fn outcomes(output: &Path, outcome: &str) -> anyhow::Result<Vec<String>> {
    let path = output.join(format!("mutants.out/{outcome}.txt"));
    let text =
        fs::read_to_string(&path).with_context(|| format!("failed to read {}", path.display()))?;
    Ok(text.lines().map(str::to_owned).collect())
}
