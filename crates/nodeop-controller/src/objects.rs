//! Builds the Jobs and Pods of an operation. Pure functions with snapshot tests.
//!
//! All Pods are bound to their node by name, so that they also start on cordoned nodes, and
//! tolerate every taint.
//!
//! This module may depend on `state`.

pub(crate) mod post_rollout;
pub(crate) mod watchdog;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::NodeExt as _;
use api_types::agent::{
    AGENT_PATH, MOUNTED_AGENT_DIRECTORY, MOUNTED_AGENT_PATH, NodeRole, OTHER_BOOT,
};
use api_types::names::{
    AGENT_CONTAINER, ANNOTATION_UNVERIFIED, CONTAINER_NAME, COPY_AGENT_CONTAINER,
    ENV_API_SERVER_VERSIONS, ENV_CONTENT_HASH, ENV_HOST_DIR, ENV_IMAGE_DIGEST, ENV_NODE_CREATED_AT,
    ENV_NODE_IS_DRAINED, ENV_NODE_IS_NEW, ENV_NODE_IS_UNVERIFIED, ENV_NODE_NAME, ENV_NODE_ROLE,
    ENV_NODE_RUNS_FAILED_SYSTEM, ENV_VERIFY_TIMEOUT_SECONDS, ENV_WORKER_VERSIONS,
    LABEL_EXCLUDE_FROM_BACKUP, LABEL_NODE, LABEL_NODEOP, LABEL_PREFLIGHT, LABEL_REBOOT, VALUE_TRUE,
    WATCHDOG_CONTAINER,
};
use api_types::nodeop::{NodeOp, NodeOpSpec};
use api_types::text::escape_for_kubelet;
use api_types::{ImageReference, Purpose};
use clap::builder::NonEmptyStringValueParser;
use k8s_openapi::api::batch::v1::{
    CronJob, Job, JobSpec, PodFailurePolicy, PodFailurePolicyOnExitCodesRequirement,
    PodFailurePolicyRule,
};
use k8s_openapi::api::core::v1::{
    Capabilities, Container, EmptyDirVolumeSource, EnvVar, HostPathVolumeSource,
    LocalObjectReference, Node, Pod, PodSpec, PodTemplateSpec, ResourceRequirements,
    SELinuxOptions, SeccompProfile, SecurityContext, Toleration, Volume, VolumeMount,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::Timestamp;
use kairos_host::version::KubernetesMinor;
use kube::{Resource as _, ResourceExt as _};
use operator_runtime::mesh;
use operator_runtime::names::{cut_with_hash, short_hash};

use crate::state::entry::has_preflight;
use crate::state::image::{self, PullPolicy, Request};
use crate::state::observed::{IMAGE_CONTAINER, annotation};
use crate::state::system::runs_failed_system;

/// Maximum characters of a label value.
/// <https://kubernetes.io/docs/concepts/overview/working-with-objects/labels/#syntax-and-character-set>
const LABEL_VALUE_LENGTH: usize = 63;
/// Characters of the NodeOp's name, and of the node's name, in the name of a Job. With the hash and
/// the suffix of a Pod, the name must fit into a label value.
const MAX_NAME_PART_LENGTH: usize = 22;
const AGENT_VOLUME: &str = "agent";
const HOST_VOLUME: &str = "host-root";
const REBOOT_SUFFIX: &str = "reboot";
/// End of the name of a verify Pod.
const VERIFY_SUFFIX: &str = "verify";
/// Annotation on the verify Pod of a node that has rebooted: the ID of the boot that it verifies.
pub(crate) const ANNOTATION_BOOT_ID: &str = "operator.kairos.io/boot-id";
/// Annotation of Jobs that `kubectl create job --from` creates.
const ANNOTATION_INSTANTIATE: &str = "cronjob.kubernetes.io/instantiate";

/// The flags of the controller for the objects that it creates.
#[derive(Clone, Debug, PartialEq, Eq, clap::Args)]
pub struct BuildSettings {
    /// Image for NodeOps that name no image.
    #[arg(long, env = "DEFAULT_IMAGE", default_value = api_types::names::DEFAULT_NODEOP_IMAGE)]
    pub default_image: String,

    /// Name of a pull secret in the namespace of the NodeOp, for every Pod that the controller
    /// creates. Repeat the flag or separate names by commas.
    #[arg(
        long = "image-pull-secret",
        env = "IMAGE_PULL_SECRETS",
        value_delimiter = ','
    )]
    pub image_pull_secrets: Vec<String>,

    /// Priority class of every Pod that the controller creates. It must exist.
    #[arg(long, env = "PRIORITY_CLASS_NAME")]
    pub priority_class_name: Option<String>,

    /// Image that contains the node agent at /node-agent, for NodeOps that check, cordon, drain or
    /// reboot nodes. Default: the image of the controller's own Pod.
    #[arg(long, env = "AGENT_IMAGE", value_parser = NonEmptyStringValueParser::new())]
    pub agent_image: Option<String>,
}

