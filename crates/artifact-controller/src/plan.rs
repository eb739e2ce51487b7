//! The plan of a build: the spec of an `OSArtifact` in either form, validated, and completed with
//! the settings of the controller. The worker gets it in an environment variable. Pure.
//!
//! `steps` turns the plan into command lines of buildah, kairos-init and AuroraBoot (`tools`),
//! using the table of output `formats`.

pub(crate) mod formats;
pub(crate) mod generated;
pub(crate) mod paths;
pub(crate) mod release;
pub(crate) mod run_option;
mod secrets;
pub(crate) mod step_name;
pub(crate) mod steps;
pub(crate) mod tools;

use std::collections::{BTreeMap, BTreeSet};

use api_types::ImageReference;
use api_types::names::{ANNOTATION_DISK_PREFIX, ANNOTATION_REBUILD};
use api_types::osartifact::{
    Architecture, ArtifactsSpec, BuildOptions, BuildSecret, ImageSpec, NO_FORMAT, NO_SOURCE,
    OSArtifact, OSArtifactSpec, OciSpec, SecretKeySelector,
};
use kairos_host::version::Version;
use kube::ResourceExt as _;
use operator_runtime::names::is_image_reference;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::args::Settings;
use crate::syntax::{is_word, mebibytes};
use formats::{Format, PlannedFile, UKI, output_steps};
use step_name::StepName;

/// The volume with the keys that the controller is configured with.
pub(crate) const KEYS_VOLUME: &str = "kairos-build-keys";
/// The key of the credentials in a pull Secret.
const DOCKER_CONFIG_KEY: &str = ".dockerconfigjson";
/// The version that stands for the controller's default.
const LATEST: &str = "latest";
/// Maximum size of the plan. Linux allows 128 KiB for an environment variable with its name.
const MAX_PLAN_BYTES: usize = (128 << 10) - 32;
/// The model of machines that are not a specific board.
const GENERIC: &str = "generic";

/// The reason why a spec cannot be built. It says what to write instead.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct InvalidSpec(pub String);

/// Where the image comes from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Source {
    /// An image. It is converted if it turns out not to be a Kairos image.
    Image(String),
    /// An image that is always converted, after the instructions in the Dockerfile, if there is
    /// one.
    Base(String),
    /// The Dockerfile. Its image is converted if it is not a Kairos image.
    Dockerfile,
}

/// The form in which a spec is written. The API server rejects a spec with fields of both, so a
/// message must name the fields of the form that the user has chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Form {
    /// The spec uses `spec.image` and `spec.artifacts`.
    Nested,
    /// All fields are directly below `spec`.
    Legacy,
}

impl From<&OSArtifactSpec> for Form {
    fn from(spec: &OSArtifactSpec) -> Self {
        if spec.is_nested_form() {
            Self::Nested
        } else {
            Self::Legacy
        }
    }
}

/// A validated spec.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Plan {
    /// The name of the `OSArtifact`.
    pub(crate) artifact: String,
    /// The form of its spec, for messages. All other fields are as in the nested form.
    pub(crate) form: Form,
    /// The names that replace the OSArtifact's name in file names, by kind of file.
    pub(crate) names: BTreeMap<String, String>,
    /// The output formats.
    pub(crate) formats: Vec<Format>,
    /// Where the image comes from.
    pub(crate) source: Source,
    /// The user's Dockerfile, if there is one.
    pub(crate) dockerfile: Option<OciSpec>,
    /// Options for a conversion to a Kairos image, with version and kairos-init image.
    pub(crate) conversion: BuildOptions,
    /// Name of the image in its archive, if the image itself is an output.
    pub(crate) archive: Option<String>,
    /// Registry credentials. The first Secret with an entry for a registry wins.
    /// `image.imageCredentialsSecretRef` comes first, and the build waits for it to exist.
    pub(crate) pull_secrets: Vec<SecretKeySelector>,
    /// Everything else about the image.
    pub(crate) image: ImageSpec,
    /// Everything else about the files.
    pub(crate) files: ArtifactsSpec,
    /// Settings of AuroraBoot for raw disks, such as `size=16384`.
    pub(crate) disk_settings: Vec<String>,
    /// The value of the rebuild annotation, or its last value if it was removed.
    pub(crate) rebuild: Option<String>,
    /// Files of the previous build, which are removed unless this build has them too.
    pub(crate) previous_files: Vec<String>,
    /// The directory of this OSArtifact in the user's scratch volumes, which others may share.
    pub(crate) scratch_directory: String,
}

