# Changes every value, so that the snapshot shows the effect of each.
image:
  registry: registry.example.com/kairos/
  pullPolicy: Always
imagePullSecrets: [{name: registry-password}, {name: mirror}]
watchNamespaces: [operations, builds]
commonLabels:
  example.com/owner: platform
userRole: true
defaults:
  replicas: 2
  logFormat: text
  logLevel: info,kube=debug
  extraArgs: [--shutdown-grace-seconds=20]
  extraEnv:
  - name: SSL_CERT_DIR
    value: /certificates
  extraVolumes:
  - name: certificates
    configMap:
      name: certificates
  extraVolumeMounts:
  - name: certificates
    mountPath: /certificates
  resources:
    requests:
      cpu: 50m
  livenessProbe:
    periodSeconds: 25
    timeoutSeconds: 15
    failureThreshold: 7
  readinessProbe:
    periodSeconds: 15
    timeoutSeconds: 12
    failureThreshold: 4
  nodeSelector:
    node-role.kubernetes.io/control-plane: ""
  tolerations:
  - key: node-role.kubernetes.io/control-plane
    effect: NoSchedule
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 1
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels:
              app.kubernetes.io/part-of: kairos-operator
  priorityClassName: system-cluster-critical
  podAnnotations:
    example.com/scanned: "yes"
  podLabels:
    example.com/team: platform
podDisruptionBudget:
  enabled: true
networkPolicy:
  enabled: true
  apiServerPorts: [8443]
  metricsFrom:
  - namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: monitoring
serviceMonitor:
  enabled: true
  interval: 1m
  relabelings:
  - {targetLabel: cluster, replacement: barn}
  metricRelabelings:
  - {action: labeldrop, regex: container}
  labels:
    release: prometheus
prometheusRule:
  enabled: true
  labels:
    release: prometheus
  runbooksPrefix: https://example.com/kairos-operator/
dashboards:
  enabled: true
  labels:
    grafana: "yes"
  annotations:
    grafana_folder: Kairos
nodeop:
  image:
    repository: operations
    digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
  defaultImage: registry.example.com/busybox:1.37
  ignoreWorkloadsIn: [lab, tenant]
  priorityClass:
    name: operations
    value: 2000000
upgrade:
  image:
    repository: upgrades
    tag: v9
  # Replaces the whole value in defaults.
  resources:
    limits:
      memory: 64Mi
  replicas: 1
artifact:
  image:
    repository: artifacts
  tools:
    auroraboot: registry.example.com/auroraboot:v1
    buildah: registry.example.com/buildah:v1
    kairosInit: registry.example.com/kairos-init:v1
  defaultKairosVersion: v3.7.0
  allowInsecureRegistries: true
  signingKeysSecret: uki-keys
  builder:
    nodeSelector:
      example.com/builds: "true"
    tolerations:
    - key: builds
      operator: Exists
    affinity:
      nodeAffinity: {}
    resources:
      limits:
        memory: 8Gi
    priorityClassName: builds
labeller:
  image:
    repository: labels
  selector: example.com/kairos=yes
  detect:
    namespace: label-detection
    priorityClassName: detect
autoUpdate:
  enabled: true
  name: os
  namespace: operations
  schedule: "@daily"
  image:
    repository: plugin
  mirror: mirror.example.com/kairos
  signedBy: https://github.com/example/os
  credentialsSecret: mirror
  caConfigMap: mirror-ca
  extraEnv:
  - name: HTTPS_PROXY
    value: http://proxy.example.com:3128
