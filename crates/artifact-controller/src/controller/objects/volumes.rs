//! Builds the volumes of the builder Pod, and the mounts of each container. Pull Secrets are
//! optional, so that the worker can report a missing one. All other Secrets must exist.

use api_types::osartifact::{BuildSecret, OSArtifact, SecretKeySelector};
use k8s_openapi::api::core::v1::{
    EmptyDirVolumeSource, KeyToPath, ProjectedVolumeSource, SecretProjection, SecretVolumeSource,
    Volume, VolumeMount, VolumeProjection,
};

use crate::args::Settings;
use crate::plan::step_name::{StepName, Tool};
use crate::plan::{KEYS_VOLUME, Plan, paths};

/// Volume names that the Go operator uses too.
const ARTIFACTS: &str = "artifacts";
const BUILD: &str = "rootfs";
const CLOUD_CONFIG: &str = "cloudconfig";
/// Other volume names. Their prefix keeps them apart from the volumes in the spec.
const DOCKERFILE: &str = "kairos-build-dockerfile";
const VALUES: &str = "kairos-build-values";
const BUILD_SECRETS: &str = "kairos-build-secrets";
const PULL_SECRETS: &str = "kairos-build-pull-secrets";
const REGISTRY_AUTH: &str = "kairos-build-registry-auth";

/// Returns all volumes: the one for the built files, those of the build, then the user's.
pub(super) fn volumes(artifact: &OSArtifact, plan: &Plan, settings: &Settings) -> Vec<Volume> {
    let mut volumes = vec![artifact.files_volume(), empty(BUILD, None)];
    if let Some(source) = &plan.dockerfile {
        let file = source.reference.as_ref();
        volumes.extend(file.map(|file| secret(DOCKERFILE, file, "Dockerfile")));
        let values = source.template_values_from.as_ref();
        volumes.extend(values.map(|values| match &values.key {
            Some(key) => secret(VALUES, values, key),
            None => whole_secret(VALUES, &values.name),
        }));
    }
    if !plan.build_secrets().is_empty() {
        volumes.push(build_secrets(plan.build_secrets()));
    }
    if let Some(cloud_config) = &plan.files.cloud_config_ref {
        volumes.push(secret(CLOUD_CONFIG, cloud_config, "cloud-config.yaml"));
    }
    if !plan.pull_secrets.is_empty() {
        let image = artifact.spec.image.as_ref();
        let required = image.and_then(|image| image.image_credentials_secret_ref.as_ref());
        volumes.push(pull_secrets(&plan.pull_secrets, required));
        volumes.push(empty(REGISTRY_AUTH, Some("Memory")));
    }
    if plan.keys_volume() == Some(KEYS_VOLUME) {
        let keys = settings.keys_secret.as_ref();
        volumes.extend(keys.map(|keys| whole_secret(KEYS_VOLUME, keys)));
    }
    volumes.extend(artifact.spec.volumes.iter().flatten().cloned());
    volumes
}

fn named(name: &str) -> Volume {
    Volume {
        name: name.to_owned(),
        ..Volume::default()
    }
}

fn empty(name: &str, medium: Option<&str>) -> Volume {
    Volume {
        empty_dir: Some(EmptyDirVolumeSource {
            medium: medium.map(str::to_owned),
            ..EmptyDirVolumeSource::default()
        }),
        ..named(name)
    }
}

fn item(key: &str, path: &str) -> KeyToPath {
    KeyToPath {
        key: key.to_owned(),
        path: path.to_owned(),
        ..KeyToPath::default()
    }
}

/// Returns a volume with a Secret. The Pod starts once the Secret exists, so the user may create it
/// later.
fn whole_secret(name: &str, secret: &str) -> Volume {
    Volume {
        secret: Some(SecretVolumeSource {
            secret_name: Some(secret.to_owned()),
            ..SecretVolumeSource::default()
        }),
        ..named(name)
    }
}

/// Returns a volume with one entry of a Secret as this file.
fn secret(name: &str, entry: &SecretKeySelector, path: &str) -> Volume {
    let mut volume = whole_secret(name, &entry.name);
    if let Some(secret) = &mut volume.secret {
        let key = entry.key.as_deref().filter(|key| !key.is_empty());
        secret.items = Some(vec![item(key.unwrap_or(path), path)]);
    }
    volume
}

/// Returns a volume with all pull Secrets, each in a directory named by its index. Only `required`
/// must exist.
fn pull_secrets(secrets: &[SecretKeySelector], required: Option<&SecretKeySelector>) -> Volume {
    let source = |(index, secret): (usize, &SecretKeySelector)| {
        let key = secret.key.as_deref().unwrap_or_default();
        let is_required = required.is_some_and(|required| required.name == secret.name);
        VolumeProjection {
            secret: Some(SecretProjection {
                name: secret.name.clone(),
                items: Some(vec![item(key, &format!("{index}/config.json"))]),
                optional: (!is_required).then_some(true),
            }),
            ..VolumeProjection::default()
        }
    };
    projected(
        PULL_SECRETS,
        secrets.iter().enumerate().map(source).collect(),
    )
}

/// Returns a volume with the Secrets that a Dockerfile may mount, each as a file named by its ID.
fn build_secrets(secrets: &[BuildSecret]) -> Volume {
    let source = |secret: &BuildSecret| {
        let key = secret.key.as_ref().filter(|key| !key.is_empty());
        VolumeProjection {
            secret: Some(SecretProjection {
                name: secret.name.clone(),
                items: Some(vec![item(key.unwrap_or(&secret.id), &secret.id)]),
                optional: None,
            }),
            ..VolumeProjection::default()
        }
    };
    projected(BUILD_SECRETS, secrets.iter().map(source).collect())
}

