//! Finds the commands of a Kairos system.

use kairos_host::commands::Commands;
use kairos_host::root::HostRoot;

/// The directories of a system in which commands are searched. They leave out `/usr/local`, where
/// the persistent partition hides the files of the image.
pub(crate) const SYSTEM_PATH: [&str; 4] = ["usr/sbin", "usr/bin", "sbin", "bin"];

/// Returns a copy of `commands` that finds only the commands of the system at `root`.
pub(crate) fn of_system(commands: &Commands, root: &HostRoot) -> Commands {
    let path = SYSTEM_PATH.map(|directory| root.display(directory));
    commands.with_variable("PATH", path.join(":"))
}