/// Returns the image of the node agent for an operation. `None` if it is unknown.
pub fn agent_image<'a>(spec: &'a NodeOpSpec, settings: &'a BuildSettings) -> Option<&'a str> {
    spec.advanced
        .agent_image
        .as_deref()
        .or(settings.agent_image.as_deref())
}

/// Returns the name of the Job for one node. The name is derived from the NodeOp's UID and the
/// node's name, so the Job cannot be created twice. A Node that has joined later may reuse the name
/// of a deleted Node whose Job still exists, so in that case the Node's UID is included too.
pub fn job_name(node_op: &NodeOp, node: &str) -> String {
    let status = node_op.status.as_ref();
    let entry = status.and_then(|status| status.node_statuses.get(node));
    let uid = entry
        .filter(|entry| entry.joined_later)
        .and_then(|entry| entry.internal.node_uid.as_ref());
    match uid {
        Some(uid) => name_of(node_op, node, &format!("{node}/{uid}")),
        None => name_of(node_op, node, node),
    }
}

/// Returns the name of the Job that comes before the first node.
pub fn pre_rollout_job_name(node_op: &NodeOp) -> String {
    // No node has an empty name, so no node has this hash.
    name_of(node_op, "before", "")
}

fn name_of(node_op: &NodeOp, part: &str, work: &str) -> String {
    let shown = |name: &str| {
        // A dot would split the hostname of the Pod into several labels.
        let plain = name.replace('.', "-");
        plain[..plain.floor_char_boundary(MAX_NAME_PART_LENGTH)]
            .trim_matches('-')
            .to_owned()
    };
    let uid = node_op.uid().unwrap_or_default();
    let name = node_op.name_any();
    let hash = short_hash(&[&uid, work]);
    format!("{}-{}-{hash}", shown(&name), shown(part))
}

/// Returns a name as the value of a label. A name that is too long is truncated and ends in a hash.
pub fn label_value(name: &str) -> String {
    cut_with_hash(name, LABEL_VALUE_LENGTH)
}

/// Returns the metadata of an object for one node. `purpose` is a further label that says what the
/// object is for.
fn metadata(node_op: &NodeOp, node: &str, name: String, purpose: Option<&str>) -> ObjectMeta {
    let mut labels: BTreeMap<String, String> = purpose
        .into_iter()
        .chain([LABEL_EXCLUDE_FROM_BACKUP])
        .map(|label| (label.to_owned(), VALUE_TRUE.to_owned()))
        .collect();
    let mut annotations = BTreeMap::new();
    for (key, value) in [
        (LABEL_NODEOP, node_op.name_any()),
        (LABEL_NODE, node.to_owned()),
    ] {
        let label = label_value(&value);
        // The annotation keeps the full value of a label that had to be truncated.
        if label != value {
            annotations.insert(key.to_owned(), value);
        }
        labels.insert(key.to_owned(), label);
    }
    ObjectMeta {
        name: Some(name),
        namespace: node_op.namespace(),
        labels: Some(labels),
        annotations: Some(annotations),
        // Do not set `blockOwnerDeletion`, which needs an RBAC permission on the finalizers of
        // NodeOps.
        owner_references: node_op.controller_owner_ref(&()).map(|owner| vec![owner]),
        ..ObjectMeta::default()
    }
}

fn pod(
    node_op: &NodeOp,
    node: &str,
    settings: &BuildSettings,
    suffix: &str,
    purpose: Option<&str>,
    spec: PodSpec,
) -> Pod {
    let name = format!("{}-{suffix}", job_name(node_op, node));
    let mut metadata = metadata(node_op, node, name, purpose);
    mesh::disable_injection(&mut metadata);
    Pod {
        metadata,
        spec: Some(with_common_fields(node_op, node, settings, spec)),
        status: None,
    }
}

/// Adds what the specs of all Pods have in common.
fn with_common_fields(
    node_op: &NodeOp,
    node: &str,
    settings: &BuildSettings,
    spec: PodSpec,
) -> PodSpec {
    PodSpec {
        node_name: Some(node.to_owned()),
        // A `NoExecute` taint evicts bound Pods too.
        tolerations: Some(vec![Toleration {
            operator: Some("Exists".to_owned()),
            ..Toleration::default()
        }]),
        restart_policy: Some(spec.restart_policy.unwrap_or_else(|| "Never".to_owned())),
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        priority_class_name: settings.priority_class_name.clone(),
        image_pull_secrets: pull_secrets(node_op, settings),
        ..spec
    }
}