impl Plan {
    /// Returns `true` if the build creates an image instead of starting from an existing one.
    pub(crate) fn builds_image(&self) -> bool {
        !matches!(self.source, Source::Image(_))
    }

    /// Returns `true` if bundles, an overlay or release file changes alter the root file system.
    pub(crate) fn has_changes(&self) -> bool {
        let files = &self.files;
        !self.bundles().is_empty()
            || files.overlay_rootfs_volume.is_some()
            || files.os_release.is_some()
            || files.kairos_release.is_some()
    }

    /// Returns the images of the bundles.
    pub(crate) fn bundles(&self) -> &[String] {
        self.files.bundles.as_deref().unwrap_or_default()
    }

    /// Returns the Secrets that the instructions of the Dockerfile may mount.
    pub(crate) fn build_secrets(&self) -> &[BuildSecret] {
        self.dockerfile
            .as_ref()
            .and_then(|dockerfile| dockerfile.secrets.as_deref())
            .unwrap_or_default()
    }

    /// Returns the names and values of the Dockerfile's build arguments.
    pub(crate) fn build_args(&self) -> impl Iterator<Item = (&String, &String)> {
        self.dockerfile
            .iter()
            .filter_map(|dockerfile| dockerfile.build_args.as_ref())
            .flatten()
    }

    /// Returns `true` if the image gets the signed files, so that it upgrades Trusted Boot nodes.
    pub(crate) fn pushes_signed_files(&self) -> bool {
        self.image.push && self.is_signed()
    }

    /// Returns the step whose success ends the build.
    pub(crate) fn last_step(&self) -> StepName {
        if self.image.push {
            StepName::PushImage
        } else {
            StepName::Collect
        }
    }

    /// Returns `true` if the step `pack-image` has to create the image archive, because buildah
    /// does not build the image or files are added to it afterwards.
    pub(crate) fn needs_packing(&self) -> bool {
        self.archive.is_some()
            && (!self.builds_image() || self.has_changes() || self.pushes_signed_files())
    }

    /// Returns `true` if any output is made from the root file system.
    pub(crate) fn needs_root(&self) -> bool {
        self.needs_packing() || !output_steps(&self.formats).is_empty()
    }

    /// Returns `true` if any output is a disk image.
    pub(crate) fn builds_disk(&self) -> bool {
        output_steps(&self.formats).contains(&StepName::BuildCloudImage)
    }

    /// Returns `true` if the disk images are for a BIOS instead of UEFI.
    pub(crate) fn boots_with_bios(&self) -> bool {
        self.files.disk.is_some_and(|disk| disk.bios)
    }

    /// Returns `true` if images are signed.
    pub(crate) fn is_signed(&self) -> bool {
        output_steps(&self.formats).contains(&StepName::BuildUki)
    }

    /// Returns `true` if the build needs a node of the image's architecture: it runs binaries of
    /// the image, or it signs images or installs GRUB for a BIOS, which AuroraBoot does only for
    /// the architecture of its node.
    pub(crate) fn needs_architecture(&self) -> bool {
        self.builds_image() || self.is_signed() || self.boots_with_bios()
    }

    /// Returns the name of a format's files without their suffixes.
    pub(crate) fn base_name(&self, format: Format) -> String {
        let kind = format.row().kind;
        match self.names.get(kind) {
            Some(name) => name.clone(),
            // The signed ISO and archive must not replace the unsigned ones.
            None if kind == UKI => format!("{}-uki", self.artifact),
            None => self.artifact.clone(),
        }
    }

    /// Returns the files that the build produces, in the order of the status.
    pub(crate) fn output_files(&self) -> Vec<PlannedFile> {
        let mut files = Vec::new();
        for format in &self.formats {
            let row = format.row();
            let name = self.base_name(*format);
            files.extend(row.files.iter().map(|output| PlannedFile {
                name: format!("{name}{}", output.suffix),
                kind: row.kind,
                is_public: self.is_public(*format),
                output,
            }));
        }
        files
    }

    /// Returns the name of the archive with the image.
    pub(crate) fn image_file(&self) -> String {
        format!("{}.tar", self.artifact)
    }

