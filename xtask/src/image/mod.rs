//! `cargo xtask image`: makes the image of each controller as an OCI archive, without a container
//! engine. The same source gives the same bytes, without paths of the machine, times and owners.

mod contents;
mod k3s;
mod programs;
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

use contents::Contents;
pub(crate) use contents::names;
pub(crate) use k3s::write as write_k3s_bundle;
pub(crate) use programs::{debug as static_program, release as released_programs};

/// Maximum size of a compressed image in bytes, because a node must pull the image before a
/// controller can start there.
const MAX_IMAGE_BYTES: usize = 10 * 1000 * 1000;

/// Make the images of the controllers as OCI archives, and the kubectl plugin, each with a bill of
/// materials (CycloneDX).
///
/// They are for the architecture of this machine. `docker load`, `podman load`,
/// `ctr images import`, `kind load image-archive` and `skopeo copy oci-archive:FILE …` read them.
/// The command fails if an image is larger than 10 MB.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The folder for the archives (default: target/images).
    #[arg(long, value_name = "FOLDER")]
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

/// Parses the prefix of image names. Makes it lower case, because registries refuse capitals and
/// the name of a GitHub owner can have them.
#[expect(
    clippy::unnecessary_wraps,
    reason = "the signature is the argument parser's"
)]
pub(crate) fn registry(text: &str) -> anyhow::Result<String> {
    Ok(text.trim_end_matches('/').to_lowercase())
}

/// A finished image.
struct Made {
    /// The full reference, `REGISTRY/NAME:TAG`.
    name: String,
    archive: PathBuf,
    blobs: Blobs,
}

pub(crate) fn run(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let folder = arguments
        .output
        .clone()
        .unwrap_or_else(|| workspace.target_directory.join("images"));
    if arguments.push.is_some() {
        push::check_requirements()?;
    }
    let made = make(workspace, &folder, arguments)?;
    if arguments.k3s {
        let archives = archives(workspace, &folder);
        k3s::write(workspace, archives, arguments.prefix(), &folder)?;
    }
    println!("{}", table(&made));
    println!("in {}", folder.display());
    let too_large = too_large(&made);
    if !too_large.is_empty() {
        println!(
            "error: {} over {} MB compressed; `cargo tree` shows what was added",
            too_large.join(", "),
            MAX_IMAGE_BYTES / 1_000_000
        );
        return Ok(ExitCode::FAILURE);
    }
    if let Some(registry) = &arguments.push {
        for image in &made {
            push::push(&image.archive, &image.name)?;
        }
        println!("pushed; install the chart with --set image.registry={registry}");
    }
    Ok(ExitCode::SUCCESS)
}

/// Makes the images for a release on this machine, and returns their folder.
pub(crate) fn for_release(workspace: &Workspace, registry: &str) -> anyhow::Result<PathBuf> {
    let folder = workspace.target_directory.join("images");
    let arguments = Arguments {
        output: Some(folder.clone()),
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
    Ok(folder)
}

/// Makes the images and the bundle that installs them on k3s, and returns the bundle's path.
pub(crate) fn k3s_bundle(workspace: &Workspace) -> anyhow::Result<PathBuf> {
    let registry = "localhost";
    let folder = for_release(workspace, registry)?;
    write_k3s_bundle(workspace, archives(workspace, &folder), registry, &folder)?;
    Ok(folder.join(k3s::FILE))
}

/// Returns the bill of materials of a package's programs. `target` is a name of Rust.
pub(crate) fn bill(workspace: &Workspace, package: &str, target: &str) -> anyhow::Result<String> {
    sbom::Bills::load(workspace, target)?.of(package)
}

/// Returns the name and the archive of each image in a folder that [`run`] has filled.
pub(crate) fn archives(workspace: &Workspace, folder: &Path) -> Vec<(String, PathBuf)> {
    let named = names(workspace).into_iter();
    named
        .map(|(name, _)| (name.clone(), folder.join(format!("{name}.tar"))))
        .collect()
}

fn make(workspace: &Workspace, folder: &Path, arguments: &Arguments) -> anyhow::Result<Vec<Made>> {
    let images = contents::of(workspace);
    let names = images.iter().map(|image| &*image.name).chain([PLUGIN]);
    let packages = names.flat_map(|package| ["--package", package]);
    let binaries = programs::release(workspace, ["--bins"].into_iter().chain(packages))?;
    fs::create_dir_all(folder).with_context(|| format!("failed to make {}", folder.display()))?;
    let bills = sbom::Bills::load(workspace, &programs::target())?;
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
        let path = folder.join(format!("{}.tar", contents.name));
        archive::write(&blobs, &name, &path)?;
        write_bill(&bills, &contents.name, folder)?;
        all.push(Made {
            name,
            archive: path,
            blobs,
        });
    }
    if let Some(made) = all.first() {
        let architecture = made.blobs.architecture()?;
        plugin::pack(workspace, &binaries.join(PLUGIN), &architecture, folder)?;
        write_bill(&bills, PLUGIN, folder)?;
    }
    Ok(all)
}

