//! Reads the user's text files.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use anyhow::{Context as _, ensure};

/// A kubeconfig with a thousand clusters has 6 MiB.
const MAX_MEBIBYTES: u64 = 16;

/// Returns the text of a file. The error names the file.
pub(crate) fn read_text(path: &Path) -> anyhow::Result<String> {
    let text = File::open(path).map_err(anyhow::Error::new).and_then(read);
    text.with_context(|| format!("failed to read {}", path.display()))
}

/// Like [`read_text`], but reads standard input for `-`.
pub(crate) fn read_text_or_stdin(path: &Path) -> anyhow::Result<String> {
    if path == Path::new("-") {
        read(io::stdin()).context("failed to read standard input")
    } else {
        read_text(path)
    }
}

fn read(input: impl Read) -> anyhow::Result<String> {
    let limit = MAX_MEBIBYTES << 20;
    let mut bytes = Vec::new();
    let length = input.take(limit + 1).read_to_end(&mut bytes)?;
    ensure!(
        length as u64 <= limit,
        "the file is larger than {MAX_MEBIBYTES} MiB"
    );
    Ok(api_types::text::decode(&bytes)?)
}

/// Returns `true` for the error of [`read_text`] if the file does not exist.
pub(crate) fn is_missing(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<io::Error>()
        .is_some_and(|error| error.kind() == io::ErrorKind::NotFound)
}
