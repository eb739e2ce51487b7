//! Runs the image's kairos-agent, and detects which features it supports.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::Context as _;
use api_types::agent::{StepResult, UpgradeOptions};
use kairos_host::boot_loader::Slot;
use kairos_host::commands::Commands;

use crate::steps::Failure;
use crate::steps::cause::AgentOutput;

const BINARY: &str = "kairos-agent";
/// The directory that the agent copies: the root of the container without the mounts in it.
pub(super) const SOURCE: &str = "/tmp/image";

pub(super) fn is_installed(commands: &Commands) -> bool {
    commands.find(BINARY).is_some()
}

/// Returns `true` if the agent supports `--exclude-path`, or if its help text is not recognized.
pub(super) fn can_exclude(commands: &Commands) -> bool {
    let help = commands.probe(BINARY, &[&"upgrade", &"--help"]);
    help.mentions("--exclude-path") || !help.mentions("--source")
}

/// Returns `true` if the agent rejects an image that was built by an older kairos-init than the
/// running system. That rule was introduced together with the `upgrade-finalize` subcommand
/// (kairos#4456, kairos#4917).
pub(super) fn rejects_older_images(commands: &Commands) -> bool {
    let help = commands.probe(BINARY, &[&"help", &"upgrade-finalize"]);
    help.mentions("--context-file")
}

/// Returns `true` if the agent would fail because no cloud config on the node defines an admin
/// user. The agent checks this before it reads its source, and this probe passes a source that
/// cannot exist.
pub(super) fn lacks_admin_user(commands: &Commands) -> bool {
    // Hide the disks, because the agent would mount one of them.
    let commands = commands.with_variable("GHW_CHROOT", "/dev/null");
    let attempt = commands.probe(BINARY, &[&"upgrade", &"--source", &"dir:/dev/null/none"]);
    attempt.mentions("install.nousers")
}

/// A kairos-agent that is ready to copy the root file system of this container to the node.
pub(super) struct Installer {
    commands: Commands,
    debug: bool,
    /// One `--exclude-path` and one path for each excluded path.
    pub(super) exclusions: Vec<String>,
}

impl Installer {
    /// Writes wrappers for some commands that the agent calls. `directory` must be below /tmp, so
    /// that the agent does not copy the wrappers to the node.
    pub(super) fn new(
        commands: &Commands,
        directory: &Path,
        options: &UpgradeOptions,
        excluded: Vec<String>,
    ) -> anyhow::Result<Self> {
        fs::create_dir_all(directory)
            .with_context(|| format!("failed to create {}", directory.display()))?;
        // A cloud config can make the agent reboot the node, but only the operator may do that.
        for name in ["reboot", "shutdown", "poweroff"] {
            write_script(&directory.join(name), "")?;
        }
        if let Some(rsync) = commands.find("rsync") {
            write_script(&directory.join("rsync"), &rsync_wrapper(commands, &rsync))?;
        }
        let path = commands.variable("PATH").unwrap_or_default();
        let exclusions = excluded
            .into_iter()
            .flat_map(|path| ["--exclude-path".to_owned(), path])
            .collect();
        Ok(Self {
            commands: commands.with_variable("PATH", format!("{}:{path}", directory.display())),
            debug: options.debug,
            exclusions,
        })
    }

    /// Writes the image to the active or the recovery slot.
    pub(super) fn upgrade(&self, slot: Slot) -> Result<(), Failure> {
        self.commands.log(&format!("upgrading the {slot} system"));
        let source = format!("dir:{SOURCE}");
        let mut args: Vec<&dyn AsRef<OsStr>> = Vec::new();
        if self.debug {
            args.push(&"--debug");
        }
        args.push(&"upgrade");
        if slot == Slot::Recovery {
            args.push(&"--recovery");
        }
        args.push(&"--source");
        args.push(&source);
        for argument in &self.exclusions {
            args.push(argument);
        }
        let mut output = AgentOutput::default();
        let status = self
            .commands
            .follow(BINARY, &args, |line| output.push(line))?;
        if status.success() {
            return Ok(());
        }
        Err(Failure {
            code: status
                .code()
                .and_then(|code| code.try_into().ok())
                .unwrap_or(1),
            result: StepResult::plain(output.explain(status))
                .with_next_step("Fix the cause, and retry."),
        })
    }
}

/// The agent copies the image with rsync, but omits /mnt (which cannot be created later on the
/// read-only system), drops file capabilities, and turns hard links into separate files. With this
/// wrapper, the result equals that of `kairos-agent upgrade --source oci:IMAGE`.
fn rsync_wrapper(commands: &Commands, rsync: &Path) -> String {
    let version = commands.probe("rsync", &[&"--version"]);
    let capabilities = if version.mentions("xattrs") && !version.mentions("no xattrs") {
        " --xattrs --filter='-x! security.capability'"
    } else {
        ""
    };
    format!(
        r#"for word; do
    shift
    [ "$word" != --exclude=/mnt ] || word='--exclude=/mnt/*'
    set -- "$@" "$word"
done
exec {} --hard-links{capabilities} "$@"
"#,
        rsync.display()
    )
}

fn write_script(path: &Path, body: &str) -> anyhow::Result<()> {
    fs::write(path, format!("#!/bin/sh\n{body}"))
        .and_then(|()| fs::set_permissions(path, fs::Permissions::from_mode(0o755)))
        .with_context(|| format!("failed to write {}", path.display()))
}
