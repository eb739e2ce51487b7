//! The boot ID check: prevents a command from running if the node has rebooted in the meantime.

use std::path::PathBuf;
use std::process::ExitCode;

use api_types::agent::{OTHER_BOOT, StepResult};
use kairos_host::root::HostRoot;

use crate::host::log::log;

/// Arguments of the `boot` step.
#[derive(Clone, Debug, clap::Args)]
pub struct BootArgs {
    /// Directory at which the host's root file system is mounted.
    #[arg(long)]
    pub host_root: PathBuf,

    /// Boot ID that the host must have for the command to run.
    #[arg(long)]
    pub id: String,
}

/// Succeeds if the host has the expected boot ID. The log becomes the node's status message.
pub fn run(args: &BootArgs) -> anyhow::Result<ExitCode> {
    if HostRoot::open(&args.host_root)?.boot_id()? == args.id {
        return Ok(ExitCode::SUCCESS);
    }
    let result = StepResult::plain(
        "The node rebooted before the command had finished, so the command is not run again.",
    )
    .with_next_step(
        "Check on the node how far the command got. If it reboots the node itself, use \
         spec.rebootOnSuccess instead.",
    );
    log(&result.to_string());
    Ok(OTHER_BOOT.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_boot_id_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let random = directory.path().join("proc/sys/kernel/random");
        std::fs::create_dir_all(&random).unwrap();
        std::fs::write(random.join("boot_id"), "boot-1\n").unwrap();
        let code = |id: &str| {
            let args = BootArgs {
                host_root: directory.path().to_owned(),
                id: id.to_owned(),
            };
            format!("{:?}", run(&args).unwrap())
        };
        assert_eq!(code("boot-1"), format!("{:?}", ExitCode::SUCCESS));
        let rejected = ExitCode::from(OTHER_BOOT);
        assert_eq!(code("boot-0"), format!("{rejected:?}"));
    }
}
