//! `cargo xtask tidy`: automates checks that a reviewer would have to make.

mod dependencies;
mod images;
mod purity;
mod removed_names;

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

use anyhow::Context;
use assets::Tool;

use crate::{
    docs, generate, links,
    output::{self, passes},
    suites,
    workspace::Workspace,
};

/// Directory of the workflows.
const WORKFLOWS: &str = ".github/workflows/";

/// Check layers, pure modules, versions of images, links, generated files, removed public names,
/// format, lints, shell scripts and workflows.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Leave out clippy and rustdoc, which take minutes, and shellcheck and actionlint, which must
    /// be downloaded.
    #[arg(long)]
    quick: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Outcome {
    passed: usize,
    failed: usize,
}

pub(crate) fn run(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let outcome = check(workspace, arguments)?;
    println!(
        "tidy: {} checks passed, {} failed",
        outcome.passed, outcome.failed
    );
    Ok(if outcome.failed == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Runs all checks, and prints what to fix.
fn check(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<Outcome> {
    let mut outcome = Outcome::default();
    let mut report = |name: &str, is_good: bool| {
        if is_good {
            outcome.passed += 1;
            if output::is_verbose() {
                assets::print(format!("tidy: {name}: ok"));
            }
        } else {
            outcome.failed += 1;
            assets::print(format!("tidy: {name}: see above what to fix"));
        }
    };
    let layers = dependencies::layers(workspace);
    report("layers", print(&dependencies::check(&layers)));
    report(
        "pure modules",
        print(&purity::check(&workspace.read(&["rs"])?)),
    );
    let files = workspace.read(&["md", "rs", "yaml", "yml"])?;
    report("versions of images", print(&images::check(&files)));
    let pages = workspace.read(&["md"])?;
    report("links", print(&links::check(&pages, &workspace.files()?)));
    report("table of contents", print(&docs::unlisted(&pages)));
    report("test files", print(&suites::unreachable_files(workspace)?));
    report("generated files", print(&stale(workspace)?));
    report("removed names", print(&removed_names::check(workspace)?));
    let format = workspace.cargo(["fmt", "--all", "--check"]);
    report("format", passes(format)?);
    if !arguments.quick {
        report("clippy", clippy(workspace)?);
        report("rustdoc", rustdoc(workspace)?);
        report("shellcheck", shellcheck(workspace)?);
        report("actionlint", actionlint(workspace)?);
    }
    Ok(outcome)
}

/// Prints findings. Returns `true` if there are none.
fn print(findings: &[String]) -> bool {
    for finding in findings {
        assets::print(finding);
    }
    findings.is_empty()
}

fn clippy(workspace: &Workspace) -> anyhow::Result<bool> {
    let mut clippy = workspace.cargo(["clippy", "--workspace", "--all-targets", "--quiet"]);
    clippy.args(["--", "-D", "warnings"]);
    assets::with_progress("checking everything with clippy", || passes(clippy))
}

fn rustdoc(workspace: &Workspace) -> anyhow::Result<bool> {
    let mut doc = workspace.cargo(["doc", "--workspace", "--no-deps", "--quiet", "--keep-going"]);
    // Enable the feature that tests use, so that cargo can reuse the dependencies that clippy
    // checked.
    doc.args(["--document-private-items", "--features", "tokio/test-util"])
        .env("RUSTDOCFLAGS", "-D warnings");
    assets::with_progress("building the API documentation", || passes(doc))
}

/// Returns the shellcheck of a fixed Debian release, because other versions report other findings.
fn shellcheck_binary() -> anyhow::Result<PathBuf> {
    assets::debian_binary("shellcheck", "shellcheck")
}

fn shellcheck(workspace: &Workspace) -> anyhow::Result<bool> {
    let mut posix = Vec::new();
    let mut bash = Vec::new();
    for path in workspace.files()? {
        let content = fs::read(workspace.root.join(&path))
            .with_context(|| format!("failed to read {path}"))?;
        // Scripts that Rust embeds have no shebang.
        let has_extension = Path::new(&path).extension().is_some_and(|end| end == "sh");
        if content.starts_with(b"#!/usr/bin/env bash") || content.starts_with(b"#!/bin/bash") {
            bash.push(path);
        } else if has_extension || content.starts_with(b"#!/bin/sh") {
            posix.push(path);
        }
    }
    let mut is_good = true;
    for (shell, scripts) in [("sh", posix), ("bash", bash)] {
        let mut shellcheck = Command::new(shellcheck_binary()?);
        shellcheck
            .current_dir(&workspace.root)
            .args(["--format=gcc", "--shell", shell])
            .args(&scripts);
        is_good &= scripts.is_empty() || passes(shellcheck)?;
    }
    Ok(is_good)
}

fn actionlint(workspace: &Workspace) -> anyhow::Result<bool> {
    let workflows = workspace
        .files()?
        .into_iter()
        .filter(|path| path.starts_with(WORKFLOWS));
    let mut actionlint = Command::new(assets::tool(Tool::Actionlint)?);
    actionlint
        .current_dir(&workspace.root)
        .args(["-oneline", "-shellcheck"])
        .arg(shellcheck_binary()?)
        .args(workflows);
    assets::with_progress("checking the workflows", || passes(actionlint))
}

fn stale(workspace: &Workspace) -> anyhow::Result<Vec<String>> {
    Ok(generate::stale(workspace)?
        .into_iter()
        .map(|path| {
            format!("{path}: is out of date; run `cargo xtask generate` and commit the result")
        })
        .collect())
}
