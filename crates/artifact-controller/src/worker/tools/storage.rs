//! Chooses buildah's storage driver by trying whether its directory can hold an overlay. NFS and
//! another overlay cannot, and a security policy may forbid the mount.

use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::path::Path;

use anyhow::Result;
use rustix::fs::{AtFlags, Mode, mkdirat, unlinkat};
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, fsconfig_create, fsconfig_set_string, fsmount,
    fsopen,
};

use crate::plan::paths;
use crate::plan::tools::buildah::{OVERLAY, VFS};
use crate::worker::fs::{Layout, remove};

/// Returns the arguments, with vfs instead of overlay storage if that does not work here.
pub(crate) fn with_usable_driver(
    layout: &Layout,
    args: &[impl AsRef<OsStr>],
    log: &mut impl Write,
) -> Result<Vec<OsString>> {
    let args: Vec<OsString> = args.iter().map(Into::into).collect();
    let [driver, options @ ..] = OVERLAY.map(OsString::from);
    if !args.contains(&driver) {
        return Ok(args);
    }
    let directory = layout.path(paths::STORAGE).join("probe");
    let probed = try_overlay(&directory);
    remove(&directory)?;
    let Err(error) = probed else {
        return Ok(args);
    };
    writeln!(
        log,
        "using vfs storage: failed to mount an overlay: {error}"
    )?;
    Ok(args
        .into_iter()
        .filter(|arg| !options.contains(arg))
        .map(|arg| if arg == driver { VFS.into() } else { arg })
        .collect())
}

/// Mounts an overlay, and replaces a directory in it, which needs whiteouts and extended
/// attributes. The mount is attached nowhere, so it ends with its file descriptor.
fn try_overlay(directory: &Path) -> io::Result<()> {
    std::fs::create_dir_all(directory.join("lowerdir/replaced"))?;
    let context = fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC)?;
    for option in ["lowerdir", "upperdir", "workdir"] {
        std::fs::create_dir_all(directory.join(option))?;
        fsconfig_set_string(&context, option, directory.join(option))?;
    }
    fsconfig_set_string(&context, "redirect_dir", "on")?;
    fsconfig_create(&context)?;
    let root = fsmount(
        &context,
        FsMountFlags::FSMOUNT_CLOEXEC,
        MountAttrFlags::empty(),
    )?;
    unlinkat(&root, "replaced", AtFlags::REMOVEDIR)?;
    Ok(mkdirat(&root, "replaced", Mode::RWXU)?)
}
