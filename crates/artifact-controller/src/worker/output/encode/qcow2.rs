//! Writes a disk image for QEMU (`docs/interop/qcow2.rst` in its sources), without empty clusters.
//! All tables come first, because a target is written from the beginning to the end.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write};

/// Binary logarithm of the size of a cluster, the unit of the image.
const CLUSTER_BITS: u64 = 16;
const CLUSTER: u64 = 1 << CLUSTER_BITS;
/// Number of addresses in a cluster.
const ADDRESSES: u64 = CLUSTER / 8;
/// Number of reference counts in a cluster.
const COUNTS: u64 = CLUSTER / 2;
/// Marks the address of a cluster that no snapshot shares.
const UNSHARED: u64 = 1 << 63;

/// Writes the image of a disk with `size` bytes, a whole number of sectors.
pub(super) fn write(source: &File, size: u64, target: &mut impl Write) -> io::Result<()> {
    let allocated = allocated(source, size)?;
    // The directory has the addresses of the tables, which have those of the clusters of the disk.
    let tables = size.div_ceil(CLUSTER * ADDRESSES);
    let directory = tables.div_ceil(ADDRESSES);
    let data = u64::try_from(allocated.len()).unwrap_or_default();
    let others = 1 + directory + tables + data;
    // Every cluster of the image has a count, also those that hold counts and their addresses.
    let mut lists = 1_u64;
    let mut counts = 1_u64;
    while counts * COUNTS < others + lists + counts {
        counts += 1;
        lists = counts.div_ceil(ADDRESSES);
    }
    let lists_at = 1;
    let counts_at = lists_at + lists;
    let directory_at = counts_at + counts;
    let tables_at = directory_at + directory;
    let data_at = tables_at + tables;

    let header = [
        // The signature, and version 3 of the format.
        u64::from_be_bytes(*b"QFI\xfb\0\0\0\x03"),
        // No backing file.
        0,
        CLUSTER_BITS,
        size,
        tables,
        directory_at * CLUSTER,
        lists_at * CLUSTER,
        lists << 32,
        // No snapshots, and no optional features.
        0,
        0,
        0,
        0,
        // The binary logarithm of the bits of a count, and the length of this header.
        (4 << 32) + 104,
    ];
    let address = |offset: u64| (offset * CLUSTER).to_be_bytes();
    let unshared = |offset: u64| (UNSHARED | (offset * CLUSTER)).to_be_bytes();
    put(target, header.into_iter().map(u64::to_be_bytes))?;
    put(target, (counts_at..directory_at).map(address))?;
    put(target, (0..data_at + data).map(|_| 1_u16.to_be_bytes()))?;
    put(target, (tables_at..data_at).map(unshared))?;
    let mut offsets = allocated.iter().zip(data_at..).peekable();
    for table in 0..tables {
        let clusters = table * ADDRESSES..(table + 1) * ADDRESSES;
        let addresses = clusters.map(|index| {
            let offset = offsets.next_if(|(allocated, _)| **allocated == index);
            offset.map_or([0; 8], |(_, offset)| unshared(offset))
        });
        put(target, addresses)?;
    }
    let mut cluster = vec![0; 1 << CLUSTER_BITS];
    for index in allocated {
        read(source, index, &mut cluster)?;
        target.write_all(&cluster)?;
    }
    Ok(())
}

/// Returns the clusters of the disk that are not all zeros.
fn allocated(source: &File, size: u64) -> io::Result<Vec<u64>> {
    let mut cluster = vec![0; 1 << CLUSTER_BITS];
    let zeros = cluster.clone();
    let mut allocated = Vec::new();
    for index in 0..size.div_ceil(CLUSTER) {
        read(source, index, &mut cluster)?;
        if cluster != zeros {
            allocated.push(index);
        }
    }
    Ok(allocated)
}

/// Reads a cluster of the disk. After the end of the disk there are zeros.
fn read(mut source: &File, index: u64, cluster: &mut [u8]) -> io::Result<()> {
    source.seek(SeekFrom::Start(index * CLUSTER))?;
    source.chain(io::repeat(0)).read_exact(cluster)
}

/// Writes numbers, and zeros up to the end of their last cluster.
fn put<const BYTES: usize>(
    target: &mut impl Write,
    numbers: impl Iterator<Item = [u8; BYTES]>,
) -> io::Result<()> {
    let mut bytes: Vec<u8> = numbers.flatten().collect();
    bytes.resize(bytes.len().next_multiple_of(1 << CLUSTER_BITS), 0);
    target.write_all(&bytes)
}
