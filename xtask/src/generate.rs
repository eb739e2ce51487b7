//! `cargo xtask generate`: all generated files of the repository, as one list of paths and
//! contents. Writing and checking use the same list, so every written file is also checked.

use std::{collections::BTreeSet, fs, process::ExitCode};

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use crate::workspace::Workspace;
use output::{Generated, printed_by};

#[cfg(test)]
mod alerts;
mod chart;
pub(crate) mod names;
mod output;
mod reference;
mod values;

/// The CRDs for kustomize.
const CRDS: &str = "deploy/crds";
/// Directories that contain only generated files. Any other file in them is stale.
const GENERATED_DIRECTORIES: [&str; 1] = [chart::CRDS];
/// Maximum size of a CRD, in bytes. Client-side `kubectl apply` stores it as
/// compact JSON, about half as large, in an annotation, and annotations have at most 256 KiB.
const MAX_CRD_BYTES: usize = 240 * 1024;

/// Write the generated files: CRDs, README of the chart, kustomize components rendered from the
/// chart, the tables of fields in the reference pages, and the list of public names.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Write nothing, and fail if a file is out of date.
    #[arg(long)]
    check: bool,
}

pub(crate) fn run(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let mut files = files(workspace)?;
    files.extend(chart::components(workspace)?);
    let stale = differing(workspace, &files)?;
    if arguments.check {
        for path in &stale {
            println!("{path}: is out of date; run `cargo xtask generate` and commit the result");
        }
        return Ok(if stale.is_empty() {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        });
    }
    for path in &stale {
        let absolute = workspace.root.join(path);
        if let Some(file) = files.iter().find(|file| file.path == *path) {
            if let Some(directory) = absolute.parent() {
                fs::create_dir_all(directory)
                    .with_context(|| format!("failed to create {}", directory.display()))?;
            }
            fs::write(&absolute, &file.content)
                .with_context(|| format!("failed to write {path}"))?;
            println!("wrote {path}");
        } else {
            fs::remove_file(&absolute).with_context(|| {
                format!("failed to remove {path}, which is no longer generated")
            })?;
            println!("removed {path}");
        }
    }
    println!("{} files are up to date", files.len());
    Ok(ExitCode::SUCCESS)
}

/// Returns the paths that differ from the generated content: missing, changed, or left over in a
/// generated directory. Skips files that need helm, which `cargo xtask test api` checks.
pub(crate) fn stale(workspace: &Workspace) -> anyhow::Result<Vec<String>> {
    differing(workspace, &files(workspace)?)
}

fn differing(workspace: &Workspace, files: &[Generated]) -> anyhow::Result<Vec<String>> {
    let mut stale: BTreeSet<String> = files
        .iter()
        .filter(|file| {
            fs::read_to_string(workspace.root.join(&file.path))
                .ok()
                .as_ref()
                != Some(&file.content)
        })
        .map(|file| file.path.clone())
        .collect();
    // A directory with a generated file contains nothing else.
    let directories: BTreeSet<&str> = files
        .iter()
        .filter_map(|file| Some(file.path.rsplit_once('/')?.0))
        .filter(|directory| {
            directory.starts_with("deploy/") || GENERATED_DIRECTORIES.contains(directory)
        })
        .collect();
    for directory in directories {
        let Ok(entries) = fs::read_dir(workspace.root.join(directory)) else {
            continue;
        };
        for entry in entries {
            let path = format!("{directory}/{}", entry?.file_name().display());
            if !files.iter().any(|file| file.path == path) {
                stale.insert(path);
            }
        }
    }
    Ok(stale.into_iter().collect())
}

/// Returns every file that this binary generates without helm.
fn files(workspace: &Workspace) -> anyhow::Result<Vec<Generated>> {
    // A separate binary prints the CRDs, so that xtask itself needs no Kubernetes crate.
    let (installed, described, reasons): (Vec<Value>, Vec<Value>, Vec<String>) =
        printed_by(workspace, "crds")?;
    let mut files = crd_files(&installed)?;
    files.push(chart::readme(workspace)?);
    files.extend(reference::pages(workspace, &described)?);
    files.push(names::list(workspace, &described, &reasons)?);
    Ok(files)
}

/// Returns the CRDs with their kustomization, and the chart's copies of them.
fn crd_files(crds: &[Value]) -> anyhow::Result<Vec<Generated>> {
    let mut files = Vec::new();
    let mut copies = Vec::new();
    for crd in crds {
        files.push(crd_file(CRDS, crd)?);
        copies.push(crd_file(chart::CRDS, &chart::crd(crd)?)?);
    }
    files.sort_by(|one, other| one.path.cmp(&other.path));
    let names: Vec<&str> = files
        .iter()
        .filter_map(|file| file.path.rsplit('/').next())
        .collect();
    let kustomization = json!({
        "apiVersion": "kustomize.config.k8s.io/v1beta1",
        "kind": "Kustomization",
        "resources": names,
    });
    files.push(Generated {
        // kustomize accepts this name too, and `kubectl apply -f` skips a file without extension.
        path: format!("{CRDS}/Kustomization"),
        content: yaml(&kustomization)?,
    });
    files.extend(copies);
    Ok(files)
}

fn crd_file(directory: &str, crd: &Value) -> anyhow::Result<Generated> {
    let name = crd["metadata"]["name"]
        .as_str()
        .context("a CRD has no name")?;
    let content = yaml(crd)?;
    let size = content.len();
    ensure!(
        size <= MAX_CRD_BYTES,
        "the CRD {name} has {size} bytes, more than {MAX_CRD_BYTES}: shorten its descriptions"
    );
    let path = format!("{directory}/{name}.yaml");
    Ok(Generated { path, content })
}

/// Returns YAML that YAML 1.1 (kubectl) and 1.2 parsers interpret identically. Its first line names
/// the source.
fn yaml(value: &Value) -> anyhow::Result<String> {
    let options = serde_saphyr::ser_options! {
        // Pod templates are nested so deeply that wider indentation would double the size of a CRD.
        indent_step: 1,
        prefer_block_scalars: false,
    };
    let body =
        serde_saphyr::to_string_with_options(value, options).context("failed to write YAML")?;
    Ok(format!(
        "# Made by `cargo xtask generate`; edits here are lost.\n{}\n",
        body.trim_end()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_yaml_1_1_booleans() {
        let text = yaml(&json!({"y": "on", "text": "a: b"})).unwrap();
        assert!(text.contains("\"on\"") || text.contains("'on'"), "{text}");
        assert!(
            text.contains("\"a: b\"") || text.contains("'a: b'"),
            "{text}"
        );
    }

    #[test]
    fn oversized_crd_is_rejected() {
        let crd = json!({"metadata": {"name": "wide"}, "spec": "x".repeat(MAX_CRD_BYTES)});
        let message = crd_file(CRDS, &crd).unwrap_err().to_string();
        assert!(
            message.contains("wide") && message.contains("shorten"),
            "{message}"
        );
    }

    #[test]
    fn kustomization_lists_every_generated_file() {
        let crds = ["turnips", "carrots"].map(|name| json!({"metadata": {"name": name}}));
        let files = crd_files(&crds).unwrap();
        let kustomization = files
            .iter()
            .find(|file| file.path.ends_with("Kustomization"))
            .unwrap();
        assert!(files.len() >= 2);
        for file in files
            .iter()
            .filter(|file| !file.path.ends_with("Kustomization"))
        {
            let name = file.path.rsplit('/').next().unwrap();
            assert!(
                kustomization.content.contains(&format!("- {name}")),
                "{name} is missing"
            );
        }
    }
}
