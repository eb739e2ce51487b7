//! Labels, annotations, finalizers and fixed names of objects.

// These names come from the Go operator and must stay, because users select by them.

/// Label on Jobs and Pods: the NodeOp that they belong to. A name over 63 characters is truncated
/// and ends in a hash; an annotation with the same key has the full name.
pub const LABEL_NODEOP: &str = "kairos.io/nodeop";

/// Label on Jobs and Pods: the node that they run on, truncated like [`LABEL_NODEOP`].
pub const LABEL_NODE: &str = "kairos.io/node";

/// Label on the Pod that reboots a node, with the value [`VALUE_TRUE`].
pub const LABEL_REBOOT: &str = "kairos.io/reboot";

/// Label on the Pod that checks a node before the operation, with the value [`VALUE_TRUE`].
pub const LABEL_PREFLIGHT: &str = "kairos.io/preflight";

/// Label on a NodeOp that a NodeOpUpgrade created: the name of the NodeOpUpgrade.
pub const LABEL_NODEOPUPGRADE: &str = "nodeopupgrade.kairos.io/name";

/// Label on all objects of a build: the name of the OSArtifact. A name over 63 characters is
/// truncated and ends in a hash; an annotation with the same key has the full name.
pub const LABEL_ARTIFACT: &str = "build.kairos.io/artifact";

/// Prefix of annotations on an OSArtifact, set by users: the settings of `artifacts.disk` under
/// AuroraBoot's names.
pub const ANNOTATION_DISK_PREFIX: &str = "build.kairos.io/disk.";

/// Label on nodes that run Kairos, set to [`VALUE_TRUE`] by the node-labeller. If an administrator
/// sets it to [`VALUE_FALSE`], the node-labeller leaves the Node alone.
pub const LABEL_MANAGED: &str = "kairos.io/managed";

/// Value of labels that mean yes.
pub const VALUE_TRUE: &str = "true";

/// Value of [`LABEL_MANAGED`] that means no.
pub const VALUE_FALSE: &str = "false";

/// Label on our Jobs and Pods, with the value [`VALUE_TRUE`]. Without it, Velero would restore an
/// unfinished or failed one without its owner, and it would run again unattended.
/// <https://velero.io/docs/main/resource-filtering/#veleroioexclude-from-backuptrue>
pub const LABEL_EXCLUDE_FROM_BACKUP: &str = "velero.io/exclude-from-backup";

/// Annotation on a Node: the NodeOp that made the node unschedulable, as `namespace/name@uid`.
pub const ANNOTATION_CORDONED_BY: &str = "operator.kairos.io/cordoned-by";

/// Annotation on an exporter Job: the index of the exporter in `spec.exporters`, from 0.
pub const ANNOTATION_EXPORT_INDEX: &str = "build.kairos.io/export-index";

/// Finalizer that the Go operator left on NodeOps. Removed when the object is deleted.
pub const FINALIZER_GO_OPERATOR_NODEOP: &str = "nodeop-reboot.kairos.io/clusterrolebinding";

/// Finalizer that the Go operator left on OSArtifacts. Removed when the object is deleted.
pub const FINALIZER_GO_OPERATOR_OSARTIFACT: &str = "build.kairos.io/osbuilder-finalizer";

/// Name of the container that runs a command of a NodeOp.
pub const CONTAINER_NAME: &str = "nodeop";

/// Labels of control-plane nodes, whatever their value. The NodeRestriction admission plugin keeps
/// kubelets from setting them, unlike annotations and the role labels of k0s and `MicroK8s`.
/// Source: `IsKubeletLabel` in k8s.io/kubelet.
pub const CONTROL_PLANE_LABELS: [&str; 3] = [
    "node-role.kubernetes.io/control-plane",
    "node-role.kubernetes.io/master",
    ETCD_ROLE_LABEL,
];
/// The label of a node that runs etcd.
pub(crate) const ETCD_ROLE_LABEL: &str = "node-role.kubernetes.io/etcd";

/// Environment variable of the command's container: the path at which the node's root file system
/// is mounted.
pub const ENV_HOST_DIR: &str = "HOST_DIR";

