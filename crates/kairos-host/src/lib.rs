//! Inspects a Kairos host and controls its boot loader, without a Kubernetes client. The
//! node-labeller and the node agent's upgrade and rollback all read a host through this crate, so
//! they interpret it the same way.
//!
//! A host has up to three system images. It normally boots the *active* image. An upgrade keeps the
//! previous active image as the *passive* image, to which the boot loader falls back if the new one
//! does not boot. The *recovery* image is on a separate partition.
//!
//! | module | purpose |
//! | --- | --- |
//! | [`root`] | reads host files without following symlinks out of the host's root |
//! | [`release`] | parses and changes the release file of a root file system |
//! | [`cloud_config`] | reads a cloud config as Kairos does |
//! | [`digest`] | records the image from which a system was installed |
//! | [`version`] | compares versions, and finds them in image tags |
//! | [`boot`] | detects which image the host has booted |
//! | [`boot_loader`] | reads and changes which image boots next |
//! | [`commands`] | finds and runs external commands |
//! | [`output`] | reads the output of a running command |
//! | [`timeout`] | gives up on a blocking call |
//!
//! The kubectl plugin also runs on macOS, where only [`version`] and [`cloud_config`] exist.

#[cfg(target_os = "linux")]
pub mod boot;
#[cfg(target_os = "linux")]
pub mod boot_loader;
pub mod cloud_config;
#[cfg(target_os = "linux")]
pub mod commands;
#[cfg(target_os = "linux")]
pub mod digest;
#[cfg(target_os = "linux")]
pub mod output;
#[cfg(target_os = "linux")]
pub mod release;
#[cfg(target_os = "linux")]
pub mod root;
#[cfg(target_os = "linux")]
pub mod timeout;
pub mod version;

#[cfg(test)]
mod testing {
    use std::os::unix::fs::symlink;

    use proptest::test_runner::{Config, RngSeed};

    use crate::root::HostRoot;

    /// Makes a property test try the same inputs in each run.
    pub(crate) fn seeded() -> Config {
        Config {
            rng_seed: RngSeed::Fixed(1),
            failure_persistence: None,
            ..Config::default()
        }
    }

    /// Returns a root with these files. Content that starts with `-> ` makes a symlink.
    pub(crate) fn root(files: &[(&str, &str)]) -> (tempfile::TempDir, HostRoot) {
        let directory = tempfile::tempdir().unwrap();
        for (path, content) in files {
            let path = directory.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            match content.strip_prefix("-> ") {
                Some(target) => symlink(target, path).unwrap(),
                None => std::fs::write(path, content).unwrap(),
            }
        }
        let root = HostRoot::open(directory.path()).unwrap();
        (directory, root)
    }
}
