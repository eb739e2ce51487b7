//! `cargo xtask image`: builds each controller's image as an OCI archive, without a container
//! engine. Builds are reproducible: they contain no local paths, timestamps or file owners.

mod binaries;
mod contents;
mod k3s;
pub(crate) mod platform;
pub(crate) mod push;
mod tag;

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::Context;
use oci_image::{Blobs, Compression, Image, ImageConfig, archive, digest};

use crate::{
    licenses::{self, CRATES, GLIBC, OWN},
    workspace::{AGENT, PLUGIN, Workspace},
};

pub(crate) use binaries::{Linking, STATIC, release as released_binaries};
use contents::Contents;
pub(crate) use contents::names;
pub(crate) use k3s::{manifest, write as write_k3s_bundle};
pub(crate) use platform::Platform;

/// Maximum size of a compressed image in bytes, because a node must pull the image before a
/// controller can start there.
const MAX_IMAGE_BYTES: usize = 10 * 1000 * 1000;

/// Build the images of the controllers and the kubectl plugin as OCI archives.
///
/// `docker load`, `podman load`, `ctr images import`, `kind load image-archive` and
/// `skopeo copy oci-archive:FILE …` read the archives. For several platforms, each holds an index.
/// Each binary lists its crates, for scanners such as Trivy, Grype and Syft.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Arguments {
    /// The platforms of the nodes, separated by commas (default: that of this machine).
    #[arg(long, value_delimiter = ',')]
    platform: Vec<Platform>,
    /// The tag of the images (default: the version, the commit, the architectures, and a hash of
    /// uncommitted changes).
    #[arg(long, value_parser = tag::parse)]
    tag: Option<String>,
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
    #[command(flatten)]
    connection: push::Connection,
    /// Also write kairos-operator-k3s.tar, which installs the operator on a machine with k3s.
    #[arg(long)]
    k3s: bool,
    /// Fail if an image is larger than 10 MB, as CI does.
    #[arg(long)]
    check_size: bool,
    /// URL of the source, for the label org.opencontainers.image.source.
    #[arg(long, value_name = "URL", env = "IMAGE_SOURCE")]
    source: Option<String>,
}

impl Arguments {
    /// Returns the prefix of the image names.
    fn prefix(&self) -> &str {
        self.push.as_deref().unwrap_or(&self.registry)
    }

