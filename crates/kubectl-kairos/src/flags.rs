//! Flags that subcommands share.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use api_types::nodeop::{Concurrency, no_node};
use k8s_openapi::jiff::SignedDuration;
use operator_runtime::names::is_object_name;
use serde_json::{Value, json};

use crate::manifest::{remove_nulls, selector};
use crate::output::terminal;

/// Timeout of one request, unless a flag sets another.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The limit of Kubernetes for the name of a custom resource.
const MAX_NAME_LENGTH: usize = 253;

/// The flags with which kubectl selects cluster and namespace. Read them with [`given`].
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Cluster")]
pub(crate) struct ConnectionFlags {
    /// Path to the kubeconfig file.
    #[arg(long, global = true, value_name = "FILE")]
    pub kubeconfig: Option<String>,
    /// The kubeconfig context to use.
    #[arg(long, global = true, value_name = "NAME")]
    pub context: Option<String>,
    /// The kubeconfig cluster to use.
    #[arg(long, global = true, value_name = "NAME")]
    pub cluster: Option<String>,
    /// The kubeconfig user to use.
    #[arg(long, global = true, value_name = "NAME")]
    pub user: Option<String>,
    /// The namespace to use.
    #[arg(short, long, global = true, value_name = "NAME")]
    pub namespace: Option<String>,
    /// The user or service account to impersonate.
    #[arg(long = "as", global = true, value_name = "USER")]
    pub as_user: Option<String>,
    /// With --as, a group to impersonate. May be repeated.
    #[arg(long, global = true, value_name = "GROUP")]
    pub as_group: Vec<String>,
    /// How long to wait for one response of the API server, such as 10s or 2m. Defaults to 30s.
    #[arg(long, global = true, value_name = "DURATION", value_parser = duration)]
    pub request_timeout: Option<Duration>,
}

/// Returns the value of a flag. As in kubectl, an empty one is unset, so that a script can pass a
/// variable that may be empty.
pub(crate) fn given(flag: Option<&String>) -> Option<&str> {
    flag.map(String::as_str).filter(|value| !value.is_empty())
}

/// Parses a duration as kubectl does, for which a number counts seconds.
fn duration(text: &str) -> anyhow::Result<Duration> {
    if text.is_empty() {
        return Ok(Duration::ZERO);
    }
    let seconds = text.parse().map(SignedDuration::from_secs);
    seconds
        .or_else(|_| text.parse())
        .ok()
        .and_then(|duration| duration.try_into().ok())
        .context("expected a duration such as 10s or 2m")
}

impl ConnectionFlags {
    pub(crate) fn namespace(&self) -> Option<&str> {
        given(self.namespace.as_ref())
    }

    /// Returns the timeout of one request. Zero is kubectl's default, so it selects ours.
    pub(crate) fn request_timeout(&self) -> Duration {
        self.request_timeout
            .filter(|timeout| !timeout.is_zero())
            .unwrap_or(REQUEST_TIMEOUT)
    }

    /// Returns the flags that choose the cluster, the user and the namespace, as command-line
    /// arguments.
    pub(crate) fn to_args(&self) -> Vec<String> {
        let flags = [
            ("--kubeconfig", self.kubeconfig.as_ref()),
            ("--context", self.context.as_ref()),
            ("--cluster", self.cluster.as_ref()),
            ("--user", self.user.as_ref()),
            ("--namespace", self.namespace.as_ref()),
            ("--as", self.as_user.as_ref()),
        ];
        flags
            .into_iter()
            .chain(self.as_group.iter().map(|name| ("--as-group", Some(name))))
            .filter_map(|(flag, value)| Some([flag, given(value)?]))
            .flatten()
            .map(str::to_owned)
            .collect()
    }
}

/// The flags that control how an operation moves through the nodes.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RolloutFlags {
    /// Label selector of the nodes, such as `site=a,!canary`.
    #[arg(short = 'l', long, value_name = "LABELS")]
    pub selector: Option<String>,
    /// Number of nodes at a time, or a percentage such as 25%; 0 means all. Control-plane nodes
    /// always reboot one at a time.
    #[arg(long, value_name = "NODES", value_parser = concurrency)]
    concurrency: Option<Concurrency>,
    /// Start no further node after a failure.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true")]
    pub stop_on_failure: Option<bool>,
}

