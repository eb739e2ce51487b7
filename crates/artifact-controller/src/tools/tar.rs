//! Command lines of GNU tar, which is part of the image with AuroraBoot.

use super::command_line::{Argv, CommandLine};

/// Packs a directory with owners, links and file capabilities. Writes the archive to the standard
/// output.
pub(crate) fn pack(directory: &str) -> Argv {
    CommandLine::new(&["tar", "--create", "--numeric-owner", "--xattrs"])
        .flag("--xattrs-include", "security.capability")
        .flag("--exclude", "./lost+found")
        .flag("--directory", directory)
        .flag("--file", "-")
        .positional(&["."])
}
