//! SHA-256 for images and disks. It uses ring, because the crate sha2 is several times slower on
//! CPUs without SHA instructions, and a build hashes gigabytes.

use std::io;

use ring::digest::{Context, SHA256};

/// The SHA-256 of the bytes so far.
#[derive(Clone)]
pub(crate) struct Checksum(Context);

impl Checksum {
    pub(crate) fn new() -> Self {
        Self(Context::new(&SHA256))
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    pub(crate) fn finalize(self) -> [u8; 32] {
        let mut sum = [0; 32];
        sum.copy_from_slice(self.0.finish().as_ref());
        sum
    }
}

impl io::Write for Checksum {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
