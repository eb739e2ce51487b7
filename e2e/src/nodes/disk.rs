//! The disk of a Kairos node: a file for each partition, made before the first boot.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::Context;

use crate::command::Run as _;
use crate::images::SYSTEM_INIT;

/// Makes the partitions in `directory/disk`. The system on them has the files of `root`, and
/// `release` as its /etc/kairos-release. Blocks for some seconds.
pub(super) fn make(
    script: &Path,
    directory: &Path,
    root: &Path,
    release: &str,
) -> anyhow::Result<()> {
    let disk = directory.join("disk");
    let files = directory.join("system");
    write_system(&files, release)
        .with_context(|| format!("failed to write the files of {}", files.display()))?;
    run_script(script, &[disk, root.to_owned(), files])
}

/// Runs a shell script in mount and PID namespaces of its own, so that nothing stays mounted when
/// this test is killed. Blocks.
pub(super) fn run_script(script: &Path, arguments: &[PathBuf]) -> anyhow::Result<()> {
    Command::new("setpriv")
        .args(["--pdeathsig", "KILL", "unshare", "--mount", "--pid"])
        .args(["--fork", "--kill-child", "--propagation", "private", "sh"])
        .arg(script)
        .args(arguments)
        .stdin(Stdio::null())
        .run()
        .with_context(|| format!("failed to run {}", script.display()))?;
    Ok(())
}

fn write_system(files: &Path, release: &str) -> std::io::Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    let sbin = files.join("usr/sbin");
    fs::create_dir_all(&sbin)?;
    fs::create_dir_all(files.join("etc"))?;
    fs::write(files.join("etc/kairos-release"), release)?;
    fs::write(sbin.join("init"), SYSTEM_INIT)?;
    fs::set_permissions(sbin.join("init"), fs::Permissions::from_mode(0o755))
}