    /// Returns each platform once, in a fixed order, so that the digest of an index is the same.
    fn platforms(&self) -> anyhow::Result<Vec<Platform>> {
        if self.platform.is_empty() {
            return Ok(vec![Platform::native()?]);
        }
        let distinct: BTreeSet<Platform> = self.platform.iter().copied().collect();
        Ok(distinct.into_iter().collect())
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

/// What the names of all images have in common.
#[derive(Clone, Debug)]
pub(crate) struct Names {
    pub(crate) registry: String,
    pub(crate) tag: String,
}

impl Names {
    /// Returns the full reference of a controller's image, `REGISTRY/NAME:TAG`.
    pub(crate) fn reference(&self, controller: &str) -> String {
        format!("{}/{controller}:{}", self.registry, self.tag)
    }
}

/// A finished image.
struct BuiltImage {
    /// The full reference.
    name: String,
    archive: PathBuf,
    /// The digest of the index, or of the manifest if there is only one platform.
    digest: String,
    /// The compressed size on the platform on which it is largest.
    bytes: usize,
}

pub(crate) fn run(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let directory = arguments
        .output
        .clone()
        .unwrap_or_else(|| workspace.target_directory.join("images"));
    let platforms = arguments.platforms()?;
    platform::check_requirements(&platforms)?;
    if let Some(registry) = &arguments.push {
        arguments.connection.check_access(workspace, registry)?;
    }
    let names = Names {
        registry: arguments.prefix().to_owned(),
        tag: match &arguments.tag {
            Some(tag) => tag.clone(),
            None => tag::for_checkout(&workspace.root, env!("CARGO_PKG_VERSION"), &platforms)?,
        },
    };
    let binaries = compile(workspace, &platforms, &names.tag)?;
    let source = arguments.source.as_deref();
    let built = pack(workspace, &binaries, &names, source, &directory)?;
    if arguments.k3s {
        let archives = archives(workspace, &directory);
        k3s::write(workspace, archives, &names, &directory)?;
    }
    println!("{}", table(&built));
    println!("in {}", directory.display());
    let too_large = too_large(&built);
    if arguments.check_size && !too_large.is_empty() {
        println!(
            "error: {} over {} MB compressed; `cargo tree` shows what was added",
            too_large.join(", "),
            MAX_IMAGE_BYTES / 1_000_000
        );
        return Ok(ExitCode::FAILURE);
    }
    if arguments.push.is_some() {
        for image in &built {
            println!("pushing {}", image.name);
            arguments
                .connection
                .push_image(&image.archive, &image.name)?;
        }
        println!("pushed; to install or upgrade the operator, run:\n");
    } else {
        println!("when the nodes have these images, this installs or upgrades the operator:\n");
    }
    println!("{}", helm_command(&names));
    Ok(ExitCode::SUCCESS)
}

/// Returns the command that installs these images, and keeps the other values of an installation.
/// With `--set`, Helm would take a tag of digits for a number.
fn helm_command(names: &Names) -> String {
    format!(
        "helm upgrade --install kairos-operator charts/kairos-operator --namespace kairos-operator \
         --create-namespace \\\n  --reset-then-reuse-values --set image.registry={} --set-string \
         image.tag={}",
        names.registry, names.tag
    )
}

/// Builds the images for a release on this machine, and returns their directory.
pub(crate) fn for_release(workspace: &Workspace, names: &Names) -> anyhow::Result<PathBuf> {
    let directory = workspace.target_directory.join("images");
    let arguments = Arguments {
        output: Some(directory.clone()),
        registry: names.registry.clone(),
        tag: Some(names.tag.clone()),
        ..Arguments::default()
    };
    let code = run(workspace, &arguments)?;
    anyhow::ensure!(code == ExitCode::SUCCESS, "failed to build the images");
    Ok(directory)
}

/// Builds the images and the bundle that installs them on k3s, and returns the bundle's path.
pub(crate) fn k3s_bundle(workspace: &Workspace) -> anyhow::Result<PathBuf> {
    let names = Names {
        registry: "localhost".to_owned(),
        tag: env!("CARGO_PKG_VERSION").to_owned(),
    };
    let directory = for_release(workspace, &names)?;
    let archives = archives(workspace, &directory);
    write_k3s_bundle(workspace, archives, &names, &directory)?;
    Ok(directory.join(k3s::FILE))
}

/// Returns the name and the archive of each image in a directory that [`run`] has filled.
pub(crate) fn archives(workspace: &Workspace, directory: &Path) -> Vec<(String, PathBuf)> {
    names(workspace)
        .into_iter()
        .map(|(name, _)| (name.clone(), directory.join(format!("{name}.tar"))))
        .collect()
}

/// Builds the binaries of the images, and returns their directory for each platform.
fn compile(
    workspace: &Workspace,
    platforms: &[Platform],
    version: &str,
) -> anyhow::Result<Vec<(Platform, PathBuf)>> {
    println!(
        "the first build takes about {} minutes of CPU time for each platform, so about {} minutes \
         on this machine",
        binaries::RELEASE_CPU_MINUTES,
        (binaries::release_seconds() * platforms.len() as u64).div_ceil(60)
    );
    platforms
        .iter()
        .map(|&platform| Ok((platform, compile_for(workspace, platform, version)?)))
        .collect()
}

/// Builds the binaries of the images for one platform, and returns their directory.
pub(crate) fn compile_for(
    workspace: &Workspace,
    platform: Platform,
    version: &str,
) -> anyhow::Result<PathBuf> {
    let images = contents::for_workspace(workspace);
    let selection: Vec<&str> = images
        .iter()
        .map(|image| &*image.name)
        .chain([AGENT])
        .flat_map(|package| ["--package", package])
        .chain(["--bins"])
        .collect();
    binaries::release(workspace, platform, Linking::Static, version, selection)
}

/// Writes the archive of each image into `directory`. `binaries` contains the directory of each
/// platform's binaries.
fn pack(
    workspace: &Workspace,
    binaries: &[(Platform, PathBuf)],
    names: &Names,
    source: Option<&str>,
    directory: &Path,
) -> anyhow::Result<Vec<BuiltImage>> {
    fs::create_dir_all(directory)
        .with_context(|| format!("failed to create {}", directory.display()))?;
    let revision = workspace.revision()?;
    let mut built = Vec::new();
    for contents in contents::for_workspace(workspace) {
        let mut by_platform = Vec::new();
        for (platform, binaries) in binaries {
            let config = ImageConfig {
                architecture: Some(platform.architecture()),
                labels: contents.labels(&names.tag, &revision, source),
                compression: Compression::Gzip,
                ..ImageConfig::default()
            };
            by_platform.push(image(workspace, &contents, config, binaries)?);
        }
        let name = names.reference(&contents.name);
        let path = directory.join(format!("{}.tar", contents.name));
        // Docker's classic image store cannot load an index.
        let digest = if let [only] = &*by_platform {
            archive::write(only, &name, &path)?;
            digest(&only.manifest)
        } else {
            archive::write_for_all(&by_platform, &name, &path)?
        };
        let largest = by_platform.iter().map(|image| image.layer.len()).max();
        built.push(BuiltImage {
            name,
            archive: path,
            digest,
            bytes: largest.unwrap_or(0),
        });
    }
    Ok(built)
}

/// Returns the image with these contents. `directory` contains the binaries.
fn image(
    workspace: &Workspace,
    contents: &Contents,
    config: ImageConfig,
    directory: &Path,
) -> anyhow::Result<Blobs> {
    let paths: Vec<(&str, PathBuf)> = contents
        .binaries
        .iter()
        .map(|binary| (&**binary, directory.join(binary)))
        .collect();
    let binaries: Vec<(&str, &Path)> = paths.iter().map(|(name, path)| (*name, &**path)).collect();
    let mut image = Image::from_binaries(config, &binaries)?.directory("licenses", 0o755)?;
    for (path, mode, content) in licenses::entries(workspace, "licenses/", &[OWN, CRATES, GLIBC])? {
        image = image.file(&path, mode, &content)?;
    }
    // Only the plugin connects to registries.
    if contents.name == PLUGIN {
        image = image.ca_certificates()?;
    }
    image.finish()
}

/// Returns the names of the images that are too large.
fn too_large(built: &[BuiltImage]) -> Vec<&str> {
    built
        .iter()
        .filter(|image| image.bytes > MAX_IMAGE_BYTES)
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
    for image in built {
        let tenths = image.bytes / 100_000;
        let size = format!("{}.{} MB", tenths / 10, tenths % 10);
        rows.push(format!(
            "{:width$}  {size:>8}  {}",
            image.name, image.digest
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
    fn archive_is_reproducible() {
        let workspace = Workspace::load().unwrap();
        // Each call writes the binaries at another time and into another directory.
        let make = || {
            let directory = directory();
            let config = ImageConfig {
                labels: contents().labels("1", "abc", Some("https://example.com")),
                compression: Compression::Gzip,
                ..ImageConfig::default()
            };
            let blobs = image(&workspace, &contents(), config, directory.path()).unwrap();
            let path = directory.path().join("carrot.tar");
            archive::write(&blobs, "localhost/carrot:1.2.3", &path).unwrap();
            fs::read(path).unwrap()
        };
        assert_eq!(make(), make());
    }

    #[test]
    fn size_limit_is_exact() {
        let built = [0, 1].map(|more| BuiltImage {
            name: format!("{more} over"),
            archive: PathBuf::new(),
            digest: String::new(),
            bytes: MAX_IMAGE_BYTES + more,
        });
        assert_eq!(too_large(&built), ["1 over"]);
    }

    #[test]
    fn push_registry_names_images() {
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
    fn table_has_sizes_and_digests() {
        let built = [BuiltImage {
            name: "localhost/carrot:1.2.3".into(),
            archive: PathBuf::new(),
            digest: "sha256:abc".into(),
            bytes: 4_250_000,
        }];
        let table = table(&built);
        let row = "localhost/carrot:1.2.3    4.2 MB  sha256:abc";
        assert!(table.ends_with(row), "{table}");
    }

    #[test]
    fn each_platform_has_own_binaries() {
        use std::io::Read as _;

        let workspace = Workspace::load().unwrap();
        let directory = tempfile::tempdir().unwrap();
        let binaries = [Platform::Amd64, Platform::Arm64].map(|platform| {
            let own = directory.path().join(platform.target());
            fs::create_dir(&own).unwrap();
            for binary in contents::for_workspace(&workspace)
                .into_iter()
                .flat_map(|image| image.binaries)
            {
                fs::write(own.join(binary), platform.target()).unwrap();
            }
            (platform, own)
        });
        let names = Names {
            registry: "example.com".into(),
            tag: "build-2".into(),
        };
        let built = pack(&workspace, &binaries, &names, None, directory.path()).unwrap();
        assert_eq!(built[0].name, "example.com/artifact-controller:build-2");
        for image in built {
            let found = archive::read(&image.archive).unwrap();
            assert_eq!(found.len(), 2);
            for (blobs, (architecture, cpu)) in found
                .iter()
                .zip([("amd64", "x86_64"), ("arm64", "aarch64")])
            {
                assert_eq!(blobs.architecture().unwrap(), architecture);
                let config = String::from_utf8_lossy(&blobs.config);
                assert!(config.contains(r#"image.version":"build-2""#), "{config}");
                let mut layer = String::new();
                let mut decoder = flate2::read::GzDecoder::new(&*blobs.layer);
                decoder.read_to_string(&mut layer).unwrap();
                for part in [
                    cpu,
                    "licenses/LICENSE",
                    "Used by: kube\n",
                    "GNU LESSER GENERAL",
                ] {
                    assert!(layer.contains(part), "{}: {part}", image.name);
                }
                assert_eq!(
                    layer.contains("BEGIN CERTIFICATE"),
                    image.name.contains(PLUGIN)
                );
            }
        }
    }

    #[test]
    fn containerfile_has_same_images_and_compiler() {
        let containerfile = include_str!("../../Containerfile");
        for image in contents::for_workspace(&Workspace::load().unwrap()) {
            let name = &image.name;
            let sources: Vec<String> = image
                .binaries
                .iter()
                .map(|binary| format!("/out/{binary}"))
                .collect();
            let stage = format!(
                "FROM empty AS {name}\nCOPY --from=build {} /\nENTRYPOINT [\"/{name}\"]\n",
                sources.join(" ")
            );
            assert!(containerfile.contains(&stage), "{stage}");
            assert!(containerfile.contains(&format!("image.title={name}\n")));
        }
        assert!(containerfile.contains(&format!("COPY {OWN} {CRATES} {GLIBC} /licenses/\n")));
        let (_, channel) = include_str!("../../rust-toolchain.toml")
            .split_once("channel = \"")
            .unwrap();
        let version = channel.split('"').next().unwrap();
        assert!(containerfile.contains(&format!("/rust:{version}-")));
        let auditable = format!("cargo-auditable --version {}", binaries::AUDITABLE_VERSION);
        assert!(containerfile.contains(&auditable));
    }
}