    /// Returns the volume with the keys that sign images.
    pub(crate) fn keys_volume(&self) -> Option<&str> {
        if !self.is_signed() {
            return None;
        }
        self.files.uki.as_ref()?.keys_volume.as_deref()
    }

    /// Returns the user's volume for large temporary files. `None` means the node's disk.
    pub(crate) fn scratch_volume(&self) -> Option<&String> {
        let storage = self.image.storage_volume.as_ref();
        self.files.rootfs_volume.as_ref().or(storage)
    }

    /// Returns the value of the variable from which the worker reads the plan. `$` is escaped in
    /// the JSON, because Kubernetes would expand `$$` and `$(NAME)`.
    pub(crate) fn to_variable(&self) -> String {
        // Serialization of a plan cannot fail.
        let text = serde_json::to_string(self).unwrap_or_default();
        text.replace('$', "\\u0024")
    }

    /// Returns the name of the architecture, if the spec names one.
    pub(crate) fn arch(&self) -> Option<&'static str> {
        self.files.arch.map(Architecture::name)
    }
}

fn invalid<T>(message: impl Into<String>) -> Result<T, InvalidSpec> {
    Err(InvalidSpec(message.into()))
}

/// Returns the plan for `artifact`.
pub(crate) fn plan(artifact: &OSArtifact, settings: &Settings) -> Result<Plan, InvalidSpec> {
    let spec = &without_empty_strings(&artifact.spec);
    let form = Form::from(spec);
    let is_nested = form == Form::Nested;
    let (mut image, mut files, legacy_name) = nested_form(spec);
    let output_volume = spec.own_volume();
    if output_volume.is_some_and(|volume| volume.empty_dir.is_some() || volume.ephemeral.is_some())
    {
        return invalid(
            "The volume in artifacts.volume is deleted with the builder Pod. Use another one, \
             such as a persistentVolumeClaim.",
        );
    }

    let (source, dockerfile) = source(&mut image, form)?;
    let builds_image = !matches!(source, Source::Image(_));
    let mut formats = Format::requested(&files);
    if is_nested && !builds_image && formats.is_empty() {
        return invalid(NO_FORMAT);
    }
    let steps = output_steps(&formats);
    let mut archive = None;
    if is_nested || builds_image || formats.is_empty() {
        let name = legacy_name.or(built_name(&image)?);
        archive = Some(archive_name(name.unwrap_or_else(|| artifact.name_any()))?);
        formats.insert(0, Format::Image);
    }
    if !builds_image {
        image.build_options = None;
    }
    let options = image.build_options.take();
    let conversion = conversion(options, &mut files, settings, &steps)?;

    if files.disk.is_some_and(|disk| disk.bios)
        && *files.arch.get_or_insert(Architecture::Amd64) != Architecture::Amd64
    {
        return invalid("Only amd64 machines have a BIOS. Remove artifacts.disk.bios.");
    }
    let has_disk = steps.contains(&StepName::BuildCloudImage);
    let is_signed = steps.contains(&StepName::BuildUki);
    // The build must not wait for a Secret that it does not use.
    let uses_config = files.iso || has_disk || is_signed;
    if !uses_config {
        files.cloud_config_ref = None;
    }
    if is_signed {
        let uki = files.uki.get_or_insert_default();
        if uki.keys_volume.is_none() && settings.keys_secret.is_none() {
            return invalid(
                "There are no keys to sign images with. Set artifacts.uki.keysVolume to a volume \
                 with PK.auth, KEK.auth, db.auth, db.key, db.pem and tpm2-pcr-private.pem, or the \
                 chart's value artifact.signingKeysSecret to a Secret with them.",
            );
        }
        uki.keys_volume
            .get_or_insert_with(|| KEYS_VOLUME.to_owned());
    }
    validate_strings(&mut files)?;
    validate_exporters(spec, settings)?;

    let credentials = image.image_credentials_secret_ref.take();
    let names = spec
        .image_pull_secrets
        .iter()
        .flatten()
        .map(|secret| &secret.name);
    let mut pull_secrets: Vec<SecretKeySelector> = credentials.iter().cloned().collect();
    for name in names.chain(&settings.image_pull_secrets) {
        if !name.is_empty() && pull_secrets.iter().all(|known| known.name != *name) {
            pull_secrets.push(SecretKeySelector {
                name: name.clone(),
                key: None,
            });
        }
    }
    for secret in &mut pull_secrets {
        set_key(secret, DOCKER_CONFIG_KEY);
    }
    // The Go operator ignores `push` for an existing image.
    image.push &= builds_image;
    image.pull_insecure_registry |= settings.insecure_registries;
    image.push_insecure_registry |= settings.insecure_registries;
    if image.push && image.build_image.is_none() {
        return invalid("The image to push has no name. Set image.buildImage.");
    }
    let rebuild = artifact.annotations().get(ANNOTATION_REBUILD);
    let last_rebuild = artifact
        .status
        .as_ref()
        .and_then(|status| status.rebuild.as_ref());
    let plan = Plan {
        artifact: artifact.name_any(),
        form,
        names: name_overrides(spec),
        formats,
        source,
        dockerfile,
        conversion,
        archive,
        scratch_directory: format!("kairos-scratch-{}", artifact.uid().unwrap_or_default()),
        pull_secrets,
        disk_settings: disk_settings(artifact, &files)?,
        image,
        files,
        rebuild: rebuild.or(last_rebuild).cloned(),
        previous_files: artifact
            .status
            .iter()
            .flat_map(|status| &status.artifacts)
            .map(|file| file.file.trim_end_matches('/').to_owned())
            .collect(),
    };
    validate(&plan)?;
    Ok(plan)
}

