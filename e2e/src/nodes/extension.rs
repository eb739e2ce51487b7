//! Builds system extensions for the virtual machine.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use super::disk::run_script;

const SCRIPT: &str = include_str!("../../assets/machine/extension.sh");

/// Returns the disk image of an extension with these scripts (blocking). `key` is the path of the
/// signing key, without `.key` or `.pem`.
pub(super) fn build(
    name: &str,
    scripts: &[(&str, &str)],
    key: Option<PathBuf>,
) -> anyhow::Result<Vec<u8>> {
    let directory = tempfile::tempdir()?;
    let [builder, files, output] =
        ["extension.sh", "files", "image.raw"].map(|name| directory.path().join(name));
    fs::write(&builder, SCRIPT)?;
    for (path, content) in scripts {
        let path = files.join(path);
        fs::create_dir_all(path.parent().unwrap_or(&files))?;
        fs::write(&path, content)?;
        fs::set_permissions(&path, Permissions::from_mode(0o755))?;
    }
    let mut arguments = vec![files, name.into(), output.clone()];
    arguments.extend(key);
    run_script(&builder, &arguments)?;
    Ok(fs::read(output)?)
}
