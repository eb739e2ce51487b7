//! `cargo xtask image`: builds each controller's image as an OCI archive, without a container
//! engine. Builds are reproducible: they contain no local paths, timestamps or file owners.

mod binaries;
mod contents;
mod k3s;
mod push;
mod sbom;

use std::{
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, ensure};
use oci_image::{Blobs, Compression, Image, ImageConfig, archive, digest};

use crate::{
    plugin,
    workspace::{PLUGIN, Workspace},
};

pub(crate) use binaries::{debug as static_binary, release as released_binaries};
use contents::Contents;
pub(crate) use contents::names;
pub(crate) use k3s::write as write_k3s_bundle;

/// Maximum size of a compressed image in bytes, because a node must pull the image before a
/// controller can start there.
const MAX_IMAGE_BYTES: usize = 10 * 1000 * 1000;

/// Build the images of the controllers as OCI archives, and the kubectl plugin, each with a bill of
/// materials (CycloneDX).
///
/// They are for the architecture of this machine. `docker load`, `podman load`,
/// `ctr images import`, `kind load image-archive` and `skopeo copy oci-archive:FILE …` read them.
/// The command fails if an image is larger than 10 MB.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The directory for the archives (default: target/images).
    #[arg(long, value_name = "DIRECTORY")]
    output: Option<PathBuf>,
    /// Prefix of each image name, for example registry.example.com/team.
    #[arg(
        long,
        value_name = "PREFIX",
        env = "IMAGE_REGISTRY",
        default_value = "localhost",
        value_parser = registry
    )]
    registry: String,
    /// Name the images with this prefix instead of --registry, and push them there with skopeo.
    #[arg(long, value_name = "REGISTRY", value_parser = registry)]
    push: Option<String>,
    /// Also write kairos-operator-k3s.tar, which installs the operator on a machine with k3s.
    #[arg(long)]
    k3s: bool,
    /// URL of the source, for the label org.opencontainers.image.source.
    #[arg(long, value_name = "URL", env = "IMAGE_SOURCE")]
    source: Option<String>,
}

impl Arguments {
    /// Returns the prefix of the image names.
    fn prefix(&self) -> &str {
        self.push.as_deref().unwrap_or(&self.registry)
    }
}

/// Parses the prefix of image names and lowercases it, because registries reject uppercase letters
/// and a GitHub owner's name can contain them.
#[expect(
    clippy::unnecessary_wraps,
    reason = "the signature is the argument parser's"
)]
pub(crate) fn registry(text: &str) -> anyhow::Result<String> {
    Ok(text.trim_end_matches('/').to_lowercase())
}

/// A finished image.
struct BuiltImage {
    /// The full reference, `REGISTRY/NAME:TAG`.
    name: String,
    archive: PathBuf,
    blobs: Blobs,
}

pub(crate) fn run(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let directory = arguments
        .output
        .clone()
        .unwrap_or_else(|| workspace.target_directory.join("images"));
    if arguments.push.is_some() {
        push::check_requirements()?;
    }
    let built = build(workspace, &directory, arguments)?;
    if arguments.k3s {
        let archives = archives(workspace, &directory);
        k3s::write(workspace, archives, arguments.prefix(), &directory)?;
    }
    println!("{}", table(&built));
    println!("in {}", directory.display());
    let too_large = too_large(&built);
    if !too_large.is_empty() {
        println!(
            "error: {} over {} MB compressed; `cargo tree` shows what was added",
            too_large.join(", "),
            MAX_IMAGE_BYTES / 1_000_000
        );
        return Ok(ExitCode::FAILURE);
    }
    if let Some(registry) = &arguments.push {
        for image in &built {
            push::push(&image.archive, &image.name)?;
        }
        println!("pushed; install the chart with --set image.registry={registry}");
    }
    Ok(ExitCode::SUCCESS)
}

/// Builds the images for a release on this machine, and returns their directory.
pub(crate) fn for_release(workspace: &Workspace, registry: &str) -> anyhow::Result<PathBuf> {
    let directory = workspace.target_directory.join("images");
    let arguments = Arguments {
        output: Some(directory.clone()),
        registry: registry.to_owned(),
        push: None,
        k3s: false,
        source: None,
    };
    let code = run(workspace, &arguments)?;
    ensure!(
        code == ExitCode::SUCCESS,
        "an image is too large, see above"
    );
    Ok(directory)
}

/// Builds the images and the bundle that installs them on k3s, and returns the bundle's path.
pub(crate) fn k3s_bundle(workspace: &Workspace) -> anyhow::Result<PathBuf> {
    let registry = "localhost";
    let directory = for_release(workspace, registry)?;
    write_k3s_bundle(
        workspace,
        archives(workspace, &directory),
        registry,
        &directory,
    )?;
    Ok(directory.join(k3s::FILE))
}

/// Returns the SBOM of a package's binaries. `target` is a Rust target triple.
pub(crate) fn bill(workspace: &Workspace, package: &str, target: &str) -> anyhow::Result<String> {
    sbom::Bills::load(workspace, target)?.of(package)
}

/// Returns the name and the archive of each image in a directory that [`run`] has filled.
pub(crate) fn archives(workspace: &Workspace, directory: &Path) -> Vec<(String, PathBuf)> {
    names(workspace)
        .into_iter()
        .map(|(name, _)| (name.clone(), directory.join(format!("{name}.tar"))))
        .collect()
}

