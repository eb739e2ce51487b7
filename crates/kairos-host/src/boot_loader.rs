//! The boot loader of a Kairos host: which image it boots next, and how to make it fall back.

pub mod grub;
mod interface;
pub mod systemd_boot;

use crate::boot::Boot;
use crate::root::HostRoot;

pub use interface::{BootLoader, ImageId, Slot};

/// Returns the boot loader of a host.
pub fn detect<'a>(host: &'a HostRoot, boot: &Boot) -> Box<dyn BootLoader + 'a> {
    if boot.is_trusted() {
        Box::new(systemd_boot::SystemdBoot::new(host))
    } else {
        Box::new(grub::Grub::new(host))
    }
}