/// Checks what only the complete plan shows.
fn validate(plan: &Plan) -> Result<(), InvalidSpec> {
    if plan.to_variable().len() > MAX_PLAN_BYTES {
        return invalid(
            "The spec passes the limit of 128 KiB. Move a large Dockerfile or large template \
             values into a Secret, and other files into a volume.",
        );
    }
    let mut known = BTreeSet::new();
    match plan
        .output_files()
        .into_iter()
        .map(|file| file.name)
        .find(|name| !known.insert(name.clone()))
    {
        Some(name) => invalid(format!(
            "Two files have the name {name}. Set different names in nameOverride."
        )),
        None => Ok(()),
    }
}

/// Returns the spec in the nested form, and the name that a legacy spec gives the image to build.
fn nested_form(spec: &OSArtifactSpec) -> (ImageSpec, ArtifactsSpec, Option<String>) {
    if spec.is_nested_form() {
        let files = spec.artifacts.clone().unwrap_or_default();
        return (spec.image.clone().unwrap_or_default(), files, None);
    }
    let bindings = spec.volume_bindings.clone().unwrap_or_default();
    let mut name = spec.image_name.clone();
    let mut image = ImageSpec::default();
    if let Some(mut file) = spec.base_image_dockerfile.clone() {
        set_key(&mut file, "Dockerfile");
        image.oci_spec = Some(OciSpec {
            reference: Some(file),
            template_values_from: spec.dockerfile_template_values_from.clone(),
            template_values: spec.dockerfile_template_values.clone(),
            build_context_volume: bindings.build_context,
            ..OciSpec::default()
        });
    } else if spec.base_image_name.is_some() {
        image.build_options = Some(BuildOptions {
            version: LATEST.to_owned(),
            base_image: spec.base_image_name.clone(),
            ..BuildOptions::default()
        });
    } else {
        image.reference = name.take();
    }
    let files = ArtifactsSpec {
        iso: spec.iso,
        cloud_image: spec.cloud_image,
        azure_image: spec.azure_image,
        gce_image: spec.gce_image,
        netboot: spec.netboot,
        netboot_url: spec.netboot_url.clone(),
        disk_size: spec.disk_size.clone(),
        arch: spec.arch,
        cloud_config_ref: spec.cloud_config_ref.clone(),
        grub_config: spec.grub_config.clone(),
        os_release: spec.os_release.clone(),
        kairos_release: spec.kairos_release.clone(),
        bundles: spec.bundles.clone(),
        overlay_iso_volume: bindings.overlay_iso,
        overlay_rootfs_volume: bindings.overlay_rootfs,
        ..ArtifactsSpec::default()
    };
    (image, files, name)
}

