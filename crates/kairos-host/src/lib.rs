//! What this project knows about a Kairos host, without a Kubernetes client. The node-labeller, the
//! upgrade and the rollback all read a host through this crate, so they cannot disagree about it.
//!
//! A host has up to three system images. It normally boots the *active* one. An upgrade keeps the
//! previous active image as the *passive* one, to which the boot loader falls back if the new one
//! does not boot. The *recovery* image is on a partition of its own.
//!
//! | module | answers |
//! | --- | --- |
//! | [`root`] | how to read a file of the host without following a symlink out of it |
//! | [`release`] | what a root file system contains |
//! | [`version`] | which of two versions is newer |
//! | [`boot`] | which image the host has booted |
//! | [`boot_loader`] | which image it boots next, and how to change that |
//! | [`programs`] | how external commands are found and run |

pub mod boot;
pub mod boot_loader;
pub mod programs;
pub mod release;
pub mod root;
pub mod version;

#[cfg(test)]
mod testing {
    use std::os::unix::fs::symlink;

    use crate::root::HostRoot;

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
