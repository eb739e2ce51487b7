//! Writes or removes the cloud config of a NodeConfig. The watchdog guards this like the command of
//! any NodeOp (`steps/configuration.rs`), and Kairos applies the file at each boot.
//!
//! The node is the record. The second line of the file names its NodeConfig, and the boot in which
//! it was written. That line is saved and restored with the content, so it always tells whether the
//! node has booted with that content.

mod dropped;
#[cfg(test)]
mod tests;
mod validate;

use std::fs;

use anyhow::Context as _;
use api_types::agent::node_config::{ConfigCode, file_path, other_content};
use api_types::agent::{StepResult, UpgradeCode};
use api_types::names::{ENV_CLOUD_CONFIG, ENV_CONTENT_HASH, ENV_NODE_NAME};
use kairos_host::cloud_config::{self, HEADER};
use kairos_host::release::Release;
use kairos_host::root::HostRoot;
use ring::digest::{SHA256, digest};

use crate::host::cloud_config::config_check::{Checked, SKIPPED};
use crate::host::cloud_config::declared::read_cloud_config;
use crate::host::files::{remove_file, write_private};
use crate::host::watchdog::configuration::{SAVED, save_files_of};
use crate::steps::Failure;
use crate::steps::container::Container;
use dropped::Edit;

const OWNER_PREFIX: &str = "# NodeConfig ";
const BOOT_PREFIX: &str = ", written in boot ";

/// Arguments of the `node-config` subcommand. [`api_types::agent::node_config::spec`] builds them.
#[derive(Clone, Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("source").required(true))]
pub struct NodeConfigArgs {
    /// The step to run.
    pub step: Step,

    /// The NodeConfig, as NAMESPACE/NAME.
    #[arg(long)]
    pub owner: String,

    /// Read the cloud config from this file.
    #[arg(long, group = "source")]
    pub file: Option<String>,

    /// Read the cloud config from an environment variable.
    #[arg(long, group = "source")]
    pub inline: bool,

    /// Remove the cloud config from the node.
    #[arg(long, group = "source")]
    pub remove: bool,
}

/// The steps of the `node-config` subcommand.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Step {
    /// Checks the content and the node, and reports the hash of the content.
    Preflight,
    /// Takes back what only the old version has declared, and writes the file.
    Apply,
}

/// Runs one step.
///
/// # Errors
///
/// Fails if Kairos would ignore a part of the content, or if another NodeConfig owns the file.
/// `apply` also fails if the content is not that of the first node, or cannot be written.
pub fn run(args: &NodeConfigArgs, container: &Container<'_>) -> Result<StepResult, Failure> {
    // The change of the root hides the Secret.
    let content = read_content(args, container)?;
    let hash = short_hash(content.as_deref().unwrap_or_default());
    let (host, commands) = container.enter_host()?;
    if args.step == Step::Apply {
        let expected = container.variable(ENV_CONTENT_HASH)?;
        if hash != expected {
            return Err(other_content(&hash, expected).into());
        }
    } else if !Release::read(&host)?.is_kairos() {
        let text = "The node does not run Kairos.";
        return Ok(StepResult::new(UpgradeCode::NotKairos, text));
    }

    let text = content.as_deref().map(validate::decode).transpose()?;
    let (_, name) = args
        .owner
        .split_once('/')
        .context("--owner lacks a slash")?;
    let path = file_path(name);
    let old = read_cloud_config(&host, &path)?;
    let written = old.as_deref().and_then(Written::parse);
    if let Some(other) = written.filter(|written| written.owner != args.owner) {
        let node = container.variable(ENV_NODE_NAME)?;
        return Err(other_owner(node, &path, other.owner));
    }

    let boot = host.boot_id()?;
    let has_booted_with_content = match (&text, written) {
        (Some(text), Some(written)) => written.text == text && written.boot != boot,
        (Some(_), None) => false,
        (None, _) => old.is_none(),
    };
    if args.step == Step::Preflight && has_booted_with_content {
        let text = "The node already has this configuration.";
        return Ok(StepResult::new(ConfigCode::AlreadyConfigured, text).with_version(Some(&hash)));
    }

    let owner = &args.owner;
    let new = text.as_deref().map(|text| {
        Written {
            owner,
            boot: &boot,
            text,
        }
        .to_file()
    });
    let checked = new
        .as_deref()
        .map(|file| validate::check(&commands, file))
        .transpose()?;
    if args.step == Step::Preflight {
        return Ok(StepResult::new(ConfigCode::ConfigChecked, "").with_version(Some(&hash)));
    }

    // A timer may run the stage `reconcile` before the watchdog has found the new file.
    if host.exists(SAVED) {
        let steps = cloud_config::steps(&path, new.as_deref().unwrap_or_default());
        save_files_of(&host, &commands, steps)?;
    }
    let applied = apply(&host, &path, old.as_deref(), new.as_deref());
    container.sync(&host);
    let mut warnings = applied?;
    if checked == Some(Checked::Skipped) {
        warnings.push(SKIPPED.to_owned());
    }
    Ok(StepResult {
        warning: (!warnings.is_empty()).then(|| warnings.join(" ")),
        ..StepResult::default()
    })
}