/// Environment variable of exporters: the pushed image as `REGISTRY/REPOSITORY@DIGEST`.
pub const ENV_PUSHED_IMAGE: &str = "PUSHED_IMAGE";

/// The Go operator's leader election Lease, both in the namespace that its manifests use and in
/// this controller's own namespace. By default, no controller leads while one of them is held.
pub const LEASES_OF_GO_OPERATOR: [&str; 2] =
    ["operator-system/ce9721c3.kairos.io", "ce9721c3.kairos.io"];

// The remaining names are our own.

/// Label on a NodeOp that a NodeConfig created: the name of the NodeConfig.
pub const LABEL_NODECONFIG: &str = "operator.kairos.io/nodeconfig";

/// Annotation on the NodeOp of a NodeConfig: the generation of the NodeConfig that it carries out.
/// While the NodeConfig has another generation, no further node starts.
pub const ANNOTATION_CONFIG_GENERATION: &str = "operator.kairos.io/config-generation";

/// Annotation on a Node: the workloads that were Ready there before an operation claimed it, as
/// JSON. After a failure, it stays until an operation that reboots the node succeeds.
pub const ANNOTATION_WORKLOADS: &str = "operator.kairos.io/workloads";

/// Annotation on a Node: the NodeOp that may cordon, drain and reboot the node now, as
/// `namespace/name@uid`.
pub const ANNOTATION_CLAIMED_BY: &str = "operator.kairos.io/claimed-by";

/// Label on a Node while an operation is processing it: the name of the NodeOp, truncated like
/// [`LABEL_NODEOP`]. Tools that repair nodes can select by it.
pub const LABEL_OPERATION: &str = "operator.kairos.io/operation";

/// Annotation on a Node, set by users: with [`VALUE_TRUE`], no operation cordons, drains or
/// reboots the node.
pub const ANNOTATION_DO_NOT_DISRUPT: &str = "operator.kairos.io/do-not-disrupt";

/// Annotation on a NodeOpUpgrade or NodeConfig, set by users: any new value lets the nodes that did
/// not succeed try again. If all nodes have completed, the preflight checks them again.
pub const ANNOTATION_RETRY_NODES: &str = "operator.kairos.io/retry";

/// Annotation on a NodeOpUpgrade: what `kubectl kairos upgrade --latest` remembers between its
/// runs, as JSON.
pub const ANNOTATION_AUTO_UPDATE: &str = "operator.kairos.io/auto-update";

/// Annotation on a NodeOp that `kubectl kairos retry` has created: the UID of the NodeOp that it
/// retries.
pub const ANNOTATION_RETRY_OF: &str = "operator.kairos.io/retry-of";

/// Annotation on a NodeOp that reboots, with [`VALUE_UPGRADE`]: an unset `deleteEmptyDirData` means
/// what it means in an upgrade. Without the annotation, it means `false`, as in the Go operator.
pub const ANNOTATION_DRAIN_DEFAULTS: &str = "operator.kairos.io/drain-defaults";

/// The value of [`ANNOTATION_DRAIN_DEFAULTS`].
pub const VALUE_UPGRADE: &str = "upgrade";

/// Annotation on a NodeOp, with [`VALUE_TRUE`]: a new NodeOp of the same name will take its place.
/// It starts no further node, permits no reboot, finishes as soon as it can, and leaves its cordons
/// for the new NodeOp.
pub const ANNOTATION_REPLACED: &str = "operator.kairos.io/replaced";

/// Annotation on a NodeOp, with [`VALUE_TRUE`]: another request is queued behind it, so it fails
/// with `ClusterDegraded` instead of waiting for the cluster to recover.
pub const ANNOTATION_STOP_WAITING: &str = "operator.kairos.io/stop-waiting";

/// Annotation on a finished NodeOp or NodeOpUpgrade, which keeps it finished after a restore. Its
/// value is a [`Finished`](crate::finished::Finished).
pub const ANNOTATION_FINISHED: &str = "operator.kairos.io/finished";