/// Returns the pull secrets of the NodeOp, then the secrets of the controller, each once.
fn pull_secrets(node_op: &NodeOp, settings: &BuildSettings) -> Option<Vec<LocalObjectReference>> {
    let mut secrets = node_op.spec.image_pull_secrets.clone().unwrap_or_default();
    for name in &settings.image_pull_secrets {
        if !name.is_empty() && secrets.iter().all(|known| known.name != *name) {
            secrets.push(LocalObjectReference { name: name.clone() });
        }
    }
    Some(secrets).filter(|secrets| !secrets.is_empty())
}

/// The shortest TTL with which a Job is created. If a Job expired before the status has its result,
/// the node would fail, so `cleanup::shorten_job_ttls` sets a shorter TTL only afterward.
pub(crate) const MIN_INITIAL_TTL_SECONDS: i32 = 86_400;

/// Returns the Job that runs the command on one node, one Pod at a time. Kubernetes deletes the Job
/// after its TTL. `current` is the Node as it is now, which a dry run does not need. Unless the
/// command is idempotent, the node agent first checks whether the node is still in that boot, and
/// fails the Job if it is not. So a command that reboots its own node runs once.
pub fn job(
    node_op: &NodeOp,
    node: &str,
    role: NodeRole,
    settings: &BuildSettings,
    current: Option<&Node>,
) -> Job {
    let spec = &node_op.spec;
    let boot = if !spec.idempotent && agent_image(spec, settings).is_some() {
        current.and_then(Node::boot_id)
    } else {
        None
    };
    let boot_id_check = boot.map(|boot| Container {
        security_context: Some(root_with_host_files()),
        volume_mounts: Some(vec![read_only(host_mount(spec))]),
        ..agent_container(
            spec,
            settings,
            &["boot", "--host-root", &spec.host_mount_path, "--id", boot],
        )
    });
    let mut command = Container {
        security_context: Some(privileged()),
        volume_mounts: Some(command_mounts(spec, host_mount(spec))),
        resources: Some(resources(spec.pod_resources.resources.as_ref())),
        ..user_container(node_op, settings, None, &spec.command, node)
    };
    let environment = command.env.get_or_insert_default();
    environment.push(variable(ENV_NODE_ROLE, role.as_ref()));
    if current.is_some_and(|node| annotation(node, ANNOTATION_UNVERIFIED).is_some()) {
        environment.push(variable(ENV_NODE_IS_UNVERIFIED, "yes"));
    }
    if current.is_some_and(runs_failed_system) {
        environment.push(variable(ENV_NODE_RUNS_FAILED_SYSTEM, "yes"));
    }
    if let Some(verify) = &spec.verify {
        let seconds = verify.active_deadline_seconds.to_string();
        environment.push(variable(ENV_VERIFY_TIMEOUT_SECONDS, &seconds));
    }
    let status = node_op.status.as_ref();
    if let Some(hash) = status.and_then(|status| status.content_hash.as_ref()) {
        environment.push(variable(ENV_CONTENT_HASH, hash));
    }
    let metadata = metadata(node_op, node, job_name(node_op, node), None);
    let mut pod_metadata = ObjectMeta {
        labels: metadata.labels.clone(),
        annotations: metadata.annotations.clone(),
        ..ObjectMeta::default()
    };
    mesh::disable_injection(&mut pod_metadata);
    // The watchdog's container comes first, so that a reboot by the watchdog is reported as such.
    let arm = watchdog::arm_container(node_op, node, settings);
    let rules: Vec<PodFailurePolicyRule> = [
        arm.as_ref().map(|_| no_retry(WATCHDOG_CONTAINER, 1)),
        boot.map(|_| no_retry(AGENT_CONTAINER, OTHER_BOOT)),
    ]
    .into_iter()
    .flatten()
    .collect();
    let mut init_containers = None;
    append(&mut init_containers, arm.into_iter().chain(boot_id_check));
    let pod_spec = PodSpec {
        init_containers,
        containers: vec![command],
        volumes: Some(vec![host_volume()]),
        ..command_namespaces(node_op.purpose())
    };
    let pod_spec = with_inputs(spec, with_mounted_agent(spec, settings, pod_spec));
    let template = PodTemplateSpec {
        metadata: Some(pod_metadata),
        spec: Some(with_common_fields(node_op, node, settings, pod_spec)),
    };
    Job {
        metadata,
        spec: Some(JobSpec {
            completions: Some(1),
            parallelism: Some(1),
            backoff_limit: Some(spec.backoff_limit),
            active_deadline_seconds: spec.active_deadline_seconds.map(i64::from),
            ttl_seconds_after_finished: Some(spec.job_ttl_seconds().max(MIN_INITIAL_TTL_SECONDS)),
            // The next Pod waits until the last one has ended.
            pod_replacement_policy: Some("Failed".to_owned()),
            pod_failure_policy: (!rules.is_empty()).then_some(PodFailurePolicy { rules }),
            template,
            ..JobSpec::default()
        }),
        status: None,
    }
}

