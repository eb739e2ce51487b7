//! Builds the Kubernetes objects that the controller creates: the PVC, the builder Pod and the
//! exporter Jobs. Pure. Snapshot tests show the objects for real manifests.

mod container;
pub(crate) mod exporter;
pub(crate) mod metadata;
mod scheduling;
mod volumes;

use std::collections::BTreeMap;
use std::str::FromStr as _;

use api_types::names::{ANNOTATION_RETAIN, ANNOTATION_VOLUME_HASH, VALUE_TRUE};
use api_types::osartifact::{OSArtifact, pvc_name};
use k8s_openapi::api::core::v1::{
    Affinity, Container, LocalObjectReference, NodeAffinity, NodeSelectorTerm,
    PersistentVolumeClaim, Pod, PodSpec,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt as _;
use operator_runtime::mesh;
use operator_runtime::names::{cut_with_hash, short_hash};

use crate::args::Settings;
use crate::plan::Plan;
use crate::plan::formats::output_steps;
use crate::plan::step_name::StepName;
use crate::plan::steps::steps;
use container::{clean_up, container};
use metadata::{MAX_PREFIX_LENGTH, add_label, exclude_from_backups, metadata};
use scheduling::{equals, prefer, tolerations};
use volumes::volumes;

/// Fields of the spec that change no file. An edit of them does not start a build.
const FIELDS_THAT_CHANGE_NO_FILE: [&str; 10] = [
    "activeDeadlineSeconds",
    "affinity",
    "exporters",
    "imagePullSecrets",
    "nodeSelector",
    "podAnnotations",
    "podLabels",
    "resources",
    "tolerations",
    "volume",
];
/// The assumed size of the unpacked system in MiB. A converted Debian has about 1,200.
const SYSTEM_MEBIBYTES: usize = 1536;
/// Ephemeral storage in MiB for logs, Dockerfiles and the worker binary.
const MEBIBYTES_FOR_SMALL_FILES: usize = 100;
/// Node label with the architecture.
const ARCH: &str = "kubernetes.io/arch";

/// Returns the name of the builder Pod. It is a hash of everything that the user has requested, so
/// one build cannot have two Pods, and a different name means a different build.
pub(crate) fn builder_name(artifact: &OSArtifact, plan: &Plan, retry: Option<&str>) -> String {
    // Serialization cannot fail, because the spec was parsed from JSON.
    let mut spec = serde_json::to_value(&artifact.spec).unwrap_or_default();
    for field in FIELDS_THAT_CHANGE_NO_FILE {
        spec.as_object_mut().map(|spec| spec.remove(field));
    }
    // A disk setting counts below, so that it can move from an annotation to the spec.
    if let Some(serde_json::Value::Object(files)) = spec.get_mut("artifacts") {
        files.remove("disk");
    }
    let disk_settings = plan.builds_disk().then(|| plan.disk_settings.join(" "));
    let hash = short_hash(&[
        &artifact.uid().unwrap_or_default(),
        &spec.to_string(),
        &disk_settings.unwrap_or_default(),
        plan.rebuild.as_deref().unwrap_or_default(),
        retry.unwrap_or_default(),
    ]);
    format!(
        "{}-{hash}",
        cut_with_hash(&artifact.name_any(), MAX_PREFIX_LENGTH)
    )
}

/// Returns the PVC for the built files.
pub(crate) fn pvc(artifact: &OSArtifact) -> PersistentVolumeClaim {
    let mut spec = artifact.spec.volume.clone().unwrap_or_default();
    if spec.access_modes.as_ref().is_none_or(Vec::is_empty) {
        spec.access_modes = Some(vec!["ReadWriteOnce".to_owned()]);
    }
    let resources = spec.resources.get_or_insert_default();
    let requests = resources.requests.get_or_insert_default();
    requests
        .entry("storage".to_owned())
        .or_insert_with(|| Quantity("10Gi".to_owned()));
    let mut metadata = metadata(artifact, pvc_name(&artifact.name_any()));
    let annotations = metadata.annotations.get_or_insert_default();
    annotations.insert(ANNOTATION_VOLUME_HASH.to_owned(), volume_hash(artifact));
    PersistentVolumeClaim {
        metadata,
        spec: Some(spec),
        status: None,
    }
}

/// Returns the hash of `spec.volume`.
pub(crate) fn volume_hash(artifact: &OSArtifact) -> String {
    short_hash(&[&serde_json::json!(artifact.spec.volume).to_string()])
}

/// Returns `true` if the PVC must outlive the OSArtifact.
pub(crate) fn is_retained(artifact: &OSArtifact) -> bool {
    let value = artifact.annotations().get(ANNOTATION_RETAIN);
    value.is_some_and(|value| value == VALUE_TRUE)
}

/// Returns the builder Pod: importers, then one container per step. Only the last one is not an
/// init container.
pub(crate) fn builder_pod(
    artifact: &OSArtifact,
    plan: &Plan,
    name: &str,
    settings: &Settings,
) -> Pod {
    let spec = &artifact.spec;
    let mut step_containers: Vec<Container> = steps(plan)
        .iter()
        .map(|step| container(plan, step, settings, spec.resources.as_ref()))
        .collect();
    request_storage(&mut step_containers, plan);
    let last_step = step_containers.pop();
    // The sidecar reads the plan, so it starts after the first step, which saves the plan.
    step_containers.splice(1..1, clean_up(plan, settings));
    let mut init_containers = spec.importers.clone().unwrap_or_default();
    for importer in &mut init_containers {
        // The Go operator allows an importer to have the name of one of our steps, such as
        // `prepare`.
        if StepName::from_str(&importer.name).is_ok() {
            importer.name.push_str("-importer");
        }
    }
    init_containers.extend(step_containers);
    let mut metadata = ObjectMeta {
        annotations: spec.pod_annotations.clone(),
        labels: spec.pod_labels.clone(),
        ..metadata(artifact, name.to_owned())
    };
    // Our label takes precedence, because the controller finds the Pod by it.
    add_label(&mut metadata, artifact);
    exclude_from_backups(&mut metadata);
    mesh::disable_injection(&mut metadata);
    let pull_secrets = plan.pull_secrets.iter().map(|secret| LocalObjectReference {
        name: secret.name.clone(),
    });
    let arch = plan
        .files
        .arch
        .map(|arch| (ARCH.to_owned(), arch.name().to_owned()));
    // An OSArtifact can only narrow the nodes that the settings allow, because a build has root on
    // its node.
    let mut labels = spec.node_selector.clone().unwrap_or_default();
    if plan.needs_architecture() {
        labels.extend(arch.clone());
    }
    labels.extend(settings.node_selector.iter().cloned());
    // Prefer a node of the image's architecture even if none is required. If the image turns out
    // not to be a Kairos image, its conversion runs the image's binaries.
    let prefer_arch = || {
        let mut nodes = NodeAffinity::default();
        let term = NodeSelectorTerm {
            match_expressions: Some(equals(ARCH, &arch?.1)),
            match_fields: None,
        };
        prefer(&mut nodes, term);
        Some(Affinity {
            node_affinity: Some(nodes),
            ..Affinity::default()
        })
    };
    let affinity = settings.affinity.clone().or(spec.affinity.clone());
    Pod {
        metadata,
        spec: Some(PodSpec {
            restart_policy: Some("Never".to_owned()),
            active_deadline_seconds: spec.active_deadline_seconds,
            automount_service_account_token: Some(false),
            enable_service_links: Some(false),
            // A stopped build has nothing to save. It needs more time only to remove its files from
            // a scratch volume.
            termination_grace_period_seconds: Some(plan.scratch_volume().map_or(10, |_| 45)),
            priority_class_name: settings.priority_class_name.clone(),
            image_pull_secrets: Some(pull_secrets.collect()),
            resources: spec
                .resources
                .as_ref()
                .and_then(|resources| resources.pod.clone()),
            init_containers: Some(init_containers),
            containers: last_step.into_iter().collect(),
            volumes: Some(volumes(artifact, plan, settings)),
            node_selector: Some(labels).filter(|labels: &BTreeMap<_, _>| !labels.is_empty()),
            affinity: affinity.or_else(prefer_arch),
            tolerations: tolerations(artifact, settings),
            ..PodSpec::default()
        }),
        status: None,
    }
}

/// Requests the ephemeral storage of the whole build in the step `collect`. All containers share
/// one emptyDir, and Kubernetes takes the largest request of containers that run in sequence.
fn request_storage(containers: &mut [Container], plan: &Plan) {
    let mebibytes = copies_on_node(plan) * SYSTEM_MEBIBYTES + MEBIBYTES_FOR_SMALL_FILES;
    let size = Quantity(format!("{mebibytes}Mi"));
    let is_collector = |container: &&mut Container| container.name == StepName::Collect.name();
    if let Some(collector) = containers.iter_mut().find(is_collector) {
        let resources = collector.resources.get_or_insert_default();
        let requests = resources.requests.get_or_insert_default();
        requests.insert("ephemeral-storage".to_owned(), size);
    }
}

/// Returns the build's peak usage of the node's disk, as a multiple of the size of the unpacked
/// system. The factors come from `cargo xtask bench builds`. An existing image is assumed to need
/// no conversion.
fn copies_on_node(plan: &Plan) -> usize {
    let on_node = |volume: Option<&String>, copies| if volume.is_none() { copies } else { 0 };
    let scratch = |copies| on_node(plan.scratch_volume(), copies);
    let images = usize::from(plan.builds_image());
    let storage = on_node(plan.image.storage_volume.as_ref(), images);
    let root = on_node(plan.files.rootfs_volume.as_ref(), plan.needs_root().into());
    // buildah writes each layer to a temporary file on its way to the archive.
    let while_building = storage + scratch(2 * images);
    let after_building = match output_steps(&plan.formats).len() {
        0 => root + scratch(1),
        // AuroraBoot copies the root file system twice and compresses it. Each step leaves files.
        steps => root + scratch(images + 3 + steps),
    };
    while_building.max(after_building)
}

#[cfg(test)]
mod tests;