fn build(
    workspace: &Workspace,
    directory: &Path,
    arguments: &Arguments,
) -> anyhow::Result<Vec<BuiltImage>> {
    let images = contents::of(workspace);
    let packages = images
        .iter()
        .map(|image| &*image.name)
        .chain([PLUGIN])
        .flat_map(|package| ["--package", package]);
    let binaries = binaries::release(workspace, ["--bins"].into_iter().chain(packages))?;
    fs::create_dir_all(directory)
        .with_context(|| format!("failed to create {}", directory.display()))?;
    let bills = sbom::Bills::load(workspace, &binaries::target())?;
    let revision = workspace.revision()?;
    let mut all = Vec::new();
    for contents in images {
        let config = ImageConfig {
            labels: contents.labels(&revision, arguments.source.as_deref()),
            compression: Compression::Gzip,
            ..ImageConfig::default()
        };
        let blobs = image(&contents, config, &binaries)?;
        let name = format!(
            "{}/{}:{}",
            arguments.prefix(),
            contents.name,
            contents.version
        );
        let path = directory.join(format!("{}.tar", contents.name));
        archive::write(&blobs, &name, &path)?;
        write_bill(&bills, &contents.name, directory)?;
        all.push(BuiltImage {
            name,
            archive: path,
            blobs,
        });
    }
    if let Some(image) = all.first() {
        let architecture = image.blobs.architecture()?;
        plugin::pack(workspace, &binaries.join(PLUGIN), &architecture, directory)?;
        write_bill(&bills, PLUGIN, directory)?;
    }
    Ok(all)
}

fn write_bill(bills: &sbom::Bills, name: &str, directory: &Path) -> anyhow::Result<()> {
    let path = directory.join(format!("{name}.cdx.json"));
    fs::write(&path, bills.of(name)?).with_context(|| format!("failed to write {}", path.display()))
}

/// Returns the image with these contents. `directory` has the binaries.
fn image(contents: &Contents, config: ImageConfig, directory: &Path) -> anyhow::Result<Blobs> {
    let paths: Vec<(&str, PathBuf)> = contents
        .binaries
        .iter()
        .map(|binary| (&**binary, directory.join(binary)))
        .collect();
    let binaries: Vec<(&str, &Path)> = paths.iter().map(|(name, path)| (*name, &**path)).collect();
    Image::of_binaries(config, &binaries)?.finish()
}

/// Returns the names of the images that are too large.
fn too_large(built: &[BuiltImage]) -> Vec<&str> {
    built
        .iter()
        .filter(|image| image.blobs.layer.len() > MAX_IMAGE_BYTES)
        .map(|image| &*image.name)
        .collect()
}

fn table(built: &[BuiltImage]) -> String {
    let width = built
        .iter()
        .map(|image| image.name.len())
        .max()
        .unwrap_or(0);
    let mut rows = vec![format!("{:width$}  {:>8}  DIGEST", "IMAGE", "SIZE")];
    for BuiltImage { name, blobs, .. } in built {
        let tenths = blobs.layer.len() / 100_000;
        let size = format!("{}.{} MB", tenths / 10, tenths % 10);
        rows.push(format!(
            "{name:width$}  {size:>8}  {}",
            digest(&blobs.manifest)
        ));
    }
    rows.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contents() -> Contents {
        Contents {
            name: "carrot".into(),
            binaries: vec!["carrot".into(), "carrot-peeler".into()],
            version: "1.2.3".into(),
            description: "Grows".into(),
            license: "Apache-2.0".into(),
            repository: None,
        }
    }

    fn directory() -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        for binary in contents().binaries {
            fs::write(directory.path().join(&binary), binary.repeat(1000)).unwrap();
        }
        directory
    }

    #[test]
    fn the_same_binaries_make_the_same_archive() {
        // Written at other times and in other directories.
        let make = || {
            let directory = directory();
            let config = ImageConfig {
                labels: contents().labels("abc", Some("https://example.com")),
                compression: Compression::Gzip,
                ..ImageConfig::default()
            };
            let blobs = image(&contents(), config, directory.path()).unwrap();
            let path = directory.path().join("carrot.tar");
            archive::write(&blobs, "localhost/carrot:1.2.3", &path).unwrap();
            fs::read(path).unwrap()
        };
        assert_eq!(make(), make());
    }

    #[test]
    fn an_image_is_too_large_from_the_first_byte_over_the_limit() {
        let directory = directory();
        let built = [0, 1].map(|more| {
            let mut blobs = image(&contents(), ImageConfig::default(), directory.path()).unwrap();
            blobs.layer.resize(MAX_IMAGE_BYTES + more, 0);
            let name = format!("{more} over");
            BuiltImage {
                name,
                archive: PathBuf::new(),
                blobs,
            }
        });
        assert_eq!(too_large(&built), ["1 over"]);
    }

    #[test]
    fn the_registry_to_push_to_names_the_images() {
        #[derive(clap::Parser)]
        struct Command {
            #[command(flatten)]
            arguments: Arguments,
        }
        let line = "image --registry other --push registry.example.com/Kairos/";
        let command = <Command as clap::Parser>::parse_from(line.split(' '));
        assert_eq!(command.arguments.prefix(), "registry.example.com/kairos");
    }

    #[test]
    fn the_table_has_sizes_and_digests() {
        let directory = directory();
        let blobs = image(&contents(), ImageConfig::default(), directory.path()).unwrap();
        let digest = digest(&blobs.manifest);
        let built = [BuiltImage {
            name: "localhost/carrot:1.2.3".into(),
            archive: PathBuf::new(),
            blobs,
        }];
        let table = table(&built);
        assert!(
            table.ends_with(&format!("localhost/carrot:1.2.3    0.0 MB  {digest}")),
            "{table}"
        );
    }
}
