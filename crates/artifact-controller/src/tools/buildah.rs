//! Command lines of buildah, with flags that both 1.28 and 1.43 have.

use super::command_line::{Argv, CommandLine, Pull};
use crate::paths::{PUSHED_DIGEST, RUN_STORAGE, STORAGE};

fn buildah(command: &str) -> CommandLine {
    CommandLine::new(&["buildah"])
        .flag("--root", STORAGE)
        .flag("--runroot", RUN_STORAGE)
        // The container cannot mount overlays. `vfs` copies files, but each image is built only
        // once.
        .flag("--storage-driver", "vfs")
        .switch_if(command, true)
}

/// Builds a Dockerfile under a local tag, each instruction in a chroot.
pub(crate) fn build(dockerfile: &str, context: &str, tag: &str, pull: &Pull<'_>) -> Argv {
    buildah("build")
        .flag("--isolation", "chroot")
        // In the default format, the instruction SHELL does nothing.
        .flag("--format", "docker")
        .switch_if("--layers=false", true)
        .flag("--file", dockerfile)
        .flag("--tag", tag)
        .flag_if("--arch", pull.arch)
        .flag_if("--authfile", pull.auth_file)
        .switch_if("--tls-verify=false", pull.insecure)
        .positional(&[context])
}

/// Pulls an image, and prints its ID.
pub(crate) fn pull(image: &str, pull: &Pull<'_>) -> Argv {
    buildah("pull")
        .flag_if("--arch", pull.arch)
        .flag_if("--authfile", pull.auth_file)
        .switch_if("--tls-verify=false", pull.insecure)
        .positional(&[image])
}

/// Tags a local image.
pub(crate) fn tag(image: &str, name: &str) -> Argv {
    buildah("tag").positional(&[image, name])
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