/// Returns the spec without empty strings, which the official web UI sends for fields that are not
/// set.
fn without_empty_strings(spec: &OSArtifactSpec) -> OSArtifactSpec {
    fn remove(value: &mut Value) {
        if let Value::Object(fields) = value {
            fields.retain(|_, value| value.as_str().is_none_or(|text| !text.trim().is_empty()));
            for (name, value) in fields {
                // In these maps, an empty value differs from a missing one.
                if !matches!(
                    &**name,
                    "buildArgs" | "templateValues" | "dockerfileTemplateValues"
                ) {
                    remove(value);
                }
            }
        }
    }
    let mut value = serde_json::to_value(spec).unwrap_or_default();
    remove(&mut value);
    // This fails if a required field was empty, which is rejected later.
    serde_json::from_value(value).unwrap_or_else(|_| spec.clone())
}

/// Takes the source and the Dockerfile out of the image. Like the Go operator, it ignores the other
/// sources if `image.ref` is set.
fn source(image: &mut ImageSpec, form: Form) -> Result<(Source, Option<OciSpec>), InvalidSpec> {
    let (image_field, base_field) = match form {
        Form::Nested => ("image.ref", "image.buildOptions.baseImage"),
        Form::Legacy => ("imageName", "baseImageName"),
    };
    if let Some(existing) = image.reference.take() {
        if image.build_image.is_some() {
            return invalid(
                "image.buildImage names an image to build, but image.ref is an existing image. \
                 Remove one of them.",
            );
        }
        let existing = reference(image_field, &existing)?;
        return Ok((Source::Image(existing), None));
    }
    let dockerfile = image
        .oci_spec
        .take()
        .map(validate_dockerfile)
        .transpose()?
        .filter(|dockerfile| dockerfile.reference.is_some() || dockerfile.inline.is_some());
    let Some(options) = &image.build_options else {
        return match dockerfile {
            Some(_) => Ok((Source::Dockerfile, dockerfile)),
            None => invalid(NO_SOURCE),
        };
    };
    let Some(base) = &options.base_image else {
        return invalid(
            "image.buildOptions.baseImage is missing. Set it to the image to convert, for \
             example \"debian:13\".",
        );
    };
    let base = reference(base_field, base)?;
    Ok((Source::Base(base), dockerfile))
}

/// Validates `image.ociSpec`, and sets its default key.
fn validate_dockerfile(mut dockerfile: OciSpec) -> Result<OciSpec, InvalidSpec> {
    if let Some(file) = &mut dockerfile.reference {
        if dockerfile.inline.is_some() {
            return invalid("image.ociSpec has both inline and ref. Remove one of them.");
        }
        set_key(file, "ociSpec");
    }
    let mut known = BTreeSet::new();
    for BuildSecret { id, .. } in dockerfile.secrets.iter().flatten() {
        if !is_word(id) || !known.insert(id) {
            return invalid(format!(
                "image.ociSpec.secrets cannot have the ID {id:?}. Give each entry its own word of \
                 letters, digits and . _ + -"
            ));
        }
    }
    for name in dockerfile.build_args.iter().flat_map(BTreeMap::keys) {
        if dockerfile.reference.is_none() && dockerfile.inline.is_none() {
            return invalid("image.ociSpec has buildArgs but no Dockerfile. Set inline or ref.");
        }
        if !is_word(name.trim_start_matches('_')) {
            return invalid(format!(
                "image.ociSpec.buildArgs cannot have the name {name:?}. Write the name of an ARG, \
                 such as K3S_VERSION."
            ));
        }
    }
    Ok(dockerfile)
}

/// Rejects `nodeName`, which bypasses the scheduler, if only some nodes may run exporters.
fn validate_exporters(spec: &OSArtifactSpec, settings: &Settings) -> Result<(), InvalidSpec> {
    let with_node = spec.exporters.iter().flatten().position(|exporter| {
        let pod = exporter.template.spec.as_ref();
        pod.is_some_and(|pod| pod.node_name.is_some())
    });
    match with_node {
        Some(index) if settings.restricts_nodes() => invalid(format!(
            "Exporter {index} names its node, but exporters may run only on the nodes that build. \
             Remove nodeName, or use nodeSelector."
        )),
        _ => Ok(()),
    }
}

fn reference(field: &str, text: &str) -> Result<String, InvalidSpec> {
    let text = text.trim();
    if is_image_reference(text) {
        return Ok(text.to_owned());
    }
    invalid(format!(
        "{field} {text:?} is not an image reference. Write, for example, \
         registry.example.com/team/image:v1."
    ))
}