fn projected(name: &str, sources: Vec<VolumeProjection>) -> Volume {
    Volume {
        projected: Some(ProjectedVolumeSource {
            sources: Some(sources),
            ..ProjectedVolumeSource::default()
        }),
        ..named(name)
    }
}

/// Returns `true` if the step accesses registries and the build has pull Secrets. Without pull
/// Secrets there is no credentials file, and buildah fails if it is pointed to a missing one.
pub(super) fn uses_pull_secrets(plan: &Plan, step: StepName) -> bool {
    !plan.pull_secrets.is_empty() && step.accesses_registries()
}

/// Returns the mounts of a step's container: the build directory, and otherwise only what the
/// step needs.
pub(super) fn mounts(plan: &Plan, step: StepName) -> Vec<VolumeMount> {
    let mut mounts = vec![writable(BUILD, paths::BUILD)];
    if step != StepName::Prepare {
        mounts.extend(scratch_mounts(plan, step));
    }
    let files = &plan.files;
    let dockerfile = plan.dockerfile.as_ref();
    match step {
        StepName::Prepare => {
            if let Some(dockerfile) = dockerfile {
                let file = dockerfile.reference.as_ref();
                mounts.extend(file.map(|_| read_only(DOCKERFILE, paths::DOCKERFILE_SECRET)));
                let values = dockerfile.template_values_from.as_ref();
                mounts.extend(values.map(|_| read_only(VALUES, paths::VALUES_SECRET)));
            }
            let config = files.cloud_config_ref.as_ref();
            mounts.extend(config.map(|_| read_only(CLOUD_CONFIG, paths::CLOUD_CONFIG_SECRET)));
            if !plan.pull_secrets.is_empty() {
                mounts.push(read_only(PULL_SECRETS, paths::PULL_SECRETS));
                mounts.push(writable(REGISTRY_AUTH, paths::REGISTRY_AUTH));
            }
            mounts.extend(user_mount(plan.keys_volume(), paths::KEYS));
        }
        StepName::Customize => {
            let overlay = files.overlay_rootfs_volume.as_deref();
            mounts.extend(user_mount(overlay, paths::ROOT_OVERLAY_VOLUME));
        }
        StepName::Collect => mounts.push(writable(ARTIFACTS, paths::ARTIFACTS)),
        StepName::BuildUki => mounts.extend(user_mount(plan.keys_volume(), paths::KEYS)),
        StepName::BuildImage | StepName::ConvertImage => {
            let context =
                dockerfile.and_then(|dockerfile| dockerfile.build_context_volume.as_deref());
            mounts.extend(user_mount(context, paths::CONTEXT_VOLUME));
        }
        _ => {}
    }
    if matches!(step, StepName::BuildIso | StepName::BuildUki) {
        let overlay = files.overlay_iso_volume.as_deref();
        mounts.extend(user_mount(overlay, paths::ISO_OVERLAY_VOLUME));
    }
    if step == plan.first_build() && !plan.build_secrets().is_empty() {
        mounts.push(read_only(BUILD_SECRETS, paths::BUILD_SECRETS));
    }
    if plan.reuses_image_in() == Some(step) || step == StepName::PushImage {
        mounts.push(read_only(ARTIFACTS, paths::ARTIFACTS));
    }
    if uses_pull_secrets(plan, step) {
        mounts.push(read_only(REGISTRY_AUTH, paths::REGISTRY_AUTH));
    }
    if step.accesses_registries() {
        let certificates = plan.image.ca_certificates_volume.as_deref();
        mounts.extend(user_mount(certificates, paths::CERTIFICATES));
    }
    mounts
}

/// Returns the mounts of the sidecar: the plan, and the whole scratch volumes.
pub(super) fn clean_up_mounts(plan: &Plan) -> Vec<VolumeMount> {
    scratch_mounts(plan, StepName::Collect)
        .into_iter()
        .filter(|mount| mount.sub_path.is_none())
        .chain([read_only(BUILD, paths::BUILD)])
        .collect()
}

/// Returns the mounts of the user's scratch volumes. A step mounts the subdirectories that it uses
/// of the build's own directory. It also mounts each whole volume, because any step may turn out to
/// be the last one and then has to remove the build's directory.
fn scratch_mounts(plan: &Plan, step: StepName) -> Vec<VolumeMount> {
    let part = |name: &String, part: &str, path: &str| VolumeMount {
        sub_path: Some(format!("{}/{part}", plan.scratch_directory)),
        ..writable(name, path)
    };
    let mut mounts = Vec::new();
    if let Some(name) = &plan.image.storage_volume {
        mounts.push(writable(name, paths::STORAGE_VOLUME));
        if step.tool() == Tool::Buildah {
            mounts.push(part(name, "containers", paths::STORAGE));
        }
    }
    if let Some(name) = &plan.files.rootfs_volume {
        mounts.push(writable(name, paths::ROOTFS_VOLUME));
        if step != StepName::Collect {
            mounts.push(part(name, "rootfs", paths::ROOT));
        }
    }
    mounts.extend(
        plan.scratch_volume()
            .map(|name| part(name, "files", paths::SCRATCH)),
    );
    mounts
}

/// Returns the read-only mount of a volume in `spec.volumes`, if the spec names one.
fn user_mount(name: Option<&str>, path: &str) -> Option<VolumeMount> {
    name.map(|name| read_only(name, path))
}

fn read_only(name: &str, path: &str) -> VolumeMount {
    VolumeMount {
        read_only: Some(true),
        ..writable(name, path)
    }
}

fn writable(name: &str, path: &str) -> VolumeMount {
    VolumeMount {
        name: name.to_owned(),
        mount_path: path.to_owned(),
        ..VolumeMount::default()
    }
}
