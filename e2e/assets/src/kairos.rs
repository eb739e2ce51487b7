//! The Kairos binaries, from a directory or from images that the developer supplies with
//! `--kairos-tools`. Without them, tests use stand-ins.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use sha2::{Digest, Sha256};

use crate::apt::apt_install;
use crate::cache::cache_directory;
use crate::command::Run as _;

/// Environment variable with an absolute directory or a comma-separated list of images.
pub const KAIROS_TOOLS_VARIABLE: &str = "KAIROS_E2E_TOOLS";
/// Like [`KAIROS_TOOLS_VARIABLE`], for the Kairos that a virtual machine with GRUB starts with.
const INSTALLED_TOOLS_VARIABLE: &str = "KAIROS_E2E_INSTALLED_TOOLS";

/// The multi-call binary of Kairos 4, which dispatches on its file name.
const MULTI_CALL: &str = "kairos";
/// The commands that [`MULTI_CALL`] provides.
const MULTI_CALL_COMMANDS: [&str; 2] = ["kairos-agent", "immucore"];

/// Where the Kairos binaries come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KairosTools {
    /// A directory with a file `NAME` or `NAME.zst` for each binary.
    Directory(PathBuf),
    /// References of the images that contain the binaries.
    Images(Vec<String>),
}

impl KairosTools {
    /// Parses the value of [`KAIROS_TOOLS_VARIABLE`].
    pub fn parse(source: &str) -> Self {
        if Path::new(source).is_absolute() {
            Self::Directory(source.into())
        } else {
            Self::Images(source.split(',').map(str::to_owned).collect())
        }
    }

    fn from_variable(variable: &str) -> Option<Self> {
        let source = std::env::var(variable).ok()?;
        (!source.is_empty()).then(|| Self::parse(&source))
    }

    fn binary(&self, name: &str) -> anyhow::Result<Option<PathBuf>> {
        match self {
            Self::Directory(directory) => find_file(directory, name)
                .map(|file| install(&file, name, &cache_directory()?))
                .transpose(),
            Self::Images(images) => find_image(images, name)
                .map(|image| binary_of(image, name))
                .transpose(),
        }
    }

    /// Returns `true` if this source has the binary, such as `kairos-agent`.
    pub fn provides(&self, name: &str) -> bool {
        match self {
            Self::Directory(directory) => find_file(directory, name).is_some(),
            Self::Images(images) => find_image(images, name).is_some(),
        }
    }
}

/// Returns the source of the Kairos binaries, or `None` if the developer supplied none.
pub fn kairos_tools() -> Option<KairosTools> {
    KairosTools::from_variable(KAIROS_TOOLS_VARIABLE)
}

/// Returns the path of a Kairos binary such as `kairos-agent`, copied into the cache (blocking).
/// Returns `None` if no source is supplied, or if the source lacks this binary.
pub fn kairos_binary(name: &str) -> anyhow::Result<Option<PathBuf>> {
    kairos_tools().map_or(Ok(None), |tools| tools.binary(name))
}

/// Returns the kairos-init of the older Kairos from which a virtual machine is upgraded, if the
/// developer has supplied one (blocking).
pub fn installed_kairos_init() -> anyhow::Result<Option<PathBuf>> {
    let Some(tools) = KairosTools::from_variable(INSTALLED_TOOLS_VARIABLE) else {
        return Ok(None);
    };
    let init = tools.binary("kairos-init")?;
    ensure!(
        init.is_some(),
        "{INSTALLED_TOOLS_VARIABLE} has no kairos-init"
    );
    Ok(init)
}

fn find_image<'a>(images: &'a [String], name: &str) -> Option<&'a String> {
    let repository = format!("/{name}:");
    images.iter().find(|image| image.contains(&repository))
}

/// Returns the file that provides a command. A binary of that name wins over the multi-call binary.
fn find_file(directory: &Path, name: &str) -> Option<PathBuf> {
    let multi_call = MULTI_CALL_COMMANDS.contains(&name).then_some(MULTI_CALL);
    std::iter::once(name)
        .chain(multi_call)
        .flat_map(|file| [directory.join(file), directory.join(format!("{file}.zst"))])
        .find(|file| file.is_file())
}

