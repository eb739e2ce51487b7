//! `cargo xtask release`: writes the files of a release into one directory.

use std::{
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, ensure};
use cargo_metadata::semver::Prerelease;
use oci_image::{archive, hex_digest, tar_gzip};
use serde_json::json;

use crate::{
    image::{self, Names, push},
    licenses,
    plugin::{self, KREW},
    workspace::{PLUGIN, Workspace},
};

/// The directory of the generated CRDs, and the only file in it that is not a CRD.
const CRDS: (&str, &str) = ("deploy/crds/", "Kustomization");
const CHARTS: &str = "charts/";

/// Write the files of a release into one directory: images, kubectl plugin, chart, install.yaml,
/// CRDs, the installation for k3s, notes, checksums.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The tag of the release: v and the version of the workspace. A suffix such as -rc.1 makes it
    /// a pre-release of that version.
    #[arg(long, default_value = concat!("v", env!("CARGO_PKG_VERSION")))]
    tag: String,
    /// A directory that `cargo xtask image` has filled. Repeat it for images from several machines.
    /// Without it, the images are made now, for the architecture of this machine.
    #[arg(long, value_name = "DIRECTORY")]
    images: Vec<PathBuf>,
    /// An archive of the kubectl plugin, such as kubectl-kairos-darwin-arm64.tar.gz. Repeat it for
    /// each platform. Without it, the plugin is built now, for this machine.
    #[arg(long, value_name = "FILE")]
    plugin: Vec<PathBuf>,
    /// Prefix of each image name.
    #[arg(
        long,
        value_name = "PREFIX",
        env = "IMAGE_REGISTRY",
        default_value = "localhost",
        value_parser = image::registry
    )]
    registry: String,
    /// Push the images to --registry with skopeo, and the chart to REGISTRY/charts with helm.
    #[arg(long)]
    push: bool,
    #[command(flatten)]
    connection: push::Connection,
    /// Prefix of docs/… in this release, for links in the notes and in the chart's alerts.
    #[arg(long, value_name = "URL", env = "RUNBOOKS_PREFIX", default_value = "")]
    runbooks: String,
    /// URL prefix of the files of this release, for the commands in the notes and for krew.
    #[arg(long, value_name = "URL", env = "DOWNLOADS_PREFIX", default_value = "")]
    downloads: String,
    /// The directory for the files.
    #[arg(long, value_name = "DIRECTORY", default_value = "target/release-files")]
    output: PathBuf,
}