/// Returns a Pod spec with only the Linux namespaces in which the command of a Job runs.
///
/// A user's command is meant for the node. In the Pod's own namespaces, `systemctl` cannot connect
/// to systemd, and a network sysctl succeeds without changing the node. The node's host name comes
/// with its network. The container that arms the watchdog for a NodeConfig needs the same, because
/// it reaches the API server as the kubelet does, which with k3s is on the node's loopback address.
/// For an image, the node agent needs only the node's files and devices.
fn command_namespaces(purpose: Purpose) -> PodSpec {
    match purpose {
        Purpose::Command | Purpose::NodeConfig => PodSpec {
            host_pid: Some(true),
            host_network: Some(true),
            // Otherwise the Pod would get the node's resolver, which knows no Services.
            dns_policy: Some("ClusterFirstWithHostNet".to_owned()),
            ..PodSpec::default()
        },
        Purpose::ImageCheck
        | Purpose::Install
        | Purpose::Recovery
        | Purpose::Rollback
        | Purpose::AutomaticRollback => PodSpec::default(),
    }
}

/// Adds what `spec.advanced.mountAgent` asks for to a Pod: the volume, and the init container that
/// fills it.
fn with_mounted_agent(spec: &NodeOpSpec, settings: &BuildSettings, mut pod: PodSpec) -> PodSpec {
    if spec.advanced.mount_agent {
        let copy = Container {
            name: COPY_AGENT_CONTAINER.to_owned(),
            ..copy_agent_container(spec, settings)
        };
        pod.init_containers.get_or_insert_default().push(copy);
        pod.volumes.get_or_insert_default().push(agent_volume());
    }
    pod
}

/// Adds the environment variables and the volumes of the spec to the main container of a Pod. These
/// variables come after the controller's own, so that a value can refer to `$(NODE_NAME)`.
fn with_inputs(spec: &NodeOpSpec, mut pod: PodSpec) -> PodSpec {
    let inputs = &spec.inputs;
    // The prefix prevents collisions with the names of our own volumes.
    let volume_name = |name: &str| format!("user-{name}");
    let volumes = inputs.volumes.iter().map(|volume| Volume {
        name: volume_name(&volume.name),
        config_map: volume.config_map.clone(),
        secret: volume.secret.clone(),
        ..Volume::default()
    });
    pod.volumes.get_or_insert_default().extend(volumes);
    for container in &mut pod.containers {
        let mounts = inputs.volume_mounts.iter().map(|mount| VolumeMount {
            name: volume_name(&mount.name),
            mount_path: mount.mount_path.clone(),
            sub_path: mount.sub_path.clone(),
            read_only: Some(true),
            ..VolumeMount::default()
        });
        append(&mut container.volume_mounts, mounts);
        append(&mut container.env, inputs.env.iter().cloned());
        append(&mut container.env_from, inputs.env_from.iter().cloned());
    }
    pod
}

/// Appends to an optional list, which stays unset if there are no items.
fn append<T>(list: &mut Option<Vec<T>>, items: impl Iterator<Item = T>) {
    for item in items {
        list.get_or_insert_default().push(item);
    }
}

fn copy_agent_container(spec: &NodeOpSpec, settings: &BuildSettings) -> Container {
    without_privileges(agent_container(
        spec,
        settings,
        &["copy", "--to", MOUNTED_AGENT_PATH],
    ))
}

/// Returns the rule that fails a Job at once if this container exits with this code.
fn no_retry(container: &str, exit_code: u8) -> PodFailurePolicyRule {
    PodFailurePolicyRule {
        action: "FailJob".to_owned(),
        on_exit_codes: Some(PodFailurePolicyOnExitCodesRequirement {
            container_name: Some(container.to_owned()),
            operator: "In".to_owned(),
            values: vec![exit_code.into()],
        }),
        on_pod_conditions: None,
    }
}

/// Returns the Pod of a Job for a dry run.
pub fn dry_run_pod(job: Job) -> Pod {
    let template = job.spec.map_or_default(|spec| spec.template);
    Pod {
        metadata: ObjectMeta {
            name: job.metadata.name,
            namespace: job.metadata.namespace,
            ..template.metadata.unwrap_or_default()
        },
        spec: template.spec,
        status: None,
    }
}

