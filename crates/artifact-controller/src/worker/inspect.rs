//! Reads a built system, and rejects or warns of what would keep a machine from using it.

pub(super) mod architecture;
pub(super) mod bootable;
pub(super) mod bundles;
pub(super) mod disk;
pub(super) mod system;
pub(super) mod trusted_boot;