pub(crate) fn run(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let images: Vec<(String, String)> = image::names(workspace);
    for (name, version) in &images {
        ensure!(
            is_tag_of(&arguments.tag, version),
            "the tag {} does not fit {name}, which is of version {version}: \
             set the version in Cargo.toml first",
            arguments.tag
        );
    }
    if arguments.push {
        push::check_helm()?;
        arguments
            .connection
            .check_access(workspace, &arguments.registry)?;
    }
    let names = Names {
        registry: arguments.registry.clone(),
        tag: arguments.tag.trim_start_matches('v').to_owned(),
    };
    let mut complete = arguments.clone();
    if complete.images.is_empty() {
        let directory = image::for_release(workspace, &names)?;
        complete.images.push(directory);
    }
    let arguments = &complete;
    let output = &arguments.output;
    fs::create_dir_all(output).with_context(|| format!("failed to create {}", output.display()))?;
    remove_previous_release(output)?;
    let mut digests = Vec::new();
    for (name, _) in &images {
        let digest = join(name, &names, arguments)?;
        let hex = digest.trim_start_matches("sha256:");
        // In the format of SHA256SUMS, from which the provenance of images is made.
        digests.push(format!("{hex}  {}/{name}\n", arguments.registry));
    }
    write(output, "IMAGES", digests.concat().as_bytes())?;
    let joined = images.iter().map(|(name, _)| {
        let path = output.join(format!("{name}.oci.tar"));
        (&**name, path)
    });
    image::write_k3s_bundle(workspace, joined.clone(), &names, output)?;
    let manifest = image::manifest(workspace, &names)?;
    write(output, "install.yaml", manifest.as_bytes())?;
    add_plugin(workspace, arguments, &names)?;
    let files = workspace.files()?;
    write(output, "crds.yaml", crds(workspace, &files)?.as_bytes())?;
    let chart_file = |chart| format!("{chart}-{}.tgz", names.tag);
    for chart in charts(&files) {
        write(
            output,
            &chart_file(chart),
            &package(workspace, chart, &files, arguments)?,
        )?;
    }
    let changelog = fs::read_to_string(workspace.root.join("CHANGELOG.md"))
        .context("failed to read CHANGELOG.md")?;
    let install = installation(arguments, &names);
    let notes = format!("{install}\n{}", changes(&changelog, &arguments.runbooks)?);
    write(output, "NOTES.md", notes.as_bytes())?;
    let sums = checksums(output)?;
    write(output, "SHA256SUMS", sums.as_bytes())?;
    print!("{sums}");
    if arguments.push {
        // The chart goes last, so that it never names an image that is missing.
        let connection = arguments.connection;
        for (name, archive) in joined {
            connection.push_image(&archive, &names.reference(name))?;
        }
        let repository = format!("{}/charts", names.registry);
        for chart in charts(&files) {
            connection.push_chart(&output.join(chart_file(chart)), &repository)?;
        }
        println!("pushed; the notes begin with these commands:\n\n{install}");
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns `true` if a tag names this version, or a pre-release of it.
fn is_tag_of(tag: &str, version: &str) -> bool {
    match tag.strip_prefix(&format!("v{version}-")) {
        Some(suffix) => Prerelease::new(suffix).is_ok_and(|suffix| !suffix.is_empty()),
        None => tag == format!("v{version}"),
    }
}

/// Removes the files listed in a previous release's checksums. Otherwise this release's checksums
/// would include them too.
fn remove_previous_release(directory: &Path) -> anyhow::Result<()> {
    let sums = fs::read_to_string(directory.join("SHA256SUMS")).unwrap_or_default();
    for (_, name) in sums.lines().filter_map(|line| line.split_once("  ")) {
        let path = directory.join(name);
        if path.is_file() {
            fs::remove_file(&path)
                .with_context(|| format!("failed to remove {}", path.display()))?;
        }
    }
    Ok(())
}

/// Copies the kubectl plugin for all systems and architectures, and writes the manifest for krew.
fn add_plugin(workspace: &Workspace, arguments: &Arguments, names: &Names) -> anyhow::Result<()> {
    let mut archives = Vec::new();
    if arguments.plugin.is_empty() {
        let (archive, _) = plugin::build(workspace, &names.tag)?;
        archives.push(archive);
    }
    for path in &arguments.plugin {
        archives.push(plugin::read(path)?);
    }
    for archive in &archives {
        write(&arguments.output, &archive.name, &archive.content)?;
    }
    let text = plugin::manifest(&archives, &arguments.tag, &arguments.downloads)?;
    write(&arguments.output, KREW, text.as_bytes())
}

/// Combines a controller's images for all architectures into an index, and returns its digest.
fn join(name: &str, names: &Names, arguments: &Arguments) -> anyhow::Result<String> {
    let mut images = Vec::new();
    for directory in &arguments.images {
        images.extend(archive::read(&directory.join(format!("{name}.tar")))?);
    }
    let path = arguments.output.join(format!("{name}.oci.tar"));
    archive::write_for_all(&images, &names.reference(name), &path)
}

/// Returns the start of the notes: the commands that install this release. Without `--downloads`,
/// they name the files in the release's directory.
fn installation(arguments: &Arguments, names: &Names) -> String {
    let Names { registry, tag } = names;
    let Arguments {
        downloads,
        runbooks,
        ..
    } = arguments;
    let plain_http = arguments.connection.helm_flag();
    let archive = plugin::archive_name("amd64");
    let plugin = if downloads.is_empty() {
        format!("sudo tar -xzf {archive} -C /usr/local/bin {PLUGIN}")
    } else {
        format!(
            "curl -fLO {downloads}{archive}\n\
             sudo tar -xzf {archive} -C /usr/local/bin {PLUGIN}\n\
             # Or, on any system that has krew:\n\
             # kubectl krew install --manifest-url {downloads}{KREW}"
        )
    };
    format!(
        "Install or update the operator with Helm. If your cluster runs the official Kairos \
         operator, [migrate]({runbooks}docs/migrate.md) instead.

```sh
CHART=oci://{registry}/charts/kairos-operator:{tag}
helm upgrade --install kairos-operator \"$CHART\" --namespace kairos-operator \\
  --create-namespace --reset-then-reuse-values{plain_http}
```

Or install it without Helm. **Unlike Helm, this command does not stop at the official operator**, \
and would replace its CRDs and restrict its namespace:

```sh
kubectl apply -f {downloads}install.yaml
```

Then install the kubectl plugin, here for Linux on amd64:

```sh
{plugin}
```
"
    )
}

/// Returns the newest section of the changelog, without its heading. Links to documents are
/// prefixed with `prefix`, because a release has no docs directory.
fn changes(changelog: &str, prefix: &str) -> anyhow::Result<String> {
    let (_, text) = changelog
        .split("\n## ")
        .nth(1)
        .and_then(|section| section.split_once("\n\n"))
        .context("CHANGELOG.md has no section about this release")?;
    Ok(text.replace("](docs/", &format!("]({prefix}docs/")))
}

/// Returns all CRDs as one file for `kubectl apply -f`.
fn crds(workspace: &Workspace, files: &[String]) -> anyhow::Result<String> {
    let (directory, kustomization) = CRDS;
    let documents = files
        .iter()
        .filter(|path| path.starts_with(directory) && !path.ends_with(kustomization))
        .map(|path| {
            fs::read_to_string(workspace.root.join(path))
                .with_context(|| format!("failed to read {path}"))
        })
        .collect::<anyhow::Result<Vec<String>>>()?;
    Ok(documents.join("---\n"))
}

/// Returns the names of the charts among these files.
fn charts(files: &[String]) -> impl Iterator<Item = &str> {
    files
        .iter()
        .filter_map(|path| path.strip_prefix(CHARTS)?.strip_suffix("/Chart.yaml"))
        .filter(|name| !name.contains('/'))
}

/// Packs a chart as `helm package` does: its files below a directory with its name. Adds the
/// license, and sets the registry and the version of this release.
fn package(
    workspace: &Workspace,
    chart: &str,
    files: &[String],
    arguments: &Arguments,
) -> anyhow::Result<Vec<u8>> {
    let directory = format!("{CHARTS}{chart}/");
    let mut contents = files
        .iter()
        .filter(|path| path.starts_with(&directory))
        .map(|path| {
            let mut content = fs::read(workspace.root.join(path))
                .with_context(|| format!("failed to read {path}"))?;
            if *path == format!("{directory}values.yaml") {
                content = values(&String::from_utf8(content)?, arguments)
                    .with_context(|| format!("failed to fill in {path}"))?
                    .into_bytes();
            } else if *path == format!("{directory}Chart.yaml") {
                content = with_version(&String::from_utf8(content)?, &arguments.tag)?.into_bytes();
            }
            Ok((path[CHARTS.len()..].to_owned(), 0o644, content))
        })
        .collect::<anyhow::Result<Vec<_>>>()?;
    contents.extend(licenses::entries(
        workspace,
        &format!("{chart}/"),
        &[licenses::OWN],
    )?);
    tar_gzip(&contents)
}

/// Returns a Chart.yaml with the version of the tag, which is also the default tag of its images.
fn with_version(text: &str, tag: &str) -> anyhow::Result<String> {
    let old = text
        .lines()
        .find_map(|line| line.strip_prefix("version: "))
        .filter(|version| is_tag_of(tag, version))
        .with_context(|| format!("the version in Chart.yaml does not fit the tag {tag}"))?;
    let new = tag.trim_start_matches('v');
    Ok(["version", "appVersion"]
        .iter()
        .fold(text.to_owned(), |text, key| {
            text.replace(&format!("\n{key}: {old}\n"), &format!("\n{key}: {new}\n"))
        }))
}

/// Returns the chart's values with the settings of this release, which are empty in the repository.
fn values(text: &str, arguments: &Arguments) -> anyhow::Result<String> {
    let mut text = text.to_owned();
    for (key, value) in [
        ("registry", &arguments.registry),
        ("runbooksPrefix", &arguments.runbooks),
    ] {
        let empty = format!("\n  {key}: \"\"\n");
        ensure!(
            text.matches(&empty).count() == 1,
            "there is no single line `{key}: \"\"`, indented by two spaces"
        );
        text = text.replace(&empty, &format!("\n  {key}: {}\n", json!(value)));
    }
    Ok(text)
}

/// Returns the checksums of all files in the directory, in the format of sha256sum.
fn checksums(directory: &Path) -> anyhow::Result<String> {
    let failed = || format!("failed to read {}", directory.display());
    let mut digests = Vec::new();
    for entry in fs::read_dir(directory).with_context(failed)? {
        let path = entry.with_context(failed)?.path();
        let name = path.file_name().unwrap_or_default().display().to_string();
        if name != "SHA256SUMS" {
            let content = fs::read(&path).with_context(failed)?;
            digests.push((name, hex_digest(&content)));
        }
    }
    digests.sort();
    let lines: Vec<String> = digests
        .iter()
        .map(|(name, digest)| format!("{digest}  {name}\n"))
        .collect();
    Ok(lines.concat())
}

fn write(directory: &Path, name: &str, content: &[u8]) -> anyhow::Result<()> {
    let path = directory.join(name);
    fs::write(&path, content).with_context(|| format!("failed to write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::{io::Read as _, process::Command};

    use oci_image::{Image, ImageConfig};

    use super::*;

    fn workspace() -> Workspace {
        Workspace::load().unwrap()
    }

    /// Makes a directory like that of `cargo xtask image`, without building anything.
    fn images(workspace: &Workspace) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        for (name, _) in image::names(workspace) {
            let config = ImageConfig {
                architecture: Some("amd64"),
                ..ImageConfig::default()
            };
            let image = Image::new(config).file(&name, 0o755, name.as_bytes());
            let path = directory.path().join(format!("{name}.tar"));
            archive::write(&image.unwrap().finish().unwrap(), "localhost/x:1", &path).unwrap();
        }
        directory
    }

    fn arguments(tag: &str, images: &Path, output: &Path) -> Arguments {
        Arguments {
            tag: tag.into(),
            images: vec![images.to_owned()],
            plugin: Vec::new(),
            registry: "registry.example.com/team".into(),
            push: false,
            connection: push::Connection::default(),
            runbooks: "https://example.com/v1/".into(),
            downloads: "https://example.com/downloads/".into(),
            output: output.to_owned(),
        }
    }

    #[test]
    fn release_has_all_files_and_checksums() {
        let workspace = workspace();
        let images = images(&workspace);
        let output = tempfile::tempdir().unwrap();
        let tag = format!("v{}", workspace.packages[0].version);
        let mut arguments = arguments(&tag, images.path(), output.path());
        let directory = tempfile::tempdir().unwrap();
        for architecture in ["amd64", "arm64"] {
            let archive = directory.path().join(plugin::archive_name(architecture));
            fs::write(&archive, "binary").unwrap();
            arguments.plugin.push(archive);
        }
        // Leftovers from a previous release.
        fs::write(output.path().join("previous.tgz"), "").unwrap();
        fs::write(output.path().join("SHA256SUMS"), "0  previous.tgz\n").unwrap();
        assert_eq!(run(&workspace, &arguments).unwrap(), ExitCode::SUCCESS);
        let read = |name: &str| fs::read_to_string(output.path().join(name)).unwrap();
        let sums = read("SHA256SUMS");
        let digests = read("IMAGES");
        for (name, _) in image::names(&workspace) {
            assert!(sums.contains(&format!("  {name}.oci.tar\n")), "{sums}");
            assert!(
                digests.contains(&format!("  registry.example.com/team/{name}\n")),
                "{digests}"
            );
            let image = format!("image: registry.example.com/team/{name}:{}\n", &tag[1..]);
            let is_controller = name != PLUGIN;
            assert_eq!(
                read("install.yaml").contains(&image),
                is_controller,
                "{image}"
            );
            skopeo_reads(&output.path().join(format!("{name}.oci.tar")));
        }
        assert!(sums.contains("  kairos-operator-k3s.tar\n"), "{sums}");
        for architecture in ["amd64", "arm64"] {
            let plugin = format!("  kubectl-kairos-linux-{architecture}.tar.gz\n");
            assert!(sums.contains(&plugin), "{sums}");
        }
        assert!(!sums.contains("previous.tgz"), "{sums}");
        assert!(
            read("kairos.yaml")
                .contains("https://example.com/downloads/kubectl-kairos-linux-amd64.tar.gz")
        );
        assert_eq!(
            read("crds.yaml")
                .matches("kind: CustomResourceDefinition")
                .count(),
            4
        );
        let notes = read("NOTES.md");
        assert!(notes.starts_with(|first: char| first.is_alphabetic()));
        let (install, changes) = notes.split_once("### Upgrade steps").unwrap();
        for address in [
            &format!(
                "oci://registry.example.com/team/charts/kairos-operator:{}\n",
                &tag[1..]
            ),
            "apply -f https://example.com/downloads/install.yaml\n",
            "https://example.com/downloads/kubectl-kairos-linux-amd64.tar.gz\n",
            "--manifest-url https://example.com/downloads/kairos.yaml\n",
        ] {
            assert!(install.contains(address), "{address}: {install}");
        }
        assert!(changes.contains("](https://example.com/v1/docs/install.md#"));
        for line in sums.lines() {
            let (digest, name) = line.split_once("  ").unwrap();
            let content = fs::read(output.path().join(name)).unwrap();
            assert_eq!(hex_digest(&content), digest, "{name}");
        }
    }

    /// `cargo xtask image --push` uses skopeo. Not every machine has it.
    fn skopeo_reads(archive: &Path) {
        let copy = tempfile::tempdir().unwrap();
        let status = Command::new("skopeo")
            .args(["copy", "--insecure-policy", "--all"])
            .arg(format!("oci-archive:{}", archive.display()))
            .arg(format!("dir:{}", copy.path().display()))
            .status();
        let has_failed = status.is_ok_and(|status| !status.success());
        assert!(!has_failed, "skopeo failed to read {}", archive.display());
    }

    #[test]
    fn owner_with_capitals_gives_valid_registry() {
        #[derive(clap::Parser)]
        struct Command {
            #[command(flatten)]
            arguments: Arguments,
        }
        let line = "release --tag v1 --images x --output x --registry ghcr.io/Kairos-IO/Operator";
        let command = <Command as clap::Parser>::parse_from(line.split(' '));
        assert_eq!(command.arguments.registry, "ghcr.io/kairos-io/operator");
    }

    #[test]
    fn prerelease_has_own_version_and_tag() {
        let chart = |version| format!("name: a\nversion: {version}\nappVersion: {version}\n");
        for version in ["1.2.3", "1.2.3-rc.1"] {
            let packed = with_version(&chart("1.2.3"), &format!("v{version}"));
            assert_eq!(packed.unwrap(), chart(version));
        }
        for tag in [
            "1.2.3",
            "v1.2.30",
            "v1.2.4-rc.1",
            "v1.2.3-",
            "v1.2.3-rc.01",
            "v1.2.3-rc+1",
        ] {
            assert!(with_version(&chart("1.2.3"), tag).is_err(), "{tag}");
        }
    }

    #[test]
    fn tag_of_other_version_is_rejected() {
        let workspace = workspace();
        let images = images(&workspace);
        let output = tempfile::tempdir().unwrap();
        let error = run(
            &workspace,
            &arguments("v99.0.0", images.path(), output.path()),
        );
        assert!(error.unwrap_err().to_string().contains("v99.0.0"));
        assert_eq!(fs::read_dir(output.path()).unwrap().count(), 0);
    }

    #[test]
    fn released_chart_finds_images_and_runbooks() {
        let path = workspace().root.join("charts/kairos-operator/values.yaml");
        let committed = fs::read_to_string(path).unwrap();
        let arguments = arguments("v1.0.0", Path::new("x"), Path::new("x"));
        let values: serde_json::Value =
            serde_saphyr::from_str(&super::values(&committed, &arguments).unwrap()).unwrap();
        assert_eq!(values["image"]["registry"], "registry.example.com/team");
        assert_eq!(
            values["prometheusRule"]["runbooksPrefix"],
            "https://example.com/v1/"
        );
        assert!(super::values("image:\n  registry: x\n", &arguments).is_err());
    }

    #[test]
    fn chart_is_packed_under_its_name() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        let workspace = Workspace {
            root: root.to_owned(),
            ..workspace()
        };
        fs::create_dir_all(root.join("charts/carrot/templates")).unwrap();
        let files = [
            "charts/carrot/Chart.yaml",
            "charts/carrot/templates/bed.yaml",
        ]
        .map(str::to_owned);
        fs::write(root.join(&files[0]), "name: carrot\nversion: 1.2.3\n").unwrap();
        fs::write(root.join(&files[1]), "kind: Bed\n").unwrap();
        fs::write(root.join("LICENSE"), "").unwrap();
        assert_eq!(charts(&files).collect::<Vec<_>>(), ["carrot"]);
        let package_of = |tag| {
            let arguments = arguments(tag, root, root);
            package(&workspace, "carrot", &files, &arguments)
        };
        let mut unpacked = String::new();
        flate2::read::GzDecoder::new(&*package_of("v1.2.3").unwrap())
            .read_to_string(&mut unpacked)
            .unwrap();
        assert!(unpacked.contains("carrot/templates/bed.yaml") && !unpacked.contains("charts/"));
        assert!(unpacked.contains("carrot/LICENSE"));
        assert!(
            package_of("v1.2.4")
                .unwrap_err()
                .to_string()
                .contains("Chart.yaml")
        );
    }
}