/// Returns `None` if the file is to be removed.
fn read_content(
    args: &NodeConfigArgs,
    container: &Container<'_>,
) -> anyhow::Result<Option<Vec<u8>>> {
    if let Some(file) = &args.file {
        let content = fs::read(container.root.join(file.trim_start_matches('/')));
        return Ok(Some(
            content.with_context(|| format!("failed to read {file}"))?,
        ));
    }
    args.inline
        .then(|| Ok(container.variable(ENV_CLOUD_CONFIG)?.into()))
        .transpose()
}

/// Returns warnings. Until the file is replaced, a retry finds the old version and repeats all.
fn apply(
    host: &HostRoot,
    path: &str,
    old: Option<&str>,
    new: Option<&str>,
) -> anyhow::Result<Vec<String>> {
    let edit = Edit::new(host, path, old, new)?;
    edit.keep_originals()?;
    let warnings = edit.take_back_dropped()?;
    let file = host.join(path);
    match new {
        Some(text) => write_private(&file, text.as_bytes())
            .with_context(|| format!("failed to write {path}"))?,
        None => remove_file(&file)?,
    }
    edit.forget_originals()?;
    Ok(warnings)
}

fn other_owner(node: &str, path: &str, other: &str) -> Failure {
    let cause = format!("{path} on the node belongs to the NodeConfig {other}.");
    let next_step = format!(
        "Choose another name. Or delete that NodeConfig, release the file with `kubectl kairos run \
         -l kubernetes.io/hostname={node} --chroot -- sed -i '/^{OWNER_PREFIX}/d' {path}`, and \
         retry."
    );
    StepResult::new(ConfigCode::OtherOwner, cause)
        .with_next_step(next_step)
        .into()
}

/// Returns the first 16 digits of the SHA-256.
fn short_hash(bytes: &[u8]) -> String {
    let start = digest(&SHA256, bytes).as_ref().first_chunk().copied();
    format!("{:016x}", u64::from_be_bytes(start.unwrap_or_default()))
}

/// A file that a NodeConfig has written.
#[derive(Clone, Copy)]
struct Written<'a> {
    owner: &'a str,
    boot: &'a str,
    /// The user's text, in which a header is only a comment.
    text: &'a str,
}

impl<'a> Written<'a> {
    /// The number of lines above the user's text.
    const LINES: usize = 2;

    fn parse(file: &'a str) -> Option<Self> {
        let (_header, rest) = file.split_once('\n')?;
        let (comment, text) = rest.split_once('\n')?;
        let (owner, boot) = comment
            .strip_prefix(OWNER_PREFIX)?
            .split_once(BOOT_PREFIX)?;
        Some(Self { owner, boot, text })
    }

    fn to_file(self) -> String {
        let Self { owner, boot, text } = self;
        format!("{HEADER}\n{OWNER_PREFIX}{owner}{BOOT_PREFIX}{boot}\n{text}")
    }
}
