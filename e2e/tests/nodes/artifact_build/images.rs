//! The images that a build uses, and the images that it builds from.

use e2e::images::{Image, ImageConfig, bootable};
use e2e::nodes::RealNodes;
use e2e::operator;

/// Address at which Pods reach the registry, which has no TLS.
pub(crate) const REGISTRY: &str = "10.99.0.1:5000";
pub(crate) const TOOLS: &str = "registry.example.com/tools:e2e";
pub(crate) const KAIROS_INIT: &str = "quay.io/kairos/kairos-init:e2e";
/// An image to build from.
pub(crate) const KAIROS: &str = "quay.io/kairos/debian:13-core-amd64-generic-v3.6.0";

/// Settings of the official buildah image (`containers/image_build`), and of its base, Fedora.
const STORAGE: &[u8] = br#"[storage]
driver = "overlay"
graphroot = "/var/lib/containers/storage"
runroot = "/run/containers/storage"
options.overlay = {mount_program = "/usr/bin/fuse-overlayfs", mountopt = "nodev,fsync=0"}
"#;
const REGISTRIES: &[u8] = br#"short-name-mode = "enforcing"
unqualified-search-registries = ["registry.fedoraproject.org", "docker.io"]
"#;

/// Returns the name under which Pods find an image in [`REGISTRY`].
pub(crate) fn in_registry(name: &str) -> String {
    format!("{REGISTRY}/{name}")
}

/// Returns one image with the worker, the stand-in for AuroraBoot, buildah, and tools from Debian.
pub(crate) fn tools() -> Image {
    let worker = operator::stripped("artifact-worker").unwrap();
    operator::build_tools()
        .and_then(operator::with_current_buildah)
        .unwrap()
        .file("etc/containers/storage.conf", 0o644, STORAGE)
        .unwrap()
        .file("etc/containers/registries.conf", 0o644, REGISTRIES)
        .unwrap()
        .binary("artifact-worker", &worker)
        .unwrap()
}

pub(crate) fn kairos_init() -> Image {
    let script = include_bytes!("../../data/stand-in-kairos-init.sh");
    Image::new(ImageConfig::default())
        .file("kairos-init", 0o755, script)
        .unwrap()
}

/// Returns an image that looks like a bootable Kairos system to the tools.
pub(crate) fn kairos(nodes: &RealNodes) -> Image {
    bootable(nodes.busybox().unwrap()).unwrap()
}

pub(crate) fn bundle(name: &str) -> Image {
    Image::new(ImageConfig::default())
        .directory("opt", 0o755)
        .unwrap()
        .file(&format!("opt/{name}"), 0o755, name.as_bytes())
        .unwrap()
        .file("opt/last", 0o644, name.as_bytes())
        .unwrap()
}

/// Returns an image with nginx, tinyproxy and curl.
pub(crate) fn web() -> Image {
    operator::web_tools().unwrap()
}

/// Returns a bundle in the form of kairos-io/community-bundles.
pub(crate) fn script_bundle() -> Image {
    Image::new(ImageConfig::default())
        .file("run.sh", 0o755, b"#!/bin/sh\n")
        .unwrap()
}
