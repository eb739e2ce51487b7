//! Computes the smallest disk for the first boot of a disk image. The first boot adds two
//! partitions: state (three times the recovery partition and 100 MiB) and persistent. A disk that
//! boots the active system at once (`disk.boot_active`) has the state partition already, as its
//! last one.

use std::fs::File;
use std::io::{self, Read as _};
use std::ops::Range;
use std::path::Path;

/// Bytes of a block, the unit of the partition table.
const BLOCK: usize = 512;
const BLOCKS_PER_GIBIBYTE: u64 = 1 << 21;
/// Start of the header of a GUID partition table, which is the second block of a disk.
const SIGNATURE: &[u8] = b"EFI PART";
/// Number and bytes of the entries after the header. All common tools write these.
const ENTRIES: usize = 128;
const ENTRY_BYTES: usize = 128;
/// Names of the partitions.
const RECOVERY: &str = "recovery";
const STATE: &str = "state";

/// Returns the size of the smallest disk in GiB, or `None` if the file is not such an image.
pub(crate) fn min_gibibytes(path: &Path) -> Option<u64> {
    let mut table = vec![0; 2 * BLOCK + ENTRIES * ENTRY_BYTES];
    File::open(path).ok()?.read_exact(&mut table).ok()?;
    let (header, entries) = table[BLOCK..].split_at(BLOCK);
    let (entries, _) = entries.as_chunks::<ENTRY_BYTES>();
    let partition = |wanted: &str| {
        let entry = entries.iter().find(|entry| name(entry) == wanted)?;
        blocks(entry)
    };
    let needed = if let Some(state) = partition(STATE) {
        state.end
    } else {
        let recovery = partition(RECOVERY)?;
        recovery.end.checked_sub(recovery.start)?.checked_mul(4)?
    };
    // 1 GiB for everything else.
    let size = needed.div_ceil(BLOCKS_PER_GIBIBYTE) + 1;
    header.starts_with(SIGNATURE).then_some(size)
}

/// Enlarges a raw disk to this size in GiB, unless it is larger. Like AuroraBoot's setting
/// `disk.size`, this only appends a hole, which the first boot turns into partitions.
pub(crate) fn enlarge(path: &Path, gibibytes: u64) -> io::Result<()> {
    let disk = File::options().write(true).open(path)?;
    disk.set_len(disk.metadata()?.len().max(gibibytes << 30))
}

/// Returns the blocks of a partition.
fn blocks(entry: &[u8; ENTRY_BYTES]) -> Option<Range<u64>> {
    let number = |offset: usize| Some(u64::from_le_bytes(entry[offset..][..8].try_into().ok()?));
    Some(number(32)?..number(40)?.checked_add(1)?)
}

/// Returns the name of a partition: up to 36 characters in UTF-16.
fn name(entry: &[u8; ENTRY_BYTES]) -> String {
    let name = String::from_utf16le_lossy(&entry[56..]);
    name.split('\0').next().map_or_default(str::to_owned)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns the beginning of a disk with these partitions: name, and size in blocks.
    pub(in crate::worker) fn table(partitions: &[(&str, u64)]) -> Vec<u8> {
        let mut disk = vec![0; 34 * 512];
        disk[512..520].copy_from_slice(SIGNATURE);
        let mut first = 2048;
        for (index, (name, blocks)) in partitions.iter().enumerate() {
            let entry = &mut disk[1024 + index * 128..][..128];
            entry[32..40].copy_from_slice(&u64::to_le_bytes(first));
            entry[40..48].copy_from_slice(&u64::to_le_bytes(first + blocks - 1));
            for (offset, unit) in name.encode_utf16().enumerate() {
                entry[56 + 2 * offset..][..2].copy_from_slice(&unit.to_le_bytes());
            }
            first += blocks;
        }
        disk
    }

    fn min_of(content: &[u8]) -> Option<u64> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), content).unwrap();
        min_gibibytes(file.path())
    }

    #[test]
    fn size_follows_recovery_partition() {
        // 2.7 GiB, as in an image of a Debian system.
        let recovery = 2_700 * 2048;
        let disk = table(&[("efi", 131_072), ("oem", 131_072), ("recovery", recovery)]);
        assert_eq!(min_of(&disk), Some(12));
    }

    #[test]
    fn size_follows_existing_state_partition() {
        let gibibyte = 1 << 21;
        let state = ("state", 8 * gibibyte);
        assert_eq!(
            min_of(&table(&[("recovery", 5 * gibibyte), state])),
            Some(15)
        );
        assert_eq!(min_of(&table(&[state])), Some(10));
    }

    #[test]
    fn unreadable_partition_table_gives_no_size() {
        let mut broken = table(&[("recovery", 1)]);
        broken[1024 + 32..1024 + 40].fill(0xff);
        for content in [
            &b""[..],
            b"short",
            &[0; 2048],
            &table(&[("efi", 1)]),
            &broken,
        ] {
            assert_eq!(min_of(content), None);
        }
    }
}
