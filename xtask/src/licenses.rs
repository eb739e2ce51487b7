//! `cargo xtask licenses`: collects the licenses of the crates with cargo-about. Their file is in
//! the repository, so that a build needs neither that tool nor its minutes of compilation.

use std::{fs, path::Path, process::ExitCode};

use anyhow::{Context, ensure};

use crate::{output, workspace::Workspace};

const ABOUT_VERSION: &str = "0.9.3";
/// The license of this project.
pub(crate) const OWN: &str = "LICENSE";
/// The licenses that go with each binary.
pub(crate) const CRATES: &str = "deploy/licenses/crates.txt";
/// The license that goes with each static binary, which contains the C library.
pub(crate) const GLIBC: &str = "deploy/licenses/glibc.txt";

pub(crate) fn run(workspace: &Workspace) -> anyhow::Result<ExitCode> {
    let about = workspace.cargo_tool("cargo-about", ABOUT_VERSION, &["cli"])?;
    // With every crate at hand, cargo-about can work offline, and reads only the crates' own files.
    ensure!(
        output::passes(workspace.cargo(["fetch", "--locked"]))?,
        "failed to download the crates"
    );
    let mut generate = workspace.command(about);
    generate
        .args(["generate", "--workspace", "--frozen", "--fail"])
        .args(["--config", "deploy/licenses/about.toml"])
        .args(["--output-file", CRATES, "deploy/licenses/about.hbs"]);
    ensure!(
        assets::with_progress("collecting the licenses", || output::passes(generate))?,
        "failed to collect the licenses"
    );
    println!("wrote {CRATES}");
    Ok(ExitCode::SUCCESS)
}

/// Returns these files of the repository as the entries of an archive. `prefix` replaces the
/// directory of each.
pub(crate) fn entries(
    workspace: &Workspace,
    prefix: &str,
    files: &[&str],
) -> anyhow::Result<Vec<(String, u32, Vec<u8>)>> {
    files
        .iter()
        .map(|file| {
            let content = fs::read(workspace.root.join(file))
                .with_context(|| format!("failed to read {file}"))?;
            let name = Path::new(file).file_name().unwrap_or_default();
            Ok((format!("{prefix}{}", name.display()), 0o644, content))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use assets::Run as _;

    use super::*;
    use crate::{image, workspace::AGENT};

    #[test]
    fn each_shipped_crate_has_license() {
        let workspace = Workspace::load().unwrap();
        let mut tree = workspace.cargo(["tree", "--locked", "--prefix=none"]);
        tree.args(["--edges=normal,no-proc-macro", "--package", AGENT]);
        for (name, _) in image::names(&workspace) {
            tree.args(["--package", &name]);
        }
        for cpu in ["aarch64", "x86_64"] {
            for system in ["apple-darwin", "unknown-linux-gnu"] {
                tree.arg(format!("--target={cpu}-{system}"));
            }
        }
        let tree = tree.read().unwrap();
        let shipped: BTreeSet<&str> = tree
            .lines()
            .filter_map(|line| line.split_whitespace().next())
            .filter(|name| workspace.packages.iter().all(|own| own.name != *name))
            // The plugin's image has the certificates of this crate.
            .chain(["webpki-root-certs"])
            .collect();
        assert!(shipped.contains("kube"), "{tree}");
        let text = fs::read_to_string(workspace.root.join(CRATES)).unwrap();
        let missing: Vec<&str> = shipped
            .into_iter()
            .filter(|name| !text.contains(&format!("\nUsed by: {name}\n")))
            .collect();
        assert_eq!(missing, [""; 0], "run `cargo xtask licenses`");
    }
}
