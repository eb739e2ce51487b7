- case: an image is all that is needed
  spec: {image: "quay.io/kairos/opensuse:leap-15.6-standard-amd64-generic-v3.6.0"}
- case: every field
  spec:
    image: registry.example.com/kairos:v3.6.0
    imagePullSecrets: [{name: registry}]
    nodeSelector: {matchLabels: {kairos.io/managed: "true"}}
    concurrency: 10%
    stopOnFailure: true
    upgradeActive: false
    upgradeRecovery: true
    force: true
    allow: [NoKubernetes, OtherKubernetes, OtherDistribution, KubernetesDowngrade, KubernetesSkew, ImageDiskFull,
      OtherModel, NoFips, OlderImage, LostKernelArguments, Downgrade, UnconfirmedBoot, MissingComponent,
      KubernetesUpgrade]
    debug: true
    excludePaths: [/etc/custom, /opt/vendor]
    uncordonOnFailure: true
    drainOptions:
      enabled: false
      force: true
      gracePeriodSeconds: 30
      ignoreDaemonSets: false
      deleteEmptyDirData: false
      timeoutSeconds: 60
    paused: true
    fallbackAfterSeconds: 600
    rebootTimeoutSeconds: 900
    verifyTimeoutSeconds: 600
    jobTTLSecondsAfterFinished: 0
    resources: {requests: {cpu: 1, memory: 64Mi}, limits: {memory: 1.5Gi}}
    preflightResources: {}
    rebootResources: {limits: {memory: 64Mi}}
- case: every field of the status
  spec: {image: "kairos:v1"}
  status:
    phase: Initializing
    nodeOpName: up
    lastUpdated: "2026-01-01T00:00:03Z"
    startTime: "2026-01-01T00:00:00Z"
    completionTime: "2026-01-01T00:00:09Z"
    observedGeneration: 1
    message: 1 of 2 nodes is done
    summary: {total: 2, pending: 0, running: 1, completed: 1, failed: 0, skipped: 0, done: 1/2}
    current: node-b
    history:
    - {image: "kairos:v0", result: Failed, time: "2026-01-01T00:00:00Z", failedNodes: [node-b], rolledBackNodes: [node-b]}
    - {image: "kairos:v0", digest: "sha256:a", result: NothingToDo}
    accepted:
      generation: 1
      requestedAt: "2026-01-01T00:00:00Z"
      retry: monday
      keepsNewer: true
      supersededBy: default/later
      spec: '{"force":true,"image":"kairos:v1"}'
    rollout: {newNodesExcluded: a later upgrade}
    recovery:
      nodeOpName: up-recovery-01234
      nodes:
        node-a: {phase: Failed, reason: CommandFailed, message: no space, internal: {nodeUID: a-1}}
    rolledBack: node-b
    rollback:
      nodeOpName: up-rollback-01234
      nodes:
        node-c: {phase: Running, step: Draining, reason: DrainBlocked, message: a PDB, lastUpdated: "2026-01-01T00:00:03Z"}
    conditions:
      - {type: Progressing, status: "True", reason: Running, message: "", lastTransitionTime: "2026-01-01T00:00:00Z"}
    nodeStatuses:
      node-a: {phase: Completed, rebootStatus: completed}
      node-c: {phase: Failed, internal: {failure: no network, watchdog: {seconds: 1800}}, fallback: {phase: Pending, time: "2026-01-01T00:30:00Z"}}
- case: an image that is left out
  spec: {concurrency: 1}
  rejected: "spec.image: Required value"
- case: an empty image
  spec: {image: ""}
  rejected: image must name the Kairos image to upgrade to, for example
- case: an image that no registry can have
  spec: {image: "bad image:::"}
  rejected: image must name the Kairos image to upgrade to, for example
- case: an image that contains a disk
  spec: {image: "quay.io/kairos/hadron:v0.5.1-core-arm64-rpi4-v4.3.0-img"}
  rejected: name the image without this end
- case: an image for Trusted Boot
  spec: {image: "kairos:v1-uki"}
- case: an image that contains a disk, with a digest
  spec: {image: "kairos:v1-img@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"}
  rejected: name the image without this end
- case: a rejection that does not exist
  spec: {image: "kairos:v1", allow: [Anything]}
  rejected: 'Unsupported value: "Anything"'
- case: an image with port, tag and digest
  spec: {image: "Registry.example.com:5000/a/b_c-d.e:v1.2-3_x@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"}
- case: an image of a registry that is an address
  spec: {image: "[fd00::1]:5000/kairos"}
- case: an edit that leaves no system
  spec: {image: "kairos:v1"}
  edit: {upgradeActive: false}
  rejected: nothing would be upgraded
- case: neither the active nor the recovery system
  spec: {image: "kairos:v1", upgradeActive: false}
  rejected: nothing would be upgraded; set upgradeActive or upgradeRecovery to true
- case: paths with spaces, quotes and patterns
  spec: {image: "kairos:v1", excludePaths: ["/it's a path", "/opt/a?b", "/srv/*.img", "/$HOME", "/opt/..a/.b/"]}
- case: a path with a comma, which the agent would take for two
  spec: {image: "kairos:v1", excludePaths: ["/opt/a,b"]}
  rejected: write ? in place of a comma, for example /opt/a?b
- case: a path that would match anywhere in the image
  spec: {image: "kairos:v1", excludePaths: ["a b"]}
  rejected: excludePaths must be absolute paths below / without commas
- case: the whole image left out
  spec: {image: "kairos:v1", excludePaths: ["/"]}
  rejected: excludePaths must be absolute paths
- case: everything in the image left out
  spec: {image: "kairos:v1", excludePaths: ["/*"]}
  rejected: excludePaths must be absolute paths below /
