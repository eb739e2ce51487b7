//! Installs and removes the cloud configs with which the node agent acts in later boots.

use std::{fs, io};

use kairos_host::root::HostRoot;

use crate::host::files::{OEM, write_atomically};

/// Kairos skips a whole directory if one of its files is invalid, so each hook has a copy here.
pub(crate) const SECOND_DIRECTORY: &str = "usr/local/cloud-config";

/// Writes the hook with this file name. Only the copy in `/oem` is required.
pub(crate) fn install(host: &HostRoot, name: &str, config: &str) -> io::Result<()> {
    let second = host.join(SECOND_DIRECTORY);
    drop(fs::create_dir_all(&second));
    drop(write_atomically(&second.join(name), config.as_bytes()));
    write_atomically(&host.join(OEM).join(name), config.as_bytes())
}

/// Removes the hook with this file name, if the node has it.
pub(crate) fn remove(host: &HostRoot, name: &str) {
    for directory in [OEM, SECOND_DIRECTORY] {
        drop(fs::remove_file(host.join(directory).join(name)));
    }
}