/// Returns the Pod that runs before anything is changed on a node. It pulls each image of the
/// operation, and then runs the preflight command. The kubelet keeps the images as long as the Pod
/// exists. `api_server_version` is needed if the control plane has no Nodes.
pub fn preflight_pod(
    node_op: &NodeOp,
    node: &str,
    settings: &BuildSettings,
    nodes: &BTreeMap<String, Arc<Node>>,
    api_server_version: Option<&str>,
) -> Pod {
    let spec = &node_op.spec;
    let check = spec.preflight.as_ref();
    let mut containers = vec![copy_agent_container(spec, settings)];
    containers.extend(watchdog::check_container(node_op, node, settings));
    containers.extend(image_containers(node_op, settings));
    if let Some(check) = check {
        let container = user_container(
            node_op,
            settings,
            check.image.as_ref(),
            &check.command,
            node,
        );
        let mut container = check_container(spec, container);
        if check.privileged {
            container
                .security_context
                .get_or_insert_default()
                .privileged = Some(true);
        }
        let environment = container.env.get_or_insert_default();
        environment.extend(cluster_variables(node_op, node, nodes, api_server_version));
        environment.extend(new_node_variables(
            node_op,
            nodes.get(node).map(AsRef::as_ref),
        ));
        containers.push(container);
    }
    // The last container becomes the main container, whose result is the result of the Pod.
    let main = containers.pop().map(|last| Container {
        name: CONTAINER_NAME.to_owned(),
        ..last
    });
    let pod_spec = PodSpec {
        init_containers: Some(containers),
        containers: main.into_iter().collect(),
        volumes: Some(vec![host_volume(), agent_volume()]),
        ..PodSpec::default()
    };
    // Add the inputs even without a preflight command, so that the kubelet reports a missing Secret
    // before the node is cordoned.
    let pod_spec = with_inputs(spec, pod_spec);
    let purpose = Some(LABEL_PREFLIGHT);
    pod(node_op, node, settings, "preflight", purpose, pod_spec)
}

/// Returns a container for each image of the operation. The node agent in it fails if the image is
/// for another architecture.
fn image_containers(node_op: &NodeOp, settings: &BuildSettings) -> Vec<Container> {
    let spec = &node_op.spec;
    let request = image_request(node_op, settings);
    let preflight = spec.preflight.as_ref();
    let verify = spec.verify.as_ref();
    let uses = [
        Some((None, &spec.command)),
        preflight.map(|check| (check.image.as_ref(), &check.command)),
        verify.map(|check| (check.image.as_ref(), &check.command)),
    ];
    let mut containers: Vec<Container> = Vec::new();
    for (own_image, command) in uses.into_iter().flatten() {
        let image = Some(image_of(node_op, settings, own_image));
        if containers.iter().any(|known| known.image == image) {
            continue;
        }
        // Later containers use the image that this one has pulled. The image of the agent must
        // work without a registry.
        let is_agent = image.as_deref() == agent_image(spec, settings);
        let policy = if containers.is_empty() {
            Some(request.policy)
        } else {
            is_agent.then_some(PullPolicy::IfNotPresent)
        };
        let program = command.first().map_or("", String::as_str);
        containers.push(without_privileges(Container {
            name: format!("{IMAGE_CONTAINER}{}", containers.len()),
            image,
            image_pull_policy: policy.map(|policy| policy.to_string()),
            command: Some(vec![MOUNTED_AGENT_PATH.to_owned()]),
            args: Some(escape_arguments(&["image", "--program", program])),
            ..agent_container(spec, settings, &[])
        }));
    }
    containers
}

/// Returns the variables for what a preflight cannot find out without a ServiceAccount token: the
/// role of its node, the Kubernetes versions in the cluster, and whether other nodes take the Pods
/// of its node.
fn cluster_variables(
    node_op: &NodeOp,
    node: &str,
    nodes: &BTreeMap<String, Arc<Node>>,
    api_server_version: Option<&str>,
) -> [EnvVar; 4] {
    let (control_plane, workers): (Vec<&Node>, Vec<&Node>) = nodes
        .values()
        .map(AsRef::as_ref)
        .partition(|node: &&Node| node.is_control_plane());
    let role = nodes.get(node).map_or(NodeRole::Worker, |node| node.role());
    let is_drained = node_op.spec.drains() && nodes.len() > 1;
    let api_servers = minor_versions(
        control_plane
            .into_iter()
            .map(Node::kubelet_version)
            .chain(api_server_version),
    );
    let workers = minor_versions(
        workers
            .into_iter()
            .filter(|node| node.is_ready())
            .map(Node::kubelet_version),
    );
    [
        variable(ENV_NODE_ROLE, role.as_ref()),
        variable(ENV_API_SERVER_VERSIONS, &api_servers),
        variable(ENV_WORKER_VERSIONS, &workers),
        variable(ENV_NODE_IS_DRAINED, if is_drained { "yes" } else { "no" }),
    ]
}