/// Returns the name in `image.buildImage`.
fn built_name(image: &ImageSpec) -> Result<Option<String>, InvalidSpec> {
    let Some(name) = &image.build_image else {
        return Ok(None);
    };
    if name.registry.is_empty() || name.repository.is_empty() || name.tag.is_empty() {
        return invalid("image.buildImage is incomplete. Set registry, repository and tag.");
    }
    let name = format!("{}/{}:{}", name.registry, name.repository, name.tag);
    Ok(Some(name))
}

/// Returns the name of a built image with its tag.
fn archive_name(name: String) -> Result<String, InvalidSpec> {
    let image = ImageReference::new(&name);
    // buildah would reject such a name only when the image is complete.
    if !is_image_reference(&name) || image.digest().is_some() {
        return invalid(format!(
            "{name:?} cannot be the name of a built image. Write, for example, \
             registry.example.com/team/image:v1, with lower-case letters before the tag."
        ));
    }
    Ok(if image.tag().is_some() {
        name
    } else {
        format!("{name}:latest")
    })
}

/// Sets the key of a Secret, unless the spec has one.
fn set_key(secret: &mut SecretKeySelector, default: &str) {
    secret.key.get_or_insert_with(|| default.to_owned());
}

/// Completes the options for a conversion. kairos-init itself rejects models and distributions that
/// it does not know.
fn conversion(
    options: Option<BuildOptions>,
    files: &mut ArtifactsSpec,
    settings: &Settings,
    steps: &BTreeSet<StepName>,
) -> Result<BuildOptions, InvalidSpec> {
    let is_given = options.is_some();
    let mut options = options.unwrap_or_default();
    if is_given && options.version.trim().is_empty() {
        return invalid(
            "image.buildOptions.version is missing. Set a version such as \"v3.6.0\", or \
             \"latest\" for the default version.",
        );
    }
    if !is_given || options.version == LATEST {
        let changes = release::kairos_release(files)?.unwrap_or_default();
        // kairos-init needs a semantic version. If `kairosRelease` names any other version, the
        // conversion uses the default, and the step `customize` overwrites it.
        options.version = changes
            .get("KAIROS_VERSION")
            .filter(|version| Version(version).is_well_formed())
            .map_or_else(|| settings.default_version.clone(), str::to_owned);
    }
    if !Version(&options.version).is_well_formed() {
        return invalid(format!(
            "The Kairos version {:?} is not a semantic version. Write, for example, \"v3.6.0\".",
            options.version
        ));
    }
    for (field, word) in [
        ("model", &options.model),
        ("kubernetesDistro", &options.kubernetes_distro),
        ("kubernetesVersion", &options.kubernetes_version),
    ] {
        if let Some(word) = word.as_ref().filter(|word| !is_word(word)) {
            return invalid(format!(
                "image.buildOptions.{field} {word:?} is not one word. Use only letters, digits and \
                 . _ + -"
            ));
        }
    }
    validate_kubernetes_version(&options)?;
    if options.model.as_ref().is_some_and(|model| model != GENERIC) {
        // All boards that Kairos has images for are arm64.
        files.arch.get_or_insert(Architecture::Arm64);
    }
    let image = options.kairos_init_image.as_ref();
    let image = image.unwrap_or(&settings.kairos_init_image);
    let image = reference("image.buildOptions.kairosInitImage", image)?;
    options.kairos_init_image = Some(image);

    // For Trusted Boot, kairos-init leaves out GRUB and the initrd, which all other formats need.
    let only_signed = steps.iter().eq([&StepName::BuildUki]);
    let is_mixed = !only_signed && !steps.is_empty();
    let has_signed = files
        .uki
        .as_ref()
        .is_some_and(|uki| uki.iso || uki.container || uki.efi);
    if is_mixed && (options.trusted_boot || is_given && has_signed) {
        return invalid(
            "A system for Trusted Boot boots only from signed images, and no other system does. \
             Keep either artifacts.uki or the other formats, and build those in an OSArtifact of \
             their own.",
        );
    }
    options.trusted_boot |= only_signed;
    Ok(options)
}