impl RolloutFlags {
    /// Returns the value of `spec.concurrency`.
    pub(crate) fn concurrency(&self) -> Option<&Concurrency> {
        self.concurrency.as_ref()
    }

    /// Returns the fields of a spec that these flags and `others` set.
    pub(crate) fn with_fields(&self, mut others: Value) -> anyhow::Result<Value> {
        others["nodeSelector"] = json!(self.selector.as_deref().map(selector::parse).transpose()?);
        others["concurrency"] = json!(self.concurrency);
        others["stopOnFailure"] = json!(self.stop_on_failure);
        remove_nulls(&mut others);
        Ok(others)
    }
}

/// [`RolloutFlags`] for an object that may exist already, and keeps what no flag changes.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RolloutEditFlags {
    #[command(flatten)]
    pub set: RolloutFlags,
    /// Remove the selector, so that all nodes are selected.
    #[arg(long, conflicts_with = "selector")]
    all: bool,
}

impl RolloutEditFlags {
    /// Like [`RolloutFlags::with_fields`]. A null value removes its field.
    pub(crate) fn with_fields(&self, others: Value) -> anyhow::Result<Value> {
        let mut fields = self.set.with_fields(others)?;
        if self.all {
            fields["nodeSelector"] = Value::Null;
        }
        Ok(fields)
    }
}

/// A dry run sends nothing, so this cannot be left to the API server.
fn concurrency(text: &str) -> anyhow::Result<Concurrency> {
    match (text.parse(), text.strip_suffix('%').map(str::parse)) {
        (Ok(count @ 0..), _) => Ok(Concurrency::nodes(count)),
        (_, Some(Ok(percent @ 1..=100))) => Ok(Concurrency::percent(percent)),
        _ => bail!("expected a number of nodes from 0, or a percentage from 1% to 100%"),
    }
}

/// Parses the name of an object that a command may create.
pub(crate) fn object_name(text: &str) -> anyhow::Result<String> {
    name_of_at_most(MAX_NAME_LENGTH, text)
}

/// Like [`object_name`], for a kind with shorter names.
pub(crate) fn name_of_at_most(length: usize, text: &str) -> anyhow::Result<String> {
    let is_label = |part: &str| is_object_name(part) && !part.ends_with('-');
    ensure!(
        text.split('.').all(is_label) && text.len() <= length && text == text.to_lowercase(),
        "expected a name such as site-a, of at most {length} lowercase letters, digits, hyphens \
         and dots"
    );
    Ok(text.to_owned())
}

/// kubectl's dry-run flags.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct DryRunFlags {
    /// Print the object that would be created, without creating it.
    #[arg(long, value_parser = ["client"])]
    dry_run: Option<String>,
    /// Output format of a dry run.
    #[arg(short, long, value_parser = ["yaml"], requires = "dry_run")]
    output: Option<String>,
}

impl DryRunFlags {
    pub(crate) fn is_set(&self) -> bool {
        self.dry_run.is_some()
    }

    /// In a dry run, prints the manifest and returns `true`.
    pub(crate) fn print(&self, manifest: &Value) -> anyhow::Result<bool> {
        if self.is_set() {
            let text = serde_saphyr::to_string(manifest)?;
            if manifest["spec"]["nodeSelector"] == json!(no_node()) {
                let comment =
                    "# The nodeSelector matches no node, so that only includeNodes counts.";
                terminal::print(&[comment.to_owned()])?;
            }
            terminal::print(&[text.trim_end().to_owned()])?;
        }
        Ok(self.is_set())
    }
}

/// The flag for an image in a private registry.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct PullFlags {
    /// Secret in the namespace with the credentials for the image. May be repeated.
    #[arg(long, value_name = "NAME")]
    image_pull_secret: Vec<String>,
}

impl PullFlags {
    /// Returns the value of `spec.imagePullSecrets`.
    pub(crate) fn secrets(&self) -> Option<Value> {
        let names = &self.image_pull_secret;
        (!names.is_empty()).then(|| names.iter().map(|name| json!({"name": name})).collect())
    }
}