/// Returns the variables that tell a preflight when its Node was created, and whether the operation
/// has resumed for new nodes.
fn new_node_variables(node_op: &NodeOp, node: Option<&Node>) -> impl Iterator<Item = EnvVar> {
    let created = node.and_then(Node::creation_timestamp);
    let created =
        created.map(|time| variable(ENV_NODE_CREATED_AT, &time.0.as_second().to_string()));
    let scope = node_op.status.as_ref().and_then(|status| status.scope);
    let is_new = scope.is_some_and(|scope| scope.resumed);
    created
        .into_iter()
        .chain(is_new.then(|| variable(ENV_NODE_IS_NEW, "yes")))
}

/// Returns the different minor versions among these versions of Kubernetes, the oldest first.
fn minor_versions<'a>(versions: impl Iterator<Item = &'a str>) -> String {
    let sorted: BTreeSet<_> = versions.filter_map(KubernetesMinor::parse).collect();
    sorted
        .iter()
        .map(KubernetesMinor::to_string)
        .collect::<Vec<_>>()
        .join(" ")
}

/// Returns the Pod that has to succeed on a node after the command and the reboot. Without a verify
/// command, the Pod only has to start. That is still a test, because a node whose network plugin is
/// broken may be Ready too.
pub fn verify_pod(node_op: &NodeOp, node: &str, settings: &BuildSettings) -> Pod {
    let spec = &node_op.spec;
    let container = match &spec.verify {
        Some(check) => {
            let own_image = check.image.as_ref();
            let mut container = user_container(node_op, settings, own_image, &check.command, node);
            let seconds = check.active_deadline_seconds.to_string();
            let environment = container.env.get_or_insert_default();
            environment.push(variable(ENV_VERIFY_TIMEOUT_SECONDS, &seconds));
            check_container(spec, container)
        }
        None => Container {
            name: CONTAINER_NAME.to_owned(),
            volume_mounts: None,
            ..without_privileges(agent_container(spec, settings, &["--version"]))
        },
    };
    let mut pod_spec = PodSpec {
        containers: vec![container],
        ..PodSpec::default()
    };
    if spec.verify.is_some() {
        pod_spec.volumes = Some(vec![host_volume()]);
        pod_spec = with_inputs(spec, with_mounted_agent(spec, settings, pod_spec));
    }
    let pod_spec = watchdog::with_confirmation(node_op, node, settings, pod_spec);
    pod(node_op, node, settings, VERIFY_SUFFIX, None, pod_spec)
}

/// Returns the name of the Pod that verifies a node.
pub(crate) fn verify_pod_name(node_op: &NodeOp, node: &str) -> String {
    format!("{}-{VERIFY_SUFFIX}", job_name(node_op, node))
}

/// The time after which a reboot Pod neither requests nor forces a reboot.
///
/// The agent enforces it by the node's clock, which also stops a Pod that starts late. The agent
/// and the kubelet enforce it as a duration too, in case that clock is behind.
#[derive(Clone, Copy, Debug)]
pub struct RebootDeadline {
    /// The time, on the node's clock if that is ahead of the controller's.
    pub not_after: Timestamp,
    /// Seconds from now until then. At least 1.
    pub seconds: i64,
}

/// Returns the name of the Pod that reboots a node.
pub fn reboot_pod_name(node_op: &NodeOp, node: &str) -> String {
    format!("{}-{REBOOT_SUFFIX}", job_name(node_op, node))
}

/// Returns the Pod that reboots one node, if the node is in this boot. After the reboot, the
/// kubelet starts the container again, which sees another boot and succeeds.
pub fn reboot_pod(
    node_op: &NodeOp,
    node: &str,
    settings: &BuildSettings,
    boot: &str,
    limit: RebootDeadline,
) -> Pod {
    let not_after = format!("--not-after={}", limit.not_after.as_second());
    let seconds = format!("--limit-seconds={}", limit.seconds);
    let arguments = ["reboot", "--id", boot, &not_after, &seconds];
    let container = Container {
        security_context: Some(SecurityContext {
            read_only_root_filesystem: Some(true),
            ..privileged()
        }),
        ..agent_container(&node_op.spec, settings, &arguments)
    };
    let pod_spec = PodSpec {
        // Through PID 1 of the host, the agent reaches the host's root, boot ID and `reboot`.
        host_pid: Some(true),
        // A change that breaks the Pod network at once is undone only after the reboot.
        host_network: node_op.spec.fallback_after_seconds.map(|_| true),
        active_deadline_seconds: Some(limit.seconds),
        restart_policy: Some("OnFailure".to_owned()),
        containers: vec![container],
        ..PodSpec::default()
    };
    let purpose = Some(LABEL_REBOOT);
    pod(node_op, node, settings, REBOOT_SUFFIX, purpose, pod_spec)
}

