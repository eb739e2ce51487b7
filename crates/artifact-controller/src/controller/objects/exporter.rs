//! Builds the Jobs that export the built files. They come from the spec, and get the volume with
//! the files.

use api_types::ImageReference;
use api_types::names::{ANNOTATION_EXPORT_HASH, ANNOTATION_EXPORT_INDEX, ENV_PUSHED_IMAGE};
use api_types::osartifact::{ExporterStatus, OSArtifact};
use k8s_openapi::api::batch::v1::{Job, JobSpec};
use k8s_openapi::api::core::v1::{EnvVar, NodeSelectorTerm, PodSpec, Volume};
use kube::ResourceExt as _;
use operator_runtime::mesh;
use operator_runtime::names::{cut_with_hash, short_hash};

use super::metadata::{MAX_PREFIX_LENGTH, add_label, exclude_from_backups, metadata};
use super::scheduling::{equals, prefer, require, tolerations};
use crate::args::Settings;

/// Returns the name of the Job for the exporter at this index.
pub(crate) fn exporter_name(artifact: &str, index: usize) -> String {
    let artifact = cut_with_hash(artifact, MAX_PREFIX_LENGTH);
    format!("{artifact}-export-{index}")
}

/// Returns the hash that identifies one run of an exporter: its spec, the build, and the value of
/// the retry annotation.
pub(crate) fn run_hash(exporter: &JobSpec, build: &str, retry: Option<&str>) -> String {
    // Serialization cannot fail, because the spec was parsed from JSON.
    let text = serde_json::to_string(exporter).unwrap_or_default();
    short_hash(&[&text, build, retry.unwrap_or_default()])
}

/// Returns the Job for a run of an exporter. Its TTL is only set once its result is recorded, so
/// that it cannot expire earlier.
pub(crate) fn exporter_job(
    artifact: &OSArtifact,
    exporter: &JobSpec,
    run: &ExporterStatus,
    settings: &Settings,
) -> Job {
    let mut spec = exporter.clone();
    spec.ttl_seconds_after_finished = None;
    let pod_metadata = spec.template.metadata.get_or_insert_default();
    add_label(pod_metadata, artifact);
    mesh::disable_injection(pod_metadata);
    let pod = spec.template.spec.get_or_insert_default();
    pod.restart_policy.get_or_insert_with(|| "Never".to_owned());
    if spec.backoff_limit.is_none() && spec.backoff_limit_per_index.is_none() {
        // One attempt, as in the Go operator. With OnFailure, the kubelet would start a second one,
        // and the Job controller would delete the Pod that has the cause.
        spec.backoff_limit = Some(0);
        pod.restart_policy = Some("Never".to_owned());
    }
    mount(pod, artifact.read_only_files_volume());
    let status = artifact.status.as_ref();
    if let Some(image) = status.and_then(|status| status.image.as_ref()) {
        set_pushed_image(pod, image, pushed_tag(artifact));
    }
    schedule(pod, artifact, settings);
    let index = usize::try_from(run.index).unwrap_or_default();
    let mut metadata = metadata(artifact, exporter_name(&artifact.name_any(), index));
    exclude_from_backups(&mut metadata);
    metadata.annotations.get_or_insert_default().extend([
        (ANNOTATION_EXPORT_INDEX.to_owned(), index.to_string()),
        (ANNOTATION_EXPORT_HASH.to_owned(), run.hash.clone()),
    ]);
    Job {
        metadata,
        spec: Some(spec),
        status: None,
    }
}

/// Restricts the Pod to the nodes that may run builds. Also prefers or requires the node that ran
/// this build, because the files may exist only there.
fn schedule(pod: &mut PodSpec, artifact: &OSArtifact, settings: &Settings) {
    if let Some(inherited) = tolerations(artifact, settings) {
        pod.tolerations.get_or_insert_default().extend(inherited);
    }
    if !settings.node_selector.is_empty() {
        let labels = pod.node_selector.get_or_insert_default();
        labels.extend(settings.node_selector.iter().cloned());
    }
    let affinity = settings.affinity.as_ref();
    let allowed = affinity.and_then(|affinity| affinity.node_affinity.clone());
    let chooses_node = pod.affinity.is_some() || pod.node_name.is_some();
    if allowed.is_none() && chooses_node {
        return;
    }
    let mut nodes = allowed.unwrap_or_default();
    let status = artifact.status.as_ref();
    if let Some(node) = status.and_then(|status| status.builder_node.as_ref()) {
        let fields = equals("metadata.name", node);
        match artifact.spec.own_volume() {
            Some(volume) if volume.host_path.is_some() => require(&mut nodes, &fields),
            _ => {
                let term = NodeSelectorTerm {
                    match_fields: Some(fields),
                    match_expressions: None,
                };
                prefer(&mut nodes, term);
            }
        }
    }
    pod.affinity.get_or_insert_default().node_affinity = Some(nodes);
}

/// Returns the tag under which the build pushes its image.
fn pushed_tag(artifact: &OSArtifact) -> Option<&str> {
    Some(&artifact.spec.image.as_ref()?.build_image.as_ref()?.tag)
}

/// Adds the variable with the pushed image to each container. It comes first, so that the
/// container's own variables can refer to it.
///
/// A container that runs the pushed `tag` gets the digest instead. It is a test of this build,
/// while a node, a mirror or a later push may have another image under that tag.
fn set_pushed_image(pod: &mut PodSpec, image: &str, tag: Option<&str>) {
    let variable = EnvVar {
        name: ENV_PUSHED_IMAGE.to_owned(),
        value: Some(image.to_owned()),
        value_from: None,
    };
    for container in pod
        .init_containers
        .iter_mut()
        .flatten()
        .chain(&mut pod.containers)
    {
        let variables = container.env.get_or_insert_default();
        variables.insert(0, variable.clone());
        if let (Some(own), Some(tag)) = (&mut container.image, tag)
            && let Some(pinned) = with_pushed_digest(own, image, tag)
        {
            *own = pinned;
        }
    }
}

/// Returns a container's image with the digest of `pushed`, if the image names the pushed `tag`.
/// The repository keeps its spelling, by which the node selects its mirrors and credentials.
fn with_pushed_digest(image: &str, pushed: &str, tag: &str) -> Option<String> {
    let image = ImageReference::new(image);
    let pushed = ImageReference::new(pushed);
    let digest = pushed.digest()?;
    let names_pushed_tag = image.has_same_repository(pushed)
        && image.tag().unwrap_or("latest") == tag
        && image.digest().is_none();
    names_pushed_tag.then(|| format!("{}@{digest}", image.repository()))
}

/// Adds the volume with the files, read-only in each container. It replaces a volume of the same
/// name.
fn mount(pod: &mut PodSpec, volume: Volume) {
    let volumes = pod.volumes.get_or_insert_default();
    volumes.retain(|other| other.name != volume.name);
    let mounts = pod
        .init_containers
        .iter_mut()
        .flatten()
        .chain(&mut pod.containers)
        .flat_map(|container| container.volume_mounts.iter_mut().flatten())
        .filter(|mount| mount.name == volume.name);
    for mount in mounts {
        mount.read_only = Some(true);
    }
    volumes.push(volume);
}
