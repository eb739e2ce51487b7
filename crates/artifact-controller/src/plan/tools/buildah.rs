//! Command lines of buildah 1.43.

use api_types::osartifact::{BuildSecret, OciSpec};

use super::command_line::{Argv, CommandLine, Pull};
use crate::plan::paths::{BUILD_SECRETS, PUSHED_DIGEST, RUN_STORAGE, STORAGE};

/// Stands for the limit of open files, which only the worker knows. By default, buildah raises the
/// limit of each RUN to [`DEFAULT_LIMIT`], which fails on nodes with a lower one, such as k0s.
pub(crate) const FILE_LIMIT: &str = "nofile=LIMIT";
/// Like [`FILE_LIMIT`], for the limit of processes.
pub(crate) const PROCESS_LIMIT: &str = "nproc=LIMIT";
/// The value of both limits if the node allows it.
pub(crate) const DEFAULT_LIMIT: u64 = 1 << 20;
/// The options for overlay storage. The worker replaces them with [`VFS`] where it cannot be
/// mounted.
pub(crate) const OVERLAY: [&str; 3] = [
    // Also discards the options in the image's storage.conf, whose fuse-overlayfs needs /dev/fuse.
    "--storage-driver=overlay",
    // With this, the result is the same as with vfs: instructions can rename the directories of the
    // base image, and a layer names each deleted file instead of marking its directory as opaque.
    "--storage-opt=overlay.mountopt=redirect_dir=on",
    // Leaves no mount behind that would keep the worker from removing the storage.
    "--storage-opt=overlay.skip_mount_home=true",
];
/// The option for storage that works on any file system, but copies the system for each layer.
pub(crate) const VFS: &str = "--storage-driver=vfs";

fn buildah(command: &str) -> CommandLine {
    CommandLine::new(&[&["buildah"][..], &OVERLAY].concat())
        .flag("--root", STORAGE)
        .flag("--runroot", RUN_STORAGE)
        .switch_if(command, true)
}

/// Builds a Dockerfile under a local tag, each instruction in a chroot. `inputs` has its build
/// arguments, and its secrets, which are files in [`BUILD_SECRETS`].
pub(crate) fn build(
    dockerfile: &str,
    context: &str,
    tag: &str,
    inputs: &OciSpec,
    omits_history: bool,
    pull: &Pull<'_>,
) -> Argv {
    let mut call = buildah("build")
        .flag("--isolation", "chroot")
        // In the default format, the instruction SHELL does nothing.
        .flag("--format", "docker")
        .switch_if("--layers=false", true)
        .switch_if("--omit-history", omits_history)
        .flag("--ulimit", FILE_LIMIT)
        .flag("--ulimit", PROCESS_LIMIT)
        .flag("--file", dockerfile)
        .flag("--tag", tag)
        .flag_if("--arch", pull.arch)
        .flag_if("--authfile", pull.auth_file)
        .switch_if("--tls-verify=false", pull.insecure);
    for (name, value) in inputs.build_args.iter().flatten() {
        // Flag and value are one argument, so that the worker cannot mistake the value for a
        // placeholder such as `FILE_LIMIT`.
        call = call.switch_if(&format!("--build-arg={name}={value}"), true);
    }
    for BuildSecret { id, .. } in inputs.secrets.iter().flatten() {
        call = call.flag("--secret", &format!("id={id},src={BUILD_SECRETS}/{id}"));
    }
    call.positional(&[context])
}

/// Pulls an image, and prints its ID.
pub(crate) fn pull(image: &str, pull: &Pull<'_>) -> Argv {
    buildah("pull")
        .flag_if("--arch", pull.arch)
        .flag_if("--authfile", pull.auth_file)
        .switch_if("--tls-verify=false", pull.insecure)
        .positional(&[image])
}

/// Prints the local images as JSON.
pub(crate) fn images() -> Argv {
    buildah("images")
        .switch_if("--json", true)
        .switch_if("--no-trunc", true)
        .positional(&[])
}

/// Writes a local image as a docker archive with this name.
pub(crate) fn archive(tag: &str, file: &str, name: &str) -> Argv {
    buildah("push").positional(&[tag, &format!("docker-archive:{file}:{name}")])
}

/// Pushes a local image to a registry, and writes its digest to [`PUSHED_DIGEST`].
pub(crate) fn push(tag: &str, name: &str, auth_file: Option<&str>, insecure: bool) -> Argv {
    buildah("push")
        .flag_if("--authfile", auth_file)
        .switch_if("--tls-verify=false", insecure)
        .flag("--digestfile", PUSHED_DIGEST)
        .positional(&[tag, &format!("docker://{name}")])
}