/// Returns the Job that has to succeed before the first node. It is built from the `CronJob` as
/// `kubectl create job --from` does, but belongs to the NodeOp.
pub fn pre_rollout_job(node_op: &NodeOp, cron_job: CronJob) -> Job {
    let template = cron_job.spec.job_template;
    let template_metadata = template.metadata.unwrap_or_default();
    let mut metadata = metadata(node_op, "", pre_rollout_job_name(node_op), None);
    let labels = metadata.labels.get_or_insert_default();
    labels.remove(LABEL_NODE);
    let mut all = template_metadata.labels.unwrap_or_default();
    all.append(labels);
    *labels = all;
    let annotations = metadata.annotations.get_or_insert_default();
    annotations.extend(template_metadata.annotations.unwrap_or_default());
    annotations.insert(ANNOTATION_INSTANTIATE.to_owned(), "manual".to_owned());
    Job {
        metadata,
        spec: template.spec.map(|spec| JobSpec {
            // If Kubernetes deleted the Job before its result was seen, it could run again.
            ttl_seconds_after_finished: None,
            ..spec
        }),
        status: None,
    }
}

/// Returns the operation's image as its spec or the default names it. The default of a NodeConfig
/// is the node agent.
pub fn image_name<'a>(node_op: &'a NodeOp, settings: &'a BuildSettings) -> &'a str {
    let recorded = image::recorded(node_op).map(|image| &image.name);
    let name = recorded.or(node_op.spec.image.as_ref());
    match (name, agent_image(&node_op.spec, settings)) {
        (Some(name), _) => name,
        (None, Some(agent)) if node_op.purpose() == Purpose::NodeConfig => agent,
        (None, _) => &settings.default_image,
    }
}

/// Returns how the next preflight Pod asks for the operation's image.
pub(crate) fn image_request(node_op: &NodeOp, settings: &BuildSettings) -> Request {
    image::request(
        image::recorded(node_op),
        image_name(node_op, settings),
        agent_image(&node_op.spec, settings),
    )
}

/// Returns the image for a command: its own, or else that of the operation, with its digest.
fn image_of(node_op: &NodeOp, settings: &BuildSettings, own_image: Option<&String>) -> String {
    match own_image {
        Some(image) if image != image_name(node_op, settings) => image.clone(),
        _ => image_request(node_op, settings).reference,
    }
}

/// Returns a container for a command from the spec of the NodeOp.
fn user_container(
    node_op: &NodeOp,
    settings: &BuildSettings,
    own_image: Option<&String>,
    command: &[String],
    node: &str,
) -> Container {
    let spec = &node_op.spec;
    let image = image_of(node_op, settings, own_image);
    let mut environment = vec![
        variable(ENV_HOST_DIR, &spec.host_mount_path),
        variable(ENV_NODE_NAME, node),
    ];
    environment.extend(
        ImageReference::new(&image)
            .digest()
            .map(|digest| variable(ENV_IMAGE_DIGEST, digest)),
    );
    Container {
        name: CONTAINER_NAME.to_owned(),
        image: Some(image),
        // The preflight Pod has pulled the image. Later, the drain may have evicted the registry or
        // its DNS server.
        image_pull_policy: has_preflight(spec).then(|| PullPolicy::IfNotPresent.to_string()),
        command: Some(command.to_vec()),
        env: Some(environment),
        // Copies the last output of a failed command to the status of the Pod.
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        ..Container::default()
    }
}

/// Turns the container of a user's command into a check, which sees the root of the host read-only.
fn check_container(spec: &NodeOpSpec, container: Container) -> Container {
    Container {
        security_context: Some(root_with_host_files()),
        volume_mounts: Some(command_mounts(spec, read_only(host_mount(spec)))),
        resources: Some(resources(spec.pod_resources.preflight_resources.as_ref())),
        ..container
    }
}

/// Returns a container that runs the node agent, a static binary, with these arguments.
fn agent_container(spec: &NodeOpSpec, settings: &BuildSettings, arguments: &[&str]) -> Container {
    Container {
        name: AGENT_CONTAINER.to_owned(),
        image: agent_image(spec, settings).map(str::to_owned),
        image_pull_policy: Some("IfNotPresent".to_owned()),
        command: Some(vec![AGENT_PATH.to_owned()]),
        args: Some(escape_arguments(arguments)),
        resources: Some(resources(spec.pod_resources.reboot_resources.as_ref())),
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        ..Container::default()
    }
}

