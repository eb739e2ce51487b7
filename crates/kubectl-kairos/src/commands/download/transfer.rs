//! Copies files out of a Pod and verifies them. Data goes to `NAME.part`, which is renamed only
//! once its checksum matches.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use api_types::osartifact::ArtifactFile;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use sha2::{Digest as _, Sha256};
use tokio::fs::{File, OpenOptions};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use crate::output::text::one_line;

/// Number of consecutive attempts without progress after which a download fails.
const MAX_ATTEMPTS: usize = 5;
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// A connection without data for this long counts as broken.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);
const BUFFER_BYTES: usize = 1024 * 1024;
/// Allowance for the headers and padding in the archive of a directory.
const MAX_TAR_OVERHEAD_BYTES: u64 = 64 * 1024 * 1024;

/// Returns a command that runs its remaining arguments in the Pod.
type Exec<'a> = &'a dyn Fn() -> Command;

/// `kubectl exec` has failed. Contains its stderr.
#[derive(Debug, thiserror::Error)]
#[error("kubectl exec failed: {0}")]
pub(super) struct ExecFailed(String);

/// Fails if the finished download could not be renamed to its place in `local`. A file may replace
/// a file, and a directory only an empty directory.
pub(super) fn ensure_replaceable(local: &Path, file: &ArtifactFile) -> anyhow::Result<()> {
    let target = local.join(file.file.trim_end_matches('/'));
    let Ok(existing) = fs::symlink_metadata(&target) else {
        return Ok(());
    };
    let is_replaceable = if file.file.ends_with('/') {
        existing.is_dir() && fs::read_dir(&target).is_ok_and(|mut found| found.next().is_none())
    } else {
        !existing.is_dir()
    };
    ensure!(
        is_replaceable,
        "{} exists and has other content. Remove it, or set --output-dir.",
        target.display()
    );
    Ok(())
}

/// Downloads a file or directory from the directory `remote` in the Pod into `local`.
pub(super) async fn download(
    exec: Exec<'_>,
    remote: &str,
    file: &ArtifactFile,
    local: &Path,
) -> anyhow::Result<()> {
    let name = file.file.trim_end_matches('/');
    let partial = local.join(format!("{name}.part"));
    let target = local.join(name);
    let source = format!("{remote}/{name}");
    loop {
        let is_resumed = file_length(&partial) > 0;
        if file.file.ends_with('/') {
            copy_directory(exec, &source, file, &partial).await?;
        } else {
            let copied = copy_file(exec, &source, file, &partial).await;
            if copied.is_err() && file_length(&partial) == 0 {
                // There is nothing to resume, and the error of the copy matters more.
                fs::remove_file(&partial).ok();
            }
            copied?;
        }
        if has_checksum(&partial, file).await? {
            break;
        }
        remove(&partial)?;
        // A resumed file may have started with data from an earlier build, so download it once more
        // from the beginning.
        ensure!(
            is_resumed,
            "checksum mismatch. The file has changed since it was built."
        );
    }
    let path = target.display();
    fs::rename(&partial, &target)
        .map_err(|error| anyhow!("failed to replace {path}: {error}. Remove it first."))
}

/// Appends what is missing from `partial`, and resumes after broken connections.
async fn copy_file(
    exec: Exec<'_>,
    source: &str,
    file: &ArtifactFile,
    partial: &Path,
) -> anyhow::Result<()> {
    let size = file.bytes.unsigned_abs();
    let mut output = append_to(partial).await?;
    let bar = progress_bar("downloading", file)?;
    let mut attempts = 0;
    loop {
        let offset = file_length(partial);
        if offset >= size {
            return Ok(());
        }
        bar.set_position(offset);
        bar.reset_eta();
        // Use `dd`, because the `tail` of busybox cannot skip 4 GiB or more.
        let mut dd = exec();
        dd.args(["dd", "bs=1M", "iflag=skip_bytes"]);
        dd.args([format!("skip={offset}"), format!("if={source}")]);
        let result = receive(dd, &mut output, size - offset, &bar).await;
        attempts = if file_length(partial) > offset {
            0
        } else {
            attempts + 1
        };
        if attempts == MAX_ATTEMPTS {
            result?;
            bail!("the file is shorter than it was when it was built");
        }
        if attempts > 0 {
            sleep(RETRY_DELAY).await;
        }
    }
}