/// Annotation on a Node to which an upgrade has written its image without rebooting it. Its value
/// is a [`NextBoot`](crate::next_boot::NextBoot).
pub const ANNOTATION_NEXT_BOOT: &str = "operator.kairos.io/next-boot";

/// Annotation on a Node: the upgrade, as `namespace/name`, that failed or was stopped on this node
/// after its command had started. The next upgrade verifies the node even if the node already runs
/// the requested image.
pub const ANNOTATION_UNVERIFIED: &str = "operator.kairos.io/unverified";

/// Annotation on a Node: the NodeOps that reboot, and have failed or were stopped on this node
/// after their command had started. The next NodeOp of such a name verifies the node even if its
/// preflight skips it. The value is internal.
pub const ANNOTATION_UNVERIFIED_COMMANDS: &str = "operator.kairos.io/unverified-commands";

/// Annotation on a Node: an upgrade has completed there, and still fails if the node falls back.
/// The value is internal.
pub const ANNOTATION_VERIFIED: &str = "operator.kairos.io/verified";

/// Annotation on a Node that identifies the system that the node was running when its upgrade
/// failed. The node needs repair while it runs that system.
pub const ANNOTATION_FAILED_SYSTEM: &str = "operator.kairos.io/failed-system";

/// Annotation on a Node: an upgrade is installing an image there, and has not verified it. While
/// the annotation exists, the rollback watchdog does not keep the image, and eventually boots the
/// previous one. An administrator removes it to keep the image. Its value is internal.
pub const ANNOTATION_PENDING_VERIFICATION: &str = "operator.kairos.io/pending-verification";

/// Label with the system that a node has booted, such as `active` or `passive`.
pub const LABEL_BOOT_STATE: &str = "kairos.io/boot-state";

/// Label that is `true` on a node with Trusted Boot.
pub const LABEL_TRUSTED_BOOT: &str = "kairos.io/trusted-boot";

/// Annotation on a Node: the digest of the image that it runs, if an upgrade has recorded one.
pub const ANNOTATION_IMAGE_DIGEST: &str = "kairos.io/image-digest";

/// Label on a ClusterRole, set by users: with [`VALUE_TRUE`], the nodeop-controller gets its
/// rules, to read the objects of health checks.
pub const LABEL_HEALTH_CHECKS: &str = "operator.kairos.io/health-checks";

/// Annotation on an exporter Job: a hash of the exporter and the build.
pub const ANNOTATION_EXPORT_HASH: &str = "build.kairos.io/export-hash";

/// Annotation on an OSArtifact: any new value retries what has failed. If the OSArtifact is Ready,
/// it builds again, and reuses the image unless one of its inputs has changed.
pub const ANNOTATION_RETRY: &str = "build.kairos.io/retry";

/// Annotation on an OSArtifact: any new value builds everything again, also the image.
pub const ANNOTATION_REBUILD: &str = "build.kairos.io/rebuild";

/// Annotation on an OSArtifact or its PVC: with [`VALUE_TRUE`], the PVC stays when the OSArtifact
/// is deleted.
pub const ANNOTATION_RETAIN: &str = "build.kairos.io/retain";

/// Annotation on a retained PVC: the UID of its OSArtifact.
pub const ANNOTATION_ARTIFACT_UID: &str = "build.kairos.io/artifact-uid";

/// Annotation on the PVC of an OSArtifact: a hash of the `spec.volume` that it was created from.
pub const ANNOTATION_VOLUME_HASH: &str = "build.kairos.io/volume-hash";

/// Prefix of the names of Pods that only read the files of an OSArtifact.
pub const DOWNLOAD_POD: &str = "kairos-download-";

/// Finalizer on a NodeOp while it has claimed a node, so that a deletion releases its nodes.
pub const FINALIZER_NODEOP: &str = "operator.kairos.io/release-nodes";

/// Name of the container that runs the node agent.
pub const AGENT_CONTAINER: &str = "agent";

/// Name of the init containers that `spec.fallbackAfterSeconds` adds to the Pods of a NodeOp.
pub const WATCHDOG_CONTAINER: &str = "watchdog";

