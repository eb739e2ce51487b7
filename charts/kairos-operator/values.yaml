# `cargo xtask generate` turns these comments into the table of values in README.md.

# Install and upgrade the CRDs with the chart. They are kept when the chart is uninstalled. If you
# manage them separately, set install to false and upgrade them before the chart.
crds:
  install: true

image:
  # Registry of the controllers' images, such as registry.example.com/kairos.
  registry: ""
  # Tag of the controllers' images, which `cargo xtask image` prints. If empty, the chart's appVersion.
  tag: ""
  # Pull policy of the controllers' images: IfNotPresent, Always or Never.
  pullPolicy: IfNotPresent

# Pull Secrets, as `[{name: NAME}]`, for the controllers and the Pods that they create. The operator
# never copies a Secret, so create it in the chart's namespace, in labeller.detect.namespace, and in
# each namespace with NodeOps, NodeOpUpgrades, NodeConfigs or OSArtifacts.
imagePullSecrets: []

# Namespaces to watch, which must exist. The controllers can create Pods, Jobs,
# PersistentVolumeClaims and ConfigMaps only there. If empty, all namespaces are watched.
watchNamespaces: []

# Labels to add to all objects of the chart except the CRDs, and to the controllers' Pods. They do
# not replace app.kubernetes.io/name, which the selectors match.
commonLabels: {}

# Create the ClusterRole kairos-user with all permissions that `kubectl kairos` needs. Bind it only
# to cluster administrators, because operations run commands as root on every node.
userRole: false

# Run the controllers and automatic updates only on control-plane nodes, because a node can use the
# tokens of its Pods. Helm drops this requirement if it sees Nodes, but none with that role. Your own
# nodeSelector or node affinity replaces it.
controlPlaneOnly: true

# Defaults for all controllers. Setting the same key for one controller, such as nodeop.resources,
# replaces the whole value for that controller.
defaults:
  # Number of replicas. One is elected leader, and the others are on standby.
  replicas: 1
  # Log format: json or text.
  logFormat: json
  # Log level: error, warn, info, debug or trace, also per module: "info,kube=debug".
  logLevel: info
  # Additional arguments for the controller. Run its image with `--help` to list them.
  extraArgs: []
  # Additional environment variables of the controller, as in `env` of a container.
  extraEnv: []
  # Additional volumes of the controller's Pods.
  extraVolumes: []
  # Additional volume mounts of the controller's container.
  extraVolumeMounts: []
  # Resource requests and limits of the controller.
  resources:
    requests:
      cpu: 20m
      memory: 32Mi
    limits:
      memory: 256Mi
  # Timing of the liveness probe. By default, the controller is restarted after ten minutes without
  # a response, because a small machine under load can stall for minutes.
  livenessProbe:
    periodSeconds: 60
    timeoutSeconds: 30
    failureThreshold: 10
  # Timing of the readiness probe.
  readinessProbe:
    periodSeconds: 10
    timeoutSeconds: 10
    failureThreshold: 3
  # Node selector of the controller's Pods.
  nodeSelector: {}
  # Tolerations of the controller's Pods, in addition to those for control-plane and cordoned nodes.
  tolerations: []
  # Affinity of the controller's Pods. Replicas prefer different nodes unless you set a preferred
  # podAntiAffinity.
  affinity: {}
  # PriorityClass of the controller's Pods. It must exist.
  priorityClassName: ""
  # Annotations of the controller's Pods.
  podAnnotations: {}
  # Additional labels of the controller's Pods. They do not replace app.kubernetes.io/name.
  podLabels: {}

podDisruptionBudget:
  # Create a PodDisruptionBudget for each controller. It allows the eviction of one Pod at a time,
  # so it never blocks a drain.
  enabled: false

networkPolicy:
  # Create a NetworkPolicy for each controller. It allows only the following connections.
  enabled: false
  # Ports of the API server's endpoints. The controllers connect to nothing else.
  apiServerPorts: [443, 6443]
  # Peers that may scrape the metrics, as in `from` of a NetworkPolicy. If empty, all may.
  metricsFrom: []

serviceMonitor:
  # Create a ServiceMonitor for each controller. The Prometheus Operator must be installed.
  enabled: false
  # Scrape interval.
  interval: 30s
  # Additional labels, for the serviceMonitorSelector of Prometheus.
  labels: {}
  # Relabeling rules for the targets, for example to set the label cluster.
  relabelings: []
  # Relabeling rules for the scraped samples.
  metricRelabelings: []

prometheusRule:
  # Create PrometheusRules with the alerts. The Prometheus Operator must be installed.
  enabled: false
  # Additional labels, for the ruleSelector of Prometheus.
  labels: {}
  # URL of this repository, or of your copy of its docs, with a trailing slash. It is prepended to
  # the runbook_url of each alert.
  runbooksPrefix: ""

dashboards:
  # Create a ConfigMap for each Grafana dashboard.
  enabled: false
  # Labels by which Grafana's sidecar discovers dashboards.
  labels:
    grafana_dashboard: "1"
  # Annotations of the ConfigMaps, for example the folder in Grafana.
  annotations: {}