/// Copies a directory as a tar archive. Directories are small, so this does not resume.
async fn copy_directory(
    exec: Exec<'_>,
    source: &str,
    file: &ArtifactFile,
    partial: &Path,
) -> anyhow::Result<()> {
    let archive = partial.with_added_extension("tar");
    remove(partial)?;
    remove(&archive)?;
    let mut tar = exec();
    tar.args(["tar", "-chf", "-", "-C", source, "."]);
    let limit = file
        .bytes
        .unsigned_abs()
        .saturating_add(MAX_TAR_OVERHEAD_BYTES);
    let bar = progress_bar("downloading", file)?;
    let received = receive(tar, &mut append_to(&archive).await?, limit, &bar).await;
    let unpacked = received.and_then(|()| {
        fs::create_dir(partial)?;
        // This rejects entries outside of the directory.
        let unpacked = tar::Archive::new(fs::File::open(&archive)?).unpack(partial);
        unpacked.context("failed to unpack the directory")
    });
    remove(&archive)?;
    unpacked
}

/// Runs a command, and appends at most `limit` bytes of its stdout to `output`.
async fn receive(
    mut command: Command,
    output: &mut File,
    limit: u64,
    bar: &ProgressBar,
) -> anyhow::Result<()> {
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| anyhow!("failed to run kubectl: {error}. Check that it is in PATH."))?;
    let mut stdout = child
        .stdout
        .take()
        .context("kubectl has no stdout")?
        .take(limit);
    let mut buffer = vec![0; BUFFER_BYTES];
    let stalled = || format!("no data for {} s", IDLE_TIMEOUT.as_secs());
    loop {
        let read = timeout(IDLE_TIMEOUT, stdout.read(&mut buffer)).await;
        let length = read.ok().with_context(stalled)??;
        if length == 0 {
            break;
        }
        let received = &buffer[..length];
        if received.iter().all(|byte| *byte == 0) {
            // Leaves a hole, because a raw disk image is mostly empty.
            let end = output.metadata().await?.len();
            output.set_len(end + length as u64).await?;
        } else {
            output.write_all(received).await?;
        }
        // Flush, because the length of the file is the offset from which to resume.
        output.flush().await?;
        bar.inc(length as u64);
    }
    if stdout.limit() == 0 {
        return Ok(());
    }
    let exited = timeout(IDLE_TIMEOUT, child.wait_with_output()).await;
    let exited = exited.ok().with_context(stalled)??;
    let error = one_line(String::from_utf8_lossy(&exited.stderr).trim());
    ensure!(exited.status.success(), ExecFailed(error));
    Ok(())
}

/// Returns `true` if a local file or directory exists and has the checksum of `file`.
pub(super) async fn has_checksum(path: &Path, file: &ArtifactFile) -> anyhow::Result<bool> {
    let bar = progress_bar("verifying", file)?;
    let actual = if path.is_dir() {
        directory_checksum(path, &bar).await
    } else if path.is_file() && file_length(path) == file.bytes.unsigned_abs() {
        checksum(path, &bar).await
    } else {
        return Ok(false);
    };
    let actual = actual.with_context(|| format!("failed to read {}", path.display()))?;
    Ok(actual == file.sha256)
}

/// Returns the SHA-256 of a file in hexadecimal. Asynchronous, so that Ctrl-C can interrupt it.
async fn checksum(path: &Path, bar: &ProgressBar) -> io::Result<String> {
    let mut file = File::open(path).await?;
    let mut hasher = Sha256::new();
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let length = file.read(&mut buffer).await?;
        if length == 0 {
            return Ok(hex::encode(hasher.finalize()));
        }
        hasher.update(&buffer[..length]);
        bar.inc(length as u64);
    }
}

