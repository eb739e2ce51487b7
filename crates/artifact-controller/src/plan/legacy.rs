//! Converts the legacy form of the spec to the nested one.

use api_types::osartifact::{ArtifactsSpec, BuildOptions, ImageSpec, LegacySpec, OciSpec};

use super::{LATEST, set_key};

/// Returns the legacy fields converted to the nested form, and the name of the image to build.
pub(super) fn nested_form(spec: &LegacySpec) -> (ImageSpec, ArtifactsSpec, Option<String>) {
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