# The nodeop-controller runs commands on nodes, with cordon, drain, reboot and verification.
nodeop:
  # Install this controller.
  enabled: true
  image:
    # Image repository, without the registry.
    repository: nodeop-controller
    # Image tag. Defaults to image.tag.
    tag: ""
    # Image digest (sha256:…). Takes precedence over the tag.
    digest: ""
  # Default image for NodeOps without spec.image.
  defaultImage: busybox:1.37
  # Namespaces whose workloads the operator neither waits for nor judges an image by. Their Pods are
  # still drained, and their PodDisruptionBudgets hold.
  ignoreWorkloadsIn: []
  priorityClass:
    # Create a PriorityClass for the Pods of operations.
    create: true
    # Name of the PriorityClass. If empty, the Pods of operations have none.
    name: kairos-operations
    # Value of the PriorityClass. It is immutable, so change the name along with it.
    value: 1000000

# The upgrade-controller runs each NodeOpUpgrade and NodeConfig as a NodeOp. It requires the
# nodeop-controller in the cluster.
upgrade:
  # Install this controller.
  enabled: true
  image:
    # Image repository, without the registry.
    repository: upgrade-controller
    # Image tag. Defaults to image.tag.
    tag: ""
    # Image digest (sha256:…). Takes precedence over the tag.
    digest: ""

# A CronJob that gives one existing NodeOpUpgrade the latest release. Its Pod takes its resources,
# scheduling, labels and annotations from defaults.
autoUpdate:
  # Create the CronJob. Its token amounts to root on the nodes.
  enabled: false
  # Name of the NodeOpUpgrade.
  name: kairos
  # Namespace of the NodeOpUpgrade, which must exist.
  namespace: default
  # When to look for a release, in cron format. The upgrade's maintenance windows decide when nodes
  # reboot.
  schedule: "17 */6 * * *"
  image:
    # Repository of the plugin's image, without the registry.
    repository: kubectl-kairos
    # Image tag. Defaults to image.tag.
    tag: ""
    # Image digest (sha256:…). Takes precedence over the tag.
    digest: ""
  # Registry and path to query instead of those in spec.image, such as registry.example.com/kairos.
  # Prefix it with http:// if it has no TLS.
  mirror: ""
  # Who has to sign a release with cosign: a repository such as https://github.com/OWNER/NAME, the text of
  # a public key, or none. Defaults to Kairos for an image below quay.io/kairos, and otherwise to none.
  signedBy: null
  # Name of a Secret of type kubernetes.io/dockerconfigjson for the registry, in the chart's namespace.
  credentialsSecret: ""
  # Name of a ConfigMap with the registry's CA certificates in the key ca.crt, in the chart's namespace.
  caConfigMap: ""
  # Additional environment variables, such as HTTPS_PROXY.
  extraEnv: []

# The artifact-controller builds OSArtifacts: bootable images from container images.
artifact:
  # Install this controller.
  enabled: true
  image:
    # Image repository, without the registry.
    repository: artifact-controller
    # Image tag. Defaults to image.tag.
    tag: ""
    # Image digest (sha256:…). Takes precedence over the tag.
    digest: ""
  tools:
    # Image with AuroraBoot, which builds bootable images.
    auroraboot: quay.io/kairos/auroraboot:v4.9.3
    # Image with buildah, which builds Dockerfiles.
    buildah: quay.io/containers/buildah:v1.43.1
    # Image with kairos-init, which converts other images to Kairos images.
    kairosInit: quay.io/kairos/kairos-init:v4.9.3
  # Kairos version of converted images whose OSArtifact sets none. If empty, see
  # `artifact-controller --help`.
  defaultKairosVersion: ""
  # Also pull from and push to registries without TLS or with certificates that cannot be verified.
  allowInsecureRegistries: false
  # Name of a Secret with the keys that sign images for Trusted Boot, in the namespace of each
  # OSArtifact. Used by OSArtifacts that do not specify keys.
  signingKeysSecret: ""
  builder:
    # Node selector of builder Pods.
    nodeSelector: {}
    # Tolerations of builder Pods.
    tolerations: []
    # Affinity of builder Pods.
    affinity: {}
    # Resource requests and limits of each container that runs a tool.
    resources: {}
    # PriorityClass of builder Pods. It must exist.
    priorityClassName: ""

# The node-labeller adds labels and annotations to each Kairos node.
labeller:
  # Install this controller.
  enabled: true
  image:
    # Image repository, without the registry.
    repository: node-labeller
    # Image tag. Defaults to image.tag.
    tag: ""
    # Image digest (sha256:…). Takes precedence over the tag.
    digest: ""
  # Label selector of the nodes to label. If empty, all nodes are labeled.
  selector: ""
  detect:
    # Namespace of the detection Pods, which read the release files of nodes. They mount host
    # directories, so it needs the privileged Pod Security level.
    namespace: kairos-operator-detect
    # Create this namespace with the chart, and delete it with the chart.
    createNamespace: true
    # PriorityClass of the detection Pods. It must exist.
    priorityClassName: ""
