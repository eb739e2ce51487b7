//! Schemas of the OSArtifact's embedded parts, with their validation rules.

use k8s_openapi::api::core::v1::Volume;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Value, json};

use crate::schema::{embedded, text};

/// Message for a spec without an image to build from.
pub const NO_SOURCE: &str = "spec has no image to build from. Set image.ref or imageName to a \
    Kairos image, image.buildOptions.baseImage to another image, or image.ociSpec.ref to a Secret \
    with a Dockerfile.";

/// Message for an existing image without a format to build from it.
pub const NO_FORMAT: &str =
    "image.ref has no output format. Set one, for example artifacts.iso: true.";

/// Returns the schema of user volumes: limited, with unique names that the build does not use
/// itself.
pub(super) fn volumes(generator: &mut SchemaGenerator) -> Schema {
    let mut schema = embedded::<Vec<Volume>>(generator);
    schema.insert("maxItems".into(), json!(64));
    schema.ensure_object()["items"]["properties"]["name"]["maxLength"] = json!(63);
    let rules = json!([
        {
            "rule": "self.all(volume, !(volume.name in ['artifacts', 'rootfs', 'config', \
                'cloudconfig']))",
            "message": "the build itself uses the volume names artifacts, rootfs, config and \
                cloudconfig; rename the volume",
        },
        {
            "rule": "self.all(volume, self.exists_one(other, other.name == volume.name))",
            "message": "two volumes have the same name; rename one",
        },
    ]);
    schema.insert("x-kubernetes-validations".into(), rules);
    schema
}

/// Returns the schema of a disk size.
pub(super) fn disk_size(_: &mut SchemaGenerator) -> Schema {
    let message = "diskSize is not a size; write a number with M, G, T, Mi, Gi or Ti, for \
        example \"16Gi\"";
    text(
        32,
        "^((0[.][0-9]+|[1-9][0-9]*([.][0-9]+)?)( ?[MGTmgt][Ii]?[Bb]?)?)?$",
        message,
    )
}

/// Returns the rules for which formats the options in `artifacts.disk` need and exclude.
pub(super) fn disk_format_rules() -> Value {
    let local = "(self.?cloudImage.orValue(false) || self.?qcow2.orValue(false))";
    let cloud = "(self.?azureImage.orValue(false) || self.?gceImage.orValue(false))";
    json!([
        {
            "rule": format!("!self.?disk.?bootActive.orValue(false) || {local} || {cloud}"),
            "message": "disk.bootActive needs a disk image; set cloudImage, qcow2, azureImage or \
                gceImage",
        },
        {
            "rule": format!("!self.?disk.?bios.orValue(false) || {local} && !{cloud}"),
            "message": "disk.bios works only for cloudImage and qcow2; set one of them, and build \
                azureImage and gceImage in another OSArtifact",
        },
    ])
}

/// Returns the rules that reject the options in `artifacts.disk` that AuroraBoot cannot combine.
pub(super) fn disk_option_rules() -> Value {
    json!([
        {
            "rule": "!has(self.stateSlots) || self.?bootActive.orValue(false)",
            "message": "stateSlots needs bootActive; set bootActive to true, or remove stateSlots",
        },
        {
            "rule": "!self.?noRecovery.orValue(false) || self.?stateSlots.orValue(3) == 1",
            "message": "a disk without a recovery system has room for only one system; set \
                bootActive to true and stateSlots to 1, or remove noRecovery",
        },
        {
            "rule": "!self.?bios.orValue(false) || !self.?bootActive.orValue(false)",
            "message": "bootActive works only with UEFI; remove bios or bootActive",
        },
    ])
}

/// Returns the schema of a file name without extension.
pub(super) fn file_name(_: &mut SchemaGenerator) -> Schema {
    let message = "names in nameOverride may have only lower-case letters, digits and -, for \
        example \"edge-iso\"";
    text(200, "^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$", message)
}

/// Rejects legacy top-level fields next to the nested form, unless they are empty. Uses `has`,
/// because the API server cannot limit the size of optional values.
pub(super) const ONE_FORM: &str = "!(has(self.image) || has(self.artifacts)) || \
    !(has(self.imageName) && self.imageName != '' || \
    has(self.baseImageName) && self.baseImageName != '' || has(self.baseImageDockerfile) || \
    has(self.dockerfileTemplateValuesFrom) || has(self.cloudConfigRef) || \
    has(self.dockerfileTemplateValues) && self.dockerfileTemplateValues.size() > 0 || \
    has(self.volumeBindings) && (has(self.volumeBindings.buildContext) || \
    has(self.volumeBindings.overlayISO) || has(self.volumeBindings.overlayRootfs)) || \
    has(self.iso) && self.iso || has(self.cloudImage) && self.cloudImage || \
    has(self.azureImage) && self.azureImage || has(self.gceImage) && self.gceImage || \
    has(self.netboot) && self.netboot || has(self.diskSize) && self.diskSize != '' || \
    has(self.netbootURL) && self.netbootURL != '' || has(self.arch) || \
    has(self.grubConfig) && self.grubConfig != '' || \
    has(self.osRelease) && self.osRelease != '' || \
    has(self.kairosRelease) && self.kairosRelease != '' || \
    has(self.bundles) && self.bundles.size() > 0)";