/// Returns the SHA-256 of what `sha256sum` prints for all files, sorted by path, as
/// [`ArtifactFile::sha256`] specifies.
async fn directory_checksum(root: &Path, bar: &ProgressBar) -> io::Result<String> {
    let mut files = Vec::new();
    let mut directories = vec![PathBuf::new()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(root.join(&directory))? {
            let entry = entry?;
            let path = directory.join(entry.file_name());
            let file_type = entry.file_type()?;
            if file_type.is_dir() {
                directories.push(path);
            } else if file_type.is_file() {
                files.push(path.display().to_string());
            } else {
                return Err(io::Error::other(format!(
                    "{} is not a regular file",
                    path.display()
                )));
            }
        }
    }
    files.sort();
    let mut hasher = Sha256::new();
    for file in files {
        hasher.update(format!(
            "{}  {file}\n",
            checksum(&root.join(&file), bar).await?
        ));
    }
    Ok(hex::encode(hasher.finalize()))
}

/// Returns a progress bar on stderr, which is hidden unless that is a terminal.
fn progress_bar(verb: &str, file: &ArtifactFile) -> anyhow::Result<ProgressBar> {
    let template = "{msg}\n{wide_bar:.green} {bytes}/{total_bytes}, {bytes_per_sec}, {eta} left";
    Ok(ProgressBar::new(file.bytes.unsigned_abs())
        .with_style(ProgressStyle::with_template(template)?)
        .with_message(format!("{verb} {}", file.file))
        .with_finish(ProgressFinish::AndClear))
}

async fn append_to(path: &Path) -> anyhow::Result<File> {
    let opened = OpenOptions::new()
        .create(true)
        .append(true)
        .open(path)
        .await;
    opened.with_context(|| format!("failed to write {}", path.display()))
}

/// Returns 0 unless the path is a file.
fn file_length(path: &Path) -> u64 {
    let metadata = fs::metadata(path).ok().filter(fs::Metadata::is_file);
    metadata.map_or(0, |metadata| metadata.len())
}