/// Rejects a version that the distribution has no release of. Its installer would fail only after
/// all packages are installed (kairos#3977).
fn validate_kubernetes_version(options: &BuildOptions) -> Result<(), InvalidSpec> {
    let Some(version) = &options.kubernetes_version else {
        return Ok(());
    };
    let (suffix, first_release) = match options.kubernetes_distro.as_deref() {
        Some("k3s") => ("+k3s", "1"),
        Some("k0s") => ("+k0s.", "0"),
        Some(_) => return Ok(()),
        None => {
            return invalid(
                "image.buildOptions.kubernetesVersion has no distribution. Set kubernetesDistro \
                 to k3s or k0s.",
            );
        }
    };
    if version.contains(suffix) || !Version(version).is_well_formed() {
        return Ok(());
    }
    let numbers = Version(version).numbers();
    invalid(format!(
        "image.buildOptions.kubernetesVersion {version:?} lacks the suffix of its distribution. \
         Write, for example, v{numbers}{suffix}{first_release}."
    ))
}

/// Validates the strings that later become arguments or lines of files.
fn validate_strings(files: &mut ArtifactsSpec) -> Result<(), InvalidSpec> {
    release::os_release(files)?;
    release::kairos_release(files)?;
    for bundle in files.bundles.iter_mut().flatten() {
        *bundle = reference("bundles", bundle)?;
    }
    // iPXE would read other characters as a part of its script.
    let plain =
        |letter: char| letter.is_ascii_alphanumeric() || "-._~:/?[]@!*+,;=%&".contains(letter);
    let schemes = ["http://", "https://", "tftp://"];
    if let Some(url) = &files.netboot_url
        && !(schemes.iter().any(|scheme| url.starts_with(scheme)) && url.chars().all(plain))
    {
        return invalid(format!(
            "netbootURL {url:?} is not a URL for network boot. Write one that begins with \
             http://, https:// or tftp://, and encode special characters."
        ));
    }
    Ok(())
}

/// Returns AuroraBoot's settings for raw disks, from the spec and from annotations. A field takes
/// precedence over its annotation. AuroraBoot checks how the annotations fit together.
fn disk_settings(artifact: &OSArtifact, files: &ArtifactsSpec) -> Result<Vec<String>, InvalidSpec> {
    let mut settings = Vec::new();
    if let Some(size) = &files.disk_size {
        let Some(mebibytes) = mebibytes(size) else {
            return invalid(format!(
                "diskSize {size:?} is not a size from 1Mi to 64Ti. Write a number with M, G, T, \
                 Mi, Gi or Ti, for example \"16Gi\"."
            ));
        };
        settings.push(format!("size={mebibytes}"));
    }
    let mut options = BTreeMap::new();
    for (key, value) in artifact.annotations() {
        let Some(name) = key.strip_prefix(ANNOTATION_DISK_PREFIX) else {
            continue;
        };
        match (name, &**value) {
            ("boot_active" | "no_recovery", "true" | "false")
            | ("state_slots", "1" | "2" | "3") => {
                options.insert(name, value.clone());
            }
            _ => {
                return invalid(format!(
                    "The annotation {key}: {value:?} is unknown. Write boot_active or \
                     no_recovery with \"true\" or \"false\", or state_slots with \"1\", \"2\" or \
                     \"3\"."
                ));
            }
        }
    }
    let disk = files.disk.unwrap_or_default();
    for (name, is_set) in [
        ("bios", disk.bios),
        ("boot_active", disk.boot_active),
        ("no_recovery", disk.no_recovery),
    ] {
        if is_set {
            options.insert(name, true.to_string());
        }
    }
    if disk.bios
        && options
            .get("boot_active")
            .is_some_and(|value| value == "true")
    {
        return invalid(format!(
            "A disk for a BIOS cannot start the installed system first. Remove artifacts.disk.bios \
             or the annotation {ANNOTATION_DISK_PREFIX}boot_active."
        ));
    }
    if let Some(slots) = disk.state_slots {
        options.insert("state_slots", slots.to_string());
    }
    settings.extend(
        options
            .iter()
            .map(|(name, value)| format!("{name}={value}")),
    );
    Ok(settings)
}

/// Returns the names in `nameOverride` by kind of file. Its fields are named after the kinds.
fn name_overrides(spec: &OSArtifactSpec) -> BTreeMap<String, String> {
    let fields = serde_json::to_value(&spec.name_override).unwrap_or_default();
    fields
        .as_object()
        .into_iter()
        .flatten()
        .filter_map(|(kind, name)| Some((kind.clone(), name.as_str()?.to_owned())))
        .filter(|(_, name)| !name.is_empty())
        .collect()
}

#[cfg(test)]
mod tests;