- case: a path with two slashes, which rsync never finds
  spec: {image: "kairos:v1", excludePaths: ["//opt/vendor"]}
  rejected: without commas, //, . and .., which the upgrade would not find
- case: a path with a step back, which rsync never finds
  spec: {image: "kairos:v1", excludePaths: [/opt/vendor, /opt/../srv]}
  rejected: without commas, //, . and .., which the upgrade would not find
- case: no percent
  spec: {image: "kairos:v1", concurrency: 0%}
  rejected: from "1%" to "100%"
- case: a client that does not validate has dropped a misspelled matchLabels
  spec: {image: "kairos:v1", nodeSelector: {}}
  rejected: remove nodeSelector to select all nodes
- case: a comparison with nothing
  spec: {image: "kairos:v1", nodeSelector: {matchExpressions: [{key: a, operator: NotIn, values: []}]}}
  rejected: the operators In and NotIn need values to compare with
- case: a negative drain timeout
  spec: {image: "kairos:v1", drainOptions: {timeoutSeconds: -1}}
  rejected: spec.drainOptions.timeoutSeconds in body should be greater than or equal to 0
- case: no automatic fallback
  spec: {image: "kairos:v1", fallbackAfterSeconds: 0}
- case: less time to join than a healthy node needs
  spec: {image: "kairos:v1", fallbackAfterSeconds: 60}
  rejected: set fallbackAfterSeconds to 300 or more, or to 0
- case: a reboot that times out before the node can fall back
  spec: {image: "kairos:v1", rebootTimeoutSeconds: 240}
  rejected: set rebootTimeoutSeconds to at least 300 plus twice fallbackAfterSeconds
- case: a short reboot without a fallback
  spec: {image: "kairos:v1", rebootTimeoutSeconds: 240, fallbackAfterSeconds: 0}
- case: just enough time for a fallback
  spec: {image: "kairos:v1", rebootTimeoutSeconds: 900, fallbackAfterSeconds: 300}
- case: no time for a reboot
  spec: {image: "kairos:v1", rebootTimeoutSeconds: 0, fallbackAfterSeconds: 0}
  rejected: spec.rebootTimeoutSeconds in body should be greater than or equal to 1

- case: everything may change while nodes are in progress
  spec: {image: "kairos:v1", allow: [KubernetesDowngrade], excludePaths: [/a]}
  status: {phase: Running, startTime: "2026-01-01T00:00:00Z"}
  edit:
    image: kairos:v2
    imagePullSecrets: [{name: b}]
    nodeSelector: {matchLabels: {a: b}}
    upgradeActive: false
    upgradeRecovery: true
    force: true
    debug: true
    excludePaths: [/b]
    paused: true
    fallbackAfterSeconds: 0
- case: the image may change after the upgrade is finished
  spec: {image: "kairos:v1"}
  status: {phase: Completed, startTime: "2026-01-01T00:00:00Z"}
  edit: {image: "kairos:v2"}
- case: a negative number of nodes
  spec: {image: "kairos:v2", concurrency: -1}
  rejected: concurrency must be a whole number of nodes from 0
- case: a phase that upgrades do not have
  spec: {image: "kairos:v2"}
  status: {phase: Sleeping}
  rejected: 'phase: Unsupported value: "Sleeping"'
- case: every field of a rollout
  spec:
    image: "kairos:v1"
    maintenanceWindows: [{schedule: 0 22 * * 6, timeZone: Europe/Berlin, duration: 6h, spread: 30m}]
    maxFailures: 5%
    minReadySeconds: 60
    workloadTimeoutSeconds: 1200
    healthChecks: [{apiVersion: v1, kind: Pod, namespace: a, name: b, expression: 'object.status.phase == "Running"'}]
    beforeFirstNode: {cronJob: etcd-snapshot}
    afterLastNode: {cronJob: notify}
- case: a cron job of another namespace
  spec: {image: "kairos:v1", beforeFirstNode: {cronJob: backup/etcd}}
  rejected: cronJob must be the name of a CronJob in the same namespace
- case: two failure thresholds
  spec: {image: "kairos:v1", stopOnFailure: true, maxFailures: 1}
  rejected: stopOnFailure and maxFailures exclude each other
- case: a duration in days
  spec: {image: "kairos:v1", maintenanceWindows: [{schedule: 0 22 * * 6, duration: 1d}]}
  rejected: write a duration in hours, minutes and seconds, for example 6h, 90m or 1h30m
- case: a number of nodes in quotes
  spec: {image: "kairos:v1", maxFailures: "1"}
  rejected: write a whole number of nodes from 0 without quotes, or a percentage
- case: a rollback after the first failure
  spec: {image: "kairos:v1", rollbackOnFailure: true}
  edit: {stopOnFailure: true}
- case: a rollback that is requested after the failure
  spec: {image: "kairos:v1"}
  status: {phase: Failed, startTime: "2026-01-01T00:00:00Z"}
  edit: {rollbackOnFailure: true}
- case: a rollback of an upgrade that does not stop
  spec: {image: "kairos:v1", rollbackOnFailure: true, stopOnFailure: false}
  rejected: rollbackOnFailure needs an upgrade that stops at its first failure
- case: a failure threshold that is added to an upgrade with a rollback
  spec: {image: "kairos:v1", rollbackOnFailure: true}
  edit: {maxFailures: 1}
  rejected: rollbackOnFailure needs an upgrade that stops at its first failure
- case: an upgrade that does not stop, as the Go operator stores it
  spec: {image: "kairos:v1", stopOnFailure: false}
  edit: {concurrency: 2}
- case: a failure threshold without a rollback
  spec: {image: "kairos:v1", rollbackOnFailure: false, maxFailures: 1}
