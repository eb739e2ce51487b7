//! Installs and renders the Helm chart, and renders the kustomize components in `deploy` from it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, bail};

use crate::assets::{self, Tool};
use crate::command::{Run as _, RunAsync as _};
use crate::images::Store;
use crate::operator::{self, NAMESPACE};

/// The controllers: key in the chart's values, and directory under `deploy`.
pub const CONTROLLERS: [(&str, &str); 4] = [
    ("nodeop", "nodeop-controller"),
    ("upgrade", "upgrade-controller"),
    ("artifact", "artifact-controller"),
    ("labeller", "node-labeller"),
];

/// The prefix of the line that names the template of a document in the output of `helm template`.
const SOURCE: &str = "# Source: kairos-operator/templates/";

/// Returns the chart directory.
pub fn directory() -> PathBuf {
    root().join("charts/kairos-operator")
}

/// Returns the root of the repository.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns a helm command, downloading helm if it is missing. Its directories are under `home`,
/// so that it does not use the user's.
pub fn helm(home: &Path) -> anyhow::Result<Command> {
    let mut command = Command::new(assets::tool(Tool::Helm)?);
    for (name, directory) in [
        ("HELM_CACHE_HOME", "cache"),
        ("HELM_CONFIG_HOME", "config"),
        ("HELM_DATA_HOME", "data"),
    ] {
        command.env(name, home.join(directory));
    }
    command
        .env_remove("HELM_NAMESPACE")
        .env_remove("KUBECONFIG");
    Ok(command)
}

/// Installs the chart with these flags and the binaries from this build, on a cluster whose nodes
/// pull from `images`. Waits until the controllers are Ready. Can be repeated after a failure.
pub async fn install(kubeconfig: &Path, images: &Store, values: &[&str]) -> anyhow::Result<()> {
    let registry = "registry.example.com";
    for name in operator::CONTROLLERS.into_iter().chain([operator::PLUGIN]) {
        let reference = format!("{registry}/{name}:{}", env!("CARGO_PKG_VERSION"));
        images.put(&reference, operator::controller_image(name)?)?;
    }
    tokio::process::Command::from(helm(&kubeconfig.with_file_name("helm"))?)
        .args(["upgrade", "--install", "kairos-operator"])
        .arg(directory())
        .arg(format!("--kubeconfig={}", kubeconfig.display()))
        .arg(format!("--namespace={NAMESPACE}"))
        .arg(format!("--set=image.registry={registry}"))
        .args(values)
        .args(["--create-namespace", "--wait", "--timeout=15m"])
        .kill_on_drop(true)
        .run()
        .await
        .context("failed to install the chart")?;
    Ok(())
}

/// Returns the output of `helm template` for the chart with additional arguments. The error
/// includes helm's message.
pub fn template(arguments: &[&str]) -> anyhow::Result<String> {
    let home = tempfile::tempdir().context("failed to create a directory for helm")?;
    let output = helm(home.path())?
        .args(["template", "kairos-operator"])
        .arg(directory())
        .args(["--namespace", NAMESPACE])
        .args(arguments)
        .run()?;
    String::from_utf8(output.stdout).context("the rendered chart is not UTF-8")
}

/// Returns every file of the kustomize components: path from the root of the repository, and
/// content.
pub fn components() -> anyhow::Result<BTreeMap<String, String>> {
    let mut files = BTreeMap::new();
    for (key, component) in CONTROLLERS {
        let switches = only(key);
        let mut arguments: Vec<&str> = switches.iter().map(String::as_str).collect();
        arguments.push("--set=crds.install=false");
        let by_template = split(&template(&arguments)?)?;
        let names: Vec<&str> = by_template.keys().map(String::as_str).collect();
        let resources = names.join("\n- ");
        files.insert(
            format!("deploy/{component}/kustomization.yaml"),
            format!(
                "{}# Installs the {component}. To set its image, run\n\
                 # `kustomize edit set image {component}=REGISTRY/{component}:TAG`.\n\
                 apiVersion: kustomize.config.k8s.io/v1alpha1\nkind: Component\nresources:\n\
                 - {resources}\n",
                header()
            ),
        );
        for (name, documents) in by_template {
            files.insert(
                format!("deploy/{component}/{name}"),
                format!("{}{}", header(), documents.join("---\n")),
            );
        }
    }
    Ok(files)
}

/// Returns the arguments that disable all controllers but one.
fn only(key: &str) -> Vec<String> {
    CONTROLLERS
        .iter()
        .filter(|(other, _)| *other != key)
        .map(|(other, _)| format!("--set={other}.enabled=false"))
        .collect()
}

fn header() -> &'static str {
    "# Made from charts/kairos-operator by `cargo xtask generate`; edits here are lost.\n"
}

/// Splits the output of `helm template` into documents, by the name of the template file.
fn split(rendered: &str) -> anyhow::Result<BTreeMap<String, Vec<String>>> {
    let mut files: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut paths: BTreeMap<String, String> = BTreeMap::new();
    for document in rendered
        .split("---\n")
        .filter(|text| !text.trim().is_empty())
    {
        let (path, text) = document
            .strip_prefix(SOURCE)
            .and_then(|rest| rest.split_once('\n'))
            .context("a document of `helm template` does not say which template it comes from")?;
        let name = path.rsplit('/').next().unwrap_or(path);
        let known = paths
            .entry(name.to_owned())
            .or_insert_with(|| path.to_owned());
        if known != path {
            bail!("the templates {known} and {path} would be one file of a component: rename one");
        }
        let documents = files.entry(name.to_owned()).or_default();
        documents.push(format!("{}\n", text.trim()));
    }
    Ok(files)
}
