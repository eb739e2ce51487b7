//! The images for the build: the Kairos binaries with the tools they need, and the Debian system
//! that is converted into a Kairos image.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use e2e::assets::{self, KairosTools};
use e2e::images::{self, Image, ImageConfig, Store};
use e2e::operator;
use sha2::{Digest as _, Sha256};

/// Version of the Kairos image.
pub(crate) const VERSION: &str = "v3.7.0";
/// Contains our worker, and the tools that the test uses to inspect files.
pub(crate) const TOOLS: &str = "registry.example.com/tools:e2e";
pub(crate) const AURORABOOT: &str = "registry.example.com/auroraboot:e2e";
pub(crate) const BUILDAH: &str = "registry.example.com/buildah:e2e";
// Builds pull the following images directly from the registry, so their names have its address.
pub(crate) const KAIROS_INIT: &str = "10.99.0.1:5000/kairos-init:e2e";
pub(crate) const DEBIAN: &str = "10.99.0.1:5000/debian:e2e";
pub(crate) const KAIROS: &str = "10.99.0.1:5000/kairos:e2e";

/// Debian packages with the commands that AuroraBoot calls, and buildah.
const PACKAGES: [&str; 20] = [
    "binutils",
    "buildah",
    "ca-certificates",
    "crun",
    "dosfstools",
    "e2fsprogs",
    "gdisk",
    "genisoimage",
    "jq",
    "kpartx",
    "lvm2",
    "mtools",
    "openssl",
    "parted",
    "rsync",
    "squashfs-tools",
    "udev",
    "util-linux",
    "xorriso",
    "zstd",
];
/// Scripts that write to a vfat file system where the kernel has no driver for it, by their paths
/// in the image.
const NO_VFAT: [(&str, &str); 2] = [
    (
        "usr/sbin/mount.vfat",
        include_str!("../../../assets/no-vfat/mount.vfat"),
    ),
    (
        "usr/local/bin/rsync",
        include_str!("../../../assets/no-vfat/rsync-for-vfat"),
    ),
];
/// The sources that decide how an image is converted.
const CONVERSION: [&str; 5] = [
    include_str!("../../../../crates/artifact-controller/src/plan/generated.rs"),
    include_str!("../../../../crates/artifact-controller/src/plan/generated/convert.dockerfile.j2"),
    include_str!(
        "../../../../crates/artifact-controller/src/plan/generated/kairos-init.dockerfile.j2"
    ),
    include_str!("../../../../crates/artifact-controller/src/plan/tools/buildah.rs"),
    include_str!("../../../../crates/artifact-controller/src/plan/tools/kairos_init.rs"),
];

/// Stores [`DEBIAN`]. Returns the cache directory for [`KAIROS`], which changes whenever the
/// conversion does. `kairos_init` is the result of [`put_tools`].
pub(crate) fn put_debian(store: &Store, kairos_init: &str) -> PathBuf {
    let cache = assets::cache_directory().unwrap();
    let debian = images::debian(&cache, &["apt"]).unwrap();
    store.put(DEBIAN, debian).unwrap();
    let sources = CONVERSION.concat();
    cached(&cache, &format!("{VERSION} {kairos_init} {sources}"))
}

/// Stores the images of the build tools. Returns a value that identifies kairos-init.
pub(crate) fn put_tools(store: &Store) -> String {
    let cache = assets::cache_directory().unwrap();
    let worker = operator::binary("artifact-worker").unwrap();
    let tools = images::debian(&cache, &PACKAGES)
        .and_then(operator::with_current_buildah)
        .unwrap()
        .binary("artifact-worker", &worker)
        .unwrap();
    match assets::kairos_tools() {
        Some(KairosTools::Directory(_)) => put_binaries(store, tools),
        Some(KairosTools::Images(names)) => {
            store.put(TOOLS, tools).unwrap();
            put_official(store, &cache, &names)
        }
        None => panic!("run the test by `cargo xtask test` with `--kairos-tools DIRECTORY`"),
    }
}

/// Adds the binaries in the directory to the tools image. Returns a value that identifies
/// kairos-init.
fn put_binaries(store: &Store, tools: Image) -> String {
    let binary = |name: &str| {
        let found = assets::kairos_binary(name).unwrap();
        found.unwrap_or_else(|| panic!("the directory of --kairos-tools has no {name}"))
    };
    let mut all = tools
        .binary("usr/local/bin/auroraboot", &binary("auroraboot"))
        .unwrap();
    if !kernel_has_vfat() {
        for (path, script) in NO_VFAT {
            all = all.file(path, 0o755, script.as_bytes()).unwrap();
        }
    }
    let blobs = all.finish().unwrap();
    for name in [TOOLS, AURORABOOT, BUILDAH] {
        store.put_blobs(name, &blobs).unwrap();
    }
    let kairos_init = binary("kairos-init");
    let image = Image::new(ImageConfig::default())
        .binary("kairos-init", &kairos_init)
        .unwrap();
    store.put(KAIROS_INIT, image).unwrap();
    // The binary's path in the cache contains its checksum, and so identifies it.
    kairos_init.display().to_string()
}

/// Returns `true` if the vfat driver is built in, loaded, or available as a module.
fn kernel_has_vfat() -> bool {
    let is_loaded = fs::read_to_string("/proc/filesystems")
        .unwrap()
        .contains("vfat");
    let module = Command::new("modprobe")
        .args(["--dry-run", "vfat"])
        .output();
    is_loaded || module.is_ok_and(|output| output.status.success())
}

/// Stores the images that the developer names. Returns the name of the image with kairos-init.
fn put_official(store: &Store, cache: &Path, names: &[String]) -> String {
    let put = |tool: &str, target: &str| {
        let is_it = |name: &&String| name.contains(&format!("/{tool}:"));
        let Some(name) = names.iter().find(is_it) else {
            panic!("--kairos-tools names no image {tool}: {names:?}")
        };
        let directory = cached(cache, name);
        if !directory.exists() {
            assets::copy_image(&format!("docker://{name}"), &directory).unwrap();
        }
        store.put_directory(target, &directory).unwrap();
        name.clone()
    };
    put("auroraboot", AURORABOOT);
    put("buildah", BUILDAH);
    put("kairos-init", KAIROS_INIT)
}

/// Returns the cache directory for the image built from `recipe`.
fn cached(cache: &Path, recipe: &str) -> PathBuf {
    let key = hex::encode(Sha256::digest(recipe));
    cache.join(format!("kairos-image-{}", &key[..16]))
}
