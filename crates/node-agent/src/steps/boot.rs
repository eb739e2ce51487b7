//! The boot ID check: prevents a command from running if the node has rebooted in the meantime.

use std::path::PathBuf;

use api_types::agent::{OTHER_BOOT, StepResult};
use kairos_host::root::HostRoot;

use super::Failure;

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

/// Succeeds if the host has the expected boot ID.
///
/// # Errors
///
/// Fails with the exit code [`OTHER_BOOT`] if the node has rebooted.
pub fn run(args: &BootArgs) -> Result<StepResult, Failure> {
    if HostRoot::open(&args.host_root)?.boot_id()? == args.id {
        return Ok(StepResult::default());
    }
    let result = StepResult::plain(
        "The node rebooted before the command had finished, so the command is not run again.",
    )
    .with_next_step(
        "Check on the node how far the command got. If it reboots the node itself, use \
         spec.rebootOnSuccess instead.",
    );
    Err(Failure {
        code: OTHER_BOOT,
        result,
    })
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
            run(&args).err().map(|failure| failure.code)
        };
        assert_eq!(code("boot-1"), None);
        assert_eq!(code("boot-0"), Some(OTHER_BOOT));
    }
}