/// Copies or decompresses `source` to `CACHE/kairos-CHECKSUM/NAME`, and makes it executable. The
/// file name is exactly `name`, because the multi-call binary dispatches on it.
fn install(source: &Path, name: &str, cache: &Path) -> anyhow::Result<PathBuf> {
    let failed = || format!("failed to copy {} into the cache", source.display());
    let content = fs::read(source).with_context(failed)?;
    let checksum = hex::encode(Sha256::digest(&content));
    let directory = cache.join(format!("kairos-{checksum:.16}"));
    let binary = directory.join(name);
    if binary.exists() {
        return Ok(binary);
    }
    fs::create_dir_all(&directory).with_context(failed)?;
    // Renamed when complete, because other tests may install the same binary concurrently.
    let staging = tempfile::tempdir_in(&directory).with_context(failed)?;
    let staged = staging.path().join(name);
    if source.extension().is_some_and(|end| end == "zst") {
        decompress(source, &staged).with_context(failed)?;
    } else {
        fs::write(&staged, content).with_context(failed)?;
    }
    fs::set_permissions(&staged, Permissions::from_mode(0o755)).with_context(failed)?;
    fs::rename(&staged, &binary).with_context(failed)?;
    Ok(binary)
}

/// Returns the path of the binary `/NAME` of an image, copied into the cache.
fn binary_of(image: &str, name: &str) -> anyhow::Result<PathBuf> {
    let key = hex::encode(Sha256::digest(image));
    let directory = cache_directory()?.join(format!("{name}-{}", &key[..16]));
    let binary = directory.join(name);
    if !directory.exists() {
        copy_image(&format!("docker://{image}"), &directory)?;
    }
    let layers = fs::read_dir(&directory)?.collect::<Result<Vec<_>, _>>()?;
    for layer in layers {
        if binary.exists() {
            break;
        }
        // Fails for files that are no layers, and for layers without the binary.
        Command::new("tar")
            .args(["--extract", "--directory"])
            .arg(&directory)
            .arg("--file")
            .args([layer.path().as_os_str(), name.as_ref()])
            .output()
            .context("failed to run tar")?;
    }
    ensure!(binary.exists(), "the image {image} has no file /{name}");
    Ok(binary)
}

/// Copies an image to a new directory (blocking). `source` uses skopeo's syntax.
pub fn copy_image(source: &str, directory: &Path) -> anyhow::Result<()> {
    apt_install(&["skopeo"])?;
    let failed = || format!("failed to copy {source} to {}", directory.display());
    // Written under a temporary name and renamed, so that a killed run never leaves a partial
    // image.
    let unfinished = tempfile::tempdir_in(cache_directory()?).with_context(failed)?;
    Command::new("skopeo")
        .args(["--insecure-policy", "copy", "--format", "oci"])
        .args(["--dest-compress", source])
        .arg(format!("dir:{}", unfinished.path().display()))
        .run()
        .with_context(failed)?;
    fs::rename(unfinished.keep(), directory).with_context(failed)
}

fn decompress(source: &Path, target: &Path) -> anyhow::Result<()> {
    apt_install(&["zstd"])?;
    Command::new("zstd")
        .args(["--decompress", "--force", "--quiet", "-o"])
        .args([target, source])
        .run()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_plain_compressed_and_multi_call_binaries() {
        for (files, name, expected) in [
            (&["kairos-init"][..], "kairos-init", Some("kairos-init")),
            (&["kairos-init.zst"], "kairos-init", Some("kairos-init.zst")),
            (&["kairos"], "kairos-agent", Some("kairos")),
            (&["kairos.zst"], "immucore", Some("kairos.zst")),
            (
                &["kairos", "immucore.zst"],
                "immucore",
                Some("immucore.zst"),
            ),
            (&["kairos"], "kairos-init", None),
            (&["kairos"], "auroraboot", None),
        ] {
            let directory = tempfile::tempdir().unwrap();
            for file in files {
                fs::write(directory.path().join(file), "").unwrap();
            }
            let expected = expected.map(|file| directory.path().join(file));
            assert_eq!(find_file(directory.path(), name), expected, "{files:?}");
        }
    }

    #[test]
    fn installs_multi_call_binary_under_command_name() {
        let directory = tempfile::tempdir().unwrap();
        let source = directory.path().join(MULTI_CALL);
        fs::write(&source, "content").unwrap();
        let binary = install(&source, "kairos-agent", directory.path()).unwrap();
        assert_eq!(binary.file_name().unwrap(), "kairos-agent");
        assert_eq!(fs::read_to_string(&binary).unwrap(), "content");
        let mode = fs::metadata(&binary).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o755);
    }
}
