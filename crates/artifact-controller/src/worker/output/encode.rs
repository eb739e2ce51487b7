//! Writes the raw disk in the disk formats of clouds and QEMU.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek as _, SeekFrom, Write};
use std::path::Path;

use anyhow::Result;
use flate2::Compression;
use flate2::write::GzEncoder;

use super::checksum::Checksum;
use crate::plan::formats::Encoding;
use crate::worker::fs::with_path;

mod qcow2;

const CHUNK: usize = 1 << 20;
/// QEMU accepts only disks of whole sectors.
const SECTOR: u64 = 512;
/// Azure accepts only disks of whole MiB.
const MEBIBYTE: u64 = 1 << 20;
/// Google Cloud accepts only disks of whole GiB.
const GIBIBYTE: u64 = 1 << 30;

/// Copies a file in this encoding. Returns the size and the SHA-256 of the copy.
pub(crate) fn copy_file(
    source: &Path,
    target: &Path,
    encoding: Encoding,
) -> Result<(u64, [u8; 32])> {
    let from = with_path("open", source, File::open(source))?;
    let mut to = Target::new(with_path("create", target, File::create(target))?);
    with_path("write", target, encode(encoding, from, &mut to))?;
    with_path("sync", target, to.finish())
}

/// A file whose size and checksum are computed while it is written. Zeros become holes in the file:
/// most of a disk image is empty, and need not take space in the volume.
struct Target {
    file: File,
    zeros: Vec<u8>,
    bytes: u64,
    hasher: Checksum,
}

impl Target {
    fn new(file: File) -> Self {
        Self {
            file,
            zeros: vec![0; CHUNK],
            bytes: 0,
            hasher: Checksum::new(),
        }
    }

    /// Writes all data to the disk. Returns the size and the checksum.
    fn finish(self) -> io::Result<(u64, [u8; 32])> {
        // A hole at the end exists only once the length is set.
        self.file.set_len(self.bytes)?;
        self.file.sync_all()?;
        Ok((self.bytes, self.hasher.finalize()))
    }
}

