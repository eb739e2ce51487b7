//! Moves the finished files to the volume. Each file appears complete or not at all.

use std::collections::BTreeMap;
use std::fs::File;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::thread;

use anyhow::{Result, bail, ensure};
use operator_runtime::names::short_hash;

use sha2::{Digest as _, Sha256};

use super::encode::copy_file;
use crate::plan::formats::{Encoding, OutputFile, PlannedFile};
use crate::plan::{Plan, paths};
use crate::worker::fs::{
    Layout, clear_directory, create_directory, entries, remove, with_path, write,
};
use crate::worker::inspect::disk;
use crate::worker::report::{BuildReport, FileDigest};
use crate::worker::tools::reuse;

/// Files with this suffix get a checksum file.
const WITH_CHECKSUM: &str = ".iso";
/// The suffix of the empty file that lets `deploy/nginx` serve a file without a password.
const PUBLIC: &str = ".public";

/// Copies all files to a hidden staging directory, then moves them out, then removes files of the
/// previous build that this build does not have. Returns the report. Other `OSArtifact`s may use
/// the same volume.
pub(crate) fn collect(layout: &Layout, plan: &Plan) -> Result<String> {
    let volume = layout.path(paths::ARTIFACTS);
    let staging = volume.join(format!(".kairos-build-{}", short_hash(&[&plan.artifact])));
    remove(&staging)?;
    let files = plan.output_files();
    // Find all files before the first copy, so that an incomplete build changes nothing.
    let sources: Vec<PathBuf> = files
        .iter()
        .map(|file| find(layout, &file.name, file.output))
        .collect::<Result<_>>()?;
    let mut report = BuildReport::default();
    let with_size = |source| Some((source, disk::min_gibibytes(source)?));
    if let Some((raw, gibibytes)) = sources.iter().map(PathBuf::as_path).find_map(with_size) {
        report.min_disk = Some(gibibytes);
        if plan.files.disk_size.is_none() {
            with_path("enlarge", raw, disk::enlarge(raw, gibibytes))?;
        }
    }
    create_directory(&staging)?;
    let copies = copy_all(&files, &sources, &staging)?;
    let mut names = Vec::new();
    for (file, (bytes, sha256)) in files.iter().zip(copies) {
        let checksum = hex::encode(sha256);
        println!("{}: {bytes} bytes, sha256 {checksum}", file.name);
        report.files.push(FileDigest::new(bytes, &sha256));
        let mut own = vec![file.name.clone()];
        if file.output.suffix.ends_with(WITH_CHECKSUM) {
            let name = checksum_file(&file.name);
            // Two spaces: `sha256sum --check` of busybox rejects a single one.
            write(&staging.join(&name), format!("{checksum}  {}\n", file.name))?;
            own.push(name);
        }
        for name in own {
            let mark = format!("{name}{PUBLIC}");
            // The previous build's mark must not apply to the new file.
            remove(&volume.join(&mark))?;
            names.push(name);
            if file.is_public {
                write(&staging.join(&mark), "")?;
                names.push(mark);
            }
        }
    }
    reuse::attach_origin(layout, &staging.join(plan.image_file()));
    for name in &names {
        let target = volume.join(name);
        // `rename` cannot replace a directory that is not empty.
        if target.is_dir() {
            remove(&target)?;
        }
        with_path(
            "rename to",
            &target,
            std::fs::rename(staging.join(name), &target),
        )?;
    }
    // Remove the outdated files of the previous build, because exporters copy everything in the
    // volume.
    for name in plan
        .previous_files
        .iter()
        .flat_map(|name| [checksum_file(name), name.clone()])
        .flat_map(|name| [format!("{name}{PUBLIC}"), name])
    {
        if !names.contains(&name) && !name.contains('/') {
            remove(&volume.join(name))?;
        }
    }
    remove(&staging)?;
    let synced = File::open(&volume).and_then(|directory| directory.sync_all());
    with_path("sync", &volume, synced)?;
    // Frees space for the push. An error does not fail the build, whose files are complete.
    if let Err(error) = clear_directory(&layout.path(paths::SCRATCH)) {
        eprintln!("{error}");
    }
    Ok(report.message())
}

/// Copies the files at the same time, so that one is hashed while another waits for the volume.
/// Returns their sizes and checksums in the same order.
fn copy_all(
    files: &[PlannedFile],
    sources: &[PathBuf],
    directory: &Path,
) -> Result<Vec<(u64, [u8; 32])>> {
    thread::scope(|scope| {
        let mut copies = Vec::new();
        for (file, source) in files.iter().zip(sources) {
            let target = directory.join(&file.name);
            let copy = move || match file.output.encoding {
                Encoding::Directory => copy_directory(source, &target),
                encoding => copy_file(source, &target, encoding),
            };
            copies.push(thread::Builder::new().spawn_scoped(scope, copy)?);
        }
        copies
            .into_iter()
            .map(|copy| copy.join().unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    })
}

fn checksum_file(name: &str) -> String {
    format!("{name}.sha256")
}

/// Returns the path where the steps have left the file.
fn find(layout: &Layout, name: &str, output: &OutputFile) -> Result<PathBuf> {
    let mut problem = "was not built";
    for from in output.from {
        let mut found = matching(&layout.path(from))?;
        let count = found.len();
        ensure!(
            count < 2,
            "{count} files could be {name}. Check the logs of the steps"
        );
        let metadata = found.first().and_then(|path| path.metadata().ok());
        match metadata {
            Some(metadata) if metadata.is_dir() || metadata.len() > 0 => return Ok(found.remove(0)),
            Some(_) => problem = "is empty",
            None => {}
        }
    }
    bail!("{name} {problem}, although no step failed. Check the logs of the steps")
}

/// Returns the path, or the files that match if its last part has a `*`. AuroraBoot chooses some
/// names itself.
fn matching(path: &Path) -> Result<Vec<PathBuf>> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let Some((prefix, suffix)) = name.split_once('*') else {
        return Ok(vec![path.to_owned()]);
    };
    let mut found = entries(path.parent().unwrap_or(path))?;
    found.retain(|(name, _)| name.starts_with(prefix) && name.ends_with(suffix));
    Ok(found.into_iter().map(|(_, path)| path).collect())
}

/// Copies a directory with everything in it. Returns the size of all files, and the SHA-256 of what
/// `sha256sum` prints for them in the order of their paths.
fn copy_directory(source: &Path, target: &Path) -> Result<(u64, [u8; 32])> {
    let mut files = BTreeMap::new();
    let mut directories = vec![String::new()];
    while let Some(directory) = directories.pop() {
        create_directory(&target.join(&directory))?;
        for (name, from) in entries(&source.join(&directory))? {
            let path = format!("{directory}{name}");
            if from.is_dir() {
                directories.push(format!("{path}/"));
            } else {
                let digest = copy_file(&from, &target.join(&path), Encoding::Plain)?;
                files.insert(path, digest);
            }
        }
    }
    let lines: Vec<String> = files
        .iter()
        .map(|(path, (_, sum))| format!("{}  {path}\n", hex::encode(sum)))
        .collect();
    let sum = Sha256::digest(lines.concat()).into();
    Ok((files.values().map(|(bytes, _)| bytes).sum(), sum))
}