fn escape_arguments(arguments: &[&str]) -> Vec<String> {
    arguments.iter().copied().map(escape_for_kubelet).collect()
}

fn variable(name: &str, value: &str) -> EnvVar {
    EnvVar {
        name: name.to_owned(),
        value: Some(escape_for_kubelet(value)),
        ..EnvVar::default()
    }
}

/// Runs as root, because the image may name another user, who could not change the host.
fn privileged() -> SecurityContext {
    SecurityContext {
        privileged: Some(true),
        run_as_user: Some(0),
        run_as_group: Some(0),
        ..SecurityContext::default()
    }
}

/// Runs as root, because some files of the host are readable by root only, and the image may name
/// another user. Not privileged.
fn root_with_host_files() -> SecurityContext {
    SecurityContext {
        run_as_user: Some(0),
        run_as_group: Some(0),
        // Where SELinux is enforcing, ordinary containers may not read files of the host. Elsewhere
        // this has no effect.
        se_linux_options: Some(SELinuxOptions {
            type_: Some("spc_t".to_owned()),
            ..SELinuxOptions::default()
        }),
        seccomp_profile: Some(runtime_default()),
        ..SecurityContext::default()
    }
}

/// Removes all privileges from a container, and mounts only the volume with the node agent.
fn without_privileges(container: Container) -> Container {
    Container {
        security_context: Some(SecurityContext {
            run_as_user: Some(0),
            run_as_group: Some(0),
            allow_privilege_escalation: Some(false),
            read_only_root_filesystem: Some(true),
            capabilities: Some(Capabilities {
                drop: Some(vec!["ALL".to_owned()]),
                add: None,
            }),
            seccomp_profile: Some(runtime_default()),
            ..SecurityContext::default()
        }),
        volume_mounts: Some(vec![agent_mount()]),
        ..container
    }
}

fn runtime_default() -> SeccompProfile {
    SeccompProfile {
        type_: "RuntimeDefault".to_owned(),
        ..SeccompProfile::default()
    }
}

/// Returns the resources that the spec names. By default, requests nothing, so that the kubelet of
/// a full node accepts the Pod. A quota or a `LimitRange` of the namespace would reject or change a
/// Pod without explicit requests.
fn resources(named: Option<&ResourceRequirements>) -> ResourceRequirements {
    let nothing = || ResourceRequirements {
        requests: Some(
            ["cpu", "memory"]
                .map(|name| (name.to_owned(), Quantity("0".to_owned())))
                .into(),
        ),
        ..ResourceRequirements::default()
    };
    // A claim refers to `resourceClaims`, which these Pods lack. The API server would reject the
    // Pod, and with thousands of claims not even answer in time.
    ResourceRequirements {
        claims: None,
        ..named.cloned().unwrap_or_else(nothing)
    }
}

fn host_volume() -> Volume {
    Volume {
        name: HOST_VOLUME.to_owned(),
        host_path: Some(HostPathVolumeSource {
            path: "/".to_owned(),
            type_: Some("Directory".to_owned()),
        }),
        ..Volume::default()
    }
}

fn agent_volume() -> Volume {
    Volume {
        name: AGENT_VOLUME.to_owned(),
        empty_dir: Some(EmptyDirVolumeSource::default()),
        ..Volume::default()
    }
}

fn agent_mount() -> VolumeMount {
    VolumeMount {
        name: AGENT_VOLUME.to_owned(),
        mount_path: MOUNTED_AGENT_DIRECTORY.to_owned(),
        ..VolumeMount::default()
    }
}

/// Returns the mounts of a container that runs a command from the spec.
fn command_mounts(spec: &NodeOpSpec, host: VolumeMount) -> Vec<VolumeMount> {
    let agent = spec.advanced.mount_agent.then(|| VolumeMount {
        read_only: Some(true),
        ..agent_mount()
    });
    [host].into_iter().chain(agent).collect()
}

/// Mounts the root of the host at the path that the NodeOp names.
fn host_mount(spec: &NodeOpSpec) -> VolumeMount {
    VolumeMount {
        name: HOST_VOLUME.to_owned(),
        mount_path: spec.host_mount_path.clone(),
        ..VolumeMount::default()
    }
}

fn read_only(mount: VolumeMount) -> VolumeMount {
    VolumeMount {
        read_only: Some(true),
        // Mounts below the host's root are read-only too, if the kernel and the runtime can do it.
        recursive_read_only: Some("IfPossible".to_owned()),
        ..mount
    }
}

#[cfg(test)]
mod tests;