/// Removes a file or directory if it exists.
fn remove(path: &Path) -> anyhow::Result<()> {
    let removed = match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(_) => Ok(()),
    };
    removed.with_context(|| format!("failed to remove {}", path.display()))
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    /// A volume and an output directory.
    struct Directories {
        remote: TempDir,
        local: TempDir,
    }

    impl Directories {
        fn new(files: &[(&str, &[u8])]) -> Self {
            let [remote, local] = [(); 2].map(|()| TempDir::new().unwrap());
            for (path, content) in files {
                let path = remote.path().join(path);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, content).unwrap();
            }
            Self { remote, local }
        }

        /// Downloads with a shell script in place of `kubectl exec`.
        async fn download(&self, script: &str, file: &ArtifactFile) -> anyhow::Result<()> {
            let exec = || {
                let mut command = Command::new("sh");
                command.args(["-c", script, "exec"]);
                command
            };
            let remote = self.remote.path().to_str().unwrap();
            download(&exec, remote, file, self.local.path()).await
        }

        fn downloaded(&self) -> Vec<std::ffi::OsString> {
            fs::read_dir(&self.local)
                .unwrap()
                .map(|entry| entry.unwrap().file_name())
                .collect()
        }
    }

    const RELIABLE: &str = r#"exec "$@""#;

    fn file(name: &str, content: &[u8]) -> ArtifactFile {
        ArtifactFile {
            file: name.to_owned(),
            bytes: i64::try_from(content.len()).unwrap(),
            sha256: hex::encode(Sha256::digest(content)),
            ..ArtifactFile::default()
        }
    }

    #[tokio::test]
    async fn download_resumes_after_broken_connection() {
        let content: Vec<u8> = (0..2125_u32).flat_map(u32::to_be_bytes).collect();
        let directories = Directories::new(&[("my.iso", &content)]);
        let breaks = r#""$@" | head -c 1000; exit 1"#;
        directories
            .download(breaks, &file("my.iso", &content))
            .await
            .unwrap();
        assert_eq!(
            fs::read(directories.local.path().join("my.iso")).unwrap(),
            content
        );
        assert_eq!(directories.downloaded(), ["my.iso"]);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn disk_image_is_written_sparse() {
        use std::os::unix::fs::MetadataExt as _;

        let mut disk = vec![0; 16 << 20];
        disk[5 << 20] = 1;
        let directories = Directories::new(&[("my.raw", &disk)]);
        let raw = file("my.raw", &disk);
        directories.download(RELIABLE, &raw).await.unwrap();
        let copy = fs::metadata(directories.local.path().join("my.raw")).unwrap();
        assert!(copy.blocks() * 512 <= 2 << 20, "{} blocks", copy.blocks());
    }

    #[tokio::test]
    async fn stale_partial_download_is_discarded() {
        let directories = Directories::new(&[("my.iso", b"hello")]);
        fs::write(directories.local.path().join("my.iso.part"), "old").unwrap();
        directories
            .download(RELIABLE, &file("my.iso", b"hello"))
            .await
            .unwrap();
        assert_eq!(
            fs::read(directories.local.path().join("my.iso")).unwrap(),
            b"hello"
        );
    }

    #[tokio::test]
    async fn checksum_mismatch_discards_file() {
        for remote in [&b"hallo"[..], &[0; 2000]] {
            let directories = Directories::new(&[("my.iso", remote)]);
            let result = directories
                .download(RELIABLE, &file("my.iso", b"hello"))
                .await;
            assert!(
                result
                    .unwrap_err()
                    .to_string()
                    .starts_with("checksum mismatch")
            );
            assert_eq!(directories.downloaded(), [""; 0]);
        }
    }

    #[tokio::test]
    async fn kubectl_error_is_reported_without_progress() {
        let forbidden = "echo pods/exec is forbidden >&2; exit 1";
        let directories = Directories::new(&[]);
        let result = directories
            .download(forbidden, &file("my.iso", b"hello"))
            .await;
        let error = result.unwrap_err();
        assert_eq!(
            error.to_string(),
            "kubectl exec failed: pods/exec is forbidden"
        );
        assert!(error.is::<ExecFailed>());
        assert_eq!(directories.downloaded(), [""; 0]);
    }

    #[tokio::test]
    async fn directory_is_copied_and_verified() {
        let directories = Directories::new(&[
            ("my-uki/EFI/BOOT/a.efi", b"a"),
            ("my-uki/loader/b.conf", b"bc"),
            ("my-uki/EFI-x", b"d"),
        ]);
        let mut uki = file("my-uki/", b"");
        assert!(directories.download(RELIABLE, &uki).await.is_err());
        assert_eq!(directories.downloaded(), [""; 0]);
        // The artifact-controller's tests have the same files and checksum.
        uki.sha256 = "3c731a0a9a375e7385695a8fc784eec2dd324b31df1aece94cb504e2b2411746".into();
        directories.download(RELIABLE, &uki).await.unwrap();
        assert_eq!(directories.downloaded(), ["my-uki"]);
    }

    #[test]
    fn unreplaceable_target_fails_before_transfer() {
        let existing = Directories::new(&[("full/a", b"a"), ("file", b"a")]).remote;
        fs::create_dir(existing.path().join("empty")).unwrap();
        let is_ok = |name| ensure_replaceable(existing.path(), &file(name, b"")).is_ok();
        assert_eq!(["new", "new/", "file", "empty/"].map(is_ok), [true; 4]);
        assert_eq!(["full/", "full", "file/", "empty"].map(is_ok), [false; 4]);
    }
}
