//! The containers for `spec.fallbackAfterSeconds`, and the Pod that confirms or cancels a change.
//! `steps/configuration.rs` and `steps/upgrade/cancel.rs` in the node agent say what they do. Pure.

use api_types::Purpose;
use api_types::agent::{MARKER_DIRECTORY, UpgradeOptions};
use api_types::names::{CONTAINER_NAME, ENV_HOST_DIR, ENV_NODE_NAME, WATCHDOG_CONTAINER};
use api_types::nodeop::NodeOp;
use k8s_openapi::api::core::v1::{
    Container, HostPathVolumeSource, Pod, PodSpec, Volume, VolumeMount,
};
use kube::ResourceExt as _;

use super::{
    BuildSettings, agent_container, host_mount, host_volume, pod, privileged, read_only,
    root_with_host_files, variable, verify_pod,
};

/// End of the name of a [`resolving_pod`].
const RESOLVE_SUFFIX: &str = "resolve";
const MARKER_VOLUME: &str = "marker";

/// Returns a container that sees the node read-only, or `None` if the NodeOp has no fallback.
fn container(
    node_op: &NodeOp,
    node: &str,
    settings: &BuildSettings,
    step: &str,
) -> Option<Container> {
    let spec = &node_op.spec;
    let seconds = format!("--seconds={}", spec.fallback_after_seconds?);
    // The watchdog compares this with the claim of its Node.
    let (namespace, name, uid) = (node_op.namespace()?, node_op.name_any(), node_op.uid()?);
    let owner = format!("--owner={namespace}/{name}@{uid}");
    Some(Container {
        name: WATCHDOG_CONTAINER.to_owned(),
        env: Some(vec![
            variable(ENV_HOST_DIR, &spec.host_mount_path),
            variable(ENV_NODE_NAME, node),
        ]),
        security_context: Some(root_with_host_files()),
        volume_mounts: Some(vec![read_only(host_mount(spec))]),
        ..agent_container(spec, settings, &["configuration", step, &owner, &seconds])
    })
}

pub(super) fn check_container(
    node_op: &NodeOp,
    node: &str,
    settings: &BuildSettings,
) -> Option<Container> {
    let mut container = container(node_op, node, settings, "check")?;
    // Its preflight skips a node without Kairos, so this container must not fail that node.
    if node_op.purpose() == Purpose::NodeConfig {
        let arguments = container.args.get_or_insert_default();
        arguments.push("--only-kairos".to_owned());
    }
    Some(container)
}

pub(super) fn arm_container(
    node_op: &NodeOp,
    node: &str,
    settings: &BuildSettings,
) -> Option<Container> {
    Some(Container {
        security_context: Some(privileged()),
        volume_mounts: Some(vec![host_mount(&node_op.spec)]),
        ..container(node_op, node, settings, "arm")?
    })
}

/// Adds the container that confirms the change to a verify Pod, unless the node's entry shows that
/// nothing is left to confirm. The Pod has the Pod network, so its start tests that too.
pub(super) fn with_confirmation(
    node_op: &NodeOp,
    node: &str,
    settings: &BuildSettings,
    mut pod: PodSpec,
) -> PodSpec {
    let status = node_op.status.as_ref();
    let entry = status.and_then(|status| status.node_statuses.get(node));
    if entry.is_some_and(|entry| entry.internal.unconfirmed.is_some())
        && let Some(confirm) = marker_container(node_op, node, settings, Resolution::Confirm)
    {
        pod.init_containers
            .get_or_insert_default()
            .insert(0, confirm);
        let volumes = pod.volumes.get_or_insert_with(|| vec![host_volume()]);
        volumes.push(marker_volume());
    }
    pod
}

/// What a Pod does with an unconfirmed change. Its name is that of the agent's step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::AsRefStr)]
#[strum(serialize_all = "lowercase")]
pub(crate) enum Resolution {
    /// The node keeps it. The Pod has the Pod network, so it starts only if that works.
    Confirm,
    /// The node undoes it. The Pod has the host's network, which the change is less likely to
    /// break.
    Cancel,
}

/// Returns the Pod that confirms or cancels a change, or `None` if the NodeOp has neither a
/// fallback nor a new image. Both Pods have the same name, so they never run together.
pub(crate) fn resolving_pod(
    node_op: &NodeOp,
    node: &str,
    settings: &BuildSettings,
    resolution: Resolution,
) -> Option<Pod> {
    if node_op.purpose().boots_new_image() {
        let spec = match resolution {
            Resolution::Confirm => verify_pod(node_op, node, settings).spec?,
            Resolution::Cancel => cancel_image(node_op, settings),
        };
        return Some(pod(node_op, node, settings, RESOLVE_SUFFIX, None, spec));
    }
    let container = Container {
        name: CONTAINER_NAME.to_owned(),
        ..marker_container(node_op, node, settings, resolution)?
    };
    let spec = PodSpec {
        containers: vec![container],
        volumes: Some(vec![host_volume(), marker_volume()]),
        host_network: (resolution == Resolution::Cancel).then_some(true),
        ..PodSpec::default()
    };
    Some(pod(node_op, node, settings, RESOLVE_SUFFIX, None, spec))
}

/// Returns the spec of the Pod that selects the running system for the next boot.
fn cancel_image(node_op: &NodeOp, settings: &BuildSettings) -> PodSpec {
    let spec = &node_op.spec;
    let options = UpgradeOptions::from_command(&spec.command).unwrap_or_default();
    let arguments = options.cancel_arguments();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let container = Container {
        name: CONTAINER_NAME.to_owned(),
        env: Some(vec![variable(ENV_HOST_DIR, &spec.host_mount_path)]),
        security_context: Some(privileged()),
        volume_mounts: Some(vec![host_mount(spec)]),
        ..agent_container(spec, settings, &arguments)
    };
    PodSpec {
        containers: vec![container],
        volumes: Some(vec![host_volume()]),
        host_network: Some(true),
        ..PodSpec::default()
    }
}

/// Returns `true` if this Pod of an operation is a [`resolving_pod`].
pub(crate) fn is_resolving_pod(pod: &Pod) -> bool {
    pod.name_any().rsplit('-').next() == Some(RESOLVE_SUFFIX)
}

/// Returns a container that can write only to the directory of the marker.
fn marker_container(
    node_op: &NodeOp,
    node: &str,
    settings: &BuildSettings,
    resolution: Resolution,
) -> Option<Container> {
    let mut container = container(node_op, node, settings, resolution.as_ref())?;
    let mounts = container.volume_mounts.get_or_insert_default();
    mounts.push(VolumeMount {
        name: MARKER_VOLUME.to_owned(),
        mount_path: format!("{}{MARKER_DIRECTORY}", node_op.spec.host_mount_path),
        ..VolumeMount::default()
    });
    Some(container)
}

fn marker_volume() -> Volume {
    Volume {
        name: MARKER_VOLUME.to_owned(),
        host_path: Some(HostPathVolumeSource {
            path: MARKER_DIRECTORY.to_owned(),
            type_: Some("DirectoryOrCreate".to_owned()),
        }),
        ..Volume::default()
    }
}
