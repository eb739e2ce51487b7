//! Writes what a build delivers: the container image, the disks, and their checksums.

pub(super) mod archive;
pub(super) mod checksum;
pub(super) mod collect;
mod encode;
pub(super) mod pack;