impl Write for Target {
    fn write(&mut self, part: &[u8]) -> io::Result<usize> {
        let part = &part[..part.len().min(CHUNK)];
        if self.zeros.starts_with(part) {
            let length = i64::try_from(part.len()).unwrap_or_default();
            self.file.seek(SeekFrom::Current(length))?;
        } else {
            self.file.write_all(part)?;
        }
        self.hasher.update(part);
        self.bytes += u64::try_from(part.len()).unwrap_or_default();
        Ok(part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Writes the content of `source` to `target` in this encoding. An encoding makes one file from one
/// file, and does not know their names.
fn encode(encoding: Encoding, source: File, target: &mut Target) -> io::Result<()> {
    let size = source.metadata()?.len();
    match encoding {
        Encoding::Plain | Encoding::Directory => copy(source, target),
        Encoding::Qcow2 => qcow2::write(&source, size.next_multiple_of(SECTOR), target),
        Encoding::Vhd => {
            let size = size.next_multiple_of(MEBIBYTE);
            copy(padded(source, size), target)?;
            let footer = vhd_footer(size, &target.hasher.clone().finalize()[..16]);
            target.write_all(&footer)
        }
        Encoding::GoogleCloud => google_cloud(source, size.next_multiple_of(GIBIBYTE), target),
    }
}

/// Writes an archive with the disk, padded to `size`.
fn google_cloud(source: File, size: u64, target: &mut Target) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_size(size);
    header.set_mode(0o644);
    let mut archive = tar::Builder::new(GzEncoder::new(target, Compression::fast()));
    archive.append_data(&mut header, "disk.raw", padded(source, size))?;
    archive.into_inner()?.finish().map(|_| ())
}

fn padded(source: File, size: u64) -> impl Read {
    source.chain(io::repeat(0)).take(size)
}

fn copy(source: impl Read, target: &mut Target) -> io::Result<()> {
    let mut source = BufReader::with_capacity(CHUNK, source);
    io::copy(&mut source, target).map(|_| ())
}

/// Returns the footer that turns a raw disk into a fixed VHD, see Microsoft's Virtual Hard Disk
/// Image Format Specification.
fn vhd_footer(size: u64, id: &[u8]) -> [u8; 512] {
    let mut footer = [0; 512];
    let mut put = |offset: usize, bytes: &[u8]| {
        footer[offset..offset + bytes.len()].copy_from_slice(bytes);
    };
    put(0, b"conectix");
    // Reserved, always set.
    put(8, &2_u32.to_be_bytes());
    // Version 1.0.
    put(12, &0x0001_0000_u32.to_be_bytes());
    // A fixed disk has no further header.
    put(16, &u64::MAX.to_be_bytes());
    // With this creator, readers use the size instead of the geometry.
    put(28, b"win ");
    put(36, b"Wi2k");
    put(40, &size.to_be_bytes());
    put(48, &size.to_be_bytes());
    put(56, &geometry(size / 512));
    // A fixed disk.
    put(60, &2_u32.to_be_bytes());
    put(68, id);
    let sum: u32 = footer.iter().map(|byte| u32::from(*byte)).sum();
    footer[64..68].copy_from_slice(&(!sum).to_be_bytes());
    footer
}

/// Returns cylinders, heads and sectors per track, as the specification computes them for disks of
/// more than 250 MB.
fn geometry(sectors: u64) -> [u8; 4] {
    let per_track = if sectors >= 65_535 * 16 * 63 { 255 } else { 63 };
    let [.., high, low] = (sectors / u64::from(per_track) / 16)
        .min(65_535)
        .to_be_bytes();
    [high, low, 16, per_track]
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use sha2::{Digest as _, Sha256};

    use super::*;

    /// Returns the raw disk in another encoding, and how many bytes of the volume it takes.
    fn encoded(encode: impl FnOnce(File, &mut Target) -> io::Result<()>) -> (Vec<u8>, u64) {
        let directory = tempfile::tempdir().unwrap();
        let from = directory.path().join("from");
        let to = directory.path().join("to");
        std::fs::write(&from, disk()).unwrap();
        let mut target = Target::new(File::create(&to).unwrap());
        encode(File::open(from).unwrap(), &mut target).unwrap();
        let (bytes, sum) = target.finish().unwrap();
        let content = std::fs::read(&to).unwrap();
        assert_eq!(u64::try_from(content.len()), Ok(bytes));
        assert_eq!(<[u8; 32]>::from(Sha256::digest(&content)), sum);
        (content, to.metadata().unwrap().blocks() * 512)
    }

    fn disk() -> Vec<u8> {
        let mut disk = vec![0; (5 << 20) + 512];
        disk[3 << 20] = 7;
        disk
    }

    #[test]
    fn qcow2_omits_empty_clusters() {
        const CLUSTER: usize = 1 << 16;
        let (content, _) = encoded(|disk, target| encode(Encoding::Qcow2, disk, target));
        // Header, list, counts, directory, table, and one cluster of the disk.
        assert_eq!(content.len(), 6 * CLUSTER);
        assert_eq!(&content[..8], b"QFI\xfb\0\0\0\x03");
        let number = |offset: usize| {
            let bytes = content[offset..offset + 8].try_into().unwrap();
            // The first bit of an address is a flag.
            usize::try_from(u64::from_be_bytes(bytes) & (u64::MAX >> 1)).unwrap()
        };
        assert_eq!(number(24), disk().len());
        let table = number(number(40));
        let read: Vec<u8> = (0..disk().len().div_ceil(CLUSTER))
            .flat_map(|index| match number(table + 8 * index) {
                0 => vec![0; CLUSTER],
                offset => content[offset..offset + CLUSTER].to_vec(),
            })
            .take(disk().len())
            .collect();
        assert!(read == disk(), "the same content");
        let counts = &content[number(number(48))..][..7 * 2];
        assert_eq!(counts, [0, 1, 0, 1, 0, 1, 0, 1, 0, 1, 0, 1, 0, 0]);
    }

    #[test]
    fn vhd_is_padded_and_has_footer() {
        let (content, taken) = encoded(|disk, target| encode(Encoding::Vhd, disk, target));
        assert_eq!(content.len(), (6 << 20) + 512);
        assert_eq!(content[..5 << 20], disk()[..5 << 20]);
        assert!(taken <= 2 << 20, "{taken} bytes");
        let footer = &content[6 << 20..];
        assert_eq!(&footer[..8], b"conectix");
        assert_eq!(footer[48..56], (6_u64 << 20).to_be_bytes());
        let sum = footer.iter().map(|byte| u32::from(*byte)).sum::<u32>();
        let checksum = &footer[64..68];
        let without = sum - checksum.iter().map(|byte| u32::from(*byte)).sum::<u32>();
        assert_eq!(checksum, (!without).to_be_bytes());
    }

    #[test]
    fn vhd_geometry_follows_specification() {
        // Computed by hand.
        for (mebibytes, expected) in [(1024, (2080, 16, 63)), (130_048, (65_278, 16, 255))] {
            let [high, low, heads, per_track] = geometry(mebibytes << 11);
            let cylinders = u16::from_be_bytes([high, low]);
            assert_eq!((cylinders, heads, per_track), expected, "{mebibytes} MiB");
        }
    }

    #[test]
    fn gce_archive_has_padded_disk() {
        let (content, _) = encoded(|disk, target| google_cloud(disk, 8 << 20, target));
        let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(&*content));
        let mut entries = archive.entries().unwrap();
        let entry = entries.next().unwrap().unwrap();
        assert_eq!(entry.path().unwrap().to_str(), Some("disk.raw"));
        assert_eq!(entry.size(), 8 << 20);
        let mut begin = Vec::new();
        entry.take(6 << 20).read_to_end(&mut begin).unwrap();
        assert_eq!(begin[..disk().len()], disk());
    }
}