fn write_bill(bills: &sbom::Bills, name: &str, folder: &Path) -> anyhow::Result<()> {
    let path = folder.join(format!("{name}.cdx.json"));
    fs::write(&path, bills.of(name)?).with_context(|| format!("failed to write {}", path.display()))
}

/// Returns the image with these contents. `folder` has the programs.
fn image(contents: &Contents, config: ImageConfig, folder: &Path) -> anyhow::Result<Blobs> {
    let paths: Vec<(&str, PathBuf)> = contents
        .programs
        .iter()
        .map(|program| (&**program, folder.join(program)))
        .collect();
    let programs: Vec<(&str, &Path)> = paths.iter().map(|(name, path)| (*name, &**path)).collect();
    Image::of_programs(config, &programs)?.finish()
}

/// Returns the names of the images that are too large.
fn too_large(made: &[Made]) -> Vec<&str> {
    let large = made
        .iter()
        .filter(|made| made.blobs.layer.len() > MAX_IMAGE_BYTES);
    large.map(|made| &*made.name).collect()
}

fn table(made: &[Made]) -> String {
    let width = made.iter().map(|made| made.name.len()).max().unwrap_or(0);
    let mut rows = vec![format!("{:width$}  {:>8}  DIGEST", "IMAGE", "SIZE")];
    for Made { name, blobs, .. } in made {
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
            programs: vec!["carrot".into(), "carrot-peeler".into()],
            version: "1.2.3".into(),
            description: "Grows".into(),
            license: "Apache-2.0".into(),
            repository: None,
        }
    }

    fn folder() -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        for program in contents().programs {
            fs::write(folder.path().join(&program), program.repeat(1000)).unwrap();
        }
        folder
    }

    #[test]
    fn the_same_programs_make_the_same_archive() {
        // Written at other times and in other folders.
        let make = || {
            let folder = folder();
            let config = ImageConfig {
                labels: contents().labels("abc", Some("https://example.com")),
                compression: Compression::Gzip,
                ..ImageConfig::default()
            };
            let blobs = image(&contents(), config, folder.path()).unwrap();
            let path = folder.path().join("carrot.tar");
            archive::write(&blobs, "localhost/carrot:1.2.3", &path).unwrap();
            fs::read(path).unwrap()
        };
        assert_eq!(make(), make());
    }

    #[test]
    fn an_image_is_too_large_from_the_first_byte_over_the_limit() {
        let folder = folder();
        let made = [0, 1].map(|more| {
            let mut blobs = image(&contents(), ImageConfig::default(), folder.path()).unwrap();
            blobs.layer.resize(MAX_IMAGE_BYTES + more, 0);
            let name = format!("{more} over");
            Made {
                name,
                archive: PathBuf::new(),
                blobs,
            }
        });
        assert_eq!(too_large(&made), ["1 over"]);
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
        let folder = folder();
        let blobs = image(&contents(), ImageConfig::default(), folder.path()).unwrap();
        let digest = digest(&blobs.manifest);
        let made = [Made {
            name: "localhost/carrot:1.2.3".into(),
            archive: PathBuf::new(),
            blobs,
        }];
        let table = table(&made);
        assert!(
            table.ends_with(&format!("localhost/carrot:1.2.3    0.0 MB  {digest}")),
            "{table}"
        );
    }
}