/// Name of the init container that provides the node agent for `spec.advanced.mountAgent`.
pub const COPY_AGENT_CONTAINER: &str = "copy-agent";

/// Environment variable of the command's container: the name of the node.
pub const ENV_NODE_NAME: &str = "NODE_NAME";

/// Environment variable of the preflight and the command: `control-plane` or `worker`.
pub const ENV_NODE_ROLE: &str = "NODE_ROLE";

/// Environment variable of the preflight, the command and the verification: the digest of the
/// container's image, such as `sha256:0123`. Not set if the Pod does not name the image by digest.
pub const ENV_IMAGE_DIGEST: &str = "IMAGE_DIGEST";

/// Environment variable of the preflight: `yes` if the operation had finished before it selected
/// the node. Otherwise not set.
pub const ENV_NODE_IS_NEW: &str = "NODE_IS_NEW";

/// Environment variable of the command: `yes` if the Node has [`ANNOTATION_UNVERIFIED`]. Otherwise
/// not set.
pub const ENV_NODE_IS_UNVERIFIED: &str = "NODE_IS_UNVERIFIED";

/// Environment variable of the command: `yes` if an upgrade has failed with the system that the
/// node runs, so that a later rollback must not return to that system. Otherwise not set.
pub const ENV_NODE_RUNS_FAILED_SYSTEM: &str = "NODE_RUNS_FAILED_SYSTEM";

/// Environment variable of the command and the verification: the timeout of the verification, which
/// includes the start of its Pod. Not set if the operation has no verify command.
pub const ENV_VERIFY_TIMEOUT_SECONDS: &str = "VERIFY_TIMEOUT_SECONDS";

/// Environment variable of the preflight: when the Node was created, in seconds since 1970.
pub const ENV_NODE_CREATED_AT: &str = "NODE_CREATED_AT";

/// Environment variable of checks: the minor versions of Kubernetes on control-plane nodes, the
/// oldest first, such as `1.35 1.36`. If the control plane has no Nodes: the version of the API
/// server.
pub const ENV_API_SERVER_VERSIONS: &str = "API_SERVER_VERSIONS";

/// Environment variable of checks: like [`ENV_API_SERVER_VERSIONS`], for the workers that are
/// Ready.
pub const ENV_WORKER_VERSIONS: &str = "WORKER_VERSIONS";

/// Environment variable of checks: `yes` if the operation drains the node, so that other nodes take
/// its Pods.
pub const ENV_NODE_IS_DRAINED: &str = "NODE_IS_DRAINED";

/// Environment variable that `kubectl kairos upgrade --preview` sets for the preflight of an
/// upgrade, which then also reports on a node that passes.
pub const ENV_PREVIEW: &str = "PREVIEW";

/// Environment variable of the preflight and the command of a NodeConfig: its inline text.
pub const ENV_CLOUD_CONFIG: &str = "CLOUD_CONFIG";

/// Environment variable of the command of a NodeConfig: `status.contentHash` of its NodeOp.
pub const ENV_CONTENT_HASH: &str = "CONTENT_HASH";

/// Environment variable of the post-rollout Job: the NodeOp or its upgrade, as
/// `KIND/NAMESPACE/NAME`.
pub const ENV_ROLLOUT_OBJECT: &str = "ROLLOUT_OBJECT";

/// Environment variable of the post-rollout Job: `Completed` or `Failed`.
pub const ENV_ROLLOUT_RESULT: &str = "ROLLOUT_RESULT";

/// Environment variable of the post-rollout Job: the reason that `kubectl get` shows.
pub const ENV_ROLLOUT_REASON: &str = "ROLLOUT_REASON";

/// Environment variable of the post-rollout Job: the first 50 failed nodes, separated by spaces.
pub const ENV_ROLLOUT_FAILED_NODES: &str = "ROLLOUT_FAILED_NODES";

/// Image of a NodeOp without an image, unless the controller has another default.
pub const DEFAULT_NODEOP_IMAGE: &str = "busybox:1.37";
