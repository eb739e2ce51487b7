//! Runs the commands of docs/one-node.md verbatim: on the machine, and on a workstation that can
//! reach it.

use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context as _, ensure};
use tokio::process::Command;
use tokio::time::timeout;

use super::versions::{NODE, REGISTRY};
use crate::assets::{self, Tool};
use crate::command::RunAsync as _;
use crate::nodes::Machine;
use crate::{chart, operator};

const PAGE: &str = include_str!("../../../docs/one-node.md");
/// Timeout for a command. Without hardware virtualization, a rollback takes some minutes.
const COMMAND: Duration = Duration::from_mins(40);
/// Environment variable with the file that `cargo xtask image --k3s` writes.
const INSTALLATION: &str = "KAIROS_E2E_K3S_INSTALLATION";
/// Shell setup that adapts the documented commands to the test. Unlike on an administrator's
/// workstation, ssh uses the test's key, `cargo xtask test` has built the installation bundle, and
/// the test's registry replaces quay.io.
const SHELL_PRELUDE: &str = r#"set -e
ssh() { command ssh $SSH_OPTIONS "$@"; }
scp() { command scp $SSH_OPTIONS "$@"; }
kubectl() {
    [ "$*" != 'kairos images' ] || set -- "$@" "--registry=http://$REGISTRY/published"
    "$KUBECTL" "$@"
}
cargo() { test "$*" = 'xtask image --k3s' || (cd "$CLONE" && HOME=$OWN_HOME "$CARGO" "$@"); }
"#;

/// The administrator's workstation: a shell in the machine's network.
pub(super) struct Workstation {
    directory: PathBuf,
    network_namespace: String,
    machine: String,
    variables: Vec<(&'static str, PathBuf)>,
}

impl Workstation {
    /// Prepares a workstation from which the page installs the operator on k3s.
    pub(super) fn for_k3s(directory: PathBuf, machine: &Machine) -> anyhow::Result<Self> {
        let installation = env::var_os(INSTALLATION).map(PathBuf::from).context(
            "the k3s bundle is missing; \
             run this test with `cargo xtask test vm --only vm_upgrade --k3s FILE`",
        )?;
        let images = installation.parent().context("the file has no directory")?;
        let containers = directory.join(".config/containers");
        let registry = format!("[[registry]]\nlocation = '{REGISTRY}'\ninsecure = true\n");
        fs::create_dir_all(directory.join("target"))?;
        symlink(images, directory.join("target/images"))?;
        fs::create_dir_all(&containers)?;
        fs::write(containers.join("registries.conf"), registry)?;
        Self::new(directory, machine)
    }

    /// Prepares a workstation that already has the plugin and a kubeconfig with this content, as
    /// after the section "Install the operator".
    pub(super) fn with_plugin(
        kubeconfig: &str,
        directory: PathBuf,
        machine: &Machine,
    ) -> anyhow::Result<Self> {
        let bin = directory.join("installed/bin");
        let plugin = "kubectl-kairos";
        fs::create_dir_all(&bin)?;
        symlink(operator::binary(plugin)?, bin.join(plugin))?;
        fs::write(directory.join("kairos.yaml"), kubeconfig)?;
        Self::new(directory, machine)
    }

    fn new(directory: PathBuf, machine: &Machine) -> anyhow::Result<Self> {
        let install_root = directory.join("installed");
        let path = format!("{}/bin:{}", install_root.display(), env::var("PATH")?);
        let variables = vec![
            ("CARGO", env!("CARGO").into()),
            ("CARGO_INSTALL_ROOT", install_root),
            // cargo has already downloaded all crates.
            ("CARGO_NET_OFFLINE", "true".into()),
            ("CLONE", chart::root()),
            ("HOME", directory.clone()),
            // The page tells the user to set this variable in each new terminal.
            ("KUBECONFIG", directory.join("kairos.yaml")),
            ("KUBECTL", assets::tool(Tool::Kubectl)?),
            ("OWN_HOME", env::var_os("HOME").unwrap_or_default().into()),
            ("PATH", path.into()),
            ("REGISTRY", REGISTRY.into()),
            ("SSH_OPTIONS", machine.ssh_options().into()),
        ];
        Ok(Self {
            directory,
            network_namespace: machine.network_namespace().to_owned(),
            machine: machine.address().to_string(),
            variables,
        })
    }

    /// Runs the commands of a section for this image, and returns their output. Stops at the first
    /// failure.
    pub(super) async fn follow(
        &self,
        machine: &Machine,
        section: &str,
        image: &str,
    ) -> anyhow::Result<String> {
        let heading = format!("\n## {section}\n");
        let (_, text) = PAGE
            .split_once(heading.as_str())
            .with_context(|| format!("docs/one-node.md has no section {section}"))?;
        let text = text.split("\n## ").next().unwrap_or_default();
        ensure!(text.contains("```console"), "{section} has no commands");
        let text = text
            .replace("IMAGE", image)
            .replace("MACHINE", &self.machine)
            .replace("NODE", NODE);
        let mut output = String::new();
        for line in text.lines() {
            if let Some(command) = line.strip_prefix("$ ") {
                output += &self.run(command).await?;
            } else if let Some(command) = line.strip_prefix("# ") {
                output += &machine.run(command).await?;
            }
        }
        Ok(output)
    }

    async fn run(&self, command: &str) -> anyhow::Result<String> {
        let running = Command::new("ip")
            .args(["netns", "exec", &self.network_namespace, "sh", "-c"])
            .arg(format!("{SHELL_PRELUDE}{command}"))
            .envs(self.variables.iter().map(|(name, value)| (name, value)))
            .current_dir(&self.directory)
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .read();
        let failed = || format!("failed to run {command:?}");
        timeout(COMMAND, running)
            .await
            .with_context(failed)?
            .with_context(failed)
    }
}
