//! Reads the EFI binaries of Trusted Boot: systemd-boot, and unified kernel images (UKIs). A UKI
//! holds a whole system and can exceed 1 GiB, so no file is loaded into memory.
//!
//! - <https://learn.microsoft.com/windows/win32/debug/pe-format>
//! - <https://uapi-group.org/specifications/specs/unified_kernel_image/>

mod signature;

use std::fs::File;
use std::io::{BufReader, Read, Seek as _, SeekFrom};
use std::ops::Range;
use std::path::Path;

use anyhow::{Context as _, ensure};
use kairos_host::release::{KAIROS_RELEASE, Release};
use object::pe::IMAGE_DIRECTORY_ENTRY_SECURITY;
use object::read::pe::PeFile64;
use object::{LittleEndian as LE, ReadCache};
use ruzstd::decoding::StreamingDecoder;

pub(crate) use signature::{Signer, Verified};

/// Maximum size of a part of a file that is loaded into memory. Real parts have a few KiB.
const MAX_LOADED_BYTES: u64 = 1 << 20;
/// Offset of the checksum from the PE signature.
const CHECKSUM_OFFSET: u64 = 88;
/// Offset of the certificate table's directory entry from the PE signature, in a 64-bit file.
const CERTIFICATE_ENTRY_OFFSET: u64 = 168;

/// An open 64-bit PE file. All ranges are offsets in the file.
#[derive(Debug)]
pub(crate) struct PeFile {
    file: File,
    /// The CPU architecture, as `IMAGE_FILE_MACHINE_*`.
    pub(crate) machine: u16,
    /// systemd-boot has its major version here, and 0 before version 254.
    pub(crate) major_version: u16,
    /// The name and the content of each section, without padding.
    sections: Vec<(Vec<u8>, Range<u64>)>,
    /// What a signature covers, in the order in which a firmware hashes it.
    signed: Vec<Range<u64>>,
    /// The table with the signatures. Empty if the file is not signed.
    certificate_table: Range<u64>,
}

impl PeFile {
    /// Opens a file and parses its headers.
    pub(crate) fn open(path: &Path) -> anyhow::Result<Self> {
        let file = File::open(path).context("it cannot be opened")?;
        let length = file.metadata()?.len();
        let cache = ReadCache::new(file.try_clone()?);
        let pe = PeFile64::parse(&cache).context("it is not an EFI binary")?;
        let range = |start: u32, size: u32| u64::from(start)..u64::from(start) + u64::from(size);
        let headers = pe.nt_headers();
        let table = pe.data_directory(IMAGE_DIRECTORY_ENTRY_SECURITY);
        let (start, size) = table.map_or((0, 0), object::pe::ImageDataDirectory::address_range);
        let certificate_table = range(start, size);

        let mut sections = Vec::new();
        let mut contents = Vec::new();
        for section in pe.section_table().iter() {
            let (start, size) = section.pe_file_range();
            sections.push((section.raw_name().to_vec(), range(start, size)));
            contents.push(range(start, section.size_of_raw_data.get(LE)));
        }
        contents.sort_by_key(|content| content.start);

        // The hash leaves out what signing changes: the checksum, and the table with its entry.
        let base = u64::from(pe.dos_header().nt_headers_offset());
        let (checksum, entry) = (base + CHECKSUM_OFFSET, base + CERTIFICATE_ENTRY_OFFSET);
        let header_size = u64::from(headers.optional_header.size_of_headers.get(LE));
        let hashed = header_size + contents.iter().map(size_of_range).sum::<u64>();
        let end = length.checked_sub(size_of_range(&certificate_table));
        let end = end
            .filter(|end| *end >= hashed)
            .context("it is truncated")?;
        let mut signed = vec![0..checksum, checksum + 4..entry, entry + 8..header_size];
        signed.extend(contents);
        signed.push(hashed..end);

        Ok(Self {
            file,
            machine: headers.file_header.machine.get(LE).0,
            major_version: headers.optional_header.major_image_version.get(LE),
            sections,
            signed,
            certificate_table,
        })
    }

    /// Returns the text of a small section, without NUL bytes.
    pub(crate) fn text(&self, name: &str) -> Option<String> {
        let content = self.load(self.section(name)?).ok()?;
        Some(String::from_utf8_lossy(&content).replace('\0', ""))
    }

    /// Returns the system in a UKI, as a cpio archive. Fails unless the initrd is compressed with
    /// zstd, as AuroraBoot writes it.
    ///
    /// Call this only for a verified UKI, because a crafted archive could use a lot of memory.
    pub(crate) fn system(&self) -> anyhow::Result<impl Read> {
        let initrd = self.section(".initrd").context("the UKI has no initrd")?;
        StreamingDecoder::new(BufReader::new(self.reader(initrd)?))
            .context("the initrd of the UKI is not compressed with zstd")
    }

    /// Reads the release file of [`Self::system`], which is near the start of the archive.
    pub(crate) fn release(&self) -> Option<Release> {
        let mut archive = self.system().ok()?;
        loop {
            let mut file = cpio::NewcReader::new(&mut archive).ok()?;
            if file.entry().is_trailer() {
                return None;
            }
            if file.entry().name().trim_start_matches("./") == KAIROS_RELEASE {
                let mut text = String::new();
                (&mut file)
                    .take(MAX_LOADED_BYTES)
                    .read_to_string(&mut text)
                    .ok()?;
                return Some(Release::parse(&text)).filter(Release::is_kairos);
            }
            file.finish().ok()?;
        }
    }

    /// Finds a section of the default profile. In a UKI with profiles, each `.profile` section
    /// starts a profile, whose sections override the common sections before the first profile.
    fn section(&self, name: &str) -> Option<&Range<u64>> {
        let (_, range) = self
            .sections
            .split(|(found, _)| found == b".profile")
            .take(2)
            .flatten()
            .filter(|(found, _)| found == name.as_bytes())
            .last()?;
        Some(range)
    }

    fn reader(&self, range: &Range<u64>) -> std::io::Result<impl Read> {
        let mut file = &self.file;
        file.seek(SeekFrom::Start(range.start))?;
        Ok(file.take(size_of_range(range)))
    }

    fn load(&self, range: &Range<u64>) -> anyhow::Result<Vec<u8>> {
        ensure!(size_of_range(range) <= MAX_LOADED_BYTES, "it is malformed");
        let mut content = Vec::new();
        self.reader(range)?.read_to_end(&mut content)?;
        Ok(content)
    }
}

fn size_of_range(range: &Range<u64>) -> u64 {
    range.end.saturating_sub(range.start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_first_profile_overrides_common_sections() {
        let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/trusted-boot");
        let mut file = PeFile::open(&data.join("v1.efi")).unwrap();
        for (names, expected) in [
            (".linux .pcrsig", Some(1)),
            (".pcrsig .profile .cmdline .profile .pcrsig", Some(0)),
            (".pcrsig .profile .pcrsig .profile .pcrsig", Some(2)),
            (".linux .profile .cmdline .profile .pcrsig", None),
        ] {
            file.sections = names
                .split(' ')
                .zip(0..)
                .map(|(name, at)| (name.into(), at..at))
                .collect();
            let found = file.section(".pcrsig").map(|range| range.start);
            assert_eq!(found, expected, "{names}");
        }
    }
}
